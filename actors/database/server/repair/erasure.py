"""One server's part of ERASE DELETED DATA.

A deleted value can stay in three places. Live blocks have it as garbage: in a heap, beneath a
patch, in an index. Files have dead blocks, and the log has the write. So each graph is written anew
from its contents, by way of an image, which knows nothing of how the graph was stored. Then the
files with dead blocks are emptied, and the log is cut. What may still hold values is reported, as
each part of the state says (``execution/state_parts.py``).
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from rayft.actors.base import limits
from rayft.actors.base.errors import DirectoryRefused, NoDiskRoom
from rayft.actors.database.databases.directory import DatabaseRecord
from rayft.actors.database.execution.database import Database, open_graph
from rayft.actors.database.execution.failures import no_room
from rayft.actors.database.execution.state_parts import PARTS, Holder
from rayft.actors.database.rpc.requests import KEPT_FOR_ARCHIVE, EraseDeletedData
from rayft.actors.database.server.repair.jobs import Job, Runner
from rayft.actors.database.server.repair.rebuilding import Rebuilder, SideReplica
from rayft.actors.database.server.repair.space import Space
from rayft.actors.database.server.threads import MachineThread
from rayft.actors.database.state_machine.log_archiving import NOTE_SECONDS
from rayft.actors.database.storage import spares
from rayft.actors.database.storage.block_files import file_name
from rayft.actors.database.storage.checkpoint import StoredGraphs
from rayft.actors.database.storage.disk import Disk
from rayft.actors.database.storage.roots import Roots, StoredRoot, opened
from rayft.actors.database.storage.snapshots import FORMATS, SnapshotMeta, SnapshotStore
from rayft.actors.database.storage.wal_format import SPARE
from rayft.graph.branches.sharing import unfilled_index
from rayft.graph.errors import CorruptionError, GraphError
from rayft.graph.storage.snapshot import read_snapshot, write_snapshot
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored.roots import adopt

__all__ = ["Erasure"]

# Graphs move from memory to the scratch folder whenever they have grown by so much.
GROWN_BYTES = 32 * 2**20
# One round rewrites so many databases, and begins no further one after so many bytes.
ROUND_DATABASES, ROUND_BYTES = 256, 128 * 2**20
# So long a server waits to catch up, and for others to be done with its old files.
PATIENCE_SECONDS = limits.SNAPSHOT_LEASE_SECONDS + 10.0
ARCHIVE_SECONDS = 3 * NOTE_SECONDS
_PAUSE_SECONDS = 1.0
WAITING_MAX = 4
_SCRATCH, _LOG = "rewriting", "raft"
_ASIDE = "diverged-", "before-recovery-"

_Holder = list[str]  # its kind, its name, and the remedy


class _Wanted(NamedTuple):
    database: int | None  # the only one to rewrite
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
        runner: Runner,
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
        self.waiting: list[_Wanted] = []
        _clear_scratch(self._disk)

    def request(
        self,
        database: int | None,
        request: EraseDeletedData,
        done: Callable[[int, list[_Holder]], None],
    ) -> None:
        """Queue an erasure. ``done`` gets the index of a clean checkpoint, and the holders."""
        if len(self.waiting) >= WAITING_MAX:
            raise no_room("Other erasures are under way. Wait for them to end.")
        self.waiting.append(_Wanted(database, request, done))

    def run(self) -> Job[None]:
        """Execute the oldest request. It stays in the queue if this job is cancelled."""
        wanted, holders = self.waiting[0], list[_Holder]()
        try:
            with self._space.using_reserve():
                yield from self._erase(wanted, holders)
        except (GraphError, NoDiskRoom, DirectoryRefused) as error:
            holders.append(["server", self._server, f"It has not finished: {error}. Try again."])
        for name in _names(self._disk, ""):
            if name.startswith(_ASIDE):
                remedy = f"Delete the folder {name} in its data directory, which has old files."
                holders.append(["server", self._server, remedy])
        self._space.close_old_files()
        self.waiting.pop(0).done(self._thread.snapshot_index, holders)

    def _erase(self, wanted: _Wanted, holders: list[_Holder]) -> Job[None]:
        deadline = self._clock() + PATIENCE_SECONDS
        if not self._thread.takes_snapshots:
            raise GraphError("it keeps its whole log, since log_size_snapshot_threshold is -1")
        while self._replica.applied_index < wanted.request.after:
            if self._clock() > deadline:
                raise GraphError("it is behind the leader")
            yield
        segments = set(_names(self._disk, _LOG)) - {SPARE}
        yield from self._space.checkpoint()
        last = self._replica.applied_index  # in those segments
        if self._thread.machine.has_graph:
            numbers = [one.number for one in self._chosen(wanted) if not one.is_branch]
            branches = set[str]()  # those that exist when the last graph is clean
            while numbers:
                del numbers[: (yield from self._rewrite(numbers[:ROUND_DATABASES], holders))]
                branches = {one.name for one in self._chosen(wanted) if one.is_branch}
                yield from self._space.checkpoint()
            remedy = "It has the blocks that its parent had. Drop it, or reset or merge it."
            holders += [["branch", name, remedy] for name in sorted(branches)]
            while not self._thread.remove_saved_indexes(set()):
                yield
        names = _names(self._disk, self._snapshots.directory)
        files = {name for name in names if not name.endswith(spares.SUFFIX)}
        if (yield from self._space.empty_files(0.0)):
            raise GraphError("a file is damaged, or its disk has no room to rewrite it")
        if (yield from self._await_archive(last, wanted.request.awaits_archive)):
            yield from self._await_removal(segments, files)
        else:
            holders.append(["server", self._server, KEPT_FOR_ARCHIVE])

    def _await_archive(self, index: int, may_wait: bool) -> Job[bool]:
        """Wait while a running archive lacks entries up to ``index``; return whether none does."""
        archiving, deadline = self._thread.machine.archiving, self._clock() + ARCHIVE_SECONDS
        while archiving.lost < archiving.awaited_index < index:
            if not may_wait or archiving.has_stopped or self._clock() > deadline:
                return False
            yield
        return True

    def _chosen(self, wanted: _Wanted) -> list[DatabaseRecord]:
        records = self._replica.databases.directory
        held = filter(records.holds, records)
        return [one for one in held if wanted.database in (None, one.number, one.parent)]

    def _rewrite(self, numbers: list[int], holders: list[_Holder]) -> Job[int]:
        """Replace the graphs of the first of these databases by new ones; return of how many."""
        (index, base), format = self._snapshots.base(), self._replica.format
        side = SideReplica(StoredGraphs(base), index, format, set(numbers))
        scratch = _Scratch(self._disk, format)
        with self._rebuilder.keeping(index):
            numbers = yield from self._runner.in_thread(partial(scratch.rewrite, side, numbers))
            taken = yield from self._rebuilder.take_over(side, numbers)
        while not self._thread.remove_saved_indexes(taken):
            yield
        for database in filter(None, map(self._replica.databases.get, numbers)):
            name, number = database.name, database.record.number
            if number not in taken:
                remedy = f"It is damaged or too busy on server {self._server}. Try again."
                holders.append(["database", name, remedy])
            holders += _remaining(scratch.holders.get(number, []), database)
        return len(numbers)

    def _await_removal(self, segments: set[str], files: set[str]) -> Job[None]:
        """Take checkpoints until these files of the log, and the unused other ones, are gone."""
        disk, snapshots, deadline = self._disk, self._snapshots, self._clock() + PATIENCE_SECONDS
        while True:
            until = self._clock() + _PAUSE_SECONDS
            while self._clock() < until:
                used = {snapshots.newest(), *map(file_name, snapshots.blocks.base.files)}
                has_log = not segments.isdisjoint(_names(disk, _LOG))
                if not has_log and (files - used).isdisjoint(_names(disk, snapshots.directory)):
                    return
                yield
            if self._clock() > deadline:
                raise GraphError("another server or an archive still needs its old files")
            if snapshots.lent() in (None, self._thread.snapshot_index):
                yield from self._space.checkpoint()


def _remaining(holders: list[Holder], database: Database) -> list[_Holder]:
    """Those of a database's holders that have not let go of their values meanwhile."""
    if holders:
        with suppress(CorruptionError):
            later = database.state(opened(database.committed() or Root.empty(), unfilled_index))
            holders = [holder for holder in holders if holder.remains(later)]
    return [[holder.kind, holder.name, holder.remedy] for holder in holders]


