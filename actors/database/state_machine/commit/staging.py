"""Replicates a large write set in several parts, ahead of its transaction's log entry.

No write can overtake an entry that is in the log, and a large one takes long to replicate. So the
leader *stages* the write set of a finished long write: it proposes a few parts, with the writes
that wait, and further parts as those are committed. The transaction's own entry is then small, and
says that its write set is what was staged (``log_commands.py``).

The uncommitted parts are what a small write has to wait for. Their number follows the time that
they take to commit (``raft/window.py``): it is just large enough to fill the link.

Staged bytes mean nothing by themselves. A part at offset 0 replaces them, and the first entry of a
new leader discards them. No snapshot is taken while there are any, so every replica that applies
the transaction has applied all of its parts.
"""

from math import inf

from rayft.actors.base import limits
from rayft.actors.database.state_machine.commit.long_writes import WriteAttempt
from rayft.actors.database.state_machine.log_commands import StagedPart
from rayft.actors.raft.round_trip import QuorumRoundTrip
from rayft.actors.raft.window import Window
from rayft.graph.errors import CorruptionError

# Parts are late if they take more than this many round trips to commit. While no other client
# writes, they may take some time more.
PROMPT_ROUND_TRIPS = 3
UNDISTURBED_MS = 250
# After this time without parts, the window begins anew, as TCP's own does.
IDLE_MS = 1_000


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
        self.size = 0
        self._parts = []

    def _expect(self, size: int) -> None:
        """Raise ``CorruptionError`` unless exactly ``size`` bytes have been received."""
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
        # The uncommitted parts, by the versions of their proposals.
        part_bytes = limits.STAGED_PART_BYTES
        self._part_bytes_min = min(limits.STAGED_PART_BYTES_MIN, part_bytes)
        self.window = Window(self._part_bytes_min, limits.STAGED_PARTS_MAX * part_bytes)
        self._committed_ms = -inf  # when a part was last committed

    def is_worthwhile(self, size: int, *, has_others: bool) -> bool:
        """Whether one entry of ``size`` bytes could delay other writes for longer than parts do."""
        return size > max(2 * limits.STAGED_PART_BYTES, 0 if has_others else self.window.size_bytes)

    def committed(
        self, version: int, now_ms: float, trip: QuorumRoundTrip, *, has_others: bool
    ) -> None:
        """Adapt the window to the commit of a proposal, given the round trip to a majority."""
        prompt_ms = PROMPT_ROUND_TRIPS * trip.min_ms + trip.fetch_ms
        prompt_ms += 0 if has_others else UNDISTURBED_MS
        self.window.acknowledge(version, now_ms, prompt_ms)
        self._committed_ms = now_ms

    def begin(self, attempt: WriteAttempt, now_ms: float) -> None:
        """Start staging the encoded write set of a finished long write."""
        if now_ms - self._committed_ms > IDLE_MS:
            self.window.shrink()
        self.attempt, self._encoded, self._offset = attempt, attempt.part.encoded, 0

    def end(self) -> None:
        self.attempt = None
        self._encoded = b""
        self._offset = 0

    def lacks_parts_of(self, attempt: WriteAttempt) -> bool:
        """Whether the attempt's write set is being staged, and a part is still to be proposed."""
        return attempt.part.encoded is self._encoded and self._offset < len(self._encoded)

    def next_part(self, *, is_distant: bool) -> StagedPart:
        """Return the next part of the write set to propose, and advance past it.

        Parts for distant servers begin small, since TCP takes seven round trips for its first MiB.
        """
        start = self._offset
        size = limits.STAGED_PART_BYTES
        if is_distant:
            size = min(max(self.window.size_bytes // 2, self._part_bytes_min), size)
        self._offset = min(start + size, len(self._encoded))
        return StagedPart(start, memoryview(self._encoded)[start : self._offset])

    def has_whole(self, encoded: bytes) -> bool:
        """Whether all parts of this very write set have been proposed."""
        return encoded is self._encoded and self._offset == len(encoded)
