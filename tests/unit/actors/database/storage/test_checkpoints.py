"""Checkpoints: what they write, how long their files live, how they travel, and their faults."""

import weakref
from collections import Counter
from dataclasses import replace
from functools import cache
from pathlib import Path
from random import Random
from typing import Any

import pytest
from actor_fakes import MemoryDisk
from little_cluster import LittleCluster
from msgspec import Raw

from rayft.actors.base import limits
from rayft.actors.base.errors import DirectoryRefused, DiskFailure, NoDiskRoom
from rayft.actors.database.storage import block_table, compaction, merging
from rayft.actors.database.storage.block_files import padded
from rayft.actors.database.storage.checkpoint import Checkpoint, CheckpointManifest
from rayft.actors.database.storage.disk import FileDisk
from rayft.actors.database.storage.roots import ChangedRoots, Roots, opened
from rayft.actors.database.storage.snapshots import FORMAT_VERSION, SnapshotMeta, SnapshotStore
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.base.blocks import blocks_of
from rayft.graph.storage.digest import digest
from rayft.graph.storage.store import Root


@pytest.fixture(autouse=True, params=["recent", "settled"])
def _rows(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each test runs with all rows of the table in the manifest, and with most of them settled."""
    if request.param == "settled":
        monkeypatch.setattr(block_table, "REPEATED_ROWS_MIN", 1)
        # With small portions, new directories are read back from the disk, too.
        monkeypatch.setattr("rayft.actors.database.storage.block_files._PORTION_BYTES", 1_000)


@cache
def graph(seed: int) -> Root:
    """A graph of some tens of kilobytes, most of which differ with the seed."""
    cluster = LittleCluster(1)
    values = ", ".join(f"'{Random(f'{seed} {n}').randbytes(40).hex()}'" for n in range(300))
    cluster.write(f"UNWIND [{values}] AS s CREATE (:N {{s: s}})-[:R]->(:M)")
    root: Root = cluster.leader().view()
    assert root.node_count == 600
    return root


def meta(index: int) -> SnapshotMeta:
    return SnapshotMeta(index, 1, "", "", FORMAT_VERSION, databases=[{"name": "neo4j"}])


def digests(roots: Roots) -> dict[int, bytes]:
    return {number: digest(opened(root)) for number, root in roots.items()}


def newest(disk: Any) -> tuple[SnapshotMeta, Roots]:
    """What a server that starts finds, after it has removed what is left over."""
    store = SnapshotStore(disk)
    found = store.read(store.names()[-1])
    store.remove_older(store.names()[-1])
    return found


def block_files(disk: Any) -> list[str]:
    return [f"snapshots/{name}" for name in disk.names("snapshots") if name.endswith(".blocks")]


def send(source: SnapshotStore, target: SnapshotStore, damaged_at: int = -1) -> int:
    """Send the newest snapshot; return the bytes that have travelled."""
    name = source.names()[-1]
    offset = sent = 0
    while offset < source.size(name):
        data = bytearray(source.chunk(name, offset, 333))
        if offset <= damaged_at < offset + len(data):
            data[damaged_at - offset] ^= 1
        offset, sent = target.receive(offset, bytes(data)), sent + len(data)
    target.read(target.finish())
    return sent


# --- Writing --------------------------------------------------------------------------------------


def test_graphs_and_directory_come_back_from_real_files(tmp_path: Path) -> None:
    roots = {0: graph(0), 7: graph(1), 8: Root.empty()}
    SnapshotStore(FileDisk(tmp_path)).write(meta(5), roots)
    found, stored = newest(FileDisk(tmp_path))
    assert found == meta(5)
    assert not any(isinstance(root, Root) for root in stored.values())
    assert digests(stored) == digests(roots)


def test_equal_graphs_share_their_blocks_and_their_rows() -> None:
    store = SnapshotStore(MemoryDisk())
    store.write(meta(1), {0: graph(0)})
    rows = len(store.blocks.base.table.rows())
    written = store.write(meta(2), {number: graph(0).fork() for number in range(10)})
    assert written is not None and written.new_bytes < 500  # a page and the top
    assert len(store.blocks.base.table.rows()) == rows


def test_an_idle_graph_is_not_read_for_a_checkpoint() -> None:
    disk = MemoryDisk()
    SnapshotStore(disk).write(meta(1), {0: graph(0)})
    store = SnapshotStore(disk)
    _, idle = store.read(store.names()[0])
    (file,) = store.blocks.base.files.values()
    file.read = file.view = None  # type: ignore[assignment]
    for index in (2, 3):
        written = store.write(meta(index), idle)
        assert written is not None and written.new_bytes == 0


def assert_counts_are_exact(checkpoint: Checkpoint) -> None:
    rows, used = checkpoint.table.rows(), Counter[int]()
    assert set(rows["name"].tolist()) == set(blocks_of(checkpoint.manifest.top, checkpoint))
    assert checkpoint.size == rows["size"].sum()
    for _, file, _, size, *_ in filter(None, [*rows.tolist(), checkpoint.manifest.settled]):
        used[file] += padded(size)
    assert checkpoint.manifest.used == used


def test_the_table_has_exactly_the_blocks_in_use(monkeypatch: pytest.MonkeyPatch) -> None:
    """Graphs come, go and are shared at random, and the store is opened again or sent."""
    monkeypatch.setattr(merging, "SMALL_FILES_MAX", 2)
    random, disk = Random(3), MemoryDisk()
    store, stored, expected = SnapshotStore(disk), {}, {}
    for index in range(1, 40):
        choices = [None, graph(random.randrange(4)), *stored.values()]
        changes = {random.choice((-200, 0, 1, 500)): random.choice(choices) for _ in range(2)}
        roots = ChangedRoots(stored, changes)
        expected = set(roots)
        store.write(meta(index), roots)
        if index % 7 == 0:
            source, store = store, SnapshotStore(disk := MemoryDisk())
            send(source, store)
        elif index % 3 == 0:
            store = SnapshotStore(disk)
        stored = store.read(store.names()[-1])[1]
        assert set(stored) == expected
        assert_counts_are_exact(store.blocks.base)
    assert digests(stored) == digests(roots)


def test_a_leaf_may_have_the_bytes_of_a_directory() -> None:
    store = SnapshotStore(MemoryDisk())
    store.write(meta(1), {0: graph(0)})
    top = store.blocks.base.catalog.top_of(0)
    page = Raw(store.blocks.base.read(top))  # is stored as a leaf, with these very bytes
    store.write(replace(meta(2), databases=[page]), {0: graph(0)})
    store.write(replace(meta(3), databases=[page]), {})
    assert len(store.blocks.base.table.rows()) == 2
    written = store.write(replace(meta(4), databases=[page]), {0: graph(0)})
    assert written is not None and digests(written.graphs) == digests({0: graph(0)})


def test_a_state_outlives_the_names_of_its_files(tmp_path: Path) -> None:
    disk = FileDisk(tmp_path)
    store = SnapshotStore(disk)
    store.write(meta(1), {0: graph(0)})
    (first,) = block_files(disk)
    _, old = store.read(store.names()[0])
    store.write(replace(meta(2), databases=()), {})
    assert not (tmp_path / first).exists()
    assert digests(old) == digests({0: graph(0)})


def test_a_reader_changes_no_file_and_lets_go_of_earlier_checkpoints() -> None:
    disk = MemoryDisk()
    store = SnapshotStore(disk)
    store.write(meta(1), {0: graph(0)})
    disk.replace("snapshots/incoming.part", b"of the server")
    reader = SnapshotStore(disk, read_only=True)
    first = weakref.ref(reader.read(reader.names()[-1])[1].checkpoint)
    store.write(meta(2), {0: graph(1)})
    assert digests(reader.read(reader.names()[-1])[1]) == digests({0: graph(1)})
    assert first() is None and "snapshots/incoming.part" in disk.files


def test_a_power_cut_at_any_step_leaves_one_checkpoint_or_the_other(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(merging, "SMALL_FILES_MAX", 1)
    before = MemoryDisk()
    states = {1: {0: graph(0)}, 2: {0: graph(0), 1: graph(1)}, 3: {0: graph(0), 1: graph(1)}}
    states[3][2] = graph(2)
    store = SnapshotStore(before)
    for index in (1, 2):
        store.write(meta(index), states[index])
    expected, seen = {index: digests(roots) for index, roots in states.items()}, set()
    for step in range(1_000):
        disk = before.copy()
        store = SnapshotStore(disk)
        store.read(store.names()[-1])
        disk.fail_at = len(disk.log) + step
        try:
            written = store.write(meta(3), states[3])
        except DiskFailure:
            left = disk.crash(7)
            found, roots = newest(left)
            assert digests(roots) == expected[found.index]
            assert len(block_files(left)) == {2: 2, 3: 1}[found.index]
            seen.add(found.index)
        else:
            assert written is not None and written.moved_bytes
            break
    assert seen == {2, 3}


def test_a_checkpoint_that_does_not_fit_leaves_nothing_and_waits_for_room() -> None:
    disk = MemoryDisk()
    store = SnapshotStore(disk)
    store.write(meta(1), {0: graph(0)})
    files = dict(disk.files)
    disk.free = limits.DISK_FREE_BYTES_MIN // 2 + 1
    assert store.has_room()
    with pytest.raises(NoDiskRoom):
        store.write(meta(2), {0: graph(1)})
    assert disk.files == files and not store.has_room()
    disk.free = limits.DISK_FREE_BYTES_MIN
    assert store.has_room()


# --- Merging --------------------------------------------------------------------------------------


def test_files_and_their_garbage_and_the_work_stay_bounded() -> None:
    """Blocks are replaced at random, a few of them much more often than the others."""
    random, block = Random(1), 2**20
    homes, sizes = [0] * 1_200, {0: 1_200 * block}
    written = moved = 0
    for number in range(1, 300):
        new = {int(random.random() ** 3 * len(homes)) for _ in range(random.choice((1, 5, 30)))}
        old = sorted(set(range(len(homes))) - new, key=homes.__getitem__)
        places: dict[int, list[Any]] = {}
        for n in old:
            places.setdefault(homes[n], []).append((b"", homes[n], n, block))
        used = {file: len(found) * block for file, found in places.items()}
        rows = merging.blocks_to_move(used, sizes, places.__getitem__, len(new) * block, 2**40)
        assert len(rows) <= 3 * len(homes) // merging.SMALL_DIVISOR + len(new) + 1
        for n in (*new, *(place[2] for place in rows)):
            homes[n] = number
        sizes[number] = (len(new) + len(rows)) * block
        sizes = {file: sizes[file] for file in set(homes)}
        written, moved = written + len(new), moved + len(rows)
        assert len(sizes) <= merging.SMALL_DIVISOR + merging.SMALL_FILES_MAX + 1
        assert sum(sizes.values()) <= 2.5 * len(homes) * block
    assert 0 < moved < 4 * written


def test_the_first_files_of_a_bulk_load_are_not_written_twice() -> None:
    sizes = dict.fromkeys(range(40), compaction.BULK_BYTES_MIN)
    assert not merging.blocks_to_move(sizes, sizes, lambda n: [(b"", n, 0, sizes[n])], sizes[0])


# --- Damage ---------------------------------------------------------------------------------------


@pytest.mark.parametrize("damage", ["bit", "short", "missing"])
def test_a_damaged_file_is_neither_served_nor_sent(damage: str) -> None:
    disk = MemoryDisk()
    SnapshotStore(disk).write(meta(1), {0: graph(0)})
    (path,) = block_files(disk)
    data = bytearray(disk.files[path])
    data[len(data) // 2] ^= 1
    disk.overwrite(path, bytes(data if damage == "bit" else data[:100]))
    if damage == "missing":
        disk.remove(path)
    with pytest.raises(DirectoryRefused, match=path):
        digests(newest(disk)[1])
    with pytest.raises(DirectoryRefused, match=path):
        send(SnapshotStore(disk), SnapshotStore(MemoryDisk()))


def test_a_manifest_that_does_not_add_up_is_refused() -> None:
    row = block_table.Row(bytes(24), 3, 0, 10, as_directory=1)
    manifest = CheckpointManifest(row.name, None, 10, {3: 16}, {3: 16}, {row.name: row})
    data, without_file = manifest.encode(), replace(manifest, lengths={}).encode()
    assert CheckpointManifest.decode(data) == manifest
    for wrong in (data[:-1], data + b"x", data[:5], without_file):
        with pytest.raises(CorruptionError):
            CheckpointManifest.decode(wrong)


# --- Sending --------------------------------------------------------------------------------------


def test_a_server_is_sent_only_what_it_lacks() -> None:
    source, disk = SnapshotStore(MemoryDisk()), MemoryDisk()
    target = SnapshotStore(disk)
    roots = {number: graph(number) for number in range(3)}
    target.write(meta(1), roots)  # its own files, which it has not got from the source
    source.write(meta(2), roots)
    source.write(meta(3), roots := {**roots, 3: graph(3)})
    whole = send(source, SnapshotStore(MemoryDisk()))
    assert send(source, target) < 0.4 * whole
    found, stored = newest(disk.crash())
    assert (found, digests(stored)) == (meta(3), digests(roots))


@pytest.mark.parametrize("part", [0.0, 0.0005, 0.005, 0.5, 0.9999])
def test_what_is_damaged_on_its_way_is_refused_and_removed(part: float) -> None:
    source, disk = SnapshotStore(MemoryDisk()), MemoryDisk()
    source.write(meta(1), {0: graph(0)})
    target = SnapshotStore(disk)
    with pytest.raises(DirectoryRefused):
        send(source, target, int(part * source.size(source.names()[0])))
    assert target.newest() is None
    send(source, target)
    assert len(block_files(disk)) == 1


def test_a_transfer_keeps_the_files_that_it_builds_on() -> None:
    """A checkpoint of the receiver's own drops blocks that the transfer has skipped."""
    source, disk = SnapshotStore(MemoryDisk()), MemoryDisk()
    target = SnapshotStore(disk)
    source.write(meta(9), roots := {0: graph(0), 1: graph(1)})
    target.write(meta(1), {0: graph(0)})
    name = source.names()[0]
    size = source.size(name)
    offset = target.receive(0, source.chunk(name, 0, size - 1))
    target.write(replace(meta(2), databases=()), {})
    target.receive(min(offset, size - 1), source.chunk(name, size - 1, 1))
    target.finish()
    assert digests(newest(disk)[1]) == digests(roots)


def test_a_server_that_only_receives_merges_its_files(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(merging, "SMALL_FILES_MAX", 1)
    source, disk = SnapshotStore(MemoryDisk()), MemoryDisk()
    target, roots = SnapshotStore(disk), {}
    for number in range(4):
        roots[number] = graph(number)
        source.write(meta(number + 1), roots)
        send(source, target)
        target.remove_older(target.names()[-1])
        assert len(block_files(disk)) <= 2
    assert digests(newest(disk)[1]) == digests(roots)
