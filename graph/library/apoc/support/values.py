"""Equality, conversions and size limits of values, shared by APOC's functions.

List elements are compared as by DISTINCT: 1 equals 1.0, and lists and maps are equal by content.
Deduplication treats all nulls as one element, but a search for null finds nothing.
"""

from collections.abc import Sequence
from typing import Any

from rayft.graph.cypher.functions.scalar import to_string
from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.cypher.runtime.value_arithmetic import LIST_ELEMENTS_MAX, STRING_CHARS_MAX
from rayft.graph.errors import too_large
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.values import Node, Relationship
from rayft.graph.values.references import NodeRef, PathRef, RelationshipRef
from rayft.graph.values.semantics import OWN_GROUP_KEYS, group_key
from rayft.graph.values.sizes import check_size


def identities(items: Sequence[Any]) -> Sequence[Any]:
    """The ``group_key`` of each element: keys are equal exactly if DISTINCT finds the values so."""
    return items if OWN_GROUP_KEYS.issuperset(map(type, items)) else list(map(group_key, items))


def text_of(value: Any) -> str:
    """Convert a value to text, as Java's ``toString`` does."""
    if type(value) is str:
        return value
    check_size(value, texts=True)
    return _text(value)


def _text(value: Any) -> str:
    if value is None:
        return "null"
    if type(value) is str:
        return value
    if type(value) in (list, tuple):
        return f"[{', '.join(map(_text, value))}]"
    if type(value) is dict:
        return f"{{{', '.join(f'{key}={_text(item)}' for key, item in value.items())}}}"
    if isinstance(value, (NodeRef, Node)):
        return f"Node[{value.id}]"
    if isinstance(value, (RelationshipRef, Relationship)):
        return f"Relationship[{value.id}]"
    return str(value) if isinstance(value, (bytes, PathRef)) else to_string(value)


def labels_from(context: Context, node: Node | NodeRef) -> Sequence[str]:
    """The labels of a stored or virtual node."""
    return node.labels if isinstance(node, Node) else context.root.labels_of(node.id)


def properties_from(context: Context, value: Any) -> dict[str, Any]:
    """The properties of a stored or virtual entity. A map is returned as it is."""
    return value if type(value) is dict else properties_in(context.root, value)


def property_from(context: Context, value: Any, key: str) -> Any:
    """One of ``properties_from``, or null. The other properties of an entity are not read."""
    if type(value) is NodeRef:
        return context.root.node_reader(key)(value.id)
    if type(value) is RelationshipRef:
        return context.root.relationship_reader(key)(value.id)
    return properties_from(context, value).get(key)


def properties_in(root: GraphReads, value: Any) -> dict[str, Any]:
    """Like ``properties_from``, but read from the given root."""
    if type(value) is NodeRef:
        return root.node_properties(value.id)
    if type(value) is RelationshipRef:
        return root.relationship_properties(value.id)
    if isinstance(value, (Node, Relationship)):
        return dict(value.properties)
    return value if isinstance(value, dict) else {}


def check_elements(count: int) -> int:
    """Return ``count``, or raise ``LimitError`` if it exceeds the maximum length of a list."""
    if count > LIST_ELEMENTS_MAX:
        raise too_large(f"A list may hold at most {LIST_ELEMENTS_MAX} elements.")
    return count


def check_chars(count: int) -> int:
    """Return ``count``, or raise ``LimitError`` if it exceeds the maximum length of a string."""
    if count > STRING_CHARS_MAX:
        raise too_large(f"A string may hold at most {STRING_CHARS_MAX} characters.")
    return count


def is_true(value: Any) -> bool:
    """Read a setting as APOC does, which also takes a text."""
    return value.lower() not in ("", "false", "no", "0") if isinstance(value, str) else bool(value)
