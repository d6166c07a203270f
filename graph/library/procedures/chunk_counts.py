"""Counts labels, relationship types and property types, with a cache for each storage chunk.

``graph_schema.py`` adds these counts up for procedures such as ``db.schema.visualization``. It
calls ``node_counts``, and passes the result to ``relationship_counts``.

A *chunk* stores 4,096 nodes or relationships, and an *offset* or *slot* is the position of an
entity in it. A *group* holds the entities with the same labels (for relationships, the same type
and the same labels at both ends). A *place* is the index of a group. So a chunk with the nodes
``(:A), (:B), (:A)`` has the groups ``[("A",), ("B",)]``, the sizes ``[2, 1]`` and the places ``[0,
1, 0]``.

A chunk keeps its counts in its attribute ``counts``, which every write to the chunk clears. All
versions of the graph that share the chunk share its counts. So writes pay nothing, and only changed
chunks are counted again. Counts also become stale when *other* chunks change:

* Labels and properties have chunks of their own. In those, ``counts`` holds a *stamp*, a unique
  object. Counts record the stamps that they saw, and are stale if a stamp has been replaced.
* The end nodes of relationships may be in any chunk. Relationship counts keep the node counts from
  which they were computed, and are stale if one of those nodes has other labels now.
"""

from array import array
from collections import Counter
from collections.abc import Hashable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from operator import itemgetter
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.limits import CATALOG_NAMES_MAX
from rayft.graph.storage.base.blocks import block_name
from rayft.graph.storage.base.property_types import type_of
from rayft.graph.storage.cells import columns, tagged_cells
from rayft.graph.storage.cells.chunk_index import CHUNK_BITS, CHUNK_IDS, ChunkIndex
from rayft.graph.storage.cells.chunked import CellChunk
from rayft.graph.storage.cells.heap import Heap
from rayft.graph.storage.cells.packing import Packing
from rayft.graph.storage.cells.portions import peeked
from rayft.graph.storage.cells.properties import Properties
from rayft.graph.storage.cells.sparse_chunks import SparseChunk
from rayft.graph.storage.store import Root
from rayft.graph.values.vector import IntArray

_TYPES_BY_TAG = {
    tagged_cells.BOOLEAN: "BOOLEAN",
    tagged_cells.INTEGER: "INTEGER",
    tagged_cells.FLOAT: "FLOAT",
    tagged_cells.STRING: "STRING",
}

# Counts entities by the index of their group and their value's type (``property_types.py``).
TypeCounts = Counter[tuple[int, str]]


