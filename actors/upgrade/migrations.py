"""Lists the migrations that bring the data of older formats up to date, and runs them.

Each row of the table names a format, and what data from before that format needs. The design
follows ``format_major_version.go`` of the storage engine Pebble.

A starting server calls ``convert_checkpoint`` on its newest snapshot (its *checkpoint*). The state
machine calls ``begin_migrations`` when it loads a snapshot, and when the log's format is raised.
``roots`` are the snapshot's graphs by database number, and ``meta.databases`` is its list of
databases, in *pages*, of which the first holds general fields.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from msgspec import structs

from rayft._lazy_modules import LazyModule
from rayft.actors.base import formats
from rayft.actors.base.errors import NoDiskRoom
from rayft.actors.base.logs import log
from rayft.actors.database.databases.directory import FIRST, DatabaseDirectory
from rayft.actors.database.storage.checkpoint import StoredGraphs
from rayft.actors.database.storage.roots import Roots, opened
from rayft.actors.database.storage.snapshots import SnapshotMeta, SnapshotStore
from rayft.graph.errors import CorruptionError

if TYPE_CHECKING:
    from rayft.actors.database.state_machine.replica import Replica
    from rayft.actors.upgrade.roots import conversion
else:
    conversion = LazyModule("rayft.actors.upgrade.roots.conversion")

# The key in a snapshot's first page for the format up to which its files are converted. It is left
# out unless that is older than the log's.
FILES_FORMAT: Final = "files_format"


class Migration(NamedTuple):
    """The steps that data needs if it was written in a format before ``format``."""

    format: int
    # Writes the newest checkpoint again before the server runs, and returns its new graphs.
    convert: Callable[[SnapshotStore, SnapshotMeta, StoredGraphs], StoredGraphs] | None = None
    # Marks what the leader must migrate through the log, because servers could disagree on it.
    begin: Callable[[Replica], None] | None = None


def _mark_date_times(replica: Replica) -> None:
    replica.upgrade.record_unmigrated(replica.databases, replica.databases)


MIGRATIONS: Final = (
    Migration(formats.ZONE_OFFSETS, begin=_mark_date_times),
    Migration(formats.CURRENT_ROOTS, convert=lambda *given: conversion.convert_roots(*given)),
)


def files_format(meta: SnapshotMeta) -> int:
    """Return the format up to which a snapshot's files have been converted."""
    return int(meta.databases[0].get(FILES_FORMAT, meta.log_format))


def convert_checkpoint(
    snapshots: SnapshotStore, meta: SnapshotMeta, roots: Roots, *, is_alone: bool
) -> tuple[SnapshotMeta, Roots]:
    """Convert the newest snapshot, which was just read, and return what it now has.

    A member of a cluster of an earlier release waits for its next start. It may be refused by
    servers that still run, and that release must then be able to open its directory. A lack of room
    and damage also postpone the conversion. The server reads the old files meanwhile.
    """
    may_convert = is_alone or meta.log_format >= formats.OLDEST_PEER
    if not (may_convert and meta.databases and isinstance(roots, StoredGraphs)):
        return meta, roots
    for migration in MIGRATIONS:
        if migration.convert is not None and files_format(meta) < migration.format:
            try:
                roots = migration.convert(snapshots, meta, roots)
            except (NoDiskRoom, CorruptionError) as error:
                log.warning("old files stay as they are until the next start", reason=str(error))
                break
            first, *pages = meta.databases
            meta = replace(meta, databases=[{**first, FILES_FORMAT: migration.format}, *pages])
    return meta, roots


def begin_migrations(replica: Replica, old_format: int, new_format: int) -> None:
    """Begin the logged migrations that lie between two formats."""
    for migration in MIGRATIONS:
        if migration.begin is not None and old_format < migration.format <= new_format:
            migration.begin(replica)


def with_directory(meta: SnapshotMeta, roots: Roots) -> tuple[SnapshotMeta, Roots]:
    """Add a directory of databases to a snapshot from a release that had only one database."""
    if meta.databases:
        return meta, roots
    root = opened(roots[FIRST.number])
    record = structs.replace(
        FIRST, uuid=meta.database, language=meta.language, capture=root.changes.mode
    )
    pages = [{"ids": [], FILES_FORMAT: formats.NEWEST}, *DatabaseDirectory((record,)).pages()]
    return replace(meta, databases=pages), {FIRST.number: root}
