"""The plan nodes that follow relationships from bound nodes.

These classes only describe a step, and ``operators/`` runs it. Fields such as ``source`` and
``target`` are names of columns. A node is *bound* if an earlier step has filled its column. So
``(a)-[r:KNOWS]->(b)`` is an ``Expand`` from "a" that adds the columns "r" and "b". ``STEP``,
``EDGE`` and ``PREVIOUS`` are the hidden columns in which a predicate on one hop finds the hop's
node, its relationship, and the relationship before it. A *trail* is a path that repeats no
relationship, and a *walk* may repeat them.
"""

from __future__ import annotations

from dataclasses import dataclass

from rayft.graph.cypher.plan.base import FallibleStep, Step
from rayft.graph.cypher.syntax import Direction, DynamicLabels, Expression, PathMode


@dataclass(frozen=True, slots=True)
class BoundRelationship(Step):
    """Matches an already bound relationship against a pattern, and binds or checks its ends.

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
    """Follows one relationship from the node ``source`` to the node ``target``.

    With ``into``, the target is already bound, and only relationships to it match.
    ``distinct_from`` names the columns with other relationships (or lists of them) of the same
    MATCH, which must differ from this one. ``relationship`` and ``target`` are None if the column
    is unused. ``names`` computes the allowed types at run time, so that relationships of other
    types can be skipped. A later filter still checks the type.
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

    Rows with degree 0 are dropped, unless ``every`` is set. The degree is the number of rows that
    an ``Expand`` would give.
    """

    source: str
    name: str
    types: tuple[str, ...]
    direction: Direction
    every: bool = False


@dataclass(frozen=True, slots=True)
class Hop:
    """One relationship in the chain of an ``ExpandEnds``.

    ``others`` are the indexes of the hops that must not use the same relationship as this one.
    """

    types: tuple[str, ...]
    direction: Direction
    others: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class ExpandEnds(Step):
    """Follows a chain of relationships from ``source``, and gives each row's distinct end nodes."""

    source: str
    target: str
    hops: tuple[Hop, ...]


@dataclass(frozen=True, slots=True)
class VariableExpand(FallibleStep):
    """Follows paths of ``minimum`` to ``maximum`` relationships from ``source`` to ``target``.

    - With ``reverse``, the pattern is walked from its right end, and the list of relationships is
      reversed.
    - Each step must satisfy ``test`` (see ``searches.py``). Consecutive relationships, ``PREVIOUS``
      and ``EDGE``, must satisfy ``pair_test``.
    - With ``reach``, only the set of reached nodes matters, as under a DISTINCT. So one trail to
      each node is enough.
    - With ``pooled``, it also does not matter from which input row a node is reached.
    - ``length`` is a column for the number of relationships. Only its minimum for each input row
      and node matters.
    - ``longest`` is an upper bound on the length from a later filter, and whether it is inclusive.
    - With ``any_order``, the nearest nodes need not come first.
    - With ``only_shortest``, the expansion stands for a search of all shortest paths to a bound
      target, inside a ``PathMethod``. ``selected`` is then the ``count`` of that ``ShortestPath``.

    Two fields copy conditions from later filters, so that the expansion can skip paths.
    ``end_test`` is a predicate on the target, which it reads as ``STEP``. ``cost_limit`` bounds a
    sum over the path: it holds the term for each ``EDGE``, the initial value, and the upper bound.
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
    only_shortest: bool = False
    selected: Expression | None = None

    @property
    def is_short(self) -> bool:
        """Whether listing or counting the paths is faster than loading the subgraph they span."""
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
    """Converts a column of unknown type into a column of node ids or relationship ids."""

    variable: str
    node: bool
