"""Stores a server's snapshots: writes them atomically, verifies them, and sends them in chunks.

A snapshot's file (``snapshot_file.py``) has a ``SnapshotMeta`` as its head. From format 6 on, the
snapshot is a *checkpoint*: the file's stream is a manifest (``checkpoint.py``), and the graphs are
in block files beside it. Before, the stream is an *image* of the one graph.

The file is written to a temporary name, synced, renamed, and the directory synced; only then is the
log cut. The one before it is removed after that, unless a follower is being sent it: each chunk
that is read for a follower renews its *lease* on the file. A snapshot that comes from the leader is
written to ``incoming.part`` as its chunks arrive, checked, and renamed in the same way.

Format 1 had no membership in its meta data, format 2 no functions, and format 3 neither users nor
the format of the log, and format 4 no name of the database; they are still read. Only checkpoints
are written.

For example, the directory may hold::

  0000000000004200-00000003.snapshot         the manifest as of index 4200, in term 3
  0000000000004200-00000003.snapshot.spare   a second copy of it (``spares.py``)
  000000000007.blocks                        blocks that an earlier checkpoint wrote
  000000000009.blocks                        this checkpoint's new blocks
"""

import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field, fields, replace
from functools import partial
from typing import Any

from rayft.actors.base import formats, limits
from rayft.actors.base.errors import DAMAGED, DirectoryRefused, DiskFailure, NoDiskRoom
from rayft.actors.database.storage.block_directory import BlockDirectory
from rayft.actors.database.storage.block_files import SYNC_BYTES
from rayft.actors.database.storage.checkpoint import Checkpoint, CheckpointManifest, StoredGraphs
from rayft.actors.database.storage.checkpoint_transfer import Outgoing, sent_bytes
from rayft.actors.database.storage.checkpoint_writer import CheckpointWriter, WrittenCheckpoint
from rayft.actors.database.storage.damage import Keeper
from rayft.actors.database.storage.disk import Disk
from rayft.actors.database.storage.incoming import Incoming
from rayft.actors.database.storage.roots import Roots
from rayft.actors.database.storage.snapshot_file import (
    SNAPSHOT_MAGIC,
    FileReader,
    file_pieces,
)
from rayft.actors.database.storage.spares import verified
from rayft.actors.raft.membership import Membership
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.snapshot import read_snapshot

FORMAT_VERSION = 6
_FIRST_CHECKPOINT_FORMAT = 6

_INCOMING = "incoming.part"
# The safety factor on the next snapshot's expected size, in the check for free disk space.
ROOM_FACTOR = 1.25
_LENT_MAX = limits.SNAPSHOT_LEASES_MAX


@dataclass(frozen=True, slots=True)
class SnapshotMeta:
    """The metadata of a snapshot that covers the log up to ``index``, whose entry has ``term``."""

    index: int
    term: int
    cluster_id: str
    outcomes: str  # ``OutcomeTable.to_text`` (``state_machine/outcomes.py``)
    format: int = FORMAT_VERSION
    # actors.raft.membership.Membership as of ``index``, hexadecimal; "" if no entry held one yet.
    membership: str = ""
    # Users' registered functions (``user_code.py``), by name, hexadecimal.
    functions: Mapping[str, str] = field(default_factory=dict)
    users: Sequence[Mapping[str, Any]] = ()  # ``Users.records``
    log_format: int = formats.OLDEST  # the log format in force after ``index``
    database: str = ""  # the UUID in element ids
    archived: Sequence[int] = (0, 0)  # ``log_commands.LogArchived``
    language: int = 5  # the default version of Cypher
    # From format 6 on: the pages of the directory (``checkpoint_catalog.py``), and the roles.
    databases: Sequence[Mapping[Any, Any]] = ()
    roles: Sequence[Mapping[str, Any]] = ()

    @property
    def is_checkpoint(self) -> bool:
        return self.format >= _FIRST_CHECKPOINT_FORMAT

    def fields(self) -> dict[str, Any]:
        """The metadata as the head of a snapshot file."""
        head = {entry.name: getattr(self, entry.name) for entry in fields(self)}
        for name in ("users", "databases", "roles"):
            if not head[name]:
                del head[name]
        if not any(self.archived):
            head.pop("archived", None)
        if self.language == 5:
            head.pop("language", None)
        return head

    def decoded_membership(self) -> Membership | None:
        """Decode the snapshot's membership. Raises ``ValueError`` if it is damaged or too new."""
        return Membership.decode(bytes.fromhex(self.membership)) if self.membership else None


