"""Implements Neo4j's ``db.cdc.*`` procedures, and the procedures that a standby cluster calls.

They read committed transactions from the graph's change log (``storage/cdc/change_log.py``). A
client resumes reading from a *change identifier*, which encodes a position in that log.

The identifier is an opaque text to clients. It holds the *number* of a transaction, the *position*
of a change within that transaction, and the log's *timeline*, which tells apart different histories
that use the same numbers. A client takes an identifier from ``db.cdc.current()``, calls
``db.cdc.query(id)``, and continues from the ``id`` of the last row. The table ``CHANGE_PROCEDURES``
at the end declares all procedures.
"""

import struct
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Iterator
from typing import Any, Final

from rayft.graph.authorization.rights import Right
from rayft.graph.cypher.runtime.procedure import Call, Procedure, Procedures, by_name, chunk_of
from rayft.graph.errors import ConflictError, GraphError
from rayft.graph.library.procedures.cdc_selectors import check_selectors, is_selected
from rayft.graph.storage.capture.change_capture import restated_change
from rayft.graph.storage.capture.change_events import LoggedTransaction
from rayft.graph.storage.cdc.change_log import FULL, OFF
from rayft.graph.storage.cdc.change_metadata import ChangeMetadata
from rayft.graph.storage.import_checkpoints import is_bookkeeping
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.values import UUID
from rayft.graph.values.temporal.values import UTC
from rayft.graph.values.vector import Chunk

DISABLED: Final = "Neo.DatabaseError.ChangeDataCapture.Disabled"
INVALID: Final = "Neo.ClientError.ChangeDataCapture.InvalidIdentifier"

# The fields of a change identifier: format version, database UUID, transaction number, position of
# the change within the transaction, and timeline.
_IDENTIFIER: Final = struct.Struct(">B16sQII")
_VERSION: Final = 1
_AFTER_ALL: Final = 2**32 - 1  # the position after the last change of a transaction
_ROWS_PER_CHUNK: Final = 64

Row = tuple[Any, ...]


def identifier(root: GraphReads, number: int, position: int = _AFTER_ALL) -> str:
    """Encode a change identifier, the cursor after which a client resumes reading.

    It names change ``position`` of transaction ``number``, and by default that transaction's end.
    """
    database = UUID(root.database).bytes
    packed = _IDENTIFIER.pack(_VERSION, database, number, position, root.changes.timeline())
    return urlsafe_b64encode(packed).decode()


def _decode_identifier(root: GraphReads, text: str) -> tuple[int, int]:
    """Decode a change identifier to (transaction number, position in the transaction).

    Raises ``GraphError`` if it is invalid or too old.
    """
    try:
        version, database, number, position, timeline = _IDENTIFIER.unpack(urlsafe_b64decode(text))
    except ValueError, struct.error:
        raise _invalid(text, "it was not returned by a db.cdc procedure") from None
    changes = root.changes
    if version != _VERSION or database != UUID(root.database).bytes:
        raise _invalid(text, "it belongs to another database")
    # The oldest valid position is the end of the transaction just before the first kept one.
    if number < changes.first - 1 or (number == changes.first - 1 and position != _AFTER_ALL):
        raise _invalid(
            text,
            "it is too old: the changes after it are no longer kept, or capturing them was "
            "interrupted. Read the graph again, and continue from db.cdc.current()",
        )
    if not changes.has(number, timeline):
        raise _invalid(text, "this database does not have the transaction that it names")
    return number, position


def _invalid(text: str, why: str) -> GraphError:
    return GraphError(f"Invalid change identifier {text[:60]!r}: {why}.", code=INVALID)


def _check_enabled(root: GraphReads) -> None:
    if root.changes.mode == OFF:
        raise GraphError(
            "Change Data Capture is not currently enabled for this database. An administrator can "
            "enable it: ALTER DATABASE neo4j SET OPTION txLogEnrichment 'FULL' (or 'DIFF').",
            code=DISABLED,
        )


def newest_identifier(root: GraphReads) -> str:
    """The position after the newest transaction. Raises ``GraphError`` if capturing is off."""
    _check_enabled(root)
    return identifier(root, root.changes.next - 1)


def _current(root: GraphReads, arguments: Row) -> list[Row]:
    return [(newest_identifier(root),)]


def _earliest(root: GraphReads, arguments: Row) -> list[Row]:
    _check_enabled(root)
    return [(identifier(root, root.changes.first - 1),)]


def _metadata_map(root: GraphReads, database_name: str, values: list[Any]) -> dict[str, Any]:
    """Convert a logged transaction's metadata to the column ``metadata`` of ``db.cdc.query``."""
    logged = ChangeMetadata.of(values)
    return {
        "executingUser": logged.user,
        "authenticatedUser": logged.user if logged.impersonator is None else logged.impersonator,
        "captureMode": logged.mode,
        "connectionType": "bolt",
        "connectionClient": logged.client_address or None,
        "connectionServer": logged.gateway_address or None,
        "serverId": str(logged.server),
        "databaseId": root.database,
        "databaseName": database_name,
        "txStartTime": logged.started.replace(tzinfo=UTC),
        "txCommitTime": logged.committed.replace(tzinfo=UTC),
        "txMetadata": logged.client_metadata,
    }


