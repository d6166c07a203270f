"""What a write adds to indexes, and when an index is made anew.

Nothing is taken out of an index (``index_entries.py``), so the only question is which entries are
new: those of created entities, whose values stand in the operation, and those of existing ones that
changed, whose values are read from the root after the change.
"""

from __future__ import annotations

import threading
import weakref
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from rayft.graph.storage.index.entries import GARBAGE_SPARE, Index
from rayft.graph.storage.index.neighbours import SavedNeighbours
from rayft.graph.storage.index.reads import IndexReads
from rayft.graph.storage.index.vectors import VectorIndex
from rayft.graph.storage.index.words import FulltextIndex, all_texts
from rayft.graph.storage.keys import Key
from rayft.graph.storage.schema import FULLTEXT, VECTOR, IndexInfo
from rayft.graph.storage.write_set import CreateNodes, CreateRelationships
from rayft.graph.values.vector import IntArray, Kind, Vector

__all__ = [
    "Saved",
    "build_index",
    "created_keys",
    "entries_of_one",
    "index_created",
    "index_existing",
    "members_of",
    "sweep_indexes",
]

# Entities read at a time while an index is filled.
_SCAN_ROWS = 16_384
# Texts and vectors up to which an index is filled at once: it takes some 20 us for each.
FILL_ROWS_MAX = 8_192


def build_index(root: IndexReads, info: IndexInfo, saved: Saved | None = None) -> Index:
    """A new index with the entries of ``root``; a thread goes on to fill it if that takes long.

    Args:
        saved: finds saved graphs of neighbours, by the length of their vectors.
    """
    index = _KINDS.get(info.kind, Index)(info)
    if isinstance(index, VectorIndex) and saved is not None:
        for length, neighbours in saved(info).items():
            index.resume(length, neighbours)
    if info.kind in _KINDS and root.live_max(index) > FILL_ROWS_MAX:
        index.expected = root.live_max(index)
        index.filled.clear()
        arguments = (weakref.ref(index), root.fork(), info)
        threading.Thread(target=_fill, args=arguments, name="index").start()
        return index
    for ids in members_of(root, info) if info.properties else ():
        index.add(root.entry_keys(index, ids), ids.tolist())
    return index


def _fill(reference: weakref.ref[Index], root: IndexReads, info: IndexInfo) -> None:
    """What the thread does; it ends when nobody has the index any more."""
    try:
        for ids in members_of(root, info):
            index = reference()
            if index is None or not threading.main_thread().is_alive():
                return
            index.add(root.entry_keys(index, ids), ids.tolist())
            del index
        failure = None
    except BaseException as error:  # searches say so
        failure = error
    index = reference()
    if index is not None:
        index.failure, index.expected = failure, 0
        index.filled.set()


Saved = Callable[[IndexInfo], Mapping[int, SavedNeighbours]]
_KINDS: dict[str, type[Index]] = {VECTOR: VectorIndex, FULLTEXT: FulltextIndex}


def members_of(root: IndexReads, info: IndexInfo) -> Iterator[IntArray]:
    """All members of an index, each once."""
    for place, label in enumerate(info.labels):
        one = replace(info, label=label, more_labels=())
        before = None
        if place:
            before = replace(info, more_labels=info.more_labels[: place - 1])
        start: int | None = 0
        while start is not None:
            ids, start = root.scan_members(one, start, _SCAN_ROWS)
            if before is not None:
                ids = ids[~root.members(before, ids)]
            if len(ids):
                yield ids


def created_keys(index: Index, op: CreateNodes | CreateRelationships) -> list[Key | None] | None:
    """The keys of what an operation creates with the index's label or type; None: it has none."""
    if index.info.whole:
        held = op.properties.items()
        texts = [(name, column.to_list()) for name, column in held if column.kind >= Kind.STRING]
        return index.keys([all_texts(texts, len(op.ids))])
    columns = [op.properties.get(name) for name in index.info.properties]
    if all(column is None for column in (columns if index.partial else columns[:1])):
        return None
    rows = len(op.ids)
    return index.keys([Vector.nulls(Kind.OBJECT, rows) if c is None else c for c in columns])


def entries_of_one(indexes: Sequence[Index], values: Mapping[str, Any]) -> list[tuple[Index, Key]]:
    """The entries of one new entity in those indexes that concern its label or type."""
    entries: list[tuple[Index, Key]] = []
    for index in indexes:
        if index.info.whole:
            texts = [(name, [value]) for name, value in values.items()]
            key = index.keys([all_texts(texts, 1)])[0]
        else:
            key = index.key([values.get(name) for name in index.info.properties])
        if key is not None:
            entries.append((index, key))
    return entries


def index_created(index: Index, op: CreateNodes | CreateRelationships) -> None:
    """Enter what an operation has created."""
    keys = created_keys(index, op)
    if keys is not None:
        index.add(keys, op.ids.tolist())


def index_existing(root: IndexReads, index: Index, ids: IntArray) -> None:
    """Enter the present keys of entities that changed, if the index is on their label or type."""
    if len(ids) == 1:
        owner = ids.item(0)
        if root.is_member(index.info, owner):
            key = root.entry_key(index, owner)
            if key is not None:
                index.add_one(key, owner)
        return
    ids = ids[root.members(index.info, ids)]
    if len(ids):
        index.add(root.entry_keys(index, ids), ids.tolist())


def sweep_indexes(root: IndexReads, shrinks: bool) -> None:
    """Rebuild indexes whose garbage outweighs what this root can have.

    ``shrinks``: entries may have become garbage, so look even if the index has not grown.
    """
    for index in root.schema.filled:
        if index.size > (GARBAGE_SPARE if shrinks else index.sweep_size) and index.needs_sweep(
            root.live_max(index)
        ):
            root.schema = root.schema.replaced(build_index(root, index.info))
