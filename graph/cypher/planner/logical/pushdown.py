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
from typing import Any

from rayft.graph.cypher.algebra.effects import has_state
from rayft.graph.cypher.algebra.relations import only_reads
from rayft.graph.cypher.algebra.types import ENTITIES, is_total_match, pattern_types
from rayft.graph.cypher.planner.access_paths.predicates import cannot_fail
from rayft.graph.cypher.syntax import (
    Clause,
    Expression,
    Match,
    PathPattern,
    PatternPredicate,
    Property,
    Variable,
    With,
)
from rayft.graph.cypher.syntax.trees import conjuncts
from rayft.graph.cypher.syntax.variables import all_of, free_variables, rewrite

__all__ = ["filtered_early"]

# Clauses that a condition passes at most, so that planning takes linear time.
_DISTANCE_MAX = 32


def filtered_early(clauses: tuple[Clause, ...]) -> tuple[Clause, ...]:
    """The clauses with conditions moved into the earliest MATCH that can test them."""
    clauses = (*map(_with_ends_narrowed, clauses, clauses[1:]), *clauses[-1:])
    result: list[Any] = list(clauses)
    for place, clause in enumerate(clauses):
        if not (isinstance(clause, With) or _is_match(clause)) or result[place].where is None:
            continue
        tests = conjuncts(result[place].where)
        kept: list[Expression] = []
        for test in tests:
            found = _earliest(clauses, place, test) if cannot_fail(test) else None
            if found is None:
                kept.append(test)
                continue
            match = result[found[0]]
            result[found[0]] = replace(match, where=all_of([*conjuncts(match.where), found[1]]))
        if len(kept) < len(tests):
            result[place] = replace(result[place], where=all_of(kept))
    return tuple(result)


def _with_ends_narrowed(clause: Clause, following: Clause) -> Clause:
    """A MATCH with a selector, which also requires of its ends what the next MATCH does."""
    if not (isinstance(clause, Match) and isinstance(following, Match)):
        return clause
    selected = clause.patterns[-1]
    if clause.optional or following.optional or selected.selector is None:
        return clause
    ends = selected.nodes[0], selected.nodes[-1]
    unknown = {end.variable for end in ends if end.properties is None}
    inside = free_variables(clause.patterns) - {end.variable for end in ends} | {selected.variable}
    tests = conjuncts(clause.where)
    for path in filter(_is_simple, following.patterns):
        names = free_variables(path)
        if names & unknown and not names & inside:
            own = [c for c in conjuncts(following.where) if free_variables(c) <= names]
            where = all_of([c for c in own if cannot_fail(c)])
            tests = [*tests, PatternPredicate((replace(path, variable=None),), where, "subquery")]
    return replace(clause, where=all_of(tests))


def _is_simple(path: PathPattern) -> bool:
    """Whether a pattern has single relationships, reads only its own variables, and is total."""
    own = pattern_types((path,))
    is_fixed = bool(path.singles) and not any(step.hops for step in path.singles)
    return is_fixed and free_variables(path) <= own.keys() and is_total_match((path,), None, own)


def _earliest(
    clauses: tuple[Clause, ...], place: int, test: Expression
) -> tuple[int, Expression] | None:
    """The place of the first MATCH that can test a condition, and the condition in its names."""
    found: tuple[int, Expression] | None = None
    moved: Expression | None = test
    for earlier in range(place, max(place - _DISTANCE_MAX, -1), -1):
        clause = clauses[earlier]
        assert moved is not None
        if earlier < place and isinstance(clause, Match) and not clause.optional:
            # The MATCH before a WITH knows all variables that the WITH is given. But a
            # condition on the path of shortestPath() would decide which path is the shortest.
            before = earlier == place - 1 and isinstance(clauses[place], With)
            before = before and all(path.shortest is None for path in clause.patterns)
            if before or frozenset() < free_variables(moved) <= _entities(clause):
                found = earlier, moved
        if isinstance(clause, With):
            moved = _before_projection(clause, moved, own=earlier == place)
        if moved is None or not only_reads(clause) or has_state(clause):
            break
    return found


def _before_projection(clause: With, test: Expression, *, own: bool) -> Expression | None:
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
    if not all(isinstance(value, (Variable, Property)) for value in used):
        return None
    # In a subquery, a variable from outside is visible without being a key of the aggregation.
    plain = all(isinstance(value, (Variable, Property)) for value in values.values())
    if len(used) < len(free_variables(test)) and not plain and not projection.star:
        return None
    moved: Expression = rewrite(
        test, lambda node: values.get(node.name, node) if isinstance(node, Variable) else None
    )
    return moved if cannot_fail(moved) else None


def _is_match(clause: Clause) -> bool:
    return isinstance(clause, Match) and not clause.optional


def _entities(match: Match) -> set[str]:
    """The variables of the single nodes and relationships in the patterns of a MATCH."""
    return {name for name, kind in pattern_types(match.patterns).items() if kind in ENTITIES}
