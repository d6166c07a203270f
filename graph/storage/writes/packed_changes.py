"""The compact log encoding of a small transaction: its single-entity changes as MessagePack.

::

    "RP", [changes (``entity_changes.py``), changes of triggers], u32 CRC-32 of all before it

A library encodes and decodes it in one call. Values other than null, booleans, numbers and strings
are an extension that holds the bytes of ``value_codec.py``. The form is only for the log and for
historical states. Clients and the change log have the encoding of ``write_set_codec.py``, which can
represent any write set.

For example, ``SET n.age = 30`` on node 7 is the change ``[3, 7, "age", 30]``, where 3 is the tag of
``NodeValue``. ``pack`` returns None for a write set that does not suit this form, and
``decode_logged`` reads either form.
"""

import struct
from dataclasses import fields
from operator import attrgetter
from typing import Any

from msgspec import DecodeError, structs
from msgspec.msgpack import Decoder, Encoder, Ext
from zlib_ng.zlib_ng import crc32

from rayft.graph.errors import CorruptionError
from rayft.graph.storage.base.value_codec import read_value, write_value
from rayft.graph.storage.entity_changes import (
    ENTITY_CHANGES,
    EntityChange,
    NewNode,
    NewRelationship,
    NodeValue,
    RelationshipValue,
)
from rayft.graph.storage.triggers import TriggerChange
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.write_set_codec import decode

_MAGIC = b"RP"
_CHECKSUM = struct.Struct("<I")
# Within this size, no name length or property count can overflow its field in the encoding of
# ``write_set_codec.py``, to which the write set may be converted later.
_BYTES_MAX = 65_535
_STEPS_MAX = 4_096
_PLAIN = frozenset([type(None), bool, int, float, str])
_VALUE_EXTENSION = 1
# The logged fields of a write set, other than its steps and trigger changes.
_other_logged_fields = attrgetter(
    *{f.name for f in fields(WriteSet) if f.compare} - {"steps", "triggers"}
)


def pack(write_set: WriteSet) -> bytes | None:
    """Encode a write set as MessagePack; None unless it is a few single-entity changes."""
    if len(write_set.steps) > _STEPS_MAX or any(_other_logged_fields(write_set)):
        return None
    changes: list[Any] = write_set.steps.copy()
    for place, change in enumerate(changes):
        kind = type(change)
        if kind is NodeValue or kind is RelationshipValue:
            if type(change.value) not in _PLAIN:
                changes[place] = kind(change.id, change.key, _as_extension(change.value))
        elif kind is NewNode or kind is NewRelationship:
            if not _PLAIN.issuperset(map(type, change.properties.values())):
                properties = {key: _as_extension(value) for key, value in change.properties.items()}
                changes[place] = structs.replace(change, properties=properties)
        elif kind not in ENTITY_CHANGES:
            return None
    try:
        data = _MAGIC + _ENCODER.encode((changes, write_set.triggers))
    except TypeError, UnicodeEncodeError:  # a subclass of str, or half of a surrogate pair
        return None
    return data + _CHECKSUM.pack(crc32(data)) if len(data) <= _BYTES_MAX else None


def is_packed(data: bytes) -> bool:
    return data.startswith(_MAGIC)


def unpack(data: bytes) -> tuple[list[Any], tuple[TriggerChange, ...]]:
    """Decode the packed form into steps and changes of triggers. Raises ``CorruptionError``."""
    end = -_CHECKSUM.size
    if data[end:] != _CHECKSUM.pack(crc32(data[:end])):
        raise CorruptionError("a write set is damaged: its checksum does not match")
    try:
        return _DECODER.decode(data[len(_MAGIC) : end])
    except (DecodeError, struct.error, ValueError, IndexError, OverflowError) as error:
        raise CorruptionError(f"a write set is damaged: {error}") from error


def decode_logged(data: bytes) -> WriteSet:
    """Decode a logged write set, whether MessagePack or columnar. Raises ``CorruptionError``."""
    if not is_packed(data):
        return decode(data)
    steps, triggers = unpack(data)
    return WriteSet(steps, [], triggers=triggers)


def _as_extension(value: Any) -> Any:
    """Return a plain value as it is, and any other as a MessagePack extension."""
    if type(value) in _PLAIN:
        return value
    out = bytearray()
    write_value(out, value)
    return Ext(_VALUE_EXTENSION, out)


def _decode_extension(extension: int, data: memoryview) -> Any:
    if extension != _VALUE_EXTENSION:
        raise ValueError(f"unknown extension {extension}")
    return read_value(bytes(data), 0)[0]


_ENCODER = Encoder()
_DECODER = Decoder(tuple[list[EntityChange], tuple[TriggerChange, ...]], ext_hook=_decode_extension)
