"""Chooses what to restore from a folder: which cluster, which backup, and how much of the log.

A folder that ``rayft backup --every`` writes holds backups and the archived Raft log. An earlier
state is rebuilt by replaying that log on a backup. ``restore_source.py`` calls this module in three
steps:

1. ``backups_of_one_cluster`` lists the usable backups, the oldest first. All other functions take
   that list as ``names``.
2. ``latest_points`` or ``points_of_bookmarks`` finds the *point* to restore: a log index, with its
   time (``LogPoint``). Each Raft *group* of a cluster has its own log, and so its own point. The
   first group has the number 0, and most clusters have no other.
3. ``state_at`` replays the logs, and yields the result as an ordinary backup in a temporary file.
   ``last_state_of_group`` does the same for one lost group.

A *plan* (``RestorePlan``) is one way to reach a point: a backup, and the log files after it. An
*outline* is a backup's header, list of databases and manifest, without the graphs.

If the folder holds other data that the user may have meant to restore, that is reported. All
functions raise ``BackupRefused``.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from datetime import datetime, timedelta
from functools import partial
from pathlib import Path

from rayft.actors.base.limits import READ_STALENESS_SECONDS_MAX
from rayft.actors.database.databases.catalog import FIRST_GROUP
from rayft.actors.database.storage.backup_file import read_outline
from rayft.backup.file_names import made_at
from rayft.backup.files import BackupRefused, damage_refused, opened_backup, temporary_file
from rayft.backup.group_logs import of_group, with_log_of
from rayft.backup.joining import GroupBackup, GroupMissing, join
from rayft.backup.latest import latest_point
from rayft.backup.listing import backup_heads, backup_outlines, clusters_of, log_heads, outline_of
from rayft.backup.locations import Location
from rayft.backup.log_points import Until, point_at_moment, point_of_bookmark
from rayft.backup.order import with_unreadable
from rayft.backup.point_in_time import (
    LogPoint,
    RestorePlan,
    chains_of,
    moment_text,
    plan_restore,
    replay,
)
from rayft.backup.remote_directory import listed
from rayft.backup.restoring import RestoreOptions, check_holds
from rayft.backup.saved import SavedBackup, opened_saved
from rayft.backup.scratch import Scratch
from rayft.option_spelling import option, source_flag

_READ_BYTES = 2**20


def backups_by_cluster(location: Location, cluster: str | None) -> dict[str, list[str]]:
    """Return backup names, oldest first, keyed by the cluster ids that begin with ``cluster``.

    An unreadable backup may be any cluster's. It is listed for all of them, so that an older one
    never takes its place unnoticed.
    """
    heads = backup_heads(location)
    if not heads.readable and not heads.unreadable:
        raise BackupRefused(
            f"{location.describe()} contains no backup named like rayft-20261224T060000Z.backup"
        )
    clusters = clusters_of(heads.readable) or {cluster or "": []}
    matching = {key: names for key, names in clusters.items() if key.startswith(cluster or "")}
    if not matching:
        raise BackupRefused(
            f"{location.describe()} has no backup of cluster {cluster}. It has:\n"
            f"{_overview(location)}\nChoose one of these"
        )
    outlines = backup_outlines(location).readable
    ordered = clusters_of({name: one.head for name, one in outlines.items()})
    return {
        key: with_unreadable(ordered.get(key, ()), {*names, *heads.unreadable} - outlines.keys())
        for key, names in matching.items()
    }


def backups_of_one_cluster(location: Location, cluster: str | None, remedy: str) -> list[str]:
    """Return the backup names of the one cluster that matches ``cluster``.

    If several clusters match, the error ends with the advice ``remedy``.
    """
    first, *others = backups_by_cluster(location, cluster).values()
    if others:
        raise BackupRefused(
            f"{location.describe()} holds backups of several clusters:\n"
            f"{_overview(location)}\n{remedy}"
        )
    return first


def _overview(location: Location) -> str:
    """Describe the backups in a location, with one line for each cluster."""
    lines = []
    heads = {name: one.head for name, one in backup_outlines(location).readable.items()}
    for cluster_id, names in clusters_of(heads).items():
        newest = heads[names[-1]]
        size = f"{newest.nodes} nodes and {newest.relationships} relationships"
        lines.append(f"  {cluster_id}: the newest of {len(names)} is {names[-1]}, with {size}")
    return "\n".join(lines)


def only_in_older_backups(location: Location, names: Sequence[str]) -> Iterator[str]:
    """Yield messages that name the databases, users and branches found only in older backups."""
    outlines = backup_outlines(location).readable
    in_newer_backups = set[str]()
    for name in filter(outlines.__contains__, reversed(names)):
        items = {f"the database {record.name}" for record in outlines[name].directory}
        if manifest := outlines[name].manifest:
            items.update(["the users"] * manifest.holds.users)
            items.update(["the branches"] * manifest.holds.branches)
        if in_newer_backups and items - in_newer_backups:
            yield f"the last backup of {listed(sorted(items - in_newer_backups))} is {name}"
        in_newer_backups |= items


def _backups_with_group(location: Location, names: Sequence[str], group: int) -> list[str]:
    """Filter ``names`` to the backups that contain ``group`` or cannot be read."""
    outlines = backup_outlines(location).readable if group else {}
    return [name for name in names if name not in outlines or outlines[name].log_of(group)]


@contextmanager
def last_state_of_group(
    location: Location, names: Sequence[str], group: int, until: Until
) -> Iterator[tuple[SavedBackup, datetime]]:
    """Yield a backup of one group's databases as of ``until``, and the time of that state.

    If ``until`` says nothing of the group, its archived log is replayed to the end.

    No other group's log is read. The state has branches if the group's last backup has them.
    """
    folder = with_log_of(location, group)
    names = _backups_with_group(location, names, group)
    if not names:
        raise BackupRefused(f"no backup in {location.describe()} has group {group}")
    outlines = backup_outlines(location).readable
    manifest = outlines[names[-1]].manifest if names[-1] in outlines else None
    choice = RestoreOptions(branches=bool(manifest and manifest.holds.branches))
    point = _point_in_group(folder, names, group, until) or latest_point(
        folder, names, choice, group
    )
    plans = _plans_to_reach(folder, names, point, group)
    # Without a log, use the backup's time, minus the maximum lag of the server that made it.
    end = point.moment if point else plans[0].made - timedelta(seconds=READ_STALENESS_SECONDS_MAX)
    with temporary_file() as file:
        _write_state_by_first_working_plan(folder, plans, end, choice, file)
        yield SavedBackup(file, f"group {group} as of {moment_text(end)}"), end


def latest_points(
    location: Location, names: Sequence[str], choice: RestoreOptions, warn: Callable[[str], None]
) -> dict[int, LogPoint]:
    """Return the end of each group's archived log, if that extends past the newest backup."""
    outlines = backup_outlines(location).readable
    ends = {}
    newest = next((outlines[name] for name in reversed(names) if name in outlines), None)
    additional = newest.directory.catalog.additional_groups if newest else ()
    for group in (FIRST_GROUP, *(one.number for one in additional)):
        try:
            group_backups = _backups_with_group(location, names, group)
            if group_backups and (
                end := latest_point(
                    with_log_of(location, group), group_backups, choice, group, warn
                )
            ):
                ends[group] = end
        except BackupRefused as error:
            raise BackupRefused(of_group(group, str(error))) from None
    return ends


