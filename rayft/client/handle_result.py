"""The result of a query: records, fetched as they are read.

``RowStream`` is one result on a Bolt connection; ``Result`` is its public interface. The first rows
have arrived when a query returns, and the rest are fetched as the program reads. An autocommit
query streams them continuously, with backpressure. In a transaction, where results share a
connection, they are requested in batches of a thousand.

Every way to read a result takes rows from one queue. So a program may mix them, and gets each row
once. If rows were lost, each later read raises an error, so a result is never truncated silently.
Only the conversions, such as ``to_pandas``, cache their rows, so that a second call returns them
again.
"""

from __future__ import annotations

import asyncio
import threading
import warnings
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from itertools import islice
from math import inf
from types import FrameType
from typing import TYPE_CHECKING, Any, Protocol

from rayft._lazy_modules import LazyModule
from rayft.actors.base.errors import RayftError
from rayft.actors.base.json_values import query_api_value
from rayft.bolt.columns import WireColumn, decode_columns, row_count, value_columns
from rayft.bolt.framing import Deframer
from rayft.bolt.hydration import graph_hook
from rayft.bolt.limits import RESULTS
from rayft.bolt.packstream import StructureHook, unpack
from rayft.bolt.versions import Dialect
from rayft.client.awaitable_methods import awaitable
from rayft.client.bolt_connection import BoltConnection, Refused, has_rows, is_columns
from rayft.client.display.running import running
from rayft.client.display.summaries import with_notifications
from rayft.client.display.warned import warn_of
from rayft.client.errors import ResultError
from rayft.frames.extras import needed
from rayft.frames.networkx_graphs import entities_in, networkx_graph
from rayft.frames.subgraphs import Features, Subgraph, subgraph_of
from rayft.graph.cypher.parser.commands.grammar import opening
from rayft.graph.values import Node, Relationship
from rayft.graph.values.feature_arrays import Array

if TYPE_CHECKING:
    import networkx
    import pandas
    import polars
    import pyarrow

    from rayft.client.display import results as display
    from rayft.frames import arrow_tables
    from rayft.frames import numpy_columns as numpy_tables
else:
    arrow_tables = LazyModule("rayft.frames.arrow_tables")
    display = LazyModule("rayft.client.display.results")
    numpy_tables = LazyModule("rayft.frames.numpy_columns")


FIRST_ROWS = 1_000
# The rows in one request of a transaction's result that goes into a frame or a file.
BULK_ROWS = 65_536
# The greatest number of rows in one batch of a result.
BATCH_ROWS_MAX = 5_000
# The most rows that are fetched to show a profile, which arrives only after the last row.
PROFILED_ROWS_MAX = 100_000
# An event loop decodes the rest of a complete result itself if it is within both of these limits.
# Handing so few rows to a thread would cost more than decoding them.
IN_LOOP_ROWS_MAX = 100
IN_LOOP_BYTES_MAX = 8 * 1024


class Record(Sequence[Any]):
    """One row of a result. Index it by position or by column name, as in ``record["name"]``."""

    __slots__ = ("_fields", "_values")

    def __init__(self, fields: Mapping[str, int], values: list[Any]) -> None:
        self._fields = fields
        self._values = values

    def __getitem__(self, key: Any) -> Any:
        return self._values[self._fields[key] if isinstance(key, str) else key]

    def __len__(self) -> int:
        return len(self._values)

    def __iter__(self) -> Iterator[Any]:
        return iter(self._values)

    def get(self, key: str, default: Any = None) -> Any:
        """Return the value of the column ``key``, or ``default`` if there is no such column."""
        return self._values[self._fields[key]] if key in self._fields else default

    def value(self, key: int | str = 0, default: Any = None) -> Any:
        """Return the value at a position or of a column name, or ``default`` if there is none."""
        try:
            return self[key]
        except LookupError:
            return default

    def keys(self) -> list[str]:
        """Return the names of the columns."""
        return list(self._fields)

    def values(self) -> list[Any]:
        """Return the row's values in the order of the columns."""
        return list(self._values)

    def items(self) -> list[tuple[str, Any]]:
        """Return the row as a list of (column name, value) pairs."""
        return list(zip(self._fields, self._values, strict=True))

    def data(self) -> dict[str, Any]:
        """Return the row as a dictionary from column names to values."""
        return dict(self.items())

    def json_data(self) -> dict[str, Any]:
        """Return the row as a dictionary that is ready for JSON; see ``Result.json_data``."""
        return dict(zip(self._fields, map(query_api_value, self._values), strict=True))

    def __eq__(self, other: object) -> bool:
        if isinstance(other, Record):
            return self._values == other._values and self.keys() == other.keys()
        return NotImplemented

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        return f"<Record {' '.join(f'{k}={v!r}' for k, v in self.items())}>"


