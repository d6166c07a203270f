"""Reports a subscriber to its graph's cluster as a job, which ``rayft status`` then shows.

This module translates a ``FollowStatus`` to a ``JobReport``, which a ``JobReporter`` sends
(``actors/database/jobs/DESIGN.md``). A report counts the dead letters but does not name them,
because their names quote the source's keys.
"""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final

from rayft.actors.base.errors import RayftError
from rayft.actors.database.databases.directory import SEPARATOR
from rayft.actors.database.jobs.reports import SECONDS_MAX, JobKind, JobReport, JobState
from rayft.client.job_handle import JobHandle
from rayft.job_reporter import FORGET_JOB, LIST_JOBS, JobReporter
from rayft.transfer.follow.session import JobContext
from rayft.transfer.follow.status import FollowStatus

# A subscriber that has reconnected for this long is failing. A first import becomes a job after
# this time, so that one that is refused at once leaves nothing to forget.
PATIENCE_SECONDS: Final = 10.0


class _Reports:
    """Translates a subscriber's status to job reports."""

    def __init__(self, context: JobContext) -> None:
        self._context = context
        self._is_active = False  # whether this process, and no other subscriber, does the work
        self.has_failed = False

    def describe(self) -> JobReport | None:
        """Return the report for the current status, or None if there is nothing to report."""
        context = self._context
        status = self._context.progress.status()
        is_importing = status.state == "refreshing" and status.lag_seconds >= PATIENCE_SECONDS
        if context.has_slot or is_importing or status.state == "waiting":
            self._is_active = status.state != "waiting"
        has_trouble = self.has_failed or status.state == "reconnecting"
        if not status.slot or not (self._is_active or has_trouble):
            return None
        detail = f"{status.state}: {status.reason}" if status.reason else status.state
        if status.waits_for:
            detail = f"the refresh waits for {status.waits_for}"
        is_unusual = status.waits_for or status.state not in ("following", "stopped")
        lag = min(max(status.lag_seconds, 0.0), SECONDS_MAX)
        return JobReport(
            JobKind.POSTGRESQL,
            status.slot,
            self._state(status),
            detail=context.address.without_secrets(detail) if is_unusual else "",
            error=context.address.without_secrets(status.last_error),
            success_seconds=lag if status.state == "following" else None,
            lag_seconds=lag,
            set_aside=status.set_aside,
            only_if_known=not self._is_active,
        )

    def _state(self, status: FollowStatus) -> JobState:
        if status.state == "stopped":
            return JobState.FAILED if self.has_failed else JobState.STOPPED
        if status.state == "reconnecting" and status.lag_seconds >= PATIENCE_SECONDS:
            return JobState.FAILING
        return JobState.WAITING if status.waits_for else JobState.RUNNING


@contextmanager
def reported(graph: JobHandle, context: JobContext) -> Iterator[None]:
    """Report the subscriber that runs within the ``with`` block, and how it ends."""
    reports = _Reports(context)
    with JobReporter(graph.db, reports.describe, context.progress.report):
        try:
            yield
        except Exception:
            reports.has_failed = True
            raise


def forget_job(graph: JobHandle, slot: str) -> None:
    """Forget a slot's jobs, as far as the servers' release and the user's rights allow."""
    with suppress(RayftError):
        ((name,),) = graph.run("CALL db.info() YIELD name", {})
        found = graph.run(f"{LIST_JOBS} YIELD id, kind, name, database", {})
        for id, kind, job, database in found:
            is_here = database in (name, name.partition(SEPARATOR)[0])
            if (kind, job) == (JobKind.POSTGRESQL, slot) and is_here:
                graph.run(FORGET_JOB, {"job": id})
