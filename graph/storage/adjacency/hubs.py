"""Charges the copies of a hub's adjacency list to the statement that reads it.

A node's list is read whole, by many kinds of readers, and only the storage knows whether that takes
a copy. So a statement names its budget for the time in which it runs (``ChargedLists``), and the
storage charges each large copy before it makes it. Reads outside a statement are not charged.

A *hub* is a node with very many relationships. For example, reading the list of a node with ten
million followers may merge several sorted runs into a new array. That memory must count against the
statement's memory limit.
"""

from collections.abc import Callable
from contextvars import ContextVar
from typing import Final, Protocol

# Only longer lists are charged. A shorter one takes a few MiB, like any batch of rows. Counting
# reads at most this many entries at once (``COUNTED_AT_ONCE``), so it is never charged.
HUB_ENTRIES: Final = 1 << 16


class ListBudget(Protocol):
    """The part of a statement's ``Budget`` that pays for lists."""

    used_bytes: int

    def keep(self, size_bytes: int, /) -> None: ...


_budget: ContextVar[ListBudget | None] = ContextVar("list_budget", default=None)


class ChargedLists:
    """A context manager within which ``budget`` pays for the lists of hubs."""

    __slots__ = ("_budget", "_token")

    def __init__(self, budget: ListBudget) -> None:
        self._budget = budget

    def __enter__(self) -> None:
        self._token = _budget.set(self._budget)

    def __exit__(self, *_: object) -> None:
        _budget.reset(self._token)


def charge_copy(entries: int, entry_bytes: int) -> Callable[[], None]:
    """Charge a copy of a list, and return the function that takes the charge back.

    Raises what the budget raises if the copy does not fit.
    """
    if entries <= HUB_ENTRIES or (budget := _budget.get()) is None:
        return _nothing
    size_bytes = entries * entry_bytes

    def release() -> None:
        budget.used_bytes -= size_bytes  # ``Budget.release`` could raise, and finalizers call this

    try:
        budget.keep(size_bytes)
    except BaseException:
        release()
        raise
    return release


def _nothing() -> None:
    pass
