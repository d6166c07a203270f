"""Copy or remove the directory of a running server.

A server also changes its files while no statement runs: it records the id of its cluster, prepares
the next segment of its log, and deletes old checkpoints. ``shutil`` fails if a file comes or goes
while it works.
"""

from __future__ import annotations

import shutil
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

PATIENCE_SECONDS = 60.0


def copy_live_directory(source: Path, target: Path) -> None:
    """Copy ``source`` at a moment when it does not change, which gives what a kill would leave."""
    for _ in _attempts(f"{source} is still changing"):
        with suppress(FileNotFoundError, shutil.Error):
            before = _versions(source)
            shutil.copytree(source, target)
            if _versions(source) == before:
                return
        shutil.rmtree(target, ignore_errors=True)


def remove_live_directory(directory: Path) -> None:
    for _ in _attempts(f"{directory} cannot be removed"):
        shutil.rmtree(directory, ignore_errors=True)
        if not directory.exists():
            return


def _versions(directory: Path) -> dict[Path, tuple[int, int, int]]:
    found = {path: path.stat() for path in directory.rglob("*")}
    return {path: (one.st_ino, one.st_size, one.st_mtime_ns) for path, one in found.items()}


def _attempts(failure: str) -> Iterator[None]:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while time.monotonic() < deadline:
        yield
        time.sleep(0.05)
    raise AssertionError(f"after {PATIENCE_SECONDS:.0f} s, {failure}")
