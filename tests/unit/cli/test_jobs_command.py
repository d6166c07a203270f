"""Jobs as an operator sees them: real servers, the commands, and the metrics."""

import json
import re
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
from bolt_groups import BoltGroups
from neo4j.exceptions import ClientError, TransientError

from rayft import job_reporter
from rayft.actors.base import formats
from rayft.actors.base.server_notes import is_obstacle
from rayft.actors.database.gateway.cluster.caller import Caller
from rayft.actors.database.gateway.connections.metrics import Metrics
from rayft.actors.database.jobs.rows import JOB_COLUMNS
from rayft.actors.database.state_machine import job_board, log_commands
from rayft.actors.database.state_machine.job_board import JobBoard
from rayft.actors.database.storage.log_file import decode_entries
from rayft.backup import log_archive
from rayft.backup.locations import _LocalDirectory
from rayft.backup.schedule import BackupSchedule
from rayft.cli.administration_commands import status
from rayft.cli.backup_commands import backup, restore
from rayft.cli.jobs_command import jobs
from rayft.graph.library.procedures.tool_procedures import TOOL_PROCEDURES
from tests.servers.life.site import ADMINISTRATOR, PASSWORD, Site

pytestmark = pytest.mark.extended(needs="whole servers")

DAY = 86_400


class Operated(Site):
    @property
    def flag(self) -> str:
        return f"--address={self.address(self.running[0])}"

    def ask(self, user: str, query: str, database: str = "system", **parameters):
        with self.driver_of(user).session(database=database) as session:
            return session.run(query, parameters).data()

    def report(self, user: str = ADMINISTRATOR, at: str = "system", **fields) -> None:
        report = {"kind": "backup", "name": "/b", "state": "done", **fields}
        self.ask(user, "CALL rayft.handle.report($report)", at, report=json.dumps(report))

    def jobs(self, user: str = ADMINISTRATOR) -> list[dict]:
        return self.ask(user, "CALL rayft.cluster.jobs()")

    def states(self) -> list[tuple[str, str]]:
        return sorted((job["kind"], job["state"]) for job in self.jobs())

    def age(self, seconds: float) -> None:
        """Let time pass for the jobs alone."""
        for server in self.servers:
            ages = server.machine.jobs._ages
            ages._clock = lambda clock=ages._clock: clock() + seconds

    def user(self, name: str, *grants: str) -> None:
        self.run(f"CREATE USER {name} SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED")
        self.run(f"CREATE ROLE {name}s")
        for grant in (f"ROLE {name}s TO {name}", *(f"{one} TO {name}s" for one in grants)):
            self.run(f"GRANT {grant}")

    def metrics(self) -> str:
        return self.wait(Metrics(self.routers[self.running[0]]).text())


class OperatedGroups(Operated, BoltGroups):
    pass


