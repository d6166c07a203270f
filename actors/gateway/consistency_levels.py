"""How new a read must be, and how isolated a transaction, as its client says it.

Transaction metadata of a Bolt client, or arguments of the Python handle::

    rayft.read               "linearizable"   everything that was acknowledged before it was asked
                             "bookmark"       at least what the session has seen
                             "local"          whatever the server that is asked has applied
    rayft.max_staleness_ms   how far the server that answers may be behind; -1: as far as it likes
    rayft.isolation          "snapshot"       COMMIT fails if another one has written the same
                             "serializable"   COMMIT fails if the client would be told otherwise now

A transaction that has one of the first two only reads, whatever its access mode. Without them,
one in read mode has the level that the operator chose (``--read_level``), linearizable if none was,
and one in write mode is linearizable, because the leader executes it. A bound on staleness alone
makes it a "bookmark" read.

The isolation level (by default ``--isolation_level``) matters for explicit transactions that write.
All others are serializable at either level.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from rayft.actors.execution.query_settings import ISOLATION_LEVELS, READ_LEVELS, SERIALIZABLE
from rayft.actors.gateway.statements import RequestFailed
from rayft.actors.rpc.requests import ANY_STALENESS
from rayft.bolt import status as codes

__all__ = ["Access", "access_of", "checked_access", "is_serializable"]

LEVEL_KEY = "rayft.read"
STALENESS_KEY = "rayft.max_staleness_ms"
ISOLATION_KEY = "rayft.isolation"


class Access(NamedTuple):
    """What a ``Request`` says of it; ``bookmark``: whether the client's bookmarks count.

    ``staleness_ms_max`` is 0 for a linearizable read, -1 for the bound of the server that answers.
    """

    read: bool
    staleness_ms_max: int = -1
    bookmark: bool = True


def access_of(extra: dict[str, Any], default: str) -> Access:
    """From a RUN's or BEGIN's own fields; ``default``: the level of one in read mode that names
    none. Raises ``RequestFailed``."""
    metadata = extra.get("tx_metadata")
    if not isinstance(metadata, dict) or not metadata.keys() & {LEVEL_KEY, STALENESS_KEY}:
        return checked_access(default) if extra.get("mode") == "r" else Access(False)
    return checked_access(metadata.get(LEVEL_KEY, "bookmark"), metadata.get(STALENESS_KEY))


def checked_access(level: Any, staleness_ms: Any = None) -> Access:
    """Of a transaction that only reads. Raises ``RequestFailed``."""
    if level not in READ_LEVELS:
        raise RequestFailed(
            codes.STATEMENT_ARGUMENT_ERROR,
            f"{LEVEL_KEY} must be one of {', '.join(READ_LEVELS)}, not {level!r}. "
            "Nothing was done.",
        )
    if staleness_ms is None:
        allowed = ANY_STALENESS if level == "local" else -1
    elif type(staleness_ms) is int and -1 <= staleness_ms < ANY_STALENESS:
        allowed = ANY_STALENESS if staleness_ms < 0 else staleness_ms
    else:
        raise RequestFailed(
            codes.STATEMENT_ARGUMENT_ERROR,
            f"{STALENESS_KEY} must be a number of milliseconds, or -1, not {staleness_ms!r}. "
            "Nothing was done.",
        )
    return Access(True, 0 if level == "linearizable" else allowed, level != "local")


def is_serializable(extra: dict[str, Any], default: str) -> bool:
    """From a RUN's or BEGIN's own fields. Raises ``RequestFailed``."""
    metadata = extra.get("tx_metadata")
    level = metadata.get(ISOLATION_KEY, default) if isinstance(metadata, dict) else default
    if level not in ISOLATION_LEVELS:
        raise RequestFailed(
            codes.STATEMENT_ARGUMENT_ERROR,
            f"{ISOLATION_KEY} must be one of {', '.join(ISOLATION_LEVELS)}, not {level!r}. "
            "Nothing was done.",
        )
    return bool(level == SERIALIZABLE)
