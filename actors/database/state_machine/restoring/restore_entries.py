"""Applies the log entry that ends a restore, by replacing a database's graph with the upload.

Every server runs this handler at the same log index. ``restore_parts.py`` has collected the upload,
and ``restorer.py`` is the leader's side.
"""

from functools import partial
from typing import TYPE_CHECKING

from rayft.actors.database.execution.database import ServerDatabase
from rayft.actors.database.state_machine.log_commands import (
    RestoredBranches,
    RestoreEnded,
)
from rayft.actors.database.state_machine.restoring.restore_parts import RestoreParts
from rayft.graph.branches.root_sharing import index_from, unfilled_index
from rayft.graph.errors import CorruptionError
from rayft.graph.storage import ttl
from rayft.graph.storage.cdc.change_log import ChangeLog, LogSettings
from rayft.graph.storage.store import Root

if TYPE_CHECKING:
    from rayft.actors.database.state_machine.replica import Replica


def end_restore(replica: Replica, command: RestoreEnded, ours: bool) -> None:
    if command.capture or not ours:
        _replace_graph(replica, command)
    replica.databases.restored_count += 1
    replica.last_write_index = replica.applied_index
    # Discard the history, because the backup's ids denote different entities.
    replica.begin_past(command.database, replica.authors().get(command.database, b""))
    database = replica.numbered(command.database)
    if command.branches is not None:
        _restore_branches(replica, database, command.branches, stops_ttl=command.stops_ttl)
    replica.upgrade.record_arrival(replica, database, is_checked=ours and not command.capture)
    replica.restore_parts.clear()


def _replace_graph(replica: Replica, ended: RestoreEnded) -> None:
    """Make the uploaded graph the database's committed graph."""
    database = replica.numbered(ended.database)
    with replica.unless_damaged(database):
        # ``capture`` is set only if the leader could not open the old graph.
        if ended.capture:
            root = _uploaded_graph(replica.restore_parts, ended)
            uuid = root.database or database.record.uuid
            settings = LogSettings(ended.capture, "", int(ended.restore[:8], 16))
            database.replace_graph(root)
            root.database = uuid
            root.changes = ChangeLog().set(settings)
        else:
            database.head = adopted(_uploaded_graph(replica.restore_parts, ended), database)
        replica.show_head(database)


def _uploaded_graph(restore_parts: RestoreParts, ended: RestoreEnded) -> Root:
    if (ended.restore, ended.size) != (restore_parts.name, restore_parts.size):
        raise CorruptionError(
            "a log entry is damaged: it completes a restore whose data this server has not received"
        )
    root = restore_parts.graph()
    if ended.stops_ttl:
        ttl.stop(root)
    return root


def _restore_branches(
    replica: Replica, parent: ServerDatabase, branches: RestoredBranches, *, stops_ttl: bool
) -> None:
    """Create the backup's branches, each from the top blocks of its base and its graph."""
    replica.change_databases(branches.change)
    pairs = zip(branches.tops[::2], branches.tops[1::2], strict=True)
    for record, tops in zip(branches.change.stored, pairs, strict=True):
        if (branch := replica.databases.get(record.number)) is None:
            continue
        with replica.unless_damaged(branch):  # a base is never suspended without its branch
            # ``~number`` is the number of the branch's base. Only the branch needs search indexes.
            for number, top in zip((~record.number, record.number), tops, strict=True):
                database = replica.numbered(number)
                lend = unfilled_index if number < 0 else partial(index_from, parent.head)
                root = replica.restore_parts.branch(top, lend)
                if stops_ttl:
                    ttl.stop(root)
                database.reset(database.record, root)
                parent.note_branch_ids(database.view())
            replica.databases.describe(branch, branch.view())
    # The leader skips the ids that the branches use. No write can have committed one of them,
    # because the leader blocked all writes until this entry.
    if parent.ids is not None:
        parent.ids.skip_to(*parent.branch_ids)
    for record in branches.change.stored:
        replica.begin_past(record.number)


def adopted(root: Root, database: ServerDatabase) -> Root:
    """Give a backup's graph the UUID and the change log that it is to have in a database."""
    head = database.head
    # A user who stopped the expiry in order to restore expired data must not lose it again at once.
    if (
        (schedule := ttl.schedule_of(head.schema))
        and schedule.is_stopped
        and not head.changes.following
    ):
        ttl.stop(root)
    root.changes = head.changes.restored(root.changes)
    root.database = head.database and (root.database or head.database)
    return root
