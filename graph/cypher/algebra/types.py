"""The types of *total* expressions: those that have a value in every row, and the same each time.

Nobody can tell when, how often or whether a total expression is evaluated. So a rewrite may move,
copy or drop it. Any value may be null. Whatever is not known here may fail.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.effects import asserts, is_random, reads_structure
from rayft.graph.cypher.syntax.trees import PATTERNS, is_aggregate
from rayft.graph.cypher.syntax.variables import descendants, free_variables, nodes_below

__all__ = [
    "ANY",
    "COMPARISONS",
    "ENTITIES",
    "NODE",
    "RELATIONSHIP",
    "Types",
    "call",
    "element_of",
    "is_condition",
    "is_constant",
    "is_total_match",
    "pattern_types",
    "type_of",
]

# A list's type is that of its elements in brackets. No sum of sizes overflows.
ANY, BOOLEAN, MAP, SIZE = "any", "boolean", "map", "size"
NODE, RELATIONSHIP, PATH = "node", "relationship", "path"
ENTITIES = (NODE, RELATIONSHIP)
Types = Mapping[str, str]  # of variables

COMPARISONS = frozenset(
    ("=", "<>", "<", "<=", ">", ">=", "IN", "STARTS_WITH", "ENDS_WITH", "CONTAINS")
)
_SIGNATURES: dict[tuple[str | None, ...], str] = {
    **{(name, kind): ANY for name in ("elementid", "id") for kind in ENTITIES},
    **{("properties", kind): MAP for kind in ENTITIES},
    ("labels", NODE): f"[{ANY}]",
    ("length", PATH): SIZE,
    ("nodes", PATH): f"[{NODE}]",
    ("range", SIZE, SIZE): f"[{SIZE}]",
    ("relationships", PATH): f"[{RELATIONSHIP}]",
    ("type", RELATIONSHIP): ANY,
}


def element_of(listed: str | None) -> str | None:
    """The type of a list's elements; None for any other type."""
    return listed[1:-1] if listed and listed[0] == "[" else None


def is_constant(value: s.Expression) -> bool:
    """Whether an expression has one value, or one error, in the whole statement."""
    if isinstance(value, (s.Literal, s.Parameter)):
        return True
    if free_variables(value) or is_random(value) or reads_structure(value) or asserts(value):
        return False
    return not any(
        isinstance(n, (*PATTERNS, s.CaseSubject)) or is_aggregate(n) for n in descendants(value)
    )


def is_condition(test: s.Expression | None, types: Types) -> bool:
    """Whether a predicate, if there is one, is total."""
    return test is None or type_of(test, types) == BOOLEAN


def _are_comparable(values: Any, types: Types) -> bool:
    """A constant that is compared counts as total, since no row decides whether it fails."""
    return all(type_of(value, types) or is_constant(value) for value in values)


def type_of(value: s.Expression, types: Types) -> str | None:
    """The type of a total expression; None for any other."""
    match value:
        case s.Variable(name=name):
            return types.get(name, ANY)
        case s.Literal(value=int(number)) if abs(number) < 1 << 16:
            return BOOLEAN if type(number) is bool else SIZE
        case s.Literal() | s.Parameter() | s.CountStar():
            return ANY
        case s.Property():
            return ANY if type_of(value.subject, types) in (*ENTITIES, MAP) else None
        case s.Index() if type_of(value.index, types) == SIZE:
            return element_of(type_of(value.subject, types))
        case s.Binary("+" | "-", left, right):
            return SIZE if type_of(left, types) == SIZE == type_of(right, types) else None
        case s.FunctionCall():
            return _of_call(value.name, [type_of(each, types) for each in value.arguments])
        case s.ListLiteral():
            return f"[{ANY}]" if all(type_of(item, types) for item in value.items) else None
        case s.MapProjection() if type_of(value.subject, types) not in (*ENTITIES, MAP):
            return None
        case s.MapLiteral() | s.MapProjection():
            return MAP if all(v is None or type_of(v, types) for _, v in value.items) else None
        case s.ListComprehension() | s.PatternComprehension() | s.PatternCount() | s.Quantifier():
            return _of_iteration(value, types)
    return BOOLEAN if _is_test(value, types) else None


