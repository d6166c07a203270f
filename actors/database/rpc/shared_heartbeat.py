"""A server's heartbeat in shared memory, from which its gateway detects that the server stalls.

The server loop publishes the deadline of its next turn. A stalled server cannot report its stall,
but another process on the host can see that the deadline has passed. Both use ``server_clock``.

On Linux the memory belongs to no file system, so a stalled or full disk does not affect it, and
nothing is left when the process is killed. Elsewhere it is a file in the server's directory.
"""

import mmap
import os
import struct
import sys
from pathlib import Path
from typing import NamedTuple

from rayft.actors.platform.memory_files import memory_file

_FORM = struct.Struct("4q")


class HeartbeatRecord(NamedTuple):
    """The latest values that the server loop has written."""

    due_ms: int  # the deadline for the loop's next turn; 0 before the first turn
    interval_ms: int  # between two heartbeats
    term: int
    leader: int


class HeartbeatWriter:
    """Writes a server's heartbeat. Processes of the same user and host can open ``path``."""

    def __init__(self, directory: Path) -> None:
        if sys.platform == "linux":
            descriptor, self.path = memory_file(b"rayft-heartbeat")
        else:
            self.path = str(directory / "pulse")
            descriptor = os.open(self.path, os.O_RDWR | os.O_CREAT, 0o600)
        os.write(descriptor, bytes(_FORM.size))
        self._memory = mmap.mmap(descriptor, _FORM.size)

    def write(self, due_ms: int, interval_ms: int, term: int, leader: int) -> None:
        """Publish the fields of a ``HeartbeatRecord``."""
        _FORM.pack_into(self._memory, 0, due_ms, interval_ms, term, leader)


class HeartbeatReader:
    """A gateway's view of the heartbeat of the server with process id ``pid``.

    Raises:
        OSError: the server's process has ended, or cannot be seen from here.
        ValueError: the path leads to something that is too small for a heartbeat.
    """

    def __init__(self, path: str, pid: int) -> None:
        self._pid = pid
        with Path(path).open("rb") as file:
            self._memory = mmap.mmap(file.fileno(), _FORM.size, access=mmap.ACCESS_READ)

    def read(self) -> HeartbeatRecord:
        """Read the latest values without a lock.

        A concurrent write may mix old and new values, but a server that writes is not stalled.
        """
        return HeartbeatRecord(*_FORM.unpack(self._memory))

    def is_running(self) -> bool:
        """Whether the server's process is neither dead nor stopped by a signal or a debugger."""
        import psutil  # imported late, since most gateways never see a stall

        halted = (
            psutil.STATUS_STOPPED,
            psutil.STATUS_TRACING_STOP,
            psutil.STATUS_ZOMBIE,
            psutil.STATUS_DEAD,
        )
        try:
            return psutil.Process(self._pid).status() not in halted
        except psutil.Error:
            return False
