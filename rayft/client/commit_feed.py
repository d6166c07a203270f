"""Waits for the commits of a database, and proves as of when a reader has seen all of them.

Each call of ``CommitFeed.wait`` is one request, which the leader holds until there is a commit, or
until a heartbeat is due (``state_machine/change_waiters.py``). Embedded replicas wait in the same
way, with a request that also fetches the commits.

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

_WAIT: Final = "CALL rayft.changes.wait($since, $seconds)"
_CURRENT: Final = "CALL db.cdc.current()"


class Heartbeat(NamedTuple):
    """An answer to ``CommitFeed.wait``. Positions are identifiers of changes, as in ``db.cdc``.

    Every commit that was acknowledged before ``as_of`` is at or before the position ``newest``.
    """

    newest: str  # the position after the database's newest transaction
    bookmark: int  # names the state of the database in which ``newest`` is the newest position
    as_of: float  # a reading of ``now``


class CommitFeed:
    """Waits for commits in the database of a handle. Threads may share it."""

    def __init__(self, db: BaseHandle) -> None:
        self._runner = db.independent()._runner
        self._polls_until = 0.0

    def wait(self, since: str, seconds: float) -> Heartbeat:
        """Return once the newest position differs from ``since``, or after at most ``seconds``.

        The call may return earlier without a commit. With ``seconds=0`` it is a linearizable read
        of the newest position. Raises ``QueryError`` or ``NotReachable``.
        """
        sent_at = now()
        if sent_at >= self._polls_until:
            try:
                answer = self._read(_WAIT, seconds, {"since": since, "seconds": seconds})
                newest, bookmark, waited = answer.single()
            except QueryError as error:
                if error.code != codes.PROCEDURE_NOT_FOUND:
                    raise
                self._polls_until = now() + _POLLING_SECONDS
            else:
                return Heartbeat(newest, index_of(bookmark) or 0, sent_at + _TRUSTED_SHARE * waited)
        heartbeat = self._poll()
        if seconds and heartbeat.newest == since:
            time.sleep(min(seconds, _POLL_SECONDS))
            return self._poll()
        return heartbeat

    def _poll(self) -> Heartbeat:
        """Read the newest position with the procedure that servers of release 0.13.0 have."""
        sent_at = now()
        answer = self._read(_CURRENT, 0.0, {})
        newest = answer.single()["id"]
        return Heartbeat(newest, index_of(answer.consume()["bookmark"]) or 0, sent_at)

    def _read(self, text: str, wait_seconds: float, values: dict[str, object]) -> Result:
        options = QueryOptions("linearizable", timeout=wait_seconds + ANSWER_SECONDS_MAX)
        return self._runner.run(text, values, options)
