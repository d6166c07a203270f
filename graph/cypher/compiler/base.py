"""Defines the ``Compiler`` class, with the helpers that the compilation of each plan node uses.

The compiler turns a physical plan (``cypher/plan``) into the operators that run it
(``cypher/operators``). The other modules of this folder each compile one family of plan nodes, and
``compile.py`` is the entry point.
"""

from collections.abc import Callable
from typing import Any

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.effects import keys_read
from rayft.graph.cypher.compiler.bulk import bulk_keys
from rayft.graph.cypher.expressions.expressions import compile_equated, compile_expression
from rayft.graph.cypher.functions.definition import Functions
from rayft.graph.cypher.operators.base import ArgumentOperator, Operator
from rayft.graph.cypher.operators.writes.generated_rows import GeneratedRows
from rayft.graph.cypher.plan.walk import walk
from rayft.graph.cypher.runtime.evaluation import Compiled, Scope
from rayft.graph.cypher.runtime.procedure import Procedures
from rayft.graph.cypher.syntax import (
    Expression,
)
from rayft.graph.supervision import count_work
from rayft.graph.values.vector import Kind

# The columns of some rows, each with the kind of its vector, or None if that is not known.
Columns = dict[str, Kind | None]


class Compiler:
    """Compiles the nodes of one plan, each by the function that ``methods`` has for its type."""

    def __init__(
        self, plan: p.Plan, procedures: Procedures, functions: Functions, methods: Methods
    ) -> None:
        self.procedures = procedures
        self.functions = functions
        self.methods = methods
        # The columns of the stage that was compiled last, for the ``PreviousStage`` of the next.
        self.previous: Columns = {}
        # While the inner plan of a write is compiled: what each of its operators is passed through.
        self.in_write: Callable[[p.Plan, Operator], Operator] | None = None
        # Each plan node's position in preorder, by which PROFILE finds its measurements.
        self.numbers = {id(node): number for number, node in enumerate(walk(plan))}

    def compile(self, plan: p.Plan, outer: Columns) -> tuple[Operator, Columns]:
        """Compile a plan node, and return its operator and its output columns.

        ``outer`` has the columns of the argument, which is the rows that the plan starts with.
        """
        count_work()
        operator: Operator
        if isinstance(plan, p.Argument):
            operator = ArgumentOperator()
            columns = dict(outer)
        else:
            make = self.methods[type(plan)]
            operator, columns = make(self, plan, outer)
            operator = operator if self.in_write is None else self.in_write(plan, operator)
        operator.number = self.numbers.get(id(plan), -1)
        if isinstance(plan, (p.Aggregation, p.Extend, p.Filter, p.Project)):
            operator.keys_read = keys_read(plan)
        if isinstance(plan, (p.Aggregation, p.Sort, p.Top)):
            operator.bulk_keys = bulk_keys(plan)
        return operator, columns

    def inner(self, plan: p.Plan, columns: Columns, row: str) -> tuple[Operator, Columns]:
        """Compile an inner plan, whose argument has ``columns`` and the row numbers ``row``."""
        return self.compile(plan, {**columns, row: Kind.INT})

    def expression(self, expression: Expression, columns: Columns) -> Compiled:
        return compile_expression(expression, Scope(columns, self.functions))

    def own_expression(self, expression: Expression, columns: Columns) -> Compiled:
        """Compile an expression of a write whose input has ``columns``."""
        return compile_expression(
            expression, Scope(columns, self.functions, "", frozenset(columns))
        )

    def generated(self, plan: p.Step) -> GeneratedRows:
        """Create the fallback that runs a write row by row, in generated code."""
        return GeneratedRows(plan, self.procedures, self.functions)

    def equated(
        self, left: Expression, right: Expression, left_columns: Columns, right_columns: Columns
    ) -> tuple[Compiled, Compiled]:
        """Compile both operands of an equality test, each against its own columns."""
        scopes = Scope(left_columns, self.functions), Scope(right_columns, self.functions)
        return compile_equated(left, right, *scopes)

    def optional(self, expression: Expression | None, columns: Columns) -> Compiled | None:
        return None if expression is None else self.expression(expression, columns)

    def items(
        self, items: tuple[tuple[str, Expression], ...], columns: Columns
    ) -> tuple[tuple[str, Compiled], ...]:
        return tuple((name, self.expression(e, columns)) for name, e in items)


# The function that compiles each type of plan node. It takes the compiler, the node and the columns
# of the argument, and returns the operator and its output columns.
Methods = dict[type, Callable[[Compiler, Any, Columns], tuple[Operator, Columns]]]
