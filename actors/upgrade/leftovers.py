"""Deletes the files of vector indexes that releases up to 0.6.0 saved.

ERASE DELETED DATA would not reach the data in these files.
"""

import re
from contextlib import suppress

from rayft.actors.base.open_directory import OpenDirectory

_FOLDER = "neighbours"
_FILE = re.compile(r"[0-9a-f]{16}-\d+\.(graph|vectors|new|tmp)")


def remove_leftovers(root: OpenDirectory) -> None:
    """Remove the old vector indexes from a data directory. Raises ``OSError``."""
    if not root.is_folder(_FOLDER):
        return
    numbered = [f"{_FOLDER}/{name}" for name in root.names(_FOLDER) if name.isdecimal()]
    for folder in (*filter(root.is_folder, numbered), _FOLDER):
        for name in filter(_FILE.fullmatch, root.names(folder)):
            root.remove(f"{folder}/{name}")
        with suppress(OSError):  # the directory holds foreign files, or is a symbolic link
            root.remove_folder(folder)
