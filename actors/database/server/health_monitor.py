"""Measures the health of a group's servers, and moves the leadership away from an unhealthy one.

The monitor runs in the server loop. At regular intervals it probes the other members and, if it is
idle, its own disk. It then passes the measurements to ``health.decision.judge``. Every server does
this, so a new leader knows the result at once. Only the leader's result is shown, logged and
announced, and only the leader transfers the leadership.

The decisions are pure functions in ``health/``, whose ``DESIGN.md`` explains them.

A *look* is one such health check. A *probe* is a small message whose reply measures a link. A
server's *figures* are its measured latencies, and its *distance* is its round trip to a majority. A
*choice* is an operator's transfer of the leadership. A *hung* server answers, but stores nothing or
has a blocked network, and counts for no majority.

The entry point is ``HealthMonitor.turn``, which performs a look when one is due.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from math import inf, isclose

from msgspec import Struct, field

from rayft.actors.base import metrics
from rayft.actors.base.addresses import parse_address
from rayft.actors.base.clock import next_round
from rayft.actors.base.config import is_loopback
from rayft.actors.base.logs import log
from rayft.actors.base.server_notes import ServerNote, is_obstacle
from rayft.actors.base.zones import preference
from rayft.actors.database.health.announcement import GroupHealth
from rayft.actors.database.health.decision import Cause, Evidence, HealthProblem, judge
from rayft.actors.database.health.delivery import DeliveryMeter
from rayft.actors.database.health.figures import Choice, Figures, HealthMessage, Probe, ProbeReply
from rayft.actors.database.health.leadership import (
    Candidate,
    Move,
    Reason,
    Situation,
    TransferBackoff,
    better_leader,
    majority_distance_ms,
    ranking,
)
from rayft.actors.database.health.meters import DiskMeter, HostMeter, LinkMeter
from rayft.actors.database.health.thresholds import THRESHOLDS, Thresholds
from rayft.actors.database.server.administration_table import PeerRecord
from rayft.actors.database.state_machine.events import NOBODYS_TOKEN
from rayft.actors.raft.core import RaftCore
from rayft.actors.raft.election import UNAPPLIED_MAX
from rayft.actors.raft.messages import Fitness, StepDown, TransferLeadership
from rayft.actors.raft.quorum import majority
from rayft.actors.raft.ready import ProgressState, ProgressStatus, RaftStatus, Role

# A round trip is announced again when it has changed by this fraction, and by this many ms.
ANNOUNCED_CHANGE_FRACTION = 0.25
ANNOUNCED_CHANGE_MS = 2.0
# A follower may need this long for the first large entry under way to it, on a very bad link.
ENTRY_BYTES_MAX = 2**20
BAD_LINK_BYTES_PER_MS = 100
# Most thresholds are multiples of ``look_ms``. If looks were exactly that far apart, the jitter of
# timers would often make a threshold wait for one more look.
ROUND_STRETCH = 1.01


@dataclass(frozen=True, slots=True, kw_only=True)
class MonitorSettings:
    """The operator's preferences for the leader, and the thresholds of health checks."""

    preferred: tuple[int | str, ...] = ()  # server ids and zones, the most preferred first
    usual_leader: int = 0  # the server that leads this group if all groups are balanced
    keeps_leader: bool = False  # the leadership moves only away from a hung server
    silent_ms: int = 1000  # the time without an answer after which a server counts as down
    thresholds: Thresholds = THRESHOLDS


class MonitorPorts(Struct, frozen=True, kw_only=True):
    """The callbacks through which a ``HealthMonitor`` reaches the rest of its server."""

    clock: Callable[[], float] = float
    written_bytes: Callable[[], int] = int  # see ``DiskMeter``
    send: Callable[[int, HealthMessage], None] = lambda peer, message: None
    probe_disk: Callable[[], None] = lambda: None
    notes: Callable[[], Mapping[int, Sequence[ServerNote]]] = dict  # the followers' other problems
    is_busy: Callable[[], bool] = bool  # whether write transactions are open on this server


