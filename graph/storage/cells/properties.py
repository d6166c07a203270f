"""Stores the properties of all nodes, or of all relationships, of one graph.

This is a ``CellTable`` (``tables.py``) that maps an entity and a property key to a value. A
frequent key has a column of its own, and rare keys share sparse rows. The views here give both
forms the interface of a column.

A key is given by its number in the catalog. It is *dense* in a chunk of 4,096 ids if it has a
column there, and *sparse* otherwise. ``properties[key]`` returns the plain ``Column`` where
possible. ``SparseColumn`` adds the sparse cells to it, and ``PackedColumn`` translates ids to
*slots*, their storage positions after compaction. Their methods are documented in ``columns.py``.

``entity`` is the id of an entity. ``tags >= STRING`` selects the cells whose values lie in a
*heap*, the store of strings and objects.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from heapq import merge
from itertools import islice
from operator import itemgetter
from typing import Any

import numpy as np

from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.cells.chunk_index import CHUNK_BITS
from rayft.graph.storage.cells.chunked import Chunked, Epoch, split_by_chunk
from rayft.graph.storage.cells.columns import Column
from rayft.graph.storage.cells.packing import Packing
from rayft.graph.storage.cells.portions import sizes_of
from rayft.graph.storage.cells.sparse_cells import SparseCells
from rayft.graph.storage.cells.tables import CellTable, by_row, texts_of
from rayft.graph.storage.cells.tagged_cells import (
    FLOAT,
    NULL,
    OBJECT,
    STRING,
    TAG_OF_TYPE,
    TaggedCells,
)
from rayft.graph.values.feature_arrays import Array
from rayft.graph.values.vector import IntArray, Kind, Vector

# A page of a scan is cut off once the large values of its entities exceed this size.
_PAGE_BYTES = 8 * 1024 * 1024  # tuning only; tests vary it from 16 to 2_000
# The maximum factor by which a packed list grows when it becomes a list of Python floats.
_UNPACKED_TIMES = 8
# The minimum batch that ``rows_as_objects`` allows, since average value sizes can mislead.
_OBJECT_ROWS_MIN = 256  # tuning only; tests vary it from 1 to 16
# Up to this many columns, visiting all is faster than looking up those of given chunks.
_FEW_COLUMNS = 256  # tuning only; tests vary it from 0 to 4

_NO_VALUES = Column(Epoch())  # no root has its epoch, so it is never written to


class Properties(CellTable[Column]):
    """The property values of all nodes or all relationships, indexed by property key id."""

    __slots__ = ()

    def new_array(self, epoch: Epoch) -> Column:
        return Column(epoch)

    def __getitem__(self, key: int) -> Column | SparseColumn | PackedColumn:
        """Return a view of a key's values, which is valid until the table is changed."""
        column = self._view_by_slot(key)
        return PackedColumn(column, self.packing) if self.packing.stop else column

    def _view_by_slot(self, key: int) -> Column | SparseColumn:
        """Return a view of a key's dense and sparse values that takes slots, and not ids."""
        column = self.arrays.get(key, _NO_VALUES)
        sparse = self.sparse
        return SparseColumn(column, sparse, key) if sparse.totals and sparse.total(key) else column

    def reader(self, key: int) -> Callable[[int], Any]:
        """Return a function like ``self[key].value`` that reads dense values in a single call."""
        if self.packing.stop:
            return self[key].value
        column = self.arrays.get(key, _NO_VALUES)
        sparse = self.sparse
        if sparse.totals and sparse.total(key):
            return column.reader(SparseColumn(column, sparse, key).value)
        return column.value

    def __iter__(self) -> Iterator[Column | SparseColumn | PackedColumn]:
        return map(self.__getitem__, self.used())

    def heap_owners(self) -> list[TaggedCells]:
        """Return the dense columns and the sparse cells, each of which has its own heap."""
        return [*self.arrays.values(), self.sparse]

    def trimmed(self, ids: IntArray, next_start: int | None) -> tuple[IntArray, int | None]:
        """Shorten a page of a scan if its stored values would take much memory when decoded.

        ``next_start`` is the id at which the next page starts, or None. Returns the new ``ids`` and
        ``next_start``.
        """
        large_columns = [column for column in self._columns_of(ids) if column.heap.has_large]
        if len(ids) < 2 or not (large_columns or self.sparse.heap.has_large):
            return ids, next_start
        sizes = np.zeros(len(ids), dtype=np.int64)
        slots = self.packing.slots(ids)
        for column in large_columns:
            tags, cells = column.gather(slots)
            rows = np.flatnonzero(tags >= STRING)
            sizes[rows] += sizes_of(column.heap, cells[rows])
        if self.sparse.heap.has_large:
            for rows, _, tags, cells in self.sparse.rows(slots):
                np.add.at(
                    sizes, rows[tags >= STRING], sizes_of(self.sparse.heap, cells[tags >= STRING])
                )
        count = int(sizes.cumsum().searchsorted(_PAGE_BYTES)) + 1
        return (ids, next_start) if count >= len(ids) else (ids[:count], ids.item(count))

    def rows_as_objects(self, ids: IntArray, keys: Iterable[int] | None) -> int:
        """Return how many leading ``ids`` can have ``keys`` (None: all) decoded at once.

        This limits the memory for values of a few KiB, such as embeddings. Their size is estimated
        from the average of their column.
        """
        if len(ids) <= _OBJECT_ROWS_MIN:
            return len(ids)
        columns = self._columns_of(ids) if keys is None else map(self.arrays.get, keys)
        sizes = []
        for column in columns:
            if column is not None:
                heap = column.heap
                size = heap.size_bytes // heap.count * (_UNPACKED_TIMES if heap.packs else 1)
                if size * len(ids) > _PAGE_BYTES:
                    sizes.append(size * (column.gather(self.packing.slots(ids))[0] >= STRING))
        if not sizes:
            return len(ids)
        return max(int(np.sum(sizes, axis=0).cumsum().searchsorted(_PAGE_BYTES)), _OBJECT_ROWS_MIN)

    def _columns_of(self, ids: IntArray) -> Iterable[Column]:
        """Return a superset of the columns in which ``ids`` have values."""
        if len(self.arrays) <= _FEW_COLUMNS:
            return self.arrays.values()
        groups = self._dense_groups(self.packing.slots(ids))
        return [self.arrays[k] for k in {k for keys, _ in groups for k in keys}]

    def of_one(self, entity: int, key_names: Sequence[str]) -> dict[str, Any]:
        """Return one entity's properties in catalog order.

        ``key_names`` maps key numbers to names.
        """
        if entity < self.packing.stop:
            entity = self.packing.slot(entity)
        columns = self.arrays
        sparse = self.sparse
        values = {}
        for key in (dense := self.dense_in(entity >> CHUNK_BITS)):
            if (value := columns[key].value(entity)) is not None:
                values[key_names[key]] = value
        if not sparse.totals or not (row := sparse.row(entity)):
            return values
        for key, cell in row.items():
            values[key_names[key]] = sparse.value_of(*cell)
        keys = map(key_names.__getitem__, sorted({*dense, *row}))
        return {text: values[text] for text in keys if text in values}

    def of_many(self, ids: IntArray, key_names: Sequence[str]) -> list[dict[str, Any]]:
        """Return the property map of each of ``ids``. ``key_names`` maps key numbers to names."""
        ids = self.packing.slots(ids)
        decode = self.sparse.decode
        # Collect (rows, keys, values) of the sparse cells and of each column. Sorting them by row
        # and key then gives each entity's properties in catalog order.
        parts = [
            (rows, keys, decode(tags, cells)) for rows, keys, tags, cells in self.sparse.rows(ids)
        ]
        if not parts:
            return self._maps_from_dense_columns(ids, key_names)
        for dense, rows in self._dense_groups(ids):
            group_ids = ids[rows]
            for key in dense:
                tags, cells = self.arrays[key].gather(group_ids)
                if len(rows_with_value := tags.nonzero()[0]):
                    values = self.arrays[key].decode(tags[rows_with_value], cells[rows_with_value])
                    parts.append(
                        (rows[rows_with_value], np.full(len(rows_with_value), key), values)
                    )
        rows, keys, values = map(np.concatenate, zip(*parts, strict=True))
        del parts
        order, spans = by_row(rows, keys, len(ids))
        items = zip(texts_of(keys[order], key_names), values[order], strict=True)
        return [dict(islice(items, stop - start)) for start, stop in spans]

    def texts(self, ids: IntArray, texts: Sequence[str]) -> Iterator[tuple[str, list[Any]]]:
        """Yield (key, values of ``ids``) for each property that may hold strings or lists.

        Embeddings in columns stay packed.
        """
        slots = self.packing.slots(ids)
        for key in distinct(self.held(ids)[1]).tolist():
            column = self._view_by_slot(key)
            if isinstance(column, SparseColumn) or column.counts[STRING]:
                yield texts[key], column.vector(slots).to_list()
            elif column.counts[OBJECT]:
                yield texts[key], column.stored(slots)

    def _maps_from_dense_columns(
        self, ids: IntArray, key_names: Sequence[str]
    ) -> list[dict[str, Any]]:
        """Do the work of ``of_many`` for slots that have no sparse cells."""
        result: list[dict[str, Any]] = [{} for _ in range(len(ids))]
        for keys, rows in self._dense_groups(ids):
            group_ids = ids
            maps = result
            if len(rows) < len(ids):
                group_ids = ids[rows]
                maps = list(map(result.__getitem__, rows.tolist()))
            for key in keys:
                text = key_names[key]
                values = self.arrays[key].vector(group_ids).to_list()
                for properties, value in zip(maps, values, strict=True):
                    if value is not None:
                        properties[text] = value
        return result


