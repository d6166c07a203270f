"""Answers counts of nodes, property values and relationships from the store's counters.

``MATCH (u:User) RETURN count(u) AS n``::

    EagerAggregation count(u) AS n      NodeCountFromCountStore count( (:User) ) AS n
    NodeByLabelScan u:User

The input must be a bare scan, and each aggregate a count that the store keeps.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from rayft.graph.cypher.algebra.effects import is_random
from rayft.graph.cypher.plan import (
    AggregateItem,
    Aggregation,
    AllNodesScan,
    Argument,
    CountStore,
    Expand,
    Filter,
    NodeLabelScan,
    Plan,
    Project,
    RelationshipScan,
    RollUp,
)
from rayft.graph.cypher.plan.walk import chain_of
from rayft.graph.cypher.syntax import Binary, Direction, Literal, Property, Variable
from rayft.graph.cypher.syntax.variables import free_variables

__all__ = ["count_store"]


def count_store(plan: Plan) -> Plan:
    """``Aggregation(count(*), Scan(Argument))`` becomes ``CountStore``, one for each count.

    So does ``COUNT { (:Label) }``, and a count beside constants: ``RETURN 'users', count(n)``.
    """
    if isinstance(plan, RollUp) and plan.mode == "count":
        rows = AggregateItem(plan.name, "count", (), False)
        stored = _stored(Aggregation(plan.inner, (), (rows,)))
        return replace(stored, input=plan.input, rows=plan.rows) if stored else plan
    if not isinstance(plan, Aggregation) or free_variables(plan.keys) or is_random(plan.keys):
        return plan
    stored = _stored(plan)
    if stored is None or not plan.keys:
        return stored or plan
    if stored.what == "property":
        return plan
    # With a key there is no row if nothing is counted.
    some = Filter(stored, Binary(">", Variable(stored.name), Literal(0)))
    counts = tuple((item.name, Variable(item.name)) for item in plan.aggregates)
    return Project(some, (*plan.keys, *counts))


def _stored(plan: Aggregation) -> CountStore | None:
    """The counts of an aggregation, if the store keeps all of them."""
    match chain_of(plan.input):
        case [Argument() as argument, AllNodesScan() | NodeLabelScan() | RelationshipScan()]:
            scan = plan.input
        case [Argument() as argument, AllNodesScan(), Expand(into=False, names=None)]:
            scan = plan.input  # all relationships, found from the nodes at one end
        case _:
            return None
    counted: Plan = argument
    for item in plan.aggregates:
        what = _nodes if isinstance(scan, (AllNodesScan, NodeLabelScan)) else _relationships
        found = what(scan, item) if item.function == "count" else None
        if found is None:
            return None
        counted = CountStore(counted, item.name, *found)
    return counted if isinstance(counted, CountStore) else None


def _nodes(scan: Any, item: AggregateItem) -> tuple[str, str | None] | None:
    """What a ``CountStore`` counts in place of nodes, or their values of one property."""
    label = scan.label if isinstance(scan, NodeLabelScan) else None
    if _counts(item, (scan.variable,)):
        return "node", label
    if item.distinct or not item.arguments:
        return None
    argument = item.arguments[0]
    if isinstance(argument, Property) and argument.subject == Variable(scan.variable):
        return ("property", argument.key) if label is None else None
    return None


def _relationships(scan: Any, item: AggregateItem) -> tuple[str, None, tuple[str, ...]] | None:
    variable = scan.variable if isinstance(scan, RelationshipScan) else scan.relationship
    if item.distinct:
        # Other than its ends, a relationship comes at most twice, and then counts once.
        return ("relationship", None, scan.types) if _counts(item, (variable,)) else None
    if not _counts(item, (variable, scan.source, scan.target)):
        return None
    what = "end" if scan.direction is Direction.BOTH else "relationship"
    return what, None, scan.types


def _counts(item: AggregateItem, names: tuple[str, ...]) -> bool:
    """Whether the argument of count is never null: ``*`` or a variable of the scan."""
    if not item.arguments:
        return True
    return isinstance(item.arguments[0], Variable) and item.arguments[0].name in names
