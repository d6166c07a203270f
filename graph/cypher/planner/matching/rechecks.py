"""A predicate that is evaluated early cannot raise an error.

In ``MATCH (:Payment)<--(o:Order) WHERE o.total / o.items > 1`` the planner may begin with the
orders. The division then meets orders without a payment, which the statement never asks about. So
a filter, lookup or join whose predicate can fail is marked ``EARLY``. It keeps a row for which it
fails, and a lookup or join gives such a row all candidates. When the pattern is complete, a
``RECHECK`` tests each of these predicates again, in the written order, and raises the error.

A recheck evaluates nothing until an early step has failed (``operators/deferred_errors.py``).

Assertions and random predicates are evaluated once, and raise their errors where they stand.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.effects import asserts, is_random_condition
from rayft.graph.cypher.algebra.failures import predicate_can_fail
from rayft.graph.cypher.algebra.types import (
    ENTITIES,
    is_constant,
    pattern_types,
)
from rayft.graph.cypher.planner.access_paths.conditions import readings
from rayft.graph.cypher.planner.access_paths.disjunctions import union_of
from rayft.graph.cypher.planner.access_paths.indexes import AccessPath
from rayft.graph.cypher.planner.context import Patterns, PlannerContext, Scope
from rayft.graph.cypher.syntax.variables import has_pattern

__all__ = ["Rechecks"]


class Rechecks:
    """Makes the early steps of one pattern, and keeps their rechecks until it is complete."""

    def __init__(self, context: PlannerContext, outer: Scope) -> None:
        self._context = context
        self._outer = outer
        self._types = {**context.types_of(outer)}
        self._written: list[s.Expression] = []
        self._copies: list[s.Expression] = []
        # By the identity of each predicate, the step that tests it again.
        self._pending: dict[int, p.Filter | p.SemiApply] = {}

    def add_patterns(self, patterns: Patterns) -> None:
        self._types |= pattern_types(patterns)

    def add_variable(self, name: str, kind: str) -> None:
        """Declare a variable that the planner has made for an unnamed part of a pattern."""
        self._types.setdefault(name, kind)

    def add_predicate(self, test: s.Expression, *, is_copy: bool) -> None:
        """Add the next written predicate. ``is_copy``: a later clause tests it again anyway."""
        (self._copies if is_copy else self._written).append(test)

    def filter(self, plan: p.Plan, test: s.Expression, scope: Scope, rows: float) -> p.Plan:
        """``plan`` with a filter that is expected to leave ``rows``."""
        if not self._is_deferred([test]):
            return p.Filter(*self._context.lift(plan, test, scope), rows=rows)
        step: p.Filter | p.SemiApply
        if has_pattern(test):
            step = self._semi_join(test, scope)
            self._pending[id(test)] = step
        else:
            step = p.Filter(plan, test)
            self._add_recheck(test, self._failing_part(test))
        return replace(step, input=plan, timing=p.Timing.EARLY, rows=rows)

    def is_last(self, test: s.Expression) -> bool:
        """Whether a predicate may raise its own error, if nothing else of the pattern is left."""
        return self._pending.keys() <= {id(test)} and not self._is_copy(test)

    def lookup(self, path: AccessPath, label: str | None) -> AccessPath:
        """The same access path, as an early one if it can fail. Its nodes must have ``label``."""
        leaf, used = path.leaf, self._computed((*path.consumed, *path.implied))
        # An invalid name of a label is an error of the pattern itself.
        if isinstance(leaf, p.DynamicLabelScan) or not self._is_deferred(used):
            return path
        if isinstance(leaf, p.LOOKUPS) and isinstance(leaf.input, p.Argument):
            tests = [test for test in path.consumed if not isinstance(test, s.HasLabels)]
            is_alone = len(tests) == 1 and not path.implied
            for test in tests:
                self._add_recheck(test, self._failing_part(test) if is_alone else test)
            return replace(path, leaf=replace(leaf, timing=p.Timing.EARLY))
        union = leaf if isinstance(leaf, p.AccessUnion) else union_of([path]).leaf
        assert isinstance(union, p.AccessUnion)
        for test in path.consumed:
            if not isinstance(test, s.HasLabels) or test.labels != (label,):
                self._add_recheck(test, test)
        return replace(path, leaf=replace(union, timing=p.Timing.EARLY, fallback_label=label))

    def join_timing(self, equalities: list[s.Expression]) -> p.Timing:
        """The timing of a hash join by some equalities."""
        if not self._is_deferred(self._computed(equalities)):
            return p.Timing.WRITTEN
        for test in equalities:
            self._add_recheck(test, test)
        return p.Timing.EARLY

    def completed(self, plan: p.Plan) -> p.Plan:
        """The plan of the whole pattern, with the rechecks on top."""
        places = {id(test): place for place, test in enumerate(self._written)}
        copies = {*map(id, self._copies)}
        for key in sorted(self._pending, key=lambda key: places.get(key, len(places))):
            if key not in copies:
                step = self._pending[key]
                plan = replace(step, input=plan, timing=p.Timing.RECHECK, rows=plan.rows)
        return plan

    def _add_recheck(self, test: s.Expression, evaluated: s.Expression) -> None:
        self._pending[id(test)] = p.Filter(p.Argument(), evaluated)

    def _is_copy(self, test: s.Expression) -> bool:
        return any(test is copy for copy in self._copies)

    def _is_deferred(self, tests: list[s.Expression]) -> bool:
        """Whether a step that evaluates these predicates can fail, and may be repeated."""
        if not any(predicate_can_fail(test, self._types) for test in tests):
            return False
        return not asserts(tuple(tests)) and not is_random_condition(tuple(tests))

    def _computed(self, tests: Iterable[s.Expression]) -> list[s.Expression]:
        """The predicates of a lookup or join, without those of the form ``n.id = row.id``.

        Such a key fails only if the incoming ``row`` is no map, whatever the pattern matches.
        """
        return [test for test in tests if self._is_copy(test) or not self._reads_field(test)]

    def _reads_field(self, test: s.Expression) -> bool:
        match self._compared_value(test):
            case s.Property(s.Variable(name)):
                return name in self._outer
        return False

    def _failing_part(self, test: s.Expression) -> s.Expression:
        """A predicate that raises the same errors, and passes all rows that ``test`` has passed.

        ``n.day > date($day)`` fails for all rows or for none, so its recheck needs no column.
        """
        value = self._compared_value(test)
        if value is None or not is_constant(value) or self._context.has_deleted:
            return test
        return s.IsNull(s.ListLiteral((value,)), negated=True)

    def _compared_value(self, test: s.Expression) -> s.Expression | None:
        """The other operand, if a predicate compares a property of a node or relationship."""
        for subject, _, value in readings(test):
            match subject:
                case s.Property(s.Variable(name)) if self._types.get(name) in ENTITIES:
                    return value
        return None

    def _semi_join(self, test: s.Expression, scope: Scope) -> p.SemiApply:
        """A predicate with its subqueries as one step, which thus meets all of their errors."""
        inner, lifted = self._context.lift(p.Argument(), test, scope)
        match inner:
            case p.RollUp(p.Argument(), rows, row, name, "exists"):
                found = s.Variable(name)
                if lifted in (found, s.Unary("NOT", found)):
                    return p.SemiApply(p.Argument(), rows, row, negated=lifted != found)
        return p.SemiApply(p.Argument(), p.Filter(inner, lifted), self._context.fresh("row"))
