"""Rare keys and labels: they behave as frequent ones do, and take what their values take."""

import gc
import tracemalloc
from collections.abc import Callable
from itertools import chain
from random import Random
from typing import Any

import numpy as np
import pytest
from neo4j.time import Date

from rayft.actors.upgrade.roots.reader import OLD_VERSION
from rayft.graph.branches.diff import diff
from rayft.graph.storage.cells.page_table import CellPages
from rayft.graph.storage.cells.patches import Patch, row_format
from rayft.graph.storage.cells.tables import CellTable
from rayft.graph.storage.digest import digest, quick_digest
from rayft.graph.storage.snapshot import read_snapshot, write_snapshot
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored.roots import adopt
from rayft.graph.storage.write_set import Counters, WriteSet
from rayft.graph.storage.writes.compaction import adopt_pieces, compact
from rayft.graph.storage.writes.growth import growth_bytes
from rayft.graph.values.vector import Vector
from tests.queries.randomized.settings import sparse_cells
from tests.queries.randomized.thresholds import change
from tests.support.block_store import BlockStore

pytestmark = pytest.mark.extended(needs="large data")

IDS = np.arange(0, 5 * 4_096, 67)
VALUES = [[1, 2, 0], ["a", "b", ""], [1, 2.0, "a", True, [0.5] * 9, ["a"], Date(2020, 1, 2), None]]


def with_nodes(ids: Any) -> Root:
    root, write_set = Root.empty(), WriteSet()
    write_set.create_nodes(ids, (), {})
    root.apply(write_set)
    return root


