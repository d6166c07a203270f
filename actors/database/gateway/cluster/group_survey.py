"""Asks the Raft groups of a cluster for their status, for the gateway's commands about groups.

The timeouts are short, so that a failing group delays no statement.
"""

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from msgspec import json

from rayft.actors.base import limits
from rayft.actors.database.gateway.cluster.caller import Caller
from rayft.actors.database.gateway.cluster.publishing import timeout_for
from rayft.actors.database.gateway.cluster.steps import ServerLost
from rayft.actors.database.groups.status import GroupStatus
from rayft.actors.database.rpc.requests import ReadCatalog

_POLL_SECONDS: Final = 0.1
# The timeout of a request for database sizes, and the number of databases in one request.
_SIZES_SECONDS: Final = 10.0
_SIZES_BATCH: Final = 256


async def _ask(
    group: Caller, server: int, request: ReadCatalog, seconds: float
) -> GroupStatus | None:
    with suppress(ServerLost, TimeoutError):
        return json.decode(await group.ask(server, request, seconds), type=GroupStatus)
    return None


async def status_of(group: Caller) -> GroupStatus | None:
    """Ask a group's leader, or else its other servers, for the status; None if none answers."""
    view = group.view
    for server in sorted(view.responsive, key=lambda s: (s != view.leader, not view.may_read(s))):
        request = ReadCatalog(read_only=True, with_counts=True)
        if status := await _ask(group, server, request, limits.INFORMATION_SECONDS_MAX):
            return status
    return None


async def serving_groups(caller: Caller) -> dict[int, GroupStatus]:
    """The status of each group whose leader answers now, and can serve its databases."""

    async def ask(group: Caller) -> GroupStatus | None:
        request = ReadCatalog(read_only=True)
        seconds = limits.LISTING_SECONDS_MAX
        status = await _ask(group, group.view.serving_leader, request, seconds)
        # An additional group without a catalog has no copy of the shared state yet.
        return status if status and (status.catalog.version or not group.group) else None

    numbers = caller.groups()
    answers = await asyncio.gather(*(ask(caller.as_cluster(number)) for number in numbers))
    return {number: one for number, one in zip(numbers, answers, strict=True) if one is not None}


async def database_sizes(group: Caller, databases: Iterable[int]) -> dict[int, int]:
    """Fetch the estimated size in bytes of each of the given databases from the group's leader.

    Databases for which the leader does not answer are left out.
    """
    numbers = list(databases)
    sizes = dict[int, int]()
    for start in range(0, len(numbers), _SIZES_BATCH):
        request = ReadCatalog(read_only=True, sizes_of=numbers[start : start + _SIZES_BATCH])
        if status := await _ask(group, group.view.serving_leader, request, _SIZES_SECONDS):
            sizes |= status.sizes
    return sizes


async def await_leader(group: Caller, seconds: float = 0.0) -> bool:
    """Wait for a group to have a leader, and return whether the group can serve its databases.

    ``timeout_for`` derives the timeout from ``seconds``.
    """
    view = group.view
    deadline = view.clock() + timeout_for(group, seconds)
    while not view.serving_leader and view.clock() < deadline:
        await asyncio.sleep(_POLL_SECONDS)
    return view.is_serving
