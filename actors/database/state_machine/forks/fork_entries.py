"""Applies the log entries that merge, update or revert a branch, or that change a history.

Every server runs these handlers (``entry_handlers.py``). ``branching.py``, ``reverting.py`` and
``past_commands.py`` decide on the leader what the entries contain.

``ours`` says that this server proposed the entry, and so has applied its writes already. A
command's ``renewal`` is the change of the database directory that goes with it.
"""

from itertools import repeat
from typing import TYPE_CHECKING

from rayft.actors.database.past.past import reset_root
from rayft.actors.database.state_machine.log_commands import (
    BranchMerged,
    BranchReverted,
    BranchUpdated,
    PastChanged,
)
from rayft.actors.database.state_machine.restoring.restore_entries import adopted

if TYPE_CHECKING:
    from rayft.actors.database.state_machine.replica import Replica


def merge_branch(replica: Replica, command: BranchMerged, ours: bool) -> None:
    if command.write_sets and not ours:
        replica.apply_write_sets(replica.numbered(command.parent), command.write_sets)
    replica.record_past(command.write_sets, repeat(command.parent), ours=ours)
    replica.change_databases(command.renewal.change)


def revert_in_branch(replica: Replica, command: BranchReverted, ours: bool) -> None:
    change = command.renewal.change
    number = change.stored[0].number
    if (branch := replica.databases.get(number)) is None:
        return  # the log is replayed without branches
    if command.write_sets and not ours:
        replica.apply_write_sets(branch, command.write_sets)
    replica.record_past(command.write_sets, repeat(number), ours=ours)
    replica.change_databases(change)


def update_branch(replica: Replica, command: BranchUpdated, _ours: bool) -> None:
    """Apply an update. The leader does so, too, since the new branch begins with this entry."""
    change = command.renewal.change
    old = replica.databases.get(change.dropped[0])
    has_old_zones = change.dropped[0] in replica.upgrade.unmigrated
    assigned = replica.pasts.branches.read(change.dropped[0])
    replica.change_databases(change)
    if old is None or (branch := replica.databases.get(change.stored[0].number)) is None:
        return  # the log is replayed without branches
    replica.pasts.branches.replace(branch.record.number, assigned)
    with replica.unless_damaged(branch):
        branch.head.projections = old.recent_root().projections
    replica.apply_write_sets(branch, command.write_sets)
    if has_old_zones:
        replica.upgrade.record_unmigrated(replica.databases, [branch])
    replica.begin_past(branch.record.number)


def change_pasts(replica: Replica, command: PastChanged, ours: bool) -> None:
    """Apply an entry that shortens, ages or erases histories, or resets a database."""
    change = command.change
    for number, oldest in change.forgotten:
        if (past := replica.pasts.to_change(number)) is not None:
            with replica.unless_damaged(replica.numbered(number)):
                if oldest.log_index > past.periods[-1].start.log_index:
                    past.end_period(replica.numbered(number).view())
                past.forget(oldest)
    for number, passed_ms in change.aged:
        if (past := replica.pasts.to_change(number)) is not None:
            with replica.unless_damaged(replica.numbered(number)):
                past.end_period(replica.numbered(number).view())
            past.age(passed_ms, replica.time_ms)
    if change.clock_step_ms:
        replica.pasts.note_clock_step(replica.time_ms, change.clock_step_ms)
    if change.erased is not None:
        replica.begin_past(change.erased)
    # ``change.reset`` is (database number, log index of the state to return to).
    if change.reset is not None and (
        replica.has_branches or replica.databases.get(change.reset[0])
    ):
        database = replica.numbered(change.reset[0])
        if not ours:
            with replica.unless_damaged(database):
                earlier = replica.pasts.root_at(database.record, change.reset[1], database.view())
                root = reset_root(earlier, database.head, with_backlogs=change.with_backlogs)
                database.head = adopted(root, database)
                replica.show_head(database)
        if (past := replica.pasts.to_change(change.reset[0])) is not None:
            replica.upgrade.record_copied(replica.databases, database, *change.reset)
            past.retain(
                replica.applied_index,
                replica.time_ms,
                database.view(),
                with_triggers=replica.past_has_triggers,
                authors=replica.authors().get(change.reset[0], b""),
            )
