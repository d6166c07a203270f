"""A standby mends its copies by itself, says what is behind, and keeps what only it has."""

import re
import time
from collections.abc import Callable, Iterator
from itertools import islice
from pathlib import Path

import pytest

from rayft.actors.database.gateway.connections.metrics import Metrics
from rayft.backup.standby import cluster as standby_cluster
from rayft.backup.standby import database as standby
from rayft.backup.standby.cluster import StandbyCluster
from rayft.backup.standby.database import NotFollowing, StandbyProgress
from rayft.backup.standby.take_over import take_over
from rayft.backup.standby.users_and_functions import FollowChoice
from rayft.backup.upload import Uploader
from rayft.cli.backup_commands import backup, restore
from rayft.cli.standby_command import follow
from rayft.client.errors import QueryError
from tests.servers.life.site import ADMINISTRATOR, PASSWORD, Site

pytestmark = pytest.mark.extended(needs="whole servers")

Capture = pytest.CaptureFixture[str]


class Pair:
    """A source and its standby. ``source`` can be replaced, as the cluster at an address can."""

    def __init__(self, source: Site, target: Site) -> None:
        self.source, self.target = source, target
        self.address = f"bolt://{source.address()}"
        self.followed = source.handle_of()
        self.restart()

    def move_address(self, source: Site, user: str = ADMINISTRATOR) -> None:
        """Let the source's address lead to another cluster, under a running command."""
        pool = self.followed._pool
        self.source = source
        pool.place = source.handle_of(user)._pool.place
        while connection := pool._take_idle():
            connection.close()

    def restart(self, *, replace: bool = False, confirmed: str = "", users=None) -> Pair:
        choice = FollowChoice(users)
        command = StandbyCluster(self.followed, self.address, self.target.handle_of(), "", choice)
        self.rounds = command.run(replace=replace, report=print, confirmed=confirmed)
        return self

    def until(
        self, is_done: Callable[[StandbyProgress], object] = lambda one: not one.lags
    ) -> None:
        assert any(map(is_done, islice(self.rounds, 300)))

    def count(self, name: str) -> int:
        return int(self.target.run("MATCH (n) RETURN count(n)", name)[0][0])

    def problems(self) -> str:
        problems = " ".join(self.target.status().problems)
        metrics = self.target.wait(Metrics(self.target.routers[1]).text())
        assert ('rayft_standby_healthy{server="1"} 0.0' in metrics) == bool(problems)
        return problems


@pytest.fixture
def pair(monkeypatch: pytest.MonkeyPatch) -> Iterator[Pair]:
    monkeypatch.setenv("NEO4J_USERNAME", ADMINISTRATOR)
    monkeypatch.setenv("NEO4J_PASSWORD", PASSWORD)
    for name in ("POLL_SECONDS", "DIRECTORY_SECONDS", "AGAIN_SECONDS"):
        monkeypatch.setattr(standby_cluster, name, 0.01)
    with Site(1) as source, Site(1) as target:
        source.run("CREATE DATABASE sales")
        for name in ("neo4j", "sales"):
            source.run("CREATE ()", name)
        pair = Pair(source, target)
        pair.until()
        yield pair


def before_each_upload(monkeypatch: pytest.MonkeyPatch, act: Callable[[], object]) -> None:
    send = Uploader.send
    monkeypatch.setattr(Uploader, "send", lambda *given, **more: (act(), send(*given, **more)))


