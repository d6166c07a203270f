"""Applies the logical rewrites until none fits.

Clauses are taken one by one. Where a rule fits the last few, its clauses take their place and are
looked at again. Then ``demand.py`` goes backwards, which may let more rules fit.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import takewhile
from typing import Any

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.relations import Operation, Relation, relation_behind
from rayft.graph.cypher.planner.logical.demand import demanded
from rayft.graph.cypher.planner.logical.expressions import may_simplify, simplified
from rayft.graph.cypher.planner.logical.joins import (
    across_projection,
    equated,
    one_projection,
    same_nodes,
    unnested,
    with_constants,
    without_projection,
)
from rayft.graph.cypher.planner.logical.names import Fresh
from rayft.graph.cypher.planner.logical.pushdown import filtered_early, is_required
from rayft.graph.cypher.planner.logical.selections import selected_sooner
from rayft.graph.cypher.planner.matching.matches import must_stay_apart
from rayft.graph.cypher.syntax.trees import conjuncts
from rayft.graph.cypher.syntax.variables import has_pattern

__all__ = ["normal_form"]

# Longer queries are scripts, and are planned as they are written. With these limits a query grows
# and takes time by a constant factor at most.
_CLAUSES_MAX = 64
_REWRITES_MAX = 64

# Each rule, and the kinds of the clauses that it gets.
_RULES: tuple[tuple[Callable[..., list[Any] | None], tuple[Any, ...]], ...] = (
    (with_constants, (s.Match,)),
    (same_nodes, (s.Match,)),
    (unnested, (s.Clause, s.CallSubquery | s.Unwind)),
    (selected_sooner, (s.Clause, s.With)),
    (one_projection, (s.With, s.With)),
    (without_projection, (s.With, s.Return)),
    (across_projection, (s.Match, s.With, s.Match)),
)


def normal_form(clauses: Sequence[s.Clause], given: Relation, fresh: Fresh) -> tuple[s.Clause, ...]:
    """Clauses that mean the same for the rows ``given``."""
    if _may_gain(tuple(clauses)):
        operations = _rewritten(clauses, given, fresh)
        clauses = demanded(operations)
        if not all(map(_is_only_narrowed, operations, clauses)):
            clauses = [each.clause for each in _rewritten(clauses, given, fresh)]
    return filtered_early(tuple(clauses))


def _is_only_narrowed(operation: Operation, clause: Any) -> bool:
    """Whether a clause has lost at most some variables that it handed on."""
    old = operation.clause
    if clause is old or type(clause) is not s.With or type(old) is not s.With:
        return clause is old
    lost = [item for item in old.projection.items if item not in clause.projection.items]
    return bool(lost) and all(isinstance(item.expression, s.Variable) for item in lost)


def _may_gain(clauses: tuple[s.Clause, ...]) -> bool:
    """Whether a query has a pattern, and is more than a plain MATCH with its result or write."""
    kinds = {*map(type, clauses)}
    # A subquery that is the only clause is the body of IN TRANSACTIONS, or has nothing to join.
    if len(clauses) > _CLAUSES_MAX or (len(clauses) == 1 and s.CallSubquery in kinds):
        return False
    if s.Match not in kinds:
        return s.CallSubquery in kinds or has_pattern(clauses)
    if kinds & {s.CallSubquery, s.Unwind, s.With} or may_simplify(clauses):
        return True
    return any(equated(t) for c in clauses if isinstance(c, s.Match) for t in conjuncts(c.where))


def _rewritten(clauses: Sequence[s.Clause], given: Relation, fresh: Fresh) -> list[Operation]:
    done: list[Operation] = []
    pending, rewrites = [*reversed(clauses)], 0
    while pending:
        clause, before = pending.pop(), done[-1].after if done else given
        operation = Operation(clause, before, relation_behind(before, clause))
        if isinstance(clause, (s.Match, s.Return, s.Set, s.Unwind, s.With)):
            sides = (each.clause for each in reversed(done)), reversed(pending)
            beside: list[Any] = [each for side in sides for each in takewhile(is_required, side)]
            is_apart = is_required(clause) and must_stay_apart([operation.clause, *beside])
            operation = operation._replace(clause=simplified(operation, unrolls=not is_apart))
        done.append(operation)
        for rule, kinds in _RULES if rewrites < _REWRITES_MAX else ():
            last = done[-len(kinds) :]
            fits = len(last) == len(kinds) and all(map(isinstance, [o.clause for o in last], kinds))
            if fits and (found := rule(fresh, *last)) is not None:
                del done[-len(kinds) :]
                pending, rewrites = pending + found[::-1], rewrites + 1
                break
    return done
