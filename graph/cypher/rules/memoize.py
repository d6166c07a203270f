"""Caches the results of expensive steps, keyed by the few input columns that they read.

``MATCH (u:User {id: $id})-[:KNOWS]->(f) OPTIONAL MATCH (f)-[:WROTE]->(p) WHERE p.at > 3 RETURN
p``::

    Projection p                        Projection p
    Optional p                          Memoize f
      Filter p.at > 3                     Optional p
      Expand(All) (f)-[:WROTE]->(p)         Filter p.at > 3
    Expand(All) (u)-[:KNOWS]->(f)           Expand(All) (f)-[:WROTE]->(p)
    Filter u.id = $id                   Expand(All) (u)-[:KNOWS]->(f)
    NodeByLabelScan u:User {id: $id}    Filter u.id = $id
                                        NodeByLabelScan u:User {id: $id}

This is a dependent join over the distinct values of its arguments (Neumann, Kemper 2015). The
cached steps are called a *branch*. A branch begins with a subquery, an OPTIONAL MATCH, a pattern
expression or an expansion, and includes the following steps that need no other input columns. It
must not write or be random, and it must process far more rows than it returns. Its arguments must
not be a unique key of the input, or they would never repeat.

A predicate that compares the branch's output with other input columns stays outside the cache. For
an equality, the cached rows are hashed by the compared value, so that each input row meets only its
matches.

Without the cache, the time of ``MATCH (p:Person)-[:IN]->(c) CALL (c) { MATCH (c)<-[:IN]-(o) RETURN
o ORDER BY o.id DESC LIMIT 1 } RETURN sum(o.id)`` grows with the square of the people in a city.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import count

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.columns import (
    PROJECTIONS,
    assigned_by,
    bound_by,
    read_for,
    wanted_inside,
)
from rayft.graph.cypher.algebra.effects import is_random_step, is_write
from rayft.graph.cypher.algebra.failures import predicate_can_fail
from rayft.graph.cypher.algebra.properties import Key, key_behind, work_of
from rayft.graph.cypher.plan.walk import chain_of, is_recheck, split_chain, stacked
from rayft.graph.cypher.planner.access_paths.conditions import equal_sides
from rayft.graph.cypher.planner.context import Statistics
from rayft.graph.cypher.planner.logical.pushdown import is_simple
from rayft.graph.cypher.planner.matching.estimates import SIDES
from rayft.graph.cypher.rules.reversed_patterns import turned
from rayft.graph.cypher.syntax import Binary, Expression, Variable
from rayft.graph.cypher.syntax.kinds import NODE
from rayft.graph.cypher.syntax.variables import Names, free_variables

# In a graph with fewer nodes and relationships than this, no step is slow enough for caching.
_ENTITIES_MIN = 2_000  # tuning only; tests vary it from 0 to 16
# To be cached, steps must process at least _WORK_MIN rows per input row, and at least _GAIN_MIN
# rows per output row.
_WORK_MIN = 8.0  # tuning only; tests vary it from 0 to 2
_GAIN_MIN = 3.0  # tuning only; tests vary it from 0 to 2
# The first cached step must process at least this many rows per input row. After a cheaper
# step, it is better to cache by the node that the step reaches, which repeats more often.
_FIRST_WORK_MIN = 2.0  # tuning only; tests vary it from 0 to 2
# The cost of a row of a search, relative to a row of an expansion.
_SEARCH_WORK = 4.0
# Under EXISTS or LIMIT, steps with more output rows than this are not cached, because stopping
# early is faster than computing all rows for the cache.
_FEW_ROWS = 16.0
# Nodes up to this mean degree are treated as having a single relationship.
_ONE_DEGREE_MAX = 1.5  # tuning only; tests vary it from 1e6 to 1
# The maximum number of steps in a branch.
_STEPS_MAX = 16
_JOINS = (p.Apply, p.Optional, p.RollUp, p.SemiApply)
_SEARCHES = (p.ExpandEnds, p.Repeat, p.ShortestPath, p.VariableExpand)
# The kinds of step with which a branch can begin.
_FIRST = (*_JOINS, *_SEARCHES, p.Expand, p.IndexRange, p.IndexSeek)


def memoize(plan: p.Plan, names: Sequence[str], statistics: Statistics) -> p.Plan:
    """Wrap a ``Memoize`` around the steps worth caching. ``names`` are the result's columns."""
    if statistics.nodes + statistics.relationships < _ENTITIES_MIN:
        return plan
    return _MemoizeRule(statistics, count(1)).visit(plan, frozenset(names), frozenset())


