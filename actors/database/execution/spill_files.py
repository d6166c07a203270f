"""Provides the temporary files to which statements spill rows that do not fit in memory.

The files are on the disk of the data directory and have no names. The system therefore frees them
when they are closed or the process is killed, and no cleanup is needed at startup.

The Raft log has priority for disk space. A statement spills only while the free space is well above
the log's reserve. If others fill the disk afterwards, the files are closed before the server would
refuse a write.
"""

import _thread
import shutil
import sys
import tempfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO
from weakref import WeakSet

from rayft.actors.base import limits
from rayft.graph.errors import ErrorText, LimitError

# Free disk space: spill files may grow above the first threshold, and are closed below the second.
_WRITING_FREE_BYTES = 4 * limits.DISK_FREE_BYTES_MIN
_KEEPING_FREE_BYTES = 2 * limits.DISK_FREE_BYTES_MIN
# A process has at most ``_FILES_MAX`` spill files, and uses at most 1 / ``_DESCRIPTOR_DIVISOR`` of
# its limit on open files (only 256 on macOS). Its log and connections need descriptors, too.
_FILES_MAX = 256
_DESCRIPTOR_DIVISOR = 4
# A larger file is closed in a separate thread, because the system takes a quarter of a second per
# gigabyte to free it.
_LARGE_BYTES = 32 << 20
_IS_FULL = f"the last {_WRITING_FREE_BYTES >> 20} MiB of the disk are kept for the database's log"


class SpillFiles:
    """Creates the engine's spill files in ``directory``, or in the system's temporary directory.

    Implements ``TemporaryFiles``. Thread-safe.
    """

    def __init__(self, directory: Path | None = None) -> None:
        self._directory = directory
        self._lock = threading.Lock()
        self._files: WeakSet[_StatementSpillFile] = WeakSet()

    def _free_bytes(self) -> int:
        return shutil.disk_usage(self._directory or tempfile.gettempdir()).free

    def _open_files(self) -> list[_StatementSpillFile]:
        with self._lock:
            return [file for file in self._files if file.is_open]

    def has_room(self, size_bytes: int, /) -> bool:
        try:
            return self._free_bytes() - size_bytes >= _WRITING_FREE_BYTES
        except OSError:
            return False

    def create(self) -> _StatementSpillFile:
        if len(self._open_files()) >= (most := _files_max()):
            remedy = "Run fewer large queries at once" + ", raise `ulimit -n`" * (most < _FILES_MAX)
            raise _cannot_spill_error(f"running queries already use {most} temporary files", remedy)
        try:
            file = _StatementSpillFile(self, tempfile.TemporaryFile(dir=self._directory))  # noqa: SIM115
        except OSError as error:
            raise _cannot_spill_error(str(error.strerror)) from error
        with self._lock:
            self._files.add(file)
        return file

    def give_way(self) -> None:
        """Close the largest files if the disk is getting full. Their statements then fail."""
        if files := sorted(self._open_files(), key=lambda file: file.size_bytes):
            with suppress(OSError):
                missing = _KEEPING_FREE_BYTES - self._free_bytes()
                while files and missing > 0:
                    missing -= files[-1].size_bytes
                    files.pop().close()


class _StatementSpillFile:
    """A spill file of one statement. Any thread may close it, since ``file`` has a lock."""

    def __init__(self, files: SpillFiles, file: IO[bytes]) -> None:
        self._files = files
        self._file = file
        self.size_bytes = 0
        self.is_open = True

    @contextmanager
    def _seek(self, offset: int) -> Iterator[IO[bytes]]:
        try:
            self._file.seek(offset)
            yield self._file
        except OSError as error:
            raise _cannot_spill_error(str(error.strerror)) from error
        except ValueError:  # the file was closed to free disk space
            raise _cannot_spill_error(_IS_FULL) from None

    def append(self, data: bytes, /) -> None:
        if not self._files.has_room(len(data)):
            raise _cannot_spill_error(_IS_FULL)
        with self._seek(self.size_bytes) as file:
            self.size_bytes += file.write(data)

    def read(self, offset: int, size_bytes: int, /) -> bytes:
        with self._seek(offset) as file:
            return file.read(size_bytes)

    def close(self) -> None:
        was_open = self.is_open
        self.is_open = False
        if was_open and self.size_bytes > _LARGE_BYTES:
            # Use ``_thread``, because this may run in a finalizer. ``threading`` takes locks that
            # the interrupted code may hold.
            with suppress(RuntimeError):  # if no thread can start, the file is closed below
                _thread.start_new_thread(_close, (self._file,))
                return
        if was_open:
            _close(self._file)

    __del__ = close


def _files_max() -> int:
    if sys.platform == "win32":
        return _FILES_MAX
    import resource

    limit = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    if limit == resource.RLIM_INFINITY:
        return _FILES_MAX
    return min(_FILES_MAX, limit // _DESCRIPTOR_DIVISOR)


def _close(file: IO[bytes]) -> None:
    with suppress(OSError):  # nobody will read what could not be flushed
        file.close()


def _cannot_spill_error(reason: str, remedy: str = "Make room on the disk") -> LimitError:
    return LimitError(
        ErrorText.of_it(
            "The query needs more than its memory budget, and cannot use temporary files: "
            f"{reason}.",
            f"{remedy}, or raise --query_memory_limit.",
        )
    )
