"""A short expansion of variable length as one plan for each length, for ``count_matches.py``.

The rows of ``(a)-[*1..2]->(b)`` are those of ``(a)-->(b)`` and those of ``(a)-->()-->(b)``. The
steps around the expansion run once for each length, so they must be scans, expansions and filters.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.effects import is_random
from rayft.graph.cypher.plan.walk import split_chain, stacked

__all__ = ["unrolled"]

# The terms that keep the relationships of a longer chain apart are too many.
_HOPS_MAX = 3
# With fewer paths from each node, as in a tree, listing them takes no longer.
_PATHS_MIN = 16
_AROUND: tuple[type, ...] = (p.AllNodesScan, p.IndexSeek, p.NodeLabelScan, p.RelationshipScan)
_AROUND += (p.Expand, p.Filter, p.Project, p.Prune)


def unrolled(plan: p.Plan, fresh: Callable[[str], str]) -> list[p.Plan]:
    """Plans that together give the rows of ``plan``, the shortest first; maybe none."""
    leaf, chain = split_chain(plan)
    if not isinstance(leaf, p.Argument):
        return []
    others = [at for at, step in enumerate(chain) if type(step) not in _AROUND]
    if len(others) != 1 or not isinstance(step := chain[others[0]], p.VariableExpand):
        return []
    if step.maximum is None or not 0 < step.minimum <= step.maximum <= _HOPS_MAX:
        return []
    is_special = step.test or step.pair_test or step.longest or step.mode or step.reach or step.into
    if is_special or step.relationship or step.length or is_random(plan):
        return []
    paths = step.rows / max(step.input.rows, 1.0)
    plans: list[p.Plan] = []
    below, source, used = step.input, step.source, step.distinct_from
    for length in range(1, step.maximum + 1) if paths >= _PATHS_MIN else ():
        rows = step.input.rows * paths ** (length / step.maximum)
        hop = p.Expand(
            below, source, None, step.target, step.types, step.direction, False, used, rows=rows
        )
        if length >= step.minimum:
            plans.append(stacked(chain[others[0] + 1 :], hop))
        source, used = fresh("between"), (*used, fresh("hop"))
        below = replace(hop, relationship=used[-1], target=source)
    return plans