def apply_densely(root: Root, write_set: WriteSet) -> Counters:
    """Apply the steps to a root in which each name has an array."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(CellTable, "_suits_array", lambda *_: True)
        return root.apply(write_set)


def random_write(root: Root, rng: Random, names: int) -> WriteSet:
    write_set, alive = WriteSet(), IDS[root.nodes_alive(IDS)].tolist()
    for _ in range(rng.choice([1, 2, 12])):
        near = alive[rng.randrange(len(alive)) :][: rng.choice([40, 400])]
        ids, name = rng.choices(near, k=rng.choice([1, 1, 5, 60])), rng.randrange(names)
        kind = rng.randrange(12)
        if kind < 9:
            values = rng.choices(VALUES[name % 3] if kind else [None], k=len(ids))
            write_set.set_node_property(ids, f"k{name}", Vector.from_values(values))
        else:
            (write_set.add_label if kind < 11 else write_set.remove_label)(ids, f"L{name % 5}")
    if rng.random() < 0.1 and len(alive) > 100:
        write_set.delete_nodes(ids[:20])
    return write_set


def answers(root: Root) -> list[Any]:
    ids = np.concatenate([IDS[::-2], IDS[:3], [10**6]])
    found: list[Any] = [quick_digest(root, 15), root.keys(), root.labels()]
    nodes = [*root.nodes(ids), *map(root.node, IDS[::40].tolist())]
    found += [(node.labels, repr(node.properties)) for node in nodes]
    found += [(key, rows.tolist()) for key, rows in root.keys_held(ids, of_nodes=True)]
    for key in found[1]:
        found += [repr(root.node_property(some, key).to_list()) for some in (ids[:9], ids[:1], ids)]
        values = root.node_property(IDS, key).to_list()
        if (holders := root.nodes_holding(None, key, "a")) is not None:
            assert [*chain(*holders)] == IDS[[value == "a" for value in values]].tolist()
    for label in found[2]:
        page, end = root.scan_nodes(label, 3_000, 7)
        found += [page.tolist(), end, root.has_label(ids, label).tolist(), [*root.each_node(label)]]
        assert root.has_label(root.some_nodes(label, 5), label).all()
    return found


def differences(old: Root, new: Root) -> dict[str, list[int]]:
    nodes = diff(old, new).nodes
    return {name: ids.tolist() for name, ids in (nodes.properties | nodes.labels).items()}


@pytest.mark.slow
@pytest.mark.parametrize(
    "seed", [0, *[pytest.param(n, marks=pytest.mark.slow) for n in range(1, 20)]]
)
def test_a_random_history_equals_that_of_a_root_with_arrays_only(seed: int, monkeypatch) -> None:
    change(monkeypatch, sparse_cells(20))
    monkeypatch.setattr("rayft.graph.storage.cells.tagged_cells._GARBAGE_SPARE", 3)
    rng, store = Random(seed), BlockStore()
    pairs = [[with_nodes(IDS), with_nodes(IDS)]]
    for step in range(40):
        pair, action = rng.choice(pairs), rng.randrange(9)
        start = pair[0].fork()
        for _ in range(rng.randrange(4)):
            write_set = random_write(pair[1], rng, 3 + step // 4)
            assert pair[0].apply(write_set) == apply_densely(pair[1], write_set)
        if action == 0:
            pairs.append([root.fork() for root in pair])
        elif action in (1, 2):
            pair[0] = (store if action == 1 else BlockStore(OLD_VERSION)).reopened(pair[0])
        elif action == 3:
            pair[0] = read_snapshot(write_snapshot(pair[0]))
        elif action == 4:
            compact(pair[0], thorough=True)
        elif action == 5:
            equal = BlockStore(OLD_VERSION + step % 2).reopened(start)
            adopt_pieces(pair[0], start, equal)
        elif action == 6:
            store.write(start)
            adopt(pair[0], store)
        assert answers(pair[0]) == answers(pair[1]), f"step {step}"
        ours, theirs = map(differences, rng.choice(pairs), pair)
        assert ours == theirs, f"step {step}"
    assert not any(twin.node_columns.sparse.count for _, twin in pairs)


def keys_by_day(nodes: int = 16_000, keys: int = 200) -> WriteSet:
    write_set = WriteSet()
    for key in range(keys):
        ids = np.arange(key, nodes, keys)
        write_set.set_node_property(ids, f"day{key}", Vector.from_values(ids.tolist()))
    return write_set


def one_wide_node() -> WriteSet:
    write_set = WriteSet()
    write_set.create_node(20_000, (), {f"key{i}": i for i in range(3_000)})
    return write_set


def labels_in_turn() -> WriteSet:
    write_set = WriteSet()
    for label in range(100):
        ids = np.arange(20_000 + label, 36_000, 100)
        write_set.create_nodes(ids, (f"L{label}",), {f"k{label}": Vector.constant(1, len(ids))})
    return write_set


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "write", [keys_by_day, one_wide_node, labels_in_turn, lambda: keys_by_day(keys=7)]
)
def test_memory_and_disk_follow_the_estimate(write: Callable[[], WriteSet], monkeypatch) -> None:
    monkeypatch.setattr("rayft.graph.storage.cells.tables._FREE_CHUNKS", 0)
    root, store, write_set = with_nodes(np.arange(16_000)), BlockStore(), write()
    estimate = growth_bytes(root, write_set)
    tracemalloc.start()
    try:
        root.apply(write_set)
        gc.collect(0)
        held = tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
    store.write(root)
    assert estimate / 3 < held < 1.5 * estimate < 2_500_000
    assert store.written < estimate


def test_a_key_that_becomes_frequent_gets_a_column(monkeypatch) -> None:
    monkeypatch.setattr("rayft.graph.storage.cells.tables._FREE_CHUNKS", 0)
    root = Root.empty()
    for node in range(3_400, 4_100):
        write_set = WriteSet()
        write_set.create_node(node, (), {"name": str(node), f"rare{node % 50}": 1})
        root.apply(write_set)
    assert {key: column.count for key, column in root.node_columns.arrays.items()} == {0: 700}


def test_compaction_makes_the_thin_columns_of_an_older_format_sparse() -> None:
    root, store = with_nodes(np.arange(16_000)), BlockStore()
    root.apply(keys_by_day(keys=80))
    opened = BlockStore(OLD_VERSION).reopened(root)
    assert len(opened.node_columns.arrays) == 80
    assert compact(opened) and not opened.node_columns.arrays and not compact(opened)
    assert digest(store.reopened(opened)) == digest(root) and store.written < 20 * 16_000


def test_a_page_table_reads_chunks_from_several_files_and_the_heap() -> None:
    cells = np.arange(1, 16 * 12 + 1)
    files = [memoryview(bytes(8 * pad) + cells.tobytes())[8 * pad :] for pad in (1, 4)]
    chunks = {n: np.frombuffer(files[n % 2][128 * n :], np.int64, 16) for n in (0, 1, 2, 4, 5)}
    chunks |= {n: cells[16 * n : 16 * n + 16].copy() for n in range(6, 12)}
    form = row_format(((np.int64, 0),))
    patch = Patch.of_rows(form, form.pack(3, -1))
    pages = CellPages([np.int64], {n: (patch, [array]) for n, array in chunks.items()}, 4)
    ids = np.array([*range(250, -20, -1), 2**47])
    expected = [0 if i >> 4 not in chunks else -1 if i % 16 == 3 else i + 1 for i in ids.tolist()]
    assert pages.gather(ids)[0].tolist() == expected
    windows, table = pages._fields[0]
    assert sorted(map(len, windows)) == [16, 80, 80, 96]
    table += 96
    with pytest.raises(IndexError):
        pages.gather(ids)


def test_an_empty_chunk_of_an_older_release_does_not_keep_its_key_in_use() -> None:
    root = with_nodes(IDS)
    root.add_names([], [], ["gone"])
    root.own_node_columns().array_to_load(0).own(1)
    assert root.keys() == []
