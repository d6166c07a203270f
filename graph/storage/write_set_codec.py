"""The binary encoding of write sets, for the log and for messages between servers.

::

    "RW" u8 version, u8 0, u32 operations, operation ..., u32 CRC-32 of all before it

An operation is a tag byte and its fields; arrays and property columns stay columns. Ids that are a
range are two numbers; integers take the fewest bytes that hold a column's minimum and maximum;
booleans and validity are packed to bits. All numbers are little-endian. A later version may add
operations and column forms under new tags; an unknown tag or version is refused, never guessed. For
example, indexes and constraints that the first servers lacked (those on relationships, text
indexes, constraints other than uniqueness) have their own tags, while the original kinds keep their
encoding. Indexes with options have a third tag. Data for the change log, the graph catalog or
triggers follows the operations, under more tags.

The change of one entity has the bytes of an operation with one row, and is read back as a change.

Version 2 adds a column form: a float32 matrix, for equally long lists of floats that lose no
precision in 32 bits. Only the Raft log and imports use it, and only for a write set that has such a
column.

``encode`` and ``decode`` are the entry points. An *annex* is data other than a step, such as
before-images or a change of a trigger. It is written after the steps as a tag, a length and its
bytes, and the header counts it as an operation. A new tag needs a case in ``encoded_pieces`` and
one in ``_read_operation_or_annex``.

For example, ``SET n.age = 30`` on node 7 is this operation::

    u8 3 (SetNodeProperty);  ids: u8 0 (a range), u32 1, i64 7;  key: u16 3, "age";
    column: u8 Kind.INT, u8 0 (no nulls), u8 3 (64 bits), i64 30
"""

import struct
from collections.abc import Callable, Sequence
from functools import lru_cache
from itertools import accumulate, pairwise
from typing import Any

import numpy as np
import numpy.typing as npt
from zlib_ng.zlib_ng import crc32

from rayft.graph.errors import CorruptionError, LimitError, write_set_too_large
from rayft.graph.limits import OPERATION_ROWS_MAX, WRITE_SET_BYTES_MAX, WRITE_SET_OPERATIONS_MAX
from rayft.graph.storage.base.byte_strings import ByteStrings
from rayft.graph.storage.base.distinct import is_ascending
from rayft.graph.storage.base.value_codec import (
    read_float_lists,
    read_value,
    write_float_lists,
    write_value,
)
from rayft.graph.storage.cells.list_cells import decoded_lists
from rayft.graph.storage.cells.tagged_cells import object_bytes
from rayft.graph.storage.cells.temporal_cells import decoded_cells
from rayft.graph.storage.entity_changes import (
    ENTITY_CHANGES,
    LabelAdded,
    LabelRemoved,
    NewNode,
    NewRelationship,
    NodeDeleted,
    NodeValue,
    RelationshipDeleted,
    RelationshipValue,
)
from rayft.graph.storage.projections.catalog import CatalogChange
from rayft.graph.storage.schema import (
    LABEL,
    NODE,
    RANGE,
    UNIQUE,
    WITH_OPTIONS,
    ConstraintSpec,
    IndexSpec,
    Options,
)
from rayft.graph.storage.sources import decode_source_change, encode_source_change
from rayft.graph.storage.triggers import decode_change, encode_change
from rayft.graph.storage.write_set import (
    AddLabel,
    CreateConstraint,
    CreateIndex,
    CreateNodes,
    CreateRelationships,
    DeleteNodes,
    DeleteRelationships,
    DropConstraint,
    DropIndex,
    Operation,
    RemoveLabel,
    SetNodeProperty,
    SetRelationshipProperty,
    WriteSet,
)
from rayft.graph.values.arrow_texts import KERNEL_ROWS_MIN, ArrowTexts, text_array, text_buffers
from rayft.graph.values.nested.float_lists import MATRIX_WIDTHS, FloatLists
from rayft.graph.values.vector import BoolArray, IntArray, Kind, Vector

VERSION = 1
MATRIX_VERSION = 2

_MAGIC = b"RW"
_HEADER = struct.Struct("<2sBBI")
_U16 = struct.Struct("<H")
_U32 = struct.Struct("<I")
_I64 = struct.Struct("<q")
_IDS_RANGE = struct.Struct("<BIq")
_IDS_ARRAY = struct.Struct("<BI")
_ANNEX = struct.Struct("<BI")  # a tag, and the length of its data
_VECTOR = struct.Struct("<BB")
_ONE_ROW = struct.Struct("<BBIq")  # an operation's tag, and its ids as a range
_TWO_IDS = struct.Struct("<BIqBIq")
_ONE_FLOAT = struct.Struct("<BBd")
_ONE_STRING = struct.Struct("<BBI")

