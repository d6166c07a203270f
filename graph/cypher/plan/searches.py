"""The plan node for shortest paths, and the hidden columns that a predicate on one hop reads."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from rayft.graph.cypher.plan.base import FallibleStep
from rayft.graph.cypher.syntax import Direction, Expression

# The columns that a test or weight of one path step can read. A lambda's variables map to them in
# this order: the relationship, the node to its right in the pattern, the path so far, and the
# weight so far. FROM is the node to its left.
EDGE: Final = "@edge"
STEP: Final = "@step"
WALKED: Final = "@walked"
WEIGHT: Final = "@weight"
FROM: Final = "@from"
PREVIOUS: Final = "@previous"  # the relationship to the left of the step
STEP_COLUMNS: Final = (EDGE, STEP, WALKED, WEIGHT, FROM, PREVIOUS)


@dataclass(frozen=True, slots=True)
class ShortestPath(FallibleStep):
    """Finds the shortest paths between two nodes, by hops or, if given, by total ``weight``.

    - ``bound`` says which of the two ends are already bound. At least one is.
    - With ``every``, all equally good paths are returned, rather than one.
    - ``test`` and ``weight`` apply to each step, and may read ``STEP_COLUMNS``.
    - ``total`` is the variable for the path's weight, and ``heaviest`` is an upper bound on it.
    - ``count`` is the number of paths (with ``every``, of lengths) that a selector asks for. With a
      selector, a cycle also counts as a path.
    - ``longest`` is as in ``VariableExpand``.
    """

    source: str
    target: str
    relationship: str | None
    path: str | None
    types: tuple[str, ...]
    direction: Direction
    minimum: int
    maximum: int | None
    bound: tuple[bool, bool] = (True, True)
    every: bool = False
    test: Expression | None = None
    weight: Expression | None = None
    total: str | None = None
    distinct_from: tuple[str, ...] = ()
    count: Expression | None = None
    longest: tuple[Expression, bool] | None = None
    heaviest: Expression | None = None
