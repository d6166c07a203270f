"""MERGE: find the pattern, or create it.

A later row finds what an earlier row created. So in general, MERGE runs row by row. Three forms,
which are nearly all of those used in imports, run for all rows at once: one node with a map of
properties (``MergeNodeOperator``), one relationship between bound nodes
(``MergeRelationshipOperator``), and one relationship with one such node
(``MergeNeighbourOperator``). They look up the keys of all rows, create what is missing once for
each key, and let the other rows of that key find it. The planner uses these batched forms only
where ON CREATE and ON MATCH cannot change what later rows would find.
"""

from __future__ import annotations

import sys
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from itertools import chain
from operator import eq
from typing import Any

import numpy as np

from rayft.graph import gql
from rayft.graph.cypher.expressions.basic import has_nulls
from rayft.graph.cypher.expressions.labels import given_names, rows_by_names
from rayft.graph.cypher.operators.base import (
    Execution,
    Operator,
    arange,
    concat_chunks,
    entity_ids,
    pick,
    slices,
)
from rayft.graph.cypher.operators.expand import relationships_between
from rayft.graph.cypher.operators.writes.create import Blueprint, one_type
from rayft.graph.cypher.operators.writes.row_by_row import RowByRow
from rayft.graph.cypher.operators.writes.statement_writer import PropertySource, consume, writer_of
from rayft.graph.cypher.operators.writes.update import UpdateItems
from rayft.graph.cypher.plan import HIDDEN
from rayft.graph.cypher.syntax.variables import written_name
from rayft.graph.errors import CypherArgumentError
from rayft.graph.restricted.estimates import counts_of
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.base.nested_values import has_null_inside
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import NODE, POINT, SEARCHED, TEXT
from rayft.graph.values.references import PathRef, boxed
from rayft.graph.values.semantics import group_key
from rayft.graph.values.vector import BoolArray, Chunk, IntArray, Kind, Vector

__all__ = [
    "BatchMergeOperator",
    "MergeNeighbourOperator",
    "MergeNodeOperator",
    "MergeOperator",
    "MergeRelationshipOperator",
    "PathParts",
    "finish",
    "gathered",
    "index_for",
    "row_keys",
]

SEMANTIC_ERROR = "Neo.ClientError.Statement.SemanticError"
# The memory per row of the keys, tables and lists of a batched MERGE.
_ROW_BYTES = 850
# Up to this degree, reading a node's relationships of all types is faster than reading by type.
_ALL_TYPES_DEGREE_MAX = 512  # drawn: 0..4
_NO_IDS: IntArray = np.empty(0, dtype=np.int64)

# Existing matches: the input row of each, and a column of ids for each new pattern variable.
_Found = tuple[IntArray, dict[str, IntArray]]
PathParts = tuple[str, tuple[str, ...], tuple[str, ...]]


@dataclass(frozen=True, slots=True)
class MergeActions:
    on_create: UpdateItems
    on_match: UpdateItems

    def keep(self, execution: Execution, chunk: Chunk, columns: dict[str, Vector]) -> bool:
        """Whether ON CREATE and ON MATCH leave the merge keys unchanged, as batching requires."""
        return self.on_create.keeps(execution, chunk, columns) and self.on_match.keeps(
            execution, chunk, columns
        )


def _refuse_unequal(columns: dict[str, Vector], what: str) -> None:
    """Raise for a null or NaN property. It equals nothing, so MERGE could never find a match."""
    for key, vector in columns.items():
        value = "null" if _has_null(vector) else "NaN" if _has_nan(vector) else ""
        if value:
            raise CypherArgumentError(
                f"Cannot merge {what} because of a {value} value for its property '{key}'."
                " Filter out such rows first, or leave the property out of the pattern.",
                code=SEMANTIC_ERROR,
                diagnostics=gql.INVALID_MERGE_PATTERN,
            )


def _has_null(vector: Vector) -> bool:
    is_inside = vector.kind is Kind.OBJECT and has_null_inside(vector.data.tolist())
    return is_inside or has_nulls(vector)