def points_of_bookmarks(
    location: Location, names: Sequence[str], until: Until
) -> dict[int, LogPoint]:
    """Find the points that the bookmarks in ``until`` name, keyed by group."""
    points = {g: _point_in_group(with_log_of(location, g), names, g, until) for g in until.indexes}
    return {group: point for group, point in points.items() if point is not None}


@contextmanager
def state_at(
    location: Location,
    names: Sequence[str],
    points: Mapping[int, LogPoint],
    others_at: datetime | None,
    choice: RestoreOptions,
    report: Callable[[str], None],
) -> Iterator[SavedBackup]:
    """Yield a backup of an earlier state, by replaying the log on the newest usable backup.

    Each group is brought to its point in ``points``, or else to the moment ``others_at``. Without
    either, it keeps the state of its newest backup.
    """
    moment = others_at or max(point.moment for point in points.values())

    def write_group(group: int, file: Path) -> None:
        def say(text: str) -> None:
            report(of_group(group, text))

        folder = with_log_of(location, group)
        point = points.get(group) or _point_in_group(folder, names, group, Until(others_at), say)
        plans = _plans_to_reach(folder, names, point, group)
        for text in _write_state_by_first_working_plan(
            folder, plans, point.moment if point else moment, choice, file
        ):
            say(text)

    name = f"the state of {moment:%Y-%m-%d %H:%M:%S %Z}"
    with temporary_file() as file:
        write_group(FIRST_GROUP, file)
        with opened_backup(file, name) as reader:
            additional = [
                group.number for group in read_outline(reader).directory.catalog.additional_groups
            ]
        if additional:
            with damage_refused(name):
                _add_groups(file, additional, write_group, choice.only)
        yield SavedBackup(file, name)


