"""Keeps indexes up to date with writes, and builds and rebuilds them.

New entities are indexed with the values in the operation that creates them. For existing entities,
the keys are read from the root before the change (``entries_before``) and after it
(``update_entries``). A range index replaces the old entry at once. A search index only records the
changed ids (``search_entries.py``).

A range index that lacks an old entry is marked as wrong, and the write goes on. ``apply`` builds
that index again at the end.

A *root* is one version of the graph, and ``owner`` is the id of an entity. ``index.ordered`` means
a range index. ``index.segmented`` means a *search index*: a text, point, full-text or vector index.
The *members* of an index are the entities with its label or type.
"""

import operator
import threading
import weakref
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import compress
from typing import Any

import numpy as np

from rayft.graph.storage.base.keys import Key
from rayft.graph.storage.base.layers import SLICE_ARRAY_KEYS, SLICE_KEYS
from rayft.graph.storage.base.spare_memory import SPARE_MEMORY
from rayft.graph.storage.index.entries import Index
from rayft.graph.storage.index.point_keys import PointIndex
from rayft.graph.storage.index.range_building import without_missing
from rayft.graph.storage.index.ranges import PathIndex, RangeIndex
from rayft.graph.storage.index.runs import ManyKeys
from rayft.graph.storage.index.search_entries import (
    Filling,
    SearchEntries,
    SearchIndex,
    Tree,
)
from rayft.graph.storage.index.sort_keys import key_array
from rayft.graph.storage.index.sorted_entries import MissingEntryError
from rayft.graph.storage.index.text_keys import TextIndex
from rayft.graph.storage.index.vectors import VectorIndex
from rayft.graph.storage.index.words import FulltextIndex
from rayft.graph.storage.reading.indexes import IndexReads
from rayft.graph.storage.reading.interface import GraphReads, scan_pages
from rayft.graph.storage.schema import FULLTEXT, ORDERED, POINT, SEARCHED, TEXT, VECTOR, IndexInfo
from rayft.graph.storage.write_set import CreateNodes, CreateRelationships
from rayft.graph.values.vector import IntArray, Kind, Vector

# Entities read at a time while an index is filled.
_SCAN_ROWS = 16_384  # tuning only; tests vary it from 1 to 16
# How long an index-building thread sleeps when memory is short.
_NO_MEMORY_SECONDS = 0.1
# An index over at most this many texts or vectors is built synchronously, at about 20 us for each.
FILL_ROWS_MAX = 8_192


@dataclass
class Building:
    """A process-wide counter that increases whenever an index build advances or has to pause."""

    progress: int = 0


BUILDING = Building()


def new_index(info: IndexInfo) -> Index:
    """Create an empty index of the right class for ``info.kind``."""
    if info.kind in ORDERED:
        return PathIndex(info) if info.has_paths else RangeIndex(info)
    return _KINDS.get(info.kind, Index)(info)


def build_index(root: IndexReads, info: IndexInfo, *, hurried: bool = False) -> Index:
    """Build an index over ``root``. A background thread fills it if that would take long.

    The entries of a search index are added to ``root``. For a range index, call ``entries_of``.

    Args:
        hurried: also fill a large text or point index in the background, not synchronously.
    """
    index = new_index(info)
    filling = Filling()
    if not isinstance(index, SearchIndex):
        return index
    rows = root.live_max(index)
    if (hurried or info.kind in SEARCHED) and rows > FILL_ROWS_MAX:
        index.expected = rows
        index.filled.clear()
        fork = root.fork()
        arguments = (
            weakref.ref(index),
            fork,
            _member_batches(fork, info, index.batch_rows),
            filling,
        )
        threading.Thread(target=_fill, args=arguments, name="index").start()
        tree = Tree(filling=filling)
    else:
        for ids in _member_batches(root, info, index.batch_rows):
            _index_batch(root, index, ids, filling)
        tree = Tree(filling.finish(index))
    root.searches = {**root.searches, info.name: SearchEntries(tree)}
    return index


def _member_batches(root: IndexReads, info: IndexInfo, rows: int) -> Iterator[IntArray]:
    """Yield the ids of the entities with an index's labels or types, up to ``rows`` at a time."""
    for found in members_of(root, info):
        for start in range(0, len(found), rows):
            yield found[start : start + rows]


def _index_batch(root: IndexReads, index: SearchIndex, ids: IntArray, filling: Filling) -> None:
    index.size += index.enter(root, ids, filling)
    BUILDING.progress += 1


