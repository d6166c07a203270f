"""The followed graph equals a fresh import after migrations, and keeps what it has added."""

from pathlib import Path

import pytest

import rayft
from rayft.transfer.follow import position, replication, steps
from rayft.transfer.follow.errors import Interrupted
from tests.support.follow_workload import SHOP, dump, fresh_import, rows, until

pytestmark = pytest.mark.slow

MORE = """
CREATE TABLE tags (id int PRIMARY KEY, word text NOT NULL); INSERT INTO tags VALUES (1, 'x');
CREATE TABLE order_tags (order_id int NOT NULL REFERENCES orders,
    tag_id int NOT NULL REFERENCES tags, PRIMARY KEY (order_id, tag_id));
CREATE TABLE visits (page text, seconds int); ALTER TABLE visits REPLICA IDENTITY FULL;
INSERT INTO order_tags VALUES (7, 1); INSERT INTO visits VALUES ('a', 1), ('a', 1);
"""
MARK = """
MATCH (n) WHERE NOT n:RayftImport SET n.mine = labels(n)[0]
WITH n MATCH (n)-[r]->() SET r.mine = type(r)
"""
UNMARKED = """
MATCH (n) WHERE n.mine IS NULL AND NOT n:RayftImport RETURN labels(n)[0] AS name
UNION MATCH ()-[r]->() WHERE r.mine IS NULL RETURN type(r) AS name
"""
NO_BUYER_KEY = "ALTER TABLE orders DROP CONSTRAINT orders_buyer_fkey"


def swap(rename, a, b):
    return "; ".join(rename.format(*pair) for pair in [(a, "spare"), (b, a), ("spare", b)])


# Each migration comes with the labels and types whose entities are new afterwards.
RENAMES = [
    ("ALTER TABLE customers RENAME TO clients", []),
    ("ALTER TABLE clients RENAME id TO nr; ALTER TABLE orders RENAME buyer TO payer", []),
    ("ALTER TABLE order_tags RENAME TO labelled; ALTER TABLE visits RENAME page TO url", []),
    (swap("ALTER TABLE clients RENAME {} TO {}", "name", "bio"), []),
    (swap("ALTER TABLE {} RENAME TO {}", "clients", "tags"), []),
]
DROPS = [
    ("ALTER TABLE customers DROP name; ALTER TABLE visits DROP seconds", []),
    (NO_BUYER_KEY, []),
    ("ALTER TABLE orders ADD FOREIGN KEY (buyer) REFERENCES customers", ["HAS_BUYER"]),
    ("DROP TABLE order_tags, tags; CREATE TABLE news AS SELECT 1 AS id; "
     "ALTER TABLE news ADD PRIMARY KEY (id)", ["News"]),
    ("CREATE SCHEMA old; ALTER TABLE visits SET SCHEMA old; DROP TABLE customers CASCADE", []),
]  # fmt: skip
KEYS = [
    (f"{NO_BUYER_KEY}; ALTER TABLE customers ALTER id TYPE text", []),
    ("ALTER TABLE customers ALTER id TYPE uuid USING md5(id)::uuid", []),
    ("ALTER TABLE visits ADD source text DEFAULT 'web'", []),
    ("ALTER TABLE visits ADD id serial PRIMARY KEY", []),
    ("ALTER TABLE tags DROP CONSTRAINT tags_pkey CASCADE, ADD PRIMARY KEY (word);"
     "ALTER TABLE tags ADD UNIQUE (id); ALTER TABLE order_tags ADD FOREIGN KEY (tag_id) "
     "REFERENCES tags (id)", []),
    ("CREATE TABLE copy (LIKE customers INCLUDING ALL); INSERT INTO copy TABLE customers",
     ["Copy"]),
    ("DROP TABLE customers; ALTER TABLE copy RENAME TO customers", []),
    ("ALTER TABLE order_tags ADD id serial UNIQUE; "
     "CREATE TABLE votes (id int PRIMARY KEY, about int REFERENCES order_tags (id))",
     ["HAS_ORDER", "HAS_TAG", "OrderTag"]),
]  # fmt: skip
TAGS_COPY = "CREATE TABLE {0} (LIKE tags INCLUDING ALL); INSERT INTO {0} TABLE tags;"
COPIES = [
    ("DROP TABLE order_tags;" + TAGS_COPY.format("copy"), ["Copy"]),
    ("ALTER TABLE tags RENAME TO former; ALTER TABLE copy RENAME TO tags", ["Former"]),
    ("DROP TABLE former; ALTER TABLE tags RENAME TO part; CREATE TABLE tags (LIKE part INCLUDING "
     "ALL) PARTITION BY RANGE (id); ALTER TABLE tags ATTACH PARTITION part DEFAULT", []),
    # A table that only takes the name is a new one, and the nodes stay with the renamed one.
    ("ALTER TABLE tags RENAME TO archive; CREATE TABLE tags (LIKE archive INCLUDING ALL);"
     "INSERT INTO tags VALUES (1, 'other')", ["Tag"]),
    ("CREATE SCHEMA old; ALTER TABLE tags SET SCHEMA old;"
     "CREATE TABLE tags (LIKE archive INCLUDING ALL); INSERT INTO tags VALUES (2, 'y')", ["Tag"]),
]  # fmt: skip


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "migrations", [RENAMES, DROPS, KEYS, COPIES], ids=["renames", "drops", "keys", "copies"]
)
def test_the_graph_follows_migrations(db, source, migrations):
    source.run(SHOP + MORE)
    with db.follow(source.address, leave_out="old.*") as follower:
        db.query(MARK)
        for migration, new in migrations:
            source.run(migration)
            assert follower.catch_up() == 0
            assert dump(db) == fresh_import(source.address), migration
            assert rows(db, UNMARKED) == [[name] for name in new], migration
            db.query("MATCH (n) WHERE NOT n:RayftImport SET n.mine = coalesce(n.mine, 'later')")
            db.query("MATCH ()-[r]->() SET r.mine = 'later'")
    if migrations is RENAMES:
        assert rows(db, "MATCH (n:Tag) RETURN DISTINCT n.mine") == [["Customer"]]
        names = ["Client from public.clients", "Order from public.orders", "Tag from public.tags"]
        assert rows(db, "SHOW CONSTRAINTS YIELD name") == [[name] for name in names]
    if migrations is KEYS:
        assert rows(db, "MATCH (n:Customer) RETURN DISTINCT n.mine") == [["Customer"]]


