"""Maps the ids in an import's files to the ids of nodes in the graph.

The number of ids is unbounded, so a table that outgrows its share of the memory becomes a mapped
file. A smaller one does not, because the system would write its scattered changes to the disk again
and again. It is a hash table with open addressing. A slot has three 64-bit integers: two for the
id's 128-bit fingerprint, and one for the node's sequence number in the import. An array maps
sequence numbers to graph ids.

The fingerprint of a non-negative integer is its value, whether it comes as a number or as text.
That of another id consists of two 64-bit hashes, so collisions are negligible.
"""

import math
import os
import secrets
import tempfile
from typing import Any, Final

import numpy as np
import numpy.typing as npt

from rayft.actors.platform.process_memory import machine_bytes
from rayft.frames.text_cells import in_utf8
from rayft.frames.text_hashes import fingerprints
from rayft.graph.values.vector import BoolArray, IntArray
from rayft.transfer.entity_batches import KEY_SEPARATOR, Keys
from rayft.transfer.sources.spool_directory import spool_directory

# The placeholder for the id of a node that does not exist, or was rejected.
NOWHERE: Final = -1
_FIRST_SIZE: Final = 1 << 16
_SMALL_SIZE: Final = 1 << 20  # below it, memory matters less than moving all ids again
_MEMORY_PARTS: Final = 16  # the table may take the available memory divided by this
_FACTORS: Final = np.array([secrets.randbits(64) | 1 for _ in range(2)], np.uint64)
_NUMBER: Final = 0  # the second half of an integer's fingerprint
_DIGITS_MAX: Final = 19  # the longest numbers that always fit in 64 bits
# Marks a free slot, since a new table is filled with zeros. Node numbers are therefore stored plus
# one.
_FREE: Final = 0


class IdTable:
    """A hash table from file ids to node ids."""

    def __init__(self) -> None:
        self._rows = _zeros(_FIRST_SIZE, 3)
        self._count = 0  # the number of keys
        self._ids = _zeros(_FIRST_SIZE)
        self.known = 0  # the number of nodes whose graph ids are recorded

    def add(self, keys: Keys, first: int) -> BoolArray:
        """Insert file ids, numbering new ones from ``first``. Returns a mask of the new ones."""
        names = _names(keys)
        self._make_room(len(names))
        places, fresh = self._enter(names)
        self._rows[places[fresh], 2] = np.arange(first + 1, first + 1 + np.count_nonzero(fresh))
        self._count += int(np.count_nonzero(fresh))
        return fresh

    def find(self, keys: Keys) -> IntArray:
        """Look up the node id for each of a file's ids; ``NOWHERE`` for unknown ones."""
        return self.ids(self.numbers(keys))

    def numbers(self, keys: Keys) -> IntArray:
        """Look up the sequence number for each of a file's ids; ``NOWHERE`` for unknown ones."""
        if not self._count:
            return np.full(len(keys.values), NOWHERE, np.int64)
        names = _names(keys)
        mask = len(self._rows) - 1
        places = _places(names, len(self._rows))
        numbers = np.empty(len(names), np.int64)
        left = np.arange(len(names))
        while len(left):
            held = self._rows.take(places, axis=0)
            numbers[left] = held[:, 2]  # a later probe replaces the number of another id
            more = np.flatnonzero(~_equal(held, names) & (held[:, 2] != _FREE))
            left = left.take(more)
            names = names.take(more, axis=0)
            places = (places.take(more) + 1) & mask
        return numbers - 1

    def add_graph_ids(self, ids: IntArray) -> None:
        """Record the graph's ids for the next nodes; ``NOWHERE`` for those that were refused."""
        stop = self.known + len(ids)
        if stop > len(self._ids):
            grown = _zeros(2 * stop)
            grown[: self.known] = self._ids[: self.known]
            self._ids = grown
        self._ids[self.known : stop] = ids
        self.known = stop

    def ids(self, numbers: IntArray) -> IntArray:
        """The graph's ids of the nodes with these sequence numbers."""
        return np.where(numbers < 0, NOWHERE, self._ids.take(numbers, mode="clip"))

    def _enter(self, names: npt.NDArray[np.int64]) -> tuple[IntArray, BoolArray]:
        """Insert fingerprints. Returns the slot of each one, and a mask of those that are new."""
        rows = self._rows
        numbers = rows[:, 2]
        places = _places(names, len(rows))
        fresh = np.zeros(len(names), np.bool_)
        left = np.arange(len(names))
        while len(left):
            slots = places.take(left)
            # If several keys compete for a slot, the first one wins, because it is written last.
            free = np.flatnonzero(numbers[slots] == _FREE)[::-1]
            numbers[slots[free]] = free + 1
            won = free[numbers[slots[free]] == free + 1]
            for half in range(2):
                rows[:, half][slots[won]] = names[:, half][won]
            fresh[left[won]] = True
            more = np.flatnonzero(~_equal(rows.take(slots, axis=0), names))
            left = left.take(more)
            names = names.take(more, axis=0)
            places[left] = (slots.take(more) + 1) & (len(rows) - 1)
        return places, fresh

    def _make_room(self, count: int) -> None:
        """Grow the table so that a third of it stays free after ``count`` more ids."""
        size = len(self._rows)
        while 3 * (self._count + count) > 2 * size:
            size *= 4 if size < _SMALL_SIZE else 2
        if size == len(self._rows):
            return
        old = self._rows
        self._rows = _zeros(size, 3)
        for start in range(0, len(old), _FIRST_SIZE):
            some: Any = old[start : start + _FIRST_SIZE]
            some = some.compress(some[:, 2] != _FREE, axis=0)
            places, _ = self._enter(some[:, :2])
            self._rows[places, 2] = some[:, 2]


