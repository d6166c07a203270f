"""Lists the backups and log files in a folder by their headers, without reading their data.

A location may hold the files of several clusters, for instance when a cluster was lost and an empty
one has started at its address. A backup's header names the cluster in which its graph began, and
that id survives a restore. A log file names the cluster that wrote it, and the backup that it
continues from. Backups of one chosen database count as a cluster of their own
(``BackupHead.series``).

``backup_heads``, ``backup_outlines`` and ``log_heads`` are the entry points, for restores and for
retention. A *head* is a file's header. An *outline* (``BackupContents``) adds a backup's list of
databases and its manifest. A backup's *rank* is the number that orders it in its folder
(``order.py``).
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial

from rayft.actors.base.thread_pool import ThreadPool
from rayft.actors.database.storage.backup_file import (
    MAGIC,
    BackupContents,
    BackupHead,
    read_backup_head,
    read_outline,
)
from rayft.actors.database.storage.log_file import LogHead, read_log_head
from rayft.actors.database.storage.snapshot_file import FileReader
from rayft.backup.files import HEAD_BYTES_MAX, BackupRefused
from rayft.backup.locations import Location
from rayft.backup.order import in_order, next_rank
from rayft.graph.errors import CorruptionError

READS_AT_ONCE = 16
# A new backup reads the ranks of this many first and last names, since a folder may have thousands.
RANKS_READ = 64


@dataclass(frozen=True, slots=True)
class Heads[Head]:
    """File headers by file name, and an error text for each unreadable file."""

    readable: dict[str, Head]
    unreadable: dict[str, str]


def backup_heads(location: Location) -> Heads[BackupHead]:
    """Read the headers of a location's backups. Raises ``BackupRefused`` if listing fails."""
    names = location.names()
    return _read_heads(location, names, lambda name: read_backup_head(_reader(location, name)))


def backup_outlines(location: Location) -> Heads[BackupContents]:
    """Read the header, database list and manifest of a location's backups, the oldest first."""
    outlines = _read_heads(location, location.names(), partial(outline_of, location))
    return Heads(
        {name: outlines.readable[name] for name in in_order(outlines.readable)}, outlines.unreadable
    )


def rank_of_new(location: Location, name: str) -> int:
    """The rank for a new backup in a location (``order.py``). Raises ``BackupRefused``."""
    names = location.names()
    ends = sorted({*names[:RANKS_READ], *names[-RANKS_READ:]})
    outlines = _read_heads(location, ends, partial(outline_of, location)).readable
    return next_rank(name, names, outlines.values())


def outline_of(location: Location, name: str) -> BackupContents:
    """Read a backup's header, database list and manifest.

    Raises ``BackupRefused`` or ``CorruptionError``.
    """
    return read_outline(_reader(location, name))


def _reader(location: Location, name: str) -> FileReader:
    """A reader that fetches the start of a backup once, and any later bytes on demand."""
    start = location.read(name, HEAD_BYTES_MAX)

    def read(offset: int, size: int) -> bytes:
        if offset + size <= len(start) or len(start) < HEAD_BYTES_MAX:
            return start[offset : offset + size]
        return location.read(name, size, offset)

    return FileReader(read, None, MAGIC)


def log_heads(location: Location) -> Heads[LogHead]:
    """Read the headers of a location's log files. Raises ``BackupRefused`` if listing fails."""
    return _read_heads(
        location,
        location.log_names(),
        lambda name: read_log_head(location.read(name, HEAD_BYTES_MAX)),
    )


def _read_heads[Head](
    location: Location, names: Sequence[str], read_head: Callable[[str], Head]
) -> Heads[Head]:
    """Call ``read_head`` for each name in parallel, and sort the files by success and failure."""
    heads: Heads[Head] = Heads({}, {})
    with ThreadPool(READS_AT_ONCE) as pool:
        reads = [pool.submit(read_head, name) for name in names]
        try:
            for name, read in zip(names, reads, strict=True):
                try:
                    heads.readable[name] = read.result()
                except CorruptionError as error:
                    heads.unreadable[name] = f"{name} is damaged: {error.message}"
                except BackupRefused as error:
                    heads.unreadable[name] = str(error)
                    location.names()  # raises if the whole location is unreachable
        finally:
            pool.shutdown(cancel_futures=True)
    return heads


def clusters_of(backups: Mapping[str, BackupHead]) -> dict[str, list[str]]:
    """The names of each cluster's backups, in the given order."""
    clusters: dict[str, list[str]] = {}
    for name, head in backups.items():
        clusters.setdefault(head.series, []).append(name)
    return clusters
