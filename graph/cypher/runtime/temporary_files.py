"""The interface to temporary files. The engine opens no files itself: its caller provides them.

A statement tracks the size of its files, and closes the remaining ones when it ends.
"""

from typing import Protocol
from weakref import WeakSet

from rayft.graph.errors import ErrorText, LimitError


class TemporaryFile(Protocol):
    """A file that vanishes when nothing refers to it. Its methods raise ``GraphError``."""

    size_bytes: int

    def append(self, data: bytes, /) -> None: ...

    def read(self, offset: int, size_bytes: int, /) -> bytes: ...

    def close(self) -> None:
        """Give back the file's space at once. It may be closed already."""


class TemporaryFiles(Protocol):
    """Creates the temporary files to which statements spill rows that do not fit in memory."""

    def create(self) -> TemporaryFile:
        """A new, empty file. Raises ``GraphError``."""

    def has_room(self, size_bytes: int, /) -> bool:
        """Whether ``size_bytes`` could be written now."""


class StatementFiles:
    """The temporary files of one statement, which hold at most ``bytes_max`` at a time."""

    def __init__(self, files: TemporaryFiles, bytes_max: int) -> None:
        self._files = files
        self._bytes_max = bytes_max
        self._open: WeakSet[TemporaryFile] = WeakSet()

    @property
    def left_bytes(self) -> int:
        return self._bytes_max - sum([file.size_bytes for file in self._open])

    def create(self) -> TemporaryFile:
        self._open.add(file := self._files.create())
        return file

    def append(self, file: TemporaryFile, data: bytes) -> None:
        """Append to a file. Raises ``GraphError`` if that would exceed the disk limit."""
        if len(data) > self.left_bytes:
            raise LimitError(
                ErrorText.of_it(
                    f"The query needs more than its memory budget and {self._bytes_max >> 20} MiB "
                    "of temporary files.",
                    "Sort, group or join fewer rows, or raise --query_disk_limit.",
                )
            )
        file.append(data)

    def close(self) -> None:
        for file in list(self._open):
            file.close()
