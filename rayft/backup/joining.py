"""Joins the backups of a cluster's groups into one ordinary backup.

Each group sends a backup of the databases that it holds, as of one index of its own log.
The first group is asked last. Its backup supplies the list of databases, with their names and
denials, so the saved denials are never older than the data that they protect.

The outlines (header, directory and manifest) of all these backups are read before any graph. They
are taken at different times, so a database that moves between groups may be in two of them or in
none. If it is in two, the copy with the higher move count is used. If it is in none, all groups are
asked again.

A *denial* is a DENY privilege. A database's *move count* says how often it has changed its group.

``cluster_rows`` does all this for a running cluster. ``join`` only merges, and also serves a
restore that has replayed each group's log (``choosing.py``). A *directory* is a list of databases
(``DatabaseDirectory``), and its *catalog* lists the groups.
"""

import time
from collections.abc import Callable, Container, Generator, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack
from dataclasses import replace
from hashlib import sha256
from itertools import chain, zip_longest
from typing import Any

from msgspec import structs

from rayft.actors.database.databases.catalog import FIRST_GROUP
from rayft.actors.database.databases.directory import DatabaseDirectory, DatabaseRecord
from rayft.actors.database.storage.backup_file import (
    DatabasesHead,
    read_in_order,
    read_outline,
    read_pieces,
    write_pieces,
)
from rayft.actors.database.storage.backup_manifest import Manifest, graph_records
from rayft.backup.files import BackupRefused, damage_refused, temporary_file

# The limit on attempts, and the pause between them, while a database moves between groups. A moving
# database is without a group for less than a second, unless a leader fails.
ATTEMPTS_MAX = 60
PAUSE_SECONDS = 0.5
_ANSWER = "the server's answer"

# A function that takes a group number and extra parameters, runs BACKUP DATABASE in that group, and
# returns a context manager for the result's rows.
Begin = Callable[[int, dict[str, Any]], AbstractContextManager[Iterable[bytes]]]


class _Inconsistent(BackupRefused):
    """The groups' backups are inconsistent with each other, but a retry may succeed."""


class GroupMissing(_Inconsistent):
    """A database belongs to a group whose backup is missing."""

    def __init__(self, record: DatabaseRecord) -> None:
        super().__init__(f"the database {record.name} is in group {record.group}")
        self.group = record.group


class GroupUnavailable(BackupRefused):
    """Raised by a ``Begin`` function if a group other than the first cannot start its backup."""


class GroupBackup:
    """One group's backup, read up to the start of its graphs. Raises ``CorruptionError``.

    ``directory`` has all databases of the cluster, as this group knows them. ``saved`` has those
    whose graphs are in this backup. ``pieces`` yields the unread rest of the backup, and ``state``
    is the group's position in its log.
    """

    def __init__(self, rows: Iterable[bytes]) -> None:
        outline, self.pieces = read_pieces(read_in_order(rows))
        head = outline.head
        manifest = outline.manifest
        if not isinstance(head, DatabasesHead) or manifest is None or len(manifest.groups) != 1:
            raise _Inconsistent("a new group has not received the cluster's list of databases yet")
        self.head = head
        self.manifest = manifest
        self.saved = outline.directory
        (self.state,) = manifest.groups
        self.directory = DatabaseDirectory.decode(self.state.directory)


def cluster_rows(
    begin: Begin, pause: Callable[[float], None] = time.sleep, missing: dict[int, str] | None = None
) -> Generator[bytes]:
    """Yield the bytes of one backup, however many groups the cluster has.

    If the dict ``missing`` is given, an unavailable group is skipped, and the reason is stored
    there under the group's number. Raises ``BackupRefused``, and the errors of ``begin``.
    """
    for attempt in range(1, ATTEMPTS_MAX + 1):
        with damage_refused(_ANSWER), ExitStack() as results:
            # Ask the first group which groups exist. If it is alone, its answer is the backup.
            with begin(FIRST_GROUP, {"joins": True}) as answer:
                rows = iter(answer)
                first_rows: list[bytes] = []
                catalog = read_outline(
                    read_in_order(_recording(rows, first_rows))
                ).directory.catalog
                if not catalog.additional_groups:
                    yield from chain(first_rows, rows)
                    return
            # Otherwise read the outline of every group's backup, that of the first group last.
            numbers = [group.number for group in reversed(catalog.groups)]
            try:
                backups = _begin_in_groups(begin, numbers, results, missing)
                _check_first_is_newest(backups)
                _check_none_left_out(backups)
                joined = join(backups, missing=missing or ())
            except _Inconsistent:
                if attempt == ATTEMPTS_MAX:
                    raise
            else:
                yield from joined
                return
        pause(PAUSE_SECONDS)


