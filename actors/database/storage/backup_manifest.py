"""The manifest of a backup: who made it, and what it holds besides its databases' graphs.

A client asks for a manifest with the parameter ``$contents`` of BACKUP DATABASE. Clients of earlier
releases do not, and so get files that they can read.
"""

from collections.abc import Iterable
from typing import Any

from msgspec import MsgspecError, Struct, json, structs, to_builtins

from rayft.actors.database.databases.directory import DatabaseDirectory, DatabaseRecord
from rayft.graph.errors import CorruptionError


class BackupJobKind(Struct, frozen=True):
    """Describes the job that makes a backup. Retention (``backup/retention.py``) depends on it."""

    every_seconds: int = 0  # the interval of a schedule; 0 for a single run
    archives_log: bool = False
    is_extra: bool = False  # the backup was not due, but the archived log needed it


class BackupRequest(Struct, frozen=True):
    """The contents that a client requests for a backup."""

    users: bool = False
    branches: bool = False
    job: BackupJobKind = BackupJobKind()
    rank: int = 0  # orders the backups of a folder (``backup/order.py``); 0 if it is unknown
    functions: bool = False

    @staticmethod
    def of_choices(
        users: bool | None, branches: bool, functions: bool | None, *, is_whole: bool
    ) -> BackupRequest:
        """Fill in the defaults, which None stands for.

        Users and functions belong to the cluster, so a backup of one database has none by default.
        """
        return BackupRequest(
            is_whole if users is None else users,
            branches,
            functions=is_whole if functions is None else functions,
        )

    def parameters(self) -> dict[str, Any]:
        """The parameters for BACKUP DATABASE."""
        return {"contents": to_builtins(self)}


class GroupState(Struct, frozen=True):
    """One group's log position in a backup, and the state from which its log is replayed."""

    number: int
    cluster_id: str  # the id in the group's log
    index: int
    term: int
    # The group's encoded directory of databases. Once the groups' parts are joined into one backup,
    # this holds only the records that differ from the backup's directory, and ``unknown`` lists the
    # databases that the group did not know.
    directory: str
    unknown: tuple[int, ...] = ()
    # (nodes, relationships) by database number; emptied when the groups' parts are joined.
    counts: dict[int, tuple[int, int]] = {}

    def relative_to(self, joined: DatabaseDirectory) -> GroupState:
        """Reduce this state to its differences from ``joined``, the whole backup's directory."""
        own = DatabaseDirectory.decode(self.directory)

        def differs(record: DatabaseRecord) -> bool:
            other = joined.numbered(record.number)
            if other is not None and not own.holds(record):
                record = record.with_graph_fields_of(other)
            return record != other

        directory = own.with_records(filter(differs, own)).encode()
        unknown = tuple(one.number for one in joined if own.numbered(one.number) is None)
        return structs.replace(self, directory=directory, unknown=unknown, counts={})

    def own_directory(self, joined: DatabaseDirectory) -> DatabaseDirectory:
        """Rebuild the group's list of databases, without branches; reverses ``relative_to``."""
        own = DatabaseDirectory.decode(self.directory)
        records = {one.number: one for one in (*joined, *own)}
        return own.with_records(records[number] for number in sorted(records.keys() - self.unknown))


class Manifest(Struct, frozen=True):
    """A backup's metadata. Readers skip the fields that they do not know."""

    # The cluster that made the backup. Unlike the id in the header, it does not survive a restore.
    cluster_id: str
    holds: BackupRequest
    access: str  # all users and roles, or else only the denials (``auth/saved_access.py``)
    branches: tuple[DatabaseRecord, ...] = ()  # the branches that the backup holds
    omitted_branches: tuple[str, ...] = ()
    parent: DatabaseRecord | None = None  # set for a branch that is saved as a database
    groups: tuple[GroupState, ...] = ()  # empty if the cluster has one group
    functions: dict[str, bytes] = {}  # the registrations, by name (``execution/user_code.py``)

    def encode(self) -> bytes:
        fields = structs.asdict(self)
        if not self.groups:
            del fields["groups"]
        if not self.functions:
            del fields["functions"]
        return json.encode(fields)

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
    if manifest:
        for branch in manifest.branches:
            base = structs.replace(branch, number=~branch.number)
            children.setdefault(branch.parent, []).extend((base, branch))
    return [one for record in databases for one in (record, *children.get(record.number, ()))]
