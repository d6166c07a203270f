"""The plan node that counts the matches of a pattern without listing them."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

from rayft.graph.cypher.plan.base import Plan, Step
from rayft.graph.cypher.syntax import Direction, Expression

# The most nodes of a pattern by which its matches are counted: the result is a matrix at most.
OUTPUTS_MAX = 2


@dataclass(frozen=True, slots=True)
class Link:
    """A relationship of a pattern that is counted.

    ``tests`` read the relationship and its ends. ``role`` says whether each such relationship makes
    a match, or whether there must be some or none between two nodes that other links have found.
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
    """A connected pattern. The source of each link but the first is an end of an earlier link."""

    links: tuple[Link, ...]
    labels: tuple[tuple[str, str], ...] = ()  # each a node, and a label that it must have
    unequal: tuple[tuple[str, str], ...] = ()  # nodes that must differ

    @property
    def nodes(self) -> tuple[str, ...]:
        ends = (end for link in self.links for end in (link.source, link.target))
        return tuple(dict.fromkeys(ends))


@dataclass(frozen=True, slots=True)
class NodePlan:
    """Describes a plan that filters or weights the candidates of ``node``.

    The node counts as often as the plan gives rows for it, each by its ``weight`` if it has one.
    ``row`` is the column that numbers the candidates.
    """

    node: str
    row: str
    weight: str | None


@dataclass(frozen=True, slots=True)
class Measure:
    """The column ``name``: ``count``, ``sum``, ``min`` or ``max`` of a value of ``subject``.

    That is a node, or a relationship, whose value may also read its ends. The measure is taken over
    the matches that a row stands for. A sum of no values is null.
    """

    name: str
    function: str
    subject: str
    value: Expression


@dataclass(frozen=True, slots=True)
class CountMatches(Step):
    """The rows of ``inner``, of which those that are equal may be one row with a larger weight.

    ``inner`` lists the matches of ``pattern`` for the input rows. It runs only where counting them
    is not possible or does not pay.

    Attributes:
        parts: for each of ``tested``, its plan.
        anchored: the input rows have the pattern's first node. Otherwise that is any node.
        outputs: the nodes of the pattern that are asked for.
        kept: the columns of the input that are asked for. With ``apart``, input rows stay apart
            and in their order; otherwise there are no such columns.
        weight: the column that says how many rows a row stands for; None if nobody asks. With
            ``weighted``, the input has that column too.
        rows_min: for fewer input rows, listing the matches is expected to take less time.
        measures: only of a pattern that is counted by at most one node. A least or greatest value
            needs a pattern with one term and no cycle.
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
