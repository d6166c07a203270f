"""Writes of any size to stored and shared chunks give the cells that plain arrays would have."""

import numpy as np
import pytest

from rayft.graph.errors import CorruptionError
from rayft.graph.storage.base.blocks import blocks_of
from rayft.graph.storage.cells import chunked
from rayft.graph.storage.cells.chunked import PATCH_CELLS_MAX, ZEROS, CellChunk, StoredChunk
from rayft.graph.storage.cells.patches import row_format
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored import roots
from rayft.graph.storage.stored.purging import purge_root
from rayft.graph.storage.stored.roots import adopt, open_root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.values.vector import IntArray, Kind, Vector
from tests.support.block_store import BlockStore
from tests.unit.graph.storage.stored.test_storage_blocks import move_blocks

pytestmark = pytest.mark.extended(needs="generated cases")

IDS = np.arange(6 * 4_096)
SECRET = 0x5EC2E7 << 32


@pytest.fixture(autouse=True)
def few_chunks_take_patches(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(chunked, "_COPIED_CHUNKS_MAX", 4)


def graph() -> Root:
    root = Root.empty()
    write_set = WriteSet()
    write_set.create_nodes(IDS, ("A",), {})
    write_set.create_relationships(IDS, "R", IDS, IDS[::-1], {"p": Vector(Kind.INT, IDS + SECRET)})
    root.apply(write_set)
    return root


def check(root: Root, model: IntArray, ids: IntArray) -> None:
    """``model`` has the value of each relationship, and 0 for a deleted one."""
    expected = model[ids]
    types, sources, _ = root.table.ends(ids)
    assert np.array_equal(types, np.where(expected, 0, -1))
    assert np.array_equal(sources, np.where(expected, ids, 0))
    assert root.relationship_property(ids, "p").to_list() == [v or None for v in expected.tolist()]
    for one in ids[:40].tolist():
        assert (one in root.table) == (root.table.get(one) is not None) == bool(model[one])
        assert root.relationship_columns[0].value(one) == (model[one] or None)
    assert root.table.count == root.relationship_columns.count(0) == np.count_nonzero(model)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(4))
