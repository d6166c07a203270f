"""A worker that is forked off the fork server is as one that was started by itself."""

import json
import os
import resource
import subprocess
import sys
from pathlib import Path

import pytest

import rayft.actors.platform
from rayft.actors.platform.worker_forks import ForkServer
from rayft.actors.platform.worker_start import worker_command
from tests.system.cluster.running import eventually

pytestmark = pytest.mark.extended(needs="subprocesses")

START = Path(rayft.actors.platform.__file__).parent / "worker_start.py"
STARTS_AND_ENDS = """
from rayft.actors.platform.worker_forks import ForkServer
print(ForkServer([]).process.pid)
"""
WORKER = """
import json, os, sys
print(json.dumps([sys.argv[1:], os.environ.get("MARK"), os.getcwd(), os.getpgid(0) == os.getpid(),
                  os.getppid(), __name__, sorted(map(int, os.listdir("/proc/self/fd")))]))
print("an error", file=sys.stderr)
"""
# The fork server stalls in the middle of a request, until something opens this named pipe.
STALLS_BEFORE_FORKING = """
import os
def stall():
    if os.path.exists({pipe!r}):
        open({pipe!r}).close()
os.register_at_fork(before=stall)
"""
IMPATIENT_START = """
import sys
from rayft.actors.platform import worker_start
worker_start.ANSWER_SECONDS_MAX = 0.3
worker_start.main(*sys.argv[1:])
"""
CONTEXT = "--serialized-runtime-env-context="
PYTHON = "--language=PYTHON"

on_linux = pytest.mark.skipif(sys.platform != "linux", reason="workers are forked on Linux only")


@pytest.fixture
def forks(tmp_path, monkeypatch):
    (tmp_path / "part.py").write_text("version = 1")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    server = ForkServer(["part"])
    with server.process:
        yield server
        server.process.kill()


def start_worker(place, *usual, **options):
    return subprocess.run(
        [sys.executable, "-I", "-S", START, place / "socket", *usual],
        env={**os.environ, "MARK": "ä"},
        cwd=place,
        capture_output=True,
        timeout=60,
        **options,
    )


@on_linux
def test_it_has_its_own_arguments_environment_directory_and_output(forks, tmp_path):
    forks.listen(str(tmp_path / "socket"))
    program = tmp_path / "worker.py"
    program.write_text(WORKER)
    started = start_worker(
        tmp_path, "setup_worker.py", program, "--a=b c", f"{CONTEXT}{{}}", PYTHON
    )
    found, parent = json.loads(started.stdout), forks.process.pid
    assert found == [["--a=b c"], "ä", str(tmp_path), True, parent, "__main__", [0, 1, 2, 3]]
    assert started.stderr == b"an error\n"


@on_linux
def test_it_has_the_limit_on_open_files_of_its_node(forks, tmp_path):
    forks.listen(str(tmp_path / "socket"))
    program = tmp_path / "worker.py"
    program.write_text("from resource import *; print(getrlimit(RLIMIT_NOFILE)[0])")
    limits = 777, resource.getrlimit(resource.RLIMIT_NOFILE)[1]

    def limit():
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)

    assert start_worker(tmp_path, "absent.py", program, PYTHON, preexec_fn=limit).stdout == b"777\n"


@on_linux
def test_a_version_that_was_installed_meanwhile_is_imported(forks, tmp_path):
    forks.listen(str(tmp_path / "socket"))
    program = tmp_path / "setup_worker.py"
    program.write_text("import part; print(part.version)")
    assert start_worker(tmp_path, "absent.py", program, PYTHON).stdout == b"1\n"
    (tmp_path / "part.py").write_text("version = 10")
    assert start_worker(tmp_path, program, "worker.py", PYTHON).stdout == b"10\n"


@on_linux
def test_a_slow_fork_does_not_run_a_worker_that_has_started_by_itself(tmp_path, monkeypatch):
    pipe = tmp_path / "stall"
    (tmp_path / "stalling.py").write_text(STALLS_BEFORE_FORKING.format(pipe=str(pipe)))
    usual = tmp_path / "setup_worker.py"
    usual.write_text(f"print('by itself'); open({str(pipe)!r}, 'w').close()")
    worker = tmp_path / "worker.py"
    worker.write_text("print('forked')")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    server = ForkServer(["stalling"])
    with server.process:
        try:
            path = server.listen(str(tmp_path / "socket"))
            assert start_worker(tmp_path, "absent.py", worker, PYTHON).stdout == b"forked\n"
            os.mkfifo(pipe)
            # The output ends only when the late fork, which has a copy of it, has ended as well.
            command = [sys.executable, "-c", IMPATIENT_START, path, usual, worker, PYTHON]
            assert subprocess.check_output(command, timeout=60) == b"by itself\n"
            pipe.unlink()
            assert start_worker(tmp_path, "absent.py", worker, PYTHON).stdout == b"forked\n"
        finally:
            server.process.kill()


@on_linux
def test_a_second_node_is_given_the_path_of_the_first(forks, tmp_path):
    first, second = str(tmp_path / "socket"), str(tmp_path / "other")
    assert (forks.listen(first), forks.listen(second)) == (first, first)
    assert Path(first).stat().st_mode & 0o777 == 0o600


@on_linux
def test_it_ends_if_its_socket_cannot_be_made(forks, tmp_path):
    forks.listen(str(tmp_path / ("long" * 40)))
    assert forks.process.poll() is not None


@on_linux
def test_it_ends_with_its_parent():
    pid = int(subprocess.check_output([sys.executable, "-c", STARTS_AND_ENDS], timeout=60))
    eventually(lambda: not Path(f"/proc/{pid}/cwd").exists(), "the fork server has ended")


def test_without_a_fork_server_ray_starts_the_worker(tmp_path):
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
