"""Whether a statement writes in one step, so that its failure leaves nothing behind.

A write set is applied whole or not at all. So a statement that applies one only, and in which
nothing can fail after that, needs no copy of the root to fall back to. What may stand above the
write is what cannot fail: columns passed on, and properties, ids, labels or types of entities that
the write itself has bound.
"""

from __future__ import annotations

from dataclasses import replace

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.columns import bound_by
from rayft.graph.cypher.algebra.effects import WRITES, writes
from rayft.graph.cypher.syntax import Expression, FunctionCall, Property, Variable
from rayft.graph.cypher.syntax.variables import free_variables

__all__ = ["one_step"]

_SAFE_FUNCTIONS = frozenset(("id", "elementid"))


def one_step(plan: p.Plan) -> bool:
    """Whether the plan applies at most one write set, and that at its very end."""
    shown: list[Expression] = []
    while isinstance(plan, (p.Project, p.Prune)):
        if isinstance(plan, p.Project):
            shown.extend(expression for _, expression in plan.items)
        plan = plan.input
    if not isinstance(plan, WRITES):
        return not writes(plan)
    if writes(plan.input) or not _single(plan):
        return False
    bound = bound_by(replace(plan, path=None) if isinstance(plan, p.Merge) else plan)
    return all(_safe(expression, bound) for expression in shown)


def _single(write: p.Plan) -> bool:
    """Whether a write operator applies one write set."""
    if isinstance(write, p.Merge):
        quiet = not write.on_create and not write.on_match
        return bool(write.fast) and quiet and not write.named
    if isinstance(write, p.Update):
        item = write.items[0]
        return len(write.items) == 1 and not free_variables((item.value, item.names))
    return not isinstance(write, p.WritingCall)


def _safe(expression: Expression, bound: frozenset[str]) -> bool:
    if isinstance(expression, Variable):
        return True
    if isinstance(expression, Property):
        subject = expression.subject
        return isinstance(subject, Variable) and subject.name in bound
    if isinstance(expression, FunctionCall) and expression.name in _SAFE_FUNCTIONS:
        return all(isinstance(a, Variable) and a.name in bound for a in expression.arguments)
    return False
