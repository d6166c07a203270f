"""SET and REMOVE. The result is as if all items were applied to one row before the next.

Independent rows run together, one item at a time. Rows conflict if one writes an entity that
another reads or writes. Conflicting rows run in *waves*. If all items write and read only one
variable, the k-th row of each entity runs in the k-th wave. In the rare other cases, each row is
its own wave. So ``SET n.count = n.count + 1`` counts every row, even if ``n`` repeats.

A wave has the fixed cost of many rows. So the rows of small waves run in generated code instead.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from itertools import cycle, pairwise, repeat
from typing import Any

import numpy as np

from rayft.graph.cypher.expressions.labels import rows_by_names
from rayft.graph.cypher.operators.base import (
    Execution,
    Operator,
    concat_chunks,
    slices,
)
from rayft.graph.cypher.operators.writes.row_by_row import RowByRow
from rayft.graph.cypher.operators.writes.statement_writer import (
    columns_by_key,
    consume,
    kind_name,
    map_of,
    maps_of,
    stored,
    writer_of,
)
from rayft.graph.cypher.runtime.evaluation import Compiled
from rayft.graph.errors import CypherTypeError
from rayft.graph.storage.base.distinct import among, distinct
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.values.nested.structs import MapVector
from rayft.graph.values.references import (
    NodeRef,
    RelationshipRef,
    boxed,
    concat_values,
    has_references,
)
from rayft.graph.values.semantics import equals
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

__all__ = ["UpdateItems", "UpdateOperator", "UpdateStep", "entity_reads", "share_entities"]

# A wave of fewer rows takes longer on the operators than in generated code.
_WAVE_ROWS_MIN = 64  # drawn: 1..4
_LABEL_ACTIONS = ("add_labels", "remove_labels")


@dataclass(frozen=True, slots=True)
class UpdateStep:
    """One compiled item of SET or REMOVE.

    ``variable`` names the updated entity if the subject is just a variable. ``reads`` has the
    variables that the new value reads; their contents may depend on the graph.
    """

    action: str
    subject: Compiled
    variable: str | None
    key: str
    value: Compiled | None
    labels: tuple[str, ...]
    reads: frozenset[str]
    names: tuple[Compiled, ...] = ()  # expressions for dynamic labels or a dynamic property key
    # Whether the writes of the earlier items must be applied before this item is evaluated.
    looks: bool = True
    is_joined: bool = False  # whether it takes effect simultaneously with the previous item


@dataclass(frozen=True, slots=True)
class UpdateItems:
    """The items of one SET or REMOVE (or of ON CREATE, ON MATCH)."""

    steps: tuple[UpdateStep, ...]
    parameters: frozenset[str] = frozenset()  # the parameters that the items read
    each_row: bool = False  # whether a function may read entities that are not in its row
    reads_ends: bool = False  # whether a function reads the nodes of any relationship that it gets
    each: RowByRow | None = None  # runs the items as generated code
    variables: frozenset[str] = frozenset()  # all that the items mention
    # The variables that are read only as in ``row.key``, with those keys.
    fields: Mapping[str, frozenset[str]] = field(default_factory=dict)

    def run(self, execution: Execution, chunk: Chunk) -> None:
        """Apply all items to the rows of a chunk."""
        if not self.steps or not chunk.length:
            return
        is_left = None
        for rows in self._waves(execution, chunk):
            execution.budget.check()
            if rows is None:
                self._apply(execution, chunk)
                return
            is_left = np.ones(chunk.length, np.bool_) if is_left is None else is_left
            if len(rows) < _WAVE_ROWS_MIN and self.each is not None:  # no later wave is larger
                left = is_left.nonzero()[0]
                columns = {name: chunk.columns[name].take(left) for name in sorted(self.variables)}
                done = self.each.run_leading(execution, Chunk(columns, len(left)))
                if len(left := left[done:]):
                    replace(self, each=None).run(execution, chunk.take(left, len(left)))
                return
            self._apply(execution, chunk.take(rows, len(rows)))
            is_left[rows] = False

    def keeps(self, execution: Execution, chunk: Chunk, columns: dict[str, Vector]) -> bool:
        """Whether no ``+=`` item changes the properties (``columns``) that MERGE matches on."""
        for step in self.steps:
            if step.action != "merge" or not columns:
                continue
            assert step.value is not None
            held = {key: boxed(vector) for key, vector in columns.items()}
            maps = step.value.evaluate(chunk, execution.context)
            if isinstance(maps, MapVector):  # only these keys need to become objects
                if not (keys := tuple(key for key in maps.keys if key in held)):
                    continue
                maps = MapVector([*map(maps.get, keys)], keys, maps.present)
            for row, value in enumerate(boxed(maps)):
                new = map_of(value, execution.context.root) or {}
                for key, old in held.items():
                    if key in new and equals(old[row], new[key]) is not True:
                        return False
        return True

    def _apply(self, execution: Execution, chunk: Chunk) -> None:
        writer = writer_of(execution)
        if chunk.length > 1 and self._may_overwrite_each_other() and self._has_repeats(chunk):
            replaces = any(step.action == "replace" for step in self.steps)
            for part in [chunk] if replaces else slices(chunk, execution.chunk_rows):
                writer.update(_in_row_order(self.steps, part, execution))
            return
        pending, is_given = writer.new_step(), execution.context.may_hold_entities(self.parameters)
        for step in self.steps:
            if not pending.empty and (step.looks or (is_given and not step.is_joined)):
                writer.update(pending)
                pending = writer.new_step()
            subject = step.subject.evaluate(chunk, execution.context)
            for kind, rows, ids in _subjects(subject):
                part = chunk if rows is None else chunk.take(rows, len(rows))
                _add(step, kind, ids, part, execution, pending)
        writer.update(pending)

    def _may_overwrite_each_other(self) -> bool:
        """Whether the order of items and rows may matter for one property of an entity."""
        steps = [step for step in self.steps if step.action not in _LABEL_ACTIONS]
        if len(steps) == 1:
            return steps[0].action == "replace"
        return len({step.key for step in steps if step.action == "property"}) < len(steps)

    def _has_repeats(self, wave: Chunk) -> bool:
        """Whether a wave has an entity twice. Its items then have one subject, and read none."""
        subjects = _subjects(wave.columns[str(self.steps[0].variable)])
        return any(len(distinct(ids)) < len(ids) for _, _, ids in subjects)

    # ----------------------------------------------------------------- waves

    def _waves(self, execution: Execution, chunk: Chunk) -> Iterator[IntArray | None]:
        """Yield successive batches of rows that do not conflict. None means all rows."""
        if chunk.length == 1:
            yield None
            return
        if self.each_row or execution.context.may_hold_entities(self.parameters):
            yield from _one_by_one(chunk.length)
            return
        subjects = {step.variable for step in self.steps}
        reads = entity_reads(chunk, frozenset().union(*(s.reads for s in self.steps)), self.fields)
        alone = len(subjects) == 1 and None not in subjects
        if alone and reads is not None and not reads:
            yield None
            return
        if reads is None or None in subjects:
            yield from _one_by_one(chunk.length)
            return
        written = [chunk.columns[name] for name in sorted(s for s in subjects if s is not None)]
        read = [chunk.columns[name] for name in sorted(reads)]
        if self.reads_ends and _has_kind(read, Kind.RELATIONSHIP) and _has_kind(written, Kind.NODE):
            yield from _one_by_one(chunk.length)
        elif not _conflict(written, read):
            yield None
        elif alone and reads <= subjects:
            yield from _by_occurrence(written[0])
        else:
            yield from _one_by_one(chunk.length)


def _has_kind(vectors: list[Vector], kind: Kind) -> bool:
    return any(vector.kind is kind for vector in vectors)


def _one_by_one(length: int) -> Iterator[IntArray]:
    for row in range(length):
        yield np.array((row,), dtype=np.int64)


def entity_reads(
    chunk: Chunk, names: frozenset[str], fields: Mapping[str, frozenset[str]] | None = None
) -> frozenset[str] | None:
    """Return the columns among ``names`` that hold nodes or relationships.

    Returns None if a column may have entities inside other values, such as lists or maps. Of a
    column of maps that is named in ``fields``, only those keys count.
    """
    entities: set[str] = set()
    for name in names:
        vector = chunk.columns[name]
        if vector.kind is Kind.NODE or vector.kind is Kind.RELATIONSHIP:
            entities.add(name)
        elif _holds_entities(vector, fields.get(name) if fields else None):
            return None
    return frozenset(entities)


def share_entities(chunk: Chunk, reads: frozenset[str], names: frozenset[str]) -> bool:
    """Whether one row may read, in its columns ``reads``, an entity in another row's ``names``."""
    if (read := entity_reads(chunk, reads)) == frozenset():
        return False
    written = entity_reads(chunk, names)
    if read is None or written is None:
        return True
    return _conflict([chunk.columns[name] for name in written], [])


