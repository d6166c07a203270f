"""Follows a real PostgreSQL into a graph in this process."""

import logging
import re
import signal
import socket
import threading
from pathlib import Path
from types import SimpleNamespace

import pytest
from bolt_cluster import BoltCluster

import rayft
from rayft.actors.database.auth import passwords
from rayft.actors.database.auth.authentication_settings import AuthenticationSettings
from rayft.cli.transfer import subscriber_command as follow_command
from rayft.cli.transfer.import_command import import_files
from rayft.client.display import warned
from rayft.transfer.follow import applier, job, position, stream, transactions
from tests.support import sql_servers
from tests.support.follow_workload import SHOP, SLOT, Workload, dump, fresh_import, rows, until

pytestmark = pytest.mark.extended(needs="other programs")


def left_in(source):
    slots = "SELECT slot_name FROM pg_replication_slots"
    return source.rows(f"{slots} UNION ALL SELECT pubname FROM pg_publication")


@pytest.mark.parametrize(
    "seed", [0, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(1, 16))]
)
def test_random_transactions_are_applied_without_a_refresh(db, source, seed, caplog):
    caplog.set_level(logging.INFO, "rayft.follow")
    workload = Workload(seed)
    source.run(";".join(workload.schema()))
    # Truncating a partition that has no TOAST table looks like an unlogged load, and so refreshes.
    source.run("ALTER TABLE orders ADD remark text")
    with db.follow(source.address, **workload.options) as follower:
        for _ in range(3):
            for count in (1, 3, 10, 20):
                for _ in range(count):
                    workload.transact(source.connection)
                follower.catch_up()
            assert dump(db) == fresh_import(source.address, **workload.options)
        assert follower.status().refreshes == 1, caplog.messages


def test_what_the_graph_has_added_stays_and_only_differences_are_written(db, source):
    source.run(SHOP)
    with db.follow(source.address) as follower:
        db.query("MATCH (a:Customer {id: 1}), (b:Customer {id: 2}) CREATE (a)-[:KNOWS]->(b)")
        db.query("MATCH (c:Customer {id: 1})<-[r]-(:Order) SET c.rank = 1, r.seen = true")
        db.query(
            "CREATE TRIGGER log ON () UPDATE BEFORE COMMIT EXECUTE "
            "UNWIND setVertexProperties AS one CREATE (:Log {key: one.key})"
        )
        source.run("UPDATE customers SET id = 3 WHERE id = 1; UPDATE customers SET id = id + 10")
        follower.catch_up()
        query = "MATCH (o:Order)-[r]->(c)-[:KNOWS]->(d) "
        query += "RETURN o.id, r.seen, c.id, c.rank, size(c.bio), d.id"
        assert rows(db, query) == [[7, True, 13, 1, 9000, 12]]
        assert rows(db, "MATCH (l:Log) RETURN l.key") == [["id"], ["id"]]
        status = follower.status()
        assert (status.state, status.transactions, status.refreshes) == ("following", 1, 1)


PARTS = """
CREATE TABLE events (day int, what text) PARTITION BY LIST (day);
CREATE TABLE first PARTITION OF events FOR VALUES IN (1);
CREATE TABLE second PARTITION OF events FOR VALUES IN (2);
ALTER TABLE first REPLICA IDENTITY FULL; ALTER TABLE second REPLICA IDENTITY FULL;
INSERT INTO events VALUES (1, 'a'), (2, 'b')
"""
MOODS = """
CREATE TYPE mood AS ENUM ('glad'); CREATE TYPE day AS (mood mood); CREATE DOMAIN days AS day[];
ALTER TABLE customers ADD diary days DEFAULT '{(glad)}'
"""
WORDS = "ALTER TABLE customers ADD letters int GENERATED ALWAYS AS (length(name || bio)) STORED"


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("before", "change", "reason"),
    [
        ("", "ALTER TABLE customers ADD level int DEFAULT 3", "definition"),
        ("", "ALTER TABLE customers ALTER name TYPE text USING upper(name)", "definition"),
        ("", "INSERT INTO customers SELECT generate_series(10, 70)", "more than 50 rows"),
        ("", f"DROP PUBLICATION {SLOT}; UPDATE orders SET buyer = 1", "publication|definition"),
        (MOODS, "ALTER TYPE mood RENAME VALUE 'glad' TO 'happy'", "definition"),
        (PARTS, "TRUNCATE first", "a part of events"),
        (PARTS, "ALTER TABLE events DETACH PARTITION first; DROP TABLE first", "definition"),
        (WORDS, "UPDATE customers SET name = 'Adelaide' WHERE id = 1", "IDENTITY FULL"),
    ],
)
def test_a_refresh_does_what_the_stream_cannot(
    db, source, before, change, reason, caplog, monkeypatch
):
    caplog.set_level(logging.INFO, "rayft.follow")
    monkeypatch.setattr(applier, "TRANSACTION_ROWS_MAX", 50)
    source.run(SHOP + before)
    with db.follow(source.address) as follower:
        source.run(change)
        follower.catch_up()
        assert dump(db) == fresh_import(source.address)
    assert re.search(f"refreshing: .*({reason})", caplog.text)


