"""The property keys in whose order a statement needs only the first rows.

``rules/index_order.py`` ends a range scan early for ``ORDER BY p.price LIMIT 10`` or
``min(p.price)``, but only if the pattern begins with that scan. So the planner must not take a
wide range on such a key at its full size.
"""

from __future__ import annotations

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.syntax.variables import descendants

__all__ = ["limited_sort_keys"]


def limited_sort_keys(query: s.Query) -> frozenset[str]:
    """The keys of ``min`` and ``max``, and of each first sort value if the query has a LIMIT."""
    parts = descendants(query)
    projections = [part for part in parts if isinstance(part, s.Projection)]
    values: list[s.Expression] = []
    for projection in projections:
        items = [item.expression for item in projection.items]
        calls = [i for i in items if isinstance(i, s.FunctionCall) and i.name in ("min", "max")]
        if len(calls) == len(items):
            values += [call.arguments[0] for call in calls]
    if any(each.limit is not None for each in projections):
        values += [each.order_by[0].expression for each in projections if each.order_by]
    names = {value.name for value in values if isinstance(value, s.Variable)}
    values += [item.expression for each in projections for item in each.items if item.name in names]
    return frozenset(value.key for value in values if isinstance(value, s.Property))
