"""The disk abstraction, through which all durable data is written.

The write-ahead log, the snapshots and the identity file use nothing but a ``Disk``, so a test can
put a simulated one in its place (lost and torn writes, full disk, failing sync). ``FileDisk`` is
the real one. Any failure to write or to sync raises ``DiskFailure``; it is never retried.
"""

import _thread
import errno
import mmap
import os
import sys
import weakref
from collections.abc import Sequence
from contextlib import closing, suppress
from pathlib import Path
from typing import Protocol

from rayft.actors.base.errors import DiskFailure
from rayft.actors.base.open_directory import DIRECTORY_MODE, OpenDirectory
from rayft.actors.platform.sparse_files import (
    exclude_other_names,
    frees_holes,
    lock_name,
    punch_hole,
)

LARGE_MAP_BYTES = 16 * 2**20


def sync(descriptor: int, *, content_only: bool = False) -> None:
    """Return only when a file, or the names in a directory, survive a power cut.

    With ``content_only``, timestamps need not survive. On macOS, ``fsync`` leaves the data in the
    drive's cache, and there is no ``fdatasync``.
    """
    if sys.platform == "darwin":
        import fcntl

        try:
            fcntl.fcntl(descriptor, fcntl.F_FULLFSYNC)
        except OSError as error:
            if error.errno not in (errno.ENOTSUP, errno.EINVAL, errno.ENOTTY):
                raise
            os.fsync(descriptor)  # this file system has no stronger sync
    elif content_only:
        os.fdatasync(descriptor)
    else:
        os.fsync(descriptor)


def sync_directory(directory: Path) -> None:
    """Sync a directory's entries. Does nothing on Windows, where only clients run."""
    if not hasattr(os, "O_DIRECTORY"):
        return
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        sync(descriptor)
    finally:
        os.close(descriptor)


def make_directories(path: Path) -> None:
    """Make a directory and those above it that are missing, all of them durable."""
    if not path.is_dir():
        if path.parent != path:
            make_directories(path.parent)
        path.mkdir(mode=DIRECTORY_MODE, exist_ok=True)
        sync_directory(path.parent)


class AppendFile(Protocol):
    """A file that only grows."""

    def write(self, data: bytes) -> None:
        """Append bytes, which are not durable before ``sync``."""

    def sync(self) -> None:
        """Return only when everything written so far survives a power cut."""

    def size(self) -> int:
        """The file's size in bytes, including writes that are not synced yet."""

    def close(self) -> None: ...


class MappedFile(Protocol):
    """A file that no longer grows. It can be read while this object or a slice of it lives."""

    @property
    def view(self) -> memoryview:
        """The file's bytes, read-only. The operating system reads a page when it is touched."""

    def read(self, offset: int, size: int) -> bytes:
        """Copy bytes of the file by a system call, which may raise ``OSError``."""


class Disk(Protocol):
    """A directory tree; paths are relative to its root."""

    def make_directory(self, path: str) -> None: ...

    def names(self, directory: str) -> list[str]:
        """Names in a directory, sorted."""

    def read(self, path: str, offset: int = 0, size: int = -1) -> bytes: ...

    def size(self, path: str) -> int: ...

    def map(self, path: str) -> MappedFile:
        """Map a file into memory. Raises ``FileNotFoundError`` if it is missing."""

    def append(self, path: str) -> AppendFile:
        """Open for appending; created (and its directory entry synced) if missing."""

    def rename(self, source: str, target: str) -> None:
        """Rename a file atomically and durably."""

    def frees_holes(self, path: str) -> bool:
        """Whether punching a hole in this file discards data as reliably as removing the file."""

    def link(self, source: str, target: str) -> bool:
        """Durably hard-link a mapped file. Returns False if ``punch`` would not work on it."""

    def is_shared(self, path: str) -> bool:
        """Whether a file has another hard link, or a process still maps it under an old name."""

    def punch(self, path: str, holes: Sequence[range], end: bytes) -> bool:
        """Durably replace a file's last bytes by ``end``, and after that the ``holes`` by zeros.

        Returns False if the file is shared, or if the system has refused a part of the work.
        """

    def remove(self, path: str) -> None:
        """Remove a file durably. A missing file is no error."""

    def replace(self, path: str, data: bytes) -> None:
        """Write a small file again, atomically and durably (temporary file, sync, rename)."""

    def free_bytes(self) -> int:
        """The free space on the disk in bytes. Asking is cheap."""


