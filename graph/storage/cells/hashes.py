"""Finds the heap number of a string by its hash, so that a heap stores each string only once.

An entry has the CRC-32 of a string in its upper half, and the string's number in the lower. A run
has the entries of a range of numbers, in blocks of 65,536. A string that is found by its hash is
compared with the one that is asked for.

Strings that no run covers are looked up in dictionaries. These are the last few strings in the
stored pages, and all strings added since. So a heap with few strings has no run at all. The
pages that are held in memory have runs in memory.

A *heap* is the append-only store of a column's strings, which cells refer to by number
(``heap.py``). That number is also called the string's *code*, and 0 stands for null. An entry is
the 64-bit integer ``crc32(text) << 32 | number``, and a *run* is a sorted array of entries. So a
binary search for ``crc32(text) << 32`` finds the first candidate.

``StoredCodes`` is the entry point: a heap with encoded pages uses it in place of a dictionary from
strings to numbers. For example, ``codes.get("Ada")`` hashes the string, finds the entry with number
17 in a run, checks that value 17 is "Ada", and returns 17.
"""

from bisect import bisect_left
from collections.abc import Sequence
from functools import cache
from typing import Any

import numpy as np
import numpy.typing as npt
from zlib_ng.zlib_ng import crc32

from rayft.graph.storage.base.blocks import Block, Extent, held_block
from rayft.graph.storage.base.byte_strings import Bytes, ByteStrings, padded_rows
from rayft.graph.storage.base.layers import Layers
from rayft.graph.storage.base.merge_ratios import is_merged
from rayft.graph.storage.cells.held_pages import PageValues
from rayft.graph.storage.cells.stored_values import STRING_KIND, StoredValues
from rayft.graph.values.arrow_texts import from_buffers, taken
from rayft.graph.values.vector import IntArray

Entries = npt.NDArray[np.uint64]
NO_ENTRIES: Entries = np.zeros(0, np.uint64)

BLOCK_ENTRIES = 65_536  # tuning only; tests vary it from 2 to 16
_NUMBER_MASK = 2**32 - 1
# Up to this many strings, single lookups are faster than a batch.
_FEW_STRINGS = 16  # tuning only; tests vary it from 0 to 4
# From so many strings on, those of up to ``_SHORT_BYTES`` are hashed together, a word at a time.
_HASHED_TOGETHER_MIN = 512  # tuning only; tests vary it from 1 to 16
_SHORT_BYTES = 96


def _string_hash(text: str) -> int:
    return crc32(text.encode("utf-8", "surrogatepass"))


def _string_hashes(texts: Sequence[str]) -> Entries:
    """Return each string's hash in the upper 32 bits, which is a lower bound of its entry."""
    try:
        hashes = np.fromiter(map(crc32, map(str.encode, texts)), np.uint64, len(texts))
    except UnicodeEncodeError:
        hashes = np.fromiter(map(_string_hash, texts), np.uint64, len(texts))
    return hashes << np.uint64(32)


def entries_of(values: list[Any], first: int) -> Entries:
    """Return unsorted hash entries for the strings in ``values``, numbered from ``first`` on."""
    assert first + len(values) <= _NUMBER_MASK
    numbers = np.arange(first, first + len(values), dtype=np.uint64)
    if set(map(type, values)) != {str}:
        rows = [row for row, value in enumerate(values) if type(value) is str]
        values = [values[row] for row in rows]
        numbers = numbers[rows]
    return _string_hashes(values) | numbers


@cache
def _crc_tables() -> tuple[npt.NDArray[np.uint32], ...]:
    """Return lookup tables for a vectorized CRC-32.

    They have what each lower and each upper half of a word adds to a CRC, and the CRCs of zeros.
    """
    zeros = np.array([crc32(bytes(size)) for size in range(_SHORT_BYTES + 1)], np.uint32)
    words = [(byte << 8 * place).to_bytes(4, "little") for place in range(4) for byte in range(256)]
    of_bytes = (np.array(list(map(crc32, words)), np.uint32) ^ zeros[4]).reshape(2, 2, 256)
    return *(np.bitwise_xor.outer(second, first).ravel() for first, second in of_bytes), zeros


