"""Serializes plans and rows for MessagePack, so that another process can run a morsel of a read.

Nothing is unpickled. A plan is rebuilt from a fixed list of frozen classes, and a column of numbers
or ids is sent as its array. Within values, MessagePack extension types carry entity references, and
values such as dates that need the store's own encoding. Columns of dates, lists and maps stay
columnar.

A *morsel* is the range of ids that one worker scans in a parallel read. The worker receives the
plan (``pack_tree``) and the parameters (``pack_value``), and sends back rows (``pack_chunk``).
"""

from __future__ import annotations

from enum import Enum, EnumType
from types import ModuleType
from typing import Any

import numpy as np
from msgspec import Struct
from msgspec.msgpack import Ext

from rayft.graph.cypher.syntax.dataclass_fields import StaysLocal, field_names
from rayft.graph.storage.base.value_codec import decode_value, encode_value
from rayft.graph.storage.cells.temporal_cells import decoded_cells, encoded_cells
from rayft.graph.values.nested.list_tables import FlatLists
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.nested.structs import MapVector, PathVector, StructVector, TupleVector
from rayft.graph.values.references import NodeRef, PathRef, RelationshipRef, Work, objects
from rayft.graph.values.temporal.wide_dates import refuse_wide
from rayft.graph.values.vector import Chunk, Kind, Vector

# The MessagePack extension types. ``_STORED`` is any value in the store's own encoding.
_STORED, _NODE, _RELATIONSHIP, _PATH = range(4)
_PLAIN = frozenset((type(None), bool, int, float, str))
_DTYPES = {Kind.BOOL: "?", Kind.FLOAT: "<f8"}
_STRUCTS: dict[str, type[StructVector]] = {
    "maps": MapVector,
    "tuples": TupleVector,
    "paths": PathVector,
}


class _EncodedColumn(Struct, array_like=True):
    kind: Kind
    numbers: bytes = b""
    valid: bytes | None = None
    values: list[Any] = []
    # The columnar layout, if any. With "dates", ``numbers`` has the encoded values and ``values``
    # their count. With "lists", ``children`` has each row's list number, the list sizes and the
    # elements. With a key of ``_STRUCTS``, ``children`` has the fields and ``values`` their keys.
    form: str = ""
    children: list[_EncodedColumn] = []


class PackedChunk(Struct, array_like=True):
    """A chunk of rows in a form that MessagePack can serialize."""

    length: int
    columns: dict[str, _EncodedColumn]


def pack_chunk(chunk: Chunk) -> PackedChunk:
    """Encode a chunk. Raises ``GraphError`` if a value cannot be sent."""
    return PackedChunk(chunk.length, {name: _in_its_form(v) for name, v in chunk.columns.items()})


def unpack_chunk(packed: PackedChunk) -> Chunk:
    """Decode a chunk. Raises ``ValueError`` or ``CorruptionError`` if it is malformed."""
    columns = {name: _vector(column) for name, column in packed.columns.items()}
    for vector in columns.values():
        if {len(vector), len(vector if vector.valid is None else vector.valid)} != {packed.length}:
            raise ValueError("a column's length differs from that of its chunk")
    return Chunk(columns, packed.length)


def _packed(vector: Vector) -> _EncodedColumn:
    """Encode a column as an array of numbers, or else as a list of its values."""
    kind = vector.kind
    if vector.typed:
        valid = None if vector.valid is None else vector.valid.tobytes()
        return _EncodedColumn(kind, vector.data.astype(_DTYPES.get(kind, "<i8")).tobytes(), valid)
    values = vector.data.tolist()
    return _EncodedColumn(
        kind, values=values if kind is Kind.STRING else [*map(pack_value, values)]
    )


def _in_its_form(vector: Vector) -> _EncodedColumn:
    """Encode any column. Dates, lists and maps keep their columnar layout (``form``)."""
    if (cells := encoded_cells(vector)) is not None:
        return _EncodedColumn(Kind.OBJECT, cells, values=[len(vector)], form="dates")
    keys: tuple[str, ...] = ()
    if isinstance(vector, StructVector):
        form = next(name for name, kind in _STRUCTS.items() if kind is type(vector))
        children = vector.fields
        keys = vector.keys
    elif isinstance(vector, ListVector) and len(vector):
        lists, places = vector.distinct()
        form = "lists"
        children = Vector(Kind.INT, places), Vector(Kind.INT, lists.sizes), lists.elements()
    else:
        return _packed(vector)
    present = None if vector.present is None else vector.present.tobytes()
    return _EncodedColumn(
        Kind.OBJECT, b"", present, list(keys), form, list(map(_in_its_form, children))
    )


