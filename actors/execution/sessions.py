"""What a server remembers between two requests: cursors and explicit transactions.

A *cursor* is a result that its client has not read to the end. It holds the root it was made from,
so it can be read at any later time and shows one state of the graph. An *open transaction* runs on
a private root taken when it began; its writes become visible when the leader applies its write set
to the head, after checking that nobody changed the same entities since.

Both belong to a client connection of a gateway and go with it, and both are closed when they are
not used for a while.
"""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from dataclasses import fields as fields_of
from functools import lru_cache
from operator import attrgetter
from typing import Any

from rayft.actors import limits
from rayft.actors.bookmarks import bookmark_of
from rayft.actors.execution.pending_request import PendingRequest
from rayft.actors.execution.recording import Recording
from rayft.actors.rpc.replies import Reply
from rayft.actors.rpc.requests import Begin, Run
from rayft.bolt.columns import encode_columns
from rayft.bolt.hydration import unreadable
from rayft.bolt.messages import Success
from rayft.bolt.notifications import NO_ROWS, OMITTED, ROWS, ending, wanted
from rayft.bolt.records import encode_message, encode_records
from rayft.bolt.versions import Dialect
from rayft.graph.engine import Result, Transaction
from rayft.graph.errors import CypherArgumentError, CypherTypeError, GraphError
from rayft.graph.notifications import UNKNOWN_TYPE, Notification
from rayft.graph.result import statistics_map
from rayft.graph.rights import Right
from rayft.graph.storage.write_set import Counters
from rayft.graph.values.vector import Vector

__all__ = ["OF_VALUES", "Cursor", "HeldResult", "OpenTransaction", "Owner", "Sessions"]

# Errors that a query meets at some row: the rows before it are results.
OF_VALUES = (CypherTypeError, CypherArgumentError)

# Rows encoded in one go: bounds what a reply can exceed its size by.
ENCODED_ROWS_MAX = 256
# A client that takes columns gets them behind so many rows: a small result costs less as rows.
ROWS_BEFORE_COLUMNS = 256
# In one message. A program that reads records gets them by as many.
COLUMNS_ROWS_MAX = 4_096

# (gateway, connection)
Owner = tuple[int, int]


