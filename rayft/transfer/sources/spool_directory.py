"""Chooses the directory for temporary files that can be as large as a user's data."""

import os
import tempfile
from pathlib import Path
from typing import Final

import psutil

_ON_DISK: Final = "/var/tmp"  # noqa: S108  # the place for large temporary files in file-hierarchy(7)
_IN_MEMORY: Final = ("tmpfs", "ramfs")


def spool_directory() -> str:
    """Return the usual temporary directory, or ``/var/tmp`` if that one is kept in memory.

    A directory that ``TMPDIR`` names is always used.
    """
    usual = tempfile.gettempdir()
    if os.environ.get("TMPDIR") or not os.access(_ON_DISK, os.W_OK | os.X_OK):
        return usual
    return _ON_DISK if _is_in_memory(usual) and not _is_in_memory(_ON_DISK) else usual


def _is_in_memory(directory: str) -> bool:
    path = Path(directory).resolve()
    types = {Path(one.mountpoint): one.fstype for one in psutil.disk_partitions(all=True)}
    return next((types[part] for part in (path, *path.parents) if part in types), "") in _IN_MEMORY
