"""The numeric aggregates: sum, avg, stDev and stDevP.

Sums of integers are exact: they use 64-bit accumulators while an upper bound on the partial sums
rules out overflow, and Python integers after that. ``sum`` adds floats in row order, and ``avg`` in
double-double precision. Durations sum part by part. The deviation combines per-chunk means and
squares (Chan, Golub, LeVeque 1979), which stays accurate where the sum of squares would not.

A plan may give ``sum`` and ``avg`` a second argument, which says how many rows each row stands for.

``aggregates_state.py`` defines the interface: ``update`` runs for each chunk of rows, in which
``groups[i]`` is the group of row ``i``, and ``finish`` gives one value for each group. ``SumState``
does the adding for ``sum`` and ``avg``. *Double-double* means that a float sum is kept together
with its rounding error (``double_double.py``).
"""

from collections import Counter
from collections.abc import Sequence
from fractions import Fraction
from functools import reduce
from math import fsum, hypot, isfinite
from operator import add
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph import gql
from rayft.graph.cypher.functions import double_double
from rayft.graph.cypher.functions.aggregates_state import (
    Aggregate,
    AggregateState,
    add_counts,
    grown,
    present,
)
from rayft.graph.cypher.functions.definition import wrong_type
from rayft.graph.cypher.runtime.evaluation import EvaluationBudget, with_nulls
from rayft.graph.cypher.runtime.value_arithmetic import INT_MAX, INT_MIN
from rayft.graph.errors import CypherArgumentError, CypherTypeError
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.references import boxed, tighten
from rayft.graph.values.temporal import arithmetic
from rayft.graph.values.temporal.values import NANOS_PER_SECOND
from rayft.graph.values.vector import IntArray, Kind, Vector

FloatArray = npt.NDArray[np.float64]
# Partial sums below this bound, as estimated by floats, cannot overflow 64 bits.
SAFE_SUM = 2.0**62
_ROUGH_SUM_MAX = 2.0**40
# Every integer below this bound is exactly representable as a float.
_EXACT_FLOAT = 2**53


