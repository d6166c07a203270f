"""Frees disk space immediately, when the disk is nearly full or deleted data is being erased.

Normally a server keeps some log entries that its checkpoint covers, and empties a file only when
half of it is dead. Here a checkpoint cuts the whole log, and further ones move the live blocks out
of the files. They may use the *reserve*: the space that is left when other writes are refused.
"""

import gc
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import partial

from rayft.actors.base.confinement import MACHINE, confined_to
from rayft.actors.database.server.repair.jobs import Job, JobRunner
from rayft.actors.database.server.threads import MachineThread
from rayft.actors.database.storage.holes import clean_files, punch
from rayft.actors.database.storage.snapshots import SnapshotStore
from rayft.graph.errors import GraphError

# On a full disk, a file is rewritten if more than this fraction of it consists of unused blocks.
DEAD_FRACTION = 0.05
# The pause between two rounds of freeing space on a full disk, so that deletions can accumulate.
PAUSE_SECONDS = 1.0
# The timeout for a checkpoint to begin. None may be possible without a leader, or during a restore.
BEGIN_SECONDS_MAX = 60.0
# Copying a file with fewer live bytes than this is faster than punching holes in it.
PUNCHED_BYTES_MIN = 2**20
# The time that transactions and readers get to release renumbered files, before those are copied.
RELEASE_SECONDS = 5.0
# The maximum wait for a running digest, which keeps old files in use. ``RELEASE_SECONDS`` follows.
DIGEST_SECONDS_MAX = 120.0


@confined_to(MACHINE)
class Space:
    """Frees one server's disk space. Jobs raise ``GraphError``."""

    def __init__(self, thread: MachineThread, snapshots: SnapshotStore) -> None:
        self._thread = thread
        self._machine = thread.machine
        self._snapshots = snapshots
        self._blocks = snapshots.blocks
        self._clock = thread.machine.executor.runtime.clock
        self._due_at = 0.0
        self._dropped_count = 0
        self._freed_at = -1  # the count of checkpoints at the end of the last round

    @property
    def is_due(self) -> bool:
        """Whether the disk is nearly full, and something may have been deleted."""
        replica = self._machine.replica
        if not (self._machine.room.disk_trouble and replica.may_be_saved):
            self._freed_at = -1
            return False
        has_news = self._thread.saved_count != self._freed_at
        if self._machine.has_graph:
            has_news |= bool(replica.databases.unsaved or replica.pasts.version_store.changes)
        else:
            # A witness does not decode writes, so any new entry may have been a deletion.
            has_news |= replica.applied_index > self._thread.snapshot_index
        return has_news and self._thread.takes_snapshots and self._clock() >= self._due_at

    def free(self) -> Job[None]:
        """Run one round of freeing: take a checkpoint, and rewrite the files with dead blocks."""
        live_bytes = 0  # the size of the live blocks when the files to empty were chosen
        with suppress(GraphError), self.using_reserve():
            yield from self.checkpoint()
            live_bytes = self._blocks.base.size
            yield from self.empty_files(DEAD_FRACTION)
        self.close_old_files()
        # If the live data has shrunk, more was deleted during this round, so another one is due.
        self._freed_at = -1 if self._blocks.base.size < live_bytes else self._thread.saved_count
        self._due_at = self._clock() + PAUSE_SECONDS

    def close_old_files(self) -> None:
        """Run the garbage collector if a removed file is still open, and so still uses space."""
        if self._blocks.has_old_files_open():
            self._machine.executor.memory.release()

    @contextmanager
    def using_reserve(self) -> Iterator[None]:
        """Let the checkpoints within the block use the disk space that other writes may not."""
        self._blocks.frees_space = True
        if (dropped := self._machine.replica.databases.dropped_count) != self._dropped_count:
            self._dropped_count = dropped
            self._snapshots.forget_lack()
        try:
            yield
        finally:
            self._blocks.frees_space, self._blocks.to_empty = False, frozenset()
            self._blocks.to_renumber = frozenset()

    def checkpoint(self) -> Job[None]:
        """Take a checkpoint of the current or a later state, and wait until it is written."""
        thread = self._thread
        while thread.saving:
            yield
        count = thread.saved_count
        deadline = self._clock() + BEGIN_SECONDS_MAX
        while thread.saved_count == count:
            if not thread.saving:
                if not self._snapshots.has_room():
                    raise GraphError("the server's disk has no room for a checkpoint")
                if self._clock() > deadline:
                    raise GraphError("the server cannot take a checkpoint now")
                thread.save_again()
            yield

    def punch_files(self, runner: JobRunner) -> Job[set[int]]:
        """Punch holes over unused blocks where possible; return the files that now have none.

        Running transactions may still read blocks that are dead in the newest checkpoint. So a
        checkpoint first gives the files new numbers, and the holes are punched once the users of
        the old ones have let go of them.
        """
        blocks = self._blocks
        disk = self._snapshots.disk
        used = blocks.base.manifest.used
        large = frozenset(number for number, size in used.items() if size >= PUNCHED_BYTES_MIN)
        if not large or not self._machine.has_graph:  # a witness writes no checkpoints
            return set()
        clean = yield from runner.in_thread(partial(clean_files, disk, blocks.base))
        if large <= clean:
            return clean
        blocks.to_renumber = large - clean
        yield from self.checkpoint()
        blocks.to_renumber = frozenset()
        files = {n: f for n, f in blocks.base.files.items() if f.unreachable and n not in used}
        deadline = self._clock() + DIGEST_SECONDS_MAX
        while files and self._machine.watch.is_busy and self._clock() < deadline:
            yield
        deadline = self._clock() + RELEASE_SECONDS
        collected_at = self._clock()
        while self._clock() < deadline and any(disk.is_shared(f.path) for f in files.values()):
            if self._clock() >= collected_at:
                # Collect even when embedded in a user's program: old states have reference cycles.
                gc.collect()
                collected_at = self._clock() + PAUSE_SECONDS
            yield
        punched = yield from runner.in_thread(lambda: {n for n in files if punch(disk, files[n])})
        return clean | punched

    def empty_files(self, dead_fraction: float, kept: Iterable[int] = ()) -> Job[frozenset[int]]:
        """Empty the files whose dead fraction exceeds ``dead_fraction``.

        Returns the files that could not be emptied for lack of disk space.
        """
        blocks = self._blocks
        manifest = self._blocks.base.manifest
        sizes = manifest.lengths.items()
        left = frozenset(n for n, size in sizes if size - manifest.used[n] > dead_fraction * size)
        left = left.difference(kept)
        # Each checkpoint moves live blocks out of these files. Stop when one makes no progress.
        while left and left != blocks.to_empty:
            blocks.to_empty = left
            yield from self.checkpoint()
            left = left.intersection(blocks.base.files)
        return left
