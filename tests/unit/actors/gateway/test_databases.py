"""Names of databases, SHOW DATABASES, and what a session on ``system`` may ask."""

from __future__ import annotations

from typing import Any

import pytest
from router_fakes import Servers, run

from rayft.actors.gateway.commands.databases import (
    belongs_to_system,
    gather_databases,
    read_databases,
    transaction_keyword,
)
from rayft.actors.gateway.commands.statements import execute
from rayft.actors.gateway.session.events import Execute
from rayft.actors.gateway.session.failures import RequestFailed
from rayft.actors.gateway.session.options import checked_database
from rayft.actors.rpc.dialects import DIALECTS
from rayft.actors.rpc.introduction import Introduction
from rayft.actors.rpc.requests import Statement
from rayft.bolt.records import decode_records


def test_which_databases_there_are() -> None:
    assert all(map(checked_database, ("neo4j", "Memgraph", "system")))
    with pytest.raises(RequestFailed, match="no database"):
        checked_database("movies")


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
    assert belongs_to_system(query) is allowed


@pytest.mark.parametrize(
    ("query", "names"),
    [
        ("SHOW DATABASES", ()),
        ("SHOW DEFAULT DATABASE;", ("neo4j",)),
        ("SHOW DATABASES YIELD name", ()),
        ("show database neo4j", ("neo4j",)),
        ("SHOW DATABASE `Neo4j` YIELD *", ("neo4j",)),
        ("SHOW DATABASES a, $name WHERE writer", ("a", "b")),
        ("SHOW INDEXES", None),
        ("MATCH (n:`SHOW DATABASE`) RETURN n", None),
    ],
)
def test_how_it_is_written(query: str, names: tuple[str, ...] | None) -> None:
    asked = read_databases(query.encode(), {"name": "B"})
    assert (None if asked is None else asked[1]) == names
    if asked is not None and asked[0]:
        assert len(asked[0]) >= len(query), "an error's caret must stand where it should"


def test_a_row_for_each_server() -> None:
    async def test(servers: Servers) -> None:
        for server in (1, 2, 3):
            servers.router.meet(Introduction("gateway", server, 1, None, f"host{server}:7687"))
        servers.elect(2, 5)
        servers.kill(3)
        fields, rows = gather_databases(servers.caller, ("neo4j",))
        shown = [dict(zip(fields, row, strict=True)) for row in rows]
        assert [
            (row["name"], row["address"], row["writer"], row["currentStatus"]) for row in shown
        ] == [
            ("neo4j", "host1:7687", False, "online"),
            ("neo4j", "host2:7687", True, "online"),
            ("neo4j", "host3:7687", False, "unknown"),
        ]
        assert gather_databases(servers.caller, ("memgraph",))[1] == rows
        system = gather_databases(servers.caller, ("system",))[1]
        assert [row[:2] for row in system] == [["system", "system"]] * 3
        assert gather_databases(servers.caller, ())[1] == rows + system

    run(test)


def test_what_follows_is_applied() -> None:
    async def ask(servers: Servers, query: str) -> Any:
        reply = await execute(servers.caller, Execute(Statement(query), False, False, None))
        assert reply is not None
        return decode_records(reply.body, DIALECTS[0])

    async def test(servers: Servers) -> None:
        servers.elect(2, 5)
        text = "SHOW DATABASE neo4j YIELD name AS n, writer WHERE writer RETURN n, count(*)"
        assert await ask(servers, text) == [["neo4j", 1]]
        assert len((await ask(servers, "SHOW DATABASES"))[0]) == 13
        text = "SHOW DATABASES YIELD name, currentPrimariesCount AS n RETURN name, max(n) > 0"
        assert await ask(servers, text) == [["neo4j", True], ["system", True]]
        with pytest.raises(RequestFailed, match="Variable `nme` not defined"):
            await ask(servers, "SHOW DATABASES YIELD nme")

    run(test)


def test_transactions_begun_with_a_query() -> None:
    """As Memgraph's clients do."""
    assert transaction_keyword(" begin;", inside=False) == "BEGIN"
    assert transaction_keyword("COMMIT", inside=True) == "COMMIT"
    assert transaction_keyword("Rollback", inside=True) == "ROLLBACK"
    assert transaction_keyword("RETURN 1", inside=True) == ""
    assert transaction_keyword("BEGIN // now", inside=False) == "BEGIN"
    for word, inside in (("BEGIN", True), ("COMMIT", False), ("ROLLBACK", False)):
        with pytest.raises(RequestFailed, match="Nothing was done"):
            transaction_keyword(word, inside=inside)