class Cursor:
    """A result being read. Not for use by two threads at a time."""

    def __init__(self, result: Result, dialect: Dialect, started: float) -> None:
        self.result = result
        self.dialect = dialect
        self.started = started
        self.used_at = started
        self.transaction: OpenTransaction | None = None
        self.item: PendingRequest | None = None  # whose result it is
        self.index = 0  # log index of the root it reads from, for the bookmark
        self._chunks: Iterator[tuple[int, list[list[Any]]]] = result.chunks()
        self._count = 0
        self._columns: Sequence[Any] = []  # lists, or vectors for ``encode_columns``
        self._position = 0
        self._given = 0  # rows, of this result
        self._columns_rows = ENCODED_ROWS_MAX  # for one COLUMNS message
        self._empty = True  # no row was found so far
        self._unreadable = False  # the client does not know the type of some value
        self._failure: GraphError | None = None  # met behind the rows that were given
        # The same query, row by row: for the rows before an error among the first ones.
        self.by_row: Callable[[], Result] | None = None
        self.finished = False

    def head(self, qid: int, milliseconds: int) -> bytes:
        """The answer to RUN, so long after it came."""
        return _head(tuple(self.result.fields), qid, milliseconds, self.dialect)

    def fetch(self, count: int, bytes_max: int = limits.REPLY_BYTES_MAX) -> tuple[bytes, int]:
        """At most ``count`` rows (-1: all), in about ``bytes_max`` at most: (bytes, rows).

        Sets ``finished`` as soon as it is known that no row is left. Raises ``GraphError`` where
        the query does: not before the rows in front of that were given.
        """
        parts: list[bytes] = []
        rows = size = 0
        while not self.finished and size < bytes_max:
            if self._position >= self._count and not self._look(given=rows):
                break
            if rows == count:
                break
            wanted = self._columns_rows if self._by_columns else ENCODED_ROWS_MAX
            piece, taken = self._encode(wanted if count < 0 else min(count - rows, wanted))
            parts.append(piece)
            rows += taken
            size += len(piece)
        if not self.finished and self._position >= self._count and rows == count:
            self._look(given=rows)
        return b"".join(parts), rows

    def fail_later(self, error: GraphError) -> None:
        """The next ``fetch`` raises ``error``."""
        self._failure = error

    def _look(self, *, given: int) -> bool:
        """``_advance``, but an error waits for the next ``fetch`` if this one has rows to give."""
        if self._failure is not None:
            if given:
                return False
            raise self._failure
        try:
            return self._advance()
        except GraphError as error:
            if self.by_row is not None and not self._given and isinstance(error, OF_VALUES):
                self.result, self.by_row = self.by_row(), None
                self._chunks = self.result.chunks()
                return self._look(given=given)
            if not given:
                raise
            self._failure = error
            return False

    def _encode(self, wanted: int) -> tuple[bytes, int]:
        stop = min(self._position + wanted, self._count)
        whole = self._position == 0 and stop == self._count
        columns = self._columns
        if not whole:
            columns = [_cut(column, self._position, stop) for column in columns]
        taken = stop - self._position
        if self._by_columns:
            data = encode_columns(columns, taken, self.dialect)
            # The next one is to have a reply's size, if its rows are like these.
            rows = taken * limits.REPLY_BYTES_MAX // len(data)
            self._columns_rows = min(max(rows, 1), 4 * self._columns_rows, COLUMNS_ROWS_MAX)
        else:
            data = encode_records(columns, taken, self.dialect)
            self._unreadable = self._unreadable or unreadable(data, self.dialect)
        self._position = stop
        self._given += taken
        return data, taken

    @property
    def _by_columns(self) -> bool:
        return self.dialect.columns and self._given >= ROWS_BEFORE_COLUMNS

    def _advance(self) -> bool:
        """Take the next chunk that has rows; False, and ``finished``, if there is none."""
        self._count = self._position = 0
        self._columns = []
        try:
            while not self._count:
                if self._by_columns:
                    self._count, self._columns = self.result.next_vectors(self._columns_rows)
                else:
                    self._count, self._columns = next(self._chunks)
        except StopIteration:
            self.finished = True
            return False
        self._empty = False
        return True

    def close(self) -> None:
        self.finished = True
        self._columns = []
        self._count = self._position = 0

    def summary(self, milliseconds: int, bookmark: str | None) -> bytes:
        """The answer to the PULL or DISCARD that ended the result."""
        result, dialect = self.result, self.dialect
        plan = result.plan
        explained = plan is not None and not result.profiled  # it asked for no rows
        rows = ROWS if not self._empty else NO_ROWS if result.fields and not explained else OMITTED
        said = result.notifications
        if self._unreadable:
            said = (*said, UNKNOWN_TYPE)
        if said and self.item is not None:
            said = wanted(said, self.item.statement.notifications)
        if plan is None:
            shown = (result.query_type, milliseconds, bookmark, result.counters)
            return _summary(*shown, rows, said, dialect)
        metadata = _summary_of(result.query_type, milliseconds, bookmark, result.statistics)
        metadata["profile" if result.profiled else "plan"] = plan
        metadata |= ending(dialect, rows, said)
        return encode_message(Success(metadata), dialect)


class HeldResult:
    """What a ``Cursor`` is good for, where the client gets the whole result in one piece."""

    __slots__ = ("_dialect", "_result", "body", "rows", "started")

    def __init__(self, result: Result, dialect: Dialect, started: float) -> None:
        self._result = result
        self._dialect = dialect
        self.started = started
        self.body = b""
        self.rows = 0

    def encode(self, wanted: int) -> bool:
        """Put all rows into ``body``. False: they are too many, or it takes a cursor for some other
        reason.

        Raises what a cursor's ``fetch`` raises.
        """
        result, dialect = self._result, self._dialect
        held = result.held
        if not wanted or held is None or result.notifications:
            return False
        self.rows = sum([count for count, _ in held])
        if self.rows > (ENCODED_ROWS_MAX if wanted < 0 else min(wanted, ENCODED_ROWS_MAX)):
            return False
        if held:
            pieces = [encode_records(columns, count, dialect) for count, columns in held]
            self.body = pieces[0] if len(pieces) == 1 else b"".join(pieces)
        return not unreadable(self.body, dialect)

    def ends(self, qid: int, milliseconds: int, index: int) -> tuple[bytes, bytes]:
        """The answers to RUN and to the PULL that ended the result, with a bookmark for ``index``.

        Requests that ran together nearly always have the same ones.
        """
        global _last_ends
        result, dialect = self._result, self._dialect
        fields, kind, found = result.fields, result.query_type, self.rows > 0
        shown = (fields, kind, result.counters, qid, milliseconds, index, found, dialect)
        last, ends = _last_ends
        if last != shown:
            rows = ROWS if found else NO_ROWS if fields else OMITTED
            end = (kind, milliseconds, bookmark_of(index), result.counters, rows, (), dialect)
            ends = _head(fields, qid, milliseconds, dialect), _summary(*end)
            _last_ends = shown, ends
        return ends


