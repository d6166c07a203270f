"""Writes blocks to a series of block files of limited size, beside a checkpoint's own file.

An erasure rewrites each file that has a dead block. So it puts the blocks into files that are as
small as merging allows, and the next erasure finds most of those unchanged.
"""

from collections.abc import Callable

from rayft.actors.database.storage.block_files import BlockFile, BlockWriter, MappedBlock, Place


class FileSeries:
    """Writes blocks to a series of files of about ``file_bytes`` each, from one thread."""

    def __init__(self, new_file: Callable[[], BlockWriter], file_bytes: float) -> None:
        self.file_bytes = file_bytes
        self.size = 0
        # The numbers of all files; each is recorded before its file is created.
        self.numbers: list[int] = []
        self.files: dict[int, BlockFile] = {}  # the finished files
        self.places: dict[bytes, Place] = {}
        self._new_file = new_file
        self._last: BlockWriter | None = None

    def add(self, name: bytes, data: bytes) -> Place:
        """Append a block. It is not durable before ``finish``."""
        if self._last is None:
            self._last = self._new_file()
            self.numbers.append(self._last.number)
        place = self.places[name] = self._last.add(name, data)
        self.size += len(data)
        if self._last.size >= self.file_bytes:
            self.finish()
        return place

    def find(self, name: bytes) -> MappedBlock | None:
        if (place := self.places.get(name)) is None:
            return None
        file = self.files.get(place[1], self._last)
        assert file is not None
        return MappedBlock(file, place)

    def finish(self) -> None:
        """Make the last file durable, and open it."""
        if self._last is not None:
            self.files.update(self._last.finish())
            self._last = None

    def close(self) -> None:
        if self._last is not None:
            self._last.close()