@pytest.mark.slow
def test_a_database_is_copied_anew(
    pair: Pair, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    source, file, seen = pair.source, str(tmp_path / "sales.backup"), []
    assert backup([file, "-d", "sales", "-a", source.address()]) == 0
    before_each_upload(monkeypatch, lambda: seen.append((pair.count(name), pair.problems())))
    for name in ("neo4j", "sales"):
        source.run(f"ALTER DATABASE {name} SET OPTION pastRetention '1 day'")
        source.run("CREATE ()", name)
        bookmark = source.bookmark
        source.run("CREATE ()", name)
        pair.until()
        source.run(f"RESET DATABASE {name} TO '{bookmark}'")
        pair.until()
        assert seen[-1][0] == 3 and f"{name} is behind: it is being copied again" in seen[-1][1]
        assert (pair.count(name), pair.problems()) == (2, "")
    monkeypatch.setattr(standby, "RECORD_BYTES_MAX", 10_000)
    source.run("CREATE ({text: $text})", "sales", text="x" * 20_000)
    pair.until()
    assert pair.count("sales") == 3 and "too large" in seen[-1][1]
    assert restore([file, "--as", "copy", "-a", source.address()]) == 0
    source.run("RENAME DATABASE sales TO old")
    source.run("RENAME DATABASE copy TO sales")
    pair.until(lambda one: one.databases == 3 and not one.lags)
    assert [pair.count("sales"), pair.count("old")] == [1, 3]
    name = "old"  # which must stay until its successor is whole
    source.run("RENAME DATABASE old TO older")
    pair.until(lambda _: not pair.target.run("SHOW DATABASE old"))
    assert seen[-1][0] == pair.count("older") == 3


@pytest.mark.slow
def test_stopped_databases_are_whole(pair: Pair, capsys: Capture) -> None:
    pair.source.run("CREATE DATABASE archive")
    for name in ("archive", "sales"):
        pair.source.run("UNWIND range(1, 9000) AS x CREATE ({x: randomUUID()})", name)
        pair.source.run(f"STOP DATABASE {name}")
    pair.source.run("ALTER DATABASE sales SET OPTION memoryLimit 100000")
    pair.until(lambda one: len(one.skipped) == 2 and not one.lags)
    assert (pair.count("archive"), pair.count("sales"), pair.problems()) == (9000, 9001, "")
    capsys.readouterr()
    pair.restart().until()
    assert "copied" not in capsys.readouterr().out
    pair.source.run("START DATABASE archive")
    pair.source.run("CREATE ()", "archive")
    pair.until(lambda _: pair.count("archive") == 9001)


@pytest.mark.parametrize("is_lost", [False, True])
def test_what_is_behind_is_said(pair: Pair, capsys: Capture, is_lost: bool) -> None:
    pair.target.run("ALTER DATABASE neo4j SET ACCESS READ ONLY")
    for name in ("neo4j", "neo4j", "sales"):
        pair.source.run("CREATE ()", name)
    pair.until(lambda one: one.lags)
    assert pair.count("sales") == 2
    pair.target.checkpoint(1)
    pair.target.kill(1)
    pair.target.start(1)
    assert "neo4j is behind: The database 'neo4j' is read-only" in pair.problems()
    if is_lost:
        pair.source.kill_gateway(1)
    assert follow(["--take-over", "-a", pair.target.address()]) == 0
    warning = "warning: neo4j is behind" if is_lost else "warning: neo4j is 2 transactions behind"
    said = capsys.readouterr()
    assert warning in said.err and not pair.problems()


def test_later_denials_hold_on_a_standby_with_its_own_users(pair: Pair, capsys: Capture) -> None:
    def on(site: Site, *statements: str) -> None:
        for statement in statements:
            site.run(statement)

    def seen(name: str) -> int:
        with pair.target.driver_of("bob").session(database=name) as session:
            return session.run("MATCH (n) RETURN count(n)").single()[0]

    pair.restart(users=False).until()
    for site in (pair.source, pair.target):
        on(site, f"CREATE USER bob SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED")
        on(site, "GRANT ROLE reader TO bob")
    on(pair.source, "CREATE ROLE blind", "GRANT ROLE blind TO bob")
    on(pair.source, "DENY TRAVERSE ON GRAPH sales TO blind")
    pair.until(lambda one: one.lags)
    assert "you run CREATE ROLE blind, GRANT ROLE blind TO bob" in pair.problems()
    on(pair.target, "CREATE ROLE blind")
    pair.until(lambda _: "you run GRANT ROLE blind TO bob" in pair.problems())
    on(pair.target, "GRANT ROLE blind TO bob")
    pair.until()
    assert (seen("sales"), seen("neo4j"), pair.problems()) == (0, 1, "")
    on(pair.source, "DENY TRAVERSE ON GRAPH * TO blind", "CREATE ROLE late")
    on(pair.source, "DENY WRITE ON GRAPH neo4j TO late")
    assert follow(["--take-over", "-a", pair.target.address()]) == 0
    assert seen("neo4j") == 0 and "you run CREATE ROLE late" in capsys.readouterr().err


def test_a_command_that_has_ended_is_noticed(pair: Pair, monkeypatch: pytest.MonkeyPatch) -> None:
    assert not pair.problems()
    monkeypatch.setattr("rayft.actors.database.jobs.decision.SILENT_SECONDS", 0.0)
    assert "has not reported since" in pair.problems()


def refusal_code(pair: Pair, reason: str) -> str:
    with pytest.raises(NotFollowing, match=reason) as refusal:
        pair.until()
    return re.findall(r"--confirm (\w+)", str(refusal.value))[0]


def test_an_empty_source_needs_a_decision(pair: Pair) -> None:
    with Site(1) as other:
        pair.move_address(other)
        refusal_code(pair, "is another cluster")
        code = refusal_code(pair.restart(replace=True), "is another cluster")
        assert pair.count("neo4j") == pair.count("sales") == 1 and code in pair.problems()
        pair.restart(replace=True, confirmed=code).until()
        assert pair.count("neo4j") == 0
    with Site(1) as other:
        pair.move_address(other)
        refusal_code(pair.restart(replace=True, confirmed=code), "is another cluster")


def test_writes_after_a_take_over_need_a_decision(pair: Pair) -> None:
    take_over(pair.target.handle_of())
    pair.restart(replace=True).until()  # nothing was written
    take_over(pair.target.handle_of())
    pair.target.run("CREATE ()", "sales")
    refusal_code(pair.restart(replace=True), "it took over at")
    Pair(pair.target, pair.source).restart(replace=True).until()
    take_over(pair.source.handle_of())
    pair.restart(replace=True).until()
    assert (pair.count("sales"), pair.problems()) == (2, "")


@pytest.mark.slow
@pytest.mark.parametrize("hours", [-1, 1])
def test_no_clock_decides_which_take_over_was_the_last(pair: Pair, hours: int) -> None:
    runtime = pair.target.servers[0].machine.executor.runtime
    object.__setattr__(runtime, "time_of_day", lambda: time.time() + 3_600 * hours)
    take_over(pair.target.handle_of())
    pair.target.run("CREATE ()", "sales")
    back = Pair(pair.target, pair.source)
    back.restart(replace=True).until()
    take_over(pair.source.handle_of())
    pair.source.run("CREATE ()", "sales")
    refusal_code(back.restart(replace=True), "it took over at")
    pair.restart(replace=True).until()
    assert pair.count("sales") == 3


def test_a_user_who_may_not_restore_the_source_can_follow_it(pair: Pair) -> None:
    source = pair.source
    source.run(f"CREATE USER copier SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED")
    source.run("CREATE ROLE careful")
    source.run("DENY DROP DATABASE ON DBMS TO careful")
    source.run("GRANT ROLE admin, careful TO copier")
    source.run("CREATE ()", "sales")
    pair.move_address(source, "copier")
    pair.restart().until(lambda _: pair.count("sales") == 2)


def test_no_copy_arrives_after_a_take_over(pair: Pair, monkeypatch: pytest.MonkeyPatch) -> None:
    pair.source.run("CREATE OR REPLACE DATABASE neo4j")
    before_each_upload(monkeypatch, lambda: take_over(pair.target.handle_of()))
    with pytest.raises((QueryError, NotFollowing), match="has taken over"):
        pair.until()
    assert (pair.count("neo4j"), pair.problems()) == (1, "")