class SnapshotStore:
    """Writes, opens, sends and removes the snapshots in one server's data directory.

    ``write`` runs in a thread of its own, one call at a time. ``lend`` and the methods that receive
    the leader's files run in the log's thread, and all others in the state machine's.

    ``keeper`` is notified by whichever thread finds a damaged block. By default that raises
    ``DirectoryRefused``. A store that is ``read_only`` only reads the snapshots of another process.
    With ``has_graphs``, it keeps second copies of its metadata (``spares.py``), and tolerates
    missing blocks.

    Raises:
        DirectoryRefused: the newest snapshot is damaged.
        DiskFailure: a write or sync failed; the process must end.
    """

    def __init__(
        self,
        disk: Disk,
        directory: str = "snapshots",
        clock: Callable[[], float] = time.monotonic,
        *,
        read_only: bool = False,
        has_graphs: bool = False,
        keeper: Keeper | None = None,
    ) -> None:
        self.directory = directory
        self.disk = disk
        self._clock = clock
        self._lock = threading.RLock()
        self._leases: dict[int, tuple[str, float]] = {}  # (snapshot name, expiry time) by peer
        # Keyed by snapshot name; None for a snapshot in the older, single-file format.
        self._checkpoints: dict[str, Checkpoint | None] = {}
        self._outgoing: dict[str, Outgoing] = {}
        self._incoming: Incoming | None = None
        self._lacking_bytes = 0  # the bytes that the last checkpoint had no room for
        self._read_only = read_only
        self._has_graphs = has_graphs
        if not read_only:
            disk.make_directory(directory)
            for name in disk.names(directory):
                if name.endswith((".tmp", ".part")):
                    disk.remove(self._path(name))
        self.blocks = BlockDirectory(disk, directory, keeper or Keeper())
        if has_graphs:
            self.blocks.spares.mend_snapshot(self.newest() or "")

    def names(self) -> list[str]:
        """Names of the snapshots, the oldest first."""
        return [n for n in self.disk.names(self.directory) if n.endswith(".snapshot")]

    def newest(self) -> str | None:
        """Name of the newest snapshot."""
        names = self.names()
        return names[-1] if names else None

    def base(self) -> tuple[int, Checkpoint]:
        """The log index and the blocks of the newest checkpoint that was opened or written."""
        name, checkpoint = self.blocks.named_base()
        return mark_of(name)[0] if name else 0, checkpoint

    def meta(self, name: str) -> SnapshotMeta:
        """Read a snapshot's header. For a checkpoint, it does not include the list of databases."""
        return self._open(self._path(name))[0]

    def size(self, name: str) -> int:
        """The size in bytes of a snapshot when it is sent to another server."""
        checkpoint = self._checkpoint(name)
        size = self.disk.size(self._path(name))
        return size if checkpoint is None else sent_bytes(size, checkpoint.manifest)

    # ----------------------------------------------------------------- writing

    def has_room(self) -> bool:
        """Whether the next snapshot is likely to fit on the disk."""
        with self._lock:
            name = self.newest()
            size = self.size(name) if name and self._checkpoint(name) is None else 0
        needed = max(size, self._lacking_bytes) * ROOM_FACTOR
        return self.blocks.room_bytes() >= needed

    def forget_lack(self) -> None:
        """Forget that the last checkpoint did not fit on the disk; the next one may be smaller."""
        self._lacking_bytes = 0

    def write(
        self,
        meta: SnapshotMeta,
        roots: Roots,
        rest: Callable[[], None] = lambda: None,
        defers_merges: Callable[[], bool] = lambda: False,
    ) -> WrittenCheckpoint:
        """Write a checkpoint durably, and remove the older snapshots.

        ``CheckpointWriter`` explains the callbacks. Raises ``NoDiskRoom`` if the checkpoint does
        not fit, and ``CorruptionError`` if it needs a damaged block; nothing has changed then.
        """
        draft = self.blocks.begin()
        try:
            writer = CheckpointWriter(draft, self.blocks, rest, defers_merges)
            written = writer.write(roots, meta.databases)
            name = self.save(replace(meta, databases=()), [written.checkpoint.manifest.encode()])
        except (NoDiskRoom, CorruptionError) as error:
            self._lacking_bytes = error.size_bytes if isinstance(error, NoDiskRoom) else 0
            self.blocks.end(draft)
            self.remove_unused_blocks()
            raise
        self._lacking_bytes = 0
        with self._lock:
            self._checkpoints[name] = written.checkpoint
        self.blocks.build_on(name, written.checkpoint)
        if self.blocks.base is written.checkpoint:
            for mended in writer.mended:
                del self.blocks.damage.copies[mended]
        for graph in writer.taken_over:
            graph.checkpoint = written.checkpoint
        self.blocks.end(draft)
        self.remove_unused_blocks()
        self._renew_spares()
        return written

    def _renew_spares(self) -> None:
        if self._has_graphs:
            self.blocks.spares.renew(self.blocks.named_base, self.blocks.room_bytes())

    def save(self, meta: SnapshotMeta, stream: Iterable[bytes]) -> str:
        """Write a snapshot's file durably, remove the older ones, and return its name."""
        name = _snapshot_name(meta.index, meta.term)
        temporary = self._path(name + ".tmp")
        self.disk.remove(temporary)
        with closing(self.disk.append(temporary)) as file:
            unsynced = 0
            for piece in file_pieces(SNAPSHOT_MAGIC, meta.fields(), stream):
                file.write(piece)
                unsynced += len(piece)
                if unsynced >= SYNC_BYTES:
                    file.sync()
                    unsynced = 0
            file.sync()
        self.disk.rename(temporary, self._path(name))
        self._remove_older_files(name)
        return name

    # ----------------------------------------------------------------- reading

    def read(self, name: str, *, graphs: bool = True) -> tuple[SnapshotMeta, Roots]:
        """The contents of a snapshot.

        A checkpoint's files are only mapped, and the next checkpoint builds on them. Without
        ``graphs``, an image is only verified.
        """
        meta, stream = self.load(name)
        checkpoint = self._checkpoint(name)
        if checkpoint is not None:
            if pages := checkpoint.catalog.database_pages:
                meta = replace(meta, databases=[page.contents for page in pages])
            self.blocks.build_on(name, checkpoint)
            self.blocks.note_losses()
            if self._read_only:  # a read-only store never learns that other snapshots are removed
                self._checkpoints = {name: checkpoint}
            return meta, StoredGraphs(checkpoint)
        if graphs:
            return meta, {0: read_snapshot(stream)}
        for _ in stream:
            pass
        return meta, {}

    def load(self, name: str) -> tuple[SnapshotMeta, Iterator[bytes]]:
        """Open a snapshot's file; return its head, and a stream that is checked as it is read."""
        meta, reader = self._open(self._path(name))
        return meta, _verified_stream(self._path(name), reader)

    def _checkpoint(self, name: str) -> Checkpoint | None:
        """The checkpoint with that name, whose files are then open; None if it is an image."""
        with self._lock:
            if name not in self._checkpoints:
                meta, stream = self.load(name)
                may_lack = self._has_graphs or self._read_only
                checkpoint = None
                try:
                    if meta.is_checkpoint:
                        manifest = CheckpointManifest.decode(b"".join(stream))
                        checkpoint = self.blocks.open(manifest, may_lack=may_lack)
                except CorruptionError as error:
                    raise _damage_error(self._path(name), error) from error
                self._checkpoints[name] = checkpoint
            return self._checkpoints[name]

    # ----------------------------------------------------------------- to followers

    def lend(self, peer: int, index: int, term: int) -> str | None:
        """The snapshot to send to ``peer``: the one asked for if it is there, or else the newest.

        The snapshot is kept for ``limits.SNAPSHOT_LEASE_SECONDS`` after the peer's last request.
        """
        with self._lock:
            names = self.names()
            wanted = _snapshot_name(index, term)
            newest = names[-1] if names else None
            name = wanted if wanted in names else newest
            self._leases.pop(peer, None)
            if name is not None:
                self._leases[peer] = (name, self._clock() + limits.SNAPSHOT_LEASE_SECONDS)
            return name

    def lent(self) -> int | None:
        """Index of the oldest snapshot that is being sent, if any. The log after it is kept.

        It is 0 while a repair may need the whole log, unless disk space is being freed.
        """
        if self.blocks.damage.keeper.holds_log() and not self.blocks.frees_space:
            return 0
        with self._lock:
            return min((mark_of(name)[0] for name in self._lent_names()), default=None)

    def _lent_names(self) -> set[str]:
        """The names of the newest ``_LENT_MAX`` snapshots that are being sent to peers."""
        now = self._clock()
        self._leases = {p: lease for p, lease in self._leases.items() if lease[1] >= now}
        return set(sorted({name for name, _ in self._leases.values()})[-_LENT_MAX:])

    def chunk(self, name: str, offset: int, size: int) -> bytes:
        """Read a range of the bytes in which a snapshot is transferred."""
        with self._lock:
            checkpoint = self._checkpoint(name)
            outgoing = self._outgoing.get(name)
            if checkpoint is not None and outgoing is None:
                outgoing = self._outgoing[name] = Outgoing(self._verified_file(name), checkpoint)
        if outgoing is None:
            return self.disk.read(self._path(name), offset, size)
        try:
            return outgoing.read(offset, size, self.blocks.damage.lost)
        except CorruptionError:
            # Drop a damaged older snapshot, because only the newest one is repaired.
            if name < self.blocks.named_base()[0]:
                self.remove(name)
            raise

    def _verified_file(self, name: str) -> bytes:
        """Read a snapshot's own file. If it is damaged, replace it by its spare first."""
        with suppress(CorruptionError):
            return verified(self.disk.read(self._path(name)))
        self.blocks.spares.mend_snapshot(name)
        try:
            return verified(self.disk.read(self._path(name)))
        except CorruptionError as error:
            self.blocks.damage.keeper.on_damage(f"{self._path(name)} is damaged: {error.message}")

    # ----------------------------------------------------------------- from the leader

    def receive(self, offset: int, data: bytes) -> int:
        """Store a chunk of the leader's snapshot, and return the offset that is needed next.

        A chunk at offset 0 restarts the transfer.
        """
        if offset == 0:
            self.abandon()
            self._incoming = self.begin_incoming(self.directory)
        if self._incoming is None:
            raise DiskFailure(
                f"a snapshot chunk at byte {offset} does not follow the bytes received so far"
            )
        self._incoming.take(offset, data)
        return self._incoming.wanted

    def finish(self) -> str:
        """Sync, check and name a received snapshot.

        Raises ``DirectoryRefused`` if it is damaged.
        """
        assert self._incoming is not None
        try:
            return self.finish_incoming(self._incoming, self.directory)
        finally:
            self.abandon()

    def abandon(self) -> None:
        """Close the transfer from the leader, if there is one."""
        if self._incoming is not None:
            self._incoming.close()
            self._incoming = None

    def begin_incoming(self, directory: str) -> Incoming:
        """Start receiving a snapshot, whose file is stored in ``directory``."""
        self.remove_unused_blocks()  # an abandoned transfer may have left many blocks
        return Incoming(self.disk, f"{directory}/{_INCOMING}", self.blocks)

    def finish_incoming(self, incoming: Incoming, directory: str) -> str:
        """Like ``finish``, for a transfer from ``begin_incoming``. The caller must close it."""
        try:
            incoming.finish()
        except CorruptionError as error:
            raise _damage_error(incoming.path, error) from error
        meta, reader = self._open(incoming.path)
        for _ in _verified_stream(incoming.path, reader):
            pass
        name = _snapshot_name(meta.index, meta.term)
        with self._lock:
            self.disk.rename(incoming.path, f"{directory}/{name}")
            if directory == self.directory:
                self._drop_cached(name)
        return name

    def adopt(self, path: str, name: str) -> None:
        """Make a file that was received elsewhere on the disk the newest snapshot."""
        with self._lock:
            self.disk.rename(path, self._path(name))
            self._drop_cached(name)
        if (checkpoint := self._checkpoint(name)) is not None:
            self.blocks.build_on(name, checkpoint)
        self.remove_older(name)

    # ----------------------------------------------------------------- removing

    def remove(self, name: str) -> None:
        """Remove a snapshot that cannot be used."""
        with self._lock:
            self.disk.remove(self._path(name))
            self._drop_cached(name)
        self.blocks.forget(name)

    def remove_older(self, name: str) -> None:
        """Remove the snapshots before ``name`` once that is loaded, and all unused block files."""
        self._remove_older_files(name)
        self.remove_unused_blocks()
        self._renew_spares()

    def set_aside(self, folder: str) -> None:
        """Move all files to another folder, because the state in them is wrong."""
        self.disk.make_directory(folder)
        for name in self.disk.names(self.directory):
            self.disk.rename(self._path(name), f"{folder}/{name}")
            self._drop_cached(name)
            self.blocks.forget(name)

    def _remove_older_files(self, name: str) -> None:
        with self._lock:
            kept = self._lent_names()
            for other in self.names():
                if other < name and other not in kept:
                    self.disk.remove(self._path(other))
                    self._drop_cached(other)

    def remove_unused_blocks(self) -> None:
        """Remove the block files that no snapshot and no checkpoint under construction uses."""

        def stored() -> list[Checkpoint]:
            with self._lock:
                names = self.names()
                for name in self._checkpoints.keys() - names:
                    self._drop_cached(
                        name
                    )  # the snapshot was superseded while it was being written
                return [found for name in names if (found := self._checkpoint(name))]

        with suppress(DirectoryRefused):  # nobody knows which files a damaged manifest needs
            self.blocks.remove_unused(stored)

    def _drop_cached(self, name: str) -> None:
        self._checkpoints.pop(name, None)
        self._outgoing.pop(name, None)

    # ----------------------------------------------------------------- files

    def _path(self, name: str) -> str:
        return f"{self.directory}/{name}"

    def _open(self, path: str) -> tuple[SnapshotMeta, FileReader]:
        """Open a snapshot's file, and return its metadata and a reader for its stream."""
        reader = FileReader(partial(self.disk.read, path), self.disk.size(path), SNAPSHOT_MAGIC)
        try:
            head = reader.head()
        except CorruptionError as error:
            raise _damage_error(path, error) from error
        if not 1 <= head["format"] <= FORMAT_VERSION:
            raise DirectoryRefused(
                f"{path} has format {head['format']}, this version reads formats up to "
                f"{FORMAT_VERSION}. Start the version that wrote it."
            )
        return SnapshotMeta(**head), reader


def _verified_stream(path: str, reader: FileReader) -> Iterator[bytes]:
    try:
        yield from reader.stream()
    except CorruptionError as error:
        raise _damage_error(path, error) from error


def _snapshot_name(index: int, term: int) -> str:
    return f"{index:016d}-{term:08d}.snapshot"


def mark_of(name: str) -> tuple[int, int]:
    """Parse the log index and the term from a snapshot's file name."""
    index, _, term = name.removesuffix(".snapshot").partition("-")
    return int(index), int(term)


def _damage_error(path: str, error: CorruptionError) -> DirectoryRefused:
    return DirectoryRefused(f"the snapshot {path} is damaged: {error.message}. " + DAMAGED)
