"""The plan nodes for CALL { } and FOREACH, which run an inner plan for the input rows."""

from __future__ import annotations

from dataclasses import dataclass

from rayft.graph.cypher.plan.base import Plan, Step
from rayft.graph.cypher.syntax import Expression


@dataclass(frozen=True, slots=True)
class Guard:
    """A run-time check that allows a writing subquery to process its outer rows in one batch.

    The map ``value`` must not contain any of ``keys``. A key that is paired with an expression may
    occur if its value equals that expression.
    """

    value: Expression
    keys: tuple[tuple[str, Expression | None], ...]


@dataclass(frozen=True, slots=True)
class Apply(Step):
    """A dependent join: combines each input row with each row that ``inner`` gives for it.

    - ``inner`` sees the columns ``imports``, and adds ``names`` (each with its ``Kind`` value).
    - With ``unit``, ``inner`` returns nothing, and each input row is passed on once.
    - With ``optional``, an input row without a result is passed on once, with nulls.
    - With ``writes``, all input is read before ``inner`` begins, and ``inner`` finishes before any
      row is passed on.
    - With ``each_row``, or if one of ``guards`` fails, the input rows run one at a time, because
      one could see the writes for another (``rules/row_order.py``).
    - ``plain`` are the imports that are assumed to hold no node or relationship.
    """

    inner: Plan
    row: str
    imports: tuple[str, ...]
    names: tuple[tuple[str, int], ...]
    unit: bool = False
    optional: bool = False
    writes: bool = False
    each_row: bool = False
    guards: tuple[Guard, ...] = ()
    plain: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class RowOrder(Step):
    """Sorts the rows of an inner plan by the outer row that they belong to."""


@dataclass(frozen=True, slots=True)
class KeepOrder(Step):
    """Runs ``inner`` on the input rows, and outputs its results in the order of those rows.

    ``inner`` sees all columns of the input, and only its own columns come out.
    """

    inner: Plan
    row: str
