"""What every server does for the log entries of ``zone_migration.py``, and for arriving graphs."""

from __future__ import annotations

from contextlib import suppress

from rayft.actors.database.execution.database import Databases, ServerDatabase
from rayft.actors.database.past.past import UNMIGRATED
from rayft.actors.database.state_machine.gathered import apply_logged
from rayft.actors.database.storage.damage import DamageError
from rayft.graph.storage import old_zones
from rayft.graph.storage.base.zone_codec import ZoneRules

__all__ = ["finish", "note_arrival", "restate"]


def note_arrival(databases: Databases, parent: ServerDatabase, is_image: bool) -> None:
    """Have a restored or moved database and its branches migrated, if they have old values.

    The values of an image are decoded at once, so they no longer show whether they were old.
    """
    is_suspect = old_zones.has_objects if is_image else old_zones.has_old_values
    for database in databases.with_branches(parent):
        graphs = list(filter(None, (database, database.base)))
        past = databases.pasts.get(database.record.number)
        with suppress(DamageError):  # whoever needs the block has it repaired
            # A leader's head may be ahead of the log.
            roots = [one.view() if one.is_open else one.recent_root() for one in graphs]
            if (past is not None and past.old_until == UNMIGRATED) or any(map(is_suspect, roots)):
                databases.note_unmigrated([database])
                if database.is_open:
                    old_zones.check_zoned_indexes(database.view())


def restate(databases: Databases, database: ServerDatabase, write_set: bytes) -> None:
    """Give date-times in a graph's head the leader's offsets."""
    root = database.head
    before = {
        one.info.name: root.ranges[one.info.name] for one in root.schema.ordered if one.unique
    }
    apply_logged(root, [write_set])
    database.set_view_to_head()
    database.set_changed()
    rekeyed = databases.unmigrated.setdefault(database.record.number, set())
    rekeyed.update(name for name, entries in before.items() if root.ranges[name] is not entries)


def finish(databases: Databases, database: ServerDatabase, rules: ZoneRules, index: int) -> None:
    """End a graph's migration at a log index, and look for values that have become equal."""
    number = database.record.number
    rekeyed = databases.unmigrated.pop(number, ())
    databases.pasts.note_old_zones(number, index, rules)
    for name in sorted(rekeyed):
        old_zones.check_index(database.view(), name)
