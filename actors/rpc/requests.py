"""What a gateway and a server say to each other: requests and replies, in batches.

A message between actors costs about 0.7 ms however small it is, so everything that waits travels
together: a message is a run of requests, or of replies, in a fixed binary form. Results travel as
finished Bolt bytes (``Reply.head``, ``body``, ``tail``), which the gateway only copies to its
client. Nothing is ever pickled.

Outcome of a request, in the words of ``actors.errors``: ``NOT_LEADER`` and ``OVERLOADED`` say that
it was not done and never will be; ``FAILED`` carries the error to show, and was not done either.
No reply at all means unknown; for a write the gateway then asks the next leader (``OUTCOME``),
which knows every transaction id that was committed.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable
from dataclasses import dataclass
from enum import IntEnum
from typing import NamedTuple

from rayft.actors.auth.users import CLUSTER
from rayft.actors.formats import COLUMNS
from rayft.bolt.versions import PROTOCOLS, Dialect

__all__ = [
    "ANY_STALENESS",
    "DIALECTS",
    "HANDLE_DIALECT",
    "MESSAGE_BYTES_MAX",
    "STALE",
    "WRITTEN",
    "Op",
    "Part",
    "Reply",
    "Request",
    "Status",
    "decode_replies",
    "decode_requests",
    "dialect_number",
    "encode_replies",
    "encode_requests",
    "lost_replies",
    "readable_dialect",
]


# A place in this tuple stands for a dialect in messages: add only to its end.
DIALECTS: tuple[Dialect, ...] = (
    PROTOCOLS[5, 4].dialect,
    PROTOCOLS[4, 4].dialect,
    PROTOCOLS[4, 4].dialect._replace(utc=True),
    PROTOCOLS[5, 6].dialect,
    PROTOCOLS[5, 7].dialect,
    PROTOCOLS[5, 8].dialect,
    PROTOCOLS[6, 0].dialect,
    PROTOCOLS[6, 1].dialect,
    # The Python handle's: all values, and answers as they were before GQL's.
    PROTOCOLS[5, 4].dialect._replace(vectors=True, uuids=True),
    # The same, since it speaks Bolt: the newest version's, and rows by columns.
    PROTOCOLS[6, 1].dialect._replace(columns=True),
)
HANDLE_DIALECT = DIALECTS[8]
# What a server that does not know columns is told in place of the last.
_ROWS_DIALECT, _COLUMNS_DIALECT = 7, 9
_NUMBERS = {dialect: number for number, dialect in enumerate(DIALECTS)}


def dialect_number(dialect: Dialect) -> int:
    """The dialect's place in ``DIALECTS``: how a ``Request`` names it."""
    return _NUMBERS[dialect]


def readable_dialect(number: int, server_format: int) -> int:
    """The dialect that a server of that format (``formats.py``) writes for such a client."""
    return _ROWS_DIALECT if number == _COLUMNS_DIALECT and server_format < COLUMNS else number


# ``Request.staleness_ms_max`` of a read that takes whatever its server has, however old it is.
ANY_STALENESS = 2**32 - 1


class Op(IntEnum):
    """What is asked. A server answers what it does not know yet as FAILED (``UNKNOWN``)."""

    UNKNOWN = 0  # a gateway of a newer version asks for something; never sent
    RUN = 1  # autocommit; with ``tx``, inside that explicit transaction
    PULL = 2  # ``count`` more rows of ``cursor``
    DISCARD = 3  # end of ``cursor`` without its rows
    BEGIN = 4  # the request's id becomes the transaction's id
    COMMIT = 5
    ROLLBACK = 6
    OUTCOME = 7  # was the write with id ``cursor`` committed? ``query`` as in RUN, or empty
    RAFT_INFO = 8
    STORAGE_INFO = 9
    CANCEL = 10  # drop whatever connection ``cursor`` has: cursors, transactions, running queries
    # A statement about the cluster (``administration.py``), for the leader; the reply's ``body`` is
    # a PackStream list of columns and rows. ``cursor`` 1: an earlier leader may have done it.
    ADMINISTER = 12
    # What became of the transaction that its client calls ``name``? If nothing yet, nothing will.
    # ``cursor``: log index before which it cannot have been sent.
    SETTLE = 11
    BACKUP = 13  # the graph of this server as rows of bytes (``backup.py``)
    RESTORE = 14  # a step of a restore (``restore_statements.py``), for the leader
    # What clients' transactions this server has (``running_transactions.ROW``), and to end some by
    # their names: ``parameters`` is a PackStream list of these; the reply's ``body`` a map to what
    # came of it.
    TRANSACTIONS = 15
    TERMINATE = 16
    # A user's function, for the leader: ``parameters`` has its name and registration (empty: forget
    # it). Only the Python handle's gateway side sends it.
    REGISTER = 17
    RESTART = 18  # the server that is asked is to end politely and to be started again
    # Who a user is (``parameters``: the name), for a gateway that checks a password; ``read`` 1: as
    # far as the server asked knows, at once. The reply's ``body``: a map (``user_registry.py``).
    IDENTIFY = 19
    # Users as the reply's ``body``: all of them, or the one who asks.
    SHOW_USERS = 20
    SHOW_MYSELF = 21
    # A change of users (``user_changes.py``), for the leader; OWN_PASSWORD: of the one who asks.
    CHANGE_USERS = 22
    OWN_PASSWORD = 23
    # The change log's settings, or transactions of a followed database (``change_stream.py``), for
    # the leader.
    CHANGE_LOG = 24
    # A part of a query's rows, from the state that a transaction on this server reads: ``name`` is
    # a ``Part``. The transaction may be another gateway's.
    READ_PART = 25
    LOG = 26  # committed log entries, from the leader, for an archive (``log_archiving.py``)
    # The default version of Cypher: for the leader (``engine_changes.py``), and as far as the
    # server asked knows it.
    SET_LANGUAGE = 27
    SHOW_LANGUAGE = 28


