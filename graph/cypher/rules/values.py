"""A scan that looks for one value of a property need not look at every node.

``MATCH (u:User {id: $id}) RETURN u``::

    Projection u                Projection u
    Filter u.id = $id           Filter u.id = $id
    NodeByLabelScan u:User      NodeByLabelScan u:User {id: $id}

Without an index, such a lookup is a scan with a filter above it. The filter's value goes to the
scan as a hint: the store finds an integer or a string by comparing the cells of one column, without
making ids and vectors of all nodes. The filter stays, so the hint may find too much.
"""

from __future__ import annotations

from dataclasses import replace

from rayft.graph.cypher.plan import AllNodesScan, Filter, NodeLabelScan, Plan
from rayft.graph.cypher.syntax import Binary, Expression, Parameter, Property, Variable

__all__ = ["by_value"]


def by_value(plan: Plan) -> Plan:
    """``Filter(n.key = $value)`` over a scan of ``n``, through other filters, gives it the hint."""
    if not isinstance(plan, Filter) or not isinstance(plan.predicate, Binary):
        return plan
    test = plan.predicate
    for left, right in ((test.left, test.right), (test.right, test.left)):
        if (
            test.operator == "="
            and isinstance(left, Property)
            and isinstance(left.subject, Variable)
            and isinstance(right, Parameter)
        ):
            hint = left.key, right
            return replace(plan, input=_hinted(plan.input, left.subject.name, hint))
    return plan


def _hinted(plan: Plan, variable: str, hint: tuple[str, Expression]) -> Plan:
    if isinstance(plan, Filter):
        return replace(plan, input=_hinted(plan.input, variable, hint))
    if isinstance(plan, (AllNodesScan, NodeLabelScan)) and plan.variable == variable:
        return plan if plan.equal is not None else replace(plan, equal=hint)
    return plan
