"""Counts the bytes that checkpoints write and move while a graph or a projection grows."""

from pathlib import Path

import numpy as np
import pytest

from rayft.actors.database.storage import merging
from rayft.actors.database.storage.disk import FileDisk
from rayft.actors.database.storage.snapshots import SnapshotMeta, SnapshotStore
from rayft.backup import scratch
from rayft.graph.storage import snapshot
from rayft.graph.storage.adjacency.runs import AdjacencyRun
from rayft.graph.storage.base import merge_ratios
from rayft.graph.storage.projections.catalog import CatalogAction, CatalogChange
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored import groups, roots
from rayft.graph.storage.stored.purging import purge_root
from rayft.graph.storage.stored.roots import adopt
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.values.vector import Vector
from tests.support.block_store import BlockStore
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.extended(needs="large data")

NODES = 4 * 4_096
BATCH = 4_000


class Load:
    """Loads a graph as a server does: one more batch arrives while each checkpoint is written."""

    def __init__(self, folder: Path, skew: float = 1.0) -> None:
        self.store = SnapshotStore(FileDisk(folder))
        self.root = Root.empty()
        self.written_bytes = self.file_bytes_max = self.runs_max = self.heap_bytes_max = 0
        self._index = 0
        self._skew = skew
        self._random = np.random.default_rng(1)
        write_set = WriteSet()
        write_set.create_nodes(np.arange(NODES), ("N",), {})
        self.root.apply(write_set)

    def run(self, checkpoints: int) -> Load:
        for _ in range(checkpoints):
            self.add_batch()
            self.checkpoint(is_loading=True)
        self.checkpoint(is_loading=False)
        return self

    def add_batch(self) -> None:
        write_set = WriteSet()
        ids = np.arange(BATCH) + self.root.relationship_count
        sources = self._random.integers(NODES, size=BATCH)
        targets = (NODES * self._random.random(BATCH) ** self._skew).astype(np.int64)
        write_set.create_relationships(ids, "R", sources, targets, {})
        self.root.apply(write_set)

    def checkpoint(self, *, is_loading: bool, batch_count: int = 1) -> None:
        captured = self.root.fork()
        batches = [self.add_batch] * (batch_count if is_loading else 0)

        def rest() -> None:
            while batches:
                batches.pop()()

        self._index += 1
        meta = SnapshotMeta(self._index, 1, "", "")
        written = self.store.write(meta, {0: captured}, rest, lambda: is_loading)
        adopt(self.root, written.checkpoint)
        self.written_bytes += written.new_bytes + written.moved_bytes
        file_bytes = sum(file.size for file in written.checkpoint.files.values())
        self.file_bytes_max = max(self.file_bytes_max, file_bytes)
        self.runs_max = max([self.runs_max, *map(len, self.runs())])
        heap_bytes = sum(run.heap_bytes for runs in self.runs() for run in runs)
        self.heap_bytes_max = max(self.heap_bytes_max, heap_bytes)

    def runs(self) -> list[tuple[AdjacencyRun, ...]]:
        return [group.runs for side in self.root.topology.sides() for group in side.groups.values()]

    def check_lists(self) -> None:
        """Compare the adjacency lists in memory and in the files with the relationship table."""
        ids = np.arange(self.root.relationship_count)
        _, sources, targets = self.root.table.ends(ids)
        stored = self.store.read(self.store.names()[-1])[1][0].open()
        for root in (self.root, stored):
            for direction, near, far in (("out", sources, targets), ("in", targets, sources)):
                order = near.argsort(kind="stable")
                found = root.expand(np.arange(NODES), direction)
                assert all(map(np.array_equal, found, (near[order], order, far[order])))


@pytest.fixture(autouse=True)
def small_files(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(merging, "SMALL_BYTES", 40 * BATCH)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("checkpoints", "times_max"), [(12, 2.8), (48, 4.0)])
def test_a_load_writes_each_byte_a_few_times(
    tmp_path: Path, checkpoints: int, times_max: float
) -> None:
    load = Load(tmp_path).run(checkpoints)
    size = load.store.blocks.base.size
    assert load.written_bytes <= times_max * size
    assert load.file_bytes_max <= 2.2 * size
    assert load.runs_max <= 12
    assert load.heap_bytes_max <= 250 * BATCH
    assert max(map(len, load.runs())) <= 2  # one run and the tail
    load.check_lists()


