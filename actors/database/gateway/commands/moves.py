"""Commands that move databases between groups. They queue the moves and wait for completion."""

import asyncio
from contextlib import suppress
from itertools import islice
from typing import Any, Final

from rayft.actors.base import limits
from rayft.actors.database.databases.catalog import FIRST_GROUP, Catalog, Move
from rayft.actors.database.databases.changes import refused
from rayft.actors.database.databases.directory import (
    SEPARATOR,
    SYSTEM_DATABASE,
    DatabaseRecord,
    decode_records,
    not_found,
)
from rayft.actors.database.gateway.cluster import moving
from rayft.actors.database.gateway.cluster.caller import Caller
from rayft.actors.database.gateway.cluster.group_survey import (
    await_leader,
    database_sizes,
    serving_groups,
    status_of,
)
from rayft.actors.database.gateway.cluster.heartbeats import await_all_gateways
from rayft.actors.database.gateway.cluster.publishing import (
    FAILURES,
    change_groups,
    publish,
    read_catalog,
    read_status,
)
from rayft.actors.database.gateway.commands.context import CommandContext
from rayft.actors.database.gateway.commands.tables import Table
from rayft.actors.database.moves.balance import plan_moves
from rayft.actors.database.moves.queue import MOVES_MAX, AddMoves, SetDraining
from rayft.actors.database.rpc import requests
from rayft.bolt import status as codes
from rayft.graph.cypher.syntax import commands as c
from rayft.graph.errors import GraphError

_COLUMNS: Final = ("database", "fromGroup", "toGroup")
_PROGRESS_COLUMNS: Final = ("copiedBytes", "estimatedBytes")
_POLL_SECONDS: Final = 0.1
_FAILED: Final = "Neo.DatabaseError.Statement.ExecutionFailed"

_Records = dict[int, DatabaseRecord]


async def _records(caller: Caller, names: list[str] | None = None) -> _Records:
    answer = await caller.read(requests.ShowDatabases(names=names))
    return {record.number: record for record in decode_records(answer["records"])}


async def _authorized(context: CommandContext) -> Caller:
    """Have the leader check the client's right to move databases.

    Returns a caller for the first group that has the gateway's own rights.
    """
    await change_groups(context.caller, AddMoves({}))
    return context.caller.as_cluster(FIRST_GROUP)


async def _move(context: CommandContext, action: c.MoveDatabase) -> Table:
    cluster = await _authorized(context)
    name = context.string(action.name)
    if SEPARATOR in name or name.lower() == SYSTEM_DATABASE:
        raise refused(
            f"'{name[:100]}' cannot move by itself to another group. A branch moves with its "
            "database, and the database 'system' never moves"
        )
    records = await _records(cluster, [name]) if name else {}
    if not (records or action.if_exists):
        raise not_found(name)
    for earlier in map((await read_catalog(cluster)).move_of, records):
        if earlier is not None and earlier.id and earlier.source == action.group:
            # Moving the database back to its source cancels the running move. Only the source group
            # has to be available for that.
            with suppress(*FAILURES):
                await moving.MoveDriver(cluster, earlier).end("The move was cancelled")
            records = await _records(cluster, [name])
    return await _execute(context.caller, records, dict.fromkeys(records, action.group))


async def _reallocate(context: CommandContext, action: c.ReallocateDatabases) -> Table:
    cluster = await _authorized(context)
    if not action.is_dry_run:
        if action.emptied is not None:
            await change_groups(context.caller, SetDraining(action.emptied, draining=True))
        earlier = (await read_catalog(cluster)).moves
        await _await_moves(cluster, {move.database for move in earlier})
    catalog = await read_catalog(cluster)
    records = await _records(cluster)
    groups = [cluster.in_group(one.number) for one in catalog.groups]
    await asyncio.gather(*(await_leader(one, limits.ELECTION_WAIT_SECONDS) for one in groups))
    room = {group: status.room_bytes for group, status in (await serving_groups(cluster)).items()}
    sizes: dict[int, int] = {}
    for group in (one for one in room if action.emptied in (None, one)):
        numbers = (number for number, record in records.items() if record.group == group)
        sizes |= await database_sizes(cluster.in_group(group), numbers)
    targets = plan_moves(records.values(), catalog, action.emptied, room, sizes)
    if action.is_dry_run:
        return _table(records, targets)
    return await _execute(context.caller, records, targets)


def _table(records: _Records, targets: dict[int, int]) -> Table:
    """The rows (database, source, target) of those moves that change the group."""
    rows = [[records[n].name, records[n].group, target] for n, target in targets.items()]
    return list(_COLUMNS), sorted(row for row in rows if row[1] != row[2])


