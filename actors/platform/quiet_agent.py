"""A stand-in for Ray's agents, which runs as a separate program (``ray_patches.py``).

A starting Ray node waits until its agents have written their port numbers to files, where -1 means
no port. This program only writes the port files that its arguments name, and exits when the node
ends. It replaces the dashboard's agent. On a node that runs only the database, it also replaces the
agent that prepares environments for tasks (``runtime_env``).
"""

import os
import sys
import time
from pathlib import Path

# The names of the port files in Ray's session directory. The node's id is appended to each.
DASHBOARD_PORTS = ("metrics_agent_port", "metrics_export_port", "dashboard_agent_listen_port")
ENVIRONMENT_PORTS = ("runtime_env_agent_port",)
LOOK_SECONDS = 2.0


def idle(session: str, node: str, *names: str) -> None:
    """Stand in for the agent that has the ports ``names``, doing nothing until the node ends."""
    parent = os.getppid()
    for name in names:
        whole = Path(session) / f"{name}_{node}"
        part = whole.with_suffix(".part")
        part.write_text("-1")
        part.replace(whole)  # Ray must not read half a file
    while os.getppid() == parent:
        time.sleep(LOOK_SECONDS)


if __name__ == "__main__":
    idle(*sys.argv[1:])
