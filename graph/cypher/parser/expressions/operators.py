"""Parses operators by precedence climbing.

::

    OR  <  XOR  <  AND  <  NOT  <  = <> < <= > >=  <  IN, STARTS WITH, =~, IS NULL ...
        <  + - ||  <  * / %  <  ^  <  unary + -  <  .key [index] :Label

All binary operators associate to the left; ``a < b <= c`` is one chain. ``climb(level)`` reads an
operand and then every operator that binds at least as tightly as ``level``; one method for each
family of operators. AND, OR and XOR are associative even with nulls, so a long chain of them
becomes a balanced tree: a filter of ten thousand alternatives is legal, and shallow. Arithmetic is
not associative (``1 + 2 + 'a'``), so a long sum is one node with many operands.

Levels count from 1 for OR, so ``climb(1)`` parses a whole expression. The class inherits the token
cursor (``parser/base.py``): ``at`` is the index of the next token, and ``kinds[at]`` its kind.
Besides parsing, it bounds the height of the tree, because later stages walk it recursively.
"""

from abc import abstractmethod
from typing import Any, Final

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.parser.base import DEPTH_MAX
from rayft.graph.cypher.parser.dialect import as_target, memgraph_property, ordered_operands
from rayft.graph.cypher.parser.expressions.chronological import chronological_relation
from rayft.graph.cypher.parser.lexer import (
    ANY_NAMES,
    RESERVED,
)
from rayft.graph.cypher.parser.patterns import LABEL_BEGIN, PatternParser
from rayft.graph.cypher.parser.types import read_type
from rayft.graph.cypher.syntax.dataclass_fields import field_names
from rayft.graph.cypher.syntax.label_logic import names_of
from rayft.graph.supervision import EXPRESSION_WORK, count_work

_OR, _NOT, _COMPARISON, _PREDICATE, _ADDITIVE = 1, 4, 5, 6, 7
_LEVELS: Final = {
    "OR": _OR,
    "XOR": 2,
    "AND": 3,
    **dict.fromkeys(("=", "<>", "!=", "<", "<=", ">", ">="), _COMPARISON),
    **dict.fromkeys(("IN", "STARTS", "ENDS", "CONTAINS", "=~", "IS", "::"), _PREDICATE),
    **dict.fromkeys(("+", "-", "||"), _ADDITIVE),
    **dict.fromkeys(("*", "/", "%"), 8),
    "^": 9,
}
# The Unicode normal forms (UAX 15). The first is the default.
NORMAL_FORMS: Final = ("NFC", "NFD", "NFKC", "NFKD")
# A chain of up to this many terms stays a left-deep tree, which is what people expect in a plan.
# Longer chains are balanced or flattened.
_LEFT_DEEP_TERMS: Final = 16  # tuning only; tests vary it from 2 to 4


