"""The router and the members: statements about the cluster, who may read, how a gateway ends."""

import asyncio
from typing import Any

import pytest
from router_fakes import REPLICATION_TIMEOUT, Servers, quick, run, run_command

from rayft.actors.base import formats, limits
from rayft.actors.base.errors import NoLeader, NotLeader, OutcomeUnknown, Overloaded
from rayft.actors.database.gateway.cluster.client import Client
from rayft.actors.database.gateway.cluster.routing_table import home_routing_table, routing_table
from rayft.actors.database.gateway.commands.database_tables import DatabaseListing, database_rows
from rayft.actors.database.gateway.connections.pages import health
from rayft.actors.database.gateway.session.failures import RequestFailed
from rayft.actors.database.gateway.session.transaction import GatewayTransaction
from rayft.actors.database.health.announcement import GroupHealth
from rayft.actors.database.health.decision import Cause, HealthProblem
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import Administer, Begin, Commit
from rayft.bolt.packer import Packer
from tests.support.make_request import Autocommit, make_request

__all__ = ["quick"]  # the fixture: without pauses

PACK = Packer().pack
STATEMENT = b"REMOVE SERVER 3"


def asked(servers: Servers, query: bytes = STATEMENT, **mode: bool) -> asyncio.Task[object]:
    return asyncio.create_task(run_command(servers.caller, query.decode(), **mode))


# --- Statements about the cluster -----------------------------------------------------------------


def test_a_statement_goes_to_the_leader_and_its_table_comes_back() -> None:
    async def test(servers: Servers) -> None:
        servers.elect(2, 5)
        task = asked(servers)
        to, sent = await servers.next()
        assert (to, type(sent), sent.term, sent.query) == (2, Administer, 5, STATEMENT.decode())
        assert not sent.repeated
        servers.answer(sent, Status.DONE, body=PACK([["result"], [["done"]]]))
        assert await task == (["result"], [["done"]])

    run(test)


@pytest.mark.parametrize(
    ("text", "sent_text"),
    [
        ("CYPHER 25 USE system SHOW /* all */ INSTANCES YIELD id", "SHOW SERVERS"),
        ("UNREGISTER INSTANCE `instance-3` // old", "REMOVE SERVER 3"),
        (
            "add server 4 at 'localhost\\u003a7001' as learner",
            "ADD SERVER 4 AT '127.0.0.1:7001' AS LEARNER",
        ),
    ],
)
def test_the_leader_gets_the_spelling_that_every_release_reads(text: str, sent_text: str) -> None:
    async def test(servers: Servers) -> None:
        servers.elect(2, 5)
        task = asked(servers, text.encode())
        _, sent = await servers.next()
        assert sent.query == sent_text
        servers.answer(sent, Status.DONE, body=PACK([["id"], []]))
        await task

    run(test)


def test_who_does_not_lead_was_not_asked() -> None:
    async def test(servers: Servers) -> None:
        servers.elect(2, 5)
        task = asked(servers)
        _, sent = await servers.next()
        servers.answer(sent, Status.NOT_LEADER, 6)
        servers.elect(3, 6)
        to, again = await servers.next()
        assert (to, again.repeated) == (3, 0), "the first one has certainly not done it"
        servers.answer(again, Status.DONE, body=PACK([["result"], []]))
        await task

    run(test)


@pytest.mark.parametrize("dies", [True, False])
def test_the_next_leader_is_told_that_it_may_be_done(dies: bool) -> None:
    async def test(servers: Servers) -> None:
        servers.elect(2, 5)
        task = asked(servers)
        await servers.next()
        if dies:
            servers.kill(2)
            servers.elect(1, 5)  # heard late: a leader of the same term cannot know
            await servers.quiet()
            assert servers.arrived.empty()
        servers.elect(3, 6)
        to, again = await servers.next()
        assert (to, again.term, again.repeated) == (3, 6, 1)
        servers.answer(again, Status.DONE, body=PACK([["result"], []]))
        await task

    run(test)


