"""A server whose graph is not that of the others finds out, stops, and comes back with theirs.

Whole servers in one thread (``little_cluster.py``). One's memory is made to differ under its feet;
then the majority's word goes through the log.
"""

from typing import Any

import numpy as np
import pytest
from little_cluster import LittleCluster, Server

from rayft.actors.base.errors import DirectoryRefused, Diverged, Restart
from rayft.actors.base.throttle import Throttle
from rayft.actors.database.databases.changes import CreateDatabase, encode_change
from rayft.actors.database.rpc.peer_messages import DigestFound
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import Administer, ChangeDatabases
from rayft.actors.database.state_machine.divergence import DigestWatch, Divergence
from rayft.actors.database.state_machine.log_commands import DigestAgreed
from rayft.actors.database.state_machine.without_graph import quarantine
from rayft.actors.database.storage.snapshots import mark_of
from rayft.bolt.limits import RESULTS
from rayft.bolt.packstream import unpack
from rayft.graph.storage.digest import digest
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.values.nested.float_lists import FloatLists
from rayft.graph.values.vector import Vector
from tests.support.make_request import Autocommit, make_request

pytestmark = pytest.mark.extended(needs="whole servers")

SETTINGS = {"digest_entries": 10, "digest_seconds": 1.0}


def cluster_with_data(size: int = 3, **settings: Any) -> LittleCluster:
    cluster = LittleCluster(size, **{**SETTINGS, **settings})
    for number in range(12):
        assert cluster.write(f"CREATE (:N {{x: {number}}})").status is Status.DONE
    return cluster


def corrupt(server: Server, value: int = 99, name: str = "neo4j") -> None:
    """Write past the log into the graph that the server has in memory."""
    write_set = WriteSet()
    write_set.set_node_property([3], "x", Vector.from_values([value]))
    database = server.machine.replica.databases.named(name)
    database.head.apply(write_set)
    database._view = None


def compared(cluster: LittleCluster) -> list[int]:
    return [s.machine.watch.compared for s in cluster.servers.values()]


def write_until(cluster: LittleCluster, what: Any, seconds: float = 30.0) -> bool:
    end = cluster.now + seconds
    while cluster.now < end:
        if what():
            return True
        cluster.write("CREATE (:M)")
        cluster.pass_time(0.2)
    return bool(what())


def heal(cluster: LittleCluster, server: Server) -> None:
    """Start it whenever it ends, until it serves again."""

    def ordinary() -> bool:
        if not server.alive:
            server.start()
        return server.assembly.case is None

    assert write_until(cluster, ordinary)


def assert_equal(cluster: LittleCluster) -> None:
    cluster.write("CREATE (:Last)")
    cluster.pass_time(1.0)
    alive = [s for s in cluster.servers.values() if s.alive]
    assert len({s.machine.replica.applied_index for s in alive}) == 1
    assert len({digest(s.view()) for s in alive}) == 1
    assert len({s.machine.replica.outcomes.encode() for s in alive}) == 1


# --- Finding out ----------------------------------------------------------------------------------


def test_equal_servers_agree_again_and_again() -> None:
    cluster = cluster_with_data()
    assert write_until(cluster, lambda: min(compared(cluster)) >= 3)
    assert all(s.alive and s.machine.health == "" for s in cluster.servers.values())


@pytest.mark.slow
def test_an_idle_cluster_compares_nothing() -> None:
    cluster = cluster_with_data()
    cluster.pass_time(5.0)
    index, before = cluster.leader().core.last_index, compared(cluster)
    cluster.pass_time(60.0)
    assert cluster.leader().core.last_index == index
    assert compared(cluster) == before


