"""Decides whether to count the paths of a pattern like ``-[*1..3]->`` separately per length."""

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.columns import bound_by
from rayft.graph.cypher.plan.walk import steps_of

# Below this many paths per node, as in a tree, listing them is as fast as counting them.
_PATHS_MIN = 16  # tuning only; tests vary it from 0 to 4
# Below this total number of matches, the fixed cost of counting each length does not pay.
_ROWS_MIN = 6_000  # tuning only; tests vary it from 0 to 16


def has_many_paths(listing: p.Plan, runs: float) -> bool:
    """Whether a plan that lists paths for ``runs`` outer rows is worth replacing by counts."""
    steps = steps_of(listing)
    repeated = [step for step in steps if isinstance(step, (p.Repeat, p.VariableExpand))]
    if not any(step.rows >= _PATHS_MIN * max(step.input.rows, 1.0) for step in repeated):
        return False
    # Joins after a variable-length expansion can be counted without unrolling it. Their rows
    # matter here only if relationship uniqueness makes them depend on each path.
    path_columns = frozenset[str]().union(*map(bound_by, repeated))
    joins_depend_on_paths = any(
        isinstance(step, p.Expand) and path_columns & {*step.distinct_from} for step in steps
    )
    return (
        runs * max(step.rows for step in (steps if joins_depend_on_paths else repeated))
        >= _ROWS_MIN
    )