class _DiskFile:
    def __init__(self, descriptor: int, size: int, disk: FileDisk) -> None:
        self._disk = disk
        self._descriptor = descriptor
        self._size = size

    def write(self, data: bytes) -> None:
        view = memoryview(data)
        self._disk.written_bytes += len(view)
        try:
            while view:
                view = view[os.write(self._descriptor, view) :]
        except OSError as error:
            raise DiskFailure(f"write failed: {error}") from error
        self._size += len(data)

    def sync(self) -> None:
        try:
            if self._disk.is_durable:
                sync(self._descriptor, content_only=True)
        except OSError as error:
            raise DiskFailure(f"sync failed: {error}") from error

    def size(self) -> int:
        return self._size

    def close(self) -> None:
        try:
            os.close(self._descriptor)
        except OSError as error:
            raise DiskFailure(f"close failed: {error}") from error


class _LargeMap(mmap.mmap):
    """A mapping that is closed in a thread of its own, whoever drops the last reference.

    The system frees a removed file when its last mapping is closed. That takes a quarter of a
    second for each gigabyte, and the state machine's thread is often the last to use a file.
    """

    def __del__(self) -> None:
        # ``threading`` takes locks, which the code that a finalizer interrupts may hold.
        with suppress(RuntimeError):  # if no thread can be started, this one closes the mapping
            _thread.start_new_thread(self._close, ())

    def _close(self) -> None:
        # Views in the same garbage cycle still exist. Freeing the last one closes the mapping.
        with suppress(BufferError):
            self.close()


class _Mapping:
    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        # Do not close the file at exit, because exit handlers may still read it.
        weakref.finalize(self, os.close, descriptor).atexit = False
        size = os.fstat(descriptor).st_size  # an empty file cannot be mapped
        map_class = _LargeMap if size >= LARGE_MAP_BYTES else mmap.mmap
        mapping = map_class(descriptor, 0, access=mmap.ACCESS_READ) if size else b""
        self.view = memoryview(mapping)

    def read(self, offset: int, size: int) -> bytes:
        data = os.pread(self._descriptor, size, offset)
        while len(data) < size:  # one call reads 2 GiB at most
            more = os.pread(self._descriptor, size - len(data), offset + len(data))
            if not more:
                break
            data += more
        return data


def release_pages(file: MappedFile) -> None:
    """Drop a file's mapped pages from this process. A read gets them back from the page cache."""
    if isinstance(mapping := file.view.obj, mmap.mmap):
        with suppress(OSError):  # the program has locked its pages in memory
            mapping.madvise(mmap.MADV_DONTNEED)


def _lock_exclusively(descriptor: int, path: str) -> bool:
    """Whether the file has one link, and no process has it locked under another name."""
    return os.fstat(descriptor).st_nlink == 1 and exclude_other_names(descriptor, path)


