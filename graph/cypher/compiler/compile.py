"""Compiles a physical plan into the tree of operators that runs it.

This is the entry point of the compiler, which runs once for each plan, after the planner and its
rewrite rules. It joins the other modules' tables from plan nodes to compiling functions.
"""

from typing import Any

from rayft._lazy_modules import LazyModule
from rayft.graph.cypher import plan as p
from rayft.graph.cypher.compiler import rows, scans
from rayft.graph.cypher.compiler.base import Columns, Compiler, Methods
from rayft.graph.cypher.functions.definition import Functions
from rayft.graph.cypher.operators.base import Operator
from rayft.graph.cypher.runtime.procedure import Procedures

# The plan nodes that each further module compiles. It is imported for the first plan that has one.
_NODES = {
    "counting": (p.CountMatches,),
    "joins": (
        p.Cartesian,
        p.HashJoin,
        p.Memoize,
        p.Optional,
        p.PreviousStage,
        p.RollUp,
        p.SemiApply,
        p.Stages,
        p.Union,
    ),
    "path_methods": (p.BestPaths, p.CommonEnds, p.OnCycle, p.PathSummary),
    "paths": (p.Repeat, p.SelectPaths, p.StepNodes),
    "patterns": (p.AsEntity, p.BoundRelationship, p.BuildPath, p.Degree, p.Expand),
    "searches": (p.ExpandEnds, p.ShortestPath, p.VariableExpand),
    "subqueries": (p.Apply, p.KeepOrder, p.RowOrder),
    "writes": (p.Create, p.Delete, p.Merge, p.Update),
}


class _LazyMethods(Methods):
    """The table of compiling functions. It imports a module when one of its nodes is looked up."""

    def __missing__(self, node: type) -> Any:
        (name,) = [name for name, nodes in _NODES.items() if node in nodes]
        self.update(LazyModule(f"{__package__}.{name}").METHODS)
        return self[node]


_METHODS = _LazyMethods(rows.METHODS | scans.METHODS)


def compile_plan(
    plan: p.Plan, procedures: Procedures, functions: Functions, columns: Columns | None = None
) -> Operator:
    """Compile a plan, and return its root operator.

    ``functions`` are available in addition to the built-in functions. ``columns`` describes the
    rows that the plan starts with, if there are any.
    """
    return compile_with_columns(plan, procedures, functions, columns or {})[0]


def compile_with_columns(
    plan: p.Plan, procedures: Procedures, functions: Functions, columns: Columns
) -> tuple[Operator, Columns]:
    """Compile a plan whose input has ``columns``. Return its root operator and output columns."""
    return Compiler(plan, procedures, functions, _METHODS).compile(plan, columns)
