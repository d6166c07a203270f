"""A purged root has the same contents, and its blocks say nothing about what was deleted."""

from random import Random

import numpy as np
import pytest
from neo4j.time import Date

from rayft.actors.upgrade.roots.reader import OLD_VERSION, open_any_root
from rayft.graph.storage.cells import tables
from rayft.graph.storage.digest import digest
from rayft.graph.storage.index.sort_keys import END
from rayft.graph.storage.reading.state import RootState
from rayft.graph.storage.schema import IndexSpec
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored import heaps, index_runs
from rayft.graph.storage.stored.purging import purge_root
from rayft.graph.storage.stored.roots import VERSION
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.values.vector import Vector
from tests.support.block_store import BlockStore
from tests.unit.graph.storage.stored.test_storage_blocks import answers, people, random_write

pytestmark = [
    pytest.mark.extended(needs="generated cases"),
    pytest.mark.usefixtures("lone_surrogates"),
]

NODES = 9_000


@pytest.fixture(autouse=True)
def small_segments(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(index_runs, "_SEGMENT_BITS", 12)


def purged(top: bytes, store: BlockStore) -> bytes:
    steps = purge_root(top, store, open_any_root)
    store.written = 0
    try:
        while True:
            next(steps)
    except StopIteration as end:
        return end.value


def with_deleted_secret(node: int, secret: int, store: BlockStore) -> bytes:
    """Store a graph in which one node had a secret in each of its values and relationships."""
    root, write_set, ids = Root.empty(), WriteSet(), np.arange(NODES)
    root.add_names([], [], [f"unused {i}" for i in range(tables.MANY_NAMES + 1)])
    for key in ("text", "number"):
        write_set.create_index(IndexSpec("P", (key,), name=key))
    write_set.create_index(IndexSpec("P", ("text",), name="parts", kind="text"))
    root.apply(write_set)
    write_set, numbers = WriteSet(), np.where(ids == node, secret, 2 * ids + 1)
    values = {
        "number": Vector.from_values(numbers.tolist()),
        "text": Vector.from_values([f"text {n:05}" for n in numbers]),
        "list": Vector.from_values([[n + 1] for n in numbers.tolist()]),
    }
    write_set.create_nodes(ids, ("P",), values)
    write_set.create_relationships(ids, "R", ids, np.where(ids == node, secret % 97, ids), values)
    for key, value in (("rare", secret), ("day", Date(2000 + secret % 97, 1, 1))):
        some = np.array([node, *range(node // 4096 * 4096 + 200, NODES)[:100]])
        write_set.set_node_property(some, key, Vector.from_values([value, *["other"] * 100]))
    root.apply(write_set)
    assert root.node_columns.sparse.chunks
    root, write_set = store.reopened(root), WriteSet()
    write_set.delete_relationships(np.array([node]))
    write_set.delete_nodes(np.array([node]))
    root.apply(write_set)
    return store.write(root)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("node", "secrets", "version"),
    [
        (100, (0, 2 * NODES), VERSION),
        (NODES - 1, (8_190, 8_192), VERSION),
        (4_096, (2, 12_000), OLD_VERSION),
    ],
)
def test_graphs_that_differed_only_in_deleted_values_get_the_same_blocks(
    node: int, secrets: tuple[int, int], version: int
) -> None:
    store = BlockStore(version)
    one, other = (with_deleted_secret(node, secret, store) for secret in secrets)
    assert one != other
    clean = purged(one, store)
    assert clean == purged(other, store)
    assert digest(open_any_root(clean, store)) == digest(open_any_root(one, store))
    assert purged(clean, store) == clean and not store.written


@pytest.mark.parametrize(
    "seed", [0, *[pytest.param(seed, marks=pytest.mark.slow) for seed in range(1, 6)]]
)
def test_a_purged_root_answers_and_changes_like_its_twin(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(heaps, "BLOCK_ENTRIES", 1_000)
    rng, store, root, twin = Random(seed), BlockStore(), people(), people()
    for step in range(6):
        for _ in range(8):
            write_set = random_write(twin, rng, rng.choice([1, 1, 8, 60, 2_500]))
            root.apply(write_set)
            twin.apply(write_set)
        root = open_any_root(purged(store.write(root), store), store)
        assert answers(root, step) == answers(twin, step) and digest(root) == digest(twin)


@pytest.mark.parametrize("node", [8_192, 12_287, 12_288])
def test_the_segments_before_the_first_removed_entry_are_not_read(
    node: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(index_runs, "_NARROW_BITS", 0)
    store, root, ids = BlockStore(), Root.empty(), np.arange(12_289)
    creation, indexing, deletion = WriteSet(), WriteSet(), WriteSet()
    creation.create_nodes(ids, ("P",), {"number": Vector.from_values(ids.tolist())})
    indexing.create_index(IndexSpec("P", ("number",), name="number"))
    deletion.delete_nodes(np.array([node]))
    for write_set in (creation, indexing, deletion):
        root.apply(write_set)
    top = store.write(root)
    ((run, _),) = open_any_root(top, store).ranges["number"].live_runs
    clean = open_any_root(purged(top, store), store)
    assert run.bits == 12
    assert not any(store.blocks[block.name].verified for block in run.blocks[:2])
    assert [*clean.ranges["number"].items(b"", END)] == [*root.ranges["number"].items(b"", END)]


def test_purging_knows_each_piece_of_a_root() -> None:
    """A new piece that is stored needs a step in ``purge_root``, or an erasure must name it."""
    cells = {"alive", "table", "labels_members", "node_columns", "relationship_columns"}
    named = {"changes", "projections", "triggers"}
    names = {"label_names", "type_names", "key_names", "database", "sources"}
    without_values = {"next_node_id", "next_relationship_id", "dangling", "epoch", *names}
    without_values.add("has_duplicates")
    known = {*cells, "topology", "ranges", "searches", "schema", *named, *without_values}
    assert set(RootState.__slots__) == known
