"""Lets an ordered index scan skip the nodes that a later pattern cannot match.

``MATCH (u:User) WITH collect(u)[0] AS u MATCH (p:Post) WHERE (u)-[*]->(p) RETURN p ORDER BY p.at
LIMIT 3``::

    Projection p                                Projection p
    Limit LIMIT 3                               Limit LIMIT 3
    Projection p                                Projection p
    SemiApply EXISTS { ... }                    SemiApply EXISTS { ... }
      VarLengthExpand(All) (p)<-...               VarLengthExpand(All) (p)<-...
      AsEntity u :: NODE                          AsEntity u :: NODE
    NodeIndexRange RANGE INDEX p:Post(at) ASC   NodeIndexRange RANGE INDEX p:Post(at) ASC, red...
    Projection anon[0] AS u                     Projection anon[0] AS u
    EagerAggregation collect(u) AS anon         EagerAggregation collect(u) AS anon
    NodeByLabelScan u:User                      NodeByLabelScan u:User

An ordered scan below a LIMIT is fast if many of its nodes match, and a search from the pattern's
other end is fast if few do. That depends on the node at the other end, which no estimate knows. So
this rule gives the scan *reducers* (``plan/reducers.py``), and the operator runs both methods side
by side (``operators/reducers.py``).

The rule reads the steps above the scan, as long as they treat each row on its own. It collects the
relationships and predicates that a row must match to get through them, also in EXISTS and CALL. A
reducer is the shortest chain of those relationships from a known node to the scanned one. It
ignores the rest of the pattern and the uniqueness of relationships, so it finds a superset of the
matching nodes. No step is removed. But if a chain is the whole pattern of an EXISTS, it
*decides* that EXISTS, which then need not search again.
"""

from collections import deque
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import islice
from typing import NamedTuple

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.columns import assigned_by, bound_by, read_for
from rayft.graph.cypher.algebra.effects import asserts, has_state, is_random, is_row_wise
from rayft.graph.cypher.plan.walk import split_chain, stacked, steps_of, walk, with_inner_plans
from rayft.graph.cypher.planner.context import Statistics
from rayft.graph.cypher.planner.matching.pattern_graph import flipped
from rayft.graph.cypher.syntax.trees import conjuncts, junction_operands
from rayft.graph.cypher.syntax.variables import (
    Names,
    all_of,
    descendants,
    free_variables,
    rename_variables,
)

# The limits on the steps that are read in each chain, and on the reducers of one scan. They keep
# planning linear in the size of the statement.
_STEPS_MAX = 32
_REDUCERS_MAX = 3
# The hop between a variable and its alias, which stays at the same node.
_SAME_NODE = p.ReducerHop((), s.Direction.OUT, 0, 0)


def semi_join_reducers(plan: p.Plan, statistics: Statistics) -> p.Plan:
    """Add reducers to the ordered index scans of nodes that a later pattern filters."""
    steps = walk(plan)
    if not any(map(_is_ordered_scan, steps)):
        return plan
    # A relationship of a deleted node can be followed from only one of its ends.
    if statistics.dangling or p.Delete in map(type, steps) or asserts(plan) or has_state(plan):
        return plan
    return _visit(plan)


def reducers_for(variable: str, above: Sequence[p.Step]) -> tuple[p.Reducer, ...]:
    """Return the reducers for a scan of ``variable`` below the steps ``above``, lowest first."""
    by_search: dict[p.Reducer, p.Reducer] = {}
    for reducer in _reducers(above, _Pattern(variable, frozenset((variable,)))):
        by_search.setdefault(_undecided(reducer), reducer)
    return tuple(islice(by_search.values(), _REDUCERS_MAX))


def _undecided(reducer: p.Reducer) -> p.Reducer:
    """Return the same searches, without their claims to decide an EXISTS."""
    return p.Reducer(tuple(replace(chain, decides=None) for chain in reducer.chains))


def _is_ordered_scan(step: p.Plan) -> bool:
    return isinstance(step, p.IndexRange) and step.ordered and step.entity == "node"


