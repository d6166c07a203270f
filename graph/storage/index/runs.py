"""Sorted runs: the arrays that hold the entries of a range index.

An *entry* is a key (``sort_keys.py``) followed by the id of the node or relationship that has it.
So all entries differ, none is the beginning of another, and equal keys are in the order of their
ids. A run holds entries in one array of fixed width, padded with zeros, and their ids in a
second. Both are plain buffers that are never written to. Only entries of like length share a run
(``width_class``), so one long string does not widen a million short ones.

A removed entry stays in its array and is marked in a ``Liveness``, which finds the next live entry
without looking at the dead ones between.

Single entries are found without NumPy, whose calls cost more and release the interpreter lock: by
bisecting a list of every 16th entry, and then searching the block of 16.

For example, node 7 with ``age`` 30 has the entry ``sort_key(30) + (2 * 7 + 1).to_bytes(8)``. In the
code, ``owner`` is the id of an entity, a *probe* is a byte string that is searched for, and the
*fences* are the list of every 16th entry. ``END`` is a byte above all others, so the entries with a
key lie from ``key`` to before ``key + END``.
"""

import struct
from bisect import bisect_left
from collections.abc import Iterator, Sequence
from itertools import chain, takewhile
from operator import add
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph.storage.index.sort_keys import END
from rayft.graph.values.vector import BoolArray, IntArray

ByteArray = npt.NDArray[np.bytes_]
ManyKeys = Sequence[bytes] | ByteArray  # an array is one of ``key_array``

ID_BYTES = 8
_pack_id = struct.Struct(">Q").pack
_BLOCK_BITS = 4
_BLOCK_ENTRIES = 1 << _BLOCK_BITS
# All entries of up to ``2 ** _NARROW_BITS`` bytes form one width class, and can share a run. Above
# that size, each doubling of the length is another class.
_NARROW_BITS = 6
# A ``Liveness`` page has ``2 ** _PAGE_BITS`` marks. A removal copies one page and the page list.
_PAGE_BITS = 12  # tuning only; tests vary it from 2 to 4
# The number of liveness marks that can be copied in the time of looking up one.
_MARK_COST = 2_048  # tuning only; tests vary it from 1 to 16
# The batch size, in entries, for comparing adjacent entries to find duplicate keys.
_COMPARED_ENTRIES = 65_536  # tuning only; tests vary it from 2 to 16
# A search converts the entries to integers if it has this many probes, and one for so many entries.
_INTEGER_PROBES_MIN = 256  # tuning only; tests vary it from 1 to 4
_ENTRIES_PER_PROBE_MAX = 64


def entry_of(key: bytes, owner: int) -> bytes:
    """Append an id to a key. It is stored as ``2 * id + 1``, so no entry ends in a zero byte."""
    return key + _pack_id(2 * owner + 1)


def entries_of(keys: Sequence[bytes], owners: IntArray) -> list[bytes]:
    """Build index entries in bulk, by appending each id in ``owners`` to its key."""
    ids = (2 * owners + 1).astype(">u8").view("S8").tolist()
    return list(map(add, keys, ids))


def id_of(entry: bytes) -> int:
    """Extract the entity id from an index entry, which must not be padded."""
    return int.from_bytes(entry[-ID_BYTES:]) >> 1


def width_class(length: int) -> int:
    """The width class of an entry's ``length``. Entries of one class may share a run."""
    return max((length - 1).bit_length(), _NARROW_BITS)


def by_width_class(items: ManyKeys, more: int = 0) -> Iterator[tuple[int, IntArray, ByteArray]]:
    """Group ``items`` by width class, and yield each class with its row numbers and items.

    ``more`` is the number of extra bytes to reserve in each item, to complete it as an entry.
    """
    longest = more + (items.itemsize if isinstance(items, np.ndarray) else max(map(len, items)))
    if longest <= 1 << _NARROW_BITS:
        yield _NARROW_BITS, np.arange(len(items)), np.array(items, dtype=f"S{longest}")
        return
    classes: dict[int, list[int]] = {}
    for row, item in enumerate(items):
        classes.setdefault(width_class(len(item) + more), []).append(row)
    for number, rows in classes.items():
        selected = [items[row] for row in rows]
        yield number, np.array(rows), np.array(selected, dtype=f"S{max(map(len, selected)) + more}")


