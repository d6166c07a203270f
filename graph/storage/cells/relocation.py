"""Moves cells to other storage slots when nearly empty chunks are merged or split again.

A *packing* (``packing.py``) says which slot each id has. This module rewrites chunks from one
packing to another. It also yields chunks as they would be without packing, for snapshot images.

For example, if only the ids 7 and 5,000 survive in the chunks 0 and 1, a relocation moves their
cells to the slots 0 and 1, and chunk 1 disappears. *Dense* chunks belong to one column, bitmap or
relationship table. *Sparse* chunks hold the cells of all rare keys or labels.
"""

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import numpy as np

from rayft.graph.storage.cells.chunk_index import CHUNK_IDS, CHUNK_MASK
from rayft.graph.storage.cells.chunked import (
    ZEROS,
    ZEROS_PATCH_CELLS_MAX,
    CellChunk,
    Chunked,
    StoredChunk,
    split_by_chunk,
)
from rayft.graph.storage.cells.packing import NO_PACKS, NO_SLOT, Packing
from rayft.graph.storage.cells.patches import Arrays, row_format
from rayft.graph.storage.cells.sparse_cells import SparseCells
from rayft.graph.storage.cells.sparse_chunks import CellArrays
from rayft.graph.values.vector import IntArray


class Relocation(NamedTuple):
    """A change from the ``old`` packing to the ``new`` one, within a range of chunks."""

    old: Packing
    new: Packing
    numbers: range

    def within(self, order: list[int]) -> list[int]:
        """Return the chunk numbers of the sorted list ``order`` that lie in the range."""
        return order[bisect_left(order, self.numbers.start) : bisect_left(order, self.numbers.stop)]

    def new_slots(self, numbers: Sequence[int], offsets: Sequence[IntArray]) -> IntArray:
        """Return the concatenated new slots of the ``offsets[i]`` in each chunk ``numbers[i]``."""
        slots = self.new.slots(np.concatenate([*map(self.old.ids_in, numbers, offsets)]))
        assert NO_SLOT not in slots, "only entities that exist have cells"
        return slots

    def dense_chunks(self, array: Chunked, numbers: list[int]) -> Iterator[tuple[int, CellChunk]]:
        """Yield (number, chunk) for the new chunks that replace the chunks ``numbers``."""
        offsets = []
        cells_by_chunk = []
        for number in numbers:
            arrays = array.chunks[number].arrays
            # A cell exists if its first field is not zero.
            offsets.append((arrays[0] != 0).nonzero()[0])
            cells_by_chunk.append([field.take(offsets[-1]) for field in arrays])
        if not sum(map(len, offsets)):
            return
        slots = self.new_slots(numbers, offsets)
        fields = [np.concatenate(field) for field in zip(*cells_by_chunk, strict=True)]
        for number, rows, _, _ in split_by_chunk(slots):
            cells = tuple([field[rows] for field in fields])
            yield number, _new_chunk(array, slots[rows] & CHUNK_MASK, cells)

    def sparse_chunks(
        self, sparse: SparseCells, numbers: list[int]
    ) -> Iterator[tuple[int, CellArrays]]:
        """Yield (number, cells) to replace the sparse chunks ``numbers`` (not empty)."""
        parts = [sparse.chunks[number].arrays() for number in numbers]
        slots = self.new_slots(numbers, [part.offsets for part in parts])
        joined = CellArrays(*map(np.concatenate, zip(*parts, strict=True)))
        for number, rows, _, _ in split_by_chunk(slots):
            chunk_cells = joined.take(rows)
            names = chunk_cells.names.astype(np.int64)
            yield (
                number,
                CellArrays.of(names, slots[rows] & CHUNK_MASK, chunk_cells.tags, chunk_cells.cells),
            )

    def move(self, array: Chunked) -> None:
        """Move the cells of ``array``, which the caller must own, to their new slots."""
        numbers = self.within(array.order())
        array.replace_chunks(numbers, dict(self.dense_chunks(array, numbers)))


def _new_chunk(array: Chunked, offsets: IntArray, cells: Arrays) -> CellChunk:
    """Build a chunk for ``array`` that has ``cells`` at ``offsets``, and is empty elsewhere."""
    if len(offsets) <= ZEROS_PATCH_CELLS_MAX:  # a patch over the shared zeros needs no arrays
        patch = row_format(array.layout).encode(offsets, cells)
        return CellChunk.unread(StoredChunk(ZEROS, patch, array.layout))
    arrays = tuple([np.zeros(CHUNK_IDS, dtype) for dtype, _ in array.layout])
    for field, values in zip(arrays, cells, strict=True):
        field[offsets] = values
    return CellChunk(array.epoch, arrays)


def _unpacking(packing: Packing) -> Relocation:
    """Return the relocation that undoes all packs, so that each slot equals its id."""
    return Relocation(packing, NO_PACKS, range(packing.stop // CHUNK_IDS))


def chunks_by_id(array: Chunked, packing: Packing) -> Iterator[tuple[int, Arrays]]:
    """Yield the chunks that an array would have without packs, in order and one at a time."""
    for number in array.order():
        if number in packing.packs:
            for unpacked_number, chunk in _unpacking(packing).dense_chunks(array, [number]):
                yield unpacked_number, chunk.arrays
        else:
            yield number, array.chunks[number].arrays


def sparse_chunks_by_id(sparse: SparseCells, packing: Packing) -> Iterator[tuple[int, CellArrays]]:
    """Yield the sparse chunks that a table would have without packs, in order."""
    for number in sorted(sparse.chunks):
        if number in packing.packs:
            yield from _unpacking(packing).sparse_chunks(sparse, [number])
        else:
            yield number, sparse.chunks[number].arrays()
