"""Measures process and machine memory, tunes the allocator, and releases freed memory.

A server has one allocator for Python's objects, which the command chooses before the start
(``PYTHONMALLOC``). Python's own is the fastest, but it returns a block of a MiB only when all
objects in it are free, so a few survivors of a large query hold on to many. Where memory is
scarce, objects therefore come from ``malloc``, where a survivor holds on to a few pages at most.

``malloc`` is jemalloc where the process was started with it (``jemalloc.py``), and else that of the
C library. A server asks it to return its free pages. It uses a single arena, which costs nothing
where one thread runs at a time.

A server disables transparent huge pages. NumPy requests them for large arrays, and the request
stays in effect after an array is freed. Linux would then refill 2 MiB around each surviving object,
although those pages had been returned.

Python's garbage collector runs whenever 2,000 more objects live than before. The transactions in
progress alone are more than that. Each collection would walk the tables of chunks that they have
copied, and promote them to an older generation, which soon triggers a collection of the whole heap.
So a server raises that threshold. The memory pool collects at once when memory is short.
Before 3.14.5, Python's collector is incremental, and keeps dead cycles until it has visited the
whole heap. There they may be as many as the living objects, unless the pool collects them first.
"""

import ctypes
import gc
import os
import re
import sys
import weakref
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from math import inf
from pathlib import Path

from rayft.actors.platform.prctl import refuse_huge_pages

_M_ARENA_MAX = -8  # malloc.h of glibc
_PURGE_ALL = b"arena.4096.purge"  # jemalloc(3): the number is MALLCTL_ARENAS_ALL
_YOUNG_OBJECTS_MAX = 20_000
# With more memory per server than this, the memory that Python's allocator retains is harmless.
_AMPLE_BYTES = 2 * 2**30
# The files that hold memory limits, by cgroup version. Above memory.high, Linux slows a process
# almost to a halt.
_CGROUP_FILES = {1: ("memory.limit_in_bytes",), 2: ("memory.max", "memory.high")}
# The fields of memory.stat that count what the system cannot reclaim, by cgroup version.
_CGROUP_USES = {1: ("total_rss", "total_shmem"), 2: ("anon", "shmem")}
# The rest of a container's memory is left to the kernel, and to the pages of the programs' files.
_CONTAINER_PART = 0.9


class ProcessMemory:
    """The interface for measuring memory. This base class, for the simulator, reports no usage."""

    machine_bytes = 1 << 50  # the memory that all processes of the host or container share
    empty_bytes = 0  # the process's memory before it loaded data
    shared_bytes = 0  # the part of ``empty_bytes`` charged to processes that share its pages
    has_program = False  # a user's program runs in the process, and its data counts, too

    def resident_bytes(self) -> int:
        """The memory that the system cannot reclaim: pages of mapped files do not count."""
        return 0

    def trim(self) -> None:
        """Return freed memory to the operating system."""

    def collect(self) -> None:
        """Run the garbage collector, to free reference cycles."""


class MeasuredMemory(ProcessMemory):
    """Measures the memory of a user's process, without changing its settings. Thread-safe."""

    has_program = True

    def __init__(self) -> None:
        self.machine_bytes = machine_bytes()
        self._trim = _malloc_trim()
        self._page_bytes = os.sysconf("SC_PAGE_SIZE")
        self._statm = os.open("/proc/self/statm", os.O_RDONLY) if sys.platform == "linux" else None
        if self._statm is not None:
            weakref.finalize(self, os.close, self._statm).atexit = False

    def resident_bytes(self) -> int:
        if self._statm is not None:
            _, resident, of_files, *_ = os.pread(self._statm, 128, 0).split()
            return (int(resident) - int(of_files)) * self._page_bytes
        import psutil

        return int(psutil.Process().memory_info().rss)

    def trim(self) -> None:
        if self._trim is not None:
            self._trim()


class RealMemory(MeasuredMemory):
    """Measures a database process's memory, and tunes its allocator and GC. Thread-safe."""

    has_program = False

    def __init__(self) -> None:
        super().__init__()
        _configure_malloc()
        refuse_huge_pages()
        gc.set_threshold(_YOUNG_OBJECTS_MAX)
        self.empty_bytes, self.shared_bytes = self.resident_bytes(), _shared_bytes()

    def collect(self) -> None:
        gc.collect()