def test_without_another_leader_the_outcome_is_unknown() -> None:
    async def test(servers: Servers) -> None:
        servers.elect(2, 5)
        task = asked(servers)
        await servers.next()
        servers.kill(2)
        await servers.skip(REPLICATION_TIMEOUT)
        with pytest.raises(OutcomeUnknown, match="SHOW SERVERS"):
            await task

    run(test)


def test_without_an_answer_the_outcome_is_unknown() -> None:
    async def test(servers: Servers) -> None:
        servers.elect(2, 5)
        task = asked(servers)
        await servers.next()
        await servers.skip(limits.ADMINISTRATION_SECONDS_MAX)
        with pytest.raises(OutcomeUnknown):
            await task

    run(test)


def test_without_any_leader_nothing_is_done() -> None:
    async def test(servers: Servers) -> None:
        task = asked(servers)
        await servers.skip(REPLICATION_TIMEOUT)
        with pytest.raises(NotLeader):
            await task

    run(test)


def test_refusals_and_overload_are_handed_on() -> None:
    async def test(servers: Servers) -> None:
        servers.elect(2, 5)
        task = asked(servers)
        _, sent = await servers.next()
        servers.answer(sent, Status.FAILED, head=b"Neo.X", body=b"because")
        with pytest.raises(RequestFailed, match="because") as caught:
            await task
        assert caught.value.code == "Neo.X"
        task = asked(servers)
        _, sent = await servers.next()
        servers.answer(sent, Status.OVERLOADED)
        with pytest.raises(Overloaded):
            await task

    run(test)


@pytest.mark.parametrize(
    ("query", "mode", "message"),
    [
        (b"REMOVE SERVER", {}, "server id"),
        (STATEMENT, {"inside": True}, "cannot run in an explicit transaction"),
        (STATEMENT, {"read": True}, "read access mode"),
    ],
)
def test_what_is_wrong_is_not_sent(query: bytes, mode: dict[str, bool], message: str) -> None:
    async def test(servers: Servers) -> None:
        servers.elect(2, 5)
        with pytest.raises(RequestFailed, match=message):
            await asked(servers, query, **mode)

    run(test)


def test_servers_are_shown_everywhere() -> None:
    async def test(servers: Servers) -> None:
        servers.elect(2, 5)
        for mode in ({"inside": True}, {"read": True}):
            task = asked(servers, b"SHOW SERVERS", **mode)
            _, sent = await servers.next()
            servers.answer(sent, Status.DONE, body=PACK([["id"], [[1]]]))
            assert await task == (["id"], [[1]])

    run(test)


def test_a_transaction_of_an_earlier_term_is_certainly_not_committed() -> None:
    """Its leader handed over and lives on: it must not be asked, and nobody must wait."""

    async def test(servers: Servers) -> None:
        servers.elect(2, 5)
        servers.elect(3, 6)
        request = make_request(Commit, transaction=1)
        assert (await servers.deliver_commit(request, 2, 5)).status is Status.ABSENT
        # One that only reads relies on no term.
        request = make_request(Commit, transaction=1)
        task = asyncio.create_task(servers.deliver_commit(request, 2, 0))
        _, sent = await servers.next()
        servers.answer(sent, Status.DONE)
        assert (await task).status is Status.DONE

    run(test)


# --- Who may read ---------------------------------------------------------------------------------


async def reader(servers: Servers) -> int:
    """Who is asked for a read in read mode."""
    request = make_request(Autocommit, read_only=True)
    task = asyncio.create_task(servers.deliver_read(request))
    to, sent = await servers.next()
    servers.answer(sent, Status.DONE)
    await task
    return to


