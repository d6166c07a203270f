"""Replaces a variable-length expansion by a ``PathSummary``, which lists no paths.

``needs.py`` says which aggregates the statement needs, and ``methods.py`` tries this rewrite. Later
filters on the path's target move into the summary.

``readers`` are the steps above the expansion, the lowest first (``readers.py``).
"""

from collections.abc import Callable
from dataclasses import replace
from itertools import takewhile

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.columns import PROJECTIONS, bound_by, read_for
from rayft.graph.cypher.algebra.effects import asserts, is_random_step
from rayft.graph.cypher.algebra.properties import repeats_no_rows
from rayft.graph.cypher.plan.walk import (
    is_recheck,
    own_parts,
    stacked,
)
from rayft.graph.cypher.rules.paths.needs import PathNeeds, needs_of
from rayft.graph.cypher.rules.paths.readers import (
    Exit,
    ignores_duplicates,
    needed_below,
)
from rayft.graph.cypher.rules.paths.shapes import follows_paths, go_on
from rayft.graph.cypher.rules.paths.uses import PathUses, with_expressions
from rayft.graph.cypher.rules.reversed_patterns import turned
from rayft.graph.cypher.syntax.trees import substitute

# An expansion of at most _SHALLOW_HOPS hops has a reliable estimate. If that is below _PATHS_MIN
# paths per input row, as in a forest, the plain expansion with ``count_matches.py`` is faster.
_SHALLOW_HOPS = 10
_PATHS_MIN = 256  # tuning only; tests vary it from 0 to 16


def summarised(
    step: p.VariableExpand, readers: list[p.Plan], fresh: Callable[[str], str], *, is_search: bool
) -> tuple[p.PathSummary, list[p.Plan]] | None:
    """Return a ``PathSummary`` and the rewritten steps above it, or None if it would not help.

    ``is_search`` says that a reachability search for each row is a valid alternative.
    """
    is_shallow = step.maximum is not None and step.maximum <= _SHALLOW_HOPS
    if is_shallow and not step.into and step.rows < _PATHS_MIN * step.input.rows:
        return None
    if step.into and step.reverse and not is_search:
        step = turned(step)  # walk left to right, so that floats add up in the written order
    tests, readers = _tests_of_target(step, readers)
    uses = PathUses(step, readers, fresh)
    needs = needs_of(uses)
    if needs is None or not _can_summarise(step, needs) or not go_on(step, uses.avoiding):
        return None
    filters = takewhile(lambda each: isinstance(each, (p.Filter, p.SemiApply)), uses.bare)
    tested = needed_below([each for each in filters if not is_recheck(each)])
    if needs.step_lists and step.target in tested and not step.into:
        # Each row would be a single hop, which lacks the path targets that the filter tests.
        return None
    # A search for each row is better if the ends are read, unless rows can share their work.
    kept = needs.kept - {step.relationship}
    is_end_read = step.target in kept or step.into
    may_share = follows_paths(step) and bool(
        step.distinct_from if step.into else step.source not in kept
    )
    if is_search and is_end_read and not may_share:
        return None
    lengths = [each.name for each in needs.measures if each.fold == p.PATH_LENGTH]
    listing = replace(step, input=p.Argument(), length=min(lengths, default=None))
    summary = p.PathSummary(
        input=step.input,
        listing=replace(listing, reach=True, relationship=None) if is_search else listing,
        ends=stacked(tests, p.Argument()) if tests else None,
        row=fresh(f"{p.HIDDEN}row"),
        kept=tuple(sorted(kept)),
        measures=needs.measures,
        count=needs.count,
        step_lists=needs.step_lists,
        continued=needs.continued,
        rows=(tests or [step])[-1].rows,
    )
    return summary, needs.readers


def _can_summarise(step: p.VariableExpand, needs: PathNeeds) -> bool:
    """Whether a ``PathSummary`` can compute what is needed of this expansion."""
    if step.only_shortest:  # shortest paths form a DAG, even for an undirected pattern
        return not needs.continued
    is_each = any(measure.wanted is p.Wanted.EACH for measure in needs.measures)
    if is_each and step.cost_limit is not None:
        return False  # The plain expansion prunes paths at the cost limit, and a summary cannot.
    if step.direction is s.Direction.BOTH and step.mode is not s.PathMode.WALK:
        counts = needs.count or any(measure.is_total for measure in needs.measures)
        return step.minimum <= 1 and not (counts or needs.continued or is_each)
    return True


def _tests_of_target(
    step: p.VariableExpand, readers: list[p.Plan]
) -> tuple[list[p.Plan], list[p.Plan]]:
    """Split ``readers`` into the leading steps that only filter the path's target, and the rest."""
    path_columns = {str(step.relationship)}
    counts = not ignores_duplicates(readers[-1])
    tests: list[p.Plan] = []
    path_builders: list[p.Plan] = []
    best_split: tuple[list[p.Plan], list[p.Plan]] = [], readers
    for at, each in enumerate([] if step.into else readers[:-1]):
        if isinstance(each, (Exit, p.Recall, p.Sort, *PROJECTIONS)) or is_random_step(each):
            break
        if is_recheck(each):
            break
        # Of the steps that read the path, only those that merely build it can be skipped over.
        if path_columns & read_for(each, bound_by(each)):
            if not isinstance(each, (p.BuildPath, p.StepNodes)):
                break
            if isinstance(each, p.BuildPath) and each.acyclic:
                break
            path_columns |= bound_by(each)
            path_builders.append(each)
            continue
        if (counts and not repeats_no_rows(each)) or asserts(own_parts(each)):
            break
        tests.append(each)
        rest = [*path_builders, *readers[at + 1 :]]
        read = needed_below(rest).union(*[read_for(e, bound_by(e)) for e in path_builders])
        # The split is valid here only if no remaining step reads a column that the tests bind.
        if all(read.isdisjoint(bound_by(test)) for test in tests):
            best_split = [*tests], rest
    return best_split


def fused(readers: list[p.Plan]) -> list[p.Plan]:
    """Inline the last projection into the aggregation above it.

    Each aggregate then has its own copy of a path value such as the cost.
    """
    match readers:
        case [*earlier, p.Project(_, items) as last, p.Aggregation() as consumer]:
            computed = {name for name, value in items if not isinstance(value, s.Variable)}
            if computed <= read_for(consumer, ()) and not is_random_step(last):
                values: dict[s.Expression, s.Expression] = {s.Variable(n): e for n, e in items}
                merged = with_expressions(consumer, lambda value: substitute(value, values))
                return [*earlier, merged]
    return readers
