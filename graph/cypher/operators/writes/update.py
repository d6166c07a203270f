"""SET and REMOVE. The result is as if all items were applied to one row before the next.

Independent rows run together, one item at a time. Rows conflict if one writes an entity that
another reads or writes. Conflicting rows run in *waves*. If all items write and read only one
variable, the k-th row of each entity runs in the k-th wave. In the rare other cases, each row is
its own wave. So ``SET n.count = n.count + 1`` counts every row, even if ``n`` repeats.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import compress
from typing import Any

import numpy as np

from rayft.graph.cypher.expressions.labels import rows_by_names
from rayft.graph.cypher.operators.base import (
    Execution,
    Operator,
    concat_chunks,
    slices,
)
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
from rayft.graph.values.vector import BoolArray, Chunk, IntArray, Kind, Vector

__all__ = ["UpdateItems", "UpdateOperator", "UpdateStep", "entity_reads", "share_entities"]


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

    def run(self, execution: Execution, chunk: Chunk) -> None:
        """Apply all items to the rows of a chunk."""
        if not self.steps or not chunk.length:
            return
        each_row = self.each_row or execution.context.may_hold_entities(self.parameters)
        for rows in _one_by_one(chunk.length) if each_row else self._waves(execution, chunk):
            execution.budget.check()
            self._apply(execution, chunk if rows is None else chunk.take(rows, len(rows)))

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
                for key, new in (map_of(value, execution.context.root) or {}).items():
                    if key in held and equals(held[key][row], new) is not True:
                        return False
        return True

    def _apply(self, execution: Execution, chunk: Chunk) -> None:
        writer = writer_of(execution)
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

    # ----------------------------------------------------------------- waves

    def _waves(self, execution: Execution, chunk: Chunk) -> Iterator[IntArray | None]:
        """Yield successive batches of rows that do not conflict. None means all rows."""
        subjects = {step.variable for step in self.steps}
        reads = entity_reads(chunk, frozenset().union(*(s.reads for s in self.steps)))
        alone = len(subjects) == 1 and None not in subjects
        if chunk.length == 1 or (alone and reads is not None and not reads):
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


def entity_reads(chunk: Chunk, names: frozenset[str]) -> frozenset[str] | None:
    """Return the columns among ``names`` that hold nodes or relationships.

    Returns None if a column may have entities inside other values, such as lists or maps.
    """
    entities: set[str] = set()
    for name in names:
        vector = chunk.columns[name]
        if vector.kind is Kind.NODE or vector.kind is Kind.RELATIONSHIP:
            entities.add(name)
        elif _holds_entities(vector):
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


def _holds_entities(vector: Vector) -> bool:
    """Whether a column has an entity at any depth. This does not unpack packed embeddings."""
    if isinstance(vector, MapVector) and vector.present is None:
        return any(map(_holds_entities, vector.fields))
    return vector.plain_size() == np.inf and has_references(boxed(vector))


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
    yield from np.split(
        np.argsort(occurrence, kind="stable"), np.bincount(occurrence).cumsum()[:-1]
    )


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
    counters = writer_of(execution).counters
    if counters.nodes_deleted or counters.relationships_deleted:
        # Property writes to entities that this statement has deleted are ignored, as in Neo4j.
        root = execution.context.root
        alive = root.nodes_alive(ids) if kind is Kind.NODE else root.relationships_alive(ids)
        if not alive.all() and step.action not in ("add_labels", "remove_labels"):
            rows = np.flatnonzero(alive)
            ids, chunk = ids[rows], chunk.take(rows, len(rows))
    if step.action in ("add_labels", "remove_labels"):
        if kind is not Kind.NODE:
            raise CypherTypeError(f"Only nodes have labels, but got a {kind_name(kind)}.")
        change = pending.add_label if step.action == "add_labels" else pending.remove_label
        for label in step.labels:
            change(ids, label)
        for label, rows in _named_rows(step, chunk, execution):
            change(ids[rows], label)
        return
    assert step.value is not None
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
            kept = np.flatnonzero(_last_of_each(ids))
            ids, vector = ids.take(kept), vector.take(kept)
            _remove_others(pending, kind, ids, [dict.fromkeys(vector.keys)] * len(ids), execution)
        for key, column in zip(vector.keys, vector.fields, strict=True):
            execution.budget.check()
            _set(pending, kind, ids, key, column)
        return
    maps = maps_of(vector, execution.context.root)
    if step.action == "replace":
        # If several rows replace the properties of the same entity, the last row wins.
        last = _last_of_each(ids)
        ids, maps = ids[last], list(compress(maps, last.tolist()))
        _remove_others(pending, kind, ids, maps, execution)
    for key, rows, column in columns_by_key(maps):
        _set(pending, kind, ids[rows], key, column)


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


def _last_of_each(ids: IntArray) -> BoolArray:
    """Return a mask that is true at the last occurrence of each id."""
    last = np.zeros(len(ids), dtype=np.bool_)
    _, first_from_end = np.unique(ids[::-1], return_index=True)
    last[len(ids) - 1 - first_from_end] = True
    return last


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
