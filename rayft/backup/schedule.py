"""``rayft backup PLACE --every 6h --keep 14``: periodic backups and their retention.

``BackupSchedule.repeat`` is the loop, and ``once`` is one round of it. The *archiver*
(``log_archive.py``) copies the Raft log into the same folder. It asks for an *extra* backup when
its log has no backup to continue from.

The first due time is computed from the name of the newest backup. So a restarted command resumes
the schedule, and a restart loop does not displace the old backups with new ones. From then on, the
monotonic clock measures the intervals. Old backups are deleted only after a new one was verified,
as ``retention.py`` decides. Then the blocks that only they needed are deleted (``pruning.py``).
"""

import time
from collections.abc import Callable
from datetime import UTC, datetime, timedelta

from prometheus_client import CollectorRegistry, Counter, Gauge, start_http_server

from rayft.actors.base.addresses import parse_address
from rayft.actors.base.clock import server_clock
from rayft.actors.base.timeline import SKEW_MS
from rayft.actors.database.jobs.reports import JobKind, JobReport, JobState
from rayft.actors.database.storage.backup_file import BackupHead
from rayft.actors.database.storage.backup_manifest import BackupJobKind
from rayft.backup.file_names import made_at
from rayft.backup.files import BackupRefused
from rayft.backup.group_logs import with_log_of
from rayft.backup.job_progress import JobProgress
from rayft.backup.leases import Lease
from rayft.backup.listing import backup_outlines, log_heads
from rayft.backup.locations import Location
from rayft.backup.log_archive import INTERVAL_SECONDS, LogArchiver
from rayft.backup.pruning import prune
from rayft.backup.retention import RetentionPolicy, decide_retention, expired_group_logs

# The delay before a failed backup is retried, unless the next one is due earlier.
RETRY = timedelta(minutes=5)

# A function that makes a backup, given its file name, a lease on the location, and the kind of job.
# It raises ``BackupRefused`` on failure.
Make = Callable[[str, Lease, BackupJobKind], BackupHead]


class BackupMetrics:
    """Serves the metrics of scheduled backups to Prometheus, at ``http://address/metrics``."""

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
        """Add a gauge for the time up to which ``archiver`` has archived the log."""
        gauge = Gauge(
            "rayft_backup_log_timestamp_seconds",
            "Up to when the log of transactions is archived",
            registry=self._registry,
        )
        gauge.set_function(lambda: archiver.archived_until)

    def newest(self, name: str) -> None:
        """Record the time of the newest successful backup."""
        self._succeeded.set(made_at(name).timestamp())

    def failed(self) -> None:
        """Count a backup that has failed."""
        self._failures.inc()


