"""``memgraph_ha backup PLACE --every 6h --keep 14``: backups again and again, and which are kept.

The schedule follows the names of the backups that are there. So a command that is started anew goes
on where the last one was, and one that starts again and again does not push the old ones out. Old
backups are deleted only after a new one was checked.
"""

from __future__ import annotations

import re
import time
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from typing import Any

import click
from prometheus_client import CollectorRegistry, Counter, Gauge, start_http_server

from rayft.actors.addresses import parse_address
from rayft.actors.backup.files import BackupRefused
from rayft.actors.backup.locations import BackupPlace, made_at, name_at
from rayft.actors.backup.log_archive import LogArchiver
from rayft.actors.storage.backup_file import BackupHead

__all__ = ["BackupMetrics", "Duration", "Schedule"]

_UNITS = {"m": "minutes", "h": "hours", "d": "days", "w": "weeks"}
_DURATION = re.compile(r"([1-9]\d{0,4})([mhdw])")
# After a failure, if the next backup is not due before.
RETRY = timedelta(minutes=5)

# Makes a backup of that name in the place.
Make = Callable[[str], BackupHead]


class Duration(click.ParamType[timedelta]):
    """30m, 6h, 1d, 2w."""

    name = "duration"

    def convert(self, value: Any, param: Any, ctx: Any) -> timedelta:
        if isinstance(value, timedelta):
            return value
        match = _DURATION.fullmatch(str(value))
        if match is None:
            self.fail(f"{value!r} is no duration; write it like 30m, 6h, 1d or 2w", param, ctx)
        return timedelta(**{_UNITS[match[2]]: int(match[1])})


class BackupMetrics:
    """For Prometheus, at ``http://address/metrics``."""

    def __init__(self, address: str | None = None) -> None:
        self._registry = registry = CollectorRegistry()
        self._succeeded = Gauge(
            "rayft_backup_last_success_timestamp_seconds",
            "When the newest backup was begun",
            registry=registry,
        )
        self._failures = Counter(
            "rayft_backup_failures", "Backups that failed since the start", registry=registry
        )
        if address is not None:
            host, port = parse_address(address)
            try:
                start_http_server(port, host, registry)
            except OSError as error:
                raise BackupRefused(
                    f"--metrics_address: {address} cannot be used: {error.strerror or error}"
                ) from None

    def follow(self, archiver: LogArchiver) -> None:
        """Tell how far the log is archived, too."""
        gauge = Gauge(
            "rayft_backup_log_timestamp_seconds",
            "Up to when the log of transactions is archived",
            registry=self._registry,
        )
        gauge.set_function(lambda: archiver.archived_until)

    def newest(self, name: str) -> None:
        """There is this backup."""
        self._succeeded.set(made_at(name).timestamp())

    def failed(self) -> None:
        """One could not be made."""
        self._failures.inc()


class Schedule:
    """See the module. ``keep``: how many backups; 0: all. ``report`` is told what goes wrong.

    ``archiver`` keeps the log beside the backups. It is told of each one, and may want one at once.
    """

    def __init__(
        self,
        place: BackupPlace,
        make: Make,
        keep: int,
        *,
        report: Callable[[str], None],
        metrics: BackupMetrics | None = None,
        archiver: LogArchiver | None = None,
        now: Callable[[], datetime] = lambda: datetime.now(UTC),
        sleep: Callable[[float], None] = time.sleep,
    ) -> None:
        self._place = place
        self._make = make
        self._keep = keep
        self._report = report
        self._metrics = metrics or BackupMetrics()
        self._archiver = archiver
        self._now = now
        self._sleep = sleep
        self.failing = False  # the last attempt failed

    def once(self) -> BackupHead:
        """Make a backup, and delete those that are too many. Raises as ``make`` does."""
        self._place.names()  # so that a wrong place is noticed before anything is sent
        name = name_at(self._now())
        head = self._make(name)
        self._metrics.newest(name)
        if self._archiver is not None:
            self._archiver.backup_made(name, head)
        names = self._place.names()
        for old in names[: -self._keep] if self._keep else []:
            self._delete(self._place.remove, old)
        if self._archiver is not None and self._keep:
            self._delete(self._archiver.forget_before, names[-self._keep :][0])
        return head

    def _delete(self, delete: Callable[[str], None], name: str) -> None:
        try:
            delete(name)
        except BackupRefused as error:
            self._report(f"an old backup could not be deleted: {error}")

    def repeat(self, every: timedelta) -> None:
        """Make one whenever it is due. Never returns; a failure is reported, and tried again."""
        due = self._first_due(every)
        while True:
            # In small steps, because clocks are set and machines sleep.
            while (rest := (due - self._now()).total_seconds()) > 0 and not self._wanted():
                self._sleep(min(rest, 60.0))
            begun = self._now()
            try:
                self.once()
                self.failing = False
                due = begun + every
            except (click.ClickException, BackupRefused) as error:
                self.failing = True
                self._metrics.failed()
                due = self._now() + min(every, RETRY)
                text = error.message if isinstance(error, click.ClickException) else str(error)
                again = f"The next attempt is at {due:%H:%M} UTC"
                self._report(f"no backup was made: {text.rstrip('.')}. {again}")

    def _wanted(self) -> bool:
        """Whether the archived log needs a backup to lead on from."""
        wants = self._archiver is not None and self._archiver.wants_backup
        return wants and not self.failing

    def _first_due(self, every: timedelta) -> datetime:
        """Raises ``BackupRefused``: the place cannot be used."""
        names = self._place.names()
        now = self._now()
        if not names:
            return now
        self._metrics.newest(names[-1])
        return min(made_at(names[-1]) + every, now + every)
