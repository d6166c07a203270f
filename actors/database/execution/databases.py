"""Holds all databases of a server (``database.py``), and the committed directory that lists them.

An idle database costs one small object. Its graph is opened at its first use, a leader prepares it
for writes at its first use in the term, and housekeeping visits only those that were written. Where
many are open, small ones that are not in use are closed again once a checkpoint has them.

A database of another group has no ``ServerDatabase`` here, so no local graph can be mistaken for
its graph. Only ``Databases.find`` returns it, as a ``RemoteDatabase``.

A graph is *open* while it is in memory. A branch's *base* is the state from which it was forked,
and has the number ``~number``. A database is *suspended* if this server could not apply the log to
it because of damage. A *past* is a time-travel history.
"""

from bisect import bisect
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from itertools import chain, islice

from msgspec import Struct, structs

from rayft.actors.base import limits
from rayft.actors.database.databases.directory import (
    FIRST,
    SYSTEM,
    DatabaseDirectory,
    DatabaseRecord,
    DirectoryChange,
    not_found,
)
from rayft.actors.database.execution.database import ServerDatabase, View
from rayft.actors.database.moves.protocol import Transit
from rayft.actors.database.past.old_data import OldData
from rayft.actors.database.past.pasts import Pasts
from rayft.actors.database.rpc.redirects import elsewhere
from rayft.actors.database.storage.damage import DamageError
from rayft.actors.database.storage.roots import ChangedRoots, Roots, StoredRoot, StoredRoots
from rayft.graph.storage import ttl
from rayft.graph.storage.cdc.change_log import ChangeLog
from rayft.graph.storage.store import Root

# Servers compare digests of their databases to detect divergence. Besides the recently written
# databases, each comparison covers up to this many other open ones.
_IDLE_COMPARED = 15
# The limit on written but closed databases in each comparison, since all servers must open them.
_CLOSED_COMPARED = 4
# The number of databases that one round of housekeeping considers for closing.
_CLOSED_AT_ONCE_MAX = 500


class RemoteDatabase(Struct, frozen=True):
    """A database that another group holds. This server has only its record."""

    record: DatabaseRecord


