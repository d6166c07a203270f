"""Finds only the best paths for ORDER BY length or cost with LIMIT, or for a single ``min``.

The later steps stay unchanged, so they still compute the costs and sort by them. The expansion only
omits the paths that cannot be among the first rows. To know when it has enough paths, it tests them
with a copy of the later steps that may drop rows.

``readers`` are the steps above the expansion, the lowest first (``readers.py``). A *fold* is a
value that is accumulated along a path, such as its length or cost.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.columns import PROJECTIONS, bound_by, read_for
from rayft.graph.cypher.algebra.effects import asserts, is_random_step
from rayft.graph.cypher.algebra.properties import drops_no_rows, is_single, sorts
from rayft.graph.cypher.algebra.types import call
from rayft.graph.cypher.plan.walk import own_parts, stacked
from rayft.graph.cypher.rules.paths.needs import wanted_of
from rayft.graph.cypher.rules.paths.readers import Exit, needed_below, until_consumer
from rayft.graph.cypher.rules.paths.uses import PathUses
from rayft.graph.cypher.rules.reversed_patterns import turned
from rayft.graph.cypher.rules.top import rows_wanted
from rayft.graph.cypher.syntax.variables import free_variables

_FILTERS = (p.Filter, p.SemiApply)
# Up to this maximum length, a lazy listing soon finds the first paths to a target.
_LISTED_HOPS_MAX = 8  # tuning only; tests vary it from 0 to 4


def ranked(
    step: p.VariableExpand,
    readers: Sequence[p.Plan],
    fresh: Callable[[str], str],
    *,
    runs_once: bool,
) -> p.Plan | None:
    """Replace an expansion by a search for the best paths, if later steps need only those."""
    passed, top = until_consumer(_without_regrouping(step, readers) if runs_once else readers)
    # Treat a single ``min`` or ``max`` as ORDER BY with LIMIT 1.
    match top:
        case p.Aggregation(_, (), (p.AggregateItem(name, "max" | "min" as function, (value,)),)):
            passed.append(p.Extend(p.Argument(), ((name, value),)))
            top = p.Top(p.Argument(), ((name, function == "max"),), s.Literal(1), None)
    if not isinstance(top, p.Top) or (count := rows_wanted(top)) is None:
        return None
    # The steps up to the last one that may drop rows decide whether a path counts.
    dropping = [
        at for at, e in enumerate(passed) if not isinstance(e, Exit) and not drops_no_rows(e)
    ]
    filtering_steps = passed[: dropping[-1] + 1] if dropping else []
    if any(isinstance(each, (Exit, p.Recall)) for each in filtering_steps):
        return None
    if any(isinstance(each, (p.Repeat, p.VariableExpand)) for each in filtering_steps):
        # A later expansion may reject all of the best paths, and match only far worse ones.
        return None
    if any(is_random_step(each) or asserts(own_parts(each)) for each in passed):
        return None
    uses = PathUses(step, passed, fresh)
    if (order := _order_of(uses, top)) is None or order[0].operator not in ("+", "*"):
        return None
    fold, descending = order
    # With a second sort key, the paths that tie with the last one are needed, too.
    ties = len(top.items) > 1
    is_plain = (
        step.into and step.mode is None and step.relationship not in needed_below(filtering_steps)
    )
    if is_plain and (fold, descending, count, ties) == (p.PATH_LENGTH, False, s.Literal(1), False):
        return shortest(step)
    second = _second_sum(uses, top) if order == (p.PATH_LENGTH, False) else None
    end_filters = [] if step.into else filters_of_target(step, filtering_steps)
    is_decided = all(each in end_filters or drops_no_rows(each) for each in filtering_steps)
    return p.BestPaths(
        input=step.input,
        listing=replace(step, input=p.Argument()),
        ends=stacked(end_filters, p.Argument()) if end_filters else None,
        row=fresh(f"{p.HIDDEN}row"),
        accepts=None if is_decided else stacked(filtering_steps, p.Argument()),
        fold=fold,
        descending=descending,
        count=count,
        ties=ties if second is None else len(top.items) > 2,
        second=second,
        rows=step.rows,
    )


def first_paths(
    step: p.VariableExpand, readers: Sequence[p.Plan], fresh: Callable[[str], str]
) -> p.Plan | None:
    """For a LIMIT without ORDER BY and a bound target, search for the shortest paths.

    Plain enumeration would try a huge number of shorter paths before it reaches a distant target.
    """
    passed, limit = until_consumer(readers)
    if not isinstance(limit, p.Limit) or limit.limit is None or not step.into or step.minimum > 1:
        return None
    if step.maximum is not None and step.maximum <= _LISTED_HOPS_MAX:
        return None
    steps = [each for each in passed if not isinstance(each, Exit)]
    if any(not drops_no_rows(each) or sorts(each) or asserts(own_parts(each)) for each in steps):
        return None
    name = fresh(f"{p.HIDDEN}length")
    lengths = p.Extend(step, ((name, call("size", s.Variable(str(step.relationship)))),))
    top = p.Top(lengths, ((name, False),), limit.limit, limit.skip)
    method = ranked(step, [lengths, top], fresh, runs_once=False)
    if not isinstance(method, p.BestPaths):
        return method
    # ``BestPaths`` compares the paths of several input rows, but a LIMIT prefers the first rows.
    return replace(method, page_size=limit.limit) if is_single(step.input) else None


def _order_of(uses: PathUses, top: p.Top) -> tuple[p.PathFold, bool] | None:
    """Return the first sort key as a path value (such as a cost), and whether it descends."""
    name, descending = top.items[0]
    key = uses.values.get(s.Variable(name))
    if key is None or (len(top.items) > 1 and not isinstance(key, s.Variable)):
        # The key must be traceable. With more sort keys, it must be the path value itself, because
        # a function of that value could create additional ties.
        return None
    best = p.Wanted.GREATEST if descending else p.Wanted.LEAST
    match wanted_of(key, best, frozenset(uses.folds)):
        case [(column, wanted)] if wanted is not p.Wanted.EACH:
            if (wanted is p.Wanted.GREATEST) == descending or uses.folds[column] == p.PATH_LENGTH:
                return uses.folds[column], wanted is p.Wanted.GREATEST
    return None


def _second_sum(uses: PathUses, top: p.Top) -> p.PathFold | None:
    """Return the second sort key as a ``PathFold``, if it is an ascending sum along the path."""
    # Each sort key is a pair (column, whether it is descending).
    if len(top.items) < 2 or top.items[1][1]:
        return None
    key = uses.values.get(s.Variable(top.items[1][0]))
    fold = uses.folds.get(key.name) if isinstance(key, s.Variable) else None
    return fold if fold is not None and fold.operator == "+" else None


def shortest(step: p.VariableExpand) -> p.ShortestPath:
    """Convert an expansion into a search for one shortest path to each target (``SHORTEST 1``)."""
    bound = (step.into, True) if step.reverse else (True, step.into)
    step = turned(step) if step.reverse else step
    return p.ShortestPath(
        step.input,
        step.source,
        step.target,
        step.relationship,
        None,
        step.types,
        step.direction,
        step.minimum,
        step.maximum,
        test=step.test,
        remainder=step.remainder,
        distinct_from=step.distinct_from,
        count=s.Literal(1),
        bound=bound,
        rows=step.input.rows if step.into else step.rows,
    )


def as_expansion(search: p.ShortestPath, relationships: str) -> p.VariableExpand | None:
    """Express a search for all shortest paths between two bound nodes as an expansion."""
    if search.weight is not None or search.minimum > 1 or search.count not in (None, s.Literal(1)):
        return None
    if not search.every or not all(search.bound) or p.WALKED in free_variables(search.test):
        return None
    return p.VariableExpand(
        search.input,
        search.source,
        relationships,
        search.target,
        search.types,
        search.direction,
        search.minimum,
        search.maximum,
        into=True,
        test=search.test,
        remainder=search.remainder,
        distinct_from=search.distinct_from,
        longest=search.longest,
        only_shortest=True,
        selected=search.count,
        rows=search.rows,
    )


def filters_of_target(step: p.VariableExpand, readers: Sequence[p.Plan]) -> list[p.Plan]:
    """Return the later filters that read only the expansion's input columns and target node."""
    later_columns = {str(step.relationship)}
    filters = list[p.Plan]()
    for each in readers:
        if isinstance(each, PROJECTIONS):
            break
        if isinstance(each, _FILTERS) and later_columns.isdisjoint(read_for(each, ())):
            filters.append(each)
        later_columns |= bound_by(each)
    return filters


def _without_regrouping(step: p.VariableExpand, readers: Sequence[p.Plan]) -> Sequence[p.Plan]:
    """Rewrite ``UNWIND relationships(p) AS r WITH p, sum(r.km)`` as a ``reduce`` over the path."""
    passed, consumer = until_consumer(readers)
    match passed, consumer:
        case (
            [*earlier, p.BuildPath() as path, p.Unwind(_, source, element)],
            p.Aggregation(_, keys, (p.AggregateItem(name, "sum", (term,), False),)),
        ):
            whole = s.Variable(path.variable)
            lists = call("nodes", whole), call("relationships", whole)
            parts = {whole, *map(s.Variable, path.nodes)}
            is_once = all(type(e) in _FILTERS for e in earlier)
            if (
                is_once
                and step.minimum
                and source in lists
                and {whole} <= {*dict(keys).values()} <= parts
            ):
                total = f"{p.HIDDEN}total"
                zero = s.Literal(0)
                body = s.Binary("+", s.Variable(total), call("coalesce", term, zero))
                items = (*keys, (name, s.Reduce(total, zero, element, source, body)))
                return [*earlier, path, p.Project(path, items), *readers[len(passed) + 1 :]]
    return readers
