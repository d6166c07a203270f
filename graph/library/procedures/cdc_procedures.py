"""Implements Neo4j's ``db.cdc.*`` procedures, and the procedures that a standby cluster calls.

They read committed transactions from the graph's change log (``storage/cdc/change_log.py``). A
client resumes reading from a *change identifier*, which encodes a position in that log.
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
_ROWS: Final = 64

Row = tuple[Any, ...]


def identifier(root: GraphReads, number: int, place: int = _AFTER_ALL) -> str:
    """Encode a change identifier, the cursor after which a client resumes reading.

    It names change ``place`` of transaction ``number``, and by default that transaction's end.
    """
    database = UUID(root.database).bytes
    packed = _IDENTIFIER.pack(_VERSION, database, number, place, root.changes.timeline())
    return urlsafe_b64encode(packed).decode()


def _position(root: GraphReads, text: str) -> tuple[int, int]:
    """Decode a change identifier to (transaction number, position in the transaction).

    Raises ``GraphError`` if it is invalid or too old.
    """
    try:
        version, database, number, place, timeline = _IDENTIFIER.unpack(urlsafe_b64decode(text))
    except ValueError, struct.error:
        raise _invalid(text, "it was not returned by a db.cdc procedure") from None
    changes = root.changes
    if version != _VERSION or database != UUID(root.database).bytes:
        raise _invalid(text, "it belongs to another database")
    if number < changes.first - 1 or (number == changes.first - 1 and place != _AFTER_ALL):
        raise _invalid(
            text,
            "it is too old: the changes after it are no longer kept, or capturing them was "
            "interrupted. Read the graph again, and continue from db.cdc.current()",
        )
    if not changes.has(number, timeline):
        raise _invalid(text, "this database does not have the transaction that it names")
    return number, place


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


def _metadata(root: GraphReads, name: str, values: list[Any]) -> dict[str, Any]:
    found = ChangeMetadata.of(values)
    return {
        "executingUser": found.user,
        "authenticatedUser": found.user if found.impersonator is None else found.impersonator,
        "captureMode": found.mode,
        "connectionType": "bolt",
        "connectionClient": found.client_address or None,
        "connectionServer": found.gateway_address or None,
        "serverId": str(found.server),
        "databaseId": root.database,
        "databaseName": name,
        "txStartTime": found.started.replace(tzinfo=UTC),
        "txCommitTime": found.committed.replace(tzinfo=UTC),
        "txMetadata": found.client_metadata,
    }


def _query(call: Call, arguments: Row) -> Iterator[Chunk]:
    """Run ``db.cdc.query``. Rows are streamed, never built for a whole transaction at once."""
    root = call.root
    _check_enabled(root)
    start, selectors = arguments
    check_selectors(selectors)
    number, place = _position(root, start) if start else (root.changes.next - 1, _AFTER_ALL)
    rows: list[Row] = []
    database = call.budget.caller.database
    after = number if place == _AFTER_ALL else number - 1
    for transaction, data in _transactions(root, after):
        logged = LoggedTransaction(data, root.database)
        metadata = _metadata(root, database, logged.metadata)
        whole = metadata["captureMode"] == FULL
        for seq, event in enumerate(_events(logged, whole)):
            if (transaction == number and seq <= place) or _is_of_import_checkpoint(event):
                continue
            if is_selected(selectors, (metadata, event)):
                name = identifier(root, transaction, seq)
                rows.append((name, transaction, seq, metadata, event))
            if len(rows) >= _ROWS:
                call.budget.check()
                yield chunk_of(_CHANGE, rows)
                rows = []
        call.budget.check()
    yield chunk_of(_CHANGE, rows)


def _is_of_import_checkpoint(event: dict[str, Any]) -> bool:
    """Whether an event shows only an import's progress. A state may list only what differs."""
    labels = event.get("labels", ())
    return is_bookkeeping(labels, ()) and all(
        is_bookkeeping({*labels, *state["labels"]}, state["properties"])
        for state in filter(None, event["state"].values())
    )


def _transactions(root: GraphReads, after: int) -> Iterator[tuple[int, bytes]]:
    log = root.changes
    rules = dict(log.zone_rules)
    for number, data in log.transactions(after):
        yield number, restated_change(data, rules) if number < log.old_end else data


def _events(logged: LoggedTransaction, whole: bool) -> Iterator[dict[str, Any]]:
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
    root = call.root
    _check_enabled(root)
    number, place = _position(root, arguments[0] or "")
    if place != _AFTER_ALL:
        raise _invalid(arguments[0], "it names a change in the middle of a transaction")
    for transaction, data in _transactions(root, number):
        call.budget.check()
        yield chunk_of(_RECORD, [(identifier(root, transaction), data)])


def _status(root: GraphReads, arguments: Row) -> list[Row]:
    log = root.changes
    return [(log.mode, log.next - log.first, log.size, log.next - 1, log.following or None)]


_ID: Final = (("id", "string"),)
_CHANGE: Final = (
    *_ID,
    ("txId", "integer"),
    ("seq", "integer"),
    ("metadata", "map"),
    ("event", "map"),
)
_RECORD: Final = (*_ID, ("record", "any"))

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
        _CHANGE,
        compute=_query,
        defaults=("", ()),
        description="Changes of nodes and relationships behind an identifier, in their order.",
        # The changes reveal other users' writes, and data that has since been deleted.
        right=Right.ADMINISTER,
    ),
    Procedure(
        "rayft.changes.records",
        (("from", "string"),),
        _RECORD,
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