def _visit(plan: p.Plan) -> p.Plan:
    leaf, steps = split_chain(plan)
    for at, step in enumerate(steps):
        if isinstance(step, p.IndexRange) and _is_ordered_scan(step):
            steps[at] = replace(step, reducers=reducers_for(step.variable, steps[at + 1 :]))
        else:
            steps[at] = with_inner_plans(step, _visit)
    return stacked(steps, with_inner_plans(leaf, _visit))


class _Link(NamedTuple):
    """A hop between two variables. ``relationship`` names the variable of a single relationship."""

    source: str
    target: str
    hop: p.ReducerHop
    relationship: str | None = None

    def turned(self) -> _Link:
        hop = replace(self.hop, direction=flipped(self.hop.direction), reverse=not self.hop.reverse)
        return _Link(self.target, self.source, hop, self.relationship)


class _Route(NamedTuple):
    """The links that lead to the scanned variable, and the way to find the first one's source."""

    start: s.Binary | p.NodeLookup
    links: tuple[_Link, ...]


@dataclass(frozen=True)
class _Pattern:
    """The pattern that a row from the scan of the variable ``scanned`` must match.

    ``bound`` has the columns that the scan and the later steps assign, and ``read`` those that they
    read. A column that is read and not bound is *known*: it has its value before the scan.

    ``links``, ``tests`` and ``lookups`` are the relationships, predicates and index lookups that
    the steps so far require.
    """

    scanned: str
    bound: Names
    read: Names = frozenset()
    links: tuple[_Link, ...] = ()
    tests: tuple[s.Expression, ...] = ()
    lookups: tuple[p.IndexSeek, ...] = ()

    def with_step(self, step: p.Step) -> _Pattern:
        """Add what a step requires of a row, without looking into its inner plans."""
        read = self.read | read_for(step, bound_by(step))
        extended = replace(self, bound=self.bound | assigned_by(step), read=read)
        if isinstance(step, p.Filter):
            return replace(extended, tests=(*self.tests, *conjuncts(step.predicate)))
        if isinstance(step, p.IndexSeek) and step.entity == "node":
            return replace(extended, lookups=(*self.lookups, step))
        return replace(extended, links=(*self.links, *_links_of(step)))

    def route(self) -> _Route | None:
        """Return the route with the fewest links from a known node to the scanned one, if any."""
        links = [*self.links, *[link.turned() for link in self.links]]
        # A breadth-first search from the scanned variable. It maps each variable to the links that
        # lead from there to the scanned one.
        onward: dict[str, tuple[_Link, ...]] = {self.scanned: ()}
        pending = deque(onward)
        while pending:
            name = pending.popleft()
            if (start := self._start(name)) is not None:
                return _Route(start, onward[name])
            for link in links:
                if link.target == name and link.source not in onward:
                    onward[link.source] = (link, *onward[name])
                    pending.append(link.source)
        return None

    def chain(self, route: _Route) -> p.ReducerChain:
        """Convert a route to its form in a plan, with the predicates that its hops can test."""
        hops = tuple(self._hop(link, route.start) for link in route.links)
        return p.ReducerChain(route.start, hops)

    def exact_chain(self, inner: p.Plan) -> p.ReducerChain | None:
        """Return a chain that finds exactly the nodes for which an inner plan has a result."""
        leaf, steps = split_chain(inner)
        steps = [*_with_nested_patterns(steps)]
        if self.links or not isinstance(leaf, p.Argument) or len(steps) > _STEPS_MAX:
            return None
        combined = self
        for step in steps:
            if not _is_exact(step) or combined.is_rebound_by(step):
                return None
            combined = combined.with_step(step)
        # The route must include every relationship of the inner plan.
        route = combined.route()
        if route is None or not route.links or len(route.links) < len(combined.links):
            return None
        first, *later = [link.source for link in route.links]
        # A variable of the outer row has one node, so the chain must not try others for it.
        is_unique = any(seek.variable == first and seek.unique for seek in self.lookups)
        if not self.bound.isdisjoint(later) or (first in self.bound and not is_unique):
            return None
        # The only index lookup may be the one at which the route starts.
        looked_up = {seek.variable for seek in combined.lookups[len(self.lookups) :]}
        if is_unique:
            looked_up.add(first)
        if looked_up != ({first} if isinstance(route.start, p.NodeLookup) else set()):
            return None
        # The chain must also evaluate every predicate of the inner plan.
        tests = combined.tests[len(self.tests) :]
        tests_everything = all(combined._is_tested_on(test, route) for test in tests)
        tests_everything &= all(combined._is_known(link.hop.test) for link in route.links)
        return combined.chain(route) if tests_everything else None

    def is_rebound_by(self, step: p.Step) -> bool:
        """Whether a step gives a column a new meaning."""
        return not assigned_by(step).isdisjoint(self.bound | self.read)

    def _is_tested_on(self, test: s.Expression, route: _Route) -> bool:
        """Whether the chain of a route evaluates a predicate."""
        names = {name for link in route.links for name in (link.source, link.relationship)}
        return any(
            self._is_known(rename_variables(test, {name: p.STEP}))
            for name in free_variables(test)
            if name in names
        )

    def _start(self, name: str) -> s.Binary | p.NodeLookup | None:
        """Return a way to find all the nodes that a variable can have, before the scan."""
        if name not in self.bound:
            return s.Binary("IN", s.Variable(p.STEP), s.ListLiteral((s.Variable(name),)))
        for seek in self.lookups:
            if seek.variable == name and all(map(self._is_known, seek.values)):
                return p.NodeLookup(seek.label, seek.keys, seek.values)
        for test in self.tests:
            match test:
                case s.Binary("IN", s.Variable(member), nodes) if member == name:
                    if self._is_known(nodes):
                        return s.Binary("IN", s.Variable(p.STEP), nodes)
        return None

    def _hop(self, link: _Link, start: s.Binary | p.NodeLookup) -> p.ReducerHop:
        """Return a link's hop, with those of its predicates that can be tested before the scan."""
        tests = [test for test in conjuncts(link.hop.test) if self._is_known(test)]
        if link.relationship is not None:
            tests = self._tests_of(link.relationship, p.EDGE)
        source_tests = [test for test in self._tests_of(link.source, p.STEP) if test != start]
        return replace(link.hop, test=all_of(tests), source_test=all_of(source_tests))

    def _tests_of(self, name: str, column: str) -> list[s.Expression]:
        """Return the predicates on one variable and known columns, which read it as ``column``."""
        own = [test for test in self.tests if name in free_variables(test)]
        return [*filter(self._is_known, [rename_variables(test, {name: column}) for test in own])]

    def _is_known(self, value: s.Expression | None) -> bool:
        """Whether an expression can be evaluated before the scan, without any other effect."""
        names = free_variables(value) - {p.EDGE, p.FROM, p.STEP}
        is_caught = s.Fallback in map(type, descendants(value))
        is_available = names.isdisjoint(self.bound) and names.isdisjoint(p.STEP_COLUMNS)
        return is_available and not is_caught and not is_random(value)


