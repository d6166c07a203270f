"""Floods, full disks and slow ones: refused early and clearly, with heartbeats going on."""

from typing import Any

import pytest
from little_cluster import GATEWAY, LittleCluster, Server
from machines import Machines

from rayft.actors.base import limits
from rayft.actors.base.errors import DiskFailure
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import Begin, Commit, Outcome, Run, Settle
from rayft.actors.database.server.mailbox import Mailbox
from rayft.actors.database.state_machine.events import NOBODYS_TOKEN
from rayft.actors.database.storage.disk import FileDisk
from rayft.actors.raft.messages import Tick, TransferLeadership
from rayft.actors.raft.ready import Role
from rayft.bolt.status import MEMORY_POOL_OUT_OF_MEMORY
from rayft.graph.storage.digest import digest
from tests.support.make_request import Autocommit, make_request

pytestmark = pytest.mark.extended(needs="whole servers")

FULL = 1 << 20


def followers(cluster: LittleCluster) -> list[Server]:
    leader = cluster.leader()
    return [s for s in cluster.servers.values() if s is not leader]


def flood(cluster: LittleCluster, count: int, **fields: Any) -> list[int]:
    """Send the given number of writes at once, and return their ids."""
    leader = cluster.leader()
    requests = [
        make_request(
            Autocommit, id=10_000 + n, term=leader.core.term, query="CREATE (:N)", **fields
        )
        for n in range(count)
    ]
    leader.assembly.dispatcher.submit(GATEWAY, requests)
    return [request.id for request in requests]


def statuses(server: Server, identities: list[int]) -> dict[Status, int]:
    found: dict[Status, int] = {}
    for identity in identities:
        status = server.replies[identity].status
        found[status] = found.get(status, 0) + 1
    return found


# --- Too much at once -----------------------------------------------------------------------------


def test_a_flood_is_refused_beyond_its_bound_and_the_term_stays(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(limits, "WAITING_WRITES_BYTES_MAX", 300 * len("CREATE (:N)"))
    cluster = LittleCluster()
    cluster.write("CREATE (:N)")
    leader = cluster.leader()
    term = leader.core.term
    identities = flood(cluster, 1_000)
    refused = [i for i in identities if i in leader.replies]
    assert len(refused) == 700  # at once, in the thread that takes them
    cluster.pass_time(3.0)
    assert statuses(leader, identities) == {Status.DONE: 300, Status.OVERLOADED: 700}
    assert leader.leads and leader.core.term == term
    assert leader.view().node_count == 301
    assert cluster.write("CREATE (:N)").status is Status.DONE
    assert leader.machine.writer.waiting == leader.machine.writer.waiting_bytes == 0


@pytest.mark.slow
def test_a_flood_that_cannot_be_replicated_is_bounded_too(monkeypatch: pytest.MonkeyPatch) -> None:
    """The majority is silent: nothing piles up, everybody is answered or not called undone."""
    monkeypatch.setattr(limits, "WAITING_WRITES_BYTES_MAX", 300 * len("CREATE (:N)"))
    monkeypatch.setattr(limits, "WRITE_BATCH_MAX", 100)
    cluster = LittleCluster()
    cluster.write("CREATE (:N)")
    leader = cluster.leader()
    for server in followers(cluster):
        server.cut = True
    identities = flood(cluster, 1_000)
    cluster.settle()
    assert leader.machine.writer.waiting <= 300
    cluster.pass_time(30.0)
    assert not leader.leads
    assert leader.machine.writer.waiting == 0
    answered = [i for i in identities if i in leader.replies]
    assert set(statuses(leader, answered)) == {Status.OVERLOADED, Status.NOT_LEADER}
    for server in cluster.servers.values():
        server.cut = False
    cluster.leader()
    cluster.pass_time(2.0)
    counts = {s.view().node_count for s in cluster.servers.values()}
    assert len(counts) == 1
    assert counts.pop() - 1 <= len(identities) - len(answered)  # none that was refused is there


def test_waiting_writes_are_bounded_in_bytes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "WAITING_WRITES_BYTES_MAX", 1_000)
    machines = Machines(1)
    leader = machines.lead(1)

    def is_taken(size: int) -> bool:
        return machines.write("CREATE ()".ljust(size)).id not in leader.take()

    assert is_taken(5_000)  # one alone is always taken
    assert not is_taken(10)
    machines.settle()
    assert [is_taken(600), is_taken(500), is_taken(400)] == [True, False, True]


