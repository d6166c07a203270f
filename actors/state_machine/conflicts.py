"""What recent writes touched, to find conflicts at COMMIT.

What is a conflict says ``Footprint`` (``graph/storage/write_set.py``).
"""

from __future__ import annotations

from collections import deque

from rayft.actors import limits
from rayft.graph.storage.write_set import Footprint

__all__ = ["ConflictLog"]


class ConflictLog:
    """See the module. Owned by the state machine's thread."""

    def __init__(self) -> None:
        self._batches: deque[tuple[int, Footprint]] = deque()  # with their versions, ascending
        self._ids = 0
        self._lost_before = 0  # batches up to this version have been forgotten for want of room

    def record(self, version: int, footprint: Footprint) -> None:
        """Batch ``version`` touched this."""
        if not footprint.size:
            return
        self._batches.append((version, footprint))
        self._ids += footprint.size
        while self._ids > limits.TOUCHED_IDS_MAX:
            self._lost_before, oldest = self._batches.popleft()
            self._ids -= oldest.size

    def everything(self, version: int) -> None:
        """Batch ``version`` exchanged the whole graph."""
        self.clear()
        self._lost_before = version

    def forget(self, version: int) -> None:
        """Nobody will ask for batches up to ``version`` again."""
        while self._batches and self._batches[0][0] <= version:
            self._ids -= self._batches.popleft()[1].size

    def reaches(self, since: int) -> bool:
        """Whether all batches after ``since`` are known, and none has exchanged the graph."""
        return since >= self._lost_before

    def conflict(self, since: int, footprint: Footprint) -> bool:
        """Whether a batch after ``since`` conflicts with this (or may)."""
        if not self.reaches(since):
            return True
        return any(
            footprint.conflicts(theirs) for version, theirs in self._batches if version > since
        )

    def clear(self) -> None:
        """A new leader begins: nothing that it began is older."""
        self._batches.clear()
        self._ids = 0
        self._lost_before = 0