class SumState(AggregateState):
    """Each group's sums of integers, floats and durations, in arrays indexed by group number.

    A group's total is ``integers + exact + floats + errors``, and a single float makes it a Float.
    With ``precise``, the rounding errors of ``floats`` are kept, and the sums do not overflow.
    """

    __slots__ = (
        "bound",
        "count_bound",
        "counts",
        "duration_counts",
        "durations",
        "errors",
        "exact",
        "exact_counts",
        "float_counts",
        "floats",
        "integers",
    )

    def __init__(self, budget: EvaluationBudget | None, *, precise: bool = False) -> None:
        super().__init__(budget)
        self.counts: IntArray = np.zeros(0, dtype=np.int64)
        self.float_counts: IntArray = np.zeros(0, dtype=np.int64)
        self.integers: IntArray = np.zeros(0, dtype=np.int64)
        self.floats: FloatArray = np.zeros(0)
        self.errors: FloatArray | None = np.zeros(0) if precise else None
        # Each group's arbitrary-precision sum, used once ``bound`` shows that 64 bits might
        # overflow.
        self.exact: dict[int, int] = {}
        self.bound = 0.0  # an upper bound on the magnitude of every sum in ``integers``
        # The same for the counts, because weighted rows can stand for more than 2**63 values.
        self.exact_counts: Counter[int] = Counter()
        self.count_bound = 0.0
        # Each group's sum of durations as (months, days, nanoseconds). These are plain integers,
        # because a sum may exceed the range of a Duration even if the average does not.
        self.durations: dict[int, tuple[int, int, int]] = {}
        self.duration_counts: Counter[int] = Counter()

    def add(self, groups: IntArray, group_count: int, vector: Vector, name: str) -> None:
        """Add values that are not null to the sums of their groups."""
        self.counts = grown(self.counts, group_count)
        add_counts(self.counts, groups)
        if vector.kind is Kind.INT:
            self._add_integers(groups, group_count, vector.data)
        elif vector.kind is Kind.FLOAT:
            self._add_floats(groups, group_count, vector.data)
        else:
            self._add_mixed(groups, group_count, boxed(vector), name)

    def add_weighted(
        self, groups: IntArray, group_count: int, vector: Vector, weights: IntArray, name: str
    ) -> None:
        """Like ``add``, but each value counts as often as its weight says."""
        self.counts = grown(self.counts, group_count)
        self.add_weights(groups, weights)
        if vector.kind is Kind.FLOAT:
            self._add_floats(groups, group_count, vector.data, weights)
        elif vector.kind is Kind.INT and _sum_bound(vector.data * 1.0 * weights) < SAFE_SUM:
            self._add_integers(groups, group_count, vector.data * weights)
        else:
            values = boxed(vector)
            float_rows = []
            for row, (group, value, weight) in enumerate(
                zip(groups.tolist(), values, weights.tolist(), strict=True)
            ):
                if type(value) is int:
                    self.exact[group] = self.exact.get(group, 0) + value * weight
                elif type(value) is float:
                    float_rows.append(row)
                else:
                    self._add_duration(group, value, weight, name)
            if float_rows:
                floats = np.array([values[row] for row in float_rows])
                self._add_floats(groups[float_rows], group_count, floats, weights[float_rows])

    def add_weights(self, groups: IntArray, weights: IntArray) -> None:
        """Add to the counts of some groups. ``counts`` is positive for each group with a value."""
        self.count_bound += float(weights.sum(dtype=np.float64))
        if self.count_bound >= SAFE_SUM:
            # Keep 1 of each weight in ``counts``, and the rest in integers that cannot overflow.
            for group, weight in zip(groups.tolist(), weights.tolist(), strict=True):
                self.exact_counts[group] += max(int(weight) - 1, 0)
            weights = np.minimum(weights, 1)
        np.add.at(self.counts, groups, weights.astype(np.int64, copy=False))

    def count(self, group: int) -> int:
        """Return the number of a group's values."""
        return int(self.counts[group]) + self.exact_counts[group] if group < len(self.counts) else 0

    def _add_duration(self, group: int, value: Any, times: int, name: str) -> None:
        if not isinstance(value, driver.Duration):
            raise wrong_type(name, "Numbers or Durations", value)
        months, days, nanos = self.durations.get(group, (0, 0, 0))
        nanos += times * (value.seconds * NANOS_PER_SECOND + value.nanoseconds)
        self.durations[group] = (months + times * value.months, days + times * value.days, nanos)
        self.duration_counts[group] += times

    def _add_integers(self, groups: IntArray, group_count: int, data: IntArray) -> None:
        self.integers = grown(self.integers, group_count)
        self.bound += _sum_bound(data)
        if self.bound < SAFE_SUM:
            if group_count == 1:
                self.integers[0] += data.sum()
            else:
                np.add.at(self.integers, groups, data)
            return
        exact = self.exact
        for group, value in zip(groups.tolist(), data.tolist(), strict=True):
            exact[group] = exact.get(group, 0) + value

    def _add_floats(
        self, groups: IntArray, group_count: int, data: FloatArray, weights: IntArray | None = None
    ) -> None:
        self.floats = grown(self.floats, group_count)
        self.float_counts = grown(self.float_counts, group_count)
        add_counts(self.float_counts, groups)
        with np.errstate(all="ignore"):
            if self.errors is None:
                np.add.at(self.floats, groups, data if weights is None else data * weights)
                return
            self.errors = grown(self.errors, group_count)
            if not max(data.max(), -data.min()) < double_double.MAGNITUDE_MAX:
                data = self._add_extremes(groups, data, weights)
            if weights is not None:
                data, lost = double_double.two_product(data, weights.astype(np.float64))
                np.add.at(self.errors, groups, lost)
            double_double.add_to_groups(self.floats, self.errors, groups, data)

    def _add_extremes(
        self, groups: IntArray, data: FloatArray, weights: IntArray | None
    ) -> FloatArray:
        """Add NaN, the infinities and huge floats. Returns the data with zeros in their place."""
        ordinary = np.abs(data) < double_double.MAGNITUDE_MAX
        finite = np.isfinite(data)
        np.add.at(self.floats, groups[~finite], data[~finite])
        # Floats this large are whole numbers, so they can be added exactly as integers.
        for row in np.flatnonzero(finite & ~ordinary).tolist():
            group = int(groups[row])
            weight = 1 if weights is None else int(weights[row])
            self.exact[group] = self.exact.get(group, 0) + int(data[row]) * weight
        return np.where(ordinary, data, 0.0)

    def _add_mixed(self, groups: IntArray, group_count: int, values: list[Any], name: str) -> None:
        """Add Python values of any type, after separating the integers, floats and durations."""
        integer_rows: list[int] = []
        float_rows: list[int] = []
        for row, value in enumerate(values):
            cls = type(value)
            if cls is int:
                integer_rows.append(row)
            elif cls is float:
                float_rows.append(row)
            else:
                self._add_duration(int(groups[row]), value, 1, name)
        if integer_rows:
            integers = np.array([values[row] for row in integer_rows], dtype=np.int64)
            self._add_integers(groups[integer_rows], group_count, integers)
        if float_rows:
            floats = np.array([values[row] for row in float_rows], dtype=np.float64)
            self._add_floats(groups[float_rows], group_count, floats)

    def total(self, group: int, name: str) -> Any:
        """Return one group's sum, or 0 if empty. Durations give (months, days, nanoseconds)."""
        duration = self.durations.get(group)
        integer = int(self.integers[group]) if group < len(self.integers) else 0
        integer += self.exact.get(group, 0)
        floating = group < len(self.float_counts) and self.float_counts[group] > 0
        if duration is not None:
            if self.duration_counts[group] < self.count(group):
                raise CypherTypeError(
                    f"Invalid input for function `{name}()`: it cannot mix Numbers and Durations.",
                    diagnostics=gql.WRONG_ARGUMENT_TYPE,
                )
            return duration
        if not floating:
            return integer
        rounded = self.floats[group].item()
        if not isfinite(rounded):
            return rounded
        if self.errors is None:
            return float(integer) + rounded
        return integer + Fraction(rounded) + Fraction(self.errors[group].item())


