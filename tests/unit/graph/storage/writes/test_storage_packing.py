"""Packing makes a thinned-out graph as small as a new one, and changes none of its contents."""

import gc
import weakref

import numpy as np
import pytest

from rayft.graph.branches.diff import diff
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.adjacency import lists
from rayft.graph.storage.digest import digest, quick_digest
from rayft.graph.storage.snapshot import read_snapshot, write_snapshot
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored.cells import arrays_of
from rayft.graph.storage.stored.heap_usage import structure_bytes
from rayft.graph.storage.stored.purging import purge_root
from rayft.graph.storage.stored.roots import adopt, open_root
from rayft.graph.storage.write_fork import WriteFork
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.writes import repacking
from rayft.graph.storage.writes.compaction import adopt_pieces
from rayft.graph.storage.writes.repacking import Repacker
from rayft.graph.values.vector import Vector
from tests.support.block_store import BlockStore, Held

pytestmark = pytest.mark.extended(needs="large data")

# 6,000 survivors in 60 chunks, and far from them one chunk that is full.
OLD = np.arange(6_000) * 41 + 2**40
IDS = np.concatenate([OLD, np.arange(4_096) + 2**41])


def write(root, operation, *arguments):
    write_set = WriteSet()
    getattr(write_set, operation)(*arguments)
    root.apply(write_set)
    return root


def column(values):
    return Vector.from_values(list(values))


@pytest.fixture
def thin():
    """A ring of nodes, each of which has the id of its outgoing relationship."""
    values = {"n": column(range(len(IDS))), "text": column(f"t{id % 7}" for id in IDS.tolist())}
    root = write(Root.empty(), "create_nodes", IDS, ("A",), values)
    return write(root, "create_relationships", IDS, "R", IDS, np.roll(IDS, 1), values)


@pytest.fixture
def packed(thin):
    root = thin.fork()
    assert Repacker().pack(root)
    return root


def part_count(root):
    """The most chunks or groups that any piece has."""
    pieces = [*arrays_of(root), root.node_columns.sparse, root.relationship_columns.sparse]
    groups = [len(side.groups) for side in root.topology.sides()]
    return max([len(piece.chunks) for piece in pieces] + groups)


def answers(root):
    asked = np.random.default_rng(0).permutation(np.concatenate([IDS[::9], IDS[::50] - 1, [-1, 0]]))
    pages, start = [], 0
    while start is not None:
        ids, start = root.scan_nodes("A", start, 5_000)
        pages += ids.tolist()
    return [
        pages,
        root.scan_relationships("R", OLD.item(4_000) + 1, 300)[0].tolist(),
        root.has_label(asked, "A").tolist(),
        root.node_property(asked, "text").to_list(),
        root.relationship_property(asked, "n").to_list(),
        np.concatenate(list(root.nodes_holding("A", "text", "t3"))).tolist(),
        np.array(root.expand(asked, "both")).tolist(),
        root.degree(asked, "in").tolist(),
    ]


def test_survivors_take_as_few_chunks_as_new_entities_would(thin, packed):
    assert (part_count(thin), part_count(packed)) == (62, 3)
    assert digest(packed) == digest(thin)
    assert structure_bytes(thin) > 62 * 4_096 * 40 > 5 * structure_bytes(packed)
    assert not Repacker().pack(packed, thorough=True)
    assert not list(diff(thin, packed).changes())
    assert packed.nodes_alive(packed.some_nodes("A", 100)).all()


@pytest.mark.sampled(1)
@pytest.mark.parametrize("is_stored", [False, True])
def test_flat_copies_of_packs_give_the_same_answers_before_and_after_writes(
    thin, packed, is_stored
):
    root, expected = BlockStore().reopened(packed) if is_stored else packed, answers(thin)
    for _ in range(25):
        assert answers(root) == expected
    assert root.flat_adjacency("both") is not None
    for each in (thin, root):
        write(each, "set_node_property", OLD[::18], "text", Vector.constant("t3", len(OLD[::18])))
        write(each, "create_relationships", [2**42], "R", OLD[:1], OLD[4_500:4_501], {})
        write(each, "delete_relationships", OLD[9::900])
    assert answers(root) == answers(thin) != expected


@pytest.mark.parametrize("is_small", [False, True])
def test_a_flat_copy_has_unread_groups_only_in_a_small_graph(packed, is_small, monkeypatch):
    if not is_small:
        monkeypatch.setattr(lists, "_SMALL_GROUPS_MAX", 2)
    root = BlockStore().reopened(packed)
    for _ in range(20):
        root.expand(OLD[:1_000], "out")
    assert (root.flat_adjacency("out") is not None) == is_small


def test_packing_goes_on_in_bounded_steps_between_writes(thin, monkeypatch):
    monkeypatch.setattr(repacking, "_STEP_CHUNKS_MAX", 40)
    root, packer, steps = thin.fork(), Repacker(), 0
    while packer.is_due(root):
        before = len(root.alive.chunks)
        packer.pack(root, goes_on=lambda: False)
        assert before - len(root.alive.chunks) <= 10
        steps += 1
        for each in (thin, root):
            write(each, "set_node_property", [OLD.item(150 * steps)], "n", column([-1]))
    assert part_count(root) == 3
    assert digest(root) == digest(thin)


def test_packs_shrink_and_vanish_with_their_entities(packed):
    write(packed, "delete_relationships", IDS)
    write(packed, "delete_nodes", OLD[OLD % 3 > 0])
    assert Repacker().pack(packed)
    assert [pack.size for pack in packed.alive.packing.packs.values()] == [2_000]
    assert Repacker().pack(write(packed, "delete_nodes", OLD[OLD % 3 == 0]), thorough=True)
    assert not packed.has_packs


