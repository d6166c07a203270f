"""Auxiliary messages: the messages between servers that are not part of the Raft protocol.

Such a message travels in the same envelope as Raft's messages (``envelope.py``), and its first byte
identifies its type::

    0xD1 digest        index u64, digest 16 bytes
    0xD2 piece wanted  at least u64, index u64, term u64, offset u64
    0xD3 piece         index u64, term u64, offset u64, total u64, then data
    0xD4 disk          free bytes u64
    0xD5 asked         question u32, term u32
    0xD6 answered      question u32, 4 zero bytes, index u64
    0xD7 connected     entries to apply u64, servers u8, then of each: id u32, incarnation u64
    0xD8 kind wanted   witness u8: 0 or 1
    0xD9 memory        data bytes u64, limit bytes u64, index u64
    0xDA empty entry   index u64
    0xDB repair        MessagePack (``repair_messages.py``)
    0xDC views wanted  of each view: database i64, index u64
    0xDD health        MessagePack (``health/figures.py``)
    0xDE last seen     MessagePack (``hosts/rollbacks.py``)
    0xDF morsels       MessagePack (``morsel_messages.py``)
    0xE0 history       MessagePack (``hosts/rollbacks.py``)

Like all messages between servers, these may be lost, duplicated or delayed, so requests are
retried.
"""

import struct
from typing import Any

from msgspec import DecodeError, Struct, msgpack, structs

from rayft.actors.database.health.figures import HealthMessage, Probe, ProbeReply
from rayft.actors.database.rpc.morsel_messages import MorselMessage
from rayft.actors.database.rpc.repair_messages import RepairMessage
from rayft.actors.database.storage.incarnations_file import LastSeen

# The first bytes of the messages, in the order of the table above.
_DIGEST, _WANTED, _CHUNK, _DISK, _ASKED, _ANSWERED, _CONNECTED, _KIND, _MEMORY = range(0xD1, 0xDA)
_ENTRY = 0xDA
_REPAIR = 0xDB
_VIEWS = 0xDC
_HEALTH, _LAST_SEEN, _MORSELS, _HISTORY = range(0xDD, 0xE1)
_PACKED_DECODERS: dict[int, msgpack.Decoder[Any]] = {
    _REPAIR: msgpack.Decoder(RepairMessage),
    _HEALTH: msgpack.Decoder(HealthMessage),
    _MORSELS: msgpack.Decoder(MorselMessage),
}
_CHUNK_FORM = struct.Struct("<BQQQQ")
_CONNECTED_HEAD = struct.Struct("<BQB")
_CONNECTED_FORM = struct.Struct("<IQ")  # one record per server
_VIEW_FORM = struct.Struct("<qQ")


class DigestFound(Struct, frozen=True):
    """A message with the digest of the sender's graph as of the log index ``index``."""

    index: int
    digest: bytes


class SnapshotPieceWanted(Struct, frozen=True):
    """A request for a chunk of the snapshot (index, term) from ``offset`` on.

    If that snapshot is unavailable, or ``index`` is 0, the request is for the newest snapshot from
    its beginning, which must cover the log up to ``at_least``.
    """

    at_least: int
    index: int
    term: int
    offset: int


class SnapshotPiece(Struct, frozen=True):
    """A piece of the file of a snapshot; ``total`` is the size of the file."""

    index: int
    term: int
    offset: int
    total: int
    data: bytes


class DiskRoom(Struct, frozen=True):
    """A message to the leader with the free space on the sender's disk."""

    free_bytes: int


class MemoryRoom(Struct, frozen=True):
    """Reports to the leader how much memory the sender's data uses at log index ``index``."""

    data_bytes: int
    limit_bytes: int
    index: int


class EmptyEntryWanted(Struct, frozen=True):
    """Asks the leader to extend the log to ``index``, with an empty entry if necessary."""

    index: int


class FreshnessAsked(Struct, frozen=True):
    """A follower's request for the leader's read index.

    ``term`` holds the low 32 bits of the sender's term at the time of sending.
    """

    question: int
    term: int = 0


class FreshnessTold(Struct, frozen=True):
    """The leader's read index, which covers all writes acknowledged before the request.

    A majority has confirmed that the sender led.
    """

    question: int
    index: int


class Connected(Struct, frozen=True):
    """A message to the leader with the (id, incarnation) of the servers that the sender reaches.

    ``unapplied`` is the number of committed entries that the sender has not applied yet.
    """

    servers: tuple[tuple[int, int], ...]
    unapplied: int = 0


class KindWanted(Struct, frozen=True):
    """A message that tells a server, before it is added, whether it is to be a witness."""

    witness: bool


class ViewsWanted(Struct, frozen=True):
    """Asks the leader to keep the snapshots used by transactions in the sender's readers."""

    views: tuple[tuple[int, int], ...]  # (database number, log index) pairs


class LastSeenRecords(Struct, frozen=True):
    """A message with what the sender has seen of servers, which may include the receiver."""

    servers: tuple[LastSeen, ...]


