"""The state machine that applies an archived log to a backup, and writes the result as a backup.

``point_in_time.replay`` creates a ``ReplayedBackup``, and calls ``replay`` with each log entry.
``file`` then yields the result. The class extends ``Replica``, the servers' own state machine, so
the entries have the same effect as they had in the cluster.

A ``Root`` is one version of a graph. A *branch* is a fork of a database, and has two graphs: its
own under its database number ``n``, and the one that it was forked from under ``~n``. ``scratch``
moves large graphs to temporary files.

Branches are replayed only on request. A branch that was created from a state older than the backup
cannot be rebuilt. It is omitted and reported, so that the databases can still be restored.

In a cluster with several groups, one group is replayed, and the result is that group's part of the
backup (``joining.py``). The part also has the last state of each database that moved to another
group, because the log of the destination may end before the database arrives.
"""

from collections.abc import Iterator
from datetime import UTC, datetime

from msgspec import structs

from rayft.actors.base import formats
from rayft.actors.database.auth.saved_access import decode_access, encode_access
from rayft.actors.database.databases.directory import FIRST, DatabaseRecord, DirectoryChange
from rayft.actors.database.moves.protocol import MoveStage
from rayft.actors.database.state_machine.log_commands import Command, MoveAdvanced
from rayft.actors.database.state_machine.replica import Replica
from rayft.actors.database.storage.backup_file import (
    DatabasesHead,
    LogPlace,
    as_part,
    write_databases,
    write_graph,
)
from rayft.actors.database.storage.backup_manifest import graph_records
from rayft.actors.database.storage.uploaded_blocks import ARRIVAL
from rayft.actors.raft.messages import Entry
from rayft.actors.upgrade.zones.values import doubt_indexes, has_old_values
from rayft.backup.files import BackupRefused
from rayft.backup.saved import SavedBackup
from rayft.backup.scratch import Scratch
from rayft.graph.errors import CorruptionError, GraphError
from rayft.graph.storage.store import Root


