"""Decides whether a job, such as a backup schedule or a standby, is healthy.

The decision follows from the job's record (``records.py``) and its age. ``rayft status``, SHOW
SERVERS, the web UI and the metrics all show the same result.
"""

from datetime import UTC, datetime
from typing import Final, NamedTuple

from rayft.actors.database.jobs.records import Age, Job
from rayft.actors.database.jobs.reports import REPORT_SECONDS, JobKind, JobState

_DAY_SECONDS: Final = 86_400
# A job that runs is taken for dead after three missing reports.
SILENT_SECONDS: Final = 3 * REPORT_SECONDS
# The lag from which an archive or a subscriber is a problem. A standby judges its own lag.
LAG_SECONDS_MAX: Final = 300.0
# A backup may be late by a quarter of its period, within these bounds. The upper one covers a day
# of 25 hours.
GRACE_SECONDS_MIN = 120.0
GRACE_SECONDS_MAX = 7_200.0
# How long the failure of a one-off backup is a problem. A nightly one renews it within this time.
ONE_OFF_PROBLEM_SECONDS: Final = _DAY_SECONDS + GRACE_SECONDS_MAX
# How long a one-off backup is remembered, so that a monthly schedule can be recognized.
ONE_OFF_SECONDS: Final = 35 * _DAY_SECONDS
# How long an archive that does not report is remembered. It may have been abandoned.
UNNAMED_SECONDS: Final = _DAY_SECONDS


class JobDecision(NamedTuple):
    """A job's state as operators see it. The job is healthy if it has no problems."""

    state: str  # a ``JobState``, or "silent", "overdue" or "behind"
    lag_seconds: float
    problems: tuple[str, ...] = ()  # sentences without the job's detail and error


def has_lapsed(job: Job, age: Age) -> bool:
    """Whether a job has been silent for so long that its record is dropped automatically."""
    if not job.name:
        return age(job.reported_ms) > UNNAMED_SECONDS
    return job.is_one_off and age(job.reported_ms) > ONE_OFF_SECONDS


def judge(job: Job, age: Age) -> JobDecision:
    """Return a job's present state, its lag and its problems."""
    silence = age(job.reported_ms)
    # An archive without a name sends no reports, so only its lag shows that it has stopped.
    patience = SILENT_SECONDS if job.name else LAG_SECONDS_MAX
    is_silent = not job.state.has_ended and silence > patience
    if job.kind is JobKind.BACKUP:
        lag = age(job.success_ms or job.created_ms)
    else:
        lag = job.lag_seconds + (silence if is_silent or job.state.has_ended else 0.0)
    state, predicate = _state_of(job, lag, is_silent=is_silent)
    if job.is_one_off and silence > ONE_OFF_PROBLEM_SECONDS:
        return JobDecision(state, lag)
    if job.kind is JobKind.STANDBY:
        silent = [f"`rayft follow {job.name}` {predicate}"] if is_silent else []
        return JobDecision(state, lag, (*silent, *job.findings))
    if not predicate:
        return JobDecision(state, lag)
    if job.kind is JobKind.ARCHIVE and job.success_ms:
        predicate += f": the log is archived only up to {time_text(job.success_ms)}"
    return JobDecision(state, lag, (f"job {job.id} ({job.name or 'rayft backup'}) {predicate}",))


def _state_of(job: Job, lag: float, *, is_silent: bool) -> tuple[str, str]:
    """Return a job's state and, if that is a problem, the predicate of a sentence about it."""
    if is_silent:
        return "silent", f"has not reported since {time_text(job.reported_ms)}"
    match job.state:
        case JobState.STOPPED:
            return job.state, f"was stopped at {time_text(job.reported_ms)}"
        case JobState.FAILED:
            return job.state, f"failed at {time_text(job.reported_ms)}"
        case JobState.FAILING:
            return job.state, "is failing"
    if job.kind is JobKind.BACKUP:
        if not job.is_one_off and lag > _deadline_seconds(job):
            return "overdue", f"has made no backup since {_since(job)}"
    elif job.findings or (job.kind is not JobKind.STANDBY and lag > LAG_SECONDS_MAX):
        if job.state is JobState.WAITING:
            return job.state, f"is waiting, and has not been up to date since {_since(job)}"
        if job.findings or job.success_ms:  # a first import may take hours
            return "behind", f"is more than {LAG_SECONDS_MAX / 60:.0f} minutes behind"
    return job.state, ""


def _deadline_seconds(job: Job) -> float:
    """The greatest normal age of the newest backup. One that is being made gets another period."""
    period = job.expected_seconds
    grace = min(max(period / 4, GRACE_SECONDS_MIN), GRACE_SECONDS_MAX)
    return period + grace + (period if job.state is JobState.RUNNING else 0.0)


def _since(job: Job) -> str:
    return time_text(job.success_ms or job.created_ms)


def time_text(stamp_ms: int) -> str:
    """Format a stamp for a message."""
    return f"{datetime.fromtimestamp(stamp_ms // 1000, UTC):%Y-%m-%d %H:%M:%S} UTC"