KEYED_PARTS = """
CREATE TABLE events (id int PRIMARY KEY, what {}) PARTITION BY RANGE (id);
CREATE TABLE part PARTITION OF events DEFAULT; INSERT INTO events VALUES (1, '1');
"""
ALL_TABLES = f"""
CREATE TABLE part (id int PRIMARY KEY, what text); INSERT INTO part VALUES (1, '1');
CREATE PUBLICATION {SLOT} FOR ALL TABLES
"""
UNLOGGED = "ALTER TABLE part SET UNLOGGED; INSERT INTO part VALUES (2, '2');"
LOGGED = "ALTER TABLE part SET LOGGED"


@pytest.mark.slow
@pytest.mark.parametrize(
    "tables",
    [KEYED_PARTS.format("text"), KEYED_PARTS.format("int"), ALL_TABLES],
    ids=["with TOAST", "without TOAST", "all tables"],
)
def test_rows_that_were_loaded_while_unlogged_arrive(db, source, tables):
    ids = "MATCH (n:Event|Part) RETURN n.id ORDER BY n.id"
    source.run(tables)
    with db.follow(source.address) as follower:
        source.run(UNLOGGED + LOGGED)
        follower.catch_up()
        assert rows(db, ids) == [[1], [2]]
        source.run(UNLOGGED.replace("2", "3"))
        with pytest.warns(UserWarning, match="part is unlogged"):
            follower.catch_up()
        source.run(LOGGED)
        follower.catch_up()
        assert rows(db, ids) == [[1], [2], [3]]
    source.run(UNLOGGED.replace("2", "4") + LOGGED)
    with db.follow(source.address) as follower:
        follower.catch_up()
        assert rows(db, ids) == [[1], [2], [3], [4]]


def test_other_rewrites_of_a_partition_need_no_refresh(db, source):
    source.run(KEYED_PARTS.format("text"))
    with db.follow(source.address) as follower:
        source.run("VACUUM FULL part")
        source.run("TRUNCATE events; INSERT INTO events VALUES (2, '2')")
        follower.catch_up()
        assert (rows(db, "MATCH (n:Event) RETURN n.id"), follower.status().refreshes) == ([[2]], 1)


def test_awkward_declarations_need_no_refresh_in_a_closed_schema(db, source):
    # PostgreSQL 13 cannot insert into a generated column of a domain with NOT NULL.
    loud = '"Name"' if source.connection.info.server_version >= 140_000 else "text"
    source.run(
        f"""CREATE DOMAIN "Name" AS text NOT NULL;
        CREATE TABLE "Film List" (id int PRIMARY KEY, title "Name", tags text[], "50% `off`" int,
            loud {loud} GENERATED ALWAYS AS (upper(title)) STORED);
        CREATE TABLE settings (scope text NOT NULL, word text NOT NULL, value text);
        CREATE UNIQUE INDEX words ON settings (scope, word) INCLUDE (value);
        ALTER TABLE settings REPLICA IDENTITY USING INDEX words;
        INSERT INTO "Film List" VALUES (1, 'a', '{{x}}'), (2, 'b', '{{}}');
        INSERT INTO settings VALUES ('a', 'b', 'c')"""
    )
    graph_type = db.import_files(source.address, save_mapping="m.yaml").graph_type
    db.query(f"ALTER CURRENT GRAPH TYPE SET {graph_type}")
    db.query("ALTER CURRENT GRAPH TYPE CLOSE")
    with db.follow(source.address, mapping="m.yaml") as follower:
        source.run(
            """UPDATE "Film List" SET title = 'c', tags = '{x,NULL}', "50% `off`" = 1 WHERE id = 1;
            UPDATE "Film List" SET tags = '{{x},{y}}' WHERE id = 2;
            UPDATE settings SET word = 'd', value = NULL; CREATE TYPE unused AS ENUM ('a')"""
        )
        follower.catch_up()
        assert dump(db) == fresh_import(source.address)
        assert follower.status().refreshes == 1