# The forms of an array of ids: consecutive, 32 bits each, or 64 bits each.
_RANGE, _NARROW, _WIDE = range(3)
_HAS_NULLS = 1
_MATRIX_KIND = 16
# The maximum factor by which a write set grows when it is encoded without matrices.
_MATRIX_EXPANSION = 3
_INT_DTYPES = (np.dtype("<i1"), np.dtype("<i2"), np.dtype("<i4"), np.dtype("<i8"))
# Below this many rows, finding the narrowest integer costs more than it saves.
_NARROW_ROWS_MIN = 16  # tuning only; tests vary it from 1 to 4
# The header of a one-row column: its kind, the flag for no nulls, and other constant fields.
_INTEGER_HEAD = bytes([Kind.INT, 0, len(_INT_DTYPES) - 1])
_STRING_KIND = int(Kind.STRING)
_FLOAT_KIND = int(Kind.FLOAT)
_OBJECT_KIND = int(Kind.OBJECT)
# The bytes after the tag of an operation with one row: a range of ids of length 1.
_ONE_ID = bytes([_RANGE]) + _U32.pack(1)

_ColumnWriter = Callable[[bytearray, Vector], None]
_Piece = bytes | bytearray | memoryview

_TAGS: dict[type, int] = {
    CreateNodes: 1,
    CreateRelationships: 2,
    SetNodeProperty: 3,
    SetRelationshipProperty: 4,
    AddLabel: 5,
    RemoveLabel: 6,
    DeleteNodes: 7,
    DeleteRelationships: 8,
    CreateIndex: 9,
    DropIndex: 10,
    CreateConstraint: 11,
    DropConstraint: 12,
}
_CHANGE_TAGS: dict[type, int] = {
    NewNode: _TAGS[CreateNodes],
    NewRelationship: _TAGS[CreateRelationships],
    NodeValue: _TAGS[SetNodeProperty],
    RelationshipValue: _TAGS[SetRelationshipProperty],
    LabelAdded: _TAGS[AddLabel],
    LabelRemoved: _TAGS[RemoveLabel],
    NodeDeleted: _TAGS[DeleteNodes],
    RelationshipDeleted: _TAGS[DeleteRelationships],
}
_CHANGE_TYPES = {tag: kind for kind, tag in _CHANGE_TAGS.items()}
_EXTENDED_INDEX = 13
_EXTENDED_CONSTRAINT = 14
_SEARCHED_INDEX = 15
_CAPTURE = 16
_LOG_SETTINGS = 17
_CATALOG_CHANGE = 18
_TRIGGER_CHANGE = 24
_DEPENDENT_CONSTRAINT = 25
_RESTORES_RELATIONSHIPS = 26
_CONFIRMED = 27
_SOURCE_CHANGE = 28
# The first bytes of a write set that has only ``confirmed``.
CONFIRMED_PREFIX = _HEADER.pack(_MAGIC, VERSION, 0, 1) + bytes([_CONFIRMED])
_TYPES = {
    **{tag: kind for kind, tag in _TAGS.items()},
    _EXTENDED_INDEX: CreateIndex,
    _EXTENDED_CONSTRAINT: CreateConstraint,
    _DEPENDENT_CONSTRAINT: CreateConstraint,
    _SEARCHED_INDEX: CreateIndex,
}


# encoding


def encode(write_set: WriteSet, *, matrices: bool = False) -> bytes:
    """Encode a write set. Set ``matrices`` only if all readers support version 2.

    A write set for the change log keeps version 1, because other clusters read its bytes.

    Raises ``LimitError`` if the result exceeds one log entry, or a value overflows its field.
    """
    return b"".join(encoded_pieces(write_set, matrices=matrices))


