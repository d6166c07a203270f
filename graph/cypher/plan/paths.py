"""The plan nodes for quantified paths, and for selecting among paths."""

from __future__ import annotations

from dataclasses import dataclass

from rayft.graph.cypher.plan.base import FallibleStep, Plan, Step
from rayft.graph.cypher.syntax import Direction, Expression, PathMode


@dataclass(frozen=True, slots=True)
class Repeat(FallibleStep):
    """From ``source`` over ``minimum`` to ``maximum`` repetitions of ``inner`` to ``target``.

    ``inner`` plans one repetition: it finds ``begin`` bound, and binds ``end`` and the
    relationships ``steps``. ``lists``: variables of the inner plan that become lists outside.
    ``relationships``: a column for all relationships walked. ``reverse``: the pattern is walked
    from its right end, where ``begin`` is then. ``reach``: one path to each node is enough.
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
    """Binds lists of the nodes at which the steps of a path begin, and at which they end."""

    path: str
    begins: str | None
    ends: str | None


@dataclass(frozen=True, slots=True)
class Transition:
    """A move between two states of an automaton over a relationship, which passes ``test``.

    Without a ``direction`` it stays at its node, which ``test`` knows as the end of the step.
    """

    source: int
    target: int
    direction: Direction | None = None
    types: tuple[str, ...] = ()
    test: Expression | None = None


@dataclass(frozen=True, slots=True)
class SelectPaths(Step):
    """For each row the ``count`` shortest paths that ``inner`` finds between its two nodes.

    ``groups``: all paths that have one of the ``count`` smallest lengths. ``path``: the column of
    the inner plan that holds them; ``names``: the columns that it adds. ``parts``: for each part of
    the path that is repeated, the relationships of a repetition, and the least of all the others.
    ``quick``: a plan that may find what is wanted at once, with the same columns; ``inner`` runs
    for the other rows. ``automaton`` accepts at least the paths between the columns ``ends``.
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
