"""``backup`` and ``restore`` as users call them, while the clocks of server and tool are wrong."""

import re
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path

import pytest
from bolt_cluster import BoltCluster
from little_cluster import LittleCluster

import rayft
from rayft.backup import log_archive, making, schedule
from rayft.cli.backup_commands import backup, restore

pytestmark = pytest.mark.extended(needs="whole servers")

Capture = pytest.CaptureFixture[str]
HOUR, YEARS = 3_600, 10 * 365 * 86_400
WRONG = pytest.mark.parametrize("wrong", [HOUR, -HOUR, YEARS, -YEARS])


class Host:
    """One server and the tools beside it. Their clock is ``wrong`` by so many seconds."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.wrong = folder, 0

    def time(self) -> float:
        return time.time() + self.wrong

    @contextmanager
    def new_cluster(self) -> Iterator[None]:
        with BoltCluster(1) as self.cluster:
            self.cluster.leader()
            with rayft.connect(self.cluster.address()) as self.db:
                yield

    def set_clock(self, wrong: int, *, is_measured: bool = True) -> None:
        """Step the clock. No step is measured if the server starts with the new time."""
        machine = self.cluster.cluster.servers[1].machine

        def step() -> None:
            self.wrong = wrong
            if not is_measured and hasattr(machine.executor, "wall_clock"):
                machine.executor.wall_clock.accept_step()
            machine.sweep(self.cluster.cluster.now)

        self.cluster.do(step)

    def write(self) -> str:
        """Create a node, and return a true time of the resulting state."""
        self.db.query("CREATE ()").consume()
        time.sleep(0.01)  # the log has times in milliseconds
        moment = datetime.now(UTC).isoformat()
        time.sleep(0.01)
        return moment

    def back_up(self, *flags: str) -> None:
        assert backup([str(self.folder), "-a", self.cluster.address(), *flags]) == 0

    def restored(self, *flags: str, source: str = "") -> int | None:
        """The number of nodes that a restore brings; None if it is refused."""
        copy = ["-d", "neo4j", "--as", "copy", "--replace", "-a", self.cluster.address()]
        if restore([str(self.folder / source), *copy, *flags]):
            return None
        return self.db.use("copy").query("MATCH (n) RETURN count(n)").single()[0]

    def names(self) -> list[str]:
        return sorted(path.name for path in self.folder.glob("*.backup"))

    def scheduled(self, day: Callable[[Callable[[], object]], None], *flags: str) -> None:
        """Run ``backup --every`` during ``day``, which gets a function that makes a backup."""

        def repeat(self: schedule.BackupSchedule, every: object) -> None:
            self.once(every)
            day(lambda: self.once(every))
            raise KeyboardInterrupt

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(schedule.BackupSchedule, "repeat", repeat)
            patch.setattr("signal.signal", lambda *_: None)
            patch.setattr(log_archive, "LAST_TURN_SECONDS_MAX", 60.0)
            self.back_up("--every=1d", *flags)


@pytest.fixture
def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Host]:
    host = Host(tmp_path)

    class Clock(datetime):
        @classmethod
        def now(cls, tz: object = None) -> datetime:
            return datetime.fromtimestamp(host.time(), tz)

    for module in (schedule, log_archive):
        monkeypatch.setattr(module, "datetime", Clock)
    clocks = {"time_of_day": host.time}
    monkeypatch.setattr(LittleCluster, "further_surroundings", lambda *_: clocks)
    with host.new_cluster():
        runtime = host.cluster.cluster.servers[1].machine.executor.runtime
        object.__setattr__(runtime, "now", lambda: int(host.time() * 10**9))
        yield host


@pytest.mark.sampled(1)
@WRONG
@pytest.mark.parametrize("is_ranked", [True, False], ids=["now", "as release 0.8.0"])
def test_the_newest_backups_are_kept_and_restored(
    host: Host, wrong: int, is_ranked: bool, monkeypatch: pytest.MonkeyPatch, capsys: Capture
) -> None:
    if not is_ranked:
        monkeypatch.setattr(making, "rank_of_new", lambda *_: 0)
    warnings = []
    for seconds in (wrong, 0, 0) if wrong > 0 else (0, wrong, wrong):
        host.set_clock(seconds)
        host.write()
        host.back_up("--keep=2")
        capsys.readouterr()
        assert (
            host.restored("--until=latest")
            == host.db.query("MATCH (n) RETURN count(n)").single()[0]
        )
        warnings.append("counts as the newest" in capsys.readouterr().err)
    assert warnings[:2] == [False, not is_ranked]
    assert [host.restored(source=name) for name in host.names()] == [2, 3]


@pytest.mark.sampled(1)
@WRONG
def test_a_restored_cluster_has_the_newer_backup(host: Host, wrong: int) -> None:
    host.set_clock(max(wrong, 0))
    for _ in range(9):
        host.write()
    host.back_up()
    with host.new_cluster():
        host.set_clock(min(wrong, 0))
        assert restore([str(host.folder), "-a", host.cluster.address()]) == 0
        host.write()
        host.back_up()
        assert host.restored("--until=latest") == 10


@pytest.mark.sampled(1)
@WRONG
@pytest.mark.parametrize("is_measured", [True, False], ids=["step", "restart"])
def test_a_moment_is_restored_or_called_ambiguous(
    host: Host, wrong: int, is_measured: bool, capsys: Capture
) -> None:
    moments = []

    def day(back_up: Callable[[], object]) -> None:
        for seconds in (0, wrong, 0, 0):
            host.set_clock(seconds, is_measured=is_measured)
            moments.append(host.write())
            if seconds:
                back_up()
        host.write()

    host.scheduled(day, "--keep=2")
    assert host.restored("--until=latest") == 5
    for count, moment in enumerate(moments, 1):
        capsys.readouterr()
        if (found := host.restored("--until", moment)) is None and not is_measured:
            named = re.findall(r"rayft:v1:\d+", capsys.readouterr().err.partition("ambiguous")[2])
            assert count in [host.restored("--until", bookmark) for bookmark in named]
        else:
            assert found == count
    assert backup([str(host.folder), "--verify"]) == 0
    assert re.search(r"Every bookmark can.*the clock went from", capsys.readouterr().out, re.DOTALL)


@pytest.mark.sampled(1)
@WRONG
def test_the_latest_state_is_the_end_of_the_log(host: Host, wrong: int) -> None:
    """The backup has a later time than all writes after it."""

    def day(back_up: Callable[[], object]) -> None:
        host.set_clock(min(wrong, 0))
        host.write()

    host.set_clock(max(wrong, 0))
    host.scheduled(day)
    assert host.restored("--until=latest") == 1


def test_bookmarks_that_cannot_be_restored(host: Host, capsys: Capture) -> None:
    host.scheduled(lambda back_up: host.write())
    for until, words in [
        (
            "rayft:v1:999",
            r"cannot be restored from here. The archived log reaches from rayft:v1:\d",
        ),
        ("rayft:v1:3,rayft:v1:4", "several bookmarks of one group"),
        ("rayft:v1:100000000000003", "cannot be restored from here"),
        ("rayft:v1:", "is not a date and time"),
    ]:
        assert host.restored("--until", until) is None
        assert re.search(words, capsys.readouterr().err)
