"""One row never stops a follower: it is a dead letter, counted and named until it is resolved."""

import pytest

from rayft.transfer.follow import screening
from rayft.transfer.sources import spool
from tests.support.follow_workload import SHOP, dump, fresh_import, rows, until

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings("ignore:the graph lacks"),
]

LOOSE = """
CREATE TABLE logs (id int PRIMARY KEY, customer_id int);
CREATE TABLE customer_orders (customer_id int, order_id int, at timestamptz DEFAULT now(),
    PRIMARY KEY (customer_id, order_id));
CREATE TABLE gifts (giver int NOT NULL, taker int NOT NULL, at timestamptz DEFAULT now());
ALTER TABLE gifts REPLICA IDENTITY FULL;
INSERT INTO logs VALUES (1, 1), (2, 2); INSERT INTO customer_orders VALUES (1, 7), (2, 7);
INSERT INTO gifts VALUES (1, 2), (1, 2)
"""
ENDS = {"start": "giver=Customer", "end": "taker=Customer", "reference": "customer_id=Customer"}


def test_references_come_and_go_with_their_nodes_without_a_refresh(db, source):
    source.run(SHOP + LOOSE)
    with db.follow(source.address, **ENDS) as follower:
        for change, count in [
            ("DELETE FROM customers WHERE id = 2", 4),
            ("DELETE FROM gifts WHERE ctid = (SELECT min(ctid) FROM gifts)", 3),
            ("INSERT INTO logs VALUES (3, 2), (4, 5); UPDATE customer_orders SET at = now()", 5),
            ("UPDATE logs SET customer_id = 1 WHERE id = 3; DELETE FROM logs WHERE id = 4", 3),
            ("UPDATE customers SET id = 2", 4),
            ("INSERT INTO customers VALUES (1)", 0),
            ("UPDATE customers SET id = -id; UPDATE customers SET id = 3 + id", 0),
        ]:
            source.run(change)
            assert follower.catch_up() == follower.status().set_aside == count, change
            assert dump(db) == fresh_import(source.address, **ENDS), change
        assert follower.status().refreshes == 1


@pytest.mark.sampled(1)
@pytest.mark.parametrize("leave_out", [[], ["gifts:incomplete"]])
@pytest.mark.parametrize("identity", ["DEFAULT", "FULL"])
def test_a_row_with_a_null_end_is_set_aside(db, source, identity, leave_out):
    source.run(f"""CREATE TABLE customers (id int PRIMARY KEY); INSERT INTO customers VALUES (1);
        CREATE TABLE gifts (id int PRIMARY KEY, giver int, taker int);
        ALTER TABLE gifts REPLICA IDENTITY {identity}; INSERT INTO gifts VALUES (1, 1, 1)""")
    ends = {"start": ENDS["start"], "end": ENDS["end"]}
    with db.follow(source.address, leave_out=leave_out, **ends) as follower:
        for change, count, linked in [
            ("INSERT INTO gifts VALUES (2, 1, NULL)", 1, [[1]]),
            ("UPDATE gifts SET giver = NULL WHERE id = 1", 2, []),
            ("ALTER TABLE customers ADD note text", 2, []),  # causes a refresh
            ("UPDATE gifts SET taker = 1 WHERE id = 2", 1, [[2]]),
            ("DELETE FROM gifts WHERE id = 1", 0, [[2]]),
        ]:
            source.run(change)
            assert follower.catch_up() == (0 if leave_out else count), change
            assert rows(db, "MATCH ()-[r]->() RETURN r.id") == linked, change


def test_waiting_warns_and_a_new_follower_knows_what_is_set_aside(db, source, caplog):
    source.run(SHOP + "ALTER TABLE orders DISABLE TRIGGER ALL; INSERT INTO orders VALUES (9, 3)")
    name = "orders (id = 9): it refers to no node :Customer with id = 3"
    with db.follow(source.address) as follower:
        assert follower.status().set_aside_names == (name,) and name in caplog.text
        assert "dead letters: 1" in str(follower.status())
        ((lsn,),) = source.rows("SELECT pg_current_wal_lsn()::text")
        for wait in (follower.catch_up, lambda: db.wait_for_lsn(lsn)):
            with pytest.warns(UserWarning, match="no node :Customer"):
                assert wait() == 1
        db.query("MATCH (o:Order) SET o.mine = o.id")
    source.run("UPDATE orders SET id = 6 WHERE id = 7")
    with db.follow(source.address) as follower:
        source.run("INSERT INTO customers VALUES (3)")
        assert follower.catch_up() == 0 and dump(db) == fresh_import(source.address)
    assert rows(db, "MATCH (o:Order) RETURN o.mine") == [[7], [8], [9]]


