"""The versioned wire format of Raft's peer messages. Decoding validates its input strictly.

    version u8 | type u8 | term u64 | sender u32 | receiver u32 | body        (big-endian)

    PreVoteRequest                last_index u64, last_term u64
    VoteRequest                   last_index u64, last_term u64; from version 2 on, transfer u8
    PreVoteReply, VoteReply       granted u8 (0 or 1)
    Append                        previous_index u64, previous_term u64, commit u64, count u32,
                                  then each entry: term u64, kind u8, length u32, data
    AppendReply                   success u8, index u64, hint_index u64, hint_term u64
    Heartbeat                     commit u64, context u64, answer u8; in version 3, lease_ms u32
    HeartbeatReply                context u64; in version 3, lease_ms u32
    SnapshotChunk                 index u64, snapshot_term u64, offset u64, total u64, last u8,
                                  length u32, data
    SnapshotReply                 index u64, snapshot_term u64, offset u64
    TimeoutNow                    last_index u64                               (version 2)

A message goes out in the oldest version that can represent it, so that servers of version 1
understand all but a transfer of leadership (TimeoutNow, and a VoteRequest whose ``transfer`` is
set) and requests for a lease. Indexes of entries are not sent: they follow ``previous_index``.
There is no checksum, because the transport has one. Decoding reads nothing twice, never recurses,
and allocates in proportion to the bytes that are there, never to a length that they declare.
"""

from dataclasses import fields
from operator import attrgetter
from struct import Struct
from typing import Any

from rayft.actors.raft.errors import CodecError
from rayft.actors.raft.messages import (
    PEER_MESSAGE_TYPES,
    Append,
    AppendReply,
    Entry,
    EntryKind,
    Heartbeat,
    HeartbeatReply,
    PeerMessage,
    PreVoteReply,
    PreVoteRequest,
    SnapshotChunk,
    SnapshotReply,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)

# The newest wire version. All versions from 1 up to it can be decoded.
WIRE_VERSION = 3

# A message's type number on the wire is its index in this tuple, so only append to it.
_TYPES = PEER_MESSAGE_TYPES
_NUMBERS = {kind: number for number, kind in enumerate(_TYPES)}

_HEADER = Struct(">BBQII")
_APPEND = Struct(">QQQI")
_ENTRY = Struct(">QBI")
_CHUNK = Struct(">QQQQBI")

# The bodies of a fixed size, by the version that has introduced them. A body holds the message's
# fields after those of the header, in their order. A second body adds the last field.
_BODIES: dict[type, dict[int, Struct]] = {
    PreVoteRequest: {1: Struct(">QQ")},
    PreVoteReply: {1: Struct(">?")},
    VoteRequest: {1: Struct(">QQ"), 2: Struct(">QQ?")},
    VoteReply: {1: Struct(">?")},
    AppendReply: {1: Struct(">?QQQ")},
    Heartbeat: {1: Struct(">QQ?"), 3: Struct(">QQ?I")},
    HeartbeatReply: {1: Struct(">Q"), 3: Struct(">QI")},
    SnapshotReply: {1: Struct(">QQQ")},
    TimeoutNow: {2: Struct(">Q")},
}
_FIELDS = {kind: attrgetter(*(field.name for field in fields(kind))) for kind in _BODIES}

_KINDS = tuple(EntryKind)


# Encoding


def encode(message: PeerMessage) -> bytes:
    """Encode a peer message, in the oldest wire version that can represent it.

    Raises:
        KeyError: not a peer message.
        struct.error: a number does not fit its field; a bug of the sender.
    """
    kind = type(message)
    head = _NUMBERS[kind], message.term, message.sender, message.receiver
    if isinstance(message, Append):
        return _encode_append(_HEADER.pack(1, *head), message)
    if isinstance(message, SnapshotChunk):
        place = message.index, message.snapshot_term, message.offset, message.total
        body = _CHUNK.pack(*place, message.last, len(message.data))
        return b"".join((_HEADER.pack(1, *head), body, message.data))
    bodies = _BODIES[kind]
    # The message's fields after term, sender and receiver.
    values = _FIELDS[kind](message)[3:]
    version = max(bodies)
    # If the field that the newer version has added is unset, the older version suffices.
    if len(bodies) > 1 and not values[-1]:
        version = min(bodies)
        values = values[:-1]
    return _HEADER.pack(version, *head) + bodies[version].pack(*values)


