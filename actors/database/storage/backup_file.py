"""Writes and reads backup files. All formats are containers (``snapshot_file.py``).

Format 1 holds one graph without a name. Releases with one database write it, and a restore sends
it through the log::

    head     ``BackupHead``
    stream   the image of the graph

Format 2 holds one database or all of them, as of one log index::

    head     ``DatabasesHead``
    stream   sections, each of which begins with a number (i64): first -1 and the directory of these
             databases, then each database's number and its graph as a whole file of format 1

So a client can restore any of the databases without loading a graph.

Format 3 holds no graphs, but lists their blocks, which lie beside it (``backup/packs.py``)::

    head     ``BlocksHead``
    stream   sections as in format 2, but each database has a ``BlockList``: the graph's digest and
             UUID, 16 bytes each, and the names of its blocks, the top one last

While a server streams such a backup, it interleaves sections with the number -2. They hold the
blocks that the client lacks (``packed_blocks.py``).

Formats 4 and 5 are formats 2 and 3 with a manifest (``backup_manifest.py``), which has the number
-3 and follows the directory. They may also hold the graphs of branches and of their bases.

A *manifest* describes what a backup holds besides graphs. The *outline* of a backup is its head,
its directory and its manifest. A branch's *base* is the graph from which it was forked.

For example, the stream of a format 4 file with the databases 0 and 3 has these sections::

  -1 directory | -3 manifest | 0 graph, first MiB | 0 graph, rest | 3 graph
"""

import hashlib
import struct
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from itertools import chain, groupby
from typing import Any, Final
from uuid import UUID

from msgspec import Struct, structs

from rayft.actors.database.databases.directory import FIRST, DatabaseDirectory, DatabaseRecord
from rayft.actors.database.storage.backup_manifest import GroupState, Manifest, graph_records
from rayft.actors.database.storage.packed_blocks import (
    BlockPacker,
    PackedBlock,
    RecordSplitter,
    split_names,
)
from rayft.actors.database.storage.snapshot_file import (
    FileReader,
    file_pieces,
    read_parts,
    typed_head,
)
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.base.zone_codec import Verbatim, reading_by
from rayft.graph.storage.digest import DIGEST_BYTES, digest, quick_digest
from rayft.graph.storage.snapshot import read_snapshot, write_snapshot
from rayft.graph.storage.store import Root

MAGIC: Final = b"RFTBACK1"
# The formats.
ONE_GRAPH = 1
DATABASES = 2
BLOCKS = 3
_WITH_MANIFEST: Final = {DATABASES: 4, BLOCKS: 5}

_SECTION_NUMBER: Final = struct.Struct("<q")
# The numbers of the sections that hold no graph. A graph's section has its database's number.
_DIRECTORY_SECTION = -1
_BLOCKS_SECTION = -2
_MANIFEST_SECTION = -3
# The section number of a branch's base is the branch's number plus this offset.
_FIRST_BASE_SECTION: Final = 2**32
_DIGEST_AND_UUID: Final = struct.Struct(f"<{DIGEST_BYTES}s16s")
_SECTION_BYTES: Final = 2**20


@dataclass(frozen=True, slots=True)
class LogPlace:
    """The position in a cluster's log at which a backup shows its graphs."""

    index: int
    term: int
    cluster_id: str


@dataclass(frozen=True, slots=True)
class BackupHead:
    """The description of a backup: its log position, its counts, and its graph's ``digest``.

    ``cluster_id`` names the cluster in which the graph began; its element ids have the same digits.
    """

    cluster_id: str
    index: int
    term: int
    digest: str
    nodes: int
    relationships: int
    created: str  # ISO 8601
    format: int = ONE_GRAPH

    @property
    def series(self) -> str:
        """The key of a series of backups, within which a newer one can replace an older one."""
        return self.cluster_id


@dataclass(frozen=True, slots=True)
class DatabasesHead(BackupHead):
    """The description of a backup of named databases, whose counts are their sums.

    If there are several, ``digest`` is that of their directory; each graph has its own in the file.
    """

    format: int = DATABASES
    databases: int = 1  # the number of databases in the backup
    only: str = ""  # the database that was chosen; empty if the backup has all of its cluster

    @property
    def series(self) -> str:
        return f"{self.only}@{self.cluster_id}" if self.only else self.cluster_id


