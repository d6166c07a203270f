"""Checks that PostgreSQL's write-ahead log is still the one that the graph was built from.

A position alone cannot tell. A server that was restored from a disk snapshot has the same identity
and timeline, and writes other transactions to the same positions. A promoted standby has another
timeline, but often the same past.

So the graph also stores the *mark* of its last transaction: where and when it committed. A slot is
never confirmed beyond the graph's position, and a restored slot is at most as new as the restored
log. The log is therefore the same up to the slot's position, and the subscriber replays the rest,
up to its own position. The last transaction of that replay must be the marked one. After a refresh,
the mark is the position of the new slot, which no transaction matches.
"""

from typing import NamedTuple

from rayft.transfer.follow.pgoutput import (
    Begin,
    Commit,
    Keepalive,
    Message,
    RowChange,
    Truncate,
)


class History(NamedTuple):
    """Identifies a source's log by its database and its PostgreSQL timeline."""

    source: str  # the system identifier, which standbys share, and the name of the database
    timeline: str

    @classmethod
    def parse(cls, text: str) -> History:
        source, _, timeline = text.rpartition(" ")
        return cls(source, timeline)

    def __str__(self) -> str:
        return f"{self.source} {self.timeline}"


def commit_mark(position: int, committed_at: float = 0.0) -> str:
    """Return the text that identifies a commit by its position and its time."""
    return f"{position} {committed_at:.6f}"


class Replay:
    """Reads the stream from the slot's position to the graph's, to compare the last commit."""

    def __init__(self, slot_position: int, position: int, last_commit: str) -> None:
        self._position = position
        self._expected = last_commit
        # A mark at or before the slot's position is not replayed, so it holds until a later commit.
        is_before_slot = int(last_commit.partition(" ")[0]) <= slot_position
        self._last_commit = last_commit if is_before_slot else ""
        self._begin: Begin | None = None  # None between transactions
        self._has_changes = False
        self.is_over = slot_position >= position

    def add(self, message: Message | None) -> None:
        """Process the next message. The message that ends the replay is not a part of it."""
        if isinstance(message, Begin):
            self._begin = message
            self._has_changes = False
            self.is_over = message.position >= self._position
        elif isinstance(message, RowChange | Truncate):
            self._has_changes = True
        elif isinstance(message, Commit) and self._begin:
            if self._has_changes:
                self._last_commit = commit_mark(message.position, self._begin.committed_at)
            self._begin = None
        elif isinstance(message, Keepalive) and self._begin is None:
            self.is_over = message.position >= self._position

    @property
    def is_same_log(self) -> bool:
        return self._last_commit == self._expected
