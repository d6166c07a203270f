"""``rayft start``: which server is this host's, and what is said if that cannot be told."""

import json
import os
import socket
import subprocess
import sys
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from rayft.actors.base.errors import RayftError
from rayft.actors.database.hosts.directories import REPORTS
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.database.storage.start_records import store_name
from rayft.actors.launch.options import parse
from rayft.actors.launch.planning import check
from rayft.cli.deployment import at_boot, daemon, last_start
from rayft.cli.deployment.daemon import DaemonFiles, is_ray_stop
from rayft.cli.stop_command import stop

pytestmark = pytest.mark.extended(needs="subprocesses")

ROOT = Path(__file__).resolve().parents[4]
RAFT = str(ROOT / "raft.json")


@pytest.mark.parametrize(
    ("members", "said"),
    [
        ([[1, "203.0.113.1", 1], [2, "203.0.113.2", 1]], "203.0.113.2) belongs to this host"),
        ([[1, "127.0.0.1", 1], [2, "127.0.0.1", 2]], "can only be reached from their own machine"),
        ([[1, "127.0.0.1", 1], [2, "127.0.0.2", 1], [3, "203.0.113.1", 1]], "several servers for"),
    ],
)
def test_no_server_of_this_host(
    members: list[object], said: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "coordination.json"
    file.write_text(json.dumps(members))
    flags = [f"--coordination_config_file={file}", f"--raft_config_file={RAFT}"]
    with pytest.raises(SystemExit) as end:
        daemon.start([*flags, f"--durability_directory={tmp_path / 'data'}"])
    assert end.value.code == 2
    assert said in capsys.readouterr().err
    assert not (tmp_path / "data").exists()


@pytest.mark.parametrize("command", [daemon.start, stop])
def test_help_is_that_of_the_command(
    command: Callable[[list[str]], int], capsys: pytest.CaptureFixture[str]
) -> None:
    assert command(["--help"]) == 0
    assert capsys.readouterr().out.startswith(f"Usage: rayft {command.name} ")


def test_a_first_start_needs_a_file(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert daemon.start([f"--durability_directory={tmp_path}"]) == 2
    assert "--coordination_config_file" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("name", "has_data", "status"),
    [("staging", True, 2), ("shop", True, 0), ("", True, 0), ("staging", False, 0)],
)
def test_another_name_is_not_saved_for_a_running_server_with_data(
    name, has_data, status, tmp_path, monkeypatch, capsys
):
    monkeypatch.setenv("HOME", str(tmp_path))
    (tmp_path / "c.json").write_text('[[1, "127.0.0.1", 7001]]')
    data = tmp_path / "data"
    directory = DataDirectory.open(data / "server_1", 1, durable=False)
    if has_data:
        directory.join("c" * 32)
    directory.close()
    store_name(data / "server_1", "shop")
    files = DaemonFiles.of(data, 1)
    files.log.write_text("ready: 1 server")
    flags = [f"--coordination_config_file={tmp_path}/c.json", f"--raft_config_file={RAFT}"]
    flags += [f"--durability_directory={data}", *[f"--cluster_name={name}"] * bool(name)]
    with open(files.lock(), "w") as record:
        print('{"pid": 7}', file=record, flush=True)
        assert daemon.start(flags) == status
    assert ("--name shop" in capsys.readouterr().err) is bool(status)
    assert (data / "last_start.sh").exists() is not bool(status)


@pytest.fixture
def refused(tmp_path, monkeypatch):
    """A start in the directory ``data``, and the files of its daemon, which only reports."""
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setattr(at_boot, "boot_directory", lambda: None)
    (tmp_path / "c.json").write_text('[[1, "127.0.0.1", 7001]]')
    flags = [f"--coordination_config_file={tmp_path}/c.json", f"--raft_config_file={RAFT}"]
    flags += [f"--durability_directory={tmp_path}/data", "--server_id=1"]
    files = DaemonFiles.of(tmp_path / "data", 1)
    with open(files.lock(), "w") as record:
        print('{"pid": 7}', file=record, flush=True)
        files.log.write_text(REPORTS)
        yield daemon._StartRequest(check(parse(flags)), flags, is_at_boot=False), files


@pytest.mark.parametrize("earlier", [None, "earlier"])
def test_a_refused_start_is_found_on_a_new_machine(refused, tmp_path, earlier):
    if earlier:
        last_start.point_to(tmp_path / earlier)
    assert daemon._wait_and_record(*refused) == 1
    assert last_start.last_directory() == tmp_path / (earlier or "data")
    assert last_start.read_start(tmp_path / "data") is None


def test_no_start_takes_the_port_of_a_refused_directory(refused, tmp_path, monkeypatch):
    monkeypatch.setattr(daemon, "check_host", lambda _: None)
    last_start.point_to(tmp_path / "data")
    plan = refused[0].plan
    with socket.create_server(("127.0.0.1", 0)) as reporter:
        server = replace(plan.servers[0], channel_port=reporter.getsockname()[1])
        plan = replace(plan, servers=(server,))
        with pytest.raises(RayftError, match=f"{tmp_path}/data; rayft stop ends it"):
            daemon._check_ports(plan)
    daemon._check_ports(plan)


@pytest.mark.parametrize("flag", ["--auth_reset_password", "--auth-reset-password"])
def test_the_reset_of_a_password_holds_for_one_start(refused, tmp_path, monkeypatch, flag):
    started = []

    def start_daemon(request, files):
        started.append(request.arguments)
        request.record()
        return 0

    monkeypatch.setattr(daemon, "_start_daemon", start_daemon)
    monkeypatch.setattr(DaemonFiles, "is_running", lambda _: False)
    monkeypatch.chdir(tmp_path)
    (tmp_path / "login").write_text("ada:her password")
    usual = [*refused[0].arguments, "--auth_enabled", "--auth_administrator_file=login"]
    for arguments in ([*usual, flag], [], [flag], []):
        assert daemon.start(arguments) == 0
        assert "reset" not in (tmp_path / "data/last_start.sh").read_text().rpartition("--")[2]
    assert started == [[*usual, flag], usual, [*usual, flag], usual]


def test_a_joining_host_finds_its_id_among_any(tmp_path: Path) -> None:
    (tmp_path / "c.json").write_text('[[2, "203.0.113.1", 1], [4, "127.0.0.1", 1]]')
    flags = [f"--coordination-config-file={tmp_path}/c.json", "--join", "--channel_port=9"]
    assert daemon._with_own_id(daemon._with_last_flags(flags)) == [*flags, "--server_id=4"]


def test_a_record_is_true_while_it_is_locked(tmp_path: Path) -> None:
    files = DaemonFiles.of(tmp_path, 1)
    assert not files.is_running()
    lock = files.lock()
    assert lock is not None
    os.write(lock, b'{"pid": 7}')
    assert files.is_running() and files.read() == {"pid": 7}
    assert not files.clear()
    os.close(lock)  # as when the process is killed
    assert not files.is_running()
    assert files.clear() and files.read() == {}


def test_who_is_ray_stop() -> None:
    program = "import sys; print(flush=True); sys.stdin.read()"
    for words, expected in (
        (["/usr/bin/ray", "stop"], True),
        (["systemd", "stop"], False),
        (["rayft", "stop", "--durability_directory", "/data/ray"], False),
    ):
        process = subprocess.Popen(
            [sys.executable, "-c", program, *words], stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )
        assert process.stdout is not None
        process.stdout.readline()
        assert is_ray_stop(process.pid) is expected
        process.communicate()
    assert not is_ray_stop(0)


WAIT = """
import os, signal
from rayft.cli.deployment.daemon import _next_signal
wanted = {signal.SIGTERM, signal.SIGCHLD}
signal.pthread_sigmask(signal.SIG_BLOCK, wanted)
print(_next_signal(0.01, wanted))
os.kill(os.getpid(), signal.SIGTERM)
print(_next_signal(60, wanted)[0] == signal.SIGTERM)
"""


@pytest.mark.sampled(1)
@pytest.mark.parametrize("system", ["this", "macos"])
def test_a_wait_for_signals_ends(system: str) -> None:
    """Also where ``sigtimedwait`` is missing."""
    variables = {**os.environ, "PYTHONPATH": f"{ROOT}:{ROOT / 'tests/support' / system}"}
    program = [sys.executable, "-c", WAIT]
    done = subprocess.run(program, env=variables, capture_output=True, text=True, timeout=60)
    assert done.stdout.split() == ["None", "True"], done.stderr


PAUSED = """
import os, signal, subprocess
from rayft.cli.deployment.daemon import _next_signal
signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
pause = subprocess.Popen("sleep 0.1; kill -STOP $PPID; sleep 0.3; kill -CONT $PPID", shell=True)
while pause.poll() is None:
    assert _next_signal(0.2, {signal.SIGTERM}) is None
"""


def test_a_pause_beyond_the_wait_is_no_signal_to_stop() -> None:
    subprocess.run([sys.executable, "-c", PAUSED], check=True, timeout=60)


def test_a_daemon_goes_on_when_its_log_cannot_be_written(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As on a full disk. The command fails once, and then ends well."""
    files = DaemonFiles(tmp_path / "record", tmp_path / "missing" / "log")
    fails_once = 'test -e "$0" || { touch "$0"; exit 1; }'
    monkeypatch.setattr(daemon, "PROGRAM", ["sh", "-c", fails_once])
    monkeypatch.setattr(daemon, "_next_signal", lambda *_: None)
    keeper = daemon._Daemon([str(tmp_path / "has failed")], files)
    assert keeper.run(keeper.begin()) == 0
    assert (tmp_path / "has failed").exists()
