"""Evaluates a predicate, and uses a default result for the rows in which it fails.

An error aborts the evaluation of a whole chunk, so the failing rows must then be searched for. The
search begins with the innermost operands. The usual cause is an operand of the wrong type. One type
error then shows that all rows with the same operand types fail. The rows that cause other errors
are found by splitting the chunk repeatedly.

For ``n.age * 2 > 60``, suppose that some nodes have a string as their age. The rows are grouped by
the types of the operands. The group with integers is evaluated as one vector, and the group with
strings fails as a whole, and gets the default.

A *chunk* is a batch of rows, and a *vector* is one of its columns. ``FallbackNode`` is the entry
point, and ``_FallibleExpression`` does the search. A *value error* is one that a row's values
cause, unlike an exceeded limit (``logic.is_value_error``).
"""

from __future__ import annotations

from collections.abc import Callable
from math import ceil

import numpy as np

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.expressions.logic import accepted_rows, is_value_error
from rayft.graph.cypher.functions.registry import signature_of
from rayft.graph.cypher.runtime.evaluation import Compiled, Context, narrow, scatter
from rayft.graph.cypher.syntax.trees import children, variables_in, walk
from rayft.graph.errors import CypherTypeError, GraphError
from rayft.graph.values.references import boxed
from rayft.graph.values.vector import BoolArray, Chunk, IntArray, Kind, Vector

_Compile = Callable[[s.Expression], Compiled]
_Pieces = list[tuple[IntArray, Vector]]  # row numbers, and the values of those rows

# A failing group of rows is split into this many parts. Halving would double the work if all
# of its rows fail.
_SPLIT_PARTS = 16  # tuning only; tests vary it from 2 to 4
# The rows of a failing group up to this size are evaluated one by one.
_SINGLY_ROWS_MAX = 128  # tuning only; tests vary it from 1 to 16
_CONTAINERS: dict[type, str] = {dict: "map", list: "list", tuple: "list"}
_PREDICATE_TYPES = (bool, list, type(None))  # the types that a filter accepts as a predicate
# Types whose equal values are interchangeable. Floats are not among them: 0.0 equals -0.0.
_INTERCHANGEABLE_TYPES = (bool, int, str, type(None))
_ENTITIES = (Kind.NODE, Kind.RELATIONSHIP)
# Only the first operand of these expressions is certain to be evaluated.
_CONDITIONAL = (s.Case, s.Comparison, s.ListComprehension, s.MapProjection, s.Quantifier)


class FallbackNode(Compiled):
    """Evaluates a filter predicate, and uses a default result for the rows in which it fails.

    After an error, entities with equal properties are evaluated only once.

    ``first`` is the predicate, and ``names`` are its variables. ``properties`` are the properties
    that it reads, if it uses its variables in no other way.
    """

    first: _FallibleExpression
    default: bool
    names: frozenset[str]
    properties: list[Compiled]

    @classmethod
    def of(cls, expression: s.Fallback, compile_part: _Compile) -> FallbackNode:
        first = _FallibleExpression(expression.value, compile_part)
        read = [] if first.compiled.volatile else _properties_read(expression.value)
        names = variables_in(expression.value)
        return cls(first, expression.otherwise, names, [*map(compile_part, read)])

    def __post_init__(self) -> None:
        self._derive_from([self.first.compiled])

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        whole = None
        try:
            whole = self.first.compiled.evaluate(chunk, context)
            return Vector(Kind.BOOL, accepted_rows(whole))
        except GraphError as error:
            if not is_value_error(error):
                raise
            record_predicate_error(context, error)
        default = self.default
        if whole is not None:  # every row has a value, but some values are not booleans
            return Vector(Kind.BOOL, _to_filter_mask(whole, default))
        # Evaluate one row for each distinct input, and copy its result to the equal rows.
        inputs = narrow(chunk, self.names)
        representatives = self._representative_rows(inputs, context)
        mask = np.full(chunk.length, default)
        firsts = np.flatnonzero(representatives == np.arange(chunk.length))
        for rows, values in self.first.evaluate(inputs.take(firsts, len(firsts)), context)[0]:
            mask[firsts[rows]] = _to_filter_mask(values, default)
        return Vector(Kind.BOOL, mask[representatives])

    def _representative_rows(self, chunk: Chunk, context: Context) -> IntArray:
        """Map each row to the first row that is known to give the predicate the same inputs."""
        if not self.names and not self.volatile:
            return np.zeros(chunk.length, np.int64)
        if not self.properties or any(v.kind not in _ENTITIES for v in chunk.columns.values()):
            return np.arange(chunk.length)
        try:
            columns = [boxed(each.evaluate(chunk, context)) for each in self.properties]
        except GraphError as error:
            if not is_value_error(error):
                raise
            return np.arange(chunk.length)  # an entity is deleted
        parts = [*map(_equality_keys, columns)]
        keys = parts[0] if len(parts) == 1 else zip(*parts, strict=True)
        firsts: dict[object, int] = {}
        # ``setdefault`` returns the number of the first row that had the key.
        rows = map(firsts.setdefault, keys, range(chunk.length))
        return np.fromiter(rows, np.int64, chunk.length)


