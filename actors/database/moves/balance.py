"""Chooses the fewest moves that empty the draining groups, or that even all groups out.

Groups are compared by their numbers of databases, as they are for a new database. The newest
databases move first, since they tend to be the smallest.
"""

from __future__ import annotations

from collections.abc import Iterable

from rayft.actors.database.databases.catalog import Catalog
from rayft.actors.database.databases.changes import no_group, refused
from rayft.actors.database.databases.directory import DEFAULT_DATABASE, DatabaseRecord

__all__ = ["planned"]


def planned(
    records: Iterable[DatabaseRecord], catalog: Catalog, emptied: int | None = None
) -> dict[int, int]:
    """The targets of the databases that are to move, by their numbers. Raises ``GraphError``.

    With ``emptied``, only the databases of that group move. Moves in the queue count as done.
    """
    if emptied is not None and catalog.group(emptied) is None:
        raise no_group(emptied)
    counts = {one.number: 0 for one in catalog.groups if not one.draining and one.number != emptied}
    if not counts:
        raise refused("No other group takes databases. CREATE GROUP makes one")
    movable: dict[int, list[int]] = {group.number: [] for group in catalog.groups}
    queued = {one.database: one.target for one in catalog.moves if not one.failure}
    for record in records:
        if (group := queued.get(record.number, record.group)) in counts:
            counts[group] += 1
        if record.name != DEFAULT_DATABASE and record.number not in queued:
            movable.setdefault(group, []).append(record.number)
    targets: dict[int, int] = {}

    def move(number: int) -> None:
        target = targets[number] = min(counts, key=counts.__getitem__)
        counts[target] += 1

    for group in movable.keys() - counts.keys() if emptied is None else [emptied]:
        for number in reversed(movable[group]):
            move(number)
    while emptied is None and (sources := [group for group in counts if movable[group]]):
        source = max(sources, key=counts.__getitem__)
        if counts[source] - min(counts.values()) <= 1:
            break
        move(movable[source].pop())
        counts[source] -= 1
    return targets
