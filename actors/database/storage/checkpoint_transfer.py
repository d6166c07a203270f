"""Transfers a checkpoint to another server, which fetches only the blocks that it lacks.

A checkpoint travels like a snapshot file, as one run of bytes that is fetched by offsets::

    "RFTSEND1" | bytes of the manifest's file u64 | that file | the settled rows | the blocks

The blocks come in the order of the sender's files. So once the receiver has the manifest and the
settled rows, it knows the offset of each block. It skips the blocks that its own newest checkpoint
has, and verifies the others as they arrive. The newest blocks come last, so a server that is a
little behind skips once. It does not skip the blocks of its own files that are due to be merged,
because a witness writes no checkpoints that could merge them.

A block of which the sender has found no good copy travels as a *placeholder*, so that the other
databases still reach a new server. A receiver that may hold the last good copy refuses that, and a
checkpoint with a suspended database as well.

The *settled rows* are the sorted part of the table of blocks (``block_table.py``). A *place* is the
tuple (block name, file number, offset, size).
"""

import struct
from collections import Counter, deque
from collections.abc import Container

import numpy as np
from msgspec import Struct

from rayft.actors.database.storage.block_directory import BlockDirectory
from rayft.actors.database.storage.block_files import BlockWriter, Place, padded
from rayft.actors.database.storage.block_table import BlockTable, Row, Settled
from rayft.actors.database.storage.checkpoint import Checkpoint, CheckpointManifest
from rayft.actors.database.storage.damage import placeholder
from rayft.actors.database.storage.merging import blocks_to_move, files_to_empty
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.base.blocks import block_name

MAGIC = b"RFTSEND1"
PREFIX = struct.Struct("<8sQ")


def sent_bytes(file_bytes: int, manifest: CheckpointManifest) -> int:
    """The length of the transfer of a checkpoint whose manifest's file has ``file_bytes``."""
    settled = 0 if manifest.settled is None else manifest.settled[3]
    return PREFIX.size + file_bytes + settled + manifest.size


class Outgoing:
    """A checkpoint as a byte stream for another server. Each block is verified before sending."""

    def __init__(self, manifest_file: bytes, checkpoint: Checkpoint) -> None:
        place = checkpoint.manifest.settled
        settled = b"" if place is None else checkpoint.read_at(place)
        self._head = PREFIX.pack(MAGIC, len(manifest_file)) + manifest_file + settled
        self._checkpoint = checkpoint
        self._rows = checkpoint.table.rows()
        self._block_ends = len(self._head) + np.cumsum(self._rows["size"], dtype=np.int64)
        self.size = sent_bytes(len(manifest_file), checkpoint.manifest)
        self._last_block = -1, b""  # the row and bytes of the block in which the last read ended

    def read(self, offset: int, size: int, lost: Container[bytes] = ()) -> bytes:
        """Read a range of the transfer. Blocks named in ``lost`` are sent as placeholders."""
        end = min(offset + size, self.size)
        parts = [self._head[offset:end]]
        offset += len(parts[0])
        while offset < end:
            row = int(np.searchsorted(self._block_ends, offset, side="right"))
            if self._last_block[0] != row:
                name, _, _, length = place = self._rows.item(row)[:4]
                read = self._checkpoint.read_at
                self._last_block = row, placeholder(name, length) if name in lost else read(place)
            block = self._last_block[1]
            start = offset - (int(self._block_ends[row]) - len(block))
            parts.append(block[start : start + end - offset])
            offset += len(parts[-1])
        return b"".join(parts)


class _LackingBlock(Struct, frozen=True):
    """A block that the receiver lacks: the sender's row, and its span in the transfer."""

    row: Row
    start: int
    end: int


def _kept_places(rows: list[Row], base: Checkpoint, blocks: BlockDirectory) -> dict[bytes, Place]:
    """Find the blocks of ``rows`` that ``base`` has and that can stay in their current files."""
    kept = {own.name: own.place for row in rows if (own := base.table.get(row.name)) is not None}
    used_bytes = Counter[int]()
    for _, file, _, size in kept.values():
        used_bytes[file] += padded(size)

    def places_in(file: int) -> list[Place]:
        return [place for place in kept.values() if place[1] == file]

    lacking_bytes = sum(row.size for row in rows if row.name not in kept)
    file_sizes = {number: file.size for number, file in base.files.items()}
    if blocks.frees_space:
        emptied = files_to_empty(used_bytes, blocks.to_empty, blocks.room_bytes() - lacking_bytes)
        return {name: place for name, place in kept.items() if place[1] not in emptied}
    for name, _, _, _ in blocks_to_move(used_bytes, file_sizes, places_in, lacking_bytes):
        del kept[name]
    return kept


