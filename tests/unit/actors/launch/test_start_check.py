"""A rehearsal runs the real command, and fails exactly where a start would."""

import json
import os
import shutil
import threading
from collections.abc import Callable
from pathlib import Path

import pytest

from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.launch import start_check
from rayft.actors.launch.start_check import StartCheck
from rayft.cli.subcommand import PROGRAM

pytestmark = pytest.mark.extended(needs="subprocesses")


@pytest.fixture
def stopped() -> threading.Event:
    return threading.Event()


@pytest.fixture
def check(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, stopped: threading.Event):
    """The check of a running member, whose directory is locked."""
    for folder in ("work", "import", "packages"):
        (tmp_path / folder).mkdir()
    monkeypatch.chdir(tmp_path / "work")
    (tmp_path / "members.json").write_text(json.dumps([[1, "127.0.0.1", 7001]]))
    (tmp_path / "login").write_text("ada:secret")
    (tmp_path / "token").write_text("token")
    directory = DataDirectory.open(tmp_path / "data" / "server_1", 1)
    directory.join("c" * 32)
    flags = [
        *("--server_id=1", "--auth_enabled", f"--auth_administrator_file={tmp_path}/login"),
        *("--coordination_config_file", f"{tmp_path}/members.json"),
        f"--durability_directory={tmp_path}/data",
        f"--import_directory={tmp_path}/import",
    ]
    environment = {name: value for name, value in os.environ.items() if not name.startswith("RAY")}
    environment["RAY_AUTH_TOKEN_PATH"] = f"{tmp_path}/token"
    environment["PYTHONPATH"] = f"{tmp_path}/packages"
    yield StartCheck([*PROGRAM, *flags], environment, [], stopped)
    stopped.set()
    directory.close()


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("change", "text"),
    [
        (lambda here: (here / "members.json").write_text("[[1,"), "members.json"),
        (lambda here: (here / "import").rmdir(), "import is not there"),
        (lambda here: (here / "work").rmdir(), "working directory was deleted"),
        (lambda here: (here / "token").unlink(), "token cannot be read"),
        (lambda here: (here / "data/host_tls").mkdir(), "host.crt cannot be read"),
        (lambda here: shutil.move(here / "data", here / "moved"), "does not hold its data"),
        (
            lambda here: (here / "members.json").write_text('[[1, "192.0.2.1", 7001]]'),
            "is not this host's",
        ),
    ],
)
def test_what_would_end_a_start(
    check: StartCheck, tmp_path: Path, change: Callable[[Path], object], text: str
) -> None:
    change(tmp_path)
    assert check.rehearse().startswith("would not start again: ")
    assert text in check.problem


@pytest.mark.slow
def test_another_directory_in_the_place_of_the_running_one(
    check: StartCheck, tmp_path: Path
) -> None:
    check.running_directory = DataDirectory.inspect(tmp_path / "data/server_1", 1).directory
    assert not check.rehearse()
    (tmp_path / "data").rename(tmp_path / "hidden")
    DataDirectory.open(tmp_path / "data" / "server_1", 1).close()
    assert "mounted over it" in check.rehearse()


@pytest.mark.slow
def test_a_broken_package_counts_until_a_full_rehearsal_succeeds(
    check: StartCheck, tmp_path: Path
) -> None:
    (tmp_path / "packages/numpy.py").write_text("raise ImportError('half installed')")
    assert "half installed" in check.rehearse(is_planned_restart=True)
    assert "half installed" in check.rehearse()
    shutil.rmtree(tmp_path / "packages")
    (tmp_path / "login").unlink()
    before = set(tmp_path.rglob("*"))
    assert not check.rehearse()
    assert set(tmp_path.rglob("*")) == before


def test_a_changed_file_is_noticed_and_so_is_its_repair(
    check: StartCheck, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, stopped: threading.Event
) -> None:
    monkeypatch.setattr(start_check, "POLL_SECONDS", 0.01)
    monkeypatch.setattr(start_check, "RETRY_SECONDS", 3600)
    said: list[str] = []

    def repair(line: str) -> None:
        said.append(line)
        if check.problem:
            (tmp_path / "away").rename(tmp_path / "members.json")
        else:
            stopped.set()

    (tmp_path / "members.json").rename(tmp_path / "away")
    check.watch(repair)
    assert "members.json: the file does not exist" in said[0]
    assert said[1:] == ["this host can start again"]


def test_a_missing_python(stopped: threading.Event) -> None:
    assert "/gone/python cannot be run" in StartCheck(["/gone/python"], {}, [], stopped).rehearse()


@pytest.mark.parametrize(
    ("script", "text"), [("kill -9 $$", "lack of memory"), ("exec sleep 600", "did not finish")]
)
def test_one_rehearsal_without_a_result_raises_no_alarm(
    stopped: threading.Event, monkeypatch: pytest.MonkeyPatch, script: str, text: str
) -> None:
    if "sleep" in script:
        monkeypatch.setattr(start_check, "REHEARSAL_SECONDS_MAX", 0.2)
    check = StartCheck(["/bin/sh", "-c", script], {"PATH": os.defpath}, [], stopped)
    assert not check.rehearse(is_routine=True)
    assert text in check.rehearse(is_routine=True)
    fresh = StartCheck(["/bin/sh", "-c", script], {"PATH": os.defpath}, [], stopped)
    assert text in fresh.rehearse(is_planned_restart=True)
