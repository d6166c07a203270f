"""Applies the log entries of the time zone migration, on every server.

Releases up to 0.9.0 stored date-times in named zones without their UTC offsets. The leader logs the
corrections (``leader.py``). This module applies them, and handles old graphs that arrive later, as
by a restore or a move.

Graphs are named by number. The base of the branch n has the negative number ``~n``, so
``max(number, ~number)`` is the database or branch to which a graph belongs.

There are three kinds of entries, in this order. ``ZoneRulesFixed`` names the time zone *rules* by
which all servers read a graph's old values. Each ``ZonesRestated`` writes some of those values
again, with their offsets. ``ZonesMigrated`` ends a graph's migration. A database's *head* is its
newest graph, which the leader changes when it proposes an entry, and its *past* is its history for
time travel.
"""

from contextlib import suppress
from typing import TYPE_CHECKING

from rayft.actors.database.execution.database import ServerDatabase
from rayft.actors.database.execution.databases import Databases
from rayft.actors.database.past.past import UNMIGRATED
from rayft.actors.database.state_machine.log_commands import (
    ZoneRulesFixed,
    ZonesMigrated,
    ZonesRestated,
)
from rayft.actors.database.state_machine.pending_write_sets import apply_logged
from rayft.actors.database.storage.damage import DamageError
from rayft.actors.upgrade.zones import values
from rayft.graph.storage.base.zone_codec import ZoneRules, old_zone_names
from rayft.graph.storage.store import Root

if TYPE_CHECKING:
    from rayft.actors.database.state_machine.replica import Replica


ZoneCommand = ZoneRulesFixed | ZonesRestated | ZonesMigrated


def apply(replica: Replica, command: ZoneCommand, *, ours: bool) -> None:
    """Apply one log entry of the migration. ``ours`` says that this server has proposed it."""
    if isinstance(command, ZoneRulesFixed):
        _fix_rules(replica, command, ours=ours)
    else:
        _apply_restated_or_migrated(replica, command, ours=ours)


def _fix_rules(replica: Replica, command: ZoneRulesFixed, *, ours: bool) -> None:
    """Record the rules of the graphs that still wait for their migration, and read by them."""
    fixed = values.FixedRules.unpack(command.rules)
    waiting = [number for number in command.graphs if number in replica.upgrade.unmigrated]
    for number in waiting:
        replica.upgrade.fixed_rules[number] = fixed
        replica.pasts.note_old_zones(number, UNMIGRATED, {})  # it drops the states in the cache
    # Other servers correct the values that they have in memory, if their installed rules differ.
    if ours or not fixed.differing:  # the leader has these rules installed
        return
    for database in filter(None, map(replica.databases.get, waiting)):
        number = database.record.number
        with replica.unless_damaged(replica.numbered(max(number, ~number))):
            if _correct_in_memory(replica.databases, database, fixed.differing) and number >= 0:
                replica.show_head(database)


def _apply_restated_or_migrated(
    replica: Replica, command: ZonesRestated | ZonesMigrated, *, ours: bool
) -> None:
    replica.upgrade.restated_count += isinstance(command, ZonesRestated)
    numbers = [command.graph] if isinstance(command, ZonesRestated) else command.graphs
    for database in filter(None, map(replica.databases.get, numbers)):
        number = database.record.number
        # The proposing leader has changed its head already, except for a base (``leader.py``).
        is_applied = ours and number >= 0
        with replica.unless_damaged(replica.numbered(max(number, ~number))):
            if isinstance(command, ZonesMigrated):
                _finish(replica, database, command.rules)
                if replica.pasts.get(number) is not None:
                    replica.upgrade.migrated_past_index = replica.applied_index
                if command.rules and not is_applied:
                    give_rules(database.head, command)
                    replica.show_head(database)
                continue
            if not is_applied:
                _restate(replica, database, command.write_set)
                if number >= 0:
                    replica.show_head(database)
            replica.record_past([command.write_set], [number], ours=ours)