def encoded_pieces(write_set: WriteSet, *, matrices: bool = False) -> list[_Piece]:
    """Like ``encode``, but leaves it to the caller to join the bytes, and so to copy them."""
    steps: list[Any] = write_set.steps
    annexes = [(_CAPTURE, write_set.capture)] if write_set.capture else []
    if write_set.log_settings:
        annexes.append((_LOG_SETTINGS, write_set.log_settings))
    if write_set.restores_relationships:
        annexes.append((_RESTORES_RELATIONSHIPS, b"\x01"))
    if write_set.confirmed:
        annexes.append((_CONFIRMED, write_set.confirmed))
    for change in write_set.projections:
        annexes.append((_CATALOG_CHANGE, change.encode()))  # noqa: PERF401 - mostly there is none
    if write_set.triggers:
        annexes += [(_TRIGGER_CHANGE, encode_change(change)) for change in write_set.triggers]
    if write_set.sources:
        annexes += [(_SOURCE_CHANGE, encode_source_change(each)) for each in write_set.sources]
    out = bytearray(_HEADER.pack(_MAGIC, VERSION, 0, len(steps) + len(annexes)))
    writer: _MatrixWriter | None = None
    matrix_bytes = 0
    for step in steps:
        try:
            if type(step) in ENTITY_CHANGES:
                _write_change(out, step)
            elif matrices and not write_set.capture:
                writer = writer or _MatrixWriter()
                _write_operation(out, step, writer.write_column)
                matrix_bytes = writer.size_bytes
            else:
                _write_operation(out, step, write_vector)
        except struct.error as error:
            raise LimitError(
                f"a name, list or number of this transaction is too large to be written: {error}"
            ) from error
        if len(out) + matrix_bytes > WRITE_SET_BYTES_MAX:
            raise write_set_too_large()
    if len(out) + matrix_bytes > WRITE_SET_BYTES_MAX // _MATRIX_EXPANSION and has_matrices(out):
        # Encode again without matrices. A logged write set must also fit the size limit in version
        # 1, and this one might not.
        return encoded_pieces(write_set)
    pieces: list[_Piece] = [out] if writer is None else writer.pieces(out)
    for tag, data in annexes:
        pieces += _ANNEX.pack(tag, len(data)), data
    checksum = 0
    for piece in filter(len, pieces):
        checksum = crc32(piece, checksum)
    pieces.append(_U32.pack(checksum))
    return pieces


def has_matrices(data: bytes | bytearray) -> bool:
    """Whether an encoded write set has float32 matrix columns, which require version 2."""
    return data.startswith(_MAGIC) and data[len(_MAGIC)] == MATRIX_VERSION


def _write_change(out: bytearray, change: Any) -> None:
    """Append a single-entity change, with the bytes of an operation of one row."""
    kind = type(change)
    out += _ONE_ROW.pack(_CHANGE_TAGS[kind], _RANGE, 1, change.id)
    if kind is NodeValue or kind is RelationshipValue:
        out += _encoded_name(change.key)
        _write_one_value(out, change.value)
    elif kind is NewNode or kind is NewRelationship:
        if kind is NewNode:
            _write_names(out, change.labels)
        else:
            out += _encoded_name(change.type)
            out += _TWO_IDS.pack(_RANGE, 1, change.source, _RANGE, 1, change.target)
        out += _U16.pack(len(change.properties))
        for key, value in change.properties.items():
            out += _encoded_name(key)
            _write_one_value(out, value)
    elif kind is LabelAdded or kind is LabelRemoved:
        out += _encoded_name(change.label)


def _write_one_value(out: bytearray, value: Any) -> None:
    """Append a property column of one row."""
    kind = type(value)
    if kind is int:
        out += _INTEGER_HEAD
        out += _I64.pack(value)
    elif kind is str:
        text = value.encode("utf-8", "surrogatepass")
        out += _ONE_STRING.pack(_STRING_KIND, 0, len(text))
        out += text
    elif kind is float:
        out += _ONE_FLOAT.pack(_FLOAT_KIND, 0, value)
    else:
        out += _VECTOR.pack(_OBJECT_KIND, 0)
        write_value(out, value)


