"""What a gateway does for the oldest and the newest versions of Bolt."""

import pytest
from client_fakes import HELLO, LOGON, Client
from machines import Machines
from router_fakes import Servers, run, run_command

from rayft.actors.base import limits
from rayft.actors.database.gateway.session.failures import RequestFailed
from rayft.actors.database.rpc.dialects import DIALECTS, dialect_number
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import Begin, Cancel
from rayft.bolt.notifications import chosen
from rayft.bolt.records import decode_messages
from rayft.bolt.versions import PROTOCOLS
from tests.support.make_request import Autocommit


def test_every_dialect_can_be_sent_to_servers() -> None:
    for protocol in PROTOCOLS.values():
        assert DIALECTS[dialect_number(protocol.dialect)] == protocol.dialect
    # Servers of another release have the same numbers.
    assert [dialect[:2] for dialect in DIALECTS[:3]] == [(True,) * 2, (False,) * 2, (False, True)]


@pytest.mark.parametrize(
    "query",
    [
        "CALL dbms.routing.getRoutingTable($context, $database)",
        "CALL dbms.cluster.routing.getRoutingTable($context, $database)",
        "call dbms.cluster.routing.getroutingtable($context);",
        "CALL dbms.routing.getRoutingTable({}, 'neo4j')",
        "CALL dbms.routing.getRoutingTable({address: 'a:1'}, null)",
        "CALL dbms.routing.getRoutingTable($context, $nothing)",
        "CALL dbms.routing.getRoutingTable($context) YIELD ttl, servers",
    ],
)
def test_the_routing_table_as_a_procedure(query: str) -> None:
    async def test(servers: Servers) -> None:
        for server in (1, 2, 3):
            servers.router.meet(Introduction("gateway", server, 1, None, f"host{server}:7687"))
        servers.elect(2, 5)
        parameters = {"context": {"address": "a:1"}, "database": "memgraph"}
        fields, [[ttl, roles]] = await run_command(servers.caller, query, **parameters)
        assert fields == ["ttl", "servers"]
        assert ttl > 1
        assert {"role": "WRITE", "addresses": ["host2:7687"]} in roles

    run(test)


def test_a_routing_table_needs_its_arguments() -> None:
    async def test(servers: Servers) -> None:
        with pytest.raises(RequestFailed, match=r"takes \(context :: MAP, database :: STRING\)"):
            await run_command(servers.caller, "CALL dbms.routing.getRoutingTable()")

    run(test)


def opened(servers: Servers, version: tuple[int, int]) -> Client:
    """A client that has sent its handshake."""
    client = Client(servers)
    slots = bytes((0, 0, *reversed(version))).ljust(16, b"\0")
    client.session.data_received(b"\x60\x60\xb0\x17" + slots)
    return client


async def gone(servers: Servers, client: Client) -> None:
    """The client leaves, of which servers are told."""
    client.session.connection_lost(None)
    await servers.quiet()
    while not servers.arrived.empty():
        assert isinstance(servers.arrived.get_nowait()[1], Cancel)


@pytest.mark.parametrize(("version", "wait"), [((5, 8), True), ((4, 4), False)])
def test_a_client_that_waits_hears_something(version: tuple[int, int], wait: bool) -> None:
    async def test(servers: Servers) -> None:
        servers.elect(2, 5)
        client = opened(servers, version)
        await servers.quiet()
        client.send(HELLO, *([LOGON] if version >= (5, 1) else []))
        await servers.quiet()
        dialect = PROTOCOLS[version].dialect
        hello = decode_messages(client.told, dialect)[0]
        hints = hello.metadata["hints"]  # type: ignore[union-attr]
        assert hints["ssr.enabled"] is True
        assert hints.get("connection.recv_timeout_seconds", 0) == (
            limits.SILENCE_SECONDS_MAX if wait else 0
        )
        await client.ask("CREATE ()", Autocommit)
        client.told = b""
        begun = client.session.session.last_used
        client.session.keep_alive(begun + 1)
        assert client.told == b""
        for after in (0.4, 0.5, 0.8):
            client.session.keep_alive(begun + after * limits.SILENCE_SECONDS_MAX)
        assert client.told == (b"\0\0" * 2 if wait else b"")
        await gone(servers, client)

    run(test)


def test_the_home_database_comes_with_the_first_answer() -> None:
    async def test(servers: Servers) -> None:
        servers.elect(2, 5)
        for version, expected in (((5, 8), {"db": "neo4j"}), ((5, 7), {})):
            client = opened(servers, version)
            client.send(HELLO, LOGON)
            await servers.quiet()
            client.send((0x11, {}))
            await servers.quiet()
            [success] = decode_messages(client.told, PROTOCOLS[version].dialect)
            assert success.metadata == expected  # type: ignore[union-attr]
            begin = await client.ask("RETURN 1", Begin)
            assert DIALECTS[begin.statement.dialect] == PROTOCOLS[version].dialect
            await gone(servers, client)

    run(test)


def test_the_choice_of_notifications_goes_to_the_server() -> None:
    """For the connection, a transaction and a query; the narrower one wins."""
    severity, off = "notifications_minimum_severity", {"notifications_minimum_severity": "OFF"}

    async def test(servers: Servers) -> None:
        servers.elect(2, 5)
        client = opened(servers, (5, 8))
        client.send((0x01, {severity: "WARNING"}), LOGON)
        await servers.quiet()
        run_, pull = (0x10, "RETURN 1", {}, {}), (0x3F, {"n": -1})
        asked = []
        for messages in (
            [run_, pull],
            [(0x10, "RETURN 1", {}, off), pull],
            [(0x11, off), run_, pull],
            [run_, pull],
            [(0x12,), (0x11, {}), run_, pull],
        ):
            client.send(*messages, together=True)
            while not hasattr(request := (await servers.next())[1], "statement"):
                pass  # the end of the first transaction
            asked.append(request.statement.notifications)
            servers.answer(request, Status.DONE, head=b"head", unwritten=True)
            await servers.quiet()
        warnings, none = chosen({severity: "WARNING"}), chosen(off)
        assert asked[:4] == [warnings, none, none, none]
        assert asked[-1] == warnings, "the next transaction begins anew"
        await gone(servers, client)

    run(test)


def test_a_summary_has_the_notifications_that_are_wanted() -> None:
    machines = Machines(1)
    leader = machines.lead(1)
    machines.write("CREATE ()")
    machines.settle()
    for choice, codes in (
        (0, ["01N50", "02000", "03N90"]),
        (1, ["01N50", "02000"]),
        (2, ["02000"]),
    ):
        for dialect in (PROTOCOLS[5, 4].dialect, PROTOCOLS[5, 8].dialect):
            how = {"notifications": choice, "dialect": dialect_number(dialect)}
            reply = leader.ask(machines.request(Autocommit, "MATCH (a:Perso), (b) RETURN a", **how))
            [success] = decode_messages(reply.tail, dialect)
            shown = success.metadata  # type: ignore[union-attr]
            if dialect.statuses:
                assert sorted(status["gql_status"] for status in shown["statuses"]) == codes
            else:
                assert len(shown.get("notifications", [])) == len(codes) - 1
