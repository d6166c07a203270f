"""Leader leases: after a heartbeat round has confirmed reads, later reads briefly need no round.

A follower that answers such a round promises to vote for nobody else, itself included, for
the time that the leader asks for. While the promises of a majority last, no other leader can be
elected, so this leader's commit index covers all acknowledged writes.

* **Among near hosts** the lease is ``read_lease_ms``, and the leader requests promises only when it
  has reads. So in a cluster without reads, leases do not delay a failover.
* **Among distant hosts** such a lease would expire on its way. If ``read_lease_max_ms`` allows it,
  every heartbeat asks for a lease that lasts until the next heartbeat is answered. So no read waits
  for a round, but an election after the leader's death waits for the last promise.

Clocks need not agree, but they must run about equally fast. The leader counts from before it asked
and uses three quarters of what was promised; the follower counts from when it was asked. So reads
are linearizable as long as no server's clock runs a quarter faster than another's. So the
clock must also run while a host sleeps (``actors/base/clock.py``).

Two events need special care:

* **a restart.** A server that has just started assumes that it gave the longest possible promise
  before it stopped.
* **a transfer of leadership.** An election that the leader itself wants ignores promises. So the
  leader gives up its lease first, and uses no new one until it has committed an entry that was
  appended after the transfer began. From then on, the requested election cannot be won.
"""

from rayft.actors.raft.state import Leadership, State

# A safety margin, because leader and follower both truncate times to whole milliseconds.
_ROUNDING_MS = 2


# The leader


def wanted_ms(state: State, leadership: Leadership, *, has_reads: bool) -> int:
    """The lease duration that a round of heartbeats requests from followers; 0 for none.

    A witness requests no lease, since it hands leadership over as soon as it can.
    """
    if leadership.handover is not None or state.is_witness:
        return 0
    config = state.config
    round_trip = leadership.quorum_round_trip
    if not config.read_lease_max_ms or round_trip.latest_min_ms < config.distant_round_trip_ms:
        return config.read_lease_ms if has_reads else 0
    round_trip_ms = max(round_trip.smoothed_ms, round_trip.latest_min_ms)
    # The leader uses three quarters of this, which leaves half of the sum for delays.
    grown_ms = 2 * (config.heartbeat_interval_ms + round_trip_ms)
    return max(config.read_lease_ms, min(grown_ms, config.read_lease_max_ms))


def relied_on_until(asked_ms: int, promised_ms: int) -> int:
    """Until when the leader relies on a promise that it asked for at ``asked_ms``."""
    return asked_ms + max(promised_ms * 3 // 4 - _ROUNDING_MS, 0)


def is_valid(leadership: Leadership, now_ms: int, commit_index: int) -> bool:
    """Whether the lease lets a read from before ``now_ms`` skip the heartbeat round.

    Any thread may call this, provided that it reads the clock first and ``commit_index`` second.
    """
    return now_ms < leadership.lease_until_ms and commit_index >= leadership.lease_start


def is_endless(state: State) -> bool:
    """Whether the lease never expires, because the leader is the only voter."""
    return bool(state.config.read_lease_ms or state.config.alone) and not state.other_voters


def give_up(leadership: Leadership, last_index: int) -> None:
    """Give up the read lease before a leadership transfer at ``last_index``."""
    leadership.lease_until_ms = 0
    leadership.lease_start = max(leadership.lease_start, last_index + 1)
    for progress in leadership.progress.values():
        progress.lease_until_ms = 0


# Followers


def begin_promise(state: State, wanted: int) -> int:
    """Promise to elect no other leader for a while, and return for how many ms."""
    promised = min(wanted, state.promise_max_ms)
    state.promised_until_ms = max(state.promised_until_ms, state.now_ms + promised)
    return promised


def is_promised(state: State) -> bool:
    """Whether this server must not vote yet, unless the leader itself wants the election."""
    return state.now_ms < state.promised_until_ms
