"""Gives equal expressions one form, so that later stages need to know only that form.

    5 < n.k                                      n.k > 5
    1 + i                                        i + 1, if both are numbers
    b.k > 1 AND a.k = 2                          a.k = 2 AND b.k > 1
    NOT (p OR n.k = 1)                           NOT p AND n.k <> 1
    NOT any(x IN l WHERE p), none(...)           all(x IN l WHERE NOT p)
    size([(a)-->(b) | b.name])                   COUNT { (a)-->(b) }
    size(COLLECT { ... })                        COUNT { ... }
    isEmpty(list), list = []                     size(list) = 0
    size([x IN list | x.k])                      size(list)
    p = true, p = false                          p, NOT p, if p is a boolean
    size(l) - 1 - 1, range(a, b, 1)              size(l) - 2, range(a, b)
    COUNT { (a)-->(b) } > 0                      EXISTS { (a)-->(b) }
    EXISTS { MATCH (a)-->(b) RETURN b }          EXISTS { (a)-->(b) }
    WHERE any(x IN [(a)-->(b) | b] WHERE x.ok)   WHERE EXISTS { (a)-->(b) WHERE b.ok }

All of these hold in three-valued logic. ``NOT a < b`` is not ``a >= b``, because of NaN. A
subexpression that can raise an error is never removed. No operand of AND or OR moves past such a
subexpression, since the operand might guard against the error.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from itertools import groupby

from msgspec import Struct, field

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.effects import is_random
from rayft.graph.cypher.algebra.failures import can_fail, predicate_can_fail
from rayft.graph.cypher.algebra.types import Types, kind_of
from rayft.graph.cypher.binder.ordering import operand_key, predicate_key
from rayft.graph.cypher.binder.substitution import inlined
from rayft.graph.cypher.syntax.kinds import BOOLEAN, NUMBERS, SIZE, is_list
from rayft.graph.cypher.syntax.trees import aggregates, conjuncts, junction_operands
from rayft.graph.cypher.syntax.variables import derived_name, has_pattern, joined_by
from rayft.graph.values.semantics import MIRRORED_OPERATORS

_DUAL = {"AND": "OR", "OR": "AND", "=": "<>", "<>": "=", "all": "any", "any": "all"}
# Maps (operator, number) to True if that comparison of a count means "there is a match", as in
# ``> 0``, and to False if it means "there is none".
_EXISTENCE = {
    **dict.fromkeys(((">", 0), (">=", 1), ("<>", 0)), True),
    **dict.fromkeys((("=", 0), ("<", 1), ("<=", 0)), False),
}
_SIGNS = {"+": 1, "-": -1}
_GIVEN = (s.Literal, s.Parameter)
# The number that ``derived_name`` uses for a generated loop variable over a path's elements. The
# planner uses lower numbers.
_ELEMENT_NUMBER = 1_000


class AsWritten:
    """Takes the place of a ``Canonicalizer`` under ``optimizer=off``, and rewrites nothing."""

    def of(self, node: s.Expression) -> s.Expression:
        return node

    def junction(self, operator: str, operands: Iterable[s.Expression]) -> s.Expression:
        return joined_by(operator, [*operands])

    def condition(self, where: s.Expression) -> s.Expression:
        return where


class Canonicalizer(Struct):
    """Builds canonical expressions. ``numbers`` orders the variables by their declarations."""

    types: Types
    numbers: Mapping[str, int]
    # Caches the negation of each AND or OR, keyed by ``id()``, so that nested NOTs repeat no work.
    _negations: dict[int, tuple[s.Expression, s.Expression]] = field(default_factory=dict)

    def of(self, node: s.Expression) -> s.Expression:
        """The canonical form of a node whose children are canonical."""
        match node:
            case s.Binary():
                node = self._ordered(node)
                return self._simplified(node) or _as_existence(node)
            case s.FunctionCall("range", (low, high, s.Literal(1) as step)) if self._is_size(step):
                return replace(node, arguments=(low, high))
            case s.Unary("NOT", operand):
                return self.negation(operand)
            case s.Quantifier("none", name, source, test):
                return s.Quantifier("all", name, source, self._negated_operand(test))
            case s.FunctionCall("size", (listed,)):
                return self._counted(listed) or node
            case s.FunctionCall("isempty", (listed,)) if is_list(kind_of(listed, self.types)):
                size = self.of(s.FunctionCall("size", (listed,)))
                return (
                    self.of(s.Binary("=", size, s.Literal(0))) if self._is_total(listed) else node
                )
            case s.CountSubquery() | s.ExistsSubquery():
                return self._as_pattern(node) or node
        return node

    def junction(self, operator: str, operands: Iterable[s.Expression]) -> s.Expression:
        """Join canonical operands by AND, OR or XOR."""
        flat = [each for operand in operands for each in junction_operands(operand, operator)]
        # Sort each run of operands that cannot fail. One that can fail stays in its place.
        ordered: list[s.Expression] = []
        for is_fallible, members in groupby(flat, lambda t: predicate_can_fail(t, self.types)):
            run = [*members]
            if not is_fallible and len(run) > 1:
                run.sort(key=lambda test: predicate_key(test, self.numbers))
            ordered += run
        return joined_by(operator, ordered)

    def negation(self, test: s.Expression) -> s.Expression:
        """The canonical form of ``NOT test``."""
        if cached := self._negations.get(id(test)):
            # An entry is (expression, negation). The expression is kept so that its id is not
            # reused.
            return cached[1]
        match test:
            case s.Unary("NOT", operand) if kind_of(operand, self.types) == BOOLEAN:
                return operand
            case s.Binary("AND" | "OR" as operator):
                operands = [*map(self._negated_operand, junction_operands(test, operator))]
                negated = self.junction(_DUAL[operator], operands)
                self._negations[id(negated)] = negated, test
                self._negations[id(test)] = test, negated
                return negated
            case s.Binary("=" | "<>" as operator, left, right):
                return s.Binary(_DUAL[operator], left, right)
            case s.Quantifier("all" | "any" as quantifier, name, source, each):
                return s.Quantifier(_DUAL[quantifier], name, source, self._negated_operand(each))
            case s.IsNull():
                return replace(test, negated=not test.negated)
        return s.Unary("NOT", test)

    def condition(self, where: s.Expression) -> s.Expression:
        """Simplify a canonical predicate further for a WHERE, which treats null like false."""
        tests = conjuncts(where)
        rewritten = [self._without_list(test) or test for test in tests]
        return where if rewritten == tests else self.junction("AND", rewritten)

    def _negated_operand(self, test: s.Expression) -> s.Expression:
        """Negate an operand whose parent checks its type, so that a double NOT can be dropped."""
        if isinstance(test, s.Unary) and test.operator == "NOT":
            return test.operand
        return self.negation(test)

    def _is_total(self, value: s.Expression) -> bool:
        """Whether no row can make an expression fail, so that it may be dropped."""
        return not can_fail(value, self.types, by_row=True)

    def _ordered(self, node: s.Binary) -> s.Binary:
        """Put the operands of a commutative operation or a comparison into canonical order."""
        operator = node.operator
        left = node.left
        right = node.right
        if isinstance(right, _GIVEN) and not isinstance(left, _GIVEN):
            return node
        if operator in ("+", "*"):  # concatenation of strings or lists is not commutative
            may_swap = all(kind_of(side, self.types) in NUMBERS for side in (right, left))
        else:
            may_swap = operator in MIRRORED_OPERATORS
        if not may_swap:
            return node
        mirrored = MIRRORED_OPERATORS.get(operator, operator)
        written = operand_key(left, self.numbers), operator
        if written <= (operand_key(right, self.numbers), mirrored):
            return node
        return node if is_random(left) and is_random(right) else s.Binary(mirrored, right, left)

    def _is_size(self, value: s.Expression) -> bool:
        """Whether a value is known to be a small integer, whose sums cannot overflow."""
        return kind_of(value, self.types) == SIZE

    def _simplified(self, node: s.Binary) -> s.Expression | None:
        """Simplify an operation with a constant operand. Return None if no law applies."""
        match node.left, node.operator, node.right:
            case left, "=" | "<>", s.Literal(bool(truth)) if kind_of(left, self.types) == BOOLEAN:
                return left if truth == (node.operator == "=") else self.negation(left)
            case (listed, "=" | "<>", s.ListLiteral(())) | (s.ListLiteral(()), "=" | "<>", listed):
                if is_list(kind_of(listed, self.types)):
                    size = self.of(s.FunctionCall("size", (listed,)))
                    return self.of(s.Binary(node.operator, size, s.Literal(0)))
            case s.FunctionCall("size", (s.ListComprehension(),)), operator, s.Literal(bound):
                # Give all tests of emptiness one form: ``size([...]) >= 1`` becomes ``<> 0``.
                if type(bound) is int and (operator, bound) in _EXISTENCE:
                    operator = "<>" if _EXISTENCE[operator, bound] else "="
                    return s.Binary(operator, node.left, s.Literal(0))
            case s.Binary(
                "+" | "-" as sign, base, s.Literal(int(first_offset))
            ), "+" | "-", s.Literal(int(second_offset)):
                if self._is_size(node):  # no sum of sizes can overflow
                    offset = _SIGNS[sign] * first_offset + _SIGNS[node.operator] * second_offset
                    return s.Binary("-" if offset < 0 else "+", base, s.Literal(abs(offset)))
        return None

    def _counted(self, listed: s.Expression) -> s.Expression | None:
        """Rewrite the size of a list of matches as a count. Return None if that is not valid."""
        match listed:
            case s.CollectSubquery(query):
                return self.of(s.CountSubquery(query))
            case s.PatternComprehension(pattern, where, value) if self._is_total(value):
                return s.PatternCount((pattern,), where)
            case s.ListComprehension(_, source, None) if self._is_total(listed):
                return self.of(s.FunctionCall("size", (source,)))
        return None

    def _as_pattern(self, node: s.CountSubquery | s.ExistsSubquery) -> s.Expression | None:
        """Rewrite ``COUNT`` or ``EXISTS { MATCH ... RETURN ... }`` without its RETURN, if valid."""
        match [part.clauses for part in node.query.parts]:
            case [(s.Match(patterns, where, False), s.Return(shape))]:
                if shape.distinct or shape.order_by or shape.skip or shape.limit:
                    return None
                values = [item.expression for item in shape.items]
                if any(map(aggregates, values)) or not all(map(self._is_total, values)):
                    return None
                if isinstance(node, s.CountSubquery):
                    return s.PatternCount(patterns, where)
                return s.PatternPredicate(patterns, where, "subquery")
        return None

    def _without_list(self, test: s.Expression) -> s.Expression | None:
        """Rewrite a conjunct that builds a list only to search it. Return None for any other."""
        match test:
            # ``any(x IN [pattern | value] WHERE test)`` becomes an EXISTS.
            case s.Quantifier("any", name, s.PatternComprehension(pattern, where, value), passes):
                is_plain = self._is_total(test) and not has_pattern(passes)
                if is_plain and (match_test := inlined(passes, {name: value})):
                    both = self.junction("AND", [*conjuncts(where), match_test])
                    return s.PatternPredicate((pattern,), both, "subquery")
            # So does ``$x IN [pattern | value]``.
            case s.Binary("IN", s.Literal() | s.Parameter(), s.PatternComprehension() as listed):
                if self._is_total(listed) and not has_pattern(listed.projection):
                    equal = self.of(s.Binary("=", listed.projection, test.left))
                    both = self.junction("AND", [*conjuncts(listed.predicate), equal])
                    return s.PatternPredicate((listed.pattern,), both, "subquery")
            # ``size([x IN l WHERE p]) = 0`` becomes ``all(x IN l WHERE NOT p OR p IS NULL)``.
            case s.Binary("=", s.FunctionCall("size", (s.ListComprehension() as filtered,)), zero):
                is_plain = (
                    zero == s.Literal(0) and self._is_total(filtered) and not has_pattern(filtered)
                )
                if is_plain and (each := filtered.predicate):
                    fails = self.junction("OR", [self.negation(each), s.IsNull(each, False)])
                    return s.Quantifier("all", filtered.variable, filtered.source, fails)
            case s.Unary(
                "NOT", s.Binary("IN", s.Variable() | s.Literal() | s.Parameter() as item, listed)
            ):
                return self._avoided(item, listed)
        return None

    def _avoided(self, item: s.Expression, listed: s.Expression) -> s.Expression | None:
        """Rewrite ``NOT x IN nodes(p)`` as ``all(...)``, which a search can test at each hop."""
        match listed:
            case s.FunctionCall("nodes" | "relationships", (s.Variable(path),)):
                name = derived_name(path, _ELEMENT_NUMBER)
                return s.Quantifier("all", name, listed, s.Binary("<>", s.Variable(name), item))
            case s.ListComprehension(
                name,
                s.FunctionCall("nodes" | "relationships") as whole,
                None,
                s.Property() as value,
            ) if self._is_total(listed):
                return s.Quantifier("all", name, whole, self.of(s.Binary("<>", value, item)))
        return None


def _as_existence(test: s.Binary) -> s.Expression:
    """Rewrite tests like ``COUNT { pattern } > 0`` as EXISTS, which stops at the first match."""
    match test:
        case s.Binary(operator, s.PatternCount(patterns, where), s.Literal(bound)):
            if type(bound) is int and (operator, bound) in _EXISTENCE:
                exists = s.PatternPredicate(patterns, where, "subquery")
                return exists if _EXISTENCE[operator, bound] else s.Unary("NOT", exists)
    return test
