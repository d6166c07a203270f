"""A gateway meets and follows the servers that its own server has accepted."""

import asyncio
from dataclasses import replace

import pytest

from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.rpc.peer_decisions import PeerDecisions
from rayft.actors.database.storage.incarnations_file import (
    INCARNATIONS_FILE,
    LastSeen,
    StoredIncarnations,
)
from rayft.actors.raft.ready import Role
from tests.unit.actors.database.gateway.cluster.test_other_clusters import OLD, on_host
from tests.unit.actors.database.gateway.cluster.test_out_of_sight import Handle


@pytest.fixture
def host(tmp_path):
    return tmp_path


def server(server_id, incarnation=1, *, start="a", directory="", command="", group=0):
    return Introduction(
        "server",
        server_id,
        incarnation,
        Handle(asyncio.Future),
        directory=directory or f"d{server_id}",
        starts=((incarnation, start, 0),),
        command=command or str(server_id),
        group=group,
    ).with_cluster(OLD)


def gateway_of(server, key):
    address = f"{server.command}:7687"
    return replace(server, kind="gateway", directory="", address=address, key=key, incarnation=key)


def say(host, judge, leader, term, accepted=(), refused=()):
    starts = (tuple(one.incarnation_name for one in servers) for servers in (accepted, refused))
    decisions = PeerDecisions(judge.incarnation_name, judge.command, *starts)
    role = Role.LEADER if leader == judge.server_id else Role.FOLLOWER
    news = judge.server_id, judge.incarnation, term, leader, role, judge.group
    host.gateway.announcements.of_leader(*news, OLD, decisions)


async def three_servers(host):
    """Server 2 leads in term 3."""
    host.join(OLD)
    own, leader, third = map(server, (1, 2, 3))
    await host.gateway.introduce([own, leader, third, gateway_of(leader, 20)])
    say(host, own, 2, 3, [leader, third])
    assert host.serves() == (2, 3, [1, 2, 3])
    return own, leader, third


async def end(host, *servers):
    await asyncio.sleep(0)
    for one in servers:
        one.handle.watches[0].set_result(None)
    await asyncio.sleep(0)
    assert not host.view().servers.keys() & {one.server_id for one in servers}


IMPOSTORS = {
    "empty": {"incarnation": 9, "directory": "other"},
    "restored": {"incarnation": 2},
    "restored, with the same incarnation": {"start": "b"},
}


@pytest.mark.parametrize("kind", IMPOSTORS)
@pytest.mark.parametrize("own_server", ["refuses it", "has not judged it", "is down"])
@on_host
async def test_an_impostor_gets_neither_requests_nor_clients(host, kind, own_server):
    own, leader, third = await three_servers(host)
    impostor = server(2, command="impostor", **IMPOSTORS[kind])
    if own_server == "is down":
        await end(host, own)
    await host.gateway.introduce([impostor, gateway_of(impostor, 21)])
    say(host, impostor, 2, 9, [own, third])
    if own_server == "refuses it":
        say(host, own, 2, 3, [leader, third], [impostor])
    assert host.serves()[:2] == (2, 3)
    assert host.view().servers[2].introduction is leader
    assert host.view().addresses == {2: "2:7687"}


@on_host
async def test_an_impostor_of_the_own_server_is_no_judge(host):
    await three_servers(host)
    impostor = server(1, 9, directory="other", command="impostor")
    await host.gateway.introduce([impostor])
    say(host, impostor, 1, 9, refused=[server(2), server(3)])
    assert host.serves() == (2, 3, [1, 2, 3])


@on_host
async def test_a_host_that_boots_with_an_earlier_clock_gets_its_clients(host):
    own, _, third = await three_servers(host)
    booted = server(2, 2, command="booted")
    await host.gateway.introduce([booted, gateway_of(booted, 10)])
    say(host, own, 0, 3, [booted, third])
    assert host.view().addresses == {2: "booted:7687"}


@on_host
async def test_an_announcement_waits_until_its_sender_is_accepted(host):
    own, leader, third = await three_servers(host)
    restarted = server(2, 2)
    say(host, restarted, 2, 4)
    await host.gateway.introduce([restarted])
    assert host.view().servers[2].introduction is leader
    say(host, own, 0, 4, [restarted, third])
    assert host.serves() == (2, 4, [1, 2, 3])


@on_host
async def test_servers_that_restart_while_the_own_one_is_down_vouch_for_one_another(host):
    own, leader, third = await three_servers(host)
    await end(host, own, leader, third)
    leader = server(2, 2)
    third = server(3, 2)
    await host.gateway.introduce([leader, third])
    assert host.serves()[2] == []
    say(host, leader, 2, 4, [third])
    say(host, third, 2, 4, [leader])
    assert host.serves() == (2, 4, [2, 3])
    own = server(1, 2)
    await host.gateway.introduce([own])
    say(host, own, 0, 3)
    assert host.serves() == (2, 4, [1, 2, 3]), "it has not met them yet"


@on_host
async def test_the_term_of_a_refused_server_is_forgotten(host):
    own, leader, third = await three_servers(host)
    say(host, third, 3, 9)
    say(host, own, 2, 3, [leader], [third])
    assert host.serves() == (2, 3, [1, 2])


@on_host
async def test_a_gateway_that_starts_without_its_server_reads_the_list(host):
    leader = server(2)
    stored = StoredIncarnations(
        "d1", last_seen=[LastSeen(*leader.incarnation_name, 0), LastSeen(3, "d3", 1, "a", 0)]
    )
    (host.directory / INCARNATIONS_FILE).write_bytes(stored.encode())
    host.join(OLD)
    restored = server(3, 2, command="restored")
    await host.gateway.introduce([leader, restored])
    say(host, restored, 3, 9)
    say(host, leader, 2, 3)
    assert host.serves() == (2, 3, [2])


@on_host
async def test_a_group_without_an_own_server_is_judged_by_its_servers(host):
    host.list_groups((2, 3, 4))
    restored, leader, third = (server(one, group=1) for one in (2, 3, 4))
    await host.gateway.introduce([restored, leader, third])
    say(host, restored, 2, 9)
    say(host, leader, 3, 4, [third], [restored])
    assert host.serves(1) == (3, 4, [3, 4])
