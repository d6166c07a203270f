"""Executes ERASE DELETED DATA on one server: removes deleted values from its files for good.

A deleted value can survive in three places: as garbage in live blocks (in a heap, beneath a patch,
in an index), in the dead blocks of files, and in the log. So each graph is purged, which rewrites
the blocks that contain garbage. Then the dead blocks are punched out of their files, or those files
are emptied, and the log is truncated. Each part of the state reports whether it may still hold
deleted values (``execution/state_parts.py``).

A *holder* is something that may still hold deleted data afterwards, and is reported with a remedy.
A ``Job`` is a generator that yields whenever it waits, so that the state machine's thread can do
other work.
"""

from collections.abc import Callable
from contextlib import closing, suppress
from functools import partial
from itertools import takewhile
from typing import NamedTuple

from rayft.actors.base import limits
from rayft.actors.base.errors import DirectoryRefused, NoDiskRoom
from rayft.actors.database.databases.directory import DatabaseRecord
from rayft.actors.database.execution.database import ServerDatabase, open_graph
from rayft.actors.database.execution.failures import no_room
from rayft.actors.database.execution.state_parts import PARTS, Holder
from rayft.actors.database.rpc.requests import KEPT_FOR_ARCHIVE, EraseDeletedData
from rayft.actors.database.server.repair.jobs import Job, JobRunner
from rayft.actors.database.server.repair.rebuilding import Rebuilder, SideReplica
from rayft.actors.database.server.repair.space import Space
from rayft.actors.database.server.threads import MachineThread
from rayft.actors.database.state_machine.log_archiving import NOTE_SECONDS
from rayft.actors.database.storage import spares
from rayft.actors.database.storage.block_files import file_name
from rayft.actors.database.storage.checkpoint import StoredGraphs
from rayft.actors.database.storage.disk import Disk
from rayft.actors.database.storage.disk_probe import PROBE
from rayft.actors.database.storage.purged_graphs import PurgedGraphs
from rayft.actors.database.storage.roots import opened
from rayft.actors.database.storage.snapshots import SnapshotStore
from rayft.actors.database.storage.wal_format import SPARE
from rayft.graph.branches.root_sharing import unfilled_index
from rayft.graph.errors import CorruptionError, GraphError
from rayft.graph.storage.store import Root

# A round rewrites at most ``ROUND_DATABASES``, and starts no further one after ``ROUND_BYTES``.
ROUND_DATABASES = 256
ROUND_BYTES = 128 * 2**20
# The timeout for catching up with the leader, and for others to release this server's old files.
PATIENCE_SECONDS = limits.SNAPSHOT_LEASE_SECONDS + 10.0
ARCHIVE_SECONDS = 3 * NOTE_SECONDS
_PAUSE_SECONDS = 1.0
WAITING_MAX = 4
_SCRATCH = "rewriting"
_LOG = "raft"
# The prefixes of folders in which old files were set aside.
_ASIDE = "diverged-", "before-recovery-"

_Holder = list[str]  # something that may still hold deleted data: [kind, name, remedy]


class _ErasureRequest(NamedTuple):
    """A request for an erasure that has not been answered yet."""

    database: int | None  # the number of the database to rewrite; None for all
    request: EraseDeletedData
    done: Callable[[int, list[_Holder]], None]