@pytest.fixture(autouse=True)
def logins(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("NEO4J_USERNAME", ADMINISTRATOR)
    monkeypatch.setenv("NEO4J_PASSWORD", PASSWORD)
    monkeypatch.setattr(job_reporter, "POLL_SECONDS", 0.01)
    monkeypatch.setattr(job_reporter, "LAST_SECONDS_MAX", 60.0)


@pytest.fixture
def site() -> Iterator[Operated]:
    with Operated(1) as site:
        yield site


def eventually(is_done) -> None:
    assert any(is_done() or threading.Event().wait(0.01) for _ in range(3_000))


def test_the_procedure_declares_the_columns() -> None:
    assert tuple(name for name, _ in TOOL_PROCEDURES["rayft.cluster.jobs"].outputs) == JOB_COLUMNS


def test_a_cron_entry_that_stops_is_seen_until_it_is_forgotten(site, tmp_path, capsys) -> None:
    assert backup([f"{tmp_path}/by_hand.backup", site.flag]) == 0
    assert backup([f"{tmp_path}/nightly/", "--expect_every=1d", site.flag]) == 0
    assert restore([f"{tmp_path}/by_hand.backup", site.flag]) == 0
    assert (status([site.flag]), site.states()) == (0, [("backup", "done")] * 2)
    site.age(2 * DAY)
    capsys.readouterr()
    assert status([site.flag, "--json"]) == 1
    whole = json.loads(capsys.readouterr().out)
    late, fine = whole["jobs"]
    assert (late["state"], late["name"], fine["healthy"]) == (
        "overdue",
        f"{tmp_path}/nightly",
        True,
    )
    assert late["lag_seconds"] > 2 * DAY and not whole["well"]
    assert whole["problems"] == [f"server 1: {late['problems'][0]}"]
    assert not any(map(is_obstacle, site.servers[0].machine.unhealthy()[1]))
    metrics = site.metrics()
    assert f'rayft_job_healthy{{id="{late["id"]}",kind="backup",server="1"}} 0.0' in metrics
    assert "nightly" not in metrics
    assert jobs([site.flag]) == status([site.flag]) == 1
    assert len(re.findall(rf"{late['id']} +overdue +20.* UTC +2 d ", capsys.readouterr().out)) == 2
    assert jobs([site.flag, "--forget", late["name"]]) == 0
    assert jobs([site.flag, "--forget", late["id"]]) == 1
    assert status([site.flag]) == 0 and late["id"] not in site.metrics()


def test_a_backup_that_fails_says_why(site, tmp_path, monkeypatch) -> None:
    (tmp_path / "file").touch()
    with monkeypatch.context() as patch:
        patch.setattr("sys.stderr.isatty", lambda: True)
        assert backup([f"{tmp_path}/file/x/", site.flag]) == 1
    assert backup([f"{tmp_path}/file/x/", "--every=1d", site.flag]) == 1
    assert site.jobs() == []
    assert backup([f"{tmp_path}/file/x/", site.flag]) == 1
    (job,) = site.jobs()
    assert (job["state"], job["healthy"], job["last_success"]) == ("failed", False, None)
    assert "cannot be used: Not a directory" in job["last_error"]


def test_a_tenants_mistakes_raise_no_alarm(site, tmp_path, monkeypatch) -> None:
    def interrupt(_seconds: float) -> None:
        raise KeyboardInterrupt

    def as_tenant(target: str, *flags: str) -> int:
        return backup([f"{tmp_path}/{target}", "--database=shop", "-u", "tim", site.flag, *flags])

    monkeypatch.setitem(BackupSchedule.__init__.__kwdefaults__, "sleep", interrupt)
    monkeypatch.setattr("signal.signal", lambda *_: None)
    site.run("CREATE DATABASE shop")
    site.user("tim", "ALL ON DATABASE shop", "BACKUP ON DATABASE shop", "ALL ON GRAPH shop")
    assert as_tenant("taken.backup") == 0
    for mistake in (
        ["new.backup", "--users"],
        ["folder/", "--users"],
        ["folder/", "--users", "--expect_every=1d"],
        ["folder/", "--users", "--every=1d", "--no_log"],
        ["taken.backup"],
        ["taken.backup/folder/"],
        ["taken.backup/new.backup"],
    ):
        assert as_tenant(*mistake) == 1
        assert (site.states(), status([site.flag])) == ([("backup", "done")], 0), mistake
    assert as_tenant("folder/", "--job=nightly") == 0
    assert as_tenant("folder/", "--job=nightly", "--users") == status([site.flag]) == 1


def test_a_schedule_and_the_archive_of_each_group(tmp_path: Path, monkeypatch) -> None:
    def day(_seconds: float) -> None:
        eventually(lambda: site.states() == [("archive", "running")] * 2 + [("backup", "idle")])
        with monkeypatch.context() as patch:
            patch.setattr(_LocalDirectory, "write", lambda *_: 1 / 0)
            site.run("CREATE ()", "far")
            # The archive of the first group may fail earlier.
            eventually(lambda: any(j["group"] and j["state"] == "failing" for j in site.jobs()))
        eventually(lambda: all(job["healthy"] for job in site.jobs()))
        raise KeyboardInterrupt

    monkeypatch.setattr(log_archive, "INTERVAL_SECONDS", 0.02)
    monkeypatch.setattr(log_archive, "LAST_TURN_SECONDS_MAX", 60.0)
    monkeypatch.setitem(BackupSchedule.__init__.__kwdefaults__, "sleep", day)
    monkeypatch.setattr("signal.signal", lambda *_: None)
    with OperatedGroups(1) as site:
        site.run(f"CREATE DATABASE far OPTIONS {{group: {site.add_group()}}}")
        assert backup([str(tmp_path), "--every=1d", "--job=main", site.flag]) == 0
        assert site.states() == [("archive", "stopped")] * 2 + [("backup", "stopped")]
        (far,) = (job for job in site.jobs() if job["group"])
        assert far["last_error"] == "division by zero" and far["id"] in site.metrics()
        assert status([site.flag]) == 1
        assert jobs(["--forget=main", site.flag]) == 0
        assert (status([site.flag]), site.jobs()) == (0, [])


def test_a_job_is_forgotten_although_its_group_lists_its_jobs_too_late(monkeypatch) -> None:
    async def too_late(*_) -> None:
        return None

    with OperatedGroups(1) as site:
        site.report(at=f"system@{site.add_group()}", kind="archive", state="stopped")
        (job,) = site.jobs()
        with monkeypatch.context() as patch:
            patch.setattr(Caller, "try_ask", too_late)
            assert jobs([f"--forget={job['id']}", site.flag]) == 0
            assert jobs(["--forget=unknown", site.flag]) == 1
        assert site.jobs() == []


def test_jobs_outlive_leaders_and_restarts() -> None:
    with Operated(3) as site:
        site.report(kind="archive", state="failing", error="sftp://ada:secret@vault is full")
        site.checkpoint(1, 2, 3)
        site.report(period_seconds=DAY, success_seconds=0)
        before = [job | {"lag_seconds": 0} for job in site.jobs()]
        assert before[0]["last_error"] == "sftp://ada:***@vault is full"
        for killed in ([site.leader()], [1, 2, 3]):
            for server in killed:
                site.kill(server)
            site.start(*killed)
            assert [job | {"lag_seconds": 0} for job in site.jobs()] == before


def test_who_may_report_see_and_forget(site) -> None:
    site.run("CREATE DATABASE sales")
    reads = "ACCESS ON DATABASE sales", "MATCH {*} ON GRAPH sales"
    site.user("saver", *reads, "BACKUP ON DATABASE sales")
    site.user("writer", *reads, "WRITE ON GRAPH sales")
    site.user("operator", "SHOW SERVER ON DBMS")
    follower = {"kind": "postgresql", "name": "slot", "state": "failing", "error": "a value"}
    for user, fields in [
        ("saver", {}),
        ("saver", {"database": "neo4j"}),
        ("saver", {"kind": "archive"}),
        ("saver", {"at": "sales", **follower}),
        ("writer", {"database": "sales"}),
        ("writer", {"database": "neo4j", **follower}),
    ]:
        with pytest.raises(ClientError, match="Forbidden"):
            site.report(user, **fields)
    site.report("saver", database="sales")
    site.report("writer", "sales", **follower)
    site.report(at="sales", **follower | {"state": "running", "error": ""})  # hides nothing
    (own,) = site.jobs("writer")
    assert (own["state"], own["database"], own["last_error"]) == ("failing", "sales", "a value")
    assert [job["kind"] for job in site.jobs("saver")] == ["backup"]
    seen = site.jobs("operator"), site.ask("operator", "SHOW SERVERS")
    assert len(seen[0]) == 3 and own["id"] in str(seen[1]) and "a value" not in str(seen)
    for user in ("saver", "operator"):
        with pytest.raises(ClientError, match="No job that this user may forget"):
            site.ask(user, "CALL rayft.cluster.forgetJob($id)", id=own["id"])
    assert site.ask("writer", "CALL rayft.cluster.forgetJob('slot')") == [{"id": own["id"]}]
    site.run("RENAME DATABASE sales TO old")
    assert [job["database"] for job in site.jobs()] == ["old", "old"]
    site.run("DROP DATABASE old")
    assert site.jobs() == []
    site.report()
    assert len(site.servers[0].machine.replica.jobs) == 1


def test_the_limits(site, monkeypatch, tmp_path, capsys) -> None:
    monkeypatch.setattr(job_board, "JOBS_MAX", 2)
    monkeypatch.setattr(job_board, "USER_JOBS_MAX", 1)
    monkeypatch.setattr(job_board, "REPORTS_PER_MINUTE_MAX", 5)
    site.user("writer", "ACCESS ON DATABASE neo4j", "WRITE ON GRAPH neo4j")
    site.report("writer", "neo4j", kind="postgresql")
    with pytest.raises(ClientError, match="A user may have at most 1 jobs"):
        site.report("writer", "neo4j", kind="postgresql", name="second")
    site.report(name="by hand")
    site.report(name="nightly", period_seconds=DAY)
    assert [job["name"] for job in site.jobs()] == ["nightly", "/b"]
    assert backup([f"{tmp_path}/", site.flag]) == 0
    assert "does not show this job: A cluster records at most 2 jobs" in capsys.readouterr().err
    with pytest.raises(TransientError, match="at most 5 times a minute"):
        for _ in range(12):
            site.report(name="nightly")


def test_what_earlier_releases_need(site, monkeypatch, tmp_path, capsys) -> None:
    site.report()
    ((_, _, packed),) = site.run("BACKUP LOG", after=1, archived=2, archived_ms=1, users=True)
    classes = {log_commands.class_of(entry.data) for entry in decode_entries(packed)}
    assert log_commands.UsersChanged in classes and log_commands.JobsChanged not in classes
    site.settle()
    assert [job["name"] for job in site.jobs() if job["kind"] == "archive"] == [None]
    site.age(2 * DAY)  # an archive that never reported is given up

    def refuse(*_):
        formats.require(formats.NEWEST, formats.OLDEST_PEER, "A change of jobs")

    monkeypatch.setattr(JobBoard, "_change_for_report", refuse)  # as 0.9.0 does mid-upgrade
    assert backup([f"{tmp_path}/", "--expect_every=1d", site.flag]) == 0
    assert "job" not in capsys.readouterr().err
    assert site.states() == [("backup", "done")]