class Part(NamedTuple):
    """One of several reads that show the same state of the graph."""

    gateway: int  # whose transaction holds that state
    transaction: int
    number: int  # from 0
    total: int

    def encode(self) -> bytes:
        """As ``Request.name`` of READ_PART."""
        return "/".join(map(str, self)).encode()

    @staticmethod
    def decode(name: bytes) -> Part:
        """Raises ``ValueError``, ``TypeError``: it is none."""
        part = Part(*map(int, name.split(b"/")))
        if not 0 <= part.number < part.total:
            raise ValueError(f"there is no part {part.number} of {part.total}")
        return part


class Status(IntEnum):
    """How it ended."""

    DONE = 0  # all rows are here, ``tail`` is the final summary
    MORE = 1  # ``count`` rows are here and there are more
    PARTIAL = 2  # fewer than ``count`` rows, only because the reply is full: ask for the rest
    # Not done; ``head`` is a status code, ``body`` a message, ``tail`` openCypher's name of it.
    FAILED = 3
    NOT_LEADER = 4  # not done; ``index`` is the term of the server that says so
    OVERLOADED = 5  # not done
    ABSENT = 6  # OUTCOME, SETTLE: certainly not committed, in the past and in the future
    FORGOTTEN = 7  # OUTCOME, SETTLE: too long ago to tell
    LOST = 8  # answered, but the answer is gone: to the gateway, as if the server were


@dataclass(slots=True)
class Request:
    """One request. ``id`` rises with every request of a gateway and is never used twice.

    Only the router changes one: it fills in ``term``, ``attempt`` and what is left of the time each
    time that it sends it.
    """

    id: int
    op: Op
    connection: int = 0  # which client connection of the gateway: owner of cursors
    read: bool = False  # access mode: may be answered by any server, must not write
    dialect: int = 0  # how values are written: a place in ``DIALECTS``
    tx: int = 0  # id of the explicit transaction, 0 for none
    cursor: int = 0
    count: int = -1  # rows wanted now; -1 all
    qid: int = -1  # Bolt's number of the result within its transaction; -1 outside
    bookmark: int = 0  # log index that must have been applied before
    term: int = 0  # write: the term in which the server asked is believed to lead
    acknowledged: int = 0  # all ids below this one have been answered to their clients
    timeout_ms: int = 0
    query: bytes = b""
    parameters: bytes = b""  # PackStream map
    name: bytes = b""  # what the client calls the transaction: RUN (autocommit), BEGIN, SETTLE
    notifications: int = 0  # which of them the client does not want (``bolt.notifications``)
    # Each sending has a number of its own, and the reply says which one it answers: what a deposed
    # leader refuses late must not pass for the answer of its successor.
    attempt: int = 0
    # Who asks, as in ``users.py``. The router fills it in, too: with whoever it acts for.
    login: int = CLUSTER
    # In read mode: only the leader answers, once a majority has confirmed that it leads.
    linearizable: bool = False
    # In read mode: the graph may be so old, counted from when the server got the request; -1: as
    # the server thinks right.
    staleness_ms_max: int = -1
    # What the client says of a transaction that may write: a PackStream map, for the change log.
    metadata: bytes = b""
    serializable: bool = False  # BEGIN with write access: see ``execution/recording.py``


# Marks in ``Reply.tail``, which only ends a result that is DONE. MORE, PARTIAL: these rows are of a
# write, which is committed. NOT_LEADER: this server's graph is older than the read allows.
WRITTEN, STALE = b"written", b"stale"


@dataclass(slots=True)
class Reply:
    id: int
    status: Status
    index: int = 0  # bookmark: log index of what was read or written
    rows: int = 0  # in ``body``
    head: bytes = b""
    body: bytes = b""
    tail: bytes = b""  # or a mark, see above
    attempt: int = 0  # the request's


_REQUEST = struct.Struct("<QQBBBQQQqqQQQIII")
_REPLY = struct.Struct("<QQBQIIII")

# One message between actors; a batch larger than this is sent in several.
MESSAGE_BYTES_MAX = 8 * 2**20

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
_STATUSES = {int(status): status for status in Status}

_CUT_SHORT = "a message is shorter than the lengths in it say"


def encode_requests(requests: Iterable[Request]) -> bytes:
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


def decode_requests(data: bytes) -> list[Request]:
    """Raises ``ValueError`` for a message that is cut short."""
    try:
        return _decode_requests(data)
    except struct.error as error:
        raise ValueError(f"a message of requests is damaged: {error}") from error


def _decode_requests(data: bytes) -> list[Request]:
    requests: list[Request] = []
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
            Request(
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
    """And where it ends."""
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
        sizes = (len(r.head), len(r.body), len(r.tail))
        front = _REPLY.pack(r.id, r.attempt, r.status, r.index, r.rows, *sizes)
        parts += (front, r.head, r.body, r.tail)
    return b"".join(parts)


def lost_replies(replies: Iterable[Reply]) -> list[Reply]:
    """In place of replies that take too much memory: the gateway hears that there were some."""
    return [Reply(r.id, Status.LOST, attempt=r.attempt) for r in replies]


def decode_replies(data: bytes) -> list[Reply]:
    """Raises ``ValueError`` for a message that is cut short or names no status of ours."""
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
        replies.append(
            Reply(
                identity,
                _STATUSES[status],
                index,
                rows,
                data[offset:middle],
                data[middle:end],
                data[end:last],
                attempt,
            )
        )
        offset = last
    return replies