class Liveness:
    """Immutable flags that say which entries of an index run are live, that is, not removed.

    ``pages`` have one byte for each entry; ``occupied`` has one for each page, which is 0 if all
    its entries are dead.
    """

    __slots__ = ("count", "occupied", "pages")

    def __init__(self, pages: Sequence[bytes | bytearray], occupied: bytes, count: int) -> None:
        self.pages = pages
        self.occupied = occupied
        self.count = count

    @staticmethod
    def full(count: int) -> Liveness:
        """Create the liveness flags for ``count`` entries that are all live."""
        whole, rest = divmod(count, 1 << _PAGE_BITS)
        pages = (b"\1" * (1 << _PAGE_BITS),) * whole + ((b"\1" * rest,) if rest else ())
        return Liveness(pages, b"\1" * len(pages), count)

    def has(self, position: int) -> bool:
        return self.pages[position >> _PAGE_BITS][position & ((1 << _PAGE_BITS) - 1)] == 1

    def at(self, positions: IntArray) -> BoolArray:
        """Whether each of ``positions`` is live."""
        if len(positions) * _MARK_COST < self.count:
            return np.array(list(map(self.has, positions.tolist())), dtype=np.bool_)
        return np.frombuffer(b"".join(self.pages), dtype=np.bool_)[positions]

    def between(self, start: int, stop: int) -> BoolArray:
        """Whether each position from ``start`` to before ``stop`` is live."""
        first = start >> _PAGE_BITS
        marks = b"".join(self.pages[first : (stop >> _PAGE_BITS) + 1])
        return np.frombuffer(marks, np.bool_, stop - start, start - (first << _PAGE_BITS))

    def spans(self, start: int, stop: int) -> Iterator[range]:
        """Yield the ranges of live positions within ``range(start, stop)``, in ascending order."""
        while start < stop:
            # Skip to the next page with a live entry, and then yield each stretch of ones in it.
            number = self.occupied.find(1, start >> _PAGE_BITS)
            if number < 0:
                return
            page = self.pages[number]
            base = number << _PAGE_BITS
            end = max(min(stop - base, len(page)), 0)
            first = page.find(1, max(start - base, 0), end)
            while first >= 0:
                last = page.find(0, first, end)
                yield range(base + first, base + (end if last < 0 else last))
                first = -1 if last < 0 else page.find(1, last, end)
            start = base + (1 << _PAGE_BITS)

    def spans_backward(self, start: int, stop: int) -> Iterator[range]:
        """Yield the ranges of live positions within ``range(start, stop)``, in descending order."""
        while start < stop:
            number = self.occupied.rfind(1, 0, ((stop - 1) >> _PAGE_BITS) + 1)
            if number < 0:
                return
            page = self.pages[number]
            base = number << _PAGE_BITS
            begin = max(start - base, 0)
            last = page.rfind(1, begin, stop - base)
            while last >= 0:
                first = page.rfind(0, begin, last)
                yield range(base + last, base + (begin - 1 if first < 0 else first), -1)
                last = -1 if first < 0 else page.rfind(1, begin, first)
            stop = base

    def part(self, start: int, stop: int) -> Liveness:
        """Slice the liveness marks from ``start`` to ``stop``, keeping whole pages.

        ``start`` must be at a page boundary.
        """
        first = start >> _PAGE_BITS
        last = (stop >> _PAGE_BITS) + 1
        return Liveness(self.pages[first:last], self.occupied[first:last], stop - start)

    @staticmethod
    def of(marks: BoolArray) -> Liveness:
        """Create the liveness flags from a Boolean array, in which true means live."""
        full = b"\1" * (1 << _PAGE_BITS)
        starts = range(0, len(marks), len(full))
        pages = [marks[start : start + len(full)].tobytes() for start in starts]
        pages = [full if page == full else page for page in pages]
        return Liveness(pages, bytes([1 in page for page in pages]), int(np.count_nonzero(marks)))

    def without_one(self, position: int) -> Liveness:
        """Return a copy in which one live entry is marked as dead."""
        number, offset = divmod(position, 1 << _PAGE_BITS)
        pages = list(self.pages)
        occupied = self.occupied
        pages[number] = changed = bytearray(pages[number])
        changed[offset] = 0
        if 1 not in changed:
            occupied = occupied[:number] + b"\0" + occupied[number + 1 :]
        return Liveness(pages, occupied, self.count - 1)

    def without(self, positions: IntArray) -> Liveness:
        """Return a copy in which some distinct live entries are marked as dead."""
        pages = list(self.pages)
        occupied = bytearray(self.occupied)
        positions = np.sort(positions)
        cuts = np.flatnonzero(np.diff(positions >> _PAGE_BITS)) + 1
        for selected in np.split(positions, cuts):
            number = selected.item(0) >> _PAGE_BITS
            marks = np.frombuffer(pages[number], dtype=np.bool_).copy()
            marks[selected - (number << _PAGE_BITS)] = False
            pages[number] = marks.tobytes()
            occupied[number] = 1 in pages[number]
        return Liveness(pages, bytes(occupied), self.count - len(positions))


