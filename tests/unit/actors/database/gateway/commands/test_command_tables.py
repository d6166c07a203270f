"""YIELD, WHERE and RETURN behind what a gateway answers."""

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from rayft.actors.database.execution.query_settings import DEFAULT_QUERIES
from rayft.actors.database.gateway.commands import tables
from rayft.graph.cypher.parser.parser import parse
from rayft.graph.errors import CypherError, LimitError

SERVERS = (["id", "role"], [[1, "leader"], [2, "follower"], [3, "follower"]])
# A client without a user, whose privileges no server is asked for.
CLIENT = SimpleNamespace(login=SimpleNamespace(number=tables.CLUSTER), impersonated="")
ROUTER = SimpleNamespace(delivery=SimpleNamespace(queries=DEFAULT_QUERIES))
CONTEXT = SimpleNamespace(
    parameters={"role": "leader"},
    caller=SimpleNamespace(client=CLIENT, router=ROUTER),
    step=SimpleNamespace(timeout_ms=0),
)


def select(clauses: str, table: tables.Table = SERVERS, **columns: Any) -> tables.Table:
    selection = parse(f"SHOW SERVERS {clauses}").selection
    return asyncio.run(tables.select(CONTEXT, selection, table, **columns))


@pytest.mark.parametrize(
    ("clauses", "rows"),
    [
        ("", SERVERS[1]),
        ("YIELD *", SERVERS[1]),
        ("YIELD id ORDER BY id DESC LIMIT 1", [[3]]),
        ("WHERE role = $role", [[1, "leader"]]),
        ("YIELD id AS i, role WHERE role <> $role RETURN sum(i)", [[5]]),
    ],
)
def test_what_they_leave(clauses: str, rows: list[list[object]]) -> None:
    assert select(clauses)[1] == rows


def test_a_column_that_does_not_exist() -> None:
    with pytest.raises(CypherError, match=r"`rule` not defined: SHOW SERVERS has the columns id, "):
        select("YIELD rule")


def test_columns_that_only_yield_shows() -> None:
    assert select("", shown=("id",)) == (["id"], [[1], [2], [3]])
    assert select("WHERE role = $role", shown=("id",)) == (["id"], [[1]])
    assert select("YIELD *", shown=("id",)) == SERVERS


def test_columns_of_an_earlier_command() -> None:
    table = SERVERS[0], [["earlier", *row] for row in SERVERS[1]]
    text = "SHOW TRANSACTIONS YIELD role SHOW TRANSACTIONS YIELD role AS r WHERE r = 'leader' AND "
    second = parse(text + "role = 'earlier'").action.steps[1].selection
    kept = asyncio.run(tables.select(CONTEXT, second, table, earlier=("role",)))
    assert kept == (["role", "r"], [["earlier", "leader"]])


def test_the_engine_has_a_deadline(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tables, "ENGINE_SECONDS_MAX", -1.0)
    with pytest.raises(LimitError, match=r"timeout|timed out"):
        select("YIELD id")