def _sum_bound(data: IntArray) -> float:
    """An upper bound on the sum of the absolute values.

    A cheap bound is tried first. If that is large, the sum itself is computed in floats.
    """
    rough = float(max(int(data.max()), -int(data.min()))) * len(data)
    return rough if rough < _ROUGH_SUM_MAX else float(np.abs(data.astype(np.float64)).sum())


class SumAggregate(Aggregate[SumState]):
    """``sum(value)``. It gives 0 for no values, and a Float if any value is a Float."""

    name = "sum"

    def create(self, budget: EvaluationBudget | None = None) -> SumState:
        return SumState(budget)

    def update(
        self, state: SumState, groups: IntArray, group_count: int, arguments: Sequence[Vector]
    ) -> None:
        groups, vector = present(groups, arguments[0])
        if len(groups) and len(arguments) > 1:
            # Drop the weights of the rows whose value is null.
            weights, _ = present(arguments[1].data, arguments[0])
            state.add_weighted(groups, group_count, vector, weights, self.name)
        elif len(groups):
            state.add(groups, group_count, vector, self.name)

    def finish(self, state: SumState, group_count: int) -> Vector:
        # If all groups have only integers, or all only floats, the array is the result.
        if not state.durations and not state.exact:
            floats = grown(state.float_counts, group_count)[:group_count] > 0
            if not floats.any():
                return Vector(Kind.INT, grown(state.integers, group_count)[:group_count])
            if floats.all() and not len(state.integers):
                return Vector(Kind.FLOAT, state.floats[:group_count])
        return tighten(
            [_as_cypher_value(state.total(group, "sum")) for group in range(group_count)]
        )

    def of_values(self, values: list[Any]) -> Any:
        types = set(map(type, values))
        if types <= {int}:
            return _as_cypher_value(sum(values))
        if types == {float}:
            # Avoid sum(), whose rounding changed in Python 3.12.
            return reduce(add, values, 0.0)
        return super().of_values(values)