@pytest.mark.sampled(1)
@pytest.mark.parametrize("which", ["follower", "leader"])
def test_the_one_that_differs_stops_and_comes_back_with_the_others_state(which: str) -> None:
    cluster = cluster_with_data()
    leader = cluster.leader()
    followers = [s for s in cluster.servers.values() if s is not leader]
    victim = leader if which == "leader" else followers[0]
    corrupt(victim)
    term, files = victim.core.term, dict(victim.disk.files)
    assert write_until(cluster, lambda: not victim.alive)
    assert isinstance(victim.ended, Diverged)
    assert "digest" in str(victim.ended)
    others = [s for s in cluster.servers.values() if s is not victim]
    assert all(s.alive for s in others)

    victim.start()
    assert victim.assembly.case is not None
    assert victim.machine.health.startswith("diverged")
    assert victim.core.term >= term  # it kept its term, its vote and its log
    if which == "leader":
        assert cluster.leader() is not victim
    heal(cluster, victim)
    assert victim.machine.health == ""
    assert_equal(cluster)
    kept = {p for p in victim.disk.files if p.startswith("diverged-")}
    assert len(kept) == sum(p.startswith("snapshots/") for p in files)
    for server in cluster.servers.values():  # and is a full member again
        if server is not victim and not server.leads:
            server.die()
            break
    assert cluster.write("CREATE (:Two)").status is Status.DONE


def test_a_difference_in_an_idle_database_is_found_and_repaired() -> None:
    cluster = cluster_with_data()
    cluster.ask(ChangeDatabases, change=encode_change(CreateDatabase("other")))
    cluster.write("UNWIND range(0, 5) AS x CREATE ({x: x})", database="other")
    assert write_until(cluster, lambda: min(compared(cluster)) >= 2)
    victim = next(s for s in cluster.servers.values() if not s.leads)
    corrupt(victim, name="other")
    assert write_until(cluster, lambda: not victim.alive)
    assert isinstance(victim.ended, Diverged)
    heal(cluster, victim)
    roots = [s.machine.replica.databases.named("other").view() for s in cluster.servers.values()]
    assert len(set(map(digest, roots))) == 1


def test_snapshots_are_set_aside_and_nothing_is_deleted() -> None:
    cluster = cluster_with_data(log_size_snapshot_threshold=20)
    assert write_until(
        cluster, lambda: all(s.assembly.snapshots.newest() for s in cluster.servers.values())
    )
    leader = cluster.leader()
    victim = next(s for s in cluster.servers.values() if s is not leader)
    corrupt(victim)
    assert write_until(cluster, lambda: not victim.alive)
    snapshots = {p: d for p, d in victim.disk.files.items() if p.startswith("snapshots/")}
    assert snapshots
    victim.start()
    folder = victim.assembly.case.folder
    for path, data in snapshots.items():
        assert victim.disk.files[path.replace("snapshots", folder)] == data
        assert path not in victim.disk.files
    heal(cluster, victim)
    assert_equal(cluster)


def test_what_cannot_be_applied_is_divergence_too() -> None:
    cluster = cluster_with_data()
    leader = cluster.leader()
    victim = next(s for s in cluster.servers.values() if s is not leader)
    write_set = WriteSet()
    write_set.create_nodes([12], (), {})  # the id that the leader gives next
    victim.machine.replica.database.head.apply(write_set)
    victim.machine.replica.database._view = None
    assert cluster.write("CREATE (:N)").status is Status.DONE
    cluster.pass_time(1.0)
    assert isinstance(victim.ended, Diverged)
    assert "cannot be applied" in str(victim.ended)
    heal(cluster, victim)
    assert_equal(cluster)


def test_a_server_that_was_away_compares_when_it_gets_there() -> None:
    cluster = cluster_with_data()
    leader = cluster.leader()
    victim = next(s for s in cluster.servers.values() if s is not leader)
    corrupt(victim)
    victim.cut = True
    assert write_until(cluster, lambda: leader.machine.watch.compared >= 2)
    assert victim.alive
    victim.cut = False
    cluster.pass_time(3.0)
    assert isinstance(victim.ended, Diverged)


