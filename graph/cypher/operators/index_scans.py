"""Implements the operators that find nodes or relationships through an index, for each input row.

An index is identified by its label and keys, and looked up in the root that the query runs on. If
the index cannot answer, as when a text index is asked for a number, the operator scans and a filter
above decides. Below a LIMIT, ranges and keys that many entities share are read in pages that begin
small.
"""

from abc import abstractmethod
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import numpy as np
from msgspec import Struct

from rayft.graph.authorization.restricted.estimates import counts_of
from rayft.graph.cypher.expressions.logic import is_value_error
from rayft.graph.cypher.operators.base import (
    FEW_ROWS,
    Execution,
    UnaryOperator,
    growing,
    page_sizes,
    pages,
    pick,
    slices,
)
from rayft.graph.cypher.operators.deferred_errors import (
    FAILED,
    lookup_values,
)
from rayft.graph.cypher.operators.remainders import RemainderCheck
from rayft.graph.cypher.operators.row_counts import COUNTED_ROWS_MIN, PredicateEstimate
from rayft.graph.cypher.operators.scans import cross
from rayft.graph.cypher.plan import Timing
from rayft.graph.cypher.runtime.evaluation import Compiled
from rayft.graph.errors import GraphError
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.index.point_keys import box_around
from rayft.graph.storage.index.ranges import RangeShape
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import NODE, RANGE, TEXT, IndexInfo
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.semantics import as_list, group_key
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

# Below a LIMIT, keys are read one by one, in pages, if they average more entities than this.
_PAGED_ROWS = 64  # tuning only; tests vary it from 0 to 16


class IndexTarget(Struct, eq=False):
    """Describes an index lookup: which index, its output column, and how it handles errors."""

    variable: str
    entity: str
    label: str
    keys: tuple[str, ...]
    kind: str = RANGE
    timing: Timing = Timing.WRITTEN
    remainder: RemainderCheck | None = None

    @property
    def vector(self) -> Kind:
        return Kind.NODE if self.entity == NODE else Kind.RELATIONSHIP

    def index(self, root: GraphReads) -> IndexInfo:
        index: IndexInfo | None = root.find_index(self.label, self.keys, self.kind, self.entity)
        assert index is not None, f"plan is older than the schema: no index on :{self.label}"
        return index

    def joined(
        self, chunk: Chunk, row: int, ids: IntArray, execution: Execution
    ) -> Iterator[Chunk]:
        """Join row number ``row`` of a chunk with each of the entities ``ids``."""
        found = {self.variable: Vector(self.vector, ids)}
        if chunk.columns:
            joined = pick(chunk, np.full(len(ids), row, dtype=np.int64), found)
        else:
            joined = Chunk(found, len(ids))
        return slices(joined, execution.chunk_rows)


class _RowsOperator(UnaryOperator):
    """Base of the operators that do a separate index lookup for each input row.

    ``members`` describes the index, and ``given`` are the expressions for the values to look up. If
    one of them fails in a lookup that was moved early, the row is joined with all ``candidates``,
    and a later filter raises the error if it matters (``deferred_errors.py``).
    """

    members: IndexTarget
    given: tuple[Compiled, ...]

    @abstractmethod
    def found(
        self, execution: Execution, index: IndexInfo, values: list[Any]
    ) -> Iterator[IntArray]:
        """Look up one input row's ``values`` in the index, and yield the matching ids."""

    def found_for_row(
        self, execution: Execution, index: IndexInfo, values: list[Any], chunk: Chunk, row: int
    ) -> Iterator[IntArray]:
        """Like ``found``, for an operator that also reads the input row with the number ``row``."""
        return self.found(execution, index, values)

    def candidates(
        self, execution: Execution, index: IndexInfo, values: list[Any]
    ) -> Iterator[IntArray]:
        """Yield all candidate ids for a row whose lookup values raised an error (``FAILED``)."""
        return _everything(execution, index)

    def run(self, execution: Execution) -> Iterator[Chunk]:
        index = self.members.index(execution.context.root)
        for chunk in growing(self.input.stream(execution), execution, FEW_ROWS):
            yield from self._row_by_row(execution, index, chunk)

    def _row_by_row(self, execution: Execution, index: IndexInfo, chunk: Chunk) -> Iterator[Chunk]:
        timing = self.members.timing
        remainder = self.members.remainder
        columns = [lookup_values(each, timing, remainder, chunk, execution) for each in self.given]
        for row in range(chunk.length):
            execution.budget.check()
            values = [column[row] for column in columns]
            if _has_failed(values):
                found = self.candidates(execution, index, values)
            else:
                found = self.found_for_row(execution, index, values, chunk, row)
            for ids in found:
                execution.budget.check()
                if len(ids):
                    yield from self.members.joined(chunk, row, ids, execution)


def _has_failed(values: list[Any]) -> bool:
    return any(value is FAILED for value in values)


def _with_key(execution: Execution, index: IndexInfo, values: list[Any]) -> Iterator[IntArray]:
    """Yield the ids of the entities whose index key equals ``values``, in batches."""
    shape = RangeShape(equal=len(values))
    return execution.context.root.index_pages(index, shape, values, page_sizes(execution))


def _worth_paging(execution: Execution, index: IndexInfo, keys: int) -> bool:
    """Whether to look up keys one at a time, so that a LIMIT can stop the lookup early.

    ``keys`` is the number of keys to look up.
    """
    if not execution.soon or index.constraint is not None:
        return False
    counts = counts_of(execution.context.root)
    return keys == 1 or counts.index_size(index) > _PAGED_ROWS * counts.index_distinct(index)


