"""The compressed form of blocks, used in backups, restores and backup folders.

Each block is one *record*::

    name 24 bytes | size of the block u32 | length of the frame u32 | a Zstandard frame

The name is a hash of the block (``graph/storage/base/blocks.py``), so a record needs no checksum.
"""

import struct
from collections.abc import Iterator
from typing import NamedTuple

import zstandard

from rayft.graph.errors import CorruptionError
from rayft.graph.storage.base.blocks import NAME_BYTES, block_name
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored.roots import write_root

_HEAD = struct.Struct(f"<{NAME_BYTES}sII")
_COMPRESSION_LEVEL = 1


class PackedBlock(NamedTuple):
    """A block's name, its size before compression, and its whole record."""

    name: bytes
    size: int
    record: bytes

    @classmethod
    def of(cls, name: bytes, data: bytes) -> PackedBlock:
        frame = zstandard.ZstdCompressor(level=_COMPRESSION_LEVEL).compress(data)
        return cls(name, len(data), _HEAD.pack(name, len(data), len(frame)) + frame)

    def unpack(self) -> bytes:
        """Decompress the block and verify it. Raises ``CorruptionError``."""
        frame = memoryview(self.record)[_HEAD.size :]
        try:
            if zstandard.frame_content_size(frame) == self.size:
                data = zstandard.ZstdDecompressor().decompress(frame)
                if block_name(data) == self.name:
                    return data
        except zstandard.ZstdError:
            pass
        raise CorruptionError(f"block {self.name.hex()} has a wrong checksum")


class RecordSplitter:
    """Splits a byte stream, fed in pieces of any size, into the records of compressed blocks."""

    def __init__(self) -> None:
        self.rest = bytearray()  # the beginning of the next record

    def feed(self, data: bytes | memoryview) -> list[PackedBlock]:
        """Return the blocks whose records are complete by now. They are not verified."""
        rest = self.rest
        blocks = []
        start = 0
        rest += data
        while start + _HEAD.size <= len(rest):
            name, size, length = _HEAD.unpack_from(rest, start)
            end = start + _HEAD.size + length
            if end > len(rest):
                break
            blocks.append(PackedBlock(name, size, bytes(rest[start:end])))
            start = end
        del rest[:start]
        return blocks


def split_records(data: bytes | memoryview) -> list[PackedBlock]:
    """Split complete records into blocks, without verifying them. Raises ``CorruptionError``."""
    splitter = RecordSplitter()
    blocks = splitter.feed(data)
    if splitter.rest:
        raise CorruptionError("it ends in the middle of a block")
    return blocks


def split_names(data: bytes) -> list[bytes]:
    """Split concatenated block names into a list."""
    return [data[start : start + NAME_BYTES] for start in range(0, len(data), NAME_BYTES)]


class BlockPacker:
    """A ``Sink`` that compresses the blocks of graphs, skipping ``known`` and repeated ones."""

    def __init__(self, known: set[bytes]) -> None:
        self._known = known
        self._used_names: dict[bytes, None] = {}
        self._ready: list[PackedBlock] = []
        self.names: list[bytes] = []  # the names of all blocks of the last root, the top one last

    def pack(self, root: Root) -> Iterator[PackedBlock]:
        """Yield the new blocks of ``root``, which must not change meanwhile; then set ``names``."""
        self._used_names = {}
        for _ in write_root(root, self):
            yield from self._take_ready()
        yield from self._take_ready()
        # ``_used_names`` may also name old blocks whose bytes the root no longer had, so that it
        # wrote new blocks in their place. Leave those names out.
        self.names = [name for name in self._used_names if name in self._known]

    def _take_ready(self) -> list[PackedBlock]:
        ready = self._ready
        self._ready = []
        return ready

    def keep(self, name: bytes) -> bool:
        self._used_names[name] = None
        return name in self._known

    def put(self, name: bytes, data: bytes) -> None:
        if not self.keep(name):
            self._known.add(name)
            self._ready.append(PackedBlock.of(name, data))
