"""MERGE: find the pattern, or create it, and then apply ON MATCH or ON CREATE.

Three patterns, which are nearly all of those used in imports, can take a batch: one node, one
relationship between bound nodes, and one relationship with one new node. A row can match what an
earlier row has created only if it asks for the same: equal values, the same names and the same
bound nodes. So a batch looks up all rows, creates what is missing once for each such key, and lets
the other rows of that key match it. The log of the batch shows whether anything else interferes.

For ``UNWIND [1, 2, 1] AS id MERGE (:User {id: id})`` on an empty graph, the first two rows create a
node each, and the third matches the node of the first.

A *batch* is a set of rows that are written together. Its *log* records its reads and writes.
``OutOfOrderError`` says that the result could differ from running the rows one by one; the batch is
then undone, and they do run one by one (``batches.py``). ``plan.fast`` names the pattern as "node",
"relationship" or "neighbour", and is empty for any other pattern.
"""

import sys
from collections.abc import Hashable, Iterable, Iterator
from contextlib import contextmanager
from typing import Any

import numpy as np

from rayft.graph import gql
from rayft.graph.cypher import plan as p
from rayft.graph.cypher.expressions.basic import has_nulls
from rayft.graph.cypher.expressions.labels import given_names, rows_by_names
from rayft.graph.cypher.operators.base import (
    Execution,
    Operator,
    concat_chunks,
    entity_ids,
    pick,
    slices,
    with_row_numbers,
)
from rayft.graph.cypher.operators.expand import DIRECTIONS
from rayft.graph.cypher.operators.writes.batches import BatchRows, unrecorded
from rayft.graph.cypher.operators.writes.clause import WriteOperator
from rayft.graph.cypher.operators.writes.create import CreationTemplate, one_type
from rayft.graph.cypher.operators.writes.merge_lookups import (
    index_for,
    matching_neighbours,
    matching_nodes,
    matching_relationships,
    shares_hubs,
    value_keys,
)
from rayft.graph.cypher.operators.writes.statement_writer import consume, writer_of
from rayft.graph.cypher.plan.walk import steps_of
from rayft.graph.cypher.syntax.variables import written_name
from rayft.graph.errors import CypherArgumentError
from rayft.graph.storage.base.nested_values import has_null_inside
from rayft.graph.storage.read_dependencies import Identity, Match, ReadDependency
from rayft.graph.storage.reading.accesses import LABEL, Access, Action, OutOfOrderError
from rayft.graph.storage.reading.recorded import searches_for
from rayft.graph.storage.schema import NODE, RELATIONSHIP
from rayft.graph.values.references import PathRef, boxed
from rayft.graph.values.vector import BoolArray, Chunk, IntArray, Kind, Vector

SEMANTIC_ERROR = "Neo.ClientError.Statement.SemanticError"
# The memory per row of the keys, tables and lists of a batched MERGE.
_ROW_BYTES = 850
_NO_IDS: IntArray = np.empty(0, dtype=np.int64)
_EXACT = (Kind.BOOL, Kind.INT, Kind.STRING)
_NAMES = {"node": "a node", "relationship": "a relationship"}

# The properties that rows ask for: a chunk for each node, and then each relationship, to create.
_Values = list[Chunk]
# Existing matches: the input row of each, and a column of ids for each new pattern variable. The
# last item has further columns that belong to a row's key.
_Found = tuple[IntArray, dict[str, IntArray], list[Vector]]


