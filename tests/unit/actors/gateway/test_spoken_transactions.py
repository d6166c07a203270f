"""Transactions that a client begins and ends with queries, over one Bolt connection."""

from __future__ import annotations

from client_fakes import FAILURE, SUCCESS, connected
from router_fakes import Servers, run

from rayft.actors.rpc.requests import Op, Status


def test_begin_and_commit() -> None:
    async def test(servers: Servers) -> None:
        client = await connected(servers)

        begin = await client.ask("BEGIN", Op.BEGIN)
        servers.answer(begin, Status.DONE)
        await servers.quiet()
        assert client.told.count(SUCCESS) == 2, "one for the query, one for its rows"

        inside = await client.ask("CREATE ()", Op.RUN)
        assert inside.tx == begin.id
        servers.answer(inside, Status.DONE)
        await servers.quiet()

        commit = await client.ask("commit;", Op.COMMIT)
        assert commit.tx == begin.id
        servers.answer(commit, Status.DONE, 7)
        await servers.quiet()
        assert client.told.count(SUCCESS) == 2

        client.send((0x10, "ROLLBACK", {}, {}), (0x3F, {"n": -1}))
        await servers.quiet()
        assert FAILURE in client.told, "nothing is open any more"
        client.session.connection_lost(None)
        await servers.quiet()
        while not servers.arrived.empty():  # that the client is gone
            assert servers.arrived.get_nowait()[1].op is Op.CANCEL

    run(test)
