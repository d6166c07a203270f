"""Disaster recovery: turns one surviving server into a new cluster after the majority is lost.

Raft alone cannot do this, and rightly: a minority does not know what the others have acknowledged.
So a person decides, on one surviving directory, with the server stopped, and this happens:

1. The state is built from the newest snapshot and *all* entries of the log after it, committed or
   not: what this server has is kept, what it never got is lost. If an entry cannot be applied, the
   person may name it, and the state then ends before it (``failed_entry.py``).
2. A new data set is written to ``recovering/``: a snapshot of that state, one term later, in which
   this server is the only member, under a new cluster id; and a log that begins after it.
3. The old files are moved to ``before-recovery-<time>/``, the new ones take their places, and the
   identity is written anew. All of it is listed in ``recovering/plan.json`` before the first file
   is moved; should the power fail in between, the server refuses to start and the same command
   goes on where it stopped.

The new cluster id is what keeps the old members out, should they ever come back: they belong to
another cluster, which the identity lists under ``recovered_from``. Ids that were used stay used;
servers that are added get new ones.

``rayft recover`` uses the class ``Recovery``: ``look`` inspects the directory, and ``run`` performs
steps 1 to 3.
"""

import json
import os
import secrets
import shutil
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from pathlib import Path

from rayft.actors.base import formats
from rayft.actors.base.errors import DirectoryRefused, DiskFailure
from rayft.actors.database.execution.database import owner_of
from rayft.actors.database.state_machine import log_commands
from rayft.actors.database.state_machine.committed_entries import CommandAssembler
from rayft.actors.database.state_machine.entry_handlers import Requested
from rayft.actors.database.state_machine.failed_entry import (
    OTHER_CAUSES,
    database_names,
    databases_of,
    failure_text,
    note_failed_index,
)
from rayft.actors.database.state_machine.replica import Replica
from rayft.actors.database.state_machine.without_graph.quarantine import is_open_case
from rayft.actors.database.storage.damage import DamageError
from rayft.actors.database.storage.data_directory import (
    COPY_MARK,
    FORMAT_VERSION,
    ROLLED_BACK_FILE,
    DataDirectory,
    ServerIdentity,
    check_in_place,
)
from rayft.actors.database.storage.disk import FileDisk
from rayft.actors.database.storage.incarnations_file import INCARNATIONS_FILE
from rayft.actors.database.storage.overlay_disk import OverlayDisk
from rayft.actors.database.storage.snapshots import SnapshotMeta, SnapshotStore
from rayft.actors.database.storage.start_records import NAME_FILE, REFUSAL_FILE
from rayft.actors.database.storage.wal import Recovered, WriteAheadLog
from rayft.actors.raft.membership import MemberEntry, MemberRole, Membership
from rayft.actors.raft.messages import Entry, EntryKind
from rayft.actors.raft.ready import HardState, Restored, SnapshotMark
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.cdc.change_log import OFF

RECOVERING = "recovering"
_PLAN = f"{RECOVERING}/plan.json"
_IDENTITY = "identity.json"
_PARTS = ("raft", "snapshots")
_NO_SNAPSHOT = SnapshotMark(0, 0)


@dataclass(frozen=True, slots=True)
class Findings:
    """What recovery finds in a data directory, for the operator to confirm."""

    server_id: int
    cluster_id: str  # empty if the server never learned it
    term: int = 0
    vote: int = 0
    snapshot: SnapshotMark = _NO_SNAPSHOT
    last_index: int = 0
    last_term: int = 0
    entries: int = 0  # the number of log entries after the snapshot
    torn_bytes: int = 0
    # The newest membership; None if only the configuration files list the members.
    membership: Membership | None = None
    interrupted: bool = False  # an earlier recovery was begun and not finished
    damage: str = ""  # describes damage to the log that may have lost later entries


@dataclass(frozen=True, slots=True)
class _RecoveryPlan:
    """The new cluster's id, and the folder to which the old files are moved."""

    cluster_id: str
    folder: str
    recovered_from: Sequence[str] = ()


