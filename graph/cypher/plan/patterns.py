"""The plan nodes that follow relationships from bound nodes."""

from __future__ import annotations

from dataclasses import dataclass

from rayft.graph.cypher.plan.base import FallibleStep, Step
from rayft.graph.cypher.syntax import Direction, DynamicLabels, Expression, PathMode


@dataclass(frozen=True, slots=True)
class BoundRelationship(Step):
    """A relationship that is bound already, as a pattern: binds or checks its ends.

    ``source_bound`` and ``target_bound`` say which ends are bound before. With ``many`` the
    variable holds a list of relationships that must form a chain.
    """

    variable: str
    source: str
    target: str
    source_bound: bool
    target_bound: bool
    types: tuple[str, ...]
    direction: Direction
    many: bool = False
    minimum: int = 1
    maximum: int | None = None


@dataclass(frozen=True, slots=True)
class Expand(FallibleStep):
    """From ``source`` over one relationship to ``target``.

    With ``into``, the target is already bound, and only relationships to it match.
    ``distinct_from`` names the columns with other relationships (or lists of them) of the same
    MATCH, which must differ from this one. ``relationship`` and ``target`` are None if the column
    is unused. ``names`` gives dynamic types, so that others can be skipped; a filter rechecks them.
    """

    source: str
    relationship: str | None
    target: str | None
    types: tuple[str, ...]
    direction: Direction
    into: bool = False
    distinct_from: tuple[str, ...] = ()
    names: DynamicLabels | None = None


@dataclass(frozen=True, slots=True)
class Degree(Step):
    """Adds the column ``name``: how many relationships ``source`` has.

    Rows without any stay only with ``every``. Each row stands for as many as an ``Expand`` gives.
    """

    source: str
    name: str
    types: tuple[str, ...]
    direction: Direction
    every: bool = False


@dataclass(frozen=True, slots=True)
class Hop:
    """One relationship of a chain; ``others``: places of earlier ones that it must differ from."""

    types: tuple[str, ...]
    direction: Direction
    others: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class ExpandEnds(Step):
    """From ``source`` over a chain of relationships to ``target``, each node once for a row."""

    source: str
    target: str
    hops: tuple[Hop, ...]


@dataclass(frozen=True, slots=True)
class VariableExpand(FallibleStep):
    """From ``source`` over ``minimum`` to ``maximum`` relationships to ``target``.

    With ``reverse``, the pattern is walked from its right end, and the list of relationships is
    reversed. Each step must satisfy ``test`` (see ``searches``), and each ``EDGE`` with the
    ``PREVIOUS`` one must satisfy ``pair_test``. With ``reach``, only the set of reached nodes
    matters (a DISTINCT above), so one trail to each is enough. With ``pooled``, the input row from
    which a node is reached does not matter either. ``length`` is a column for the number of
    relationships, of which only the minimum per row and node matters. ``longest`` is an upper bound
    on the length from a filter above, and whether that bound is inclusive. With ``any_order``, the
    nearest nodes need not come first.

    Two fields repeat what filters above require, so that a listing can leave out other paths.
    ``end_test`` reads the target as ``STEP``. ``cost_limit`` has the term of a sum over ``EDGE``,
    its initial value, and its upper bound.
    """

    source: str
    relationship: str | None
    target: str
    types: tuple[str, ...]
    direction: Direction
    minimum: int
    maximum: int | None
    into: bool = False
    reverse: bool = False
    test: Expression | None = None
    distinct_from: tuple[str, ...] = ()
    reach: bool = False
    mode: PathMode | None = None
    length: str | None = None
    pooled: bool = False
    longest: tuple[Expression, bool] | None = None
    pair_test: Expression | None = None
    end_test: Expression | None = None
    cost_limit: tuple[Expression, Expression, Expression] | None = None
    any_order: bool = False

    @property
    def is_short(self) -> bool:
        """Whether its paths are listed or counted faster than their subgraph is read."""
        return self.maximum is not None and self.maximum <= 3

    @property
    def ends_like_walks(self) -> bool:
        """Whether the nodes reached would be the same if relationships could be used again."""
        if self.mode is PathMode.WALK or self.minimum == 0:
            return True
        return self.minimum == 1 and self.direction is not Direction.BOTH


@dataclass(frozen=True, slots=True)
class BuildPath(Step):
    """Binds ``variable`` to the path through ``nodes`` and ``relationships`` (columns).

    ``acyclic``: rows whose path has a node twice are dropped.
    """

    variable: str
    nodes: tuple[str, ...]
    relationships: tuple[str, ...]
    acyclic: bool = False


@dataclass(frozen=True, slots=True)
class AsEntity(Step):
    """Turns a column of any values into a column of node or relationship ids."""

    variable: str
    node: bool
