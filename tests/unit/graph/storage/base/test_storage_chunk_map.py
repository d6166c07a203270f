"""The paged dictionaries of large pieces."""

import tracemalloc
from random import Random

import numpy as np
import pytest

from rayft.graph.storage.base import chunk_map
from rayft.graph.storage.base.chunk_map import forked_chunks
from rayft.graph.storage.cells.chunk_index import CHUNK_IDS
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import WriteSet
from tests.unit.graph.storage.stored.test_storage_blocks import run_history

pytestmark = pytest.mark.extended(needs="generated cases")


def test_forks_behave_like_copies_of_a_dictionary(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(chunk_map, "_COPIED_MAX", 3)
    rng, pairs = Random(1), [({}, {})]
    for step in range(3_000):
        (chunks, model) = rng.choice(pairs)
        number = 13 * rng.randrange(20)
        action = rng.random()
        if action < 0.1:
            pairs = [*pairs[-4:], (forked_chunks(chunks), model.copy())]
        elif action < 0.5:
            assert chunks.pop(number, None) == model.pop(number, None)
        else:
            chunks[number] = model[number] = step
        assert chunks.copy() == dict(chunks) == model and len(chunks) == len(model)
        assert (chunks.get(26), 26 in chunks) == (model.get(26), 26 in model)


def test_a_small_write_does_not_copy_the_list_of_all_chunks() -> None:
    def create(ids: np.ndarray) -> None:
        write_set = WriteSet()
        write_set.create_nodes(ids, (), {})
        forks.append(root.fork())
        root.apply(write_set)

    root, forks, chunks = Root.empty(), list[Root](), 4_000
    create(np.arange(chunks) * CHUNK_IDS)
    create(np.array([chunks * CHUNK_IDS]))
    tracemalloc.start()
    create(np.array([chunks * CHUNK_IDS + 1]))
    held = tracemalloc.get_traced_memory()[0]
    tracemalloc.stop()
    assert held < 8 * chunks


@pytest.mark.slow
@pytest.mark.usefixtures("lone_surrogates")
def test_a_root_with_paged_chunks_is_stored_and_forked(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(chunk_map, "_COPIED_MAX", 0)
    monkeypatch.setattr(chunk_map, "_PAGE_BITS", 1)
    run_history(1, 12)
