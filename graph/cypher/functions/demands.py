"""Estimates the memory of function calls whose result may be far larger than their arguments.

Most functions take time and memory in proportion to their arguments, so it is enough to check the
limits between calls. Others multiply their arguments, as ``replace`` does, or visit shared parts of
a value many times. Such a call is refused if it would exceed the statement's memory limit.
"""

from collections.abc import Callable, Sequence
from typing import Any

from rayft.graph.cypher.runtime.evaluation import LARGE_VALUE, Context
from rayft.graph.values.sizes import check_size

# A memory estimator: maps a function's arguments to the minimum bytes that the call needs.
Demand = Callable[..., int]

ELEMENT_BYTES = 8
_DEMANDS: dict[Callable[..., Any], Demand] = {}


def demands[Implementation: Callable[..., Any]](
    demand: Demand,
) -> Callable[[Implementation], Implementation]:
    """Attach a memory estimator to a function. Put this below the registering decorator."""

    def decorate(implementation: Implementation) -> Implementation:
        _DEMANDS[implementation] = demand
        return implementation

    return decorate


def demand_of(implementation: Callable[..., Any]) -> Demand | None:
    return _DEMANDS.get(implementation)


def admit(demand: Demand, arguments: Sequence[Any], context: Context) -> None:
    """Raise ``LimitError`` if a call would exceed the statement's memory limit."""
    try:
        size_bytes = demand(*arguments)
    except TypeError, AttributeError:
        return  # the call itself will report the invalid argument
    if size_bytes > LARGE_VALUE:
        context.budget.expect(size_bytes)


# Memory estimators, as decorators: ``walks`` is for functions that compare or hash nested values,
# and ``prints`` for those that serialize them.
walks = demands(lambda *values: ELEMENT_BYTES * sum(map(check_size, values)))
prints = demands(lambda *values: ELEMENT_BYTES * sum([check_size(v, texts=True) for v in values]))
