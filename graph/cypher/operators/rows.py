"""Implements the stateless operators, such as filters, projections and UNWIND.

Each processes a row independently of all others, one chunk of rows at a time. ``base.py`` describes
the protocol of operators.

Several operators evaluate expressions in the same pattern. They measure how much
``budget.lent_bytes`` grows, which counts the large values that the expressions create. After the
chunk is passed on, ``budget.returned`` releases that memory, unless a later operator may have kept
the chunk (``runtime/budget.py``).
"""

from collections.abc import Iterator
from typing import Any

import numpy as np

from rayft.graph.cypher.expressions.logic import accepted_rows
from rayft.graph.cypher.operators.base import (
    FEW_ROWS,
    Execution,
    UnaryOperator,
    by_bytes,
    entity_ids,
    growing,
    page_sizes,
    pages,
    pick,
)
from rayft.graph.cypher.operators.deferred_errors import (
    guarded_rows,
    passing_rows,
)
from rayft.graph.cypher.operators.remainders import RemainderCheck
from rayft.graph.cypher.operators.row_counts import COUNTED_ROWS_MIN, PredicateEstimate
from rayft.graph.cypher.plan import Timing
from rayft.graph.cypher.runtime.evaluation import Compiled, Context
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.values.nested.base import NESTED_ROWS_MIN
from rayft.graph.values.nested.list_operations import as_lists, joined, singletons
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.nested.structs import PathVector
from rayft.graph.values.references import PathRef, RelationshipRef, boxed, tighten
from rayft.graph.values.vector import BoolArray, Chunk, IntArray, Kind, Vector


class FilterOperator(UnaryOperator):
    """Keeps the rows for which the predicate is true.

    ``timing`` and ``remainder`` say how an error of the predicate is handled
    (``deferred_errors.py``). The rows that pass are reported to ``estimate``, so that later plans
    can correct a wrong estimate.
    """

    predicate: Compiled
    timing: Timing
    estimate: PredicateEstimate
    remainder: RemainderCheck | None

    def run(self, execution: Execution) -> Iterator[Chunk]:
        context = execution.context
        predicate = self.predicate
        budget = execution.budget

        def test(rows: Chunk) -> BoolArray:
            lent = budget.lent_bytes
            mask = accepted_rows(predicate.evaluate(rows, context))
            budget.returned(budget.lent_bytes - lent, budget.holdings)
            return mask

        for chunk in by_bytes(self.input.stream(execution), self.keys_read, execution):
            budget.check()
            if self.remainder is None:
                mask = passing_rows(test, self.timing, chunk, execution)
            else:
                mask = guarded_rows(test, self.remainder, chunk, execution)
            if chunk.length == 1:
                if mask[0]:
                    yield chunk
                continue
            count = int(np.count_nonzero(mask))
            if chunk.length >= COUNTED_ROWS_MIN:
                self.estimate.count(context, chunk.length, chunk.length, count)
            if count == chunk.length:
                yield chunk
            elif count:
                yield chunk.take(np.flatnonzero(mask), count)


class ExtendOperator(UnaryOperator):
    """Adds computed columns. Their expressions see only the input columns, not each other."""

    items: tuple[tuple[str, Compiled], ...]

    def run(self, execution: Execution) -> Iterator[Chunk]:
        context = execution.context
        budget = execution.budget
        for chunk in by_bytes(self.input.stream(execution), self.keys_read, execution):
            budget.check()
            lent = budget.lent_bytes
            columns = {name: item.evaluate(chunk, context) for name, item in self.items}
            lent = budget.lent_bytes - lent
            holdings = budget.holdings
            yield chunk.with_columns(columns)
            budget.returned(lent, holdings)


class ProjectOperator(UnaryOperator):
    """Replaces the columns by ``items``, but keeps the hidden columns that number outer rows."""

    items: tuple[tuple[str, Compiled], ...]

    def run(self, execution: Execution) -> Iterator[Chunk]:
        context = execution.context
        items = self.items
        budget = execution.budget
        for chunk in by_bytes(self.input.stream(execution), self.keys_read, execution):
            budget.check()
            lent = budget.lent_bytes
            columns = {name: item.evaluate(chunk, context) for name, item in items}
            lent = budget.lent_bytes - lent
            holdings = budget.holdings
            for name in execution.carried:
                columns[name] = chunk.columns[name]
            yield Chunk(columns, chunk.length)
            budget.returned(lent, holdings)


class PruneOperator(UnaryOperator):
    """Keeps only the columns ``names``, and the hidden columns that number outer rows."""

    names: tuple[str, ...]

    def run(self, execution: Execution) -> Iterator[Chunk]:
        names = (*self.names, *execution.carried)
        for chunk in self.input.stream(execution):
            yield Chunk({name: chunk.columns[name] for name in names}, chunk.length)


