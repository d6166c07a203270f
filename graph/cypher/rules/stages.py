"""Cuts a plan into consecutive stages if it is too deep for the interpreter's stack.

This example has two steps per stage. Real stages have 32 to 64.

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

A variable-length pattern can have exponentially many paths, and later rules avoid listing them only
if they see the DISTINCT, aggregation or LIMIT that follows. So a stage goes on up to that step,
within the limits below.
"""

from dataclasses import replace
from functools import partial

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.plan.walk import (
    inner_plans,
    split_chain,
    walk,
    with_children,
    with_inner_plans,
)
from rayft.graph.errors import LimitError
from rayft.graph.limits import PLAN_DEPTH_MAX

_UNCUT_DEPTH_MAX = 120  # tuning only; tests vary it from 0 to 16
_STAGE_STEPS = 32  # tuning only; tests vary it from 3 to 8
# A stage goes on for this many steps after one that lists paths, unless a step reduces them.
_STEPS_AFTER_PATHS = 16
# It also goes on if a LIMIT follows within this many steps.
_STEPS_BEFORE_LIMIT = 8
# It always ends after this many steps.
_LONG_STAGE_STEPS = 64
# The stages of nested subqueries add up on the stack, so a deeper plan gets only short ones.
_LONG_STAGES_DEPTH_MAX = 120
_PATHS = (p.Repeat, p.SelectPaths, p.ShortestPath, p.VariableExpand)
_REDUCING = (p.Aggregation, p.Distinct, p.Limit)
_SYNTAX_ERROR = "Neo.ClientError.Statement.SyntaxError"


def in_stages(plan: p.Plan) -> p.Plan:
    """Cut a deep plan's long chains of steps into stages. Return any other plan unchanged.

    Raises:
        LimitError: the plan is too deep even in stages.
    """
    if _depth(plan) <= _UNCUT_DEPTH_MAX:
        return plan
    if _depth(staged := _cut(plan, _LONG_STAGE_STEPS)) <= _LONG_STAGES_DEPTH_MAX:
        return staged
    plan = _cut(plan, _STAGE_STEPS)
    if _depth(plan) > PLAN_DEPTH_MAX:
        raise LimitError(
            f"The subqueries of the query are nested more than {PLAN_DEPTH_MAX} steps deep. Split"
            " it into several.",
            code=_SYNTAX_ERROR,
        )
    return plan


def _cut(top: p.Plan, steps_max: int) -> p.Plan:
    """Cut the chain of inputs that ends with ``top``, and the chains of its inner plans."""
    first, chain = split_chain(top)
    cut_inner = partial(_cut, steps_max=steps_max)
    stages: list[p.Plan] = []
    below = with_children(first, cut_inner)
    length = 0
    target_length = _STAGE_STEPS
    for at, step in enumerate(chain):
        if length >= steps_max or (length >= target_length and not _awaits_limit(chain, at)):
            stages.append(below)
            below = p.PreviousStage(rows=below.rows)
            length = 0
            target_length = _STAGE_STEPS
        below = replace(with_inner_plans(step, cut_inner), input=below)
        length += 1
        if isinstance(step, _REDUCING):
            target_length = _STAGE_STEPS
        elif _lists_paths(step):
            target_length = max(_STAGE_STEPS, length + _STEPS_AFTER_PATHS)
    return p.Stages((*stages, below), rows=top.rows) if stages else below


def _awaits_limit(chain: list[p.Step], at: int) -> bool:
    """Whether a cut before ``chain[at]`` would keep a nearby LIMIT from stopping earlier steps."""
    if isinstance(chain[at - 1], p.Limit):
        return False
    return any(isinstance(step, p.Limit) for step in chain[at : at + _STEPS_BEFORE_LIMIT])


def _lists_paths(step: p.Plan) -> bool:
    inner = [node for plan in inner_plans(step) for node in walk(plan)]
    return any(isinstance(node, _PATHS) for node in (step, *inner))


def _depth(plan: p.Plan) -> int:
    deepest = 0
    stack = [(plan, 1)]
    while stack:
        node, depth = stack.pop()
        deepest = max(deepest, depth)
        stack.extend((child, depth + 1) for child in p.children(node))
    return deepest