def _malloc_trim() -> Callable[[], object] | None:
    """The function that makes ``malloc`` release free pages.

    Returns None for an unknown allocator, which is left to release memory by itself.
    """
    library = ctypes.CDLL(None)
    if hasattr(library, "mallctl"):
        return partial(library.mallctl, _PURGE_ALL, None, None, None, ctypes.c_size_t(0))
    return partial(library.malloc_trim, 0) if hasattr(library, "malloc_trim") else None


def _configure_malloc() -> None:
    library = ctypes.CDLL(None)
    if hasattr(library, "mallctl"):
        # jemalloc 5.3 creates its first arena before it reads ``oversize_threshold``, so apply the
        # option to that arena here. Otherwise the arena would immediately release every free run of
        # 8 MiB, and a large query would spend half its time on page faults.
        value = ctypes.c_size_t()
        length = ctypes.c_size_t(ctypes.sizeof(ctypes.c_size_t))
        read = (ctypes.byref(value), ctypes.byref(length))
        write = (ctypes.byref(value), length)
        library.mallctl(b"opt.oversize_threshold", *read, None, ctypes.c_size_t(0))
        if value.value:
            library.mallctl(b"arena.0.oversize_threshold", None, None, *write)
    elif hasattr(library, "malloc_trim"):  # glibc's allocator
        library.mallopt(_M_ARENA_MAX, 1)


def _shared_bytes() -> int:
    """The part of this process's anonymous memory that is charged to processes which share it.

    That is Anonymous minus Pss_Anon (proc_pid_smaps(5)), or 0 if they are not known.
    """
    try:
        text = Path("/proc/self/smaps_rollup").read_text()
    except OSError:
        return 0
    sizes = {
        name: int(kib)
        for name, kib in re.findall(r"^(Anonymous|Pss_Anon): +(\d+) kB", text, re.MULTILINE)
    }
    anonymous = sizes.get("Anonymous", 0)
    return 1024 * (anonymous - sizes.get("Pss_Anon", anonymous))


def is_scarce(limit_bytes: int, servers: int, root: Path = Path("/")) -> bool:
    """Whether memory is so scarce that servers should run with ``PYTHONMALLOC=malloc``.

    ``limit_bytes`` is each server's memory limit, or 0 for none. ``servers`` is their number.
    """
    return bool(limit_bytes) or machine_bytes(root) <= servers * _AMPLE_BYTES


def machine_bytes(root: Path = Path("/")) -> int:
    """The host's memory, or the lowest limit of a cgroup that this process is in."""
    return min([_host_bytes(), *(limit for limit, _, _ in _cgroup_limits(root))])


def container_spare_bytes(root: Path = Path("/")) -> float:
    """The memory that the processes of this container can still take; ``inf`` without a limit."""
    spare = inf
    for limit, version, folder in _cgroup_limits(root):
        if limit < _host_bytes():
            with suppress(OSError, ValueError):
                fields = dict(map(str.split, (folder / "memory.stat").read_text().splitlines()))
                used = sum(int(fields.get(name, 0)) for name in _CGROUP_USES[version])
                spare = min(spare, _CONTAINER_PART * limit - used)
    return spare


def _host_bytes() -> int:
    return os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")


def _cgroup_limits(root: Path) -> Iterator[tuple[int, int, Path]]:
    """Yield each limit on this process's memory, with the version and the folder of its cgroup."""
    for version, folder in cgroup_folders("memory", root):
        for name in _CGROUP_FILES[version]:
            with suppress(OSError, ValueError):  # "max" is no limit
                yield int((folder / name).read_text()), version, folder


def cgroup_folders(controller: str, root: Path) -> Iterator[tuple[int, Path]]:
    """Yield (cgroup version, folder) for this process's cgroups and their ancestors (cgroups(7)).

    Inside a container, the listed path may not exist, and the container's cgroup is the top folder.
    """
    try:
        lines = (root / "proc/self/cgroup").read_text().splitlines()
    except OSError:
        return
    for line in lines:
        _, controllers, path = line.split(":", 2)  # version 2 names no controllers
        if not controllers or controller in controllers.split(","):
            mount = root / "sys/fs/cgroup"
            own = Path(path.lstrip("/"))
            for group in (own, *own.parents):
                yield (1, mount / controller / group) if controllers else (2, mount / group)
