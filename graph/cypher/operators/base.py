"""The operator protocol, the state of one run, and helper functions for chunks.

An operator is immutable and is used by many threads at once. ``run(execution)`` is a generator
of chunks; whatever one run needs lives in the generator's locals or in ``Execution``. Parents
call ``stream``, which also counts rows when the client asked for a PROFILE.

Chunks that come out are at most ``execution.chunk_rows`` long and never empty.

A *chunk* is a batch of rows, stored as one vector for each column. An *inner plan*, such as that of
a subquery, runs once for a whole chunk of *outer rows*, which it gets as ``execution.argument``.
"Below a LIMIT" means that ``execution.soon`` is set: the consumer may stop after a few rows, so
operators begin with small batches.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import repeat
from typing import TYPE_CHECKING

import numpy as np
from msgspec import Struct

from rayft.graph.cypher.operators.profile import Profile
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.errors import CypherTypeError
from rayft.graph.values.references import NodeRef, RelationshipRef, boxed, concat_values
from rayft.graph.values.vector import CHUNK_ROWS, BoolArray, Chunk, IntArray, Kind, Vector

if TYPE_CHECKING:
    from rayft.graph.cypher.operators.writes.statement_writer import StatementWriter


# The input of a top-level statement: one row without columns.
ONE_ROW = Chunk({}, 1)
# For most operators, a batch of this size costs little more than a single row.
FEW_ROWS = 64  # tuning only; tests vary it from 1 to 16
# The factor by which successive batches grow below a LIMIT.
_GROWTH = 4  # tuning only; tests vary it from 2 to 8
# Value sizes are not checked in chunks up to this length, which keeps small statements cheap.
_UNWEIGHED_ROWS = 32  # tuning only; tests vary it from 1 to 16
# The chunk length for bulk input, and the free memory that it requires. With chunks of
# ``CHUNK_ROWS``, half the time of a scan is the fixed cost of its calls.
_BULK_ROWS = 4 * CHUNK_ROWS  # tuning only; tests vary it from 4 to 64
_BULK_BYTES_MIN = 64 << 20


@dataclass(slots=True, eq=False, repr=False)
class Execution:
    """One run of a plan."""

    context: Context
    budget: Budget
    argument: Chunk
    chunk_rows: int
    writer: StatementWriter | None = None
    # Measures each operator. Set only for PROFILE.
    profile: Profile | None = None
    # The column that numbers the outer rows of an inner plan. Aggregation, DISTINCT, ORDER BY, SKIP
    # and LIMIT work separately for each outer row. None if there is a single outer row.
    partition: str | None = None
    # The hidden columns that every operator must pass on: ``partition`` and those of outer plans.
    carried: tuple[str, ...] = ()
    # The number of rows after which a LIMIT or EXISTS above may stop the run. It is the size of the
    # first batch (``page_sizes``). 0 means that all rows are needed.
    soon: int = 0
    # The current depth limit of a search for shortest paths, in repetitions. ``cut`` records the
    # argument rows for which the limit cut off a trail (None: all rows).
    hops_max: int | None = None
    cut: list[IntArray | None] = field(default_factory=list)
    # In a parallel read: the scan that is divided (``morsels.py``), and its range of ids.
    morsel: tuple[Operator, int, int] | None = None
    # In a plan that runs in stages: the rows of the previous stage.
    previous: Sequence[Chunk] = ()
    # Restricts trails to the relationships of some candidate walks, for each argument row. The
    # allowed pairs are encoded as ``relationship * argument.length + row``, and sorted.
    within: IntArray | None = None
    # The ``CountMatches`` operators whose rows are currently sorted by their first output node
    # (``ordered_groups.py``).
    ascending: set[Operator] = field(default_factory=set)

    def ids_of(self, scan: Operator) -> tuple[int, int | None]:
        """The range of ids that a scan covers: (start, stop), or (0, None) if it is not divided."""
        if self.morsel is None or self.morsel[0] is not scan:
            return 0, None
        return self.morsel[1:]

    def shorter(self, maximum: int | None) -> int | None:
        """The lower of a pattern's ``maximum`` and this run's ``hops_max``. None means no limit."""
        if self.hops_max is None or (maximum is not None and maximum <= self.hops_max):
            return maximum
        return self.hops_max

    def cut_off(self, maximum: int | None, depth: int, chunk: Chunk, rows: IntArray) -> None:
        """Record that ``hops_max`` stopped trails of ``rows``, so they may have longer paths.

        Nothing is recorded if ``depth`` has reached the pattern's own ``maximum``.
        """
        if self.hops_max is None or (maximum is not None and depth >= maximum) or not len(rows):
            return
        partition = self.partition
        self.cut.append(None if partition is None else chunk.columns[partition].data[rows])

    def inner(self, argument: Chunk, row: str) -> Execution:
        """The execution for an inner plan, whose argument rows are numbered in column ``row``."""
        return replace(
            self,
            argument=argument,
            partition=row,
            carried=(row, *self.carried),
            hops_max=None,
            within=None,
        )

    def limited(self, rows: int) -> Execution:
        """The execution for an input that may stop after ``rows`` rows (0: read to the end)."""
        if rows == self.soon:
            return self
        # The fields are copied by hand, because ``dataclasses.replace`` is too slow here.
        return Execution(
            self.context,
            self.budget,
            self.argument,
            self.chunk_rows,
            self.writer,
            self.profile,
            self.partition,
            self.carried,
            rows,
            self.hops_max,
            self.cut,
            self.morsel,
            self.previous,
            self.within,
            self.ascending,
        )

    def in_bulk(self, keys: tuple[str, ...] | None) -> Execution:
        """The execution for an input that is consumed whole, as by an aggregation or a sort.

        ``keys`` are the properties that the input reads (``compiler/bulk.py``). If all their values
        are small, larger chunks are used. With None, the chunk size does not change.
        """
        is_light = keys is not None and all(map(self.context.root.has_short_values, keys))
        if is_light and self.chunk_rows == CHUNK_ROWS and self.budget.left_bytes > _BULK_BYTES_MIN:
            return replace(self, chunk_rows=_BULK_ROWS, soon=0)
        return self.limited(0)

    def alone(self) -> Execution:
        """The execution for an uncorrelated subplan, which depends on no outer row."""
        return replace(self, argument=ONE_ROW, partition=None, carried=(), within=None)


class Operator(Struct, eq=False, kw_only=True):
    """Base of operators, which compare by identity. The compiler sets these three fields."""

    number: int = -1  # the plan node's position, for PROFILE
    keys_read: tuple[str, ...] | None = None  # for operators that split their input ``by_bytes``
    bulk_keys: tuple[str, ...] | None = None  # for operators that read their input ``in_bulk``

    def run(self, execution: Execution) -> Iterator[Chunk]:
        raise NotImplementedError

    def stream(self, execution: Execution) -> Iterator[Chunk]:
        """Run the operator, and measure it if the statement has PROFILE."""
        if execution.profile is None:
            return self.run(execution)
        return execution.profile.watch(self.number, self.run(execution))

    def drop(self, names: set[str]) -> bool:
        """Leave these columns out of the output if that saves work, and return whether it does."""
        return False


class UnaryOperator(Operator):
    """Base of the operators that read the rows of one input."""

    input: Operator


class ArgumentOperator(Operator):
    """Yields the rows that an outer plan has passed in."""

    def run(self, execution: Execution) -> Iterator[Chunk]:
        yield from slices(execution.argument, execution.chunk_rows)


def page_sizes(execution: Execution, least: int = 1) -> Iterator[int]:
    """An endless sequence of batch sizes. Below a LIMIT, they start small and grow.

    ``least`` is the minimum size: a batch that costs the operator no more than a single row.
    """
    if not execution.soon:
        return repeat(execution.chunk_rows)
    return _grown(max(execution.soon, least), execution.chunk_rows)


def _grown(rows: int, rows_max: int) -> Iterator[int]:
    while rows < rows_max:
        yield rows
        rows *= _GROWTH
    yield from repeat(rows_max)


def pages(count: int, sizes: Iterator[int]) -> Iterator[slice]:
    """Yield slices that cover ``count`` rows, taking their lengths from ``sizes``."""
    start = 0
    while start < count:
        page = slice(start, start + next(sizes))
        yield page
        start = page.stop


def growing(chunks: Iterator[Chunk], execution: Execution, least: int = 1) -> Iterator[Chunk]:
    """Yield the same rows, cut into chunks that start small below a LIMIT."""
    return _cut(chunks, page_sizes(execution, least)) if execution.soon else chunks


def _cut(chunks: Iterator[Chunk], sizes: Iterator[int]) -> Iterator[Chunk]:
    for chunk in chunks:
        for page in pages(chunk.length, sizes):
            whole = page.start == 0 and page.stop >= chunk.length
            yield chunk if whole else chunk.slice(page.start, page.stop)


def by_bytes(
    chunks: Iterator[Chunk], keys: tuple[str, ...] | None, execution: Execution
) -> Iterator[Chunk]:
    """Split chunks whose entities have large values for ``keys`` (None: for any key)."""
    return chunks if keys == () else _by_bytes(chunks, keys, execution)


def _by_bytes(
    chunks: Iterator[Chunk], keys: tuple[str, ...] | None, execution: Execution
) -> Iterator[Chunk]:
    for chunk in chunks:
        while chunk.length > _UNWEIGHED_ROWS:
            root = execution.context.root
            rows = chunk.length
            for vector in chunk.columns.values():
                if vector.kind is Kind.NODE or vector.kind is Kind.RELATIONSHIP:
                    ids = vector.data[:rows]
                    of_nodes = vector.kind is Kind.NODE
                    rows = root.rows_as_objects(ids, keys, of_nodes=of_nodes)
            if rows == chunk.length:
                break
            yield chunk.slice(0, rows)
            chunk = chunk.slice(rows, chunk.length)
        yield chunk


def slices(chunk: Chunk, rows: int) -> Iterator[Chunk]:
    """Split a chunk into chunks of at most ``rows`` rows."""
    if chunk.length <= rows:
        if chunk.length:
            yield chunk
        return
    for start in range(0, chunk.length, rows):
        yield chunk.slice(start, start + rows)


def regrouped(chunks: Iterable[Chunk], rows: int | None) -> Iterator[Chunk]:
    """Join small chunks and split large ones, so that each has at most ``rows`` (None: all)."""
    group: list[Chunk] = []
    count = 0
    for chunk in chunks:
        if group and rows is not None and count + chunk.length > rows:
            yield from slices(concat_chunks(group), rows)
            group = []
            count = 0
        group.append(chunk)
        count += chunk.length
    if group:
        yield from slices(concat_chunks(group), rows or count)


def pick(chunk: Chunk, rows: IntArray, added: dict[str, Vector]) -> Chunk:
    """Take ``rows`` from the chunk, and add columns that have one value for each row taken."""
    if chunk.length == 1 and len(rows) == 1:
        return Chunk({**chunk.columns, **added}, 1)
    columns = {
        name: vector.take(rows) for name, vector in chunk.columns.items() if name not in added
    }
    columns.update(added)
    return Chunk(columns, len(rows))


def entity_ids(vector: Vector, kind: Kind) -> tuple[IntArray, BoolArray | None]:
    """The ids and the non-null mask of a column of entities, held as ids or as references.

    Raises:
        CypherTypeError: a value is something else.
    """
    if vector.kind is kind:
        return vector.data, vector.valid
    expected = NodeRef if kind is Kind.NODE else RelationshipRef
    ids = np.zeros(len(vector), dtype=np.int64)
    valid = np.ones(len(vector), dtype=np.bool_)
    for row, value in enumerate(boxed(vector)):
        if value is None:
            valid[row] = False
        elif type(value) is expected:
            ids[row] = value.id
        else:
            name = "node" if kind is Kind.NODE else "relationship"
            raise CypherTypeError(f"Expected a {name}, but got {value!r}.")
    return ids, None if valid.all() else valid


def concat_chunks(chunks: Sequence[Chunk]) -> Chunk:
    """Concatenate chunks that have the same columns."""
    if len(chunks) == 1:
        return chunks[0]
    names = chunks[0].columns
    columns = {name: concat_values([c.columns[name] for c in chunks]) for name in names}
    return Chunk(columns, sum(c.length for c in chunks))


def with_row_numbers(chunk: Chunk, column: str) -> Chunk:
    """Add a column that numbers the chunk's rows from 0."""
    return chunk.with_columns({column: Vector(Kind.INT, np.arange(chunk.length))})