def _write_operation(out: bytearray, op: Operation, write_column: _ColumnWriter) -> None:
    """Append the tag and the fields of a columnar operation or of a schema change."""
    out.append(_tag_of(op))
    if isinstance(op, CreateNodes):
        _write_ids(out, op.ids)
        _write_names(out, op.labels)
        _write_properties(out, op.properties, write_column)
    elif isinstance(op, CreateRelationships):
        _write_ids(out, op.ids)
        out += _encoded_name(op.type)
        _write_ids(out, op.sources)
        _write_ids(out, op.targets)
        _write_properties(out, op.properties, write_column)
    elif isinstance(op, (SetNodeProperty, SetRelationshipProperty)):
        _write_ids(out, op.ids)
        out += _encoded_name(op.key)
        write_column(out, op.values)
    elif isinstance(op, (AddLabel, RemoveLabel)):
        _write_ids(out, op.ids)
        out += _encoded_name(op.label)
    elif isinstance(op, (DeleteNodes, DeleteRelationships)):
        _write_ids(out, op.ids)
    elif isinstance(op, (CreateIndex, CreateConstraint)):
        spec = op.spec
        out.append(op.if_not_exists)
        for name in (spec.resolved_name(), spec.kind, spec.entity, spec.label):
            out += _encoded_name(name)
        _write_names(out, spec.properties)
        if isinstance(spec, ConstraintSpec) and _needs_newer_tags(spec):
            out += _encoded_name(spec.type)
        elif isinstance(spec, IndexSpec) and spec.kind in WITH_OPTIONS:
            _write_names(out, spec.more_labels)
            write_options(out, spec.options)
    else:
        out.append(op.if_exists)
        out += _encoded_name(op.name)


def write_options(out: bytearray, options: Options) -> None:
    """Append the options of an index."""
    _write_names(out, tuple(name for name, _ in options))
    for _, value in options:
        write_value(out, value)


def _tag_of(op: Operation) -> int:
    if isinstance(op, CreateIndex) and op.spec.kind in WITH_OPTIONS:
        return _SEARCHED_INDEX
    if isinstance(op, CreateIndex) and _needs_newer_tags(op.spec):
        return _EXTENDED_INDEX
    if isinstance(op, CreateConstraint) and _needs_newer_tags(op.spec):
        return _DEPENDENT_CONSTRAINT if op.spec.is_dependent else _EXTENDED_CONSTRAINT
    return _TAGS[type(op)]


def _needs_newer_tags(spec: IndexSpec | ConstraintSpec) -> bool:
    """Whether encoding an index or constraint needs a tag that the earliest releases lack."""
    known = (UNIQUE,) if isinstance(spec, ConstraintSpec) else (LABEL, RANGE)
    return spec.entity != NODE or spec.kind not in known


@lru_cache(maxsize=4_096)
def _encoded_name(name: str) -> bytes:
    encoded = name.encode("utf-8", "surrogatepass")
    return _U16.pack(len(encoded)) + encoded


def _write_names(out: bytearray, names: tuple[str, ...]) -> None:
    out += _U16.pack(len(names))
    for name in names:
        out += _encoded_name(name)


def _write_properties(
    out: bytearray, properties: dict[str, Vector], write_column: _ColumnWriter
) -> None:
    out += _U16.pack(len(properties))
    for key, vector in properties.items():
        out += _encoded_name(key)
        write_column(out, vector)


def _write_ids(out: bytearray, ids: IntArray) -> None:
    count = len(ids)
    first = ids.item(0)
    if count == 1 or (ids.item(-1) - first == count - 1 and is_ascending(ids)):
        out += _IDS_RANGE.pack(_RANGE, count, first)
        return
    narrow = not np.count_nonzero(ids >> 32)
    out += _IDS_ARRAY.pack(_NARROW if narrow else _WIDE, count)
    out += ids.astype("<u4" if narrow else "<i8").tobytes()


class _MatrixWriter:
    """Encodes the float32 matrix columns of one write set.

    The matrix data is left out until the output is joined, so it is copied only once.
    """

    def __init__(self) -> None:
        self.size_bytes = 0
        self._numbers: list[tuple[int, memoryview]] = []  # (offset in the output, matrix data)

    def write_column(self, out: bytearray, vector: Vector) -> None:
        """Append a column, as a matrix if possible. A matrix sets the header's version to 2."""
        if not isinstance(vector, FloatLists) or (matrix := vector.as_float32()) is None:
            write_vector(out, vector)
            return
        out[len(_MAGIC)] = MATRIX_VERSION
        out += _VECTOR.pack(_MATRIX_KIND, 0) + _U32.pack(vector.width)
        out += vector.null_mask().tobytes()
        self._numbers.append((len(out), matrix.astype("<f4", copy=False).ravel().data))
        self.size_bytes += matrix.nbytes

    def pieces(self, out: bytearray) -> list[_Piece]:
        """Return the parts of ``out``, with the matrix data between them."""
        view = memoryview(out)
        start = 0
        pieces = list[_Piece]()
        for position, numbers in self._numbers:
            pieces += view[start:position], numbers
            start = position
        return [*pieces, view[start:]]


