"""The input messages of a Raft core, and the type of log entries.

Two families. *Peer messages* travel between servers (wire form: ``codec.py``); each carries the
sender's term and the ids of both ends. *Local messages* come from the server that owns the core:
time, proposals, reads, and completions of the disk and the state machine. None carries a time
except ``Tick``: the core goes by the newest time that it was told.

Messages are never modified. Those on the path of every read or write are still not frozen, because
a frozen dataclass takes four times as long to construct.

Indexes count from 1; 0 is the empty place before the log, and its term is 0.
"""

from dataclasses import dataclass
from enum import IntEnum
from typing import NamedTuple

from rayft.actors.raft.membership import MemberRole, Membership


class EntryKind(IntEnum):
    """The kind of a log entry. The core decodes only CONFIG entries."""

    # Appended by each new leader, so that entries of earlier terms can commit (paper, 5.4.2).
    NOOP = 0
    COMMAND = 1
    # Part of a command too large for one message; a COMMAND entry ends it.
    FRAGMENT = 2
    # A membership (``membership.py``); in force from the moment that it is in the log.
    CONFIG = 3


class Entry(NamedTuple):
    """One log entry. It is a named tuple for speed, since a batch may create a thousand."""

    index: int  # type: ignore[assignment]  # hides tuple.index, which nobody needs here
    term: int
    kind: EntryKind
    data: bytes


# Peer messages


@dataclass(frozen=True, slots=True)
class PreVoteRequest:
    """A request for a pre-vote. ``term`` is the term that the sender would campaign in."""

    term: int
    sender: int
    receiver: int
    last_index: int
    last_term: int


@dataclass(frozen=True, slots=True)
class PreVoteReply:
    """The answer to a pre-vote. A grant has the requested term, and a refusal the voter's term."""

    term: int
    sender: int
    receiver: int
    granted: bool


@dataclass(frozen=True, slots=True)
class VoteRequest:
    """RequestVote of the paper, figure 2.

    ``transfer``: the leader itself asked for this election (dissertation, 3.10), so a live
    leader is no reason to ignore it.
    """

    term: int
    sender: int
    receiver: int
    last_index: int
    last_term: int
    transfer: bool = False


@dataclass(frozen=True, slots=True)
class VoteReply:
    """The reply to a VoteRequest. It is sent only after the term and the vote are durable."""

    term: int
    sender: int
    receiver: int
    granted: bool


@dataclass(slots=True)
class Append:
    """AppendEntries of the paper, figure 2; without entries it is a probe."""

    term: int
    sender: int
    receiver: int
    previous_index: int
    previous_term: int
    commit: int
    entries: tuple[Entry, ...]


@dataclass(slots=True)
class AppendReply:
    """The reply to an Append. It is sent only after the state that it reports is durable.

    ``success``: the sender's log equals the leader's up to ``index``; the hints are 0.
    Otherwise ``index`` is the refused ``previous_index`` (0: the Append was of an old term), and
    the hints name the last place at or before it where the sender's term does not exceed the
    leader's ``previous_term``: nothing between can match, so whole terms are skipped.
    """

    term: int
    sender: int
    receiver: int
    success: bool
    index: int
    hint_index: int
    hint_term: int


@dataclass(slots=True)
class Heartbeat:
    """The leader's heartbeat. ``commit`` never exceeds what is known to match at the receiver.

    ``context`` numbers the round of heartbeats. It is 0, and ``answer`` is false, if the message
    only announces a new commit index. ``lease_ms`` asks the receiver to vote for no other server
    for that time (``lease.py``).
    """

    term: int
    sender: int
    receiver: int
    commit: int
    context: int
    answer: bool
    lease_ms: int = 0


@dataclass(slots=True)
class HeartbeatReply:
    """Answer to Heartbeat with its context: the sender still follows in this term.

    ``lease_ms`` is the time for which the sender promises to vote for no other server.
    """

    term: int
    sender: int
    receiver: int
    context: int
    lease_ms: int = 0