def _has_nan(vector: Vector) -> bool:
    if vector.kind is Kind.FLOAT:
        return bool(np.isnan(vector.data).any())
    return vector.kind is Kind.OBJECT and any(type(v) is float and v != v for v in vector.data)


def _value_keys(vector: Vector) -> list[Any]:
    """A hashable key for each value; ``None`` for NaN, which equals nothing."""
    if vector.kind is Kind.STRING or vector.kind is Kind.INT:
        return vector.to_list()
    return [None if isinstance(v, float) and v != v else group_key(v) for v in boxed(vector)]


def row_keys(columns: dict[str, Vector], rows: int) -> list[Any]:
    """Combine each row's values into a hashable tuple, or None if one can equal nothing (NaN)."""
    if not columns:
        return [()] * rows
    lists = [_value_keys(vector) for vector in columns.values()]
    keys = list(zip(*lists, strict=True))
    has_unequal = any(None in values for values in lists)
    return [None if None in key else key for key in keys] if has_unequal else keys


def _completed(
    execution: Execution, chunk: Chunk, blueprint: Blueprint, found: _Found, keys: list[Vector]
) -> tuple[Chunk, list[bool]]:
    """Create the entities that were not found, and join each row with its entities.

    Also returns which rows created theirs. Among rows with the same key, the first creates the
    entity and the others match it. A row's key is its values in the columns ``keys``.
    """
    rows, columns = found
    created = np.zeros(len(rows), dtype=np.bool_)
    missing = (np.bincount(rows, minlength=chunk.length) == 0).nonzero()[0]
    if len(missing):
        first: dict[Any, int] = {}
        lists = [_value_keys(vector.take(missing)) for vector in keys] or [[0] * len(missing)]
        wanted = lists[0] if len(lists) == 1 else zip(*lists, strict=True)
        creators = np.fromiter(map(first.setdefault, wanted, missing.tolist()), np.int64)
        creating = missing[creators == missing]
        step = writer_of(execution).new_step()
        made = blueprint.build(chunk.take(creating, len(creating)), execution, step).columns
        step.note_merged()
        writer_of(execution).apply(step)
        places = creating.searchsorted(creators)
        columns = {n: np.concatenate((ids, made[n].data[places])) for n, ids in columns.items()}
        rows = np.concatenate((rows, missing))
        created = np.concatenate((created, creators == missing))
    order = rows.argsort(kind="stable")
    added = {name: Vector(kind, columns[name][order]) for name, kind in blueprint.kinds.items()}
    is_one_each = len(rows) == chunk.length
    joined = chunk.with_columns(added) if is_one_each else pick(chunk, rows[order], added)
    return joined, created[order].tolist()


def finish(
    execution: Execution,
    actions: MergeActions,
    joined: Chunk,
    created: list[bool],
) -> Iterator[Chunk]:
    """Apply ON CREATE to the rows marked ``created`` and ON MATCH to the rest; yield all rows."""
    for items, is_new in ((actions.on_create, True), (actions.on_match, False)):
        if items.steps and len(rows := (np.array(created, np.bool_) == is_new).nonzero()[0]):
            items.run(execution, joined.take(rows, len(rows)))
    yield from slices(joined, execution.chunk_rows)


def gathered(input: Operator, execution: Execution) -> Chunk | None:
    """Read the whole input into one chunk. Return None if it has no rows."""
    chunks = consume(input, execution)
    return concat_chunks(chunks) if chunks else None


