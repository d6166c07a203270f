"""Orders the backups of a folder from the oldest to the newest, without trusting a clock.

A backup's name has the time of the host that made it, which may be wrong. So each backup records a
*rank* in its manifest: the time in its name, but at least one more than the ranks that the folder
had before. That is a Lamport clock. It also orders what no log can: the backups of a cluster and of
its restored successor, or those from before and after a cluster's disks were rolled back.

Releases up to 0.8.0 recorded no rank. The log orders their backups if one cluster made them, and
otherwise their names do.

``in_order`` sorts the backups for a restore and for retention. ``next_rank`` gives a new backup its
rank. For example, if a host whose clock is a day behind adds a backup to a folder whose highest
rank is R, that backup gets the rank R + 1, and so counts as the newest despite its name.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cmp_to_key
from math import inf

from rayft.actors.base.bookmarks import bookmark_of
from rayft.actors.database.storage.backup_file import BackupContents
from rayft.backup.file_names import made_at


def next_rank(name: str, names: Iterable[str], backups: Iterable[BackupContents]) -> int:
    """Return the rank for the new backup ``name``, which is above all ranks in its folder."""
    existing_ranks = (*map(_time_in_name, names), *map(_rank, backups))
    return max(_time_in_name(name), max(existing_ranks, default=0) + 1)


def in_order(backups: Mapping[str, BackupContents]) -> list[str]:
    """Return the names of the backups, ordered from the oldest to the newest."""

    def by_log(one: str, other: str) -> int:
        return _distance_ahead(backups[one], backups[other])

    ranks = {name: float(_rank(one) or _time_in_name(name)) for name, one in backups.items()}
    # Sort the backups of each cluster by their log indexes. A backup of an unknown cluster forms a
    # list of its own.
    names_by_log: dict[object, list[str]] = {}
    for name in sorted(backups):
        names_by_log.setdefault(_log_identity(backups[name]) or name, []).append(name)
    ordered = []
    for names in names_by_log.values():
        names.sort(key=cmp_to_key(by_log))
        ordered += names
        # A backup without a recorded rank is ranked by its name. If that would put it after a
        # backup that is further in the log, its clock was ahead, so lower its rank.
        rank_max = inf
        for name in reversed(names):
            if not _rank(backups[name]):
                rank_max = ranks[name] = min(ranks[name], rank_max)
    # The sort is stable, so the order of the log decides between equal ranks.
    return sorted(ordered, key=ranks.__getitem__)


def with_unreadable(ordered: Sequence[str], unreadable: Iterable[str]) -> list[str]:
    """Insert each unreadable backup after all backups whose names are earlier."""
    names = list(ordered)
    for name in sorted(unreadable):
        names.insert(max((n + 1 for n, one in enumerate(names) if one < name), default=0), name)
    return names


def warnings_about_newest(
    names: Sequence[str], backups: Mapping[str, BackupContents]
) -> Iterator[str]:
    """Yield a warning if there is a sign that the last of ``names`` is not the newest backup."""
    *others, newest = names
    if (chosen := backups.get(newest)) is None:
        return
    for name in filter(backups.__contains__, reversed(others)):
        other = backups[name]
        if _log_identity(other) == _log_identity(chosen) and _distance_ahead(other, chosen) > 0:
            reason = "is further in the log, so a server was behind, or writes were lost"
        elif name > newest and not _rank(chosen):
            reason = "has a later name, so a clock was wrong, or writes were lost"
        else:
            continue
        yield (
            f"{newest} ({_bookmark(chosen)}) counts as the newest backup, but {name} "
            f"({_bookmark(other)}) {reason}. To use that backup, name its file"
        )
        return


def _time_in_name(name: str) -> int:
    return int(made_at(name).timestamp())


def _rank(backup: BackupContents) -> int:
    """The rank that a backup has recorded, or 0 if it has none."""
    return backup.manifest.holds.rank if backup.manifest else 0


def _log_identity(backup: BackupContents) -> tuple[str, str] | None:
    """Identifies the backups whose log indexes can be compared; None if the cluster is unknown."""
    return (backup.head.series, backup.manifest.cluster_id) if backup.manifest else None


def _distance_ahead(one: BackupContents, other: BackupContents) -> int:
    """How far a backup is ahead of another one of the same cluster; negative if it is behind."""
    if one.chosen and other.chosen and one.chosen.group != other.chosen.group:
        # The database was created anew, or has moved. So it continues in another group's log.
        number_difference = one.chosen.number - other.chosen.number
        return number_difference or one.chosen.move_count - other.chosen.move_count
    # The header has the index of the first group. Add the distances in the other groups' logs.
    other_indexes = {group.cluster_id: group.index for group in other.groups[1:]}
    additional_distances = (
        group.index - other_indexes.get(group.cluster_id, group.index) for group in one.groups[1:]
    )
    return one.head.index - other.head.index + sum(additional_distances)


def _bookmark(backup: BackupContents) -> str:
    return bookmark_of(backup.head.index, backup.chosen.group if backup.chosen else 0)