def _zeros(*shape: int) -> npt.NDArray[np.int64]:
    """Allocate an array in memory if it is small enough, and else in a file without a name."""
    if 8 * math.prod(shape) <= _available_bytes() // _MEMORY_PARTS:
        return np.zeros(shape, np.int64)
    with tempfile.TemporaryFile(prefix="rayft-import-", dir=spool_directory()) as file:
        if hasattr(os, "posix_fallocate"):  # otherwise, a full disk would kill the process
            os.posix_fallocate(file.fileno(), 0, 8 * math.prod(shape))
        return np.asarray(np.memmap(file, np.int64, "w+", shape=shape))


def _available_bytes() -> int:
    """The memory that this process may use; 0 on Windows, where only the client runs."""
    try:
        import resource
    except ImportError:
        return 0
    limit = resource.getrlimit(resource.RLIMIT_DATA)[0]
    return machine_bytes() if limit == resource.RLIM_INFINITY else min(machine_bytes(), limit)


def _equal(rows: npt.NDArray[np.int64], names: npt.NDArray[np.int64]) -> BoolArray:
    same: BoolArray = (rows[:, 0] == names[:, 0]) & (rows[:, 1] == names[:, 1])
    return same


def _places(names: npt.NDArray[np.int64], size: int) -> IntArray:
    """The first slot to probe for each id, in a table of ``size`` slots."""
    halves = names.view(np.uint64)
    mixed = halves[:, 0] * _FACTORS[0] + halves[:, 1] * _FACTORS[1]
    # A product alone would put evenly spaced ids into long clusters, for some of the factors.
    mixed ^= mixed >> np.uint64(32)
    mixed *= _FACTORS[0]
    places: IntArray = (mixed >> np.uint64(65 - size.bit_length())).view(np.int64)
    return places


def _names(keys: Keys) -> npt.NDArray[np.int64]:
    """The 128-bit fingerprint of each id, by which the table stores it."""
    if keys.is_joined:
        keys = Keys(keys.space, [text.replace(KEY_SEPARATOR, "") for text in keys.texts()])
    values = keys.values
    found = np.empty((len(values), 2), np.int64)
    if isinstance(values, np.ndarray) and len(values) and values.min() >= 0:
        found[:, 0] = values
        found[:, 1] = _NUMBER
    else:
        _name_texts(keys, found)
    for half in range(2):
        found[:, half] ^= hash((keys.space, half))
    return found


def _name_texts(keys: Keys, found: npt.NDArray[np.int64]) -> None:
    """Fill ``found`` with the fingerprints of the ids' texts."""
    offsets, data = in_utf8(keys.texts())
    found[:, 0], found[:, 1] = fingerprints(offsets, data, 2)
    padded = np.append(data, np.zeros(_DIGITS_MAX, np.uint8))
    rows, numbers = _numbers(padded, offsets[:-1], np.diff(offsets))
    found[rows, 0] = numbers
    found[rows, 1] = _NUMBER


def _numbers(
    data: npt.NDArray[np.uint8], starts: IntArray, lengths: IntArray
) -> tuple[IntArray, IntArray]:
    """Find the texts that spell a non-negative integer as ``str`` does. Returns rows and values."""
    firsts = data.take(starts) - np.uint8(ord("0"))
    rows = np.flatnonzero(
        (firsts <= 9) & (lengths <= _DIGITS_MAX) & np.where(firsts > 0, lengths > 0, lengths == 1)
    )
    starts = starts[rows]
    lengths = lengths[rows]
    numbers = np.zeros(len(rows), np.uint64)
    are_numbers = np.ones(len(rows), np.bool_)
    for place in range(lengths.max(initial=0)):
        digits = data[place:].take(starts) - np.uint8(ord("0"))
        has_digit = lengths > place
        are_numbers &= (digits <= 9) | ~has_digit
        np.copyto(numbers, numbers * np.uint64(10) + digits, where=has_digit)
    return rows[are_numbers], numbers[are_numbers].view(np.int64)
