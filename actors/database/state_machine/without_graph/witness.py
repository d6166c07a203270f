"""The state machine of a witness: a voter that keeps the log and has no graph.

A witness forms a majority with either of two full servers, so the cluster survives the loss of one
of them. It must therefore have all that a returning server may lack: the log, and the snapshot that
precedes it. It cannot write snapshots, so it copies the leader's whenever one is due (``fetch``),
and then truncates its log as any server does. It never loads the snapshot.

It leads only to bring another server up to date (``raft/handover.py``), and serves no clients then.
"""

from collections.abc import Callable, Sequence

from rayft.actors.base.logs import log
from rayft.actors.database.rpc.peer_messages import (
    AuxiliaryMessage,
    DiskRoom,
    SnapshotPiece,
    SnapshotPieceWanted,
)
from rayft.actors.database.state_machine import log_commands
from rayft.actors.database.state_machine.log_commands import ClusterNamed, FormatRaised
from rayft.actors.database.state_machine.replica import Speculation
from rayft.actors.database.state_machine.without_graph.log_only import (
    LogOnlyMachine,
    LogOnlyReplica,
    SnapshotFetch,
)
from rayft.actors.database.storage.disk import Disk
from rayft.actors.database.storage.roots import Roots
from rayft.actors.database.storage.snapshots import SnapshotMeta, SnapshotStore, mark_of
from rayft.actors.raft.messages import Entry, EntryKind
from rayft.actors.raft.ready import Role, SoftState

_FETCHED = "fetched"  # the folder for files that are being fetched


class WitnessReplica(LogOnlyReplica):
    """A replica that tracks only the membership, the cluster's id and the log's format."""

    loads_graphs = False
    _amid_command = False

    def apply(self, entry: Entry) -> Speculation | None:
        super().apply(entry)
        if entry.kind is EntryKind.COMMAND and not self._amid_command:
            command = log_commands.decode_about_cluster(entry.data, self.newest_format)
            if isinstance(command, ClusterNamed):
                self.cluster_id = self.cluster_id or command.cluster_id
            if isinstance(command, ClusterNamed | FormatRaised):
                self.raise_format(command.format)
        if entry.kind is not EntryKind.CONFIG:
            self._amid_command = entry.kind is EntryKind.FRAGMENT
        return None

    def restore(self, meta: SnapshotMeta, roots: Roots) -> None:
        """Take a snapshot's metadata, and none of its graphs."""
        self.applied_index, self.applied_term = meta.index, meta.term
        self.cluster_id = meta.cluster_id
        self.format = meta.log_format
        self.membership = bytes.fromhex(meta.membership)
        self._amid_command = False


class WitnessMachine(LogOnlyMachine):
    """The state machine of a witness. ``witness`` must be called before anything else."""

    def witness(self, disk: Disk, snapshots: SnapshotStore) -> None:
        """Set the disk, and the store to which fetched snapshots are moved."""
        self._disk = disk
        self._snapshots = snapshots
        # The constructor removes the partial files that an earlier process has left.
        SnapshotFetch(disk, snapshots, _FETCHED, self.host.post, 0)
        self._fetch: SnapshotFetch | None = None
        self._fetched: Callable[[SnapshotMeta | None], None] = lambda meta: None

    # ----------------------------------------------------------------- from the server loop

    def role_changed(self, state: SoftState) -> None:
        if state.role is Role.LEADER and self.replica.soft_state.role is not Role.LEADER:
            log.info("leads to bring another server up to date", term=state.term)
        super().role_changed(state)
        self._report_room(with_memory=False)  # a new leader has no reports yet

    def apply(self, entries: Sequence[Entry]) -> None:
        super().apply(entries)
        self._note_cluster()
        self._maybe_adopt()

    def restored(self) -> None:
        """End a running fetch, because Raft has installed a newer snapshot."""
        self._note_cluster()
        self._end_fetch(None)

    def on_auxiliary_message(self, peer: int, message: AuxiliaryMessage) -> None:
        if isinstance(message, SnapshotPiece) and self._fetch is not None and peer == self._leader:
            self._fetch.take(message, peer, self._clock())
            self._maybe_adopt()
        elif isinstance(message, SnapshotPieceWanted):
            self.host.send_snapshot_piece(peer, message)
        elif isinstance(message, DiskRoom):
            self.room.on_report(peer, message)

    def sweep(self, now: float) -> None:
        self._report_room(with_memory=False)
        if self._leader and self._fetch is not None:
            self._fetch.sweep(self._leader, now)

    # ----------------------------------------------------------------- snapshots

    def fetch(self, at_least: int, fetched: Callable[[SnapshotMeta | None], None]) -> None:
        """Copy a snapshot from the leader that covers the log up to ``at_least`` or further.

        ``fetched`` is called with its metadata once it is installed, or with None if Raft has
        installed another one.
        """
        self._fetch = SnapshotFetch(self._disk, self._snapshots, _FETCHED, self.host.post, at_least)
        self._fetched = fetched

    def _maybe_adopt(self) -> None:
        """Install the fetched snapshot once this server's log has reached its index."""
        name = self._fetch.name if self._fetch is not None else ""
        if not name or mark_of(name)[0] > self.replica.applied_index:
            return
        self._snapshots.adopt(f"{_FETCHED}/{name}", name)
        self._end_fetch(self._snapshots.meta(name))

    def _end_fetch(self, meta: SnapshotMeta | None) -> None:
        if self._fetch is not None:
            self._fetch.close()
            self._fetch = None
            self._fetched(meta)
