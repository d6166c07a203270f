"""The configuration of a Raft core: its server's id, its timeouts, and its limits.

Everything that can grow in the core has a limit here.

The server builds one ``CoreConfig`` and passes it to ``RaftCore`` (``core.py``). An *Append* is
Raft's AppendEntries, and a *Ready* is one batch of the core's output (``ready.py``).
"""

from dataclasses import dataclass
from typing import Protocol

# More voters than this only make commits slower; nine already survive four failures.
VOTERS_MAX = 9

# A time-out above one hour is a mistake in the unit.
ELECTION_TIMEOUT_CEILING_MS = 3_600_000

_KIB = 1024
_MIB = 1024 * 1024


class Randomness(Protocol):
    """The core's only source of randomness. ``random.Random`` implements it."""

    def randint(self, a: int, b: int, /) -> int:
        """An integer N with a <= N <= b."""


@dataclass(frozen=True, slots=True)
class CoreConfig:
    """The settings of a Raft core. Apart from ``server_id``, all servers should have the same."""

    # This server's id: positive, and never used again for a server with another history.
    server_id: int
    # The initial voters, which apply until the log or a snapshot holds a membership. The tuple may
    # be empty. A server that is not listed is passive: it follows any leader until the log makes it
    # a member.
    voters: tuple[int, ...]
    # A follower that hears nothing for a time drawn from [min, max] campaigns (paper, 5.2).
    election_timeout_min_ms: int = 750
    election_timeout_max_ms: int = 1000
    # A leader sends heartbeats at least this often.
    heartbeat_interval_ms: int = 100
    # How long the leader delays a new commit index so that it can piggyback on the next Append.
    # This applies only if the last proposal had ``more_follows`` set.
    commit_delay_ms: int = 10
    # The limits on one Append, in bytes and in entries. An entry above the byte limit is sent
    # alone.
    append_bytes_max: int = 256 * _KIB
    append_entries_max: int = 1024
    # The limits on unanswered Appends or snapshot chunks to one peer, in messages and in bytes.
    inflight_messages_max: int = 64
    inflight_bytes_max: int = 16 * _MIB
    # The bytes that Appends may have in flight even if they are answered late (``window.py``).
    append_window_bytes_min: int = 4 * _MIB
    # The further round trips that the transport needs for a large message. Windows allow for them.
    fetch_round_trips: int = 0
    # With this many Appends in flight to a near peer, new entries are batched, unless the last
    # Append was half full. A distant peer gets more Appends. 0 disables the batching.
    inflight_messages_gathering: int = 0
    # The size limit of a leader's uncommitted entries. Proposals beyond it are refused.
    uncommitted_bytes_max: int = 64 * _MIB
    # The size limits of the committed entries in one Ready, and of all entries that were handed out
    # and are not applied yet.
    committed_bytes_max: int = 4 * _MIB
    unapplied_bytes_max: int = 16 * _MIB
    # The limit on linearizable reads that wait for confirmation. Further ones fail at once.
    pending_reads_max: int = 16_384
    # The lease that followers grant the leader with each read round (``lease.py``); 0 for none.
    read_lease_ms: int = 0
    # The limit up to which the lease grows with the round trip. It is 0 if the lease is fixed.
    read_lease_max_ms: int = 0
    # A majority is distant if its round trip takes at least this long. Only then the lease grows.
    distant_round_trip_ms: int = 10
    # The limit on concurrent heartbeat rounds that confirm reads. Later reads wait for the next
    # round.
    read_rounds_max: int = 2
    # A learner that lacks no more entries than this (nor more bytes than the smallest window of
    # Appends) has caught up and may vote.
    caught_up_entries_max: int = 64
    # The data bytes in the smallest SnapshotChunk, and the shortest timeout for resending one.
    snapshot_chunk_bytes: int = 256 * _KIB
    snapshot_retry_ms: int = 1000
    # Ask whether an election could be won before raising the term (dissertation, 9.6).
    pre_vote: bool = True
    # After a start, request pre-votes early and often, since the whole cluster may have been down.
    hurries_at_start: bool = False
    # No other server of the cluster runs, so a starting server need not wait for a leader, or for
    # an earlier read lease to expire.
    alone: bool = False
    # Stand for election. Off for a server that votes and keeps its log but has no state to serve.
    campaign: bool = True
    # This server has no state machine. It leads only to bring the others up to date
    # (``handover.py``).
    witness: bool = False
    # Leaders without a majority step down; followers of a live leader ignore vote requests
    # (dissertation, 6.2 and 4.2.3).
    check_quorum: bool = True

    def validate(self) -> None:
        """Check every field.

        Raises:
            ValueError: names the field, what is wrong with it and what would be right.
        """
        self._validate_members()
        self._validate_times()
        for name in _POSITIVE_LIMITS:
            value = getattr(self, name)
            if value < 1:
                raise ValueError(f"{name} is {value}: give a positive number")
        if self.inflight_bytes_max < self.append_bytes_max:
            raise ValueError(
                f"inflight_bytes_max ({self.inflight_bytes_max}) is below append_bytes_max "
                f"({self.append_bytes_max}): raise it, or one Append never fits"
            )
        if self.unapplied_bytes_max < self.committed_bytes_max:
            raise ValueError(
                f"unapplied_bytes_max ({self.unapplied_bytes_max}) is below committed_bytes_max "
                f"({self.committed_bytes_max}): raise it"
            )

    def _validate_members(self) -> None:
        if len(self.voters) > VOTERS_MAX:
            raise ValueError(f"voters has {len(self.voters)} ids: give at most {VOTERS_MAX}")
        if len(set(self.voters)) != len(self.voters):
            raise ValueError(f"voters {self.voters} names an id twice: give each server its own")
        for name, ids in (("server_id", (self.server_id,)), ("voters", self.voters)):
            if not all(1 <= server_id < 1 << 32 for server_id in ids):
                raise ValueError(f"{name} is {ids}: ids must be positive and below 2**32")

    def _validate_times(self) -> None:
        low = self.election_timeout_min_ms
        high = self.election_timeout_max_ms
        if not 1 <= low <= high <= ELECTION_TIMEOUT_CEILING_MS:
            raise ValueError(
                f"election time-out {low}..{high} ms: give 1 <= min <= max <= "
                f"{ELECTION_TIMEOUT_CEILING_MS}"
            )
        if not 1 <= self.heartbeat_interval_ms < low:
            raise ValueError(
                f"heartbeat_interval_ms is {self.heartbeat_interval_ms}: it must be positive and "
                f"below election_timeout_min_ms ({low}), or followers campaign between heartbeats"
            )


_POSITIVE_LIMITS = (
    "commit_delay_ms",
    "append_bytes_max",
    "append_entries_max",
    "inflight_messages_max",
    "inflight_bytes_max",
    "append_window_bytes_min",
    "uncommitted_bytes_max",
    "committed_bytes_max",
    "unapplied_bytes_max",
    "pending_reads_max",
    "read_rounds_max",
    "caught_up_entries_max",
    "snapshot_chunk_bytes",
    "snapshot_retry_ms",
)
