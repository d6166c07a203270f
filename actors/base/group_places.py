"""Where the servers of further groups keep their data."""

from __future__ import annotations

import re
from pathlib import Path

__all__ = ["group_directories", "group_directory"]


def group_directory(first: Path, group: int) -> Path:
    """The directory of a host's server in a group. ``first`` is that of its first group's."""
    return first.parent / f"group_{group}" / first.name if group else first


def group_directories(first: Path) -> dict[int, Path]:
    """The directories that a host has for further groups, by their numbers."""
    paths = first.parent.glob(f"group_*/{first.name}")
    matches = ((re.fullmatch("group_([1-9][0-9]*)", path.parent.name), path) for path in paths)
    return dict(sorted((int(match[1]), path) for match, path in matches if match))
