"""The query log and the totals of a server: what is counted and logged, and that no value is."""

from typing import Any

import pytest
from machines import GATEWAY, Machines

from rayft.actors.database.execution import query_log
from rayft.actors.database.execution.query_log import LINES_PER_SECOND_MAX, QueryLog
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import Cancel, Commit, Pull, Terminate
from rayft.actors.database.statements.query_totals import COLUMNS, query_id, summed_rows
from rayft.actors.database.statements.transaction_rows import transaction_name
from rayft.graph.cypher.parser.masking import ALL_LITERALS, masked_text
from tests.support.make_request import Autocommit

NEAREST = "RETURN u ORDER BY vector.similarity.cosine(u.embedding, [1, 2]) DESC LIMIT 3"
USERS = """
UNWIND range(1, 2000) AS i
CREATE (u:User {id: i, email: 'u' + i, active: i % 2 = 0})-[:PAID {receipt: i}]->(:`A b` {`c d`: i})
"""


class Server:
    """A leader whose query log goes to a list."""

    def __init__(self, slow_seconds: float = 1.0) -> None:
        self.machines = Machines(1)
        self.leader = self.machines.lead(1)
        self.lines: list[dict[str, Any]] = []
        self.log = QueryLog(slow_seconds, self.lines.append, lambda login: "ada")
        executor = self.leader.executor
        executor.query_log = executor.responder._query_log = self.log

    def run(self, query: str, **fields: Any) -> None:
        request = self.machines.write(query, **fields)
        if self.machines.done(request) == [Status.PARTIAL]:  # an error at a row answers the PULL
            self.leader.ask(self.machines.request(Pull, cursor=request.id))

    def totals(self) -> dict[str, dict[str, Any]]:
        rows = summed_rows([self.log.totals(self.leader.machine.replica.databases, lambda _: True)])
        return {row[0]: dict(zip(COLUMNS, row, strict=True)) for row in rows}


@pytest.mark.parametrize(
    ("text", "masked"),
    [
        (
            "MATCH (n {a: 'x', b: -1.5e3})\n  RETURN 0xFF, true",
            "MATCH (n {a: ?, b: -?}) RETURN ?, ?",
        ),
        ("RETURN $a, `b c` /* x */ IS NULL // y", "RETURN $a, `b c` IS NULL"),
        ("RETURN [1, 2, 3], ['a','b'], [1, a, 2]", "RETURN [?, ...], [?, ...], [?, a, ?]"),
        ("RETURN [f(1, 2)], [[1, 2], [3]]", "RETURN [f(?, ?)], [[?, ...], [?]]"),
        ("RETURN \\u0027secret\\u0027, \\u0061", "RETURN ?, a"),
        ("RETURN 'not closed", ""),
    ],
)
def test_masked_texts(text: str, masked: str) -> None:
    assert masked_text(text, ALL_LITERALS) == masked


@pytest.mark.parametrize(
    "text",
    [
        "CREATE (:A {a: 'secret', b: 98765}) RETURN 'secret', 98765 // secret",
        "MATCH (n:`it's`) WHERE n.a IN ['secret'] RETURN n.b + 'secret' ORDER BY 98765 + n.c",
        'RETURN s"secret {toUpper("secret")} secret {$p}"',
        "RETURN date('secret')",
        "RETURN date($p)",
        "CRAETE USER ada SET PASSWORD secret",
        "CREATE (n) SET n.password = secret",
        "RETURN 'secret",
        "CALL apoc.cypher.run('RETURN \"secret\"', {}) YIELD value RETURN value",
        "LOAD CSV FROM 'https://ada:secret@localhost/' AS row RETURN row",
        "SHOW INDEXES WHERE name = 'secret'",
        "UNWIND ['secret'] AS a CALL (a) { CREATE ({a: a}) } IN TRANSACTIONS OF 98765 ROWS",
    ],
)
def test_no_value_is_recorded(text: str) -> None:
    server = Server(slow_seconds=0)
    server.run(text, parameters={"p": "secret"})
    assert len(server.lines) == 1
    recorded = repr((server.lines, server.totals()))
    assert "secret" not in recorded.lower() and "98765" not in recorded


