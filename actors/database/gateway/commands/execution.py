"""Executes a command in the gateway: checks it, calls its handler, and builds the reply.

A *command* is an administrative statement, such as SHOW USERS or CREATE DATABASE, as opposed to a
query of a graph. ``statements/rules.py`` says where and by whom each may be run. The other modules
of this package have the handlers.
"""

from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import Any, Final

from msgspec import structs

from rayft.actors.base.bookmarks import bookmark_of
from rayft.actors.database.gateway.cluster.caller import Caller
from rayft.actors.database.gateway.cluster.steps import ServerLost
from rayft.actors.database.gateway.commands import (
    branches,
    current_database,
    database_tables,
    databases,
    dropping_groups,
    erasure,
    groups,
    memgraph_roles,
    moves,
    query_statistics,
    role_tables,
    servers,
    transactions,
    user_tables,
    users,
)
from rayft.actors.database.gateway.commands.context import CommandContext
from rayft.actors.database.gateway.commands.procedures import call_procedures
from rayft.actors.database.gateway.commands.property_rules import unknown_properties
from rayft.actors.database.gateway.commands.tables import Table, plan_summary, select
from rayft.actors.database.gateway.session.events import Execute
from rayft.actors.database.gateway.session.failures import RequestFailed
from rayft.actors.database.gateway.session.table_reply import table_reply
from rayft.actors.database.rpc import requests
from rayft.actors.database.rpc.dialects import DIALECTS
from rayft.actors.database.rpc.replies import Reply
from rayft.actors.database.statements.classification import (
    Invalid,
    ProcedureCalls,
    QueryWithTables,
    rules_of,
)
from rayft.actors.database.statements.rules import ExecutedBy, InTransaction, OpenTo, StatementRule
from rayft.bolt import status as codes
from rayft.bolt.hydration import packer_for
from rayft.bolt.notifications import OMITTED, ending, wanted
from rayft.graph.authorization.rights import Right
from rayft.graph.cypher.syntax import Mode
from rayft.graph.cypher.syntax import commands as c
from rayft.graph.cypher.syntax.server_tables import SHOWN_COLUMNS, parameter_of
from rayft.graph.errors import GraphError
from rayft.graph.notifications import Notification, ignored

# The summary of a command that has changed users or the settings of a database.
_SYSTEM_UPDATE: Final = {
    "type": "s",
    "stats": {"system-updates": 1, "contains-system-updates": True},
}


async def _no_effect(context: CommandContext, action: c.NoEffect) -> Table:
    return list(action.columns), [list(row) for row in action.rows]


# The handler for each type of command. It returns a table, or None if it has changed users or
# settings.
FUNCTIONS: Final[Mapping[type, Callable[[CommandContext, Any], Awaitable[Table | None]]]] = {
    **servers.FUNCTIONS,
    **groups.FUNCTIONS,
    **dropping_groups.FUNCTIONS,
    **moves.FUNCTIONS,
    **erasure.FUNCTIONS,
    **users.FUNCTIONS,
    **user_tables.FUNCTIONS,
    **role_tables.FUNCTIONS,
    **memgraph_roles.FUNCTIONS,
    **transactions.FUNCTIONS,
    **query_statistics.FUNCTIONS,
    **databases.FUNCTIONS,
    **branches.FUNCTIONS,
    **database_tables.FUNCTIONS,
    **current_database.FUNCTIONS,
    ProcedureCalls: call_procedures,
    c.NoEffect: _no_effect,
}


async def execute(caller: Caller, step: Execute) -> Reply | requests.Statement:
    """Execute a command, and return its reply or the statement that a server is to run instead.

    Raises ``RequestFailed``, and what ``Caller`` raises.
    """
    try:
        return await _execute(CommandContext(caller, step))
    except GraphError as error:
        raise RequestFailed(error.code, error.message, diagnostics=error.diagnostics) from None


