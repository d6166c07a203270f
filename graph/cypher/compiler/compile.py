"""The compiler's entry point, with the table from plan nodes to their operators."""

from __future__ import annotations

from rayft.graph.cypher.compiler import (
    counting,
    joins,
    path_methods,
    paths,
    patterns,
    rows,
    scans,
    subqueries,
    writes,
)
from rayft.graph.cypher.compiler.base import Columns, Compiler, Methods
from rayft.graph.cypher.functions.definition import Functions
from rayft.graph.cypher.operators.base import Operator
from rayft.graph.cypher.plan import Plan
from rayft.graph.cypher.runtime.procedure import Procedures

__all__ = ["compile_plan", "compile_with_columns"]

_METHODS: Methods = {
    **scans.METHODS,
    **patterns.METHODS,
    **counting.METHODS,
    **paths.METHODS,
    **path_methods.METHODS,
    **rows.METHODS,
    **joins.METHODS,
    **subqueries.METHODS,
    **writes.METHODS,
}


def compile_plan(
    plan: Plan, procedures: Procedures, functions: Functions, columns: Columns | None = None
) -> Operator:
    """Compile a plan, and return its root operator.

    ``functions`` are available in addition to the built-in functions. ``columns`` describes the
    rows that the plan starts with, if there are any.
    """
    return compile_with_columns(plan, procedures, functions, columns or {})[0]


def compile_with_columns(
    plan: Plan, procedures: Procedures, functions: Functions, columns: Columns
) -> tuple[Operator, Columns]:
    """Compile a plan whose input has ``columns``. Return its root operator and output columns."""
    return Compiler(plan, procedures, functions, _METHODS).compile(plan, columns)
