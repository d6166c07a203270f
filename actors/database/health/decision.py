"""Decides from measurements which servers of a group are unhealthy, and why.

``judge`` is the only place that decides this. ``server/health_monitor.py`` gathers the measurements
(``figures.py``), and acts on the result.

A server is *hung* if it answers, but stores nothing or has a blocked network. It then counts for no
majority. A server is *slow* if it is much slower than the best other one. So a fault that all
servers share, such as an overloaded laptop, singles out none of them.

A *figure* is a measured value, such as the time of a disk sync. A *link* is the network path
between two servers, which they measure with small probe messages.
"""

from collections.abc import Callable, Mapping
from enum import StrEnum
from statistics import fmean

from msgspec import Struct

from rayft.actors.base.server_notes import NoteKind, ServerNote
from rayft.actors.database.health.figures import Figures, Link, Timing
from rayft.actors.database.health.meters import FURTHER_SYNCS_MAX
from rayft.actors.database.health.thresholds import THRESHOLDS, Thresholds

# A slow server is at least this many times slower than the best other one.
SLOWER = 4
# A decision is kept until its figure has fallen to this fraction of the threshold.
RECOVERED_FRACTION = 0.5
# A server's links lose packets if this fraction of the probes on each of them is late.
LATE_FRACTION = 0.12
# A sync or a probe wakes threads about this often, and each wake-up may be delayed.
_WAKE_UPS = 6


class Cause(StrEnum):
    """The reason why a server is unhealthy. The values are labels of metrics."""

    HUNG_DISK = "hung_disk"
    NO_PROGRESS = "no_progress"
    BLOCKED_NETWORK = "blocked_network"
    BLOCKED_LINK = "blocked_link"  # the fault may as well be at the link's other end
    SLOW_HOST = "slow_host"
    SLOW_DISK = "slow_disk"
    SLOW_NETWORK = "slow_network"


class HealthProblem(Struct, array_like=True, frozen=True):
    """The problem of an unhealthy server. ``text`` has the cause, the figure and the remedy."""

    cause: str  # a ``Cause``, or a word that a later release has added
    text: str

    @property
    def is_hung(self) -> bool:
        """Whether the server counts for no majority."""
        return self.cause in (Cause.HUNG_DISK, Cause.NO_PROGRESS) or self.is_blocked

    @property
    def is_blocked(self) -> bool:
        """Whether messages to or from the server are held up."""
        return self.cause in (Cause.BLOCKED_NETWORK, Cause.BLOCKED_LINK)

    @property
    def is_of_storage(self) -> bool:
        """Whether the server's log may lag, so that even its own host had better read elsewhere."""
        return self.is_hung or self.cause == Cause.SLOW_DISK

    @property
    def note(self) -> ServerNote:
        if self.is_blocked:
            return ServerNote(NoteKind.BLOCKED, self.text)
        return ServerNote(NoteKind.HUNG if self.is_hung else NoteKind.SLOW, self.text)


class Evidence(Struct, frozen=True):
    """The measurements of a group's members, from which ``judge`` decides."""

    # The figures of the members that have reported lately.
    figures: Mapping[int, Figures]
    # For how long each follower that answers and is behind has stored nothing. Only a leader knows.
    waits_ms: Mapping[int, float]
    leader: int = 0
    learners: frozenset[int] = frozenset()  # the members that do not vote

    def link(self, one: int, other: int) -> Link | None:
        """The link between two servers, from what each of them has measured."""
        ends = ((self.figures.get(a), b) for a, b in ((one, other), (other, one)))
        found = [figures.links[peer] for figures, peer in ends if figures and peer in figures.links]
        if not found:
            return None
        return Link(
            min(link.round_trip_ms for link in found),
            min(link.best_ms for link in found),
            fmean(link.late_fraction for link in found),
        )

    def best_link(self, server: int) -> Link:
        """Return the best value of each figure among a server's links.

        A single bad link blames neither of its ends.
        """
        others = (other for other in self.figures if other != server)
        links = [link for other in others if (link := self.link(server, other))]
        return Link(
            min((link.round_trip_ms for link in links), default=0.0),
            min((link.best_ms for link in links), default=0.0),
            min((link.late_fraction for link in links), default=0.0),
        )


def judge(
    evidence: Evidence,
    before: Mapping[int, HealthProblem],
    thresholds: Thresholds = THRESHOLDS,
) -> dict[int, HealthProblem]:
    """Return the gravest problem of each unhealthy server. ``before`` is the previous result."""
    links = {server: evidence.best_link(server) for server in evidence.figures}
    blocked = _blocked(evidence, before, thresholds)
    problems = {}
    for server in sorted({*evidence.figures, *evidence.waits_ms, *blocked}):
        earlier = before[server].cause if server in before else ""
        case = _Case(server, evidence, links, earlier, thresholds)
        found = blocked.get(server) or case.hung()
        if found := found or (case.slow() if server in evidence.figures else None):
            problems[server] = found
    return problems


