"""The follower's role in Raft: handles the leader's heartbeats, entries and snapshots.

See sections 5.3 and 7 of the Raft paper.

By the time these functions run, the message's term is this server's term, and the sender is its
leader. Acknowledgements and rejections are sent only after pending writes are durable.

``state.after_persist`` holds those replies, and ``state.outbox`` the ones that are sent at once.
``state.drop()`` counts a message that no correct leader could have sent. A snapshot is first in
``state.receiving``, while its chunks arrive, and then in ``state.installing``, while the server
loads it. A ``SnapshotMark`` is the index and the term of a log position.
"""

from rayft.actors.raft import lease
from rayft.actors.raft.log import RaftLog
from rayft.actors.raft.messages import (
    Append,
    AppendReply,
    Entry,
    Heartbeat,
    HeartbeatReply,
    SnapshotChunk,
    SnapshotRefused,
    SnapshotReply,
    SnapshotRestored,
    SnapshotSkipped,
)
from rayft.actors.raft.ready import Role, SnapshotMark
from rayft.actors.raft.state import Receiving, State


def answer_old_leader(state: State, sender: int) -> None:
    """Tell a stale leader the current term, with a refusal that has no other effect.

    Without this answer a server whose term ran ahead could never be reached again.
    """
    state.after_persist.append(AppendReply(state.term, state.id, sender, False, 0, 0, 0))


def heard_leader(state: State, sender: int) -> bool:
    """Record contact with this term's leader. Returns False if its message is to be ignored.

    A blocked leader's messages count as lost. They may go on trickling in long after it has stepped
    down, and would put off the election.
    """
    if sender in state.fitness.blocked:
        return False
    if state.role is Role.LEADER or state.leader not in (0, sender):
        state.drop()
        return False
    if state.role is Role.FOLLOWER and state.leader == sender:
        state.reset_election_deadline()
    else:
        state.become_follower(state.term, sender)
    state.leader_heard_ms = state.now_ms
    return True


def handle_heartbeat(state: State, message: Heartbeat) -> None:
    """Follow the leader that sent a heartbeat, and adopt its commit index."""
    if not heard_leader(state, message.sender):
        return
    commit_max = state.log.last_index
    # The log is about to be replaced, so the commit index must stay below the snapshot.
    if state.installing is not None:
        commit_max = min(commit_max, state.installing.mark.index - 1)
    if message.commit > commit_max:
        # The commit index is beyond this log, so the leader assumes an acknowledgement that this
        # server never gave or has lost. Ignore the index, and count the message as invalid.
        state.drop()
    else:
        state.log.commit_to(message.commit)
    if message.answer:
        promised = lease.begin_promise(state, message.lease_ms) if message.lease_ms else 0
        state.outbox.append(
            HeartbeatReply(state.term, state.id, message.sender, message.context, promised)
        )


def handle_append(state: State, message: Append) -> None:
    """Append entries that match this log, and refuse others with a hint."""
    if not heard_leader(state, message.sender):
        return
    if state.installing is not None:
        _reply_snapshot(state, state.installing.mark, state.installing.offset)
        return
    log = state.log
    previous_index = message.previous_index
    previous_term = message.previous_term
    entries = message.entries
    if previous_index < log.commit_index:
        # Committed entries match the leader's, so skip them.
        committed_count = log.commit_index - previous_index
        if len(entries) >= committed_count and entries[committed_count - 1].term != log.term_at(
            log.commit_index
        ):
            state.drop()
            return
        if len(entries) <= committed_count:
            _reply_success(state, log.commit_index)
            return
        entries = entries[committed_count:]
        previous_index = log.commit_index
        previous_term = log.term_at(log.commit_index)
    if log.term_at(previous_index) != previous_term:
        _reply_refusal(state, previous_index, previous_term)
        return
    last_sent_index = previous_index + len(entries)
    if not _store(state, entries):
        state.drop()
        return
    log.commit_to(min(message.commit, last_sent_index))
    _reply_success(state, last_sent_index)


def _store(state: State, entries: tuple[Entry, ...]) -> bool:
    """Append new entries, and truncate the log only where it conflicts with them.

    Returns False, and changes nothing, if that would remove a committed entry.
    """
    log = state.log
    first_new = _first_missing(log, entries)
    if first_new == len(entries):
        return True
    index = entries[first_new].index
    if index <= log.last_index:
        if index <= log.commit_index:
            return False
        log.truncate(index)
        state.persistence.truncated(index)
    log.append(entries[first_new:] if first_new else entries)
    return True


def _first_missing(log: RaftLog, entries: tuple[Entry, ...]) -> int:
    """Return the position of the first entry that the log does not hold with the same term."""
    if entries and entries[0].index > log.last_index:
        return 0
    for position, entry in enumerate(entries):
        if log.term_at(entry.index) != entry.term:
            return position
    return len(entries)


