"""Lets clients wait on the leader for the next commit of a database (``rayft.changes.wait``).

An ``AwaitChanges`` request passes through two stages:

1. It is *parked* until its database is written, or until its time is over. A parked request is an
   entry in a list. It holds no thread, no slot of admission control and no snapshot.
2. It then becomes an ordinary linearizable read (``reading.py``), which ``answer`` completes.
   The answer to an embedded replica comes from ``embedded_replicas/feed.py``.

Only the second stage makes a promise. A majority or a read lease confirms this leader after the
request has left the first stage, so the answer includes every commit that was acknowledged until
then. A deposed leader gets no such confirmation, and so sends no heartbeat. The answer says for how
long the request was parked, which the client adds to the time at which it has sent the request. No
two hosts' clocks are ever compared.
"""

from collections.abc import Callable
from functools import partial
from math import inf
from typing import TYPE_CHECKING, Protocol

from msgspec import Struct

from rayft.actors.base import limits
from rayft.actors.base.confinement import MACHINE, any_thread, confined_to
from rayft.actors.database.execution.context import RequestContext
from rayft.actors.database.execution.database import ServerDatabase, View
from rayft.actors.database.execution.responder import Responder
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import AwaitChanges
from rayft.actors.database.state_machine.host import Host
from rayft.actors.database.state_machine.reading import PendingReads
from rayft.bolt.packer import pack
from rayft.graph.errors import GraphError
from rayft.graph.library.procedures.cdc_procedures import newest_identifier

if TYPE_CHECKING:
    from rayft.actors.database.state_machine.embedded_replicas.feed import ReplicaFeed

# The shortest time that ``run_pending`` asks its caller to wait, since 0 would mean "never".
_TIMER_SECONDS_MIN = 0.001


class WatchedLog(Protocol):
    """The members of a server's ``Replica`` that tell whether a database was written."""

    applied_index: int
    leading_term: int

    def unchanged_since(self, database: ServerDatabase) -> int: ...

    def committed_view(self, database: ServerDatabase) -> View: ...


class DatabaseNames(Protocol):
    """The members of an ``Executor`` that tell whether a request still means the same database."""

    names_version: int

    def rebind(self, context: RequestContext) -> Reply | None: ...


class _Waiter(Struct, eq=False):
    """A parked request, which gets a heartbeat between ``earliest`` and ``latest``."""

    context: RequestContext
    earliest: float
    latest: float


class _Parked(Struct):
    """The requests that have seen all commits of one database up to the log index ``index``."""

    index: int
    waiters: list[_Waiter]


