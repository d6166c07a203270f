"""Servers that keep the log and hold no graph: what witnesses and servers in quarantine share.

Such a server votes and acknowledges entries as any other does, so it counts in majorities. It
refuses all requests of clients. It cannot write snapshots of its own either, so it fetches those of
the leader, piece by piece, beside Raft's messages (``peer_messages.py``).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import structlog

from rayft.actors.errors import DirectoryRefused
from rayft.actors.raft.messages import Entry, EntryKind
from rayft.actors.raft.ready import SoftState
from rayft.actors.rpc.peer_messages import ImageChunk, ImageWanted, SendNote
from rayft.actors.state_machine.replica import Replica, Speculation
from rayft.actors.state_machine.state_machine import StateMachine
from rayft.actors.storage.disk import Disk
from rayft.actors.storage.roots import Roots
from rayft.actors.storage.snapshots import SnapshotMeta, SnapshotStore

__all__ = ["LogOnlyMachine", "LogOnlyReplica", "SnapshotFetch"]

log = structlog.get_logger()

# After so long without an answer a piece is asked for again.
RETRY_SECONDS = 2.0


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

    def role_changed(self, state: SoftState) -> None:
        self.replica.soft_state = state

    @property
    def _leader(self) -> int:
        """The id of the leader; 0 if there is none, or if this server leads."""
        leader = self.replica.soft_state.leader
        return 0 if leader == self.host.server_id else leader


class SnapshotFetch:
    """Fetches a snapshot file from the leader that covers the log up to ``at_least`` or further.

    The leader takes one if it has none (``threads.LogThread.send_image``). ``name`` is set when all
    of the file is in ``directory``, and has been checked as every snapshot is.
    """

    def __init__(
        self, disk: Disk, directory: str, post: Callable[[Any], None], at_least: int
    ) -> None:
        self._post = post
        self._at_least = at_least
        self._store = SnapshotStore(disk, directory)
        for name in self._store.names():
            self._store.remove(name)  # left by an earlier incarnation, or an abandoned fetch
        self._mark = (0, 0)  # index, term
        self.offset = 0  # bytes that are here
        self.name = ""
        self._asked_at = float("-inf")

    def sweep(self, leader: int, now: float) -> None:
        """Request the next chunk if that is due. ``leader`` is another server, or 0."""
        if leader and not self.name and now - self._asked_at >= RETRY_SECONDS:
            self._ask(leader, now)

    def _ask(self, leader: int, now: float) -> None:
        self._asked_at = now
        wanted = ImageWanted(self._at_least, *self._mark, self.offset)
        self._post(SendNote(leader, wanted))

    def take(self, chunk: ImageChunk, leader: int, now: float) -> None:
        """Store a chunk of the leader's snapshot. A chunk that is out of sequence is ignored."""
        if self.name or chunk.index < self._at_least or not chunk.data:
            return
        if chunk.offset == 0 and (chunk.index, chunk.term) != self._mark:
            self._mark, self.offset = (chunk.index, chunk.term), 0
        if (chunk.index, chunk.term, chunk.offset) != (*self._mark, self.offset):
            return
        self._store.receive(chunk.offset, chunk.data)
        self.offset += len(chunk.data)
        if self.offset < chunk.total:
            self._ask(leader, now)
            return
        try:
            self.name = self._store.finish()
        except DirectoryRefused as error:
            log.warning("a snapshot from the leader is damaged", error=str(error))
            self._mark, self.offset = (0, 0), 0
            return
        log.info("fetched a snapshot", name=self.name, bytes=self.offset)

    def give_up(self) -> None:
        """Abandon the fetch, and discard the partial file."""
        self._store.abandon()
