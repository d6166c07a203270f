"""Schedules a server's maintenance of its files: repair, erasure and the freeing of disk space.

The state machine's thread (``server/threads.py``) reports applied entries and saved snapshots here,
and calls ``sweep`` periodically. Each kind of work is a job that runs in small steps between log
entries (``jobs.py``).
"""

from collections.abc import Callable, Collection, Sequence

from rayft.actors.base.confinement import MACHINE, confined_to
from rayft.actors.database.execution.runtime import Task
from rayft.actors.database.server.repair.erasure import Erasure
from rayft.actors.database.server.repair.jobs import JobRunner
from rayft.actors.database.server.repair.rebuilding import Rebuilder
from rayft.actors.database.server.repair.repairing import Repairer
from rayft.actors.database.server.repair.space import Space
from rayft.actors.database.server.threads import MachineThread
from rayft.actors.database.storage.snapshots import SnapshotStore
from rayft.actors.raft.messages import Entry


@confined_to(MACHINE)
class Maintenance:
    """Runs repair, erasure and the freeing of disk space."""

    def __init__(
        self,
        thread: MachineThread,
        snapshots: SnapshotStore,
        spawn: Callable[[str, Task], None],
        members: Callable[[], Collection[int]],
        connected: Callable[[], Collection[int]],
    ) -> None:
        self._thread = thread
        # A repair must not wait for the other jobs, which may need its blocks.
        self._repairing = JobRunner(thread.lane.submit, spawn)
        self._freeing = JobRunner(thread.lane.submit, spawn)
        self._rebuilder = rebuilder = Rebuilder(thread.machine)
        self._space = Space(thread, snapshots)
        self.repairer = Repairer(thread, snapshots, rebuilder, self._repairing, members, connected)
        self.erasure = Erasure(thread, snapshots, self._space, rebuilder, self._freeing)

    def sweep(self) -> None:
        """Resume the running jobs, and start an erasure or the freeing of space if one is due."""
        self._resume()
        self.repairer.sweep()
        if self._freeing.is_busy:
            return
        if self.erasure.waiting:
            self._freeing.start(self.erasure.run())
        elif self._space.is_due:
            self._freeing.start(self._space.free())

    def _resume(self) -> None:
        self._repairing.resume()
        self._freeing.resume()

    def applied(self, entries: Sequence[Entry]) -> None:
        """Take note of newly applied log entries, and resume the jobs that may wait for them."""
        if self._thread.machine.has_graph:
            self._rebuilder.applied(entries)
        self._resume()

    def saved(self, index: int) -> None:
        """Handle a finished checkpoint of the log up to ``index``."""
        self._rebuilder.trim(index)
        self._thread.lane.submit(self._resume)

    def restored(self, index: int) -> None:
        """Handle a snapshot from the leader, which has replaced the state at ``index``."""
        self._freeing.cancel()
        self.repairer.restored()
        self._rebuilder.trim(index)