def _begin_in_groups(
    begin: Begin, numbers: Sequence[int], results: ExitStack, missing: dict[int, str] | None
) -> dict[int, GroupBackup]:
    """Start a backup in each of the groups ``numbers``. ``results`` keeps their answers open."""
    backups = {}
    for number in [n for n in numbers if n not in (missing or ())]:
        try:
            backups[number] = GroupBackup(results.enter_context(begin(number, {"group": number})))
        except GroupUnavailable as error:
            if missing is None:
                raise
            missing[number] = str(error)
    return backups


def _recording(rows: Iterator[bytes], seen: list[bytes]) -> Iterator[bytes]:
    """Yield the rows, and append each to ``seen``, so that they can be read again."""
    for row in rows:
        seen.append(row)
        yield row


def _check_first_is_newest(backups: Mapping[int, GroupBackup]) -> None:
    """Raise if another group knows a newer catalog than the first group's backup has."""
    version = backups[FIRST_GROUP].directory.catalog.version
    if any(backup.directory.catalog.version > version for backup in backups.values()):
        raise _Inconsistent(
            "the server that answers for the first group is behind. Use another server"
        )


def _check_none_left_out(backups: Mapping[int, GroupBackup]) -> None:
    """Raise if a group has saved a database that the first group does not list.

    That is allowed only if the database was dropped meanwhile, and no replacement of the same name
    is missing from the backup.
    """
    first = backups[FIRST_GROUP].directory
    for group, backup in backups.items():
        if group == FIRST_GROUP:
            continue
        for record in backup.saved:
            listed = first.numbered(record.number)
            if listed is not None and listed.created_ms == record.created_ms:
                continue
            if backup.directory.catalog.cluster_id != first.catalog.cluster_id:
                raise _Inconsistent(
                    f"group {group} has the database {record.name}, but the first group has lost "
                    "its record of that database in a recovery. Back up each database separately "
                    "with --database"
                )
            namesake = first.named(record.name)
            if namesake is not None and _newest_copy(namesake, backups) is None:
                raise _Inconsistent(f"the database {record.name} is being replaced")


def join(
    backups: Mapping[int, GroupBackup], only: str = "", missing: Container[int] = ()
) -> Iterator[bytes]:
    """Merge the groups' backups into one backup, and return its bytes.

    Raises ``BackupRefused`` before the iteration starts if no backup contains a listed database.
    There are two exceptions: if ``only`` names a database, all others may be absent; and the
    databases of the groups in ``missing`` may be absent.
    """
    first = backups[FIRST_GROUP]
    records = []
    for listed in first.directory:
        try:
            if (held := _newest_copy(listed, backups)) is not None:
                records.append(_with_own_fields(listed, held))
        except _Inconsistent as error:
            if isinstance(error, GroupMissing) and error.group in missing:
                continue
            if not only or only.lower() in listed.names:
                raise
    directory = first.directory.with_records(records)
    manifest = _manifest(backups, directory)
    counts = [backups[record.group].state.counts[record.number] for record in records]
    head = replace(
        first.head,
        databases=len(records),
        nodes=sum(nodes for nodes, _ in counts),
        relationships=sum(relationships for _, relationships in counts),
        digest=sha256(directory.encode().encode()).hexdigest(),
        created=max(backup.head.created for backup in backups.values()),
    )
    groups = {record.number: record.group for record in records}
    graphs = [
        (groups[one.number if one.parent is None else one.parent], one.number)
        for one in graph_records(directory, manifest)
    ]
    return write_pieces(head, directory, manifest, _merged_pieces(backups, graphs))


