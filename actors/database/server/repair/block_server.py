"""Serves blocks and checkpoints to other servers that are repairing their files.

``fetching.py`` is the other end, and ``rpc/repair_messages.py`` defines the messages.
"""

from collections.abc import Callable, Collection
from contextlib import suppress

from rayft.actors.base import limits
from rayft.actors.base.confinement import MACHINE, confined_to
from rayft.actors.database.rpc.repair_messages import (
    BlocksFound,
    BlocksWanted,
    CheckpointOffered,
    CheckpointWanted,
)
from rayft.actors.database.server.threads import MachineThread
from rayft.actors.database.storage.checkpoint import Checkpoint
from rayft.actors.database.storage.snapshots import SnapshotStore
from rayft.graph.errors import CorruptionError

# The size limits of one answer, which delays the Raft messages that are queued behind it.
ANSWER_BYTES_MAX = 512 * 1024
NAMES_MAX = 256


@confined_to(MACHINE)
class BlockServer:
    """Answers peers' requests for blocks, with those that pass their checksum."""

    def __init__(
        self, thread: MachineThread, snapshots: SnapshotStore, clock: Callable[[], float]
    ) -> None:
        self._thread = thread
        self._snapshots = snapshots
        self._clock = clock
        # The checkpoint offered to each peer, kept so that its files stay open.
        self._offered: dict[int, Checkpoint] = {}
        self._cut: dict[bytes, bytes] = {}  # the block that the last answer sent only in part
        self._asked_at = clock()

    def sweep(self) -> None:
        """Release the offered checkpoints if no peer has asked for a while."""
        if self._clock() - self._asked_at > limits.SNAPSHOT_LEASE_SECONDS:
            self._offered = {}
            self._cut = {}

    def blocks(self, peer: int, wanted: BlocksWanted) -> BlocksFound:
        """Return as many of the requested blocks as fit into one answer."""
        self._asked_at = self._clock()
        blocks: list[bytes | None] = []
        offset = wanted.offset
        room = ANSWER_BYTES_MAX
        # ``offset`` applies only to the first block. A block that does not fit is sent in part.
        for name in wanted.names[:NAMES_MAX]:
            data = self._cut.get(name) or self._read(peer, name)
            blocks.append(data and data[offset : offset + room])
            if data is not None and (room := room - max(len(data) - offset, 0)) < 0:
                self._cut = {name: data}
                break
            offset = 0
        return BlocksFound(wanted.question, blocks, is_cut=room < 0)

    def _read(self, peer: int, name: bytes) -> bytes | None:
        """An intact block from the newest checkpoint or the one offered to ``peer``, or None."""
        for checkpoint in filter(None, (self._snapshots.blocks.base, self._offered.get(peer))):
            with suppress(CorruptionError):  # this server now repairs the block, too
                if (data := checkpoint.read(name)) is not None:
                    return data
        return None

    def checkpoint(
        self, peer: int, wanted: CheckpointWanted, damaged: Collection[int]
    ) -> CheckpointOffered | None:
        """Offer a peer a checkpoint that is new enough, or start writing one.

        Returns None while this server is too far behind, or has no disk space for a checkpoint.
        """
        machine = self._thread.machine
        self._asked_at = self._clock()
        whole = [number for number in wanted.databases if number not in damaged]
        if not (whole and machine.has_graph):
            return CheckpointOffered(wanted.question, [])
        index, checkpoint = self._snapshots.base()
        if index >= wanted.at_least:
            self._offered[peer] = checkpoint
            return CheckpointOffered(wanted.question, whole, index, checkpoint.manifest.top)
        if machine.replica.applied_index < wanted.at_least or not self._snapshots.has_room():
            return None
        self._thread.save_now(wanted.at_least)
        return CheckpointOffered(wanted.question, whole)
