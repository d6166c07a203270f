"""Locates the data directories of a host's servers in the additional Raft groups.

A host runs one server for each group to which it belongs. The directory of each additional one is
found from that of the host's server in the first group.
"""

import re
from pathlib import Path


def group_directory(first: Path, group: int) -> Path:
    """Return the data directory of a host's server in ``group``.

    ``first`` is the data directory of the same host's server in the first group.
    """
    return first.parent / f"group_{group}" / first.name if group else first


def first_directory(own: Path, group: int) -> Path:
    """Return a host's data directory in the first group, given the one that it has in ``group``."""
    return own.parent.parent / own.name if group else own


def group_directories(first: Path) -> dict[int, Path]:
    """Find a host's data directories for all groups but the first, keyed by group number."""
    paths = first.parent.glob(f"group_*/{first.name}")
    matches = ((re.fullmatch("group_([1-9][0-9]*)", path.parent.name), path) for path in paths)
    return dict(sorted((int(match[1]), path) for match, path in matches if match))
