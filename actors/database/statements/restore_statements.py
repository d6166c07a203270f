"""``BACKUP ...`` and ``RESTORE DATABASE ...``: their parameters and results.

BACKUP DATABASE
    Returns the bytes of a backup file, as rows with the one column ``part``. The file holds the
    session's database, or all databases if the session names ``system`` or none. $known lists
    blocks to leave out, and $contents requests a manifest (``storage/backup_manifest.py``).

BACKUP LOG ($after, $archived, $archived_ms)
    Returns one row: the cluster's id, the log index at which a new archive begins, and a batch of
    committed entries after index $after, in the format of ``log_file.py``. The batch is null if
    the log no longer has those entries; $after = -1 requests none. $archived (0 for none) and
    $archived_ms are the index and time of the last entry that is durably archived. Changes of users
    are blanked unless $users is true. An archiver that stops sends $archived with $after = -1.

RESTORE DATABASE BEGIN ($blocks, $replace)
    Returns one row, whose column ``restore`` identifies this restore. $blocks is the UUID of the
    graph whose blocks follow. $branches (JSON) lists the branches whose blocks are sent too. With
    $follows, the restore fails unless the database is still a standby when the restore ends. $ttl
    says whether time to live resumes. The code BranchChanged refuses to discard the work in a
    branch (``restoring/restore_branches.py``).

RESTORE DATABASE PART ($restore, $offset, $data)
    Sends the next bytes of the blocks. Returns one row: "done", or the reason why these
    blocks must be sent again later.

RESTORE DATABASE END ($restore)
    Installs the received data as the graph of the session's database. $tops (JSON) lists the top
    blocks, two for each branch: first that of its base, then its own.

RESTORE DATABASE CANCEL ($restore)
    Abandons the restore.

RESTORE DATABASE ACCESS ($access)
    Restores denials, roles and users (``auth/restored_access.py``). $access and the one result row
    are JSON.

RESTORE DATABASE DENIALS
    Returns one row: the $access that gives a standby this cluster's denials. With $contents (JSON),
    it returns a ``FollowedState`` with all users and roles, or with the registered functions.

RESTORE DATABASE STATUS
    Stores a standby's $report. Without $report, it returns the stored reports as JSON.

These are sent as autocommit statements. ``rayft backup`` and ``restore``, and ``backup`` and
``restore`` of the Python handle, run the whole sequence.
"""

from collections.abc import Mapping
from typing import Any
from uuid import UUID

from msgspec import MsgspecError, Struct, json

from rayft.actors.base import limits
from rayft.actors.database.auth.restored_access import AccessRequest
from rayft.actors.database.databases.directory import DatabaseRecord
from rayft.actors.database.databases.standby_reports import REPORT_BYTES_MAX, StandbyReport
from rayft.actors.database.storage.backup_manifest import BackupRequest
from rayft.bolt import status as codes
from rayft.graph.cypher.parser.parser import parse
from rayft.graph.cypher.syntax.commands import Command, RestoreDatabase, RestorePart
from rayft.graph.errors import GraphError


class BeginRestore(Struct, frozen=True):
    """The parameters of RESTORE DATABASE BEGIN."""

    replace: bool  # whether an existing graph may be overwritten
    blocks: str  # the graph's UUID, or "" if it has none
    branches: tuple[DatabaseRecord, ...] = ()
    follows: bool = False
    ttl: bool | None = None  # whether time to live resumes, if the client has decided that


class PartOfRestore(Struct, frozen=True):
    """The parameters of RESTORE DATABASE PART."""

    restore: str
    offset: int
    data: bytes


class EndRestore(Struct, frozen=True):
    """The parameters of RESTORE DATABASE END."""

    restore: str
    tops: tuple[bytes, ...] = ()


class StandbyStatus(Struct, frozen=True):
    """The parameters of RESTORE DATABASE STATUS."""

    report: StandbyReport | None


