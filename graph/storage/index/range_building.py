"""Builds the entries of a range index from a graph: at first, and again if they prove wrong.

A *root* is one version of the graph, and has its own entries. All entries that descend from one
build share a ``Lineage``. Code that finds that entries disagree with their graph marks this lineage
as wrong, which reaches all its roots: views, open transactions and branches. None of them uses
those entries again. Each builds its own at its next lookup (``IndexReads.exact_entries``).

A ``Doubt`` on a lineage means that its entries are unverified. They are compared with the graph
before their first lookup (``doubt_steps``). That either clears the doubt or marks them as wrong.
"""

import operator
import threading
from collections.abc import Iterator
from typing import Any, Protocol

import numpy as np
from msgspec import Struct

from rayft.graph.storage.base.keys import Key
from rayft.graph.storage.index.entries import Index
from rayft.graph.storage.index.ranges import complete
from rayft.graph.storage.index.sorted_entries import Lineage, SortedEntries
from rayft.graph.storage.schema import IndexInfo
from rayft.graph.values.vector import IntArray

# Entities read at a time while an index is filled.
_SCAN_ROWS = 16_384  # tuning only; tests vary it from 1 to 16
# Entities read in one step of ``doubt_steps``.
_COMPARED_ROWS = 4_096  # tuning only; tests vary it from 1 to 16
# The number of duplicate keys that are remembered for each index. A later check finds the others.
_DUPLICATES_MAX = 100
# One index is rebuilt at a time, which limits the memory, and lets equal roots share the result.
_rebuilding = threading.Lock()


class IndexFaults(Struct):
    """A process-wide counter that rises with each wrong index, rebuild and duplicate key.

    While it stays the same, nobody needs to look through the indexes for such things.
    """

    count: int = 0


INDEX_FAULTS = IndexFaults()


class IndexedGraph(Protocol):
    """The read methods of a root from which a range index is built."""

    def scan_members(
        self, rule: IndexInfo, start: int, limit: int
    ) -> tuple[IntArray, int | None]: ...

    def entry_key(self, index: Index, owner: int) -> Key | None: ...

    def entry_keys(self, index: Index, ids: IntArray) -> list[Key | None]: ...

    def live_max(self, index: Index) -> int: ...


def entries_of(root: IndexedGraph, index: Index) -> SortedEntries:
    """Build all entries of a range index by scanning ``root``."""
    entries = SortedEntries((), [], 0, 0)
    for keys, ids in entry_batches(root, index):
        entries = entries.with_many(keys, ids)
    return entries


def entry_batches(
    root: IndexedGraph, index: Index, rows: int = 0
) -> Iterator[tuple[list[bytes], IntArray]]:
    """Scan ``root``, and yield batches of (index keys, entity ids) for a range index."""
    start = 0 if root.live_max(index) else None
    while start is not None:
        ids, start = root.scan_members(index.info, start, rows or _SCAN_ROWS)
        if len(ids):
            yield without_missing(root.entry_keys(index, ids), ids)


def without_missing(keys: list[Any], ids: IntArray) -> tuple[list[bytes], IntArray]:
    """The keys that are not None, and their ids."""
    if all(keys):
        return keys, ids
    return list(filter(None, keys)), ids[np.array(list(map(bool, keys)), dtype=np.bool_)]


def doubt_steps(root: IndexedGraph, index: Index, entries: SortedEntries) -> Iterator[None]:
    """Settle the doubt about ``entries`` in short steps: clear it, or mark them as wrong.

    ``root`` must not change meanwhile. The steps end early if another thread settles the doubt.
    """
    lineage = entries.lineage
    if (doubt := lineage.doubt) is None:
        return
    # The entries are right if each entity has its entry, and there are no further entries. A count
    # of -1 never equals their size.
    matched_count = 0
    if not doubt.is_cleared:
        for keys, ids in entry_batches(root, index, _COMPARED_ROWS):
            if lineage.doubt is None or not entries.has_all(keys, ids):
                matched_count = -1
                break
            matched_count += len(ids)
            yield
    if matched_count == entries.size:
        doubt.is_cleared = True
    elif not doubt.is_cleared:
        lineage.is_wrong = True
        INDEX_FAULTS.count += 1
    lineage.doubt = None


def rebuilt_entries(
    root: IndexedGraph, index: Index, wrong_lineage: Lineage, pieces: tuple[object, ...]
) -> SortedEntries:
    """Build the entries that replace wrong ones.

    ``pieces`` are the immutable structures of ``root`` that determine the entries.
    """
    with _rebuilding:
        # Another root with the very same pieces may have rebuilt these entries already.
        if wrong_lineage.replacement is not None:
            earlier_pieces, entries = wrong_lineage.replacement
            if all(map(operator.is_, earlier_pieces, pieces)) and not entries.lineage.is_wrong:
                return entries
        entries = entries_of(root, index)
        if index.unique:
            # A wrong index may have let duplicates in. A lookup of a unique key ends at the first
            # run that has it, so they must share a run. No merge parts them again.
            entries = entries.merged()
            for key in entries.repeated_keys():
                if complete(root.entry_key(index, entries.ids_with(key)[0])):
                    note_duplicate(entries, key)
        entries.lineage.is_rebuilt = True
        wrong_lineage.replacement = pieces, entries
        return entries


def note_duplicate(entries: SortedEntries, key: bytes) -> None:
    """Remember that several entities have ``key``, in spite of a uniqueness constraint."""
    lineage = entries.lineage
    if len(lineage.duplicates) < _DUPLICATES_MAX and key not in lineage.duplicates:
        lineage.duplicates = (*lineage.duplicates, key)
        INDEX_FAULTS.count += 1