def test_each_state_keeps_its_cells(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(chunked, "_MEMORY_PATCH_CELLS_MAX", 300)
    if seed % 2:
        monkeypatch.setattr(roots, "_NARROW_RELATIONSHIPS_MIN", 0)
    random = np.random.default_rng(seed)
    store = BlockStore()
    root = store.reopened(graph()) if seed else graph()
    model = IDS + SECRET
    states = []
    for step in range(1, 50):
        ids = random.choice(model.nonzero()[0], random.choice([1, 20, 60, 300, 900]), replace=False)
        start = root.fork()
        write_set = WriteSet()
        model = model.copy()
        if random.random() < 0.5:
            write_set.delete_relationships(ids)
            model[ids] = 0
        else:
            model[ids] = ids + (step << 20)
            write_set.set_relationship_property(ids, "p", Vector(Kind.INT, model[ids]))
        root.apply(write_set)
        states.append((root.fork(), model))
        action = random.integers(8)
        if action == 0:
            root = store.reopened(root)
        elif action < 4:
            top = store.write(start if action < 3 else root)
            if action % 2:
                move_blocks(store, set(blocks_of(top, store)))
            adopt(root, store)
        check(root, model, ids)
        check(root, model, random.permutation(IDS)[: random.choice([30, 1_000, len(IDS)])])
        check(root, model, IDS[ids[0] :][: random.choice([50, 9_000])])
    for state, cells in states:
        check(state, cells, IDS)


def test_a_page_table_outlasts_the_patches_of_all_its_forks() -> None:
    root = BlockStore().reopened(graph())
    shuffled = np.random.default_rng(1).permutation(IDS)
    check(root, IDS + SECRET, IDS)
    root.table._build_flat_form()
    pages = root.table._flat.pages
    forks = []
    for ids in shuffled[:3], shuffled[3:200]:
        write_set = WriteSet()
        write_set.delete_relationships(ids)
        fork = root.fork()
        fork.apply(write_set)
        forks.append((fork.fork(), ids))
    for fork, ids in (*forks, (root, IDS[:0])):
        check(fork, np.where(np.isin(IDS, ids), 0, IDS + SECRET), shuffled[:400])
        assert fork.table._flat.pages is pages and not fork.table._flat.dirty_any


def test_a_chunk_is_rewritten_when_its_patch_is_full() -> None:
    store = BlockStore()
    root = store.reopened(graph())
    blocks = [chunk.stored.base for chunk in root.table.chunks.values()]
    for ids, is_kept in (IDS[:: 4_096 // PATCH_CELLS_MAX], True), (IDS[1::4_096], False):
        write_set = WriteSet()
        write_set.delete_relationships(ids)
        root.apply(write_set)
        root = store.reopened(root)
        assert [block.name in store.used for block in blocks] == [is_kept] * 6


def test_a_patch_follows_its_block_to_another_file() -> None:
    store = BlockStore()
    root = store.reopened(graph())
    top = store.write(root)
    write_set = WriteSet()
    write_set.delete_relationships(IDS[::50])
    root.apply(write_set)
    move_blocks(store, set(blocks_of(top, store)))
    adopt(root, store)
    check(root, np.where(IDS % 50, IDS + SECRET, 0), IDS)
    assert all(chunk.extent and not chunk.extent.moved for chunk in root.table.chunks.values())


@pytest.mark.sampled(1)
@pytest.mark.parametrize("is_stored", [False, True])
@pytest.mark.parametrize("is_late", [False, True], ids=["before storing", "before adopting"])
def test_chunks_that_are_written_during_each_checkpoint_leave_the_heap(
    is_stored: bool, is_late: bool
) -> None:
    """Together, the deletions fill the patches several times."""
    store = BlockStore()
    root = store.reopened(graph()) if is_stored else graph()
    model = IDS + SECRET
    written = 0
    for ids in np.array_split(np.random.default_rng(1).permutation(IDS)[:6_000], 25):
        captured = root.fork()
        write_set = WriteSet()
        write_set.delete_relationships(ids)
        if not is_late:
            root.apply(write_set)
        store.write(captured)
        if is_late:
            root.apply(write_set)
        model[ids] = 0
        written += store.written
        adopt(root, store)
        assert all(chunk.extent is not None for chunk in root.table.chunks.values())
        check(root, model, IDS)
    assert written < 10 * root.table.memory_bytes()


def test_an_erasure_reaches_the_values_under_long_patches() -> None:
    store = BlockStore()
    root = store.reopened(graph())
    write_set = WriteSet()
    write_set.delete_relationships(IDS[::40])
    write_set.set_relationship_property(IDS[1::40], "p", Vector(Kind.INT, IDS[1::40]))
    root.apply(write_set)
    top = store.write(root)

    def secrets_left() -> int:
        data = b"".join(store.blocks[name].data for name in store.used)
        return sum(value.tobytes() in data for value in (IDS + SECRET)[IDS % 40 < 2][::25])

    assert secrets_left() == 50
    with pytest.raises(StopIteration) as end:
        steps = purge_root(top, store)
        while True:
            next(steps)
    store.used = set(blocks_of(end.value.value, store))
    assert secrets_left() == 0
    model = np.select([IDS % 40 == 0, IDS % 40 == 1], [0, IDS], IDS + SECRET)
    check(open_root(end.value.value, store), model, IDS)


@pytest.mark.parametrize("offsets", [[4_096], [2, 1], [1, 1]])
def test_a_malformed_patch_is_refused(offsets: list[int]) -> None:
    layout = ((np.int64, 0),)
    rows = row_format(layout).encode(np.array(offsets), [7])
    with pytest.raises(CorruptionError):
        CellChunk.unread(StoredChunk(ZEROS, rows, layout)).load()
