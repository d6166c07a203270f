"""Turns a statement's result into replies, with rows and summaries encoded as Bolt messages.

A *cursor* is a result that its client has not read to the end. It holds the root that it was made
from, so it shows one state of the graph however late it is read.

A reply's ``head`` is the answer to RUN, its ``body`` has the rows, and its ``tail`` is the summary.
Its status is DONE after the last row, MORE if it has all the rows that were asked for and others
may follow, and PARTIAL if it was cut short by its size or by an error.

For example, a client runs a statement with 2,500 small rows, and pulls 1,000 at a time::

  first reply    head, rows 1 to 1,000          MORE
  second reply   rows 1,001 to 2,000            MORE
  third reply    rows 2,001 to 2,500, tail      DONE

A small result takes one reply from ``whole_reply``, and needs no ``ResultCursor``.
"""

from collections.abc import Callable, Sequence
from functools import lru_cache
from typing import Any

from msgspec import structs

from rayft.actors.base import limits
from rayft.actors.base.bookmarks import INDEXES_PER_GROUP, bookmark_of
from rayft.actors.database.execution.context import RequestContext
from rayft.actors.database.execution.isolation.sent_rows import SentRows
from rayft.actors.database.rpc.dialects import DIALECTS
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import Request, Statement
from rayft.bolt.columns import encode_columns
from rayft.bolt.framing import frame
from rayft.bolt.hydration import unreadable
from rayft.bolt.notifications import NO_ROWS, OMITTED, ROWS, ending, wanted
from rayft.bolt.packer import pack
from rayft.bolt.records import encode_records, success_prefix
from rayft.graph.engine import Result
from rayft.graph.errors import CypherArgumentError, CypherTypeError, GraphError
from rayft.graph.notifications import UNKNOWN_TYPE, Notification
from rayft.graph.result import statistics_map
from rayft.graph.storage.write_set import Counters
from rayft.graph.values.vector import Vector

# Errors that occur at a particular row. The rows before it are still valid results.
_ROW_ERRORS = (CypherTypeError, CypherArgumentError)
# How many rows are encoded at a time, which bounds how far a reply exceeds its size.
ENCODED_ROWS_MAX = 256
# The number of rows after which a result switches to columns, if the client accepts them. Small
# results are cheaper as rows.
ROWS_BEFORE_COLUMNS = 256
# The most rows in one message of columns.
COLUMNS_ROWS_MAX = 8_192
# The size of the caches of encoded result headers and summaries (without times and bookmarks).
_CACHED_MESSAGES_MAX = 1_024
_T_LAST = pack("t_last")
_DONE = Status.DONE  # members of an enumeration are slow to look up


