"""Implements a growing set of *conflict keys*, for locks and for conflict detection.

A conflict key is an integer that encodes one action on one node or relationship
(``graph/storage/writes/conflict_keys.py``). A small statement has a few keys and a bulk write has
millions, so the set uses a Python set or sorted arrays, depending on its size.
"""

import numpy as np

from rayft.graph.storage.base.distinct import among, distinct
from rayft.graph.storage.writes.conflict_keys import SET_KEYS_MAX, ConflictKeys, opposite, opposites
from rayft.graph.values.vector import BoolArray, IntArray


class KeySet:
    """A set of conflict keys: a Python set for small statements, sorted arrays for large ones."""

    __slots__ = ("_arrays", "_small")

    def __init__(self, *parts: ConflictKeys) -> None:
        self._small: set[int] = set()
        # Each array is less than half as long as the previous one.
        self._arrays: tuple[IntArray, ...] = ()
        for keys in parts:
            if isinstance(keys, set):
                self._small |= keys
            else:
                self.add(keys)

    def __bool__(self) -> bool:
        return bool(self._small or self._arrays)

    @property
    def is_large(self) -> bool:
        return bool(self._arrays) or len(self._small) > 8 * SET_KEYS_MAX

    def add(self, keys: ConflictKeys) -> None:
        if isinstance(keys, set):
            self._small |= keys
            return
        arrays = list(self._arrays)
        # Merge arrays of similar size, as an LSM tree does, so that their number stays logarithmic.
        while arrays and len(arrays[-1]) <= 2 * len(keys):
            keys = distinct(np.concatenate([arrays.pop(), keys]))
        self._arrays = (*arrays, keys)

    def update(self, other: KeySet) -> None:
        self._small |= other._small
        for keys in other._arrays:
            self.add(keys)

    def joined(self) -> ConflictKeys:
        """All keys in one set or array, which is valid until the next key is added."""
        if not self._arrays and len(self._small) <= SET_KEYS_MAX:
            return self._small
        return distinct(np.concatenate([as_array(self._small), *self._arrays]))

    def opposites(self) -> KeySet:
        """The keys that conflict with these."""
        conflicting = KeySet()
        conflicting._small = opposites(self._small)
        if self._arrays:
            conflicting._arrays = tuple([distinct(opposite(keys)) for keys in self._arrays])
        return conflicting

    def __contains__(self, key: int) -> bool:
        return key in self._small or any(among(np.array([key]), own)[0] for own in self._arrays)

    def contains_each(self, keys: IntArray) -> BoolArray:
        """For each of ``keys``, whether it is in this set."""
        is_member = np.fromiter((key in self._small for key in keys.tolist()), np.bool_, len(keys))
        for array in self._arrays:
            is_member |= among(keys, array)
        return is_member

    def meets(self, other: KeySet) -> bool:
        """Whether the two sets have a key in common."""
        if not self._small.isdisjoint(other._small):
            return True
        if not (self._arrays or other._arrays):
            return False
        # In each pair, the keys of the first array are searched in the second, which is sorted.
        pairs = [(as_array(self._small), theirs) for theirs in other._arrays]
        for own in self._arrays:
            pairs.append((as_array(other._small), own))
            pairs += [(own, b) if len(own) < len(b) else (b, own) for b in other._arrays]
        return any(among(few, many).any() for few, many in pairs)


def as_array(keys: ConflictKeys) -> IntArray:
    """The keys as an array, which is unordered if they come from a set."""
    return np.fromiter(keys, np.int64, len(keys)) if isinstance(keys, set) else keys
