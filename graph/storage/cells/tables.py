"""Implements the table that maps (entity, key or label) to a cell, for properties and labels.

``Properties`` and ``Labels`` are its subclasses. If all persons have ``name`` and three have
``nickname``, then ``name`` gets a column, while the three nicknames are stored with other rare
values.

In each chunk of 4,096 ids, a key or label (a *name*) is *dense* or *sparse*. A dense name has a
chunk in an array of its own, a column or a bitmap. The cells of all other names lie together,
ordered by entity (``sparse_cells.py``). So an entity's cells are in a few arrays and one row. A
name that is dense nowhere has no object at all.

A name becomes dense in a chunk when an eighth of the chunk's ids have it, or earlier if that is
likely to happen (``_suits_array``). Compaction makes the names of thin arrays sparse again. Where a
cell lies thus depends on the history, and may differ between servers. No result depends on it.

The public methods of a table take ids, and translate them by its ``packing``. Its private methods,
its arrays and its sparse cells take slots, and chunk numbers and pieces refer to slots.

In the code, a *name* is the catalog number of a property key or a label, and a *cell* is one
entity's value for it. A *slot* is an entity's storage position, which is its id unless compaction
has moved it (``packing.py``). ``entity`` is one id or slot, ``number`` is the number of a chunk,
and ``parts`` are slots grouped by chunk (``split_by_chunk``).
"""

from collections.abc import Iterator, MutableMapping, Sequence
from itertools import pairwise
from typing import Any, Self

import numpy as np

from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.base.forked_dict import forked
from rayft.graph.storage.cells.bitmaps import Bitmap, scan_chunks
from rayft.graph.storage.cells.chunk_index import CHUNK_BITS, CHUNK_IDS, CHUNK_MASK
from rayft.graph.storage.cells.chunked import FIRST_FIELD, ChunkRows, Epoch, split_by_chunk
from rayft.graph.storage.cells.columns import Column
from rayft.graph.storage.cells.packing import NO_PACKS
from rayft.graph.storage.cells.relocation import Relocation
from rayft.graph.storage.cells.sparse_cells import SparseCells
from rayft.graph.storage.cells.sparse_chunks import CELL_BYTES, NO_CELL, CellArrays, SparseChunk
from rayft.graph.storage.cells.tagged_cells import encode_vector
from rayft.graph.values.vector import BoolArray, IntArray, Vector

DENSE_CELLS_MIN = CHUNK_IDS // 8  # tuning only; tests vary it from 4 to 16
# While a table has fewer than ``_FREE_CHUNKS`` dense chunks, the first ``_SMALL_TABLE_NAMES`` keys
# or labels in each chunk are stored densely, however rare they are. That takes up to 2.4 MB, and a
# typical small graph then needs no sparse storage.
_FREE_CHUNKS = 64  # tuning only; tests vary it from 0 to 4
_SMALL_TABLE_NAMES = 32  # tuning only; tests vary it from 0 to 4
# The allowance of ``_FREE_CHUNKS`` ends once the catalog has more keys, or labels, than this.
MANY_NAMES = 256  # tuning only; tests vary it from 0 to 8
# A key or label that is frequent in the whole graph is stored densely from its first cell in a
# chunk. If the chunk already has this many dense names, the key or label must also be frequent in
# the previous chunk.
_EXPECTED_NAMES = 16  # tuning only; tests vary it from 1 to 4
# An array is *thin*, and may be made sparse again, if it averages fewer cells per chunk than this.
_THIN_CELLS = DENSE_CELLS_MIN // 4  # tuning only; tests vary it from 2 to 1
# The maximum number of cells to write without NumPy, for a name that has no array.
_FEW_CELLS = 32  # tuning only; tests vary it from 1 to 4

_NO_IDS: IntArray = np.empty(0, dtype=np.int64)
_OFFSETS = np.arange(CHUNK_IDS)
_NO_CELLS = SparseCells(Epoch())  # no root has its epoch, so it is never written to


