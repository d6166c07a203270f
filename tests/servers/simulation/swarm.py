"""What one run is like: everything that is drawn from the seed before it begins.

Each run has a *personality*: few kinds of faults, drawn anew, so that rare combinations come
together (swarm testing; FoundationDB and TigerBeetle do the same). All of it is one printed value.
"""

from dataclasses import asdict, dataclass, replace
from random import Random

from rayft.actors.database.health.thresholds import THRESHOLDS, Thresholds

__all__ = ["FAULTS", "Swarm"]

# Kinds of faults that are events, and how likely a run has them.
FAULTS: dict[str, float] = {
    "kill": 0.35,
    "power cut": 0.35,
    "power cut everywhere": 0.15,
    "leader kill": 0.35,
    "power at operation": 0.35,
    "pause": 0.25,
    "slow node": 0.15,
    "partition": 0.3,
    "one-way partition": 0.25,
    "partial partition": 0.2,
    "isolated leader": 0.3,
    "clogged links": 0.2,
    "false notice": 0.2,
    "clock freeze": 0.12,
    "clock jump": 0.12,
    "gateway kill": 0.15,
    "stalled sync": 0.2,
    "eio": 0.15,
    "eio in read": 0.06,
    "full disk": 0.12,
    "nearly full disk": 0.12,
    "bit flip": 0.2,
    "left behind": 0.25,
    "old leader returns": 0.2,
    "voters changed": 0.15,
    "members changed": 0.15,
    "server replaced": 0.15,
}
# With a voter fewer, the loss of another one may be more than Raft promises to survive.
NOT_WITH_FEWER_VOTERS = ("bit flip", "left behind", "old leader returns")

# They keep a server down until the others have done something; one more may not be down for good.
NEEDS_ALL_SERVERS = ("left behind", "old leader returns")


# Of clocks that are even enough for leases, where they neither stand still nor jump.
EVEN_SKEW = 100

# How likely a run is an upgrade (``actors/base/formats.py``).
UPGRADES = 0.3

# The options that grow with the election time-out when hosts are far apart.
_SCALED_TIMES = (
    "duration_us",
    "election_timeout_min_ms",
    "election_timeout_max_ms",
    "heartbeat_interval_ms",
    "read_lease_ms",
    "replication_timeout_ms",
    "request_timeout_ms",
    "restart_us",
    "think_us",
)