def test_a_batch_has_five_writes_however_many_tables_it_changes(db, source, monkeypatch):
    source.run(SHOP + "CREATE TABLE bills (id int PRIMARY KEY, paid int REFERENCES orders)")
    run, writes = position.FencedGraph.run, []

    def counted(self, text, parameters, name=""):
        writes.extend([text] * bool(name))
        return run(self, text, parameters, name)

    with db.follow(source.address) as follower:
        monkeypatch.setattr(position.FencedGraph, "run", counted)
        source.run(
            "INSERT INTO customers VALUES (3); INSERT INTO orders VALUES (9, 3), (10, 1);"
            "INSERT INTO bills VALUES (1, 10); UPDATE customers SET name = 'x';"
            "UPDATE orders SET id = 6, buyer = 3 WHERE id = 7"
        )
        follower.catch_up()
    # Confirmations, changed nodes, new nodes, deleted relationships, and new relationships.
    assert len(writes) == 5
    assert dump(db) == fresh_import(source.address)


@pytest.mark.slow
def test_tables_share_their_reads_and_a_deletion_asks_only_about_its_own_label(
    db, source, monkeypatch, caplog
):
    monkeypatch.setattr(warned, "_told", set())
    names = [f"t{number}" for number in range(12)]
    source.run(SHOP)
    for name in names:
        source.run(f"CREATE TABLE {name} (id int PRIMARY KEY, v int)")
        source.run(f"INSERT INTO {name} VALUES (1, 0), (2, 0)")
        source.run(f"CREATE TABLE {name}_notes (id int PRIMARY KEY, about int REFERENCES {name})")
    difference, reads = applier.Applier.difference, []

    def counted(self, graph, *rest, **how):
        def run(text, parameters):
            reads.append(text)
            return graph.run(text, parameters)

        return difference(self, SimpleNamespace(run=run, part=""), *rest, **how)

    monkeypatch.setattr(applier.Applier, "difference", counted)
    changes = [
        f"UPDATE {name} SET v = id; INSERT INTO {name}_notes VALUES (1, 2)" for name in names
    ]
    with db.follow(source.address) as follower:
        source.run(";".join([*changes, "DELETE FROM t3 WHERE id = 1"]))
        follower.catch_up()
        assert follower.status().refreshes == 1
    # Old keys, inserted keys, the deleted node's labels, and its one kind of reference. Each eight
    # of the 24 tables share a read of properties. Four reads look for merges and other parts.
    assert len(reads) <= 4 + 3 + 4
    assert "misspelled" not in caplog.text  # the graph has no parts, but the user named none
    assert dump(db) == fresh_import(source.address)


def test_a_signal_stops_the_command_within_a_step(db, source, monkeypatch, capsys):
    source.run(SHOP)
    step, signals = stream.ChangeStream.step, [signal.SIGTERM]

    def signalled(self):
        if signals:
            signal.pthread_kill(threading.main_thread().ident, signals.pop())
        step(self)

    monkeypatch.setattr(stream.ChangeStream, "step", signalled)
    assert import_files([source.address, "--follow", "--address", db.serve()]) == 0
    assert "Stopped." in capsys.readouterr().err


def test_the_command_waits_for_the_graph_and_logs_no_values(db, source, monkeypatch, capsys):
    source.run(SHOP)
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]

    def stop(self):
        signal.pthread_kill(threading.main_thread().ident, signal.SIGTERM)
        until(self._graph.check_stop)

    monkeypatch.setattr(follow_command, "time", SimpleNamespace(sleep=lambda _: db.serve(port)))
    monkeypatch.setattr(stream.ChangeStream, "step", stop)
    assert import_files([source.address, "--follow", "--address", f"127.0.0.1:{port}"]) == 0
    said = capsys.readouterr().err
    assert "waiting: no answer" in said and "name: string" in said and "Ada" not in said
    assert dump(db) == fresh_import(source.address)


