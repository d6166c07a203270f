"""The common base of witnesses and quarantined servers, which keep the log and hold no graph.

Such a server votes and acknowledges entries as any other does, so it counts in majorities. It
refuses all requests of clients. It cannot write snapshots of its own either, so it fetches those of
the leader, piece by piece, beside Raft's messages (``peer_messages.py``).
"""

from collections.abc import Callable, Sequence
from typing import Any

from rayft.actors.base.errors import DirectoryRefused
from rayft.actors.base.logs import log
from rayft.actors.base.pace import Pace
from rayft.actors.database.rpc.peer_messages import (
    SendAuxiliary,
    SnapshotPiece,
    SnapshotPieceWanted,
)
from rayft.actors.database.state_machine.replica import Replica, Speculation
from rayft.actors.database.state_machine.state_machine import StateMachine
from rayft.actors.database.storage.disk import Disk
from rayft.actors.database.storage.incoming import Incoming
from rayft.actors.database.storage.roots import Roots
from rayft.actors.database.storage.snapshots import SnapshotMeta, SnapshotStore
from rayft.actors.raft.messages import Entry, EntryKind
from rayft.actors.raft.ready import SoftState

# The timeout after which a chunk is requested again.
RETRY_SECONDS = 2.0
# The limit on the chunks of a snapshot that are requested at once from a distant leader.
CHUNKS_ASKED_MAX = 32


class LogOnlyReplica(Replica):
    """A replica that tracks the log's progress and holds no graph."""

    def apply(self, entry: Entry) -> Speculation | None:
        assert entry.index == self.applied_index + 1
        self.applied_index, self.applied_term = entry.index, entry.term
        if entry.kind is EntryKind.CONFIG:
            self.membership = entry.data
        return None

    def capture(self) -> tuple[SnapshotMeta, Roots] | None:
        return None


class LogOnlyMachine(StateMachine):
    """The base of state machines without a graph, which refuse all clients' requests."""

    has_graph = False

    def apply(self, entries: Sequence[Entry]) -> None:
        for entry in entries:
            self.replica.apply(entry)
        self.host.post_applied(entries[-1].index)

    def role_changed(self, state: SoftState) -> None:
        self.replica.soft_state = state

    @property
    def _leader(self) -> int:
        """The id of the leader; 0 if there is none, or if this server leads."""
        leader = self.replica.soft_state.leader
        return 0 if leader == self.host.server_id else leader


class SnapshotFetch:
    """Fetches a snapshot from the leader that covers the log up to ``at_least`` or further.

    The leader takes one if it has none (``threads.LogThread.send_snapshot_piece``). ``name`` is set
    when the snapshot's file is in ``directory``, and has been checked as every snapshot is. The
    blocks of a checkpoint go to ``snapshots``, where they are kept until ``close``.
    """

    def __init__(
        self,
        disk: Disk,
        snapshots: SnapshotStore,
        directory: str,
        post: Callable[[Any], None],
        at_least: int,
    ) -> None:
        self._post = post
        self._at_least = at_least
        self._snapshots = snapshots
        self._directory = directory
        disk.make_directory(directory)
        for name in disk.names(directory):
            # Remove files left by an earlier server process, or by an abandoned fetch.
            disk.remove(f"{directory}/{name}")
        self._incoming: Incoming | None = None
        self._sender = 0  # snapshots of the same log index differ between servers
        self._mark = (0, 0)  # index, term
        self.offset = 0  # the offset of the next bytes to fetch
        self.name = ""
        self._asked_at = float("-inf")  # when the chunks that are awaited were requested
        self._asked_until = 0  # the offset at which they end
        self._heard_at = float("-inf")  # when a chunk was last requested or taken
        self._pace = Pace(CHUNKS_ASKED_MAX)

    def sweep(self, leader: int, now: float) -> None:
        """Request the next chunk if that is due. ``leader`` is another server, or 0."""
        if leader and not self.name and now - self._heard_at >= RETRY_SECONDS:
            self._ask_for_one(leader, now)

    def _ask_for_one(self, leader: int, now: float) -> None:
        """Request one chunk at the present offset, or at offset 0 from a new leader."""
        if leader != self._sender:
            self._sender = leader
            self._mark = (0, 0)
            self.offset = 0
        self._pace = Pace(CHUNKS_ASKED_MAX)
        self._ask_for(leader, range(self.offset, self.offset + 1), now)

    def _ask_for(self, leader: int, offsets: range, now: float) -> None:
        self._asked_at = self._heard_at = now
        self._asked_until = offsets.stop
        for offset in offsets:
            self._post(
                SendAuxiliary(leader, SnapshotPieceWanted(self._at_least, *self._mark, offset))
            )

    def _ask_for_next(self, chunk: SnapshotPiece, leader: int, now: float) -> None:
        """Request the next chunks, once those that were requested have come or are of no use."""
        self._heard_at, size = now, len(chunk.data)
        if self.offset != chunk.offset + size or not chunk.offset:
            self._ask_for_one(leader, now)
        elif self.offset >= self._asked_until:
            self._pace.note(now - self._asked_at)
            end = min(self.offset + self._pace.scale * size, chunk.total)
            self._ask_for(leader, range(self.offset, end, size), now)

    def take(self, chunk: SnapshotPiece, leader: int, now: float) -> None:
        """Store a chunk of the leader's snapshot. A chunk that is out of sequence is ignored."""
        if self.name or chunk.index < self._at_least or not chunk.data:
            return
        source = leader, (chunk.index, chunk.term)
        # The first chunk of another snapshot, or from another server, starts the fetch anew.
        if chunk.offset == 0 and source != (self._sender, self._mark):
            (self._sender, self._mark), self.offset = source, 0
            self.close()
            self._incoming = self._snapshots.begin_incoming(self._directory)
        incoming = self._incoming
        if incoming is None or (*source, chunk.offset) != (self._sender, self._mark, self.offset):
            return
        incoming.take(chunk.offset, chunk.data)
        self.offset = min(incoming.wanted, chunk.total)
        if self.offset < chunk.total:
            self._ask_for_next(chunk, leader, now)
            return
        try:
            self.name = self._snapshots.finish_incoming(incoming, self._directory)
        except DirectoryRefused as error:
            log.warning("a snapshot from the leader is damaged", error=str(error))
            self._mark = (0, 0)
            self.offset = 0
            return
        log.info("fetched a snapshot", name=self.name, bytes=self.offset)

    def close(self) -> None:
        """End the fetch, whether its snapshot has been adopted or is given up."""
        if self._incoming is not None:
            self._incoming.close()
            self._incoming = None
