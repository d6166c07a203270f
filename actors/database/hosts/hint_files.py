"""Reads and writes the small JSON files in which a host keeps hints for its next start.

The hints say which other hosts have had data (the *holders*), and at which addresses the members
were. A starting host uses them to decide whom to ask (``start_decision.py``).

A host can start without these files, so neither a damaged file nor a full disk is an error here.
"""

import json
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Any

from rayft.actors.base.addresses import parse_address
from rayft.actors.base.config import Member
from rayft.actors.base.private_files import replace_file
from rayft.actors.database.storage.disk import sync_directory

HOLDERS_FILE = "hosts-with-data.json"


def read_hints(file: Path) -> dict[str, Any]:
    """The object in a file; empty if the file is missing or damaged."""
    try:
        hints = json.loads(file.read_bytes())
    except OSError, ValueError:
        return {}
    return hints if isinstance(hints, dict) else {}


def write_hints(file: Path, hints: dict[str, Any]) -> None:
    """Replace the object in a file atomically, unless it is the same."""
    if hints != read_hints(file):
        with suppress(OSError):
            replace_file(file, json.dumps(hints).encode())


def remember_holders(root: Path, endpoints: tuple[str, ...]) -> None:
    """Durably record in a durability directory at which endpoints an empty host has found data."""
    if endpoints == known_holders(root):
        return
    with suppress(OSError):
        root.mkdir(mode=0o700, parents=True, exist_ok=True)
        if endpoints:
            write_hints(root / HOLDERS_FILE, dict.fromkeys(endpoints, True))
        else:
            (root / HOLDERS_FILE).unlink()
        sync_directory(root)
        sync_directory(root.parent)


def known_holders(root: Path) -> tuple[str, ...]:
    """The endpoints that ``remember_holders`` has recorded."""
    return tuple(filter(_is_endpoint, read_hints(root / HOLDERS_FILE)))


def remember_peers(directory: Path, endpoints: Iterable[str]) -> None:
    """Record the endpoints of hosts with data of a directory's cluster that its log does not name.

    They may have joined after the directory's snapshot was taken. No start depends on this hint.
    """
    write_hints(directory.with_suffix(".peers"), dict.fromkeys(sorted(endpoints), True))


def known_peers(directory: Path) -> tuple[str, ...]:
    """The endpoints that ``remember_peers`` has recorded."""
    return tuple(filter(_is_endpoint, read_hints(directory.with_suffix(".peers"))))


def _is_endpoint(text: str) -> bool:
    try:
        return text.startswith("tcp:") and bool(parse_address(text.removeprefix("tcp:")))
    except ValueError:
        return False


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
