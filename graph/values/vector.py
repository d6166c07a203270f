"""Vectors and chunks: what operators pass to one another.

A *vector* is one column of a batch: a NumPy array with a kind and, for the typed kinds, an
optional validity mask. A *chunk* is a set of named vectors of equal length, as a rule at most
``CHUNK_ROWS`` rows. There is one rule for nulls:

* typed kinds (BOOL, INT, FLOAT, NODE, RELATIONSHIP): ``valid`` is ``None`` (no nulls) or a
  boolean mask; the data under a null is unspecified;
* STRING and OBJECT: the data array has dtype ``object``, a null is ``None`` in it, and ``valid``
  is always ``None``.

NODE and RELATIONSHIP vectors hold ids (int64); they become ``graph.values`` objects only when a
row leaves the engine. Vectors are immutable once made: never write into ``data``.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import IntEnum
from itertools import repeat
from operator import is_
from typing import Any

import numpy as np
import numpy.typing as npt

# Rows in a batch. Large enough that the fixed cost of a NumPy call disappears (aggregates over
# 10,000 nodes take half the time that they take with 2,048 rows), small enough that a chunk of ten
# columns stays in the second-level cache.
CHUNK_ROWS = 8192
_OBJECTS_AT_ONCE = 65_536  # tuning only; tests vary it from 1 to 16

IntArray = npt.NDArray[np.int64]
BoolArray = npt.NDArray[np.bool_]
ObjectArray = npt.NDArray[Any]


class Kind(IntEnum):
    """The element type of a vector. OBJECT holds any Cypher value."""

    BOOL = 0
    INT = 1
    FLOAT = 2
    NODE = 3
    RELATIONSHIP = 4
    STRING = 5
    OBJECT = 6


_DTYPES: dict[Kind, Any] = {
    Kind.BOOL: np.bool_,
    Kind.INT: np.int64,
    Kind.FLOAT: np.float64,
    Kind.NODE: np.int64,
    Kind.RELATIONSHIP: np.int64,
    Kind.STRING: object,
    Kind.OBJECT: object,
}


# Immutable by convention only: a frozen dataclass takes three times as long to construct, and a
# point read constructs ten vectors.
@dataclass(slots=True, eq=False)
class Vector:
    """One column of a batch: a NumPy array ``data`` with elements of the given ``kind``.

    STRING and OBJECT vectors hold None for null. The other kinds have an optional mask, ``valid``.
    """

    kind: Kind
    data: npt.NDArray[Any]
    valid: BoolArray | None = None

    def __len__(self) -> int:
        return len(self.data)

    @property
    def typed(self) -> bool:
        """Whether ``data`` has a native dtype, so that nulls are marked in ``valid``."""
        return self.kind < Kind.STRING

    def plain_size(self) -> float:
        """An upper bound on the number of elements in one row's value.

        The bound is infinite if a value may contain entities or objects of unknown types.
        """
        return np.inf if self.kind in (Kind.NODE, Kind.RELATIONSHIP, Kind.OBJECT) else 1

    def null_mask(self) -> BoolArray:
        """A mask that is true where the vector has a null."""
        if self.kind >= Kind.STRING:
            if not len(self.data):
                return _EMPTY_BOOL
            # ``== None`` is faster on nulls, but calls ``__eq__`` on each reference and date.
            if self.kind is Kind.OBJECT and self.data[0] is not None:
                return np.fromiter(map(is_, self.data, repeat(None)), np.bool_, len(self.data))
            mask: BoolArray = (self.data == None).astype(np.bool_)  # noqa: E711
            return mask
        if self.valid is None:
            return np.zeros(len(self.data), dtype=np.bool_)
        return ~self.valid

    def take(self, rows: npt.NDArray[Any]) -> Vector:
        """The elements at ``rows`` (indices) or where ``rows`` (mask) is true."""
        valid = None if self.valid is None else self.valid[rows]
        return Vector(self.kind, self.data[rows], valid)

    def slice(self, start: int, stop: int) -> Vector:
        valid = None if self.valid is None else self.valid[start:stop]
        return Vector(self.kind, self.data[start:stop], valid)

    def with_nulls(self, valid: BoolArray) -> Vector:
        """Return a copy in which the rows where ``valid`` is false are null, too."""
        if self.typed:
            return Vector(self.kind, self.data, valid if self.valid is None else self.valid & valid)
        data = self.data.copy()
        data[~valid] = None
        return Vector(self.kind, data)

    def adopted(self, other: Vector) -> Vector | None:
        """Convert an OBJECT vector to this vector's representation; None if that is impossible."""
        return None

    def to_list(self) -> list[Any]:
        """Convert to a list of Python values, with ids for entities and None for null."""
        values: list[Any] = self.data.tolist()
        if self.valid is not None:
            return [v if ok else None for v, ok in zip(values, self.valid.tolist(), strict=True)]
        return values

    def to_objects(self) -> npt.NDArray[Any]:
        """The same values as an object array with ``None`` for null (ids stay ints)."""
        if self.kind >= Kind.STRING:
            return self.data
        objects = self.data.astype(object)
        if self.valid is not None:
            objects[~self.valid] = None
        return objects

    @staticmethod
    def of(kind: Kind, data: npt.ArrayLike, valid: BoolArray | None = None) -> Vector:
        return Vector(kind, np.asarray(data, dtype=_DTYPES[kind]), valid)

    @staticmethod
    def objects(values: Sequence[Any], kind: Kind = Kind.OBJECT) -> Vector:
        """An OBJECT (or STRING) vector of any Python values, lists and dicts included."""
        data = np.empty(len(values), dtype=object)
        # Copy in pieces, because each copy holds the interpreter lock, and a heartbeat may be due.
        for start in range(0, len(values), _OBJECTS_AT_ONCE):
            some = values[start : start + _OBJECTS_AT_ONCE]
            # Assigning a list directly would test whether each value is an array, which takes 6 µs
            # for a date.
            if kind is not Kind.STRING and not isinstance(some, np.ndarray):
                some = np.fromiter(some, object, len(some))  # type: ignore[assignment]
            data[start : start + len(some)] = some
        return Vector(kind, data)

    @staticmethod
    def from_values(values: Sequence[Any]) -> Vector:
        """Build a vector of the most specific kind: BOOL, INT, FLOAT, STRING, or else OBJECT.

        Only plain ``bool``, ``int``, ``float``, ``str`` and ``None`` get a specific kind; an int
        and a float in one column stay OBJECT, since 1 and 1.0 are equal but not the same value.
        """
        kinds = set(map(type, values))
        nulls = type(None) in kinds
        kinds.discard(type(None))
        if len(kinds) == 1:
            kind = _KIND_OF_TYPE.get(next(iter(kinds)))
            if kind is Kind.STRING:
                return Vector.objects(values, Kind.STRING)
            if kind is not None:
                if not nulls:
                    return Vector(kind, np.array(values, dtype=_DTYPES[kind]))
                valid = np.array([v is not None for v in values], dtype=np.bool_)
                filled = [v if v is not None else 0 for v in values]
                return Vector(kind, np.array(filled, dtype=_DTYPES[kind]), valid)
        return Vector.objects(values)

    @staticmethod
    def constant(value: Any, length: int) -> Vector:
        """Make a vector of ``length`` copies of one value."""
        kind = _KIND_OF_TYPE.get(type(value))
        if kind is None or kind is Kind.STRING:
            data = np.empty(length, dtype=object)
            data.fill(value)
            return Vector(Kind.OBJECT if kind is None else kind, data)
        if length == 1:
            return Vector(kind, np.array((value,), dtype=_DTYPES[kind]))
        return Vector(kind, np.full(length, value, dtype=_DTYPES[kind]))

    @staticmethod
    def nulls(kind: Kind, length: int) -> Vector:
        """Make a vector of ``length`` nulls."""
        if kind >= Kind.STRING:
            return Vector(kind, np.full(length, None, dtype=object))
        data = np.zeros(length, dtype=_DTYPES[kind])
        return Vector(kind, data, np.zeros(length, dtype=np.bool_))

    @staticmethod
    def concat(vectors: Sequence[Vector]) -> Vector:
        """Concatenate vectors. Mixed kinds give OBJECT; do not mix NODE with other kinds."""
        if len(vectors) == 1:
            return vectors[0]
        if len(set(map(type, vectors))) > 1 and all(v.kind is Kind.OBJECT for v in vectors):
            # Small chunks arrive as plain Python objects. If they are at most half of the rows,
            # convert them to the columnar form of the others, and not the other way round.
            model = max((v for v in vectors if type(v) is not Vector), key=len)
            if 2 * sum([len(v) for v in vectors if type(v) is Vector]) <= sum(map(len, vectors)):
                vectors = [model.adopted(v) or v for v in vectors if len(v)] or vectors
        return vectors[0]._concat(vectors)

    def _concat(self, vectors: Sequence[Vector]) -> Vector:
        """Concatenate vectors of which this one is the first."""
        kind = self.kind
        if any(v.kind != kind for v in vectors):
            return Vector(Kind.OBJECT, np.concatenate([v.to_objects() for v in vectors]))
        data = np.concatenate([v.data for v in vectors])
        if all(v.valid is None for v in vectors):
            return Vector(kind, data)
        valid = [v.valid if v.valid is not None else np.ones(len(v), np.bool_) for v in vectors]
        return Vector(kind, data, np.concatenate(valid))


