"""The ownership of a data directory: ``identity.json``, the lock, and the incarnation number.

A directory belongs to one server of one cluster for ever. The cluster's id is drawn by its first
leader and comes through the log (``state_machine/log_commands.py``), so a directory learns it when
that entry is applied; from then on a server refuses, and is refused by, members of any other
cluster. The *incarnation* counts the starts on this directory: peers drop an older incarnation when
a newer one introduces itself. The lock (``flock``) is held for as long as the process lives, so two
incarnations on one directory cannot run at once.

A directory also has a random id, chosen when it is created. A server remembers the directory id
with which each other member first appeared (``peers``), and rejects that member if it appears with
another. A server that lost its disk has forgotten its votes and acknowledgements, so it must return
under a new server id. A server that was removed from its cluster records that (``removed``) and
does not start again, because ids are never reused.

Format 1 had no directory id, no peers and no ``removed``; it is read, and format 2 is written at
the next start. The directory of a witness has format 3, which adds ``"witness": true``, so that a
version that knows no witnesses leaves it alone. Format 2::

    {"format": 2, "server_id": 2, "cluster_id": "0f3a...", "incarnation": 7,
     "directory": "5c1e...", "removed": false, "peers": {"1": "ab12...", "3": "77f0..."}}
"""

from __future__ import annotations

import fcntl
import json
import os
import re
import secrets
import threading
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import Any

from rayft.actors.base.errors import (
    DAMAGED,
    DirectoryRefused,
    DiskFailure,
    IdentityDamaged,
    ServerRemoved,
)
from rayft.actors.base.open_directory import OpenDirectory
from rayft.actors.database.storage.disk import FileDisk, make_directories

__all__ = [
    "FORMAT_VERSION",
    "WITNESS_FORMAT_VERSION",
    "DataDirectory",
    "ServerIdentity",
    "check_in_place",
    "lock_holder",
    "removed_text",
]

FORMAT_VERSION = 2
WITNESS_FORMAT_VERSION = 3
# The hexadecimal digits of a data directory's id, which has 64 bits.
DIRECTORY_DIGITS = 16
CLUSTER_DIGITS = 32

_IDENTITY = "identity.json"
_LOCK = "lock"
_HNSW_FOLDER = "neighbours"
_HNSW_FILE = re.compile(r"[0-9a-f]{16}-\d+\.(graph|vectors|new|tmp)")
_PID = "server.pid"
_RESTART = "restart"
_BEGAN_ALONE = "began-alone"
# The files that a start may leave if it ends before it writes the identity.
_PASSING = (_LOCK, _PID, _IDENTITY + ".tmp", "log")


@dataclass(frozen=True, slots=True)
class ServerIdentity:
    """Contents of ``identity.json``."""

    format: int
    server_id: int
    cluster_id: str  # 32 hexadecimal digits, or "" before the first entry was applied
    incarnation: int  # starts so far, this one included
    directory: str = ""  # 16 hexadecimal digits; "" only in files of format 1
    removed: bool = False  # this server was removed from its cluster: its id is used up
    peers: Mapping[int, str] = field(default_factory=dict)  # server id -> its directory
    witness: bool = False  # this server keeps the log and no graph

    def encode(self) -> bytes:
        """Encode the identity as the contents of ``identity.json``."""
        found = asdict(self)
        if self.witness:
            found["format"] = WITNESS_FORMAT_VERSION
        else:
            del found["witness"]
        return (json.dumps(found, indent=2) + "\n").encode()