class Erasure:
    """Erases what was deleted from one server's files, in the state machine's thread."""

    def __init__(
        self,
        thread: MachineThread,
        snapshots: SnapshotStore,
        space: Space,
        rebuilder: Rebuilder,
        runner: JobRunner,
    ) -> None:
        self._thread = thread
        self._replica = thread.machine.replica
        self._snapshots = snapshots
        self._disk = snapshots.disk
        self._space = space
        self._rebuilder = rebuilder
        self._runner = runner
        self._clock = thread.machine.executor.runtime.clock
        self._server = str(thread.machine.host.server_id)
        self.waiting: list[_ErasureRequest] = []
        _clear_scratch(self._disk)

    def request(
        self,
        database: int | None,
        request: EraseDeletedData,
        done: Callable[[int, list[_Holder]], None],
    ) -> None:
        """Queue an erasure.

        ``done`` receives the log index of a clean checkpoint, and a list of the places that may
        still hold deleted data.
        """
        if len(self.waiting) >= WAITING_MAX:
            raise no_room("Other erasures are under way. Wait for them to end.")
        self.waiting.append(_ErasureRequest(database, request, done))

    def run(self) -> Job[None]:
        """Execute the oldest request. It stays in the queue if this job is cancelled."""
        wanted = self.waiting[0]
        holders = list[_Holder]()
        try:
            with self._space.using_reserve():
                yield from self._erase(wanted, holders)
        except (GraphError, NoDiskRoom, DirectoryRefused) as error:
            holders.append(["server", self._server, f"It has not finished: {error}. Try again."])
            self._snapshots.remove_unused_blocks()
        for name in _names(self._disk, ""):
            if name.startswith(_ASIDE):
                remedy = f"Delete the folder {name} in its data directory, which has old files."
                holders.append(["server", self._server, remedy])
        self._space.close_old_files()
        self.waiting.pop(0).done(self._thread.snapshot_index, holders)

    def _erase(self, wanted: _ErasureRequest, holders: list[_Holder]) -> Job[None]:
        """Perform one erasure, and append to ``holders`` whatever may still have deleted data.

        The steps are: catch up with the log; purge the graphs in rounds; clear the dead blocks of
        the files; and wait until the old log segments and files are gone.
        """
        deadline = self._clock() + PATIENCE_SECONDS
        if not self._thread.takes_snapshots:
            raise GraphError(
                "the server keeps its whole log, since log_size_snapshot_threshold is -1"
            )
        while self._replica.applied_index < wanted.request.after:
            if self._clock() > deadline:
                raise GraphError("the server is behind the leader")
            yield
        segments = set(_names(self._disk, _LOG)) - {SPARE, PROBE}
        yield from self._space.checkpoint()
        # The old ``segments`` end by this index, so a log archive must fetch the entries up to it.
        last = self._replica.applied_index
        if self._thread.machine.has_graph:
            numbers = [one.number for one in self._requested_databases(wanted) if not one.is_branch]
            # The branches that exist once the last graph has been purged.
            branches = set[str]()
            while numbers:
                with closing(PurgedGraphs(self._snapshots)) as purged:
                    some = numbers[:ROUND_DATABASES]
                    # ``_rewrite`` returns how many of them it has handled.
                    del numbers[: (yield from self._rewrite(purged, some, holders))]
                    branches = {
                        one.name for one in self._requested_databases(wanted) if one.is_branch
                    }
                    yield from self._space.checkpoint()
                del purged  # this reference keeps the old files open
            remedy = (
                "The branch still shares old data with its parent. Drop it, or reset or merge it."
            )
            holders += [["branch", name, remedy] for name in sorted(branches)]
        clean = yield from self._space.punch_files(self._runner)
        names = _names(self._disk, self._snapshots.directory)
        files = {name for name in names if not name.endswith(spares.SUFFIX)}
        if (yield from self._space.empty_files(0.0, clean)):
            raise GraphError("a data file is damaged, or the disk is too full to rewrite it")
        if (yield from self._await_archive(last, wanted.request.awaits_archive)):
            yield from self._await_removal(segments, files)
        else:
            holders.append(["server", self._server, KEPT_FOR_ARCHIVE])

    def _await_archive(self, index: int, may_wait: bool) -> Job[bool]:
        """Wait for a running archiver to fetch the log up to ``index``.

        Returns whether the archive no longer needs those entries.
        """
        archiving = self._thread.machine.archiving
        deadline = self._clock() + ARCHIVE_SECONDS
        while archiving.lost < archiving.awaited_index < index:
            if not may_wait or archiving.has_stopped or self._clock() > deadline:
                return False
            yield
        return True

    def _requested_databases(self, wanted: _ErasureRequest) -> list[DatabaseRecord]:
        """The databases and branches that a request is about."""
        held = (one.record for one in self._replica.databases)
        return [one for one in held if wanted.database in (None, one.number, one.parent)]

    def _rewrite(
        self, purged: PurgedGraphs, numbers: list[int], holders: list[_Holder]
    ) -> Job[int]:
        """Purge as many of the databases ``numbers`` as fit in one round; return how many."""
        graphs = StoredGraphs(purged.base)
        format = self._replica.format
        side = SideReplica(graphs, purged.index, format, set(numbers))
        used = {database.record.number for database in self._replica.databases.open}
        with self._rebuilder.keeping(purged.index):
            found = yield from self._runner.in_thread(partial(_purge, purged, side, numbers, used))
            numbers = list(found)
            taken = yield from self._rebuilder.take_over(side, numbers)
        for database in filter(None, map(self._replica.databases.get, numbers)):
            name = database.name
            number = database.record.number
            if number not in taken:
                remedy = f"It is damaged or too busy on server {self._server}. Try again."
                holders.append(["database", name, remedy])
            holders += _remaining_holders(found[number], database)
        return len(numbers)

    def _await_removal(self, segments: set[str], files: set[str]) -> Job[None]:
        """Take checkpoints until the log ``segments`` and the unused ``files`` are removed."""
        disk = self._disk
        snapshots = self._snapshots
        deadline = self._clock() + PATIENCE_SECONDS
        while True:
            until = self._clock() + _PAUSE_SECONDS
            while self._clock() < until:
                used = {snapshots.newest(), *map(file_name, snapshots.blocks.base.files)}
                has_log = not segments.isdisjoint(_names(disk, _LOG))
                if not has_log and (files - used).isdisjoint(_names(disk, snapshots.directory)):
                    return
                yield
            if self._clock() > deadline:
                raise GraphError("another server or an archive still needs this server's old files")
            if snapshots.lent() in (None, self._thread.snapshot_index):
                yield from self._space.checkpoint()