# What ``HeldResult.ends`` gave last, and for what. Threads exchange the whole pair.
_last_ends: tuple[tuple[Any, ...], tuple[bytes, bytes]] = (), (b"", b"")


def _cut(column: list[Any] | Vector, start: int, stop: int) -> Any:
    return column.slice(start, stop) if isinstance(column, Vector) else column[start:stop]


# Many requests of one batch end in the same bytes.
@lru_cache(maxsize=1_024)
def _head(fields: tuple[str, ...], qid: int, milliseconds: int, dialect: Dialect) -> bytes:
    metadata: dict[str, Any] = {"fields": list(fields), "t_first": milliseconds}
    if qid >= 0:
        metadata["qid"] = qid
    elif dialect.home_database:
        metadata["db"] = "neo4j"
    return encode_message(Success(metadata), dialect)


def _summary(
    query_type: str,
    milliseconds: int,
    bookmark: str | None,
    counters: Counters | None,
    rows: int,
    said: tuple[Notification, ...],
    dialect: Dialect,
) -> bytes:
    """The bookmark is another one after each write; all else is nearly always known."""
    mark = bookmark.encode() if bookmark else b""
    counts = None if counters is None else _counts(counters)
    before, after = _around(len(mark), query_type, milliseconds, counts, rows, said, dialect)
    return before + mark + after


_counts = attrgetter(*(counter.name for counter in fields_of(Counters)))


@lru_cache(maxsize=1_024)
def _around(
    bookmark_bytes: int,
    query_type: str,
    milliseconds: int,
    counts: tuple[int, ...] | None,
    rows: int,
    said: tuple[Notification, ...],
    dialect: Dialect,
) -> tuple[bytes, bytes]:
    """A summary before and behind its bookmark, which comes before all texts of the client."""
    gap = "?" * bookmark_bytes
    statistics = {} if counts is None else statistics_map(Counters(*counts))
    metadata = _summary_of(query_type, milliseconds, gap or None, statistics)
    metadata |= ending(dialect, rows, said)
    whole = encode_message(Success(metadata), dialect)
    start = whole.index(gap.encode())
    return whole[:start], whole[start + len(gap) :]


def _summary_of(
    query_type: str, milliseconds: int, bookmark: str | None, statistics: dict[str, Any]
) -> dict[str, Any]:
    metadata: dict[str, Any] = {"type": query_type, "t_last": milliseconds, "db": "neo4j"}
    # Memgraph's C client reads it without looking whether it is there.
    metadata["has_more"] = False
    if bookmark is not None:
        metadata["bookmark"] = bookmark
    if statistics:
        metadata["stats"] = statistics
    return metadata


@dataclass(slots=True)
class OpenTransaction:
    """An explicit transaction. ``lock`` is held by the thread that runs a statement of it."""

    id: int
    owner: Owner
    transaction: Transaction
    read_only: bool
    version: int  # speculation that its root shows; later ones may conflict
    index: int  # log index of its root
    deadline: float
    used_at: float
    cancelled: bool = False
    name: bytes = b""  # what its client calls it
    request: Begin = field(default_factory=Begin)
    began_at: float = 0.0
    running: Run | None = None  # the statement that runs now
    terminated: bool = False  # ``cancelled``, by TERMINATE TRANSACTIONS
    executed: bool = False  # its changes are on their way to the other servers
    rights: frozenset[Right] = frozenset()  # what its statements took, and committing takes
    lock: threading.Lock = field(default_factory=threading.Lock)
    statements: int = 0  # that were answered
    beginning: bool = False  # its first statement runs, and nobody knows yet what it will lock
    locked: int = 0  # operations of its write set for which it has taken locks
    answered: bool = False  # its client knows what became of COMMIT, and others see it
    shown: int = 0  # the first version that has what it committed
    recording: Recording | None = None  # if it is serializable

    @property
    def ended(self) -> bool:
        """Whether its locks count for nothing any more."""
        return self.answered or self.cancelled

    def describe(self, reply: Reply) -> Reply:
        """Say in a reply whether there is anything to commit, and return the reply."""
        reply.unwritten = self.read_only or (self.transaction.write_set.empty and not self.name)
        return reply


