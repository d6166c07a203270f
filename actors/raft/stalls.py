"""Stalls: a live server handles no messages for a while, because one call holds the GIL.

To its peers a stalled server is as silent as a dead one, and when it wakes they seem to have been
silent, too. Neither is a reason for an election:

* **Its host sends proxy heartbeats for it** (``PeerBusy``). Followers then go on waiting for their
  leader, and a leader goes on counting its follower for CheckQuorum. Their sender must stop after a
  bounded time, and must send none for a server that is dead or stopped
  (``gateway/cluster/proxy_heartbeats.py``).
* **It does not count the time that it lost** (``Stalled``) against others.

Both mechanisms only postpone timeouts, and Raft's safety does not depend on timeouts. Neither
confirms a read, and neither extends a lease: a leader that was stalled may have been replaced
meanwhile.
"""

from rayft.actors.raft.messages import PeerBusy, Stalled
from rayft.actors.raft.state import State


def handle_peer_busy(state: State, message: PeerBusy) -> None:
    """Count a stalled peer as present, if it agrees with this server on the term and its leader."""
    if not state.leader or (message.term, message.leader) != (state.term, state.leader):
        return
    if state.leadership is not None:
        if progress := state.leadership.progress.get(message.peer):
            progress.proxy_heartbeat_ms = state.now_ms
    elif message.peer == state.leader:
        state.leader_heard_ms = state.now_ms
        state.reset_election_deadline()


def handle_stalled(state: State, message: Stalled) -> None:
    """Extend the timeouts for peers by the time for which this server was stalled."""
    lost_ms = message.lost_ms
    now_ms = state.now_ms
    if state.leadership is None:
        state.election_deadline_ms += lost_ms
        state.leader_heard_ms = min(state.leader_heard_ms + lost_ms, now_ms)
        return
    for progress in state.leadership.progress.values():
        progress.heard_ms = min(progress.heard_ms + lost_ms, now_ms)
        progress.proxy_heartbeat_ms = min(progress.proxy_heartbeat_ms + lost_ms, now_ms)
