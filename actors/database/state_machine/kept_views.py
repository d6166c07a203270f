"""Finds a database's snapshot (*view*) at a given log index, while later entries are applied.

A transaction that moves from a reader process to a server needs such a view
(``readers/moving.py``), and so do the morsels of another process's read (``morsels/helper.py``). If
the index is not applied yet, the caller waits. The view at an earlier index is found

* if the database has not been written since;
* among the *recent* views. A leader keeps those while the cluster has readers, since it has made
  them anyway. Other replicas need a fork for each, and keep them only for a *watched* database;
* among the *named* views, which readers ask for again and again while their transactions are open.

Nothing is kept while nobody asks.
"""

from collections import deque
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from math import inf

from rayft.actors.base import limits
from rayft.actors.database.execution.database import ServerDatabase, View
from rayft.actors.database.state_machine.replica import Replica
from rayft.graph.errors import GraphError

# The limit on recent views. Each keeps alive the chunks that the following write replaced.
RECENT_VIEWS_MAX = 128
# The lifetime of a request for views. A server repeats its requests twice a second.
WANTED_SECONDS = 3.0
# The timeout of a watch, and of a wait for an index.
WAIT_SECONDS = 1.0
WAITS_MAX = 256

_Then = Callable[[View | None], None]


class KeptViews:
    """Retains recent snapshots of databases, so that they can be looked up by log index.

    Any thread may call ``at``. Only the thread that applies the log may call the other methods.

    ``replica`` returns the current replica. A reader process replaces it after each checkpoint.
    """

    def __init__(self, replica: Callable[[], Replica], clock: Callable[[], float]) -> None:
        self._replica = replica
        self._clock = clock
        self._wanted_until = -inf
        self._swept_index = 0
        # Each entry of these three collections ends with its expiry time. ``_named`` is keyed by
        # (database, log index) and ``_watches`` by database number. A wait is (database number, log
        # index, callback, expiry time).
        self._named: dict[tuple[ServerDatabase, int], tuple[View, float]] = {}
        self._watches: dict[int, float] = {}
        self._waits: list[tuple[int, int, _Then, float]] = []

    def at(self, database: ServerDatabase, index: int) -> View | None:
        """The view at an applied index, if it is current on a leader or was kept; else None."""
        replica = self._replica()
        view = database.leader_view
        if view is not None and min(view.index, replica.unchanged_since(database)) <= index:
            return view
        # Each recent view is (database, view, the log index at which it was replaced).
        recent = (replica.databases.replaced_views or deque()).copy()
        found = (v for of, v, end in recent if of is database and v.index <= index < end)
        return next(found, None) or self._named.get((database, index), (None,))[0]

    def find(self, number: int, index: int, then: _Then) -> None:
        """Call ``then`` with a database's view as of a log index, or with None if there is none.

        If the index is not applied yet, the call is deferred until it is, or until a timeout.
        """
        if index <= self._replica().applied_index:
            then(self._view_if_available(number, index))
        elif len(self._waits) >= WAITS_MAX:
            then(None)
        else:
            self._waits.append((number, index, then, self._clock() + WAIT_SECONDS))
            self._replica().listen(self.serve)

    def _view_if_available(self, number: int, index: int) -> View | None:
        replica = self._replica()
        if (database := replica.databases.get(number)) is not None and database.is_available:
            with suppress(GraphError):
                return replica.view_if_unchanged(database, index) or self.at(database, index)
        return None

    def watch(self, number: int) -> int:
        """Keep a database's views for ``WAIT_SECONDS``, starting at the returned log index."""
        self._watches[number] = self._clock() + WAIT_SECONDS
        self.serve()
        return self._replica().applied_index

    def want(self, views: Iterable[tuple[int, int]]) -> None:
        """Keep recent views for a while, and also ``views``: (database number, log index) pairs."""
        self._wanted_until = self._clock() + WANTED_SECONDS
        self._recent_views()
        for number, index in views:
            if (database := self._replica().databases.get(number)) is not None:
                self.find(number, index, partial(self._keep_named_view, (database, index)))

    def _keep_named_view(self, key: tuple[ServerDatabase, int], view: View | None) -> None:
        """Keep a view that a reader has asked for, unless too many are kept."""
        if view is not None and (key in self._named or len(self._named) < limits.TRANSACTIONS_MAX):
            self._named[key] = view, self._wanted_until

    def _recent_views(self) -> deque[tuple[ServerDatabase, View, int]]:
        """Return the recent views, and begin to collect them if that was not being done."""
        databases = self._replica().databases
        if databases.replaced_views is None:
            databases.replaced_views = deque(maxlen=RECENT_VIEWS_MAX)
        return databases.replaced_views

    def serve(self) -> None:
        """Keep the watched views at the applied index, and end the satisfied or expired waits."""
        replica = self._replica()
        now = self._clock()
        applied = replica.applied_index
        self._watches = {number: end for number, end in self._watches.items() if now < end}
        for number in self._watches:
            recent = self._recent_views()
            view = self._view_if_available(number, applied)
            # Only a leader's views have a term, and a leader collects its replaced views itself.
            if view and not view.term and (database := replica.databases.get(number)):
                recent.append((database, view, applied + 1))
        waits = self._waits
        self._waits = []
        for number, index, then, end in waits:
            if index > applied and now < end:
                self._waits.append((number, index, then, end))
            else:
                then(self._view_if_available(number, index) if index <= applied else None)
        replica.listen(self.serve if self._watches or self._waits else None)

    def sweep(self, oldest: dict[ServerDatabase, int], *, has_room: bool = True) -> None:
        """Drop expired views, and lower each database's ``oldest`` version to cover those kept."""
        self.serve()
        replica = self._replica()
        now = self._clock()
        if not has_room or (now > self._wanted_until and not self._watches):
            replica.databases.replaced_views = None
            self._named = {}
            return
        recent = self._recent_views()
        while recent and recent[0][2] <= self._swept_index and not self._watches:
            recent.popleft()
        self._swept_index = replica.applied_index
        self._named = {key: kept for key, kept in self._named.items() if kept[1] > now}
        for (database, _), (view, _) in self._named.items():
            if replica.leads_in(view.term):
                oldest[database] = min(view.version, oldest.get(database, view.version))
