"""A client's transaction as its gateway sees it, whatever the protocol. It does no I/O.

Every graph query runs in a ``GatewayTransaction``. The server usually begins the transaction with
its first statement. An autocommit transaction has only that statement, and the same request commits
it.

A transaction begins in a reader process if one accepts it, and moves to a server with the first
statement that the reader declines (``readers/DESIGN.md``).

A ``StatementResult`` refers to a cursor, so a slow client uses memory only in the server. The
gateway buffers rows only for a long result that comes from another host (``read_ahead.py``).

Reader processes have negative ids, so ``server < 0`` means a reader. Below, a ``bookmark`` is one
integer for a group and a log index: ``group * INDEXES_PER_GROUP + index``.
"""

from collections.abc import Callable
from math import ceil, inf

from msgspec import Struct

from rayft.actors.base.bookmarks import INDEXES_PER_GROUP, place_of
from rayft.actors.base.errors import NotDone, NotLeader
from rayft.actors.database.databases.directory import DEFAULT_DATABASE
from rayft.actors.database.gateway.cluster import error_texts
from rayft.actors.database.gateway.cluster.client import Client
from rayft.actors.database.gateway.cluster.delivery import (
    READER_GRACE_SECONDS,
    Delivery,
    ServerReply,
)
from rayft.actors.database.gateway.cluster.readers import opening_of
from rayft.actors.database.gateway.cluster.steps import ServerLost, Steps
from rayft.actors.database.gateway.session.failures import RequestFailed, leader_switched, rows_lost
from rayft.actors.database.gateway.session.options import own_metadata
from rayft.actors.database.gateway.session.read_ahead import ReadAhead
from rayft.actors.database.rpc.replies import ANSWERS, SUCCESSES, Reply, Status
from rayft.actors.database.rpc.requests import (
    ANY_STALENESS,
    Backup,
    Begin,
    Commit,
    Discard,
    KeepAlive,
    Pull,
    ReadPart,
    Release,
    Request,
    Rollback,
    Run,
    Statement,
    StateRequest,
)
from rayft.bolt import status as codes
from rayft.bolt.limits import RESULTS
from rayft.bolt.packer import Packer
from rayft.bolt.packstream import unpack
from rayft.graph.cypher.syntax.gds_names import CHANGES_CATALOG

ROLLBACK_SECONDS_MAX = 5.0
# While a client reads rows that the gateway holds, its server is told so at this interval. The
# transaction would otherwise count as idle, and lose its locks or end.
KEEP_ALIVE_SECONDS = 0.5
_FOR_REPLICA = Packer().pack({"replica": True})
_NOT_COMMITTED = (Status.ABSENT, Status.NOT_LEADER)


class StatementResult(Struct):
    """A statement's open result: the latest reply, and the cursor for the remaining rows."""

    reply: Reply
    cursor: int = 0
    # The server or reader with the cursor. A cursor stays in its reader when the transaction moves
    # to a server.
    server: int = 0
    committed: bool = False  # the statement has written, and is committed
    ahead: ReadAhead | None = None  # set once rows are fetched from another host
    asked_at: float = 0.0  # when its server last heard that the client is reading


