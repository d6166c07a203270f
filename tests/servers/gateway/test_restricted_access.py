"""Privileges on labels, types and keys, through the official driver and three real servers."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import neo4j
import pytest
from neo4j.exceptions import ConstraintError, Forbidden, Neo4jError

import rayft
from tests.servers.gateway.running import GatewayProcess

pytestmark = pytest.mark.extended(needs="subprocesses")

PASSWORD = "a long password"
SCRIPT = (
    "CREATE CONSTRAINT FOR (n:Person) REQUIRE n.name IS UNIQUE",
    """CREATE (a:Person {name: 'Ann', salary: 1})-[:KNOWS]->(:Person {name: 'Bo', salary: 2}),
              (a)-[:KNOWS]->(:Person:Secret {name: 'Cy'}), (:Note {text: 'old'})""",
    "CREATE ROLE clerk",
    "GRANT ACCESS ON DATABASE neo4j TO clerk",
    "GRANT MATCH {*} ON GRAPH neo4j TO clerk",
    "DENY TRAVERSE ON GRAPH neo4j NODES Secret TO clerk",
    "DENY READ {salary} ON GRAPH neo4j NODES Person TO clerk",
    "GRANT MERGE {name, text} ON GRAPH neo4j NODES Person, Note TO clerk",
    f"CREATE USER bob SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED",
    "GRANT ROLE clerk TO bob",
)
PEOPLE = "MATCH (n:Person) RETURN n.name, n.salary ORDER BY n.name"
SEEN = [["Ann", None], ["Bo", None]]


@pytest.fixture(scope="module")
def gateway(tmp_path_factory: pytest.TempPathFactory) -> Iterator[GatewayProcess]:
    directory = tmp_path_factory.mktemp("gateway")
    with GatewayProcess(directory, servers="real", administrator=["ada", PASSWORD]) as running:
        yield running


@pytest.fixture(scope="module")
def ada(gateway: GatewayProcess) -> Iterator[neo4j.Driver]:
    with gateway.driver(auth=("ada", PASSWORD)) as driver:
        for text in SCRIPT:
            rows(driver, text)
        yield driver


@pytest.fixture(scope="module")
def bob(gateway: GatewayProcess, ada: neo4j.Driver) -> Iterator[neo4j.Driver]:
    with gateway.driver(auth=("bob", PASSWORD)) as driver:
        yield driver


def rows(driver: neo4j.Driver, text: str, **options: Any) -> list[list[Any]]:
    with driver.session(**options) as session:
        return session.run(text).values()


def test_a_handle_shows_no_hidden_name(gateway: GatewayProcess, ada: neo4j.Driver) -> None:
    for user, sees in (("ada", True), ("bob", False)):
        with rayft.connect(f"bolt://127.0.0.1:{gateway.port}", auth=(user, PASSWORD)) as db:
            for shown in (db.schema(), db.query("MATCH (n:Secrt) RETURN n.salry")):
                assert ["Secret" in str(shown), "salary" in str(shown)] == [sees, sees]
            assert "name" in db.schema().labels["Person"]["properties"]


def test_each_kind_of_transaction_is_restricted(ada: neo4j.Driver, bob: neo4j.Driver) -> None:
    for _ in range(12):  # until the statement runs as generated code
        assert len(rows(ada, PEOPLE)) == 3
        assert rows(bob, PEOPLE) == SEEN
    assert rows(ada, PEOPLE, impersonated_user="bob") == SEEN
    with bob.session() as session:
        for execute in (session.execute_read, session.execute_write):
            assert execute(lambda tx: tx.run(PEOPLE).values()) == SEEN
    batches = "MATCH (n:Person) CALL (n) { CREATE (:Note {text: n.name}) } IN TRANSACTIONS OF 1 ROW"
    assert rows(bob, f"{batches} WITH count(*) AS made {PEOPLE}") == SEEN
    assert rows(ada, "MATCH (n:Note {text: 'Cy'}) RETURN n") == []


def test_a_serializable_transaction_is_restricted_when_it_is_run_again(
    ada: neo4j.Driver, bob: neo4j.Driver
) -> None:
    with bob.session() as session:
        transaction = session.begin_transaction(metadata={"rayft.isolation": "serializable"})
        assert transaction.run(PEOPLE).values() == SEEN
        transaction.run("CREATE (:Note {text: 'serial'})").consume()
        rows(ada, "MATCH (n:Person) SET n.salary = n.salary + 1")  # no conflict: Bob cannot see it
        transaction.commit()


def test_writes_are_refused_without_a_trace(ada: neo4j.Driver, bob: neo4j.Driver) -> None:
    for text in (
        "CREATE (:Note {text: 'lost'}) WITH 1 AS one MATCH (n:Person) SET n.salary = 0",
        "CREATE (:Note {text: 'lost'}), (:Secret)",
        "MATCH (n:Note) DELETE n",
    ):
        with pytest.raises(Forbidden):
            rows(bob, text)
        with pytest.raises(Forbidden):
            bob.execute_query(text)
    with pytest.raises(ConstraintError, match="hidden from this user"):
        bob.execute_query("MERGE (:Person {name: 'Cy'})")
    assert rows(ada, "MATCH (n:Note) WHERE n.text IN ['lost', 'old'] RETURN n.text") == [["old"]]


def test_writes_of_two_users_that_wait_together(ada: neo4j.Driver, bob: neo4j.Driver) -> None:
    def changed(driver: neo4j.Driver) -> int:
        with driver.session() as session:
            result = session.run("MATCH (n:Person {name: 'Cy'}) SET n.text = 'x'")
            return result.consume().counters.properties_set

    with ThreadPoolExecutor(20) as pool:
        assert list(pool.map(changed, [ada, ada, ada, bob] * 25)) == [1, 1, 1, 0] * 25


def test_a_new_denial_ends_an_open_transaction(ada: neo4j.Driver, bob: neo4j.Driver) -> None:
    with bob.session() as session:
        transaction = session.begin_transaction()
        assert transaction.run("MATCH (n:Note) RETURN n LIMIT 1").values()
        rows(ada, "DENY TRAVERSE ON GRAPH neo4j NODES Note TO clerk")
        with pytest.raises(Neo4jError):
            transaction.run("MATCH (n:Note) RETURN n").values()
    assert rows(bob, "MATCH (n:Note) RETURN n") == []
    rows(ada, "REVOKE DENY TRAVERSE ON GRAPH neo4j NODES Note FROM clerk")
