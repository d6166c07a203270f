"""Finds the end of the archived log, for ``rayft restore --until latest``.

``latest_point`` answers one question: should the restore take the newest backup as it is, or replay
the archived log to a later state? If the newest backup is at index 500 and the log reaches 620, the
answer is the point 620. If the log ends at 480, the answer is None: the backup is used alone.

Within one cluster's log, indexes decide whether the log or the newest backup is further. Only the
logs of different clusters, such as a lost one and its restored successor, are compared by time.

A *chain* is a gapless sequence of one cluster's log files, with the backups that it can be replayed
on (``point_in_time.py``). ``names`` are the backups to choose from, the oldest first.
"""

from collections.abc import Callable, Iterator, Sequence
from datetime import UTC, datetime, timedelta

from rayft.actors.base.bookmarks import bookmark_of
from rayft.actors.base.timeline import SKEW_MS
from rayft.actors.database.storage.log_file import LogHead
from rayft.backup.file_names import first_index_of, made_at
from rayft.backup.files import BackupRefused
from rayft.backup.listing import Heads, backup_outlines, log_heads
from rayft.backup.locations import Location
from rayft.backup.log_points import point_at_index
from rayft.backup.point_in_time import Chain, LogPoint, chains_of, milliseconds_of, moment_text
from rayft.backup.restoring import RestoreOptions
from rayft.option_spelling import option

_SKEW = timedelta(milliseconds=SKEW_MS)


def latest_point(
    location: Location,
    names: Sequence[str],
    choice: RestoreOptions,
    group: int = 0,
    warn: Callable[[str], None] = lambda text: None,
) -> LogPoint | None:
    """The end of the archived log of the backups ``names``; None if the last backup is newer.

    Raises ``BackupRefused`` if a lost or damaged log file hides later transactions.
    """
    logs = log_heads(location)
    newest = names[-1]
    chains = [one for one in chains_of(logs.readable.items()) if one.backups.keys() & names]
    linked = next((one for one in chains if newest in one.backups), None)
    backup_point, lacks_parts = _backup_position(location, newest, linked, choice, group)
    last_chains = {one.cluster_id: one for one in sorted(chains, key=lambda one: one.last)}
    # ``end`` is the best point so far. ``chain`` leads there, or is None for the backup itself.
    chain = last_chains.pop(backup_point.cluster_id, None)
    end = backup_point
    # The log of the backup's own cluster wins if it is further. It also wins if the backup lacks a
    # requested part, and the log continues from other backups, which may have that part.
    if chain and (chain.last > backup_point.log_index or (lacks_parts and chain is not linked)):
        end = point_at_index(location, chain, chain.last)
    else:
        chain = None
    # Another cluster's log wins if it ends later, unless that cluster's clock was ahead.
    for other in last_chains.values():
        other_end = point_at_index(location, other, other.last)
        bases = other.bases(names, other.last)
        if other_end.moment < end.moment or not bases:
            continue
        is_used = not _was_ahead(other, other_end, backup_point)
        if backup_point.cluster_id:
            warn(_other_cluster_warning(bases[0], other_end, newest, group, is_used))
        if is_used:
            chain = other
            end = other_end
    for reason in _signs_of_later_log(logs, chains, names, chain, end):
        advice = (
            f"Add {option('until', moment_text(end.moment))} instead"
            if chain
            else f"Name the file {newest} to restore the backup of {moment_text(end.moment)}"
        )
        raise BackupRefused(f"the latest moment cannot be restored: {reason}. {advice}")
    return end if chain else None


def _backup_position(
    location: Location, name: str, linked: Chain | None, choice: RestoreOptions, group: int
) -> tuple[LogPoint, bool]:
    """Return a backup's point in a group's log, and whether it lacks a part that ``choice`` needs.

    ``linked`` is the chain that continues from the backup, if any. The point's cluster id is empty
    if it is unknown.
    """
    point = LogPoint("", 0, made_at(name))
    lacks_parts = False
    if (outline := backup_outlines(location).readable.get(name)) is not None:
        made = datetime.fromisoformat(outline.head.created).replace(tzinfo=UTC)
        point = LogPoint(*outline.log_of(group) or ("", 0), made)
        if holds := outline.manifest and outline.manifest.holds:
            lacks_parts = bool(choice.lacking_in(holds))
        else:  # only the log can tell which cluster made this backup
            point = point._replace(cluster_id="")
    if linked:
        index = linked.backups[name].log_index
        point = point._replace(cluster_id=linked.cluster_id, log_index=index)
    return point, lacks_parts


def _was_ahead(chain: Chain, end: LogPoint, newest: LogPoint) -> bool:
    """Whether the clock in a chain contradicts the present, or the order of the backups."""
    last_made = max(chain.backups.values()).made
    return end.moment > datetime.now(UTC) + _SKEW or last_made > newest.moment + _SKEW


def _other_cluster_warning(
    base: str, theirs: LogPoint, newest: str, group: int, is_used: bool
) -> str:
    """Return the warning that another cluster's log ends later than the newest backup."""
    text = (
        f"the newest backup is {newest}, but the log of another cluster has a later time: "
        f"{moment_text(theirs.moment)}, at {bookmark_of(theirs.log_index, group)} after {base}"
    )
    outcome = (
        "That log is used" if is_used else "That cluster's clock was ahead, so that log is not used"
    )
    return (
        f"{text}. {outcome}. To choose, name a backup's file, with a bookmark for {option('until')}"
    )


def _signs_of_later_log(
    logs: Heads[LogHead],
    chains: Sequence[Chain],
    names: Sequence[str],
    chain: Chain | None,
    end: LogPoint,
) -> Iterator[str]:
    """Yield the reasons to think that the log goes on after ``end``, the end of ``chain``."""
    # First sign: an unreadable log file whose name sorts after the last file that is used.
    last_name = chain.files[-1].name if chain else min(names[-1], max(logs.readable, default=""))
    for name, reason in logs.unreadable.items():
        if name > last_name.removesuffix(".backup") and (
            chain or first_index_of(name) > end.log_index
        ):
            yield reason
    # Second sign: a readable log file with later entries, which a gap keeps from being replayed.
    clusters = {head.cluster_id for head in logs.readable.values() if head.backup in names}
    usable = {name for one in chains for name, _ in one.files}
    for name, head in logs.readable.items():
        if head.cluster_id == end.cluster_id:
            is_later = head.count > 0 and head.last > end.log_index
        else:
            is_later = name not in usable and head.latest_ms > milliseconds_of(end.moment) + 1
        if is_later and head.cluster_id in clusters:
            yield f"the archived log has a gap before {name}"
