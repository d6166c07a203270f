"""The plan nodes for quantified paths, and for selecting among paths.

A *quantified path* repeats a pattern, as ``((x)-[:R]->(y)-[:S]->(z)){1,3}`` does, and becomes a
``Repeat``. A *selector* such as ``SHORTEST 2`` keeps only some paths, and may become a
``SelectPaths``. These classes only describe a step, and ``operators/`` runs it. Their string fields
are names of columns. ``inner`` is a plan that runs on the input rows, which the hidden column
``row`` numbers. A *trail* is a path that repeats no relationship, and a *walk* may repeat them.
"""

from __future__ import annotations

from dataclasses import dataclass

from rayft.graph.cypher.plan.base import FallibleStep, Plan, Step
from rayft.graph.cypher.syntax import Direction, Expression, PathMode


@dataclass(frozen=True, slots=True)
class Repeat(FallibleStep):
    """Matches a quantified path by running ``inner`` ``minimum`` to ``maximum`` times.

    The whole path leads from ``source`` to ``target``. ``inner`` matches one repetition: it starts
    at ``begin``, and binds ``end`` and the relationships ``steps``. Its variables ``lists`` become
    lists outside. The column ``relationships`` gets all relationships of the path.

    With ``reverse``, the pattern is walked from right to left, so ``begin`` is its right end. With
    ``reach``, one path to each node is enough.
    """

    inner: Plan
    row: str
    source: str
    target: str
    begin: str
    end: str
    steps: tuple[str, ...]
    lists: tuple[str, ...]
    relationships: str | None
    minimum: int
    maximum: int | None
    into: bool = False
    reverse: bool = False
    distinct_from: tuple[str, ...] = ()
    mode: PathMode | None = None
    reach: bool = False


@dataclass(frozen=True, slots=True)
class StepNodes(Step):
    """Binds two lists for a path: the start node of each hop, and the end node of each hop."""

    path: str
    begins: str | None
    ends: str | None


@dataclass(frozen=True, slots=True)
class Transition:
    """A transition of a path automaton. It follows one relationship that satisfies ``test``.

    If ``direction`` is None, no relationship is followed, and ``test`` reads the current node as
    the column ``STEP``.
    """

    source: int
    target: int
    direction: Direction | None = None
    types: tuple[str, ...] = ()
    test: Expression | None = None


@dataclass(frozen=True, slots=True)
class SelectPaths(Step):
    """Joins each input row with the ``count`` shortest paths that ``inner`` finds for it.

    - With ``groups``, it selects all paths that have one of the ``count`` smallest lengths.
    - ``inner`` adds the columns ``names``, and its column ``path`` holds the path.
    - ``parts`` has two numbers for each repeated part of the pattern: the relationships in one
      repetition, and the minimum length of the rest of the path.
    - ``quick`` is a faster plan with the same columns, which is tried first. All of its paths are
      output, and ``inner`` runs only for the rows for which ``quick`` finds nothing.
    - ``automaton`` accepts a superset of the matching paths between the node columns ``ends``. For
      a row with many trails, its shortest walk narrows the search, or shows that no path exists.
    """

    inner: Plan
    row: str
    path: str
    count: Expression
    groups: bool
    names: tuple[str, ...]
    parts: tuple[tuple[int, int], ...] = ()
    quick: Plan | None = None
    ends: tuple[str, ...] = ()
    automaton: tuple[Transition, ...] = ()