def _holds_entities(vector: Vector, keys: frozenset[str] | None = None) -> bool:
    """Whether a column has an entity at any depth. This does not unpack packed embeddings."""
    if isinstance(vector, MapVector) and vector.present is None:
        return any(map(_holds_entities, vector.fields))
    if vector.plain_size() != np.inf:
        return False
    values = boxed(vector)
    if keys is not None and set(map(type, values)) == {dict}:
        return any(has_references([*map(dict.get, values, repeat(key))]) for key in keys)
    return has_references(values)


def _conflict(written: list[Vector], read: list[Vector]) -> bool:
    """Whether an entity that one row writes may be read or written by another row."""
    entities: list[IntArray] = []
    rows_of: list[IntArray] = []
    for vector in (*written, *read):
        if vector.kind is not Kind.NODE and vector.kind is not Kind.RELATIONSHIP:
            return True
        rows = np.arange(len(vector), dtype=np.int64)
        # Nodes and relationships of equal id are told apart by the lowest bit.
        codes = vector.data * 2 + (vector.kind is Kind.RELATIONSHIP)
        if vector.valid is not None:
            rows, codes = rows[vector.valid], codes[vector.valid]
        entities.append(codes)
        rows_of.append(rows)
    codes = np.concatenate(entities)
    order = np.argsort(codes, kind="stable")
    codes, rows = codes[order], np.concatenate(rows_of)[order]
    in_several_rows = codes[1:][(codes[1:] == codes[:-1]) & (rows[1:] != rows[:-1])]
    return bool(among(np.concatenate(entities[: len(written)]), distinct(in_several_rows)).any())


