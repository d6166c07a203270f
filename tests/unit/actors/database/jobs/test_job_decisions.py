"""From reports to decisions, with clocks that the test moves."""

import pytest
from msgspec import json

from rayft.actors.database.jobs.ages import StampAges
from rayft.actors.database.jobs.decision import has_lapsed, judge
from rayft.actors.database.jobs.records import Job, updated
from rayft.actors.database.jobs.reports import (
    JobKind,
    JobReport,
    JobState,
    decode_report,
    printable,
)
from rayft.graph.errors import GraphError

MINUTE, HOUR, DAY = 60, 3_600, 86_400
YEARS = 3_650 * DAY


class Board:
    """One job on one server."""

    def __init__(self, kind: JobKind = JobKind.BACKUP) -> None:
        self.now, self.offset = 0.0, 1_800_000_000.0
        self.job = Job("id", kind, "name")
        self.restart()

    def restart(self) -> None:
        self.ages = StampAges(lambda: self.now + self.offset, lambda: self.now)
        self.ages.observe(self.job.stamps)

    def report(self, state: str, **fields) -> None:
        report = JobReport(self.job.kind, "name", JobState(state), **fields)
        self.job = updated(self.job, report, int(1000 * (self.now + self.offset)), self.ages.age)
        self.ages.observe(self.job.stamps)

    def runs(self, *gaps: float, **fields) -> None:
        """Make a backup of five minutes after each gap, counted from the previous one's start."""
        for gap in gaps:
            self.now += gap - 5 * MINUTE
            self.report("running", run_seconds=0.0, **fields)
            self.now += 5 * MINUTE
            self.report("done", run_seconds=5 * MINUTE, success_seconds=0.0, **fields)

    def after(self, seconds: float) -> tuple[str, bool]:
        self.now += seconds
        decision = judge(self.job, self.ages.age)
        return decision.state, not decision.problems


def aged(success_seconds, **fields):
    return {"success_seconds": success_seconds, **fields}


@pytest.mark.parametrize(
    ("kind", "state", "fields", "seconds", "expected"),
    [
        ("postgresql", "running", {}, 59, ("running", True)),
        ("postgresql", "running", {}, 61, ("silent", False)),
        ("postgresql", "running", {"set_aside": 3}, 0, ("running", True)),
        ("postgresql", "running", {"lag_seconds": HOUR}, 0, ("running", True)),  # a first import
        ("postgresql", "running", aged(301, lag_seconds=301), 0, ("behind", False)),
        ("postgresql", "waiting", {"lag_seconds": 30}, 0, ("waiting", True)),
        ("postgresql", "waiting", {"lag_seconds": 301}, 0, ("waiting", False)),
        ("postgresql", "stopped", {}, YEARS, ("stopped", False)),
        ("archive", "failing", {}, 0, ("failing", False)),
        ("backup", "done", {"success_seconds": 0}, 30 * DAY, ("done", True)),
        ("backup", "failed", {}, DAY, ("failed", False)),
        ("backup", "failed", {}, 2 * DAY, ("failed", True)),
        ("backup", "running", {}, HOUR, ("silent", False)),
        ("backup", "running", {}, 2 * DAY, ("silent", True)),
        ("backup", "failed", {"period_seconds": DAY}, YEARS, ("failed", False)),
        ("backup", "done", {"period_seconds": DAY}, 25.5 * HOUR, ("done", True)),
        ("backup", "done", {"period_seconds": DAY}, 26.5 * HOUR, ("overdue", False)),
        ("backup", "idle", aged(5_000, period_seconds=HOUR), 0, ("overdue", False)),
        ("backup", "running", aged(5_000, period_seconds=HOUR), 0, ("running", True)),
        ("backup", "running", aged(9_000, period_seconds=HOUR), 0, ("overdue", False)),
    ],
)
def test_the_decision_after_a_report(kind, state, fields, seconds, expected) -> None:
    board = Board(JobKind(kind))
    board.report(state, **fields)
    assert board.after(seconds) == expected