def _encode_append(header: bytes, message: Append) -> bytes:
    entries = message.entries
    parts = [
        header,
        _APPEND.pack(message.previous_index, message.previous_term, message.commit, len(entries)),
    ]
    pack = _ENTRY.pack
    for entry in entries:
        data = entry.data
        parts.append(pack(entry.term, entry.kind, len(data)))
        parts.append(data)
    return b"".join(parts)


# Decoding


def decode(data: bytes) -> PeerMessage:
    """Decode a peer message: the inverse of ``encode``.

    Raises:
        CodecError: another version, an unknown type, or bytes that are missing, left over or out
            of range.
    """
    if len(data) < _HEADER.size:
        raise CodecError(f"{len(data)} bytes are shorter than a header of {_HEADER.size}")
    version, number, term, sender, receiver = _HEADER.unpack_from(data)
    if not 1 <= version <= WIRE_VERSION:
        raise CodecError(
            f"wire version {version} is not 1 to {WIRE_VERSION}: upgrade the older server"
        )
    kind = _TYPES[number] if number < len(_TYPES) else None
    head = term, sender, receiver
    if kind is Append:
        return _decode_append(head, data)
    if kind is SnapshotChunk:
        return _decode_chunk(head, data)
    if kind is None or version < min(_BODIES[kind]):
        raise CodecError(f"unknown message type {number}")
    body_layout = next(
        body_layout for since, body_layout in reversed(_BODIES[kind].items()) if since <= version
    )
    body = data[_HEADER.size :]
    if len(body) != body_layout.size:
        raise CodecError(
            f"{kind.__name__} has {len(data)} bytes instead of {_HEADER.size + body_layout.size}"
        )
    values = body_layout.unpack(body)
    if body_layout.pack(*values) != body:  # ``Struct`` reads any byte but 0 as true
        raise CodecError(f"{kind.__name__} has a flag that is neither 0 nor 1")
    message: PeerMessage = kind(*head, *values)
    return message


_Head = tuple[int, int, int]


def _leading(form: Struct, data: bytes, kind: type) -> tuple[Any, ...]:
    """Unpack the fixed fields with which the body of an Append or a SnapshotChunk begins."""
    if len(data) < _HEADER.size + form.size:
        raise CodecError(f"{kind.__name__} ends after {len(data)} bytes, within its fixed fields")
    return form.unpack_from(data, _HEADER.size)


def _decode_append(head: _Head, data: bytes) -> PeerMessage:
    previous_index, previous_term, commit, count = _leading(_APPEND, data, Append)
    position = _HEADER.size + _APPEND.size
    end = len(data)
    if count * _ENTRY.size > end - position:
        raise CodecError(f"Append declares {count} entries in {end - position} bytes")
    unpack = _ENTRY.unpack_from
    entry_size = _ENTRY.size
    entries: list[Entry] = []
    for index in range(previous_index + 1, previous_index + 1 + count):
        if position + entry_size > end:
            raise CodecError(f"Append ends within entry {index}")
        term, entry_kind, length = unpack(data, position)
        position += entry_size
        if entry_kind >= len(_KINDS):
            raise CodecError(f"entry {index} is of unknown kind {entry_kind}")
        if length > end - position:
            raise CodecError(
                f"entry {index} declares {length} bytes, but only {end - position} remain"
            )
        entries.append(Entry(index, term, _KINDS[entry_kind], data[position : position + length]))
        position += length
    if position != end:
        raise CodecError(f"Append has {end - position} bytes left over")
    return Append(*head, previous_index, previous_term, commit, tuple(entries))


def _decode_chunk(head: _Head, data: bytes) -> PeerMessage:
    index, term, offset, total, last, length = _leading(_CHUNK, data, SnapshotChunk)
    start = _HEADER.size + _CHUNK.size
    if length != len(data) - start:
        raise CodecError(f"SnapshotChunk declares {length} bytes, but has {len(data) - start}")
    if last > 1:
        raise CodecError("SnapshotChunk has a flag that is neither 0 nor 1")
    return SnapshotChunk(*head, index, term, offset, data[start:], last == 1, total)
