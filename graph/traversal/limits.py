"""Defines the budget of a search, and the work estimates by which it chooses its method.

Work is counted, not timed. Its unit is about a nanosecond; only the ratios matter.
"""

from typing import Protocol

# The fixed cost of one step with arrays, and of one call of SciPy.
ARRAY_STEP_WORK = 30_000  # tuning only; tests vary it from 1e9 to 1
SCIPY_CALL_WORK = 70_000  # tuning only; tests vary it from 0 to 1e9
# The cost of each relationship that a step follows.
ENTRY_WORK = 40
# A search counts as deep from this many levels on. The fixed cost per level then dominates.
DEEP_LEVELS = 10  # tuning only; tests vary it from 2 to 4


class SearchBudget(Protocol):
    """The part of a statement's ``Budget`` that searches use."""

    used_bytes: int

    @property
    def left_bytes(self) -> int: ...
    def spare_bytes(self) -> int: ...
    def check(self) -> None: ...
    def before_long_step(self) -> None: ...
    def before_rows(self, count: int) -> None: ...
    def keep(self, size_bytes: int, /) -> None: ...
    def expect(self, size_bytes: int, /) -> None: ...


class HeldMemory:
    """Memory that counts against a budget for as long as this object lives.

    A LIMIT may abandon a search at any point, so the memory is tied to its owner's lifetime.
    """

    __slots__ = ("_budget", "_size_bytes")

    def __init__(self, budget: SearchBudget) -> None:
        self._budget = budget
        self._size_bytes = 0

    def add(self, size_bytes: int) -> None:
        """Count more memory, or less if negative. Raises ``LimitError`` if there is no room."""
        self._size_bytes += size_bytes
        self._budget.keep(size_bytes)

    def resize(self, size_bytes: int) -> None:
        """Like ``add``, given the new total."""
        self.add(size_bytes - self._size_bytes)

    def __del__(self) -> None:
        self._budget.used_bytes -= self._size_bytes  # ``release`` could raise