def _by_occurrence(vector: Vector) -> Iterator[IntArray]:
    """Split row indexes into waves: each entity's first occurrence, then its second, and so on."""
    order = np.argsort(vector.data, kind="stable")
    ids = vector.data[order]
    starts = np.flatnonzero(np.concatenate(((True,), ids[1:] != ids[:-1])))
    lengths = np.diff(np.concatenate((starts, (len(ids),))))
    occurrence = np.empty(len(ids), dtype=np.int64)
    occurrence[order] = np.arange(len(ids)) - np.repeat(starts, lengths)
    rows = np.argsort(occurrence, kind="stable")
    for start, stop in pairwise([0, *np.bincount(occurrence).cumsum().tolist()]):
        yield rows[start:stop]


# --------------------------------------------------------------------------- one item


def _subjects(vector: Vector) -> Iterator[tuple[Kind, IntArray | None, IntArray]]:
    """Yield (kind, rows, ids) of the entities to update, without nulls. None means all rows."""
    if vector.kind is Kind.NODE or vector.kind is Kind.RELATIONSHIP:
        if vector.valid is None:
            yield vector.kind, None, vector.data
        else:
            rows = np.flatnonzero(vector.valid)
            yield vector.kind, rows, vector.data[rows]
        return
    found: dict[Kind, tuple[list[int], list[int]]] = {}
    for row, value in enumerate(vector.to_list()):
        if value is None:
            continue
        if type(value) is NodeRef:
            kind = Kind.NODE
        elif type(value) is RelationshipRef:
            kind = Kind.RELATIONSHIP
        else:
            raise CypherTypeError(
                f"Only nodes and relationships have properties to set, but got {value!r}."
            )
        rows_ids = found.setdefault(kind, ([], []))
        rows_ids[0].append(row)
        rows_ids[1].append(value.id)
    for kind, (rows_found, ids) in found.items():
        yield kind, np.array(rows_found, dtype=np.int64), np.array(ids, dtype=np.int64)


