"""The plan nodes that answer for the paths of a ``VariableExpand`` without listing all of them."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum

from rayft.graph.cypher.plan.base import Plan, Step
from rayft.graph.cypher.plan.patterns import VariableExpand
from rayft.graph.cypher.syntax import Direction, Expression, Literal, Variable


@dataclass(frozen=True, slots=True)
class PathFold:
    """A number that combines a value of each step of a path, such as its length or its cost.

    Attributes:
        operator: ``+``, ``*``, ``min`` or ``max``.
        term: the value of one step, which may read ``EDGE``, ``FROM`` and ``STEP``.
        at_source: further operands, which may read the node at which the expansion begins.
        at_target: further operands, which may read the node at which it ends.
        in_order: the statement combines the operands from the source to the target. Any other
            order may round floats differently.
    """

    operator: str
    term: Expression
    at_source: tuple[Expression, ...]
    at_target: tuple[Expression, ...] = ()
    in_order: bool = True


PATH_LENGTH = PathFold("+", Literal(1), (Literal(0),))


class Wanted(Enum):
    """What a statement needs of the values that a fold has for many paths."""

    EACH = "each"  # paths with different values stay apart
    LEAST = "min"
    GREATEST = "max"
    TOTAL = "sum"
    MEAN = "avg"  # the total, of paths none of which has the value null


@dataclass(frozen=True, slots=True)
class PathMeasure:
    """A column of a ``PathSummary``."""

    name: str
    fold: PathFold
    wanted: Wanted

    @property
    def is_total(self) -> bool:
        return self.wanted in (Wanted.MEAN, Wanted.TOTAL)


@dataclass(frozen=True, slots=True)
class PathMethod(Step):
    """Base of the nodes that replace an expansion, and run it if their method does not apply.

    ``listing`` is that expansion, on an ``Argument``. A path matches only if the plan ``ends`` has
    a row for its target. The column ``row`` numbers the argument of ``ends``.
    """

    listing: Plan
    ends: Plan | None
    row: str

    @property
    def expansion(self) -> VariableExpand:
        assert isinstance(self.listing, VariableExpand)
        return self.listing


@dataclass(frozen=True, slots=True)
class PathSummary(PathMethod):
    """Gives rows that each stand for a set of paths, and have null as their relationships.

    A path that was listed has its relationships, the count 1, and its length. Its other columns
    from here are null, so that later steps compute those values as the statement has written them.

    Attributes:
        kept: the columns that later steps read, of the input and the target. The paths of one row
            agree in these.
        count: the column for the number of paths. Without it or a total, a path may be in
            several rows.
        step_lists: the columns for the nodes and the relationships on the paths. With these, each
            row has a single step.
        continued: later steps must avoid the path's relationships. A row then lists those that a
            later step could reach again.
    """

    kept: tuple[str, ...]
    measures: tuple[PathMeasure, ...]
    count: str | None
    step_lists: tuple[str, ...]
    continued: bool

    @property
    def added(self) -> tuple[str, ...]:
        """The columns that this node has beyond those of its expansion."""
        counts = () if self.count is None else (self.count,)
        return (*[measure.name for measure in self.measures], *counts, *self.step_lists)


@dataclass(frozen=True, slots=True)
class BestPaths(PathMethod):
    """Gives at least the first ``count`` paths in the order of a sum, for a ``Top`` above.

    Only the paths for which the plan ``accepts`` has a row are counted. With ``ties``, the paths
    that are as good as the last one come, too. ``second`` is a sum that orders paths of equal
    length, ascending.

    ``partner`` is a node from which a later expansion of the same kind leads to the target, with
    the least length of that path. Pairs of paths are then ranked by their total length, and the
    first path of each best pair is given.
    """

    accepts: Plan | None
    fold: PathFold
    descending: bool
    count: Expression
    ties: bool
    second: PathFold | None = None
    partner: tuple[Variable, int] | None = None


@dataclass(frozen=True, slots=True)
class OnCycle(Step):
    """Drops the rows whose two nodes, which may be the same, lie on no directed closed walk.

    Where components do not pay or do not fit, the expansion ``search`` decides. If that is None,
    the rows stay, and the expansion above decides. Walks longer than ``maximum`` need not count.
    """

    source: str
    target: str
    types: tuple[str, ...]
    direction: Direction
    reverse: bool
    test: Expression | None
    search: Plan | None = None
    maximum: int | None = None


@dataclass(frozen=True, slots=True)
class CommonEnds(Step):
    """Binds ``target`` to each node at which paths from the two ``sources`` can both end.

    The paths have at least ``minimum`` relationships, and none in common. ``listing`` gives the
    same nodes by two expansions.
    """

    listing: Plan
    sources: tuple[str, str]
    target: str
    types: tuple[str, ...]
    direction: Direction
    minimum: int
