"""The compiler from syntax trees of expressions to ``Compiled`` objects.

``compile_expression`` is called once per plan, ``evaluate`` once per chunk; see ``evaluation.py``
for what a compiled expression is, and the other files of this folder for the operations. A
subexpression that uses only literals and parameters is computed once per run.

Aggregations and patterns do not belong here: the planner replaces them by variables that stand for
columns of its operators before it compiles (``trees.substitute``).

For example, ``n.age > $x`` becomes ``CompareNode(PropertyNode(VariableNode("n"), "age"),
ParameterNode("x"), ">")``. A new type of expression needs a function here and an entry in
``_COMPILERS``. In a ``Scope``, ``element`` is the variable of the enclosing loop over a list, and
``own`` names the entities whose reads a write clause records for each row.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import Any, TypeGuard

from rayft.graph.cypher import syntax
from rayft.graph.cypher.expressions.arithmetic import (
    ArithmeticNode,
    LongArithmeticNode,
    NegateNode,
    PlusNode,
)
from rayft.graph.cypher.expressions.basic import (
    ConstantFold,
    HasLabelsNode,
    IsNullNode,
    LiteralNode,
    OwnReadNode,
    ParameterNode,
    PropertyNode,
    VariableNode,
)
from rayft.graph.cypher.expressions.calls import CallNode
from rayft.graph.cypher.expressions.collections import (
    IndexNode,
    ListNode,
    MapNode,
    MapProjectionNode,
    SliceNode,
)
from rayft.graph.cypher.expressions.comparison import CompareNode, StringPredicateNode
from rayft.graph.cypher.expressions.element_ids import ElementIdOrder, NumbersAsked
from rayft.graph.cypher.expressions.fallback import FallbackNode
from rayft.graph.cypher.expressions.labels import MatchesLabelsNode
from rayft.graph.cypher.expressions.lambdas import (
    ComprehensionNode,
    OncePerList,
    OncePerRow,
    OncePerRun,
    QuantifierNode,
    ReduceNode,
)
from rayft.graph.cypher.expressions.logic import (
    CaseNode,
    ChainNode,
    CoalesceNode,
    JunctionNode,
    NotNode,
    TryNode,
    XorNode,
)
from rayft.graph.cypher.expressions.membership import MembershipNode
from rayft.graph.cypher.expressions.regex import RegexNode
from rayft.graph.cypher.expressions.types import IsNormalizedNode, IsTypedNode
from rayft.graph.cypher.functions.registry import find_function
from rayft.graph.cypher.runtime.evaluation import CASE_COLUMN, Compiled, EntityPart, Scope
from rayft.graph.cypher.syntax.conditions import as_membership
from rayft.graph.cypher.syntax.label_logic import dynamic_terms
from rayft.graph.cypher.syntax.trees import (
    children,
    is_aggregate,
    junction_operands,
    variables_in,
    walk,
)
from rayft.graph.cypher.syntax.variables import written_name
from rayft.graph.errors import CypherSemanticError
from rayft.graph.supervision import EXPRESSION_WORK, count_work
from rayft.graph.values.vector import Kind, Vector


def compile_expression(expression: syntax.Expression, scope: Scope) -> Compiled:
    """Compile an expression over the columns named in ``scope``.

    Raises:
        CypherSemanticError: unknown variable or function, wrong number of arguments.
        AssertionError: an aggregation or a pattern, which the planner should have replaced.

    ``_COMPILERS`` has a function for each type of syntax node. Its result may be wrapped in a node
    that saves repeated work, or that records what a write reads.
    """
    count_work(EXPRESSION_WORK)
    compiler = _COMPILERS.get(type(expression))
    assert compiler is not None, f"{type(expression).__name__} must be replaced by the planner"
    # In a loop over a list, compute a costly part without the loop variable once for each row.
    if scope.element and isinstance(expression, _COSTLY):
        names = variables_in(expression)
        if scope.element not in names:
            node = compile_expression(expression, scope.child({}))
            return node if node.constant or node.volatile else OncePerRow(node, names)
    node = compiler(expression, scope)
    # In a write, a read such as ``n.x`` is recorded for the row's own entity, so that rows with
    # different entities do not conflict (``operators/writes/batches.py``).
    if scope.own and (read := _entity_read(expression, scope)) and read[0] in scope.own:
        return OwnReadNode(node, *read)
    if node.constant and not isinstance(node, (LiteralNode, ParameterNode, ConstantFold)):
        return ConstantFold(node)
    # Work on a long list is done once for the rows that share the list, or once for the whole run
    # if it reads no variable.
    may_loop_over_list = isinstance(node, ComprehensionNode | QuantifierNode | ReduceNode) or (
        isinstance(node, CallNode) and OncePerRun in map(type, node.arguments)
    )
    is_costly = may_loop_over_list or (isinstance(node, CallNode) and node.is_costly)
    if is_costly and not node.volatile and (names := variables_in(expression)):
        return OncePerList(node, names)
    return _once_per_run(node, expression, scope) if may_loop_over_list else node


def _once_per_run(node: Compiled, expression: syntax.Expression, scope: Scope) -> Compiled:
    """Cache an expression for the run if it reads only parameters and variables that it binds.

    An example is ``[x IN $list | x + 1]``.
    """
    if node.volatile or variables_in(expression):
        return node
    for part in walk(expression):
        if isinstance(part, syntax.CaseSubject):
            return node
        if isinstance(part, syntax.FunctionCall):
            function = scope.functions.get(part.name) or find_function(part.name.lower())
            if function is not None and function.reads == "graph":
                return node
    return OncePerRun(node)


def _literal(expression: syntax.Literal, scope: Scope) -> Compiled:
    return LiteralNode(Vector.constant(expression.value, 1))


def _parameter(expression: syntax.Parameter, scope: Scope) -> Compiled:
    return ParameterNode(expression.name)


def _variable(expression: syntax.Variable, scope: Scope) -> Compiled:
    if expression.name not in scope:
        raise CypherSemanticError(
            f"Variable `{written_name(expression.name)}` not defined", detail="UndefinedVariable"
        )
    return VariableNode(expression.name)


def _property(expression: syntax.Property, scope: Scope) -> Compiled:
    return PropertyNode(compile_expression(expression.subject, scope), expression.key)


def _entity_read(
    expression: syntax.Expression, scope: Scope
) -> tuple[str, str | EntityPart] | None:
    """The variable and the key or part, if an expression reads only that of the graph."""
    match expression:
        case syntax.Property(syntax.Variable(name), key):
            return name, key
        case syntax.Index(syntax.Variable(name), syntax.Variable() | syntax.Parameter()):
            return name, EntityPart.PROPERTIES
        case syntax.MapProjection(syntax.Variable(name), items):
            return (name, EntityPart.PROPERTIES) if all(v is None for _, v in items) else None
        case syntax.HasLabels(syntax.Variable(name)):
            return name, EntityPart.LABELS
        case syntax.FunctionCall(called, (syntax.Variable(name),)):
            part = _PARTS_READ.get(called)
            return (name, part) if part and scope.functions.get(called) is None else None
    return None


def _index(expression: syntax.Index, scope: Scope) -> Compiled:
    return IndexNode(
        compile_expression(expression.subject, scope), compile_expression(expression.index, scope)
    )


def _compile_optional(expression: syntax.Expression | None, scope: Scope) -> Compiled | None:
    return None if expression is None else compile_expression(expression, scope)


def _slice(expression: syntax.Slice, scope: Scope) -> Compiled:
    return SliceNode(
        compile_expression(expression.subject, scope),
        _compile_optional(expression.start, scope),
        _compile_optional(expression.stop, scope),
    )


def _list(expression: syntax.ListLiteral, scope: Scope) -> Compiled:
    return ListNode([compile_expression(item, scope) for item in expression.items])


def _map(expression: syntax.MapLiteral, scope: Scope) -> Compiled:
    values = [compile_expression(value, scope) for _, value in expression.items]
    return MapNode(tuple(key for key, _ in expression.items), values)


def _projection(expression: syntax.MapProjection, scope: Scope) -> Compiled:
    return MapProjectionNode(
        compile_expression(expression.subject, scope),
        [(key, _compile_optional(value, scope)) for key, value in expression.items],
    )


def _unary(expression: syntax.Unary, scope: Scope) -> Compiled:
    operand = compile_expression(expression.operand, scope)
    if expression.operator == "NOT":
        return NotNode(operand)
    if expression.operator == "TRY":
        return TryNode(operand)
    return NegateNode(operand) if expression.operator == "-" else PlusNode(operand)


def _binary(expression: syntax.Binary, scope: Scope) -> Compiled:
    operator = expression.operator
    if operator in ("AND", "OR"):
        operands = [compile_expression(e, scope) for e in junction_operands(expression, operator)]
        return JunctionNode(operator == "AND", operands, variables_in(expression))
    if operator in ("=", "<>", "IN"):
        if is_element_id(expression.left) and _element_id_kind(expression.left, scope) is None:
            return _compare_with_both_id_forms(expression, scope)
        left, right = compile_equated(expression.left, expression.right, scope, scope)
    else:
        left = compile_expression(expression.left, scope)
        right = compile_expression(expression.right, scope)
    if operator in ("=", "<>", "<", "<=", ">", ">="):
        # A comparison such as ``elementId(a) < elementId(b)`` has a node of its own.
        match [side.arguments[0] for side in children(expression) if is_element_id(side)]:
            case [syntax.Variable(one), syntax.Variable(other)]:
                return ElementIdOrder(left, right, operator, (one, other))
        return CompareNode(left, right, operator)
    if operator == "XOR":
        return XorNode(left, right)
    if operator == "IN":
        return MembershipNode(left, right)
    if operator == "=~":
        return RegexNode(left, right)
    if operator in ("STARTS_WITH", "ENDS_WITH", "CONTAINS"):
        return StringPredicateNode(left, right, operator)
    return ArithmeticNode(left, right, operator)


def compile_equated(
    left: syntax.Expression, right: syntax.Expression, left_scope: Scope, right_scope: Scope
) -> tuple[Compiled, Compiled]:
    """Compile the two operands of an equality test or of IN.

    Element ids are compared by the numeric ids that they contain. That is fast, and also matches
    ids in the format of older releases (``rayft.graph.values.element_ids``).
    """
    kinds = _element_id_kind(left, left_scope), _element_id_kind(right, right_scope)
    match kinds:
        case (Kind() as kind, None):
            numeric_ids = NumbersAsked(compile_expression(right, right_scope), kind)
            return _compile_numeric_id(left, left_scope), ConstantFold(
                numeric_ids
            ) if numeric_ids.constant else numeric_ids
        case (None, Kind() as kind):
            numeric_ids = NumbersAsked(compile_expression(left, left_scope), kind)
            return ConstantFold(
                numeric_ids
            ) if numeric_ids.constant else numeric_ids, _compile_numeric_id(right, right_scope)
    return compile_expression(left, left_scope), compile_expression(right, right_scope)


def _element_id_kind(expression: syntax.Expression, scope: Scope) -> Kind | None:
    """The kind of ``x`` if the expression is ``elementId(x)`` and the kind is known; else None."""
    if not is_element_id(expression):
        return None
    subject = expression.arguments[0]
    kind = scope.kinds.get(subject.name) if isinstance(subject, syntax.Variable) else None
    return kind if kind is Kind.NODE or kind is Kind.RELATIONSHIP else None


def is_element_id(expression: syntax.Expression) -> TypeGuard[syntax.FunctionCall]:
    return (
        isinstance(expression, syntax.FunctionCall)
        and expression.name.lower() == "elementid"
        and len(expression.arguments) == 1
    )


def _compare_with_both_id_forms(expression: syntax.Binary, scope: Scope) -> Compiled:
    """Compile ``=``, ``<>`` or ``IN`` on ``elementId(x)`` when the kind of ``x`` is unknown.

    The value is compared with both the current element id and its old form, ``toString(id(x))``.
    """
    assert isinstance(expression.left, syntax.FunctionCall)
    number = replace(expression.left, name="id")
    old = compile_expression(replace(expression.left, name="toString", arguments=(number,)), scope)
    new = _call(expression.left, scope)
    right = compile_expression(expression.right, scope)
    forms: list[Compiled]
    if expression.operator == "IN":
        forms = [MembershipNode(form, right) for form in (new, old)]
    else:
        forms = [CompareNode(form, right, "=") for form in (new, old)]
    either = JunctionNode(False, forms, variables_in(expression))
    return NotNode(either) if expression.operator == "<>" else either


def _compile_numeric_id(expression: syntax.Expression, scope: Scope) -> Compiled:
    """Compile ``id(x)`` in place of the expression ``elementId(x)``."""
    assert isinstance(expression, syntax.FunctionCall)
    return _call(replace(expression, name="id"), scope)


def _arithmetic(expression: syntax.Arithmetic, scope: Scope) -> Compiled:
    operands = [compile_expression(operand, scope) for operand in expression.operands]
    return LongArithmeticNode(operands, expression.operators)


def _comparison(expression: syntax.Comparison, scope: Scope) -> Compiled:
    operands = [compile_expression(operand, scope) for operand in expression.operands]
    return ChainNode(operands, expression.operators, variables_in(expression))


def _is_null(expression: syntax.IsNull, scope: Scope) -> Compiled:
    return IsNullNode(compile_expression(expression.operand, scope), expression.negated)


def _is_typed(expression: syntax.IsTyped, scope: Scope) -> Compiled:
    operand = compile_expression(expression.operand, scope)
    return IsTypedNode(operand, expression.type, expression.negated)


def _is_normalized(expression: syntax.IsNormalized, scope: Scope) -> Compiled:
    operand = compile_expression(expression.operand, scope)
    return IsNormalizedNode(operand, expression.form, expression.negated)


def _case_subject(expression: syntax.CaseSubject, scope: Scope) -> Compiled:
    return VariableNode(CASE_COLUMN)


def _has_labels(expression: syntax.HasLabels, scope: Scope) -> Compiled:
    return HasLabelsNode(compile_expression(expression.subject, scope), expression.labels)


def _matches_labels(expression: syntax.MatchesLabels, scope: Scope) -> Compiled:
    names = {term: compile_expression(term.names, scope) for term in dynamic_terms(expression.test)}
    return MatchesLabelsNode(compile_expression(expression.subject, scope), expression.test, names)


def _case(expression: syntax.Case, scope: Scope) -> Compiled:
    return CaseNode(
        _compile_optional(expression.subject, scope),
        [
            (compile_expression(condition, scope), compile_expression(value, scope))
            for condition, value in expression.branches
        ],
        _compile_optional(expression.otherwise, scope),
        variables_in(expression),
        expression.tests,
    )


def _fallback(expression: syntax.Fallback, scope: Scope) -> Compiled:
    return FallbackNode.of(expression, lambda part: compile_expression(part, scope))


def _comprehension(expression: syntax.ListComprehension, scope: Scope) -> Compiled:
    inner = scope.child({expression.variable: None}, expression.variable)
    return ComprehensionNode(
        expression.variable,
        compile_expression(expression.source, scope),
        _compile_optional(expression.predicate, inner),
        _compile_optional(expression.projection, inner),
        variables_in(expression),
    )


def _quantifier(expression: syntax.Quantifier, scope: Scope) -> Compiled:
    inner = scope.child({expression.variable: None}, expression.variable)
    return QuantifierNode(
        expression.quantifier.lower(),
        expression.variable,
        compile_expression(expression.source, scope),
        compile_expression(expression.predicate, inner),
        variables_in(expression),
        _compile_optional(_as_in_test(expression), scope),
    )


def _as_in_test(test: syntax.Quantifier) -> syntax.Expression | None:
    """Rewrite a quantifier as an IN test, if its operands are safe to evaluate twice."""
    membership = as_membership(test)
    simple_types = {syntax.Parameter, syntax.Property, syntax.Variable}
    if (
        membership is None
        or not {*map(type, (*walk(test.source), *walk(membership.left)))} <= simple_types
    ):
        return None
    return membership if test.quantifier == "any" else syntax.Unary("NOT", membership)


def _reduce(expression: syntax.Reduce, scope: Scope) -> Compiled:
    inner = scope.child({expression.accumulator: None, expression.variable: None})
    accumulator = expression.accumulator
    name = expression.variable
    names = variables_in(expression)
    initial, source = (
        compile_expression(e, scope) for e in (expression.initial, expression.source)
    )
    body = expression.body
    step = compile_expression(expression.body, inner)
    match body:
        # For the body ``CASE WHEN test THEN ... ELSE accumulator END``, first filter the list by
        # ``test`` in one vectorized pass. The other elements would not change the accumulator.
        case syntax.Case(None, ((test, then),), syntax.Variable(other)) if (
            other == accumulator != name
        ):
            if (
                isinstance(step, CaseNode)
                and not step.volatile
                and accumulator not in variables_in(test)
            ):
                body = then
                passes, step = step.branches[0]
                source = ComprehensionNode(name, source, passes, None, names)
    # ``ReduceNode`` has fast paths for a body that reads the accumulator exactly once.
    is_linear = [*walk(body)].count(syntax.Variable(accumulator)) == 1
    return ReduceNode(accumulator, initial, name, source, step, names, is_linear)


def _call(expression: syntax.FunctionCall, scope: Scope) -> Compiled:
    assert not is_aggregate(expression), "an aggregation must be replaced by the planner"
    name = expression.name.lower()
    arguments = [compile_expression(argument, scope) for argument in expression.arguments]
    if name == "coalesce" and arguments:
        return CoalesceNode(arguments, variables_in(expression))
    if name == "exists" and len(arguments) == 1:
        return IsNullNode(arguments[0], negated=True)
    function = scope.functions.get(expression.name) or find_function(name)
    if function is None:
        raise CypherSemanticError(f"Unknown function `{name}`", detail="UnknownFunction")
    count = len(arguments)
    count_max = function.max_args
    if count < function.min_args or (count_max is not None and count > count_max):
        expected = str(function.min_args)
        if count_max != function.min_args:
            expected += " or more" if count_max is None else f" to {count_max}"
        raise CypherSemanticError(
            f"Function `{function.name}()` takes {expected} arguments but was given {count}",
            detail="InvalidNumberOfArguments",
        )
    return CallNode(function, arguments)


# In a loop over a list, an expression of these types that does not use the loop variable is
# computed once for the whole list (``OncePerRow``).
_COSTLY = (syntax.FunctionCall, syntax.ListComprehension, syntax.Quantifier, syntax.Reduce)

# The part of an entity that each of these functions reads.
_PARTS_READ = {
    **dict.fromkeys(("keys", "properties"), EntityPart.PROPERTIES),
    "labels": EntityPart.LABELS,
    **dict.fromkeys(("type", "startnode", "endnode"), EntityPart.FIXED),
}

_COMPILERS: dict[type, Callable[[Any, Scope], Compiled]] = {
    syntax.Literal: _literal,
    syntax.Parameter: _parameter,
    syntax.Variable: _variable,
    syntax.Property: _property,
    syntax.Index: _index,
    syntax.Slice: _slice,
    syntax.ListLiteral: _list,
    syntax.MapLiteral: _map,
    syntax.MapProjection: _projection,
    syntax.Unary: _unary,
    syntax.Fallback: _fallback,
    syntax.Binary: _binary,
    syntax.Arithmetic: _arithmetic,
    syntax.Comparison: _comparison,
    syntax.IsNull: _is_null,
    syntax.IsNormalized: _is_normalized,
    syntax.IsTyped: _is_typed,
    syntax.HasLabels: _has_labels,
    syntax.MatchesLabels: _matches_labels,
    syntax.FunctionCall: _call,
    syntax.Case: _case,
    syntax.CaseSubject: _case_subject,
    syntax.ListComprehension: _comprehension,
    syntax.Quantifier: _quantifier,
    syntax.Reduce: _reduce,
}
