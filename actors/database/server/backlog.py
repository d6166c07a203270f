"""Committed entries that a follower applies together, because nobody waits for them."""

from __future__ import annotations

import threading
from collections.abc import Callable, Sequence
from functools import partial

from rayft.actors.raft.messages import Entry

__all__ = ["Backlog"]

# A run takes no further entries beyond this size, so that other tasks have their turns.
RUN_BYTES_MAX = 64 * 1024


class Backlog:
    """Gathers entries into runs. The server loop adds, and the state machine's thread takes."""

    def __init__(self) -> None:
        self._mutex = threading.Lock()
        self._open: list[Entry] | None = None
        self._bytes = 0

    def add(self, entries: Sequence[Entry]) -> Callable[[], list[Entry]] | None:
        """Add entries to the open run, or else begin one and return the function that takes it."""
        size = sum([len(entry.data) for entry in entries])
        with self._mutex:
            if self._open is not None and self._bytes + size <= RUN_BYTES_MAX:
                self._open += entries
                self._bytes += size
                return None
            self._open, self._bytes = list(entries), size
            return partial(self._take, self._open)

    def close(self) -> None:
        """End the open run, because later entries must not overtake the next task."""
        with self._mutex:
            self._open = None

    def _take(self, run: list[Entry]) -> list[Entry]:
        with self._mutex:
            if self._open is run:
                self._open = None
        return run
