"""Lives a life: draws its steps, and runs all checks after each."""

import importlib
import pkgutil
from collections import Counter
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from rayft.actors.base import limits
from rayft.actors.database.auth import passwords
from tests.servers.life import steps
from tests.servers.life.life import CHECKS, STEPS, Life, NotNow
from tests.servers.life.site import ADMINISTRATOR, PASSWORD

for _module in pkgutil.iter_modules(steps.__path__):
    importlib.import_module(f"{steps.__name__}.{_module.name}")


def live(seed: int, count: int = 0, script: Sequence[str] = (), servers: int = 0) -> Counter[str]:
    """Take the steps that ``script`` names, and then ``count`` drawn ones; return how often each.

    Unless ``servers`` is given, each fourth seed has a single server, and the others have three.
    """
    with ExitStack() as stack:
        patch = stack.enter_context(pytest.MonkeyPatch.context())
        patch.setattr(passwords, "_LOG_N", 4)
        patch.setattr(limits, "SNAPSHOT_LEASE_SECONDS", 2.0)  # which steps would wait for
        patch.setenv("NEO4J_USERNAME", ADMINISTRATOR)
        patch.setenv("NEO4J_PASSWORD", PASSWORD)
        folder = Path(stack.enter_context(TemporaryDirectory()))
        life = Life(seed, servers or (1 if seed % 4 == 3 else 3), folder, stack)
        names, taken = sorted(STEPS), Counter(script)
        weights = [STEPS[name][1] for name in names]
        try:
            for name in script:
                assert _take(life, name), f"the step {name} is not possible"
            while taken.total() < len(script) + count:
                (name,) = life.rng.choices(names, weights)
                taken[name] += _take(life, name)
        except BaseException as error:
            error.add_note("\n".join([f"The life of seed {seed}:", *life.story]))
            raise
        return taken


def _take(life: Life, name: str) -> bool:
    life.story.append(name)
    try:
        STEPS[name][0](life)
    except NotNow:
        life.story.pop()
        return False
    life.site.settle()
    for check in CHECKS:
        check(life)
    return True