class CellTable[Dense: (Column, Bitmap)]:
    """A copy-on-write table that maps (entity, key or label) to a cell.

    A *name* is the id of a key or label. ``arrays`` has the dense storage of frequent names, and
    contains no empty array. ``sparse`` has all other cells.
    """

    __slots__ = (
        "_dense_names",
        "_owns_dense_names",
        "_shared_by_copies",
        "arrays",
        "epoch",
        "has_many_names",
        "packing",
        "sparse",
    )

    def __init__(self, epoch: Epoch) -> None:
        self.epoch = epoch
        self.arrays: MutableMapping[int, Dense] = {}
        self.sparse = _NO_CELLS
        self.packing = NO_PACKS
        self.has_many_names = False  # whether the catalog is large, so most names are rare
        self._dense_names: _DenseNames | None = None  # built on first use
        self._owns_dense_names = False
        self._shared_by_copies = _SharedByCopies()

    def copy(self, epoch: Epoch) -> Self:
        # Build ``_dense_names`` before copying, so that the copy inherits it. Otherwise, if each
        # table is read only after its successor was copied from it, every table would build its
        # own.
        if self._dense_names is None and self._shared_by_copies.uses_dense_names:
            self._build_dense_names()
        twin = type(self)(epoch)
        twin._shared_by_copies = self._shared_by_copies
        twin.arrays = forked(self.arrays)
        twin.sparse = self.sparse
        twin._dense_names = self._dense_names
        twin.has_many_names, twin.packing = self.has_many_names, self.packing
        return twin

    def new_array(self, epoch: Epoch) -> Dense:
        """Create an empty dense array: a column for properties, or a bitmap for labels."""
        raise NotImplementedError

    # reads

    def count(self, name: int) -> int:
        """The number of entities that have the key or label ``name``."""
        array = self.arrays.get(name)
        return self.sparse.total(name) + (0 if array is None else array.count)

    def used(self) -> list[int]:
        """Return the sorted ids of the keys or labels that at least one entity has."""
        # Earlier releases have stored chunks without any cell.
        dense: list[int] = [name for name, array in self.arrays.items() if array.count]
        return sorted({*dense, *self.sparse.all_totals()[0].tolist()})

    def dense_in(self, number: int) -> tuple[int, ...]:
        """Return the sorted ids of the keys or labels stored densely in the chunk ``number``."""
        return (self._dense_names or self._build_dense_names()).by_chunk.get(number, ())

    def _build_dense_names(self) -> _DenseNames:
        """Build and cache ``_dense_names``, the list of the dense names in each chunk."""
        self._shared_by_copies.uses_dense_names = True
        by_chunk: dict[int, list[int]] = {}
        for name in sorted(self.arrays):
            for number in self.arrays[name].chunks:
                by_chunk.setdefault(number, []).append(name)
        # Chunks with the same names share one tuple.
        shared = {names: names for names in map(tuple, by_chunk.values())}
        dense = self._dense_names = _DenseNames(
            {number: shared[tuple(names)] for number, names in by_chunk.items()},
            sum(map(len, by_chunk.values())),
        )
        return dense

    def _dense_groups(self, ids: IntArray) -> list[tuple[Sequence[int], IntArray]]:
        """Group the rows of ``ids`` by the dense arrays in which they may have cells.

        Returns a pair for each group: the name numbers of those arrays, and the rows.
        """
        all_rows = np.arange(len(ids))
        if len(self.arrays) <= _EXPECTED_NAMES or not len(ids):
            return [(sorted(self.arrays), all_rows)]
        groups: dict[tuple[int, ...], list[IntArray]] = {}
        for number, rows, _, _ in split_by_chunk(ids):
            groups.setdefault(self.dense_in(number), []).append(all_rows[rows])
        names = sorted(set().union(*groups))
        # If the chunks have mostly the same names, one group with all of them is cheaper.
        if len(names) <= 2 * max(map(len, groups)):
            return [(names, all_rows)]
        return [(group_names, np.concatenate(rows)) for group_names, rows in groups.items()]

    def held(self, ids: IntArray) -> tuple[IntArray, IntArray]:
        """List the keys or labels of the entities ``ids``, in any order.

        Returns two parallel arrays: indexes into ``ids``, and key or label ids.
        """
        ids = self.packing.slots(ids)
        parts = [(_NO_IDS, _NO_IDS), *[part[:2] for part in self.sparse.rows(ids)]]
        for names, rows in self._dense_groups(ids):
            group_ids = ids[rows]
            for name in names:
                rows_with_name = rows[self.arrays[name].gather(group_ids, FIRST_FIELD)[0] != 0]
                parts.append((rows_with_name, np.full(len(rows_with_name), name)))
        all_rows, all_names = map(np.concatenate, zip(*parts, strict=True))
        return all_rows, all_names

    def holders_by_name(self, ids: IntArray) -> list[tuple[int, IntArray]]:
        """Like ``held``, but as (key or label id, indexes into ``ids``), both ascending."""
        slots = self.packing.slots(ids)
        # The shortcut at the end needs one list of arrays for all ids, and no sparse cells.
        (names, _), *others = self._dense_groups(slots)
        if others or not len(ids) or next(self.sparse.rows(slots), None):
            return list(by_name(*self.held(ids)))
        holders = [self.arrays[name].gather(slots, FIRST_FIELD)[0].nonzero()[0] for name in names]
        return [(name, rows) for name, rows in zip(names, holders, strict=True) if len(rows)]

    def as_array(self, name: int) -> Dense:
        """Return a key's or label's cells as one read-only dense array."""
        array = self.arrays.get(name)
        if array is not None and not self.sparse.total(name):
            return array
        array = self.new_array(Epoch()) if array is None else array.copy(Epoch())
        ids, tags, cells = self.sparse.in_chunks(name, sorted(self.sparse.chunks))
        if len(ids):
            array.write(split_by_chunk(ids), self.sparse.vector_of(tags, cells), fresh=True)
        return array

    def memory_bytes(self) -> int:
        """The bytes of all cells without their heaps, shared and mapped ones included."""
        dense = sum([array.memory_bytes() for array in self.arrays.values()])
        return dense + CELL_BYTES * self.sparse.count

    def copied_bytes(self, parts: list[ChunkRows]) -> int:
        """Estimate the bytes of the chunks that ``erase`` copies if a fork shares them."""
        size = 0
        for name, name_parts in self._by_dense_name(parts).items():
            size += len(self.arrays[name].copied_chunks(name_parts)) * self.arrays[name].chunk_bytes
        if self.sparse.chunks:
            for number, _, _, count in parts:
                if count < CHUNK_IDS and (chunk := self.sparse.chunks.get(number)) is not None:
                    cells = count * (chunk.size // CHUNK_IDS + 1)
                    if count > _FEW_CELLS or not self.sparse.takes_singly(number, cells):
                        size += CELL_BYTES * chunk.size
        return size

    def _by_dense_name(self, parts: list[ChunkRows]) -> dict[int, list[ChunkRows]]:
        """Map each key or label to those of ``parts`` in whose chunks it is dense."""
        of_names: dict[int, list[ChunkRows]] = {}
        if self.arrays:
            for part in parts:
                for name in self.dense_in(part.chunk):
                    of_names.setdefault(name, []).append(part)
        return of_names

    def idle_bytes(self, name: int | None, ids: IntArray) -> int:
        """Estimate the bytes that a write to ``ids`` allocates for other ids in their chunks.

        The write allocates new chunks, and copies the stored ones whose patches overflow. ``name``
        is None for a new name.
        """
        ids = self.packing.slots(ids)
        if len(ids) <= _FEW_CELLS or ids.item(-1) - ids.item(0) == len(ids) - 1:
            return 0  # consecutive ids fill their chunks, now or with the next batch
        array = None if name is None else self.arrays.get(name)
        if array is None and len(ids) < DENSE_CELLS_MIN:
            return 0
        array = array or self.new_array(self.epoch)
        parts = split_by_chunk(ids)
        ids_per_chunk = min(len(ids) // len(parts), CHUNK_IDS)
        allocated_chunks = sum([chunk.extent is not None for chunk in array.copied_chunks(parts)])
        if ids_per_chunk >= DENSE_CELLS_MIN or array.count > DENSE_CELLS_MIN * len(array.chunks):
            allocated_chunks += sum([part.chunk not in array.chunks for part in parts])
        return allocated_chunks * array.chunk_bytes * (CHUNK_IDS - ids_per_chunk) // CHUNK_IDS

    # writes (by the root that owns this table's epoch)

    def own_array(self, name: int) -> Dense:
        """Return the dense array of a key or label for writing, creating or copying it if needed.

        Only the table may add or drop the array's chunks.
        """
        array = self.arrays.get(name)
        if array is None:
            array = self.arrays[name] = self.new_array(self.epoch)
        elif array.epoch is not self.epoch:
            array = self.arrays[name] = array.copy(self.epoch)
        return array

    def array_to_load(self, name: int) -> Dense:
        """Return a key's or label's dense array, for a loader that adds chunks to it directly."""
        self._dense_names = None
        return self.own_array(name)

    def own_sparse(self) -> SparseCells:
        """Return the sparse cells for writing, copying them first if another root shares them."""
        sparse = self.sparse
        if sparse.epoch is not self.epoch:
            is_new = sparse is _NO_CELLS  # other graphs must not share its heap
            sparse = self.sparse = SparseCells(self.epoch) if is_new else sparse.copy(self.epoch)
        return sparse

    def put(self, name: int, entity: int, value: Any) -> bool:
        """Set one cell, or remove it with None. Returns whether there was one before."""
        if entity < self.packing.stop:
            entity = self.packing.slot(entity)
        return self._put(name, entity, value)

    def _put(self, name: int, entity: int, value: Any) -> bool:
        """Do the work of ``put`` for the slot ``entity``."""
        number = entity >> CHUNK_BITS
        array = self.arrays.get(name)
        if array is None or number not in array.chunks:
            if value is None or not self._suits_array(name, number, 1):
                return self._put_sparse(name, entity, value)
            self._make_dense(number, [name])
            array = self.arrays[name]
        elif array.epoch is not self.epoch:
            array = self.arrays[name] = array.copy(self.epoch)
        existed = array.put(entity, value)
        if value is None and number not in array.chunks:
            self._forget_dropped(name, [number])
        return existed

    def _put_sparse(self, name: int, entity: int, value: Any) -> bool:
        """Write one sparse cell. If that merges the chunk's edits, frequent names become dense."""
        if value is None and not self.sparse.total(name):
            return False
        sparse = self.own_sparse()
        existed, has_merged_edits = sparse.put(name, entity, sparse.cell_of(value))
        if has_merged_edits:
            self._make_frequent_names_dense(entity >> CHUNK_BITS)
        return existed

    def write(
        self,
        name: int,
        ids: IntArray,
        values: Vector,
        parts: list[ChunkRows] | None = None,
        *,
        fresh: bool = False,
    ) -> int:
        """Set the key or label ``name`` of the distinct ``ids`` to the non-null ``values``.

        Returns how many had a cell before. ``fresh`` promises that none had one. ``parts`` are the
        ``pieces`` of their slots, if the caller has them.
        """
        ids = self.packing.slots(ids)
        array = self.arrays.get(name)
        if not len(ids) or (array is None and len(ids) <= _FEW_CELLS):
            return self._put_each(name, ids, values)
        parts = parts or split_by_chunk(ids)
        # In each chunk where the name is not dense yet, make it dense or note the part as sparse.
        sparse_parts = []
        average = len(ids) // len(parts)
        for part in parts:
            if array is None or part.chunk not in array.chunks:
                if self._suits_array(name, part.chunk, max(part.length, average)):
                    self._make_dense(part.chunk, [name])
                else:
                    sparse_parts.append(part)
        # Write the sparse parts, and then the remaining rows into the array.
        replaced = 0
        if sparse_parts:
            replaced = self._write_sparse(name, sparse_parts, ids, values)
            if len(sparse_parts) == len(parts):
                return replaced
            is_dense = ~_mask_of(sparse_parts, len(ids))
            parts = split_by_chunk(ids[is_dense])
            values = values.take(is_dense)
        return replaced + self.own_array(name).write(parts, values, fresh=fresh)

    def _put_each(self, name: int, ids: IntArray, values: Vector) -> int:
        return sum(map(self._put, [name] * len(ids), ids.tolist(), values.to_list()))

    def _write_sparse(
        self, name: int, parts: list[ChunkRows], ids: IntArray, values: Vector
    ) -> int:
        """Write the rows ``parts`` of ``ids`` and ``values``, where ``name`` is sparse."""
        replaced = 0
        # Large parts are merged into their chunks. The others are written cell by cell below.
        small_parts = []
        for part in parts:
            if self.sparse.takes_singly(part.chunk, part.length):
                small_parts.append(part)
            else:
                replaced += self._merge_into_sparse_chunk(
                    name, part.chunk, ids[part.rows], values.take(part.rows)
                )
                self._make_frequent_names_dense(part.chunk)
        rows = _mask_of(small_parts, len(ids))
        sparse = self.own_sparse()
        folded = []
        for entity, value in zip(ids[rows].tolist(), values.take(rows).to_list(), strict=True):
            existed, has_merged_edits = sparse.put(name, entity, sparse.cell_of(value))
            replaced += existed
            if has_merged_edits:
                folded.append(entity >> CHUNK_BITS)
        for number in folded:  # not sooner, since the name may become dense
            self._make_frequent_names_dense(number)
        return replaced

    def _merge_into_sparse_chunk(
        self, name: int, number: int, ids: IntArray, values: Vector
    ) -> int:
        """Write ``values`` into the sparse chunk ``number``, and return how many they replace."""
        sparse = self.own_sparse()
        tags, cells = encode_vector(values, sparse.heap)
        tags = np.full(len(ids), tags, dtype=np.uint8)
        return sparse.merge(number, CellArrays.of(name, ids & CHUNK_MASK, tags, cells))

    def clear(self, name: int, ids: IntArray) -> int:
        """Remove the key or label ``name`` from the distinct ``ids``. Returns how many had it."""
        if not len(ids):
            return 0
        ids = self.packing.slots(ids)
        removed = 0
        if self.sparse.total(name):
            held = ids[self.sparse.gather(name, ids)[0] != 0]
            if len(held):
                nulls = Vector.constant(None, len(held))
                removed = self._write_sparse(name, split_by_chunk(held), held, nulls)
        return removed + (
            self._clear_array(name, split_by_chunk(ids)) if name in self.arrays else 0
        )

    def _clear_array(self, name: int, parts: list[ChunkRows]) -> int:
        numbers = [part.chunk for part in parts if part.chunk in self.arrays[name].chunks]
        if not numbers:
            return 0
        removed = self.own_array(name).clear(parts)
        self._forget_dropped(name, numbers)
        return removed

    def erase_one(self, entity: int) -> None:
        """Remove all cells of one entity."""
        if entity < self.packing.stop:
            entity = self.packing.slot(entity)
        for name in self.dense_in(entity >> CHUNK_BITS):
            if entity in self.arrays[name]:
                self._put(name, entity, None)
        for name in self.sparse.row(entity):
            self._put(name, entity, None)

    def erase(self, parts: list[ChunkRows]) -> None:
        """Remove all cells of distinct entities."""
        if self.sparse.chunks:
            for part in parts:
                if (chunk := self.sparse.chunks.get(part.chunk)) is not None:
                    self._erase_sparse(chunk, part)
        for name, name_parts in self._by_dense_name(parts).items():
            self._clear_array(name, name_parts)

    def _erase_sparse(self, chunk: SparseChunk, part: ChunkRows) -> None:
        offsets = _OFFSETS[part.offsets]
        if part.length <= _FEW_CELLS:
            cells = [(offset, name) for offset in offsets.tolist() for name in chunk.row(offset)]
            if self.sparse.takes_singly(part.chunk, len(cells)):
                for offset, name in cells:
                    self.own_sparse().put(name, part.chunk << CHUNK_BITS | offset, NO_CELL)
                return
        if (found := chunk.of_entities(np.sort(offsets))).size:
            self.own_sparse().remove(part.chunk, found)

    def relocate(self, relocation: Relocation) -> None:
        """Move cells to their new slots.

        A key or label is stored densely in each new chunk that receives any of its dense cells.
        """
        dense_by_chunk: dict[int, list[int]] = {}
        for name in sorted(self.arrays):
            if old_chunks := relocation.within(self.arrays[name].order()):
                dense_by_chunk |= {
                    number: [] for number in old_chunks if number not in dense_by_chunk
                }
                relocation.move(array := self.own_array(name))
                for number in relocation.within(array.order()):
                    dense_by_chunk.setdefault(number, []).append(name)
                if not array.chunks:
                    del self.arrays[name]
        for number, names in dense_by_chunk.items():
            self._set_dense(number, names)
        if numbers := relocation.within(sorted(self.sparse.chunks)):
            moved = dict(relocation.sparse_chunks(self.sparse, numbers))
            self.own_sparse().replace_chunks(numbers, moved)
            for number in moved:
                self._move_to_arrays(number, self.dense_in(number))
                self._make_frequent_names_dense(number)

    # choosing between dense and sparse storage

    def _suits_array(self, name: int, number: int, count: int) -> bool:
        """Whether to store a key or label densely in a chunk where it will get ``count`` cells."""
        dense = self._dense_names or self._build_dense_names()
        dense_name_count = len(dense.by_chunk.get(number, ()))
        # A small table can afford to store every name densely.
        is_small_table = (
            dense.count < _FREE_CHUNKS
            and dense_name_count < _SMALL_TABLE_NAMES
            and not self.has_many_names
        )
        if is_small_table or count >= DENSE_CELLS_MIN:
            return True
        # Otherwise, predict from the past: the name must be frequent in its other chunks. In a
        # chunk with many dense names, it must also be frequent in the chunk before.
        array = self.arrays.get(name)
        if array is None or array.count < DENSE_CELLS_MIN * len(array.chunks):
            return False
        if dense_name_count < _EXPECTED_NAMES:
            return True
        previous_chunk = array.chunks.get(number - 1)
        return (
            previous_chunk is not None
            and int(np.count_nonzero(previous_chunk.first_array)) >= DENSE_CELLS_MIN
        )

    def _make_frequent_names_dense(self, number: int) -> None:
        """Move the keys or labels that have become frequent in a chunk to dense storage."""
        chunk = self.sparse.chunks.get(number)
        if chunk is not None and chunk.size >= DENSE_CELLS_MIN:
            frequent = np.flatnonzero(np.bincount(chunk.arrays().names) >= DENSE_CELLS_MIN)
            if len(frequent):
                self._make_dense(number, frequent.tolist())

    def _make_dense(self, number: int, names: list[int]) -> None:
        """Switch the keys or labels ``names`` to dense storage in the chunk ``number``."""
        self._set_dense(number, sorted([*self.dense_in(number), *names]))
        for name in names:
            self.own_array(name).own(number)
        self._move_to_arrays(number, names)

    def _move_to_arrays(self, number: int, names: Sequence[int]) -> None:
        """Move the sparse cells of ``names`` in the chunk ``number`` into their dense arrays."""
        chunk = self.sparse.chunks.get(number)
        if chunk is None or not any(map(self.sparse.total, names)):
            return
        arrays = chunk.arrays()
        moved = arrays.take(np.isin(arrays.names, names))
        for name, rows in by_name(np.arange(moved.size), moved.names.astype(np.int64)):
            name_cells = moved.take(rows)
            part = ChunkRows(number, slice(None), name_cells.offsets, name_cells.size)
            values = self.sparse.vector_of(name_cells.tags, name_cells.cells)
            self.arrays[name].write([part], values, fresh=True)
        if moved.size:
            self.own_sparse().remove(number, moved)

    def _forget_dropped(self, name: int, numbers: list[int]) -> None:
        """Record which of the chunks ``numbers`` the array of a key or label has dropped.

        An array without chunks is removed.
        """
        chunks = self.arrays[name].chunks
        for number in numbers:
            if number not in chunks:
                self._set_dense(number, [other for other in self.dense_in(number) if other != name])
        if not chunks:
            del self.arrays[name]

    def _set_dense(self, number: int, names: list[int]) -> None:
        """Record that exactly ``names`` are dense in the chunk ``number``."""
        dense = self._dense_names or self._build_dense_names()
        if not self._owns_dense_names:
            dense = self._dense_names = _DenseNames(dense.by_chunk.copy(), dense.count)
            self._owns_dense_names = True
        dense.count += len(names) - len(dense.by_chunk.pop(number, ()))
        if names:
            dense.by_chunk[number] = tuple(names)

    def thin_names(self) -> list[int]:
        """Return the keys or labels whose dense arrays are nearly empty.

        The list is empty unless those arrays together have more than ``2 * _FREE_CHUNKS`` chunks.
        They result from deletions, and from older formats, which gave every name an array.
        """
        thin = [name for name in self.arrays if self._is_thin(name)]
        wasted = sum([len(self.arrays[name].chunks) for name in thin])
        return thin if wasted > 2 * _FREE_CHUNKS else []

    def _is_thin(self, name: int) -> bool:
        return self.arrays[name].count < _THIN_CELLS * len(self.arrays[name].chunks)

    def make_sparse(self, name: int) -> None:
        """Move a key's or label's cells to sparse storage in each chunk where it is rare."""
        array = self.arrays[name]
        ids = scan_chunks(array, 0, array.count)[0]
        by_chunk = split_by_chunk(ids) if len(ids) else []
        parts = [part for part in by_chunk if part.length < DENSE_CELLS_MIN]
        sparse = self.own_sparse()
        for number, rows, _, count in parts:
            values = array.vector(ids[rows])
            if sparse.takes_singly(number, count):
                for entity, value in zip(ids[rows].tolist(), values.to_list(), strict=True):
                    sparse.put(name, entity, sparse.cell_of(value))
            else:
                self._merge_into_sparse_chunk(name, number, ids[rows], values)
        array, numbers = self.own_array(name), array.order()
        array.clear(parts)
        # Also drop the chunks that had no cell at all.
        for number in set(numbers).difference(distinct(ids >> CHUNK_BITS).tolist()):
            array.drop(number)
        self._forget_dropped(name, numbers)

    def adopt_parts(self, start: Self, equal: Self) -> None:
        """Replace each part that is unchanged since ``start`` by its counterpart in ``equal``.

        ``start`` and ``equal`` have the same contents, but may store them differently. A part is
        replaced only if it holds the same cells in both.
        """
        alike = [
            name
            for name, array in start.arrays.items()
            if name in equal.arrays and equal.arrays[name].order() == array.order()
        ]
        for name in alike:
            if self.arrays.get(name) is start.arrays[name]:
                self.arrays[name] = equal.arrays[name]
        if self.sparse is start.sparse and len(alike) == len(start.arrays) == len(equal.arrays):
            self.sparse = equal.sparse


class _SharedByCopies:
    """The state that a table shares with all its copies."""

    uses_dense_names = False  # whether one of them has built its ``_DenseNames``


class _DenseNames:
    """The keys or labels stored densely in each chunk. ``count`` is the total over all chunks."""

    __slots__ = ("by_chunk", "count")

    def __init__(self, by_chunk: dict[int, tuple[int, ...]], count: int) -> None:
        self.by_chunk = by_chunk
        self.count = count


def _mask_of(parts: list[ChunkRows], count: int) -> BoolArray:
    """Return a mask of ``count`` rows, which is true for the rows of ``parts``."""
    mask = np.zeros(count, dtype=np.bool_)
    for part in parts:
        mask[part.rows] = True
    return mask


def texts_of(names: IntArray, texts: Sequence[str]) -> Iterator[str]:
    """Map catalog numbers to their texts. For many lookups, ``texts`` is copied to a tuple."""
    return map((tuple(texts) if 8 * len(names) > len(texts) else texts).__getitem__, names.data)


def by_name(rows: IntArray, names: IntArray) -> Iterator[tuple[int, IntArray]]:
    """Group ``rows`` by their key or label id. Yields (id, rows), both in ascending order."""
    if len(rows):
        order = np.argsort(names << 32 | rows, kind="stable")
        rows = rows[order]
        names = names[order]
        for start, stop in pairwise([0, *(np.flatnonzero(np.diff(names)) + 1).tolist(), len(rows)]):
            yield names.item(start), rows[start:stop]


def by_row(
    rows: IntArray, names: IntArray, count: int
) -> tuple[IntArray, Iterator[tuple[int, int]]]:
    """Return the permutation that sorts cells by row and name, and each row's range in it."""
    ends = np.bincount(rows, minlength=count).cumsum().tolist()
    return np.argsort(rows << 32 | names, kind="stable"), pairwise([0, *ends])
