"""A pattern that begins with a scan can as well begin at another of its variables.

``MATCH (u:User)-[:WROTE]->(p:Post) RETURN p ORDER BY p.at LIMIT 10`` is planned from the users,
because they are fewer. To take its order from an index, it must begin with the posts. The rows are
the same either way. A pattern is only turned if nothing but labels narrows its other variables, and
if a good part of the new beginning is expected to match, so that the first rows are found soon.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.effects import is_random
from rayft.graph.cypher.planner.context import Statistics
from rayft.graph.cypher.planner.matching.pattern_graph import flipped
from rayft.graph.cypher.syntax import Expression, HasLabels, Variable
from rayft.graph.cypher.syntax.variables import free_variables

__all__ = ["beginning_at"]

# The least number of expected matches for each node or relationship of the new beginning.
_MATCHES_MIN = 0.125


def beginning_at(
    plan: Any, variable: str, above: Sequence[Expression], statistics: Statistics
) -> p.Plan | None:
    """A plan for the same rows that begins with a scan for ``variable``, if ``plan`` binds it last.

    ``above``: predicates that the rows must pass later.
    """
    if not isinstance(plan, (p.Expand, p.RelationshipScan)) or statistics.dangling:
        return None
    pattern = _pattern(plan)
    if pattern is None or variable not in _names(pattern[1][-1]):
        return None
    below, edges, tests = pattern
    if not all(isinstance(t, HasLabels) or free_variables(t) == {variable} for t in tests):
        return None
    if is_random(tuple(tests)):
        return None
    first: p.Plan
    if variable == edges[-1].relationship:
        edge, size = edges[-1], statistics.relationships_of(edges[-1].types)
        assert edge.target is not None
        first = p.RelationshipScan(
            below, variable, edge.source, edge.target, edge.types, edge.direction, rows=size
        )
        done = [edge]
    else:
        labels = [
            label
            for test in (*above, *tests)
            if isinstance(test, HasLabels) and test.subject == Variable(variable)
            for label in test.labels
            if statistics.indexes("node", label)
        ]
        if not labels:
            return None
        size = statistics.label_count(labels[0])
        first, done = p.NodeLabelScan(below, variable, labels[0], rows=size), []
    if plan.rows < _MATCHES_MIN * size:
        return None
    return _followed(first, {variable, *[n for e in done for n in _names(e)]}, done, edges, tests)


def _names(edge: p.Expand) -> tuple[Any, ...]:
    return edge.source, edge.relationship, edge.target


def _pattern(plan: Any) -> tuple[p.Plan, list[p.Expand], list[Expression]] | None:
    """The input of the scan with which ``plan`` begins, its relationships and its predicates."""
    edges: list[p.Expand] = []
    tests: list[Expression] = []
    while isinstance(plan, (p.Filter, p.Expand)):
        if isinstance(plan, p.Filter):
            tests.insert(0, plan.predicate)
        elif plan.into or plan.names is not None:
            return None
        else:
            edges.insert(0, plan)
        plan = plan.input
    if isinstance(plan, p.RelationshipScan) and plan.source != plan.target:
        first = p.Expand(
            plan.input, plan.source, plan.variable, plan.target, plan.types, plan.direction
        )
        edges.insert(0, first)
        bound = {plan.source}
    elif isinstance(plan, (p.NodeLabelScan, p.AllNodesScan)):
        bound = {plan.variable}
        if isinstance(plan, p.NodeLabelScan):
            tests.insert(0, HasLabels(Variable(plan.variable), (plan.label,)))
    else:
        return None
    for edge in edges:
        if edge.source not in bound or not bound.issuperset(edge.distinct_from):
            return None
        bound.update(_names(edge))
    return plan.input, edges, tests


def _followed(
    plan: p.Plan,
    bound: set[str],
    done: list[p.Expand],
    edges: list[p.Expand],
    tests: list[Expression],
) -> p.Plan:
    """``plan`` with the other edges of the pattern, which is a tree, and with its predicates."""
    everything = {name for edge in edges for name in _names(edge)}
    while True:
        for test in [test for test in tests if free_variables(test) & everything <= bound]:
            plan = p.Filter(plan, test, rows=plan.rows)
            tests.remove(test)
        if len(done) == len(edges):
            return plan
        edge = next(e for e in edges if (e.source in bound) != (e.target in bound))
        others = tuple(
            other.relationship
            for other in done
            if other.relationship is not None
            and (
                other.relationship in edge.distinct_from or edge.relationship in other.distinct_from
            )
        )
        plan = step = replace(edge, input=plan, distinct_from=others, rows=edges[-1].rows)
        if edge.source not in bound:
            assert edge.target is not None
            direction = flipped(edge.direction)
            plan = replace(step, source=edge.target, target=edge.source, direction=direction)
        done.append(edge)
        bound.update(_names(edge))
