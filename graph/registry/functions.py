"""The functions and aggregates of APOC, GDS and Memgraph, for ``cypher/functions/libraries.py``."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from rayft.graph.cypher.functions.aggregates_lists import ListsState
from rayft.graph.cypher.functions.aggregates_state import Aggregate, AggregateState
from rayft.graph.cypher.functions.libraries import Libraries
from rayft.graph.cypher.runtime.evaluation import EvaluationBudget
from rayft.graph.cypher.syntax.gds_names import PROJECT
from rayft.graph.errors import CypherSemanticError
from rayft.graph.gds.cypher_projection import ProjectAggregate
from rayft.graph.gds.functions import GDS_FUNCTIONS
from rayft.graph.library.apoc.aggregation import AGGREGATION
from rayft.graph.library.apoc.registry import NAMESPACES
from rayft.graph.library.apoc.support.definition import Collected
from rayft.graph.library.memgraph.functions import FUNCTIONS
from rayft.graph.values.references import boxed, objects, tighten
from rayft.graph.values.vector import IntArray, Vector

_CHECKED_ROWS = 16


class _DeadlineList(list[Any]):
    """A list that checks the deadline periodically during iteration, since rows may be large."""

    def __init__(self, rows: Iterable[Any], budget: EvaluationBudget | None) -> None:
        super().__init__(rows)
        self._budget = budget

    def __iter__(self) -> Iterator[Any]:
        for start in range(0, len(self), _CHECKED_ROWS):
            if start and self._budget is not None:
                self._budget.check()
            yield from self[start : start + _CHECKED_ROWS]


class CollectedAggregate(Aggregate):
    """Adapts an APOC aggregate function, which takes the arguments of all rows in one call."""

    def __init__(self, function: Collected) -> None:
        self.function = function

    def create(self, budget: EvaluationBudget | None = None) -> AggregateState:
        return ListsState(budget)

    def update(
        self, state: AggregateState, groups: IntArray, group_count: int, arguments: Sequence[Vector]
    ) -> None:
        assert isinstance(state, ListsState)
        rows = zip(*[boxed(vector) for vector in arguments], strict=True)
        state.extend(
            groups, objects([*map(self.function.complete, _DeadlineList(rows, state.budget))])
        )

    def finish(self, state: AggregateState, group_count: int) -> Vector:
        assert isinstance(state, ListsState)
        groups = _DeadlineList(boxed(state.lists(group_count)), state.budget)
        return tighten([self.function.value(_DeadlineList(rows, state.budget)) for rows in groups])


def _aggregate(name: str, distinct: bool) -> Aggregate:
    lower = name.lower()
    if lower == PROJECT:
        if distinct:
            raise CypherSemanticError(f"DISTINCT cannot be used with {PROJECT}: use WITH DISTINCT")
        return ProjectAggregate()
    if lower not in AGGREGATION.aggregates:
        raise CypherSemanticError(f"Unknown aggregate `{name}`", detail="UnknownFunction")
    return CollectedAggregate(AGGREGATION.aggregates[lower])


LIBRARIES = Libraries(
    (*NAMESPACES, FUNCTIONS, GDS_FUNCTIONS),
    {name: (one.least, one.most) for name, one in AGGREGATION.aggregates.items()}
    | {PROJECT: (2, 5)},
    _aggregate,
)
