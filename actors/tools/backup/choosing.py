"""Chooses what to restore from a folder: which cluster, which backup, and how much of the log.

If the folder holds other data that the user may have meant to restore, that is reported. All
functions raise ``BackupRefused``.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path

from rayft.actors.base.limits import READ_STALENESS_SECONDS_MAX
from rayft.actors.database.databases.catalog import FIRST_GROUP
from rayft.actors.database.storage.backup_file import BackupHead, read_outline
from rayft.actors.tools.backup.file_names import made_at
from rayft.actors.tools.backup.files import (
    BackupRefused,
    damage_refused,
    opened_backup,
    temporary_file,
)
from rayft.actors.tools.backup.group_logs import of_group, with_log_of
from rayft.actors.tools.backup.joining import GroupBackup, GroupMissing, join
from rayft.actors.tools.backup.listing import (
    Heads,
    backup_heads,
    backup_outlines,
    clusters_of,
    log_heads,
    outline_of,
)
from rayft.actors.tools.backup.locations import Location
from rayft.actors.tools.backup.point_in_time import (
    RestorePlan,
    chains_of,
    moment_text,
    plan_restore,
    replay,
)
from rayft.actors.tools.backup.remote_directory import listed
from rayft.actors.tools.backup.restoring import RestoreChoice, check_holds
from rayft.actors.tools.backup.saved import SavedBackup, opened_saved
from rayft.actors.tools.backup.scratch import Scratch

__all__ = [
    "backups_by_cluster",
    "backups_of_one_cluster",
    "last_state_of_group",
    "latest_moment",
    "latest_moments",
    "only_in_older_backups",
    "state_at",
]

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
    chosen = {key: names for key, names in clusters.items() if key.startswith(cluster or "")}
    if not chosen:
        raise BackupRefused(
            f"{location.describe()} has no backup of cluster {cluster}. It has:\n"
            f"{_overview(heads)}\nChoose one of these"
        )
    return {key: sorted([*names, *heads.unreadable]) for key, names in chosen.items()}


def backups_of_one_cluster(location: Location, cluster: str | None, remedy: str) -> list[str]:
    """Return the backup names of the one cluster that matches ``cluster``.

    If several clusters match, the error ends with the advice ``remedy``.
    """
    first, *others = backups_by_cluster(location, cluster).values()
    if others:
        raise BackupRefused(
            f"{location.describe()} holds backups of several clusters:\n"
            f"{_overview(backup_heads(location))}\n{remedy}"
        )
    return first


def _overview(heads: Heads[BackupHead]) -> str:
    """Describe the backups in a location, with one line for each cluster."""
    lines = []
    for cluster_id, names in clusters_of(heads.readable).items():
        newest = heads.readable[names[-1]]
        size = f"{newest.nodes} nodes and {newest.relationships} relationships"
        lines.append(f"  {cluster_id}: the newest of {len(names)} is {names[-1]}, with {size}")
    return "\n".join(lines)


def only_in_older_backups(location: Location, names: Sequence[str]) -> Iterator[str]:
    """Yield messages that name the databases, users and branches found only in older backups."""
    outlines, seen = backup_outlines(location).readable, set[str]()
    for name in filter(outlines.__contains__, reversed(names)):
        things = {f"the database {record.name}" for record in outlines[name].directory}
        if manifest := outlines[name].manifest:
            things.update(["the users"] * manifest.holds.users)
            things.update(["the branches"] * manifest.holds.branches)
        if seen and things - seen:
            yield f"the last backup of {listed(sorted(things - seen))} is {name}"
        seen |= things


def _with_group(location: Location, names: Sequence[str], group: int) -> list[str]:
    """Filter ``names`` to the backups that contain ``group`` or cannot be read."""
    outlines = backup_outlines(location).readable if group else {}
    return [name for name in names if name not in outlines or outlines[name].log_of(group)]


@contextmanager
def last_state_of_group(
    location: Location, names: Sequence[str], group: int, moment: datetime | None = None
) -> Iterator[tuple[SavedBackup, datetime]]:
    """Yield a backup of one group's databases as of ``moment``, and the time of that state.

    Without ``moment``, the group's archived log is replayed to its end.

    No other group's log is read. The state has branches if the group's last backup has them.
    """
    folder, names = with_log_of(location, group), _with_group(location, names, group)
    if not names:
        raise BackupRefused(f"no backup in {location.describe()} has group {group}")
    outlines = backup_outlines(location).readable
    manifest = outlines[names[-1]].manifest if names[-1] in outlines else None
    choice = RestoreChoice(branches=bool(manifest and manifest.holds.branches))
    end = moment or latest_moment(folder, names, choice, group)
    plans = _plans(folder, names, end) if end else [_plan_without_log(folder, names[-1], group)]
    # Without a log, use the backup's time, minus the maximum lag of the server that made it.
    end = end or plans[0].made - timedelta(seconds=READ_STALENESS_SECONDS_MAX)
    with temporary_file() as file:
        _write_by_any(folder, plans, end, choice, file)
        yield SavedBackup(file, f"group {group} as of {moment_text(end)}"), end


def latest_moments(
    location: Location, names: Sequence[str], choice: RestoreChoice
) -> dict[int, datetime]:
    """Return each group's log end time, if its archived log extends past the newest backup."""
    outlines, ends = backup_outlines(location).readable, {}
    newest = next((outlines[name] for name in reversed(names) if name in outlines), None)
    further = newest.directory.catalog.further if newest else ()
    for group in (FIRST_GROUP, *(one.number for one in further)):
        try:
            having = _with_group(location, names, group)
            if having and (
                end := latest_moment(with_log_of(location, group), having, choice, group)
            ):
                ends[group] = end
        except BackupRefused as error:
            raise BackupRefused(of_group(group, str(error))) from None
    return ends


