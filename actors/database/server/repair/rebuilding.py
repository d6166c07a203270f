"""Rebuilds some databases of a running server from a checkpoint and the log after it.

The checkpoint may be this server's or another one's, provided that all log entries after it are
kept. It is opened as a *side replica*, in which all other databases are suspended. The side replica
applies the entries as every replica does, so merges, resets and time-travel history need no code
here. When it has reached the server's applied index, its databases take the place of the server's.
"""

from collections import deque
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager

from rayft.actors.base import limits
from rayft.actors.base.confinement import MACHINE, confined_to
from rayft.actors.database.databases.directory import DatabaseDirectory
from rayft.actors.database.execution.database import ServerDatabase
from rayft.actors.database.server.repair.jobs import Job
from rayft.actors.database.state_machine.log_commands import Command, UsersChanged
from rayft.actors.database.state_machine.replica import Replica
from rayft.actors.database.state_machine.state_machine import StateMachine
from rayft.actors.database.storage.checkpoint import StoredGraphs
from rayft.actors.raft.messages import Entry
from rayft.graph.errors import GraphError

# The time for which the temporary replica applies log entries before it yields to other work.
STEP_SECONDS = 0.05
# The timeout for a rebuilt database to find a moment without uncommitted writes on the leader.
QUIET_SECONDS_MAX = 120.0


class SideReplica(Replica):
    """A temporary replica of the databases ``numbers``, opened from a checkpoint at ``index``.

    ``format`` is the format of the log.
    """

    def __init__(
        self, graphs: StoredGraphs, index: int, format: int, numbers: Collection[int]
    ) -> None:
        super().__init__()
        self.applied_index = index
        self.format = format
        first, *pages = (page.contents for page in graphs.checkpoint.catalog.database_pages)
        directory = DatabaseDirectory.of_pages(pages)
        others = [record.number for record in directory if record.number not in numbers]
        suspended = {*others, *graphs.checkpoint.catalog.suspended}
        self.databases.restore(directory, graphs, first["ids"], suspended)
        records = [record for record in directory if record.number not in suspended]
        self.pasts.restore(records, first.get("lost_pasts", ()))
        self.databases.suspend_without_past()
        self.restore_parts.restore(graphs)
        self.arrivals.restore(graphs)

    def _apply_command(self, command: Command, index: int, *, ours: bool = False) -> None:
        if not isinstance(command, UsersChanged):
            super()._apply_command(command, index)


@confined_to(MACHINE)
class Rebuilder:
    """Keeps the entries applied since the newest checkpoint, and rebuilds databases from them."""

    def __init__(self, machine: StateMachine) -> None:
        self._machine = machine
        self._clock = machine.executor.runtime.clock
        self._entries: deque[Entry] = deque()  # the same objects as in Raft's log
        self._pins: list[int] = []  # the log indexes after which ``keeping`` holds entries

    def applied(self, entries: Sequence[Entry]) -> None:
        self._entries.extend(entries)

    def trim(self, snapshot_index: int) -> None:
        """Drop the entries that a snapshot covers, except pinned ones within a size limit."""
        entries, last = self._entries, min([snapshot_index, *self._pins])
        bytes_max = min(limits.LOG_BYTES_MAX, self._machine.executor.memory.limit_bytes // 8)
        if last < snapshot_index and sum(len(entry.data) for entry in entries) > bytes_max:
            last = snapshot_index
        while entries and entries[0].index <= last:
            entries.popleft()

    @contextmanager
    def keeping(self, after: int) -> Iterator[None]:
        """Pin the entries after an index, whatever checkpoints are taken meanwhile."""
        self._pins.append(after)
        try:
            yield
        finally:
            self._pins.remove(after)

    def recall(self, stored: Sequence[Entry]) -> int:
        """Prepend older applied entries, and return the index before the first kept entry."""
        entries = self._entries
        first = entries[0].index if entries else self._machine.replica.applied_index + 1
        for entry in reversed(stored):
            if entry.index == first - 1:
                entries.appendleft(entry)
                first -= 1
        return first - 1

    def is_quiet(self, database: ServerDatabase) -> bool:
        """Whether a database has no uncommitted write and no running long write."""
        writer = self._machine.writer
        return database.version == database.view_version and not writer.long_writes.of(database)

    def take_over(self, side: SideReplica, numbers: Collection[int]) -> Job[set[int]]:
        """Bring the temporary replica ``side`` up to date, and swap its databases in.

        Returns the numbers of those swapped in. Raises ``GraphError`` if ``side`` cannot catch up.
        """
        replica = self._machine.replica
        deadline = self._clock() + QUIET_SECONDS_MAX
        waiting, taken = sorted(numbers), set[int]()  # a parent comes before its branches
        while waiting and self._clock() < deadline:
            if self._catch_up(side):
                for number in waiting.copy():
                    live = replica.databases.get(number)
                    rebuilt = side.databases.get(number)
                    if live is None or rebuilt is None or rebuilt.is_suspended:
                        waiting.remove(number)
                    elif self.is_quiet(live):
                        replica.databases.exchange_count += 1
                        replica.databases.take_over(live, rebuilt, side.pasts)
                        waiting.remove(number)
                        taken.add(number)
            if waiting:
                yield
        return taken

    def _catch_up(self, side: SideReplica) -> bool:
        """Apply entries for a short time; return whether both replicas are at the same index."""
        entries = self._entries
        applied = self._machine.replica.applied_index
        until = self._clock() + STEP_SECONDS
        while side.applied_index < applied and self._clock() < until:
            if not entries or entries[0].index > side.applied_index + 1:
                raise GraphError("too many writes arrived during the rebuild")
            side.apply(entries[side.applied_index + 1 - entries[0].index])
        return side.applied_index == applied
