"""The syntax tree nodes for the patterns of MATCH, CREATE and MERGE."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import Enum

from rayft.graph.cypher.syntax.expressions import Expression
from rayft.graph.cypher.syntax.labels import LabelTerm
from rayft.graph.cypher.syntax.searches import Lambda, PathSearch


class Direction(Enum):
    """Direction of a relationship pattern as written, left to right."""

    OUT = "->"
    IN = "<-"
    BOTH = "--"


class PathMode(Enum):
    """Says whether nodes or relationships may repeat in a path.

    By default a MATCH uses no relationship twice. So ``TRAIL`` changes nothing, and ``WALK`` takes
    effect only with ``REPEATABLE ELEMENTS``.
    """

    WALK = "WALK"  # relationships and nodes may repeat
    TRAIL = "TRAIL"  # only nodes may repeat
    ACYCLIC = "ACYCLIC"  # nothing may repeat


@dataclass(frozen=True, slots=True)
class NodePattern:
    """A node pattern: ``(variable:A:B {key: value} WHERE predicate)``.

    ``properties`` is a MapLiteral or a Parameter. A plain list of labels is stored in ``labels``.
    Any other label expression is stored in ``test``, and ``labels`` is then empty.
    """

    variable: str | None
    labels: tuple[str, ...]
    properties: Expression | None
    test: LabelTerm | None = None
    where: Expression | None = None
    position: int = field(default=-1, compare=False, repr=False, kw_only=True)


@dataclass(frozen=True, slots=True)
class RelationshipPattern:
    """``-[variable:A|B *1..3 {key: value} WHERE predicate]->``.

    - ``hops`` is None for one hop, or else (minimum, maximum) with None for a missing bound.
    - ``test`` is the type expression, unless that is a plain list like ``A|B``, which is in
      ``types``. At most one of the two is set.
    - ``filter`` is a condition on each hop, and ``search`` selects paths, as ``*BFS`` does.
    - ``quantified`` says that the bounds follow the arrow, as in ``-[r]->{1,3}``. In that form,
      ``where`` and ``properties`` apply to each relationship, and the variable must be new.
    """

    variable: str | None
    types: tuple[str, ...]
    direction: Direction
    properties: Expression | None
    hops: tuple[int | None, int | None] | None
    test: LabelTerm | None = None
    where: Expression | None = None
    filter: Lambda | None = None
    search: PathSearch | None = None
    quantified: bool = False
    position: int = field(default=-1, compare=False, repr=False, kw_only=True)


@dataclass(frozen=True, slots=True)
class QuantifiedPath:
    """A repeated part of a path pattern, such as ``((a)-[r]->(b) WHERE predicate){1,3}``.

    Inside it a variable is one node or relationship, outside it is a list of them. ``hops`` counts
    repetitions: (minimum, maximum or ``None``).
    """

    path: PathPattern
    hops: tuple[int, int | None]
    position: int = field(default=-1, compare=False, repr=False, kw_only=True)


@dataclass(frozen=True, slots=True)
class PathSelector:
    """A selector such as ``SHORTEST 2 GROUPS``, which chooses among paths with the same ends.

    It selects the ``count`` shortest paths, or with ``groups``, all paths that have one of the
    ``count`` smallest lengths. ``count`` is a Literal or a Parameter.
    """

    count: Expression
    groups: bool = False
    position: int = field(default=-1, compare=False, repr=False, kw_only=True)


@dataclass(frozen=True, slots=True)
class PathPattern:
    """A path of alternating nodes and relationships.

    ``shortest`` is "one" for shortestPath, "all" for allShortestPaths, and otherwise None.

    ``where``: a predicate in the path's own parentheses, tested before any path is selected.
    """

    variable: str | None
    nodes: tuple[NodePattern, ...]
    relationships: tuple[RelationshipPattern | QuantifiedPath, ...]
    shortest: str | None = None
    selector: PathSelector | None = None
    where: Expression | None = None
    mode: PathMode | None = None
    position: int = field(default=-1, compare=False, repr=False, kw_only=True)

    @property
    def singles(self) -> tuple[RelationshipPattern, ...]:
        """The path's own relationship patterns, excluding its quantified subpaths."""
        return tuple(s for s in self.relationships if isinstance(s, RelationshipPattern))
