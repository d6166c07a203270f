"""Tracks which of a server's data was written by older releases and still needs migration.

The state machine (``Replica``) reaches the migrations of this package only through the class
``Upgrade``, and calls it whenever a graph is opened, copied, restored or dropped.

Nearly all of it serves one migration. Releases up to 0.9.0 stored a date-time in a named zone, such
as Europe/Berlin, without its UTC offset. Servers with different time zone *rules* could read such
an *old* value differently. So each graph goes through these stages:

1. It is listed in ``unmigrated``.
2. The leader logs its own rules, which become the graph's ``fixed_rules`` on every server.
3. The leader *restates* the values: it logs them again, with offsets (``zones/leader.py``).
4. ``forget`` ends the graph's migration.

Graphs are named by database number. A ``Root`` is one version of a graph, the *base* of a branch is
the graph that it was forked from, and the *past* is a database's history for time travel.
"""

from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING, Any

from rayft._lazy_modules import LazyModule
from rayft.actors.base import formats
from rayft.actors.database.past.past import UNMIGRATED, Past
from rayft.actors.database.storage.snapshots import SnapshotMeta
from rayft.actors.upgrade.migrations import FILES_FORMAT, begin_migrations, files_format
from rayft.graph.storage.base.zone_codec import ZoneRules, marking_old_values
from rayft.graph.storage.store import Root

if TYPE_CHECKING:
    from rayft.actors.database.auth.users import UserChange, Users
    from rayft.actors.database.execution.database import ServerDatabase
    from rayft.actors.database.execution.databases import Databases
    from rayft.actors.database.state_machine.commit.writer import Writer
    from rayft.actors.database.state_machine.replica import Replica
    from rayft.actors.upgrade.zones import entries, leader, privileges, values
else:
    entries = LazyModule("rayft.actors.upgrade.zones.entries")
    leader = LazyModule("rayft.actors.upgrade.zones.leader")
    privileges = LazyModule("rayft.actors.upgrade.zones.privileges")
    values = LazyModule("rayft.actors.upgrade.zones.values")


