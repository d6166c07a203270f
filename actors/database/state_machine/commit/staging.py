"""Replicates a large write set in several parts, ahead of its transaction's log entry.

No write can overtake an entry that is in the log, and a large one takes long to replicate. So while
other clients write, the leader *stages* the write set of a finished long write: it proposes a part,
with the writes that wait, and the next part when those are committed. The transaction's own entry
is then small, and says that its write set is what was staged (``log_commands.py``).

Staged bytes mean nothing by themselves. A part at offset 0 replaces them, and the first entry of a
new leader discards them. No snapshot is taken while there are any, so every replica that applies
the transaction has applied all of its parts.
"""

from __future__ import annotations

from rayft.actors.base import limits
from rayft.actors.database.state_machine.commit.long_writes import WriteAttempt
from rayft.actors.database.state_machine.log_commands import StagedPart
from rayft.graph.errors import CorruptionError

__all__ = ["StagedBytes", "Staging"]


class StagedBytes:
    """The parts of a staged write set that a replica has received through the log.

    ``after`` is the log index just before the first part.
    """

    def __init__(self) -> None:
        self.size = self.after = 0
        self._parts: list[memoryview] = []

    def add(self, part: StagedPart, after: int) -> None:
        """Store a part whose first entry follows the log index ``after``."""
        if not part.offset:
            self.clear()
            self.after = after
        self._expect(part.offset)
        self._parts.append(part.data)
        self.size += len(part.data)

    def take(self, size: int) -> bytes:
        """Remove and return the write set, which must have ``size`` bytes."""
        self._expect(size)
        parts = self._parts
        self.clear()
        return b"".join(parts)

    def clear(self) -> None:
        self.size, self._parts = 0, []

    def _expect(self, size: int) -> None:
        if size != self.size:
            raise CorruptionError(
                f"a log entry is damaged: the preceding entries should hold {size} bytes of its "
                f"large transaction, but hold {self.size}"
            )


class Staging:
    """Tracks the write set that the leader is staging, and how much of it has been proposed."""

    def __init__(self) -> None:
        self.attempt: WriteAttempt | None = None
        self._encoded = b""
        self._offset = 0

    def begin(self, attempt: WriteAttempt) -> None:
        self.attempt, self._encoded, self._offset = attempt, attempt.part.encoded, 0

    def end(self) -> None:
        self.attempt, self._encoded, self._offset = None, b"", 0

    def lacks_parts_of(self, attempt: WriteAttempt) -> bool:
        """Whether the attempt's write set is being staged, and a part is still to be proposed."""
        return attempt.part.encoded is self._encoded and self._offset < len(self._encoded)

    def next_part(self) -> StagedPart:
        """Return the next part of the write set to propose, and advance past it."""
        start = self._offset
        self._offset = min(start + limits.STAGED_PART_BYTES, len(self._encoded))
        return StagedPart(start, memoryview(self._encoded)[start : self._offset])

    def has_whole(self, encoded: bytes) -> bool:
        """Whether all parts of this very write set have been proposed."""
        return encoded is self._encoded and self._offset == len(encoded)
