"""Makes requests wait until this server has a snapshot (*view*) that is new enough for them.

A request first learns which log index its view must include, and then waits until that is applied.

    on the leader    the commit index, once a majority has confirmed that this server leads; at
                     once while the leader has a lease (``raft/lease.py``)
    on any server    its bookmark, once this server's graph is new enough (``freshness.py``)

A read that allows no staleness is linearizable either way: a follower asks the leader for its read
index, and one question serves all reads that wait. If that fails the read is refused, and its
gateway asks the leader.

The leader publishes each new view, so a request that needs nothing newer continues in its current
thread. It does not wait for a write that the state machine's thread is executing.

The name of a request's database is resolved in the state that the request gets. So a read on a
follower finds a database that was created or replaced before the read began.

A read for this server's own graph passes through the lists ``_arrived``, ``_too_old`` and
``_unapplied``. A read that needs the leader's confirmation passes through ``_unconfirmed`` and, if
its index is not applied yet, ``_unapplied``.
"""

import threading
from collections import deque
from collections.abc import Sequence
from itertools import count
from math import inf
from typing import Any

from rayft.actors.base import limits
from rayft.actors.base.confinement import MACHINE, any_thread, confined_to
from rayft.actors.database.execution.context import RequestContext
from rayft.actors.database.execution.database import ServerDatabase, View
from rayft.actors.database.execution.executor import Executor
from rayft.actors.database.rpc.peer_messages import FreshnessAsked, FreshnessTold, SendAuxiliary
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import Backup
from rayft.actors.database.state_machine.events import ReadRequest
from rayft.actors.database.state_machine.freshness import Freshness
from rayft.actors.database.state_machine.host import Host
from rayft.actors.database.state_machine.replica import Replica
from rayft.graph.errors import CorruptionError, GraphError

# A follower expects further reads for this time after a read.
_IN_USE_SECONDS = 10.0


