"""Tracks pending disk writes, and what becomes durable when each one completes.

Persistence is asynchronous, so by the time a write completes the log may have been truncated and
grown anew. A completion must then not count for the new entries: each truncation lowers the last
index of the pending writes, so only a later write makes the new entries durable.
"""

from collections import deque

from rayft.actors.raft.ready import HardState


class _PendingWrite:
    """A disk write that was requested, and has not been confirmed yet."""

    __slots__ = ("hard_state", "last_index", "sequence")

    def __init__(self, sequence: int, last_index: int, hard_state: HardState) -> None:
        self.sequence = sequence
        self.last_index = last_index
        self.hard_state = hard_state


class Persistence:
    """Tracks the disk writes that the core has requested and the server has not yet confirmed."""

    __slots__ = ("_writes", "durable", "issued", "sequence")

    def __init__(self, hard_state: HardState) -> None:
        # Newest hard state known to be on disk, and newest one handed out for writing.
        self.durable = hard_state
        self.issued = hard_state
        self.sequence = 0
        self._writes: deque[_PendingWrite] = deque()

    @property
    def busy(self) -> bool:
        """Whether a write is under way."""
        return bool(self._writes)

    def issue(self, last_index: int, hard_state: HardState) -> int:
        """Record a write that leaves the stored log at ``last_index``; return its sequence."""
        self.sequence += 1
        self.issued = hard_state
        self._writes.append(_PendingWrite(self.sequence, last_index, hard_state))
        return self.sequence

    def complete(self, sequence: int) -> int:
        """Mark writes up to ``sequence`` as durable, and return the last durable log index.

        Late or repeated completions give 0.
        """
        assert sequence <= self.sequence, f"Persisted({sequence}): no such Ready was given out"
        last_index = 0
        while self._writes and self._writes[0].sequence <= sequence:
            write = self._writes.popleft()
            last_index = write.last_index
            self.durable = write.hard_state
        return last_index

    def truncated(self, index: int) -> None:
        """Lower the last index of pending writes, after the log was truncated at ``index``."""
        for write in self._writes:
            write.last_index = min(write.last_index, index - 1)