def _fill(
    reference: weakref.ref[SearchIndex],
    root: IndexReads,
    batches: Iterator[IntArray],
    filling: Filling,
) -> None:
    """Populate an index from a root, in a thread that ends if the index is dropped.

    The thread pauses while the process is short of memory.
    """
    try:
        for ids in batches:
            is_entered = False
            while not is_entered:
                index = reference()
                if index is None or not threading.main_thread().is_alive():
                    return
                has_paused = index.lacks_memory
                index.lacks_memory = not SPARE_MEMORY.may_fill_index()
                if index.lacks_memory:
                    BUILDING.progress += not has_paused
                    # This is just a sleep, since only this thread sets the event.
                    index.filled.wait(_NO_MEMORY_SECONDS)
                else:
                    _index_batch(root, index, ids, filling)
                    is_entered = True
                # Hold no strong reference between batches, so that a dropped index is freed.
                del index
        if (index := reference()) is not None:
            filling.finish(index)
        failure = None
    except BaseException as error:  # searches report the failure
        failure = error
    index = reference()
    if index is not None:
        index.failure = failure or index.failure
        index.expected = 0
        index.filled.set()
        BUILDING.progress += 1


_KINDS: dict[str, type[Index]] = {
    VECTOR: VectorIndex,
    FULLTEXT: FulltextIndex,
    TEXT: TextIndex,
    POINT: PointIndex,
}


def members_of(root: IndexReads | GraphReads, info: IndexInfo) -> Iterator[IntArray]:
    """Yield the ids of all entities with an index's labels or types, each once, in batches."""
    for place, label in enumerate(info.labels):
        this_label = replace(info, label=label, more_labels=())
        # An entity with one of the earlier labels has been yielded already.
        earlier_labels = None
        if place:
            earlier_labels = replace(info, more_labels=info.more_labels[: place - 1])
        for ids in scan_pages(root.scan_members, this_label, _SCAN_ROWS):
            if earlier_labels is not None:
                ids = ids[~root.members(earlier_labels, ids)]
            if len(ids):
                yield ids


def _created_keys(
    index: Index, op: CreateNodes | CreateRelationships
) -> Iterator[tuple[ManyKeys, IntArray]]:
    """Yield batches of (index keys, ids) for the entities that ``op`` creates, if they have keys.

    Other threads can run between the batches.
    """
    names = index.info.top_keys
    if names[0] not in op.properties:
        return
    for start in range(0, len(op.ids), SLICE_ARRAY_KEYS):
        ids = op.ids[start : start + SLICE_ARRAY_KEYS]
        columns = [
            Vector.nulls(Kind.OBJECT, len(ids))
            if name not in op.properties
            else op.properties[name].slice(start, start + SLICE_ARRAY_KEYS)
            for name in names
        ]
        array = None if index.info.has_paths else key_array(columns)
        yield without_missing(index.keys(columns), ids) if array is None else (array, ids)


def enter_new(
    root: IndexReads, indexes: Sequence[Index], owner: int, values: Mapping[str, Any]
) -> None:
    """Add one new entity with the properties ``values`` to each of ``indexes``."""
    for index in indexes:
        if index.segmented:
            _record_search_changes(root, index, owner)
        elif (key := index.key([*map(values.get, index.info.top_keys)])) is not None:
            _replace_entry(root, index, owner, None, key)


def remove_entries(root: IndexReads, indexes: Sequence[Index], owner: int) -> None:
    """Take an entity that is about to be deleted out of the indexes on its labels or type."""
    for index in indexes:
        if index.ordered:
            _replace_entry(root, index, owner, root.entry_key(index, owner), None)
        elif index.segmented:
            entries = root.searches[index.info.name]
            # Refresh before recording the deletion. The entity is still in the root, so a refresh
            # afterwards would index it again.
            if entries.is_due():
                entries.refreshed(root, index)
            root.searches = {**root.searches, index.info.name: entries.with_changes(owner)}


def replace_entries(
    root: IndexReads, indexes: Sequence[Index], owner: int, name: str, old: Any, new: Any
) -> None:
    """Bring indexes up to date after one property of one entity has changed to ``new``."""
    for index in indexes:
        info = index.info
        if not root.is_member(info, owner):
            continue
        if index.segmented:
            _record_search_changes(root, index, owner)
            continue
        if not index.ordered:
            continue
        values = [new] if len(info.top_keys) == 1 else root.indexed_values(info, owner)
        new_key = index.key(values)
        # Put the old value back into ``values``, to compute the old key.
        for place, key in enumerate(info.top_keys):  # several paths may begin with one key
            if key == name:
                values[place] = old
        _replace_entry(root, index, owner, index.key(values), new_key)


