"""The typing rules: the kind of an expression, given the kinds of its operands.

The analysis applies them to the written query (``expressions.py``), and the planner to bound
expressions (``algebra/types.py``).

A *kind* is a static type, written as a string (``syntax/kinds.py``). For example, ``1 + 2.0`` has
the kind ``float``. ``ANY`` means that the kind is unknown, and ``common`` gives the kind that
covers two others.
"""

from collections.abc import Sequence
from functools import reduce
from typing import Final

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.functions.registry import signature_of
from rayft.graph.cypher.syntax.kinds import (
    ANY,
    BOOLEAN,
    LITERAL_KINDS,
    MAP,
    NULL,
    NUMBERS,
    common,
    element,
    family,
    is_list,
    list_of,
)

# Every other unary or binary operator returns a boolean.
VALUE_OPERATORS: Final = frozenset({"+", "-", "*", "/", "%", "^", "||"})
# The expressions whose kind does not depend on their operands.
FIXED_KINDS: Final[dict[type, str]] = {
    **dict.fromkeys((s.Comparison, s.IsNormalized, s.IsNull, s.IsTyped, s.Quantifier), BOOLEAN),
    **dict.fromkeys((s.ExistsSubquery, s.HasLabels, s.MatchesLabels, s.PatternPredicate), BOOLEAN),
    **dict.fromkeys((s.CountStar, s.CountSubquery, s.PatternCount), "integer"),
    **dict.fromkeys((s.MapLiteral, s.MapProjection), MAP),
    **dict.fromkeys((s.CaseSubject, s.Property, s.Reduce), ANY),
}


def result_kind(value: s.Expression, operands: Sequence[str]) -> str:
    """The kind of an expression's value, if its evaluation succeeds.

    ``operands`` has the kinds that determine the result: of the arguments of an operator or call,
    the subject of an index or slice, the elements of a new list, or the results of a CASE. For a
    variable or parameter, it has the declared kind.
    """
    if fixed := FIXED_KINDS.get(type(value)):
        return fixed
    match value:
        case s.Variable() | s.Parameter() | s.Slice():
            return operands[0]
        case s.Literal(constant):
            return LITERAL_KINDS.get(type(constant), ANY)
        case s.Binary() | s.Unary() | s.Arithmetic():
            return _operation_kind(value, operands)
        case s.FunctionCall(name):
            return signature_of(name).result_of(operands)
        case s.Index():
            return element(operands[0])
        case s.Case():
            return reduce(common, operands, NULL)
        case (
            s.ListLiteral() | s.ListComprehension() | s.PatternComprehension() | s.CollectSubquery()
        ):
            return list_of(reduce(common, operands, NULL))
    return ANY


def _operation_kind(value: s.Binary | s.Unary | s.Arithmetic, operands: Sequence[str]) -> str:
    if isinstance(value, s.Arithmetic):
        kind = operands[0]
        for operator, other in zip(value.operators, operands[1:], strict=True):
            kind = operator_kind(operator, kind, other)
        return kind
    if value.operator not in VALUE_OPERATORS:
        return BOOLEAN
    return operands[0] if isinstance(value, s.Unary) else operator_kind(value.operator, *operands)


def operator_kind(operator: str, left: str, right: str) -> str:
    """The result kind of one of the binary ``VALUE_OPERATORS``."""
    if operator == "+":
        return _sum_kind(left, right)
    if operator == "||":
        return _sum_kind(left, right) if family(left) == family(right) else ANY
    return _number_kind(operator, left, right)


def _sum_kind(left: str, right: str) -> str:
    """The kind of ``left + right``: addition, concatenation, or appending to a list."""
    if is_list(left) and is_list(right):
        return common(left, right)
    if is_list(left) or is_list(right):
        return list_of(ANY)
    if left in NUMBERS and right in NUMBERS:
        return _number_kind("+", left, right)
    if {left, right} in ({"duration"}, {"duration", "temporal"}):
        return left if right == "duration" else right
    if left == right and left in ("string", "map"):
        return left
    return ANY


def _number_kind(operator: str, left: str, right: str) -> str:
    if operator == "-" and right == "duration" and left in ("duration", "temporal"):
        return left
    if operator == "-" and left == right == "temporal":
        return "duration"
    if operator in "*/" and {left, right} in ({"duration", "float"}, {"duration", "integer"}):
        return "duration"
    if left not in NUMBERS or right not in NUMBERS:
        return ANY
    return "float" if operator == "^" or "float" in (left, right) else "integer"
