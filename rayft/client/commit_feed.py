"""Waits for the commits of a database, and proves as of when a reader has seen all of them.

The change stream, embedded replicas and the standby all wait through ``CommitFeed.wait``. Each call
is one request, which the leader holds until there is a commit, or until a heartbeat is due
(``state_machine/change_waiters.py``).

The leader reads the newest position after it has held the request for ``waited`` seconds, with a
linearizable read. The request was sent before it arrived. So the answer includes every commit that
was acknowledged before the time of sending plus ``waited``, however late the answer arrives.
"""

import time
from typing import TYPE_CHECKING, Final, NamedTuple

from rayft.actors.base.bookmarks import index_of
from rayft.actors.base.clock import server_clock
from rayft.bolt import status as codes
from rayft.client.errors import QueryError
from rayft.client.query_runner import QueryOptions

if TYPE_CHECKING:
    from rayft.client.base_handle import BaseHandle
    from rayft.client.handle_result import Result

# The clock of ``Heartbeat.as_of``. It is never stepped, and runs while the host is suspended.
now: Final = server_clock

# The time for an answer beyond the wait itself. After that, the handle prefers another gateway.
ANSWER_SECONDS_MAX: Final = 5.0
# The share of the leader's waiting time that counts, since its clock may run a little fast.
_TRUSTED_SHARE: Final = 0.99
# Servers of release 0.13.0 cannot hold a request. They are polled at this interval, and are asked
# again after ``_POLLING_SECONDS`` whether they have been upgraded.
_POLL_SECONDS: Final = 0.2
_POLLING_SECONDS: Final = 5.0
_POLLED_RECORDS_MAX: Final = 1_000

_WAIT: Final = "CALL rayft.changes.wait($since, $seconds, $bytes)"
_CURRENT: Final = "CALL db.cdc.current()"
_RECORDS: Final = "CALL rayft.changes.records($since) YIELD id, record RETURN * LIMIT $most"


class Heartbeat(NamedTuple):
    """An answer to ``CommitFeed.wait``. Positions are identifiers of changes, as in ``db.cdc``.

    Every commit that was acknowledged before ``as_of`` is at or before the position ``newest``.
    """

    since: str  # the position that the caller has named
    records: list[bytes]  # the encoded transactions after ``since``, if they were asked for
    position: str  # the position after ``records``
    newest: str  # the position after the database's newest transaction
    bookmark: int  # names the state of the database in which ``newest`` is the newest position
    as_of: float  # a reading of ``now``

    @property
    def is_complete(self) -> bool:
        """Whether a reader at ``since`` has seen everything once it has applied ``records``."""
        return self.position == self.newest


class CommitFeed:
    """Waits for commits in the database of a handle. Threads may share it."""

    def __init__(self, db: BaseHandle) -> None:
        self._runner = db.independent()._runner
        self._polls_until = 0.0

    def wait(
        self, since: str, seconds: float, bytes_max: int = 0, *, timeout: float | None = None
    ) -> Heartbeat:
        """Return once there is a commit after ``since``, and after ``seconds`` at the latest.

        The call may return earlier without a commit. With ``seconds=0`` it is a linearizable read
        of the newest position.

        Args:
            since: the position up to which the caller has read. An empty one stands for the newest
                position, and makes the call return at once.
            seconds: how long the leader may hold the request.
            bytes_max: the size limit of the records to return. With 0 there are none, and ``since``
                is only compared with the newest position, not validated.
            timeout: the time limit of the call; by default ``ANSWER_SECONDS_MAX`` after the wait.

        Raises ``QueryError`` or ``NotReachable``. The call changes nothing, and may be repeated.
        """
        timeout = timeout or seconds + ANSWER_SECONDS_MAX
        sent_at = now()
        if sent_at >= self._polls_until:
            try:
                answer = self._read(_WAIT, timeout, since=since, seconds=seconds, bytes=bytes_max)
                position, newest, records, bookmark, waited = answer.single()
            except QueryError as error:
                if error.code != codes.PROCEDURE_NOT_FOUND:
                    raise
                self._polls_until = now() + _POLLING_SECONDS
            else:
                as_of = sent_at + _TRUSTED_SHARE * waited
                return Heartbeat(since, records, position, newest, index_of(bookmark) or 0, as_of)
        return self._poll(since, seconds, bytes_max, timeout)

    def _poll(self, since: str, seconds: float, bytes_max: int, timeout: float) -> Heartbeat:
        """Do the work of ``wait`` with the procedures that servers of release 0.13.0 have."""
        beat = self._read_newest(since, timeout)
        if since and seconds and beat.is_complete:
            time.sleep(min(seconds, _POLL_SECONDS))
            beat = self._read_newest(since, timeout)
        if beat.is_complete or not bytes_max:
            return beat
        position = since
        records: list[bytes] = []
        for row in self._read(_RECORDS, timeout, since=since, most=_POLLED_RECORDS_MAX):
            bytes_max -= len(row["record"])
            if bytes_max < 0 or position == beat.newest:
                break
            position = row["id"]
            records.append(row["record"])
        return beat._replace(records=records, position=position)

    def _read_newest(self, since: str, timeout: float) -> Heartbeat:
        sent_at = now()
        answer = self._read(_CURRENT, timeout)
        newest = answer.single()["id"]
        bookmark = index_of(answer.consume().get("bookmark", "")) or self._runner.bookmark
        return Heartbeat(since, [], since or newest, newest, bookmark, sent_at)

    def _read(self, text: str, timeout: float, **values: object) -> Result:
        return self._runner.run(text, values, QueryOptions("linearizable", timeout=timeout))
