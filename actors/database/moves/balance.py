"""Plans which databases to move between Raft groups, to empty some groups or to balance them all.

The plan has as few moves as possible.

Groups are compared by their numbers of databases, as they are for a new database. The newest
databases move first, since they tend to be the smallest. A database goes only to a group that has
room for it.
"""

from collections.abc import Iterable, Mapping
from math import inf
from types import MappingProxyType

from rayft.actors.database.databases.catalog import Catalog
from rayft.actors.database.databases.changes import no_group, refused
from rayft.actors.database.databases.directory import DEFAULT_DATABASE, DatabaseRecord
from rayft.actors.database.moves.space import needed_bytes


def plan_moves(
    records: Iterable[DatabaseRecord],
    catalog: Catalog,
    emptied: int | None = None,
    room: Mapping[int, float] | None = None,
    sizes: Mapping[int, int] = MappingProxyType({}),
) -> dict[int, int]:
    """Plan moves, and return the target group by database number. Raises ``GraphError``.

    With ``emptied``, only the databases of that group move. Moves in the queue count as done.
    ``room`` has the free bytes of each group that serves; the others neither give nor get
    databases. ``sizes`` has the bytes of the databases.
    """
    if emptied is not None and catalog.group(emptied) is None:
        raise no_group(emptied)
    # The number of databases of each group that can get more.
    counts = {one.number: 0 for one in catalog.groups if not one.draining and one.number != emptied}
    if not counts:
        raise refused("No other group accepts databases. Create one with CREATE GROUP")
    free_bytes = {one.number: inf for one in catalog.groups} if room is None else dict(room)
    counts = {group: 0 for group in counts if group in free_bytes}
    # The databases that may leave each group, in the order of ``records``.
    movable: dict[int, list[DatabaseRecord]] = {group.number: [] for group in catalog.groups}
    queued_targets = {one.database: one.target for one in catalog.moves if not one.failure}
    for record in records:
        if (group := queued_targets.get(record.number, record.group)) in counts:
            counts[group] += 1
        if record.name != DEFAULT_DATABASE and record.number not in queued_targets:
            movable.setdefault(group, []).append(record)
    targets: dict[int, int] = {}

    def place(record: DatabaseRecord, count_max: float = inf) -> bool:
        """Assign a database to the emptiest group with room and at most ``count_max`` databases."""
        size = sizes.get(record.number, 0)
        fitting = [
            g for g in counts if counts[g] <= count_max and free_bytes[g] >= needed_bytes(size)
        ]
        if fitting:
            target = targets[record.number] = min(fitting, key=counts.__getitem__)
            counts[target] += 1
            free_bytes[target] -= size
        return bool(fitting)

    # First empty the group ``emptied``, or else all serving groups that are being drained.
    for group in (
        (movable.keys() & free_bytes.keys()) - counts.keys() if emptied is None else [emptied]
    ):
        for record in reversed(movable[group]):
            if not place(record):
                raise refused(
                    f"No group with a leader has room for the database '{record.name}' of group "
                    f"{group}. SHOW GROUPS YIELD * shows their free space"
                )
    # Then balance: take from the fullest group, for a target with at least two databases fewer.
    while emptied is None and (sources := [group for group in counts if movable[group]]):
        source = max(sources, key=counts.__getitem__)
        if place(movable[source].pop(), counts[source] - 2):
            counts[source] -= 1
    return targets
