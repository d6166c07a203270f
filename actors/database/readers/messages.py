"""The messages between a server and one of its readers, as MessagePack.

Both ends run the same version, so the form may change freely. A *session* is a transaction of the
server in one reader, and a *call* is one request of it. The server numbers both. Times are those of
``clock.server_clock``, which all processes of a host share.
"""

from __future__ import annotations

from typing import Any, TypeAlias

from msgspec import Struct, msgpack

from rayft.actors.database.rpc.replies import Reply
from rayft.actors.database.rpc.requests import Backup, Begin, Discard, Pull, ReadPart, Run
from rayft.actors.raft.messages import Entry

__all__ = [
    "Answer",
    "Close",
    "Damaged",
    "Entries",
    "EntriesWanted",
    "Fetch",
    "Report",
    "Start",
    "Tick",
    "ToReader",
    "ToServer",
    "decode_for_reader",
    "decode_for_server",
    "encode",
]


class _Message(Struct, tag=True, array_like=True, gc=False):
    pass


class Start(_Message):
    """Run a statement or a backup. The first one of a session opens that session."""

    session: int
    call: int
    request: Begin | Run | ReadPart | Backup
    autocommit: bool
    database: int  # its number
    index: int  # the log index of the state that the statement must see
    needed: int  # the log must be applied up to here, for users and functions; at least ``index``
    began_ns: int  # the transaction's time of day
    received: float
    deadline: float


class Fetch(_Message):
    """Go on with a result, or end it."""

    session: int
    call: int
    request: Pull | Discard
    received: float


class Close(_Message):
    """End a session, and stop what it is running. It has no answer."""

    session: int


class Entries(_Message):
    """The answer to ``EntriesWanted``. ``entries`` is None if the log no longer has them."""

    after: int
    entries: list[Entry] | None
    applied: int  # the server's


class Tick(_Message):
    """The server's periodic news, which the reader answers with a ``Report``."""

    applied: int
    memory_bytes_max: int  # that the reader may have for itself


class Answer(_Message):
    """The reply to a call. Nothing was done if its status is one of these two.

    DECLINED: no reader can run the statement. NOT_LEADER: this one lacks its state.
    """

    call: int
    reply: Reply
    run_seconds: float = 0.0
    peak_bytes: int = 0


class EntriesWanted(_Message):
    """Ask for the committed entries behind an index."""

    after: int


class Report(_Message):
    """A reader's health."""

    is_current: bool  # it keeps up with the log
    memory_bytes: int  # that it has for itself
    jobs: dict[int, list[Any]]  # by session, as ``RunningJob.shown`` gives them


class Damaged(_Message):
    """A block of a checkpoint has a wrong checksum, or cannot be read."""

    name: bytes


ToReader: TypeAlias = Start | Fetch | Close | Entries | Tick
ToServer: TypeAlias = Answer | EntriesWanted | Report | Damaged

encode = msgpack.Encoder().encode
# Both raise ``ValueError`` if the message is damaged.
decode_for_reader = msgpack.Decoder(ToReader).decode
decode_for_server = msgpack.Decoder(ToServer).decode
