"""The Raft core: one server's consensus algorithm as a state machine without I/O.

The server loop (``database/server/event_loop.py``) uses it through two methods:

* ``step(message)`` takes one message, from a peer or from the local server, and changes the state.
* ``ready()`` returns the accumulated effects: what to write, send, apply and answer (``ready.py``).

The core reads no clock and draws no random numbers by itself. Time arrives with ``Tick`` and
``advance_clock``, and the source of randomness is passed in. So the same messages in the same order
give the same effects, which makes simulation possible.

``step`` never fails for anything that a peer can send: impossible messages are dropped and counted.
It raises ``AssertionError`` if the local server violates its contract, for example by confirming a
write that was never requested, because going on would risk the data.

The messages' handlers are in ``election.py``, ``follower.py`` and ``leader.py``, and the two tables
at the end of this file say which one gets which message.
"""

from collections.abc import Callable
from math import inf
from typing import Any

from rayft.actors.raft import (
    election,
    follower,
    handover,
    leader,
    lease,
    membership_changes,
    stalls,
    transfers,
)
from rayft.actors.raft.config import CoreConfig, Randomness
from rayft.actors.raft.log import RaftLog
from rayft.actors.raft.membership import Membership
from rayft.actors.raft.messages import (
    PEER_MESSAGE_TYPES,
    Append,
    AppendReply,
    Applied,
    ChangeMembership,
    Entry,
    Fitness,
    Heartbeat,
    HeartbeatReply,
    Message,
    PeerBusy,
    PeerDown,
    PeerMessage,
    PeerReset,
    Persisted,
    PreVoteReply,
    PreVoteRequest,
    Propose,
    ReadIndex,
    SnapshotChunk,
    SnapshotChunkRead,
    SnapshotRefused,
    SnapshotReply,
    SnapshotRestored,
    SnapshotSaved,
    SnapshotSkipped,
    Stalled,
    StepDown,
    Tick,
    TimeoutNow,
    TransferLeadership,
    Unreachable,
    VoteReply,
    VoteRequest,
)
from rayft.actors.raft.ready import RaftStatus, Ready, Restored, Role, SnapshotMark
from rayft.actors.raft.round_trip import QuorumRoundTrip
from rayft.actors.raft.state import State
from rayft.actors.raft.validation import is_possible


