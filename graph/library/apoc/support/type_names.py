"""APOC's names for the types of values."""

from typing import Any

from rayft.graph.storage.base.property_types import type_of
from rayft.graph.values import Node, Relationship
from rayft.graph.values.references import NodeRef, PathRef, RelationshipRef

_OTHERS = {
    "LOCAL DATETIME": "LOCAL_DATE_TIME",
    "LOCAL TIME": "LOCAL_TIME",
    "ZONED DATETIME": "DATE_TIME",
    "ZONED TIME": "TIME",
}
_ENTITIES: tuple[tuple[Any, str], ...] = (
    ((NodeRef, Node), "NODE"),
    ((RelationshipRef, Relationship), "RELATIONSHIP"),
    (PathRef, "PATH"),
    (dict, "MAP"),
)


def apoc_type(value: Any, *, of_value: bool = False) -> str:
    """Return APOC's name for a type of ``property_types.py``.

    With ``of_value``, the argument is not a type but a value, whose type is named.
    """
    if not of_value:
        return _OTHERS.get(value, value)
    if value is None:
        return "NULL"
    for kinds, name in _ENTITIES:
        if isinstance(value, kinds):
            return name
    if type(value) in (list, tuple):
        names = {apoc_type(item, of_value=True) for item in value}
        return f"LIST OF {names.pop() if len(names) == 1 else 'ANY'}"
    return apoc_type(type_of(value))
