"""Turns a filter on a pattern's existence into a semi-join, without a boolean column.

``MATCH (u:User) WHERE NOT (u)-[:WROTE]->() RETURN u``::

    Projection u                                Projection u
    Filter NOT anon                             SemiApply NOT EXISTS { ... }
    RollUpApply EXISTS { ... } AS anon            Expand(All) (u)-[anon:WROTE]->(anon)
      Expand(All) (u)-[anon:WROTE]->(anon)      NodeByLabelScan u:User
    NodeByLabelScan u:User

The filter must consist of the EXISTS column or its negation, and lie directly above the ``RollUp``.
A subquery that ends in LIMIT 1 and whose columns nobody reads is a semi-join, too.

Later rules recognize the semi-join. Without it, the search for the end of a long chain, ``MATCH p =
(:Version {id: $id})-[:PARENT* {n: 0}]->(x) WHERE NOT (x)-[:PARENT]->() RETURN length(p)``, takes
over sixty times as long.
"""

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.effects import is_row_wise
from rayft.graph.cypher.plan.walk import split_chain
from rayft.graph.cypher.syntax import Literal, Unary, Variable


def semi_apply(plan: p.Plan) -> p.Plan:
    """Replace a step that only tests whether a pattern has a match by a ``SemiApply``."""
    match plan:
        case p.Filter(p.RollUp(below, inner, row, name, "exists"), test):
            if test in (Variable(name), Unary("NOT", Variable(name))):
                return p.SemiApply(below, inner, row, isinstance(test, Unary), rows=plan.rows)
        case p.Apply(names=(), unit=False, optional=False, writes=False) if plan.imports:
            if (pattern := _pattern_below_limit_one(plan.inner)) is not None:
                return p.SemiApply(plan.input, pattern, plan.row, rows=plan.rows)
    return plan


def _pattern_below_limit_one(inner: p.Plan) -> p.Plan | None:
    """Return the steps of ``MATCH ... RETURN x LIMIT 1`` that match, if ``x`` has been dropped."""
    match inner:
        case p.Limit(input=p.Project(input=pattern, items=()), limit=Literal(1), skip=None):
            leaf, steps = split_chain(pattern)
            if isinstance(leaf, p.Argument) and steps and all(map(is_row_wise, steps)):
                return pattern
    return None
