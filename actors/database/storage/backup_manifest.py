"""The manifest of a backup: who made it, and what it holds besides its databases' graphs.

A client asks for a manifest with the parameter ``$contents`` of BACKUP DATABASE. Clients of earlier
releases do not, and so get files that they can read.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from msgspec import MsgspecError, Struct, json, structs, to_builtins

from rayft.actors.database.databases.directory import DatabaseRecord
from rayft.graph.errors import CorruptionError

__all__ = ["Job", "Manifest", "Wanted", "graph_records"]


class Job(Struct, frozen=True):
    """The kind of command that makes a backup. ``backup/retention.py`` decides by it."""

    every_seconds: int = 0  # the interval of a schedule; 0 for a single run
    archives_log: bool = False
    is_extra: bool = False  # the backup was not due, but the archived log needed it


class Wanted(Struct, frozen=True):
    """What a client asks a backup to hold."""

    users: bool = False
    branches: bool = False
    job: Job = Job()

    def parameters(self) -> dict[str, Any]:
        """The parameters for BACKUP DATABASE."""
        return {"contents": to_builtins(self)}


class Manifest(Struct, frozen=True):
    """What a backup says about itself. Readers skip the fields that they do not know."""

    cluster_id: str  # of the cluster that made it. Unlike the id in the head, no restore keeps it
    holds: Wanted
    access: str  # all users and roles, or else only the denials (``auth/saved_access.py``)
    branches: tuple[DatabaseRecord, ...] = ()  # those that the backup holds
    omitted_branches: tuple[str, ...] = ()
    parent: DatabaseRecord | None = None  # of a branch that is saved as a database

    def encode(self) -> bytes:
        return json.encode(self)

    @staticmethod
    def decode(data: bytes) -> Manifest:
        """Decode a manifest. Raises ``CorruptionError``."""
        try:
            return json.decode(data, type=Manifest)
        except MsgspecError as error:
            raise CorruptionError(f"its manifest cannot be read: {error}") from error


def graph_records(
    databases: Iterable[DatabaseRecord], manifest: Manifest | None
) -> list[DatabaseRecord]:
    """The records of a backup's graphs, in the order of the file.

    Each database is followed by its branches. Each of those comes after its base, whose number is
    the branch's with all bits inverted.
    """
    children: dict[int | None, list[DatabaseRecord]] = {}
    for branch in manifest.branches if manifest else ():
        base = structs.replace(branch, number=~branch.number)
        children.setdefault(branch.parent, []).extend((base, branch))
    return [one for record in databases for one in (record, *children.get(record.number, ()))]
