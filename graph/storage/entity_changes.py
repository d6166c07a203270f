"""Defines the steps of a write set that change a single node or relationship.

A NumPy call costs as much for one value as for a thousand. So a write set (``write_set.py``) keeps
every operation that has a single row in this form, and such a step is validated, applied, encoded
and decoded without arrays. Each class means the same as a columnar operation with one row, and has
the same bytes in ``write_set_codec.py``.
"""

from typing import Any

from msgspec import Struct


class _TaggedChange(Struct, array_like=True, gc=False, tag_field="kind"):
    """The base of all changes.

    Their tags and field order are part of the log format (``writes/packed_changes.py``).
    """


class NewNode(_TaggedChange, tag=1):
    """A node to create. A property whose value is None is absent."""

    id: int
    labels: tuple[str, ...]
    properties: dict[str, Any]


class NewRelationship(_TaggedChange, tag=2):
    """A relationship to create. A property whose value is None is absent."""

    id: int
    type: str
    source: int
    target: int
    properties: dict[str, Any]


class NodeValue(_TaggedChange, tag=3):
    """The new value of a node's property; None removes the property."""

    id: int
    key: str
    value: Any


class RelationshipValue(_TaggedChange, tag=4):
    """The new value of a relationship's property; None removes the property."""

    id: int
    key: str
    value: Any


class LabelAdded(_TaggedChange, tag=5):
    id: int
    label: str


class LabelRemoved(_TaggedChange, tag=6):
    id: int
    label: str


class NodeDeleted(_TaggedChange, tag=7):
    id: int


class RelationshipDeleted(_TaggedChange, tag=8):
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
    """Whether ``new`` is the same integer or string as ``old``, so that a write is a no-op.

    Applications often write key properties back unchanged.
    """
    kind = type(new)
    return (kind is int or kind is str) and type(old) is kind and old == new
