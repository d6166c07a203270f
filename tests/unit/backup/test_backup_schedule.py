"""Backups on a schedule: when they are made, which are kept, and where they lie."""

import socket
import sys
import urllib.request
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from rayft.actors.database.storage.backup_file import BackupHead, LogPlace, write_graph
from rayft.actors.database.storage.backup_manifest import BackupJobKind
from rayft.backup.files import BackupRefused, inspect_backup
from rayft.backup.leases import Lease
from rayft.backup.locations import location_of, resolve
from rayft.backup.schedule import BackupMetrics, BackupSchedule
from rayft.graph.storage.store import Root

HOUR = timedelta(hours=1)
START = datetime(2026, 12, 24, 6, tzinfo=UTC)


def rows(index: int = 9, cluster_id: str = "ab" * 16) -> list[bytes]:
    result = write_graph(Root.empty(), LogPlace(index, 2, cluster_id), "2026-12-24T06:00:00Z")
    return list(result)


class Ended(BaseException):
    pass


class Clock:
    """Time passes only while somebody sleeps, and ends ``hours`` after the start."""

    def __init__(self, hours: float) -> None:
        self.now, self.end = START, START + hours * HOUR

    def seconds(self) -> float:
        return (self.now - START).total_seconds()

    def sleep(self, seconds: float) -> None:
        self.now += timedelta(seconds=seconds)
        if self.now > self.end:
            raise Ended


def run(
    place: str,
    hours: float,
    keep: int = 0,
    failing: tuple[int, ...] = (),
    wrong: Any = lambda now: timedelta(),
) -> tuple[Any, ...]:
    """Every six hours; ``failing``: which attempts fail. What was said, and the schedule."""
    clock, said, attempts = Clock(hours), [], []
    kept = location_of(place)

    def make(name: str, lease: Lease, job: BackupJobKind) -> BackupHead:
        attempts.append(clock.now)
        if len(attempts) in failing:
            raise BackupRefused("no server answers")
        return kept.receive(name, rows(), lambda *_: None)

    times = {"now": lambda: clock.now + wrong(clock.now), "clock": clock.seconds}
    schedule = BackupSchedule(kept, make, keep, report=said.append, sleep=clock.sleep, **times)
    with pytest.raises(Ended):
        schedule.repeat(6 * HOUR)
    return said, schedule, [(moment - START) / HOUR for moment in attempts]


@pytest.mark.parametrize("place", ["{}/new/folder", "memory://{}/bucket"])
def test_a_day(tmp_path: Path, place: str) -> None:
    place = place.format(tmp_path)
    said, schedule, attempts = run(place, 25, keep=3)
    assert attempts == [0, 6, 12, 18, 24]
    names = [f"rayft-202612{when}0000Z.backup" for when in ("24T18", "25T00", "25T06")]
    assert location_of(place).names() == names
    assert said == [] and not schedule.failing
    (folder, no_name), (parent, name) = resolve(place), resolve(f"{place}/{names[-1]}")
    assert (no_name, name) == ("", names[-1])
    with folder.local_copy(name) as newest, parent.local_copy(name) as named:
        assert inspect_backup(newest) == inspect_backup(named)
    # Whoever starts the command anew gets no backup before it is due, and loses none.
    assert run(place, 1, keep=3, wrong=lambda now: 25 * HOUR)[2] == []
    assert location_of(place).names() == names


@pytest.mark.parametrize("hours", [-100_000, -1, 1, 100_000])
def test_a_step_of_the_clock_moves_no_backup(tmp_path: Path, hours: int) -> None:
    def wrong(now: datetime) -> timedelta:
        return hours * HOUR * (START + 5 * HOUR < now < START + 7 * HOUR)

    assert run(str(tmp_path), 13, wrong=wrong)[2] == [0, 6, 12]


def test_a_backup_from_the_future_does_not_put_off_the_next(tmp_path: Path) -> None:
    run(str(tmp_path), 1, wrong=lambda now: 100_000 * HOUR)
    assert run(str(tmp_path), 1)[2] == [0]


