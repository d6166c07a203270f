"""Answers counts of nodes, property values and relationships from the store's counters.

``MATCH (u:User) RETURN count(u) AS n``::

    EagerAggregation count(u) AS n      NodeCountFromCountStore count( (:User) ) AS n
    NodeByLabelScan u:User

The input must be a bare scan, and each aggregate a count that the store keeps.
"""

from dataclasses import replace

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.effects import is_random
from rayft.graph.cypher.plan.walk import chain_of
from rayft.graph.cypher.syntax import Binary, Direction, Literal, Property, Variable
from rayft.graph.cypher.syntax.variables import free_variables


def count_store(plan: p.Plan) -> p.Plan:
    """Replace counts over a bare scan by ``CountStore`` steps, one for each count.

    This also covers ``COUNT { (:Label) }``, and constant grouping keys, as in
    ``RETURN 'users', count(n)``.
    """
    if isinstance(plan, p.RollUp) and plan.mode == "count":
        rows = p.AggregateItem(plan.name, "count", (), False)
        stored = _stored(p.Aggregation(plan.inner, (), (rows,)))
        return replace(stored, input=plan.input, rows=plan.rows) if stored else plan
    if not isinstance(plan, p.Aggregation) or free_variables(plan.keys) or is_random(plan.keys):
        return plan
    stored = _stored(plan)
    if stored is None or not plan.keys:
        return stored or plan
    if stored.what == "property":
        return plan
    # With a grouping key, an empty input must give no row, rather than a count of 0.
    non_empty = p.Filter(stored, Binary(">", Variable(stored.name), Literal(0)))
    counts = tuple((item.name, Variable(item.name)) for item in plan.aggregates)
    return p.Project(non_empty, (*plan.keys, *counts))


def _stored(plan: p.Aggregation) -> p.CountStore | None:
    """Build ``CountStore`` steps for an aggregation, if the store maintains all of its counts."""
    match chain_of(plan.input):
        case [p.Argument(), p.AllNodesScan() | p.NodeLabelScan() | p.RelationshipScan() as scan]:
            scanned = Variable(scan.variable)
        case [
            p.Argument(),
            p.AllNodesScan(),
            p.Expand(into=False, names=None, relationship=str(name)),
        ]:
            # Expanding from all nodes is equivalent to a scan of the relationships.
            scanned = Variable(name)
        case _:
            return None
    count_steps = None
    for item in plan.aggregates:
        if item.function != "count" or not (counter_fields := _counter(plan.input, scanned, item)):
            return None
        count_steps = p.CountStore(count_steps or p.Argument(), item.name, *counter_fields)
    return count_steps


def _counter(
    scan: p.Plan, own: Variable, item: p.AggregateItem
) -> tuple[str, str | None, tuple[str, ...]] | None:
    """Return the ``CountStore`` fields for a count over a scan that binds ``own``, or None.

    The fields are ``what``, ``label`` and ``types``. For ``count(n.key)``, ``label`` is the key.
    """
    (value,) = item.arguments or (own,)
    label = scan.label if isinstance(scan, p.NodeLabelScan) else None
    if isinstance(scan, (p.AllNodesScan, p.NodeLabelScan)):
        if isinstance(value, Property) and value.subject == own and not item.distinct:
            return ("property", value.key, ()) if label is None else None
        return ("node", label, ()) if value == own else None
    assert isinstance(scan, (p.Expand, p.RelationshipScan))
    # An undirected pattern matches a relationship up to twice, and DISTINCT counts it once. An end
    # node may repeat any number of times, so its distinct count is not stored.
    ends = () if item.distinct else [Variable(end) for end in (scan.source, scan.target) if end]
    what = "end" if ends and scan.direction is Direction.BOTH else "relationship"
    return (what, None, scan.types) if value in (own, *ends) else None
