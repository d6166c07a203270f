"""A subquery that reads only properties of a node depends on their values, and not on the node.

``COUNT { (o:User) WHERE o.age = u.age }`` gets ``u.age`` as a column. There are far fewer ages than
users, and ``rules/memoize.py`` runs it once for each.
"""

from __future__ import annotations

from typing import Any

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.relations import Items, only_reads
from rayft.graph.cypher.algebra.types import ENTITIES, Types
from rayft.graph.cypher.planner.logical.names import Fresh, mentioned, replaced
from rayft.graph.cypher.syntax.trees import bound_variables
from rayft.graph.cypher.syntax.variables import descendants, takes_all

__all__ = ["by_values"]


def by_values(tree: Any, seen: Types, fresh: Fresh) -> tuple[Any, Items]:
    """A subquery with variables for such properties of the columns ``seen``, and their values."""
    nodes = descendants(tree)
    read: list[Any] = [n for n in nodes if type(n) is s.Property and type(n.subject) is s.Variable]
    properties = {n: n.subject.name for n in read if seen.get(n.subject.name, "") in ENTITIES}
    is_plain = properties and s.CallSubquery not in map(type, nodes)
    if not is_plain or takes_all(tree) or not only_reads(tree):
        return tree, {}
    whole = mentioned(replaced(tree, dict.fromkeys(properties, s.Literal(None))))
    whole = whole.union(
        *map(bound_variables, nodes), (n.name for n in nodes if type(n) is s.ProjectionItem)
    )
    columns = {value: fresh(value.key) for value, name in properties.items() if name not in whole}
    return replaced(tree, columns), {column.name: value for value, column in columns.items()}