def test_without_a_majority_nobody_stops_and_it_is_said() -> None:
    cluster = cluster_with_data()
    for server in cluster.servers.values():
        corrupt(server, 100 + server.id)
    leader = cluster.leader()
    assert write_until(cluster, lambda: leader.machine.health != "")
    assert "no majority agrees" in leader.machine.health
    assert all(s.alive for s in cluster.servers.values())


def test_two_servers_that_differ_go_on() -> None:
    cluster = cluster_with_data(2)
    corrupt(cluster.servers[1])
    leader = cluster.leader()
    assert write_until(cluster, lambda: leader.machine.health != "")
    assert all(s.alive for s in cluster.servers.values())


def test_one_server_alone_has_nothing_to_compare() -> None:
    cluster = cluster_with_data(1)
    for _ in range(30):
        cluster.write("CREATE (:M)")
        cluster.pass_time(0.5)
    assert compared(cluster) == [0]


# --- Apart ----------------------------------------------------------------------------------------


def quarantined() -> tuple[LittleCluster, Server]:
    cluster = cluster_with_data()
    leader = cluster.leader()
    victim = next(s for s in cluster.servers.values() if s is not leader)
    corrupt(victim)
    assert write_until(cluster, lambda: not victim.alive)
    return cluster, victim


def test_apart_it_serves_nobody_votes_and_does_not_stand() -> None:
    cluster, victim = quarantined()
    cluster.leader().cut = True
    victim.start()
    (other,) = (s for s in cluster.servers.values() if s is not victim and not s.cut)
    cluster.pass_time(30.0, lambda: other.leads)
    assert other.leads  # by the vote of the one that stays apart
    other.cut = True
    reply = _local_read(cluster, victim)
    assert reply.status is Status.NOT_LEADER
    cluster.pass_time(20.0)
    assert victim.core.term == other.core.term  # it never stood


def _local_read(cluster: LittleCluster, server: Server) -> Any:

    server.assembly.dispatcher.submit(
        7, [make_request(Autocommit, id=9_999, read_only=True, query="MATCH (n) RETURN count(n)")]
    )
    cluster.settle()
    return server.replies[9_999]


def test_its_acknowledgements_still_count() -> None:
    cluster, victim = quarantined()
    victim.start()
    cluster.settle()
    for server in cluster.servers.values():
        if server is not victim and not server.leads:
            server.cut = True
    assert cluster.write("CREATE (:ByTwo)").status is Status.DONE


def test_a_crash_at_any_moment_of_the_way_back_only_repeats_it() -> None:
    cluster, victim = quarantined()
    for crash_at in range(0, 40, 3):
        victim.disk.fail_at = len(victim.disk.log) + crash_at
        for _ in range(4):
            try:
                if not victim.alive:
                    victim.start()
            except Exception:
                continue
            finally:
                victim.disk.fail_at = -1
            cluster.pass_time(0.5)
        if victim.alive and victim.assembly.case is None:
            break
    heal_or_done = write_until(
        cluster,
        lambda: (victim.alive or victim.start()) and victim.assembly.case is None,
    )
    assert heal_or_done
    assert_equal(cluster)


