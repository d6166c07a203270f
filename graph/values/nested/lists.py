"""A column of lists: each row has the number of its list in a table (``list_tables.py``).

Rows are filtered, repeated and sorted without touching an element, and rows that share a list have
the same number. So a collected list of a million nodes costs nothing more in each of a million
rows.
"""

from array import array
from collections.abc import Callable, Iterator, Sequence
from itertools import accumulate
from types import NoneType
from typing import Any

import numpy as np

from rayft.graph.values.arrays import distinct_objects
from rayft.graph.values.nested.base import NestedVector, present_in
from rayft.graph.values.nested.list_tables import FlatLists, ListTable, ObjectLists, segments
from rayft.graph.values.references import concat_values
from rayft.graph.values.text_vector import distinct_codes
from rayft.graph.values.vector import CHUNK_ROWS, BoolArray, IntArray, Kind, ObjectArray, Vector

# Lists are copied to a new table only up to this average number of elements per row.
_COPIED_PER_ROW = 64  # tuning only; tests vary it from 0 to 4
# ``take`` compacts only tables with at most this many lists. Such a table may have been built for
# one chunk of rows, without being charged to the memory budget.
_CHUNK_LISTS_MAX = 4 * CHUNK_ROWS  # tuning only; tests vary it from 0 to 16
_LIST_TYPES = frozenset((list, tuple, array, NoneType))


class ListVector(NestedVector):
    """A column of lists: row i is list ``numbers[i]`` of ``table``.

    A null row has an arbitrary number, and the size 0.
    """

    __slots__ = ("numbers", "sizes", "table")

    def __init__(
        self, numbers: IntArray, table: ListTable, present: BoolArray | None = None
    ) -> None:
        super().__init__(present)
        self.numbers = numbers
        self.table = table
        self.sizes: IntArray = table.sizes.take(numbers)
        if present is not None:
            self.sizes *= present

    @staticmethod
    def of_elements(
        sizes: IntArray,
        elements: Vector,
        present: BoolArray | None = None,
        check: Callable[[], None] | None = None,
    ) -> ListVector:
        """Build lists from their lengths and their concatenated elements.

        ``check`` checks the deadline, as in ``FlatLists``.
        """
        return ListVector(np.arange(len(sizes)), FlatLists(sizes, elements, check), present)

    @property
    def vector_count(self) -> int:
        return self.table.vector_count

    def _made(self) -> ObjectArray:
        return self.table.objects(self.numbers)

    def __len__(self) -> int:
        return len(self.sizes)

    def plain_size(self) -> float:
        each = np.inf
        if isinstance(self.table, FlatLists):
            each = self.table.elements.plain_size()
        elif isinstance(self.table, ObjectLists):
            each = 1 if self.table.are_packed(self.numbers[self.sizes > 0]) else np.inf
        return 1 + int(self.sizes.max(initial=1)) * each

    def take(self, rows: Any) -> ListVector:
        present = None if self.present is None else self.present[rows]
        taken = ListVector(self.numbers[rows], self.table, present)
        # If a filter leaves few rows, copy their lists, so that the rest of the table can be freed.
        is_sparse = 0 < 8 * len(taken) < len(self.table.sizes) <= _CHUNK_LISTS_MAX
        return (_copied([taken]) or taken) if is_sparse and type(rows) is not slice else taken

    def with_nulls(self, valid: BoolArray) -> ListVector:
        return ListVector(self.numbers, self.table, valid & ~self.null_mask())

    def adopted(self, other: Vector) -> Vector | None:
        return other if isinstance(other, ListVector) else object_lists(other.data)

    def _concat(self, vectors: Sequence[Vector]) -> Vector:
        alike = [vector for vector in vectors if isinstance(vector, ListVector)]
        if len(alike) < len(vectors):
            return Vector._concat(self, vectors)
        if all(vector.table is self.table for vector in alike):
            numbers = np.concatenate([vector.numbers for vector in alike])
            return ListVector(numbers, self.table, present_in(alike))
        return _copied(alike) or Vector._concat(self, vectors)

    def elements(self) -> Vector:
        """Concatenate the elements of all rows. The caller must ensure that they fit in memory."""
        return self.table.read(self.numbers, np.zeros(len(self), np.int64), self.sizes)

    def pieces(self, lengths: Iterator[int]) -> Iterator[tuple[IntArray, Vector]]:
        """Yield (each element's row, the elements) in batches of the given ``lengths``."""
        flat = self._adjacent_elements()
        start = 0
        for rows, offsets, counts in segments(self.sizes, lengths):
            owners = np.arange(rows.start, rows.stop).repeat(counts)
            if flat is None:
                yield owners, self.table.read(self.numbers[rows], offsets, counts)
            else:
                yield owners, flat.slice(start, start + len(owners))
                start += len(owners)

    def _adjacent_elements(self) -> Vector | None:
        """The table's numbers or strings, if the rows are exactly its lists, in their order."""
        table = self.table
        if not isinstance(table, FlatLists) or table.elements.kind is Kind.OBJECT:
            return None
        is_whole = self.present is None and len(self) == len(table.sizes)
        return table.elements if is_whole and (self.numbers[1:] > self.numbers[:-1]).all() else None

    def distinct(self) -> tuple[ListVector, IntArray]:
        """Deduplicate rows by list number. Return the distinct lists, and each row's index."""
        if self.present is None:
            numbers, places = distinct_codes(self.numbers)
            return ListVector(numbers, self.table), places
        numbers, places = distinct_codes(np.where(self.present, self.numbers, -1))
        return ListVector(np.maximum(numbers, 0), self.table, numbers >= 0), places

    def at(self, positions: IntArray | int) -> Vector:
        """Evaluate ``list[position]`` for each row; null if the position is out of range.

        A negative position counts from the end of the list.
        """
        is_from_end = positions < 0
        origins = np.where(is_from_end, self.sizes, 0)
        offsets: IntArray = np.add(origins, positions)
        inside = (offsets >= 0) & (offsets < self.sizes)
        if not inside.any():
            return Vector.nulls(Kind.OBJECT, len(self))
        rows = slice(None) if inside.all() else inside.nonzero()[0]
        offsets = offsets[rows]
        found = self.table.read(self.numbers[rows], offsets, np.ones(len(offsets), np.int64))
        if len(found) == len(self):
            return found
        return found.take(inside.cumsum() - 1).with_nulls(inside)


