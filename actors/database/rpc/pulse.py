"""A server's pulse: a few numbers in shared memory, by which its gateway sees that it is stalled.

The server loop writes when its next turn is due at the latest. A stalled server cannot say that it
is stalled, but that time passes, and another process of the host can read it. Both use
``server_clock``.

On Linux the memory belongs to no file system, so a stalled or full disk does not affect it, and
nothing is left when the process is killed. Elsewhere it is a file in the server's directory.
"""

from __future__ import annotations

import mmap
import os
import struct
import sys
from pathlib import Path
from typing import NamedTuple

__all__ = ["Beat", "Pulse", "PulseReader"]

_FORM = struct.Struct("4q")


class Beat(NamedTuple):
    """The latest values that the server loop has written."""

    due_ms: int  # the next turn begins by then; 0 before the first turn
    interval_ms: int  # between two heartbeats
    term: int
    leader: int


class Pulse:
    """The server's end. Other processes of this user and host open ``path``."""

    def __init__(self, directory: Path) -> None:
        if sys.platform == "linux" and hasattr(os, "memfd_create"):
            descriptor = os.memfd_create("rayft-pulse")
            self.path = f"/proc/{os.getpid()}/fd/{descriptor}"
        else:
            self.path = str(directory / "pulse")
            descriptor = os.open(self.path, os.O_RDWR | os.O_CREAT, 0o600)
        os.write(descriptor, bytes(_FORM.size))
        self._memory = mmap.mmap(descriptor, _FORM.size)

    def write(self, due_ms: int, interval_ms: int, term: int, leader: int) -> None:
        """Publish the fields of a ``Beat``."""
        _FORM.pack_into(self._memory, 0, due_ms, interval_ms, term, leader)


class PulseReader:
    """The gateway's end, for the server with process id ``pid``.

    Raises:
        OSError: the server's process has ended, or cannot be seen from here.
        ValueError: the path leads to something that is too small for a pulse.
    """

    def __init__(self, path: str, pid: int) -> None:
        self._pid = pid
        with Path(path).open("rb") as file:
            self._memory = mmap.mmap(file.fileno(), _FORM.size, access=mmap.ACCESS_READ)

    def read(self) -> Beat:
        """The last beat. It may mix two beats, but only if the server is not stalled."""
        return Beat(*_FORM.unpack(self._memory))

    def is_running(self) -> bool:
        """Whether the server's process is neither dead nor stopped by a signal or a debugger."""
        import psutil  # most gateways never see a stall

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
