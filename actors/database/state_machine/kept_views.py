"""The earlier views that a leader keeps, so that readers' transactions can go on with them.

A transaction that has begun in a reader comes to the leader when it writes (``readers/moving.py``).
Most do so within milliseconds, and find their view among those that were replaced since the sweep
before the last. Readers name the others (``ViewsWanted``), again and again while they are open.
Nothing is kept in a cluster without readers, or while memory is short.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from contextlib import suppress
from math import inf

from rayft.actors.base import limits
from rayft.actors.database.execution.database import Database, View
from rayft.actors.database.execution.executor import Executor
from rayft.actors.database.state_machine.replica import Replica
from rayft.graph.errors import CorruptionError

__all__ = ["KeptViews"]

# Each one holds the chunks that the next write has replaced.
RECENT_VIEWS_MAX = 128
# A server repeats what it wants twice a second.
WANTED_SECONDS = 3.0


class KeptViews:
    """Any thread may call ``at``. The rest belongs to the state machine's thread."""

    def __init__(self, replica: Replica, executor: Executor) -> None:
        self._replica = replica
        self._memory = executor.memory
        self._clock = executor.runtime.clock
        self._wanted_until = -inf
        self._swept_index = 0
        # By database and log index, with the time at which each is dropped.
        self._named: dict[tuple[Database, int], tuple[View, float]] = {}

    def at(self, database: Database, index: int) -> View | None:
        """This leader's view of a database as of an applied log index; None if it is not kept."""
        replica, view = self._replica, database.leader_view
        if view is None or view.index > self._unchanged_since(view, index):
            recent = (replica.databases.replaced_views or deque()).copy()
            found = (v for of, v, end in recent if of is database and v.index <= index < end)
            view = next(found, None) or self._named.get((database, index), (None,))[0]
        return view if view is not None and view.term == replica.leading_term else None

    def _unchanged_since(self, view: View, index: int) -> float:
        """``index``, or infinity if the view is its database's first one of a term with that index.

        A database gets that view at its first use, which may be later than ``index``.
        """
        first = self._replica.databases.system.leader_view
        return inf if view.version == 1 and first is not None and first.index <= index else index

    def want(self, views: Iterable[tuple[int, int]]) -> None:
        """Keep recent views for a while, and those of these databases' numbers and log indexes."""
        replica, until = self._replica, self._clock() + WANTED_SECONDS
        if not replica.leading_term or not self._memory.can_spare(0):
            return
        self._wanted_until = until
        if replica.databases.replaced_views is None:
            replica.databases.replaced_views = deque(maxlen=RECENT_VIEWS_MAX)
        for number, index in views:
            database = replica.databases.get(number)
            if database is None or index > replica.applied_index:
                continue
            with suppress(CorruptionError):
                replica.take_lead(database)
            has_room = len(self._named) < limits.TRANSACTIONS_MAX
            if (has_room or (database, index) in self._named) and (
                view := self.at(database, index)
            ):
                self._named[database, index] = view, until

    def sweep(self, now: float, oldest: dict[Database, int]) -> None:
        """Drop the views whose time is up, and lower ``oldest`` to the versions of the others."""
        replica, recent = self._replica, self._replica.databases.replaced_views
        if recent is None:
            return
        if now > self._wanted_until or not (replica.leading_term and self._memory.can_spare(0)):
            replica.databases.replaced_views, self._named = None, {}
            return
        while recent and recent[0][2] <= self._swept_index:
            recent.popleft()
        self._swept_index = replica.applied_index
        self._named = {key: kept for key, kept in self._named.items() if kept[1] > now}
        for (database, _), (view, _) in self._named.items():
            oldest[database] = min(view.version, oldest.get(database, view.version))