class Sessions:
    """The tables of cursors and transactions; thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._cursors: dict[tuple[int, int], tuple[Owner, Cursor]] = {}
        self._transactions: dict[tuple[int, int], OpenTransaction] = {}
        # The last ones that were closed because their time was up.
        self._late: deque[tuple[int, int]] = deque(maxlen=limits.TRANSACTIONS_MAX)

    # Keys are (gateway, request id).

    def add_cursor(self, gateway: int, identity: int, owner: Owner, cursor: Cursor) -> None:
        with self._lock:
            if len(self._cursors) >= limits.CURSORS_MAX:
                raise GraphError(
                    f"This server holds {limits.CURSORS_MAX} open results. Read results to their "
                    "end, or close them.",
                    code="Neo.TransientError.General.MemoryPoolOutOfMemoryError",
                )
            self._cursors[(gateway, identity)] = (owner, cursor)

    def cursor(self, gateway: int, identity: int) -> Cursor | None:
        found = self._cursors.get((gateway, identity))
        return None if found is None else found[1]

    def remove_cursor(self, gateway: int, identity: int) -> None:
        with self._lock:
            self._cursors.pop((gateway, identity), None)

    def add_transaction(self, gateway: int, opened: OpenTransaction) -> None:
        with self._lock:
            if len(self._transactions) >= limits.TRANSACTIONS_MAX:
                raise GraphError(
                    f"This server has {limits.TRANSACTIONS_MAX} open transactions. Commit or roll "
                    "back some.",
                    code="Neo.TransientError.General.MemoryPoolOutOfMemoryError",
                )
            self._transactions[(gateway, opened.id)] = opened

    def transaction(self, gateway: int, identity: int) -> OpenTransaction | None:
        return self._transactions.get((gateway, identity))

    def was_late(self, gateway: int, identity: int) -> bool:
        """Whether a transaction that is no longer known was closed because its time was up."""
        with self._lock:
            return (gateway, identity) in self._late

    def remove_transaction(self, gateway: int, identity: int) -> OpenTransaction | None:
        with self._lock:
            opened = self._transactions.pop((gateway, identity), None)
            if opened is not None:
                self._drop_cursors(_belongs_to(opened))
            return opened

    def open_transactions(self) -> list[tuple[int, OpenTransaction]]:
        """All transactions, each with its gateway."""
        with self._lock:
            return [(key[0], opened) for key, opened in self._transactions.items()]

    def open_autocommitted(self) -> list[PendingRequest]:
        """The queries outside of transactions whose results are being read."""
        with self._lock:
            cursors = [cursor for _, cursor in self._cursors.values()]
        return [c.item for c in cursors if c.transaction is None and c.item is not None]

    def oldest_write_version(self) -> int | None:
        """The oldest root that an open writing transaction was taken from."""
        with self._lock:
            versions = [t.version for t in self._transactions.values() if not t.read_only]
        return min(versions, default=None)

    def drop_owner(self, owner: Owner) -> None:
        """The connection is gone."""
        with self._lock:
            self._drop_transactions(lambda t: t.owner == owner)
            self._drop_cursors(lambda who, _: who == owner)

    def drop_gateway(self, gateway: int) -> None:
        """The gateway is gone."""
        with self._lock:
            self._drop_transactions(lambda t: t.owner[0] == gateway)
            self._drop_cursors(lambda who, _: who[0] == gateway)

    def drop_writing_transactions(self) -> None:
        """Leadership is lost: none of them can be committed here."""
        with self._lock:
            self._drop_transactions(lambda t: not t.read_only)

    def sweep(self, now: float) -> None:
        """Close what has not been used for too long."""
        with self._lock:
            idle = now - limits.TRANSACTION_IDLE_SECONDS_MAX
            self._late += [key for key, t in self._transactions.items() if t.deadline < now]
            self._drop_transactions(lambda t: t.used_at < idle or t.deadline < now)
            idle_cursor = now - limits.CURSOR_IDLE_SECONDS_MAX
            self._drop_cursors(lambda _, cursor: cursor.used_at < idle_cursor)

    def _drop_transactions(self, doomed: Callable[[OpenTransaction], bool]) -> None:
        for key, opened in list(self._transactions.items()):
            if doomed(opened):
                opened.cancelled = True
                del self._transactions[key]
                self._drop_cursors(_belongs_to(opened))

    def _drop_cursors(self, doomed: Callable[[Owner, Cursor], bool]) -> None:
        for key, (owner, cursor) in list(self._cursors.items()):
            if doomed(owner, cursor):
                del self._cursors[key]


def _belongs_to(opened: OpenTransaction) -> Callable[[Owner, Cursor], bool]:
    return lambda _, cursor: cursor.transaction is opened