def utf8_hashes(data: Bytes, starts: IntArray, stops: IntArray) -> Entries:
    """Like ``_string_hashes``, for the strings ``data[starts[i]:stops[i]]``.

    A CRC is linear: it is that of as many zeros, plus a part that leading zeros do not change.
    """
    sizes = stops - starts
    # Long strings, and all strings of a small batch, are hashed one by one at the end.
    singles = np.flatnonzero((sizes > _SHORT_BYTES) | (len(sizes) < _HASHED_TOGETHER_MIN))
    hashes = np.zeros(len(sizes), "<u4")
    if len(singles) < len(sizes):
        lower, upper, zeros = _crc_tables()
        sizes[singles] = 0
        width = (int(sizes.max(initial=1)) + 3) // 4 * 4
        # Each string is padded with leading zeros to ``width``. Each round of the loop feeds four
        # bytes of all strings into their CRCs. ``halves`` views the CRCs as 16-bit table indexes.
        halves = hashes.view("<u2")
        for words in padded_rows(data, stops, sizes, width, are_ends=True).view("<u4").T:
            hashes ^= words
            np.bitwise_xor(lower.take(halves[::2]), upper.take(halves[1::2]), out=hashes)
        hashes ^= zeros.take(sizes)
    view = data.data
    spans = zip(starts[singles].tolist(), stops[singles].tolist(), strict=True)
    hashes[singles] = [crc32(view[start:stop]) for start, stop in spans]
    return hashes.astype(np.uint64) << np.uint64(32)


def page_entries(values: PageValues, first: int) -> Entries:
    """Like ``entries_of``, for encoded values."""
    assert first + len(values) <= _NUMBER_MASK
    rows = np.flatnonzero(values.kinds == STRING_KIND)
    offsets = values.strings.offsets
    hashes = utf8_hashes(values.strings.data, offsets[rows], offsets[rows + 1] - 1)
    return hashes | (first + rows).astype(np.uint64)


class HashRun:
    """A sorted run of (hash, heap number) entries, for the strings in ``range(start, stop)``.

    ``lasts`` has the hash of the last entry of each block.
    """

    __slots__ = ("__weakref__", "_views", "blocks", "lasts", "start", "stop")

    def __init__(self, start: int, stop: int, blocks: list[Block], lasts: list[int]) -> None:
        self.start = start
        self.stop = stop
        self.blocks = blocks
        self.lasts = lasts
        self._views: list[tuple[memoryview, Extent | None] | None] = [None] * len(blocks)

    def leave_old_places(self) -> None:
        """Drop the cached views of blocks that have moved to another location."""
        for block_number, (cached, block) in enumerate(zip(self._views, self.blocks, strict=True)):
            if cached is not None and cached[1] is not block.extent:
                self._views[block_number] = None

    def view(self, block_number: int) -> memoryview:
        """The entries of one block."""
        cached = self._views[block_number]
        if cached is None:
            block = self.blocks[block_number]
            extent = block.extent
            data = block.read()
            if not data or len(data) % 8:
                raise block.malformed()
            cached = self._views[block_number] = data.cast("Q"), extent
        return cached[0]

    def entries(self) -> list[Entries]:
        """The entries of each block."""
        return [
            np.frombuffer(self.view(block_number), np.uint64)
            for block_number in range(len(self.blocks))
        ]

    def numbers(self, string_hash: int) -> list[int]:
        """Return the heap numbers of the strings whose hash is ``string_hash``."""
        matches: list[int] = []
        for block_number in range(bisect_left(self.lasts, string_hash), len(self.lasts)):
            entries = self.view(block_number)
            for position in range(bisect_left(entries, string_hash << 32), len(entries)):
                if entries[position] >> 32 != string_hash:
                    return matches
                matches.append(entries[position] & _NUMBER_MASK)
        return matches

    def next_entries(self, lower_bounds: Entries) -> Entries:
        """For each of the sorted ``lower_bounds``, return the first entry not below it, or 0."""
        matches = np.zeros(len(lower_bounds), dtype=np.uint64)
        ends = lower_bounds.searchsorted(np.array(self.lasts, np.uint64) << np.uint64(32), "right")
        start = 0
        for block_number, stop in enumerate(ends.tolist()):
            if start < stop:
                entries = np.frombuffer(self.view(block_number), np.uint64)
                matches[start:stop] = entries.take(
                    entries.searchsorted(lower_bounds[start:stop]), mode="clip"
                )
            start = stop
        return matches


def with_held_run(
    runs: tuple[HashRun, ...], start: int, stop: int, entries: Entries
) -> tuple[HashRun, ...]:
    """Add a run in memory for ``range(start, stop)``, and merge it with those not much larger."""
    parts = [np.sort(entries)]
    while runs and is_merged(start - runs[-1].start, stop - start):
        parts += runs[-1].entries()
        start = runs[-1].start
        runs = runs[:-1]
    merged = np.concatenate(parts)
    if not len(merged):
        return (*runs, HashRun(start, stop, [], []))
    merged.sort(kind="stable")  # this kind only merges the sorted parts
    return (*runs, HashRun(start, stop, [held_block(merged.tobytes())], [merged.item(-1) >> 32]))


