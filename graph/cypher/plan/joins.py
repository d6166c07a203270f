"""The plan nodes that have more than one input."""

from __future__ import annotations

from dataclasses import dataclass

from rayft.graph.cypher.plan.base import FallibleStep, Plan, Step, Timing
from rayft.graph.cypher.syntax import Expression


@dataclass(frozen=True, slots=True)
class Optional(Step):
    """Rows of ``inner``; an input row without any gets nulls for ``nulls`` (name, kind value)."""

    inner: Plan
    row: str
    nulls: tuple[tuple[str, int], ...]


@dataclass(frozen=True, slots=True)
class SemiApply(Step):
    """Input rows for which ``inner`` has (``negated``: has not) a row."""

    inner: Plan
    row: str
    negated: bool = False
    timing: Timing = Timing.WRITTEN


@dataclass(frozen=True, slots=True)
class RollUp(Step):
    """Adds column ``name``: of the rows of ``inner``, whether any, how many, or a list.

    ``mode``: ``exists``, ``count`` or ``collect``. ``value``: the column that is collected, or the
    one that says how many rows each row counts for.
    """

    inner: Plan
    row: str
    name: str
    mode: str
    value: str | None = None


@dataclass(frozen=True, slots=True)
class Memoize(Step):
    """Each input row with the columns ``names`` of the rows that ``inner`` gives for its ``keys``.

    ``equal`` holds an expression on the input row and one on the inner row, which a filter above
    tests for equality. So unequal pairs may be skipped.
    """

    inner: Plan
    row: str
    keys: tuple[str, ...]
    names: tuple[str, ...]
    equal: tuple[Expression, Expression] | None = None


@dataclass(frozen=True, slots=True)
class Cartesian(Step):
    """Every row of ``input`` with every row of ``right``, which does not depend on the input."""

    right: Plan


@dataclass(frozen=True, slots=True)
class HashJoin(FallibleStep):
    """Rows of ``input`` and ``right`` whose keys are equal; ``right`` is held in a table."""

    right: Plan
    left_keys: tuple[Expression, ...]
    right_keys: tuple[Expression, ...]
    timing: Timing = Timing.WRITTEN


@dataclass(frozen=True, slots=True)
class Union(Plan):
    parts: tuple[Plan, ...]
    names: tuple[str, ...]