class BackupSchedule:
    """Makes backups on a schedule, and keeps the last ``keep`` of them (0 keeps all).

    ``report`` is called with failures. ``archiver`` archives the log beside the backups; it is
    notified of each backup, and may request an immediate one. ``omission`` says which groups the
    last backup lacks, if any. That counts as a failure in ``metrics`` and ``progress``.
    """

    def __init__(
        self,
        location: Location,
        make: Make,
        keep: int,
        *,
        report: Callable[[str], None],
        forget_dropped: bool = False,
        metrics: BackupMetrics | None = None,
        archiver: LogArchiver | None = None,
        omission: Callable[[], str] = str,
        progress: JobProgress | None = None,
        now: Callable[[], datetime] = lambda: datetime.now(UTC),
        clock: Callable[[], float] = server_clock,
        sleep: Callable[[float], None] = time.sleep,
    ) -> None:
        self._location = location
        self._make = make
        self._keep = keep
        self._forget_dropped = forget_dropped
        self._report = report
        self._metrics = metrics or BackupMetrics()
        self._archiver = archiver
        self._omission = omission
        self._progress = progress or JobProgress(JobReport(JobKind.BACKUP, "", JobState.IDLE))
        self._now = now
        self._clock = clock
        self._sleep = sleep
        self.failing = False  # the last attempt failed

    def once(self, every: timedelta = timedelta(), *, is_extra: bool = False) -> BackupHead:
        """Make a backup, and delete the expired ones. Raises the errors of ``make``."""
        self._location.names()  # a wrong location is noticed before anything is sent
        archiver = self._archiver
        if archiver is not None:
            archiver.before_backup()
        job = BackupJobKind(int(every.total_seconds()), archiver is not None, is_extra)
        with Lease(self._location) as lease:
            name = lease.claim_name(self._now())
            head = self._make(name, lease, job)
            if omission := self._omission():
                self._metrics.failed()
                self._progress.fail(omission)
            else:
                self._metrics.newest(name)
                self._progress.succeed(JobState.IDLE)
            log_cluster_id = "" if archiver is None else archiver.backup_made(name, head)
            if self._keep:
                policy = RetentionPolicy(self._keep, job, log_cluster_id, self._forget_dropped)
                self._free_space(lease, name, policy)
        return head

    def _free_space(self, lease: Lease, newest: str, policy: RetentionPolicy) -> None:
        """Delete the expired backups, and then the blocks that no backup needs."""
        failure_text = "old backups could not be deleted"
        try:
            self._delete_expired(newest, policy)
            failure_text = "the space of deleted backups was not freed"
            if not prune(lease):
                self._report(
                    f"{failure_text} yet, because another backup is being made or has crashed"
                )
        except BackupRefused as error:
            self._report(f"{failure_text}: {error}")
            self._progress.record_error(f"{failure_text}: {error}")

    def _delete_expired(self, newest: str, policy: RetentionPolicy) -> None:
        """Delete the backups and log files that the retention policy no longer keeps."""
        backups = backup_outlines(self._location)
        logs = log_heads(self._location)
        for reason in (*backups.unreadable.values(), *logs.unreadable.values()):
            self._report(f"{reason}. It is not deleted, because its cluster is unknown")
        if newest not in backups.readable:
            raise BackupRefused(f"the newest backup, {newest}, cannot be read")
        groups = {state.number for one in backups.readable.values() for state in one.groups[1:]}
        logs_by_group = {
            group: log_heads(with_log_of(self._location, group)).readable for group in groups
        }
        log_bases = {
            number: {head.backup for head in logs_by_group[number].values()}
            for number in groups
            if logs_by_group[number]
        }
        decision = decide_retention(backups.readable, logs.readable, newest, policy, log_bases)
        for reason in decision.reasons:
            self._report(reason)
        if policy.log_cluster_id:
            for group in groups:
                for name in expired_group_logs(
                    backups.readable, decision, group, logs_by_group[group]
                ):
                    with_log_of(self._location, group).remove(name)
        for name in decision.expired:
            self._location.remove(name)

    def repeat(self, every: timedelta) -> None:
        """Make a backup whenever one is due, for ever. A failure is reported and retried."""
        # ``due`` is the time of the next regular backup, and ``next_attempt`` that of the next try.
        # A backup that the archiver requests before ``due`` is an extra one, and does not move it.
        due = next_attempt = self._first_wait(every).total_seconds() + self._clock()
        self._progress.establish()
        while True:
            # Sleep in short steps, because the machine may be suspended.
            while (
                seconds_left := next_attempt - self._clock()
            ) > 0 and not self._archiver_wants_backup():
                self._sleep(min(seconds_left, INTERVAL_SECONDS))
            begun = self._clock()
            self._progress.begin()
            try:
                self.once(every, is_extra=begun < due)
                self.failing = False
                if begun >= due:
                    due = begun + every.total_seconds()
                next_attempt = due
            except BackupRefused as error:
                self.failing = True
                self._metrics.failed()
                self._progress.fail(str(error))
                next_attempt = self._clock() + min(every, RETRY).total_seconds()
                again = f"The next attempt is at {self._now() + min(every, RETRY):%H:%M} UTC"
                self._report(f"no backup was made: {str(error).rstrip('.')}. {again}")

    def _archiver_wants_backup(self) -> bool:
        """Whether the archived log needs a new base backup."""
        wants = self._archiver is not None and self._archiver.wants_backup
        return wants and not self.failing

    def _first_wait(self, every: timedelta) -> timedelta:
        """Compute the time until the next backup, from the name of this schedule's newest one.

        Raises ``BackupRefused``.
        """
        job = BackupJobKind(int(every.total_seconds()), self._archiver is not None)
        outlines = backup_outlines(self._location).readable
        backups = outlines.items()
        names = [name for name, one in backups if not one.manifest or one.manifest.holds.job == job]
        if not names:
            return timedelta()
        # Let the metrics and the job's state show the last success from before this start.
        if with_all_groups := [name for name in names if not outlines[name].missing_groups]:
            self._metrics.newest(with_all_groups[-1])
            if (seconds := (self._now() - made_at(with_all_groups[-1])).total_seconds()) >= 0:
                self._progress.succeed(JobState.IDLE, seconds)
        age = self._now() - made_at(names[-1])
        if age < -timedelta(milliseconds=SKEW_MS):  # a clock was wrong, so the age is unknown
            return timedelta()
        return min(every - age, every)