class IndexRun:
    """A sorted, immutable, non-empty array of index entries of one width class.

    Methods that take a ``Liveness`` leave out what it marks as dead; None stands for all live.
    ``stored`` is the same run in blocks, once it has been written (``stored/index_runs.py``).
    """

    __slots__ = (
        "__weakref__",
        "_bytes",
        "_fences",
        "_ids",
        "_unpack_block",
        "_unpack_last",
        "entries",
        "first",
        "last",
        "owners",
        "sequence_start",
        "size",
        "stored",
        "width",
        "width_class",
    )

    def __init__(self, entries: ByteArray, owners: IntArray) -> None:
        self.entries = entries
        self.owners = owners
        self.stored: Any = None
        self.sequence_start: int | None = None  # a cache for ``probes.py``
        self.size = len(entries)
        self.width = entries.dtype.itemsize
        self.width_class = width_class(self.width)
        self.first: bytes = entries.item(0)
        self.last: bytes = entries.item(-1)
        self._bytes = entries.view(np.uint8).data
        self._ids = owners.data
        # The last entry of each full block.
        self._fences: list[bytes] = entries[_BLOCK_ENTRIES - 1 :: _BLOCK_ENTRIES].tolist()
        form = f"{self.width}s"
        self._unpack_block = struct.Struct(form * _BLOCK_ENTRIES).unpack_from
        self._unpack_last = struct.Struct(form * (self.size % _BLOCK_ENTRIES)).unpack_from

    @property
    def memory_bytes(self) -> int:
        return self.size * (self.width + 8) + len(self._fences) * (self.width + 48)

    def may_be_merged(self, other: IndexRun) -> bool:
        """Whether there is enough memory to build the merged run of this one and ``other``."""
        return True

    def extended(self, other: IndexRun) -> IndexRun | None:
        """Append ``other`` to this run if the result can reuse its blocks; else return None."""
        return None

    # single entries

    def entry(self, position: int) -> bytes:
        """The entry at a position, without padding."""
        entry: bytes = self.entries.item(position)
        return entry

    def position(self, bound: bytes) -> int:
        """How many entries are less than ``bound``."""
        if bound <= self.first:
            return 0
        if bound > self.last:
            return self.size
        number = bisect_left(self._fences, bound)
        unpack = self._unpack_block if number < len(self._fences) else self._unpack_last
        start = number << _BLOCK_BITS
        return start + bisect_left(unpack(self._bytes, start * self.width), bound)

    def position_of(self, entry: bytes) -> int | None:
        """The position of an entry in the run, whether live or dead; None if it is absent."""
        width = self.width
        start = bisect_left(self._fences, entry) << _BLOCK_BITS
        block = self._bytes[start * width : (start + _BLOCK_ENTRIES) * width].tobytes()
        offset = _find_aligned(block, entry, width)
        return None if offset < 0 else start + offset // width

    def ids_with(self, key: bytes, live: Liveness | None) -> list[int]:
        """The ids of the entries that begin with ``key``."""
        width = self.width
        start = bisect_left(self._fences, key) << _BLOCK_BITS
        # Read one entry beyond the block, to see whether its last key continues.
        block = self._bytes[start * width : (start + _BLOCK_ENTRIES + 1) * width].tobytes()
        offset = block.find(key)
        # The key's bytes were found in the middle of an entry, which is no match.
        if offset > 0 and offset % width:
            offset = _find_aligned(block, key, width)
        if offset < 0:
            return []
        start += offset // width
        # The next entry has another key, so there is exactly one match.
        if not block.startswith(key, offset + width):
            return [self._ids[start]] if live is None or live.has(start) else []
        stop = self.position(key + END)
        if live is None:
            return self._ids[start:stop].tolist()
        found: list[int] = []
        for span in live.spans(start, stop):
            found += self._ids[span.start : span.stop].tolist()
        return found

    def walk(
        self, start: int, stop: int, live: Liveness | None, descending: bool
    ) -> Iterator[tuple[bytes, int]]:
        """Yield each padded entry from ``start`` to before ``stop``, with its id."""
        spans: Any
        if live is None:
            spans = (range(stop - 1, start - 1, -1) if descending else range(start, stop),)
        else:
            spans = live.spans_backward(start, stop) if descending else live.spans(start, stop)
        data = self._bytes
        ids = self._ids
        width = self.width
        for position in chain.from_iterable(spans):
            offset = position * width
            yield data[offset : offset + width].tobytes(), ids[position]

    # many entries

    def between(self, start: int, stop: int, live: Liveness | None) -> tuple[ByteArray, IntArray]:
        """Return the live entries in ``range(start, stop)``, and their entity ids."""
        entries = self.entries[start:stop]
        owners = self.owners[start:stop]
        if live is None:
            return entries, owners
        kept = live.between(start, stop)
        return entries[kept], owners[kept]

    def positions_of(self, entries: ByteArray, live: Liveness | None) -> IntArray:
        """Look up ``entries`` in this run, and return the positions of the live matches."""
        places = np.minimum(places_of(self.entries, entries), self.size - 1)
        positions: IntArray = places[self.entries[places] == entries]
        return positions if live is None else positions[live.at(positions)]

    def segment_lasts(self) -> Sequence[bytes]:
        """The last entry of each segment. An in-memory run is a single segment."""
        return (self.last,)

    def segment(self, number: int, live: Liveness | None) -> tuple[IndexRun, Liveness | None]:
        """Return a segment as a run of its own, with the matching slice of ``live``."""
        return self, live

    def repeated_keys(self) -> Iterator[bytes]:
        """Yield each key that several entries of the run have."""
        last_key = b""
        for start in range(0, self.size, _COMPARED_ENTRIES):
            entries = self.entries[start : start + _COMPARED_ENTRIES + 1]
            cells = entries.view(np.uint8).reshape(len(entries), -1)
            # The length of the common prefix of neighbours. Their keys are equal if it reaches the
            # id.
            common_prefix_lengths = (cells[1:] != cells[:-1]).argmax(axis=1)
            for row in np.flatnonzero(
                common_prefix_lengths >= np.char.str_len(entries[1:]) - ID_BYTES
            ).tolist():
                if (key := entries.item(row)[:-ID_BYTES]) != last_key:
                    yield (last_key := key)

    def merged(self, live: Liveness | None, other: IndexRun) -> IndexRun:
        """Merge this run's live entries and all of ``other`` into a new run."""
        if other.first > self.last:  # no overlap, as with serial keys, so just concatenate
            segments = (self.segment(number, live) for number in range(len(self.segment_lasts())))
            parts = [run.between(0, run.size, marks) for run, marks in (*segments, (other, None))]
            return IndexRun(*map(np.concatenate, zip(*parts, strict=True)))
        entries, owners = self.between(0, self.size, live)
        added, added_owners = other.between(0, other.size, None)
        size = len(entries) + other.size
        # An added entry comes after the smaller entries of both runs. The old ones fill the rest.
        added_positions = places_of_sorted(entries, added) + np.arange(other.size)
        is_old = np.ones(size, dtype=np.bool_)
        is_old[added_positions] = False
        all_entries = np.empty(size, dtype=f"S{max(self.width, other.width)}")
        all_entries[is_old] = entries
        all_entries[added_positions] = added
        all_owners = np.empty(size, dtype=np.int64)
        all_owners[is_old] = owners
        all_owners[added_positions] = added_owners
        return IndexRun(all_entries, all_owners)


