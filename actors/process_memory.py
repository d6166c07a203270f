"""The memory of this process and of its machine: how much there is, and how to give some back.

The C library keeps what a program has freed, in one arena for each thread that has asked, and only
returns the end of an arena by itself. So a server uses a single arena, which costs nothing where
one thread runs at a time, and asks for the free pages to be returned (``malloc_trim(3)``).
"""

from __future__ import annotations

import ctypes
import gc
import os
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

__all__ = ["ProcessMemory", "RealMemory", "machine_bytes"]

_M_ARENA_MAX = -8  # malloc.h of glibc
# The file with a cgroup's limit, and where its hierarchy is mounted, by the controllers that
# /proc/self/cgroup names: none in version 2.
_CGROUP_FILES = {
    "": ("sys/fs/cgroup", "memory.max"),
    "memory": ("sys/fs/cgroup/memory", "memory.limit_in_bytes"),
}


class ProcessMemory:
    """The memory of a process that is not measured, as in the simulator: it never runs short."""

    machine_bytes = 1 << 50  # for all processes of the host, or of the container
    empty_bytes = 0  # what the process took before it had data

    def resident_bytes(self) -> int:
        return 0

    def trim(self) -> None:
        """Return freed memory to the operating system."""

    def collect(self) -> None:
        """Free objects that only refer to one another."""


class RealMemory(ProcessMemory):
    """The memory of this process. Thread-safe."""

    def __init__(self) -> None:
        self.machine_bytes = machine_bytes()
        self._page_bytes = os.sysconf("SC_PAGE_SIZE")
        self._libc = ctypes.CDLL(None)
        self._statm = os.open("/proc/self/statm", os.O_RDONLY) if sys.platform == "linux" else None
        if hasattr(self._libc, "mallopt"):
            self._libc.mallopt(_M_ARENA_MAX, 1)
        self.empty_bytes = self.resident_bytes()

    def resident_bytes(self) -> int:
        if self._statm is not None:
            return int(os.pread(self._statm, 128, 0).split()[1]) * self._page_bytes
        import psutil

        return int(psutil.Process().memory_info().rss)

    def trim(self) -> None:
        if hasattr(self._libc, "malloc_trim"):  # other C libraries return memory by themselves
            self._libc.malloc_trim(0)

    def collect(self) -> None:
        gc.collect()


def machine_bytes(root: Path = Path("/")) -> int:
    """The host's memory, or the lowest limit of a cgroup that this process is in."""
    return min([os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES"), *_cgroup_limits(root)])


def _cgroup_limits(root: Path) -> Iterator[int]:
    """The limits of this process's cgroups and of those above them (cgroups(7)).

    A container may see its own cgroup at the top, under a path that does not exist for it.
    """
    try:
        lines = (root / "proc/self/cgroup").read_text().splitlines()
    except OSError:
        return
    for line in lines:
        _, controllers, path = line.split(":", 2)
        for controller in _CGROUP_FILES.keys() & controllers.split(","):
            mount, name = _CGROUP_FILES[controller]
            own = Path(path.lstrip("/"))
            for group in (own, *own.parents):
                with suppress(OSError, ValueError):  # "max" is no limit
                    yield int((root / mount / group / name).read_text())
