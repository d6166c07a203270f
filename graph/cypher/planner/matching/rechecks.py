"""Defers the errors of predicates that are evaluated before their pattern is fully matched.

In ``MATCH (:Payment)<--(o:Order) WHERE o.total / o.items > 1`` the planner may begin with the
orders. The division then meets orders without a payment, which must not cause an error. So a
filter, lookup or join whose predicate can raise an error is marked ``EARLY``. After an error, an
early filter keeps the row, and an early lookup or join pairs it with all candidates. When the
pattern is complete, a ``RECHECK`` tests each of these predicates again, in the written order, and
raises the error.

A recheck evaluates nothing until an early step has failed (``operators/deferred_errors.py``).

An early step also gets the *remainder*, the unmatched rest of its pattern (``remainders.py``). A
lookup or join uses it to drop a failed row that cannot match anyway. Some steps cannot keep a
failed row, and rely on the remainder alone: a path search, a scan by dynamic labels, and a lookup
by ``row.key``.

Assertions and random predicates also rely on the remainder, because a recheck would evaluate them
twice. An assertion fails even if a later clause would drop the row. A filter before a long pattern
with a repetition uses the remainder, too, so that its columns can be dropped early.

A *guard* is a remainder on a step that has no recheck. A *copy* is a predicate that pushdown has
copied from a later clause. That clause tests it again, so the copy never raises an error.
"""

from collections import ChainMap
from collections.abc import Callable, Iterable
from copy import copy
from dataclasses import replace
from typing import cast

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.effects import asserts, is_random
from rayft.graph.cypher.algebra.failures import can_fail, predicate_can_fail
from rayft.graph.cypher.algebra.types import (
    is_constant,
    pattern_types,
)
from rayft.graph.cypher.plan.walk import stacked, steps_of
from rayft.graph.cypher.planner.access_paths.disjunctions import union_of
from rayft.graph.cypher.planner.access_paths.indexes import AccessPath
from rayft.graph.cypher.planner.context import Patterns, PlannerContext, Scope
from rayft.graph.cypher.planner.labels import named_by
from rayft.graph.cypher.planner.matching.pattern_graph import Edge, Predicate
from rayft.graph.cypher.planner.matching.remainders import (
    PatternRemainder,
    StepConditions,
    Unmatched,
    compared_value,
    evaluating,
    is_repeatable,
    step_conditions,
)
from rayft.graph.cypher.syntax.variables import Names, free_variables, has_pattern
from rayft.graph.supervision import EXPRESSION_WORK, count_work

# The plan for the rest of a pattern may itself raise an error, and need another such plan. This is
# the maximum depth of that recursion.
_DEPTH_MAX = 3


