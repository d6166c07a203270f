"""Decides which server gets a request, and what happens when that server is lost. It does no I/O.

Each public method is a generator of steps (``steps.py``). If a server is lost or deposed before it
has answered:

* A read is sent to another server.
* A write may or may not have been committed, so the next leader is asked (``Outcome``). If the
  write was committed, that is the answer. If not, it never will be: an autocommit write is sent
  again under the same id, and an explicit transaction fails with a code that drivers retry.
* If nobody leads until the deadline, the outcome is unknown. Drivers do not retry that code.

The gateway's retries therefore never apply a write twice, and a write that may have committed is
never reported as failed. A statement is not sent again if it was terminated, or if two servers have
died while running it (``suspects.py``).

A request has one deadline. Time spent waiting for a leader reduces the time that is left for
execution. A server answers or refuses, and never passes a request on.

A *reader* is a process on a server's host that answers reads for it, and has a negative id here. A
server's *term* is that of Raft; a request with the term 0 may be answered by any server.
"""

from math import ceil, inf
from typing import Any

from msgspec import Struct, structs

from rayft.actors.base import limits
from rayft.actors.base.errors import NoLeader, NotDone, NotLeader, OutcomeUnknown, Overloaded
from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.actors.database.gateway.cluster import error_texts
from rayft.actors.database.gateway.cluster.client import CLUSTER, Client
from rayft.actors.database.gateway.cluster.distance_checks import check_distances
from rayft.actors.database.gateway.cluster.locator import Locator
from rayft.actors.database.gateway.cluster.proximity import NOWHERE, ClientLocation
from rayft.actors.database.gateway.cluster.readers import ReaderPlace, Readers
from rayft.actors.database.gateway.cluster.routing_table import routing_table
from rayft.actors.database.gateway.cluster.steps import AnswerLost, Ask, ServerLost, Sleep, Steps
from rayft.actors.database.gateway.cluster.suspects import ReaderSuspects, Suspects
from rayft.actors.database.gateway.cluster.view import ClusterView
from rayft.actors.database.rpc.redirects import is_redirect
from rayft.actors.database.rpc.replies import ANSWERS, Reply, Status
from rayft.actors.database.rpc.requests import (
    Administer,
    AwaitChanges,
    Backup,
    Begin,
    Commit,
    Outcome,
    RaftInfo,
    ReadPart,
    Request,
    Settle,
    StateRequest,
    statement_of,
)
from rayft.bolt import status as codes
from rayft.graph.errors import GraphError

# The pause in seconds after a refusal, before the same server is asked again.
RETRY_SECONDS = 0.02
# The pause before a read is retried after its server has died. It gives the gateway time to notice
# whether other servers have died, too.
DEATH_SECONDS = 0.05
# How long a server gets no reads after it has refused one.
AVOID_SECONDS = 1.0
# A gateway offers a read to the leader only while fewer than this many of the gateway's requests
# are pending there.
LEADER_READS_MAX = 2
# The interval at which a request checks its deadline while it waits for a leader.
POLL_SECONDS = 0.25
# The time within which a reader process must answer a transaction's first statement, or report that
# the statement is still running.
READER_SECONDS = 0.25
# How long a gateway waits for a reader process beyond the transaction's timeout. The wait can be
# short because a reader never commits anything.
READER_GRACE_SECONDS = 1.0
# How long a statement that must not run on a server waits for a reader process to become available.
NEW_READER_SECONDS = 5.0


class ServerReply(Struct, gc=False):
    """A reply, and the server that gave it."""

    reply: Reply
    server: int
    term: int  # the term in which the server had to be the leader; 0 if any server could answer