class OperatorParser(PatternParser):
    """Parses operators. The subclass ``ExpressionParser`` parses their operands."""

    # ``operator_levels`` counts the tree levels that operators have added to the current
    # expression, and ``deepest`` is its greatest nesting depth. Their sum is an upper bound of the
    # tree's height.
    operator_levels = 0
    deepest = 0
    # The token of the colon between key and value in a map comprehension.
    entry_colon = -1
    # The nesting depth of the current clause, which may stand inside another clause.
    clause_depth = 0

    @abstractmethod
    def operand(self) -> s.Expression:
        """Parse one operand of a binary operator."""

    def expression(self) -> s.Expression:
        """Parse a whole expression.

        :raises CypherSyntaxError: there is none, or its tree is higher than ``DEPTH_MAX``.
        """
        # Inside another expression, the outermost one checks the height of the whole tree.
        if self.depth > self.clause_depth:
            return self.climb(_OR)
        self.operator_levels = self.deepest = 0
        begin = self.starts[self.at]
        return self._checked_height(self.climb(_OR), begin)

    def target(self) -> s.Expression:
        """Parse the target of a SET or REMOVE item, such as ``n.key``."""
        self.operator_levels = self.deepest = 0
        begin = self.starts[self.at]
        target = self._checked_height(self.operand(), begin)
        return as_target(target) if self.memgraph else target

    def _checked_height(self, expression: s.Expression, begin: int) -> s.Expression:
        # Compute the tree's exact height only if its cheap upper bound exceeds the limit.
        if self.operator_levels + self.deepest > DEPTH_MAX and height(expression) > DEPTH_MAX:
            self.too_deep(begin)
        return expression

    def climb(self, minimum: int) -> s.Expression:
        """Parse an expression whose operators have a precedence of at least ``minimum``."""
        count_work(EXPRESSION_WORK)
        depth = self.depth + 1
        self.depth = depth
        if depth > self.deepest:
            if depth > DEPTH_MAX:
                self.too_deep(self.starts[self.at])
            self.deepest = depth
        kinds = self.kinds
        negated = kinds[self.at] == "NOT" and minimum <= _NOT and not self.names_variable(self.at)
        left = self._negation() if negated else self.operand()
        while True:
            level = _LEVELS.get(kinds[self.at])
            if level is None or level < minimum:
                break
            if level < _NOT:
                left = self._logical(left, level)
            elif level == _COMPARISON:
                left = self._comparison(left)
            elif level == _PREDICATE:
                left = self._predicate(left)
            else:
                left = self._arithmetic(left, level)
        self.depth = depth - 1
        return left

    def _count_operator(self, links: int = 1) -> None:
        """Record that an operator adds a level to the tree, and refuse a chain that is too long.

        ``links`` is the number of operators in the current chain so far.
        """
        self.operator_levels += 1
        if links > DEPTH_MAX:
            self.too_deep(self.starts[self.at])

    def _negation(self) -> s.Expression:
        places: list[int] = []
        while self.kinds[self.at] == "NOT" and not self.names_variable(self.at):
            places.append(self.starts[self.at])
            self.at += 1
            self._count_operator(len(places))
        operand = self.climb(_COMPARISON)
        for position in reversed(places):
            operand = s.Unary("NOT", operand, position=position)
        return operand

    def _logical(self, left: s.Expression, level: int) -> s.Expression:
        """Parse a chain of one operator, AND, OR or XOR, whose first term is ``left``."""
        operator = self.kinds[self.at]
        terms = [left]
        while self.accept(operator):
            terms.append(self.climb(level + 1))
        self.operator_levels += min(len(terms), _LEFT_DEEP_TERMS + len(terms).bit_length())
        if len(terms) > _LEFT_DEEP_TERMS:
            return balanced(operator, terms)
        for right in terms[1:]:
            left = s.Binary(operator, left, right, position=left.position)
        return left

    def _comparison(self, left: s.Expression) -> s.Expression:
        """Parse a comparison, or a chain such as ``a < b <= c``, that starts with ``left``."""
        kinds = self.kinds
        operands = [left]
        operators: list[str] = []
        while _LEVELS.get(kinds[self.at]) == _COMPARISON:
            operator = kinds[self.at]
            operators.append("<>" if operator == "!=" else operator)
            self.at += 1
            operands.append(self.climb(_PREDICATE))
        self._count_operator()
        if self.memgraph:
            self._count_operator()
            operands = ordered_operands(operands, operators)
        if len(operators) == 1:
            return s.Binary(operators[0], operands[0], operands[1], position=left.position)
        return s.Comparison(tuple(operands), tuple(operators), position=left.position)

    def _predicate(self, left: s.Expression) -> s.Expression:
        """Parse operators such as IN, STARTS WITH and IS NULL that follow ``left``."""
        kinds = self.kinds
        links = 0
        while _LEVELS.get(kinds[self.at]) == _PREDICATE:
            links += 1
            self._count_operator(links)
            operator = kinds[self.at]
            self.at += 1
            if operator == "IS":
                left = self._is(left)
                continue
            if operator == "::":
                left = s.IsTyped(left, read_type(self), False, position=left.position)
                continue
            if operator == "STARTS" or operator == "ENDS":
                self.expect("WITH")
                operator += "_WITH"
            left = s.Binary(operator, left, self.climb(_ADDITIVE), position=left.position)
        return left

    def _is(self, left: s.Expression) -> s.Expression:
        """Parse what follows IS: NULL, a type, a normal form, or a label."""
        negated = self.accept("NOT")
        if self.accept("NULL"):
            return s.IsNull(left, negated, position=left.position)
        if self.accept("::") or (
            self.kinds[self.at + 1] in ANY_NAMES and self.accept_word("TYPED")
        ):
            return s.IsTyped(left, read_type(self), negated, position=left.position)
        form = self.values[self.at].upper()
        names_form = form in NORMAL_FORMS and self.values[self.at + 1].upper() == "NORMALIZED"
        self.at += names_form
        if self.accept_word("NORMALIZED"):
            form = form if names_form else NORMAL_FORMS[0]
            return s.IsNormalized(left, form, negated, position=left.position)
        if relation := chronological_relation(self):
            operands = (left, self.climb(_ADDITIVE), s.Literal(relation))
            found: s.Expression = s.FunctionCall("@chronological", operands, position=left.position)
            return s.Unary("NOT", found, position=left.position) if negated else found
        if self.kinds[self.at] not in LABEL_BEGIN:
            self.fail("NULL", "'::' and a type", "NORMALIZED", "a label")
        if self.kinds[self.at + 1] in LABEL_BEGIN - RESERVED:
            self.accept_word("LABELED")
        self.at -= 1  # back up, because ``labels`` skips the token before the first label
        found = self._labelled(left)
        return s.Unary("NOT", found, position=left.position) if negated else found

    def predicate_of(self, left: s.Expression) -> s.Expression | None:
        """Parse a comparison or predicate on ``left``; None if no such operator is next."""
        level = _LEVELS.get(self.kinds[self.at])
        if level == _COMPARISON:
            return self._comparison(left)
        return self._predicate(left) if level == _PREDICATE else None

    def _arithmetic(self, left: s.Expression, level: int) -> s.Expression:
        kinds = self.kinds
        operands = [left]
        operators: list[str] = []
        while _LEVELS.get(kinds[self.at]) == level:
            operators.append(kinds[self.at])
            self.at += 1
            operands.append(self.climb(level + 1))
        if len(operators) > _LEFT_DEEP_TERMS:
            self.operator_levels += 1
            return s.Arithmetic(tuple(operands), tuple(operators), position=left.position)
        self.operator_levels += len(operators)
        for operator, right in zip(operators, operands[1:], strict=True):
            left = s.Binary(operator, left, right, position=left.position)
        return left

    def _postfix_operators(self, expression: s.Expression) -> s.Expression:
        """Parse any ``.key``, ``[index]`` and ``:Label`` that follow an operand."""
        kinds = self.kinds
        links = 0
        while True:
            kind = kinds[self.at]
            if kind == ".":
                self.at += 1
                expression = self._property(expression)
            elif kind == "[":
                expression = self._subscript(expression)
            elif kind == ":" and self.at != self.entry_colon:
                expression = self._labelled(expression)
            else:
                return expression
            links += 1
            self._count_operator(links)

    def _property(self, subject: s.Expression) -> s.Expression:
        """Parse the property key after a dot. As in Memgraph, it may be a parameter."""
        if name := self.written_parameter():
            return s.Index(subject, name, position=subject.position)
        read = s.Property(subject, self.any_name("a property key"), position=subject.position)
        if not self.memgraph:
            return read
        self._count_operator()
        return memgraph_property(read)

    def _labelled(self, subject: s.Expression) -> s.Expression:
        """Parse the labels in the predicate ``subject:A|B`` or ``subject IS A|B``."""
        test = self.labels()
        names = names_of(test, "&")
        if names is not None:
            return s.HasLabels(subject, names, position=subject.position)
        return s.MatchesLabels(subject, test, position=subject.position)

    def _subscript(self, subject: s.Expression) -> s.Expression:
        self.at += 1
        self.deeper()
        start: s.Expression | None = None
        if self.kinds[self.at] != "..":
            start = self.climb(_OR)
            if self.accept("]"):
                self.depth -= 1
                return s.Index(subject, start, position=subject.position)
        if not self.accept(".."):
            self.fail("'..'", "']'")
        stop = None if self.kinds[self.at] == "]" else self.climb(_OR)
        self.expect("]")
        self.depth -= 1
        return s.Slice(subject, start, stop, position=subject.position)


def balanced(operator: str, terms: list[s.Expression]) -> s.Expression:
    """The terms joined by an associative operator, as a tree of the least height."""
    if len(terms) == 1:
        return terms[0]
    middle = (len(terms) + 1) // 2
    left = balanced(operator, terms[:middle])
    return s.Binary(operator, left, balanced(operator, terms[middle:]), position=left.position)


def height(tree: Any) -> int:
    """The maximum depth of nested expressions in ``tree``, computed without recursion."""
    highest = 0
    pending: list[tuple[Any, int]] = [(tree, 0)]
    while pending:
        item, level = pending.pop()
        if isinstance(item, tuple):
            pending.extend([(each, level) for each in item])
            continue
        if isinstance(item, s.Expression):
            level += 1
            highest = max(highest, level)
        pending.extend([(getattr(item, name), level) for name in field_names(type(item)) or ()])
    return highest
