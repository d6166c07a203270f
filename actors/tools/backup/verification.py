"""Finds out which moments can be restored from a folder, by replaying its log as a restore does.

The replay begins at the oldest backup of each chain of log files. If it cannot continue, it
restarts from the next backup. A restore tries every backup from before the requested moment, so it
succeeds for each moment that this replay has reached.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import datetime

from rayft.actors.tools.backup.files import BackupRefused
from rayft.actors.tools.backup.locations import Location
from rayft.actors.tools.backup.point_in_time import Chain, ReplayStopped, moment_text, replay
from rayft.actors.tools.backup.saved import opened_saved
from rayft.actors.tools.backup.scratch import Scratch

__all__ = ["Restorable", "restorable_moments"]


@dataclass(slots=True)
class Restorable:
    """The time ranges that a point-in-time restore can reach, and the reasons for the gaps."""

    spans: list[tuple[datetime, datetime]] = field(default_factory=list)
    gaps: list[str] = field(default_factory=list)  # the gaps that are not caused by a damaged file
    damage: list[str] = field(default_factory=list)

    def __str__(self) -> str:
        spans = [f"from {moment_text(begin)} to {moment_text(end)}" for begin, end in self.spans]
        if not spans:
            return "No archived log follows a backup, so only the backups can be restored"
        return f"Every moment can be restored {', and '.join(spans)}"


def restorable_moments(
    location: Location, chains: Sequence[Chain], names: Sequence[str]
) -> Restorable:
    """Find the restorable time ranges, by replaying the archived log on the backups ``names``."""
    found = Restorable()
    for chain in chains:
        reached = -1
        for name, (index, made) in chain.backups.items():
            if name not in names or index <= reached or made > chain.end:
                continue
            try:
                with opened_saved(location, name) as saved, Scratch(for_writes=True) as scratch:
                    replay(location, chain.plan(name), saved, None, scratch, branches=True)
                reached, end = chain.last, chain.end
            except ReplayStopped as stopped:
                reached, end = stopped.index, stopped.moment
                (found.damage if stopped.is_damage else found.gaps).append(str(stopped))
            except BackupRefused as error:
                found.damage.append(str(error))
                continue
            found.spans += [(made, end)] if made <= end else []
    return found