class DenialsWanted(Struct, frozen=True):
    """A standby's request for the DENY privileges of its source cluster, or for ``contents``."""

    contents: BackupRequest | None = None


class FollowedState(Struct, frozen=True):
    """The result of RESTORE DATABASE DENIALS with $contents. It extends an ``AccessRequest``."""

    cluster_id: str
    saved: str
    databases: tuple[tuple[DatabaseRecord, str], ...]
    holds: BackupRequest  # a standby of 0.13.0 requires it
    functions: dict[str, bytes] = {}


class CancelRestore(Struct, frozen=True):
    """The parameters of RESTORE DATABASE CANCEL."""

    restore: str


type RestoreStatement = (
    BeginRestore
    | PartOfRestore
    | EndRestore
    | CancelRestore
    | AccessRequest
    | DenialsWanted
    | StandbyStatus
)


def parse_restore(text: str, parameters: Mapping[str, Any]) -> RestoreStatement:
    """Parse a RESTORE DATABASE statement, and validate its parameters. Raises ``GraphError``."""
    command = parse(text)
    if not isinstance(command, Command) or not isinstance(
        command.action, RestoreDatabase | RestorePart
    ):
        raise _wrong("This is not a step of RESTORE DATABASE")
    verb = command.name.split()[-1]
    if verb == "ACCESS":
        if (request := _decoded(parameters, "access", AccessRequest)) is None:
            raise _wrong("$access is missing")
        return request
    if verb == "DENIALS":
        return DenialsWanted(_decoded(parameters, "contents", BackupRequest))
    if verb == "STATUS":
        report = _decoded(parameters, "report", StandbyReport)
        if report is not None and len(parameters["report"]) > REPORT_BYTES_MAX:
            raise _wrong(f"$report must have at most {REPORT_BYTES_MAX} bytes")
        return StandbyStatus(report)
    if verb == "BEGIN":
        return BeginRestore(
            _value(parameters, "replace", bool),
            _uuid(parameters),
            _decoded(parameters, "branches", tuple[DatabaseRecord, ...]) or (),
            parameters.get("follows") is True,
            None if parameters.get("ttl") is None else parameters["ttl"] is True,
        )
    restore = _value(parameters, "restore", str)
    if verb == "END":
        return EndRestore(restore, _decoded(parameters, "tops", tuple[bytes, ...]) or ())
    if verb == "CANCEL":
        return CancelRestore(restore)
    data = _value(parameters, "data", bytes)
    bytes_max = limits.RESTORE_PARTS_JOINED_MAX * limits.RESTORE_PART_BYTES_MAX
    if not 1 <= len(data) <= bytes_max:
        raise _wrong(f"$data must have from 1 to {bytes_max} bytes")
    return PartOfRestore(restore, _value(parameters, "offset", int), data)


def _decoded[T](parameters: Mapping[str, Any], name: str, kind: type[T]) -> T | None:
    """The value of a parameter that holds JSON; None if it is missing."""
    if parameters.get(name) is None:
        return None
    try:
        return json.decode(_value(parameters, name, bytes), type=kind)
    except (MsgspecError, UnicodeDecodeError) as error:
        raise _wrong(f"${name} is not valid: {error}") from None


def _uuid(parameters: Mapping[str, Any]) -> str:
    text = _value(parameters, "blocks", str)
    try:
        return str(UUID(text)) if text else ""
    except ValueError:
        raise _wrong("$blocks must be a UUID, or empty") from None


def _value(parameters: Mapping[str, Any], name: str, kind: type) -> Any:
    value = parameters.get(name)
    if kind is bytes and isinstance(value, bytearray):
        value = bytes(value)
    if type(value) is not kind:
        raise _wrong(f"${name} must be of type {kind.__name__}")
    return value


def _wrong(what: str) -> GraphError:
    return GraphError(f"{what}. Nothing was done.", code=codes.STATEMENT_ARGUMENT_ERROR)
