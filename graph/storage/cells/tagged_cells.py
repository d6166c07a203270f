"""Encodes property values as tagged cells, and garbage-collects their heap.

A cell is a one-byte tag (null, boolean, integer, float, string, object) and eight bytes: the value
itself, or, for strings and objects, its number in a heap (``heap.py``). A null is all zeros. So a
column can hold any mixture of types. Nearly always it has just one, which a read can tell from the
number of cells with each tag.

The tags are ordered, so ``tag >= STRING`` means that the cell refers to the heap. The heap only
grows. Values that no cell refers to are *garbage*, and are removed by copying the others to a new
heap and renumbering the cells. A write does that if most values are garbage (``_sweep``).
Compaction asks ``may_have_garbage``, which only estimates, and then calls ``compact``, which scans
the cells.

For example, 30 is ``(INTEGER, 30)``, and "Ada" is ``(STRING, 17)`` if it is value 17 of the heap.
``cell_of`` and ``value_of`` convert one value, and ``encode_vector`` and ``vector_of`` convert a
column. ``Column`` and ``SparseCells`` are the subclasses that store the cells.
"""

from array import array
from collections.abc import Callable, Iterator
from struct import Struct
from typing import TYPE_CHECKING, Any

import numpy as np
import numpy.typing as npt

from rayft._lazy_modules import LazyModule
from rayft.graph.storage.base.byte_strings import ByteStrings
from rayft.graph.storage.base.layers import SLICE_ARRAY_KEYS, SLICE_KEYS
from rayft.graph.storage.base.spare_memory import SPARE_MEMORY
from rayft.graph.storage.cells.heap import Heap, ObjectArray, value_bytes
from rayft.graph.storage.cells.heap_matrices import undecoded_lists
from rayft.graph.storage.cells.heap_texts import HeapTexts
from rayft.graph.storage.cells.list_cells import list_bytes
from rayft.graph.storage.cells.temporal_cells import temporal_bytes, temporal_cells
from rayft.graph.values.arrow_texts import (
    KERNEL_BYTES_MAX,
    KERNEL_ROWS_MIN,
    ArrowTexts,
    text_buffers,
    to_numpy,
)
from rayft.graph.values.nested.float_lists import FloatLists
from rayft.graph.values.nested.list_tables import unpacked
from rayft.graph.values.nested.lists import object_lists
from rayft.graph.values.temporal.vector import TemporalVector
from rayft.graph.values.text_vector import TextVector
from rayft.graph.values.vector import BoolArray, IntArray, Kind, Vector

if TYPE_CHECKING:
    from rayft.graph.storage.cells import heap_columns
else:
    heap_columns = LazyModule("rayft.graph.storage.cells.heap_columns")

NULL, BOOLEAN, INTEGER, FLOAT, STRING, OBJECT = range(6)
TAGS = 6

# A float is stored in a cell by reinterpreting its bytes as an int64.
_pack_float = Struct("=d").pack
_unpack_float = Struct("=d").unpack
_pack_cell = Struct("=q").pack
_unpack_cell = Struct("=q").unpack

KINDS = {
    NULL: Kind.OBJECT,
    BOOLEAN: Kind.BOOL,
    INTEGER: Kind.INT,
    FLOAT: Kind.FLOAT,
    STRING: Kind.STRING,
    OBJECT: Kind.OBJECT,
}
TAG_OF_TYPE: dict[type, int] = {
    type(None): NULL,
    bool: BOOLEAN,
    int: INTEGER,
    float: FLOAT,
    str: STRING,
}
# A write rebuilds a heap whose value count exceeds twice its live references plus this allowance.
_GARBAGE_SPARE = 4_096  # tuning only; tests vary it from 0 to 16
# A heap is scanned for garbage only if the suspected garbage exceeds this size.
_GARBAGE_BYTES_MIN = 256 * 1024  # tuning only; tests vary it from 0 to 2_000
# A stored heap with fewer live bytes is rebuilt even if memory is short.
_SMALL_HEAP_BYTES = 1024 * 1024
# The maximum number of heap values to sample when estimating their total size.
_SAMPLE_VALUES = 1_024  # tuning only; tests vary it from 1 to 16
TagArray = npt.NDArray[np.uint8]
# The number of values that a compaction moves between two pauses. They take a few milliseconds.
_MOVED_AT_ONCE = 2_048  # tuning only; tests vary it from 2 to 5
# Fewer dates or lists are added as objects, which is faster than building a page for them.
_HELD_ROWS_MIN = 64  # tuning only; tests vary it from 1 to 16


