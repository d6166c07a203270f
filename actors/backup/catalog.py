"""Which cluster each file in a location belongs to, and so which files may be deleted.

A location may hold the files of several clusters, for instance when a cluster was lost and an empty
one has started at its address. Its backups must never push out those of the lost one.

A backup names the cluster in which its graph began, and that id survives a restore. A log file
names the cluster that wrote it, and the backup that it leads on from. A backup counts as another
cluster's if either says so. A file whose head cannot be read is never deleted.

Backups of one chosen database count as a cluster of their own (``BackupHead.series``), so they
never push out those of all databases.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Generic, TypeVar

from rayft.actors.backup.file_names import made_at
from rayft.actors.backup.files import HEAD_BYTES_MAX, BackupRefused
from rayft.actors.backup.locations import Location
from rayft.actors.storage.backup_file import MAGIC, BackupHead, read_backup_head
from rayft.actors.storage.log_file import LogHead, read_log_head
from rayft.actors.storage.snapshot_file import FileReader, read_parts
from rayft.graph.errors import CorruptionError

__all__ = ["Heads", "backup_heads", "clusters_of", "expired_files", "log_heads"]

READS_AT_ONCE = 16

Head = TypeVar("Head")


@dataclass(frozen=True, slots=True)
class Heads(Generic[Head]):
    """The heads of files by name, the oldest first; and why the others cannot be read."""

    readable: dict[str, Head]
    unreadable: dict[str, str]


def backup_heads(location: Location) -> Heads[BackupHead]:
    """Read the heads of a location's backups. Raises ``BackupRefused`` if listing fails."""

    def parse(data: bytes) -> BackupHead:
        return read_backup_head(FileReader(*read_parts([data]), MAGIC))

    return _read_heads(location, location.names(), parse)


def log_heads(location: Location) -> Heads[LogHead]:
    """Read the heads of a location's log files. Raises ``BackupRefused`` if listing fails."""
    return _read_heads(location, location.log_names(), read_log_head)


def _read_heads(
    location: Location, names: Sequence[str], parse: Callable[[bytes], Head]
) -> Heads[Head]:
    heads: Heads[Head] = Heads({}, {})
    with ThreadPoolExecutor(READS_AT_ONCE) as pool:
        reads = [pool.submit(location.read, name, HEAD_BYTES_MAX) for name in names]
        try:
            for name, read in zip(names, reads, strict=True):
                try:
                    heads.readable[name] = parse(read.result())
                except CorruptionError as error:
                    heads.unreadable[name] = f"{name} is damaged: {error.message}"
                except BackupRefused as error:
                    heads.unreadable[name] = str(error)
                    location.names()  # raises if the whole location is away
        finally:
            pool.shutdown(cancel_futures=True)
    return heads


def clusters_of(backups: Mapping[str, BackupHead]) -> dict[str, list[str]]:
    """The names of each cluster's backups, the oldest first."""
    clusters: dict[str, list[str]] = {}
    for name, head in backups.items():
        clusters.setdefault(head.series, []).append(name)
    return clusters


def expired_files(
    backups: Mapping[str, BackupHead],
    logs: Mapping[str, LogHead],
    newest: str,
    keep: int,
    log_cluster_id: str,
) -> list[str]:
    """The files of one cluster that its last ``keep`` backups do not need.

    Args:
        newest: the backup that was just made. It says which cluster is meant, and is always kept.
        log_cluster_id: the cluster whose log is archived behind that backup; empty for none.
    """
    foreign = {head.backup for head in logs.values() if head.cluster_id != log_cluster_id}
    same_graph = clusters_of(backups)[backups[newest].series]
    own = [name for name in same_graph if name != newest and name not in foreign] + [newest]
    expired, oldest_kept = own[:-keep], min(own[-keep:])
    remaining = backups.keys() - set(expired)
    older_logs = [
        name
        for name, head in logs.items()
        if head.cluster_id == log_cluster_id and made_at(name) < made_at(oldest_kept)
    ]
    # The last of them was still being written while the oldest backup was made.
    return expired + [name for name in older_logs[:-1] if logs[name].backup not in remaining]