class ReplayedBackup(Replica):
    """A replica that starts from a backup, loaded into ``scratch``. Raises ``BackupRefused``.

    If the backup has several groups, ``cluster_id`` selects one by the id in its log.
    """

    has_branches = False
    past_has_triggers = True  # a backup does not say which format its log has

    def __init__(
        self, backup: SavedBackup, scratch: Scratch, *, branches: bool, cluster_id: str = ""
    ) -> None:
        super().__init__()
        self._contents = contents = backup.contents
        self._scratch = scratch
        manifest = contents.manifest
        directory = contents.directory
        self._keeps_branches = bool(branches and manifest and manifest.holds.branches)
        # The names of the branches that the replay cannot rebuild, keyed by database number.
        self.omitted_branches: dict[int, str] = {}
        # The last graphs of each database that moved to another group, and of its branches.
        self._departed: dict[int, dict[DatabaseRecord, Root]] = {}
        # Load the graphs of the chosen group, or all graphs if the backup has no groups.
        group_state = next((one for one in contents.groups if one.cluster_id == cluster_id), None)
        databases_of_group = [
            one for one in directory if group_state is None or one.group == group_state.number
        ]
        records = graph_records(databases_of_group, manifest if branches else None)
        roots = backup.load(scratch, {record.number for record in records})
        # Find the format and the list of databases that the log's entries expect. The oldest
        # backups have one graph and no list.
        if isinstance(contents.head, DatabasesHead):
            self.format = formats.BACKUP_MANIFESTS if manifest else formats.DATABASES
        else:
            root = roots[FIRST.number]
            records = [structs.replace(FIRST, uuid=root.database, capture=root.changes.mode)]
        if group_state is not None:
            self.format = formats.GROUPS
            directory = group_state.own_directory(directory)
            records = [*directory, *(one for one in records if one.is_branch)]
        # These databases had moved away or were dropped before the backup ended, so it lacks their
        # graphs.
        without_graph = [r.number for r in records if r.number not in roots]
        directory_records = sorted(
            (one for one in records if one.number >= 0), key=lambda one: one.number
        )
        self.databases.restore(
            directory.with_records(directory_records), roots, suspended=without_graph
        )
        for root in filter(has_old_values, roots.values()):
            doubt_indexes(root)
        scratch.graphs = {}
        if manifest:
            self.users = decode_access(manifest.access)
            self.functions = manifest.functions
        self.applied_index = (group_state or contents.head).index
        self.begin_pasts()  # keep past states, because a reset in the log refers to one

    def replay(self, entry: Entry) -> None:
        """Apply the next entry. Raises ``GraphError``."""
        self.apply(entry)
        if self._scratch.is_due(len(entry.data)):
            # Move all graphs that the replica holds out of memory.
            graphs = {one.record.number: one.head for one in self.databases.open}
            past_versions = self.pasts.version_store.changes.items()
            graphs |= {n: root for n, root in past_versions if isinstance(root, Root)}
            arriving = {ARRIVAL: self.arrivals.blocks} if self.arrivals.blocks.names else {}
            self._scratch.store({**graphs, **arriving})

    def _apply_command(self, command: Command, index: int, *, ours: bool = False) -> None:
        """Apply a command, with special care for the stages of a database's move between groups."""
        if not isinstance(command, MoveAdvanced):
            super()._apply_command(command, index)
            return
        transit = command.transit
        database = self.databases.get(transit.move.database)
        record = self.databases.directory.numbered(transit.move.database)
        if record and transit.stage is MoveStage.SERVING:
            # The database arrives in this group, so all of its blocks must have been replayed.
            self._departed.pop(transit.move.database, None)
            try:
                self.arrivals.check(transit.top)
            except CorruptionError:
                raise GraphError(
                    "the log after the backup lacks some of the moved data, because "
                    f"the move of {record.name} began before that backup"
                ) from None
        elif database and transit.stage is MoveStage.LEFT and not database.is_suspended:
            # The database leaves this group. Keep its last graphs for ``file``.
            last_graphs = self._departed[transit.move.database] = {}
            for one in self.databases.with_branches(database):
                last_graphs[one.record] = one.view()
                if one.base is not None:
                    last_graphs[structs.replace(one.record, number=~one.record.number)] = (
                        one.base.view()
                    )
        # Enable branches just for this command, because a move between groups carries all the data
        # that is needed to rebuild them.
        self.has_branches = self._keeps_branches
        super()._apply_command(command, index)
        self.has_branches = False

    def _has_graph(self, record: DatabaseRecord) -> bool:
        database = self.databases.get(record.number)
        return database is not None and not database.is_suspended

    def _without_missing_branches(self, change: DirectoryChange) -> DirectoryChange:
        """Remove the branches that cannot be rebuilt from a change, and record them as omitted."""
        known = super()._without_missing_branches(change)
        if not self._keeps_branches:
            return known
        omitted = self.omitted_branches
        for number in change.dropped:
            omitted.pop(number, None)
        for record in change.stored:
            past = None if record.parent is None else self.pasts.get(record.parent)
            is_too_early = change.as_of and (past is None or change.as_of < past.oldest.log_index)
            if is_too_early or record.number in omitted:
                omitted[record.number] = record.name
        stored = tuple(record for record in change.stored if record.number not in omitted)
        return structs.replace(known, stored=stored)

    def file(self, moment: datetime) -> Iterator[bytes]:
        """Serialize the replayed state as a backup file, with ``moment`` as its creation time."""
        databases = self.databases
        backup_head = self._contents.head
        manifest = self._contents.manifest
        place = LogPlace(
            self.applied_index, self.applied_term or backup_head.term, backup_head.cluster_id
        )
        created = moment.astimezone(UTC).replace(tzinfo=None).isoformat()
        if self.format < formats.DATABASES and len(databases.directory) == 1:
            return write_graph(databases.default.view(), place, created)
        departed = {one: root for each in self._departed.values() for one, root in each.items()}
        if manifest:
            departed_branches = (one for one in departed if one.is_branch and one.number >= 0)
            manifest = structs.replace(
                manifest,
                access=encode_access(self.users),
                branches=(*databases.directory.branches, *departed_branches),
                groups=(),
                functions=dict(self.functions) if manifest.holds.functions else {},
                omitted_branches=tuple(self.omitted_branches.values()),
            )

        def graph_of(record: DatabaseRecord) -> Root:
            return departed.get(record) or self.numbered(record.number).view()

        directory = databases.directory.without_branches()
        if manifest and directory.catalog.additional_groups:
            # One group's result is only a part of a backup, which ``joining.py`` completes.
            with_graph = [
                *filter(self._has_graph, directory),
                *(r for r in departed if not r.is_branch),
            ]
            manifest = as_part(manifest, directory, with_graph, graph_of, place)
            directory = directory.with_records(sorted(with_graph, key=lambda one: one.number))
        elif directory.catalog.additional_groups:
            raise BackupRefused(
                "the cluster had several groups at the requested time, but the backup was made "
                "before those groups were created"
            )
        return write_databases(directory, graph_of, place, created, manifest=manifest)
