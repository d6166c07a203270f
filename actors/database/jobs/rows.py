"""Formats a job as a row of the procedure ``rayft.cluster.jobs()``.

The columns are also the fields of a job in JSON output.
"""

from datetime import UTC, datetime
from typing import Any, Final

from rayft.actors.database.jobs.decision import JobDecision
from rayft.actors.database.jobs.records import Job

JOB_COLUMNS: Final = (
    "id",
    "kind",
    "name",
    "database",
    "group",
    "state",
    "healthy",
    "last_success",
    "lag_seconds",
    "set_aside",
    "detail",
    "last_error",
    "last_error_time",
    "last_report",
    "expected_seconds",
    "problems",
)


def job_row(job: Job, decision: JobDecision, database: str | None, group: int) -> dict[str, Any]:
    """Describe a job. What is unknown or does not apply is None."""
    return {
        "id": job.id,
        "kind": str(job.kind),
        "name": job.name or None,
        "database": database,
        "group": group,
        "state": str(decision.state),
        "healthy": not decision.problems,
        "last_success": _time(job.success_ms),
        "lag_seconds": round(decision.lag_seconds, 3),
        "set_aside": job.set_aside,
        "detail": job.detail or None,
        "last_error": job.error or None,
        "last_error_time": _time(job.error_ms),
        "last_report": _time(job.reported_ms),
        "expected_seconds": round(job.expected_seconds) or None,
        "problems": list(decision.problems),
    }


def _time(stamp_ms: int) -> str | None:
    return datetime.fromtimestamp(stamp_ms // 1000, UTC).isoformat() if stamp_ms else None