def _as_cypher_value(total: Any) -> Any:
    """Convert a result of ``SumState.total`` to a Cypher value. A tuple is a duration."""
    if type(total) is tuple:
        return arithmetic.exact_duration(*total)
    # A sum that overflows an Integer becomes a Float.
    return float(total) if type(total) is int and not INT_MIN <= total <= INT_MAX else total


class PartialSumAggregate(SumAggregate):
    """The internal aggregate for one worker's partial sum in a parallel read; null if empty.

    Raises ``CypherArgumentError`` if adding the partial sums could differ from a single sum.
    """

    def finish(self, state: SumState, group_count: int) -> Vector:
        if state.exact or np.isinf(state.floats).any():
            raise CypherArgumentError("This sum cannot be computed exactly from partial sums.")
        has_values = grown(state.counts, group_count)[:group_count] > 0
        sums = super().finish(state, group_count)
        return sums if has_values.all() else with_nulls(sums, has_values)


class PathCountAggregate(SumAggregate):
    """Adds up the path counts of rows. On overflow it fails, whereas ``sum`` gives a Float."""

    def finish(self, state: SumState, group_count: int) -> Vector:
        counts = super().finish(state, group_count)
        if counts.kind is not Kind.INT:
            raise too_many_paths()
        return counts


def too_many_paths() -> CypherArgumentError:
    """The error for a count of paths that overflows."""
    return CypherArgumentError(
        "The pattern has more paths than an Integer can count. To count or add up each end node"
        " once, write WITH DISTINCT before the aggregate.",
        code="Neo.ClientError.Statement.ArithmeticError",
    )


class AverageAggregate(SumAggregate):
    """``avg(value)``: null for no values, otherwise a Float (or a Duration)."""

    name = "avg"

    def create(self, budget: EvaluationBudget | None = None) -> SumState:
        return SumState(budget, precise=True)

    def finish(self, state: SumState, group_count: int) -> Vector:
        counts = grown(state.counts, group_count)[:group_count]
        integers = grown(state.integers, group_count)[:group_count]
        is_small = not (state.durations or state.exact or state.exact_counts)
        if is_small and (np.abs(integers) < _EXACT_FLOAT).all():
            divisors = np.maximum(counts, 1.0)
            means = _means(state, integers, divisors) if len(state.floats) else integers / divisors
            return Vector(Kind.FLOAT, means, None if counts.all() else counts > 0)
        results: list[Any] = []
        for group in range(group_count):
            if not (count := state.count(group)):
                results.append(None)
                continue
            total = state.total(group, "avg")
            if type(total) is tuple:
                months, days, nanos = (Fraction(part, count) for part in total)
                average = arithmetic.duration_of(months, days, nanos / NANOS_PER_SECOND)
                results.append(arithmetic.with_whole_days(average))
            else:
                results.append(float(total / count))
        return tighten(results)

    def of_values(self, values: list[Any]) -> Any:
        if not values:
            return None
        types = set(map(type, values))
        if types == {int}:
            return sum(values) / len(values)
        if types == {float} and hypot(*values) < double_double.MAGNITUDE_MAX:
            total = fsum(values)
            return double_double.quotient(total, fsum([*values, -total]), len(values))
        return Aggregate.of_values(self, values)


def _means(state: SumState, integers: IntArray, counts: FloatArray) -> FloatArray:
    """Compute each group's average from its float sum, rounding error and integer sum.

    The sums in ``integers`` must be exactly representable as floats.
    """
    assert state.errors is not None
    size = len(counts)
    sums = grown(state.floats, size)[:size]
    errors = grown(state.errors, size)[:size]
    with np.errstate(all="ignore"):
        if len(state.integers):
            sums, lost = double_double.two_sum(sums, integers)
            errors = errors + lost
        return np.where(np.isfinite(sums), double_double.quotient(sums, errors, counts), sums)


class AverageOfSumsAggregate(AverageAggregate):
    """The internal aggregate that merges partial results (sum, count) into an average."""

    def update(
        self, state: SumState, groups: IntArray, group_count: int, arguments: Sequence[Vector]
    ) -> None:
        super().update(state, groups, group_count, arguments[:1])
        counts, _ = present(arguments[1].data, arguments[0])
        groups, sums = present(groups, arguments[0])
        # Each partial sum was counted as one value above, so add the rest of its count.
        more = np.maximum(counts - 1, 0)
        state.counts = grown(state.counts, group_count)
        state.add_weights(groups, more)
        for row, value in enumerate(boxed(sums) if state.durations else ()):
            if isinstance(value, driver.Duration):
                state.duration_counts[int(groups[row])] += int(more[row])


