"""Changes of one node or one relationship, with plain Python values.

A NumPy call costs as much for one value as for a thousand. So a write set (``write_set.py``) keeps
every operation that has a single row in this form, and such a step is validated, applied, encoded
and decoded without arrays. Each class means the same as a columnar operation with one row, and has
the same bytes in the log.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

__all__ = [
    "ENTITY_CHANGES",
    "EntityChange",
    "LabelAdded",
    "LabelRemoved",
    "NewNode",
    "NewRelationship",
    "NodeDeleted",
    "NodeValue",
    "RelationshipDeleted",
    "RelationshipValue",
    "is_same",
]


@dataclass(slots=True)
class NewNode:
    """A node to create. A property whose value is None is absent."""

    id: int
    labels: tuple[str, ...]
    properties: dict[str, Any]


@dataclass(slots=True)
class NewRelationship:
    """A relationship to create. A property whose value is None is absent."""

    id: int
    type: str
    source: int
    target: int
    properties: dict[str, Any]


@dataclass(slots=True)
class NodeValue:
    """The new value of a node's property; None removes the property."""

    id: int
    key: str
    value: Any


@dataclass(slots=True)
class RelationshipValue:
    """The new value of a relationship's property; None removes the property."""

    id: int
    key: str
    value: Any


@dataclass(slots=True)
class LabelAdded:
    id: int
    label: str


@dataclass(slots=True)
class LabelRemoved:
    id: int
    label: str


@dataclass(slots=True)
class NodeDeleted:
    id: int


@dataclass(slots=True)
class RelationshipDeleted:
    id: int


EntityChange = (
    NewNode
    | NewRelationship
    | NodeValue
    | RelationshipValue
    | LabelAdded
    | LabelRemoved
    | NodeDeleted
    | RelationshipDeleted
)
ENTITY_CHANGES: frozenset[type] = frozenset(EntityChange.__args__)


def is_same(old: Any, new: Any) -> bool:
    """Whether a property certainly stays as it is. Applications often write keys back unchanged."""
    kind = type(new)
    return (kind is int or kind is str) and type(old) is kind and old == new