def _newest_copy(
    listed: DatabaseRecord, backups: Mapping[int, GroupBackup]
) -> DatabaseRecord | None:
    """The record of a database's newest saved copy; None if its group does not know it."""

    def newest(directories: Iterable[DatabaseDirectory]) -> DatabaseRecord | None:
        found = filter(None, (one.numbered(listed.number) for one in directories))
        return max(found, key=lambda record: record.move_count, default=None)

    # ``latest_record`` says which group should hold the database. ``saved`` is the newest record
    # that comes with a graph.
    latest_record = newest(backup.directory for backup in backups.values()) or listed
    if latest_record.group not in backups:
        raise GroupMissing(latest_record)
    holders_directory = backups[latest_record.group].directory
    holders_record = holders_directory.numbered(listed.number)
    if (
        holders_record is None
        and holders_directory.catalog.version > backups[FIRST_GROUP].directory.catalog.version
    ):
        return None  # the database was dropped after the end of the first group's archived log
    saved = newest(backup.saved for backup in backups.values())
    # A copy that was saved before the last move would lack writes.
    if holders_record is not None and holders_record.group == latest_record.group:
        saved = (
            saved if saved is not None and saved.move_count >= holders_record.move_count else None
        )
    if saved is None and (holders_record is not None or latest_record.move_count):
        raise _Inconsistent(
            f"the database {listed.name} is moving to group {latest_record.group}, and no group "
            "has it at this moment"
        )
    return saved


def _with_own_fields(record: DatabaseRecord, held: DatabaseRecord) -> DatabaseRecord:
    """Copy ``record``, taking from ``held`` the fields that only the database's group knows."""
    record = record.with_graph_fields_of(held)
    return structs.replace(record, group=held.group, move_count=held.move_count)


def _manifest(backups: Mapping[int, GroupBackup], directory: DatabaseDirectory) -> Manifest:
    """The manifest of the joined backup, with each branch taken from its parent's group."""
    groups = {record.number: record.group for record in directory}
    branches = (
        branch
        for group, backup in backups.items()
        for branch in backup.manifest.branches
        if branch.parent is not None and groups.get(branch.parent) == group
    )
    omitted = chain.from_iterable(backup.manifest.omitted_branches for backup in backups.values())
    return structs.replace(
        backups[FIRST_GROUP].manifest,
        branches=tuple(branches),
        omitted_branches=tuple(sorted(set(omitted))),
        groups=tuple(backups[group].state.relative_to(directory) for group in sorted(backups)),
    )


def _merged_pieces(
    backups: Mapping[int, GroupBackup], graphs: Sequence[tuple[int, int]]
) -> Iterator[tuple[int | None, bytes]]:
    """Merge the groups' backup streams: yield all data blocks first, then each graph's own bytes.

    ``graphs`` lists the (Raft group, database number) pairs to include, in output order. The
    streams are read round-robin, because a server closes a result that nobody fetches.
    """
    # For each graph, the (offset, size) of its pieces in a temporary file. A piece without a
    # database number is part of the data blocks, and is yielded at once.
    spans_by_graph: dict[tuple[int, int], list[tuple[int, int]]] = {graph: [] for graph in graphs}
    with temporary_file() as path, path.open("w+b") as file:
        for row in zip_longest(*(backup.pieces for backup in backups.values())):
            for group, piece in zip(backups, row, strict=True):
                if piece is None:
                    continue
                number, data = piece
                if number is None:
                    yield piece
                elif (group, number) in spans_by_graph:
                    spans_by_graph[group, number].append((file.tell(), file.write(data)))
        for (group, number), spans in spans_by_graph.items():
            if not spans:
                raise BackupRefused(f"group {group} has not sent all of its graphs")
            for offset, size in spans:
                file.seek(offset)
                yield number, file.read(size)