class Delivery:
    """Delivers the requests of one gateway to one group, each on behalf of a ``Client``.

    ``replication_timeout_s`` limits the wait for a leader, and is also the grace period for a reply
    after the request's own timeout.
    """

    def __init__(
        self,
        view: ClusterView,
        replication_timeout_s: float,
        queries: QuerySettings,
        locator: Locator,
        group: int,
    ) -> None:
        self.locator = locator
        self.group = group
        self.view = view
        self.queries = queries
        # The ids of explicit transactions that are open, and that their servers have not aborted.
        self.open_transactions: set[int] = set()
        self.database_names = locator.database_names
        self.readers = Readers(view)
        self.reader_suspects = ReaderSuspects()
        self._clock = view.clock
        self._timeout = replication_timeout_s
        self._ids = locator.request_ids
        # The outstanding requests and their sizes in bytes, in ascending order of request id.
        self._open: dict[int, tuple[Request, int]] = {}
        self._terminated: set[int] = set()  # ids of requests that must not be sent again
        self.in_doubt: set[int] = set()  # ids of writes whose outcome is being found out
        self._suspects = Suspects()
        self._bytes = 0

    def new_id(self) -> int:
        """Return a request id that no other request of this gateway has."""
        return next(self._ids)

    def check_open(self) -> None:
        """Raise ``NotLeader`` if the gateway is shutting down."""
        if self.view.leaving:
            raise NotLeader(error_texts.LEAVING)

    def under_way(self) -> list[Request]:
        """The requests that are not answered yet."""
        return [request for request, _ in self._open.values()]

    def terminate(self, request: Request) -> None:
        """Mark a request as terminated, so that it is not sent again. No server is notified."""
        self._terminated.add(request.id)

    # ----------------------------------------------------------------- requests

    def write(self, client: Client, request: Request) -> Steps[ServerReply]:
        """Have the leader execute and commit a request exactly once, or not at all.

        Raises ``NotLeader``, ``Overloaded`` or ``GraphError`` if it was not done, or
        ``OutcomeUnknown``.
        """
        deadline = self._admit(request)
        try:
            while True:
                leader, term = yield from self._leader(client, deadline)
                if self._terminated:
                    self._check_not_terminated(request)
                try:
                    reply = yield self._ask(client, leader, term, request, deadline)
                except ServerLost as lost:
                    # Ask the next leader whether the write was committed. If not, send it again.
                    reply = yield from self._resolve(client, request, deadline, lost)
                    if reply.status is not Status.ABSENT:
                        return ServerReply(reply, leader, term)
                    self._lost(request, leader, term, lost)
                    continue
                except TimeoutError:
                    raise OutcomeUnknown(
                        error_texts.unknown(self._describe_silence(leader, term))
                    ) from None
                if _is_answered(reply):
                    if self._terminated and is_redirect(reply):
                        self._check_not_terminated(request)
                    if self._suspects:
                        self._suspects.record_answer(request, self._clock())
                    return ServerReply(reply, leader, term)
                yield from self._refused(leader, term, reply)
        except NotDone:
            # Otherwise a driver would retry the terminated request.
            self._check_not_terminated(request)
            raise
        finally:
            self._release(request)

    def commit(self, client: Client, request: Commit, server: int, term: int) -> Steps[Reply]:
        """Commit a transaction that was begun on ``server`` in ``term``.

        The statuses ABSENT and NOT_LEADER say that it was not committed. Raises ``Overloaded`` if
        it was not committed, or ``OutcomeUnknown``.
        """
        if 0 < term < self.view.term:  # the transaction ended with its leader's term
            return Reply(request.id, Status.ABSENT)
        deadline = self._admit(request)
        request.term = term
        try:
            reply: Reply = yield self._ask(client, server, term, request, deadline)
        except ServerLost as lost:
            return (yield from self._resolve(client, request, deadline, lost))
        except TimeoutError:
            raise OutcomeUnknown(
                error_texts.unknown(self._describe_silence(server, term))
            ) from None
        finally:
            self._release(request)
        _is_answered(reply)
        return reply

    def read(
        self, client: Client, request: StateRequest, *, away: bool = False
    ) -> Steps[ServerReply]:
        """Send a read request to one server after another, until one does not refuse it.

        With ``away``, a follower is asked if one is near. Raises ``NotLeader`` if no server can
        answer, or ``GraphError`` if the request is not to be sent again.
        """
        began = self._clock()
        deadline = self._admit(request)
        may_offer = True
        try:
            while True:
                # Choose the server: the leader for write mode, or else one that may read.
                if not request.read_only:
                    server, term = yield from self._leader(client, deadline)
                elif server := self._choose_read_server(request, away, may_offer):
                    term = self.view.term if request.linearizable else 0
                else:
                    server, term = yield from self._await_read_server(
                        client, request, began, deadline
                    )
                if self._terminated:
                    self._check_not_terminated(request)
                try:
                    reply = yield self._ask(client, server, term, request, deadline)
                except ServerLost as lost:
                    if self._lost(request, server, term, lost) and request.read_only:
                        yield Sleep(DEATH_SECONDS)
                    continue
                except TimeoutError:
                    raise self._unanswered(request, server, term) from None
                if _is_answered(reply):
                    if self._terminated and is_redirect(reply):
                        self._check_not_terminated(request)
                    if self._suspects:
                        self._suspects.record_answer(request, self._clock())
                    return ServerReply(reply, server, term)
                # The server has refused. If it is a leader that declined, go on at once.
                may_offer = False
                if reply.status is Status.DECLINED:
                    continue
                if term:
                    yield from self._refused(server, term, reply)
                else:
                    yield from self._avoid(server, reply, began, deadline)
        except NotDone:
            self._check_not_terminated(request)
            raise
        finally:
            self._release(request)

    def offer(
        self, client: Client, request: Begin | Backup | ReadPart
    ) -> Steps[ServerReply | None]:
        """Offer a read to a local reader process; return None if a server must run it instead.

        Raises ``NotLeader`` or ``GraphError`` if readers have died while running its statement.
        """
        readers = self.readers
        suspects = self.reader_suspects
        statement = request.statement
        assert statement is not None, "a reader begins no transaction without a statement"
        began = self._clock()
        deadline = self._admit(request)
        # The last reader that has died during this request.
        lost: ReaderPlace | None = None
        try:
            while True:
                if self._terminated:
                    self._check_not_terminated(request)
                if suspects and lost and lost.introduction not in self.view.introductions():
                    # The reader has ended with its server, so the statement is not at fault.
                    suspects.record_answer(request, began)
                is_suspect = bool(suspects) and suspects.keeps_from_servers(statement, began)
                reader = readers.choose(statement, must_leave=is_suspect or type(request) is Backup)
                if reader is None:
                    if not is_suspect:
                        return None
                    yield self._retry(began + NEW_READER_SECONDS, error_texts.READER_LOST)
                    continue
                client.reader = reader.id
                ask = self._ask(client, reader.id, 0, request, deadline)
                # The reader gets little time at first. If it reports that the statement is running,
                # the router adds ``patience`` to the deadline.
                ask.deadline = min(deadline, self._clock() + READER_SECONDS)
                ask.patience = deadline - self._timeout + READER_GRACE_SECONDS - ask.deadline
                try:
                    reply = yield from self._ask_reader(reader, ask)
                except ServerLost:
                    lost, began = reader, self._clock()
                    continue
                except TimeoutError:
                    reply = Reply(request.id, Status.NOT_LEADER)
                if reply.status in ANSWERS:
                    return ServerReply(reply, reader.id, 0)
                self._check_not_terminated(request)
                readers.record_refusal(reader, statement, reply)
                return None
        finally:
            self._release(request)

    def _ask_reader(self, reader: ReaderPlace, ask: Ask) -> Steps[Reply]:
        """Send a request to a reader process.

        Record whether its statement ran for long, and whether the reader died while running it.
        """
        request = ask.request
        suspects = self.reader_suspects
        try:
            reply: Reply = yield ask
        except ServerLost:
            if request.id in reader.running:
                suspects.record_death(request, reader.id, self._clock(), reader.running[request.id])
            raise
        finally:
            # -inf if it never ran in a query thread.
            seconds = self._clock() - reader.running.pop(request.id, inf)
        if (statement := statement_of(request)) is not None:
            self.readers.record_answer(statement, seconds)
        if suspects:
            suspects.record_answer(request, self._clock())
        return reply

    def ask(
        self,
        client: Client,
        request: Request,
        server: int,
        term: int = 0,
        seconds: float | None = None,
    ) -> Steps[Reply]:
        """Send a request that only ``server`` can answer.

        Unless ``term`` is 0, the server must be the leader in that term.

        Raises ``ServerLost``, or ``TimeoutError`` after ``seconds`` or the request's own limit.
        Raises ``GraphError`` if two servers have now died while running the request's statement.

        ``seconds`` serves to give up on a server that may be lost, so it does not apply to a server
        in this process.
        """
        if 0 < term < self.view.term:
            raise ServerLost
        deadline = self._admit(request)
        if seconds is not None and not self.view.is_in_process:
            deadline = self._clock() + seconds
        try:
            ask = self._ask(client, server, term, request, deadline)
            if server < 0:  # a reader process
                ask.patience = 0.0
                return (yield from self._ask_reader(self.readers[server], ask))
            reply: Reply = yield ask
        except ServerLost as lost:
            # ``attempt`` is 0 if the request was never sent.
            if request.attempt and server > 0:
                self._lost(request, server, term, lost)
            raise
        finally:
            self._release(request)
        if self._suspects:
            self._suspects.record_answer(request, self._clock())
        return reply

    def settle(self, client: Client, request: Settle) -> Steps[Reply]:
        """Ask leaders for a transaction's outcome until one answers.

        Raises ``NotLeader`` or ``Overloaded`` if none does.
        """
        self._admit(request)
        deadline = self._clock() + self._timeout
        try:
            while True:
                leader, term = yield from self._leader(client, deadline + self._timeout)
                try:
                    reply: Reply = yield self._ask(client, leader, term, request, deadline)
                except ServerLost:
                    continue
                except TimeoutError:
                    raise NotLeader(self._in_group(error_texts.NOT_ANSWERED)) from None
                if _is_answered(reply):
                    return reply
                yield from self._refused(leader, term, reply)
        finally:
            self._release(request)

    def administer(self, client: Client, request: Administer, *, changes: bool) -> Steps[Reply]:
        """Have the leader execute a statement about servers exactly once, or not at all.

        A retry is marked as ``repeated``, so that the new leader checks whether an earlier leader
        has executed the statement. If ``changes`` is false, the statement gets a shorter timeout,
        and its outcome is never unknown. Raises ``NotLeader`` or ``Overloaded`` if it was not done,
        or ``OutcomeUnknown``.
        """
        self._admit(request)
        wait_seconds = limits.ADMINISTRATION_SECONDS_MAX if changes else self._timeout
        deadline = self._clock() + wait_seconds
        lost_term = 0  # the term of a lost leader that may have executed the statement
        try:
            while True:
                try:
                    leader, term = yield from self._leader(
                        client, deadline + self._timeout, lost_term, with_graph=False
                    )
                    reply: Reply = yield self._ask(client, leader, term, request, deadline)
                except ServerLost:
                    lost_term = term
                    request.repeated = True
                    continue
                except (NotLeader, TimeoutError) as error:
                    if changes and (lost_term or isinstance(error, TimeoutError)):
                        raise OutcomeUnknown(self._in_group(error_texts.UNKNOWN_CHANGE)) from None
                    if isinstance(error, TimeoutError) and self.view.leader:
                        raise NoLeader(str(self._unanswered(request, leader, term))) from None
                    text = error_texts.no_leader_because(self.view.silent())
                    raise NoLeader(self._in_group(text)) from None
                if _is_answered(reply):
                    return reply
                yield from self._refused(leader, term, reply)
        finally:
            self._release(request)

    # --- single attempts

    def _admit(self, request: Request) -> float:
        """Give a request its id, and return the deadline of its answer. Raises ``Overloaded``."""
        size = request.size
        if len(self._open) >= limits.OUTSTANDING_REQUESTS_MAX:
            raise Overloaded(error_texts.gateway_full(f"{len(self._open)} requests"))
        if size and self._bytes and self._bytes + size > limits.OUTSTANDING_BYTES_MAX:
            raise Overloaded(error_texts.gateway_full(f"requests of {self._bytes} bytes"))
        request.id = next(self._ids)
        self._open[request.id] = request, size
        self._bytes += size
        return self._clock() + self.queries.seconds(request.timeout_ms) + self._timeout

    def _release(self, request: Request) -> None:
        self._bytes -= self._open.pop(request.id)[1]
        if self._terminated:
            self._terminated.discard(request.id)

    def _check_not_terminated(self, request: Request) -> None:
        if request.id in self._terminated:
            raise GraphError(error_texts.TERMINATED, code=codes.TRANSACTION_TERMINATED)

    def _lost(self, request: Request, server: int, term: int, lost: ServerLost) -> bool:
        """Record that a request was lost and not executed; return whether its server died.

        A leader that was replaced without having said that it steps down counts as dead. Raises
        ``GraphError`` if the request is not to be sent again.
        """
        self._check_not_terminated(request)
        if isinstance(lost, AnswerLost) or 0 < term <= self.view.vacant_term:
            return False
        if lost.incarnation:
            self._suspects.record_death(request, (server, lost.incarnation), self._clock())
        return True

    def _in_group(self, text: str) -> str:
        """Prefix an error message with this group's number, if the cluster has several groups."""
        return error_texts.in_group(self.group, text) if self.locator.has_groups else text

    def _describe_silence(self, server: int, term: int) -> str:
        """Describe a server whose answer is overdue, for an error message."""
        name = f"server {server}" + (f" of group {self.group}" if self.locator.has_groups else "")
        if 0 < term <= self.view.vacant_term:
            return f"{name} has given up the leadership, and has not answered"
        return f"{name} has not answered in time"

    def _unanswered(self, request: Request, server: int, term: int) -> Exception:
        """The error for a request that has timed out, and cannot have changed anything.

        If the request has a statement, that statement may be the reason why the server is busy. So
        the error then has a code that drivers do not retry, unless the leader has stepped down.
        """
        text = f"{self._describe_silence(server, term).capitalize()}. Nothing was done"
        if 0 < term <= self.view.vacant_term or not statement_of(request):
            return NotLeader(f"{text}; try again.")
        if server in self.view.unresponsive:
            return GraphError(f"{text}.", code=codes.TRANSACTION_TIMED_OUT)
        return GraphError(f"{text}. {error_texts.MAY_RUN}", code=codes.TRANSACTION_TIMED_OUT)

    def _ask(
        self, client: Client, server: int, term: int, request: Request, deadline: float
    ) -> Ask:
        """Make the step that sends a request once. Raises ``ServerLost`` if the server is gone."""
        if server not in self.view.servers and server not in self.readers:
            raise ServerLost
        # ``acknowledged`` is the oldest id still outstanding: all earlier requests are done with.
        request.term, request.acknowledged = term, next(iter(self._open))
        request.group = self.group
        request.login, request.connection = client.login.number, client.number
        if client.impersonated or client.login.token_user:
            request.impersonated, request.token_user = client.impersonated, client.login.token_user
        if type(request) is Begin:
            request.timeout_ms = max(ceil((deadline - self._timeout - self._clock()) * 1000), 1)
        elif type(request) is AwaitChanges and request.attempt:
            request.wait_ms = 0  # its heartbeat may be overdue, so it does not wait a second time
        # A routing driver can go elsewhere, so it waits less if this host's leader steps down.
        if client.routed and server == self.view.home:
            return Ask(server, request, deadline, min(limits.ISOLATED_WRITE_SECONDS, self._timeout))
        return Ask(server, request, deadline, self._timeout)

    # ----------------------------------------------------------------- leaders

    def routing_table(
        self, database: str, client: ClientLocation = NOWHERE
    ) -> Steps[dict[str, Any]]:
        """Build a routing table. If the leader was lost a moment ago, wait for the next one."""
        view = self.view
        end = view.leaderless_at + limits.ELECTION_WAIT_SECONDS
        while (
            not (view.serving_leader or view.isolated) and (seconds_left := end - self._clock()) > 0
        ):
            yield Sleep(min(seconds_left, POLL_SECONDS), for_leader=True, group=self.group)
        yield from check_distances(view, self._ping)
        groups = [one.view for one in self.locator.deliveries.values() if one is not self]
        return routing_table(view, database, groups, client)

    def _ping(self, server: int, seconds: float) -> Steps[Reply]:
        return self.ask(Client(login=CLUSTER), RaftInfo(), server, 0, seconds)

    def _leader(
        self, client: Client, deadline: float, after: int = 0, *, with_graph: bool = True
    ) -> Steps[tuple[int, int]]:
        """Wait until a living server leads in a term later than ``after``; return it and its term.

        ``deadline`` is the time by which the request must be answered, so the wait for a leader
        ends one replication timeout earlier. Raises ``NotLeader``.
        """
        view = self.view
        now = self._clock()
        deadline -= self._timeout
        if now >= deadline:  # a request sent now could only end with an unknown outcome
            raise NotLeader(self._in_group(error_texts.OUT_OF_TIME))
        while True:
            if client.routed and not after and view.isolated:
                raise NoLeader(self._in_group(error_texts.ISOLATED))
            if view.term > after and (
                view.serving_leader if with_graph else view.leader in view.responsive
            ):
                return view.leader, view.term
            seconds_left = min(deadline, now + self._timeout) - self._clock()
            if seconds_left <= 0 or view.is_dropped:
                raise NoLeader(self._in_group(error_texts.NO_LEADER))
            yield Sleep(min(seconds_left, POLL_SECONDS), for_leader=True, group=self.group)

    def _refused(self, server: int, term: int, reply: Reply) -> Steps[None]:
        """Clear the known leader after it has refused a request, and wait briefly for a new one."""
        view = self.view
        if view.leader == server and view.term == term:
            view.forget_leader()
            if reply.index > term:  # the server is in a later term, so it will never lead this one
                view.vacant_term = term
        try:
            yield Sleep(RETRY_SECONDS)
        finally:
            if not view.leader and view.term == term and term > view.vacant_term:
                # No other leader has appeared, so try the same server again. It may have been
                # elected without being ready to serve yet.
                view.leader = server

    def _resolve(
        self, client: Client, write: Request, deadline: float, lost: ServerLost
    ) -> Steps[Reply]:
        """Find out whether a write whose server was lost is committed. If not, return ABSENT.

        Only the leader of a later term can give a final answer. The leader of the write's own term
        may still have the write in its queue, unless it has already replied (``AnswerLost``).

        The ``Outcome`` request bypasses the limits of ``_admit``. An ``Overloaded`` error would
        tell the client that nothing was done, although the write may have been committed.
        """
        after = write.term - 1 if isinstance(lost, AnswerLost) else write.term
        question = Outcome(write=write.id, database=write.database)
        if isinstance(write, Begin) and write.statement is not None:
            question.statement = structs.replace(write.statement, parameters=b"")
        what_happened = (
            "its answer was lost" if after < write.term else "its server was lost or deposed"
        )
        unknown = error_texts.unknown(
            f"{what_happened}, and no leader could say whether it was committed"
        )
        self.in_doubt.add(write.id)
        try:
            while True:
                try:
                    leader, term = yield from self._leader(client, deadline + self._timeout, after)
                    question.id = self.new_id()
                    reply: Reply = yield self._ask(client, leader, term, question, deadline)
                except ServerLost:
                    continue
                except TimeoutError, NotLeader:
                    raise OutcomeUnknown(self._in_group(unknown)) from None
                if reply.status is Status.FORGOTTEN:
                    raise OutcomeUnknown(self._in_group(unknown))
                if reply.status is not Status.NOT_LEADER:
                    return reply
                yield from self._refused(leader, term, reply)
        finally:
            self.in_doubt.discard(write.id)

    # ----------------------------------------------------------------- read servers

    def _choose_read_server(self, request: StateRequest, away: bool, may_offer: bool) -> int:
        """Choose the server for a read-only request; return 0 if the caller must wait for one.

        Before a follower answers a linearizable read, it must ask the leader for the read index.
        The leader answers a small statement faster than that. So the read is offered to the leader
        if the leader is not busy, or if a follower would only compete with it for a processor. The
        leader declines statements that may take long, so that they do not delay writes.

        An explicit transaction stays on the server that begins it. At the leader, each of its
        statements would cost a round trip, so it is offered only to a leader that shares the
        gateway's processors.
        """
        view = self.view
        request.linearizable = False
        if isinstance(request, Begin):
            request.only_if_small = False
        if away and (followers := self._near_followers()):
            return followers[request.id % len(followers)]
        if request.staleness_ms_max != 0:
            return self._any_read_server(request)
        if not self._is_read_server(view.home):
            request.linearizable = True
            return 0
        leader = view.serving_leader
        if (
            may_offer
            and leader != view.home
            and isinstance(request, Begin)
            and request.statement is not None
            and leader in view.servers
            and not view.avoids(leader)
            and (
                (leader_server := view.servers[leader]).shares_processors
                or (request.autocommit and leader_server.waiting < LEADER_READS_MAX)
            )
        ):
            request.linearizable = request.only_if_small = True
            return leader
        return view.home

    def _any_read_server(self, request: Request) -> int:
        """Choose a server for a read that may be stale: the own one, or a near one; 0 for none."""
        view = self.view
        if self._is_read_server(view.home):
            return view.home
        # Fall back to servers that may lag or not be members only if no read server is left.
        servers = [server for server in view.responsive if not view.is_witness(server)]
        chosen = view.near(filter(self._is_read_server, servers)) or servers
        return chosen[request.id % len(chosen)] if chosen else 0

    def _is_read_server(self, server_id: int) -> bool:
        """Whether a server is alive, may answer reads, and is not being avoided."""
        server = self.view.servers.get(server_id)
        usable = server is not None and server.avoided_until <= self._clock()
        usable = usable and not self.view.avoids(server_id)
        return usable and server_id not in self.view.unresponsive and self.view.may_read(server_id)

    def _near_followers(self) -> list[int]:
        near = self.view.near(filter(self._is_read_server, sorted(self.view.servers)))
        return [server for server in near if server != self.view.leader]

    def _await_read_server(
        self, client: Client, request: StateRequest, began: float, deadline: float
    ) -> Steps[tuple[int, int]]:
        """Wait for the leader if the request needs it, or else for any server with a graph."""
        if request.linearizable:
            wait_deadline = began + limits.LEADER_SECONDS_MAX + self._timeout
            try:
                return (yield from self._leader(client, min(deadline, wait_deadline)))
            except NotLeader:
                raise NoLeader(self._in_group(error_texts.NO_CURRENT_READ)) from None
        give_up_at = min(deadline - self._timeout, self._clock() + self._timeout)
        while not (server := self._any_read_server(request)):
            yield self._retry(give_up_at, error_texts.NO_READ_SERVER)
        return server, 0

    def _avoid(self, server_id: int, refusal: Reply, began: float, deadline: float) -> Steps[None]:
        """Keep reads away from a server that has refused one, and pause before the next try."""
        if server := self.view.servers.get(server_id):
            server.avoided_until = self._clock() + AVOID_SECONDS
        wait_seconds = limits.STALE_SECONDS_MAX if refusal.stale else self._timeout
        reason = error_texts.STALE if refusal.stale else error_texts.NO_READ_SERVER
        yield self._retry(min(deadline, began + wait_seconds), reason)

    def _retry(self, deadline: float, reason: str) -> Sleep:
        """The pause before the next try. After ``deadline``, raises ``NotLeader(reason)``."""
        if self._clock() > deadline:
            raise NotLeader(self._in_group(reason))
        return Sleep(RETRY_SECONDS)


def _is_answered(reply: Reply) -> bool:
    """Whether a reply is final, so that the request need not be sent again.

    Raises ``Overloaded`` if the server has reported overload.
    """
    if reply.status in ANSWERS:
        return True
    if reply.status is Status.OVERLOADED:
        raise Overloaded(error_texts.OVERLOADED)
    return False
