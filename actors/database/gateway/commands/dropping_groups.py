"""Executes DROP GROUP, which removes a Raft group from the cluster.

The group must have no databases, and is removed once its log is archived. With FORCE, the command
gives up a group that is lost.
"""

import asyncio
import secrets
from typing import Any, Final

from rayft.actors.database.databases.catalog import FIRST_GROUP
from rayft.actors.database.databases.changes import refused
from rayft.actors.database.gateway.cluster.caller import Caller
from rayft.actors.database.gateway.cluster.group_survey import (
    await_leader,
    serving_groups,
    status_of,
)
from rayft.actors.database.gateway.cluster.heartbeats import await_all_gateways
from rayft.actors.database.gateway.cluster.moving import MoveDriver
from rayft.actors.database.gateway.cluster.publishing import change_groups, publish, read_status
from rayft.actors.database.gateway.commands.context import CommandContext
from rayft.actors.database.gateway.commands.tables import Table
from rayft.actors.database.groups.changes import DropGroup, GiveUpGroup
from rayft.actors.database.moves.queue import AddMoves
from rayft.graph.cypher.syntax import commands as c

# How long to wait for the log to be archived. The archiver fetches the log every ten seconds, and
# confirms it later.
ARCHIVE_SECONDS = 45.0
_POLL_SECONDS: Final = 0.2


async def _drop(context: CommandContext, action: c.DropGroup) -> Table | None:
    caller = context.caller
    number = action.number
    # This empty change only makes the leader check the client's rights.
    await change_groups(caller, AddMoves({}))
    first_group = caller.as_cluster(FIRST_GROUP)
    if number != FIRST_GROUP and (await read_status(first_group)).catalog.group(number):
        group = caller.as_cluster(number)
        is_serving = await await_leader(group)
        if action.force and not is_serving:
            await _give_up(caller, number)
            return None
        status = await status_of(first_group)
        has_databases = status is not None and number in status.databases
        if action.force and has_databases:
            raise refused(
                f"Group {number} is not lost: it has a leader. Move its databases away, which "
                f"loses no write: DEALLOCATE DATABASES FROM GROUP {number}"
            )
        if is_serving and not (action.force or has_databases):
            await _await_archive(group)
    is_changed = await change_groups(caller, DropGroup(number, action.if_exists))
    return None if is_changed else ([], [])


async def _await_archive(group: Caller) -> None:
    """Wait until ``backup --every`` has a group's whole log, if that is archived at all.

    If the archive does not catch up, the drop is refused only if that would lose a write.
    """
    status = await read_status(group)
    clock = group.view.clock
    last_index = status.log_index
    deadline = clock() + ARCHIVE_SECONDS
    while 0 < status.archived_index < last_index:
        if status.archive_has_stopped or clock() > deadline:
            if status.last_write_index <= status.archived_index:
                return
            raise refused(
                f"The end of the log of group {group.group} is not archived yet, so its last "
                "writes could never be restored if the group were dropped now. Let `rayft backup "
                f"--every` run, and try again. To discard that log, run: DROP GROUP {group.group} "
                "FORCE"
            )
        await asyncio.sleep(_POLL_SECONDS)
        status = await read_status(group)


async def _give_up(caller: Caller, lost: int) -> None:
    """Drop a lost group: settle its running moves, and give its databases to other groups."""
    first_status = await read_status(caller.as_cluster(FIRST_GROUP))
    moved = {}  # by move id: whether the move counts as completed
    for move in first_status.catalog.moves:
        if move.id and not move.failure and lost in (move.source, move.target):
            other = move.target if lost == move.source else move.source
            if await await_leader(caller.as_cluster(other)):
                moved[move.id] = await MoveDriver(caller, move).has_moved_without(lost)
            else:  # the other group has no leader either; the database is assigned to it
                moved[move.id] = other == move.target
    serving = await serving_groups(caller)
    if lost in serving:
        raise refused(f"Group {lost} is not lost: it has a leader again")
    heirs = [number for number, one in serving.items() if not one.is_full]
    await change_groups(caller, GiveUpGroup(lost, secrets.token_hex(16), tuple(heirs), moved))
    await publish(caller, heirs)
    await await_all_gateways()


FUNCTIONS: Final[dict[type, Any]] = {c.DropGroup: _drop}
