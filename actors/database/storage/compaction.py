"""Decides when a snapshot is due, and which of the entries that it covers stay in the log.

The owner reports each batch of entries to ``applied``, and asks ``due``. Around a snapshot it calls
``begin`` and ``at``, and then ``keep_from`` says where to cut the log. A *checkpoint* is a snapshot
that writes only what has changed.

When a snapshot is due:

* After ``threshold`` entries, or after ``limits.LOG_REPLAYED_BYTES`` of them. Each server takes its
  first one early, by a fraction of the threshold that depends on its id, so that a majority is
  undisturbed while one server writes.
* A checkpoint is due sooner: when the log since the last one would take ``REPLAY_SECONDS`` to
  replay. The estimate is the processor time of the original writes, because their wall time
  includes waits that a replay does not have. Slow checkpoints are taken less often, so that they
  cost at most a tenth of the writes' time. When writes have ended, or the server is stopping, a
  much shorter log is enough.
* A few expensive entries can also reach ``REPLAY_SECONDS``, but the leader spends most of that time
  finding what to write, which a replay skips. So within a *burst* of uninterrupted writes, each
  checkpoint after the first waits for ``BURST_ENTRIES`` entries, or ``BURST_SECONDS`` of work.
* A bulk load takes five times the bytes of its log in the heap, until a checkpoint has stored them.
  So one is also due when the log's large entries reach 1/``BULK_DIVISOR`` of the last checkpoint's
  size, and at least ``BULK_BYTES_MIN``. Small writes do not count for this: they are scattered, so
  a checkpoint writes far more than their bytes.
* A witness copies its snapshots from the leader. So that this takes no more of the network than the
  log does, it also waits until the log is as large as the last snapshot, within
  ``limits.WITNESS_LOG_BYTES_MAX``.

Which of the covered entries stay in the log:

* A tenth of the threshold, at most ``limits.LOG_KEPT_BYTES_MAX``, so that a follower that is a
  little behind gets the entries that it lacks and not the whole graph.
* Those after a snapshot that is being sent to a follower, at most ``limits.LOG_BYTES_MAX``. Without
  them it would be sent one snapshot after another for ever.
* Those that the log archive lacks, up to ``limits.LOG_UNARCHIVED_BYTES_MAX``. An archive is well
  ahead of its position in the log, so beyond that the newest of them stay. Once it needs older
  ones, all are dropped, and nothing more is kept for the archive until it has advanced.
"""

from collections import deque
from collections.abc import Sequence

from rayft.actors.base import limits
from rayft.actors.raft.log import ENTRY_OVERHEAD_BYTES
from rayft.actors.raft.messages import Entry

# The number of entries kept for lagging followers is the threshold divided by this.
KEPT_DIVISOR = 10
# Servers stagger their first snapshots in ``PHASES`` steps of threshold / ``PHASE_PARTS`` entries.
PHASES = 4
PHASE_PARTS = 8
# A checkpoint is due when the writes' processor time reaches ``COST_TIMES`` times the last
# checkpoint's duration (without pauses), clamped to these two bounds.
REPLAY_SECONDS = 2.0
REPLAY_SECONDS_MAX = 30.0
COST_TIMES = 10
BURST_ENTRIES = 100
BURST_SECONDS = 15.0
BULK_DIVISOR = 32
BULK_BYTES_MIN = 8 * 2**20
BULK_ENTRY_BYTES_MIN = 2**16
# A running checkpoint stops pausing once a bulk load has added a quarter of the bytes that make the
# next checkpoint due.
OUTRUN_DIVISOR = 4
# After ``IDLE_SECONDS`` without an entry, a checkpoint is due if the writes since the last one
# exceed ``LEFT_SECONDS`` of processor time or ``LEFT_BYTES`` of log.
IDLE_SECONDS = 2.0
LEFT_SECONDS = 0.25
LEFT_BYTES = 2**20


