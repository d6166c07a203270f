"""Handles further cases in which a sort by length needs only the shortest paths (``ranking.py``).

The steps above the expansion stay unchanged. The expansion omits the paths that cannot sort first.

``readers`` are those steps, the lowest first. ``until_consumer`` splits them at the first one that
does not handle each row independently (``readers.py``).
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from itertools import pairwise

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.columns import assigned_by, bound_by, read_for, value_below
from rayft.graph.cypher.algebra.effects import asserts, is_random_step
from rayft.graph.cypher.algebra.properties import is_single, keeps_order
from rayft.graph.cypher.algebra.types import call
from rayft.graph.cypher.plan.walk import own_parts, stacked
from rayft.graph.cypher.rules.paths.ranking import filters_of_target, shortest
from rayft.graph.cypher.rules.paths.readers import Exit, outer_rows, until_consumer
from rayft.graph.cypher.rules.paths.shapes import follows_paths, partner_of
from rayft.graph.cypher.rules.top import rows_wanted
from rayft.graph.cypher.syntax.trees import substitute
from rayft.graph.cypher.syntax.variables import free_variables

_FILTERS = (p.Filter, p.SemiApply)
# The maximum number of source nodes for which to search. Each source needs its own search, which
# costs as much as listing hundreds of paths in a batch.
_SOURCES_MAX = 8  # tuning only; tests vary it from 64 to 1


class _PathColumns:
    """Tracks, through projections, the columns that depend on the given lists of relationships.

    ``_parts`` maps each path or list column to the relationship lists that it consists of.
    ``_lengths`` maps each length column to the lists whose sizes it adds up.
    """

    def __init__(self, *lists: str) -> None:
        self.names = {*lists}
        self._parts: dict[str, tuple[str, ...]] = {name: (name,) for name in lists}
        self._lengths: dict[str, tuple[str, ...]] = {}

    def follow(self, step: p.Plan) -> bool:
        """Update the tracked columns for the next step of the plan.

        Returns False if the step might keep some paths to a node and drop others to the same node.
        """
        if not isinstance(step, (p.BuildPath, p.Extend, p.Project, *_FILTERS)):
            return False
        if is_random_step(step) or asserts(own_parts(step)):
            return False
        if isinstance(step, p.BuildPath):
            self.names.add(step.variable)
            self._parts[step.variable] = step.relationships
            return not step.acyclic
        if isinstance(step, _FILTERS):
            return self.names.isdisjoint(read_for(step, ()))
        dependent = {name for name, value in step.items if self.names & free_variables(value)}
        lengths = {name: self.length_of(value) for name, value in step.items}
        self._parts |= {name: self._parts_of(value) for name, value in step.items}
        self._lengths |= lengths
        self.names = (self.names - assigned_by(step)) | dependent
        return True

    def _parts_of(self, value: s.Expression) -> tuple[str, ...]:
        return self._parts.get(value.name, ()) if isinstance(value, s.Variable) else ()

    def length_of(self, value: s.Expression) -> tuple[str, ...]:
        """If an expression is a sum of sizes of relationship lists, return those lists, else ()."""
        match value:
            case s.Variable(name):
                return self._lengths.get(name, ())
            case s.FunctionCall("length" | "size", (whole,)):
                return self._parts_of(whole)
            case s.Binary("+", left, right):
                first = self.length_of(left)
                second = self.length_of(right)
                return first + second if first and second else ()
        return ()

    def is_never_null(self, value: s.Expression) -> bool:
        """Whether a value is known not to be null, so that ``collect`` does not skip it."""
        match value:
            case s.FunctionCall("nodes" | "relationships", (whole,)) | s.ListComprehension(
                _, whole
            ):
                return self.is_never_null(whole)
            case s.ListLiteral() | s.MapLiteral():
                return True
        return bool(self._parts_of(value) or self.length_of(value))


def nearest_meetings(
    step: p.VariableExpand, readers: Sequence[p.Plan], fresh: Callable[[str], str]
) -> p.BestPaths | None:
    """Plan ``p = (a)-[*]->(x)<-[*]-(b)`` with ``ORDER BY length(p) LIMIT`` as ``BestPaths``.

    The result replaces ``step``, the first of the two expansions.
    """
    passed, top = until_consumer(readers)
    second = next((each for each in passed if isinstance(each, p.VariableExpand)), None)
    if second is None or (partner := partner_of(step, second)) is None:
        return None
    lists = str(step.relationship), str(second.relationship)
    columns = _PathColumns(*lists)
    if not all(columns.follow(each) for each in passed if each is not second):
        return None
    match top:
        case p.Aggregation(_, (), (p.AggregateItem(_, "min", (key,)),)):
            count: s.Expression | None = s.Literal(1)
        case p.Top(_, ((name, False), *_)):
            key = s.Variable(name)
            count = rows_wanted(top)
        case _:
            return None
    end_filters = filters_of_target(step, passed)
    # The sort key must be the total length of the two expansions.
    if count is None or sorted(columns.length_of(key)) != sorted(lists):
        return None
    # Each filter in between must test only the meeting node and the input rows.
    if len(end_filters) < sum(isinstance(each, _FILTERS) for each in passed):
        return None
    if any(partner in bound_by(each) for each in passed[: passed.index(second)]):
        return None
    return p.BestPaths(
        input=step.input,
        listing=replace(step, input=p.Argument()),
        ends=stacked(end_filters, p.Argument()) if end_filters else None,
        row=fresh(f"{p.HIDDEN}row"),
        accepts=None,
        fold=p.PATH_LENGTH,
        descending=False,
        count=count,
        ties=isinstance(top, p.Top) and len(top.items) > 1,
        partner=(s.Variable(partner), second.minimum),
        rows=step.rows,
    )


def first_passing_path(step: p.VariableExpand, readers: Sequence[p.Plan]) -> p.ShortestPath | None:
    """Replace an expansion that feeds LIMIT 1 by a search for one shortest path per end node.

    This is valid only if the filters in between read the end nodes, and not the path.
    """
    passed, limit = until_consumer(readers)
    if not isinstance(limit, p.Limit) or (limit.limit, limit.skip) != (s.Literal(1), None):
        return None
    if step.mode is not None or step.minimum > 1 or step.maximum is not None:
        return None
    has_filter = any(isinstance(each, _FILTERS) for each in passed)
    columns = _PathColumns(str(step.relationship))
    return shortest(step) if has_filter and all(map(columns.follow, passed)) else None


def shortest_of_groups(step: p.VariableExpand, readers: Sequence[p.Plan]) -> p.ShortestPath | None:
    """Use a shortest-path search for ``ORDER BY length(p) WITH x, head(collect(p))``."""
    if step.mode is not None or step.minimum > 1:
        return None
    is_many = step.input.rows * outer_rows(readers) > _SOURCES_MAX or follows_paths(step)
    if is_many and not step.into:
        return None
    columns = _PathColumns(str(step.relationship))
    is_sorted = False
    for each, following in pairwise(readers):
        if isinstance(each, p.Sort):
            keys = [key for key in each.items if key[0] in columns.names]
            order = [(columns.length_of(s.Variable(name)), descending) for name, descending in keys]
            # The only sort key that depends on the path must be its length, ascending.
            is_sorted = order == [((step.relationship,), False)]
        elif isinstance(each, p.Aggregation):
            return shortest(step) if is_sorted and _takes_heads(each, following, columns) else None
        elif not columns.follow(each):
            break
    return None


def _takes_heads(groups: p.Aggregation, following: p.Plan, columns: _PathColumns) -> bool:
    """Whether all aggregates are lists, of which the next step reads only the first elements."""
    if not isinstance(following, p.Project) or columns.names & free_variables(groups.keys):
        return False
    heads: dict[s.Expression, s.Expression] = {}
    for item in groups.aggregates:
        if item.function != "collect" or not columns.is_never_null(item.arguments[0]):
            return False
        whole = s.Variable(item.name)
        heads |= dict.fromkeys((call("head", whole), s.Index(whole, s.Literal(0))), s.Literal(None))
    read = free_variables(tuple(substitute(value, heads) for _, value in following.items))
    is_plain = not is_random_step(groups) and not asserts(own_parts(groups))
    return is_plain and read.isdisjoint(item.name for item in groups.aggregates)


def with_presorted_top(step: p.ShortestPath, readers: list[p.Plan]) -> list[p.Plan]:
    """Mark a ``Top`` by distance as presorted: a search from one node finds near nodes first."""
    passed, top = until_consumer(readers)
    # ``top.items[0]`` is the first sort key, as (column, whether it is descending).
    if not isinstance(top, p.Top) or top.items[0][1] or Exit in map(type, readers):
        return readers
    if step.bound != (True, False) or step.every or not is_single(step.input):
        return readers
    if {p.WALKED, p.WEIGHT} & free_variables(step.test):
        return readers
    # Trace that key down to the search.
    key: s.Expression | None = s.Variable(top.items[0][0])
    for each in reversed(passed):
        if not isinstance(each, (p.Extend, p.Project, *_FILTERS)) or not keeps_order(each):
            return readers
        if is_random_step(each) or asserts(own_parts(each)):
            return readers
        if isinstance(key, s.Variable):
            key = value_below(each, key)
        elif free_variables(key) & assigned_by(each):
            return readers
    path, ids, total = (s.Variable(str(e)) for e in (step.path, step.relationship, step.total))
    ascending = (call("length", path), call("size", ids)) if step.weight is None else (total,)
    if key not in ascending:
        return readers
    return [*passed, replace(top, presorted=1), *readers[len(passed) + 1 :]]