def test_reads_go_to_a_server_that_may_read() -> None:
    async def test(servers: Servers) -> None:
        assert await reader(servers) == 1, "nobody has said anything: its own server"
        servers.router.view.on_readers(5, (2, 3))
        assert {await reader(servers) for _ in range(6)} == {2, 3}
        servers.router.view.on_readers(5, (1, 2, 3))
        assert await reader(servers) == 1
        servers.router.view.on_readers(4, (2,))  # of an older term, late
        assert await reader(servers) == 1

    run(test)


def test_if_nobody_else_is_there_its_own_server_reads() -> None:
    async def test(servers: Servers) -> None:
        servers.router.view.on_readers(5, (2, 3))
        servers.kill(2)
        servers.kill(3)
        assert await reader(servers) == 1

    run(test)


def test_the_routing_table_lists_members_that_may_read() -> None:
    async def test(servers: Servers) -> None:
        for server in (1, 2, 3, 4):
            gateway = Introduction("gateway", server, 1, None, f"host:{server}", key=server)
            servers.router.meet(gateway)
        servers.elect(2, 5)
        servers.router.view.on_readers(5, (1, 2, 4))
        table = {
            s["role"]: s["addresses"]
            for s in routing_table(servers.router.view, "neo4j")["servers"]
        }
        assert table == {
            "WRITE": ["host:2"],
            "READ": ["host:1", "host:4"],
            "ROUTE": ["host:1", "host:2", "host:4"],
        }

    run(test)


def roles(servers: Servers) -> dict[str, list[str]]:
    table = routing_table(servers.router.view, "neo4j")
    return {entry["role"]: entry["addresses"] for entry in table["servers"]}


def meet_gateways(servers: Servers) -> list[Introduction]:
    gateways = [Introduction("gateway", s, 1, None, f"host:{s}", key=s) for s in (1, 2, 3)]
    assert all(map(servers.router.meet, gateways))
    return gateways


async def served_writers(servers: Servers) -> list[str]:
    call = "CALL dbms.routing.getRoutingTable($context)"
    _, ((_, entries),) = await run_command(servers.caller, call, context={})
    return entries[0]["addresses"]


@pytest.mark.parametrize("how", ["dies", "steps down"])
def test_a_routing_table_waits_for_an_election(how: str) -> None:
    async def test(servers: Servers) -> None:
        meet_gateways(servers)
        servers.elect(2, 5)
        await servers.skip(limits.ELECTION_WAIT_SECONDS)
        if how == "dies":
            servers.kill(2)
        else:
            servers.router.on_announcement(2, 5, 0)
        writers = asyncio.create_task(served_writers(servers))
        await servers.skip(limits.ELECTION_WAIT_SECONDS / 2)
        servers.elect(3, 6)
        assert await writers == ["host:3"]

    run(test)


def test_a_routing_table_does_not_wait_for_a_leader_that_is_long_gone() -> None:
    async def test(servers: Servers) -> None:
        meet_gateways(servers)
        servers.elect(2, 5)
        servers.router.on_announcement(2, 5, 0)
        early = asyncio.create_task(served_writers(servers))
        await servers.skip(limits.ELECTION_WAIT_SECONDS)
        servers.router.on_announcement(2, 6, 0)  # it campaigns in vain
        late = asyncio.create_task(served_writers(servers))
        await servers.quiet()
        assert early.result() == late.result() == []

    run(test)


