"""Directory blocks for the chunks of an array. The groups of an adjacency count as chunks here.

A chunk is stored as blocks, which its forks usually share, plus a short *patch* with its
differences from those blocks. Blocks and patches are listed separately, so that a fork stores only
the patches again::

    top -> a directory for each 256 chunks: their patches
             -> a block list for each 16 chunks: their blocks

Opened roots share equal directories and block lists. The objects for chunks are created lazily
(``Unopened``), or reused from another opened root. So an opened fork needs memory only for its own
directories, and for the changed chunks that it uses.

A *chunk* has the cells of 4,096 consecutive ids. A *root* is one version of the graph, a *fork* is
a copy-on-write copy of it, and a *piece* is one of its arrays or adjacencies. A ``ChunkRecord`` is
the stored form of one chunk: (blocks, patch). ``write_directories`` and ``open_directories`` are
the entry points. The caller supplies the conversion of a single chunk.

For example, if only chunk 300 of a column has changed in a few cells, a checkpoint writes a new
directory for the chunks 256 to 511, which has the new patch and names the same block lists as
before.
"""

import threading
import weakref
from collections.abc import Callable, Hashable, Iterable, Iterator, MutableMapping
from functools import partial
from itertools import chain, groupby
from typing import Any, Protocol

from msgspec import Struct

from rayft.graph.limits import ID_MAX
from rayft.graph.storage.base.blocks import (
    Block,
    BlockSource,
    DirectoryReader,
    DirectoryWriter,
    Shared,
    Sink,
    Steps,
)
from rayft.graph.storage.cells.chunk_index import CHUNK_BITS
from rayft.graph.storage.cells.packing import Packing

# A directory covers 2^8 = 256 chunks, and a block list 2^4 = 16.
_DIRECTORY_BITS = 8
_BLOCK_LIST_BITS = 4

# The blocks of one chunk or adjacency group, each with its number of entries.
Blocks = tuple[tuple[Block, int], ...]
ChunkRecord = tuple[Blocks, bytes]


class ChunkFactory[T](Protocol):
    """Creates the chunks of one array, or the groups of one adjacency, from their stored form."""

    # Roots can share a chunk only if it has the same kind, number and blocks in each of them.
    @property
    def kind(self) -> Hashable: ...

    def make(self, blocks: Blocks, patch: bytes, shared: Shared) -> T:
        """Create a chunk without reading its blocks. Raises ``CorruptionError``."""

    def fits(self, chunk: T, patch: bytes) -> bool:
        """Whether another root's chunk with the same blocks can be reused for this patch."""


class _BlockList(dict[int, Blocks]):
    """A parsed block list, which maps the numbers of chunks or groups to their blocks."""

    __slots__ = ("__weakref__", "_is_marked", "name")

    def __init__(self, parent: DirectoryReader, name: bytes) -> None:
        self.name = name
        self._is_marked = False
        block_list = parent.directory(name)
        while block_list.has_more:
            number, count = block_list.numbers(2)
            if number >= ID_MAX >> CHUNK_BITS:
                raise block_list.malformed()
            self[number] = tuple(
                [(block_list.next_block(), size) for size in block_list.numbers(count)]
            )

    def blocks(self) -> list[Block]:
        return [block for blocks in self.values() for block, _ in blocks]

    def mark_narrow(self) -> None:
        """Record that the listed blocks may have narrow forms."""
        if not self._is_marked:
            for block in self.blocks():
                block.is_narrow = True
            self._is_marked = True


class _OpenedDirectory(Struct, frozen=True, weakref=True):
    """An opened directory of up to 256 chunks or groups, numbered from ``first`` on.

    ``places`` has one byte, ``number - first``, for each of them that has a patch. ``patches`` has
    those patches end to end, and ``lengths`` has the size of each. If ``first`` is 256 and the
    chunks 258 and 300 have patches of 11 and 22 bytes, ``places`` is ``bytes([2, 44])`` and
    ``lengths`` is ``(11, 22)``.
    """

    block_lists: tuple[_BlockList, ...]
    first: int
    places: bytes
    lengths: tuple[int, ...]
    patches: bytes

    def numbers(self) -> set[int]:
        """Return the numbers of all chunks that have blocks or a patch."""
        return {self.first + place for place in self.places}.union(*self.block_lists)

    def chunk(self, number: int) -> ChunkRecord | None:
        """Return the blocks and the patch of the chunk ``number``, or None if it does not exist."""
        blocks = next(
            (block_list[number] for block_list in self.block_lists if number in block_list), ()
        )
        place = self.places.find(number - self.first)
        if place < 0:
            return (blocks, b"") if blocks else None
        start = sum(self.lengths[:place])
        return blocks, self.patches[start : start + self.lengths[place]]

    def chunks(self) -> Iterator[tuple[int, ChunkRecord]]:
        """Yield each chunk with its number, ascending."""
        blocks: dict[int, Blocks] = {}
        for block_list in self.block_lists:
            blocks.update(block_list)
        patches = {}
        start = 0
        for place, length in zip(self.places, self.lengths, strict=True):
            patches[self.first + place] = self.patches[start : start + length]
            start += length
        for number in sorted(blocks.keys() | patches.keys()):
            yield number, (blocks.get(number, ()), patches.get(number, b""))


