"""A server's heartbeat, as another process sees it."""

import signal
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from rayft.actors.database.rpc.shared_heartbeat import HeartbeatReader, HeartbeatRecord

PROGRAM = """
import pathlib, sys
from rayft.actors.database.rpc.shared_heartbeat import HeartbeatWriter
sys.platform = sys.argv[1]
heartbeat = HeartbeatWriter(pathlib.Path(sys.argv[2]))
print(heartbeat.path, flush=True)
input()
heartbeat.write(1, 2, 3, 4)
input()
"""


def eventually(probe: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 60
    while not probe():
        assert time.monotonic() < deadline
        time.sleep(0.005)


@pytest.mark.parametrize("platform", sorted({sys.platform, "darwin"}))
def test_a_stopped_or_dead_process_is_not_running(platform: str, tmp_path: Path) -> None:
    command = [sys.executable, "-c", PROGRAM, platform, str(tmp_path)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as server:
        assert server.stdin is not None and server.stdout is not None
        try:
            heartbeat = HeartbeatReader(server.stdout.readline().decode().strip(), server.pid)
            assert heartbeat.read() == HeartbeatRecord(0, 0, 0, 0)
            server.stdin.write(b"\n")
            server.stdin.flush()
            eventually(lambda: heartbeat.read() == HeartbeatRecord(1, 2, 3, 4))
            assert heartbeat.is_running()
            server.send_signal(signal.SIGSTOP)
            eventually(lambda: not heartbeat.is_running())
            server.send_signal(signal.SIGCONT)
            eventually(heartbeat.is_running)
        finally:
            server.kill()
        eventually(lambda: not heartbeat.is_running())  # a zombie
    assert not heartbeat.is_running()
