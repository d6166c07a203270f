"""What all indexes share, and the entries of text and point indexes: ids by key.

Range indexes keep their entries in each root (``ranges.py``). All other kinds are shared by roots,
in the way that this page describes.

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

*Filling.* An index over many texts or vectors is filled by a thread (``upkeep.py``), since that
takes seconds and writes must go on. Whoever searches it waits until it has all of them (``wait``).

Threads: writers take the index's lock (roots of several threads may share it); readers need none,
since a dictionary lookup and a list copy are atomic. Who asks for more than one key waits while the
order over the keys (``text_keys.py``) takes in what is new; writers do not wait for that.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Sequence
from typing import Any

from neo4j.spatial import Point

from rayft.graph.errors import GraphError, LimitError
from rayft.graph.storage.base.keys import Key, key_of
from rayft.graph.storage.base.layers import SLICE_KEYS, Layers
from rayft.graph.storage.index.point_keys import Points
from rayft.graph.storage.index.text_keys import Texts
from rayft.graph.storage.schema import POINT, IndexInfo
from rayft.graph.values.vector import Kind, Vector

__all__ = ["GARBAGE_SPARE", "RECENT", "Index"]

GARBAGE_SPARE = 4_096
# Vector and full-text indexes look for an entry among so many of the latest before they add it.
RECENT = 65_536

Order = Texts | Points
# Between two looks at whether a search that waits for an index has run out of time.
_WAIT_SECONDS = 0.1
# Threads that wait for indexes at one time. A server has few for reads, and needs some for others.
_WAITING_MAX = 2
_waiting = threading.BoundedSemaphore(_WAITING_MAX)


class Index:
    """The base class of indexes, which maps keys to ids: one int, or an unordered list."""

    partial = False  # whether an entity without the first property may have an entry
    ordered = False  # whether it is a range index, whose entries are in the root

    __slots__ = (
        "__weakref__",
        "_fresh",
        "_lock",
        "_order",
        "_order_lock",
        "entries",
        "expected",
        "failure",
        "filled",
        "info",
        "lacks_memory",
        "single",
        "size",
        "sweep_size",
        "taken",
        "unique",
    )

    def __init__(self, info: IndexInfo) -> None:
        self.info = info
        self.single = len(info.properties) == 1
        self.taken = Point if info.kind == POINT else str  # the class of values that have entries
        self.unique = info.constraint is not None
        self.entries: Layers[Key, int | list[int]] = Layers()
        self.size = 0
        self.sweep_size = GARBAGE_SPARE  # below this, asking again is no use
        self.filled = threading.Event()  # with what the graph held when the index was made
        self.filled.set()
        self.expected = 0  # entries that it will have then, at most
        self.failure: BaseException | None = None  # why it could not be filled
        self.lacks_memory = False  # filling pauses for that reason
        self._lock = threading.Lock()
        self._fresh: list[Any] = []  # distinct keys that the order does not have yet
        self._order_lock = threading.Lock()
        self._order: Order = Points() if info.kind == POINT else Texts()

    # keys

    def key(self, values: Sequence[Any]) -> Key | None:
        """The key of an entity with these values of the index's properties; None: no entry."""
        return key_of(values[0]) if isinstance(values[0], self.taken) else None

    def keys(self, columns: Sequence[Vector]) -> list[Key | None]:
        """The key of each row; one column for each property of the index."""
        if self.taken is str and columns[0].kind is Kind.STRING:
            return columns[0].to_list()
        return [self.key((value,)) for value in columns[0].to_list()]

    # writes

    def add_one(self, key: Key, owner: int) -> None:
        with self._lock:
            self._add(key, owner)

    def add(self, keys: Sequence[Key | None], owners: Sequence[int]) -> None:
        """Add an entry for each pair whose key is not None."""
        with self._lock:
            for start in range(0, len(keys), SLICE_KEYS):
                stop = start + SLICE_KEYS
                self._add_slice(keys[start:stop], owners[start:stop])

    def _add_slice(self, keys: Sequence[Key | None], owners: Sequence[int]) -> None:
        distinct = {key for key in keys if key is not None}
        if len(distinct) == len(keys) and self.entries.isdisjoint(distinct):
            self._fresh.extend(keys)
            self.entries.add_many(keys, owners)
            self.size += len(keys)
            return
        for key, owner in zip(keys, owners, strict=True):
            if key is not None:
                self._add(key, owner)

    def _add(self, key: Key, owner: int) -> None:
        current = self.entries.get(key)
        if current is None:
            self._fresh.append(key)
            self.entries.add(key, owner)
        elif isinstance(current, int):
            if current == owner:
                return
            self.entries[key] = [current, owner]
        else:
            if current[-1] == owner:
                return
            current.append(owner)
        self.size += 1

    def needs_sweep(self, live_max: int) -> bool:
        """Whether the index has over twice the ``live_max`` entries that a root can need."""
        self.sweep_size = 2 * live_max + GARBAGE_SPARE
        return self.size > self.sweep_size

    # reads

    @property
    def memory_bytes(self) -> int:
        """An estimate of the index's memory in bytes."""
        return self.size * 120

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

    def candidates(self, keys: Iterable[Key]) -> list[int]:
        """Entities that may have one of ``keys``: at least all that do, some of them repeatedly."""
        owners: list[int] = []
        for key in keys:
            found = self.entries.get(key)
            if isinstance(found, int):
                owners.append(found)
            elif found is not None:
                owners += found
        return owners

    def order(self) -> Order:
        """The search structure over the distinct keys, brought up to date first."""
        with self._order_lock:
            if self._fresh:
                with self._lock:
                    fresh, self._fresh = self._fresh, []
                self._order.add(fresh)
            return self._order
