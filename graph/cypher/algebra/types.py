"""Infers the static type of an expression, as one of the kinds in ``syntax/kinds.py``.

The typing rules are those of ``analysis/type_rules.py``. This module adds two refinements, from
which ``failures.py`` proves that an expression cannot fail: a ``size`` is an integer whose sums
cannot overflow, and a ``node``, ``relationship`` or ``path`` is not deleted. Any value may be null.
"""

from collections.abc import Mapping

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.effects import asserts, is_random, reads_structure
from rayft.graph.cypher.analysis.type_rules import FIXED_KINDS, result_kind
from rayft.graph.cypher.functions.registry import signature_of
from rayft.graph.cypher.syntax.kinds import (
    ANY,
    ENTITIES,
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

Types = Mapping[str, str]  # the kinds of variables; a missing one has the kind ``any``

COMPARISONS = frozenset(
    ("=", "<>", "<", "<=", ">", ">=", "IN", "STARTS_WITH", "ENDS_WITH", "CONTAINS")
)
JUNCTIONS = frozenset(("AND", "OR", "XOR"))
# An integer literal below this magnitude has the kind ``size``.
_SIZE_MAX = 1 << 16


def kind_of(value: s.Expression, types: Types) -> str:
    """The kind of an expression's value, if its evaluation succeeds."""
    if fixed := FIXED_KINDS.get(type(value)):
        return fixed
    if isinstance(value, s.Variable):
        return types.get(value.name, ANY)
    operands = _operand_kinds(value, types)
    return _refined(result_kind(value, operands), value, operands)


def _operand_kinds(value: s.Expression, types: Types) -> list[str]:
    """The kinds of an expression's operands, as ``result_kind`` takes them.

    An operand gets the kind ``any`` where the planner does not rely on the typing rule.
    """
    match value:
        case s.Binary("+" | "-" | "*", left, right):
            kinds = [kind_of(left, types), kind_of(right, types)]
            return kinds if NUMBERS.issuperset(kinds) else [ANY, ANY]
        case s.Binary():
            return [ANY, ANY]
        case s.Arithmetic():
            return [ANY] * len(value.operands)
        case s.FunctionCall(_, arguments):
            return [kind_of(argument, types) for argument in arguments]
        case s.Index(subject) | s.Slice(subject):
            kind = kind_of(subject, types)
            return [kind if is_list(kind) else ANY]
        case s.ListComprehension(name, _, _, projection):
            return [kind_of(projection or s.Variable(name), with_element(types, value))]
        case s.PatternComprehension(pattern, _, projection):
            return [kind_of(projection, with_patterns(types, (pattern,)))]
    return [ANY]


def _refined(kind: str, value: s.Expression, operands: list[str]) -> str:
    """Narrow a small integer to ``size``, and widen an entity that may be deleted to ``any``."""
    match value:
        case s.Literal(constant) if type(constant) is int and abs(constant) < _SIZE_MAX:
            return SIZE
        case s.Binary("+" | "-") if operands == [SIZE, SIZE]:
            return SIZE
        case s.FunctionCall(name):
            signature = signature_of(name)
            if signature.is_total_for(operands):
                return kind.replace("integer", SIZE) if signature.is_size else kind
            return ANY if kind.endswith((*ENTITIES, PATH)) else kind
    return kind


def with_element(types: Types, iteration: s.ListComprehension | s.Quantifier) -> Types:
    """Return ``types`` extended by the loop variable of a list comprehension or quantifier."""
    kind = element(kind_of(iteration.source, types))
    is_known = types.get(iteration.variable, ANY) == kind
    return types if is_known else {**types, iteration.variable: kind}


def with_patterns(types: Types, patterns: tuple[s.PathPattern, ...]) -> Types:
    """Return ``types`` extended by the variables that the patterns introduce."""
    introduced = pattern_types(patterns)
    return types if introduced.keys() <= types.keys() else {**introduced, **types}


def pattern_types(patterns: tuple[s.PathPattern, ...]) -> dict[str, str]:
    """Map each variable of the patterns to its kind, such as node, relationship or path."""
    # Anonymous elements are entered under None, which is removed at the end.
    kinds: dict[str | None, str] = {}
    for path in patterns:
        kinds[path.variable] = PATH
        for node in path.nodes:
            kinds[node.variable] = NODE
        for step in path.relationships:
            if isinstance(step, s.QuantifiedPath):
                kinds |= {name: list_of(kind) for name, kind in pattern_types((step.path,)).items()}
            else:
                kind = RELATIONSHIP if step.hops is None else list_of(RELATIONSHIP)
                kinds[step.variable] = ANY if path.shortest else kind
                kinds[step.search.total if step.search else None] = ANY
    return {name: kind for name, kind in kinds.items() if name is not None}


def is_constant(value: s.Expression) -> bool:
    """Whether an expression gives the same value, or raises the same error, for every row.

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
    """Build a call of the function with this name."""
    return s.FunctionCall(function, arguments)