class MergeOperator(WriteOperator, kw_only=True):
    """MERGE. ``actions`` are the operators of ON CREATE and ON MATCH, if it has them.

    ``match`` is the plan that finds the pattern, and ``blueprint`` describes what to create.
    """

    plan: p.Merge
    match: Operator
    blueprint: CreationTemplate
    actions: tuple[WriteOperator | None, WriteOperator | None]

    def write_rows(self, execution: Execution, rows: Chunk) -> Iterable[Chunk]:
        if rows.length > 1 and not self.plan.fast:
            raise OutOfOrderError
        # Evaluate the pattern's properties, then find or create the pattern for each row.
        values = self._values(BatchRows(execution, rows).reading(execution), rows)
        mark = self._mark(values)
        with _searching(execution, (each._replace(merge=mark) for each in self._searches(values))):
            joined, created = self._joined(unrecorded(execution), rows, values, mark)
        if execution.budget.read_dependencies is not None:
            for dependency in self._read_dependencies(execution, joined, created, values):
                execution.budget.add_read_dependency(dependency)
        if self.plan.path is not None:
            joined = joined.with_columns({self.plan.path[0]: _paths(joined, *self.plan.path[1:])})
        # Run ON CREATE for the rows that created the pattern, and ON MATCH for the others.
        for action, mask in zip(self.actions, (created, ~created), strict=True):
            if action is not None and len(places := mask.nonzero()[0]):
                action.write(execution, joined.take(places, len(places)))
        return [joined]

    def _read_dependencies(
        self, execution: Execution, joined: Chunk, created: BoolArray, values: _Values
    ) -> Iterator[ReadDependency]:
        """Yield what this MERGE relied on without changing it, which a revert must respect.

        A ``Match`` names the existing entities that rows have found. An ``Identity`` names the
        labels and keys, or the type, by which rows looked for an entity that they then created.
        """
        nodes = self.blueprint.nodes
        relationships = self.blueprint.relationships
        for node, wanted in zip(nodes, values, strict=False):
            groups: dict[tuple[str, ...], IntArray] = {node.labels: np.arange(joined.length)}
            if node.names:
                groups = rows_by_names(node.labels_of(joined, unrecorded(execution)))
            for labels, rows in groups.items():
                is_matched = ~created[rows]
                matched_rows = rows[is_matched]
                matched_ids = joined.columns[node.variable].data[matched_rows]
                if len(matched_ids):
                    yield Match(True, labels, tuple(wanted.columns), matched_ids)
                if len(matched_ids) < len(rows) and not relationships:
                    yield Identity(True, labels, tuple(wanted.columns))
        for link, wanted in zip(relationships, values[len(nodes) :], strict=True):
            if len(matched_ids := joined.columns[link.variable].data[~created]):
                yield Match(False, (), tuple(wanted.columns), matched_ids)
            if len(matched_ids) < len(created) and self.plan.undirected:
                yield Identity(False, (link.type,))

    def _values(self, execution: Execution, rows: Chunk) -> _Values:
        """Evaluate the pattern for all rows. Raises for null or NaN."""
        for name in self.plan.bound:
            _bound_end(rows, name)
        values = []
        for properties in self.blueprint.properties():
            columns = properties.columns(rows, execution)
            _refuse_unequal(columns, _NAMES.get(self.plan.fast, "the pattern"))
            values.append(Chunk(columns, rows.length))
        if writer_of(execution).batch is not None:  # so that the log has what these read
            for expression in self.blueprint.dynamic_names():
                expression.evaluate(rows, execution.context)
        return values

    def _mark(self, values: _Values) -> Hashable:
        """Return the tag of this MERGE in the batch's log (``Access.merge``), or None.

        The tag consists of the node's labels and property keys. There is none if it matters which
        row creates the node: if the MERGE has ON CREATE or ON MATCH, for example, or if equal
        values can differ, as 1 and 1.0 do. Equal integers, strings and booleans are identical.
        """
        if self.plan.fast != "node" or self.plan.named or any(self.actions):
            return None
        is_exact = all(vector.kind in _EXACT for vector in values[0].columns.values())
        return (self.blueprint.nodes[0].labels, *sorted(values[0].columns)) if is_exact else None

    def _searches(self, values: _Values) -> Iterator[Access]:
        """Yield the reads that decide whether a row finds the pattern."""
        nodes = self.blueprint.nodes
        relationships = self.blueprint.relationships
        for node, wanted in zip(nodes, values, strict=False):
            for label in node.labels or (None,):
                yield from searches_for(NODE, label, wanted.columns)
            if node.names:
                yield Access(Action.SEARCH, LABEL, None)
        for link, wanted in zip(relationships, values[len(nodes) :], strict=True):
            yield from searches_for(RELATIONSHIP, link.type or None, wanted.columns)

    def _joined(
        self, execution: Execution, rows: Chunk, values: _Values, mark: Hashable
    ) -> tuple[Chunk, BoolArray]:
        """Join each row with its matches, or with the entities that it creates.

        Also returns a mask of the output rows that created the pattern.

        Many rows are processed in parts, because each row makes several Python objects, and freeing
        those blocks other threads. A node without an index is an exception, since each part would
        scan the whole label.
        """
        size = execution.chunk_rows
        root = execution.context.root
        if self.plan.fast == "node":
            labels = self.blueprint.nodes[0].labels
            size = size if index_for(root, labels, values[0].columns) else sys.maxsize
        finders = {
            "node": self._nodes,
            "relationship": self._relationships,
            "neighbour": self._neighbours,
        }
        find = finders.get(self.plan.fast)
        parts = []
        for some, *wanted in zip(*[slices(each, size) for each in (rows, *values)], strict=True):
            execution.budget.check()
            with execution.budget.reserving(_ROW_BYTES * some.length):
                places, ids, keys = (find or self._matches)(execution, some, wanted)
                keys += [vector for each in wanted for vector in each.columns.values()]
                parts.append(_completed(execution, some, self.blueprint, (places, ids, keys), mark))
        return concat_chunks([part for part, _ in parts]), np.concatenate([m for _, m in parts])

    def _matches(self, execution: Execution, rows: Chunk, values: _Values) -> _Found:
        """Find any pattern, by its plan."""
        row = self.plan.row
        argument = with_row_numbers(rows, row)
        matches = consume(self.match, execution.inner(argument, row))
        ids = {
            name: np.concatenate([_NO_IDS, *(match.columns[name].data for match in matches)])
            for name in (row, *self.blueprint.kinds)
        }
        ends = [Vector(Kind.INT, _bound_end(rows, name)) for name in self.plan.bound]
        return ids.pop(row), ids, ends

    def _neighbours(self, execution: Execution, rows: Chunk, values: _Values) -> _Found:
        """Find the pattern by its plan, unless that would expand the same hubs for many rows."""
        first = next(iter(steps_of(self.plan.match)), None)  # a plan in stages has no steps
        if not isinstance(first, p.Expand) or self.plan.bound != (first.source,):
            return self._matches(execution, rows, values)
        node = self.blueprint.nodes[0]
        link = self.blueprint.relationships[0]
        hubs = _bound_end(rows, first.source)
        way = DIRECTIONS[first.direction], link.type
        if not shares_hubs(execution.context.root, hubs, *way):
            return self._matches(execution, rows, values)
        places, links, ends = matching_neighbours(execution, hubs, way, node.labels, values)
        return places, {node.variable: ends, link.variable: links}, [Vector(Kind.INT, hubs)]

    def _nodes(self, execution: Execution, rows: Chunk, values: _Values) -> _Found:
        """Find the matches of a single node. Rows with dynamic labels are grouped by those."""
        node, (wanted,) = self.blueprint.nodes[0], values
        if not node.names:
            places, ids = matching_nodes(execution, node.labels, wanted)
            return places, {node.variable: ids}, []
        groups = rows_by_names(node.labels_of(rows, execution))
        # A row could match the new node of a row whose labels include its own.
        if len({*map(len, groups)}) > 1 or len({*map(frozenset, groups)}) < len(groups):
            raise OutOfOrderError
        group_numbers = np.empty(rows.length, np.int64)
        pairs = []
        for number, (labels, group_rows) in enumerate(groups.items()):
            execution.budget.check()
            group_numbers[group_rows] = number
            places, ids = matching_nodes(
                execution, labels, wanted.take(group_rows, len(group_rows))
            )
            pairs.append((group_rows[places], ids))
        places, ids = map(np.concatenate, zip(*pairs, strict=True))
        return places, {node.variable: ids}, [Vector(Kind.INT, group_numbers)]

    def _relationships(self, execution: Execution, rows: Chunk, values: _Values) -> _Found:
        """Find the matches of a single relationship between two bound nodes."""
        new = self.blueprint.relationships[0]
        keys = []
        ends = _bound_end(rows, new.source), _bound_end(rows, new.target)
        types: str | list[str] = new.type
        if new.name is not None:
            names = boxed(new.name.evaluate(rows, execution.context))
            types = [n if type(n) is str and n else one_type(given_names(n)) for n in names]
            keys.append(Vector.objects(types, Kind.STRING))
        direction = "both" if self.plan.undirected else "out"
        places, ids = matching_relationships(execution, ends, direction, types, values[0].columns)
        if self.plan.undirected:
            ends = np.minimum(*ends), np.maximum(*ends)
        return places, {new.variable: ids}, keys + [Vector(Kind.INT, end) for end in ends]


