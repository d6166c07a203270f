"""Executes SHOW TRANSACTIONS, TERMINATE TRANSACTIONS and SHOW TRANSACTION OUTCOME cluster-wide.

The servers track the running transactions (``execution/running_transactions.py``), and the gateways
track their clients. All are queried concurrently, and any that does not answer within a second is
left out.
"""

import asyncio
from collections.abc import Sequence
from itertools import chain
from typing import Any, Final

from rayft.actors.base import limits
from rayft.actors.base.bookmarks import bookmark_of, number_of
from rayft.actors.base.errors import NotDone
from rayft.actors.database.databases.directory import DEFAULT_DATABASE
from rayft.actors.database.gateway.cluster.termination import IN_DOUBT, NOWHERE, stop_retries
from rayft.actors.database.gateway.commands.clients import ConnectedClient, all_clients, call_actor
from rayft.actors.database.gateway.commands.context import CommandContext
from rayft.actors.database.gateway.commands.database_tables import default_language
from rayft.actors.database.gateway.commands.servers import ask_all_groups
from rayft.actors.database.gateway.commands.tables import Table, select
from rayft.actors.database.gateway.commands.user_tables import own_name_unless_administrator
from rayft.actors.database.gateway.session.options import bookmark_index, checked_key
from rayft.actors.database.rpc import requests
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.statements.transaction_rows import (
    ENDED,
    NOT_FOUND,
    READER_SILENT,
    ROW,
    connection_name,
    is_of_gateway,
    transaction_name,
)
from rayft.bolt import status as codes
from rayft.graph.cypher.syntax import Mode, Variable
from rayft.graph.cypher.syntax import commands as c
from rayft.graph.cypher.syntax.server_tables import MORE_COLUMNS, SHOWN_COLUMNS
from rayft.graph.errors import GraphError
from rayft.graph.values.lazy_driver import driver

_SHOWN: Final = SHOWN_COLUMNS["transactions"]
_COLUMNS: Final = [*_SHOWN, *MORE_COLUMNS["transactions"]]
_TERMINATE_COLUMNS: Final = ["transactionId", "username", "message"]
_OUTCOME_COLUMNS: Final = ["transaction_id", "outcome", "bookmark"]
_OUTCOMES: Final = {
    Status.DONE: "committed",
    # This outcome is final: if the transaction arrives later, it is refused.
    Status.ABSENT: "not committed",
    Status.FORGOTTEN: "unknown",
}
# The answers to TERMINATE that say nothing about the transaction.
_UNSEEN: Final = (NOT_FOUND, READER_SILENT)
_IN_DOUBT: Final = (
    "The transaction's server was lost, and it is not known yet whether the transaction was "
    "committed. It will not be retried."
)
_GATEWAY_SILENT: Final = (
    "The server has stopped the transaction. However, the transaction's gateway did not answer, "
    "and may have sent it to another server."
)
# The limit on rows when SHOW TRANSACTIONS is joined with the preceding clause's rows.
_JOINED_ROWS_MAX: Final = 100_000


async def _outcome(context: CommandContext, action: c.ShowOutcome) -> Table:
    """Execute SHOW TRANSACTION OUTCOME for an idempotency key (``rayft.transaction_id``)."""
    # EXPLAIN must not ask the leader, because asking prevents a transaction from committing later.
    if context.step.command.mode is Mode.EXPLAIN:
        return _OUTCOME_COLUMNS, []
    name = context.value(action.transaction_id)
    bookmark = None if action.since is None else context.value(action.since)
    since = 0 if bookmark is None else number_of(bookmark)
    if since is None:
        since = bookmark_index(bookmark)  # raises the error for what is no bookmark
    request = requests.Settle(idempotency_key=checked_key(name), since=since)
    reply = await context.caller.settle(request)
    committed_at = bookmark_of(reply.index, request.group) if reply.status is Status.DONE else None
    return _OUTCOME_COLUMNS, [[name, _OUTCOMES[reply.status], committed_at]]


async def _steps(
    context: CommandContext, action: c.ShowTransactions | c.TerminateTransactions
) -> Table:
    explains = context.step.command.mode is Mode.EXPLAIN
    if isinstance(action, c.TerminateTransactions) and not explains:
        # A dry run finds errors before any transaction is terminated.
        await _join(context, action.steps, dry_run=True)
    return await _join(context, action.steps, dry_run=explains)


