"""Evaluates a second expression for the rows for which a first one fails.

An expression fails for a whole chunk, so the rows at fault must then be found one by one. The usual
cause is a number or string of the wrong type, and one type error decides all rows with those types.
"""

from __future__ import annotations

import numpy as np

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.expressions.logic import is_value_error
from rayft.graph.cypher.runtime.evaluation import Compiled, Context, narrow, scatter
from rayft.graph.cypher.syntax.trees import walk
from rayft.graph.errors import CypherTypeError, GraphError
from rayft.graph.values.references import boxed
from rayft.graph.values.vector import Chunk, IntArray, Vector

__all__ = ["FallbackNode", "decisive_types"]

_SCALARS: frozenset[type] = frozenset((bool, float, int, str, type(None)))
_BRANCHING = (s.Case, s.Comparison, s.ListComprehension, s.Quantifier, s.Reduce)


def decisive_types(value: s.Expression) -> frozenset[type]:
    """The types of variables whose contents do not decide whether ``value`` has a type error."""
    if _has_branches(value):
        return frozenset()
    classes = [type(node) for node in walk(value)]
    subjects = [type(node.subject) for node in walk(value) if isinstance(node, s.Property)]
    reads_only_keys = subjects.count(s.Variable) == classes.count(s.Variable)
    return _SCALARS | {list, tuple} if reads_only_keys else _SCALARS


def _has_branches(value: s.Expression) -> bool:
    """Whether values, and not only their types, may decide which operands an operation gets."""
    for node in walk(value):
        match node:
            case s.Binary("AND" | "OR"):
                return True
            case s.Index(subject) if not isinstance(subject, s.Variable):
                return True
            case _ if isinstance(node, _BRANCHING):
                return True
    return False


class FallbackNode(Compiled):
    """Evaluates a ``syntax.Fallback``. ``names`` and ``decisive`` describe its first expression."""

    __slots__ = ("decisive", "first", "names", "otherwise")

    def __init__(
        self, first: Compiled, otherwise: Compiled, names: frozenset[str], decisive: frozenset[type]
    ) -> None:
        super().__init__(first, otherwise)
        self.first, self.otherwise = first, otherwise
        self.names, self.decisive = names, decisive

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        if isinstance(whole := self._attempt(chunk, context), Vector):
            return whole
        read, failed = narrow(chunk, self.names), np.ones(chunk.length, np.bool_)
        pieces: list[tuple[IntArray, Vector]] = []
        pending = self._groups(read)
        while pending:
            context.deadline_check()
            rows = np.array(group := pending.pop())
            result = self._attempt(read.take(rows, len(rows)), context)
            if isinstance(result, Vector):
                pieces.append((rows, result))
                failed[rows] = False
            elif len(group) > 1 and not isinstance(result, CypherTypeError):
                pending += [[row] for row in group]
        if not pieces:
            return self.otherwise.evaluate(chunk, context)
        if len(rest := np.flatnonzero(failed)):
            pieces.append((rest, self.otherwise.evaluate(chunk.take(rest, len(rest)), context)))
        return scatter(pieces, chunk.length)

    def _attempt(self, chunk: Chunk, context: Context) -> Vector | GraphError:
        try:
            return self.first.evaluate(chunk, context)
        except GraphError as error:
            if not is_value_error(error):
                raise
            return error.with_traceback(None)

    def _groups(self, chunk: Chunk) -> list[list[int]]:
        """Divide the rows into groups of which all rows have a type error if one has."""
        columns = [map(type, boxed(column)) for column in chunk.columns.values()]
        groups: dict[object, list[int]] = {}
        for row, types in enumerate(zip(*columns, strict=True)):
            is_alike = self.decisive.issuperset(types)
            groups.setdefault(types if is_alike else row, []).append(row)
        return [*groups.values()]
