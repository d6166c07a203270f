"""Turns a filter on a pattern's existence into a semi-join, without a boolean column.

``MATCH (u:User) WHERE NOT (u)-[:WROTE]->() RETURN u``::

    Projection u                                Projection u
    Filter NOT anon                             SemiApply NOT EXISTS { ... }
    RollUpApply EXISTS { ... } AS anon            Expand(All) (u)-[anon:WROTE]->(anon)
      Expand(All) (u)-[anon:WROTE]->(anon)      NodeByLabelScan u:User
    NodeByLabelScan u:User

The filter must consist of the EXISTS column or its negation, and lie directly above the ``RollUp``.

Later rules recognize the semi-join. Without it, the search for the end of a long chain, ``MATCH p =
(:Version {id: $id})-[:PARENT* {n: 0}]->(x) WHERE NOT (x)-[:PARENT]->() RETURN length(p)``, takes
over sixty times as long.
"""

from rayft.graph.cypher.plan import Filter, Plan, RollUp, SemiApply
from rayft.graph.cypher.syntax import Unary, Variable


def semi_apply(plan: Plan) -> Plan:
    """Replace a filter on an EXISTS column, or on its negation, by a ``SemiApply``."""
    match plan:
        case Filter(RollUp(below, inner, row, name, "exists"), test):
            if test in (Variable(name), Unary("NOT", Variable(name))):
                return SemiApply(below, inner, row, isinstance(test, Unary), rows=plan.rows)
    return plan
