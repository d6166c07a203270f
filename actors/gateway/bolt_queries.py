"""A Bolt connection's queries, results and transactions.

The ``Router`` knows the cluster; this asks it, and writes what comes back. It keeps no result: a
PULL fetches rows in pieces from their server, and the next piece is asked for when the client has
taken the last one, so a slow client holds memory nowhere. RUN and the PULL behind it travel to the
server as one request.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Any, Protocol

from rayft.actors.bookmarks import bookmark_of
from rayft.actors.errors import NotDone, NotLeader, Overloaded
from rayft.actors.gateway import error_texts
from rayft.actors.gateway.bolt_failures import leader_switched, rows_lost
from rayft.actors.gateway.consistency_levels import (
    Access,
    access_of,
    checked_access,
    is_serializable,
)
from rayft.actors.gateway.databases import DATABASES, check_query, checked_database, spoken
from rayft.actors.gateway.parts import (
    SNAPSHOT_KEY,
    AskedPart,
    asked_part,
    snapshot_name,
    wants_snapshot,
)
from rayft.actors.gateway.router import Router, Sent, ServerLost
from rayft.actors.gateway.statements import (
    Kind,
    RequestFailed,
    answer_statement,
    bookmark_index,
    empty_reply,
    is_known_query,
    kind_of,
    transaction_name,
    with_tables,
)
from rayft.actors.gateway.transactions import note_metadata, packed_metadata
from rayft.actors.gateway.user_gateway import Held
from rayft.actors.rpc.requests import WRITTEN, Op, Reply, Request, Status, dialect_number
from rayft.bolt import status as codes
from rayft.bolt.connection import ServerConnection
from rayft.bolt.messages import (
    Begin,
    Commit,
    Discard,
    Ignored,
    IgnoredRequest,
    Pull,
    Rollback,
    Run,
    Success,
)
from rayft.bolt.notifications import chosen

__all__ = ["Queries", "Wire"]

# What drivers say of most queries outside of transactions, and where the graph is for them.
_USUAL = {"bookmarks", "db", "mode"}
_GRAPHS = {None, "", *DATABASES}
_WRITES = Access(False)
_SUCCESSES = (Status.DONE, Status.MORE, Status.PARTIAL)


@dataclass(slots=True)
class _Open:
    """The explicit transaction of a connection."""

    id: int
    server: int
    term: int
    read: bool
    database: str
    notifications: int
    used: bool = False  # a query of it has gone to its server
    changes: list[Held] = field(default_factory=list)  # of users or settings
    first: Reply | None = None  # to its first query, which went with BEGIN and is not answered yet
    wanted: int = 0  # rows of that one, if the PULL behind it went along, too


@dataclass(slots=True)
class _Stream:
    """A result that has rows left: which request made it, and where.

    ``written``: it is a write's, outside of transactions, and that is committed.
    """

    cursor: int
    server: int
    written: bool = False


class _Finished(_Stream):
    """A result that is here whole, and that the client has not asked for yet."""

    def __init__(self, reply: Reply) -> None:
        super().__init__(0, 0)
        self.reply = reply


class Wire(Protocol):
    """The way to the client."""

    writable: asyncio.Event  # clear while the client does not take what it was sent

    def write(self, data: bytes) -> None: ...


class Queries:
    """See the module. ``number`` names the connection in requests to servers."""

    def __init__(
        self, number: int, router: Router, connection: ServerConnection, wire: Wire
    ) -> None:
        self._number = number
        self._router = router
        self._connection = connection
        self._wire = wire
        self.notifications = 0  # which of them the client does not want, unless a request says so
        self.has_own_timeout = False  # the newest transaction has less time, by its client's will
        self._tx: _Open | None = None
        self._streams: dict[int, _Stream] = {}  # by qid

    @property
    def idle(self) -> bool:
        """No open transaction, no result that is being read."""
        return self._tx is None and not self._streams

    def forget(self, *, even_if_nothing_is_open: bool = False) -> None:
        """Drop everything this connection has on servers."""
        if self._tx is not None or self._streams or even_if_nothing_is_open:
            self._tx = None
            self._streams.clear()
            self._tell_all_to_forget()

    def _tell_all_to_forget(self) -> None:
        try:
            identity = self._router.new_id()
        except Overloaded:
            return  # the servers' own time-outs will do it
        self._router.notify(Request(identity, Op.CANCEL, cursor=self._number))
        self._router.finish(identity)

    def succeed(self, metadata: dict[str, Any] | None = None) -> None:
        """Answer the request at hand."""
        self._wire.write(self._connection.send(Success(metadata or {})))

    # ----------------------------------------------------------------- queries

    async def run(self, event: Run) -> None:
        """A query, and the PULL behind it if that is there already."""
        query = event.query.encode()
        kind, tx = kind_of(query), self._tx
        # In a transaction of the protocol, where results have numbers, the words mean nothing.
        if kind is Kind.SPOKEN and event.qid < 0:
            word = spoken(event.query, inside=tx is not None)
            await (self._open(event.extra) if word == "BEGIN" else self._end(word == "COMMIT"))
            await self._answer_whole(empty_reply(self._connection.dialect, event.qid), event.qid)
            return
        check_query(event.query, checked_database(event.extra) if tx is None else tx.database)
        part = asked_part(event.extra) if tx is None else None
        if part is not None:
            if kind is not Kind.GRAPH:
                raise RequestFailed(codes.STATEMENT_ARGUMENT_ERROR, error_texts.NO_PARTS)
            await self._read_part(event, query, part)
            return
        if tx is None:
            note_metadata(self._router, self._number, event.extra)
        if kind is Kind.COMPOSED:
            dialect, given = self._connection.dialect, event.parameters
            parameters = await with_tables(self._router, query, given, dialect, self._number)
            event = replace(event, parameters=parameters)
        elif kind is not Kind.GRAPH and await self._answered(query, event, tx):
            return
        if tx is None:
            op = Op.BACKUP if kind is Kind.BACKUP else Op.RUN
            await self._autocommit(self._request(op, event.extra, query, event.parameters))
        else:
            await self._inside(event, query, tx)

    def send(self, event: Run, login: int, ended: Callable[[], None]) -> Sent | None:
        """Send a usual query outside of transactions to its server, without waiting.

        ``login``: the client's. ``ended`` is called when the router has news. None: the query is
        not usual, and nothing was done; ``run`` is to be asked.
        """
        query, extra = event.query.encode(), event.extra
        if not extra.keys() <= _USUAL or not is_known_query(query):
            return None
        if extra and extra.get("db") not in _GRAPHS:
            return None
        mode = extra.get("mode")
        access = checked_access(self._router.read_level) if mode == "r" else _WRITES
        try:
            bookmark = _bookmark(extra.get("bookmarks")) if extra and access.bookmark else 0
            identity = self._router.new_id()
        except (RequestFailed, Overloaded):
            return None
        self._router.metadata.pop(self._number, None)
        self.has_own_timeout = False
        request = Request(
            identity,
            Op.RUN,
            connection=self._number,
            read=access.read,
            dialect=dialect_number(self._connection.dialect),
            count=self._wanted(0, -1),
            bookmark=bookmark,
            acknowledged=self._router.acknowledged(),
            query=query,
            parameters=event.parameters,
            staleness_ms_max=access.staleness_ms_max,
            notifications=self.notifications,
            login=login,
        )
        sent = self._router.send(request, ended)
        if sent is None:
            self._router.finish(identity)
        return sent

    async def go_on(self, sent: Sent) -> None:
        """The rest of ``run`` for a query from ``send``: its answer is here, or will not come."""
        await self._autocommit(sent.request, sent)

    async def _autocommit(self, request: Request, sent: Sent | None = None) -> None:
        try:
            if request.read or request.op is Op.BACKUP:
                reply, server = await self._router.read(request, sent)
            else:
                reply, server = await self._router.write(request, sent)
            self._check(reply)
            stream = _Stream(request.id, server, reply.tail == WRITTEN)
            await self._give(request.count, reply, stream, qid=-1)
        finally:
            self._router.finish(request.id)

    async def _read_part(self, event: Run, query: bytes, asked: AskedPart) -> None:
        request = self._request(Op.READ_PART, event.extra, query, event.parameters)
        request.read, request.name = True, asked.part.encode()
        try:
            reply = await self._router.tell(request, asked.server)
            self._check(reply)
            await self._give(request.count, reply, _Stream(request.id, asked.server), qid=-1)
        except (ServerLost, TimeoutError):
            raise RequestFailed(codes.TRANSACTION_TERMINATED, error_texts.PARTS_LOST) from None
        finally:
            self._router.finish(request.id)

    async def _inside(self, event: Run, query: bytes, tx: _Open) -> None:
        if tx.changes:
            raise RequestFailed(
                "Neo.ClientError.Transaction.ForbiddenDueToTransactionType",
                "A statement that changes users or the database's settings must be the only one "
                "in its transaction. Nothing of the transaction was done.",
            )
        tx.used = True
        if tx.first is not None:
            reply, tx.first = tx.first, None
            self._check(reply)
            await self._give(tx.wanted, reply, _Stream(tx.id, tx.server), qid=event.qid)
            return
        request = self._request(Op.RUN, {}, query, event.parameters, tx=tx.id, qid=event.qid)
        try:
            reply = await self._tell(request, tx.server)
            self._check(reply)
            await self._give(request.count, reply, _Stream(request.id, tx.server), qid=event.qid)
        finally:
            self._router.finish(request.id)

    async def _give(self, wanted: int, reply: Reply, stream: _Stream, qid: int) -> None:
        """Answer RUN; and the PULL behind it, if its ``wanted`` rows came along (0: it did not)."""
        self._wire.write(self._connection.send_encoded(reply.head))
        if not wanted:
            self._streams[qid] = _Finished(reply) if reply.status is Status.DONE else stream
            return
        if reply.status is not Status.DONE:
            self._streams[qid] = stream
        pull = self._connection.next_event()
        if isinstance(pull, IgnoredRequest):  # a RESET overtook it
            self._wire.write(self._connection.send(Ignored()))
            return
        assert isinstance(pull, Pull)
        await self._records(pull.n, reply, stream, qid)

    async def _records(self, wanted: int, reply: Reply, stream: _Stream, qid: int) -> None:
        """Write rows to the client until it has what it asked for."""
        while True:
            if reply.body:
                self._connection.records_written()
                self._wire.write(reply.body)
                reply.body = b""  # callers have the reply as long as the client reads
            if reply.status is not Status.PARTIAL:
                break
            if wanted >= 0:
                wanted -= reply.rows
            await asyncio.sleep(0)  # uvloop writes, and finds out, at the end of a turn
            await self._wire.writable.wait()
            reply = await self._fetch(Op.PULL, stream, wanted)
        if reply.status is Status.DONE:
            self._streams.pop(qid, None)
            self._wire.write(self._connection.send_encoded(reply.tail))
        else:
            self.succeed({"has_more": True})

    async def _fetch(self, op: Op, stream: _Stream, count: int) -> Reply:
        try:
            return await self._fetch_from(op, stream, count)
        except (RequestFailed, NotDone) as error:
            if stream.written:
                raise rows_lost() from error
            raise

    async def _fetch_from(self, op: Op, stream: _Stream, count: int) -> Reply:
        identity = self._router.new_id()
        request = Request(
            identity,
            op,
            connection=self._number,
            dialect=dialect_number(self._connection.dialect),
            cursor=stream.cursor,
            count=count,
        )
        try:
            reply = await self._tell(request, stream.server)
            self._check(reply)
            return reply
        finally:
            self._router.finish(identity)

    async def pull(self, event: Pull) -> None:
        """Rows of an open result."""
        stream = self._stream(event.qid)
        if isinstance(stream, _Finished):
            reply = stream.reply
        else:
            reply = await self._fetch(Op.PULL, stream, event.n)
        await self._records(event.n, reply, stream, event.qid)

    async def discard(self, event: Discard) -> None:
        """The rest of a result is not wanted; with a number, that many rows are skipped."""
        stream = self._stream(event.qid)
        if isinstance(stream, _Finished):
            del self._streams[event.qid]
            self._wire.write(self._connection.send_encoded(stream.reply.tail))
            return
        wanted = event.n
        while True:
            op = Op.DISCARD if event.n < 0 else Op.PULL
            reply = await self._fetch(op, stream, wanted)
            if reply.status is not Status.PARTIAL:
                break
            wanted -= reply.rows
        if reply.status is Status.DONE:
            self._streams.pop(event.qid, None)
            self._wire.write(self._connection.send_encoded(reply.tail))
        else:
            self.succeed({"has_more": True})

    def _stream(self, qid: int) -> _Stream:
        stream = self._streams.get(qid)
        if stream is None:
            raise RequestFailed(
                codes.REQUEST_INVALID, "There is no open result to read from. Run a query first."
            )
        return stream

    # ----------------------------------------------------------------- explicit transactions

    async def begin(self, event: Begin) -> None:
        """An explicit transaction."""
        self.forget()  # what was begun with a query
        first = self._connection.peek()
        if not isinstance(first, Run) or kind_of(first.query.encode()) is not Kind.GRAPH:
            first = None
        await self._open(event.extra, first)
        metadata = {"db": DATABASES[0]} if self._connection.dialect.home_database else {}
        tx = self._tx
        if tx is not None and wants_snapshot(event.extra) and self._router.has_parts(tx.server):
            metadata[SNAPSHOT_KEY] = snapshot_name(tx.server, self._router.key, tx.id)
        self.succeed(metadata)

    async def _open(self, extra: dict[str, Any], first: Run | None = None) -> None:
        """``first``: the query behind BEGIN, if it has arrived; both travel as one request."""
        database = checked_database(extra)
        note_metadata(self._router, self._number, extra)
        if first is None:
            request = self._request(Op.BEGIN, extra)
        else:
            query = first.query.encode()
            request = self._request(Op.BEGIN, extra, query, first.parameters, qid=0)
        try:
            away = request.read and wants_snapshot(extra)
            reply, server, term = await self._router.begin(request, away=away)
            if first is None:
                self._check(reply)
            choice = request.notifications
            self._tx = _Open(request.id, server, term, request.read, database, choice)
            if reply.head:  # servers of the first release answer BEGIN alone
                self._tx.first, self._tx.wanted = reply, request.count
        finally:
            self._router.finish(request.id)

    async def commit(self, event: Commit) -> None:
        self.succeed(await self._end(commit=True))

    async def rollback(self, event: Rollback) -> None:
        self.succeed(await self._end(commit=False))

    async def _end(self, commit: bool) -> dict[str, Any]:
        """End the open transaction; what its client is told."""
        tx, self._tx = self._tx, None
        assert tx is not None
        self._streams.clear()
        request = self._request(Op.COMMIT if commit else Op.ROLLBACK, {}, tx=tx.id)
        try:
            if not commit:
                await self._router.tell(request, tx.server, timeout=5.0)
                return {}
            reply = await self._router.commit(request, tx.server, tx.term)
        except (ServerLost, TimeoutError):
            if commit:
                raise
            return {}  # gone with its server, or swept there: either way nothing of it is done
        finally:
            self._router.finish(request.id)
        if reply.status in (Status.ABSENT, Status.NOT_LEADER):
            raise leader_switched()
        self._check(reply)
        for change in tx.changes:  # one at most
            reply.index = await change()
        return {"bookmark": bookmark_of(reply.index), "db": DATABASES[0]}

    # ----------------------------------------------------------------- helpers

    def _request(
        self,
        op: Op,
        extra: dict[str, Any],
        query: bytes = b"",
        parameters: bytes = b"",
        *,
        tx: int = 0,
        qid: int = -1,
    ) -> Request:
        bookmark, name = _bookmark(extra.get("bookmarks")), transaction_name(extra)
        access = Access(True) if op is Op.BACKUP else self._access(extra)
        serializable = is_serializable(extra, self._router.isolation_level)
        timeout = extra.get("tx_timeout")
        timeout_ms = timeout if isinstance(timeout, int) and timeout > 0 else 0
        if not tx:
            self.has_own_timeout = self._router.shortens_time_limit(timeout_ms)
        identity = self._router.new_id()
        return Request(
            identity,
            op,
            connection=self._number,
            read=access.read,
            dialect=dialect_number(self._connection.dialect),
            tx=tx,
            # The query itself may be the one behind BEGIN.
            count=self._wanted(1 if op is Op.BEGIN else 0, qid) if query else 0,
            qid=qid,
            bookmark=bookmark if access.bookmark else 0,
            acknowledged=self._router.acknowledged(),
            timeout_ms=min(timeout_ms, 2**32 - 1),
            query=query,
            parameters=parameters,
            name=name,
            staleness_ms_max=access.staleness_ms_max,
            notifications=chosen(
                extra, self.notifications if self._tx is None else self._tx.notifications
            ),
            metadata=b"" if access.read else packed_metadata(extra),
            serializable=serializable and op is Op.BEGIN and not access.read,
        )

    def _access(self, extra: dict[str, Any]) -> Access:
        return access_of(extra, self._router.read_level)

    async def _tell(self, request: Request, server: int) -> Reply:
        """Ask the server that has the transaction or result; it fails as soon as that is gone."""
        term = self._tx.term if self._tx is not None else 0
        try:
            return await self._router.tell(request, server, term=term)
        except ServerLost:
            raise leader_switched(read=self._tx is not None and self._tx.read) from None
        except TimeoutError:
            raise RequestFailed(
                "Neo.ClientError.Transaction.TransactionTimedOut",
                "The server did not answer in time. Nothing of the transaction was done.",
            ) from None

    @staticmethod
    def _check(reply: Reply) -> None:
        if reply.status is Status.FAILED:
            raise RequestFailed(reply.head.decode(), reply.body.decode(), reply.tail.decode())
        if reply.status not in _SUCCESSES:
            raise NotLeader(error_texts.NO_LEADER)

    async def _answered(self, query: bytes, event: Run, tx: _Open | None) -> bool:
        """Answer a statement that is asked of servers, not of the graph; False if it is none."""
        reply = await answer_statement(
            *(self._router, query, event.parameters, self._connection.dialect, event.qid),
            read=self._access(event.extra).read if tx is None else tx.read,
            connection=self._number,
            held=None if tx is None or tx.used else tx.changes,
        )
        if reply is None:
            return False
        await self._answer_whole(reply, event.qid)
        return True

    async def _answer_whole(self, reply: Reply, qid: int) -> None:
        await self._give(-1 if self._wanted(0, qid) else 0, reply, _Stream(0, 0), qid)

    def _wanted(self, index: int, qid: int) -> int:
        """How many rows of this result the PULL at ``index`` asks for; 0: there is none."""
        following = self._connection.peek(index)
        if isinstance(following, Pull) and following.qid in (-1, qid):
            return following.n
        return 0


def _bookmark(bookmarks: list[str | None] | None) -> int:
    """The newest log index among the bookmarks; 0 for none. Some clients send nulls."""
    return max((bookmark_index(each) for each in bookmarks or () if each is not None), default=0)
