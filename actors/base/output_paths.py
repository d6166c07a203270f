"""Safety checks for output paths that users choose, such as those of exports and backups.

Output never overwrites a database, whatever the flags. Unfinished output gets a unique temporary
name, so no existing file is removed to make room for it.
"""

import os
import re
import secrets
from pathlib import Path

from rayft.actors.base.stray_files import without_strays

# A server's directory has all of these entries. If one is missing, the directory is still
# recognized by its name, server_N.
_SERVER_FILES = ("identity.json", "raft", "snapshots")
_SERVER_NAME = re.compile(r"server_\d+")
# Essential files that a database keeps beside its servers' directories.
_BESIDE_SERVERS = re.compile(r"server_\d+\.keeper|rayft\.shared|auth_token(\.old)?|host_tls")
# Names are truncated to this length, so that with their suffix they fit the 255 bytes of a file
# name even at four bytes per character.
_NAME_CHARACTERS_MAX = 56


def unfinished_name(name: str) -> str:
    """Generate a unique temporary name for output that is renamed to ``name`` when complete."""
    return f"{name[:_NAME_CHARACTERS_MAX]}.{secrets.token_hex(8)}.part"


def check_replaceable(target: Path) -> None:
    """Raise ``FileExistsError`` if something is at ``target`` that output must never replace."""
    if target.is_dir():
        if target.samefile("."):
            raise FileExistsError(f"{target} is the working directory; name a folder in it")
        if _holds_working_directory(target):
            raise FileExistsError(f"{target} holds the working directory; choose another name")
    elif target.exists() and not target.is_file():
        raise FileExistsError(f"{target} is a device, a pipe or a socket; name a file")
    check_no_database(target)


def check_no_database(target: Path) -> None:
    """Raise ``FileExistsError`` if ``target`` is a database, holds one, or is a part of one."""
    if not target.exists():
        return
    remedy = "A database is never replaced; choose another name"
    # Check the path with and without following symbolic links.
    for path in (target.resolve(), Path(os.path.abspath(target))):
        for part in (path, *path.parents):
            if is_part_of_database(part):
                raise FileExistsError(f"{target} is part of the database {part.parent}. {remedy}")
    for folder, names, _ in os.walk(target):
        names[:] = without_strays(names)
        if any(_is_server(Path(folder, name)) for name in names):
            raise FileExistsError(f"{target} holds the database {folder}. {remedy}")


def is_database(folder: Path) -> bool:
    """Whether a folder is the data directory of a database, which holds those of its servers."""
    return any(map(_is_server, folder.glob("server_*")))


def is_part_of_database(path: Path) -> bool:
    """Whether a path is a server's directory, or a file that a database keeps beside those."""
    is_beside = _BESIDE_SERVERS.fullmatch(path.name.lower()) is not None
    return _is_server(path) or (is_beside and is_database(path.parent))


def _is_server(folder: Path) -> bool:
    """Whether a folder has three of a server's four signs: its name, and its three entries."""
    found = sum(os.path.exists(folder / name) for name in _SERVER_FILES)
    return found + bool(_SERVER_NAME.fullmatch(folder.name)) >= len(_SERVER_FILES)


def _holds_working_directory(folder: Path) -> bool:
    try:
        return any(map(folder.samefile, Path.cwd().parents))
    except OSError:  # the working directory was removed, or a parent is inaccessible
        return False
