"""Implements ``dbms.listConnections`` and ``dbms.killConnections`` across all gateways.

Administrators see and end all connections, and other users their own. A gateway that is silent for
a second is left out.
"""

import asyncio
from datetime import UTC, datetime
from typing import Any, Final

from rayft.actors.database.gateway.cluster.client import Client, close_clients, connections_of
from rayft.actors.database.gateway.commands.clients import call_actor
from rayft.actors.database.gateway.commands.context import CommandContext
from rayft.actors.database.gateway.commands.user_tables import own_name_unless_administrator
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.statements.transaction_rows import connection_name
from rayft.bolt import status as codes
from rayft.graph.errors import GraphError

Rows = list[list[Any]]
# A connection's entry from ``connections_of``, and its gateway (None for this one).
_Connection = tuple[dict[str, Any], Introduction | None]

_NOT_FOUND: Final = "No connection found with this id"


async def _visible(context: CommandContext) -> dict[str, _Connection]:
    """The client connections that the command's user may see, keyed by connection id."""
    caller = context.caller
    only_of = await own_name_unless_administrator(context)
    others = [
        each for each in caller.view.gateway_processes.values() if each.key != caller.view.key
    ]
    answers = await asyncio.gather(*(call_actor(gateway, "connections") for gateway in others))
    gateways = [(None, connections_of(caller.router.clients)), *zip(others, answers, strict=True)]
    return {
        connection_name(gateway.key if gateway else caller.view.key, row["number"]): (row, gateway)
        for gateway, rows in gateways
        for row in rows or ()
        if only_of is None or _is_own(row, only_of, caller.client)
    }


def _is_own(row: dict[str, Any], name: str, client: Client) -> bool:
    """Whether a connection belongs to the client's user, and not to a former user of that name."""
    login = client.login.number
    is_same = bool(client.impersonated) or row["login"] == login
    return bool(is_same and row["user"] == name)


async def list_connections(context: CommandContext) -> Rows:
    """The rows of ``dbms.listConnections``, the oldest connection first."""
    # Each item is (connection id, (row, gateway)).
    by_age = sorted((await _visible(context)).items(), key=lambda item: item[1][0]["connected"])
    return [
        [
            name,
            _time_text(row["connected"]),
            row["connector"],
            row["user"],
            row["agent"],
            row["gateway_address"],
            row["address"],
        ]
        for name, (row, _) in by_age
    ]


def _time_text(seconds: float) -> str:
    text = datetime.fromtimestamp(seconds, UTC).isoformat(timespec="milliseconds")
    return text.replace("+00:00", "Z")


async def kill_connection(context: CommandContext, name: str) -> Rows:
    return await kill_connections(context, [name])


async def kill_connections(context: CommandContext, names: list[Any]) -> Rows:
    """Close connections, the caller's own included. Their transactions are rolled back."""
    if not all(isinstance(name, str) for name in names):
        raise GraphError(
            "The id of a connection must be a string, as dbms.listConnections() gives it. No "
            "connection was closed.",
            code=codes.STATEMENT_TYPE_ERROR,
        )
    visible = await _visible(context)
    chosen = {name: visible[name] for name in names if name in visible}
    remote_gateways = {
        gateway.key: gateway for _, gateway in chosen.values() if gateway is not None
    }

    def numbers_at(gateway: Introduction | None) -> list[int]:
        return [row["number"] for row, its_gateway in chosen.values() if its_gateway is gateway]

    calls = (
        call_actor(each, "close_connections", numbers_at(each)) for each in remote_gateways.values()
    )
    answered = dict(zip(remote_gateways, await asyncio.gather(*calls), strict=True))
    # Local connections are closed last, because the caller's own may be among them.
    close_clients(context.caller.router.clients, numbers_at(None))
    rows = []
    for name in names:
        if name not in chosen:
            rows.append([name, "n/a", _NOT_FOUND])
            continue
        row, gateway = chosen[name]
        closed = gateway is None or answered[gateway.key]
        message = (
            "Connection found"
            if closed
            else "Its gateway did not answer; the connection may still be open"
        )
        rows.append([name, row["user"], message])
    return rows
