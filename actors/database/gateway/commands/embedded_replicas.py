"""The procedures through which embedded replicas follow a database, and are listed."""

import asyncio
from typing import Any, Final

from rayft.actors.database.gateway.cluster.caller import Caller, value_of
from rayft.actors.database.gateway.commands.change_waits import wait_ms_of
from rayft.actors.database.gateway.commands.context import CommandContext
from rayft.actors.database.rpc.requests import AwaitChanges, ShowReplicas
from rayft.bolt import status as codes
from rayft.graph.errors import GraphError

REPLICA_COLUMNS: Final = (
    "id",
    "database",
    "user",
    "process",
    "state",
    "lag_seconds",
    "lag_entries",
)
# The size limit of an encoded ``CommitsWanted``, which has about 300 bytes.
_WANTED_BYTES_MAX: Final = 4_096


async def commits_for_replica(
    context: CommandContext, wanted: bytes, seconds: float
) -> list[list[Any]]:
    """Wait for the commits that a replica lacks, and return one row with a ``CommitsFound``."""
    if not (0 < len(wanted) <= _WANTED_BYTES_MAX and seconds >= 0):
        raise GraphError(
            "This is not the request of an embedded replica. Nothing was done.",
            code=codes.STATEMENT_ARGUMENT_ERROR,
        )
    request = AwaitChanges(
        replica=bytes(wanted), wait_ms=wait_ms_of(seconds), timeout_ms=context.step.timeout_ms
    )
    caller = context.caller
    if (login := caller.client.login).token_user is not None:
        request.token_ms_left = int(1000 * (login.expires - caller.view.clock()))
    return [[value_of(await caller.await_changes(request))]]


async def list_replicas(context: CommandContext) -> list[list[Any]]:
    """List the replicas that the user may see. A group without a leader is left out."""
    callers = map(context.caller.in_group, context.caller.groups())
    found = await asyncio.gather(*map(_replicas_of_group, callers))
    return sorted([one[column] for column in REPLICA_COLUMNS] for ones in found for one in ones)


async def _replicas_of_group(caller: Caller) -> list[dict[str, Any]]:
    leader = caller.view.serving_leader
    return (leader and await caller.try_ask(leader, ShowReplicas())) or []