def test_a_commit_gets_into_a_full_queue(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "WAITING_WRITES_BYTES_MAX", 100)
    cluster = LittleCluster()
    begun = cluster.submit(Begin)
    cluster.answer(begun)
    cluster.ask(Run, "CREATE (:N)", transaction=begun)
    identities = flood(cluster, 20)
    assert cluster.leader().replies[identities[-1]].status is Status.OVERLOADED
    assert cluster.ask(Commit, transaction=begun).status is Status.DONE


# --- A disk that fills up -------------------------------------------------------------------------


def test_a_nearly_full_disk_refuses_writes_and_serves_reads() -> None:
    cluster = LittleCluster()
    cluster.write("CREATE (:N)")
    leader = cluster.leader()
    for server in cluster.servers.values():
        server.disk.free = FULL
    cluster.pass_time(0.2)
    reply = cluster.write("CREATE (:N)")
    assert (reply.status, reply.head.decode()) == (Status.FAILED, MEMORY_POOL_OUT_OF_MEMORY)
    assert b"server %d, which leads, is nearly full: 1 MiB are free" % leader.id in reply.body
    assert b"Nothing was done" in reply.body
    assert cluster.ask(Autocommit, "MATCH (n) RETURN count(n)", rows=-1).status is Status.DONE
    assert "nearly full" in leader.machine.health
    index = leader.core.last_index
    cluster.pass_time(60.0)
    assert leader.leads and leader.core.last_index == index  # and grows no log by itself
    for server in cluster.servers.values():
        server.disk.free = limits.DISK_FREE_BYTES_MIN + 1  # not yet: it would come and go
    cluster.pass_time(0.2)
    assert cluster.write("CREATE (:N)").status is Status.FAILED
    for server in cluster.servers.values():
        server.disk.free = 1 << 40
    cluster.pass_time(2.0)  # less than an old word would count
    assert cluster.write("CREATE (:N)").status is Status.DONE
    assert leader.machine.health == ""


@pytest.mark.sampled(1)
@pytest.mark.parametrize("free_at_others", [1 << 40, limits.DISK_FREE_BYTES_MIN + 1])
def test_a_leader_whose_disk_is_nearly_full_hands_over(free_at_others) -> None:
    """One full disk must not stop the writes of all."""
    cluster = LittleCluster()
    cluster.write("CREATE (:N)")
    for server in followers(cluster):
        server.disk.free = free_at_others
    leader = cluster.leader()
    leader.disk.free = FULL
    cluster.pass_time(1.2)  # two looks at disks: a client tries again after a second
    assert cluster.leader() is not leader
    assert cluster.write("CREATE (:N)").status is Status.DONE
    term = cluster.leader().core.term
    cluster.pass_time(10.0)
    assert cluster.leader().core.term == term  # and it stays so


def test_servers_that_share_a_full_disk_hand_over_to_nobody() -> None:
    cluster = LittleCluster()
    cluster.write("CREATE (:N)")
    term = cluster.leader().core.term
    for server in cluster.servers.values():
        server.disk.free = FULL
    cluster.pass_time(10.0)
    assert cluster.leader().core.term == term


def test_servers_whose_disks_have_barely_recovered_do_not_hand_over_in_a_circle() -> None:
    cluster = LittleCluster()
    cluster.write("CREATE (:N)")
    for free in (FULL, limits.DISK_FREE_BYTES_MIN + 1):
        for server in cluster.servers.values():
            server.disk.free = free
        cluster.pass_time(1.0)
    cluster.leader().die()
    term = cluster.leader().core.term
    cluster.pass_time(5.0)
    assert cluster.leader().core.term == term
    assert cluster.write("CREATE (:N)").status is Status.DONE


