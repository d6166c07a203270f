"""A Ray node starts without the dashboard's agent, and finds what it waits for in its place."""

import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from rayft.actors.platform import ray_patches
from rayft.actors.platform.quiet_agent import DASHBOARD_PORTS, ENVIRONMENT_PORTS
from rayft.actors.platform.ray_patches import with_quiet_agent
from tests.system.cluster.running import eventually

pytestmark = pytest.mark.extended(needs="subprocesses")

PLATFORM = Path(ray_patches.__file__).parent
IDLE = ["-I", "-S", str(PLATFORM / "quiet_agent.py"), "/tmp/a b", "17"]


class Forks:
    def listen(self, path):
        return path


@pytest.mark.parametrize(
    ("ray", "system", "wanted", "patched", "forks"),
    [
        ("2.61.3", "linux", "", True, True),
        ("2.61.0", "darwin", "", True, False),
        ("2.62.0", "linux", "", False, False),
        ("3.0.0.dev0", "linux", "", False, False),
        ("2.61.0", "linux", "0", False, False),
    ],
)
def test_which_ray_is_patched(monkeypatch, ray, system, wanted, patched, forks) -> None:
    monkeypatch.setattr(ray_patches, "version", lambda package: ray)
    monkeypatch.setattr("sys.platform", system)
    monkeypatch.setenv("RAYFT_PATCH_RAY", wanted)
    assert (ray_patches.is_patched(), ray_patches.can_fork_workers()) == (patched, forks)


def test_a_node_gets_another_agent_and_workers_that_are_forked() -> None:
    node = ["raylet", "--session_dir=/tmp/a b", "--node_id=17"]
    agent = "--dashboard_agent_command=x y"
    workers = f"--python_worker_command={sys.executable} setup_worker.py default_worker.py --x=1"
    assert with_quiet_agent([*node, agent, workers], None)[-1] == workers
    *same, agent, workers = with_quiet_agent([*node, agent, workers], Forks())
    assert same == node
    name, _, command = agent.partition("=")
    assert name == "--dashboard_agent_command"
    assert shlex.split(command)[1:] == [*IDLE, *DASHBOARD_PORTS]
    name, _, command = workers.partition("=")
    assert name == "--python_worker_command"
    usual = ["setup_worker.py", "default_worker.py", "--x=1"]
    start = ["-I", "-S", str(PLATFORM / "worker_start.py"), "/tmp/a b/sockets/workers_17"]
    assert shlex.split(command)[1:] == [*start, *usual]


def test_a_small_node_starts_several_forks_at_once() -> None:
    node = ["raylet", "--session_dir=/tmp/a", "--node_id=17", "--dashboard_agent_command=x"]
    for usual, changed in ((1, 8), (32, 32)):
        *_, word = with_quiet_agent([*node, f"--maximum_startup_concurrency={usual}"], Forks())
        assert word == f"--maximum_startup_concurrency={changed}"


def test_a_node_of_the_database_alone_prepares_no_environments() -> None:
    node = ["raylet", "--session_dir=/tmp/a b", "--node_id=17", "--dashboard_agent_command=x"]
    agent = "--runtime_env_agent_command=x y"
    assert with_quiet_agent([*node, agent], Forks())[-1] == agent
    name, _, command = with_quiet_agent([*node, agent], Forks(), alone=True)[-1].partition("=")
    assert name == "--runtime_env_agent_command"
    assert shlex.split(command)[1:] == [*IDLE, *ENVIRONMENT_PORTS]


def test_what_starts_servers_does_not_import_them() -> None:
    """It would take a second more, and 60 MB for as long as they run."""
    program = "import sys, rayft.actors.launch.supervisor; print(*sys.modules)"
    run = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert run.returncode == 0, run.stderr
    assert not {"neo4j", "numpy", "rayft.graph.engine"} & set(run.stdout.split())


def test_the_fork_server_can_be_started_before_ray_is_imported() -> None:
    modules = "rayft.cli.launch_command, rayft.actors.launch.ray_node"
    program = f"import sys, {modules}; print(*sys.modules)"
    run = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert run.returncode == 0, run.stderr
    assert "ray" not in run.stdout.split()


def test_other_programs_of_ray_start_as_they_are() -> None:
    command = ["gcs_server", "--session_dir=/tmp/a", "--node_id=17"]
    assert with_quiet_agent(command, Forks()) == command


def test_the_agent_says_that_it_serves_nothing(tmp_path: Path) -> None:
    node = ["raylet", f"--session_dir={tmp_path}", "--node_id=17", "--dashboard_agent_command=x"]
    command = with_quiet_agent(node, None)[-1].partition("=")[2]
    with subprocess.Popen(shlex.split(command)) as agent:
        try:
            eventually((tmp_path / f"{DASHBOARD_PORTS[-1]}_17").exists, "the ports are written")
        finally:
            agent.kill()
    written = {file.name: file.read_text() for file in tmp_path.iterdir()}
    assert written == {f"{name}_17": "-1" for name in DASHBOARD_PORTS}


def test_ray_knows_these_names() -> None:
    """It has them in its binary part, and would wait for a port that is written elsewhere."""
    from ray import _raylet

    assert (_raylet.RUNTIME_ENV_AGENT_PORT_NAME,) == ENVIRONMENT_PORTS
    assert set(DASHBOARD_PORTS) == {
        _raylet.METRICS_AGENT_PORT_NAME,
        _raylet.METRICS_EXPORT_PORT_NAME,
        _raylet.DASHBOARD_AGENT_LISTEN_PORT_NAME,
    }
