"""Graphs of neighbours outlive a restart, and nothing that is wrong with their files does harm."""

from __future__ import annotations

from pathlib import Path
from random import Random
from typing import Any

import numpy as np
import pytest
from little_cluster import LittleCluster
from neo4j.time import DateTime

from rayft.actors.base.open_directory import OpenDirectory
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.storage.neighbour_files import NeighbourFiles
from rayft.graph.engine import Engine, QueryLimits, Transaction
from rayft.graph.storage.index import neighbours
from rayft.graph.storage.index.vectors import VectorIndex
from rayft.graph.storage.search.nearest import nearest
from rayft.graph.storage.snapshot import read_snapshot, write_snapshot
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.storage.stored.roots import open_root
from tests.block_store import BlockStore

ROWS, LENGTH, BLOCK = 3_000, 16, 1_024
ENGINE = Engine()


@pytest.fixture
def data(monkeypatch: Any) -> Any:
    monkeypatch.setattr(neighbours, "GRAPH_ROWS_MIN", BLOCK)
    rng = np.random.default_rng(3)
    return rng.normal(size=(ROWS, LENGTH)).astype(np.float32)


def run(root: Root, text: str, **parameters: Any) -> Root:
    allocator = IdAllocator(root.next_node_id, root.next_relationship_id)
    transaction = Transaction(
        ENGINE, root, allocator, now=DateTime.utc_now(), limits=QueryLimits(), random=Random(1)
    )
    transaction.run(ENGINE.prepare(text), parameters).rows()
    return transaction.root


def index_of(root: Root) -> VectorIndex:
    index = root.schema.indexes["i"]
    assert isinstance(index, VectorIndex)
    return index


@pytest.mark.extended
def test_a_restart_resumes_with_what_was_saved(data: Any, tmp_path: Path, monkeypatch: Any) -> None:
    root = run(Root.empty(), "CREATE VECTOR INDEX i FOR (n:A) ON n.e")
    write = "UNWIND range(0, size($v) - 1) AS id CREATE (:A {id: id, e: $v[id]})"
    root = run(root, write, v=data.tolist())
    index_of(root).settle(60)
    files = NeighbourFiles(OpenDirectory(tmp_path))
    assert files.due([index_of(root)])
    files.save([index_of(root)])
    assert not files.due([index_of(root)])

    # Written since: changed, deleted and new ones.
    data[:50] *= -1
    change = "UNWIND range(0, 49) AS id MATCH (n:A {id: id}) SET n.e = $v[id]"
    root = run(root, change, v=data[:50].tolist())
    root = run(root, "MATCH (n:A) WHERE 50 <= n.id < 100 DELETE n")
    root = run(root, "CREATE (:A {id: -1, e: $v})", v=(-data[60]).tolist())
    image = list(write_snapshot(root))

    def resumed() -> int:
        """How many vectors were in the graph at once, after a look at the answers."""
        with monkeypatch.context() as patched:
            patched.setattr(neighbours.Space, "enter_block", lambda space: False)
            again = read_snapshot(image, files.load)
        index = index_of(again)
        for row in (*range(0, 50, 7), *range(100, ROWS, 299)):
            vector = index.normalised(data[row])
            ids, scores = nearest(again, index.info, vector, 3)
            expected, exact = nearest(root, index.info, vector, 3)
            assert (ids[0], len(ids)) == (expected[0], 3) and scores[0] == exact[0] > 0.9999
        return index.spaces[LENGTH]._entered

    whole = ROWS // BLOCK * BLOCK
    assert resumed() == whole
    (graph,), (vectors,) = ((tmp_path / "neighbours").glob(f"*.{x}") for x in ("graph", "vectors"))
    for path in (graph, vectors):
        sound = path.read_bytes()
        for damaged in (sound[:-9], sound[:500] + b"damaged" + sound[507:], b""):
            path.write_bytes(damaged)
            assert resumed() == 0, path
        path.unlink()
        assert resumed() == 0, path
        path.write_bytes(sound)
    assert resumed() == whole

    # With the marks of a checkpoint, only the vectors that the saved graph lacks are read.
    store, read, entry_keys = BlockStore(), [], Root.entry_keys
    with monkeypatch.context() as patched:
        patched.setattr(Root, "entry_keys", lambda *a: read.extend(a[2]) or entry_keys(*a))
        again = open_root(store.write(root), store, files.load)
    assert read == [*range(50), *range(whole, ROWS + 1)]
    for row in (7, 500, ROWS - 1):
        index = index_of(again)
        assert nearest(again, index.info, index.normalised(data[row]), 1)[0].tolist() == [row]

    root = run(root, "DROP INDEX i")
    root = run(root, "CREATE VECTOR INDEX i FOR (n:A) ON n.other")
    assert files.load(index_of(root).info) == {}
    assert files.due([])
    files.save([])
    assert list((tmp_path / "neighbours").iterdir()) == []


def test_a_server_saves_them_and_finds_them_at_its_next_start(
    data: Any, tmp_path: Path, monkeypatch: Any
) -> None:
    cluster = LittleCluster(1)
    server = cluster.servers[1]
    server.die()
    (live := tmp_path / "live").mkdir()
    server.neighbours = NeighbourFiles(OpenDirectory(live))
    live.rename(tmp_path / "old")
    server.start()
    for text in (
        "CREATE VECTOR INDEX i FOR (n:A) ON n.e",
        f"UNWIND range(1, {ROWS}) AS i CREATE (:A {{id: i, e: [sin(i), cos(2 * i), i % 7]}})",
    ):
        assert cluster.write(text).status is Status.DONE
    index_of(server.view()).settle(60)
    nodes = index_of(server.view()).spaces[3]._graph.num_elements
    cluster.pass_time(12)
    server.assembly.machine_thread.save_now(server.machine.replica.applied_index)
    cluster.settle()
    server.die()
    monkeypatch.setattr(neighbours.Space, "enter_block", lambda space: False)
    server.start()
    assert index_of(server.view()).spaces[3]._entered == nodes
    assert not live.exists()
