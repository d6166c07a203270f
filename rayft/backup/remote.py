"""A folder of backups at a URL, reached by fsspec. There are two kinds of storage.

An *object store* (S3, GCS, Azure) has no folders, replaces an object atomically, and has a client
that threads may share and that reconnects by itself. A request to create a folder would create a
bucket. It renames by copying and deleting, and a policy may forbid deleting. So nothing is renamed
there. A backup that replaces another is checked under another name, and then copied.

A *file server* (SFTP, FTP) needs its folders to be created, and overwrites a file in place, so a
file is written under another name and renamed. Its connection serves one thread at a time, and is
unusable after any failure. Only OpenSSH's rename replaces a file. Elsewhere the old file is first
renamed to ``NAME.replaced``, and counts as ``NAME`` while that is missing.

``RemoteFolder`` implements ``Location`` (``locations.py``) for both kinds. Each of its operations
is a small function that takes ``files``, an fsspec file system. ``_call`` runs that function on a
pooled connection, and turns its errors into ``BackupRefused``.
"""

import copy
import logging
import posixpath
import re
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from io import BytesIO
from pathlib import Path
from typing import Any
from urllib.parse import unquote

from rayft.actors.base.output_paths import check_replaceable, unfinished_name
from rayft.actors.base.stray_files import is_stray
from rayft.actors.database.storage.backup_file import BackupHead
from rayft.backup.file_names import backup_names, log_names
from rayft.backup.files import (
    FILE_MODE,
    BackupRefused,
    InColdStorage,
    ShowProgress,
    inspect_file,
    receive_backup,
    temporary_file,
)

# The connection limit stays below OpenSSH's limit of ten concurrent login attempts.
CONNECTIONS_MAX = 4
# Without these timeouts, paramiko would wait forever.
SFTP_CONNECT_SECONDS_MAX = 20.0
SFTP_ANSWER_SECONDS_MAX = 60.0

_SFTP_SCHEMES = ("sftp", "ssh")
# The packages that each scheme needs.
_PACKAGES = {
    "s3": "s3fs",
    "s3a": "s3fs",
    **dict.fromkeys(_SFTP_SCHEMES, "fsspec paramiko"),
}
_PASSWORD = re.compile(r"(://[^:/]*):(.*)@", re.DOTALL)
_USER = re.compile(r"(?<=://)([^/]*)@")
_REPLACED = ".replaced"
# The error codes of S3 and Azure for reading an object in cold storage.
_COLD_STORAGE_CODES = ("InvalidObjectState", "BlobArchived")

# Silence paramiko's tracebacks: it also raises every error that it logs.
logging.getLogger("paramiko").addHandler(logging.NullHandler())