def test_a_transaction_that_finds_the_disk_full_is_gone_and_its_outcome_can_be_asked() -> None:
    cluster = LittleCluster()
    begun = cluster.submit(Begin, idempotency_key=b"t")
    cluster.answer(begun)
    cluster.ask(Run, "CREATE (:N)", transaction=begun)
    leader = cluster.leader()
    leader.disk.free = FULL
    cluster.pass_time(0.2)
    assert cluster.ask(Commit, transaction=begun).status is Status.FAILED
    assert leader.machine.executor.transactions.find(GATEWAY, begun) is None
    assert cluster.ask(Settle, idempotency_key=b"t").status is Status.ABSENT


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("full", "refused"), [(1, False), (2, True)])
def test_full_disks_of_others_count_when_they_are_a_majority(full: int, refused: bool) -> None:
    cluster = LittleCluster()
    cluster.write("CREATE (:N)")
    for server in followers(cluster)[:full]:
        server.disk.free = FULL
    cluster.pass_time(3.0)
    reply = cluster.write("CREATE (:N)")
    assert reply.status is (Status.FAILED if refused else Status.DONE)
    if refused:
        assert b"each of the servers" in reply.body
    for server in cluster.servers.values():
        server.disk.free = 1 << 40
    cluster.pass_time(2.0)  # less than an old word would count
    assert cluster.write("CREATE (:N)").status is Status.DONE


@pytest.mark.parametrize("is_own_disk_full", [False, True])
def test_a_new_leader_refuses_writes_before_the_next_periodic_reports(is_own_disk_full) -> None:
    cluster = LittleCluster()
    cluster.write("CREATE (:N)")
    old, (new, other) = cluster.leader(), followers(cluster)
    for server in [old, other, new] if is_own_disk_full else [old, other]:
        server.disk.free = FULL
    old.machine.host.post(TransferLeadership(NOBODYS_TOKEN, among=(new.id,)))
    cluster.settle()
    assert new.leads
    reply = cluster.write("CREATE (:N)")
    assert reply.status is Status.FAILED
    assert b"is nearly full" in reply.body


def test_a_log_that_cannot_be_written_ends_the_process_and_loses_nothing() -> None:
    cluster = LittleCluster()
    done = 0
    victim = cluster.leader()
    for number in range(60):
        if number == 20:
            victim.disk.fail_at = len(victim.disk.log) + 3
        identity = cluster.submit(Autocommit, "CREATE (:N)")
        cluster.pass_time(0.3)
        replies = [s.replies[identity] for s in cluster.servers.values() if identity in s.replies]
        done += any(reply.status is Status.DONE for reply in replies)
    assert isinstance(victim.ended, DiskFailure)
    assert done >= 55
    victim.disk.fail_at = -1
    victim.disk = victim.disk.crash(unsynced_bytes_kept=7)
    victim.start()
    cluster.pass_time(3.0)
    assert len({digest(s.view()) for s in cluster.servers.values()}) == 1
    assert cluster.leader().view().node_count >= done


def test_every_write_of_the_log_may_be_the_one_that_fails() -> None:
    for fail_at in range(0, 24, 2):
        cluster = LittleCluster()
        victim = followers(cluster)[0]
        victim.disk.fail_at = len(victim.disk.log) + fail_at
        acknowledged = [cluster.write("CREATE (:N)").status for _ in range(6)]
        assert acknowledged == [Status.DONE] * 6
        victim.disk.fail_at = -1
        if victim.alive:
            continue
        victim.disk = victim.disk.crash()
        victim.start()
        cluster.pass_time(3.0)
        assert victim.view().node_count == 6


def test_free_bytes_of_a_real_disk(tmp_path: Any) -> None:
    (tmp_path / "data").mkdir()
    disk = FileDisk(tmp_path / "data")
    assert disk.free_bytes() > 0
    (tmp_path / "data").rmdir()
    with pytest.raises(DiskFailure, match="cannot read the free space"):
        disk.free_bytes()


# --- A disk that stalls ---------------------------------------------------------------------------


def test_a_leader_whose_disk_stalls_steps_down_and_comes_back_as_a_follower() -> None:
    cluster = LittleCluster()
    cluster.write("CREATE (:N)")
    leader = cluster.leader()
    leader.inbox.log.is_taken = True
    leader.assembly.health.disk.begin()  # as the step does that is now blocked
    identity = cluster.submit(Autocommit, "CREATE (:M)")
    assert cluster.pass_time(4.0, lambda: leader.core.role is not Role.LEADER)
    other = cluster.leader()
    assert other is not leader
    assert cluster.write("CREATE (:N)").status is Status.DONE
    leader.inbox.log.is_taken = False
    cluster.pass_time(3.0)
    assert leader.alive
    assert len({digest(s.view()) for s in cluster.servers.values()}) == 1
    # The followers had that write; whoever asks is told that it was committed.
    asked = cluster.ask(Outcome, write=identity)
    assert asked.status is Status.DONE