class IndexSeekOperator(_RowsOperator):
    """Looks up entities by equality on all keys of an index, once for each input row.

    ``estimate`` is the planner's expectation, to which a very different number of rows is reported.
    """

    estimate: PredicateEstimate | None = None

    def found(
        self, execution: Execution, index: IndexInfo, values: list[Any]
    ) -> Iterator[IntArray]:
        return _with_key(execution, index, values)

    def run(self, execution: Execution) -> Iterator[Chunk]:
        index = self.members.index(execution.context.root)
        for chunk in growing(self.input.stream(execution), execution, FEW_ROWS):
            execution.budget.check()
            probe = (
                self._row_by_row if _worth_paging(execution, index, chunk.length) else self._at_once
            )
            try:
                found = probe(execution, index, chunk)
            except GraphError as error:
                if self.members.timing is not Timing.EARLY or not is_value_error(error):
                    raise
                found = self._row_by_row(execution, index, chunk)
            yield from found

    def _at_once(self, execution: Execution, index: IndexInfo, chunk: Chunk) -> Iterator[Chunk]:
        """Probe the index for all rows. The keys are evaluated before this returns."""
        context = execution.context
        members = self.members
        if not all(value.constant for value in self.given):
            columns = [value.evaluate(chunk, context) for value in self.given]
            rows, ids = context.root.index_lookup_rows(index, columns)
            joined = pick(chunk, rows, {members.variable: Vector(members.vector, ids)})
            return slices(joined, execution.chunk_rows)
        found = context.root.index_lookup_one(index, [value.value(context) for value in self.given])
        estimate = self.estimate
        if len(found) >= COUNTED_ROWS_MIN and estimate and not estimate.is_close_to(len(found)):
            # Read the index size only after a bad estimate. For a restricted user it requires a
            # sample, which costs more than the lookup.
            estimate.count(context, 1, counts_of(context.root).index_size(index), len(found))
        ids = np.array(found, dtype=np.int64)
        same = Chunk({members.variable: Vector(members.vector, ids)}, len(found))
        if chunk.length == 1 == len(found):
            return iter((chunk.with_columns(same.columns),))
        return cross(chunk, same, execution.chunk_rows)


def _everything(execution: Execution, index: IndexInfo) -> Iterator[IntArray]:
    """Yield all entities with the index's label or type, for a lookup that it cannot serve."""
    sizes = page_sizes(execution)
    start: int | None = 0
    while start is not None:
        ids, start = execution.context.root.scan_members(index, start, next(sizes))
        yield ids


class IndexInOperator(_RowsOperator):
    """Serves ``property IN list`` by one index lookup for each distinct list element."""

    def found(
        self, execution: Execution, index: IndexInfo, values: list[Any]
    ) -> Iterator[IntArray]:
        root = execution.context.root
        members = as_list(values[0])
        if not execution.soon:
            yield distinct(root.index_lookup(index, [(value,) for value in members])[1])
            return
        members = list({group_key(value): value for value in members}.values())
        if _worth_paging(execution, index, len(members)):
            for value in members:
                yield from _with_key(execution, index, [value])
            return
        for page in pages(len(members), page_sizes(execution, FEW_ROWS)):
            yield distinct(root.index_lookup(index, [(value,) for value in members[page]])[1])


class IndexRangeOperator(_RowsOperator):
    """Scans a range of an index for each input row, in index order."""

    shape: RangeShape

    def found(
        self, execution: Execution, index: IndexInfo, values: list[Any]
    ) -> Iterator[IntArray]:
        return execution.context.root.index_pages(index, self.shape, values, page_sizes(execution))

    def candidates(
        self, execution: Execution, index: IndexInfo, values: list[Any]
    ) -> Iterator[IntArray]:
        shape = replace(self.shape, branches=())
        # These are the values of the range itself. The others belong to ``shape.branches``.
        own = values[: shape.equal + shape.low + shape.high + shape.prefix]
        if _has_failed(own):  # no row will pass the recheck, so the order does not matter
            return _everything(execution, index)
        return execution.context.root.index_pages(index, shape, own, page_sizes(execution))


class IndexSearchOperator(_RowsOperator):
    """Prefix, suffix and substring search, and equality lookups in text and point indexes."""

    comparison: str

    def found(
        self, execution: Execution, index: IndexInfo, values: list[Any]
    ) -> Iterator[IntArray]:
        root = execution.context.root
        value = values[0]
        if self.comparison != "=":
            if type(value) is str:
                yield from root.index_search(index, self.comparison, value, page_sizes(execution))
        elif isinstance(value, str if self.members.kind == TEXT else driver.Point):
            yield np.array(root.index_lookup_one(index, (value,)), dtype=np.int64)
        elif value is not None:
            yield from _everything(execution, index)


class IndexAreaOperator(_RowsOperator):
    """Uses a point index to find the candidates within a distance or a bounding box."""

    shape: str

    def found(
        self, execution: Execution, index: IndexInfo, values: list[Any]
    ) -> Iterator[IntArray]:
        root = execution.context.root
        first, second = values
        if first is None or second is None:
            return
        if not isinstance(first, driver.Point):
            # The filter above raises the type error, if any row reaches it.
            yield from _everything(execution, index)
        elif self.shape == "box":
            if isinstance(second, driver.Point) and len(first) == len(second):
                yield root.index_area(index, first, (first, second))
        elif isinstance(second, (int, float)):
            yield root.index_area(index, first, box_around(first, second))