def _query(call: Call, arguments: Row) -> Iterator[Chunk]:
    """Run ``db.cdc.query``. Rows are streamed, never built for a whole transaction at once."""
    root = call.root
    _check_enabled(root)
    start, selectors = arguments
    check_selectors(selectors)
    number, position = (
        _decode_identifier(root, start) if start else (root.changes.next - 1, _AFTER_ALL)
    )
    rows: list[Row] = []
    database = call.budget.caller.database
    # If the identifier points into the middle of a transaction, read that transaction again, and
    # skip its changes up to the position.
    last_read = number if position == _AFTER_ALL else number - 1
    for transaction, data in _transactions(root, last_read):
        logged = LoggedTransaction(data, root.database)
        metadata = _metadata_map(root, database, logged.metadata)
        has_full_states = metadata["captureMode"] == FULL
        for seq, event in enumerate(_events(logged, has_full_states)):
            if (transaction == number and seq <= position) or _is_of_import_checkpoint(event):
                continue
            if is_selected(selectors, (metadata, event)):
                change_id = identifier(root, transaction, seq)
                rows.append((change_id, transaction, seq, metadata, event))
            if len(rows) >= _ROWS_PER_CHUNK:
                call.budget.check()
                yield chunk_of(_CHANGE_COLUMNS, rows)
                rows = []
        call.budget.check()
    yield chunk_of(_CHANGE_COLUMNS, rows)


def _is_of_import_checkpoint(event: dict[str, Any]) -> bool:
    """Whether an event concerns only a node in which an import records its progress.

    Such events are not reported. In the mode DIFF, the states before and after list only what
    differs, so the event's own labels are added to theirs.
    """
    labels = event.get("labels", ())
    return is_bookkeeping(labels, ()) and all(
        is_bookkeeping({*labels, *state["labels"]}, state["properties"])
        for state in filter(None, event["state"].values())
    )


def _transactions(root: GraphReads, after: int) -> Iterator[tuple[int, bytes]]:
    """Yield the number and the bytes of each logged transaction after the number ``after``.

    Transactions below ``old_end`` have date-times without UTC offsets, which are added here.
    """
    log = root.changes
    rules = dict(log.zone_rules)
    for number, data in log.transactions(after):
        yield number, restated_change(data, rules) if number < log.old_end else data


def _events(logged: LoggedTransaction, whole: bool) -> Iterator[dict[str, Any]]:
    """Yield the ``event`` maps of a transaction. ``whole`` asks for complete entity states."""
    try:
        yield from logged.events(whole=whole)
    except ConflictError:  # the capture lacks an entity that the transaction has changed
        raise GraphError(
            "The changes after this identifier cannot be read: a release before 0.9.0 has captured "
            "a result of gds without the earlier state of its nodes. Read the data anew, and "
            "continue from db.cdc.current().",
            code=INVALID,
        ) from None


def _records(call: Call, arguments: Row) -> Iterator[Chunk]:
    """Run ``rayft.changes.records``: yield each transaction undecoded, for a standby to apply."""
    root = call.root
    _check_enabled(root)
    number, position = _decode_identifier(root, arguments[0] or "")
    if position != _AFTER_ALL:
        raise _invalid(arguments[0], "it names a change in the middle of a transaction")
    for transaction, data in _transactions(root, number):
        call.budget.check()
        yield chunk_of(_RECORD_COLUMNS, [(identifier(root, transaction), data)])


def _status(root: GraphReads, arguments: Row) -> list[Row]:
    log = root.changes
    return [(log.mode, log.next - log.first, log.size, log.next - 1, log.following or None)]


_ID: Final = (("id", "string"),)
_CHANGE_COLUMNS: Final = (
    *_ID,
    ("txId", "integer"),
    ("seq", "integer"),
    ("metadata", "map"),
    ("event", "map"),
)
_RECORD_COLUMNS: Final = (*_ID, ("record", "any"))

CHANGE_PROCEDURES: Procedures = by_name(
    Procedure(
        "db.cdc.current",
        (),
        _ID,
        _current,
        description="The identifier of the newest change. Changes behind it are yet to come.",
    ),
    Procedure(
        "db.cdc.earliest",
        (),
        _ID,
        _earliest,
        description="The identifier from which on all changes that are kept can be read.",
    ),
    Procedure(
        "db.cdc.query",
        (("from", "string"), ("selectors", "list of map")),
        _CHANGE_COLUMNS,
        compute=_query,
        defaults=("", ()),
        description="Changes of nodes and relationships behind an identifier, in their order.",
        # The changes reveal other users' writes, and data that has since been deleted.
        right=Right.ADMINISTER,
    ),
    Procedure(
        "rayft.changes.records",
        (("from", "string"),),
        _RECORD_COLUMNS,
        compute=_records,
        description="Transactions behind an identifier, for a database that follows this one.",
        right=Right.ADMINISTER,
    ),
    Procedure(
        "rayft.changes.status",
        (),
        (
            ("mode", "string"),
            ("transactions", "integer"),
            ("bytes", "integer"),
            ("newest", "integer"),
            ("following", "string"),
        ),
        _status,
        description="How changes are captured, how many are kept, and which database is followed.",
    ),
)
