"""Decides which files ``--keep N`` deletes, as a pure function of the files' metadata.

``schedule.py`` calls ``decide_retention`` after each new backup, and deletes what it returns. With
``--keep 2`` and the backups A, B and C, it deletes A, unless A is the last one that has some
database.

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
    # Separate the backups of this job, under the key "", from those of other clusters and jobs.
    log_clusters = {head.backup: head.cluster_id for head in logs.values()}
    by_maker: dict[str, list[str]] = {}
    for name, backup in backups.items():
        if name != newest:
            maker = _other_maker(backup, log_clusters.get(name, ""), backups[newest], policy)
            by_maker.setdefault(maker, []).append(name)
    own_backups = [*by_maker.pop("", ()), newest]
    reasons = [
        f"{option('keep')} does not delete the backups of {maker}: {listed(names)}"
        for maker, names in by_maker.items()
    ]
    first_kept = _first_kept(own_backups, backups, policy)
    # For each item (a database, the users, the branches), its newest state in a kept backup.
    newest_kept_state: dict[Hashable, tuple[int, ...]] = {}
    expired = []
    kept_for_an_item = []
    # The groups whose data the newest backup lacks (rule 5).
    unsaved_groups = {
        record.lost_group for record in backups[newest].directory if record.lost_group
    }
    unsaved_groups.update(backups[newest].missing_groups)
    # Walk from the newest backup to the oldest. ``would_be_lost`` has the items that only this
    # backup has (rules 4 and 5). The backups from ``first_kept`` on always stay (rule 3).
    for position, name in reversed(list(enumerate(own_backups))):
        items = _items_in(backups[name])
        state = _state_order(backups[name])
        would_be_lost = {
            item: text for item, text in items.items() if newest_kept_state.get(item, ()) < state
        }
        if policy.forget_dropped and backups[name].manifest and backups[newest].manifest:
            # A database that no newer backup has was dropped, and no longer counts. The keys that
            # are strings (users, branches, functions) still do.
            would_be_lost = {
                item_key: text
                for item_key, text in would_be_lost.items()
                if item_key in newest_kept_state or isinstance(item_key, str)
            }
        for group in [one for one in sorted(unsaved_groups) if backups[name].log_of(one)]:
            would_be_lost[group] = f"group {group}"
            if name in log_bases.get(group, [name]):
                unsaved_groups.remove(group)
        if position < first_kept and not would_be_lost:
            expired.append(name)
            continue
        newest_kept_state |= {item: max(state, newest_kept_state.get(item, ())) for item in items}
        if position < first_kept:
            kept_for_an_item.append([name])
            reasons.append(
                f"{name} is kept, because it is the last backup of "
                f"{listed([*would_be_lost.values()])}. Delete it when you no longer need that"
            )
    others = [*by_maker.values(), *kept_for_an_item]
    needed_from = min(backups[name].head.index for name in own_backups[first_kept:])
    old_logs = _expired_logs(
        logs, policy.log_cluster_id, needed_from, [own_backups[first_kept:], *others]
    )
    return RetentionDecision(
        [*reversed(expired), *old_logs], reasons, [own_backups[first_kept:], *others]
    )


def expired_group_logs(
    backups: Mapping[str, BackupContents],
    decision: RetentionDecision,
    group: int,
    logs: Mapping[str, LogHead],
) -> list[str]:
    """The log files of ``group`` (not the first group) that only expired backups needed."""
    # By backup name: the cluster id of the group's log, and the backup's index in that log.
    log_positions = {
        name: position for name, one in backups.items() if (position := one.log_of(group))
    }
    expired = []
    for cluster_id in {
        log_positions[name][0] for name in decision.expired if name in log_positions
    }:
        own = [log_positions[name] for name in decision.kept[0] if name in log_positions]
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
    its_cluster = manifest.cluster_id if manifest else log_cluster_id
    our_cluster = newest.manifest.cluster_id if newest.manifest else policy.log_cluster_id
    if its_cluster not in ("", our_cluster):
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
            # An old backup does not say whether it was extra. Assume so if it came early.
            previous = made_at(own[counted[-1]]) if counted else None
            is_extra = previous is not None and abs(made_at(name) - previous) < half_interval
        if not is_extra:
            counted.append(place)
    return counted[-policy.keep] if len(counted) >= policy.keep else 0


def _state_order(backup: BackupContents) -> tuple[int, ...]:
    """A key that sorts the backups of one series from the oldest state to the newest.

    The move count comes first, because a moved database continues in another group's log.
    """
    return backup.chosen.move_count if backup.chosen else 0, backup.head.index


def _items_in(backup: BackupContents) -> dict[Hashable, str]:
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
    kept_by_job: Sequence[Sequence[str]],
) -> list[str]:
    """One cluster's log files up to the index ``needed_from`` that no kept backup needs.

    ``kept_by_job`` holds the names of the kept backups, grouped by job.
    """
    own = {name: head for name, head in logs.items() if head.cluster_id == cluster_id}
    expired = {name: head for name, head in own.items() if head.last <= needed_from}
    # Spare the files from each job's oldest backup to the end of the log after its newest one.
    for job_backups in map(set, kept_by_job):
        if heads := [head for head in own.values() if head.backup in job_backups]:
            first = min(one.backup_index for one in heads)
            last = max(one.last for one in heads)
            expired = {
                name: head
                for name, head in expired.items()
                if head.backup not in job_backups and (head.last <= first or head.after >= last)
            }
    return list(expired)
