"""A follower beside the source's locks, restores and switchovers, and beside other servers."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import rayft
from rayft.transfer.follow import former_primary, job, snapshot, stream
from rayft.transfer.sources.spool import Spool
from tests.support import sql_servers
from tests.support.follow_workload import SHOP, SLOT, dump, fresh_import, rows, until

pytestmark = pytest.mark.extended(needs="other programs")


@pytest.fixture
def run(psycopg):
    def execute(server, script):
        with psycopg.connect(server.address, autocommit=True) as connection:
            cursor = connection.execute(script)
            return cursor.fetchall() if cursor.description else None

    return execute


@pytest.mark.slow
def test_generated_columns_do_not_make_updates_fail(db, source):
    source.run(
        SHOP
        + "ALTER TABLE customers REPLICA IDENTITY FULL; ALTER TABLE orders REPLICA IDENTITY FULL;"
        "ALTER TABLE customers ADD loud text GENERATED ALWAYS AS (upper(name)) STORED"
    )
    with db.follow(source.address) as follower:
        source.run("UPDATE customers SET name = 'x'")
        follower.catch_up()
        assert dump(db) == fresh_import(source.address) and follower.status().refreshes == 1
        if source.connection.info.server_version >= 180_000:
            source.run("ALTER TABLE orders ADD twice int GENERATED ALWAYS AS (2 * id) VIRTUAL")
            with pytest.warns(UserWarning, match="orders has a virtual generated column"):
                follower.catch_up()
    source.run("UPDATE customers SET name = 'y'; DELETE FROM orders")


def test_a_refresh_holds_no_lock_while_it_waits_and_says_for_whom(db, source):
    source.run(SHOP)
    source.run("SET application_name = migrate")
    source.run("BEGIN; ALTER TABLE orders ADD total int")
    with ThreadPoolExecutor() as pool:
        starting = pool.submit(db.follow, source.address)
        until(lambda: source.rows("SELECT 1 FROM pg_locks WHERE NOT granted"))
        source.run("LOCK customers NOWAIT; COMMIT")
    with starting.result() as follower:
        source.run("ALTER TABLE orders DROP total; COMMIT; BEGIN; UPDATE customers SET name = 'x'")
        until(lambda: "migrate" in follower.status().waits_for)
        assert follower.status().state == "refreshing"
    assert follower.status().state == "stopped"


def test_a_copy_gives_way_to_a_migration(db, source, monkeypatch, caplog):
    source.run(SHOP)
    monkeypatch.setattr(snapshot, "_YIELD_SECONDS", 0)
    append, migration = Spool.append, "ALTER TABLE customers ADD level int DEFAULT 1"
    migrating = threading.Thread(target=source.run, args=[migration])

    def appending(self, table):
        monkeypatch.setattr(Spool, "append", append)
        migrating.start()
        with source.connection.connect(source.address, autocommit=True) as other:
            until(lambda: other.execute("SELECT 1 FROM pg_locks WHERE NOT granted").fetchone())
        return append(self, table)

    monkeypatch.setattr(Spool, "append", appending)
    with db.follow(source.address):
        migrating.join()
        assert "given way" in caplog.text and dump(db) == fresh_import(source.address)


@pytest.mark.slow
def test_a_restored_source_is_noticed_although_its_log_has_grown(graph, run):
    fill = "SELECT pg_logical_emit_message(true, 'x', repeat(md5('x'), 10000))"
    with sql_servers.postgresql_server() as server:
        run(server, SHOP)
        graph.follow(server.address).stop()
        server.take_snapshot()
        for change in ("DELETE FROM orders", "ALTER TABLE customers ALTER bio TYPE text USING 'x'"):
            with graph.follow(server.address) as follower:
                run(server, change)
                follower.catch_up()
            server.restore_snapshot()
            run(server, fill)
            with graph.follow(server.address) as follower:
                follower.catch_up()
                assert dump(graph) == fresh_import(server.address), change
                server.take_snapshot()  # a crash alone needs no refresh
                run(server, "UPDATE customers SET name = name || 'x'")
                follower.catch_up()
                assert follower.status().refreshes == 1 and follower.status().last_error


@pytest.mark.slow
def test_a_switchover_is_followed_and_the_former_primary_loses_the_slot(graph, run, monkeypatch):
    monkeypatch.setattr(former_primary, "_SWEEP_SECONDS", 0.1)
    slots = f"SELECT 1 FROM pg_replication_slots WHERE slot_name = '{SLOT}'"
    with sql_servers.postgresql_pair() as pair:
        run(pair.primary, SHOP)
        with graph.follow(pair.address) as follower:
            has_copy = pair.primary.version >= 17
            if has_copy:
                until(lambda: follower.catch_up() == 0 and pair.copy_slots())
            pair.switch_over()
            run(pair.primary, "DELETE FROM customers")  # more than max_removed allows
            follower.catch_up()
            assert not dump(graph) and follower.status().refreshes == 2 - has_copy
            until(lambda: follower.catch_up() == 0 and not run(pair.standby, slots))


@pytest.mark.slow
def test_databases_of_the_same_name_on_two_servers_get_their_own_slots(
    db, source, run, monkeypatch
):
    monkeypatch.setattr(stream, "_CHECK_SECONDS", 0.05)
    source.run(SHOP)
    with sql_servers.postgresql_server() as other:
        run(other, "CREATE TABLE bills (id int PRIMARY KEY); INSERT INTO bills VALUES (1)")
        with db.follow(source.address) as first:
            with pytest.raises(rayft.FrameError, match="Give each source its own name"):
                db.follow(other.address, slot=SLOT)
            with db.follow(other.address) as second:
                source.run("DELETE FROM orders")
                first.catch_up()
                second.catch_up()
                assert first.status().refreshes == 1 and second.status().slot != SLOT
        assert dump(db) == fresh_import(source.address) + fresh_import(other.address)
        assert second.status().slot in db.unfollow(other.address)
        # Without a running subscriber, another server may be the same source after a move.
        monkeypatch.setattr(job, "_RECLAIM_SECONDS", 0)
        with pytest.raises(rayft.FrameError, match=r"nothing for \(:Customer\).* own slot="):
            db.follow(other.address)
        assert rows(db, "MATCH (c:Customer) RETURN count(c)") == [[2]]


@pytest.mark.slow
def test_a_follower_may_wait_for_a_source_that_is_not_running_yet(graph, run, caplog):
    with sql_servers.postgresql_server() as server, ThreadPoolExecutor() as pool:
        run(server, SHOP)
        with pytest.raises(rayft.FrameError, match="password"):
            graph.follow(server.address.replace("s3cr", "x"), connect_timeout=600)
        server.stop()
        with pytest.raises(rayft.FrameError, match="cannot be read"):
            graph.follow(server.address)
        starting = pool.submit(graph.follow, server.address, connect_timeout=600)
        until(lambda: "reconnecting" in caplog.text)
        server.start()
        with starting.result():
            assert dump(graph) == fresh_import(server.address)


@pytest.mark.slow
def test_a_timeout_for_idle_sessions_does_not_end_a_refresh_that_waits(db, source, caplog):
    source.run(SHOP)
    if source.connection.info.server_version >= 140_000:
        source.run("ALTER ROLE ada SET idle_session_timeout = '1s'")
    source.run("BEGIN; UPDATE customers SET name = 'x'")
    with ThreadPoolExecutor() as pool:
        starting = pool.submit(db.follow, source.address)
        until(lambda: "the refresh waits for" in caplog.text or starting.done())
        source.run("SELECT pg_sleep(1); COMMIT")
    with starting.result():
        assert rows(db, "MATCH (c:Customer) RETURN DISTINCT c.name") == [["x"]]
