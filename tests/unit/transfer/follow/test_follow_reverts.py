"""A revert keeps the rows that a subscriber has found equal."""

import pytest

from tests.support.follow_workload import SHOP
from tests.unit.client.test_reverts_and_loads import conflicts, span_of

pytestmark = pytest.mark.extended(needs="other programs")

BAD = (
    "MATCH (c:Customer), (o:Order) WHERE o.id = c.id + 6 SET c.name = 'Eve', c.own = 1 "
    "WITH o MATCH (o)-[r]->(c) DELETE r CREATE (o)-[:HAS_BUYER]->(c)"
)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("change", "kinds"),
    [
        ("UPDATE customers SET name = 'Eve' WHERE id = 2", ["property"]),
        ("UPDATE orders SET buyer = 2 WHERE id = 8", ["usedLater"]),
        ("INSERT INTO customers VALUES (3, 'Eve')", []),
        ("ALTER TABLE orders ADD note text", ["usedLater"] * 2),  # this takes a refresh
    ],
)
def test_a_subscriber_protects_what_it_has_found(db, source, change, kinds):
    db.query("ALTER DATABASE neo4j SET OPTION pastRetention '1 day'")
    source.run(SHOP)
    with db.follow(source.address) as follower:
        span = span_of(db, BAD)
        source.run(change)
        assert follower.catch_up() == 0
    assert [kind for kind in conflicts(db, span) if kind != "deletedLater"] == kinds
