"""The aggregates that hold all their values: ``collect`` and the percentiles.

They keep the vectors of each chunk, and sort them by group at the end (``values/nested/``).

``aggregates_state.py`` defines the interface: ``update`` runs for each chunk of rows, in which
``groups[i]`` is the group of row ``i``, and ``finish`` gives one value for each group. A *piece* is
what one ``update`` adds: the group numbers, and the values that are not null.
"""

from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Any, cast

import numpy as np

from rayft.graph import gql
from rayft.graph.cypher.functions.aggregates_state import Aggregate, AggregateState, present
from rayft.graph.cypher.functions.definition import argument_error, wrong_type
from rayft.graph.cypher.runtime.evaluation import EvaluationBudget
from rayft.graph.cypher.runtime.grouping import first_rows
from rayft.graph.storage.base.sorting import sorted_in_pieces
from rayft.graph.values.nested.list_operations import lists_by_group
from rayft.graph.values.nested.list_tables import FlatLists
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.references import boxed, concat_values, tighten
from rayft.graph.values.semantics import order_key
from rayft.graph.values.text_vector import distinct_codes
from rayft.graph.values.vector import CHUNK_ROWS, IntArray, Kind, Vector

# The estimated memory of a collected value: a pointer, list growth, and a small object.
VALUE_BYTES = 48
# The number of objects freed in one batch. For maps, that holds the GIL for about 5 ms.
_FREED_AT_ONCE = 32_768  # tuning only; tests vary it from 1 to 16
# Small batches of collected values are merged once this many have accumulated, since each batch has
# a memory overhead.
_SMALL_PIECES = 64  # tuning only; tests vary it from 2 to 4


class ListsState(AggregateState):
    """Holds the values of each group in their order of arrival."""

    __slots__ = ("_merged_count", "count", "fractions", "pieces")

    def __init__(self, budget: EvaluationBudget | None) -> None:
        super().__init__(budget)
        self.pieces: list[tuple[IntArray, Vector]] = []  # the group of each value, and the values
        # ``count`` is the number of values. The first ``_merged_count`` pieces need no further
        # merging.
        self.count = self._merged_count = 0
        self.fractions: dict[int, float] = {}  # the requested percentile of each group

    def extend(self, groups: IntArray, vector: Vector) -> None:
        """Append each value to its group's list; counted against the budget."""
        self.charge(VALUE_BYTES * len(groups))
        self.count += len(groups)
        if len(groups):
            self.pieces.append((groups, vector))
        if len(self.pieces) - self._merged_count >= _SMALL_PIECES:
            owners, values = zip(*self.pieces[self._merged_count :], strict=True)
            if sum(map(len, owners)) < CHUNK_ROWS:
                self.pieces[self._merged_count :] = [
                    (np.concatenate(owners), concat_values(values))
                ]
            self._merged_count = len(self.pieces)

    def lists(self, group_count: int) -> Vector:
        """Return one list per group. This moves the values out of the state."""
        pieces = self.pieces
        self.pieces = []
        lists = lists_by_group(
            pieces, group_count, None if self.budget is None else self.budget.check
        )
        if (
            self.budget is not None
            and self.count > _FREED_AT_ONCE
            and isinstance(lists, ListVector)
        ):
            # Freeing millions of Python objects at once would hold the GIL for too long.
            loose = [v for _, v in pieces if type(v) is Vector and not v.typed]
            self.budget.free_last(_FreedInPieces(cast(FlatLists, lists.table), loose))
        return lists


class _FreedInPieces:
    """Frees the objects of some lists in batches, so that other threads can run in between.

    This works only for lists that have no other reference.
    """

    __slots__ = ("_pieces", "_table")

    def __init__(self, table: FlatLists, pieces: list[Any]) -> None:
        self._table = table
        self._pieces = pieces

    def __del__(self) -> None:
        pieces = self._pieces
        pieces += self._table.made()
        del self._table
        while pieces:
            values = pieces.pop()
            if type(values) is list and len(values) > _FREED_AT_ONCE:
                starts = range(0, len(values), _FREED_AT_ONCE)
                pieces += [values[start : start + _FREED_AT_ONCE] for start in starts]
            del values