def _find_aligned(block: bytes, begin: bytes, width: int) -> int:
    """Return the byte offset of the first entry in ``block`` with the prefix ``begin``, or -1."""
    offset = block.find(begin)
    while offset > 0 and offset % width:  # a match inside an entry
        offset = block.find(begin, offset + width - offset % width)
    return offset


def places_of(entries: ByteArray, probes: ByteArray) -> IntArray:
    """For each probe, count the ``entries`` that are less than it.

    If the arrays differ in width, NumPy would copy both to the greater width. This function
    truncates the wider one instead. That is safe because no entry is a prefix of another.
    """
    if width_class(entries.dtype.itemsize) > width_class(probes.dtype.itemsize):
        entries = entries.astype(probes.dtype)
    places: IntArray = entries.searchsorted(probes.astype(entries.dtype, copy=False))
    return places


def places_of_sorted(entries: ByteArray, probes: ByteArray) -> IntArray:
    """Like ``places_of``, for ascending probes.

    The eight bytes after the prefix that all share are searched as integers, which is several times
    as fast. Only the probes that these leave undecided are searched as strings.
    """
    is_dense = 0 < len(entries) <= _ENTRIES_PER_PROBE_MAX * len(probes)
    if len(probes) < _INTEGER_PROBES_MIN or not is_dense:
        return places_of(entries, probes)
    # Both arrays are sorted, so a prefix of their first and last items is a prefix of all.
    columns_of_extremes = zip(
        *[one.item(end) for one in (entries, probes) for end in (0, -1)], strict=False
    )
    prefix_length = len(list(takewhile(lambda column: len(set(column)) == 1, columns_of_extremes)))
    start = min(prefix_length, entries.itemsize - 8, probes.itemsize - 8)
    entry_words, probe_words = (_eight_bytes_as_integers(one, start) for one in (entries, probes))
    places = entry_words.searchsorted(probe_words)
    ties = np.flatnonzero(entry_words.take(places, mode="clip") == probe_words)
    ties = ties[entries.take(places.take(ties)) < probes.take(ties)]
    places[ties] = places_of(entries, probes.take(ties))
    return places


