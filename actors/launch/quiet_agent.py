"""Stands where Ray starts the agent of its dashboard, and starts the node's workers.

Ray starts no node without such a process, and waits until it has written down its ports; -1 means
none. Runs as a program of its own (``lean_ray.py``), and ends with the node.

With ``--idle`` it stands where Ray starts the agent that prepares environments for tasks
(``runtime_env``), on a node that only runs the database. On other nodes, with ``--until-asked``, it
listens in that agent's place, and becomes the agent when somebody connects: few tasks have an
environment of their own, and each start would spend a second of a processor on the agent.
"""

from __future__ import annotations

import os
import select
import signal
import socket
import sys
import time
from collections.abc import Sequence
from pathlib import Path

__all__: list[str] = []

# Files beside Ray's own; the node's id follows.
PORTS = ("metrics_agent_port", "metrics_export_port", "dashboard_agent_listen_port")
IDLE_PORTS = ("runtime_env_agent_port",)
ADDRESS = "--node-ip-address="
PORT = "--runtime-env-agent-port="
SHARED = "--shared"  # the node may run users' tasks, too
LOOK_SECONDS = 2.0


def write_ports(session: Path, node: str, names: Sequence[str] = PORTS, port: int = -1) -> None:
    """Write the files in which Ray expects the agent's ports, each atomically."""
    for name in names:
        whole = session / f"{name}_{node}"
        part = whole.with_suffix(".part")
        part.write_text(str(port))
        part.replace(whole)


def idle(session: str, node: str) -> None:
    """Stand in for Ray's runtime-environment agent, doing nothing until the node ends."""
    parent = os.getppid()
    write_ports(Path(session), node, IDLE_PORTS)
    while os.getppid() == parent:
        time.sleep(LOOK_SECONDS)


def wait_until_asked(session: str, node: str, *command: str) -> None:
    """Run Ray's command for the agent once somebody connects to its port, or end with the node.

    The first connection is lost, and Ray tries it again until the agent answers.
    """
    parent = os.getppid()
    place = next(word.removeprefix(ADDRESS) for word in command if word.startswith(ADDRESS))
    port = next(int(word.removeprefix(PORT)) for word in command if word.startswith(PORT))
    family, kind, _, _, address = socket.getaddrinfo(place, port, type=socket.SOCK_STREAM)[0]
    with socket.socket(family, kind) as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind(address)
        listener.listen()
        port = listener.getsockname()[1]
        write_ports(Path(session), node, IDLE_PORTS, port)
        while not select.select([listener], [], [], LOOK_SECONDS)[0]:
            if os.getppid() != parent:
                return
    words = [f"{PORT}{port}" if word.startswith(PORT) else word for word in command]
    os.execv(words[0], words)  # noqa: S606  # Ray's own command


def serve(session: str, node: str, *, shared: bool) -> None:
    """Stand in for Ray's dashboard agent, and fork workers until the node ends."""
    from rayft.actors.launch.worker_forks import Forks, can_fork_workers, socket_path

    parent = os.getppid()
    forks = None
    if can_fork_workers():
        try:
            forks = Forks(socket_path(session, node))
        except OSError:
            pass  # workers start in Ray's own way, which takes longer
    write_ports(Path(session), node)  # the node starts workers from now on
    if forks is None:
        while os.getppid() == parent:
            time.sleep(LOOK_SECONDS)
        return
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # workers that have ended leave nothing behind
    if shared:
        # Servers would import the driver without pandas, and users' tasks would inherit it so.
        import neo4j  # noqa: F401
    forks.prepare()
    while os.getppid() == parent:
        forks.serve(LOOK_SECONDS)
    forks.close()


if __name__ == "__main__":
    if sys.argv[1] == "--idle":
        idle(*sys.argv[2:])
        sys.exit()
    if sys.argv[1] == "--until-asked":
        wait_until_asked(*sys.argv[2:])
        sys.exit()
    serve(*sys.argv[-2:], shared=SHARED in sys.argv)
