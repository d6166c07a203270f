"""Page tables: many ids are read from many blocks at once, and no block is copied.

NumPy gathers from one array only. A page table therefore treats the whole memory of the process as
one array (``Memory``), and has for each chunk the position of the chunk's array in it. The cell of
an id is then two ``take`` calls away, whether its chunk lies in some mapped file or in the heap.

NumPy cannot check such positions, so this file must. It keeps two rules:

* A table holds a reference to every array that it points at, and is never changed.
* A position is an entry of a table plus an offset that lies in that entry's array: the low bits of
  an id, or the offsets of a run. An id that no chunk has is led to an array of zeros. The offsets
  of a run are checked each time that they are read, since a file can rot after its verification.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from copy import copy
from functools import cache
from types import SimpleNamespace
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph.errors import CorruptionError
from rayft.graph.values.vector import IntArray

__all__ = ["CellPages", "ListPage", "ListPages"]

Array = npt.NDArray[Any]
Layers = tuple[Mapping[int, tuple[int, ...]], Sequence[Array]]  # edits by offset, and arrays

# NumPy takes no array at address 0.
_ORIGIN = 8
_ADDRESSES = 2**62
# The filter for edited ids has so many places for each edit, or more.
_FILTER_PLACES = 32
_NONE: IntArray = np.empty(0, dtype=np.int64)


class Memory:
    """The memory of the process as an array of one type, from which one can only ``take``.

    The array itself is kept out of reach: to print it would read addresses that are not mapped.
    """

    __slots__ = ("take",)

    def __init__(self, dtype: np.dtype[Any], origin: int = _ORIGIN) -> None:
        interface = {
            "version": 3,
            "data": (origin, True),
            "shape": (_ADDRESSES // dtype.itemsize,),
            "typestr": dtype.str,
        }
        self.take = np.asarray(SimpleNamespace(__array_interface__=interface)).take


_memory = cache(Memory)


def _position(array: Array) -> int:
    """The index of an array's first element in the ``Memory`` of its type."""
    address: int = array.__array_interface__["data"][0]
    assert address % array.itemsize == 0, "blocks are aligned"
    return (address - _ORIGIN) // array.itemsize


@cache
def _zeros(dtype: np.dtype[Any], length: int) -> Array:
    return np.zeros(length, dtype)


def _table(positions: Mapping[int, int], absent: int) -> IntArray:
    """A table whose index is a chunk's number plus one. Both of its ends are ``absent``."""
    table = np.full(max(positions, default=0) + 3, absent, dtype=np.int64)
    table[np.fromiter(positions, np.int64, len(positions)) + 1] = list(positions.values())
    return table


class _Exceptions:
    """Finds the few ids whose values are not where a page table points. ``ids`` ascend."""

    __slots__ = ("_filter", "_ids")

    def __init__(self, ids: IntArray) -> None:
        self._ids = ids
        self._filter = np.zeros(1 << (_FILTER_PLACES * len(ids)).bit_length(), dtype=np.bool_)
        self._filter[ids & (len(self._filter) - 1)] = True

    def among(self, ids: IntArray) -> tuple[IntArray, IntArray] | None:
        """The rows of ``ids`` that are exceptions, and their places among all exceptions."""
        if not len(self._ids):
            return None
        rows = self._filter.take(ids & (len(self._filter) - 1)).nonzero()[0]
        if not len(rows):
            return None
        suspects = ids.take(rows)
        places = self._ids.searchsorted(suspects)
        hits = self._ids.take(places, mode="clip") == suspects
        return rows[hits], places[hits]