def _is_test(value: s.Expression, types: Types) -> bool:
    match value:
        case s.Binary(operator="AND" | "OR" | "XOR"):
            return is_condition(value.left, types) and is_condition(value.right, types)
        case s.Binary() if value.operator in COMPARISONS:
            return _are_comparable((value.left, value.right), types)
        case s.Comparison():
            return _are_comparable(value.operands, types)
        case s.Unary(operator="NOT"):
            return is_condition(value.operand, types)
        case s.IsNull():
            return type_of(value.operand, types) is not None
        case s.HasLabels():
            return type_of(value.subject, types) in ENTITIES
        case s.PatternPredicate():
            return is_total_match(value.patterns, value.where, types)
    return False


def _of_call(name: str, given: list[str | None]) -> str | None:
    if not given or None in given:
        return None
    if name in ("coalesce", "count", "max", "min"):
        return ANY
    if name == "collect":
        return f"[{given[0]}]"
    if name in ("head", "last", "size") and (element := element_of(given[0])):
        return SIZE if name == "size" else element
    return _SIGNATURES.get((name, *given))


def _of_iteration(value: Any, types: Types) -> str | None:
    if isinstance(value, s.PatternCount):  # a product of patterns shows in a notification
        is_one = len(value.patterns) == 1
        return ANY if is_one and is_total_match(value.patterns, value.where, types) else None
    if isinstance(value, s.PatternComprehension):
        inside = {**pattern_types((value.pattern,)), **types}
        is_total = is_total_match((value.pattern,), value.predicate, types)
    else:
        element = element_of(type_of(value.source, types))
        inside = {**types, value.variable: element or ANY}
        is_total = element is not None and is_condition(value.predicate, inside)
    if not is_total or isinstance(value, s.Quantifier):
        return BOOLEAN if is_total else None
    found = type_of(value.projection, inside) if value.projection else element
    return found and f"[{found}]"


def pattern_types(patterns: tuple[s.PathPattern, ...]) -> dict[str, str]:
    """The variables of some patterns, with the types that their places give them."""
    found: dict[Any, str] = {}
    for path in patterns:
        found |= {path.variable: PATH, **{node.variable: NODE for node in path.nodes}}
        for step in path.relationships:
            if isinstance(step, s.QuantifiedPath):
                found |= {name: f"[{kind}]" for name, kind in pattern_types((step.path,)).items()}
            else:
                listed = RELATIONSHIP if step.hops is None else f"[{RELATIONSHIP}]"
                found[step.variable] = ANY if path.shortest else listed
                found[step.search and step.search.total] = ANY
    found.pop(None, None)
    return found


def is_total_match(
    patterns: tuple[s.PathPattern, ...], where: s.Expression | None, types: Types
) -> bool:
    """Whether no row makes the search for some patterns with a predicate fail."""
    own = pattern_types(patterns)
    if any(types.get(name, kind) != kind for name, kind in own.items()):
        return False
    inside = {**types, **own}
    for path in patterns:
        if path.shortest or path.selector or path.where or path.singles != path.relationships:
            return False
        if any(step.filter or step.search or (step.hops and step.where) for step in path.singles):
            return False
        parts: tuple[Any, ...] = (*path.nodes, *path.singles)
        for part in parts:
            is_total = _are_comparable(nodes_below(part.properties), inside)
            if part.test or not is_total or not is_condition(part.where, inside):
                return False
    return is_condition(where, inside)


def call(function: str, *arguments: s.Expression) -> s.Expression:
    return s.FunctionCall(function, arguments)
