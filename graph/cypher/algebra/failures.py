"""Decides whether an expression can raise an error. One that cannot is called *total*.

A total expression is also deterministic, because no volatile function is declared to be total. Its
evaluation cannot be observed, so a rewrite may move, copy or drop it. Any expression that this
module does not know is assumed to be able to fail.

With ``by_row``, an error is considered only if it depends on the row. A compared constant, as in
``n.day = date($text)``, is ignored, because it fails for all rows or for none. This weaker test
allows a rewrite to drop an expression, but not to evaluate it for additional rows.
"""

from collections.abc import Iterable
from typing import NamedTuple

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.types import (
    COMPARISONS,
    JUNCTIONS,
    Types,
    is_constant,
    kind_of,
    pattern_types,
    with_element,
    with_patterns,
)
from rayft.graph.cypher.functions.registry import signature_of
from rayft.graph.cypher.syntax.kinds import BOOLEAN, ENTITIES, MAP, NULL, SIZE, is_list
from rayft.graph.cypher.syntax.label_logic import dynamic_terms
from rayft.graph.cypher.syntax.trees import children

_LEAVES = frozenset((s.CountStar, s.Literal, s.Parameter, s.Variable))
_WITH_KEYS = (*ENTITIES, MAP)


def can_fail(value: s.Expression, types: Types, *, by_row: bool = False) -> bool:
    """Whether evaluating an expression may raise an error."""
    return not _Totality(types, by_row).of(value)


def predicate_can_fail(test: s.Expression | None, types: Types, *, by_row: bool = False) -> bool:
    """Whether a predicate may raise an error, including a type error for a non-boolean result."""
    return not _Totality(types, by_row).of_predicate(test)


def match_can_fail(
    patterns: tuple[s.PathPattern, ...], where: s.Expression | None, types: Types
) -> bool:
    """Whether matching ``patterns`` and filtering by ``where`` may raise an error, ``by_row``."""
    return not _Totality(types, by_row=True).of_match(patterns, where)


class _Totality(NamedTuple):
    """Proves that expressions are total: each method returns True if its argument cannot fail.

    ``types`` has the kinds of the variables. The module's docstring explains ``by_row``.
    """

    types: Types
    by_row: bool

    def of(self, value: s.Expression | None) -> bool:
        if value is None or type(value) in _LEAVES:
            return True
        match value:
            case s.Property(subject):
                return self._as(subject, *_WITH_KEYS)
            case s.Binary(operator, left, right):
                return self._of_operation(operator, left, right)
            case s.FunctionCall(name, arguments):
                kinds = [kind_of(argument, self.types) for argument in arguments]
                return signature_of(name).is_total_for(kinds) and all(map(self.of, arguments))
            case s.Index(subject, index):
                return self._as_list(subject) and self._as(index, SIZE)
            case s.Slice(subject, start, stop):
                return self._as_list(subject) and self._as(start, SIZE) and self._as(stop, SIZE)
            case s.MapProjection(subject) if not self._as(subject, *_WITH_KEYS):
                return False
            case s.ListLiteral() | s.MapLiteral() | s.MapProjection():
                return all(map(self.of, children(value)))
        return self._of_test(value) or self._of_iteration(value)

    def of_predicate(self, test: s.Expression | None) -> bool:
        return type(test) is s.Fallback or self._as(test, BOOLEAN, NULL)

    def of_match(self, patterns: tuple[s.PathPattern, ...], where: s.Expression | None) -> bool:
        # A bound variable that is not known to have the kind that the pattern needs may fail.
        if any(self.types.get(n, kind) != kind for n, kind in pattern_types(patterns).items()):
            return False
        inside = _Totality(with_patterns(self.types, patterns), self.by_row)
        return all(map(inside._of_path, patterns)) and inside.of_predicate(where)

    def _as(self, value: s.Expression | None, *kinds: str) -> bool:
        """Whether ``value`` is absent, or is total and has one of the static types ``kinds``."""
        return value is None or (kind_of(value, self.types) in kinds and self.of(value))

    def _as_list(self, value: s.Expression) -> bool:
        return is_list(kind_of(value, self.types)) and self.of(value)

    def _of_compared(self, values: Iterable[s.Expression]) -> bool:
        """Whether the operands of a comparison are total. The comparison itself never fails."""
        return all(self.of(value) or (self.by_row and is_constant(value)) for value in values)

    def _of_operation(self, operator: str, left: s.Expression, right: s.Expression) -> bool:
        if operator in COMPARISONS:
            return self._of_compared((left, right))
        if operator in JUNCTIONS:
            return self.of_predicate(left) and self.of_predicate(right)
        return operator in ("+", "-") and self._as(left, SIZE) and self._as(right, SIZE)

    def _of_test(self, value: s.Expression) -> bool:
        match value:
            case s.HasLabels(subject):
                return self._as(subject, *ENTITIES)
            case s.MatchesLabels(subject, test):
                return self._as(subject, *ENTITIES) and not any(dynamic_terms(test))
            case s.IsNull(operand):
                return self.of(operand)
            case s.Unary(operator, operand):
                return operator == "TRY" or (operator == "NOT" and self.of_predicate(operand))
            case s.Comparison(operands):
                return self._of_compared(operands)
            case s.PatternPredicate(patterns, where):
                return self.of_match(patterns, where)
        return False

    def _of_iteration(self, value: s.Expression) -> bool:
        match value:
            # A COUNT of several patterns is not treated as total: they may form a Cartesian
            # product, which causes a notification.
            case s.PatternCount((pattern,), where):
                return self.of_match((pattern,), where)
            case s.PatternComprehension(pattern, where, projection):
                inside = _Totality(with_patterns(self.types, (pattern,)), self.by_row)
                return self.of_match((pattern,), where) and inside.of(projection)
            case s.ListComprehension() | s.Quantifier() if self._as_list(value.source):
                inside = _Totality(with_element(self.types, value), self.by_row)
                result = value.projection if isinstance(value, s.ListComprehension) else None
                return inside.of_predicate(value.predicate) and inside.of(result)
        return False

    def _of_path(self, path: s.PathPattern) -> bool:
        steps = path.singles
        if path.shortest or path.selector or path.where or len(steps) < len(path.relationships):
            return False
        if any(step.filter or step.search or (step.hops and step.where) for step in steps):
            return False
        return all(map(self._of_element, path.nodes)) and all(map(self._of_element, steps))

    def _of_element(self, part: s.NodePattern | s.RelationshipPattern) -> bool:
        if part.test or not self.of_predicate(part.where):
            return False
        return part.properties is None or self._of_compared(children(part.properties))
