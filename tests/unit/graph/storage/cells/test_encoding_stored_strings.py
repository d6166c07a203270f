"""Strings from a heap's pages are encoded to the same bytes as those that are objects."""

from typing import Any

import numpy as np
import pytest

from rayft.graph.storage.entity_changes import NodeValue
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored import heaps
from rayft.graph.storage.write_set import CreateNodes, WriteSet
from rayft.graph.storage.write_set_codec import write_vector
from rayft.graph.values.vector import Kind, Vector
from tests.support.block_store import BlockStore

TEXTS = ["", "é", "a\0b", "\ud800", None, "日本語", *[f"text {'x' * n}" for n in range(34)]]
EVERY = np.arange(len(TEXTS))
ROWS = {
    "in order": EVERY,
    "backwards": EVERY[::-1],
    "repeated": np.random.default_rng(1).choice(EVERY, 200),
    "no nulls": EVERY[5:],
    "only empty": np.array([0, 4, 0]),
}


@pytest.fixture(autouse=True)
def small_pages(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(heaps, "PAGE_VALUES_MAX", 8)


def stored_column(changes: dict[int, Any], rows: Any) -> Vector:
    """Store ``TEXTS``, overwrite some of them in memory, and read ``rows``."""
    root = Root.empty()
    root.apply(WriteSet([CreateNodes(EVERY, (), {"text": Vector.objects(TEXTS, Kind.STRING)})]))
    root = BlockStore().reopened(root)
    root.apply(WriteSet([NodeValue(node, "text", value) for node, value in changes.items()]))
    return root.node_property(rows, "text")


def written(vector: Vector) -> bytes:
    write_vector(out := bytearray(), vector)
    return bytes(out)


@pytest.mark.parametrize("changes", [{}, {7: "nëw", 20: None, 39: "\udfff!"}], ids=["old", "new"])
@pytest.mark.parametrize("rows", ROWS.values(), ids=ROWS)
def test_stored_strings_are_written_like_objects(rows, changes) -> None:
    column = stored_column(changes, rows)
    expected = [changes.get(row, TEXTS[row]) for row in rows.tolist()]
    assert written(column) == written(Vector.objects(expected, Kind.STRING))
    assert len(column.dictionary.heap.adopted.pages) > 3
