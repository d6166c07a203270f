"""The relational plan nodes: filters, projections, aggregation, sorting and limits.

These classes only describe a step, and ``operators/`` runs it. Each takes the rows of the plan
``input`` below it. ``items`` mostly pair a column's name with its expression. Inside a subquery, a
hidden column says which *outer* row each row belongs to. ``timing`` says when a predicate's error
is raised (``base.py``).
"""

from __future__ import annotations

from dataclasses import dataclass

from rayft.graph.cypher.plan.base import FallibleStep, Step, Timing
from rayft.graph.cypher.syntax import Expression, FunctionCall


@dataclass(frozen=True, slots=True)
class Filter(FallibleStep):
    """Keeps the rows for which ``predicate`` is true."""

    predicate: Expression
    timing: Timing = Timing.WRITTEN


@dataclass(frozen=True, slots=True)
class Extend(Step):
    """Adds a column for each of ``items``, and keeps the input's columns."""

    items: tuple[tuple[str, Expression], ...]


@dataclass(frozen=True, slots=True)
class Project(Step):
    """Replaces the input's columns by ``items``. Hidden columns that number outer rows are kept."""

    items: tuple[tuple[str, Expression], ...]


@dataclass(frozen=True, slots=True)
class Prune(Step):
    """Keeps only the columns ``names``, and the hidden columns that number outer rows."""

    names: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Recall(Step):
    """Restores columns of the outer row that a projection in a subquery has dropped."""

    names: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class AggregateItem:
    """One aggregate, ``function([DISTINCT] arguments) AS name``. ``count(*)`` has no arguments."""

    name: str
    function: str
    arguments: tuple[Expression, ...]
    distinct: bool


@dataclass(frozen=True, slots=True)
class Aggregation(Step):
    """Groups the rows by ``keys``, and computes the ``aggregates`` of each group."""

    keys: tuple[tuple[str, Expression], ...]
    aggregates: tuple[AggregateItem, ...]


@dataclass(frozen=True, slots=True)
class Distinct(Step):
    """Keeps only the columns ``names``, and removes duplicate rows."""

    names: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Sort(Step):
    """Sorts its input. Each of ``items`` is a column name and a flag for descending order."""

    items: tuple[tuple[str, bool], ...]


@dataclass(frozen=True, slots=True)
class Top(Step):
    """Sorts, and keeps only the first ``limit`` rows after ``skip``.

    ``presorted`` is the number of leading items by which the input is already sorted. Without
    ``exhaust``, the input is known to have no writes, so a limit of 0 need not read it.
    """

    items: tuple[tuple[str, bool], ...]
    limit: Expression
    skip: Expression | None
    presorted: int = 0
    exhaust: bool = True


@dataclass(frozen=True, slots=True)
class Shortlist(Step):
    """Drops rows that cannot be among the best ``skip`` + ``limit`` by ``score``.

    ``score`` is a similarity of vectors. The step may keep more rows, so the exact ranking follows
    it.
    """

    score: FunctionCall
    limit: Expression
    skip: Expression | None


@dataclass(frozen=True, slots=True)
class Limit(Step):
    """SKIP and LIMIT. With ``exhaust``, the input has writes, and so must be read to its end."""

    limit: Expression | None
    skip: Expression | None
    exhaust: bool = False


@dataclass(frozen=True, slots=True)
class Unwind(FallibleStep):
    """Gives a row for each element of a list. It keeps the columns ``needed``, or all if None."""

    source: Expression
    variable: str
    needed: tuple[str, ...] | None = None


@dataclass(frozen=True, slots=True)
class ProcedureCall(Step):
    """Calls a built-in procedure. ``yields`` pairs each result column with its variable."""

    name: str
    arguments: tuple[Expression, ...]
    yields: tuple[tuple[str, str], ...]


class WritingCall(ProcedureCall):
    """CALL of a procedure that changes the graph."""

    __slots__ = ()
