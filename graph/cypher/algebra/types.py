"""The static type of an expression: a kind of ``syntax/kinds.py``, which any value of it has.

Any value may also be null. ``node``, ``relationship`` and ``path`` promise more than in the
analysis: the entities are not deleted, so reading their properties cannot fail.
"""

from __future__ import annotations

from collections.abc import Mapping

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.effects import asserts, is_random, reads_structure
from rayft.graph.cypher.functions.signatures import signature_of
from rayft.graph.cypher.syntax.kinds import (
    ANY,
    BOOLEAN,
    ENTITIES,
    LITERAL_KINDS,
    MAP,
    NODE,
    NUMBERS,
    PATH,
    RELATIONSHIP,
    SIZE,
    element,
    is_list,
    list_of,
)
from rayft.graph.cypher.syntax.trees import PATTERNS, is_aggregate, walk
from rayft.graph.cypher.syntax.variables import free_variables

__all__ = [
    "ANY",
    "COMPARISONS",
    "ENTITIES",
    "JUNCTIONS",
    "NODE",
    "RELATIONSHIP",
    "Types",
    "call",
    "is_constant",
    "kind_of",
    "pattern_types",
    "with_element",
    "with_patterns",
]

Types = Mapping[str, str]  # the kinds of variables; a missing one has the kind ``any``

COMPARISONS = frozenset(
    ("=", "<>", "<", "<=", ">", ">=", "IN", "STARTS_WITH", "ENDS_WITH", "CONTAINS")
)
JUNCTIONS = frozenset(("AND", "OR", "XOR"))
_BOOLEAN_OPERATORS = COMPARISONS | JUNCTIONS | {"=~", "NOT", "TRY"}
_SIZE_MAX = 1 << 16
_FIXED_KINDS: dict[type, str] = {
    **dict.fromkeys((s.Comparison, s.IsNormalized, s.IsNull, s.IsTyped, s.Quantifier), BOOLEAN),
    **dict.fromkeys((s.ExistsSubquery, s.HasLabels, s.MatchesLabels, s.PatternPredicate), BOOLEAN),
    **dict.fromkeys((s.CountStar, s.CountSubquery, s.PatternCount), "integer"),
    **dict.fromkeys((s.MapLiteral, s.MapProjection), MAP),
    **dict.fromkeys((s.CollectSubquery, s.ListLiteral), list_of(ANY)),
    **dict.fromkeys((s.Parameter, s.Property), ANY),
}


def kind_of(value: s.Expression, types: Types) -> str:
    """The kind of an expression's value, if its evaluation succeeds."""
    if fixed := _FIXED_KINDS.get(type(value)):
        return fixed
    match value:
        case s.Variable(name):
            return types.get(name, ANY)
        case s.Literal(constant):
            is_small = type(constant) is int and abs(constant) < _SIZE_MAX
            return SIZE if is_small else LITERAL_KINDS.get(type(constant), ANY)
        case s.Binary(operator) | s.Unary(operator) if operator in _BOOLEAN_OPERATORS:
            return BOOLEAN
        case s.Binary("+" | "-" | "*" as operator, left, right):
            kinds = {kind_of(left, types), kind_of(right, types)}
            if kinds == {SIZE} and operator != "*":
                return SIZE
            return ANY if kinds - NUMBERS else "float" if "float" in kinds else "integer"
        case s.FunctionCall():
            return _kind_of_call(value, types)
    return _kind_from_list(value, types)


def _kind_from_list(value: s.Expression, types: Types) -> str:
    match value:
        case s.Index(subject):
            return element(kind_of(subject, types))
        case s.Slice(subject):
            return kind if is_list(kind := kind_of(subject, types)) else ANY
        case s.ListComprehension(name, _, _, projection):
            return list_of(kind_of(projection or s.Variable(name), with_element(types, value)))
        case s.PatternComprehension(pattern, _, projection):
            return list_of(kind_of(projection, with_patterns(types, (pattern,))))
    return ANY


def _kind_of_call(value: s.FunctionCall, types: Types) -> str:
    signature = signature_of(value.name)
    kinds = [kind_of(argument, types) for argument in value.arguments]
    result = signature.result_of(kinds)
    if signature.is_total_for(kinds):
        return result.replace("integer", SIZE) if signature.is_size else result
    return ANY if result.endswith((*ENTITIES, PATH)) else result  # an entity may be deleted


def with_element(types: Types, iteration: s.ListComprehension | s.Quantifier) -> Types:
    """The types in the body of an iteration over a list."""
    kind = element(kind_of(iteration.source, types))
    is_known = types.get(iteration.variable, ANY) == kind
    return types if is_known else {**types, iteration.variable: kind}


def with_patterns(types: Types, patterns: tuple[s.PathPattern, ...]) -> Types:
    """The types, and those of the variables that some patterns introduce."""
    own = pattern_types(patterns)
    return types if own.keys() <= types.keys() else {**own, **types}


def pattern_types(patterns: tuple[s.PathPattern, ...]) -> dict[str, str]:
    """The variables of some patterns, with the types that their places give them."""
    found: dict[str | None, str] = {}
    for path in patterns:
        found[path.variable] = PATH
        for node in path.nodes:
            found[node.variable] = NODE
        for step in path.relationships:
            if isinstance(step, s.QuantifiedPath):
                found |= {name: list_of(kind) for name, kind in pattern_types((step.path,)).items()}
            else:
                kind = RELATIONSHIP if step.hops is None else list_of(RELATIONSHIP)
                found[step.variable] = ANY if path.shortest else kind
                found[step.search.total if step.search else None] = ANY
    return {name: kind for name, kind in found.items() if name is not None}


def is_constant(value: s.Expression) -> bool:
    """Whether an expression has one value, or one error, for all rows.

    A write may change that value, since a parameter may hold a node: ``$user.team``.
    """
    if isinstance(value, (s.Literal, s.Parameter)):
        return True
    if free_variables(value) or is_random(value) or reads_structure(value) or asserts(value):
        return False
    return not any(
        isinstance(n, (*PATTERNS, s.CaseSubject)) or is_aggregate(n) for n in walk(value)
    )


def call(function: str, *arguments: s.Expression) -> s.Expression:
    return s.FunctionCall(function, arguments)