class RaftCore:
    """Runs the Raft algorithm for one server.

    It is not thread-safe: only the server loop steps it.
    """

    __slots__ = ("_done_steps", "_state", "steps")

    def __init__(
        self, config: CoreConfig, restored: Restored, random: Randomness, now_ms: int
    ) -> None:
        """Start as a follower, from the ``restored`` persistent state.

        ``now_ms`` is a reading of the clock that all later times come from.

        Raises:
            ValueError: the configuration or the restored state is impossible.
        """
        config.validate()
        self._state = State(config, restored, random, now_ms)
        self.steps = 0  # the number of messages handled; if it is unchanged, there is no new output
        self._done_steps = -1  # the step count up to which all output has been handed out

    def __repr__(self) -> str:
        state = self._state
        return (
            f"<RaftCore {state.id} {state.role.name} term={state.term} leader={state.leader} "
            f"commit={state.log.commit_index} last={state.log.last_index}>"
        )

    # Input

    def advance_clock(self, now_ms: int) -> None:
        """Set the clock without firing timers. An earlier time is ignored."""
        if now_ms > self._state.now_ms:
            self._state.now_ms = now_ms

    def step(self, message: Message) -> None:
        """Process one message from a peer or from the local server.

        Raises:
            AssertionError: the local server broke its part of the contract.
        """
        self.steps += 1
        kind = type(message)
        handler = _LOCAL_HANDLERS.get(kind)
        if handler is not None:
            handler(self._state, message)
        elif kind in _PEER_HANDLERS:
            self._step_peer(message)  # type: ignore[arg-type]
        else:
            raise AssertionError(f"{kind.__name__} is not a message of the core")

    def _step_peer(self, message: PeerMessage) -> None:
        """Validate a peer's message, compare its term with this server's, and handle it."""
        state = self._state
        if (
            message.receiver != state.id
            or message.sender == state.id
            or message.sender < 1
            or not is_possible(message)
        ):
            state.drop()
            return
        if type(message) in _ANSWERS and not _is_known(state, message.sender):
            # The message is from a server that was removed, or never added. Requests from
            # non-members are still handled, because they may know a newer membership than this
            # server.
            return
        if message.term < state.term:
            _answer_old_term(state, message)
        elif message.term == state.term or _enter_term(state, message):
            _PEER_HANDLERS[type(message)](state, message)

    # Output

    def ready(self) -> Ready | None:
        """Return the pending effects, or None. Call until None, since each Ready is bounded."""
        if self._done_steps == self.steps:
            return None
        state = self._state
        log = state.log
        config = state.config
        leadership = state.leadership
        # Membership changes and handovers advance by one step for each Ready.
        has_more_steps = leadership is not None and (
            leadership.has_membership_work or leadership.handover is not None
        )
        if leadership is not None:
            leader.prepare(state, leadership)
        # Collect what is new: entries to write, entries to apply, and changes of state.
        entries = log.take_unwritten()
        committed: tuple[Entry, ...] = ()
        if log.delivered_index < log.commit_index and state.installing is None:
            committed = log.take_committed(config.committed_bytes_max, config.unapplied_bytes_max)
        # Unless work is left over, the next call can return None at once.
        if not has_more_steps and not (committed and log.delivered_index < log.commit_index):
            self._done_steps = self.steps
        hard_state_changed = (state.term, state.vote) != state.persistence.issued
        soft_state_changed = (
            state.role,
            state.term,
            state.leader,
            state.removed,
        ) != state.soft_state_given
        membership = log.membership
        membership_changed = (
            membership is not state.membership_given and membership != state.membership_given
        )
        has_writes = hard_state_changed or entries or state.snapshot_chunks or state.log_reset
        has_changes = soft_state_changed or membership_changed
        if not (has_writes or committed or has_changes or _has_outgoing(state)):
            return None
        # Number the write that the server must confirm with ``Persisted``. Messages that wait for
        # the disk also need a number while an earlier write is under way.
        hard_state = state.hard_state if hard_state_changed else state.persistence.issued
        sequence = 0
        if has_writes or (state.after_persist and state.persistence.busy):
            sequence = state.persistence.issue(log.written_index, hard_state)
        elif state.after_persist:
            # The state that these messages rely on is already durable.
            state.outbox += state.after_persist
            state.after_persist = []
        ready = Ready(sequence, entries=entries, committed=committed)
        if hard_state_changed:
            ready.hard_state = hard_state
        if soft_state_changed:
            ready.soft_state = state.soft_state_given = state.soft_state
        if membership_changed:
            ready.membership = membership
        state.membership_given = membership
        state.move_outgoing(ready)
        return ready

    # Observation

    @property
    def server_id(self) -> int:
        """Id of this server."""
        return self._state.id

    @property
    def role(self) -> Role:
        """This server's current role."""
        return self._state.role

    @property
    def term(self) -> int:
        """Current term; it may not be durable yet."""
        return self._state.term

    @property
    def leader(self) -> int:
        """Id of this term's leader; 0 if unknown."""
        return self._state.leader

    @property
    def log(self) -> RaftLog:
        """The in-memory log. Callers must not modify it."""
        return self._state.log

    @property
    def membership(self) -> Membership:
        """The membership in force: the newest in the log, committed or not."""
        return self._state.membership

    @property
    def removed(self) -> bool:
        """Whether this server has applied an entry that removes it from the cluster."""
        return self._state.removed

    @property
    def commit_index(self) -> int:
        """Last index known to be committed."""
        return self._state.log.commit_index

    def leased_index(self, now_ms: int) -> int:
        """The read index for a read that arrived before ``now_ms``, if this leader has a lease.

        Returns -1 without a lease, and the caller must then use ``ReadIndex``. Thread-safe.
        """
        leadership = self._state.leadership
        commit_index = self._state.log.commit_index
        if leadership is None:
            return -1
        if lease.is_endless(self._state):
            return commit_index if commit_index >= leadership.lease_start else -1
        return commit_index if lease.is_valid(leadership, now_ms, commit_index) else -1

    @property
    def lease_until_ms(self) -> float:
        """The time at which this leader's read lease expires. A later step may end it earlier."""
        state = self._state
        leadership = self._state.leadership
        if leadership is None or state.log.commit_index < leadership.lease_start:
            return 0
        return inf if lease.is_endless(state) else leadership.lease_until_ms

    @property
    def quorum_round_trip(self) -> QuorumRoundTrip:
        """This leader's round trip to the nearest majority; zeros on others. Thread-safe."""
        leadership = self._state.leadership
        return QuorumRoundTrip() if leadership is None else leadership.quorum_round_trip

    @property
    def applied_index(self) -> int:
        """Last index that the state machine has applied."""
        return self._state.log.applied_index

    @property
    def last_index(self) -> int:
        """The index of the last entry in the log."""
        return self._state.log.last_index

    @property
    def dropped(self) -> int:
        """Number of peer messages that were malformed or impossible.

        Whoever decodes messages may add those that do not decode.
        """
        return self._state.dropped

    @dropped.setter
    def dropped(self, count: int) -> None:
        self._state.dropped = count

    @property
    def deadline_ms(self) -> int:
        """When the next ``Tick`` is wanted."""
        leadership = self._state.leadership
        if leadership is None:
            return self._state.election_deadline_ms
        if 0 < leadership.commit_deadline_ms < leadership.heartbeat_deadline_ms:
            return leadership.commit_deadline_ms
        return leadership.heartbeat_deadline_ms

    def status(self) -> RaftStatus:
        """A snapshot of the core's state, for SHOW commands and metrics."""
        state = self._state
        log = state.log
        leadership = state.leadership
        return RaftStatus(
            server_id=state.id,
            role=state.role,
            term=state.term,
            vote=state.vote,
            leader=state.leader,
            commit_index=log.commit_index,
            applied_index=log.applied_index,
            persisted_index=log.persisted_index,
            first_index=log.first_index,
            last_index=log.last_index,
            snapshot=log.snapshot,
            log_bytes=log.byte_count,
            dropped=state.dropped,
            installing=state.installing is not None,
            membership=log.membership,
            membership_committed=log.configuration.index <= log.commit_index,
            removed=state.removed,
            transferring_to=(
                leadership.handover.target if leadership and leadership.handover else 0
            ),
            progress=tuple(p.status() for p in leadership.progress.values()) if leadership else (),
        )


