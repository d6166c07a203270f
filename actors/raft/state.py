"""The mutable state of a Raft core, and the transitions that all roles share.

``election.py``, ``follower.py`` and ``leader.py`` are functions over this state, with one file per
concern; ``core.py`` is the entry point. Nothing here sends, writes or waits: output accumulates in
lists until the next Ready takes it.
"""

from rayft.actors.raft.config import CoreConfig, Randomness
from rayft.actors.raft.log import Configuration, RaftLog
from rayft.actors.raft.membership import Membership
from rayft.actors.raft.messages import Fitness, PeerMessage, SnapshotChunk
from rayft.actors.raft.persistence import Persistence
from rayft.actors.raft.progress import Progress
from rayft.actors.raft.reads import ReadQueue
from rayft.actors.raft.ready import (
    HardState,
    ProposalRefused,
    Proposed,
    ReadReady,
    Ready,
    Restored,
    Role,
    SnapshotMark,
    SnapshotWanted,
    SoftState,
)
from rayft.actors.raft.round_trip import QuorumRoundTrip


class Handover:
    """A leadership transfer to ``target``.

    ``token`` is None if nobody requested it, and the leader leaves because it is no longer a voter.
    """

    __slots__ = ("deadline_ms", "target", "target_notified", "token")

    def __init__(self, target: int, deadline_ms: int, token: int | None) -> None:
        self.target = target
        self.deadline_ms = deadline_ms
        self.token = token
        # TimeoutNow has been sent since the last heartbeat.
        self.target_notified = False


class Leadership:
    """The state that only a leader has. It lasts for one term."""

    def __init__(self, term_start: int, deadline_ms: int) -> None:
        # All other members, and the servers in ``removed``. ``sync_members`` maintains it.
        self.progress: dict[int, Progress] = {}
        # Removed server -> the time at which to stop sending to it. The time is 0 until the removal
        # is committed.
        self.removed: dict[int, int] = {}
        # A membership step is pending, or this leader has lost its vote
        # (``membership_changes.drive``).
        self.has_membership_work = False
        # The membership has changed, so majorities must be recomputed.
        self.recount = False
        self.handover: Handover | None = None
        # Index of this term's NOOP: once it is committed, so is everything before it.
        self.term_start = term_start
        self.heartbeat_deadline_ms = deadline_ms
        # The latest run of entries that were proposed with ``more_follows``: the indexes after
        # ``stream_start``, up to and including ``stream_end``.
        self.stream_start = self.stream_end = 0
        # The deadline for sending the commit index in a heartbeat, unless an Append carries it
        # first. It is 0 if no follower is waiting for it.
        self.commit_deadline_ms = 0
        self.quorum_round_trip = QuorumRoundTrip()  # as of the last heartbeat interval
        self.reads = ReadQueue()
        # The number of this term's newest heartbeat round (``reads.py``); 0 before the first.
        self.context = 0
        # Reads need no heartbeat round before ``lease_until_ms``, provided that the commit index
        # has reached ``lease_start`` (``lease.py``).
        self.lease_until_ms = 0
        self.lease_start = term_start


class Receiving:
    """An incoming snapshot from ``sender``, of which ``offset`` bytes have been accepted."""

    __slots__ = ("mark", "offset", "sender", "total")

    def __init__(self, sender: int, mark: SnapshotMark, total: int) -> None:
        self.sender = sender
        self.mark = mark
        self.total = total
        self.offset = 0


