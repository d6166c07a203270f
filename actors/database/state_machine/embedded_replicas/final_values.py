"""Removes the values that a transaction has written and then overwritten or deleted.

The log has every step of a transaction, but a reader sees only the state after a whole log entry.
Such a value becomes null, and its step stays. So a replica numbers the property keys in the same
order as the servers do, which decides the order of ``keys(n)``.
"""

from collections import defaultdict
from collections.abc import Sequence
from typing import Any, Final

import numpy as np

from rayft.graph.storage import entity_changes as single
from rayft.graph.storage import write_set as bulk
from rayft.graph.storage.base.distinct import is_ascending
from rayft.graph.values.vector import BoolArray, IntArray, Vector

_OF_NODES: Final = (
    single.NewNode,
    single.NodeValue,
    single.NodeDeleted,
    bulk.CreateNodes,
    bulk.SetNodeProperty,
    bulk.DeleteNodes,
)
_DELETIONS: Final = (
    single.NodeDeleted,
    single.RelationshipDeleted,
    bulk.DeleteNodes,
    bulk.DeleteRelationships,
)


# A step, after the number of its write set within the commit.
type _NumberedStep = tuple[int, bulk.Step]


def blank_intermediate_values(write_sets: Sequence[bulk.WriteSet]) -> set[int]:
    """Set each value that is not in a commit's outcome to null, in place.

    Returns the numbers of the write sets that had such a value.
    """
    # Both are keyed by whether the steps concern nodes, and ``writes`` also by the property key.
    writes: dict[tuple[bool, str], list[_NumberedStep]] = defaultdict(list)
    deletions: dict[bool, list[_NumberedStep]] = defaultdict(list)
    for number, write_set in enumerate(write_sets):
        for step in write_set.steps:
            of_nodes = isinstance(step, _OF_NODES)
            if isinstance(step, bulk.CREATIONS):
                for key in step.properties:
                    writes[of_nodes, key].append((number, step))
            elif isinstance(step, bulk.PROPERTY_STEPS):
                writes[of_nodes, step.key].append((number, step))
            elif isinstance(step, _DELETIONS):
                deletions[of_nodes].append((number, step))
    deleted = {of_nodes: _last_deletions(steps) for of_nodes, steps in deletions.items()}
    changed = set()
    for (of_nodes, key), steps in writes.items():
        ids, numbers = _rows(steps)
        is_final = np.zeros(len(ids), np.bool_)
        is_final[_last_places(ids)] = True
        if of_nodes in deleted:
            # A write after the deletion has no effect. Only a later write set can restore the id.
            deleted_ids, deleted_in = deleted[of_nodes]
            places = deleted_ids.searchsorted(ids).clip(max=len(deleted_ids) - 1)
            is_final &= (deleted_ids[places] != ids) | (deleted_in[places] < numbers)
        start = 0
        for number, step in steps:
            stop = start + len(_ids_of(step))
            if _blank(step, key, is_final[start:stop]):
                changed.add(number)
            start = stop
    return changed


def _last_deletions(steps: Sequence[_NumberedStep]) -> tuple[IntArray, IntArray]:
    """The sorted deleted ids, and the number of the last write set that deletes each."""
    ids, numbers = _rows(steps)
    places = _last_places(ids)
    return ids[places], numbers[places]


def _ids_of(step: Any) -> Sequence[int] | IntArray:
    return [step.id] if type(step) in single.ENTITY_CHANGES else step.ids


def _rows(steps: Sequence[_NumberedStep]) -> tuple[IntArray, IntArray]:
    """The id in each row of the steps, and the number of that row's write set."""
    ids = [_ids_of(step) for _, step in steps]
    numbers = np.array([number for number, _ in steps], np.int64)
    return np.concatenate(ids, dtype=np.int64), numbers.repeat([*map(len, ids)])


def _last_places(ids: IntArray) -> IntArray:
    """The place of each id's last occurrence, in the order of the ids."""
    if is_ascending(ids):
        return np.arange(len(ids))
    _, from_end = np.unique(ids[::-1], return_index=True)
    return len(ids) - 1 - from_end


def _blank(step: Any, key: str, is_final: BoolArray) -> bool:
    """Blank a step's values of one key where ``is_final`` is false. Return whether it had any."""
    if isinstance(step, bulk.CREATIONS):
        written = step.properties[key]
    elif isinstance(step, single.NodeValue | single.RelationshipValue):
        written = step.value
    else:
        written = step.values
    blanked = _blanked(written, is_final)
    if isinstance(step, bulk.CREATIONS):
        step.properties[key] = blanked
    elif isinstance(step, single.NodeValue | single.RelationshipValue):
        step.value = blanked
    else:
        step.values = blanked
    return blanked is not written


def _blanked(written: Any, is_final: BoolArray) -> Any:
    """Return a value or a column with only its final values; ``written`` itself if all are."""
    if not isinstance(written, Vector):
        return written if is_final[0] else None
    # A column of numbers may still have a number in a row that its mask declares null.
    has_masked = written.typed and written.valid is not None and written.data[~written.valid].any()
    if is_final.all() and not has_masked:
        return written
    blanked = written.with_nulls(is_final)
    if not blanked.typed:  # the codec writes only the rows of such a column that are not null
        return blanked
    data = blanked.data.copy()
    data[blanked.null_mask()] = 0
    return Vector(blanked.kind, data, blanked.valid)