class CollectAggregate(Aggregate[ListsState]):
    """``collect(value)``: a list of the values that are not null."""

    def create(self, budget: EvaluationBudget | None = None) -> ListsState:
        return ListsState(budget)

    def update(
        self, state: ListsState, groups: IntArray, group_count: int, arguments: Sequence[Vector]
    ) -> None:
        state.extend(*present(groups, arguments[0]))

    def finish(self, state: ListsState, group_count: int) -> Vector:
        return state.lists(group_count)

    def of_values(self, values: list[Any]) -> Any:
        return values


class PercentileAggregate(Aggregate[ListsState]):
    """``percentileCont`` interpolates between values, and ``percentileDisc`` picks one of them."""

    def __init__(self, continuous: bool) -> None:
        self.continuous = continuous
        self.name = "percentileCont" if continuous else "percentileDisc"

    def create(self, budget: EvaluationBudget | None = None) -> ListsState:
        return ListsState(budget)

    def update(
        self, state: ListsState, groups: IntArray, group_count: int, arguments: Sequence[Vector]
    ) -> None:
        rows = np.flatnonzero(~arguments[0].null_mask())
        groups, vector = present(groups, arguments[0])
        if not len(groups):
            return
        # A group's percentile is the one given in its first row whose value is not null.
        group_numbers, places = distinct_codes(groups)
        fractions = boxed(arguments[1].take(rows[first_rows(places, 0, len(group_numbers))]))
        for group, fraction in zip(group_numbers.tolist(), fractions, strict=True):
            if group not in state.fractions:
                state.fractions[group] = self._checked(fraction)
        if vector.kind not in (Kind.INT, Kind.FLOAT):
            for value in boxed(vector):
                if type(value) not in (int, float):
                    raise wrong_type(self.name, "Numbers", value)
        state.extend(groups, vector)

    def _checked(self, fraction: Any) -> float:
        if type(fraction) not in (int, float):
            raise wrong_type(self.name, "a Number between 0.0 and 1.0", fraction)
        if not 0 <= fraction <= 1:
            raise argument_error(
                self.name,
                f"the percentile must be between 0.0 and 1.0 but was {fraction}.",
                gql.NUMBER_OUT_OF_RANGE,
            )
        return float(fraction)

    def finish(self, state: ListsState, group_count: int) -> Vector:
        pick = self._interpolated if self.continuous else self._nearest_rank
        groups = enumerate(_sorted_groups(state, group_count))
        return tighten(
            [pick(each, state.fractions[group]) if each else None for group, each in groups]
        )

    def _interpolated(self, values: Sequence[float], fraction: float) -> float:
        """Interpolate linearly between the two sorted values around the percentile."""
        position = fraction * (len(values) - 1)
        lower = int(position)
        part = position - lower
        if part == 0:
            return values[lower]
        return values[lower] * (1 - part) + values[lower + 1] * part

    def _nearest_rank(self, values: Sequence[float], fraction: float) -> float:
        """Pick the percentile from the sorted values by the nearest-rank method."""
        position = fraction * len(values)
        whole = int(position)
        return values[whole if position != whole or whole == 0 else whole - 1]


def _sorted_groups(state: ListsState, group_count: int) -> Iterator[Sequence[Any]]:
    """Sort each group's numbers. NumPy sorts typed ones, and puts NaN last as Cypher does."""
    lists = state.lists(group_count)
    if isinstance(lists, ListVector) and (numbers := cast(FlatLists, lists.table).elements).typed:
        ends = pairwise([0, *lists.sizes.cumsum().tolist()])
        return (np.sort(numbers.data[start:stop]).data for start, stop in ends)
    return (sorted_in_pieces(values, order_key) for values in lists.data.tolist())
