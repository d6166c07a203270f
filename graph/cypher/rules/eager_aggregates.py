"""Aggregates that read only a branch of each row are taken in a subquery for that row.

``MATCH (u:User {id: $id})-[:KNOWS]->(f) MATCH (f)-[:KNOWS]->(g) RETURN u, f,
count(DISTINCT g.id) AS n``::

    EagerAggregation u, f, count(DISTINCT g.id) AS n     EagerAggregation u, f, max(anon) AS n
    Expand(All) (f)-[:KNOWS]->(g)                        Filter anon > 0
    Expand(All) (u)-[:KNOWS]->(f)                        Apply sees f
    Filter u.id = $id                                      EagerAggregation count(DISTINCT ...
    NodeByLabelScan u:User {id: $id}                       Expand(All) (f)-[:KNOWS]->(g)
                                                         Expand(All) (u)-[:KNOWS]->(f)
                                                         Filter u.id = $id
                                                         NodeByLabelScan u:User {id: $id}

``memoize.py`` then runs it once for each node (eager aggregation; Yan, Larson 1995). Counts, minima
and maxima of several branches can be merged. Sums, averages and counts of distinct values need all
rows of a group to have the same branch, so the branch's nodes must be among the keys.
"""

from __future__ import annotations

from dataclasses import replace

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.columns import argument_names, bound_by
from rayft.graph.cypher.algebra.effects import is_random, writes
from rayft.graph.cypher.algebra.properties import key_of
from rayft.graph.cypher.plan.walk import chain_of, stacked, walk
from rayft.graph.cypher.syntax import Binary, Literal, Variable
from rayft.graph.cypher.syntax.variables import free_variables
from rayft.graph.values.vector import Kind

__all__ = ["eager_aggregates"]

# A branch must have so many rows for each of so many input rows.
_FAN_OUT_MIN, _ROWS_MIN = 16, 16


def eager_aggregates(plan: p.Plan) -> p.Plan:
    """An aggregation in two steps, around the last branch that multiplies its rows."""
    if not isinstance(plan, p.Aggregation) or not plan.aggregates or not plan.keys:
        return plan
    chain = chain_of(plan.input)
    for at, step in reversed([*enumerate(chain)]):
        if not isinstance(step, (p.Expand, p.Filter, p.Optional, p.Prune)):
            break
        rows = step.input.rows
        is_wide = rows >= _ROWS_MIN and plan.input.rows >= _FAN_OUT_MIN * rows
        if is_wide and isinstance(step, (p.Expand, p.Optional)):
            return _in_two_steps(plan, step.input, chain[at:]) or plan
    return plan


def _in_two_steps(plan: p.Aggregation, below: p.Plan, branch: list[p.Plan]) -> p.Plan | None:
    bound = frozenset[str]().union(*map(bound_by, branch))
    if bound & free_variables(plan.keys) or not free_variables(plan.aggregates) <= bound:
        return None
    each = [replace(step, rows=step.rows / max(below.rows, 1.0)) for step in branch]
    items = (*plan.aggregates, p.AggregateItem("", "count", (), False))
    own = tuple(replace(item, name=f"{p.HIDDEN}eager{at}") for at, item in enumerate(items))
    inner = p.Aggregation(stacked(each, p.Argument()), (), own)
    seen, key = argument_names(inner, ()), key_of(below)
    if len(seen) != 1 or (key is not None and key <= seen) or is_random(plan) or writes(plan):
        return None
    # Two equal keys, such as 1 and 1.0, may differ. A column from which a step goes out has nodes.
    sources = {step.source for step in walk(inner) if isinstance(step, p.Expand)}
    is_same = seen <= sources and Variable(*seen) in dict(plan.keys).values()
    merged = []
    for item, part in zip(plan.aggregates, own, strict=False):
        if (function := _merging(item, is_same)) is None:
            return None
        merged.append(p.AggregateItem(item.name, function, (Variable(part.name),), False))
    names = tuple((item.name, int(Kind.OBJECT)) for item in own)
    row = f"{p.HIDDEN}row eager {len(walk(inner))}"  # any such subquery within it is smaller
    joined = p.Apply(below, inner, row, tuple(seen), names, rows=below.rows)
    matched = p.Filter(joined, Binary(">", Variable(own[-1].name), Literal(0)), rows=below.rows)
    return replace(plan, input=matched, aggregates=tuple(merged))


def _merging(item: p.AggregateItem, is_same: bool) -> str | None:
    """The aggregate of the branches' results. ``is_same``: those of a group are all the same."""
    if item.function in ("max", "min"):
        return item.function
    if not item.distinct and (item.function == "count" or (item.function == "sum" and is_same)):
        return "sum"
    return "max" if is_same and item.function in ("avg", "count", "sum") else None
