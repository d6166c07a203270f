"""Parameter-sensitive plans: one statement has several plans for different selectivities.

``a.id > $x`` may select two nodes or all of them, and the best join order differs. Each plan
records the cardinalities that it was made for (``planner/probes.py``). They are measured again
before the operators run. If they differ too much, another plan is chosen, or created if none fits.
The same holds for the selectivities that earlier runs have observed (``observations.py``).

A generated function runs without this check. If its plan is far off, the function exceeds its limit
of steps, and leaves the run to the operators.
"""

from collections.abc import Callable
from math import inf
from typing import NamedTuple

from rayft.graph.cypher.planner.probes import (
    Measure,
    Probe,
)
from rayft.graph.cypher.statements.measurements import Measurement, RunValues, measurement_of
from rayft.graph.cypher.statements.observations import Observations
from rayft.graph.cypher.syntax import Expression
from rayft.graph.storage.reading.interface import GraphReads

# A plan is not reused if a measured cardinality differs from its assumption by more than this
# factor.
_RATIO_MAX = 4.0  # tuning only; tests vary it from 1 to 2
# Sizes below this many rows are treated as equal.
_ROWS_MIN = 4.0
_VARIANTS_MAX = 8  # tuning only; tests vary it from 1 to 4
# Replaces ``_RATIO_MAX`` once ``_VARIANTS_MAX`` plans exist, so that replanning stays rare.
_RATIO_WHEN_FULL_MAX = 32.0
# The maximum number of sizes measured per run, to keep the check short. Others are guessed.
_PROBES_MAX = 16  # tuning only; tests vary it from 0 to 4

_Sizes = dict[Measurement, float | None]
_Shares = dict[Expression, float]
type _Planner[Planned] = Callable[[GraphReads, Measure, _Shares], Planned]


class _Variant[Planned](NamedTuple):
    """A plan, with the measured sizes and the observed selectivities that it was made for."""

    planned: Planned
    assumed: _Sizes
    observed: _Shares


class PlanVariants[Planned]:
    """The plan variants of a statement. ``current`` is the one that was chosen last.

    Threads share it without a lock, because a lost update only causes repeated planning.
    """

    __slots__ = ("_measurements", "_observations", "_variants", "current")

    def __init__(
        self,
        plan: _Planner[Planned],
        root: GraphReads,
        values: RunValues | None,
        observations: Observations,
    ) -> None:
        self._observations = observations
        self._measurements: dict[Probe, Measurement] = {}
        self._variants = [self._new(plan, root, values)]  # the most recently used first
        self.current = self._variants[0].planned

    def fitting(
        self, plan: _Planner[Planned], root: GraphReads, values: RunValues | None
    ) -> Planned:
        """Choose or create the plan that fits a run's parameters; with None, the generic plan."""
        variants = self._variants
        observed = self._observed(root, values)
        if not (self._measurements or observed or variants[0].observed):
            return variants[0].planned
        sizes = {each: each.size(root, values) for each in self._measurements.copy().values()}
        best = min(variants, key=lambda variant: _error(variant, sizes, observed))
        ratio_max = _RATIO_MAX if len(variants) < _VARIANTS_MAX else _RATIO_WHEN_FULL_MAX
        if _error(best, sizes, observed) > ratio_max:
            best = self._new(plan, root, values)
        self._variants = [best, *(each for each in variants if each is not best)][:_VARIANTS_MAX]
        self.current = best.planned
        return best.planned

    def _observed(self, root: GraphReads, values: RunValues | None) -> _Shares:
        return {} if values is None else self._observations.shares(root.database, values.parameters)

    def _new(
        self, plan: _Planner[Planned], root: GraphReads, values: RunValues | None
    ) -> _Variant[Planned]:
        """Plan the statement for a run's parameters, and record each size that the planner uses."""
        assumed: _Sizes = {}

        def measure(probe: Probe) -> float | None:
            if (measurement := self._measurements.get(probe)) is None:
                if len(self._measurements) >= _PROBES_MAX or not (new := measurement_of(probe)):
                    return None
                measurement = self._measurements.setdefault(probe, new)
            if measurement not in assumed:
                assumed[measurement] = measurement.size(root, values)
            return assumed[measurement]

        observed = self._observed(root, values)
        return _Variant(plan(root, measure, observed), assumed, observed)


def _error[Planned](variant: _Variant[Planned], sizes: _Sizes, observed: _Shares) -> float:
    """The largest factor by which a cardinality or selectivity differs from a plan's assumption."""
    if variant.observed.keys() != observed.keys():
        return inf
    ratios = [_ratio(rows, sizes[each]) for each, rows in variant.assumed.items()]
    ratios += [max(old / observed[t], observed[t] / old) for t, old in variant.observed.items()]
    return max(ratios, default=1.0)


def _ratio(one: float | None, other: float | None) -> float:
    """The factor between two sizes. It is infinite if only one of them is unknown (None)."""
    if one is None or other is None:
        return 1.0 if one is other else inf
    return max(one, other, _ROWS_MIN) / max(min(one, other), _ROWS_MIN)