class PackedColumn:
    """A view of a key's values that translates between ids and slots (see ``packing.py``)."""

    __slots__ = ("_column", "_packing")

    def __init__(self, column: Column | SparseColumn, packing: Packing) -> None:
        self._column = column
        self._packing = packing

    @property
    def count(self) -> int:
        return self._column.count

    def value(self, entity: int) -> Any:
        return self._column.value(self._packing.slot(entity))

    def vector(self, ids: IntArray) -> Vector:
        return self._column.vector(self._packing.slots(ids))

    def matrix(self, ids: IntArray, checksums: IntArray | None = None) -> Array | None:
        return self._column.matrix(self._packing.slots(ids), checksums)

    def stored(self, ids: IntArray) -> list[Any]:
        return self._column.stored(self._packing.slots(ids))

    def counted(self, members: Chunked) -> tuple[Vector, IntArray] | None:
        return self._column.counted(members)

    def holders(self, value: int | str) -> Iterator[IntArray] | None:
        slots = self._column.holders(value)
        return None if slots is None else map(self._packing.ids, slots)


class SparseColumn:
    """A ``Column``-like view of a key that is stored sparsely in some or all chunks."""

    __slots__ = ("_column", "_key", "_sparse")

    def __init__(self, column: Column, sparse: SparseCells, key: int) -> None:
        self._column = column
        self._sparse = sparse
        self._key = key

    @property
    def count(self) -> int:
        return self._column.count + self._sparse.total(self._key)

    def value(self, entity: int) -> Any:
        if entity >> CHUNK_BITS in self._column.chunks:
            return self._column.value(entity)
        tag, cell = self._sparse.cell(self._key, entity)
        return self._sparse.value_of(tag, cell) if tag else None

    def vector(self, ids: IntArray) -> Vector:
        """Return the values of ``ids``, from the dense column and from the sparse cells."""
        if len(ids) == 1:
            return Vector.from_values([self.value(ids.item(0))])
        column = self._column
        tags, cells = self._sparse.gather(self._key, ids)
        is_sparse = tags != NULL
        if not is_sparse.any():
            return column.vector(ids) if column.chunks else Vector.nulls(Kind.OBJECT, len(ids))
        if column.chunks:
            dense_tags, dense_cells = column.span(ids) or column.gather(ids)
            if dense_tags.any():
                # Both forms have values. Append the sparse values to the dense vector, and let
                # ``order`` pick the appended value for each sparse row.
                rows = is_sparse.nonzero()[0]
                order = np.arange(len(ids))
                order[rows] = np.arange(len(ids), len(ids) + len(rows))
                sparse = self._sparse.vector_of(tags[rows], cells[rows])
                both = Vector.concat([column.vector_of(dense_tags, dense_cells), sparse])
                merged = both.take(order)
                has_no_nulls = merged.valid is not None and merged.valid.all()
                return Vector(merged.kind, merged.data) if has_no_nulls else merged
        return self._sparse.vector_of(tags, cells)

    def matrix(self, ids: IntArray, checksums: IntArray | None = None) -> Array | None:
        return self._column.matrix(ids, checksums) if self._column.chunks else None

    def stored(self, ids: IntArray) -> list[Any]:
        """Return the heap objects of ``ids``, with None for other values."""
        found = self._column.stored(ids) if self._column.chunks else [None] * len(ids)
        tags, cells = self._sparse.gather(self._key, ids)
        rows = np.flatnonzero(tags == OBJECT)
        for row, value in zip(
            rows.tolist(), self._sparse.heap.values.take(cells[rows]), strict=True
        ):
            found[row] = value
        return found

    def counted(self, members: Chunked) -> tuple[Vector, IntArray] | None:
        """Count the nodes in ``members`` by their value; None if that needs a scan."""
        if not self._column.chunks:
            return None
        # The column's counts are right only if no member has a sparse cell of this key.
        if members.gather(members.packing.ids(self._sparse.listed(self._key).ids))[0].any():
            return None
        return self._column.counted(members)

    def holders(self, value: int | str) -> Iterator[IntArray] | None:
        """Yield the sorted ids whose value equals ``value``; None if raw cells cannot tell."""
        heap = self._sparse.heap
        dense = self._column.holders(value)
        ids, tags, cells = self._sparse.listed(self._key)
        cell = heap.codes.get(value) if type(value) is str else value
        if dense is None or heap.retired or (type(value) is int and (tags == FLOAT).any()):
            return None
        if cell is None or not len(
            ids := ids[(cells == cell) & (tags == TAG_OF_TYPE[type(value)])]
        ):
            return dense
        # Interleave the dense and the sparse matches by chunk number, so that the ids ascend.
        sparse = [(part.chunk, ids[part.rows]) for part in split_by_chunk(ids)]
        by_chunk = merge(zip(self._column.order(), dense, strict=False), sparse, key=itemgetter(0))
        return map(itemgetter(1), by_chunk)
