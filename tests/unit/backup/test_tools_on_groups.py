"""Backups, the standby, erasure, status and health in a cluster of three groups."""

import asyncio
import json
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from itertools import islice
from pathlib import Path
from typing import Any

import pytest
from bolt_groups import BoltGroups
from msgspec import structs
from neo4j.exceptions import ClientError

import rayft
from rayft.actors.database.gateway.cluster import heartbeats
from rayft.actors.database.gateway.cluster.caller import Caller
from rayft.actors.database.gateway.connections.metrics import Metrics
from rayft.actors.database.gateway.connections.pages import HttpPage, Pages
from rayft.actors.database.storage.log_file import read_log_file
from rayft.backup import joining
from rayft.backup.schedule import BackupSchedule
from rayft.backup.standby import cluster as standby_cluster
from rayft.backup.standby.cluster import StandbyCluster
from rayft.backup.standby.take_over import take_over
from rayft.cli import administration_commands
from rayft.cli.backup_commands import backup, restore
from tests.servers.life.site import ADMINISTRATOR, PASSWORD, Site

pytestmark = pytest.mark.extended(needs="whole servers")

Capture = pytest.CaptureFixture[str]
NAMES = "neo4j", "one", "two"  # by group
FIRST_TEXTS = {name: [f"of {name}"] for name in NAMES}
NEW_USER = f"CREATE USER bob SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED"


class Groups(Site, BoltGroups):
    @property
    def flag(self) -> str:
        return f"--address={self.address()}"

    def write(self, name: str, text: str) -> None:
        self.run("CREATE ({text: $text})", name, text=text)

    def texts(self, user: str = ADMINISTRATOR) -> dict[str, list[str]]:
        """What a user reads in each database."""
        names = {name for (name,) in self.run("SHOW DATABASES YIELD name")} - {"system"}
        return {name: self.read(name, user) for name in names}

    def read(self, name: str, user: str = ADMINISTRATOR) -> list[str]:
        with self.driver_of(user).session(database=name) as session:
            return session.run("MATCH (n) RETURN n.text ORDER BY id(n)").value()

    def move(self, name: str, group: int) -> None:
        self.run(f"ALTER DATABASE {name} SET GROUP {group}")

    def page(self, path: str) -> HttpPage:
        router = self.routers[1]
        pages = Pages(router, self.authenticators[1], Metrics(router), open_metrics=True)
        return self.wait(pages.answer(path, {}, "127.0.0.1:1", False))


