"""Label expressions for the planner: what they imply, and how many nodes pass them.

``n:A&(B|C)&!D`` becomes ``n:A``, ``n:B|C`` and ``n:!D``, so that a plain label goes the way of all
plain labels, and each of the others is a predicate of its own. ``n:B|C``, and ``n:B OR n:C`` just
as well, can be answered by the union of the nodes of both.
"""

from __future__ import annotations

from dataclasses import replace
from math import prod

from rayft.graph.cypher.algebra.effects import is_random
from rayft.graph.cypher.planner.context import Statistics
from rayft.graph.cypher.syntax import (
    AnyLabel,
    Binary,
    DynamicLabels,
    Expression,
    FunctionCall,
    HasLabels,
    LabelJunction,
    LabelName,
    LabelTerm,
    ListLiteral,
    Literal,
    MatchesLabels,
    NotLabel,
    Parameter,
    Property,
    Variable,
)
from rayft.graph.cypher.syntax.label_logic import alternatives, conjuncts_of, joined, names_of
from rayft.graph.cypher.syntax.variables import has_pattern

__all__ = ["label_alternatives", "label_conjuncts", "label_share", "label_test", "named_by"]


def label_conjuncts(predicate: Expression) -> list[Expression]:
    """A label expression of a variable as predicates that must all hold; others as they are."""
    if not isinstance(predicate, MatchesLabels) or not isinstance(predicate.subject, Variable):
        return [predicate]
    found: list[Expression] = []
    for term in conjuncts_of(predicate.test):
        if isinstance(term, LabelName):
            found.append(HasLabels(predicate.subject, (term.name,), position=predicate.position))
        else:
            found.append(replace(predicate, test=term))
    return found


def label_test(predicate: Expression) -> tuple[str, LabelTerm] | None:
    """The variable and the label expression of a predicate that is no more than that."""
    if not isinstance(predicate, (HasLabels, MatchesLabels)):
        return None
    if not isinstance(predicate.subject, Variable):
        return None
    if isinstance(predicate, MatchesLabels):
        return predicate.subject.name, predicate.test
    return predicate.subject.name, joined("&", map(LabelName, predicate.labels))


def named_by(predicate: Expression, subject: Variable) -> DynamicLabels | None:
    """The labels or types that a predicate asks of ``subject`` by a value.

    That is what ``x:$(value)``, ``value IN labels(x)``, ``type(x) = value`` and
    ``type(x) IN values`` do. Only the first of them means exactly the same as the result.
    """
    if isinstance(predicate, MatchesLabels) and isinstance(test := predicate.test, DynamicLabels):
        is_repeatable = not has_pattern(test) and not is_random(test)
        return test if predicate.subject == subject and is_repeatable else None
    if not isinstance(predicate, Binary) or predicate.operator not in ("=", "IN"):
        return None
    if predicate.left == FunctionCall("type", (subject,)):
        value = predicate.right
    elif predicate.right == FunctionCall(
        "type" if predicate.operator == "=" else "labels", (subject,)
    ):
        value = predicate.left
    else:
        return None
    given = value.items if isinstance(value, ListLiteral) else (value,)
    if not all(map(_is_looked_up, given)):
        return None
    return DynamicLabels(FunctionCall("@names", (ListLiteral(given),)), False)


def _is_looked_up(value: Expression) -> bool:
    """Whether a value needs no computation, which could fail for rows that a filter never sees."""
    while isinstance(value, Property):
        value = value.subject
    return isinstance(value, (Literal, Parameter, Variable))


def label_alternatives(
    predicate: Expression, variable: str
) -> tuple[tuple[tuple[str, ...], ...], bool] | None:
    """Sets of labels, all of one of which a node must have to pass, and whether that is enough.

    ``None``: the predicate says nothing of the kind about ``variable``.
    """
    if isinstance(predicate, Binary) and predicate.operator == "OR":
        left = label_alternatives(predicate.left, variable)
        right = label_alternatives(predicate.right, variable) if left is not None else None
        if left is None or right is None:
            return None
        return tuple(dict.fromkeys(left[0] + right[0])), left[1] and right[1]
    if isinstance(predicate, HasLabels) and predicate.subject == Variable(variable):
        return (predicate.labels,), True
    if isinstance(predicate, MatchesLabels) and predicate.subject == Variable(variable):
        sets = alternatives(predicate.test)
        if sets is None:
            return None
        test = predicate.test
        terms = test.terms if isinstance(test, LabelJunction) and test.operator == "|" else (test,)
        return sets, all(names_of(term, "&") is not None for term in terms)
    return None


def label_share(term: LabelTerm, statistics: Statistics) -> float:
    """The share of all nodes that is expected to pass."""
    if isinstance(term, LabelName):
        return min(statistics.label_count(term.name) / max(statistics.nodes, 1.0), 1.0)
    if isinstance(term, NotLabel):
        return 1.0 - label_share(term.operand, statistics)
    if isinstance(term, LabelJunction):
        shares = [label_share(each, statistics) for each in term.terms]
        return min(sum(shares), 1.0) if term.operator == "|" else prod(shares)
    assert isinstance(term, (AnyLabel, DynamicLabels))
    return 0.9 if isinstance(term, AnyLabel) else 0.1
