"""Collects the storage blocks of a database that is moving to this Raft group.

They come through the log, and checkpoints store them, as with a restore. Unlike those of a restore
they outlast a change of leader, because the source may by then have given the database up.
"""

from msgspec import msgpack

from rayft.actors.database.moves.manifest import MoveManifest
from rayft.actors.database.state_machine.restoring.restore_parts import CHECKPOINT_BYTES
from rayft.actors.database.storage.checkpoint import StoredGraph
from rayft.actors.database.storage.packed_blocks import split_records
from rayft.actors.database.storage.roots import ChangedRoots, Roots
from rayft.actors.database.storage.uploaded_blocks import ARRIVAL, UploadedBlocks, UploadedGraph
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.base.blocks import DirectoryReader, Shared, blocks_of


class Arrivals:
    """The blocks received so far of a database that is moving to this group.

    Only the state machine's thread changes it.
    """

    def __init__(self) -> None:
        self.blocks = UploadedBlocks()
        self.received_bytes = 0  # the bytes received for this move since the server started
        self._uncaptured_bytes = 0

    @property
    def wants_checkpoint(self) -> bool:
        """Whether a checkpoint would free the memory, or the files, of received blocks."""
        return self._uncaptured_bytes >= CHECKPOINT_BYTES

    def add(self, records: bytes) -> None:
        blocks = split_records(records)
        self.blocks.add(blocks)
        size = sum(block.size for block in blocks)
        self._uncaptured_bytes += size
        self.received_bytes += size

    def clear(self) -> None:
        self.received_bytes = 0
        if self.blocks.names:
            self.blocks = UploadedBlocks()
            self._uncaptured_bytes = CHECKPOINT_BYTES

    def check(self, top: bytes) -> None:
        """Raise ``CorruptionError`` unless all blocks under ``top`` have arrived. Thread-safe."""
        blocks = self.blocks
        for name in blocks_of(top, blocks):
            if blocks.find(name) is None:
                raise CorruptionError(f"block {name.hex()} of the database has not arrived")

    def manifest(self, top: bytes) -> MoveManifest:
        return msgpack.decode(DirectoryReader(self.blocks, top).data(), type=MoveManifest)

    def graphs(self, manifest: MoveManifest) -> Roots:
        """The received graphs that ``manifest`` lists, keyed by number. None of them is opened."""
        shared = Shared()
        return {n: UploadedGraph(top, self.blocks, shared) for n, top in manifest.tops.items()}

    def added_to(self, roots: ChangedRoots) -> ChangedRoots:
        """Return a new checkpoint's ``roots``, extended by the blocks received so far."""
        blocks = self.blocks.fork() if self.blocks.names else None
        self._uncaptured_bytes = 0
        if blocks is None and ARRIVAL not in roots.stored:
            return roots
        return ChangedRoots(roots.stored, {**roots.changes, ARRIVAL: blocks})

    def restore(self, roots: Roots) -> None:
        """Resume from the received blocks that a snapshot has stored among its ``roots``."""
        self.blocks = UploadedBlocks()
        self.received_bytes = 0
        if isinstance(stored := roots.get(ARRIVAL), StoredGraph):
            self.blocks = UploadedBlocks.stored(stored.top, stored.checkpoint)
