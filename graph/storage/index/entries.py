"""The base class of all indexes.

An ``Index`` object computes index keys, and is shared between roots. The entries belong to each
root: see ``ranges.py`` for range indexes and ``search_entries.py`` for search indexes.

*Filling.* An index over many texts or vectors is populated by a background thread
(``index_maintenance.py``), since that takes seconds and must not block writes. A search waits until
the index is complete (``wait``).

A *root* is one version of the graph. A *search index* is a text, point, full-text or vector index.
"""

import threading
from collections.abc import Callable, Sequence
from typing import Any

from rayft.graph.errors import GraphError, LimitError
from rayft.graph.storage.base.keys import Key
from rayft.graph.storage.schema import IndexInfo
from rayft.graph.values.vector import Vector

# The interval between deadline checks while a search waits for an index.
_WAIT_SECONDS = 0.1
# The maximum number of threads that wait for indexes. A server has few read threads, and other
# reads need some of them.
_WAITING_MAX = 2
_waiting = threading.BoundedSemaphore(_WAITING_MAX)


class Index:
    """The base class of indexes. A direct instance is only a description, without entries."""

    partial = False  # whether an entity without the first property may have an entry
    ordered = False  # whether it is a range index, with entries in ``Root.ranges``
    segmented = False  # whether it is a search index, with entries in ``Root.searches``

    __slots__ = (
        "__weakref__",
        "expected",
        "failure",
        "filled",
        "info",
        "is_stored",
        "is_wrong",
        "lacks_memory",
        "single",
        "size",
        "unique",
    )

    def __init__(self, info: IndexInfo) -> None:
        self.info = info
        self.single = len(info.properties) == 1
        self.unique = info.constraint is not None
        self.size = 0  # the number of entities added by the initial population so far
        self.filled = threading.Event()  # set once the initial population is complete
        self.filled.set()
        self.expected = 0  # an upper bound of the entries that the initial population will add
        self.failure: BaseException | None = None  # the error that stopped the population
        self.lacks_memory = False  # whether filling is paused for lack of memory
        self.is_stored = False  # whether the initial contents have been written to blocks
        self.is_wrong = False  # whether a search index has disagreed with its graph

    # keys

    def key(self, values: Sequence[Any]) -> Key | None:
        """Compute the index key from an entity's indexed values; None if it gets no entry."""
        return None

    def keys(self, columns: Sequence[Vector]) -> list[Key | None]:
        """Compute the index key of each row. ``columns`` has a vector for each indexed property."""
        return [self.key((value,)) for value in columns[0].to_list()]

    # filling

    @property
    def built(self) -> float:
        """The progress of the initial population, in percent."""
        if self.filled.is_set():
            return 100.0
        return min(100.0 * self.size / max(self.expected, 1), 99.0)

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
                    f"The index '{self.info.name}' is being populated ({self.built:.0f}%), and "
                    f"{_WAITING_MAX} searches are already waiting for it. Try again in a moment.",
                    code="Neo.TransientError.General.DatabaseUnavailable",
                )
            try:
                while not self.filled.wait(_WAIT_SECONDS):
                    check()
                    if self.lacks_memory:
                        raise LimitError(
                            f"The server has no memory to populate the index '{self.info.name}' "
                            f"beyond {self.built:.0f}%. It resumes when memory is free. Drop an "
                            "index, or restart the servers with a higher --memory_limit."
                        )
            finally:
                _waiting.release()
        if self.failure is not None:
            raise GraphError(
                f"The index '{self.info.name}' could not be filled ({self.failure!r}). Drop it and "
                "create it again.",
                code="Neo.DatabaseError.Schema.IndexCreationFailed",
            )