@confined_to(MACHINE)
class ChangeWaiters:
    """The requests that wait for commits. Each is answered or refused exactly once."""

    def __init__(
        self,
        log: WatchedLog,
        names: DatabaseNames,
        responder: Responder,
        clock: Callable[[], float],
        reading: PendingReads,
        host: Host,
        new_feed: Callable[[], ReplicaFeed],
    ) -> None:
        self._log = log
        self._names = names
        self._reading = reading
        self._host = host
        self._new_feed = new_feed
        self.replica_feed: ReplicaFeed | None = None  # is made for the first embedded replica
        self._responder = responder
        self._clock = clock
        self._parked: dict[ServerDatabase, _Parked] = {}
        self._names_version = names.names_version  # the parked requests are bound in this one
        self._due_at = inf  # no parked request needs its heartbeat before this time
        self.count = 0

    def park(self, context: RequestContext) -> None:
        """Keep a request until its database is written. If it has been already, go on at once."""
        if not self._is_up_to_date(context):
            self._start_reads([context])
            return
        if self.count >= limits.CHANGE_WAITERS_MAX:
            self._responder.reply(context, context.reply(Status.OVERLOADED))
            return
        wanted_seconds = context.request_as(AwaitChanges).wait_ms / 1000
        seconds = min(wanted_seconds, context.deadline - context.received)
        waiter = _Waiter(context, context.received + seconds / 2, context.received + seconds)
        empty = _Parked(self._log.applied_index, [])
        self._parked.setdefault(context.database, empty).waiters.append(waiter)
        self._due_at = min(self._due_at, waiter.latest)
        self.count += 1

    def _is_up_to_date(self, context: RequestContext) -> bool:
        """Whether this leader knows of no commit after the position that a request names."""
        if not self._log.leading_term or context.bound_in != self._names.names_version:
            return False
        if context.request_as(AwaitChanges).replica:
            return self._feed().has_seen_all(context)
        try:
            newest = newest_identifier(self._log.committed_view(context.database).root)
        except GraphError:  # the second stage reports this error
            return False
        return newest == context.request_as(AwaitChanges).since

    def _feed(self) -> ReplicaFeed:
        if self.replica_feed is None:
            self.replica_feed = self._new_feed()
        return self.replica_feed

    def wake(self) -> None:
        """Release the requests that the newly applied entries or a change of role concern."""
        has_new_names = self._names_version != self._names.names_version
        self._names_version = self._names.names_version
        if not self._parked:
            return
        if not self._log.leading_term:
            self._start_reads(self._remove_waiters(lambda waiter: True))
            return
        if has_new_names:
            self._start_reads(self._remove_waiters(self._has_lost_its_database))
        written = [
            database
            for database, parked in self._parked.items()
            if self._log.unchanged_since(database) > parked.index
        ]
        woken = [waiter.context for one in written for waiter in self._parked.pop(one).waiters]
        self.count -= len(woken)
        self._start_reads(woken)

    def _has_lost_its_database(self, waiter: _Waiter) -> bool:
        """Whether a request would now be refused, or its name would mean another database."""
        context = waiter.context
        database = context.database
        return self._names.rebind(context) is not None or context.database is not database

    def run_pending(self) -> float:
        """Start the heartbeats that are due. Returns the seconds until the next, or 0 for none.

        When one is due, all requests that have waited for half of their time go with it. They then
        share one confirmation by the majority, and stay in step from then on.
        """
        if not self._parked:
            return 0.0
        now = self._clock()
        if now >= self._due_at:
            self._start_reads(self._remove_waiters(lambda waiter: waiter.earliest <= now))
        return max(self._due_at - now, _TIMER_SECONDS_MIN) if self._parked else 0.0

    def _remove_waiters(self, is_wanted: Callable[[_Waiter], bool]) -> list[RequestContext]:
        """Remove and return the parked requests that ``is_wanted`` selects."""
        taken: list[RequestContext] = []
        self._due_at = inf
        for database, parked in list(self._parked.items()):
            staying: list[_Waiter] = []
            for waiter in parked.waiters:
                if is_wanted(waiter):
                    taken.append(waiter.context)
                else:
                    staying.append(waiter)
                    self._due_at = min(self._due_at, waiter.latest)
            parked.waiters = staying
            if not staying:
                del self._parked[database]
        self.count -= len(taken)
        return taken

    def _start_reads(self, contexts: list[RequestContext]) -> None:
        """Start the second stage of these requests, with one confirmation for all of them."""
        if not self._parked:
            self._due_at = inf
        if not contexts:
            return
        now = self._clock()
        for context in contexts:
            context.on_view = partial(self.answer, waited=now - context.received)
        self._reading.submit(contexts)

    @any_thread
    def answer(self, context: RequestContext, view: View, waited: float = 0.0) -> None:
        """Reply with the newest position in ``view``, or with the commits that a replica lacks.

        ``waited`` is the number of seconds from the request's arrival until its read began.
        """
        request = context.request_as(AwaitChanges)
        if request.replica:
            self._host.submit(lambda: self._feed().answer(context, waited))
            return
        try:
            found = {"newest": newest_identifier(view.root), "waited": waited}
        except GraphError as error:
            self._responder.fail(context, error)
        else:
            self._responder.reply(context, context.reply(Status.DONE, view.index, pack(found)))
