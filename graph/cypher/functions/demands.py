"""Functions that may need far more than their arguments take say so before they run.

Most functions take time and memory in proportion to the memory of their arguments, so it is enough
to look at the limits between calls. Others multiply their arguments, as ``replace`` does, or walk
through parts that a value shares many times. Such a call is refused unless the statement has room.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, TypeVar

from rayft.graph.cypher.runtime.evaluation import LARGE_VALUE, Context
from rayft.graph.values.sizes import check_size

__all__ = ["ELEMENT_BYTES", "Demand", "admit", "demand_of", "demands", "prints", "walks"]

# Takes a function's arguments, and gives the bytes that the call needs at least.
Demand = Callable[..., int]
_Implementation = TypeVar("_Implementation", bound=Callable[..., Any])

ELEMENT_BYTES = 8


def demands(demand: Demand) -> Callable[[_Implementation], _Implementation]:
    """Declare an implementation's demand, below the decorator that registers it."""

    def note(implementation: _Implementation) -> _Implementation:
        vars(implementation)["demand"] = demand
        return implementation

    return note


def demand_of(implementation: Callable[..., Any]) -> Demand | None:
    return getattr(implementation, "demand", None)


def admit(demand: Demand, arguments: Sequence[Any], context: Context) -> None:
    """Raise ``LimitError`` unless the statement has room for a call."""
    try:
        size_bytes = demand(*arguments)
    except (TypeError, AttributeError):
        return  # the function itself says which argument is wrong
    if size_bytes > LARGE_VALUE:
        context.budget.expect(size_bytes)


# For a function that compares or hashes its arguments at all levels, and one that writes them out.
walks = demands(lambda *values: ELEMENT_BYTES * sum(map(check_size, values)))
prints = demands(lambda *values: ELEMENT_BYTES * sum([check_size(v, texts=True) for v in values]))