class Unopened[T](MutableMapping[int, T]):
    """A lazily loaded mapping of the stored chunks of an array, or groups of an adjacency.

    A lookup builds only the requested chunk. After as many lookups as there are chunks, or on any
    other use, this object builds the whole dictionary and assigns it to ``attribute`` of ``piece``.
    """

    def __init__(
        self,
        piece: object,
        attribute: str,
        factory: ChunkFactory[T],
        opened: list[_OpenedDirectory],
        shared: Shared,
        packing: Packing,
    ) -> None:
        self._piece = weakref.ref(piece)
        self._attribute = attribute
        self._factory = factory
        self._shared = shared
        self._pack_names = packing.block_names  # the packs themselves would keep old files open
        self._directories = {directory.first >> _DIRECTORY_BITS: directory for directory in opened}
        self._count = self._lookups_left = sum([len(directory.numbers()) for directory in opened])
        # ``_made`` has the chunks that single lookups have built. ``_chunks`` is the whole
        # dictionary, once it has been built.
        self._made: dict[int, T] = {}
        self._chunks: dict[int, T] | None = None
        self._lock = threading.Lock()

    def stored(self) -> Iterator[tuple[int, ChunkRecord]]:
        """Yield (number, (blocks, patch)) for each stored chunk or group, in ascending order."""
        for directory in self._directories.values():
            yield from directory.chunks()

    def locate(self, source: BlockSource) -> None:
        """Locate moved blocks again, and drop cached chunks, which may use the old locations."""
        self._made = {}
        for directory in self._directories.values():
            for block_list in directory.block_lists:
                for block in block_list.blocks():
                    block.locate(source)

    @property
    def size_bytes(self) -> int:
        """The size of the patches, which is the most that other roots do not share."""
        return sum([len(directory.patches) for directory in self._directories.values()])

    def _open(self) -> dict[int, T]:
        """Create all chunks, and replace this mapping in its piece by their dictionary."""
        with self._lock:
            if self._chunks is None:
                self._chunks = {
                    number: self._create_or_reuse(number, *chunk) for number, chunk in self.stored()
                }
                if (piece := self._piece()) is not None:
                    setattr(piece, self._attribute, self._chunks)
            return self._chunks

    def _create_or_reuse(self, number: int, blocks: Blocks, patch: bytes) -> T:
        """Create one chunk, or reuse the equal one of another opened root."""
        if (made := self._made.get(number)) is not None:
            return made
        # The shared cache holds only the first patched version of a chunk, usually the parent's. A
        # cache entry for each fork's version would take as much memory as the chunk itself. The key
        # includes the pack, because cached digests depend on which ids the slots hold.
        factory = self._factory
        key = factory.kind, number, blocks, not patch, self._pack_names.get(number)
        shared_chunk: T | None = self._shared.get(key)
        if shared_chunk is not None and factory.fits(shared_chunk, patch):
            return shared_chunk
        chunk = factory.make(blocks, patch, self._shared)
        if shared_chunk is None:
            self._shared[key] = chunk
        return chunk

    def copy(self) -> dict[int, T]:
        return self._open().copy()

    def __getitem__(self, number: int) -> T:
        self._lookups_left -= 1
        if self._lookups_left <= 0 or self._chunks is not None:
            return self._open()[number]
        directory = self._directories.get(number >> _DIRECTORY_BITS)
        stored = None if directory is None else directory.chunk(number)
        if stored is None:
            raise KeyError(number)
        chunk = self._made[number] = self._create_or_reuse(number, *stored)
        return chunk

    def __setitem__(self, number: int, chunk: T) -> None:
        self._open()[number] = chunk

    def __delitem__(self, number: int) -> None:
        del self._open()[number]

    def __iter__(self) -> Iterator[int]:
        if self._chunks is not None:
            return iter(self._chunks)
        return chain.from_iterable(
            [sorted(directory.numbers()) for directory in self._directories.values()]
        )

    def __len__(self) -> int:
        return self._count if self._chunks is None else len(self._chunks)


