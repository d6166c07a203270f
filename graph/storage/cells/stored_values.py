"""Stores the values of a heap in pages, and caches a bounded number of decoded values.

A page is a block with at most 4,096 consecutive values::

    u32 offset of each value, and of the end; u8 kind of each value; the values

A string is its UTF-8 and a zero byte, a packed list its numbers, and any other value has the form
of ``value_codec.py``. A page of strings without zeros can thus be decoded by one ``split``. So
can one in which an erasure has left nulls, since a null is a single zero byte.

Queries work on Python objects, and decoding one takes ten times as long as fetching it. So decoded
values are cached, up to a number of bytes for the whole process (``DECODED``). When that is
reached, further values are decoded for each read. Once those amount to twice the limit, all caches
start afresh, which lets them follow the load at a bounded cost.

One statement may add at most its ``CacheShare`` to the caches, so a single scan cannot fill them.

A *heap* is the append-only store of a column's strings and objects, which cells refer to by number
(``heap.py``). A *packed* list is a list of floats as an ``array``. ``ValuePage`` decodes one page,
and ``StoredValues`` reads all values of a heap through the caches.
"""

import sys
import threading
from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from contextvars import ContextVar
from itertools import accumulate, pairwise
from typing import Any, NamedTuple, Protocol
from weakref import WeakSet

import numpy as np
import numpy.typing as npt

from rayft.graph.errors import CorruptionError, GraphError
from rayft.graph.storage.base.blocks import Block, Extent, PeekableExtent
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.base.nested_values import nested_bytes
from rayft.graph.storage.base.value_codec import decode_value, encode_value
from rayft.graph.values.number_vectors import NumberVector
from rayft.graph.values.vector import BoolArray, IntArray

ObjectArray = npt.NDArray[Any]

PAGE_VALUES_MAX = 4_096  # tuning only; tests vary it from 2 to 16
# A page ends with the value that makes it larger than this.
PAGE_BYTES = 1024 * 1024  # tuning only; tests vary it from 16 to 2_000
# A page counts as hot once this many of its values have been read singly.
_PEEKS_MAX = 256  # tuning only; tests vary it from 1 to 4
_STRING, _ENCODED, _FLOATS_32, _FLOATS_64 = range(4)
STRING_KIND = _STRING
ENCODED_KIND = _ENCODED
_TYPECODES = {_FLOATS_32: "f", _FLOATS_64: "d"}
# The number of strings that can be decoded in a batch in the time of decoding one separately.
_STRINGS_PER_SINGLE = 8  # tuning only; tests vary it from 1 to 64
# Up to this many values, fetching one by one is faster.
_FEW_VALUES = 64  # tuning only; tests vary it from 0 to 4
# The maximum number of array slots that a heap's cache allocates per decoded value.
_SLOTS_PER_DECODED = 64  # tuning only; tests vary it from 1 to 16
# The cache allocates slots for a *slab* of ``2 ** _SLAB_BITS`` consecutive values at a time.
_SLAB_BITS = 8  # tuning only; tests vary it from 1 to 3
_NO_SLOT = 2**62
# Sizes in bytes: a dictionary entry, a string without its characters, and an object like a date.
_ITEM_BYTES = 90
_STRING_BYTES = 60
_STRUCTURE_BYTES = 400
# Reads of single values reserve cache memory in steps of this size.
_PORTION_BYTES = 4_096
# A statement may add 1 / _STATEMENT_DIVISOR of its memory limit to the caches.
_STATEMENT_DIVISOR = 8


