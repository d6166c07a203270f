"""Imports and refreshes from a real PostgreSQL and, in slow tests, from a real MariaDB."""

import errno
import gc
import re
import traceback
from datetime import UTC, date, datetime, time
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from uuid import UUID

import pytest
from neo4j.time import Duration

import rayft
from rayft.cli.transfer.import_command import import_files
from rayft.client.job_handle import JobHandle
from rayft.transfer.sources import external
from rayft.transfer.sources.mysql import MysqlConnection
from rayft.transfer.sources.spool import Spool
from tests.support import sql_servers
from tests.support.sql_servers import PASSWORD

pytestmark = pytest.mark.extended(needs="other programs")

MARIADB = pytest.param("mariadb", marks=pytest.mark.slow)
both = pytest.mark.parametrize("source", ["postgresql", MARIADB], indirect=True)
only_postgresql = pytest.mark.parametrize("source", ["postgresql"], indirect=True)
only_mariadb = pytest.mark.parametrize("source", [MARIADB], indirect=True)

SHOP = """
CREATE TABLE customers (nr int PRIMARY KEY, name varchar(20));
CREATE TABLE products (maker varchar(9), code varchar(9), PRIMARY KEY (maker, code));
CREATE TABLE orders (id bigint PRIMARY KEY, buyer int,
    FOREIGN KEY (buyer) REFERENCES customers (nr));
CREATE TABLE holds (o bigint, m varchar(9), c varchar(9), qty int, PRIMARY KEY (o, m, c),
    FOREIGN KEY (o) REFERENCES orders (id), FOREIGN KEY (m, c) REFERENCES products (maker, code));
CREATE TABLE remarks (id int PRIMARY KEY);
CREATE VIEW regulars AS SELECT * FROM customers;
INSERT INTO customers VALUES (1, 'Ada'), (2, 'Bob');
INSERT INTO products VALUES ('x', '1.10'), ('x', '1.1');
INSERT INTO orders VALUES (7, 1), (8, 2), (9, NULL);
INSERT INTO holds VALUES (7, 'x', '1.10', 3), (8, 'x', '1.1', 4)
"""
SALES = (
    "MATCH (c:Customer)<-[:HAS_BUYER]-(:Order)-[h:HOLDS]->(p:Product) RETURN c.name, h.qty, p.code"
)
FIRST_SALES = [["Ada", 3, "1.10"], ["Bob", 4, "1.1"]]


@pytest.fixture(scope="module")
def postgresql():
    pytest.importorskip("adbc_driver_postgresql")
    if not sql_servers.program("initdb"):
        pytest.skip("PostgreSQL is not installed")
    with sql_servers.postgresql() as address:
        reset = "DROP SCHEMA IF EXISTS public, old CASCADE; CREATE SCHEMA public"
        yield address, sql_servers.run_in_postgresql, reset


@pytest.fixture(scope="module")
def mariadb():
    pytest.importorskip("pymysql")
    if not sql_servers.program("mariadbd"):
        pytest.skip("MariaDB is not installed")
    with sql_servers.mariadb() as address:
        reset = "DROP DATABASE shop; CREATE DATABASE shop CHARACTER SET utf8mb4"
        yield address, sql_servers.run_in_mariadb, reset


@pytest.fixture
def source(request):
    address, run, reset = request.getfixturevalue(request.param)
    run(address, reset)
    public = re.sub(r"ada:.*@", "ada@", address)
    return SimpleNamespace(address=address, public=public, run=partial(run, address))