@dataclass(frozen=True, slots=True)
class SnapshotChunk:
    """Bytes ``offset`` to ``offset + len(data)`` of the snapshot at (index, snapshot_term).

    ``last`` is true exactly if the chunk ends at ``total``. An empty chunk at ``offset == total``
    polls a receiver that has all bytes and is installing the snapshot.
    """

    term: int
    sender: int
    receiver: int
    index: int
    snapshot_term: int
    offset: int
    data: bytes
    last: bool
    total: int


@dataclass(frozen=True, slots=True)
class SnapshotReply:
    """The sender has bytes 0 to ``offset`` of that snapshot and wants what follows."""

    term: int
    sender: int
    receiver: int
    index: int
    snapshot_term: int
    offset: int


@dataclass(frozen=True, slots=True)
class TimeoutNow:
    """The leader asks the receiver to campaign at once (dissertation, 3.10).

    The receiver obeys only if its log ends at ``last_index``. So the message has no effect on a
    server that is behind, or if it arrives after further entries.
    """

    term: int
    sender: int
    receiver: int
    last_index: int


# Local messages


@dataclass(frozen=True, slots=True)
class Tick:
    """The event that time has passed. ``now_ms`` is monotonic, in milliseconds."""

    now_ms: int


@dataclass(slots=True)
class Propose:
    """A request to append ``payloads`` as consecutive entries, if this server is the leader.

    ``token`` is the caller's; it comes back in ``Ready.proposed`` or ``Ready.refused``.
    ``more_follows``: another proposal is expected soon, whose Append can tell the followers that
    this one is committed.
    """

    token: int
    payloads: tuple[tuple[EntryKind, bytes], ...]
    more_follows: bool = False


@dataclass(frozen=True, slots=True)
class AddMember:
    """Add a server as LEARNER or as JOINING.

    ``replaces`` and ``witness`` are allowed only for JOINING. ``MemberEntry`` describes them.

    ``any_id`` admits an id up to ``last_used_id``. The caller must then make sure that no server
    returns under its id without its disk, and must not act on ``SoftState.removed``, which is also
    true while such a server applies the entries from before its addition.
    """

    server_id: int
    role: MemberRole
    address: str = ""
    replaces: int = 0
    witness: bool = False
    any_id: bool = False


@dataclass(frozen=True, slots=True)
class RemoveMember:
    """Remove a server permanently. Its id is never reused."""

    server_id: int


@dataclass(frozen=True, slots=True)
class SetRole:
    """Change a member's role. VOTER requires it to have caught up; JOINING waits for that."""

    server_id: int
    role: MemberRole


@dataclass(frozen=True, slots=True)
class SetAddress:
    """Change a member's address."""

    server_id: int
    address: str


type MembershipChange = AddMember | RemoveMember | SetRole | SetAddress


@dataclass(frozen=True, slots=True)
class ChangeMembership:
    """Change one member (dissertation, 4.1). Answered like ``Propose``, with one entry.

    An entry is appended even if the membership stays the same.
    """

    token: int
    change: MembershipChange


@dataclass(frozen=True, slots=True)
class TransferLeadership:
    """Transfer leadership to ``target``, or with 0 to the best voter (``Fitness``).

    Success shows in ``Ready.soft_state``, as a new leader. ``Ready.refused`` reports a transfer
    that could not start, or that timed out (NOT_CAUGHT_UP). This server then remains the leader.
    """

    token: int
    target: int = 0
    among: tuple[int, ...] = ()  # if given, the best voter must be one of these


@dataclass(frozen=True, slots=True)
class StepDown:
    """Give up the leadership without naming a successor."""


@dataclass(frozen=True, slots=True)
class Fitness:
    """Tells the core which members are healthy. It holds until the next such message.

    The core measures no health itself. A wrong decision may cost availability, but never safety.
    """

    successors: tuple[int, ...] = ()  # who should take over from this leader, the best first
    hung: frozenset[int] = frozenset()  # the members that answer, but count for no majority
    is_unhealthy: bool = False  # this server is hung or slow, so others should win an election
    # The members whose networks pass only some messages. They could win an election, but not lead.
    blocked: frozenset[int] = frozenset()


