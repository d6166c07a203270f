"""Reports a ``rayft backup`` command to its cluster as a job, which ``rayft status`` then shows.

The cluster raises an alarm when a known backup job fails or is overdue. ``BackupJobs`` wraps a
single backup, a schedule or a log archive in a ``JobReporter``. It also filters the reports, so
that a mistyped command or a one-off attempt at a terminal does not become a failing job.
"""

import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import timedelta

from msgspec import structs

from rayft.actors.database.databases.catalog import FIRST_GROUP
from rayft.actors.database.jobs.reports import SECONDS_MAX, JobKind, JobReport, JobState
from rayft.backup.job_progress import JobProgress
from rayft.backup.locations import Location
from rayft.backup.making import BackupStart
from rayft.backup.remote_directory import system_of
from rayft.handle.database import Database
from rayft.job_reporter import JobReporter


def job_name(location: Location) -> str:
    """Return a job's default name: its folder, without a host name, which may vary."""
    text = location.describe()
    return text if "://" in text else os.path.abspath(text)


@dataclass(frozen=True, slots=True)
class BackupJobs:
    """Creates the reporters for the jobs of one ``rayft backup`` command."""

    db: Database
    name: str
    database: str  # empty for all
    period: timedelta | None
    is_named: bool  # whether a flag says that this is a job
    warn: Callable[[str], None]
    start: BackupStart

    @contextmanager
    def single(self) -> Iterator[None]:
        """Report a command that makes one backup within the ``with`` block.

        A person at a terminal sees a failure, and keeps no schedule. So only success is reported.
        """
        is_attended = not self.is_named and sys.stderr.isatty()
        progress = JobProgress(self._first(JobState.RUNNING), is_single=not is_attended)

        def describe() -> JobReport | None:
            report = progress.report()
            if is_attended and report.state is not JobState.DONE:
                return None
            return self._screened(report)

        with self._reporter(FIRST_GROUP, describe), progress.recording_failure():
            yield
            progress.succeed(JobState.DONE)

    @contextmanager
    def schedule(self) -> Iterator[JobProgress]:
        """Report a command that makes backups within the ``with`` block, until it is stopped."""
        progress = JobProgress(self._first(JobState.IDLE, only_if_known=True))
        reporter = self._reporter(FIRST_GROUP, lambda: self._screened(progress.report()))
        with reporter, progress.recording_failure():
            yield progress
            progress.stop()

    @contextmanager
    def archive(self, group: int) -> Iterator[JobProgress]:
        """Report the archive of a group's log, which runs within the ``with`` block."""
        progress = JobProgress(JobReport(JobKind.ARCHIVE, self.name, JobState.RUNNING))
        with self._reporter(group, progress.report), progress.recording_failure():
            yield progress
            progress.stop()

    def _screened(self, report: JobReport) -> JobReport | None:
        """Drop or weaken a report, if a mistaken command would otherwise become a job.

        Once a backup has begun, each report is passed on unchanged.
        """
        if self.start.has_begun:
            return report
        is_declared = self.is_named or self.period is not None
        may_be_mistake = self.start.is_refused or report.state is JobState.RUNNING
        if may_be_mistake and not is_declared:
            return None  # a known schedule still becomes overdue
        # A folder that cannot be used is an alarm for a whole cluster's backup, but not a tenant's.
        if may_be_mistake or (self.database and not is_declared):
            return structs.replace(report, only_if_known=True)
        return report

    def _first(self, state: JobState, *, only_if_known: bool = False) -> JobReport:
        return JobReport(
            JobKind.BACKUP,
            self.name,
            state,
            self.database,
            period_seconds=min(self.period.total_seconds(), SECONDS_MAX) if self.period else 0.0,
            only_if_known=only_if_known,
        )

    def _reporter(self, group: int, describe: Callable[[], JobReport | None]) -> JobReporter:
        return JobReporter(self.db.use(system_of(group)), describe, self.warn)