@dataclass(frozen=True)
class Swarm:
    """Options of a run. Times in microseconds unless the name says otherwise."""

    servers: int
    gateways: int
    clients: int
    duration_us: int
    faults: tuple[str, ...]
    loss: float
    duplication: float
    network_us: int
    network_tail_us: int  # the maximum delay of an occasional slow message
    disk_us: int
    task_us: int  # how long a thread may take to get to its work
    skew: int  # per mille by which clocks may run fast or slow
    notices: float  # how often the death of a process is noticed by the others
    restart_us: int
    election_timeout_min_ms: int
    election_timeout_max_ms: int
    heartbeat_interval_ms: int
    replication_timeout_ms: int
    snapshot_threshold: int
    snapshot_chunk_bytes: int
    digest_entries: int
    append_entries_max: int
    append_bytes_max: int
    fragment_bytes: int
    think_us: int
    request_timeout_ms: int
    # How long followers elect nobody else after a round of reads; for clocks that run evenly.
    read_lease_ms: int = 0
    read_lease_max_ms: int = 0  # up to which the lease follows the round trip
    # Servers begin in the last release's format, and are upgraded one by one when they start again.
    upgrades: bool = False
    # The last of the servers is a witness.
    witness: bool = False
    # Of explicit transactions.
    serializable: bool = False
    # Gateways send proxy heartbeats for their servers, some pauses are stalls, and ``stalls.py``
    # has a phase.
    stalls: bool = False
    # How likely a write runs beside the others, as a long one does.
    long_writes: float = 0.0
    # Servers also take a checkpoint about so often, as when memory is short; 0: they do not.
    checkpoint_us: int = 0
    # Further clients create, use, replace and drop other databases (``tenants.py``).
    databases: bool = False
    meetings: bool = False  # further clients send transactions that wait for each other
    branches: bool = False  # and yet others use, merge and drop branches, and use the past
    clock_steps: bool = False  # wall clocks go wrong for a while (``wall_clocks.py``)
    log_damage: bool = False  # bits flip only in logs, and again once the last one is repaired
    ailments: bool = False  # ``ailments.py`` has a phase
    progress: bool = False  # ``progress.py`` has a phase
    surge: str = ""  # the kind of surge for a phase of ``surges.py``; work is then counted
    readers: int = 0  # of each server (``readers.py``)
    groups: bool = False  # the run is one of ``groups/run.py``
    # The links between hosts (``network.py``). With a bandwidth, ``load.py`` has a phase.
    round_trip_us: int = 0
    link_bytes_per_second: int = 0  # 0: no limit
    link_queue_us: int = 0

    @property
    def thresholds(self) -> Thresholds:
        """The product's, in proportion to its default election time-out of a second."""
        factor = self.election_timeout_max_ms / 1_000
        return Thresholds(**{name: value * factor for name, value in asdict(THRESHOLDS).items()})

    @classmethod
    def draw(cls, random: Random) -> Swarm:
        servers = random.choice((3, 3, 3, 3, 5))
        faults = tuple(name for name, rng in FAULTS.items() if random.random() < rng)
        if {"voters changed", "members changed", "server replaced"}.intersection(faults):
            faults = tuple(name for name in faults if name not in NOT_WITH_FEWER_VOTERS)
        if "bit flip" in faults:  # which may leave too few for another leader
            faults = tuple(name for name in faults if name != "old leader returns")
        if any(name in faults for name in NEEDS_ALL_SERVERS):
            faults = tuple(name for name in faults if name != "bit flip")
        election_ms = random.choice((60, 100, 150))
        scale = election_ms / 60  # of everything that a client or the nemesis does

        def sometimes(rng: float, high: float) -> float:
            return round(random.uniform(0.03, high), 3) if random.random() < rng else 0.0

        skew = random.choice((0, 0, 20, 100, 300))
        even = skew <= EVEN_SKEW and not {"clock freeze", "clock jump"}.intersection(faults)
        swarm = cls(
            servers=servers,
            gateways=random.choice((1, 2, 2)),
            clients=random.choice((2, 3, 5)),
            duration_us=int(random.randint(1_200_000, 2_200_000) * scale),
            faults=faults,
            loss=sometimes(0.5, 0.2),
            duplication=sometimes(0.5, 0.3),
            network_us=random.choice((500, 1_000, 4_000)),
            network_tail_us=random.choice((0, 0, 30_000, 120_000)),
            disk_us=random.choice((200, 1_000, 5_000)),
            task_us=random.choice((50, 500, 2_000)),
            skew=skew,
            notices=random.choice((0.0, 0.5, 1.0)),
            restart_us=random.choice((20_000, 100_000, 300_000)),
            election_timeout_min_ms=election_ms,
            election_timeout_max_ms=2 * election_ms,
            heartbeat_interval_ms=election_ms // 4,
            replication_timeout_ms=random.choice((200, 600)),
            # A follower is left behind in time only where snapshots are frequent.
            snapshot_threshold=20 if "left behind" in faults else random.choice((20, 50, 100)),
            digest_entries=random.choice((10, 30, 1_000)),
            snapshot_chunk_bytes=random.choice((700, 2_000, 16_000)),
            append_entries_max=random.choice((2, 8, 64)),
            append_bytes_max=random.choice((400, 4_000, 64_000)),
            fragment_bytes=random.choice((150, 1_000, 256 * 1024)),
            think_us=int(
                scale
                * (10_000 if "left behind" in faults else random.choice((10_000, 25_000, 50_000)))
            ),
            request_timeout_ms=random.choice((100, 300, 1_000)),
            upgrades=random.random() < UPGRADES,
            read_lease_ms=random.choice((0, election_ms, 2 * election_ms)) if even else 0,
        )
        return replace(
            swarm,
            serializable=swarm.duration_us % 2 == 0,
            stalls=swarm.duration_us % 3 == 0,
            long_writes=0.4 if swarm.duration_us % 5 < 2 else 0.0,
            databases=swarm.duration_us % 7 < 2,
            ailments=swarm.duration_us % 11 == 0 and not swarm.upgrades,
        )

    @property
    def past_seconds(self) -> int:
        """The retention of the databases that keep their past: less than a run, or for ever."""
        if self.clock_steps:
            return 3_000  # less than any step
        return 1 if self.duration_us % 3 == 1 else 10**9

    @classmethod
    def with_witness(cls, seed: int) -> Swarm:
        """As that seed draws it, with two servers and a witness."""
        return replace(cls.draw(Random(seed)), servers=3, upgrades=False, witness=True)

    @classmethod
    def with_distance(cls, seed: int) -> Swarm:
        """As that seed draws it, with long and thin links, and with time-outs that suit them."""
        random = Random(seed)
        swarm = cls.draw(random)
        round_trip_ms = random.choice((2, 20, 40, 100, 300))
        # The default time-out of 750 ms is two and a half of the longest round trips.
        scale = max(1.0, 2.5 * round_trip_ms / swarm.election_timeout_min_ms)
        times = {name: int(getattr(swarm, name) * scale) for name in _SCALED_TIMES}
        swarm = replace(swarm, **times)
        timeout_ms = swarm.election_timeout_max_ms
        return replace(
            swarm,
            request_timeout_ms=max(swarm.request_timeout_ms, 6 * round_trip_ms),
            ailments=False,  # on long links, a slow disk does not stand out
            round_trip_us=round_trip_ms * 1_000,
            link_bytes_per_second=random.choice((30_000, 100_000)) * 1_000 // timeout_ms,
            link_queue_us=random.choice((0, 20, 50)) * timeout_ms,
        )

    @classmethod
    def with_ailments(cls, seed: int) -> Swarm:
        """As that seed draws it, with slow and hung servers. Every third seed has a witness."""
        swarm = cls.draw(Random(seed)) if seed % 3 else cls.with_witness(seed)
        return replace(swarm, upgrades=False, ailments=True)

    @classmethod
    def with_a_faulty_host(cls, seed: int) -> Swarm:
        """With a short and quiet first phase. Every fifth seed has a witness."""
        swarm = cls.draw(Random(seed)) if seed % 5 < 4 else cls.with_witness(seed)
        return replace(
            swarm,
            faults=(),
            loss=0.0,
            duplication=0.0,
            duration_us=swarm.duration_us // 8,
            replication_timeout_ms=20 * swarm.election_timeout_max_ms,  # as in the product
            fragment_bytes=256 * 1024,
            append_bytes_max=64_000,
            snapshot_chunk_bytes=16_000,
            databases=False,
            upgrades=False,
            stalls=False,
            ailments=False,
            progress=True,
        )

    @classmethod
    def with_growing_lease(cls, seed: int) -> Swarm:
        """With even clocks, distant hosts, a lease that follows their round trip, and restarts."""
        swarm = cls.draw(Random(seed))
        faults = dict.fromkeys((*swarm.faults, "kill", "isolated leader", "false notice"))
        timeout_ms = swarm.election_timeout_min_ms
        return replace(
            swarm,
            faults=tuple(name for name in faults if name not in ("clock freeze", "clock jump")),
            skew=min(swarm.skew, EVEN_SKEW),
            restart_us=5_000,
            round_trip_us=timeout_ms * 1_000 // 5,
            read_lease_ms=timeout_ms // 15,
            read_lease_max_ms=timeout_ms * 3 // 4,
        )

    @classmethod
    def with_stalls(cls, seed: int) -> Swarm:
        """As that seed draws it, with pauses and stalls."""
        swarm = cls.draw(Random(seed))
        faults = tuple(dict.fromkeys((*swarm.faults, "pause")))
        return replace(swarm, faults=faults, upgrades=False, stalls=True)

    @classmethod
    def with_branches(cls, seed: int) -> Swarm:
        """With several databases and branches, and for every other seed with many checkpoints."""
        swarm = cls.with_checkpoints(seed) if seed % 2 else cls.draw(Random(seed))
        return replace(swarm, upgrades=False, databases=True, branches=True)

    @classmethod
    def with_clock_steps(cls, seed: int) -> Swarm:
        """With branches and the past, even monotonic clocks, and wall clocks that are stepped."""
        swarm = cls.with_branches(seed)
        faults = tuple(name for name in swarm.faults if name not in ("clock freeze", "clock jump"))
        return replace(swarm, faults=faults, skew=0, clock_steps=True)

    @classmethod
    def with_readers(cls, seed: int) -> Swarm:
        """With readers, many checkpoints and absent leaders; with branches or with meetings."""
        swarm = cls.with_branches(seed) if seed % 2 else cls.with_checkpoints(seed)
        faults = tuple(dict.fromkeys((*swarm.faults, "isolated leader", "pause")))
        readers, meetings = 1 + seed // 2 % 2, seed % 2 == 0
        return replace(swarm, faults=faults, gateways=2, readers=readers, meetings=meetings)

    @classmethod
    def with_surge(cls, seed: int) -> Swarm:
        """With a short and quiet first phase, and with the product's time-outs."""
        from tests.servers.simulation.surges import KINDS

        return replace(
            cls.with_a_faulty_host(5 * seed),
            servers=3,
            progress=False,
            surge=list(KINDS)[seed % len(KINDS)],
            network_tail_us=0,
            task_us=50,
            skew=0,
            election_timeout_min_ms=750,
            election_timeout_max_ms=1_000,
            heartbeat_interval_ms=100,
            replication_timeout_ms=20_000,
            snapshot_threshold=1_000,
            serializable=False,
            long_writes=0.0,
        )

    @classmethod
    def with_meetings(cls, seed: int) -> Swarm:
        """As that seed draws it, with transactions of several statements on the same nodes."""
        return replace(cls.draw(Random(seed)), meetings=True)

    @classmethod
    def with_databases(cls, seed: int) -> Swarm:
        """As that seed draws it, with several databases from the beginning."""
        return replace(cls.draw(Random(seed)), upgrades=False, databases=True)

    @classmethod
    def with_checkpoints(cls, seed: int) -> Swarm:
        """As that seed draws it, with many checkpoints, and with power cuts amid them.

        Every third seed has a witness.
        """
        swarm = cls.draw(Random(seed)) if seed % 3 else cls.with_witness(seed)
        every_us = swarm.election_timeout_max_ms * 1_000
        return replace(swarm, snapshot_threshold=20, checkpoint_us=every_us, upgrades=False)

    @classmethod
    def with_damage(cls, seed: int) -> Swarm:
        """As ``with_checkpoints``, with flipped bits in place of the randomized faults."""
        return replace(cls.with_checkpoints(seed), faults=("bit flip",))

    @classmethod
    def with_log_damage(cls, seed: int) -> Swarm:
        """As that seed draws it, with damaged logs beside partitions and lost leaders."""
        faults = ("bit flip", "partition", "isolated leader")
        return replace(cls.draw(Random(seed)), faults=faults, log_damage=True, upgrades=False)

    @property
    def stall_us_max(self) -> int:
        """How long a gateway sends proxy heartbeats for its server."""
        return 8 * self.election_timeout_max_ms * 1_000

    def show(self) -> str:
        return "\n".join(f"    {name} = {value!r}" for name, value in asdict(self).items())
