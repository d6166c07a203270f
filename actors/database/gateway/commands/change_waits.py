"""Implements the procedure ``rayft.changes.wait``, which waits for a database's next commit.

The gateway forwards the call to the leader (``state_machine/change_waiters.py``).
"""

from math import ceil
from typing import Any, Final

from rayft.actors.base import limits
from rayft.actors.base.bookmarks import bookmark_of
from rayft.actors.database.gateway.cluster.caller import value_of
from rayft.actors.database.gateway.commands.context import CommandContext
from rayft.actors.database.rpc.requests import AwaitChanges
from rayft.bolt import status as codes
from rayft.graph.errors import GraphError

WAIT_COLUMNS: Final = ("newest", "bookmark", "waited")


def wait_ms_of(seconds: float) -> int:
    """The time for which the leader holds a request whose client would wait for ``seconds``."""
    return ceil(1000 * min(seconds, limits.CHANGE_WAIT_SECONDS_MAX))


async def wait_for_changes(context: CommandContext, since: str, seconds: float) -> list[list[Any]]:
    """Wait for a commit after the change identifier ``since``, and return one row."""
    if not seconds >= 0:  # also true for NaN
        raise GraphError(
            "The seconds of rayft.changes.wait must be 0 or more. Nothing was done.",
            code=codes.STATEMENT_ARGUMENT_ERROR,
        )
    request = AwaitChanges(
        since=since,
        wait_ms=wait_ms_of(seconds),
        timeout_ms=context.step.timeout_ms,
    )
    reply = await context.caller.await_changes(request)
    found = value_of(reply) | {"bookmark": bookmark_of(reply.index, request.group)}
    return [[found[column] for column in WAIT_COLUMNS]]