def _of_form(column: _EncodedColumn) -> Vector:
    """Decode a column that has a ``form``. Raises ``ValueError`` if its parts do not agree."""
    children = list(map(_vector, column.children))
    present = None if column.valid is None else np.frombuffer(column.valid, np.bool_)
    lengths = set() if present is None else {len(present)}
    match column.form, column.values, children:
        case "dates", [int(count)], [] if count <= len(column.numbers):
            if (found := decoded_cells(column.numbers, 0, count)) is not None:
                return found[0]
        case "lists", [], [places, sizes, elements] if places.kind is sizes.kind is Kind.INT:
            sizes_add_up = sizes.data.min() >= 0 and sum(sizes.data.tolist()) == len(elements)
            places_are_valid = places.data.min() >= 0 and places.data.max() < len(sizes)
            if sizes_add_up and places_are_valid and lengths <= {len(places)}:
                return ListVector(places.data, FlatLists(sizes.data, elements), present)
        case form, keys, [_, *_] if form in _STRUCTS:
            # A map has one string key for each field. Tuples and paths have no keys.
            keys_are_valid = list(map(type, keys)) == [str] * len(children) * (form == "maps")
            if keys_are_valid and len(lengths | set(map(len, children))) == 1:
                return _STRUCTS[form](children, tuple(keys), present)
    raise ValueError("a column of dates, lists or maps is malformed")


def _vector(column: _EncodedColumn) -> Vector:
    """Decode any column."""
    if column.form:
        return _of_form(column)
    kind = column.kind
    if kind >= Kind.STRING:
        return objects(column.values if kind is Kind.STRING else unpack_value(column.values), kind)
    valid = None if column.valid is None else np.frombuffer(column.valid, np.bool_)
    return Vector.of(kind, np.frombuffer(column.numbers, _DTYPES.get(kind, "<i8")), valid)


def pack_value(value: Any) -> Any:
    """Encode a value. Raises ``GraphError`` if it cannot be sent."""
    return _packed_value(value, Work())


def _packed_value(value: Any, work: Work) -> Any:
    kind = type(value)
    if kind in _PLAIN:
        return value
    if kind is list or kind is tuple or kind is dict:
        work.enter(len(value))
        items = [_packed_value(item, work) for item in (value.values() if kind is dict else value)]
        work.level -= 1
        return dict(zip(value, items, strict=True)) if kind is dict else items
    if kind is NodeRef or kind is RelationshipRef:
        return Ext(_NODE if kind is NodeRef else _RELATIONSHIP, encode_value(value.id))
    if kind is PathRef and not value.virtual:
        return Ext(_PATH, encode_value([value.nodes, value.relationships]))
    refuse_wide(value, "sent")
    return Ext(_STORED, encode_value(value))


def unpack_value(packed: Any) -> Any:
    """Decode a value. Raises ``CorruptionError`` if it is malformed."""
    kind = type(packed)
    if kind is list:
        return [unpack_value(item) for item in packed]
    if kind is dict:
        return {key: unpack_value(item) for key, item in packed.items()}
    if kind is not Ext:
        return packed
    value = decode_value(bytes(packed.data))
    if packed.code == _PATH:
        return PathRef(tuple(value[0]), tuple(value[1]))
    return {_NODE: NodeRef, _RELATIONSHIP: RelationshipRef}.get(packed.code, lambda v: v)(value)


def pack_tree(node: Any) -> Any:
    """Encode a plan or an expression. Raises ``GraphError`` if a literal cannot be sent."""
    kind = type(node)
    if kind is tuple:
        return [pack_tree(item) for item in node]
    if isinstance(node, Enum):
        return {_class_name(kind): node.name}
    if (names := field_names(kind)) is not None:
        return {_class_name(kind): {name: pack_tree(getattr(node, name)) for name in names}}
    if isinstance(node, StaysLocal):
        return None
    return node if kind in _PLAIN else Ext(_STORED, encode_value(node))


def unpack_tree(packed: Any, classes: dict[str, type]) -> Any:
    """Decode a plan or an expression.

    Raises ``ValueError`` or ``CorruptionError`` if it is malformed, or from another version.
    """
    if type(packed) is list:
        return tuple(unpack_tree(item, classes) for item in packed)
    if type(packed) is not dict:
        return unpack_value(packed)
    ((name, fields),) = packed.items()
    kind: Any = classes.get(name)
    if isinstance(kind, EnumType) and isinstance(fields, str) and fields in kind.__members__:
        return kind[fields]
    if kind is None or type(fields) is not dict or tuple(fields) != field_names(kind):
        raise ValueError(f"a plan has an unknown {name}")
    return kind(**{key: unpack_tree(value, classes) for key, value in fields.items()})


def classes_in(*packages: ModuleType) -> dict[str, type]:
    """Map the names of the packages' exported classes to the classes, for ``unpack_tree``."""
    found = (value for package in packages for value in vars(package).values())
    return {_class_name(kind): kind for kind in found if isinstance(kind, type)}


def _class_name(kind: type) -> str:
    return f"{kind.__module__.removeprefix('rayft.graph.cypher.')}.{kind.__name__}"
