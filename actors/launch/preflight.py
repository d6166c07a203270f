"""Checks that this host's ports and directories are free before anything is started.

Ray takes ten seconds to start. A port that is in use is reported before that wait.
"""

import errno
import os
import shutil
import socket
import time
from pathlib import Path

from rayft.actors.base.config import host_key, is_loopback
from rayft.actors.base.errors import DirectoryRefused, RayftError
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.launch.planning import LaunchPlan

# The free disk space that Ray's head needs for its first files.
ROOM_BYTES_MIN = 2**20

# The time that the processes of a just-killed command get to release their ports and locks.
LETTING_GO_SECONDS = 5.0
POLL_SECONDS = 0.1


def check_host(plan: LaunchPlan) -> None:
    """See whether the servers of ``plan`` that run on this host could start now.

    Raises:
        RayftError: says what is in use, and what to do.
    """
    if plan.mode != "one" and not plan.coordination.all_loopback:
        return  # the servers run on other hosts
    deadline = time.monotonic() + LETTING_GO_SECONDS
    while problem := _problem(plan):
        if time.monotonic() > deadline:
            raise RayftError(problem)
        time.sleep(POLL_SECONDS)


def _problem(plan: LaunchPlan) -> str:
    """The first directory or port of the plan that is in use, as a message; "" if none is."""
    for server in plan.servers:
        if DataDirectory.holds_identity(server.directory):
            try:
                os.close(DataDirectory.lock(server.directory))
            except DirectoryRefused as error:
                return f"server {server.member.server_id} refused to start. {error}"
    for server in plan.servers:
        if reason := listening_problem(plan.bolt_address, server.bolt_port):
            return (
                f"Bolt cannot listen on {plan.bolt_address}:{server.bolt_port}: {reason}. Stop "
                "the program that uses it, or choose another --port."
            )
    if plan.mode == "one":
        member = plan.servers[0].member
        # Ray takes this port on all addresses of the host.
        host = "" if is_loopback(member.host) else host_key(member.host)
        if listening_problem(host, member.rpc_port) == os.strerror(errno.EADDRINUSE):
            return (
                f"port {member.rpc_port}, the RPC port of server {member.server_id}, is in use. "
                "Stop the program that uses it, or choose another port in the coordination file "
                "on all hosts."
            )
    return ""


def listening_problem(host: str, port: int) -> str:
    """Try to listen on an address, and return the error text, or "" on success."""
    try:
        name = None if host in ("", "::") else host
        resolved = socket.getaddrinfo(name, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
        # Entries 0 and 4 of ``getaddrinfo`` are the family and the socket address.
        for family, address in dict.fromkeys((entry[0], entry[4]) for entry in resolved):
            socket.create_server(address[:2], family=family).close()
    except OSError as error:
        return os.strerror(error.errno) if isinstance(error.errno, int) else str(error)
    return ""


def check_room(directory: Path) -> None:
    """Raise ``OSError`` if a directory's disk is full, which a child process would not report."""
    if shutil.disk_usage(directory).free < ROOM_BYTES_MIN:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), str(directory))
