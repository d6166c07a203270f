"""Archives the log of each Raft group other than the first, in a subfolder ``group_N``.

A cluster may spread its databases over several Raft groups, each with its own log. The first group
has the number 0, and the others are *additional groups*. ``rayft backup --every`` runs one
``ClusterArchiver``, which fills a folder like this::

    rayft-20261224T060000Z.backup                          all groups
    rayft-20261224T060000Z-0000000000000042.log            the log of group 0
    group_1/rayft-20261224T060000Z-0000000000000017.log    the log of group 1

All logs continue from the same backups, whose manifests have an index for each group.
``with_log_of`` lets code that knows only one log read or write that of any group.
"""

import posixpath
import threading
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import replace
from typing import Any, cast

from rayft.actors.database.databases.catalog import FIRST_GROUP
from rayft.actors.database.storage.backup_file import BackupHead
from rayft.backup.file_names import log_names
from rayft.backup.files import BackupRefused, damage_refused
from rayft.backup.listing import outline_of
from rayft.backup.locations import Location
from rayft.backup.log_archive import AskLog, LogArchiver, ReportedJob


def with_log_of(location: Location, group: int) -> Location:
    """A view of a location with all its backups, and only one group's log files."""
    return cast("Location", _WithGroupLog(location, group)) if group else location


def of_group(group: int, text: str) -> str:
    """Prefix a message with the group's number, except for the first group."""
    return f"group {group}: {text.replace(f'Group {group}: ', '')}" if group else text


class _WithGroupLog:
    """A view of a backup folder in which the log files are those of one additional group."""

    def __init__(self, location: Location, group: int) -> None:
        self._location = location
        self._folder = f"group_{group}"

    def __getattr__(self, name: str) -> Any:
        return getattr(self._location, name)

    def _path(self, name: str) -> str:
        """The path of a file: log files are in the group's subfolder, and backups are not."""
        return posixpath.join(self._folder, name) if log_names([name]) else name

    def log_names(self) -> list[str]:
        return log_names(map(posixpath.basename, self._location.sizes(self._folder)))

    def write(self, name: str, data: bytes) -> None:
        self._location.write(self._path(name), data)

    def read(self, name: str, size: int | None = None, offset: int = 0) -> bytes:
        return self._location.read(self._path(name), size, offset)

    def remove(self, name: str) -> None:
        self._location.remove(self._path(name))


class ClusterArchiver(LogArchiver):
    """Archives the first Raft group's log, and runs an archiver for each other group.

    Each archiver has its own thread, so a group without a leader does not delay the others.

    Args:
        source_of: takes a group number, and returns a function that fetches that group's log.
        additional_groups: returns the numbers of the other groups, or raises ``BackupRefused``.
        job_of: takes a group number, and returns the job of that group's archiver.
    """

    def __init__(
        self,
        location: Location,
        source_of: Callable[[int], AskLog],
        additional_groups: Callable[[], Iterable[int]],
        *,
        report: Callable[[str], None],
        with_passwords: bool = False,
        job_of: Callable[[int], ReportedJob | None] = lambda group: None,
    ) -> None:
        ask = source_of(FIRST_GROUP)
        job = job_of(FIRST_GROUP)
        super().__init__(location, ask, report=report, with_passwords=with_passwords, job=job)
        self._job_of = job_of
        self._source_of = source_of
        self._additional_groups = additional_groups
        # The other groups' archivers. The dict is replaced, and never changed in place.
        self._additional: dict[int, LogArchiver] = {}
        self._additional_lock = threading.Lock()
        self._is_started = False

    def archived_in(self, group: int) -> int:
        """The last index of a group's log that is archived."""
        archiver = self._additional.get(group) if group else self
        return archiver.archived if archiver else 0

    @property
    def archived_until(self) -> float:
        """The time up to which the logs of all groups are archived, in seconds since 1970."""
        return min([super().archived_until, *(a.archived_until for a in self._additional.values())])

    def start(self) -> None:
        self._is_started = True
        for archiver in self._additional.values():
            archiver.start()
        super().start()

    def stop(self) -> None:
        for archiver in self._additional.values():
            archiver.stop()
        super().stop()

    def turn(self) -> None:
        """Archive the first group's new entries, and keep one archiver for each other group."""
        super().turn()
        with self._additional_lock:
            with suppress(BackupRefused):  # the archivers report an unreachable cluster
                previous = self._additional
                groups = list(self._additional_groups())
                self._additional = {
                    group: previous.get(group) or self._add_archiver(group) for group in groups
                }
                for group in previous.keys() - groups:
                    previous[group].abandon()
            self.wants_backup |= any(one.wants_backup for one in self._additional.values())

    def _add_archiver(self, group: int) -> LogArchiver:
        """Create the archiver of a new group, and let it archive once."""
        # This log is archived without password hashes, because a restore takes its users from the
        # first group.
        archiver = LogArchiver(
            with_log_of(self._location, group),
            self._source_of(group),
            report=lambda text: self._report(of_group(group, text)),
            job=self._job_of(group),
        )
        archiver.turn()
        if self._is_started:
            archiver.start()
        return archiver

    def before_backup(self) -> None:
        super().before_backup()
        for archiver in self._additional.values():
            if archiver.is_failing:
                archiver.skip_backup()
            else:
                archiver.before_backup()

    def backup_made(self, name: str, made: BackupHead) -> str:
        """Link each group's log to the new backup ``name``. Returns the first group's result."""
        with self._additional_lock, damage_refused(name):
            states = outline_of(self._location, name).groups if self._additional else ()
            indexes = {state.number: state.index for state in states}
            for group, archiver in self._additional.items():
                if group in indexes and not archiver.is_failing:
                    archiver.backup_made(name, replace(made, index=indexes[group]))
                else:
                    archiver.backup_missed()
            return super().backup_made(name, made)