def test_a_restart_continues_and_a_gap_is_healed(db, source):
    def refreshes_after(change):
        source.run(change)
        with db.follow(source.address) as follower:
            follower.catch_up()
            assert dump(db) == fresh_import(source.address)
            return follower.status().refreshes

    assert refreshes_after(SHOP + PARTS) == 1
    db.query("CREATE BRANCH backup FROM neo4j")
    assert refreshes_after("INSERT INTO events VALUES (1, 'a'); DELETE FROM orders") == 0
    with db.use("neo4j@backup").follow(source.address, slot=SLOT) as restored:
        assert restored.status().refreshes == 1
        assert dump(db.use("neo4j@backup")) == dump(db)
    until(lambda: not source.rows("SELECT 1 FROM pg_stat_replication"))
    source.run(f"SELECT pg_drop_replication_slot('{SLOT}')")
    assert refreshes_after("TRUNCATE events") == 1


@pytest.mark.slow
def test_a_second_follower_waits_and_takes_over(db, source, monkeypatch):
    monkeypatch.setattr(job, "_FOREIGN_LOCK_SECONDS_MAX", 0)
    source.run(SHOP + PARTS)
    with db.follow(source.address) as first, db.follow(source.address) as second:
        assert second.status().state == "waiting"
        with pytest.raises(rayft.FrameError, match="Stop it first"):
            db.unfollow(source.address)
        with pytest.raises(rayft.FrameError, match=f"followed already, through the slot {SLOT}"):
            db.follow(source.address, slot="other")
        with rayft.open() as other, pytest.raises(rayft.FrameError, match="another graph"):
            other.follow(source.address)
        source.run("INSERT INTO events VALUES (1, 'a')")
        first.stop()
        source.run("INSERT INTO events VALUES (1, 'a')")
        second.catch_up()
        assert dump(db) == fresh_import(source.address)
    assert "Removed the slot" in db.unfollow(source.address)
    assert left_in(source) == rows(db, "MATCH (p:RayftImport) RETURN 1") == []


def test_a_follower_whose_token_was_replaced_does_not_write_again(db, source, monkeypatch):
    source.run(SHOP + PARTS)
    difference = applier.Applier.difference

    take, batches = transactions.TransactionGatherer.take, []

    def taken(self):
        batches.append(take(self))
        return batches[-1]

    def overtaken(self, graph, sql, changes, **how):
        # Another follower commits the same transaction first.
        monkeypatch.setattr(applier.Applier, "difference", difference)
        db.query(
            "MATCH (p:RayftImport) SET p.token = 'other', p.position = $position, p.done = $mark "
            "CREATE (:Event {day: 2, what: 'once'})",
            position=batches[-1].position,
            mark=batches[-1].last_commit,
        )
        return difference(self, graph, sql, changes, **how)

    monkeypatch.setattr(transactions.TransactionGatherer, "take", taken)
    with db.follow(source.address) as follower:
        monkeypatch.setattr(applier.Applier, "difference", overtaken)
        source.run("INSERT INTO events VALUES (2, 'once')")
        until(lambda: applier.Applier.difference is difference)
        source.run("INSERT INTO events VALUES (2, 'later')")
        follower.catch_up()
        assert dump(db) == fresh_import(source.address)
        assert follower.status().refreshes == 1


def test_an_idle_follower_notices_an_emptied_graph_and_a_closed_handle(db, source, monkeypatch):
    monkeypatch.setattr(stream, "_CHECK_SECONDS", 0.05)
    monkeypatch.setattr(stream, "_IDLE_SECONDS", 3600)
    source.run(SHOP)
    follower = db.follow(source.address)
    db.query("MATCH (n) DETACH DELETE n")
    until(lambda: follower.status().refreshes == 2)
    assert rows(db, "MATCH (o:Order) RETURN o.id") == [[7], [8]]
    db.close()
    until(lambda: follower.status().state == "stopped")
    with pytest.raises(rayft.RayftError, match="closed"):
        follower.stop()


@pytest.mark.slow
def test_a_missing_setting_is_named_with_its_sql(db):
    refused = pytest.raises(rayft.FrameError, match="ALTER SYSTEM SET wal_level = logical")
    with sql_servers.postgresql_server(wal_level="replica") as server, refused:
        db.follow(server.address)


