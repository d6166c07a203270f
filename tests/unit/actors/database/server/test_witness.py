"""Two servers with the graph and a witness: each of the three can be lost, and no write with it."""

from itertools import chain, permutations

import pytest
from little_cluster import GATEWAY, LittleCluster, Server

from rayft.actors.base.errors import Restart
from rayft.actors.base.pace import Pace
from rayft.actors.database.rpc.dialects import DIALECTS
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import Administer
from rayft.actors.database.server import threads
from rayft.actors.database.state_machine.events import NOBODYS_TOKEN
from rayft.actors.database.state_machine.without_graph.log_only import SnapshotFetch
from rayft.actors.raft.messages import TransferLeadership
from rayft.bolt.limits import RESULTS
from rayft.bolt.messages import Record
from rayft.bolt.packstream import unpack
from rayft.bolt.records import decode_messages
from tests.support.make_request import Autocommit, make_request

pytestmark = pytest.mark.extended(needs="whole servers")


def add_witness(cluster: LittleCluster) -> Server:
    """Server 3 comes as any server does, and learns from the leader that it is to be a witness."""
    witness = cluster.join()
    request = cluster.submit(Administer, "ADD SERVER 3 AT '10.0.0.3:7000' AS WITNESS")
    assert cluster.pass_time(5, lambda: isinstance(witness.ended, Restart))
    witness.start()
    assert cluster.answer(request).status is Status.DONE
    assert cluster.pass_time(5, lambda: 3 in cluster.leader().core.membership.voters)
    return witness


def two_and_a_witness(**settings: int) -> LittleCluster:
    cluster = LittleCluster(2, **settings)
    cluster.write("CREATE (:N)")
    add_witness(cluster)
    return cluster


def count(cluster: LittleCluster) -> int:
    reply = cluster.ask(
        Autocommit, "MATCH (n:N) RETURN count(n)", read_only=True, linearizable=True
    )
    assert reply.status is Status.DONE, reply
    messages = decode_messages(reply.body, DIALECTS[0])
    return next(message.values[0] for message in messages if isinstance(message, Record))


def rows(cluster: LittleCluster) -> dict[int, dict[str, object]]:
    reply = cluster.ask(Administer, "SHOW SERVERS")
    (columns, found), _ = unpack(reply.body, 0, RESULTS)
    return {row[0]: dict(zip(columns, row, strict=True)) for row in found}


def administer(cluster: LittleCluster, statement: str) -> Reply:
    return cluster.ask(Administer, statement, seconds=60)


def test_a_distant_witness_asks_for_several_chunks_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(threads, "SNAPSHOT_PIECE_BYTES", 500)
    monkeypatch.setattr(Pace, "note", lambda pace, _: setattr(pace, "scale", 4))
    asked: list[range] = []
    ask_for = SnapshotFetch._ask_for

    def spy(fetch: SnapshotFetch, leader: int, offsets: range, now: float) -> None:
        asked.append(offsets)
        ask_for(fetch, leader, offsets, now)

    monkeypatch.setattr(SnapshotFetch, "_ask_for", spy)
    cluster = two_and_a_witness(log_size_snapshot_threshold=10)
    witness = cluster.servers[3]
    while not witness.core.log.snapshot.index:
        cluster.write("UNWIND range(1, 50) AS i CREATE (:N {id: randomUUID()})")
        cluster.pass_time(0.5)
        assert cluster.leader().core.last_index < 60
    assert max(map(len, asked)) == 4


def test_it_votes_and_has_no_graph() -> None:
    cluster = two_and_a_witness()
    cluster.write("CREATE (:N)")
    witness = cluster.servers[3]
    assert cluster.pass_time(
        5, lambda: witness.core.applied_index == cluster.leader().core.applied_index
    )
    assert witness.view().node_count == 0
    assert rows(cluster)[3]["role"] == "witness"
    assert cluster.leader().assembly.administrator.readers == (1, 2)
    request = make_request(Autocommit, id=1 << 20, query="RETURN 1", read_only=True)
    witness.assembly.dispatcher.submit(GATEWAY, [request])
    assert cluster.answer(request.id).status is Status.NOT_LEADER


def test_a_new_leader_learns_at_once_that_the_witness_has_no_room() -> None:
    cluster = two_and_a_witness()
    old = cluster.leader()
    new = cluster.servers[3 - old.id]
    for server in old, cluster.servers[3]:
        server.disk.free = 1 << 20
    old.machine.host.post(TransferLeadership(NOBODYS_TOKEN, among=(new.id,)))
    cluster.settle()
    assert new.leads
    assert b"is nearly full" in cluster.write("CREATE (:N)").body


def test_each_server_is_lost_in_turn() -> None:
    """The next one dies as soon as the one before has returned: who returns may lack entries that
    were committed without it. Some are only in the witness's snapshot."""
    cluster = two_and_a_witness(log_size_snapshot_threshold=5)
    written = 1
    for lost in chain.from_iterable(permutations((1, 2, 3))):
        if not cluster.servers[lost].alive:
            continue
        before = [server for server in cluster.servers.values() if not server.alive]
        cluster.servers[lost].die()
        for server in before:
            server.start()
        for _ in range(12):
            assert cluster.write("CREATE (:N)").status is Status.DONE
            written += 1
        assert count(cluster) == written


def test_it_brings_a_server_up_to_date_and_hands_over(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = two_and_a_witness()
    leaders: list[int] = []
    monkeypatch.setattr(cluster, "announced", lambda _, term, leader, role: leaders.append(leader))
    first = cluster.leader()
    (second,) = [s for s in cluster.servers.values() if s.id not in (3, first.id)]
    second.die()
    cluster.write("CREATE (:N)")
    first.die()
    second.start()
    leaders.clear()
    assert cluster.leader() is second
    assert list(dict.fromkeys(filter(None, leaders))) == [3, second.id]
    assert count(cluster) == 2


def test_its_log_does_not_grow_for_ever() -> None:
    cluster = two_and_a_witness(log_size_snapshot_threshold=20)
    witness = cluster.servers[3]
    for _ in range(80):
        cluster.write("CREATE (:N {text: 'some text that makes the log as long as the graph'})")
    cluster.pass_time(5)
    assert len(witness.assembly.snapshots.names()) == 1
    assert witness.core.last_index - witness.core.log.first_index < 60
    witness.die()
    witness.start()
    assert witness.core.log.snapshot.index > 40


@pytest.mark.parametrize(
    ("statement", "text"),
    [
        ("SET SERVER 3 TO LEADER", "witness"),
        ("DEMOTE SERVER 3", "witness"),
        ("ADD SERVER 4 AT '10.0.0.4:7000' AS WITNESS", "REPLACE SERVER 3 BY 4"),
    ],
)
def test_what_it_cannot_do_is_refused(statement: str, text: str) -> None:
    cluster = two_and_a_witness()
    other = cluster.join()
    other.directory.set_witness(True)
    other.die()
    other.start()
    reply = administer(cluster, statement)
    assert reply.status is Status.FAILED
    assert text in reply.body.decode()
