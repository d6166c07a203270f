"""The plan nodes from rows to rows: filters, projections, aggregation and order."""

from __future__ import annotations

from dataclasses import dataclass

from rayft.graph.cypher.plan.base import FallibleStep, Step, Timing
from rayft.graph.cypher.syntax import Expression


@dataclass(frozen=True, slots=True)
class Filter(Step):
    predicate: Expression
    timing: Timing = Timing.WRITTEN


@dataclass(frozen=True, slots=True)
class Extend(Step):
    """Adds a column for each of ``items``, and keeps the input's columns."""

    items: tuple[tuple[str, Expression], ...]


@dataclass(frozen=True, slots=True)
class Project(Step):
    """Replaces the input's columns by ``items``, and keeps only the run's hidden ones."""

    items: tuple[tuple[str, Expression], ...]


@dataclass(frozen=True, slots=True)
class Prune(Step):
    """Only those of the input's columns that are among ``names`` (and hidden ones of the run)."""

    names: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Recall(Step):
    """Adds columns of the argument again, which a projection of an inner query has dropped."""

    names: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class AggregateItem:
    """``name := function([DISTINCT] arguments)``; ``count(*)`` has no arguments."""

    name: str
    function: str
    arguments: tuple[Expression, ...]
    distinct: bool


@dataclass(frozen=True, slots=True)
class Aggregation(Step):
    keys: tuple[tuple[str, Expression], ...]
    aggregates: tuple[AggregateItem, ...]


@dataclass(frozen=True, slots=True)
class Distinct(Step):
    """Rows that differ in ``names``, and only these columns."""

    names: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Sort(Step):
    """Sorts its input by ``items``, each a column and whether it descends."""

    items: tuple[tuple[str, bool], ...]


@dataclass(frozen=True, slots=True)
class Top(Step):
    """Sorts, and keeps only the first ``limit`` rows after ``skip``.

    ``presorted`` is the number of leading items by which the input is already sorted.
    """

    items: tuple[tuple[str, bool], ...]
    limit: Expression
    skip: Expression | None
    presorted: int = 0


@dataclass(frozen=True, slots=True)
class Limit(Step):
    """SKIP and LIMIT. ``exhaust``: something below writes and must run to its end."""

    limit: Expression | None
    skip: Expression | None
    exhaust: bool = False


@dataclass(frozen=True, slots=True)
class Unwind(FallibleStep):
    """One row for each element of a list. ``needed``: columns that are kept; ``None``: all."""

    source: Expression
    variable: str
    needed: tuple[str, ...] | None = None


@dataclass(frozen=True, slots=True)
class ProcedureCall(Step):
    """CALL of a built-in procedure; ``yields``: (result column, variable)."""

    name: str
    arguments: tuple[Expression, ...]
    yields: tuple[tuple[str, str], ...]


@dataclass(frozen=True, slots=True)
class WritingCall(ProcedureCall):
    """CALL of a procedure that changes the graph."""