@pytest.mark.slow
@pytest.mark.skipif(not sql_servers.program("pgbouncer"), reason="PgBouncer is not installed")
@pytest.mark.parametrize("ignored", ["", "options"])
def test_a_pooler_is_refused_and_its_sessions_keep_their_settings(db, source, ignored):
    source.run(SHOP)
    with sql_servers.pgbouncer(source.address, ignored) as pooled:
        db.import_files(pooled)
        for method in (db.follow, db.unfollow):
            with pytest.raises(rayft.FrameError, match="connection pooler"):
                method(pooled)
        with source.connection.connect(pooled) as other:
            assert other.execute("SHOW IntervalStyle").fetchone() == ("postgres",)


def test_a_proxy_that_does_not_pool_can_be_followed(db, source, monkeypatch):
    source.run(SHOP)
    monkeypatch.setattr(type(source.connection.info), "backend_pid", 1)
    with db.follow(source.address):
        assert rows(db, "MATCH (o:Order) RETURN o.id") == [[7], [8]]


def test_an_idle_follower_lets_the_log_advance_and_a_program_waits_for_its_commit(db, source):
    source.run(SHOP + "CREATE TABLE others (id int)")
    with db.follow(source.address, kind="others=skip"):
        source.run("INSERT INTO others VALUES (1); UPDATE others SET id = 2")
        ((lsn,),) = source.rows("SELECT pg_current_wal_lsn()::text")
        db.wait_for_lsn(lsn)
        released = f"SELECT 1 FROM pg_replication_slots WHERE confirmed_flush_lsn >= '{lsn}'"
        until(lambda: source.rows(released))
        db.import_files(forget=True)
        assert rows(db, "MATCH (p:RayftImport) RETURN p.import") == [[SLOT]]
    with pytest.raises(TimeoutError, match="Is a subscriber running"):
        db.wait_for_lsn("FF/0", timeout=0)
    with pytest.raises(rayft.FrameError, match="such as"):
        db.wait_for_lsn("soon")


def test_unfit_tables_are_named_and_the_source_is_left_as_it_was(db, source):
    source.run(
        SHOP + "CREATE TABLE logs (line text); CREATE UNLOGGED TABLE cache (id int PRIMARY KEY);"
        "CREATE TABLE late (id int PRIMARY KEY DEFERRABLE); CREATE VIEW all_logs AS TABLE logs"
    )
    with pytest.raises(rayft.FrameError) as refusal:
        db.follow(source.address, table=["public.*", "all_logs"])
    for remedy in ("logs REPLICA IDENTITY FULL", "late REPLICA", "cache SET LOGGED", "is a view"):
        assert remedy in str(refusal.value)
    with pytest.raises(rayft.FrameError, match="customers does not identify its nodes"):
        db.follow(source.address, table="customers", id="name")
    with pytest.raises(rayft.FrameError, match="one PostgreSQL database"):
        db.follow("mysql://ada@127.0.0.1/shop")
    assert left_in(source) == rows(db, "MATCH (n) RETURN 1") == []


def test_relationships_whose_key_is_ignored_need_a_full_identity(db, source):
    source.run(
        SHOP + "CREATE TABLE gifts (nr int PRIMARY KEY, giver int NOT NULL REFERENCES customers, "
        "taker int NOT NULL REFERENCES customers); INSERT INTO gifts VALUES (1, 1, 2), (2, 2, 1)"
    )
    db.import_files(source.address, kind="gifts=relationships", save_mapping="m.yaml")
    Path("m.yaml").write_text(Path("m.yaml").read_text().replace("nr: long", "nr: ignore"))
    with pytest.raises(rayft.FrameError, match="gifts does not identify its relationships"):
        db.follow(source.address, mapping="m.yaml")
    source.run("ALTER TABLE gifts REPLICA IDENTITY FULL")
    with db.follow(source.address, mapping="m.yaml") as follower:
        source.run("DELETE FROM gifts WHERE nr = 1")
        follower.catch_up()
        assert rows(db, "MATCH (a)-[r:GIFTS]->() RETURN a.id, keys(r)") == [[2, []]]


def test_missing_privileges_are_named_with_the_sql_that_helps(db, source):
    source.run(
        SHOP + "CREATE ROLE reader LOGIN PASSWORD 'pw'; GRANT USAGE ON SCHEMA public TO reader;"
        "GRANT SELECT ON customers, orders TO reader"
    )
    address = re.sub("ada:.*@", "reader:pw@", source.address)
    for _ in ("replication", "publication"):
        with pytest.raises(rayft.FrameError) as refusal:
            db.follow(address)
        source.run(re.search(r": ((ALTER|CREATE) .*;)", str(refusal.value))[1])
    with db.follow(address) as follower:
        source.run("DELETE FROM customers WHERE id = 1")
        follower.catch_up()
    assert rows(db, "MATCH (o:Order) RETURN o.id") == [[8]]
    assert "DROP PUBLICATION" in db.unfollow(address)