class BatchMergeOperator(Operator):
    """Base of the operators that merge all rows at once. ``general`` is the row-by-row fallback."""

    __slots__ = ("actions", "blueprint", "general", "input")

    def __init__(self, general: MergeOperator) -> None:
        self.input = general.input
        self.blueprint = general.blueprint
        self.actions = general.actions
        self.general = general

    def run(self, execution: Execution) -> Iterator[Chunk]:
        chunk = gathered(self.input, execution)
        if chunk is None:
            return
        joined = self.joined(execution, chunk)
        if joined is None:
            yield from self.general.rows(execution, [chunk])
        else:
            yield from finish(execution, self.actions, *joined)

    def joined(self, execution: Execution, chunk: Chunk) -> tuple[Chunk, list[bool]] | None:
        """Find or create the pattern for all rows. Return the joined rows, and "created" flags.

        Returns None, without any change, if the rows must run one by one. Many rows are joined in
        batches, since each creates several Python objects, and freeing those blocks other threads.
        """
        columns = self._pattern_values(execution, chunk)
        if not self.actions.keep(execution, chunk, columns):
            return None
        parts: list[Chunk] = []
        created: list[bool] = []
        step = self._rows_at_once(execution, columns)
        values = slices(Chunk(columns, chunk.length), step)
        for rows, wanted in zip(slices(chunk, step), values, strict=True):
            execution.budget.check()
            with execution.budget.reserving(_ROW_BYTES * rows.length):
                part, creators = self._joined_part(execution, rows, wanted.columns)
            parts.append(part)
            created += creators
        return concat_chunks(parts), created

    def _pattern_values(self, execution: Execution, chunk: Chunk) -> dict[str, Vector]:
        """Evaluate the pattern's properties to one column per key. Raises for null or NaN."""
        raise NotImplementedError

    def _rows_at_once(self, execution: Execution, columns: dict[str, Vector]) -> int:
        """How many rows one call of ``_joined_part`` gets."""
        return execution.chunk_rows

    def _joined_part(
        self, execution: Execution, chunk: Chunk, columns: dict[str, Vector]
    ) -> tuple[Chunk, list[bool]]:
        """Like ``joined``, for one batch of rows whose property values are in ``columns``."""
        raise NotImplementedError


class MergeNodeOperator(BatchMergeOperator):
    """MERGE of one node by its labels and properties, for all rows at once."""

    __slots__ = ()

    def _pattern_values(self, execution: Execution, chunk: Chunk) -> dict[str, Vector]:
        columns = self.blueprint.nodes[0].properties.columns(chunk, execution)
        _refuse_unequal(columns, "a node")
        return columns

    def _rows_at_once(self, execution: Execution, columns: dict[str, Vector]) -> int:
        """Return the batch size.

        Without an index it is unlimited, since each batch would scan the whole label.
        """
        indexed = index_for(execution.context.root, self.blueprint.nodes[0].labels, columns)
        return execution.chunk_rows if indexed else sys.maxsize

    def _joined_part(
        self, execution: Execution, chunk: Chunk, columns: dict[str, Vector]
    ) -> tuple[Chunk, list[bool]]:
        node = self.blueprint.nodes[0]
        if (pairs := _in_exact_index(execution.context.root, node.labels, columns)) is not None:
            rows, ids = pairs
        else:
            keys = row_keys(columns, chunk.length)
            by_key = self._find(execution, columns, keys)
            each = [by_key.get(key, ()) for key in keys]
            rows = arange(chunk.length).repeat([*map(len, each)])
            ids = np.fromiter(chain.from_iterable(each), np.int64)
        found = rows, {node.variable: ids}
        return _completed(execution, chunk, self.blueprint, found, [*columns.values()])

    # ----------------------------------------------------------------- finding

    def _find(
        self, execution: Execution, columns: dict[str, Vector], keys: list[Any]
    ) -> dict[Any, list[int]]:
        """Find the existing nodes for each distinct key, as ascending ids."""
        root, labels = execution.context.root, self.blueprint.nodes[0].labels
        found: dict[Any, list[int]] = {}
        wanted = dict.fromkeys(key for key in keys if key is not None)
        index = index_for(root, labels, columns)
        if index is not None:
            label, index_keys = index
            positions = [list(columns).index(key) for key in index_keys]
            lists = [columns[key].to_list() for key in index_keys]
            first_rows: dict[Any, int] = {}
            for row, key in enumerate(keys):
                if key is not None:
                    first_rows.setdefault(tuple(key[p] for p in positions), row)
            probes = [tuple(column[row] for column in lists) for row in first_rows.values()]
            _, ids = root.index_lookup(root.range_index(NODE, label, index_keys), probes)
            self._keep(execution, distinct(ids), columns, wanted, found)
            return found
        rarest = min(labels, key=counts_of(root).label_count) if labels else None
        start: int | None = 0
        while start is not None:
            execution.budget.check()
            ids, start = root.scan_nodes(rarest, start, execution.chunk_rows)
            self._keep(execution, ids, columns, wanted, found)
        return found

    def _keep(
        self,
        execution: Execution,
        ids: IntArray,
        columns: dict[str, Vector],
        wanted: dict[Any, None],
        found: dict[Any, list[int]],
    ) -> None:
        """Add the candidate nodes that have all labels and a wanted key to ``found``."""
        if not len(ids):
            return
        root = execution.context.root
        for label in self.blueprint.nodes[0].labels:
            ids = ids[root.has_label(ids, label)]
        values = {key: root.node_property(ids, key) for key in columns}
        for id, key in zip(ids.tolist(), row_keys(values, len(ids)), strict=True):
            if key in wanted:
                found.setdefault(key, []).append(id)