class RemoteFolder:
    """A ``Location`` at a URL. Backups are staged in a local temporary file."""

    def __init__(self, url: str) -> None:
        self._connections = _Connections(url)
        self._is_folder = url.endswith("/")
        # Hide the password, and the URL's query string, which may hold a signature.
        self._shown = _PASSWORD.sub(r"\1:***@", url).partition("?")[0].rstrip("/")
        self._path = self._connections.path

    def resolve(self) -> tuple[RemoteFolder, str]:
        """Split the URL into (folder, file name). The name is empty if the URL is a folder."""
        path, slash, name = self._path.rpartition("/")
        if self._is_folder or not slash or not name:
            return self, ""
        kind = self._call("", lambda files: _kind(files, self._path))
        if kind == "directory" or (not kind and not name.endswith(".backup")):
            return self, ""
        parent = copy.copy(self)
        parent._path = path
        parent._shown = self._shown.rpartition("/")[0]
        return parent, name

    def describe(self, name: str = "") -> str:
        return f"{self._shown}/{name}" if name else self._shown

    def names(self) -> list[str]:
        return backup_names(self.sizes())

    def log_names(self) -> list[str]:
        return log_names(self.sizes())

    def sizes(self, folder: str = "") -> dict[str, int]:
        path = f"{self._path}/{folder}" if folder else self._path or "/"
        sizes = {
            posixpath.join(folder, entry["name"].rpartition("/")[2]): int(entry["size"] or 0)
            for entry in self._call(folder, partial(self._list, path))
            if entry["type"] != "directory" and not is_stray(posixpath.basename(entry["name"]))
        }
        # A file that is being replaced counts under its own name.
        if self._connections.is_sftp:
            for name in [name for name in sizes if name.endswith(_REPLACED)]:
                sizes.setdefault(name.removesuffix(_REPLACED), sizes.pop(name))
        return sizes

    def _list(self, path: str, files: Any) -> list[dict[str, Any]]:
        files.invalidate_cache()
        try:
            return list(files.ls(path, detail=True))
        except FileNotFoundError as error:
            response = getattr(error.__cause__, "response", {})
            if response.get("Error", {}).get("Code") == "NoSuchBucket":
                raise
            return []  # the folder is created when its first file is written

    def exists(self, name: str) -> bool:
        paths = self._paths(name)
        return self._call(name, lambda files: any(_kind(files, path) for path in paths))

    def receive(self, name: str, rows: Iterable[bytes], progress: ShowProgress) -> BackupHead:
        with temporary_file() as local:
            head = receive_backup(local, rows, progress)
            unfinished = unfinished_name(name)

            def upload(files: Any) -> None:
                if "local" in files.protocol:
                    check_replaceable(Path(self._path, name))
                with self._staged(files, name, unfinished) as staged_path:
                    files.put_file(str(local), staged_path)
                    size = files.info(staged_path)["size"]
                    with files.open(staged_path, "rb") as file:
                        if inspect_file(file, size, self.describe(name)) != head:
                            raise BackupRefused(
                                f"{self.describe(name)} failed verification: it differs from what "
                                "was written"
                            )

            self._call(name, upload)
        return head

    @contextmanager
    def local_copy(self, name: str) -> Iterator[Path]:
        with temporary_file() as local:
            self._fetch(name, lambda files, path: files.get_file(path, str(local)))
            yield local

    def write(self, name: str, data: bytes) -> None:
        def upload(files: Any) -> None:
            if _is_object_store(files):
                files.pipe_file(f"{self._path}/{name}", data)
                return
            with self._staged(files, name, f"{name}.part") as staged_path:
                if self._connections.is_sftp:  # SFTP can pipeline its requests
                    files.ftp.putfo(BytesIO(data), staged_path)
                else:
                    files.pipe_file(staged_path, data)

        self._call(name, upload)

    def read(self, name: str, size: int | None = None, offset: int = 0) -> bytes:
        read = _read_ahead if self._connections.is_sftp else _read_range
        return self._fetch(name, partial(read, offset, None if size is None else offset + size))

    def remove(self, name: str) -> None:
        def delete(files: Any) -> None:
            for path in reversed(self._paths(name)):
                with suppress(FileNotFoundError):
                    files.rm_file(path)

        self._call(name, delete)

    def _paths(self, name: str) -> list[str]:
        """The paths to try for a file: its own, and on SFTP also ``NAME.replaced``."""
        path = f"{self._path}/{name}"
        return [path, path + _REPLACED] if self._connections.is_sftp else [path]

    def _fetch[T](self, name: str, read: Callable[[Any, str], T]) -> T:
        """Read a file, also while it is being replaced."""

        def action(files: Any) -> T:
            paths = self._paths(name)
            if len(paths) > 1:
                for path in paths:
                    with suppress(FileNotFoundError):
                        return read(files, path)
            return read(files, paths[0])

        return self._call(name, action)

    @contextmanager
    def _staged(self, files: Any, name: str, unfinished: str) -> Iterator[str]:
        """Yield a path to write to.

        If the ``with`` block succeeds, the file ends up as ``name``.
        """
        final = f"{self._path}/{name}"
        staged_path = f"{self._path}/{unfinished}"
        # An object exists: write beside it, and copy over it only after the check.
        if _is_object_store(files) and _may_exist(files, final):
            try:
                yield staged_path
                files.cp_file(staged_path, final)
            finally:
                with suppress(Exception):  # the bucket's policy may forbid deleting
                    files.rm_file(staged_path)
            return
        # A new object appears atomically, so it is written under its final name.
        if _is_object_store(files):
            try:
                yield final
            except BackupRefused:  # the file was read back, and is damaged
                with suppress(Exception):
                    files.rm_file(final)
                raise
            return
        # A file server: write under another name, and rename.
        files.makedirs(final.rpartition("/")[0] or "/", exist_ok=True)
        try:
            if self._connections.is_sftp:  # restrict the file to its owner, as for local backups
                # Some servers do not support file modes.
                with files.ftp.open(staged_path, "wb") as file, suppress(OSError):
                    file.chmod(FILE_MODE)
            yield staged_path
            if self._connections.is_sftp:
                _rename_by_sftp(files.ftp, staged_path, final)
            else:
                files.mv(staged_path, final)
        except BaseException as error:
            # After a timeout, the attempt to delete the file would wait as well.
            if not isinstance(error, TimeoutError):
                with suppress(Exception):  # do not mask the original error
                    files.rm_file(staged_path)
            raise

    def _call[T](self, name: str, action: Callable[[Any], T]) -> T:
        """Run ``action`` on an fsspec file system, and convert any error to ``BackupRefused``."""
        try:
            return self._connections.call(action)
        except BackupRefused:
            raise
        except Exception as error:
            if any(code in f"{error} {error.__cause__}" for code in _COLD_STORAGE_CODES):
                raise InColdStorage(
                    f"{self.describe(name)} is in cold storage, such as GLACIER. To read it, have "
                    "the bucket restore it first"
                ) from None
            reason = self._connections.reason(error)
            raise BackupRefused(f"{self.describe(name)} cannot be used: {reason}") from None