@dataclass(frozen=True, slots=True, eq=False)
class ChunkCounts:
    """The entities of one storage chunk, grouped and counted.

    Nodes are grouped by their labels. Relationships are grouped by their type and the labels of
    both end nodes.
    """

    number: int  # the number of the chunk
    groups: Sequence[Any]
    sizes: Sequence[int]
    places: npt.NDArray[np.int16]  # the group index of each slot, or -1
    basis: Any  # for invalidation: the stamps of label chunks, or for relationships the node counts
    pack: bytes = b""  # a hash of the node ids in a packed chunk; empty for other chunks
    # Caches the counts of value types per property key, with the stamp (version) of the chunk that
    # was counted. The key None covers all sparsely stored properties.
    _types: dict[int | None, tuple[Hashable, Any]] = field(default_factory=dict)

    def types(self, properties: Properties) -> list[tuple[int, int, str, int]]:
        """Count the value types. Each entry has a key, a group, a type and a count."""
        entries = [
            (key, place, name, count)
            for key in properties.dense_in(self.number)
            for (place, name), count in self._column_types(key, properties.arrays[key]).items()
        ]
        chunk = properties.sparse.chunks.get(self.number)
        if chunk is None:
            return entries
        stamp = _stamp(chunk)
        cached = self._types.get(None)
        if cached is None or cached[0] is not stamp:
            cached = self._types[None] = stamp, self._sparse_types(chunk, properties.sparse.heap)
        names, table = cached[1]
        entries += [(key, place, names[code], count) for key, place, code, count in table.tolist()]
        return sorted(entries, key=itemgetter(0))

    def _sparse_types(self, chunk: SparseChunk, heap: Heap) -> tuple[list[str], npt.NDArray[Any]]:
        """Count the value types of the sparsely stored properties.

        Returns the type names, and rows of (key, group, index of the type name, count).
        """
        arrays = chunk.arrays()
        codes = arrays.tags.astype(np.int64)
        rows = np.flatnonzero(arrays.tags == tagged_cells.OBJECT)
        code_of_type = {"": tagged_cells.NULL} | {name: tag for tag, name in _TYPES_BY_TAG.items()}
        names = _types_of(heap, arrays.cells[rows])
        codes[rows] = [code_of_type.setdefault(name, len(code_of_type)) for name in names]
        # Encode each (key, group, type) as one integer, count those, and decode them again.
        shape = CATALOG_NAMES_MAX, CHUNK_IDS, len(code_of_type)
        entries = np.ravel_multi_index((arrays.names, self.places[arrays.offsets], codes), shape)
        entries, counts = np.unique(entries, return_counts=True)
        table = np.column_stack([*np.unravel_index(entries, shape), counts])
        return list(code_of_type), table.astype(np.uint16)

    def _column_types(self, key: int, column: columns.Column) -> TypeCounts:
        """Count the value types of one densely stored property, or return the cached counts."""
        chunk = column.chunks[self.number]
        stamp = _stamp(chunk)
        cached = self._types.get(key)
        if cached is not None and cached[0] is stamp:
            cached_counts: TypeCounts = cached[1]
            return cached_counts
        tags = np.where(self.places >= 0, chunk.arrays[0], tagged_cells.NULL)
        # Count the (group, type tag) pairs, each encoded as one integer.
        table = np.bincount(np.maximum(self.places, 0).astype(np.int64) * tagged_cells.TAGS + tags)
        type_counts: TypeCounts = Counter()
        for cell in np.flatnonzero(table).tolist():
            place, tag = divmod(cell, tagged_cells.TAGS)
            if tag in _TYPES_BY_TAG:
                type_counts[place, _TYPES_BY_TAG[tag]] = table.item(cell)
        # The tag OBJECT covers many types, so those values must be looked at.
        offsets = np.flatnonzero(tags == tagged_cells.OBJECT)
        if len(offsets):
            names = _types_of(column.heap, chunk.arrays[1][offsets])
            type_counts.update(zip(self.places[offsets].tolist(), names, strict=True))
        self._types[key] = stamp, type_counts
        return type_counts


def _types_of(heap: Heap, numbers: IntArray) -> Iterator[str]:
    """Yield the type name of each value that a column's heap stores under these numbers."""
    for values in peeked(heap, numbers):
        yield from [type_of([0.0] if type(value) is array else value) for value in values]


def _stamp(chunk: CellChunk | SparseChunk) -> Hashable:
    """Return the chunk's stamp, and give it a new one if it has none."""
    if chunk.counts is None:
        chunk.counts = object()
    stamp: Hashable = chunk.counts
    return stamp


def _pack_hash(root: Root, number: int) -> bytes:
    """Identify the nodes of a *pack*, a chunk that holds the survivors of nearly empty ones."""
    pack = root.alive.packing.packs.get(number)
    return b"" if pack is None else block_name(pack.ids.data)


def _build_counts(
    number: int, offsets: IntArray, places: IntArray, groups: Sequence[Any], basis: Any
) -> ChunkCounts:
    """Build the counts of a chunk, given the offset and the group index of each entity."""
    all_places = np.full(CHUNK_IDS, -1, dtype=np.int16)
    all_places[offsets] = places
    return ChunkCounts(number, groups, np.bincount(places).tolist(), all_places, basis)


def node_counts(root: Root, budget: Budget) -> dict[int, ChunkCounts]:
    """Return the node counts of all chunks, keyed by chunk number. Stale chunks are recounted.

    Within a chunk, groups are ordered by their first node.
    """
    labels = root.labels_members
    counts_by_chunk: dict[int, ChunkCounts] = {}
    for number in root.alive.order():
        basis = [_stamp(labels.arrays[label].chunks[number]) for label in labels.dense_in(number)]
        if (sparse := labels.sparse.chunks.get(number)) is not None:
            basis.append(_stamp(sparse))
        chunk = root.alive.chunks[number]
        counts = chunk.counts
        if counts is None or counts.basis != basis:
            budget.check()
            offsets = np.flatnonzero(chunk.arrays[0])
            places, sets = root.label_sets(root.alive.packing.ids_in(number, offsets))
            # Renumber the label sets in the order of their first node.
            order = np.argsort(np.unique(places, return_index=True)[1])
            groups = [sets[place] for place in order.tolist()]
            counts = _build_counts(number, offsets, np.argsort(order)[places], groups, basis)
            chunk.counts = counts = replace(counts, pack=_pack_hash(root, number))
        counts_by_chunk[number] = counts
    return counts_by_chunk


