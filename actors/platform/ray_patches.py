"""All patches to Ray's code and private state. ``DESIGN.md`` says what each one gains.

Rayft works without all of them. They are applied only to the versions of Ray that they were tried
with, and not if ``RAYFT_PATCH_RAY`` is 0. They stay because Ray has no settings with their effect,
and users would miss it: without them, three idle servers take twice the memory, and their start
over four times the processor time (``benchmarks/idle.py``).

As a program, this module is Ray's own command (``ray start ...``) with these changes.
"""

import os
import shlex
import signal
import subprocess
import sys
from collections.abc import Callable
from functools import partial
from importlib.metadata import version
from pathlib import Path
from typing import Any

from rayft.actors.platform.prctl import end_with_parent
from rayft.actors.platform.quiet_agent import DASHBOARD_PORTS, ENVIRONMENT_PORTS
from rayft.actors.platform.worker_forks import PREPARED, ForkServer

NEWEST_RAY = (2, 61)
# This variable holds the process id of the node's parent. The node exits when that process does.
PARENT = "RAYFT_NODE_PARENT"
_HERE = Path(__file__).parent
_AGENT = "--dashboard_agent_command="
_SESSION = "--session_dir="
_NODE = "--node_id="
_WORKERS = "--python_worker_command="
_ENVIRONMENTS = "--runtime_env_agent_command="
_STARTING = "--maximum_startup_concurrency="
# The minimum number of workers that may start at once. Ray's default is one per core, but a forked
# worker spends most of its startup waiting.
_STARTING_FORKS_MIN = 8


def _ray_version() -> tuple[int, ...]:
    """Ray's major and minor version, read without importing Ray, which is slow."""
    return tuple(map(int, version("ray").split(".")[:2]))


def is_patched() -> bool:
    """Whether the patches apply: Ray's version is a tested one, and they are not disabled."""
    return os.environ.get("RAYFT_PATCH_RAY") != "0" and _ray_version() <= NEWEST_RAY


def can_fork_workers() -> bool:
    """Whether Ray's workers can be forked. On macOS, loaded libraries may not survive a fork."""
    return is_patched() and sys.platform == "linux"


def patch_nodes(*, alone: bool = False) -> None:
    """Patch Ray so that nodes started from now on have no dashboard, and fork their workers.

    ``--include-dashboard=false`` disables only the web pages. Ray would still start a dashboard
    process on the head, and on each host an agent that polls all processes every few seconds.

    ``alone`` says that the nodes run only the database, so no task needs a ``runtime_env``. Call
    this function before importing Ray, so that the fork server's imports run in parallel with ours.
    """
    if not is_patched():
        return
    forks = ForkServer(PREPARED) if can_fork_workers() else None
    from ray._private import node, parameter, services

    usual = services.start_ray_process

    def start_ray_process(command: list[str], *arguments: Any, **options: Any) -> Any:
        return usual(with_quiet_agent(command, forks, alone=alone), *arguments, **options)

    vars(services)["start_ray_process"] = start_ray_process
    # Ray has no flag that disables these services.
    for service in ("start_api_server", "start_ray_client_server"):
        setattr(node.Node, service, lambda _node, **_options: None)
    if alone:  # disable the autoscaler and the log monitor, as flags do for ``ray start``
        without: dict[str, Any] = {"no_monitor": True, "include_log_monitor": False}
        vars(parameter)["RayParams"] = partial(parameter.RayParams, **without)


def on_sigterm_during_start(end: Callable[[], None]) -> None:
    """Have Ray install ``end`` as its handler of SIGTERM. ``end`` must not return or raise.

    Ray's own handlers raise SystemExit. If Ray's native code is only half set up then, the process
    aborts.
    """
    if is_patched():
        from ray._private import utils

        def install(_handler: Any) -> None:
            signal.signal(signal.SIGTERM, lambda *_: end())

        vars(utils)["set_sigterm_handler"] = install


def reread_environment() -> None:
    """Have Ray read its settings again, as ``ray.init`` does, if a patch has imported it early."""
    if is_patched() and "ray" in sys.modules:
        sys.modules["ray"]._raylet.Config.initialize("")


def stop_listening_to_head() -> None:
    """Let the thread that listens for the head's messages end when its connection breaks.

    Rayft does not use those messages, and while the head is unreachable the thread keeps a whole
    processor busy.
    """
    if is_patched():
        from ray._private import worker

        worker.global_worker.threads_stopped.set()


def with_quiet_agent(
    command: list[str], forks: ForkServer | None, *, alone: bool = False
) -> list[str]:
    """Rewrite a raylet's command line to use stand-in agents and forked workers.

    Any other command is returned unchanged.
    """
    found = {
        name: word.removeprefix(name)
        for word in command
        for name in (_AGENT, _SESSION, _NODE)
        if word.startswith(name)
    }
    if len(found) < 3:
        return command
    session = found[_SESSION]
    node = found[_NODE]
    small = [sys.executable, "-I", "-S"]
    idle = [*small, str(_HERE / "quiet_agent.py"), session, node]
    python = subprocess.list2cmdline([sys.executable])
    changed = []
    for word in command:
        if word.startswith(_AGENT):
            word = _AGENT + shlex.join([*idle, *DASHBOARD_PORTS])
        elif alone and word.startswith(_ENVIRONMENTS):
            word = _ENVIRONMENTS + shlex.join([*idle, *ENVIRONMENT_PORTS])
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
    patch_nodes()
    from ray.scripts.scripts import main

    main()  # type: ignore[no-untyped-call]