def _to_filter_mask(values: Vector, default: bool) -> BoolArray:
    """Convert values to a filter's booleans. A value of an invalid type gives ``default``."""
    truths = [
        v is True or (bool(v) if type(v) in _PREDICATE_TYPES else default) for v in boxed(values)
    ]
    return np.array(truths, np.bool_)


def _equality_keys(values: list[object]) -> list[object]:
    """Return a hashable key for each value. Values with equal keys are interchangeable."""
    types = {*map(type, values)}
    if types.issubset(_INTERCHANGEABLE_TYPES) and not types >= {bool, int}:  # in Python, True == 1
        return values
    return [
        (type(v), v) if type(v) in _INTERCHANGEABLE_TYPES else row for row, v in enumerate(values)
    ]


def record_predicate_error(context: Context, error: GraphError) -> None:
    """Store an error in the run's cache, for ``caught_predicate_error``."""
    context.cache[caught_predicate_error] = error.with_traceback(None)


def caught_predicate_error(context: Context) -> GraphError | None:
    """The last error that the fallback of a predicate has caught in this run."""
    error: GraphError | None = context.cache.get(caught_predicate_error)
    return error


def _properties_read(value: s.Expression) -> list[s.Property]:
    """The properties that an expression reads; none if it uses a variable in another way."""
    nodes = [*walk(value)]
    names = variables_in(value)
    variables = [node for node in nodes if isinstance(node, s.Variable) and node.name in names]
    found = [node for node in nodes if isinstance(node, s.Property) and node.subject in variables]
    return [*dict.fromkeys(found)] if len(found) == len(variables) else []


class _FallibleExpression:
    """A compiled expression that reports its failing rows instead of raising their error."""

    def __init__(self, expression: s.Expression, compile_part: _Compile) -> None:
        self.compiled = compile_part(expression)
        self._expression = expression
        operands = _unconditional_operands(expression)
        self._operands = [_FallibleExpression(operand, compile_part) for operand in operands]
        # An expression is strict if it always evaluates all of its operands.
        self._is_strict = len(operands) == len(children(expression))

    def evaluate(self, chunk: Chunk, context: Context) -> tuple[_Pieces, BoolArray]:
        """Return the values of the rows that succeed, and the mask of those that fail."""
        if isinstance(whole := self._attempt(chunk, context), Vector):
            return [(np.arange(chunk.length), whole)], np.zeros(chunk.length, np.bool_)
        # Try each group of rows with equal operand types, and split a group that fails. A type
        # error that follows from the types alone fails the whole group without splitting.
        pieces: _Pieces = []
        failed = np.ones(chunk.length, np.bool_)
        for types, group in self._by_operand_types(chunk, context).items():
            pending = [np.array(group)]
            types_decide = self._types_decide_error(types)
            while pending:
                rows = pending.pop()
                result = self._attempt(chunk.take(rows, len(rows)), context)
                if isinstance(result, Vector):
                    pieces.append((rows, result))
                    failed[rows] = False
                elif len(rows) > 1 and not (types_decide and isinstance(result, CypherTypeError)):
                    size = ceil(len(rows) / _SPLIT_PARTS) if len(rows) > _SINGLY_ROWS_MAX else 1
                    pending += [rows[at : at + size] for at in range(0, len(rows), size)]
        return pieces, failed

    def _attempt(self, chunk: Chunk, context: Context) -> Vector | GraphError:
        """Evaluate a chunk, and return the error instead of raising it if a value is at fault."""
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
        columns = []
        failed = np.zeros(chunk.length, np.bool_)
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

    def _types_decide_error(self, types: tuple[type, ...]) -> bool:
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
    """The operands that are always evaluated: if one fails, the whole expression fails."""
    match expression:
        case s.Fallback():
            return []
        case s.Reduce():
            return [expression.initial, expression.source]
        case s.Binary("AND" | "OR") | s.FunctionCall("coalesce"):
            return children(expression)[:1]
    operands = children(expression)
    return operands[:1] if isinstance(expression, _CONDITIONAL) else operands
