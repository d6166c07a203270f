"""The plan nodes that have more than one input.

These classes only describe a join, and ``operators/`` runs it. Each ``Step`` takes rows from its
``input``. An ``inner`` plan runs on those rows, which its leaf ``Argument`` yields. ``row`` names a
hidden column that numbers the input rows, so that each result of ``inner`` can be traced to its
row. For example, ``MATCH (a) OPTIONAL MATCH (a)-->(b)`` is an ``Optional`` whose input scans ``a``,
and whose inner plan expands to ``b``. ``timing`` says when a predicate's error is raised
(``base.py``).
"""

from __future__ import annotations

from dataclasses import dataclass

from rayft.graph.cypher.plan.base import FallibleStep, Plan, Step, Timing
from rayft.graph.cypher.syntax import Expression


@dataclass(frozen=True, slots=True)
class Optional(Step):
    """A left outer join with ``inner``.

    An input row without a match gets null in the columns ``nulls``, each a name and a ``Kind``
    value.
    """

    inner: Plan
    row: str
    nulls: tuple[tuple[str, int], ...]


@dataclass(frozen=True, slots=True)
class SemiApply(Step):
    """A semi-join: keeps the input rows that have a match in ``inner``.

    With ``negated``, it is an anti-join, which keeps the rows that have no match.
    """

    inner: Plan
    row: str
    negated: bool = False
    timing: Timing = Timing.WRITTEN


@dataclass(frozen=True, slots=True)
class RollUp(Step):
    """Adds the column ``name``, which summarizes the rows of ``inner`` for each input row.

    ``mode`` is ``exists``, ``count`` or ``collect``. ``value`` is the column to collect, or for
    ``count`` an optional column with each row's weight.
    """

    inner: Plan
    row: str
    name: str
    mode: str
    value: str | None = None


@dataclass(frozen=True, slots=True)
class Memoize(Step):
    """Joins each input row with the results of ``inner``, which are cached by the columns ``keys``.

    ``names`` are the columns that ``inner`` adds.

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
    """The Cartesian product of ``input`` and ``right``, which does not depend on the input."""

    right: Plan


@dataclass(frozen=True, slots=True)
class HashJoin(FallibleStep):
    """Joins the rows of ``input`` and ``right`` whose keys are equal.

    ``right`` is the build side.
    """

    right: Plan
    left_keys: tuple[Expression, ...]
    right_keys: tuple[Expression, ...]
    timing: Timing = Timing.WRITTEN


@dataclass(frozen=True, slots=True)
class Union(Plan):
    """Yields the rows of all ``parts``, with the columns ``names``."""

    parts: tuple[Plan, ...]
    names: tuple[str, ...]
