"""Assigns dense codes (0, 1, 2 ...) to 64-bit integers, in order of first appearance.

A few integers are kept in a dictionary. With many, each has a *slot* in an array of codes. If the
integers lie close together, the slot is the integer minus a base. Otherwise the array is a hash
table with open addressing. All rows of a chunk probe the table together, so no Python code runs per
row.

For example, ``assign([70, 5, 70, 9])`` returns ``[0, 1, 0, 2]``.
"""

from collections.abc import Callable
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph.values.vector import IntArray

# For a chunk with fewer rows, building an array costs more than using the dictionary.
_TABLE_ROWS_MIN = 256  # tuning only; tests vary it from 1 to 16
# Integers index the table directly if their span is below the largest of: a fixed minimum, an
# allowance per row seen (with a cap), and an allowance per distinct integer.
_SPAN_MIN = 1 << 14  # tuning only; tests vary it from 1 to 16
_SPAN_PER_ROW = 128  # tuning only; tests vary it from 0 to 4
_SPAN_BY_ROWS_MAX = 1 << 22
_SPAN_PER_INTEGER = 8  # tuning only; tests vary it from 1 to 4
# A new table is filled in batches of this size, which keeps temporary arrays small.
_MOVED_AT_ONCE = 65_536  # tuning only; tests vary it from 1 to 16
# Marks an empty slot of a hash table. If this integer itself occurs as a key, it gets a reserved
# last slot, which probing never reaches.
_EMPTY = -(2**63)
# The constants of SplitMix64 (Steele, Lea and Flood 2014).
_FIRST_FACTOR = np.uint64(0xBF58476D1CE4E5B9)
_SECOND_FACTOR = np.uint64(0x94D049BB133111EB)


class Counter:
    """Counts the codes assigned by several tables that share one sequence of codes.

    The tables refer to this object instead of their owner, because a reference cycle would keep
    them in memory after the query.
    """

    __slots__ = ("count",)

    def __init__(self) -> None:
        self.count = 0


class Codes(dict[Any, int]):
    """A dictionary that gives unknown keys the next code of its counter."""

    __slots__ = ("counter",)

    def __init__(self, counter: Counter) -> None:
        self.counter = counter

    def __missing__(self, key: Any) -> int:
        code = self.counter.count
        self.counter.count = code + 1
        self[key] = code
        return code

    def assign(self, keys: list[Any]) -> IntArray:
        return np.fromiter(map(self.__getitem__, keys), np.int64, len(keys))


