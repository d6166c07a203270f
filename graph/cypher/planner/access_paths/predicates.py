"""Rewrites predicates into forms that an index can answer.

These hold in three-valued logic: ``(a AND b) OR (a AND c)`` implies ``a``; ``n.id = 1 OR n.id = 2``
is ``n.id IN [1, 2]``; ``any(x IN $ids WHERE n.id = x)`` is ``n.id IN $ids``; ``$x IN [n.a, n.b]``
is ``n.a = $x OR n.b = $x``; and ``n.id = coalesce($id, n.id)`` implies
``$id IS NULL OR n.id = $id``.
"""

from functools import partial, reduce

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.planner.access_paths.conditions import equal_sides, links_of
from rayft.graph.cypher.planner.logical.pushdown import is_simple
from rayft.graph.cypher.syntax.conditions import as_membership
from rayft.graph.cypher.syntax.trees import conjuncts, junction_operands
from rayft.graph.cypher.syntax.variables import free_variables

# The maximum length of a list of properties that is rewritten as ORs, which limits their depth.
_PROPERTIES_MAX = 8


def members_of(value: s.Expression) -> s.Expression:
    """Build an expression for the distinct elements of ``value`` in ``x IN value``.

    A value that is not a list counts as a single element.
    """
    return s.FunctionCall("coll.distinct", (s.Binary("+", s.ListLiteral(()), value),))


def _property(expression: s.Expression) -> bool:
    return isinstance(expression, s.Property) and isinstance(expression.subject, s.Variable)


def factors(predicate: s.Expression | None) -> list[s.Expression]:
    """Split a predicate into conjuncts, and factor out those that all branches of an OR share."""
    return [factor for test in conjuncts(predicate) for factor in _factored(test)]


def _factored(predicate: s.Expression) -> list[s.Expression]:
    """Rewrite one predicate as equivalent conjuncts that an index may answer."""
    match predicate:
        case s.Quantifier("any") if (found := as_membership(predicate)) and _property(found.left):
            return [found]
        case s.Comparison() if len(free_variables(predicate)) > 1:
            return links if all(map(is_simple, links := links_of(predicate))) else [predicate]
        case s.Binary("IN", s.Literal() | s.Parameter() as given, s.ListLiteral(items)):
            if 1 < len(items) <= _PROPERTIES_MAX and all(map(_property, items)):
                return [reduce(partial(s.Binary, "OR"), [s.Binary("=", i, given) for i in items])]
        case s.Binary("=", left, s.FunctionCall("coalesce", (s.Parameter() as given, same))):
            if _property(left) and same == left:
                return [
                    s.Binary("OR", s.IsNull(given, False), s.Binary("=", left, given)),
                    predicate,
                ]
        case s.Binary("OR"):
            return _common_factors(predicate)
    return [predicate]


def _common_factors(predicate: s.Expression) -> list[s.Expression]:
    """Factor out the conjuncts common to all branches of an OR. The rest may become an IN test."""
    parts = [conjuncts(part) for part in junction_operands(predicate, "OR")]
    common = [test for test in parts[0] if all(test in part for part in parts[1:])]
    remainders = [[test for test in part if test not in common] for part in parts]
    equalities = [pair for part in remainders if len(part) == 1 for pair in equal_sides(part[0])]
    equalities = [
        (a, b) for a, b in equalities if _property(a) and isinstance(b, (s.Literal, s.Parameter))
    ]
    # Each branch has only one equality left, and all are on the same property.
    if len(equalities) == len(parts) and len(dict(equalities)) == 1:
        return [
            *common,
            s.Binary("IN", equalities[0][0], s.ListLiteral(tuple(b for _, b in equalities))),
        ]
    # Keep the whole OR, and put it before the common factors: it may reject a row for which one of
    # them would raise an error.
    return [predicate, *filter(is_simple, common)]
