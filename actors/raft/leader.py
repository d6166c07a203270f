"""The leader's role in Raft: heartbeats, log replication, commitment and reads.

See sections 5.3 and 5.4 of the Raft paper. The ``handle_`` functions only record what has happened.
``prepare`` decides what to send, once for each ``Ready``. So several proposals become one Append
for each follower, and each Append carries the newest commit index.

A ``Ready`` is one batch of the core's output (``ready.py``). A *round* is one heartbeat to every
follower, and its *context* is the number that the replies repeat. A *stream* is a run of proposals
that said ``more_follows``; during one, a new commit index may wait for the next Append.

A follower's ``Progress`` says how far its log matches and what is in flight (``progress.py``). A
*nudge* is an empty Append that shows whether the Appends in flight were lost.
"""

from collections.abc import Callable
from operator import attrgetter

from rayft.actors.raft import handover, lease, membership_changes, transfers
from rayft.actors.raft.log import ENTRY_OVERHEAD_BYTES, UNKNOWN_TERM
from rayft.actors.raft.messages import (
    Append,
    AppendReply,
    Entry,
    EntryKind,
    Heartbeat,
    HeartbeatReply,
    PeerReset,
    Propose,
    ReadIndex,
)
from rayft.actors.raft.progress import Progress
from rayft.actors.raft.quorum import majority, majority_value
from rayft.actors.raft.ready import (
    ProgressState,
    ProposalRefused,
    Proposed,
    ReadReady,
    RefusalReason,
    Role,
)
from rayft.actors.raft.round_trip import QuorumRoundTrip
from rayft.actors.raft.state import Leadership, State


def become_leader(state: State) -> None:
    """Become the leader: probe each follower, and append the term's first entry."""
    assert state.role is Role.CANDIDATE
    state.role = Role.LEADER
    state.leader = state.id
    state.votes = {}
    state.receiving = None
    log = state.log
    first_index = log.last_index + 1
    deadline_ms = state.now_ms + state.config.heartbeat_interval_ms
    state.leadership = Leadership(first_index, deadline_ms)
    membership_changes.sync_members(state, state.leadership)
    log.append((Entry(first_index, state.term, EntryKind.NOOP, b""),))


_REPLICATE = ProgressState.REPLICATE
_match_index = attrgetter("match_index")
_context_acked = attrgetter("context_acked")
_lease_until_ms = attrgetter("lease_until_ms")


def _quorum_value(
    state: State, leadership: Leadership, own: int, of: Callable[[Progress], int]
) -> int:
    """The highest value of ``of(progress)`` that a majority of the voters has reached.

    ``own`` is the leader's value, which counts only if the leader is a voter (dissertation, 4.2.2).
    """
    progress = leadership.progress
    this = state.id
    return majority_value(
        [own if voter == this else of(progress[voter]) for voter in state.log.membership.voters]
    )


def _contact_ms(progress: Progress) -> int:
    return max(progress.heard_ms, progress.proxy_heartbeat_ms)


def quorum_contact_ms(state: State) -> int:
    """The last time at which this leader was in contact with a majority, itself included.

    A stalled follower counts if its host has reported that it is alive (``stalls.py``).
    """
    assert state.leadership is not None
    return _quorum_value(state, state.leadership, state.now_ms, _contact_ms)


def tick(state: State, leadership: Leadership) -> None:
    """Step down if no majority answers. Otherwise send the heartbeats and retries that are due."""
    config = state.config
    now_ms = state.now_ms
    cut_off = config.check_quorum and (
        now_ms - quorum_contact_ms(state) > config.election_timeout_max_ms
    )
    if cut_off:
        state.become_follower(state.term, 0)
        return
    handover.expire(state, leadership)
    if state.leadership is None:
        return
    if 0 < leadership.commit_deadline_ms <= now_ms:
        # No Append has come in time to carry the commit index. Ending the stream at that index
        # makes ``prepare`` send it in a heartbeat.
        leadership.commit_deadline_ms = 0
        leadership.stream_start = max(leadership.stream_start, state.log.commit_index)
    if now_ms < leadership.heartbeat_deadline_ms:
        return
    # Reset only here: read rounds are heartbeats too, but must not postpone the work below.
    leadership.heartbeat_deadline_ms = now_ms + config.heartbeat_interval_ms
    handover.repeat(leadership)
    handover.relinquish(state, leadership)
    membership_changes.forget_removed(state, leadership)
    for progress in leadership.progress.values():
        transfers.expire(state, progress)
    _record_round_trips(state, leadership)
    # Allow one more read round, because the rounds in flight may have been lost.
    _start_round(state, leadership, read_rounds_max=leadership.reads.rounds + 1)