@dataclass(frozen=True, slots=True)
class BlocksHead(DatabasesHead):
    """The description of a backup that shares its blocks with the others in its folder."""

    format: int = BLOCKS


class BlockList(Struct, frozen=True):
    """One graph in a backup of format 3, given as the list of its blocks."""

    digest: str
    uuid: str
    joined_names: bytes

    @property
    def names(self) -> list[bytes]:
        """The names of the graph's blocks, the top one last."""
        return split_names(self.joined_names)


@dataclass(frozen=True, slots=True)
class BackupContents:
    """The contents of a backup. A graph without a name counts as the default database."""

    head: BackupHead
    directory: DatabaseDirectory
    # The size of each graph's embedded file of format 1, keyed by database number.
    sizes: Mapping[int, int]
    # The block list of each graph by database number, in formats 3 and 5.
    lists: Mapping[int, BlockList] = field(default_factory=dict)
    manifest: Manifest | None = None

    @property
    def groups(self) -> tuple[GroupState, ...]:
        """The log position of each Raft group in the backup; empty if there was only one group."""
        return self.manifest.groups if self.manifest else ()

    @property
    def missing_groups(self) -> list[int]:
        """The groups that did not answer, and whose databases the backup therefore lacks."""
        saved = {state.number for state in self.groups}
        additional = self.directory.catalog.additional_groups if saved else ()
        return [group.number for group in additional if group.number not in saved]

    @property
    def chosen(self) -> DatabaseRecord | None:
        """The database of a single-database backup; otherwise None.

        The index in such a backup's head refers to the log of that database's group.
        """
        is_alone = isinstance(self.head, DatabasesHead) and self.head.only
        return next(iter(self.directory), None) if is_alone else None

    def log_of(self, group: int) -> tuple[str, int] | None:
        """The id of a group's log, and the backup's index in it; None if it lacks the group."""
        if not group and not (self.chosen and self.chosen.group):
            return (self.manifest or self.head).cluster_id, self.head.index
        return next(((g.cluster_id, g.index) for g in self.groups if g.number == group), None)


# --- writing --------------------------------------------------------------------------------------


def write_graph(root: Root, place: LogPlace, created: str) -> Iterator[bytes]:
    """Yield the bytes of a file of format 1. The whole graph is read first, for its digest."""
    yield from _graph_file(root, place, created, digest(root).hex())


def _graph_file(root: Root, place: LogPlace, created: str, graph_digest: str) -> Iterator[bytes]:
    counts = root.node_count, root.relationship_count
    head = BackupHead(
        _origin_cluster_id(root, place), place.index, place.term, graph_digest, *counts, created
    )
    return file_pieces(MAGIC, asdict(head), write_snapshot(root))


def _origin_cluster_id(root: Root, place: LogPlace) -> str:
    return root.database.replace("-", "") or place.cluster_id


def write_databases(
    directory: DatabaseDirectory,
    graph_of: Callable[[DatabaseRecord], Root],
    place: LogPlace,
    created: str,
    only: str = "",
    manifest: Manifest | None = None,
) -> Iterator[bytes]:
    """Yield the bytes of a file of format 2 or 4. Graphs are opened one at a time."""
    fields = _head_fields(directory, graph_of, place, digest)
    head = DatabasesHead(**fields, created=created, only=only)
    records = graph_records(directory, manifest)

    def stream() -> Iterator[bytes]:
        yield from _outline_sections(directory, manifest)
        for record in records:
            root = graph_of(record)
            graph_digest = head.digest if len(records) == 1 else digest(root).hex()
            yield from _numbered_sections(
                _section_of(record), _graph_file(root, place, created, graph_digest)
            )

    yield from file_pieces(MAGIC, _stored_head(head, manifest), stream())