def _in_exact_index(
    root: GraphReads, labels: tuple[str, ...], columns: dict[str, Vector]
) -> tuple[IntArray, IntArray] | None:
    """Return the (rows, ids) of all matching nodes; None unless an index has all of the keys."""
    index = index_for(root, labels, columns)
    if index is None or len(set(index[1])) < len(columns):
        return None
    info = root.range_index(NODE, *index)
    if len(labels) > 1 and info.constraint is None:  # each row could find many without the labels
        return None
    rows, ids = root.index_lookup_rows(info, [columns[key] for key in index[1]])
    for label in labels:
        if label != index[0]:
            has_label = root.has_label(ids, label)
            rows, ids = rows[has_label], ids[has_label]
    return rows, ids


def index_for(
    root: GraphReads, labels: tuple[str, ...], columns: Collection[str]
) -> tuple[str, tuple[str, ...]] | None:
    """Return (label, keys) of the widest node index whose keys are all in ``columns``, or None."""
    best: tuple[str, tuple[str, ...]] | None = None
    for info in [info for label in labels for info in root.indexes_on(NODE, label)]:
        if not info.properties or info.has_paths:
            continue
        if info.kind in (TEXT, POINT, *SEARCHED):  # these index only some types of value
            continue
        usable = all(key in columns for key in info.properties)
        if usable and (best is None or len(info.properties) > len(best[1])):
            best = (info.label, tuple(info.properties))
    return best


class MergeRelationshipOperator(BatchMergeOperator):
    """MERGE of one relationship between bound nodes, for all rows at once."""

    __slots__ = ("undirected",)

    def __init__(self, general: MergeOperator, undirected: bool) -> None:
        super().__init__(general)
        self.undirected = undirected

    def _pattern_values(self, execution: Execution, chunk: Chunk) -> dict[str, Vector]:
        columns = self.blueprint.relationships[0].properties.columns(chunk, execution)
        _refuse_unequal(columns, "a relationship")
        return columns

    def _joined_part(
        self, execution: Execution, chunk: Chunk, columns: dict[str, Vector]
    ) -> tuple[Chunk, list[bool]]:
        new = self.blueprint.relationships[0]
        sources = _bound_end(chunk, new.source)
        targets = _bound_end(chunk, new.target)
        root, direction = execution.context.root, "both" if self.undirected else "out"
        keys = [*columns.values()]
        if new.name is None:
            between = relationships_between(root, sources, targets, direction, (new.type,))
        else:
            names = boxed(new.name.evaluate(chunk, execution.context))
            types = [n if type(n) is str and n else one_type(given_names(n)) for n in names]
            keys.append(Vector.objects(types, Kind.STRING))
            between = _named_between(root, sources, targets, direction, types)
        found_rows, found_ids = [_NO_IDS], [_NO_IDS]
        for rows, ids in between:
            execution.budget.check()
            same = np.ones(len(ids), np.bool_)
            for key, vector in columns.items() if len(ids) else ():
                same &= _are_equal(root.relationship_property(ids, key), vector.take(rows))
            found_rows.append(rows[same])
            found_ids.append(ids[same])
        if self.undirected:
            sources, targets = np.minimum(sources, targets), np.maximum(sources, targets)
        keys += Vector(Kind.INT, sources), Vector(Kind.INT, targets)
        found = np.concatenate(found_rows), {new.variable: np.concatenate(found_ids)}
        return _completed(execution, chunk, self.blueprint, found, keys)