class _Peer(Struct):
    """What has been measured about one incarnation of another member."""

    incarnation: int
    link: LinkMeter
    delivery: DeliveryMeter
    is_on_this_machine: bool
    figures: Figures = field(default_factory=Figures)
    heard_ms: float = -inf


class HealthMonitor:
    """Measures and judges the servers of one group, and moves its leadership."""

    def __init__(self, core: RaftCore, settings: MonitorSettings, ports: MonitorPorts) -> None:
        self._core = core
        self.settings = settings
        self._ports = ports
        self._thresholds = thresholds = settings.thresholds
        self.host = HostMeter(thresholds)
        self.disk = DiskMeter(thresholds, self.host, ports.clock, ports.written_bytes)
        self.due_ms = 0  # when the next look is due
        # The results of the last look. They are replaced as a whole, so any thread may read them.
        self.evidence = Evidence({core.server_id: Figures()}, {})
        self.problems: Mapping[int, HealthProblem] = {}
        self.announcement = GroupHealth()
        self.distance_ms: float | None = None  # this server's round trip to a majority
        self._peers: dict[int, _Peer] = {}
        self.heard: set[int] = set()  # the server loop adds the sender of each message
        self._heard_by_others: set[int] = set()
        self._has_looked = False  # since the last call of ``bulk_probes``
        self._unhealthy_ms: dict[int, int] = {}  # when each server was last found unhealthy
        self._backoff = TransferBackoff(thresholds)
        self._fitness = Fitness()
        self._choice = Choice()
        self._chosen_term = 0  # the last term that this server led by an operator's choice
        self._led_term = 0  # the term in which this server leads; 0 if it does not
        self._first_distance_ms = inf  # its distance when it was elected or chosen
        self._leaving_since_ms = inf
        # How far each follower that is behind has come, and since when it has been there.
        self._positions: dict[int, tuple[int, float]] = {}

    # ----------------------------------------------------------------- events

    def on_message(self, sender: int, message: HealthMessage, now_ms: float) -> None:
        """Answer a peer's probe, or record its reply."""
        own = self.evidence.figures[self._core.server_id]
        lost_ms = self.host.lost_ms(now_ms)
        if isinstance(message, Probe):
            self._ports.send(sender, ProbeReply(message.sent_ms, lost_ms, own, self._choice))
        elif (peer := self._peers.get(sender)) is not None:
            peer.figures = message.figures
            peer.heard_ms = now_ms
            self._adopt_choice(message.choice)
            self._heard_by_others.update(message.figures.heard)
            # A negative value marks the receipt for a bulk message, and is no time.
            if message.sent_ms < 0:
                peer.delivery.confirmed(int(-message.sent_ms))
                return
            peer.delivery.answered(message.sent_ms)
            is_loaded = any(figures.writes_much for figures in self.evidence.figures.values())
            peer.link.replied(
                message.sent_ms, now_ms, lost_ms + message.lost_ms, is_loaded=is_loaded
            )

    def record_stall(self, server: int, now_ms: int) -> None:
        """Record that a peer, or this server, has been stalled until now."""
        for other, peer in self._peers.items():
            if server in (other, self._core.server_id):
                peer.delivery.stalled_ms = now_ms

    def accompany(self, server: int, size: int) -> Probe | None:
        """Record that a bulk message leaves now, and return the probe for its envelope, if any."""
        peer = self._peers.get(server)
        return peer.delivery.accompany(size) if peer else None

    def bulk_probes(self) -> list[tuple[int, Probe]]:
        """The probes that the caller must send at once as bulk traffic, with their receivers."""
        has_looked = self._has_looked
        self._has_looked = False
        if not has_looked:
            return []
        peers = self._peers.items()
        return [(server, probe) for server, peer in peers if (probe := peer.delivery.due_probe())]

    def record_choice(self, server: int) -> None:
        """Record an operator's request to hand over to ``server``, or with 0 to any server."""
        stays = server == self._core.server_id
        # The chosen server leads in this term if it is this one, and otherwise in the next.
        self._adopt_choice(Choice(self._choice.number + 1, self._core.term + (not stays), server))
        if stays:
            self._first_distance_ms = self._latest_distance_ms()

    def _adopt_choice(self, choice: Choice) -> None:
        """Adopt an operator's choice of a leader, if it is newer than the known one."""
        if choice <= self._choice:
            return
        self._choice = choice
        # The operator may just have repaired the chosen server, so its past is forgotten.
        is_own = choice.server == self._core.server_id
        self._unhealthy_ms.pop(choice.server, None)
        for server, peer in self._peers.items():
            if is_own or server == choice.server:
                peer.link.forget()
        if is_own:
            self._backoff.start_afresh()
            self.host.forget()
            self.disk.forget()

    # ----------------------------------------------------------------- looking

    def turn(self, now_ms: int, met: Mapping[int, PeerRecord]) -> None:
        """Run a health check if one is due, or if this server has won or lost the leadership."""
        core = self._core
        led_term = core.term if core.role is Role.LEADER else 0
        if led_term != self._led_term:
            self._led_term = led_term
            self._positions = {}
            self._backoff.end_term(now_ms)
            self._first_distance_ms = self._latest_distance_ms()
            self._leaving_since_ms = inf
        elif now_ms < self.due_ms:
            return
        round_ms = max(int(self._thresholds.look_ms * ROUND_STRETCH), 1)
        # Probes need time for their replies, so a late look is not followed by another at once.
        self.due_ms = int(next_round(now_ms + round_ms // 2, round_ms))
        # Measure, and judge all members.
        status = core.status()
        self._probe(now_ms, met)
        figures = self._figures(now_ms)
        waits_ms = self._waits_ms(status, now_ms)
        learners = frozenset(core.membership.ids).difference(core.membership.voters)
        self.evidence = Evidence(figures, waits_ms, core.leader, learners)
        self.heard, self._heard_by_others, self._has_looked = set(), set(), True
        before = self.problems
        self.problems = self._judge(now_ms)
        if not led_term:
            self.distance_ms = self._distance_ms(core.server_id, self._working_voters(None))
            self._report_fitness(())
            return
        # Only the leader ranks successors, announces the result, and may hand over.
        answering = {core.server_id} | {p.peer for p in status.progress if self._is_up(p, now_ms)}
        situation = self._situation(status, met, self._working_voters(answering), now_ms)
        self.distance_ms = situation.leader.distance_ms
        self._report_fitness(tuple(candidate.server for candidate in ranking(situation)))
        self._log_changes(before, answering)
        self._update_announcement(answering)
        if not status.transferring_to:
            self._move_leadership(situation, answering, now_ms)

    def _judge(self, now_ms: int) -> dict[int, HealthProblem]:
        """Return the current problems, and keep those of members that have only just recovered."""
        found = judge(self.evidence, self.problems, self._thresholds)
        since_ms = now_ms - self._thresholds.recovery_ms
        members = self._core.membership.ids
        recent_ms = {
            s: at for s, at in self._unhealthy_ms.items() if at > since_ms and s in members
        }
        self._unhealthy_ms = recent_ms | dict.fromkeys(found, now_ms)
        # A problem is kept for ``recovery_ms``. But a hung disk or a lack of progress ends at once.
        kept = {
            server: one
            for server, one in self.problems.items()
            if server in recent_ms and (not one.is_hung or one.cause == Cause.BLOCKED_NETWORK)
        }
        return kept | found

    def _probe(self, now_ms: int, met: Mapping[int, PeerRecord]) -> None:
        """Probe the disk if it is idle, and each peer whose last probe has ended."""
        if self.disk.is_idle(now_ms):
            self._ports.probe_disk()
        earlier = self._peers
        self._peers = {}
        for server in self._core.membership.ids:
            known = met.get(server)
            if server == self._core.server_id or known is None:
                continue
            peer = earlier.get(server)
            if peer is None or peer.incarnation != known.incarnation:
                link = LinkMeter(self._thresholds)
                delivery = DeliveryMeter(self._thresholds)
                peer = _Peer(known.incarnation, link, delivery, _is_loopback(known.place.address))
            self._peers[server] = peer
            if server in self.heard or server in self._heard_by_others:
                peer.delivery.heard(now_ms)
            if peer.link.starts_probe(now_ms):
                peer.delivery.probed(now_ms)
                self._ports.send(server, Probe(now_ms))

    def _figures(self, now_ms: int) -> dict[int, Figures]:
        """This server's new figures, and those of the peers that have reported lately."""
        oldest_ms = now_ms - self._thresholds.report_age_ms_max
        peers = {server: peer for server, peer in self._peers.items() if peer.heard_ms >= oldest_ms}
        # Between the servers of one machine there is no network, so a probe only measures the load.
        links = {
            server: link
            for server, peer in peers.items()
            if not peer.is_on_this_machine and (link := peer.link.read(now_ms))
        }
        overdue_ms = {
            server: peer.delivery.overdue_ms
            for server, peer in self._peers.items()
            if peer.delivery.heard_ms >= oldest_ms and self._is_overdue(server)
        }
        disk, disk_wait_ms, writes_much = self.disk.read(now_ms)
        host, delay_ms = self.host.read(now_ms)
        heard = tuple(sorted(self.heard & self._peers.keys()))
        own = Figures(disk, disk_wait_ms, host, delay_ms, links, writes_much, overdue_ms, heard)
        return {self._core.server_id: own} | {server: one.figures for server, one in peers.items()}

    def _waits_ms(self, status: RaftStatus, now_ms: int) -> dict[int, float]:
        """For how long each follower that is behind, and is reached, has made no progress."""
        # A clock that stands still while this process does not run.
        awake_ms = now_ms - self.host.lost_ms(now_ms)
        earlier = self._positions
        self._positions = {}
        waits_ms = {}
        for progress in status.progress:
            # A snapshot may take long to write and to load, and has a note of its own in SHOW
            # SERVERS.
            is_waited_for = progress.state is not ProgressState.SNAPSHOT and self._is_up(
                progress, now_ms
            )
            is_waited_for = is_waited_for and not self._is_overdue(progress.peer)
            if is_waited_for and progress.match_index < status.last_index:
                position, since_ms = earlier.get(progress.peer, (None, awake_ms))
                since_ms = since_ms if position == progress.match_index else awake_ms
                self._positions[progress.peer] = progress.match_index, since_ms
                sending_ms = min(progress.inflight_bytes, ENTRY_BYTES_MAX) / BAD_LINK_BYTES_PER_MS
                waits_ms[progress.peer] = max(awake_ms - since_ms - sending_ms, 0.0)
        return waits_ms

    def _is_overdue(self, server: int) -> bool:
        """Whether this server's messages to a peer have been late for ``unheard_ms``."""
        peer = self._peers.get(server)
        return peer is not None and peer.delivery.overdue_ms >= self._thresholds.unheard_ms

    def _own_cause(self) -> str:
        own = self.problems.get(self._core.server_id)
        return str(own.cause) if own else ""

    def _is_up(self, progress: ProgressStatus, now_ms: int) -> bool:
        return now_ms - progress.heard_ms <= self.settings.silent_ms

    def _hung_servers(self) -> frozenset[int]:
        return frozenset(server for server, problem in self.problems.items() if problem.is_hung)

    def _working_voters(self, answering: set[int] | None) -> set[int]:
        """The voters that count for a majority. Without ``answering``, those that report."""
        present = self.evidence.figures.keys() if answering is None else answering
        return (set(self._core.membership.voters) & present) - self._hung_servers()

    def _distance_ms(self, server: int, working: set[int]) -> float | None:
        """The round trip in which ``server`` reaches a majority of ``working``; None if unknown."""
        links = [self.evidence.link(server, other) for other in working - {server}]
        trips_ms = [link.round_trip_ms if link else None for link in links]
        return majority_distance_ms(trips_ms, len(self._core.membership.voters))

    def _latest_distance_ms(self) -> float:
        """This server's distance by the latest probes alone, without their smoothing."""
        others = self._working_voters(None) & self._peers.keys()
        trips_ms = [self._peers[other].link.latest_ms for other in others]
        distance_ms = majority_distance_ms(trips_ms, len(self._core.membership.voters))
        return inf if distance_ms is None else distance_ms

    def _report_fitness(self, successors: tuple[int, ...]) -> None:
        """Tell the Raft core which members are hung or blocked, and who should take over."""
        own = self._core.server_id
        problems = self.problems
        blocked = {server for server, one in problems.items() if one.cause == Cause.BLOCKED_NETWORK}
        if len(self._working_voters(None)) < majority(len(self._core.membership.voters)):
            blocked &= {own}  # a blocked leader is better than none
        hung = self._hung_servers()
        if own in problems and problems[own].is_blocked:
            hung -= {own}  # a hung server never campaigns, and this one may have to
        fitness = Fitness(successors, hung, own in problems, frozenset(blocked))
        if fitness != self._fitness:
            self._fitness = fitness
            self._core.step(fitness)

    # ----------------------------------------------------------------- the leader's part

    def _situation(
        self, status: RaftStatus, met: Mapping[int, PeerRecord], working: set[int], now_ms: int
    ) -> Situation:
        """Collect what ``health/leadership.py`` needs in order to choose a leader."""
        membership = status.membership
        own = status.server_id
        preferred, notes = self.settings.preferred, self._ports.notes()

        def candidate(server: int, is_current: bool) -> Candidate:
            return Candidate(
                server,
                is_current,
                has_problem=any(map(is_obstacle, notes.get(server, ()))),
                preference=preference(preferred, server, met.get(server, PeerRecord()).zone),
                distance_ms=self._distance_ms(server, working),
                is_usual=server == self.settings.usual_leader,
                has_failed=server == self._backoff.tried,
            )

        def is_current(progress: ProgressStatus) -> bool:
            known = met.get(progress.peer, PeerRecord())
            return (
                progress.state is ProgressState.REPLICATE
                and self._is_up(progress, now_ms)
                and known.alive
                and max(status.commit_index - progress.match_index, known.unapplied)
                <= UNAPPLIED_MAX
            )

        able = set(membership.voters) - set(membership.witnesses)
        others = [candidate(p.peer, is_current(p)) for p in status.progress if p.peer in able]
        if self._choice.term == status.term and self._choice.server in (0, own):
            self._chosen_term = status.term
        chosen_at_ms = self._first_distance_ms if self._chosen_term == status.term else None
        return Situation(
            candidate(own, True),
            others,
            self.evidence,
            self.problems,
            chosen_at_ms,
            self._thresholds,
        )

    def _move_leadership(self, situation: Situation, answering: set[int], now_ms: int) -> None:
        """Transfer the leadership, or step down, if another server should lead."""
        core = self._core
        membership = self._core.membership
        # A new leader counts all followers as answering until their first timeout. So leave out
        # those that nobody has heard lately.
        oldest_ms = now_ms - self._thresholds.report_age_ms_max
        gone = {server for server, one in self._peers.items() if one.delivery.heard_ms < oldest_ms}
        could_elect = len(self._working_voters(answering - gone)) >= majority(
            len(membership.voters)
        )
        # With a blocked network no transfer is tried, since its messages would not arrive.
        is_blocked = self._own_cause() == Cause.BLOCKED_NETWORK
        move = better_leader(situation) if could_elect and not is_blocked else None
        if move and self.settings.keeps_leader and move.reason is not Reason.HUNG:
            move = None
        if move and move.reason is Reason.SLOW and self._unhealthy_ms[core.server_id] < now_ms:
            move = None  # this server is recovering
        if self._must_step_down(move, now_ms, could_elect=could_elect):
            core.step(StepDown())
            log.error("stepping down, because this server is unhealthy", cause=self._own_cause())
            return
        is_busy = move is not None and self._ports.is_busy()
        if self._backoff.is_due(move, now_ms, is_busy=is_busy) and move:
            core.step(TransferLeadership(NOBODYS_TOKEN, move.server))
            log.warning("transferring the leadership", server=move.server, reason=str(move.reason))

    def _must_step_down(self, move: Move | None, now_ms: int, *, could_elect: bool) -> bool:
        """Whether this leader must step down now, without a successor."""
        own = self._core.server_id
        cause = self._own_cause()
        # A transfer cannot succeed if a round trip takes about as long as an election time-out.
        is_stuck = move is not None and self._backoff.tried and cause == Cause.SLOW_NETWORK
        is_hung = own in self._hung_servers() and self._unhealthy_ms.get(own) == now_ms
        must_go = could_elect and (is_hung or is_stuck)
        self._leaving_since_ms = min(self._leaving_since_ms, now_ms) if must_go else inf
        waited_ms = now_ms - self._leaving_since_ms
        if cause == Cause.BLOCKED_NETWORK:
            return waited_ms > 0  # the gateways have had the decision since the last look
        return waited_ms >= self._thresholds.resign_ms

    def _log_changes(self, before: Mapping[int, HealthProblem], answering: set[int]) -> None:
        for server, problem in self.problems.items():
            if server not in before or before[server].cause != problem.cause:
                cause = str(problem.cause)
                text = problem.text
                log.warning("a server is unhealthy", server=server, cause=cause, reason=text)
        for server in (before.keys() - self.problems.keys()) & answering:
            log.info("a server has recovered", server=server, cause=str(before[server].cause))

    def _update_announcement(self, answering: set[int]) -> None:
        """Build the ``GroupHealth`` for the gateways.

        Old texts and round trips are kept unless they have really changed, because each change is
        sent to all gateways.
        """
        previous = self.announcement
        voters = self._core.membership.voters
        problems = {
            server: old
            if (old := previous.problems.get(server)) and old.cause == new.cause
            else new
            for server, new in self.problems.items()
        }
        needed = majority(len(voters))
        # A majority answers, but too many of them are hung.
        is_blocked = (
            len(self._working_voters(answering)) < needed <= len(answering.intersection(voters))
        )
        round_trips_ms: dict[int, dict[int, float]] = {}
        for server, figures in self.evidence.figures.items():
            old_ms = previous.round_trips_ms.get(server, {})
            round_trips_ms[server] = {
                peer: _unless_close(link.round_trip_ms, old_ms.get(peer, inf))
                for peer, link in figures.links.items()
            }
        self.announcement = GroupHealth(self._led_term, problems, is_blocked, round_trips_ms)

    # ----------------------------------------------------------------- for SHOW STORAGE INFO

    def storage_items(self) -> list[tuple[str, float]]:
        """This server's figures, in seconds. Any thread may ask."""
        evidence = self.evidence
        own = evidence.figures[self._core.server_id]
        values_ms = {
            metrics.SYNC_SECONDS: own.disk.usual_ms,
            metrics.SYNC_WAIT_SECONDS: own.disk_wait_ms,
            metrics.LOOP_DELAY_SECONDS: own.loop_delay_ms,
            metrics.MAJORITY_ROUND_TRIP_SECONDS: self.distance_ms or 0.0,
            metrics.REPLICATION_WAIT_SECONDS: max(evidence.waits_ms.values(), default=0.0),
        }
        return [metric.row(round(value / 1000, 4)) for metric, value in values_ms.items()]


def _unless_close(new_ms: float, old_ms: float) -> float:
    """The old value if the new one is close to it, and otherwise the new one."""
    is_close = isclose(
        new_ms, old_ms, rel_tol=ANNOUNCED_CHANGE_FRACTION, abs_tol=ANNOUNCED_CHANGE_MS
    )
    return old_ms if is_close else new_ms


def _is_loopback(address: str) -> bool:
    try:
        return is_loopback(parse_address(address, "rpc_port")[0])
    except ValueError:  # the server has announced no address
        return False