async def _join(
    context: CommandContext, steps: Sequence[c.TransactionStep], *, dry_run: bool
) -> Table:
    """Run a chain of SHOW and TERMINATE clauses, each on the rows of those before it."""
    names: list[str] = []
    rows: list[list[Any]] = [[]]
    for step in steps:
        # The ids that this clause names for each input row.
        ids_by_row = [_ids(context, step, dict(zip(names, row, strict=True))) for row in rows]
        ids = list(dict.fromkeys(chain(*ids_by_row)))
        columns = _TERMINATE_COLUMNS if step.terminates else _COLUMNS
        step_rows = []
        if step.terminates and not dry_run:
            step_rows = await _terminate(context, ids)
        elif not dry_run:
            _, step_rows = await transaction_rows(
                context, ids, await default_language(context.caller)
            )
        if not step.ids and len(rows) * len(step_rows) > _JOINED_ROWS_MAX:
            raise GraphError(
                f"SHOW TRANSACTIONS would combine each of {len(rows)} rows with {len(step_rows)} "
                "transactions, and the resulting rows are too many. Filter the rows with WHERE "
                "before the next command.",
                code=codes.STATEMENT_ARGUMENT_ERROR,
            )
        # Join each input row with the transactions that it named, or with all if it named none.
        id_column = columns.index("transactionId")
        joined = [
            row + values
            for row, row_ids in zip(rows, ids_by_row, strict=True)
            for values in step_rows
            if not step.ids or values[id_column] in row_ids
        ]
        shown = tuple(columns[: len(_SHOWN)])
        table = columns, joined
        names, rows = await select(context, step.selection, table, shown, tuple(names))
    return names, rows


def _ids(context: CommandContext, step: c.TransactionStep, row: dict[str, Any]) -> list[str | None]:
    """Evaluate the transaction ids of a SHOW or TERMINATE clause for one input row."""
    ids: list[Any] = []
    for expression in step.ids:
        if isinstance(expression, Variable):
            value = row.get(expression.name, expression.name)
        else:
            value = None if expression is None else context.value(expression)
        ids += value if isinstance(value, list) else [value]
    if not all(name is None or isinstance(name, str) for name in ids):
        raise GraphError(
            "The id of a transaction must be a string. No transaction was terminated.",
            code=codes.STATEMENT_TYPE_ERROR,
        )
    if step.terminates and not ids:
        raise GraphError(
            "Expected the ids of transactions, as SHOW TRANSACTIONS gives them: TERMINATE "
            "TRANSACTIONS 'neo4j-transaction-1f2e3d-4', ...; or a parameter.",
            code=codes.STATEMENT_SYNTAX_ERROR,
        )
    return ids


async def transaction_rows(
    context: CommandContext, ids: Sequence[str | None], default_version: int | None
) -> Table:
    """The transactions of the whole cluster, or those that ``ids`` name, the oldest first.

    The command itself is among them, as in Neo4j and Memgraph.
    """
    caller = context.caller
    answers, clients = await asyncio.gather(
        ask_all_groups(caller, requests.ShowTransactions), all_clients(caller)
    )
    transactions = [(caller.view.home, _own_row(context))]
    for (_, server), rows in answers.items():
        transactions += [(server, dict(zip(ROW, values, strict=False))) for values in rows or ()]
    transactions.sort(key=lambda pair: pair[1]["started"])
    version = int(context.step.command.version or default_version or 5)
    return _COLUMNS, [
        _shown(row, server, clients.get((row["gateway"], row["connection"])), version)
        for server, row in transactions
        if not ids or row["transaction"] in ids
    ]


def _own_row(context: CommandContext) -> dict[str, Any]:
    caller = context.caller
    query_id = context.query_id
    return {
        "gateway": caller.view.key,
        "connection": caller.client.number,
        "transaction": transaction_name(caller.view.key, query_id),
        "query_id": query_id,
        "query": context.step.command.text,
        "started": driver.DateTime.utc_now().iso_format() + "Z",
        "milliseconds": 0,
        "status": "Running",
        "name": "",
        "username": caller.client.impersonated or caller.client.login.name,
        "database": context.step.shown_database,
    }


def _shown(
    row: dict[str, Any], server: int, client: ConnectedClient | None, version: int
) -> list[Any]:
    """Convert a server's record of a transaction to the values of ``_COLUMNS``."""
    key = {"rayft.transaction_id": row["name"]} if row["name"] else {}
    started = row["started"]  # a string in Cypher 5
    return [
        row.get("database", DEFAULT_DATABASE),
        row["transaction"],
        f"query-{row['query_id']}" if row["query_id"] else "",
        "" if client is None else connection_name(row["gateway"], row["connection"]),
        "" if client is None else client.address,
        row.get("username", ""),
        row["query"],
        started
        if version == 5
        else driver.DateTime.from_iso_format(started.replace("Z", "+00:00")),
        row["status"],
        driver.Duration(milliseconds=row["milliseconds"]),
        key if client is None else client.metadata | key,
        server,
        *map({"statusDetails": row.get("details")}.get, MORE_COLUMNS["transactions"]),
    ]


