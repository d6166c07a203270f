"""Property columns.

A column holds the values of one property key for all nodes, or all relationships. A cell is a
one-byte tag (null, boolean, integer, float, string, object) and eight bytes: the value itself,
or, for strings and objects, its number in the column's *heap*. So any mixture of types is
ordinary, and what a column looks like depends on its contents and not on the order in which they
came. Counts for each tag tell a read which single type it deals with, as nearly always.

The heap is shared by all roots that share the column and only grows: equal strings are kept
once, other objects are appended. Values that were overwritten or deleted, and those of aborted
transactions, stay in it as garbage. ``Column.compact`` moves a root to a new heap without them;
other roots keep the old one as long as they live. Objects in the heap are never changed.

Lists of floats, as embeddings are, lie there as arrays: 4 bytes a number where that loses nothing,
else 8. In a Python list each number takes 32 bytes. Whoever reads a value gets a list.

A heap that has been stored keeps only its newest values as objects. The others are decoded from
blocks when they are read (``stored/values.py``), and found by their hashes (``stored/hashes.py``).

Threads: appends to a heap take its lock, since roots in several threads may share it. A reader
needs none: a value is in the array before its number is in any cell.
"""

from __future__ import annotations

import sys
import threading
from array import array
from collections.abc import Iterator
from itertools import compress, repeat
from operator import is_
from struct import Struct
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt

from rayft.graph.storage.chunked import (
    CHUNK_BITS,
    CHUNK_MASK,
    Chunked,
    Epoch,
    Layout,
    Piece,
    pieces,
)
from rayft.graph.storage.layers import SLICE_KEYS, Layers
from rayft.graph.storage.spare_memory import SPARE_MEMORY
from rayft.graph.storage.stored.hashes import HashRun, StoredCodes
from rayft.graph.storage.stored.values import Page, StoredValues
from rayft.graph.storage.value_codes import Coded, ValueCodes, chunk_codes, member_counts
from rayft.graph.values.vector import BoolArray, IntArray, Kind, Vector

__all__ = [
    "BOOLEAN",
    "FLOAT",
    "INTEGER",
    "NULL",
    "OBJECT",
    "STRING",
    "TAGS",
    "Column",
    "Heap",
    "HeapBlocks",
    "encode_vector",
]

NULL, BOOLEAN, INTEGER, FLOAT, STRING, OBJECT = range(6)
TAGS = 6

# The cell of a float is the integer with the same bytes.
_pack_float, _unpack_float = Struct("=d").pack, Struct("=d").unpack
_pack_cell, _unpack_cell = Struct("=q").pack, Struct("=q").unpack

_LAYOUT: Layout = ((np.uint8, 0), (np.int64, 0))
_KINDS = {
    NULL: Kind.OBJECT,
    BOOLEAN: Kind.BOOL,
    INTEGER: Kind.INT,
    FLOAT: Kind.FLOAT,
    STRING: Kind.STRING,
    OBJECT: Kind.OBJECT,
}
_TAG_OF_TYPE: dict[type, int] = {
    type(None): NULL,
    bool: BOOLEAN,
    int: INTEGER,
    float: FLOAT,
    str: STRING,
}
# Whose cells are equal if and only if the values are.
_CODED_TAGS = (BOOLEAN, INTEGER, STRING)
_NO_CODES: npt.NDArray[np.uint16] = np.zeros(0, dtype=np.uint16)
# Fewer values are sooner looked at.
_CODED_ROWS_MIN = 512
# A write rebuilds a heap that has this many values more than twice its column's.
_GARBAGE_SPARE = 4_096
# What a value takes in a heap besides its contents: its object, and its place in the dictionary.
_ENTRY_BYTES = 150
# A heap is not searched for less garbage than this.
_GARBAGE_BYTES_MIN = 256 * 1024
# A stored heap with fewer live bytes is rebuilt even if memory is short.
_SMALL_HEAP_BYTES = 1024 * 1024
# Shorter lists of floats take no less as arrays.
_PACKED_MIN = 8
# The interpreter lock is given up between slices of this many objects when a heap grows.
_COPY_SLICE = 65_536
# To enter so many strings in a heap's dictionary takes about 50 ms.
_ENTERED_ANEW_MAX = 100_000

