"""Point-in-time restore: loads a backup, and replays the archived log (``log_archive.py``).

A cluster's log files form *chains*, in which each file continues where the previous ones end. A
backup that a chain continues from can be rolled forward to any later moment in the chain.
``plan_restore`` finds the newest backup from before the moment, and ``replay`` applies the log to
it, as a server does at startup.

The log's timestamps come from the leaders' clocks, which differ slightly and may be adjusted, so
the timestamps may be out of order. The replay therefore stops at the index (the *cut*) that puts
the fewest commands on the wrong side of the requested time.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from itertools import takewhile
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from rayft.actors.database.state_machine import log_commands
from rayft.actors.database.state_machine.committed_entries import CommandAssembler
from rayft.actors.database.state_machine.replica import Replica
from rayft.actors.database.storage.log_file import LogHead, read_log_file
from rayft.actors.raft.messages import Entry
from rayft.actors.tools.backup.files import BackupRefused
from rayft.actors.tools.backup.locations import Location
from rayft.actors.tools.backup.replaying import ReplayedBackup
from rayft.actors.tools.backup.saved import SavedBackup
from rayft.actors.tools.backup.scratch import Scratch
from rayft.graph.errors import CorruptionError, GraphError

__all__ = [
    "Chain",
    "ReplayStopped",
    "RestorePlan",
    "chains_of",
    "cut_of",
    "has_changes",
    "moment_of",
    "moment_text",
    "plan_restore",
    "replay",
    "spans_text",
]

_MILLISECOND = timedelta(milliseconds=1)


class ReplayStopped(BackupRefused):
    """The log can be applied only up to ``index``, which gives the state of ``moment``."""

    def __init__(self, reason: str, index: int, moment: datetime, *, is_damage: bool) -> None:
        super().__init__(f"the archived log reaches only to {moment_text(moment)}: {reason}")
        self.index, self.moment, self.is_damage = index, moment, is_damage


class _DamagedLog(BackupRefused):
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
    except (ValueError, ZoneInfoNotFoundError, OSError):
        raise ValueError(
            f"{text!r} is not a date and time; write it like '2026-12-23 14:05', "
            "'2026-12-23 14:05:30 UTC', '2026-12-23T14:05:30+01:00' or '2026-12-23 14:05 "
            "Europe/Berlin'"
        ) from None
    return moment if moment.tzinfo else moment.astimezone()


@dataclass(slots=True)
class Chain:
    """A gapless sequence of log files, and the backups that they continue from."""

    cluster_id: str
    last: int
    files: list[tuple[str, LogHead]] = field(default_factory=list)
    # Maps each backup's name to its log index and creation time.
    backups: dict[str, tuple[int, datetime]] = field(default_factory=dict)

    @property
    def end(self) -> datetime:
        """The time up to which the chain holds all committed transactions."""
        return _moment(max(head.latest_ms for _, head in self.files))

    def plan(self, backup: str, moment: datetime | None = None) -> RestorePlan:
        """Plan a restore from one of the backups to a moment, or else to the chain's end."""
        index, made = self.backups[backup]
        files = [(name, head) for name, head in self.files if head.last > index]
        return RestorePlan(
            backup, index, made, tuple(_up_to(files, moment or self.end)), self.cluster_id
        )


def chains_of(heads: Iterable[tuple[str, LogHead]]) -> list[Chain]:
    """Group log files into gapless chains. ``heads`` holds (name, header) pairs in name order."""
    chains: list[Chain] = []
    for name, head in heads:
        chain = next((one for one in reversed(chains) if one.cluster_id == head.cluster_id), None)
        if chain is None or head.after > chain.last:
            chain = Chain(head.cluster_id, head.last)
            chains.append(chain)
        chain.files.append((name, head))
        chain.last = max(chain.last, head.last)
        # Ignore a backup from before the chain's start: a log file in between is missing.
        if head.backup and head.backup_index >= chain.files[0][1].after:
            chain.backups[head.backup] = head.backup_index, _moment(head.backup_ms)
    return chains


@dataclass(frozen=True, slots=True)
class RestorePlan:
    """A restore plan: load ``backup``, then apply ``files`` after the index ``after``."""

    backup: str
    after: int
    made: datetime
    files: tuple[tuple[str, LogHead], ...]
    cluster_id: str = ""  # the cluster id in the log files, which identifies the Raft group


def plan_restore(
    chains: Sequence[Chain], names: Sequence[str], moment: datetime
) -> list[RestorePlan]:
    """Plans that restore ``moment``, the shortest first. ``names`` are the existing backups.

    If there is no plan, raises ``BackupRefused`` with the moments that can be restored.
    """
    plans: list[RestorePlan] = []
    for chain in chains:
        if not chain.files or moment > chain.end:
            continue
        for backup, (_, made) in chain.backups.items():
            if backup in names and made <= moment:
                plans.append(chain.plan(backup, moment))
    if not plans:
        raise BackupRefused(
            f"the graph of {moment_text(moment)} cannot be restored from here. "
            f"{spans_text(chains, names)}"
        )
    return sorted(plans, key=lambda plan: plan.backup, reverse=True)


