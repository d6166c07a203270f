"""Faults of whole hosts, one after the other on a running database, and what clients noticed.

A trial harms the cluster, waits, heals, and waits until all servers are well again. Writers are at
work all the while (``measures.py``). It passes if nothing that was acknowledged is lost or there
twice, each fault cost one election at most, and no server was restarted that the fault itself did
not end: a partition that heals must not kill anybody.
"""

import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import partial

from rayft.actors.database.rpc.traffic import Traffic
from tests.system.cluster.running import eventually
from tests.system.hosts.database import HostedDatabase
from tests.system.hosts.measures import Figures, Writers, figures_of
from tests.system.nemesis.network import CUT
from tests.system.nemesis.wire import Link

__all__ = ["TRIALS", "Report", "Trial", "run_trial"]

HEAD = 1  # server 1's host is the head of the Ray cluster
HEAD_AWAY_SECONDS = 20.0  # after which a host does without it
BEFORE_SECONDS = 3.0  # of quiet work, before the fault and after it
WELL_SECONDS = 420.0  # a host that was off starts Ray first, which takes long on a busy machine
MANY = 5


@dataclass
class Report:
    """What came of a trial."""

    name: str
    seconds: float = 0.0
    faults: int = 0
    elections: int = 0
    figures: Figures | None = None
    back_s: float = 0.0  # from the end of a fault until all servers were well, the longest
    gaps: list[float] = field(default_factory=list)  # of each fault: seconds without a write
    findings: list[str] = field(default_factory=list)

    def distribution(self) -> str:
        """Of the gaps, where there are many; nearest rank."""
        gaps, count = sorted(self.gaps), len(self.gaps)
        if count < MANY:
            return ""
        p50, p99 = gaps[(count - 1) // 2], gaps[-(-99 * count // 100) - 1]
        return (
            f"{self.name}, {count} times: without writes for {p50:.2f} s (p50), {p99:.2f} s (p99)"
        )

    def row(self) -> str:
        """A row of the table of ``HEADER``."""
        f = self.figures
        told = "; ".join(self.findings).replace("\n", " ").replace("|", "/")[:300] or "none"
        numbers = f"{f.gap_s:.2f} | {f.p50_ms:.0f} | {f.p99_ms:.0f} | {f.writes:,}" if f else "||||"
        return (
            f"| {self.name} | {self.seconds:.0f} | {self.faults} | {self.elections} | {numbers} | "
            f"{self.back_s:.0f} | {told} |"
        )


HEADER = (
    "| fault | lasts, s | times | elections | longest gap, s | p50, ms | p99, ms | writes "
    "| all well after, s | findings |\n"
    "|---|---:|---:|---:|---:|---:|---:|---:|---:|---|"
)

# Harms the cluster and, when it is resumed, ends the harm; yields the servers that it ends.
Harm = Callable[[HostedDatabase, int], Iterator[set[int]]]


@dataclass(frozen=True)
class Trial:
    """A fault. ``victim`` chooses the host that it befalls, given how many there have been."""

    text: str
    seconds: float  # that it lasts, unless the caller says otherwise
    harm: Harm
    victim: Callable[[HostedDatabase, int], int] = lambda database, turn: database.leader()
    hosts: int = 3
    times: int = 1
    disk_mib: int = 0
    is_partial: bool = False  # some messages pass; the other servers must not be blamed meanwhile


# --- Faults ---------------------------------------------------------------------------------------


def _cut_power(database: HostedDatabase, victim: int) -> Iterator[set[int]]:
    database.rig[victim].cut_power()
    yield {victim}
    database.switch_on(database.rig[victim])


def _cut_power_of_two(database: HostedDatabase, victim: int) -> Iterator[set[int]]:
    """The leader's host and another one: the head's, if it is not the same. Two faults."""
    other = next(host.number for host in database.rig.hosts if host.number != victim)
    for number in (victim, other):
        database.rig[number].cut_power()
    yield {victim, other}
    for number in (victim, other):
        database.switch_on(database.rig[number])


def _pull_cable(database: HostedDatabase, victim: int) -> Iterator[set[int]]:
    database.rig[victim].unplug()
    yield set()
    database.rig[victim].plug()


def _others(database: HostedDatabase, victim: int) -> list[int]:
    return [host.number for host in database.rig.hosts if host.number != victim]


def _lose_what_it_sends(database: HostedDatabase, victim: int) -> Iterator[set[int]]:
    database.rig.cut([victim], _others(database, victim), "out")
    yield set()
    database.rig.heal()


def _lose_what_it_is_sent(database: HostedDatabase, victim: int) -> Iterator[set[int]]:
    database.rig.cut([victim], _others(database, victim), "in")
    yield set()
    database.rig.heal()


def _slow_down(database: HostedDatabase, victim: int) -> Iterator[set[int]]:
    links = {}
    for other in _others(database, victim):
        links[victim, other] = links[other, victim] = Link(delay_ms=100, jitter_ms=30, loss=0.01)
    database.rig.set_links(links)
    yield set()
    database.rig.heal()


def _on_its_links(link: Link, *ways: str) -> Harm:
    """``ways``: "out" of the victim, "in" to it, or both."""

    def harm(database: HostedDatabase, victim: int) -> Iterator[set[int]]:
        pairs = [{"out": (victim, one), "in": (one, victim)} for one in _others(database, victim)]
        database.rig.set_links({pair[way]: link for pair in pairs for way in ways})
        yield set()
        database.rig.heal()

    return harm


def _on_its_connections(link: Link, traffic: Traffic) -> Harm:
    """Harm one of the two connections on which the victim's server sends to each other one."""

    def harm(database: HostedDatabase, victim: int) -> Iterator[set[int]]:
        links = {
            (victim, other): replace(link, port=database.sending_port(victim, other, traffic))
            for other in _others(database, victim)
        }
        database.rig.set_links(links)
        yield set()
        database.rig.heal()

    return harm


def _fill_disk(database: HostedDatabase, victim: int) -> Iterator[set[int]]:
    database.rig[victim].fill_disk()
    yield {victim}  # with no byte left it may end, and starts again when there is room
    database.rig[victim].free_disk()


def _killing(process: str) -> Harm:
    def harm(database: HostedDatabase, victim: int) -> Iterator[set[int]]:
        database.kill(victim, process)
        yield {victim}

    return harm


def _kill_without_head(database: HostedDatabase, victim: int) -> Iterator[set[int]]:
    """A server dies on another host when Ray's head has been away for a while. Two faults."""
    database.rig[HEAD].cut_power()
    time.sleep(HEAD_AWAY_SECONDS)
    database.kill(victim, "ray::ServerActor")
    yield {HEAD, victim}
    database.switch_on(database.rig[HEAD])


def _head(database: HostedDatabase, turn: int) -> int:
    return HEAD


def _each_in_turn(database: HostedDatabase, turn: int) -> int:
    return database.rig.hosts[turn % len(database.rig.hosts)].number


def _other(database: HostedDatabase, turn: int) -> int:
    """Any host but that of Ray's head."""
    return database.rig.hosts[1 + turn % (len(database.rig.hosts) - 1)].number


def _follower(database: HostedDatabase, turn: int) -> int:
    leader = database.leader()
    return max(host.number for host in database.rig.hosts if host.number != leader)


_MTU, _RESETS = Link(packet_bytes_max=1_400), Link(packet_bytes_max=1_400, resets=True)
_TRICKLE, _THIN_TRICKLE = Link(mbit_per_second=0.016), Link(mbit_per_second=0.008)
_partial = partial(Trial, seconds=20, is_partial=True)

TRIALS: Mapping[str, Trial] = {
    "leader-power": Trial("power cut, leader's host", 20, _cut_power),
    "head-power": Trial("power cut, host of Ray's head", 600, _cut_power, _head),
    "each-power": Trial("power cuts, each host in turn", 10, _cut_power, _each_in_turn, times=30),
    "two-powers": Trial("two power cuts at once, five hosts", 20, _cut_power_of_two, hosts=5),
    "leader-cable": Trial("cable pulled, leader's host", 60, _pull_cable),
    "head-cable": Trial("cable pulled, host of Ray's head", 300, _pull_cable, _head),
    "loss-out": Trial("leader heard by no server", 30, _lose_what_it_sends),
    "loss-in": Trial("leader hears no server", 30, _lose_what_it_is_sent),
    "slow-link": Trial("slow, lossy links to a follower", 60, _slow_down, _follower),
    "mtu-out": _partial("leader's large packets lost", harm=_on_its_links(_MTU, "out")),
    "mtu-in": _partial("large packets to the leader lost", harm=_on_its_links(_MTU, "in")),
    "mtu-follower": _partial(
        "a follower's large packets lost", harm=_on_its_links(_MTU, "out", "in"), victim=_follower
    ),
    "resets": _partial("leader reset at each large packet", harm=_on_its_links(_RESETS, "out")),
    "bulk-stall": _partial("leader's entries stall", harm=_on_its_connections(CUT, Traffic.BULK)),
    "bulk-trickle": _partial(
        "leader's entries trickle", harm=_on_its_connections(_TRICKLE, Traffic.BULK)
    ),
    "control-stall": _partial(
        "leader's heartbeats stall", harm=_on_its_connections(CUT, Traffic.CONTROL)
    ),
    "control-trickle": _partial(
        "leader's heartbeats trickle", harm=_on_its_connections(_THIN_TRICKLE, Traffic.CONTROL)
    ),
    "disk-full": Trial("disk full, leader's host", 20, _fill_disk, disk_mib=900),
    "gcs": Trial("Ray's tables (GCS) killed", 5, _killing("[^ ]*gcs_server"), _head),
    "raylet": Trial("raylet killed, leader's host", 5, _killing("[^ ]*raylet/raylet")),
    "server": Trial("server process killed, leader", 5, _killing("ray::ServerActor")),
    "second-server": Trial(
        "server process killed while the host of Ray's head is away", 30, _kill_without_head, _other
    ),
}


# --- Running one ----------------------------------------------------------------------------------


def run_trial(
    database: HostedDatabase, trial: Trial, *, seconds: float = 0.0, times: int = 0
) -> Report:
    """Run it on a database that is well. ``seconds``, ``times``: instead of the trial's own."""
    report = Report(trial.text, seconds or trial.seconds)
    writers = Writers(database)
    try:
        writers.start()
        time.sleep(BEFORE_SECONDS)
        begun = time.monotonic_ns()
        term = database.term()
        for turn in range(times or trial.times):
            since = time.monotonic_ns()
            _harm_once(database, trial, turn, report)
            report.gaps.append(figures_of(writers.history, since, time.monotonic_ns()).gap_s)
        time.sleep(BEFORE_SECONDS)
        report.elections = database.term() - term
        ended = time.monotonic_ns()
        writers.stop()
        report.figures = figures_of(writers.history, begun, ended)
        verdict = writers.verdict()
        report.findings += [*verdict.findings, *writers.unexpected()]
        if verdict.valid is not True and not verdict.findings:
            report.findings.append(f"the checker says {verdict.valid}, without a reason")
    except AssertionError as error:
        report.findings.append(f"it broke off: {error}")
    finally:
        writers.close()
    if report.elections > report.faults:
        report.findings.append(f"{report.elections} elections for {report.faults} faults")
    return report


def _watch_the_others(database: HostedDatabase, victim: int, seconds: float) -> list[str]:
    """Write 3 KB again and again at a healthy host, and return the findings."""
    healthy, end = _others(database, victim), time.monotonic() + seconds
    blames: dict[int, str] = {}
    has_committed = False
    while time.monotonic() < end:
        has_committed = database.writes(healthy[0], 3_000)
        for server, row in database.rows(healthy).items():
            if server != victim and (row["health"] == "hung" or "not arrived" in row["note"]):
                blames[server] = f"the healthy server {server} is blamed: {row['note']}"
        time.sleep(0.5)
    return [*blames.values(), *["nothing commits at the end"] * (not has_committed)]


def _harm_once(database: HostedDatabase, trial: Trial, turn: int, report: Report) -> None:
    before = database.lives()
    victim = trial.victim(database, turn)
    harm = trial.harm(database, victim)
    ended = next(harm)
    report.faults += max(1, len(ended))
    if trial.is_partial:
        report.findings += _watch_the_others(database, victim, report.seconds)
    else:
        time.sleep(report.seconds)
    next(harm, None)
    healed = time.monotonic()

    def well() -> bool:
        """Those whose process was ended have another one."""
        lives = database.lives()
        back = trial.disk_mib or all(lives.get(s, 0) > before[s] for s in ended)
        return bool(back) and database.is_well()

    try:
        eventually(well, "all servers are well again", WELL_SECONDS)
    except AssertionError as error:
        said = [f"host {n}: {c.output[-2500:]}" for n, c in database.commands.items()]
        raise AssertionError("\n".join([str(error), str(database.rows()), *said])) from None
    report.back_s = max(report.back_s, time.monotonic() - healed)
    lives = database.lives()
    killed = {server for server in lives if lives[server] != before[server]} - ended
    if killed:
        report.findings.append(f"servers {sorted(killed)} were restarted without need")
