"""The replicated records of jobs, and how a job's report changes its record.

A *job* is a program that works on the cluster from outside, such as a backup schedule or a standby.
The times in its record are *stamps*: readings of the leader's wall clock, in milliseconds since
1970. Clocks may be wrong, so stamps are only shown. Every decision uses an ``Age`` instead
(``ages.py``).
"""

import hashlib
from collections.abc import Callable, Mapping
from typing import Final

from msgspec import Struct, structs

from rayft.actors.database.jobs.reports import JobKind, JobReport, JobState

# The number of intervals between runs that are remembered: a month of nightly backups.
GAPS_MAX: Final = 30
# Cron starts a command at most once a minute. Runs that are closer together count as one.
GAP_SECONDS_MIN: Final = 50.0
# Two intervals that differ by at most this fraction show a schedule.
GAP_TOLERANCE: Final = 0.1
# A success that is reported again seems to move by the delay of the report.
_DELAY_SECONDS_MAX: Final = 2.0

# A function that returns the seconds that have passed since a stamp.
type Age = Callable[[int], float]


class Job(Struct, frozen=True, omit_defaults=True):
    """The cluster's record of one job, such as a scheduled backup. A timestamp of 0 means never."""

    id: str
    kind: JobKind
    name: str  # empty for an archive that does not report (``implied.py``)
    database: int | None = None  # the number of its one database
    owner: str = ""  # the ``User.identity`` of who reports it
    state: JobState = JobState.RUNNING
    detail: str = ""
    error: str = ""
    findings: tuple[str, ...] = ()  # a standby's own account of its problems
    databases_behind: int = 0  # of a standby
    lag_seconds: float = 0.0
    set_aside: int = 0
    period_seconds: float = 0.0
    gaps_seconds: tuple[int, ...] = ()  # between the latest runs; two or more show a schedule
    created_ms: int = 0
    reported_ms: int = 0
    success_ms: int = 0
    error_ms: int = 0
    run_ms: int = 0

    @property
    def stamps(self) -> tuple[int, ...]:
        """The stamps whose ages are needed."""
        return self.created_ms, self.reported_ms, self.success_ms, self.run_ms

    @property
    def expected_seconds(self) -> float:
        """The longest usual time between two backups; 0 if no further backup is expected."""
        return self.period_seconds or (max(self.gaps_seconds) if self.gaps_seconds[1:] else 0.0)

    @property
    def is_one_off(self) -> bool:
        """Whether this is a backup of which no schedule is known."""
        return self.kind is JobKind.BACKUP and not self.expected_seconds


type Jobs = Mapping[str, Job]  # keyed by id, and never changed in place


class JobsChange(Struct, frozen=True, omit_defaults=True):
    """A change of the records, as it goes through the log."""

    stored: tuple[Job, ...] = ()
    dropped: tuple[str, ...] = ()

    def applied_to(self, jobs: Jobs) -> Jobs:
        """Return a copy of the records with this change applied."""
        changed = {**jobs, **{job.id: job for job in self.stored}}
        for id in self.dropped:
            changed.pop(id, None)
        return changed


def job_id(kind: JobKind, name: str, database: int | None, owner: str, group: int) -> str:
    """Derive a job's id. It reveals no name, and differs between users."""
    digest = hashlib.sha256(f"{group} {database} {owner!r} {name}".encode()).hexdigest()
    return f"{kind}-{digest[:8]}"


def updated(job: Job, report: JobReport, now_ms: int, age: Age) -> Job:
    """Return a job's record after a report. What the report does not know is kept."""
    has_failed = report.state in (JobState.FAILING, JobState.FAILED)
    is_new_error = bool(report.error) and (has_failed or report.error != job.error)
    job = structs.replace(
        job,
        state=report.state,
        detail=report.detail,
        error=report.error or job.error,
        lag_seconds=report.lag_seconds,
        set_aside=report.set_aside,
        period_seconds=report.period_seconds or job.period_seconds,
        created_ms=job.created_ms or now_ms,
        reported_ms=now_ms,
        error_ms=now_ms if is_new_error else job.error_ms,
    )
    seconds = report.success_seconds
    if seconds is not None and (
        not job.success_ms or abs(age(job.success_ms) - seconds) > _DELAY_SECONDS_MAX
    ):
        job = structs.replace(job, success_ms=_stamp_before(now_ms, seconds))
    if seconds is None and job.success_ms and job.kind is JobKind.POSTGRESQL:
        # A subscriber that was restarted does not know for how long the graph has been behind.
        job = structs.replace(job, lag_seconds=max(job.lag_seconds, age(job.success_ms)))
    if report.run_seconds is None:
        return job
    run_ms = _stamp_before(now_ms, report.run_seconds)
    if not job.run_ms:
        return structs.replace(job, run_ms=run_ms)
    if (gap := age(job.run_ms) - report.run_seconds) < GAP_SECONDS_MIN:
        return job
    return structs.replace(job, run_ms=run_ms, gaps_seconds=_with_gap(job.gaps_seconds, round(gap)))


def _stamp_before(now_ms: int, seconds: float) -> int:
    return max(now_ms - round(1000 * seconds), 1)


def _with_gap(gaps: tuple[int, ...], gap: int) -> tuple[int, ...]:
    """Add an interval between runs. Until two in a row agree, only the latest one is kept."""
    if len(gaps) == 1 and abs(gaps[0] - gap) > GAP_TOLERANCE * gap:
        return (gap,)
    return (*gaps, gap)[-GAPS_MAX:]