def write_blocks(
    directory: DatabaseDirectory,
    graph_of: Callable[[DatabaseRecord], Root],
    place: LogPlace,
    created: str,
    only: str,
    known: set[bytes],
    manifest: Manifest | None = None,
) -> Iterator[bytes]:
    """Yield the bytes of a file of format 3 or 5, with the blocks that are not ``known``."""
    fields = _head_fields(directory, graph_of, place, quick_digest)
    head = BlocksHead(**fields, created=created, only=only)
    records = graph_records(directory, manifest)

    def stream() -> Iterator[bytes]:
        yield from _outline_sections(directory, manifest)
        packer = BlockPacker(known)
        for record in records:
            root = graph_of(record)
            yield from _numbered_sections(
                _BLOCKS_SECTION, (block.record for block in packer.pack(root))
            )
            graph_digest = bytes.fromhex(head.digest) if len(records) == 1 else quick_digest(root)
            digest_and_uuid = _DIGEST_AND_UUID.pack(
                graph_digest, bytes.fromhex(_origin_cluster_id(root, place))
            )
            yield from _numbered_sections(_section_of(record), [digest_and_uuid, *packer.names])

    yield from file_pieces(MAGIC, _stored_head(head, manifest), stream())


def as_part(
    manifest: Manifest,
    directory: DatabaseDirectory,
    saved: Iterable[DatabaseRecord],
    graph_of: Callable[[DatabaseRecord], Root],
    place: LogPlace,
) -> Manifest:
    """The manifest for one group's part of a backup, which holds the databases ``saved``."""
    roots = ((record.number, graph_of(record)) for record in saved)
    counts = {number: (root.node_count, root.relationship_count) for number, root in roots}
    state = GroupState(
        directory.group,
        manifest.cluster_id,
        place.index,
        place.term,
        directory.encode(),
        counts=counts,
    )
    return structs.replace(manifest, groups=(state,))


def write_pieces(
    head: DatabasesHead,
    directory: DatabaseDirectory,
    manifest: Manifest,
    pieces: Iterable[tuple[int | None, bytes]],
) -> Iterator[bytes]:
    """Yield a backup file of format 4 or 5, assembled from the output of ``read_pieces``."""
    numbers: dict[int | None, int] = {None: _BLOCKS_SECTION}
    numbers.update((one.number, _section_of(one)) for one in graph_records(directory, manifest))
    sections = (
        one for number, data in pieces for one in _numbered_sections(numbers[number], [data])
    )
    return file_pieces(MAGIC, asdict(head), chain(_outline_sections(directory, manifest), sections))


def _stored_head(head: DatabasesHead, manifest: Manifest | None) -> dict[str, Any]:
    return asdict(replace(head, format=_WITH_MANIFEST[head.format]) if manifest else head)


def _outline_sections(directory: DatabaseDirectory, manifest: Manifest | None) -> Iterator[bytes]:
    """Yield the sections with the directory and, if there is one, the manifest."""
    yield from _numbered_sections(_DIRECTORY_SECTION, [directory.encode().encode()])
    yield from _numbered_sections(_MANIFEST_SECTION, [manifest.encode()] if manifest else [])


def _section_of(record: DatabaseRecord) -> int:
    """The section number of a graph.

    A base's number is negative, and is moved to ``_FIRST_BASE_SECTION``.
    """
    return record.number if record.number >= 0 else _FIRST_BASE_SECTION + ~record.number


def _graph_number(section: int) -> int:
    """The inverse of ``_section_of``."""
    return section if section < _FIRST_BASE_SECTION else ~(section - _FIRST_BASE_SECTION)


def _head_fields(
    directory: DatabaseDirectory,
    graph_of: Callable[[DatabaseRecord], Root],
    place: LogPlace,
    digest_of: Callable[[Root], bytes],
) -> dict[str, Any]:
    """Compute a ``DatabasesHead``'s log position, entity counts and digest."""
    nodes = relationships = 0
    for record in directory:
        root = graph_of(record)
        nodes = nodes + root.node_count
        relationships = relationships + root.relationship_count
    encoded_directory = directory.encode().encode()
    head_digest = (
        digest_of(root) if len(directory) == 1 else hashlib.sha256(encoded_directory).digest()
    )
    counts = {"nodes": nodes, "relationships": relationships, "databases": len(directory)}
    return {**asdict(place), **counts, "digest": head_digest.hex()}


