"""Roots that are stored as blocks: what comes back, what is written, and what damage is called."""

import gc
import sys
import threading
import tracemalloc
import weakref
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import chain, product
from random import Random
from typing import Any

import numpy as np
import pytest
from neo4j.time import Date

from rayft.graph.errors import CorruptionError
from rayft.graph.storage.adjacency import groups
from rayft.graph.storage.adjacency.groups import is_tail
from rayft.graph.storage.base.blocks import DirectoryReader, block_name, blocks_of
from rayft.graph.storage.base.copies import COPIES
from rayft.graph.storage.base.spare_memory import SPARE_MEMORY
from rayft.graph.storage.cdc.change_log import FULL, LogSettings
from rayft.graph.storage.cells import hashes
from rayft.graph.storage.cells.heap import Heap
from rayft.graph.storage.cells.stored_values import DECODED, ValuePage
from rayft.graph.storage.digest import digest, quick_digest
from rayft.graph.storage.index.sort_keys import END, equality_key
from rayft.graph.storage.projections.catalog import CatalogAction, CatalogChange
from rayft.graph.storage.schema import ConstraintSpec, IndexSpec
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored import heaps, index_runs
from rayft.graph.storage.stored.roots import VERSION, adopt, open_root, write_root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.writes import index_maintenance as maintenance
from rayft.graph.storage.writes.compaction import compact
from rayft.graph.values.vector import Vector
from tests.support.block_store import BlockStore, Held
from tests.unit.graph.storage.test_storage_snapshot import sample

pytestmark = [pytest.mark.extended(needs="large data"), pytest.mark.usefixtures("lone_surrogates")]

NODES = 13_000


