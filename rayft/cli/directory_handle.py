"""Opens a directory for a command that runs beside other programs for a long time."""

import os
from pathlib import Path

from rayft.actors.launch.in_process.directory_sharing import check_readable
from rayft.cli.command_client import Failed
from rayft.client import connecting
from rayft.client.handle import Database


def is_new(root: Path) -> bool:
    """Whether a directory holds no database yet. Raises ``DirectoryRefused``."""
    check_readable(root)
    return not any(root.glob("server_*"))


def open_directory(
    root: Path, database: str | None, *, creates: bool, writes: bool = False
) -> Database:
    """Share a directory through a background server, or read it if the user cannot write there.

    Raises ``Failed`` if it holds no database and ``creates`` is false, or ``RayftError``.
    """
    if is_new(root) and not creates:
        raise Failed(f"{root} holds no database. Nothing was done.")
    if creates or writes or os.access(root, os.W_OK):
        return connecting.open(root, database=database, background=True)
    return connecting.open(root, database=database, read_only=True)
