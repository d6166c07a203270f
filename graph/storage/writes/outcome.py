"""Computes the states of entities after a write set, by which constraints are checked.

A write set says of each thing what it is from then on, not how it differs from before. So the same
answer comes out whether the root has taken the write set yet or not, and a statement that was
applied in steps is judged like one that was not.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.reading.indexes import IndexReads
from rayft.graph.storage.schema import NODE, ConstraintInfo, IndexInfo
from rayft.graph.storage.write_set import (
    AddLabel,
    CreateNodes,
    CreateRelationships,
    DeleteNodes,
    DeleteRelationships,
    Operation,
    RemoveLabel,
    SetNodeProperty,
    SetRelationshipProperty,
    WriteSet,
)
from rayft.graph.values.vector import BoolArray, IntArray, Kind, Vector

__all__ = ["Outcome", "outcome"]

_ALL = slice(None)


@dataclass(slots=True)
class Outcome:
    """The states after a write set of the entities that an index or constraint may concern.

    ``ids`` ascend. ``members`` marks those that exist and have the rule's label or type.
    """

    ids: IntArray
    members: BoolArray
    columns: list[npt.NDArray[Any]]

    def vectors(self) -> list[Vector]:
        """The property columns of the entities that the rule concerns."""
        return [Vector(Kind.OBJECT, column[self.members]) for column in self.columns]

    def values_of(self, owner: int) -> list[Any]:
        """One entity's values of the rule's properties."""
        place = int(np.searchsorted(self.ids, owner))
        return [column[place] for column in self.columns]


def outcome(
    root: IndexReads, write_set: WriteSet, rule: IndexInfo | ConstraintInfo
) -> Outcome | None:
    """The final states of the entities that may newly break a rule; None if none can."""
    touching = _touching_node if rule.entity == NODE else _touching_relationship
    affected = [op.ids for op in write_set.operations if touching(op, rule)]  # type: ignore[union-attr]
    if not affected:
        return None
    ids = distinct(np.concatenate(affected) if len(affected) > 1 else affected[0])
    columns = [vector.to_objects().copy() for vector in root.values_of(rule, ids)]
    found = Outcome(ids, root.members(rule, ids).copy(), columns)
    for op in write_set.operations:
        _overlay(found, rule, op)
    # Last, because what is deleted stays so, whatever was said of it afterwards.
    kind = DeleteNodes if rule.entity == NODE else DeleteRelationships
    for op in write_set.operations:
        if isinstance(op, kind):
            found.members[_places(ids, op.ids)[0]] = False
    return found


def _touching_node(op: Operation, rule: IndexInfo | ConstraintInfo) -> bool:
    if isinstance(op, CreateNodes):
        return rule.label in op.labels
    if isinstance(op, SetNodeProperty):
        return op.key in rule.properties
    return isinstance(op, (AddLabel, RemoveLabel)) and op.label == rule.label


def _touching_relationship(op: Operation, rule: IndexInfo | ConstraintInfo) -> bool:
    if isinstance(op, CreateRelationships):
        return op.type == rule.label
    return isinstance(op, SetRelationshipProperty) and op.key in rule.properties


def _overlay(found: Outcome, rule: IndexInfo | ConstraintInfo, op: Operation) -> None:
    """Apply one operation to the entities' states in ``found``."""
    if rule.entity == NODE:
        if isinstance(op, CreateNodes):
            _assign(found, rule, op.ids, op.properties)
            if rule.label in op.labels:
                found.members[_places(found.ids, op.ids)[0]] = True
        elif isinstance(op, SetNodeProperty):
            _assign(found, rule, op.ids, {op.key: op.values})
        elif isinstance(op, (AddLabel, RemoveLabel)) and op.label == rule.label:
            found.members[_places(found.ids, op.ids)[0]] = isinstance(op, AddLabel)
    elif isinstance(op, CreateRelationships):
        _assign(found, rule, op.ids, op.properties)
        found.members[_places(found.ids, op.ids)[0]] = op.type == rule.label
    elif isinstance(op, SetRelationshipProperty):
        _assign(found, rule, op.ids, {op.key: op.values})


def _assign(
    found: Outcome, rule: IndexInfo | ConstraintInfo, ids: IntArray, properties: dict[str, Vector]
) -> None:
    for name, column in zip(rule.properties, found.columns, strict=True):
        values = properties.get(name)
        if values is not None:
            places, rows = _places(found.ids, ids)
            # Of an id that occurs repeatedly the last value stays, as everywhere.
            column[places] = values.to_objects()[rows]


def _places(ids: IntArray, of: IntArray) -> tuple[IntArray | slice, BoolArray | slice]:
    """The positions in ``ids`` of the elements of ``of``, and a mask of those that occur."""
    if of is ids:  # most often: one operation, whose ids ascend
        return _ALL, _ALL
    places = np.minimum(np.searchsorted(ids, of), len(ids) - 1)
    rows: BoolArray = ids[places] == of
    return places[rows], rows
