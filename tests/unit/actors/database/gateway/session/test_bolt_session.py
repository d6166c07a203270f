"""A Bolt connection: a query however it goes, and the end, whatever was under way."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest
from client_fakes import RESET, Client, connected
from router_fakes import Servers, run

from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import Begin, Cancel, Outcome, Pull, Request
from rayft.bolt.messages import Failure, Ignored, Success
from rayft.bolt.records import decode_messages
from rayft.bolt.versions import PROTOCOLS
from tests.support.make_request import Autocommit

DIALECT = PROTOCOLS[5, 4].dialect
QUERY = "MATCH (n) RETURN n.x AS x"
HEAD, ROWS, TAIL = b"\0\3\xb1\x70\xa0\0\0", b"\0\4\xb1\x71\x91\7\0\0", b"\0\3\xb1\x70\xa0\0\0"


async def done(servers: Servers, client: Client, request: Request) -> None:
    servers.answer(request, Status.DONE, 7, head=HEAD, body=ROWS, tail=TAIL, rows=1)


async def failed(servers: Servers, client: Client, request: Request) -> None:
    servers.answer(request, Status.FAILED, head=b"Neo.ClientError.Statement.TypeError", body=b"No")


async def in_parts(servers: Servers, client: Client, request: Request) -> None:
    if request.statement.rows:
        servers.answer(request, Status.PARTIAL, 7, head=HEAD, body=ROWS, committed=True, rows=1)
    else:
        servers.answer(request, Status.MORE, 7, head=HEAD, committed=True)
        servers.answer((await servers.next())[1], Status.PARTIAL, 7, body=ROWS, rows=1)
    _, rest = await servers.next()
    assert (type(rest), rest.cursor) == (Pull, request.id)
    servers.answer(rest, Status.DONE, 7, body=ROWS, tail=TAIL, rows=1)


async def refused_at_first(servers: Servers, client: Client, request: Request) -> None:
    servers.answer(request, Status.NOT_LEADER, 5)
    _, again = await servers.next()
    assert (type(again), again.id) == (Begin, request.id)
    await done(servers, client, again)


async def server_lost(servers: Servers, client: Client, request: Request) -> None:
    servers.kill(2)
    servers.elect(3, 6)
    _, again = await servers.next()
    if isinstance(again, Outcome):  # a write: it is sent again only if it was not committed
        assert again.write == request.id
        servers.answer(again, Status.ABSENT)
        _, again = await servers.next()
    assert again.id == request.id
    await done(servers, client, again)


async def too_late(servers: Servers, client: Client, request: Request) -> None:
    await servers.skip(1e9)


async def reset(servers: Servers, client: Client, request: Request) -> None:
    client.send(RESET)
    await servers.quiet()
    await cancelled(servers)


async def next_query(servers: Servers, client: Client, request: Request) -> None:
    client.send((0x10, "RETURN 1", {}, {}), (0x3F, {"n": -1}))
    await done(servers, client, request)
    _, following = await servers.next()
    assert following.statement.query == "RETURN 1"
    await done(servers, client, following)


async def gone(servers: Servers, client: Client, request: Request) -> None:
    client.gone = True
    client.session.connection_lost(None)
    await servers.quiet()
    assert not servers.router.clients
    await cancelled(servers)


async def end_of_stream(servers: Servers, client: Client, request: Request) -> None:
    client.session.eof_received()
    client.gone = True
    client.session.connection_lost(None)
    await servers.quiet()
    assert not servers.router.clients
    await cancelled(servers)


async def cancelled(servers: Servers) -> None:
    """What runs for the client ends, on each server."""
    assert servers.arrived.qsize() == 3
    while not servers.arrived.empty():
        _, request = await servers.next()
        assert isinstance(request, Cancel)


@pytest.mark.parametrize("mode", ["r", "w"])
@pytest.mark.parametrize(
    "course",
    [
        done,
        failed,
        in_parts,
        refused_at_first,
        server_lost,
        too_late,
        reset,
        next_query,
        gone,
        end_of_stream,
    ],
)
def test_a_query_is_answered_alike_whether_or_not_its_pull_comes_with_it(
    course: Callable[[Servers, Client, Request], Awaitable[None]], mode: str
) -> None:
    told = []
    for together in (False, True):

        async def test(servers: Servers, together: bool = together) -> None:
            client = await connected(servers)
            request = await client.ask(QUERY, Autocommit, together=together, mode=mode)
            assert (request.read_only, request.statement.query) == (mode == "r", QUERY)
            await course(servers, client, request)
            await servers.quiet()
            assert not client.session.session.busy
            told.append((request.login, round(request.timeout_ms, -3), client.told))

        run(test)
    assert told[0] == told[1]
    if course not in (gone, end_of_stream):
        assert decode_messages(told[0][2], DIALECT)


def test_a_client_that_resets_and_leaves_at_once_leaves_nothing_behind() -> None:
    async def test(servers: Servers) -> None:
        client = await connected(servers)
        await client.ask("MATCH (n) RETURN n", Autocommit)
        assert servers.router.clients

        client.send(RESET)
        client.gone = True
        client.session.connection_lost(None)
        await servers.quiet()
        assert not servers.router.clients
        while not servers.arrived.empty():
            _, request = await servers.next()
            assert isinstance(request, Cancel), "what ran for it ends"

    run(test)


def test_what_a_reset_stops_is_terminated() -> None:
    """As in Neo4j: the request that is under way fails, and those behind it are ignored."""

    async def test(servers: Servers) -> None:
        client = await connected(servers)
        await client.ask("MATCH (n) RETURN n", Autocommit)
        client.send(RESET)
        for _ in range(5):
            await asyncio.sleep(0)
        failure, *others = decode_messages(client.told, DIALECT)
        assert isinstance(failure, Failure)
        assert failure.code == "Neo.ClientError.Transaction.Terminated"
        assert others == [Ignored(), Success({})]
        while not servers.arrived.empty():
            _, request = await servers.next()
            assert isinstance(request, Cancel)

    run(test)
