"""Writes and reads backup files. Both formats are containers (``snapshot_file.py``).

Format 1 holds one graph without a name. Releases with one database write it, and a restore sends
it through the log::

    head     ``BackupHead``
    stream   the image of the graph

Format 2 holds one database or all of them, as of one log index::

    head     ``DatabasesHead``
    stream   sections, each of which begins with a number (i64): first -1 and the directory of these
             databases, then each database's number and its graph as a whole file of format 1

So a client can restore any of the databases without loading a graph.
"""

from __future__ import annotations

import hashlib
import struct
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass
from itertools import groupby
from typing import Final
from uuid import UUID

from rayft.actors.databases.directory import FIRST, DatabaseRecord, Directory
from rayft.actors.storage.snapshot_file import FileReader, file_pieces, read_parts, typed_head
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.digest import digest
from rayft.graph.storage.snapshot import read_snapshot, write_snapshot
from rayft.graph.storage.store import Root

__all__ = [
    "MAGIC",
    "BackupHead",
    "Contents",
    "DatabasesHead",
    "LogPlace",
    "graph_files",
    "in_pieces",
    "load_backup",
    "read_backup",
    "read_backup_head",
    "read_contents",
    "read_graphs",
    "write_databases",
    "write_graph",
]

MAGIC: Final = b"RFTBACK1"
ONE_GRAPH, DATABASES = 1, 2  # the formats

_NUMBER: Final = struct.Struct("<q")
_DIRECTORY: Final = -1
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
        """What the backups have in common of which a newer one can replace an older one."""
        return self.cluster_id


@dataclass(frozen=True, slots=True)
class DatabasesHead(BackupHead):
    """The description of a backup of named databases, whose counts are their sums.

    If there are several, ``digest`` is that of their directory; each graph has its own in the file.
    """

    format: int = DATABASES
    databases: int = 1  # how many
    only: str = ""  # the database that was chosen; empty if the backup has all of its cluster

    @property
    def series(self) -> str:
        return f"{self.only}@{self.cluster_id}" if self.only else self.cluster_id


@dataclass(frozen=True, slots=True)
class Contents:
    """What a backup holds. A graph without a name counts as the default database."""

    head: BackupHead
    directory: Directory
    sizes: Mapping[int, int]  # of each graph's file of format 1, by the number of its database


# --- writing --------------------------------------------------------------------------------------


def write_graph(root: Root, place: LogPlace, created: str) -> Iterator[bytes]:
    """Yield the bytes of a file of format 1. The whole graph is read first, for its digest."""
    yield from _graph_file(root, place, created, digest(root).hex())


def _graph_file(root: Root, place: LogPlace, created: str, hashed: str) -> Iterator[bytes]:
    origin = root.database.replace("-", "") or place.cluster_id
    counts = root.node_count, root.relationship_count
    head = BackupHead(origin, place.index, place.term, hashed, *counts, created)
    return file_pieces(MAGIC, asdict(head), write_snapshot(root))


def write_databases(
    directory: Directory,
    graph_of: Callable[[DatabaseRecord], Root],
    place: LogPlace,
    created: str,
    only: str = "",
) -> Iterator[bytes]:
    """Yield the bytes of a file of format 2. No two graphs are asked for at a time."""
    listed, nodes, relationships = directory.encode().encode(), 0, 0
    for record in directory:
        root = graph_of(record)
        nodes, relationships = nodes + root.node_count, relationships + root.relationship_count
    alone = len(directory) == 1
    hashed = (digest(root) if alone else hashlib.sha256(listed).digest()).hex()

    def stream() -> Iterator[bytes]:
        yield from _numbered(_DIRECTORY, [listed])
        for record in directory:
            root = graph_of(record)
            file = _graph_file(root, place, created, hashed if alone else digest(root).hex())
            yield from _numbered(record.number, file)

    head = DatabasesHead(
        cluster_id=place.cluster_id,
        index=place.index,
        term=place.term,
        digest=hashed,
        nodes=nodes,
        relationships=relationships,
        created=created,
        databases=len(directory),
        only=only,
    )
    yield from file_pieces(MAGIC, asdict(head), stream())


def _numbered(number: int, pieces: Iterable[bytes]) -> Iterator[bytes]:
    return (_NUMBER.pack(number) + piece for piece in in_pieces(pieces, _SECTION_BYTES))


def in_pieces(pieces: Iterable[bytes], size: int) -> Iterator[bytes]:
    """Yield the same bytes in pieces of ``size``; the last may be shorter."""
    rest = bytearray()
    for piece in pieces:
        rest += piece
        whole = len(rest) - len(rest) % size
        for start in range(0, whole, size):
            yield bytes(rest[start : start + size])
        del rest[:whole]
    if rest:
        yield bytes(rest)


