"""Parses a transaction's options from the extra fields of BEGIN or an autocommit RUN.

Beside Bolt's own fields, these keys of the transaction's metadata are recognized::

    rayft.read               "linearizable"   everything that was acknowledged before the read began
                             "bookmark"       at least what the session has seen
                             "local"          whatever the server that is asked has applied
    rayft.max_staleness_ms   how far the server that answers may be behind; -1 for no limit
    rayft.isolation          "snapshot"       COMMIT fails on a write-write conflict
                             "serializable"   COMMIT fails if the results would be different now
    rayft.transaction_id     an idempotency key: see SHOW TRANSACTION OUTCOME
    rayft.snapshot           true, with BEGIN in read mode: other connections may read the same
                             state. The answer names the state under the same key
    rayft.part               [name, number, count], with a query: read that part of its rows, in the
                             state of that name

A transaction with one of the first two keys only reads, whatever its access mode. Without them, one
in read mode has the operator's level (``--read_level``), and one in write mode is linearizable. A
limit on staleness alone means "bookmark". The isolation level (by default ``--isolation_level``)
matters for explicit transactions that write; all others are serializable.
"""

from typing import Any

from rayft.actors.base import limits
from rayft.actors.base.bookmarks import index_of, joined
from rayft.actors.database.execution.query_settings import (
    ISOLATION_LEVELS,
    READ_LEVELS,
    SERIALIZABLE,
    QuerySettings,
)
from rayft.actors.database.gateway.session.failures import RequestFailed
from rayft.actors.database.past.authors import CLIENT_OPERATIONS, JOB, LOAD, OPERATION
from rayft.actors.database.rpc.requests import ANY_STALENESS, Begin, ReadPart, Statement
from rayft.actors.database.state_machine.outcomes import NAME_BYTES_MAX
from rayft.bolt import status as codes
from rayft.bolt.packer import Packer

LEVEL = "rayft.read"
STALENESS = "rayft.max_staleness_ms"
ISOLATION = "rayft.isolation"
KEY = "rayft.transaction_id"
SNAPSHOT = "rayft.snapshot"
PART = "rayft.part"

_PACKER = Packer()


def begin_request(extra: dict[str, Any], defaults: QuerySettings, *, autocommit: bool) -> Begin:
    """Build the ``Begin`` request from the extra fields of BEGIN or RUN.

    Raises ``RequestFailed``.
    """
    request = Begin(autocommit=autocommit)
    for bookmark in extra.get("bookmarks") or ():
        if bookmark is not None:  # some clients send nulls
            number = bookmark_index(bookmark)
            request.bookmark = joined(request.bookmark, number) if request.bookmark else number
    if timeout_ms := extra.get("tx_timeout"):
        request.timeout_ms = min(max(timeout_ms, 0), 2**32 - 1)
    metadata = extra.get("tx_metadata")
    isolation = defaults.isolation_level
    if metadata and (LEVEL in metadata or STALENESS in metadata):
        _set_read_level(request, metadata.get(LEVEL, "bookmark"), metadata.get(STALENESS))
    elif extra.get("mode") == "r":
        _set_read_level(request, defaults.read_level, None)
    if metadata:
        isolation = _one_of(ISOLATION, metadata.get(ISOLATION, isolation), ISOLATION_LEVELS)
        request.idempotency_key = checked_key(metadata[KEY]) if KEY in metadata else b""
        request.metadata = b"" if request.read_only else own_metadata(metadata)
    request.serializable = isolation == SERIALIZABLE and not (autocommit or request.read_only)
    return request


def _set_read_level(request: Begin, level: Any, staleness_ms: Any) -> None:
    """Make a request read-only, and set how stale a state it accepts.

    ``staleness_ms_max`` becomes 0 for a linearizable read, ``ANY_STALENESS`` for no limit, -1 if
    the client has named no limit, and otherwise the client's limit.
    """
    _one_of(LEVEL, level, READ_LEVELS)
    if staleness_ms is None:
        allowed = ANY_STALENESS if level == "local" else -1
    elif type(staleness_ms) is int and -1 <= staleness_ms < ANY_STALENESS:
        allowed = ANY_STALENESS if staleness_ms < 0 else staleness_ms
    else:
        raise _wrong(STALENESS, f"a number of milliseconds, or -1, not {staleness_ms!r}")
    request.read_only = True
    request.staleness_ms_max = 0 if level == "linearizable" else allowed
    if level == "local":
        request.bookmark = 0


def own_metadata(metadata: dict[str, Any]) -> bytes:
    """Pack a transaction's metadata without the ``rayft.*`` keys; b"" if empty or too large.

    The keys by which an import names itself stay.
    """
    kept_keys = {key: value for key, value in metadata.items() if not key.startswith("rayft.")}
    if metadata.get(OPERATION) in CLIENT_OPERATIONS:
        kept_keys |= {key: metadata[key] for key in (OPERATION, JOB, LOAD) if key in metadata}
    packed = _PACKER.pack(kept_keys) if kept_keys else b""
    return packed if len(packed) <= limits.METADATA_BYTES_MAX else b""


def part_request(value: Any, statement: Statement) -> tuple[int, ReadPart]:
    """Parse a value of ``rayft.part``; return the server id and the request to send there.

    Raises ``RequestFailed``.
    """
    try:
        name, part, parts = value
        # The name of a snapshot is "server/gateway/transaction", with "@group" unless that is 0.
        ids, _, group_text = name.partition("@")
        server, gateway, transaction, group = map(int, (*ids.split("/"), group_text or "0"))
        numbers = (group, server, gateway, transaction, part, parts)
        valid = all(type(n) is int and 0 <= n < 2**63 for n in numbers) and part < parts
    except TypeError, ValueError, AttributeError:
        valid = False
    if not valid:
        raise _wrong(PART, f"[name, number, count], not {value!r:.100}")
    return server, ReadPart(
        statement=statement,
        gateway=gateway,
        transaction=transaction,
        part=part,
        parts=parts,
        group=group,
    )


def checked_key(key: Any) -> bytes:
    """Validate and encode an idempotency key. Raises ``RequestFailed``."""
    encoded = key.encode("utf-8", "replace") if isinstance(key, str) else b""
    if not 1 <= len(encoded) <= NAME_BYTES_MAX:
        raise _wrong(KEY, f"a string of 1 to {NAME_BYTES_MAX} bytes")
    return encoded


def bookmark_index(bookmark: Any) -> int:
    """Parse a bookmark into its integer form. Raises ``RequestFailed``."""
    index = index_of(bookmark) if isinstance(bookmark, str) else None
    if index is None:
        raise RequestFailed(
            codes.INVALID_BOOKMARK, f"{str(bookmark)[:100]!r} is not a bookmark of this database."
        )
    return index


def _one_of(key: str, value: Any, allowed: tuple[str, ...]) -> str:
    if value not in allowed:
        raise _wrong(key, f"one of {', '.join(allowed)}, not {value!r}")
    return str(value)


def _wrong(key: str, expected: str) -> RequestFailed:
    message = f"{key} must be {expected}. Nothing was done."
    return RequestFailed(codes.STATEMENT_ARGUMENT_ERROR, message)