def _up_to(files: list[tuple[str, LogHead]], moment: datetime) -> list[tuple[str, LogHead]]:
    """Drop trailing log files that hold no commands, or only commands later than ``moment``."""
    while files and (not files[-1][1].count or _moment(files[-1][1].earliest_ms) > moment):
        files.pop()
    return files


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


def cut_of(commands: Iterable[tuple[int, int]], moment: datetime, after: int) -> int:
    """Return the last log index to replay in order to restore the state at ``moment``.

    ``commands`` holds the (index, time in ms) of each command after the index ``after``.
    """
    moment_ms = (moment - _moment(0)) // _MILLISECOND
    cut, score, best = after, 0, 0
    for index, time_ms in commands:
        if time_ms:
            score += 1 if time_ms <= moment_ms else -1
        if score >= best and time_ms <= moment_ms:
            cut, best = index, score
    return cut


def replay(
    location: Location,
    plan: RestorePlan,
    backup: SavedBackup,
    moment: datetime | None,
    scratch: Scratch,
    *,
    branches: bool = False,
) -> ReplayedBackup:
    """Apply the archived log to a backup, up to ``moment`` or else to the plan's end.

    Raises ``ReplayStopped``, or ``BackupRefused`` for the backup itself.
    """
    replica = ReplayedBackup(backup, scratch, branches=branches, cluster_id=plan.cluster_id)
    if replica.applied_index != plan.after:
        raise BackupRefused(
            f"{backup.name} is not the backup that the archived log names as its starting point"
        )
    commands, reached, next_ms = CommandAssembler(), plan.after, 0
    try:
        cut = None if moment is None else _cut(location, plan, moment)
        _stage_earlier_parts(replica, location, plan)
        for entry in _entries(location, plan.files, plan.after):
            if cut is not None and entry.index > cut:
                break
            next_ms = max([next_ms, *(command.time_ms for command in commands.of([entry]))])
            replica.replay(entry)
            reached = entry.index
    except _DamagedLog as error:
        end = _moment(error.head.earliest_ms - 1) if error.head.count else _moment(next_ms)
        raise ReplayStopped(
            str(error), reached, max(end, plan.made - _MILLISECOND), is_damage=True
        ) from error
    except GraphError as error:
        reason = f"the next entry cannot be applied to {plan.backup}, because {error.message}"
        raise ReplayStopped(reason, reached, _moment(next_ms - 1), is_damage=False) from error
    return replica


def has_changes(location: Location, files: Iterable[tuple[str, LogHead]], after: int) -> bool:
    """Whether the log files may hold changes after index ``after``. Housekeeping is ignored."""
    idle = (
        log_commands.LogArchived
        | log_commands.DigestAsked
        | log_commands.DigestAgreed
        | log_commands.StandbyReported
    )
    commands = CommandAssembler().of(_entries(location, files, after))
    try:
        return any(not isinstance(log_commands.decode(one.payload), idle) for one in commands)
    except (BackupRefused, CorruptionError):
        return True


def _stage_earlier_parts(replica: Replica, location: Location, plan: RestorePlan) -> None:
    """Stage the parts of write sets logged before the backup. Their commit may come after it."""
    entries = _entries(location, plan.files[:1], 0)
    for command in CommandAssembler().of(entry for entry in entries if entry.index <= plan.after):
        if log_commands.class_of(command.payload) is log_commands.StagedPart:
            part = log_commands.decode(command.payload)
            assert isinstance(part, log_commands.StagedPart)
            replica.staged.add(part, 0)


def _cut(location: Location, plan: RestorePlan, moment: datetime) -> int:
    """Find the last log index to replay for ``moment``, reading only the files that may matter."""
    files = plan.files
    early = list(takewhile(lambda file: _moment(file[1].latest_ms) <= moment, files))
    begin = max(len(early) - 1, 0)
    after = files[begin - 1][1].last if begin else plan.after
    commands = CommandAssembler().of(_entries(location, files[begin:], after))
    return cut_of(((command.index, command.time_ms) for command in commands), moment, after)


def _entries(
    location: Location, files: Iterable[tuple[str, LogHead]], after: int
) -> Iterator[Entry]:
    """Yield the entries of log files after the index ``after``, each once."""
    last = after
    for name, head in files:
        try:
            _, entries = read_log_file(location.read(name))
        except CorruptionError as error:
            raise _DamagedLog(f"{name} is damaged: {error.message}", head) from error
        for entry in entries:
            if entry.index > last:
                last = entry.index
                yield entry


def _moment(time_ms: int) -> datetime:
    return datetime.fromtimestamp(time_ms / 1000, UTC)


def moment_text(moment: datetime) -> str:
    """Format a time for ``--until``, with the millisecond precision of the log."""
    return f"{moment.astimezone(UTC):%Y-%m-%d %H:%M:%S.%f}"[:-3].removesuffix(".000") + " UTC"