def _eight_bytes_as_integers(items: ByteArray, start: int) -> npt.NDArray[np.uint64]:
    """Eight bytes of each item from ``start`` on, as integers with the same order."""
    return np.ndarray(len(items), ">u8", items, start, items.strides).astype(np.uint64)


def sorted_order(items: ByteArray) -> IntArray | None:
    """Return the permutation that sorts ``items``, or None if they are sorted already."""
    if (items[1:] >= items[:-1]).all():
        return None
    order = _order_by_first_difference(items)
    # A stable sort is fast on nearly sorted input.
    exact: IntArray = order[np.argsort(items[order], kind="stable")]
    return exact


def _order_by_first_difference(items: ByteArray) -> IntArray:
    """Sort ``items`` roughly, by the first eight bytes in which they differ; return the order."""
    cells = items.view(np.uint8).reshape(len(items), -1)
    first = int((cells != cells[0]).any(axis=0).argmax())
    numbers = _eight_bytes_as_integers(items, min(first, items.itemsize - 8))
    return np.arange(len(items)) if (numbers[1:] >= numbers[:-1]).all() else np.argsort(numbers)


def sorted_runs(keys: ManyKeys, owners: IntArray) -> Iterator[IndexRun]:
    """Sort unordered keys and their ids into index runs, one for each width class."""
    for _, rows, array in by_width_class(keys, ID_BYTES):
        ids = owners[rows]
        _append_in_place(array, (2 * ids + 1).astype(">u8").view(np.uint8).reshape(-1, ID_BYTES))
        if (order := sorted_order(array)) is not None:
            array = array[order]
            ids = ids[order]
        yield IndexRun(array, ids)


def _append_in_place(keys: ByteArray, suffixes: npt.NDArray[np.uint8]) -> None:
    """Append a row of bytes to each key, in place. The array has room for them."""
    cells = keys.view(np.uint8).reshape(len(keys), -1)
    length = suffixes.shape[1]
    if cells[:, -length - 1].all():  # all keys are equally long, as those of numbers are
        cells[:, -length:] = suffixes
    else:
        places = np.char.str_len(keys)[:, None] + np.arange(length)
        np.put_along_axis(cells, places, suffixes, axis=1)


def merged_ids(parts: list[tuple[ByteArray, IntArray]]) -> IntArray:
    """Merge sorted parts of (entries, ids), and return the ids in entry order."""
    if len(parts) == 1:
        return parts[0][1]
    parts = sorted(parts, key=lambda part: len(part[1]))
    ids = np.empty(sum([len(owners) for _, owners in parts]), dtype=np.int64)
    is_unfilled = np.ones(len(ids), dtype=np.bool_)
    # An entry's position is the number of smaller entries in all parts. The largest part is not
    # searched for: it fills the positions that are left.
    for entries, owners in parts[:-1]:
        positions = np.arange(len(owners))
        for other_entries, _ in parts:
            if other_entries is not entries:
                positions += places_of(other_entries, entries)
        ids[positions] = owners
        is_unfilled[positions] = False
    ids[is_unfilled] = parts[-1][1]
    return ids
