"""Whole servers that are sent a graph as blocks, which their checkpoints store as they come."""

from collections.abc import Callable
from typing import Any

import pytest
from little_cluster import LittleCluster

from rayft.actors.base import limits
from rayft.actors.base.pace import Pace
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import Restore
from rayft.actors.database.state_machine.restoring import restore_parts, restorer
from rayft.actors.database.storage.backup_file import LogPlace, write_graph
from rayft.actors.database.storage.packed_blocks import BlockPacker
from rayft.backup import upload
from rayft.backup.files import BackupRefused
from rayft.backup.saved import GraphInFile
from rayft.backup.upload import Uploader
from rayft.bolt.limits import RESULTS
from rayft.bolt.packstream import unpack
from rayft.graph.storage.digest import digest
from rayft.graph.storage.store import Root
from tests.support.fake_handles import answering

pytestmark = pytest.mark.extended(needs="whole servers")


@pytest.fixture(scope="module")
def graph() -> Root:
    source = LittleCluster(1)
    source.write("CREATE INDEX FOR (n:A) ON (n.x)")
    source.write("UNWIND range(1, 4500) AS x CREATE (:A {x: x, id: randomUUID()})-[:R]->()")
    return source.leader().view()


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> LittleCluster:
    monkeypatch.setattr(limits, "RESTORE_PART_BYTES_MAX", 30_000)
    monkeypatch.setattr(limits, "RESTORE_PARTS_JOINED_MAX", 1)  # so that parts can be counted
    monkeypatch.setattr(restore_parts, "CHECKPOINT_BYTES", 100_000)
    return LittleCluster(3, log_size_snapshot_threshold=10)


class Refused(Exception):
    pass


def step(cluster: LittleCluster, statement: str, **values: Any) -> Any:
    reply = cluster.ask(Restore, statement, parameters=values)
    if reply.status is not Status.DONE:
        raise Refused(reply.body.decode())
    return unpack(reply.body, 0, RESULTS)[0][1] if reply.body else [["done"]]


def send(cluster: LittleCluster, graph: Root, before: Callable[[int], Any]) -> None:
    """Restore a graph, and call ``before`` with the number of each part, and with -1 at the end."""
    parts = 0

    def run(statement: str, values: dict[str, Any]) -> Any:
        nonlocal parts
        if statement.endswith(("PART", "END")):
            parts += 1
            before(parts if statement.endswith("PART") else -1)
        return step(cluster, statement, **values)

    file = b"".join(write_graph(graph, LogPlace(9, 2, "ab" * 16), "now"))
    Uploader(replace=True).send(GraphInFile("it", iter([file]), len(file)), answering(run))


def states(cluster: LittleCluster) -> set[tuple[bytes, str]]:
    cluster.pass_time(2.0)
    return {(digest(one.view()), one.view().database) for one in cluster.servers.values()}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("has_room", [True, False])
def test_parts_are_joined_for_a_distant_cluster(
    cluster: LittleCluster, graph: Root, monkeypatch: pytest.MonkeyPatch, has_room: bool
) -> None:
    monkeypatch.setattr(limits, "RESTORE_PARTS_JOINED_MAX", 4)
    monkeypatch.setattr(Pace, "note", lambda pace, _: setattr(pace, "scale", 4))
    sizes: list[int] = []

    def run(statement: str, values: dict[str, Any]) -> Any:
        sizes.append(len(values.get("data", b"")))
        if sizes[-1] > 30_000 and not has_room:
            return [["There is no room."]]
        return step(cluster, statement, **values)

    file = b"".join(write_graph(graph, LogPlace(9, 2, "ab" * 16), "now"))
    Uploader(replace=True).send(GraphInFile("it", iter([file]), len(file)), answering(run))
    assert max(sizes) > 60_000 and {one for one, _ in states(cluster)} == {digest(graph)}


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("dies", "starts"), [(4, 4), (1, 6), (3, -1)])
def test_a_follower_that_starts_half_way(
    cluster: LittleCluster, graph: Root, dies: int, starts: int
) -> None:
    leader = cluster.leader()
    follower, held = next(one for one in cluster.servers.values() if one is not leader), []

    def before(part: int) -> None:
        held.append(leader.machine.replica.restore_parts.held_bytes)
        if part == dies:
            follower.die()
        if part == starts:
            follower.start()
            cluster.pass_time(1.0)
            assert follower.machine.replica.restore_parts.size > 0

    send(cluster, graph, before)
    assert max(held) < restore_parts.CHECKPOINT_BYTES < leader.assembly.snapshots.blocks.base.size
    assert states(cluster) == {(digest(graph), graph.database)}
    assert cluster.write("MATCH (n:A {x: 7}) DETACH DELETE n").status is Status.DONE
    for server in cluster.servers.values():
        server.die()
        server.start()
    cluster.leader()
    assert len(states(cluster)) == 1 and follower.view().node_count == graph.node_count - 1


def test_the_files_of_a_lost_restore_are_freed(cluster: LittleCluster, graph: Root) -> None:
    cluster.write("CREATE (:Mine)")
    leader, mine = cluster.leader(), states(cluster)

    def before(part: int) -> None:
        if part == -1:
            assert leader.assembly.snapshots.blocks.base.size > 500_000
            leader.die()
            leader.start()

    with pytest.raises(Refused, match="Nothing was restored"):
        send(cluster, graph, before)
    assert states(cluster) == mine
    assert all(one.assembly.snapshots.blocks.base.size < 50_000 for one in cluster.servers.values())


def test_the_client_waits_for_checkpoints(
    cluster: LittleCluster, graph: Root, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(restorer, "_HELD_BYTES_MAX", 0)
    monkeypatch.setattr(restore_parts, "CHECKPOINT_BYTES", 10**9)
    monkeypatch.setattr(upload, "PAUSE_SECONDS", 0)
    leader = cluster.leader()
    with monkeypatch.context() as patch, pytest.raises(BackupRefused, match="still writing"):
        patch.setattr(upload, "WAIT_SECONDS_MAX", 0)
        send(cluster, graph, lambda part: None)

    def before(part: int) -> None:
        if part % 2:
            leader.assembly.machine_thread.save_now(leader.machine.replica.applied_index)
            cluster.settle()

    send(cluster, graph, before)
    assert states(cluster) == {(digest(graph), graph.database)}


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("harm", "said"),
    [
        (lambda records: [records[0][:-1] + b"?", *records[1:]], "wrong checksum"),
        (lambda records: records[1:], "is missing"),
        (lambda records: [*records[:-1], records[-1][:-1]], "not complete"),
        (lambda records: [], "not complete"),
    ],
)
def test_blocks_that_make_no_graph(cluster: LittleCluster, harm: Any, said: str) -> None:
    cluster.write("CREATE (:Mine {text: 'a'})")
    mine = states(cluster)
    data = b"".join(harm([one.record for one in BlockPacker(set()).pack(cluster.leader().view())]))
    ((name, *_),) = step(cluster, "RESTORE DATABASE BEGIN", replace=True, blocks="")
    with pytest.raises(Refused, match=said):
        if data:
            step(cluster, "RESTORE DATABASE PART", restore=name, offset=0, data=data)
        step(cluster, "RESTORE DATABASE END", restore=name)
    assert states(cluster) == mine
