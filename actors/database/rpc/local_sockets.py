"""Locates the Unix sockets through which a user's programs reach a database on the same host.

Each gateway listens on a Unix socket, too. Its path is

    <temporary directory>/rayft-<user id>/<database>/<Bolt port>-<process id>

The directory ``rayft-<user id>`` belongs to one user and is closed to all others, so whoever can
open the socket may do what that user may: no password is asked. ``<database>`` stands for the data
directory that the servers of one command have in common.
"""

import hashlib
import os
import socket
import stat
import struct
import tempfile
from pathlib import Path

from rayft.actors.base.socket_paths import socket_directory

_LONGEST_SOCKET = "0123456789ab/65535-4194304"


def private_directory() -> Path:
    """The directory for this user's sockets, which need not exist."""
    name = f"rayft-{_user()}"
    usual = Path(tempfile.gettempdir()).absolute()
    place = socket_directory(len(f"/{name}/{_LONGEST_SOCKET}"))
    # Programs with different temporary directories must not find each other's databases.
    return place / (name if place == usual else f"{name}-{database_name(usual)}")


def _user() -> int:
    """This user's id; -1 on Windows, which has no user ids and runs only clients."""
    return os.getuid() if hasattr(os, "getuid") else -1


def is_private(directory: Path) -> bool:
    """Whether a directory belongs to this user, and nobody else can enter it."""
    try:
        status = directory.lstat()
    except OSError:
        return False
    return stat.S_ISDIR(status.st_mode) and status.st_uid == _user() and not status.st_mode & 0o77


def is_ours(accepted: socket.socket) -> bool:
    """Whether the peer of a Unix socket is this process's user, or root."""
    if not hasattr(socket, "SO_PEERCRED"):
        return True
    layout = struct.Struct("3i")
    credentials = accepted.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, layout.size)
    _, user, _ = layout.unpack(credentials)
    return user in (0, os.getuid())


def database_name(data: Path | str) -> str:
    """The name of the sockets' directory for a ``--durability_directory``."""
    return hashlib.blake2b(os.fsencode(Path(data).resolve()), digest_size=6).hexdigest()


def socket_path(data: Path | str, port: int) -> Path:
    """The path of this process's socket, whose directory is created. Raises ``OSError``."""
    private = private_directory()
    private.mkdir(mode=0o700, exist_ok=True)
    if not is_private(private):
        raise PermissionError(
            f"{private} is owned by another user, or is accessible to other users"
        )
    directory = private / database_name(data)
    directory.mkdir(mode=0o700, exist_ok=True)
    return directory / f"{port}-{os.getpid()}"


def found_sockets(database: str = "") -> dict[str, list[Path]]:
    """Find the local gateways' sockets, grouped by database and sorted by Bolt port.

    Some sockets may be stale. If ``database`` is given, only its sockets are returned.
    """
    private = private_directory()
    if not is_private(private):
        return {}
    by_database: dict[str, list[Path]] = {}
    for path in private.glob(f"{database or '*'}/*-*"):
        if path.name.replace("-", "").isdigit():
            by_database.setdefault(path.parent.name, []).append(path)
    # Each program orders a gateway's processes differently, which spreads the load.
    return {
        name: sorted(paths, key=lambda path: (port_of(path), hash((path, os.getpid()))))
        for name, paths in by_database.items()
    }


def port_of(path: Path) -> int:
    """The Bolt port of the gateway that listens on the socket ``path``."""
    return int(path.name.partition("-")[0])
