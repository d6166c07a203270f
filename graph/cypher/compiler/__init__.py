"""Compiles a plan to operators, with compiled expressions and known output columns.

The compiler walks a plan from its argument upwards and keeps, beside each operator, the columns
that it gives. An expression is compiled against the columns of its input, so that a plan that
refers to a missing column fails here and not in the middle of a run.
"""

from rayft.graph.cypher.compiler.compile import compile_plan, compile_with_columns

__all__ = ["compile_plan", "compile_with_columns"]
