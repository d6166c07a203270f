"""Narrow blocks: they give the answers of wide ones, take fewer bytes, and show in the version."""

from itertools import cycle
from random import Random

import numpy as np
import pytest

from rayft.graph.storage.adjacency.runs import RunArrays, merged, merged_runs, ordered
from rayft.graph.storage.digest import digest
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored import roots
from rayft.graph.storage.stored.roots import WITH_NARROW, adopt, open_root, version_of
from rayft.graph.storage.write_set import WriteSet
from tests.support.block_store import BlockStore
from tests.unit.graph.storage.stored.test_storage_blocks import (
    answers,
    people,
    random_write,
    read_often,
)

pytestmark = [pytest.mark.extended(needs="large data"), pytest.mark.usefixtures("lone_surrogates")]


@pytest.fixture(autouse=True)
def narrow_at_any_size(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(roots, "_NARROW_RELATIONSHIPS_MIN", 0)


def store_of(*, may_narrow: bool) -> BlockStore:
    store = BlockStore()
    store.may_narrow = may_narrow
    return store


def linked(nodes: np.ndarray, count: int) -> Root:
    root = Root.empty()
    write_set = WriteSet()
    write_set.create_nodes(nodes, (), {})
    ends = np.random.default_rng(1).choice(nodes, (2, count))
    write_set.create_relationships(np.arange(count), "R", *ends, {})
    root.apply(write_set)
    return root


@pytest.mark.parametrize(("may_narrow", "size_bytes"), [(False, 44), (True, 26)])
def test_the_bytes_of_a_relationship(may_narrow: bool, size_bytes: int) -> None:
    store = store_of(may_narrow=may_narrow)
    top = store.write(linked(np.arange(4_096), 49_152))
    assert store.written // 49_152 == size_bytes
    assert bool(version_of(top, store) & WITH_NARROW) is may_narrow


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
def test_narrow_and_wide_blocks_in_one_graph_give_the_same_answers(seed: int) -> None:
    rng = Random(seed)
    store = BlockStore()
    stored = people()
    plain = people()
    for step, store.may_narrow in zip(range(6), cycle([True, False]), strict=False):
        if step % 3:
            store.write(stored)
            adopt(stored, store)
        else:
            stored = store.reopened(stored)
        for _ in range(4):
            write_set = random_write(plain, rng, rng.choice([1, 8, 8, 60]))
            stored.apply(write_set)
            plain.apply(write_set)
        if step % 2:
            read_often(stored)
        assert answers(stored, step) == answers(plain, step)
    assert digest(stored) == digest(plain)


def test_readers_get_the_types_of_the_table() -> None:
    root = BlockStore().reopened(people())
    samples = np.arange(5, 50), np.arange(4_000, 9_000), np.arange(0, 39_000, 37)[::-1]
    for _ in range(2):
        for ids in samples:
            assert [part.dtype for part in root.table.gather(ids)] == [np.int32, np.int64, np.int64]
        read_often(root)


@pytest.mark.parametrize("count", [1, 100])
def test_an_id_beyond_31_bits_is_not_cut(count: int) -> None:
    far = 2**31
    store = BlockStore()
    root = store.reopened(linked(np.arange(4_096), 10_000))
    write_set = WriteSet()
    write_set.create_nodes(np.array([far]), (), {})
    ids = np.arange(count) + 10_000
    write_set.create_relationships(ids, "R", np.zeros(count, np.int64), np.full(count, far), {})
    root.apply(write_set)
    for graph in (root, store.reopened(root)):
        for _ in range(2):
            assert graph.table.get(10_000) == (0, 0, far)
            targets = graph.table.ends(np.arange(10_000 + count))[2]
            assert np.count_nonzero(targets == far) == count
            assert graph.table.ends(np.append(ids, 0))[2][:-1].tolist() == [far] * count
            assert graph.expand(np.array([0]), "out")[2][-count:].tolist() == [far] * count
            graph.table._build_flat_form()


@pytest.mark.parametrize("is_reopened", [False, True])
def test_a_copy_of_narrow_blocks_has_their_version(is_reopened: bool) -> None:
    """A backup does not ask for narrow blocks, but takes those that a checkpoint has made."""
    store = BlockStore()
    root = people()
    earlier = root.fork()
    top = store.write(root)
    adopt(earlier, store)
    copy = store_of(may_narrow=False)
    copied = copy.write(open_root(top, store) if is_reopened else earlier)
    assert version_of(copied, copy) & WITH_NARROW
    assert digest(open_root(copied, copy)) == digest(root)


@pytest.mark.parametrize(
    ("types", "firsts"),
    [
        ((3, 3, 3), (0, 30_000, 60_000)),
        ((3, 3, 3), (0, 30_000, 2**31 - 5)),
        ((3, 3, 3), (30_000, 0, 60_000)),
        ((3, 3, 2), (0, 30_000, 60_000)),
    ],
)
def test_runs_merge_as_their_entries_sort(types: tuple[int, ...], firsts: tuple[int, ...]) -> None:
    rng = np.random.default_rng(1)
    parts = []
    for number, first in zip(types, firsts, strict=True):
        keys = rng.integers(0, 64, 30_000) ** 2 << 16 | number
        parts.append(ordered((keys, first + np.arange(30_000), rng.integers(0, 99, 30_000))))
    found = merged_runs([RunArrays.of(part) for part in parts])
    expected = RunArrays.of(merged(parts))
    for one, other in zip(
        (found.offsets, *found.entries), (expected.offsets, *expected.entries), strict=True
    ):
        assert one.dtype == other.dtype and np.array_equal(one, other)