def test_a_user_of_the_graph_is_told_what_it_may_not_read(source):
    source.run(SHOP)
    settings = AuthenticationSettings(True, ("ada", passwords.hash_password("her password")))
    with BoltCluster(1, settings) as cluster:
        cluster.leader()
        with rayft.connect(cluster.address(), auth=("ada", "her password")) as db:
            db.run_script("""
                CREATE USER bob SET PASSWORD 'his password' CHANGE NOT REQUIRED;
                CREATE ROLE loader; GRANT ROLE loader, publisher TO bob;
                DENY TRAVERSE ON GRAPH neo4j NODES RayftImport TO loader""")
            with rayft.connect(cluster.address(), auth=("bob", "his password")) as bob:
                for _ in range(2):  # each attempt leaves a node
                    with pytest.raises(rayft.FrameError, match="NODES RayftImport"):
                        bob.follow(source.address)
                db.query("REVOKE DENY TRAVERSE ON GRAPH neo4j NODES RayftImport FROM loader")
                with bob.follow(source.address) as follower:
                    source.run("DELETE FROM orders WHERE id = 7")
                    follower.catch_up()
                assert rows(db, "MATCH (o:Order) RETURN o.id") == [[8]]
                db.query("DENY READ {name} ON GRAPH neo4j TO loader")
                with pytest.raises(rayft.FrameError, match="may not read 'name'"):
                    bob.follow(source.address)


@pytest.mark.slow
def test_a_shared_key_column_is_a_property_until_all_its_foreign_keys_are_whole(db, source):
    source.run(
        "CREATE TABLE teams (org int, id int, PRIMARY KEY (org, id));"
        "CREATE TABLE sites (LIKE teams INCLUDING ALL);"
        "CREATE TABLE tasks (id int PRIMARY KEY, org int, team int, site int, FOREIGN KEY "
        "(org, team) REFERENCES teams, FOREIGN KEY (org, site) REFERENCES sites);"
        "INSERT INTO teams VALUES (1, 1); INSERT INTO sites VALUES (1, 1);"
        "INSERT INTO tasks VALUES (1, 1, NULL, NULL), (2, 1, NULL, NULL), (3, 1, 1, 1)"
    )
    with db.follow(source.address) as follower:
        for change in (
            "UPDATE tasks SET team = 1",
            "UPDATE tasks SET site = 1 WHERE id = 1",
            "UPDATE tasks SET site = 1; ALTER TABLE tasks ADD note text",  # causes a refresh
        ):
            source.run(change)
            follower.catch_up()
            assert dump(db) == fresh_import(source.address), change


@pytest.mark.slow
def test_extracted_nodes_and_inheriting_tables_are_followed(db, source):
    source.run(
        "CREATE TABLE sales (id int PRIMARY KEY, shop_id int, shop_name text);"
        "CREATE TABLE refunds (why text, PRIMARY KEY (id)) INHERITS (sales);"
        "INSERT INTO sales VALUES (1, 1, 'North'), (2, 1, 'North'), (3, 2, 'South')"
    )
    options = {"table": "sales", "extract": "shop_id"}
    with db.follow(source.address, leave_out="sales.why", **options) as follower:
        source.run(
            "INSERT INTO refunds VALUES (4, 3, 'East', 'late'), (5, 3, 'East', 'lost');"
            "UPDATE sales SET shop_name = 'Nord' WHERE shop_id = 1"
        )
        follower.catch_up()
        assert dump(db) == fresh_import(source.address, **options)
        assert follower.status().refreshes == 1


@pytest.mark.slow
@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (["--follow", "--refresh"], "--follow cannot be combined with --refresh"),
        (["--slot", "a"], "--slot needs --follow"),
        (["--follow", "--slot", "A b"], "small letters"),
    ],
)
def test_wrong_flags_are_refused(db, source, flags, message, capsys):
    assert import_files([source.address, "--address", db.serve(), *flags])
    assert message in capsys.readouterr().err
