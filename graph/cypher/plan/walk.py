"""Helpers that traverse and rebuild plan trees.

A plan is mostly a *chain*: a *leaf* at the bottom, and *steps* above it, each of which reads the
rows of its ``input``. A step may also hold *inner plans*, such as the body of a subquery. Chains
can be very long, so these helpers loop over them, and recurse only into inner plans. Plans are
immutable, and a helper returns the same object where nothing has changed.
"""

from collections.abc import Callable, Iterable
from functools import cache, partial

from rayft.graph.cypher.plan import Filter, Plan, SemiApply, Step, Timing, children
from rayft.graph.cypher.plan.base import plan_fields
from rayft.graph.cypher.syntax.dataclass_fields import TREE_FIELDS, with_fields


def walk(plan: Plan) -> list[Plan]:
    """List all nodes of a plan in preorder. A node's index is its operator number."""
    found: list[Plan] = []
    stack = [plan]
    while stack:
        node = stack.pop()
        found.append(node)
        stack.extend(reversed(children(node)))
    return found


def split_chain(plan: Plan) -> tuple[Plan, list[Step]]:
    """The leaf of a plan, and the steps through which its rows pass, beginning with the lowest."""
    steps = []
    while isinstance(plan, Step):
        steps.append(plan)
        plan = plan.input
    return plan, steps[::-1]


def steps_of(plan: Plan) -> list[Step]:
    """Return the chain of steps above a plan's leaf, beginning with the lowest."""
    return split_chain(plan)[1]


def chain_of(plan: Plan) -> list[Plan]:
    """Return a plan's leaf, followed by the steps above it in execution order."""
    leaf, steps = split_chain(plan)
    return [leaf, *steps]


def stacked(steps: Iterable[Plan], plan: Plan) -> Plan:
    """Put ``steps`` on top of ``plan`` in the given order, and return the topmost step."""
    for step in steps:
        assert isinstance(step, Step), "a leaf cannot stand on a plan"
        plan = step if step.input is plan else with_fields(step, {"input": plan})
    return plan


def inner_plans(step: Plan) -> tuple[Plan, ...]:
    """The child plans of a step, except its input."""
    skipped = isinstance(step, Step)
    return children(step)[skipped:] if len(plan_fields(type(step))) > skipped else ()


def is_recheck(step: Plan) -> bool:
    """Whether a step repeats a predicate only to raise an error that an earlier step suppressed."""
    return isinstance(step, (Filter, SemiApply)) and step.timing is Timing.RECHECK


def own_parts(step: Plan) -> tuple[object, ...]:
    """The values of a step's fields that may hold expressions."""
    return tuple([getattr(step, name) for name in _expression_fields(type(step))])


def _find_expression_fields(kind: type) -> tuple[str, ...]:
    return tuple(name for name in TREE_FIELDS[kind] or () if name not in plan_fields(kind))


_expression_fields: Callable[[type], tuple[str, ...]] = cache(_find_expression_fields)


def with_inner_plans[Node: Plan](step: Node, change: Callable[[Plan], Plan]) -> Node:
    """Apply ``change`` to each child plan of a step, except its input."""
    skipped = isinstance(step, Step)
    return with_children(step, change, skipped) if len(plan_fields(type(step))) > skipped else step


def with_children[Node: Plan](plan: Node, change: Callable[[Plan], Plan], skipped: int = 0) -> Node:
    """Apply ``change`` to a node's child plans, except those in its first ``skipped`` fields."""
    changes: dict[str, object] = {}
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
    return with_fields(plan, changes) if changes else plan


def bottom_up(plan: Plan, rule: Callable[[Plan], Plan]) -> Plan:
    """Apply a rule to every node, inputs first. It recurses only into inner plans."""
    leaf, steps = split_chain(plan)
    inside = partial(bottom_up, rule=rule)
    plan = rule(with_children(leaf, inside))
    for step in steps:
        if len(plan_fields(type(step))) > 1:
            step = with_children(step, inside, skipped=1)
        plan = rule(step if step.input is plan else with_fields(step, {"input": plan}))
    return plan
