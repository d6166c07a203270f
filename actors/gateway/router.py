"""Requests to the right server, replies to whoever waits: a gateway's view of the cluster.

The router knows which servers live and who leads, from what the servers announce and from their
``watch`` calls; it never looks anything up on the path of a query. It is plain asyncio code: the
caller gives it a function that sends bytes to a server, and feeds it replies and news.

What becomes of a request when its server is lost, or deposed, before it has answered:

* a read is asked again, of another server;
* a write may or may not have been committed. The next leader is asked (``OUTCOME``): if it was
  committed that is the answer; if not, it never will be, and an autocommit write is sent again,
  under the same id, while an explicit transaction fails with a code that drivers retry;
* nobody leads until the deadline: the outcome is unknown, and said so, with a code that drivers do
  not retry.

A request has one deadline, set when its client sends it: whatever is spent on waiting for a leader,
or on one that refused, is taken from what the next server may use. And it makes one hop: a server
answers or refuses, and never passes a request on, so none can go round in circles.

So nothing is done twice by a retry of ours, and nothing that may have happened is called undone.
"""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from math import ceil, inf

from rayft.actors import formats, limits
from rayft.actors.auth.login_context import ACTING
from rayft.actors.errors import NoLeader, NotLeader, OutcomeUnknown, Overloaded
from rayft.actors.execution.query_settings import DEFAULT_QUERIES
from rayft.actors.gateway import error_texts
from rayft.actors.raft.ready import Role
from rayft.actors.rpc.introduction import Introduction
from rayft.actors.rpc.request_batcher import RequestBatcher
from rayft.actors.rpc.requests import STALE, Op, Reply, Request, Status, readable_dialect

__all__ = ["Router", "Sent", "ServerLost"]

# After a refusal, before the same server is asked again.
RETRY_SECONDS = 0.02
# A server that has no state of its own to read from is not asked again for so long.
AVOID_SECONDS = 1.0
# From sending a read to its answer, for one that is over in a moment. So many texts are remembered,
# and none that is longer.
QUICK_SECONDS_MAX = 0.005
QUICK_QUERIES_MAX = 4_096
QUICK_QUERY_BYTES_MAX = 2_048
# The leader gets no more than so many reads at a time from a gateway that could ask another server.
LEADER_READS_MAX = 2
# How long a server that was deposed may still answer before the new leader is asked.
GRACE_SECONDS = 0.05


class ServerLost(Exception):
    """The server died, or lost the leadership, before it answered."""


class _AnswerLost(ServerLost):
    """The server has answered, and its answer is lost."""


@dataclass(slots=True)
class _Server:
    introduction: Introduction
    outbox: RequestBatcher
    waiting: set[int] = field(default_factory=set)  # ids of requests it has not answered


class Sent:
    """A request that was sent, and for whose answer no task waits. It stands in for a future.

    Args:
        request: it.
        server: who got it, while it led in ``term`` (0: it need not lead).
        deadline: of the answer.
        ended: called when the answer is here, or will not come.
    """

    __slots__ = ("_ended", "_error", "deadline", "reply", "request", "server", "term")

    def __init__(
        self, request: Request, server: int, term: int, deadline: float, ended: Callable[[], None]
    ) -> None:
        self.request = request
        self.server = server
        self.term = term
        self.deadline = deadline
        self.reply: Reply | None = None
        self._error: BaseException | None = None
        self._ended = ended

    def done(self) -> bool:
        return self.reply is not None or self._error is not None

    def set_result(self, reply: Reply) -> None:
        self.reply = reply
        self._ended()

    def set_exception(self, error: BaseException) -> None:
        self._error = error
        self._ended()

    def result(self) -> Reply:
        """The answer. Raises what ``_ask`` would have raised."""
        if self._error is not None:
            raise self._error
        assert self.reply is not None
        return self.reply