@pytest.fixture(autouse=True)
def logins(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(heartbeats, "INTERVAL_SECONDS", 0.05)
    monkeypatch.setenv("NEO4J_USERNAME", ADMINISTRATOR)
    monkeypatch.setenv("NEO4J_PASSWORD", PASSWORD)


@pytest.fixture
def site() -> Iterator[Groups]:
    with Groups(1) as site:
        for name in NAMES[1:]:
            site.run(f"CREATE DATABASE {name} OPTIONS {{group: {site.add_group()}}}")
        for name in NAMES:
            site.write(name, f"of {name}")
        yield site


@pytest.fixture
def other() -> Iterator[Groups]:
    with Groups(1) as site:
        yield site


def scheduled(site: Groups, folder: Path, day: Callable[[Any], None], *flags: str) -> None:
    """Run ``backup --every`` during ``day``, which gets a function that makes a further backup."""

    def repeat(self: BackupSchedule, every: Any) -> None:
        self.once(every)
        day(lambda: self.once(every))
        raise KeyboardInterrupt

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(BackupSchedule, "repeat", repeat)
        patch.setattr("signal.signal", lambda *_: None)
        patch.setattr("rayft.backup.log_archive.LAST_TURN_SECONDS_MAX", 60.0)
        assert backup([str(folder), "--every=1d", site.flag, *flags]) == 0


@pytest.mark.sampled(1)
@pytest.mark.parametrize("name", ["folder/", "file"])
def test_one_backup_has_all_groups_and_fits_into_one(
    site: Groups, other: Groups, tmp_path: Path, capsys: Capture, name: str
) -> None:
    target, copy, flags = f"{tmp_path}/{name}", f"{tmp_path}/copy", ["--users", "--branches"]
    site.run("CREATE BRANCH trial FROM two")
    site.write("two@trial", "tried")
    assert backup([target, site.flag, *flags]) == 0
    assert "all 3 databases, with 3 nodes" in capsys.readouterr().out
    assert backup([target, "--verify"]) == 0
    assert restore([target, other.flag, *flags]) == 0
    assert other.texts() == FIRST_TEXTS
    assert other.read("two@trial") == ["of two", "tried"]
    site.write("one", "a mistake")
    assert backup([copy, "--from", target]) == 0
    assert restore([copy, "-d", "one", "--replace", site.flag]) == 0
    assert site.texts() == FIRST_TEXTS
    with pytest.raises(ClientError, match="several groups"):  # as an earlier release asks
        site.run("BACKUP DATABASE")


def test_denials_come_back_in_additional_groups(
    site: Groups, other: Groups, tmp_path: Path
) -> None:
    for text in (NEW_USER, "CREATE ROLE clerk", "GRANT ROLE reader, clerk TO bob"):
        site.run(text)
    site.run("DENY READ {text} ON GRAPH one TO clerk")
    with rayft.connect(site.address(), auth=(ADMINISTRATOR, PASSWORD)) as db:
        assert db.backup(tmp_path / "all", users=True).nodes == 3
        assert db.use("one").backup(tmp_path / "one").nodes == 1
        site.run("CREATE DATABASE copy OPTIONS {group: 2}")
        db.use("copy").restore(tmp_path / "one")
    assert site.read("copy", "bob") == [None]
    other.run(f"CREATE DATABASE one OPTIONS {{group: {other.add_group()}}}")
    assert restore([f"{tmp_path}/all", other.flag]) == 0
    assert restore([f"{tmp_path}/all", "-d", "system", "--users", other.flag]) == 0
    assert other.texts("bob") == {**FIRST_TEXTS, "one": [None]}


@pytest.mark.slow
@pytest.mark.parametrize(("name", "group"), [("one", 2), ("two", 1)], ids=["in none", "in both"])
def test_a_database_moves_between_the_instants_of_two_groups(
    site: Groups,
    other: Groups,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    name: str,
    group: int,
) -> None:
    moves, read_part = [group], joining.GroupBackup

    def read_and_move(rows: Any) -> joining.GroupBackup:
        part = read_part(rows)  # of group 2, which is asked first
        if moves:
            site.write(name, "before")
            site.move(name, moves.pop())
        return part

    monkeypatch.setattr(joining, "GroupBackup", read_and_move)
    scheduled(site, tmp_path, lambda _: site.write(name, "after"))
    assert restore([str(max(tmp_path.glob("*.backup"))), other.flag]) == 0
    assert other.texts() == {**FIRST_TEXTS, name: [f"of {name}", "before"]}
    assert restore([str(tmp_path), "--until=latest", "--replace", other.flag]) == 0
    assert other.texts() == site.texts()


def test_a_database_is_replaced_between_the_instants_of_two_groups(
    site: Groups, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: Capture
) -> None:
    statements, read_part = ["CREATE OR REPLACE DATABASE two"], joining.GroupBackup

    def read_and_replace(rows: Any) -> joining.GroupBackup:
        part = read_part(rows)
        if statements:
            site.run(statements.pop())
        return part

    monkeypatch.setattr(joining, "GroupBackup", read_and_replace)
    assert backup([f"{tmp_path}/all", site.flag]) == 0
    assert "all 3 databases, with 2 nodes" in capsys.readouterr().out


def test_a_database_that_a_recovery_has_forgotten_is_not_left_out(
    site: Groups, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: Capture
) -> None:
    read_part = joining.GroupBackup

    def read_recovered(rows: Any) -> joining.GroupBackup:
        if not (part := read_part(rows)).state.number:
            part.directory = part.directory.with_records(list(part.directory)[:-1])
            part.directory.catalog = structs.replace(part.directory.catalog, cluster_id="new")
        return part

    monkeypatch.setattr(joining, "GroupBackup", read_recovered)
    monkeypatch.setattr(joining, "ATTEMPTS_MAX", 1)
    assert backup([f"{tmp_path}/all", site.flag]) == 1
    assert "group 2 has the database two" in capsys.readouterr().err


@pytest.mark.sampled(1)
@pytest.mark.parametrize("name", ["one", "one@trial"])
def test_backups_of_one_database_are_one_series_across_moves(
    site: Groups, tmp_path: Path, name: str
) -> None:
    site.run("CREATE BRANCH trial FROM one")
    for _ in range(20):  # the next group's log is shorter
        site.write(name, "early")
    for group in 1, 2, 0:
        site.move("one", group)
        site.write(name, f"in {group}")
        assert backup([f"{tmp_path}/", "-d", name, "--keep=1", site.flag]) == 0
        assert len(list(tmp_path.glob("*.backup"))) == 1
    assert restore([str(tmp_path), "--as=copy", site.flag]) == 0
    assert site.read("copy") == site.read(name)


def test_a_denial_outlasts_the_drop_and_restore_of_its_database(
    site: Groups, tmp_path: Path
) -> None:
    assert backup([f"{tmp_path}/one", "-d", "one", site.flag]) == 0
    for text in (NEW_USER, "CREATE ROLE clerk", "GRANT ROLE reader, clerk TO bob"):
        site.run(text)
    site.run("DENY READ {text} ON GRAPH one TO clerk")
    site.run("DROP DATABASE one")
    assert restore([f"{tmp_path}/one", site.flag]) == 0
    assert site.read("one", "bob") == [None]


def test_each_group_is_restored_to_its_bookmark(
    site: Groups, other: Groups, tmp_path: Path
) -> None:
    bookmarks = {}

    def day(back_up: Callable[[], None]) -> None:
        for text in ("first", "second", "third"):
            for name in ("one", "two", "neo4j"):
                site.skip(1)
                site.write(name, text)
                bookmarks[name, text] = site.bookmark

    scheduled(site, tmp_path, day)
    until = f"{bookmarks['one', 'second']}, {bookmarks['two', 'first']}"
    assert restore([str(tmp_path), "--until", until, other.flag]) == 0
    written = {name: set(texts) - set(FIRST_TEXTS[name]) for name, texts in other.texts().items()}
    assert written == {"one": {"first", "second"}, "two": {"first"}, "neo4j": {"first"}}


@pytest.mark.slow
def test_the_logs_of_all_groups_lead_to_a_moment(
    site: Groups, other: Groups, tmp_path: Path, capsys: Capture
) -> None:
    states = {}

    def note_state() -> None:
        site.skip(1)
        now = site.servers[0].machine.executor.runtime.time_of_day()
        states[datetime.fromtimestamp(now, UTC).isoformat()] = site.texts()
        site.skip(1)

    def day(back_up: Callable[[], None]) -> None:
        site.write("one", "first")
        site.run(NEW_USER)
        note_state()
        site.run("CREATE BRANCH trial FROM one")
        site.write("one@trial", "tried")
        site.move("one", 2)
        site.write("one", "moved")
        site.run("CREATE DATABASE new OPTIONS {group: 1}")
        site.write("new", "young")
        note_state()
        for name in site.texts():
            site.write(name, "last")

    scheduled(site, tmp_path, day, "--no_users")
    for moment, texts in {**states, "latest": site.texts()}.items():
        flags = ["--until", moment, "--replace", *["--no_branches"] * (moment != "latest")]
        assert restore([str(tmp_path), *flags, other.flag]) == 0
        assert other.texts() == texts
    assert other.read("one@trial") == ["of one", "first", "tried"]
    assert backup([str(tmp_path), "--verify"]) == 0
    assert "group 2: Every moment can be restored" in capsys.readouterr().out
    hashed = site.servers[0].machine.replica.users.named("bob").password.encode()
    for log in tmp_path.rglob("*.log"):
        assert not any(hashed in entry.data for entry in read_log_file(log.read_bytes())[1])

    (tmp_path / "group_2").rename(tmp_path / "lost")
    flags = [str(tmp_path), "--until", max(states), "--replace", other.flag]
    assert restore(flags) == 1
    assert "the database one is in group 2, and" in capsys.readouterr().err
    assert restore([*flags, "-d", "new"]) == 0
    assert other.read("new") == ["young"]
    # Without the log of its new group, the latest state of a database is that in which it left.
    assert restore([*flags, "--until=latest", "-d", "one", "--as=left"]) == 0
    assert other.read("left") == ["of one", "first"]


def test_a_backup_in_the_middle_of_a_move(
    site: Groups, other: Groups, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: Capture
) -> None:
    def day(back_up: Callable[[], None]) -> None:
        wanted = [back_up]

        async def write(self: Caller, request: Any) -> Any:
            if wanted and site.groups[2].servers[1].machine.replica.arrivals.blocks.names:
                await asyncio.to_thread(wanted.pop())
            return await unpatched(self, request)

        unpatched = Caller.write
        monkeypatch.setattr(Caller, "write", write)
        site.move("one", 2)
        site.write("one", "after")

    scheduled(site, tmp_path, day)
    assert restore([str(max(tmp_path.glob("*.backup"))), other.flag]) == 0
    assert other.texts() == FIRST_TEXTS
    assert restore([str(tmp_path), "--until=latest", "--replace", other.flag]) == 0
    assert "began before that backup. Another backup is used" in capsys.readouterr().out
    assert other.texts() == site.texts()


def test_a_schedule_finds_a_new_group_and_deletes_its_old_log(
    other: Groups, tmp_path: Path
) -> None:
    def day(back_up: Callable[[], None]) -> None:
        other.run(f"CREATE DATABASE one OPTIONS {{group: {other.add_group()}}}")
        for text in "abc":
            back_up()
            other.write("one", text)

    scheduled(other, tmp_path, day, "--keep=1")
    (kept,) = tmp_path.glob("*.backup")
    heads = [read_log_file(log.read_bytes())[0] for log in tmp_path.glob("group_1/*.log")]
    assert {head.backup for head in heads} == {kept.name}
    assert restore([str(tmp_path), "--until=latest", "-d", "one", "--as=copy", other.flag]) == 0
    assert other.read("copy") == ["a", "b", "c"]


@pytest.mark.slow
@pytest.mark.parametrize("only", ["", "one"])
def test_a_standby_follows_across_moves_on_both_sides(
    site: Groups, other: Groups, monkeypatch: pytest.MonkeyPatch, only: str
) -> None:
    for name in ("POLL_SECONDS", "DIRECTORY_SECONDS", "AGAIN_SECONDS"):
        monkeypatch.setattr(standby_cluster, name, 0.01)
    other.add_group()
    other.run("CREATE DATABASE one OPTIONS {group: 0}")
    said: list[str] = []

    def follow(*, replace: bool) -> Iterator[Any]:
        command = StandbyCluster(site.handle_of(), site.address(), other.handle_of(), only)
        return command.run(replace=replace, report=said.append)

    def catch_up(text: str) -> None:
        site.write("one", text)
        assert any(other.read("one") == site.read("one") for _ in islice(rounds, 100))

    rounds = follow(replace=False)
    catch_up("before")
    site.move("one", 2)
    other.move("one", 1)
    catch_up("after")
    assert not any("copied again" in line for line in said)
    assert only or other.texts() == site.texts()
    with pytest.raises(ClientError):
        other.write("one", "too early")
    take_over(other.handle_of(), only)
    rounds = follow(replace=True)
    catch_up("again")
    assert take_over(other.handle_of(), only).reports
    other.write("one", "its own")


@pytest.mark.slow
@pytest.mark.parametrize("side", ["source", pytest.param("standby", marks=pytest.mark.slow)])
def test_a_standby_passes_over_a_group_without_a_leader(other: Groups, side: str) -> None:
    with Groups(3) as site:
        for name, group in ("one", site.add_group()), ("two", 0):
            site.run(f"CREATE DATABASE {name} OPTIONS {{group: {group}}}")
            other.run(f"CREATE DATABASE {name}")
        source, target = (site, other) if side == "source" else (other, site)
        command = StandbyCluster(source.handle_of(), source.address(), target.handle_of())
        rounds = command.run(replace=False, report=print)
        next(rounds)
        for name, reasons in ("two", [f"group 1 of the {side} has no leader"]), ("one", []):
            site.set_majority(1, not reasons)
            source.write(name, "new")
            command._directory_due = 0.0
            assert [lag.reason for lag in next(rounds).lags if lag.name == "one"] == reasons
            assert target.read(name) == ["new"]


def test_erasure_covers_what_a_move_has_left(site: Groups) -> None:
    def holding() -> list[int]:
        disks = [site.do(group.servers[1].disk.files.copy) for group in site.groups]
        return [n for n, files in enumerate(disks) if any(b"a secret" in f for f in files.values())]

    site.write("one", "a secret")
    site.move("one", 2)
    site.run("MATCH (n {text: 'a secret'}) DELETE n", "one")
    assert 1 in holding()
    with site.hurrying():
        assert site.run("ERASE DELETED DATA FROM one") == []
    assert holding() == []
    assert site.texts() == FIRST_TEXTS


def test_status_health_and_metrics_name_a_group_without_a_leader(capsys: Capture) -> None:
    def status(expected: int) -> dict[str, Any]:
        assert administration_commands.status(["--json", site.flag]) == expected
        return json.loads(next(x for x in capsys.readouterr().out.splitlines() if x[:1] == "{"))

    with Groups(3) as site:
        leader = 1 + site.leader_of(site.add_group()) % 3
        assert (
            administration_commands.transfer_leadership([f"{leader}", "--group=1", site.flag]) == 0
        )
        site.until(lambda: site.leader_of(1) == leader, "the new leader")
        found = status(0)
        assert [group["leader"] for group in found["groups"]] == [site.leader(), leader]
        assert (found["can_lose"], site.page("/health/caught-up").status) == (1, 200)
        assert (
            'rayft_server_up{group="1",rayft_group="1",server="1"} 1.0'
            in site.page("/metrics").text
        )

        site.set_majority(1, False)
        found = status(1)
        assert found["problems"] == ["group 1: no server leads"]
        assert not any(server["may_be_stopped"] for server in found["servers"])
        paths = "writable", "writable?group=1", "writable?group=7", "caught-up"
        assert [site.page(f"/health/{path}").status for path in paths] == [200, 503, 404, 200]
