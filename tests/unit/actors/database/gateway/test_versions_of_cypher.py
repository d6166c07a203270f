"""What servers answer, and not the engine alone. The expected values are Neo4j 2026.08's."""

from functools import partial

import pytest
from bolt_cluster import BoltCluster
from neo4j.exceptions import ClientError

from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.actors.database.gateway.connections.bolt_protocol import Services
from tests.system.cluster.running import eventually

ALTER = "ALTER DATABASE neo4j SET DEFAULT LANGUAGE CYPHER "
LANGUAGE = "SHOW DATABASE neo4j YIELD defaultLanguage RETURN DISTINCT defaultLanguage"
INF = float("inf")
# A statement, and its rows in Cypher 5 and in Cypher 25.
DIFFERENT = [
    ("WITH 1 AS inf RETURN inf, `inf` AS quoted", [[1, 1]], [[INF, 1]]),
    (
        "SHOW TRANSACTIONS YIELD startTime RETURN DISTINCT valueType(startTime)",
        [["STRING NOT NULL"]],
        [["ZONED DATETIME NOT NULL"]],
    ),
    ("CALL dbms.components() YIELD name", [["Neo4j Kernel"]], [["Neo4j Kernel"], ["Cypher"]]),
]


@pytest.fixture(scope="module")
def cluster():
    with BoltCluster() as cluster:
        yield cluster


@pytest.fixture
def session(cluster):
    with cluster.driver() as driver, driver.session() as session:
        yield session
        session.run(ALTER + "5").consume()


@pytest.mark.parametrize(("query", "old", "new"), DIFFERENT)
def test_a_statement_has_the_version_before_it_or_else_the_default(session, query, old, new):
    assert session.run(query).values() == old
    assert session.run("CYPHER 25 " + query).values() == new
    assert session.run(ALTER + "25").consume().counters.system_updates == 1
    assert session.run(query).values() == new
    assert session.run("CYPHER 5 " + query).values() == old


def test_the_default_is_shown_and_outlives_the_leader_and_is_in_snapshots():
    with BoltCluster() as cluster:
        leader = cluster.leader()
        other = leader % 3 + 1
        with cluster.driver(other) as driver, driver.session() as session:
            assert session.run(LANGUAGE).value() == ["CYPHER 5"]
            session.run(ALTER + "25").consume()
            shown = session.run("SHOW DATABASES YIELD *").data()[0]
            assert (len(shown), shown["defaultLanguage"]) == (27, "CYPHER 25")
            cluster.kill(leader)
            assert driver.execute_query("RETURN toString([1])").records[0][0] == "[1]"
            assert session.run(LANGUAGE).value() == ["CYPHER 25"]
        replica = cluster.cluster.servers[other].assembly.replica
        meta, root = cluster.do(replica.capture)
        restored = type(replica)()
        restored.restore(type(meta)(**meta.fields()), root)
        assert restored.database.record.language == 25


@pytest.mark.parametrize(
    ("query", "code"),
    [
        (ALTER + "7", "Neo.ClientError.Statement.SyntaxError"),
        (ALTER.replace("neo4j", "nope") + "25", "Neo.ClientError.Database.DatabaseNotFound"),
    ],
)
def test_wrong_changes_of_the_default(session, query, code):
    with pytest.raises(ClientError) as refused:
        session.run(query).consume()
    assert refused.value.code == code
    skipped = session.run("ALTER DATABASE nope IF EXISTS SET DEFAULT LANGUAGE CYPHER 25").consume()
    assert not skipped.counters.contains_system_updates
    assert session.run(LANGUAGE).value() == ["CYPHER 5"]


@pytest.mark.parametrize("database", ["neo4j", "system"])
@pytest.mark.parametrize(
    "form",
    ["// which\n{}", "/* which */ {}; // these", "CYPHER 5 {}", "CYPHER 25\n// x\nUSE neo4j {}"],
)
@pytest.mark.parametrize(
    "query",
    [
        "SHOW DATABASES YIELD name RETURN DISTINCT name",
        "SHOW SERVERS YIELD id",
        "SHOW RAFT INFO",
        "SHOW VERSION",
        "SHOW USERS",
        "SHOW CURRENT USER",
        "SHOW TRANSACTIONS YIELD database, currentQueryStartTime, protocol RETURN count(*)",
        "SHOW TRANSACTION OUTCOME 'a // b' YIELD transaction_id",
        "TERMINATE TRANSACTIONS 'neo4j-transaction-1'",
        "CALL db.ping()",
        ALTER + "5",
    ],
)
def test_comments_and_versions_may_stand_around_any_statement(cluster, database, form, query):
    with cluster.driver() as driver, driver.session(database=database) as session:
        # On a busy machine, one of the answers may say that a server was too slow.
        eventually(
            lambda: session.run(form.format(query)).data() == session.run(query).data(),
            "both forms have one answer",
        )