def _reply_success(state: State, index: int) -> None:
    """Acknowledge entries up to ``index``. Consecutive acknowledgements in one Ready are merged."""
    waiting = state.after_persist
    if waiting:
        last = waiting[-1]
        if (
            isinstance(last, AppendReply)
            and last.success
            and last.term == state.term
            and last.receiver == state.leader
        ):
            index = max(index, last.index)
            waiting.pop()
    waiting.append(AppendReply(state.term, state.id, state.leader, True, index, 0, 0))


def _reply_refusal(state: State, previous_index: int, previous_term: int) -> None:
    """Refuse an Append, with a hint at the last index at which the two logs may match."""
    log = state.log
    hint = log.find_conflict_by_term(previous_index, previous_term)
    if hint.index < log.commit_index:
        hint = SnapshotMark(log.commit_index, log.term_at(log.commit_index))
    state.after_persist.append(
        AppendReply(
            state.term, state.id, state.leader, False, previous_index, hint.index, hint.term
        )
    )


# Snapshots


def _reply_snapshot(state: State, mark: SnapshotMark, offset: int) -> None:
    """Tell the leader from which byte offset this server needs the snapshot ``mark``."""
    state.after_persist.append(
        SnapshotReply(state.term, state.id, state.leader, mark.index, mark.term, offset)
    )


def handle_snapshot_chunk(state: State, message: SnapshotChunk) -> None:
    """Accept the next chunk of a snapshot that is ahead of this log; paper, figure 13."""
    if not heard_leader(state, message.sender):
        return
    mark = SnapshotMark(message.index, message.snapshot_term)
    installing = state.installing
    log = state.log
    if installing is not None:
        _reply_snapshot(state, mark, installing.offset if installing.mark == mark else 0)
        return
    if mark.index <= log.commit_index or log.term_at(mark.index) == mark.term:
        # The log already has the snapshot's entries, so only the commit index advances.
        log.commit_to(mark.index)
        state.receiving = None
        _reply_success(state, log.commit_index)
        return
    receiving = state.receiving
    # The chunk belongs to another transfer than the current one. Ignore a late chunk of an older
    # snapshot, and start a new transfer only with its first chunk.
    if receiving is None or receiving.sender != message.sender or receiving.mark != mark:
        if receiving is not None and receiving.sender == message.sender and mark < receiving.mark:
            return
        if message.offset != 0:
            _reply_snapshot(state, mark, 0)
            return
        receiving = state.receiving = Receiving(message.sender, mark, message.total)
    if message.offset != receiving.offset or message.total != receiving.total:
        _reply_snapshot(state, mark, receiving.offset)
        return
    state.snapshot_chunks.append(message)
    receiving.offset += len(message.data)
    if message.last:
        state.receiving = None
        state.installing = receiving
    _reply_snapshot(state, mark, receiving.offset)


def handle_snapshot_skipped(state: State, message: SnapshotSkipped) -> None:
    """Ask the leader to skip ahead, unless the transfer has ended or restarted."""
    receiving = state.receiving
    chunk = message.chunk
    assert message.offset < chunk.total, "the last chunk of a snapshot was skipped"
    if receiving is None or not receiving.offset < message.offset:
        return
    mark = SnapshotMark(chunk.index, chunk.snapshot_term)
    if (receiving.sender, receiving.mark, receiving.total) == (chunk.sender, mark, chunk.total):
        receiving.offset = message.offset
        if state.leader == chunk.sender:
            _reply_snapshot(state, mark, receiving.offset)


def handle_snapshot_restored(state: State, message: SnapshotRestored) -> None:
    """Reset the log after a snapshot from the leader has been installed, and acknowledge it."""
    installing = state.installing
    mark = SnapshotMark(message.index, message.term)
    assert installing is not None, f"{message}: no snapshot is being installed"
    assert installing.mark == mark, f"{message}: {installing.mark} is being installed"
    state.installing = None
    # No entries were appended while the snapshot was being installed, so the log has none that
    # continue the snapshot.
    state.log.reset(mark, message.membership)
    state.record_removal()
    state.persistence.truncated(mark.index + 1)
    state.log_reset = mark
    if state.leader not in (0, state.id):
        _reply_success(state, mark.index)


def handle_snapshot_refused(state: State, message: SnapshotRefused) -> None:
    """Discard a snapshot that could not be loaded. The leader's next message restarts it."""
    installing = state.installing
    assert installing is not None, f"{message}: no snapshot is being installed"
    assert installing.mark == SnapshotMark(message.index, message.term), message
    state.installing = None
