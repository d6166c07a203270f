"""Blocks: immutable byte strings that are named by a hash of their contents.

Whoever keeps blocks gives a ``Sink`` to write to and a ``BlockSource`` to read from. Blocks refer
to each other by name only, so they can be moved between files and hosts without being understood.

A *directory* is a block that lists other blocks::

    u32 number of directories, u32 number of leaves, their names, a description

A leaf lists nothing. So the blocks of a root can be found without knowing what they hold.

A *root* is one version of the graph, which a checkpoint stores as a tree of blocks. An ``Extent``
is a block's place in a file. ``DirectoryWriter`` and ``DirectoryReader`` must be called in the same
order, since a description has no field names.

For example, a caller writes a directory with one leaf, and reads it again::

    writer = DirectoryWriter()
    writer.numbers(42)
    writer.leaves.append(put(sink, b"data"))
    name = writer.put(sink)

    reader = DirectoryReader(source, name)
    reader.number(), reader.next_block().read()  # 42 and b"data"
"""

import hashlib
import struct
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable, Generator, Hashable, Iterator
from typing import Any, Protocol
from weakref import WeakValueDictionary

from rayft.graph.errors import CorruptionError

# A block's name is the first 192 bits of its SHA-256. That is enough to rule out collisions, and a
# multiple of 8 bytes keeps arrays aligned.
NAME_BYTES = 24

_COUNTS = struct.Struct("<II")
_LENGTH = struct.Struct("<I")

# A generator that yields wherever its work may be paused, and returns the result.
type Steps[T] = Generator[None, None, T]


class Sink(Protocol):
    """The destination to which the blocks of a root are written."""

    def keep(self, name: bytes) -> bool:
        """Mark a block as used by the root that is being written.

        Returns False if the sink lacks the block, in which case the caller must ``put`` it.
        """

    def put(self, name: bytes, data: bytes) -> None:
        """Store a block, which is used by the root."""


class MendingSink(ABC):
    """A sink that can repair its damaged blocks when the same blocks are written again."""

    @abstractmethod
    def offer(self, name: bytes, data: bytes) -> None:
        """Replace the stored block ``name`` with ``data`` if the stored copy is damaged."""


class SeparatingSink(ABC):
    """A sink that keeps the blocks of sorted runs apart, because merges soon replace them."""

    @abstractmethod
    def put_run(self, name: bytes, data: bytes) -> None:
        """Store a block of a run, as ``Sink.put`` would."""


class Extent(Protocol):
    """A handle to a block's storage location. The block stays readable while the handle lives."""

    def read(self) -> memoryview:
        """The block's verified bytes, read-only and aligned to 8. Raises ``CorruptionError``."""

    @property
    def moved(self) -> bool:
        """Whether the block has moved, so that this extent should be released."""


class PeekableExtent(ABC):
    """A block location that allows small reads without verifying the whole block."""

    __slots__ = ()

    @abstractmethod
    def peek(self, start: int, size: int) -> bytes | None:
        """Return bytes that the caller must verify, or None if the caller should ``read``."""


class BlockSource(Protocol):
    """Locates stored blocks by name."""

    def find(self, name: bytes) -> Extent | None:
        """Return a block's location, or None if the block is missing. Does not read the block."""


class Store(Sink, BlockSource, Protocol):
    """A sink whose blocks can be read back as soon as they are written."""


def block_name(data: bytes | memoryview) -> bytes:
    """Return the content hash that names a block."""
    return hashlib.sha256(data).digest()[:NAME_BYTES]


def put(sink: Sink, data: bytes, *, is_run: bool = False) -> bytes:
    """Write a block to ``sink`` unless it is already there, and return the block's name.

    ``is_run`` marks a block of a sorted run, which a later merge replaces.
    """
    name = block_name(data)
    if sink.keep(name):
        if isinstance(sink, MendingSink):
            sink.offer(name, data)
    elif is_run and isinstance(sink, SeparatingSink):
        sink.put_run(name, data)
    else:
        sink.put(name, data)
    return name


def _require_extent(source: BlockSource, name: bytes) -> Extent:
    """Return the location of a required block. Raises ``CorruptionError`` if it is missing."""
    extent = source.find(name)
    if extent is None:
        raise CorruptionError(f"block {name.hex()} of the stored graph is missing")
    return extent


class Block:
    """A reference to a stored block, which holds a piece of a root.

    ``extent`` is the block's location. For a newly written block, it is None until ``locate`` finds
    the block. ``parsed`` caches the readers' views of the bytes, and is cleared when the block
    moves. ``is_narrow`` is set if the block may have a narrow form (``stored/roots.py``).
    """

    __slots__ = ("__weakref__", "extent", "is_narrow", "name", "parsed")

    def __init__(
        self, name: bytes, extent: Extent | None = None, *, is_narrow: bool = False
    ) -> None:
        self.name = name
        self.extent = extent
        self.is_narrow = is_narrow
        self.parsed: Any = None

    def locate(self, source: BlockSource) -> bool:
        """Find the block's location if it is unknown or has moved. Returns whether it is known."""
        extent = self.extent
        if extent is None or extent.moved:
            found = source.find(self.name)
            if found is not None:
                extent = self.extent = found
                self.parsed = None
        return extent is not None

    def read(self) -> memoryview:
        """Read the block, which must have been located. Raises ``CorruptionError``."""
        assert self.extent is not None
        return self.extent.read()

    def keep(self, sink: Sink) -> bool:
        """Ensure that ``sink`` has the block. Returns False if it is missing and unavailable."""
        if sink.keep(self.name):
            return True
        if self.extent is None:
            return False
        sink.put(self.name, self.read().tobytes())
        return True

    def malformed(self) -> CorruptionError:
        """The error for a block whose checksum fits, but whose contents make no sense."""
        return CorruptionError(f"block {self.name.hex()} of the stored graph is malformed")


