"""Receives a snapshot that another server sends in chunks, and writes it to disk.

The snapshot is a single file with a whole graph (an *image*), or a checkpoint with its blocks
(``checkpoint_transfer.py``). ``snapshots.py`` installs it once it is complete and verified.
"""

from typing import Any

from rayft.actors.database.storage.block_directory import BlockDirectory, CheckpointDraft
from rayft.actors.database.storage.checkpoint import CheckpointManifest
from rayft.actors.database.storage.checkpoint_transfer import MAGIC, PREFIX, BlockReceiver
from rayft.actors.database.storage.disk import Disk
from rayft.actors.database.storage.snapshot_file import (
    SNAPSHOT_MAGIC,
    FileReader,
    file_pieces,
    read_parts,
)
from rayft.graph.errors import CorruptionError

_PAST_THE_END = 2**63  # an offset past the end of any transfer


class Incoming:
    """Writes an arriving snapshot's file to ``path``, and a checkpoint's blocks to ``blocks``.

    One thread owns it.
    """

    def __init__(self, disk: Disk, path: str, blocks: BlockDirectory) -> None:
        disk.remove(path)
        self.path = path
        self._file = disk.append(path)
        self._blocks = blocks
        self._is_open = True
        self._is_image = False
        # The first bytes, buffered until they turn out to be an image or hold a complete manifest.
        self._beginning = bytearray()
        self._head: dict[str, Any] = {}
        self._draft: CheckpointDraft | None = None
        self._receiver: BlockReceiver | None = None
        self._damage: CorruptionError | None = None

    @property
    def wanted(self) -> int:
        """The offset of the next byte that is needed, which may lie past the end."""
        if self._damage is not None:
            return _PAST_THE_END
        if self._receiver is not None:
            return self._receiver.wanted
        return self._file.size() if self._is_image else len(self._beginning)

    def take(self, offset: int, data: bytes) -> None:
        """Store a received chunk. If it is damaged or leaves a gap, ``finish`` raises an error."""
        if self._damage is not None:
            return
        try:
            if offset > self.wanted or (offset < self.wanted and self._receiver is None):
                raise CorruptionError(
                    f"the chunk at byte {offset} does not follow the previous chunk directly"
                )
            if self._is_image:
                self._file.write(data)
            elif self._receiver is None:
                self._take_first_bytes(data)
            if self._receiver is not None:
                self._receiver.take(offset, data)
        except CorruptionError as error:
            self._damage = error

    def _take_first_bytes(self, data: bytes) -> None:
        """Buffer the first bytes until they show the kind of snapshot, and prepare for the rest."""
        beginning = self._beginning
        beginning += data
        if len(beginning) < PREFIX.size:
            return
        magic, manifest_bytes = PREFIX.unpack_from(beginning)
        if magic != MAGIC:
            self._is_image = True
            self._file.write(bytes(beginning))
        elif len(beginning) >= (end := PREFIX.size + manifest_bytes):
            reader = FileReader(*read_parts([bytes(beginning[PREFIX.size : end])]), SNAPSHOT_MAGIC)
            self._head = reader.head()
            manifest = CheckpointManifest.decode(b"".join(reader.stream()))
            self._draft = draft = self._blocks.begin()
            self._receiver = BlockReceiver(manifest, end, draft.base, draft.file, self._blocks)
        else:
            return
        beginning.clear()

    def finish(self) -> None:
        """Sync all received data. Raises ``CorruptionError`` if it is damaged."""
        if self._damage is not None:
            raise self._damage
        if self._receiver is not None:
            manifest = self._receiver.finish()
            for piece in file_pieces(SNAPSHOT_MAGIC, self._head, [manifest.encode()]):
                self._file.write(piece)
        self._file.sync()
        self._close_file()

    def close(self) -> None:
        """End the transfer. Its blocks stay only if its file has been moved to the snapshots."""
        self._close_file()
        if self._draft is not None:
            self._blocks.end(self._draft)

    def _close_file(self) -> None:
        if self._is_open:
            self._is_open = False
            self._file.close()
