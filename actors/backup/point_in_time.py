"""Restoring databases to a moment: a backup, and the archived log behind it (``log_archive.py``).

The log files of a cluster are *chains*: each file goes on where those before it end. A backup that
a chain leads on from can be brought to any later moment of it. ``plan_restore`` finds the newest
one from before the moment, and ``replay`` applies the log as a server does that starts.

The times in the log are those of the leaders' clocks, which differ a little, and may be set. So the
log is cut where it fits best: most commands before the cut are from before the moment, and most
behind it are not.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from itertools import takewhile
from typing import BinaryIO
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from msgspec import structs

from rayft.actors import formats
from rayft.actors.backup.catalog import log_heads
from rayft.actors.backup.files import BackupRefused
from rayft.actors.backup.locations import Location
from rayft.actors.backup.saved import SavedBackup
from rayft.actors.backup.scratch import Scratch
from rayft.actors.databases.directory import FIRST, DatabaseRecord, Directory
from rayft.actors.raft.messages import Entry
from rayft.actors.state_machine import log_commands
from rayft.actors.state_machine.committed_entries import CommandAssembler
from rayft.actors.state_machine.replica import Replica
from rayft.actors.storage.backup_file import (
    BackupHead,
    DatabasesHead,
    LogPlace,
    write_databases,
    write_graph,
)
from rayft.actors.storage.log_file import LogHead, read_log_file
from rayft.graph.errors import CorruptionError, GraphError
from rayft.graph.storage.store import Root

__all__ = [
    "Chain",
    "Plan",
    "chains_of",
    "cut_of",
    "moment_of",
    "plan_restore",
    "read_chains",
    "replay",
    "spans_text",
    "write_replayed",
]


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
    """Log files without a gap between them, and the backups that they lead on from."""

    cluster_id: str
    last: int
    files: list[tuple[str, LogHead]] = field(default_factory=list)
    # By name: as of which log index, and when they were made.
    backups: dict[str, tuple[int, datetime]] = field(default_factory=dict)

    @property
    def end(self) -> datetime:
        """The time up to which the chain holds all committed transactions."""
        return _moment(max(head.latest_ms for _, head in self.files))


def chains_of(heads: Iterable[tuple[str, LogHead]]) -> list[Chain]:
    """Group the heads of all log files, in the order of their names, into chains."""
    chains: list[Chain] = []
    for name, head in heads:
        chain = next((one for one in reversed(chains) if one.cluster_id == head.cluster_id), None)
        if chain is None or head.after > chain.last:
            chain = Chain(head.cluster_id, head.last)
            chains.append(chain)
        chain.files.append((name, head))
        chain.last = max(chain.last, head.last)
        if head.backup:
            chain.backups[head.backup] = head.backup_index, _moment(head.backup_ms)
    return chains


def read_chains(location: Location) -> list[Chain]:
    """The chains in a location. Raises ``BackupRefused``."""
    heads = log_heads(location)
    if heads.unreadable:
        raise BackupRefused(min(heads.unreadable.values()))
    return chains_of(heads.readable.items())


@dataclass(frozen=True, slots=True)
class Plan:
    """A way to a moment: load ``backup``, then apply ``files`` after the index ``after``."""

    backup: str
    after: int
    files: tuple[tuple[str, LogHead], ...]


def plan_restore(chains: Sequence[Chain], names: Sequence[str], moment: datetime) -> list[Plan]:
    """Ways to the graph of ``moment``, the shortest first. ``names``: the backups that are there.

    Raises ``BackupRefused``: there is none, and which moments can be restored.
    """
    plans: list[Plan] = []
    for chain in chains:
        if not chain.files or moment > chain.end:
            continue
        for backup, (index, made) in chain.backups.items():
            if backup in names and made <= moment:
                files = [(name, head) for name, head in chain.files if head.last > index]
                plans.append(Plan(backup, index, tuple(_up_to(files, moment))))
    if not plans:
        raise BackupRefused(
            f"the graph of {_text(moment)} cannot be restored from here. "
            f"{spans_text(chains, names)}"
        )
    return sorted(plans, key=lambda plan: plan.backup, reverse=True)


def _up_to(files: list[tuple[str, LogHead]], moment: datetime) -> list[tuple[str, LogHead]]:
    """Drop the last log files if they hold only what came after ``moment``."""
    while files and (not files[-1][1].count or _moment(files[-1][1].earliest_ms) > moment):
        files.pop()
    return files


def spans_text(chains: Sequence[Chain], names: Sequence[str]) -> str:
    """Which moments can be restored, as a sentence."""
    spans = []
    for chain in chains:
        made = [moment for name, (_, moment) in chain.backups.items() if name in names]
        if made and min(made) <= chain.end:
            spans.append(f"from {_text(min(made))} to {_text(chain.end)}")
    if not spans:
        return "There is no archived log behind a backup, so only the backups can be restored"
    return f"Every moment can be restored {', and '.join(spans)}"


def cut_of(commands: Iterable[tuple[int, int]], moment: datetime, after: int) -> int:
    """The log index after which to cut for ``moment``, given the commands' (index, time)."""
    moment_ms = moment.timestamp() * 1000
    cut, score, best = after, 0, 0
    for index, time_ms in commands:
        if time_ms:
            score += 1 if time_ms <= moment_ms else -1
        if score >= best and time_ms <= moment_ms:
            cut, best = index, score
    return cut