class _Scratch:
    """Writes graphs anew into files of their own, so that they need not fit in memory."""

    def __init__(self, disk: Disk, format: int) -> None:
        self.holders: dict[int, list[Holder]] = {}  # by the numbers of their databases
        self._disk = disk
        self._format = format
        self._graphs: dict[int, Root | StoredRoot] = {}
        self._bytes = self._stored_bytes = self._checkpoints = 0

    def rewrite(self, side: SideReplica, numbers: list[int]) -> list[int]:
        """Give the first of these databases new graphs, and return their numbers.

        A past is rewritten if it has one period, as after ERASE PAST. Several share their blocks.
        """
        self._store = SnapshotStore(self._disk, _SCRATCH)
        self._store.blocks.frees_space = True
        done = []
        try:
            for number in numbers:
                if self._bytes < ROUND_BYTES:
                    self._add_database(side, number)
                    done.append(number)
            self._write({})
        finally:
            _clear_scratch(self._disk)
        for file in self._store.blocks.base.files.values():
            file.is_left = True
        for number, graph in self._graphs.items():
            if (past := side.pasts.get(~number)) is not None:
                past.exchange_root(past.periods[0], graph)
            elif (database := side.databases.get(number)) and not database.is_suspended:
                database.replace_graph(graph)
        return done

    def _add_database(self, side: SideReplica, number: int) -> None:
        database, past = side.databases.get(number), side.pasts.get(number)
        if database is not None:
            try:
                root = self._add(number, database.committed())
                state = database.state(root or open_graph(database.record, None))
                self.holders[number] = [one for part in PARTS for one in part.holders(state)]
                if past is not None and len(past.periods) == 1:
                    self._add(~number, past.roots_of(past.periods[0])[0])
            except CorruptionError:
                side.databases.suspend(database)

    def _add(self, number: int, graph: Root | StoredRoot | None) -> Root | None:
        def grown(root: Root, size_bytes: int) -> None:
            self._bytes += size_bytes
            if self._bytes - self._stored_bytes >= GROWN_BYTES:
                self._write({number: root})
                adopt(root, self._store.blocks.base)

        if graph is None:
            return None
        image = write_snapshot(opened(graph, unfilled_index), divided=True)
        root = read_snapshot(image, grown=grown, fills_indexes=False, divided=True)
        self._graphs[number] = root
        return root

    def _write(self, unfinished: Roots) -> None:
        self._stored_bytes, self._checkpoints = self._bytes, self._checkpoints + 1
        format = self._format
        meta = SnapshotMeta(self._checkpoints, 0, "", "", FORMATS[format], log_format=format)
        written = self._store.write(meta, {**self._graphs, **unfinished})
        assert written is not None, "it is a checkpoint"
        self._graphs.update({number: written.graphs[number] for number in self._graphs})


def _names(disk: Disk, folder: str) -> list[str]:
    with suppress(FileNotFoundError):
        return disk.names(folder)
    return []


def _clear_scratch(disk: Disk) -> None:
    for name in _names(disk, _SCRATCH):
        disk.remove(f"{_SCRATCH}/{name}")