def test_a_damaged_image_is_asked_for_again(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster, victim = quarantined()
    send = Server.send
    spoilt: list[int] = []

    def spoil(server: Server, peer: int, data: bytes, traffic: object) -> None:
        mark = data.find(b"\xd3")
        if mark >= 0 and peer == victim.id and len(data) > 500 and not spoilt:
            spoilt.append(peer)
            data = data[:400] + bytes([data[400] ^ 1]) + data[401:]
        send(server, peer, data, traffic)

    monkeypatch.setattr(Server, "send", spoil)
    victim.start()
    heal(cluster, victim)
    assert spoilt
    assert_equal(cluster)


def test_what_diverges_again_and_again_returns_with_bounded_files(monkeypatch) -> None:
    monkeypatch.setattr(quarantine, "CASES_KEPT", 1)
    cluster, victim = quarantined()
    heal(cluster, victim)
    assert not quarantine.repetition_text(victim.disk)
    for _ in range(3):
        (newest,) = victim.assembly.snapshots.names()
        corrupt(victim)
        assert write_until(cluster, lambda: not victim.alive)
        heal(cluster, victim)
        assert [n for n in victim.disk.names("diverged-latest") if n.endswith(newest[-5:])] == [
            newest
        ]
    assert "test its memory and disk" in quarantine.repetition_text(victim.disk)
    assert_equal(cluster)


# --- A damaged snapshot without a spare -----------------------------------------------------------


def with_snapshots(size: int = 3) -> tuple[LittleCluster, Server, str]:
    cluster = cluster_with_data(size, log_size_snapshot_threshold=20)
    assert write_until(
        cluster, lambda: all(s.assembly.snapshots.newest() for s in cluster.servers.values())
    )
    leader = cluster.leader()
    victim = next((s for s in cluster.servers.values() if s is not leader), leader)
    victim.die()
    for path in [path for path in victim.disk.files if path.endswith(".spare")]:
        victim.disk.remove(path)
    return cluster, victim, f"snapshots/{victim.assembly.snapshots.newest()}"


def test_a_snapshot_with_a_damaged_body_is_replaced_by_another_servers() -> None:
    cluster, victim, path = with_snapshots()
    data = victim.disk.files[path]
    victim.disk.overwrite(path, data[:-40] + bytes([data[-40] ^ 1]) + data[-39:])
    victim.start()
    assert "is damaged" in victim.machine.health
    heal(cluster, victim)
    assert_equal(cluster)


def test_a_snapshot_with_a_damaged_head_is_refused() -> None:
    """Which members it stands for is not known: neither is who may be believed."""
    _, victim, path = with_snapshots()
    data = victim.disk.files[path]
    victim.disk.overwrite(path, data[:30] + b"x" + data[31:])
    with pytest.raises(DirectoryRefused, match="header has a wrong checksum"):
        victim.start()


def test_a_server_alone_refuses_a_damaged_snapshot() -> None:
    _, victim, path = with_snapshots(1)
    data = victim.disk.files[path]
    victim.disk.overwrite(path, data[:-40] + bytes([data[-40] ^ 1]) + data[-39:])
    with pytest.raises(DirectoryRefused, match="damaged"):
        victim.start()
    assert path in victim.disk.files


# --- The watch alone ------------------------------------------------------------------------------


class Watch:
    def __init__(self, server_id: int = 1) -> None:
        self.now = 100.0
        self.tasks: list[Any] = []
        self.watch = DigestWatch(
            server_id, run=self.tasks.append, clock=lambda: self.now, entries=10, seconds=1.0
        )

    def take(self, index: int, root: Root) -> bytes:
        self.watch.asked(index, root)
        while self.tasks:
            self.tasks.pop(0)()
        return digest(root)


@pytest.mark.parametrize(("took", "interval"), [(0.0, 1.0), (3.0, 10.0), (30.0, 60.0)])
def test_a_costly_digest_is_taken_less_often(
    took: float, interval: float, monkeypatch: pytest.MonkeyPatch
) -> None:
    bench = Watch()
    began = bench.now

    def slowly(root: Root, *_: object) -> bytes:
        bench.now += took
        return digest(root)

    monkeypatch.setattr("rayft.actors.database.state_machine.divergence.quick_digest", slowly)
    bench.watch.agreed(DigestAgreed(20, bench.take(20, Root.empty())), 21)
    bench.now = began + interval - 0.1
    assert not bench.watch.due(100)
    bench.now = began + interval + 0.1
    assert bench.watch.due(100)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("tick", "is_urgent", "slept", "pause_counts"),
    [
        pytest.param(0.0005, False, 0, [0], id="a cheap one"),
        pytest.param(1, False, 0, range(9, 20), id="a costly one, also within a chunk"),
        pytest.param(1, True, 0, [0], id="an urgent one"),
        pytest.param(1, False, 100, [3], id="pauses have a limit"),
    ],
)
def test_a_digest_leaves_time_for_queries(tick, is_urgent, slept, pause_counts):
    root, write_set, pauses, ticks = Root.empty(), WriteSet(), [], []
    write_set.create_nodes(np.arange(4_000), (), {"v": FloatLists(np.ones((4_000, 768), "f4"))})
    root.apply(write_set)

    def clock():
        ticks.append(tick)
        return 100 + sum(ticks) + slept * len(pauses)

    throttle = Throttle(clock, pauses.append, lambda: is_urgent)
    watch = DigestWatch(1, run=lambda task: task(), clock=clock, new_throttle=lambda: throttle)
    watch.asked(20, root)
    assert len(pauses) in pause_counts
    assert watch.report().digest == digest(root)


