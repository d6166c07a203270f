"""Where backups are kept: a directory of this machine, or a folder at a URL (``remote.py``).

A file gets its final name only when it is complete. A backup is also read back and verified first.

``Location`` is the interface that the rest of the package uses. ``location_of`` and ``resolve``
make one from the path or URL that the user has given.
"""

import os
import posixpath
import stat
from collections.abc import Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from pathlib import Path
from typing import Protocol

from rayft.actors.base.stray_files import own_names, own_paths
from rayft.actors.database.storage.backup_file import BackupHead
from rayft.actors.database.storage.disk import make_directories, sync, sync_directory
from rayft.backup.file_names import backup_names, log_names
from rayft.backup.files import FILE_MODE, BackupRefused, ShowProgress, receive_backup
from rayft.backup.remote import RemoteFolder


class Location(Protocol):
    """A folder with backups. Threads may share it. All methods raise ``BackupRefused``."""

    def describe(self, name: str = "") -> str:
        """Return the path or URL of the folder or a file in it, with any password masked."""

    def names(self) -> list[str]:
        """The names of the scheduled backups, sorted by name."""

    def log_names(self) -> list[str]:
        """The names of the log files, the oldest first."""

    def sizes(self, folder: str = "") -> dict[str, int]:
        """Return the file sizes here or in the subfolder ``folder``, keyed by relative path."""

    def exists(self, name: str) -> bool:
        """Whether there is a file of that name."""

    def receive(self, name: str, rows: Iterable[bytes], progress: ShowProgress) -> BackupHead:
        """Write the rows of BACKUP DATABASE to a file, verify it, and return its header."""

    def local_copy(self, name: str) -> AbstractContextManager[Path]:
        """Provide a backup as a local file for the duration of a ``with`` block."""

    def write(self, name: str, data: bytes) -> None:
        """Write a file atomically. Replaces an existing file, and creates a missing subfolder."""

    def read(self, name: str, size: int | None = None, offset: int = 0) -> bytes:
        """Read a file, or at most ``size`` bytes of it from ``offset`` on."""

    def remove(self, name: str) -> None:
        """Delete a file, if it is there."""


def location_of(text: str) -> Location:
    """The folder at a path or URL. Raises ``BackupRefused`` if the URL cannot be used."""
    return RemoteFolder(text) if "://" in text else _LocalDirectory(Path(text).expanduser())


def resolve(text: str) -> tuple[Location, str]:
    """Split a user's path or URL into a folder and a file name, which is empty for a folder.

    An existing file or folder is used as such, and a slash at the end means a folder. Otherwise a
    path means a file, and so does a URL that ends with ``.backup``. Raises ``BackupRefused``.
    """
    if "://" in text:
        return RemoteFolder(text).resolve()
    path = Path(text).expanduser()
    with _os_errors_refused(path):
        if text.endswith("/") or path.is_dir():
            return _LocalDirectory(path), ""
    return _LocalDirectory(path.parent), path.name


class _LocalDirectory:
    """A ``Location`` that is a directory of this machine."""

    def __init__(self, path: Path) -> None:
        self._path = path

    def describe(self, name: str = "") -> str:
        return str(self._path / name)

    def names(self) -> list[str]:
        return backup_names(self._list())

    def log_names(self) -> list[str]:
        return log_names(self._list())

    def _list(self) -> list[str]:
        with _os_errors_refused(self._path):
            self._path.mkdir(mode=0o700, parents=True, exist_ok=True)
            return own_names(self._path)

    def sizes(self, folder: str = "") -> dict[str, int]:
        found = {}
        with _os_errors_refused(self._path / folder), suppress(FileNotFoundError):
            for path in own_paths(self._path / folder):
                with suppress(FileNotFoundError):  # another program has just removed it
                    if stat.S_ISREG((status := path.stat()).st_mode):
                        found[posixpath.join(folder, path.name)] = status.st_size
        return found

    def exists(self, name: str) -> bool:
        with _os_errors_refused(self._path / name):
            return (self._path / name).exists()

    def receive(self, name: str, rows: Iterable[bytes], progress: ShowProgress) -> BackupHead:
        return receive_backup(self._path / name, rows, progress)

    def local_copy(self, name: str) -> AbstractContextManager[Path]:
        return nullcontext(self._path / name)

    def write(self, name: str, data: bytes) -> None:
        path = self._path / name
        temporary = path.with_name(f"{path.name}.part")
        with _os_errors_refused(path):
            make_directories(path.parent)
            try:
                flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC
                with open(os.open(temporary, flags, FILE_MODE), "wb") as file:
                    file.write(data)
                    file.flush()
                    sync(file.fileno())
                os.replace(temporary, path)
                sync_directory(path.parent)
            finally:
                temporary.unlink(missing_ok=True)

    def read(self, name: str, size: int | None = None, offset: int = 0) -> bytes:
        with _os_errors_refused(self._path / name), (self._path / name).open("rb") as file:
            file.seek(offset)
            return file.read(-1 if size is None else size)

    def remove(self, name: str) -> None:
        with _os_errors_refused(self._path / name):
            (self._path / name).unlink(missing_ok=True)


@contextmanager
def _os_errors_refused(path: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise BackupRefused(f"{path} cannot be used: {error.strerror or error}") from error