def write_directories[T](
    chunks: MutableMapping[int, T],
    write: Callable[[T], ChunkRecord],
    sink: Sink,
    top: DirectoryWriter,
) -> Steps[None]:
    """Write chunks or adjacency groups to ``sink``, and list their directories in ``top``.

    ``write`` stores the blocks of one of them. ``chunks`` must not change meanwhile.
    """
    stored: Iterable[tuple[int, ChunkRecord]]
    if isinstance(chunks, Unopened):
        stored = ((number, _keep_blocks(chunk, sink)) for number, chunk in chunks.stored())
    else:
        stored = ((number, write(chunks[number])) for number in sorted(chunks))
    count = 0
    for directory_number, members in groupby(stored, lambda item: item[0] >> _DIRECTORY_BITS):
        first = directory_number << _DIRECTORY_BITS
        top.directories.append((yield from _write_directory(first, members, sink, top)))
        count += 1
    top.numbers(count)


def _keep_blocks(chunk: ChunkRecord, sink: Sink) -> ChunkRecord:
    """Tell ``sink`` that the blocks of an unopened chunk are still in use, and return the chunk."""
    for block, _ in chunk[0]:
        block.keep(sink)  # cannot fail, since the block has been located
    return chunk


def _write_directory(
    first: int, chunks: Iterable[tuple[int, ChunkRecord]], sink: Sink, top: DirectoryWriter
) -> Steps[bytes]:
    """Write the directory of the chunks from ``first`` on, and return its block name."""
    directory = DirectoryWriter()
    patches = {}
    for _, members in groupby(chunks, lambda item: item[0] >> _BLOCK_LIST_BITS):
        block_list = DirectoryWriter()
        for number, (blocks, patch) in members:
            if blocks:
                block_list.numbers(number, len(blocks), *[size for _, size in blocks])
                for block, _ in blocks:
                    block_list.leaves.append(block.name)
                    top.has_narrow |= block.is_narrow
            # A chunk without any block is listed with its patch, even an empty one, or it would
            # vanish.
            if patch or not blocks:
                patches[number - first] = patch
            yield
        if block_list.leaves:
            directory.directories.append(block_list.put(sink))
    directory.numbers(first)
    directory.data(bytes(patches.keys()))
    directory.numbers(*map(len, patches.values()))
    directory.data(b"".join(patches.values()))
    return directory.put(sink)


def open_directories(
    piece: Any, attribute: str, factory: ChunkFactory[Any], top: DirectoryReader, packing: Packing
) -> None:
    """Lazily open the next chunks or groups in the directory ``top``, as ``piece.<attribute>``."""
    opened = []
    for _ in range(top.number()):
        reader = top.next_directory()
        opened.append(
            top.shared.get_or_make(("directory", reader.name), partial(_open_directory, reader))
        )
    if top.has_narrow:
        for block_list in chain.from_iterable(directory.block_lists for directory in opened):
            block_list.mark_narrow()
    setattr(piece, attribute, Unopened(piece, attribute, factory, opened, top.shared, packing))


def read_directories(top: DirectoryReader) -> Iterator[tuple[int, ChunkRecord]]:
    """Yield (number, (blocks, patch)) for the next chunks or groups in the directory ``top``."""
    for _ in range(top.number()):
        yield from _open_directory(top.next_directory()).chunks()


def _open_directory(directory: DirectoryReader) -> _OpenedDirectory:
    """Parse and check what ``_write_directory`` has written."""
    first = directory.number()
    places = directory.data()
    lengths = directory.numbers(len(places))
    patches = directory.data()
    if (
        first >= ID_MAX >> CHUNK_BITS
        or first % (1 << _DIRECTORY_BITS)
        or sum(lengths) != len(patches)
    ):
        raise directory.malformed()
    block_lists = [
        directory.shared.get_or_make(("block_list", name), partial(_BlockList, directory, name))
        for name in directory.directories
    ]
    return _OpenedDirectory(tuple(block_lists), first, places, lengths, patches)