class IntegerCodes:
    """Gives each new integer the next code of a counter."""

    __slots__ = ("_base", "_few", "_high", "_keys", "_low", "_rows", "_singly", "_size", "_table")

    def __init__(self, counter: Counter) -> None:
        self._few = Codes(counter)  # maps integers to codes while ``_table`` is None
        self._table: npt.NDArray[np.int32] | None = None  # per slot: the code + 1, or 0 if empty
        self._keys: IntArray | None = None  # the integer in each slot; None unless hashing is used
        # ``_base`` is the integer of slot 0 if there is no hashing. ``_low`` and ``_high`` bound
        # the integers in the table, ``_size`` counts them, and ``_rows`` counts all rows seen.
        self._base = self._low = self._high = self._rows = self._size = 0
        # Set once ``code`` was called. From then on only the dictionary is used.
        self._singly = False

    def code(self, value: int) -> int:
        """The code of one integer. This permanently switches from the array to the dictionary."""
        if not self._singly:
            self._singly = True
            if self._table is not None:
                self._few.update(zip(*(each.tolist() for each in self.entries()), strict=True))
                self._table = self._keys = None
        return self._few[value]

    def assign(self, values: IntArray) -> IntArray:
        """Return the code of each integer, assigning new codes to unseen ones."""
        self._rows += len(values)
        if not len(values) or self._singly:
            return self._few.assign(values.tolist())
        if self._table is None:
            if len(values) < _TABLE_ROWS_MIN:
                return self._few.assign(values.tolist())
            self._low = self._high = values.item(0)
        self._low = min(self._low, int(values.min()))
        self._high = max(self._high, int(values.max()))
        if not self._has_room(len(values)):
            self._rebuild(*self.entries(), len(values))
        return self._by_slots(self._slots(values))

    def entries(self) -> tuple[IntArray, IntArray]:
        """All integers so far, and their codes."""
        if self._table is None:
            few = self._few
            return np.fromiter(few, np.int64, len(few)), np.fromiter(few.values(), np.int64)
        slots = np.flatnonzero(self._table != 0)
        values = slots + self._base if self._keys is None else self._keys.take(slots)
        return values, np.subtract(self._table.take(slots), 1, dtype=np.int64)

    def renumber(self, change: Callable[[IntArray], IntArray]) -> None:
        """Replace each known integer ``x`` with ``change(x)``, keeping its code."""
        values, codes = self.entries()
        self.restore(change(values), codes)

    def recode(self, values: IntArray, codes: IntArray) -> None:
        """Overwrite the codes of integers that are already known."""
        if self._table is None:
            self._few.update(zip(values.tolist(), codes.tolist(), strict=True))
        else:
            self._table[self._slots(values)] = codes + 1

    def restore(self, values: IntArray, codes: IntArray) -> None:
        """Replace all entries with the given distinct integers and their codes."""
        self._few.clear()
        self._table = self._keys = None
        if len(values) < _TABLE_ROWS_MIN or self._singly:
            self._few.update(zip(values.tolist(), codes.tolist(), strict=True))
        else:
            self._low = self._high = values.item(0)
            self._rebuild(values, codes, 0)

    def _is_dense(self) -> bool:
        """Whether the integers lie close enough together to index the table directly."""
        by_rows = min(_SPAN_PER_ROW * self._rows, _SPAN_BY_ROWS_MAX)
        return self._high - self._low < max(_SPAN_MIN, by_rows, _SPAN_PER_INTEGER * self._size)

    def _has_room(self, rows: int) -> bool:
        """Whether the table can stay as it is for a chunk of ``rows`` more integers."""
        if self._table is None:
            return False
        if self._keys is None:
            return self._base <= self._low and self._high < self._base + len(self._table)
        return 2 * (self._size + rows) < len(self._table) and not self._is_dense()

    def _rebuild(self, values: IntArray, codes: IntArray, rows: int) -> None:
        """Rebuild the table from the given entries, with room for ``rows`` more."""
        self._few.clear()
        self._size = len(values)
        self._table = None
        self._keys = None
        if len(values):
            self._low = min(self._low, int(values.min()))
            self._high = max(self._high, int(values.max()))
        if self._is_dense():
            # Leave room around the present range, so that nearby integers need no rebuild.
            span = self._high - self._low + 1
            self._base = 0 if 0 <= self._low <= span else max(self._low - span // 2, _EMPTY)
            length = self._high + 1 - self._base + span
        else:
            # A power of two, plus the reserved slot for the integer ``_EMPTY``.
            length = (1 << (3 * (len(values) + rows)).bit_length()) + 1
            self._keys = np.full(length, _EMPTY, dtype=np.int64)
        self._table = np.zeros(length, dtype=np.int32)
        for start in range(0, len(values), _MOVED_AT_ONCE):
            piece = slice(start, start + _MOVED_AT_ONCE)
            self._table[self._slots(values[piece])] = codes[piece] + 1

    def _slots(self, values: IntArray) -> IntArray:
        """Return the slot of each integer. With hashing, a new integer claims an empty slot."""
        if self._keys is None:
            return values - self._base if self._base else values
        keys = self._keys
        mask = len(self._keys) - 2
        slots = _hashed(values, mask.bit_length())
        if self._low == _EMPTY:
            slots[values == _EMPTY] = mask + 1
        occupants = keys.take(slots)
        rows = np.flatnonzero(occupants != values)
        probed_slots = slots.take(rows)
        values = values.take(rows)
        occupants = occupants.take(rows)
        step = 0
        while len(rows):
            # If several integers collide on an empty slot, the last write wins.
            keys[probed_slots] = np.where(occupants == _EMPTY, values, occupants)
            missed = np.flatnonzero(keys.take(probed_slots) != values)
            step += 1  # steps of 1, 2, 3 ... visit every slot
            rows = rows.take(missed)
            values = values.take(missed)
            slots[rows] = probed_slots = (probed_slots.take(missed) + step) & mask
            occupants = keys.take(probed_slots)
        return slots

    def _by_slots(self, slots: IntArray) -> IntArray:
        """Return the code in each slot. Empty slots get new codes, in order of appearance."""
        table = self._table
        counter = self._few.counter
        assert table is not None
        codes_plus_one = table.take(slots)
        if not codes_plus_one.all():
            rows = np.flatnonzero(codes_plus_one == 0)
            missing = new = slots.take(rows)
            if not (missing[1:] > missing[:-1]).all():
                places = np.arange(-len(missing), 0, dtype=np.int32)
                # The last write wins, so writing in reverse records each value's first position.
                table[missing[::-1]] = places[::-1]
                new = missing.take(np.flatnonzero(table.take(missing) == places))
            table[new] = np.arange(counter.count + 1, counter.count + len(new) + 1, dtype=np.int32)
            counter.count += len(new)
            self._size += len(new)
            codes_plus_one[rows] = table.take(missing)
        return np.subtract(codes_plus_one, 1, dtype=np.int64)


def _hashed(values: IntArray, bits: int) -> IntArray:
    """Hash each integer to a number of ``bits`` bits."""
    mixed = values.view(np.uint64) * _FIRST_FACTOR
    mixed ^= mixed >> np.uint64(31)
    mixed *= _SECOND_FACTOR
    mixed >>= np.uint64(64 - bits)
    return mixed.view(np.int64)
