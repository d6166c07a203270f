"""The queue of databases that move between Raft groups, and the rules for changing it.

The queue is stored in the catalog of groups (``databases/catalog.py``).

The first group's leader applies these rules. A move gets its id, and so begins, once neither of its
groups has another move under way. It stays in the queue until both groups are done with it.

In a ``Move``, the ``id`` is 0 while the move waits, and ``database`` is the database's number.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from msgspec import Struct, structs

from rayft.actors.database.databases.catalog import Catalog, Move
from rayft.actors.database.databases.changes import no_group, refused
from rayft.actors.database.databases.directory import (
    DEFAULT_DATABASE,
    DatabaseDirectory,
    DirectoryChange,
)

# The maximum queue length. Each change sends the whole queue through the logs of all groups.
MOVES_MAX: Final = 256
_FAILED_MAX: Final = 16


class AddMoves(Struct, frozen=True, tag=True):
    """Queue moves. ``targets`` maps database numbers to groups.

    An earlier move of the same database is replaced if it has not started.
    """

    targets: dict[int, int]


class SetDraining(Struct, frozen=True, tag=True):
    """Record whether a group is being drained, so that it gets no new databases."""

    group: int
    draining: bool


class FailMove(Struct, frozen=True, tag=True):
    """Record that the source has kept its database. Only the target has work left."""

    id: int
    reason: str


class EndMove(Struct, frozen=True, tag=True):
    """Record that the target serves the database or, after a failure, has discarded it."""

    id: int


MoveChange = AddMoves | SetDraining | FailMove | EndMove


def decide_moves(change: MoveChange, directory: DatabaseDirectory) -> DirectoryChange | None:
    """Turn a change of the move queue into a ``DirectoryChange``; None if it has no effect.

    Raises ``GraphError`` if the change is refused.
    """
    catalog = directory.catalog
    stored = []
    if isinstance(change, AddMoves):
        for number, target in change.targets.items():
            catalog = _added(catalog, directory, number, target)
    elif isinstance(change, SetDraining):
        if (group := catalog.group(change.group)) is None:
            raise no_group(change.group)
        catalog = catalog.with_group(structs.replace(group, draining=change.draining))
        if all(one.draining for one in catalog.groups):
            raise refused("No other group accepts databases. Create one with CREATE GROUP")
    elif (move := next((one for one in catalog.moves if one.id == change.id), None)) is None:
        return None
    elif isinstance(change, FailMove):
        catalog = _failed(catalog, move, change.reason)
    else:
        # ``EndMove``: the move leaves the queue. If it succeeded, the database has a new group.
        catalog = _with(catalog, (one for one in catalog.moves if one is not move))
        if not move.failure and (record := directory.numbered(move.database)) is not None:
            stored.append(structs.replace(record, group=move.target, move_count=move.count))
    return None if catalog == directory.catalog else DirectoryChange((*stored,), catalog=catalog)


def settle_moves(
    directory: DatabaseDirectory, lost: int, moved: Mapping[int, bool]
) -> DirectoryChange:
    """End the moves of a lost group.

    ``moved`` maps the id of each running move to whether it counts as completed.
    """
    # The lost group's moves that have not begun are simply removed.
    kept_moves = (m for m in directory.catalog.moves if m.id or lost not in (m.source, m.target))
    catalog = structs.replace(directory.catalog, moves=tuple(kept_moves))
    stored = []
    for move_id, is_done in moved.items():
        end = EndMove(move_id) if is_done else FailMove(move_id, f"Group {lost} was given up")
        decided = decide_moves(end, directory.changed(DirectoryChange(catalog=catalog)))
        if decided is not None:
            catalog = decided.catalog or catalog
            stored += list(decided.stored)
    return DirectoryChange(tuple(stored), catalog=catalog)


def without_group(directory: DatabaseDirectory, number: int) -> Catalog:
    """The catalog without the moves of a group that is being dropped. Raises ``GraphError``."""
    catalog = directory.catalog
    for move in catalog.moves:
        record = directory.numbered(move.database)
        if record is not None and not move.failure and number in (move.source, move.target):
            raise refused(
                f"The database '{record.name}' is moving from group {move.source} to group "
                f"{move.target}. Wait for that; SHOW MOVES lists the moves"
            )
    # Of the group's moves, only a running one that leaves it stays, so that its target cleans up.
    moves = (
        structs.replace(one, failure="Its group was dropped") if one.source == number else one
        for one in catalog.moves
        if one.target != number and (one.id or one.source != number)
    )
    return _with(catalog, moves)


def _added(catalog: Catalog, directory: DatabaseDirectory, number: int, target: int) -> Catalog:
    """Queue the move of a database to ``target``. Raises ``GraphError`` if it is refused."""
    if (group := catalog.group(target)) is None:
        raise no_group(target)
    if (record := directory.numbered(number)) is None:  # the database was dropped just now
        return catalog
    # A running move cannot be replaced. Naming one of its own two groups changes nothing here.
    if (earlier := catalog.move_of(number)) is not None and earlier.id:
        if target in (earlier.source, earlier.target):
            return catalog
        raise refused(
            f"The database '{record.name}' is moving to group {earlier.target}. Wait for that, or "
            f"cancel the move: ALTER DATABASE `{record.name}` SET GROUP {earlier.source}"
        )
    moves = [one for one in catalog.moves if one is not earlier]
    if record.group != target:
        if record.name == DEFAULT_DATABASE:
            raise refused(f"The default database '{record.name}' stays in the first group")
        if group.draining:
            raise refused(
                f"Group {target} is being emptied. ENABLE GROUP {target} lets it accept databases "
                "again"
            )
        if len(moves) >= MOVES_MAX:
            raise refused(
                f"{MOVES_MAX} moves are already queued, which is the limit. Try again when they "
                "have ended"
            )
        moves.append(Move(number, record.group, target, record.move_count + 1))
        failed = tuple(one for one in catalog.failed_moves if one.database != number)
        catalog = structs.replace(catalog, failed_moves=failed)
    return _with(catalog, moves)


def _failed(catalog: Catalog, move: Move, reason: str) -> Catalog:
    """Mark a move as failed, and keep it among the recent failures."""
    if move.failure:
        return catalog
    failed = structs.replace(move, failure=reason)
    catalog = structs.replace(catalog, failed_moves=(*catalog.failed_moves, failed)[-_FAILED_MAX:])
    return _with(catalog, (failed if one is move else one for one in catalog.moves))


def _with(catalog: Catalog, queue: Iterable[Move]) -> Catalog:
    """Return the catalog with a new queue, and start each move whose groups are free."""
    moves = list(queue)
    last_id = catalog.last_move
    busy_groups = {one.target for one in moves if one.id}
    busy_groups |= {one.source for one in moves if one.id and not one.failure}
    for position, move in enumerate(moves):
        if not move.id and busy_groups.isdisjoint((move.source, move.target)):
            moves[position] = structs.replace(move, id=(last_id := last_id + 1))
            busy_groups |= {move.source, move.target}
    return structs.replace(catalog, moves=tuple(moves), last_move=last_id)
