"""The plan nodes that compute results over variable-length paths without listing every path.

To *list* paths is to enumerate them one by one. A *method* is an algorithm that avoids this. A
*fold* is a value that is accumulated along a path, such as
``reduce(cost = 0, r IN relationships(p) | cost + r.price)``. A *measure* is an output column that
holds a fold or an aggregate of it, such as the least cost.

These classes only describe a step, and ``operators/`` runs it. For example, ``MATCH p =
(a)-[*]->(b) RETURN b, min(length(p))`` needs just one number for each ``b``, which a
``PathSummary`` can give. Each method keeps a plain plan to fall back on. ``EDGE``, ``FROM`` and
``STEP`` are the hidden columns with one hop's relationship, and its left and right node.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum

from rayft.graph.cypher.plan.base import Plan, Step
from rayft.graph.cypher.plan.patterns import VariableExpand
from rayft.graph.cypher.syntax import Direction, Expression, Literal, Variable


@dataclass(frozen=True, slots=True)
class PathFold:
    """A value that is accumulated over the steps of a path, such as its length or its cost.

    Attributes:
        operator: ``+``, ``*``, ``min`` or ``max``.
        term: the value of one step, which may read ``EDGE``, ``FROM`` and ``STEP``.
        at_source: further operands, which may read the node at which the expansion begins.
        at_target: further operands, which may read the node at which it ends.
        in_order: the statement begins with an initial value, and then takes the steps from left to
            right. The rounding of floats can be reproduced only for such a fold, and for one with
            a ``penalty``.
        operations: the operators (``+``, ``*`` or ``/``) and operands that the statement applies at
            each step, if they may round differently from one operation with ``term``.
        divisions: a value for each division at a step, which is a Float if the division's operands
            apart from the accumulator include one. A division of Integers is no product.
        begins_at_target: ``at_target`` comes before the steps instead of after them.
        penalty: set if this fold is the sum of one that is ``in_order`` and a multiple of the
            length.
    """

    operator: str
    term: Expression
    at_source: tuple[Expression, ...]
    at_target: tuple[Expression, ...] = ()
    in_order: bool = True
    operations: tuple[tuple[str, Expression], ...] = ()
    divisions: tuple[Expression, ...] = ()
    begins_at_target: bool = False
    penalty: PathPenalty | None = None


@dataclass(frozen=True, slots=True)
class PathPenalty:
    """A cost for each step, in a fold that is written as ``rest + per_step * length(p)``.

    With ``precedes_target``, the statement adds the ``at_target`` of ``rest`` after that.
    """

    per_step: Literal
    rest: PathFold
    precedes_target: bool = False


PATH_LENGTH = PathFold("+", Literal(1), (Literal(0),))


class Wanted(Enum):
    """How a statement aggregates a ``PathFold``, such as the cost, over many paths."""

    EACH = "each"  # no aggregation: paths with different values stay in separate rows
    LEAST = "min"
    GREATEST = "max"
    TOTAL = "sum"
    MEAN = "avg"  # computed like TOTAL, but no path may have the value null


@dataclass(frozen=True, slots=True)
class PathMeasure:
    """An output column of a ``PathSummary``: the value ``fold``, aggregated as ``wanted`` says.

    ``is_tested`` says that a filter reads the value, so that its last digit can decide on a row.
    """

    name: str
    fold: PathFold
    wanted: Wanted
    is_tested: bool = False

    @property
    def is_total(self) -> bool:
        return self.wanted in (Wanted.MEAN, Wanted.TOTAL)


@dataclass(frozen=True, slots=True)
class PathMethod(Step):
    """Base of the nodes that replace a ``VariableExpand`` by a faster algorithm.

    ``listing`` is the original expansion, on an ``Argument``. It runs if the algorithm does not
    apply. A path matches only if the plan ``ends`` gives a row for the path's target. The column
    ``row`` numbers the input rows of ``ends``.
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
    """Aggregates paths without listing them: each output row stands for a set of paths.

    The expansion's column of relationships is null, unless ``continued`` is set.

    If the operator falls back to listing, each row is one path with its relationships. Its count
    is 1, and a measure of the length has its value. The other added columns are null, and later
    steps compute those values from the statement's original expressions.

    Attributes:
        kept: the input and target columns that later steps read. Rows that agree in them may be
            merged.
        measures: the columns for values along the paths, such as the least cost.
        count: the column for the number of paths. If there is neither a count nor a sum, a path
            may contribute to several rows.
        step_lists: two list columns, for the nodes and the relationships on the paths. If they are
            given, each row holds a single hop, or only a path's source node.
        continued: later steps must not reuse the path's relationships. Each row then lists the
            relationships that a later step could reach again.
    """

    kept: tuple[str, ...]
    measures: tuple[PathMeasure, ...]
    count: str | None
    step_lists: tuple[str, ...]
    continued: bool

    @property
    def added(self) -> tuple[str, ...]:
        """The columns that this node outputs in addition to those of the expansion it replaces."""
        counts = () if self.count is None else (self.count,)
        return (*[measure.name for measure in self.measures], *counts, *self.step_lists)


@dataclass(frozen=True, slots=True)
class BestPaths(PathMethod):
    """Finds at least the ``count`` best paths by the sum ``fold``, for ORDER BY with LIMIT.

    Only the paths for which the plan ``accepts`` gives a row are counted. With ``ties``, the result
    includes all paths that tie with the last one. ``second`` is a sum that orders paths of equal
    length, ascending.

    ``partner`` is set if a later expansion of the same kind leads to the same target. It holds that
    expansion's source node and minimum length. Pairs of paths are then ranked by their total
    length, and this node outputs the first path of each of the best pairs.

    ``page_size`` is the LIMIT, if there is no ORDER BY and any paths will do.
    """

    accepts: Plan | None
    fold: PathFold
    descending: bool
    count: Expression
    ties: bool
    second: PathFold | None = None
    partner: tuple[Variable, int] | None = None
    page_size: Expression | None = None


@dataclass(frozen=True, slots=True)
class OnCycle(Step):
    """Drops the rows whose nodes ``source`` and ``target`` lie on no common directed closed walk.

    The two nodes may be the same. Walks longer than ``maximum`` may be ignored.

    The test uses strongly connected components. It is skipped for a batch of only a few rows, if
    memory is short, or if ``test`` raises an error. The expansion ``search`` then filters the rows
    instead. If ``search`` is None, the rows pass, and the expansion above tests them.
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
