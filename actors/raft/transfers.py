"""Sends a snapshot to a follower that is too far behind for the log (Raft paper, section 7).

Several chunks are in flight at once. Each passes through these stages:

    wanted -> (server reads) -> chunk in flight -> wanted ... -> replies -> complete -> AppendReply

The window begins with one chunk, and follows the delay of the replies (``window.py``). Chunks grow
with it. The follower takes chunks only in order, and each of its replies says where to go on. So a
transfer resumes where it was, skips what the follower has, and begins anew where the follower lost
it. The chunks in flight are given up, and read again, if a reply shows a gap or none comes in time.

A snapshot superseded during the transfer is finished if the server still has it, and the follower
need not begin anew; else the newest one begins at offset 0.

``leader.py`` calls ``proceed`` and ``expire``. The core has no disk, so ``proceed`` asks the server
for a chunk (``SnapshotWanted``), which arrives in ``handle_chunk_read``. ``handle_snapshot_reply``
takes the follower's answers. A ``Transfer`` (``progress.py``) holds the state. Its *mark* is the
index and term of the snapshot, and its *patience* is the current timeout for a reply.
"""

from rayft.actors.raft.messages import SnapshotChunk, SnapshotChunkRead, SnapshotReply
from rayft.actors.raft.progress import Progress, Transfer
from rayft.actors.raft.ready import ProgressState, SnapshotMark, SnapshotWanted
from rayft.actors.raft.state import State
from rayft.actors.raft.window import Window

# The largest chunk, as a multiple of ``snapshot_chunk_bytes``.
_CHUNK_SCALE_MAX = 8
# The longest wait for a reply, as a multiple of ``snapshot_retry_ms``.
_PATIENCE_MAX = 16


def proceed(state: State, progress: Progress) -> None:
    """Ask for the next chunk, unless the window is full or the follower is silent.

    Requesting chunks makes the server retain the snapshot and the log after it, which it should not
    do for a follower that is down.
    """
    transfer = progress.transfer
    config = state.config
    assert transfer is not None
    if transfer.is_reading or progress.is_silent(state.now_ms, config):
        return
    if transfer.complete:
        # The follower is installing the snapshot. Poll it with an empty chunk now and then.
        if not transfer.deadline_ms:
            transfer.deadline_ms = state.now_ms + config.snapshot_retry_ms
            _send_chunk(state, progress, transfer, b"", last=True)
        return
    if transfer.window.is_full or transfer.next_offset == transfer.total:
        return
    transfer.is_reading = True
    transfer.deadline_ms = transfer.deadline_ms or state.now_ms + transfer.patience_ms
    size = _chunk_bytes(transfer.window, config.snapshot_chunk_bytes)
    state.snapshot_requests.append(
        SnapshotWanted(progress.peer, *transfer.mark, transfer.next_offset, size)
    )


def _chunk_bytes(window: Window, bytes_min: int) -> int:
    """Chunks are read one at a time, so they are larger if the reads lag behind the window."""
    room = min(window.size_bytes - window.inflight_bytes, window.size_bytes // 2)
    return min(max(room, bytes_min), _CHUNK_SCALE_MAX * bytes_min)


def expire(state: State, progress: Progress) -> None:
    """Give up the chunks in flight, and a read from the disk, when the deadline has passed."""
    transfer = progress.transfer
    if transfer is None or not 0 < transfer.deadline_ms <= state.now_ms:
        return
    if transfer.window.inflight:
        # The link may only be thin, and copies of the chunks would then slow it down further.
        _set_patience(state, transfer, 2 * transfer.patience_ms)
    _rewind(transfer)


def _set_patience(state: State, transfer: Transfer, wanted_ms: int) -> None:
    retry_ms = state.config.snapshot_retry_ms
    transfer.patience_ms = min(max(wanted_ms, retry_ms), _PATIENCE_MAX * retry_ms)


def _rewind(transfer: Transfer) -> None:
    """Give up the chunks in flight, and go on at the follower's offset."""
    if transfer.window.inflight:
        transfer.recovery_offset = max(transfer.recovery_offset, transfer.next_offset)
    transfer.window.reset()
    transfer.next_offset = transfer.offset
    transfer.is_reading = False
    transfer.deadline_ms = 0


def _transfer_to(state: State, peer: int) -> tuple[Progress, Transfer] | None:
    """Return a follower's progress and snapshot transfer; None if no transfer is under way."""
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
            transfer.next_offset,
            data,
            last,
            transfer.total,
        )
    )


def handle_chunk_read(state: State, message: SnapshotChunkRead) -> None:
    """Send a snapshot chunk that was read from disk, if it is the one the follower needs next."""
    found = _transfer_to(state, message.peer)
    if found is None:
        return
    progress, transfer = found
    mark = SnapshotMark(message.index, message.term)
    if mark != transfer.mark:
        if mark < transfer.mark:
            return
        # The server no longer has the snapshot, and has read from a newer one.
        transfer = progress.transfer = Transfer(mark, state.config)
    if message.offset != transfer.next_offset:
        return  # the read was given up
    end = message.offset + len(message.data)
    assert message.last == (end == message.total), f"chunk read ends at {end}: {message.total}"
    assert message.data or message.last, "an empty chunk was read before the snapshot's end"
    transfer.total = message.total
    _send_chunk(state, progress, transfer, message.data, last=message.last)
    if not transfer.window.inflight:
        transfer.deadline_ms = state.now_ms + transfer.patience_ms
    transfer.window.sent(end, len(message.data), state.now_ms)
    transfer.next_offset = end
    transfer.is_reading = False


def handle_snapshot_reply(state: State, message: SnapshotReply) -> None:
    """Continue at the offset that the follower reports. Any reply shows that it is alive."""
    if state.leadership is not None:
        state.leadership.progress[message.sender].heard_ms = state.now_ms
    found = _transfer_to(state, message.sender)
    if found is None:
        return
    progress, transfer = found
    if transfer.mark != SnapshotMark(message.index, message.snapshot_term):
        return
    if message.offset > max(transfer.total, 0):
        state.drop()
        return
    if message.offset == transfer.offset:
        # The reply is an old one, or the follower is not ready, or a chunk has arrived before its
        # predecessor. Only the last is a reason to send again (RFC 6582).
        if len(transfer.window.inflight) > 1 and message.offset > transfer.recovery_offset:
            _rewind(transfer)
        return
    if message.offset == 0 and transfer.mark < state.log.snapshot:
        # Restart with the newer snapshot, since the follower may have rejected the old one.
        progress.become_snapshot(state.log.snapshot)
        return
    _advance(state, progress, transfer, message.offset)


def _advance(state: State, progress: Progress, transfer: Transfer, offset: int) -> None:
    """Take note of a follower's new offset, which is lower than the last if it has lost bytes."""
    now_ms = state.now_ms
    window = transfer.window
    if transfer.advanced_ms:
        _set_patience(state, transfer, 3 * (now_ms - transfer.advanced_ms))
    transfer.offset = offset
    transfer.advanced_ms = now_ms
    if any(end == offset for end, _, _ in window.inflight):
        window.acknowledge(offset, now_ms, progress.prompt_ms)
        is_waiting = window.inflight or transfer.is_reading
        transfer.deadline_ms = now_ms + transfer.patience_ms if is_waiting else 0
    else:  # no chunk in flight begins there, so the follower will refuse them all
        _rewind(transfer)
    if transfer.complete:
        transfer.deadline_ms = now_ms + state.config.snapshot_retry_ms
