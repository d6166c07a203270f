"""A subscriber finds a merged node by each of its keys, and leaves other parts' facts alone."""

import pytest

import rayft
from tests.support.follow_workload import rows

pytestmark = pytest.mark.extended(needs="other programs")

SHOP = """
CREATE TABLE customers (id int PRIMARY KEY, name text, city text);
CREATE TABLE orders (id int PRIMARY KEY, customer_id int REFERENCES customers);
INSERT INTO customers VALUES (1, 'Ada'), (2, 'A.'), (3, 'Bo'), (4, 'Cy'), (5, 'Di');
INSERT INTO orders VALUES (7, 2);
"""
MERGE = """
MATCH (a:Customer {id: 1}), (b:Customer {id: 2})
CALL rayft.refactor.mergeNodes([a, b]) YIELD node RETURN 1
"""
CUSTOMERS = "MATCH (c:Customer) RETURN c.id, c.name, c.city, COUNT { (c)<--(:Order) } ORDER BY c.id"


def test_changes_reach_a_merged_node(db, source):
    source.run(SHOP)
    with db.follow(source.address) as follower:
        db.query(MERGE)
        source.run("UPDATE customers SET name = 'x', city = 'Rome' WHERE id = 2")
        source.run("INSERT INTO orders VALUES (8, 2)")
        assert follower.catch_up() == 0 and follower.status().refreshes == 1
        assert rows(db, CUSTOMERS)[:2] == [[1, "Ada", "Rome", 2], [3, "Bo", None, 0]]
        db.import_nodes([{"id": 3}, {"id": 9}], "Customer", key="id", part="crm")
        source.run("DELETE FROM customers WHERE id IN (1, 3)")
        assert follower.catch_up() == 0
        assert rows(db, CUSTOMERS)[:2] == [[2, "x", "Rome", 2], [3, None, None, 0]]
        assert rows(db, CUSTOMERS)[-1][0] == 9


def test_a_renamed_key_stops_the_subscriber(db, source):
    source.run(SHOP)
    with db.follow(source.address) as follower:
        db.query(MERGE)
        source.run("ALTER TABLE customers RENAME id TO code; UPDATE customers SET city = 'Rome'")
        with pytest.raises(rayft.RayftError, match="replace its name in rayftRows"):
            follower.catch_up()
    db.query("""MATCH (n:RayftMerged) SET n.rayftRows = replace(n.rayftRows, '"id"', '"code"')""")
    with db.follow(source.address) as follower:
        assert follower.catch_up() == 0
    found = rows(db, "MATCH (c:Customer {city: 'Rome'}) RETURN c.code ORDER BY c.code")
    assert found == [[1], [3], [4], [5]]


@pytest.mark.slow
def test_a_subscriber_has_no_part(db, source):
    source.run(SHOP)
    with (
        pytest.raises(rayft.FrameError, match="no named part"),
        db.follow(source.address, part="a"),
    ):
        pass
    db.import_files(source.address, part="a")
    assert db.refresh_files(source.address, part="a").unchanged == 7
