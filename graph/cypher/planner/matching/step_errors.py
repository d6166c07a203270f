"""Finds conditions on the steps of a path that can fail, such as ``10 / r.weight > 1``.

A search keeps no path for a recheck (``rechecks.py``), so it raises the error for any step that it
visits. The end at which it begins thus decides whether the statement fails. For that reason such a
MATCH is not merged with its neighbours, and the plan does not depend on the values of a run.
"""

from __future__ import annotations

from collections.abc import Iterator

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.failures import predicate_can_fail
from rayft.graph.cypher.algebra.types import Types, call, pattern_types, with_element
from rayft.graph.cypher.binder.unrolling import repetition
from rayft.graph.cypher.plan import EDGE, FROM, HIDDEN, STEP
from rayft.graph.cypher.planner.matching.pattern_graph import own_tests
from rayft.graph.cypher.syntax.kinds import BOOLEAN, NODE, RELATIONSHIP
from rayft.graph.cypher.syntax.variables import descendants, rewrite

__all__ = ["has_fallible_step", "step_can_fail"]

_PROPERTY = f"{HIDDEN}property"
_TYPES = {_PROPERTY: BOOLEAN, EDGE: RELATIONSHIP, FROM: NODE, STEP: NODE}


def has_fallible_step(tree: s.Query | tuple[s.Match, ...]) -> bool:
    """Whether a condition on each step of some path computes a value that can fail."""
    parts = descendants(tree)
    quantifiers = [part for part in parts if isinstance(part, s.Quantifier)]
    return any(
        step_can_fail(test, types)
        for path in parts
        if isinstance(path, s.PathPattern)
        for test, types in _step_conditions(path, quantifiers)
    )


def step_can_fail(test: s.Expression, types: Types) -> bool:
    """Whether one condition on a step computes a value that can fail.

    A plain flag such as ``r.open`` does not count: it is common, and seldom holds another type.
    """
    return predicate_can_fail(rewrite(test, _as_flag), {**types, **_TYPES}, by_row=True)


def _step_conditions(
    path: s.PathPattern, quantifiers: list[s.Quantifier]
) -> Iterator[tuple[s.Expression, Types]]:
    """Yield each condition on the repeated steps of a path, with the types of its variables."""
    repeated = [repetition(step)[0] for step in path.relationships if step.hops is not None]
    if not repeated:
        return
    for once in repeated:
        tests = [test for node in once.nodes for test in own_tests(node, STEP)]
        tests += [test for single in once.singles for test in own_tests(single, EDGE)]
        tests += [once.where] if once.where else []
        types = pattern_types((once,))
        types |= {single.variable: RELATIONSHIP for single in once.singles if single.variable}
        yield from ((test, types) for test in tests)
    types = pattern_types((path,))
    lists: list[s.Expression] = [s.Variable(name) for name in types]
    if path.variable:
        lists += [call(name, s.Variable(path.variable)) for name in ("nodes", "relationships")]
    for quantifier in quantifiers:
        if quantifier.source in lists:
            yield quantifier.predicate, with_element(types, quantifier)


def _as_flag(part: object) -> s.Expression | None:
    is_read = isinstance(part, s.Property) and isinstance(part.subject, s.Variable)
    return s.Variable(_PROPERTY) if is_read else None