def _with_nested_patterns(steps: Sequence[p.Step]) -> Iterator[p.Step]:
    """Yield the steps of an EXISTS, with those of each EXISTS that it requires in place of that.

    Both forms have a result for the same rows.
    """
    for step in steps:
        if isinstance(step, p.SemiApply) and not step.negated and step.timing is p.Timing.WRITTEN:
            leaf, inner_steps = split_chain(step.inner)
            if isinstance(leaf, p.Argument) and all(map(is_row_wise, inner_steps)):
                yield from _with_nested_patterns(inner_steps)
                continue
        yield step


def _is_exact(step: p.Step) -> bool:
    """Whether ``_Pattern.with_step`` records all that a step requires."""
    match step:
        case p.Expand():
            return not step.distinct_from and step.names is None and step.target is not None
        case p.VariableExpand():
            has_more = any((step.distinct_from, step.mode, step.longest, step.pair_test))
            return step.ends_like_walks and not has_more
        case p.IndexSeek():
            return step.entity == "node"
        case p.Apply():  # an access path only suggests nodes, which later filters test again
            return step.is_access_path
    return isinstance(step, p.Filter)


def _links_of(step: p.Step) -> list[_Link]:
    """Return the links that a step requires: its relationship, or one for each alias."""
    match step:
        case p.Expand(target=str(target)):
            hop = p.ReducerHop(step.types, step.direction, 1, 1)
            return [_Link(step.source, target, hop, step.relationship)]
        case p.VariableExpand():
            bounds = (min(step.minimum, 1), step.maximum)
            hop = p.ReducerHop(step.types, step.direction, *bounds, step.reverse, step.test)
            return [_Link(step.source, step.target, hop)]
        case p.Extend() | p.Project():
            aliases = [(name, value) for name, value in step.items if value != s.Variable(name)]
            return [_Link(v.name, name, _SAME_NODE) for name, v in aliases if type(v) is s.Variable]
    return []


