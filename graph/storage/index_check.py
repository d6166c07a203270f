"""Compares an index with its graph in short steps, and marks it as wrong if they disagree.

For a range index, the first pass looks up the entry of each entity, and the second looks up the
entity of each entry. For a search index, one pass compares which entities it has, and looks up the
terms of a sample of them.

Each step is complete in itself, and may get a newer root than the step before. So a long check
keeps no old state of the graph alive.

A *root* is one version of the graph. A *search index* is a text, point, full-text or vector index.
An index that is marked as wrong is built again.

A server's maintenance creates an ``IndexCheck`` for an index, and calls ``step`` with the current
graph until ``is_done``.
"""

from contextlib import suppress
from itertools import islice, pairwise
from typing import Any

import numpy as np

from rayft.graph.storage.index.entries import Index
from rayft.graph.storage.index.range_building import INDEX_FAULTS, note_duplicate, without_missing
from rayft.graph.storage.index.ranges import complete
from rayft.graph.storage.index.runs import entry_of
from rayft.graph.storage.index.search_entries import LiveSegments, SearchIndex, joined_ids
from rayft.graph.storage.index.segments import FREQUENCY_BITS, DamagedSegmentError
from rayft.graph.storage.index.sort_keys import END
from rayft.graph.storage.index.text_keys import encoded
from rayft.graph.storage.index.vectors import VectorIndex
from rayft.graph.storage.index.words import FulltextIndex
from rayft.graph.storage.schema import NODE
from rayft.graph.storage.store import Root
from rayft.graph.values.vector import IntArray

# The number of entities or entries in one step, which then takes a few milliseconds.
_STEP_ROWS = 512  # tuning only; tests vary it from 2 to 16
# In each step, up to this many terms of each property of this many entities are looked up.
_SAMPLED_TERMS = 8
_SAMPLED_ENTITIES = 16
_NO_ID = 2**63 - 1


class IndexCheck:
    """The progress of one comparison of the index ``name`` with its graph."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._next_id: int | None = 0  # None after the first pass
        self._next_entry = b""
        self.is_done = False

    def step(self, root: Root) -> None:
        """Compare the next few entries. Raises ``CorruptionError``."""
        index = root.schema.indexes.get(self._name)
        if index is not None and self._name in root.ranges:
            self._range_step(root, index)
        elif isinstance(index, SearchIndex) and index.state == "ONLINE":
            with suppress(DamagedSegmentError):  # the next step replaces the segment
                self._search_step(root, index)
        else:  # the index has been dropped, or is being built
            self.is_done = True

    def _search_step(self, root: Root, index: SearchIndex) -> None:
        """Compare the next range of ids of a search index with the graph."""
        start = self._next_id or 0
        scan = root.scan_nodes if index.info.entity == NODE else root.scan_relationships
        scans = [scan(label, start, _STEP_ROWS) for label in index.info.labels]
        # With several labels, the step ends where the first of their scans does.
        stop = min([end for _, end in scans if end is not None], default=_NO_ID)
        ids = _indexable(root, index, joined_ids(ids[ids < stop] for ids, _ in scans))
        live_segments = root.search_segments(index)
        agrees = ids.tolist() == _ids_between(live_segments, start, stop)
        sample = ids[:: len(ids) // _SAMPLED_ENTITIES + 1].tolist() if index.has_keys else []
        if not (agrees and all(_has_terms(root, index, live_segments, owner) for owner in sample)):
            index.is_wrong = True
            INDEX_FAULTS.count += 1
        self._next_id = stop
        self.is_done = index.is_wrong or stop == _NO_ID

    def _range_step(self, root: Root, index: Index) -> None:
        """Do one step of the first pass over a range index, or else of the second."""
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
        """Whether the next page of entries equals the entries that their entities should have.

        This advances the second pass, and records the duplicate keys of a unique index.
        """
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
        if index.unique:
            for key, following in pairwise(keys):
                if key == following and complete(key):
                    # A unique lookup stops at the first run with the key, and must still find all.
                    if entries.ids_with(key, unique=True) != entries.ids_with(key):
                        return False
                    note_duplicate(entries, key)
        return True


def _indexable(root: Root, index: SearchIndex, ids: IntArray) -> IntArray:
    """Return the ids, among the ascending ``ids``, that have a value which the index takes."""
    if not len(ids):
        return ids
    if isinstance(index, VectorIndex):
        return joined_ids(owners for owners, _, _ in index.read(root, ids))
    return ids[[key is not None for key in root.entry_keys(index, ids)]]


def _ids_between(live_segments: LiveSegments, start: int, stop: int) -> list[int]:
    """The sorted ids of the live documents from ``start`` to before ``stop``."""
    ids: list[int] = []
    for live_segment in live_segments:
        if live_segment.segment.first < stop and live_segment.segment.last >= start:
            low, high = live_segment.segment.documents()[0].searchsorted([start, stop])
            ids += live_segment.ids(np.arange(low, high)).tolist()
    return sorted(ids)


def _has_terms(root: Root, index: SearchIndex, live_segments: LiveSegments, entity: int) -> bool:
    """Whether a search for the first terms of an entity finds its document."""
    key: Any = root.entry_key(index, entity)
    terms = [(0, key)]
    if isinstance(index, FulltextIndex):
        terms = [
            (field, encoded(term))
            for field, text in enumerate(key)
            for term in index.terms(text)[:_SAMPLED_TERMS]
        ]
    for live_segment in live_segments:
        for place in live_segment.places(np.array([entity])):
            for field, term in terms:
                postings = live_segment.segment.postings(field, term)
                if postings is None or place not in postings >> FREQUENCY_BITS:
                    return False
    return True
