"""Hashes of cells and rows, by which a refresh compares its input with the graph.

Values have the same 64-bit hash if they would be stored identically, whatever kind of vector holds
them: 1 differs from 1.0, and NaN equals NaN. The hashes are seeded anew in each process.
"""

import secrets
from collections.abc import Iterable
from operator import length_hint
from typing import Any, Final

import numpy as np

from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.base.value_codec import encode_value
from rayft.graph.storage.cells.temporal_cells import encoded_cells
from rayft.graph.values.vector import BoolArray, IntArray, Kind, Vector

_SEEDS: Final = {kind: secrets.randbits(63) for kind in Kind}
_FACTORS: Final = [np.uint64(secrets.randbits(64) | 1) for _ in range(2)]
_HALF: Final = np.uint64(32)
_NULL: Final = hash(None)


def cell_hashes(vector: Vector) -> IntArray:
    """The hash of each value of a property column."""
    if vector.kind is Kind.STRING:
        # Python hashes a string's internal bytes, which are the same for "an" and for U+6E61.
        # Mixing in the length tells them apart.
        texts, count = vector.data.tolist(), len(vector)
        lengths = np.fromiter(map(length_hint, texts), np.int64, count)  # 0 for None
        return np.fromiter(map(hash, texts), np.int64, count) ^ lengths
    if vector.typed:
        bits = vector.data.view(np.int64) if vector.kind is Kind.FLOAT else vector.data
        hashes: IntArray = bits.astype(np.int64, copy=False) ^ _SEEDS[vector.kind]
        return hashes if vector.valid is None else np.where(vector.valid, hashes, _NULL)
    hashes, rows = np.full(len(vector), _NULL, np.int64), np.flatnonzero(~vector.null_mask())
    filled = vector.take(rows)
    # Dates and times are hashed in encoded form, without creating a Python object for each.
    if encoded := encoded_cells(filled):
        records = np.frombuffer(encoded, f"V{len(encoded) // len(rows)}").tolist()
        hashes[rows] = np.fromiter(map(hash, records), np.int64) ^ _SEEDS[Kind.OBJECT]
    else:
        hashes[rows] = np.fromiter(map(_value_hash, filled.to_list()), np.int64)
    return hashes


def _value_hash(value: Any) -> int:
    if type(value) in (bool, int, float, str):
        return int(cell_hashes(Vector.constant(value, 1))[0])
    return hash(bytes(encode_value(value))) ^ _SEEDS[Kind.OBJECT]


def row_hashes(columns: Iterable[IntArray], count: int) -> IntArray:
    """Combine columns of ids, or of the hashes of cells, into one hash for each row."""
    hashes = np.zeros(count, np.uint64)
    for column in columns:
        hashes += column.view(np.uint64)
        for factor in _FACTORS:
            hashes ^= hashes >> _HALF
            hashes *= factor
    return hashes.view(np.int64)


class RowIndex:
    """Finds stored rows by hash. Each matches only once, so duplicate rows are preserved."""

    def __init__(self, hashes: IntArray) -> None:
        self._places = np.argsort(hashes)
        self._hashes = hashes[self._places]
        # The number of matched rows in each run of equal hashes, stored at the run's first index.
        self._used = np.zeros(len(hashes), np.int64)
        # Keep rows with equal hashes in their stored order, so that the oldest are matched and
        # kept.
        repeats = np.flatnonzero(self._hashes[1:] == self._hashes[:-1])
        tied = distinct(np.append(repeats, repeats + 1))
        places = self._places[tied]
        self._places[tied] = places[np.lexsort((places, self._hashes[tied]))]

    def claim(self, hashes: IntArray, claimed: BoolArray) -> IntArray:
        """Match each hash to a stored row that is not yet ``claimed``, and claim that row.

        Returns the index of the stored row for each hash, or -1 if there is none.
        """
        found, last = np.full(len(hashes), -1, np.int64), len(self._hashes) - 1
        rows = np.argsort(hashes)
        if not np.diff(hashes[rows]).all():
            rows = np.argsort(hashes, kind="stable")
        while len(rows) and last >= 0:
            wanted, numbers = hashes[rows], np.arange(len(rows))
            firsts = np.minimum(self._hashes.searchsorted(wanted), last)
            is_first = np.concatenate(([True], wanted[1:] != wanted[:-1]))
            at = firsts + self._used[firsts] + numbers - np.maximum.accumulate(numbers * is_first)
            hits = (at <= last) & (self._hashes.take(at, mode="clip") == wanted)
            rows, places = rows[hits], self._places[at[hits]]
            np.add.at(self._used, firsts[hits], 1)
            is_free = ~claimed[places]  # a table with other columns may have claimed the row
            found[rows[is_free]], claimed[places] = places[is_free], True
            rows = rows[~is_free]
        return found
