"""Keeps a stall of a live server from causing an election.

A server *stalls* when one call holds the GIL, so that it handles no messages for a while. To its
peers it is then as silent as a dead server, and when it wakes they seem to have been silent, too.
Two mechanisms prevent a needless election:

* **The server's gateway sends proxy heartbeats for it** (``PeerBusy``). Followers then go on
  waiting for their leader, and a leader goes on counting its follower for CheckQuorum. The gateway
  must stop after a bounded time, and must send none for a server that is dead or stopped
  (``gateway/cluster/proxy_heartbeats.py``).
* **The server does not count the lost time** (``Stalled``) against its peers.

Both mechanisms only postpone timeouts, and Raft's safety does not depend on timeouts. Neither
confirms a read or extends a lease, because a stalled leader may have been replaced meanwhile.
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
