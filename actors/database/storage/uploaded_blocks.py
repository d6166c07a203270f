"""Collects a graph's blocks as they are uploaded. The graph opens once all have arrived.

Blocks are held compressed until a checkpoint has them, and are then read from its mapped files. A
checkpoint stores them as one directory that lists all of them as leaves.
"""

from collections.abc import Collection, Iterable

from msgspec import Struct

from rayft.actors.database.storage.packed_blocks import PackedBlock
from rayft.actors.upgrade.roots.reader import open_any_root
from rayft.graph.storage.base.blocks import (
    Block,
    BlockSource,
    DirectoryReader,
    DirectoryWriter,
    Extent,
    Shared,
    Sink,
    Steps,
)
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored.roots import Lender

# The pseudo graph number under which a checkpoint stores the uploaded blocks of a restore. No
# database, branch base or past state has this number.
UPLOAD = -(2**39)
ARRIVAL = UPLOAD - 1  # likewise, for the blocks of a database that is moving here


class _MemoryExtent:
    """An uploaded block held in memory.

    It reports itself as ``moved``, so that graphs switch to the copy in a file once there is one.
    """

    moved = True

    def __init__(self, block: PackedBlock) -> None:
        self.block = block

    def read(self) -> memoryview:
        return memoryview(self.block.unpack())


class UploadedBlocks:
    """The blocks of a graph being uploaded, as a ``BlockSource``. One thread changes it.

    ``description`` holds the caller's metadata, which is stored with the blocks.
    """

    def __init__(self) -> None:
        self.description = b""
        self.held_bytes = 0  # the size of the blocks in memory, before compression
        self._blocks: dict[bytes, Block] = {}
        self._last_name = b""

    @classmethod
    def stored(cls, top: bytes, source: BlockSource) -> UploadedBlocks:
        """Load the blocks that ``write`` has stored under ``top``. Raises ``CorruptionError``."""
        uploaded = cls()
        directory = DirectoryReader(source, top)
        uploaded.description = directory.data()
        uploaded._last_name = directory.data()
        uploaded._blocks = {name: directory.block(name) for name in directory.leaves}
        return uploaded

    @property
    def names(self) -> Collection[bytes]:
        return self._blocks.keys()

    def add(self, blocks: Iterable[PackedBlock]) -> None:
        for block in blocks:
            self._last_name = block.name
            if block.name not in self._blocks:
                self._blocks[block.name] = Block(block.name, _MemoryExtent(block))
                self.held_bytes += block.size

    def find(self, name: bytes) -> Extent | None:
        block = self._blocks.get(name)
        return None if block is None else block.extent

    def open(self, lend: Lender | None = None) -> Root:
        """Open the graph whose top block was added last. Raises ``CorruptionError``."""
        return open_any_root(self._last_name, self, lend=lend)

    def fork(self) -> UploadedBlocks:
        """A copy that another thread may ``write`` while this one grows."""
        twin = UploadedBlocks()
        twin.description = self.description
        twin._last_name = self._last_name
        twin._blocks = self._blocks.copy()
        return twin

    def write(self, sink: Sink) -> Steps[bytes]:
        """Write the blocks that ``sink`` lacks; return the name of a block that lists all."""
        writer = DirectoryWriter()
        writer.data(self.description)
        writer.data(self._last_name)
        for block in self._blocks.values():
            block.keep(sink)
            writer.leaves.append(block.name)
            yield
        return writer.put(sink)

    def adopt(self, source: BlockSource) -> None:
        """Free the memory of the blocks that ``source`` has, and read them from there instead."""
        self.held_bytes = 0
        for block in self._blocks.values():
            block.locate(source)
            if isinstance(block.extent, _MemoryExtent):
                self.held_bytes += block.extent.block.size


class UploadedGraph(Struct, frozen=True, eq=False):
    """One of several graphs among uploaded blocks (``roots.StoredRoot``)."""

    top: bytes
    blocks: UploadedBlocks
    shared: Shared

    def open(self, lend: Lender | None = None) -> Root:
        return open_any_root(self.top, self.blocks, shared=self.shared, lend=lend)
