"""Run whatever text comes over a small graph; nothing but a ``GraphError`` may come out.

What is wrong with the text alone must be a ``CypherError`` that shows the place. A statement has a
short time and little memory; one that goes on long after its time was up counts as hanging.
"""

import signal
import time
import traceback
from collections.abc import Callable
from contextlib import suppress
from random import Random
from types import FrameType
from typing import Any

from neo4j.time import DateTime

from rayft.graph.engine import Engine, QueryLimits, Transaction
from rayft.graph.errors import CypherError, GraphError
from rayft.graph.storage.store import IdAllocator, Root
from tests.queries.fuzz.mutations import spoiled
from tests.queries.fuzz.seeds import GRAPH, LITERALS

__all__ = ["Finding", "Fuzzer"]

PARAMETERS = {"p": 1, "s": "text", "l": [1, "a", None], "m": {"k": 2.5}, "b": b"\x00\xff"}
TIME_S = 0.3
HANGS_S = 6
MEMORY_BYTES = 32 << 20
NOW = DateTime(2024, 5, 17, 12, 30, 0, 0)


class Finding(Exception):
    """A query that the engine does not take as it should."""

    def __init__(self, text: str, what: str) -> None:
        super().__init__(f"{what}\n{text!r}")
        self.text = text
        self.what = what


class _Hanging(BaseException):
    """Raised by the alarm, past every ``except Exception``."""


def _ring(number: int, frame: FrameType | None) -> None:
    raise _Hanging


class Fuzzer:
    """A graph and an engine for many queries; each runs over a state of its own."""

    def __init__(self) -> None:
        self.engine = Engine()
        self.root = Root.empty()
        self.parameters = dict(PARAMETERS)
        self._run(self.root, GRAPH, 0)
        for number, literal in enumerate(LITERALS):
            with suppress(GraphError):  # needs a variable, or is of a kind that cannot be returned
                [(value,)] = self._run(self.root, f"RETURN {literal}")
                self.parameters[f"v{number}"] = value
        # How texts ended: refused (not understood), failed (while running), done.
        self.outcomes = {"refused": 0, "failed": 0, "done": 0}

    def _run(self, root: Root, text: str, first_id: int = 1_000) -> list[tuple[Any, ...]]:
        limits = QueryLimits(time.monotonic, time.monotonic() + TIME_S, None, MEMORY_BYTES)
        settings: dict[str, Any] = {"now": NOW, "random": Random(1), "limits": limits}
        transaction = Transaction(self.engine, root, IdAllocator(first_id, first_id), **settings)
        return transaction.run(self.engine.prepare(text), self.parameters).rows()

    def check(self, text: str) -> None:
        """Prepare and run a text.

        Raises:
            Finding: something else came out than a result or an error that says what is wrong.
        """
        try:
            self._timed(text, lambda: self.engine.prepare(text))
        except CypherError as error:
            self.outcomes["refused"] += 1
            if "(line " not in error.message or "^" not in error.message:
                raise Finding(text, f"An error without a place: {error.message}") from None
            return
        try:
            self._timed(text, lambda: self._run(self.root.fork(), text))
            self.outcomes["done"] += 1
        except GraphError:
            self.outcomes["failed"] += 1

    def _timed(self, text: str, action: Callable[[], Any]) -> Any:
        before = signal.signal(signal.SIGALRM, _ring)
        signal.alarm(HANGS_S)
        try:
            return action()
        except GraphError:
            raise
        except _Hanging:
            raise Finding(text, f"Hangs: {traceback.format_exc(limit=-4)}") from None
        except Exception:
            raise Finding(text, traceback.format_exc(limit=-4)) from None
        finally:
            signal.alarm(0)
            signal.signal(signal.SIGALRM, before)


def fuzz(seed: int, count: int, fuzzer: Fuzzer) -> list[Finding]:
    """What ``count`` texts made from a seed bring to light."""
    random = Random(seed)
    found: list[Finding] = []
    for _ in range(count):
        try:
            fuzzer.check(spoiled(random))
        except Finding as finding:
            found.append(finding)
    return found