@dataclass(frozen=True, slots=True)
class ReadIndex:
    """Ask for an index at which a read is linearizable (dissertation, 6.4).

    ``witness`` is the id of the follower that forwarded this read while it was in this core's term,
    or 0. It has nothing to do with the witness role.
    """

    token: int
    witness: int = 0


@dataclass(slots=True)
class Persisted:
    """The event that the writes of all Readys up to number ``sequence`` are durable."""

    sequence: int


@dataclass(slots=True)
class Applied:
    """The state machine has applied all entries up to ``index``."""

    index: int


@dataclass(frozen=True, slots=True)
class SnapshotSaved:
    """A snapshot of the local state machine up to ``index`` is durable.

    Entries before ``keep_from`` may go; those from there on stay for slow followers.
    ``membership`` is the one of the last CONFIG entry that the snapshot covers, and is stored
    with it; None if there was none yet.
    """

    index: int
    term: int
    keep_from: int
    membership: Membership | None = None


@dataclass(frozen=True, slots=True)
class SnapshotRestored:
    """The snapshot received from the leader is durable and is the state machine's state now.

    ``membership`` is what is stored with it.
    """

    index: int
    term: int
    membership: Membership | None = None


@dataclass(frozen=True, slots=True)
class SnapshotRefused:
    """The snapshot received from the leader could not be loaded; the old state is untouched."""

    index: int
    term: int


@dataclass(frozen=True, slots=True)
class SnapshotSkipped:
    """The event that the transfer of an incoming snapshot may skip ahead to ``offset``.

    This server does not need the bytes before it. ``chunk`` identifies the snapshot.
    """

    chunk: SnapshotChunk
    offset: int


@dataclass(frozen=True, slots=True)
class SnapshotChunkRead:
    """Answer to ``SnapshotWanted``: a piece of a local snapshot, to be sent to ``peer``."""

    peer: int
    index: int
    term: int
    offset: int
    data: bytes
    last: bool
    total: int


@dataclass(frozen=True, slots=True)
class PeerReset:
    """The event that a peer has restarted, so that messages in flight to it are lost."""

    peer: int


@dataclass(frozen=True, slots=True)
class PeerDown:
    """The event that a peer's process has ended. If it led, an election starts early."""

    peer: int


@dataclass(frozen=True, slots=True)
class PeerBusy:
    """Another process of a peer's host reports that the peer runs, but is stalled (``stalls.py``).

    ``term`` and ``leader`` are what the peer knew when it stalled.
    """

    peer: int
    term: int
    leader: int


@dataclass(frozen=True, slots=True)
class Stalled:
    """The event that this server has handled no messages for ``lost_ms`` (``stalls.py``)."""

    lost_ms: int


@dataclass(frozen=True, slots=True)
class Unreachable:
    """The event that a message to a peer could not be delivered."""

    peer: int


type PeerMessage = (
    PreVoteRequest
    | PreVoteReply
    | VoteRequest
    | VoteReply
    | Append
    | AppendReply
    | Heartbeat
    | HeartbeatReply
    | SnapshotChunk
    | SnapshotReply
    | TimeoutNow
)

type LocalMessage = (
    Tick
    | Propose
    | ChangeMembership
    | TransferLeadership
    | ReadIndex
    | Persisted
    | Applied
    | SnapshotSaved
    | SnapshotRestored
    | SnapshotRefused
    | SnapshotSkipped
    | SnapshotChunkRead
    | PeerReset
    | PeerDown
    | PeerBusy
    | Stalled
    | Fitness
    | StepDown
    | Unreachable
)

type Message = PeerMessage | LocalMessage

PEER_MESSAGE_TYPES: tuple[type[PeerMessage], ...] = (
    PreVoteRequest,
    PreVoteReply,
    VoteRequest,
    VoteReply,
    Append,
    AppendReply,
    Heartbeat,
    HeartbeatReply,
    SnapshotChunk,
    SnapshotReply,
    TimeoutNow,
)
