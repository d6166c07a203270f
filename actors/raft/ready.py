"""The output of a Raft core: plain values that describe effects, which the server performs.

The contract of ``Ready``. The server takes Readys in order, and for each

1. writes what is to be persisted: first ``log_reset``, then ``entries``, with ``hard_state`` in
   the same atomic write; and the bytes of ``snapshot_chunks`` (those need no sync, but a whole
   snapshot may be durable only after this write and all before it);
2. sends ``messages`` at once, without waiting for the disk;
3. when this Ready and all before it are durable, sends ``messages_after_persist`` and steps
   ``Persisted(sequence)``. Several Readys may share one sync and one ``Persisted``;
4. applies ``committed`` in order and steps ``Applied``; answers reads and proposals.

Promises that rest on the disk (votes, acknowledged entries) are only ever found in
``messages_after_persist``, so "persist before you answer" is a field and not a convention.
``sequence`` is 0 exactly if there is nothing to write and nothing that waits for a write.
"""

from collections.abc import Sequence
from dataclasses import dataclass, fields
from enum import IntEnum
from typing import NamedTuple

from rayft.actors.raft.membership import Membership
from rayft.actors.raft.messages import Entry, PeerMessage, SnapshotChunk


class Role(IntEnum):
    """A server's current Raft role."""

    FOLLOWER = 0
    PRE_CANDIDATE = 1
    CANDIDATE = 2
    LEADER = 3


class ProgressState(IntEnum):
    """The mode in which a leader replicates its log to one follower."""

    # The last matching index is unknown, so one empty Append is sent at a time.
    PROBE = 0
    # Logs match: entries are pipelined.
    REPLICATE = 1
    # The entries needed are compacted: a snapshot is on its way.
    SNAPSHOT = 2


class RefusalReason(IntEnum):
    """The reason why a proposal was refused. A refused proposal has no effect."""

    NOT_LEADER = 0
    OVERLOADED = 1
    # Leadership is being handed over: ask the new leader in a moment.
    TRANSFERRING = 2
    # The previous membership change is not committed yet.
    CHANGE_IN_PROGRESS = 3
    # The new leader's own first entry is not committed yet: try again in a moment.
    NOT_READY = 4
    # The id is not above all ids ever used: choose one above ``last_used_id``.
    ID_USED = 5
    UNKNOWN_MEMBER = 6
    # Nobody would be left to vote.
    LAST_VOTER = 7
    TOO_MANY = 8
    # The prospective voter or leader is too far behind.
    NOT_CAUGHT_UP = 9
    # Too few voters of the new membership are alive, so nothing could be committed any more.
    NO_MAJORITY = 10
    # The change is invalid, for example because an address is too long.
    IMPOSSIBLE = 11
    # A witness can neither lead nor become a learner, and a cluster has one witness.
    WITNESS = 12


class HardState(NamedTuple):
    """Raft's persistent state: the term and the vote, which is 0 if there is none."""

    term: int
    vote: int


class SoftState(NamedTuple):
    """Raft's volatile state: the role, the term and the leader, which is 0 if unknown.

    ``removed``: this server has applied an entry that says that it is no member any more.
    """

    role: Role
    term: int
    leader: int
    removed: bool = False


class SnapshotMark(NamedTuple):
    """The last entry that a snapshot covers; (0, 0) is the empty state."""

    index: int  # type: ignore[assignment]  # hides tuple.index
    term: int


class LogEnd(NamedTuple):
    """The last entry of a log. Of two logs, the one with the greater end is more up to date."""

    term: int
    index: int  # type: ignore[assignment]  # hides tuple.index


NO_END = LogEnd(0, 0)


class Proposed(NamedTuple):
    """A proposal, or a change of membership, was appended as first_index..last_index of ``term``.

    The entries are not committed yet. The proposal takes effect if and only if these indexes are
    committed with this term.
    """

    token: int
    term: int
    first_index: int
    last_index: int


class ProposalRefused(NamedTuple):
    """A proposal was not appended."""

    token: int
    reason: RefusalReason


class ReadReady(NamedTuple):
    """The read may be served as soon as the state machine has applied ``index``."""

    token: int
    index: int  # type: ignore[assignment]  # hides tuple.index


class SnapshotWanted(NamedTuple):
    """Read at most ``max_bytes`` of a local snapshot at ``offset``, answer SnapshotChunkRead.

    (index, term) identifies the snapshot that is being sent to ``peer``. If it was deleted, answer
    with the newest snapshot at offset 0. An unanswered request is repeated.
    """

    peer: int
    index: int  # type: ignore[assignment]  # hides tuple.index
    term: int
    offset: int
    max_bytes: int


_NO_HARD_STATE = HardState(0, 0)
_NO_SNAPSHOT = SnapshotMark(0, 0)


