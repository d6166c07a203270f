"""Formats and checks the types of property type constraints, such as ``INTEGER | FLOAT``.

The text is stored in the log and in snapshots, so it has a canonical form. Alternatives follow the
order of the table below, and are joined by `` | ``. Lists are written as in Neo4j:
``LIST<STRING NOT NULL>``.
"""

from collections.abc import Iterable
from typing import Any

from rayft.graph.errors import SchemaError
from rayft.graph.values import UUID, NumberVector
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.number_vectors import COORDINATE_TYPES
from rayft.graph.values.temporal.values import temporal_text
from rayft.graph.values.vector import Kind, Vector

_SCALARS = (
    "BOOLEAN",
    "STRING",
    "INTEGER",
    "FLOAT",
    "DATE",
    "LOCAL TIME",
    "ZONED TIME",
    "LOCAL DATETIME",
    "ZONED DATETIME",
    "DURATION",
    "POINT",
    "UUID",
)
ANY_LIST = "LIST<ANY NOT NULL>"
MAP = "MAP"
_TYPES = (*_SCALARS, ANY_LIST, *[f"LIST<{name} NOT NULL>" for name in _SCALARS], MAP)
_BY_CLASS: dict[type, str] = {
    bool: "BOOLEAN",
    str: "STRING",
    int: "INTEGER",
    float: "FLOAT",
    bytes: "BYTEARRAY",
    NumberVector: "VECTOR",
    UUID: "UUID",
    dict: MAP,
}
_BY_KIND = {
    Kind.BOOL: "BOOLEAN",
    Kind.INT: "INTEGER",
    Kind.FLOAT: "FLOAT",
    Kind.STRING: "STRING",
}


def joined_types(names: Iterable[str], *, with_vectors: bool = False) -> str:
    """Return the canonical text of a union of property types.

    Vector types need ``with_vectors``, because only the element types of a graph type allow them.

    Raises:
        SchemaError: one of them is no type of a property, or there is none.
    """
    wanted = set(names)
    vectors = sorted(name for name in wanted if with_vectors and name.startswith("VECTOR"))
    unknown = sorted(wanted.difference(_TYPES, vectors))
    if unknown or not wanted:
        raise SchemaError(
            f"a property cannot be of type {', '.join(unknown) or 'nothing'}; it can be "
            f"{', '.join(_SCALARS)}, LIST<... NOT NULL> of one of these, or several joined by |",
            code="Neo.ClientError.Statement.SyntaxError",
        )
    return " | ".join([name for name in _TYPES if name in wanted] + vectors)


def type_of(value: Any) -> str:
    """Return the type name of a stored value. Nested and mixed lists give ``ANY_LIST``."""
    name = _BY_CLASS.get(type(value))
    if name is not None:
        return name
    if type(value) is driver.Date:
        return "DATE"
    if type(value) is driver.Duration:
        return "DURATION"
    if isinstance(value, driver.Point):
        return "POINT"
    if isinstance(value, driver.DateTime):
        return "LOCAL DATETIME" if value.tzinfo is None else "ZONED DATETIME"
    if isinstance(value, driver.Time):
        return "LOCAL TIME" if value.tzinfo is None else "ZONED TIME"
    if type(value) in (list, tuple):  # a duration is a tuple as well
        kinds = {type_of(member) for member in value}
        if len(kinds) == 1 and type(value[0]) in (list, tuple, type(None)):
            return ANY_LIST
        return f"LIST<{kinds.pop()} NOT NULL>" if len(kinds) == 1 else ANY_LIST
    return type(value).__name__.upper()


def shown_value(value: Any) -> str:
    """Format a stored value for a message, roughly as a Cypher literal."""
    if isinstance(value, bool):
        return "true" if value else "false"
    if type(value) not in _BY_CLASS and isinstance(value, driver.TEMPORALS):
        return temporal_text(value)
    if type(value) in (list, tuple):
        return f"[{', '.join(map(shown_value, value))}]"
    if type(value) is dict:
        return f"{{{', '.join([f'{key}: {shown_value(each)}' for key, each in value.items()])}}}"
    return "null" if value is None else repr(value)


def first_of_other_type(types: str, values: Vector) -> int | None:
    """Return the first row whose value has none of ``types``, or None. Null fits every type."""
    allowed = frozenset(types.split(" | "))
    name = _BY_KIND.get(values.kind)
    if name is not None:
        if name in allowed:
            return None
        rows = (~values.null_mask()).nonzero()[0]
        return int(rows[0]) if len(rows) else None
    for row, value in enumerate(values.to_list()):
        if value is not None and not _fits(allowed, value):
            return row
    return None


def _fits(allowed: frozenset[str], value: Any) -> bool:
    if type_of(value) in allowed:
        return True
    if type(value) is NumberVector:
        typed = f"VECTOR<{COORDINATE_TYPES[value.kind]} NOT NULL>"
        length = f"({len(value)})"
        return not allowed.isdisjoint((typed, typed + length, "VECTOR" + length))
    if type(value) not in (list, tuple):
        return False
    return ANY_LIST in allowed or (not value and any(name.startswith("LIST") for name in allowed))