def _add_groups(
    file: Path, additional: Sequence[int], write_group: Callable[[int, Path], None], only: str
) -> None:
    """Replace ``file``, a backup of only the first group, with the joined backup of all groups."""
    backups = {}
    errors = {}
    with ExitStack() as files:
        for group in (FIRST_GROUP, *additional):
            try:
                if group:
                    write_group(group, file)
            except BackupRefused as error:  # the error matters only if the group has a database
                errors[group] = str(error)
                continue
            # Keep this group's backup readable through the open file, and free the path for the
            # next group.
            opened = files.enter_context(file.open("rb"))
            file.unlink()
            backups[group] = GroupBackup(iter(partial(opened.read, _READ_BYTES), b""))
        try:
            rows = join(backups, only)
        except GroupMissing as error:
            reason = errors.get(
                error.group, "no log of that group is archived for the requested time"
            )
            raise BackupRefused(
                f"{error}, and {reason}. To restore a database of another group, name it with "
                f"{option(source_flag())}"
            ) from None
        with file.open("wb") as joined:
            joined.writelines(rows)


def _point_in_group(
    location: Location,
    names: Sequence[str],
    group: int,
    until: Until,
    warn: Callable[[str], None] = lambda text: None,
) -> LogPoint | None:
    """The point that ``until`` names in a group's log; None if it says nothing of that group."""
    if group not in until.indexes and until.moment is None:
        return None
    logs = log_heads(location)
    chains = chains_of(logs.readable.items())
    try:
        if until.moment is None or group in until.indexes:
            return point_of_bookmark(location, chains, names, until.indexes[group], group)
        return point_at_moment(location, chains, names, until.moment, group, warn)
    except BackupRefused as error:
        # Add the first unreadable log file to the message, since it may be the cause.
        raise BackupRefused(". ".join([str(error), *logs.unreadable.values()][:2])) from None


def _plans_to_reach(
    location: Location, names: Sequence[str], point: LogPoint | None, group: int
) -> list[RestorePlan]:
    """The plans that restore a group to a point, or without one to its newest backup."""
    if point is None:
        newest = (_backups_with_group(location, names, group) or names)[-1]
        return [_plan_without_log(location, newest, group)]
    if plans := plan_restore(chains_of(log_heads(location).readable.items()), names, point):
        return plans
    raise BackupRefused("a file of the archived log was deleted meanwhile. Try again")


def _plan_without_log(location: Location, name: str, group: int) -> RestorePlan:
    with damage_refused(name):
        position = outline_of(location, name).log_of(group)
    if position is None:
        raise BackupRefused("that group was created after the last backup")
    cluster_id, index = position
    # The plan ends where it begins, so it replays nothing.
    return RestorePlan(name, index, index, made_at(name), (), cluster_id)


def _write_state_by_first_working_plan(
    location: Location,
    plans: Sequence[RestorePlan],
    moment: datetime,
    choice: RestoreOptions,
    file: Path,
) -> list[str]:
    """Write the state at ``moment`` to ``file``, trying one plan after another.

    Returns messages for the user.
    """
    used_text = ""
    errors = []
    for plan in plans:
        try:
            index, has_all_branches = _write_state(location, plan, moment, choice, file)
        except BackupRefused as error:
            errors.append(error)
            continue
        used_text = f"used {plan.backup} and the log from there to index {index}"
        # If a branch began before this backup, an older backup may be able to rebuild it.
        if has_all_branches:
            break
    if not used_text:
        raise errors[0]
    return [
        *(f"{text}. Another backup is used" for text in dict.fromkeys(map(str, errors))),
        used_text,
    ]


def _write_state(
    location: Location, plan: RestorePlan, moment: datetime, choice: RestoreOptions, file: Path
) -> tuple[int, bool]:
    """Follow a restore plan, and write the state at ``moment`` to a backup file.

    Returns the last applied log index, and whether the replay has omitted no branch.
    """
    with opened_saved(location, plan.backup) as saved, Scratch(for_writes=True) as scratch:
        check_holds(saved, choice)
        replica = replay(location, plan, saved, scratch, branches=choice.branches is not False)
        with file.open("wb") as opened:
            opened.writelines(replica.file(moment))
    return replica.applied_index, not replica.omitted_branches
