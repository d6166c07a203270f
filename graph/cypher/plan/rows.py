"""The plan nodes from rows to rows: filters, projections, aggregation and order."""

from __future__ import annotations

from dataclasses import dataclass

from rayft.graph.cypher.plan.base import Plan, Timing
from rayft.graph.cypher.syntax import Expression


@dataclass(frozen=True, slots=True)
class Filter(Plan):
    input: Plan
    predicate: Expression
    timing: Timing = Timing.WRITTEN


@dataclass(frozen=True, slots=True)
class Extend(Plan):
    """Adds a column for each of ``items``, and keeps the input's columns."""

    input: Plan
    items: tuple[tuple[str, Expression], ...]


@dataclass(frozen=True, slots=True)
class Project(Plan):
    """Replaces the input's columns by ``items``, and keeps only the run's hidden ones."""

    input: Plan
    items: tuple[tuple[str, Expression], ...]


@dataclass(frozen=True, slots=True)
class Prune(Plan):
    """Only those of the input's columns that are among ``names`` (and hidden ones of the run)."""

    input: Plan
    names: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Recall(Plan):
    """Adds columns of the argument again, which a projection of an inner query has dropped."""

    input: Plan
    names: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class AggregateItem:
    """``name := function([DISTINCT] arguments)``; ``count(*)`` has no arguments."""

    name: str
    function: str
    arguments: tuple[Expression, ...]
    distinct: bool


@dataclass(frozen=True, slots=True)
class Aggregation(Plan):
    input: Plan
    keys: tuple[tuple[str, Expression], ...]
    aggregates: tuple[AggregateItem, ...]


@dataclass(frozen=True, slots=True)
class Distinct(Plan):
    """Rows that differ in ``names``, and only these columns."""

    input: Plan
    names: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Sort(Plan):
    """Sorts its input by ``items``, each a column and whether it descends."""

    input: Plan
    items: tuple[tuple[str, bool], ...]


@dataclass(frozen=True, slots=True)
class Top(Plan):
    """Sort, then only the first ``limit`` (after ``skip``) rows, held as a bounded heap.

    ``presorted``: the input is sorted by so many of the first items already.
    """

    input: Plan
    items: tuple[tuple[str, bool], ...]
    limit: Expression
    skip: Expression | None
    presorted: int = 0


@dataclass(frozen=True, slots=True)
class Limit(Plan):
    """SKIP and LIMIT. ``exhaust``: something below writes and must run to its end."""

    input: Plan
    limit: Expression | None
    skip: Expression | None
    exhaust: bool = False


@dataclass(frozen=True, slots=True)
class Unwind(Plan):
    """One row for each element of a list. ``needed``: columns that are kept; ``None``: all."""

    input: Plan
    source: Expression
    variable: str
    needed: tuple[str, ...] | None = None


@dataclass(frozen=True, slots=True)
class ProcedureCall(Plan):
    """CALL of a built-in procedure; ``yields``: (result column, variable)."""

    input: Plan
    name: str
    arguments: tuple[Expression, ...]
    yields: tuple[tuple[str, str], ...]


@dataclass(frozen=True, slots=True)
class WritingCall(ProcedureCall):
    """CALL of a procedure that changes the graph."""
