"""Analyzes label expressions: which labels they require, and how many nodes they match.

``n:A&(B|C)&!D`` is split into the predicates ``n:A``, ``n:B|C`` and ``n:!D``, so that ``n:A`` can
use a label scan or an index. Both ``n:B|C`` and ``n:B OR n:C`` can be answered by the union of two
scans.
"""

from collections.abc import Iterable
from dataclasses import replace
from math import prod

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.effects import is_random
from rayft.graph.cypher.algebra.types import call
from rayft.graph.cypher.planner.access_paths.conditions import equal_sides
from rayft.graph.cypher.planner.context import Statistics
from rayft.graph.cypher.syntax.label_logic import conjuncts_of, joined
from rayft.graph.cypher.syntax.variables import has_pattern


def label_conjuncts(predicate: s.Expression) -> list[s.Expression]:
    """Split a label expression into its conjuncts. Any other predicate is returned unchanged."""
    if not isinstance(predicate, s.MatchesLabels) or not isinstance(predicate.subject, s.Variable):
        return [predicate]
    predicates: list[s.Expression] = []
    for term in conjuncts_of(predicate.test):
        if isinstance(term, s.LabelName):
            predicates.append(
                s.HasLabels(predicate.subject, (term.name,), position=predicate.position)
            )
        else:
            predicates.append(replace(predicate, test=term))
    return predicates


def label_test(predicate: s.Expression) -> tuple[str, s.LabelTerm] | None:
    """The variable and the label expression of a predicate that tests nothing but labels."""
    match predicate:
        case s.HasLabels(s.Variable(name), labels):
            return name, joined("&", map(s.LabelName, labels))
        case s.MatchesLabels(s.Variable(name), test):
            return name, test
        case s.Binary("OR", left, right):
            # Each test is a pair (variable, label expression). Both must be about one variable.
            if (
                (left_test := label_test(left))
                and (right_test := label_test(right))
                and left_test[0] == right_test[0]
            ):
                return left_test[0], joined("|", (left_test[1], right_test[1]))
    return None


def labels_in(tests: Iterable[s.Expression], variable: str) -> list[str]:
    """The labels that predicates of the form ``variable:Label`` require."""
    label_tests = [
        t for t in tests if isinstance(t, s.HasLabels) and t.subject == s.Variable(variable)
    ]
    return [label for test in label_tests for label in test.labels]


def named_by(predicate: s.Expression, subject: s.Variable) -> s.DynamicLabels | None:
    """The dynamic labels or types that a predicate requires of ``subject``, if any.

    The recognized forms are ``x:$(value)``, ``value IN labels(x)``, ``type(x) = value`` and
    ``type(x) IN values``. Only the first is equivalent to the result, so the others must stay as
    filters.
    """
    if isinstance(predicate, s.MatchesLabels) and isinstance(
        test := predicate.test, s.DynamicLabels
    ):
        is_repeatable = not has_pattern(test) and not is_random(test)
        return test if predicate.subject == subject and is_repeatable else None
    if not isinstance(predicate, s.Binary):
        return None
    if s.FunctionCall not in (type(predicate.left), type(predicate.right)):
        return None
    values = [value for side, value in equal_sides(predicate) if side == call("type", subject)]
    if predicate.operator == "IN":
        values += [predicate.right] if predicate.left == call("type", subject) else []
        values += [predicate.left] if predicate.right == call("labels", subject) else []
    for value in values:
        names = value.items if isinstance(value, s.ListLiteral) else (value,)
        if all(map(_is_looked_up, names)):
            return s.DynamicLabels(call("@names", s.ListLiteral(names)), False)
    return None


def _is_looked_up(value: s.Expression) -> bool:
    """Whether a value is a literal, parameter or variable, or a property of one.

    A computed value could fail in a scan for rows that the written filter never sees.
    """
    while isinstance(value, s.Property):
        value = value.subject
    return isinstance(value, (s.Literal, s.Parameter, s.Variable))


def label_share(term: s.LabelTerm, statistics: Statistics) -> float:
    """Estimate the fraction of all nodes that match a label expression."""
    if isinstance(term, s.LabelName):
        return min(statistics.label_count(term.name) / max(statistics.nodes, 1.0), 1.0)
    if isinstance(term, s.NotLabel):
        return 1.0 - label_share(term.operand, statistics)
    if isinstance(term, s.LabelJunction):
        shares = [label_share(each, statistics) for each in term.terms]
        return min(sum(shares), 1.0) if term.operator == "|" else prod(shares)
    assert isinstance(term, (s.AnyLabel, s.DynamicLabels))
    return 0.9 if isinstance(term, s.AnyLabel) else 0.1