@dataclass(frozen=True)
class _ChainPrefix:
    """A candidate for caching: the first ``length`` steps of a chain.

    Attributes:
        keys: the input columns by which the results are cached.
        inside: the cached steps.
        outside: the predicates that run after the cache, because they read other input columns.
        bound: the columns that the cached steps bind.
        equal: the two sides of an ``outside`` equality, by which the cached rows are hashed. The
            first reads the input row, and the second the cached row.
        work: the estimated number of rows that are processed for each input row.
        rows: the estimated number of output rows for each input row.
    """

    keys: Names
    length: int = 0
    inside: tuple[p.Step, ...] = ()
    outside: tuple[Expression, ...] = ()
    bound: Names = frozenset()
    equal: tuple[Expression, Expression] | None = None
    work: float = 0.0
    rows: float = 1.0
    # Whether an ``outside`` predicate may protect later steps from rows that would raise an error.
    is_guarded: bool = False

    def with_step(self, step: p.Step, share: float) -> _ChainPrefix:
        """Add a step to the cached ones. ``share`` is its number of output rows per input row."""
        return replace(
            self,
            inside=(*self.inside, step),
            bound=self.bound | bound_by(step),
            work=self.work + self.rows * _work(step),
            rows=self.rows * share,
        )

    def with_test(self, test: Expression, share: float) -> _ChainPrefix:
        """Add a predicate that runs after the cache. An equality may become its hash key."""
        branch = replace(self, outside=(*self.outside, test), is_guarded=True)
        if _is_safe(test) and not self.equal:
            for left, right in equal_sides(test):
                is_apart = not free_variables(left) & self.bound
                # One side reads no cached column. The other reads some, and nothing else.
                if is_apart and set() < free_variables(right) <= self.bound:
                    work = self.work + self.rows
                    rows = self.rows * share
                    return replace(branch, equal=(left, right), work=work, rows=rows)
        return branch


def _is_safe(test: Expression) -> bool:
    """Whether a predicate is simple, and cannot fail provided that its variables are entities."""
    types = dict.fromkeys(free_variables(test), NODE)
    return is_simple(test) and not predicate_can_fail(test, types)


def _share(step: p.Step) -> float:
    """Estimate a step's output rows per input row."""
    return float(step.rows / step.input.rows) if step.input.rows else 1.0


def _work(step: p.Step) -> float:
    """Estimate how many rows a step processes per input row."""
    if isinstance(step, _JOINS):
        tested = sum(each.input.rows for each in chain_of(step.inner) if type(each) is p.Filter)
        return float(work_of(step.inner) + tested)
    if isinstance(step, _SEARCHES):
        return max(_SEARCH_WORK * _share(step), _WORK_MIN)
    return 0.0 if isinstance(step, p.Prune) else max(_share(step), 1.0)


