"""The plans of one statement for ranges of different sizes.

``a.id > $x`` may hold two nodes or all of them, and the best order of joins differs. Each plan
keeps the counts of the ranges that it was made for. Before the operators run, the ranges are
counted again. If the plan is far off, another one takes its place, and is made if necessary.

A generated function runs without this check. If its plan is far off, the function exceeds its limit
of steps, and leaves the run to the operators.
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from typing import Generic, NamedTuple, TypeVar

from rayft.graph.cypher.plan import KeyRange
from rayft.graph.cypher.planner.statistics import RangeRows
from rayft.graph.cypher.statements.range_counts import RangeCounter, RunValues, is_countable
from rayft.graph.storage.reading.interface import GraphReads

__all__ = ["PlanVariants"]

# A plan is far off if a range is this many times larger or smaller than it has assumed.
_RATIO_MAX = 4.0
# Ranges of fewer rows count as equal.
_ROWS_MIN = 4.0
_VARIANTS_MAX = 8
# Once that many plans exist, only a larger error makes another, so that planning stays rare.
_RATIO_WHEN_FULL_MAX = 32.0
# The planner guesses the sizes of any further ranges, so that the check stays short.
_RANGES_MAX = 16

_Planned = TypeVar("_Planned")
_Counts = dict[RangeCounter, float | None]
_Planner = Callable[[GraphReads, RangeRows], _Planned]


class _Variant(NamedTuple, Generic[_Planned]):
    planned: _Planned
    assumed: _Counts


class PlanVariants(Generic[_Planned]):
    """Some plans, of which ``current`` has fitted last.

    Threads share it without a lock, because a lost update only makes a plan twice.
    """

    __slots__ = ("_counters", "_variants", "current")

    def __init__(
        self, plan: _Planner[_Planned], root: GraphReads, values: RunValues | None
    ) -> None:
        self._counters: dict[tuple[str, str | None, tuple[str, ...], KeyRange], RangeCounter] = {}
        self._variants = [self._new(plan, root, values)]  # the most recently used first
        self.current = self._variants[0].planned

    def fitting(
        self, plan: _Planner[_Planned], root: GraphReads, values: RunValues | None
    ) -> _Planned:
        """The plan for some values; with None, the one that knows no values."""
        if not self._counters:
            return self.current
        variants = self._variants
        counts = {counter: counter.rows(root, values) for counter in self._counters.copy().values()}
        best = min(variants, key=lambda variant: _error(variant.assumed, counts))
        ratio_max = _RATIO_MAX if len(variants) < _VARIANTS_MAX else _RATIO_WHEN_FULL_MAX
        if _error(best.assumed, counts) > ratio_max:
            best = self._new(plan, root, values)
        self._variants = [best, *(each for each in variants if each is not best)][:_VARIANTS_MAX]
        self.current = best.planned
        return best.planned

    def _new(
        self, plan: _Planner[_Planned], root: GraphReads, values: RunValues | None
    ) -> _Variant[_Planned]:
        assumed: _Counts = {}

        def range_rows(
            entity: str, label: str | None, keys: tuple[str, ...], bounds: KeyRange
        ) -> float | None:
            asked = entity, label, keys, bounds
            if (counter := self._counters.get(asked)) is None:
                if len(self._counters) >= _RANGES_MAX or not is_countable(bounds):
                    return None
                counter = self._counters.setdefault(asked, RangeCounter(*asked))
            if counter not in assumed:
                assumed[counter] = counter.rows(root, values)
            return assumed[counter]

        return _Variant(plan(root, range_rows), assumed)


def _error(assumed: _Counts, counts: _Counts) -> float:
    """The largest factor between a range's count and the count that a plan has assumed."""
    return max((_ratio(rows, counts[counter]) for counter, rows in assumed.items()), default=1.0)


def _ratio(one: float | None, other: float | None) -> float:
    if one is None or other is None:
        return 1.0 if one is other else inf
    return max(one, other, _ROWS_MIN) / max(min(one, other), _ROWS_MIN)
