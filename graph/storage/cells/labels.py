"""Stores which nodes have which labels.

This is a ``CellTable`` (``tables.py``) in which a node that has a label has the cell ``True``. A
frequent label is a bitmap over node ids, and rare labels share sparse rows. The views here give
both forms the interface of a bitmap.

A label is given by its number in the catalog, and is called ``name`` in the table's methods. It is
*dense* in a chunk of 4,096 ids if it has a bitmap there, and *sparse* otherwise. ``labels[label]``
returns the plain ``Bitmap`` where possible. ``SparseMembers`` adds the sparse cells to it, and
``PackedMembers`` translates ids to *slots*, their storage positions after compaction. All three
have ``mask``, ``scan`` and ``spread``, as documented in ``bitmaps.py``.
"""

from collections.abc import Iterator, Sequence
from itertools import pairwise

import numpy as np

from rayft.graph.storage.base.distinct import numbered
from rayft.graph.storage.cells.bitmaps import Bitmap
from rayft.graph.storage.cells.chunk_index import CHUNK_BITS
from rayft.graph.storage.cells.chunked import ChunkRows, Epoch
from rayft.graph.storage.cells.packing import Packing
from rayft.graph.storage.cells.sparse_cells import SparseCells
from rayft.graph.storage.cells.tables import CellTable, texts_of
from rayft.graph.storage.cells.tagged_cells import NULL
from rayft.graph.values.arrays import spans
from rayft.graph.values.vector import BoolArray, IntArray, Vector

# This many labels, the first in the catalog, always use bitmaps. Each takes one byte per node.
_ALWAYS_DENSE = 16  # tuning only; tests vary it from 0 to 2
# The number of labels that fit into an integer bit mask.
_LABEL_BITS = 62  # tuning only; tests vary it from 1 to 4

_NO_MEMBERS = Bitmap(Epoch())  # no root has its epoch, so it is never written to


class Labels(CellTable[Bitmap]):
    """Maps each label id to the set of nodes that have the label."""

    __slots__ = ()

    def new_array(self, epoch: Epoch) -> Bitmap:
        return Bitmap(epoch)

    def _suits_array(self, name: int, number: int, count: int) -> bool:
        """Whether the label ``name`` gets a bitmap in the chunk ``number``, for ``count`` nodes."""
        return name < _ALWAYS_DENSE or super()._suits_array(name, number, count)

    def _is_thin(self, name: int) -> bool:
        """Whether the label's bitmap is so empty that compaction should make it sparse."""
        return name >= _ALWAYS_DENSE and super()._is_thin(name)

    def __getitem__(self, label: int) -> Bitmap | SparseMembers | PackedMembers:
        """Return a view of a label's nodes, which is valid until the table is changed."""
        bitmap = self.arrays.get(label, _NO_MEMBERS)
        sparse = self.sparse
        is_sparse = sparse.totals and sparse.total(label)
        members = SparseMembers(bitmap, sparse, label) if is_sparse else bitmap
        return PackedMembers(members, self.packing) if self.packing.stop else members

    def __iter__(self) -> Iterator[Bitmap | SparseMembers | PackedMembers]:
        return map(self.__getitem__, self.used())

    def add(self, label: int, ids: IntArray, parts: list[ChunkRows] | None = None) -> int:
        """Give distinct nodes a label, and return how many did not have it."""
        chunks = self.arrays.get(label, _NO_MEMBERS).chunks
        # Shortcut: all nodes lie in one chunk, in which the label is dense already.
        if parts is not None and len(parts) == 1 and parts[0].chunk in chunks:
            return self.own_array(label).add(parts)
        return len(ids) - self.write(label, ids, Vector.constant(True, len(ids)), parts)

    def of_one(self, node: int, label_names: Sequence[str]) -> tuple[str, ...]:
        """Return one node's labels in catalog order.

        ``label_names`` maps label numbers to names.
        """
        if node < self.packing.stop:
            node = self.packing.slot(node)
        bitmaps = self.arrays
        dense = self.dense_in(node >> CHUNK_BITS)
        if self.sparse.totals and (row := self.sparse.row(node)):
            labels = sorted([*row, *[label for label in dense if node in bitmaps[label]]])
            return tuple([label_names[label] for label in labels])
        return tuple([label_names[label] for label in dense if node in bitmaps[label]])

    def sets(
        self, ids: IntArray, label_names: Sequence[str]
    ) -> tuple[IntArray, list[tuple[str, ...]]]:
        """Dictionary-encode the label sets of the nodes ``ids``.

        Returns an index for each node, and the list of distinct label sets that it refers to.

        For the nodes ``(:A), (:A:B), (:A)``, the result is ``[0, 1, 0]`` and
        ``[("A",), ("A", "B")]``.
        """
        slots = self.packing.slots(ids)
        # The fast way below needs one short list of bitmaps for all nodes, and no sparse cells.
        (dense, _), *others = self._dense_groups(slots)
        if others or len(dense) > _LABEL_BITS or next(self.sparse.rows(slots), None):
            return self._sets_of_cells(ids, label_names)
        if not len(ids):
            return ids, []
        masks = [self.arrays[label].mask(slots) for label in dense]
        # Only the labels that some nodes have and others lack can tell the sets apart.
        masks = [mask for mask in masks if 0 < np.count_nonzero(mask) < len(ids)]
        bits: IntArray = np.zeros(len(ids), dtype=np.int64)
        if not masks:
            return bits, [self.of_one(ids.item(0), label_names)]
        # Give each node an integer with one bit for each label. Adding it to itself shifts it.
        for mask in masks:
            bits += bits
            bits += mask
        distinct_bits, numbers = numbered(bits)
        # Read the label names of one example node for each distinct integer.
        examples = np.empty_like(distinct_bits)
        examples[numbers] = ids
        return numbers, [self.of_one(node, label_names) for node in examples.tolist()]

    def _sets_of_cells(
        self, ids: IntArray, label_names: Sequence[str]
    ) -> tuple[IntArray, list[tuple[str, ...]]]:
        """Compute ``sets`` for any number of labels, dense or sparse.

        Nodes are grouped by their first label, each group is split by the second label, and so on.
        """
        rows, labels = self.held(ids)
        labels = labels[np.argsort(rows << 32 | labels)]
        counts = np.bincount(rows, minlength=len(ids))
        starts = counts.cumsum() - counts
        # ``codes`` numbers the distinct prefixes of the nodes' sorted labels; 0 is the empty one.
        # ``unfinished`` has the nodes that have a label at ``position``.
        codes = np.zeros(len(ids), dtype=np.int64)
        unfinished = counts.nonzero()[0]
        position = 0
        next_code = 1
        while len(unfinished):
            pairs = codes[unfinished] << 32 | labels[starts[unfinished] + position]
            distinct_pairs, numbers = np.unique(pairs, return_inverse=True)
            codes[unfinished] = numbers + next_code
            position = position + 1
            next_code = next_code + len(distinct_pairs)
            unfinished = unfinished[counts[unfinished] > position]
        _, first, numbers = np.unique(codes, return_index=True, return_inverse=True)
        listed = tuple(texts_of(labels[spans(starts[first], counts[first])], label_names))
        return numbers, [listed[a:b] for a, b in pairwise([0, *counts[first].cumsum().tolist()])]