def write_vector(out: bytearray, vector: Vector) -> None:
    """Encode a property column and append it to ``out``. The row count is not included."""
    kind = vector.kind
    if kind is Kind.STRING:
        _write_strings(out, vector)
        return
    if kind is Kind.OBJECT:
        out += _VECTOR.pack(kind, 0)
        if isinstance(vector, FloatLists):
            write_float_lists(out, vector)
        elif (encoded := object_bytes(vector)) is not None:
            out += encoded.amid_zeros(~vector.null_mask()).data
        else:
            for value in vector.data.tolist():
                write_value(out, value)
        return
    nulls = vector.valid is not None and not vector.valid.all()
    out += _VECTOR.pack(kind, _HAS_NULLS if nulls else 0)
    if nulls:
        out += np.packbits(vector.null_mask()).tobytes()
    if kind is Kind.INT:
        _write_integers(out, vector.data)
    elif kind is Kind.FLOAT:
        out += vector.data.astype("<f8", copy=False).tobytes()
    elif kind is Kind.BOOL:
        out += np.packbits(vector.data).tobytes()
    else:
        raise TypeError(f"values of the type {kind.name} cannot be stored as properties")


def _write_integers(out: bytearray, data: npt.NDArray[Any]) -> None:
    """Append integers in the narrowest of 1, 2, 4 or 8 bytes, after that type's index."""
    type_index = 3
    if len(data) >= _NARROW_ROWS_MIN:
        low = int(data.min())
        high = int(data.max())
        # The next narrower type has ``8 << (width - 1)`` bits. Take it while both extremes fit.
        while (
            type_index
            and -(1 << (8 << (type_index - 1)) - 1) <= low
            and high < 1 << (8 << (type_index - 1)) - 1
        ):
            type_index -= 1
    out.append(type_index)
    out += data.astype(_INT_DTYPES[type_index], copy=False).tobytes()


def _write_strings(out: bytearray, vector: Vector) -> None:
    """Append a column of strings: a mask of its nulls if any, each length, and all UTF-8."""
    array = None
    if isinstance(vector, ArrowTexts):
        present = ~vector.null_mask()
        nulls = not present.all()
        array = text_array(vector.take(present) if nulls else vector)
    if array is not None:
        offsets, utf8 = text_buffers(array)
        counts = np.zeros(len(vector), "<u4")
        counts[present] = np.diff(offsets)
        lengths = counts.tobytes()
        data = utf8.tobytes()
    else:
        texts = vector.data.tolist()
        nulls = not all(texts) and None in texts
        data, sizes = _joined_utf8([text or "" for text in texts] if nulls else texts)
        lengths = struct.pack(f"<{len(sizes)}I", *sizes)
    out += _VECTOR.pack(Kind.STRING, _HAS_NULLS if nulls else 0)
    if nulls:
        out += np.packbits(vector.null_mask()).tobytes()
    out += lengths
    out += data


def _joined_utf8(texts: Sequence[str]) -> tuple[bytes, list[int]]:
    """Encode strings as one run of UTF-8, and return it with each string's byte length."""
    whole = "".join(texts)
    data = whole.encode("utf-8", "surrogatepass")
    if len(data) == len(whole):
        return data, list(map(len, texts))
    return data, [
        len(text if text.isascii() else text.encode("utf-8", "surrogatepass")) for text in texts
    ]


# decoding


def decode(data: bytes) -> WriteSet:
    """Decode a write set. Raises ``CorruptionError`` if the bytes are not valid."""
    if len(data) < _HEADER.size + 4:
        raise CorruptionError(f"a write set of {len(data)} bytes is truncated")
    magic, version, _, count = _HEADER.unpack_from(data)
    if magic != _MAGIC:
        raise CorruptionError("these bytes are not a write set")
    if version not in (VERSION, MATRIX_VERSION):
        raise CorruptionError(
            f"write set of version {version}, but this server reads versions up to "
            f"{MATRIX_VERSION}; upgrade it"
        )
    end = len(data) - 4
    if _U32.unpack_from(data, end)[0] != crc32(memoryview(data)[:end]):
        raise CorruptionError("a write set is damaged: its checksum does not match")
    if count > WRITE_SET_OPERATIONS_MAX:
        raise CorruptionError(f"a write set of {count} operations is too large")
    write_set = WriteSet([], [])
    position = _HEADER.size
    try:
        for _ in range(count):
            kind = _CHANGE_TYPES.get(data[position])
            if kind is not None and data.startswith(_ONE_ID, position + 1):
                position = _read_change(data, position, kind, write_set.steps)
            else:
                position = _read_operation_or_annex(ByteReader(data, position, end), write_set)
    except (struct.error, ValueError, IndexError, OverflowError) as error:
        raise CorruptionError(f"a write set is damaged: {error}") from error
    if position > end:
        raise CorruptionError("the last step of a write set extends beyond the end of its block")
    if position < end:
        raise CorruptionError(f"{end - position} bytes after the end of a write set")
    return write_set


