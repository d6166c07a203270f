"""The client's side of backup and restore: rows to a file, a file to requests.

Knows files, not connections: whoever calls gives the rows of ``BACKUP DATABASE``, or a function
that runs one step of ``RESTORE DATABASE``. A backup is written beside its place, synced, checked as
a whole, and only then renamed; a file is checked before anything of it is sent.
"""

from __future__ import annotations

import os
import tempfile
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, BinaryIO

from rayft.actors import limits
from rayft.actors.errors import RayftError
from rayft.actors.storage.backup_file import MAGIC, BackupHead, read_backup, read_backup_head
from rayft.actors.storage.disk import sync, sync_directory
from rayft.actors.storage.snapshot_file import FileReader
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.store import Root

__all__ = [
    "FILE_MODE",
    "HEAD_BYTES_MAX",
    "BackupRefused",
    "ShowProgress",
    "inspect_backup",
    "inspect_file",
    "load_graph",
    "receive_backup",
    "send_backup",
    "temporary_file",
    "verify_backup",
]

FILE_MODE = 0o600
# The head of a backup or log file is shorter.
HEAD_BYTES_MAX = 4096

ShowProgress = Callable[[int, int], None]  # bytes so far, bytes in all (0: not known)
RunStep = Callable[[str, dict[str, Any]], list[list[Any]]]  # (statement, parameters) to its rows


class BackupRefused(RayftError):
    """A backup file cannot be read or written. Nothing was changed."""


def receive_backup(
    path: Path, rows: Iterable[bytes], progress: ShowProgress = lambda done, size: None
) -> BackupHead:
    """Write a backup file atomically and durably, and return its head.

    A file that was there is replaced. Raises ``BackupRefused``, and what ``rows`` raises.
    """
    temporary = path.with_name(path.name + ".part")
    try:
        with open(os.open(temporary, os.O_RDWR | os.O_CREAT | os.O_TRUNC, FILE_MODE), "wb") as file:
            size = 0
            for row in rows:
                file.write(row)
                size += len(row)
                progress(size, 0)
            file.flush()
            sync(file.fileno())
        head = inspect_backup(temporary)
        os.replace(temporary, path)
        sync_directory(path.parent)
    except OSError as error:
        raise BackupRefused(f"{path} cannot be written: {error.strerror or error}") from error
    finally:
        with suppress(OSError):  # the first error is the one to show
            temporary.unlink()
    return head


@contextmanager
def temporary_file() -> Iterator[Path]:
    """A path for a backup on its way. An ``OSError`` in the block becomes ``BackupRefused``."""
    try:
        with tempfile.TemporaryDirectory(prefix="rayft-") as folder:
            yield Path(folder) / "graph.backup"
    except BrokenPipeError:  # of standard output
        raise
    except OSError as error:
        raise BackupRefused(
            f"a temporary file cannot be written: {error.strerror or error}. Set TMPDIR to a "
            "directory with room for the backup"
        ) from error


def inspect_backup(path: Path, name: str = "") -> BackupHead:
    """Verify a backup file's checksums, and return its head.

    Raises ``BackupRefused``, which calls the file ``name`` if that is given.
    """
    with _opened(path, name) as reader:
        return _inspected(reader)


def inspect_file(file: BinaryIO, size: int, name: str) -> BackupHead:
    """Verify the checksums of an open backup file, which errors call ``name``."""
    with _damage_refused(name):
        return _inspected(_reader(file, size))


def _inspected(reader: FileReader) -> BackupHead:
    head = read_backup_head(reader)
    for _ in reader.stream():
        pass
    return head


def verify_backup(path: Path, name: str = "") -> BackupHead:
    """Load a backup's graph into memory to verify its digest, and return its head."""
    return load_graph(path, name)[0]


def load_graph(path: Path, name: str = "") -> tuple[BackupHead, Root]:
    """Load and verify a backup, and return its head and its graph."""
    with _opened(path, name) as reader:
        return read_backup(reader)


def send_backup(
    path: Path,
    run: RunStep,
    *,
    replace: bool,
    progress: ShowProgress = lambda done, size: None,
) -> BackupHead:
    """Restore a backup file, and return its head once it has become the graph.

    Raises ``BackupRefused`` (the file is damaged), and what ``run`` raises.
    """
    head = inspect_backup(path)
    size = path.stat().st_size
    ((restore,),) = run("RESTORE DATABASE BEGIN", {"size": size, "replace": replace})
    ended = False
    try:
        with path.open("rb") as file:
            for offset, data in _pieces(file):
                step = {"restore": restore, "offset": offset, "data": data}
                run("RESTORE DATABASE PART", step)
                progress(offset + len(data), size)
        ended = True
        run("RESTORE DATABASE END", {"restore": restore})
    except BaseException:
        if not ended:
            _cancel(run, restore)
        raise
    return head


def _pieces(file: BinaryIO) -> Iterator[tuple[int, bytes]]:
    offset = 0
    while data := file.read(limits.RESTORE_PART_BYTES_MAX):
        yield offset, data
        offset += len(data)


def _cancel(run: RunStep, restore: str) -> None:
    """Cancel a restore, so that the next one need not wait for its time-out."""
    try:
        run("RESTORE DATABASE CANCEL", {"restore": restore})
    except Exception:  # noqa: S110  # the error that led here is the one to show
        pass


@contextmanager
def _opened(path: Path, name: str) -> Iterator[FileReader]:
    """Open a backup file for reading. Its errors are raised as ``BackupRefused``."""
    try:
        with path.open("rb") as file, _damage_refused(name or str(path)):
            yield _reader(file, os.fstat(file.fileno()).st_size)
    except OSError as error:
        raise BackupRefused(f"{path} cannot be read: {error.strerror or error}") from error


def _reader(file: BinaryIO, size: int) -> FileReader:
    def read(offset: int, length: int) -> bytes:
        file.seek(offset)
        return file.read(length)

    return FileReader(read, size, MAGIC)


@contextmanager
def _damage_refused(name: str) -> Iterator[None]:
    try:
        yield
    except CorruptionError as error:
        raise BackupRefused(f"{name} is not a valid backup: {error.message}") from error