class RecallOperator(UnaryOperator):
    """In an inner plan, adds columns from the outer row that each row belongs to."""

    names: tuple[str, ...]

    def run(self, execution: Execution) -> Iterator[Chunk]:
        assert execution.partition is not None, "only inner plans recall"
        outer = execution.argument.columns
        for chunk in self.input.stream(execution):
            rows = chunk.columns[execution.partition].data
            yield chunk.with_columns({name: outer[name].take(rows) for name in self.names})


class UnwindOperator(UnaryOperator):
    """UNWIND: outputs a row for each list element. A non-list value counts as a single element.

    If the list is a call of ``range``, ``bounds`` has its arguments, so that the list need not be
    built.

    ``dropped`` are the input columns that are left out of the output.
    """

    source: Compiled
    variable: str
    bounds: tuple[Compiled, ...] | None = None
    dropped: tuple[str, ...] = ()

    def run(self, execution: Execution) -> Iterator[Chunk]:
        context = execution.context
        budget = execution.budget
        for chunk in growing(self.input.stream(execution), execution, FEW_ROWS):
            budget.check()
            lent = budget.lent_bytes
            lists = self._lists(chunk, context)
            if isinstance(lists, range):
                found = self._one(self._narrow(chunk), lists, execution)
            elif chunk.length == 1 and type(lists) is Vector:
                found = self._one(self._narrow(chunk), boxed(lists)[0], execution)
            else:
                found = self._many(self._narrow(chunk), as_lists(lists), execution)
            lent = budget.lent_bytes - lent
            holdings = budget.holdings
            yield from found
            budget.returned(lent, holdings)

    def _many(self, chunk: Chunk, lists: ListVector, execution: Execution) -> Iterator[Chunk]:
        """Unwind a column of lists, one for each row of ``chunk``."""
        for rows, elements in lists.pieces(page_sizes(execution, FEW_ROWS)):
            execution.budget.check()
            yield pick(chunk, rows, {self.variable: elements})

    def _narrow(self, chunk: Chunk) -> Chunk:
        if not self.dropped:
            return chunk
        columns = {n: v for n, v in chunk.columns.items() if n not in self.dropped}
        return Chunk(columns, chunk.length)

    def _lists(self, chunk: Chunk, context: Context) -> Vector | range:
        """Evaluate each row's list. One row's ``range()`` becomes a lazy range if that is safe."""
        if self.bounds is not None and chunk.length == 1:
            values = [boxed(bound.evaluate(chunk, context))[0] for bound in self.bounds]
            step = values[2] if len(values) == 3 else 1
            # Near the 64-bit limits, the end of the range could overflow, so a list is used.
            if all(type(value) is int and abs(value) < 1 << 62 for value in values) and step != 0:
                start = values[0]
                end = values[1]
                return range(start, end + (1 if step > 0 else -1), step)
        return self.source.evaluate(chunk, context)

    def _one(self, chunk: Chunk, value: Any, execution: Execution) -> Iterator[Chunk]:
        """Unwind the list or range ``value`` for a chunk that has a single row."""
        members = unwound(value)
        for page in pages(len(members), page_sizes(execution, FEW_ROWS)):
            execution.budget.check()
            part = members[page]
            if type(part) is range:
                numbers = np.arange(part.start, part.stop, part.step, dtype=np.int64)
                column = {self.variable: Vector(Kind.INT, numbers)}
            else:
                column = {self.variable: tighten(part)}
            if chunk.columns:
                yield pick(chunk, np.zeros(len(part), dtype=np.int64), column)
            else:
                yield Chunk(column, len(part))


def unwound(value: Any) -> Any:
    """Return the elements for UNWIND. Null has none, and any other non-list value is one."""
    if value is None:
        return ()
    return value if type(value) in (list, tuple, range) else (value,)


class AsEntityOperator(UnaryOperator):
    """Converts a column to node or relationship ids. Other values raise ``CypherTypeError``."""

    variable: str
    kind: Kind

    def run(self, execution: Execution) -> Iterator[Chunk]:
        for chunk in self.input.stream(execution):
            vector = chunk.columns[self.variable]
            if vector.kind is not self.kind:
                ids, valid = entity_ids(vector, self.kind)
                column = {self.variable: Vector(self.kind, ids, valid)}
                chunk = chunk.with_columns(column)
            yield chunk


class BuildPathOperator(UnaryOperator):
    """Builds each row's path from its columns of nodes, relationships and relationship lists.

    With ``acyclic``, a row is dropped if its path visits a node twice.
    """

    variable: str
    nodes: tuple[str, ...]
    relationships: tuple[str, ...]
    acyclic: bool = False

    def run(self, execution: Execution) -> Iterator[Chunk]:
        root = execution.context.root
        for chunk in self.input.stream(execution):
            execution.budget.check()
            nodes = [chunk.columns[name] for name in self.nodes]
            steps = [chunk.columns[name] for name in self.relationships]
            paths = _path_column(root, nodes, steps) or _path_objects(root, nodes, steps)
            output = chunk.with_columns({self.variable: paths})
            if self.acyclic:
                is_acyclic = [p is None or len(set(p.nodes)) == len(p.nodes) for p in boxed(paths)]
                output = pick(output, np.flatnonzero(is_acyclic), {})
            yield output


