"""Operations with very few rows are applied as changes of single entities.

A columnar operation pays for dozens of NumPy calls, however few its rows are. With a short list of
keys, as applications send them, the single changes cost a fraction of that. Both write to the same
patches (``cells/patches.py``), so the result is the same.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from itertools import repeat
from typing import Any

from rayft.graph.storage.cells.chunked import is_scattered
from rayft.graph.storage.entity_changes import (
    EntityChange,
    LabelAdded,
    LabelRemoved,
    NodeDeleted,
    NodeValue,
    RelationshipDeleted,
    RelationshipValue,
)
from rayft.graph.storage.write_set import (
    AddLabel,
    DeleteNodes,
    DeleteRelationships,
    RemoveLabel,
    SetNodeProperty,
    SetRelationshipProperty,
    Step,
    WriteSet,
)

__all__ = ["with_single_changes"]

_Split = Callable[[Any, list[int]], Iterable[EntityChange]]

# The maximum number of rows of an operation that is split.
_ROWS_MAX = 48  # drawn: 0..16
# For each operation type: the maximum rows per chunk at which single changes are faster, and the
# function that splits the operation into them.
_SPLITS: dict[type, tuple[int, _Split]] = {
    SetNodeProperty: (4, lambda op, ids: map(NodeValue, ids, repeat(op.key), op.values.to_list())),
    SetRelationshipProperty: (
        4,
        lambda op, ids: map(RelationshipValue, ids, repeat(op.key), op.values.to_list()),
    ),
    AddLabel: (2, lambda op, ids: map(LabelAdded, ids, repeat(op.label))),
    RemoveLabel: (2, lambda op, ids: map(LabelRemoved, ids, repeat(op.label))),
    DeleteNodes: (8, lambda _, ids: map(NodeDeleted, ids)),
    DeleteRelationships: (8, lambda _, ids: map(RelationshipDeleted, ids)),
}


def with_single_changes(write_set: WriteSet) -> WriteSet:
    """A write set with the same effect, in which scattered operations are split into their rows."""
    steps: list[Step] = []
    given: list[Any] = write_set.steps
    for step in given:
        rows_max, split = _SPLITS.get(type(step), (0, None))
        if split is not None and len(step.ids) <= _ROWS_MAX and is_scattered(step.ids, rows_max):
            steps += split(step, step.ids.tolist())
        else:
            steps.append(step)
    return WriteSet(steps, is_checked=write_set.is_checked)
