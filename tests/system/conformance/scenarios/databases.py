"""Several databases: chosen by a session, by USE, or as a user's home."""

from tests.system.conformance.scenario import Scenario
from tests.system.conformance.steps import managed, run, session

__all__ = ["DATABASES"]

COUNT = "MATCH (n:N) RETURN count(n)"
CREATE = "CREATE OR REPLACE DATABASE sales WAIT"

DATABASES = (
    Scenario(
        "a new database, with routing and managed transactions",
        (
            session("system", database="system"),
            managed(CREATE, on="system"),
            session(database="sales"),
            managed("CREATE (:N)", COUNT, rows=[[1]]),
            managed(COUNT, access="READ", rows=[[1]]),
            run(COUNT, on="default", rows=[[0]]),
            run(f"USE sales {COUNT}", on="other", rows=[[1]]),
            run(COUNT, on="other", rows=[[0]]),
        ),
        scheme="neo4j",
        needs=frozenset({"access modes"}),
    ),
    Scenario(
        "a user's home database",
        (
            run(CREATE),
            run("USE sales CREATE (:N)"),
            run(
                "CREATE OR REPLACE USER tenant SET PASSWORD $p CHANGE NOT REQUIRED "
                "SET HOME DATABASE sales",
                {"p": "a tenant's password"},
            ),
            run("GRANT ROLE editor TO tenant"),
            session("tenant", impersonate="tenant"),
            managed("CREATE (:N)", COUNT, on="tenant", rows=[[2]]),
            managed(COUNT, on="tenant", access="READ", rows=[[2]]),
            run(COUNT, rows=[[0]]),
        ),
        scheme="neo4j",
        since=(4, 4),
    ),
    Scenario(
        "Memgraph's USE DATABASE",
        (
            run(CREATE),
            run("USE DATABASE sales"),
            run("SHOW CURRENT DATABASE", rows=[["sales"]]),
            run("CREATE (:N)"),
            run("USE DATABASE memgraph"),
            run(COUNT, rows=[[0]]),
        ),
        needs=frozenset({"lasting connections"}),
    ),
)
