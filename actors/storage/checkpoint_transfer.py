"""A checkpoint on its way to another server, which takes only the blocks that it lacks.

A checkpoint travels like a snapshot file, as one run of bytes that is fetched by offsets::

    "RFTSEND1" | bytes of the manifest's file u64 | that file | the blocks, in the manifest's order

Once the receiver has the manifest, it knows the offset of each block. It skips the blocks that its
own newest checkpoint has, and verifies the others as they arrive. The newest blocks come last, so
a server that is a little behind skips once. It does not skip the blocks of its own files that are
due to be merged, because a witness writes no checkpoints that could merge them.
"""

from __future__ import annotations

import struct
from collections import deque
from dataclasses import dataclass

import numpy as np

from rayft.actors.storage.block_files import BlockWriter
from rayft.actors.storage.checkpoint import Checkpoint, Manifest
from rayft.actors.storage.merging import rows_to_move
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.stored.blocks import block_name

__all__ = ["MAGIC", "PREFIX", "BlockReceiver", "Outgoing"]

MAGIC = b"RFTSEND1"
PREFIX = struct.Struct("<8sQ")


class Outgoing:
    """The bytes that a checkpoint is sent as. No block leaves unless it was verified."""

    def __init__(self, manifest_file: bytes, checkpoint: Checkpoint) -> None:
        self._head = PREFIX.pack(MAGIC, len(manifest_file)) + manifest_file
        self._checkpoint = checkpoint
        sizes = checkpoint.manifest.places["size"]
        self._ends = len(self._head) + np.cumsum(sizes, dtype=np.int64)
        self.size = len(self._head) + checkpoint.size
        self._last = -1, b""  # the row and the bytes of the block in which the last read ended

    def read(self, offset: int, size: int) -> bytes:
        end = min(offset + size, self.size)
        parts = [self._head[offset:end]]
        offset += len(parts[0])
        while offset < end:
            row = int(np.searchsorted(self._ends, offset, side="right"))
            if self._last[0] != row:
                self._last = row, self._checkpoint.read(row)
            block = self._last[1]
            start = offset - (int(self._ends[row]) - len(block))
            parts.append(block[start : start + end - offset])
            offset += len(parts[-1])
        return b"".join(parts)


@dataclass(frozen=True, slots=True)
class _Lacking:
    """A block that the receiver lacks: its row in the manifest, and its span in the transfer."""

    row: int
    start: int
    end: int


def _kept_rows(manifest: Manifest, base: Checkpoint) -> set[int]:
    """The rows of ``base`` whose blocks ``manifest`` has, and which are to stay in their files."""
    shared = base.rows.keys() & manifest.places["name"].tolist()
    rows = np.array(sorted(base.rows[name] for name in shared), np.int64)
    live = base.manifest.places[rows]
    lacking = int(manifest.places["size"].sum()) - int(live["size"].sum())
    sizes = {number: file.size for number, file in base.files.items()}
    return set(np.delete(rows, rows_to_move(live, sizes, lacking)).tolist())


class BlockReceiver:
    """Writes the blocks of ``manifest`` that ``base`` lacks. The first block is at ``offset``."""

    def __init__(
        self, manifest: Manifest, offset: int, base: Checkpoint, file: BlockWriter
    ) -> None:
        self._manifest = manifest
        self._places = manifest.places.copy()  # each is replaced by the block's place on this disk
        self._file = file
        self._lacking: deque[_Lacking] = deque()
        self._block = bytearray()  # what has come of the first of them
        kept = _kept_rows(manifest, base)
        for row, (name, _, _, size) in enumerate(manifest.places.tolist()):
            if (own := base.rows.get(name, -1)) in kept:
                self._places[row] = base.place(own)
            else:
                self._lacking.append(_Lacking(row, offset, offset + size))
            offset += size
        self._end = offset

    @property
    def wanted(self) -> int:
        """The offset of the next byte that is needed."""
        return self._lacking[0].start + len(self._block) if self._lacking else self._end

    def take(self, offset: int, data: bytes) -> None:
        """Take what is needed of a chunk. Raises ``CorruptionError`` for a damaged block."""
        while self._lacking and offset <= self.wanted <= offset + len(data):
            lacking = self._lacking[0]
            self._block += data[self.wanted - offset : lacking.end - offset]
            if self.wanted < lacking.end:
                return
            block, name = bytes(self._block), self._places.item(lacking.row)[0]
            if block_name(block) != name:
                raise CorruptionError(f"the block at byte {lacking.start} has a wrong checksum")
            self._places[lacking.row] = self._file.add(name, block)
            self._lacking.popleft()
            self._block.clear()

    def finish(self) -> Manifest:
        """Make the blocks durable, and return the manifest for this disk.

        Raises ``CorruptionError`` if some blocks have not come.
        """
        if self._lacking:
            raise CorruptionError("it ends too early")
        self._file.finish()
        return Manifest.of(self._manifest.graphs(), self._places)