def test_a_drop_and_a_new_table_leave_the_graphs_own_data_alone(db, source):
    source.run(SHOP)
    with db.follow(source.address) as follower:
        db.query("MATCH (o:Order {id: 7}) CREATE (o)-[:HAS_BUYER]->(:Tag {id: 5, name: 'own'})")
        source.run(
            "ALTER TABLE orders DROP buyer; ALTER TABLE customers DROP name;"
            "CREATE TABLE tags (id int PRIMARY KEY); INSERT INTO tags VALUES (1)"
        )
        follower.catch_up()
        assert rows(db, "MATCH (:Order)-[:HAS_BUYER]->(n) RETURN n.name") == [["own"]]
        assert rows(db, "MATCH (n:PublicTag) RETURN n.id") == [[1]]


def test_a_migration_takes_no_property_or_type_that_the_graph_has_added(db, source):
    source.run(SHOP)
    nodes = "MATCH (c:Customer {nr: 'own'}) RETURN c {.public_nr, .score, .public_score}"
    links = "MATCH ()-[r]->() RETURN type(r), count(r), count(r.own) ORDER BY type(r)"
    with db.follow(source.address) as follower:
        db.query(
            "MATCH (o:Order {id: 7}), (c:Customer {id: 2}) SET c.score = 5, c.nr = 'own' "
            "CREATE (o)-[:HAS_PAYER {own: 1}]->(c)-[:FRIENDS {own: 1}]->(c)"
        )
        source.run(
            "ALTER TABLE orders RENAME buyer TO payer; ALTER TABLE customers RENAME id TO nr;"
            "ALTER TABLE customers ADD score int DEFAULT 1; CREATE TABLE friends (a int REFERENCES "
            "customers, b int REFERENCES customers, PRIMARY KEY (a, b));"
            "INSERT INTO friends VALUES (1, 2)"
        )
        assert follower.catch_up() == 0
    with db.follow(source.address) as follower:
        assert follower.status().refreshes == 0
        assert rows(db, nodes) == [[{"public_nr": 2, "score": 5, "public_score": 1}]]
        own = [["FRIENDS", 1, 1], ["HAS_PAYER", 1, 1]]
        assert rows(db, links) == [*own, ["PUBLIC_FRIENDS", 1, 0], ["PUBLIC_HAS_PAYER", 2, 0]]
        source.run("DROP TABLE friends; ALTER TABLE orders DROP payer")
        source.run("ALTER TABLE customers DROP score")
        follower.catch_up()
        assert rows(db, nodes) == [[{"public_nr": 2, "score": 5, "public_score": None}]]
        assert rows(db, links) == own


