"""Describes a host's Raft logs for its report (``report.py``).

It describes the log of a running server, and reads the logs of stopped servers from disk. ``rayft
status`` and ``rayft recover`` compare these descriptions to find the newest data.
"""

import os
import zlib
from collections.abc import Collection, Iterator
from contextlib import closing, suppress
from functools import lru_cache
from pathlib import Path

from msgspec import ValidationError, convert, structs, to_builtins

from rayft.actors.base.addresses import ServerLocation, parse_address
from rayft.actors.base.errors import RayftError
from rayft.actors.base.group_places import group_directory
from rayft.actors.base.open_directory import OpenDirectory
from rayft.actors.database.hosts.directories import retired_state
from rayft.actors.database.hosts.hint_files import read_hints, write_hints
from rayft.actors.database.hosts.report import (
    FIRST_COMMAND_OFFSET_MAX,
    ConfiguredMember,
    LogReport,
    TermRun,
)
from rayft.actors.database.hosts.start_decision import Directory, Host, current_directory
from rayft.actors.database.hosts.states import State
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.raft.log import RaftLog
from rayft.actors.raft.membership import Membership
from rayft.actors.raft.messages import EntryKind
from rayft.actors.raft.ready import Restored, SnapshotMark
from rayft.graph.errors import CorruptionError

# The maximum number of terms in a report. A log that diverged before them is compared by its last
# terms only.
RUNS_MAX = 64
_CHECKSUM_BYTES_MAX = 65_536
_CACHED_LOGS_MAX = 256
_ORIGIN_FILE = "recovered-from.json"


def with_log(report: LogReport, raft_log: RaftLog) -> LogReport:
    """Add a log's end, terms and configuration to a report."""
    membership = raft_log.membership
    return structs.replace(
        report,
        last_index=raft_log.last_index,
        commit_index=raft_log.commit_index,
        runs=_term_runs(raft_log),
        members=configured_members(membership) or report.members,
        last_used_id=membership.last_used_id,
    )


def configured_members(membership: Membership) -> tuple[ConfiguredMember, ...]:
    return tuple(
        ConfiguredMember(
            one.server_id,
            ServerLocation.of(one.address).address,
            "witness" if one.witness else one.role.name.lower(),
        )
        for one in membership.members
    )


def _term_runs(raft_log: RaftLog) -> tuple[TermRun, ...]:
    """The newest runs of entries with equal terms, in the order of the log.

    The server loop may change the log meanwhile, so this uses only reads that cannot fail.
    """
    (base_index, base_term), *later = raft_log.term_starts()[-RUNS_MAX:] or [(0, 0)]
    runs = (TermRun(index, term, _checksum(raft_log, index, term)) for index, term in later)
    return TermRun(base_index, base_term), *runs


def _checksum(raft_log: RaftLog, first_index: int, term: int) -> int:
    """The checksum of a term's first command, by which forks show; 0 if none is found."""
    for index in range(first_index, first_index + FIRST_COMMAND_OFFSET_MAX):
        entry = raft_log.find_entry(index)
        if entry is None or entry.term != term:
            break
        if entry.kind in (EntryKind.COMMAND, EntryKind.FRAGMENT):
            return zlib.crc32(entry.data[:_CHECKSUM_BYTES_MAX]) or 1
    return 0


def stored_logs(
    directory: Directory, state: State, reason: str = "", skipped_groups: Collection[int] = ()
) -> list[LogReport]:
    """Report a server's directory in each of its groups. This takes no lock, and changes no file.

    Each log gets ``state`` and ``reason``, unless the directory itself has a record of a refusal.
    """
    reports = []
    for group in sorted({0, *directory.groups}.difference(skipped_groups)):
        path = group_directory(Path(directory.path).absolute(), group)
        report = read_log(path, directory.server_id, group)
        # If the first group's log names no members, use those that the host has noted.
        if not (report.members or group):
            hinted = sorted(directory.members.items())
            report = structs.replace(report, members=tuple(ConfiguredMember(*m) for m in hinted))
        # Any other state comes from the directory itself, and stays.
        if report.state is State.STOPPED:
            if refusal := directory.refusals.get(group, ""):
                report = structs.replace(report, state=State.OUTDATED, reason=refusal)
            elif group and state is State.FORKED:  # that is known only of the first group's log
                report = structs.replace(report, state=State.OUTDATED, reason=reason)
            else:
                report = structs.replace(report, state=state, reason=reason)
        reports.append(report)
    return reports


