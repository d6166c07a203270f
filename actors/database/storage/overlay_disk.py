"""Implements a ``Disk`` that reads the real files, and keeps all changes in memory.

Opening a data directory normally writes to it, for example to cut off a torn log. With this disk, a
read-only open and the inspection by ``rayft recover`` leave the directory untouched.
"""

import os
import sys
from dataclasses import dataclass
from pathlib import Path

from rayft.actors.base.open_directory import OpenDirectory
from rayft.actors.database.storage.disk import AppendFile, FileDisk, MappedFile


@dataclass(slots=True)
class _MemoryFile:
    """An in-memory file that implements both ``AppendFile`` and ``MappedFile``."""

    parts: list[bytes]
    _size: int = 0

    def __post_init__(self) -> None:
        self._size = sum(map(len, self.parts))

    def write(self, data: bytes) -> None:
        self.parts.append(bytes(data))
        self._size += len(data)

    def sync(self) -> None:
        pass

    def size(self) -> int:
        return self._size

    def close(self) -> None:
        pass

    @property
    def view(self) -> memoryview:
        count = len(self.parts)
        self.parts[:count] = [whole := b"".join(self.parts[:count])]
        return memoryview(whole)

    def read(self, offset: int, size: int) -> bytes:
        return bytes(self.view[offset : None if size < 0 else offset + size])


class OverlayDisk(FileDisk):
    """A disk that reads the real files, and keeps all changes in memory."""

    def __init__(self, root: Path | OpenDirectory) -> None:
        super().__init__(root, durable=False)
        self._changed: dict[str, _MemoryFile | None] = {}  # None: removed

    def _changed_file(self, path: str) -> _MemoryFile | None:
        """The in-memory version of a file; None if it is unchanged. Raises if it was removed."""
        file = self._changed.get(path)
        if file is None and path in self._changed:
            raise FileNotFoundError(path)
        return file

    def _copy_on_write(self, path: str) -> _MemoryFile:
        """The in-memory version of a file, which is created from the real one if necessary."""
        if (file := self._changed.get(path)) is None:
            exists = path not in self._changed and self.root.exists(path)
            file = self._changed[path] = _MemoryFile([super().read(path)] if exists else [])
        return file

    def make_directory(self, path: str) -> None:
        pass

    def names(self, directory: str) -> list[str]:
        names = set(super().names(directory) if self.root.is_folder(directory) else ())
        for path, file in list(self._changed.items()):
            folder, name = os.path.split(path)
            if folder == directory:
                if file is None:
                    names.discard(name)
                else:
                    names.add(name)
        return sorted(names)

    def read(self, path: str, offset: int = 0, size: int = -1) -> bytes:
        file = self._changed_file(path)
        return super().read(path, offset, size) if file is None else file.read(offset, size)

    def size(self, path: str) -> int:
        file = self._changed_file(path)
        return super().size(path) if file is None else file.size()

    def map(self, path: str) -> MappedFile:
        return self._changed_file(path) or super().map(path)

    def append(self, path: str) -> AppendFile:
        return self._copy_on_write(path)

    def frees_holes(self, path: str) -> bool:
        return False

    def link(self, source: str, target: str) -> bool:
        return False

    def rename(self, source: str, target: str) -> None:
        self._changed[target] = self._copy_on_write(source)
        self._changed[source] = None

    def remove(self, path: str) -> None:
        self._changed[path] = None

    def replace(self, path: str, data: bytes) -> None:
        self._changed[path] = _MemoryFile([bytes(data)])

    def free_bytes(self) -> int:
        return sys.maxsize // 2