@pytest.mark.slow
@pytest.mark.parametrize("batches", [24, 96])
def test_a_restore_writes_each_byte_of_its_temporary_files_a_few_times(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, batches: int
) -> None:
    monkeypatch.setattr(snapshot, "_CHUNKS_PER_SECTION", 2)
    monkeypatch.setattr(scratch, "GROWN_BYTES", 1)
    load = Load(tmp_path).run(batches)
    write = SnapshotStore.write
    written = []

    def counted(*arguments, **options):
        written.append(write(*arguments, **options))
        return written[-1]

    monkeypatch.setattr(SnapshotStore, "write", counted)
    with scratch.Scratch() as files:
        load.root = files.load_image(snapshot.write_snapshot(load.root))
        load.check_lists()
    assert len(written) >= batches // 2
    written_bytes = sum(each.new_bytes + each.moved_bytes for each in written)
    assert written_bytes <= 4 * load.store.blocks.base.size


@pytest.mark.slow
@pytest.mark.parametrize("checkpoints", [24, 96])
def test_random_keys_are_rewritten_a_few_times(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, checkpoints: int
) -> None:
    monkeypatch.setattr(merge_ratios, "_LARGE_ENTRIES_MIN", BATCH)
    load = Load(tmp_path)
    graph = Graph()
    graph.run("CREATE CONSTRAINT FOR (n:Keyed) REQUIRE n.key IS UNIQUE")
    load.root = graph.root
    for keys in np.random.default_rng(1).permutation(checkpoints * BATCH).reshape(-1, BATCH):
        write_set = WriteSet()
        ids = np.arange(BATCH) + load.root.node_count
        texts = Vector.from_values(keys.astype(str).tolist())
        write_set.create_nodes(ids, ("Keyed",), {"key": texts})
        load.root.apply(write_set)
        load.checkpoint(is_loading=True, batch_count=0)
    assert load.written_bytes <= 4.2 * load.store.blocks.base.size


def test_batches_that_arrive_during_a_checkpoint_leave_its_runs_alone(tmp_path: Path) -> None:
    load = Load(tmp_path)
    for _ in range(3):
        load.checkpoint(is_loading=True, batch_count=3)
    stored = sum(run.size for runs in load.runs() for run in runs if run.extent is not None)
    assert stored == 2 * 6 * BATCH
    # The last batches have sorted nothing, and each group has them in one run.
    assert all(runs[-1].is_open and runs[-2].extent is not None for runs in load.runs())
    load.checkpoint(is_loading=False)
    load.check_lists()


def test_no_merge_takes_all_lists_of_hubs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(groups, "_MERGED_MAX", 10 * BATCH)
    load = Load(tmp_path, skew=8).run(24)
    assert max(run.size for runs in load.runs() for run in runs) <= 10 * BATCH
    assert max(map(len, load.runs())) <= 8
    load.check_lists()
    before = load.written_bytes
    load.checkpoint(is_loading=False)
    assert load.written_bytes - before < load.store.blocks.base.size // 100


def test_no_erasure_takes_all_lists_of_hubs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(groups, "_MERGED_MAX", 4 * BATCH)
    root = Load(tmp_path, skew=8).run(8).root
    write_set = WriteSet()
    write_set.create_relationship(root.next_relationship_id, "R", 1, 0, {})
    write_set.delete_relationships(np.arange(0, root.relationship_count, 9))
    root.apply(write_set)
    store = BlockStore()
    steps = purge_root(store.write(root), store)
    with pytest.raises(StopIteration) as end:
        while True:
            next(steps)
    purged = roots.open_root(end.value.value, store)
    for side in purged.topology.sides():
        sizes = [run.size for group in side.groups.values() for run in group.runs]
        assert max(sizes) <= 4 * BATCH and sum(sizes) == root.relationship_count
    found = (one.expand(np.arange(NODES), "both") for one in (root, purged))
    assert all(map(np.array_equal, *found))


@pytest.mark.parametrize("size_bytes", [10**5, 10**6])
def test_a_new_part_of_a_projection_does_not_rewrite_the_others(size_bytes: int) -> None:
    root = Root.empty()
    store = BlockStore()
    for action, time_ms, parts in (
        (CatalogAction.CREATE, 1, {"large": bytes(size_bytes)}),
        (CatalogAction.ALTER, 2, {"small": b"x"}),
    ):
        root.apply(WriteSet(projections=(CatalogChange(action, "", "g", 7, time_ms, parts),)))
        assert store.reopened(root).projections == root.projections
    assert store.written < 1_000


def test_a_checkpoint_is_narrow(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(roots, "_NARROW_RELATIONSHIPS_MIN", 0)
    load = Load(tmp_path)
    load.add_batch()
    meta = SnapshotMeta(1, 1, "", "")
    written = load.store.write(meta, {0: load.root.fork()})
    version = roots.version_of(written.graphs[0].top, written.checkpoint)
    assert version & roots.WITH_NARROW