class Databases:
    """The databases that a server's group holds, according to the committed directory.

    Only the state machine's thread changes it. Any thread may look up a database.
    """

    def __init__(self, damage_error: Callable[[int], DamageError], old_data: OldData) -> None:
        self.cluster_id = ""  # empty until the log has named the cluster
        self.directory = DatabaseDirectory()
        self.system = ServerDatabase(SYSTEM, self)  # always empty
        self._by_number = {FIRST.number: ServerDatabase(FIRST, self)}
        # A cache, which is reset after each switch to a new directory.
        self._by_name: dict[str, ServerDatabase] = {}
        self.stored: Mapping[int, StoredRoot] = {}  # the graphs of the newest checkpoint
        # The databases whose graphs differ from ``stored``, by number; None if dropped.
        self.unsaved: dict[int, ServerDatabase | None] = {}
        self.old_data = old_data
        self.pasts = Pasts(old_data)
        self.suspended: set[int] = set()
        self.damage_error = damage_error  # makes the error for a suspended database from its number
        self.restored_count = 0
        self.exchange_count = 0  # counts the graphs replaced wholesale, as by a restore or a reset
        self.transit: Transit | None = None  # the state of this group's last database move
        self._dropped_count = 0
        # The superseded views, each with the log index at which it was replaced. None unless old
        # views are being kept (``kept_views.py``).
        self.replaced_views: deque[tuple[ServerDatabase, View, int]] | None = None
        self.open: dict[ServerDatabase, None] = {}  # an ordered set
        self.branched: dict[ServerDatabase, None] = {}  # the databases that have had branches
        # The databases in which triggers may have a backlog.
        self.backlogged: dict[ServerDatabase, None] = {}
        # Ordered sets of the databases that were written, each emptied by one periodic job.
        self.uncompacted: dict[ServerDatabase, None] = {}
        self.uncompared: dict[ServerDatabase, None] = {}
        self.unswept: dict[ServerDatabase, None] = {}
        self._last_compared = 0

    def __iter__(self) -> Iterator[ServerDatabase]:
        """Yield the databases by ascending number, which is the same order on all servers."""
        return (database for _, database in sorted(self._by_number.copy().items()))

    @property
    def default(self) -> ServerDatabase:
        """The default database, or ``system`` in the groups that do not hold the default one."""
        found = self.find(FIRST.name)
        return found if isinstance(found, ServerDatabase) else self.system

    @property
    def dropped_count(self) -> int:
        """A counter that rises whenever a database or a part of its history is discarded."""
        return self._dropped_count + self.pasts.version_store.removed_count + self.restored_count

    @property
    def users_cluster_id(self) -> str:
        """The id of the group that creates this cluster's users."""
        return self.directory.catalog.cluster_id if self.directory.group else self.cluster_id

    def check_held(self, name: str) -> None:
        """Raise ``Redirect`` if a name stands for a database or a branch of another group."""
        if (group := self.directory.group_elsewhere(name)) is not None:
            raise elsewhere(group)

    def check_not_frozen(self, name: str) -> None:
        """Raise ``Redirect`` if the named database or branch is frozen for a move."""
        if self.directory.named(name) is not None:
            self.named(name).check_not_moving()

    def with_branches(self, database: ServerDatabase) -> list[ServerDatabase]:
        branches = self.directory.branches_of(database.record)
        return [database, *(self._by_number[record.number] for record in branches)]

    def get(self, number: int) -> ServerDatabase | None:
        """The database with a number, or the base of a branch, if this group holds it."""
        if number >= 0:
            return self._by_number.get(number)
        branch = self._by_number.get(~number)
        return branch and branch.base

    def named(self, name: str) -> ServerDatabase:
        """Like ``find``, but raise ``Redirect`` for a database of another group."""
        found = self._by_name.get(name) or self.find(name)
        if isinstance(found, RemoteDatabase):
            raise elsewhere(found.record.group)
        return found

    def find(self, name: str) -> ServerDatabase | RemoteDatabase:
        """The database with a name or alias. Raises ``GraphError`` if there is none."""
        cache = self._by_name
        if (database := cache.get(name)) is not None:
            return database
        while (record := self.directory.named(name)) is not None:
            if not self.directory.holds(record):
                return RemoteDatabase(record)
            if (database := self._by_number.get(record.number)) is not None:
                if name in record.names:
                    cache[name] = database
                # If the lookup by number fails, the database was just dropped, and the loop retries
                # with the newer directory.
                return database
        if name.lower() == SYSTEM.name:
            return self.system
        raise not_found(name)

    def written(self, database: ServerDatabase, root: Root) -> None:
        """Record that ``root`` is a database's committed graph after a write."""
        self.uncompacted[database] = self.uncompared[database] = self.unswept[database] = None
        database.set_changed()
        if database.parent is not None:
            database.parent.note_branch_ids(root)
        if root.triggers.by_name or self.backlogged:
            self.note_backlog(database, root)
        self.describe(database, root)

    def note_backlog(self, database: ServerDatabase, root: Root) -> None:
        """Record whether triggers have a backlog, so that a new leader need not open each graph."""
        if root.triggers.backlog_count:
            self.backlogged[database] = None
        else:
            self.backlogged.pop(database, None)

    def describe(self, database: ServerDatabase, root: Root) -> None:
        """Copy to the directory the graph's metadata that is needed without opening the graph."""
        schedule = ttl.schedule_of(root.schema)
        ttl_runs = None
        if schedule is not None and not schedule.is_stopped:
            ttl_runs = schedule.period_seconds, schedule.first_run
        record = structs.replace(
            database.record,
            uuid=root.database,
            capture=root.changes.mode,
            ttl_runs=ttl_runs,
            closed_schema=root.schema.is_closed,
        )
        self.update_record(database, record)

    def update_record(self, database: ServerDatabase, record: DatabaseRecord) -> None:
        """Change fields of a record that each server derives from its graphs."""
        if record != database.record:
            database.record = record
            self.directory = self.directory.changed(DirectoryChange((record,)))

    def forget_conflicts(self, oldest: Mapping[ServerDatabase, int]) -> None:
        """Drop the conflict keys that no open transaction needs any more.

        ``oldest`` maps each database to the oldest version that a write transaction still reads.
        """
        for database in list(self.unswept):
            # Stay one call behind: a transaction that another thread is just beginning may still
            # have the view from the previous call.
            version = min(database.swept_version, oldest.get(database, database.swept_version))
            database.swept_version = database.view_version
            if database.conflicts is not ServerDatabase.conflicts:
                database.conflicts.forget(version)
                database.unique_keys.forget(version)
            if version == database.view_version:
                del self.unswept[database]

    def suspend(self, database: ServerDatabase) -> None:
        """Discard a damaged database's in-memory state and its time-travel history.

        Checkpoints keep its stored graph.
        """
        for one in filter(None, (database, database.base)):
            one.replace_graph(None)
            one.is_suspended = True
            self.unswept.pop(one, None)
        self.suspended.add(database.record.number)
        self.pasts.end(database.record.number)
        self.pasts.branches.replace(database.record.number, None)

    def suspend_without_past(self) -> None:
        """Suspend the databases whose time-travel history could not be loaded."""
        for number in sorted(self.pasts.damaged):
            self.suspend(self._by_number[number])

    def take_over(self, database: ServerDatabase, other: ServerDatabase, pasts: Pasts) -> None:
        """Replace a database's graphs and history with those of ``other``.

        ``other`` is a copy of the database that has applied the same log.
        """
        self.update_record(database, database.record.with_graph_fields_of(other.record))
        for own, theirs in ((database.base, other.base), (database, other)):
            if own is not None and theirs is not None:
                own.take_graph_of(theirs)
        if database.parent is not None and other.parent is not None:
            own_nodes, own_relationships = database.parent.branch_ids
            other_nodes, other_relationships = other.parent.branch_ids
            database.parent.branch_ids = (
                max(own_nodes, other_nodes),
                max(own_relationships, other_relationships),
            )
            self.branched[database.parent] = None
        self.pasts.take_over(database.record.number, pasts)
        self.uncompared[database] = None

    def close_idle(self, now: float, in_use: Collection[ServerDatabase]) -> int:
        """Close some idle databases if many are open, and return how many."""
        closed = 0
        default = self.default
        surplus = min(len(self.open) - limits.OPEN_DATABASES_MIN, _CLOSED_AT_ONCE_MAX)
        for database in list(islice(self.open, max(surplus, 0))):
            is_idle = now - database.used_at >= limits.DATABASE_IDLE_SECONDS
            is_kept = database in in_use or database is default or database is self.system
            if is_idle and not is_kept and database.close():
                closed += 1
            else:
                self.open[database] = self.open.pop(database)  # marks it as the most recently used
        return closed

    def close_branches(
        self, now: float, in_use: Collection[ServerDatabase], idle_seconds: float
    ) -> None:
        """Close the branches and bases that were idle for ``idle_seconds``."""
        for database in [one for one in self.open if one.record.is_branch]:
            # Unsaved writes count as use, since a follower sees no requests for them.
            if database.record.number in self.unsaved:
                database.used_at = now
            elif now - database.used_at >= idle_seconds and database not in in_use:
                database.close()

    def to_compare(self, count: int) -> list[int]:
        """The numbers of the databases for the next comparison of digests.

        They are up to ``count`` of those written since their last comparison, the default one, and
        a few other open ones in turn, so that damaged memory is found where nobody writes.
        """
        # Take the next open databases in turn, continuing after the last one of the previous call.
        others = sorted(one.record.number for one in self.open if one.record.number >= 0)
        start = bisect(others, self._last_compared)
        others = (others[start:] + others[:start])[:_IDLE_COMPARED]
        self._last_compared = others[-1] if others else 0
        # Of the written databases, take the longest waiting first, but only a few closed ones.
        waiting = (one for one in self.open if one in self.uncompared)
        oldest = list(islice(self.uncompared, count))
        closed = [one for one in oldest if not one.is_open][:_CLOSED_COMPARED]
        chosen = dict.fromkeys(chain(closed, (one for one in oldest if one.is_open), waiting))
        written = [database.record.number for database in islice(chosen, count)]
        numbers = {self.directory.default.number, *written, *others} - {SYSTEM.number}
        return sorted(number for number in numbers if number not in self.old_data.unmigrated)

    def compared(self, number: int) -> None:
        """Remove a database from those that wait for a digest comparison between the servers."""
        if (database := self._by_number.get(number)) is not None:
            self.uncompared.pop(database, None)

    def change(
        self, change: DirectoryChange, origin: Callable[[], Root | None] = lambda: None
    ) -> None:
        """Apply a committed change of the database directory, such as a new or dropped database.

        ``origin`` returns the graph from which a new branch starts, or None for its parent's
        current graph.
        """
        stored = []
        for record in change.stored:
            database = self._by_number.get(record.number)
            if not self.directory.holds(record):
                stored.append(structs.replace(record, ttl_runs=None, closed_schema=False))
                continue
            if database is None:
                database = self._add(structs.replace(record, ttl_runs=None, closed_schema=False))
                # Start empty: a checkpoint may still have a graph from when this group held the
                # database before.
                if record.lost_group:
                    database.reset(database.record, Root.empty())
                try:
                    self._start_branch(database, origin())
                except DamageError:
                    self.suspend(database)
            # Keep the current graph fields: a write may have changed them since the leader decided
            # this change.
            current_record = database.record
            database.record = record.with_graph_fields_of(current_record)
            database._quota = None  # the quota did not count writes while there was no limit
            stored.append(database.record)
        directory = self.directory.changed(structs.replace(change, stored=tuple(stored)))
        self._set_directory(directory, change.dropped)

    def join_group(self, group: int, next_number: int) -> None:
        """Become a group other than the first, and drop the default database of the new log."""
        directory = DatabaseDirectory(self.directory, next_number, group=group)
        self._set_directory(directory, [FIRST.number])

    def hand_over(self, database: ServerDatabase, moved: DatabaseRecord) -> None:
        """Drop a database and its branches here, because they have moved to ``moved.group``.

        Transactions keep the old objects, so that none of them writes if the database comes back.
        """
        family = self.with_branches(database)
        for one in family:
            one.moved_to = moved.group
        numbers = tuple(one.record.number for one in family)
        self._set_directory(self.directory.changed(DirectoryChange((moved,), numbers[1:])), numbers)

    def take_in(self, records: Sequence[DatabaseRecord], roots: Roots) -> None:
        """Add a database that has moved here. ``records`` lists it first, and then its branches."""
        for record in records:
            database = self._add(record)
            for one in filter(None, (database.base, database)):
                one.reset(one.record, roots[one.record.number])
        self._set_directory(self.directory.changed(DirectoryChange(tuple(records))), ())

    def _add(self, record: DatabaseRecord) -> ServerDatabase:
        database = self._by_number[record.number] = ServerDatabase(record, self)
        if record.parent is not None:
            database.parent = self._by_number[record.parent]
            self.branched[database.parent] = None
            database.base = ServerDatabase(structs.replace(record, number=~record.number), self)
        return database

    @staticmethod
    def _start_branch(branch: ServerDatabase, origin: Root | None) -> None:
        """Initialize a new branch and its base from ``origin``, or else from the parent's view."""
        if branch.parent is not None and branch.base is not None:
            # The base is stored first, so that its heaps are a prefix of the branch's.
            for database in (branch.base, branch):
                root = (origin or branch.parent.view()).fork()
                root.changes = ChangeLog()  # the captured changes belong to the parent
                root.triggers = branch.parent.view().triggers.definitions_only()
                # Otherwise a branch from the past would expire the data that it is meant to
                # recover.
                ttl.stop(root)
                database.reset(database.record, root)
                database.view()
            # Record the ids now, so that all servers agree: the leader would also record them after
            # a batch that changed nothing, which followers never see.
            branch.parent.note_branch_ids(branch.view())
            branch.record = structs.replace(branch.record, closed_schema=root.schema.is_closed)

    def _set_directory(self, directory: DatabaseDirectory, dropped: Iterable[int]) -> None:
        """Switch to a new directory, and drop the databases with the numbers ``dropped``."""
        self.directory = directory
        self._by_name = {}
        for number in dropped:
            if (database := self._by_number.pop(number, None)) is not None:
                self._drop(database)
            elif number in self.stored:
                # Remove the empty graph that release 0.6.0 stored for a database that had moved to
                # another group.
                self.unsaved[number] = None

    def _drop(self, database: ServerDatabase) -> None:
        for listed in (self.branched, self.uncompacted, self.uncompared, self.unswept):
            listed.pop(database, None)
        database.drop()
        self._dropped_count += 1

    def roots(self) -> ChangedRoots:
        """The committed graphs, keyed by number. A database that was never written has none."""
        changes = {n: None if one is None else one.to_save() for n, one in self.unsaved.items()}
        return ChangedRoots(self.stored, {**changes, **self.pasts.version_store.changes})

    def set_saved(self, roots: ChangedRoots, stored: StoredRoots) -> None:
        """Record that a checkpoint of ``roots`` was written, and has the graphs ``stored``."""
        if roots.stored is not self.stored:
            return  # a snapshot from the leader has been restored meanwhile
        self.stored = stored
        self.pasts.version_store.set_saved(roots.changes, stored)
        for number, root in roots.changes.items():
            database = self.unsaved.get(number)
            if database is None and root is None:
                self.unsaved.pop(number, None)
            elif database is not None and database.to_save() is root:
                database.set_saved()

    def branch_ids(self) -> list[tuple[int, int, int]]:
        """The number of each database that has had branches, with its ``branch_ids``."""
        return sorted((one.record.number, *one.branch_ids) for one in self.branched)

    def restore(
        self,
        directory: DatabaseDirectory,
        roots: Roots,
        branch_ids: Iterable[Sequence[int]] = (),
        suspended: Iterable[int] = (),
    ) -> None:
        """Replace all databases with those of a snapshot or a backup."""
        held = {record.number: record for record in filter(directory.holds, directory)}
        gone = [number for number in self._by_number if number not in held]
        for number in gone:
            if (moved := directory.numbered(number)) is not None:
                self._by_number[number].moved_to = moved.group
            self._by_number[number].drop()  # must happen before ``stored`` is replaced
        # A checkpoint's graphs stay stored. Any others count as changed since the last checkpoint.
        self.stored = roots if isinstance(roots, StoredRoots) else {}
        unsaved_roots: Roots = {} if isinstance(roots, StoredRoots) else roots
        self.pasts.version_store.restore(self.stored, unsaved_roots)
        for record in held.values():  # a parent comes before its branches
            database = self._by_number.get(record.number) or self._add(record)
            database.reset(record, unsaved_roots.get(record.number))
            if database.base is not None:
                database.base.reset(database.base.record, unsaved_roots.get(~record.number))
        for number, nodes, relationships in (ids for ids in branch_ids if ids[0] in held):
            self._by_number[number].branch_ids = nodes, relationships
            self.branched[self._by_number[number]] = None
        self._set_directory(directory, gone)
        self.pasts.restore(())
        for number in sorted(held.keys() & suspended):
            self.suspend(self._by_number[number])
