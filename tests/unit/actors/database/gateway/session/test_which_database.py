"""In which database a statement runs, for the official driver and the handle, on three servers."""

import pickle
import re
from collections.abc import Iterator
from typing import Any

import neo4j
import pytest
from bolt_cluster import BoltCluster
from neo4j.exceptions import ClientError

import rayft
from rayft.actors.database.auth import passwords
from rayft.actors.database.auth.authentication_settings import AuthenticationSettings
from rayft.actors.database.gateway.cluster.client import CLUSTER
from rayft.actors.database.gateway.connections.metrics import Metrics
from rayft.actors.database.gateway.security.audit import AuditLog
from rayft.actors.database.server import info
from rayft.cli.administration_commands import status as run_status
from rayft.cli.shell.command import shell

ADMIN = ("admin", "secret")
WHERE = "MATCH (n:Here) RETURN n.name AS name"
AUDITED: list[dict[str, Any]] = []


@pytest.fixture(scope="module")
def cluster() -> Iterator[BoltCluster]:
    first = ("admin", passwords.hash_password("secret"))
    settings = AuthenticationSettings(enabled=True, administrator=first)
    with BoltCluster(3, settings, AuditLog(AUDITED.append)) as running:
        with running.driver(auth=ADMIN) as driver:
            for name in ("neo4j", "sales", "staff-eu"):
                driver.execute_query("CREATE DATABASE $name IF NOT EXISTS", name=name)
                driver.execute_query("CREATE (:Here {name: $n})", n=name, database_=name)
            driver.execute_query("CREATE ALIAS latest FOR DATABASE sales")
            driver.execute_query(
                "CREATE USER ada SET PASSWORD 'secret' CHANGE NOT REQUIRED SET HOME DATABASE sales"
            )
            driver.execute_query("GRANT ROLE editor TO ada")
        yield running


@pytest.fixture(scope="module", params=["bolt", "neo4j"])
def driver(cluster: BoltCluster, request: pytest.FixtureRequest) -> Iterator[neo4j.Driver]:
    with cluster.driver(2, request.param, auth=ADMIN) as opened:
        yield opened


def where(runner: Any, query: str = WHERE) -> str:
    """The database in which a query has read, which its summary must name, too."""
    result = runner.run(query)
    ((name,),) = result.values()
    assert result.consume().database == name
    return str(name)


@pytest.mark.parametrize(
    ("options", "query", "expected"),
    [
        ({}, WHERE, "neo4j"),
        ({"database": "Sales"}, WHERE, "sales"),
        ({"database": "latest"}, WHERE, "sales"),
        ({"impersonated_user": "ada"}, WHERE, "sales"),
        ({"auth": ("ada", "secret")}, WHERE, "sales"),
        ({"database": "sales"}, f"USE `staff-eu` {WHERE}", "staff-eu"),
        ({"database": "sales"}, f"USE memgraph {WHERE}", "neo4j"),
        ({"database": "system"}, f"USE sales {WHERE} UNION USE latest {WHERE}", "sales"),
        ({"database": "latest"}, f"CALL {{ USE sales {WHERE} }} RETURN name", "sales"),
        ({"database": "latest"}, "CALL db.info() YIELD name", "sales"),
        ({"database": "latest"}, "SHOW CURRENT DATABASE", "sales"),
    ],
)
def test_where_a_query_runs(
    driver: neo4j.Driver, options: dict[str, Any], query: str, expected: str
) -> None:
    with driver.session(**options) as session:
        assert where(session, query) == expected
        assert session.execute_read(where, query) == expected
        assert session.execute_write(where, query) == expected
        with session.begin_transaction({"begun": "on a server, before its first query"}) as tx:
            assert where(tx, query) == expected


