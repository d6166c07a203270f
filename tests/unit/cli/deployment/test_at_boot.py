"""The line in the crontab: there once, gone when it should be, and nobody else's is touched."""

import os
import subprocess
from pathlib import Path

import pytest

from rayft.cli.deployment import at_boot, daemon, last_start

CRONTAB = """#!/bin/sh
if [ "$1" = -l ]; then cat "{file}"; else cat > "{file}"; fi
"""


@pytest.fixture
def table(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    script, file = tmp_path / "crontab", tmp_path / "table"
    script.write_text(CRONTAB.format(file=file))
    script.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    return file


def test_life_of_the_line(table: Path, tmp_path: Path) -> None:
    assert at_boot.remember(["--port=1"], tmp_path / "data") == ""  # there was no crontab at all
    assert len(table.read_text().splitlines()) == 1
    table.write_text("5 4 * * * backup\n" + table.read_text())
    assert at_boot.remember(["--port=2"], tmp_path / "a b%") == ""
    theirs, ours = table.read_text().splitlines()
    assert theirs == "5 4 * * * backup"
    assert ours.startswith("@reboot sh ") and r"a b\%/at_boot.sh' " in ours
    at_boot.forget()
    assert table.read_text() == "5 4 * * * backup\n"


def test_the_server_is_started_as_it_was(
    table: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Cron has next to no environment; TLS between hosts, for one, is switched on by variables."""
    program = tmp_path / "program"
    program.write_text('#!/bin/sh\npwd; env; for word; do echo "word: $word"; done\n')
    program.chmod(0o755)
    monkeypatch.setattr(last_start, "PROGRAM", [str(program)])
    monkeypatch.chdir(tmp_path)
    given = {"RAY_USE_TLS": "1", "RAY_TLS_CA_CERT": "/a 'b'/ca.crt", "RAY_AUTH_MODE": "token"}
    for name, value in {**given, "SSH_CONNECTION": "10.0.0.9"}.items():
        monkeypatch.setenv(name, value)
    assert at_boot.remember(["--port=2", "a b%"], tmp_path / "data") == ""
    script = tmp_path / "data" / "at_boot.sh"
    assert script.stat().st_mode & 0o777 == 0o600

    command = table.read_text().strip().removeprefix("@reboot ")
    done = subprocess.run(["sh", "-c", command], env={}, capture_output=True, text=True, check=True)
    said = done.stdout.splitlines()
    assert said[0] == str(tmp_path)
    assert {f"{name}={value}" for name, value in given.items()} <= set(said)
    assert not [line for line in said if line.startswith("SSH_")]
    assert [line for line in said if line.startswith("word: ")][-2:] == [
        "word: --port=2",
        "word: a b%",
    ]


NEEDED = ["PATH", "PYTHONPATH", "RAY_AUTH_TOKEN", "RAYFT_OLD_AUTH_TOKEN", "NEO4J_AUTH", "no_proxy"]
FOREIGN = ["AWS_SECRET_ACCESS_KEY", "NEO4J_PASSWORD", "RAYFT_SOURCE_PASSWORD", "PYTHON_TOKEN"]


def test_only_needed_and_named_variables_are_saved(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    saved = dict.fromkeys([*NEEDED, "MODEL_KEY"], "x")
    saved |= {"HOME": str(tmp_path), "RAYFT_SAVE_VARIABLES": "UNSET, MODEL_KEY"}
    monkeypatch.setattr(os, "environ", saved | dict.fromkeys(FOREIGN, "secret"))
    assert not last_start.remember(["--port=1"], tmp_path)
    assert last_start.read_start(tmp_path).variables == saved


def test_a_start_cleans_the_scripts_of_an_older_release(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    exports = "export MODEL_KEY=k\nexport PGPASSWORD=secret\nexport RAY_USE_TLS=1"
    scripts = [tmp_path / "last_start.sh", tmp_path / "at_boot.sh"]
    for script in scripts:
        script.write_text(f"#!/bin/sh\ncd {tmp_path} || exit\n{exports}\nexec p start --port=1\n")
    given = {"HOME": str(tmp_path), "RAYFT_SAVE_VARIABLES": "MODEL_KEY"}
    monkeypatch.setattr(os, "environ", given)
    monkeypatch.chdir(tmp_path)
    flags = daemon._with_last_flags([f"--durability_directory={tmp_path}"])
    assert os.environ["PGPASSWORD"] == "secret", "this start still gets all variables"
    assert last_start.remember(flags, tmp_path) == ["PGPASSWORD"]
    for text in map(Path.read_text, scripts):
        assert "secret" not in text
        assert all(part in text for part in ("MODEL_KEY=k", "RAY_USE_TLS=1", "start --port=1"))
    assert not last_start.remember(flags, tmp_path)


def test_without_cron(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    assert "no crontab" in at_boot.remember([], tmp_path / "data")
    assert not (tmp_path / "data").exists()
    at_boot.forget()


@pytest.mark.parametrize("by_older_release", [False, True])
def test_plain_stop_and_start_mean_the_last_start(
    table: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, by_older_release: bool
) -> None:
    data = tmp_path / "my data%"
    flags = ["--server_id=2", "--coordination_config_file=c.json", f"--durability_directory={data}"]
    given = {"HOME": str(tmp_path), "KEPT": "a\n'b' exec", "RAYFT_SAVE_VARIABLES": "KEPT"}
    monkeypatch.setattr(os, "environ", {**os.environ, **given})
    monkeypatch.chdir(tmp_path)
    assert daemon.stop([]) == 0  # nothing was ever started on this host
    at_boot.remember(flags, data)
    if not by_older_release:
        last_start.remember([at_boot.FLAG, *flags], data)
    (data / "server_2.keeper").touch()
    del os.environ["KEPT"]
    monkeypatch.chdir(data)

    assert daemon.stop([f"--durability_directory={tmp_path / 'wrong'}"]) == 1
    assert at_boot.boot_directory() == data
    assert daemon.stop([]) == 0
    assert at_boot.boot_directory() is None
    assert daemon._with_last_flags(["--port=1"]) == ["--port=1"]
    assert daemon._with_last_flags([]) == [at_boot.FLAG, *flags]
    assert (Path.cwd(), os.environ["KEPT"]) == (tmp_path, "a\n'b' exec")


@pytest.mark.parametrize("named", [[], ["--durability_directory=rayft_data"]])
def test_a_moved_directory_starts_at_its_new_place(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, named: list[str]
) -> None:
    monkeypatch.setattr(os, "environ", {"HOME": str(tmp_path)})
    monkeypatch.chdir(tmp_path)
    flags = ["--server_id=2", "--coordination_config_file=c.json", *named]
    last_start.remember(flags, tmp_path / "rayft_data")
    moved = (tmp_path / "rayft_data").rename(tmp_path / "moved")
    options = daemon.parse(daemon._with_last_flags([f"--durability_directory={moved}"]))
    assert (options.server_id, options.durability_directory) == (2, moved)