def _start_round(state: State, leadership: Leadership, read_rounds_max: int) -> None:
    """Send a heartbeat with a new context to every follower, and let it confirm queued reads."""
    state.context_counter += 1
    leadership.context = state.context_counter
    has_reads = _may_start_reads(state, leadership, read_rounds_max)
    if has_reads:
        leadership.reads.start_batch(leadership.context, state.log.commit_index)
        _confirm_reads(state, leadership)
    lease_ms = lease.wanted_ms(state, leadership, has_reads=has_reads)
    for progress in leadership.progress.values():
        progress.round_trip.sent(leadership.context, state.now_ms)
        _send_heartbeat(state, progress, leadership.context, answer=True, lease_ms=lease_ms)


def _record_round_trips(state: State, leadership: Leadership) -> None:
    """Compute the round trip within which a majority answers.

    A follower that does not answer, such as a lost former leader, does not count as near.
    """
    voters = state.membership.voters
    answering = [
        progress.round_trip
        for progress in map(leadership.progress.__getitem__, state.other_voters)
        if progress.round_trip.is_measured and not progress.is_silent(state.now_ms, state.config)
    ]
    needed = majority(len(voters)) - (state.id in voters)
    nearest = QuorumRoundTrip.of_nearest(needed, answering)
    fetch_ms = state.config.fetch_round_trips * nearest.min_ms
    leadership.quorum_round_trip = nearest._replace(fetch_ms=fetch_ms)


def _send_heartbeat(
    state: State, progress: Progress, context: int, *, answer: bool, lease_ms: int = 0
) -> None:
    commit = min(progress.match_index, state.log.commit_index)
    progress.commit_sent = max(progress.commit_sent, commit)
    state.outbox.append(
        Heartbeat(state.term, state.id, progress.peer, commit, context, answer, lease_ms)
    )


# Proposals and commitment


def handle_propose(state: State, message: Propose) -> None:
    """Append the proposed entries, or refuse them at once."""
    assert message.payloads, "Propose without payloads: give at least one entry"
    log = state.log
    if state.leadership is None:
        state.refused.append(ProposalRefused(message.token, RefusalReason.NOT_LEADER))
        return
    if state.leadership.handover is not None:
        state.refused.append(ProposalRefused(message.token, RefusalReason.TRANSFERRING))
        return
    size = sum(len(data) + ENTRY_OVERHEAD_BYTES for _, data in message.payloads)
    uncommitted = log.bytes_between(log.commit_index, log.last_index)
    if uncommitted + size > state.config.uncommitted_bytes_max:
        state.refused.append(ProposalRefused(message.token, RefusalReason.OVERLOADED))
        return
    first = log.last_index + 1
    term = state.term
    before = log.configuration
    log.append(
        [
            Entry(index, term, kind, data)
            for index, (kind, data) in enumerate(message.payloads, first)
        ]
    )
    assert log.configuration is before, "a membership is changed by ChangeMembership"
    if message.more_follows:
        leadership = state.leadership
        # The previous entry was not part of a stream, so a new stream begins here.
        if leadership.stream_end != first - 1:
            leadership.stream_start = first - 1
        leadership.stream_end = log.last_index
    state.proposed.append(Proposed(message.token, term, first, log.last_index))


def advance_commit(state: State) -> None:
    """Advance the commit index to the last entry that is durable on a majority.

    That entry must belong to the current term (paper, 5.4.2 and figure 8).
    """
    leadership = state.leadership
    assert leadership is not None
    log = state.log
    if log.commit_index == log.last_index:
        return
    index = _quorum_value(state, leadership, log.persisted_index, _match_index)
    if index > log.commit_index and log.term_at(index) == state.term:
        log.commit_to(index)


# Answers of followers


def _heard(state: State, peer: int) -> Progress | None:
    """Record that a follower has answered, and return its progress, or None on a non-leader."""
    if state.leadership is None:
        return None
    progress = state.leadership.progress[peer]
    progress.heard_ms = state.now_ms
    return progress


