"""Finds the point in the archived log that ``--until`` names: a moment, a bookmark, or the end.

A restore always replays the log up to an index. A *bookmark* such as ``rayft:v1:620`` names that
index directly (``point_of_bookmark``). A *moment* such as ``2026-12-23 14:05`` is looked up in the
log's timestamps (``point_at_moment``). Those may be out of order if a clock was changed, so
``base/timeline.py`` decides which indexes a moment may mean.

A *chain* is a gapless sequence of one cluster's log files, and its *bases* are the backups that it
can be replayed on (``point_in_time.py``). A file's header says that it has the entries after the
index ``after`` up to ``last``, of which ``count`` are commands with a timestamp. A *reading* is a
log index with its time.
"""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial
from typing import NamedTuple

from rayft.actors.base.bookmarks import bookmark_of, index_of, place_of
from rayft.actors.base.timeline import SKEW_MS, Candidates, Reading, states_at
from rayft.actors.database.state_machine import log_commands
from rayft.actors.database.state_machine.committed_entries import CommandAssembler
from rayft.backup.file_names import made_at
from rayft.backup.files import BackupRefused
from rayft.backup.locations import Location
from rayft.backup.point_in_time import (
    Chain,
    DamagedLog,
    LogFile,
    LogPoint,
    entries_of,
    milliseconds_of,
    moment_at,
    moment_of,
    moment_text,
    spans_text,
)
from rayft.option_spelling import option