def test_a_view_with_the_old_name_does_not_hide_a_renamed_table(db, source):
    source.run(SHOP)
    db.import_files(source.address, save_mapping="m.yaml")
    with db.follow(source.address, mapping="m.yaml") as follower:
        source.run("ALTER TABLE orders RENAME TO sales; CREATE VIEW orders AS TABLE sales")
        source.run("INSERT INTO orders VALUES (9, 1)")
        assert follower.catch_up() == 0
        assert rows(db, "MATCH (o:Order)-->() RETURN o.id") == [[7], [8], [9]]


def test_a_migration_goes_on_at_the_step_where_it_was_interrupted(db, source, monkeypatch):
    source.run(SHOP + MORE)
    monkeypatch.setattr(steps, "_ENTITIES_A_STATEMENT", 1)
    monkeypatch.setattr(position, "_REFRESH_BYTES_MAX", 0)
    count_written, calls = position.FencedGraph.count_written, []

    def failing(self, entities):
        calls.append(entities)
        if len(calls) % 5 == 0:
            raise Interrupted("a failover")
        count_written(self, entities)

    with db.follow(source.address) as follower:
        db.query(MARK)
        monkeypatch.setattr(position.FencedGraph, "count_written", failing)
        source.run(swap("ALTER TABLE {} RENAME TO {}", "customers", "orders"))
        follower.catch_up()
    assert len(calls) > 10 and dump(db) == fresh_import(source.address)
    assert rows(db, "MATCH (n:Order) RETURN DISTINCT n.mine") == [["Customer"]]


@pytest.mark.parametrize(
    "change",
    [
        "ALTER TABLE customers ALTER name TYPE varchar(50) USING name || ''",
        "CREATE TEMP TABLE kept ON COMMIT DROP AS TABLE orders; TRUNCATE orders;"
        "INSERT INTO orders TABLE kept",
    ],
)
def test_a_table_that_is_rewritten_after_the_snapshot_keeps_its_nodes(
    db, source, monkeypatch, change
):
    source.run(SHOP)
    create_slot = replication.Replication.create_slot

    def overtaken(self, on_wait):
        monkeypatch.setattr(replication.Replication, "create_slot", create_slot)
        created = create_slot(self, on_wait)
        source.run(change)
        return created

    with db.follow(source.address) as follower:
        db.query(MARK)
        monkeypatch.setattr(replication.Replication, "create_slot", overtaken)
        source.run("ALTER TABLE orders ADD note text")
        follower.catch_up()
        assert dump(db) == fresh_import(source.address) and not rows(db, UNMARKED)


@pytest.mark.filterwarnings("ignore:the graph lacks")
def test_a_mapping_file_keeps_its_names_and_edits(db, source, caplog):
    source.run(SHOP + MORE + "ALTER TABLE customers ADD zip int DEFAULT 7, ADD age int DEFAULT 3")
    db.import_files(source.address, save_mapping="m.yaml")
    text = Path("m.yaml").read_text().replace("Customer", "Person")
    Path("m.yaml").write_text(text.replace("age: long", "age: double"))
    people = (
        "MATCH (:Order {id: 7})-[:HAS_BUYER]->(p:Person) RETURN p {.id, .name, .zip, .age, .bio}"
    )
    expected = [[{"id": 1, "name": "Ada", "zip": "007", "age": 3.0, "bio": None}]]
    with db.follow(source.address, mapping="m.yaml") as follower:
        db.query(MARK)
        source.run("CREATE TABLE news (id int PRIMARY KEY)")
        follower.catch_up()
        assert "lacks the table news" in caplog.text and follower.status().refreshes == 1
        source.run(
            "ALTER TABLE customers RENAME TO clients; ALTER TABLE clients RENAME name TO title;"
            "ALTER TABLE clients ALTER zip TYPE text USING '00' || zip, ALTER age TYPE text;"
            "ALTER TABLE clients DROP bio; ALTER TABLE orders RENAME buyer TO payer;"
            "DROP TABLE tags CASCADE"
        )
        follower.catch_up()
        assert rows(db, people) == expected and not rows(db, UNMARKED)
    for said in ("now called clients", "customers.bio, which", "keeps the edited type double"):
        assert said in caplog.text
    assert not rows(db, "MATCH (n:Tag) RETURN 1")
    with db.follow(source.address, mapping="m.yaml") as follower:
        assert follower.status().refreshes == 0
        source.run("ALTER TABLE clients RENAME title TO called")
        follower.catch_up()
        assert rows(db, people) == expected