def test_statements_that_differ_in_literals_share_their_totals() -> None:
    server = Server()
    for number in range(3):
        server.run(f"CREATE (:A {{a: {number}}})")
        server.run(f"MATCH (n:A)\n RETURN 6 / {number}")
    counts = {q: (t["calls"], t["failures"], t["rows"]) for q, t in server.totals().items()}
    assert counts == {"CREATE (:A {a: ?})": (3, 0, 0), "MATCH (n:A) RETURN ? / ?": (3, 1, 5)}
    (line,) = server.lines
    assert (line["outcome"], line["error"]) == (
        "failed",
        "Neo.ClientError.Statement.ArithmeticError",
    )


def test_each_statement_of_a_transaction_has_its_own_memory() -> None:
    server = Server(slow_seconds=0)
    transaction = server.machines.begin()
    server.machines.run(transaction, "UNWIND range(1, 400000) AS i RETURN size(collect(i))")
    server.machines.run(transaction, "RETURN 1")
    large, small = (line["memory_bytes"] for line in server.lines)
    assert large > 3_000_000 and small < 10_000
    assert server.totals()[server.lines[0]["query"]]["maxMemoryBytes"] == large


def test_a_write_that_waits_is_slow() -> None:
    server = Server()
    request = server.machines.write("CREATE (n:A {a: 1}) RETURN n")
    server.machines.now += 2
    server.machines.done(request)
    query = "CREATE (n:A {a: ?}) RETURN n"
    (line,) = server.lines
    assert line.pop("memory_bytes") >= 0
    assert line == {
        "outcome": "slow",
        "error": None,
        "query": query,
        "query_id": query_id(query),
        "user": "ada",
        "database": "neo4j",
        "transaction": transaction_name(GATEWAY, request.id),
        "time_ms": 2000,
        "wait_time_ms": 2000,
        "rows": 1,
        "plan": ["Projection", "Create", "Argument"],
        "advice": [],
    }
    assert server.totals()[query]["slowCalls"] == 1


def test_the_time_that_a_client_takes_to_read_does_not_count() -> None:
    server = Server()
    request = server.machines.request(Autocommit, "UNWIND range(1, 5) AS i RETURN i", rows=2)
    assert server.leader.ask(request).status is Status.MORE
    server.machines.now += 5
    server.leader.ask(server.machines.request(Pull, cursor=request.id))
    (totals,) = server.totals().values()
    assert (totals["calls"], totals["rows"], totals["totalTimeMs"]) == (1, 5, 0)
    assert not server.lines


@pytest.mark.parametrize("client_leaves", [False, True])
def test_a_terminated_statement_is_logged(client_leaves: bool) -> None:
    server = Server()
    request = server.machines.request(Autocommit, "UNWIND range(1, 5) AS i RETURN i", rows=2)
    server.leader.ask(request)
    names = [transaction_name(GATEWAY, request.id)]
    ending = (Cancel, {}) if client_leaves else (Terminate, {"names": names})
    server.leader.send(server.machines.request(ending[0], **ending[1]))
    server.log.sweep(server.machines.now)
    assert [(line["outcome"], line["rows"]) for line in server.lines] == [("terminated", 2)]


def test_a_commit_that_conflicts_is_logged() -> None:
    server = Server()
    server.run("CREATE (:A {a: 0})")
    transaction = server.machines.begin()
    server.machines.run(transaction, "MATCH (n:A) RETURN n")
    server.machines.run(transaction, "MATCH (n:A) SET n.a = 2")
    server.machines.leader.database.locks.release(
        *server.machines.leader.executor.transactions.all()
    )
    server.run("MATCH (n:A) SET n.a = 1")
    commit = server.machines.request(Commit, transaction=transaction.id)
    server.machines.submit(commit)
    assert server.machines.done(commit) == [Status.FAILED]
    assert [(line["query"], line["outcome"]) for line in server.lines] == [("COMMIT", "failed")]
    assert server.totals()["MATCH (n:A) SET n.a = ?"]["calls"] == 2


def test_lines_and_texts_are_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(query_log, "TEXTS_MAX", 20)
    monkeypatch.setattr(query_log, "_DROPPED", 2)
    server = Server()
    costly = server.machines.write("CREATE (:Costly)")
    server.machines.now += 0.5
    server.machines.done(costly)
    server.log.sweep(server.machines.now)
    for number in range(LINES_PER_SECOND_MAX + 7):
        server.run(f"RETURN 1 / 0 AS a{number}")
    assert len(server.totals()) <= 20 and "CREATE (:Costly)" in server.totals()
    server.log.sweep(server.machines.now + 1)
    assert server.lines[LINES_PER_SECOND_MAX:] == [{"outcome": "failed", "lines_left_out": 7}]


