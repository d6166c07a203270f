"""What recent transactions have written, to find conflicts at COMMIT.

``graph/storage/writes/conflict_keys.py`` defines which writes conflict. Each key of a small
transaction is looked up in one dictionary, however many transactions were committed meanwhile.
"""

from __future__ import annotations

from collections import deque
from itertools import takewhile

import numpy as np

from rayft.actors.base import limits
from rayft.actors.database.execution.isolation.key_set import as_array
from rayft.graph.errors import ConflictError
from rayft.graph.storage.base.distinct import among
from rayft.graph.storage.writes.conflict_keys import ConflictKeys, opposite, opposites
from rayft.graph.values.vector import IntArray

__all__ = ["ConflictLog", "write_conflict"]


class ConflictLog:
    """Conflict keys by the version of the database that wrote them.

    The state machine's thread changes it. Other threads may look keys up.
    """

    def __init__(self) -> None:
        self._recorded: deque[tuple[int, ConflictKeys]] = deque()  # by ascending version
        self._size = 0
        self._latest: dict[int, int] = {}  # the last version of each key that came in a set
        self._arrays: tuple[tuple[int, IntArray], ...] = ()
        self._newest = 0  # the last version that has written anything
        self._horizon = 0  # what was written up to this version is forgotten

    def record(self, version: int, keys: ConflictKeys) -> None:
        """Record the conflict keys of a write set that is part of ``version``."""
        if not len(keys):
            return
        self._recorded.append((version, keys))
        self._size, self._newest = self._size + len(keys), version
        if isinstance(keys, set):
            self._latest.update(dict.fromkeys(keys, version))
        else:
            self._arrays += ((version, keys),)
        while self._size > limits.TOUCHED_IDS_MAX and self._is_too_large():
            self.forget(self._recorded[0][0])

    def _is_too_large(self) -> bool:
        """The largest array does not count, or one huge write would conflict with all others."""
        excess = self._size - limits.TOUCHED_IDS_MAX
        return all(len(keys) < excess for _, keys in self._arrays)

    def forget(self, version: int) -> None:
        """Forget the keys written up to ``version``.

        Transactions that began earlier will conflict.
        """
        self._horizon = max(self._horizon, version)
        while self._recorded and self._recorded[0][0] <= version:
            _, keys = self._recorded.popleft()
            self._size -= len(keys)
            if not isinstance(keys, set):
                self._arrays = self._arrays[1:]
                continue
            for key in keys:
                if self._latest.get(key, version + 1) <= version:
                    del self._latest[key]

    def reaches(self, since: int) -> bool:
        """Whether the log still has all keys that were written after version ``since``."""
        return since >= self._horizon

    def conflict(self, since: int, keys: ConflictKeys) -> bool:
        """Whether a write after version ``since`` conflicts with ``keys``, or may do so."""
        return not self.reaches(since) or self.has_later(since, keys)

    def has_later(self, since: int, keys: ConflictKeys) -> bool:
        """Whether a write after ``since`` that is not forgotten conflicts with ``keys``."""
        if since >= self._newest:
            return False
        if not isinstance(keys, set):
            later = takewhile(lambda pair: pair[0] > since, reversed(self._recorded.copy()))
            theirs = [as_array(found) for _, found in later]
            return bool(theirs) and _meet(np.concatenate(theirs), keys)
        latest, arrays = self._latest, self._arrays
        for key in opposites(keys):
            if latest.get(key, 0) > since:
                return True
        return bool(arrays) and any(v > since and _meet(as_array(keys), one) for v, one in arrays)


def write_conflict() -> ConflictError:
    return ConflictError(
        "Another transaction changed the same nodes or relationships since this one began. Nothing "
        "of it was done; run it again."
    )


def _meet(keys: IntArray, ascending: IntArray) -> bool:
    return bool(among(opposite(keys), ascending).any())
