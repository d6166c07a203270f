"""The durations beyond which a server counts as slow, hung or blocked.

``DESIGN.md`` explains how they add up to the time that a fault lasts.
"""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class Thresholds:
    """The thresholds of the health checks, in milliseconds. Only the simulator changes them."""

    # Measuring.
    look_ms: float = 250  # between two decisions, and between two probes of a peer
    disk_probe_ms: float = 1_000  # an idle disk is given something to sync after this time
    lost_probe_ms: float = 1_500  # an unanswered probe of a peer is repeated after this time
    report_age_ms_max: float = 3_000  # older figures of a peer are not used
    usual_window_ms: float = 5_000  # the period that a usual time describes
    stall_window_ms: float = 15_000  # the period in which stalls are added up
    loss_window_ms: float = 8_000  # the period in which late probes are counted
    stall_ms: float = 300  # a delay of this length is a stall
    stall_spread_ms: float = 2_000  # stalls that are closer together are one incident
    late_probe_ms: float = 150  # TCP waits for at least 200 ms before it sends a packet again
    padded_probe_ms: float = 2_000  # a link without large messages is given one after this time
    unheard_ms: float = 1_000  # no more of a peer's silence counts against the messages to it
    piece_ms: float = 1_000  # the time that a very bad link needs for 64 kB

    # Judging.
    hung_ms: float = 3_000  # no healthy disk needs this long for a small write
    no_progress_ms: float = 5_000
    blocked_ms: float = 3_000  # for overdue messages on two of a server's links
    # For those on a single link. It leaves the time for a server's other links to show the fault.
    blocked_link_ms: float = 7_000
    slow_ms: float = 100  # for a usual time, if other servers are much faster
    very_slow_ms: float = 400  # for the usual time of a disk, however slow the others are
    stalled_ms: float = 1_500  # for the stalls of one window together
    slow_link_ms: float = 250
    recovery_ms: float = 4_000  # a slow server has recovered when it has been well for this time

    # Moving the leadership. A reason to move must last for the time given here.
    slow_wait_ms: float = 1_000
    distance_wait_ms: float = 5_000
    preference_wait_ms: float = 30_000
    quiet_wait_ms: float = 60_000  # the extra wait for a moment without open write transactions
    wait_ms_max: float = 3_600_000
    retry_ms: float = 1_500  # after a transfer that has failed
    # How long an unhealthy leader looks for a successor before it steps down.
    resign_ms: float = 7_000
    forget_ms: float = 600_000  # each such period without a move halves the waits again
    distance_gain_ms: float = 10  # a smaller gain is not worth an election


THRESHOLDS = Thresholds()