def latest_moment(
    location: Location, names: Sequence[str], choice: RestoreChoice, group: int = FIRST_GROUP
) -> datetime | None:
    """The time at which the archived log of these backups ends; None if a backup is newer.

    Raises ``BackupRefused`` if a lost or damaged log file hides later transactions.
    """
    logs, outlines = log_heads(location), backup_outlines(location).readable
    chains = [one for one in chains_of(logs.readable.items()) if one.backups.keys() & names]
    clusters = {head.cluster_id for head in logs.readable.values() if head.backup in names}
    chain = max(chains, key=lambda one: one.end, default=None)
    made = made_at(names[-1])
    if (newest := outlines.get(names[-1])) is not None:
        made = datetime.fromisoformat(newest.head.created).replace(tzinfo=UTC)
        manifest, (cluster_id, index) = newest.manifest, newest.log_of(group) or ("", 0)
        # Prefer the log to a newer backup if a lagging server made that backup, or if the backup
        # lacks the requested users or branches.
        if chain and manifest and cluster_id == chain.cluster_id:
            lacks = choice.users > manifest.holds.users or choice.branches > manifest.holds.branches
            if names[-1] not in chain.backups and (lacks or index <= chain.last):
                made = chain.end
    if chain is not None and chain.end >= made:
        end, last_name, remedy = chain.end, chain.files[-1][0], "Add --until '{}' instead"
    else:
        chain, end, last_name = None, made, names[-1].removesuffix(".backup")
        remedy = "Without --until, the backup of {} is restored"
    hidden = [reason for name, reason in logs.unreadable.items() if name > last_name]
    for name, head in logs.readable.items():
        if head.cluster_id in clusters and head.latest_ms > end.timestamp() * 1000 + 1:
            hidden.append(f"the archived log has a gap before {name}")
    if hidden:
        advice = remedy.format(moment_text(end))
        raise BackupRefused(f"the latest moment cannot be restored: {hidden[0]}. {advice}")
    return None if chain is None else end


