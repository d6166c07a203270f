"""Decides which files ``--keep N`` deletes, as a pure function of the files' metadata.

**The invariant: a file is deleted only if it is replaced.** A run deletes a backup only if

1. the same cluster made it, of the same selection of databases. A restored cluster counts as a
   different cluster;
2. the same job made it: a schedule with the same interval, or else a single run;
3. N newer backups of that job stay, not counting the extra ones that the log archiver requested;
4. each item in it (every database, the users, the branches) is also in a backup that stays, and
   that is not of an earlier state; and
5. it is not the last one from which the archived log of a missing or lost group continues.

Only a run that archives the log deletes log files. For every job, it keeps the log between the
job's oldest and newest backup. For any other backup, it keeps the log files that continue from it.

A backup without a manifest names neither its cluster nor its job. These are taken from the log
files if possible, and otherwise assumed to be this run's, so that such backups expire, too.
"""

from collections.abc import Container, Hashable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import timedelta
from math import inf
from types import MappingProxyType

from msgspec import structs

from rayft.actors.database.storage.backup_file import BackupContents
from rayft.actors.database.storage.backup_manifest import BackupJobKind
from rayft.actors.database.storage.log_file import LogHead
from rayft.backup.file_names import made_at
from rayft.backup.remote_directory import listed
from rayft.option_spelling import option


@dataclass(frozen=True, slots=True)
class RetentionPolicy:
    """The retention settings, and the identity of the backup job that applies them."""

    keep: int
    job: BackupJobKind = field(default_factory=BackupJobKind)
    # The cluster id of the archived log that continues from this run's backup, or "" if none does.
    log_cluster_id: str = ""
    forget_dropped: bool = False  # do not keep a backup just for a database that was dropped


@dataclass(frozen=True, slots=True)
class RetentionDecision:
    """The files to delete, and messages that explain why more than ``keep`` backups remain."""

    expired: list[str]
    reasons: list[str]
    # The names of the backups that are kept, grouped by job. The current job comes first.
    kept: Sequence[Sequence[str]] = field(default=((),), compare=False)


def decide_retention(
    backups: Mapping[str, BackupContents],
    logs: Mapping[str, LogHead],
    newest: str,
    policy: RetentionPolicy,
    log_bases: Mapping[int, Container[str]] = MappingProxyType({}),
) -> RetentionDecision:
    """Decide which backups and log files to delete, after the backup ``newest`` was made.

    ``backups`` and ``logs`` are the folder's readable files, the oldest first. ``log_bases`` maps
    each group but the first to the backups from which its archived log continues.
    """
    log_clusters = {head.backup: head.cluster_id for head in logs.values()}
    by_maker: dict[str, list[str]] = {}
    for name, backup in backups.items():
        if name != newest:
            maker = _other_maker(backup, log_clusters.get(name, ""), backups[newest], policy)
            by_maker.setdefault(maker, []).append(name)
    own = [*by_maker.pop("", ()), newest]
    reasons = [
        f"{option('keep')} does not delete the backups of {maker}: {listed(names)}"
        for maker, names in by_maker.items()
    ]
    start = _first_kept(own, backups, policy)
    # For each item (a database, the users, the branches), its newest state in a kept backup.
    held: dict[Hashable, tuple[int, ...]] = {}
    expired = []
    last_copies = []
    # The groups whose data the newest backup lacks (rule 5).
    unsaved = {record.lost_group for record in backups[newest].directory if record.lost_group}
    unsaved.update(backups[newest].missing_groups)
    # Walk from the newest backup to the oldest. ``lacking`` has the items that would be lost with
    # this backup (rules 4 and 5). Backups at ``start`` or later always stay (rule 3).
    for place, name in reversed(list(enumerate(own))):
        things = _things(backups[name])
        state = _state_of(backups[name])
        lacking = {thing: text for thing, text in things.items() if held.get(thing, ()) < state}
        if policy.forget_dropped and backups[name].manifest and backups[newest].manifest:
            lacking = {t: text for t, text in lacking.items() if t in held or isinstance(t, str)}
        for group in [one for one in sorted(unsaved) if backups[name].log_of(one)]:
            lacking[group] = f"group {group}"
            if name in log_bases.get(group, [name]):
                unsaved.remove(group)
        if place < start and not lacking:
            expired.append(name)
            continue
        held |= {thing: max(state, held.get(thing, ())) for thing in things}
        if place < start:
            last_copies.append([name])
            reasons.append(
                f"{name} is kept, because it is the last backup of {listed([*lacking.values()])}. "
                "Delete it when you no longer need that"
            )
    others = [*by_maker.values(), *last_copies]
    needed_from = min(backups[name].head.index for name in own[start:])
    old_logs = _expired_logs(logs, policy.log_cluster_id, needed_from, [own[start:], *others])
    return RetentionDecision([*reversed(expired), *old_logs], reasons, [own[start:], *others])


