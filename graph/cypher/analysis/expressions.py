"""Checks of expressions: variables, kinds, calls, and where aggregates and patterns may stand.

``kind_of`` walks an expression once. It refuses definite type errors, and returns the static kind
of the value. On the way it notes parameters and whether it met an aggregate. The check of each
expression returns the kinds of its operands if ``type_rules.py`` needs them for the result's kind.

The attribute ``aggregation`` says whether an aggregate at the current position is allowed,
misplaced (in WHERE, SET or the body of a comprehension), or nested in another aggregate.
``projections.py`` checks which expressions may be combined with an aggregate.

A *kind* is a static type, such as ``integer``. Its *family* ignores the element type of a list.
``_CHECKS`` selects the method for each class of expression.

For example, ``1 + true`` is refused here. ``n.x + true`` passes, because a property has the kind
``ANY``, for which ``is_one_of`` is always true. It can fail only at run time.
"""

from abc import abstractmethod
from collections.abc import Callable, Mapping
from enum import Enum
from typing import Any, Final

from rayft.graph import gql
from rayft.graph.cypher import syntax
from rayft.graph.cypher.analysis.base import Base, Scope
from rayft.graph.cypher.analysis.type_rules import VALUE_OPERATORS, operator_kind, result_kind
from rayft.graph.cypher.functions.registry import arities, find_function, signature_of
from rayft.graph.cypher.parser.did_you_mean import nearest
from rayft.graph.cypher.parser.patterns import SHORTEST_VALUE
from rayft.graph.cypher.syntax import Expression
from rayft.graph.cypher.syntax.gds_names import CATALOG_FUNCTIONS, GDS, PROJECT, missing_gds_name
from rayft.graph.cypher.syntax.kinds import (
    ANY,
    LITERAL_KINDS,
    NOT_ARITHMETIC,
    NULL,
    WITH_PROPERTIES,
    element,
    family,
    is_one_of,
    shown,
)
from rayft.graph.cypher.syntax.label_logic import dynamic_terms, mentioned
from rayft.graph.cypher.syntax.replacements import replacement
from rayft.graph.cypher.syntax.trees import AGGREGATES
from rayft.graph.supervision import EXPRESSION_WORK, count_work

_BOOLEAN: Final = frozenset({"boolean"})
_PREDICATES: Final = frozenset({"boolean", "list"})  # a non-empty list counts as true
_LISTS: Final = frozenset({"list"})
_LABEL_NAME_KINDS: Final = frozenset({"list", "string"})
_INDEX: Final = frozenset({"integer"})
_TEMPORAL: Final = frozenset({"temporal"})
_STRING: Final = frozenset({"string"})
# The kinds that ``||`` concatenates.
_CONCATENABLE: Final = frozenset({"list", "string"})
_NOT_INDEXABLE: Final = frozenset(
    {"boolean", "duration", "float", "integer", "path", "point", "string", "temporal"}
)
# The kinds that ``+`` refuses, apart from the exceptions in ``_check_sum``.
_NOT_ADDED: Final = frozenset({"boolean", "map", "node", "relationship", "path", "point"})
# The kinds in ``_NOT_ADDED`` that can still be concatenated with a string.
_ADDED_TO_STRINGS: Final = frozenset({"boolean", "point"})
# The name of a property's kind in error messages.
STORED: Final = "value of a property"
# A function's argument that must have these kinds is refused with the GQLSTATUS of an operand.
_OPERAND_KINDS: Final = ({"boolean"}, {"list"}, {"node", "path", "relationship"})
# The kinds that no property can hold.
_NOT_STORED: Final = frozenset({"node", "path", "relationship"})
_INSTANT: Final = frozenset({"temporal"})
# Maps each multiplicative operator to the temporal kinds that it refuses.
_REFUSED_TEMPORALS: Final = {
    **dict.fromkeys("*/", _INSTANT),
    **dict.fromkeys("%^", _INSTANT | {"duration"}),
}
_LOGICAL: Final = frozenset({"AND", "OR", "XOR"})
_NUMBERS: Final = frozenset({"float", "integer"})
# The kinds that cannot be added to a date or a time.
_NOT_ADDED_TO_DATES: Final = _NUMBERS | {"temporal"}
# Functions in other namespaces, such as ``apoc``, need the privilege EXECUTE FUNCTION.
_CYPHER_NAMESPACES: Final = frozenset(
    {"date", "datetime", "duration", "localdatetime", "localtime", "time"}
    | {"coll", "db", "graph", "point", "string", "vector"}
)


