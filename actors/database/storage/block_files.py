"""Writes files of immutable blocks once, and maps them into memory for reading.

A *block* is a piece of a graph (``graph/storage/base/blocks.py``). Its name is a hash of its
bytes, so the name is also its checksum, and equal blocks are stored once. A file holds blocks,
each at a multiple of ``ALIGNMENT``, and then their parity (``parity.py``), which earlier releases
did not write. A table (``block_table.py``) says where the blocks are.

A *place* is the tuple (block name, file number, offset, size).

For example, file 7 (``000000000007.blocks``) with a block ``a`` of 20 bytes and a block ``b`` of
16::

  offset  0        20         32       48
          | a      | zeros    | b      | parity ...

  places  (name of a, 7, 0, 20) and (name of b, 7, 32, 16)

``BlockWriter`` writes such a file, and its ``finish`` opens it as a ``BlockFile``. A graph refers
to each of its blocks by a ``MappedBlock``.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from rayft.actors.database.storage.disk import AppendFile, Disk, MappedFile, release_pages
from rayft.actors.database.storage.parity import Parity, corrected, read_leniently, syndrome_of
from rayft.graph.storage.base.blocks import PeekableExtent, block_name

ALIGNMENT = 16
# A block file is synced whenever it has grown by this many bytes, so that the log's syncs on the
# same disk never wait for a whole file.
SYNC_BYTES = 8 * 2**20
# Small blocks are written, and read back, in portions of this size. Each system call releases the
# GIL, and a busy server takes milliseconds to return it.
_PORTION_BYTES = 128 * 1024
_SUFFIX = ".blocks"

Place = tuple[bytes, int, int, int]  # a block's name, file, offset and size
# The callback for a damaged block. It receives the block's place, a description of the damage, and
# whether the mapped bytes were in use. It returns a good copy, or raises an error.
type OnBadBlock = Callable[[Place, str, bool], bytes]


def padded(size: int) -> int:
    """The bytes that a block of ``size`` bytes takes in its file."""
    return -(-max(size, 1) // ALIGNMENT) * ALIGNMENT


def file_name(number: int) -> str:
    return f"{number:012d}{_SUFFIX}"


def file_number(name: str) -> int | None:
    """The number of the block file with this name; None if it is another kind of file."""
    digits = name.removesuffix(_SUFFIX)
    return int(digits) if digits != name and digits.isdecimal() else None


class _MissingFile:
    """An empty stand-in for a block file that is missing."""

    view = memoryview(b"")

    def read(self, offset: int, size: int) -> bytes:
        return b""


class BlockFile:
    """An open file of blocks. It stays readable after its removal, while anything refers to it.

    Its blocks end at ``length``. If the file is shorter or missing, ``loss`` describes that, and
    the blocks that it lacks count as damaged. ``is_verified`` says that this process has just
    written the file. Thread-safe.
    """

    def __init__(
        self,
        disk: Disk,
        path: str,
        length: int,
        on_bad_block: OnBadBlock,
        *,
        is_verified: bool = False,
    ) -> None:
        self.path = path
        try:
            self._file: MappedFile = disk.map(path)
            self.loss = f"{path} ends too early" if len(self._file.view) < length else ""
        except FileNotFoundError:
            self._file = _MissingFile()
            self.loss = f"{path} is missing"
        self._on_bad_block = on_bad_block
        self._is_verified = is_verified
        self._verified_offsets: set[int] = set()  # of the blocks whose checksums were verified
        # The offsets of the blocks whose mapped bytes were handed out.
        self._viewed_offsets: set[int] = set()
        self.present_bytes = len(self._file.view)
        self.size = length
        self.is_left = False  # whether this file's blocks are moving to newer files
        # The byte ranges that held no live block when the file was renumbered (``holes.py``).
        self.unreachable: Sequence[range] = ()

    def linked(self, disk: Disk, path: str) -> BlockFile | None:
        """Hard-link the file at ``path`` and open the link; None if holes cannot be punched."""
        if self.loss or not disk.link(self.path, path):
            return None
        file = BlockFile(disk, path, self.size, self._on_bad_block, is_verified=self._is_verified)
        file._verified_offsets = self._verified_offsets.copy()
        # Opening the link may have failed because of another process's lock.
        return None if file.loss else file

    def read_bytes(self, offset: int, size: int) -> bytes:
        """Read bytes without verifying them. Raises ``OSError``."""
        return self._file.read(offset, size)

    def has_verified(self, offset: int) -> bool:
        return self._is_verified or offset in self._verified_offsets

    def view(self, place: Place) -> memoryview:
        """The mapped bytes of a block, which is verified at its first use."""
        _, _, offset, size = place
        if not self.has_verified(offset):
            data = self.read(place)
            if offset not in self._verified_offsets:
                # The stored block is damaged, and ``data`` is an intact copy.
                return memoryview(data)
        self._viewed_offsets.add(offset)
        return self._file.view[offset : offset + size]

    def read(self, place: Place) -> bytes:
        """Read a block and verify it.

        The bytes come from a system call and not from the mapping. So other threads run while the
        disk works, and a bad sector is an error instead of SIGBUS.
        """
        _, _, offset, size = place
        data_or_error = _read_verified(self._file.read, place, self.path)
        if isinstance(data_or_error, bytes):
            self._verified_offsets.add(offset)
            return data_or_error
        self._is_verified = False
        self._verified_offsets.discard(offset)
        # If the block lies beyond the file's end, report that instead of a wrong checksum.
        damage = self.loss if offset + size > self.present_bytes else data_or_error
        return self._on_bad_block(place, damage, offset in self._viewed_offsets)

    def release_pages(self) -> None:
        release_pages(self._file)

    def corrected(self, places: Iterable[Place]) -> Iterator[tuple[bytes, bytes]]:
        """Yield the names and good bytes of those damaged blocks that the parity restores.

        This reads the whole file.
        """
        if self.present_bytes > self.size:
            syndrome = syndrome_of(self._file.read, self.size)
            for name, _, offset, size in places:
                data = read_leniently(self._file.read, offset, size)
                if (repaired := corrected(name, offset, data, syndrome)) is not None:
                    yield name, repaired

    def is_sound(self, place: Place) -> bool:
        """Verify a block unless that was done before, without reporting damage."""
        _, _, offset, _ = place
        if self.has_verified(offset):
            return True
        if is_good := isinstance(_read_verified(self._file.read, place, self.path), bytes):
            self._verified_offsets.add(offset)
        return is_good


def _read_verified(read: Callable[[int, int], bytes], place: Place, path: str) -> bytes | str:
    """Read a block and verify its checksum. Returns its bytes, or else an error message."""
    name, _, offset, size = place
    try:
        data = read(offset, size)
    except OSError as error:
        return f"{path} cannot be read at byte {offset} ({error.strerror})"
    if block_name(data) != name:
        return f"the block at byte {offset} of {path} has a wrong checksum"
    return data


type Files = Mapping[int, BlockFile]  # keyed by file number


class MappedBlock(PeekableExtent):
    """A graph's reference (``Extent``) to a block in a file. It keeps the file open."""

    __slots__ = ("_file", "_place")

    def __init__(self, file: BlockFile | BlockWriter, place: Place) -> None:
        self._file = file
        self._place = place

    def read(self) -> memoryview:
        return self._file.view(self._place)

    def peek(self, start: int, size: int) -> bytes | None:
        """Read a part of the block without verifying it; None if that is not possible."""
        file = self._file
        offset = self._place[2]
        if not isinstance(file, BlockFile):
            return None
        try:
            return file.read_bytes(offset + start, size)
        except OSError:
            return None

    @property
    def moved(self) -> bool:
        return self._file.is_left


