"""Commands about the database: SHOW DATABASES, ALTER DATABASE, and the steps of a restore.

There is one graph, called ``neo4j`` or ``memgraph``. Tools for Neo4j also expect a database
``system``, which has no graph.
"""

from __future__ import annotations

import secrets
from collections.abc import Collection
from functools import partial
from typing import Any, Final

from rayft.actors.gateway.cluster.caller import Caller, value_of
from rayft.actors.gateway.cluster.steps import ServerLost
from rayft.actors.gateway.cluster.view import ClusterView
from rayft.actors.gateway.commands.context import Context
from rayft.actors.gateway.commands.tables import Table
from rayft.actors.gateway.session.options import DATABASES, SYSTEM
from rayft.actors.rpc import requests
from rayft.bolt import status as codes
from rayft.bolt.packer import Packer
from rayft.graph.cypher.syntax import commands as c
from rayft.graph.cypher.syntax.server_tables import MORE_COLUMNS, SHOWN_COLUMNS
from rayft.graph.errors import GraphError
from rayft.graph.storage.cdc.change_log import MODES

__all__ = ["FUNCTIONS", "change_log", "database_rows", "default_language"]

_PACKER = Packer()


async def default_language(caller: Caller) -> int | None:
    """Fetch the default version of Cypher; None if no server answers in time."""
    view = caller.view
    try:
        version: int = await caller.ask(view.serving_leader or view.home, requests.ShowLanguage())
    except (ServerLost, TimeoutError):
        return None
    except GraphError as error:
        if error.code != codes.DATABASE_UNAVAILABLE:
            raise
        return 5  # an older server, which knows no other
    return version


def database_rows(view: ClusterView, names: Collection[str], version: int | None = None) -> Table:
    """The rows of SHOW DATABASES, for all databases or for those in ``names``.

    No server is asked, since clients want the answer most when there is no leader.
    """
    known = sorted({*view.servers, *view.gateways, *view.silent()})
    servers = [server for server in known if not view.is_witness(server)]
    readable = sum(map(view.may_read, servers))
    rows: list[list[Any]] = []
    for name, *aliases in (DATABASES, (SYSTEM,)):
        if names and {name, *aliases}.isdisjoint(names):
            continue
        standard = name != SYSTEM
        for server in servers:
            row = [name, "standard" if standard else "system", aliases, *_on_server(view, server)]
            row += [standard, standard, [], None, str(server), readable, len(servers) - readable]
            rows.append([*row, *[None] * 8, version and f"CYPHER {version}", {}])
    return [*SHOWN_COLUMNS["databases"], *MORE_COLUMNS["databases"]], rows


def _on_server(view: ClusterView, server: int) -> list[Any]:
    """One server's values for the columns ``access`` to ``statusMessage`` of SHOW DATABASES."""
    gateway, alive = view.gateways.get(server), server in view.servers
    return [
        "read-write",
        None if gateway is None else gateway.address,
        "primary" if view.may_read(server) else "secondary",
        server == view.serving_leader,
        "online",
        "online" if alive else "unknown",
        "" if alive else f"Server {server} is out of reach.",
    ]


async def _show(context: Context, action: c.ShowDatabases) -> Table:
    names = [str(context.value(name)).lower() for name in action.names]
    selection = context.step.command.selection
    with_language = selection is not None and (
        selection.all_columns or "defaultLanguage" in dict(selection.yields or ())
    )
    version = await default_language(context.caller) if with_language else None
    return database_rows(context.caller.view, names, version)


async def _alter(
    context: Context, action: c.SetChangeCapture | c.SetDefaultLanguage
) -> Table | None:
    caller, name = context.caller, str(context.value(action.database))
    if name.lower() == SYSTEM:
        raise GraphError(
            "The database 'system' has no settings of its own: alter 'neo4j'. Nothing was changed.",
            code=codes.UNSUPPORTED_COMMAND,
        )
    if name.lower() not in DATABASES:
        if action.if_exists:
            return [], []
        raise GraphError(
            f"There is no database '{name}' here. Nothing was changed.",
            code=codes.DATABASE_NOT_FOUND,
        )
    if isinstance(action, c.SetDefaultLanguage):
        await context.apply(partial(_set_language, caller, action.version))
        return None
    mode = str(context.value(action.mode)).upper()
    if mode not in MODES:
        raise GraphError(
            f"txLogEnrichment is one of {', '.join(MODES)}, not '{mode}'. Nothing was changed.",
            code=codes.STATEMENT_ARGUMENT_ERROR,
        )
    await context.apply(partial(change_log, caller, {"mode": mode}))
    return None


async def _set_language(caller: Caller, version: int) -> int:
    return (await caller.write(requests.SetLanguage(version=version))).index


async def change_log(caller: Caller, change: dict[str, Any]) -> int:
    """Send the leader a ``ChangeLog`` request (``state_machine/cdc.py``); return its log index."""
    packed = _PACKER.pack({**change, "branch": secrets.randbits(32)})
    return (await caller.write(requests.ChangeLog(change=packed))).index


async def _forward(
    context: Context, action: c.BackupLog | c.RestoreDatabase | c.RestorePart
) -> Table:
    """Forward a command of backup or restore to the leader, with its parameters unchanged."""
    kind = requests.BackupLog if isinstance(action, c.BackupLog) else requests.Restore
    sent = context.step.statement
    statement = requests.Statement(context.step.command.name, sent.parameters, sent.dialect)
    reply = await context.caller.write(kind(statement=statement))
    fields, rows = value_of(reply) if reply.body else (["result"], [["done"]])
    return fields, rows


FUNCTIONS: Final[dict[type, Any]] = {
    c.ShowDatabases: _show,
    c.SetChangeCapture: _alter,
    c.SetDefaultLanguage: _alter,
    c.BackupLog: _forward,
    c.RestoreDatabase: _forward,
    c.RestorePart: _forward,
}
