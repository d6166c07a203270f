"""Which MATCH clauses are planned as one, and which apart from the rows before them.

``MATCH (a)-->(k) MATCH (b)-->(k) MATCH (a)-[:KNOWS]-(b)`` means a single pattern, but for the rule
that the relationships of one clause differ. Planned one by one, all pairs of the first two clauses
are made before the third tests them.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence, Set
from typing import Any

from rayft.graph.cypher.algebra.effects import is_random
from rayft.graph.cypher.algebra.failures import is_total_match
from rayft.graph.cypher.algebra.types import pattern_types
from rayft.graph.cypher.syntax import Binary, Clause, Expression, FunctionCall, Match, PathPattern
from rayft.graph.cypher.syntax.trees import conjuncts, walk
from rayft.graph.cypher.syntax.variables import free_variables, has_pattern

__all__ = ["apart_from_rows", "may_join", "must_stay_apart", "together"]

# For so many rows, one search for all paths costs less than one for a part of them for each row.
_MANY_ROWS = 10


def together(clauses: Iterable[Clause], *, with_searches: bool = True) -> list[Sequence[Any]]:
    """The clauses in groups; a group of more than one is to be planned as one pattern."""
    groups: list[list[Clause]] = []
    for clause in clauses:
        if groups and _joins(groups[-1], clause, with_searches):
            groups[-1].append(clause)
        else:
            groups.append([clause])
    return list(groups)


def apart_from_rows(
    clause: Match, names: Set[str], rows: float
) -> tuple[list[Expression], list[Expression]] | None:
    """The conditions of a MATCH whose paths can be found once for all of ``rows`` before it.

    They are those for the search, and those for later, which use ``names``: the variables of the
    rows. None: it searches no paths, or the rows say where to search.
    """
    if not any(map(_searches, clause.patterns)) or free_variables(clause.patterns) & names:
        return None
    later = [each for each in conjuncts(clause.where) if free_variables(each) & names]
    # The conditions of shortestPath decide which path is the shortest.
    if later and any(path.shortest is not None for path in clause.patterns):
        return None
    narrowing = [each for each in later if getattr(each, "operator", "") not in ("<>", "NOT")]
    if narrowing and not (len(narrowing) == 1 and _is_bound(narrowing[0]) and rows >= _MANY_ROWS):
        return None
    if is_random((clause.patterns, clause.where)):
        return None
    return [each for each in conjuncts(clause.where) if each not in later], later


def _is_bound(condition: Expression) -> bool:
    """Whether a condition is a plain comparison such as ``a.x < b.x``, which keeps many rows."""
    compares = isinstance(condition, Binary) and condition.operator in ("<", "<=", ">", ">=")
    return compares and not any(isinstance(part, FunctionCall) for part in walk(condition))


def _searches(path: PathPattern) -> bool:
    """Whether a path pattern matches paths of several lengths."""
    repeats = any(step.hops is not None for step in path.relationships)
    return repeats or path.selector is not None or path.shortest is not None


def _joins(group: list[Clause], clause: Clause, with_searches: bool) -> bool:
    """Whether a MATCH goes on from what the group has found, and can be planned with it."""
    before = [match for match in group if isinstance(match, Match)]
    if not isinstance(clause, Match) or not all(map(may_join, (*before, clause))):
        return False
    # A subquery may have variables of its own that are named like those of a later clause.
    if not before or has_pattern(tuple((match.patterns, match.where) for match in before)):
        return False
    paths = [path for match in (*before, clause) for path in match.patterns]
    if must_stay_apart([*before, clause]) or (not with_searches and any(map(_searches, paths))):
        return False
    names = free_variables(tuple(match.patterns for match in before))
    again = free_variables(clause.patterns) & names
    steps = {step.variable for match in before for path in match.patterns for step in path.singles}
    return bool(again) and not again & steps


def must_stay_apart(matches: Sequence[Match]) -> bool:
    """Whether consecutive clauses have a repeated step, and a condition that may fail."""
    paths = tuple(path for match in matches for path in match.patterns)
    if len(matches) < 2 or not any(map(_searches, paths)):
        return False
    types = pattern_types(paths)
    return not all(is_total_match(match.patterns, match.where, types) for match in matches)


def may_join(match: Match) -> bool:
    """Whether a MATCH is not optional, and has only unnamed paths of a bounded length."""
    for path in match.patterns:
        is_special = path.variable or path.shortest or path.selector or path.mode
        if is_special or path.singles != path.relationships:
            return False
        for r in path.singles:
            if r.hops and (not r.hops[1] or r.search or r.filter or r.where or r.properties):
                return False
    return not match.optional