def _add(
    step: UpdateStep,
    kind: Kind,
    ids: IntArray,
    chunk: Chunk,
    execution: Execution,
    pending: WriteSet,
) -> None:
    """Add one item's writes to ``pending``. ``ids`` has the entity to update for each row."""
    if step.action in _LABEL_ACTIONS:
        if kind is not Kind.NODE:
            raise CypherTypeError(f"Only nodes have labels, but got a {kind_name(kind)}.")
        change = pending.add_label if step.action == "add_labels" else pending.remove_label
        for label in step.labels:
            change(ids, label)
        for label, rows in _named_rows(step, chunk, execution):
            change(ids[rows], label)
        return
    assert step.value is not None
    ids, chunk = _without_deleted(kind, ids, chunk, execution)
    vector = _values(step.value, chunk, execution)
    if step.action == "dynamic_property":
        for key, rows in _named_rows(step, chunk, execution):
            _set(pending, kind, ids[rows], key, vector.take(rows))
        return
    if step.action == "property":
        _set(pending, kind, ids, step.key, vector)
        return
    if isinstance(vector, MapVector) and not vector.null_mask().any():
        if step.action == "replace":
            _remove_others(pending, kind, ids, [dict.fromkeys(vector.keys)] * len(ids), execution)
        for key, column in zip(vector.keys, vector.fields, strict=True):
            execution.budget.check()
            _set(pending, kind, ids, key, column)
        return
    maps = maps_of(vector, execution.context.root)
    if step.action == "replace":
        _remove_others(pending, kind, ids, maps, execution)
    for key, rows, column in columns_by_key(maps):
        _set(pending, kind, ids[rows], key, column)


def _without_deleted(
    kind: Kind, ids: IntArray, chunk: Chunk, execution: Execution
) -> tuple[IntArray, Chunk]:
    """Drop the rows of entities that the statement has deleted. Neo4j ignores such writes, too."""
    counters, root = writer_of(execution).counters, execution.context.root
    if counters.nodes_deleted or counters.relationships_deleted:
        alive = root.nodes_alive(ids) if kind is Kind.NODE else root.relationships_alive(ids)
        if len(rows := np.flatnonzero(alive)) < len(ids):
            return ids[rows], chunk.take(rows, len(rows))
    return ids, chunk


def _in_row_order(steps: tuple[UpdateStep, ...], chunk: Chunk, execution: Execution) -> WriteSet:
    """Return the writes of items with one subject. A key's values are ordered by row and item."""
    execution.budget.check()
    pending = writer_of(execution).new_step()
    setting = [step for step in steps if step.action not in _LABEL_ACTIONS]
    for kind, rows, all_ids in _subjects(steps[0].subject.evaluate(chunk, execution.context)):
        part = chunk if rows is None else chunk.take(rows, len(rows))
        for step in steps:
            if step.action in _LABEL_ACTIONS:
                _add(step, kind, all_ids, part, execution, pending)
        ids, part = _without_deleted(kind, all_ids, part, execution)
        by_item = [_maps(step, part, execution) for step in setting]
        maps = [values for row in zip(*by_item, strict=True) for values in row]
        owners = ids.repeat(len(setting))
        if any(replaces := [step.action == "replace" for step in setting]):
            changes = zip(owners.tolist(), cycle(replaces), maps)
            net = _net_changes(changes, _keys_by_entity(kind, distinct(ids), execution), execution)
            owners, maps = np.fromiter(net, np.int64), [*net.values()]
        for key, places, column in columns_by_key(maps):
            _set(pending, kind, owners[places], key, column)
    return pending