def expired_group_logs(
    backups: Mapping[str, BackupContents],
    decision: RetentionDecision,
    group: int,
    logs: Mapping[str, LogHead],
) -> list[str]:
    """The log files of ``group`` (not the first group) that only expired backups needed."""
    places = {name: place for name, one in backups.items() if (place := one.log_of(group))}
    expired = []
    for cluster_id in {places[name][0] for name in decision.expired if name in places}:
        own = [places[name] for name in decision.kept[0] if name in places]
        indexes = (index for log, index in own if log == cluster_id)
        expired += _expired_logs(logs, cluster_id, min(indexes, default=inf), decision.kept)
    return expired


def _other_maker(
    backup: BackupContents, log_cluster_id: str, newest: BackupContents, policy: RetentionPolicy
) -> str:
    """Describe the other cluster or job that made a backup; empty if the current job made it."""
    series = backup.head.series
    manifest = backup.manifest
    if series != newest.head.series:
        return f"another {'database' if '@' in series else 'cluster'}, {series}"
    if manifest is None and log_cluster_id and not policy.job.archives_log:
        return "a schedule that archives the log"
    theirs = manifest.cluster_id if manifest else log_cluster_id
    ours = newest.manifest.cluster_id if newest.manifest else policy.log_cluster_id
    if theirs not in ("", ours):
        return "another cluster with a copy of these graphs, such as the one before a restore"
    job = manifest.holds.job if manifest else policy.job
    if structs.replace(job, is_extra=policy.job.is_extra) == policy.job:
        return ""
    if not job.every_seconds:
        return "runs without --every"
    minutes = job.every_seconds // 60
    interval = f"{minutes}m" if minutes % 60 else f"{minutes // 60}h"
    return f"the schedule with --every {interval}{'' if job.archives_log else ' --no_log'}"


def _first_kept(
    own: Sequence[str], backups: Mapping[str, BackupContents], policy: RetentionPolicy
) -> int:
    """The index in ``own`` of the oldest of the last ``keep`` backups, not counting extra ones."""
    half_interval = timedelta(seconds=policy.job.every_seconds / 2)
    counted: list[int] = []
    for place, name in enumerate(own):
        if (manifest := backups[name].manifest) is not None:
            is_extra = manifest.holds.job.is_extra
        else:
            previous = made_at(own[counted[-1]]) if counted else None
            is_extra = previous is not None and abs(made_at(name) - previous) < half_interval
        if not is_extra:
            counted.append(place)
    return counted[-policy.keep] if len(counted) >= policy.keep else 0


def _state_of(backup: BackupContents) -> tuple[int, ...]:
    """A key that sorts the backups of one series from the oldest state to the newest.

    The move count comes first, because a moved database continues in another group's log.
    """
    return backup.chosen.move_count if backup.chosen else 0, backup.head.index


def _things(backup: BackupContents) -> dict[Hashable, str]:
    """List the items in a backup (databases, users, branches), each with a text for messages.

    A database's key stays the same when the database is renamed.
    """
    things: dict[Hashable, str] = {}
    for record in backup.directory:
        uuid = record.uuid.replace("-", "") or backup.head.cluster_id
        things[record.number, uuid, record.created_ms] = f"the database {record.name}"
    if backup.manifest and backup.manifest.holds.users:
        things["users"] = "the users"
    if backup.manifest and backup.manifest.holds.branches:
        things["branches"] = "the branches"
    if backup.manifest and backup.manifest.holds.functions:
        things["functions"] = "the functions"
    return things


def _expired_logs(
    logs: Mapping[str, LogHead],
    cluster_id: str,
    needed_from: float,
    groups: Sequence[Sequence[str]],
) -> list[str]:
    """One cluster's log files up to the index ``needed_from`` that no kept backup needs.

    ``groups`` holds the names of the kept backups, grouped by job.
    """
    own = {name: head for name, head in logs.items() if head.cluster_id == cluster_id}
    expired = {name: head for name, head in own.items() if head.last <= needed_from}
    for group in map(set, groups):
        if heads := [head for head in own.values() if head.backup in group]:
            first = min(one.backup_index for one in heads)
            last = max(one.last for one in heads)
            expired = {
                name: head
                for name, head in expired.items()
                if head.backup not in group and (head.last <= first or head.after >= last)
            }
    return list(expired)
