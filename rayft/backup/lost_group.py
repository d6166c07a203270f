"""Drops a lost Raft group, and restores its databases into the other groups of the cluster.

A large cluster spreads its databases over several Raft groups. A group is *lost* when its servers
are gone for good, while the first group, which holds the list of all databases, still runs. ``rayft
restore FOLDER --lost_group 2`` then does this (``restore_source.py`` makes both calls):

1. ``GroupArchive`` rebuilds the last state of group 2 from the folder's backups and archived log.
   This changes nothing in the cluster.
2. ``restore_lost_group`` runs DROP GROUP 2 FORCE. The cluster leaves each of that group's databases
   empty and stopped in another group, marked with ``lost_group = 2``.
3. It uploads each marked database's graph, and only then starts the database, which clears the
   mark. So no client sees it empty, and a second run resumes where the first one failed.

A database can *move* from one group to another. The logs of the groups are archived separately, so
the archive may show a database leaving group 1, but end before it arrives in group 2. Its graph is
then taken from the archive of group 1.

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

    record: DatabaseRecord  # its name, number and settings in that state
    state: SavedBackup  # the group's replayed state, which holds the database's graph
    # Whether the database has moved out of the group. If so, ``state`` has its graph as of the
    # move.
    has_left: bool


class GroupArchive(ExitStack):
    """The last archived states of a lost group's databases. Raises ``BackupRefused``.

    The states are in temporary files, which are deleted at the end of the ``with`` block.

    Args:
        location: the folder with the backups and archived logs.
        names: the backups to choose from, the oldest first.
        group: the number of the lost group.
        until: how far the logs are replayed; by default to their end.
    """

    def __init__(self, location: Location, names: Sequence[str], group: int, until: Until) -> None:
        super().__init__()
        self._last_state_of = partial(last_state_of_group, location, names, until=until)
        # The databases of the groups that were replayed so far. The key is the creation time, which
        # stays the same when a database is renamed or moved.
        self._by_creation_time: dict[int, list[_ArchivedDatabase]] = {}
        outlines = backup_outlines(location).readable
        groups = {one.number for name in outlines.keys() & names for one in outlines[name].groups}
        # The other groups are replayed only if ``find`` needs them.
        self._unreplayed_groups = groups - {group}
        self.group = group
        # The header of the lost group's last state, and the time of that state.
        self.head, self.end = self._replay_group(group)

    def _replay_group(self, group: int) -> tuple[BackupHead, datetime]:
        """Rebuild a group's last state, and add its databases to ``_by_creation_time``.

        Returns the header and the time of that state.
        """
        state, end = self.enter_context(self._last_state_of(group))
        for group_state in state.contents.groups:
            cluster_databases = DatabaseDirectory.decode(group_state.directory)
            still_in_group = {one.number for one in cluster_databases if one.group == group}
            for record in state.contents.directory:
                has_left = record.number not in still_in_group
                archived = _ArchivedDatabase(record, state, has_left)
                self._by_creation_time.setdefault(record.created_ms, []).append(archived)
        return state.contents.head, end

    def find(self, database: DatabaseRecord) -> _ArchivedDatabase | None:
        """Find the newest archived state of one of the cluster's databases, if there is any."""
        archived = self._newest_copy(database)
        # If the database's move into the lost group was not archived, its graph is in the archive
        # of its previous group. That may be any group, so replay all that can be replayed.
        if archived is None or archived.has_left:
            while self._unreplayed_groups:
                with suppress(BackupRefused):
                    self._replay_group(self._unreplayed_groups.pop())
        return self._newest_copy(database)

    def _newest_copy(self, database: DatabaseRecord) -> _ArchivedDatabase | None:
        """Among the groups replayed so far, the copy of a database from after the most moves."""
        copies = self._by_creation_time.get(database.created_ms, [])
        # If several databases were created in the same millisecond, the name must decide.
        if len({one.record.number for one in copies}) > 1:
            copies = [one for one in copies if one.record.name == database.name]
        return max(copies, key=lambda one: one.record.move_count, default=None)


def restore_lost_group(
    archive: GroupArchive, db: BaseHandle, report: Callable[[str], None], progress: ShowProgress
) -> None:
    """Drop the lost group, and restore its databases from the archive.

    An error before the first change is raised as ``BackupRefused``, or as the handle raised it. A
    later error is raised as ``PartlyRestored``.
    """
    group = archive.group
    # A database belongs to the lost group either still, or by the mark that an earlier run left.
    before_drop = {one.name: one for one in _databases(db) if group in (one.group, one.lost_group)}
    if not before_drop:
        raise BackupRefused(
            f"the cluster has no database of group {group}. Add {option(source_flag(), 'NAME')} "
            "to restore one that was dropped. To remove a lost group that has no databases, run "
            f"DROP GROUP {group} FORCE"
        )
    if not any(map(archive.find, before_drop.values())):
        raise BackupRefused(
            f"these backups have none of the databases of group {group}: {listed([*before_drop])}. "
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
        for placeholder in [one for one in _databases(db) if one.lost_group == group]:
            name = placeholder.name
            if (archived := archive.find(placeholder)) is None:
                problems.append(f"{name} is not archived; START DATABASE starts it empty")
                continue
            # The drop has stopped the database, so its status comes from before the drop. If an
            # earlier run did the drop, only the archive still has that status.
            original = before_drop.get(name, placeholder)
            if original.lost_group:
                original = archived.record
            _restore_database(archived, placeholder, original, db, progress)
            report(_success_message(archived, placeholder, group))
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


def _restore_database(
    archived: _ArchivedDatabase,
    placeholder: DatabaseRecord,
    original: DatabaseRecord,
    db: BaseHandle,
    progress: ShowProgress,
) -> None:
    """Upload an archived graph with its branches into the empty database ``placeholder``.

    Afterwards the database is read-only or stopped if ``original`` was.
    """

    def alter(before: DatabaseRecord, **settings: object) -> DatabaseRecord:
        """Change settings in the cluster, and return the database's record after the change."""
        after = structs.replace(before, **settings)
        for statement in setting_statements(before, after):
            in_system(db, statement, name=placeholder.name)
        return after

    # ``records`` has the database itself, and two records for each branch: the graph that the
    # branch was forked from, under a negative number, and the branch's own graph.
    records = graph_records([archived.record], archived.state.contents.manifest)
    branches = [one for one in records if one.is_branch and one.number >= 0]
    graphs = (graph for _, graph in archived.state.graphs({one.number for one in records}))
    writable = alter(placeholder, read_only=False)
    uploader = Uploader(replace=True, progress=progress)
    main_graph = next(graphs)
    uploader.send(main_graph, db.use(placeholder.name), branches, branch_graphs=graphs)
    # Start the database even if it is to stay stopped, because only that clears ``lost_group``.
    started = alter(
        writable, capture=archived.record.capture, read_only=original.read_only, online=True
    )
    alter(started, online=original.online)


def _success_message(archived: _ArchivedDatabase, database: DatabaseRecord, lost_group: int) -> str:
    """Tell the user what was restored, and whether it came from another group's archive."""
    (group_state,) = archived.state.contents.groups
    nodes, relationships = group_state.counts[archived.record.number]
    text = f"restored {database.name} into group {database.group}: "
    text += f"{nodes} nodes and {relationships} relationships"
    if archived.has_left or group_state.number != lost_group:
        text += f", from {archived.state.name}, because its last move was not archived"
    return text
