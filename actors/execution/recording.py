"""Records a serializable transaction's statements and results, so that COMMIT can replay it.

A transaction runs on a snapshot. If others have committed since, COMMIT runs its statements once
more on the newest state, with the same times, random numbers and new ids. If the client would have
got the same rows and counters, it would have asked the same, so the second run is the transaction
as if it had run alone at that moment. The writes of that run are committed. Otherwise nothing is.

So whatever a query can depend on is covered, nodes that were not there included, and a change that
made no difference to the client costs no retry. The price is the time of the second run, in which
other writes wait.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from hashlib import blake2b
from random import Random
from typing import Any

from rayft.actors import limits
from rayft.actors.rpc.dialects import DIALECTS, HANDLE_DIALECT
from rayft.actors.rpc.requests import Statement
from rayft.bolt.errors import BoltError
from rayft.bolt.records import decode_parameters, encode_records
from rayft.bolt.versions import Dialect
from rayft.graph.cypher.codegen import ALWAYS, NEVER
from rayft.graph.cypher.runtime.budget import QueryLimits
from rayft.graph.engine import Engine, Prepared, Result, Transaction
from rayft.graph.errors import ConflictError, GraphError, LimitError
from rayft.graph.result import Batch
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.storage.write_set import Counters, WriteSet
from rayft.graph.values.temporal.values import Moment

__all__ = ["Recording"]

# What keeping a statement takes besides its text and parameters.
STATEMENT_BYTES = 1_024
# Of a statement's text in an error.
SHOWN_CHARS_MAX = 200


class _Rows:
    """A digest of rows, however they were divided into batches."""

    def __init__(self) -> None:
        self.count = 0
        self.are_all = False
        self.digest = blake2b(digest_size=16)

    def add(self, count: int, columns: list[list[Any]]) -> None:
        self.count += count
        self.digest.update(encode_records(columns, count, HANDLE_DIALECT))

    def note(self, batches: Iterator[Batch]) -> Iterator[Batch]:
        """Pass batches of rows through, and add each one that is taken to the digest."""
        for batch in batches:
            self.add(*batch)
            yield batch
        self.are_all = True

    def are_first_of(self, batches: Iterator[Batch]) -> bool:
        """Whether ``batches`` begin with the recorded rows, and end there if the recording did."""
        other = _Rows()
        while self.are_all or other.count < self.count:
            batch = next(batches, None)
            if batch is None:
                break
            count, columns = batch
            left = self.count - other.count
            if count > left:
                if self.are_all:
                    return False
                count, columns = left, [column[:left] for column in columns]
            other.add(count, columns)
        return (other.count, other.digest.digest()) == (self.count, self.digest.digest())


@dataclass(slots=True)
class _Statement:
    prepared: Prepared
    parameters: bytes  # still encoded: decoded values take ten times the memory
    dialect: Dialect
    now: Moment
    seed: int
    # The ranges of ids that it got for new nodes and relationships, as (first id, count).
    nodes: list[tuple[int, int]] = field(default_factory=list)
    relationships: list[tuple[int, int]] = field(default_factory=list)
    # Whether it ran as generated code. A replay that ran otherwise could take ids and order rows
    # differently, and so cause a needless conflict.
    generated: bool = False
    counters: Counters | None = None
    rows: _Rows = field(default_factory=_Rows)


class _Ids(IdAllocator):
    """Allocates ids and records them, so that a replay of the statement gets the same ones."""

    __slots__ = ("_earlier", "_source", "_statement")

    def __init__(self, source: IdAllocator) -> None:
        self._source = source

    def begin(self, statement: _Statement) -> None:
        self._statement = statement
        self._earlier = deque(statement.nodes), deque(statement.relationships)

    def nodes(self, count: int) -> int:
        return _take(count, self._earlier[0], self._statement.nodes, self._source.nodes)

    def relationships(self, count: int) -> int:
        new = self._source.relationships
        return _take(count, self._earlier[1], self._statement.relationships, new)


def _take(
    count: int,
    earlier: deque[tuple[int, int]],
    allocations: list[tuple[int, int]],
    new: Callable[[int], int],
) -> int:
    if earlier and earlier[0][1] == count:
        return earlier.popleft()[0]
    allocations.append((new(count), count))
    return allocations[-1][0]


class Recording:
    """The recorded statements of one serializable transaction. One thread uses it at a time.

    Args:
        now: the time of day.
        rng: draws a seed for each statement.
    """

    def __init__(
        self,
        engine: Engine,
        allocator: IdAllocator,
        query_limits: QueryLimits,
        now: Callable[[], Moment],
        rng: Random,
    ) -> None:
        self._engine = engine
        self._ids = _Ids(allocator)
        self._limits = query_limits
        self._now = now
        self._rng = rng
        self._begun = self._moment = now()
        self._statements: list[_Statement] = []
        self._bytes = 0

    @property
    def only_gds_writes(self) -> bool:
        """Whether all statements work on projections alone, so that none is to be run again."""
        return bool(self._statements) and all(
            each.prepared.shape.analysed.only_gds_writes for each in self._statements
        )

    def begin(self, root: Root) -> Transaction:
        """Begin a transaction of the engine on ``root``, for statements that go through ``run``."""
        return Transaction(
            self._engine,
            root,
            self._ids,
            now=self._begun,
            random=self._rng,
            limits=self._limits,
            explicit=True,
            clock=lambda: self._moment,
        )

    def run(
        self,
        transaction: Transaction,
        sent: Statement,
        prepared: Prepared,
        parameters: dict[str, Any],
        only_if_small: bool,
    ) -> Result | None:
        """Run and record a statement. With ``only_if_small``, return None unless it is small.

        Raises ``GraphError``.
        """
        size = STATEMENT_BYTES + len(sent.query) + len(sent.parameters)
        if self._bytes + size > limits.RECORDING_BYTES_MAX:
            raise LimitError(
                "The queries and parameters of a serializable transaction may take "
                f"{limits.RECORDING_BYTES_MAX >> 20} MiB, each query at least 1 KiB. Nothing of "
                "the transaction was done. Divide it, or use the isolation level 'snapshot'.",
                code="Neo.ClientError.General.LimitReached",
            )
        seed = self._rng.getrandbits(128)
        dialect = DIALECTS[sent.dialect]
        statement = _Statement(prepared, sent.parameters, dialect, self._now(), seed)
        self._set_up(transaction, statement)
        transaction.code_generation = None if only_if_small else NEVER
        result = (transaction.run_small if only_if_small else transaction.run)(prepared, parameters)
        if result is None:
            return None
        statement.generated = only_if_small
        self._bytes += size
        statement.counters = result.counters
        result.pass_through(statement.rows.note)
        self._statements.append(statement)
        return result

    def run_again(self, root: Root) -> WriteSet:
        """Replay all statements on ``root``, changing it, and return their write set.

        Raises:
            ConflictError: the client would have got different results.
            LimitError: the time or the memory of the transaction is used up.
        """
        transaction = self.begin(root)
        for number, statement in enumerate(self._statements, 1):
            raw = statement.parameters
            try:
                parameters = decode_parameters(raw, statement.dialect) if raw else {}
                self._set_up(transaction, statement)
                transaction.code_generation = ALWAYS if statement.generated else NEVER
                result = transaction.run(statement.prepared, parameters)
                if result.counters != statement.counters:
                    raise _conflict(number, statement, "make another number of changes")
                if not statement.rows.are_first_of(result.chunks()):
                    raise _conflict(number, statement, "return other rows")
            except (ConflictError, LimitError):
                raise
            except (GraphError, BoltError) as error:
                raise _conflict(number, statement, "fail") from error
        return transaction.write_set

    def _set_up(self, transaction: Transaction, statement: _Statement) -> None:
        """Give the next run of a statement its time, ids and random numbers."""
        self._moment = statement.now
        self._ids.begin(statement)
        # One for each: rows of an earlier statement may be read while a later one runs.
        transaction.random = Random(statement.seed)  # noqa: S311  # for rand(): no secret


def _conflict(number: int, statement: _Statement, what: str) -> ConflictError:
    text = statement.prepared.text
    shown = text if len(text) <= SHOWN_CHARS_MAX else f"{text[:SHOWN_CHARS_MAX]}..."
    return ConflictError(
        f"Another transaction was committed since this one began, and query {number} of this one "
        f"would now {what}: {shown}\nNothing of it was done; run it again."
    )
