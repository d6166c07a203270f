"""Which server a host runs with ``--replace_if_empty``, whose ids may differ from its file's.

``--server_id`` then names an entry of the coordination file, that is, an address. The server there
may have succeeded the listed one under a new id (``empty_host.py``). Its directory has that id.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from rayft.actors.base.config import Coordination, Member, host_key
from rayft.actors.base.errors import DirectoryRefused
from rayft.actors.base.group_places import group_directories
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.launch.hint_files import known_members

__all__ = [
    "WAITS",
    "Listing",
    "current_id",
    "ids_of_directories",
    "is_member",
    "own_ids",
    "with_current_ids",
]

# The beginning of an empty host's line, for which ``rayft start`` waits if it cannot get ready.
WAITS = "warning: this empty host waits"


@dataclass(frozen=True, slots=True)
class Listing:
    """The coordination file as it is written, and the entry that ``--server_id`` names."""

    coordination: Coordination
    entry: Member
    joins: bool  # the entry is no founder


def is_member(directory: Path, server_id: int) -> bool:
    """Whether a data directory shows that its server has been part of a cluster."""
    try:
        identity = DataDirectory.inspect(directory, server_id)
        return bool((identity and identity.cluster_id) or group_directories(directory))
    except (DirectoryRefused, OSError):  # a later check explains what is wrong with it
        return False


def ids_of_directories(root: Path) -> list[int]:
    """The ids of the servers that have a data directory below ``root``."""
    ids = []
    for directory in root.glob("server_*"):
        number = directory.name.removeprefix("server_")
        if number.isascii() and number.isdigit() and _may_hold_identity(directory):
            ids.append(int(number))
    return ids


def _may_hold_identity(directory: Path) -> bool:
    try:
        return DataDirectory.holds_identity(directory)
    except OSError:  # a later check explains what is wrong with it
        return True


def own_ids(root: Path, listed: Coordination, entry: Member) -> list[int]:
    """The ids of the directories below ``root``, except those of the file's other entries."""
    others = {_place(one): one.server_id for one in listed.members if one != entry}

    def is_own(server_id: int) -> bool:
        for known in known_members(root / f"server_{server_id}"):
            if known.server_id == server_id:
                return server_id == entry.server_id or _place(known) not in others
        return server_id not in others.values()

    return sorted(filter(is_own, ids_of_directories(root)))


def current_id(root: Path, listed: Coordination, entry: Member) -> int:
    """The id of an entry's newest directory. One that has been in a cluster comes first."""
    ids = own_ids(root, listed, entry)
    used = [one for one in ids if not _is_unused(root / f"server_{one}", one)]
    return max(used or ids, default=entry.server_id)


def _is_unused(directory: Path, server_id: int) -> bool:
    with suppress(DirectoryRefused):  # a damaged one must be reported, and not passed over
        DataDirectory.inspect(directory, server_id)
        return not is_member(directory, server_id)
    return False


def with_current_ids(listed: Coordination, own: Member, known: Iterable[Member]) -> Coordination:
    """The coordination file, with the newest known id at each address, and ``own`` at its own."""
    newest = {_place(one): one.server_id for one in sorted(known, key=lambda one: one.server_id)}
    newest = {place: one for place, one in newest.items() if one != own.server_id}
    newest[_place(own)] = own.server_id
    ids = {one: newest.get(_place(one), one.server_id) for one in listed.members}
    # A file that has grown may list a new host under the id that a successor has got.
    successors = {now for one, now in ids.items() if now != one.server_id}
    members = [
        replace(one, server_id=now)
        for one, now in ids.items()
        if _place(one) in newest or now not in successors
    ]
    if not successors:
        return listed
    members.sort(key=lambda one: one.server_id)
    return Coordination(tuple(members), gaps=True, joining=listed.joining - successors)


def _place(member: Member) -> tuple[str, int]:
    return host_key(member.host), member.rpc_port