class Rechecks:
    """Creates the steps of a pattern that defer errors, and the final steps that raise them."""

    def __init__(self, context: PlannerContext, outer: Scope) -> None:
        self._context = context
        self._outer = outer
        self._types = ChainMap({}, cast("dict[str, str]", context.types_of(outer)))
        # The predicates in their written order, without the copies.
        self._written: list[s.Expression] = []
        self._clause_start = 0  # the index in ``_written`` of the current clause's first predicate
        self._copies: dict[int, s.Expression] = {}  # by their ``id()``
        # Maps the ``id()`` of each predicate to the form that all remainders share.
        self._shared: dict[int, Predicate] = {}
        # Maps the ``id()`` of each predicate with deferred errors to the step that tests it again.
        self._pending: dict[int, p.Filter | p.SemiApply] = {}

    def add_patterns(self, patterns: Patterns) -> None:
        """Record the start of a MATCH clause, and the types of its variables."""
        self._types.update(pattern_types(patterns))
        self._clause_start = len(self._written)

    def add_variable(self, name: str, kind: str) -> None:
        """Declare a variable that the planner has made for an unnamed part of a pattern."""
        self._types.setdefault(name, kind)

    def add_predicate(self, test: s.Expression, *, is_copy: bool) -> None:
        """Record a predicate in written order. ``is_copy`` says that a later clause retests it."""
        if is_copy:
            self._copies[id(test)] = test
        else:
            self._written.append(test)

    def filter(self, plan: p.Plan, test: s.Expression, scope: Scope, rows: float) -> p.Plan:
        """Add a filter to ``plan``, deferring its errors if needed. ``rows`` is its estimate."""
        if not self._is_deferred([test]):
            return p.Filter(*self._context.lift(plan, test, scope), rows=rows)
        step: p.Filter | p.SemiApply
        if has_pattern(test):
            with self._context.for_each_row(plan):
                step = self._semi_join(test, scope)
            self._pending[id(test)] = step
        else:
            step = p.Filter(plan, test)
            self._add_recheck(test, self._failing_part(test))
        return replace(step, input=plan, timing=p.Timing.EARLY, rows=rows)

    def needs_guard(self, test: s.Expression) -> bool:
        """Whether a predicate needs ``guarded_filter``.

        It does if it cannot be evaluated twice, and the join order decides which rows it sees.
        """
        if type(test) is s.HasLabels or is_repeatable(test):
            return False
        if self._is_copy(test) or free_variables(test) <= self._outer.keys():
            return False
        return not asserts(test) or test not in self._written[: self._clause_start]

    def may_guard(self, test: s.Expression) -> bool:
        """Whether a predicate would get a recheck, which ``guarded_filter`` can replace."""
        return self._is_deferred([test]) and not has_pattern(test) and not self._is_copy(test)

    def guarded_filter(self, step: p.Filter, state: Unmatched) -> p.Filter:
        """Make a filter raise errors only for rows that match the rest of the pattern."""
        return replace(step, remainder=self._remainder(state))

    def is_last(self, test: s.Expression) -> bool:
        """Whether the pattern's final predicate may raise errors at once, without a recheck."""
        return self._pending.keys() <= {id(test)} and not self._is_copy(test)

    def lookup(
        self, path: AccessPath, label: str | None, unmatched: Callable[[], Unmatched]
    ) -> AccessPath:
        """Make an access path defer its errors, if it can fail. Its nodes must have ``label``."""
        leaf = path.leaf
        answered = (*path.consumed, *path.implied)
        if isinstance(leaf, (p.DynamicLabelScan, p.DynamicTypeScan)):
            values = dict(leaf.values if isinstance(leaf, p.DynamicLabelScan) else ()).values()
            guard = self.dynamic_guard(path.variable, leaf.names, unmatched(), *values)
            return replace(path, leaf=replace(leaf, remainder=guard))
        if not (fallible := [test for test in answered if predicate_can_fail(test, self._types)]):
            return path
        state = unmatched()
        # ``is_last``: no other predicate, edge or node remains that could reject a row whose lookup
        # failed. The first candidate for that row then raises the error.
        is_last = len(state.graph.predicates) <= len(answered) and not self._pending
        is_last = is_last and not state.graph.edges and len({*state.graph.nodes} - state.bound) < 2
        # Without a recheck, the lookup raises its errors itself, under a guard if it needs one.
        if not self._is_deferred(self._computed(fallible)):
            first, *others = steps_of(leaf)
            if is_last or not isinstance(first, p.FallibleStep):
                return path
            first = replace(first, remainder=self._field_guard(fallible, state))
            return replace(path, leaf=stacked(others, first))
        remainder = None if is_last else self._remainder(state.without(fallible))
        # A plain lookup can defer its errors itself.
        if isinstance(leaf, p.LOOKUPS) and isinstance(leaf.input, p.Argument):
            tests = [test for test in path.consumed if not isinstance(test, s.HasLabels)]
            is_alone = len(tests) == 1 and not path.implied
            for test in tests:
                self._add_recheck(test, self._failing_part(test) if is_alone else test)
            return replace(path, leaf=replace(leaf, timing=p.Timing.EARLY, remainder=remainder))
        # Any other access path goes into an ``AccessUnion``, which falls back to a label scan.
        union = leaf if isinstance(leaf, p.AccessUnion) else union_of([path]).leaf
        assert isinstance(union, p.AccessUnion)
        for test in path.consumed:
            if not isinstance(test, s.HasLabels) or test.labels != (label,):
                self._add_recheck(test, test)
        union = replace(union, timing=p.Timing.EARLY, fallback_label=label, remainder=remainder)
        return replace(path, leaf=union)

    def join(
        self, join: p.HashJoin, equalities: list[s.Expression], state: Unmatched
    ) -> p.HashJoin:
        """Make a hash join defer its errors, if one of its equalities can fail."""
        fallible = [test for test in equalities if predicate_can_fail(test, self._types)]
        if not self._is_deferred(self._computed(fallible)):
            return replace(join, remainder=self._field_guard(fallible, state))
        remainder = self._remainder(state.without(fallible))
        for test in equalities:
            self._add_recheck(test, test)
        return replace(join, timing=p.Timing.EARLY, remainder=remainder)

    def search(self, edge: Edge, unmatched: Callable[[], Unmatched]) -> PatternRemainder | None:
        """Return the rest of the pattern after a variable-length edge, if a step test can fail."""
        steps = step_conditions(edge, self._types)
        return steps and self._remainder(unmatched(), steps=steps)

    def guard(
        self, keys: Iterable[s.Expression], state: Unmatched, labels: s.Expression | None = None
    ) -> PatternRemainder | None:
        """Return the rest of the pattern for a step whose ``keys`` or ``labels`` can fail.

        The step has no recheck. It raises an error only if the rest of the pattern has a match.
        """
        fallible = tuple(key for key in keys if can_fail(key, self._types))
        if not (fallible or labels) or is_random(fallible) or asserts((fallible, labels)):
            return None
        return self._remainder(state, keys=fallible, labels=labels)

    def dynamic_guard(
        self, variable: str, names: s.Expression, state: Unmatched, *values: s.Expression
    ) -> PatternRemainder | None:
        """Like ``guard``, for a step with dynamic labels or types that looks up ``values``."""
        fallible = [value for value in values if can_fail(value, self._types)]
        state = state.without(
            test
            for test in state.graph.about(variable)
            if named_by(test, s.Variable(variable)) or compared_value(test, self._types) in fallible
        )
        # ``@names`` accepts any values, so only its arguments can fail.
        if isinstance(names, s.FunctionCall) and names.name == "@names":
            return self.guard((*names.arguments, *values), state)
        # An invalid constant name always fails, unless another start could have found no rows.
        has_other_start = bool(state.graph.edges and state.graph.predicates)
        is_guarded = has_other_start or bool(free_variables(names))
        return self.guard(values, state, names if is_guarded else None)

    def may_raise(self, test: s.Expression) -> bool:
        """Whether a step that raises errors at once may evaluate this predicate.

        A pushed-down copy of a later clause's predicate must never raise an error.
        """
        return not self._is_copy(test) or not predicate_can_fail(test, self._types)

    def completed(self, plan: p.Plan) -> p.Plan:
        """Add the pending rechecks on top of a finished pattern's plan, in their written order."""
        places = {id(test): place for place, test in enumerate(self._written)}
        for key in sorted(self._pending, key=lambda key: places.get(key, len(places))):
            if key not in self._copies:
                step = self._pending[key]
                plan = replace(step, input=plan, timing=p.Timing.RECHECK, rows=plan.rows)
        return plan

    def _field_guard(self, tests: list[s.Expression], state: Unmatched) -> PatternRemainder | None:
        """Return a guard for the tests of the form ``n.id = row.id``, or None if there are none."""
        fields = [compared_value(test, self._types) for test in tests if self._reads_field(test)]
        return self.guard(filter(None, fields), state.without(tests)) if fields else None

    def _remainder(
        self,
        state: Unmatched,
        *,
        steps: StepConditions | None = None,
        keys: tuple[s.Expression, ...] = (),
        labels: s.Expression | None = None,
    ) -> PatternRemainder | None:
        """Build a remainder from a copy of ``state``; None if remainders are nested too deeply."""
        if state.depth >= _DEPTH_MAX:
            return None
        # Include the predicates with deferred errors, since the rows may not really satisfy them.
        pending = [test for test in self._written if id(test) in self._pending]
        tests = [
            self._shared.get(id(test)) or self._share(test, free_variables(test) & state.names)
            for test in pending
        ]
        for each in state.graph.predicates:
            test = each.expression
            if (each.tested or id(test) in self._copies) and predicate_can_fail(test, self._types):
                # Ignore errors here, since a step test or a later clause has the same predicate.
                tests.append(Predicate(s.Fallback(test, otherwise=True), each.variables))
            else:
                tests.append(self._shared.get(id(test)) or self._share(test, each.variables))
        count_work(len(tests) * EXPRESSION_WORK)
        graph = replace(state.graph, edges=[*map(copy, state.graph.edges)], predicates=tests)
        unmatched = state._replace(graph=graph)
        return PatternRemainder(self._context, unmatched, steps=steps, keys=keys, labels=labels)

    def _share(self, test: s.Expression, names: Names) -> Predicate:
        """Return the one ``Predicate`` for ``test`` that all remainders of the pattern use."""
        return self._shared.setdefault(id(test), Predicate(test, names))

    def _add_recheck(self, test: s.Expression, evaluated: s.Expression) -> None:
        """Record that ``test`` has deferred errors, which a filter on ``evaluated`` will raise."""
        self._pending[id(test)] = p.Filter(p.Argument(), evaluated)

    def _is_copy(self, test: s.Expression) -> bool:
        return id(test) in self._copies

    def _is_deferred(self, tests: list[s.Expression]) -> bool:
        """Whether to defer the errors of these predicates: one can fail, and all may run twice."""
        if not any(predicate_can_fail(test, self._types) for test in tests):
            return False
        return is_repeatable(tuple(tests))

    def _computed(self, tests: Iterable[s.Expression]) -> list[s.Expression]:
        """The predicates of a lookup or join, without those of the form ``n.id = row.id``.

        ``row.id`` fails only if ``row`` is not a map, which is too rare to justify a recheck.
        """
        return [test for test in tests if self._is_copy(test) or not self._reads_field(test)]

    def _reads_field(self, test: s.Expression) -> bool:
        """Whether a test compares with a property of an outer variable, as ``n.id = row.id``."""
        match compared_value(test, self._types):
            case s.Property(s.Variable(name)):
                return name in self._outer
        return False

    def _failing_part(self, test: s.Expression) -> s.Expression:
        """Return the predicate for the recheck of ``test``: a cheaper one with the same errors.

        ``n.day > date($day)`` fails for all rows or for none, so its recheck needs no column.
        """
        value = compared_value(test, self._types)
        if value is None or not is_constant(value) or self._context.has_deleted:
            return test
        return evaluating(value)

    def _semi_join(self, test: s.Expression, scope: Scope) -> p.SemiApply:
        """Plan a predicate and its subqueries as one step, which can catch all their errors."""
        inner, lifted = self._context.lift(p.Argument(), test, scope)
        # A bare EXISTS or NOT EXISTS needs no boolean column.
        match inner:
            case p.RollUp(p.Argument(), rows, row, name, "exists"):
                column = s.Variable(name)
                if lifted in (column, s.Unary("NOT", column)):
                    return p.SemiApply(p.Argument(), rows, row, negated=lifted != column)
        return p.SemiApply(p.Argument(), p.Filter(inner, lifted), self._context.fresh("row"))
