"""Names of databases, and SHOW DATABASES."""

from __future__ import annotations

from typing import Any

import pytest
from router_fakes import Servers, run, run_command

from rayft.actors.gateway.commands.databases import database_rows
from rayft.actors.gateway.session.failures import RequestFailed
from rayft.actors.rpc.introduction import Introduction


def test_a_row_for_each_server() -> None:
    async def test(servers: Servers) -> None:
        for server in (1, 2, 3):
            servers.router.meet(Introduction("gateway", server, 1, None, f"host{server}:7687"))
        servers.elect(2, 5)
        servers.kill(3)
        fields, rows = database_rows(servers.caller.view, ("neo4j",))
        shown = [dict(zip(fields, row, strict=True)) for row in rows]
        assert [
            (row["name"], row["address"], row["writer"], row["currentStatus"]) for row in shown
        ] == [
            ("neo4j", "host1:7687", False, "online"),
            ("neo4j", "host2:7687", True, "online"),
            ("neo4j", "host3:7687", False, "unknown"),
        ]
        assert database_rows(servers.caller.view, ("memgraph",))[1] == rows
        system = database_rows(servers.caller.view, ("system",))[1]
        assert [row[:2] for row in system] == [["system", "system"]] * 3
        assert database_rows(servers.caller.view, ())[1] == rows + system

    run(test)


def test_what_follows_is_applied() -> None:
    async def ask(servers: Servers, query: str) -> Any:
        return (await run_command(servers.caller, query, name="Memgraph"))[1]

    async def test(servers: Servers) -> None:
        servers.elect(2, 5)
        text = "SHOW DATABASE neo4j YIELD name AS n, writer WHERE writer RETURN n, count(*)"
        assert await ask(servers, text) == [["neo4j", 1]]
        assert await ask(servers, "SHOW DATABASES a, $name YIELD name RETURN DISTINCT name") == [
            ["neo4j"]
        ]
        assert len((await ask(servers, "SHOW DATABASES"))[0]) == 13
        text = "SHOW DATABASES YIELD name, currentPrimariesCount AS n RETURN name, max(n) > 0"
        assert await ask(servers, text) == [["neo4j", True], ["system", True]]
        with pytest.raises(RequestFailed, match="Variable `nme` not defined"):
            await ask(servers, "SHOW DATABASES YIELD nme")

    run(test)
