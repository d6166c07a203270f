"""Prefetches the rows of a long result, so that a distant server needs fewer round trips.

A reply is small, and drivers ask for a thousand rows at a time. That is right for a server on the
gateway's host, but would move only so much in each round trip to a distant one. So the requests for
a result grow while that saves time (``base/pace.py``). The rows that the client has not asked for
yet wait here, still encoded.

Rows in columns cost so little that even the hand-over between the threads of one host dominates.
Their replies grow while both the query and the client are quick.
"""

from typing import ClassVar
from weakref import WeakSet

from msgspec.structs import replace

from rayft.actors.base import limits
from rayft.actors.base.pace import Pace
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import Pull

# The limit on the rows of one request, as a multiple of those that the client asks for.
_SCALE_MAX = 256
# Replies on one host grow while the time from one request to the next is below this.
_QUICK_SECONDS_MAX = 0.25


class ReadAhead:
    """Sizes the requests for one result's rows, and buffers rows that are fetched early.

    Without ``holds_rows``, only the size of the replies grows, and no row is read ahead. With it,
    each row must be a message of its own.
    """

    # The open results of this process, which share ``READ_AHEAD_BYTES_MAX``.
    _open: ClassVar[WeakSet[ReadAhead]] = WeakSet()

    def __init__(self, *, holds_rows: bool) -> None:
        self._holds_rows = holds_rows
        self._pace = Pace(_SCALE_MAX)
        # The server's last reply while some of its rows are left, their number and their offset.
        self.held: Reply | None = None
        self._rows = self._offset = 0
        self._open.add(self)

    def request(self, cursor: int, rows: int) -> Pull:
        """The request for a client that wants ``rows`` rows (-1: all), if none are held."""
        share = min(limits.READ_AHEAD_BYTES_MAX // len(self._open), limits.LARGE_REPLY_BYTES_MAX)
        scale = self._pace.scale
        if rows > 0 and self._holds_rows:
            rows = min(rows * scale, max(rows, limits.READ_AHEAD_ROWS_MAX))
        return Pull(cursor=cursor, rows=rows, bytes_max=min(scale * limits.REPLY_BYTES_MAX, share))

    def record_nearby(self, seconds: float) -> None:
        """Adapt the replies of a server on this host to the time since the last request."""
        pace = self._pace
        pace.scale = min(2 * pace.scale, _SCALE_MAX) if seconds < _QUICK_SECONDS_MAX else 1

    def hold(self, reply: Reply, seconds: float) -> None:
        """Keep the reply to a request, which has taken ``seconds``."""
        self._pace.note(seconds)
        self.held, self._rows, self._offset = reply, reply.rows, 0

    def take(self, rows: int) -> Reply:
        """The reply that the server would have given to a request for ``rows`` held rows."""
        held = self.held
        start = self._offset
        assert held is not None, "the caller has fetched rows"
        # The client wants fewer rows than are held, so cut them off the front.
        if 0 <= rows < self._rows:
            self._rows, self._offset = self._rows - rows, _skip_messages(held.body, start, rows)
            body = held.body[start : self._offset]
            return replace(held, status=Status.MORE, rows=rows, body=body, tail=b"")
        # The client gets all held rows. PARTIAL says that they are fewer than it asked for.
        self.held, status = None, held.status
        if status is not Status.DONE:
            status = Status.MORE if rows == self._rows else Status.PARTIAL
        return replace(held, status=status, rows=self._rows, body=held.body[start:])

    def discard(self) -> Reply | None:
        """Drop the held rows. Returns the result's summary if the server has sent that already."""
        held = self.held
        self.held = None
        is_whole = held is not None and held.status is Status.DONE
        return replace(held, rows=0, body=b"") if held is not None and is_whole else None


def _skip_messages(data: bytes, offset: int, count: int) -> int:
    """The offset after ``count`` Bolt messages, each of which ends with an empty chunk."""
    while count:
        size = data[offset] << 8 | data[offset + 1]  # each chunk starts with its size in two bytes
        offset += 2 + size
        count -= not size
    return offset