@pytest.mark.parametrize(("mib", "interval"), [(1, 1.0), (320, 10.0), (10_000, 60.0)])
def test_the_first_digest_of_much_data_comes_later(mib: int, interval: float) -> None:
    bench = Watch()
    bench.watch.started_with(mib * 2**20)
    bench.now += interval - 0.1
    assert not bench.watch.due(100)
    bench.now += 0.2
    assert bench.watch.due(100)


def test_a_digest_waits_for_the_end_of_bulk_writes_but_not_for_ever() -> None:
    bench = Watch()
    began = bench.now
    for seconds, entry_bytes, is_due in [
        (5.0, 1_000, True),
        (6.0, 256 * 1024, False),
        (6.9, 1_000, False),
        (7.1, 1_000, True),
        (59.0, 256 * 1024, False),
        (61.0, 256 * 1024, True),
    ]:
        bench.now = began + seconds
        bench.watch.applying(entry_bytes)
        assert bench.watch.due(100) == is_due, seconds


def test_a_majority_of_the_voters_decides_and_nobody_else() -> None:
    bench = Watch()
    own = bench.take(20, Root.empty())
    other = b"x" * 16
    assert bench.watch.decision((1, 2, 3)) is None
    bench.watch.reported(9, DigestFound(20, own))  # no voter
    assert bench.watch.decision((1, 2, 3)) is None
    bench.watch.reported(2, DigestFound(20, other))
    assert bench.watch.decision((1, 2, 3)) is None
    bench.watch.reported(3, DigestFound(20, other))
    assert bench.watch.decision((1, 2, 3)) == DigestAgreed(20, other)
    assert bench.watch.decision((1, 2, 3)) is None  # said once; again after a while
    bench.now += 10.0
    assert bench.watch.decision((1, 2, 3)) == DigestAgreed(20, other)


def test_a_decision_may_come_before_the_own_digest() -> None:
    bench = Watch()
    bench.watch.asked(20, Root.empty())
    bench.watch.agreed(DigestAgreed(20, b"x" * 16), 22)
    assert bench.watch.divergence() is None
    bench.tasks.pop()()
    divergence = bench.watch.divergence()
    assert divergence is not None and (divergence.index, divergence.since) == (20, 22)
    assert bench.watch.divergence() is None


def test_roots_that_wait_are_overtaken_by_newer_ones() -> None:
    bench = Watch()
    for index in (10, 20, 30):
        bench.watch.asked(index, Root.empty())
    assert len(bench.tasks) == 1
    bench.tasks.pop()()
    assert set(bench.watch._own_digests) == {30}


def test_after_a_snapshot_nothing_found_before_counts() -> None:
    bench = Watch()
    bench.take(20, Root.empty())
    bench.watch.reset()
    bench.watch.agreed(DigestAgreed(20, b"x" * 16), 22)
    assert bench.watch.divergence() is None
    assert bench.watch.report() is None


def test_when_the_next_comparison_is_due() -> None:
    bench = Watch()
    bench.now += 0.5
    assert not bench.watch.due(50)  # entries enough, but not the time
    bench.now += 1.0
    assert bench.watch.due(50) and not bench.watch.due(9)
    found = bench.take(50, Root.empty())
    bench.now += 2.0
    assert not bench.watch.due(80)  # the last one is open
    bench.watch.agreed(DigestAgreed(50, found), 52)
    assert bench.watch.due(80)


