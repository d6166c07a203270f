"""Finds a database's graph as of a log index, in a replica that goes on applying entries.

A replica has only its newest state. So a later index is waited for, and an earlier one is found if
the database has not been written since, or if it was *watched*: then each of its states is kept.
"""

from __future__ import annotations

import weakref
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field

from rayft.actors.database.execution.database import Database
from rayft.actors.database.state_machine.replica import Replica
from rayft.graph.errors import GraphError
from rayft.graph.storage.store import Root

__all__ = ["States"]

# A watch, and a wait for an index, end after so long.
WAIT_SECONDS = 1.0
# A watch keeps so many states, and so many waits are taken.
STATES_MAX = 256


@dataclass(slots=True)
class _Watch:
    until: float
    # Each with the index from which on it is the database's.
    states: deque[tuple[int, Root | None]] = field(default_factory=lambda: deque(maxlen=STATES_MAX))


@dataclass(slots=True)
class _Wait:
    until: float
    database: int
    index: int
    then: Callable[[Root | None], None]


class States:
    """It belongs to the thread that applies the log.

    Args:
        replica: gives the replica, which may be another one each time.
        unchanged_since: gives an index since which a database has not been written.
    """

    def __init__(
        self,
        replica: Callable[[], Replica],
        unchanged_since: Callable[[Database], int],
        clock: Callable[[], float],
    ) -> None:
        self._current, self._unchanged_since, self._clock = replica, unchanged_since, clock
        self._replica: weakref.ref[Replica] | None = None
        self._index = 0  # up to which the watches have all states
        self._watches: dict[int, _Watch] = {}  # by the database's number
        self._waits: list[_Wait] = []

    @property
    def is_in_use(self) -> bool:
        """Whether a sweep may have something to do. Any thread may ask."""
        return bool(self._watches or self._waits)

    def watch(self, database: int) -> int:
        """Keep a database's states for a moment, from the index that this returns."""
        self.sweep()
        self._watches.setdefault(database, _Watch(0.0)).until = self._clock() + WAIT_SECONDS
        self.sweep()
        return self._index

    def find(self, database: int, index: int, then: Callable[[Root | None], None]) -> None:
        """Give ``then`` a database's graph as of an index, now or soon; None if there is none."""
        if len(self._waits) >= STATES_MAX:
            then(None)
            return
        self._waits.append(_Wait(self._clock() + WAIT_SECONDS, database, index, then))
        self.sweep()

    def sweep(self) -> None:
        """Serve the waits that can be, and end what is old."""
        self._advance(0)

    def _on_entry(self) -> None:
        self._advance(1)

    def _advance(self, entries: int) -> None:
        """Catch up with the replica, which has applied so many entries unless it has jumped."""
        replica, now = self._current(), self._clock()
        is_same = self._replica is not None and self._replica() is replica
        if not is_same or replica.applied_index != self._index + entries:
            self._watches.clear()
        self._replica, self._index = weakref.ref(replica), replica.applied_index
        self._watches = {key: watch for key, watch in self._watches.items() if now < watch.until}
        for number, watch in self._watches.items():
            root = self._newest(replica, number, self._index)
            if not watch.states or watch.states[-1][1] is not root:
                watch.states.append((self._index, root))
        waits, self._waits = self._waits, []
        for wait in waits:
            if wait.index <= self._index:
                wait.then(self._state(replica, wait.database, wait.index))
            elif now < wait.until:
                self._waits.append(wait)
            else:
                wait.then(None)
        replica.listen(self._on_entry if self.is_in_use else None)

    def _state(self, replica: Replica, number: int, index: int) -> Root | None:
        states = self._watches[number].states if number in self._watches else ()
        kept = next((root for since, root in reversed(states) if since <= index), None)
        return kept or self._newest(replica, number, index)

    def _newest(self, replica: Replica, number: int, index: int) -> Root | None:
        """A database's newest graph, if that is the one of an applied index."""
        database = replica.databases.get(number)
        if database is None or not database.is_available:
            return None
        if index == replica.applied_index or index >= self._unchanged_since(database):
            with suppress(GraphError):
                return replica.newest_root(database)
        return None