def _replace_entry(root: IndexReads, index: Index, owner: int, old: Any, new: Any) -> None:
    """Replace an entity's key in a range index. None stands for no entry."""
    if old != new:
        name = index.info.name
        entries = root.ranges[name]
        if old is not None:
            try:
                entries = entries.without_one(old, owner)
            except MissingEntryError:
                root.distrust_index(name)
                return
        root.ranges[name] = entries if new is None else entries.with_one(new, owner)


def index_created(root: IndexReads, index: Index, op: CreateNodes | CreateRelationships) -> None:
    """Add the entities that an operation has created to an index."""
    if index.segmented:
        _record_search_changes(root, index, op.ids.copy())
    elif index.ordered:
        name = index.info.name
        for keys, ids in _created_keys(index, op):
            root.ranges[name] = root.ranges[name].with_many(keys, ids)


# Tuples of (index, the id or ids that will change, the result of ``_index_state_of`` before the
# change).
Before = list[tuple[Index, Any, Any]]


def entries_before(root: IndexReads, indexes: Iterable[Index], ids: int | IntArray) -> Before:
    """Record the index entries of ``ids`` before a change, for ``update_entries``.

    ``ids`` is an array of distinct ids, or a single id, which is handled without NumPy.
    """
    if isinstance(ids, int):
        return [(each_index, ids, _index_state_of(root, each_index, ids)) for each_index in indexes]
    return [
        (index, batch, _index_state_of(root, index, batch))
        for index in indexes
        for batch in [ids[at : at + SLICE_KEYS] for at in range(0, len(ids), SLICE_KEYS)]
    ]


def _index_state_of(root: IndexReads, index: Index, ids: int | IntArray) -> Any:
    """Return the entities' keys for a range index, or their membership for a search index."""
    if isinstance(ids, int):
        if index.ordered:
            return _member_key(root, index, ids)
        return index.segmented and root.is_member(index.info, ids)
    if index.ordered:
        return root.member_keys(index, ids)
    return index.segmented and root.members(index.info, ids)


def update_entries(root: IndexReads, before: Before) -> None:
    """Update the indexes after a change. ``before`` is the result of ``entries_before``."""
    for index, ids, old in before:
        if index.segmented:
            concerned = old | _index_state_of(root, index, ids)
            if not isinstance(ids, int):
                _record_search_changes(root, index, ids[concerned])
            elif concerned:
                _record_search_changes(root, index, ids)
        elif index.ordered and not isinstance(ids, int):
            _update_many(root, index, ids, old)
        elif index.ordered:
            _replace_entry(root, index, ids, old, _member_key(root, index, ids))


def _update_many(root: IndexReads, index: Index, ids: IntArray, old: list[Key | None]) -> None:
    """Replace the range index entries of those ``ids`` whose keys differ from ``old``."""
    new = root.member_keys(index, ids)
    changed = list(map(operator.ne, old, new))
    if any(changed):
        ids = ids[np.array(changed, dtype=np.bool_)]
        name = index.info.name
        try:
            remaining = root.ranges[name].without_many(
                *without_missing([*compress(old, changed)], ids)
            )
        except MissingEntryError:
            root.distrust_index(name)
        else:
            root.ranges[name] = remaining.with_many(
                *without_missing([*compress(new, changed)], ids)
            )


def _member_key(root: IndexReads, index: Index, owner: int) -> Key | None:
    return root.entry_key(index, owner) if root.is_member(index.info, owner) else None


def _record_search_changes(root: IndexReads, index: Index, ids: int | IntArray) -> None:
    """Mark entities as changed in a search index, and refresh the index if that is due.

    The change must already be fully applied to ``root``.
    """
    assert isinstance(index, SearchIndex)
    entries = root.searches[index.info.name]
    if not isinstance(ids, np.ndarray):
        size = index.key_bytes([root.entry_key(index, ids)]) if index.has_keys else 0
    elif not len(ids):
        return
    elif index.has_keys and not entries.is_due(len(ids)):
        size = index.key_bytes(root.entry_keys(index, ids))
    else:
        size = 0
    entries = entries.with_changes(ids, size)
    root.searches = {**root.searches, index.info.name: entries}
    if entries.is_due():
        entries.refreshed(root, index)


def refresh_searches(root: IndexReads) -> None:
    """Refresh all search indexes."""
    for name, entries in root.searches.items():
        entries.refreshed(root, root.schema.indexes[name])
