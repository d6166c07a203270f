"""Finds the Cartesian products of a plan that deserve a notification."""

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.properties import below_run
from rayft.graph.cypher.plan.walk import walk


def multiplies(plan: p.Plan) -> bool:
    """Whether a plan has a Cartesian product in which neither side is a simple lookup."""
    products = (step for step in walk(plan) if isinstance(step, p.Cartesian))
    return any(not (_single(step.input) or _single(step.right)) for step in products)


def _single(plan: p.Plan) -> bool:
    """Whether one side of a product is just a lookup by index or id, or the plan's argument."""
    plan, _ = below_run(plan, p.Filter, p.Prune, p.Project)
    return isinstance(plan, (p.Argument, p.IndexSeek, p.IdSeek))
