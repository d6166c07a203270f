"""Detects that the server loop was stalled, for example by a call that held the GIL.

The loop runs an iteration, or *turn*, at least every two heartbeat intervals, because its timer
fires if there is no event. A turn that comes much later than it was due reveals a stall. The Raft
core is told before any other event, so that it does not blame its peers for the silence
(``raft/stalls.py``).

The detector also publishes when the next turn is due (``rpc/shared_heartbeat.py``). From that, the
gateway detects a stall while it lasts.
"""

from collections.abc import Callable
from math import inf
from typing import Any

from rayft.actors.raft.core import RaftCore
from rayft.actors.raft.messages import Stalled, Tick

# Writes the server's liveness record. Its arguments are the fields of an
# ``rpc.shared_heartbeat.HeartbeatRecord``.
WriteHeartbeat = Callable[[int, int, int, int], None]


class StallDetector:
    """Notices when the server loop was stalled. ``interval_ms`` is the heartbeat interval."""

    def __init__(self, core: RaftCore, interval_ms: int, write_heartbeat: WriteHeartbeat) -> None:
        self._core = core
        self._interval_ms = interval_ms
        self._write_heartbeat = write_heartbeat
        self._turn_ms = 0  # when the last turn began
        self._stalled_after_ms = inf

    def begin_turn(self, events: list[Any], now_ms: int) -> None:
        """Add a ``Stalled`` event to a turn's events if the turn comes late."""
        if now_ms > self._stalled_after_ms:
            # Leave one interval out of the reported stall, so that a server which stalls repeatedly
            # still reaches its timeouts.
            events.insert(0, Stalled(max(now_ms - self._turn_ms - self._interval_ms, 0)))
            # Tick now, because a tick sent as a Ray call may be delayed.
            events.append(Tick(now_ms))
        self._turn_ms = now_ms

    def end_turn(self, deadline_ms: int) -> int:
        """Return when the loop's next turn is due, given the Raft core's deadline."""
        core = self._core
        interval_ms = self._interval_ms
        due_ms = min(deadline_ms, self._turn_ms + 2 * interval_ms)
        self._stalled_after_ms = due_ms + interval_ms
        self._write_heartbeat(due_ms, interval_ms, core.term, core.leader)
        return due_ms
