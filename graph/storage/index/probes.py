"""Looks up many keys (*probes*) in a range index at once.

They are sorted first. Each run, and each segment of a stored run, then gets only the slice that
lies between its first and last entry, and consecutive searches touch nearby memory, which suits the
CPU cache. So the cost of a lookup depends on its keys, not on the size of the index.

A *run* is a sorted array of index entries (``runs.py``), and an *entry* is an encoded key followed
by an entity's id. ``END`` is a byte above all others, so the entries with a key lie from ``key`` to
before ``key + END``. Keys and runs are grouped by length into *width classes*. ``probes_of``
prepares the keys, and ``Probes.found_in`` searches one run.
"""

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import numpy as np
import numpy.typing as npt

from rayft.graph.storage.index.runs import (
    ID_BYTES,
    ByteArray,
    IndexRun,
    Liveness,
    by_width_class,
    places_of,
    places_of_sorted,
    sorted_order,
)
from rayft.graph.storage.index.sort_keys import END, PLAIN_NUMBERS, plain_number_keys
from rayft.graph.values.arrays import spans
from rayft.graph.values.vector import BoolArray, IntArray

# A lookup of numeric keys converts the index entries in their range to integers, and searches
# those. With more entries per key than this, searching the raw bytes is faster.
_ENTRIES_A_PROBE_MAX = 128  # tuning only; tests vary it from 0 to 16
_NO_IDS: IntArray = np.empty(0, dtype=np.int64)
LookupKeys = Sequence[bytes | None] | ByteArray


class Probes(NamedTuple):
    """Sorted lookup keys of similar length, padded to the width of index entries.

    ``ends`` has ``key + END`` for each key, and ``rows`` the key's position in the input. If all
    keys are numbers from 0 to below 2^53, ``bits`` has their float64 bit patterns.
    """

    rows: IntArray
    keys: ByteArray
    ends: ByteArray
    bits: npt.NDArray[np.uint64] | None

    def taken(self, places: slice | BoolArray) -> Probes:
        """Select some of the keys."""
        bits = None if self.bits is None else self.bits[places]
        return Probes(self.rows[places], self.keys[places], self.ends[places], bits)

    def found_in(self, run: IndexRun, live: Liveness | None) -> Iterator[tuple[IntArray, IntArray]]:
        """Yield the live matches in ``run``, as parallel arrays of key positions and entity ids."""
        lasts = run.segment_lasts()
        # A key may continue in the next segment, or lie in the gap before it.
        stops = _counts(self.keys, lasts)
        starts = [bisect_right(self.ends, run.first), *_counts(self.ends, lasts[:-1])]
        for number, (start, stop) in enumerate(zip(starts, stops, strict=True)):
            if start < stop:
                segment, marks = run.segment(number, live)
                places, positions = self.taken(slice(start, stop))._positions_in(segment)
                if marks is not None:
                    kept = marks.at(positions)
                    places = places[kept]
                    positions = positions[kept]
                yield places + start, segment.owners[positions]

    def _positions_in(self, run: IndexRun) -> tuple[IntArray, IntArray]:
        """Return all matches in ``run``, as parallel arrays of key and entry positions.

        No key may be above the run's last entry.
        """
        # The run has consecutive integers, so a key's position is its distance from the first.
        if self.bits is not None and (least := _sequence_start(run)) >= 0:
            offsets = self.bits.view(np.float64) - least
            positions = offsets.astype(np.int64)
            places = np.flatnonzero((positions == offsets) & (positions >= 0))
            return places, positions[places]
        # Both sides have only numbers, which are compared faster as integers than as bytes.
        if self.bits is not None and _has_plain_numbers(run):
            low = run.position(self.keys.item(0))
            high = run.position(self.ends.item(-1))
            if high - low <= _ENTRIES_A_PROBE_MAX * len(self.bits):
                places, positions = _equal_integers(_bits_of(run, low, high), self.bits)
                return places, positions + low
        # The general case: a binary search of the bytes.
        entries = run.entries
        firsts = places_of_sorted(entries, self.keys)
        found = entries.take(firsts, mode="clip")
        # Check both bounds: a key truncated to this run's width may land on a smaller entry.
        places = np.flatnonzero((found < self.ends) & (found >= self.keys))
        firsts = firsts[places]
        ends = self.ends[places]
        # If no key has a second entry, the ends of the matches need no search.
        if not (entries.take(firsts + 1, mode="clip") < ends).any():
            return places, firsts
        counts = places_of(entries, ends) - firsts
        return places.repeat(counts), spans(firsts, counts)


