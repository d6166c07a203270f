"""Where scheduled backups are kept: a directory, or storage that fsspec reaches, such as S3.

A place holds files named after the moment at which they were made, and only such files are counted
or deleted. A backup gets its name after it was read back and checked, so what is there is whole.
Beside the backups lie files of the archived log (``log_archive.py``). They are named after the
moment at which they were begun and their first log index.
"""

from __future__ import annotations

import os
import re
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Protocol

from rayft.actors.backup.files import (
    FILE_MODE,
    BackupRefused,
    ShowProgress,
    inspect_file,
    receive_backup,
)
from rayft.actors.storage.backup_file import BackupHead
from rayft.actors.storage.disk import sync, sync_directory

__all__ = [
    "BackupPlace",
    "is_url",
    "local_copy",
    "log_name_at",
    "made_at",
    "name_at",
    "place_of",
]

_FORM = "rayft-%Y%m%dT%H%M%SZ.backup"
_NAME = re.compile(r"rayft-\d{8}T\d{6}Z\.backup")
_LOG_NAME = re.compile(r"rayft-\d{8}T\d{6}Z-\d{16}\.log")
_MOMENT_CHARS = len("rayft-20261224T060000Z")


def name_at(moment: datetime) -> str:
    """The name of a backup that is begun then."""
    return moment.astimezone(UTC).strftime(_FORM)


def log_name_at(moment: datetime, first: int) -> str:
    """The name of a log file that is begun then, with the entry of that index."""
    return f"{name_at(moment)[:_MOMENT_CHARS]}-{first:016d}.log"


def made_at(name: str) -> datetime:
    """The moment in the name of a backup or log file."""
    return datetime.strptime(name[:_MOMENT_CHARS], _FORM[: -len(".backup")]).replace(tzinfo=UTC)


def is_url(text: str) -> bool:
    """Whether this is no path."""
    return "://" in text


class BackupPlace(Protocol):
    """All methods raise ``BackupRefused``."""

    def names(self) -> list[str]:
        """Of the backups that are there, the oldest first."""

    def receive(self, name: str, rows: Iterable[bytes], progress: ShowProgress) -> BackupHead:
        """Write a backup, and check it. ``rows``: see ``receive_backup``."""

    def remove(self, name: str) -> None:
        """Delete a backup or a log file."""

    def log_names(self) -> list[str]:
        """Of the log files that are there, the oldest first."""

    def write(self, name: str, data: bytes) -> None:
        """Write a log file whole, or not at all; it may replace one."""

    def read(self, name: str, size: int | None = None) -> bytes:
        """A log file, or its first bytes."""


def place_of(text: str) -> BackupPlace:
    """Raises ``BackupRefused``: there is no such storage, or nothing that reaches it."""
    return _Storage(text) if is_url(text) else _Directory(Path(text).expanduser())


class _Directory:
    def __init__(self, path: Path) -> None:
        self._path = path

    def names(self) -> list[str]:
        with _refusing(str(self._path)):
            self._path.mkdir(mode=0o700, parents=True, exist_ok=True)
            return _backups(path.name for path in self._path.iterdir())

    def log_names(self) -> list[str]:
        with _refusing(str(self._path)):
            return _logs(path.name for path in self._path.iterdir())

    def write(self, name: str, data: bytes) -> None:
        path = self._path / name
        temporary = path.with_name(f"{name}.part")
        with _refusing(str(path)):
            try:
                flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC
                with open(os.open(temporary, flags, FILE_MODE), "wb") as file:
                    file.write(data)
                    file.flush()
                    sync(file.fileno())
                os.replace(temporary, path)
                sync_directory(self._path)
            finally:
                temporary.unlink(missing_ok=True)

    def read(self, name: str, size: int | None = None) -> bytes:
        with _refusing(str(self._path / name)), (self._path / name).open("rb") as file:
            return file.read(-1 if size is None else size)

    def receive(self, name: str, rows: Iterable[bytes], progress: ShowProgress) -> BackupHead:
        return receive_backup(self._path / name, rows, progress)

    def remove(self, name: str) -> None:
        with _refusing(str(self._path / name)):
            (self._path / name).unlink(missing_ok=True)


