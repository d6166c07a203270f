"""Tracks the keys that recent transactions have written, to detect conflicts at COMMIT.

``graph/storage/writes/conflict_keys.py`` defines which writes conflict. Each key of a small
transaction is looked up in one dictionary, however many transactions were committed meanwhile.
When bulk writes bring too many keys, the oldest are *folded* into one byte for each id.

A conflict key is an integer that encodes one action on one entity, such as "changed node 7". A
*version* is a number that grows with the writes to a database. A COMMIT asks
``ConflictLog.conflict(since, keys)``, where ``since`` is the version of its snapshot. Keys come as
a Python set from a small write, and as a sorted array from a bulk write.

For example, version 11 has changed node 7, and ``keys`` says "changed node 7", too::

  log.conflict(10, keys)   # True: the transaction began before that write
  log.conflict(11, keys)   # False: its snapshot has that write
"""

from bisect import bisect_right
from collections import deque
from collections.abc import Iterable, Iterator
from itertools import chain, takewhile

import numpy as np
from numpy.typing import NDArray

from rayft.actors.base import limits
from rayft.actors.database.execution.isolation.key_set import as_array
from rayft.actors.database.execution.isolation.rebasing import RecentWrites
from rayft.graph.errors import ConflictError, ErrorText
from rayft.graph.storage.base.distinct import among
from rayft.graph.storage.writes.conflict_keys import (
    ID_BITS,
    ConflictKeys,
    crossing,
    opposite,
    opposites,
)
from rayft.graph.values.vector import IntArray

# The slot of a folded key in its table is the entity's id, if that is below
# ``_OWN_SLOTS``. Larger ids and hashes share the ``_SHARED_SLOTS`` slots that follow.
_OWN_SLOTS = 2**27
_SHARED_SLOTS = 2**24
# A generation's number must fit into one byte. Further batches join the last generation.
_GENERATIONS_MAX = 255


class _Folded:
    """A compact record of old conflict keys, with one byte for each key.

    Keys are added in batches called *generations*, and the byte is the last generation that had the
    key. Only the pages that are written take memory. A key may seem newer than it is, never older.
    """

    def __init__(self) -> None:
        self.versions = [0]  # the last database version of each generation
        self._tables: dict[int, NDArray[np.uint8]] = {}  # one table for each kind of key

    def add(self, version: int, parts: Iterable[IntArray]) -> None:
        """Add one generation: a batch of keys that were written up to ``version``."""
        self.versions = [*self.versions[:_GENERATIONS_MAX], version]
        for keys in parts:
            for kind, slots in _slots_by_kind(keys):
                if kind not in self._tables:
                    self._tables[kind] = np.zeros(_OWN_SLOTS + _SHARED_SLOTS, np.uint8)
                self._tables[kind][slots] = len(self.versions) - 1

    def has_later(self, since: int, keys: IntArray) -> bool:
        """Whether a generation that ends after version ``since`` may conflict with ``keys``."""
        later = bisect_right(self.versions, since)
        return any(
            kind in self._tables and int(self._tables[kind][slots].max()) >= later
            for kind, slots in _slots_by_kind(opposite(keys))
        )


