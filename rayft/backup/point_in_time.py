"""Point-in-time restore: loads a backup, and replays the archived log (``log_archive.py``).

A cluster's log files form *chains*, in which each file continues where the previous ones end. A
backup that a chain continues from can be rolled forward to any later point in the chain.
``plan_restore`` finds the newest backup from before the point, and ``replay`` applies the log to
it, as a server does at startup. Both go by log indexes; ``log_points.py`` finds that of a moment.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import NamedTuple
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from rayft.actors.database.state_machine import log_commands
from rayft.actors.database.state_machine.committed_entries import CommandAssembler
from rayft.actors.database.state_machine.replica import Replica
from rayft.actors.database.storage.log_file import LogHead, read_log_file
from rayft.actors.raft.messages import Entry
from rayft.backup.files import BackupRefused
from rayft.backup.locations import Location
from rayft.backup.replaying import ReplayedBackup
from rayft.backup.saved import SavedBackup
from rayft.backup.scratch import Scratch
from rayft.graph.errors import CorruptionError, GraphError

_MILLISECOND = timedelta(milliseconds=1)


class ReplayStopped(BackupRefused):
    """A replay could apply the log only up to ``index``, the state as of ``moment``."""

    def __init__(self, reason: str, index: int, moment: datetime, *, is_damage: bool) -> None:
        super().__init__(f"the archived log reaches only to {moment_text(moment)}: {reason}")
        self.index = index
        self.moment = moment
        self.is_damage = is_damage


class DamagedLog(BackupRefused):
    """A log file has an intact header, but damaged entries."""

    def __init__(self, text: str, head: LogHead) -> None:
        super().__init__(text)
        self.head = head


def moment_of(text: str) -> datetime:
    """Parse a moment such as ``2026-12-23 14:05``, with optional seconds and time zone.

    Without a zone it is this machine's time. Raises ``ValueError``.
    """
    words = text.strip()
    match = re.fullmatch(r"(.*\d)\s+([A-Za-z_]+(?:/[A-Za-z_+\-0-9]+)*)", words)
    try:
        if match is None:
            moment = datetime.fromisoformat(re.sub(r"\s+(?=[+-]\d)", "", words))
        else:
            zone = UTC if match[2].upper() in ("UTC", "GMT") else ZoneInfo(match[2])
            moment = datetime.fromisoformat(match[1]).replace(tzinfo=zone)
    except ValueError, ZoneInfoNotFoundError, OSError:
        raise ValueError(
            f"{text!r} is not a date and time; write it like '2026-12-23 14:05', "
            "'2026-12-23 14:05:30 UTC', '2026-12-23T14:05:30+01:00' or '2026-12-23 14:05 "
            "Europe/Berlin'"
        ) from None
    return moment if moment.tzinfo else moment.astimezone()


class LogPoint(NamedTuple):
    """A position in the log of the cluster ``cluster_id``, with its time for messages."""

    cluster_id: str
    log_index: int
    moment: datetime


class LogFile(NamedTuple):
    """An archived log file. It has the entries after ``head.after``, up to ``head.last``."""

    name: str
    head: LogHead


class BackupPosition(NamedTuple):
    """The log index of a backup's state, and the time at which the backup was made."""

    log_index: int
    made: datetime


@dataclass(slots=True)
class Chain:
    """A gapless sequence of log files, and the backups that they continue from."""

    cluster_id: str
    last: int  # the index of the chain's last entry
    files: list[LogFile] = field(default_factory=list)
    backups: dict[str, BackupPosition] = field(default_factory=dict)  # keyed by the backup's name

    @property
    def end(self) -> datetime:
        """The latest time in the chain's last entries."""
        heads = (head for _, head in self.files)
        return moment_at(max(heads, key=lambda head: (head.count > 0, head.last)).latest_ms)

    def bases(self, names: Sequence[str], index: int) -> list[str]:
        """The backups among ``names`` that can be rolled forward to ``index``, the newest first."""
        indexes = {name: self.backups[name].log_index for name in names if name in self.backups}
        # A backup may be ahead of the archived log. Then it reaches only its own index.
        usable = [
            name for name, start in indexes.items() if start <= index <= max(self.last, start)
        ]
        return sorted(usable, key=indexes.__getitem__)[::-1]

    def plan(self, backup: str, last: int) -> RestorePlan:
        """Plan a restore from one of the backups up to the log index ``last``."""
        index, made = self.backups[backup]
        files = [file for file in self.files if file.head.last > index and file.head.after < last]
        return RestorePlan(backup, index, last, made, tuple(files), self.cluster_id)


def chains_of(heads: Iterable[tuple[str, LogHead]]) -> list[Chain]:
    """Group log files into gapless chains. ``heads`` holds (name, header) pairs in name order."""
    chains: list[Chain] = []
    for name, head in heads:
        chain = next((one for one in reversed(chains) if one.cluster_id == head.cluster_id), None)
        if chain is None or head.after > chain.last:
            chain = Chain(head.cluster_id, head.last)
            chains.append(chain)
        chain.files.append(LogFile(name, head))
        chain.last = max(chain.last, head.last)
        # Ignore a backup from before the chain's start: a log file in between is missing.
        if head.backup and head.backup_index >= chain.files[0].head.after:
            made = moment_at(head.backup_ms)
            chain.backups[head.backup] = BackupPosition(head.backup_index, made)
    return chains


