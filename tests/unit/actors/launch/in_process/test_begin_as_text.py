"""Clients other than the handle send BEGIN as a statement, and nothing then commits by itself."""

import json
from contextlib import suppress
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import neo4j
import pytest
from neo4j.exceptions import ClientError

import rayft
from rayft.cli.shell.command import shell

pytestmark = pytest.mark.extended(needs="whole servers")

CREATIONS = [f"CREATE (:User {{id: {number}}})" for number in (1, 2, 2, 3)]


@pytest.fixture(scope="module")
def opened():
    with rayft.open() as handle:
        handle.query("CREATE CONSTRAINT FOR (u:User) REQUIRE u.id IS UNIQUE")
        yield handle


@pytest.fixture
def db(opened):
    opened.query("MATCH (n) DELETE n")
    return opened


def users(db):
    return [row[0] for row in db.query("MATCH (u:User) RETURN u.id ORDER BY u.id")]


def fail_after_begin(session):
    for statement in ("BEGIN", *CREATIONS[:3]):
        with suppress(ClientError):
            session.run(statement).consume()


@pytest.mark.parametrize("end", ["ROLLBACK", "COMMIT", "new transaction"])
def test_a_driver_must_end_a_transaction_that_has_failed(db, end):
    with neo4j.GraphDatabase.driver(db.serve()) as driver, driver.session() as session:
        fail_after_begin(session)
        with pytest.raises(ClientError, match="Send ROLLBACK first"):
            session.run(CREATIONS[3]).consume()
        if end == "COMMIT":
            with pytest.raises(ClientError, match="Nothing of it was done"):
                session.run(end).consume()
        elif end == "ROLLBACK":
            session.run(end).consume()
        else:
            session.begin_transaction().rollback()
        assert users(db) == []
        session.run(CREATIONS[3]).consume()
    assert users(db) == [3]


def test_pymgclient_goes_on_only_with_the_begin_that_it_sends_without_autocommit(db):
    driver = neo4j.GraphDatabase.driver(db.serve(), user_agent="mgclient/1.7.0")
    with driver, driver.session() as session:
        fail_after_begin(session)
        with pytest.raises(ClientError, match="Send ROLLBACK first"):
            session.run("CREATE (:User {id: 4})").consume()
        for statement in ("BEGIN", CREATIONS[3], "COMMIT"):
            session.run(statement).consume()
    assert users(db) == [3]


@pytest.mark.parametrize(
    ("statements", "status", "kept"),
    [
        (["BEGIN", *CREATIONS, "ROLLBACK", "CREATE (:User {id: 4})"], 1, [4]),
        (["begin", *CREATIONS[:2], "/* both */ commit"], 0, [1, 2]),
        (["BEGIN", *CREATIONS[:2]], 1, []),
    ],
)
def test_the_shell_takes_the_keywords_for_its_commands(db, statements, status, kept):
    script = ";\n".join(statements)
    assert shell(["-a", db.serve(), "--fail-at-end", "-c", script]) == status
    assert users(db) == kept


def test_a_request_of_its_own_cannot_begin_a_transaction(db):
    url = db.serve().replace("bolt:", "http:") + "/db/neo4j/query/v2"
    body = json.dumps({"statement": "BEGIN"}).encode()
    with pytest.raises(HTTPError) as refusal:
        urlopen(Request(url, body, {"Content-Type": "application/json"}), timeout=60)
    with refusal.value as answer:
        assert answer.code == 400 and b"/query/v2/tx" in answer.read()
