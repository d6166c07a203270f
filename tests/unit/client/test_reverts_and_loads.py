"""Reverts beside refreshes, imports, open transactions and large commits, through the handle."""

from concurrent.futures import ThreadPoolExecutor
from itertools import takewhile

import pytest

import rayft

pytestmark = pytest.mark.extended(needs="whole servers")

REVERT = "REVERT DATABASE neo4j BETWEEN $before AND $after"
CONFLICTS = "SHOW REVERT CONFLICTS neo4j BETWEEN $before AND $after YIELD kind"
PRICES = "MATCH (p:Product) RETURN p.id, p.price ORDER BY p.id"
LINKS = "MATCH (n) WITH n MATCH (n)-[r]->() RETURN size(collect(r))"


@pytest.fixture(scope="module")
def opened():
    with rayft.open() as handle:
        yield handle


@pytest.fixture
def db(opened):
    opened.query("CREATE OR REPLACE DATABASE neo4j OPTIONS {pastRetention: '1 day'}")
    return opened


def span_of(db, write):
    before = db.bookmark
    db.query(write) if isinstance(write, str) else write()
    return {"before": before, "after": db.bookmark}


def conflicts(db, span):
    return sorted(row[0] for row in db.query(CONFLICTS, span))


def refresh(db, *prices):
    rows = [{"id": id, "price": price} for id, price in enumerate(prices)]
    return span_of(db, lambda: db.refresh_nodes(rows, "Product", key="id"))


def prices(db):
    return [row[1] for row in db.query(PRICES)]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("capture", ["OFF", "FULL"])
@pytest.mark.parametrize(
    ("bad", "later", "kinds"),
    [
        ((5, 2, 3), (5, 2, 3), ["property"]),
        ((5, 2, 3), (5, 2, 9), ["property"]),
        ((1, 2, 3, 4), (1, 2, 3, 4), ["usedLater"]),
        ((1, 2), (1, 2), ["deletedLater"]),
    ],
)
def test_a_refresh_protects_the_rows_that_it_confirms(db, bad, later, kinds, capture):
    db.query(f"ALTER DATABASE neo4j SET OPTION txLogEnrichment '{capture}'")
    refresh(db, 1, 2, 3)
    first = refresh(db, *bad)
    change = capture == "OFF" or db.query("CALL db.cdc.current()").single()[0]
    second = refresh(db, *later)
    if capture != "OFF" and bad == later:
        assert db.query("CALL db.cdc.current()").single()[0] == change
    assert conflicts(db, first) == kinds
    db.query("CREATE BRANCH undo FROM neo4j")
    db.query(f"{REVERT} IN BRANCH undo ON CONFLICT KEEP PRESENT", first)
    assert prices(db.use("neo4j@undo")) == list(later)
    db.query("DROP BRANCH undo FROM neo4j")
    for span in (second, first):
        db.query(REVERT, span)
    assert prices(db) == [1, 2, 3]


def test_a_refresh_confirms_no_other_column_label_or_failed_run(db):
    refresh(db, 1, 2, 3)
    span = span_of(db, "MATCH (p:Product) SET p.score = 1 CREATE (:Note)")
    refresh(db, 1, 2, 3)
    assert conflicts(db, span) == []
    span = span_of(db, "MATCH (p:Product) SET p.price = 1")
    db.refresh_nodes([{"id": 0, "price": 1}], "Product", key="id", dry_run=True)
    with pytest.raises(rayft.RayftError, match="would be removed"):
        refresh(db, 1)
    assert conflicts(db, span) == []


def test_a_node_that_a_refresh_has_loaded_again_gets_its_relationships_back(db):
    refresh(db, 1, 2, 3)
    db.query("MATCH (p:Product {id: 2}) CREATE (:Customer)-[:BOUGHT]->(p)")
    span = refresh(db, 1, 2)
    refresh(db, 1, 2, 4)
    assert conflicts(db, span) == ["duplicate"]
    db.query(f"{REVERT} ON CONFLICT KEEP PRESENT", span)
    assert db.query("MATCH ()-[:BOUGHT]->(p) RETURN p.price").single()[0] == 4


def test_a_refresh_without_changes_writes_nothing_where_no_past_is_kept(db):
    db.query("ALTER DATABASE neo4j REMOVE OPTION pastRetention")
    refresh(db, 1, 2)
    span = refresh(db, 1, 2)
    assert span["before"] == span["after"]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("way", ["import_nodes", "refresh_nodes"])
def test_a_load_protects_the_rows_for_which_it_has_nothing_to_write(db, way):
    db.import_nodes([{"id": 0}], "Tag", key="id")
    span = span_of(db, "CREATE (:Tag {id: 1}), (:Other)")
    getattr(db, way)([{"id": 0}, {"id": 1}], "Tag", key="id")
    assert conflicts(db, span) == ["usedLater"]


def test_an_open_transaction_does_not_merge_a_restored_relationship_again(db):
    db.query("CREATE (:A)-[:R]->(:B)")
    span = span_of(db, "MATCH ()-[r]->() DELETE r")
    reverts = [span]

    def work(transaction):
        transaction.query("MATCH (a:A), (b:B) MERGE (a)-[:R]->(b)").consume()
        if reverts:
            db.independent().query(REVERT, reverts.pop())

    db.execute_write(work)
    assert [row[0] for row in db.query("MATCH ()-[r]->() RETURN id(r)")] == [0]


def test_the_same_value_on_400_000_nodes_conflicts_and_other_large_commits_do_not(db):
    db.query("UNWIND range(1, 400000) AS i CREATE (:N {x: 0})")
    span = span_of(db, "MATCH (n:N) SET n.x = 1")
    db.query("MATCH (n:N) SET n.y = 1")
    assert conflicts(db, span) == []
    db.query("MATCH (n:N) SET n.x = 1")
    with pytest.raises(rayft.QueryError, match="400000 conflicts"):
        db.query(REVERT, span)


def test_100_000_relationships_come_back_once_beside_a_client_that_merges_them(db):
    db.query("UNWIND range(1, 100000) AS i CREATE (:S {i: i})-[:K]->(:T {i: i})")
    for label in "ST":
        db.query(f"CREATE INDEX FOR (n:{label}) ON (n.i)")
    span = span_of(db, "MATCH ()-[r]->() DELETE r")
    merge = "MATCH (s:S {i: $i}), (t:T {i: $i}) MERGE (s)-[:K]->(t)"
    with ThreadPoolExecutor(1) as pool:
        revert = pool.submit(db.query, f"{REVERT} ON CONFLICT KEEP PRESENT", span)
        for i in takewhile(lambda _: not revert.done(), range(1, 100_000)):
            db.query(merge, i=i)
        revert.result()
    assert db.query(LINKS).single()[0] == 100_000