def _named_between(
    root: GraphReads, sources: IntArray, targets: IntArray, direction: str, types: list[str]
) -> Iterator[tuple[IntArray, IntArray]]:
    """Like ``relationships_between``, with a type for each row."""
    numbers = {name: root.type_id(name) for name in set(types)}
    wanted = np.array([-1 if numbers[name] is None else numbers[name] for name in types])
    degrees = np.minimum(*(root.degree_bounds(ends, "both") for ends in (sources, targets)))
    plain = np.flatnonzero(degrees <= _ALL_TYPES_DEGREE_MAX)
    for rows, ids in relationships_between(root, sources[plain], targets[plain], direction, None):
        same = root.relationship_types(ids) == wanted[plain[rows]]
        yield plain[rows[same]], ids[same]
    hubs = np.flatnonzero(degrees > _ALL_TYPES_DEGREE_MAX)
    for names, places in rows_by_names([types[row] for row in hubs.tolist()]).items():
        some = hubs[places]
        for rows, ids in relationships_between(
            root, sources[some], targets[some], direction, names
        ):
            yield some[rows], ids


def _are_equal(stored: Vector, wanted: Vector) -> BoolArray:
    """Compare two columns row by row. ``wanted`` has no null and no NaN."""
    if stored.typed and stored.kind is wanted.kind:
        same: BoolArray = (stored.data == wanted.data) & ~stored.null_mask()
        return same
    return np.fromiter(map(eq, _value_keys(stored), _value_keys(wanted)), np.bool_)


class MergeNeighbourOperator(BatchMergeOperator):
    """Batched MERGE of a relationship and its unbound end node: ``MERGE (a)-[:R]->(b {id: x})``.

    The node and the relationship are always created together. So a later row can match them only if
    it has the same bound node and the same property values.
    """

    __slots__ = ()

    def _pattern_values(self, execution: Execution, chunk: Chunk) -> dict[str, Vector]:
        """Evaluate the properties of the node and of the relationship, to one column per key.

        The relationship's keys get a hidden prefix, since the node may have the same keys.
        """
        of_node, of_relationship = (
            source.columns(chunk, execution) for source in self.general.sources()
        )
        for columns in (of_node, of_relationship):
            _refuse_unequal(columns, "the pattern")
        hidden = f"{HIDDEN}{''.join(of_node)}"  # too long to collide with a key of the node
        return of_node | {hidden + key: vector for key, vector in of_relationship.items()}

    def _joined_part(
        self, execution: Execution, chunk: Chunk, columns: dict[str, Vector]
    ) -> tuple[Chunk, list[bool]]:
        general = self.general
        ends = [Vector(Kind.INT, _bound_end(chunk, name)) for name in general.bound]
        argument = chunk.with_columns({general.row: Vector(Kind.INT, arange(chunk.length))})
        matches = consume(general.match, execution.inner(argument, general.row))
        ids = {
            name: np.concatenate([_NO_IDS, *(match.columns[name].data for match in matches)])
            for name in (general.row, *general.names)
        }
        keys = [*columns.values(), *ends]
        return _completed(execution, chunk, self.blueprint, (ids.pop(general.row), ids), keys)


