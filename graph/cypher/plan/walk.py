"""Walking a plan for a rewrite."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace
from functools import partial
from typing import Any

from rayft.graph.cypher.plan import Filter, Plan, SemiApply, Timing, children
from rayft.graph.cypher.plan.base import plan_fields
from rayft.graph.cypher.syntax.dataclass_fields import TREE_FIELDS

__all__ = [
    "bottom_up",
    "chain_of",
    "inner_plans",
    "is_recheck",
    "own_parts",
    "stacked",
    "walk",
    "with_children",
    "with_inner_plans",
]


def walk(plan: Plan) -> list[Plan]:
    """All nodes of a plan, parents first; a node's place here is its operator's number."""
    found: list[Plan] = []
    stack = [plan]
    while stack:
        node = stack.pop()
        found.append(node)
        stack.extend(reversed(children(node)))
    return found


def chain_of(plan: Plan) -> list[Any]:
    """The steps through which a plan's rows pass, beginning with the lowest."""
    found: list[Any] = [plan]
    while hasattr(found[-1], "input"):
        found.append(found[-1].input)
    return found[::-1]


def stacked(steps: Iterable[Any], plan: Plan) -> Plan:
    """``plan`` with steps on top of it, the lowest first."""
    for step in steps:
        plan = step if step.input is plan else replace(step, input=plan)
    return plan


def inner_plans(step: Plan) -> tuple[Plan, ...]:
    """The plans of a step but for its input."""
    return children(step)[hasattr(step, "input") :]


def is_recheck(step: Plan) -> bool:
    return isinstance(step, (Filter, SemiApply)) and step.timing is Timing.RECHECK


def own_parts(step: Plan) -> tuple[Any, ...]:
    """The values of a step's fields that may hold expressions."""
    plans = plan_fields(type(step))
    return tuple([getattr(step, n) for n in TREE_FIELDS[type(step)] or () if n not in plans])


def with_inner_plans(step: Any, change: Callable[[Plan], Plan]) -> Any:
    """The step with each of its plans changed but for its input."""
    return with_children(step, change, hasattr(step, "input"))


def with_children(plan: Plan, change: Callable[[Plan], Plan], skipped: int = 0) -> Plan:
    """The node with each of its input plans changed, but for the first ``skipped``."""
    changes: dict[str, Any] = {}
    for name in plan_fields(type(plan))[skipped:]:
        value = getattr(plan, name)
        if isinstance(value, Plan):
            changed = change(value)
            if changed is not value:
                changes[name] = changed
        elif value:
            parts = tuple(change(part) for part in value)
            if any(a is not b for a, b in zip(parts, value, strict=True)):
                changes[name] = parts
    return replace(plan, **changes) if changes else plan


def bottom_up(plan: Plan, rule: Callable[[Plan], Plan]) -> Plan:
    """Apply a rule to every node, inputs first. It recurses only into inner plans."""
    for step in chain_of(plan):
        if len(plan_fields(type(step))) > hasattr(step, "input"):
            step = with_inner_plans(step, partial(bottom_up, rule=rule))
        plan = rule(stacked((step,), plan) if hasattr(step, "input") else step)
    return plan
