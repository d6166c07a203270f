"""Defines the MessagePack messages between a server and one of its reader processes.

Both ends run the same version, so the form may change freely.
"""

from typing import Any

from msgspec import Struct, msgpack

from rayft.actors.database.admission.usage import Overload
from rayft.actors.database.execution.query_log import TextTotals
from rayft.actors.database.rpc.morsel_messages import MorselMessage
from rayft.actors.database.rpc.replies import Reply
from rayft.actors.raft.messages import Entry


class _Message(Struct, tag=True, array_like=True, gc=False):
    pass


class Asked(_Message):
    """A request that the server forwards to a reader. ``call`` replaces the request's id."""

    call: int
    request: bytes  # as ``codec.encode_requests`` writes it


class Answer(_Message):
    """A reader's reply to a request that the server has forwarded (``Asked``)."""

    call: int
    reply: Reply


class EntriesWanted(_Message):
    """A reader's request for the committed log entries after an index."""

    after: int


class Entries(_Message):
    """The answer to ``EntriesWanted``. ``entries`` is None if the log no longer has them."""

    after: int
    entries: list[Entry] | None
    committed: int


class IndexWanted(_Message):
    """A reader's request for a read index. The answer repeats its ``number``."""

    number: int


class IndexTold(_Message):
    """The read index: no write acknowledged before the ``IndexWanted`` has a higher index.

    ``index`` is None if no leader has confirmed one.
    """

    number: int
    index: int | None


class Tick(_Message):
    """The server's periodic status message, which the reader answers with a ``Report``."""

    committed: int
    memory_bytes_max: int  # the limit on the reader's private memory


class Report(_Message):
    """A reader's health, and what it has done since its last report."""

    endpoints: tuple[str, ...]  # where gateways reach it
    is_current: bool  # the reader keeps up with the log
    memory_bytes: int  # private memory
    transactions: int  # the number of open transactions
    running: int  # statements in query threads
    # The reader has recently run a large statement, and may use its whole allowance.
    is_borrowing: bool
    # (database number, log index) of the snapshot of each long-open explicit transaction.
    held: list[tuple[int, int]]
    backups: int  # the number of backups that the reader has begun
    read_seconds: float  # see ``QueryLog.read_seconds``
    totals: list[tuple[int, TextTotals]]  # query statistics, each with its database's number
    is_busy: bool = False  # whether the reader's event loop uses most of a core
    waiting: int = 0  # statements that wait for their turn
    overload: Overload | None = None


class Logged(_Message):
    """A line that a reader sends for the server's query log."""

    fields: dict[str, Any]


class ParallelRead(_Message):
    """A message about a parallel read, in either direction (``morsels/``)."""

    message: MorselMessage


class Damaged(_Message):
    """A reader's report that a checkpoint block has a wrong checksum, or cannot be read."""

    name: bytes


ToReader = Asked | Entries | IndexTold | Tick | ParallelRead
ToServer = Answer | EntriesWanted | IndexWanted | Report | Logged | Damaged | ParallelRead

encode = msgpack.Encoder().encode
# Both raise ``ValueError`` if the message is damaged.
decode_for_reader = msgpack.Decoder(ToReader).decode
decode_for_server = msgpack.Decoder(ToServer).decode
