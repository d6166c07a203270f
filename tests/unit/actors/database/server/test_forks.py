"""Disks are put back to snapshots: a working majority stays, and the minority steps aside."""

from copy import deepcopy
from dataclasses import replace

import pytest
from little_cluster import LittleCluster, Server
from test_witness import two_and_a_witness

from rayft.actors.base.errors import RolledBack
from rayft.actors.database.rpc.peer_messages import LastSeenRecords, encode_auxiliary
from rayft.actors.database.rpc.replies import Status

pytestmark = pytest.mark.extended(needs="whole servers")


@pytest.fixture(autouse=True)
def check_introductions(monkeypatch):
    meet = Server.meet

    def checked(self, other):
        own = other.identity
        starts = other.assembly.rollbacks.incarnations
        if evidence := self.assembly.check_incarnation(
            other.id, own.directory, own.incarnation, starts
        ):
            other.inbox.deliver(evidence)
        else:
            meet(self, other)

    monkeypatch.setattr(Server, "meet", checked)


def new_cluster(size=3):
    cluster = LittleCluster(size)
    write(cluster, "Before")
    return cluster


def write(cluster, label, count=1):
    for _ in range(count):
        assert cluster.write(f"CREATE (:{label})").status is Status.DONE
    cluster.pass_time(3)


def snapshot(server):
    return deepcopy(server.disk), replace(server.directory.identity), server.lives


def restore(server, saved):
    server.die()
    server.disk, server.identity, server.lives = deepcopy(saved)


def restart(cluster, *ids):
    for server_id in ids:
        cluster.servers[server_id].die()
    for server_id in ids:
        cluster.servers[server_id].start()
    cluster.pass_time(4)


def retired(cluster):
    return [one.id for one in cluster.servers.values() if isinstance(one.ended, RolledBack)]


def restore_all(cluster, older, *, lost_starts=0):
    """Stop all servers, and put ``older`` back to snapshots from before the last writes."""
    saved = {one: snapshot(cluster.servers[one]) for one in older}
    write(cluster, "Lost", 5)
    for _ in range(lost_starts):
        restart(cluster, *older)
    for server in cluster.servers.values():
        server.die()
    for one in older:
        restore(cluster.servers[one], saved[one])


@pytest.mark.sampled(1)
@pytest.mark.parametrize("writes", [0, 2, 9])
@pytest.mark.parametrize("lost_starts", [0, 1, 3])
@pytest.mark.parametrize("boots_again", [False, True])
def test_the_newest_snapshot_steps_aside_for_a_majority_that_has_gone_on(
    writes, lost_starts, boots_again
):
    cluster = new_cluster()
    restore_all(cluster, [1, 2], lost_starts=lost_starts)
    restart(cluster, 1, 2)
    write(cluster, "New", writes)
    restart(cluster, *([1, 2, 3] if boots_again else [3]))
    assert retired(cluster) == [3]
    assert "steps aside" in str(cluster.servers[3].ended)
    write(cluster, "New")
    assert [cluster.servers[one].view().node_count for one in (1, 2)] == [writes + 2] * 2


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("older", "newest"), [([1, 2], 3), ([1, 3], 2)])
def test_a_witness_counts_on_either_side_of_a_fork(older, newest):
    cluster = two_and_a_witness()
    restore_all(cluster, older)
    restart(cluster, *older)
    write(cluster, "New")
    restart(cluster, newest)
    assert retired(cluster) == [newest]
    write(cluster, "New")
    assert cluster.servers[1].view().node_count == 3


def test_two_of_five_step_aside():
    cluster = new_cluster(5)
    restore_all(cluster, [1, 2, 3])
    restart(cluster, 1, 2, 3)
    write(cluster, "New")
    restart(cluster, 4, 5)
    assert retired(cluster) == [4, 5]
    write(cluster, "New")


@pytest.mark.sampled(1)
@pytest.mark.parametrize("writes", [0, 9])
def test_other_commits_show_a_fork_that_no_last_seen_record_shows(writes):
    cluster = new_cluster()
    restore_all(cluster, [1, 2])
    cluster.servers[3].disk.remove("starts")
    restart(cluster, 1, 2)
    write(cluster, "New", writes)
    restart(cluster, 3)
    assert retired(cluster) == [3]


def test_a_restored_server_that_has_had_no_leader_cannot_undo_writes():
    cluster = new_cluster()
    knowing = cluster.leader()
    restored, ignorant = (one for one in cluster.servers.values() if one is not knowing)
    saved = snapshot(restored)
    ignorant.die()
    write(cluster, "Kept", 72)
    restore(restored, saved)
    restart(cluster, knowing.id, restored.id)
    assert retired(cluster) == [restored.id]
    restart(cluster, ignorant.id)
    write(cluster, "New")
    assert ignorant.view().node_count == 74


def test_a_leader_retires_a_restored_server_that_has_heard_its_heartbeats():
    cluster = new_cluster()
    leader = cluster.leader()
    restored, other = (one for one in cluster.servers.values() if one is not leader)
    saved = snapshot(restored)
    write(cluster, "Kept")
    restore(restored, saved)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Server, "meet", lambda self, other: None)
        restart(cluster, restored.id)
    assert restored.core.leader == leader.id
    other.meet(restored)
    cluster.settle()
    assert retired(cluster) == []
    leader.meet(restored)
    cluster.settle()
    assert retired(cluster) == [restored.id]


def test_a_suspect_is_admitted_again_when_the_leader_has_given_it_all():
    cluster = new_cluster()
    restore_all(cluster, [1])
    cluster.servers[2].disk.remove("starts")
    restart(cluster, 1, 2)
    first, second, third = cluster.servers.values()
    assert second.leads
    restart(cluster, 3)
    write(cluster, "New")
    assert retired(cluster) == []
    assert third.assembly.rollbacks.admits(1, first.identity.directory, first.lives)


def test_a_copy_of_a_peer_retires_nobody_who_works():
    cluster = new_cluster()
    leader = cluster.leader()
    for server in cluster.servers.values():
        seen = server.assembly.rollbacks.own_last_seen()
        later = seen._replace(incarnation=seen.incarnation + 1, incarnation_id="copy")
        server.inbox.deliver(encode_auxiliary(LastSeenRecords((later,))))
    write(cluster, "New")
    assert retired(cluster) == []
    assert leader.leads