@pytest.mark.parametrize(
    ("query", "rows"),
    [
        (
            "SHOW TRANSACTIONS YIELD database WITH DISTINCT database RETURN database, $x",
            [["neo4j", 1]],
        ),
        ("SHOW TRANSACTIONS 'a' + 'b' YIELD status WITH status RETURN count(*)", [[0]]),
        (
            "SHOW TRANSACTIONS YIELD transactionId AS t SHOW TRANSACTION t YIELD database "
            "RETURN DISTINCT database",
            [["neo4j"]],
        ),
        (
            "UNWIND [1, 2] AS x SHOW DATABASE memgraph YIELD name RETURN DISTINCT x, name",
            [[1, "neo4j"], [2, "neo4j"]],
        ),
        ("SHOW HOME DATABASE YIELD name WITH DISTINCT name RETURN name", [["neo4j"]]),
        (
            "SHOW DATABASES YIELD name, defaultLanguage AS language WHERE name = 'system' "
            "WITH DISTINCT name, language CREATE (d:Database {name: name}) RETURN d.name, language",
            [["system", "CYPHER 5"]],
        ),
        (
            "SHOW DATABASES YIELD name RETURN name UNION "
            "SHOW TRANSACTIONS YIELD database RETURN database AS name",
            [["neo4j"], ["system"]],
        ),
        ("RETURN 'SHOW TRANSACTIONS' // SHOW DATABASES", [["SHOW TRANSACTIONS"]]),
        ("SHOW DATABASES YIELD name WHERE name STARTS WITH 's' RETURN DISTINCT name", [["system"]]),
        ("TERMINATE TRANSACTIONS ['a-1', 'a-2'] YIELD transactionId", [["a-1"], ["a-2"]]),
    ],
)
def test_transactions_and_databases_can_be_shown_among_other_clauses(session, query, rows):
    assert session.run(query, x=1).values() == rows
    assert session.execute_write(lambda tx: tx.run(query, x=1).values()) == rows


def test_the_default_changes_when_its_own_transaction_is_committed(session):
    with session.begin_transaction() as tx:
        tx.run(ALTER + "25").consume()
        tx.rollback()
    for first, second in ((ALTER + "25", "CREATE ()"), ("CREATE ()", ALTER + "25")):
        tx = session.begin_transaction()
        tx.run(first).consume()
        with pytest.raises(ClientError) as refused:
            tx.run(second).consume()
        tx.close()
        assert refused.value.code.endswith("ForbiddenDueToTransactionType")
    assert session.run(LANGUAGE).value() == ["CYPHER 5"]
    session.execute_write(lambda tx: tx.run(ALTER + "25").consume())
    assert session.run(LANGUAGE).value() == ["CYPHER 25"]


@pytest.mark.parametrize(
    ("query", "operator", "rows"),
    [
        ("SHOW TRANSACTIONS YIELD database", "ShowTransactions", [["neo4j"]]),
        ("CYPHER 25 SHOW DATABASE neo4j YIELD name LIMIT 1", "ShowDatabase", [["neo4j"]]),
        ("/* x */ SHOW ROLES WHERE role = 'admin'", "ShowRoles", [["admin"]]),
        ("TERMINATE TRANSACTIONS null YIELD transactionId", "TerminateTransactions", [[None]]),
    ],
)
def test_commands_about_servers_have_plans(session, query, operator, rows):
    for mode, expected in (("EXPLAIN", []), ("profile", rows)):
        result = session.run(f"{mode} {query}")
        assert (len(result.keys()), result.values()) == (1, expected)
        summary = result.consume()
        plan = summary.profile if expected else summary.plan
        assert [step["operatorType"] for step in plan["children"]] == [operator]
        assert f"+{operator}" in plan["args"]["string-representation"]


def test_explain_ends_no_transaction_and_decides_no_outcome(cluster, session):
    with cluster.driver() as driver, driver.session() as other:
        metadata = {"rayft.transaction_id": "mine"}
        with other.begin_transaction(metadata=metadata) as tx:
            tx.run("CREATE (:Kept)").consume()
            named = "SHOW TRANSACTIONS YIELD transactionId, metaData WHERE metaData <> {}"
            name = session.run(named).value()[0]
            assert session.run("EXPLAIN TERMINATE TRANSACTION $name", name=name).values() == []
            assert session.run("EXPLAIN SHOW TRANSACTION OUTCOME 'mine'").values() == []
    assert session.run("SHOW TRANSACTION OUTCOME 'mine'").value("outcome") == ["committed"]


def test_a_transaction_reads_its_metadata(session):
    assert session.run("CALL tx.getMetaData()").data() == [{"metadata": {}}]
    with session.begin_transaction(metadata={"app": "shop"}) as tx:
        assert tx.run("CALL tx.getMetaData() YIELD metadata RETURN metadata.app").value() == [
            "shop"
        ]
        tx.run("/* later */ CALL tx.setMetaData({step: 2})").consume()
        assert tx.run("CALL tx.getMetaData()").value() == [{"step": 2}]


@pytest.mark.parametrize(
    ("timeout", "ending"),
    [(0.05, "TimedOutClientConfiguration"), (60, "TimedOut"), (None, "TimedOut")],
)
def test_the_code_of_a_timeout_says_who_has_set_it(timeout, ending, monkeypatch):
    outcomes = []
    services = partial(Services, measure=lambda _request, outcome, _: outcomes.append(outcome))
    monkeypatch.setattr("bolt_cluster.Services", services)
    queries = QuerySettings(seconds_max=0.2)
    with BoltCluster(1, queries=queries) as cluster, cluster.driver() as driver:
        cluster.leader()
        cluster.routers[1].delivery.queries = queries
        with driver.session() as session:
            tx = session.begin_transaction(timeout=timeout)
            with pytest.raises(ClientError) as stopped:
                for _ in range(100_000):
                    tx.run("UNWIND [1] AS x RETURN x").consume()
            assert stopped.value.code == "Neo.ClientError.Transaction.Transaction" + ending
    assert "TimedOut" in outcomes, "the metrics count a timeout apart from a client's errors"