def handle_append_reply(state: State, message: AppendReply) -> None:
    """Advance a follower's progress on success, or back up to where the logs may match."""
    progress = _heard(state, message.sender)
    if progress is None:
        return
    log = state.log
    if message.index > log.last_index:
        state.drop()
        return
    if not message.success:
        possible_match = log.find_conflict_by_term(message.hint_index, message.hint_term)
        progress.refuse(message.index, possible_match.index)
        return
    has_advanced = progress.acknowledge(message.index, state.now_ms)
    if progress.state is ProgressState.PROBE:
        progress.become_replicate()
    elif progress.transfer is not None:
        if progress.match_index >= log.base_index:
            progress.become_replicate()
        elif progress.match_index >= progress.transfer.mark.index:
            # The snapshot is installed, but the next entries were compacted meanwhile: send a newer
            # one.
            progress.become_snapshot(log.snapshot)
    if has_advanced:
        advance_commit(state)
        if state.leadership is not None:
            handover.relinquish(state, state.leadership)


def handle_heartbeat_reply(state: State, message: HeartbeatReply) -> None:
    """Record a follower's heartbeat reply: renew the lease, confirm reads, detect lost Appends."""
    progress = _heard(state, message.sender)
    leadership = state.leadership
    if progress is None or leadership is None:
        return
    if message.context > leadership.context:
        state.drop()
        return
    progress.probe_sent = False
    if (
        progress.inflight_messages
        and state.now_ms - progress.appended_ms >= state.config.heartbeat_interval_ms
    ):
        # Appends are unanswered, but the follower is alive. An empty Append shows if they were
        # lost.
        progress.nudge = True
    sent_ms = progress.round_trip.answered(
        message.context, state.now_ms, state.config.election_timeout_max_ms
    )
    if message.lease_ms and sent_ms is not None:
        progress.lease_until_ms = lease.relied_on_until(sent_ms, message.lease_ms)
        # The leader needs no promise of its own, because its lease ends when it steps down.
        own_ms = max(leadership.lease_until_ms, progress.lease_until_ms)
        leadership.lease_until_ms = _quorum_value(state, leadership, own_ms, _lease_until_ms)
    if message.context > progress.context_acked:
        progress.context_acked = message.context
        _confirm_reads(state, leadership)


def handle_peer_reset(state: State, message: PeerReset) -> None:
    """Probe a restarted peer again, because nothing in flight to it will arrive."""
    if state.leadership is not None and message.peer in state.leadership.progress:
        state.leadership.progress[message.peer].become_probe()


def handle_unreachable(state: State, peer: int) -> None:
    """Stop pipelining entries to a peer that cannot be reached, and probe it."""
    if state.leadership is None:
        return
    progress = state.leadership.progress.get(peer)
    if progress is not None and progress.state is ProgressState.REPLICATE:
        progress.become_probe()


# Reads


def handle_read_index(state: State, message: ReadIndex) -> None:
    """Queue a read for confirmation. It fails at once on a non-leader, or if the queue is full."""
    leadership = state.leadership
    if leadership is None or leadership.reads.pending >= state.config.pending_reads_max:
        state.reads_failed.append(message.token)
        return
    progress = leadership.progress.get(message.witness)
    if progress is not None:
        progress.commit_wanted = state.log.last_index
    if lease.is_valid(leadership, state.now_ms, state.log.commit_index) or _is_confirmed_by(
        state, leadership, message.witness
    ):
        state.reads.append(ReadReady(message.token, state.log.commit_index))
    else:
        leadership.reads.add(message.token)


def _is_confirmed_by(state: State, leadership: Leadership, witness: int) -> bool:
    """Whether a follower's request for a read index confirms the leadership by itself.

    ``witness`` is the follower that asks, and has nothing to do with the witness role. When it
    asked, it had not voted in a later term, and neither has this leader. If the two are a majority,
    no later term had a leader by then, so this leader's commit index covers all acknowledged
    writes. This confirms only that follower's read, and not later reads of others.
    """
    return (
        witness != 0
        and state.log.commit_index >= leadership.term_start
        # The leader and that follower count as 1, and all other voters as 0.
        and _quorum_value(state, leadership, 1, lambda progress: progress.peer == witness) == 1
    )


def _may_start_reads(state: State, leadership: Leadership, rounds_max: int) -> bool:
    """Whether reads are queued, and a heartbeat round may begin to confirm them.

    None may before this term's first entry is committed. Until then, the leader does not
    know the true commit index (dissertation, 6.4, step 1).
    """
    reads = leadership.reads
    return (
        reads.has_fresh
        and reads.rounds < rounds_max
        and state.log.commit_index >= leadership.term_start
    )