def test_tables_reads_and_health_pages_follow_the_decision():
    def decision(*ids, cause=Cause.SLOW_DISK, **fields):
        return GroupHealth(5, dict.fromkeys(ids, HealthProblem(cause, "its disk")), **fields)

    async def test(servers):
        view = servers.router.view
        meet_gateways(servers)
        servers.elect(2, 5)
        view.on_health(decision(1))
        assert roles(servers)["READ"] == ["host:2", "host:3"]
        assert roles(servers)["ROUTE"] == ["host:2", "host:3", "host:1"]
        assert await reader(servers) != view.home == 1
        view.on_health(decision(1, cause=Cause.SLOW_NETWORK))  # which this gateway shares
        assert "host:1" not in roles(servers)["READ"] and await reader(servers) == 1
        view.on_health(decision(1, 2, 3))
        assert roles(servers)["READ"] == ["host:1", "host:3"] and await reader(servers) == 1
        assert health("/health/writable", view)[0] == 200
        view.on_health(decision(3, cause=Cause.HUNG_DISK, is_blocked=True))
        blocked = 503, "Nothing can be written. Server 3: its disk.\n"
        assert health("/health/writable", view) == blocked
        assert health("/health/ready", view)[0] == 200
        servers.elect(3, 6)  # the new leader has announced no decision yet
        assert not view.health.problems

    run(test)


def test_a_blocked_host_sends_routing_drivers_elsewhere():
    async def test(servers):
        view = servers.router.view
        meet_gateways(servers)
        servers.elect(1, 5)
        view.on_health(GroupHealth(5, {1: HealthProblem(Cause.BLOCKED_NETWORK, "")}))
        assert roles(servers)["WRITE"] == ["host:1"]  # as long as it leads
        servers.elect(2, 6)
        assert roles(servers)["WRITE"] == ["host:2", "host:3"]
        with pytest.raises(NoLeader, match="use another server"):
            next(servers.router.delivery.write(Client(routed=True), Begin()))
        assert next(servers.router.delivery.write(Client(), Begin())).server == 2
        view.on_health(GroupHealth(6))
        assert roles(servers)["WRITE"] == ["host:2"]

    run(test)


def test_a_dead_server_beside_a_witness_is_not_the_only_reader() -> None:
    """Its host has lost power, so no connection breaks. Only the leader notices its silence."""

    async def test(servers: Servers) -> None:
        meet_gateways(servers)
        servers.elect(1, 5)
        servers.router.view.on_readers(5, (1, 2))
        assert roles(servers)["READ"] == ["host:1", "host:2"]
        servers.router.view.on_unheard(5, (2,))
        assert roles(servers) == {"WRITE": ["host:1"], "READ": ["host:1"], "ROUTE": ["host:1"]}
        servers.router.view.on_unheard(5, ())
        assert roles(servers)["ROUTE"] == ["host:1", "host:2"]

    run(test)


@pytest.mark.parametrize("routed", [True, False])
def test_a_leader_that_is_cut_off_sends_routing_drivers_elsewhere(routed: bool) -> None:
    """A driver without a routing table has nowhere else to go, so it waits."""

    async def test(servers: Servers) -> None:
        for gateway in meet_gateways(servers)[1:]:
            servers.router.lose(gateway)
        servers.client.routed = routed
        servers.elect(1, 5)
        proposed, _ = await servers.asked_to_write()
        servers.router.on_announcement(1, 5, 0)
        new = servers.start_writing(servers.write())
        await servers.skip(limits.ISOLATED_SECONDS)
        assert (new.done(), proposed.done()) == (routed, False)
        assert roles(servers)["WRITE"] == ["host:2", "host:3"]
        assert roles(servers)["ROUTE"] == ["host:2", "host:3", "host:1"]
        await servers.skip(limits.ISOLATED_WRITE_SECONDS)
        assert proposed.done() is routed
        await servers.skip(REPLICATION_TIMEOUT)
        assert isinstance(new.exception(), NoLeader)
        assert isinstance(proposed.exception(), OutcomeUnknown)
        servers.elect(1, 6)
        assert roles(servers)["WRITE"] == ["host:1"]

    run(test)