def encode_page(values: list[Any]) -> tuple[bytes, int]:
    """Encode the leading ``values`` that fit into one page. Returns the page and their count."""
    # Shortcut for strings: encode all at once. The zero bytes give the offsets, unless a string
    # contains one itself. The kind ``_STRING`` is 0, so the kinds are zero bytes.
    if set(map(type, values)) == {str} and sum(map(len, values)) <= PAGE_BYTES:
        data = ("\0".join(values) + "\0").encode("utf-8", "surrogatepass")
        ends = np.flatnonzero(np.frombuffer(data, np.uint8) == 0) + 1
        if len(ends) == len(values):
            offsets = bytes(4) + ends.astype("<u4").tobytes()
            return offsets + bytes(len(values)) + data, len(values)
    # Shortcut for packed lists of one type and length.
    if type(first := values[0]) is array:
        width = len(first) * first.itemsize
        rows = values[: PAGE_BYTES // width + 1]
        if all(
            type(v) is array and v.typecode == first.typecode and len(v) == len(first) for v in rows
        ):
            offsets = np.arange(0, width * len(rows) + 1, width, dtype="<u4").tobytes()
            return b"".join(
                [offsets, bytes([_encode_value_for_page(first)[0]]) * len(rows), *rows]
            ), len(rows)
    # The general case: encode one value after the other, until the page is full.
    kinds = bytearray()
    parts = []
    size = 0
    for value in values:
        kind, data = _encode_value_for_page(value)
        kinds.append(kind)
        parts.append(data)
        size += len(data)
        if size > PAGE_BYTES:
            break
    offsets = np.array([0, *accumulate(map(len, parts))], dtype="<u4").tobytes()
    return b"".join([offsets, kinds, *parts]), len(parts)


def _encode_value_for_page(value: Any) -> tuple[int, bytes]:
    """Return the kind and the bytes of one value in a page."""
    if type(value) is str:
        return _STRING, value.encode("utf-8", "surrogatepass") + b"\0"
    if type(value) is array:
        return _FLOATS_32 if value.typecode == "f" else _FLOATS_64, value.tobytes()
    try:
        return _ENCODED, encode_value(value)
    except GraphError:
        # The value is garbage from a transaction that failed because it could not be encoded.
        return _ENCODED, encode_value(None)


class ValuePage:
    """A stored page of ``count`` heap values, starting at number ``first``, in ``size`` bytes."""

    __slots__ = (
        "__weakref__",
        "_extent",
        "_peeks",
        "_typecode",
        "_views",
        "_width",
        "block",
        "count",
        "first",
        "size",
    )

    def __init__(self, block: Block, first: int, count: int, size: int) -> None:
        self.block = block
        self.first = first
        self.count = count
        self.size = size
        self._extent: Extent | None = None
        self._peeks = 0
        self._views: tuple[memoryview, memoryview, memoryview] | None = None
        # The common size of the values if all are ``_ENCODED`` and equally long, otherwise 0.
        self._width: int | None = None
        # The array type code if all values are packed lists of one type and length, otherwise "".
        self._typecode: str | None = None

    def leave_old_place(self) -> None:
        """Drop the cached views of the block if it has moved to another location."""
        if self._extent is not self.block.extent:
            self._extent = self._views = None

    def _read(self) -> tuple[memoryview, memoryview, memoryview]:
        """Views of the offsets, the kinds and the values."""
        self._extent = self.block.extent
        block = self.block.read()
        kinds_start = 4 * self.count + 4
        data = block[kinds_start + self.count :]
        if len(block) != self.size or len(block) < kinds_start + self.count:
            raise self.block.malformed()
        offsets = np.frombuffer(block, "<u4", self.count + 1)
        if offsets[0] or offsets[-1] != len(data) or (offsets[1:] <= offsets[:-1]).any():
            raise self.block.malformed()
        kinds = block[kinds_start : kinds_start + self.count]
        views = self._views = block[:kinds_start].cast("I"), kinds, data
        return views

    def values(self, numbers: list[int]) -> list[Any]:
        """Decode the values with the ascending heap ``numbers``."""
        offsets, kinds, data = self._views or self._read()
        low = numbers[0] - self.first
        high = numbers[-1] - self.first + 1
        # If enough of the range is wanted and it has only strings (kind 0), decode it all with one
        # ``split``. The count of the results shows whether a string contained a zero byte.
        is_dense = 1 < high - low <= _STRINGS_PER_SINGLE * len(numbers)
        if is_dense and (not any(kinds[low:high]) or self._are_strings_amid_nulls(numbers)):
            joined = data[offsets[low] : offsets[high] - 1]
            try:
                texts = str(joined, "utf-8", "surrogatepass").split("\0")
            except ValueError as error:
                raise self.block.malformed() from error
            if len(texts) == high - low:
                if len(texts) == len(numbers):
                    return texts
                start = numbers[0]
                return [texts[number - start] for number in numbers]
        return list(map(self.value, numbers))

    def _are_strings_amid_nulls(self, numbers: list[int]) -> bool:
        """Whether the values ``numbers`` are strings, and the page has only strings and nulls."""
        kinds = (self._views or self._read())[1]
        if kinds[numbers[0] - self.first] != _STRING:
            return False
        is_other = np.asarray(kinds) != _STRING
        is_asked = is_other[np.array(numbers) - self.first].any()
        return not is_asked and np.array_equal(is_other, self.nulls())

    def nulls(self) -> BoolArray:
        """Return a mask of the null values."""
        offsets, kinds, data = map(np.asarray, self._views or self._read())
        starts = offsets[:-1]
        first_bytes = data[starts]
        found: BoolArray = (kinds == _ENCODED) & (np.diff(offsets) == 1) & (first_bytes == 0)
        return found

    def with_nulls(self, is_replaced: BoolArray) -> bytes:
        """Encode this page again, with null for each value that ``is_replaced`` marks."""
        offsets, kinds, data = self._views or self._read()
        places = np.flatnonzero(is_replaced).tolist()
        between = pairwise([-1, *places, self.count])
        kept = [data[offsets[before + 1] : offsets[after]] for before, after in between]
        ends = np.where(is_replaced, 1, np.diff(offsets)).cumsum().astype("<u4")
        new_kinds = np.where(is_replaced, _ENCODED, kinds).astype(np.uint8)
        return bytes(4) + ends.tobytes() + new_kinds.tobytes() + encode_value(None).join(kept)

    def value_bytes(self) -> tuple[IntArray, npt.NDArray[np.uint8]]:
        """Return the start offset of each value plus the end offset, and the raw value bytes."""
        offsets, _, data = self._views or self._read()
        return np.asarray(offsets).astype(np.int64), np.asarray(data)

    def kinds(self) -> npt.NDArray[np.uint8]:
        """Return the kind of each value."""
        return np.asarray((self._views or self._read())[1])

    def records(self, numbers: IntArray, bytes_max: int) -> npt.NDArray[np.uint8] | None:
        """Return the encoded values with the heap ``numbers`` as zero-padded rows of bytes.

        Returns None unless each value was encoded by ``value_codec.py`` and fits ``bytes_max``.
        """
        offsets, kinds, data = map(np.asarray, self._views or self._read())
        places = numbers - self.first
        if self._width is None:
            is_even = (np.diff(offsets) == offsets[1]).all() and (kinds == _ENCODED).all()
            self._width = int(offsets[1]) if is_even else 0
        if 0 < self._width <= bytes_max:
            return data.reshape(-1, self._width).take(places, axis=0)
        sizes = np.diff(offsets)
        width = int(sizes[places].max())
        if width > bytes_max or (kinds[places] != _ENCODED).any():
            return None
        columns = np.arange(width)
        rows: npt.NDArray[np.uint8] = data.take(offsets[places, None] + columns, mode="clip")
        rows[columns >= sizes[places, None]] = 0
        return rows

    @property
    def is_hot(self) -> bool:
        """Whether the page is mapped already, or is used so often that it should be."""
        return self._views is not None or self._peeks >= _PEEKS_MAX

    def peek(self, number: int) -> bytes | None:
        """Read one value's bytes without verifying the page, assuming equally long values.

        Returns None if the page can only be read as a whole.
        """
        extent = self.block.extent
        # The values follow ``count + 1`` offsets of four bytes, and ``count`` kinds of one byte.
        start = 5 * self.count + 4
        if not isinstance(extent, PeekableExtent):
            return None
        self._peeks += 1
        width = max(self.size - start, 0) // self.count
        return extent.peek(start + (number - self.first) * width, width)

    def float_rows(self) -> tuple[str, npt.NDArray[np.uint8]] | None:
        """Return the array type code, and a matrix with the bytes of one value in each row.

        Returns None unless all values are packed float lists of one type and length.
        """
        offsets, kinds, data = self._views or self._read()
        if self._typecode is None:
            is_even = (np.diff(offsets) == offsets[1]).all() and len(set(kinds)) == 1
            self._typecode = _TYPECODES.get(kinds[0], "") if is_even else ""
        if not self._typecode:
            return None
        return self._typecode, np.frombuffer(data, np.uint8).reshape(self.count, -1)

    def value(self, number: int) -> Any:
        """Decode one value. Raises ``CorruptionError``."""
        offsets, kinds, data = self._views or self._read()
        place = number - self.first
        try:
            kind = kinds[place]
            if kind == _STRING:
                return str(data[offsets[place] : offsets[place + 1] - 1], "utf-8", "surrogatepass")
            encoded = data[offsets[place] : offsets[place + 1]].tobytes()
            return decode_value(encoded) if kind == _ENCODED else array(_TYPECODES[kind], encoded)
        except (ValueError, LookupError) as error:
            raise self.block.malformed() from error


def _object_bytes(value: Any) -> int:
    """An estimate of the memory of a decoded value."""
    if type(value) in (str, array, bytes):
        return sys.getsizeof(value)
    if size := nested_bytes(value):
        return size
    if type(value) is list:
        return sys.getsizeof(value) + (len(value) * _object_bytes(value[-1]) if value else 0)
    if type(value) in (int, float, bool):
        return 32
    return _STRUCTURE_BYTES + (len(value.data) if isinstance(value, NumberVector) else 0)


class CacheShare:
    """A context manager that limits how many bytes one statement may add to the value caches."""

    __slots__ = ("_token", "left_bytes")

    def __init__(self, memory_bytes_max: int) -> None:
        self.left_bytes = memory_bytes_max // _STATEMENT_DIVISOR

    def __enter__(self) -> None:
        self._token = _share.set(_share.get() or self)  # a nested statement uses the outer one's

    def __exit__(self, *_: object) -> None:
        _share.reset(self._token)


_share: ContextVar[CacheShare | None] = ContextVar("cache_share", default=None)


class Cache(Protocol):
    """A cache that shares the limit of ``Decoded``."""

    cached_bytes: int

    def forget(self) -> None: ...


class Decoded:
    """The limit on the decoded-value caches of all heaps. The host program may set it."""

    def __init__(self) -> None:
        self.bytes_max = 128 * 1024 * 1024
        self._caches: WeakSet[Cache] = WeakSet()
        # An upper bound of the cached bytes: some caches may have been freed.
        self._cached_bytes_bound = 0
        self._refused_bytes = 0  # bytes decoded but not cached since the caches were last cleared
        # The value of ``_refused_bytes`` when ``_cached_bytes_bound`` was last recomputed.
        self._counted = 0
        self._lock = threading.Lock()

    @property
    def size_bytes(self) -> int:
        """An estimate of the memory that all caches hold."""
        with self._lock:
            return sum([cache.cached_bytes for cache in self._caches])

    def admits(self, cache: Cache, size_bytes: int, decoded_bytes: int) -> bool:
        """Try to reserve ``size_bytes`` for ``cache``, and return whether that succeeded.

        If the caches are full, ``decoded_bytes`` counts as refused. All caches are cleared once the
        refused bytes exceed twice the limit.
        """
        if (share := _share.get()) is not None:
            if share.left_bytes <= 0:
                return False
            fits = self._cached_bytes_bound + size_bytes <= self.bytes_max
            share.left_bytes -= size_bytes if fits else decoded_bytes
        with self._lock:
            if self._cached_bytes_bound + size_bytes <= self.bytes_max:
                if not cache.cached_bytes:
                    self._caches.add(cache)
                self._cached_bytes_bound += size_bytes
                cache.cached_bytes += size_bytes
                return True
            self._refused_bytes += decoded_bytes
            if self._refused_bytes - self._counted > self.bytes_max // 64:
                self._counted = self._refused_bytes
                self._cached_bytes_bound = sum([each.cached_bytes for each in self._caches])
            if self._refused_bytes <= 2 * self.bytes_max:
                return False
        self.clear()
        return False

    def clear(self) -> None:
        """Free all decoded values."""
        with self._lock:
            caches = list(self._caches)
            self._caches = WeakSet()
            self._cached_bytes_bound = self._refused_bytes = self._counted = 0
        for cache in caches:
            cache.forget()


DECODED = Decoded()


class _SlabCache(NamedTuple):
    """A cache of decoded values, allocated in *slabs* of consecutive heap numbers.

    Only the slabs in use have slots. A value's index in ``objects`` is its heap number plus the
    shift of its slab. The last shift and the last slot are sentinels for out-of-range numbers,
    and never have a value.
    """

    shifts: IntArray
    objects: ObjectArray
    known: BoolArray  # marks the slots of ``objects`` that are filled
    used: int  # the number of slots assigned to slabs

    def places(self, numbers: IntArray) -> IntArray:
        """Return each heap number's index in ``objects``; out of range if it has none."""
        places: IntArray = self.shifts.take(numbers >> _SLAB_BITS, mode="clip") + numbers
        return places

    def with_room(self, length: int) -> _SlabCache:
        """Return a copy whose arrays have ``length`` slots."""
        objects = np.empty(length, dtype=object)
        known = np.zeros(length, dtype=np.bool_)
        objects[: len(self.known)], known[: len(self.known)] = self.objects, self.known
        return _SlabCache(self.shifts, objects, known, self.used)

    def with_slabs(self, slabs: IntArray) -> _SlabCache:
        """Return a copy that also assigns slots to the sorted ``slabs`` (ranges of numbers).

        The arrays must already be large enough.
        """
        shifts = np.full(max(len(self.shifts), slabs.item(-1) + 2), _NO_SLOT)
        shifts[: len(self.shifts)] = self.shifts
        shifts[slabs] = self.used + ((np.arange(len(slabs)) - slabs) << _SLAB_BITS)
        return self._replace(shifts=shifts, used=self.used + (len(slabs) << _SLAB_BITS))


# The empty cache. Null has heap number 0, so its slab always occupies the first slots.
_ONLY_NULL = _SlabCache(
    np.array([0, _NO_SLOT]), np.full(2, None), np.array([True, False]), 1 << _SLAB_BITS
)
_bulk_cache_lock = threading.Lock()


class StoredValues(dict[int, Any]):
    """The values of a heap by number: the older ones in pages, the newest as objects.

    Like an array of objects, it can be indexed by one number, and has ``take`` for many. Values
    read one at a time are cached in the dictionary itself, so a hit needs no Python call. Values
    read in bulk are cached in ``_bulk_cache``. The value of a number never changes, so neither
    cache needs invalidation.
    """

    __slots__ = (
        "__weakref__",
        "_bulk_cache",
        "_bulk_misses",
        "_caches_single_reads",
        "_parts",
        "_reserved_bytes_left",
        "cached_bytes",
    )
    __hash__, __eq__ = object.__hash__, object.__eq__  # type: ignore[assignment]

    def __init__(self, pages: Sequence[ValuePage], newest: ObjectArray) -> None:
        self.set_pages(pages, newest)
        self.forget()

    def set_pages(self, pages: Sequence[ValuePage], newest: ObjectArray) -> None:
        """Set the pages of the older values, and the objects of all later values."""
        firsts = [page.first for page in pages]
        # (pages, first number of each page, first number after the pages, objects from there on).
        # They are one tuple so that readers in other threads see them change together.
        self._parts = pages, firsts, pages[-1].first + pages[-1].count, newest

    def set_newest(self, newest: ObjectArray) -> None:
        """Replace the array of the newest values by a longer one."""
        self._parts = (*self._parts[:3], newest)

    def forget(self) -> None:
        """Free the decoded values."""
        self._bulk_cache = _ONLY_NULL
        # ``_caches_single_reads`` says whether the last reservation for single reads was granted,
        # and ``_reserved_bytes_left`` how many of its bytes are left. ``_bulk_misses`` counts the
        # cache misses of ``take``.
        self._caches_single_reads = False
        self.cached_bytes = self._bulk_misses = self._reserved_bytes_left = 0
        self.clear()

    def __missing__(self, number: int) -> Any:
        """Decode a value that is not in the dictionary, and cache it there if there is room."""
        pages, firsts, first_newest, newest = self._parts
        if number >= first_newest:
            return newest[number - first_newest]
        if number <= 0:
            return None
        value = pages[bisect_right(firsts, number) - 1].value(number)
        size = _STRING_BYTES + len(value) if type(value) is str else _object_bytes(value)
        self._reserved_bytes_left = room = self._reserved_bytes_left - size - _ITEM_BYTES
        if room < 0:
            portion = _PORTION_BYTES - room
            self._reserved_bytes_left = _PORTION_BYTES
            self._caches_single_reads = DECODED.admits(self, portion, portion)
        if self._caches_single_reads:
            self[number] = value
        return value

    def take(self, numbers: IntArray) -> ObjectArray:
        """The values with these numbers, in a new array."""
        cache = self._bulk_cache
        cache_places = numbers if cache is _ONLY_NULL else cache.places(numbers)
        are_known = cache.known.take(cache_places, mode="clip")
        values: ObjectArray = cache.objects.take(cache_places, mode="clip")
        if np.count_nonzero(are_known) == len(numbers):
            return values
        rows = np.flatnonzero(~are_known)
        self._bulk_misses += len(rows)
        # ``_parts[2]`` is the number of values in pages. A few misses do not justify a cache for
        # them all.
        if len(rows) <= _FEW_VALUES and not self._justifies_cache(self._parts[2]):
            singles = map(self.__getitem__, numbers[rows].tolist())
            values[rows] = np.fromiter(singles, object, len(rows))
            return values
        wanted, places = _distinct_with_indexes(numbers[rows])
        decoded = self._decode_ascending(wanted)
        with _bulk_cache_lock:
            self._add_to_bulk_cache(wanted, decoded)
        values[rows] = decoded if places is None else decoded[places]
        return values

    def _justifies_cache(self, places: int) -> bool:
        """Whether enough values have been decoded to justify a cache with ``places`` slots."""
        return self._bulk_misses * _SLOTS_PER_DECODED >= places

    def _add_to_bulk_cache(self, numbers: IntArray, values: ObjectArray) -> None:
        """Cache ``values`` under their ascending heap ``numbers``, if there is room."""
        cache = self._bulk_cache
        sample = values[:: len(values) // 4 + 1].tolist()
        size = sum(map(_object_bytes, sample)) * len(values) // len(sample)
        # Find the slabs that have no slots yet, and grow the arrays if those do not fit.
        new_slabs = distinct(numbers[cache.places(numbers) >= _NO_SLOT] >> _SLAB_BITS)
        needed = length = cache.used + (len(new_slabs) << _SLAB_BITS) + 1
        if needed > len(cache.known):
            if not self._justifies_cache(needed):
                return
            length = max(needed, min(2 * len(cache.known), self._parts[2] * 9 // 8))
        added_slots = max(length - len(cache.known), 0)
        # A slot takes 9 bytes: a pointer in ``objects`` and a flag in ``known``.
        if not DECODED.admits(self, 9 * added_slots + size, size):
            return
        cache = cache.with_room(length) if added_slots else cache
        self._bulk_cache = cache = cache.with_slabs(new_slabs) if len(new_slabs) else cache
        places = cache.places(numbers)
        cache.objects[places] = values  # set before ``known``, for concurrent readers
        cache.known[places] = True

    def peek(self, numbers: IntArray) -> ObjectArray:
        """Read values as ``take`` does, without caching them."""
        wanted, places = _distinct_with_indexes(numbers)
        found = self._decode_ascending(wanted)
        return found if places is None else found[places]

    def _decode_ascending(self, numbers: IntArray) -> ObjectArray:
        """Decode the values with the sorted, distinct heap ``numbers``, bypassing the caches."""
        pages, firsts, first_newest, newest = self._parts
        listed = numbers.tolist()
        if listed and not 0 <= listed[0] <= listed[-1] < first_newest + len(newest):
            raise CorruptionError(
                "a property in the stored graph refers to a value that is not stored"
            )
        start = bisect_left(listed, 1)
        stop = bisect_left(listed, first_newest)
        decoded: list[Any] = [None] * start
        while start < stop:
            page = pages[bisect_right(firsts, listed[start]) - 1]
            end = bisect_left(listed, page.first + page.count, start)
            if end == start + 1:
                decoded.append(page.value(listed[start]))
            else:
                decoded += page.values(listed[start:end])
            start = end
        if stop < len(listed):
            decoded += newest[numbers[stop:] - first_newest].tolist()
        return np.fromiter(decoded, object, len(decoded))


def _distinct_with_indexes(numbers: IntArray) -> tuple[IntArray, IntArray | None]:
    """Return the sorted distinct numbers, and the index of each input number among them.

    The indexes are None if the input is already sorted and distinct.
    """
    if (numbers[1:] > numbers[:-1]).all():
        return numbers, None
    return np.unique(numbers, return_inverse=True)
