"""Tables of lists, to which the rows of a ``ListVector`` refer by number.

``FlatLists`` has offsets into one vector of all elements, as Arrow's list arrays do.
``ObjectLists`` has lists that are Python objects already: parameters and stored properties.
"""

from array import array
from collections.abc import Callable, Iterator
from itertools import chain, pairwise, repeat
from operator import attrgetter
from types import MethodType
from typing import Any
from weakref import WeakMethod

import numpy as np
import numpy.typing as npt

from rayft.graph.values.arrays import spans
from rayft.graph.values.nested.base import shallow
from rayft.graph.values.references import boxed, objects, tighten, tightened
from rayft.graph.values.text_vector import distinct_codes
from rayft.graph.values.vector import BoolArray, IntArray, Kind, ObjectArray, Vector

_TYPECODE = attrgetter("typecode")
# The number of elements that are converted to objects between two deadline checks.
_MADE_AT_ONCE = 16_384  # tuning only; tests vary it from 1 to 16
# From this many lists on, it pays to test whether their elements are adjacent.
_SLICED_LISTS_MIN = 256  # tuning only; tests vary it from 1 to 16
# The minimum length of a vector in which equal entities share one reference object.
_SHARED_REFERENCES_MIN = 256  # tuning only; tests vary it from 1 to 16


class ListTable:
    """A table of lists, addressed by number. ``sizes[i]`` is the length of list i."""

    __slots__ = ("__weakref__", "sizes", "vector_count")

    sizes: IntArray
    vector_count: int

    def read(self, numbers: IntArray, offsets: IntArray, counts: IntArray) -> Vector:
        """Concatenate slices: ``counts[i]`` elements from ``offsets[i]`` in list ``numbers[i]``."""
        raise NotImplementedError

    def check(self) -> None:
        """Check the deadline of the statement that has built these lists, if that is known."""

    def objects(self, numbers: IntArray) -> ObjectArray:
        """Return the given lists as Python objects. A repeated number gives the same object."""
        raise NotImplementedError


class FlatLists(ListTable):
    """Lists whose elements are concatenated in one vector. Their Python lists are cached."""

    __slots__ = ("_check", "_made", "elements", "starts")

    def __init__(
        self, sizes: IntArray, elements: Vector, check: Callable[[], None] | None = None
    ) -> None:
        """Split ``elements`` into lists of the given ``sizes``.

        ``check`` is the bound method of a statement's budget that checks the deadline.
        """
        self.sizes = sizes
        self.starts = sizes.cumsum() - sizes
        (self.elements,), self.vector_count = shallow([elements])
        self._made: tuple[ObjectArray, BoolArray] | None = None
        # A weak reference, because the budget may hold this table. A reference cycle would keep
        # both alive after their statement.
        self._check = WeakMethod(check) if isinstance(check, MethodType) else None

    def read(self, numbers: IntArray, offsets: IntArray, counts: IntArray) -> Vector:
        return tightened(self._elements(numbers, offsets, counts))

    def _elements(self, numbers: IntArray, offsets: IntArray, counts: IntArray) -> Vector:
        if len(numbers) == 1:
            start = self.starts.item(numbers.item()) + offsets.item()
            return self.elements.slice(start, start + counts.item())
        starts = self.starts.take(numbers) + offsets
        if len(starts) >= _SLICED_LISTS_MIN and np.array_equal(np.diff(starts), counts[:-1]):
            return self.elements.slice(starts.item(0), starts.item(-1) + counts.item(-1))
        return self.elements.take(spans(starts, counts))

    def objects(self, numbers: IntArray) -> ObjectArray:
        count = len(self.sizes)
        made, is_made = self._made = self._made or (np.empty(count, object), np.zeros(count, bool))
        missing = numbers[~is_made.take(numbers)]
        if len(missing):
            if (missing[1:] <= missing[:-1]).any():
                missing = distinct_codes(missing)[0]
            made[missing] = np.fromiter(self._listed(missing), object, len(missing))
            is_made[missing] = True
        return made.take(numbers)

    def check(self) -> None:
        if self._check is not None and (check := self._check()) is not None:
            check()

    def made(self) -> list[list[Any]]:
        """The Python lists that have been built and cached so far."""
        return [] if self._made is None else self._made[0][self._made[1]].tolist()

    def _listed(self, numbers: IntArray) -> list[list[Any]]:
        """Build the Python lists with these numbers, in batches with deadline checks between."""
        lists: list[list[Any]] = []
        for rows, offsets, counts in segments(self.sizes.take(numbers), repeat(_MADE_AT_ONCE)):
            if lists:
                self.check()
            values = _values(self._elements(numbers[rows], offsets, counts))
            parts = [values[a:b] for a, b in pairwise([0, *counts.cumsum().tolist()])]
            # A batch may begin within a list, and empty lists between two batches are in neither.
            if rows.start < len(lists):
                lists[-1] += parts.pop(0)
            lists += [[] for _ in range(rows.start - len(lists))] + parts
        return lists + [[] for _ in range(len(numbers) - len(lists))]


