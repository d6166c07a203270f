"""A Bolt connection: usual queries, which need no task, and the end, whatever was under way."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

import pytest
from client_fakes import RESET, Client, connected
from router_fakes import Servers, run

from rayft.actors.gateway.statements import is_known_query, kind_of
from rayft.actors.rpc.requests import WRITTEN, Op, Request, Status
from rayft.bolt import PROTOCOLS, Failure, Ignored, Success, decode_messages

DIALECT = PROTOCOLS[5, 4].dialect
QUERY = "MATCH (n) RETURN n.x AS x"
HEAD, ROWS, TAIL = b"\0\3\xb1\x70\xa0\0\0", b"\0\4\xb1\x71\x91\7\0\0", b"\0\3\xb1\x70\xa0\0\0"


async def done(servers: Servers, client: Client, request: Request) -> None:
    servers.answer(request, Status.DONE, 7, head=HEAD, body=ROWS, tail=TAIL, rows=1)


async def failed(servers: Servers, client: Client, request: Request) -> None:
    servers.answer(request, Status.FAILED, head=b"Neo.ClientError.Statement.TypeError", body=b"No")


async def in_parts(servers: Servers, client: Client, request: Request) -> None:
    servers.answer(request, Status.PARTIAL, 7, head=HEAD, body=ROWS, tail=WRITTEN, rows=1)
    _, rest = await servers.next()
    assert (rest.op, rest.cursor) == (Op.PULL, request.id)
    servers.answer(rest, Status.DONE, 7, body=ROWS, tail=TAIL, rows=1)


async def refused_at_first(servers: Servers, client: Client, request: Request) -> None:
    servers.answer(request, Status.NOT_LEADER, 5)
    _, again = await servers.next()
    assert (again.op, again.id) == (Op.RUN, request.id)
    await done(servers, client, again)


async def server_lost(servers: Servers, client: Client, request: Request) -> None:
    servers.kill(2)
    servers.elect(3, 6)
    _, again = await servers.next()
    if again.op is Op.OUTCOME:  # a write: it is sent again only if it was not committed
        assert again.cursor == request.id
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
    assert following.query == b"RETURN 1"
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
    await servers.quiet()
    assert not servers.router.clients
    await cancelled(servers)


async def cancelled(servers: Servers) -> None:
    """What runs for the client ends, on each server."""
    assert servers.arrived.qsize() == 3
    while not servers.arrived.empty():
        _, request = await servers.next()
        assert request.op is Op.CANCEL


@pytest.mark.parametrize("mode", ["r", "w"])
@pytest.mark.parametrize(
    "course",
    [
        *(done, failed, in_parts, refused_at_first, server_lost, too_late),
        *(reset, next_query, gone, end_of_stream),
    ],
)
def test_a_usual_query_is_answered_as_any_other(
    course: Callable[[Servers, Client, Request], Awaitable[None]], mode: str
) -> None:
    """It comes in one piece, and is known: then it needs no task, unless something happens."""
    kind_of(QUERY.encode())
    assert is_known_query(QUERY.encode())
    told = []
    for together in (False, True):

        async def test(servers: Servers, together: bool = together) -> None:
            client = await connected(servers)
            request = await client.ask(QUERY, Op.RUN, together=together, mode=mode)
            assert (client.session._sent is not None) is together
            assert (request.read, request.count, request.query) == (mode == "r", -1, QUERY.encode())
            await course(servers, client, request)
            await servers.quiet()
            assert not client.session.busy
            assert not servers.router._open
            told.append((request.login, round(request.timeout_ms, -3), client.told))

        run(test)
    assert told[0] == told[1]
    if course not in (gone, end_of_stream):
        assert decode_messages(told[0][2], DIALECT)


def test_a_client_that_resets_and_leaves_at_once_leaves_nothing_behind() -> None:
    async def test(servers: Servers) -> None:
        client = await connected(servers)
        await client.ask("MATCH (n) RETURN n", Op.RUN)
        assert servers.router.clients

        client.send(RESET)
        client.gone = True
        client.session.connection_lost(None)
        for _ in range(5):
            await asyncio.sleep(0)
        assert not client.told, "nobody is there to be told"
        assert not servers.router.clients
        while not servers.arrived.empty():
            _, request = await servers.next()
            assert request.op is Op.CANCEL, "what ran for it ends"

    run(test)


def test_what_a_reset_stops_is_terminated() -> None:
    """As in Neo4j: the request that is under way fails, and those behind it are ignored."""

    async def test(servers: Servers) -> None:
        client = await connected(servers)
        await client.ask("MATCH (n) RETURN n", Op.RUN)
        client.send(RESET)
        for _ in range(5):
            await asyncio.sleep(0)
        failure, *others = decode_messages(client.told, DIALECT)
        assert isinstance(failure, Failure)
        assert failure.code == "Neo.ClientError.Transaction.Terminated"
        assert others == [Ignored(), Success({})]
        while not servers.arrived.empty():
            _, request = await servers.next()
            assert request.op is Op.CANCEL

    run(test)