class BlockWriter:
    """Writes one new file of blocks, which is created with its first block."""

    is_left = False

    def __init__(self, disk: Disk, directory: str, number: int, on_bad_block: OnBadBlock) -> None:
        self.number = number
        self.size = 0
        self._disk = disk
        self._path = f"{directory}/{file_name(number)}"
        self._on_bad_block = on_bad_block
        self._file: AppendFile | None = None
        self._synced_size = 0
        self._write_buffer = bytearray()
        self._parity = Parity()
        self._read_cache = 0, b""  # a read cache: the offset and the bytes last read from the file

    def add(self, name: bytes, data: bytes) -> Place:
        """Append a block. It is not durable before ``finish``."""
        if self._file is None:
            self._file = self._disk.append(self._path)
        offset = self.size
        self.size = self.size + padded(len(data))
        if len(data) >= _PORTION_BYTES:  # a large block is written without a copy
            self._flush()
            self._file.write(data)
            self._parity.add(data)
        else:
            self._write_buffer += data
        self._write_buffer += bytes(padded(len(data)) - len(data))
        if len(self._write_buffer) >= _PORTION_BYTES:
            self._flush()
        if self.size - self._synced_size >= SYNC_BYTES:
            self._flush()
            self._file.sync()
            self._synced_size = self.size
        return name, self.number, offset, len(data)

    def _flush(self) -> None:
        if self._file is not None and self._write_buffer:
            self._file.write(data := bytes(self._write_buffer))
            self._parity.add(data)
            self._write_buffer.clear()

    def view(self, place: Place) -> memoryview:
        """Read back a block that was added."""
        found = _read_verified(self._read, place, self._path)
        if isinstance(found, str):
            found = self._on_bad_block(place, found, False)
        return memoryview(found)

    def _read(self, offset: int, size: int) -> bytes:
        """Read bytes from the write buffer, the read cache, or else the file."""
        if (buffer_offset := offset - (self.size - len(self._write_buffer))) >= 0:
            return bytes(self._write_buffer[buffer_offset : buffer_offset + size])
        start, data = self._read_cache
        if not start <= offset <= start + len(data) - size:
            start = offset
            data = self._disk.read(self._path, offset, max(size, _PORTION_BYTES))
            self._read_cache = start, data
        return data[offset - start : offset - start + size]

    def finish(self) -> Files:
        """Sync the file, and return it opened, keyed by its number; empty if it has no block."""
        if self._file is None:
            return {}
        self._flush()
        self._file.write(self._parity.encode())
        self._file.sync()
        self.close()
        return {
            self.number: BlockFile(
                self._disk, self._path, self.size, self._on_bad_block, is_verified=True
            )
        }

    def close(self) -> None:
        file = self._file
        self._file = None
        if file is not None:
            file.close()

    def unlink(self) -> None:
        """Remove the file's name. The file that ``finish`` opened stays readable."""
        self._disk.remove(self._path)