def record_arrival(replica: Replica, parent: ServerDatabase, *, is_checked: bool) -> None:
    """Mark a restored or moved database and its branches for migration, if they have old values."""
    databases = replica.databases
    # The values of an image are decoded at once, so they no longer show whether they were old.
    is_image = bool(replica.restore_parts.parts)
    is_suspect = values.has_objects if is_image else values.has_old_values
    for database in databases.with_branches(parent):
        graphs = list(filter(None, (database, database.base)))
        for one in graphs:
            replica.upgrade.fixed_rules.pop(one.record.number, None)
        past = databases.pasts.get(database.record.number)
        with suppress(DamageError):  # whoever needs the block has it repaired
            # A leader's head may be ahead of the log.
            roots = [one.view() if one.is_open else one.recent_root() for one in graphs]
            is_past_old = past is not None and past.old_until == UNMIGRATED
            if is_past_old or any(map(is_suspect, roots)) or any(map(_has_old_triggers, roots)):
                replica.upgrade.record_unmigrated(databases, [database])
                if database.is_open and not (is_checked and database is parent):
                    values.doubt_indexes(database.view())


def _has_old_triggers(root: Root) -> bool:
    return any(map(old_zone_names, root.triggers.parts()))


def _correct_in_memory(databases: Databases, database: ServerDatabase, rules: ZoneRules) -> bool:
    """Correct the old values that are in memory. Returns whether a graph's head has changed.

    A closed graph is corrected when it is opened, and a stored past state when it is built.
    """
    if (past := databases.pasts.get(database.record.number)) is not None:
        for period in past.periods:
            if isinstance(retained := past.roots_of(period)[0], Root):
                root = retained.fork()
                values.restate_by(root, rules)
                past.exchange_root(period, root)
    if database.is_open:
        values.restate_by(database.head, rules)
        database.set_view_to_head()
        database.set_changed()
    return database.is_open


def stored_rules(fixed_rules: dict[int, values.FixedRules]) -> list[tuple[str, list[int]]]:
    """The fixed rules for a snapshot: each set of rules once, with the numbers of its graphs."""
    graphs: dict[bytes, list[int]] = {}
    for number, fixed in sorted(fixed_rules.items()):
        graphs.setdefault(fixed.packed, []).append(number)
    return [(packed.hex(), numbers) for packed, numbers in graphs.items()]


def loaded_rules(stored: list[tuple[str, list[int]]]) -> dict[int, values.FixedRules]:
    """Decode the result of ``stored_rules`` into the rules of each graph."""
    found: dict[int, values.FixedRules] = {}
    for packed, numbers in stored:
        found |= dict.fromkeys(numbers, values.FixedRules.unpack(bytes.fromhex(packed)))
    return found


def give_rules(root: Root, command: ZonesMigrated) -> None:
    """Correct the old date-times in a graph's captured changes and triggers."""
    root.changes = root.changes.with_zone_rules(command.rules)
    if command.with_triggers:
        root.triggers = values.restated_triggers(root.triggers, command.rules)


def _restate(replica: Replica, database: ServerDatabase, write_set: bytes) -> None:
    """Give date-times in a graph's head the leader's offsets."""
    root = database.head
    unique_indexes_before = {
        one.info.name: root.ranges[one.info.name] for one in root.schema.ordered if one.unique
    }
    apply_logged(root, [write_set])
    database.set_view_to_head()
    database.set_changed()
    # Remember the unique indexes whose keys have changed. ``_finish`` checks them for duplicates.
    rekeyed = replica.upgrade.unmigrated.setdefault(database.record.number, set())
    rekeyed.update(
        name for name, entries in unique_indexes_before.items() if root.ranges[name] is not entries
    )


def _finish(replica: Replica, database: ServerDatabase, rules: ZoneRules) -> None:
    """End a graph's migration, and look for values that have become equal."""
    number = database.record.number
    rekeyed = replica.upgrade.unmigrated.get(number, ())
    replica.upgrade.forget(number)
    replica.pasts.note_old_zones(number, replica.applied_index, rules)
    for name in sorted(rekeyed):
        values.check_index(database.view(), name)