@pytest.mark.parametrize(
    ("database", "query", "message"),
    [
        ("nowhere", WHERE, "DatabaseNotFound"),
        ("nowhere", "SHOW USERS", "DatabaseNotFound"),
        ("sales", f"USE nowhere {WHERE}", "DatabaseNotFound"),
        ("sales", f"USE system {WHERE}", "has no graph"),
        ("sales", f"USE neo4j {WHERE} UNION {WHERE}", "both 'neo4j' and 'sales'"),
        ("sales", f"CALL {{ USE neo4j {WHERE} }} RETURN name", "both 'neo4j' and 'sales'"),
        ("sales", "CALL apoc.cypher.run('USE neo4j RETURN 1', {})", "cannot USE neo4j"),
        ("neo4j", "CALL apoc.cypher.run('USE sales RETURN 1', {})", "cannot be reached from here"),
        ("sales", "USE DATABASE neo4j", "the session names its database"),
    ],
)
def test_what_is_refused(driver: neo4j.Driver, database: str, query: str, message: str) -> None:
    with pytest.raises(ClientError, match=message), driver.session(database=database) as session:
        session.run(query).consume()


@pytest.mark.parametrize(
    "statement",
    [
        "CALL apoc.periodic.iterate($use + 'MATCH (n) RETURN n', 'DETACH DELETE n', {})",
        "CALL apoc.periodic.iterate('RETURN 1 AS x', $use + 'MATCH (n) DELETE n', {})",
        "CALL periodic.iterate('CALL { ' + $use + 'MATCH (n) RETURN n } RETURN n', 'DELETE n', {})",
        "CALL apoc.periodic.commit($use + 'MATCH (n) WITH n LIMIT 1 DELETE n RETURN count(*)')",
        "CALL apoc.cypher.doIt($use + 'MATCH (n) DELETE n', {})",
        "CALL apoc.cypher.runMany('RETURN 1; ' + $use + 'MATCH (n) DELETE n;', {})",
        "CALL apoc.do.when(true, $use + 'MATCH (n) DELETE n')",
        "CALL apoc.export.csv.query($use + 'MATCH (n) RETURN n', null, {stream: true})",
        "RETURN apoc.cypher.runFirstColumnSingle($use + 'SHOW INDEXES', {})",
        "CALL apoc.trigger.add('t', $use + 'MATCH (n) DELETE n', {phase: 'before'})",
    ],
)
@pytest.mark.parametrize("use", ["USE neo4j ", "use `MEMGRAPH` ", r"\u0055SE neo4j "])
def test_a_nested_statement_for_another_database_is_refused(cluster, statement, use) -> None:
    with cluster.driver(auth=ADMIN) as driver, driver.session(database="sales") as session:
        with pytest.raises(ClientError, match="cannot USE"):
            session.run(statement, use=use).consume()
        assert where(session) == "sales"


def test_a_periodic_statement_may_name_the_default_database_there(cluster) -> None:
    call = "CALL apoc.periodic.iterate('USE neo4j MATCH (n:Here) RETURN n', 'SET n.seen = 1', {})"
    with cluster.driver(auth=ADMIN) as driver, driver.session(database="neo4j") as session:
        assert session.run(call).single()["committedOperations"] == 1


@pytest.mark.parametrize(
    ("query", "home"),
    [(WHERE, "neo4j"), (f"USE sales {WHERE}", None), ("USE system SHOW DATABASES", None)],
)
def test_use_does_not_tell_a_driver_a_wrong_home(
    cluster: BoltCluster, query: str, home: str | None
) -> None:
    with rayft.connect(cluster.address(), auth=ADMIN) as db:
        connection = db._pool.take(10)
        connection.run(query, b"\xa0", {}, -1)
        assert connection.succeeded().get("db") == home
        connection.abort()


@pytest.mark.parametrize("second", ["CREATE (:Second)", "USE `staff-eu` CREATE (:Second)"])
def test_a_transaction_has_one_database(driver: neo4j.Driver, second: str) -> None:
    with driver.session() as session:
        tx = session.begin_transaction()
        tx.run("USE sales CREATE (:First)")
        assert where(tx, f"USE latest {WHERE}") == "sales"
        with pytest.raises(ClientError, match="A transaction can use only one database"):
            tx.run(second)
        tx.close()
        assert session.run("USE sales MATCH (n:First) RETURN count(n)").single()[0] == 0


