"""Replaces a variable-length expansion by a reachability search if only its end nodes matter.

A search visits each node once, whereas the number of paths can be exponential. ``methods.py`` tries
this rewrite, and ``operators/paths/reach.py`` runs the search.
"""

from dataclasses import replace

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.effects import is_random_step
from rayft.graph.cypher.algebra.properties import sorts
from rayft.graph.cypher.plan.walk import (
    chain_of,
    walk,
)
from rayft.graph.cypher.rules.paths.needs import PathNeeds
from rayft.graph.cypher.rules.paths.readers import (
    Exit,
    ignores_duplicates,
    needed_below,
    until_consumer,
    until_reduced,
)
from rayft.graph.cypher.rules.paths.shapes import (
    cycle_test,
    follows_paths,
    is_alike,
    without_arrival,
)

# A search is used only if the pattern's minimum length is at most this, as in ``*16..``. The search
# recurses once for each hop of the minimum length.
_MINIMUM_MAX = 16


def searched(step: p.VariableExpand, needs: PathNeeds, readers: list[p.Plan]) -> p.Plan | None:
    """Replace an expansion by a reachability search, if that suffices and is likely faster."""
    if not needs.is_reachability or not _search_pays(step):
        return None
    length = needs.measures[0].name if needs.measures else None
    step = without_arrival(step)
    is_row_independent = is_alike(step) and not step.distinct_from
    has_any_length = (step.minimum, step.maximum, step.longest, length) == (1, None, None, None)
    step = replace(step, relationship=None, end_test=None, reach=True, length=length)
    tests_cycle = step.source == step.target and is_row_independent and has_any_length
    below = step.input
    # For ``(a)-[*]->(a)``, the ``OnCycle`` below already decides, with the search as its fallback.
    if tests_cycle and isinstance(below, p.OnCycle) and below == cycle_test(step, below.input):
        return replace(below, search=replace(step, input=p.Argument()))
    # One search can serve all input rows if later steps need only the reached nodes.
    pooled = (
        is_row_independent
        and step.ends_like_walks
        and not step.into
        and needs.kept <= {step.target}
    )
    shows_order = p.Limit in map(type, readers) and any(map(sorts, walk(step.input)))
    return replace(
        step, pooled=pooled and (step.input.rows > 1 or follows_paths(step)) and not shows_order
    )


def first_match(step: p.VariableExpand, readers: list[p.Plan]) -> p.Plan | None:
    """Use a reachability search below LIMIT 1, where the number of paths is irrelevant."""
    _, limit = until_consumer(readers)
    if not isinstance(limit, p.Limit) or limit.limit != s.Literal(1) or limit.skip is not None:
        return None
    if not step.ends_like_walks or not _search_pays(step):
        return None
    ends = [at for at, each in enumerate(readers) if isinstance(each, (Exit, p.Project))]
    if not ends or not isinstance(last := readers[ends[0]], p.Project):
        return None
    if step.relationship in needed_below(readers[: ends[0] + 1], frozenset(dict(last.items))):
        return None
    return replace(step, relationship=None, end_test=None, reach=True)


def _search_pays(step: p.VariableExpand) -> bool:
    """Whether a reachability search can replace the expansion, and is likely to be faster."""
    if step.only_shortest:
        return False
    if step.mode is s.PathMode.ACYCLIC or (step.into and step.mode is s.PathMode.WALK):
        return False
    if step.ends_like_walks:
        return not step.into or step.maximum is None or step.maximum > 1
    # Each hop of the minimum length costs another round of searches.
    is_short = step.is_short and (step.maximum or 0) <= step.minimum + 1
    return step.minimum <= _MINIMUM_MAX and not is_short


def searches_each_row(search: p.Plan) -> bool:
    """Whether a search runs once per row, where a ``PathSummary`` could serve all rows at once."""
    if not isinstance(search, p.VariableExpand) or search.pooled:
        return False
    return search.minimum <= 1 and search.ends_like_walks


def needs_only_ends(step: p.Repeat, readers: list[p.Plan]) -> bool:
    """Whether a quantified path of one or two relationships can expand each node only once.

    If the relationships are directed and have different types, each can be used only at the node
    where its repetition begins or ends. So a walk that repeats none of those nodes repeats no
    relationship.
    """
    passed, consumer = until_reduced(readers)
    if consumer is None or not ignores_duplicates(consumer) or is_random_step(step):
        return False
    if step.minimum > 1 or step.maximum is not None or step.mode is not None:
        return False
    if needed_below([*passed, consumer]) & {step.relationships, *step.lists}:
        return False
    links = [each for each in chain_of(step.inner) if isinstance(each, p.Expand)]
    if len(links) != len(step.steps) or any(each.direction is s.Direction.BOTH for each in links):
        return False
    match [{*each.types} for each in links]:
        case [first, second]:
            return bool(first and second) and first.isdisjoint(second)
    return len(links) == 1
