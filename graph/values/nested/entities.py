"""Stores whole nodes or relationships of a result in columns, one for each field and property.

A client that reads results as columns gets entities in this form, so that no Python object is made
for each row (``transactions/result_columns.py``).
"""

from collections.abc import Iterable, Sequence
from itertools import repeat
from typing import Any

from rayft.graph.values.nested.base import NestedVector
from rayft.graph.values.values import Node, Relationship
from rayft.graph.values.vector import ObjectArray, Vector

# A node has the fields id and labels. A relationship has id, type, start and end.
NODE_FIELDS = 2


class EntityVector(NestedVector):
    """Entities without nulls. ``columns`` has their fields, and then a property for each key."""

    __slots__ = ("columns", "database", "keys")

    def __init__(self, columns: Sequence[Vector], keys: Sequence[str], database: str) -> None:
        super().__init__(None)
        self.columns = columns
        self.keys = keys
        self.database = database

    def __len__(self) -> int:
        return len(self.columns[0])

    def take(self, rows: Any) -> EntityVector:
        return EntityVector([one.take(rows) for one in self.columns], self.keys, self.database)

    def _made(self) -> ObjectArray:
        columns = [column.to_list() for column in self.columns]
        return Vector.objects(entities_of(columns, self.keys, self.database)).data


def entities_of(columns: Sequence[list[Any]], keys: Sequence[str], database: str) -> list[Any]:
    """Make the objects from the values of an ``EntityVector``'s columns."""
    fields = columns[: len(columns) - len(keys)]
    maps = property_maps(len(fields[0]), zip(keys, columns[len(fields) :], strict=True))
    if len(fields) == NODE_FIELDS:
        return list(map(Node, fields[0], map(tuple, fields[1]), maps, repeat(database)))
    return list(map(Relationship, *fields, maps, repeat(database)))


def property_maps(count: int, columns: Iterable[tuple[str, list[Any]]]) -> list[dict[str, Any]]:
    """Make a map for each row from (key, values). A map lacks the keys whose value is null."""
    maps: list[dict[str, Any]] = [{} for _ in range(count)]
    for key, values in columns:
        for properties, value in zip(maps, values, strict=True):
            if value is not None:
                properties[key] = value
    return maps