@pytest.fixture
def db(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with rayft.open() as handle:
        yield handle


def rows(db, query):
    return sorted(record.values() for record in db.query(query))


def after_first_block(monkeypatch, action):
    append = Spool.append

    def appending(self, table):
        monkeypatch.setattr(Spool, "append", append)
        action()
        return append(self, table)

    monkeypatch.setattr(Spool, "append", appending)


@both
def test_declared_keys_give_the_graph_and_a_mapping_refreshes_it(db, source):
    source.run(SHOP)
    said = str(db.import_files(source.address, save_mapping="shop.yaml"))
    assert not rows(db, "MATCH (n) RETURN 1")
    said += str(db.import_files(source.address))
    assert rows(db, SALES) == FIRST_SALES
    assert "regulars" in said and "s3cr" not in said + Path("shop.yaml").read_text()
    source.run("DELETE FROM holds WHERE o = 8; UPDATE orders SET buyer = 2 WHERE id = 7")
    db.refresh_files(mapping="shop.yaml", source_password=PASSWORD)
    assert rows(db, SALES) == [["Bob", 3, "1.10"]]
    source.run("UPDATE orders SET buyer = 1 WHERE id = 7")
    db.refresh_files(source.address, table="orders")
    assert rows(db, SALES) == FIRST_SALES[:1]
    done = db.refresh_files(source.address, mapping="shop.yaml")
    assert done.added == done.changed == done.removed == 0


@both
def test_the_command_and_a_query(db, source, capsys, tmp_path):
    source.run(SHOP)
    Path("secret").write_text(PASSWORD + "\n")
    Path("m.yaml").write_text(f"""
source: {source.public}
tables:
- table: a
  labels: [A]
  key: [nr]
  query: SELECT nr, 0.12345678901234567891 AS x FROM regulars WHERE name LIKE 'A%';
""")
    flags = ["-a", str(tmp_path / "graph"), "--source-password-file", "secret"]
    assert import_files(["--mapping", "m.yaml", "--refresh", *flags]) == 1
    assert "round: true" in capsys.readouterr().err
    with Path("m.yaml").open("a") as file:
        file.write("  columns: {nr: long, x: {type: double, round: true}}\n")
    assert import_files(["--mapping", "m.yaml", "--refresh", *flags]) == 0
    said = capsys.readouterr()
    assert "(:A): 1 added" in said.out and "'x' has decimals that a Float rounds" in said.err
    assert import_files([source.public, "--table", "regulars", *flags]) == 0
    assert "2 nodes" in capsys.readouterr().out


@both
def test_all_tables_come_from_one_snapshot(db, source, monkeypatch):
    source.run(SHOP)
    after_first_block(monkeypatch, lambda: source.run("DELETE FROM holds; DELETE FROM orders"))
    db.import_files(source.address)
    assert rows(db, SALES) == FIRST_SALES
    assert db.refresh_files(source.address, dry_run=True).labels["Order"].removed == 3


@both
def test_a_connection_that_breaks_within_a_table_deletes_nothing(db, source, monkeypatch):
    numbers = "generate_series(1, 2000000) AS seq"
    kill = (
        "PERFORM pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name ~ 'rayft'"
    )
    if source.address.startswith("mysql"):
        numbers = "seq_1_to_2000000"
        kill = """SELECT id INTO @id FROM information_schema.processlist
            WHERE info LIKE '%items%' AND id <> connection_id(); KILL @id"""
    source.run(f"CREATE VIEW items AS SELECT seq AS id, repeat('x', 99) AS v FROM {numbers}")
    db.query("CREATE (:Item {id: 2000000})")
    after_first_block(monkeypatch, lambda: source.run(kill))
    with pytest.raises(rayft.FrameError, match=r"\[items\] cannot be read.*(onnection|COPY)"):
        db.refresh_files(source.address, table="items", max_removed=1)
    assert rows(db, "MATCH (n) RETURN n.id") == [[2000000]]


@both
def test_failures_name_no_password(db, source):
    wrong = source.public.replace("@", ":s3cr#t@")
    for address in (
        wrong,
        source.address + "x",
        source.address + "?a=b",
        f"{source.public}?password=s3cr",
    ):
        with pytest.raises(rayft.FrameError) as raised:
            db.import_files(address)
        assert "s3cr" not in "".join(traceback.format_exception(raised.value))
    with pytest.raises(rayft.FrameError, match="has no table 'x'"):
        db.import_files(source.public.replace("@", f":{PASSWORD}@"), table="x")


@both
def test_a_table_of_several_blocks_that_differ_in_their_types(db, source):
    is_mysql = source.address.startswith("mysql")
    numbers = "seq_1_to_21000" if is_mysql else "generate_series(1, 21000) AS seq"
    late = "CASE WHEN seq > 15500 THEN 1.5 END AS v, repeat('x', 60) AS w"
    source.run(f"CREATE TABLE items AS SELECT seq AS id, {late} FROM {numbers}")
    db.import_files(source.address)
    assert rows(db, "MATCH (n) RETURN sum(n.id), sum(n.v)") == [[21000 * 21001 // 2, 8250.0]]


@only_postgresql
def test_the_mapping_in_the_manual(db, source):
    source.run(SHOP)
    page = (Path(sql_servers.__file__).parents[2] / "docs/reference/sources.md").read_text("utf-8")
    Path("m.yaml").write_text(page.partition("```yaml")[2].partition("```")[0])
    db.refresh_files(source.address, mapping="m.yaml")
    placed = rows(db, "MATCH (c:Customer)-[:PLACED]->(o:Order) RETURN c.name, o.id")
    assert placed == [["Ada", 7], ["Bob", 8]]


@both
@pytest.mark.filterwarnings("error::pytest.PytestUnraisableExceptionWarning")
def test_a_full_disk_ends_the_copy_without_reading_the_rest(db, source, monkeypatch):
    endless = "generate_series(1, 1e12) AS seq"
    if source.address.startswith("mysql"):
        endless = f"seq FROM seq_1_to_{10**12}"
    source.run(f"CREATE VIEW items AS SELECT {endless}")

    def fail():
        raise OSError(errno.ENOSPC, "No space left on device")

    after_first_block(monkeypatch, fail)
    with pytest.raises(rayft.FrameError, match="TMPDIR"):
        db.import_files(source.address, table="items")
    gc.collect()


@only_postgresql
def test_a_query_cannot_write(db, source):
    source.run("CREATE SEQUENCE s")
    Path("m.yaml").write_text("tables: [{table: a, labels: [A], query: SELECT nextval('s')}]")
    with pytest.raises(rayft.FrameError, match="read-only"):
        db.import_files(source.address, mapping="m.yaml")


@pytest.mark.slow
@only_postgresql
@pytest.mark.parametrize("changes", [False, True])
def test_an_interrupted_import_goes_on_only_with_the_same_rows(db, source, monkeypatch, changes):
    source.run(SHOP)
    run = JobHandle.run

    def interrupted(self, text, parameters, name=""):
        if "/2/" in name:
            raise KeyboardInterrupt
        return run(self, text, parameters, name)

    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
        patch.setattr(JobHandle, "run", interrupted)
        db.import_files(source.address)
    records = db.query("CALL rayft.import.loads()").data()
    assert records and "s3cr" not in str(records)
    if changes:
        source.run("INSERT INTO customers VALUES (0, 'Cy')")
        with pytest.raises(rayft.FrameError, match="have changed since"):
            db.import_files(source.address)
    db.import_files(source.address, undo=changes)
    assert rows(db, SALES) == FIRST_SALES


@only_postgresql
def test_schemas_partitions_and_odd_names(db, source):
    source.run("""
        CREATE TABLE users (id uuid PRIMARY KEY, "a"" b:c" text) PARTITION BY HASH (id);
        CREATE TABLE users_0 PARTITION OF users FOR VALUES WITH (MODULUS 1, REMAINDER 0);
        CREATE TABLE "Posts" (id int PRIMARY KEY, author uuid REFERENCES users, n int, q int);
        CREATE TABLE drafts () INHERITS ("Posts");
        INSERT INTO users VALUES (gen_random_uuid(), 'x');
        INSERT INTO "Posts" SELECT 1, id FROM users; INSERT INTO drafts VALUES (2);
        CREATE SCHEMA old; CREATE TABLE old.users AS SELECT * FROM users""")
    with pytest.raises(rayft.FrameError, match=r"old\.users"):
        db.import_files(source.address)
    db.import_files(source.address, leave_out="old.*")
    assert rows(db, "MATCH (n) RETURN labels(n)[0]") == [["Draft"], ["Post"], ["User"]]
    assert rows(db, 'MATCH (:Post)-->(u) RETURN u.`a" b:c`') == [["x"]]
    db.import_files(source.address, table=["public.*", "old.*"])
    assert rows(db, "MATCH (n) RETURN labels(n)[0]") == [["Draft"], ["OldUser"], ["Post"], ["User"]]


UID = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"
# A column's type, its value as SQL, the property, and whether a note must name the column.
COMMON_VALUES = [
    ("bigint", "-9223372036854775808", -(2**63), False),
    ("decimal(9, 2)", "19.90", 19.9, False),
    ("decimal(30)", "9007199254740993", 2**53 + 1, False),
    ("decimal(30)", str(10**20 + 1), str(10**20 + 1), True),
    ("decimal(30, 20)", "0.12345678901234567891", 0.12345678901234568, True),
    ("float4", "16777215", 16777215.0, False),
    ("boolean", "true", True, False),
    ("text", "' 2024-01-01 😀'", " 2024-01-01 😀", False),
    ("text", "''", "", False),
    ("char(9)", "'NULL'", "NULL", False),
    ("date", "'0099-02-03'", date(99, 2, 3), False),
    ("date", "'2024-02-03'", date(2024, 2, 3), False),
    ("time(6)", "'08:30:00.000001'", time(8, 30, 0, 1), False),
]
POSTGRESQL_VALUES = [
    ("numeric", "'Infinity'", float("inf"), False),
    ("money", "1234.5", 1234.5, False),
    ("uuid", f"'{UID}'", UUID(UID), False),
    ("bytea", r"'\x00ff'", b"\0\xff", False),
    ("mood", "'glad'", "glad", False),
    ("price", "2.5", 2.5, False),
    ("inet", "'192.0.2.1'", "192.0.2.1", True),
    ("int4range", "'[1,3)'", "[1,3)", True),
    ("date", "'infinity'", date.max, True),
    ("date", "'0044-03-15 BC'", "0044-03-15 BC", True),
    ("timestamp", "'10000-01-01'", "10000-01-01 00:00:00", True),
    ("timestamp", "'2024-01-02 03:04:05.000006'", datetime(2024, 1, 2, 3, 4, 5, 6), False),
    ("timestamptz", "'2024-01-02 03:00+02'", datetime(2024, 1, 2, 1, tzinfo=UTC), False),
    ("timestamptz", "'-infinity'", datetime.min.replace(tzinfo=UTC), True),
    ("timestamptz", "'infinity'", datetime.max.replace(tzinfo=UTC), True),
    ("timetz", "'08:30+02'", time.fromisoformat("08:30+02:00"), False),
    ("time", "'24:00'", "24:00:00", True),
    ("interval", "'1 year -3 days -0.5 s'", Duration(months=12, days=-3, seconds=-0.5), False),
    ("int[]", "'{}'", [], False),
    ("float8[]", "'{1,0.1}'", [1.0, 0.1], False),
    ("price[]", "'{1,2.5}'", [1.0, 2.5], False),
    ("mood[]", "'{glad}'", ["glad"], False),
    ("bool[]", "'{t,f}'", [True, False], False),
    ("bytea[]", "ARRAY['a'::bytea]", [b"a"], False),
    ("text[]", """ARRAY['a,"b', 'NULL']""", ['a,"b', "NULL"], False),
    ("date[]", "'{2024-01-02,infinity}'", [date(2024, 1, 2), date.max], True),
    ("int[]", "'{{1,2},{3,NULL}}'", "[[1,2],[3,null]]", True),
    ("jsonb", """'{"a": [1, 2.5]}'""", '{"a": [1, 2.5]}', True),
]
MARIADB_VALUES = [
    ("bigint unsigned", str(2**64 - 1), str(2**64 - 1), True),
    ("float", "19.99", 19.99, False),
    ("float", "1234.5677", 1234.5677, False),  # the server prints 1234.57
    ("float(7, 2)", "0.1", 0.1, False),
    ("float", "3e38", 3e38, False),
    ("int(5) zerofill", "7", 7, False),
    ("bit(9)", "257", 257, False),
    ("bit", "1", True, False),
    ("tinyint(1)", "5", 5, False),
    ("year", "2024", 2024, False),
    ("blob", "x'00ff'", b"\0\xff", False),
    ("enum('glad')", "'glad'", "glad", False),
    ("uuid", f"'{UID}'", UID, False),
    ("json", "'[1]'", "[1]", False),
    ("date", "'0000-00-00'", None, True),
    ("date", "'2024-00-00'", "2024-00-00", True),
    ("datetime(6)", "'2024-01-02 03:04:05.000006'", datetime(2024, 1, 2, 3, 4, 5, 6), False),
    ("timestamp NULL", "'2024-01-02 06:30'", datetime(2024, 1, 2, 1, tzinfo=UTC), False),
    ("time", "'-100:30:00'", Duration(hours=-100, minutes=-30), False),
    ("point", "point(1, 2)", "POINT(1 2)", True),
]


def check_values(db, source, cases, **options):
    columns = ", ".join(f"v{n} {case[0]}" for n, case in enumerate(cases))
    source.run(f"""CREATE TABLE items (id int PRIMARY KEY, {columns});
        INSERT INTO items VALUES (1, {", ".join(case[1] for case in cases)});
        INSERT INTO items (id) VALUES (2)""")
    rounded = [n for n, case in enumerate(cases) if type(case[2]) is float and case[3]]
    if rounded:
        with pytest.raises(rayft.FrameError, match=f"would round .* 'v{rounded[0]}'"):
            db.import_files(source.address, **options)
        options["column"] = [f"v{n}=v{n}:double" for n in rounded]
    said = str(db.import_files(source.address, **options))
    (_, full), (_, empty) = rows(db, "MATCH (n) RETURN n.id, properties(n)")
    for n, (kind, text, value, has_note) in enumerate(cases):
        found = full.get(f"v{n}")
        found = found.to_native() if hasattr(found, "to_native") else found
        assert (found, type(found), f"'v{n}' has" in said) == (value, type(value), has_note), (
            kind,
            text,
        )
    assert empty == {"id": 2}
    db.import_files(source.address, save_mapping="m.yaml", **options)
    assert db.refresh_files(source.address, mapping="m.yaml").unchanged == 2


@only_postgresql
def test_values_of_postgresql_are_exact_or_noted(db, source):
    source.run("CREATE TYPE mood AS ENUM ('glad'); CREATE DOMAIN price AS numeric")
    check_values(db, source, COMMON_VALUES + POSTGRESQL_VALUES)


@pytest.mark.slow
@only_postgresql
def test_nested_values_and_decimals_as_text(db, source):
    db.query("ALTER DATABASE neo4j SET OPTION nestedProperties true")
    cases = [
        ("numeric", "0.12345678901234567890", "0.12345678901234567890", False),
        ("int[]", "'{{1,2},{3,NULL}}'", [[1, 2], [3, None]], False),
        ("jsonb", """'{"a": [1, 2.5], "b": null}'""", {"a": [1, 2.5], "b": None}, False),
        ("json", f"'[{10**20}]'", [str(10**20)], True),
    ]
    check_values(db, source, cases, column="v0=v0:string")


@only_mariadb
def test_values_of_mariadb_are_exact_or_noted(db, source):
    check_values(db, source, COMMON_VALUES + MARIADB_VALUES)


SWAP = (
    "SET lock_wait_timeout = 0; INSERT INTO copy SELECT id, v FROM b; "
    "RENAME TABLE b TO former, copy TO b"
)


@only_mariadb
@pytest.mark.parametrize("method", ["begin_snapshot", "_lock", "columns", "copy"])
@pytest.mark.parametrize("tables", [["a", "b"], ["a", "c"], None])
def test_a_table_that_is_swapped_during_a_copy_loses_no_rows(
    db, source, monkeypatch, method, tables
):
    source.run("""
        CREATE TABLE a (id int PRIMARY KEY); INSERT INTO a VALUES (1);
        CREATE TABLE b (id int PRIMARY KEY, v int); INSERT INTO b VALUES (1, 7), (2, 8);
        CREATE TABLE copy (id int PRIMARY KEY, w int); CREATE VIEW c AS SELECT id FROM b""")
    monkeypatch.setattr(external, "_RETRY_SECONDS", 0)
    original = getattr(MysqlConnection, method)

    def swapping(*arguments):
        monkeypatch.setattr(MysqlConnection, method, original)
        try:
            source.run(SWAP)
        except pytest.importorskip("pymysql").OperationalError as error:
            assert error.args[0] == 1205  # the migration would have to wait for the copy
        return original(*arguments)

    monkeypatch.setattr(MysqlConnection, method, swapping)
    db.import_files(source.address, table=tables or ())
    assert rows(db, "MATCH (n:B|C) RETURN n.id") == [[1], [2]]


@only_mariadb
def test_required_encryption_is_not_given_up(db, source):
    with pytest.raises(rayft.FrameError, match="SSL is required"):
        db.import_files(f"{source.address}?ssl-mode=REQUIRED")
