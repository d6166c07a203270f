"""Columns of values with a common shape, stored as one vector per field like Arrow's structs.

These are maps with the same keys, lists that a literal has made, and paths. Each field keeps its
own kind, so ``[n.name, n.age]`` is still a column of dictionary-encoded strings and one of
integers.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import pairwise
from typing import Any, Self, TypeGuard

from rayft.graph.values.nested.base import NestedVector, present_in, shallow
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.references import (
    NodeRef,
    PathRef,
    RelationshipRef,
    boxed,
    concat_values,
    objects,
    tighten,
    tightened,
)
from rayft.graph.values.vector import BoolArray, Kind, ObjectArray, Vector


class StructVector(NestedVector):
    """A column of structs, stored as one vector for each field. There is at least one field.

    Only maps have ``keys``, which name the fields. In a null row, the fields are unspecified.
    """

    __slots__ = ("_vector_count", "fields", "keys")

    def __init__(
        self, fields: Sequence[Vector], keys: tuple[str, ...] = (), present: BoolArray | None = None
    ) -> None:
        super().__init__(present)
        self.fields, self._vector_count = shallow(fields)
        self.keys = keys

    @property
    def vector_count(self) -> int:
        return self._vector_count

    def __len__(self) -> int:
        return len(self.fields[0])

    def plain_size(self) -> float:
        return 1 + sum([field.plain_size() for field in self.fields])

    def field(self, place: int) -> Vector:
        """The values of one field, with null in the rows where the whole struct is null."""
        found = self.fields[place]
        return tightened(found if self.present is None else found.with_nulls(self.present))

    def has_shape_of(self, other: Vector) -> TypeGuard[Self]:
        """Whether ``other`` has the same class, keys and number of fields as this vector."""
        if not isinstance(other, type(self)):
            return False
        return other.keys == self.keys and len(other.fields) == len(self.fields)

    def take(self, rows: Any) -> Self:
        present = None if self.present is None else self.present[rows]
        return type(self)([field.take(rows) for field in self.fields], self.keys, present)

    def with_nulls(self, valid: BoolArray) -> Self:
        return type(self)(self.fields, self.keys, valid & ~self.null_mask())

    def adopted(self, other: Vector) -> Vector | None:
        if self.has_shape_of(other):
            return other
        nulls = (None,) * len(self.fields)
        rows: list[Any] = [nulls if v is None else self._split(v) for v in other.data.tolist()]
        if not rows or None in rows:
            return None
        fields = list(map(tighten, zip(*rows, strict=True)))
        missing = other.null_mask()
        return type(self)(fields, self.keys, ~missing if missing.any() else None)

    def _split(self, value: Any) -> Iterable[Any] | None:
        """Split a Python value into its fields; None if it does not have this vector's shape."""
        raise NotImplementedError

    def _concat(self, vectors: Sequence[Vector]) -> Vector:
        alike = [vector for vector in vectors if self.has_shape_of(vector)]
        if len(alike) < len(vectors):
            return Vector._concat(self, vectors)
        fields = zip(*[vector.fields for vector in alike], strict=True)
        return type(self)(list(map(concat_values, fields)), self.keys, present_in(alike))

    def _rows(self) -> Iterator[tuple[Any, ...]]:
        return zip(*map(boxed, self.fields), strict=True)


class MapVector(StructVector):
    """Maps with the same ``keys`` in the same order."""

    __slots__ = ()

    def get(self, key: str) -> Vector:
        """Evaluate ``map.key`` for each row."""
        if key not in self.keys:
            return Vector.nulls(Kind.OBJECT, len(self))
        return self.field(self.keys.index(key))

    def _made(self) -> ObjectArray:
        keys = self.keys
        return objects([dict(zip(keys, row)) for row in self._rows()]).data  # noqa: B905

    def _split(self, value: Any) -> Iterable[Any] | None:
        return value.values() if type(value) is dict and tuple(value) == self.keys else None


class TupleVector(StructVector):
    """A column of equally long lists, stored as one vector for each list position."""

    __slots__ = ()

    def _made(self) -> ObjectArray:
        return objects([[*row] for row in self._rows()]).data

    def _split(self, value: Any) -> Iterable[Any] | None:
        return value if type(value) in (list, tuple) and len(value) == len(self.fields) else None


class PathVector(StructVector):
    """Paths of stored entities. The fields are the lists of their nodes and relationships."""

    __slots__ = ()

    def _made(self) -> ObjectArray:
        nodes, relationships = map(_id_tuples, self.fields)
        return objects(list(map(PathRef, nodes, relationships))).data

    def _split(self, value: Any) -> Iterable[Any] | None:
        if type(value) is not PathRef or value.virtual:
            return None
        return [*map(NodeRef, value.nodes)], [*map(RelationshipRef, value.relationships)]


def _id_tuples(lists: Vector) -> list[tuple[int, ...]]:
    """Convert a column of lists of entities to a tuple of ids for each row."""
    if not isinstance(lists, ListVector) or not len(lists):
        return [tuple([each.id for each in items]) for items in lists.data.tolist()]
    if len(lists) == 1:
        return [tuple(lists.elements().data.tolist())]
    lists, places = lists.distinct()
    ids = tuple(lists.elements().data.tolist())
    tuples = [ids[start:stop] for start, stop in pairwise([0, *lists.sizes.cumsum().tolist()])]
    return [tuples[place] for place in places.tolist()]
