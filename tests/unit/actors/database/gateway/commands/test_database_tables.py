"""Names of databases, and SHOW DATABASES."""

from router_fakes import Servers, run

from rayft.actors.database.databases.directory import FIRST
from rayft.actors.database.gateway.commands.database_tables import DatabaseListing, database_rows
from rayft.actors.database.rpc.introduction import Introduction


def test_a_row_for_each_server() -> None:
    async def test(servers: Servers) -> None:
        for server in (1, 2, 3):
            servers.router.meet(Introduction("gateway", server, 1, None, f"host{server}:7687"))
        servers.elect(2, 5)
        servers.kill(3)
        fields, rows = database_rows(servers.caller, DatabaseListing([FIRST]), with_system=False)
        shown = [dict(zip(fields, row, strict=True)) for row in rows]
        assert [
            (row["name"], row["address"], row["writer"], row["currentStatus"]) for row in shown
        ] == [
            ("neo4j", "host1:7687", False, "online"),
            ("neo4j", "host2:7687", True, "online"),
            ("neo4j", "host3:7687", False, "unknown"),
        ]
        both = database_rows(servers.caller, DatabaseListing([FIRST]))[1]
        assert both[:3] == rows
        assert [row[:2] for row in both[3:]] == [["system", "system"]] * 3

    run(test)
