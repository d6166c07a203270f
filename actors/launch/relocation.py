"""Keeps a copy of a data directory, started at a new address, from disturbing the original cluster.

A copy of a directory cannot be told from the directory itself. If it called the addresses in its
log, the servers there would take it for a newer incarnation of the original, and drop the original.
So a directory that has *moved* calls only the hosts of its coordination file, and those that it has
met at its new address. Servers that have stayed learn that address from the log, and call it.
"""

from collections.abc import Mapping
from pathlib import Path

from rayft.actors.base.addresses import join_host_port, member_address, parse_address
from rayft.actors.base.config import Member
from rayft.actors.base.errors import RayftError
from rayft.actors.database.hosts.hint_files import (
    known_members,
    members_in,
    read_hints,
    write_hints,
)
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.launch import ray_node


class Relocation:
    """Remembers whether the data directory of the server ``own`` has had another address."""

    def __init__(self, directory: Path, own: Member) -> None:
        self._own = own
        # This file exists beside a moved directory. It holds the new address ("at") and "met".
        self._file = directory.with_suffix(".moved")
        is_used = DataDirectory.holds_identity(directory)  # else the hints are another directory's
        moved = read_hints(self._file) if is_used else {}
        self.has_moved = bool(moved)
        # The host:rpc_port of the servers that were met at this address. A further copy has none.
        self.met = _places_in(moved.get("met")) if moved.get("at") == member_address(own) else {}
        # The hint file tells at which address the cluster last knew this server.
        hinted = {one.server_id: member_address(one) for one in known_members(directory) if is_used}
        self.record_address(hinted.get(own.server_id, ""))

    def record_address(self, address: str) -> None:
        """Mark the directory as moved if the cluster knows this server by another address.

        An empty ``address`` means that the cluster has recorded none.
        """
        if address and not self.has_moved and not is_same_place(address, member_address(self._own)):
            self.has_moved = True
            self._save()

    def record_met(self, places: Mapping[int, str]) -> None:
        """Store the addresses of the servers that a moved directory has met since its move."""
        if self.has_moved and not places.items() <= self.met.items():
            self.met = {**self.met, **places}
            self._save()

    def _save(self) -> None:
        met = {str(server_id): place for server_id, place in self.met.items()}
        write_hints(self._file, {"at": member_address(self._own), "met": met})


def _places_in(hints: object) -> dict[int, str]:
    return {one.server_id: member_address(one) for one in members_in(hints)}


def is_same_place(first: str, second: str) -> bool:
    """Whether two addresses are equal, or have equal ports and names of the same host."""
    first_host, first_port = parse_address(first)
    second_host, second_port = parse_address(second)
    if join_host_port(first_host, first_port) == join_host_port(second_host, second_port):
        return True
    try:
        is_same_host = ray_node.address_of(first_host) == ray_node.address_of(second_host)
    except RayftError:  # a name is unknown
        return False
    return is_same_host and first_port == second_port