class CellPages:
    """The cells of a chunked array, whose chunks have ``2 ** bits`` ids each."""

    __slots__ = ("_bits", "_edited", "_edits", "_fields", "_held")

    def __init__(self, dtypes: Sequence[Any], chunks: Mapping[int, Layers], bits: int) -> None:
        self._bits = bits
        self._held = [arrays for _, arrays in chunks.values()]
        self._fields = []
        for place, dtype in enumerate(map(np.dtype, dtypes)):
            fields = [arrays[place] for arrays in self._held]
            assert all(f.dtype == dtype and f.size == 1 << bits for f in fields)
            positions = dict(zip(chunks, map(_position, fields), strict=True))
            table = _table(positions, _position(_zeros(dtype, 1 << bits)))
            self._fields.append((_memory(dtype), table))
        ids: list[int] = []
        cells: list[tuple[int, ...]] = []
        for number, (edits, _) in chunks.items():
            if edits:
                ids += [(number << bits) + offset for offset in edits]
                cells += edits.values()
        edited = np.array(ids, dtype=np.int64)
        order = np.argsort(edited)
        self._edited = _Exceptions(edited[order])
        self._edits = np.array(cells, dtype=np.int64).reshape(-1, len(dtypes))[order].T

    def gather(self, ids: IntArray) -> tuple[Array, ...]:
        """Read the cells at ``ids`` into one new array for each field."""
        numbers = ids >> self._bits
        numbers += 1
        offsets = ids & ((1 << self._bits) - 1)
        out = []
        for memory, table in self._fields:
            positions = table.take(numbers, mode="clip")
            positions += offsets
            out.append(memory.take(positions))
        if (edited := self._edited.among(ids)) is not None:
            rows, places = edited
            for target, cells in zip(out, self._edits, strict=True):
                target[rows] = cells[places]
        return tuple(out)


_INTEGERS = _memory(np.dtype(np.int64))


def _check(starts: IntArray, stops: IntArray, limits: Any) -> None:
    """Raise ``CorruptionError`` unless each start is at most its stop, and that at most its limit.

    The numbers are compared without their signs, so a negative one is above any limit but -1.
    """
    ends = stops.view(np.uint64)
    wrong = starts.view(np.uint64) > ends
    wrong |= ends > limits.view(np.uint64)
    if np.count_nonzero(wrong):
        raise CorruptionError("a block of the stored graph has changed since it was verified")


class ListPage:
    """Where the adjacency lists of one group of nodes lie.

    An entry is a relationship and then a neighbour. A node's entries are those from ``starts`` to
    before ``stops``, counted from the position ``first``. ``parts`` has the arrays of relationships
    and neighbours that they lie in, each with the number of its first entry. If ``stops`` lies in a
    mapped file, none of them may be above ``limit``, which is -1 otherwise.

    ``exceptions`` has a few nodes for which all that is out of date, the lengths of their lists,
    and their entries.
    """

    __slots__ = ("exceptions", "first", "limit", "longest", "parts", "positions", "starts", "stops")

    def __init__(
        self,
        starts: IntArray,
        stops: IntArray,
        first: int,
        parts: list[tuple[int, IntArray]],
        limit: int = -1,
    ) -> None:
        self.starts, self.stops, self.first, self.parts = starts, stops, first, parts
        self.limit = limit
        self.positions = _position(starts), _position(stops), first
        self.longest = int((stops - starts).max())
        self.exceptions: tuple[list[int], list[int], IntArray] | None = None

    @staticmethod
    def of_run(offsets: IntArray, relationships: IntArray) -> ListPage:
        """The lists of a stored run, whose ``relationships`` are every second number of a block."""
        pairs = relationships.base
        assert isinstance(pairs, np.ndarray) and len(pairs) == 2 * len(relationships)
        parts = [(0, pairs)]
        return ListPage(offsets[:-1], offsets[1:], _position(pairs), parts, len(relationships))

    def with_exceptions(
        self, nodes: IntArray, counts: IntArray, lists: tuple[IntArray, IntArray]
    ) -> ListPage:
        """The same as ``with_lists`` for a few nodes, but this page's arrays are not copied."""
        page, pairs = copy(self), np.empty(2 * len(lists[0]), dtype=np.int64)
        pairs[0::2], pairs[1::2] = lists
        page.exceptions = nodes.tolist(), counts.tolist(), pairs
        page.longest = max(self.longest, *page.exceptions[1])
        return page

    @staticmethod
    def with_lists(
        stored: ListPage | None,
        size: int,
        nodes: IntArray,
        counts: IntArray,
        lists: tuple[IntArray, IntArray],
    ) -> ListPage:
        """A page of ``size`` nodes in which ``nodes`` have new lists of ``counts`` entries.

        ``lists`` has their relationships and their neighbours, end to end.
        """
        room = np.empty(2 * len(lists[0]) + 2, dtype=np.int64)
        first = _position(room) if stored is None else stored.first
        odd = (_position(room) - first) % 2
        pairs = room[odd : odd + 2 * len(lists[0])]
        pairs[0::2], pairs[1::2] = lists
        shift = (_position(room) + odd - first) // 2
        if stored is None:
            starts, stops = np.zeros(size, dtype=np.int64), np.zeros(size, dtype=np.int64)
        else:
            starts, stops = stored.starts.copy(), stored.stops.copy()
            _check(starts, stops, np.int64(stored.limit))
        stops[nodes] = ends = np.cumsum(counts) + shift
        starts[nodes] = ends - counts
        return ListPage(starts, stops, first, [(shift, pairs), *(stored.parts if stored else ())])

    def list_of(self, node: int) -> tuple[IntArray, IntArray]:
        """Views of the relationships and neighbours of one node."""
        if self.exceptions is not None and node in self.exceptions[0]:
            nodes, counts, pairs = self.exceptions
            place = nodes.index(node)
            entries = pairs[2 * sum(counts[:place]) : 2 * sum(counts[: place + 1])]
            return entries[0::2], entries[1::2]
        start, stop = self.starts.item(node), self.stops.item(node)
        for shift, pairs in self.parts:
            if 0 <= 2 * (start - shift) < len(pairs):
                entries = pairs[2 * (start - shift) : 2 * (stop - shift)]
                return entries[0::2], entries[1::2]
        return self.starts[:0], self.starts[:0]


