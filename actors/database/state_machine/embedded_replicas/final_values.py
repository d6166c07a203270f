"""Removes the values that a transaction has written and then overwritten or deleted.

The log has every step of a transaction, but a reader of the database sees only the outcome. Such a
value becomes null, and its step stays. So a replica numbers the property keys in the same order as
the servers do, which decides the order of ``keys(n)``.
"""

from collections import defaultdict
from collections.abc import Sequence
from typing import Any, Final

import numpy as np

from rayft.graph.storage import entity_changes as single
from rayft.graph.storage import write_set as bulk
from rayft.graph.storage.base.distinct import among, distinct, is_ascending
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


def blank_intermediate_values(steps: Sequence[bulk.Step]) -> bool:
    """Set each value that is not in the outcome to null, in place. Return whether there was one."""
    # Both are keyed by whether the steps concern nodes, and ``writes`` also by the property key.
    writes: dict[tuple[bool, str], list[bulk.Step]] = defaultdict(list)
    deletions: dict[bool, list[bulk.Step]] = defaultdict(list)
    for step in steps:
        of_nodes = isinstance(step, _OF_NODES)
        if isinstance(step, bulk.CREATIONS):
            for key in step.properties:
                writes[of_nodes, key].append(step)
        elif isinstance(step, bulk.PROPERTY_STEPS):
            writes[of_nodes, step.key].append(step)
        elif isinstance(step, _DELETIONS):
            deletions[of_nodes].append(step)
    deleted = {of_nodes: distinct(_ids(some)) for of_nodes, some in deletions.items()}
    has_blanked = False
    for (of_nodes, key), writers in writes.items():
        ids = _ids(writers)
        is_final = _is_last(ids)
        # A write set cannot create an id again, and a write after the deletion has no effect.
        if of_nodes in deleted:
            is_final &= ~among(ids, deleted[of_nodes])
        start = 0
        for step in writers:
            stop = start + len(_ids_of(step))
            has_blanked |= _blank(step, key, is_final[start:stop])
            start = stop
    return has_blanked


def _ids_of(step: Any) -> Sequence[int] | IntArray:
    return [step.id] if type(step) in single.ENTITY_CHANGES else step.ids


def _ids(steps: Sequence[bulk.Step]) -> IntArray:
    return np.concatenate([_ids_of(step) for step in steps], dtype=np.int64)


def _is_last(ids: IntArray) -> BoolArray:
    """Whether each element is the last occurrence of its id."""
    if is_ascending(ids):
        return np.ones(len(ids), np.bool_)
    is_last = np.zeros(len(ids), np.bool_)
    _, from_end = np.unique(ids[::-1], return_index=True)
    is_last[len(ids) - 1 - from_end] = True
    return is_last


def _blank(step: Any, key: str, is_final: BoolArray) -> bool:
    """Blank a step's values of one key where ``is_final`` is false. Return whether it had any."""
    if isinstance(step, bulk.CREATIONS):
        written = step.properties[key]
    else:
        written = step.value if isinstance(step, single.EntityChange) else step.values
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
    pairs = zip(written.to_list(), is_final.tolist(), strict=True)
    return Vector.from_values([value if stays else None for value, stays in pairs])
