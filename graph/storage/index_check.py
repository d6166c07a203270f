"""Compares an index with its graph in short steps, and marks it as wrong if they disagree.

The first pass looks up the entry of each entity, and the second looks up the entity of each entry.
Each step is complete in itself, and may get a newer root than the step before. So a long check
keeps no old state of the graph alive.
"""

from __future__ import annotations

from itertools import islice, pairwise

import numpy as np

from rayft.graph.storage.index.entries import Index
from rayft.graph.storage.index.range_building import note_duplicate, without_missing
from rayft.graph.storage.index.ranges import complete
from rayft.graph.storage.index.runs import entry_of
from rayft.graph.storage.index.sort_keys import END
from rayft.graph.storage.store import Root

__all__ = ["IndexCheck"]

# The number of entities or entries in one step, which then takes a few milliseconds.
_STEP_ROWS = 512  # drawn: 2..16


class IndexCheck:
    """The progress of one comparison of the index ``name`` with its graph."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._next_id: int | None = 0  # None after the first pass
        self._next_entry = b""
        self.is_done = False

    def step(self, root: Root) -> None:
        """Compare the next few entries. Raises ``CorruptionError``."""
        if self._name not in root.ranges:  # the index has been dropped
            self.is_done = True
            return
        index = root.schema.indexes[self._name]
        if self._next_id is None:
            agrees = self._entries_have_entities(root, index)
        else:
            ids, self._next_id = root.scan_members(index.info, self._next_id, _STEP_ROWS)
            keys = root.entry_keys(index, ids) if len(ids) else []
            agrees = root.exact_entries(self._name).has_all(*without_missing(keys, ids))
        if not agrees:
            root.distrust_index(self._name)
            self.is_done = True

    def _entries_have_entities(self, root: Root, index: Index) -> bool:
        entries = root.exact_entries(self._name)
        page = list(islice(entries.items(self._next_entry, END), _STEP_ROWS))
        self.is_done = len(page) < _STEP_ROWS
        if not page:
            return True
        stored = [entry.rstrip(b"\0") for entry, _ in page]
        self._next_entry = stored[-1]  # pages overlap, so that all neighbours are compared
        ids = np.array([owner for _, owner in page], dtype=np.int64)
        keys, ids = without_missing(root.member_keys(index, ids), ids)
        if stored != sorted(set(map(entry_of, keys, ids.tolist()))):
            return False
        for key, following in pairwise(keys) if index.unique else ():
            if key == following and complete(key):
                if entries.ids_with(key, unique=True) != entries.ids_with(key):
                    return False
                note_duplicate(entries, key)
        return True
