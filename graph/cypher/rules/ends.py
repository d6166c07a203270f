"""Where duplicates do not matter, a pattern of several relationships only needs its ends.

``MATCH (a:User {id: $id})-[q]->(x)-[r]->(y)-[s]->(b) RETURN DISTINCT b``::

    Distinct b                            Distinct b
    Projection b                          Projection b
    Expand(All) (y)-[]->(b)               Expand(Ends) (a)-[]->()-[]->()-[]->(b)
    Expand(All) (x)-[r]->(y)              Filter a.id = $id
    Expand(All) (a)-[q]->(x)              NodeByLabelScan a:User {id: $id}
    Filter a.id = $id
    NodeByLabelScan a:User {id: $id}

The statement asks for a set of nodes. The operators of a pattern enumerate its walks, of which
there may be a thousand for each of these nodes; ``ExpandEnds`` keeps a node once for each hop
instead, and its operator says why that is exact.

A chain of ``Expand`` qualifies if nobody asks for what lies on the way: its inner nodes and its
relationships but for the rule that no relationship is used twice. Walks are better where they are
few, and below a LIMIT, since the first of them may be enough.

If nobody asks for the beginning of a variable-length pattern either, one search serves all rows.
"""

from __future__ import annotations

from dataclasses import replace

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.columns import read_for
from rayft.graph.cypher.algebra.effects import is_row_wise
from rayft.graph.cypher.plan.walk import with_children
from rayft.graph.cypher.rules.reach import ignores_duplicates
from rayft.graph.cypher.syntax.variables import Names, free_variables

__all__ = ["ends"]

# Shorter chains have few duplicates to drop, and so have those of fewer expected walks for a row.
_HOPS_MIN = 3
_WALKS_MIN = 2_000
_ROW_WISE = (p.Filter, p.Extend, p.Project, p.Prune)


def ends(plan: p.Plan, limited: bool = False) -> p.Plan:
    """The plan with ``ExpandEnds`` where it may be; ``limited``: few rows may be asked for."""
    limited = isinstance(plan, p.Limit) or (
        limited and isinstance(plan, (*_ROW_WISE, p.Distinct, p.Expand))
    )
    if ignores_duplicates(plan) and not limited:
        assert isinstance(plan, (p.Distinct, p.Aggregation))
        plan = replace(plan, input=_below(plan.input, read_for(plan, ())))
    return with_children(plan, lambda child: ends(child, limited))


def _below(plan: p.Plan, needed: Names) -> p.Plan:
    if isinstance(plan, _ROW_WISE) and is_row_wise(plan):
        return replace(
            plan, input=_below(plan.input, needed | read_for(plan, getattr(plan, "names", ())))
        )
    if isinstance(plan, p.VariableExpand) and _may_pool(plan, needed):
        return replace(plan, pooled=True)
    if not isinstance(plan, p.Expand):
        return plan
    chain = _chain(plan, needed)
    return _sources_once(plan) if chain is plan else chain


def _sources_once(step: p.Expand) -> p.Plan:
    """Expand each node once, if the rows have nothing else and an earlier step may repeat it."""
    rows = step.input
    if not isinstance(rows, p.Prune) or rows.names != (step.source,):
        return step
    found = rows.input
    while isinstance(found, p.Filter):
        found = found.input
    if not isinstance(found, (p.Expand, p.RelationshipScan)) or step.rows < _WALKS_MIN:
        return step
    return replace(step, input=p.Distinct(rows, rows.names, rows=rows.rows))


def _may_pool(step: p.VariableExpand, needed: Names) -> bool:
    """Whether one search from the nodes of all input rows gives all that is asked for."""
    if not step.reach or not step.ends_like_walks or step.into or step.distinct_from:
        return False
    if not free_variables(step.test) <= set(p.STEP_COLUMNS) or step.input.rows <= 1:
        return False
    return isinstance(step.input, p.Prune) and needed.isdisjoint(step.input.names)


def _chain(top: p.Expand, needed: Names) -> p.Plan:
    """The chain that ends with ``top`` as one node, if it is one and long enough."""
    chain: list[p.Expand] = []
    node: p.Plan = top
    while isinstance(node, p.Expand) and _fits(node, chain, needed):
        chain.append(node)
        node = node.input
        while isinstance(node, p.Prune) and isinstance(node.input, p.Expand):
            node = node.input
    chain.reverse()
    places = {step.relationship: place for place, step in enumerate(chain)}
    if len(chain) < _HOPS_MIN or any(set(step.distinct_from) - set(places) for step in chain):
        return top
    hops = tuple(
        p.Hop(step.types, step.direction, tuple(places[name] for name in step.distinct_from))
        for step in chain
    )
    assert top.target is not None
    begun = chain[0].input
    if top.rows < _WALKS_MIN * begun.rows:
        return top
    return p.ExpandEnds(begun, chain[0].source, top.target, hops, rows=top.rows)


def _fits(step: p.Expand, above: list[p.Expand], needed: Names) -> bool:
    if step.into or step.names is not None or step.target is None or step.relationship in needed:
        return False
    return not above or (step.target == above[-1].source and step.target not in needed)
