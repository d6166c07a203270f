"""Transactions that a client begins and ends with queries, over one Bolt connection."""

from client_fakes import FAILURE, SUCCESS, connected
from router_fakes import Servers, run

from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import Begin, Cancel, Commit


def test_begin_and_commit() -> None:
    async def test(servers: Servers) -> None:
        client = await connected(servers)

        client.send((0x10, "BEGIN", {}, {}), (0x3F, {"n": -1}))
        await servers.quiet()
        assert client.told.count(SUCCESS) == 2, "one for the query, one for its rows"

        begin = await client.ask("CREATE ()", Begin)
        assert not begin.autocommit
        servers.answer(begin, Status.DONE, head=b"\0\3" + SUCCESS + b"\xa0\0\0")
        await servers.quiet()

        commit = await client.ask("commit;", Commit)
        assert commit.transaction == begin.id
        servers.answer(commit, Status.DONE, 7)
        await servers.quiet()
        assert client.told.count(SUCCESS) == 2

        client.send((0x10, "ROLLBACK", {}, {}), (0x3F, {"n": -1}))
        await servers.quiet()
        assert FAILURE in client.told, "nothing is open any more"
        client.session.connection_lost(None)
        await servers.quiet()
        while not servers.arrived.empty():  # that the client is gone
            assert isinstance(servers.arrived.get_nowait()[1], Cancel)

    run(test)
