"""The plan nodes for CALL { } and FOREACH, which run an inner plan for the input rows.

These classes only describe a step, and ``operators/`` runs it. The leaf of ``inner`` yields the
rows of the step's ``input``. ``row`` names a hidden column that numbers those rows, so that each
result can be traced to its row. In ``MATCH (a) CALL (a) { ... RETURN x }``, the input scans ``a``,
``imports`` has ``a``, and ``names`` has ``x``.
"""

from __future__ import annotations

from dataclasses import dataclass

from rayft.graph.cypher.plan.base import Plan, Step


@dataclass(frozen=True, slots=True)
class Apply(Step):
    """A dependent join: combines each input row with each row that ``inner`` gives for it.

    - ``inner`` sees the columns ``imports``, and adds ``names`` (each with its ``Kind`` value).
    - With ``unit``, ``inner`` returns nothing, and each input row is passed on once.
    - With ``optional``, an input row without a result is passed on once, with nulls.
    - With ``writes``, all input is read before ``inner`` begins, and ``inner`` finishes before any
      row is passed on.
    - With ``is_clause``, ``inner`` has the steps of one clause that writes, such as a SET and the
      subqueries in its values. So each row takes all of these steps before the next row does.
    - With ``is_access_path``, ``inner`` finds the candidates for one node of a pattern, and later
      filters test them again. So a scan may replace the step.
    """

    inner: Plan
    row: str
    imports: tuple[str, ...]
    names: tuple[tuple[str, int], ...]
    unit: bool = False
    optional: bool = False
    writes: bool = False
    is_clause: bool = False
    is_access_path: bool = False


class RowOrder(Step):
    """Sorts the rows of an inner plan by the outer row that they belong to."""

    __slots__ = ()


@dataclass(frozen=True, slots=True)
class KeepOrder(Step):
    """Runs ``inner`` on the input rows, and outputs its results in the order of those rows.

    ``inner`` sees all columns of the input, and only its own columns come out.
    """

    inner: Plan
    row: str
