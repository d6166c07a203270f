"""Transactions of each kind, what they see of each other, bookmarks, access modes, databases."""

from tests.system.conformance.scenario import Scenario
from tests.system.conformance.steps import (
    begin,
    bookmarks,
    close_session,
    commit,
    managed,
    open_result,
    rollback,
    run,
    session,
    take,
)

__all__ = ["TRANSACTIONS"]

COUNT = "MATCH (n:N) RETURN count(n)"
CREATE = "CREATE (:N)"

TRANSACTIONS = (
    Scenario("a query by itself is committed", (run(CREATE), run(COUNT, on="t", rows=[[1]]))),
    Scenario(
        "what is committed stays, and is seen from then on",
        (
            begin(),
            run(CREATE),
            run(CREATE),
            run(COUNT, rows=[[2]]),
            run(COUNT, on="other", rows=[[0]]),
            commit(),
            run(COUNT, on="other", rows=[[2]]),
        ),
    ),
    Scenario(
        "what is rolled back leaves nothing",
        (begin(), run(CREATE), run(COUNT, rows=[[1]]), rollback(), run(COUNT, rows=[[0]])),
    ),
    Scenario(
        "an empty transaction",
        (begin(), commit(), begin(), rollback(), run("RETURN 1", rows=[[1]])),
    ),
    Scenario(
        "a session that is closed rolls back",
        (begin(), run(CREATE), close_session(), run(COUNT, on="t", rows=[[0]])),
    ),
    Scenario(
        "a transaction that meets an error is over",
        (
            begin(),
            run(CREATE),
            run("RETURN nonsense(", error="Neo.ClientError.Statement.SyntaxError"),
            rollback(),
            run(COUNT, rows=[[0]]),
        ),
    ),
    Scenario(
        "a managed write",
        (
            managed(CREATE, COUNT, rows=[[1]], attempts=1),
            managed(COUNT, access="READ", rows=[[1]], attempts=1),
        ),
    ),
    Scenario(
        "a managed transaction is run again after a conflict",
        (
            run("CREATE (:N {x: 1})"),
            managed(
                "MATCH (n:N) SET n.x = n.x * 10 RETURN n.x",
                interfere="MATCH (n:N) SET n.x = n.x + 1",
                rows=[[20]],
                attempts=2,
            ),
            run("MATCH (n:N) RETURN n.x", rows=[[20]]),
        ),
    ),
    Scenario(
        "a managed transaction is not run again after an error of its own",
        (managed(CREATE, fail=True, error="ApplicationError"), run(COUNT, rows=[[0]])),
    ),
    Scenario(
        "two transactions that write one node",
        (
            run("CREATE (:N {x: 0})"),
            begin("a"),
            begin("b"),
            run("MATCH (n:N) SET n.x = 1", on="a"),
            run("MATCH (n:N) SET n.x = n.x + 2 RETURN n.x", on="b", rows=[[2]]),
            commit("a"),
            commit("b", error="Neo.TransientError.Transaction.Outdated"),
            run("MATCH (n:N) RETURN n.x", rows=[[1]]),
        ),
    ),
    Scenario(
        "a read with a bookmark sees the write before it",
        (
            run(CREATE, on="writer"),
            bookmarks("writer", count=1),
            session("reader", access="READ", after="writer"),
            run(COUNT, on="reader", rows=[[1]]),
        ),
    ),
    Scenario(
        "a bookmark that is none",
        (
            session(bookmarks=["nonsense"]),
            run("RETURN 1", error="Neo.ClientError.Transaction.InvalidBookmark"),
        ),
    ),
    Scenario(
        "a read transaction does not write",
        (
            session(access="READ"),
            run(CREATE, error="Neo.ClientError.Statement.AccessMode"),
            run(COUNT, on="t", rows=[[0]]),
        ),
    ),
    Scenario(
        "the database by its names",
        (
            session("a", database="neo4j"),
            run(CREATE, on="a"),
            session("b", database="memgraph"),
            run(COUNT, on="b", rows=[[1]]),
        ),
    ),
    Scenario(
        "a database that is not there",
        (
            session(database="elsewhere"),
            run("RETURN 1", error="Neo.ClientError.Database.DatabaseNotFound"),
        ),
    ),
    Scenario(
        "a time-out that the client sets",
        (
            run(
                "UNWIND range(1, 1000000000000) AS x WITH x WHERE x < 0 RETURN count(x)",
                timeout_ms=200,
                error="Neo.ClientError.Transaction.TransactionTimedOutClientConfiguration",
            ),
            begin(timeout_ms=60_000),
            run("RETURN 1", rows=[[1]]),
            commit(),
        ),
    ),
    Scenario(
        "metadata of a transaction",
        (
            run("RETURN 1", metadata={"who": "a test", "nested": {"x": [1]}}, rows=[[1]]),
            begin(metadata={"who": "a test", "nested": {"x": [1]}}),
            run("RETURN 1", rows=[[1]]),
            run(
                "SHOW TRANSACTIONS YIELD metaData WHERE metaData.who = 'a test' RETURN metaData",
                on="t",
                rows=[[{"who": "a test", "nested": {"x": [1]}}]],
            ),
            commit(),
        ),
    ),
    Scenario(
        "a long result is open while its session goes on",
        (
            session(fetch=5),
            open_result("UNWIND range(1, 1000) AS x RETURN x"),
            take(1, rows=[[1]]),
            run("RETURN 2", rows=[[2]]),
        ),
        needs=frozenset({"fetch size", "queries beside an open result"}),
    ),
)