@confined_to(MACHINE)
class PendingReads:
    """Holds the requests that wait for a recent enough snapshot of their database.

    Each request either has its ``on_view`` callback called with that snapshot, or is refused.
    """

    def __init__(self, replica: Replica, executor: Executor, host: Host) -> None:
        self._replica = replica
        self._executor = executor
        self._responder = executor.responder
        self._host = host
        self._clock = executor.runtime.clock
        self._started = self._clock()
        self.found_in_log = (0, 0)  # the index and term of the log's last entry at start-up
        self.found_committed = 0  # the commit index known at start-up
        self.freshness = Freshness(self._send_question, self._clock)
        self._tokens = count(1)
        # Reads that wait for a majority to confirm the leadership, keyed by their request's token.
        self._unconfirmed: dict[int, Sequence[RequestContext]] = {}
        # Reads that wait for a fresher graph. Each is paired with the number of the first read
        # index request sent after its arrival.
        self._too_old: list[tuple[int, RequestContext]] = []
        self._mutex = threading.Lock()
        # Reads that wait for the log to be applied, each with the index that it needs.
        self._unapplied: list[tuple[int, RequestContext]] = []
        # New reads that the state machine's thread has yet to take.
        self._arrived: deque[RequestContext] = deque()
        self._read_at = -inf  # when the last read was added to ``_arrived``
        self._applying_since: float | None = None
        self._published_index = -1  # the applied index, for other threads

    @any_thread
    def submit(self, contexts: Sequence[RequestContext]) -> None:
        """Accept read requests, and serve each once the graph is new enough for it."""
        local: list[RequestContext] = []
        on_leader: list[RequestContext] = []
        for context in contexts:
            (local if self._is_local(context) else on_leader).append(context)
        if local:
            self._read_at = local[-1].received
            self._arrived.extend(local)
            self._host.submit(self._submit_local)
            self.shed()
        if on_leader:
            self._request_read_index(on_leader)

    def _is_local(self, context: RequestContext) -> bool:
        """Whether a request can be served from this server's graph without asking a majority."""
        request: Any = context.request
        if not request.read_only or request.linearizable:
            return type(request) is Backup
        is_follower = not self._replica.leading_term
        return is_follower or self._executor.context_before_view(context).staleness_seconds > 0

    # ----------------------------------------------------------------- on the leader

    def _request_read_index(self, contexts: Sequence[RequestContext]) -> None:
        """Get a read index for these requests: at once under a lease, and else from Raft."""
        index = self._host.leased_index()
        if index >= 0:
            self._await_index(index, contexts)
            return
        token = next(self._tokens)
        self._unconfirmed[token] = contexts
        self._host.post(ReadRequest(token))

    @any_thread
    def confirmed(self, reads: Sequence[tuple[int, int]]) -> None:
        """Take Raft's (token, read index) pairs, and serve the reads once that index is applied."""
        for token, index in reads:
            self._await_index(index, self._unconfirmed.pop(token, ()))

    @any_thread
    def refused(self, tokens: Sequence[int]) -> None:
        """Refuse the requests with these tokens, since this server does not lead."""
        self._refuse([context for token in tokens for context in self._unconfirmed.pop(token, ())])

    # ----------------------------------------------------------------- on any server

    def begin_applying(self) -> None:
        """Record that the state machine's thread is applying entries, until ``end_applying``."""
        self._applying_since = self._clock()

    def end_applying(self) -> None:
        with self._mutex:
            self._applying_since = None

    @any_thread
    def shed(self) -> None:
        """Refuse the reads that wait behind a large entry, so that another server answers them."""
        if self._applying_since is None:
            return
        # The mutex blocks ``end_applying``, so the state machine's thread cannot use the lists.
        with self._mutex:
            since = self._applying_since
            if since is None or self._clock() - since < limits.APPLY_WAIT_SECONDS_MAX:
                return
            waiting = [self._arrived.popleft() for _ in range(len(self._arrived))]
            waiting += [context for _, context in (*self._too_old, *self._unapplied)]
            self._too_old = []
            self._unapplied = []
        self._refuse(waiting)

    @confined_to(MACHINE)
    def _submit_local(self) -> None:
        """Take over the reads that have arrived, or refuse them while this server restarts."""
        contexts = [self._arrived.popleft() for _ in range(len(self._arrived))]
        if not contexts:
            return
        if not (self.is_current() or self._is_without_leader()):
            self._refuse(contexts)
            return
        replica = self._replica
        next_question = self.freshness.next_number
        for context in contexts:
            self._too_old.append((next_question, context))
            if _bookmark(context) > replica.applied_index and not replica.leading_term:
                # Asking makes the leader send its commit index without delay.
                self.freshness.ask(context.received)
        self.serve()

    @property
    def waits(self) -> bool:
        """Whether any read is waiting for this server to catch up. Thread-safe."""
        return bool(self._unapplied or self._too_old)

    @property
    def is_in_use(self) -> bool:
        """Whether this server has lately been asked to answer a read from its own graph."""
        return self._clock() - self._read_at < _IN_USE_SECONDS

    @any_thread
    def is_current(self) -> bool:
        """Whether all entries that were in the log at startup have been reapplied or overwritten.

        Until then, this server could serve an older state than it did before its restart.
        """
        index, term = self.found_in_log
        return self._replica.applied_index >= index or self._replica.applied_term > term

    def _is_without_leader(self) -> bool:
        """Whether this server has restarted and has waited for a leader in vain.

        The graph then has at least the entries that this server knew to be committed. That
        satisfies only reads that allow any staleness. All others wait for a leader.
        """
        return (
            not self._replica.soft_state.leader
            and self._replica.applied_index >= self.found_committed
            and self._clock() - self._started >= limits.ALONE_SECONDS
        )

    def on_leader_index(self, note: FreshnessTold) -> None:
        """Record the leader's read index, and serve the reads that waited for it."""
        self.freshness.on_answer(note, self._replica.applied_index)
        self.serve()

    def leader_changed(self) -> None:
        self.freshness.ask_anew()
        self.serve()

    def _check_freshness(self) -> None:
        """Continue the reads for which the graph is new enough; ask the leader for the rest."""
        freshness = self.freshness
        leads = self._replica.leading_term
        if leads:
            freshness.leads()
        fresh: list[RequestContext] = []
        to_confirm: list[RequestContext] = []
        waiting = self._too_old
        self._too_old = []
        needed_since = -inf
        needed_question = 0
        for number, context in waiting:
            staleness_seconds = self._executor.context_before_view(context).staleness_seconds
            linearizable = not staleness_seconds
            not_before = -inf if linearizable else context.received - staleness_seconds
            if linearizable:
                is_fresh = freshness.confirmed >= number
            else:
                is_fresh = freshness.since >= not_before
            if linearizable and leads:
                to_confirm.append(context)
            elif is_fresh:
                fresh.append(context)
            else:
                self._too_old.append((number, context))
                needed_since = max(needed_since, not_before)
                if linearizable:
                    needed_question = number
        with self._mutex:
            self._unapplied += [(_bookmark(context), context) for context in fresh]
        if to_confirm:
            self._request_read_index(to_confirm)
        if self._too_old and not freshness.ask(needed_since, needed_question):
            self._refuse_stale(self._too_old)

    def _staleness_seconds_max(self) -> float:
        return self._executor.settings.staleness_seconds_max or inf

    def _send_question(self, question: FreshnessAsked) -> bool:
        leader = self._replica.soft_state.leader
        if leader:
            self._host.post(SendAuxiliary(leader, question))
        return leader != 0

    # ----------------------------------------------------------------- waiting for an index

    def _await_index(self, index: int, contexts: Sequence[RequestContext]) -> None:
        """Serve requests from the published view, or queue them until it includes ``index``."""
        ready: list[tuple[RequestContext, View]] = []
        needs_machine_thread = False
        with self._mutex:
            published = self._published_index
            for context in contexts:
                needed = max(index, _bookmark(context))
                is_bound = context.bound_in in (None, self._executor.names_version)
                view = context.database.leader_view
                if needed > published or not is_bound or view is None:
                    self._unapplied.append((needed, context))
                    # The index is applied, but only the state machine's thread can make this view.
                    needs_machine_thread |= needed <= published
                elif view.index >= published:
                    ready.append((context, view))
                else:  # the entries after ``view.index`` changed only other databases
                    later = View(view.root, published, view.term, view.version, view.ids)
                    ready.append((context, later))
        if needs_machine_thread:
            self._host.submit(self.serve)
        for context, view in ready:
            _continue_with_view(context, view)

    def serve(self) -> None:
        """Publish the applied index, and give a view to each waiting read that can now proceed."""
        replica = self._replica
        executor = self._executor
        applied = replica.applied_index
        self.freshness.applied(applied)
        with self._mutex:
            self._published_index = applied
        if self._too_old:
            self._check_freshness()
        with self._mutex:
            ready = [context for index, context in self._unapplied if index <= applied]
            if ready:
                self._unapplied = [pair for pair in self._unapplied if pair[0] > applied]
        views: dict[ServerDatabase, View] = {}
        for context in ready:
            if (refusal := executor.rebind(context)) is not None:
                self._responder.reply(context, refusal)
                continue
            database = context.database
            try:
                if database not in views:
                    views[database] = replica.committed_view(database)
            except CorruptionError as error:  # a damaged graph must not block other databases
                self._responder.fail(context, error)
                continue
            _continue_with_view(context, views[database])

    def sweep(self, now: float) -> None:
        """Refuse the requests that have waited for too long."""
        if (
            not self._replica.leading_term
            and now - self.freshness.since > self._staleness_seconds_max() / 3
        ):
            self.freshness.ask(now)  # so that reads seldom have to wait
        since = now - limits.FRESHNESS_SECONDS_MAX
        self._refuse_stale([pair for pair in self._too_old if pair[1].received < since])
        if self.waits:
            self.serve()  # this asks the leader for its read index again
        with self._mutex:
            late = [pair for pair in self._unapplied if _is_late(pair[1], now)]
            self._unapplied = [pair for pair in self._unapplied if not _is_late(pair[1], now)]
        for index, context in late:
            error = GraphError(
                f"This server has applied the log up to {self._replica.applied_index}, not yet up "
                f"to {index}, which the request or its bookmark asks for. Nothing was done; try "
                "again.",
                code="Neo.TransientError.Transaction.BookmarkTimeout",
            )
            self._responder.fail(context, error)

    def _refuse_stale(self, pairs: list[tuple[int, RequestContext]]) -> None:
        """Refuse waiting requests as stale, so that their gateways ask another server."""
        refused = dict.fromkeys(context for _, context in pairs)
        self._too_old = [pair for pair in self._too_old if pair[1] not in refused]
        self._refuse(list(refused), stale=True)

    def _refuse(self, contexts: Sequence[RequestContext], *, stale: bool = False) -> None:
        term = self._replica.soft_state.term
        self._responder.reply_all(
            [(c, Reply(c.request.id, Status.NOT_LEADER, term, stale=stale)) for c in contexts]
        )


def _continue_with_view(context: RequestContext, view: View) -> None:
    assert context.on_view is not None, "the dispatcher says how a request goes on"
    context.bound_in = None
    context.on_view(context, view)


def _bookmark(context: RequestContext) -> int:
    """The log index that a request must wait for; 0 for a request that only the leader serves."""
    request: Any = context.request
    return request.bookmark if request.read_only or type(request) is Backup else 0


def _is_late(context: RequestContext, now: float) -> bool:
    return min(context.deadline, context.received + limits.BOOKMARK_SECONDS_MAX) < now