def test_a_backup_for_the_log_moves_no_scheduled_one(tmp_path: Path) -> None:
    clock, place, made = Clock(13), location_of(str(tmp_path)), []

    class Archiver:
        before_backup = backup_made = staticmethod(lambda *_: "")
        wants_backup = property(lambda _: clock.now == START + 7 * HOUR and len(made) == 2)

    def make(name: str, lease: Lease, job: BackupJobKind) -> BackupHead:
        made.append(((clock.now - START) / HOUR, job.is_extra))
        return place.receive(name, rows(), lambda *_: None)

    times = {"now": lambda: clock.now, "clock": clock.seconds, "sleep": clock.sleep}
    with pytest.raises(Ended):
        BackupSchedule(place, make, 2, report=print, archiver=Archiver(), **times).repeat(6 * HOUR)
    assert made == [(0, False), (6, False), (7, True), (12, False)]
    assert [name[15:17] for name in place.names()] == ["12", "13", "18"]


def test_failures_are_said_and_tried_again(tmp_path: Path) -> None:
    said, schedule, attempts = run(str(tmp_path), 7, keep=1, failing=(2, 3))
    assert attempts == pytest.approx([0, 6, 6 + 1 / 12, 6 + 2 / 12])
    assert said[0] == "no backup was made: no server answers. The next attempt is at 12:05 UTC"
    assert len(said) == 2 and not schedule.failing
    # While it fails nothing is deleted.
    assert run(str(tmp_path), 20, keep=1, failing=tuple(range(1, 999)))[1].failing
    assert len(location_of(str(tmp_path)).names()) == 1


def test_only_backups_of_this_cluster_are_deleted(tmp_path: Path) -> None:
    kept = {
        "mine.backup": rows(),
        "rayft-20200101T000000Z.txt": rows(),
        "rayft-20200102T000000Z.backup": [b"of an unknown cluster"],
        "rayft-20200103T000000Z.backup": rows(cluster_id="cd" * 16),
    }
    for name, parts in {**kept, "rayft-20200101T000000Z.backup": rows()}.items():
        (tmp_path / name).write_bytes(b"".join(parts))
    said, _, _ = run(str(tmp_path), 1, keep=1)
    assert sorted(path.name for path in tmp_path.iterdir()) == [
        *kept,
        "rayft-20261224T060000Z.backup",
    ]
    assert "its cluster is unknown" in said[0] and f"another cluster, {'cd' * 16}" in said[1]


def test_a_backup_of_the_same_second_is_not_replaced(tmp_path: Path) -> None:
    location = location_of(str(tmp_path))
    for cluster_id in ("ab" * 16, "cd" * 16):

        def make(
            name: str, lease: Lease, job: BackupJobKind, cluster_id: str = cluster_id
        ) -> BackupHead:
            return location.receive(name, rows(9, cluster_id), lambda *_: None)

        BackupSchedule(location, make, 1, report=print, now=lambda: START).once()
    assert len(location.names()) == 2


def test_a_backup_that_cannot_be_read_back_is_none(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    from fsspec.implementations.memory import MemoryFileSystem

    place = location_of(f"memory://{tmp_path}")
    put = MemoryFileSystem.put_file

    def damaged(self: Any, local: str, remote: str, **options: Any) -> None:
        put(self, local, remote, **options)
        self.pipe_file(remote, self.cat_file(remote)[:-1] + b"?")

    monkeypatch.setattr(MemoryFileSystem, "put_file", damaged)
    with pytest.raises(BackupRefused, match="not a valid backup"):
        place.receive("rayft-20261224T060000Z.backup", rows(), lambda *_: None)
    assert MemoryFileSystem().find(str(tmp_path)) == []


def test_places_that_cannot_be_used(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "file").write_text("")
    for place, reason in [("nowhere://x", "nowhere"), (f"{tmp_path}/file", "File exists")]:
        with pytest.raises(BackupRefused, match=reason):
            location_of(place).names()
    monkeypatch.setitem(sys.modules, "fsspec.core", None)
    with pytest.raises(BackupRefused, match="pip install s3fs"):
        location_of("s3://bucket")


def test_metrics() -> None:
    with socket.create_server(("127.0.0.1", 0)) as found:
        port = found.getsockname()[1]
        with pytest.raises(BackupRefused, match="in use"):
            BackupMetrics(f"127.0.0.1:{port}")
    metrics = BackupMetrics(f"127.0.0.1:{port}")
    metrics.newest("rayft-20261224T060000Z.backup")
    metrics.failed()
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics") as answer:
        told = answer.read().decode()
    numbers = dict(line.rsplit(" ", 1) for line in told.splitlines() if line[0] != "#")
    assert float(numbers["rayft_backup_last_success_timestamp_seconds"]) == START.timestamp()
    assert float(numbers["rayft_backup_failures_total"]) == 1
