"""Removes an OPTIONAL MATCH whose variables are unused, if duplicate rows do not matter.

``MATCH (u:User) OPTIONAL MATCH (u)-->(p) RETURN count(DISTINCT u) AS n``::

    EagerAggregation count(DISTINCT u) AS n      EagerAggregation count(DISTINCT u) AS n
    Optional                                     NodeByLabelScan u:User
      Expand(All) (u)-[]->()
    NodeByLabelScan u:User

Among 100,000 users, the rule makes the statement above ten times as fast if its pattern is
``(u)-[:KNOWS*1..3]->(p)``. It also decides answers: a condition of the removed clause raises no
error, and released statements may rely on that.
"""

from collections.abc import Sequence

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.plan.walk import with_children
from rayft.graph.cypher.rules.paths.readers import Exit, ignores_duplicates, until_consumer


def unread_optionals(plan: p.Plan, readers: Sequence[p.Plan] = ()) -> p.Plan:
    """Remove each OPTIONAL MATCH that has no effect. ``readers`` are the steps above ``plan``."""
    # ``column_lifetimes.py`` has left in ``nulls`` only the columns that a later step reads.
    if isinstance(plan, p.Optional) and not plan.nulls:
        _, consumer = until_consumer([plan, *readers])
        if consumer is not None and ignores_duplicates(consumer):
            return unread_optionals(plan.input, readers)
    below = plan.input if isinstance(plan, p.Step) else None
    return with_children(
        plan,
        lambda child: unread_optionals(child, [plan if child is below else Exit(plan), *readers]),
    )