class ThreadRunner(Protocol):
    """Runs blocking work in a thread, so that a coroutine can await it."""

    async def in_thread[T](self, work: Callable[[], T]) -> T: ...


class RowStream:
    """Receives the rows of one result from a connection, as undecoded Bolt messages.

    Args:
        count: how many rows are requested at a time, or -1 for all.
        qid: the result's number in its transaction, else -1.
        ended: called once, when the result is complete, has failed, or is abandoned.
    """

    # The finalizer reads this default if ``__init__`` was interrupted.
    done = True

    def __init__(
        self, connection: BoltConnection, count: int, qid: int, ended: Callable[[RowStream], None]
    ) -> None:
        self.connection = connection
        self.dialect = connection.dialect
        self.summary: dict[str, Any] = {}
        self._count = count
        self._qid = qid
        self._ended = ended
        self._buffered: deque[bytes] = deque()
        self._received = 0  # the number of rows received so far
        self._incomplete = ""  # why the rest of the rows cannot be received
        self._set_pull_outstanding(True)
        self.done = False

    @property
    def answers(self) -> int:
        """The number of answers that the server still owes for this result."""
        return int(self._is_pull_outstanding)

    @property
    def is_exhausted(self) -> bool:
        """Whether ``next`` has returned all rows."""
        return self.done and not self._buffered

    @property
    def has_arrived(self) -> bool:
        """Whether ``next`` can return buffered rows without waiting for the server."""
        return bool(self._buffered)

    @property
    def is_small_and_complete(self) -> bool:
        """Whether ``next`` never waits again, and has so few rows that an event loop may read."""
        buffered = self._buffered
        has_few_messages = self.done and len(buffered) <= IN_LOOP_ROWS_MAX
        return has_few_messages and sum(map(len, buffered)) <= IN_LOOP_BYTES_MAX

    def _set_pull_outstanding(self, is_outstanding: bool) -> None:
        """Record whether the server has yet to finish its answer to the last PULL."""
        self._is_pull_outstanding = is_outstanding
        # The results of a transaction share its connection. So outstanding rows must be received
        # before the next request is sent.
        if self._qid >= 0:
            self.connection.before_sending = self._receive_outstanding if is_outstanding else None

    def ask_for_many(self) -> None:
        """Make the later requests large, for a reader that takes all rows by columns."""
        if not self.done and self._count > 0:
            self._count = BULK_ROWS

    def _receive_outstanding(self) -> None:
        """Receive all outstanding rows, so that the connection can send another request."""
        while self._is_pull_outstanding:
            self._receive()

    def keep(self, rows: int) -> None:
        """Receive and buffer up to ``rows`` of the requested rows before the program reads them."""
        while self._is_pull_outstanding and self._received < rows:
            self._receive()

    def next(self) -> list[bytes]:
        """Return the next RECORD messages or COLUMNS message; an empty list at the end."""
        while not self._buffered:
            if self._incomplete:
                raise ResultError(self._incomplete)
            if self.done:
                break
            if not self._is_pull_outstanding:
                self.connection.pull(self._count, self._qid)
                self._set_pull_outstanding(True)
            self._receive()
        buffered = self._buffered
        if buffered and is_columns(buffered[0]):
            return [buffered.popleft()]
        rows: list[bytes] = []
        while buffered and len(rows) < BATCH_ROWS_MAX and not is_columns(buffered[0]):
            rows.append(buffered.popleft())
        return rows

    def discard(self) -> None:
        """Send DISCARD for the rows that were not requested yet. Called before a commit."""
        self._receive_outstanding()
        if not self.done:
            self.connection.discard(self._qid)
            self.summary = with_notifications(self.connection.succeeded())

    def detach(self) -> None:
        """Stop using the connection, because the transaction has ended and others may reuse it."""
        if not self.done:
            self._incomplete = "the transaction has ended before all rows of this result were read"

    def abandon(self) -> None:
        """Stop the statement if it still runs. Any thread may call this."""
        if not (self.done or self._incomplete):
            self.connection.abort()

    def _receive(self) -> None:
        """Receive the next message: buffer its rows, or handle the summary that ends a PULL."""
        try:
            body = self.connection.next_message()
            if has_rows(body):
                self._buffered.append(body)
                if is_columns(body):
                    self._received += row_count(body)
                    return
                others = self.connection.rows_at_hand(BATCH_ROWS_MAX - 1)
                self._buffered += others
                self._received += 1 + len(others)
                return
            self._set_pull_outstanding(False)
            summary = self.connection.answer(body)
        except BaseException as error:
            self._incomplete = f"the rest of this result is lost: {str(error) or repr(error)}"
            if not isinstance(error, Refused):  # bytes may be lost, and answers are outstanding
                self.connection.abort()
            self._set_pull_outstanding(False)
            self._end()
            raise
        if not summary.get("has_more"):
            self.summary = with_notifications(summary)
            self._end()

    def _end(self) -> None:
        """Mark the result as done, and call ``ended`` once."""
        if not self.done:
            self.done = True
            self._ended(self)

    def __del__(self) -> None:
        self._end()


