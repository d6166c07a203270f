"""Roots that are stored as blocks: what comes back, what is written, and what damage is called."""

from __future__ import annotations

from block_store import BlockStore
from test_storage_snapshot import sample

from rayft.graph.storage.digest import digest
from rayft.graph.storage.stored.roots import adopt, blocks_of, open_root


def test_a_root_comes_back_from_the_blocks_that_it_lists() -> None:
    root, store = sample(), BlockStore()
    top = store.write(root)
    assert sorted(blocks_of(top, store)) == sorted(store.used) == sorted(store.blocks)
    before = digest(root)
    adopt(root, store)
    assert digest(open_root(top, store)) == digest(root) == before
