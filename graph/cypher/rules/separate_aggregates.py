"""Aggregates each branch of a pattern separately, to avoid the product of the branches.

``MATCH (u:User)-[r:KNOWS]->(a), (u)-[s:WROTE]->(b) RETURN u, count(DISTINCT a) AS x,
count(DISTINCT b) AS y``::

    EagerAggregation u, count(DISTINCT a) AS x, ...     EagerAggregation u, max(x) AS x, max(y) AS y
    Expand(All) (u)-[r:KNOWS]->(a)                      Union u, x, y
    Filter u:User                                         Projection null AS y
    RelationshipScan (u)-[s:WROTE]->(b)                   EagerAggregation u, count(DISTINCT a) AS x
                                                          Expand(All) (u)-[r:KNOWS]->(a)
                                                          Filter u:User
                                                          RelationshipScan (u)-[s:WROTE]->(b)
                                                          Projection null AS x
                                                          EagerAggregation u, count(DISTINCT b) AS y
                                                          Expand(All) (u)-[r:KNOWS]->(a)
                                                          Filter u:User
                                                          RelationshipScan (u)-[s:WROTE]->(b)

All parts of the union have the same groups. Each reads only one branch of the pattern, so
``count_matches.py`` can count the other branches instead of listing them. The input runs once for
each part, so it must not write, be random, or sort.

Among 10,000 people, the rule makes ``MATCH (p:Person) OPTIONAL MATCH (p)-[:HAS_INTEREST]->(t)
OPTIONAL MATCH (p)<-[:HAS_MEMBER]-(f) RETURN p.id, count(DISTINCT t.id), count(DISTINCT f.id)`` over
six times as fast.
"""

from dataclasses import replace
from math import prod

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.aggregates import heeds_duplicates
from rayft.graph.cypher.algebra.columns import bound_by
from rayft.graph.cypher.algebra.effects import is_random, is_row_wise, steps
from rayft.graph.cypher.algebra.properties import sorts
from rayft.graph.cypher.plan.walk import steps_of
from rayft.graph.cypher.syntax import Literal, Variable
from rayft.graph.cypher.syntax.variables import free_variables

# The minimum number of input rows, and the minimum factor by which each part must reduce them.
# Otherwise a single aggregation is faster.
_ROWS_MIN = 50_000  # tuning only; tests vary it from 0 to 16
_GAIN_MIN = 4  # tuning only; tests vary it from 0 to 2


def separate_aggregates(plan: p.Plan) -> p.Plan:
    """Split an aggregation by the variables that its aggregates read, if each part gains enough."""
    if not isinstance(plan, p.Aggregation) or plan.input.rows < _ROWS_MIN:
        return plan
    if any(heeds_duplicates(item) and item.function != "count" for item in plan.aggregates):
        return plan
    keys = free_variables(tuple(key for _, key in plan.keys))
    # Group the aggregates by the variables that they read, apart from the grouping keys.
    groups: dict[frozenset[str], list[p.AggregateItem]] = {}
    for item in plan.aggregates:
        groups.setdefault(free_variables(item.arguments) - keys, []).append(item)
    aggregated = frozenset[str]().union(*groups)
    # A part gains the fan-out of the branches that it does not read.
    if (
        len(groups) < 2
        or min(_fan_out(plan.input, aggregated - variables) for variables in groups) < _GAIN_MIN
    ):
        return plan
    if is_random(plan) or not all(map(_can_run_again, steps(plan.input))):
        return plan
    # Each part computes its own aggregates, and null for the others. ``max`` then picks, for each
    # group and aggregate, the one value that is not null.
    parts = []
    for items in groups.values():
        nulls = tuple((item.name, Literal(None)) for item in plan.aggregates if item not in items)
        parts.append(p.Extend(replace(plan, aggregates=tuple(items)), nulls, rows=plan.rows))
    names = tuple(name for name, _ in plan.keys)
    results = tuple(item.name for item in plan.aggregates)
    return p.Aggregation(
        p.Union(tuple(parts), names + results, rows=plan.rows * len(parts)),
        tuple((name, Variable(name)) for name in names),
        tuple(p.AggregateItem(name, "max", (Variable(name),), False) for name in results),
        rows=plan.rows,
    )


def _can_run_again(step: p.Plan) -> bool:
    return isinstance(step, p.Argument) or (is_row_wise(step) and not sorts(step))


def _fan_out(plan: p.Plan, names: frozenset[str]) -> float:
    """Estimate the factor by which the steps that bind any of ``names`` multiply the rows.

    A search for shortest paths does not count, because every part would have to repeat it.
    """
    joins = [step for step in steps_of(plan) if not isinstance(step, p.ShortestPath)]
    binding = [step for step in joins if names & bound_by(step)]
    return float(prod(step.rows / max(step.input.rows, 1.0) for step in binding))
