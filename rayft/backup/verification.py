"""Finds out which moments can be restored from a folder, by replaying its log as a restore does.

The replay begins at the oldest backup of each chain of log files. If it cannot continue, it
restarts from the next backup. A restore tries every backup from before the requested moment, so it
succeeds for each moment that this replay has reached.

``rayft backup --verify`` calls ``restorable_moments``. A *chain* is a gapless sequence of log
files. If a leader's clock was changed within a chain, moments may be ambiguous there. Its range is
then reported in *bookmarks*, which name log indexes.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import datetime

from rayft.actors.base.bookmarks import bookmark_of
from rayft.actors.base.timeline import steps_in
from rayft.backup.files import BackupRefused
from rayft.backup.locations import Location
from rayft.backup.log_points import readings_of
from rayft.backup.point_in_time import Chain, ReplayStopped, moment_at, moment_text, replay
from rayft.backup.saved import opened_saved
from rayft.backup.scratch import Scratch


@dataclass(slots=True)
class Restorable:
    """The time ranges that a point-in-time restore can reach, and the reasons for the gaps."""

    spans: list[tuple[datetime, datetime]] = field(default_factory=list)
    gaps: list[str] = field(default_factory=list)  # the gaps that are not caused by a damaged file
    damage: list[str] = field(default_factory=list)
    # What can be restored from the chains in which a clock was changed. They have no ``spans``.
    by_bookmark: list[str] = field(default_factory=list)

    def __str__(self) -> str:
        spans = [f"from {moment_text(begin)} to {moment_text(end)}" for begin, end in self.spans]
        lines = [f"Every moment can be restored {', and '.join(spans)}"] if spans else []
        nothing = "No archived log follows a backup, so only the backups can be restored"
        return "\n".join([*lines, *self.by_bookmark]) or nothing


def restorable_moments(
    location: Location, chains: Sequence[Chain], names: Sequence[str], group: int = 0
) -> Restorable:
    """Find the restorable time ranges, by replaying the archived log on the backups ``names``."""
    restorable = Restorable()
    for chain in (one for one in chains if one.backups.keys() & names):
        reached = -1  # the last log index that a replay in this chain has reached
        clock_changes = steps_in(readings_of(location, chain, names))
        for name, (index, made) in chain.backups.items():
            # Skip the backups that are deleted, that a replay has passed, or that no log follows.
            if name not in names or index <= reached or (made > chain.end and not clock_changes):
                continue
            try:
                with opened_saved(location, name) as saved, Scratch(for_writes=True) as scratch:
                    replay(location, chain.plan(name, chain.last), saved, scratch, branches=True)
                reached = chain.last
                end = chain.end
            except ReplayStopped as stopped:
                reached = stopped.index
                end = stopped.moment
                problems = restorable.damage if stopped.is_damage else restorable.gaps
                problems.append(str(stopped))
            except BackupRefused as error:
                restorable.damage.append(str(error))
                continue
            if clock_changes:
                first = bookmark_of(index, group)
                last = bookmark_of(max(reached, index), group)
                restorable.by_bookmark.append(
                    f"Every bookmark can be restored from {first} to {last}"
                )
            elif made <= end:
                restorable.spans.append((made, end))
        restorable.by_bookmark += (
            f"At {bookmark_of(index, group)}, the clock went from "
            f"{moment_text(moment_at(time_ms - step_ms))} to {moment_text(moment_at(time_ms))}. "
            "A restore refuses the moments that this makes ambiguous"
            for index, time_ms, step_ms in clock_changes
        )
    return restorable