# --- reading: all of these raise CorruptionError --------------------------------------------------


def read_backup_head(reader: FileReader) -> BackupHead:
    """Read a backup's head, which must have a known format."""
    if reader.head().get("format") == ONE_GRAPH:
        return typed_head(reader, BackupHead, ONE_GRAPH)
    return typed_head(reader, DatabasesHead, DATABASES)


def read_contents(reader: FileReader) -> Contents:
    """Verify a backup's checksums, and find out what it holds, without loading a graph."""
    head = read_backup_head(reader)
    if not isinstance(head, DatabasesHead):
        sizes = [(number, sum(map(len, pieces))) for number, pieces in graph_files(reader)]
        return Contents(head, Directory(), dict(sizes))
    sections = _sections(reader)
    number, pieces = next(sections, (0, iter(())))
    try:
        directory = Directory.decode(b"".join(pieces).decode() if number == _DIRECTORY else "")
    except ValueError as error:
        raise CorruptionError("its directory of databases cannot be read") from error
    sizes = [(number, sum(map(len, pieces))) for number, pieces in sections]
    if not sizes or [number for number, _ in sizes] != [record.number for record in directory]:
        raise CorruptionError("its graphs are not those that its directory lists")
    return Contents(head, directory, dict(sizes))


def graph_files(reader: FileReader) -> Iterator[tuple[int, Iterator[bytes]]]:
    """Yield each database's number, and the bytes of its graph's file of format 1.

    Those bytes can be read only until the next database is asked for.
    """
    if isinstance(read_backup_head(reader), DatabasesHead):
        yield from (found for found in _sections(reader) if found[0] != _DIRECTORY)
    else:
        yield FIRST.number, file_pieces(MAGIC, reader.head(), reader.stream())


def _sections(reader: FileReader) -> Iterator[tuple[int, Iterator[bytes]]]:
    size = _NUMBER.size
    for prefix, sections in groupby(reader.stream(), lambda section: section[:size]):
        yield int.from_bytes(prefix, "little", signed=True), (one[size:] for one in sections)


def read_graphs(
    reader: FileReader, contents: Contents, check: Callable[[], None] = lambda: None
) -> Iterator[tuple[int, Root]]:
    """Load one graph after the other, verify its digest, and yield it with its number."""
    for number, pieces in graph_files(reader):
        inner = FileReader(_in_order(pieces), contents.sizes[number], MAGIC)
        yield number, _read_graph(inner, check)


def _in_order(pieces: Iterator[bytes]) -> Callable[[int, int], bytes]:
    """The ``read`` function for a ``FileReader`` that reads its file once, from the beginning."""
    rest = bytearray()

    def read(offset: int, size: int) -> bytes:
        while len(rest) < size and (piece := next(pieces, b"")):
            rest.extend(piece)
        found = bytes(rest[:size])
        del rest[:size]
        return found

    return read


def read_backup(
    reader: FileReader, check: Callable[[], None] = lambda: None
) -> tuple[BackupHead, Root]:
    """The only graph in a backup, with its UUID, checked as a whole.

    ``check`` is called after each piece of the file, and may raise.
    """
    head = read_backup_head(reader)
    if not isinstance(head, DatabasesHead):
        return head, _read_graph(reader, check)
    contents = read_contents(reader)
    if len(contents.sizes) > 1:
        raise CorruptionError("it holds several databases, which `memgraph_ha restore` takes apart")
    ((_, root),) = read_graphs(reader, contents, check)
    return head, root


def _read_graph(reader: FileReader, check: Callable[[], None]) -> Root:
    def pieces() -> Iterator[bytes]:
        for piece in reader.stream():
            yield piece
            check()

    head = typed_head(reader, BackupHead, ONE_GRAPH)
    root = read_snapshot(pieces())
    if digest(root).hex() != head.digest:
        raise CorruptionError(
            "its graph differs from the one that was backed up (the digests differ)"
        )
    root.database = _uuid(head.cluster_id)
    return root


def load_backup(
    parts: Sequence[bytes | memoryview], check: Callable[[], None] = lambda: None
) -> Root:
    """The only graph in a backup file that is given in parts."""
    read, size = read_parts(parts)
    return read_backup(FileReader(read, size, MAGIC), check)[1]


def _uuid(cluster_id: str) -> str:
    """Format a cluster id as a UUID."""
    try:
        return str(UUID(cluster_id)) if cluster_id else ""
    except ValueError:
        raise CorruptionError("it has no valid head: it names no cluster") from None
