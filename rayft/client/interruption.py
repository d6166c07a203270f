"""Stops a write whose caller was interrupted or cancelled, and finds out if it was committed.

The exception must not reach the caller while the statement can still change data unnoticed. So the
handle closes the connection, which makes the gateway cancel the statement, and then asks for the
outcome of its idempotency key. That request passes through the leader's queue of writes and
invalidates the key, so its answer is final. The answer is added to the exception as a note.

A key that the program has chosen is not invalidated, because the program may want to try again with
it. The handle then requests the outcome of an unused key instead, only in order to wait until the
cancellation has taken effect. A command, such as DROP DATABASE, cannot be cancelled, so its answer
is awaited.
"""

from __future__ import annotations

import time

from rayft.actors.base.bookmarks import bookmark_of
from rayft.actors.base.errors import RayftError
from rayft.bolt import status as codes
from rayft.bolt.errors import BoltError
from rayft.bolt.limits import RESULTS
from rayft.bolt.packstream import unpack
from rayft.client.bolt_connection import BoltConnection, ConnectionLost, Refused
from rayft.client.connection_pool import ConnectionPool
from rayft.client.parameters import packed

# The fields of a request that name its database and its user.
Scope = dict[str, str]

# How long an interrupted call may take to end its statement. A second interrupt ends the wait.
ENDING_SECONDS_MAX = 10.0

NOT_DONE = "Rayft: the interrupted statement was stopped. Nothing of it was done."
ROLLED_BACK = "Rayft: the interrupted transaction was rolled back. Nothing of it was done."
COMMITTED = "Rayft: it was too late to stop the statement. What it has written is committed."
STOPPED = (
    "Rayft: the interrupted statement was stopped. What it had committed by then stays; check the "
    "data, or ask outcome() for its transaction_id."
)
UNKNOWN = (
    "Rayft: the database has not confirmed the end of the interrupted statement. It may have been "
    "committed, or may still be; check the data."
)


def await_command(connection: BoltConnection) -> str:
    """Wait for the answer to an interrupted command, and return the note on its outcome."""
    try:
        connection.limit_waiting(ENDING_SECONDS_MAX)
        connection.succeeded()
    except Refused as error:
        return UNKNOWN if error.code == codes.COMMIT_OUTCOME_UNKNOWN else NOT_DONE
    except ConnectionLost, BoltError:
        return UNKNOWN
    finally:
        connection.abort()
    return COMMITTED


def end_write(
    pool: ConnectionPool,
    connection: BoltConnection,
    scope: Scope,
    key: str,
    since: int,
    *,
    has_key: bool,
) -> str:
    """End an interrupted write permanently, and return the note on its outcome.

    If ``has_key`` is set, ``key`` is the write's idempotency key. Otherwise it is an unused key.
    ``since`` is the bookmark from before the write.
    """
    deadline = time.monotonic() + ENDING_SECONDS_MAX
    is_cancelled = connection.end(ENDING_SECONDS_MAX / 2)
    try:
        outcome = _outcome(pool, scope, key, since, deadline)
    except RayftError, ConnectionLost, Refused:
        return UNKNOWN
    if has_key and outcome != "unknown":
        return COMMITTED if outcome == "committed" else NOT_DONE
    return STOPPED if is_cancelled else UNKNOWN


def _outcome(pool: ConnectionPool, scope: Scope, key: str, since: int, deadline: float) -> str:
    """Ask for a key's outcome once, without the retries and long timeouts of other queries."""
    connection = pool.take(max(0.0, deadline - time.monotonic()), deadline)
    try:
        connection.limit_waiting(deadline - time.monotonic())
        values = packed({"key": key, "since": bookmark_of(since)}, connection.dialect)
        connection.run("SHOW TRANSACTION OUTCOME $key SINCE $since", values, scope, -1)
        fields = connection.succeeded()["fields"]
        row = dict(zip(fields, unpack(connection.next_message(), 2, RESULTS)[0], strict=True))
    finally:
        connection.close()
    pool.seen.add_bookmark(row["bookmark"])
    return str(row["outcome"])
