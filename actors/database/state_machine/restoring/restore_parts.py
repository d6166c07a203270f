"""Collects the parts of a backup that arrive through the log during a restore (``restorer.py``).

An upload consists of *blocks*: the first part is ``BLOCKS_MAGIC`` and the graph's UUID, and each
later part has whole records (``storage/packed_blocks.py``), the top block last. Checkpoints store
these blocks beside the graphs, so an upload may be larger than the memory, and a server that starts
or catches up half-way goes on with it.

An old log may have an *image* instead: a backup file of one graph. It stays in memory until the
restore ends, and no snapshot is taken meanwhile.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

from rayft._lazy_modules import LazyModule
from rayft.actors.database.state_machine.log_commands import RestorePart
from rayft.actors.database.storage.checkpoint import StoredGraph
from rayft.actors.database.storage.packed_blocks import split_records
from rayft.actors.database.storage.roots import ChangedRoots, Roots
from rayft.actors.database.storage.uploaded_blocks import UPLOAD, UploadedBlocks, UploadedGraph
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.base.blocks import BlockSource, Shared
from rayft.graph.storage.cdc.change_log import ChangeLog
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored.roots import Lender

if TYPE_CHECKING:
    from rayft.actors.database.storage import backup_file
else:
    backup_file = LazyModule("rayft.actors.database.storage.backup_file")


BLOCKS_MAGIC = b"RFTBLOK1"
# A checkpoint is due once this many uncompressed bytes of blocks have arrived since the last one.
CHECKPOINT_BYTES = 32 * 2**20


class RestoreParts:
    """The parts of an uploaded backup that this server has received through the log so far.

    Once the upload is complete, another thread may read ``parts`` and ask for the ``graph``.
    """

    def __init__(self, offer: Callable[[bytes, Callable[[], bytes]], None]) -> None:
        self.name = ""  # the restore's id; empty if none is in progress
        self.size = 0
        self.parts: list[memoryview] = []  # the received parts of a snapshot image
        self._blocks: UploadedBlocks | None = None
        self._uuid = ""
        self._uncaptured_bytes = 0
        self._is_captured = False
        # Called with each block's name and a loader of its bytes, to repair a damaged stored copy.
        self._offer = offer

    @property
    def held_bytes(self) -> int:
        """The size of the blocks that no checkpoint has yet, before compression."""
        return 0 if self._blocks is None else self._blocks.held_bytes

    @property
    def wants_checkpoint(self) -> bool:
        """Whether a checkpoint would free the memory, or the files, of uploaded blocks."""
        return self._uncaptured_bytes >= CHECKPOINT_BYTES or (self._is_captured and not self.name)

    def add(self, part: RestorePart) -> None:
        """Store a part of a backup. The first part of a new restore drops the earlier parts."""
        if part.offset == 0:
            self.clear()
            self.name = part.restore
        if (part.restore, part.offset) != (self.name, self.size):
            raise CorruptionError(
                f"a log entry is damaged: a part of a backup starts at byte {part.offset}, so it "
                f"does not follow the {self.size} bytes received so far"
            )
        if self._blocks is not None:
            blocks = split_records(part.data)
            self._blocks.add(blocks)
            for block in blocks:
                self._offer(block.name, block.unpack)
            self._uncaptured_bytes += sum(block.size for block in blocks)
        elif part.offset == 0 and part.data[: len(BLOCKS_MAGIC)] == BLOCKS_MAGIC:
            self._blocks = UploadedBlocks()
            self._uuid = str(part.data[len(BLOCKS_MAGIC) :], "ascii")
        else:
            self.parts.append(part.data)
        self.size += len(part.data)

    def clear(self) -> None:
        """Discard the parts, because the restore has ended or was dropped."""
        self.name = ""
        self.size = 0
        self.parts = []
        self._blocks = None

    def graph(self) -> Root:
        """The graph of a complete upload. Raises ``CorruptionError``."""
        parts = self.parts
        blocks = self._blocks
        uuid = self._uuid
        if blocks is None:
            return backup_file.load_backup(parts)
        root = blocks.open()
        root.database = uuid
        return root

    def branch(self, top: bytes, lend: Lender) -> Root:
        """Open the uploaded graph whose top block is ``top``. Raises ``CorruptionError``."""
        if (blocks := self._blocks) is None:
            raise CorruptionError("the backup's branches were not uploaded in block format")
        root = UploadedGraph(top, blocks, Shared()).open(lend)
        root.changes = ChangeLog()
        return root

    def added_to(self, roots: ChangedRoots) -> ChangedRoots:
        """Return a new checkpoint's ``roots``, extended by the blocks uploaded so far."""
        blocks = self._blocks
        self._uncaptured_bytes = 0
        self._is_captured = blocks is not None
        if blocks is not None:
            blocks.description = f"{self.name} {self.size} {self._uuid}".encode()
        elif UPLOAD not in roots.stored:
            return roots
        return ChangedRoots(roots.stored, {**roots.changes, UPLOAD: blocks and blocks.fork()})

    def adopt(self, checkpoint: BlockSource) -> None:
        """Free the memory of the uploaded blocks that ``checkpoint`` has now stored on disk."""
        if self._blocks is not None:
            self._blocks.adopt(checkpoint)

    def restore(self, roots: Roots) -> None:
        """Resume the upload that a snapshot has stored among its ``roots``, if there is one."""
        self.clear()
        if isinstance(stored := roots.get(UPLOAD), StoredGraph):
            self._blocks = UploadedBlocks.stored(stored.top, stored.checkpoint)
            self.name, size, self._uuid = self._blocks.description.decode().split(" ")
            self.size = int(size)
            self._is_captured = True
