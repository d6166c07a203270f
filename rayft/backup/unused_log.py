"""Finds the archived writes that a restore does not use, so that the user can be warned.

The archived log may go on after the restored state, and may hold the databases of groups that were
dropped. None of that should be lost unnoticed.

``restore_source.py`` calls both functions with ``used``, the description of the state that is about
to be restored. Each Raft group of the cluster has its own archived log.
"""

from collections.abc import Iterator, Sequence
from datetime import datetime
from itertools import count

from rayft.actors.database.databases.catalog import FIRST_GROUP
from rayft.actors.database.storage.backup_file import BackupContents
from rayft.backup.group_logs import with_log_of
from rayft.backup.listing import backup_outlines, log_heads
from rayft.backup.locations import Location
from rayft.backup.point_in_time import chains_of, has_changes
from rayft.backup.remote_directory import listed
from rayft.option_spelling import source_flag, spelled


def later_writes(
    location: Location, used: BackupContents, names: Sequence[str]
) -> dict[int, datetime]:
    """For each group with archived writes newer than ``used``, the time at which its log ends.

    ``used`` is one of the backups ``names``, or was replayed from them. Raises ``BackupRefused``.
    """
    ends = {}
    catalog = used.directory.catalog
    outlines = backup_outlines(location).readable
    # The other backups of the series also reveal groups that were created after ``used``.
    same_series = {
        name: one for name, one in outlines.items() if one.head.series == used.head.series
    }
    next_group = max((one.directory.catalog.next_group for one in same_series.values()), default=1)
    # Try the groups 0, 1, 2 and so on, until one is neither known nor has log files.
    for group in count():
        folder = with_log_of(location, group)
        logs = log_heads(folder).readable
        if not logs and group >= next_group:
            break
        # Skip a group that had been dropped by the time of ``used``.
        if group < catalog.next_group and catalog.group(group) is None:
            continue
        cluster_id, index = used.log_of(group) or ("", 0)
        # Only logs that continue from these backups count. The log of a group that ``used`` lacks
        # may continue from any backup of the series, or from none yet ("").
        base_backups = names if group == FIRST_GROUP or index else ["", *same_series]
        cluster_ids = {
            cluster_id,
            *(head.cluster_id for head in logs.values() if head.backup in base_backups),
        }
        later_files = [
            (name, h) for name, h in logs.items() if h.cluster_id in cluster_ids and h.last > index
        ]
        if has_changes(folder, later_files, index):
            ends[group] = chains_of(later_files)[-1].end
    return ends


def dropped_with_their_groups(
    location: Location, used: BackupContents, names: Sequence[str]
) -> Iterator[str]:
    """Yield messages about databases that ``used`` lacks, but a dropped group's archive has."""
    outlines = backup_outlines(location).readable
    catalog = used.directory.catalog
    for group in (number for number in range(catalog.next_group) if catalog.group(number) is None):
        with_group = [
            outlines[name] for name in names if name in outlines and outlines[name].log_of(group)
        ]
        # Look at the last backup that has the group, if there is one.
        records = (
            one for outline in with_group[-1:] for one in outline.directory if one.group == group
        )
        if dropped_names := [
            one.name for one in records if used.directory.numbered(one.number) is None
        ]:
            yield (
                f"group {group} was dropped, and so were its databases {listed(dropped_names)}. If "
                "it was "
                f"lost, {spelled([('lost_group', group), (source_flag(), 'NAME')])} restores one "
                "from its archive"
            )