def _counts(keys: ByteArray, bounds: Sequence[bytes]) -> list[int]:
    """For each bound, count the sorted ``keys`` that are less than or equal to it."""
    if len(bounds) < 2:
        return [bisect_right(keys, bound) for bound in bounds]
    # The bounds are index entries, and truncating them to the width of ``keys`` is safe. The keys
    # are padded with room for an id, so each comparison is decided within that width.
    return list(keys.searchsorted(np.array(bounds, keys.dtype), "right").tolist())


def _has_plain_numbers(run: IndexRun) -> bool:
    """Whether each key of the run is a single number from 0 to below 2^53."""
    low, high = PLAIN_NUMBERS
    return run.width == len(low) + ID_BYTES and low <= run.first and run.last < high


def _bits_of(run: IndexRun, start: int, stop: int) -> npt.NDArray[np.uint64]:
    """Return the float64 bits of a slice of numeric keys, as integers with the same order."""
    # Each entry has its float after a tag of one byte, in big-endian order.
    return np.ndarray(run.size, ">u8", run.entries, 1, (run.width,))[start:stop].astype(np.uint64)


def _sequence_start(run: IndexRun) -> int:
    """Return the run's first key if its keys are consecutive integers, otherwise -1.

    Most keys are serial numbers. Their position is known without a search, whose steps would each
    miss the processor's cache in a large index.
    """
    if run.sequence_start is None:
        found = -1
        if _has_plain_numbers(run):
            first, last = (
                _bits_of(run, n, n + 1).view(np.float64).item() for n in (0, run.size - 1)
            )
            if last - first == run.size - 1:
                numbers = _bits_of(run, 0, run.size).view(np.float64)
                found = int(first) if (numbers == int(first) + np.arange(run.size)).all() else -1
        run.sequence_start = found
    return run.sequence_start


def _equal_integers(
    held: npt.NDArray[np.uint64], wanted: npt.NDArray[np.uint64]
) -> tuple[IntArray, IntArray]:
    """Join two sorted arrays: return the indexes in ``wanted`` and ``held`` of all equal pairs."""
    if not len(held):
        return _NO_IDS, _NO_IDS
    firsts = held.searchsorted(wanted)
    places = np.flatnonzero(held.take(firsts, mode="clip") == wanted)
    firsts = firsts[places]
    if (held[1:] != held[:-1]).all():
        return places, firsts
    counts = held.searchsorted(wanted[places], "right") - firsts
    return places.repeat(counts), spans(firsts, counts)


def probes_of(keys: LookupKeys) -> Iterator[Probes]:
    """Group lookup keys by width class, and yield sorted ``Probes`` for each. Skips None keys."""
    filled = keys if isinstance(keys, np.ndarray) else list(filter(None, keys))
    rows = None if len(filled) == len(keys) else np.flatnonzero(list(map(bool, keys)))
    if len(filled):
        for _, places, array in by_width_class(filled, ID_BYTES):
            if (order := sorted_order(array)) is not None:
                places = places[order]
                array = array[order]
            yield Probes(places if rows is None else rows[places], array, _ends(array), None)


def probes_of_numbers(numbers: npt.NDArray[np.float64]) -> Probes:
    """Build sorted lookup keys from numbers in [0, 2^53), as ``plain_numbers`` returns them."""
    rows = np.arange(len(numbers))
    if (numbers[1:] < numbers[:-1]).any():
        rows = numbers.argsort()
        numbers = numbers[rows]
    keys = plain_number_keys(numbers, ID_BYTES)
    return Probes(rows, keys, _ends(keys), numbers.view(np.uint64))


def _ends(keys: ByteArray) -> ByteArray:
    """Return a copy of ``keys`` with ``END`` appended to each, in the space reserved for an id."""
    ends = keys.copy()
    cells = ends.view(np.uint8).reshape(len(keys), -1)
    # If all keys have the full length, ``END`` goes into the same column for each.
    if cells[:, -ID_BYTES - 1].all():
        cells[:, -ID_BYTES] = END[0]
    else:
        cells[np.arange(len(keys)), np.char.str_len(keys)] = END[0]
    return ends