def test_flags_keep_their_meaning_under_new_names(db, source):
    source.run(SHOP + MORE)
    flags = {"column": ["name=:IGNORE", "orders.buyer=buyer:long"], "kind": "visits=skip"}
    with db.follow(source.address, **flags) as follower:
        source.run("ALTER TABLE customers RENAME name TO secret; ALTER TABLE visits RENAME TO hits")
        source.run("ALTER TABLE orders DROP buyer")
        follower.catch_up()
    source.run("ALTER TABLE customers RENAME secret TO hidden")
    with db.follow(source.address, **flags):
        assert dump(db) == fresh_import(source.address, column="hidden=:IGNORE", kind="hits=skip")
    with pytest.raises(rayft.FrameError, match="there is no column 'nmae'"):
        db.follow(source.address, column="nmae=:IGNORE")


def test_a_graph_type_keeps_its_names_and_its_required_properties(db, source):
    source.run(SHOP + "ALTER TABLE customers ADD zip int DEFAULT 7, ALTER name SET NOT NULL")
    graph_type = db.import_files(source.address, save_mapping="m.yaml").graph_type
    db.query(f"ALTER CURRENT GRAPH TYPE SET {graph_type}")
    db.query("ALTER CURRENT GRAPH TYPE CLOSE")
    with db.follow(source.address, skip_missing_nodes=True) as follower:
        before = dump(db)
        source.run(
            "ALTER TABLE customers RENAME TO clients; ALTER TABLE clients RENAME id TO nr;"
            "ALTER TABLE orders RENAME buyer TO payer; ALTER TABLE clients DROP name;"
            "ALTER TABLE clients ALTER zip TYPE text"
        )
        assert follower.catch_up() == 0 and dump(db) == before
        source.run(
            "INSERT INTO clients (nr) VALUES (3); UPDATE clients SET zip = '007' WHERE nr = 2"
        )
        assert follower.catch_up() == 2 and dump(db) == before
        db.query("ALTER CURRENT GRAPH TYPE OPEN")
        db.query("DROP ALL CONSTRAINTS")
        until(lambda: follower.catch_up() == 0)
        assert rows(db, "MATCH (c:Customer) RETURN c.nr, c.name, c.zip") == [
            [1, None, "7"],
            [2, None, "007"],
            [3, None, "7"],
        ]


def test_a_guessed_foreign_key_stays_and_needs_no_refresh_at_a_start(db, source):
    source.run(SHOP + "CREATE TABLE logs (id int PRIMARY KEY, customer_id int)")
    source.run("INSERT INTO logs VALUES (1, 1)")
    db.follow(source.address).stop()
    with db.follow(source.address) as follower:
        assert follower.status().refreshes == 0
        source.run("UPDATE logs SET customer_id = NULL; ALTER TABLE logs ADD line text")
        follower.catch_up()
        source.run("UPDATE logs SET customer_id = 2")
        follower.catch_up()
        assert dump(db) == fresh_import(source.address)


def test_what_a_mapping_lacks_stops_the_first_import_and_is_set_aside_later(db, source):
    source.run("CREATE TABLE items (id int PRIMARY KEY); INSERT INTO items VALUES (1)")
    db.import_files(source.address, save_mapping="m.yaml")
    source.run("ALTER TABLE items ADD size int DEFAULT 3")
    with pytest.raises(rayft.FrameError, match="lacks the column 'size'"):
        db.follow(source.address, mapping="m.yaml")
    assert rows(db, "MATCH (n) RETURN count(n)") == [[0]]
    with db.follow(source.address, mapping="m.yaml", leave_out="items.size") as follower:
        source.run("CREATE TABLE news (id int PRIMARY KEY); INSERT INTO items VALUES (2)")
        with pytest.warns(UserWarning, match="leave_out='news'"):
            assert follower.catch_up() == 1
        assert rows(db, "MATCH (n:Item) RETURN n.id, n.size") == [[1, None], [2, None]]
    with db.follow(source.address, mapping="m.yaml", leave_out=["items.size", "news"]) as follower:
        assert follower.catch_up() == 0