# Each reader of a single change takes a position and returns the next one. They do not check
# bounds: an overlong field yields a position past the end, which ``decode`` rejects.


def _read_change(data: bytes, position: int, kind: type, steps: list[Any]) -> int:
    """Read the change of one entity that starts at ``position``, and append it to ``steps``."""
    # The id follows the tag, the form of the ids, and their count of four bytes.
    (entity,) = _I64.unpack_from(data, position + 6)
    position += _ONE_ROW.size
    if kind is NodeValue or kind is RelationshipValue:
        key, value, position = _read_property(data, position)
        steps.append(kind(entity, key, value))
    elif kind is NewNode:
        labels = []
        position += 2
        # The two bytes just passed are the number of labels.
        for _ in range(data[position - 2] | data[position - 1] << 8):
            label, position = _read_name(data, position)
            labels.append(label)
        properties, position = _read_properties(data, position)
        steps.append(NewNode(entity, tuple(labels), properties))
    elif kind is NewRelationship:
        type_name, position = _read_name(data, position)
        form, count, source, other_form, other_count, target = _TWO_IDS.unpack_from(data, position)
        if not (form == other_form == _RANGE and count == other_count == 1):
            raise CorruptionError(
                "a write set has different numbers of relationship ids and end nodes"
            )
        properties, position = _read_properties(data, position + _TWO_IDS.size)
        steps.append(NewRelationship(entity, type_name, source, target, properties))
    elif kind is LabelAdded or kind is LabelRemoved:
        label, position = _read_name(data, position)
        steps.append(kind(entity, label))
    else:
        steps.append(kind(entity))
    return position


def _read_name(data: bytes, position: int) -> tuple[str, int]:
    stop = position + 2 + (data[position] | data[position + 1] << 8)
    return data[position + 2 : stop].decode("utf-8", "surrogatepass"), stop


def _read_properties(data: bytes, position: int) -> tuple[dict[str, Any], int]:
    properties = {}
    position += 2
    # The two bytes just passed are the number of properties.
    for _ in range(data[position - 2] | data[position - 1] << 8):
        key, value, position = _read_property(data, position)
        properties[key] = value
    return properties, position


def _read_property(data: bytes, position: int) -> tuple[str, Any, int]:
    """Read a property key and its one-row column; return key, value and next position."""
    key, start = _read_name(data, position)
    # A column starts with its kind and its null flag. The common forms are read directly.
    if data.startswith(_INTEGER_HEAD, start):
        return key, _I64.unpack_from(data, start + 3)[0], start + 11
    kind = data[start]
    has_nulls = data[start + 1]
    if kind == _STRING_KIND and not has_nulls:
        stop = start + 6 + _U32.unpack_from(data, start + 2)[0]
        return key, data[start + 6 : stop].decode("utf-8", "surrogatepass"), stop
    if kind == _FLOAT_KIND and not has_nulls:
        return key, _ONE_FLOAT.unpack_from(data, start)[2], start + _ONE_FLOAT.size
    if kind == _OBJECT_KIND:
        return key, *read_value(data, start + _VECTOR.size)
    reader = ByteReader(data, start, len(data))
    return key, reader.vector(1).to_list()[0], reader.position


def _read_operation_or_annex(reader: ByteReader, write_set: WriteSet) -> int:
    """Read a columnar operation, or data for the change log, graph catalog or triggers."""
    tag = reader.u8()
    if tag == _CAPTURE:
        write_set.capture = reader.raw(reader.u32())
    elif tag == _LOG_SETTINGS:
        write_set.log_settings = reader.raw(reader.u32())
    elif tag == _RESTORES_RELATIONSHIPS:
        write_set.restores_relationships = any(reader.raw(reader.u32()))
    elif tag == _CONFIRMED:
        write_set.confirmed = reader.raw(reader.u32())
    elif tag == _CATALOG_CHANGE:
        write_set.projections += (CatalogChange.decode(reader.raw(reader.u32())),)
    elif tag == _SOURCE_CHANGE:
        write_set.sources += (decode_source_change(reader.raw(reader.u32())),)
    elif tag == _TRIGGER_CHANGE:
        write_set.triggers += (decode_change(reader.raw(reader.u32())),)
    else:
        write_set.steps.append(_read_operation(reader, tag))
    return reader.position