def _blocked(
    evidence: Evidence, before: Mapping[int, HealthProblem], thresholds: Thresholds
) -> dict[int, HealthProblem]:
    """Explain the blocked links by few servers, so that all the others can work together.

    The server with the most blocked links to voters is taken first, so learners cannot unseat a
    voter. Among equals, the leader comes last, and stays if all links are alike. Of a single link,
    the receiving end is named.
    """
    # The blocked links: for how long messages from a sender to a receiver have been overdue.
    links = {
        (sender, receiver): overdue_ms
        for sender, figures in evidence.figures.items()
        for receiver, overdue_ms in figures.overdue_ms.items()
        if overdue_ms >= thresholds.blocked_ms
    }
    # The servers that the previous decision already blamed for a blocked network.
    known = {server for server, one in before.items() if one.cause == Cause.BLOCKED_NETWORK}

    def peers(server: int) -> list[int]:
        """The other ends of a server's blocked links that are not explained yet."""
        return sorted({end for link in links if server in link for end in link} - {server})

    def suspicion(server: int) -> tuple[int, ...]:
        """The sort key by which the server to blame is chosen; the greatest is blamed first."""
        receives = any(receiver == server for _, receiver in links)
        is_known, others = server in known, peers(server)
        voters = sum(is_known or other not in evidence.learners for other in others)
        return voters, len(others), is_known, server != evidence.leader, receives, server

    found = {}
    while links:
        server = max({end for link in links for end in link}, key=suspicion)
        others = peers(server)
        longest_ms = max(links.pop(link) for link in list(links) if server in link)
        *first, last = map(str, others)
        named = f"servers {', '.join(first)} and {last}" if first else f"server {last}"
        what = f"some messages between it and {named} have not arrived for {_time(longest_ms)}"
        # With several blocked links, the server is at fault. With one, either end may be.
        if first or server in known:
            remedy = "Check its network: the MTU, tunnels and firewalls"
            found[server] = HealthProblem(Cause.BLOCKED_NETWORK, f"{what}. {remedy}")
        elif longest_ms >= thresholds.blocked_link_ms:
            remedy = "Check the network between the two: the MTU, tunnels and firewalls"
            found[server] = HealthProblem(Cause.BLOCKED_LINK, f"{what}. {remedy}")
    return found


def noise_ms(figures: Figures) -> float:
    """Return how much of a measured time may be due to delays of the server's own threads."""
    return _WAKE_UPS * figures.loop_delay_ms


def is_clearly_healthier(server: int, unhealthy: int, cause: str, evidence: Evidence) -> bool:
    """Whether a server is far from having another's problem, not just below its threshold."""
    own = evidence.figures.get(server)
    other = evidence.figures[unhealthy]
    if own is None:
        return cause == Cause.HUNG_DISK  # any server that works is better than that
    if cause == Cause.HUNG_DISK:
        return SLOWER * max(own.disk_wait_ms, own.disk.latest_ms) <= other.disk_wait_ms
    if cause == Cause.SLOW_DISK:
        return _is_much_faster(own.disk, other.disk)
    if cause == Cause.SLOW_HOST:
        return _is_much_faster(own.host, other.host)
    return True  # the links between the other servers are the standard for a slow network


def _is_much_faster(own: Timing, other: Timing) -> bool:
    """Compare the usual times or the stalls, whichever costs the other server more."""
    is_faster = SLOWER * own.usual_ms < other.usual_ms and own.stalled_ms <= other.stalled_ms
    return is_faster or SLOWER * own.stalled_ms < other.stalled_ms


