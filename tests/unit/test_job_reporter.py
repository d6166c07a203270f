"""What a reporter does when its reports fail."""

import json
import threading

import pytest

from rayft import job_reporter
from rayft.actors.database.jobs.reports import JobKind, JobReport, JobState
from rayft.client.errors import NotReachable
from rayft.job_reporter import JobReporter
from tests.support.fake_handles import answering


@pytest.mark.parametrize(
    ("end", "failures", "attempts"),
    [("done", [0, 1, 1], 3), ("stopped", [0, 1], 1), ("done", [1] * 1_000, 1)],
    ids=["a success is repeated", "silence says as much", "nobody has heard of the job"],
)
def test_the_last_report(monkeypatch, end, failures, attempts):
    monkeypatch.setattr(job_reporter, "_RETRY_SECONDS", 0.0)
    monkeypatch.setattr(job_reporter, "POLL_SECONDS", 60.0)
    sent, has_begun, state, fails = [], threading.Event(), ["running"], iter(failures)

    def run(_text, parameters):
        sent.append(json.loads(parameters["report"]))
        has_begun.set()
        if next(fails, 0):
            raise NotReachable("no answer")

    def describe():
        return JobReport(JobKind.BACKUP, "sftp://ada:secret@vault", JobState(state[-1]))

    with JobReporter(answering(run), describe, pytest.fail):
        has_begun.wait()
        state.append(end)
    assert [report["state"] for report in sent] == ["running"] + [end] * attempts
    assert sent[0]["name"] == "sftp://ada:***@vault"
