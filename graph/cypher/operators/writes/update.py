"""SET and REMOVE, which apply their items in order.

Consecutive assignments to one entity's properties happen at once, as in Neo4j: ``SET p.a = p.b,
p.b = p.a`` swaps the two. Any other item sees what the items before it have written.

An *item* is one comma-separated part of the clause. Its *subject* is the entity that it changes.

A *batch* is many rows that are written together (``batches.py``). While one runs, ``writer.batch``
is the log of its reads and writes, which detects rows that depend on each other. Otherwise it is
None. If an entity occurs in several rows of a batch, ``SET n.count = n.count + 1`` is computed in
rounds called *waves*: first for each entity's first row, then for its second (``waves.py``).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Any

import numpy as np

from rayft.graph.cypher.expressions.labels import rows_by_names
from rayft.graph.cypher.operators.base import Execution, slices
from rayft.graph.cypher.operators.writes.batches import SPACES, BatchRows
from rayft.graph.cypher.operators.writes.clause import WriteOperator
from rayft.graph.cypher.operators.writes.statement_writer import (
    columns_by_key,
    maps_of,
    stored,
    writer_of,
)
from rayft.graph.cypher.operators.writes.waves import named_values_in_waves, values_in_waves
from rayft.graph.cypher.runtime.evaluation import Compiled
from rayft.graph.errors import CypherTypeError
from rayft.graph.storage.base.names import PROVENANCE_KEYS
from rayft.graph.storage.read_dependencies import replaced_properties
from rayft.graph.storage.reading.accesses import Access, Action
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.values.nested.structs import MapVector
from rayft.graph.values.references import NodeRef, RelationshipRef, boxed, concat_values
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

_LABEL_ACTIONS = ("add_labels", "remove_labels")
_KINDS: dict[type, Kind] = {NodeRef: Kind.NODE, RelationshipRef: Kind.RELATIONSHIP}


@dataclass(frozen=True, slots=True)
class UpdateStep:
    """One compiled item of SET or REMOVE, without its subject (see ``plan.UpdateItem``).

    ``action`` is "property" (``n.key = value``), "dynamic_property" (``n[key] = value``), "replace"
    (``n = map``), "add_labels" or "remove_labels". Any other action is ``n += map``.
    """

    action: str
    key: str
    value: Compiled | Vector | None  # a vector has each row's value, from ``_in_waves``
    labels: tuple[str, ...]
    names: tuple[Compiled, ...]  # expressions for dynamic labels or a dynamic property key


@dataclass(frozen=True, slots=True)
class UpdateGroup:
    """Items with one subject, whose values are all computed before any is written."""

    subject: Compiled
    steps: tuple[UpdateStep, ...]
    # The name of the subject's variable if the items read a property that they also assign: "n" for
    # ``SET n.count = n.count + 1``. Otherwise None. Such items may need waves.
    accumulates: str | None = None
    # Set if the only assignment has a computed key and reads its own old value, as in
    # ``SET n[key] = n[key] + 1``. It is the right-hand side, compiled to read the column
    # ``waves.OLD_VALUE`` in place of ``n[key]``, so that each wave can supply the previous result.
    from_old_value: Compiled | None = None


class UpdateOperator(WriteOperator, kw_only=True):
    """SET and REMOVE, and the ON CREATE and ON MATCH of a MERGE."""

    groups: tuple[UpdateGroup, ...]
    gives_rows: bool = False

    def write_rows(self, execution: Execution, rows: Chunk) -> Iterable[Chunk]:
        writer = writer_of(execution)
        # In a batch, ``batch_rows`` tells the log which row accesses which entity, and expressions
        # that are evaluated with ``recording`` enter their reads there.
        batch_rows = BatchRows(execution, rows)
        recording = batch_rows.reading(execution)
        for group in self.groups:
            subject = group.subject.evaluate(rows, recording.context)
            steps = group.steps if writer.batch is None else _in_waves(group, recording, rows)
            for kind, places, ids in _subjects(subject):
                part = rows if places is None else rows.take(places, len(places))
                pending = writer.new_step()
                entities = batch_rows.entities(ids, part)
                # ``SET n = map`` reads which properties n has, in order to remove the others.
                if writer.batch is not None and group.steps[0].action == "replace":
                    writer.batch.add(Access(Action.READ, SPACES[kind], None, entities))
                for step in steps:
                    _add(step, kind, ids, part, recording, pending)
                writer.update(pending, entities)
        return ()


def _in_waves(group: UpdateGroup, execution: Execution, rows: Chunk) -> Iterable[UpdateStep]:
    """Return the steps of a batch, with their values computed in waves if that is needed.

    A value from waves is a vector with an element for each of ``rows``. It stays aligned with the
    rows that ``_add`` writes, because ``waves.py`` returns None wherever ``_subjects`` or
    ``_without_deleted`` would drop or split rows: for null, deleted or mixed subjects.
    """
    if group.from_old_value is not None:
        # The steps after the one assignment can only add or remove labels.
        first, *labellings = group.steps
        subject = group.subject.evaluate(rows, execution.context)
        new = named_values_in_waves(execution, rows, subject, first.names[0], group.from_old_value)
        return group.steps if new is None else [replace(first, value=new), *labellings]
    values = {step.key: step.value for step in group.steps if isinstance(step.value, Compiled)}
    computed = group.accumulates and values_in_waves(execution, rows, group.accumulates, values)
    if not computed:
        return group.steps
    return [replace(step, value=computed[step.key]) if step.value else step for step in group.steps]


def _subjects(vector: Vector) -> Iterator[tuple[Kind, IntArray | None, IntArray]]:
    """Yield (kind, rows, ids) of the entities to update, without nulls. None means all rows."""
    if vector.kind is Kind.NODE or vector.kind is Kind.RELATIONSHIP:
        if vector.valid is None:
            yield vector.kind, None, vector.data
        else:
            rows = np.flatnonzero(vector.valid)
            yield vector.kind, rows, vector.data[rows]
        return
    values = vector.to_list()
    rows_by_kind: dict[Kind, list[int]] = {}
    for row, value in enumerate(values):
        if type(value) in _KINDS:
            rows_by_kind.setdefault(_KINDS[type(value)], []).append(row)
        elif value is not None:
            raise CypherTypeError(
                f"Only nodes and relationships have properties to set, but got {value!r}."
            )
    for kind, places in rows_by_kind.items():
        yield kind, np.array(places), np.array([values[row].id for row in places], dtype=np.int64)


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
            raise CypherTypeError("Only nodes have labels, but got a relationship.")
        change = pending.add_label if step.action == "add_labels" else pending.remove_label
        for label in step.labels:
            change(ids, label)
        for label, rows in _named_rows(step, chunk, execution):
            change(ids[rows], label)
        return
    assert step.value is not None
    ids, chunk = _without_deleted(kind, ids, chunk, execution)
    # A precomputed vector occurs only if no row was dropped (see ``_in_waves``).
    vector = step.value if isinstance(step.value, Vector) else _values(step.value, chunk, execution)
    if step.action == "dynamic_property":
        for key, rows in _named_rows(step, chunk, execution):
            _set(pending, kind, ids[rows], key, vector.take(rows))
        return
    if step.action == "property":
        _set(pending, kind, ids, step.key, vector)
        return
    # The value is a map. A ``MapVector`` has a column for each key already; other maps are
    # converted to columns below.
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
    if writer_of(execution).may_meet_deleted:
        root = writer_of(execution).root
        alive = root.nodes_alive(ids) if kind is Kind.NODE else root.relationships_alive(ids)
        if len(rows := np.flatnonzero(alive)) < len(ids):
            return ids[rows], chunk.take(rows, len(rows))
    return ids, chunk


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
    put = pending.set_node_property if kind is Kind.NODE else pending.set_relationship_property
    put(ids, key, stored(vector))


def _remove_others(
    pending: WriteSet,
    kind: Kind,
    ids: IntArray,
    maps: list[Mapping[str, Any]],
    execution: Execution,
) -> None:
    """For ``SET n = map``, remove each entity's properties that are missing from its map."""
    execution.budget.add_read_dependency(replaced_properties(kind is Kind.NODE, ids))
    for key, rows in writer_of(execution).root.keys_held(ids, of_nodes=kind is Kind.NODE):
        removed = [row for row in rows.tolist() if key not in maps[row]]
        if removed and key not in PROVENANCE_KEYS:
            _set(pending, kind, ids[removed], key, Vector.nulls(Kind.OBJECT, len(removed)))