class HeldRows(RowStream):
    """All rows of a read that ran in this process, and so has no connection.

    ``records`` are the rows as Bolt messages.
    """

    def __init__(self, dialect: Dialect, records: bytes, summary: dict[str, Any]) -> None:
        self.dialect = dialect
        self.summary = summary
        self._incomplete = ""
        self._is_pull_outstanding = False
        self._buffered = deque(Deframer(RESULTS.message_bytes_max).receive(records))


class Result:
    """The rows of a query, which are fetched as they are read.

    Iterate over a result, or use ``batches``, ``all`` or ``single``. Each row is returned only
    once. ``fields`` has the names of the columns. ``print`` and notebooks show the first unread
    rows as a table, or the plan, and leave the rows unread.
    """

    fields: list[str]
    _rows: RowStream
    _runner: ThreadRunner
    _failure: Callable[[Exception], Exception]  # translates an error of the connection
    _lock: threading.RLock  # held while a thread uses the connection
    _index: dict[str, int]
    _hook: StructureHook
    _unread: deque[Record]  # records that are decoded but not yet read by the program
    _cancelled: bool
    _taken: int  # the number of rows taken from the ``RowStream``
    _columns: arrow_tables.ArrowColumns | None  # cached by the conversions to tables
    _entities: list[Node | Relationship] | None  # cached by ``to_networkx``
    _statement = ""  # the query text; empty for the handle's internal queries
    # An error that occurred while the result was displayed. The program's next read raises it.
    _unraised: RayftError | None = None

    @classmethod
    def _made(
        cls,
        fields: list[str],
        rows: RowStream,
        runner: ThreadRunner,
        failure: Callable[[Exception], Exception],
        lock: threading.RLock,
    ) -> Result:
        self = cls()
        self.fields = fields
        self._rows = rows
        self._runner = runner
        self._failure = failure
        self._lock = lock
        self._index = {name: i for i, name in enumerate(fields)}
        self._hook = graph_hook(rows.dialect)
        self._unread = deque()
        self._cancelled = False
        self._taken = 0
        self._columns = self._entities = None
        return self

    @property
    def summary(self) -> dict[str, Any]:
        """The metadata that the database sends after the last row.

        Its entry ``"stats"`` counts the changes that the query has made.
        """
        return self._rows.summary

    @summary.setter
    def summary(self, summary: dict[str, Any]) -> None:
        self._rows.summary = summary

    def _report(self, statement: str, caller: FrameType | None) -> None:
        """Report the statement's warnings: now, or when the summary arrives after the last row."""
        self._statement = statement
        if "notifications" in self._rows.summary:
            warn_of(self._rows.summary, caller)

    def _fetch(self, count: int = 1) -> bool:
        """Fetch until ``count`` records are queued or the result ends; return whether any are."""
        with self._lock:
            while len(self._unread) < count and self._reading(self._fetch_batch):
                pass
            return bool(self._unread)

    def _fetch_batch(self) -> bool:
        if bodies := self._next_bodies():
            index = self._index
            self._unread += [Record(index, row) for row in self._decode(bodies)]
        return bool(bodies)

    def _reading[T](self, read: Callable[[], T]) -> T:
        """Call ``read`` with a progress indicator.

        An interrupt abandons the result, because the rows that ``read`` has already taken are lost.
        """
        try:
            return read() if self._rows.done else running(read)
        except KeyboardInterrupt, SystemExit:
            self._abandon()
            raise

    def _abandon(self) -> None:
        self._cancelled = True
        self._rows.abandon()

    def _decode(self, bodies: list[bytes]) -> list[list[Any]]:
        if is_columns(bodies[0]):
            _, columns = decode_columns(bodies[0], self._rows.dialect)
            return list(map(list, zip(*(column.values() for column in columns), strict=True)))
        hook = self._hook
        return [unpack(body, 2, RESULTS, hook)[0] for body in bodies]

    def _next_bodies(self) -> list[bytes]:
        """Return the next undecoded messages with rows, or an empty list at the end."""
        if self._cancelled:
            raise ResultError(
                "rows of this result are lost: reading it was cancelled or interrupted"
            )
        with self._lock:
            if (unraised := self._unraised) is not None:
                self._unraised = None
                raise unraised
            was_done = self._rows.done
            try:
                bodies = self._rows.next()
            except ResultError:
                raise
            except Refused as error:
                raise self._failure(error) from None
            except Exception as error:
                raise self._failure(error) from error
            if self._statement and not was_done:
                self._report(self._statement, None)
            self._taken += row_count(bodies[0]) if bodies and is_columns(bodies[0]) else len(bodies)
            return bodies

    def _take_unread(self, count_max: float = inf) -> list[Record]:
        with self._lock:
            unread = self._unread
            if len(unread) > count_max:
                return [unread.popleft() for _ in range(int(count_max))]
            records = list(unread)
            unread.clear()
            return records

    def keys(self) -> list[str]:
        """Return the names of the columns."""
        return list(self.fields)

    def batches(self) -> Iterator[list[Record]]:
        """Yield the unread rows in lists of a few thousand records."""
        while self._fetch():
            yield self._take_unread(BATCH_ROWS_MAX)

    def __iter__(self) -> Iterator[Record]:
        unread = self._unread
        while unread or self._fetch():
            yield unread.popleft()

    def all(self) -> list[Record]:
        """Return the unread rows as a list of records."""
        return self._reading(lambda: [record for batch in self.batches() for record in batch])

    def data(self) -> list[dict[str, Any]]:
        """Return the unread rows as a list of dictionaries."""
        return self._reading(lambda: [record.data() for record in self])

    def json_data(self) -> list[dict[str, Any]]:
        """Return the unread rows as dictionaries that ``json.dumps`` and web frameworks take.

        Values have the form of the HTTP Query API's plain JSON. Dates, times and durations are
        ISO 8601, points are well-known text, bytes are Base64, and a node is a dictionary with
        ``elementId``, ``labels`` and ``properties``.
        """
        return self._reading(lambda: [record.json_data() for record in self])

    def single(self) -> Record:
        """Return the only row.

        Raises ``ResultError``, and consumes nothing, if there is not exactly one.
        """
        self._fetch(2)
        if len(self._unread) != 1:
            raise ResultError(
                f"one row was expected, but there {'are more' if self._unread else 'is none'}"
            )
        return self._unread.popleft()

    def to_arrow(self) -> pyarrow.Table:
        """Return the unread rows as a table of Apache Arrow.

        docs/reference/handle.md has the type of each value. Like the other conversions, this
        raises ``MissingPackageError`` if a package is not installed. Each later call of this
        method, ``to_pandas`` or ``to_polars`` gives the same rows again.
        """
        return self._gathered().exact_table()

    def _gathered(self) -> arrow_tables.ArrowColumns:
        """Return the unread rows as Arrow columns, which are cached for later conversions."""
        with self._lock:
            if self._columns is None:
                self._warn_if_read()
                self._columns = self._reading(lambda: next(self._arrow_batches()))
            return self._columns

    def _warn_if_read(self) -> None:
        if self._taken and not self._unread and self._rows.is_exhausted:
            warnings.warn(
                "all rows of this result have been read, so none is left to convert. Run the "
                "query again",
                stacklevel=4,
            )

    def _column_batches(self) -> Iterator[list[WireColumn]]:
        """Yield the unread rows in batches, each as the columns in which it has arrived."""
        self._rows.ask_for_many()
        if columns := value_columns(self._take_unread()):
            yield columns
        while bodies := self._reading(self._next_bodies):
            if is_columns(bodies[0]):
                yield decode_columns(bodies[0], self._rows.dialect)[1]
            elif columns := value_columns(self._decode(bodies)):
                yield columns

    def _arrow_batches(
        self, rows: float = inf, types: Sequence[Any] = ()
    ) -> Iterator[arrow_tables.ArrowColumns]:
        """Collect the unread rows as Arrow columns, and yield them after each ``rows`` rows.

        The caller must take or drop the rows after each yield. For ``types``, see ``ArrowColumns``.
        """
        columns = arrow_tables.ArrowColumns(self.fields, types)
        yielded = False
        for batch in self._column_batches():
            columns.add_columns(batch[0].count, batch)
            if columns.rows >= rows:
                yield columns
                yielded = True
        if columns.rows or not yielded:
            yield columns

    def to_pandas(self) -> pandas.DataFrame:
        """Return the unread rows as a DataFrame of pandas. This needs pandas."""
        needed("pandas")
        frame: pandas.DataFrame = self._gathered().frame()
        return frame

    to_df = to_pandas  # the name in Neo4j's driver

    def to_polars(self) -> polars.DataFrame:
        """Return the unread rows as a DataFrame of polars. This needs polars."""
        needed("polars")
        frame: polars.DataFrame = self._gathered().polars_frame()
        return frame

    def to_numpy(self) -> dict[str, Array]:
        """Return the unread rows as a NumPy array for each column.

        Vectors or lists of numbers of equal length become one matrix of their stored type.
        docs/reference/handle.md has the rules. A later call gives the same rows again.
        """
        return numpy_tables.numpy_columns(self._gathered())

    def to_subgraph(self, *, features: Features = (), edge_features: Features = ()) -> Subgraph:
        """Return the result's nodes, relationships and paths as arrays, each entity once.

        The arguments are those of ``Database.subgraph``. An end of a relationship has properties
        only if the result has that node. Raises ``FrameError`` if a feature is unusable, such as a
        missing one without a default. You can then call the method again with other arguments.
        """
        return subgraph_of(self._gathered_entities(), features, edge_features)

    def to_networkx(self, *, flat: bool = True) -> networkx.MultiDiGraph:
        """Return the result's nodes, relationships and paths as a graph of NetworkX.

        Nodes and edges are keyed by their ids. Properties become attributes, and so do a node's
        ``labels`` and a relationship's ``type``. A property whose name collides with those gets an
        underscore, as in ``type_``. A later call gives the same graph again.

        Args:
            flat: convert all attributes to strings, numbers or Booleans, so that NetworkX can write
                the graph to files: labels are ``":Person:Writer"``, lists are JSON, and dates are
                ISO 8601. Otherwise labels are a tuple, and properties are as in a record.
        """
        needed("networkx")
        return networkx_graph(self._gathered_entities(), flat=flat)

    def _gathered_entities(self) -> list[Node | Relationship]:
        with self._lock:
            if self._entities is None:
                self._warn_if_read()
                values = (value for record in self for value in record)
                self._entities = self._reading(lambda: entities_in(values))
            return self._entities

    def _preview(self, *, waits: bool) -> display.Preview:
        """Peek at the next rows and the summary, without consuming the rows.

        Without ``waits``, only rows that have already arrived are used, because a program may log a
        result from an event loop. The exception is PROFILE, whose plan follows its last row.
        """
        with self._lock:
            is_profile = opening(self._statement).profiled
            try:
                if is_profile or waits:
                    self._fetch((PROFILED_ROWS_MAX if is_profile else FIRST_ROWS) + 1)
                while len(self._unread) <= FIRST_ROWS and self._rows.has_arrived:
                    self._fetch(len(self._unread) + 1)
            except RayftError as error:
                self._unraised = error
            failure = f"error: {self._unraised}" if self._unraised else ""
            rows = [record.values() for record in islice(self._unread, FIRST_ROWS)]
            unread = len(self._unread)
            read = self._taken - len(self._unread)
            is_counted = self._rows.is_exhausted and not failure
            if is_profile and not self._rows.done:
                failure = "note: The plan follows the last row. Call consume() to see it."
        return display.Preview(self.fields, rows, unread, is_counted, read, self.summary, failure)

    def _repr_html_(self) -> str:
        return display.result_html(self._preview(waits=True))

    def _repr_pretty_(self, printer: Any, cycle: bool) -> None:
        printer.text(str(self))

    def __str__(self) -> str:
        return display.result_text(self._preview(waits=False))

    def __repr__(self) -> str:
        return f"<Result fields={self.fields}>"

    def consume(self) -> dict[str, Any]:
        """Skip the unread rows, and return the ``summary``."""
        for _ in self.batches():
            pass
        return self.summary

    async def abatches(self) -> AsyncIterator[list[Record]]:
        """Yield lists of records as ``batches`` does, without blocking the event loop."""
        while await self._afetch():
            yield self._take_unread()

    async def __aiter__(self) -> AsyncIterator[Record]:
        unread = self._unread
        while unread or await self._afetch():
            yield unread.popleft()

    async def _afetch(self) -> bool:
        if self._unread:
            return True
        if not self._lock_if_small():
            return await self._runner.in_thread(self._fetch)
        try:
            return self._fetch()
        finally:
            self._lock.release()

    def _lock_if_small(self) -> bool:
        """Take the lock if it is free and the unread rows are few and here. Return whether taken.

        The results of a transaction share their lock, which another statement may hold for long.
        """
        if not self._lock.acquire(blocking=False):
            return False
        if self._rows.is_small_and_complete and len(self._unread) <= IN_LOOP_ROWS_MAX:
            return True
        self._lock.release()
        return False

    async def _read_records[T](self, read: Callable[[], T]) -> T:
        """Like ``_read_rest``, but without a thread if the result is small and has arrived."""
        if not self._lock_if_small():
            return await self._read_rest(read)
        try:
            return read()
        finally:
            self._lock.release()

    async def _read_rest[T](self, read: Callable[[], T]) -> T:
        """Run ``read`` in a thread. If that is cancelled, the rows that it has taken are lost."""
        try:
            return await self._runner.in_thread(read)
        except asyncio.CancelledError:
            self._abandon()
            raise

    aall = awaitable(all, _read_records)
    adata = awaitable(data, _read_records)
    ajson_data = awaitable(json_data, _read_records)
    asingle = awaitable(single, _read_records)
    ato_arrow = awaitable(to_arrow, _read_rest)
    ato_pandas = awaitable(to_pandas, _read_rest)
    ato_df = ato_pandas
    ato_polars = awaitable(to_polars, _read_rest)
    ato_numpy = awaitable(to_numpy, _read_rest)
    ato_subgraph = awaitable(to_subgraph, _read_rest)
    ato_networkx = awaitable(to_networkx, _read_rest)
    aconsume = awaitable(consume, _read_records)
