"""Removes from a bulk write the property values that the graph already has.

Pipelines send whole records again and again, of which few fields differ. Every server would log,
store and index each of those values once more. A database that keeps its past does so all the same,
because a revert must know them (``QueryLimits.read_dependencies``).

Each entity keeps at least one of its values in the write set. So the write conflicts with the same
transactions as before, and ``SET n.x = n.x`` still locks a node.

These conflicts keep the stored values as they were until the write commits, with one exception: a
blind write (``SetNodeProperty.blind``) conflicts with nothing. So the remaining steps of nodes keep
the steps that they stand for, and a COMMIT that follows a blind write uses ``with_unchanged``.

If one record in twenty has changed, ``UNWIND $rows AS x MERGE (c:Customer {id: x.id}) SET c += x``
costs a leader and two followers less than a third of what it would otherwise.

For example, ``SET c += {name: 'Ann', age: 31}`` has one *setting* step for each key, with a row for
each customer. If Ann's name is stored already, her row is dropped from the step of ``name``, which
is then *thinned*. ``whole`` has the original steps that a thinned step stands for.
"""

from contextlib import suppress
from dataclasses import replace
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph.errors import CorruptionError
from rayft.graph.storage.base.distinct import among, distinct
from rayft.graph.storage.cdc.change_log import OFF
from rayft.graph.storage.reading.indexes import IndexReads
from rayft.graph.storage.write_set import (
    PROPERTY_STEPS,
    SetNodeProperty,
    SetRelationshipProperty,
    Step,
    WriteSet,
)
from rayft.graph.values.nested.float_lists import FloatLists, packed_lists
from rayft.graph.values.temporal.vector import TemporalVector
from rayft.graph.values.vector import CHUNK_ROWS, BoolArray, IntArray, Kind, Vector

_Setting = SetNodeProperty | SetRelationshipProperty
# Reading a column of fewer rows costs more than writing it again.
_ROWS_MIN = 32  # tuning only; tests vary it from 1 to 4
# The old values of a column are read only if at least half of so many rows are unchanged.
_SAMPLE_ROWS = 16  # tuning only; tests vary it from 1 to 4
# Up to this many rows, reading all costs little more than reading a sample.
_UNSAMPLED_ROWS_MAX = 128  # tuning only; tests vary it from 16 to 32


def without_unchanged(
    root: IndexReads, write_set: WriteSet, new_ids: tuple[int, int]
) -> tuple[WriteSet, int]:
    """Return a write set with the same effect on ``root``, and the number of values left out.

    ``new_ids`` are the node id and the relationship id from which entities are probably new. Their
    values are not worth comparing.
    """
    # Triggers and change capture derive their events from the cells that a write set names.
    if root.changes.mode != OFF or root.triggers.active:
        return write_set, 0
    keys = [each.key for each in write_set.steps if isinstance(each, PROPERTY_STEPS)]
    if len(set(keys)) < len(keys):  # then the order of the steps matters
        return write_set, 0
    if len(keys) < 2:  # each entity would keep its only value
        return write_set, 0
    steps: list[Step] = write_set.steps.copy()
    for kind, first_new_id in zip((SetNodeProperty, SetRelationshipProperty), new_ids, strict=True):
        settings: dict[int, Any] = {at: one for at, one in enumerate(steps) if type(one) is kind}
        for at, thinned in zip(
            settings, _drop_unchanged_rows(root, [*settings.values()], first_new_id), strict=True
        ):
            steps[at] = thinned
    result = replace(write_set, steps=_drop_empty_steps(write_set.steps, steps))
    return (result, left_out) if (left_out := write_set.rows - result.rows) else (write_set, 0)


def with_unchanged(write_set: WriteSet) -> WriteSet:
    """Put back the values of nodes that were left out. Returns the same object if none were."""
    wholes = [step.whole if type(step) is SetNodeProperty else () for step in write_set.steps]
    if not any(wholes):
        return write_set
    pairs = zip(write_set.steps, wholes, strict=True)
    return replace(write_set, steps=[each for step, whole in pairs for each in whole or (step,)])


