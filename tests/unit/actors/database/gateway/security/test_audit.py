"""The audit log: what the official driver does, as it stands there; and what never does."""

import json
import logging
from pathlib import Path
from typing import Any

import pytest
from bolt_cluster import BoltCluster
from neo4j.exceptions import Neo4jError

from rayft.actors.database.auth import passwords
from rayft.actors.database.auth.authentication_settings import AuthenticationSettings
from rayft.actors.database.gateway.security.audit import (
    AuditLog,
    AuditTrail,
    open_audit_log,
    statement_text,
)
from rayft.bolt.messages import Run

ADMIN = ("ada", "first-secret")
FORBIDDEN = "Neo.ClientError.Security.Forbidden"


def run(cluster: BoltCluster, auth: tuple[str, str], *queries: str, **parameters: Any) -> None:
    """Each query by itself; a failure is the server's business here."""
    try:
        with cluster.driver(auth=auth) as driver, driver.session() as session:
            for query in queries:
                session.run(query, parameters).consume()
    except Neo4jError:
        pass


def test_who_did_what() -> None:
    found: list[dict[str, Any]] = []
    settings = AuthenticationSettings(True, (ADMIN[0], passwords.hash_password(ADMIN[1])))
    with BoltCluster(1, authentication=settings, audit=AuditLog(found.append)) as cluster:
        bob = ("bob", "bobs-secret")
        run(cluster, ADMIN, "CREATE USER bob SET PASSWORD 'bobs-secret' CHANGE NOT REQUIRED")
        run(cluster, ADMIN, "/* hidden-secret */ GRANT ROLE $r TO bob", r="reader")
        run(cluster, ADMIN, "CREATE USER eve SET PASSWORD unquoted-secret")
        run(
            cluster,
            ADMIN,
            r"CREATE /**/ IND\u0045X i FOR (n:L) ON (n.p)",
            "CREATE (:L {p: 'a-secret'})",
        )
        run(cluster, bob, "MATCH (n) RETURN n", "CREATE (:L {p: 'b-secret'})")
        run(cluster, bob, "SHOW USERS")
        run(cluster, bob, "DROP USER ada")
        run(cluster, ("bob", "wrong-secret"), "RETURN 1")
        run(cluster, ("name-is-a-secret", "x"), "RETURN 1")
        with cluster.driver(auth=ADMIN) as driver, driver.session() as session:
            for ends in ("commit", "rollback"):
                tx = session.begin_transaction()
                tx.run(f"CREATE INDEX {ends} FOR (n:L) ON (n.{ends})").consume()
                assert "transaction" not in str(found[-1])
                getattr(tx, ends)()
    assert all(event.pop("address").startswith("127.0.0.1") for event in found)
    assert "secret" not in str(found)
    rows = [
        (e.get("user"), e["event"], e["outcome"], e.get("statement", e.get("code"))) for e in found
    ]
    unauthorized = "Neo.ClientError.Security.Unauthorized"
    syntax = "Neo.ClientError.Statement.SyntaxError"
    created = "CREATE USER bob SET PASSWORD '***' CHANGE NOT REQUIRED"
    assert rows == [
        ("ada", "log on", "done", None),  # later ones are counted
        ("ada", "CREATE USER", "done", created),
        ("ada", "GRANT ROLE", "done", "GRANT ROLE $r TO bob"),
        ("ada", "CREATE USER", "failed", syntax),
        ("ada", "CREATE INDEX", "done", "CREATE INDEX i FOR (n:L) ON (n.p)"),
        ("bob", "log on", "done", None),
        ("bob", "query", "refused", FORBIDDEN),
        ("bob", "SHOW USERS", "refused", FORBIDDEN),
        ("bob", "DROP USER", "refused", "DROP USER ada"),
        ("bob", "log on", "refused", unauthorized),
        (None, "log on", "refused", unauthorized),
        ("ada", "CREATE INDEX", "done", "CREATE INDEX commit FOR (n:L) ON (n.commit)"),
        ("ada", "CREATE INDEX", "rolled back", "CREATE INDEX rollback FOR (n:L) ON (n.rollback)"),
    ]