def unused_logs(host: Host, current: Directory | None) -> list[LogReport]:
    """Report the directories that a host has besides its ``current`` one."""
    others = (one for one in host.directories if one is not current and one.has_data)
    return [
        log for one in others for log in stored_logs(one, _state_beside(one, current, host.address))
    ]


def host_logs(host: Host, state: State, reason: str) -> tuple[LogReport, ...]:
    """Report all directories of a host that runs no server, and is in ``state``."""
    current = current_directory(host)
    current_logs = stored_logs(current, state, reason) if current else []
    return *current_logs, *unused_logs(host, current)


def _state_beside(directory: Directory, current: Directory | None, address: str) -> State:
    """The state of a directory that the host at ``address`` has, but does not use."""
    if directory.address == address:
        return State.OUTDATED if current and current.has_data else State.MISPLACED
    hosts = {parse_address(one)[0] for one in (directory.address, address) if one}
    return State.STOPPED if len(hosts) <= 1 else State.MISPLACED


def read_log(path: Path, server_id: int, group: int) -> LogReport:
    """Report one data directory as stopped, or else as retired or damaged."""
    report = LogReport(server_id, group, str(path), State.STOPPED)
    try:
        identity = DataDirectory.inspect(path, server_id)
        if identity is None:
            return report
        report = structs.replace(
            report,
            cluster_id=identity.cluster_id,
            recovered_from=identity.recovered_from,
            origin=stored_origin(path),
        )
        report = _with_stored_log(report, tuple(_file_signatures(path)))
    except (RayftError, CorruptionError, OSError, ValueError) as error:
        return structs.replace(report, state=State.DAMAGED, reason=str(error), is_recoverable=False)
    if retired := retired_state(path, server_id):
        return structs.replace(report, state=retired)
    return structs.replace(report, state=State.OUTDATED) if identity.removed else report


def remember_origin(path: Path, origin: LogReport) -> None:
    """Record in a recovered directory where its old log has ended, unless the disk is full."""
    to_store = structs.replace(origin, origin=None, members=(), reason="")
    write_hints(path / _ORIGIN_FILE, to_builtins(to_store))


def stored_origin(path: Path) -> LogReport | None:
    """The log that ``remember_origin`` has recorded; None if there is no readable record."""
    with suppress(ValidationError):
        return convert(read_hints(path / _ORIGIN_FILE), LogReport)
    return None


def _file_signatures(path: Path) -> Iterator[tuple[str, int, int]]:
    """Yield values that change whenever one of a log's files does.

    A file of a log only grows, or is replaced by another.
    """
    for folder in (path / "raft", path / "snapshots"):
        with suppress(FileNotFoundError), os.scandir(folder) as files:
            for file in files:
                if file.name.endswith((".wal", ".snapshot")):
                    status = file.stat()
                    yield file.name, status.st_ino, status.st_size


@lru_cache(maxsize=_CACHED_LOGS_MAX)
def _with_stored_log(report: LogReport, _signatures: object) -> LogReport:
    """Read a whole log, which is repeated only if its files have changed.

    ``_signatures`` is not read. It is only a part of the cache's key.
    """
    # These load the engine, which a host needs only when somebody asks for its logs.
    from rayft.actors.database.state_machine.without_graph.quarantine import is_open_case
    from rayft.actors.database.storage.overlay_disk import OverlayDisk
    from rayft.actors.database.storage.snapshots import SnapshotStore
    from rayft.actors.database.storage.wal import WriteAheadLog

    with closing(OpenDirectory(Path(report.path))) as root:
        disk = OverlayDisk(root)
        report = structs.replace(report, is_recoverable=not is_open_case(disk))
        stored = WriteAheadLog(disk).read()
        snapshots = SnapshotStore(disk)
        mark = SnapshotMark(0, 0)
        membership = None
        if name := snapshots.newest():
            meta = snapshots.meta(name)
            mark = SnapshotMark(meta.index, meta.term)
            membership = meta.decoded_membership()
    salvaged = stored.salvage(mark)
    restored = Restored.from_disk(
        salvaged.hard_state, mark, salvaged.entries, membership, salvaged.committed
    )
    return with_log(report, RaftLog(restored))
