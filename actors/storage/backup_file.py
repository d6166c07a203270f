"""Reads backup files: their heads, and the graphs in them.

A backup file is a container (``snapshot_file.py``) with a ``BackupHead`` and the image of a graph.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from uuid import UUID

from rayft.actors.storage.snapshot_file import FileReader, read_parts, typed_head
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.digest import digest
from rayft.graph.storage.snapshot import read_snapshot
from rayft.graph.storage.store import Root

__all__ = ["MAGIC", "BackupHead", "load_backup", "read_backup", "read_backup_head"]

MAGIC = b"RFTBACK1"
FORMAT_VERSION = 1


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
    format: int = FORMAT_VERSION


def read_backup_head(reader: FileReader) -> BackupHead:
    """Read a backup's head. Raises ``CorruptionError`` for damage or an unknown format."""
    return typed_head(reader, BackupHead, FORMAT_VERSION)


def read_backup(
    reader: FileReader, check: Callable[[], None] = lambda: None
) -> tuple[BackupHead, Root]:
    """The graph in a backup, with its UUID, checked as a whole. Raises ``CorruptionError``.

    ``check`` is called after each piece of the file, and may raise.
    """

    def pieces() -> Iterator[bytes]:
        for piece in reader.stream():
            yield piece
            check()

    head = read_backup_head(reader)
    root = read_snapshot(pieces())
    if digest(root).hex() != head.digest:
        raise CorruptionError(
            "its graph differs from the one that was backed up (the digests differ)"
        )
    root.database = _uuid(head.cluster_id)
    return head, root


def load_backup(
    parts: Sequence[bytes | memoryview], check: Callable[[], None] = lambda: None
) -> Root:
    """The graph in a backup file in parts. Raises ``CorruptionError``."""
    read, size = read_parts(parts)
    return read_backup(FileReader(read, size, MAGIC), check)[1]


def _uuid(cluster_id: str) -> str:
    """Format a cluster id as a UUID. Raises ``CorruptionError`` if it is not valid."""
    try:
        return str(UUID(cluster_id)) if cluster_id else ""
    except ValueError:
        raise CorruptionError("it has no valid head: it names no cluster") from None
