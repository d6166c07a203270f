"""A gateway serves the cluster of its host's directory, whatever other clusters say."""

import asyncio
from dataclasses import replace
from functools import wraps
from types import SimpleNamespace

import pytest

from rayft.actors.base import formats
from rayft.actors.base.group_places import group_directory
from rayft.actors.database.databases.catalog import Catalog, GroupRecord
from rayft.actors.database.execution.query_settings import DEFAULT_QUERIES
from rayft.actors.database.gateway.bolt_settings import DEFAULT_BOLT
from rayft.actors.database.gateway.cluster.routing_table import routing_table
from rayft.actors.database.gateway.gateway import Gateway
from rayft.actors.database.rpc.cluster_name import ClusterName, split_named
from rayft.actors.database.rpc.envelope import EnvelopeSealer
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.rpc.peer_decisions import PeerDecisions
from rayft.actors.database.rpc.transport import Transport
from rayft.actors.database.storage.data_directory import ServerIdentity
from rayft.actors.database.storage.start_records import store_refusal
from rayft.actors.raft.ready import Role
from tests.unit.actors.database.gateway.cluster.test_out_of_sight import Handle, Method

OLD = ClusterName("aa" * 16, (), ("aa" * 16,))
RECOVERED = ClusterName("bb" * 16, (OLD.cluster_id,), (OLD.cluster_id, "bb" * 16))
UNRELATED = ClusterName("cc" * 16, (), ("cc" * 16,))


class Host:
    """The gateway of server 1."""

    def __init__(self, folder):
        self.directory = folder / "server_1"
        self.directory.mkdir()
        loop = asyncio.get_running_loop()
        settings = 0, 1000, DEFAULT_QUERIES, DEFAULT_BOLT
        self.gateway = Gateway(1, str(self.directory), *settings, loop, command="1")

    def view(self, group=0):
        return self.gateway._router.in_group(group).view

    def join(self, name, group=0):
        identity = ServerIdentity(2, 1, name.cluster_id, 1, "0" * 16)
        directory = group_directory(self.directory, group)
        directory.mkdir(parents=True, exist_ok=True)
        content = replace(identity, recovered_from=name.recovered_from).encode()
        (directory / "identity.json").write_bytes(content)
        self.gateway._record_groups()

    def list_groups(self, servers):
        catalog = Catalog(version=5, cluster_id=OLD.cluster_id).with_group(
            GroupRecord(1, servers=servers)
        )
        (self.directory / "groups.json").write_bytes(catalog.encode())
        self.gateway._record_groups()

    async def meet(self, kind, server_id, name, **fields):
        handle = Handle()
        handle.watch = Method(asyncio.Future)
        fields = {"format": formats.NEWEST, "address": f"h{server_id}:1", "key": server_id} | fields
        fields.setdefault("command", str(server_id))
        other = Introduction(kind, server_id, 1, handle, **fields).with_cluster(name)
        await self.gateway.introduce([other])
        return other

    def announce(self, leader, term, name, group=0):
        sender = group, name, PeerDecisions((leader, "", 1, ""), str(leader))
        self.gateway.announcements.of_readers(term, (leader,), *sender)
        self.gateway.announcements.of_leader(leader, 1, term, leader, Role.LEADER, *sender)

    def serves(self, group=0):
        view = self.view(group)
        return view.serving_leader, view.term, sorted(view.servers)


def on_host(test):
    @wraps(test)
    def run(host, **parameters):
        async def within():
            await test(Host(host), **parameters)

        asyncio.run(within())

    return run


@pytest.fixture
def host(tmp_path):
    return tmp_path


@pytest.mark.parametrize("theirs", [RECOVERED, UNRELATED])
@on_host
async def test_a_foreign_leader_gets_neither_requests_nor_clients(host, theirs):
    host.join(OLD)
    host.announce(2, 3, OLD)
    host.announce(3, 9, theirs)
    for server_id, name in ((2, OLD), (3, theirs)):
        await host.meet("gateway", server_id, name)
        await host.meet("server", server_id, name)
    host.gateway._review()
    assert host.serves() == (2, 3, [2])
    assert host.view().readers == {2}
    assert host.view().addresses == {2: "h2:1"}
    assert "h3:1" not in str(routing_table(host.view(), "neo4j"))


@on_host
async def test_requests_name_the_cluster_and_only_that_takes_them(host):
    host.join(OLD)
    server = await host.meet("server", 2, OLD)
    sent = []
    host.gateway._channels[0, 2] = server, SimpleNamespace(send=sent.append)
    host.gateway._send(server, b"\0requests")
    receivers = (EnvelopeSealer(2, 1, name.cluster_id) for name in (OLD, UNRELATED))
    assert [one.without_label(sent[0]) for one in receivers] == [b"\0requests", b""]


@on_host
async def test_a_host_without_a_log_keeps_to_one_cluster_until_it_has_one(host):
    for server_id, name in ((2, OLD), (3, UNRELATED)):
        await host.meet("server", server_id, name)
    host.announce(2, 5, OLD)
    host.announce(3, 9, UNRELATED)
    assert host.serves() == (2, 5, [2])
    host.join(UNRELATED)
    host.gateway._review()
    assert host.serves() == (3, 9, [3])


@pytest.mark.parametrize("group", [0, 1])
@pytest.mark.parametrize(("has_log", "served"), [(True, (2, 5, [2])), (False, (3, 4, [3]))])
@on_host
async def test_only_a_host_without_the_log_follows_a_recovery(host, group, has_log, served):
    host.list_groups((1, 2, 3))
    if has_log:
        host.join(OLD, group)
    await host.meet("server", 4, UNRELATED, group=group)
    await host.meet("server", 2, OLD, group=group)
    host.announce(2, 5, OLD, group)
    host.announce(3, 4, RECOVERED, group)
    await host.meet("server", 3, RECOVERED, group=group)
    host.announce(2, 6 - has_log, OLD, group)
    assert host.serves(group) == served


@pytest.mark.parametrize("has_run", [False, True])
@on_host
async def test_a_refused_directory_does_not_hide_its_recovered_group(host, has_run):
    host.join(OLD, 1)
    if has_run:
        host.list_groups((1, 2, 3))
    store_refusal(group_directory(host.directory, 1), OLD.cluster_id, "it was given up")
    host.list_groups((1, 2, 3))
    await host.meet("server", 3, RECOVERED, group=1)
    host.announce(3, 4, RECOVERED, 1)
    assert host.serves(1) == (3, 4, [3])


def test_a_name_fits_the_handles_that_an_older_command_has_made():
    """Ray checks the number of arguments against the signatures of the last release."""
    heard = []
    handle = Handle()
    handle.refused = Method(lambda by, kind, reason: heard.append(split_named(by)))
    handle.announce_readers = Method(lambda term, ids, group=0: heard.append(split_named(group)))
    callbacks = dict.fromkeys(["on_down", "on_unreachable", "on_gateway_down", "on_gateway_back"])
    transport = Transport(7, **callbacks, group=2, cluster=lambda: RECOVERED)
    transport.meet(Introduction("gateway", 1, 1, handle, key=1))
    transport.announce_readers(5, (1,))
    transport.refuse(Introduction("server", 1, 1, handle), "lost", "why")
    assert heard == [(2, RECOVERED), (7, RECOVERED)]
