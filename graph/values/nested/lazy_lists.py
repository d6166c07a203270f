"""Lists of ids whose table is built on the first access to an element.

These lists hold the nodes or relationships of paths. A traversal stores paths with shared prefixes,
and most of them are filtered out or only asked for their length, so they never need a full list.
"""

from collections.abc import Callable, Sequence
from itertools import pairwise
from typing import Any

import numpy as np

from rayft.graph.values.arrays import distinct_objects
from rayft.graph.values.nested.base import NestedVector
from rayft.graph.values.nested.list_tables import FlatLists, ListTable
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.references import boxed, objects
from rayft.graph.values.text_vector import distinct_codes
from rayft.graph.values.vector import IntArray, Kind, ObjectArray, Vector

# Builds lists on demand. Given list numbers, it returns a matrix of ids with one row per list.
Maker = Callable[[IntArray], IntArray]


class LazyLists(ListVector):
    """Lists of nodes or relationships that are built on demand.

    Each row holds the function that builds its list (``makers``), the list's number for that
    function (``places``), and the list's length (``sizes``).
    """

    __slots__ = ("_entity", "_makers", "_opened", "_places")

    def __init__(
        self, entity: Kind, makers: ObjectArray, places: IntArray, sizes: IntArray
    ) -> None:
        NestedVector.__init__(self, None)
        self._entity = entity
        self._makers = makers
        self._places = places
        self.sizes = sizes
        self._opened: ListVector | None = None

    @staticmethod
    def made_by(
        entity: Kind, makers: Sequence[Maker], counts: Sequence[int], sizes: Sequence[int]
    ) -> LazyLists:
        """Build a vector where ``makers[i]`` gives ``counts[i]`` lists of size ``sizes[i]``."""
        if len(makers) == 1:
            repeated = np.full(counts[0], makers[0], dtype=object)
            return LazyLists(entity, repeated, np.arange(counts[0]), np.full(counts[0], sizes[0]))
        starts = np.cumsum(counts) - counts
        places = np.arange(sum(counts)) - starts.repeat(counts)
        repeated = np.fromiter(makers, object, len(makers)).repeat(counts)
        return LazyLists(entity, repeated, places, np.repeat(sizes, counts))

    @property
    def numbers(self) -> IntArray:  # type: ignore[override]  # no vector is ever changed
        return self._open().numbers

    @property
    def table(self) -> ListTable:  # type: ignore[override]  # no vector is ever changed
        return self._open().table

    @property
    def vector_count(self) -> int:
        return 2

    def _open(self) -> ListVector:
        """Build all lists, with one batched call of each distinct function in ``_makers``."""
        if self._opened is None:
            makers, owners = distinct_objects(self._makers)
            order = owners.argsort(kind="stable")
            ends = np.bincount(owners).cumsum().tolist()
            numbers = np.empty(len(self), np.int64)
            ids = [order[:0]]
            count = 0
            for maker, (start, stop) in zip(makers.tolist(), pairwise([0, *ends]), strict=True):
                rows = order[start:stop]
                places = self._places.take(rows)
                # Build each list once, although expanding a pattern may have repeated its row.
                places, list_indexes = distinct_codes(places) if len(rows) > 1 else (places, 0)
                numbers[rows] = count + list_indexes
                ids.append(maker(places).ravel())
                count += len(places)
            sizes = np.empty(count, np.int64)
            sizes[numbers] = self.sizes
            table = FlatLists(sizes, Vector(self._entity, np.concatenate(ids)))
            self._opened = ListVector(numbers, table)
        return self._opened

    def elements(self) -> Vector:
        if len(self) == 1:
            return Vector(self._entity, self._makers[0](self._places)[0])
        return super().elements()

    def _made(self) -> ObjectArray:
        return objects([boxed(self.elements())]).data if len(self) == 1 else super()._made()

    def plain_size(self) -> float:
        return np.inf

    def take(self, rows: Any) -> ListVector:
        if self._opened is not None:
            return self._opened.take(rows)
        return LazyLists(self._entity, self._makers[rows], self._places[rows], self.sizes[rows])

    def _concat(self, vectors: Sequence[Vector]) -> Vector:
        alike = [v for v in vectors if isinstance(v, LazyLists) and v._entity is self._entity]
        if len(alike) < len(vectors):
            return super()._concat(vectors)
        parts = [(v._makers, v._places, v.sizes) for v in alike]
        return LazyLists(self._entity, *map(np.concatenate, zip(*parts, strict=True)))
