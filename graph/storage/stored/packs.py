"""Stores a graph's packs, the id lists of merged chunks (``cells/packing.py``), as blocks.

A pack is a block with its ids, as 64-bit integers. The nodes and the relationships each have one
directory, which lists the first chunk, the last chunk and the size of each pack.

After many deletions, compaction moves the survivors of several chunks of 4,096 ids into one chunk.
Their *pack* lists their ids, and an id's position in it is its *slot* in that chunk.

For example, if only the ids 7 and 5,000 are left in the chunks 0 and 1, the directory has the
numbers ``0, 1, 2`` and names a block with ``[7, 5000]``. A *root* is one version of the graph, and
``top`` is its top directory block (``base/blocks.py``). ``root.alive`` is its bitmap of nodes, and
``root.table`` its relationship table.
"""

from functools import partial

from rayft.graph.limits import ID_MAX
from rayft.graph.storage.base.blocks import (
    Block,
    BlockSource,
    DirectoryReader,
    DirectoryWriter,
    Sink,
    Steps,
    put,
)
from rayft.graph.storage.cells.chunk_index import CHUNK_BITS, CHUNK_IDS
from rayft.graph.storage.cells.packing import Pack, Packing
from rayft.graph.storage.reading.state import RootState


def write_packs(root: RootState, sink: Sink, top: DirectoryWriter) -> Steps[None]:
    """Write a root's id-to-slot mappings (packs) to ``sink``, and list them in ``top``.

    The root must not change meanwhile.
    """
    for entities in (root.alive, root.table):
        writer = DirectoryWriter()
        for pack in entities.packing.packs.values():
            block = pack.block
            if block is None or not block.keep(sink):
                block = pack.block = Block(put(sink, pack.ids.tobytes()))
            writer.numbers(pack.first, pack.last, pack.size)
            writer.leaves.append(block.name)
            yield
        top.directories.append(writer.put(sink))


def open_packs(root: RootState, top: DirectoryReader) -> None:
    """Open a new root's id-to-slot mappings (packs) from the next directories in ``top``."""
    for of_nodes in (True, False):
        directory = top.next_directory()
        packing = top.shared.get_or_make(
            ("packing", directory.name), partial(_parse_packing, directory)
        )
        root.set_packing(of_nodes, packing)


def _parse_packing(directory: DirectoryReader) -> Packing:
    """Read and check the list of packs in a directory. Their ids are read on first use."""
    packs = []
    previous_last = -1
    while directory.has_more:
        first, last, size = directory.numbers(3)
        # The packs must ascend without overlapping, and each must fit into one chunk.
        if not (previous_last < first <= last < ID_MAX >> CHUNK_BITS and 0 < size <= CHUNK_IDS):
            raise directory.malformed()
        packs.append(Pack(first, last, size, directory.next_block()))
        previous_last = last
    return Packing(packs)


def adopt_packs(root: RootState, source: BlockSource) -> None:
    """Switch a root's already stored packs to reading their ids from ``source``."""
    for entities in (root.alive, root.table):
        for pack in entities.packing.packs.values():
            pack.adopt(source)