@pytest.fixture(scope="module")
def shop() -> Server:
    server = Server(slow_seconds=0)
    server.run(USERS)
    return server


@pytest.mark.parametrize(
    ("text", "index"),
    [
        ("MATCH (u:User {email: 'u7'}) RETURN u", "INDEX FOR (n:User) ON (n.email)"),
        ("MATCH (u:User {active: true, id: 8}) RETURN u", "INDEX FOR (n:User) ON (n.id)"),
        ("MATCH (u:User) WHERE u.id IN [1, 2] RETURN u", "INDEX FOR (n:User) ON (n.id)"),
        ("MATCH (u:User) WHERE u.id > 1990 RETURN u", "INDEX FOR (n:User) ON (n.id)"),
        ("MATCH (u:User) RETURN u ORDER BY u.id LIMIT 3", "INDEX FOR (n:User) ON (n.id)"),
        ("UNWIND [1, 2] AS i MERGE (:User {id: i})", "INDEX FOR (n:User) ON (n.id)"),
        ("UNWIND [1, 2] AS i MATCH (u:User {id: i}) RETURN u", "INDEX FOR (n:User) ON (n.id)"),
        (
            "MATCH (u:User) WHERE u.email CONTAINS '777' RETURN u",
            "TEXT INDEX FOR (n:User) ON (n.email)",
        ),
        ("MATCH ()-[r:PAID {receipt: 7}]->() RETURN r", "INDEX FOR ()-[r:PAID]-() ON (r.receipt)"),
        ("MATCH (n:`A b` {`c d`: 7}) RETURN n", "INDEX FOR (n:`A b`) ON (n.`c d`)"),
        (f"MATCH (u:User) WHERE u.id = 7 {NEAREST}", "INDEX FOR (n:User) ON (n.id)"),
        (f"MATCH (u:User) WHERE u.id > 1500 {NEAREST}", ""),
        ("MATCH (u:User) WHERE u.id > 1500 RETURN u", "INDEX FOR (n:User) ON (n.id)"),
        ("MATCH (u:User {active: true}) RETURN count(u)", ""),
        ("MATCH (u:User) WHERE u.id + 1 = 7 RETURN u", ""),
        ("MATCH (u:User) RETURN sum(u.id)", ""),
    ],
)
def test_a_slow_scan_names_the_index_that_replaces_it(shop: Server, text: str, index: str) -> None:
    shop.log.sweep(shop.machines.now)
    shop.run(text)
    line = shop.lines[-1]
    assert line["advice"] == ([f"CREATE {index}"] if index else [])
    if index:
        assert shop.totals()[line["query"]]["advice"] == f"CREATE {index}"
        shop.run(f"CREATE {index}".replace(" FOR ", " advised FOR "))
        assert shop.totals()[line["query"]]["advice"] is None
        shop.run(text)
        assert "Index" in " ".join(shop.lines[-1]["plan"]) and not shop.lines[-1]["advice"]
        shop.run("DROP INDEX advised")
        shop.machines.now += 1


def test_runs_that_switch_between_plans_are_not_advised_again(shop: Server, monkeypatch) -> None:
    advised, outlined = [], []
    monkeypatch.setattr(query_log, "advised_indexes", lambda *_: advised.append(1) or ())
    monkeypatch.setattr(query_log, "outline", lambda _: outlined.append(1) or "")
    for low in (-1, 10**9) * 3:
        shop.run(f"MATCH (u:User)-[:PAID]->(other) WHERE u.id > {low + 1} RETURN count(other.id)")
    assert len(outlined) >= 4 and len(advised) == 1


def test_the_totals_of_servers_are_added() -> None:
    first = {"query": "a", "calls": 1, "seconds": 3.0, "max_seconds": 3.0, "plan": "new", "x": 1}
    second = {"query": "a", "calls": 3, "seconds": 1.0, "max_seconds": 0.5, "plan": "old"}
    rows = summed_rows([[{"query": "b", "calls": 1, "seconds": 3.5}, second], [first]])
    assert [row[0] for row in rows] == ["a", "b"]
    totals = dict(zip(COLUMNS, rows[0], strict=True))
    names = ("calls", "totalTimeMs", "meanTimeMs", "maxTimeMs", "plan")
    assert [totals[name] for name in names] == [4, 4000, 1000, 3000, "new"]