# While the log is archived, the leader adds an entry every 20 seconds (``LogArchived``).
_IDLE_MS_MAX = 600_000
_COMPACT_DATE = re.compile(r"20\d\d(0[1-9]|1[0-2])[0-3]\d")  # any other number is a bookmark
_BOOKMARK = re.compile(r"[\s,]*(rayft:v1:\d{1,18})\b[\s,]*", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class Until:
    """The parsed value of ``--until``: a moment, or a log index for each Raft group, or both.

    If it has neither, it stands for the end of the archived log.
    """

    moment: datetime | None = None
    indexes: Mapping[int, int] = field(default_factory=dict)  # the bookmarks, keyed by group

    @staticmethod
    def parse(text: str) -> Until:
        """Parse ``latest``, or a moment and a bookmark per group. Raises ``ValueError``."""
        if text.lower() == "latest":
            return Until()
        if text.strip().isdecimal() and not _COMPACT_DATE.fullmatch(text.strip()):
            text = bookmark_of(int(text))
        group_indexes = [place_of(index_of(one.lower()) or 0) for one in _BOOKMARK.findall(text)]
        if len(dict(group_indexes)) < len(group_indexes):
            raise ValueError(f"{text!r} has several bookmarks of one group; choose one of them")
        moment_words = _BOOKMARK.sub("", text)
        return Until(
            moment_of(moment_words) if moment_words or not group_indexes else None,
            dict(group_indexes),
        )


class _Match(NamedTuple):
    """A chain that has a moment, and the log indexes that the moment may mean in it."""

    chain: Chain
    candidates: Candidates


def point_at_moment(
    location: Location,
    chains: Sequence[Chain],
    names: Sequence[str],
    moment: datetime,
    group: int = 0,
    warn: Callable[[str], None] = lambda text: None,
) -> LogPoint:
    """The point at which the leader's clock showed ``moment``. ``names`` are the backups, in order.

    Raises ``BackupRefused`` if the log does not reach the moment, or if the moment is ambiguous.
    """
    # The chains that have the moment, each with the indexes that the moment may mean there.
    matches: list[_Match] = []
    for chain in (one for one in chains if one.backups.keys() & names):
        read = partial(readings_of, location, chain, names)
        if (candidates := states_at(milliseconds_of(moment), read, _IDLE_MS_MAX)).indexes:
            matches.append(_Match(chain, candidates))
    # Prefer the chains that certainly begin before the moment.
    matches = [one for one in matches if not one.candidates.may_precede_all] or matches
    if not matches:
        raise BackupRefused(
            f"the graph of {moment_text(moment)} cannot be restored from here. "
            f"{spans_text(chains, names)}"
        )
    # If several clusters have archived the moment, use the one with the newest backup before it.
    bases = [chain.bases(names, candidates.indexes[-1])[0] for chain, candidates in matches]
    newest_base = max(bases, key=names.index)
    cluster_id = matches[bases.index(newest_base)].chain.cluster_id
    own = [candidates for chain, candidates in matches if chain.cluster_id == cluster_id]
    indexes = sorted({index for candidates in own for index in candidates.indexes})
    if len(indexes) > 1 or own[0].is_ambiguous:
        states = " or ".join(bookmark_of(index, group) for index in indexes)
        raise BackupRefused(
            f"{moment_text(moment)} is ambiguous, because a leader's clock was changed. It may "
            f"mean the state {states}{', or precede the archive' * own[0].may_precede_all}. Give "
            f"{option('until')} one of these bookmarks instead; for several groups, give one of "
            "each, with commas between them"
        )
    for base, (chain, candidates) in zip(bases, matches, strict=True):
        if chain.cluster_id != cluster_id:
            warn(
                f"another cluster has archived {moment_text(moment)}, too. To restore its state, "
                f"name the file {base}, with "
                f"{option('until', bookmark_of(candidates.indexes[0], group))}"
            )
    return LogPoint(cluster_id, indexes[0], moment)


def point_of_bookmark(
    location: Location, chains: Sequence[Chain], names: Sequence[str], index: int, group: int = 0
) -> LogPoint:
    """Find a bookmark in the archived logs.

    Raises ``BackupRefused`` unless the log of exactly one cluster contains it.
    """
    chain_by_cluster = {one.cluster_id: one for one in chains if one.bases(names, index)}
    if len(chain_by_cluster) > 1:
        files = " or ".join(chain.bases(names, index)[0] for chain in chain_by_cluster.values())
        raise BackupRefused(
            f"the logs of several clusters have the bookmark {bookmark_of(index, group)}. Instead "
            f"of the folder, name the backup to begin with: {files}"
        )
    if not chain_by_cluster:
        spans = [
            f"from {bookmark_of(chain.backups[bases[-1]].log_index, group)} to "
            f"{bookmark_of(chain.last, group)}"
            for chain in chains
            if (bases := chain.bases(names, chain.last))
        ]
        raise BackupRefused(
            f"the state {bookmark_of(index, group)} cannot be restored from here. The archived log "
            f"reaches {', and '.join(spans) or 'no further than any backup'}"
        )
    (chain,) = chain_by_cluster.values()
    return point_at_index(location, chain, index)


def point_at_index(location: Location, chain: Chain, index: int) -> LogPoint:
    """The point of an index in a chain, with the time of the last command up to it."""
    files = [file for file in chain.files if file.head.count and file.head.after < index]
    if not files:
        return LogPoint(chain.cluster_id, index, min(made for _, made in chain.backups.values()))
    file = max(files, key=lambda one: one.head.after)
    times = [file.head.latest_ms]
    with suppress(DamagedLog):  # the replay reports that
        times += (
            one.time_ms for one in _readings_in_file(location, file, 0) if one.log_index <= index
        )
    return LogPoint(chain.cluster_id, index, moment_at(times[-1]))


def readings_of(
    location: Location, chain: Chain, names: Sequence[str], times_ms: Sequence[int] | None = None
) -> Iterator[Reading]:
    """Yield the times of a chain from its oldest backup on, as ``timeline.Read`` describes.

    Without ``times_ms``, all files are read. Raises ``BackupRefused`` if a damaged file has one of
    the times.
    """
    oldest_backup = min(chain.backups.keys() & names, key=chain.backups.__getitem__)
    reached, made = chain.backups[oldest_backup]
    files = _files_with_new_commands(chain, reached)
    begin_ms = _backup_time_ms(oldest_backup, made, files)
    yield Reading(reached, begin_ms)
    to_read = _files_to_read(files, reached, begin_ms, times_ms or ())
    for file in files:
        head = file.head
        # Unless the file is read, its header gives its first and its last reading.
        readings = [Reading(head.after + 1, head.earliest_ms)] if head.after >= reached else []
        readings.append(Reading(head.last, head.latest_ms))
        try:
            if times_ms is None or file.name in to_read:
                readings = list(_readings_in_file(location, file, reached))
        except DamagedLog as error:
            if any(head.earliest_ms <= time_ms <= head.latest_ms for time_ms in times_ms or ()):
                end = moment_text(moment_at(head.earliest_ms - 1))
                raise BackupRefused(f"the archived log reaches only to {end}: {error}") from error
        yield from readings
        reached = head.last


def _files_with_new_commands(chain: Chain, after: int) -> list[LogFile]:
    """The files with commands that reach beyond the index ``after`` and all earlier such files."""
    files = []
    for file in chain.files:
        if file.head.count and file.head.last > after:
            files.append(file)
            after = file.head.last
    return files


def _files_to_read(
    files: Sequence[LogFile], after: int, begin_ms: int, times_ms: Sequence[int]
) -> set[str]:
    """Return the log files whose entries must be read, because their headers do not suffice.

    These files contain one of the times or the next entry after it, or are next to a point at which
    the clock was set back.
    """
    to_read = {file.name for file in files[:1]}
    previous_name = ""
    previous_ms = begin_ms
    for name, head in files:
        first_ms = min(previous_ms, head.earliest_ms)
        if any(first_ms <= time_ms <= head.latest_ms for time_ms in times_ms):
            to_read.add(name)
        # An earlier time means that the clock was set back, unless the two files overlap, as those
        # of two archivers do.
        if head.after >= after and head.earliest_ms < previous_ms - SKEW_MS:
            to_read |= {previous_name, name}
        after = head.last
        previous_name = name
        previous_ms = head.latest_ms
    return to_read


def _backup_time_ms(name: str, made: datetime, later: Sequence[LogFile]) -> int:
    """When a backup was made. If the server's and the tool's clock differ, the log decides."""
    by_server = milliseconds_of(made)
    by_tool = milliseconds_of(made_at(name))
    if not later or abs(by_server - by_tool) <= _IDLE_MS_MAX:
        return by_server
    return min(by_server, by_tool, key=lambda time_ms: abs(time_ms - later[0].head.earliest_ms))


def _readings_in_file(location: Location, file: LogFile, after: int) -> Iterator[Reading]:
    """Yield a reading for each command of a log file after the index ``after``."""
    time_ms = file.head.earliest_ms
    for command in CommandAssembler().of(entries_of(location, [file], 0)):
        time_ms = command.time_ms or time_ms
        if command.index > after:
            yield Reading(command.index, time_ms, log_commands.clock_step_of(command.payload))
