"""A condition of a later WHERE moves into the MATCH that finds its variables.

Libraries build statements from parts, such as ``MATCH (n:User) OPTIONAL MATCH ... WITH n,
collect(o) AS orders WHERE n.id = $id``. In the MATCH an index can answer the condition, and the
clauses in between see one row in place of all.

A condition passes a clause if that clause treats each value of the condition's variables apart
from the others, and changes nothing. Only comparisons of properties with one another and with
constants move: they cannot fail, so nobody can tell at which step they were made.

A selector searches for a path to each node that its end may be. So a pattern that the next MATCH
requires of an end is copied into the selector's WHERE, as an ``EXISTS``.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any, TypeGuard

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.effects import has_state
from rayft.graph.cypher.algebra.failures import is_total_match
from rayft.graph.cypher.algebra.relations import only_reads, selecting
from rayft.graph.cypher.algebra.types import ENTITIES, pattern_types
from rayft.graph.cypher.planner.access_paths.predicates import cannot_fail
from rayft.graph.cypher.planner.logical.names import substituted
from rayft.graph.cypher.syntax.trees import conjuncts
from rayft.graph.cypher.syntax.variables import all_of, free_variables

__all__ = ["filtered_early", "is_required"]

# Clauses that a condition passes at most, so that planning takes linear time.
_DISTANCE_MAX = 32


def filtered_early(clauses: tuple[s.Clause, ...]) -> tuple[s.Clause, ...]:
    """The clauses with conditions moved into the earliest MATCH that can test them."""
    result: list[Any] = [*map(_with_ends_narrowed, clauses, clauses[1:]), *clauses[-1:]]
    for place, clause in enumerate(result):
        tests = conjuncts(clause.where) if isinstance(clause, s.With) or is_required(clause) else []
        kept = [test for test in tests if not (cannot_fail(test) and _moved(result, place, test))]
        if len(kept) < len(tests):
            result[place] = replace(clause, where=all_of(kept))
    return tuple(result)


def _with_ends_narrowed(clause: s.Clause, following: s.Clause) -> s.Clause:
    """A MATCH with a selector, which also requires of its ends what the next MATCH does."""
    if not (is_required(clause) and is_required(following) and clause.patterns[-1].selector):
        return clause
    selected = clause.patterns[-1]
    ends = selected.nodes[0], selected.nodes[-1]
    unknown = {end.variable for end in ends if end.properties is None}
    inside = free_variables(clause.patterns) - {end.variable for end in ends} | {selected.variable}
    tests = conjuncts(clause.where)
    for path in filter(_is_simple, following.patterns):
        names = free_variables(path)
        if names & unknown and not names & inside:
            own = [c for c in conjuncts(following.where) if free_variables(c) <= names]
            where = all_of([c for c in own if cannot_fail(c)])
            tests = [*tests, s.PatternPredicate((replace(path, variable=None),), where, "subquery")]
    return replace(clause, where=all_of(tests))


def _is_simple(path: s.PathPattern) -> bool:
    """Whether a pattern has single relationships, reads only its own variables, and is total."""
    own = pattern_types((path,))
    is_fixed = bool(path.singles) and not any(step.hops for step in path.singles)
    return is_fixed and free_variables(path) <= own.keys() and is_total_match((path,), None, own)


def _moved(clauses: list[Any], place: int, test: Any) -> bool:
    """Add a condition to the first MATCH before its ``place`` that can test it, if there is one."""
    found = None
    for earlier in range(place, max(place - _DISTANCE_MAX, -1), -1):
        if is_required(clause := clauses[earlier]) and earlier < place:
            # The MATCH before a WITH knows all variables that the WITH is given. But a
            # condition on the path of shortestPath() would decide which path is the shortest.
            before = earlier == place - 1 and isinstance(clauses[place], s.With)
            before = before and all(path.shortest is None for path in clause.patterns)
            kinds = {*map(pattern_types(clause.patterns).get, free_variables(test))}
            found = (earlier, test) if before or set() < kinds <= {*ENTITIES} else found
        if isinstance(clause, s.With):
            test = _before_projection(clause, test, own=earlier == place)
        if test is None or not only_reads(clause) or has_state(clause):
            break
    if found is not None:
        clauses[found[0]] = selecting(clauses[found[0]], found[1])
    return found is not None


def _before_projection(clause: s.With, test: s.Expression, *, own: bool) -> s.Expression | None:
    """A condition in the names that a WITH is given; ``None`` if it cannot pass.

    ``own``: the condition stands in this WITH, and so may use variables that are not projected.
    """
    projection = clause.projection
    if projection.skip is not None or projection.limit is not None or not free_variables(test):
        return None
    values = {item.name: item.expression for item in projection.items}
    if not projection.star and not own and not free_variables(test) <= values.keys():
        return None
    used = [values[name] for name in free_variables(test) if name in values]
    if not all(isinstance(value, (s.Variable, s.Property)) for value in used):
        return None
    # In a subquery, a variable from outside is visible without being a key of the aggregation.
    plain = all(isinstance(value, (s.Variable, s.Property)) for value in values.values())
    if len(used) < len(free_variables(test)) and not plain and not projection.star:
        return None
    moved: s.Expression | None = substituted(test, values)
    return moved if moved and cannot_fail(moved) else None


def is_required(clause: Any) -> TypeGuard[s.Match]:
    return isinstance(clause, s.Match) and not clause.optional