class Compaction:
    """Decides when to take a snapshot, and what to keep of the log. One thread owns it.

    Args:
        threshold: entries between two snapshots; negative: never.
        snapshot_index: last entry of the newest snapshot.
        server_id: used to stagger the snapshots of different servers.
        snapshot_bytes: size of the newest snapshot.
        copies: whether snapshots come from another server.
        covered: the index and size of each entry up to the snapshot that is still on disk.
    """

    def __init__(
        self,
        threshold: int,
        snapshot_index: int,
        server_id: int = 0,
        snapshot_bytes: int = 0,
        *,
        copies: bool = False,
        covered: Sequence[tuple[int, int]] = (),
    ) -> None:
        self._copies_snapshots = copies
        self._threshold = threshold
        self.snapshot_index = snapshot_index
        self._applied_index = snapshot_index  # last entry seen
        # After a restart, Raft sends followers no entry before this index, even if it is on disk.
        self._first_sendable = snapshot_index + 1
        # The number of entries after which the next snapshot is due. The first one comes early.
        self._due = threshold - threshold * (server_id % PHASES) // PHASE_PARTS
        self._log_bytes = 0  # the log bytes applied since the last snapshot began
        self._loaded_bytes = 0  # the part of those bytes that is in large entries
        self._snapshot_bytes = snapshot_bytes
        # (last index, bytes) of each batch of applied entries that may still be in the log.
        self._runs: deque[tuple[int, int]] = deque(covered)
        # The memory limits for the log since the last snapshot, and for the older entries kept.
        self.bytes_max = self.kept_bytes_max = limits.LOG_BYTES_MAX
        self.incremental = False  # whether snapshots are this server's own checkpoints
        self.work_seconds = 0.0  # processor time of the writes since the last snapshot began
        # Whether writes have continued without a pause since their cost last triggered a
        # checkpoint.
        self.is_in_burst = False
        self.cost_seconds = 0.0  # the duration of the last checkpoint, without its pauses
        self.unarchived = 0  # the entries after this index were dropped before they were archived
        # The entries before this index have exceeded the limit for an archive.
        self._first_archivable = 0

    @property
    def is_enabled(self) -> bool:
        return self._threshold >= 0

    def applied(self, entries: Sequence[Entry]) -> None:
        """Count entries that were applied towards the next snapshot."""
        if self._threshold < 0 or not entries:
            return
        sizes = [len(entry.data) for entry in entries]
        if (size := sum(sizes)) >= BULK_ENTRY_BYTES_MIN:
            self._loaded_bytes += sum(one for one in sizes if one >= BULK_ENTRY_BYTES_MIN)
        self._applied_index = entries[-1].index
        self._log_bytes += size
        self._runs.append((self._applied_index, size))

    @property
    def due(self) -> bool:
        """Whether a snapshot should be taken now."""
        if self._threshold < 0:
            return False
        entries = self._applied_index - self.snapshot_index
        if self._copies_snapshots:
            size = self._log_bytes + entries * ENTRY_OVERHEAD_BYTES
            is_long = entries >= self._due or size >= limits.LOG_REPLAYED_BYTES
            return is_long and size >= min(self._snapshot_bytes, limits.WITNESS_LOG_BYTES_MAX)
        if self.incremental:
            seconds = min(max(REPLAY_SECONDS, COST_TIMES * self.cost_seconds), REPLAY_SECONDS_MAX)
            if self.is_in_burst and entries < BURST_ENTRIES:
                seconds = max(seconds, BURST_SECONDS)
            if entries and (self.work_seconds >= seconds or self._loaded_bytes >= self._bulk_bytes):
                return True
        return entries >= self._due or self._log_bytes >= min(
            limits.LOG_REPLAYED_BYTES, limits.LOG_BYTES_MAX, self.bytes_max
        )

    @property
    def _bulk_bytes(self) -> int:
        part = max(self._snapshot_bytes // BULK_DIVISOR, BULK_BYTES_MIN)
        return min(part, limits.LOG_REPLAYED_BYTES)

    @property
    def is_outrun(self) -> bool:
        """Whether a bulk load is so fast that the running checkpoint must not be throttled."""
        return self.incremental and OUTRUN_DIVISOR * self._loaded_bytes >= self._bulk_bytes

    @property
    def is_overdue(self) -> bool:
        """Whether the log has become too large for a snapshot to be put off."""
        overhead = (self._applied_index - self.snapshot_index) * ENTRY_OVERHEAD_BYTES
        return self._log_bytes + overhead >= limits.LOG_REPLAYED_BYTES

    @property
    def leaves_much(self) -> bool:
        """Whether a restart would replay enough log to justify a snapshot once writes end."""
        return self.incremental and (
            self.work_seconds > LEFT_SECONDS or self._log_bytes > LEFT_BYTES
        )

    @property
    def halfway(self) -> int:
        """The index halfway between the newest snapshot and the last applied entry."""
        return (self.snapshot_index + self._applied_index) // 2

    def lacks(self, index: int) -> bool:
        """Whether no snapshot covers the log up to ``index``."""
        return self.snapshot_index < index

    def begin(self) -> None:
        """Reset the counts, because a snapshot is being written."""
        self.is_in_burst |= self.work_seconds >= REPLAY_SECONDS
        self._log_bytes = 0
        self._loaded_bytes = 0
        self.work_seconds = 0.0
        self._due = self._threshold

    def at(self, index: int, size: int = 0) -> None:
        """Record a snapshot of ``index`` that was saved, or came from the leader."""
        self._snapshot_bytes = size
        self.snapshot_index = max(self.snapshot_index, index)
        if index > self._applied_index:
            self._applied_index = index
            self._log_bytes = 0
            self._loaded_bytes = 0
            self.work_seconds = 0.0
            self._runs.clear()

    def keep_from(
        self,
        index: int,
        sending: int | None,
        archived: int = 0,
        *,
        frees_space: bool = False,
        fetched: int = 0,
    ) -> int:
        """The index of the first log entry to keep, once there is a snapshot at ``index``.

        ``sending`` is the index of an older snapshot that a follower is being sent, if any;
        ``archived`` the last entry that an archive of the log has, if there is one, and
        ``fetched`` a later entry that it may have reached. A snapshot that ``frees_space`` keeps
        nothing for followers that lag.
        """
        if self._threshold < 0:
            return 1
        kept_count = 0 if frees_space else max(self._threshold // KEPT_DIVISOR, 1)
        kept_bytes = min(limits.LOG_KEPT_BYTES_MAX, self.kept_bytes_max)
        first_kept = max(
            index + 1 - kept_count, self._first_within(kept_bytes), self._first_sendable
        )
        # Also keep what follows the snapshot that a follower is being sent, up to a limit.
        if sending is not None:
            sent_bytes = min(
                limits.LOG_BYTES_MAX, max(2 * self.bytes_max, limits.LOG_KEPT_BYTES_MAX)
            )
            first_kept = min(first_kept, max(sending + 1, self._first_within(sent_bytes)))
        # Also keep what the archive lacks. If that is too much, note the gap instead.
        if archived and archived != self.unarchived:
            first_archivable = max(
                self._first_archivable, self._first_within(limits.LOG_UNARCHIVED_BYTES_MAX)
            )
            self._first_archivable = first_archivable
            if max(archived, fetched) + 1 < min(first_kept, first_archivable):
                self.unarchived = archived
            else:
                first_kept = min(first_kept, max(archived + 1, first_archivable))
        first_kept = max(1, min(first_kept, index + 1))
        while self._runs and self._runs[0][0] < first_kept:
            self._runs.popleft()
        return first_kept

    def _first_within(self, size_max: int) -> int:
        """The first index from which the log, as far as it is tracked, fits in ``size_max``."""
        size = 0
        for last_index, batch_bytes in reversed(self._runs):
            size += batch_bytes
            if size > size_max:
                return last_index + 1
        return 0
