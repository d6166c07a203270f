"""Aggregates: count, sum, avg, min, max, collect, stDev, percentiles, each also over DISTINCT.

::

    aggregate = make_aggregate("sum", distinct=False)       # once per plan
    state = aggregate.create(budget)                        # once per run
    aggregate.update(state, groups, group_count, arguments) # once per chunk
    vector = aggregate.finish(state, group_count)           # one value per group

``groups[i]`` is the group of row ``i``; ``group_count`` may grow between calls. Nulls are left out
(``count(*)`` has no argument). Typed columns are aggregated by NumPy; a column whose kind changes
between chunks, or that mixes types, goes value by value.

This file has ``count``, ``min`` and ``max``, the wrapper for DISTINCT, and at its end the
declarations of all aggregates. A *vector* is one column of a chunk of rows, and its ``kind`` is the
type of its elements. ``boxed`` converts a vector to Python values, and ``tighten`` converts them
back.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, NamedTuple, cast

import numpy as np
import numpy.typing as npt

from rayft.graph.cypher.functions.aggregates_lists import CollectAggregate, PercentileAggregate
from rayft.graph.cypher.functions.aggregates_numeric import (
    AverageAggregate,
    AverageOfMeansAggregate,
    AverageOfSumsAggregate,
    DeviationAggregate,
    PartialSumAggregate,
    PathCountAggregate,
    SumAggregate,
)
from rayft.graph.cypher.functions.aggregates_state import (
    Aggregate,
    AggregateState,
    add_counts,
    grown,
    present,
)
from rayft.graph.cypher.functions.definition import Family
from rayft.graph.cypher.functions.lazy_kernels import kernels
from rayft.graph.cypher.functions.libraries import load_libraries
from rayft.graph.cypher.functions.signatures import TypeRules
from rayft.graph.cypher.runtime.evaluation import EvaluationBudget
from rayft.graph.cypher.runtime.grouping import Grouper
from rayft.graph.cypher.syntax.trees import GQL_NAMES
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.values.arrow_texts import is_for_kernels
from rayft.graph.values.nested.structs import TupleVector
from rayft.graph.values.references import Work, boxed, tighten
from rayft.graph.values.semantics import group_key, order_key
from rayft.graph.values.sizes import check_size
from rayft.graph.values.temporal.vector import TemporalVector, pack
from rayft.graph.values.temporal.vector_fields import cell_operands, is_ordinary, order_keys
from rayft.graph.values.text_vector import CODED_ROWS_MIN, TextList, TextVector, distinct_codes
from rayft.graph.values.vector import IntArray, Kind, Vector

# The memory of a list's or map's sort key, per element.
_KEY_BYTES = 64

FAMILY = Family("Aggregating")


class CountState(AggregateState):
    __slots__ = ("counts",)

    def __init__(self, budget: EvaluationBudget | None) -> None:
        super().__init__(budget)
        self.counts: IntArray = np.zeros(0, dtype=np.int64)


class CountAggregate(Aggregate[CountState]):
    """``count(*)`` with no argument, ``count(value)`` with one."""

    def create(self, budget: EvaluationBudget | None = None) -> CountState:
        return CountState(budget)

    def update(
        self, state: CountState, groups: IntArray, group_count: int, arguments: Sequence[Vector]
    ) -> None:
        state.counts = grown(state.counts, group_count)
        if arguments:
            groups, _ = present(groups, arguments[0])
        add_counts(state.counts, groups)

    def finish(self, state: CountState, group_count: int) -> Vector:
        return Vector(Kind.INT, grown(state.counts, group_count)[:group_count])

    def of_values(self, values: list[Any]) -> Any:
        return len(values)


# A batch of packed temporal values with their group numbers. ``min`` and ``max`` buffer at most
# ``_BUFFERED_BATCHES_MAX`` batches before they reduce them.
_TemporalBatch = tuple[IntArray, TemporalVector]
_BUFFERED_BATCHES_MAX = 256  # tuning only; tests vary it from 1 to 4


class ExtremeState(AggregateState):
    """Each group's current minimum or maximum, in one of three forms.

    * If ``kind`` is INT or FLOAT, ``best`` has the numbers, and ``seen`` marks the groups with one.
    * If ``kind`` is OBJECT, ``values`` has Python values, and ``keys`` their sort keys.
    * If ``kind`` is None, only temporal values of one type have come, if any. ``cells`` holds them
      packed as integers.
    """

    __slots__ = ("best", "cells", "keys", "kind", "seen", "values")

    def __init__(self, budget: EvaluationBudget | None) -> None:
        super().__init__(budget)
        self.kind: Kind | None = None
        self.best: npt.NDArray[Any] = np.zeros(0)
        self.seen: npt.NDArray[np.bool_] = np.zeros(0, dtype=np.bool_)
        self.cells: list[_TemporalBatch] = []  # buffered temporal values, while ``kind`` is None
        self.values: list[Any] = []
        self.keys: list[Any] = []


class ExtremeAggregate(Aggregate[ExtremeState]):
    """``min`` and ``max`` in the total order of values; NaN is the greatest number."""

    def __init__(self, greatest: bool) -> None:
        self.greatest = greatest

    def create(self, budget: EvaluationBudget | None = None) -> ExtremeState:
        return ExtremeState(budget)

    def update(
        self, state: ExtremeState, groups: IntArray, group_count: int, arguments: Sequence[Vector]
    ) -> None:
        groups, vector = present(groups, arguments[0])
        if not len(groups):
            return
        if state.kind is None and self._buffer_temporals(state, groups, group_count, vector):
            return
        if state.cells:
            # A value of another type has come, so the buffered temporal values become objects.
            owners, best = self._best_temporals(state.cells)
            state.kind = Kind.OBJECT
            state.cells = []
            self._update_values(state, owners, group_count, boxed(best))
        # Where arrays can do it, first reduce the chunk to each group's best rows, so that few
        # values become Python objects.
        if cells := cell_operands(vector):
            groups, vector = self._best_temporals([(groups, cells[0])])
        elif (
            group_count == 1
            and is_for_kernels(vector)
            and (text := kernels.extreme_text(vector, self.greatest))
        ):
            groups = groups[:1]
            vector = text
        elif vector.kind is Kind.STRING and len(vector) >= CODED_ROWS_MIN:
            coded = vector if isinstance(vector, TextVector) else TextList().add(vector)
            groups, vector = self._best_texts(groups, coded)
        elif isinstance(vector, TupleVector):
            groups, vector = self._best_tuples(groups, vector)
        if state.kind is None:
            typed = vector.kind in (Kind.INT, Kind.FLOAT)
            state.kind = vector.kind if typed else Kind.OBJECT
        elif state.kind is not Kind.OBJECT and state.kind is not vector.kind:
            self._switch_to_objects(state)
        if state.kind is Kind.OBJECT:
            self._update_values(state, groups, group_count, boxed(vector))
        else:
            self._update_typed(state, groups, group_count, vector.data)

    def _buffer_temporals(
        self, state: ExtremeState, groups: IntArray, group_count: int, vector: Vector
    ) -> bool:
        """Buffer dates or times in packed form, and return whether that was possible.

        All values must have one temporal type. Once the buffer is in use, values that arrive as
        Python objects are packed, too.
        """
        batches = state.cells
        cells = (
            pack(boxed(vector)) if batches and not isinstance(vector, TemporalVector) else vector
        )
        if not isinstance(cells, TemporalVector) or not is_ordinary(cells):
            return False
        if batches and batches[0][1].type is not cells.type:
            return False
        batches.append((groups, cells))
        if (
            sum([len(batch_groups) for batch_groups, _ in batches]) > 2 * group_count
            or len(batches) > _BUFFERED_BATCHES_MAX
        ):
            state.cells = [self._best_temporals(batches)]
        return True

    def _best_temporals(self, batches: list[_TemporalBatch]) -> _TemporalBatch:
        """Reduce batches of temporal values to (group numbers, each group's min or max)."""
        groups = np.concatenate([part for part, _ in batches])
        cells = cast(TemporalVector, Vector.concat([part for _, part in batches]))
        rows = np.arange(len(groups))
        dense_groups = distinct_codes(groups)[1]
        # Narrow the rows down key by key, always to those with the least key of their group. For
        # max, ``~`` reverses the order. The last key is the row number, so the first of equal
        # values wins.
        for key in [*order_keys(cells), ~rows if self.greatest else rows]:
            keys = ~key.take(rows) if self.greatest else key.take(rows)
            least = np.full(dense_groups.max() + 1, np.iinfo(np.int64).max)
            np.minimum.at(least, dense_groups, keys)
            is_best = keys == least.take(dense_groups)
            rows = rows[is_best]
            dense_groups = dense_groups[is_best]
        return groups.take(rows), cells.take(rows)

    def _best_tuples(self, groups: IntArray, vector: TupleVector) -> tuple[IntArray, Vector]:
        """Keep only the rows whose list has the extreme first element of its group.

        All rows are kept unless every list begins with a number.
        """
        first = vector.field(0)
        if not first.typed or first.null_mask().any() or np.isnan(first.data).any():
            return groups, vector
        distinct_groups, dense_groups = distinct_codes(groups)
        best = np.empty(len(distinct_groups), first.data.dtype)
        best[dense_groups] = first.data
        (np.maximum if self.greatest else np.minimum).at(best, dense_groups, first.data)
        rows = np.flatnonzero(first.data == best.take(dense_groups))
        return groups.take(rows), vector.take(rows)

    def _best_texts(self, groups: IntArray, vector: TextVector) -> tuple[IntArray, Vector]:
        """Reduce strings to (group numbers, each group's min or max), skipping duplicates."""
        # Each string is a code into a dictionary. Encode (group, code) as one integer to sort them.
        width = int(vector.codes.max()) + 1
        groups, codes = np.divmod(distinct(groups * width + vector.codes), width)
        firsts = np.flatnonzero(np.diff(groups, prepend=-1))
        best = np.maximum if self.greatest else np.minimum
        texts = best.reduceat(vector.decoded(codes).data, firsts)
        return groups.take(firsts), Vector(Kind.STRING, texts)

    def _update_typed(
        self, state: ExtremeState, groups: IntArray, group_count: int, data: npt.NDArray[Any]
    ) -> None:
        if state.kind is Kind.INT:
            limits = np.iinfo(np.int64)
            start: Any = limits.min if self.greatest else limits.max
            best: Any = np.maximum if self.greatest else np.minimum
        else:
            # NaN is Cypher's greatest number. So max uses ``maximum``, which propagates NaN, and
            # min uses ``fmin``, which prefers any other number.
            start = -np.inf if self.greatest else np.nan
            best = np.maximum if self.greatest else np.fmin
        if len(state.best) < group_count:
            fresh = np.full(max(group_count, 2 * len(state.best)), start, dtype=data.dtype)
            fresh[: len(state.best)] = state.best
            state.best = fresh
        state.seen = grown(state.seen, group_count)
        if group_count == 1:
            state.seen[0] = True
            state.best[0] = best(state.best[0], best.reduce(data))
        else:
            state.seen[groups] = True
            with np.errstate(invalid="ignore"):  # NaN is a valid input
                best.at(state.best, groups, data)

    def _switch_to_objects(self, state: ExtremeState) -> None:
        """Switch the state of ``min`` or ``max`` from typed arrays to arbitrary values."""
        seen = state.seen.tolist()
        state.values = [
            value if ok else None for value, ok in zip(state.best.tolist(), seen, strict=False)
        ]
        state.keys = [None if value is None else order_key(value) for value in state.values]
        state.kind = Kind.OBJECT

    def _update_values(
        self, state: ExtremeState, groups: IntArray, group_count: int, values: list[Any]
    ) -> None:
        missing = group_count - len(state.values)
        if missing > 0:
            state.values.extend([None] * missing)
            state.keys.extend([None] * missing)
        keys = state.keys
        greatest = self.greatest
        work = Work(None if state.budget is None else state.budget.check)
        for group, value in zip(groups.tolist(), values, strict=True):
            if value is state.values[group]:
                continue  # rows often share a list, and its sort key is costly
            if state.budget is not None and type(value) in (list, dict):
                state.budget.expect(_KEY_BYTES * check_size(value))
            key = order_key(value, work)
            best = keys[group]
            if work.elements:
                work.next_value()
            if best is None or (key > best if greatest else key < best):
                keys[group] = key
                state.values[group] = value

    def finish(self, state: ExtremeState, group_count: int) -> Vector:
        if state.cells:
            groups, cells = self._best_temporals(state.cells)
            rows = np.zeros(group_count, np.int64)
            seen = np.zeros(group_count, np.bool_)
            rows[groups], seen[groups] = np.arange(len(groups)), True
            return TemporalVector(cells.type, cells.cells[rows], seen, cells.zones)
        if state.kind is None:
            return Vector.nulls(Kind.OBJECT, group_count)
        if state.kind is Kind.OBJECT:
            missing = group_count - len(state.values)
            return tighten(state.values[:group_count] + [None] * missing)
        seen = grown(state.seen, group_count)[:group_count]
        best = grown(state.best, group_count)[:group_count]
        return Vector(state.kind, best, None if seen.all() else seen)

    def of_values(self, values: list[Any]) -> Any:
        return (max if self.greatest else min)(values, key=order_key, default=None)


class DistinctState(AggregateState):
    __slots__ = ("grouper", "inner")

    def __init__(self, budget: EvaluationBudget | None, inner: AggregateState) -> None:
        super().__init__(budget)
        self.inner = inner
        self.grouper = Grouper(2, budget, keeps_keys=False)

    def charged_bytes(self) -> int:
        return self.inner.charged_bytes()


class DistinctAggregate(Aggregate[DistinctState]):
    """Wraps an aggregate for DISTINCT, so that it sees each value only once per group."""

    def __init__(self, inner: Aggregate) -> None:
        self.inner = inner

    def create(self, budget: EvaluationBudget | None = None) -> DistinctState:
        return DistinctState(budget, self.inner.create(budget))

    def update(
        self, state: DistinctState, groups: IntArray, group_count: int, arguments: Sequence[Vector]
    ) -> None:
        keys = [Vector(Kind.INT, groups), arguments[0]]
        rows = state.grouper.new_rows(keys, len(groups))
        self.inner.update(
            state.inner, groups[rows], group_count, [vector.take(rows) for vector in arguments]
        )

    def finish(self, state: DistinctState, group_count: int) -> Vector:
        state.grouper.close()
        return self.inner.finish(state.inner, group_count)

    def of_values(self, values: list[Any]) -> Any:
        first: dict[Any, Any] = {}
        for value in values:
            first.setdefault(group_key(value), value)
        return self.inner.of_values(list(first.values()))


class AggregateDefinition(NamedTuple):
    """An aggregate's implementation, and the properties that the optimizer relies on.

    Attributes:
        make: creates the vectorized implementation. None for a library's aggregate.
        partials: the partial aggregates to compute for each partition of the rows, if the function
            is decomposable. Such a function also accepts row weights (``algebra/aggregates.py``).
        merge: the aggregate that combines the partial results into the final result.
        ignores_order: whether the input order is irrelevant, apart from the rounding of sums.
    """

    make: Callable[[], Aggregate] | None = None
    partials: tuple[str, ...] = ()
    merge: str = ""
    ignores_order: bool = True
    ignores_duplicates: bool = False


# The aggregates that only the planner calls. Those that a statement can name are added below.
_DEFINITIONS = {
    "avg_of_means": AggregateDefinition(AverageOfMeansAggregate, ignores_order=False),
    "avg_of_sums": AggregateDefinition(AverageOfSumsAggregate, ("sum", "count"), "avg_of_sums"),
    "count(*)": AggregateDefinition(CountAggregate, ("count",), "sum"),
    "partial_sum": AggregateDefinition(PartialSumAggregate, ignores_order=False),
    "path_count": AggregateDefinition(PathCountAggregate, ("path_count",), "path_count"),
}
_OF_A_LIBRARY = AggregateDefinition(ignores_order=False)


def _declare_aggregate(
    signature: str, text: str, definition: AggregateDefinition, rules: TypeRules | None = None
) -> None:
    """Declare an aggregate. The parser also needs its name, in ``syntax.trees.AGGREGATES``."""
    name = signature.partition("(")[0].lower()
    aliases = [alias for alias, older in GQL_NAMES.items() if older == name]
    FAMILY.declare(signature, text, aliases=aliases, rules=rules)
    _DEFINITIONS[name] = definition


_declare_aggregate(
    "avg(input :: INTEGER | FLOAT | DURATION) :: FLOAT | DURATION",
    "The average.",
    AggregateDefinition(AverageAggregate, ("sum", "count"), "avg_of_sums"),
)
_declare_aggregate(
    "collect(input :: ANY) :: LIST<ANY>",
    "A list of the values, without nulls.",
    AggregateDefinition(CollectAggregate, ignores_order=False),
    rules=TypeRules(result="list of first", total=("any",)),
)
_declare_aggregate(
    "count(input :: ANY) :: INTEGER",
    "The number of values that are not null; count(*) counts rows.",
    AggregateDefinition(CountAggregate, ("count",), "sum"),
    rules=TypeRules(total=("any",)),
)
_declare_aggregate(
    "max(input :: ANY) :: ANY",
    "The greatest value.",
    AggregateDefinition(
        partial(ExtremeAggregate, greatest=True), ("max",), "max", ignores_duplicates=True
    ),
    rules=TypeRules(result="first", total=("any",)),
)
_declare_aggregate(
    "min(input :: ANY) :: ANY",
    "The least value.",
    AggregateDefinition(
        partial(ExtremeAggregate, greatest=False), ("min",), "min", ignores_duplicates=True
    ),
    rules=TypeRules(result="first", total=("any",)),
)
_declare_aggregate(
    "percentileCont(input :: FLOAT, percentile :: FLOAT) :: FLOAT",
    "The percentile (0.0 to 1.0) of the values, with linear interpolation.",
    AggregateDefinition(partial(PercentileAggregate, continuous=True)),
)
_declare_aggregate(
    "percentileDisc(input :: INTEGER | FLOAT, percentile :: FLOAT) :: INTEGER | FLOAT",
    "The percentile (0.0 to 1.0) of the values, without interpolation.",
    AggregateDefinition(partial(PercentileAggregate, continuous=False)),
)
_declare_aggregate(
    "stDev(input :: FLOAT) :: FLOAT",
    "The sample standard deviation.",
    AggregateDefinition(partial(DeviationAggregate, population=False), ignores_order=False),
)
_declare_aggregate(
    "stDevP(input :: FLOAT) :: FLOAT",
    "The population standard deviation.",
    AggregateDefinition(partial(DeviationAggregate, population=True), ignores_order=False),
)
_declare_aggregate(
    "sum(input :: INTEGER | FLOAT | DURATION) :: INTEGER | FLOAT | DURATION",
    "The sum.",
    AggregateDefinition(SumAggregate, ("sum",), "sum"),
)


def definition_of(name: str) -> AggregateDefinition:
    """The definition of the aggregate with this name in lower case."""
    return _DEFINITIONS.get(GQL_NAMES.get(name, name), _OF_A_LIBRARY)


def make_aggregate(name: str, distinct: bool = False) -> Aggregate:
    """Create an aggregate by its case-insensitive name. ``count(*)`` counts rows.

    Raises:
        CypherSemanticError: there is no such aggregate.
    """
    definition = definition_of(name.lower())
    aggregate = definition.make() if definition.make else load_libraries().aggregate(name, distinct)
    if distinct and not definition.ignores_duplicates and name.lower() != "count(*)":
        return DistinctAggregate(aggregate)
    return aggregate