@dataclass(frozen=True, slots=True)
class Restored:
    """The persistent state that a server has read from disk, from which a new core starts.

    ``entries`` follow ``snapshot`` without a gap. ``membership`` is what is stored with the
    snapshot; None if there is no snapshot, or no CONFIG entry came before its end. Everything up to
    ``committed`` is committed; more may be. ``committed`` is 0 if nothing is known beyond the
    snapshot. ``floor`` is an upper bound on where the log ended before it lost entries to damage
    (``election.py``).
    """

    hard_state: HardState = _NO_HARD_STATE
    snapshot: SnapshotMark = _NO_SNAPSHOT
    entries: tuple[Entry, ...] = ()
    membership: Membership | None = None
    committed: int = 0
    floor: LogEnd = NO_END

    @classmethod
    def from_disk(
        cls,
        hard_state: HardState,
        snapshot: SnapshotMark,
        entries: Sequence[Entry],
        membership: Membership | None = None,
        committed: int = 0,
    ) -> Restored:
        """Combine a snapshot and a stored log, which may disagree.

        ``entries`` are consecutive and may begin before the snapshot's end, or, after a crash
        between installing a snapshot and resetting the log, end before it or contradict it. The
        rule of the paper (figure 13, 6 and 7): entries after the snapshot stay only if the log
        has the snapshot's last entry.

        Raises:
            ValueError: entries are missing between the snapshot and the log.
        """
        if not entries or entries[-1].index <= snapshot.index:
            return cls(hard_state, snapshot, (), membership)
        first = entries[0].index
        if first > snapshot.index + 1:
            raise ValueError(
                f"the log begins at {first} but the snapshot ends at {snapshot.index}: entries "
                "between are missing; this server must be restored from its peers"
            )
        if first <= snapshot.index and entries[snapshot.index - first].term != snapshot.term:
            return cls(hard_state, snapshot, (), membership)
        rest = tuple(entries[snapshot.index + 1 - first :])
        return cls(hard_state, snapshot, rest, membership, committed)


@dataclass(slots=True)
class Ready:
    """The effects that a server must perform now. The module's docstring gives their order."""

    sequence: int = 0
    hard_state: HardState | None = None
    # The stored log is to be emptied and continues after this snapshot.
    log_reset: SnapshotMark | None = None
    # Append from entries[0].index, dropping what is stored there and after it.
    entries: tuple[Entry, ...] = ()
    messages: tuple[PeerMessage, ...] = ()
    messages_after_persist: tuple[PeerMessage, ...] = ()
    committed: tuple[Entry, ...] = ()
    proposed: tuple[Proposed, ...] = ()
    refused: tuple[ProposalRefused, ...] = ()
    reads: tuple[ReadReady, ...] = ()
    reads_failed: tuple[int, ...] = ()
    # Received snapshot chunks, in order. Offset 0 begins a new file. After the chunk with ``last``,
    # make the file durable, load it, and step SnapshotRestored or SnapshotRefused. Until then,
    # ``committed`` stays empty. Entries from earlier Readys are older than the snapshot.
    snapshot_chunks: tuple[SnapshotChunk, ...] = ()
    snapshot_requests: tuple[SnapshotWanted, ...] = ()
    soft_state: SoftState | None = None
    # The membership in force, if it has changed. It need not be stored, since it is in the log.
    membership: Membership | None = None

    def __str__(self) -> str:
        """Show the non-empty fields, with each entry as index/term."""
        parts = []
        for field in fields(self):
            value = getattr(self, field.name)
            if value is None or value == () or value == 0:
                continue
            if field.name in ("entries", "committed"):
                value = " ".join(f"{entry.index}/{entry.term}" for entry in value)
            parts.append(f"{field.name}={value}")
        return f"Ready({', '.join(parts)})"


@dataclass(frozen=True, slots=True)
class ProgressStatus:
    """A leader's view of one follower. ``heard_ms`` is the time of the follower's last answer."""

    peer: int
    state: ProgressState
    match_index: int
    next_index: int
    inflight_messages: int
    inflight_bytes: int
    heard_ms: int
    # Bytes of the snapshot that the follower has taken; 0 outside SNAPSHOT.
    snapshot_offset: int


@dataclass(frozen=True, slots=True)
class RaftStatus:
    """The state of a Raft core at one moment, for SHOW commands and metrics."""

    server_id: int
    role: Role
    term: int
    vote: int
    leader: int
    commit_index: int
    applied_index: int
    persisted_index: int
    first_index: int
    last_index: int
    snapshot: SnapshotMark
    log_bytes: int
    # The number of peer messages that were dropped as malformed or impossible.
    dropped: int
    # True between the last chunk of a received snapshot and SnapshotRestored.
    installing: bool
    # The membership in force, and whether its entry is committed as far as this server knows.
    membership: Membership
    membership_committed: bool
    # See SoftState.
    removed: bool
    # The target of a leadership transfer in progress, or 0.
    transferring_to: int
    # On a leader: the progress of each other member, and briefly of those just removed.
    progress: tuple[ProgressStatus, ...]
