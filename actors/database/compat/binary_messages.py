"""The binary form in which servers and gateways of formats 1 to 3 send requests and replies.

All kinds of requests have the same fields here. ``typed_requests.py`` says what the fields mean for
each kind.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable
from dataclasses import dataclass
from enum import IntEnum

from rayft.actors.database.auth.users import CLUSTER
from rayft.actors.database.rpc.replies import Reply, Status

__all__ = [
    "BinaryRequest",
    "Op",
    "decode_replies",
    "decode_requests",
    "encode_replies",
    "encode_requests",
]


class Op(IntEnum):
    """The kind of a request."""

    UNKNOWN = 0
    RUN = 1
    PULL = 2
    DISCARD = 3
    BEGIN = 4
    COMMIT = 5
    ROLLBACK = 6
    OUTCOME = 7
    RAFT_INFO = 8
    STORAGE_INFO = 9
    CANCEL = 10
    SETTLE = 11
    ADMINISTER = 12
    BACKUP = 13
    RESTORE = 14
    TRANSACTIONS = 15
    TERMINATE = 16
    REGISTER = 17
    RESTART = 18
    IDENTIFY = 19
    SHOW_USERS = 20
    SHOW_MYSELF = 21
    CHANGE_USERS = 22
    OWN_PASSWORD = 23
    CHANGE_LOG = 24
    READ_PART = 25
    LOG = 26
    SET_LANGUAGE = 27
    SHOW_LANGUAGE = 28


@dataclass(slots=True)
class BinaryRequest:
    """A request of any kind, with its fields in the order of ``_decode_requests``."""

    id: int
    op: Op
    connection: int = 0
    read: bool = False
    dialect: int = 0
    tx: int = 0
    cursor: int = 0
    count: int = -1
    qid: int = -1
    bookmark: int = 0
    term: int = 0
    acknowledged: int = 0
    timeout_ms: int = 0
    query: bytes = b""
    parameters: bytes = b""
    name: bytes = b""
    notifications: int = 0
    attempt: int = 0
    login: int = CLUSTER
    linearizable: bool = False
    staleness_ms_max: int = -1
    metadata: bytes = b""
    serializable: bool = False


_REQUEST = struct.Struct("<QQBBBQQQqqQQQIII")
_REPLY = struct.Struct("<QQBQIIII")

# Added to an operation's number: behind the parameters stand a length, one byte, and the name. So
# requests without names look as they did before there were names.
_HAS_NAME = 0x80
# Behind that stands the login, 8 bytes, unless it is the cluster's own.
_HAS_LOGIN = 0x40
_LOGIN = struct.Struct("<Q")
# Bits of the access mode. In the last two cases there stand behind all else the age, and which
# notifications the client does not want.
_READ, _LINEARIZABLE, _HAS_STALENESS, _HAS_CHOICE = 1, 2, 4, 8
_HAS_METADATA = 16  # last of all: length, 2 bytes, and the map; for servers of format 3
_SERIALIZABLE = 32
_STALENESS = struct.Struct("<I")
_CHOICE = struct.Struct("<H")

_OPS = {int(op): op for op in Op}
_STATUSES = {int(status): status for status in Status if status <= Status.LOST}
# Marks in the place of a reply's summary, for ``Reply.committed`` and ``Reply.stale``.
_WRITTEN, _STALE = b"written", b"stale"

_CUT_SHORT = "a message is shorter than the lengths in it say"


def encode_requests(requests: Iterable[BinaryRequest]) -> bytes:
    parts: list[bytes] = []
    for r in requests:
        access = _READ * r.read | _LINEARIZABLE * r.linearizable
        if r.staleness_ms_max >= 0:
            access |= _HAS_STALENESS
        if r.notifications:
            access |= _HAS_CHOICE
        if r.metadata:
            access |= _HAS_METADATA
        if r.serializable:
            access |= _SERIALIZABLE
        parts.append(
            _REQUEST.pack(
                r.id,
                r.attempt,
                r.op | (_HAS_NAME if r.name else 0) | (_HAS_LOGIN if r.login != CLUSTER else 0),
                access,
                r.dialect,
                r.connection,
                r.tx,
                r.cursor,
                r.count,
                r.qid,
                r.bookmark,
                r.term,
                r.acknowledged,
                r.timeout_ms,
                len(r.query),
                len(r.parameters),
            )
        )
        parts += (r.query, r.parameters)
        if r.name:
            parts.append(bytes((len(r.name),)) + r.name)
        if r.login != CLUSTER:
            parts.append(_LOGIN.pack(r.login))
        if r.staleness_ms_max >= 0:
            parts.append(_STALENESS.pack(r.staleness_ms_max))
        if r.notifications:
            parts.append(_CHOICE.pack(r.notifications))
        if r.metadata:
            parts += (_CHOICE.pack(len(r.metadata)), r.metadata)
    return b"".join(parts)


def decode_requests(data: bytes) -> list[BinaryRequest]:
    """Decode a binary message of requests. Raises ``ValueError`` if it is cut short."""
    try:
        return _decode_requests(data)
    except struct.error as error:
        raise ValueError(f"a message of requests is damaged: {error}") from error


def _decode_requests(data: bytes) -> list[BinaryRequest]:
    requests: list[BinaryRequest] = []
    offset = 0
    while offset < len(data):
        (
            identity,
            attempt,
            op,
            access,
            dialect,
            connection,
            tx,
            cursor,
            count,
            qid,
            bookmark,
            term,
            acknowledged,
            timeout_ms,
            query_bytes,
            parameter_bytes,
        ) = _REQUEST.unpack_from(data, offset)
        offset += _REQUEST.size
        query = data[offset : offset + query_bytes]
        offset += query_bytes
        parameters = data[offset : offset + parameter_bytes]
        offset += parameter_bytes
        rest = _NO_REST
        if op >= _HAS_LOGIN or access >= _HAS_STALENESS:
            rest, offset = _rest(data, offset, op, access)
        name, login, staleness_ms_max, notifications, metadata = rest
        if offset > len(data):
            raise ValueError(_CUT_SHORT)
        requests.append(
            BinaryRequest(
                identity,
                _OPS.get(op & ~(_HAS_NAME | _HAS_LOGIN), Op.UNKNOWN),
                connection,
                bool(access & _READ),
                dialect,
                tx,
                cursor,
                count,
                qid,
                bookmark,
                term,
                acknowledged,
                timeout_ms,
                query,
                parameters,
                name,
                notifications,
                attempt,
                login,
                bool(access & _LINEARIZABLE),
                staleness_ms_max,
                metadata,
                access & _SERIALIZABLE != 0,
            )
        )
    return requests


# What not every request has: name, login, age, choice of notifications, metadata.
_Rest = tuple[bytes, int, int, int, bytes]
_NO_REST: _Rest = b"", CLUSTER, -1, 0, b""


def _rest(data: bytes, offset: int, op: int, access: int) -> tuple[_Rest, int]:
    """The optional fields of a request, and the offset at which they end."""
    name = b""
    if op & _HAS_NAME:
        name = data[offset + 1 : offset + 1 + data[offset]] if offset < len(data) else b""
        offset += 1 + len(name)
        if not name or len(name) != data[offset - len(name) - 1]:
            raise ValueError(_CUT_SHORT)
    login = CLUSTER
    if op & _HAS_LOGIN:
        (login,) = _LOGIN.unpack_from(data, offset)
        offset += _LOGIN.size
        if login == CLUSTER:
            raise ValueError("a message names the cluster as a user")
    staleness_ms_max = -1
    if access & _HAS_STALENESS:
        (staleness_ms_max,) = _STALENESS.unpack_from(data, offset)
        offset += _STALENESS.size
    notifications = 0
    if access & _HAS_CHOICE:
        (notifications,) = _CHOICE.unpack_from(data, offset)
        offset += _CHOICE.size
        if not notifications:
            raise ValueError("a message is damaged: it chooses among notifications, and none")
    metadata = b""
    if access & _HAS_METADATA:
        (length,) = _CHOICE.unpack_from(data, offset)
        offset += _CHOICE.size + length
        metadata = data[offset - length : offset]
    return (name, login, staleness_ms_max, notifications, metadata), offset


def encode_replies(replies: Iterable[Reply]) -> bytes:
    parts: list[bytes] = []
    for r in replies:
        tail = _WRITTEN if r.committed else _STALE if r.stale else r.tail
        sizes = (len(r.head), len(r.body), len(tail))
        front = _REPLY.pack(r.id, r.attempt, r.status, r.index, r.rows, *sizes)
        parts += (front, r.head, r.body, tail)
    return b"".join(parts)


def decode_replies(data: bytes) -> list[Reply]:
    """Decode a binary message of replies. Raises ``ValueError`` if it is damaged."""
    try:
        return _decode_replies(data)
    except (struct.error, KeyError) as error:
        raise ValueError(f"a message of replies is damaged: {error}") from error


def _decode_replies(data: bytes) -> list[Reply]:
    replies: list[Reply] = []
    offset = 0
    while offset < len(data):
        identity, attempt, status, index, rows, head, body, tail = _REPLY.unpack_from(data, offset)
        offset += _REPLY.size
        middle = offset + head
        end = middle + body
        last = end + tail
        if last > len(data):
            raise ValueError(_CUT_SHORT)
        mark = data[end:last] if status != Status.FAILED else b""
        committed, stale = mark == _WRITTEN, mark == _STALE
        replies.append(
            Reply(
                identity,
                _STATUSES[status],
                index,
                rows,
                data[offset:middle],
                data[middle:end],
                b"" if committed or stale else data[end:last],
                attempt,
                legacy=True,
                committed=committed,
                stale=stale,
            )
        )
        offset = last
    return replies
