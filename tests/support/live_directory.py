"""Read, copy or remove the directory of a running server.

A server also changes its files while no statement runs: it records the id of its cluster, writes
checkpoints, and deletes old checkpoints and log segments. So a file may come or go between a
listing and its use, and the work must then begin again.
"""

import shutil
import stat
import time
from collections.abc import Callable
from pathlib import Path

PATIENCE_SECONDS = 60.0


class _DirectoryChanged(Exception):
    pass


def read_live_files(directory: Path, pattern: str = "**/*") -> dict[Path, bytes]:
    """The contents of the regular files that match ``pattern``."""

    def read() -> dict[Path, bytes]:
        paths = [path for path in directory.glob(pattern) if not path.is_symlink()]
        return {path: path.read_bytes() for path in paths if stat.S_ISREG(path.stat().st_mode)}

    return _retried(read)


def copy_live_directory(source: Path, target: Path) -> None:
    """Copy ``source`` at a moment when it does not change, which gives what a kill would leave."""
    assert source.is_dir() and not target.exists()

    def copy() -> None:
        shutil.rmtree(target, ignore_errors=True)
        before = _versions(source)
        shutil.copytree(source, target)
        if _versions(source) != before:
            raise _DirectoryChanged(source)

    _retried(copy)


def remove_live_directory(directory: Path) -> None:
    assert directory.is_dir()
    _retried(lambda: shutil.rmtree(directory))


def _versions(directory: Path) -> dict[Path, tuple[int, int, int]]:
    found = {path: path.stat() for path in directory.rglob("*")}
    return {path: (one.st_ino, one.st_size, one.st_mtime_ns) for path, one in found.items()}


def _retried[T](work: Callable[[], T]) -> T:
    """The result of the first attempt that succeeds. After the deadline, the last error."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while True:
        try:
            return work()
        except OSError, _DirectoryChanged:
            if time.monotonic() > deadline:
                raise
        time.sleep(0.05)