def _reducers(steps: Sequence[p.Step], pattern: _Pattern) -> Iterator[p.Reducer]:
    """Yield reducers for the rows that pass ``steps``, which follow the steps of ``pattern``."""
    by_column: dict[s.Expression, p.Reducer | None] = {}  # for the columns that hold an EXISTS
    for step in islice(_inlined(steps), _STEPS_MAX):
        if not is_row_wise(step) or pattern.is_rebound_by(step):
            break
        match step:
            case p.SemiApply(negated=False):
                yield from _reducers_of_exists(step, pattern)
            case p.Apply(optional=False, unit=False):
                yield from _reducers_inside(step.inner, pattern)
            case p.RollUp(mode="exists"):
                by_column[s.Variable(step.name)] = next(_reducers_of_exists(step, pattern), None)
            # ``EXISTS { } OR EXISTS { }`` is a filter on the columns of two earlier ``RollUp``
            # steps.
            case p.Filter():
                branches = junction_operands(step.predicate, "OR")
                yield from _united([*map(by_column.get, branches)])
        pattern = pattern.with_step(step)
    if (route := pattern.route()) is not None:
        yield p.Reducer((pattern.chain(route),))


def _reducers_of_exists(step: p.SemiApply | p.RollUp, pattern: _Pattern) -> Iterator[p.Reducer]:
    """Yield reducers for the rows that pass an EXISTS: one that decides it, if there is one."""
    if (chain := pattern.exact_chain(step.inner)) is not None:
        yield p.Reducer((replace(chain, decides=step.row),))
    else:
        yield from _reducers_inside(step.inner, pattern)


def _inlined(steps: Sequence[p.Step]) -> Iterator[p.Step]:
    """Yield the steps, with those inside a ``KeepOrder`` in place of it."""
    for step in steps:
        yield from steps_of(step.inner) if isinstance(step, p.KeepOrder) else (step,)


def _reducers_inside(inner: p.Plan, pattern: _Pattern) -> Iterator[p.Reducer]:
    """Yield reducers for the rows for which an inner plan has a result."""
    leaf, steps = split_chain(inner)
    # An aggregation, for example, gives a row even if nothing matches.
    if not all(is_row_wise(step) or type(step) in (p.Distinct, p.Limit, p.Top) for step in steps):
        return
    if isinstance(leaf, p.Argument):
        # A nested EXISTS also reads the variables of the inner plan, so no chain decides it.
        yield from map(_undecided, _reducers([*_with_nested_patterns(steps)], pattern))
    elif isinstance(leaf, p.Union):
        yield from _united([next(_reducers_inside(part, pattern), None) for part in leaf.parts])


def _united(alternatives: list[p.Reducer | None]) -> Iterator[p.Reducer]:
    """Yield the reducer for an OR, unless one of its branches has none."""
    if all(alternatives):
        yield p.Reducer(tuple(chain for one in alternatives if one for chain in one.chains))