def test_a_comparison_is_not_abandoned_while_the_leader_computes_its_digest() -> None:
    bench = Watch()
    bench.watch.asked(20, Root.empty())
    bench.now += 200.0
    assert not bench.watch.due(80)
    bench.tasks.pop()()
    assert bench.watch.due(80)


def test_restart_is_not_divergence() -> None:
    assert not issubclass(Restart, Diverged)


def test_show_servers_notes_a_silent_gateway_for_a_while() -> None:
    def notes() -> list[str]:
        (fields, rows), _ = unpack(cluster.ask(Administer, "SHOW SERVERS").body, 0, RESULTS)
        return [row[fields.index("note")] for row in rows]

    cluster = LittleCluster(3)
    cluster.leader()
    cluster.pass_time(3.0)
    for server in cluster.servers.values():
        server.assembly.record_silent_gateway(f"gateway {server.id}")
    cluster.pass_time(1.0)
    assert notes() == [f"gateway {number} does not answer" for number in (1, 2, 3)]
    cluster.pass_time(10.0)
    assert notes() == ["", "", ""]


def test_show_servers_tells_what_is_the_matter() -> None:
    cluster, victim = quarantined()
    leader = cluster.leader()
    # It stays as it is.
    leader.assembly.machine.host.send_snapshot_piece = lambda peer, wanted: None
    victim.start()
    cluster.pass_time(3.0)
    assert "diverged" in leader.machine.unhealthy()[victim.id][0].text
    other = next(s for s in cluster.servers.values() if s is not victim and s is not leader)
    other.disk.free = 1 << 20
    cluster.pass_time(3.0)
    assert "nearly full" in leader.machine.unhealthy()[other.id][0].text
    reply = cluster.ask(Administer, "SHOW SERVERS")
    (fields, rows), _ = unpack(reply.body, 0, RESULTS)
    notes = {row[fields.index("id")]: row[fields.index("note")] for row in rows}
    assert "diverged" in notes[victim.id] and "nearly full" in notes[other.id]
    other.disk.free = 1 << 40
    victim.die()
    cluster.pass_time(10.0)
    assert leader.machine.unhealthy() == {}


def test_a_snapshot_that_raft_sends_meanwhile_does_as_well() -> None:
    """While it was away the others have cut their logs: it is behind like any other server."""
    cluster = cluster_with_data(log_size_snapshot_threshold=20)
    leader = cluster.leader()
    victim = next(s for s in cluster.servers.values() if s is not leader)
    corrupt(victim)
    assert write_until(cluster, lambda: not victim.alive)
    last = victim.core.last_index
    assert write_until(cluster, lambda: leader.core.status().first_index > last + 1)
    leader.assembly.machine.host.send_snapshot_piece = lambda peer, wanted: None
    victim.start()
    heal(cluster, victim)
    assert_equal(cluster)


def test_an_image_must_reach_the_log_that_is_there() -> None:
    """The own digest came late: a snapshot was taken, and the log cut, past the decision."""
    cluster = cluster_with_data(log_size_snapshot_threshold=20)
    leader = cluster.leader()
    victim = next(s for s in cluster.servers.values() if s is not leader)
    assert write_until(cluster, lambda: leader.assembly.snapshots.newest() is not None)
    decision = mark_of(leader.assembly.snapshots.newest())[0]
    leader.assembly.machine_thread._compaction._due = 1 << 40  # no snapshot unless it is asked for
    assert write_until(cluster, lambda: victim.core.status().first_index > decision + 5)
    corrupt(victim)
    late = Divergence(decision, decision, "its digest came late")
    victim.machine.watch.divergence = lambda: late
    cluster.pass_time(1.0)
    assert not victim.alive
    victim.start()
    assert victim.assembly.case.base_index > decision
    heal(cluster, victim)
    assert_equal(cluster)