@pytest.mark.parametrize(
    ("query", "event"),
    [
        ("ADD SERVER 4 AT '10.0.0.4:7001'", "ADD SERVER"),
        ("set server 2 to leader", "SET SERVER"),
        ("BACKUP DATABASE", "BACKUP DATABASE"),
        ("RESTORE DATABASE BEGIN", "RESTORE DATABASE BEGIN"),
        ("RESTORE DATABASE PART", ""),
        ("DROP CONSTRAINT c IF EXISTS", "DROP CONSTRAINT"),
        ("alter current graph type set {}", "ALTER CURRENT GRAPH TYPE SET"),
        (
            "CYPHER 5 CREATE OR REPLACE VECTOR INDEX v FOR (n:L) ON (n.p)",
            "CREATE OR REPLACE VECTOR",
        ),
        ("CYPHER 25 planner = cost DROP INDEX i", "DROP INDEX"),
        (
            "UNWIND $all AS x CALL apoc.schema . `assert`(x, {})",
            "CALL apoc.schema.assert",
        ),
        ("MATCH (n) CALL schema.assert({}, {}) YIELD label RETURN 1", "CALL schema.assert"),
        ("CALL apoc.cypher.doIt('CALL apoc.schema.assert({}, {})', {})", "CALL apoc.schema.assert"),
        ("ALTER CURRENT USER SET PASSWORD FROM 'a' TO 'b'", "ALTER CURRENT USER SET PASSWORD"),
        ("EXPLAIN DROP INDEX i", ""),
        ("call db.createNodeKey($n, $l, $k, $p)", "CALL db.createNodeKey"),
        ("DROP ALL INDEXES", "DROP ALL INDEXES"),
        (
            "CALL db.index.vector.createNodeIndex($v, $p, $e, 2, $s)",
            "CALL db.index.vector",
        ),
        ("TERMINATE TRANSACTIONS 'neo4j-transaction-1'", "TERMINATE TRANSACTIONS"),
        ("CALL rayft.handle.register($name, $registration)", "REGISTER FUNCTION"),
        ("CALL rayft.handle.servers()", ""),
        ("CALL rayft.follow.begin($source, $replace)", "BEGIN FOLLOWING"),
        ("CALL rayft.follow.apply($from, $records)", ""),
        (" call Rayft.Follow.End() ;", "TAKE OVER"),
        ("ALTER DATABASE neo4j SET OPTION txLogEnrichment 'FULL'", "ALTER DATABASE"),
        ("/* x */ CYPHER 25 ALTER DATABASE neo4j SET DEFAULT LANGUAGE CYPHER 25", "ALTER DATABASE"),
        ("SHOW DATABASES YIELD name CALL schema.assert({}, {}) YIELD label FINISH", "CALL schema"),
        ("// x\nREMOVE /* y */ SERVER 3", "REMOVE SERVER"),
        ("CYPHER 5 CALL rayft.follow.end() // x", "TAKE OVER"),
        ("SHOW /* x */ USERS WITH AUTH AS COMMANDS", "SHOW USERS AS COMMANDS"),
        ("EXPLAIN SHOW USERS AS \\u0043OMMANDS YIELD command", "SHOW USERS AS COMMANDS"),
        pytest.param(f"/*{' ' * 20_000}*/SHOW USERS AS COMMAND", "SHOW USERS AS", id="long"),
        ("PROFILE TERMINATE TRANSACTIONS 'a'", "TERMINATE"),
        ("EXPLAIN TERMINATE TRANSACTIONS 'a'", ""),
        ("SHOW USERS", ""),
        ("SHOW SERVERS", ""),
        ("SHOW INDEXES", ""),
        ("CREATE (index:Index)", ""),
        ("MATCH (n) SET n.x = 1", ""),
    ],
)
def test_which_statements_are_noted(query: str, event: str) -> None:
    found: list[dict[str, Any]] = []
    AuditTrail(AuditLog(found.append), "10.0.0.9:4711").answered(Run(query, b"", {}))
    assert [one["event"].startswith(event) for one in found] == ([True] if event else [])


def test_an_archive_of_the_log_is_noted_once_a_connection() -> None:
    found: list[dict[str, Any]] = []
    for address in ("10.0.0.8:1", "10.0.0.9:1"):
        trail = AuditTrail(AuditLog(found.append), address)
        for code in ("", "", "", FORBIDDEN):
            trail.answered(Run("BACKUP LOG", b"", {}), code)
    assert [(event["event"], event["outcome"]) for event in found] == 2 * [
        ("BACKUP LOG", "done"),
        ("BACKUP LOG", "refused"),
    ]


def test_a_refused_call_is_named() -> None:
    found: list[dict[str, Any]] = []
    AuditTrail(AuditLog(found.append), "10.0.0.9:1").answered(
        Run("CALL rayft.follow.apply($from, $records)", b"", {}), FORBIDDEN
    )
    assert found[0]["event"] == "query"


def test_repeated_events_are_counted() -> None:
    now = 0.0
    found: list[dict[str, Any]] = []
    log = AuditLog(found.append, lambda: now)
    for _ in range(500):
        log.logged_on("10.0.0.9", "ada")
    log.logged_on("10.0.0.9", "bob")
    log.sweep()
    assert [event["user"] for event in found] == ["ada", "bob"]
    now = 61.0
    log.sweep()
    assert found[2:] == [{**found[0], "repeated": 499, "seconds": 61}]
    log.logged_on("10.0.0.9", "ada")
    assert found[3:] == found[:1]


def test_lines_of_the_file(tmp_path: Path) -> None:
    log = open_audit_log(tmp_path / "log" / "audit.log", 2)
    log.note({"event": "log on", "user": "Zoë\n", "address": "local", "code": ""})
    logging.getLogger().warning("not an event")
    (line,) = (tmp_path / "log" / "audit.log").read_text("utf-8").splitlines()
    event = json.loads(line)
    assert event.pop("timestamp").endswith("Z")
    assert event == {"server_id": 2, "event": "log on", "user": "Zoë\n", "address": "local"}


def test_texts_without_strings() -> None:
    assert statement_text('CREATE USER a // x\n SET PASSWORD  "b\\"c"') == (
        "CREATE USER a SET PASSWORD '***'"
    )
    assert statement_text("CREATE USER 'open") == ""
