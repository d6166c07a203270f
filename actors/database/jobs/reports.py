"""The report in which a job, such as a backup schedule or a standby, tells a cluster its state.

A report has no time of day, only durations, so the clock of the job's host cannot mislead. Its
texts are shown to operators, and stay in the log. So both ends remove secrets and control
characters from them.
"""

import re
from enum import StrEnum
from typing import Annotated, Final

from msgspec import Meta, MsgspecError, Struct, json, structs

from rayft.bolt import status as codes
from rayft.graph.errors import GraphError

# The interval at which a running job repeats its report. All servers write and sync each one.
REPORT_SECONDS: Final = 20.0
# Each checkpoint contains the texts of all jobs.
NAME_CHARS_MAX: Final = 200
TEXT_CHARS_MAX: Final = 500
REPORT_CHARS_MAX: Final = 16 * 1024
SECONDS_MAX: Final = 10 * 366 * 86_400

_Seconds = Annotated[float, Meta(ge=0, le=SECONDS_MAX)]
_SECRETS: Final = (
    (re.compile(r"(://[^\s:/]*):(?!\d+/)\S*@"), r"\1:***@"),  # the password of a URL
    (re.compile(r"(://[^\s?]*)\?[^\s'\")]+"), r"\1?***"),  # its query, which may be a signature
    (re.compile(r"(?i)(password|pwd|secret|token)\s*=\s*('[^']*'|\S+)"), r"\1=***"),
)


class JobKind(StrEnum):
    """The kind of work that a job does."""

    BACKUP = "backup"
    ARCHIVE = "archive"  # archives the log of one group
    STANDBY = "standby"
    POSTGRESQL = "postgresql"


class JobState(StrEnum):
    """The state of a job, as the job itself reports it."""

    RUNNING = "running"
    WAITING = "waiting"  # it cannot go on until something else has happened
    IDLE = "idle"  # it runs, and its next backup is not due yet
    FAILING = "failing"  # it runs, and will try again
    DONE = "done"
    FAILED = "failed"
    STOPPED = "stopped"

    @property
    def has_ended(self) -> bool:
        """Whether the job's process has ended, so that it repeats no report."""
        return self in (JobState.DONE, JobState.FAILED, JobState.STOPPED)


class JobReport(Struct, frozen=True, omit_defaults=True):
    """The whole state of one job. A report replaces the one before, and may be sent twice."""

    kind: JobKind
    name: str  # a folder, a source or a slot, unless the user has chosen a name
    state: JobState
    database: str = ""  # the one database that is saved; a subscriber's is that of its session
    detail: str = ""  # what the job is doing, or waits for
    error: str = ""  # the latest error, which may be over
    success_seconds: _Seconds | None = None  # the time since the last success
    lag_seconds: _Seconds = 0.0
    set_aside: Annotated[int, Meta(ge=0, le=2**53)] = 0
    period_seconds: _Seconds = 0.0  # the interval between two backups, if the job knows it
    run_seconds: _Seconds | None = None  # the time since an unattended single backup began
    # A job that has never worked is not recorded, so that a mistyped command leaves nothing.
    only_if_known: bool = False

    def cleaned(self) -> JobReport:
        """Return a copy whose texts may be stored and shown."""
        return structs.replace(
            self,
            name=printable(self.name, NAME_CHARS_MAX),
            detail=printable(self.detail),
            error=printable(self.error),
        )


def printable(text: str, chars_max: int = TEXT_CHARS_MAX) -> str:
    """Return a text as one line without secrets. The middle of a long text is left out."""
    text = "".join(one if one.isprintable() else " " for one in text[:REPORT_CHARS_MAX])
    # The patterns are quadratic in the length of a word.
    text = " ".join(word if len(word) <= 2 * TEXT_CHARS_MAX else "..." for word in text.split())
    for pattern, replacement in _SECRETS:
        text = pattern.sub(replacement, text)
    half = (chars_max - 3) // 2
    return text if len(text) <= chars_max else f"{text[:half]}...{text[-half:]}"


def decode_report(text: str) -> JobReport:
    """Decode and clean a client's report. Raises ``GraphError``."""
    try:
        if len(text) > REPORT_CHARS_MAX:
            raise ValueError(f"it has more than {REPORT_CHARS_MAX:,} characters")
        report = json.decode(text, type=JobReport).cleaned()
        if not report.name:
            raise ValueError("it has no name")
        if report.kind is JobKind.STANDBY:
            raise ValueError("a standby reports with RESTORE DATABASE STATUS")
    except (MsgspecError, ValueError) as error:
        raise GraphError(
            f"The report of a job is not valid: {error}. Nothing was done.",
            code=codes.STATEMENT_ARGUMENT_ERROR,
        ) from None
    return report
