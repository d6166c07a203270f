"""The append-only store of a property column's strings, lists and other objects: its *heap*.

A column has only eight bytes for each entity, so it stores the number of such a value in the heap.
``heap.string("Ada")`` returns that number, and ``heap.values[number]`` gives "Ada" back. A *root*
is one version of the graph.

The heap is shared by all roots that share the column and only grows: equal strings are kept
once, other objects are appended. Values that were overwritten or deleted, and those of aborted
transactions, stay in it as garbage. ``Column.compact`` moves a root to a new heap without them;
other roots keep the old one as long as they live. Objects in the heap are never changed.

Lists of floats, as embeddings are, lie there as arrays: 4 bytes a number where that loses nothing,
else 8. In a Python list each number takes 32 bytes. Whoever reads a value gets a list.

A heap that has been stored keeps only its newest values as objects. The others are decoded from
blocks when they are read (``stored_values.py``), and found by their hashes (``hashes.py``). The
values of a column that is written in bulk never become objects: they are *held* in pages in memory
until a checkpoint has stored them (``held_pages.py``). Pages come before all objects, so such a
write first *seals* the objects into pages, too.

Threads: appends to a heap take its lock, since roots in several threads may share it. A reader
needs none: a value is in the array before its number is in any cell.

The values of a heap, in the order of their numbers:

    0 (null) | adopted pages, in blocks | held pages, in memory | objects, from _first_object to
    count

A heap *adopts* the blocks of a checkpoint by reading from them instead of from memory. It is
*retired* when compaction starts to replace it. A *packed* list is a list of floats as an ``array``.
"""

import sys
import threading
from array import array
from itertools import chain, compress, repeat
from operator import is_
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt

from rayft.graph.storage.base.byte_strings import ByteStrings
from rayft.graph.storage.base.layers import SLICE_KEYS, Layers
from rayft.graph.storage.base.nested_values import nested_bytes
from rayft.graph.storage.base.zone_codec import has_presumed_zone
from rayft.graph.storage.cells.hashes import (
    NO_ENTRIES,
    Entries,
    HashRun,
    StoredCodes,
    page_entries,
    utf8_hashes,
    with_held_run,
)
from rayft.graph.storage.cells.held_pages import PageValues, values_between
from rayft.graph.storage.cells.stored_values import (
    ENCODED_KIND,
    PAGE_VALUES_MAX,
    STRING_KIND,
    StoredValues,
    ValuePage,
)
from rayft.graph.values.nested.float_lists import MATRIX_WIDTHS
from rayft.graph.values.vector import BoolArray, IntArray

# The overhead of a value in a heap, in bytes: its object and its dictionary entry.
_ENTRY_BYTES = 150
# Values above this size count as large. A batch of rows with smaller values takes at most 64 MiB.
_LARGE_BYTES = 8 * 1024  # tuning only; tests vary it from 1 to 256
# The number of floats to pack at a time, so that each slice of a matrix fits the CPU cache.
_PACKED_AT_ONCE = 65_536  # tuning only; tests vary it from 1 to 64
# The interpreter lock is given up between slices of this many objects when a heap grows.
_COPY_SLICE = 65_536  # tuning only; tests vary it from 1 to 16
# ``adopt`` must reinsert the values added since the blocks were written. It gives up if their count
# exceeds both this limit (about 50 ms for strings) and a quarter of the values it would free.
_ENTERED_ANEW_MAX = 100_000  # tuning only; tests vary it from 0 to 16
# The maximum count and size of the objects that a bulk write seals, which takes up to 100 ms.
_SEALED_MAX = 16_384  # tuning only; tests vary it from 16 to 2
_SEALED_BYTES_MAX = 16 * 1024 * 1024
# A last page that is smaller than this is built again together with the next values.
_PAGE_BYTES_MIN = 32 * 1024  # tuning only; tests vary it from 0 to 64
# The number of encoded values that are decoded to estimate the size of all.
_SAMPLE_VALUES = 8

ObjectArray = npt.NDArray[Any]


class HeapBlocks(NamedTuple):
    """The stored form of a heap: pages of values from number 1 on, and a hash index of strings."""

    pages: tuple[ValuePage, ...] = ()
    runs: tuple[HashRun, ...] = ()

    @property
    def count(self) -> int:  # type: ignore[override]
        """The first heap number after the stored pages."""
        return self.pages[-1].first + self.pages[-1].count if self.pages else 1

    @property
    def hashed(self) -> int:
        """The first number that no run of hashes covers."""
        return self.runs[-1].stop if self.runs else 1


