"""Decides which process serves a shared directory, and lets the other processes find it.

Whoever holds the lock on the file ``rayft.shared`` serves the directory, or is about to, or is
closing it. The system releases the lock when that process ends. So the others need no election:
they try the lock, and connect if it is taken. Once its holder is ready, the file names a socket.

The socket is in a new folder that only its user can enter. That folder is not in the data
directory, whose path may be too long for a socket, and which people copy.

A guest speaks Bolt on the socket. It may first send its ``ConnectionOptions``, and then the byte
``READ_ONLY``. With the byte ``PORT``, it lends a listening socket instead
(``client/guest_port.py``).

A *guest* is a process that uses a directory which another process serves.
"""

import errno
import fcntl
import math
import os
import socket
import sys
import tempfile
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec

from rayft.actors.base.errors import DirectoryRefused, RayftError
from rayft.actors.base.formats import installed_version, is_before
from rayft.actors.base.open_directory import FILE_MODE
from rayft.actors.base.socket_paths import socket_directory
from rayft.actors.database.execution.query_settings import DEFAULT_QUERIES
from rayft.actors.database.rpc.local_sockets import is_private
from rayft.actors.database.storage.disk import make_directories

_FILE = "rayft.shared"  # this file gets overwritten, so its name must not clash with a user's file
_FOLDER_PREFIX = "rayft-shared-"
_SOCKET = "socket"
SERVER_ID = 1
BACKLOG = 1_024
HOST = "127.0.0.1"
READ_ONLY = b"r"
PORT = b"p"
ACCEPTED = b"+"
OPTIONS = b"o"  # followed by the length of a JSON text, and by that text
OPTIONS_LENGTH_BYTES = 2
_TIMEOUT_MS_MAX = 2**32 - 1  # the most that a request can carry
_ONLY_READ = "To only read it, use read_only=True, or --access-mode read in the shell."


class ServedElsewhere(RayftError):
    """Another process serves the shared directory, or is opening or closing it."""