async def _execute(context: CommandContext) -> Reply | requests.Statement:
    command = context.step.command
    statement = context.step.statement
    action = command.action
    dialect = DIALECTS[statement.dialect]
    if isinstance(action, Invalid):
        raise action.error
    # A server runs such a query. The gateway only adds the rows of its SHOW clauses.
    if isinstance(action, QueryWithTables):
        parameters = context.parameters | await _table_parameters(context, action)
        return structs.replace(statement, parameters=packer_for(dialect).pack(parameters))
    for rule in rules_of(command):
        _check_place(context.step, rule)
        await _check_need(context.caller, rule)
    table = await FUNCTIONS[type(action)](context, action)
    reply = partial(
        table_reply, dialect=dialect, qid=statement.qid, database=context.step.shown_database
    )
    summary = _summary(context)
    if remarks := await _notifications(context):
        summary |= ending(dialect, OMITTED, wanted(remarks, statement.notifications))
    if table is None:
        return reply(([], []), more=summary | _SYSTEM_UPDATE)
    # Apply YIELD, WHERE and RETURN. Without YIELD, SHOW DATABASES shows only some columns.
    shown = SHOWN_COLUMNS["databases"] if isinstance(action, c.ShowDatabases) else ()
    table = await select(context, command.selection, table, shown)
    if command.name == "SHOW DATABASE" and action == c.ShowDatabases() and not command.selection:
        table = current_database.with_current(table, context.step.shown_database)
    if command.mode is Mode.RUN:
        return reply(table, more=summary)
    # EXPLAIN and PROFILE add a plan. A table is (columns, rows), and EXPLAIN shows no rows.
    rows = table[1] if command.mode is Mode.PROFILE else []
    return reply((table[0], rows), more=summary | plan_summary(command, table))


async def _notifications(context: CommandContext) -> tuple[Notification, ...]:
    command = context.step.command
    if isinstance(command.action, c.NoEffect) and command.action.remark:
        return (ignored(command.name, command.action.remark),)
    if isinstance(command.action, c.ChangePrivileges):
        return await unknown_properties(context, command.action)
    return ()


def _summary(context: CommandContext) -> dict[str, Any]:
    """The summary fields ``type`` and ``bookmark`` for an executed command that writes."""
    summary = {}
    if any(rule.transaction is InTransaction.DEFERRED for rule in rules_of(context.step.command)):
        summary["type"] = "s"
    # In an explicit transaction, COMMIT returns the bookmark.
    if context.caller.written_index and not context.step.explicit:
        summary["bookmark"] = bookmark_of(context.caller.written_index)
    return summary


def _check_place(step: Execute, rule: StatementRule) -> None:
    """Refuse a command that may not run in this transaction, or in this access mode."""
    name = step.command.name or "This procedure"
    if step.explicit and (
        rule.transaction is InTransaction.REFUSED or rule.executor is ExecutedBy.SESSION
    ):
        raise RequestFailed(
            codes.FORBIDDEN_IN_TRANSACTION,
            f"{name} cannot run in an explicit transaction of a driver. Run it by itself, as an "
            "autocommit query (session.run). Nothing was done.",
        )
    if rule.executor is ExecutedBy.SESSION:
        raise RequestFailed(codes.STATEMENT_SYNTAX_ERROR, f"{name} must be sent over Bolt.")
    if step.read_only and not rule.read_mode:
        raise RequestFailed(
            "Neo.ClientError.Statement.AccessMode",
            f"{name} cannot run in read access mode. Use a session with write access. Nothing was "
            "done.",
        )
    # A deferred command is applied at COMMIT. ``held`` is an empty list until a query or another
    # such command has run in the transaction.
    if step.explicit and rule.transaction is InTransaction.DEFERRED and step.held != []:
        raise RequestFailed(
            codes.FORBIDDEN_IN_TRANSACTION,
            f"A statement such as {name} must be the only one in its transaction. Run it by "
            "itself. Nothing was done.",
        )


async def _check_need(caller: Caller, rule: StatementRule) -> None:
    """Check the rights for a command where no server will check them."""
    if rule.need is OpenTo.CLUSTER and (
        caller.client.impersonated or not caller.client.login.trusted
    ):
        raise RequestFailed(
            codes.FORBIDDEN,
            "Only programs that connect without a password can register functions: on the "
            "database's host, as the user who runs it (rayft.connect() without an address), or "
            "in its Ray cluster. Nothing was done.",
        )
    if rule.executor is ExecutedBy.GATEWAY and not isinstance(rule.need, OpenTo):
        assert rule.need is Right.READ, "a gateway has no request with which to check other rights"
        # The check is skipped if the server does not answer, because operators need the state of
        # the cluster most when a server is down.
        with suppress(ServerLost, TimeoutError):
            any_group = caller.in_any_group()
            await any_group.ask(any_group.own_or_member(), requests.RaftInfo())


async def _table_parameters(context: CommandContext, action: QueryWithTables) -> dict[str, Any]:
    """Fetch the rows for a query's SHOW clauses, which the engine receives as parameters."""
    default = await database_tables.default_language(context.caller)
    parameters = {}
    for what in sorted(action.tables):
        if what == "databases":
            listing = await database_tables.shown_databases(context.caller)
            fields, rows = database_tables.database_rows(context.caller, listing)
        else:
            fields, rows = await transactions.transaction_rows(context, (), default)
        parameters[parameter_of(what)] = [
            {name: value for name, value in zip(fields, row, strict=True) if value is not None}
            for row in rows
        ]
    return parameters