class StoredCodes:
    """Maps the strings of a stored heap to their numbers. One thread may add while others read.

    ``unhashed`` is the range of numbers that are stored in pages, but not covered by a hash run.
    """

    __slots__ = ("_added", "_runs", "_unhashed", "_unhashed_codes", "_values", "add", "add_many")

    def __init__(self, runs: Sequence[HashRun], values: StoredValues, unhashed: range) -> None:
        self._runs = runs
        self._values = values
        self._unhashed = unhashed
        self._unhashed_codes: dict[str | None, int] | None = None
        self._added: Layers[str | None, int] = Layers()
        self._added.add(None, 0)
        self.add, self.add_many = self._added.add, self._added.add_many

    def _read_unhashed(self) -> dict[str | None, int]:
        """Decode the stored strings that no run covers, and cache their numbers."""
        numbers = self._unhashed
        values = self._values.peek(np.arange(numbers.start, numbers.stop)).tolist()
        pairs = zip(values, numbers, strict=True)
        codes: dict[str | None, int] = {text: code for text, code in pairs if type(text) is str}
        codes[None] = 0
        self._unhashed_codes = codes
        return codes

    def get(self, text: str | None) -> int | None:
        """Return the heap number of a string, or None if the heap does not have it."""
        code = (self._unhashed_codes or self._read_unhashed()).get(text) or self._added.get(text)
        return (
            self._find_in_runs(text) if code is None and text is not None and self._runs else code
        )

    def _find_in_runs(self, text: str) -> int | None:
        """Look up one string in the runs, comparing it with each string that has its hash."""
        hashed = _string_hash(text)
        for run in self._runs:
            for number in run.numbers(hashed):
                if self._values[number] == text:
                    return number
        return None

    def get_many(self, texts: Sequence[Any]) -> list[int | None]:
        """Look up many strings, with None for each one that is absent."""
        if len(texts) <= _FEW_STRINGS:
            return list(map(self.get, texts))
        # Look in three places: the stored strings without a run, the added strings, and the runs.
        numbers = list(map((self._unhashed_codes or self._read_unhashed()).get, texts))
        if None in numbers and len(self._added) > 1:
            added = self._added.get_many(texts)
            numbers = [
                stored_code or added_code
                for stored_code, added_code in zip(numbers, added, strict=True)
            ]
        if None in numbers and self._runs:
            missing_count = numbers.count(None)
            rows: Sequence[int] = range(missing_count)
            if missing_count < len(numbers):
                rows = [row for row, code in enumerate(numbers) if code is None]
                texts = [texts[row] for row in rows]
            distinct_texts = list(dict.fromkeys(texts))
            if codes := {
                distinct_texts[place]: code
                for place, code in self._find_many_in_runs(distinct_texts)
            }:
                for row, code in zip(rows, map(codes.get, texts), strict=True):
                    numbers[row] = code
        return numbers

    def _find_many_in_runs(self, texts: Sequence[str]) -> list[tuple[int, int | None]]:
        """Return (row, heap number) for each string whose hash occurs in a run.

        The number is None if the hash belongs only to other strings.
        """
        numbers = self._candidate_numbers(_string_hashes(texts))
        rows = np.flatnonzero(numbers).tolist()
        found = self._confirm_candidates([texts[row] for row in rows], numbers[rows])
        return list(zip(rows, found, strict=True))

    def find_encoded(self, utf8: ByteStrings, hashes: Entries) -> IntArray:
        """Look up strings by their UTF-8, in the runs alone. An absent one gets the number 0."""
        numbers = self._candidate_numbers(hashes)
        if len(rows := np.flatnonzero(numbers)):
            texts = taken(from_buffers(utf8.offsets, utf8.data), rows).to_pylist()
            numbers[rows] = [
                number or 0 for number in self._confirm_candidates(texts, numbers[rows])
            ]
        return numbers

    def _candidate_numbers(self, lower_bounds: Entries) -> IntArray:
        """For each hash, return the heap number of a string that has it, or 0."""
        order = np.argsort(lower_bounds)
        lower_bounds = lower_bounds[order]
        numbers = np.zeros(len(lower_bounds), dtype=np.int64)
        for run in self._runs:
            # If the hashes are equal, XOR cancels the upper half and leaves the heap number.
            differences = run.next_entries(lower_bounds) ^ lower_bounds
            hits = np.flatnonzero((differences <= _NUMBER_MASK) & (differences > 0))
            numbers[order[hits]] = differences[hits]
        return numbers

    def _confirm_candidates(self, texts: list[str], numbers: IntArray) -> list[int | None]:
        """Check that each candidate number holds its text. After a collision, search again."""
        stored = self._values.peek(numbers).tolist()
        candidates = zip(texts, stored, numbers.tolist(), strict=True)
        return [
            number if text == other else self._find_in_runs(text)
            for text, other, number in candidates
        ]