@pytest.fixture(autouse=True)
def small_blocks(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Indexes and hashes have several blocks at the size of these graphs."""
    monkeypatch.setattr(index_runs, "_SEGMENT_BITS", 12)
    monkeypatch.setattr(heaps, "BLOCK_ENTRIES", 1_000)
    monkeypatch.setattr(heaps, "_UNHASHED_MAX", 300)
    yield
    DECODED.clear()


def people(nodes: int = NODES) -> Root:
    root, write_set = Root.empty(), WriteSet()
    write_set.create_constraint(ConstraintSpec("P", ("name",), name="names"))
    write_set.create_index(IndexSpec("P", ("age",), name="ages"))
    root.apply(write_set)
    write_set, ids, rng = WriteSet(), np.arange(nodes), np.random.default_rng(1)
    properties = {
        "name": Vector.from_values([f"name {i}" for i in range(nodes)]),
        "age": Vector.from_values((ids % 3).tolist()),
    }
    write_set.create_nodes(ids, ("P",), properties)
    root.apply(write_set)
    for first in range(0, 3 * nodes, nodes):
        write_set = WriteSet()
        ends = rng.integers(0, nodes, nodes), rng.integers(0, nodes, nodes) ** 3 // nodes**2
        write_set.create_relationships(ids + first, "R", *ends, {})
        root.apply(write_set)
    return root


def random_write(root: Root, rng: Random, count: int) -> WriteSet:
    """A write of one kind to about ``count`` entities from all over the graph."""
    write_set, kind = WriteSet(), rng.randrange(7)
    nodes = np.array(rng.sample(range(root.next_node_id), count))
    nodes = nodes[root.alive.mask(nodes)]
    relationships = np.array(rng.sample(range(root.next_relationship_id), count))
    names = Vector.from_values([rng.choice("n\0é") + str(rng.random()) for _ in nodes])
    others = [None, 1, 2.5, "x", "\ud800", [0.5] * 9, [0.1] * 9, ["a"], Date(2020, 1, 2), b"b"]
    if kind == 0:
        write_set.create_nodes(np.arange(len(nodes)) + root.next_node_id, ("P",), {"name": names})
    elif kind == 1:
        ids = np.arange(len(nodes)) + root.next_relationship_id
        write_set.create_relationships(ids, rng.choice("RRS"), nodes, nodes[::-1], {})
    elif kind == 2:
        write_set.set_node_property(nodes, "name", names)
    elif kind == 3:
        values = Vector.from_values([rng.choice(others) for _ in nodes])
        write_set.set_node_property(nodes, rng.choice(["age", "other"]), values)
    elif kind == 4:
        write_set.delete_relationships(relationships[root.table.mask(relationships)])
    elif kind == 5:
        write_set.add_label(nodes, "Q")
    else:
        write_set.delete_relationships(np.unique(root.expand(nodes, "both")[1]))
        write_set.delete_nodes(nodes)
    return write_set


def answers(root: Root, seed: int) -> list[Any]:
    """What a root says to single and bulk reads of every kind."""
    rng = np.random.default_rng(seed)
    nodes = rng.integers(-1, root.next_node_id + 5_000, 1_500)
    some, found = [0, *nodes[nodes >= 0][:25].tolist()], []
    for column in root.node_columns:
        found += [column.vector(ids).to_list() for ids in (nodes, np.arange(4_000, 9_000))]
        found += map(column.value, some)
    found += [members.mask(nodes).tolist() for members in (root.alive, *root.labels_members)]
    for ids in (nodes * 3, np.arange(some[1], some[1] + 70 + 1_000 * (seed % 9))):
        found += [part.tolist() for part in root.table.ends(ids)]
    for direction, types in product(("out", "in"), (None, ("R",), ("S",))):
        found += [part.tolist() for part in root.expand(nodes, direction, types)]
        found.append(root.degree(nodes, direction, types).tolist())
        for node in some:
            found += map(list, root.expander(direction, types)(node))
    names = root.node_columns[root.key_names.ids["name"]]
    texts = [text for text in names.vector(nodes).to_list() if text] + ["nobody"]
    for text in texts[-3:]:
        holders, scanned = names.holders(text), names.vector(np.arange(root.next_node_id)).data
        if holders is not None:  # None: a fork has compacted the heap that they share
            assert [*chain(*holders)] == np.flatnonzero(
                scanned == np.array([text], object)
            ).tolist()
    for name, values in (("names", texts), ("ages", [0, 1, 2, "x", *range(5, 40)])):
        entries, keys = root.ranges[name], [equality_key((value,)) or b"" for value in values]
        found += [part.tolist() for part in entries.lookup(keys, name == "names")]
        found += map(entries.ids_with, keys[:20])
        low, high = sorted(keys[:2])
        for descending in (False, True):
            found.append(list(entries.walk(low, high + END, descending)))
            pages = entries.pages(b"", END, descending, iter(lambda: 3_000, 0))
            found.append(np.concatenate(list(pages)).tolist())
    return found


def read_often(root: Root) -> None:
    """Read until flat forms or page tables have been made."""
    nodes = np.arange(0, root.next_node_id, 37)[::-1]
    for _ in range(25):
        root.expand(nodes, "both")
        for piece in (root.alive, root.table, *root.labels_members, *root.node_columns):
            piece.gather(nodes)


def move_blocks(store: BlockStore, kept: set[bytes]) -> None:
    """Do what a merge of files does: some blocks get new places, and the others are gone."""
    for held in store.blocks.values():
        held.moved = True
    store.blocks = {name: Held(name, store.blocks[name].data) for name in kept}


def run_history(seed: int, steps: int) -> None:
    rng, store = Random(seed), BlockStore()
    pairs = [[people(), people()]]  # each root with a twin that is never stored
    for step in range(steps):
        pair, action = rng.choice(pairs), rng.randrange(10)
        start = pair[0].fork()
        for _ in range(rng.randrange(6)):
            write_set = random_write(pair[1], rng, rng.choice([1, 1, 1, 8, 60, 2_500]))
            for root in pair:
                root.apply(write_set)
        if action == 0 and len(pairs) < 3:
            pairs.append([root.fork() for root in pair])
        elif action == 1:  # a checkpoint fails half-way
            for _ in zip(range(rng.randrange(60)), write_root(start, BlockStore()), strict=False):
                pass
            adopt(pair[0], store)
        elif action in (2, 3):
            pair[0] = store.reopened(pair[0])
        elif action == 4:
            compact(pair[0], thorough=True)
        else:  # the root has moved on since the state that is written
            top = store.write(start if action < 8 else pair[0])
            if action % 2:
                move_blocks(store, set(blocks_of(top, store)))
            for root, _ in pairs:
                adopt(root, store)
        if rng.random() < 0.5:
            read_often(pair[0])
        assert answers(pair[0], step) == answers(pair[1], step), f"seed {seed}, step {step}"
    for root, twin in pairs:
        assert quick_digest(root) == digest(store.reopened(root)) == digest(twin)


def test_a_random_history_equals_that_of_a_root_that_is_never_stored() -> None:
    run_history(0, 10)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(1, 4))
def test_long_random_histories(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(DECODED, "bytes_max", 300_000 if seed % 2 else 2**27)
    monkeypatch.setattr(groups, "_TAIL_MAX", 1_024 if seed % 3 else 40)
    run_history(seed, 50)


def test_a_root_comes_back_from_the_blocks_that_it_lists() -> None:
    root, store = sample(), BlockStore()
    root.changes = root.changes.set(LogSettings(FULL, "", 7))
    for number in range(150):
        root.changes = root.changes.appended(b"transaction %d" % number)
    transactions = list(root.changes.transactions(0))
    creation = CatalogChange(CatalogAction.CREATE, "ada", "g", 1, 2, {"part": b"bytes"})
    root.projections = root.projections.changed([creation])
    before, top = digest(root), store.write(root)
    assert sorted(blocks_of(top, store)) == sorted(store.used) == sorted(store.blocks)
    adopt(root, store)
    for each in (root, open_root(top, store)):
        assert digest(each) == before and each.indexes() == root.indexes()
        assert each.changes == root.changes and each.projections == root.projections
        assert list(each.changes.transactions(0)) == transactions
        assert all(segment.held is None for segment in each.changes.segments)
        assert store.write(each) == top and not store.written
        assert store.used == store.blocks.keys()


def test_a_heap_that_has_grown_much_since_waits_for_the_next_blocks(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("rayft.graph.storage.cells.heap._ENTERED_ANEW_MAX", 10)
    root, store = Root.empty(), BlockStore()

    def create(ids: range) -> None:
        write_set = WriteSet()
        write_set.create_nodes(list(ids), (), {"name": Vector.from_values(list(map(str, ids)))})
        root.apply(write_set)

    for ids, adopted in (range(100), 1), (range(100, 200), 1), (range(200, 240), 201):
        store.write(root.fork())
        create(ids)
        adopt(root, store)
        assert root.node_columns[0].heap.adopted.count == adopted
    assert [root.node_columns[0].heap.string(text) for text in ("0", "239")] == [1, 240]


def test_opening_reads_only_directories_and_a_lookup_one_block_of_its_index() -> None:
    store = BlockStore()
    top = store.write(people())
    root = open_root(top, store)
    assert sum(len(held.data) for held in store.blocks.values() if held.verified) < 10_000
    read = sum(held.verified for held in store.blocks.values())
    assert root.ranges["names"].ids_with(equality_key(("name 77",)) or b"") == [77]
    assert sum(held.verified for held in store.blocks.values()) == read + 1


def test_small_writes_add_little_to_the_stored_graph_also_in_forks() -> None:
    root, store, rng = people(), BlockStore(), Random(1)
    store.write(root)
    whole = store.written
    adopt(root, store)
    for fork in (root.fork(), open_root(store.write(root), store)):
        for _ in range(40):
            fork.apply(random_write(fork, rng, 1))
        store.write(fork)
        assert store.written < whole // 20


def scattered_changes(root: Root, seed: int) -> Root:
    """A fork with a few changes of each kind in each of the graph's four chunks."""
    fork, write_set = root.fork(), WriteSet()
    nodes = np.arange(seed, NODES, 1_700)
    write_set.set_node_property(nodes, "age", Vector.from_values([100 + seed] * len(nodes)))
    ids = np.arange(len(nodes)) + root.next_relationship_id
    write_set.create_relationships(ids, "R", nodes, nodes[::-1], {})
    write_set.delete_relationships(nodes)
    fork.apply(write_set)
    return fork


def with_long_tails_and_full_patches(store: BlockStore) -> Root:
    root, write_set = store.reopened(people()), WriteSet()
    nodes = np.arange(9, 3 * 4_096, 16)
    ends = np.arange(0, NODES, 5)
    write_set.set_node_property(nodes, "age", Vector.from_values([50] * len(nodes)))
    write_set.create_relationships(ends // 5 + 10 * 4_096, "R", ends, ends, {})
    root.apply(write_set)
    return store.reopened(root)


def test_forks_store_no_tail_or_chunk_of_their_own_for_a_few_changes() -> None:
    store = BlockStore()
    root = with_long_tails_and_full_patches(store)
    store.write(scattered_changes(root, 1))  # the chunks that overflow, which the next fork shares
    assert store.written > 3 * 4_096 * 9
    fork = scattered_changes(root, 2)
    top = store.write(fork)
    assert store.written < 8_000
    assert answers(open_root(top, store), 1) == answers(fork, 1)


def test_a_fork_with_a_few_changes_reads_the_flat_copy_of_its_parent() -> None:
    store, nodes = BlockStore(), np.arange(NODES)
    root = with_long_tails_and_full_patches(store)
    expected = [part.tolist() for part in scattered_changes(root, 1).expand(nodes, "both")]
    read_often(root)
    fork, copied = scattered_changes(root, 1), COPIES.size_bytes
    for _ in range(5):
        assert [part.tolist() for part in fork.expand(nodes, "both")] == expected
    assert root.flat_adjacency("both") and COPIES.size_bytes < copied + NODES


def test_a_search_waits_for_the_text_index_that_is_filled_after_opening(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    root = people()
    write_set = WriteSet()
    may_fill = threading.Event()
    fill = maintenance._fill
    write_set.create_index(IndexSpec("P", ("name",), "text", name="texts"))
    root.apply(write_set)
    monkeypatch.setattr(maintenance, "_fill", lambda *given: may_fill.wait(60) and fill(*given))
    root, write_set = BlockStore(VERSION).reopened(root), WriteSet()
    index = root.schema.indexes["texts"]
    write_set.set_node_property([1, 12_345], "name", Vector.from_values(["x12345", "y"]))
    root.apply(write_set)
    assert index.state == "POPULATING"
    threading.Timer(0.01, may_fill.set).start()
    found = root.index_search(index.info, "ENDS WITH", "2345", iter(lambda: 100, 0))
    assert sorted(np.concatenate(list(found)).tolist()) == [1, 2_345]


def test_values_that_were_read_do_not_change_with_a_later_write() -> None:
    root, ids, read = BlockStore().reopened(people(500)), np.arange(100, 400), []
    for age in (7, 8, 9):
        write_set = WriteSet()
        write_set.set_node_property(ids, "age", Vector.from_values([age] * len(ids)))
        root.apply(write_set)
        read.append(root.node_property(ids, "age"))
    assert [set(ages.to_list()) for ages in read] == [{7}, {8}, {9}]


def test_a_little_garbage_in_blocks_does_not_load_the_other_strings() -> None:
    root = BlockStore().reopened(people())
    write_set = WriteSet()
    write_set.set_node_property(np.arange(3), "name", Vector.from_values(["a", "b", "c"]))
    root.apply(write_set)
    compact(root, thorough=True)
    assert root.node_columns[root.key_names.ids["name"]].heap.adopted.pages


@pytest.mark.sampled(1)
@pytest.mark.parametrize("has_room", [True, False])
def test_stored_strings_and_runs_are_rewritten_only_if_there_is_room(
    has_room: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    twin, write_set, ids = people(), WriteSet(), np.arange(6_000)
    root = BlockStore().reopened(twin.fork())
    stored = root.ranges["names"].live_runs[0][0]
    monkeypatch.setattr(SPARE_MEMORY, "has_room", lambda size_bytes: has_room)
    write_set.set_node_property(ids, "name", Vector.from_values([f"other {i}" for i in ids]))
    for each in (root, twin):
        each.apply(write_set)
    compact(root, thorough=True)
    assert any(run is stored for run, _ in root.ranges["names"].live_runs) != has_room
    assert bool(root.node_columns[root.key_names.ids["name"]].heap.adopted.pages) != has_room
    assert answers(root, 1) == answers(twin, 1)


def test_a_tiny_graph_takes_few_bytes() -> None:
    store = BlockStore()
    store.write(people(20))
    assert store.written < 10_000


def test_roots_that_are_opened_together_share_what_is_equal() -> None:
    root, store, write_set = people(), BlockStore(), WriteSet()
    one = store.reopened(root)
    write_set.set_node_property([5], "age", Vector.from_values([99]))
    root.apply(write_set)
    other = store.reopened(root)
    ages, other_ages = (each.node_columns[root.key_names.ids["age"]] for each in (one, other))
    assert (ages.value(5), other_ages.value(5)) == (2, 99)
    assert ages.chunks[1] is other_ages.chunks[1]
    assert one.topology.outgoing.groups[0] is other.topology.outgoing.groups[0]


def test_roots_with_different_deletions_of_one_node_do_not_share_its_lists() -> None:
    root, store = people(), BlockStore()
    relationships = root.expand(np.array([0]), "in")[1]
    forks = []
    for deleted in relationships[:2].tolist():
        fork, write_set = root.fork(), WriteSet()
        write_set.delete_relationships([deleted])
        fork.apply(write_set)
        forks.append((deleted, store.reopened(fork)))
    for deleted, fork in forks:
        read_often(fork)
        left = fork.expand(np.array([0, 0]), "in")[1]
        assert set(left.tolist()) == set(relationships.tolist()) - {deleted}


def test_adoption_frees_the_heap_and_reads_do_not_fill_it_again() -> None:
    store = BlockStore()
    store.write(people())  # the store's own bytes are not traced
    tracemalloc.start()
    try:
        root = people()
        read_often(root)
        before = tracemalloc.get_traced_memory()[0]
        store.write(root)
        adopt(root, store)
        read_often(root)
        gc.collect()
        assert tracemalloc.get_traced_memory()[0] - store.written < before // 4
    finally:
        tracemalloc.stop()
    assert root.flat_adjacency("out") is not None


def test_reading_single_nodes_takes_little_memory_for_the_newest_relationships():
    root, write_set, nodes = Root.empty(), WriteSet(), 32_768
    write_set.create_nodes(np.arange(nodes), ("N",), {})
    sources = np.random.default_rng(1).permutation(nodes)[:7_000]
    write_set.create_relationships(np.arange(len(sources)), "R", sources, sources[::-1], {})
    root.apply(write_set)
    root = BlockStore().reopened(root)
    outgoing = root.topology.outgoing
    assert all(is_tail(group.runs[-1].size) for group in outgoing.groups.values())
    tracemalloc.start()
    try:
        for number, node in enumerate(sources.tolist()):
            found = map(list, outgoing.of_type(root.table, 0, node))
            assert [*found] == [[number], [sources[-1 - number]]]
        assert tracemalloc.get_traced_memory()[0] < 30 * len(sources)
    finally:
        tracemalloc.stop()


def test_adoption_lets_go_of_blocks_that_have_moved() -> None:
    store, rng = BlockStore(), Random(2)
    root = store.reopened(people())
    for _ in range(20):
        root.apply(random_write(root, rng, 30))
    read_often(root)
    expected = answers(root, 1)
    store.write(root)
    places = [weakref.ref(held) for held in store.blocks.values()]
    move_blocks(store, store.used)
    adopt(root, store)
    gc.collect()
    assert not any(place() for place in places)
    assert answers(root, 1) == expected


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
def test_deferred_merges_change_no_answer_and_keep_no_old_block(
    monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    monkeypatch.setattr(groups, "_TAIL_MAX", 8)
    monkeypatch.setattr("rayft.graph.storage.stored.groups._MERGED_MAX", 12_000)
    store = BlockStore()
    rng = Random(seed)
    twin = people()
    root = store.reopened(people())

    def write() -> None:
        write_set = WriteSet()
        nodes = np.array(rng.sample(range(NODES), rng.choice((3, 300))))
        ids = np.arange(len(nodes)) + twin.next_relationship_id
        write_set.create_relationships(ids, rng.choice("RS"), nodes, nodes[::-1], {})
        gone = np.array(rng.sample(range(twin.next_relationship_id), 20))
        write_set.delete_relationships(gone[twin.table.mask(gone)])
        root.apply(write_set)
        twin.apply(write_set)

    for _ in range(25):
        write()
        captured = root.fork()
        store.defers_merges = rng.random() < 0.9
        write()
        if rng.random() < 0.2:
            BlockStore().write(root)  # a backup merges all runs, but nobody adopts its blocks
        store.write(captured)
        adopt(root, store)
    assert answers(root, 1) == answers(twin, 1) == answers(store.reopened(root), 1)
    del captured
    BlockStore().write(root)
    store.write(root)
    places = [weakref.ref(held) for held in store.blocks.values()]
    move_blocks(store, store.used)
    adopt(root, store)
    gc.collect()
    assert not any(place() for place in places)


def test_chunks_that_were_edited_during_a_move_let_go_of_the_old_places() -> None:
    store, rng, twin = BlockStore(), Random(2), people()
    root = store.reopened(people())
    for _ in range(20):
        root.apply(write_set := random_write(twin, rng, 1))
        twin.apply(write_set)
    places = [weakref.ref(held) for held in store.blocks.values()]
    move_blocks(store, store.used)
    adopt(root, store)
    gc.collect()
    assert not any(place() for place in places)
    assert digest(root) == digest(twin) == digest(store.reopened(root))


def test_readers_get_the_same_answers_while_blocks_are_read_and_adopted() -> None:
    root, store = people(), BlockStore()
    root.apply(random_write(root, Random(5), 20))
    expected, found = answers(root, 3), []
    root = store.reopened(root)
    readers = [threading.Thread(target=lambda: found.append(answers(root, 3))) for _ in range(3)]
    for reader in readers:
        reader.start()
    for _ in range(20):
        move_blocks(store, store.used)
        adopt(root, store)
        readers[0].join(0.005)
    for reader in readers:
        reader.join()
    assert found == [expected] * 3


@pytest.mark.slow
def test_writes_checkpoints_and_reads_in_three_threads(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(DECODED, "bytes_max", 300_000)
    rng, store, head, twin = Random(3), BlockStore(), people(), people()
    interval = sys.getswitchinterval()
    sys.setswitchinterval(1e-5)
    try:
        with ThreadPoolExecutor(2) as pool:
            for step in range(13):
                start, expected = head.fork(), twin.fork()
                read, top = pool.submit(answers, start, step), pool.submit(store.write, start)
                for _ in range(30):
                    write_set = random_write(twin, rng, rng.choice([1, 1, 1, 8, 60]))
                    head.apply(write_set)
                    twin.apply(write_set)
                    adopt(head, store)
                assert digest(open_root(top.result(), store)) == digest(expected)
                if step % 3 == 0:
                    move_blocks(store, store.used)
                adopt(head, store)
                assert read.result() == answers(expected, step)
    finally:
        sys.setswitchinterval(interval)
    assert answers(head, 0) == answers(twin, 0) and digest(head) == digest(twin)


def use_everything(root: Root) -> None:
    digest(root)
    root.expand(np.arange(root.next_node_id), "both")
    for entries in root.ranges.values():
        list(entries.walk(b"", END))
    for column in root.node_columns:
        column.heap.strings([f"name {i}" for i in range(0, 1_500, 10)])


def test_each_block_that_is_damaged_or_missing_raises_an_error() -> None:
    store = BlockStore()
    top = store.write(people(1_500))
    for name, held in list(store.blocks.items()):
        store.blocks[name] = Held(name, held.data[:-1] + bytes([held.data[-1] ^ 1]))
        with pytest.raises(CorruptionError, match="damaged"):
            use_everything(open_root(top, store))
        del store.blocks[name]
        with pytest.raises(CorruptionError, match="missing"):
            open_root(top, store)
        store.blocks[name] = held


def test_blocks_with_a_fitting_checksum_and_a_wrong_form_are_refused() -> None:
    store = BlockStore()
    top = store.write(people(1_500))
    for name, held in list(store.blocks.items()):
        store.blocks[name] = Held(block_name(held.data[:-1]), held.data[:-1])
        with pytest.raises(CorruptionError, match="malformed"):
            use_everything(open_root(top, store))
        store.blocks[name] = held


def test_offsets_that_lead_out_of_a_run_are_refused() -> None:
    store = BlockStore()
    root = store.reopened(people())
    block = root.topology.outgoing.groups[0].runs[0].block
    assert block is not None
    held = store.blocks[block.name]
    held.data, held.verified = held.data[:-82] + b"\xff\xff" + held.data[-80:], True
    with pytest.raises(CorruptionError, match="malformed"):
        read_often(root)


@pytest.mark.parametrize("offset", [2**16 - 1, 0])
def test_offsets_that_rot_after_their_verification_raise_an_error(offset: int) -> None:
    store = BlockStore()
    root = store.reopened(people())
    block = root.topology.outgoing.groups[0].runs[0].block
    assert block is not None
    held = store.blocks[block.name]
    held.data = data = bytearray(held.data)
    root.expand(np.array([0]), "out")
    data[-802:-800] = offset.to_bytes(2, "little")
    with pytest.raises(CorruptionError, match="changed since it was verified"):
        root.expand(np.arange(4_096), "out")


def test_a_directory_with_any_byte_changed_opens_or_is_called_corrupt() -> None:
    store, rng = BlockStore(), Random(1)
    top = store.write(people(40))
    for name in (top, *DirectoryReader(store, top).directories):
        held = store.blocks[name]
        for _ in range(40):
            data = bytearray(held.data)
            data[rng.randrange(len(data))] ^= 1 << rng.randrange(8)
            store.blocks[name] = Held(block_name(bytes(data)), bytes(data))
            with suppress(CorruptionError):
                open_root(top, store)
        store.blocks[name] = held


def test_strings_with_one_hash_keep_their_own_numbers(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(hashes, "crc32", lambda data: len(data))
    monkeypatch.setattr(heaps, "BLOCK_ENTRIES", 50)
    store = BlockStore()
    root = store.reopened(people(400))
    heap: Heap = root.node_columns[root.key_names.ids["name"]].heap
    texts: list[str | None] = [f"name {i}" for i in range(0, 400, 9)]
    assert heap.strings([*texts, None, "name 999"]).tolist() == [*range(1, 401, 9), 0, 401]
    assert heap.string("name 399") == 400


def test_decoded_values_stay_within_their_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    DECODED.clear()
    monkeypatch.setattr(DECODED, "bytes_max", 400_000)
    root = BlockStore().reopened(people())
    names, sizes = root.node_columns[root.key_names.ids["name"]], []
    for start in [*range(0, NODES, 1_000)] * 2:
        ids = np.arange(start, start + 1_000)
        assert names.vector(ids).to_list() == [f"name {i}" for i in ids]
        sizes.append(DECODED.size_bytes)
    assert 300_000 < max(sizes) <= 400_000


def test_the_parts_of_a_large_heap_that_fit_are_decoded_once(monkeypatch) -> None:
    DECODED.clear()
    monkeypatch.setattr(DECODED, "bytes_max", 9 * NODES)  # less than a place for each value
    root = BlockStore().reopened(people())
    names = root.node_columns[root.key_names.ids["name"]]
    parts = [np.arange(NODES - 150, NODES), np.arange(700, 500, -1), np.arange(3_000, 3_150)]
    for ids in parts:
        assert names.vector(ids).to_list() == [f"name {i}" for i in ids]
    monkeypatch.delattr(ValuePage, "value")
    monkeypatch.delattr(ValuePage, "values")
    for ids in [*parts, np.concatenate(parts)[::7]]:
        assert names.vector(ids).to_list() == [f"name {i}" for i in ids]


@pytest.mark.parametrize("step", [1, 150], ids=["near", "far apart"])
def test_many_numbers_find_in_segments_what_each_finds_alone(step: int) -> None:
    root, write_set = Root.empty(), WriteSet()
    write_set.create_index(IndexSpec("N", ("a",)))
    root.apply(write_set)
    write_set = WriteSet()  # three nodes have each even number, also across two segments
    write_set.create_nodes(
        np.arange(9_000), ("N",), {"a": Vector.from_values([n // 3 * 2 for n in range(9_000)])}
    )
    write_set.delete_nodes(np.arange(0, 9_000, 7))
    root.apply(write_set)
    root, write_set = BlockStore().reopened(root), WriteSet()
    write_set.create_nodes([9_000, 9_001], ("N",), {"a": Vector.from_values([2_730.0, 2**53 + 1])})
    root.apply(write_set)
    (index,) = root.indexes()
    for more in ([], [-1], [2**53], [None]):
        asked = [2_730, *range(6_100, 0, -step), 0, 2_730, *more]
        rows, ids = root.index_lookup_rows(index, [Vector.from_values(asked)])
        alone = [
            (row, id) for row, a in enumerate(asked) for id in root.index_lookup_one(index, [a])
        ]
        assert [*zip(rows.tolist(), ids.tolist(), strict=True)] == alone


def test_new_relationships_leave_the_stored_ones_in_their_blocks() -> None:
    root, store, nodes = Root.empty(), BlockStore(), np.arange(2_000)
    for batch in range(3):
        write_set = WriteSet()
        write_set.create_nodes(nodes[: 0 if batch else None], ("N",), {})
        write_set.create_relationships(nodes + 2_000 * batch, "R", nodes, nodes, {})
        root.apply(write_set)
        (group,) = root.topology.outgoing.groups.values()
        assert sum(run.size for run in group.runs if run.heap_bytes) == 2_000
        assert root.expand(nodes[:1], "out", None)[1].tolist() == [0, 2_000, 4_000][: batch + 1]
        root = store.reopened(root)
        assert len(root.topology.outgoing.groups[0].runs) == 1


@pytest.mark.parametrize("odd", [5_000, 5_001, 5_000.5, 4_999], ids=str)
def test_serial_numbers_are_found_also_beside_one_that_is_out_of_line(odd: float) -> None:
    root, write_set = Root.empty(), WriteSet()
    write_set.create_index(IndexSpec("N", ("a",)))
    root.apply(write_set)
    numbers = [*range(904, 5_000), odd, *range(5_001, 9_096), *range(10_000, 10_500)]
    numbers[5_000] = numbers[5_000] + odd - 5_000
    write_set = WriteSet()
    write_set.create_nodes(np.arange(len(numbers)), ("N",), {"a": Vector.from_values(numbers)})
    write_set.delete_nodes([3, 8_300])
    root.apply(write_set)
    asked = [n / 2 for n in range(22_000)]
    wanted = sorted((int(2 * a), id) for id, a in enumerate(numbers) if id not in (3, 8_300))
    for state in (root, BlockStore().reopened(root)):
        rows, ids = state.index_lookup_rows(state.indexes()[0], [Vector.from_values(asked)])
        assert [*zip(rows.tolist(), ids.tolist(), strict=True)] == wanted


@pytest.mark.parametrize("lag", [0, 1])
def test_ascending_keys_leave_full_segments_in_their_blocks(lag: int) -> None:
    """A checkpoint is adopted ``lag`` batches after it began."""
    root, store, write_set = Root.empty(), BlockStore(), WriteSet()
    write_set.create_constraint(ConstraintSpec("N", ("a",), name="serial"))
    root.apply(write_set)

    def create(first: int, numbers: Any) -> None:
        write_set = WriteSet()
        ids = np.arange(first, first + len(numbers))
        write_set.create_nodes(ids, ("N",), {"a": Vector.from_values(list(numbers))})
        root.apply(write_set)

    for batch in range(6):
        before = root.fork()
        create(5_000 * batch, range(10_000 * batch, 10_000 * batch + 10_000, 2))
        store.write(before if lag else root)
        adopt(root, store)
        if not batch:
            store.write(root)
            adopt(root, store)
    ((run, _),) = root.ranges["serial"].live_runs
    assert len(run.blocks) >= 25_000 // 4_096
    assert not any(run._segments[: 20_000 // 4_096]), "they were not read back"
    create(30_000, range(60_000, 70_000, 2))
    create(35_000, range(1, 20_000, 2))  # among the others
    wanted = [n // 2 + (35_000 if n % 2 else 0) for n in range(70_000) if n < 20_000 or not n % 2]
    for state in (before, root, store.reopened(root)):
        ids = list(state.ranges["serial"].walk(b"", END))
        assert ids == (list(range(25_000)) if state is before else wanted)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("has_room", [True, False])
def test_a_stored_run_is_read_back_to_extend_another_only_if_there_is_room(
    has_room: bool, monkeypatch
) -> None:
    monkeypatch.setattr(SPARE_MEMORY, "has_room", lambda size_bytes: has_room)
    root, store, write_set = Root.empty(), BlockStore(), WriteSet()
    write_set.create_constraint(ConstraintSpec("N", ("a",), name="serial"))
    root.apply(write_set)
    for ids in np.split(np.arange(86_000), [75_000, 84_000]):
        store.write(root)
        adopt(root, store)
        write_set = WriteSet()
        write_set.create_nodes(ids, ("N",), {"a": Vector.from_values(ids.tolist())})
        root.apply(write_set)
    entries = root.ranges["serial"]
    assert [run.size for run, _ in entries.live_runs] == (
        [86_000] if has_room else [75_000, 11_000]
    )
    assert list(entries.walk(b"", END)) == list(range(86_000))
