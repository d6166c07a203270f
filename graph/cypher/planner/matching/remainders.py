"""Records the part of a pattern that is still unmatched at a step that can fail.

A recheck after the pattern (``rechecks.py``) needs the row that caused the error. Some steps cannot
produce that row: a search keeps no paths, and a lookup finds nothing if its key cannot be computed.
Such a step carries the *remainder* of its pattern instead. After an error, the step tests whether
the remainder has a match. If not, no result depends on the failed value, and the step drops it.

The remainder is planned only after an error (``remainder_plans.py``), and no rule looks into it.
"""

from collections.abc import Iterable
from copy import copy
from dataclasses import replace
from typing import NamedTuple

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.effects import asserts, is_random_condition
from rayft.graph.cypher.algebra.failures import predicate_can_fail
from rayft.graph.cypher.algebra.types import Types, call, is_constant, pattern_types
from rayft.graph.cypher.planner.access_paths.conditions import readings
from rayft.graph.cypher.planner.context import PlannerContext, Statistics
from rayft.graph.cypher.planner.matching.pattern_graph import Edge, PatternGraph, own_tests
from rayft.graph.cypher.syntax.kinds import ENTITIES, NODE, RELATIONSHIP
from rayft.graph.cypher.syntax.trees import conjuncts
from rayft.graph.cypher.syntax.variables import Names, all_of, free_variables

STEP_TYPES = {p.EDGE: RELATIONSHIP, p.FROM: NODE, p.STEP: NODE}
_NO_WEIGHT = s.Literal("the weight of a step in a path must be a number.")


def is_repeatable(test: s.Expression | tuple[s.Expression, ...] | None) -> bool:
    """Whether a predicate may be evaluated twice, and its error be postponed."""
    return not asserts(test) and not is_random_condition(test)


def evaluating(value: s.Expression) -> s.Expression:
    """A predicate that is true unless the evaluation of ``value`` raises an error."""
    return s.IsNull(s.ListLiteral((value,)), negated=True)


def is_number(value: s.Expression) -> s.Expression:
    """Build a predicate that is true if ``value`` is a number, and so can be compared with 0."""
    return s.IsNull(s.Binary(">=", value, s.Literal(0)), negated=True)


def compared_value(test: s.Expression, types: Types) -> s.Expression | None:
    """For a comparison of an entity's property, such as ``n.key < value``, return ``value``."""
    for subject, _, value in readings(test):
        match subject:
            case s.Property(s.Variable(name)) if types.get(name) in ENTITIES:
                return value
    return None


class StepConditions(NamedTuple):
    """The conditions on each hop of a path, split by whether they can raise an error.

    ``edge`` is the variable-length edge with these conditions removed.
    """

    edge: Edge
    fallible: list[s.Expression]
    others: list[s.Expression]

    @property
    def reads_path(self) -> bool:
        """Whether a fallible condition reads the path so far, and so cannot test a single step."""
        return bool(free_variables(tuple(self.fallible)) & {p.WALKED, p.WEIGHT})

    def applied(self, *first: s.Expression, failure_passes: bool) -> Edge:
        """Return the edge with all conditions. An error in one counts as ``failure_passes``."""
        caught = [s.Fallback(test, otherwise=failure_passes) for test in self.fallible]
        test = all_of([*first, *caught, *self.others])
        if self.edge.group is None:
            return replace(self.edge, test=test)
        return replace(self.edge, group=replace(self.edge.group, where=test))


def step_conditions(edge: Edge, types: Types) -> StepConditions | None:
    """Collect the conditions on each hop of an edge. Return None if none of them can fail."""
    if (group := edge.group) is not None:
        parts: list[s.NodePattern | s.RelationshipPattern] = [*group.nodes, *group.singles]
        own = [test for part in parts for test in own_tests(part, str(part.variable))]
        tests = [each for test in (*own, group.where) for each in conjuncts(test)]
        types = {**types, **pattern_types((group,))}
    elif edge.test is not None or edge.weight is not None:
        tests = [*conjuncts(edge.test)]
        types = {**types, **STEP_TYPES}
    else:
        return None
    if edge.weight is not None:
        tests.append(call("assert", is_number(edge.weight), _NO_WEIGHT))
    fallible = []
    others = []
    for test in tests:
        if not predicate_can_fail(test, types):
            others.append(test)
        elif group is not None and (constant := _compared_constant(test, types)):
            # The constant fails for all steps or for none. The comparison can still use an index.
            fallible.append(evaluating(constant))
            others.append(s.Unary("TRY", test))
        else:
            fallible.append(test)
    if not fallible:
        return None
    bare = replace(edge, test=None, group=group and _without_conditions(group))
    return StepConditions(bare, fallible, others)


def _compared_constant(test: s.Expression, types: Types) -> s.Expression | None:
    """The constant of a comparison such as ``n.day = date($text)``, if nothing else can fail."""
    if not isinstance(test, s.Binary) or predicate_can_fail(test, types, by_row=True):
        return None
    value = compared_value(test, types)
    return value if value is not None and is_constant(value) else None


def _without_conditions(group: s.PathPattern) -> s.PathPattern:
    nodes = tuple(s.NodePattern(node.variable, (), None) for node in group.nodes)
    steps = tuple(replace(step, properties=None, test=None, where=None) for step in group.singles)
    return replace(group, nodes=nodes, relationships=steps, where=None)


class Unmatched(NamedTuple):
    """A copy of a solver's state before one step.

    ``names`` are all variables of the pattern and of its input. ``depth`` is the nesting depth of
    remainder plans, which is 0 for the original pattern.
    """

    graph: PatternGraph
    solved: tuple[Edge, ...]
    bound: Names
    names: Names
    depth: int

    def without(self, tests: Iterable[s.Expression]) -> Unmatched:
        graph = copy(self.graph)
        graph.discard(tests)
        return self._replace(graph=graph)


class PatternRemainder(p.Remainder):
    """The unmatched part of a pattern, with the expressions of the step that can fail.

    For a path search, ``steps`` are the conditions on each hop. For a step without a recheck,
    ``keys`` are the values that it computes per input row, and ``labels`` gives its dynamic labels.
    """

    __slots__ = ("_context", "keys", "labels", "steps", "unmatched")

    def __init__(
        self,
        context: PlannerContext,
        unmatched: Unmatched,
        *,
        steps: StepConditions | None = None,
        keys: tuple[s.Expression, ...] = (),
        labels: s.Expression | None = None,
    ) -> None:
        self.unmatched = unmatched
        self.steps = steps
        self.keys = keys
        self.labels = labels
        self._context = copy(context)
        # Statistics refer to a graph snapshot, which a cached plan must not keep alive.
        del self._context.statistics

    def context(self, statistics: Statistics) -> PlannerContext:
        """Return a copy of the saved planner context that uses the given ``statistics``."""
        return replace(self._context, statistics=statistics, labels={}, reached={})
