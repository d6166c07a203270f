"""The plan node that counts the matches of a pattern without listing them.

To *list* matches is to produce one row for each. A query such as
``MATCH (a)-->(b)-->(c) RETURN a, count(*)`` needs only their number. ``CountMatches`` is the plan
node, and the other classes describe its pattern, filters and aggregates.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

from rayft.graph.cypher.plan.base import Plan, Step
from rayft.graph.cypher.syntax import Direction, Expression

# Counts can be grouped by at most this many pattern nodes, so that they fit in a matrix.
OUTPUTS_MAX = 2


@dataclass(frozen=True, slots=True)
class Link:
    """One relationship in a ``CountedPattern``.

    ``tests`` are predicates on the relationship and its end nodes. With the ``role`` "each", every
    relationship gives a separate match. "some" and "none" act like EXISTS and NOT EXISTS between
    two nodes that other links bind.
    """

    source: str
    relationship: str
    target: str
    types: tuple[str, ...]
    direction: Direction
    distinct_from: tuple[str, ...] = ()
    tests: tuple[Expression, ...] = ()
    role: Literal["each", "some", "none"] = "each"


@dataclass(frozen=True, slots=True)
class CountedPattern:
    """A connected pattern for ``CountMatches``.

    Its links are in traversal order: each one after the first starts at a node of an earlier link.
    """

    links: tuple[Link, ...]
    labels: tuple[tuple[str, str], ...] = ()  # pairs of a node variable and a required label
    unequal: tuple[tuple[str, str], ...] = ()  # nodes that must differ

    @property
    def nodes(self) -> tuple[str, ...]:
        ends = (end for link in self.links for end in (link.source, link.target))
        return tuple(dict.fromkeys(ends))


@dataclass(frozen=True, slots=True)
class NodePlan:
    """Describes a subplan that filters or weights the candidates for one node of a pattern.

    A candidate's weight is the number of rows that the plan gives for it, or the sum of their
    column ``weight`` if there is one. ``row`` is the column that numbers the candidates.
    """

    node: str
    row: str
    weight: str | None


@dataclass(frozen=True, slots=True)
class Measure:
    """An aggregate (``count``, ``sum``, ``min`` or ``max``) over the matches merged into one row.

    ``name`` is the output column. ``value`` reads the node or relationship ``subject``, and may
    also read that relationship's end nodes. A sum of no values is null.
    """

    name: str
    function: str
    subject: str
    value: Expression


@dataclass(frozen=True, slots=True)
class CountMatches(Step):
    """Counts a pattern's matches. Equal result rows may be merged into one row with a weight.

    ``inner`` is the fallback plan, which lists the matches of ``pattern`` for the input rows. It
    runs only if counting is impossible or would be slower.

    Attributes:
        parts: the plan for each entry of ``tested``.
        anchored: the input rows bind the pattern's first node. Otherwise it can be any node.
        outputs: the nodes of the pattern that later steps read.
        kept: the input columns that later steps read. There are none unless ``apart`` is set.
        apart: the results of different input rows are not merged, and keep the input's order.
        weight: the column for the number of matches that a row stands for; None if it is unused.
            With ``weighted``, the input already has that column.
        rows_min: with fewer input rows than this, listing the matches is expected to be faster.
        measures: further aggregates, allowed if the counts are grouped by at most one node.
            ``min`` and ``max`` need a pattern with no cycle and one term (``terms.py``).
    """

    inner: Plan
    pattern: CountedPattern
    anchored: bool
    outputs: tuple[str, ...]
    kept: tuple[str, ...]
    apart: bool
    rows_min: int
    parts: tuple[Plan, ...] = ()
    tested: tuple[NodePlan, ...] = ()
    weight: str | None = None
    weighted: bool = False
    measures: tuple[Measure, ...] = ()
