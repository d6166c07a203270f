"""Formats the rows of ``rayft.cluster.jobs()`` for ``rayft status`` and ``rayft jobs``."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from rayft.cli.text_table import table_lines
from rayft.graph.cypher.syntax.literals import CONTROLS

FORGET_HINT: Final = "If a job is no longer wanted, run: rayft jobs --forget JOB"
_UNITS: Final = ((86_400, "d"), (3_600, "h"), (60, "min"))
# These columns are left out if no job has a value in them.
_OPTIONAL: Final = ("database", "group", "set_aside")


def job_lines(jobs: Sequence[Mapping[str, Any]]) -> Iterator[str]:
    """Yield a table of jobs, and below it their details and last errors."""
    if not jobs:
        return
    rows = [
        {
            **job,
            "job": job["id"],
            "last_success": _time(job["last_success"]),
            "lag": _duration(job["lag_seconds"]),
            "set_aside": job["set_aside"] or None,
        }
        for job in jobs
    ]
    columns = ["job", "state", "last_success", "lag", *_OPTIONAL, "name"]
    used = [one for one in columns if one not in _OPTIONAL or any(row[one] for row in rows)]
    yield from table_lines(used, rows)
    for job in jobs:
        if job["detail"]:
            yield f"  {job['id']}: {job['detail']}".translate(CONTROLS)
        if job["last_error"]:
            time = _time(job["last_error_time"])
            yield f"  {job['id']}: last error at {time}: {job['last_error']}".translate(CONTROLS)


def _time(iso_text: str | None) -> str:
    return iso_text.replace("T", " ").replace("+00:00", " UTC") if iso_text else "never"


def _duration(seconds: float) -> str:
    size, unit = next(((size, unit) for size, unit in _UNITS if seconds >= 2 * size), (1, "s"))
    return f"{seconds / size:.0f} {unit}"