def test_a_bad_value_leaves_its_node_as_it_was_until_it_is_corrected(db, source, monkeypatch):
    monkeypatch.setattr(screening, "ROW_BYTES_MAX", 2**20)
    source.run(SHOP + "ALTER TABLE customers ADD opens time DEFAULT '08:00'")
    graph_type = db.import_files(source.address, save_mapping="m.yaml").graph_type
    db.query(f"ALTER CURRENT GRAPH TYPE SET {graph_type}")
    with db.follow(source.address) as follower:
        db.query("MATCH (c:Customer) SET c.mine = c.id")
        before = dump(db)
        for change, count in [
            ("UPDATE customers SET opens = '24:00', name = 'Bo' WHERE id = 2", 1),
            ("UPDATE customers SET bio = repeat('x', 2000000) WHERE id = 1", 2),
            ("UPDATE customers SET name = 'secret'", 2),
            ("INSERT INTO customers (id, opens) VALUES (3, '24:00')", 3),
            ("ALTER TABLE customers ADD note text", 3),  # causes a refresh
        ]:
            source.run(change)
            assert follower.catch_up() == count and dump(db) == before, change
        assert sorted(follower.status().set_aside_names)[:2] == [
            "customers (id = 1): bio has 2,000,000 bytes, and a row may have 1,048,576",
            "customers (id = 2): the value of opens does not fit the type localtime",
        ]
        source.run("INSERT INTO orders VALUES (9, 3)")
        assert follower.catch_up() == 4
        source.run("UPDATE customers SET opens = '23:59', bio = ''")
        assert follower.catch_up() == 0 and dump(db) == fresh_import(source.address)
        assert follower.status().refreshes == 2
    assert rows(db, "MATCH (c:Customer) WHERE c.id < 3 RETURN c.mine") == [[1], [2]]


def test_a_decimal_is_rounded_only_by_choice(db, source):
    source.run(
        "CREATE TABLE rates (id int PRIMARY KEY, x numeric); INSERT INTO rates VALUES (1, 2.5)"
    )
    stored = "MATCH (r:Rate) RETURN r.x"
    with db.follow(source.address) as follower:
        source.run("INSERT INTO rates VALUES (2, 1.000000000000000001), (3, 3.5)")
        assert follower.catch_up() == 1 and rows(db, stored) == [[2.5], [3.5]]
        assert "a Float would round the value of x" in follower.status().set_aside_names[0]
    with db.follow(source.address, column=["x=x:double"]) as follower:
        assert follower.catch_up() == 0 and rows(db, stored) == [[1.0], [2.5], [3.5]]


def test_no_decimal_of_an_array_is_rounded(db, source):
    source.run("CREATE TABLE rates (id int PRIMARY KEY, x numeric[])")
    source.run("INSERT INTO rates VALUES (1, '{2.5}')")
    with db.follow(source.address) as follower:
        source.run("""INSERT INTO rates VALUES
            (2, '{9007199254740993, 0.5}'), (3, '{1.000000000000000001}'), (4, '{-1, 0.10}')""")
        assert follower.catch_up() == 2
        assert rows(db, "MATCH (r:Rate) RETURN r.x") == [[[-1.0, 0.1]], [[2.5]]]


def test_a_list_counts_with_the_size_that_it_has_in_the_graph(db, source, monkeypatch):
    monkeypatch.setattr(spool, "_LARGE_CELL_BYTES", 100)
    monkeypatch.setattr(screening, "ROW_BYTES_MAX", 1000)
    source.run("CREATE TABLE series (id int PRIMARY KEY, points float8[])")
    with db.follow(source.address) as follower:
        source.run(
            "INSERT INTO series SELECT n, array_fill(1, ARRAY[n*100]) FROM generate_series(1, 2) n"
        )
        assert follower.catch_up() == 1 and rows(db, "MATCH (s:Series) RETURN s.id") == [[1]]


def test_a_row_that_breaks_a_constraint_waits_until_it_fits(db, source):
    source.run(SHOP)
    db.query("CREATE CONSTRAINT names FOR (c:Customer) REQUIRE c.name IS UNIQUE")
    with db.follow(source.address) as follower:
        source.run("INSERT INTO customers VALUES (3, 'Ada'), (4, 'Bob'), (5, 'Cy')")
        assert follower.catch_up() == 2 and follower.status().refreshes == 1
        assert "against the constraint names" in follower.status().set_aside_names[0]
        source.run("DELETE FROM customers WHERE id = 1")
        assert follower.catch_up() == 1
        assert rows(db, "MATCH (c:Customer) RETURN c.id") == [[2], [3], [5]]
        db.query("DROP CONSTRAINT names")
        until(lambda: not follower.status().set_aside)
        assert dump(db) == fresh_import(source.address)