@pytest.mark.parametrize(
    ("gaps", "expected"),
    [
        ((DAY,), 0),
        ((DAY, 3 * DAY, HOUR, 9 * DAY), 0),
        ((DAY, DAY + 90), DAY + 90),
        ((20 * DAY, DAY, DAY), DAY),  # the command was tried long before it went into cron
        ((DAY, DAY, 3 * DAY, DAY, HOUR), 3 * DAY),
        ((DAY, DAY, 9 * DAY, *[DAY] * 30), DAY),
    ],
)
def test_a_schedule_is_learned_from_regular_runs(gaps, expected) -> None:
    board = Board()
    board.runs(DAY, *gaps)
    assert board.job.expected_seconds == expected
    assert board.after(YEARS) == (("overdue", False) if expected else ("done", True))
    assert has_lapsed(board.job, board.ages.age) == (not expected)


def test_a_follower_that_keeps_restarting_is_behind() -> None:
    board = Board(JobKind.POSTGRESQL)
    board.report("running", success_seconds=0.0)
    board.now += HOUR
    board.report("running", lag_seconds=1.0)
    assert board.after(0) == ("behind", False)


def test_a_backup_by_hand_keeps_the_schedule_and_the_last_error() -> None:
    board = Board()
    board.report("failed", error="no space", period_seconds=DAY)
    board.report("done", success_seconds=0.0)
    assert (board.job.error, board.after(2 * DAY)) == ("no space", ("overdue", False))


@pytest.mark.parametrize("step", [HOUR, -HOUR, YEARS, -YEARS])
def test_a_step_of_the_clock_changes_no_decision(step) -> None:
    board = Board()
    board.runs(DAY, DAY)
    board.offset += step
    board.runs(DAY)
    board.now += 10 * HOUR
    board.offset -= step
    assert board.job.expected_seconds == DAY
    assert board.after(15.5 * HOUR) == ("done", True)
    assert board.after(HOUR) == ("overdue", False)


@pytest.mark.parametrize("error", [0, YEARS, -YEARS])
def test_a_wrong_clock_at_a_start_is_harmless_once_it_is_corrected(error) -> None:
    board = Board()
    board.runs(DAY, period_seconds=DAY)
    board.now += 20 * HOUR
    board.offset += error
    board.restart()
    board.offset -= error
    assert board.after(5.5 * HOUR) == ("done", True)
    assert board.after(HOUR) == ("overdue", False)


def test_a_stamp_from_the_future_hides_no_dead_job() -> None:
    board = Board(JobKind.POSTGRESQL)
    board.report("running")
    board.offset -= YEARS
    board.restart()
    assert board.after(61) == ("silent", False)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("sftp://ada:p@ss/w:rd@vault/x failed", "sftp://ada:***@vault/x failed"),
        ("postgresql://:secret@db", "postgresql://:***@db"),
        ("sftp://vault:22/backups/a@b", "sftp://vault:22/backups/a@b"),
        ("'https://b.example/x?X-Amz-Signature=abc'", "'https://b.example/x?***'"),
        ("host=db password='a b' user=ada", "host=db password=*** user=ada"),
        ("two\nlines \x1b[31m\u202e\udc80", "two lines [31m"),
        ("://" * 5_000 + " end", "... end"),
        ("word " * 200, f"{('word ' * 50)[:248]}...{(' word' * 50)[-248:]}"),
    ],
    ids=range(8),
)
def test_texts_are_cleaned(text, expected) -> None:
    assert printable(text) == printable(expected) == expected


@pytest.mark.parametrize(
    "fields",
    [
        {"name": " \n"},
        {"kind": "standby"},
        {"state": "fine"},
        {"lag_seconds": -1},
        {"success_seconds": 1e300},
        {"set_aside": 2**64},
        {"detail": "x" * 20_000},
    ],
    ids=range(7),
)
def test_a_wrong_report_is_refused(fields) -> None:
    right = {"kind": "backup", "name": "x", "state": "done", "of_a_later_release": 1}
    assert decode_report(json.encode(right).decode()).name == "x"
    with pytest.raises(GraphError, match="not valid"):
        decode_report(json.encode(right | fields).decode())
