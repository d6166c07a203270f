"""Finds the properties by which a query sorts when it needs only the first rows.

``rules/index_order.py`` ends a range scan early for ``ORDER BY p.price LIMIT 10`` or
``min(p.price)``, but only if the pattern begins with that scan. So the planner must not estimate a
wide range on such a property as if all of it were read.
"""

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.columns import member_of
from rayft.graph.cypher.binder.clauses import BoundQuery
from rayft.graph.cypher.syntax.variables import descendants


class LimitedSortKeys:
    """Computes ``limited_sort_keys`` lazily, since only a query with an index range needs them."""

    def __init__(self, query: BoundQuery) -> None:
        self._query = query
        self._keys: frozenset[s.Property] | None = None

    def __contains__(self, value: object) -> bool:
        if self._keys is None:
            self._keys = limited_sort_keys(self._query)
        return value in self._keys


def limited_sort_keys(query: BoundQuery) -> frozenset[s.Property]:
    """Return the properties for which a query needs only the smallest or largest values.

    These are the arguments of ``min`` and ``max``, and the first key of each ORDER BY if the query
    has a LIMIT. Aliases are resolved, so each result is also given in terms of its pattern
    variable.
    """
    parts = descendants(query.clauses)
    projections = [part for part in parts if isinstance(part, s.Projection)]
    values: list[s.Expression] = []
    for projection in projections:
        items = [item.expression for item in projection.items]
        calls = [i for i in items if isinstance(i, s.FunctionCall) and i.name in ("min", "max")]
        if len(calls) == len(items):
            values += [call.arguments[0] for call in calls]
    if any(each.limit is not None for each in projections):
        values += [each.order_by[0].expression for each in projections if each.order_by]
    # The column of a UNION has a definition in each branch.
    definitions: dict[str, list[s.Expression]] = {}
    for projection in projections:
        for item in projection.items:
            definitions.setdefault(item.name, []).append(item.expression)
    resolved: set[s.Expression] = set()
    while values:
        if (value := values.pop()) not in resolved:
            resolved.add(value)
            values += _resolved_once(value, definitions)
    return frozenset(value for value in resolved if isinstance(value, s.Property))


def _resolved_once(
    value: s.Expression, definitions: dict[str, list[s.Expression]]
) -> list[s.Expression]:
    """Replace a variable, or the subject of a property, by each of its definitions."""
    match value:
        case s.Variable(name):
            return definitions.get(name, [])
        case s.Property(subject, key):
            members = [member_of(whole, key) for whole in _resolved_once(subject, definitions)]
            return [member for member in members if member is not None]
    return []
