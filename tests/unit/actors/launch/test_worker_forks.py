"""A worker that is forked off the node's agent is as one that was started by itself."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

import rayft.actors.launch
from rayft.actors.launch import worker_forks
from rayft.actors.launch.worker_start import worker_command

START = Path(rayft.actors.launch.__file__).parent / "worker_start.py"
AGENT = """
import signal, sys
from rayft.actors.launch.worker_forks import Forks
signal.signal(signal.SIGCHLD, signal.SIG_IGN)
sys.path.insert(0, "")
forks = Forks(sys.argv[1], ["part"])
forks.prepare()
print("listens", flush=True)
forks.serve(20)
"""
WORKER = """
import json, os, sys
print(json.dumps([sys.argv[1:], os.environ.get("MARK"), os.getcwd(), os.getpgid(0) == os.getpid(),
                  os.getppid(), __name__, sorted(map(int, os.listdir("/proc/self/fd")))]))
print("an error", file=sys.stderr)
"""
CONTEXT = "--serialized-runtime-env-context="
PYTHON = "--language=PYTHON"

on_linux = pytest.mark.skipif(sys.platform != "linux", reason="workers are forked on Linux only")


@pytest.fixture
def agent(tmp_path):
    (tmp_path / "part.py").write_text("version = 1")
    command = [sys.executable, "-c", AGENT, tmp_path / "socket"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, cwd=tmp_path) as process:
        assert process.stdout.readline() == b"listens\n"
        yield process
        assert process.wait(timeout=60) == 0


def start_worker(place, *usual):
    return subprocess.run(
        [sys.executable, "-I", "-S", START, place / "socket", *usual],
        env={**os.environ, "MARK": "ä"},
        cwd=place,
        capture_output=True,
        timeout=60,
    )


@on_linux
def test_it_has_its_own_arguments_environment_directory_and_output(agent, tmp_path):
    program = tmp_path / "worker.py"
    program.write_text(WORKER)
    started = start_worker(
        tmp_path, "setup_worker.py", program, "--a=b c", f"{CONTEXT}{{}}", PYTHON
    )
    found = json.loads(started.stdout)
    assert found == [["--a=b c"], "ä", str(tmp_path), True, found[4], "__main__", [0, 1, 2, 3]]
    assert started.stderr == b"an error\n"


@on_linux
def test_a_version_that_was_installed_meanwhile_is_imported(agent, tmp_path):
    (tmp_path / "part.py").write_text("version = 10")
    program = tmp_path / "setup_worker.py"
    program.write_text("import part; print(part.version)")
    assert start_worker(tmp_path, program, "worker.py", PYTHON).stdout == b"10\n"


def test_without_an_agent_ray_starts_the_worker(tmp_path):
    program = tmp_path / "setup_worker.py"
    program.write_text("import sys; print(sys.argv[1:])")
    started = start_worker(tmp_path, program, "worker.py", PYTHON)
    assert started.stdout.decode() == f"['worker.py', '{PYTHON}']\n"


@pytest.mark.parametrize(
    ("arguments", "command"),
    [
        (["w.py", "--a=1", CONTEXT + "{}", PYTHON], ["w.py", "--a=1"]),
        (["w.py", CONTEXT + json.dumps({"py_executable": sys.executable}), PYTHON], ["w.py"]),
        (["w.py", CONTEXT + '{"py_executable": "/another/python"}', PYTHON], None),
        (["w.py", CONTEXT + '{"env_vars": {"A": "1"}}', PYTHON], None),
        (["w.py", CONTEXT + '{"command_prefix": ["nice"]}', PYTHON], None),
        (["w.jar", CONTEXT + "{}", "--language=JAVA"], None),
        (["-S", "w.py", CONTEXT + "{}", PYTHON], None),
        (["w.py", CONTEXT.rstrip("="), '{"env_vars": {"A": "1"}}', PYTHON], None),
        (["w.py", "--language", "PYTHON"], None),
        (["w.py", PYTHON], ["w.py"]),
    ],
)
def test_only_workers_without_an_environment_of_their_own_are_forked(arguments, command):
    assert worker_command(arguments) == command


@pytest.mark.parametrize(
    ("ray", "system", "can"),
    [("2.61.0", "linux", True), ("2.57.0", "linux", False), ("2.61.0", "darwin", False)],
)
def test_which_hosts_fork_workers(
    monkeypatch: pytest.MonkeyPatch, ray: str, system: str, can: bool
) -> None:
    monkeypatch.setattr(worker_forks, "version", lambda package: ray)
    monkeypatch.setattr("sys.platform", system)
    assert worker_forks.can_fork_workers() is can
