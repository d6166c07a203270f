"""Sending snapshots: a chunk at a time, at the follower's pace (paper, 7).

    wanted -> (server reads) -> chunk in flight -> reply -> wanted ... -> complete -> AppendReply

A chunk that is lost, or whose read from disk is not answered, is requested again when its deadline
has passed. The follower's reply says where to go on, so a transfer resumes where it was, and begins
anew where the follower lost it. A snapshot superseded during the transfer is finished if the server
still has it, and the follower need not begin anew; else the newest one begins at offset 0.

Each chunk costs a round trip, so chunks grow during a long transfer. Heartbeats wait behind them,
so they shrink again when an answer takes a quarter of the election time-out.
"""

from __future__ import annotations

from rayft.actors.raft.messages import SnapshotChunk, SnapshotChunkRead, SnapshotReply
from rayft.actors.raft.progress import Progress, Transfer
from rayft.actors.raft.ready import ProgressState, SnapshotMark, SnapshotWanted
from rayft.actors.raft.state import State

__all__ = ["expire", "handle_chunk_read", "handle_snapshot_reply", "proceed"]

_DOUBLINGS_MAX = 3


def proceed(state: State, progress: Progress) -> None:
    """Ask for the next chunk, unless one is under way or the follower is silent.

    Requesting chunks makes the server retain the snapshot and the log after it, which it should not
    do for a follower that is down.
    """
    transfer = progress.transfer
    assert transfer is not None
    if transfer.busy or progress.is_silent(state.now_ms, state.config):
        return
    transfer.busy = True
    transfer.deadline_ms = state.now_ms + state.config.snapshot_retry_ms
    mark = transfer.mark
    if transfer.complete:
        _send_chunk(state, progress, transfer, b"", last=True)
        return
    state.snapshot_requests.append(
        SnapshotWanted(
            progress.peer,
            mark.index,
            mark.term,
            transfer.offset,
            _chunk_bytes(state, transfer),
        )
    )


def _chunk_bytes(state: State, transfer: Transfer) -> int:
    config = state.config
    return config.snapshot_chunk_bytes << transfer.prompt_bytes // config.snapshot_doubling_bytes


def _note_pace(state: State, transfer: Transfer, advance: int) -> None:
    """Adapt the chunk size to an answer that has advanced the offset by ``advance`` bytes.

    Chunks shrink if the answer was slow, or if the follower skips bytes.
    """
    config, step = state.config, state.config.snapshot_doubling_bytes
    waited_ms = state.now_ms - (transfer.deadline_ms - config.snapshot_retry_ms)
    is_prompt = 4 * waited_ms < config.election_timeout_min_ms
    change = advance if is_prompt and advance == _chunk_bytes(state, transfer) else -step
    transfer.prompt_bytes = min(max(transfer.prompt_bytes + change, 0), _DOUBLINGS_MAX * step)


def expire(progress: Progress, now_ms: int) -> None:
    """Give a chunk up for lost when its deadline has passed."""
    transfer = progress.transfer
    if transfer is not None and transfer.busy and now_ms >= transfer.deadline_ms:
        transfer.busy, transfer.prompt_bytes = False, 0


def _transfer(state: State, peer: int) -> tuple[Progress, Transfer] | None:
    if state.leadership is None:
        return None
    progress = state.leadership.progress.get(peer)
    if progress is None or progress.state is not ProgressState.SNAPSHOT:
        return None
    assert progress.transfer is not None
    return progress, progress.transfer


def _send_chunk(
    state: State, progress: Progress, transfer: Transfer, data: bytes, *, last: bool
) -> None:
    mark = transfer.mark
    state.outbox.append(
        SnapshotChunk(
            state.term,
            state.id,
            progress.peer,
            mark.index,
            mark.term,
            transfer.offset,
            data,
            last,
            transfer.total,
        )
    )


def handle_chunk_read(state: State, message: SnapshotChunkRead) -> None:
    """Send a snapshot chunk that was read from disk, if it is the one the follower needs next."""
    found = _transfer(state, message.peer)
    if found is None:
        return
    progress, transfer = found
    mark = SnapshotMark(message.index, message.term)
    if mark != transfer.mark:
        if mark < transfer.mark:
            return
        transfer = progress.transfer = Transfer(mark)
    if message.offset != transfer.offset:
        transfer.busy = False
        return
    end = message.offset + len(message.data)
    assert message.last == (end == message.total), f"chunk read ends at {end}: {message.total}"
    assert message.data or message.last, "an empty chunk was read before the snapshot's end"
    transfer.total = message.total
    transfer.busy = True
    transfer.deadline_ms = state.now_ms + state.config.snapshot_retry_ms
    _send_chunk(state, progress, transfer, message.data, last=message.last)


def handle_snapshot_reply(state: State, message: SnapshotReply) -> None:
    """Continue at the offset that the follower reports. Any reply shows that it is alive."""
    if state.leadership is not None:
        state.leadership.progress[message.sender].heard_ms = state.now_ms
    found = _transfer(state, message.sender)
    if found is None:
        return
    progress, transfer = found
    if transfer.mark != SnapshotMark(message.index, message.snapshot_term):
        return
    if message.offset > max(transfer.total, 0):
        state.drop()
        return
    if message.offset == transfer.offset:
        # No progress: the reply is an old one, or the follower is not ready.
        return
    if message.offset == 0 and transfer.mark < state.log.snapshot:
        # Restart with the newer snapshot, since the follower may have rejected the old one.
        progress.become_snapshot(state.log.snapshot)
        return
    _note_pace(state, transfer, message.offset - transfer.offset)
    transfer.offset = message.offset
    transfer.busy = transfer.complete
    if transfer.complete:
        transfer.deadline_ms = state.now_ms + state.config.snapshot_retry_ms
