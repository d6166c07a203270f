"""A gateway offers the readers that are near its client, or in the zone that it asks for."""

import asyncio

import pytest
from router_fakes import Servers, quick, run, run_command

from rayft.actors.database.gateway.cluster.proximity import ClientLocation
from rayft.actors.database.gateway.cluster.routing_table import TTL_IN_DOUBT_SECONDS, routing_table
from rayft.actors.database.gateway.cluster.view import ClusterView
from rayft.actors.database.health.announcement import GroupHealth
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import ANY_STALENESS
from tests.support.make_request import Autocommit, make_request

__all__ = ["quick"]

# The servers' places on a line, in milliseconds.
ONE_REGION = {1: 0, 2: 2, 3: 4}
ONE_FAR = {1: 0, 2: 80, 3: 1}
FIVE = {1: 0, 2: 1, 3: 2, 4: 80, 5: 81}
ZONES = {1: "east", 2: "west", 3: "east", 6: "west"}


def health_of(places):
    trips = {a: {b: abs(places[a] - places[b]) for b in places if b != a} for a in places}
    return GroupHealth(5, round_trips_ms=trips)


def view_of(places, home=1, *, witness=0):
    """A gateway's view of a group that server 1 leads."""
    view = ClusterView(home, float)
    for server in {*places, home}:
        fields = {"zone": ZONES.get(server, ""), "witness": server == witness}
        view.meet(Introduction("server", server, 1, None, f"host{server}:7001", **fields))
        view.meet(Introduction("gateway", server, 1, None, f"host{server}:7687", key=server))
    view.on_announcement(1, 5, 1, 0)
    view.on_readers(5, tuple(places))
    view.on_health(health_of(places))
    return view


def addresses(table, role="READ"):
    (entry,) = (entry for entry in table["servers"] if entry["role"] == role)
    return [int(address.removeprefix("host")[0]) for address in entry["addresses"]]


def table_of(view, round_trip_ms=0, **context):
    return routing_table(view, "neo4j", (), ClientLocation.of(context, round_trip_ms))


@pytest.mark.parametrize(
    ("places", "home", "client", "readers"),
    [
        (ONE_REGION, 1, {}, [2, 3]),
        (ONE_FAR, 1, {}, [1, 3]),
        (ONE_FAR, 2, {}, [2]),
        (FIVE, 1, {}, [2, 3]),
        (FIVE, 5, {}, [4, 5]),
        # A driver renews its table at a far gateway.
        (ONE_FAR, 2, {"address": "HOST3:7687"}, [1, 3]),
        (ONE_FAR, 2, {"address": "balancer:7687", "round_trip_ms": 83}, [1, 3]),
        (FIVE, 1, {"round_trip_ms": 78}, [4, 5]),
        (ONE_FAR, 1, {"round_trip_ms": 300}, [1, 3]),
        # A host that is no member is placed by its zone, or else nowhere.
        (ONE_FAR, 6, {}, [2]),
        (ONE_FAR, 7, {}, [2, 3]),
        (ONE_FAR, 1, {"policy": "west"}, [2]),
        (ONE_REGION, 2, {"policy": "north, east,west"}, [1, 3]),
        *((ONE_FAR, 1, {"policy": other}, [1, 3]) for other in ("EU", "", ",", 7, None, ["west"])),
        *((ONE_FAR, 1, {"address": other}, [1, 3]) for other in ("[", "a:0", 7, None)),
    ],
)
def test_readers(places, home, client, readers):
    view = view_of(places, home)
    table = table_of(view, **client)
    assert (addresses(table), table["ttl"]) == (readers, view.table_seconds)
    assert (addresses(table, "WRITE"), addresses(table, "ROUTE")) == ([1], list(places))


def test_the_next_nearest_stand_in_for_a_lost_zone():
    view = view_of(ONE_FAR, 3)
    assert table_of(view, policy="west")["policy"] == "west"
    view.on_unheard(5, (2,))
    table = table_of(view, policy="west", address="host2:7687")
    assert (addresses(table), "policy" in table) == ([1, 3], False)


def test_a_witness_offers_the_region_that_is_nearer_to_it():
    assert addresses(table_of(view_of({1: 0, 2: 60, 3: 80}, 3, witness=3))) == [2]


def test_a_table_is_renewed_soon_if_a_distance_is_about_to_be_known():
    view = view_of(ONE_FAR)
    view.on_health(health_of({1: 0, 3: 1}))
    table = table_of(view)
    assert (addresses(table), table["ttl"]) == ([2, 3], TTL_IN_DOUBT_SECONDS)


def arrange(servers: Servers, places):
    for server in places:
        servers.router.meet(Introduction("gateway", server, 1, None, f"host{server}:1", key=server))
    servers.elect(1, 5)
    servers.router.view.on_health(health_of(places))


@pytest.mark.parametrize(("misses", "readers"), [(1, [2, 3]), (2, [1, 3])])
def test_a_server_that_answers_late_twice_is_left_out_for_a_while(misses, readers):
    async def test(servers: Servers):
        arrange(servers, ONE_REGION)
        task = asyncio.create_task(servers.caller.routing_table("neo4j"))
        for number, server in enumerate((2, 2, 3)):
            to, request = await servers.next()
            assert to == server
            if number < misses:
                servers.router.fail(request, TimeoutError())
            else:
                servers.answer(request, Status.DONE)
        table = await task
        assert (addresses(table), table["ttl"] == TTL_IN_DOUBT_SECONDS) == (readers, misses == 2)
        await servers.skip(TTL_IN_DOUBT_SECONDS)
        assert addresses(table_of(servers.router.view)) == [2, 3]

    run(test)


@pytest.mark.parametrize("trips", [{}, {1: {}, 2: {}, 3: {}}])
def test_a_server_whose_distance_is_not_known_yet_is_checked(trips):
    async def test(servers: Servers):
        servers.router.meet(Introduction("server", 2, 2, None, "host2:7001"))
        arrange(servers, ONE_FAR)
        servers.router.view.on_health(GroupHealth(5, round_trips_ms=trips))
        task = asyncio.create_task(servers.caller.routing_table("neo4j"))
        for _ in range(2):
            to, request = await servers.next()
            assert to == 2
            servers.router.fail(request, TimeoutError())
        assert addresses(await task) == [1, 3]

    run(test)


def test_the_procedure_reads_the_context_and_far_servers_are_not_checked():
    async def test(servers: Servers):
        arrange(servers, {1: 0, 2: 40, 3: 80})
        call = "CALL dbms.routing.getRoutingTable($context)"
        _, ((_, entries),) = await run_command(servers.caller, call, context={"address": "host3:1"})
        assert addresses({"servers": entries}) == [3]

    run(test)


def test_a_gateway_whose_server_cannot_read_asks_a_near_one():
    async def test(servers: Servers):
        arrange(servers, ONE_FAR)
        servers.router.view.on_readers(5, (2, 3))
        assert servers.router.view.nearest == 3
        for _ in range(2):
            read = make_request(Autocommit, read_only=True, staleness_ms_max=ANY_STALENESS)
            task = servers.start_reading(read)
            to, sent = await servers.next()
            servers.answer(sent, Status.DONE)
            await task
            assert to == 3

    run(test)