def _path_column(root: GraphReads, nodes: list[Vector], steps: list[Vector]) -> Vector | None:
    """Build the paths in columnar form, as lists of ids.

    Returns None if they are few or very long, or if an input column holds Python objects.
    """
    if len(nodes[0]) < NESTED_ROWS_MIN or not steps or any(v.kind is not Kind.NODE for v in nodes):
        return None
    if not all(v.kind is Kind.RELATIONSHIP or isinstance(v, ListVector) for v in steps):
        return None
    relationships = joined(list(map(as_lists, steps)))
    if relationships is None or any(v.null_mask().any() for v in (*nodes, relationships)):
        return None
    current_nodes = nodes[0].data
    node_lists = [singletons(nodes[0])]
    for place, step in enumerate(steps, 1):
        if not isinstance(step, ListVector):
            current_nodes = nodes[place].data
            node_lists.append(singletons(nodes[place]))
        elif step.sizes.any():
            # A relationship's far end is ``near ^ source ^ target``, so a running XOR gives all
            # nodes of the paths.
            sources, targets = root.relationship_ends(step.elements().data)
            changes = np.bitwise_xor.accumulate(np.append(0, sources ^ targets))
            ends = step.sizes.cumsum()
            origins = current_nodes ^ changes.take(ends - step.sizes)
            reached = Vector(Kind.NODE, origins.repeat(step.sizes) ^ changes[1:])
            node_lists.append(ListVector.of_elements(step.sizes, reached))
            current_nodes = origins ^ changes.take(ends)
    path_nodes = joined(node_lists)
    return None if path_nodes is None else PathVector([path_nodes, relationships])


def _path_objects(root: GraphReads, nodes: list[Vector], steps: list[Vector]) -> Vector:
    """Build a ``PathRef`` for each row, which works for any input columns."""
    if any(vector.null_mask().all() for vector in steps):  # for example after a ``PathSummary``
        return Vector.nulls(Kind.OBJECT, len(nodes[0]))
    ids = [vector.to_list() for vector in nodes]
    relationships = list(map(boxed, steps))
    ends = _ends(root, relationships)
    return Vector.objects(
        [
            path_through([n[row] for n in ids], [r[row] for r in relationships], ends)
            for row in range(len(ids[0]))
        ]
    )


def _ends(root: GraphReads, columns: list[list[Any]]) -> dict[int, tuple[int, int]]:
    """Map the id of each relationship in a list column to its (source, target)."""
    ids = {r.id for column in columns for v in column if isinstance(v, (list, tuple)) for r in v}
    if not ids:
        return {}
    ordered: IntArray = np.array(sorted(ids), dtype=np.int64)
    sources, targets = root.relationship_ends(ordered)
    pairs = zip(sources.tolist(), targets.tolist(), strict=True)
    return dict(zip(ordered.tolist(), pairs, strict=True))


def path_through(
    nodes: list[int | None], steps: list[Any], ends: dict[int, tuple[int, int]]
) -> PathRef | None:
    """Build a path from ``steps``, each of which is a relationship or a list of relationships.

    ``ends`` has the (source, target) of the relationships in the lists.
    """
    if any(n is None for n in nodes) or any(s is None for s in steps):
        return None
    at: Any = nodes[0]
    walked: list[int] = [at]
    relationships: list[int] = []
    for position, step in enumerate(steps):
        if type(step) is RelationshipRef:
            relationships.append(step.id)
            at = nodes[position + 1]
            walked.append(at)
            continue
        ids = [reference.id for reference in step]
        relationships += ids
        for id in ids:
            source, target = ends[id]
            at = target if source == at else source
            walked.append(at)
    return PathRef(tuple(walked), tuple(relationships))


class CountStoreOperator(UnaryOperator):
    """Adds a column with a count that the store maintains, such as the nodes with a label."""

    name: str
    what: str
    label: str | None
    types: tuple[str, ...]

    def run(self, execution: Execution) -> Iterator[Chunk]:
        root = execution.context.root
        for chunk in self.input.stream(execution):
            count = stored_count(root, self.what, self.label, self.types)
            yield chunk.with_columns({self.name: Vector.constant(count, chunk.length)})


def stored_count(root: GraphReads, what: str, label: str | None, types: tuple[str, ...]) -> int:
    """Read a count from the store. The arguments are the fields of ``plan.CountStore``."""
    if what == "node":
        return int(root.node_count if label is None else root.label_count(label))
    if what == "property":
        return root.value_count(label or "")
    if not types:
        return int(root.end_count(None) if what == "end" else root.relationship_count)
    count = root.end_count if what == "end" else root.type_count
    return sum([count(name) for name in dict.fromkeys(types)])