# The correct syntax of the functions that declare a variable, for the hint in an error message.
_QUANTIFIER_SYNTAX: Final = "variable IN list WHERE predicate"
_SYNTAX_HINTS: Final = {
    **dict.fromkeys(("all", "any", "none", "single"), _QUANTIFIER_SYNTAX),
    "reduce": "accumulator = initial, variable IN list | expression",
}


class AggregateContext(Enum):
    """Whether an aggregate is allowed at a position in a query.

    Each value is the text that follows "cannot be used" in the error message.
    """

    ALLOWED = ""
    NESTED = "inside another aggregating function"
    MISPLACED = "here: compute it in WITH or RETURN first"


class ExpressionAnalysis(Base):
    """Checks expressions."""

    aggregation = AggregateContext.MISPLACED
    # Whether an aggregate was found since the caller last reset this flag.
    aggregates = False

    @abstractmethod
    def match_patterns(self, patterns: tuple[syntax.PathPattern, ...], scope: Scope) -> None:
        """Check the patterns of MATCH, EXISTS or COUNT and add their variables to ``scope``."""

    @abstractmethod
    def check_bound_pattern(self, pattern: syntax.PathPattern, scope: Scope) -> None:
        """Check a pattern that may not introduce variables."""

    @abstractmethod
    def check_subquery(self, query: syntax.Query, scope: Scope) -> None:
        """Check ``EXISTS { query }``."""

    @abstractmethod
    def check_collect(self, query: syntax.Query, scope: Scope, position: int) -> str:
        """Check ``COLLECT { query }``, and return the kind of its elements."""

    # ------------------------------------------------------------- entry points

    def kind_of(self, expression: Expression, scope: Scope, predicate: bool = False) -> str:
        """Check an expression in ``scope``, and return its kind (static type).

        :param predicate: a boolean is expected here, so a bare pattern may stand here.
        :raises CypherSemanticError: the expression is invalid.
        """
        count_work(EXPRESSION_WORK)
        check = _CHECKS.get(type(expression))
        assert check is not None, f"no check for {type(expression).__name__}"
        if predicate and type(expression) is syntax.PatternPredicate:
            self._pattern_predicate(expression, scope, True)
            return result_kind(expression, ())
        return result_kind(expression, check(self, expression, scope) or ())

    def condition(self, expression: Expression | None, scope: Scope) -> None:
        """Check the predicate of a WHERE."""
        if expression is None:
            return
        kind = self.kind_of(expression, scope, True)
        if not is_one_of(kind, _PREDICATES):
            self.wrong_operand(expression, kind, "Boolean for WHERE")

    def without_aggregates(self, expression: Expression, scope: Scope) -> None:
        """Check an expression in which aggregates are forbidden."""
        before = self.aggregation
        self.aggregation = AggregateContext.MISPLACED
        self.kind_of(expression, scope)
        self.aggregation = before

    # ------------------------------------------------------------------ leaves

    def _leaf(self, expression: syntax.Literal | syntax.CaseSubject, scope: Scope) -> None:
        """A literal or the subject of a CASE is always valid."""

    def _parameter(self, expression: syntax.Parameter, scope: Scope) -> list[str]:
        self.parameters.add(expression.name)
        if expression.name in self.literals:
            return [LITERAL_KINDS[type(self.literals[expression.name])]]
        return [ANY]

    def _variable(self, expression: syntax.Variable, scope: Scope) -> list[str]:
        return [self.variable_kind(expression.name, expression.position, scope)]

    # ------------------------------------------------------------------ parts and collections

    def _property(self, expression: syntax.Property, scope: Scope) -> None:
        kind = self.kind_of(expression.subject, scope)
        if not is_one_of(kind, WITH_PROPERTIES):
            self.mismatch(
                expression.subject,
                kind,
                "Map, Node, Relationship, Point, Duration or a temporal value",
            )
        if kind == "node" or kind == "relationship":
            self.remark("key", expression.key, expression.position)

    def _index(self, expression: syntax.Index, scope: Scope) -> list[str]:
        kind = self.kind_of(expression.subject, scope)
        index = self.kind_of(expression.index, scope)
        if family(kind) == "list" and not is_one_of(index, _INDEX):
            self.mismatch(expression.index, index, "Integer for the index of a List")
        if kind in WITH_PROPERTIES and not is_one_of(index, _STRING):
            self.mismatch(expression.index, index, "String for a key")
        if kind in _NOT_INDEXABLE:
            wanted = "List, Map, Node or Relationship"
            self.mismatch(expression.subject, kind, wanted)
        return [kind]

    def _slice(self, expression: syntax.Slice, scope: Scope) -> list[str]:
        kind = self.kind_of(expression.subject, scope)
        for end in (expression.start, expression.stop):
            if end is not None:
                end_kind = self.kind_of(end, scope)
                if not is_one_of(end_kind, _NUMBERS):
                    self.wrong_operand(end, end_kind, "a number")
        if not is_one_of(kind, _LISTS):
            self.wrong_operand(expression.subject, kind, "List")
        return [kind]

    def _list(self, expression: syntax.ListLiteral, scope: Scope) -> list[str]:
        return [self.kind_of(item, scope) for item in expression.items]

    def _map(self, expression: syntax.MapLiteral, scope: Scope) -> None:
        for _, value in expression.items:
            self.kind_of(value, scope)

    def _map_projection(self, expression: syntax.MapProjection, scope: Scope) -> None:
        kind = self.kind_of(expression.subject, scope)
        if not is_one_of(kind, WITH_PROPERTIES):
            self.mismatch(expression.subject, kind, "Map, Node or Relationship")
        for name, value in expression.items:
            if value is not None:
                self.kind_of(value, scope)
            elif name != "*" and (kind == "node" or kind == "relationship"):
                self.remark("key", name, expression.position)

    def _has_labels(self, expression: syntax.HasLabels, scope: Scope) -> None:
        kind = self.kind_of(expression.subject, scope)
        if not is_one_of(kind, frozenset({"node", "relationship"})):
            self.mismatch(expression.subject, kind, "Node or Relationship")
        for name in expression.labels:
            self.remark_on_name(kind, name, expression.position)

    def _matches_labels(self, expression: syntax.MatchesLabels, scope: Scope) -> None:
        kind = self.kind_of(expression.subject, scope)
        if not is_one_of(kind, frozenset({"node", "relationship"})):
            self.mismatch(expression.subject, kind, "Node or Relationship")
        self.label_term(expression.test, scope)
        for name, position in mentioned(expression.test):
            self.remark_on_name(kind, name, position)

    def label_term(self, term: syntax.LabelTerm, scope: Scope) -> None:
        """Check the expressions in a label expression."""
        for each in dynamic_terms(term):
            self.names_of_labels(each.names, scope)

    def names_of_labels(self, names: Expression, scope: Scope) -> None:
        """Check the expression of a dynamic label or type, ``$(...)``."""
        kind = self.kind_of(names, scope)
        if not is_one_of(kind, _LABEL_NAME_KINDS) or not is_one_of(element(kind), _STRING):
            self.mismatch(names, kind, "String or List<String> for the name of a label or type")

    # ------------------------------------------------------------------ operators

    def _check_boolean(self, expression: Expression, scope: Scope, what: str) -> None:
        """Check an operand that must be a boolean. ``what`` names its operator for the message."""
        kind = self.kind_of(expression, scope, True)
        if not is_one_of(kind, _BOOLEAN):
            self.wrong_operand(expression, kind, f"Boolean for {what}")

    def _unary(self, expression: syntax.Unary, scope: Scope) -> list[str]:
        if expression.operator == "NOT":
            self._check_boolean(expression.operand, scope, "NOT")
            return []
        kind = self.kind_of(expression.operand, scope)
        if family(kind) in NOT_ARITHMETIC or kind == "temporal":
            self.wrong_operand(expression.operand, kind, f"a number for {expression.operator}")
        return [kind]

    def _binary(self, expression: syntax.Binary, scope: Scope) -> list[str]:
        operator = expression.operator
        if operator in _LOGICAL:
            self._check_boolean(expression.left, scope, operator)
            self._check_boolean(expression.right, scope, operator)
            return []
        left = self.kind_of(expression.left, scope)
        right = self.kind_of(expression.right, scope)
        if operator in VALUE_OPERATORS:
            self._check_operands(operator, (expression.left, left), (expression.right, right))
        if operator == "IN" and not is_one_of(right, _LISTS):
            self.wrong_operand(expression.right, right, "List for IN")
        if operator == "=~" and not is_one_of(right, _STRING):
            self.mismatch(expression.right, right, "String for =~")
        return [left, right]

    def _check_operands(self, operator: str, *operands: tuple[Expression, str]) -> None:
        """Type-check arithmetic or a concatenation. Each operand is (expression, kind)."""
        (_, left), (right_operand, right) = operands
        if operator == "+":
            if left != ANY and right != ANY:
                self._check_sum(operands)
            return
        for operand, kind in operands:
            if operator == "||" and not is_one_of(kind, _CONCATENABLE):
                self.wrong_operand(operand, kind, "String or List for ||")
            if operator != "||" and family(kind) in NOT_ARITHMETIC | _REFUSED_TEMPORALS.get(
                operator, frozenset()
            ):
                self.wrong_operand(operand, kind, f"a number for {operator}")
        # Each kind is allowed by itself. Refuse the invalid pairs, and blame the right operand.
        if right == "duration" and (operator == "/" or (operator == "*" and left == right)):
            self.wrong_operand(right_operand, right, f"a number for {operator}")
        if operator == "-" and right == "temporal" and not is_one_of(left, _TEMPORAL):
            self.wrong_operand(right_operand, right, "a number or Duration for -")
        if operator == "-" and left == "temporal" and right in _NUMBERS:
            self.mismatch(right_operand, right, "a Duration for -")
        if operator == "-" and left in _NUMBERS and right == "duration":
            self.wrong_operand(right_operand, right, "a number for -")
        if operator == "||" and {family(left), family(right)} == _CONCATENABLE:
            self.wrong_operand(right_operand, right, f"{family(left).capitalize()} for ||")

    def _check_sum(self, operands: tuple[tuple[Expression, str], ...]) -> None:
        """Refuse a sum of incompatible kinds, such as ``1 + true``. A list accepts any kind."""
        kinds = [family(kind) for _, kind in operands]
        if not {"list", ANY, NULL}.isdisjoint(kinds):
            return
        if set(kinds) == {"map"}:
            return
        for (operand, kind), other in zip(operands, reversed(kinds), strict=True):
            if other == "string" and kind in _ADDED_TO_STRINGS:
                continue
            if kind == "duration" and other in _NUMBERS:
                self.wrong_operand(operand, kind, "a number for +")
            if kind in _NOT_ADDED or (kind == "temporal" and other in _NOT_ADDED_TO_DATES):
                self.wrong_operand(operand, kind, "a number, String or List for +")

    def _arithmetic(self, expression: syntax.Arithmetic, scope: Scope) -> list[str]:
        first, *others = expression.operands
        kind = self.kind_of(first, scope)
        kinds = [kind]
        for operator, other in zip(expression.operators, others, strict=True):
            kinds.append(self.kind_of(other, scope))
            self._check_operands(operator, (first, kind), (other, kinds[-1]))
            kind = operator_kind(operator, kind, kinds[-1])
        return kinds

    def _comparison(self, expression: syntax.Comparison, scope: Scope) -> None:
        for operand in expression.operands:
            self.kind_of(operand, scope)

    def _value_test(
        self, expression: syntax.IsNormalized | syntax.IsNull | syntax.IsTyped, scope: Scope
    ) -> None:
        self.kind_of(expression.operand, scope)

    def _case(self, expression: syntax.Case, scope: Scope) -> list[str]:
        if expression.subject is not None:
            self.kind_of(expression.subject, scope)
        kinds: list[str] = []
        for condition, value in expression.branches:
            if expression.subject is None or expression.tests:
                self._check_boolean(condition, scope, "WHEN")
            else:
                self.kind_of(condition, scope)
            kinds.append(self.kind_of(value, scope))
        if expression.otherwise is not None:
            kinds.append(self.kind_of(expression.otherwise, scope))
        return kinds

    # ------------------------------------------------------------------ calls

    def _count_star(self, expression: syntax.CountStar, scope: Scope) -> None:
        self._enter_aggregate("count", expression.position)

    def _enter_aggregate(self, name: str, position: int) -> None:
        """Refuse an aggregate where none is allowed. Otherwise set ``self.aggregates``."""
        if self.aggregation is not AggregateContext.ALLOWED:
            nested = self.aggregation is AggregateContext.NESTED
            self.fail(
                "NestedAggregation" if nested else "InvalidAggregation",
                f"Invalid use of aggregating function {name}(...): "
                f"it cannot be used {self.aggregation.value}",
                position,
            )
        self.aggregates = True

    def _call(self, expression: syntax.FunctionCall, scope: Scope) -> list[str]:
        """Check a call of a function or an aggregate, and return the kinds of its arguments."""
        namespace, dot, _ = expression.name.partition(".")
        if dot and namespace.lower() not in _CYPHER_NAMESPACES and not namespace.startswith("@"):
            self.library_functions.add(expression.name)
        name = expression.name
        position = expression.position
        if name.startswith(CATALOG_FUNCTIONS):
            self.uses_gds = True
            # The function has the same effect as the procedure of that name, so record a procedure
            # call.
            if name == PROJECT:
                self.called.add(name)
        if name in AGGREGATES:
            self._enter_aggregate(name, position)
            self._check_arity(expression)
            self.aggregation = AggregateContext.NESTED
            kinds = [self.kind_of(argument, scope) for argument in expression.arguments]
            self.aggregation = AggregateContext.ALLOWED
        else:
            self._check_function(expression)
            # A call without a position was generated for SEARCH, and gets no remark.
            if name == "id" and position >= 0:
                self.remark("id", "", position)
            kinds = [self.kind_of(argument, scope) for argument in expression.arguments]
        # A signature can restrict each argument, the elements of each list, and the first argument.
        signature = signature_of(name)
        given_arguments = list(zip(expression.arguments, kinds, strict=True))
        for (argument, kind), allowed in zip(given_arguments, signature.arguments, strict=False):
            if allowed is not None and not is_one_of(kind, allowed):
                self.mismatch(argument, kind, _describe_expected(allowed))
        for (argument, kind), allowed in zip(given_arguments, signature.elements, strict=False):
            if allowed is not None and not is_one_of(element(kind), allowed):
                self.mismatch(argument, kind, f"List<{_describe_expected(allowed)}>")
        if signature.first is not None and kinds:
            # A function of an entity or a path, such as ``labels``, can never take a property.
            stored = signature.first <= _NOT_STORED and self.is_stored(
                expression.arguments[0], scope
            )
            if stored or not is_one_of(kinds[0], signature.first):
                wanted = " or ".join(shown(kind) for kind in sorted(signature.first))
                actual = STORED if stored else kinds[0]
                is_operand = name == "reverse" or signature.first in _OPERAND_KINDS
                refuse = self.wrong_operand if is_operand else self.mismatch
                refuse(expression.arguments[0], actual, f"{wanted} for {name}(...)")
        return kinds

    def is_stored(self, expression: Expression, scope: Scope) -> bool:
        """Whether a value is a property of a node or relationship."""
        return isinstance(expression, syntax.Property) and self.kind_of(
            expression.subject, scope
        ) in ("node", "relationship")

    def _check_arity(self, expression: syntax.FunctionCall) -> None:
        name = expression.name
        position = expression.position
        arity_by_name = (
            self.functions if isinstance(self.functions, Mapping) else arities(libraries=False)
        )
        if name in arity_by_name:
            least, most = arity_by_name[name]
            count = len(expression.arguments)
            if count < least or (most is not None and count > most):
                wanted = str(least)
                if most != least:
                    wanted += " or more" if most is None else f" to {most}"
                self.fail(
                    "InvalidNumberOfArguments",
                    f"Function {name}(...) takes {wanted} argument(s), not {count}",
                    position,
                )

    def _check_function(self, expression: syntax.FunctionCall) -> None:
        """Check that a function other than an aggregate exists, and may be called like this."""
        name = expression.name
        position = expression.position
        if self.functions is not None and name not in self.functions:
            suggestion = nearest(name, sorted(f for f in self.functions if not f.startswith("@")))
            hint = replacement(name) or (
                "" if suggestion is None else f": did you mean {suggestion}(...)?"
            )
            if name.startswith(GDS):
                hint = missing_gds_name(name, self.functions)
            if name in _SYNTAX_HINTS:
                hint = f": write {name}({_SYNTAX_HINTS[name]})"
            self.fail("UnknownFunction", f"Unknown function '{name}'{hint}", position)
        self._check_arity(expression)
        if expression.distinct:
            self.fail(
                "UnexpectedSyntax",
                f"DISTINCT cannot be used with {name}(...), which does not aggregate",
                position,
            )
        if self.aggregation is AggregateContext.NESTED and is_volatile_builtin(name):
            self.fail(
                "NonConstantExpression",
                f"{name}() cannot be used inside an aggregating function: "
                "its value differs from row to row",
                position,
            )

    # ------------------------------------------------ expressions that declare local variables

    def _bodies(
        self,
        names: dict[str, str],
        scope: Scope,
        predicate: Expression | None,
        body: Expression | None,
    ) -> str:
        """Check a predicate and a body with the local variables ``names``. Return the body's kind.

        The variables are added to ``scope`` temporarily. Copying the scope for each of many small
        comprehensions would dominate the cost of the analysis.
        """
        shadowed = {name: scope[name] for name in names if name in scope}
        scope.update(names)
        self._body(predicate, scope, True)
        kind = self._body(body, scope)
        for name in names:
            if name in shadowed:
                scope[name] = shadowed[name]
            else:
                del scope[name]
        return kind

    def _body(self, expression: Expression | None, scope: Scope, predicate: bool = False) -> str:
        """Check an expression that is evaluated for each list element, and return its kind."""
        if expression is None:
            return ANY
        before = self.aggregation
        if before is AggregateContext.ALLOWED:
            self.aggregation = AggregateContext.MISPLACED
        if predicate:
            self._check_boolean(expression, scope, "WHERE")
            kind = "boolean"
        else:
            kind = self.kind_of(expression, scope)
        self.aggregation = before
        return kind

    def _element_kind(self, expression: Expression, scope: Scope) -> str:
        """The element kind of the list over which an expression iterates."""
        kind = self.kind_of(expression, scope)
        if not is_one_of(kind, _LISTS):
            self.wrong_operand(expression, kind, "List")
        return element(kind)

    def _list_comprehension(self, expression: syntax.ListComprehension, scope: Scope) -> list[str]:
        kind = self._element_kind(expression.source, scope)
        names = {expression.variable: kind}
        projected = self._bodies(names, scope, expression.predicate, expression.projection)
        return [kind if expression.projection is None else projected]

    def _quantifier(self, expression: syntax.Quantifier, scope: Scope) -> None:
        kind = self._element_kind(expression.source, scope)
        self._bodies({expression.variable: kind}, scope, expression.predicate, None)

    def _reduce(self, expression: syntax.Reduce, scope: Scope) -> None:
        self.kind_of(expression.initial, scope)
        kind = self._element_kind(expression.source, scope)
        # The accumulator may change its kind with each step, so nothing is known of it.
        names = {expression.accumulator: ANY, expression.variable: kind}
        self._bodies(names, scope, None, expression.body)

    # ------------------------------------------------------------------ patterns

    def _pattern_predicate(
        self, expression: syntax.PatternPredicate, scope: Scope, predicate: bool = False
    ) -> None:
        """Check a pattern that tests for a match. ``predicate`` says that a boolean is expected.

        ``EXISTS { pattern }`` may introduce variables. A bare pattern may not, and can stand only
        where a boolean is expected.
        """
        if expression.form == "subquery":
            self._pattern_subquery(expression, scope)
            return
        if expression.form == "pattern" and not predicate:
            self.fail(
                "UnexpectedSyntax",
                "A pattern can only stand where a predicate is expected: "
                "use EXISTS { ... }, COUNT { ... } or [pattern | expression]",
                expression.position,
                diagnostics=gql.MISPLACED_PATTERN,
            )
        for pattern in expression.patterns:
            self.check_bound_pattern(pattern, scope)

    def _pattern_subquery(
        self, expression: syntax.PatternPredicate | syntax.PatternCount, scope: Scope
    ) -> None:
        before = self.aggregation
        self.aggregation = AggregateContext.MISPLACED
        inner = self.merged(scope)
        self.match_patterns(expression.patterns, inner)
        self.condition(expression.where, inner)
        self.aggregation = before

    def _pattern_comprehension(
        self, expression: syntax.PatternComprehension, scope: Scope
    ) -> list[str]:
        if expression.pattern.variable == SHORTEST_VALUE:
            self.remark_on_search(expression.pattern)
            for node in expression.pattern.nodes:
                if node.variable is None or node.variable not in scope:
                    self.fail(
                        "UnboundShortestPath",
                        "A shortest path outside of MATCH needs both of its end nodes to be bound",
                        node.position,
                    )
        inner = self.merged(scope)
        before = self.aggregation
        self.aggregation = AggregateContext.MISPLACED
        self.match_patterns((expression.pattern,), inner)
        self.aggregation = before
        self._body(expression.predicate, inner, True)
        return [self._body(expression.projection, inner)]

    def _subquery_body(
        self, expression: syntax.CountSubquery | syntax.ExistsSubquery, scope: Scope
    ) -> None:
        self.check_subquery(expression.query, scope)

    def _collect_subquery(self, expression: syntax.CollectSubquery, scope: Scope) -> list[str]:
        return [self.check_collect(expression.query, scope, expression.position)]

    # ------------------------------------------------------------------ errors

    def wrong_operand(self, expression: Expression, kind: str, wanted: str) -> None:
        """Raise a type mismatch error for the operand of an operator or a clause."""
        self.mismatch(expression, kind, wanted, gql.OPERAND_TYPE_MISMATCH)

    def mismatch(
        self,
        expression: Expression,
        kind: str,
        wanted: str,
        diagnostics: gql.Diagnostics = gql.WRONG_TYPE,
    ) -> None:
        """Raise a type mismatch error."""
        self.fail(
            "InvalidArgumentType",
            f"Type mismatch: expected {wanted} but was {shown(kind)}",
            expression.position,
            diagnostics=diagnostics,
        )


