"""Looks up many keys (*probes*) in a range index at once.

They are sorted first. Each run, and each segment of a stored run, then gets only the slice that
lies between its first and last entry, and consecutive searches touch nearby memory, which suits the
CPU cache. So the cost of a lookup depends on its keys, not on the size of the index.

A *run* is a sorted array of index entries (``runs.py``), and an *entry* is an encoded key followed
by an entity's id. ``END`` is a byte above all others, so the entries with a key lie from ``key`` to
before ``key + END``. Keys and runs are grouped by length into *width classes*. ``probes_of``
prepares the keys, and ``Probes.found_in`` searches one run.

For example, ``UNWIND $rows AS row MATCH (u:User {id: row.id})`` with the ids 30, 10 and 20 gives
probes with the keys of 10, 20 and 30, and the ``rows`` ``[1, 2, 0]``.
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
_ENTRIES_PER_PROBE_MAX = 128  # tuning only; tests vary it from 0 to 16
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

    def taken(self, key_indexes: slice | BoolArray) -> Probes:
        """Select some of the keys."""
        bits = None if self.bits is None else self.bits[key_indexes]
        return Probes(self.rows[key_indexes], self.keys[key_indexes], self.ends[key_indexes], bits)

    def found_in(self, run: IndexRun, live: Liveness | None) -> Iterator[tuple[IntArray, IntArray]]:
        """Yield the live matches in ``run``, as parallel arrays of key positions and entity ids."""
        lasts = run.segment_lasts()
        # A key may continue in the next segment, or lie in the gap before it.
        stops = _count_up_to(self.keys, lasts)
        starts = [bisect_right(self.ends, run.first), *_count_up_to(self.ends, lasts[:-1])]
        for number, (start, stop) in enumerate(zip(starts, stops, strict=True)):
            if start < stop:
                segment, segment_liveness = run.segment(number, live)
                key_indexes, positions = self.taken(slice(start, stop))._positions_in(segment)
                if segment_liveness is not None:
                    kept = segment_liveness.at(positions)
                    key_indexes = key_indexes[kept]
                    positions = positions[kept]
                yield key_indexes + start, segment.owners[positions]

    def _positions_in(self, run: IndexRun) -> tuple[IntArray, IntArray]:
        """Return all matches in ``run``, as parallel arrays of key and entry positions.

        No key may be above the run's last entry.
        """
        # The run has consecutive integers, so a key's position is its distance from the first.
        if self.bits is not None and (first_key := _sequence_start(run)) >= 0:
            offsets = self.bits.view(np.float64) - first_key
            positions = offsets.astype(np.int64)
            key_indexes = np.flatnonzero((positions == offsets) & (positions >= 0))
            return key_indexes, positions[key_indexes]
        # Both sides have only numbers, which are compared faster as integers than as bytes.
        if self.bits is not None and _has_plain_numbers(run):
            low = run.position(self.keys.item(0))
            high = run.position(self.ends.item(-1))
            if high - low <= _ENTRIES_PER_PROBE_MAX * len(self.bits):
                key_indexes, positions = _join_sorted_integers(
                    _float_bits_of(run, low, high), self.bits
                )
                return key_indexes, positions + low
        # The general case: a binary search of the bytes.
        entries = run.entries
        first_matches = places_of_sorted(entries, self.keys)
        entry_at_match = entries.take(first_matches, mode="clip")
        # Check both bounds: a key truncated to this run's width may land on a smaller entry.
        key_indexes = np.flatnonzero((entry_at_match < self.ends) & (entry_at_match >= self.keys))
        first_matches = first_matches[key_indexes]
        ends = self.ends[key_indexes]
        # If no key has a second entry, the ends of the matches need no search.
        if not (entries.take(first_matches + 1, mode="clip") < ends).any():
            return key_indexes, first_matches
        counts = places_of(entries, ends) - first_matches
        return key_indexes.repeat(counts), spans(first_matches, counts)


def _count_up_to(keys: ByteArray, bounds: Sequence[bytes]) -> list[int]:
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


def _float_bits_of(run: IndexRun, start: int, stop: int) -> npt.NDArray[np.uint64]:
    """Return the float64 bits of a slice of numeric keys, as integers with the same order."""
    # Each entry has its float after a tag of one byte, in big-endian order.
    return np.ndarray(run.size, ">u8", run.entries, 1, (run.width,))[start:stop].astype(np.uint64)


def _sequence_start(run: IndexRun) -> int:
    """Return the run's first key if its keys are consecutive integers, otherwise -1.

    Most keys are serial numbers. Their position is known without a search, whose steps would each
    miss the processor's cache in a large index.
    """
    if run.sequence_start is None:
        start = -1
        if _has_plain_numbers(run):
            first, last = (
                _float_bits_of(run, n, n + 1).view(np.float64).item() for n in (0, run.size - 1)
            )
            if last - first == run.size - 1:
                numbers = _float_bits_of(run, 0, run.size).view(np.float64)
                start = int(first) if (numbers == int(first) + np.arange(run.size)).all() else -1
        run.sequence_start = start
    return run.sequence_start


def _join_sorted_integers(
    in_run: npt.NDArray[np.uint64], wanted: npt.NDArray[np.uint64]
) -> tuple[IntArray, IntArray]:
    """Return the indexes of all equal pairs in the sorted arrays ``wanted`` and ``in_run``."""
    if not len(in_run):
        return _NO_IDS, _NO_IDS
    first_matches = in_run.searchsorted(wanted)
    wanted_indexes = np.flatnonzero(in_run.take(first_matches, mode="clip") == wanted)
    first_matches = first_matches[wanted_indexes]
    if (in_run[1:] != in_run[:-1]).all():
        return wanted_indexes, first_matches
    counts = in_run.searchsorted(wanted[wanted_indexes], "right") - first_matches
    return wanted_indexes.repeat(counts), spans(first_matches, counts)


def probes_of(keys: LookupKeys) -> Iterator[Probes]:
    """Group lookup keys by width class, and yield sorted ``Probes`` for each. Skips None keys."""
    present_keys = keys if isinstance(keys, np.ndarray) else list(filter(None, keys))
    rows = None if len(present_keys) == len(keys) else np.flatnonzero(list(map(bool, keys)))
    if len(present_keys):
        for _, places, array in by_width_class(present_keys, ID_BYTES):
            if (order := sorted_order(array)) is not None:
                places = places[order]
                array = array[order]
            yield Probes(
                places if rows is None else rows[places], array, _with_end_byte(array), None
            )


def probes_of_numbers(numbers: npt.NDArray[np.float64]) -> Probes:
    """Build sorted lookup keys from numbers in [0, 2^53), as ``plain_numbers`` returns them."""
    rows = np.arange(len(numbers))
    if (numbers[1:] < numbers[:-1]).any():
        rows = numbers.argsort()
        numbers = numbers[rows]
    keys = plain_number_keys(numbers, ID_BYTES)
    return Probes(rows, keys, _with_end_byte(keys), numbers.view(np.uint64))


def _with_end_byte(keys: ByteArray) -> ByteArray:
    """Return a copy of ``keys`` with ``END`` appended to each, in the space reserved for an id."""
    ends = keys.copy()
    cells = ends.view(np.uint8).reshape(len(keys), -1)
    # If all keys have the full length, ``END`` goes into the same column for each.
    if cells[:, -ID_BYTES - 1].all():
        cells[:, -ID_BYTES] = END[0]
    else:
        cells[np.arange(len(keys)), np.char.str_len(keys)] = END[0]
    return ends