TagArray = npt.NDArray[np.uint8]
ObjectArray = npt.NDArray[Any]


class HeapBlocks(NamedTuple):
    """The blocks of a heap: pages of its values from number 1 on, and the hashes of its strings."""

    pages: tuple[Page, ...] = ()
    runs: tuple[HashRun, ...] = ()

    @property
    def count(self) -> int:  # type: ignore[override]
        """The first number that no page has."""
        return self.pages[-1].first + self.pages[-1].count if self.pages else 1

    @property
    def hashed(self) -> int:
        """The first number that no run of hashes covers."""
        return self.runs[-1].stop if self.runs else 1


class Heap:
    """A column's strings and objects by number. It only grows, and number 0 is null.

    ``written`` has the blocks that it was last written to, and ``adopted`` those that it reads.
    """

    __slots__ = (
        "_entered",
        "_first",
        "_lock",
        "_objects",
        "adopted",
        "codes",
        "count",
        "packs",
        "retired",
        "size_bytes",
        "values",
        "written",
    )

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self.codes: Layers[str | None, int] | StoredCodes = Layers()
        self.codes.add(None, 0)
        # The values from number ``_first`` on.
        self._first, self._objects = 0, np.full(64, None, dtype=object)
        self.values: ObjectArray | StoredValues = self._objects
        self.count = 1
        self._entered = 0  # how often strings were added: raised when ``codes`` has them
        self.packs = False  # whether some values are packed lists
        self.size_bytes = 0  # an estimate
        self.retired = False  # it has forgotten ``codes``, so equal strings may have two numbers
        self.written = self.adopted = HeapBlocks()

    def retire(self) -> None:
        """Free the dictionary of strings, to make room for the heap that replaces this one."""
        codes: Layers[str | None, int] = Layers()
        codes.add(None, 0)
        with self._lock:
            if self.adopted.pages:  # it has no dictionary to speak of
                return
            self.retired = True
            self.codes = codes
            self._entered += 1

    def filled(self) -> int:
        """The number of values, without those that another thread is adding."""
        with self._lock:
            return self.count

    def peek(self, numbers: IntArray) -> ObjectArray:
        """The values with these numbers, for a reader that will not ask for them again."""
        values = self.values
        return values.peek(numbers) if isinstance(values, StoredValues) else values.take(numbers)

    def adopt(self, blocks: HeapBlocks) -> None:
        """Read the first values from ``blocks``, which have places, and free their objects.

        The later values are entered anew, which holds up writes. So where a large write has come
        since the blocks were written, this is left to the next checkpoint.
        """
        with self._lock:
            first = blocks.count
            entered_max = max(_ENTERED_ANEW_MAX, (first - self._first) // 4)
            if first < self._first or self.count - first > entered_max:
                return
            self.count = max(self.count, first)
            objects = self._objects[first - self._first : self.count - self._first].copy()
            values = self.values
            if isinstance(values, StoredValues):
                values.set_pages(blocks.pages, objects)
            else:
                values = StoredValues(blocks.pages, objects)
            if not self.retired:
                codes = StoredCodes(blocks.runs, values, range(blocks.hashed, first))
                for number, value in enumerate(objects.tolist(), first):
                    if type(value) is str:
                        codes.add(value, number)
                self.codes = codes
            self._first, self._objects, self.values = first, objects, values
            self.adopted = blocks

    def string(self, text: str) -> int:
        """Return the heap number of a string, adding the string if it is new."""
        code = self.codes.get(text)
        if code is None:
            with self._lock:
                code = self.codes.get(text)
                if code is None:
                    code = self._append(text)
                    self.codes.add(text, code)
                    self._entered += 1
        return code

    def strings(self, texts: list[str | None]) -> IntArray:
        """The heap numbers of many strings, which are added if new. Null has number 0."""
        if len(texts) > SLICE_KEYS:  # other threads run between two slices
            starts = range(0, len(texts), SLICE_KEYS)
            return np.concatenate([self.strings(texts[at : at + SLICE_KEYS]) for at in starts])
        entered = self._entered
        found = self.codes.get_many(texts)
        if None in found:
            with self._lock:
                if self._entered != entered:  # somebody else may have added them meanwhile
                    found = self.codes.get_many(texts)
                missing = list(dict.fromkeys(compress(texts, map(is_, found, repeat(None)))))
                codes = self._enter(missing)
            if len(missing) == len(texts):
                return np.arange(codes.start, codes.stop, dtype=np.int64)
            found = list(map(dict(zip(missing, codes, strict=True)).get, texts, found))
        return np.array(found, dtype=np.int64)

    def _enter(self, texts: list[str | None]) -> range:
        """Add strings that the heap does not have, and return their numbers."""
        first = self.count
        self.count += len(texts)
        self._make_room()
        self.size_bytes += _ENTRY_BYTES * len(texts) + sum(map(len, filter(None, texts)))
        codes = range(first, self.count)
        self._objects[first - self._first : self.count - self._first] = texts
        self.codes.add_many(texts, codes)
        self._entered += 1
        return codes

    def add(self, value: Any) -> int:
        """Append an object that is not a string."""
        if type(value) is list and len(value) >= _PACKED_MIN and set(map(type, value)) == {float}:
            value = _packed(value)
        if type(value) is array:
            self.packs = True
        with self._lock:
            return self._append(value)

    def _append(self, value: Any) -> int:
        number = self.count
        self.count = number + 1
        self._make_room()
        self._objects[number - self._first] = value
        self.size_bytes += _value_bytes(value)
        return number

    def extend(self, values: ObjectArray, are_strings: BoolArray) -> None:
        """Fill a new, unshared heap with values, whose strings must be distinct."""
        first = self.count
        self.count += len(values)
        self._make_room()
        self._objects[first : self.count] = values
        rows = np.flatnonzero(are_strings)
        texts = values[rows].tolist()
        self.codes.add_many(texts, (rows + first).tolist())
        self.size_bytes += _ENTRY_BYTES * len(texts) + sum(map(len, texts))
        self.size_bytes += sum(map(_value_bytes, values[~are_strings].tolist()))

    def _make_room(self) -> None:
        """Grow the array of values so that it can hold ``count`` of them."""
        size, needed = len(self._objects), self.count - self._first
        if needed <= size:
            return
        grown = np.full(max(2 * size, needed, 64), None, dtype=object)
        for start in range(0, size, _COPY_SLICE):
            stop = min(start + _COPY_SLICE, size)
            grown[start:stop] = self._objects[start:stop]
        self._objects = grown
        if isinstance(self.values, StoredValues):
            self.values.set_newest(grown)
        else:
            self.values = grown


def _value_bytes(value: Any) -> int:
    if type(value) is str:
        return _ENTRY_BYTES + len(value)
    if type(value) is list and value:
        return _ENTRY_BYTES + len(value) * (8 + sys.getsizeof(value[-1]))
    return _ENTRY_BYTES + sys.getsizeof(value)


def _packed(numbers: list[float]) -> array[float]:
    wide = array("d", numbers)
    with np.errstate(over="ignore"):
        narrow = np.frombuffer(wide).astype(np.float32)
    return array("f", narrow.tobytes()) if (narrow == np.frombuffer(wide)).all() else wide


def _unpacked(values: ObjectArray) -> ObjectArray:
    """Replace the packed arrays among a heap's values by lists of floats, in place."""
    for row, value in enumerate(values.tolist()):
        if type(value) is array:
            values[row] = value.tolist()
    return values


class Column(Chunked):
    """The values of one property key."""

    __slots__ = ("_codes", "_lost", "_searched_bytes", "counts", "heap")

    def __init__(self, epoch: Epoch) -> None:
        super().__init__(epoch, _LAYOUT)
        self._codes: ValueCodes | None = None
        self.heap = Heap()
        self.counts = [0] * TAGS  # cells by tag; that of NULL is not kept
        # Since the heap was last searched for garbage: the cells that have lost one of its values,
        # and the size that it had.
        self._lost = self._searched_bytes = 0

    def copy(self, epoch: Epoch) -> Column:
        twin = Column.__new__(Column)
        twin.epoch = epoch
        twin.layout = self.layout
        twin._share(self)
        twin.heap = self.heap
        twin._codes = self._codes
        twin.counts = self.counts.copy()
        twin._lost, twin._searched_bytes = self._lost, self._searched_bytes
        return twin

    @property
    def suspicion(self) -> tuple[int, int]:
        """What ``may_have_garbage`` goes by, so that it can be stored with the column."""
        return self._lost, self._searched_bytes

    @suspicion.setter
    def suspicion(self, numbers: tuple[int, int]) -> None:
        self._lost, self._searched_bytes = numbers

    @property
    def count(self) -> int:
        """The number of cells that are not null."""
        return sum(self.counts[1:])

    # reads

    def value(self, owner: int) -> Any:
        """The value of one id, None if it has none."""
        chunk = self.chunks.get(owner >> CHUNK_BITS)
        if chunk is None:
            return None
        offset, edits = owner & CHUNK_MASK, chunk.edits
        if offset in edits:
            tag, cell = edits[offset]
        else:
            tags, cells = chunk.views
            if not (tag := tags[offset]):
                return None
            cell = cells[offset]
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

    def vector(self, ids: IntArray) -> Vector:
        """The values of ``ids`` in the tightest kind that the column's contents allow."""
        if len(ids) == 1:
            return self._vector_of_one(ids.item(0))
        tags, cells = self.span(ids) or self.gather(ids)
        present = [tag for tag in range(1, TAGS) if self.counts[tag]]
        if len(present) > 1:
            seen = np.bincount(tags, minlength=TAGS)
            present = [tag for tag in present if seen.item(tag)]
            if len(present) > 1:
                return Vector(Kind.OBJECT, self.decode(tags, cells))
        if not present:
            return Vector.nulls(Kind.OBJECT, len(ids))
        return self.typed(present[0], tags != NULL, cells)

    def typed(self, tag: int, valid: BoolArray, cells: IntArray) -> Vector:
        """Decode cells that all have the type ``tag`` to a vector, with null
        where not ``valid``.
        """
        if tag >= STRING:
            return Vector(_KINDS[tag], self._taken(tag, cells))
        mask = None if valid.all() else valid
        if tag == INTEGER:
            return Vector(Kind.INT, cells, mask)
        if tag == FLOAT:
            return Vector(Kind.FLOAT, cells.view(np.float64), mask)
        return Vector(Kind.BOOL, cells != 0, mask)

    def _value_codes(self) -> ValueCodes | None:
        """The dictionary encoding of this column, if it has few values and one type."""
        codes = self._codes
        if self.heap.retired or (codes is not None and codes.full):
            return None
        present = [tag for tag in range(1, TAGS) if self.counts[tag]]
        if len(present) != 1 or present[0] not in _CODED_TAGS:
            return None
        if codes is None or codes.tag != present[0] or codes.heap is not self.heap:
            codes = self._codes = ValueCodes(present[0], self.heap)
        return codes

    def counted(self, members: Chunked) -> tuple[Vector, IntArray] | None:
        """Count the distinct values of a bitmap's members, in order of first appearance.

        Returns the values and their counts, or None if the column is not dictionary-encoded.
        """
        codes = self._value_codes()
        if codes is None:
            return None
        parts: list[tuple[IntArray, IntArray] | None] = []
        for number in members.order():
            bits, chunk = members.chunks[number], self.chunks.get(number)
            if chunk is None:
                parts.append((np.zeros(1, np.int64), np.array([np.count_nonzero(bits.arrays[0])])))
            else:
                parts.append(member_counts(chunk, bits, codes))
        totals = np.zeros(len(codes.cells), dtype=np.int64)
        order: dict[int, None] = {}
        for part in parts:
            if part is None:
                return None
            totals[part[0]] += part[1]
            order.update(dict.fromkeys(part[0].tolist()))
        numbers = np.array(list(order), dtype=np.int64)
        return Coded(_NO_CODES, codes, self).of(numbers), totals[numbers]

    def coded(self, ids: IntArray) -> Coded | None:
        """The values of ``ids`` as dictionary codes (``value_codes.py``); None without codes."""
        codes = self._value_codes() if len(ids) >= _CODED_ROWS_MIN else None
        if codes is None:
            return None
        found: list[npt.NDArray[np.uint16]] = []
        missing = False
        for number, rows, offsets, count in pieces(ids):
            if not isinstance(rows, slice):
                return None  # in no order: to look for their chunks takes longer
            chunk = self.chunks.get(number)
            if chunk is None:
                found.append(np.zeros(count, dtype=np.uint16))
            elif (of_chunk := chunk_codes(chunk, codes)) is not None:
                found.append(of_chunk[offsets])
            else:
                missing = True
        if missing:
            return None
        return Coded(found[0] if len(found) == 1 else np.concatenate(found), codes, self)

    def _taken(self, tag: int, cells: IntArray) -> ObjectArray:
        values: ObjectArray = self.heap.values.take(cells)
        return _unpacked(values) if tag == OBJECT and self.heap.packs else values

    def stored(self, ids: IntArray) -> list[Any]:
        """The heap objects of ``ids``, with lists of floats still packed; None for other values."""
        tags, cells = self.gather(ids)
        found: list[Any] = self.heap.values.take(np.where(tags == OBJECT, cells, 0)).tolist()
        return found

    def holders(self, value: int | str) -> Iterator[IntArray] | None:
        """Yield the ids whose value equals ``value``, ascending, in an array per chunk.

        Returns ``None`` if comparing cells cannot tell, since a float may equal an integer.
        """
        cell = self.heap.codes.get(value) if type(value) is str else value
        if self.heap.retired:
            return None
        if type(value) is int and (self.counts[FLOAT] or not -(2**63) <= value < 2**63):
            return None
        return iter(()) if cell is None else self._holding(_TAG_OF_TYPE[type(value)], cell)

    def _holding(self, tag: int, cell: Any) -> Iterator[IntArray]:
        for number in self.order():
            tags, cells = self.chunks[number].arrays
            found = np.flatnonzero(cells == cell)
            yield found[tags[found] == tag] + (number << CHUNK_BITS)

    def _vector_of_one(self, owner: int) -> Vector:
        value = self.value(owner)
        if value is None:
            return self._null_of_one()
        tag = _TAG_OF_TYPE.get(type(value), OBJECT)
        if tag < STRING:
            return Vector(_KINDS[tag], np.array([value]))
        data = np.empty(1, dtype=object)
        data[0] = value
        return Vector(_KINDS[tag], data)

    def _null_of_one(self) -> Vector:
        present = [tag for tag in range(1, TAGS) if self.counts[tag]]
        return Vector.nulls(_KINDS[present[0]] if len(present) == 1 else Kind.OBJECT, 1)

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
                out[rows] = self._taken(tag, part)
            elif tag == FLOAT:
                out[rows] = part.view(np.float64).astype(object)
            else:
                out[rows] = (part if tag == INTEGER else part != 0).astype(object)
        return out

    # writes (by the root that owns this column's epoch)

    def put(self, owner: int, value: Any) -> bool:
        """Set one value, or remove it with None. Returns whether there was one before."""
        tag, old = _TAG_OF_TYPE.get(type(value), OBJECT), self.tag(owner)
        if tag == INTEGER:
            cell = value
        elif tag == STRING:
            cell = self.heap.string(value)
        elif tag == FLOAT:
            (cell,) = _unpack_cell(_pack_float(value))
        elif tag == OBJECT:
            cell = self.heap.add(value)
        elif tag == NULL and old == NULL:
            return False
        else:
            cell = 1 if value else 0
        self.put_cells(owner, (tag, cell))
        counts = self.counts
        if tag != old:
            counts[tag] += tag != NULL
            counts[old] -= old != NULL
        if old >= STRING:
            self._lost += 1
        if tag >= STRING:
            self._sweep()
        return old != NULL

    def tag(self, owner: int) -> int:
        """The type tag of one id's value; NULL if it has no value."""
        chunk = self.chunks.get(owner >> CHUNK_BITS)
        if chunk is None:
            return NULL
        offset, edits = owner & CHUNK_MASK, chunk.edits
        tag: int = edits[offset][0] if offset in edits else chunk.views[0][offset]
        return tag

    def write(self, parts: list[Piece], vector: Vector, *, fresh: bool = False) -> int:
        """Set the values of distinct ids (null removes), and return how many had one.

        ``fresh`` promises that none of them has one.
        """
        tags, cells = encode_vector(vector, self.heap)
        counts = np.bincount(tags, minlength=TAGS) if isinstance(tags, np.ndarray) else None
        if counts is not None and fresh and counts.item(NULL) == len(vector):
            return 0
        before = 0
        for number, rows, offsets, count in parts:
            own_tags, own_cells = self.own(number)
            if not fresh:
                old = np.bincount(own_tags[offsets], minlength=TAGS).tolist()
                before += count - old[NULL]
                self._lost += old[STRING] + old[OBJECT]
                for tag in range(1, TAGS):
                    self.counts[tag] -= old[tag]
            own_tags[offsets] = tags if counts is None else tags[rows]  # type: ignore[index]
            own_cells[offsets] = cells[rows]
        if counts is None:
            self.counts[tags] += len(vector)
        else:
            for tag, added in enumerate(counts.tolist()):
                self.counts[tag] += added
        self._sweep()
        return before

    def clear(self, parts: list[Piece]) -> int:
        """Remove the values of distinct ids, and return how many there were."""
        removed = 0
        for number, _, offsets, _ in parts:
            chunk = self.chunks.get(number)
            if chunk is None:
                continue
            old = np.bincount(chunk.arrays[0][offsets], minlength=TAGS).tolist()
            hits = sum(old[1:])
            if not hits:
                continue
            removed += hits
            self._lost += old[STRING] + old[OBJECT]
            for tag in range(1, TAGS):
                self.counts[tag] -= old[tag]
            tags, cells = self.own(number)
            tags[offsets] = NULL
            cells[offsets] = 0
            if not tags.any():
                self.drop(number)
        return removed

    def _sweep(self) -> None:
        """Rebuild the heap if most of it is garbage, even though nobody compacts this root."""
        live = self.counts[STRING] + self.counts[OBJECT]
        if self.heap.count > 2 * live + _GARBAGE_SPARE and self._has_room_to_rebuild():
            self._rebuild_heap(self._used(), retire=False)

    def _has_room_to_rebuild(self) -> bool:
        """Garbage in blocks takes no memory, while a new heap does until it is stored."""
        heap, live = self.heap, min(self.counts[STRING] + self.counts[OBJECT], self.heap.count)
        size = heap.size_bytes * live // heap.count
        return not heap.adopted.pages or size < _SMALL_HEAP_BYTES or SPARE_MEMORY.has_room(size)

    def may_have_garbage(self, part: float) -> bool:
        """Whether more than the fraction ``part`` of the heap may be garbage by now."""
        heap = self.heap
        cells = self.counts[STRING] + self.counts[OBJECT] + self._lost
        lost_bytes = self._searched_bytes * self._lost // max(cells, 1)
        suspect = heap.size_bytes - self._searched_bytes + lost_bytes
        if not part and self._lost:
            suspect = heap.size_bytes
        is_suspect = heap.retired or suspect > max(part * heap.size_bytes, _GARBAGE_BYTES_MIN)
        return is_suspect and self._has_room_to_rebuild()

    def compact(self, part: float) -> None:
        """Move the values to a new heap if more than the fraction ``part`` of it is garbage."""
        heap, size = self.heap, self.heap.size_bytes
        used = self._used()
        unused = np.flatnonzero(used == NULL)[1:]
        sample = heap.peek(unused[:: len(unused) // SLICE_KEYS + 1]).tolist()
        garbage = sum(map(_value_bytes, sample)) * len(unused) // max(len(sample), 1)
        if heap.retired or garbage > part * size:
            self._rebuild_heap(used, retire=True)
        else:  # the garbage that was found stays under suspicion, by half
            self._lost, self._searched_bytes = 0, size - garbage // 2

    def _used(self) -> TagArray:
        """For each number of the heap, the tag of the cells that have it; NULL if none does."""
        used = np.zeros(self.heap.count, dtype=np.uint8)
        for chunk in list(self.chunks.values()):
            tags, cells = chunk.arrays
            rows = np.flatnonzero(tags >= STRING)
            used[cells[rows]] = tags[rows]
        return used

    def _rebuild_heap(self, used: TagArray, *, retire: bool) -> None:
        """Build a new heap of the ``used`` values. ``retire``: roots with the old one end soon."""
        old, heap = self.heap, Heap()
        numbers = np.zeros(len(used), dtype=np.int64)
        kept = np.flatnonzero(used)
        repeated = old.retired
        if retire:
            old.retire()
        for start in range(0, len(kept), SLICE_KEYS):
            some = kept[start : start + SLICE_KEYS]
            values, are_strings = old.peek(some), used[some] == STRING
            if repeated:
                numbers[some] = _encode_objects(values.tolist(), heap)[1]
                continue
            numbers[some] = np.arange(heap.count, heap.count + len(some))
            heap.extend(values, are_strings)
        heap.packs = old.packs
        for number in self.order():
            rows = np.flatnonzero(self.chunks[number].arrays[0] >= STRING)
            if rows.size:
                cells = self.own(number)[1]
                cells[rows] = numbers[cells[rows]]
        self.heap, self._codes = heap, None
        self._lost, self._searched_bytes = 0, heap.size_bytes


def encode_vector(vector: Vector, heap: Heap) -> tuple[TagArray | int, IntArray]:
    """Encode a vector as cells and type tags, or one tag for all. New values go to ``heap``."""
    kind = vector.kind
    if kind is Kind.STRING:
        codes = heap.strings(vector.data.tolist())
        tags: TagArray | int = STRING
        if not codes.all():
            tags = np.where(codes == 0, NULL, STRING).astype(np.uint8)
        return tags, codes
    if kind is Kind.OBJECT:
        return _encode_objects(vector.data.tolist(), heap)
    if kind is Kind.INT:
        cells, tag = vector.data, INTEGER
    elif kind is Kind.FLOAT:
        cells, tag = np.ascontiguousarray(vector.data).view(np.int64), FLOAT
    elif kind is Kind.BOOL:
        cells, tag = vector.data.astype(np.int64), BOOLEAN
    else:
        raise TypeError(f"a {kind.name} vector cannot be stored as a property")
    if vector.valid is None or vector.valid.all():
        return tag, cells
    return (vector.valid * np.uint8(tag)).astype(np.uint8), np.where(vector.valid, cells, 0)


def _encode_objects(values: list[Any], heap: Heap) -> tuple[TagArray, IntArray]:
    tags = np.array([_TAG_OF_TYPE.get(type(v), OBJECT) for v in values], dtype=np.uint8)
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