def _read_operation(reader: ByteReader, tag: int) -> Operation:
    """Read the fields of the operation whose ``tag`` has just been read."""
    kind = _TYPES.get(tag)
    if kind is None:
        raise CorruptionError(f"unknown operation {tag} in a write set; is it of a newer version?")
    if kind is CreateNodes:
        ids = reader.ids()
        return CreateNodes(ids, reader.names(), reader.properties(len(ids)))
    if kind is CreateRelationships:
        return _read_relationships(reader)
    if kind is SetNodeProperty or kind is SetRelationshipProperty:
        ids = reader.ids()
        operation: Operation = kind(ids, reader.name(), reader.vector(len(ids)))
        return operation
    if kind is AddLabel:
        return AddLabel(reader.ids(), reader.name())
    if kind is RemoveLabel:
        return RemoveLabel(reader.ids(), reader.name())
    if kind is DeleteNodes:
        return DeleteNodes(reader.ids())
    if kind is DeleteRelationships:
        return DeleteRelationships(reader.ids())
    return _read_schema_operation(reader, kind, tag)


def _read_relationships(reader: ByteReader) -> CreateRelationships:
    ids = reader.ids()
    type_name = reader.name()
    sources = reader.ids()
    targets = reader.ids()
    if not len(ids) == len(sources) == len(targets):
        raise CorruptionError("a write set has different numbers of relationship ids and end nodes")
    return CreateRelationships(ids, type_name, sources, targets, reader.properties(len(ids)))


def _read_schema_operation(reader: ByteReader, kind: type, tag: int) -> Operation:
    """Read the creation or the drop of an index or a constraint."""
    is_conditional = reader.u8() != 0
    name = reader.name()
    if kind is DropIndex:
        return DropIndex(name, is_conditional)
    if kind is DropConstraint:
        return DropConstraint(name, is_conditional)
    index_kind = reader.name()
    entity = reader.name()
    label = reader.name()
    properties = reader.names()
    if kind is CreateIndex:
        searched = tag == _SEARCHED_INDEX
        more, options = (reader.names(), reader.options()) if searched else ((), ())
        spec = IndexSpec(label, properties, index_kind, name, entity, more, options)
        return CreateIndex(spec, is_conditional)
    is_dependent = tag == _DEPENDENT_CONSTRAINT
    types = reader.name() if is_dependent or tag == _EXTENDED_CONSTRAINT else ""
    return CreateConstraint(
        ConstraintSpec(label, properties, index_kind, name, entity, types, is_dependent),
        is_conditional,
    )


