"""The embedded replicas that have lately asked this server for commits, with their lag.

The table is only in the leader's memory. Replicas ask several times a second, so a new leader has
it again at once.
"""

import threading
from collections.abc import Callable
from typing import Final

from cachetools import TTLCache
from msgspec import Struct

from rayft.actors.database.databases.directory import DatabaseRecord
from rayft.actors.database.execution.context import RequestContext
from rayft.actors.database.execution.rights import PrivilegeGuard
from rayft.actors.database.rpc.replica_messages import CommitsWanted, ReplicaReport
from rayft.actors.database.rpc.requests import Request
from rayft.graph.cypher.syntax.privileges import PrivilegeAction

# A silent replica stays listed for this long, with a rising lag, unless it has said that it closes.
LISTED_SECONDS: Final = 60.0
# Each replica has series of its own in the metrics, so only this many are listed.
LISTED_MAX: Final = 1_000


class _LastRequest(Struct, frozen=True):
    wanted: CommitsWanted
    database: DatabaseRecord
    user: str
    received: float
    lag_entries: int


class ReplicaReports:
    """The last request of each replica. Thread-safe."""

    def __init__(self, guard: PrivilegeGuard, clock: Callable[[], float]) -> None:
        self._guard = guard
        self._clock = clock
        self._lock = threading.Lock()
        # The user's identity is part of the key, so that no user replaces another one's entry.
        self._last: TTLCache[tuple[str, str], _LastRequest] = TTLCache(
            LISTED_MAX, LISTED_SECONDS, clock
        )

    def add(self, context: RequestContext, wanted: CommitsWanted, lag_entries: int) -> None:
        """Record a replica's request, or forget the replica if it is closing."""
        key = self._guard.identity(context.request), wanted.replica_id
        user = self._guard.name(context.request)
        last = _LastRequest(wanted, context.database.record, user, context.received, lag_entries)
        with self._lock:
            if wanted.is_closing:
                self._last.pop(key, None)
            else:
                self._last[key] = last

    def shown_to(self, request: Request) -> list[ReplicaReport]:
        """The user's own replicas, and those of databases whose transactions the user may list."""
        with self._lock:
            listed = list(self._last.items())
        own = self._guard.identity(request)
        now = self._clock()
        return [
            _report(last, now)
            for (identity, _), last in listed
            if identity == own
            or self._guard.may(request, PrivilegeAction.SHOW_TRANSACTION, last.database, last.user)
        ]


def _report(last: _LastRequest, now: float) -> ReplicaReport:
    wanted = last.wanted
    return ReplicaReport(
        wanted.replica_id,
        last.database.name,
        last.user,
        wanted.process,
        "copying" if wanted.position is None or wanted.is_copying else "following",
        wanted.staleness_seconds + now - last.received,
        last.lag_entries,
    )
