"""Evaluates a second expression for the rows for which a first one fails.

An expression fails for a whole chunk, so the failing rows must then be searched for. The search
begins with the innermost operands. The usual cause is an operand of the wrong type, and one type
error then decides all rows whose operands have those types. Other errors are found by splitting.
"""

from __future__ import annotations

from collections.abc import Callable

import numpy as np

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.expressions.logic import is_value_error
from rayft.graph.cypher.functions.signatures import signature_of
from rayft.graph.cypher.runtime.evaluation import Compiled, Context, narrow, scatter
from rayft.graph.cypher.syntax.trees import children, variables_in
from rayft.graph.errors import CypherTypeError, GraphError
from rayft.graph.values.references import boxed
from rayft.graph.values.vector import BoolArray, Chunk, IntArray, Vector

__all__ = ["FallbackNode"]

_Compile = Callable[[s.Expression], Compiled]
_Pieces = list[tuple[IntArray, Vector]]  # row numbers, and the values of those rows

# A failing group of rows is split into this number of parts. Halving would double the work if all
# of its rows fail.
_SPLIT_PARTS = 16
# The rows of a failing group up to this size are evaluated one by one.
_SINGLY_ROWS_MAX = 128
_CONTAINERS: dict[type, str] = {dict: "map", list: "list", tuple: "list"}
_CONDITIONAL = (s.Case, s.Comparison, s.ListComprehension, s.MapProjection, s.Quantifier)


class FallbackNode(Compiled):
    """Evaluates a ``syntax.Fallback``."""

    __slots__ = ("first", "names", "otherwise")

    def __init__(self, expression: s.Fallback, compile_part: _Compile) -> None:
        self.first = _FallibleExpression(expression.value, compile_part)
        self.otherwise = compile_part(expression.otherwise)
        self.names = variables_in(expression.value)
        super().__init__(self.first.compiled, self.otherwise)

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        pieces, failed = self.first.evaluate(narrow(chunk, self.names), context)
        if not pieces:
            return self.otherwise.evaluate(chunk, context)
        if len(rest := np.flatnonzero(failed)):
            pieces.append((rest, self.otherwise.evaluate(chunk.take(rest, len(rest)), context)))
        return pieces[0][1] if len(pieces) == 1 else scatter(pieces, chunk.length)


class _FallibleExpression:
    """A compiled expression that reports its failing rows instead of raising their error."""

    def __init__(self, expression: s.Expression, compile_part: _Compile) -> None:
        self.compiled = compile_part(expression)
        self._expression = expression
        operands = _unconditional_operands(expression)
        self._operands = [_FallibleExpression(operand, compile_part) for operand in operands]
        self._is_strict = len(operands) == len(children(expression))

    def evaluate(self, chunk: Chunk, context: Context) -> tuple[_Pieces, BoolArray]:
        """Return the values of the rows that succeed, and the mask of those that fail."""
        if isinstance(whole := self._attempt(chunk, context), Vector):
            return [(np.arange(chunk.length), whole)], np.zeros(chunk.length, np.bool_)
        pieces: _Pieces = []
        failed = np.ones(chunk.length, np.bool_)
        for types, group in self._by_operand_types(chunk, context).items():
            pending, types_decide = [np.array(group)], self._types_decide(types)
            while pending:
                rows = pending.pop()
                result = self._attempt(chunk.take(rows, len(rows)), context)
                if isinstance(result, Vector):
                    pieces.append((rows, result))
                    failed[rows] = False
                elif len(rows) > 1 and not (types_decide and isinstance(result, CypherTypeError)):
                    size = len(rows) // _SPLIT_PARTS if len(rows) > _SINGLY_ROWS_MAX else 1
                    pending += [rows[at : at + size] for at in range(0, len(rows), size)]
        return pieces, failed

    def _attempt(self, chunk: Chunk, context: Context) -> Vector | GraphError:
        context.deadline_check()
        try:
            return self.compiled.evaluate(chunk, context)
        except GraphError as error:
            if not is_value_error(error):
                raise
            return error.with_traceback(None)

    def _by_operand_types(
        self, chunk: Chunk, context: Context
    ) -> dict[tuple[type, ...], list[int]]:
        """Group the rows by the types of their operands. Omit those for which an operand fails."""
        columns, failed = [], np.zeros(chunk.length, np.bool_)
        for operand in self._operands:
            pieces, own_failures = operand.evaluate(chunk, context)
            if not pieces:
                return {}
            failed |= own_failures
            columns.append([*map(type, boxed(scatter(pieces, chunk.length)))])
        keys = [*zip(*columns, strict=True)] if columns else [()] * chunk.length
        groups: dict[tuple[type, ...], list[int]] = {}
        for row in np.flatnonzero(~failed).tolist():
            groups.setdefault(keys[row], []).append(row)
        return groups

    def _types_decide(self, types: tuple[type, ...]) -> bool:
        """Whether a type error for operands of these types is independent of their contents."""
        if not self._is_strict:
            return False
        if _CONTAINERS.keys().isdisjoint(types):
            return True
        if isinstance(self._expression, s.FunctionCall):
            allowed = signature_of(self._expression.name).first
            family = _CONTAINERS.get(types[0])
            return allowed is not None and family is not None and family not in allowed
        return isinstance(self._expression, (s.Binary, s.Index, s.Property, s.Slice, s.Unary))


def _unconditional_operands(expression: s.Expression) -> list[s.Expression]:
    """The operands that are evaluated for every row, so that their error is the expression's."""
    match expression:
        case s.Fallback():
            return []
        case s.Reduce():
            return [expression.initial, expression.source]
        case s.Binary("AND" | "OR") | s.FunctionCall("coalesce"):
            return children(expression)[:1]
    operands = children(expression)
    return operands[:1] if isinstance(expression, _CONDITIONAL) else operands
