"""Calls of built-in functions: null rule, vector form where there is one, else row by row."""

from __future__ import annotations

from collections.abc import Sequence

from rayft.graph.cypher.functions.definition import Function
from rayft.graph.cypher.runtime.evaluation import Compiled, Context, counted, without_operands
from rayft.graph.values.references import boxed, tighten
from rayft.graph.values.vector import Chunk, Vector

__all__ = ["CallNode"]


class CallNode(Compiled):
    """Evaluates a call of a function."""

    __slots__ = ("arguments", "function")

    def __init__(self, function: Function, arguments: Sequence[Compiled]) -> None:
        super().__init__(*arguments, volatile=function.volatile)
        self.function = function
        self.arguments = tuple(arguments)

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        lent = context.budget.lent_bytes
        vectors = [argument.operand(chunk, context) for argument in self.arguments]
        lent = context.budget.lent_bytes - lent
        return without_operands(self._results(vectors, chunk.length, context), lent, context)

    def _results(self, vectors: list[Vector], length: int, context: Context) -> Vector:
        function = self.function
        if function.vector is not None:
            vector = function.vector(context, vectors, length)
            if vector is not None:
                return vector
        call = function.implementation
        leading = (context,) if function.needs_context else ()
        if not vectors:
            return tighten([call(*leading) for _ in range(length)])
        columns = [boxed(vector, length) for vector in vectors]
        if len(columns) == 1 and not leading and not function.nulls:
            values = (None if value is None else call(value) for value in columns[0])
            return tighten(counted(values, context))
        rows = zip(*columns, strict=True)
        if function.nulls:
            return tighten(counted((call(*leading, *row) for row in rows), context))
        values = (None if any(v is None for v in row) else call(*leading, *row) for row in rows)
        return tighten(counted(values, context))