@contextmanager
def state_at(
    location: Location,
    names: Sequence[str],
    moment: datetime,
    choice: RestoreChoice,
    report: Callable[[str], None],
    ends: Mapping[int, datetime] | None = None,
) -> Iterator[SavedBackup]:
    """Yield a backup as of ``moment``, by replaying the log on the newest usable earlier backup.

    With ``ends`` from ``latest_moments``, each group is brought to the end of its own log.
    """

    def write_group(group: int, file: Path) -> None:
        folder, end = with_log_of(location, group), moment if ends is None else ends.get(group)
        newest = (_with_group(location, names, group) or names)[-1]
        plans = _plans(folder, names, end) if end else [_plan_without_log(folder, newest, group)]
        for text in _write_by_any(folder, plans, end or moment, choice, file):
            report(of_group(group, text))

    name = f"the state of {moment:%Y-%m-%d %H:%M:%S %Z}"
    with temporary_file() as file:
        write_group(FIRST_GROUP, file)
        with opened_backup(file, name) as reader:
            further = [group.number for group in read_outline(reader).directory.catalog.further]
        if further:
            with damage_refused(name):
                _add_groups(file, further, write_group, choice.only)
        yield SavedBackup(file, name)


def _add_groups(
    file: Path, further: Sequence[int], write_group: Callable[[int, Path], None], only: str
) -> None:
    """Replace ``file``, a backup of only the first group, with the joined backup of all groups."""
    parts, errors = {}, {}
    with ExitStack() as files:
        for group in (FIRST_GROUP, *further):
            try:
                if group:
                    write_group(group, file)
            except BackupRefused as error:  # the error matters only if the group has a database
                errors[group] = str(error)
                continue
            opened = files.enter_context(file.open("rb"))
            file.unlink()
            parts[group] = GroupBackup(iter(partial(opened.read, _READ_BYTES), b""))
        try:
            rows = join(parts, only)
        except GroupMissing as error:
            reason = errors.get(
                error.group, "no log of that group is archived for the requested time"
            )
            raise BackupRefused(
                f"{error}, and {reason}. To restore a database of another group, name it with "
                "--database"
            ) from None
        with file.open("wb") as joined:
            joined.writelines(rows)


def _plans(location: Location, names: Sequence[str], moment: datetime) -> list[RestorePlan]:
    logs = log_heads(location)
    try:
        return plan_restore(chains_of(logs.readable.items()), names, moment)
    except BackupRefused as error:
        raise BackupRefused(". ".join([str(error), *logs.unreadable.values()][:2])) from None


def _plan_without_log(location: Location, name: str, group: int) -> RestorePlan:
    with damage_refused(name):
        place = outline_of(location, name).log_of(group)
    if place is None:
        raise BackupRefused("that group was created after the last backup")
    return RestorePlan(name, place[1], made_at(name), (), place[0])


def _write_by_any(
    location: Location,
    plans: Sequence[RestorePlan],
    moment: datetime,
    choice: RestoreChoice,
    file: Path,
) -> list[str]:
    """Write the state at ``moment`` to ``file``, trying one plan after another.

    Returns messages for the user.
    """
    used, errors = "", []
    for plan in plans:
        try:
            index, is_whole = _write_state(location, plan, moment, choice, file)
        except BackupRefused as error:
            errors.append(error)
            continue
        used = f"used {plan.backup} and the log from there to index {index}"
        if is_whole:
            break
    if not used:
        raise errors[0]
    return [*(f"{text}. Another backup is used" for text in dict.fromkeys(map(str, errors))), used]


def _write_state(
    location: Location, plan: RestorePlan, moment: datetime, choice: RestoreChoice, file: Path
) -> tuple[int, bool]:
    """Follow a restore plan, and write the state at ``moment`` to a backup file.

    Returns the last applied log index, and whether the replay has omitted no branch.
    """
    with opened_saved(location, plan.backup) as saved, Scratch(for_writes=True) as scratch:
        check_holds(saved, choice)
        replica = replay(location, plan, saved, moment, scratch, branches=choice.branches)
        with file.open("wb") as opened:
            opened.writelines(replica.file(moment))
    return replica.applied_index, not replica.omitted_branches
