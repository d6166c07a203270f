"""Leaves that find nodes or relationships through an index, for each row of their input.

An index is named by what it is on, and looked up in the root that the query runs on. What an index
cannot tell is scanned for instead, and a filter above decides: ranges of lists, and text indexes
asked for what is no string.
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Iterator
from typing import Any

import numpy as np
from neo4j.spatial import Point

from rayft.graph.cypher.operators.base import Execution, Operator, pick, slices
from rayft.graph.cypher.runtime.evaluation import Compiled
from rayft.graph.cypher.runtime.references import NodeRef, PathRef, RelationshipRef, boxed
from rayft.graph.cypher.runtime.semantics import as_list
from rayft.graph.storage.distinct import distinct
from rayft.graph.storage.index.point_keys import box_around
from rayft.graph.storage.schema import NODE, POINT, RANGE, TEXT, IndexInfo
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

__all__ = [
    "IndexAreaOperator",
    "IndexInOperator",
    "IndexRangeOperator",
    "IndexSearchOperator",
    "IndexSeekOperator",
    "Members",
]

# What an index can never hold, though a query may compare with it.
_SCALARS = frozenset((int, str, float, bool))
_TAKEN: dict[str, type] = {TEXT: str, POINT: Point}
_NOT_STORED = (dict, NodeRef, RelationshipRef, PathRef)


class Members:
    """What an index is on, and the column that its finds go to."""

    __slots__ = ("entity", "keys", "kind", "label", "variable", "vector")

    def __init__(
        self, variable: str, entity: str, label: str, keys: tuple[str, ...], kind: str = RANGE
    ) -> None:
        self.variable = variable
        self.entity = entity
        self.label = label
        self.keys = keys
        self.kind = kind
        self.vector = Kind.NODE if entity == NODE else Kind.RELATIONSHIP

    def index(self, root: Any) -> IndexInfo:
        index: IndexInfo | None = root.find_index(self.label, self.keys, self.kind, self.entity)
        assert index is not None, f"plan is older than the schema: no index on :{self.label}"
        return index

    def joined(
        self, chunk: Chunk, row: int, ids: IntArray, execution: Execution
    ) -> Iterator[Chunk]:
        """One row of a chunk with each of ``ids``."""
        if len(ids):
            rows = np.full(len(ids), row, dtype=np.int64)
            found = pick(chunk, rows, {self.variable: Vector(self.vector, ids)})
            yield from slices(found, execution.chunk_rows)


class IndexSeekOperator(Operator):
    """Index equality, one probe for each input row."""

    __slots__ = ("input", "members", "values")

    def __init__(self, input: Operator, members: Members, values: tuple[Compiled, ...]) -> None:
        self.input = input
        self.members = members
        self.values = values

    def run(self, execution: Execution) -> Iterator[Chunk]:
        context, members = execution.context, self.members
        root = context.root
        index = members.index(root)
        fixed = all(value.fixed(context) for value in self.values)
        for chunk in self.input.stream(execution):
            execution.budget.check()
            if fixed and chunk.length == 1:
                found = [value.value(context) for value in self.values]
                probes = [tuple([v if _storable(v) else None for v in found])]
            else:
                columns = [probe_values(v.evaluate(chunk, context)) for v in self.values]
                probes = list(zip(*columns, strict=True))
            rows, ids = root.index_lookup(index, probes)
            if not len(ids):
                continue
            vector = Vector(members.vector, ids)
            if chunk.length == 1 and len(ids) == 1:
                yield Chunk({**chunk.columns, members.variable: vector}, 1)
            else:
                joined = pick(chunk, rows, {members.variable: vector})
                yield from slices(joined, execution.chunk_rows)


def probe_values(vector: Vector) -> list[Any]:
    """Values to look up; ``None`` (found nowhere) for what is null or cannot be stored."""
    if vector.kind is Kind.NODE or vector.kind is Kind.RELATIONSHIP:
        return [None] * len(vector)
    values = vector.to_list()
    if vector.kind is Kind.OBJECT:
        return [None if not _storable(v) else v for v in values]
    return values


def _storable(value: Any) -> bool:
    if type(value) in _SCALARS:
        return True
    if isinstance(value, (list, tuple)):
        return all(v is not None and not isinstance(v, (list, *_NOT_STORED)) for v in value)
    return not isinstance(value, _NOT_STORED)


class _RowsOperator(Operator):
    """Asks an index for each row of the input on its own. Predicates are checked again above."""

    __slots__ = ("given", "input", "members")

    def __init__(self, input: Operator, members: Members, given: tuple[Compiled, ...]) -> None:
        self.input = input
        self.members = members
        self.given = given

    @abstractmethod
    def found(
        self, root: Any, index: IndexInfo, values: list[Any], page: int
    ) -> Iterator[IntArray]:
        """The ids for a row with these ``values`` of what is ``given``."""

    def read(self, vector: Vector) -> list[Any]:
        """The values of a chunk in the form that ``found`` takes."""
        return boxed(vector)

    def run(self, execution: Execution) -> Iterator[Chunk]:
        context, page = execution.context, execution.chunk_rows
        root = context.root
        index = self.members.index(root)
        for chunk in self.input.stream(execution):
            columns = [self.read(value.evaluate(chunk, context)) for value in self.given]
            for row in range(chunk.length):
                execution.budget.check()
                for ids in self.found(root, index, [column[row] for column in columns], page):
                    execution.budget.check()
                    yield from self.members.joined(chunk, row, ids, execution)


def _everything(root: Any, index: IndexInfo, page: int) -> Iterator[IntArray]:
    """All that has the label or type, where the index cannot tell."""
    start: int | None = 0
    while start is not None:
        ids, start = root.scan_members(index, start, page)
        yield ids


class IndexInOperator(_RowsOperator):
    """Index equality for every different member of a list."""

    __slots__ = ()

    def found(
        self, root: Any, index: IndexInfo, values: list[Any], page: int
    ) -> Iterator[IntArray]:
        members = values[0]
        if members is None:
            return
        probes = [(v,) for v in as_list(members) if v is not None and _storable(v)]
        yield distinct(root.index_lookup(index, probes)[1])


Side = tuple[Compiled | None, bool]  # a bound, if there is one, and whether it belongs to the range


class IndexRangeOperator(_RowsOperator):
    """Some values, then a range."""

    __slots__ = ("equal", "high", "high_inclusive", "low", "low_inclusive")

    def __init__(
        self,
        input: Operator,
        members: Members,
        equal: tuple[Compiled, ...],
        low: Side,
        high: Side,
    ) -> None:
        given = tuple(value for value in (*equal, low[0], high[0]) if value is not None)
        super().__init__(input, members, given)
        self.equal = len(equal)
        self.low, self.low_inclusive = low[0] is not None, low[1]
        self.high, self.high_inclusive = high[0] is not None, high[1]

    def read(self, vector: Vector) -> list[Any]:
        return probe_values(vector)

    def found(
        self, root: Any, index: IndexInfo, values: list[Any], page: int
    ) -> Iterator[IntArray]:
        if None in values:
            return  # nothing is equal to null, or less or greater
        equal, bounds = tuple(values[: self.equal]), values[self.equal :]
        if any(type(bound) in (list, tuple) for bound in bounds):
            yield from _everything(root, index, page)
            return
        low = bounds[0] if self.low else None
        high = bounds[-1] if self.high else None
        yield root.index_range(index, low, self.low_inclusive, high, self.high_inclusive, equal)


class IndexSearchOperator(_RowsOperator):
    """Strings by how they begin or end or by what they contain; equality in an index that has
    strings or points only."""

    __slots__ = ("comparison",)

    def __init__(self, input: Operator, members: Members, comparison: str, value: Compiled) -> None:
        super().__init__(input, members, (value,))
        self.comparison = comparison

    def read(self, vector: Vector) -> list[Any]:
        return probe_values(vector)

    def found(
        self, root: Any, index: IndexInfo, values: list[Any], page: int
    ) -> Iterator[IntArray]:
        value = values[0]
        if self.comparison != "=":
            if type(value) is str:
                yield root.index_search(index, self.comparison, value)
        elif isinstance(value, _TAKEN[self.members.kind]):
            yield np.array(root.index_lookup_one(index, (value,)), dtype=np.int64)
        elif value is not None:
            yield from _everything(root, index, page)


class IndexAreaOperator(_RowsOperator):
    """Points near a place or in a box."""

    __slots__ = ("shape",)

    def __init__(
        self, input: Operator, members: Members, shape: str, values: tuple[Compiled, ...]
    ) -> None:
        super().__init__(input, members, values)
        self.shape = shape

    def found(
        self, root: Any, index: IndexInfo, values: list[Any], page: int
    ) -> Iterator[IntArray]:
        first, second = values
        if first is None or second is None:
            return
        if not isinstance(first, Point):
            # The function above refuses it, if there is a row to refuse.
            yield from _everything(root, index, page)
        elif self.shape == "box":
            if isinstance(second, Point) and len(first) == len(second):
                yield root.index_area(index, first, (first, second))
        elif isinstance(second, (int, float)):
            yield root.index_area(index, first, box_around(first, second))