class ByteReader:
    """A cursor over bytes that never goes beyond ``end``."""

    __slots__ = ("data", "end", "position")

    def __init__(self, data: bytes, position: int, end: int) -> None:
        self.data = data
        self.position = position
        self.end = end

    def take(self, length: int) -> int:
        """Advance by ``length`` bytes, and return the position at which they start."""
        start = self.position
        if length > self.end - start:
            raise CorruptionError(
                f"a field of {length} bytes at byte {start} extends beyond the end of its block"
            )
        self.position = start + length
        return start

    def u8(self) -> int:
        start = self.position
        if start >= self.end:
            # This raises the error.
            self.take(1)
        self.position = start + 1
        return self.data[start]

    def u16(self) -> int:
        start = self.take(2)
        return self.data[start] | self.data[start + 1] << 8

    def u32(self) -> int:
        return int(_U32.unpack_from(self.data, self.take(4))[0])

    def i64(self) -> int:
        return int(_I64.unpack_from(self.data, self.take(8))[0])

    def raw(self, length: int) -> bytes:
        start = self.take(length)
        return self.data[start : start + length]

    def array(self, dtype: npt.DTypeLike, count: int) -> npt.NDArray[Any]:
        """Read ``count`` numbers as a read-only view."""
        form = np.dtype(dtype)
        start = self.take(form.itemsize * count)
        return np.frombuffer(self.data, form, count, start)

    def bits(self, count: int) -> BoolArray:
        packed = self.array(np.uint8, (count + 7) // 8)
        return np.unpackbits(packed, count=count).astype(np.bool_)

    def name(self) -> str:
        data = self.data
        length_at = self.take(2)
        start = self.take(data[length_at] | data[length_at + 1] << 8)
        return data[start : self.position].decode("utf-8", "surrogatepass")

    def names(self) -> tuple[str, ...]:
        return tuple([self.name() for _ in range(self.u16())])

    def options(self) -> Options:
        """Read the options of an index."""
        found: list[tuple[str, str | int | bool]] = []
        for name in self.names():
            value, self.position = read_value(self.data, self.position)
            if not isinstance(value, (str, int, bool)):
                raise CorruptionError(f"the option {name} of an index has a damaged value")
            found.append((name, value))
        # This raises if the values have run past the end.
        self.take(0)
        return tuple(found)

    def ids(self) -> IntArray:
        form = self.u8()
        count = self.u32()
        if not 0 < count <= OPERATION_ROWS_MAX:
            raise CorruptionError(f"an operation has an invalid number of rows: {count}")
        if form == _RANGE:
            first = self.i64()
            return np.arange(first, first + count, dtype=np.int64)
        if form == _NARROW:
            return self.array("<u4", count).astype(np.int64)
        if form == _WIDE:
            return self.array("<i8", count).astype(np.int64)
        raise CorruptionError(f"unknown form {form} of an array of ids")

    def properties(self, rows: int) -> dict[str, Vector]:
        return {self.name(): self.vector(rows) for _ in range(self.u16())}

    def vector(self, rows: int) -> Vector:
        """Read a property column of ``rows`` rows."""
        tag = self.u8()
        flags = self.u8()
        if tag == _MATRIX_KIND:
            return self._matrix(rows)
        if tag == Kind.OBJECT:
            # Try the bulk decoders, which return (vector, end position) or None.
            column = self.data, self.position, rows
            if (
                found := read_float_lists(*column)
                or decoded_cells(*column)
                or decoded_lists(*column)
            ):
                self.take(found[1] - self.position)
                return found[0]
            values = []
            view = self.data
            for _ in range(rows):
                value, self.position = read_value(view, self.position)
                values.append(value)
            # This raises if the values have run past the end.
            self.take(0)
            return Vector.objects(values)
        nulls = self.bits(rows) if flags & _HAS_NULLS else None
        if tag == Kind.STRING:
            return self._strings(rows, nulls)
        valid = None if nulls is None else ~nulls
        if tag == Kind.INT:
            width = self.u8()
            if width >= len(_INT_DTYPES):
                raise CorruptionError(f"unknown width {width} of an integer column")
            narrow = _INT_DTYPES[width]
            start = self.take(narrow.itemsize * rows)
            data = np.frombuffer(self.data, narrow, rows, start).astype(np.int64)
            return Vector(Kind.INT, data, valid)
        if tag == Kind.FLOAT:
            return Vector(Kind.FLOAT, self.array("<f8", rows).astype(np.float64), valid)
        if tag == Kind.BOOL:
            return Vector(Kind.BOOL, self.bits(rows), valid)
        raise CorruptionError(f"unknown kind {tag} of a property column")

    def _matrix(self, rows: int) -> Vector:
        width = self.u32()
        present = self.array(np.uint8, rows) == 0
        if width not in MATRIX_WIDTHS:
            raise CorruptionError(f"a column of float lists has the invalid width {width}")
        floats = self.array("<f4", int(present.sum()) * width)
        return FloatLists(floats.reshape(-1, width), present)

    def _strings(self, rows: int, nulls: BoolArray | None) -> Vector:
        """Read the lengths and the UTF-8 of ``rows`` strings. ``nulls`` marks the null rows."""
        sizes = self.array("<u4", rows).astype(np.int64)
        blob = self.raw(int(sizes.sum()))
        if rows >= KERNEL_ROWS_MIN:
            strings = ByteStrings.of_sizes(sizes, np.frombuffer(blob, np.uint8))
            if (column := ArrowTexts.of_utf8(strings.offsets, strings.data)) is not None:
                return column if nulls is None else column.with_nulls(~nulls)
        spans = pairwise(accumulate(sizes.tolist(), initial=0))
        texts: list[str | None]
        if blob.isascii():
            whole = blob.decode("ascii")
            texts = [whole[start:end] for start, end in spans]
        else:
            texts = [blob[start:end].decode("utf-8", "surrogatepass") for start, end in spans]
        if nulls is not None:
            for row in np.flatnonzero(nulls).tolist():
                texts[row] = None
        return Vector.objects(texts, Kind.STRING)
