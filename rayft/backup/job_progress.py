"""Tracks the progress of a backup job or a log archiver, which is reported to its cluster.

The cluster keeps these reports, so that ``rayft status`` and the metrics can warn when backups fail
or stop (``actors/database/jobs/DESIGN.md``).
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from msgspec import structs

from rayft.actors.base.clock import server_clock
from rayft.actors.database.jobs.reports import SECONDS_MAX, JobReport, JobState


class JobProgress:
    """The state of one backup job. A ``JobReporter`` thread reads it, and tells the cluster.

    ``first`` has the job's kind, name and first state. A job ``is_single`` if it makes one backup
    and ends, as under cron. The cluster then learns from the start times how often it runs.
    """

    def __init__(
        self,
        first: JobReport,
        *,
        is_single: bool = False,
        clock: Callable[[], float] = server_clock,
    ) -> None:
        self._clock = clock
        self._began_at = clock()
        self._is_single = is_single
        # The report, and the time of the last success. They are replaced together.
        self._state: tuple[JobReport, float | None] = first, None

    def report(self) -> JobReport:
        """Return the job's report, with its durations measured up to now."""
        report, succeeded_at = self._state
        now = self._clock()
        return structs.replace(
            report,
            success_seconds=None if succeeded_at is None else min(now - succeeded_at, SECONDS_MAX),
            lag_seconds=min(now - (succeeded_at or self._began_at), SECONDS_MAX),
            run_seconds=now - self._began_at if self._is_single else None,
        )

    def _change(self, **fields: object) -> None:
        report, succeeded_at = self._state
        self._state = structs.replace(report, **fields), succeeded_at

    def establish(self) -> None:
        """Ask the cluster to create a record for this job, if it has none yet."""
        self._change(only_if_known=False)

    def begin(self) -> None:
        """Record that an attempt begins. A job that is failing stays so until it succeeds."""
        if self._state[0].state is not JobState.FAILING:
            self._change(state=JobState.RUNNING)

    def succeed(self, state: JobState, seconds_ago: float = 0.0) -> None:
        """Record a success, after which the job is in ``state``."""
        self._state = structs.replace(self._state[0], state=state), self._clock() - seconds_ago

    def fail(self, error: str) -> None:
        """Record a failure, after which the job will try again."""
        self._change(state=JobState.FAILING, error=error)

    def record_error(self, error: str) -> None:
        """Record an error that does not keep the job from working."""
        self._change(error=error)

    def stop(self) -> None:
        self._change(state=JobState.STOPPED)

    @contextmanager
    def recording_failure(self) -> Iterator[None]:
        """Record that the job has failed for good if the ``with`` block raises."""
        try:
            yield
        except BaseException as error:
            text = "it was interrupted" if isinstance(error, KeyboardInterrupt) else str(error)
            self._change(state=JobState.FAILED, error=text or type(error).__name__)
            raise
