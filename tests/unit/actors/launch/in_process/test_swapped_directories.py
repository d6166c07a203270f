"""A database whose directory is renamed leaves the one that takes its place alone."""

import os
from pathlib import Path
from typing import Any

import pytest

import rayft
from rayft.actors.base import logs
from rayft.actors.launch.in_process.database import InProcessDatabase

pytestmark = pytest.mark.extended(needs="whole servers")


def contents(root: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in root.rglob("*") if path.is_file()}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("shared", [False, True])
def test_writes_go_to_the_directory_that_was_opened(
    shared: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    live, old, rebuilt = tmp_path / "live", tmp_path / "old", tmp_path / "rebuilt"
    with rayft.open(rebuilt, shared=shared) as db:
        db.query("CREATE (:Rebuilt)")
    # All that follows happens before the database notices the move, and closes itself.
    monkeypatch.setattr(InProcessDatabase, "is_in_place", lambda _: True)
    monkeypatch.setattr(logs, "LOG_BYTES_MAX", 100)
    with rayft.open(live, shared=shared) as db:
        live.rename(old)
        rebuilt.rename(live)
        before = contents(live)
        for number in range(10):
            db.query("CREATE (:Old {text: $text})", text=str(number) * 2_000_000)
        db.query("CREATE SNAPSHOT")
        db.query("CREATE (:Old)")
    assert contents(live).keys() == before.keys() and contents(live) == before
    with rayft.open(old) as db:
        assert db.query("MATCH (n:Old) RETURN count(n)").single()[0] == 11


def test_logs_rotate_in_the_folder_that_was_opened(tmp_path: Path, monkeypatch: Any) -> None:
    monkeypatch.setattr(logs, "LOG_BYTES_MAX", 100)
    live, old = tmp_path / "live", tmp_path / "old"
    rotating, following = logs.event_file(live / "a", 1), logs.event_file(live / "a", 1, None)
    live.rename(old)
    live.mkdir()
    for number in range(5):
        rotating({"n": number})
        following({"n": number})
    assert not os.listdir(live) and sorted(os.listdir(old)) == ["a", "a.1", "a.2"]
    for name, number in (("a", 4), ("a.1", 3), ("a.2", 2)):
        assert (old / name).read_text().count(f'"n": {number}') == 2