def _numbered_sections(number: int, pieces: Iterable[bytes]) -> Iterator[bytes]:
    """Cut bytes into sections, each of which begins with ``number``."""
    return (_SECTION_NUMBER.pack(number) + piece for piece in in_pieces(pieces, _SECTION_BYTES))


def in_pieces(pieces: Iterable[bytes], size: int) -> Iterator[bytes]:
    """Yield the same bytes in pieces of ``size``; the last may be shorter."""
    buffered = bytearray()
    for piece in pieces:
        buffered += piece
        complete_bytes = len(buffered) - len(buffered) % size
        for start in range(0, complete_bytes, size):
            yield bytes(buffered[start : start + size])
        del buffered[:complete_bytes]
    if buffered:
        yield bytes(buffered)


# --- reading: all of these raise CorruptionError --------------------------------------------------


def read_backup_head(reader: FileReader) -> BackupHead:
    """Read a backup's head, which must have a known format."""
    file_format = reader.head().get("format")
    if file_format == ONE_GRAPH:
        return typed_head(reader, BackupHead, ONE_GRAPH)
    if file_format in (DATABASES, _WITH_MANIFEST[DATABASES]):
        return typed_head(reader, DatabasesHead, file_format)
    return typed_head(
        reader, BlocksHead, BLOCKS if file_format == BLOCKS else _WITH_MANIFEST[BLOCKS]
    )


def read_outline(reader: FileReader) -> BackupContents:
    """Read only a backup's head, directory and manifest."""
    return _read_outline(read_backup_head(reader), _read_sections(reader))


def read_pieces(reader: FileReader) -> tuple[BackupContents, Iterator[tuple[int | None, bytes]]]:
    """Read a backup's outline, and return it with an iterator over the remaining data.

    The iterator yields ``(graph number, piece of that graph)``, or ``(None, whole blocks)``.
    """
    head = read_backup_head(reader)
    sections = _read_sections(reader)

    def rest() -> Iterator[tuple[int | None, bytes]]:
        splitter = RecordSplitter()
        for section, pieces in sections:
            for piece in pieces:
                if section == _BLOCKS_SECTION:
                    yield None, b"".join(block.record for block in splitter.feed(piece))
                else:
                    yield _graph_number(section), piece

    return _read_outline(head, sections), rest()


def _read_outline(
    head: BackupHead, sections: Iterator[tuple[int, Iterator[bytes]]]
) -> BackupContents:
    def take(expected: int) -> bytes:
        number, pieces = next(sections, (0, iter(())))
        return b"".join(pieces) if number == expected else b""

    if not isinstance(head, DatabasesHead):
        return BackupContents(
            head, DatabaseDirectory([structs.replace(FIRST, uuid=uuid_of(head.cluster_id))]), {}
        )
    try:
        directory = DatabaseDirectory.decode(take(_DIRECTORY_SECTION).decode())
    except ValueError as error:
        raise CorruptionError("its directory of databases cannot be read") from error
    # The keys of ``_WITH_MANIFEST`` are the formats without a manifest.
    manifest = None if head.format in _WITH_MANIFEST else Manifest.decode(take(_MANIFEST_SECTION))
    return BackupContents(head, directory, {}, manifest=manifest)


def read_contents(reader: FileReader) -> BackupContents:
    """Verify a backup's checksums, and find out what it holds, without loading a graph."""
    head = read_backup_head(reader)
    sections = _read_sections(reader)
    outline = _read_outline(head, sections)
    sizes = []
    lists = {}
    for section, pieces in sections if isinstance(head, DatabasesHead) else graph_files(reader):
        number = _graph_number(section)
        if isinstance(head, BlocksHead):
            lists[number] = _decode_block_list(b"".join(pieces))
        sizes.append((number, sum(map(len, pieces))))
    records = graph_records(outline.directory, outline.manifest)
    if not sizes or [number for number, _ in sizes] != [record.number for record in records]:
        raise CorruptionError("its graphs are not those that its directory lists")
    return replace(outline, sizes=dict(sizes), lists=lists)


def _decode_block_list(data: bytes) -> BlockList:
    if len(data) <= _DIGEST_AND_UUID.size:
        raise CorruptionError("one of its graphs has no blocks")
    graph_digest, origin = _DIGEST_AND_UUID.unpack_from(data)
    return BlockList(graph_digest.hex(), uuid_of(origin.hex()), data[_DIGEST_AND_UUID.size :])