class ConflictLog:
    """The conflict keys of recent writes, each with the database version that wrote it.

    The state machine's thread changes it. Other threads may look keys up.
    """

    def __init__(self) -> None:
        self._recorded: deque[tuple[int, ConflictKeys]] = deque()  # by ascending version
        self._size = 0
        # The last version that wrote each key, for keys recorded as sets rather than arrays.
        self._latest: dict[int, int] = {}
        # The (version, keys) pairs of ``_recorded`` whose keys are arrays, oldest first.
        self._arrays: tuple[tuple[int, IntArray], ...] = ()
        self._newest_version = 0  # the last version that has written anything
        self._horizon = 0  # writes up to this version are forgotten
        self._folded: _Folded | None = None
        # The latest write sets themselves, which open transactions apply to catch up.
        self.recent = RecentWrites()

    def record(self, version: int, keys: ConflictKeys) -> None:
        """Record the conflict keys of a write set that is part of ``version``."""
        if not len(keys):
            return
        self._recorded.append((version, keys))
        self._size = self._size + len(keys)
        self._newest_version = version
        if isinstance(keys, set):
            self._latest.update(dict.fromkeys(keys, version))
        else:
            self._arrays += ((version, keys),)
        if self._size > limits.TOUCHED_IDS_MAX:
            self._fold()

    def _fold(self) -> None:
        """Move the oldest keys into the compact ``_Folded`` table, freeing half of the capacity."""
        size = self._size
        last = 0
        for version, keys in self._recorded:
            if size > limits.TOUCHED_IDS_MAX // 2:
                size = size - len(keys)
                last = version
        parts = [keys for version, keys in self._recorded if version <= last]
        small = np.fromiter(chain(*(keys for keys in parts if isinstance(keys, set))), np.int64)
        folded = self._folded or _Folded()
        folded.add(last, [small, *(keys for keys in parts if not isinstance(keys, set))])
        self._folded = folded  # set before the keys are removed, since other threads look for them
        self._drop_recorded(last)

    def forget(self, version: int) -> None:
        """Forget the keys written up to ``version``.

        Transactions that began earlier will conflict.
        """
        self._horizon = max(self._horizon, version)
        if self._folded is not None and self._folded.versions[-1] <= version:
            self._folded = None
        self._drop_recorded(version)
        self.recent.forget(version)

    def _drop_recorded(self, version: int) -> None:
        """Remove the unfolded keys that were written up to ``version``."""
        while self._recorded and self._recorded[0][0] <= version:
            _, keys = self._recorded.popleft()
            self._size -= len(keys)
            if not isinstance(keys, set):
                self._arrays = self._arrays[1:]
                continue
            for key in keys:
                # Keep the key if a later version has written it again.
                if self._latest.get(key, version + 1) <= version:
                    del self._latest[key]

    def reaches(self, since: int) -> bool:
        """Whether the log still has all keys that were written after version ``since``."""
        return since >= self._horizon

    def conflict(self, since: int, keys: ConflictKeys) -> bool:
        """Whether a write after version ``since`` conflicts with ``keys``, or may do so."""
        if self.has_later(since, keys):
            return True
        folded = self._folded
        if folded is not None and since < folded.versions[-1]:
            return folded.has_later(since, as_array(keys)) or not self.reaches(since)
        return not self.reaches(since)

    def has_crossing(self, since: int, keys: ConflictKeys, *, changes_only: bool) -> bool:
        """Whether a write after ``since`` crosses ``keys`` (``crossing``).

        The keys of a bulk write, which are an array, are not looked up.
        """
        if since >= self._newest_version or not (isinstance(keys, set) and keys):
            return False
        return self.has_later(since, opposites(crossing(keys, changes_only)))

    def has_later(self, since: int, keys: ConflictKeys) -> bool:
        """Whether a write after ``since`` that is still recorded conflicts with ``keys``."""
        if since >= self._newest_version:
            return False
        if not isinstance(keys, set):
            # A bulk write is compared with all later keys at once. The deque is copied because the
            # state machine's thread may change it meanwhile.
            later = takewhile(lambda pair: pair[0] > since, reversed(self._recorded.copy()))
            theirs = [as_array(found) for _, found in later]
            return bool(theirs) and _any_conflict(np.concatenate(theirs), keys)
        version_by_key = self._latest
        arrays = self._arrays
        for key in opposites(keys):
            if version_by_key.get(key, 0) > since:
                return True
        return bool(arrays) and any(
            v > since and _any_conflict(as_array(keys), one) for v, one in arrays
        )


def write_conflict() -> ConflictError:
    return ConflictError(
        ErrorText(
            "Another transaction changed the same nodes or relationships since this one began.",
            outcome="Nothing of it was done; run it again.",
        )
    )


def graph_replaced() -> ConflictError:
    return ConflictError(
        ErrorText(
            "The database's graph was replaced since this transaction began, as by a restore or a "
            "reset.",
            outcome="Nothing of the transaction was done; run it again.",
        )
    )


def _slots_by_kind(keys: IntArray) -> Iterator[tuple[int, IntArray]]:
    """Group keys by kind, and yield each kind with its keys' slots in a ``_Folded`` table."""
    kinds = keys >> ID_BITS
    ids = keys & (1 << ID_BITS) - 1
    slots = np.where(ids < _OWN_SLOTS, ids, _OWN_SLOTS + ids % _SHARED_SLOTS)
    for kind in np.flatnonzero(np.bincount(kinds)).tolist():
        yield kind, slots[kinds == kind]


def _any_conflict(keys: IntArray, ascending: IntArray) -> bool:
    """Whether any of ``keys`` conflicts with a key of the sorted array ``ascending``."""
    return bool(among(opposite(keys), ascending).any())
