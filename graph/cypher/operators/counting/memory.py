"""Tracks the memory and the deadline of a ``CountMatches`` operator.

That operator counts a pattern's matches by multiplying sparse matrices, which can be large. The
errors defined here make it count fewer start nodes at a time, or enumerate the matches instead.
"""

from collections.abc import Iterator
from contextlib import contextmanager

from rayft.graph.cypher.runtime.budget import Budget

# The peak memory for one entry of a sparse product, while it is computed and added to others.
_ENTRY_BYTES = 96
# The maximum number of entries in one matrix product. A product cannot be interrupted, and larger
# products are no faster per entry.
_ENTRIES_MAX = 1 << 19  # tuning only; tests vary it from 3 to 64


class CannotCountError(Exception):
    """Counting needs too much memory or would be inexact, so the matches must be enumerated."""


class NoRoomError(CannotCountError):
    """A count's matrices do not fit into memory. They may fit for fewer start nodes."""


class CountMemory:
    """Tracks the memory of a count, which may use half of what is available.

    The other half stays free for temporary arrays and other operators. Once rows have been yielded
    (``have_left``), the count cannot fall back to listing, and may use all remaining memory.
    """

    __slots__ = ("_budget", "_held_bytes", "check", "have_left")

    def __init__(self, budget: Budget) -> None:
        self._budget = budget
        self._held_bytes = 0
        self.check = budget.check
        self.have_left = False

    @property
    def entries_max(self) -> int:
        """The maximum number of entries for one matrix product, given the remaining memory."""
        return max(min(_ENTRIES_MAX, self._budget.left_bytes // (4 * _ENTRY_BYTES)), 1)

    def has(self, size_bytes: int) -> bool:
        return 2 * size_bytes + self._held_bytes <= self._budget.left_bytes

    def hold(self, size_bytes: int) -> None:
        """Charge memory until the scope ends. Raises ``NoRoomError`` if it does not fit."""
        self.check()
        if not self.have_left and not self.has(size_bytes):
            raise NoRoomError
        self._held_bytes += size_bytes
        self._budget.charge(size_bytes)

    @contextmanager
    def scope(self, *, of_all: bool = False) -> Iterator[None]:
        """On exit, release the memory that the block has charged by ``hold``.

        ``of_all`` releases all of the block's charges, including those of operators that failed.
        """
        before = self._held_bytes
        used_bytes = self._budget.used_bytes
        try:
            yield
        finally:
            held_bytes = self._held_bytes - before
            self._held_bytes = before
            self._budget.release(self._budget.used_bytes - used_bytes if of_all else held_bytes)
