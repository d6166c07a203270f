"""Grouping: rows of key vectors to dense group numbers, across chunks.

Each key column has a *coder*, which gives equivalent values (``semantics.group_key``: null = null,
NaN = NaN, 1 = 1.0, true is not 1) one small code, counted in order of first appearance. Several
columns are folded into one by coding pairs of codes. So every step works on whole vectors: strings
and large integers by one dictionary look-up in C for each row, ids and small integers by indexing a
table.

Used for GROUP BY (implicit in Cypher's projections), DISTINCT, UNION and aggregates over DISTINCT.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph.cypher.runtime.evaluation import Budget
from rayft.graph.storage.cells.value_codes import Coded, ValueCodes
from rayft.graph.values.references import NodeRef, RelationshipRef, boxed, tighten
from rayft.graph.values.semantics import NAN_KEY, group_key
from rayft.graph.values.temporal.vector import TemporalVector
from rayft.graph.values.temporal.vector_fields import cell_operands, order_keys
from rayft.graph.values.vector import IntArray, Kind, Vector

__all__ = ["Grouper", "concat_values"]

# A table of codes by value is made only for values below this, and only when the rows seen so far
# are many enough to pay for it: at most TABLE_ENTRIES_PER_ROW entries for each.
TABLE_ENTRIES_MAX = 1 << 22
TABLE_ENTRIES_PER_ROW = 16
# As much as costs less than a hundred look-ups.
TABLE_ENTRIES_MIN = 1 << 14
# Among which most values of a column that has few of them are met.
_FIRST_ROWS = 512
# What a group costs in dictionaries and key pieces, roughly.
GROUP_BYTES = 120


class _Counter:
    """The number of codes that a coder's tables have given out.

    They refer to this and not to the coder, because a cycle would keep them after their query.
    """

    __slots__ = ("count",)

    def __init__(self) -> None:
        self.count = 0


class _Codes(dict[Any, int]):
    """A dictionary that gives unknown keys the next code of its counter."""

    __slots__ = ("counter",)

    def __init__(self, counter: _Counter) -> None:
        self.counter = counter

    def __missing__(self, key: Any) -> int:
        code = self.counter.count
        self.counter.count = code + 1
        self[key] = code
        return code


_NO_CODES: IntArray = np.zeros(0, dtype=np.int64)
_NO_TABLE: npt.NDArray[np.int32] = np.zeros(0, dtype=np.int32)


class _IntCodes:
    """Codes of integers: a table for small ones, a dictionary for the rest."""

    __slots__ = ("codes", "counter", "rows", "table")

    def __init__(self, counter: _Counter) -> None:
        self.counter = counter
        self.codes = _Codes(counter)
        self.table = _NO_TABLE  # code + 1, 0 unknown
        self.rows = 0

    def code(self, value: int) -> int:
        """The code of one value."""
        if 0 <= value < len(self.table):
            code = int(self.table[value]) - 1
            if code < 0:
                code = self.counter.count
                self.counter.count = code + 1
                self.table[value] = code + 1
            return code
        return self.codes[value]

    def assign(self, data: IntArray) -> IntArray:
        """The codes of many values."""
        count = len(data)
        self.rows += count
        if count < 64 and not len(self.table):
            return np.array([self.codes[value] for value in data.tolist()], dtype=np.int64)
        low, high = int(data.min()), int(data.max())
        if high >= len(self.table):
            self._grow(high)
        if low >= 0 and high < len(self.table):
            return self._by_table(data)
        small = (data >= 0) & (data < len(self.table))
        codes = np.empty(count, dtype=np.int64)
        before = self.counter.count
        if small.any():
            codes[small] = self._by_table(data[small])
        between = self.counter.count
        large = data[~small]
        codes[~small] = np.fromiter(
            map(self.codes.__getitem__, large.tolist()), np.int64, len(large)
        )
        if before < between < self.counter.count:
            self._in_order(data, codes, before)
        return codes

    def _in_order(self, data: IntArray, codes: IntArray, before: int) -> None:
        """Renumber the codes from ``before`` on, so that they follow the order of appearance."""
        rows = np.flatnonzero(codes >= before)
        new = codes[rows] - before
        first = dict(zip(new[::-1].tolist(), rows[::-1].tolist(), strict=True))
        order = sorted(first, key=first.__getitem__)
        change = np.empty(len(order), dtype=np.int64)
        change[order] = np.arange(before, self.counter.count)
        codes[rows] = change[new]
        for code in order:
            value = int(data[first[code]])
            if 0 <= value < len(self.table):
                self.table[value] = change[code] + 1
            else:
                self.codes[value] = int(change[code])

    def _by_table(self, data: IntArray) -> IntArray:
        found = self.table[data].astype(np.int64) - 1
        unknown = np.flatnonzero(found < 0)
        if len(unknown):
            missing = data[unknown]
            places = np.arange(-len(missing), 0, dtype=np.int32)
            # Written backwards, so that the first of equal values is the one that stays.
            self.table[missing[::-1]] = places[::-1]
            values = missing[self.table[missing] == places]
            start = self.counter.count
            self.counter.count = start + len(values)
            self.table[values] = np.arange(start + 1, self.counter.count + 1, dtype=np.int32)
            found[unknown] = self.table[missing].astype(np.int64) - 1
        return found

    def renumber(self, change: Callable[[IntArray], IntArray]) -> None:
        """Replace each known integer by what ``change`` makes of it, keeping its code."""
        values = np.flatnonzero(self.table)
        codes = self.table[values].astype(np.int64) - 1
        if self.codes:
            values = np.concatenate((values, np.fromiter(self.codes, np.int64, len(self.codes))))
            others = np.fromiter(self.codes.values(), np.int64, len(self.codes))
            codes = np.concatenate((codes, others))
        self.table = _NO_TABLE
        self.codes.clear()
        self.codes.update(zip(change(values).tolist(), codes.tolist(), strict=True))

    def _grow(self, high: int) -> None:
        allowed = max(TABLE_ENTRIES_MIN, TABLE_ENTRIES_PER_ROW * self.rows)
        if high >= min(allowed, TABLE_ENTRIES_MAX):
            return
        size = 1 << max(10, high.bit_length())
        table = np.zeros(size, dtype=np.int32)
        table[: len(self.table)] = self.table
        for value in [value for value in self.codes if 0 <= value < size]:
            table[value] = self.codes.pop(value) + 1
        self.table = table


class _PairCodes:
    """Codes of pairs (group so far, code of the next key), as one integer each.

    Pairs are counted like the cells of a table with one column for each code, so that they are
    small integers wherever there are few groups or few codes.
    """

    __slots__ = ("coder", "width")

    def __init__(self) -> None:
        self.coder = _Coder()
        self.width = 0

    def assign(self, groups: IntArray, codes: IntArray, code_count: int) -> IntArray:
        if code_count > self.width:
            before, self.width = self.width, max(code_count, 2 * self.width)
            if before:
                self.coder.integers.renumber(
                    lambda pair: pair // before * self.width + pair % before
                )
        return self.coder.integers.assign(groups * self.width + codes)


class _Coder:
    """Codes of one key column."""

    __slots__ = (
        "_alone",
        "_codes",
        "_counter",
        "_met",
        "_numbered",
        "integers",
        "nodes",
        "others",
        "relationships",
    )

    def __init__(self) -> None:
        self._counter = counter = _Counter()
        self._numbered: ValueCodes | None = None
        self._codes = _NO_CODES  # by number; -1: not met
        self._alone: Coded | None = None  # as long as no others have come
        self._met: list[IntArray] = []
        self.integers = _IntCodes(counter)
        self.nodes = _IntCodes(counter)
        self.relationships = _IntCodes(counter)
        self.others = _Codes(counter)

    @property
    def count(self) -> int:
        return self._counter.count

    def assign(self, vector: Vector | Coded) -> IntArray:
        """The code of each element."""
        if isinstance(vector, Coded):
            return self._by_numbers(vector)
        if self._alone is not None:
            self._index_values()
        kind = vector.kind
        if kind is Kind.STRING:
            values = vector.data.tolist()
            return np.fromiter(map(self.others.__getitem__, values), np.int64, len(values))
        if kind is Kind.INT:
            return self._ids(self.integers, vector)
        if kind is Kind.NODE:
            return self._ids(self.nodes, vector)
        if kind is Kind.RELATIONSHIP:
            return self._ids(self.relationships, vector)
        if kind is Kind.FLOAT and len(vector.data) > 8:
            return self._floats(vector)
        cells = cell_operands(vector)
        return self._temporals(cells[0]) if cells else self._objects(boxed(vector))

    def _temporals(self, vector: TemporalVector) -> IntArray:
        """Assign codes to typed cells, with one object for each different value."""
        keys = np.stack([vector.null_mask(), *order_keys(vector)])
        order = np.lexsort(keys)
        is_first = np.concatenate(([True], np.diff(keys[:, order]).any(axis=0)))
        firsts = order[is_first]
        codes, appearing = np.empty(len(vector), dtype=np.int64), np.sort(firsts)
        codes[appearing] = self._objects(vector.take(appearing).to_list())
        codes[order] = codes[firsts][np.cumsum(is_first) - 1]
        return codes

    def first_values(self, vector: Vector) -> Vector | None:
        """The different values of the first rows, if these are integers or strings."""
        codes: dict[Any, int]
        if vector.kind is Kind.INT and vector.valid is None:
            codes = self.integers.codes
        elif vector.kind is Kind.STRING:
            codes = self.others
        else:
            return None
        values = dict.fromkeys(vector.data.tolist())
        codes.update(zip(values, range(len(values)), strict=True))
        self._counter.count = len(values)
        return Vector(vector.kind, np.fromiter(values, vector.data.dtype, len(values)))

    def _by_numbers(self, vector: Coded) -> IntArray:
        """Assign codes to a dictionary-encoded column, looking at each value at most once."""
        if self._numbered is not vector.values:
            self._index_values()
            self._numbered, self._codes = vector.values, _NO_CODES
            self._alone = None if self.count else vector
        missing = len(vector.values.cells) - len(self._codes)
        if missing:
            self._codes = np.concatenate((self._codes, np.full(missing, -1)))
        if not self.count:
            self._meet(vector, vector.codes[:_FIRST_ROWS])
        codes = self._codes.take(vector.codes)
        while codes.min() < 0:
            self._meet(vector, vector.codes[codes < 0][: 16 * _FIRST_ROWS])
            codes = self._codes.take(vector.codes)
        return codes

    def _meet(self, vector: Coded, numbers: npt.NDArray[Any]) -> None:
        """Give codes to values that are new, in the order in which they appear."""
        new = np.array(list(dict.fromkeys(numbers.tolist())), dtype=np.int64)
        if self._alone is None:
            self._codes[new] = self.assign(vector.of(new))
            return
        self._codes[new] = np.arange(self.count, self.count + len(new))
        self._counter.count += len(new)
        self._met.append(new)

    def met(self, before: int) -> IntArray | None:
        """The numbers of the values with the codes from ``before`` on, if all came by number."""
        return None if self._alone is None else np.concatenate(self._met)[before:]

    def _index_values(self) -> None:
        """Index the values seen as dictionary codes, because plain values follow now."""
        alone, self._alone = self._alone, None
        if alone is not None:
            self._counter.count = 0
            self.assign(alone.of(np.concatenate(self._met)))

    def _objects(self, values: list[Any]) -> IntArray:
        """Assign codes to arbitrary values, once for each object that rows share."""
        known: dict[int, int] = {}
        codes = np.empty(len(values), dtype=np.int64)
        for row, value in enumerate(values):
            code = known.get(id(value))
            if code is None:
                code = known[id(value)] = self._code(value)
            codes[row] = code
        return codes

    def _floats(self, vector: Vector) -> IntArray:
        data = vector.data
        whole = (np.abs(data) < 2.0**63) & (np.floor(data) == data)
        present = np.ones(len(data), np.bool_) if vector.valid is None else vector.valid
        codes = np.empty(len(data), dtype=np.int64)
        if (whole & present).any():
            rows = whole & present
            codes[rows] = self.integers.assign(data[rows].astype(np.int64))
        rows = ~whole & present
        if rows.any():
            keys = [value if value == value else NAN_KEY for value in data[rows].tolist()]
            codes[rows] = [self.others[key] for key in keys]
        if not present.all():
            codes[~present] = self.others[None]
        return codes

    def _ids(self, codes: _IntCodes, vector: Vector) -> IntArray:
        if not len(vector.data):
            return np.zeros(0, dtype=np.int64)
        if vector.valid is None or vector.valid.all():
            return codes.assign(vector.data)
        found = np.full(len(vector.data), self.others[None], dtype=np.int64)
        if vector.valid.any():
            found[vector.valid] = codes.assign(vector.data[vector.valid])
        return found

    def _code(self, value: Any) -> int:
        cls = type(value)
        if cls is int:
            return self.integers.code(value)
        if cls is NodeRef:
            return self.nodes.code(value.id)
        if cls is RelationshipRef:
            return self.relationships.code(value.id)
        if cls is float and value.is_integer() and abs(value) < 2.0**63:
            return self.integers.code(int(value))
        return self.others[group_key(value)]


class Grouper:
    """Group numbers for rows of keys; remembers the keys of each group, if it ``keeps_keys``."""

    def __init__(
        self, key_count: int, budget: Budget | None = None, *, keeps_keys: bool = True
    ) -> None:
        self._coders = [_Coder() for _ in range(key_count)]
        self._stages = [_PairCodes() for _ in range(key_count - 1)]  # the second for the third key
        self._pieces: list[list[Vector]] = [[] for _ in range(key_count)]
        self._keeps_keys = keeps_keys
        self._budget = budget
        self._charged = 0
        self.group_count = 0 if key_count else 1

    def assign(self, keys: Sequence[Vector | Coded], length: int) -> tuple[IntArray, int]:
        """Return the group number of each row, and the number of groups so far.

        Groups are numbered from 0. Without keys all rows are group 0.

        Raises:
            LimitError: the groups use up the budget.
        """
        assert len(keys) == len(self._coders), "as many keys as announced"
        if not keys:
            return np.zeros(length, dtype=np.int64), 1
        groups = self._coders[0].assign(keys[0])
        for coder, stage, key in zip(self._coders[1:], self._stages, keys[1:], strict=True):
            codes = coder.assign(key)
            groups = stage.assign(groups, codes, coder.count) if length else groups
        last = self._stages[-1].coder if self._stages else self._coders[0]
        before, self.group_count = self.group_count, last.count
        if self.group_count > before:
            self._remember(keys, groups, before)
        return groups, self.group_count

    def first_values(self, keys: Sequence[Vector]) -> Vector | None:
        """A quick DISTINCT of the first few rows with one key; None if it does not apply."""
        if len(keys) != 1 or self.group_count or len(keys[0]) > _FIRST_ROWS:
            return None
        values = self._coders[0].first_values(keys[0])
        if values is not None:
            self.group_count = len(values)
            self._charge(self.group_count)
        return values

    def new_rows(self, keys: Sequence[Vector], length: int) -> IntArray:
        """The rows that are the first of their group: what DISTINCT lets through, ascending."""
        before = self.group_count
        groups, after = self.assign(keys, length)
        if after == before:
            return np.zeros(0, dtype=np.int64)
        return np.sort(self._first_rows(groups, before))

    def _first_rows(self, groups: IntArray, before: int) -> IntArray:
        """The first row of each group numbered ``before`` or more, by group number."""
        if len(groups) <= 8:
            rows: dict[int, int] = {}
            for row, group in enumerate(groups.tolist()):
                if group >= before:
                    rows.setdefault(group, row)
            return np.array([rows[group] for group in sorted(rows)], dtype=np.int64)
        count = self.group_count - before
        looked_at = 16 * count  # most often, all new groups are among the first rows
        while True:
            fresh = np.flatnonzero(groups[:looked_at] >= before)[::-1]
            first = np.full(count, -1, dtype=np.int64)
            first[groups[fresh] - before] = fresh  # the last to be written is the first row
            if looked_at >= len(groups) or first.min() >= 0:
                return first
            looked_at = len(groups)

    def _remember(self, keys: Sequence[Vector | Coded], groups: IntArray, before: int) -> None:
        self._charge((self.group_count - before) * len(keys))
        if not self._keeps_keys:
            return
        if len(keys) == 1 and isinstance(keys[0], Coded):
            numbers = self._coders[0].met(before)
            if numbers is not None:
                self._pieces[0].append(keys[0].of(numbers))
                return
        rows = self._first_rows(groups, before)
        assert len(rows) == self.group_count - before, "group numbers are dense"
        assert rows.min() >= 0, "every new group has a row"
        for pieces, key in zip(self._pieces, keys, strict=True):
            pieces.append(key.take(rows))

    def _charge(self, keys: int) -> None:
        if self._budget is not None:
            size = keys * GROUP_BYTES
            self._budget.charge(size)
            self._charged += size

    def close(self) -> None:
        """Give back the memory: the grouper is not used any more."""
        if self._budget is not None:
            self._budget.release(self._charged)
            self._charged = 0

    def key_columns(self) -> list[Vector]:
        """For each key a vector of ``group_count`` values, the first seen of each group."""
        return [concat_values(pieces) for pieces in self._pieces]


def concat_values(vectors: Sequence[Vector]) -> Vector:
    """Vectors end to end, of whatever kinds: ids are wrapped where kinds are mixed."""
    if not vectors:
        return Vector.nulls(Kind.OBJECT, 0)
    kind = vectors[0].kind
    if all(vector.kind is kind for vector in vectors):
        return Vector.concat(vectors)
    return tighten([value for vector in vectors for value in boxed(vector)])
