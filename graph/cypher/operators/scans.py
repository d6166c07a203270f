"""Implements the operators that scan for nodes and relationships, or find them by id.

A match begins with one of these, or with an index lookup (``index_scans.py``). Each runs for every
row of its input.

In a parallel read, ``execution.ids_of`` limits a scan to the range of ids that one worker covers.
"""

from collections.abc import Callable, Iterator
from typing import Any

import numpy as np

from rayft.graph.cypher.operators.base import (
    FEW_ROWS,
    Execution,
    UnaryOperator,
    growing,
    page_sizes,
    pick,
    slices,
)
from rayft.graph.cypher.operators.deferred_errors import (
    FAILED,
    has_deferred_error,
    lookup_values,
)
from rayft.graph.cypher.operators.remainders import RemainderCheck
from rayft.graph.cypher.plan import Timing
from rayft.graph.cypher.runtime.evaluation import Compiled
from rayft.graph.cypher.syntax import Direction
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.values.element_ids import node_number, relationship_number
from rayft.graph.values.semantics import as_list
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

_INT64_MAX = 2**63 - 1


def cross(left: Chunk, right: Chunk, rows: int) -> Iterator[Chunk]:
    """Yield the Cartesian product in the order of ``left``, in chunks of at most ``rows`` rows."""
    if not right.length or not left.length:
        return
    if left.length == 1 and not left.columns:
        yield from slices(right, rows)
        return
    step = max(rows // right.length, 1)
    for start in range(0, left.length, step):
        piece = left.slice(start, start + step)
        left_rows = np.repeat(np.arange(piece.length), right.length)
        right_rows = np.tile(np.arange(right.length), piece.length)
        added = {name: v.take(right_rows) for name, v in right.columns.items()}
        yield from slices(pick(piece, left_rows, added), rows)


def all_ids(
    execution: Execution, kind: Kind, label: str | None = None, sizes: Iterator[int] | None = None
) -> Iterator[IntArray]:
    """Yield the nodes or relationships with a label or type, or all of them, in non-empty pages."""
    root = execution.context.root
    scan = root.scan_nodes if kind is Kind.NODE else root.scan_relationships
    start: int | None = 0
    while start is not None:
        execution.budget.check()
        ids, start = scan(label, start, next(sizes) if sizes else execution.chunk_rows)
        if len(ids):
            yield ids


def _between(ids: IntArray, first: int, end: int | None) -> IntArray:
    """Keep the ids with ``first <= id < end``. If ``end`` is None, keep all ids."""
    return ids if end is None else ids[(ids >= first) & (ids < end)]


class NodeScanOperator(UnaryOperator):
    """Scans all nodes, or those with a label, in batches and in order of id.

    ``equal`` is a hint with a property key and value. The scan may skip nodes that do not match it.
    """

    variable: str
    label: str | None
    equal: tuple[str, Compiled] | None = None

    def run(self, execution: Execution) -> Iterator[Chunk]:
        root = execution.context.root
        rows = execution.chunk_rows
        first, end = execution.ids_of(self)
        sizes = page_sizes(execution, FEW_ROWS)
        for chunk in self.input.stream(execution):
            hinted_ids = self._holders(execution)
            if hinted_ids is not None:
                for ids in hinted_ids:
                    execution.budget.check()
                    ids = _between(ids, first, end)
                    if len(ids):
                        found = Chunk({self.variable: Vector(Kind.NODE, ids)}, len(ids))
                        yield from cross(chunk, found, rows)
                continue
            start: int | None = first
            while start is not None and (end is None or start < end):
                execution.budget.check()
                ids, start = root.scan_nodes(self.label, start, next(sizes))
                ids = _between(ids, first, end)
                if len(ids):
                    found = Chunk({self.variable: Vector(Kind.NODE, ids)}, len(ids))
                    yield from cross(chunk, found, rows)

    def _holders(self, execution: Execution) -> Iterator[IntArray] | None:
        """Have the store find the nodes that match ``equal``. Return None if it cannot."""
        context = execution.context
        if self.equal is None or not self.equal[1].constant:
            return None
        value = self.equal[1].value(context)
        if type(value) is not int and type(value) is not str:
            return None
        return context.root.nodes_holding(self.label, self.equal[0], value)


def _ids_asked(
    values: list[Any], number_of: Callable[[str], int | None], *, many: bool
) -> tuple[IntArray, IntArray]:
    """Convert each row's operand of ``id(x) = value`` or ``id(x) IN list`` to (rows, ids)."""
    rows: list[int] = []
    ids: list[int] = []
    for row, value in enumerate(values):
        members = value if many else [value]
        if members is None or value is FAILED:
            continue
        wanted = sorted(
            {number for m in as_list(members) if (number := denoted_id(m, number_of)) is not None}
        )
        rows.extend([row] * len(wanted))
        ids.extend(wanted)
    return np.array(rows, dtype=np.int64), np.array(ids, dtype=np.int64)


def denoted_id(value: Any, number_of: Callable[[str], int | None]) -> int | None:
    """The id that a value denotes: an integer, an equal float, or an element id."""
    if isinstance(value, bool):
        return None
    if isinstance(value, float) and value.is_integer():
        value = int(value)
    if isinstance(value, str):
        value = number_of(value)
    if isinstance(value, int) and 0 <= value <= _INT64_MAX:
        return value
    return None


class IdSeekOperator(UnaryOperator):
    """Finds entities by id or element id. A later filter checks the exact predicate.

    With ``many``, ``value`` is a list of ids, as in ``id(n) IN $ids``. ``timing`` and ``remainder``
    say how an error in ``value`` is handled (``deferred_errors.py``).
    """

    variable: str
    value: Compiled
    many: bool
    kind: Kind
    timing: Timing
    remainder: RemainderCheck | None

    def run(self, execution: Execution) -> Iterator[Chunk]:
        context = execution.context
        root = context.root
        database = context.root.database
        of_nodes = self.kind is Kind.NODE
        read = node_number if of_nodes else relationship_number
        exists = root.nodes_alive if of_nodes else root.relationships_alive
        for chunk in growing(self.input.stream(execution), execution, FEW_ROWS):
            execution.budget.check()
            asked = lookup_values(self.value, self.timing, self.remainder, chunk, execution)
            rows, ids = _ids_asked(asked, lambda text: read(text, database), many=self.many)
            alive = exists(ids)
            rows = rows[alive]
            ids = ids[alive]
            found = pick(chunk, rows, {self.variable: Vector(self.kind, ids)})
            yield from slices(found, execution.chunk_rows)
            if has_deferred_error(execution):
                yield from self._candidates(execution, chunk, asked)

    def _candidates(self, execution: Execution, chunk: Chunk, asked: list[Any]) -> Iterator[Chunk]:
        """Join each row whose id expression raised an error (``FAILED``) with all entities."""
        failed = np.flatnonzero([value is FAILED for value in asked])
        if len(failed):
            for ids in all_ids(execution, self.kind):
                found = Chunk({self.variable: Vector(self.kind, ids)}, len(ids))
                yield from cross(chunk.take(failed, len(failed)), found, execution.chunk_rows)


class RelationshipScanOperator(UnaryOperator):
    """Scans the relationships of the given types in batches, and binds their end nodes."""

    variable: str
    source: str
    target: str
    types: tuple[str, ...]
    direction: Direction

    def run(self, execution: Execution) -> Iterator[Chunk]:
        root = execution.context.root
        rows = execution.chunk_rows
        first, end = execution.ids_of(self)
        sizes = page_sizes(execution, FEW_ROWS)
        types: tuple[str | None, ...] = tuple(dict.fromkeys(self.types)) or (None,)
        for chunk in self.input.stream(execution):
            for name in types:
                start: int | None = first
                while start is not None and (end is None or start < end):
                    execution.budget.check()
                    ids, start = root.scan_relationships(name, start, next(sizes))
                    ids = _between(ids, first, end)
                    if len(ids):
                        yield from cross(chunk, self._with_ends(root, ids), rows)

    def _with_ends(self, root: GraphReads, ids: IntArray) -> Chunk:
        sources, ids, targets = with_ends(root, ids, self.direction)
        columns = {
            self.variable: Vector(Kind.RELATIONSHIP, ids),
            self.source: Vector(Kind.NODE, sources),
            self.target: Vector(Kind.NODE, targets),
        }
        return Chunk(columns, len(ids))


def with_ends(
    root: GraphReads, ids: IntArray, direction: Direction
) -> tuple[IntArray, IntArray, IntArray]:
    """Orient relationships for a pattern's direction; return (left nodes, ids, right nodes)."""
    sources, targets = root.relationship_ends(ids)
    if direction is Direction.IN:
        return targets, ids, sources
    if direction is Direction.OUT:
        return sources, ids, targets
    # An undirected pattern matches each relationship from both ends, but a self-loop only once.
    other = np.flatnonzero(sources != targets)
    return (
        np.concatenate((sources, targets[other])),
        np.concatenate((ids, ids[other])),
        np.concatenate((targets, sources[other])),
    )
