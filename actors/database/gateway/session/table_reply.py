"""Encodes replies for statements that the gateway answers itself, and edits encoded replies."""

from collections.abc import Mapping
from typing import Any

from rayft.actors.database.rpc.replies import Reply, Status
from rayft.bolt.messages import Success
from rayft.bolt.notifications import NO_ROWS, OMITTED, ROWS, ending
from rayft.bolt.records import decode_messages, encode_message, encode_records
from rayft.bolt.versions import Dialect


def table_reply(
    table: tuple[list[str], list[list[Any]]],
    dialect: Dialect,
    qid: int,
    database: str,
    more: Mapping[str, Any] | None = None,
) -> Reply:
    """Encode ``table`` as the complete reply to a RUN. ``more`` is added to the summary.

    ``database`` is empty if it is not known. It must not be guessed, because a driver would cache
    the name as its home database.
    """
    fields, rows = table
    database_field = {"db": database} if database else {}
    metadata: dict[str, Any] = {"fields": fields, "t_first": 0}
    # A statement has a query id only in an explicit transaction.
    if qid >= 0:
        metadata["qid"] = qid
    elif dialect.home_database:
        metadata |= database_field
    columns = [list(column) for column in zip(*rows, strict=True)]
    summary: dict[str, Any] = {"type": "r", "t_last": 0, **database_field, "has_more": False}
    summary |= ending(dialect, ROWS if rows else NO_ROWS if fields else OMITTED)
    summary.update(more or {})
    return Reply(
        0,
        Status.DONE,
        rows=len(rows),
        head=encode_message(Success(metadata), dialect),
        body=encode_records(columns, len(rows), dialect) if rows else b"",
        tail=encode_message(Success(summary), dialect),
    )


def without_database(head: bytes, dialect: Dialect) -> bytes:
    """Remove the database name from the encoded SUCCESS message of a RUN."""
    (answer,) = decode_messages(head, dialect)
    assert isinstance(answer, Success), "a failure has no result"
    rest = {key: value for key, value in answer.metadata.items() if key != "db"}
    return encode_message(Success(rest), dialect)
