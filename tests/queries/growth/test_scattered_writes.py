"""Counts the bytes that a write copies and stores when it is spread over a whole stored graph.

The same number of changes goes to a graph and to one four times as large. The state before the
write stays alive, as it does for a branch, for the past and for an open transaction.
"""

import gc
import tracemalloc
from collections.abc import Callable
from typing import NamedTuple

import numpy as np
import pytest

from rayft.graph.branches.root_sharing import own_bytes
from rayft.graph.storage.digest import quick_digest
from rayft.graph.storage.schema import IndexSpec
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored.roots import adopt, open_root
from rayft.graph.storage.stored.warming import warm
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.writes import growth
from rayft.graph.storage.writes.growth import copied_bytes, growth_bytes
from rayft.graph.values.vector import IntArray, Vector
from tests.support.block_store import BlockStore

pytestmark = pytest.mark.extended(needs="large data")

CHANGES = 600


def values(ids: IntArray, form: Callable[[int], object] = int) -> Vector:
    return Vector.from_values(list(map(form, ids.tolist())))


def detach_delete(write_set: WriteSet, ids: IntArray) -> None:
    write_set.delete_relationships(ids)
    write_set.delete_nodes(ids)


# Each write, with the bytes for each change that it may hold in memory and add to the files.
WRITES: dict[str, tuple[Callable[[WriteSet, IntArray], object], int, int]] = {
    "relationships": (lambda w, ids: w.delete_relationships(ids), 1_000, 100),
    "nodes": (detach_delete, 2_500, 200),
    "labels": (lambda w, ids: w.remove_label(ids, "Other"), 200, 30),
    "added labels": (lambda w, ids: w.add_label(ids, "Some"), 200, 30),
    "numbers": (lambda w, ids: w.set_node_property(ids, "number", values(-ids)), 200, 40),
    "removed values": (
        lambda w, ids: w.set_node_property(ids, "number", Vector.constant(None, len(ids))),
        200,
        40,
    ),
    "strings": (lambda w, ids: w.set_node_property(ids, "text", values(ids, hex)), 500, 150),
    "indexed values": (lambda w, ids: w.set_node_property(ids, "key", values(-ids)), 1_500, 300),
    "rare values": (lambda w, ids: w.set_node_property(ids, "rare", values(ids)), 300, 50),
    "weights": (lambda w, ids: w.set_relationship_property(ids, "weight", values(-ids)), 200, 40),
}


class Stored(NamedTuple):
    store: BlockStore
    root: Root

    def spread(self, seed: int) -> IntArray:
        return np.random.default_rng(seed).choice(self.root.node_count, CHANGES, replace=False)


@pytest.fixture(scope="module", params=[36, 144], ids="{} chunks".format)
def stored(request: pytest.FixtureRequest) -> Stored:
    """A graph whose nodes each have one relationship, which is a loop with the node's id."""
    root = Root.empty()
    root.add_names([], [], [f"unused {number}" for number in range(300)])
    write_set = WriteSet()
    write_set.create_index(IndexSpec("Node", ("key",)))
    root.apply(write_set)
    ids = np.arange(request.param * 4_096)
    numbers = values(ids)
    texts = values(ids % 1_000, str)
    write_set = WriteSet()
    write_set.create_nodes(
        ids, ("Node", "Other"), {"key": numbers, "number": numbers, "text": texts}
    )
    write_set.create_relationships(ids, "R", ids, ids, {"weight": numbers})
    write_set.add_label(ids[::10], "Some")
    write_set.set_node_property(ids[::10], "rare", values(-ids[::10]))
    root.apply(write_set)
    store = BlockStore()
    root = store.reopened(root)
    for _ in warm(root):
        pass
    return Stored(store, root)


def traced(make: Callable[[], Root]) -> tuple[Root, int]:
    """Return a new state, and the memory that only it holds."""
    make()  # this fills the caches that all states share
    gc.collect()
    tracemalloc.start()
    try:
        root = make()
        gc.collect()
        return root, tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()


def applied(root: Root, write_set: WriteSet) -> Root:
    fork = root.fork()
    fork.apply(write_set)
    return fork


@pytest.mark.sampled(1)
@pytest.mark.parametrize("kind", WRITES)
def test_a_spread_write_costs_what_it_changes(stored: Stored, kind: str) -> None:
    write, held_max, written_max = WRITES[kind]
    write_set = WriteSet()
    write(write_set, stored.spread(1))
    branch, held = traced(lambda: applied(stored.root, write_set))
    top = stored.store.write(branch)
    assert held <= held_max * CHANGES
    assert own_bytes(stored.root, branch) <= held_max * CHANGES
    assert growth_bytes(stored.root, write_set) <= held_max * CHANGES
    assert stored.store.written <= written_max * CHANGES
    assert quick_digest(open_root(top, stored.store)) == quick_digest(branch)
    assert quick_digest(branch) != quick_digest(stored.root)


@pytest.mark.slow
@pytest.mark.parametrize("kind", WRITES)
def test_small_batches_in_the_order_of_a_scan_copy_no_table(stored: Stored, kind: str) -> None:
    write, held_max, _ = WRITES[kind]
    ids = np.arange(0, stored.root.node_count, 100)
    root = stored.root
    for batch in np.array_split(ids, len(ids) // 100):
        write_set = WriteSet()
        write(write_set, batch)
        root = applied(root, write_set)
    assert own_bytes(stored.root, root) <= held_max * len(ids)


def test_a_spread_deletion_reserves_no_memory_for_copies(stored: Stored) -> None:
    ids = np.sort(stored.spread(1))
    assert copied_bytes(stored.root, ids[:0], ids) == 0


def test_a_deletion_reserves_memory_for_the_chunks_that_overflow(
    stored: Stored, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(growth, "_SAMPLE_ROWS", 12)
    ids = np.arange(0, stored.root.node_count, 4)
    table_bytes = stored.root.table.memory_bytes() + stored.root.relationship_columns.memory_bytes()
    assert copied_bytes(stored.root, ids[:0], ids) == table_bytes


@pytest.mark.sampled(1)
def test_opened_branches_share_the_patches_of_their_parent(stored: Stored) -> None:
    write_set = WriteSet()
    write_set.delete_relationships(np.arange(0, stored.root.node_count, 20))
    parent = stored.store.reopened(applied(stored.root, write_set))
    write_set = WriteSet()
    write_set.set_node_property([1], "number", Vector.constant(0, 1))
    top = stored.store.write(applied(stored.store.reopened(parent), write_set))
    _, held = traced(lambda: open_root(top, stored.store, stored.store.shared))
    assert held < parent.table.chunks.size_bytes // 2


def test_past_states_share_their_blocks(stored: Stored) -> None:
    """Each state of a series of deletions is stored and kept."""
    head = stored.root.fork()
    past = []
    written = 0
    for ids in np.array_split(stored.spread(2), 4):
        write_set = WriteSet()
        write_set.delete_relationships(ids)
        head.apply(write_set)
        past.append(head.fork())
        stored.store.write(head)
        adopt(head, stored.store)
        written += stored.store.written
    assert written <= 400 * CHANGES
    assert sum(own_bytes(stored.root, state) for state in past) <= 2_500 * CHANGES
