"""Committed entries that a follower applies together, because nobody waits for them."""

from __future__ import annotations

import threading
from collections.abc import Callable, Sequence
from functools import partial

from rayft.actors.raft.election import UNAPPLIED_MAX
from rayft.actors.raft.messages import Entry

__all__ = ["READ_RUN_BYTES_MAX", "RUN_BYTES_MAX", "Backlog"]

# A run of this size is applied at once. A new leader must apply it first, in some 50 ms.
RUN_BYTES_MAX = 64 * 1024
# The same on a server that answers reads, which wait for the run.
READ_RUN_BYTES_MAX = 8 * 1024
# With more, the server would count as busy in an election.
RUN_ENTRIES_MAX = UNAPPLIED_MAX // 2


class Backlog:
    """Gathers entries into runs. The server loop adds, and the state machine's thread takes."""

    def __init__(self) -> None:
        self._mutex = threading.Lock()
        self._open: list[Entry] | None = None
        self._bytes = 0

    @property
    def is_open(self) -> bool:
        """Whether the last run takes further entries."""
        return self._open is not None

    def add(self, entries: Sequence[Entry], bytes_max: int) -> Callable[[], list[Entry]] | None:
        """Add entries to the open run, or else begin one and return the function that takes it.

        The run is closed if it is full.
        """
        size, take = sum([len(entry.data) for entry in entries]), None
        with self._mutex:
            if self._open is None:
                self._open, self._bytes = [], 0
                take = partial(self._take, self._open)
            self._open += entries
            self._bytes += size
            if self._bytes >= bytes_max or len(self._open) >= RUN_ENTRIES_MAX:
                self._open = None
        return take

    def close(self) -> None:
        """End the open run, because later entries must not overtake the next task."""
        with self._mutex:
            self._open = None

    def _take(self, run: list[Entry]) -> list[Entry]:
        with self._mutex:
            if self._open is run:
                self._open = None
        return run
