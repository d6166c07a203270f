"""Reads on their way to a root: which must wait, and for what.

::

    on the leader    until a majority has confirmed that this server leads, then for that log index;
                     while the leader has a lease (``raft/lease.py``), for the index alone
    on any server    until this server's graph is new enough (``freshness.py``), and its bookmark
                     applied

Who allows no staleness gets a linearizable read either way: a follower asks the leader for its read
index, and one question serves all that wait. If that fails the read is refused, and its gateway
asks the leader.

A read that finds its conditions met is handed the newest committed root at once. One that waits too
long is refused in words that say what it waited for.

A linearizable read on the leader does not pass through the state machine's thread if what it must
show is applied: it goes from the thread that takes requests to the server loop, and from there to a
reader thread. So it does not wait for a write that is being executed either.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import count
from math import inf
from typing import Any

from rayft.actors import limits
from rayft.actors.execution.backup import Backups
from rayft.actors.execution.pending_request import PendingRequest
from rayft.actors.execution.query_service import QueryService
from rayft.actors.execution.waiting_reads import WaitingReads
from rayft.actors.raft.ready import SoftState
from rayft.actors.rpc import requests
from rayft.actors.rpc.peer_messages import FreshnessAsked, FreshnessTold, SendNote
from rayft.actors.rpc.replies import Reply, Status
from rayft.actors.rpc.requests import ANY_STALENESS
from rayft.actors.state_machine.events import ReadRequest
from rayft.actors.state_machine.freshness import Freshness
from rayft.actors.state_machine.outcome_reply import outcome_reply
from rayft.actors.state_machine.replica import Replica
from rayft.graph.errors import GraphError

__all__ = ["Reading"]


class Reading:
    """See the module. Belongs to the state machine's thread.

    Args:
        post: puts an event into the server loop's inbox.
        run_reads: runs a function in a reader thread.
        state: who leads, as far as this server knows.
    """

    def __init__(
        self,
        replica: Replica,
        service: QueryService,
        *,
        post: Callable[[Any], None],
        run_reads: Callable[[Callable[[], None]], None],
        clock: Callable[[], float],
        state: Callable[[], SoftState],
    ) -> None:
        self._replica = replica
        self._service = service
        self._post = post
        self._run_reads = run_reads
        self._clock = clock
        self._state = state
        self.leased_index: Callable[[], int] = lambda: -1  # see ``RaftCore.leased_index``
        self._backups = Backups(service)
        self.waiting = WaitingReads(service, run_reads, clock)
        self.found_in_log = (0, 0)  # at the start: the last index, and its term
        self.found_committed = 0  # at the start: an index up to which the log was committed
        self._started = clock()
        # Linearizable, by token. Three threads put in and take out whole lists.
        self._confirming: dict[int, list[PendingRequest]] = {}
        self._tokens = count(1)
        # While this server leads, for any thread to read: what is applied, and its index.
        self._shown: tuple[int, Any] | None = None
        self._too_old: list[PendingRequest] = []  # that wait for a newer graph
        # That allow no staleness, with the first question that left after they came; ascending.
        self._exact: list[tuple[int, PendingRequest]] = []
        self._later: list[tuple[int, PendingRequest]] = []  # that wait for an index
        self.freshness = Freshness(self._ask, clock)

    # ----------------------------------------------------------------- linearizable

    def submit_to_leader(self, items: Sequence[PendingRequest]) -> None:
        """Served after a majority has confirmed the leadership. For any thread.

        At once while the leader has a lease, if what must be shown is applied.
        """
        shown = self._shown
        if shown is not None and 0 <= self.leased_index() <= shown[0]:
            applied, root = shown
            if all(_is_plain(item, applied) for item in items):
                self.waiting.read_soon(items, root, applied)
                return
        token = next(self._tokens)
        self._confirming[token] = list(items)
        self._post(ReadRequest(token))

    def serve_at_once(self, reads: Sequence[tuple[int, int]]) -> list[tuple[int, int]]:
        """Serve those that need nothing newer than ``_shown``; the others. For the server loop.

        (token, log index up to which the log must be applied)
        """
        shown = self._shown
        if shown is None:
            return list(reads)
        applied, root = shown
        rest: list[tuple[int, int]] = []
        served: list[PendingRequest] = []
        for token, index in reads:
            items = self._confirming.get(token, [])
            if index <= applied and all(_is_plain(item, applied) for item in items):
                served += self._confirming.pop(token, [])
            else:
                rest.append((token, index))
        if served:
            self.waiting.submit(served, root, applied)
        return rest

    def confirmed(self, reads: Sequence[tuple[int, int]]) -> None:
        """(token, log index up to which the log must be applied)"""
        for token, index in reads:
            for item in self._confirming.pop(token, []):
                bookmark = item.request.bookmark if item.request.read_only else 0
                self._later.append((max(index, bookmark), item))
        self.serve()

    def refused(self, tokens: Sequence[int]) -> None:
        """This server does not lead."""
        items = [item for token in tokens for item in self._confirming.pop(token, [])]
        self._refuse(items)

    # ----------------------------------------------------------------- in read mode

    def submit(self, items: Sequence[PendingRequest]) -> None:
        """Served here, as soon as this server's graph is new enough."""
        if not (self.is_current() or self._is_alone()):
            self._refuse(items)
            return
        next_question = self.freshness.next_number
        for item in items:
            if _is_exact(item):
                self._exact.append((next_question, item))
            else:
                self._too_old.append(item)
                behind = item.request.bookmark > self._replica.applied_index
                if behind and not self._replica.leading_term:
                    self.freshness.ask(item.received)  # so the commit index does not wait there
        self.serve()

    @property
    def shown_root(self) -> Any:
        """The newest committed graph while this server leads, else None. For any thread."""
        shown = self._shown
        return None if shown is None else shown[1]

    @property
    def waits(self) -> bool:
        """Whether a read waits for a newer graph. For any thread."""
        return bool(self._later or self._exact or self._too_old)

    def is_current(self) -> bool:
        """Whether what was in the log at the start is applied again, or was undone by a new leader.

        Before that this server would show an older state than it has shown in its last life.
        """
        index, term = self.found_in_log
        return self._replica.applied_index >= index or self._replica.applied_term > term

    def _is_alone(self) -> bool:
        """Whether there is no leader to say what of the old log's end is committed.

        Then the graph has at least what this server's log was known to be committed to. Only reads
        that allow any staleness are content with that: all others wait for a leader's word.
        """
        return (
            not self._state().leader
            and self._replica.applied_index >= self.found_committed
            and self._clock() - self._started >= limits.ALONE_SECONDS
        )

    def told(self, note: FreshnessTold) -> None:
        """How far the leader is."""
        self.freshness.told(note, self._replica.applied_index)
        if note.unconfirmed:  # a leader of an older version
            self._refuse_exact()
        self.serve()

    def leader_changed(self) -> None:
        """Or lost, or found."""
        self.freshness.ask_anew()
        self._let_go()

    def _let_go(self) -> None:
        """What this server's graph is new enough for waits for its index alone."""
        self._let_exact_go()
        if not self._too_old:
            return
        if self._replica.leading_term:
            self.freshness.leads()
        since = self.freshness.since
        waiting, self._too_old = self._too_old, []
        for item in waiting:
            if since >= self._not_before(item):
                self._later.append((item.request.bookmark, item))
            else:
                self._too_old.append(item)
        if self._too_old and not self.freshness.ask(max(map(self._not_before, self._too_old))):
            items, self._too_old = self._too_old, []
            self._refuse(items, stale=True)

    def _let_exact_go(self) -> None:
        """The same for reads that need the leader's word."""
        if not self._exact:
            return
        waiting, self._exact = self._exact, []
        if self._replica.leading_term:
            self.submit_to_leader([item for _, item in waiting])
            return
        confirmed = self.freshness.confirmed
        for number, item in waiting:
            if confirmed >= number:
                self._later.append((item.request.bookmark, item))
            else:
                self._exact.append((number, item))
        if self._exact and not self.freshness.ask(-inf, self._exact[-1][0]):
            self._refuse_exact()

    def _refuse_exact(self) -> None:
        """Their gateways ask the leader."""
        waiting, self._exact = self._exact, []
        self._refuse([item for _, item in waiting], stale=True)

    def _not_before(self, item: PendingRequest) -> float:
        """The graph must show all that was acknowledged by then."""
        allowed = item.request.staleness_ms_max
        # A backup says of which log index it is, and is wanted most when a majority is lost.
        if allowed == ANY_STALENESS or isinstance(item.request, requests.Backup):
            return -inf
        return item.received - (self._seconds_max() if allowed < 0 else allowed / 1000)

    def _seconds_max(self) -> float:
        return self._service.settings.staleness_seconds_max or inf

    def _ask(self, question: FreshnessAsked) -> bool:
        leader = self._state().leader
        if leader:
            self._post(SendNote(leader, question))
        return leader != 0

    # ----------------------------------------------------------------- serving

    def serve(self) -> None:
        """More of the log may be applied: hand a root to every read whose index is reached."""
        applied = self._replica.applied_index
        if not self._replica.leading_term:
            self._shown = None
        elif self._shown is None or self._shown[0] != applied:
            self._shown = applied, self._replica.view()
        self.freshness.applied(applied)
        self._let_go()
        if not self._later:
            return
        ready = [item for index, item in self._later if index <= applied]
        if not ready:
            return
        self._later = [pair for pair in self._later if pair[0] > applied]
        root = self._replica.view()
        plain: list[PendingRequest] = []
        for item in ready:
            if item.on_root is not None:
                item.on_root(root, applied)
            elif isinstance(item.request, requests.Begin) and not item.request.autocommit:
                self._begin(item)
            elif isinstance(item.request, requests.Outcome):
                self._service.reply(item, outcome_reply(self._service, self._replica, item))
            elif isinstance(item.request, requests.Backup):
                self._back_up(item, root)
            else:
                plain.append(item)
        if plain:
            self.waiting.submit(plain, root, applied)

    def _back_up(self, item: PendingRequest, root: Any) -> None:
        replica = self._replica
        index, term, cluster_id = replica.command_index, replica.applied_term, replica.cluster_id
        begin = self._backups.begin
        self._run_reads(
            lambda: self._service.reply(item, begin(item, root, index, term, cluster_id))
        )

    def _begin(self, item: PendingRequest) -> None:
        replica = self._replica
        if item.request.read_only:
            reply = self._service.begin(item, replica.view(), None, 0, replica.applied_index)
        elif not replica.leading_term or item.request.term != replica.leading_term:
            reply = Reply(item.request.id, Status.NOT_LEADER, self._state().term)
        else:
            root = replica.view().fork()
            reply = self._service.begin(
                item, root, replica.allocator, replica.view_version, replica.applied_index
            )
        self._service.reply(item, reply)

    # ----------------------------------------------------------------- waiting too long

    def sweep(self, now: float) -> None:
        if not self._replica.leading_term and now - self.freshness.since > self._seconds_max() / 3:
            self.freshness.ask(now)  # so that reads seldom have to wait
        late = [(index, item) for index, item in self._later if _is_late(item, now)]
        if late:
            self._later = [pair for pair in self._later if not _is_late(pair[1], now)]
            self._service.reply_all([(item, self._too_late(item, index)) for index, item in late])
        if self._too_old or self._exact:
            since = now - limits.FRESHNESS_SECONDS_MAX
            stale = [item for item in self._too_old if item.received < since]
            stale += [item for _, item in self._exact if item.received < since]
            self._too_old = [item for item in self._too_old if item.received >= since]
            self._exact = [(n, item) for n, item in self._exact if item.received >= since]
            self._refuse(stale, stale=True)
            self.serve()  # which asks again

    def _refuse(self, items: Sequence[PendingRequest], *, stale: bool = False) -> None:
        term = self._state().term
        self._service.reply_all(
            [(i, Reply(i.request.id, Status.NOT_LEADER, term, stale=stale)) for i in items]
        )

    def _too_late(self, item: PendingRequest, index: int) -> Reply:
        error = GraphError(
            f"This server has applied the log up to {self._replica.applied_index}, not yet up to "
            f"{index}, which the request or its bookmark asks for. Nothing was done; try again.",
            code="Neo.TransientError.Transaction.BookmarkTimeout",
        )
        return self._service.failed(item, error)


def _is_exact(item: PendingRequest) -> bool:
    """Whether it must show all that was acknowledged before it was asked."""
    return item.request.staleness_ms_max == 0 and not isinstance(item.request, requests.Backup)


def _is_plain(item: PendingRequest, applied: int) -> bool:
    """Whether a root of that index is all that it needs."""
    request = item.request
    return (
        isinstance(request, requests.Begin)
        and request.autocommit
        and item.on_root is None
        and (not request.read_only or request.bookmark <= applied)
    )


def _is_late(item: PendingRequest, now: float) -> bool:
    return min(item.deadline, item.received + limits.BOOKMARK_SECONDS_MAX) < now
