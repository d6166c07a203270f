"""Whole servers whose links lose large messages: who leads, and what ``status`` says."""

from collections import deque
from itertools import permutations
from random import Random

import pytest
from little_cluster import LittleCluster

from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import Administer
from rayft.actors.raft.messages import PeerBusy, Stalled
from rayft.bolt.packstream import unpack
from rayft.cli.cluster_status import status_of
from tests.support.make_request import Autocommit

pytestmark = pytest.mark.extended(needs="whole servers")


def write_of(size):
    return f"CREATE ({{text: '{Random(0).randbytes(size // 2).hex()}'}})"


class Wire(deque):
    def __init__(self, messages):
        super().__init__(messages)
        self.faulty, self.bytes_max = set(), 1_400

    def append(self, message):
        sender, receiver, data = message
        if (sender, receiver) not in self.faulty or len(data) <= self.bytes_max:
            super().append(message)


class Cluster(LittleCluster):
    def __init__(self, *arguments, **settings):
        super().__init__(*arguments, **settings)
        self.wire = Wire(self.wire)
        self.first = self.leader()
        self.others = [server for server in self.servers if server != self.first.id]

    def block_out(self):
        self.wire.faulty = {(self.first.id, other) for other in self.others}

    def is_replaced(self):
        return any(self.servers[other].leads for other in self.others)

    def status(self):
        columns, rows = unpack(self.ask(Administer, "SHOW SERVERS", with_notes=True).body)[0]
        return status_of([dict(zip(columns, row, strict=True)) for row in rows], ())


def ids(status, test):
    return [server.id for server in status.servers if test(server)]


def test_a_leader_whose_large_messages_are_lost_goes_and_is_named():
    cluster = Cluster()
    first = cluster.first
    term = first.core.term
    cluster.block_out()
    cluster.submit(Autocommit, write_of(3_000))
    assert cluster.pass_time(8, cluster.is_replaced)
    assert cluster.write(write_of(3_000)).status is Status.DONE
    assert cluster.leader().core.term == term + 1
    status = cluster.status()
    assert ids(status, lambda one: one.health != "up" or one.note) == [first.id]
    assert ids(status, lambda one: one.may_be_stopped) == [first.id]
    assert f"Messages to or from server {first.id} are held up." in status.summary
    assert "Check its network: the MTU" in status.servers[first.id - 1].note


@pytest.mark.slow
@pytest.mark.parametrize(("size", "bytes_max"), [(5, 1_400), (3, 50_000)])
def test_a_preferred_leader_returns_only_once_it_is_repaired(size, bytes_max):
    cluster = Cluster(size, preferred_leaders=(1,))
    assert cluster.pass_time(40, lambda: cluster.servers[1].leads)
    cluster.first, cluster.others = cluster.servers[1], list(range(2, size + 1))
    cluster.block_out()
    cluster.wire.bytes_max = bytes_max
    cluster.submit(Autocommit, write_of(2 * bytes_max))
    assert cluster.pass_time(8, cluster.is_replaced)
    assert not cluster.pass_time(40, lambda: cluster.first.leads)
    cluster.wire.faulty = set()
    assert cluster.pass_time(45, lambda: cluster.first.leads)
    assert not cluster.status().problems


def test_a_leader_that_gets_no_large_messages_goes_even_if_leaders_are_kept():
    """Its entries arrive, but the requests of the other hosts' gateways would not."""
    cluster = Cluster(keeps_leader=True)
    cluster.wire.faulty = {(other, cluster.first.id) for other in cluster.others}
    assert cluster.pass_time(8, cluster.is_replaced)


def test_a_leader_is_not_blocked_while_it_is_stalled_again_and_again():
    cluster = Cluster()
    first, term = cluster.first, cluster.first.core.term
    cluster.wire.faulty = {link for link in permutations(cluster.servers, 2) if first.id in link}
    for _ in range(24):
        cluster.pass_time(0.25)
        first.assembly.mailbox.post(Stalled(200))
        for other in cluster.others:
            cluster.servers[other].assembly.mailbox.post(PeerBusy(first.id, term, first.id))
    assert first.leads and not first.assembly.health.problems


def test_one_blocked_link_calls_nobody_hung_but_changes_the_advice():
    cluster = Cluster()
    behind = cluster.others[0]
    cluster.wire.faulty = {(cluster.first.id, behind)}
    cluster.write(write_of(3_000))
    assert not cluster.pass_time(10, lambda: not cluster.first.leads)
    status = cluster.status()
    assert ids(status, lambda one: one.health != "up") == []
    assert ids(status, lambda one: one.may_be_stopped) == [behind]
    assert f"between it and server {cluster.first.id} have" in status.servers[behind - 1].note


def test_the_leadership_rests_if_all_links_are_alike():
    cluster = Cluster()
    cluster.wire.faulty = set(permutations(cluster.servers, 2))
    cluster.pass_time(8)
    leader = cluster.leader()
    assert not cluster.pass_time(10, lambda: not leader.leads)
    assert cluster.write("CREATE ()").status is Status.DONE
    assert cluster.status().can_lose == 0


def test_a_blocked_server_leads_if_no_other_can():
    cluster = Cluster()
    blocked, behind = (cluster.servers[other] for other in cluster.others)
    cluster.wire.faulty = {(other, blocked.id) for other in (cluster.first.id, behind.id)}
    cluster.pass_time(7)
    assert blocked.id in blocked.assembly.health.problems
    behind.cut = True
    cluster.write("CREATE ()")
    cluster.first.die()
    behind.cut = False
    assert cluster.pass_time(8, lambda: blocked.leads)
    assert cluster.write(write_of(3_000)).status is Status.DONE
