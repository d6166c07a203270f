"""Serves a data directory at a private TCP port, so that a command can treat it as a server.

Commands talk to Neo4j's driver, which knows only TCP. This port needs no password, because it
takes only the connections of its own process. It copies their bytes to the handle's sockets.
"""

import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import psutil

from rayft.actors.base.errors import RayftError
from rayft.actors.launch.in_process.directory_sharing import (
    SERVER_ID,
    announcement,
    check_readable,
    is_served,
    was_shared,
)
from rayft.actors.launch.in_process.stored_settings import stored_settings
from rayft.client import connecting
from rayft.client.opened import DirectoryPool

HOST = "127.0.0.1"
PIECE_BYTES = 256 * 1024
CONNECT_SECONDS_MAX = 60.0


@contextmanager
def directory_port(root: Path, *, writes: bool) -> Iterator[str]:
    """Open a directory, and yield its ``bolt://`` address. Raises ``RayftError``.

    The directory is opened in shared mode. It is opened read-only instead if the command only
    reads, no process serves the directory, and this user has never shared it.
    """
    shared = writes or was_shared(root) or is_served(root)
    with (
        connecting.open(root, shared=shared, read_only=not shared) as db,
        socket.create_server((HOST, 0)) as listening,
    ):
        assert isinstance(db._pool, DirectoryPool)
        threading.Thread(target=_accept, args=(listening, db._pool), daemon=True).start()
        try:
            yield f"bolt://{HOST}:{listening.getsockname()[1]}"
        finally:
            with suppress(OSError):  # the shutdown wakes the thread that waits in accept()
                listening.shutdown(socket.SHUT_RDWR)


def directory_status(path: str) -> dict[str, Any]:
    """Say which process shares a directory, and which settings it keeps. Raises ``RayftError``."""
    root = Path(path)
    check_readable(root)
    settings = stored_settings(root / f"server_{SERVER_ID}")
    server = announcement(root) if is_served(root) else None
    if server is None:
        summary = f"No process serves {root}, so this command has opened it."
    else:
        how = "in the background" if server.idle_seconds else "with shared=True"
        summary = f"Process {server.process} serves {root} {how}."
    if settings:
        summary += (
            f" It keeps {', '.join(f'{name}={value!r}' for name, value in settings.items())}."
        )
    return {
        "path": path,
        "process": server and server.process,
        "settings": settings,
        "summary": summary,
    }


def _accept(listening: socket.socket, pool: DirectoryPool) -> None:
    with suppress(OSError):
        while True:
            client, peer = listening.accept()
            if _is_own(peer, listening.getsockname()):
                threading.Thread(target=_relay, args=(client, pool), daemon=True).start()
            else:
                client.close()


def _is_own(peer: tuple[str, int], port: tuple[str, int]) -> bool:
    process = psutil.Process()
    connections = (getattr(process, "net_connections", None) or process.connections)("tcp4")
    return any((one.laddr, one.raddr) == (peer, port) for one in connections)


def _relay(client: socket.socket, pool: DirectoryPool) -> None:
    with client, suppress(OSError, RayftError):  # the driver reports the lost connection
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        # If the process that served the directory has ended, wait until another has taken over.
        pool.give(pool.take(CONNECT_SECONDS_MAX))
        with pool.open_socket() as server:
            server.settimeout(None)
            answers = threading.Thread(target=_copy, args=(server, client), daemon=True)
            answers.start()
            _copy(client, server)
            answers.join()


def _copy(source: socket.socket, target: socket.socket) -> None:
    with suppress(OSError):
        while data := source.recv(PIECE_BYTES):
            target.sendall(data)
    with suppress(OSError):
        target.shutdown(socket.SHUT_WR)
