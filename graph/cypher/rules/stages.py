"""Cuts a plan into consecutive stages if it is too deep for the interpreter's stack.

This example has two steps per stage. Real stages have 32.

``UNWIND $x AS a UNWIND a AS b UNWIND b AS c RETURN c``::

    Projection c        Stages
    Unwind b AS c         Unwind a AS b
    Unwind a AS b         Unwind $x AS a
    Unwind $x AS a        Projection c
                          Unwind b AS c

Rules, the compiler and running operators each take a few frames of the stack for every step of a
plan, and the interpreter allows about 1,000. Scripts and language models write statements with
hundreds of clauses, which make one long chain of steps. Stages are siblings in the plan tree, so
the depth of the plan no longer grows with the number of its clauses.

The rows between two stages are held in memory. A clause that writes holds its input anyway, but a
read loses its early stop at LIMIT there. So a plan of ordinary depth is never cut.
"""

from __future__ import annotations

from dataclasses import replace

from rayft.graph.cypher.plan import Plan, PreviousStage, Stages, children
from rayft.graph.cypher.plan.walk import (
    split_chain,
    with_children,
    with_inner_plans,
)
from rayft.graph.errors import LimitError
from rayft.graph.limits import PLAN_DEPTH_MAX, PLAN_STEPS_MAX

__all__ = ["in_stages"]

_UNCUT_DEPTH_MAX = 120  # drawn: 0..16
_STAGE_STEPS = 32  # drawn: 3..8
_SYNTAX_ERROR = "Neo.ClientError.Statement.SyntaxError"


def in_stages(plan: Plan) -> Plan:
    """Cut a deep plan's long chains of steps into stages. Return any other plan unchanged.

    Raises:
        LimitError: the plan has too many steps, or is too deep even in stages.
    """
    steps, depth = _size(plan)
    if steps > PLAN_STEPS_MAX:
        raise LimitError(
            f"The query needs a plan of more than {PLAN_STEPS_MAX:,} steps. Split it into several,"
            " or pass its data as a parameter and UNWIND that.",
            code=_SYNTAX_ERROR,
        )
    if depth <= _UNCUT_DEPTH_MAX:
        return plan
    plan = _cut(plan)
    if _size(plan)[1] > PLAN_DEPTH_MAX:
        raise LimitError(
            f"The subqueries of the query are nested more than {PLAN_DEPTH_MAX} steps deep. Split"
            " it into several.",
            code=_SYNTAX_ERROR,
        )
    return plan


def _cut(top: Plan) -> Plan:
    """Cut the chain of inputs that ends with ``top``, and the chains of its inner plans."""
    first, chain = split_chain(top)
    stages: list[Plan] = []
    below = with_children(first, _cut)
    for count, step in enumerate(chain):
        if count and count % _STAGE_STEPS == 0:
            stages.append(below)
            below = PreviousStage(rows=below.rows)
        below = replace(with_inner_plans(step, _cut), input=below)
    return Stages((*stages, below), rows=top.rows) if stages else below


def _size(plan: Plan) -> tuple[int, int]:
    """The number of steps in a plan, and its depth."""
    steps = deepest = 0
    stack = [(plan, 1)]
    while stack:
        node, depth = stack.pop()
        steps, deepest = steps + 1, max(deepest, depth)
        stack.extend((child, depth + 1) for child in children(node))
    return steps, deepest
