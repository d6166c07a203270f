"""The properties and labels that write sets have set or removed, whatever their values were."""

from array import array
from collections.abc import Iterable
from typing import Any, Final, NamedTuple

import numpy as np

from rayft.graph.branches.diff import values
from rayft.graph.storage.base.distinct import among, distinct
from rayft.graph.storage.entity_changes import ENTITY_CHANGES, RelationshipValue
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import (
    LABEL_STEPS,
    PROPERTY_STEPS,
    SetRelationshipProperty,
    WriteSet,
)
from rayft.graph.values.vector import BoolArray, IntArray

# Repeated ids are removed from a column whenever it has grown by this many, or has doubled.
_COMPACTED_IDS_MIN: Final = 65_536


class Column(NamedTuple):
    """A property key of nodes or of relationships, or a label."""

    of_nodes: bool
    name: str
    is_label: bool = False


class Assignments:
    """The entities whose cells some write sets name, by column."""

    def __init__(self, write_sets: Iterable[WriteSet] = ()) -> None:
        gathered: dict[Column, array[int]] = {}
        limits: dict[Column, int] = {}
        steps: Iterable[Any] = (step for write_set in write_sets for step in write_set.steps)
        for step in steps:
            if (column := _column_of(step)) is None:
                continue
            ids = gathered.setdefault(column, array("q"))
            if type(step) in ENTITY_CHANGES:
                ids.append(step.id)
            else:
                ids.frombytes(step.ids.astype(np.int64).tobytes())
            if len(ids) > limits.get(column, _COMPACTED_IDS_MIN):
                gathered[column] = array("q", _ascending(ids).tobytes())
                limits[column] = 2 * len(gathered[column]) + _COMPACTED_IDS_MIN
        self._ids = {column: _ascending(ids) for column, ids in gathered.items()}

    def in_column(self, ids: IntArray, column: Column) -> BoolArray:
        """Whether each entity's cell in one column was assigned."""
        return among(ids, self._ids.get(column, ids[:0]))

    def still_held(self, root: Root, ids: IntArray, of_nodes: bool) -> BoolArray:
        """Whether each entity has a property or a label in ``root`` that was assigned."""
        found = np.zeros(len(ids), dtype=np.bool_)
        for column, assigned in self._ids.items():
            if column.of_nodes != of_nodes:
                continue
            rows = np.flatnonzero(among(ids, assigned) & ~found)
            if not len(rows):
                continue
            if column.is_label:
                found[rows] = root.has_label(ids[rows], column.name)
            else:
                found[rows] = ~values(root, ids[rows], column.name, of_nodes).null_mask()
        return found


def _column_of(step: object) -> Column | None:
    if isinstance(step, PROPERTY_STEPS):
        return Column(not isinstance(step, RelationshipValue | SetRelationshipProperty), step.key)
    return Column(True, step.label, is_label=True) if isinstance(step, LABEL_STEPS) else None


def _ascending(ids: array[int]) -> IntArray:
    return distinct(np.array(ids, dtype=np.int64))
