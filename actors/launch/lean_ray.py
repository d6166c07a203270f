"""Starts Ray without its dashboard and agents, and with workers that start quickly.

``--include-dashboard=false`` leaves out its pages alone. A process of the dashboard still starts on
the head, which waits for it. And each host gets an agent, for which the host's node waits, and
which looks at all of the host's processes every few seconds. Neither is started here: a node's
agent is ``quiet_agent.py`` instead. Ray Client has no port: programs reach the database by its own.
Workers are forks of one process (``worker_forks.py``).

As a program, this module is Ray's own command (``ray start ...``) with this change.
"""

from __future__ import annotations

import os
import shlex
import subprocess
import sys
from pathlib import Path
from typing import Any

from rayft.actors.launch.quiet_agent import ADDRESS, DASHBOARD_PORTS, ENVIRONMENT_PORTS, PORT
from rayft.actors.launch.worker_forks import PREPARED, ForkServer, can_fork_workers
from rayft.actors.platform.prctl import end_with_parent

__all__ = ["PARENT", "leave_out_dashboard", "with_quiet_agent"]

PARENT = "RAYFT_NODE_PARENT"  # the variable with the id of the process that a node ends with
_HERE = Path(__file__).parent
# Commands other than ``ray start``. With Ray Serve installed they take seconds to import.
_NOT_ASKED = ("ray.serve.scripts", "ray.util.state.state_cli", "ray.dashboard.modules.job.cli")
_AGENT = "--dashboard_agent_command="
_SESSION = "--session_dir="
_NODE = "--node_id="
_WORKERS = "--python_worker_command="
_ENVIRONMENTS = "--runtime_env_agent_command="
_STARTING = "--maximum_startup_concurrency="
# Ray starts one worker for each core at a time. A fork mostly waits while it starts.
_STARTING_FORKS_MIN = 8


def leave_out_dashboard(*, alone: bool = False) -> None:
    """Leave the dashboard out of all Ray nodes that this process starts from now on.

    ``alone``: they run nothing but the database, so no task needs an environment of its own.
    Call it before Ray is imported: the fork server then imports at the same time.
    """
    forks = ForkServer(PREPARED) if can_fork_workers() else None
    from ray._private import node, services, utils

    usual = services.start_ray_process

    def start_ray_process(command: list[str], *arguments: Any, **options: Any) -> Any:
        return usual(with_quiet_agent(command, forks, alone=alone), *arguments, **options)

    def start_nothing(_node: Any, **_options: Any) -> None:
        return None

    # Whether the agent could be Ray's own: to find that out takes half a second of imports.
    vars(utils)["get_dashboard_dependency_error"] = lambda: None
    vars(services)["start_ray_process"] = start_ray_process
    for service in ("start_api_server", "start_ray_client_server"):
        setattr(node.Node, service, start_nothing)


def with_quiet_agent(
    command: list[str], forks: ForkServer | None, *, alone: bool = False
) -> list[str]:
    """The command that starts a node, with other agents and workers; others as they are."""
    found = {
        name: word.removeprefix(name)
        for word in command
        for name in (_AGENT, _SESSION, _NODE)
        if word.startswith(name)
    }
    if len(found) < 3:
        return command
    session, node = found[_SESSION], found[_NODE]
    small = [sys.executable, "-I", "-S"]
    waiting = [*small, str(_HERE / "quiet_agent.py"), "--until-asked", session, node]
    idle = [*small, str(_HERE / "quiet_agent.py"), "--idle", session, node]
    python = subprocess.list2cmdline([sys.executable])
    changed = []
    for word in command:
        if word.startswith(_AGENT):
            word = _AGENT + shlex.join([*idle, *DASHBOARD_PORTS])
        elif alone and word.startswith(_ENVIRONMENTS):
            word = _ENVIRONMENTS + shlex.join([*idle, *ENVIRONMENT_PORTS])
        elif forks and word.startswith(_ENVIRONMENTS) and ADDRESS in word and PORT in word:
            word = f"{_ENVIRONMENTS}{shlex.join(waiting)} {word.removeprefix(_ENVIRONMENTS)}"
        elif forks and word.startswith(_WORKERS + python):
            path = forks.listen(str(Path(session) / "sockets" / f"workers_{node[:12]}"))
            start = [*small, str(_HERE / "worker_start.py"), path]
            word = _WORKERS + subprocess.list2cmdline(start) + word.removeprefix(_WORKERS + python)
        elif forks and word.startswith(_STARTING):
            word = f"{_STARTING}{max(float(word.removeprefix(_STARTING)), _STARTING_FORKS_MIN):.0f}"
        changed.append(word)
    return changed


if __name__ == "__main__":
    end_with_parent()
    if os.environ.pop(PARENT, None) not in (None, str(os.getppid())):
        sys.exit("the command that started this node has ended")
    modules: dict[str, Any] = sys.modules
    modules.update(dict.fromkeys(_NOT_ASKED))  # Ray's command does without them
    leave_out_dashboard()
    from ray.scripts.scripts import main

    main()  # type: ignore[no-untyped-call]