class _QuickReads:
    """Which reads are over in a moment, as their last run showed. They are known by their text.

    A follower that answers a read must ask the leader first how far the log is. If the read takes
    less time than that question, the leader answers it sooner itself. What takes long stays with
    the followers, so that it does not hold up writes.
    """

    def __init__(self) -> None:
        self._queries: set[bytes] = set()

    def __contains__(self, query: bytes) -> bool:
        return query in self._queries

    def note(self, query: bytes, seconds: float, *, whole: bool) -> None:
        """It took so long; ``whole``: all its rows came in one piece."""
        if not whole or seconds > QUICK_SECONDS_MAX:
            self._queries.discard(query)
        elif query not in self._queries and len(query) <= QUICK_QUERY_BYTES_MAX:
            if len(self._queries) >= QUICK_QUERIES_MAX:
                self._queries.clear()
            self._queries.add(query)


@dataclass(slots=True)
class _Waiting:
    future: asyncio.Future[Reply] | Sent
    server: _Server
    term: int  # of the leadership it relies on; 0: none
    attempt: int  # which sending it is
    sent_at: float
    deadline: float
    read: bytes  # the query, if any server may be asked for what it reads


class Router:
    """See the module. All methods belong to one event loop's thread."""

    def __init__(
        self,
        home: int,
        send: Callable[[Introduction, bytes], None],
        *,
        replication_timeout_s: float,
        query_seconds: Callable[[int], float] = DEFAULT_QUERIES.seconds,
        read_level: str = DEFAULT_QUERIES.read_level,
        isolation_level: str = DEFAULT_QUERIES.isolation_level,
    ) -> None:
        self.home = home
        self.read_level = read_level  # of transactions in read mode that name none
        self.isolation_level = isolation_level  # of explicit transactions that name none
        self.leader = 0
        self.term = 0
        self._term_leader = 0  # who leads in ``term``, or did
        self._lost_leader: Introduction | None = None  # out of reach when it was last heard of
        self._vacant_term = 0  # the newest whose leader stepped down: nobody leads in it any more
        # By server id, and the number of the process among those that share the server's port.
        self.gateway_processes: dict[tuple[int, int], Introduction] = {}
        self.key = 0  # this gateway's own, as others know it
        self.table_seconds = limits.ROUTING_TABLE_SECONDS  # how long drivers keep a routing table
        # Its address for Python handles, their secret, and the certificate if one is needed.
        self.access = ("", "", "")
        self.clients: dict[int, str] = {}  # addresses of this gateway's own, by connection
        self.metadata: dict[int, bytes] = {}  # of their newest transactions, where they gave any
        # Who may answer reads on its own, as the leader of a term said; None: nobody has said.
        self.readers: frozenset[int] | None = None
        self._readers_term = 0
        # This gateway is about to end: it finishes what it has begun and begins nothing new.
        self.leaving = False
        self._send = send
        self._timeout = replication_timeout_s
        self._query_seconds = query_seconds  # as the servers allow for a client's timeout in ms
        self._servers: dict[int, _Server] = {}
        self._ids = itertools.count(1)
        self._attempts = itertools.count(1)
        self._open: dict[int, None] = {}  # ids not answered to their clients, ascending
        self._waiting: dict[int, _Waiting] = {}
        # One timer for all of them: nearly every request is answered long before its deadline.
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at = inf
        self._leader_changed = asyncio.Event()
        self._bytes = 0  # of requests that are not answered
        self._quick_reads = _QuickReads()
        self._avoided: dict[int, float] = {}  # server id -> until when it gets no reads
        self._lost_at: dict[int, float] = {}  # server id -> when it was last heard of

    @property
    def gateways(self) -> dict[int, Introduction]:
        """By server id: one living process of each, which tells where its clients go."""
        return {server: one for (server, _), one in self.gateway_processes.items()}

    # ----------------------------------------------------------------- news

    def meet(self, newcomer: Introduction) -> bool:
        """A server, or the gateway of another server; whether it is news."""
        known = self._servers.get(newcomer.server_id)
        if self._is_foreign(newcomer):
            return False
        if newcomer.kind == "gateway":
            place = newcomer.server_id, newcomer.process
            before = self.gateway_processes.get(place)
            if before is not None and before.incarnation > newcomer.incarnation:
                return False
            self.gateway_processes[place] = newcomer
            return before is None or before.key != newcomer.key
        if known is not None and known.introduction.incarnation >= newcomer.incarnation:
            return False
        if known is not None:
            self.lost(known.introduction)
        outbox = RequestBatcher(partial(self._send, newcomer), self._lose)
        self._servers[newcomer.server_id] = _Server(newcomer, outbox)
        if newcomer.server_id == self.home:
            for other in [s.introduction for s in self._servers.values()]:
                if self._is_foreign(other):
                    self.lost(other)
        found_again = newcomer is self._lost_leader and self._term_leader == newcomer.server_id
        if found_again and self.term > self._vacant_term:
            self._set_leader(self.term, newcomer.server_id)  # if it still leads; else it refuses
        return True

    def _is_foreign(self, newcomer: Introduction) -> bool:
        """Whether a server is of another cluster than this gateway's own server."""
        home = self._servers.get(self.home)
        ours = home.introduction.cluster_id if home is not None else ""
        return (
            newcomer.server_id != self.home
            and "" not in (ours, newcomer.cluster_id)
            and (ours != newcomer.cluster_id)
        )

    def lost(self, gone: Introduction) -> None:
        """A server's or a gateway's process has ended."""
        if gone.kind == "gateway":
            if self.gateway_processes.get((gone.server_id, gone.process)) is gone:
                del self.gateway_processes[gone.server_id, gone.process]
            return
        server = self._servers.get(gone.server_id)
        if server is None or server.introduction is not gone:
            return
        del self._servers[gone.server_id]
        self._lost_at[gone.server_id] = asyncio.get_running_loop().time()
        if self.leader == gone.server_id:
            self.leader, self._lost_leader = 0, gone
        for identity in list(server.waiting):
            self._lose(identity)

    def announced(self, server_id: int, term: int, leader: int, role: int = Role.FOLLOWER) -> None:
        """A server in ``role`` says who leads; a later term wins.

        A term without a leader counts for nothing: a candidate that loses it with its power, before
        it was synced, leaves no trace of it, and the next leader's term may be an earlier one. Only
        who led ends its own leadership. Others may be heard first: a candidate's news can come
        after its voters' that it has won.
        """
        if term < self.term:
            return
        if leader:
            if term > self._vacant_term:
                self._set_leader(term, leader)
        elif server_id == self._term_leader and (term > self.term or role != Role.CANDIDATE):
            self._stepped_down(server_id)

    def readers_announced(self, term: int, readers: tuple[int, ...]) -> None:
        """The leader of ``term`` says which members may answer reads on their own."""
        if term >= self._readers_term:
            self._readers_term = term
            self.readers = frozenset(readers)

    def may_read(self, server_id: int) -> bool:
        """Whether that server may answer reads on its own, as far as is known."""
        if self.is_witness(server_id):
            return False
        return self.readers is None or server_id in self.readers

    def is_witness(self, server_id: int) -> bool:
        """Whether that server has no graph."""
        known = self._servers.get(server_id)
        return known is not None and known.introduction.witness

    @property
    def serving_leader(self) -> int:
        """The leader, if it lives and answers queries, as far as is known; else 0."""
        leads = self.alive(self.leader) and not self.is_witness(self.leader)
        return self.leader if leads else 0

    def _set_leader(self, term: int, leader: int) -> None:
        if (term, leader) == (self.term, self.leader):
            return
        self.term, self.leader, self._term_leader = term, leader, leader
        self._leader_changed.set()
        self._leader_changed = asyncio.Event()
        doomed = [i for i, w in self._waiting.items() if 0 < w.term < term]
        if doomed:
            asyncio.get_running_loop().call_later(GRACE_SECONDS, self._lose_all, doomed)

    def _stepped_down(self, server_id: int) -> None:
        """No majority for the moment. What waits there may yet be committed; not for ever."""
        if self._vacant_term == self.term:
            return
        self._vacant_term, self.leader = self.term, 0
        server = self._servers.get(server_id)
        late = [w.future for w in self._waiting.values() if w.server is server and w.term]
        loop = asyncio.get_running_loop()
        for future in late:
            loop.call_later(self._timeout, _expire, future)

    def _lose_all(self, identities: list[int]) -> None:
        for identity in identities:
            waiting = self._waiting.get(identity)
            if waiting is not None and waiting.term < self.term:
                self._lose(identity)

    def replied(self, replies: list[Reply]) -> None:
        """Replies that came in one message."""
        server: _Server | None = None
        now = asyncio.get_running_loop().time()
        for reply in replies:
            waiting = self._waiting.get(reply.id)
            if waiting is None or waiting.attempt != reply.attempt:
                continue  # late: it has been asked again since
            if not waiting.future.done():
                server = waiting.server
                if waiting.read:
                    whole = reply.status is Status.DONE
                    self._quick_reads.note(waiting.read, now - waiting.sent_at, whole=whole)
                if reply.status is Status.LOST:
                    waiting.future.set_exception(_AnswerLost())
                else:
                    waiting.future.set_result(reply)
        if server is not None:
            server.outbox.answered(len(replies))

    def _lose(self, identity: int) -> None:
        waiting = self._waiting.get(identity)
        if waiting is not None and not waiting.future.done():
            waiting.future.set_exception(ServerLost())

    # ----------------------------------------------------------------- state

    def servers(self) -> list[int]:
        """Ids of the servers that are alive, as far as is known here."""
        return sorted(self._servers)

    def introductions(self) -> list[Introduction]:
        """The same, as they were introduced."""
        return [server.introduction for server in self._servers.values()]

    def shortens_time_limit(self, timeout_ms: int) -> bool:
        """Whether a client that asks for this timeout (0: for none) gets less than others."""
        return self._query_seconds(timeout_ms) < self._query_seconds(0)

    def waiting(self) -> int:
        """Requests that have been sent and not been answered."""
        return len(self._waiting)

    def silent(self) -> dict[int, int | None]:
        """Servers that are not heard, with the seconds for which they are, where that is known."""
        now = asyncio.get_running_loop().time()
        known = self.readers if self.readers is not None else frozenset(self._lost_at)
        return {
            server: round(now - self._lost_at[server]) if server in self._lost_at else None
            for server in sorted(known - set(self._servers))
        }

    def alive(self, server_id: int) -> bool:
        return server_id in self._servers

    def new_id(self) -> int:
        """An id for a request; ``finish`` must be called when its client has been answered."""
        if len(self._open) >= limits.OUTSTANDING_REQUESTS_MAX:
            raise Overloaded(
                f"This gateway is already waiting for {limits.OUTSTANDING_REQUESTS_MAX} "
                "requests. Nothing was done; try again."
            )
        return self._next_id()

    def _next_id(self) -> int:
        identity = next(self._ids)
        self._open[identity] = None
        return identity

    def finish(self, identity: int) -> None:
        self._open.pop(identity, None)

    # ----------------------------------------------------------------- asking

    def send(self, request: Request, ended: Callable[[], None]) -> Sent | None:
        """Send an autocommit query to its server without waiting, if it is clear who that is.

        ``ended`` is called when there is an answer, or none will come. If it is not DONE, give what
        is returned here to ``write`` or ``read``, which go on from there. ``take_back`` must be
        called in any case. None: nothing was sent, and those are to be asked. The request must have
        its ``login`` already.
        """
        if request.read:
            if not _is_exact(request):
                return None
            request.linearizable = not self._reads_at_home(request)
        exact = request.read and not request.linearizable
        server, term = (self.home, 0) if exact else (self.serving_leader, self.term)
        if self.leaving or not server:
            return None
        seconds = self._query_seconds(request.timeout_ms)
        request.timeout_ms = max(ceil(seconds * 1000), 1)
        deadline = asyncio.get_running_loop().time() + seconds + self._timeout
        sent = Sent(request, server, term, deadline, ended)
        try:
            self._put(server, request, deadline, term, sent)
        except (Overloaded, ServerLost):
            return None
        return sent

    def take_back(self, sent: Sent) -> None:
        """The answer is here, or nobody wants it any more."""
        self._forget(sent.request)

    async def write(self, request: Request, sent: Sent | None = None) -> tuple[Reply, int]:
        """An autocommit query in write mode, done exactly once or not at all.

        (reply, server that holds its cursor). ``sent``: its first sending, which has ended.

        Raises ``NotLeader`` (not done), ``Overloaded`` (not done), ``OutcomeUnknown``.
        """
        if sent is None:
            self._check_open()
        deadline = self._deadline(request) if sent is None else sent.deadline
        while True:
            first, sent = sent, None
            if first is None:
                leader, term = await self._wait_for_leader(deadline - self._timeout)
            else:
                leader, term = first.server, first.term
            try:
                reply = await self._ask_in_time(leader, request, deadline, term, first)
            except ServerLost as lost:
                reply = await self._resolve(request, deadline, term, lost)
                if reply.status is Status.ABSENT:
                    continue
                return reply, leader
            except TimeoutError:
                raise OutcomeUnknown(error_texts.UNKNOWN) from None
            if await self._has_answered(leader, term, reply):
                return reply, leader

    async def commit(self, request: Request, server_id: int, term: int) -> Reply:
        """COMMIT of a transaction open on ``server_id``, begun while it led in ``term``.

        The reply may say ABSENT or NOT_LEADER: certainly not committed. Raises ``Overloaded`` (not
        committed), ``OutcomeUnknown``.
        """
        if 0 < term < self.term:  # the transaction went with its leader's term; nothing is sent
            return Reply(request.id, Status.ABSENT)
        deadline = self._deadline(request)
        try:
            reply = await self._ask(server_id, request, deadline, term)
        except ServerLost as lost:
            return await self._resolve(request, deadline, term, lost)
        except TimeoutError:
            raise OutcomeUnknown(error_texts.UNKNOWN) from None
        if reply.status is Status.OVERLOADED:
            raise Overloaded(error_texts.OVERLOADED)
        return reply

    async def settle(self, name: bytes, since: int = 0) -> Reply:
        """What became of the transaction that its client calls ``name``: DONE, ABSENT, FORGOTTEN.

        Asking twice does no harm, so it is asked again until somebody answers. ``since``: a log
        index before the transaction was sent for the first time.

        Raises ``NotLeader``, ``Overloaded``: not answered.
        """
        request = Request(self.new_id(), Op.SETTLE, name=name, cursor=since)
        deadline = asyncio.get_running_loop().time() + self._timeout
        try:
            while True:
                leader, term = await self._wait_for_leader(deadline)
                try:
                    reply = await self._ask(leader, request, deadline, term)
                except ServerLost:
                    continue
                except TimeoutError:
                    raise NotLeader(error_texts.NOT_ANSWERED) from None
                if await self._has_answered(leader, term, reply):
                    return reply
        finally:
            self.finish(request.id)

    async def administer(self, request: Request, *, changes: bool = True) -> Reply:
        """A statement about the cluster, done by the leader exactly once or not at all.

        A leader of a later term is told that an earlier one may have done it; it knows. One that
        ``changes`` nothing is not waited for as long, and its outcome is never unknown.

        Raises ``NotLeader`` (not done), ``Overloaded`` (not done), ``OutcomeUnknown``.
        """
        patience = limits.ADMINISTRATION_SECONDS_MAX if changes else self._timeout
        deadline = asyncio.get_running_loop().time() + patience
        asked = 0  # the term of a leader that may have done it
        while True:
            try:
                leader, term = await self._wait_for_leader(deadline, asked, serving=False)
            except NotLeader:
                if asked and changes:
                    raise OutcomeUnknown(error_texts.UNKNOWN_CHANGE) from None
                raise NoLeader(error_texts.no_leader_because(self.silent())) from None
            try:
                reply = await self._ask(leader, request, deadline, term)
            except ServerLost:
                asked, request.cursor = term, 1
                continue
            except TimeoutError:
                if not changes:
                    raise NoLeader(error_texts.no_leader_because(self.silent())) from None
                raise OutcomeUnknown(error_texts.UNKNOWN_CHANGE) from None
            if await self._has_answered(leader, term, reply):
                return reply

    async def begin(self, request: Request, *, away: bool = False) -> tuple[Reply, int, int]:
        """Open a transaction: (reply, server, term that it relies on, or 0).

        Retried until it is open: nothing is done. ``away``: on a follower, if there is one. Raises
        ``NotLeader``: it is not open.
        """
        reply, server, term = await self._ask_readers(request, away=away)
        return reply, server, 0 if request.read else term

    async def read(self, request: Request, sent: Sent | None = None) -> tuple[Reply, int]:
        """A query in read mode: (reply, server that holds its cursor).

        ``sent``: its first sending, which has ended.

        Raises ``NotLeader``: no server can answer it.
        """
        reply, server, _ = await self._ask_readers(request, sent)
        return reply, server

    async def _ask_readers(
        self, request: Request, sent: Sent | None = None, *, away: bool = False
    ) -> tuple[Reply, int, int]:
        """Ask one server after the other, until one does not refuse; or the leader, if need be."""
        if sent is None:
            self._check_open()
        loop = asyncio.get_running_loop()
        begun = loop.time()
        deadline = self._deadline(request) if sent is None else sent.deadline
        while True:
            first, sent = sent, None
            if first is not None:
                server, term = first.server, first.term
            elif away and (follower := self._follower(request)):
                server, term, request.linearizable = follower, 0, False
            elif _is_exact(request):
                server, term = await self._exact_reader(request, deadline - self._timeout, begun)
            else:
                server, term = await self._reader(request, deadline - self._timeout)
            try:
                reply = await self._ask_in_time(server, request, deadline, term, first)
            except ServerLost:
                continue
            except TimeoutError:
                raise NotLeader(error_texts.NO_LEADER) from None
            if reply.status is not Status.NOT_LEADER:
                return reply, server, term
            if _needs_leader(request):
                await self._refused(server, term, reply)
                continue
            self._avoided[server] = loop.time() + AVOID_SECONDS
            stale = reply.tail == STALE
            patience = limits.STALE_SECONDS_MAX if stale else self._timeout
            why = error_texts.STALE if stale else error_texts.NO_READER
            await self._pause(min(deadline, begun + patience), why)

    async def tell(
        self, request: Request, server_id: int, timeout: float | None = None, term: int = 0
    ) -> Reply:
        """A request that only ``server_id`` can answer. Raises ``ServerLost``, ``TimeoutError``.

        ``timeout``: seconds; if none is given, the request's own, and time for the answer.
        ``term``: it can only as long as it leads in that one.
        """
        if not self.alive(server_id) or 0 < term < self.term:
            raise ServerLost
        deadline = self._deadline(request)
        if timeout is not None:
            deadline = asyncio.get_running_loop().time() + timeout
        return await self._ask(server_id, request, deadline, term)

    def notify(self, request: Request) -> None:
        """Tell all servers; no answer."""
        for server in self._servers.values():
            server.outbox.put(request)

    # ----------------------------------------------------------------- inside

    def _check_open(self) -> None:
        if self.leaving:
            raise NotLeader(error_texts.LEAVING)

    async def _resolve(
        self, request: Request, deadline: float, term: int, lost: ServerLost
    ) -> Reply:
        """Was a write of ``term`` committed, whose server was lost?

        Only a leader of a later term can tell for ever: one of the same term may have the request
        still in its queue, unless it has answered it. The question is beyond the bound of
        ``new_id``: to refuse it would be to say "not done" of what may be.
        """
        after = term - 1 if isinstance(lost, _AnswerLost) else term
        while True:
            try:
                leader, term = await self._wait_for_leader(deadline, after)
                asked = Request(
                    self._next_id(),
                    Op.OUTCOME,
                    dialect=request.dialect,
                    cursor=request.id,
                    query=request.query if request.op is Op.RUN else b"",
                    acknowledged=self.acknowledged(),
                )
                try:
                    reply = await self._ask(leader, asked, deadline, term)
                finally:
                    self.finish(asked.id)
                if reply.status is Status.NOT_LEADER:
                    await self._refused(leader, term, reply)
                    continue
            except ServerLost:
                continue
            except (TimeoutError, NotLeader):
                raise OutcomeUnknown(error_texts.UNKNOWN) from None
            if reply.status is Status.FORGOTTEN:
                raise OutcomeUnknown(error_texts.UNKNOWN)
            return reply

    def has_parts(self, server_id: int) -> bool:
        """Whether that server knows reads in parts."""
        server = self._servers.get(server_id)
        return server is not None and server.introduction.format >= formats.COLUMNS

    def _follower(self, request: Request) -> int:
        """One that may answer any read on its own, and knows reads in parts; 0: there is none."""
        now = asyncio.get_running_loop().time()
        found = [
            number
            for number, server in sorted(self._servers.items())
            if number != self.leader
            and server.introduction.exact_reads
            and self.has_parts(number)
            and self.may_read(number)
            and self._avoided.get(number, 0.0) < now
        ]
        return found[request.id % len(found)] if found else 0

    async def _exact_reader(
        self, request: Request, deadline: float, begun: float
    ) -> tuple[int, int]:
        """Who answers a linearizable read: this gateway's own server, or the leader itself."""
        request.linearizable = not self._reads_at_home(request)
        if not request.linearizable:
            return self.home, 0
        try:
            return await self._wait_for_leader(min(deadline, begun + limits.LEADER_SECONDS_MAX))
        except NotLeader:
            raise NoLeader(error_texts.NO_CURRENT_READ) from None

    def _reads_at_home(self, request: Request) -> bool:
        """Whether this gateway's own server is the one to ask for a linearizable read."""
        home = self._servers.get(self.home)
        if (
            home is None
            or not home.introduction.exact_reads
            or not self.may_read(self.home)
            or self._avoided.get(self.home, 0.0) >= asyncio.get_running_loop().time()
        ):
            return False
        if request.query not in self._quick_reads or not self.serving_leader:
            return True
        return len(self._servers[self.leader].waiting) >= LEADER_READS_MAX

    async def _reader(self, request: Request, deadline: float) -> tuple[int, int]:
        if _needs_leader(request):
            return await self._wait_for_leader(deadline)
        patience = min(deadline, asyncio.get_running_loop().time() + self._timeout)
        while not (servers := [s for s in self.servers() if not self.is_witness(s)]):
            await self._pause(patience, error_texts.NO_READER)
        now = asyncio.get_running_loop().time()
        # Only if none of those is there is one asked that may be far behind, or no member.
        readers = [s for s in servers if self.may_read(s) and self._avoided.get(s, 0.0) < now]
        if self.home in readers:
            return self.home, 0
        readers = readers or servers
        return readers[request.id % len(readers)], 0

    async def _wait_for_leader(
        self, deadline: float, after: int = 0, *, serving: bool = True
    ) -> tuple[int, int]:
        """(server, term) once a living server leads in a term later than ``after``.

        A witness that leads answers statements about the cluster (not ``serving``), and no others.

        Raises ``NotLeader`` at the deadline, or after the replication time-out.
        """
        loop = asyncio.get_running_loop()
        if loop.time() >= deadline:  # what is sent now would only become unknown
            raise NotLeader(error_texts.OUT_OF_TIME)
        deadline = min(deadline, loop.time() + self._timeout)
        while not (
            self.term > after
            and (self.serving_leader if serving else self.leader and self.alive(self.leader))
        ):
            left = deadline - loop.time()
            if left <= 0:
                raise NoLeader(error_texts.NO_LEADER)
            try:
                await asyncio.wait_for(self._leader_changed.wait(), min(left, 0.25))
            except TimeoutError:
                continue
        return self.leader, self.term

    async def _has_answered(self, leader: int, term: int, reply: Reply) -> bool:
        """False if the server does not lead: then another leader is to be asked.

        Raises ``Overloaded``: it has done nothing.
        """
        if reply.status is Status.OVERLOADED:
            raise Overloaded(error_texts.OVERLOADED)
        if reply.status is not Status.NOT_LEADER:
            return True
        await self._refused(leader, term, reply)
        return False

    async def _refused(self, server: int, term: int, reply: Reply) -> None:
        """The server says that it does not lead: believe it, unless there is news meanwhile."""
        if self.leader == server and self.term == term:
            self.leader = 0
            if reply.index > term:  # it is in a later term itself: it will never lead this one
                self._vacant_term = term
        await asyncio.sleep(RETRY_SECONDS)
        if not self.leader and self.term == term > self._vacant_term:
            self._set_leader(term, server)  # no news: it may have been about to lead

    async def _pause(self, deadline: float, why: str) -> None:
        if asyncio.get_running_loop().time() > deadline:
            raise NotLeader(why)
        await asyncio.sleep(RETRY_SECONDS)

    async def _ask_in_time(
        self, server_id: int, request: Request, deadline: float, term: int, sent: Sent | None
    ) -> Reply:
        """``_ask``, or the answer to what was ``sent`` already.

        What waited, or is sent once more, has the rest of its time and not all.
        """
        if sent is not None:
            return sent.result()
        left = deadline - self._timeout - asyncio.get_running_loop().time()
        request.timeout_ms = max(ceil(left * 1000), 1)
        return await self._ask(server_id, request, deadline, term)

    async def _ask(self, server_id: int, request: Request, deadline: float, term: int) -> Reply:
        future: asyncio.Future[Reply] = asyncio.get_running_loop().create_future()
        request.login = ACTING.get().number
        self._put(server_id, request, deadline, term, future)
        try:
            return await future
        finally:
            self._forget(request)

    def _put(
        self,
        server_id: int,
        request: Request,
        deadline: float,
        term: int,
        future: asyncio.Future[Reply] | Sent,
    ) -> None:
        """Send a request, whose answer the future gets. Raises ``ServerLost``, ``Overloaded``."""
        server = self._servers.get(server_id)
        if server is None:
            raise ServerLost
        if request.serializable and server.introduction.format < formats.SERIALIZABLE_TRANSACTIONS:
            raise NotLeader(error_texts.NOT_SERIALIZABLE)
        size = len(request.query) + len(request.parameters)
        if self._bytes and self._bytes + size > limits.OUTSTANDING_BYTES_MAX:
            raise Overloaded(
                f"This gateway is already waiting for requests of {self._bytes} bytes. Nothing "
                "was done; try again."
            )
        self._bytes += size
        request.term, request.attempt = term, next(self._attempts)
        request.dialect = readable_dialect(request.dialect, server.introduction.format)
        if request.metadata and server.introduction.format < formats.CHANGE_LOG:
            request.metadata = b""  # it would not know where the next request begins
        now = asyncio.get_running_loop().time()
        read = request.query if _is_exact(request) else b""
        self._waiting[request.id] = _Waiting(
            future, server, term, request.attempt, now, deadline, read
        )
        server.waiting.add(request.id)
        server.outbox.put(request)
        if deadline < self._timer_at:
            self._set_timer(deadline)

    def _forget(self, request: Request) -> None:
        """Nobody waits for the answer any more."""
        waiting = self._waiting.pop(request.id, None)
        if waiting is not None:
            self._bytes -= len(request.query) + len(request.parameters)
            waiting.server.waiting.discard(request.id)

    def _set_timer(self, deadline: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = None
        self._timer_at = deadline
        if deadline < inf:
            self._timer = asyncio.get_running_loop().call_at(deadline, self._expire_late)

    def _expire_late(self) -> None:
        now = max(asyncio.get_running_loop().time(), self._timer_at)
        for waiting in list(self._waiting.values()):  # whose end takes them out
            if waiting.deadline <= now:
                _expire(waiting.future)
        left = (w.deadline for w in self._waiting.values() if w.deadline > now)
        self._set_timer(min(left, default=inf))

    def acknowledged(self) -> int:
        """All ids below have been answered to their clients."""
        return next(iter(self._open), 0)

    def _deadline(self, request: Request) -> float:
        seconds = self._query_seconds(request.timeout_ms)
        return asyncio.get_running_loop().time() + seconds + self._timeout


def _is_exact(request: Request) -> bool:
    """Whether it only reads, and must show all that was acknowledged before it was asked."""
    return request.read and request.staleness_ms_max == 0


def _needs_leader(request: Request) -> bool:
    return not request.read or request.linearizable


def _expire(future: asyncio.Future[Reply] | Sent) -> None:
    if not future.done():
        future.set_exception(TimeoutError())