class Heap:
    """Append-only storage for a column's strings and objects. Cells refer to them by number.

    Number 0 is null. ``written`` lists the blocks that the heap was last written to. ``adopted``
    lists the blocks from which it currently reads. ``pages`` has the adopted pages and the held
    ones after them, and ``held_runs`` has the hashes of the strings in the latter.
    """

    __slots__ = (
        "_codes_version",
        "_first_object",
        "_lock",
        "_objects",
        "adopted",
        "codes",
        "count",
        "has_large",
        "held_runs",
        "packs",
        "pages",
        "records",
        "retired",
        "size_bytes",
        "values",
        "written",
    )

    def __init__(self) -> None:
        self._lock = threading.Lock()
        # Maps each string to its heap number, which is also called its *code*.
        self.codes: Layers[str | None, int] | StoredCodes = Layers()
        self.codes.add(None, 0)
        # ``_objects`` holds the in-memory values, starting with the heap number ``_first_object``.
        self._first_object = 0
        self._objects = np.full(64, None, dtype=object)
        self.values: ObjectArray | StoredValues = self._objects
        self.count = 1
        # A version counter, incremented after strings are added to ``codes``.
        self._codes_version = 0
        self.packs = False  # whether any list of floats is stored as an ``array``
        self.has_large = False  # whether some of the values that are read from blocks are large
        self.size_bytes = 0  # an estimate
        self.retired = False  # ``codes`` was dropped, so equal strings may have two numbers
        self.written = self.adopted = HeapBlocks()
        self.pages: tuple[ValuePage, ...] = ()
        self.held_runs: tuple[HashRun, ...] = ()
        # The cache of ``temporal_cells.py`` for the values that are held as objects.
        self.records: tuple[int, npt.NDArray[Any], npt.NDArray[Any]] | None = None

    def retire(self) -> None:
        """Free the dictionary of strings, to make room for the heap that replaces this one."""
        codes: Layers[str | None, int] = Layers()
        codes.add(None, 0)
        with self._lock:
            if self.pages:  # the dictionary then has only the newest strings
                return
            self.retired = True
            self.codes = codes
            self._codes_version += 1

    def filled(self) -> int:
        """Return the number of values, after any concurrent append has finished."""
        with self._lock:
            return self.count

    def parts(self) -> tuple[tuple[ValuePage, ...], int, ObjectArray]:
        """Return the pages, the first heap number after them, and the objects from there on."""
        with self._lock:
            return self.pages, self._first_object, self._objects

    def peek(self, numbers: IntArray) -> ObjectArray:
        """Return the values with these heap numbers, without caching the decoded ones."""
        values = self.values
        return values.peek(numbers) if isinstance(values, StoredValues) else values.take(numbers)

    def adopt(self, blocks: HeapBlocks) -> None:
        """Switch to reading the older values from the located ``blocks``, and free their objects.

        Values added since the blocks were written must be reinserted, which blocks writers. If
        there are too many of them, nothing is done until the next checkpoint.
        """
        with self._lock:
            first = max(blocks.count, self._first_object)
            reinserted_max = max(_ENTERED_ANEW_MAX, (blocks.count - self.adopted.count) // 4)
            if blocks.count < self.adopted.count or self.count - first > reinserted_max:
                return
            # Keep the held pages that come after the blocks. If the blocks end in the middle of a
            # held page, the rest of that page becomes a page of its own.
            held_pages = [page for page in self.pages if page.first >= blocks.count]
            for rest in values_between(
                self.pages, blocks.count, held_pages[0].first if held_pages else first
            ):
                held_pages[:0] = rest.held(blocks.count)
            runs = tuple([run for run in self.held_runs if held_pages and run.stop > blocks.hashed])
            if runs and runs[0].start > blocks.hashed:  # the checkpoint has lost runs
                return
            self.count = max(self.count, first)
            objects = self._objects[
                first - self._first_object : self.count - self._first_object
            ].copy()
            self.adopted = blocks
            self.held_runs = runs
            self._switch_to_pages((*blocks.pages, *held_pages), objects)
            self.has_large = any(map(_is_large, self.pages))

    def _switch_to_pages(self, pages: tuple[ValuePage, ...], objects: ObjectArray) -> None:
        """Switch to other pages, and to the objects of the values after them."""
        first = HeapBlocks(pages).count
        values = self.values
        if isinstance(values, StoredValues):
            values.set_pages(pages, objects)
        else:
            values = StoredValues(pages, objects)
        if not self.retired:
            runs = (*self.adopted.runs, *self.held_runs)
            codes = StoredCodes(runs, values, range(HeapBlocks(runs=runs).hashed, first))
            for number, value in enumerate(objects.tolist(), first):
                if type(value) is str:
                    codes.add(value, number)
            self.codes = codes
            self._codes_version += 1
        self._first_object = first
        self._objects = objects
        self.values = values
        self.pages = pages
        self.records = None

    def add_encoded(self, encoded: ByteStrings) -> IntArray | None:
        """Append objects in the form of ``value_codec.py``, and return their numbers.

        Returns None if the heap takes only objects until the next checkpoint.
        """
        with self._lock:
            if not self._seal_objects_into_pages():
                return None
            first = self.count
            self._append_held_pages([PageValues.of_kind(ENCODED_KIND, encoded)], NO_ENTRIES)
            # Estimate the size as objects: decode a sample, and scale it by the encoded sizes.
            sample = np.arange(0, len(encoded), len(encoded) // _SAMPLE_VALUES + 1)
            decoded = sum([value_bytes(one) - _ENTRY_BYTES for one in self.peek(first + sample)])
            self.size_bytes += decoded * len(encoded.data) // int(encoded.sizes[sample].sum())
            self.size_bytes += _ENTRY_BYTES * len(encoded)
        return np.arange(first, first + len(encoded))

    def encoded_strings(self, utf8: ByteStrings) -> IntArray | None:
        """Like ``strings``, for distinct strings in valid UTF-8; None as in ``add_encoded``."""
        hashes = utf8_hashes(utf8.data, utf8.offsets[:-1], utf8.offsets[1:])
        with self._lock:
            if self.retired or not self._seal_objects_into_pages():
                return None
            numbers = np.zeros(len(utf8), np.int64)
            if isinstance(self.codes, StoredCodes):  # otherwise, the sealed heap is empty
                numbers = self.codes.find_encoded(utf8, hashes)
            if (is_new := numbers == 0).any():
                new = PageValues.of_kind(STRING_KIND, utf8.where(is_new).terminated())
                numbers[is_new] = np.arange(self.count, self.count + len(new))
                self._append_held_pages([new], hashes[is_new] | numbers[is_new].astype(np.uint64))
                # Count the characters. A UTF-8 byte begins one unless it is below -64 as an int8.
                # The zero byte after each string is subtracted.
                characters = np.count_nonzero(new.strings.data.view(np.int8) >= -64) - len(new)
                self.size_bytes += _ENTRY_BYTES * len(new) + int(characters)
        return numbers

    def _seal_objects_into_pages(self) -> bool:
        """Move all objects into held pages, and enter the hashes of all strings in runs.

        Returns False, and changes nothing, if the objects cannot be moved now.
        """
        first = max(self._first_object, 1)
        if self.count - first > _SEALED_MAX:
            return False
        objects = self._objects[
            first - self._first_object : self.count - self._first_object
        ].tolist()
        # Too many bytes would take too long. A date-time with a presumed zone must stay an object:
        # encoding it would lose the fact that its UTC offset may still be corrected.
        if sum(map(value_bytes, objects)) > _SEALED_BYTES_MAX or has_presumed_zone(objects):
            return False
        start = first if self.retired else self._first_unhashed()
        parts = list(PageValues.of_objects(objects))
        entries = []
        for part in (*values_between(self.pages, start, first), *parts):
            entries.append(page_entries(part, start))
            start += len(part)
        if entries:
            self._append_held_pages(parts, np.concatenate(entries))
        return True

    def _first_unhashed(self) -> int:
        """Return the first heap number that no run of hashes covers."""
        return HeapBlocks(runs=self.held_runs or self.adopted.runs).hashed

    def _append_held_pages(self, parts: list[PageValues], entries: Entries) -> None:
        """Append values to the heap as pages that stay in memory until the next checkpoint.

        ``parts`` are all values that follow the existing pages. ``entries`` are the hash table
        entries of those values that are in no sorted run of hashes yet.
        """
        pages = self.pages
        # Merge a small last held page with the new values, so that small pages do not pile up.
        if parts and len(pages) > len(self.adopted.pages) and is_small(pages[-1]):
            parts = [PageValues.joined([PageValues.of_page(pages[-1]), parts[0]]), *parts[1:]]
            pages = pages[:-1]
        for part in parts:
            new = tuple(part.held(HeapBlocks(pages).count))
            self.has_large |= any(map(_is_large, new))
            pages += new
        count = HeapBlocks(pages).count
        if not self.retired:
            self.held_runs = with_held_run(self.held_runs, self._first_unhashed(), count, entries)
        self._switch_to_pages(pages, np.empty(0, dtype=object))
        self.count = count

    def string(self, text: str) -> int:
        """Return the heap number of a string, adding the string if it is new."""
        version_seen = self._codes_version
        code = self.codes.get(text)
        if code is None:
            with self._lock:
                if (
                    self._codes_version != version_seen
                ):  # another thread may have added it meanwhile
                    code = self.codes.get(text)
                if code is None:
                    code = self._append(text)
                    self.codes.add(text, code)
                    self._codes_version += 1
        return code

    def strings(self, texts: list[str | None]) -> IntArray:
        """The heap numbers of many strings, which are added if new. Null has number 0."""
        if len(texts) > SLICE_KEYS:  # other threads run between two slices
            starts = range(0, len(texts), SLICE_KEYS)
            return np.concatenate([self.strings(texts[at : at + SLICE_KEYS]) for at in starts])
        version_seen = self._codes_version
        numbers = self.codes.get_many(texts)
        if None in numbers:
            with self._lock:
                if (
                    self._codes_version != version_seen
                ):  # another thread may have added them meanwhile
                    numbers = self.codes.get_many(texts)
                # The distinct strings for which no number was found, in order.
                missing = list(dict.fromkeys(compress(texts, map(is_, numbers, repeat(None)))))
                new_numbers = self._enter(missing)
            if len(missing) == len(texts):
                return np.arange(new_numbers.start, new_numbers.stop, dtype=np.int64)
            # Each missing string gets its new number, and each other string keeps the one found.
            numbers = list(map(dict(zip(missing, new_numbers, strict=True)).get, texts, numbers))
        return np.array(numbers, dtype=np.int64)

    def _enter(self, texts: list[str | None]) -> range:
        """Add strings that the heap does not have, and return their numbers."""
        first = self.count
        self.count += len(texts)
        self._grow_objects()
        self.size_bytes += _ENTRY_BYTES * len(texts) + sum(map(len, filter(None, texts)))
        codes = range(first, self.count)
        self._objects[first - self._first_object : self.count - self._first_object] = texts
        self.codes.add_many(texts, codes)
        self._codes_version += 1
        return codes

    def add(self, value: Any) -> int:
        """Append an object that is not a string."""
        if type(value) is list and len(value) in MATRIX_WIDTHS and set(map(type, value)) == {float}:
            value = _packed(value)
        if type(value) is array:
            self.packs = True
        with self._lock:
            return self._append(value)

    def add_many(self, values: list[Any]) -> IntArray:
        """Append objects that are not strings, and return their heap numbers."""
        numbers = np.empty(len(values), np.int64)
        for start in range(0, len(values), SLICE_KEYS):
            batch = values[start : start + SLICE_KEYS]
            numbers[start : start + SLICE_KEYS] = (
                [*map(self.add, batch)]
                if (size := _bytes_of_plain_objects(batch)) is None
                else self._append_many(np.fromiter(batch, object, len(batch)), size)
            )
        return numbers

    def add_rows(self, matrix: npt.NDArray[Any]) -> IntArray:
        """Append each row of a matrix as a list of floats, and return their heap numbers.

        A row is stored with 32-bit floats if that loses nothing, and otherwise with 64-bit floats.
        """
        numbers = np.empty(len(matrix), np.int64)
        step = max(_PACKED_AT_ONCE // matrix.shape[1], 1)
        for start in range(0, len(matrix), step):
            self.packs = True
            batch = matrix[start : start + step]
            with np.errstate(over="ignore", invalid="ignore"):
                narrow = batch.astype(np.float32, copy=False)
                is_exact = narrow == batch
                slice_numbers = numbers[start : start + step]
                if is_exact.all():
                    slice_numbers[:] = self.add_alike(_packed_rows(narrow))
                    continue
                fits = is_exact.all(axis=1)
                wide = batch[~fits].astype(np.float64, copy=False)
            slice_numbers[fits] = self.add_alike(_packed_rows(narrow[fits]))
            slice_numbers[~fits] = self.add_alike(_packed_rows(wide))
        return numbers

    def add_alike(self, values: ObjectArray) -> IntArray:
        """Append objects of one size that are neither strings nor lists; return their numbers."""
        return self._append_many(values, len(values) and len(values) * value_bytes(values[0]))

    def _append_many(self, values: ObjectArray, size_bytes: int) -> IntArray:
        with self._lock:
            first = self.count
            self.count += len(values)
            self._grow_objects()
            self._objects[first - self._first_object : self.count - self._first_object] = values
            self.size_bytes += size_bytes
        return np.arange(first, first + len(values))

    def _append(self, value: Any) -> int:
        number = self.count
        self.count = number + 1
        self._grow_objects()
        self._objects[number - self._first_object] = value
        self.size_bytes += value_bytes(value)
        return number

    def extend(self, values: ObjectArray, are_strings: BoolArray) -> None:
        """Fill a new, unshared heap with values, whose strings must be distinct."""
        first = self.count
        self.count += len(values)
        self._grow_objects()
        self._objects[first - self._first_object : self.count - self._first_object] = values
        rows = np.flatnonzero(are_strings)
        texts = values[rows].tolist()
        self.codes.add_many(texts, (rows + first).tolist())
        self.size_bytes += _ENTRY_BYTES * len(texts) + sum(map(len, texts))
        self.size_bytes += sum(map(value_bytes, values[~are_strings].tolist()))

    def _grow_objects(self) -> None:
        """Grow the array of values so that it can hold ``count`` of them."""
        size = len(self._objects)
        needed = self.count - self._first_object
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


def is_small(page: ValuePage) -> bool:
    """Whether a last page is built again together with the next values."""
    return page.size < _PAGE_BYTES_MIN and page.count < PAGE_VALUES_MAX


def _is_large(page: ValuePage) -> bool:
    return page.size > _LARGE_BYTES * page.count


def value_bytes(value: Any) -> int:
    """Estimate the memory that a value takes in a heap as an object."""
    if type(value) is str:
        return _ENTRY_BYTES + len(value)
    if size := nested_bytes(value):
        return _ENTRY_BYTES + size
    if type(value) is list and value:
        return _ENTRY_BYTES + len(value) * (8 + sys.getsizeof(value[-1]))
    return _ENTRY_BYTES + sys.getsizeof(value)


def _bytes_of_plain_objects(values: list[Any]) -> int | None:
    """Return the sum of ``value_bytes``, or None if an object may be nested or need packing."""
    classes = set(map(type, values))
    size = sys.getsizeof
    if classes.isdisjoint((list, dict, array)):
        return _ENTRY_BYTES * len(values) + sum(map(size, values))
    if classes != {list} or sum(map(len, values)) > _COPY_SLICE:
        return None
    if set(map(type, chain.from_iterable(values))) not in ({str}, {int}):
        return None
    sizes = [len(one) * (8 + size(one[-1])) if one else size(one) for one in values]
    return _ENTRY_BYTES * len(values) + sum(sizes)


def _packed(numbers: list[float]) -> array[float]:
    """Convert floats to an array, of 32-bit floats if that loses nothing."""
    wide = array("d", numbers)
    with np.errstate(over="ignore"):
        narrow = np.frombuffer(wide).astype(np.float32)
    # Slicing removes the array's over-allocation, so its size equals that of a ``_packed_rows``
    # row.
    return array("f", narrow.tobytes())[:] if (narrow == np.frombuffer(wide)).all() else wide


def _packed_rows(matrix: npt.NDArray[Any]) -> ObjectArray:
    """Convert each row of a matrix to an ``array`` of the same type."""
    whole = array(matrix.dtype.char)
    width = matrix.shape[1]
    whole.frombytes(matrix.ravel().view(np.uint8).data)
    rows = [whole[start : start + width] for start in range(0, len(whole), width)]
    return np.fromiter(rows, object, len(rows))
