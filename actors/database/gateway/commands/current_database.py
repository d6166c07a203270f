"""Executes Memgraph's commands that choose and show the current database of a connection.

USE DATABASE is one of them. The choice is stored in the gateway, with the client's connection.
"""

from typing import Any, Final

from rayft.actors.database.gateway.commands.context import CommandContext
from rayft.actors.database.gateway.commands.tables import Table
from rayft.actors.database.gateway.session.databases import real_name, requested_name
from rayft.actors.database.gateway.session.failures import RequestFailed
from rayft.bolt import status as codes
from rayft.graph.cypher.syntax import commands as c

# The user agents of clients that may use a different pooled connection for each query of a session:
# the Python handle and the Java driver.
_ROTATING_AGENTS: Final = ("rayft", "neo4j-java/")


async def resolved(context: CommandContext, name: str) -> str:
    """Resolve an alias, or "" for the home database, to the database's real name.

    Raises ``RequestFailed``.
    """
    router = context.caller.router
    return await router.run(real_name(router.delivery, context.caller.client, name))


async def _use(context: CommandContext, action: c.UseDatabase) -> Table:
    """Execute USE DATABASE: set the database for the connection's later transactions.

    A change is refused if the client's next statement might not run in that database.
    """
    name = requested_name(context.string(action.name))
    wanted = await resolved(context, name)
    obstacle = _obstacle(context)
    if not obstacle:
        context.caller.client.database = name
    elif wanted != await resolved(context, context.step.database):
        raise RequestFailed(
            codes.STATEMENT_ARGUMENT_ERROR,
            f"USE DATABASE cannot change the database here, because {obstacle}. Open a session "
            f"for '{wanted}', or begin each query with USE `{wanted}`. Nothing was changed.",
        )
    return [], []


def _obstacle(context: CommandContext) -> str:
    """The reason why USE DATABASE might not affect the client's next statement, or ""."""
    client = context.caller.client
    if context.step.explicit:
        return "a transaction is open"
    if context.step.database_named:
        return "the session names its database"
    if client.routed or client.agent.lower().startswith(_ROTATING_AGENTS):
        return "this client may send its next query over another connection"
    return ""


async def _show(context: CommandContext, action: c.ShowCurrentDatabase) -> Table:
    return ["Current"], [[await resolved(context, context.step.database)]]


def with_current(table: Table, current: str) -> Table:
    """Make the rows of a bare SHOW DATABASE serve the clients of both Neo4j and Memgraph.

    Neo4j's clients expect all databases. Memgraph's clients read the first value, or the column
    ``Current``.
    """
    fields, rows = table
    ordered = sorted(rows, key=lambda row: row[0] != current)
    return [*fields, "Current"], [[*row, current or None] for row in ordered]


FUNCTIONS: Final[dict[type, Any]] = {c.UseDatabase: _use, c.ShowCurrentDatabase: _show}
