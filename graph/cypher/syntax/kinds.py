"""Kinds are the static types of values, which the analysis and the planner share.

A kind is a string: ``any``, ``null``, ``boolean``, ``integer``, ``float``, ``string``, ``map``,
``node``, ``relationship``, ``path``, ``point``, ``temporal`` (an instant), ``duration`` or
``list of <kind>``. ``any`` means that the type is unknown. A value of any kind may be null at run
time. The analysis refuses only definite errors, so an expression that may have either of two kinds
gets the kind ``any``.
"""

from typing import Final

ANY: Final = "any"
NULL: Final = "null"
BOOLEAN: Final = "boolean"
MAP: Final = "map"
NODE: Final = "node"
RELATIONSHIP: Final = "relationship"
PATH: Final = "path"
# The kind of an integer such as a list's size, which is too small for any sum in a statement to
# overflow. Only the planner distinguishes it from "integer".
SIZE: Final = "size"
ENTITIES: Final = (NODE, RELATIONSHIP)
NUMBERS: Final = frozenset({"float", "integer", SIZE})
LITERAL_KINDS: Final[dict[type, str]] = {
    type(None): NULL,
    bool: BOOLEAN,
    float: "float",
    int: "integer",
    str: "string",
}

# The name and kind of the subgraph argument of Memgraph's algorithms, which takes a result of
# ``project(path)``. It is declared last, but a call may also pass it first.
SUBGRAPH: Final = ("subgraph", "map")

_LIST: Final = "list of "
_UNKNOWN: Final = frozenset({ANY, NULL})

# Kinds that have properties, and kinds that arithmetic other than + can never take.
WITH_PROPERTIES: Final = frozenset({"duration", "map", "node", "point", "relationship", "temporal"})
NOT_ARITHMETIC: Final = frozenset(
    {"boolean", "string", "list", "map", "node", "relationship", "path", "point"}
)


def list_of(kind: str) -> str:
    return _LIST + kind


def is_list(kind: str) -> bool:
    return kind.startswith(_LIST)


def element(kind: str) -> str:
    """The element kind of a list kind; ``any`` if the kind is not known to be a list."""
    return kind[len(_LIST) :] if kind.startswith(_LIST) else ANY


def family(kind: str) -> str:
    """The kind without its element kind: ``list`` for every list."""
    return "list" if kind.startswith(_LIST) else kind


def is_one_of(kind: str, allowed: frozenset[str]) -> bool:
    """Whether a value of this kind may belong to one of the families ``allowed``."""
    return kind in _UNKNOWN or family(kind) in allowed


def common(first: str, second: str) -> str:
    """The most specific kind that includes both kinds.

    >>> common("integer", "null"), common("integer", "string")
    ('integer', 'any')
    """
    if first == second or second == NULL:
        return first
    if first == NULL:
        return second
    if is_list(first) and is_list(second):
        return list_of(common(element(first), element(second)))
    return ANY


def shown(kind: str) -> str:
    """Format a kind for an error message.

    >>> shown("list of node")
    'List<Node>'
    """
    return f"List<{shown(element(kind))}>" if is_list(kind) else kind.capitalize()
