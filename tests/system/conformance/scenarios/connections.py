"""How a client comes in: schemes, encryption, who it is, and who it becomes."""

from tests.system.conformance.scenario import UNIQUE, Scenario
from tests.system.conformance.steps import (
    begin,
    commit,
    connect,
    managed,
    run,
    session,
)

__all__ = ["CONNECTIONS"]

UNAUTHORIZED = "Neo.ClientError.Security.Unauthorized"
FORBIDDEN = "Neo.ClientError.Security.Forbidden"
COUNT = "MATCH (n:N) RETURN count(n)"
CHANGE = "ALTER CURRENT USER SET PASSWORD FROM $old TO $new"
WHO = "SHOW CURRENT USER YIELD user"

# Like that of any program; each scenario makes its users anew.
READER = ("reader", "a reader's password")
# Another one each time: who has been wrong three times must wait.
NOBODY = (f"nobody {UNIQUE}", "wrong")
MAKE_READER = (
    run("CREATE OR REPLACE USER reader SET PASSWORD $p CHANGE NOT REQUIRED", {"p": READER[1]}),
    run("GRANT ROLE reader TO reader"),
)
ENCRYPTED = frozenset({"encryption"})

CONNECTIONS = (
    Scenario("a direct connection", (connect(), run("RETURN 1 AS x", keys=["x"], rows=[[1]]))),
    Scenario(
        "a routed connection",
        (
            connect(),
            run("CREATE (:N)"),
            run(COUNT, rows=[[1]]),
            begin("t"),
            run("CREATE (:N)", on="t"),
            commit("t"),
            run(COUNT, rows=[[2]]),
        ),
        scheme="neo4j",
    ),
    Scenario(
        "routed reads and writes of managed transactions",
        (
            managed("CREATE (:N)", COUNT, rows=[[1]]),
            managed(COUNT, access="READ", rows=[[1]]),
        ),
        scheme="neo4j",
        needs=frozenset({"access modes"}),
    ),
    Scenario(
        "a routed read with a bookmark, on whichever server",
        (
            run("CREATE (:N)", on="writer"),
            session("reader", access="READ", after="writer"),
            run(COUNT, on="reader", rows=[[1]]),
        ),
        scheme="neo4j",
    ),
    Scenario(
        "a routed connection to a database by name",
        (session(database="neo4j"), run("RETURN 1", rows=[[1]])),
        scheme="neo4j",
    ),
    Scenario(
        "an encrypted connection",
        (connect(), run("CREATE (n:N) RETURN 1", rows=[[1]])),
        scheme="bolt+ssc",
        needs=ENCRYPTED,
    ),
    Scenario(
        "an encrypted, routed connection",
        (connect(), run("CREATE (n:N) RETURN 1", rows=[[1]])),
        scheme="neo4j+ssc",
        needs=ENCRYPTED,
    ),
    Scenario("a wrong password", (connect(error=UNAUTHORIZED),), auth=NOBODY),
    Scenario("no user at all", (connect(error=UNAUTHORIZED),), auth=()),
    Scenario(
        "a session of another user, on the same connections",
        (
            run("SHOW CURRENT USER YIELD user", rows=[["neo4j"]]),
            *MAKE_READER,
            session("r", auth=READER),
            run(WHO, on="r", rows=[["reader"]]),
            run(WHO, rows=[["neo4j"]]),
            run(WHO, on="r", rows=[["reader"]]),
        ),
        since=(5, 1),
    ),
    Scenario(
        "a session with a wrong password",
        (
            session("r", auth=NOBODY),
            run("RETURN 1", on="r", error=UNAUTHORIZED),
            run("RETURN 1", rows=[[1]]),
        ),
        since=(5, 1),
    ),
    Scenario(
        "a user without the right to write",
        (
            *MAKE_READER,
            session("r", auth=READER),
            run("CREATE (:N)", on="r", error=FORBIDDEN),
            run(COUNT, on="r", rows=[[0]]),
        ),
        since=(5, 1),
    ),
    Scenario(
        "a new user changes the first password in a managed transaction",
        (
            run("CREATE OR REPLACE USER novice SET PASSWORD 'first'"),
            session("r", auth=("novice", "first")),
            managed((CHANGE, {"old": "first", "new": "second"}), on="r"),
            session("r", auth=("novice", "second")),
            run(WHO, on="r", rows=[["novice"]]),
        ),
        since=(5, 1),
        needs=frozenset({"managed transactions"}),
    ),
    Scenario(
        "impersonation",
        (
            *MAKE_READER,
            session("r", impersonate="reader"),
            run(WHO, on="r", rows=[["reader"]]),
            run("CREATE (:N)", on="r", error=FORBIDDEN),
        ),
        since=(4, 4),
    ),
    Scenario(
        "ten sessions at once",
        (
            *(begin(f"s{i}") for i in range(10)),
            *(run("RETURN $i", {"i": i}, on=f"s{i}", rows=[[i]]) for i in range(10)),
            *(commit(f"s{i}") for i in range(10)),
        ),
    ),
    Scenario(
        "one connection for all sessions in turn",
        tuple(run("RETURN $i", {"i": i}, rows=[[i]]) for i in range(5)),
        options={"pool_size": 1},
    ),
)