def test_a_witness_answers_statements_about_servers_alone() -> None:
    async def test(servers: Servers) -> None:
        servers.router.meet(Introduction("server", 1, 2, None, witness=True))
        for server in (1, 2, 3):
            gateway = Introduction("gateway", server, 1, None, f"host:{server}", key=server)
            servers.router.meet(gateway)
        assert {await reader(servers) for _ in range(6)} == {2, 3}
        databases = database_rows(servers.caller, DatabaseListing([]))[1]
        assert [row[4] for row in databases] == ["host:2", "host:3"]
        servers.elect(1, 5)
        table = routing_table(servers.router.view, "neo4j")["servers"]
        assert table == [
            {"role": "WRITE", "addresses": []},
            *({"role": role, "addresses": ["host:2", "host:3"]} for role in ("READ", "ROUTE")),
        ]
        write = asyncio.create_task(servers.deliver_write(servers.write()))
        shown = asyncio.create_task(servers.administer("SHOW SERVERS"))
        to, sent = await servers.next()
        assert (to, type(sent)) == (1, Administer)
        servers.answer(sent, Status.DONE)
        await shown
        servers.elect(2, 6)
        to, sent = await servers.next()
        assert (to, type(sent)) == (2, Begin)
        servers.answer(sent, Status.DONE)
        await write

    run(test)


@pytest.mark.parametrize(
    ("hello", "name", "seconds", "writers"),
    [
        ({"bolt_agent": {"product": "neo4j-python/6.4.1"}}, None, 300, ["host:2"]),
        ({"user_agent": "neo4j-python/4.4.13 Python/3.11"}, None, 300, ["host:2"]),
        ({"bolt_agent": {"product": "neo4j-javascript/6.3.0"}}, None, 300, ["host:2"]),
        ({"bolt_agent": {"product": "neo4j-go/5.28.4"}}, "neo4j", 300, ["host:2"]),
        (
            {"bolt_agent": {"product": "neo4j-java/6.3.0"}, "user_agent": "shop"},
            "neo4j",
            7 * 86_400,
            ["host:1", "host:2", "host:3"],
        ),
        ({"user_agent": 7}, "neo4j", 300, ["host:2"]),
    ],
)
def test_each_driver_gets_a_home_table_that_outlives_the_server_of_its_url(
    hello: dict[str, Any], name: str | None, seconds: int, writers: list[str]
) -> None:
    async def test(servers: Servers) -> None:
        for server in (1, 2, 3):
            gateway = Introduction("gateway", server, 1, None, f"host:{server}", key=server)
            servers.router.meet(gateway)
        servers.elect(2, 5)
        table = home_routing_table(routing_table(servers.router.view, "neo4j"), hello)
        assert (table.get("db"), table["ttl"]) == (name, seconds)
        assert table["servers"][0] == {"role": "WRITE", "addresses": writers}

    run(test)


# --- A gateway that ends --------------------------------------------------------------------------


def test_a_gateway_that_ends_finishes_and_begins_nothing() -> None:
    async def test(servers: Servers) -> None:
        servers.elect(2, 5)
        task, sent = await servers.asked_to_write()
        servers.router.view.leaving = True
        for refused in (servers.caller.write, servers.caller.read):
            with pytest.raises(NotLeader, match="Nothing was done"):
                await refused(servers.write())
        with pytest.raises(NotLeader, match="Nothing was done"):
            GatewayTransaction(
                servers.router.delivery, servers.client, Begin(), servers.router.notify
            )
        servers.answer(sent, Status.DONE, 9)
        assert (await task)[0].index == 9
        commit = make_request(Commit, transaction=3)
        task = asyncio.create_task(servers.deliver_commit(commit, 2, 5))
        _, sent = await servers.next()
        servers.answer(sent, Status.DONE)
        await task

    run(test)


@pytest.mark.parametrize("statement", ["CREATE GROUP", "CREATE GROUP ON SERVERS 1, 3"])
def test_hosts_of_different_formats_found_no_group(statement: str) -> None:
    async def test(servers: Servers) -> None:
        servers.router.meet(Introduction("server", 3, 2, None, format=formats.NEWEST - 1))
        servers.elect(2, 5)
        with pytest.raises(RequestFailed, match="runs an older version"):
            await run_command(servers.caller, statement)

    run(test)
