"""Property columns: all values of one key, as tagged cells in arrays indexed by id.

A *tagged cell* is a one-byte type tag and a 64-bit integer. The integer is the value itself, the
bits of a float, or the number of a string or object in the column's *heap* (``tagged_cells.py``).
For example, ``30`` is stored as ``(INTEGER, 30)``, and a missing value as ``(NULL, 0)``. The tags
are ordered, so ``tag >= STRING`` means that the value is in the heap.

Cells lie in chunks of 4,096 ids (``chunked.py``). ``entity`` is the id of the node or relationship
that has the value, and ``parts`` are ids grouped by chunk. In a graph with packs, the table
(``properties.py``) passes in slots instead of ids.
"""

from collections.abc import Callable, Iterator
from struct import Struct
from typing import Any

import numpy as np

from rayft.graph.storage.cells.chunk_index import CHUNK_BITS, CHUNK_MASK
from rayft.graph.storage.cells.chunked import Chunked, ChunkRows, Epoch
from rayft.graph.storage.cells.heap_matrices import heap_matrix
from rayft.graph.storage.cells.patches import Layout
from rayft.graph.storage.cells.tagged_cells import (
    BOOLEAN,
    FLOAT,
    INTEGER,
    KINDS,
    NULL,
    OBJECT,
    STRING,
    TAG_OF_TYPE,
    TAGS,
    TagArray,
    TaggedCells,
    encode_vector,
)
from rayft.graph.storage.cells.value_codes import ValueCodes, member_counts
from rayft.graph.values.feature_arrays import Array
from rayft.graph.values.vector import IntArray, Kind, Vector

_LAYOUT: Layout = ((np.uint8, 0), (np.int64, 0))
_float_at = Struct("d").unpack_from
_TAGS = slice(0, 1)
_CELLS = slice(1, 2)
# Below this many rows, reading the tags together with the cells is faster.
_UNTAGGED_ROWS_MIN = 1_024  # tuning only; tests vary it from 1 to 16
# All tags are read if the fraction of cells that are 0 exceeds 1 / _ZEROS_PER_PASS.
_ZEROS_PER_PASS = 8  # tuning only; tests vary it from 1 to 4
# The types whose cells are equal if and only if the values are.
_CODED_TAGS = (BOOLEAN, INTEGER, STRING)