class PackedMembers:
    """A view of a label's nodes that translates between ids and slots (see ``packing.py``)."""

    __slots__ = ("_members", "_packing")

    def __init__(self, members: Bitmap | SparseMembers, packing: Packing) -> None:
        self._members = members
        self._packing = packing

    @property
    def count(self) -> int:
        return self._members.count

    def __contains__(self, node: int) -> bool:
        return self._packing.slot(node) in self._members

    def mask(self, ids: IntArray) -> BoolArray:
        return self._members.mask(self._packing.slots(ids))

    def scan(self, start: int, limit: int) -> tuple[IntArray, int | None]:
        return self._packing.scanned(*self._members.scan(self._packing.scan_start(start), limit))

    def spread(self, limit: int) -> IntArray:
        return self._packing.ids(self._members.spread(limit))


class SparseMembers:
    """A ``Bitmap``-like view of a label that is stored sparsely in some or all chunks."""

    __slots__ = ("_bitmap", "_label", "_sparse")

    def __init__(self, bitmap: Bitmap, sparse: SparseCells, label: int) -> None:
        self._bitmap = bitmap
        self._sparse = sparse
        self._label = label

    @property
    def count(self) -> int:
        return self._bitmap.count + self._sparse.total(self._label)

    def __contains__(self, node: int) -> bool:
        if node >> CHUNK_BITS in self._bitmap.chunks:
            return node in self._bitmap
        return self._sparse.cell(self._label, node)[0] != NULL

    def mask(self, ids: IntArray) -> BoolArray:
        is_sparse_member: BoolArray = self._sparse.gather(self._label, ids)[0] != NULL
        return is_sparse_member | self._bitmap.mask(ids) if self._bitmap.count else is_sparse_member

    def scan(self, start: int, limit: int) -> tuple[IntArray, int | None]:
        """Return up to ``limit`` nodes from ``start`` on, and the next start or None."""
        sparse_ids = self._sparse.listed(self._label).ids
        ids = sparse_ids[sparse_ids.searchsorted(start) :][: limit + 1]
        next_start = None
        if self._bitmap.count:
            dense, next_start = self._bitmap.scan(start, limit)
            # The bitmap has more members from ``next_start`` on, so the sparse ids must stop there
            # too.
            if next_start is not None:
                ids = ids[: ids.searchsorted(next_start)]
            ids = np.sort(np.concatenate([ids, dense]), kind="stable")
        return ids[:limit].copy(), ids.item(limit) if len(ids) > limit else next_start

    def spread(self, limit: int) -> IntArray:
        """Return an even sample of at most ``limit`` nodes."""
        sparse_ids = self._sparse.listed(self._label).ids
        dense = self._bitmap.spread(limit)
        # Sample the sparse members at the same rate as the dense ones.
        step = self._bitmap.count // len(dense) if len(dense) else 1
        ids = np.sort(np.concatenate([sparse_ids[::step], dense]))
        # Thin the sample to at most ``limit``. ``-(-a // b)`` is ``a / b`` rounded up.
        return ids[:: -(-len(ids) // limit)]
