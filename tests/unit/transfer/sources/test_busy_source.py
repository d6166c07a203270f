"""Copies tables of a real PostgreSQL beside migrations, timeouts and awkward declarations."""

import re
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

import rayft
from rayft.cli.transfer.import_command import import_files
from rayft.transfer import importer
from rayft.transfer.sources import external
from rayft.transfer.sources.postgresql import PostgresConnection
from tests.support import sql_servers

pytestmark = pytest.mark.slow

TABLES = """
CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY, v int);
INSERT INTO a VALUES (1); INSERT INTO b VALUES (1, 2); CREATE VIEW c AS SELECT id FROM b;
"""


@pytest.fixture(scope="module")
def server():
    psycopg = pytest.importorskip("psycopg")
    pytest.importorskip("adbc_driver_postgresql")
    if not sql_servers.program("initdb"):
        pytest.skip("PostgreSQL is not installed")
    with sql_servers.postgresql() as address, psycopg.connect(address, autocommit=True) as sql:
        sql.execute("CREATE ROLE reader LOGIN PASSWORD 'pw' IN ROLE pg_monitor")
        yield SimpleNamespace(address=address, run=sql.execute)


@pytest.fixture
def source(server):
    server.run("DROP SCHEMA public CASCADE; CREATE SCHEMA public; ALTER ROLE ada RESET ALL")
    return server


@pytest.fixture
def db(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with rayft.open() as handle:
        yield handle


def rows(db, query):
    return sorted(record.values() for record in db.query(query))


def once_before(monkeypatch, method, action):
    original = getattr(PostgresConnection, method)

    def patched(*arguments):
        monkeypatch.setattr(PostgresConnection, method, original)
        action()
        return original(*arguments)

    monkeypatch.setattr(PostgresConnection, method, patched)


@pytest.mark.parametrize("second", ["b", "c"])
def test_a_copy_holds_no_lock_while_it_waits_for_a_migration(db, source, monkeypatch, second):
    def finish(seconds):
        # The server frees the locks of a closed connection a little later. Those of an open one
        # would stay, because the copy waits for this function.
        source.run("SET LOCAL lock_timeout = '30s'; LOCK a; COMMIT")

    source.run(TABLES)
    source.run("BEGIN; LOCK b")
    clock = SimpleNamespace(sleep=finish, monotonic=external.time.monotonic)
    monkeypatch.setattr(external, "time", clock)
    assert db.import_files(source.address, table=["a", second]).nodes_created == 2


@pytest.mark.parametrize(
    ("method", "migration", "table"),
    [
        ("begin_snapshot", "ALTER TABLE b RENAME TO old; CREATE TABLE b AS TABLE old", "b"),
        ("columns", "ALTER TABLE b ALTER v TYPE bigint", "c"),
        ("columns", "TRUNCATE b; INSERT INTO b VALUES (1)", "c"),
    ],
)
def test_a_table_that_changes_during_a_copy_is_read_again(
    db, source, monkeypatch, method, migration, table
):
    source.run(TABLES)
    monkeypatch.setattr(external, "_RETRY_SECONDS", 0)
    once_before(monkeypatch, method, lambda: source.run(migration))
    assert db.import_files(source.address, table=["a", table]).nodes_created == 2


def test_an_applications_timeouts_do_not_end_a_copy(db, source):
    source.run(
        "CREATE VIEW limits AS SELECT name AS id, setting FROM pg_settings "
        "WHERE name ~ '^(statement|transaction|idle_in_transaction_session)_timeout'"
    )
    for (name,) in source.run("SELECT id FROM limits").fetchall():
        source.run(f"ALTER ROLE ada SET {name} = '1min'")
    db.import_files(source.address, table="limits")
    assert rows(db, "MATCH (n) RETURN DISTINCT n.setting") == [["0"]]


def test_each_table_has_its_own_label_and_keeps_it(db, source):
    for name in ("port", "ports", "a_1_2", "a_12"):
        source.run(f"CREATE TABLE {name} (id int PRIMARY KEY); INSERT INTO {name} VALUES (1)")
    db.import_files(source.address)
    db.import_files(source.address, table="ports")
    labels = ["A12", "Port", "Ports", "PublicA12"]
    assert rows(db, "MATCH (n) RETURN labels(n)[0]") == [[label] for label in labels]


def test_a_real_keeps_its_digits_and_a_huge_row_is_left_out(db, source, monkeypatch):
    monkeypatch.setattr(importer, "ROW_BYTES_MAX", 1000)
    monkeypatch.setattr(importer, "BATCH_BYTES", 500)
    source.run(
        "CREATE TABLE a (id int PRIMARY KEY, one real, many real[], body text);"
        "INSERT INTO a VALUES (1, 7.3, '{0.1}', ''), (2, 0, NULL, repeat('x', 1000))"
    )
    with pytest.warns(UserWarning, match=r"\[a\]:2: the row has 1,0.. bytes"):
        db.import_files(source.address, bad_tolerance=10)
    assert rows(db, "MATCH (n) RETURN n.one, n.many") == [[7.3, [0.1]]]


@pytest.mark.parametrize(("table", "is_refused"), [("a", False), ("b", True)])
def test_row_security_behind_a_query_needs_a_word(db, source, table, is_refused):
    source.run(
        TABLES + "GRANT USAGE ON SCHEMA public TO reader; GRANT SELECT ON a, b TO reader;"
        "ALTER TABLE b ENABLE ROW LEVEL SECURITY"
    )
    Path("m.yaml").write_text(f"tables: [{{table: q, labels: [Q], query: TABLE {table}}}]")
    address = re.sub("ada:.*@", "reader:pw@", source.address)
    if is_refused:
        with pytest.raises(rayft.FrameError, match="row-level security"):
            db.import_files(address, mapping="m.yaml")
    db.import_files(address, mapping="m.yaml", leave_out=["q:hidden"] * is_refused)


def test_a_mapping_that_reads_text_as_numbers_drops_no_zeros(db, source):
    source.run(TABLES + "DROP VIEW c")
    db.import_files(source.address, save_mapping="m.yaml")
    source.run("ALTER TABLE b ALTER v TYPE text")
    db.refresh_files(source.address, mapping="m.yaml")
    stored = db.query("MATCH (b:B) RETURN b.v").data()
    source.run("UPDATE b SET v = '007'")
    with pytest.raises(rayft.FrameError, match="007"):
        db.refresh_files(source.address, mapping="m.yaml")
    assert db.query("MATCH (b:B) RETURN b.v").data() == stored


@pytest.mark.parametrize("is_terminal", [False, True])
def test_values_are_printed_only_to_a_terminal(db, source, capsys, monkeypatch, is_terminal):
    source.run("CREATE TABLE a AS SELECT 1 AS id, 'hash' AS password, 'words'::tsvector AS search")
    monkeypatch.setattr(sys.stderr, "isatty", lambda: is_terminal)
    assert import_files([source.address, "--address", db.serve()]) == 0
    said = "".join(capsys.readouterr())
    assert "they stay text" in said and ("hash" in said) == ("words" in said) == is_terminal