class BlockReceiver:
    """Receives and writes the blocks of ``manifest`` that the checkpoint ``base`` lacks.

    ``offset`` is the position in the transfer at which the manifest's file ends.
    """

    def __init__(
        self,
        manifest: CheckpointManifest,
        offset: int,
        base: Checkpoint,
        file: BlockWriter,
        blocks: BlockDirectory,
    ) -> None:
        self._blocks = blocks
        self._manifest = manifest
        self._base = base
        self._file = file
        self._table = BlockTable()  # records where each block is stored on this server
        self._lacking: deque[_LackingBlock] = deque()
        self._partial_block = bytearray()  # the bytes received of the first lacking block
        # The offset in the transfer after the last block that was expected or skipped.
        self._listed_end = offset
        # Whether the sender's table is known. Until then, only its settled rows are expected.
        self._has_table = False
        if manifest.settled is None:
            self._list_blocks(Settled())
        else:
            self._expect_block(Row(*manifest.settled))

    def _expect_block(self, row: Row) -> None:
        """Add a block to those that must be received, at the next offset of the transfer."""
        self._lacking.append(_LackingBlock(row, self._listed_end, self._listed_end + row.size))
        self._listed_end += row.size

    def _list_blocks(self, settled: Settled) -> None:
        """Go through the sender's table, and either keep or expect each of its blocks."""
        rows = [Row(*row) for row in self._manifest.table(settled).rows().tolist()]
        kept = _kept_places(rows, self._base, self._blocks)
        self._has_table = True
        for row in rows:
            if (place := kept.get(row.name)) is None:
                self._expect_block(row)
            else:
                self._enter(row, place)
                self._listed_end += row.size

    def _enter(self, row: Row, place: Place) -> None:
        """Record where a block is on this server, with the sender's reference counts."""
        self._table.set(Row(*place, row.as_leaf, row.as_directory))

    @property
    def wanted(self) -> int:
        """The offset of the next byte that is needed."""
        return (
            self._lacking[0].start + len(self._partial_block) if self._lacking else self._listed_end
        )

    def take(self, offset: int, data: bytes) -> None:
        """Store the needed bytes of a received chunk. Raises ``CorruptionError`` on damage."""
        while self._lacking and offset <= self.wanted <= offset + len(data):
            lacking = self._lacking[0]
            self._partial_block += data[self.wanted - offset : lacking.end - offset]
            if self.wanted < lacking.end:
                return
            block = bytes(self._partial_block)
            row = lacking.row
            if block_name(block) != row.name and not self._accepts_loss(row, block):
                raise CorruptionError(f"the block at byte {lacking.start} has a wrong checksum")
            self._lacking.popleft()
            self._partial_block.clear()
            if self._has_table:
                self._enter(row, self._file.add(row.name, block))
            else:
                self._list_blocks(Settled(row.place, block))

    def _accepts_loss(self, row: Row, block: bytes) -> bool:
        """Whether to accept ``block`` as a placeholder for a block that the sender has lost.

        If so, the block is recorded as damaged.
        """
        damage = self._blocks.damage
        if block != placeholder(row.name, row.size) or damage.keeper.may_have_last_copy():
            return False
        damage.missing[row.name] = "the server that sent it had no good copy"
        return True

    def finish(self) -> CheckpointManifest:
        """Make the blocks durable, and return the manifest for this disk.

        Raises ``CorruptionError`` if some blocks have not come.
        """
        if self._lacking:
            raise CorruptionError(
                "the received checkpoint ends too early: some blocks have not arrived"
            )
        self._table.finish(self._file.add)
        files = {**self._base.files, **self._file.finish()}
        manifest = CheckpointManifest.of(self._manifest.top, self._table, files)
        damage = self._blocks.damage
        if damage.keeper.may_have_last_copy() and Checkpoint(manifest, files).catalog.suspended:
            raise CorruptionError(
                "the received checkpoint lacks a database, and installing it could delete the "
                "last good copy, which this server may have"
            )
        return manifest