def test_use_database_lasts_as_long_as_a_connection(cluster: BoltCluster) -> None:
    with cluster.driver(auth=ADMIN) as direct, direct.session() as session:
        session.run("USE DATABASE staff-eu").consume()
        assert where(session) == session.run("SHOW DATABASE").value("Current")[0] == "staff-eu"
    with cluster.driver(scheme="neo4j", auth=ADMIN) as routed:
        routed.execute_query("USE DATABASE memgraph")
        with pytest.raises(ClientError), routed.session() as session:
            session.run("USE DATABASE sales").consume()


def test_a_new_home_counts_at_once(cluster: BoltCluster) -> None:
    with (
        cluster.driver(auth=ADMIN) as admin,
        cluster.driver(scheme="neo4j", auth=("ada", "secret")) as ada,
    ):
        for home in ("staff-eu", "sales"):
            admin.execute_query("ALTER USER ada SET HOME DATABASE $home", home=home)
            with ada.session() as session:
                assert [session.execute_read(where), session.execute_write(where)] == [home] * 2


def test_commands_work_beside_a_stopped_database(
    cluster: BoltCluster, capsys: pytest.CaptureFixture[str]
) -> None:
    with cluster.driver(auth=ADMIN) as driver, driver.session(database="staff-eu") as session:
        session.run("STOP DATABASE `staff-eu`").consume()
        assert run_status(["-a", cluster.address(), "-u", "admin", "-p", "secret"]) in (0, 1)
        assert "There are 3 databases. Stopped: staff-eu." in capsys.readouterr().out
        session.execute_write(lambda tx: tx.run("START DATABASE `staff-eu`").consume())
        assert where(session) == "staff-eu"


def test_the_audit_log_names_the_database(cluster: BoltCluster, driver: neo4j.Driver) -> None:
    driver.execute_query("USE latest DROP INDEX gone IF EXISTS")
    events = [event for event in cluster.do(AUDITED.copy) if event["event"] == "DROP INDEX"]
    assert {event["database"] for event in events} == {"sales"}


def test_no_routing_table_for_an_unknown_database(driver: neo4j.Driver) -> None:
    with pytest.raises(neo4j.exceptions.ClientError, match="movies") as caught:
        driver.execute_query("CALL dbms.routing.getRoutingTable({}, 'movies')")
    assert caught.value.code == "Neo.ClientError.Database.DatabaseNotFound"


def test_metrics_name_a_few_databases(
    cluster: BoltCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(info, "LARGEST_DATABASES", 2)
    metrics = Metrics(cluster.routers[cluster.leader()])
    for login, series in ((CLUSTER, 2), (None, 0)):
        text = cluster.wait(metrics.text(login))
        assert re.search(r"^rayft_databases\S+ 3.0$", text, re.MULTILINE)
        assert text.count("\nrayft_database_nodes{database=") == series


def test_the_handle(cluster: BoltCluster) -> None:
    with rayft.connect(cluster.address(), auth=ADMIN, database="sales") as db:
        with db.use("staff-eu") as staff:
            staff.query("CREATE (:Row {id: 1})", transaction_id="the same in both")
        db.query("CREATE (:Row {id: 2})", transaction_id="the same in both")
        assert staff.bookmark == db.bookmark
        with pickle.loads(pickle.dumps(staff)) as copy:
            rows = [each.query("MATCH (r:Row) RETURN r.id").single()[0] for each in (copy, db)]
        assert rows == [1, 2]
        assert db.use(None).execute_read(lambda tx: tx.query(WHERE).single()[0]) == "neo4j"
        assert db.query("RETURN $database", database="a parameter").single()[0] == "a parameter"
        with pytest.raises(rayft.QueryError, match="over another connection"):
            db.use(None).query("USE DATABASE sales")


def test_the_shell(cluster: BoltCluster, capsys: pytest.CaptureFixture[str]) -> None:
    script = (
        f"{WHERE};\n:use system\n:param x => 1\nUSE DATABASE staff-eu;\n{WHERE};\n:use\n{WHERE};"
    )
    flags = ["-a", cluster.address(), "-u", "admin", "-p", "secret", "-d", "latest"]
    assert shell([*flags, "--format=csv", "-c", script]) == 0
    lines = capsys.readouterr().out.split()
    assert [line for line in lines if line in ("sales", "staff-eu", "neo4j")] == [
        "sales",
        "staff-eu",
        "neo4j",
    ]
