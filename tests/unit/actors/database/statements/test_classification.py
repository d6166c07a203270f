"""Whether a client's text is a command, and how little it costs to find out."""

import pytest

from rayft.actors.database.statements import classification
from rayft.actors.database.statements.classification import (
    COMMAND_CHARS_MAX,
    Invalid,
    ProcedureCalls,
    QueryWithTables,
    classify,
    commits_in_batches,
    database_of_triggers,
    runs_on_system,
    transaction_use,
)
from rayft.graph.cypher.syntax import commands as c


@pytest.mark.parametrize(
    ("text", "kind"),
    [
        ("MATCH (n) RETURN n", None),
        ("SHOW INDEXES", None),
        ("BEGINNING", None),
        ("CREATE (:User)", None),
        ("", None),
        ("MATCH (n:`SHOW DATABASE`) RETURN 'show transactions'", None),
        (" begin; ", c.TransactionControl),
        ("CREATE USER ada SET PASSWORD 'a secret'", c.CreateUser),
        ("SHOW TRANSACTIONS", c.ShowTransactions),
        ("STORAGE MODE", Invalid),
        ("CALL rayft.follow.apply($a $b)", Invalid),
        ("CALL dbms.routing.getRoutingTable($context)", ProcedureCalls),
        ("call Rayft.Follow.End()", ProcedureCalls),
        ("CALL tx.setMetaData({}) CALL tx.getMetaData() YIELD metadata RETURN 1", ProcedureCalls),
        ("CALL tx.getMetaData() YIELD metadata MATCH (n) RETURN n", None),
        ("CALL tx.getMetaData() YIELD metadata CALL db.labels() YIELD label RETURN 1", None),
        ("EXPLAIN CALL rayft.follow.end()", None),
        ("SHOW DATABASES YIELD name MATCH (n) RETURN n", QueryWithTables),
        ("MATCH (n) SHOW /* all */ TRANSACTIONS YIELD username RETURN n", QueryWithTables),
    ],
)
def test_what_a_text_is(text: str, kind: type | None) -> None:
    for _ in range(2):
        command = classify(text)
        assert (command and type(command.action)) is kind


def test_a_query_is_not_parsed_and_a_known_one_is_not_read(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(classification, "parser", None)
    monkeypatch.setattr(classification, "tokenize", None)
    assert classify("CREATE " + ", ".join(["(:Show {user: 'a show'})"] * 20_000)) is None
    assert classify("CALL db.labels()") is None
    monkeypatch.setattr(classification, "opening", None)
    assert classify("CALL db.labels()") is None


@pytest.mark.parametrize("begin", ["BACKUP LOG", "ALTER USER a SET PASSWORD 'b'"])
def test_a_long_command_is_refused_unread(begin: str) -> None:
    command = classify(begin + " " * COMMAND_CHARS_MAX)
    assert "at most" in command.action.error.message


@pytest.mark.parametrize(
    ("text", "is_cached"),
    [
        ("CALL rayft.changes.wait($since, $seconds)", True),
        ("CALL rayft.changes.wait('a secret', $seconds)", False),
        ("CALL rayft.changes.wait($since, $seconds) YIELD newest WHERE newest = 'a secret'", False),
        ("CALL rayft.cluster.replicas() YIELD id RETURN id, 'a secret'", False),
        ("ALTER USER ada SET PASSWORD $password", False),
    ],
)
def test_only_a_call_without_literals_is_a_cached_command(text: str, is_cached: bool) -> None:
    assert (classify(text) is classify(text)) == is_cached


def test_what_is_remembered_is_bounded_and_has_no_password(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(classification, "QUERIES_MAX", 10)
    for number in range(25):
        classify(f"RETURN {number}")
        classify("ALTER USER ada SET PASSWORD 'a secret'")
        classify("ALTER USER ada SET PASSWORD 'a secret")
        classify(f"RETURN '{'x' * classification.QUERY_CHARS_MAX}'")
    assert len(classification._queries) <= 10
    assert all(text.startswith("RETURN ") and len(text) < 20 for text in classification._queries)


@pytest.mark.parametrize(
    ("query", "allowed"),
    [
        ("SHOW DATABASES", True),
        (" show current user", True),
        ("TERMINATE TRANSACTION 'x'", True),
        ("CALL dbms.components() YIELD versions", True),
        ("CALL db.ping()", True),
        ("YIELD LEADERSHIP", True),
        ("CALL db.labels()", False),
        ("SHOWN", False),
        ("MATCH (n) RETURN n", False),
        ("CREATE (:SHOW)", False),
    ],
)
def test_what_may_be_asked_of_system(query: str, allowed: bool) -> None:
    assert runs_on_system(query) is allowed


@pytest.mark.parametrize(
    ("text", "use"),
    [
        ("CREATE (n {note: 'paid in transactions', index: 1})", "SHARED"),
        ("CREATE p = (a)-[:R]->(b)", "SHARED"),
        ("CREATE user = (a)-[:R]->(b)", "SHARED"),
        ("CREATE INDEX (", "OWN"),
        ("CYPHER 5 /* ! */ CREATE INDEX FOR (n:A) ON (n.a)", "OWN"),
        ("drop constraint a", "OWN"),
        ("CALL apoc.schema.assert({}, {})", "OWN"),
        ("CALL db.index.vector.createNodeIndex('a', 'A', 'a', 3, 'cosine')", "OWN"),
        ("RENAME USER ada TO kay", "OWN"),
        ("MATCH (n) CALL (n) { DELETE n } IN /* ! */ $n CONCURRENT TRANSACTIONS", "SEVERAL"),
        ("USING PERIODIC COMMIT 5 UNWIND $rows AS row CREATE ()", "SEVERAL"),
        ("CALL apoc . periodic . iterate('RETURN 1 AS x', 'CREATE ()', {})", "SEVERAL"),
        ("USE sales DROP /* all */ GRAPH", "SEVERAL"),
        ("CREATE (:Transactions {periodic: 'drop graph'}) // in transactions", "SHARED"),
    ],
)
def test_which_transactions_a_statement_needs(text: str, use: str) -> None:
    assert transaction_use(text).name == use
    assert commits_in_batches(text) is (use == "SEVERAL")


@pytest.mark.parametrize("name", ["apoc.trigger.show", "apoc . /* ! */ `trigger`.show"])
def test_a_call_of_triggers_names_its_database(name):
    assert database_of_triggers(f"CALL {name}('sales')", dict) == "sales"
