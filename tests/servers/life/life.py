"""One life: the cluster, its model, and the tables of steps and checks."""

import itertools
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from pathlib import Path
from random import Random
from typing import Any

from tests.servers.life.model import Model
from tests.servers.life.site import Site


class NotNow(Exception):
    """A step is not possible in this state, and has changed nothing."""


class Life:
    """What steps act on. After a total loss, a step replaces ``site`` and ``model``."""

    def __init__(self, seed: int, servers: int, folder: Path, stack: ExitStack) -> None:
        self.rng = Random(seed)
        self.folder = folder  # for backups
        self.stack = stack  # is closed when the life ends
        self.site = stack.enter_context(Site(servers))
        self.model = Model()
        self.story: list[str] = []  # is shown after a failure
        self.numbers = itertools.count(1)  # for keys, texts and names
        self._states: dict[type, Any] = {}

    def state[T](self, kind: type[T]) -> T:
        """The one ``kind()`` of this life, in which a module of steps keeps what it must know."""
        if kind not in self._states:
            self._states[kind] = kind()
        return self._states[kind]

    def choose[T](self, options: Iterable[T]) -> T:
        """Draw one of the options. Raises ``NotNow`` if there is none."""
        listed = list(options)
        require(listed)
        return self.rng.choice(listed)

    def run(self, query: str, database: str = "system", **parameters: Any) -> list[list[Any]]:
        """Run a statement as the administrator, and add it to the story."""
        self.story.append(f"    {database}: {query} {str(parameters or '')[:120]}")
        return self.site.run(query, database, **parameters)


Action = Callable[[Life], None]
STEPS: dict[str, tuple[Action, float]] = {}  # by name, with their weights
CHECKS: list[Action] = []


def require(condition: object) -> None:
    if not condition:
        raise NotNow


def step(weight: float) -> Callable[[Action], Action]:
    """Register a function that changes the cluster and the model alike."""

    def register(action: Action) -> Action:
        assert action.__name__ not in STEPS
        STEPS[action.__name__] = action, weight
        return action

    return register


def check(action: Action) -> Action:
    """Register a function that compares the cluster with the model after each step."""
    CHECKS.append(action)
    return action
