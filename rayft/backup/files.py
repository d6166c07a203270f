"""Writes and checks one backup file on this machine.

A backup is written to a temporary file in the target directory, synced, verified, and only then
renamed.

``receive_backup`` writes a file, and ``opened_backup`` and ``inspect_backup`` read one. This module
also defines ``BackupRefused``, the error that the whole package raises.
"""

import os
import tempfile
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import BinaryIO

from rayft.actors.base.errors import RayftError
from rayft.actors.base.output_paths import check_replaceable, unfinished_name
from rayft.actors.database.storage.backup_file import MAGIC, BackupHead, read_backup_head
from rayft.actors.database.storage.disk import sync, sync_directory
from rayft.actors.database.storage.snapshot_file import FileReader
from rayft.graph.errors import CorruptionError

FILE_MODE = 0o600
# An upper bound on the size of the header of a backup or log file.
HEAD_BYTES_MAX = 4096

# Called with the bytes transferred so far and the total bytes, which is 0 if unknown.
ShowProgress = Callable[[int, int], None]


class BackupRefused(RayftError):
    """A backup file cannot be read or written. Nothing was changed."""


class InColdStorage(BackupRefused):
    """An object is in a storage class such as GLACIER, and cannot be read until it is restored."""


def receive_backup(
    path: Path, rows: Iterable[bytes], progress: ShowProgress = lambda done, size: None
) -> BackupHead:
    """Write a backup file atomically and durably, and return its header.

    An existing file is replaced, unless it is part of a database. Raises ``BackupRefused``, and
    passes on errors from iterating over ``rows``.
    """
    temporary = path.parent / unfinished_name(path.name)
    try:
        check_replaceable(path)
        with open(os.open(temporary, os.O_RDWR | os.O_CREAT | os.O_EXCL, FILE_MODE), "wb") as file:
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
        with suppress(OSError):  # do not mask the original error
            temporary.unlink()
    return head


@contextmanager
def temporary_file() -> Iterator[Path]:
    """Yield a temporary path for a backup. An ``OSError`` meanwhile becomes ``BackupRefused``."""
    try:
        with tempfile.TemporaryDirectory(prefix="rayft-") as folder:
            yield Path(folder) / "graph.backup"
    except BrokenPipeError:  # standard output was closed
        raise
    except OSError as error:
        raise no_temporary_file(error) from error


def no_temporary_file(error: Exception) -> BackupRefused:
    """The error for a temporary file that cannot be written."""
    return BackupRefused(
        f"a temporary file cannot be written: {getattr(error, 'strerror', None) or error}. Set "
        "TMPDIR to a directory with room for the backup"
    )


def inspect_backup(path: Path) -> BackupHead:
    """Verify a backup file's checksums, and return its header. Raises ``BackupRefused``."""
    with opened_backup(path, str(path)) as reader:
        return _read_head_and_verify(reader)


def inspect_file(file: BinaryIO, size: int, name: str) -> BackupHead:
    """Verify an open backup file's checksums, and return its header. ``name`` is for errors."""
    with damage_refused(name):
        return _read_head_and_verify(_reader(file, size))


def _read_head_and_verify(reader: FileReader) -> BackupHead:
    head = read_backup_head(reader)
    # Reading the stream to its end verifies every checksum.
    for _ in reader.stream():
        pass
    return head


@contextmanager
def opened_backup(path: Path, name: str) -> Iterator[FileReader]:
    """Open a backup file for reading. Its errors are raised as ``BackupRefused``."""
    try:
        with path.open("rb") as file, damage_refused(name or str(path)):
            yield _reader(file, os.fstat(file.fileno()).st_size)
    except OSError as error:
        raise BackupRefused(f"{path} cannot be read: {error.strerror or error}") from error


def _reader(file: BinaryIO, size: int) -> FileReader:
    def read(offset: int, length: int) -> bytes:
        file.seek(offset)
        return file.read(length)

    return FileReader(read, size, MAGIC)


@contextmanager
def damage_refused(name: str) -> Iterator[None]:
    """Convert a ``CorruptionError`` in the ``with`` body to ``BackupRefused`` about ``name``."""
    try:
        yield
    except CorruptionError as error:
        raise BackupRefused(f"{name} is not a valid backup: {error.message}") from error
