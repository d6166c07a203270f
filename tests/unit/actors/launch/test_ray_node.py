"""Ray on a host is told to wait for the others, however long they are away."""

import socket
import subprocess
import tempfile
import threading
import tomllib
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
import ray
from packaging.requirements import Requirement

from rayft.actors.base.config import Member
from rayft.actors.base.errors import RayftError
from rayft.actors.launch import ray_node
from rayft.actors.launch.ray_node import RayNode

ROOT = Path(__file__).parents[4]
GCS_SERVER = Path(ray.__file__).parent / "core" / "src" / "ray" / "gcs" / "gcs_server"
YEAR_SECONDS = 365 * 86_400
CHECKS_SECONDS = 3  # between two health checks, as Ray has it
READY = "Ray runtime started."
GIVEN_UP = "The current node timed out during startup."


class Started(Exception):
    pass


@pytest.fixture
def start_head(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[[Any], RayNode]:
    """Starts a head, with the given stand-in for ``subprocess.Popen``."""
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("RAY_AUTH_TOKEN", "a-token")
    monkeypatch.setenv("RAY_AUTH_MODE", "token")
    monkeypatch.setattr(tempfile, "mkdtemp", lambda **_: str(tmp_path))
    monkeypatch.setattr(ray_node, "_set", lambda _: None)
    monkeypatch.setattr(RayNode, "stop", lambda _: None)
    head = Member(1, "10.0.0.1", 7001)

    def start(popen: Any) -> RayNode:
        monkeypatch.setattr(subprocess, "Popen", popen)
        return RayNode.start(head, head, tmp_path / "gcs", has_bridge=True)

    return start


class SlowRay:
    """Stands in for ``ray start`` and for the clock. Each start prints a line after some time."""

    def __init__(self, starts: list[tuple[float, str]]) -> None:
        self.starts = starts
        self.now = 0.0

    def __call__(self, command: list[str], *, stdout: Any, **_: Any) -> SlowRay:
        seconds, self._line = self.starts.pop(0)
        self._due = self.now + seconds
        self._output = Path(stdout.name)
        return self

    def monotonic(self) -> float:
        return self.now

    def sleep(self, seconds: float) -> None:
        self.now += seconds
        if self.now >= self._due:
            self._output.write_text(self._line)

    def poll(self) -> int | None:
        return 1 if self.now >= self._due and self._line != READY else None


@pytest.mark.parametrize(
    ("starts", "outcome"),
    [
        ([(170, READY)], Started),
        ([(35, GIVEN_UP), (35, GIVEN_UP), (100, READY)], Started),
        ([(35, GIVEN_UP)] * 3, RayftError),
        ([(1, "the port is taken")], RayftError),
        ([(YEAR_SECONDS, READY)], RayftError),
    ],
)
def test_a_start_is_repeated_only_if_ray_has_given_up(
    start_head, monkeypatch, starts, outcome
) -> None:
    slow_ray = SlowRay([*starts])
    monkeypatch.setattr(ray_node, "time", slow_ray)
    monkeypatch.setattr(ray_node, "is_running", lambda: False)
    monkeypatch.setattr(ray_node, "connect_ray", Mock(side_effect=Started))
    with pytest.raises(outcome):
        start_head(slow_ray)
    assert not slow_ray.starts


def test_no_host_is_given_up_after_a_long_partition(start_head) -> None:
    """Ray's own limits are a minute and some checks. All hosts then restart when it heals."""
    environment: dict[str, str] = {}

    def start(command: list[str], *, env: dict[str, str], **_: Any) -> None:
        environment.update(env)
        raise Started

    with pytest.raises(Started):
        start_head(start)

    patience = {
        "gcs_rpc_server_reconnect_timeout_s": 1,
        "health_check_failure_threshold": CHECKS_SECONDS,
        "raylet_liveness_self_check_interval_ms": 0.001,
    }
    known = GCS_SERVER.read_bytes()
    for name, seconds in patience.items():
        assert int(environment[f"RAY_{name}"]) * seconds > YEAR_SECONDS
        assert name.encode() in known, "this Ray has another name for it"


def test_each_ray_that_is_allowed_keeps_the_heads_tables_on_disk() -> None:
    """Ray has RocksDB for them since 2.57. Without them, a head that comes back knows no host."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]
    (allowed,) = (one for one in map(Requirement, project["dependencies"]) if one.name == "ray")
    assert ray.__version__ in allowed.specifier
    assert "2.56.1" not in allowed.specifier
    assert b"gcs_storage_path" in GCS_SERVER.read_bytes()


def test_a_full_or_emptied_temporary_directory_is_noticed(tmp_path, monkeypatch) -> None:
    node = RayNode(None, tmp_path, "")
    assert "were deleted" in node.directory_problem()
    (tmp_path / "job").touch()
    assert node.directory_problem() == ""
    monkeypatch.setattr(ray_node, "TEMPORARY_BYTES_MIN", 2**70)
    assert "is full" in node.directory_problem()


POD = Member(1, "rayft-1.rayft", 7001)
FORMER_ADDRESS = "203.0.113.1"  # reserved for documentation, so no host has it


@pytest.fixture
def name_server(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Its next answers, of which "" is an unknown name. After those it gives the former address."""
    answers: list[str] = []

    def resolve(*_: object, **__: object) -> list[Any]:
        if not (address := answers.pop(0) if answers else FORMER_ADDRESS):
            raise socket.gaierror("unknown")
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (address, 0))]

    monkeypatch.setattr(socket, "getaddrinfo", resolve)
    monkeypatch.setattr(ray_node, "_own_addresses", {})
    return answers


def test_a_new_pod_waits_for_its_name_and_keeps_its_address(name_server: list[str]) -> None:
    name_server += ["", FORMER_ADDRESS, "127.0.0.1"]
    reports: list[str] = []
    assert ray_node.wait_for_own_address(POD, threading.Event(), reports.append)
    assert "cannot be resolved" in reports[0]
    assert f"resolves to {FORMER_ADDRESS}" in reports[1]
    assert ray_node.address_of(POD.host) == "127.0.0.1"


@pytest.mark.usefixtures("name_server")
def test_the_wait_for_a_name_ends(monkeypatch: pytest.MonkeyPatch) -> None:
    stopped = threading.Event()
    assert not ray_node.wait_for_own_address(POD, stopped, lambda _: stopped.set())
    monkeypatch.setattr(ray_node, "OWN_NAME_SECONDS_MAX", -1.0)
    with pytest.raises(RayftError, match=r"is not this host\. Correct --server_id"):
        ray_node.wait_for_own_address(POD, threading.Event(), print)


def test_a_mac_is_told_which_loopback_address_it_lacks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ray_node, "LOOPBACK", FORMER_ADDRESS)
    with pytest.raises(RayftError, match="ifconfig lo0 alias"):
        ray_node.wait_for_own_address(Member(1, "localhost", 7001), threading.Event(), print)