def _is_known(state: State, sender: int) -> bool:
    """Whether the sender is a member, or a removed server to which this leader still sends."""
    if state.leadership is not None:
        return sender in state.leadership.progress
    return state.membership.get(sender) is not None


def _has_outgoing(state: State) -> bool:
    """Whether any message, reply or snapshot request waits for the next ``Ready``."""
    return bool(
        state.outbox
        or state.after_persist
        or state.proposed
        or state.refused
        or state.reads
        or state.reads_failed
        or state.snapshot_requests
    )


def _answer_old_term(state: State, message: PeerMessage) -> None:
    """Handle a message of an earlier term: reply to requests, and ignore responses."""
    match message:
        case Append() | Heartbeat() | SnapshotChunk():
            follower.answer_old_leader(state, message.sender)
        case PreVoteRequest():
            state.outbox.append(PreVoteReply(state.term, state.id, message.sender, False))
        case VoteRequest():
            state.after_persist.append(VoteReply(state.term, state.id, message.sender, False))
        case _:
            pass


def _enter_term(state: State, message: PeerMessage) -> bool:
    """Handle a message of a later term (paper, 5.1). Return False to ignore it.

    A vote request for a leadership transfer is handled even if the current leader is alive.
    """
    match message:
        case PreVoteRequest():
            # A pre-vote is about a term that no server has entered yet.
            return not election.in_lease(state)
        case PreVoteReply(granted=True):
            return True
        case VoteRequest():
            if not message.transfer and election.in_lease(state):
                return False
            state.become_follower(message.term, 0)
        case Append() | Heartbeat() | SnapshotChunk() | TimeoutNow():
            state.become_follower(message.term, message.sender)
        case _:
            state.become_follower(message.term, 0)
    return True


