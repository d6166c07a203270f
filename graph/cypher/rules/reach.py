"""Where duplicates do not matter, a variable-length pattern only needs the nodes it reaches.

``MATCH (a:User)-[*]->(b) RETURN DISTINCT b``::

    Distinct b                                Distinct b
    Projection b                              Projection b
    VarLengthExpand(All) (a)-[*1..]->(b)      VarLengthExpand(Pruning) (a)-[*1..]->(b)
    NodeByLabelScan a:User                    NodeByLabelScan a:User

Enumerating trails takes time exponential in their length; reaching nodes level by level takes time
linear in the graph. ``operators/paths/reach.py`` says why that finds the ends of all trails.

Duplicates do not matter below DISTINCT, below aggregates that ignore them, and below a test of
existence, as long as only row-wise operators without random values lie between. There, an OPTIONAL
MATCH whose variables nobody needs is left out, too.
"""

from __future__ import annotations

from dataclasses import replace

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.aggregates import heeds_duplicates
from rayft.graph.cypher.algebra.effects import is_row_wise, tells_duplicates_apart
from rayft.graph.cypher.plan.walk import with_children
from rayft.graph.cypher.syntax import PathMode
from rayft.graph.cypher.syntax.variables import free_variables

__all__ = ["ignores_duplicates", "reach"]

# Trails of so few relationships, with bounds that differ by one at most, are enumerated.
_SHORT_HOPS = 3
# The search for trails that reach the lower bound recurses once for each of its relationships.
_MINIMUM_MAX = 16


def reach(plan: p.Plan, duplicates: bool = True) -> p.Plan:
    """The plan with ``reach`` set where it may be; ``duplicates``: whether they matter above."""
    if isinstance(plan, (p.Distinct, p.Aggregation)):
        matter = not ignores_duplicates(plan)
    else:
        matter = duplicates or not is_row_wise(plan)
    if isinstance(plan, p.Optional) and not matter and not plan.nulls:
        return reach(plan.input, duplicates)  # nobody asks for what it finds
    if isinstance(plan, p.VariableExpand) and not matter and _fits(plan):
        plan = replace(plan, reach=True)
    if isinstance(plan, p.Stages):
        *earlier, last = plan.parts
        return replace(plan, parts=(*map(reach, earlier), reach(last, duplicates)))
    if isinstance(plan, p.Union):
        matter = duplicates
    inner, inside = getattr(plan, "inner", None), matter
    if isinstance(plan, (p.RollUp, p.SemiApply)):
        inside = isinstance(plan, p.RollUp) and plan.mode != "exists"
    return with_children(plan, lambda child: reach(child, inside if child is inner else matter))


def ignores_duplicates(plan: p.Plan) -> bool:
    """Whether a node gives the same for rows that come once as for rows that come again."""
    if isinstance(plan, p.Aggregation):
        return not any(map(heeds_duplicates, plan.aggregates)) and not tells_duplicates_apart(plan)
    return isinstance(plan, p.Distinct)


def _fits(plan: p.VariableExpand) -> bool:
    """Whether a search can find the ends, and is likely to do less than the enumeration."""
    if plan.relationship is not None or plan.pair_test or plan.mode is PathMode.ACYCLIC:
        return False
    if p.WALKED in free_variables(plan.test) or (plan.into and plan.mode is PathMode.WALK):
        return False
    if plan.ends_like_walks:
        return not plan.into or plan.maximum is None or plan.maximum > 1
    # Each relationship of the lower bound takes another round of searches.
    short = plan.maximum is not None and plan.maximum <= min(plan.minimum + 1, _SHORT_HOPS)
    return plan.minimum <= _MINIMUM_MAX and not short
