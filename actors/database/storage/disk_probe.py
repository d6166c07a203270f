"""A scratch file beside the log, whose writes show whether an idle disk still works.

Syncing a file without new data may not reach the device, and writing to the log would make it grow
for ever. Nobody reads this file.
"""

from contextlib import suppress

from rayft.actors.base.errors import DiskFailure
from rayft.actors.database.storage.disk import AppendFile, Disk

PROBE = "probe"
_PATH = f"raft/{PROBE}"
# The file starts over at this size, so that it occupies one block.
BYTES_MAX = 4096


class DiskProbe:
    """Writes and syncs one byte at a time. One thread at a time may use it.

    A failure is ignored. It loses no data, and a server whose disk is full must still serve reads.
    """

    def __init__(self, disk: Disk) -> None:
        self._disk = disk
        self._file: AppendFile | None = None
        self.is_written = False  # ``sync`` has yet to be called

    def write(self) -> None:
        self.is_written = True
        with suppress(DiskFailure, OSError):
            if self._file is not None and self._file.size() >= BYTES_MAX:
                self.close()
            if self._file is None:
                self._file = self._disk.append(_PATH)
            self._file.write(b".")

    def sync(self) -> None:
        self.is_written = False
        if self._file is not None:
            with suppress(DiskFailure):
                self._file.sync()

    def close(self) -> None:
        """Close and remove the file."""
        file = self._file
        self._file = None
        if file is not None:
            with suppress(DiskFailure, OSError):
                file.close()
                self._disk.remove(_PATH)