def _handle_tick(state: State, message: Tick) -> None:
    state.now_ms = max(state.now_ms, message.now_ms)
    if state.leadership is not None:
        leader.tick(state, state.leadership)
    elif state.now_ms >= state.election_deadline_ms:
        election.campaign(state)


def _handle_persisted(state: State, message: Persisted) -> None:
    state.log.persisted_to(state.persistence.complete(message.sequence))
    if state.leadership is not None:
        leader.advance_commit(state)
    else:
        election.own_vote_persisted(state)


def _handle_applied(state: State, message: Applied) -> None:
    state.log.applied_to(message.index)
    state.record_removal()


def _handle_fitness(state: State, message: Fitness) -> None:
    state.fitness = message


def _handle_peer_down(state: State, message: PeerDown) -> None:
    if state.leadership is not None:
        leader.handle_unreachable(state, message.peer)
    else:
        election.leader_down(state, message.peer)


def _handle_unreachable(state: State, message: Unreachable) -> None:
    leader.handle_unreachable(state, message.peer)


def _handle_snapshot_saved(state: State, message: SnapshotSaved) -> None:
    log = state.log
    if log.snapshot.index < message.index <= log.applied_index:
        configuration = log.configuration_at(message.index)
        assert configuration.index == 0 or configuration.membership == message.membership, (
            f"the snapshot at {message.index} was stored with {message.membership}, but the log "
            f"has {configuration}: without it the membership would be forgotten"
        )
    log.snapshot_saved(SnapshotMark(message.index, message.term), message.keep_from)


_Handler = Callable[[State, Any], None]

_LOCAL_HANDLERS: dict[type, _Handler] = {
    Tick: _handle_tick,
    Propose: leader.handle_propose,
    ChangeMembership: membership_changes.handle_change,
    TransferLeadership: handover.handle_transfer,
    StepDown: handover.handle_step_down,
    Fitness: _handle_fitness,
    ReadIndex: leader.handle_read_index,
    Persisted: _handle_persisted,
    Applied: _handle_applied,
    SnapshotSaved: _handle_snapshot_saved,
    SnapshotRestored: follower.handle_snapshot_restored,
    SnapshotRefused: follower.handle_snapshot_refused,
    SnapshotSkipped: follower.handle_snapshot_skipped,
    SnapshotChunkRead: transfers.handle_chunk_read,
    PeerReset: leader.handle_peer_reset,
    PeerDown: _handle_peer_down,
    PeerBusy: stalls.handle_peer_busy,
    Stalled: stalls.handle_stalled,
    Unreachable: _handle_unreachable,
}

_PEER_HANDLERS: dict[type, _Handler] = {
    PreVoteRequest: election.handle_pre_vote_request,
    PreVoteReply: election.handle_pre_vote_reply,
    VoteRequest: election.handle_vote_request,
    VoteReply: election.handle_vote_reply,
    Append: follower.handle_append,
    AppendReply: leader.handle_append_reply,
    Heartbeat: follower.handle_heartbeat,
    HeartbeatReply: leader.handle_heartbeat_reply,
    SnapshotChunk: follower.handle_snapshot_chunk,
    SnapshotReply: transfers.handle_snapshot_reply,
    TimeoutNow: election.handle_timeout_now,
}

assert set(_PEER_HANDLERS) == set(PEER_MESSAGE_TYPES)

_ANSWERS = frozenset((PreVoteReply, VoteReply, AppendReply, HeartbeatReply, SnapshotReply))