@contextmanager
def _searching(execution: Execution, searches: Iterable[Access]) -> Iterator[None]:
    """Enter the reads ``searches`` of a MERGE into the batch's log, around a ``with`` block.

    They are checked against earlier writes before the block, but are appended only after it. So
    they do not conflict with the block's own creations, which its rows match by their keys.
    """
    if (log := writer_of(execution).batch) is None:
        yield
        return
    listed = [*searches]
    if any(map(log.conflicts_with, listed)):
        raise log.refuse()
    yield
    for search in listed:
        log.append(search)


def _completed(
    execution: Execution, chunk: Chunk, blueprint: CreationTemplate, found: _Found, mark: Hashable
) -> tuple[Chunk, BoolArray]:
    """Create the entities that were not found, and join each row with its entities.

    Also returns which rows created theirs. Among rows with the same key, the first creates the
    entity and the others match it.
    """
    rows, columns, keys = found
    created = np.zeros(len(rows), dtype=np.bool_)
    missing = (np.bincount(rows, minlength=chunk.length) == 0).nonzero()[0]
    if len(missing):
        first_row_by_key: dict[Any, int] = {}
        key_columns = [value_keys(vector.take(missing)) for vector in keys] or [[0] * len(missing)]
        if len(missing) > 1 and any(None in each for each in key_columns):
            raise OutOfOrderError  # a list with a NaN matches no other row's
        row_keys = key_columns[0] if len(key_columns) == 1 else zip(*key_columns, strict=True)
        # For each row without a match, ``creators`` has the first such row with the same key.
        creators = np.fromiter(
            map(first_row_by_key.setdefault, row_keys, missing.tolist()), np.int64
        )
        creating = missing[creators == missing]
        step = writer_of(execution).new_step()
        new_columns = blueprint.build(chunk.take(creating, len(creating)), execution, step).columns
        step.note_merged()
        writer_of(execution).apply(step, merge=mark)
        places = creating.searchsorted(creators)
        columns = {
            n: np.concatenate((ids, new_columns[n].data[places])) for n, ids in columns.items()
        }
        rows = np.concatenate((rows, missing))
        created = np.concatenate((created, creators == missing))
    order = rows.argsort(kind="stable")
    added = {name: Vector(kind, columns[name][order]) for name, kind in blueprint.kinds.items()}
    is_one_each = len(rows) == chunk.length
    joined = chunk.with_columns(added) if is_one_each else pick(chunk, rows[order], added)
    return joined, created[order]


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


def _bound_end(chunk: Chunk, name: str) -> IntArray:
    """The node ids in the column ``name``. Raises ``CypherArgumentError`` for a null."""
    ids, valid = entity_ids(chunk.columns[name], Kind.NODE)
    if valid is not None and not valid.all():
        raise CypherArgumentError(
            f"Cannot merge a relationship, because the node `{written_name(name)}` at one of its"
            " ends is null.",
            diagnostics=gql.NULL_END_NODE,
        )
    return ids


def _paths(rows: Chunk, nodes: tuple[str, ...], relationships: tuple[str, ...]) -> Vector:
    """Build the path of ``MERGE p = ...`` for each row, from the columns of its elements."""
    columns = [_bound_end(rows, name) for name in nodes]
    columns += [rows.columns[name].data for name in relationships]
    along = zip(*[column.tolist() for column in columns], strict=True)
    return Vector.objects([PathRef(ids[: len(nodes)], ids[len(nodes) :]) for ids in along])
