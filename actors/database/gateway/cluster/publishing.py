"""Copies the state that all Raft groups share from the first group to the others.

That state is the users, the list of databases and the registered functions (``groups/copies.py``).
Gateways carry the copies, and also give each host the catalog of groups. Each step may be repeated,
and any number of gateways may perform the same step at once (``groups/DESIGN.md``).
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from msgspec import json

from rayft.actors.base.errors import RayftError
from rayft.actors.base.logs import log
from rayft.actors.database.databases.catalog import FIRST_GROUP, Catalog, GroupRecord
from rayft.actors.database.gateway.cluster.rounds import seconds_to_round
from rayft.actors.database.gateway.cluster.steps import ServerLost
from rayft.actors.database.groups.changes import GiveUpGroup, GroupChange
from rayft.actors.database.groups.copies import diverged
from rayft.actors.database.groups.status import GroupStatus
from rayft.actors.database.moves.queue import MoveChange
from rayft.actors.database.rpc import requests
from rayft.bolt import status as codes
from rayft.graph.errors import ErrorText, GraphError

if TYPE_CHECKING:
    from rayft.actors.database.gateway.cluster.caller import Caller


FAILURES: Final = (RayftError, GraphError, ServerLost, TimeoutError)
# How long to wait for a group that must apply a change. It is enough for several elections. The
# time for which the group has already been without a leader is subtracted.
AWAITED_SECONDS = 15.0
# How long to wait for a group that has a leader, but need not apply the change at once. This is
# also the minimum wait for a group that must apply it.
OTHER_SECONDS: Final = 2.0
ROUND_SECONDS: Final = 1.0
_RETRY_SECONDS: Final = 0.1
_STATUS_TIMEOUT_MS: Final = 30_000


async def read_status(caller: Caller) -> GroupStatus:
    """Ask the leader of the caller's group for its catalog and its members."""
    request = requests.ReadCatalog(timeout_ms=_STATUS_TIMEOUT_MS)
    status = json.decode(await caller.read(request), type=GroupStatus)
    caller.view.is_blank = caller.group != FIRST_GROUP and not status.catalog.version
    return status


async def read_catalog(caller: Caller) -> Catalog:
    """The first group's catalog, with every change that was committed before the call."""
    catalog = (await read_status(caller.as_cluster(FIRST_GROUP))).catalog
    caller.router.on_catalog(catalog)
    return catalog


async def change_groups(caller: Caller, change: GroupChange | GiveUpGroup | MoveChange) -> bool:
    """Have the first group change the catalog, and return whether the change had an effect."""
    request = requests.ChangeGroups(change=json.encode(change))
    return not (await caller.in_group(FIRST_GROUP).write(request)).body


def timeout_for(group: Caller, seconds: float = 0.0) -> float:
    """The timeout for a group's answer: ``seconds`` minus the time that it has been leaderless."""
    seconds = seconds or AWAITED_SECONDS
    return max(seconds - group.view.leaderless_seconds, min(seconds, OTHER_SECONDS))


async def publish(caller: Caller, awaited: Collection[int] = (), seconds: float = 0.0) -> None:
    """Copy the first group's current shared state to all other groups that answer.

    Raises ``GraphError`` unless the ``awaited`` groups have committed that state in time.
    """
    awaited = set(awaited) - {FIRST_GROUP}
    seconds = seconds or AWAITED_SECONDS

    async def bring(group: int, catalog: Catalog) -> None:
        """Update one group's copy, and retry after transient errors until it is cancelled."""
        while True:
            with suppress(RayftError):
                await _update_copy(caller, group, catalog)
                return
            await asyncio.sleep(_RETRY_SECONDS)

    try:
        catalog = await asyncio.wait_for(read_catalog(caller), seconds)
    except FAILURES:
        problems = dict.fromkeys(awaited, "The first group has lost its leader.")
    else:
        timeouts = {n: timeout_for(caller.in_group(n), seconds) for n in awaited}
        tries = {
            n: _problem_of(bring(n, catalog), timeouts.get(n, OTHER_SECONDS))
            for n in (group.number for group in catalog.additional_groups)
            if n in awaited or caller.in_group(n).view.serving_leader
        }
        problems = dict(zip(tries, await asyncio.gather(*tries.values()), strict=True))
    if late := sorted(group for group in awaited if problems.get(group)):
        raise GraphError(
            "The change is recorded, but may not be in effect in group "
            f"{' and '.join(map(str, late))} yet. {problems[late[0]]} A group applies the change "
            "automatically when it is reachable again; SHOW GROUPS then lists it as 'online'.",
            code=codes.COMMIT_OUTCOME_UNKNOWN,
        )


