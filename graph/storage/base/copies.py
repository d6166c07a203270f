"""Limits the memory of all arrays that readers derive from a graph and cache.

All graphs of a process share one limit. When it is reached, the oldest copies are dropped. A reader
that is using a dropped copy keeps its arrays alive until it has finished.

A reader asks ``COPIES.has_room(size)`` before it builds such arrays, and then calls
``COPIES.add(owner, size)``. An eviction calls ``owner.drop()``.
"""

import threading
import weakref
from typing import Protocol

from rayft.graph.storage.base.spare_memory import SPARE_MEMORY


class Copy(Protocol):
    """An object that owns cached arrays, such as a flat copy of adjacency lists."""

    def drop(self) -> None:
        """Evict the cached arrays. Any thread may call this at any time."""


class Copies:
    """Enforces a memory limit on cached arrays by evicting the oldest first. Thread-safe.

    It holds only weak references to the objects that own the arrays.
    """

    def __init__(self, bytes_max: int) -> None:
        self.bytes_max = bytes_max
        self._size_bytes = 0
        self._sizes: dict[weakref.ref[Copy], int] = {}  # the oldest first
        # References to freed owners. The garbage collector appends to this list at any moment, even
        # while the lock is held.
        self._ended: list[weakref.ref[Copy]] = []
        self._lock = threading.Lock()

    def has_room(self, size_bytes: int, passing_bytes: int = 0) -> bool:
        """Whether a copy of ``size_bytes`` fits the cache and the spare memory.

        ``passing_bytes`` is the additional, temporary memory needed to build the copy.
        """
        return size_bytes <= self.bytes_max and SPARE_MEMORY.has_room(size_bytes + passing_bytes)

    def add(self, owner: Copy, size_bytes: int) -> None:
        """Account for arrays that ``owner`` has cached, and evict older ones to make room."""
        with self._lock:
            self._evict_down_to(self.bytes_max - size_bytes)
            key = weakref.ref(owner, self._ended.append)
            self._sizes[key] = self._sizes.get(key, 0) + size_bytes
            self._size_bytes += size_bytes

    def limit(self, bytes_max: int) -> None:
        """Set the limit, and drop the oldest copies that exceed it."""
        with self._lock:
            self.bytes_max = bytes_max
            self._evict_down_to(bytes_max)

    def clear(self) -> None:
        """Drop all copies."""
        with self._lock:
            self._evict_down_to(-1)

    @property
    def size_bytes(self) -> int:
        with self._lock:
            self._forget_freed_owners()
            return self._size_bytes

    def _forget_freed_owners(self) -> None:
        while self._ended:
            self._size_bytes -= self._sizes.pop(self._ended.pop(), 0)

    def _evict_down_to(self, size_bytes: int) -> None:
        self._forget_freed_owners()
        while self._sizes and self._size_bytes > size_bytes:
            key = next(iter(self._sizes))
            self._size_bytes -= self._sizes.pop(key)
            if (owner := key()) is not None:
                owner.drop()


# A server replaces this default with a limit derived from its own memory limit.
COPIES = Copies(2**30)
