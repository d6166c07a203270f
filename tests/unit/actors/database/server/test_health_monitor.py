"""Whole servers with a disk that hangs: what they say, and who leads."""

import pytest
from little_cluster import LittleCluster
from structlog.testing import CapturingLogger

from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import Administer, EraseDeletedData
from rayft.actors.database.server import health_monitor
from rayft.actors.database.storage import disk_probe
from rayft.bolt.packstream import unpack
from rayft.cli.cluster_status import status_of

pytestmark = pytest.mark.extended(needs="whole servers")


class Cluster(LittleCluster):
    def further_surroundings(self, server):
        return {"probes_disk": True}

    @staticmethod
    def run_step(lane, finish):
        """Run a step. That of a hung log does its tasks, and is then blocked in its sync."""
        if lane not in Cluster.blocked:
            return LittleCluster.run_step(lane, finish)
        while lane._tasks:
            lane._tasks.popleft()()
        Cluster.blocked[lane] = finish
        return True

    def hang(self, server):
        self.blocked[server.inbox.log] = None
        server.assembly.log_thread.probe()

    def heal(self, server):
        server.inbox.log.run(self.blocked.pop(server.inbox.log))

    def status(self):
        columns, rows = unpack(self.ask(Administer, "SHOW SERVERS", with_notes=True).body)[0]
        return status_of([dict(zip(columns, row, strict=True)) for row in rows], ())

    def followers(self):
        return [server for server in self.servers.values() if server is not self.leader()]


@pytest.fixture(autouse=True)
def _no_disk_hangs():
    Cluster.blocked = {}


def test_an_idle_cluster_finds_a_followers_hung_disk(monkeypatch):
    cluster = Cluster()
    hung, healthy = cluster.followers()
    cluster.hang(hung)
    monkeypatch.setattr(health_monitor, "log", log := CapturingLogger())
    cluster.pass_time(5)
    status = cluster.status()
    assert [server.id for server in status.servers if server.may_be_stopped] == [hung.id]
    assert f"Server {hung.id} is hung. If a server that is up to date stops" in status.summary
    refusal = cluster.ask(Administer, f"REMOVE SERVER {healthy.id}").body.decode()
    assert f"Server {hung.id}: its disk has not completed a write" in refusal
    healthy.cut = True
    assert cluster.pass_time(2, lambda: cluster.leader().assembly.health.announcement.is_blocked)
    healthy.cut = False
    cluster.heal(hung)
    cluster.pass_time(1)
    assert not cluster.status().problems
    events = [call.args[0] for call in log.calls if "cause" in call.kwargs]
    assert events == ["a server is unhealthy", "a server has recovered"]


def test_a_hung_leader_is_replaced_even_if_leaders_are_kept():
    cluster = Cluster(keeps_leader=True, preferred_leaders=(3,))
    first = cluster.leader()
    cluster.hang(first)
    assert cluster.pass_time(5, lambda: cluster.servers[3].leads) and first.id != 3


def test_the_leader_stays_if_all_disks_hang():
    cluster = Cluster()
    leader = cluster.leader()
    for server in cluster.servers.values():
        cluster.hang(server)
    assert not cluster.pass_time(12, lambda: not leader.leads)


def test_a_hung_leader_steps_down_if_no_transfer_succeeds(monkeypatch):
    cluster = Cluster()
    first = cluster.leader()
    monkeypatch.setattr("rayft.actors.raft.handover.proceed", lambda *_: None)
    cluster.hang(first)
    assert cluster.pass_time(
        15, lambda: any(s.leads for s in cluster.servers.values() if s != first)
    )


def test_the_probe_neither_grows_nor_holds_up_an_erasure(monkeypatch):
    monkeypatch.setattr(disk_probe, "BYTES_MAX", 2)
    cluster = Cluster(1, log_size_snapshot_threshold=100)
    disk = cluster.leader().disk
    cluster.pass_time(5)
    assert disk.size("raft/probe") <= 2
    reply = cluster.ask(EraseDeletedData, seconds=30)
    assert reply.status is Status.DONE and b"log" not in reply.body
    cluster.leader().assembly.close()
    assert "probe" not in disk.names("raft")
