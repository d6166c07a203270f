"""Small JSON files beside the data directory, with hints for a host's next start.

A host starts without them, too. So neither a damaged file nor a full disk is an error here.
"""

import json
import os
from contextlib import suppress
from pathlib import Path
from typing import Any

from rayft.actors.base.addresses import parse_address
from rayft.actors.base.config import Member


def read_hints(file: Path) -> dict[str, Any]:
    """The object in a file; empty if the file is missing or damaged."""
    try:
        hints = json.loads(file.read_bytes())
    except OSError, ValueError:
        return {}
    return hints if isinstance(hints, dict) else {}


def write_hints(file: Path, hints: dict[str, Any]) -> None:
    """Replace the object in a file atomically, unless it is the same."""
    if hints == read_hints(file):
        return
    new = file.with_name(f"{file.name}.new")
    with suppress(OSError):
        descriptor = os.open(new, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
        with open(descriptor, "w", encoding="utf-8") as output:
            json.dump(hints, output)
            output.flush()
            os.fsync(descriptor)
        new.replace(file)


def remember_members(directory: Path, places: dict[int, str]) -> None:
    """Record each member's host:rpc_port, as the log in a server's data directory has it."""
    hints = {str(server_id): place for server_id, place in places.items()}
    write_hints(directory.with_suffix(".members"), hints)


def known_members(directory: Path) -> list[Member]:
    """The members that were last recorded for a server's data directory."""
    return members_in(read_hints(directory.with_suffix(".members")))


def members_in(places: object) -> list[Member]:
    """The members in a hint that maps ids to host:rpc_port; none if the hint is damaged."""
    if not isinstance(places, dict):
        return []
    try:
        return [Member(int(key), *parse_address(str(place))) for key, place in places.items()]
    except ValueError:
        return []