async def _execute(caller: Caller, records: _Records, targets: dict[int, int]) -> Table:
    """Queue the moves in ``targets``, and wait for them. Raises ``GraphError`` if one fails."""
    cluster = caller.as_cluster(FIRST_GROUP)
    waiting = iter(targets.items())
    pairs = {(records[number].group, target) for number, target in targets.items()}
    # Before anything is queued, each source and target must have a leader.
    for group in sorted({group for pair in pairs if pair[0] != pair[1] for group in pair}):
        exists = (await read_catalog(cluster)).group(group) is not None
        if exists and not await await_leader(cluster.in_group(group)):
            raise GraphError(
                f"Group {group} has no leader, or has lost its directories, so no database was "
                "moved. Run the statement again when SHOW GROUPS lists it as 'online'.",
                code=_FAILED,
            )
    # The queue has a limit, so the moves are added in batches.
    while batch := dict(islice(waiting, MOVES_MAX // 2)):
        await change_groups(caller, AddMoves(batch))
        catalog, current = await _await_moves(cluster, set(batch))
        if unmoved := [
            current[n] for n, target in batch.items() if n in current and current[n].group != target
        ]:
            reasons = {move.database: move.failure for move in catalog.failed_moves}
            # Report a database whose move has a recorded reason, if there is one.
            last = max(unmoved, key=lambda one: one.number in reasons)
            reason = reasons.get(
                last.number, "Another statement has assigned it to a different group"
            )
            others = f" Nor have {len(unmoved) - 1} others." if len(unmoved) > 1 else ""
            raise GraphError(
                f"The database '{last.name}' has not moved, and group {last.group} still serves "
                f"it.{others} {reason.removesuffix('.')}. Run the statement again when that is "
                "fixed.",
                code=_FAILED,
            )
    await publish(cluster)
    if targets:  # no client may be sent to the old groups once this statement has returned
        await await_all_gateways()
    return _table(records, targets)


async def _await_moves(cluster: Caller, numbers: set[int]) -> tuple[Catalog, _Records]:
    """Wait until the moves of these databases have ended; return the catalog and the records.

    Raises ``GraphError`` if a group on which the moves depend stays without a leader.
    """
    clock = cluster.view.clock
    led_at = clock()
    leaderless = [FIRST_GROUP]
    while clock() - led_at < 4 * moving.STEP_SECONDS:
        leaderless = [FIRST_GROUP]
        with suppress(*FAILURES):
            catalog = await read_catalog(cluster)
            awaited = [one for one in catalog.moves if one.database in numbers and not one.failure]
            if not awaited:
                return catalog, await _records(cluster)
            # A queued move waits for other moves of its groups, so their groups count, too.
            groups = {group for one in awaited for group in (one.source, one.target)}
            related = [one for one in catalog.moves if groups & {one.source, one.target}]
            groups |= {g for one in related if not one.failure for g in (one.source, one.target)}
            leaderless = [g for g in sorted(groups) if not cluster.in_group(g).view.serving_leader]
            if not leaderless:
                led_at = clock()
        await asyncio.sleep(_POLL_SECONDS)
    raise GraphError(
        f"A move is recorded, but group {min(leaderless, default=FIRST_GROUP)} has no leader. The "
        "move completes automatically when that group is back. SHOW MOVES and SHOW GROUPS show "
        "the progress.",
        code=codes.COMMIT_OUTCOME_UNKNOWN,
    )


async def _enable(context: CommandContext, action: c.EnableGroup) -> Table | None:
    is_changed = await change_groups(context.caller, SetDraining(action.number, draining=False))
    return None if is_changed else ([], [])


async def _show(context: CommandContext, action: c.ShowMoves) -> Table:
    caller = context.caller.in_any_group()
    catalog, records = (await read_status(caller)).catalog, await _records(caller)
    rows: list[list[Any]] = []
    for move in (*(one for one in catalog.moves if not one.failure), *catalog.failed_moves):
        if (record := records.get(move.database)) is not None:
            status = "failed" if move.failure else "moving" if move.id else "waiting"
            rows.append([record.name, move.source, move.target, status, move.failure or None])
            if context.has_yield:
                rows[-1] += await _progress(caller, move) if status == "moving" else [None, None]
    return [*_COLUMNS, "status", "reason", *_PROGRESS_COLUMNS * context.has_yield], rows


async def _progress(caller: Caller, move: Move) -> list[int | None]:
    """The bytes copied to the target so far, and the database's size; None for an unknown value."""
    target, sizes = await asyncio.gather(
        status_of(caller.as_cluster(move.target)),
        database_sizes(caller.as_cluster(move.source), [move.database]),
    )
    return [target.arrived_bytes if target and target.format else None, sizes.get(move.database)]


FUNCTIONS: Final[dict[type, Any]] = {
    c.MoveDatabase: _move,
    c.ReallocateDatabases: _reallocate,
    c.EnableGroup: _enable,
    c.ShowMoves: _show,
}