def test_a_row_that_a_trigger_refuses_is_found_among_others(db, source):
    source.run(SHOP)
    db.query(
        "CREATE TRIGGER picky ON () CREATE BEFORE COMMIT EXECUTE "
        "UNWIND createdVertices AS n WITH n WHERE n.id = 13 SET n.x = 1 / 0"
    )
    with db.follow(source.address) as follower:
        source.run("INSERT INTO orders SELECT generate_series(10, 15), 1")
        assert follower.catch_up() == 1
        assert follower.status().set_aside_names[0].startswith("orders (id = 13): ")
        assert rows(db, "MATCH (o:Order)-->(:Customer {id: 1}) RETURN count(o)") == [[6]]
        source.run("UPDATE orders SET id = 16 WHERE id = 13")
        assert follower.catch_up() == 0 and dump(db) == fresh_import(source.address)


def test_rows_whose_chosen_key_is_null_or_repeats_are_set_aside(db, source):
    source.run(SHOP + "ALTER TABLE customers REPLICA IDENTITY FULL")
    flags = {"table": "customers", "id": "name"}
    with db.follow(source.address, **flags) as follower:
        for change, count in [
            ("INSERT INTO customers VALUES (3, NULL), (4, NULL)", 2),
            ("INSERT INTO customers VALUES (5, 'Ada')", 3),
            ("DELETE FROM customers WHERE id IN (1, 3)", 1),
            ("UPDATE customers SET name = 'Bob' WHERE id = 4", 1),
            ("DELETE FROM customers WHERE id = 2", 0),
        ]:
            source.run(change)
            assert follower.catch_up() == count, change
            assert dump(db) == fresh_import(source.address, **flags), change


def test_a_table_that_cannot_be_followed_is_set_aside_and_can_be_updated(db, source):
    source.run(SHOP)
    with db.follow(source.address) as follower:
        db.query("MATCH (c:Customer) SET c.mine = c.id")
        source.run("CREATE TABLE logs (line text)")
        assert follower.catch_up() == 1 and follower.status().refreshes == 1
        source.run("ALTER TABLE customers REPLICA IDENTITY NOTHING")
        assert follower.catch_up() == 2
        assert "customers REPLICA IDENTITY FULL" in follower.status().set_aside_names[0]
        source.run("DELETE FROM logs; UPDATE customers SET name = 'x'; UPDATE orders SET buyer = 2")
        follower.catch_up()
        assert rows(db, "MATCH (:Order)-->(c) RETURN c.name") == [["Bob"], ["Bob"]]
        source.run("ALTER TABLE customers REPLICA IDENTITY DEFAULT; DROP TABLE logs")
        assert follower.catch_up() == 0 and dump(db) == fresh_import(source.address)
    assert rows(db, "MATCH (c:Customer) RETURN c.mine") == [[1], [2]]


def test_a_table_whose_rows_the_source_cannot_send_stops_no_other(db, source, psycopg):
    source.run("CREATE DATABASE legacy ENCODING 'SQL_ASCII' LOCALE 'C' TEMPLATE template0")
    address = source.address.rpartition("/")[0] + "/legacy"
    with psycopg.connect(address, autocommit=True) as sql:
        sql.execute(SHOP)
        with db.follow(address) as follower:
            db.query("MATCH (c:Customer) SET c.mine = c.id")
            sql.execute(r"UPDATE customers SET name = convert_from('\xe9', 'SQL_ASCII')")
            sql.execute("INSERT INTO orders VALUES (9, 1)")
            assert follower.catch_up() == 1
            status = follower.status()
            assert "rows of customers" in status.set_aside_names[0] and "0xe9" in status.last_error
            sql.execute("UPDATE customers SET name = name; INSERT INTO orders VALUES (10, 2)")
            assert follower.catch_up() == 1
            assert rows(db, "MATCH (:Order)-->(c) RETURN c.mine ORDER BY c") == [[1], [1], [2], [2]]
        sql.execute("UPDATE customers SET name = 'Zoe'")
        with db.follow(address) as follower:
            assert follower.catch_up() == 0 and dump(db) == fresh_import(address)
    db.unfollow(address)
