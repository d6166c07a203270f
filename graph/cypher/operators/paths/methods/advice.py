"""The advice that is added to a timeout or memory error during the enumeration of paths."""

from rayft.graph.cypher import plan as p

LISTING_ADVICE = (
    "The statement was listing every path of a variable-length pattern, and the number of paths can"
    " grow exponentially. If you need only their end nodes, write WITH DISTINCT directly after the"
    " MATCH, before any SET, DELETE, SEARCH or aggregate. For the best paths, use ORDER BY"
    " length(p) LIMIT 1 or SHORTEST 1. Otherwise, give the pattern a direction and a lower maximum"
    " length."
)


def lists_long_paths(plan: p.Plan) -> bool:
    """Whether a plan has to enumerate all paths of a pattern that may be long."""
    if isinstance(plan, (p.Repeat, p.VariableExpand)) and not plan.reach:
        return isinstance(plan, p.Repeat) or not plan.is_short or lists_long_paths(plan.input)
    below = (plan.input,) if isinstance(plan, (p.CommonEnds, p.PathMethod)) else p.children(plan)
    return any(map(lists_long_paths, below))