def _describe_expected(families: frozenset[str]) -> str:
    """Format the expected types of an argument for an error message."""
    *most, last = ("List<Any>" if each == "list" else shown(each) for each in sorted(families))
    return f"{', '.join(most)} or {last}" if most else last


def is_volatile_builtin(name: str) -> bool:
    """Whether ``name`` is a nondeterministic built-in without a namespace, such as ``rand``."""
    function = None if "." in name else find_function(name)
    return function is not None and function.volatile


_CHECKS: Final[dict[type, Callable[[ExpressionAnalysis, Any, Scope], list[str] | None]]] = {
    syntax.Binary: ExpressionAnalysis._binary,
    syntax.Case: ExpressionAnalysis._case,
    syntax.CaseSubject: ExpressionAnalysis._leaf,
    syntax.CollectSubquery: ExpressionAnalysis._collect_subquery,
    syntax.Arithmetic: ExpressionAnalysis._arithmetic,
    syntax.Comparison: ExpressionAnalysis._comparison,
    syntax.CountStar: ExpressionAnalysis._count_star,
    syntax.CountSubquery: ExpressionAnalysis._subquery_body,
    syntax.ExistsSubquery: ExpressionAnalysis._subquery_body,
    syntax.FunctionCall: ExpressionAnalysis._call,
    syntax.HasLabels: ExpressionAnalysis._has_labels,
    syntax.Index: ExpressionAnalysis._index,
    syntax.IsNormalized: ExpressionAnalysis._value_test,
    syntax.IsNull: ExpressionAnalysis._value_test,
    syntax.IsTyped: ExpressionAnalysis._value_test,
    syntax.ListComprehension: ExpressionAnalysis._list_comprehension,
    syntax.ListLiteral: ExpressionAnalysis._list,
    syntax.Literal: ExpressionAnalysis._leaf,
    syntax.MapLiteral: ExpressionAnalysis._map,
    syntax.MapProjection: ExpressionAnalysis._map_projection,
    syntax.MatchesLabels: ExpressionAnalysis._matches_labels,
    syntax.Parameter: ExpressionAnalysis._parameter,
    syntax.PatternComprehension: ExpressionAnalysis._pattern_comprehension,
    syntax.PatternCount: ExpressionAnalysis._pattern_subquery,
    syntax.PatternPredicate: ExpressionAnalysis._pattern_predicate,
    syntax.Property: ExpressionAnalysis._property,
    syntax.Quantifier: ExpressionAnalysis._quantifier,
    syntax.Reduce: ExpressionAnalysis._reduce,
    syntax.Slice: ExpressionAnalysis._slice,
    syntax.Unary: ExpressionAnalysis._unary,
    syntax.Variable: ExpressionAnalysis._variable,
}
