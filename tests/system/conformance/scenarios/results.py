"""Results: streamed, taken in parts, given up, empty, long; and what their summaries say."""

from tests.system.conformance.scenario import ANYTHING, Scenario
from tests.system.conformance.steps import (
    begin,
    commit,
    consume,
    count,
    open_result,
    run,
    session,
    take,
)

__all__ = ["RESULTS"]

SUMMARY = frozenset({"summaries"})

RESULTS = (
    Scenario(
        "rows, in order, with the names of their columns",
        (
            run(
                "UNWIND [3, 1, 2] AS x RETURN x, x * 2 AS `twice x`",
                keys=["x", "twice x"],
                rows=[[3, 6], [1, 2], [2, 4]],
            ),
        ),
    ),
    Scenario(
        "no rows",
        (
            run("MATCH (n:Nobody) RETURN n", keys=["n"], rows=[]),
            run("UNWIND [] AS x RETURN x", keys=["x"], rows=[]),
        ),
    ),
    Scenario("a statement without columns", (run("CREATE (:N)", keys=[], rows=[]),)),
    Scenario(
        "a row of 1,000 columns",
        (run("RETURN " + ", ".join(f"{i} AS c{i}" for i in range(1000)), rows=[[*range(1000)]]),),
    ),
    Scenario(
        "100,000 rows",
        (
            count(
                "UNWIND range(1, 100000) AS x RETURN x",
                records=100_000,
                sum=5_000_050_000,
            ),
        ),
    ),
    Scenario(
        "rows that are taken a few at a time",
        (
            session(fetch=3),
            open_result("UNWIND range(1, 10) AS x RETURN x"),
            take(2, rows=[[1], [2]]),
            take(5, rows=[[3], [4], [5], [6], [7]]),
            take(10, rows=[[8], [9], [10]]),
            take(1, rows=[]),
            consume(),
        ),
        needs=frozenset({"fetch size"}),
    ),
    Scenario(
        "a result that is given up half-way",
        (
            session(fetch=10),
            open_result("UNWIND range(1, 100000) AS x RETURN x"),
            take(1, rows=[[1]]),
            consume(type="r"),
            run("RETURN 1", rows=[[1]]),
        ),
        needs=frozenset({"fetch size"}),
    ),
    Scenario(
        "a result that nobody reads",
        (
            open_result("UNWIND range(1, 5000) AS x CREATE (:N)"),
            consume(counters={"nodes_created": 5000, "labels_added": 5000}),
            run("MATCH (n:N) RETURN count(n)", rows=[[5000]]),
        ),
        needs=SUMMARY,
    ),
    Scenario(
        "two results at once in one transaction",
        (
            session(fetch=2),
            begin(),
            open_result("UNWIND range(1, 6) AS x RETURN x", name="a"),
            take(1, "a", rows=[[1]]),
            open_result("UNWIND range(10, 60, 10) AS x RETURN x", name="b"),
            take(3, "b", rows=[[10], [20], [30]]),
            take(3, "a", rows=[[2], [3], [4]]),
            take(9, "b", rows=[[40], [50], [60]]),
            take(9, "a", rows=[[5], [6]]),
            consume("a"),
            consume("b"),
            commit(),
        ),
        needs=frozenset({"fetch size"}),
    ),
    Scenario(
        "counters of what was written",
        (
            run(
                "CREATE (:A {x: 1})-[:R {y: 2}]->(:B)",
                counters={
                    "nodes_created": 2,
                    "labels_added": 2,
                    "relationships_created": 1,
                    "properties_set": 2,
                },
            ),
            run(
                "MATCH (a:A) SET a:C, a.z = 3 REMOVE a:A",
                counters={"labels_added": 1, "labels_removed": 1, "properties_set": 1},
            ),
            run(
                "MATCH (n) DETACH DELETE n",
                counters={"nodes_deleted": 2, "relationships_deleted": 1},
            ),
            run("MATCH (n) RETURN n", counters={}),
        ),
        needs=SUMMARY,
    ),
    Scenario(
        "counters of the schema",
        (
            run("CREATE INDEX i FOR (n:N) ON (n.x)", counters={"indexes_added": 1}),
            run(
                "CREATE CONSTRAINT c FOR (n:N) REQUIRE n.y IS UNIQUE",
                counters={"constraints_added": 1},
            ),
            run("DROP INDEX i", counters={"indexes_removed": 1}),
            run("DROP CONSTRAINT c", counters={"constraints_removed": 1}),
        ),
        needs=SUMMARY,
    ),
    Scenario(
        "the type of a query",
        (
            run("RETURN 1", type="r"),
            run("CREATE (:N)", type="w"),
            run("CREATE (n:N) RETURN n", type="rw"),
            run("CREATE INDEX i FOR (n:N) ON (n.x)", type="s"),
        ),
        needs=SUMMARY,
    ),
    Scenario(
        "the server, the database and the times in a summary",
        (run("RETURN 1", agent=ANYTHING, database="neo4j", timed=True),),
        needs=SUMMARY,
    ),
    Scenario(
        "EXPLAIN has a plan and no rows",
        (
            run("EXPLAIN CREATE (n:N) RETURN n", rows=[], plan=ANYTHING, profile=None),
            run("MATCH (n:N) RETURN n", rows=[], plan=None),
        ),
        needs=SUMMARY,
    ),
    Scenario(
        "PROFILE has rows and a profile",
        (run("PROFILE UNWIND [1, 2] AS x RETURN x", rows=[[1], [2]], profile=ANYTHING),),
        needs=SUMMARY,
    ),
)
