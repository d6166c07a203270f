"""Keeps an agent's branch up to date with its parent database.

Before a tool call of ``rayft mcp --branch``, this module checks whether the branch is behind. If
so, it updates a branch that has no changes of its own. Otherwise it adds a line to the answer that
tells the agent.

A branch that somebody has created ``AS OF`` the past is meant to be behind, and is left there.
"""

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Final

from rayft.actors.database.databases.directory import SYSTEM_DATABASE
from rayft.client.errors import QueryError
from rayft.handle.database import Database

# Comparing large graphs takes time. A check that took longer than this many seconds is followed by
# a pause of that many times its length, in which the last note is repeated.
_QUICK_SECONDS: Final = 0.5
_PAUSE_FACTOR: Final = 10
_STATUS: Final = "SHOW BRANCH STATUS $name YIELD changes, behind, ofPast"


class BranchUpdates:
    """Checks and updates the branch ``name`` through ``db``. Threads may share it."""

    def __init__(
        self, db: Database, name: str, timeout: float, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._system = db.use(SYSTEM_DATABASE)
        self._name = name
        self._timeout = timeout
        self._clock = clock
        self._lock = threading.Lock()  # guards the fields below, and is held during a check
        self._calls = 0  # the tool calls under way, whose transactions an update would end
        self._note = ""
        self._next_check_at = clock()

    @contextmanager
    def call(self) -> Iterator[str]:
        """Enclose one call of a tool. Yields a line for its answer if the branch stays behind."""
        with self._lock:
            if not self._calls and (began := self._clock()) >= self._next_check_at:
                self._note = self._check()
                if (seconds := self._clock() - began) > _QUICK_SECONDS:
                    self._next_check_at = self._clock() + _PAUSE_FACTOR * seconds
            self._calls += 1
            note = self._note
        try:
            yield note
        finally:
            with self._lock:
                self._calls -= 1

    def _check(self) -> str:
        """Update the branch if that is safe. Returns a note if it is still behind."""
        try:
            ((changes, behind, is_of_past),) = self._run(_STATUS)
        except QueryError:
            return "Whether this branch is behind its database is not known at the moment."
        if behind and not (changes or is_of_past):
            # A write that comes in between is kept by the update, or makes it fail.
            with suppress(QueryError):
                self._run("UPDATE BRANCH $name")
                behind = 0
        if not behind:
            return ""
        return (
            f"This branch is {behind:,} {'change' if behind == 1 else 'changes'} behind its "
            f"database. A person can merge it, or run UPDATE BRANCH `{self._name}`."
        )

    def _run(self, statement: str) -> list[list[int]]:
        result = self._system.query(statement, name=self._name, timeout=self._timeout)
        return [list(row) for row in result]