def _bound_end(chunk: Chunk, name: str) -> IntArray:
    ids, valid = entity_ids(chunk.columns[name], Kind.NODE)
    if valid is not None and not valid.all():
        raise CypherArgumentError(
            f"Cannot merge a relationship, because the node `{written_name(name)}` at one of its"
            " ends is null.",
            diagnostics=gql.NULL_END_NODE,
        )
    return ids


class MergeOperator(Operator):
    """MERGE of any pattern, which runs row by row."""

    __slots__ = ("actions", "blueprint", "bound", "each", "input", "match", "names", "path", "row")

    def __init__(
        self,
        input: Operator,
        match: Operator,
        blueprint: Blueprint,
        path: PathParts | None,
        actions: MergeActions,
        bound: tuple[str, ...],
        row: str,
        each: RowByRow | None = None,
    ) -> None:
        self.each = each
        self.input = input
        self.match = match
        self.row = row
        self.blueprint = blueprint
        self.path = path
        self.actions = actions
        self.bound = bound
        self.names = tuple(blueprint.kinds)

    def run(self, execution: Execution) -> Iterator[Chunk]:
        yield from self.rows(execution, consume(self.input, execution))

    def with_blueprint(self, blueprint: Blueprint) -> MergeOperator:
        """A copy that merges another blueprint, without ON CREATE and ON MATCH."""
        nothing = MergeActions(UpdateItems(()), UpdateItems(()))
        return MergeOperator(
            self.input, self.match, blueprint, self.path, nothing, self.bound, self.row
        )

    def rows(self, execution: Execution, chunks: list[Chunk]) -> Iterator[Chunk]:
        results: list[Chunk] = []
        for chunk in chunks:
            if self.each is not None:
                results.extend(self.each.run(execution, chunk, self._row))
                continue
            for row in range(chunk.length):
                execution.budget.check()
                results.extend(self._row(execution, chunk.slice(row, row + 1)))
        for start in range(0, len(results), execution.chunk_rows):
            part = results[start : start + execution.chunk_rows]
            yield from slices(concat_chunks(part), execution.chunk_rows)

    def _row(self, execution: Execution, row: Chunk) -> list[Chunk]:
        for name in self.bound:
            _bound_end(row, name)
        created: dict[str, Vector] = {}
        for source in self.sources():
            created.update(source.columns(row, execution))
        _refuse_unequal(created, "the pattern")
        argument = row.with_columns({self.row: Vector.of(Kind.INT, [0])})
        found = list(self.match.stream(execution.inner(argument, self.row)))
        if found:
            names = (*row.columns, *self.names, *((self.path[0],) if self.path else ()))
            matches = [_with_outer(c, row, names) for c in found]
            for match in matches:
                self.actions.on_match.run(execution, match)
            return matches
        step = writer_of(execution).new_step()
        made = self.blueprint.build(row, execution, step)
        step.note_merged()
        writer_of(execution).apply(step)
        if self.path is not None:
            made = made.with_columns({self.path[0]: _created_path(made, self.path)})
        self.actions.on_create.run(execution, made)
        return [made]

    def sources(self) -> Iterator[PropertySource]:
        """Yield the property expressions of the pattern's new nodes, then of its relationships."""
        for node in self.blueprint.nodes:
            yield node.properties
        for relationship in self.blueprint.relationships:
            yield relationship.properties


def _created_path(made: Chunk, path: PathParts) -> Vector:
    nodes = tuple(int(made.columns[name].data[0]) for name in path[1])
    relationships = tuple(int(made.columns[name].data[0]) for name in path[2])
    return Vector.objects([PathRef(nodes, relationships)])


def _with_outer(match: Chunk, row: Chunk, names: Sequence[str]) -> Chunk:
    """Select the columns ``names`` of a match, taking those that it lacks from the input row."""
    same = np.zeros(match.length, dtype=np.int64)
    columns = {
        name: match.columns[name] if name in match.columns else row.columns[name].take(same)
        for name in names
    }
    return Chunk(columns, match.length)
