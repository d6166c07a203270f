"""The base class of the vectors of lists, maps and paths.

Each is an OBJECT vector that stores its contents in child vectors, and builds Python objects only
when ``data`` is read. So code that is unaware of these classes sees ordinary values.
"""

from collections.abc import Sequence
from typing import Any, cast

import numpy as np

from rayft.graph.values.vector import BoolArray, Kind, ObjectArray, Vector

# Below this many rows, Python objects are faster than nested vectors.
NESTED_ROWS_MIN = 32  # tuning only; tests vary it from 2 to 16
# The approximate limit on the vectors inside a nested vector. Each operation visits them all.
VECTORS_MAX = 48  # tuning only; tests vary it from 16 to 2


class NestedVector(Vector):
    """A column of lists, maps or paths.

    The mask ``present`` is false in null rows. It may be None if no row is null.
    """

    __slots__ = ("_objects", "present")

    def __init__(self, present: BoolArray | None) -> None:
        self.kind = Kind.OBJECT
        self.valid = None
        self.present = present
        self._objects: ObjectArray | None = None

    @property
    def data(self) -> ObjectArray:  # type: ignore[override]  # no vector is ever changed
        if self._objects is None:
            if self.present is None or self.present.all():
                self._objects = self._made()
            else:
                made = np.empty(len(self), dtype=object)
                made[self.present] = self.take(self.present).data
                self._objects = made
        return self._objects

    @property
    def vector_count(self) -> int:
        """The number of vectors that this one consists of, on all levels."""
        raise NotImplementedError

    def _made(self) -> ObjectArray:
        """Build the Python object of each row. Called only if no row is null."""
        raise NotImplementedError

    def __reduce__(self) -> tuple[Any, ...]:
        return Vector, (Kind.OBJECT, self.data)

    def null_mask(self) -> BoolArray:
        return np.zeros(len(self), np.bool_) if self.present is None else ~self.present

    def slice(self, start: int, stop: int) -> Vector:
        return self.take(cast(Any, np.s_[start:stop]))


def present_in(vectors: Sequence[NestedVector]) -> BoolArray | None:
    """Concatenate the ``present`` masks of the vectors; None if none of them has a mask."""
    if all(vector.present is None for vector in vectors):
        return None
    return ~np.concatenate([vector.null_mask() for vector in vectors])


def shallow(children: Sequence[Vector]) -> tuple[Sequence[Vector], int]:
    """Return the children for a new nested vector, and that vector's ``vector_count``.

    If the children consist of more than ``VECTORS_MAX`` vectors in all, the nested ones are
    converted to plain vectors of Python objects.
    """
    count = sum([v.vector_count if isinstance(v, NestedVector) else 1 for v in children])
    if count <= VECTORS_MAX:
        return children, count + 1
    plain = [Vector(v.kind, v.data) if isinstance(v, NestedVector) else v for v in children]
    return plain, len(plain) + 1
