"""Keeps a directory that starts at a new address away from the cluster that it was copied from.

A copy of a directory cannot be told from the directory itself. If it called the addresses in its
log, the servers there would take it for a newer start of the original, and drop the original. So a
directory that has *moved* calls only the hosts of its coordination file, and those that it has met
at its new address. Servers that have stayed learn that address from the log, and call it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

from rayft.actors.base.addresses import join_host_port, member_address, parse_address
from rayft.actors.base.config import Member
from rayft.actors.base.errors import DirectoryRefused, RayftError
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.launch import ray_node
from rayft.actors.launch.hint_files import known_members, members_in, read_hints, write_hints

__all__ = ["Relocation"]

Status = Mapping[str, Any]
Ask = Callable[[Sequence[Member]], Iterable[Status]]


class Relocation:
    """Whether the data directory of the server ``own`` has ever had another address."""

    def __init__(self, directory: Path, own: Member) -> None:
        self._directory = directory
        self._own = own
        self._file = directory.with_suffix(".moved")
        is_used = DataDirectory.holds_identity(directory)  # else the hints are another directory's
        moved = read_hints(self._file) if is_used else {}
        self.has_moved = bool(moved)
        # The host:rpc_port of the servers that were met at this address. A further copy has none.
        self.met = _places_in(moved.get("met")) if moved.get("at") == member_address(own) else {}
        hinted = {one.server_id: member_address(one) for one in known_members(directory) if is_used}
        self._hinted = hinted.get(own.server_id, "")
        self.note_recorded(self._hinted)

    def note_recorded(self, address: str) -> None:
        """Take an address that the cluster has recorded for this server; "" stands for none."""
        if (
            address
            and not self.has_moved
            and not _is_same_place(address, member_address(self._own))
        ):
            self.has_moved = True
            self._save()

    def note_met(self, places: Mapping[int, str]) -> None:
        """Take the addresses that the servers which were found give as their own."""
        if self.has_moved and not places.items() <= self.met.items():
            self.met = {**self.met, **places}
            self._save()

    def _save(self) -> None:
        met = {str(server_id): place for server_id, place in self.met.items()}
        write_hints(self._file, {"at": member_address(self._own), "met": met})

    def check_not_beside_original(
        self,
        cluster_id: str,
        others: Sequence[Member],
        ask: Ask,
    ) -> None:
        """Raise ``DirectoryRefused`` if the original runs, and ``others`` has one of its peers.

        ``ask`` returns the status of the servers that answer on some hosts.
        """
        own = self._own
        if self._hinted == member_address(own) and not self.has_moved:
            return
        for status in ask(others):
            recorded = _address_in(status, own.server_id)
            if status["cluster_id"] != cluster_id or not recorded:
                continue
            if _is_same_place(recorded, member_address(own)):
                continue
            if own.server_id in status.get("connected", ()):
                raise DirectoryRefused(self._copy_text(recorded, status["server_id"]))
            # Release 0.10.0 does not say whom it reaches, so the original itself is asked.
            if "connected" not in status:
                self._ask_original(recorded, status, ask)

    def _ask_original(self, address: str, peer: Status, ask: Ask) -> None:
        """Raise ``DirectoryRefused`` if a server at ``address`` shares a cluster with ``peer``."""
        own = self._own.server_id
        for status in ask([Member(own, *parse_address(address))]):
            if (status["server_id"], status["cluster_id"]) == (own, peer["cluster_id"]):
                raise DirectoryRefused(self._copy_text(address, peer["server_id"]))

    def _copy_text(self, original: str, listed: int) -> str:
        return (
            f"{self._directory} is a copy of server {self._own.server_id}, which runs at "
            f"{original}, and the coordination file names server {listed} of that cluster. "
            "Nothing was started. To move the server, stop it there, and copy its directory again. "
            "To start a separate cluster, run rayft recover on the copy, and list only this host."
        )


def _places_in(hints: object) -> dict[int, str]:
    return {one.server_id: member_address(one) for one in members_in(hints)}


def _address_in(status: Status, server_id: int) -> str:
    """The address that a server has recorded for a member, or ""."""
    return next((address for one, _, address in status["members"] if one == server_id), "")


def _is_same_place(first: str, second: str) -> bool:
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
