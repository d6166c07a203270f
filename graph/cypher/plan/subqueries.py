"""CALL { } and FOREACH: an inner plan that multiplies rows, or only changes the graph."""

from __future__ import annotations

from dataclasses import dataclass

from rayft.graph.cypher.plan.base import Plan, Step
from rayft.graph.cypher.syntax import Expression


@dataclass(frozen=True, slots=True)
class Guard:
    """The condition under which outer rows of a writing subquery may run together.

    The map ``value`` must have none of ``keys``, or for a key with an expression, that same value.
    """

    value: Expression
    keys: tuple[tuple[str, Expression | None], ...]


@dataclass(frozen=True, slots=True)
class Apply(Step):
    """Each input row with each row that ``inner`` gives for it.

    ``imports``: the columns that ``inner`` sees; ``names`` (name, kind value): those that it adds.
    ``unit``: it adds no rows and none are lost. ``optional``: an input row for which there is
    nothing comes out once, with nulls. ``writes``: all input is read before ``inner`` begins, and
    all of ``inner`` has run before a row comes out. ``each_row``: outer rows run one after another,
    since one could notice what ``inner`` wrote for another (``rules/row_order.py``); so they do
    where a guard does not hold. ``plain``: the imports that are taken to hold no entity.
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
    """In an inner plan: rows in the order of the outer rows that they belong to."""


@dataclass(frozen=True, slots=True)
class KeepOrder(Step):
    """The rows of ``inner`` for each input row, in the order of the input.

    ``inner`` sees all columns of the input, and only its own columns come out.
    """

    inner: Plan
    row: str
