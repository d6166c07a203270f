"""Finds the Cartesian products of a plan that deserve a notification."""

from __future__ import annotations

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.properties import below_run
from rayft.graph.cypher.plan.walk import walk

__all__ = ["multiplies"]


def multiplies(plan: p.Plan) -> bool:
    """Whether a plan combines all rows of one part with all of another, and neither is one node."""
    products = (step for step in walk(plan) if isinstance(step, p.Cartesian))
    return any(not (_single(step.input) or _single(step.right)) for step in products)


def _single(plan: p.Plan) -> bool:
    """Whether a part finds its rows through an index or an id, or has none of its own."""
    plan, _ = below_run(plan, p.Filter, p.Prune, p.Project)
    return isinstance(plan, (p.Argument, p.IndexSeek, p.IdSeek))
