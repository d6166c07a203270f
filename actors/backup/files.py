"""The client's side of backup and restore: rows to a file, a file to requests.

Knows files, not connections: whoever calls gives the rows of ``BACKUP DATABASE``, or a function
that runs one step of ``RESTORE DATABASE`` in one database (``restoring.py`` chooses them).
A backup is written beside its place, synced, checked as a whole, and only then renamed; a file is
checked before anything of it is sent.
"""

from __future__ import annotations

import os
import tempfile
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, BinaryIO

from rayft.actors import limits
from rayft.actors.errors import RayftError
from rayft.actors.storage.backup_file import (
    MAGIC,
    BackupHead,
    Contents,
    graph_files,
    in_pieces,
    read_backup_head,
    read_contents,
    read_graphs,
)
from rayft.actors.storage.disk import sync, sync_directory
from rayft.actors.storage.snapshot_file import FileReader
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.store import Root

__all__ = [
    "FILE_MODE",
    "HEAD_BYTES_MAX",
    "BackupRefused",
    "ShowProgress",
    "backup_contents",
    "backup_graphs",
    "check_restorable",
    "inspect_backup",
    "inspect_file",
    "load_graphs",
    "receive_backup",
    "send_backup",
    "send_graph",
    "temporary_file",
    "verify_backup",
]

FILE_MODE = 0o600
# The head of a backup or log file is shorter.
HEAD_BYTES_MAX = 4096

ShowProgress = Callable[[int, int], None]  # bytes so far, bytes in all (0: not known)
RunStep = Callable[[str, dict[str, Any]], Sequence[Any]]  # (statement, parameters) to its rows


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


def backup_contents(path: Path, name: str = "") -> Contents:
    """Verify a backup file's checksums, and return which databases it holds."""
    with _opened(path, name) as reader:
        return read_contents(reader)


def backup_graphs(path: Path) -> Iterator[tuple[int, Iterator[bytes]]]:
    """Yield the number of each database in a backup, and the bytes for ``send_graph``."""
    with _opened(path, "") as reader:
        yield from graph_files(reader)


def verify_backup(path: Path, name: str = "") -> BackupHead:
    """Load a backup's graphs one at a time to verify their digests, and return its head."""
    with _opened(path, name) as reader:
        contents = read_contents(reader)
        for _ in read_graphs(reader, contents):
            pass
        return contents.head


def load_graphs(path: Path, name: str = "") -> tuple[Contents, dict[int, Root]]:
    """Load and verify all graphs of a backup, by the numbers of their databases."""
    with _opened(path, name) as reader:
        contents = read_contents(reader)
        return contents, dict(read_graphs(reader, contents))


def send_backup(
    path: Path,
    run: RunStep,
    *,
    replace: bool,
    progress: ShowProgress = lambda done, size: None,
) -> BackupHead:
    """Restore a backup of one database, and return its head once it has become the graph.

    Raises ``BackupRefused`` (the file is damaged), and what ``run`` raises.
    """
    contents = backup_contents(path)
    if len(contents.sizes) > 1:
        raise BackupRefused(f"{path} holds several databases")
    for number, pieces in backup_graphs(path):
        send_graph(pieces, contents.sizes[number], run, replace=replace, progress=progress)
    return contents.head


def check_restorable(size: int, run: RunStep, *, replace: bool) -> None:
    """Begin a restore of ``size`` bytes and cancel it, to raise what ``run`` raises for that."""
    ((restore,),) = run("RESTORE DATABASE BEGIN", {"size": size, "replace": replace})
    run("RESTORE DATABASE CANCEL", {"restore": restore})


def send_graph(
    pieces: Iterable[bytes], size: int, run: RunStep, *, replace: bool, progress: ShowProgress
) -> None:
    """Replace a database's graph by a file of ``size`` bytes. Raises what ``run`` raises."""
    ((restore,),) = run("RESTORE DATABASE BEGIN", {"size": size, "replace": replace})
    offset = 0
    try:
        for data in in_pieces(pieces, limits.RESTORE_PART_BYTES_MAX):
            run("RESTORE DATABASE PART", {"restore": restore, "offset": offset, "data": data})
            offset += len(data)
            progress(offset, size)
    except BaseException:
        _cancel(run, restore)
        raise
    run("RESTORE DATABASE END", {"restore": restore})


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