class State:
    """One server's mutable Raft state. Code outside this package uses it through ``core.py``."""

    __slots__ = (
        "_applied_configuration",
        "after_persist",
        "config",
        "context_counter",
        "dropped",
        "election_deadline_ms",
        "fitness",
        "floor",
        "has_deferred_campaign",
        "hurried_campaigns",
        "hurried_until_ms",
        "id",
        "installing",
        "leader",
        "leader_heard_ms",
        "leadership",
        "log",
        "log_reset",
        "membership_given",
        "now_ms",
        "outbox",
        "persistence",
        "promised_until_ms",
        "proposed",
        "random",
        "reads",
        "reads_failed",
        "receiving",
        "refused",
        "removed",
        "role",
        "snapshot_chunks",
        "snapshot_requests",
        "soft_state_given",
        "term",
        "vote",
        "votes",
    )

    def __init__(
        self, config: CoreConfig, restored: Restored, random: Randomness, now_ms: int
    ) -> None:
        self.config = config
        self.random = random
        self.now_ms = now_ms
        self.id = config.server_id
        self.log = RaftLog(restored, Membership.of_voters(config.voters))
        # this server votes for no log that ends below it (``election.py``)
        self.floor = restored.floor
        self.fitness = Fitness()
        # the membership that the last Ready has reported
        self.membership_given = self.log.membership
        self.removed = False
        self._applied_configuration: Configuration | None = None
        self.persistence = Persistence(HardState(*restored.hard_state))
        # A lease promise from before the restart may still hold.
        self.promised_until_ms = now_ms + self.promise_max_ms
        self.role = Role.FOLLOWER
        self.term, self.vote = restored.hard_state
        if self.term < self.log.last_term:
            raise ValueError(
                f"the stored term {self.term} is below the last entry's term "
                f"{self.log.last_term}: the stored state is damaged"
            )
        self.leader = 0  # the id of this term's leader; 0 if it is unknown
        self.leader_heard_ms = now_ms
        # Whether this server has let other candidates go first since the leader was lost.
        self.has_deferred_campaign = False
        # How many more election timeouts are short, because the leader is known to be dead.
        self.hurried_campaigns = 0
        # After a start, election timeouts are also short until ``hurried_until_ms``, unless a
        # leader or a new term appears first.
        hurries = config.hurries_at_start and config.pre_vote and not self.is_witness
        self.hurried_until_ms = now_ms + config.election_timeout_max_ms if hurries else 0
        self.votes: dict[int, bool] = {}  # the answers in this server's election, by voter
        self.leadership: Leadership | None = None
        self.context_counter = 0  # the number of the last heartbeat round, over all terms
        self.receiving: Receiving | None = None  # a snapshot whose chunks are arriving
        self.installing: Receiving | None = None  # a complete snapshot that the server is loading
        self.dropped = 0  # the number of impossible messages
        self.record_removal()
        self.soft_state_given = self.soft_state  # what the last Ready has reported
        self.election_deadline_ms = 0
        # The output for the next Ready. ``outbox`` is sent at once, and ``after_persist`` only when
        # the pending disk writes are durable.
        self.outbox: list[PeerMessage] = []
        self.after_persist: list[PeerMessage] = []
        self.log_reset: SnapshotMark | None = None
        self.proposed: list[Proposed] = []
        self.refused: list[ProposalRefused] = []
        self.reads: list[ReadReady] = []
        self.reads_failed: list[int] = []
        self.snapshot_chunks: list[SnapshotChunk] = []
        self.snapshot_requests: list[SnapshotWanted] = []
        self.reset_election_deadline()
        # A server that is the whole cluster campaigns at once.
        if config.alone and not self.other_voters:
            self.promised_until_ms = self.election_deadline_ms = now_ms

    def move_outgoing(self, ready: Ready) -> None:
        """Move the accumulated output into a Ready. Most lists are usually empty."""
        if self.outbox:
            ready.messages = tuple(self.outbox)
            self.outbox = []
        if self.after_persist:
            ready.messages_after_persist = tuple(self.after_persist)
            self.after_persist = []
        if self.proposed:
            ready.proposed = tuple(self.proposed)
            self.proposed = []
        if self.refused:
            ready.refused = tuple(self.refused)
            self.refused = []
        if self.reads:
            ready.reads = tuple(self.reads)
            self.reads = []
        if self.reads_failed:
            ready.reads_failed = tuple(self.reads_failed)
            self.reads_failed = []
        if self.snapshot_chunks:
            ready.snapshot_chunks = tuple(self.snapshot_chunks)
            self.snapshot_chunks = []
        if self.snapshot_requests:
            ready.snapshot_requests = tuple(self.snapshot_requests)
            self.snapshot_requests = []
        ready.log_reset = self.log_reset
        self.log_reset = None

    @property
    def membership(self) -> Membership:
        """The membership in force: the newest in the log, committed or not."""
        return self.log.membership

    @property
    def peers(self) -> tuple[int, ...]:
        """Ids of all other members."""
        return tuple(peer for peer in self.membership.ids if peer != self.id)

    @property
    def other_voters(self) -> tuple[int, ...]:
        """Ids of all other members that vote."""
        return tuple(voter for voter in self.membership.voters if voter != self.id)

    @property
    def is_witness(self) -> bool:
        """Whether this server has a log but no state machine, so that it should not lead."""
        return self.config.witness or self.id in self.membership.witnesses

    @property
    def promise_max_ms(self) -> int:
        """The longest promise for a read lease that this server gives (``lease.py``).

        A start waits for this time. So a server promises no grown lease as long as its disk shows
        that it is new, or that it has always been alone.
        """
        config = self.config
        if not self.persistence.durable.term or self.membership.last_used_id == self.id == 1:
            return config.read_lease_ms
        return max(config.read_lease_ms, config.read_lease_max_ms)

    def record_removal(self) -> None:
        """Check whether the applied entries have removed this server from the cluster.

        A server that has not joined *yet* is told apart by its id, which exceeds ``last_used_id``.
        """
        log = self.log
        configuration = log.configuration
        if configuration.index > log.applied_index:
            configuration = log.configuration_at(log.applied_index)
        if configuration is self._applied_configuration:
            return
        self._applied_configuration = configuration
        membership = configuration.membership
        self.removed = (
            configuration.index > 0
            and self.id <= membership.last_used_id
            and membership.get(self.id) is None
        )

    @property
    def soft_state(self) -> SoftState:
        """The current role, term and leader, as a ``SoftState``."""
        return SoftState(self.role, self.term, self.leader, self.removed)

    @property
    def hard_state(self) -> HardState:
        """The current term and vote, which may not be durable yet."""
        return HardState(self.term, self.vote)

    def reset_election_deadline(self, *, may_hurry: bool = True) -> None:
        """Choose a new random election timeout, so that split votes do not repeat (paper, 5.2)."""
        shortest = self.config.election_timeout_min_ms
        longest = self.config.election_timeout_max_ms
        if may_hurry and (self.hurried_campaigns or self.now_ms < self.hurried_until_ms):
            self.hurried_campaigns = max(self.hurried_campaigns - 1, 0)
            shortest = self.config.heartbeat_interval_ms
            longest = 2 * shortest
        self.election_deadline_ms = self.now_ms + self.random.randint(shortest, longest)

    def become_follower(self, term: int, leader: int) -> None:
        """Become a follower in ``term``, which is the current or a later one.

        ``leader`` is 0 if the term's leader is not known.
        """
        assert term >= self.term, (term, self.term)
        if term > self.term:
            self.term = term
            self.vote = self.hurried_until_ms = 0
        if self.leadership is not None:
            self.reads_failed.extend(self.leadership.reads.fail_all())
            self.leadership = None
            self.leader_heard_ms = self.now_ms
        self.role = Role.FOLLOWER
        self.leader = leader
        self.votes = {}
        if leader:
            self.hurried_campaigns = self.hurried_until_ms = 0
            self.has_deferred_campaign = False
        self.reset_election_deadline()

    def drop(self) -> None:
        """Count a peer's message, or part of one, that is malformed or impossible."""
        self.dropped += 1