def _remaining_holders(holders: list[Holder], database: ServerDatabase) -> list[_Holder]:
    """Return the ``holders`` that still contain deleted values in the current state."""
    if holders:
        with suppress(CorruptionError):
            later = database.state(opened(database.committed() or Root.empty(), unfilled_index))
            holders = [holder for holder in holders if holder.remains(later)]
    return [[holder.kind, holder.name, holder.remedy] for holder in holders]


def _purge(
    purged: PurgedGraphs, side: SideReplica, numbers: list[int], used: set[int]
) -> dict[int, list[Holder]]:
    """Purge deleted values from the databases ``numbers``, until ``ROUND_BYTES`` are written.

    Returns, for each database handled, the places that may still hold deleted values.

    A history is purged only if it has one period, as after ERASE PAST, because several periods
    share their blocks. The ``used`` databases are opened here, because opening them in the state
    machine's thread would block writes.
    """
    holders = dict[int, list[Holder]]()
    tops = dict[int, bytes]()
    with closing(purged.series):
        for number in takewhile(lambda _: purged.series.size < ROUND_BYTES, numbers):
            database, past = side.databases.get(number), side.pasts.get(number)
            holders[number] = []
            if database is None:
                continue
            try:
                graphs = {number: (graph := database.committed())}
                root = opened(graph or open_graph(database.record, None), unfilled_index)
                state = database.state(root)
                holders[number] = [one for part in PARTS for one in part.holders(state)]
                if past is not None and len(past.periods) == 1:
                    # ``~number`` is the key of the database's past.
                    graphs[~number] = past.roots_of(past.periods[0])[0]
                tops.update({n: purged.purge(one) for n, one in graphs.items() if one is not None})
            except CorruptionError:
                side.databases.suspend(database)
        clean = purged.finish(tops)
    for number, graph in clean.items():
        if (past := side.pasts.get(~number)) is not None:
            past.exchange_root(past.periods[0], graph)
        elif (database := side.databases.get(number)) and not database.is_suspended:
            database.replace_graph(graph)
            if number in used:
                _ = database.head  # reading it opens the graph
    return holders


def _names(disk: Disk, folder: str) -> list[str]:
    with suppress(FileNotFoundError):
        return disk.names(folder)
    return []


def _clear_scratch(disk: Disk) -> None:
    """Remove what an interrupted erasure of release 0.5.0 has left."""
    for name in _names(disk, _SCRATCH):
        disk.remove(f"{_SCRATCH}/{name}")