class FileDisk:
    """``Disk`` over a real directory, which must exist, and which may be renamed meanwhile.

    One that is not ``durable`` skips syncs, for data that nobody opens again.
    """

    def __init__(self, root: Path | OpenDirectory, *, durable: bool = True) -> None:
        self.is_durable = durable
        self.written_bytes = 0  # an estimate, since threads add to it without a lock
        self.root = root if isinstance(root, OpenDirectory) else OpenDirectory(root)

    def make_directory(self, path: str) -> None:
        try:
            if path and not self.root.is_folder(path):
                self.make_directory(os.path.dirname(path))
                self.root.make_folder(path)
                self._sync_name(path)
        except OSError as error:
            target = self.root.path / path
            raise DiskFailure(f"cannot make the directory {target}: {error}") from error

    def names(self, directory: str) -> list[str]:
        return self.root.names(directory)

    def read(self, path: str, offset: int = 0, size: int = -1) -> bytes:
        with self.root.open(path) as file:
            file.seek(offset)
            return file.read(size)

    def size(self, path: str) -> int:
        return self.root.stat(path).st_size

    def map(self, path: str) -> MappedFile:
        try:
            descriptor = self.root.descriptor(path, os.O_RDONLY)
            is_current = True
            mapping = _Mapping(descriptor)
            # The file system may not support ``lock_name``. That is safe, because ``link`` then
            # fails too, and no holes are punched.
            with suppress(OSError):
                # If this name was removed before it was locked, holes may already have been
                # punched.
                is_current = lock_name(descriptor, path) and self.root.exists(path)
            if not is_current:
                raise FileNotFoundError(
                    errno.ENOENT, "the file was removed while it was being opened", path
                )
            return mapping
        except FileNotFoundError:
            raise
        except OSError as error:
            raise DiskFailure(f"cannot map {self.root.path / path}: {error}") from error

    def append(self, path: str) -> AppendFile:
        created = not self.root.exists(path)
        try:
            descriptor = self.root.descriptor(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
        except OSError as error:
            raise DiskFailure(f"cannot open {self.root.path / path}: {error}") from error
        if created:
            self._sync_name(path)
        return _DiskFile(descriptor, os.fstat(descriptor).st_size, self)

    def rename(self, source: str, target: str) -> None:
        try:
            self.root.rename(source, target)
        except OSError as error:
            raise DiskFailure(f"rename failed: {error}") from error
        self._sync_name(target)

    def frees_holes(self, path: str) -> bool:
        with suppress(OSError), self.root.open(path, "rb") as file:
            return frees_holes(file.fileno())
        return False

    def link(self, source: str, target: str) -> bool:
        try:
            if (status := self.root.stat(source)).st_nlink != 1 or not self.frees_holes(source):
                return False
            self.root.link(source, target)
        except OSError:
            return False
        self._sync_name(target)
        with suppress(OSError), self.root.open(target, "r+b") as file:
            # Probe the file system: it must detect the caller's own mapping, and support holes.
            if not exclude_other_names(file.fileno(), target):
                punch_hole(file.fileno(), status.st_size, 1)
                return True
        self.remove(target)
        return False

    def is_shared(self, path: str) -> bool:
        with suppress(OSError), self.root.open(path, "r+b") as file:
            return not _lock_exclusively(file.fileno(), path)
        return False

    def punch(self, path: str, holes: Sequence[range], end: bytes) -> bool:
        with suppress(OSError), self.root.open(path, "r+b") as file:
            if _lock_exclusively(file.fileno(), path):
                durable = _DiskFile(file.fileno(), 0, self)
                file.seek(-len(end), os.SEEK_END)
                file.write(end)
                file.flush()
                durable.sync()
                for hole in holes:
                    punch_hole(file.fileno(), hole.start, len(hole))
                durable.sync()
                return True
        return False

    def remove(self, path: str) -> None:
        try:
            self.root.remove(path)
        except OSError as error:
            raise DiskFailure(f"remove failed: {error}") from error
        self._sync_name(path)

    def replace(self, path: str, data: bytes) -> None:
        temporary = path + ".tmp"
        with closing(self._create_temporary(temporary)) as file:
            file.write(data)
            file.sync()
        self.rename(temporary, path)

    def _create_temporary(self, path: str) -> AppendFile:
        """Create an empty file without a sync of its name, for which a vote would have to wait."""
        try:
            self.root.remove(path)
            descriptor = self.root.descriptor(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
        except OSError as error:
            raise DiskFailure(f"cannot open {self.root.path / path}: {error}") from error
        return _DiskFile(descriptor, 0, self)

    def free_bytes(self) -> int:
        try:
            # Fail if the directory was removed. The log's open file would otherwise keep accepting
            # writes that are lost at the next start.
            if not (self.root.is_in_place() or self.root.names("")):
                raise FileNotFoundError(errno.ENOENT, "the directory was removed")
            return self.root.free_bytes()
        except OSError as error:
            raise DiskFailure(f"cannot read the free space of {self.root.path}: {error}") from error

    def _sync_name(self, path: str) -> None:
        """Sync the directory that contains ``path``, so that a change of that name is durable."""
        if not self.is_durable:
            return
        folder = os.path.dirname(path)
        try:
            with self.root.folder(folder) as descriptor:
                sync(descriptor)
        except OSError as error:
            directory = self.root.path / folder
            raise DiskFailure(f"cannot sync directory {directory}: {error}") from error