class ResultCursor:
    """A result whose rows the client fetches in several requests. One thread at a time uses it.

    Args:
        context: the context of the request that ran the statement.
        index: the log index of the state that the result shows.
        by_row: reruns the read row by row after an error in its first chunk, so that the client
            still gets the rows that precede the error.
        sent: records the rows that are sent, if the transaction may have to be replayed.
    """

    def __init__(
        self,
        context: RequestContext,
        result: Result,
        index: int,
        by_row: Callable[[], Result] | None = None,
        sent: SentRows | None = None,
    ) -> None:
        assert context.transaction is not None and context.statement is not None
        self.id = context.request.id
        self.transaction = context.transaction
        self.result = result
        self.finished = False
        self._statement = context.statement
        self._database = context.transaction.database_name
        self._dialect = DIALECTS[self._statement.dialect]
        self._started = context.received
        self._index = index
        number = index + context.request.group * INDEXES_PER_GROUP
        self._bookmark = number if context.transaction.autocommit else None
        self._rerun_by_row = by_row
        self._sent = sent
        # The number of rows in ``_columns``, and the next one to send.
        self._chunk_rows = self._position = 0
        self._columns: Sequence[Any] = ()  # lists, or vectors for ``encode_columns``
        self._sent_count = 0  # how many rows of the result were sent
        self._by_columns = False
        self._rows_per_message = ENCODED_ROWS_MAX  # the rows in the next COLUMNS message
        self._has_rows = False
        self._unreadable = False  # the client does not know the type of some value
        self._failure: GraphError | None = None  # an error that follows the rows sent so far

    def first_reply(self, bytes_max: int, clock: Callable[[], float]) -> Reply:
        """Answer RUN, together with a pipelined PULL if the statement already asks for rows."""
        statement = self._statement
        try:
            reply = self.next_reply(self.id, statement.rows, bytes_max, clock)
        except _ROW_ERRORS as error:
            if self.result.query_type != "r":
                raise
            self._failure = error  # the next PULL reports the error
            reply = Reply(self.id, Status.PARTIAL, self._index)
        head = _encode_head(
            tuple(self.result.fields), statement.qid, self._database, statement.dialect
        )
        reply.head = frame(head + _packed_ms(clock() - self._started))
        return reply

    def next_reply(
        self, request: int, rows: int, bytes_max: int, clock: Callable[[], float]
    ) -> Reply:
        """Encode up to ``rows`` rows (-1: all) in about ``bytes_max``, then the summary.

        Raises ``GraphError`` where the query does, but only after the rows before the error were
        sent.
        """
        parts: list[bytes] = []
        sent_before = self._sent_count
        size = 0
        sent = self._sent
        # The transaction was replayed on a newer snapshot, so continue with the new result.
        if sent is not None and sent.successor is not None:
            self.result = sent.successor
            sent.successor = None
            self._failure = None
            self._chunk_rows = self._position = 0
        while rows and not self.finished:
            taken = self._sent_count - sent_before
            if size >= bytes_max and taken != rows:
                break
            # Fetch the next chunk even if the reply is full, to learn whether the result has ended.
            if (
                self._position == self._chunk_rows and not self._fetch_chunk(taken)
            ) or taken == rows:
                break
            parts.append(self._encode(rows - taken if rows > 0 else COLUMNS_ROWS_MAX, bytes_max))
            size += len(parts[-1])
        taken = self._sent_count - sent_before
        if sent is not None:
            sent.is_open = not self.finished
            if rows:
                more = self._position < self._chunk_rows
                sent.has_more = more if more or self.finished else None
        status = Status.DONE if self.finished else Status.MORE if taken == rows else Status.PARTIAL
        tail = b""
        if self.finished:
            statement = self._statement
            bookmark = self._bookmark
            summary = _summary(
                self.result, statement, self._database, bookmark, self._has_rows, self._unreadable
            )
            tail = frame(summary + _packed_ms(clock() - self._started))
        return Reply(request, status, self._index, taken, b"", b"".join(parts), tail)

    def _fetch_chunk(self, taken: int) -> bool:
        """Fetch the next non-empty chunk of rows, and return whether there is one.

        If the current reply already has rows (``taken``), an error is deferred to the next reply.
        """
        self._chunk_rows = self._position = 0
        self._columns = ()
        try:
            if self._failure is not None:
                raise self._failure
            while not self._chunk_rows:
                if self._by_columns:
                    self._chunk_rows, self._columns = self.result.next_vectors(
                        self._rows_per_message
                    )
                else:
                    self._chunk_rows, self._columns = next(self.result.chunks())
        except StopIteration:
            self.finished = True
            return False
        except GraphError as error:
            # An error in the first chunk would hide the rows before it, so run again row by row.
            if (
                self._rerun_by_row is not None
                and not self._sent_count
                and isinstance(error, _ROW_ERRORS)
            ):
                self.result = self._rerun_by_row()
                self._rerun_by_row = None
                return self._fetch_chunk(taken)
            if not taken:
                raise
            self._failure = error
            return False
        self._has_rows = True
        return True

    def _encode(self, rows: int, reply_bytes: int) -> bytes:
        """Encode up to ``rows`` rows of the current chunk, and advance past them."""
        start = self._position
        dialect = self._dialect
        rows = min(rows, self._chunk_rows - start)
        rows = min(rows, self._rows_per_message if self._by_columns else ENCODED_ROWS_MAX)
        columns = self._columns
        if rows < self._chunk_rows:
            columns = [_slice_column(column, start, start + rows) for column in columns]
        if self._by_columns:
            data = encode_columns(columns, rows, dialect, with_lists=self._statement.reads_lists)
            # Size the next message to fill a reply, or a quarter of a large one, assuming similar
            # rows.
            fitting = rows * max(limits.REPLY_BYTES_MAX, reply_bytes // 4) // len(data)
            self._rows_per_message = min(
                max(fitting, 1), 4 * self._rows_per_message, COLUMNS_ROWS_MAX
            )
            if self._sent is not None:
                self._sent.add_columns(rows, columns)
        else:
            data = encode_records(columns, rows, dialect)
            self._unreadable = self._unreadable or unreadable(data, dialect)
            if self._sent is not None:
                self._sent.add(rows, data)
        self._position += rows
        self._sent_count += rows
        self._by_columns = dialect.columns and self._sent_count >= ROWS_BEFORE_COLUMNS
        return data


def whole_reply(
    request: Request,
    statement: Statement,
    result: Result,
    database: str,
    index: int,
    seconds: float,
    *,
    autocommit: bool,
) -> Reply | None:
    """Build one reply with all rows of a small result.

    Returns None, without consuming any rows, if the result needs a cursor.
    """
    held = result.held
    rows = statement.rows
    body = b""
    if held is None or len(held) > 1 or not rows:
        return None
    count, columns = held[0] if held else (0, ())
    if count > ENCODED_ROWS_MAX or 0 < rows < count:
        return None
    dialect = DIALECTS[statement.dialect]
    is_unreadable = False
    if count:
        body = encode_records(columns, count, dialect)
        is_unreadable = unreadable(body, dialect)
    head = _encode_head(result.fields, statement.qid, database, statement.dialect)
    bookmark = index + request.group * INDEXES_PER_GROUP if autocommit else None
    tail = _summary(result, statement, database, bookmark, count > 0, is_unreadable)
    ms = _packed_ms(seconds)
    return Reply(request.id, _DONE, index, count, frame(head + ms), body, frame(tail + ms))


def reply_without_rows(context: RequestContext, index: int, **marks: bool) -> Reply:
    """The reply for a write that was committed earlier, and whose rows are gone."""
    assert context.prepared is not None and context.statement is not None
    fields = context.prepared.fields
    dialect = context.statement.dialect
    database = context.database.name
    rows = NO_ROWS if fields else OMITTED
    reply = context.reply(Status.DONE, index)
    summary = _encode_summary("w", database, None, rows, (), dialect, True, marks)
    reply.head = frame(_encode_head(fields, -1, database, dialect) + _packed_ms(0))
    bookmark = index + context.request.group * INDEXES_PER_GROUP
    reply.tail = frame(summary + _bookmark_and_t_last(bookmark) + _packed_ms(0))
    return reply


def _slice_column(column: list[Any] | Vector, start: int, stop: int) -> Any:
    return column.slice(start, stop) if isinstance(column, Vector) else column[start:stop]


def _packed_ms(seconds: float) -> bytes:
    """Encode the duration in milliseconds that ends a result's header or summary."""
    return _cached_pack(int(seconds * 1000))


@lru_cache(maxsize=_CACHED_MESSAGES_MAX)
def _encode_head(fields: tuple[str, ...], qid: int, database: str, dialect: int) -> bytes:
    """Encode a result's header, except the final duration, which the caller appends."""
    metadata: dict[str, Any] = {"fields": list(fields)}
    if qid >= 0:
        metadata["qid"] = qid
    elif DIALECTS[dialect].home_database:
        metadata["db"] = database
    return success_prefix(metadata, "t_first", DIALECTS[dialect])


def _summary(
    result: Result,
    statement: Statement,
    database: str,
    bookmark: int | None,
    has_rows: bool,
    is_unreadable: bool,
) -> bytes:
    """Encode a finished result's summary, except the final duration, which the caller appends."""
    plan = result.plan
    notifications = result.notifications
    explained = plan is not None and not result.profiled  # EXPLAIN returns no rows
    notifications = (*notifications, UNKNOWN_TYPE) if is_unreadable else notifications
    encode: Callable[..., bytes] = _cached_summary if plan is None else _encode_summary
    summary = encode(
        result.query_type,
        database,
        None if result.counters is None else structs.astuple(result.counters),
        ROWS if has_rows else NO_ROWS if result.fields and not explained else OMITTED,
        wanted(notifications, statement.notifications) if notifications else (),
        statement.dialect,
        bookmark is not None,
        None if plan is None else {"profile" if result.profiled else "plan": plan},
    )
    return summary if bookmark is None else summary + _bookmark_and_t_last(bookmark)


def _encode_summary(
    query_type: str,
    database: str,
    counts: tuple[int, ...] | None,
    rows: int,  # as for ``bolt.notifications.ending``
    notifications: tuple[Notification, ...],
    dialect: int,
    has_bookmark: bool,
    more: dict[str, Any] | None,
) -> bytes:
    """Encode the cacheable prefix of a summary.

    The prefix ends before the bookmark's value or, without a bookmark, before the value of
    ``t_last``.
    """
    # Memgraph's C client reads has_more without looking whether it is there.
    metadata: dict[str, Any] = {"type": query_type, "db": database, "has_more": False}
    if counts is not None and any(counts):
        metadata["stats"] = statistics_map(Counters(*counts))
    metadata |= (more or {}) | ending(DIALECTS[dialect], rows, notifications)
    if not has_bookmark:
        return success_prefix(metadata, "t_last", DIALECTS[dialect])
    whole = success_prefix(metadata | {"bookmark": None}, "t_last", DIALECTS[dialect])
    return whole.removesuffix(pack(None) + _T_LAST)


@lru_cache(maxsize=2)
def _bookmark_and_t_last(index: int) -> bytes:
    return pack(bookmark_of(index)) + _T_LAST


_cached_pack = lru_cache(maxsize=_CACHED_MESSAGES_MAX)(pack)
_cached_summary = lru_cache(maxsize=_CACHED_MESSAGES_MAX)(_encode_summary)