def take_blocks(reader: FileReader, take: Callable[[PackedBlock], None]) -> Iterator[bytes]:
    """Split a streamed backup: pass its blocks to ``take``, and yield the rest as a file."""

    def stream() -> Iterator[bytes]:
        splitter = RecordSplitter()
        for section in reader.stream():
            if section.startswith(_SECTION_NUMBER.pack(_BLOCKS_SECTION)):
                for block in splitter.feed(section[_SECTION_NUMBER.size :]):
                    take(block)
            else:
                yield section

    return file_pieces(MAGIC, reader.head(), stream())


def graph_files(reader: FileReader) -> Iterator[tuple[int, Iterator[bytes]]]:
    """Yield each database's number, and the bytes of its graph's file of format 1.

    Those bytes can be read only until the next database is asked for.
    """
    if isinstance(read_backup_head(reader), DatabasesHead):
        yield from ((_graph_number(n), pieces) for n, pieces in _read_sections(reader) if n >= 0)
    else:
        yield FIRST.number, file_pieces(MAGIC, reader.head(), reader.stream())


def _read_sections(reader: FileReader) -> Iterator[tuple[int, Iterator[bytes]]]:
    """Group consecutive sections by their number, and yield each number with its bytes."""
    size = _SECTION_NUMBER.size
    for prefix, sections in groupby(reader.stream(), lambda section: section[:size]):
        yield int.from_bytes(prefix, "little", signed=True), (one[size:] for one in sections)


def read_graph_file(
    pieces: Iterable[bytes], load: Callable[[Iterable[bytes]], Root] = read_snapshot
) -> Root:
    """Load a backup file of format 1, and verify its graph's digest.

    ``load`` builds the graph from its serialized image.
    """
    reader = read_in_order(pieces)
    head = typed_head(reader, BackupHead, ONE_GRAPH)
    with reading_by(Verbatim.AS_STORED):
        root = load(reader.stream())
    check_digest(root, head.digest)
    root.database = uuid_of(head.cluster_id)
    return root


def check_digest(root: Root, hashed: str) -> None:
    """Read a whole graph, and compare its digest with the one that a backup states."""
    if digest(root).hex() == hashed:
        return
    # An earlier release may have made the backup, so try the digest as it computed it.
    if digest(root, Verbatim.AS_RELEASED).hex() != hashed:
        raise CorruptionError(
            "its graph differs from the one that was backed up (the digests differ)"
        )
    digest(root)  # replaces the digests that the chunks have just cached


def read_in_order(pieces: Iterable[bytes]) -> FileReader:
    """A reader for a backup that comes in pieces. Its stream can be read once."""
    buffered = bytearray()
    unread_pieces = iter(pieces)

    def read(offset: int, size: int) -> bytes:
        while len(buffered) < size and (piece := next(unread_pieces, None)) is not None:
            buffered.extend(piece)
        data = bytes(buffered[:size])
        del buffered[:size]
        return data

    return _SequentialReader(read, None, MAGIC)


class _SequentialReader(FileReader):
    _head: dict[str, Any] | None = None

    def head(self) -> dict[str, Any]:
        self._head = self._head or super().head()
        return self._head


def load_backup(parts: Sequence[bytes | memoryview]) -> Root:
    """Load and verify the only graph of a backup file, whose bytes are given as ``parts``."""
    reader = FileReader(*read_parts(parts), MAGIC)
    contents = read_contents(reader)
    if len(contents.sizes) > 1 or contents.lists:
        what = "only a list of blocks" if contents.lists else "several databases"
        raise CorruptionError(f"it holds {what}, so it can only be restored with `rayft restore`")
    (root,) = (read_graph_file(pieces) for _, pieces in graph_files(reader))
    return root


def uuid_of(cluster_id: str) -> str:
    """Format a cluster id as a UUID; empty for none."""
    try:
        return str(UUID(cluster_id)) if cluster_id else ""
    except ValueError:
        raise CorruptionError("its header is invalid: it has no cluster id") from None
