"""The latencies that a server measures for its disk, its host and its network links.

Servers exchange these *figures* in probes, so that each can compare the members (``decision.py``).

Fields are serialized by position, so append new ones, with defaults.
"""

from msgspec import Struct


class Timing(Struct, array_like=True, frozen=True):
    """The recent duration of some repeated operation, such as a sync of the disk."""

    usual_ms: float = 0.0  # the median of the last seconds
    latest_ms: float = 0.0  # the last one that has ended
    stalled_ms: float = 0.0  # the sum of the recent stalls
    stalls_recur: bool = False  # whether those stalls were more than one incident


class Link(Struct, array_like=True, frozen=True):
    """The round-trip times that a server has measured to one peer."""

    round_trip_ms: float  # the shortest of the last seconds
    best_ms: float  # the shortest since both servers started
    # The fraction of recent probes that took much longer than the shortest.
    late_fraction: float = 0.0


class Figures(Struct, array_like=True, frozen=True):
    """The measurements of one server. Delays that its own work explains are left out."""

    disk: Timing = Timing()  # of appending to the log and syncing it
    disk_wait_ms: float = 0.0  # for how long the write or sync that is under way has been blocked
    host: Timing = Timing()  # of the delays with which the host lets the server's threads run
    loop_delay_ms: float = 0.0  # the mean delay of its threads, its own work included
    links: dict[int, Link] = {}  # by the peer's id
    writes_much: bool = False  # it is storing bulk data, which may also fill the links
    overdue_ms: dict[int, float] = {}  # by the peer's id: how late the messages to it are
    heard: tuple[int, ...] = ()  # the peers from which a message has come since the look before


class Choice(Struct, array_like=True, frozen=True, order=True):
    """An operator's request that ``server`` should lead in ``term``. Server 0 stands for any."""

    number: int = 0  # a later choice has a higher one
    term: int = 0
    server: int = 0


class Probe(Struct, array_like=True, frozen=True, tag=1):
    """A health probe, which asks a peer for its measurements and times the round trip.

    A negative ``sent_ms`` asks the peer to confirm the receipt of a bulk message instead.
    """

    sent_ms: float  # by the sender's clock; for a receipt, the negated number of a bulk message
    padding: bytes = b""


class ProbeReply(Struct, array_like=True, frozen=True, tag=2):
    """The immediate answer to a ``Probe``."""

    sent_ms: float  # that of the probe
    lost_ms: float  # the time for which the replying server has not run since it started
    figures: Figures
    choice: Choice  # the newest one that the replying server knows of


HealthMessage = Probe | ProbeReply