class Upgrade:
    """One replica's record of the data that still needs migration from an older release.

    It implements the interface ``OldData``. Only the state machine's thread changes it.
    """

    def __init__(self) -> None:
        # The graphs that may have date-times without offsets, each with the unique indexes whose
        # keys the migration has changed on this server.
        self.unmigrated: dict[int, set[str]] = {}
        self.fixed_rules: dict[int, values.FixedRules] = {}  # of those that have got their rules
        self.restated_count = 0  # counts the applied ``ZonesRestated`` commands
        # A checkpoint should include this entry. A replay of the log before it would retain past
        # states by whatever rules for time zones are installed then.
        self.migrated_past_index = 0
        self.migration: leader.ZoneMigration | None = None  # of this leader's term
        self._files_format = formats.NEWEST
        self._restated_users: Users | None = None  # whose privileges have all their offsets

    # ----------------------------------------------------------------- snapshots and the log

    def stored(self, log_format: int) -> dict[str, Any]:
        """Return this object's state, as fields for the first page of a snapshot."""
        fields: dict[str, Any] = {}
        if self._files_format < log_format:
            fields[FILES_FORMAT] = self._files_format
        if self.unmigrated:
            fields["unmigrated"] = sorted(self.unmigrated)
        if self.fixed_rules:
            fields["zone_rules"] = entries.stored_rules(self.fixed_rules)
        return fields

    def restore(self, replica: Replica, meta: SnapshotMeta) -> None:
        """Load this object's state from a snapshot. Call this before any graph is opened."""
        first = meta.databases[0]
        self._files_format = files_format(meta)
        self.unmigrated = {number: set() for number in first.get("unmigrated", ())}
        self.fixed_rules = (
            entries.loaded_rules(first["zone_rules"]) if "zone_rules" in first else {}
        )
        begin_migrations(replica, meta.log_format, formats.NEWEST)

    def record_format(self, replica: Replica, new_format: int) -> None:
        """Begin the migrations that a new format needs, before a log entry raises the format."""
        begin_migrations(replica, replica.format, new_format)

    def decoding(self, log_format: int) -> AbstractContextManager[None]:
        """Return the context manager in which write sets of this log format must be applied."""
        return marking_old_values() if log_format < formats.ZONE_OFFSETS else nullcontext()

    def apply(self, replica: Replica, command: entries.ZoneCommand, ours: bool) -> None:
        """Apply a log entry of the time zone migration.

        ``ours`` says that this server proposed it.
        """
        entries.apply(replica, command, ours=ours)

    # ----------------------------------------------------------------- graphs that come and go

    def record_unmigrated(self, databases: Databases, to_migrate: Iterable[ServerDatabase]) -> None:
        """Record that databases, their bases and pasts may have date-times without offsets."""
        for database in to_migrate:
            for one in filter(None, (database, database.base)):
                self.unmigrated.setdefault(one.record.number, set())
            databases.pasts.note_old_zones(database.record.number, UNMIGRATED, {})

    def record_copied(
        self, databases: Databases, database: ServerDatabase, source: int, index: int | None
    ) -> None:
        """Mark a new database for migration if it was copied from a graph with old date-times.

        The source is the number of a database, and ``index`` that of its past state, if any.
        """
        past = databases.pasts.get(source)
        is_old = past is not None and index is not None and past.has_old_zones(index)
        if not is_old and source not in self.unmigrated:
            return
        # The copy is read by its source's rules. Those that the source's past has kept come first.
        fixed = self.fixed_rules.get(source)
        if past is not None and past.zone_rules and (fixed or source not in self.unmigrated):
            fixed = values.FixedRules({**(fixed.rules if fixed else {}), **past.zone_rules})
        self.record_unmigrated(databases, [database])
        if fixed is not None:
            for one in filter(None, (database, database.base)):
                self.fixed_rules[one.record.number] = fixed

    def record_arrival(
        self, replica: Replica, parent: ServerDatabase, *, is_checked: bool = False
    ) -> None:
        """Have a restored or moved database and its branches migrated, if they have old values.

        ``is_checked`` says that this server has compared the parent's indexes with its graph.
        """
        entries.record_arrival(replica, parent, is_checked=is_checked)

    def forget(self, number: int) -> None:
        """Drop the migration state of a graph that is gone or fully migrated."""
        self.unmigrated.pop(number, None)
        self.fixed_rules.pop(number, None)

    # ----------------------------------------------------------------- reading

    def correct(self, number: int, root: Root) -> None:
        """Correct the old date-times of a graph that was just opened, so that all servers agree."""
        if number in self.unmigrated:
            values.doubt_indexes(root)
            if (fixed := self.fixed_rules.get(number)) is not None:
                values.restate_by(root, fixed.differing)

    def restated(self, number: int, encoded: bytes) -> bytes:
        """Return a trigger's encoded values, with offsets added to their old date-times."""
        fixed = self.fixed_rules.get(number)
        return encoded if fixed is None else values.restated_values(encoded, fixed.rules)

    def past_correction(
        self, past: Past, index: int, *, is_retained: bool
    ) -> Callable[[Root], ZoneRules] | None:
        """Return a function that corrects the old date-times of a past state, or None."""
        if not past.has_old_zones(index):
            return None
        doubts = past.doubts.setdefault(index, {}) if is_retained else None
        fixed = self.fixed_rules.get(past.number)
        return partial(values.correct_past, past.zone_rules, fixed, doubts)

    # ----------------------------------------------------------------- leading

    def step(self, replica: Replica, writer: Writer, now: float) -> bool:
        """Propose at most one entry of a migration, and return whether anything was done."""
        self.migration = self.migration or leader.ZoneMigration(
            replica.databases, self, writer, replica.take_lead
        )
        return self.migration.step(now)

    def change_of(self, users: Users) -> UserChange | None:
        """The change that gives offsets to the date-times in privileges, if any lack one."""
        if users is self._restated_users:
            return None
        conditions = chain(
            (role.conditions for role in users.roles.values()),
            (privilege.condition for user in users for privilege in user.privileges),
        )
        if any(conditions) and (change := privileges.restated_privileges(users)):
            return change
        self._restated_users = users
        return None