@dataclass(frozen=True)
class _MemoizeRule:
    """Applies the rule. ``stops_early`` says that the plan runs under an EXISTS or a LIMIT."""

    statistics: Statistics
    numbers: Iterator[int]
    stops_early: bool = False

    def visit(
        self, plan: p.Plan, needed: Names, key: Key, constants: Names = frozenset()
    ) -> p.Plan:
        """Insert ``Memoize`` steps. ``key`` is a unique key over all input rows of the plan.

        ``constants`` are the columns that have one value in all rows.
        """
        rebuilt, chain = split_chain(plan)
        if isinstance(rebuilt, p.Union):
            parts = (self.visit(part, bound_by(rebuilt), key) for part in rebuilt.parts)
            rebuilt = replace(rebuilt, parts=tuple(parts))
        branch_starts = [at for at, step in enumerate(chain) if isinstance(step, _FIRST)]
        is_inner = key != frozenset()
        key = key if isinstance(rebuilt, p.Argument) else None
        # The columns that hold one relationship, as opposed to a list of them.
        singles = frozenset[str]()
        at = 0
        # Rebuild the chain from the bottom, by one cached branch or one other step at a time.
        while branch_starts and at <= branch_starts[-1]:
            branch = self._branch(chain[at : at + _STEPS_MAX], key, constants, singles)
            taken = chain[at : at + (branch.length if branch else 1)]
            at += len(taken)
            if branch is None:
                rebuilt = stacked([self._visit_inside(taken[0], key, constants)], rebuilt)
            else:
                rebuilt = self._memoized(
                    rebuilt, branch, _needed_below(chain[at:], needed), taken[-1]
                )
            # Update what is known about the rows after these steps.
            for step in taken:
                is_unknown = is_inner and isinstance(step, PROJECTIONS)
                key = None if is_unknown else key_behind(key, step, constants)
                assigned = assigned_by(step)
                constants = constants | assigned if key == frozenset() else constants - assigned
                is_link = isinstance(step, (p.Expand, p.RelationshipScan))
                singles = singles | assigned if is_link else singles - assigned
        return stacked(chain[at:], rebuilt)

    def _visit_inside(self, step: p.Step, key: Key, constants: Names) -> p.Step:
        """Apply the rule to the inner plan of a step that is not cached itself."""
        if not isinstance(step, _JOINS):
            return step
        is_test = isinstance(step, p.SemiApply) or (
            isinstance(step, p.RollUp) and step.mode == "exists"
        )
        rule = replace(self, stops_early=is_test or p.Limit in map(type, chain_of(step.inner)))
        inner = rule.visit(step.inner, wanted_inside(step, frozenset()), key, constants)
        return step if inner is step.inner else replace(step, inner=inner)

    def _branch(
        self, chain: Sequence[p.Step], key: Key, constants: Names, singles: Names
    ) -> _ChainPrefix | None:
        """Return the prefix of ``chain`` that gains most from caching, if any gains enough."""
        first = chain[0]
        if key == frozenset() or not isinstance(first, _FIRST) or _work(first) < _FIRST_WORK_MIN:
            return None
        keys = read_for(first, bound_by(first))
        # Relationship uniqueness is tested after the cache (``_longer``), so it needs no key.
        keys -= singles.intersection(first.distinct_from if isinstance(first, p.Expand) else ())
        if not keys or (key is not None and key <= keys):
            return None
        branch = _ChainPrefix(keys)
        candidates = []
        for step in chain:
            if (longer := self._longer(branch, step, constants, singles)) is None:
                break
            branch = replace(longer, length=branch.length + 1)
            better_stopped_early = self.stops_early and branch.rows > _FEW_ROWS
            if branch.work >= max(_WORK_MIN, _GAIN_MIN * branch.rows) and not better_stopped_early:
                candidates.append(branch)
        return min(candidates, key=lambda each: each.rows / (each.work or 1.0), default=None)

    def _longer(
        self, branch: _ChainPrefix, step: p.Step, constants: Names, singles: Names
    ) -> _ChainPrefix | None:
        """Extend the cached steps by ``step``. Return None if it cannot be included."""
        if not isinstance(step, (*_FIRST, p.Filter, p.Prune)):
            return None
        if isinstance(step, p.VariableExpand) and step.pooled:
            return None
        if (
            is_write(step)
            or is_random_step(step)
            or is_recheck(step)
            or bound_by(step) & branch.keys
        ):
            return None
        # A predicate that was moved after the cache no longer protects the steps that followed it.
        # So only a step that cannot fail may be cached after that.
        is_safe = isinstance(step, p.Prune)
        if isinstance(step, p.Filter) and branch.is_guarded:
            is_early = step.timing is p.Timing.EARLY
            is_safe = is_simple(step.predicate) if is_early else _is_safe(step.predicate)
        if branch.is_guarded and not is_safe:
            return None
        # That a relationship differs from those of the input row is tested after the cache.
        singles -= branch.bound
        if isinstance(step, p.Expand) and (
            earlier_relationships := singles.intersection(step.distinct_from)
        ):
            relationship = step.relationship or self._fresh("r")
            tests = [
                Binary("<>", Variable(relationship), Variable(other))
                for other in sorted(earlier_relationships)
            ]
            inside = tuple(name for name in step.distinct_from if name not in earlier_relationships)
            step = replace(step, relationship=relationship, distinct_from=inside)
            branch = replace(branch, outside=(*branch.outside, *tests))
        # The input columns that the step reads besides the keys. Constant ones can join the keys.
        foreign = read_for(step, bound_by(step)) - branch.bound - branch.keys
        if foreign <= constants:
            return replace(branch, keys=branch.keys | foreign).with_step(step, _share(step))
        if isinstance(step, p.Filter) and step.timing is p.Timing.WRITTEN:
            return branch.with_test(step.predicate, _share(step))
        return self._closed(branch, step, foreign) if isinstance(step, p.Expand) else None

    def _closed(self, branch: _ChainPrefix, step: p.Expand, foreign: Names) -> _ChainPrefix | None:
        """Include an expansion that leads back to a node of the input row, if its degree is near 1.

        The expansion is cached with a free end, and an equality outside compares that end with the
        node.
        """
        step = turned(step) if step.source in foreign else step
        if not step.into or foreign != {step.target} or step.source not in branch.bound:
            return None
        if self.statistics.degree(None, step.types, SIDES[step.direction]) > _ONE_DEGREE_MAX:
            return None
        end = self._fresh("n")
        onward = replace(step, target=end, into=False)
        same = Binary("=", Variable(*foreign), Variable(end))
        return branch.with_step(onward, 1.0).with_test(same, _share(step))

    def _memoized(self, below: p.Plan, branch: _ChainPrefix, needed: Names, last: p.Plan) -> p.Plan:
        """Put a ``Memoize`` for ``branch``, and the filters that follow it, on top of ``below``.

        ``needed`` are the columns that later steps read, and ``last`` is the last replaced step.
        """
        tested = free_variables(branch.outside) & branch.bound
        names = (needed & branch.bound) | tested
        inside = [
            replace(step, names=(*step.names, *sorted(tested))) if type(step) is p.Prune else step
            for step in branch.inside
        ]
        # Look for nested caches. Passing the first step's arguments as the unique key keeps that
        # step from being cached again, even if later steps also read constant columns.
        first_arguments = read_for(inside[0], bound_by(inside[0]))
        inner = self.visit(
            stacked(inside, p.Argument(rows=below.rows)),
            names,
            first_arguments,
            branch.keys - first_arguments,
        )
        keys = tuple(sorted(branch.keys))
        added = tuple(sorted(names))
        row = self._fresh("row")
        rows = last.rows
        plan: p.Plan = p.Memoize(below, inner, row, keys, added, branch.equal, rows=rows)
        for test in branch.outside:
            plan = p.Filter(plan, test, rows=rows)
        return plan

    def _fresh(self, word: str) -> str:
        return f"{p.HIDDEN}{word}_memo{next(self.numbers)}"


def _needed_below(chain: Sequence[p.Plan], needed: Names) -> Names:
    """Return the input columns that the steps of ``chain`` need in order to output ``needed``."""
    for step in reversed(chain):
        needed = read_for(step, needed | bound_by(step))
    return needed