class _Storage:
    """By fsspec. A backup goes through a local temporary file, and is read back from there."""

    def __init__(self, url: str) -> None:
        self._url = url.rstrip("/")
        self._files, self._path = _reached(self._url)

    def names(self) -> list[str]:
        return _backups(self._all())

    def log_names(self) -> list[str]:
        return _logs(self._all())

    def _all(self) -> list[str]:
        with _refusing(self._url):
            self._files.invalidate_cache()
            try:
                found = self._files.ls(self._path, detail=False)
            except FileNotFoundError:  # S3 has no folder before there is a file in it
                return []
            return [path.rpartition("/")[2] for path in found]

    def write(self, name: str, data: bytes) -> None:
        with _refusing(f"{self._url}/{name}"):
            self._files.makedirs(self._path, exist_ok=True)
            self._files.pipe_file(f"{self._path}/{name}", data)

    def read(self, name: str, size: int | None = None) -> bytes:
        with _refusing(f"{self._url}/{name}"):
            data: bytes = self._files.cat_file(f"{self._path}/{name}", start=0, end=size)
            return data

    def receive(self, name: str, rows: Iterable[bytes], progress: ShowProgress) -> BackupHead:
        final = f"{self._path}/{name}"
        part = f"{final}.part"
        with tempfile.TemporaryDirectory(prefix="rayft-backup-") as folder:
            local = Path(folder) / name
            head = receive_backup(local, rows, progress)
            with _refusing(f"{self._url}/{name}"):
                try:
                    self._files.put_file(str(local), part)
                    if _inspected(self._files, part) != head:
                        raise BackupRefused(f"{self._url}/{name} differs from what was written")
                    self._files.mv(part, final)
                except BaseException:
                    self._discard(part)
                    raise
        return head

    def remove(self, name: str) -> None:
        with _refusing(f"{self._url}/{name}"):
            self._files.rm_file(f"{self._path}/{name}")

    def _discard(self, path: str) -> None:
        try:
            self._files.rm_file(path)
        except Exception:  # noqa: S110  # it may not be there; the first error is the one to show
            pass


@contextmanager
def local_copy(text: str) -> Iterator[Path]:
    """The backup at a path or URL as a local file; the newest one of a directory.

    Raises ``BackupRefused``: there is none.
    """
    if not is_url(text):
        path = Path(text).expanduser()
        yield path / _newest(text) if path.is_dir() else path
        return
    url = text if text.endswith(".backup") else f"{text.rstrip('/')}/{_newest(text)}"
    files, remote = _reached(url)
    with tempfile.TemporaryDirectory(prefix="rayft-backup-") as folder:
        local = Path(folder) / "backup"
        with _refusing(url):
            files.get_file(remote, str(local))
        yield local


def _newest(text: str) -> str:
    names = place_of(text).names()
    if not names:
        raise BackupRefused(f"{text} contains no backup named like rayft-20261224T060000Z.backup")
    return names[-1]


def _backups(names: Iterable[str]) -> list[str]:
    return sorted(name for name in names if _NAME.fullmatch(name))


def _logs(names: Iterable[str]) -> list[str]:
    return sorted(name for name in names if _LOG_NAME.fullmatch(name))


def _inspected(files: Any, path: str) -> BackupHead:
    size = files.info(path)["size"]
    with files.open(path, "rb") as file:
        return inspect_file(file, size, path)


def _reached(url: str) -> tuple[Any, str]:
    """The file system of fsspec, and the path there."""
    scheme = url.partition("://")[0]
    remedy = "pip install 'rayft[s3]'" if scheme in ("s3", "s3a") else "pip install fsspec"
    try:
        from fsspec.core import url_to_fs
    except ImportError:
        raise BackupRefused(f"{scheme}:// needs the package fsspec: {remedy}") from None
    try:
        found: tuple[Any, str] = url_to_fs(url)
    except ImportError as error:
        raise BackupRefused(f"{scheme}:// needs one more package: {error} ({remedy})") from None
    except ValueError as error:
        raise BackupRefused(f"{url} cannot be used: {error}") from None
    return found


@contextmanager
def _refusing(place: str) -> Iterator[None]:
    """Storage has errors of its own kinds, one for each library."""
    try:
        yield
    except BackupRefused:
        raise
    except Exception as error:
        reason = getattr(error, "strerror", None) or str(error) or type(error).__name__
        raise BackupRefused(f"{place} cannot be used: {reason}") from error
