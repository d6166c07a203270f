"""Connections whose bytes arrive in one turn of the event loop are served together."""

from client_fakes import FAILURE, HANDSHAKE, HELLO, LOGON, RESET, SUCCESS, Client, connected
from router_fakes import Servers, run

from rayft.actors.database.gateway.connections.cohort import COHORT_MAX, Cohort
from rayft.actors.database.rpc.requests import Begin, Cancel
from rayft.bolt.framing import frame
from rayft.bolt.limits import AUTHENTICATED

BEGIN, PULL = (0x11, {}), (0x3F, {"n": -1})


def query(text):
    return 0x10, text, {}, {}


async def ended(servers, *clients):
    for client in clients:
        client.session.connection_lost(None)
    await servers.quiet()
    while not servers.arrived.empty():
        assert type(servers.arrived.get_nowait()[1]) is Cancel


def test_a_defect_in_one_connection_ends_only_that_one(monkeypatch):
    async def test(servers: Servers):
        servers.elect(2, 5)
        cohort = Cohort()
        clients = [Client(servers, number, cohort) for number in (1, 2, 3)]
        for client in clients:
            client.session.data_received(HANDSHAKE)
            client.send(HELLO, LOGON)
        await servers.quiet()
        monkeypatch.setattr(clients[1].session, "_start", lambda _: 1 / 0)
        for number, client in enumerate(clients):
            client.send(BEGIN, query(f"RETURN {number}"), PULL, together=True)
        asked = [(await servers.next())[1] for _ in range(2)]
        assert [request.statement.query for request in asked] == ["RETURN 0", "RETURN 2"]
        assert [client.gone for client in clients] == [False, True, False]
        await ended(servers, *clients)

    run(test)


def test_a_quiet_database_passes_the_backlog_of_a_loud_one():
    async def test(servers: Servers):
        servers.elect(2, 5)
        cohort = Cohort()
        clients = [Client(servers, number, cohort) for number in range(1, 3 * COHORT_MAX)]
        for client in clients:
            client.session.data_received(HANDSHAKE)
            client.send(HELLO, LOGON)
        await servers.quiet()
        for client in clients:
            database = "blog" if client is clients[-1] else "shop"
            client.send((0x11, {"db": database}), query("RETURN 1"), PULL, together=True)
        asked = [(await servers.next())[1].database for _ in clients]
        assert asked.index("blog") <= COHORT_MAX + 1
        await ended(servers, *clients)

    run(test)


def test_a_connection_that_ends_before_it_is_served_asks_no_server():
    async def test(servers: Servers):
        client = await connected(servers)
        client.send(BEGIN, query("CREATE ()"), PULL, together=True)
        client.session.connection_lost(None)
        await servers.quiet()
        assert servers.arrived.empty()

    run(test)


def test_a_reset_overtakes_what_is_not_served_yet():
    async def test(servers: Servers):
        client = await connected(servers)
        client.send(BEGIN, query("CREATE ()"), PULL, RESET)
        await servers.quiet()
        assert (client.told.count(SUCCESS), client.told.count(FAILURE)) == (1, 0)
        assert (await client.ask("RETURN 1", Begin)).statement.query == "RETURN 1"
        await ended(servers, client)

    run(test)


def test_reading_pauses_at_once_when_the_queue_is_full():
    async def test(servers: Servers):
        client = await connected(servers)
        client.session.data_received(frame(bytes(AUTHENTICATED.queue_bytes_max // 32)) * 32)
        assert client.is_paused
        await ended(servers, client)

    run(test)
