"""Translates a path pattern into a finite automaton that accepts a superset of its paths.

The automaton tests only the predicates on a single node or relationship. It ignores relationship
uniqueness, upper bounds, and predicates that span several steps. So if it accepts no walk between
two nodes, the pattern has no path, and no path is shorter than its shortest walk.
"""

from dataclasses import replace

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.effects import is_random
from rayft.graph.cypher.algebra.failures import predicate_can_fail
from rayft.graph.cypher.binder.unrolling import repetition
from rayft.graph.cypher.plan import EDGE, FROM, STEP, Transition
from rayft.graph.cypher.planner.context import Scope
from rayft.graph.cypher.planner.matching.pattern_graph import own_tests, step_test
from rayft.graph.cypher.planner.matching.remainders import STEP_TYPES
from rayft.graph.cypher.syntax.trees import conjuncts
from rayft.graph.cypher.syntax.variables import (
    all_of,
    free_variables,
    has_pattern,
    rename_variables,
)

# The maximum number of repetitions of a lower bound that are unrolled into their own states.
_COPIES_MAX = 4  # tuning only; tests vary it from 1 to 3


def automaton_of(pattern: s.PathPattern, scope: Scope) -> tuple[Transition, ...]:
    """Build a pattern's automaton, which starts in state 0 and accepts in the highest state.

    ``scope`` has the variables that are bound before the path.
    """
    builder = _Builder(scope)
    builder.path(pattern, ends=False)
    return tuple(builder.transitions)


class _Builder:
    """Collects the transitions of an automaton. ``state`` is the newest, and highest, state.

    ``Transition(0, 0)`` follows no relationship and tests nothing. Its two zeros are placeholders
    for the states, which ``_next`` fills in.
    """

    def __init__(self, scope: Scope) -> None:
        self.scope = scope
        self.transitions: list[Transition] = []
        self.state = 0

    def path(self, path: s.PathPattern, *, ends: bool = True) -> None:
        """Add the transitions for a path. ``ends`` says whether to test its two end nodes."""
        for place, node in enumerate(path.nodes):
            if ends or 0 < place < len(path.relationships):
                self._node(node, path.where)
            if place == len(path.relationships):
                return
            step = path.relationships[place]
            once, least, _ = repetition(step)
            if isinstance(step, s.RelationshipPattern) and step.hops is None:
                names = {node.variable: FROM, path.nodes[place + 1].variable: STEP}
                test = self._local([step_test(once), path.where], names | {step.variable: EDGE})
                self._next(Transition(0, 0, step.direction, step.types, test))
            else:
                is_search = isinstance(step, s.RelationshipPattern) and step.search
                self._repeated(once, 0 if is_search else least)

    def _repeated(self, path: s.PathPattern, least: int) -> None:
        """Add the transitions for ``least`` or more repetitions of a path."""
        before = self.state
        for _ in range(1, min(least, _COPIES_MAX)):
            self.path(path)
        # The last copy is a loop. With a lower bound of 0, a further transition skips it.
        begin = self._next(Transition(0, 0))
        self.path(path)
        self.transitions.append(Transition(self.state, begin))
        after = self._next(Transition(0, 0))
        if not least:
            self.transitions.append(Transition(before, after))

    def _node(self, node: s.NodePattern, where: s.Expression | None) -> None:
        """Add a transition that tests the current node, if there is anything to test."""
        tests = [*own_tests(node, STEP), where]
        if node.variable in self.scope:
            tests.append(s.Binary("=", s.Variable(STEP), s.Variable(node.variable)))
        test = self._local(tests, {node.variable: STEP})
        if test is not None:
            self._next(Transition(0, 0, test=test))

    def _local(
        self, tests: list[s.Expression | None], names: dict[str | None, str]
    ) -> s.Expression | None:
        """Combine the conjuncts of ``tests`` that can be evaluated on a single hop.

        ``names`` maps the hop's variables to the columns ``FROM``, ``EDGE`` and ``STEP``.
        """
        renamed = {name: to for name, to in names.items() if name and name not in self.scope}
        parts = [rename_variables(part, renamed) for test in tests for part in conjuncts(test)]
        # A test that raises an error counts as passed, so that no matching path is excluded.
        return all_of(
            s.Fallback(part, otherwise=True) if predicate_can_fail(part, STEP_TYPES) else part
            for part in parts
            if set() < free_variables(part) - self.scope.keys() <= {EDGE, FROM, STEP}
            and not (has_pattern(part) or is_random(part))
        )

    def _next(self, transition: Transition) -> int:
        """Add a transition from the last state to a new state, and return the new state."""
        self.transitions.append(replace(transition, source=self.state, target=self.state + 1))
        self.state += 1
        return self.state