def _net_changes(
    changes: Iterator[tuple[int, bool, Mapping[str, Any]]],
    stored_keys: dict[int, dict[str, Any]],
    execution: Execution,
) -> dict[int, dict[str, Any]]:
    """Fold changes (entity, whether it replaces all, values) into one map for each entity.

    A value that a later row replaces is counted, but not written, so it need not be storable.
    """
    net: dict[int, dict[str, Any]] = defaultdict(dict)
    keys = defaultdict(set, {owner: set(some) for owner, some in stored_keys.items()})
    count = 0
    for number, (owner, replaces, values) in enumerate(changes):
        if number % execution.chunk_rows == 0:
            execution.budget.check()
        written = {key for key, value in values.items() if value is not None}
        kept = set() if replaces else keys[owner].difference(values)
        count += len(written | keys[owner]) - len(kept)
        keys[owner] = kept | written
        net[owner] = {**(stored_keys if replaces else net)[owner], **values}
    # Applying the result counts each key that an entity has before or afterwards.
    count -= sum(len(keys[owner].union(stored_keys[owner])) for owner in net)
    writer_of(execution).counters.properties_set += count
    return net


def _keys_by_entity(kind: Kind, ids: IntArray, execution: Execution) -> dict[int, dict[str, Any]]:
    held: dict[int, dict[str, Any]] = defaultdict(dict)
    for key, rows in execution.context.root.keys_held(ids, of_nodes=kind is Kind.NODE):
        for owner in ids[rows].tolist():
            held[owner][key] = None
    return held


def _maps(step: UpdateStep, chunk: Chunk, execution: Execution) -> list[Mapping[str, Any]]:
    """Evaluate an item to a map of the properties that it sets, for each row."""
    assert step.value is not None
    vector = _values(step.value, chunk, execution)
    if step.action in ("merge", "replace"):
        return maps_of(vector, execution.context.root)
    keys = np.full(chunk.length, step.key, object)
    for key, rows in _named_rows(step, chunk, execution):
        keys[rows] = key
    return [{key: value} for key, value in zip(keys.tolist(), boxed(vector), strict=True)]


def _values(value: Compiled, chunk: Chunk, execution: Execution) -> Vector:
    """Evaluate an item's value for all rows, in slices between which other threads run."""
    if chunk.length <= execution.chunk_rows:
        return value.evaluate(chunk, execution.context)
    parts = []
    for part in slices(chunk, execution.chunk_rows):
        execution.budget.check()
        parts.append(value.evaluate(part, execution.context))
    return concat_values(parts)


def _named_rows(
    step: UpdateStep, chunk: Chunk, execution: Execution
) -> Iterator[tuple[str, IntArray]]:
    """Yield each dynamic label or property key, with the rows that name it."""
    for name in step.names:
        values = boxed(name.evaluate(chunk, execution.context))
        if step.action == "dynamic_property" and any(isinstance(v, list) for v in values):
            raise CypherTypeError("The name of a property must be a String, but was a List.")
        for names, rows in rows_by_names(values).items():
            for each in names:
                execution.budget.check()
                yield each, rows


def _set(pending: WriteSet, kind: Kind, ids: IntArray, key: str, vector: Vector) -> None:
    vector = stored(vector)
    if kind is Kind.NODE:
        pending.set_node_property(ids, key, vector)
    else:
        pending.set_relationship_property(ids, key, vector)


def _remove_others(
    pending: WriteSet,
    kind: Kind,
    ids: IntArray,
    maps: list[Mapping[str, Any]],
    execution: Execution,
) -> None:
    """For ``SET n = map``, remove each entity's properties that are missing from its map."""
    for key, rows in execution.context.root.keys_held(ids, of_nodes=kind is Kind.NODE):
        removed = [row for row in rows.tolist() if key not in maps[row]]
        if removed:
            _set(pending, kind, ids[removed], key, Vector.nulls(Kind.OBJECT, len(removed)))


class UpdateOperator(Operator):
    """SET and REMOVE for every row of the input."""

    __slots__ = ("input", "items")

    def __init__(self, input: Operator, items: UpdateItems) -> None:
        self.input = input
        self.items = items

    def run(self, execution: Execution) -> Iterator[Chunk]:
        chunks = consume(self.input, execution)
        if not chunks:
            return
        # Run all rows as one chunk, which needs the fewest write sets.
        rows = concat_chunks(chunks)
        self.items.run(execution, rows)
        yield from slices(rows, execution.chunk_rows)