class AverageOfMeansAggregate(AverageOfSumsAggregate):
    """Merges partial results (sum, count, mean) into an average.

    For floats it uses the mean instead of the sum, which has lost digits and may have overflowed.
    """

    def update(
        self, state: SumState, groups: IntArray, group_count: int, arguments: Sequence[Vector]
    ) -> None:
        sums, counts, means = arguments
        counts = counts if counts.kind is Kind.INT else tighten(boxed(counts))
        is_float = np.full(len(sums), sums.kind is Kind.FLOAT)
        if sums.kind not in (Kind.FLOAT, Kind.INT):
            is_float = np.array([type(each) is float for each in boxed(sums)], dtype=bool)
        if len(rows := np.flatnonzero(~is_float & (counts.data > 0))):
            super().update(state, groups[rows], group_count, [sums.take(rows), counts.take(rows)])
        if len(rows := np.flatnonzero(is_float)):
            weighted = [means.take(rows), counts.take(rows)]
            AverageAggregate.update(self, state, groups[rows], group_count, weighted)


class DeviationState(AggregateState):
    """The state of ``stDev``: each group's count, mean and sum of squared deviations."""

    __slots__ = ("counts", "means", "squares")

    def __init__(self, budget: EvaluationBudget | None) -> None:
        super().__init__(budget)
        self.counts: IntArray = np.zeros(0, dtype=np.int64)
        self.means: FloatArray = np.zeros(0, dtype=np.float64)
        self.squares: FloatArray = np.zeros(0, dtype=np.float64)


class DeviationAggregate(Aggregate[DeviationState]):
    """``stDev`` (of a sample) and ``stDevP`` (of the population); 0.0 for one value."""

    def __init__(self, population: bool) -> None:
        self.population = population

    def create(self, budget: EvaluationBudget | None = None) -> DeviationState:
        return DeviationState(budget)

    def update(
        self, state: DeviationState, groups: IntArray, group_count: int, arguments: Sequence[Vector]
    ) -> None:
        groups, vector = present(groups, arguments[0])
        state.counts = grown(state.counts, group_count)
        state.means = grown(state.means, group_count)
        state.squares = grown(state.squares, group_count)
        if not len(groups):
            return
        data = self._floats(vector)
        # Compute the statistics of this chunk by group, and then merge them into the state.
        chunk_groups, inverse = np.unique(groups, return_inverse=True)
        counts = np.bincount(inverse)
        with np.errstate(all="ignore"):
            means = np.bincount(inverse, weights=data) / counts
            squares = np.bincount(inverse, weights=(data - means[inverse]) ** 2)
            old = state.counts[chunk_groups]
            total = old + counts
            delta = means - state.means[chunk_groups]
            state.means[chunk_groups] += delta * counts / total
            # Skip groups without earlier values: 0 times an infinite distance is NaN.
            between_means = np.where(old > 0, delta**2 * old * counts / total, 0.0)
            state.squares[chunk_groups] += squares + between_means
            state.counts[chunk_groups] = total

    def _floats(self, vector: Vector) -> FloatArray:
        if vector.kind not in (Kind.INT, Kind.FLOAT):
            for value in boxed(vector):
                if type(value) not in (int, float):
                    raise wrong_type("stDevP" if self.population else "stDev", "Numbers", value)
        return vector.data.astype(np.float64)

    def finish(self, state: DeviationState, group_count: int) -> Vector:
        counts = grown(state.counts, group_count)[:group_count]
        squares = grown(state.squares, group_count)[:group_count]
        degrees_of_freedom = counts if self.population else counts - 1
        divisor = np.maximum(degrees_of_freedom, 1)
        deviations = np.where(counts > 1, np.sqrt(squares / divisor), 0.0)
        return Vector(Kind.FLOAT, deviations, counts > 0)