async def _terminate(context: CommandContext, ids: Sequence[str | None]) -> list[list[Any]]:
    """Terminate transactions on whichever server they run, and return a row for each.

    First the gateways stop retrying the transactions, and say which server runs each. Then the
    servers end them. If that has ended another user's transaction, both steps are repeated for it,
    because its gateway was not told at first.
    """
    names = [name for name in ids if name is not None]
    user = await _restricted_to(context)
    running_at = await _stop_retries(context, names, user)
    answers = await ask_all_groups(context.caller, requests.Terminate, names=names)
    # Only a server knows whether a privilege allows ending another user's transaction.
    ended = {name for answer in answers.values() for name in answer or () if answer[name] == ENDED}
    if user is not None and (of_other_users := sorted(ended - running_at.keys())):
        found_later = await _stop_retries(context, of_other_users, None)
        second_answers = (
            await ask_all_groups(context.caller, requests.Terminate, names=of_other_users)
            if found_later
            else {}
        )
        running_at |= found_later
        # The transaction may have been sent to another server meanwhile.
        for server, answer in second_answers.items():
            informative = {
                name: outcome for name, outcome in (answer or {}).items() if outcome not in _UNSEEN
            }
            answers[server] = (
                (answers.get(server) or {}) | informative if informative else answers.get(server)
            )
    rows = []
    for name in ids:
        message = NOT_FOUND if name is None else _outcome_of(name, running_at, answers)
        rows.append([name, None if message.startswith(NOT_FOUND) else "", message])
    return rows


async def _restricted_to(context: CommandContext) -> str | None:
    """The user whose transactions the client may terminate without a further check.

    Returns None if the client may terminate the transactions of all users.
    """
    client = context.caller.client
    try:
        async with asyncio.timeout(limits.INFORMATION_SECONDS_MAX):
            return await own_name_unless_administrator(context)
    except NotDone, TimeoutError:  # the user's rights are unknown, so assume the fewest
        return client.impersonated or client.login.name


async def _stop_retries(
    context: CommandContext, names: list[str], user: str | None
) -> dict[str, int | None]:
    """Have gateways stop retrying a user's transactions, and return the server that runs each.

    The value is None if the transaction's gateway does not answer. A transaction without a pending
    request is left out.
    """
    view = context.caller.view
    running_at: dict[str, int | None] = {**stop_retries(context.caller.router, names, user)}

    async def tell(gateway: Introduction) -> None:
        its_names = [name for name in names if is_of_gateway(name, gateway.key)]
        if its_names and gateway.key != view.key:
            answer = await call_actor(gateway, "stop_retries", its_names, user)
            running_at.update(dict.fromkeys(its_names) if answer is None else answer)

    await asyncio.gather(*map(tell, list(view.gateway_processes.values())))
    return running_at


def _outcome_of(
    name: str, places: dict[str, int | None], answers: dict[tuple[int, int], Any]
) -> str:
    """The outcome of TERMINATE, from the answers of the transaction's gateway and of servers.

    ``places`` is the result of ``_stop_retries``. ``answers`` has each server's outcomes by
    transaction name, keyed by group and server id; None stands for a server that did not answer.
    """
    running_at = places.get(name)
    if running_at == NOWHERE:
        return ENDED
    if running_at == IN_DOUBT:
        return _IN_DOUBT
    if running_at is not None:  # ignore other servers, which may still have earlier attempts
        answers = {key: answers[key] for key in answers if key[1] == running_at} or {
            (0, running_at): None
        }
    outcomes = {(answer or {}).get(name, NOT_FOUND) for answer in answers.values()} - {NOT_FOUND}
    # Any other outcome is a server's reason why it could not end the transaction.
    if too_late := outcomes - {ENDED, READER_SILENT}:
        return str(min(too_late))
    if ENDED in outcomes:
        return _GATEWAY_SILENT if running_at is None and name in places else ENDED
    unheard = {server for (_, server), answer in answers.items() if answer is None}
    silent = ", ".join(map(str, sorted(unheard)))
    if silent and running_at is not None:
        return f"Server {silent} did not answer, and may be running it. It will not be retried."
    if silent:
        return f"{NOT_FOUND} Server {silent} did not answer, and may be running it."
    return READER_SILENT if outcomes else NOT_FOUND


FUNCTIONS: Final[dict[type, Any]] = {
    c.ShowOutcome: _outcome,
    c.ShowTransactions: _steps,
    c.TerminateTransactions: _steps,
}