class _Connections:
    """A pool of fsspec file systems for one URL, which are created on demand."""

    def __init__(self, url: str) -> None:
        self._scheme = url.partition("://")[0]
        self.is_sftp = self._scheme in _SFTP_SCHEMES
        if not self.is_sftp and self._scheme.rpartition("::")[2] in _SFTP_SCHEMES:
            raise BackupRefused("begin the URL with sftp://, so that the host's key is checked")
        password = _PASSWORD.search(url)
        self._password = password[2] if password else ""
        if set(self._password) & set("/?#"):
            raise BackupRefused("write / ? and # in the password of a URL as %2F, %3F and %23")
        self._url = url
        self._lock = threading.Lock()
        self._slots = threading.BoundedSemaphore(CONNECTIONS_MAX)
        self._idle: list[Any] = []
        self._shared: Any = None  # for an object store, the client that all threads share
        self._options: dict[str, Any] = {"skip_instance_cache": True}
        if self.is_sftp:
            limits = ("timeout", "banner_timeout", "auth_timeout")
            self._options |= dict.fromkeys(limits, SFTP_CONNECT_SECONDS_MAX)
            # fsspec would not decode the login, and fails on some characters in it.
            self._url = _PASSWORD.sub(r"\1@", url)
            if self._password:
                self._options["password"] = unquote(self._password)
            if user := _USER.search(self._url):
                self._options["username"] = unquote(user[1])
                self._url = _USER.sub("", self._url, count=1)
        self.path = self._read_path()

    def _read_path(self) -> str:
        """The path in the URL, found without connecting. Raises ``BackupRefused``."""
        remedy = f"pip install {_PACKAGES.get(self._scheme, 'fsspec')}"
        try:
            import fsspec
        except ImportError:
            raise BackupRefused(f"{self._scheme}:// needs the package fsspec: {remedy}") from None
        try:
            return str(fsspec.core.strip_protocol(self._url)).rstrip("/")
        except ImportError as error:
            raise BackupRefused(
                f"{self._scheme}:// needs one more package: {error} ({remedy})"
            ) from None
        except ValueError as error:
            raise BackupRefused(f"the URL cannot be used: {self.reason(error)}") from None

    def call[T](self, action: Callable[[Any], T]) -> T:
        """Run ``action``, and retry once on a new connection if a pooled one fails."""
        if self._shared is not None:
            return action(self._shared)
        with self._slots:
            with self._lock:
                files = self._idle.pop() if self._idle else None
            if files is not None:
                try:
                    return self._use(files, action)
                except BackupRefused, FileNotFoundError, PermissionError:
                    raise
                except Exception:  # noqa: S110  # the server may have closed it while it was idle
                    pass
            files = self._connect()
            if _is_object_store(files):
                self._shared = files
                return action(files)
            return self._use(files, action)

    def _use[T](self, files: Any, action: Callable[[Any], T]) -> T:
        """Run ``action``, and return its connection to the pool only if it succeeds."""
        try:
            result = action(files)
        except BaseException:
            if self.is_sftp:
                files.client.close()
            raise
        with self._lock:
            self._idle.append(files)
        return result

    def _connect(self) -> Any:
        import fsspec

        if not self.is_sftp:
            return fsspec.core.url_to_fs(self._url, **self._options)[0]
        from rayft.backup.sftp import CheckedSftp

        parts = fsspec.utils.infer_storage_options(self._url)
        files = CheckedSftp(parts["host"], port=parts.get("port"), **self._options)
        files.ftp.get_channel().settimeout(SFTP_ANSWER_SECONDS_MAX)
        return files

    def reason(self, error: Exception) -> str:
        """The text of a library's error, with the password masked if the text contains the URL."""
        fallback_text = (
            "the request timed out" if isinstance(error, TimeoutError) else type(error).__name__
        )
        text = getattr(error, "strerror", None) or str(error) or fallback_text
        return text.replace(f":{self._password}@", ":***@").rstrip(".")


