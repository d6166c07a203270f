"""Moves the leadership to the server that the operator prefers (``--preferred_leader 2,1``).

Once a second, the leader checks whether a server earlier in the list could lead. That must be a
voter which answers, has received and applied the log, and has done so for ``WELL_SECONDS``. The
leader then transfers the leadership, if possible while no write transaction is open.

Each server knows the list from its own command line. If two of them disagree, or the preferred one
does not keep the leadership, each attempt waits twice as long as the one before.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Mapping

from rayft.actors.database.server.administration_table import PeerRecord
from rayft.actors.raft.core import RaftCore
from rayft.actors.raft.election import UNAPPLIED_MAX
from rayft.actors.raft.ready import ProgressState

__all__ = ["PreferredLeader"]

LOOK_SECONDS = 1.0
WELL_SECONDS = 30.0
# The maximum extra wait for a moment without open write transactions.
QUIET_SECONDS = 60.0
WAIT_SECONDS_MAX = 3_600.0
# The backoff is reset when the last attempt is older than this.
FORGET_SECONDS = 6 * 3_600.0


class PreferredLeader:
    """Decides to which server the leadership is handed. Belongs to the server loop.

    Args:
        order: server ids, the most preferred first; empty: there is no preference.
        silent_ms: the time without an answer after which a server counts as down.
        busy: returns whether any write transaction is open on this server.
    """

    def __init__(self, order: tuple[int, ...], silent_ms: int, busy: Callable[[], bool]) -> None:
        self._order = order
        self._silent_ms = silent_ms
        self._busy = busy
        self._look_at = 0.0
        self._well_since: dict[int, float] = {}
        self._attempts = 0
        self._tried_at = 0.0

    def successor(
        self,
        core: RaftCore,
        met: Mapping[int, PeerRecord],
        unhealthy: Callable[[], Container[int]],
        now: float,
    ) -> int:
        """The server to which the leader should transfer the leadership now; 0 for none."""
        if not self._order or now < self._look_at:
            return 0
        self._look_at = now + LOOK_SECONDS
        own = core.server_id
        before = self._order[: self._order.index(own)] if own in self._order else self._order
        well = (
            _able_to_lead(core, met, unhealthy(), self._silent_ms, int(now * 1000))
            if before
            else set()
        )
        self._well_since = {s: self._well_since.get(s, now) for s in before if s in well}
        if now - self._tried_at > FORGET_SECONDS:
            self._attempts = 0
        wait = min(WELL_SECONDS * 2**self._attempts, WAIT_SECONDS_MAX)
        for server, since in self._well_since.items():
            if now - since < wait or (self._busy() and now - since < wait + QUIET_SECONDS):
                continue
            self._well_since.clear()
            self._attempts, self._tried_at = min(self._attempts + 1, 16), now
            return server
        return 0

    def forget(self) -> None:
        """Forget how long the followers have been healthy, because this server does not lead."""
        self._well_since.clear()


def _able_to_lead(
    core: RaftCore,
    met: Mapping[int, PeerRecord],
    unhealthy: Container[int],
    silent_ms: int,
    now_ms: int,
) -> set[int]:
    """The ids of the followers that are healthy and current enough to lead at once."""
    status = core.status()
    return {
        seen.peer
        for seen in status.progress
        if seen.peer in core.membership.voters
        and seen.peer not in core.membership.witnesses
        and seen.state is ProgressState.REPLICATE
        and now_ms - seen.heard_ms <= silent_ms
        and status.last_index - seen.match_index <= UNAPPLIED_MAX
        and seen.peer not in unhealthy
        and seen.peer in met
        and met[seen.peer].alive
        and met[seen.peer].unapplied <= UNAPPLIED_MAX
    }