def _copied(vectors: Sequence[ListVector]) -> ListVector | None:
    """Concatenate vectors into a new table. Returns None if their lists are too long."""
    parts = [vector.distinct() for vector in vectors if len(vector)]
    if not parts:
        return None
    table: ListTable
    held = [v.table.held(v.numbers) for v, _ in parts if isinstance(v.table, ObjectLists)]
    sizes = np.concatenate([lists.sizes for lists, _ in parts])
    if len(held) == len(parts):
        table = ObjectLists(np.concatenate(held))
    elif sizes.sum() <= _COPIED_PER_ROW * sum(map(len, vectors)):
        table = FlatLists(sizes, concat_values([lists.elements() for lists, _ in parts]))
    else:
        return None
    firsts = accumulate([len(lists) for lists, _ in parts], initial=0)
    numbers = [places + first for (_, places), first in zip(parts, firsts, strict=False)]
    return ListVector(np.concatenate(numbers), table, present_in(vectors))


def object_lists(values: ObjectArray) -> ListVector | None:
    """Wrap Python lists, arrays and nulls in a ``ListVector``, without reading their elements.

    Returns None if any value has another type.
    """
    values, numbers = distinct_objects(values)
    types = set(map(type, values.tolist()))
    if not types <= _LIST_TYPES:
        return None
    if NoneType not in types:
        return ListVector(numbers, ObjectLists(values))
    null = Vector(Kind.OBJECT, values).null_mask().argmax()
    values[null] = []
    return ListVector(numbers, ObjectLists(values), numbers != null)