def _rename_by_sftp(client: Any, source: str, target: str) -> None:
    """Rename ``source`` to ``target``, replacing ``target`` if it exists."""
    try:
        client.posix_rename(source, target)
        return
    except TimeoutError:
        raise
    except OSError:
        # Either the server lacks POSIX rename, or the plain rename below raises the error again.
        pass
    aside = target + _REPLACED
    with suppress(FileNotFoundError):
        client.stat(target)
        with suppress(FileNotFoundError):
            client.remove(aside)
        client.rename(target, aside)
    client.rename(source, target)
    with suppress(FileNotFoundError):
        client.remove(aside)


def _read_range(start: int, end: int | None, files: Any, path: str) -> bytes:
    """Read a byte range of a file, or no bytes if the range begins at or after the file's end.

    Object stores raise an error in that case, for example for an empty object.
    """
    try:
        return bytes(files.cat_file(path, start=start, end=end))
    except OSError:
        files.invalidate_cache()
        if files.size(path) > start:
            raise
        return b""


def _read_ahead(start: int, end: int | None, files: Any, path: str) -> bytes:
    """Read a byte range by SFTP with prefetching. fsspec would make one small read at a time."""
    with files.ftp.open(path, "rb") as file:
        size = files.ftp.stat(path).st_size
        end = size if end is None else min(end, size)
        file.seek(start)
        file.prefetch(end)
        step = file.MAX_REQUEST_SIZE
        return b"".join(file.read(min(step, end - at)) for at in range(start, end, step))


def _is_object_store(files: Any) -> bool:
    """Whether a file system is an object store. In fsspec, those are the asynchronous ones."""
    return bool(files.async_impl)


def _may_exist(files: Any, path: str) -> bool:
    """Whether ``path`` may exist. If permission to check is denied, the answer is True."""
    files.invalidate_cache()
    try:
        with suppress(PermissionError):
            files.info(path)
    except FileNotFoundError:
        return False
    return True


def _kind(files: Any, path: str) -> str:
    """Return "file" or "directory" for a path, or "" if it is missing or access is denied."""
    try:
        return str(files.info(path)["type"])
    except FileNotFoundError, PermissionError:
        # A bucket policy may allow access to a folder's contents, but not to the folder itself.
        return ""
