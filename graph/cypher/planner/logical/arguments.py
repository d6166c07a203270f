"""Passes property values to a subquery instead of the node, if it reads only those properties.

``COUNT { (o:User) WHERE o.age = u.age }`` gets ``u.age`` as a column. There are far fewer ages than
users, and ``rules/memoize.py`` runs the subquery once for each distinct age.

Otherwise the time of that expression for all users would grow with the square of their number.
"""

from collections.abc import Callable

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.types import Types
from rayft.graph.cypher.binder.substitution import replaced
from rayft.graph.cypher.planner.logical.operators import DependentJoin, Mutation
from rayft.graph.cypher.syntax.kinds import ENTITIES
from rayft.graph.cypher.syntax.variables import descendants, mentioned

# A subquery with one of these is not rewritten: a write may change the property values, and a
# nested subquery would have to import them.
_OBSTACLES = frozenset((DependentJoin, Mutation, s.CallProcedure, s.CallSubquery))


def by_values[Tree](
    tree: Tree, seen: Types, fresh: Callable[[str], str]
) -> tuple[Tree, dict[str, s.Expression]]:
    """Replace a subquery's reads of outer properties by new variables.

    ``seen`` has the types of the outer variables. Returns the rewritten subquery, and the property
    that each new variable holds.
    """
    # Maps each read of an outer property, such as ``u.age``, to its variable.
    properties: dict[s.Expression, str] = {}
    for node in descendants(tree):
        if type(node) in _OBSTACLES:
            return tree, {}
        match node:
            case s.Property(s.Variable(name)) if seen.get(name) in ENTITIES:
                properties[node] = name
    if not properties:
        return tree, {}
    # If the subquery also uses a variable in another way, it needs the entity itself anyway.
    still_mentioned = mentioned(replaced(tree, dict.fromkeys(properties, s.Literal(None))))
    columns = {
        v: s.Variable(fresh("v")) for v, name in properties.items() if name not in still_mentioned
    }
    return replaced(tree, columns), {column.name: value for value, column in columns.items()}
