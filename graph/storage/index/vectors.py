"""Vector indexes: which entities have the vectors nearest to a given one.

*Entries.* An entry is a vector of 32-bit numbers and the entity that had it. Roots share the index
(``entries.py``). Nothing is taken out, so a search gives candidates, and the reading root says
which of them exist, have the label, and how near their *present* vectors are. ``Found.reach`` tells
the reader when it has enough: whatever was not found is farther away than that.

Vectors of different lengths are in spaces of their own (``neighbours.py``), which search them: an
index without ``vector.dimensions`` takes any length.
"""

from __future__ import annotations

import threading
from array import array
from collections.abc import Iterator, Sequence
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.base.keys import Key
from rayft.graph.storage.index.entries import Index
from rayft.graph.storage.index.neighbours import Floats, Found, SavedNeighbours, Space
from rayft.graph.storage.schema import IndexInfo
from rayft.graph.values.cosine import similarities, unit_vectors
from rayft.graph.values.number_vectors import DIMENSIONS_MAX, numbers_of
from rayft.graph.values.vector import BoolArray, IntArray, Vector

__all__ = ["COSINE", "EUCLIDEAN", "VectorIndex"]

COSINE, EUCLIDEAN = "COSINE", "EUCLIDEAN"


class VectorIndex(Index):
    """A vector index on one property. Its keys are normalised vectors as bytes."""

    __slots__ = ("_lock", "cosine", "dimensions", "options", "spaces")

    def __init__(self, info: IndexInfo) -> None:
        super().__init__(info)
        self.options = dict(info.options)
        self.dimensions = self.options.get("vector.dimensions")
        self.cosine = self.options.get("vector.similarity_function", COSINE) == COSINE
        self.spaces: dict[int, Space] = {}
        self._lock = threading.Lock()

    # keys

    def key(self, values: Sequence[Any]) -> Key | None:
        """The normalised vector as bytes; None if the value is no vector that the index takes."""
        numbers = numbers_of(values[0])
        if numbers is None or (self.dimensions and len(numbers) != self.dimensions):
            return None
        found = self.normalised(numbers)
        return None if found is None else found.tobytes()

    def keys(self, columns: Sequence[Vector]) -> list[Key | None]:
        return [self.key((value,)) for value in columns[0].to_list()]

    def stored_keys(self, values: Sequence[Any]) -> list[Key | None]:
        """The index keys of values as columns store them, with lists of floats as arrays."""
        found: list[Key | None] = [None] * len(values)
        packed: dict[int, list[int]] = {}
        for row, value in enumerate(values):
            if type(value) is not array:
                found[row] = self.key((value,))
            elif self.dimensions in (None, len(value)) and len(value) <= DIMENSIONS_MAX:
                packed.setdefault(len(value), []).append(row)
        for rows in packed.values():
            vectors = self.normalised_rows(_matrix([values[row] for row in rows]))
            whole: BoolArray = np.atleast_1d(np.isfinite(vectors).all(axis=1))
            for row, vector, good in zip(rows, vectors, whole, strict=True):
                found[row] = vector.tobytes() if good else None
        return found

    def stored_vectors(self, values: Sequence[Any], length: int) -> tuple[list[int], Floats]:
        """The rows whose values are vectors of ``length``, and these vectors normalised.

        What has no direction is NaN.
        """
        rows, numbers = [], []
        for row, value in enumerate(values):
            found = value if type(value) is array else numbers_of(value)
            if found is not None and len(found) == length:
                rows.append(row)
                numbers.append(found)
        if not rows:
            return rows, np.empty((0, length), np.float32)
        return rows, self.normalised_rows(_matrix(numbers))

    def normalised(self, numbers: npt.NDArray[Any]) -> Floats | None:
        """Convert a vector to float32, of length 1 for cosine; None if that is impossible."""
        found = self.normalised_rows(numbers[np.newaxis])[0]
        return found if np.isfinite(found).all() else None

    def normalised_rows(self, numbers: npt.NDArray[Any]) -> Floats:
        """Normalise each row of a matrix. A row without a direction becomes NaN."""
        wide = numbers.astype(np.float64)
        with np.errstate(all="ignore"):
            return (unit_vectors(wide) if self.cosine else wide).astype(np.float32)

    # writes

    def add(self, keys: Sequence[Key | None], owners: Sequence[int]) -> None:
        rows: dict[int, tuple[list[bytes], list[int]]] = {}
        for key, owner in zip(keys, owners, strict=True):
            if key is not None:
                assert isinstance(key, bytes), "keys of vector indexes are bytes"
                vectors, of = rows.setdefault(len(key) // 4, ([], []))
                vectors.append(key)
                of.append(owner)
        with self._lock:
            for length, (vectors, of) in rows.items():
                matrix = np.frombuffer(b"".join(vectors), np.float32).reshape(-1, length)
                self.size += self._space(length).add(matrix, np.array(of, dtype=np.int64))

    def resume(self, length: int, saved: SavedNeighbours) -> None:
        """Start from a saved HNSW graph, so that its vectors need not be inserted again."""
        with self._lock:
            self._space(length).resume(saved)
            self.size += len(saved.owners)

    def _space(self, length: int) -> Space:
        if length not in self.spaces:
            self.spaces[length] = Space(length, self.cosine, self.options)
        return self.spaces[length]

    # marks

    @property
    def is_large(self) -> bool:
        """Whether the index has enough vectors for an HNSW graph."""
        return any(space.is_large for space in list(self.spaces.values()))

    def marks(self, rows: int) -> Iterator[IntArray]:
        """Yield the owner and the mark of each vector, in arrays of so many rows."""
        for space in list(self.spaces.values()):
            owners, marks = space.marks()
            for start in range(0, len(owners), rows):
                yield np.column_stack((owners[start : start + rows], marks[start : start + rows]))

    def lacking(self, marks: IntArray) -> IntArray:
        """The ascending owners of those rows of ``marks`` whose vectors no resumed graph has."""
        for space in self.spaces.values():
            marks = marks[~space.has_resumed(marks[:, 1])]
        return distinct(marks[:, 0].copy())

    # reads

    def nearest(self, vector: Floats, count: int) -> Found:
        """Candidates for the ``count`` entities whose vectors are nearest to a normalised one."""
        space = self.spaces.get(len(vector))
        return Found(np.empty(0, np.int64), None) if space is None else space.nearest(vector, count)

    def scores(self, vector: Floats, others: Floats) -> Floats:
        """The similarity of each of ``others`` to ``vector``, from 0 to 1, as in Neo4j."""
        if self.cosine:
            found = similarities(others @ vector)
        else:
            apart = others - vector
            found = 1 / (1 + np.einsum("ij,ij->i", apart, apart))
        scores: Floats = found.astype(np.float32)
        return scores

    @property
    def memory_bytes(self) -> int:
        return sum([space.memory_bytes for space in list(self.spaces.values())])

    @property
    def left(self) -> int:
        return sum([space.left for space in list(self.spaces.values())])

    def settle(self, seconds: float) -> None:
        """Wait until the index is filled and its HNSW graphs have caught up, or time is up."""
        self.filled.wait(seconds)
        for space in list(self.spaces.values()):
            space.settled.wait(seconds)


def _matrix(vectors: Sequence[Any]) -> npt.NDArray[Any]:
    """Stack vectors of one length, each an array of Python or NumPy, into a matrix."""
    length = len(vectors[0])
    if all(type(each) is array and each.typecode == "f" for each in vectors):
        return np.frombuffer(b"".join(vectors), np.float32).reshape(-1, length)
    return np.array([np.asarray(each) for each in vectors])
