"""Reports the state of a long-running job to its cluster, so that ``rayft status`` shows it.

Jobs such as a backup or a PostgreSQL follower run in a client's process. A ``JobReporter`` polls
the job's state from a background thread, and calls a procedure of the cluster when the state has
changed or a periodic report is due. ``actors/database/jobs/DESIGN.md`` describes the cluster's
side.

The job does not wait for these reports, except briefly for its last one, and never sees their
errors. A report that is lost is replaced by the next one.
"""

import threading
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Final, Self

from msgspec import json

from rayft.actors.database.jobs.reports import REPORT_SECONDS, JobReport, JobState
from rayft.bolt import status as codes
from rayft.graph.errors import ErrorText, code_of

if TYPE_CHECKING:
    from rayft.client.base_handle import BaseHandle

LIST_JOBS: Final = "CALL rayft.cluster.jobs()"
FORGET_JOB: Final = "CALL rayft.cluster.forgetJob($job)"
_REPORT: Final = "CALL rayft.handle.report($report)"

# How often the job's state is read. So a state that keeps changing is logged at most this often.
POLL_SECONDS: Final = 2.0
# How long a job that has ended waits for its last report.
LAST_SECONDS_MAX: Final = 5.0
# The same after a success, without which the job would count as dead. This outlasts an election.
SUCCESS_SECONDS_MAX: Final = 15.0
_RETRY_SECONDS: Final = 0.25
_REFUSALS: Final = (codes.FORBIDDEN, codes.STATEMENT_ARGUMENT_ERROR)


class JobReporter:
    """Reports a job from ``start`` to ``finish``, or during a ``with`` block.

    Args:
        describe: returns the job's present report, or None if there is nothing to report.
        warn: is called once if the cluster refuses the reports.
    """

    def __init__(
        self,
        db: BaseHandle,
        describe: Callable[[], JobReport | None],
        warn: Callable[[str], None],
    ) -> None:
        self._db = db
        self._describe = describe
        self._warn = warn
        self._has_warned = False
        self._is_recorded = False  # whether the cluster has taken a report
        self._is_ending = threading.Event()
        self._thread = threading.Thread(target=self._work, name="job-reporter", daemon=True)

    def start(self) -> None:
        self._thread.start()

    def finish(self) -> None:
        """Send the last report, and wait a short time for that."""
        self._is_ending.set()
        self._thread.join(SUCCESS_SECONDS_MAX if self._must_arrive() else LAST_SECONDS_MAX)

    def _must_arrive(self) -> bool:
        """Whether the cluster would take a successful job for dead if its last report were lost."""
        report = self._describe()
        return self._is_recorded and report is not None and report.state is JobState.DONE

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.finish()

    def _work(self) -> None:
        last: object = None
        due = 0.0
        while not self._is_ending.is_set():
            report = self._describe()
            if report is not None and (_urgent_fields(report) != last or time.monotonic() >= due):
                last = _urgent_fields(report)
                is_settled = self._send(report)
                due = time.monotonic() + (REPORT_SECONDS if is_settled else POLL_SECONDS)
            self._is_ending.wait(POLL_SECONDS)
        deadline = time.monotonic() + SUCCESS_SECONDS_MAX
        while (report := self._describe()) is not None and not self._send(report):
            if not self._must_arrive() or time.monotonic() > deadline:
                return
            time.sleep(_RETRY_SECONDS)

    def _send(self, report: JobReport) -> bool:
        """Send a report. Returns False if it is worth sending again soon."""
        try:
            self._db.query(_REPORT, {"report": json.encode(report.cleaned()).decode()})
        except Exception as error:
            code = code_of(error)
            if code in _REFUSALS and not self._has_warned:
                self._has_warned = True
                cause = ErrorText.from_error(error).reason
                self._warn(f"warning: rayft status does not show this job: {cause}")
            return code.startswith("Neo.ClientError.") and code != codes.NOT_A_LEADER
        self._is_recorded = True
        return True


def _urgent_fields(report: JobReport) -> object:
    """Return the fields of a report whose change makes the reporter send it at once."""
    has_succeeded = report.success_seconds is not None
    texts = report.name, report.detail, report.error
    return report.state, texts, has_succeeded, bool(report.set_aside), report.only_if_known
