"""Consecutive steps that set many different keys are applied as one.

``SET n += map`` over a batch of irregular maps gives a step for each key, most of them with a few
rows. Their cells lie in the same few chunks, and are merged into each of those at once.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

import numpy as np

from rayft.graph.storage.entity_changes import (
    NodeDeleted,
    NodeValue,
    RelationshipDeleted,
    RelationshipValue,
)
from rayft.graph.storage.reading.state import RootState
from rayft.graph.storage.schema import NODE, RELATIONSHIP
from rayft.graph.storage.write_set import (
    Counters,
    DeleteNodes,
    DeleteRelationships,
    SetNodeProperty,
    SetRelationshipProperty,
)
from rayft.graph.values.vector import Kind, Vector

__all__ = ["ManyKeys", "set_many_keys", "with_many_keys"]

# Below ``_KEYS_MIN`` keys, or above ``_ROWS_MAX`` rows in a step, separate writes are faster.
_KEYS_MIN = 64  # drawn: 2..4
_ROWS_MAX = 128  # drawn: 16..1
# The limit on the number of cells that are buffered as Python objects.
_CELLS_MAX = 65_536  # drawn: 1..64

_ENTITIES = {
    NodeValue: NODE,
    SetNodeProperty: NODE,
    RelationshipValue: RELATIONSHIP,
    SetRelationshipProperty: RELATIONSHIP,
}
_DELETIONS = frozenset([DeleteNodes, DeleteRelationships, NodeDeleted, RelationshipDeleted])


@dataclass(slots=True)
class ManyKeys:
    """A batch of steps that set unindexed properties of existing entities to non-null values."""

    entity: str | None = None
    steps: list[Any] = field(default_factory=list)
    keys: set[str] = field(default_factory=set)
    rows: int = 0

    def result(self) -> list[Any]:
        return [self] if len(self.keys) >= _KEYS_MIN else self.steps


def with_many_keys(root: RootState, steps: list[Any]) -> list[Any]:
    """Return steps equivalent to the validated ``steps``, some combined into ``ManyKeys``."""
    has_few = len(steps) < _KEYS_MIN or len(root.key_names.names) < _KEYS_MIN
    if has_few or not _DELETIONS.isdisjoint(map(type, steps)):
        return steps
    return list(_joined(root, steps))


def _joined(root: RootState, steps: list[Any]) -> Iterator[Any]:
    run = ManyKeys()
    for step in steps:
        entity = _ENTITIES.get(type(step))
        rows = 0 if entity is None or root.schema.is_indexed(step.key, entity) else _rows(step)
        # A step that cannot join the batch may be applied ahead of it, if it sets a different key.
        if (
            entity != run.entity
            or run.rows > _CELLS_MAX
            or (run.steps and not rows and step.key in run.keys)
        ):
            yield from run.result()
            run = ManyKeys(entity)
        if rows:
            run.steps.append(step)
            run.keys.add(step.key)
            run.rows += rows
        else:
            yield step
    yield from run.result()


def _rows(step: Any) -> int:
    """Return a step's number of rows if it can be combined with others, else 0."""
    if type(step) is NodeValue or type(step) is RelationshipValue:
        return int(step.value is not None)
    rows = len(step.ids)
    return 0 if rows > _ROWS_MAX or None in step.values.to_list() else rows


def set_many_keys(root: RootState, run: ManyKeys, counters: Counters) -> None:
    """Apply the steps of ``run``, whose keys are in the catalog."""
    keys: list[int] = []
    ids: list[int] = []
    values: list[Any] = []
    for step in run.steps:
        if type(step) is NodeValue or type(step) is RelationshipValue:
            ids.append(step.id)
            values.append(step.value)
        else:
            ids += step.ids.tolist()
            values += step.values.to_list()
        keys += [root.key_names.ids[step.key]] * (len(ids) - len(keys))
    columns = root.own_node_columns() if run.entity == NODE else root.own_relationship_columns()
    vector = Vector(Kind.OBJECT, np.fromiter(values, object, len(values)))
    columns.write_cells(np.array(keys), np.array(ids), vector)
    counters.properties_set += len(ids)