class Column(Chunked, TaggedCells):
    """The values of one property key.

    ``Chunked`` stores the cells. ``TaggedCells`` adds ``heap``, the encoding of values, and
    ``counts``, the number of cells with each tag.
    """

    __slots__ = ("_codes", "_fallback", "_lost", "_searched_bytes", "counts", "heap")

    def __init__(self, epoch: Epoch) -> None:
        Chunked.__init__(self, epoch, _LAYOUT)
        TaggedCells.__init__(self)
        self._codes: ValueCodes | None = None
        # The fallback for missing chunks, set by ``reader``.
        self._fallback: Callable[[int], Any] | None = None

    def copy(self, epoch: Epoch) -> Column:
        """Return a copy that ``epoch`` may write to. It shares each chunk until that is written."""
        duplicate = Column.__new__(Column)
        duplicate.epoch = epoch
        duplicate.layout = self.layout
        duplicate._share(self)
        duplicate._share_heap(self)
        duplicate._codes = self._codes
        duplicate._fallback = None
        return duplicate

    # reads

    def value(self, entity: int) -> Any:
        """The value of one id, None if it has none."""
        chunk = self.chunks.get(entity >> CHUNK_BITS)
        if chunk is None:
            return self._fallback and self._fallback(entity)
        if not chunk.is_read:
            chunk.load()
        offset = entity & CHUNK_MASK
        # A patch has the recently changed cells, which override the arrays. It keeps their offsets
        # as the characters of a string (``patches.py``).
        if (patch := chunk.patch) is not None and chr(offset) in patch.offsets:
            return self.value_of(*patch.cells(offset))
        tags, cells = chunk.views
        tag = tags[offset]
        if tag == INTEGER:
            return cells[offset]
        if tag == STRING:
            return self.heap.values[cells[offset]]
        if tag == FLOAT:
            return _float_at(cells, 8 * offset)[0]
        return self.value_of(tag, cells[offset]) if tag else None

    def reader(self, fallback: Callable[[int], Any]) -> Callable[[int], Any]:
        """Return a function like ``value`` that falls back to ``fallback`` for missing chunks."""
        view = Column.__new__(Column)
        view.chunks = self.chunks
        view.heap = self.heap
        view._fallback = fallback
        return view.value

    def vector(self, ids: IntArray) -> Vector:
        """Return the values of ``ids`` as a vector of the most specific kind possible."""
        if len(ids) == 1:
            return self._vector_of_one(ids.item(0))
        used_tags = [tag for tag in range(1, TAGS) if self.counts[tag]]
        # The general way reads the tags and the cells. A large read of a column with a single type
        # skips most tags.
        if len(used_tags) != 1 or used_tags[0] == BOOLEAN or len(ids) < _UNTAGGED_ROWS_MIN:
            return self.vector_of(*(self.span(ids) or self.gather(ids)))
        # A null always has the cell 0, so tags need to be read only where the cell is 0.
        (cells,) = self.span(ids, _CELLS) or self.gather(ids, _CELLS)
        valid = cells != 0
        # The cell 0 is also the integer 0 and the float 0.0. In a heap, it is always null.
        if used_tags[0] < STRING and not valid.all():
            rows = np.flatnonzero(~valid)
            if len(rows) * _ZEROS_PER_PASS > len(ids):
                valid = self.gather(ids, _TAGS)[0] != NULL
            else:
                valid[rows] = self.gather(ids.take(rows), _TAGS)[0] != NULL
        return self.typed(used_tags[0], valid, cells)

    def _value_codes(self) -> ValueCodes | None:
        """The dictionary encoding of this column, if it has few values and one type."""
        codes = self._codes
        if self.heap.retired or (codes is not None and codes.full):
            return None
        used_tags = [tag for tag in range(1, TAGS) if self.counts[tag]]
        if len(used_tags) != 1 or used_tags[0] not in _CODED_TAGS:
            return None
        if codes is None or codes.tag != used_tags[0] or codes.heap is not self.heap:
            codes = self._codes = ValueCodes(used_tags[0], self.heap)
        return codes

    def counted(self, members: Chunked) -> tuple[Vector, IntArray] | None:
        """Group the nodes in the bitmap ``members`` by their value, and count each group.

        Returns the values, in order of first appearance, and their counts. Returns None if the
        column is not dictionary-encoded.
        """
        codes = self._value_codes()
        if codes is None:
            return None
        # For each chunk of members: the codes that occur, and their counts. Code 0 is null, which
        # all members have where the column has no chunk.
        parts: list[tuple[IntArray, IntArray] | None] = []
        for number in members.order():
            member_chunk = members.chunks[number]
            chunk = self.chunks.get(number)
            if chunk is None:
                parts.append(
                    (np.zeros(1, np.int64), np.array([np.count_nonzero(member_chunk.arrays[0])]))
                )
            else:
                parts.append(member_counts(chunk, member_chunk, codes))
        totals = np.zeros(len(codes.cells), dtype=np.int64)
        # An ordered set of the codes, by first appearance.
        order: dict[int, None] = {}
        for part in parts:
            if part is None:
                return None
            chunk_codes, chunk_counts = part
            totals[chunk_codes] += chunk_counts
            order.update(dict.fromkeys(chunk_codes.tolist()))
        numbers = np.array(list(order), dtype=np.int64)
        return self.typed(codes.tag, numbers != 0, codes.cells[numbers]), totals[numbers]

    def stored(self, ids: IntArray) -> list[Any]:
        """The heap objects of ``ids``, with lists of floats still packed; None for other values."""
        tags, cells = self.gather(ids)
        found: list[Any] = self.heap.values.take(np.where(tags == OBJECT, cells, 0)).tolist()
        return found

    def matrix(self, ids: IntArray, checksums: IntArray | None = None) -> Array | None:
        """Return the float lists of ``ids`` as a matrix; None if the caller must use ``stored``."""
        tags, cells = self.gather(ids)
        return heap_matrix(self.heap, cells, checksums) if (tags == OBJECT).all() else None

    def holders(self, value: int | str) -> Iterator[IntArray] | None:
        """Yield the sorted ids whose value equals ``value``, one array per chunk.

        Returns None if comparing raw cells is not enough, for example because a float in the column
        may equal an integer ``value``.
        """
        cell = self.heap.codes.get(value) if type(value) is str else value
        if self.heap.retired:
            return None
        if type(value) is int and (self.counts[FLOAT] or not -(2**63) <= value < 2**63):
            return None
        return iter(()) if cell is None else self._holding(TAG_OF_TYPE[type(value)], cell)

    def _holding(self, tag: int, cell: Any) -> Iterator[IntArray]:
        """Yield the ids that have exactly this tag and cell, one array per chunk."""
        for number in self.order():
            tags, cells = self.chunks[number].arrays
            found = np.flatnonzero(cells == cell)
            yield found[tags[found] == tag] + (number << CHUNK_BITS)

    def _vector_of_one(self, entity: int) -> Vector:
        value = self.value(entity)
        if value is None:
            return self._null_of_one()
        tag = TAG_OF_TYPE.get(type(value), OBJECT)
        if tag < STRING:
            return Vector(KINDS[tag], np.array([value]))
        data = np.empty(1, dtype=object)
        data[0] = value
        return Vector(KINDS[tag], data)

    def _null_of_one(self) -> Vector:
        """Return one null, of the column's kind if all its values have the same type."""
        used_tags = [tag for tag in range(1, TAGS) if self.counts[tag]]
        return Vector.nulls(KINDS[used_tags[0]] if len(used_tags) == 1 else Kind.OBJECT, 1)

    # writes (by the root that owns this column's epoch)

    def put(self, entity: int, value: Any) -> bool:
        """Set one value, or remove it with None. Returns whether there was one before."""
        if value is None and entity not in self:
            return False
        cells = self.cell_of(value)
        old = self.put_cells(entity, cells)
        self._count_change(old, cells[0])
        return old != NULL

    def write(self, parts: list[ChunkRows], vector: Vector, *, fresh: bool = False) -> int:
        """Set distinct ids to values that are not null, and return how many had one.

        ``fresh`` guarantees that none of the ids has a value yet.
        """
        tags, cells = encode_vector(vector, self.heap)
        added_by_tag = np.bincount(tags, minlength=TAGS) if isinstance(tags, np.ndarray) else None
        replaced = self.put_pieces(parts, (tags, cells))
        replaced_count = 0 if fresh else self._count_removed(replaced)
        if added_by_tag is None:
            self.counts[tags] += len(vector)
        else:
            for tag, added in enumerate(added_by_tag.tolist()):
                self.counts[tag] += added
        self._sweep()
        return replaced_count

    def clear(self, parts: list[ChunkRows]) -> int:
        """Remove the values of distinct ids, and return how many there were."""
        return self._count_removed(self.clear_pieces(parts))

    def _count_removed(self, tags: bytes) -> int:
        """Subtract cells with these tags from the counters, and return how many were not null."""
        total = 0
        for tag in range(1, TAGS):
            if self.counts[tag] and (count := tags.count(tag)):
                self.counts[tag] -= count
                self._lost += count if tag >= STRING else 0
                total += count
        return total

    def _all_cells(self) -> Iterator[tuple[TagArray, IntArray]]:
        for chunk in list(self.chunks.values()):
            tags, cells = chunk.arrays
            yield tags, cells

    def _renumber(self, numbers: IntArray) -> None:
        for number in self.order():
            rows = np.flatnonzero(self.chunks[number].arrays[0] >= STRING)
            if rows.size:
                cells = self.own(number)[1]
                cells[rows] = numbers[cells[rows]]
        self._codes = None
