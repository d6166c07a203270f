"""What all indexes have in common, and how roots share a vector index.

Range indexes (``ranges.py``) and search indexes (``search_entries.py``) keep their entries in each
root. A vector index is shared by roots, in the way that this page describes.

*Superset.* An index maps a key (``keys.py``) to the entities that have, had, or in some root not
seen here will have, that key. The invariant: **an index holds at least every entry of every root
that refers to it.** A root adds to its own index whenever it writes a value; a fork refers to the
same object; nothing is ever taken out. So a reader verifies each candidate against its own root
(has the label or type, has the value), and an index costs nothing to fork.

*Sweeping.* Entries of aborted, overwritten or deleted values are garbage. When a root finds more
than twice as many entries as it can have live ones, it builds a new index from its own contents
and refers to that from then on. The new index is a superset of that root by construction, and of
its later forks, which add to it; every other root still refers to the old object, to which
nobody has done anything. So no reader is disturbed and the invariant holds with no coordination;
the old index is freed with the last root that refers to it.

*Filling.* An index over many texts or vectors is filled by a thread (``index_upkeep.py``), since
that takes seconds and writes must go on. Whoever searches it waits until it has all (``wait``).
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Sequence
from typing import Any

from rayft.graph.errors import GraphError, LimitError
from rayft.graph.storage.base.keys import Key
from rayft.graph.storage.schema import IndexInfo
from rayft.graph.values.vector import Vector

__all__ = ["GARBAGE_SPARE", "RECENT", "Index"]

GARBAGE_SPARE = 4_096
# Vector indexes look for an entry among so many of the latest before they add it.
RECENT = 65_536

# Between two looks at whether a search that waits for an index has run out of time.
_WAIT_SECONDS = 0.1
# Threads that wait for indexes at one time. A server has few for reads, and needs some for others.
_WAITING_MAX = 2
_waiting = threading.BoundedSemaphore(_WAITING_MAX)


class Index:
    """The base class of indexes. One of this class itself has no entries."""

    partial = False  # whether an entity without the first property may have an entry
    ordered = False  # whether it is a range index, whose entries are in the root
    segmented = False  # whether it is a search index, whose entries are there, too

    __slots__ = (
        "__weakref__",
        "expected",
        "failure",
        "filled",
        "info",
        "is_stored",
        "lacks_memory",
        "single",
        "size",
        "sweep_size",
        "unique",
    )

    def __init__(self, info: IndexInfo) -> None:
        self.info = info
        self.single = len(info.properties) == 1
        self.unique = info.constraint is not None
        self.size = 0  # of a search index: the entities that it has been filled with
        self.sweep_size = GARBAGE_SPARE  # below this, asking again is no use
        self.filled = threading.Event()  # with what the graph held when the index was made
        self.filled.set()
        self.expected = 0  # entries that it will have then, at most
        self.failure: BaseException | None = None  # why it could not be filled
        self.lacks_memory = False  # filling pauses for that reason
        self.is_stored = False  # blocks have what it was filled with

    # keys

    def key(self, values: Sequence[Any]) -> Key | None:
        """The key of an entity with these values of the index's properties; None: no entry."""
        return None

    def keys(self, columns: Sequence[Vector]) -> list[Key | None]:
        """The key of each row; one column for each property of the index."""
        return [self.key((value,)) for value in columns[0].to_list()]

    # writes

    def add(self, keys: Sequence[Key | None], owners: Sequence[int]) -> None:
        """Add an entry to a shared index for each pair whose key is not None."""

    def needs_sweep(self, live_max: int) -> bool:
        """Whether the index has over twice the ``live_max`` entries that a root can need."""
        self.sweep_size = 2 * live_max + GARBAGE_SPARE
        return self.size > self.sweep_size

    # reads

    @property
    def memory_bytes(self) -> int:
        """An estimate of the memory of the entries that roots share, in bytes."""
        return 0

    @property
    def left(self) -> int:
        """The number of entries that still wait to enter the fast search structure."""
        return 0

    @property
    def built(self) -> float:
        """The percentage of the entries that are in the fast search structure."""
        total = max(self.size, self.expected)
        left = total - self.size + self.left
        percent = 100.0 * (1 - left / total) if left else 100.0
        return percent if self.filled.is_set() else min(percent, 99.0)

    @property
    def state(self) -> str:
        """The index's state as SHOW INDEXES shows it: ONLINE, POPULATING or FAILED."""
        if self.failure is not None:
            return "FAILED"
        return "ONLINE" if self.filled.is_set() else "POPULATING"

    def wait(self, check: Callable[[], None]) -> None:
        """Wait until the index has been populated.

        Args:
            check: called now and then; raises when the caller's time is up.

        Raises:
            GraphError: the index could not be filled, lacks memory, or has too many waiters.
        """
        if not self.filled.is_set():
            if not _waiting.acquire(blocking=False):
                raise GraphError(
                    f"The index '{self.info.name}' is being filled ({self.built:.0f}%), and "
                    f"{_WAITING_MAX} searches wait for that already. Try again in a moment.",
                    code="Neo.TransientError.General.DatabaseUnavailable",
                )
            try:
                while not self.filled.wait(_WAIT_SECONDS):
                    check()
                    if self.lacks_memory:
                        raise LimitError(
                            f"The server has no memory to fill the index '{self.info.name}' beyond "
                            f"{self.built:.0f}%. It goes on when there is room. Drop an index, or "
                            "restart the servers with a higher --memory_limit."
                        )
            finally:
                _waiting.release()
        if self.failure is not None:
            raise GraphError(
                f"The index '{self.info.name}' could not be filled ({self.failure!r}). Drop it and "
                "create it again.",
                code="Neo.DatabaseError.Schema.IndexCreationFailed",
            )
