"""Applies the log entries that advance the move of a database between Raft groups.

Every server of the source and the target group runs this handler (``entry_handlers.py``).
``mover.py`` proposes the entries on the leader, and ``moves/DESIGN.md`` describes the stages.
"""

from typing import TYPE_CHECKING

from msgspec import structs

from rayft.actors.database.databases.directory import (
    DatabaseRecord,
)
from rayft.actors.database.execution.database import ServerDatabase
from rayft.actors.database.moves.manifest import MoveManifest
from rayft.actors.database.moves.protocol import MoveStage
from rayft.actors.database.state_machine.log_commands import (
    MoveAdvanced,
)

if TYPE_CHECKING:
    from rayft.actors.database.state_machine.replica import Replica


def advance_move(replica: Replica, command: MoveAdvanced, _ours: bool) -> None:
    move = command.transit.move
    stage = command.transit.stage
    # The database may have been dropped.
    record = replica.databases.directory.numbered(move.database)
    if record is not None and stage in (MoveStage.LEFT, MoveStage.SERVING):
        record = structs.replace(
            record, group=move.target, move_count=move.count, ttl_runs=None, closed_schema=False
        )
        if (database := replica.databases.get(move.database)) is not None:
            _leave(replica, database, record)
        if command.manifest is not None:
            _arrive(replica, record, command.manifest, move.source)
    replica.databases.transit = command.transit
    if stage in (MoveStage.SERVING, MoveStage.DISCARDED):
        replica.arrivals.clear()


def _leave(replica: Replica, database: ServerDatabase, moved: DatabaseRecord) -> None:
    """Give up a database and its branches, which now belong to another group."""
    for one in replica.databases.with_branches(database):
        replica.forget_database(one.record.number)
    replica.note_replaced([moved])
    replica.databases.hand_over(database, moved)


def _arrive(replica: Replica, record: DatabaseRecord, manifest: MoveManifest, source: int) -> None:
    """Begin to serve a database from the blocks that have arrived from group ``source``."""
    databases = replica.databases
    index = replica.applied_index
    roots = replica.arrivals.graphs(manifest)
    # The first record is the database's own, and the others are those of its branches.
    records = manifest.records_with(record)[: None if replica.has_branches else 1]
    replica.note_replaced(records)
    replica.outcomes.names.take(manifest.keys, index, is_whole=manifest.has_all_keys)
    databases.take_in(records, roots)
    family = databases.with_branches(replica.numbered(record.number))
    if any(manifest.branch_ids):
        family[0].branch_ids = manifest.branch_ids
        databases.branched[family[0]] = None
    for database in family:
        number = database.record.number
        databases.uncompared[database] = None
        if number in manifest.backlogged:
            databases.backlogged[database] = None
        if not database.record.past_seconds:
            continue
        with replica.unless_damaged(database):
            if (past := replica.pasts.load(number, roots)) is None:
                replica.begin_past(number)
            else:
                past.arrive(source, manifest.index, index)
                past.retain(index, replica.time_ms, database.view(), with_triggers=True)
    if replica.logs_branch_assignments:
        for branch in family[1:]:
            if branch.record.number not in replica.pasts.branches:  # else the past has begun anew
                replica.pasts.branches.load(branch.record.number, roots)
    replica.upgrade.record_arrival(replica, family[0])
