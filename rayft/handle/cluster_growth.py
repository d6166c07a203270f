"""Adds new servers to an existing local cluster, when ``rayft --servers N`` asks for more.

The launch command starts the new servers, which wait to be added. ``grow`` then connects like any
client, adds them one at a time, and waits until each has copied the data and votes.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable

from rayft.actors.base.addresses import join_host_port
from rayft.actors.base.errors import RayftError
from rayft.actors.database.rpc.local_sockets import database_name
from rayft.actors.launch.planning import LaunchPlan
from rayft.client.connection_pool import ConnectionPool
from rayft.client.discovery import HostPlace
from rayft.handle.database import Database

POLL_SECONDS = 0.1
# The timeout for a new server to copy all data, which it must do before it can vote.
COPY_SECONDS_MAX = 600.0


def grow(plan: LaunchPlan, report: Callable[[str], None], stopped: threading.Event) -> None:
    """Add the new servers one by one. A failure is only reported, and the cluster keeps running."""
    pool = ConnectionPool(HostPlace(database_name(plan.durability_directory)))
    try:
        with Database._made(pool, "system") as db:
            for member in (server.member for server in plan.servers if server.joins):
                if not stopped.is_set() and _role(db, member.server_id) == "waiting":
                    report(f"adding server {member.server_id} ...")
                    db.add_server(member.server_id, join_host_port(member.host, member.rpc_port))
                _wait_until_it_votes(db, member.server_id, stopped)
    except RayftError as error:
        count = len(plan.servers)
        report(f"warning: the cluster does not have {count} servers yet: {error}")
        report(f"the next start with --servers {count} continues from here")


def _role(db: Database, server_id: int) -> str:
    return next((row["role"] for row in db.servers() if row["id"] == server_id), "waiting")


def _wait_until_it_votes(db: Database, server_id: int, stopped: threading.Event) -> None:
    deadline = time.monotonic() + COPY_SECONDS_MAX
    while _role(db, server_id) == "joining" and not stopped.wait(POLL_SECONDS):
        if time.monotonic() > deadline:
            raise RayftError(f"server {server_id} is still copying the data")