def _values(vector: Vector) -> list[Any]:
    """Like ``boxed``, but in a long vector of entities, equal ones share one reference."""
    are_entities = vector.kind in (Kind.NODE, Kind.RELATIONSHIP) and vector.valid is None
    if not are_entities or len(vector) < _SHARED_REFERENCES_MIN:
        return boxed(vector)
    ids, places = distinct_codes(vector.data)
    return objects(boxed(Vector(vector.kind, ids))).take(places).to_list()


class ObjectLists(ListTable):
    """A table of lists that are Python objects. Float lists may stay in the store's arrays.

    Converting an embedding to a Python list takes ten times as long as comparing it with another.
    """

    __slots__ = ("_values",)

    def __init__(self, values: ObjectArray) -> None:
        self._values = values
        self.vector_count = 1
        self.sizes = np.fromiter(map(len, values.tolist()), np.int64, len(values))

    def held(self, numbers: IntArray) -> ObjectArray:
        """Return the given lists as they are held: as lists, tuples or arrays."""
        return self._values.take(numbers)

    def are_packed(self, numbers: IntArray) -> bool:
        """Whether the given lists are all arrays of floats."""
        return set(map(type, self.held(numbers).tolist())) <= {array}

    def matrix(self, numbers: IntArray) -> npt.NDArray[Any] | None:
        """Copy the given lists into a matrix; None unless they are arrays of one type and size."""
        return stacked_arrays(self.held(numbers).tolist())

    def read(self, numbers: IntArray, offsets: IntArray, counts: IntArray) -> Vector:
        parts = self.held(numbers).tolist()
        for row in np.flatnonzero(counts < self.sizes.take(numbers)).tolist():
            start = offsets.item(row)
            parts[row] = parts[row][start : start + counts.item(row)]
        if set(map(type, parts)) == {array} and {part.typecode for part in parts} == {"d"}:
            return Vector(Kind.FLOAT, np.frombuffer(bytearray().join(parts), np.float64))
        return tighten(list(chain.from_iterable(parts)))

    def objects(self, numbers: IntArray) -> ObjectArray:
        return unpacked(self.held(numbers))


def stacked_arrays(values: list[Any]) -> npt.NDArray[Any] | None:
    """Copy values into a read-only matrix; None unless they are arrays of one type and length."""
    are_packed = set(map(type, values)) == {array}
    if are_packed and len(set(map(len, values))) == len(set(map(_TYPECODE, values))) == 1:
        return np.frombuffer(b"".join(values), values[0].typecode).reshape(len(values), -1)
    return None


def unpacked(values: ObjectArray) -> ObjectArray:
    """Replace arrays by lists of floats, in place. Rows that share an array share its list."""
    lists: dict[int, list[float]] = {}
    for row, value in enumerate(values.tolist()):
        if type(value) is array:
            values[row] = lists.get(id(value)) or lists.setdefault(id(value), value.tolist())
    return values


def segments(sizes: IntArray, lengths: Iterator[int]) -> Iterator[tuple[slice, IntArray, IntArray]]:
    """Split the concatenated elements of lists into pieces, whose sizes come from ``lengths``.

    ``sizes`` has the length of each list. For each piece, yields the slice of lists that it
    overlaps, its start offset in each of them, and its number of elements from each.
    """
    ends = sizes.cumsum()
    start = 0
    total = ends.item(-1) if len(ends) else 0
    while start < total:
        stop = min(start + next(lengths), total)
        if stop - start == total:
            yield slice(0, len(sizes)), np.zeros(len(sizes), dtype=np.int64), sizes
            return
        first, last = ends.searchsorted((start + 1, stop)).tolist()
        counts = sizes[first : last + 1].copy()
        offsets = np.zeros(len(counts), dtype=np.int64)
        offsets[0] = skipped = start - ends.item(first) + sizes.item(first)
        counts[0] -= skipped
        counts[-1] -= ends.item(last) - stop
        yield slice(first, last + 1), offsets, counts
        start = stop