class TaggedCells:
    """The base of cell containers, with their heap and tag counts. Subclasses store the cells."""

    def __init__(self) -> None:
        self.heap = Heap()
        self.counts = [0] * TAGS  # the number of cells with each tag, not maintained for NULL
        # ``_lost`` counts the heap references dropped since the last garbage scan.
        # ``_searched_bytes`` is about the heap's size at that scan.
        self._lost = self._searched_bytes = 0

    def _share_heap(self, other: TaggedCells) -> None:
        self.heap, self.counts = other.heap, other.counts.copy()
        self._lost, self._searched_bytes = other._lost, other._searched_bytes

    def _all_cells(self) -> Iterator[tuple[TagArray, IntArray]]:
        """Yield the tags and the cells of each chunk."""
        raise NotImplementedError

    def _renumber(self, numbers: IntArray) -> None:
        """Replace each heap number in a cell by its entry in ``numbers``."""
        raise NotImplementedError

    @property
    def suspicion(self) -> tuple[int, int]:
        """The counters that ``may_have_garbage`` uses, to be stored with the column."""
        return self._lost, self._searched_bytes

    @suspicion.setter
    def suspicion(self, numbers: tuple[int, int]) -> None:
        self._lost, self._searched_bytes = numbers

    @property
    def count(self) -> int:
        """The number of cells that are not null."""
        return sum(self.counts[1:])

    def value_of(self, tag: int, cell: int) -> Any:
        """Decode one cell."""
        if tag == STRING:
            return self.heap.values[cell]
        if tag == INTEGER:
            return cell
        if tag == FLOAT:
            return _unpack_float(_pack_cell(cell))[0]
        if tag == OBJECT:
            value = self.heap.values[cell]
            return value.tolist() if type(value) is array else value
        return None if tag == NULL else cell != 0

    def cell_of(self, value: Any) -> tuple[int, int]:
        """Encode one value as a tag and a cell. A new string or object goes to the heap."""
        tag = TAG_OF_TYPE.get(type(value), OBJECT)
        if tag == INTEGER:
            return tag, value
        if tag == STRING:
            return tag, self.heap.string(value)
        if tag == FLOAT:
            return tag, _unpack_cell(_pack_float(value))[0]
        if tag == OBJECT:
            return tag, self.heap.add(value)
        return tag, 1 if value else 0

    def vector_of(self, tags: TagArray, cells: IntArray) -> Vector:
        """Decode cells to a vector of the most specific kind that holds them all."""
        occurring_tags = [tag for tag in range(1, TAGS) if self.counts[tag]]
        if len(occurring_tags) > 1:
            seen = np.bincount(tags, minlength=TAGS)
            occurring_tags = [tag for tag in occurring_tags if seen.item(tag)]
            if len(occurring_tags) > 1:
                return Vector(Kind.OBJECT, self.decode(tags, cells))
        if not occurring_tags:
            return Vector.nulls(Kind.OBJECT, len(tags))
        return self.typed(occurring_tags[0], tags != NULL, cells)

    def typed(self, tag: int, valid: BoolArray, cells: IntArray) -> Vector:
        """Decode cells of the single type ``tag`` to a vector, with null where not ``valid``."""
        if tag == OBJECT:
            # Try the vectorized forms first: temporal values, packed lists of floats, and other
            # lists in pages. Each returns None if the values are not of its form.
            if (temporal := temporal_cells(self.heap, cells)) is not None:
                return temporal
            if self.heap.packs and (lists := undecoded_lists(self.heap, cells)):
                return lists
            if self.heap.packs and (lists := object_lists(self.heap.values.take(cells))):
                return lists
            is_stored = len(cells) >= KERNEL_ROWS_MIN and self.heap.pages
            if is_stored and (lists := heap_columns.stored_lists(self.heap, cells)):
                return lists
            return Vector(Kind.OBJECT, self._heap_objects(tag, cells))
        if tag == STRING:
            return TextVector(cells, HeapTexts(self.heap))
        mask = None if valid.all() else valid
        if tag == INTEGER:
            return Vector(Kind.INT, cells, mask)
        if tag == FLOAT:
            return Vector(Kind.FLOAT, cells.view(np.float64), mask)
        return Vector(Kind.BOOL, cells != 0, mask)

    def _heap_objects(self, tag: int, cells: IntArray) -> ObjectArray:
        """Fetch the heap values ``cells``, with packed floats turned into lists."""
        values: ObjectArray = self.heap.values.take(cells)
        return unpacked(values) if tag == OBJECT and self.heap.packs else values

    def decode(self, tags: TagArray, cells: IntArray) -> ObjectArray:
        """Decode cells to Python objects, with None for null."""
        out: ObjectArray = np.full(len(tags), None, dtype=object)
        for tag in range(1, TAGS):
            if not self.counts[tag]:
                continue
            rows = np.flatnonzero(tags == tag)
            if not rows.size:
                continue
            part = cells[rows]
            if tag >= STRING:
                out[rows] = self._heap_objects(tag, part)
            elif tag == FLOAT:
                out[rows] = part.view(np.float64).astype(object)
            else:
                out[rows] = (part if tag == INTEGER else part != 0).astype(object)
        return out

    def _count_change(self, old: int, tag: int) -> None:
        """Update the counters after a write to a cell, whose tag was ``old`` and is now ``tag``."""
        if tag != old:
            counts = self.counts
            counts[tag] += tag != NULL
            counts[old] -= old != NULL
        if old >= STRING:
            self._lost += 1
        if tag >= STRING:
            self._sweep()

    def _sweep(self) -> None:
        """Rebuild the heap if most of it is garbage, even if this root is never compacted."""
        live = self.counts[STRING] + self.counts[OBJECT]
        if self.heap.count > 2 * live + _GARBAGE_SPARE and self._has_room_to_rebuild():
            self._rebuild_heap(self.used_tags(), retire=False)

    def _has_room_to_rebuild(self) -> bool:
        """Whether there is enough memory to rebuild the heap.

        Rebuilding a heap that has pages costs memory: its garbage takes little or none, while the
        new heap consists of objects until it is stored.
        """
        heap = self.heap
        live = min(self.counts[STRING] + self.counts[OBJECT], self.heap.count)
        size = heap.size_bytes * live // heap.count
        return not heap.pages or size < _SMALL_HEAP_BYTES or SPARE_MEMORY.has_room(size)

    def may_have_garbage(self, fraction: float) -> bool:
        """Whether more than the fraction ``fraction`` of the heap may be garbage by now."""
        heap = self.heap
        # Suspect all bytes added since the last scan, plus the share of the older bytes that
        # corresponds to the references dropped since then.
        references = self.counts[STRING] + self.counts[OBJECT] + self._lost
        lost_bytes = self._searched_bytes * self._lost // max(references, 1)
        suspected_bytes = heap.size_bytes - self._searched_bytes + lost_bytes
        if not fraction and self._lost:
            suspected_bytes = heap.size_bytes
        is_suspect = heap.retired or suspected_bytes > max(
            fraction * heap.size_bytes, _GARBAGE_BYTES_MIN
        )
        return is_suspect and self._has_room_to_rebuild()

    def compact(self, fraction: float, pause: Callable[[], None] = lambda: None) -> None:
        """Move the values to a new heap if more than the fraction ``fraction`` of it is garbage."""
        heap = self.heap
        size = self.heap.size_bytes
        used = self.used_tags()
        # Estimate the garbage from a sample of the unused values. Number 0 is null, and is skipped.
        unused = np.flatnonzero(used == NULL)[1:]
        sample = heap.peek(unused[:: len(unused) // SLICE_KEYS + 1]).tolist()
        garbage_bytes = sum(map(value_bytes, sample)) * len(unused) // max(len(sample), 1)
        if heap.retired or garbage_bytes > fraction * size:
            self._rebuild_heap(used, retire=True, pause=pause)
        else:  # half of the garbage found counts toward the next scan
            self._lost = 0
            self._searched_bytes = size - garbage_bytes // 2

    def used_heap_bytes(self) -> int:
        """Estimate the bytes of the heap values that these cells refer to. Scans all cells."""
        if not self.counts[STRING] + self.counts[OBJECT]:
            return 0
        heap = self.heap
        count = heap.filled()
        size = heap.size_bytes
        is_used = self.used_tags()[1:count] != NULL
        used, unused = (np.flatnonzero(mask) + 1 for mask in (is_used, ~is_used))

        def sampled(numbers: IntArray) -> int:
            sample = heap.peek(numbers[:: len(numbers) // _SAMPLE_VALUES + 1]).tolist()
            return sum(map(value_bytes, sample)) * len(numbers) // max(len(sample), 1)

        # Sampling the smaller of the two sets gives the smaller error.
        return sampled(used) if len(used) <= len(unused) else max(size - sampled(unused), 0)

    def used_tags(self) -> TagArray:
        """For each heap value, return the tag of the cells that refer to it; NULL if none does."""
        used = np.zeros(self.heap.count, dtype=np.uint8)
        for tags, cells in self._all_cells():
            rows = np.flatnonzero(tags >= STRING)
            used[cells[rows]] = tags[rows]
        return used

    def _rebuild_heap(
        self, used: TagArray, *, retire: bool, pause: Callable[[], None] = lambda: None
    ) -> None:
        """Build a new heap of the ``used`` values.

        ``retire`` first frees the old heap's string dictionary. Set it if the roots that use the
        old heap will be released soon.
        """
        old = self.heap
        heap = Heap()
        # ``new_numbers`` maps each old heap number to the new one.
        new_numbers = np.zeros(len(used), dtype=np.int64)
        kept = np.flatnonzero(used)
        # A retired heap may have a string twice, so its values are added with a lookup.
        may_repeat = old.retired
        if retire:
            old.retire()
        for start in range(0, len(kept), _MOVED_AT_ONCE):
            pause()
            batch = kept[start : start + _MOVED_AT_ONCE]
            values = old.peek(batch)
            are_strings = used[batch] == STRING
            if may_repeat:
                new_numbers[batch] = _encode_objects(values.tolist(), heap)[1]
                continue
            new_numbers[batch] = np.arange(heap.count, heap.count + len(batch))
            heap.extend(values, are_strings)
        heap.packs = old.packs
        self._renumber(new_numbers)
        self.heap = heap
        self._lost, self._searched_bytes = 0, heap.size_bytes


def encode_vector(vector: Vector, heap: Heap) -> tuple[TagArray | int, IntArray]:
    """Encode a vector as cells and type tags, or one tag for all. New values go to ``heap``."""
    kind = vector.kind
    if kind is Kind.STRING:
        codes = _string_codes(vector, heap)
        tags: TagArray | int = STRING
        if np.count_nonzero(codes) < len(codes):
            tags = np.where(codes == 0, NULL, STRING).astype(np.uint8)
        return tags, codes
    encoded = object_bytes(vector) if len(vector) >= _HELD_ROWS_MIN else None
    if encoded is not None and (numbers := heap.add_encoded(encoded)) is not None:
        present = ~vector.null_mask()
        cells = np.zeros(len(vector), dtype=np.int64)
        cells[present] = numbers
        return present * np.uint8(OBJECT), cells
    if isinstance(vector, FloatLists):
        present = ~vector.null_mask()
        cells = np.zeros(len(vector), dtype=np.int64)
        cells[present] = heap.add_rows(vector.matrix)
        return present * np.uint8(OBJECT), cells
    if kind is Kind.OBJECT:
        return _encode_objects(vector.data.tolist(), heap)
    if kind is Kind.INT:
        cells = vector.data
        tag = INTEGER
    elif kind is Kind.FLOAT:
        cells = np.ascontiguousarray(vector.data).view(np.int64)
        tag = FLOAT
    elif kind is Kind.BOOL:
        cells = vector.data.astype(np.int64)
        tag = BOOLEAN
    else:
        raise TypeError(f"a {kind.name} vector cannot be stored as a property")
    if vector.valid is None or vector.valid.all():
        return tag, cells
    return (vector.valid * np.uint8(tag)).astype(np.uint8), np.where(vector.valid, cells, 0)


def object_bytes(vector: Vector) -> ByteStrings | None:
    """Encode the dates or lists of a column in bulk, without its nulls; None for other columns."""
    return temporal_bytes(vector) if isinstance(vector, TemporalVector) else list_bytes(vector)


def _string_codes(vector: Vector, heap: Heap) -> IntArray:
    """Return the heap number of each string, adding new ones. Null has the number 0."""
    if not isinstance(vector, ArrowTexts) or len(vector) < KERNEL_ROWS_MIN:
        return heap.strings(vector.data.tolist())
    codes = np.zeros(len(vector), dtype=np.int64)
    step = SLICE_ARRAY_KEYS if vector.own_bytes() <= KERNEL_BYTES_MAX else SLICE_KEYS
    for start in range(0, len(vector), step):  # other threads run between two slices
        batch = vector.slice(start, start + step)
        present = ~batch.null_mask()
        texts = batch if present.all() else batch.take(present)
        codes[start : start + step][present] = _array_codes(texts, heap)
    return codes


def _array_codes(texts: Vector, heap: Heap) -> IntArray:
    """The heap numbers of strings without nulls. Few distinct ones are added as objects."""
    if not isinstance(texts, ArrowTexts) or not len(texts) or (array := texts.array()) is None:
        return heap.strings(texts.data.tolist())
    encoded = array.dictionary_encode()
    numbers = None
    if len(encoded.dictionary) >= KERNEL_ROWS_MIN:
        numbers = heap.encoded_strings(ByteStrings(*text_buffers(encoded.dictionary)))
    if numbers is None:
        numbers = heap.strings(to_numpy(encoded.dictionary).tolist())
    found: IntArray = numbers.take(to_numpy(encoded.indices))
    return found


def _encode_objects(values: list[Any], heap: Heap) -> tuple[TagArray, IntArray]:
    """Encode Python values of any types as tags and cells."""
    if TAG_OF_TYPE.keys().isdisjoint(map(type, values)):
        return np.full(len(values), OBJECT, np.uint8), heap.add_many(values)
    tags = np.array([TAG_OF_TYPE.get(type(v), OBJECT) for v in values], dtype=np.uint8)
    cells = np.zeros(len(values), dtype=np.int64)
    floats = cells.view(np.float64)
    for row, (tag, value) in enumerate(zip(tags.tolist(), values, strict=True)):
        if tag in (INTEGER, BOOLEAN):
            cells[row] = value
        elif tag == FLOAT:
            floats[row] = value
        elif tag == STRING:
            cells[row] = heap.string(value)
        elif tag == OBJECT:
            cells[row] = heap.add(value)
    return tags, cells