def replay(
    location: Location, plan: Plan, backup: SavedBackup, moment: datetime, scratch: Scratch
) -> Replica:
    """Apply the archived log to a backup's graphs up to ``moment``. Raises ``BackupRefused``."""
    contents, roots = backup.contents, backup.load(scratch)
    cut = _cut(location, plan, moment)
    replica = Replica()
    replica.has_branches = False
    directory = contents.directory
    if isinstance(contents.head, DatabasesHead):
        replica.format = formats.DATABASES
    else:
        root = roots[FIRST.number]
        directory = Directory(
            [structs.replace(FIRST, uuid=root.database, capture=root.changes.mode)]
        )
    replica.databases.restore(directory, roots)
    scratch.graphs = {}
    replica.applied_index = plan.after
    replica.begin_pasts()  # a reset in the log names an earlier state
    try:
        _stage_earlier_parts(replica, location, plan)
        for entry in _entries(location, plan.files, plan.after):
            if entry.index > cut:
                break
            replica.apply(entry)
            if scratch.is_due(len(entry.data)):
                heads = {one.record.number: one.head for one in replica.databases.open}
                kept = replica.pasts.shelf.changes.items()
                scratch.store(heads | {n: root for n, root in kept if isinstance(root, Root)})
    except GraphError as error:
        raise BackupRefused(f"the archived log cannot be applied: {error.message}") from error
    return replica


def _stage_earlier_parts(replica: Replica, location: Location, plan: Plan) -> None:
    """Stage the parts from before the backup, whose transaction may come after it."""
    entries = _entries(location, plan.files[:1], 0)
    for command in CommandAssembler().of(entry for entry in entries if entry.index <= plan.after):
        if log_commands.is_staged_part(command.payload):
            part = log_commands.decode(command.payload)
            assert isinstance(part, log_commands.StagedPart)
            replica.staged.add(part, 0)


def write_replayed(file: BinaryIO, replica: Replica, made: BackupHead, moment: datetime) -> None:
    """Write replayed databases as a backup file. ``made`` is the backup that they began with."""
    databases = replica.databases
    place = LogPlace(replica.applied_index, replica.applied_term or made.term, made.cluster_id)
    created = moment.astimezone(UTC).replace(tzinfo=None).isoformat()

    def graph_of(record: DatabaseRecord) -> Root:
        return databases.named(record.name).view()

    if replica.format < formats.DATABASES and len(databases.directory) == 1:
        file.writelines(write_graph(databases.default.view(), place, created))
    else:
        file.writelines(write_databases(databases.directory, graph_of, place, created))


def _cut(location: Location, plan: Plan, moment: datetime) -> int:
    """Find the index after which to cut the log, reading only the files that may matter."""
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
    for name, _ in files:
        try:
            _, entries = read_log_file(location.read(name))
        except CorruptionError as error:
            raise BackupRefused(f"{name} is damaged: {error.message}") from error
        for entry in entries:
            if entry.index > last:
                last = entry.index
                yield entry


def _moment(time_ms: int) -> datetime:
    return datetime.fromtimestamp(time_ms / 1000, UTC)


def _text(moment: datetime) -> str:
    return f"{moment.astimezone(UTC):%Y-%m-%d %H:%M:%S} UTC"