class GatewayTransaction:
    """A client's transaction at its gateway. Its methods are generators of steps.

    The methods raise ``RequestFailed`` and the errors of ``Delivery``. ``begin`` describes the
    transaction, and ``notify`` sends a server a request that has no reply.
    """

    __slots__ = (
        "_bookmark",
        "_client",
        "_deadline",
        "_delivery",
        "_former_reader",
        "_index",
        "_metadata",
        "_notify",
        "_opening",
        "_term",
        "_unwritten",
        "begin",
        "database",
        "group",
        "server",
        "used",
    )

    def __init__(
        self,
        delivery: Delivery,
        client: Client,
        begin: Begin,
        notify: Callable[[Request, int], None],
    ) -> None:
        delivery.check_open()
        self.begin = begin
        self.database = ""  # the database's real name, once a server has begun the transaction
        self.server = 0  # the id of the server or reader that runs the transaction; 0 if none
        self.group = 0  # that server's group; ``_delivery`` sends to this group
        # The full bookmark, including its group. Requests carry only the log index.
        self._bookmark = begin.bookmark
        self.used = False  # a statement has run on that server
        self._delivery = delivery
        self._client = client
        # The metadata at the start, kept to detect a change by ``tx.setMetaData``.
        self._metadata = client.metadata
        self._notify = notify
        self._term = 0  # the term in which that server must lead; 0 in read mode
        self._deadline = delivery.view.clock() + delivery.queries.seconds(begin.timeout_ms)
        self._index = 0  # the log index of the state that the transaction reads
        # The reader that the transaction has left, if results are still open there.
        self._former_reader = 0
        # The ``opening_of`` hash of the transaction's first statement. It is 0 if there are no
        # readers, or once the transaction has needed the leader.
        self._opening = 0
        self._unwritten = False  # the server has said that there is nothing to commit

    def run(self, statement: Statement) -> Steps[StatementResult]:
        """Run a statement, and fetch the first rows that it asks for."""
        self.used = True
        try:
            if not self.server:
                reply = yield from self.open(statement)
                return StatementResult(reply, self.begin.id, self.server, reply.committed)
            request = Run(transaction=self.begin.id, statement=statement)
            reply = yield from self._ask(request, self.server)
            # The transaction needs more than a reader, so the next ones like it skip the readers.
            if self._opening and not reply.unwritten and reply.status is not Status.FAILED:
                self._delivery.readers.record_move(self._opening)
                self._opening = 0
            if reply.status is not Status.DECLINED:
                return StatementResult(self._checked(reply), request.id, self.server)
            reply = yield from self._leave_reader(statement, reply)
            return StatementResult(reply, self.begin.id, self.server)
        except RequestFailed as error:
            if error.detail != CHANGES_CATALOG or not self.begin.read_only:
                raise
        # A statement in read mode wants to change a graph projection, which only the leader can do,
        # so it is run again there. The server that refused it has closed the transaction, which had
        # written nothing.
        self.forget()
        begin, self.server = self.begin, 0
        begin.read_only = begin.linearizable = begin.only_if_small = False
        begin.catalog_only = True
        return (yield from self.run(statement))

    def _leave_reader(self, statement: Statement, declined: Reply) -> Steps[Reply]:
        """Move the transaction to a server, because its reader has declined a statement."""
        begin, delivery = self.begin, self._delivery
        reader = delivery.readers.get(self.server)
        self.forget()
        # A reader's refusal has ``rows`` if results are still open there, and its ``body`` is what
        # a server needs in order to take the transaction over.
        self._former_reader = self.server if declined.rows else 0
        self.server = 0
        begin.first_id, begin.moved = begin.id, declined.body
        # In read mode, first try the reader's own server, at the state that the reader had.
        if begin.read_only and reader is not None:
            begin.statement, begin.timeout_ms = statement, self._ms_left()
            begin.staleness_ms_max, begin.bookmark = ANY_STALENESS, declined.index
            server = reader.introduction.server_id
            if (reply := (yield from self._ask(begin, server))).status in ANSWERS:
                return self._begun(ServerReply(reply, server, 0))
            if not delivery.view.serving_leader:
                raise RequestFailed(codes.OUTDATED, error_texts.STATE_GONE)
        begin.read_only, begin.catalog_only = False, begin.read_only
        return (yield from self.open(statement))

    def open(self, statement: Statement | None = None, *, away: bool = False) -> Steps[Reply]:
        """Have a server begin the transaction; with ``away``, a follower if there is one."""
        begin, locator, redirects = self.begin, self._delivery.locator, 0
        if (locator.has_groups or self._bookmark >= INDEXES_PER_GROUP) and not begin.moved:
            self._switch_to((yield from locator.locate(self._client, begin.database)), begin)
        begin.statement = statement
        # Offer the statement to a reader, or else send it to a server. If the database is in
        # another group, follow the redirect and start again.
        while True:
            delivery, answer = self._delivery, None
            if delivery.readers and not (begin.autocommit or begin.moved):
                self._opening = opening_of(begin)
            if (delivery.readers or delivery.reader_suspects) and delivery.readers.may_take(begin):
                begin.timeout_ms = self._ms_left()
                answer = yield from delivery.offer(self._client, begin)
            if answer is None:
                begin.timeout_ms = self._ms_left()
                if begin.autocommit and not begin.read_only:
                    answer = yield from delivery.write(self._client, begin)
                else:
                    answer = yield from delivery.read(self._client, begin, away=away)
            if answer.reply.status in SUCCESSES or begin.moved:
                return self._begun(answer)
            other = yield from locator.redirect(
                self._client, begin.database, delivery, answer.reply, redirects
            )
            if other is None:
                return self._begun(answer)
            self._switch_to(other, begin)
            redirects += 1

    def _switch_to(self, delivery: Delivery, request: StateRequest) -> None:
        """Direct the transaction to ``delivery``'s group, and set the request's bookmark.

        A bookmark from another group does not apply, so a linearizable read is requested instead.
        """
        self._delivery, self.group = delivery, delivery.group
        group, request.bookmark = place_of(self._bookmark)
        if self._bookmark and group != self.group:
            request.bookmark = request.staleness_ms_max = 0

    def _begun(self, answer: ServerReply) -> Reply:
        """Record which server has begun the transaction. Return its reply, or raise its error."""
        begin, delivery = self.begin, self._delivery
        begin.statement, begin.moved = None, b""  # these fields may be large
        self.server = answer.server
        self.database = self._checked(answer.reply).database or DEFAULT_DATABASE
        if not begin.autocommit:
            self._term = 0 if begin.read_only else answer.term
            delivery.open_transactions.add(begin.id)
        return answer.reply

    def _ms_left(self) -> int:
        """The milliseconds until the transaction's deadline. Raises ``RequestFailed`` after it."""
        left = self._deadline - self._delivery.view.clock()
        if left <= 0:
            raise RequestFailed(codes.TRANSACTION_TIMED_OUT, error_texts.TIMED_OUT)
        return ceil(left * 1000)

    def move_to(self, database: str) -> Steps[None]:
        """Choose another database for a transaction in which no statement has run."""
        assert not self.used
        yield from self.rollback()
        self.begin.database, self.database, self.server = database, "", 0

    def back_up(self, statement: Statement) -> Steps[StatementResult]:
        """Run BACKUP DATABASE, on any server that has the transaction's bookmark."""
        request = Backup(
            statement=statement,
            for_replica=_is_for_replica(statement),
            database=self.begin.database,
            read_only=True,
            timeout_ms=self.begin.timeout_ms,
        )

        def send(delivery: Delivery) -> Steps[Reply]:
            self._switch_to(delivery, request)
            answer = None
            if delivery.readers:
                answer = yield from delivery.offer(self._client, request)
            if answer is None:
                answer = yield from delivery.read(self._client, request)
            self.server = answer.server
            return answer.reply

        reply = yield from self._delivery.locator.follow(self._client, request.database, send)
        return StatementResult(self._checked(reply), request.id, self.server)

    def read_part(self, server: int, request: ReadPart) -> Steps[StatementResult]:
        """Read one partition of a query's result, in another transaction's snapshot on ``server``.

        A reader of this machine runs the query if the reader has the same state of the database.
        """
        delivery, answer = self._delivery.locator.deliveries.get(request.group), None
        if delivery is None:
            raise RequestFailed(codes.TRANSACTION_TERMINATED, error_texts.PARTS_LOST)
        self._delivery, self.group = delivery, delivery.group
        request.timeout_ms = self.begin.timeout_ms
        if delivery.readers and server in delivery.view.servers:
            request.for_reader = True
        reply = yield from self._ask_for_part(server, request)
        if reply.status is Status.DECLINED:
            # The server has left the query to a reader, and has described the snapshot's state.
            request.for_reader = False
            request.index = reply.index
            request.number = reply.rows
            request.database = reply.database
            # Mark the statement as long, so that the parts are spread over the readers.
            delivery.readers.record_answer(request.statement, inf)
            answer = yield from delivery.offer(self._client, request)
            reply = answer.reply if answer else (yield from self._ask_for_part(server, request))
        self.server = answer.server if answer else server
        return StatementResult(self._checked(reply), request.id, self.server)

    def _ask_for_part(self, server: int, request: ReadPart) -> Steps[Reply]:
        self.server = server
        try:
            return (yield from self._delivery.ask(self._client, request, server))
        except ServerLost, TimeoutError:
            raise RequestFailed(codes.TRANSACTION_TERMINATED, error_texts.PARTS_LOST) from None

    def fetch(
        self, result: StatementResult, rows: int | None, *, has_records: bool = False
    ) -> Steps[Reply]:
        """Fetch up to ``rows`` more rows of a result. -1 fetches all; None discards the rest.

        ``has_records`` says that each row comes as a message of its own, and not in columns.
        """
        if rows is None:
            summary = result.ahead.discard() if result.ahead is not None else None
            request = Discard(cursor=result.cursor)
            result.reply = summary or (yield from self._fetch(result, request))
        elif result.server < 0 or result.server == self._delivery.view.home:
            result.reply = yield from self._fetch(result, self._pull(result, rows, has_records))
        else:
            result.reply = yield from self._fetch_from_other_host(result, rows, has_records)
        return result.reply

    def _pull(self, result: StatementResult, rows: int, has_records: bool) -> Pull:
        """The next request for a result on this host."""
        if has_records:
            return Pull(cursor=result.cursor, rows=rows)
        if (ahead := result.ahead) is None:
            ahead = result.ahead = ReadAhead(holds_rows=False)
        now = self._delivery.view.clock()
        ahead.record_nearby(now - result.asked_at)
        result.asked_at = now
        return ahead.request(result.cursor, rows)

    def _fetch_from_other_host(
        self, result: StatementResult, rows: int, has_records: bool
    ) -> Steps[Reply]:
        view = self._delivery.view
        if (ahead := result.ahead) is None:
            ahead = result.ahead = ReadAhead(holds_rows=has_records)
        now = view.clock()
        if ahead.held is None:
            reply = yield from self._fetch(result, ahead.request(result.cursor, rows))
            ahead.hold(reply, view.clock() - now)
            result.asked_at = now
        elif now - result.asked_at > KEEP_ALIVE_SECONDS:
            identity = result.cursor if self.begin.autocommit else self.begin.id
            self._notify(KeepAlive(transaction=identity, group=self.group), result.server)
            result.asked_at = now
        return ahead.take(rows)

    def _fetch(self, result: StatementResult, request: Pull | Discard) -> Steps[Reply]:
        try:
            reply = yield from self._ask(request, result.server)
            if result.server == self.server:
                return self._checked(reply)
            return _succeeded(reply)
        except (RequestFailed, NotDone) as error:
            if result.committed:
                raise rows_lost() from error
            raise

    def commit(self) -> Steps[int]:
        """Commit an explicit transaction, and return its bookmark as an integer.

        A transaction that has only read is committed in the gateway, unless its server may have
        ended it.
        """
        if not self.server:
            yield from self.open()
        delivery, identity = self._delivery, self.begin.id
        is_intact = (
            identity in delivery.open_transactions and delivery.view.clock() < self._deadline
        )
        self.forget()
        # Adding this to a log index makes it a bookmark of this group.
        base = self.group * INDEXES_PER_GROUP
        if self._unwritten and is_intact:
            self._notify(Release(transaction=identity, group=self.group), self.server)
            return base + self._index
        request = Commit(transaction=identity)
        if self.server < 0:
            return base + self._checked((yield from self._ask(request, self.server))).index
        # ``tx.setMetaData`` has changed the metadata, so the commit carries the new value.
        if (packed := self._client.metadata) is not self._metadata:
            user_metadata = packed and own_metadata(unpack(packed, 0, RESULTS)[0])
            request.metadata = user_metadata or Packer().pack({})
        reply = yield from delivery.commit(self._client, request, self.server, self._term)
        if reply.status in _NOT_COMMITTED:
            raise leader_switched()
        return base + self._checked(reply).index

    def rollback(self) -> Steps[None]:
        """Roll back an explicit transaction. A lost or unresponsive server is ignored."""
        self.forget()
        if self.server:
            request = Rollback(transaction=self.begin.id)
            try:
                yield from self._delivery.ask(
                    self._client, request, self.server, seconds=ROLLBACK_SECONDS_MAX
                )
            except ServerLost, TimeoutError:
                pass

    def forget(self) -> None:
        """Unregister the transaction in the gateway, and release it in its former reader."""
        self._delivery.open_transactions.discard(self.begin.id)
        if self._former_reader:
            self._notify(
                Release(transaction=self.begin.first_id, group=self.group), self._former_reader
            )
            self._former_reader = 0

    def _ask(self, request: Request, server: int) -> Steps[Reply]:
        """Ask the server or reader that has the transaction, and fail as soon as it is lost."""
        delivery, term, seconds = self._delivery, self._term, None
        if server < 0:
            left = max(self._deadline - delivery.view.clock(), 0.0)
            # An autocommit result may be fetched after the transaction's deadline.
            if self.begin.autocommit:
                left = delivery.queries.seconds(self.begin.timeout_ms)
            term, seconds = 0, left + READER_GRACE_SECONDS
        try:
            return (yield from delivery.ask(self._client, request, server, term, seconds))
        except ServerLost:
            if server < 0:
                raise RequestFailed(codes.LEADER_SWITCH, error_texts.READER_LOST) from None
            raise leader_switched(read=self.begin.read_only) from None
        except TimeoutError:
            raise RequestFailed(codes.TRANSACTION_TIMED_OUT, error_texts.NO_ANSWER) from None

    def _checked(self, reply: Reply) -> Reply:
        """Remember a reply's index and ``unwritten`` flag. Return the reply, or raise its error."""
        self._index, self._unwritten = reply.index, reply.unwritten
        return reply if reply.status in SUCCESSES else _succeeded(reply)


def _succeeded(reply: Reply) -> Reply:
    """Return a reply, or raise its error."""
    if reply.status in SUCCESSES:
        return reply
    if reply.status is Status.FAILED:
        raise RequestFailed.from_reply(reply)
    raise NotLeader(error_texts.REFUSED)


def _is_for_replica(statement: Statement) -> bool:
    """Whether BACKUP DATABASE has the one parameter with which an embedded replica sends it."""
    return statement.parameters == _FOR_REPLICA