class ListPages:
    """The adjacency lists of all nodes, whose groups have ``2 ** bits`` nodes each."""

    step = 2  # from one entry to the next
    relationships = _INTEGERS
    neighbours = Memory(np.dtype(np.int64), _ORIGIN + 8)

    __slots__ = ("_bits", "_excepted", "_exceptions", "_held", "_limits", "_tables", "longest")

    def __init__(self, pages: Mapping[int, ListPage], bits: int) -> None:
        self._bits = bits
        self._held = list(pages.values())
        assert all(len(page.starts) == len(page.stops) == 1 << bits for page in self._held)
        nothing = _position(_zeros(np.dtype(np.int64), 1 << bits))
        self._tables = [
            _table({number: page.positions[place] for number, page in pages.items()}, nothing)
            for place in range(3)
        ]
        self._limits = _table({number: page.limit for number, page in pages.items()}, 0)
        self.longest = max([page.longest for page in self._held], default=0)
        ids: list[int] = []
        lengths: list[int] = []
        lists = [_NONE]
        for number in sorted(pages):
            if (exceptions := pages[number].exceptions) is not None:
                ids += [(number << bits) + node for node in exceptions[0]]
                lengths += exceptions[1]
                lists.append(exceptions[2])
        pairs, counts = np.concatenate(lists), np.array(lengths, dtype=np.int64)
        self._excepted = _Exceptions(np.array(ids, dtype=np.int64))
        self._exceptions = _position(pairs) + 2 * (np.cumsum(counts) - counts), counts, pairs

    def of(self, ids: IntArray) -> tuple[IntArray, IntArray]:
        """The position of each node's first entry, and the number of its entries.

        Raises ``CorruptionError`` if they would lead out of a block.
        """
        numbers = ids >> self._bits
        numbers += 1
        offsets = ids & ((1 << self._bits) - 1)
        of_starts, of_stops, firsts = self._tables
        starts = _INTEGERS.take(of_starts.take(numbers, mode="clip") + offsets)
        counts = _INTEGERS.take(of_stops.take(numbers, mode="clip") + offsets)
        _check(starts, counts, self._limits.take(numbers, mode="clip"))
        counts -= starts
        starts += starts
        starts += firsts.take(numbers, mode="clip")
        if (excepted := self._excepted.among(ids)) is not None:
            rows, places = excepted
            starts[rows], counts[rows] = self._exceptions[0][places], self._exceptions[1][places]
        return starts, counts
