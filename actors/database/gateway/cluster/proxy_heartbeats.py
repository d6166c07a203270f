"""Sends heartbeats on behalf of a stalled server, so that its peers do not time it out.

One call that holds the GIL, such as a sort or a user's function, stops all threads of a server, and
so its Raft heartbeats. The gateway is another process on the same host. It reads the server's
heartbeat in shared memory (``rpc/shared_heartbeat.py``), a little over a heartbeat interval after
it was due. If that is late and the process runs, the gateway tells the other servers once in each
interval. They then go on waiting (``raft/stalls.py``).

No proxy heartbeats are sent for a server that is dead or stopped, or for longer than
``STALL_SECONDS_MAX``. If the host is cut off or loses power, the gateway's messages are lost like
the server's own.
"""

import asyncio
from collections.abc import Callable
from typing import Protocol

from rayft.actors.base import limits
from rayft.actors.base.logs import log
from rayft.actors.database.gateway.cluster.router import Router
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.rpc.requests import ProxyHeartbeat
from rayft.actors.database.rpc.shared_heartbeat import HeartbeatRecord

# The polling interval for the heartbeat of a server whose loop has not started.
FIRST_LOOK_MS = 100
# A shorter stall would not have caused an election with the default time-outs, and is not logged.
LOGGED_MS_MIN = 500


class HeartbeatSource(Protocol):
    """Reads a server's heartbeat. This is a ``HeartbeatReader``, or a fake in the simulator."""

    def read(self) -> HeartbeatRecord: ...

    def is_running(self) -> bool: ...


async def send_proxy_heartbeats(
    server: Introduction, heartbeat: HeartbeatSource, router: Router, clock: Callable[[], float]
) -> None:
    """Send proxy heartbeats whenever the gateway's server stalls, until that incarnation ends.

    ``clock`` is the same clock that the server reads.
    """
    view = router.view
    stalled_ms = 0
    while (known := view.servers.get(server.server_id)) and known.introduction is server:
        # Read the clock before the heartbeat. Otherwise a pause of this process would look like a
        # stall of the server.
        now_ms = int(clock() * 1000)
        beat = heartbeat.read()
        late_ms = now_ms - beat.due_ms
        if _needs_proxy_heartbeat(late_ms, beat) and heartbeat.is_running():
            stalled_ms = late_ms
            for peer in view.servers:
                if peer != server.server_id:
                    proxy_heartbeat = ProxyHeartbeat(
                        server=server.server_id, server_term=beat.term, leader=beat.leader
                    )
                    router.notify(proxy_heartbeat, peer)
        elif stalled_ms:
            if stalled_ms >= LOGGED_MS_MIN:
                outcome = "goes on" if late_ms < stalled_ms else "gets no more proxy heartbeats"
                log.warning(f"the server was stalled, and {outcome}", seconds=stalled_ms / 1000)
            stalled_ms = 0
        await asyncio.sleep(_pause_ms(late_ms, beat) / 1000)


def _pause_ms(late_ms: int, beat: HeartbeatRecord) -> int:
    """The time until the next look: until the heartbeat would be late, and an interval if it is."""
    interval_ms = beat.interval_ms or FIRST_LOOK_MS
    if late_ms > interval_ms // 2:
        return interval_ms
    # A leader's next turn is due after one interval, so this skips every other heartbeat.
    return interval_ms + interval_ms // 4 - late_ms


def _needs_proxy_heartbeat(late_ms: int, beat: HeartbeatRecord) -> bool:
    """Whether the server is stalled, for at most ``STALL_SECONDS_MAX``, and knows a leader."""
    return beat.leader != 0 and beat.interval_ms // 2 < late_ms <= limits.STALL_SECONDS_MAX * 1000
