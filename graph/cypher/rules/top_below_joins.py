"""The first rows of an order are chosen before subqueries and optional matches extend them.

``MATCH (u:User) OPTIONAL MATCH (u)-[r]->(p) RETURN u, count(p) AS n ORDER BY u LIMIT 3``::

    Projection u, n                       Projection u, n
    Top u ASC LIMIT 3                     Top u ASC LIMIT 3
    EagerAggregation u, count(p) AS n     EagerAggregation u, count(p) AS n
    Optional r, p                         Optional r, p
      Expand(All) (u)-[r]->(p)              Expand(All) (u)-[r]->(p)
    NodeByLabelScan u:User                Top anon ASC LIMIT 3
                                          Projection u AS anon
                                          NodeByLabelScan u:User

Each row down there must have the sort values already, and must lead to at least one row of its own.
So no step between drops a row, and each aggregation groups by a key of those rows. A LIMIT without
an order passes such an aggregation, too.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.columns import subject_of, value_below
from rayft.graph.cypher.algebra.effects import asserts, has_state, writes
from rayft.graph.cypher.algebra.properties import drops_no_rows, key_of
from rayft.graph.cypher.plan.walk import chain_of, stacked
from rayft.graph.cypher.rules.top import limited
from rayft.graph.cypher.syntax import Binary, Case, Expression, Literal, Parameter, Variable

__all__ = ["top_below_joins"]

# Fewer rows are sooner extended than sorted twice.
_ROWS_MIN = 32


def top_below_joins(plan: p.Plan) -> p.Plan:
    """A ``Top`` or ``Limit`` with a second one below the lowest join that it may pass."""
    if not isinstance(plan, (p.Limit, p.Top)) or (count := _count(plan)) is None:
        return plan
    items, chain = plan.items if isinstance(plan, p.Top) else (), chain_of(plan.input)
    values: list[Any] = [Variable(name) for name, _ in items]
    groupings: list[list[Any]] = []  # the keys of each aggregation that was passed
    found = None
    for at, step in reversed([*enumerate(chain)]):
        if not drops_no_rows(step) and not (isinstance(step, p.Aggregation) and step.keys):
            break
        groupings += (
            [[Variable(name) for name, _ in step.keys]] if type(step) is p.Aggregation else []
        )
        values, *groupings = [[value_below(step, v) for v in each] for each in (values, *groupings)]
        if not all(isinstance(value, Variable) or subject_of(value) for value in values):
            break
        if isinstance(step, (p.Apply, p.Optional)) and step.input.rows >= _ROWS_MIN:
            key = key_of(step.input)
            is_apart = all(key and {*map(Variable, key)} <= {*each} for each in groupings)
            found = (at, values) if is_apart and (items or groupings) else found
    if found is None or getattr(plan, "presorted", False):
        return plan
    if writes(plan) or asserts(plan) or has_state(plan):
        return plan
    at, values = found
    source = chain[at].input
    first = limited(replace(plan, limit=count, skip=None), source, values)
    fewer = [
        replace(step, rows=step.rows * plan.rows / max(source.rows, 1.0)) for step in chain[at:]
    ]
    return replace(plan, input=stacked(fewer, first))


def _count(plan: p.Limit | p.Top) -> Expression | None:
    """The number of rows up to the last one that is wanted, if that is a constant."""
    limit, skip = plan.limit, plan.skip
    if not isinstance(limit, Literal | Parameter) or not isinstance(
        skip, Literal | Parameter | None
    ):
        return None
    if skip is None:
        return limit
    most = Literal(2**63 - 1)
    fits = Binary("<", skip, Binary("-", most, limit))
    return Case(None, ((fits, Binary("+", skip, limit)),), most)
