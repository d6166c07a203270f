"""Drops a lost group, and restores its databases into other groups: ``restore --lost_group``.

The archive is replayed before anything changes. DROP GROUP ... FORCE then leaves each database
empty and stopped in another group, with the option ``lostGroup``. A database is started only after
its graph is uploaded. So no client sees it empty, and a second run resumes where the first one
failed.

Names, aliases, settings and privileges were not lost, and are not taken from the archive.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import TYPE_CHECKING

from msgspec import structs

from rayft.actors.database.databases.directory import DatabaseDirectory, DatabaseRecord
from rayft.actors.database.storage.backup_file import BackupHead
from rayft.actors.database.storage.backup_manifest import graph_records
from rayft.backup.choosing import last_state_of_group
from rayft.backup.files import BackupRefused, ShowProgress
from rayft.backup.listing import backup_outlines
from rayft.backup.locations import Location
from rayft.backup.log_points import Until
from rayft.backup.point_in_time import moment_text
from rayft.backup.remote_directory import in_system, listed, read_directory, setting_statements
from rayft.backup.restoring import PartlyRestored
from rayft.backup.saved import SavedBackup
from rayft.backup.upload import Uploader
from rayft.graph.errors import ErrorText
from rayft.option_spelling import option, source_flag

if TYPE_CHECKING:
    from rayft.client.base_handle import BaseHandle


@dataclass(frozen=True, slots=True)
class _ArchivedDatabase:
    """A database in the last state of one group's archive."""

    record: DatabaseRecord
    state: SavedBackup
    # Whether the database has moved out of the group. If so, ``state`` has its graph as of the
    # move.
    has_left: bool


class GroupArchive(ExitStack):
    """The last archived states of a lost group's databases. Raises ``BackupRefused``."""

    def __init__(self, location: Location, names: Sequence[str], group: int, until: Until) -> None:
        super().__init__()
        self._state_of = partial(last_state_of_group, location, names, until=until)
        # Keyed by the database's creation time.
        self._found: dict[int, list[_ArchivedDatabase]] = {}
        outlines = backup_outlines(location).readable
        groups = {one.number for name in outlines.keys() & names for one in outlines[name].groups}
        self._unread = groups - {group}
        self.group = group
        self.head, self.end = self._read(group)

    def _read(self, group: int) -> tuple[BackupHead, datetime]:
        state, end = self.enter_context(self._state_of(group))
        for group_state in state.contents.groups:
            own = {
                r.number
                for r in DatabaseDirectory.decode(group_state.directory)
                if r.group == group
            }
            for record in state.contents.directory:
                found = _ArchivedDatabase(record, state, record.number not in own)
                self._found.setdefault(record.created_ms, []).append(found)
        return state.contents.head, end

    def find(self, present: DatabaseRecord) -> _ArchivedDatabase | None:
        """Find the newest archived state of a database, even if it has been renamed since."""
        found = self._newest(present)
        # If the database's move into this group was not archived, look for its graph in the log of
        # its previous group.
        while (found is None or found.has_left) and self._unread:
            with suppress(BackupRefused):
                self._read(self._unread.pop())
        return self._newest(present)

    def _newest(self, present: DatabaseRecord) -> _ArchivedDatabase | None:
        found = self._found.get(present.created_ms, [])
        if len({one.record.number for one in found}) > 1:
            found = [one for one in found if one.record.name == present.name]
        return max(found, key=lambda one: one.record.move_count, default=None)


def restore_lost_group(
    archive: GroupArchive, db: BaseHandle, report: Callable[[str], None], progress: ShowProgress
) -> None:
    """Drop the lost group, and restore its databases from the archive.

    An error before the first change is raised as ``BackupRefused``, or as the handle raised it. A
    later error is raised as ``PartlyRestored``.
    """
    group = archive.group
    before = {one.name: one for one in _databases(db) if group in (one.group, one.lost_group)}
    if not before:
        raise BackupRefused(
            f"the cluster has no database of group {group}. Add {option(source_flag(), 'NAME')} "
            "to restore one that was dropped. To remove a lost group that has no databases, run "
            f"DROP GROUP {group} FORCE"
        )
    if not any(map(archive.find, before.values())):
        raise BackupRefused(
            f"these backups have none of the databases of group {group}: {listed([*before])}. "
            "They are of another cluster, or older than those databases"
        )
    in_system(db, f"DROP GROUP {group:d} IF EXISTS FORCE")
    age = timedelta(seconds=max(round((datetime.now(UTC) - archive.end).total_seconds()), 0))
    report(
        f"group {group} is given up. Its writes up to {moment_text(archive.end)} ({age} ago) are "
        "restored; later ones may be lost"
    )
    problems = []
    try:
        for present in [one for one in _databases(db) if one.lost_group == group]:
            if (found := archive.find(present)) is None:
                problems.append(f"{present.name} is not archived; START DATABASE starts it empty")
                continue
            earlier = before.get(present.name, present)
            _restore(found, present, found.record if earlier.lost_group else earlier, db, progress)
            report(_described(found, present, group))
    except Exception as error:  # after any error, the user must learn that the group is gone
        reason = ErrorText.from_error(error).reason
        problems.append(f"{reason}. Run the restore again to restore the rest")
    if problems:
        raise PartlyRestored(f"not all databases were restored: {'. '.join(problems)}")


def _databases(db: BaseHandle) -> Iterator[DatabaseRecord]:
    """Yield the cluster's databases with their creation times, which the archive uses as ids."""
    rows = in_system(db, "SHOW DATABASES YIELD name, creationTime")
    times = {name: created.to_native() for name, created in rows if created is not None}
    for record in (one for one in read_directory(db) if one.name in times):
        yield structs.replace(record, created_ms=round(times[record.name].timestamp() * 1000))


def _restore(
    found: _ArchivedDatabase,
    present: DatabaseRecord,
    former: DatabaseRecord,
    db: BaseHandle,
    progress: ShowProgress,
) -> None:
    """Upload a graph with its branches, then restore the access mode and status of ``former``."""

    def alter(before: DatabaseRecord, **settings: object) -> DatabaseRecord:
        after = structs.replace(before, **settings)
        for statement in setting_statements(before, after):
            in_system(db, statement, name=present.name)
        return after

    records = graph_records([found.record], found.state.contents.manifest)
    branches = [one for one in records if one.is_branch and one.number >= 0]
    graphs = (graph for _, graph in found.state.graphs({one.number for one in records}))
    writable = alter(present, read_only=False)
    uploader = Uploader(replace=True, progress=progress)
    uploader.send(next(graphs), db.use(present.name), branches, graphs)
    started = alter(writable, capture=found.record.capture, read_only=former.read_only, online=True)
    alter(started, online=former.online)


def _described(found: _ArchivedDatabase, present: DatabaseRecord, lost: int) -> str:
    (group_state,) = found.state.contents.groups
    nodes, relationships = group_state.counts[found.record.number]
    text = f"restored {present.name} into group {present.group}: "
    text += f"{nodes} nodes and {relationships} relationships"
    if found.has_left or group_state.number != lost:
        text += f", from {found.state.name}, because its last move was not archived"
    return text