async def _problem_of(work: Awaitable[object], seconds: float) -> str:
    """Await ``work`` for up to ``seconds``; return the reason for its failure, or "" on success."""
    try:
        await asyncio.wait_for(work, seconds)
    except GraphError as error:
        return f"{ErrorText.from_error(error).reason}."
    except FAILURES:
        return "No leader has answered there."
    return ""


async def _update_copy(caller: Caller, group: int, wanted: Catalog) -> GroupStatus:
    """Copy the shared state to ``group`` until it has at least the catalog version ``wanted``."""
    first = caller.as_cluster(FIRST_GROUP)
    target = caller.as_cluster(group)
    while (present := (status := await read_status(target)).catalog).version < wanted.version:
        # A recovery changes the cluster id and reuses version numbers, so versions are comparable
        # only if the ids are equal.
        since = present.version if present.cluster_id == wanted.cluster_id else 0
        request = requests.ReadCopy(target=group, since=since)
        copy = await first.read(request)
        if not (await target.write(requests.TakeCopy(copy=copy))).body:
            target.view.is_blank = False
            return status
        await asyncio.sleep(_RETRY_SECONDS / 10)  # another gateway was faster
    # The group may just be newer than ``wanted``. Only if it is ahead of the first group's present
    # catalog has the first group lost something.
    if present.version > wanted.version:
        wanted = await read_catalog(caller)
    if present.version > wanted.version or present.cluster_id != wanted.cluster_id:
        raise diverged(group)
    return status


async def tell_host(caller: Caller, host: int, catalog: Catalog) -> bool:
    """Have a host store the catalog, and return whether it has answered."""
    request = requests.KeepCatalog(catalog=catalog.encode())
    return not await _problem_of(caller.as_cluster(FIRST_GROUP).ask(host, request), OTHER_SECONDS)


async def keep_publishing(caller: Caller, has_groups: Callable[[], bool] = lambda: True) -> None:
    """Keep sending the shared state to lagging groups, and the catalog to lagging hosts.

    This loop is active only while the gateway's server leads the first group.
    """
    view = caller.view
    # For each host: its server's incarnation, and the catalog layout that the server has stored.
    stored_by_host: dict[int, object] = {}
    problems: dict[int, str] = {}

    async def keep_host(host: int, incarnation: int, catalog: Catalog) -> None:
        news = incarnation, catalog.layout
        if stored_by_host.get(host) != news and await tell_host(caller, host, catalog):
            stored_by_host[host] = news

    async def correct(group: GroupRecord, catalog: Catalog) -> None:
        """Update a group's copy, and make the catalog list the group's actual members."""
        status = await _update_copy(caller, group.number, catalog)
        if (correction := status.members.correction(group)) is not None:
            await change_groups(caller, correction)

    async def keep_group(group: GroupRecord, catalog: Catalog) -> None:
        if caller.in_group(group.number).view.serving_leader:
            problem = await _problem_of(correct(group, catalog), AWAITED_SECONDS)
            if problem and problem != problems.get(group.number):
                log.warning("a group lacks changes", group=group.number, reason=problem)
            problems[group.number] = problem

    while True:
        await asyncio.sleep(seconds_to_round(ROUND_SECONDS))
        with suppress(*FAILURES):
            if view.serving_leader != view.home or not has_groups():
                continue
            if (catalog := await read_catalog(caller)).version:
                hosts = [
                    keep_host(i.server_id, i.incarnation, catalog) for i in view.introductions()
                ]
                await asyncio.gather(*hosts, *(keep_group(g, catalog) for g in catalog.groups))
