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
        wanted = [_ids(context, step, dict(zip(names, row, strict=True))) for row in rows]
        ids = list(dict.fromkeys(chain(*wanted)))
        columns = _TERMINATE_COLUMNS if step.terminates else _COLUMNS
        found = []
        if step.terminates and not dry_run:
            found = await _terminate(context, ids)
        elif not dry_run:
            _, found = await transaction_rows(context, ids, await default_language(context.caller))
        if not step.ids and len(rows) * len(found) > _JOINED_ROWS_MAX:
            raise GraphError(
                f"SHOW TRANSACTIONS would combine each of {len(rows)} rows with {len(found)} "
                "transactions, and the resulting rows are too many. Filter the rows with WHERE "
                "before the next command.",
                code=codes.STATEMENT_ARGUMENT_ERROR,
            )
        place = columns.index("transactionId")
        joined = [
            row + values
            for row, own in zip(rows, wanted, strict=True)
            for values in found
            if not step.ids or values[place] in own
        ]
        shown = tuple(columns[: len(_SHOWN)])
        table = columns, joined
        names, rows = await select(context, step.selection, table, shown, tuple(names))
    return names, rows


def _ids(context: CommandContext, step: c.TransactionStep, row: dict[str, Any]) -> list[str | None]:
    """Evaluate the transaction ids of a SHOW or TERMINATE clause for one input row."""
    ids: list[Any] = []
    for given in step.ids:
        if isinstance(given, Variable):
            value = row.get(given.name, given.name)
        else:
            value = None if given is None else context.value(given)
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
    found = [(caller.view.home, _own_row(context))]
    for (_, server), rows in answers.items():
        found += [(server, dict(zip(ROW, values, strict=False))) for values in rows or ()]
    found.sort(key=lambda pair: pair[1]["started"])
    version = int(context.step.command.version or default_version or 5)
    return _COLUMNS, [
        _shown(row, server, clients.get((row["gateway"], row["connection"])), version)
        for server, row in found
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
    """Terminate transactions on whichever server they run, and return a row for each."""
    names = [name for name in ids if name is not None]
    user = await _restricted_to(context)
    places = await _stop_retries(context, names, user)
    answers = await ask_all_groups(context.caller, requests.Terminate, names=names)
    # Only a server knows whether a privilege allows ending another user's transaction.
    ended = {name for answer in answers.values() for name in answer or () if answer[name] == ENDED}
    if user is not None and (others := sorted(ended - places.keys())):
        late = await _stop_retries(context, others, None)
        again = (
            await ask_all_groups(context.caller, requests.Terminate, names=others) if late else {}
        )
        places |= late
        # The transaction may have been sent to another server meanwhile.
        for server, answer in again.items():
            found = {name: said for name, said in (answer or {}).items() if said not in _UNSEEN}
            answers[server] = (answers.get(server) or {}) | found if found else answers.get(server)
    rows = []
    for name in ids:
        message = NOT_FOUND if name is None else _outcome_of(name, places, answers)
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
    places: dict[str, int | None] = {**stop_retries(context.caller.router, names, user)}

    async def tell(gateway: Introduction) -> None:
        own = [name for name in names if is_of_gateway(name, gateway.key)]
        if own and gateway.key != view.key:
            found = await call_actor(gateway, "stop_retries", own, user)
            places.update(dict.fromkeys(own) if found is None else found)

    await asyncio.gather(*map(tell, list(view.gateway_processes.values())))
    return places


def _outcome_of(
    name: str, places: dict[str, int | None], answers: dict[tuple[int, int], Any]
) -> str:
    """The outcome of TERMINATE, from the answers of the transaction's gateway and of servers."""
    place = places.get(name)
    if place == NOWHERE:
        return ENDED
    if place == IN_DOUBT:
        return _IN_DOUBT
    if place is not None:  # ignore other servers, which may still have earlier attempts
        answers = {key: answers[key] for key in answers if key[1] == place} or {(0, place): None}
    known = {(answer or {}).get(name, NOT_FOUND) for answer in answers.values()} - {NOT_FOUND}
    if too_late := known - {ENDED, READER_SILENT}:
        return str(min(too_late))
    if ENDED in known:
        return _GATEWAY_SILENT if place is None and name in places else ENDED
    unheard = {server for (_, server), answer in answers.items() if answer is None}
    silent = ", ".join(map(str, sorted(unheard)))
    if silent and place is not None:
        return f"Server {silent} did not answer, and may be running it. It will not be retried."
    if silent:
        return f"{NOT_FOUND} Server {silent} did not answer, and may be running it."
    return READER_SILENT if known else NOT_FOUND


FUNCTIONS: Final[dict[type, Any]] = {
    c.ShowOutcome: _outcome,
    c.ShowTransactions: _steps,
    c.TerminateTransactions: _steps,
}
