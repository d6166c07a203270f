"""Finds only the distinct end nodes of a chain of expansions, if duplicates do not matter.

``MATCH (a:User {id: $id})-[q]->(x)-[r]->(y)-[s]->(b) RETURN DISTINCT b``::

    Distinct b                            Distinct b
    Projection b                          Projection b
    Expand(All) (y)-[]->(b)               Expand(Ends) (a)-[]->()-[]->()-[]->(b)
    Expand(All) (x)-[r]->(y)              Filter a.id = $id
    Expand(All) (a)-[q]->(x)              NodeByLabelScan a:User {id: $id}
    Filter a.id = $id
    NodeByLabelScan a:User {id: $id}

This statement needs only a set of nodes. Plain expansions enumerate all walks, and there may be a
thousand walks to each node. ``ExpandEnds`` instead removes duplicate nodes after each hop. Its
operator explains why the result is exact.

A chain of ``Expand`` steps qualifies if its inner nodes and relationships are unused, except for
relationship uniqueness. Plain expansions are kept if there are few walks, or below a LIMIT, where
the first walks may be enough.

Among a million users, the rule makes ``MATCH (:User {id:
$id})-[:KNOWS]-()-[:KNOWS]-()-[:KNOWS]-()-[:KNOWS]-(b) RETURN count(DISTINCT b)`` five times as
fast.
"""

from dataclasses import replace

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.columns import read_for
from rayft.graph.cypher.algebra.effects import is_row_wise
from rayft.graph.cypher.algebra.properties import below_run
from rayft.graph.cypher.plan.walk import with_children
from rayft.graph.cypher.rules.paths.readers import ignores_duplicates
from rayft.graph.cypher.syntax.variables import Names

# The rule needs at least _HOPS_MIN hops, and _WALKS_MIN estimated walks per input row. Smaller
# chains have few duplicates to drop.
_HOPS_MIN = 3
_WALKS_MIN = 2_000  # tuning only; tests vary it from 0 to 16
_ROW_WISE = (p.Filter, p.Extend, p.Project, p.Prune)


def ends(plan: p.Plan, limited: bool = False) -> p.Plan:
    """Use ``ExpandEnds`` where possible. ``limited`` says that a LIMIT may stop the plan early."""
    limited = isinstance(plan, p.Limit) or (
        limited and isinstance(plan, (*_ROW_WISE, p.Distinct, p.Expand))
    )
    if ignores_duplicates(plan) and not limited:
        assert isinstance(plan, (p.Distinct, p.Aggregation))
        plan = replace(plan, input=_below(plan.input, read_for(plan, ())))
    return with_children(plan, lambda child: ends(child, limited))


def _below(plan: p.Plan, needed: Names) -> p.Plan:
    """Rewrite the expansions below a step that ignores duplicates and reads only ``needed``."""
    if isinstance(plan, _ROW_WISE) and is_row_wise(plan):
        kept = plan.names if isinstance(plan, p.Prune) else ()
        return replace(plan, input=_below(plan.input, needed | read_for(plan, kept)))
    return (_chain(plan, needed) or _sources_once(plan)) if isinstance(plan, p.Expand) else plan


def _sources_once(step: p.Expand) -> p.Plan:
    """Deduplicate an expansion's source nodes, if they are its only input column and may repeat."""
    rows = step.input
    if not isinstance(rows, p.Prune) or rows.names != (step.source,):
        return step
    producer, _ = below_run(rows.input, p.Filter)
    if not isinstance(producer, (p.Expand, p.RelationshipScan)) or step.rows < _WALKS_MIN:
        return step
    return replace(step, input=p.Distinct(rows, rows.names, rows=rows.rows))


def _chain(top: p.Expand, needed: Names) -> p.Plan | None:
    """Replace the chain of expansions that ends at ``top`` by ``ExpandEnds``, if it qualifies."""
    chain: list[p.Expand] = []
    step: p.Plan = top
    while isinstance(step, p.Expand) and step.target and not (step.into or step.names):
        continues_chain = not chain or (
            step.target == chain[0].source and step.target not in needed
        )
        if not continues_chain or step.relationship in needed:
            break
        chain.insert(0, step)
        step, _ = below_run(step.input, p.Prune)
    relationships = [step.relationship for step in chain]
    # ``ExpandEnds`` can keep the chain's relationships apart from each other, but not from others.
    if len(chain) < _HOPS_MIN or any({*step.distinct_from} - {*relationships} for step in chain):
        return None
    hops = [
        p.Hop(e.types, e.direction, tuple(map(relationships.index, e.distinct_from))) for e in chain
    ]
    assert top.target is not None
    expand_ends = p.ExpandEnds(
        chain[0].input, chain[0].source, top.target, tuple(hops), rows=top.rows
    )
    return expand_ends if top.rows >= _WALKS_MIN * expand_ends.input.rows else None