class _Case(Struct, frozen=True):
    """Checks the measurements of one server for each kind of health problem."""

    server: int
    evidence: Evidence
    links: Mapping[int, Link]  # each server's ``best_link``
    earlier: str  # the cause in the last decision
    thresholds: Thresholds

    def hung(self) -> HealthProblem | None:
        figures = self.evidence.figures.get(self.server, Figures())
        # A disk that always takes seconds is slow, and not hung.
        usual_ms = figures.disk.usual_ms
        if figures.disk_wait_ms >= self.thresholds.hung_ms + 2 * usual_ms:
            return HealthProblem(
                Cause.HUNG_DISK,
                f"its disk has not completed a write for {_time(figures.disk_wait_ms)}. Check the "
                "disk or volume, or replace the server",
            )
        wait_ms = self.evidence.waits_ms.get(self.server, 0.0)
        if wait_ms >= self.thresholds.no_progress_ms + FURTHER_SYNCS_MAX * usual_ms:
            return HealthProblem(
                Cause.NO_PROGRESS,
                f"it is behind, and has stored nothing for {_time(wait_ms)}. Check its disk and "
                "its network, or replace the server",
            )
        return None

    def slow(self) -> HealthProblem | None:
        # A slow host also delays syncs and probes, so it is examined first.
        return self._slow_host() or self._slow_disk() or self._slow_network()

    def _hysteresis(self, cause: Cause) -> float:
        """The factor for the thresholds of a cause, which keeps a decision from flapping."""
        return RECOVERED_FRACTION if self.earlier == cause else 1.0

    def _stands_out(self, value: float, least: float, others: list[float], cause: Cause) -> bool:
        """Whether a figure is beyond its threshold, and far beyond the best of ``others``."""
        return bool(others) and value >= self._hysteresis(cause) * max(least, SLOWER * min(others))

    def _others(self, figure: Callable[[Figures], float]) -> list[float]:
        found = self.evidence.figures.items()
        return [figure(figures) for server, figures in found if server != self.server]

    def _stalls(self, timing: Timing, others: list[float], cause: Cause) -> str:
        """Describe the stalls of a server, if they are a health problem."""
        least_ms = self.thresholds.stalled_ms
        window_ms = self.thresholds.stall_window_ms
        if timing.stalls_recur and self._stands_out(timing.stalled_ms, least_ms, others, cause):
            return f"has stalled for {_time(timing.stalled_ms)} of the last {_time(window_ms)}"
        return ""

    def _slow_host(self) -> HealthProblem | None:
        host = self.evidence.figures[self.server].host
        cause = Cause.SLOW_HOST
        remedy = "Check the host's load, its limit on processor time, and whether it swaps"
        others = self._others(lambda figures: figures.loop_delay_ms)
        if self._stands_out(host.usual_ms, self.thresholds.slow_ms, others, cause):
            return HealthProblem(
                cause, f"it waits {_time(host.usual_ms)} for a processor. {remedy}"
            )
        stalls = self._stalls(host, self._others(lambda figures: figures.host.stalled_ms), cause)
        return HealthProblem(cause, f"its host {stalls}. {remedy}") if stalls else None

    def _slow_disk(self) -> HealthProblem | None:
        own = self.evidence.figures[self.server]
        cause = Cause.SLOW_DISK
        remedy = "Check the disk's load and its limits on operations, or use a faster one"
        usual_ms = own.disk.usual_ms - noise_ms(own)
        # If all disks become slow at once, the others' medians may not show it yet.
        others = self._others(lambda f: max(f.disk.usual_ms, f.disk.latest_ms, f.disk_wait_ms))
        if self._stands_out(usual_ms, self.thresholds.slow_ms, others, cause) or (
            usual_ms >= self._hysteresis(cause) * self.thresholds.very_slow_ms
        ):
            return HealthProblem(
                cause, f"its disk takes {_time(own.disk.usual_ms)} to sync. {remedy}"
            )
        if noise_ms(own) >= self.thresholds.stall_ms:
            return None
        others = self._others(lambda figures: figures.disk.stalled_ms + figures.disk_wait_ms)
        stalls = self._stalls(own.disk, others, cause)
        return HealthProblem(cause, f"its disk {stalls}. {remedy}") if stalls else None

    def _slow_network(self) -> HealthProblem | None:
        link = self.links[self.server]
        cause = Cause.SLOW_NETWORK
        others = [one for server, one in self.links.items() if server != self.server]
        noise = noise_ms(self.evidence.figures[self.server])
        # A server that has always been far away is not unhealthy.
        least_ms = max(self.thresholds.slow_link_ms, SLOWER * link.best_ms)
        trips_ms = [one.round_trip_ms for one in others]
        if self._stands_out(link.round_trip_ms - noise, least_ms, trips_ms, cause):
            return HealthProblem(
                cause,
                f"its round trips to the other servers take {_time(link.round_trip_ms)}, and once "
                f"took {_time(link.best_ms)}. Check its network",
            )
        late_fractions = [one.late_fraction for one in others]
        is_late = self._stands_out(link.late_fraction, LATE_FRACTION, late_fractions, cause)
        if is_late and noise < self.thresholds.late_probe_ms:
            return HealthProblem(
                cause,
                f"{link.late_fraction:.0%} of its round trips to the other servers are delayed. "
                "Check its network for lost packets",
            )
        return None


def _time(milliseconds: float) -> str:
    if milliseconds < 1000:
        return f"{milliseconds:.0f} ms"
    return f"{round(milliseconds / 1000, 1):g} s"