def _confirm_reads(state: State, leadership: Leadership) -> None:
    """Release the reads whose heartbeat round a majority has answered."""
    confirmed = _quorum_value(state, leadership, leadership.context, _context_acked)
    state.reads.extend(leadership.reads.confirm(confirmed))


# Sending


def prepare(state: State, leadership: Leadership) -> None:
    """Put what every follower should get now into the outbox, small messages first."""
    if leadership.has_membership_work:
        membership_changes.drive(state, leadership)
    if leadership.handover is not None:
        handover.proceed(state, leadership)
    if state.leadership is None:
        return
    if leadership.recount:
        # The membership has changed, so another set of servers may be a majority.
        leadership.recount = False
        advance_commit(state)
        _confirm_reads(state, leadership)
    if _may_start_reads(state, leadership, state.config.read_rounds_max):
        _start_round(state, leadership, state.config.read_rounds_max)
    slices: dict[int, tuple[Entry, ...]] = {}
    log = state.log
    lacking_commit: list[Progress] = []
    # Send entries, a probe or a snapshot, as each follower's state requires.
    for progress in leadership.progress.values():
        if progress.state is _REPLICATE and (
            progress.next_index <= log.last_index or progress.nudge
        ):
            _send_entries(state, progress, slices)
        if progress.state is _REPLICATE:
            if progress.commit_sent < min(log.commit_index, progress.match_index):
                lacking_commit.append(progress)
            continue
        if progress.state is ProgressState.PROBE and not progress.probe_sent:
            _send_probe(state, progress)
        if progress.state is ProgressState.SNAPSHOT:
            transfers.proceed(state, progress)
    if lacking_commit:
        _send_commit(state, leadership, lacking_commit)
    else:
        leadership.commit_deadline_ms = 0


def _send_commit(state: State, leadership: Leadership, lacking_commit: list[Progress]) -> None:
    """Send the commit index to the followers that lack it, unless an Append will soon carry it."""
    deadline_ms = leadership.commit_deadline_ms or state.now_ms + state.config.commit_delay_ms
    may_wait = leadership.stream_end == state.log.last_index
    leadership.commit_deadline_ms = 0
    for progress in lacking_commit:
        # The follower is told at once of commits from before the stream, and of those that its
        # reads wait for.
        urgent_index = max(leadership.stream_start, progress.commit_wanted)
        if may_wait and progress.commit_sent >= urgent_index:
            leadership.commit_deadline_ms = deadline_ms
        else:
            _send_heartbeat(state, progress, 0, answer=False)


def _send_entries(state: State, progress: Progress, slices: dict[int, tuple[Entry, ...]]) -> None:
    """Send a follower as many entries as its window allows.

    ``slices`` caches the batches by their first index, so that followers share them.
    """
    log = state.log
    config = state.config
    sent = False
    while progress.next_index <= log.last_index and not progress.window_full():
        first = progress.next_index
        if first <= log.base_index:
            progress.become_snapshot(log.snapshot)
            return
        entries = slices.get(first)
        if entries is None:
            entries = slices[first] = log.slice(
                first, log.last_index, config.append_bytes_max, config.append_entries_max
            )
        _send_append(state, progress, entries)
        last = entries[-1].index
        progress.sent_entries(last, log.bytes_between(first - 1, last), state.now_ms)
        progress.commit_sent = max(progress.commit_sent, min(log.commit_index, last))
        sent = True
    if sent:
        progress.nudge = False
    elif progress.nudge:
        progress.nudge = False
        if log.term_at(progress.next_index - 1) == UNKNOWN_TERM:
            progress.become_snapshot(log.snapshot)
        else:
            _send_append(state, progress, ())


def _send_probe(state: State, progress: Progress) -> None:
    """Send an empty Append to find where the follower's log matches, or switch to a snapshot."""
    if state.log.term_at(progress.next_index - 1) == UNKNOWN_TERM:
        progress.become_snapshot(state.log.snapshot)
        return
    _send_append(state, progress, ())
    progress.probe_sent = True


def _send_append(state: State, progress: Progress, entries: tuple[Entry, ...]) -> None:
    previous = progress.next_index - 1
    log = state.log
    progress.appended_ms = state.now_ms
    state.outbox.append(
        Append(
            state.term,
            state.id,
            progress.peer,
            previous,
            log.term_at(previous),
            log.commit_index,
            entries,
        )
    )