# --- Replication that takes too long --------------------------------------------------------------


def test_when_replication_timeout_passes_the_waiting_go_on_waiting_and_new_writes_are_refused() -> (
    None
):
    """As in the original. Followers that hear heartbeats and cannot write hold everything up."""
    cluster = LittleCluster(replication_timeout_ms=2_000)
    cluster.write("CREATE (:N)")
    leader = cluster.leader()
    stalled = [server.inbox.log for server in followers(cluster)]
    for lane in stalled:
        lane.is_taken = True
    first = cluster.submit(Autocommit, "CREATE (:First)")
    cluster.pass_time(1.0)
    second = cluster.submit(Autocommit, "CREATE (:Second)")
    cluster.pass_time(2.0)
    assert leader.leads
    assert first not in leader.replies  # it may be committed yet: it is not called undone
    assert leader.replies[second].status is Status.OVERLOADED  # it was never executed
    third = cluster.submit(Autocommit, "CREATE (:Third)")
    cluster.pass_time(1.0)
    assert leader.replies[third].status is Status.OVERLOADED
    for lane in stalled:
        lane.is_taken = False
    assert cluster.answer(first).status is Status.DONE
    assert cluster.write("CREATE (:Fourth)").status is Status.DONE
    assert leader.view().node_count == 3


def test_a_majority_that_is_lost_leaves_the_outcome_open() -> None:
    """The leader steps down and says nothing of what it had proposed; the next leader knows."""
    cluster = LittleCluster(replication_timeout_ms=2_000)
    cluster.write("CREATE (:N)")
    leader = cluster.leader()
    others = followers(cluster)
    for server in others:
        server.cut = True
    identity = cluster.submit(Autocommit, "CREATE (:Open)", idempotency_key=b"open")
    cluster.pass_time(10.0)
    assert not leader.leads and identity not in leader.replies
    leader.cut = True
    for server in others:
        server.cut = False
    asked: Reply = cluster.ask(Outcome, write=identity)
    assert asked.status is Status.ABSENT  # final: the others never had it
    assert cluster.ask(Settle, idempotency_key=b"open").status is Status.ABSENT
    leader.cut = False
    cluster.pass_time(3.0)
    assert len({digest(s.view()) for s in cluster.servers.values()}) == 1


def test_a_snapshot_that_would_not_fit_is_put_off_and_the_process_lives() -> None:
    cluster = LittleCluster(log_size_snapshot_threshold=10)
    leader = cluster.leader()
    leader.disk.free = limits.DISK_FREE_BYTES_MIN // 2 - 1
    leader.machine.room.look = (
        lambda with_memory: []
    )  # writes go on all the same, to have something to save
    for _ in range(30):
        cluster.write("CREATE (:N)")
    assert leader.alive and leader.assembly.snapshots.newest() is None
    leader.disk.free = 1 << 40
    cluster.write("CREATE (:N)")
    assert leader.assembly.snapshots.newest() is not None


def test_the_inbox_is_bounded_for_peers_and_for_nobody_else(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(limits, "INBOX_MESSAGES_MAX", 5)
    monkeypatch.setattr(limits, "INBOX_BYTES_MAX", 100)
    inbox = Mailbox(lambda: None)
    for _ in range(9):
        inbox.deliver(b"x")
    inbox.post(Tick(1))
    assert len(inbox.take_events()) == 6
    for _ in range(4):
        inbox.deliver(b"x" * 60)
    assert len(inbox.take_events()) == 2  # beyond the bound by less than one message
    inbox.deliver(b"x")
    assert len(inbox.take_events()) == 1


def test_a_lane_whose_steps_all_lose_the_loop_starves_no_lane_behind_it() -> None:
    server, served = LittleCluster(1).leader(), []
    mailbox = server.assembly.mailbox

    def run_step(lane, finish) -> bool:
        lane.run(finish)
        return lane is not mailbox.machine  # it ends just after a spare thread was called

    mailbox.statements.submit(lambda: served.append("read"))
    for _ in range(2):
        mailbox.machine.submit(lambda: served.append("write"))
        assert not server.assembly.turn(run_step)
    assert served == ["write", "read", "write"]