def relationship_counts(
    root: Root, nodes: dict[int, ChunkCounts], budget: Budget
) -> Iterator[ChunkCounts]:
    """Yield the relationship counts of each chunk. ``nodes`` is the result of ``node_counts``."""
    labels: _NodeLabels | None = None
    # Caches, by ``id()``, whether a set of earlier node counts is still valid. Each entry keeps its
    # object alive, so that the id is not reused.
    validity: dict[int, tuple[Any, bool]] = {}
    for number in root.table.order():
        chunk = root.table.chunks[number]
        counts = chunk.counts
        if counts is not None and id(counts.basis) not in validity:
            validity[id(counts.basis)] = counts.basis, _labels_are_unchanged(counts.basis, nodes)
        if counts is not None and validity[id(counts.basis)][1]:
            counts = replace(counts, basis=nodes)
        else:
            budget.check()
            labels = labels or _NodeLabels(nodes, root.alive.packing)
            counts = _count_relationships(root, number, labels, nodes)
        # Do not cache while relationships have deleted end nodes: other roots share the chunk, and
        # there those nodes still have their labels.
        if not root.dangling:
            chunk.counts = counts
        yield counts


def _labels_are_unchanged(before: dict[int, ChunkCounts], now: dict[int, ChunkCounts]) -> bool:
    """Whether every node that exists in both states has the same labels in both."""
    old_packs, new_packs = ({c.pack for c in side.values() if c.pack} for side in (before, now))
    if old_packs != new_packs:  # nodes have moved to other slots
        return False
    for number, new in now.items():
        old = before.get(number, new)
        if old is not new:
            place_now = {labels: place for place, labels in enumerate(new.groups)}
            new_place_of_old = np.array([*[place_now.get(labels, -1) for labels in old.groups], -1])
            both = (old.places >= 0) & (new.places >= 0)
            if (new_place_of_old[old.places] != new.places)[both].any():
                return False
    return True


class _NodeLabels:
    """Maps each node to the index of its label set in ``sets``. Index 0 is the empty set."""

    def __init__(self, nodes: dict[int, ChunkCounts], packing: Packing) -> None:
        numbers: dict[tuple[str, ...], int] = {(): 0}
        self._packing = packing
        self._index = ChunkIndex(list(nodes), 1)
        self._table = np.zeros(self._index.count * CHUNK_IDS + 2, dtype=np.int32)
        for number, counts in nodes.items():
            known = [numbers.setdefault(labels, len(numbers)) for labels in counts.groups]
            start = self._index.position(number << CHUNK_BITS)
            self._table[start : start + CHUNK_IDS] = np.array([*known, 0])[counts.places]
        self.sets = list(numbers)

    def of(self, ids: IntArray) -> IntArray:
        positions = self._index.positions(self._packing.slots(ids))
        return self._table.take(positions, mode="clip").astype(np.int64)


def _count_relationships(
    root: Root, number: int, labels: _NodeLabels, basis: dict[int, ChunkCounts]
) -> ChunkCounts:
    """Group the relationships of one chunk by their type and the labels of their end nodes."""
    types, sources, targets = root.table.chunks[number].arrays
    offsets = np.flatnonzero(types)
    width = len(labels.sets)
    # Encode (source labels, target labels, type) as one integer. ``types`` holds each type's number
    # plus 1, and 0 where there is no relationship.
    ends = labels.of(sources[offsets]) * width + labels.of(targets[offsets])
    codes, places = np.unique(ends * len(root.type_names) + types[offsets] - 1, return_inverse=True)
    groups = []
    for code in codes.tolist():
        pair, type_number = divmod(code, len(root.type_names))
        source, target = divmod(pair, width)
        groups.append((root.type_name(type_number), labels.sets[source], labels.sets[target]))
    return _build_counts(number, offsets, places, groups, basis)