_KIND_OF_TYPE: dict[type, Kind] = {
    bool: Kind.BOOL,
    int: Kind.INT,
    float: Kind.FLOAT,
    str: Kind.STRING,
}
_EMPTY_BOOL: BoolArray = np.zeros(0, dtype=np.bool_)


@dataclass(slots=True)
class Chunk:
    """Named vectors of equal length. A chunk without columns still has a length."""

    columns: dict[str, Vector]
    length: int

    def take(self, rows: npt.NDArray[Any], length: int) -> Chunk:
        """The rows at ``rows`` (indices, or a mask with ``length`` true elements)."""
        if rows.dtype == np.bool_ and self.columns:  # NumPy is faster with indices
            rows = rows.nonzero()[0]
        return Chunk({name: v.take(rows) for name, v in self.columns.items()}, length)

    def slice(self, start: int, stop: int) -> Chunk:
        stop = min(stop, self.length)
        columns = {name: v.slice(start, stop) for name, v in self.columns.items()}
        return Chunk(columns, stop - start)

    def with_columns(self, columns: dict[str, Vector]) -> Chunk:
        """Return a copy of this chunk with some columns added or replaced."""
        return Chunk({**self.columns, **columns}, self.length)

    def without(self, name: str) -> Chunk:
        """Return a copy of this chunk without the column ``name``."""
        return Chunk({other: v for other, v in self.columns.items() if other != name}, self.length)
