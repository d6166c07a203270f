"""Relationships that are only counted are not walked: a node's degree says how many there are.

``MATCH (p:Person)-[:KNOWS]->() RETURN p.name, count(*)`` adds up one number for each person instead
of one row for each relationship. ``COUNT { (p)-[:KNOWS]->() }`` is that number, and
``WHERE (p)-[:KNOWS]->()`` a test of it.
"""

from __future__ import annotations

from dataclasses import replace

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.effects import is_random, is_random_step
from rayft.graph.cypher.planner.context import free_variables
from rayft.graph.cypher.planner.matching.pattern_graph import flipped
from rayft.graph.cypher.rules.reach import IGNORE_DUPLICATES
from rayft.graph.cypher.syntax import Binary, Expression, HasLabels, Literal, Variable

__all__ = ["degrees"]

_DEGREE = f"{p.HIDDEN}degree"


def degrees(plan: p.Plan) -> p.Plan:
    """``Degree`` in place of an ``Expand`` whose rows are counted, or of which one must exist."""
    if isinstance(plan, p.RollUp) and plan.mode == "count":
        return _of_rows(plan, plan.name, every=True)
    if isinstance(plan, p.RollUp) and plan.mode == "exists":
        found = _of_rows(plan, _DEGREE, every=True)
        some = ((plan.name, Binary(">", Variable(_DEGREE), Literal(0))),)
        return plan if found is plan else p.Extend(found, some, rows=plan.rows)
    if isinstance(plan, p.SemiApply):
        found = _of_rows(plan, _DEGREE, every=plan.negated)
        if not plan.negated or found is plan:
            return found
        return p.Filter(found, Binary("=", Variable(_DEGREE), Literal(0)), rows=plan.rows)
    if not isinstance(plan, p.Aggregation) or is_random_step(plan):
        return plan
    if isinstance(plan.input, p.Optional):
        step = plan.input.inner
        if isinstance(step, p.Expand) and isinstance(step.input, p.Argument):
            return _aggregated(plan, replace(step, input=plan.input.input), optional=True)
    else:
        expand = plan.input if isinstance(plan.input, p.Expand) else _from_nodes(plan)
        return plan if expand is None else _aggregated(plan, expand)
    return plan


def _of_rows(plan: p.RollUp | p.SemiApply, name: str, *, every: bool) -> p.Plan:
    step = plan.inner
    if not isinstance(step, p.Expand) or not isinstance(step.input, p.Argument):
        return plan
    if not _only_counts(step):
        return plan
    return p.Degree(
        plan.input, step.source, name, step.types, step.direction, every, rows=plan.rows
    )


def _from_nodes(plan: p.Aggregation) -> p.Expand | None:
    """What a scan of relationships gives, found from the nodes at the end that is asked for."""
    tests: list[Expression] = []
    scan = plan.input
    while isinstance(scan, (p.Filter, p.Prune)):
        tests += [scan.predicate] if isinstance(scan, p.Filter) else []
        scan = scan.input
    if not isinstance(scan, p.RelationshipScan) or not 0 < scan.nodes <= scan.rows:
        return None
    asked = free_variables((tuple(key for _, key in plan.keys), tuple(tests)))
    begin, end, direction = scan.source, scan.target, scan.direction
    if end in asked:
        begin, end, direction = end, begin, flipped(direction)
    if asked - {begin} or is_random(tuple(tests)):
        return None
    nodes: p.Plan = p.AllNodesScan(scan.input, begin, rows=scan.nodes)
    for test in reversed(tests):
        if isinstance(test, HasLabels) and len(test.labels) == 1 and _is_whole(nodes):
            nodes = p.NodeLabelScan(scan.input, begin, test.labels[0], rows=scan.nodes)
        else:
            nodes = p.Filter(nodes, test, rows=nodes.rows)
    return p.Expand(nodes, begin, scan.variable, end, scan.types, direction, rows=scan.rows)


def _is_whole(nodes: p.Plan) -> bool:
    return isinstance(nodes, p.AllNodesScan)


def _aggregated(plan: p.Aggregation, step: p.Expand, *, optional: bool = False) -> p.Plan:
    """``optional``: a node without relationships has a row, which ``count(*)`` would count."""
    found = frozenset(name for name in (step.relationship, step.target) if name is not None)
    if not _only_counts(step) or free_variables(tuple(key for _, key in plan.keys)) & found:
        return plan
    items = []
    for item in plan.aggregates:
        counts = item.function == "count" and not item.distinct and _counts_rows(item, found)
        if counts and (item.arguments or not optional):
            item = replace(item, function="sum", arguments=(Variable(_DEGREE),))
        elif free_variables(item.arguments) & found or not (
            item.distinct or item.function in IGNORE_DUPLICATES
        ):
            return plan
        items.append(item)
    degree = p.Degree(
        step.input, step.source, _DEGREE, step.types, step.direction, optional, rows=step.input.rows
    )
    return replace(plan, input=degree, aggregates=tuple(items))


def _only_counts(step: p.Expand) -> bool:
    return not step.into and not step.distinct_from and step.names is None


def _counts_rows(item: p.AggregateItem, found: frozenset[str]) -> bool:
    """``count(*)``, or of what the step finds and so is never null."""
    if not item.arguments:
        return True
    argument = item.arguments[0]
    return isinstance(argument, Variable) and argument.name in found