class History(Struct, frozen=True):
    """A summary of a leader's committed log, sent to a member that does not follow it.

    ``terms`` has the first index and the term of the last runs of entries, the newest first.
    """

    leader: LastSeen
    receiver: LastSeen
    commit_index: int
    terms: tuple[tuple[int, int], ...]


AuxiliaryMessage = (
    DigestFound
    | SnapshotPieceWanted
    | SnapshotPiece
    | DiskRoom
    | MemoryRoom
    | EmptyEntryWanted
    | FreshnessAsked
    | FreshnessTold
    | Connected
    | KindWanted
    | ViewsWanted
    | LastSeenRecords
    | History
    | RepairMessage
    | MorselMessage
    | HealthMessage
)


# The messages of a fixed size, by their first byte. Their fields follow it in their order.
_FIXED: dict[int, tuple[type[AuxiliaryMessage], struct.Struct]] = {
    _DIGEST: (DigestFound, struct.Struct("<BQ16s")),
    _WANTED: (SnapshotPieceWanted, struct.Struct("<BQQQQ")),
    _DISK: (DiskRoom, struct.Struct("<BQ")),
    _ASKED: (FreshnessAsked, struct.Struct("<BII")),
    _ANSWERED: (FreshnessTold, struct.Struct("<BI4xQ")),
    _KIND: (KindWanted, struct.Struct("<B?")),
    _MEMORY: (MemoryRoom, struct.Struct("<BQQQ")),
    _ENTRY: (EmptyEntryWanted, struct.Struct("<BQ")),
}
_FIXED_BY_CLASS = {kind: (first, form) for first, (kind, form) in _FIXED.items()}


class SendAuxiliary(Struct, frozen=True):
    """An event that makes the server loop send a message to a peer."""

    peer: int
    message: AuxiliaryMessage


def is_auxiliary(data: bytes) -> bool:
    """Whether a message between servers is an auxiliary one, and not one of Raft's."""
    return _DIGEST <= data[0] <= _HISTORY if data else False


def is_about_directories(data: bytes) -> bool:
    """Whether this is a message that may come without an envelope, as it does to a suspect."""
    return data[0] in (_LAST_SEEN, _HISTORY) if data else False


def encode_auxiliary(message: AuxiliaryMessage) -> bytes:
    if type(message) in _FIXED_BY_CLASS:
        first, form = _FIXED_BY_CLASS[type(message)]
        return form.pack(first, *structs.astuple(message))
    match message:
        case SnapshotPiece():
            head = _CHUNK_FORM.pack(
                _CHUNK, message.index, message.term, message.offset, message.total
            )
            return head + message.data
        case MorselMessage():
            return bytes((_MORSELS,)) + msgpack.encode(message)
        case Probe() | ProbeReply():
            return bytes((_HEALTH,)) + msgpack.encode(message)
        case LastSeenRecords():
            return bytes((_LAST_SEEN,)) + msgpack.encode(message.servers)
        case History():
            return bytes((_HISTORY,)) + msgpack.encode(message)
        case Connected():
            head = _CONNECTED_HEAD.pack(_CONNECTED, message.unapplied, len(message.servers))
            return head + b"".join(_CONNECTED_FORM.pack(*server) for server in message.servers)
        case ViewsWanted():
            return bytes((_VIEWS,)) + b"".join(_VIEW_FORM.pack(*view) for view in message.views)
        case _:
            return bytes((_REPAIR,)) + msgpack.encode(message)


def decode_auxiliary(data: bytes) -> AuxiliaryMessage:
    """Decode an auxiliary message. Raises ``ValueError`` if the bytes are not one."""
    try:
        if data[0] in _FIXED:
            kind, form = _FIXED[data[0]]
            values = form.unpack(data)
            if form.pack(*values) == data:  # its flag is 0 or 1, and its padding is zero
                return kind(*values[1:])
        if data[0] == _CONNECTED:
            _, unapplied, count = _CONNECTED_HEAD.unpack_from(data)
            servers = data[_CONNECTED_HEAD.size :]
            if len(servers) == count * _CONNECTED_FORM.size:
                return Connected(tuple(_CONNECTED_FORM.iter_unpack(servers)), unapplied)
        if data[0] == _CHUNK:
            _, index, term, offset, total = _CHUNK_FORM.unpack_from(data)
            return SnapshotPiece(index, term, offset, total, data[_CHUNK_FORM.size :])
        if data[0] == _VIEWS:
            return ViewsWanted(tuple(_VIEW_FORM.iter_unpack(data[1:])))
        if data[0] == _LAST_SEEN:
            return LastSeenRecords(msgpack.decode(data[1:], type=tuple[LastSeen, ...]))
        if data[0] == _HISTORY:
            return msgpack.decode(data[1:], type=History)
        if data[0] in _PACKED_DECODERS:
            message: AuxiliaryMessage = _PACKED_DECODERS[data[0]].decode(data[1:])
            return message
    except (struct.error, IndexError, DecodeError) as error:
        raise ValueError(f"a message from another server is damaged: {error}") from error
    raise ValueError("a message from another server is damaged or comes from a newer version")
