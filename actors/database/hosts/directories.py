"""Reads the data directories that a host has, and maps them to its coordination file.

The ids of the two may differ. With ``--replace_if_empty``, ``--server_id`` names an entry of the
file, that is, an address. The server at that address may have replaced the listed one under a new
id, and its directory then has the new id.
"""

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from rayft.actors.base.addresses import member_address
from rayft.actors.base.config import Coordination, Member, host_key
from rayft.actors.base.errors import DirectoryRefused
from rayft.actors.base.group_places import group_directories
from rayft.actors.database.hosts.hint_files import known_members
from rayft.actors.database.hosts.start_decision import Directory
from rayft.actors.database.hosts.states import State
from rayft.actors.database.storage.data_directory import (
    DataDirectory,
    ServerIdentity,
    check_not_rolled_back,
    is_forked,
    is_rolled_back,
)
from rayft.actors.database.storage.incarnations_file import stored_last_seen
from rayft.actors.database.storage.start_records import stored_name, stored_refusal

# The beginning of a waiting host's line, for which ``rayft start`` waits if it cannot get ready.
WAITS = "warning: this host waits"
# The beginning of the line of a host that was refused, and only reports from then on.
REPORTS = "this host serves nothing"


@dataclass(frozen=True, slots=True)
class Listing:
    """The contents of the coordination file, and this host's entry in it (``--server_id``)."""

    coordination: Coordination
    entry: Member
    joins: bool  # the entry is no initial voter


def is_member(directory: Path, server_id: int) -> bool:
    """Whether a data directory shows that its server has been part of a cluster."""
    try:
        identity = DataDirectory.inspect(directory, server_id)
        return bool((identity and identity.cluster_id) or group_directories(directory))
    except DirectoryRefused, OSError:  # a later check explains what is wrong with it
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


def read_directories(root: Path, own_id: int = 0) -> tuple[Directory, ...]:
    """Describe each server's directory below ``root``, and whatever is at that of ``own_id``."""
    ids = {*ids_of_directories(root), own_id} - {0}
    for group in root.glob("group_*"):
        ids.update(ids_of_directories(group))
    directories = (_read_directory(root / f"server_{one}", one) for one in sorted(ids))
    return tuple(one for one in directories if one.name or one.has_data)


def _read_directory(path: Path, server_id: int) -> Directory:
    """Read the facts about one directory ``server_N``, and the host's additional groups.

    An unreadable or rolled-back directory is no error here. The reason is returned as ``problem``.
    """
    members = {one.server_id: member_address(one) for one in known_members(path)}
    address = members.get(server_id, "")
    try:
        identity = DataDirectory.inspect(path, server_id)
    except (DirectoryRefused, OSError) as error:
        return Directory(server_id, str(path), address=address, problem=str(error), members=members)
    problem = ""
    try:
        check_not_rolled_back(path, server_id)
    except DirectoryRefused as error:
        problem = str(error)
    # A directory without a readable identity gets a blank one, which has no cluster id.
    blank = ServerIdentity(0, server_id, "", 0)
    first = identity or blank
    additional = dict.fromkeys(group_directories(path), blank)
    for group, directory in group_directories(path).items():
        with suppress(DirectoryRefused, OSError):  # that group's server reports it
            additional[group] = DataDirectory.inspect(directory, server_id) or blank
    ancestors = (cluster for one in (first, *additional.values()) for cluster in one.recovered_from)
    paths = {0: path} | group_directories(path)
    identities = {0: first} | additional
    refusals = {one: stored_refusal(paths[one], identities[one].cluster_id) for one in identities}
    last_seen = [seen for one in paths.values() for seen in stored_last_seen(one)]
    return Directory(
        server_id,
        str(path),
        name=first.directory,
        cluster_id=first.cluster_id,
        recovered_from=tuple(ancestors),
        groups={group: one.cluster_id for group, one in additional.items()},
        address=address,
        is_removed=first.removed,
        problem=problem,
        problem_state=retired_state(path, server_id) or State.DAMAGED,
        cluster_name=stored_name(path),
        refusals={group: reason for group, reason in refusals.items() if reason},
        members=members,
        # Slicing turns each named tuple into a plain one.
        last_seen=tuple(seen[:] for seen in last_seen),
    )


def retired_state(path: Path, server_id: int) -> State | None:
    """The state of a directory that its server has retired (``rollbacks.py``); else None."""
    if is_forked(path, server_id):
        return State.FORKED
    return State.ROLLED_BACK if is_rolled_back(path) else None


def with_current_ids(listed: Coordination, own: Member, known: Iterable[Member]) -> Coordination:
    """The coordination file, with the newest known id at each address, and ``own`` at its own.

    For example, the file lists server 2 at ``b:7000``, and server 4 has replaced it there. The
    result lists server 4 at that address. ``known`` are the members as the cluster has them.
    """
    # The highest known id at each address. This host's id counts only at its own address.
    newest = {_place(one): one.server_id for one in sorted(known, key=lambda one: one.server_id)}
    newest = {place: one for place, one in newest.items() if one != own.server_id}
    newest[_place(own)] = own.server_id
    current_ids = {one: newest.get(_place(one), one.server_id) for one in listed.members}
    # A file that has grown may list a new host under the id that a replacement has got.
    replacements = {
        current_id for one, current_id in current_ids.items() if current_id != one.server_id
    }
    members = [
        replace(one, server_id=current_id)
        for one, current_id in current_ids.items()
        if _place(one) in newest or current_id not in replacements
    ]
    if not replacements:
        return listed
    members.sort(key=lambda one: one.server_id)
    return Coordination(tuple(members), gaps=True, joining=listed.joining - replacements)


def with_unlisted(listed: Coordination, known: Iterable[Member]) -> Coordination:
    """The coordination file, and the known members whose addresses and ids it lacks."""
    places = set(map(_place, listed.members))
    additional = (
        one for one in known if _place(one) not in places and not listed.member(one.server_id)
    )
    members = sorted((*listed.members, *additional), key=lambda one: one.server_id)
    return replace(listed, members=tuple(members))


def _place(member: Member) -> tuple[str, int]:
    """A member's host and port, in a form in which addresses can be compared."""
    return host_key(member.host), member.rpc_port