class DataDirectory:
    """A locked data directory; use ``DataDirectory.open``."""

    def __init__(self, disk: FileDisk, lock: int, identity: ServerIdentity) -> None:
        self.disk = disk
        self._lock = lock
        self._writing = threading.Lock()  # the state machine and the server loop both write
        self.identity = identity

    @property
    def path(self) -> Path:
        """Where the directory was when it was opened. Its data is reached through ``disk``."""
        return self.disk.root.path

    @staticmethod
    def inspect(path: Path, server_id: int) -> ServerIdentity | None:
        """Check a directory without touching it; ``None`` if it is missing or empty.

        Raises:
            DirectoryRefused: it belongs to another server, or is none of ours.
        """
        if not path.exists():
            return None
        if not path.is_dir():
            raise DirectoryRefused(
                f"{path} is not a directory. Name another --durability_directory."
            )
        try:
            names = set(os.listdir(path)).difference(_PASSING)
        except OSError as error:
            raise _unusable(path, error) from error
        if not names:
            return None
        if _IDENTITY not in names:
            raise DirectoryRefused(
                f"{path} is not empty and has no {_IDENTITY}: it is not a data directory of rayft "
                f"(it holds {', '.join(sorted(names)[:3])}). Name another --durability_directory."
            )
        return _checked(path, server_id)

    @staticmethod
    def holds_identity(path: Path) -> bool:
        """Whether a server has run on that directory."""
        return (path / _IDENTITY).is_file()

    @staticmethod
    def began_alone(path: Path) -> bool:
        """Whether the cluster began with this server alone, whatever a coordination file says."""
        return (path / _BEGAN_ALONE).is_file()

    def begin_alone(self) -> None:
        """Durably record that this server begins a cluster of one."""
        self.disk.replace(_BEGAN_ALONE, b"Other servers can only join this one.\n")

    @staticmethod
    def open(path: Path, server_id: int, *, durable: bool = True) -> DataDirectory:
        """Lock the directory, check whose it is, and count a new incarnation.

        Raises:
            ServerRemoved: the server was removed from its cluster.
            DirectoryRefused: in use by a running server, another server's, or none of ours.
        """
        DataDirectory.inspect(path, server_id)  # a foreign directory is not even given a lock file
        try:
            make_directories(path)
        except OSError as error:
            raise _unusable(path, error) from error
        root, lock = DataDirectory.open_locked(path)
        try:
            found = DataDirectory.inspect(path, server_id)
            check_in_place(root)
            if found is not None and found.removed:
                raise ServerRemoved(removed_text(server_id, path))
            if root.exists("recovering/plan.json"):
                raise DirectoryRefused(
                    f"A recovery of {path} was interrupted. Finish it: rayft recover {path}"
                )
            if found is not None:
                _remove_hnsw_files(root)
            if found is not None and durable:
                _sync_found_files(root)
            before = found or ServerIdentity(FORMAT_VERSION, server_id, "", 0)
            identity = replace(
                before,
                format=FORMAT_VERSION,
                incarnation=before.incarnation + 1,
                directory=before.directory or secrets.token_hex(DIRECTORY_DIGITS // 2),
            )
            directory = DataDirectory(FileDisk(root, durable=durable), lock, identity)
            directory._write()
            directory.disk.replace(_PID, f"{os.getpid()}\n".encode())
        except BaseException:
            os.close(lock)
            root.close()
            raise
        return directory

    def join(self, cluster_id: str) -> None:
        """Remember the cluster this directory belongs to (once)."""
        assert self.identity.cluster_id in ("", cluster_id)
        if self.identity.cluster_id != cluster_id:
            self._change(cluster_id=cluster_id)

    def remember_peer(self, server_id: int, directory: str) -> None:
        """Durably record the data directory with which another member first appeared.

        Called by one thread.
        """
        known = self.identity.peers
        assert known.get(server_id, directory) == directory
        self._change(peers={**known, server_id: directory})

    def mark_removed(self) -> None:
        """Durably record that this server was removed from its cluster."""
        if not self.identity.removed:
            self._change(removed=True)

    def set_witness(self, witness: bool) -> None:
        """Durably record whether this server is a witness from its next start on."""
        self._change(witness=witness)

    def note_restart(self, reason: str) -> None:
        """Record why this process ends on purpose, for ``restart_reason`` to read."""
        self.disk.replace(_RESTART, f"{self.identity.incarnation} {reason}\n".encode())

    @staticmethod
    def restart_reason(path: Path, incarnation: int) -> str:
        """Why an incarnation of a server ended on purpose; empty if it crashed."""
        try:
            noted, _, reason = (path / _RESTART).read_text("utf-8").partition(" ")
        except (OSError, ValueError):
            return ""
        return reason.strip() if noted == str(incarnation) else ""

    def bytes_on_disk(self) -> int:
        return self.disk.root.used_bytes()

    @staticmethod
    def lock(path: Path) -> int:
        """Lock a data directory and return the descriptor.

        Raises ``DirectoryRefused`` if in use.
        """
        return DataDirectory.open_locked(path)[1]

    @staticmethod
    def open_locked(path: Path) -> tuple[OpenDirectory, int]:
        """Lock a data directory, and return its open handle and the lock's descriptor."""
        try:
            root = OpenDirectory(path)
        except OSError as error:
            raise _unusable(path, error) from error
        try:
            return root, _take_lock(root)
        except DirectoryRefused:
            root.close()
            raise

    def is_in_place(self) -> bool:
        """Whether the path still leads to this directory, which may have been removed or moved."""
        try:
            return os.path.samestat(os.fstat(self._lock), os.stat(self.path / _LOCK))
        except (FileNotFoundError, NotADirectoryError):
            return False

    def unlock(self) -> None:
        """Give up the lock at once, even if a forked child still has its descriptor."""
        fcntl.flock(self._lock, fcntl.LOCK_UN)

    def close(self) -> None:
        os.close(self._lock)
        self.disk.root.close()

    def _change(self, **fields: Any) -> None:
        with self._writing:
            self.identity = replace(self.identity, **fields)
            self._write()

    def _write(self) -> None:
        self.disk.replace(_IDENTITY, self.identity.encode())


def removed_text(server_id: int, directory: Path | str) -> str:
    """The message for the operator of a server that was removed from its cluster."""
    return (
        f"Server {server_id} was removed from the cluster and cannot be used under this id again; "
        f"its data is still in {directory}. To run a server on this host, give it an id that was "
        "never used, for example: rayft --server_id N --join (with an entry for N in the "
        "coordination file), and then ADD SERVER N AT 'host:rpc_port'."
    )


def _unusable(path: Path, error: OSError) -> DirectoryRefused:
    return DirectoryRefused(
        f"{path} cannot be used: {error.strerror}. Make it readable and writable for this user, or "
        "name another --durability_directory."
    )


def _remove_hnsw_files(root: OpenDirectory) -> None:
    """Remove the vector indexes that releases up to 0.6.0 saved, which no erasure would reach."""
    if not root.is_folder(_HNSW_FOLDER):
        return
    try:
        numbered = [
            f"{_HNSW_FOLDER}/{name}" for name in root.names(_HNSW_FOLDER) if name.isdecimal()
        ]
        for folder in (*filter(root.is_folder, numbered), _HNSW_FOLDER):
            for name in filter(_HNSW_FILE.fullmatch, root.names(folder)):
                root.remove(f"{folder}/{name}")
            with suppress(OSError):  # the directory holds foreign files, or is a symbolic link
                root.remove_folder(folder)
    except OSError as error:
        raise _unusable(root.path / _HNSW_FOLDER, error) from error


def _sync_found_files(root: OpenDirectory) -> None:
    """Sync all existing files before any write depends on them, since they may be fresh copies.

    Otherwise their write-back by the operating system would also stall the log's syncs. On macOS,
    the drive's cache is flushed with the identity, which is written next.
    """
    try:
        root.sync_tree()
    except OSError as error:
        raise DiskFailure(
            f"cannot sync the files in {root.path}: {error}. Check the disk and its free space."
        ) from error


def check_in_place(root: OpenDirectory) -> None:
    """Raise ``DirectoryRefused`` if the path no longer leads to the opened directory."""
    if not root.is_in_place():
        raise DirectoryRefused(f"{root.path} was moved while it was being opened. Try again.")


def _take_lock(root: OpenDirectory) -> int:
    path = root.path
    try:
        lock = root.descriptor(_LOCK, os.O_RDWR | os.O_CREAT)
    except OSError as error:
        raise _unusable(path, error) from error
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:
        os.close(lock)
        raise DirectoryRefused(
            f"{path} is in use by another running server. Stop that one first, or "
            f"name another --durability_directory.{lock_holder(path)}"
        ) from error
    return lock


def lock_holder(path: Path) -> str:
    """A sentence that names the process that has locked a directory; empty if it is not known."""
    import psutil

    try:
        process = psutil.Process(int((path / _PID).read_text("ascii")))
        # Further arguments may hold secrets.
        words = [os.path.basename(word) for word in process.cmdline()[:3]]
        program = " ".join(words if words[1:2] == ["-m"] else words[:2]).strip()
    except (OSError, ValueError, psutil.Error):
        return ""
    return f" Process {process.pid} ({program}) has it open."


def _checked(path: Path, server_id: int) -> ServerIdentity:
    file = path / _IDENTITY
    try:
        fields = json.loads(file.read_text("utf-8"))
        if fields["format"] not in (1, FORMAT_VERSION, WITNESS_FORMAT_VERSION):
            raise DirectoryRefused(
                f"{file} has format {fields['format']}; this version reads formats up to "
                f"{WITNESS_FORMAT_VERSION}. Start the version that wrote it."
            )
        peers = {int(k): v for k, v in fields.pop("peers", {}).items()}
        identity = ServerIdentity(**fields, peers=peers)
        _check_fields(identity)
    except (OSError, ValueError, TypeError, KeyError, AttributeError) as error:
        raise IdentityDamaged(f"{file} cannot be read ({error}). " + DAMAGED) from error
    if identity.server_id != server_id:
        raise DirectoryRefused(
            f"{path} belongs to server {identity.server_id}, not to server {server_id}. Start it "
            f"with --server_id {identity.server_id} or name another --durability_directory."
        )
    return identity


def _check_fields(identity: ServerIdentity) -> None:
    """Raises ``ValueError`` where a field is not what ``ServerIdentity`` says."""
    for name in ("server_id", "incarnation"):
        value = getattr(identity, name)
        if type(value) is not int or value < 1:
            raise ValueError(f"{name} is {value!r}")
    for name in ("removed", "witness"):
        if not isinstance(getattr(identity, name), bool):
            raise ValueError(f"{name} is {getattr(identity, name)!r}, but must be true or false")
    if identity.cluster_id != "":
        _check_digits("cluster_id", identity.cluster_id, CLUSTER_DIGITS)
    if identity.format >= FORMAT_VERSION:
        _check_digits("directory", identity.directory, DIRECTORY_DIGITS)
    for server_id, directory in identity.peers.items():
        if server_id < 1:
            raise ValueError(f"the entry peers has the invalid server id {server_id}")
        _check_digits(f"the directory of server {server_id}", directory, DIRECTORY_DIGITS)


def _check_digits(name: str, value: object, count: int) -> None:
    if not (isinstance(value, str) and re.fullmatch(f"[0-9a-f]{{{count}}}", value)):
        raise ValueError(f"{name} is {value!r}")
