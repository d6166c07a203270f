"""Derives job records from the log entries of standbys and log archivers.

A standby logs which source it follows (``databases/standby_reports.py``), and an archiver logs how
far it has got. Each server turns these entries into job records as it applies them. So these jobs
are listed even if they send no report of their own, as in a log of an older format.
"""

from msgspec import structs

from rayft.actors.database.databases.directory import DatabaseDirectory
from rayft.actors.database.databases.standby_reports import StandbyReport
from rayft.actors.database.jobs.records import Job, Jobs, JobsChange, job_id, updated
from rayft.actors.database.jobs.reports import JobKind, JobReport, JobState


def standby_job(report: StandbyReport, job: Job | None = None) -> Job:
    """Return the record of a standby's job after a report. ``job`` is the one before, if any."""
    findings = [str(lag) for lag in report.lags if lag.is_problem]
    if report.problem_count > len(findings):
        findings.append(f"{report.problem_count - len(findings):,} more databases are behind")
    state = JobState.RUNNING
    detail = "; ".join(findings)
    if report.trouble:
        state = JobState.STOPPED if report.is_stopped else JobState.FAILING
        findings.insert(0, f"{report.source} is not followed: {report.trouble}")
    lag = max((lag.seconds for lag in report.lags), default=0.0)
    implied = JobReport(
        JobKind.STANDBY,
        report.source,
        state,
        detail=detail,
        error="" if report.is_stopped else report.trouble,
        success_seconds=None if findings else lag,
        lag_seconds=lag,
    )
    job = _updated(job or Job("", JobKind.STANDBY, ""), implied.cleaned(), report.time_ms)
    return structs.replace(
        job, name=report.source, findings=tuple(findings), databases_behind=report.problem_count
    )


def with_standby(jobs: Jobs, report: StandbyReport, directory: DatabaseDirectory) -> Jobs:
    """Apply a standby's report. One about all databases replaces those about single ones."""
    record = directory.named(report.only) if report.only else None
    if report.only and record is None:
        return jobs
    number = None if record is None else record.number
    id = job_id(JobKind.STANDBY, "", number, "", directory.group)
    standbys = (one.id for one in jobs.values() if one.kind is JobKind.STANDBY)
    replaced = () if report.only else tuple(other for other in standbys if other != id)
    if report.taken_over_at is not None:
        return JobsChange(dropped=(id, *replaced)).applied_to(jobs)
    job = standby_job(report, jobs.get(id) or Job(id, JobKind.STANDBY, "", number))
    return JobsChange((job,), replaced).applied_to(jobs)


def unnamed_archive_id(group: int) -> str:
    """The id of a group's archive for as long as no tool has reported one."""
    return job_id(JobKind.ARCHIVE, "", None, "", group)


def with_archive(jobs: Jobs, archived_ms: int, now_ms: int, group: int) -> Jobs:
    """Record that the log is archived up to ``archived_ms``, unless the archive reports itself."""
    if any(job.kind is JobKind.ARCHIVE and job.name for job in jobs.values()):
        return jobs
    id = unnamed_archive_id(group)
    lag = max(now_ms - archived_ms, 0) / 1000
    implied = JobReport(JobKind.ARCHIVE, "", JobState.RUNNING, success_seconds=lag, lag_seconds=lag)
    job = _updated(jobs.get(id) or Job(id, JobKind.ARCHIVE, ""), implied, now_ms)
    return JobsChange((job,)).applied_to(jobs)


def _updated(job: Job, report: JobReport, now_ms: int) -> Job:
    return updated(job, report, now_ms, lambda stamp_ms: (now_ms - stamp_ms) / 1000)