class ConnectionOptions(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The settings that one handle applies to its own connections, and to those at its port."""

    timeout_ms_max: int = 0  # replaces the server's limit on the time of a transaction, unless 0
    password: str = ""  # what clients at the port must log on with; empty for nothing

    @classmethod
    def of(cls, settings: Mapping[str, Any], password: str = "") -> ConnectionOptions:
        """The options of a handle with these fields of ``QuerySettings``."""
        milliseconds = math.ceil(min(1000 * settings.get("seconds_max", 0), _TIMEOUT_MS_MAX))
        return cls(milliseconds, password)

    def encoded(self) -> bytes:
        text = msgspec.json.encode(self)
        return OPTIONS + len(text).to_bytes(OPTIONS_LENGTH_BYTES) + text


class Announcement(msgspec.Struct, frozen=True):
    """The contents of the file ``rayft.shared``, by which other processes find the server."""

    # The file's inode, so that a copied directory does not point to the original's server.
    inode: int
    process: int
    socket: str = ""  # empty until the server is ready
    settings: dict[str, Any] = {}  # the arguments of ``rayft.open``, as ``QuerySettings``' fields
    release: str = "0.9.0"  # the last one that did not announce it
    idle_seconds: float = 0.0  # the idle timeout of a background server; 0 for any other program

    def lacks(self, wanted: Mapping[str, Any]) -> dict[str, Any]:
        """The settings of a handle that are not in force at this server."""
        return {
            name: value
            for name, value in wanted.items()
            if self.settings.get(name, getattr(DEFAULT_QUERIES, name)) != value
            and name != "seconds_max"
        }

    def can_add(self, wanted: Mapping[str, Any]) -> bool:
        """Whether this background server lacks settings, and was given no other values for them."""
        lacking = self.lacks(wanted).keys()
        is_replaceable = (
            bool(self.idle_seconds and self.socket) and self.release == installed_version()
        )
        return is_replaceable and bool(lacking) and lacking.isdisjoint(self.settings)

    @property
    def gives_way(self) -> bool:
        """Whether this is a background server of an older release than the one that asks."""
        return bool(self.idle_seconds) and is_before(self.release, installed_version())


def announcement(root: Path) -> Announcement | None:
    """Read the announcement of the process that last served a directory, which may be dead now."""
    try:
        with (root / _FILE).open("rb") as file:
            contents = msgspec.json.decode(file.read(), type=Announcement)
            return contents if contents.inode == os.fstat(file.fileno()).st_ino else None
    except OSError, msgspec.DecodeError:  # the file may be missing or half written
        return None


def was_shared(root: Path) -> bool:
    """Whether this user has opened a directory as a shared one, and can do so again."""
    return os.access(root / _FILE, os.W_OK) and (root / _FILE).stat().st_uid == os.geteuid()


def is_served(root: Path) -> bool:
    """Whether a process has a directory open as a shared one."""
    try:
        with (root / _FILE).open("rb") as file:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            fcntl.flock(file, fcntl.LOCK_UN)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False


def is_suspended(process: int) -> bool:
    """Whether a process is stopped, as by Ctrl-Z. It is cheap enough to ask before each query."""
    if sys.platform == "linux":
        try:
            with open(f"/proc/{process}/task/{process}/stat", "rb", buffering=0) as status:
                # The state follows the program's name in parentheses; "T" means stopped.
                return status.read(128).rpartition(b") ")[2].startswith(b"T")
        except OSError:
            return False
    import psutil

    try:
        return bool(psutil.Process(process).status() == psutil.STATUS_STOPPED)
    except psutil.Error:
        return False


def check_readable(root: Path) -> None:
    """Raise ``DirectoryRefused`` if this user may not look into a directory or its server's."""
    for folder in (root, root / f"server_{SERVER_ID}"):
        try:
            os.scandir(os.path.join(folder, ".")).close()
        except PermissionError as error:
            raise DirectoryRefused(
                f"{folder} cannot be read: {error.strerror}. Run this as the user who owns it, or "
                "make it readable for this user."
            ) from error
        except OSError:  # opening creates a missing directory, and explains the other errors
            return


def prepare(root: Path) -> None:
    """Create a directory for sharing, if it is missing. Raises ``DirectoryRefused``."""
    os.close(_open_lock_file(root))


def _open_lock_file(root: Path) -> int:
    try:
        make_directories(root)
        _check_owner(root)
        return os.open(root / _FILE, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, FILE_MODE)
    except OSError as error:
        if error.errno == errno.ELOOP:
            raise DirectoryRefused(f"{root / _FILE} is a symbolic link. Remove it.") from error
        raise DirectoryRefused(
            f"{root} cannot be shared: {error.strerror}. All its processes must run as the "
            f"same user, who can write there. {_ONLY_READ}"
        ) from error


class DirectorySharing:
    """Holds the lock that makes this process a shared directory's server, and owns its socket.

    Raises:
        ServedElsewhere: another process holds the lock.
        DirectoryRefused: the directory cannot be written, or belongs to another user.
    """

    def __init__(self, root: Path, idle_seconds: float = 0.0) -> None:
        self._file = _open_lock_file(root)
        self._idle_seconds = idle_seconds
        try:
            fcntl.flock(self._file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as error:
            os.close(self._file)
            raise ServedElsewhere() if isinstance(error, BlockingIOError) else error from None
        self._path = ""
        last = announcement(root)
        # A server that ends cleanly empties the file, so a remaining announcement shows a kill.
        self.follows_a_kill = last is not None
        if last is not None:
            _remove_socket(last.socket)

    @property
    def has_socket(self) -> bool:
        """Whether the socket file exists. A cleanup of temporary files may have deleted it."""
        return os.path.exists(self._path)

    def listen(self) -> socket.socket:
        """Create a listening Unix socket, and remove the previous one. Raises ``OSError``."""
        _remove_socket(self._path)
        place = socket_directory(len(f"/{_FOLDER_PREFIX}12345678/{_SOCKET}"))
        self._path = os.path.join(tempfile.mkdtemp(prefix=_FOLDER_PREFIX, dir=place), _SOCKET)
        listening = socket.socket(socket.AF_UNIX)
        try:
            listening.bind(self._path)
            listening.listen(BACKLOG)
        except OSError:
            listening.close()
            raise
        return listening

    def announce(self, settings: dict[str, Any]) -> None:
        """Write our process id, settings and socket path (if any) to ``rayft.shared``."""
        contents = Announcement(
            os.fstat(self._file).st_ino,
            os.getpid(),
            self._path,
            settings,
            installed_version(),
            self._idle_seconds,
        )
        os.ftruncate(self._file, 0)
        os.pwrite(self._file, msgspec.json.encode(contents), 0)

    def release(self) -> None:
        """Remove the socket, and unlock even if a forked child has the lock's descriptor."""
        _remove_socket(self._path)
        with suppress(OSError):  # unlock even if the disk has failed
            os.ftruncate(self._file, 0)
        fcntl.flock(self._file, fcntl.LOCK_UN)
        self.close()

    def close(self) -> None:
        os.close(self._file)


def _check_owner(root: Path) -> None:
    """Refuse to run as root on another user's directory, since that user needs the new files."""
    owners = {folder.stat().st_uid for folder in root.glob("server_*")} - {0}
    if owners and os.geteuid() == 0 and _owner_of_new_files(root) not in owners:
        owner = min(owners)
        raise DirectoryRefused(
            f"{root} belongs to the user with the id {owner}, who could not open the files that "
            f"root would write. Run this as that user, such as by sudo -u '#{owner}'."
        )


def _owner_of_new_files(root: Path) -> int:
    """The id of the user who would own a new file. On NFS, root's files may not belong to root."""
    with tempfile.TemporaryFile(dir=root) as probe:
        return os.fstat(probe.fileno()).st_uid


def _remove_socket(path: str) -> None:
    folder = Path(path).parent
    if folder.name.startswith(_FOLDER_PREFIX) and is_private(folder):
        with suppress(OSError):
            (folder / _SOCKET).unlink(missing_ok=True)
            folder.rmdir()