class Recovery:
    """The recovery of one directory. It holds the directory's lock until ``close``.

    With ``before_entry``, the log entry of that index and all later ones are discarded.

    Raises:
        DirectoryRefused: the directory is in use, foreign or damaged, or its server has diverged.
        CorruptionError: the log or the snapshot was written by a later version.
        DiskFailure: a write failed; run it again.
    """

    def __init__(self, path: Path, server_id: int, before_entry: int | None = None) -> None:
        if DataDirectory.inspect(path, server_id) is None:
            raise DirectoryRefused(f"{path} is not a data directory of rayft: nothing to recover.")
        self.path = path
        self._before_entry = before_entry
        self.damaged: list[str] = []  # the databases that ``run`` could not recover
        root, self._lock = DataDirectory.open_locked(path)
        try:
            self._identity = self._read_identity(server_id)
            check_in_place(root)
            self._disk = FileDisk(root)
            if is_open_case(self._disk):
                raise DirectoryRefused(
                    f"{path}: the state of this server has diverged from the other servers "
                    "(diverged.json), so nothing can be recovered from it. Use the directory of "
                    "another server, or restore a backup into a new cluster."
                )
        except BaseException:
            os.close(self._lock)
            raise

    def close(self) -> None:
        os.close(self._lock)

    def _read_identity(self, server_id: int) -> ServerIdentity:
        identity = DataDirectory.inspect(self.path, server_id)
        assert identity is not None
        return identity

    # ----------------------------------------------------------------- inspection

    def look(self) -> Findings:
        """Inspect the data directory without changing it."""
        identity = self._identity
        if self._stored_plan() is not None:
            return Findings(identity.server_id, identity.cluster_id, interrupted=True)
        recovered, restored = self._read_log()
        entries = restored.entries
        mark = restored.snapshot
        return Findings(
            identity.server_id,
            identity.cluster_id,
            recovered.hard_state.term,
            recovered.hard_state.vote,
            mark,
            entries[-1].index if entries else mark.index,
            entries[-1].term if entries else mark.term,
            len(entries),
            recovered.torn_bytes,
            _newest_membership(restored),
            damage=recovered.damage if recovered.has_lost_entries else "",
        )

    def discarded(self) -> Counter[str]:
        """How many changes of each database ``before_entry`` discards. This replays the log."""
        _, restored = self._read_log()
        replica = self._rebuild_replica(restored)
        counts: Counter[str] = Counter()
        for committed in CommandAssembler().of(restored.entries):
            if committed.index > replica.applied_index:
                counts.update(_changed_by(committed.payload, replica))
        return counts

    def _entries_to_apply(self, restored: Restored) -> Sequence[Entry]:
        """The log entries that the recovery applies: all, or those before ``before_entry``."""
        if self._before_entry is None:
            return restored.entries
        first = restored.snapshot.index + 1
        if not 0 <= self._before_entry - first < len(restored.entries):
            raise DirectoryRefused(
                f"{self.path} has no log entry {self._before_entry} after its snapshot. Name the "
                "entry and the directory of the server that has stopped. Nothing was changed."
            )
        return restored.entries[: self._before_entry - first]

    def _read_log(self) -> tuple[Recovered, Restored]:
        """Read the log and the snapshot's position, without changing any file."""
        missing = [part for part in _PARTS if not self._disk.root.is_folder(part)]
        if missing:
            raise DirectoryRefused(f"{self.path} has no {' and no '.join(missing)} in it.")
        disk = OverlayDisk(self._disk.root)
        stored = WriteAheadLog(disk).read()
        snapshots = SnapshotStore(disk)
        mark = _NO_SNAPSHOT
        membership = None
        name = snapshots.newest()
        try:
            if name is not None:
                meta = snapshots.meta(name)
                mark = SnapshotMark(meta.index, meta.term)
                membership = meta.decoded_membership()
            recovered = stored.salvage(mark)
            restored = Restored.from_disk(recovered.hard_state, mark, recovered.entries, membership)
        except ValueError as error:
            raise DirectoryRefused(f"{self.path}: {error}") from error
        return recovered, restored

    # ----------------------------------------------------------------- recovery

    def run(self, time: str, *, is_copy: bool = False) -> str:
        """Turn the directory into a cluster of one, and return the new cluster id.

        ``time`` is the time of day, as it appears in the name of the folder for the old files.
        A copy becomes a separate cluster, which does not count as the old one's successor.
        """
        plan = self._stored_plan()
        if plan is None:
            ids = *self._identity.recovered_from, self._identity.cluster_id
            earlier = [] if is_copy else list(filter(None, ids))
            folder = f"before-recovery-{time}" + COPY_MARK * is_copy
            while self._disk.root.exists(folder):  # of a recovery in the same second
                folder += "-again"
            plan = _RecoveryPlan(secrets.token_hex(16), folder, earlier)
            try:
                self._build(plan)
            except BaseException:
                self._discard_build()
                raise
        try:
            self._swap_in_new_files(plan)
        except (DiskFailure, OSError) as error:
            raise DiskFailure(
                f"The recovery has begun, and is not finished: {error}. No data is lost. Remove "
                f"the cause, and run the command again: rayft recover {self.path}"
            ) from error
        return plan.cluster_id

    def _discard_build(self) -> None:
        """Remove what a failed ``_build`` has written, which may have filled the disk."""
        with suppress(DiskFailure, OSError):  # without the plan, the other files mean nothing
            if self._disk.root.exists(_PLAN):
                self._disk.remove(_PLAN)
            shutil.rmtree(self.path / RECOVERING)

    def _build(self, plan: _RecoveryPlan) -> None:
        """Write the recovered snapshot and log to a new folder, and the plan file last of all."""
        disk = self._disk
        me = self._identity.server_id
        recovered, restored = self._read_log()
        replica = self._rebuild_replica(restored)
        index = replica.applied_index
        term = max(recovered.hard_state.term, replica.applied_term) + 1
        membership = _single_voter_membership(me, _newest_membership(restored))
        # Like a new leader's first entry, this discards an incomplete large transaction.
        replica.apply(Entry(index + 1, term, EntryKind.NOOP, b""))
        replica.apply(Entry(index + 2, term, EntryKind.CONFIG, membership.encode()))
        replica.cluster_id = plan.cluster_id
        replica.raise_format(formats.OLDEST_PEER)
        # Changes that clients have read may be lost. A new timeline keeps their positions from
        # being mistaken for those of new changes.
        for database in replica.databases:
            if database.record.capture != OFF:
                # A damaged graph cannot be copied to the new snapshot anyway.
                with suppress(DamageError):
                    head = database.head
                    head.changes = head.changes.with_timeline(int(plan.cluster_id[:8], 16))
                    database.set_view_to_head()
                    database.set_changed()
        for part in ("", *_PARTS):
            _make_empty_directory(disk, f"{RECOVERING}/{part}".rstrip("/"))
        meta = self._write_snapshot(replica, SnapshotStore(disk, f"{RECOVERING}/snapshots"))
        wal = WriteAheadLog(disk, f"{RECOVERING}/raft")
        wal.open()
        wal.append(HardState(term, me), (), SnapshotMark(meta.index, meta.term))
        wal.sync()
        wal.close()
        disk.replace(_PLAN, json.dumps(asdict(plan)).encode())

    def _write_snapshot(self, replica: Replica, snapshots: SnapshotStore) -> SnapshotMeta:
        """Write a snapshot, in which damaged databases are suspended and have no graphs."""
        databases = replica.databases
        while True:
            captured = replica.capture()
            assert captured is not None
            meta, roots = captured
            whole = {n: root for n, root in roots.items() if owner_of(n) not in databases.suspended}
            try:
                snapshots.write(meta, whole)
            except DamageError as error:
                if error.graph is None or (damaged := databases.get(owner_of(error.graph))) is None:
                    raise
                databases.suspend(damaged)
            else:
                self.damaged = [database.name for database in databases if database.is_suspended]
                return meta

    def _rebuild_replica(self, restored: Restored) -> Replica:
        """Build the replicated state from the newest snapshot and the entries that are kept."""
        replica = Replica()
        snapshots = SnapshotStore(OverlayDisk(self._disk.root))
        name = snapshots.newest()
        if name is not None:
            meta, roots = snapshots.read(name)
            snapshots.blocks.damage.keeper.may_lack_blocks = True
            snapshots.blocks.correct_all()
            replica.restore(meta, roots)
        for entry in self._entries_to_apply(restored):
            try:
                replica.apply(entry)
            except OTHER_CAUSES:
                raise
            except Exception as error:
                text = failure_text(entry.index, entry.index, replica.failed_databases(), error)
                raise DirectoryRefused(
                    f"{self.path}: {text}. Nothing was changed. To discard this entry and all "
                    f"later ones, run the command with --before-entry {entry.index}."
                ) from error
        return replica

    def _swap_in_new_files(self, plan: _RecoveryPlan) -> None:
        """Replace the old files with the new ones. Safe to run again after an interruption."""
        disk = self._disk
        root = self._disk.root
        disk.make_directory(plan.folder)
        if not root.exists(f"{plan.folder}/{_IDENTITY}"):
            disk.replace(f"{plan.folder}/{_IDENTITY}", disk.read(_IDENTITY))
        for part in _PARTS:
            if not root.exists(f"{RECOVERING}/{part}"):
                continue
            if root.exists(part):
                disk.rename(part, f"{plan.folder}/{part}")
            disk.rename(f"{RECOVERING}/{part}", part)
        identity = replace(
            self._identity,
            format=FORMAT_VERSION,
            cluster_id=plan.cluster_id,
            recovered_from=tuple(plan.recovered_from),
            directory=secrets.token_hex(8),
            removed=False,
            peers={},
            witness=False,  # a witness's files also work for a server with a graph
        )
        disk.replace(_IDENTITY, identity.encode())
        note_failed_index(disk, 0)  # the new log uses the indexes of discarded entries again
        outdated = [INCARNATIONS_FILE, ROLLED_BACK_FILE, REFUSAL_FILE]
        if COPY_MARK in plan.folder:
            outdated.append(NAME_FILE)
        for name in filter(root.exists, outdated):
            disk.rename(name, f"{plan.folder}/{name}")
        disk.remove(_PLAN)
        root.remove_folder(RECOVERING)

    def _stored_plan(self) -> _RecoveryPlan | None:
        try:
            return _RecoveryPlan(**json.loads(self._disk.read(_PLAN)))
        except FileNotFoundError:
            return None