@pytest.mark.sampled(1)
@pytest.mark.parametrize("late", [OLD[:1] + 1, OLD[50::500] - 1, OLD[-1:] + np.arange(1, 5_000)])
def test_ids_in_the_range_of_a_pack_can_still_be_created(thin, packed, late):
    for root in (thin, packed):
        write(root, "create_nodes", late, ("A",), {"text": Vector.constant("t3", len(late))})
        write(root, "create_relationships", late, "R", late, OLD[: len(late)], {})
    assert answers(packed) == answers(thin)
    assert digest(packed) == digest(thin)


def test_a_single_entity_with_the_highest_id_so_far_may_fall_into_a_pack():
    ids, late = OLD[:150], OLD.item(150)
    plain = write(Root.empty(), "create_nodes", ids, ("A",), {})
    packed = write(plain, "create_relationships", ids, "R", ids, ids, {}).fork()
    for of_nodes in (True, False):
        repacking.pack_chunks(packed, of_nodes, sorted(plain.alive.chunks))
    assert late < min(packed.alive.packing.stop, packed.table.packing.stop)
    for root in (plain, packed):
        write(root, "create_node", late, ("A",), {"n": 1})
        write(root, "create_relationship", late, "R", late, ids.item(0), {"n": 2})
    assert digest(packed) == digest(plain)


def test_a_checkpoint_shares_the_blocks_that_packing_has_not_touched(thin):
    store = BlockStore()
    root = store.reopened(thin)
    full = root.table.chunks[2**41 >> 12].stored.base.name
    Repacker().pack(root)
    start = root.fork()
    adopt_pieces(root, start, store.reopened(start))
    adopt(root, store)
    assert full in store.used
    store.write(write(root, "set_node_property", OLD[:1], "n", column([-1])))
    assert store.written < 2_000
    assert diff(start, root).nodes.ids().tolist() == [OLD[0]]


def test_a_branch_keeps_sharing_what_its_parent_has_not_packed(thin):
    store, full = BlockStore(), 2**41 >> 12
    parent = store.reopened(thin)
    branch, expected = parent.fork(), answers(parent)
    Repacker().pack(parent)
    for ours, theirs in zip(arrays_of(parent), arrays_of(branch), strict=True):
        assert ours.chunks.get(full) is theirs.chunks.get(full)
    for ours, theirs in zip(parent.topology.sides(), branch.topology.sides(), strict=True):
        assert ours.groups[full] is theirs.groups[full]
    assert not branch.has_packs and answers(branch) == expected
    store.write(parent)
    assert store.written > 200_000
    Repacker().pack(branch)
    store.write(branch)
    assert store.written < 2_000, "equal packs are stored once"


def test_an_image_is_written_without_packs(thin, packed):
    root = read_snapshot(write_snapshot(packed))
    assert packed.has_packs and not root.has_packs
    assert answers(root) == answers(packed) == answers(thin)


def test_purging_removes_an_overwritten_value_from_a_pack(packed):
    store, secret = BlockStore(), 0x1122334455667788
    root = store.reopened(
        write(packed, "set_node_property", OLD[:999], "n", column([secret, *range(998)]))
    )
    steps = purge_root(
        store.write(write(root, "set_node_property", OLD[:1], "n", column([1]))), store
    )
    store.used = set()
    with pytest.raises(StopIteration) as end:
        while True:
            next(steps)
    purged = open_root(end.value.value, store)
    assert purged.has_packs and digest(purged) == digest(root)
    assert not any(secret.to_bytes(8, "little") in store.blocks[name].data for name in store.used)


def test_a_damaged_block_stops_a_step_and_leaves_the_root_whole(thin):
    store = BlockStore()
    root = store.reopened(thin)
    held = store.blocks[root.topology.incoming.groups[(2**40 >> 12) + 5].runs[0].block.name]
    good, held.data = held.data, bytes(len(held.data))
    with pytest.raises(CorruptionError):
        Repacker().pack(root)
    held.data = good
    assert not root.has_packs and answers(root) == answers(thin)


def test_equal_chunks_of_different_packs_do_not_share_their_digests():
    store, roots = BlockStore(), []
    for step in (5_000, 6_000):
        root = write(Root.empty(), "create_nodes", np.arange(9) * step, ("A",), {})
        assert Repacker().pack(root)
        roots.append(store.reopened(root))
        assert quick_digest(roots[-1], scrub_round=15) == digest(root)


def test_a_reopened_root_releases_the_old_place_of_a_pack(packed):
    """The old place would keep a deleted block file on the disk."""
    store, start = BlockStore(), packed.fork()
    adopt_pieces(packed, start, store.reopened(start))
    name = packed.alive.packing.covering(OLD.item(0)).block.name
    old = weakref.ref(store.blocks[name])
    old().moved = True
    store.blocks[name] = Held(name, old().data)
    adopt(packed, store)
    gc.collect()
    assert old() is None


def test_the_packed_fork_of_a_long_write_catches_up_with_an_unpacked_head(thin):
    long, short = WriteSet(), WriteSet()
    long.delete_relationships(OLD[::2])
    short.create_nodes(OLD[:1] + 1, ("A",), {})
    short.create_relationships(OLD[:1] + 1, "R", OLD[:1] + 1, OLD[-1:], {})
    root = thin.fork()
    root.apply(long)
    assert Repacker().pack(root)
    fork = WriteFork(root, long)
    thin.apply(short)
    fork.catch_up([short])
    head = fork.in_place_of(thin)
    thin.apply(long)
    assert (digest(head), answers(head)) == (digest(thin), answers(thin))