class _MemoryExtent:
    """The location of a block that lies in memory."""

    __slots__ = ("_data",)
    moved = False

    def __init__(self, data: bytes) -> None:
        self._data = data

    def read(self) -> memoryview:
        return memoryview(self._data)


def held_block(data: bytes) -> Block:
    """Present bytes in memory as a block. It has no name, and no directory may list it."""
    return Block(b"", _MemoryExtent(data))


def put_readable(store: Store, data: bytes) -> Block:
    """Write a block to ``store``, and return it located and ready to read."""
    name = put(store, data)
    return Block(name, _require_extent(store, name))


class Shared(WeakValueDictionary[Hashable, Any]):
    """A weak cache of the objects of opened roots, keyed by their contents."""

    def get_or_make[T](self, key: Hashable, make: Callable[[], T]) -> T:
        """Return the object cached under ``key``, creating it with ``make`` if there is none."""
        cached: T | None = self.get(key)
        if cached is None:
            cached = self[key] = make()
        return cached


class DirectoryWriter:
    """Builds a directory block: a list of child blocks, and a description of numbers and bytes.

    ``DirectoryReader`` returns the items in the order in which they were written. ``has_narrow``
    is set by whoever lists a narrow block below this directory.
    """

    __slots__ = ("_description", "directories", "has_narrow", "leaves")

    def __init__(self) -> None:
        self.directories: list[bytes] = []
        self.leaves: list[bytes] = []
        self.has_narrow = False
        self._description = bytearray()

    def numbers(self, *numbers: int) -> None:
        """Append integers to the description, in 64 bits each."""
        self._description += struct.pack(f"<{len(numbers)}q", *numbers)

    def replace_first_number(self, number: int) -> None:
        struct.pack_into("<q", self._description, 0, number)

    def data(self, data: bytes) -> None:
        """Append a byte string to the description, after its length."""
        self._description += _LENGTH.pack(len(data))
        self._description += data

    def put(self, sink: Sink) -> bytes:
        """Write the directory block, and return its name. ``sink`` must have all its children."""
        counts = _COUNTS.pack(len(self.directories), len(self.leaves))
        return put(sink, b"".join([counts, *self.directories, *self.leaves, self._description]))


class DirectoryReader:
    """Parses a directory block item by item. Any method may raise ``CorruptionError``.

    The owner sets ``has_narrow`` if the blocks below this directory may have narrow forms.
    """

    __slots__ = (
        "_block",
        "_data",
        "_position",
        "directories",
        "has_narrow",
        "leaves",
        "shared",
        "source",
    )

    def __init__(self, source: BlockSource, name: bytes, shared: Shared | None = None) -> None:
        self.source = source
        self.has_narrow = False
        self.shared = Shared() if shared is None else shared
        self._block = Block(name, _require_extent(source, name))
        self._data = self._block.read().tobytes()
        self._position = 0
        directories, leaves = _COUNTS.unpack(self._take(_COUNTS.size))
        self.directories = self._names(directories)
        self.leaves = self._names(leaves)

    def _take(self, length: int) -> bytes:
        start = self._position
        self._position = end = start + length
        if not start <= end <= len(self._data):
            raise self.malformed()
        return self._data[start:end]

    def _names(self, count: int) -> deque[bytes]:
        listed = self._take(NAME_BYTES * count)
        return deque([listed[at : at + NAME_BYTES] for at in range(0, len(listed), NAME_BYTES)])

    def numbers(self, count: int) -> tuple[int, ...]:
        """Read the next ``count`` integers. A negative one means that the block is malformed."""
        data = self._take(8 * count)
        numbers = struct.unpack(f"<{count}q", data)
        if count and min(numbers) < 0:
            raise self.malformed()
        return numbers

    def number(self) -> int:
        return self.numbers(1)[0]

    def data(self) -> bytes:
        return self._take(_LENGTH.unpack(self._take(_LENGTH.size))[0])

    def next_name(self) -> bytes:
        """The name of the next leaf."""
        if not self.leaves:
            raise self.malformed()
        return self.leaves.popleft()

    def block(self, name: bytes) -> Block:
        """Locate the leaf block ``name`` without reading it."""
        return self.shared.get_or_make(
            name, lambda: Block(name, _require_extent(self.source, name))
        )

    def next_block(self) -> Block:
        return self.block(self.next_name())

    def directory(self, name: bytes) -> DirectoryReader:
        return DirectoryReader(self.source, name, self.shared)

    def next_directory(self) -> DirectoryReader:
        if not self.directories:
            raise self.malformed()
        return self.directory(self.directories.popleft())

    @property
    def name(self) -> bytes:
        return self._block.name

    @property
    def has_more(self) -> bool:
        """Whether the directory's description has unread bytes."""
        return self._position < len(self._data)

    def malformed(self) -> CorruptionError:
        return self._block.malformed()


def blocks_of(top: bytes, source: BlockSource, seen: set[bytes] | None = None) -> Iterator[bytes]:
    """Yield the name of each block of a stored root once.

    The name of a directory is yielded before the directory is read.

    Args:
        seen: names to leave out, with all that they list. What is yielded is added to it.

    Raises:
        CorruptionError: a directory is missing or damaged.
    """
    seen = set() if seen is None else seen
    unvisited_directories = [top]
    while unvisited_directories:
        name = unvisited_directories.pop()
        if name in seen:
            continue
        seen.add(name)
        yield name
        directory = DirectoryReader(source, name)
        unvisited_directories += directory.directories
        for leaf in directory.leaves:
            if leaf not in seen:
                seen.add(leaf)
                yield leaf