@dataclass(frozen=True, slots=True)
class RestorePlan:
    """The steps of a restore: load ``backup``, and then replay log entries from ``files``.

    The entries are those with an index above ``after``, up to and including ``last``.
    """

    backup: str
    after: int
    last: int
    made: datetime  # when the backup was made
    files: tuple[tuple[str, LogHead], ...]
    cluster_id: str = ""  # the cluster id in the log files, which identifies the Raft group


def plan_restore(
    chains: Sequence[Chain], names: Sequence[str], point: LogPoint
) -> list[RestorePlan]:
    """Plans that restore ``point``, the shortest first. ``names`` are the existing backups."""
    own = (chain for chain in chains if chain.cluster_id == point.cluster_id)
    last = point.log_index
    return [chain.plan(backup, last) for chain in own for backup in chain.bases(names, last)]


def spans_text(chains: Sequence[Chain], names: Sequence[str]) -> str:
    """Describe for the user the time ranges that the log files cover, based on their headers."""
    spans = []
    for chain in chains:
        made = [moment for name, (_, moment) in chain.backups.items() if name in names]
        if made and min(made) <= chain.end:
            spans.append(f"from {moment_text(min(made))} to {moment_text(chain.end)}")
    if not spans:
        return "There is no archived log after any backup, so only the backups can be restored"
    return f"The archived log reaches {', and '.join(spans)}"


def replay(
    location: Location,
    plan: RestorePlan,
    backup: SavedBackup,
    scratch: Scratch,
    *,
    branches: bool = False,
) -> ReplayedBackup:
    """Apply the archived log to a backup, as planned.

    Raises ``ReplayStopped``, or ``BackupRefused`` for the backup itself.
    """
    replica = ReplayedBackup(backup, scratch, branches=branches, cluster_id=plan.cluster_id)
    if replica.applied_index != plan.after:
        raise BackupRefused(
            f"{backup.name} is not the backup that the archived log names as its starting point"
        )
    commands = CommandAssembler()
    reached = plan.after  # the index of the last applied entry
    next_ms = 0  # the time of the last command that was read, which may have failed to apply
    try:
        _stage_earlier_parts(replica, location, plan)
        for entry in entries_of(location, plan.files, plan.after):
            if entry.index > plan.last:
                break
            for command in commands.of([entry]):
                next_ms = command.time_ms or next_ms
            replica.replay(entry)
            reached = entry.index
    except DamagedLog as error:
        end = moment_at(error.head.earliest_ms - 1) if error.head.count else moment_at(next_ms)
        raise ReplayStopped(
            str(error), reached, max(end, plan.made - _MILLISECOND), is_damage=True
        ) from error
    except GraphError as error:
        reason = f"the next entry cannot be applied to {plan.backup}, because {error.message}"
        raise ReplayStopped(reason, reached, moment_at(next_ms - 1), is_damage=False) from error
    return replica


def has_changes(location: Location, files: Iterable[tuple[str, LogHead]], after: int) -> bool:
    """Whether the log files may hold changes after index ``after``. Housekeeping is ignored."""
    commands = CommandAssembler().of(entries_of(location, files, after))
    try:
        return not all(_is_housekeeping(log_commands.decode(one.payload)) for one in commands)
    except BackupRefused, CorruptionError:
        return True


def _is_housekeeping(command: log_commands.Command) -> bool:
    """Whether a command only serves the cluster's own bookkeeping, and changes no user's data."""
    if isinstance(command, log_commands.PastChanged):
        return command.change.reset is None
    return isinstance(
        command,
        log_commands.LogArchived
        | log_commands.DigestAsked
        | log_commands.DigestAgreed
        | log_commands.StandbyReported,
    )


def _stage_earlier_parts(replica: Replica, location: Location, plan: RestorePlan) -> None:
    """Stage the parts of write sets logged before the backup.

    A large transaction is logged as several parts, and then a commit. If the backup falls in
    between, the replay needs the earlier parts to apply that commit.
    """
    entries = entries_of(location, plan.files[:1], 0)
    for command in CommandAssembler().of(entry for entry in entries if entry.index <= plan.after):
        if log_commands.class_of(command.payload) is log_commands.StagedPart:
            part = log_commands.decode(command.payload)
            assert isinstance(part, log_commands.StagedPart)
            replica.staged.add(part, 0)


def entries_of(
    location: Location, files: Iterable[tuple[str, LogHead]], after: int
) -> Iterator[Entry]:
    """Yield the entries of log files after the index ``after``, each once."""
    last = after
    for name, head in files:
        try:
            _, entries = read_log_file(location.read(name))
        except CorruptionError as error:
            raise DamagedLog(f"{name} is damaged: {error.message}", head) from error
        for entry in entries:
            if entry.index > last:
                last = entry.index
                yield entry


def moment_at(time_ms: int) -> datetime:
    """Convert a time in the log to a moment."""
    return datetime.fromtimestamp(time_ms / 1000, UTC)


def milliseconds_of(moment: datetime) -> int:
    """Convert a moment to the log's time, in milliseconds since 1970."""
    return (moment - moment_at(0)) // _MILLISECOND


def moment_text(moment: datetime) -> str:
    """Format a time for ``--until``, with the millisecond precision of the log."""
    return f"{moment.astimezone(UTC):%Y-%m-%d %H:%M:%S.%f}"[:-3].removesuffix(".000") + " UTC"
