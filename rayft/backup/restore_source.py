"""Chooses what a restore takes from a file or a folder, and then sends that to a cluster.

``rayft restore`` and ``Database.restore`` call ``chosen_state``, and pass its result to
``restore_state``. The state is chosen and replayed without a cluster, so a wrong source changes
nothing. These are the cases:

    a file                        that backup as it is
    a folder                      the newest backup, with all of the archived log after it
    a folder and --until          an earlier backup, with the log up to a moment or a bookmark
    a folder and --lost_group     the last state of one Raft group (``lost_group.py``)

A *bookmark* names a log index of one group. A *point* is such an index with its time.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, nullcontext, suppress
from typing import TYPE_CHECKING

from rayft.actors.database.storage.backup_file import BackupHead, DatabasesHead
from rayft.backup import choosing
from rayft.backup.files import BackupRefused
from rayft.backup.functions import Trusting
from rayft.backup.group_logs import of_group
from rayft.backup.listing import backup_outlines
from rayft.backup.locations import Location, resolve
from rayft.backup.log_points import Until
from rayft.backup.lost_group import GroupArchive, restore_lost_group
from rayft.backup.making import described
from rayft.backup.order import warnings_about_newest
from rayft.backup.point_in_time import moment_text
from rayft.backup.remote_directory import listed
from rayft.backup.restoring import PartlyRestored, RestoreOptions, restore_backup
from rayft.backup.saved import SavedBackup, opened_saved
from rayft.backup.unused_log import dropped_with_their_groups, later_writes
from rayft.option_spelling import option
from rayft.tool_output import ToolOutput

if TYPE_CHECKING:
    from rayft.client.base_handle import BaseHandle


@contextmanager
def chosen_state(
    source: str, options: RestoreOptions, output: ToolOutput
) -> Iterator[SavedBackup | GroupArchive]:
    """Yield the state that the options choose from a path or URL. Raises ``BackupRefused``."""
    until = Until.parse(options.until or "latest")
    group = options.lost_group
    location, file_name = resolve(source)
    # Refuse the options that need a folder. A bookmark also works with a file, whose folder then
    # supplies the log.
    if file_name and ((options.until and not until.indexes) or options.cluster or group):
        flag = option("cluster" if options.cluster else "lost_group" if group else "until")
        raise BackupRefused(
            f"{flag} needs the directory or URL where `backup --every` keeps its backups"
        )
    if options.replace and not (file_name or options.until):
        raise BackupRefused(
            f"{option('replace', True)} from a folder needs the moment to return to, because the "
            f"newest state may include what you want to undo. Add {option('until', 'MOMENT')} or "
            f"{option('until', 'latest')}, or name a backup's file. `rayft backup --verify` lists "
            "the moments"
        )
    remedy = f"Say which one to restore with {option('cluster', 'ID')}, or name a file"
    names = (
        [file_name]
        if file_name
        else choosing.backups_of_one_cluster(location, options.cluster, remedy)
    )
    if group and until.indexes and group not in until.indexes and until.moment is None:
        raise BackupRefused(
            f"{option('until')} has no bookmark of group {group}. Give one, or a moment"
        )
    # One database of a lost group is restored like any backup, and the group is not dropped.
    if group and options.only:
        with choosing.last_state_of_group(location, names, group, until) as (saved, _):
            saved.is_recovery = True
            yield saved
        return
    if group:
        with GroupArchive(location, names, group, until) as archive:
            yield archive
        return
    points = choosing.points_of_bookmarks(location, names, until)
    # The groups without a bookmark are restored to the time of the first one.
    moment = until.moment or next((point.moment for point in points.values()), None)
    # A folder without a moment or bookmark: go to the end of each group's log.
    if not file_name and moment is None:
        newest(location, names, output)  # called for its warning
        for note in choosing.only_in_older_backups(location, names):
            output.warn(f"note: {note}")
        points = choosing.latest_points(
            location, names, options, lambda text: output.warn(f"warning: {text}")
        )
    with (
        choosing.state_at(location, names, points, moment, options, output.say)
        if moment or points
        else opened_saved(location, names[-1])
    ) as saved:
        _warn_of_unused_log(location, saved, names, output)
        saved.is_recovery = not (file_name or moment or until.indexes or options.only)
        yield saved


def newest(location: Location, names: Sequence[str], output: ToolOutput) -> str:
    """The last of ``names``. Warns if there is a reason to take another backup for the newest."""
    for text in warnings_about_newest(names, backup_outlines(location).readable):
        output.warn(f"warning: {text}")
    return names[-1]


def _warn_of_unused_log(
    location: Location, saved: SavedBackup, names: Sequence[str], output: ToolOutput
) -> None:
    """Warn of archived writes that the restore omits."""
    ends = {}
    with suppress(BackupRefused):  # a single file's folder need not be readable
        ends = later_writes(location, saved.contents, names)
        for text in dropped_with_their_groups(location, saved.contents, names):
            output.warn(f"warning: {text}")
    for group, end in ends.items():
        text = f"the archive has later writes than this restore uses, up to {moment_text(end)}"
        output.warn(f"warning: {of_group(group, text)}")


def restore_state(
    db: BaseHandle,
    state: SavedBackup | GroupArchive,
    options: RestoreOptions,
    output: ToolOutput,
    trusting: Trusting = nullcontext,
) -> BackupHead:
    """Restore a chosen state. Raises what ``restore_backup`` raises."""

    def report(text: str) -> None:
        with suppress(OSError):  # a failure to print must not change the outcome
            output.say(text)

    if isinstance(state, GroupArchive):
        with output.bytes_bar() as show:
            restore_lost_group(state, db, report, show)
        return state.head
    head = state.contents.head
    output.say(f"{state.name}: {described(head, is_whole=not state.contents.missing_groups)}")
    with output.bytes_bar() as show:
        restored = restore_backup(state, db, options, show, trusting)
    has_all = len(restored.names) == (head.databases if isinstance(head, DatabasesHead) else 1)
    size = f"{head.nodes} nodes and {head.relationships} relationships" if has_all else "a graph"
    if restored.names:
        report(f"restored {size} into {listed(restored.names)}")
    for remark in restored.remarks:
        report(remark)
    for warning in restored.warnings:
        output.warn(f"warning: {warning}")
    if restored.missing:
        raise PartlyRestored(f"All else was restored, but {'. '.join(restored.missing)}")
    return head
