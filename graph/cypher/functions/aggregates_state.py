"""Defines the interface of all aggregate functions, and helpers for their per-group state.

An aggregation numbers its groups from 0. An aggregate keeps its state in arrays indexed by group
number, which grow as new groups appear. ``aggregates.py`` shows the order of the calls.
"""

from collections.abc import Sequence
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph.cypher.runtime.evaluation import EvaluationBudget
from rayft.graph.values.references import boxed, tighten
from rayft.graph.values.vector import IntArray, Kind, Vector


class AggregateState:
    """The state of one aggregate during one run."""

    __slots__ = ("budget", "charged")

    def __init__(self, budget: EvaluationBudget | None) -> None:
        self.budget = budget
        self.charged = 0

    def charge(self, size_bytes: int) -> None:
        """Count memory; raises LimitError when the budget is used up."""
        if self.budget is not None:
            self.budget.charge(size_bytes)
            self.charged += size_bytes

    def charged_bytes(self) -> int:
        """The memory charged for values that are part of the results."""
        return self.charged


class Aggregate[State: AggregateState = Any]:
    """An aggregate function. Immutable; see ``aggregates.py`` for the order of calls."""

    def create(self, budget: EvaluationBudget | None = None) -> State:
        """Create the aggregate's state for one run."""
        raise NotImplementedError

    def create_in(self, execution: Any) -> State:
        """Create the state. An aggregate overrides this if it needs more than the budget."""
        return self.create(execution.budget)

    def update(
        self, state: State, groups: IntArray, group_count: int, arguments: Sequence[Vector]
    ) -> None:
        """Add one chunk's values to the state. ``groups[i]`` is the group of row ``i``.

        Raises:
            CypherTypeError, CypherArgumentError: a value the aggregate cannot take.
            LimitError: the budget is used up.
        """
        raise NotImplementedError

    def finish(self, state: State, group_count: int) -> Vector:
        """Return the aggregate's result for each group."""
        raise NotImplementedError

    def of_values(self, values: list[Any]) -> Any:
        """Aggregate a single group, given as a list of non-null values.

        A subclass overrides this only to avoid NumPy's fixed overhead in common cases.
        """
        state = self.create()
        self.update(state, np.zeros(len(values), dtype=np.int64), 1, [tighten(values)])
        return boxed(self.finish(state, 1))[0]


def grown(array: npt.NDArray[Any], count: int) -> npt.NDArray[Any]:
    """Grow an array to at least ``count`` elements, at least doubling it; new ones are zero."""
    if len(array) >= count:
        return array
    larger = np.zeros(max(count, 2 * len(array)), dtype=array.dtype)
    larger[: len(array)] = array
    return larger


def add_counts(counts: IntArray, groups: IntArray) -> None:
    """Add 1 to the count of the group of each row."""
    if len(counts) == 1:
        counts[0] += len(groups)
    elif len(counts) <= 4_096:
        counts += np.bincount(groups, minlength=len(counts))
    else:
        np.add.at(counts, groups, 1)


def present(groups: IntArray, vector: Vector) -> tuple[IntArray, Vector]:
    """Drop the rows whose value is null, and return the remaining groups and values."""
    # These kinds are plain arrays, in which ``valid`` marks the rows that are not null.
    if vector.kind < Kind.STRING:
        if vector.valid is None or vector.valid.all():
            return groups, Vector(vector.kind, vector.data)
        rows = vector.valid.nonzero()[0]  # NumPy is faster with indices than with a mask
        return groups.take(rows), Vector(vector.kind, vector.data.take(rows))
    missing = vector.null_mask()
    if not missing.any():
        return groups, vector
    rows = (~missing).nonzero()[0]
    return groups.take(rows), vector.take(rows)
