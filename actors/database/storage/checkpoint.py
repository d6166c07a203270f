"""A checkpoint: the graphs of all databases at one log index, as blocks in mapped files.

The blocks are one tree (``checkpoint_catalog.py``), and a table says where each one is
(``block_table.py``). The *manifest* leads to both. It is the stream of a snapshot file
(``snapshots.py``)::

    top      the name of the tree's top block
    settled  the place of the table's settled rows; in file 0 if there are none
    size     u64: the bytes of all live blocks
    files    u32, and for each file three i64: its number, its length, and its live bytes
    recent   the table's recent rows

So the files can be merged, cleaned and sent without opening any graph.

A *place* is the tuple (block name, file number, offset, size). The *settled* rows are the sorted
part of the table, which checkpoints share, and the *recent* rows override them.
"""

import struct
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from functools import cached_property

from rayft.actors.database.storage.block_files import Files, MappedBlock, Place
from rayft.actors.database.storage.block_table import (
    BlockTable,
    Row,
    Settled,
    decode_rows,
    encode_rows,
)
from rayft.actors.database.storage.checkpoint_catalog import CheckpointCatalog
from rayft.actors.database.storage.roots import StoredRoots
from rayft.actors.upgrade.roots.reader import open_any_root
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.base.blocks import NAME_BYTES, DirectoryReader, Shared
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored.roots import Lender, searches_of

_HEAD = struct.Struct(f"<{NAME_BYTES}s{NAME_BYTES}sqqIQI")
_FILE = struct.Struct("<qqq")
_NOWHERE: Place = b"", 0, 0, 0


@dataclass(frozen=True, slots=True)
class CheckpointManifest:
    """Locates a checkpoint's blocks. The module's docstring describes the fields."""

    top: bytes = b""
    settled: Place | None = None
    size: int = 0
    lengths: Mapping[int, int] = field(default_factory=dict)  # each file's length, by file number
    used: Mapping[int, int] = field(default_factory=dict)  # each file's live bytes, by file number
    recent: Mapping[bytes, Row] = field(default_factory=dict)

    @staticmethod
    def of(top: bytes, table: BlockTable, files: Files) -> CheckpointManifest:
        lengths = {number: files[number].size for number in table.used}
        return CheckpointManifest(
            top, table.settled.place, table.size, lengths, table.used, table.recent
        )

    @staticmethod
    def decode(data: bytes) -> CheckpointManifest:
        """Decode a manifest. Raises ``CorruptionError`` if it is malformed."""
        try:
            top, settled_name, settled_file, settled_offset, settled_size, size, file_count = (
                _HEAD.unpack_from(data)
            )
            files_end = _HEAD.size + file_count * _FILE.size
            files = [_FILE.unpack_from(data, at) for at in range(_HEAD.size, files_end, _FILE.size)]
            recent = decode_rows(data[files_end:])
        except (struct.error, ValueError) as error:
            raise CorruptionError("its list of blocks ends too early") from error
        settled = (
            (settled_name, settled_file, settled_offset, settled_size) if settled_file else None
        )
        lengths = {number: file_bytes for number, file_bytes, _ in files}
        referenced_files = {row.file for row in recent.values() if row.is_live} | {settled_file}
        if not referenced_files <= {0, *lengths}:
            raise CorruptionError("its list of blocks is inconsistent")
        used = {number: used_bytes for number, _, used_bytes in files}
        return CheckpointManifest(top, settled, size, lengths, used, recent)

    def encode(self) -> bytes:
        head = _HEAD.pack(self.top, *(self.settled or _NOWHERE), self.size, len(self.lengths))
        files = (_FILE.pack(n, length, self.used[n]) for n, length in self.lengths.items())
        return b"".join((head, *files, encode_rows(self.recent.values())))

    def table(self, settled: Settled) -> BlockTable:
        return BlockTable(settled, self.recent, self.used, self.size)


class Checkpoint:
    """An open checkpoint: a manifest and its block files, as a ``BlockSource``. Thread-safe."""

    def __init__(
        self, manifest: CheckpointManifest, files: Files, shared: Shared | None = None
    ) -> None:
        self.manifest = manifest
        # Lets the forks of one graph share their identical parts in memory, as they do on disk.
        self.shared = Shared() if shared is None else shared
        self.files = {number: files[number] for number in manifest.lengths}

    @classmethod
    def empty(cls) -> Checkpoint:
        return cls(CheckpointManifest(), {})

    @cached_property
    def table(self) -> BlockTable:
        return self.manifest.table(self.map_settled())

    def map_settled(self) -> Settled:
        """Map the sorted level of the block table from its file."""
        place = self.manifest.settled
        return Settled() if place is None else Settled(place, self.files[place[1]].view(place))

    @cached_property
    def catalog(self) -> CheckpointCatalog:
        top = self.manifest.top
        return CheckpointCatalog.read(top, self) if top else CheckpointCatalog()

    @property
    def size(self) -> int:
        """The bytes of all live blocks."""
        return self.manifest.size

    def find(self, name: bytes) -> MappedBlock | None:
        row = self.table.get(name)
        return None if row is None else MappedBlock(self.files[row.file], row.place)

    def read(self, name: bytes) -> bytes | None:
        """Read a block from the disk, and verify it. Returns None if there is no such block."""
        row = self.table.get(name)
        return None if row is None else self.read_at(row.place)

    def read_at(self, place: Place) -> bytes:
        return self.files[place[1]].read(place)


class StoredGraph:
    """A graph in a checkpoint's files (``roots.StoredRoot``), known by the name of its top block.

    A later checkpoint that includes this graph updates ``checkpoint``, so old files can be closed.
    """

    __slots__ = ("checkpoint", "top")

    def __init__(self, checkpoint: Checkpoint, top: bytes) -> None:
        self.checkpoint = checkpoint
        self.top = top

    def open(self, lend: Lender | None = None) -> Root:
        checkpoint = self.checkpoint
        return open_any_root(self.top, checkpoint, checkpoint.shared, lend)

    def has_searches(self) -> bool:
        """Whether the graph lists search or vector indexes. Raises ``CorruptionError``."""
        return searches_of(DirectoryReader(self.checkpoint, self.top)) is not None


class StoredGraphs(StoredRoots):
    """All graphs of a checkpoint, keyed by graph number."""

    def __init__(self, checkpoint: Checkpoint) -> None:
        self.checkpoint = checkpoint
        self._catalog = checkpoint.catalog

    def __getitem__(self, number: int) -> StoredGraph:
        top = self._catalog.top_of(number)
        if top is None:
            raise KeyError(number)
        return StoredGraph(self.checkpoint, top)

    def __iter__(self) -> Iterator[int]:
        return self._catalog.numbers()

    def __len__(self) -> int:
        return sum(len(page.tops) for page in self._catalog.graph_pages.values())
