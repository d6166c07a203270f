"""Shortest and lightest paths, and the columns in which a step of a path is tested."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from rayft.graph.cypher.plan.base import FallibleStep
from rayft.graph.cypher.syntax import Direction, Expression

# The columns in which a step stands while its test or weight is evaluated: the relationship, the
# node at its end (as the pattern is read, left to right), path and weight up to there, and the node
# at its beginning. A lambda names them in this order.
EDGE: Final = "@edge"
STEP: Final = "@step"
WALKED: Final = "@walked"
WEIGHT: Final = "@weight"
FROM: Final = "@from"
PREVIOUS: Final = "@previous"  # the relationship to the left of the step
STEP_COLUMNS: Final = (EDGE, STEP, WALKED, WEIGHT, FROM, PREVIOUS)


@dataclass(frozen=True, slots=True)
class ShortestPath(FallibleStep):
    """Paths between two nodes that are shortest or, if there is a ``weight``, lightest.

    ``bound``: which ends are bound before, at least one. ``every``: all that are equally good and
    not only one of them. ``test`` and ``weight`` are about a step and may use ``STEP_COLUMNS``.
    ``total``: the variable that takes the weight of the path. ``count``: the number of paths, or of
    their lengths if ``every``, that a selector asks for; a way round is then a path too.
    ``longest`` is as in ``VariableExpand``, and ``heaviest`` is such a bound on ``total``.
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