def _drop_empty_steps(steps: list[Step], thinned: list[Step]) -> list[Step]:
    """Drop the thinned steps that are empty, and let the others name the steps they stand for."""
    pairs = list(zip(steps, thinned, strict=True))
    empty = [old for old, new in pairs if type(new) is SetNodeProperty and not len(new.ids)]
    remaining = []
    for old, new in pairs:
        if isinstance(new, _Setting) and not len(new.ids):
            continue
        # Each node keeps a value, so a step remains that can stand for the empty ones, too.
        if type(new) is SetNodeProperty and (empty or new is not old):
            whole: Any = (old, *empty)
            new = replace(new, whole=whole)
            empty = []
        remaining.append(new)
    return remaining


def _drop_unchanged_rows(
    root: IndexReads, settings: list[_Setting], first_new: int
) -> list[_Setting]:
    """Drop the unchanged rows from the settings of one kind of entity."""
    unchanged_masks = [_unchanged_rows(root, setting, first_new) for setting in settings]
    if not any(map(np.count_nonzero, unchanged_masks)):
        return settings
    pairs = list(zip(settings, unchanged_masks, strict=True))
    written = distinct(np.concatenate([setting.ids[~mask] for setting, mask in pairs]))
    # An entity without any change keeps one value: a number, if possible.
    for setting, mask in sorted(pairs, key=lambda pair: not pair[0].values.typed):
        if np.count_nonzero(mask) and np.count_nonzero(
            must_stay := mask & ~among(setting.ids, written)
        ):
            mask &= ~must_stay
            written = distinct(np.concatenate((written, setting.ids[must_stay])))
    return [
        replace(setting, ids=setting.ids[~mask], values=setting.values.take((~mask).nonzero()[0]))
        if np.count_nonzero(mask)
        else setting
        for setting, mask in pairs
    ]


def _unchanged_rows(root: IndexReads, setting: _Setting, first_new: int) -> BoolArray:
    """Return a mask of the rows whose value is certainly the stored one, and is not null."""
    ids = setting.ids
    is_unchanged = np.zeros(len(setting.ids), np.bool_)
    if len(rows := (ids < first_new).nonzero()[0]) < _ROWS_MIN:
        return is_unchanged
    read = root.node_property if type(setting) is SetNodeProperty else root.relationship_property

    def compared(some: IntArray) -> BoolArray:
        return are_identical(read(ids[some], setting.key), setting.values.take(some))

    with suppress(CorruptionError):  # a damaged value may still be overwritten
        stride = len(rows) // _SAMPLE_ROWS
        if len(rows) <= _UNSAMPLED_ROWS_MAX or compared(rows[::stride]).mean() >= 0.5:
            for start in range(0, len(rows), CHUNK_ROWS):
                some = rows[start : start + CHUNK_ROWS]
                is_unchanged[some] = compared(some)
            # If an entity gets another value, too, the last of its rows must still win.
            if 0 < np.count_nonzero(is_unchanged) < len(ids):
                is_unchanged &= ~among(ids, distinct(ids[~is_unchanged]))
            return is_unchanged
    return np.zeros_like(is_unchanged)


def are_identical(old: Vector, new: Vector) -> BoolArray:
    """Compare values more strictly than Cypher does: 1 is not 1.0, and 0.0 is not -0.0."""
    same: BoolArray = np.zeros(len(new), np.bool_)
    if isinstance(new, FloatLists):
        stored = packed_lists(old)
        is_full = stored is not None and stored.present is None and new.present is None
        if stored is not None and is_full and stored.width == new.width:
            same[:] = (_bits(stored.matrix) == _bits(new.matrix)).all(axis=1)
    elif old.typed and old.kind is new.kind:
        same = (
            _bits(old.data) == _bits(new.data) if new.kind is Kind.FLOAT else old.data == new.data
        )
        same &= ~old.null_mask() & ~new.null_mask()
    elif old.kind is new.kind is Kind.STRING:
        same = (old.data == new.data) & ~new.null_mask()
    elif not isinstance(new, TemporalVector):
        same[:] = list(map(_is_identical, old.to_list(), new.to_list()))
    return same


def _bits(floats: npt.NDArray[Any]) -> IntArray:
    """Return floats as their 64-bit patterns, so that they are compared exactly."""
    return floats.astype(np.float64).view(np.int64)


def _is_identical(old: Any, new: Any) -> bool:
    kind = type(new)
    if type(old) is not kind:
        return False
    if kind is list:
        return len(old) == len(new) and all(map(_is_identical, old, new))
    # Other types are not compared: the driver's ``==`` fails for an offset with seconds.
    is_plain = kind is str or kind is int or kind is bool or (kind is float and new != 0.0)
    return is_plain and old == new
