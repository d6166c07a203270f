"""File operations relative to an open directory descriptor, which survive a rename.

People rename directories while they are in use, such as to deploy a rebuilt graph. The path then
leads to another database. The calls of the ``openat`` family, which Linux and macOS both have,
still lead to the directory that was opened.

A *stray* is a file that a desktop or a file system has left in a folder, such as ``.DS_Store``.
"""

import errno
import os
import stat
import weakref
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO

from rayft.actors.base.stray_files import own_names, remove_folder, without_strays

FILE_MODE = 0o600
DIRECTORY_MODE = 0o700


class OpenDirectory:
    """An open directory. File names are relative to it, and methods may raise ``OSError``."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
        self._close = weakref.finalize(self, os.close, self._descriptor)
        self._close.atexit = False  # stay open at exit, since exit handlers still write

    def close(self) -> None:
        self._descriptor = -1  # the system may reuse the old number for another file
        self._close()

    def inode(self) -> tuple[int, int]:
        """The numbers of the device and the inode, which identify the directory on this host."""
        status = os.fstat(self._descriptor)
        return status.st_dev, status.st_ino

    def is_in_place(self) -> bool:
        """Whether ``path`` still leads to this directory."""
        try:
            return os.path.samestat(os.fstat(self._descriptor), self.path.stat())
        except FileNotFoundError, NotADirectoryError:
            return False

    def descriptor(self, name: str, flags: int, mode: int = FILE_MODE) -> int:
        """Open a file as ``os.open`` does."""
        try:
            return os.open(name or ".", flags, mode, dir_fd=self._descriptor)
        except OSError as error:
            raise OSError(error.errno, error.strerror, str(self.path / name)) from None

    def open(self, name: str, mode: str = "rb") -> IO[bytes]:
        """Open a file in a binary mode."""
        return open(name, mode, opener=self.descriptor)

    @contextmanager
    def folder(self, name: str) -> Iterator[int]:
        """Open a subfolder, and yield its descriptor.

        Each use gets a new descriptor, because threads must not share its read position.
        """
        descriptor = self.descriptor(name, os.O_RDONLY | os.O_DIRECTORY)
        try:
            yield descriptor
        finally:
            os.close(descriptor)

    def names(self, folder: str) -> list[str]:
        """The sorted names in a subfolder, without strays (``stray_files.py``)."""
        with self.folder(folder) as descriptor:
            return own_names(descriptor)

    def stat(self, name: str) -> os.stat_result:
        return os.stat(name or ".", dir_fd=self._descriptor)

    def exists(self, name: str) -> bool:
        return bool(self._mode(name))

    def is_folder(self, name: str) -> bool:
        return stat.S_ISDIR(self._mode(name))

    def _mode(self, name: str) -> int:
        try:
            return self.stat(name).st_mode
        except FileNotFoundError, NotADirectoryError:
            return 0

    def make_folder(self, name: str) -> None:
        """Make a folder, unless it exists."""
        try:
            os.mkdir(name, DIRECTORY_MODE, dir_fd=self._descriptor)
        except FileExistsError:
            if not self.is_folder(name):
                raise

    def rename(self, source: str, target: str) -> None:
        os.rename(source, target, src_dir_fd=self._descriptor, dst_dir_fd=self._descriptor)

    def link(self, source: str, target: str) -> None:
        os.link(source, target, src_dir_fd=self._descriptor, dst_dir_fd=self._descriptor)

    def remove(self, name: str) -> None:
        """Remove a file, if it exists."""
        with suppress(FileNotFoundError):
            os.unlink(name, dir_fd=self._descriptor)

    def remove_folder(self, name: str) -> None:
        """Remove an empty folder, unless strays keep it."""
        if self.is_in_place():
            remove_folder(self.path / name)
        else:
            os.rmdir(name, dir_fd=self._descriptor)

    def free_bytes(self) -> int:
        found = os.statvfs(self._descriptor)
        return found.f_bavail * found.f_frsize

    def sync_tree(self) -> None:
        """Call ``fsync`` on each file and folder in the directory and below it."""
        for folder, names in self._walk():
            for name, _ in _regular_files(folder, names):
                with (
                    # A file that has vanished or cannot be read does not belong to the database.
                    suppress(FileNotFoundError, PermissionError),
                    open(os.open(name, os.O_RDONLY, dir_fd=folder), "rb") as file,
                ):
                    os.fsync(file.fileno())
            os.fsync(folder)

    def used_bytes(self) -> int:
        """The sum of the sizes of all files in the directory and below it, without holes."""
        total = 0
        for folder, names in self._walk():
            for _, status in _regular_files(folder, names):
                total += min(status.st_size, 512 * status.st_blocks or status.st_size)
        return total

    def _walk(self) -> Iterator[tuple[int, list[str]]]:
        """Yield each folder's descriptor and the names of its files. Strays are left out."""
        for _, folders, names, descriptor in os.fwalk(dir_fd=self._descriptor):
            folders[:] = without_strays(folders)
            yield descriptor, without_strays(names)


def _regular_files(folder: int, names: list[str]) -> Iterator[tuple[str, os.stat_result]]:
    """Yield the name and status of each regular file, skipping removed files and broken links."""
    for name in names:
        try:
            status = os.stat(name, dir_fd=folder)
        except OSError as error:
            if error.errno in (errno.EACCES, errno.ELOOP, errno.ENOENT, errno.ENOTDIR):
                continue
            raise
        if stat.S_ISREG(status.st_mode):
            yield name, status