def _changed_by(payload: bytes, replica: Replica) -> list[str]:
    """Return the database's name for each change that a client has made by a log command."""
    try:
        command = log_commands.decode(payload, replica.newest_format)
    except CorruptionError:
        return ["an unknown database"]
    directory = replica.databases.directory
    numbers = databases_of(command)
    if isinstance(command, log_commands.Transactions) and not command.databases:
        numbers *= len(command.write_sets)
    if not numbers and isinstance(command, Requested):
        return [database_names((), directory)]
    return [database_names([number], directory) for number in numbers]


def _newest_membership(restored: Restored) -> Membership | None:
    for entry in reversed(restored.entries):
        if entry.kind is EntryKind.CONFIG:
            return Membership.decode(entry.data)
    return restored.membership


def _single_voter_membership(server_id: int, before: Membership | None) -> Membership:
    """A membership with this server as its only voter. Its address is recorded when it leads."""
    me = MemberEntry(server_id, MemberRole.VOTER)
    last_used_id = max(server_id, before.last_used_id if before else 0)
    return Membership((me,), last_used_id)


def _make_empty_directory(disk: FileDisk, directory: str) -> None:
    """Make a directory, or empty it of what an interrupted attempt left there."""
    disk.make_directory(directory)
    for name in disk.names(directory):
        if not disk.root.is_folder(f"{directory}/{name}"):
            disk.remove(f"{directory}/{name}")
