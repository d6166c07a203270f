"""Statements that a gateway answers by asking servers, not by running Cypher.

``kind_of`` says once for each text what kind of statement it is, and ``_ANSWERS`` who answers that
kind. All else is a query of the graph and goes to the router at once.

    SHOW RAFT INFO                                   this gateway's own server
    SHOW STORAGE INFO                                all servers
    SHOW VERSION                                     nobody
    SHOW TRANSACTION OUTCOME 'id' [SINCE 'bookmark'] the leader
    SHOW TRANSACTIONS, TERMINATE TRANSACTIONS ...    all servers (``transactions.py``)
    SHOW DATABASES ...                               nobody (``databases.py``)
    SHOW SERVERS, ADD SERVER ... and their like      the leader (``administration.py``)
    RESTORE DATABASE ..., BACKUP LOG                 the leader (``restore_statements.py``)
    STORAGE MODE, FREE MEMORY, CREATE TRIGGER, ...   nobody (``memgraph_statements.py``)
    CALL rayft.handle. ...                           see ``handle_statements.py``
    CALL tx.setMetaData(...), tx.getMetaData()       this gateway (``metadata_statement.py``)
    CREATE USER, SHOW USERS ... and their like       the leader (``user_gateway.py``)
    ALTER DATABASE ..., CALL rayft.follow. ...       the leader (``change_statements.py``)

A client names a transaction with the key ``rayft.transaction_id`` of its transaction metadata, and
may ask at any time, over any connection, what became of it: ``committed`` (with a bookmark), ``not
committed`` (and then it never will be, however late it arrives), or ``unknown``: it is too long ago
to tell. With a bookmark from before the transaction was sent, "too long ago" is seldom said. Both
may be parameters.
"""

from __future__ import annotations

import re
import secrets
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from enum import Enum, auto
from itertools import chain
from typing import Any

from msgspec import structs

from rayft.actors.bookmarks import bookmark_of
from rayft.actors.errors import OLDER, OutcomeUnknown
from rayft.actors.gateway.cluster.caller import Caller, value_of
from rayft.actors.gateway.cluster.steps import ServerLost
from rayft.actors.gateway.commands.databases import (
    default_language,
    gather_databases,
    read_databases,
)
from rayft.actors.gateway.commands.handles import answer_handle
from rayft.actors.gateway.commands.information import (
    gather_raft_info,
    gather_storage_info,
    gather_version,
)
from rayft.actors.gateway.commands.metadata import answer_metadata
from rayft.actors.gateway.commands.routing import called_routing_table, is_routing_call
from rayft.actors.gateway.commands.transactions import (
    MEASURED,
    SHOWN,
    TERMINATED,
    Asked,
    gather_transactions,
    read_asked,
    terminate_transactions,
)
from rayft.actors.gateway.commands.users import gather_about_users
from rayft.actors.gateway.session.events import Execute, HeldChange
from rayft.actors.gateway.session.failures import RequestFailed
from rayft.actors.gateway.session.options import bookmark_index, checked_key
from rayft.actors.rpc import requests
from rayft.actors.rpc.dialects import DIALECTS, dialect_number
from rayft.actors.rpc.replies import Reply, Status
from rayft.actors.statements.administration import (
    RestartServer,
    ShowServers,
    StatementError,
    is_statement,
    parse_statement,
)
from rayft.actors.statements.bare_text import bare, mode_of, version_of
from rayft.actors.statements.change_statements import (
    follow_verb,
    is_about_changes,
    parse_change_statement,
)
from rayft.actors.statements.command_plans import plan_summary
from rayft.actors.statements.memgraph_statements import answer_memgraph, is_memgraphs
from rayft.actors.statements.restore_statements import is_backup, is_log_backup, is_restore
from rayft.actors.statements.selection import Table, selected, split_selection
from rayft.actors.statements.show_clauses import tables_of
from rayft.actors.statements.user_statements import is_about_users
from rayft.bolt import status as codes
from rayft.bolt.hydration import packer_for
from rayft.bolt.messages import Success
from rayft.bolt.notifications import NO_ROWS, OMITTED, ROWS, ending
from rayft.bolt.packer import Packer
from rayft.bolt.records import decode_parameters, encode_message, encode_records
from rayft.bolt.versions import Dialect
from rayft.graph.cypher.syntax.server_tables import parameter_of
from rayft.graph.errors import GraphError

__all__ = ["Kind", "empty_reply", "execute", "gather_administration", "kind_of"]

_PACKER = Packer()

_OUTCOME_COLUMNS = ("transaction_id", "outcome", "bookmark")
_OUTCOMES = {
    Status.DONE: "committed",
    Status.ABSENT: "not committed",
    Status.FORGOTTEN: "unknown",
}
_SHOWN = re.compile(
    rb"\s*(?:SHOW\s+(?:(?:RAFT|STORAGE)\s+INFO|VERSION|TRANSACTION|(?:\w+\s+)?DATABASE)"
    rb"|TERMINATE\s+TRANSACTION|CALL\s+tx\.[gs]etMetaData)"
    rb"|CALL rayft\.handle\.",
    re.IGNORECASE,
)
_INFORMATION = re.compile(
    rb"\s*SHOW\s+(RAFT|STORAGE|VERSION)(?:(?<!N)\s+INFO)?"
    rb"(?:\s+ON\s+CURRENT\s+DATABASE)?\s*+;?\s*+\Z",
    re.IGNORECASE,
)
# The answer to an ALTER DATABASE that was done.
_ALTERED: Table = [], []
# What the summary says of a statement that has changed something that is not in the graph.
_CHANGED = {"type": "s", "stats": {"system-updates": 1, "contains-system-updates": True}}
_LANGUAGE = re.compile(r"YIELD\s*\*|defaultLanguage", re.IGNORECASE)  # the column may be shown
_YIELDS = re.compile(r"\bYIELD\b", re.IGNORECASE)
# Rows that SHOW TRANSACTIONS may make of those of a command before it.
_COMBINED_MAX = 100_000
_VALUE = r"""'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*"|\$\w+"""
_OUTCOME = re.compile(
    rf"\s*SHOW\s+TRANSACTION\s+OUTCOME\s+({_VALUE})(?:\s+SINCE\s+({_VALUE}))?\s*+;?\s*+\Z",
    re.IGNORECASE | re.DOTALL,
)
_OUTCOME_BEGINS = re.compile(rb"\s*SHOW\s+TRANSACTION\s+OUTCOME\b", re.IGNORECASE)


class Kind(Enum):
    """What a client's text is, as far as it matters who answers it."""

    GRAPH = auto()  # a query; so is whatever only the engine can refuse
    COMPOSED = auto()  # a query that needs ``with_tables``
    BACKUP = auto()
    TRANSACTION_KEYWORD = auto()  # BEGIN, COMMIT or ROLLBACK as a query
    ROUTING = auto()
    RESTORE = auto()
    LOG = auto()
    USERS = auto()
    CLUSTER = auto()
    CHANGES = auto()


_TESTS: tuple[tuple[Kind, Callable[[bytes], Any]], ...] = (
    (
        Kind.TRANSACTION_KEYWORD,
        re.compile(rb"[ \t\r\n;]*(?:BEGIN|COMMIT|ROLLBACK)[ \t\r\n;]*\Z", re.I).match,
    ),
    (Kind.ROUTING, is_routing_call),
    (Kind.RESTORE, is_restore),
    (Kind.BACKUP, is_backup),
    (Kind.LOG, is_log_backup),
    (Kind.USERS, is_about_users),
    (Kind.CHANGES, is_about_changes),
    (Kind.CLUSTER, is_statement),
    (Kind.COMPOSED, tables_of),
    (Kind.CLUSTER, _SHOWN.match),
    (Kind.CLUSTER, is_memgraphs),
)
# Texts of queries that were seen. Only those: others may have passwords in them.
_queries: set[str] = set()
QUERIES_MAX = 4_096
QUERY_BYTES_MAX = 2_048


def kind_of(query: str) -> Kind:
    """What ``query`` is; a text that was a query before is found by one look."""
    if query in _queries:
        return Kind.GRAPH
    words = bare(query.encode())
    for kind, is_one in _TESTS:
        if is_one(words):
            return kind
    if len(query) <= QUERY_BYTES_MAX:
        if len(_queries) >= QUERIES_MAX:
            _queries.clear()
        _queries.add(query)
    return Kind.GRAPH


@dataclass(frozen=True, slots=True)
class _Asked:
    """A statement, and how its client sent it; see ``Execute``."""

    query: bytes
    parameters: bytes
    dialect: Dialect
    inside: bool
    read: bool
    connection: int
    held: list[HeldChange] | None
    written: bytes  # with the comments and the CYPHER 25 that ``query`` is without

    def values(self) -> dict[str, Any]:
        return decode_parameters(self.parameters, self.dialect) if self.parameters else {}


async def execute(caller: Caller, command: Execute) -> Reply | requests.Statement:
    """The whole answer to a command, or the statement that a server is to run in its place.

    Raises ``RequestFailed``, and what ``Caller`` raises.
    """
    statement, connection = command.statement, caller.client.number
    query, parameters, qid = statement.query.encode(), statement.parameters, statement.qid
    kind, dialect = kind_of(statement.query), DIALECTS[statement.dialect]
    if kind is Kind.COMPOSED:
        parameters = await with_tables(caller, query, parameters, dialect, connection)
        return structs.replace(statement, parameters=parameters)
    answer = _ANSWERS.get(kind)
    if answer is None:
        return statement
    asked = _Asked(
        bare(query),
        parameters,
        dialect,
        command.explicit,
        command.read_only,
        connection,
        command.held,
        query,
    )
    try:
        table = await answer(caller, asked)
    except GraphError as error:
        raise RequestFailed(error.code, error.message) from None
    if table is None:
        return statement
    if mode := mode_of(query):
        shown = table if mode == "PROFILE" else (table[0], [])
        return table_reply(shown, dialect, qid, plan_summary(asked.query, table, mode))
    changed = table is _ALTERED or (kind is Kind.USERS and not table[0])
    return table_reply(table, dialect, qid, _CHANGED if changed else None)


async def with_tables(
    caller: Caller, query: bytes, parameters: bytes, dialect: Dialect, connection: int
) -> bytes:
    """The parameters of a query, and the rows of its SHOW clauses (``show_clauses.py``)."""
    values = decode_parameters(parameters, dialect) if parameters else {}
    default = await default_language(caller)
    for what in sorted(tables_of(bare(query))):
        if what == "databases":
            fields, rows = gather_databases(caller, (), "YIELD", default)
        else:
            text, version = query.decode("utf-8", "replace"), int(version_of(query) or default or 5)
            fields, rows = await gather_transactions(caller, (), text, connection, version)
        values[parameter_of(what)] = [
            {name: value for name, value in zip(fields, row, strict=True) if value is not None}
            for row in rows
        ]
    return packer_for(dialect).pack(values)


async def _restore(caller: Caller, asked: _Asked) -> Table:
    return await _step(caller, asked, requests.Restore)


async def _log(caller: Caller, asked: _Asked) -> Table:
    return await _step(caller, asked, requests.BackupLog)


async def _step(
    caller: Caller, asked: _Asked, kind: type[requests.Restore | requests.BackupLog]
) -> Table:
    """A step of a restore, or BACKUP LOG."""
    _check_alone(asked.inside, asked.read)
    dialect = dialect_number(asked.dialect)
    statement = requests.Statement(asked.query.decode(), asked.parameters, dialect)
    reply = await caller.write(kind(statement=statement))
    fields, rows = value_of(reply) if reply.body else (["result"], [["done"]])
    return fields, rows


async def _routing(caller: Caller, asked: _Asked) -> Table | None:
    return called_routing_table(caller.view, asked.query, asked.values())


async def _changes(caller: Caller, asked: _Asked) -> Table:
    """A change of the database's settings, or what a followed database sends."""
    text = asked.query.decode("utf-8", "replace")
    waits = asked.held == [] and not follow_verb(text)  # for the COMMIT of its own transaction
    _check_alone(asked.inside and not waits, asked.read)
    wanted = parse_change_statement(text, asked.values(), secrets.randbits(32))
    if not wanted:
        return [], []

    async def change() -> int:
        if "version" in wanted:
            return (await caller.write(requests.SetLanguage(version=wanted["version"]))).index
        return (await caller.write(requests.ChangeLog(change=_PACKER.pack(wanted)))).index

    if waits and asked.held is not None:
        asked.held.append(change)
    else:
        await change()
    return ([], []) if follow_verb(text) else _ALTERED


def _check_alone(inside: bool, read: bool) -> None:
    if inside or read:
        raise RequestFailed(
            "Neo.ClientError.Transaction.ForbiddenDueToTransactionType",
            "This statement needs write access, and cannot run in an explicit transaction. Run it "
            "by itself (session.run). Nothing was done.",
        )


async def _users(caller: Caller, asked: _Asked) -> Table:
    values = asked.values()
    table, rest = await gather_about_users(
        caller, asked.query, values, inside=asked.inside, read=asked.read, held=asked.held
    )
    return await selected(rest, table, values)


async def _cluster(caller: Caller, asked: _Asked) -> Table | None:
    """The rows of a statement about the cluster, or of one that ``_SHOWN`` lets through."""
    query, parameters = asked.query, asked.values()
    done = answer_memgraph(query) or await answer_handle(caller, query, parameters)
    if done is None:
        done = await answer_metadata(caller, query, parameters)
    if done is not None:
        return done
    commands = read_asked(query)
    if commands:
        return await _transactions(caller, commands, parameters, asked)
    databases = read_databases(query, parameters)
    if databases is not None:
        rest, names = databases
        version = await default_language(caller) if _LANGUAGE.search(rest) else None
        return await selected(rest, gather_databases(caller, names, rest, version), parameters)
    query, rest = split_selection(query)
    if _OUTCOME_BEGINS.match(query):
        if mode_of(asked.written) == "EXPLAIN":  # asking decides the outcome
            return await selected(rest, (list(_OUTCOME_COLUMNS), []), parameters)
        table = await _outcome(caller, query, parameters)
    elif is_statement(query):
        table = await gather_administration(caller, query, inside=asked.inside, read=asked.read)
    else:
        match = _INFORMATION.match(query)
        if match is None:
            return None  # the engine says what is wrong
        table = await _INFORMED[match[1].upper()](caller)
    return await selected(rest, table, parameters)


_ANSWERS: Mapping[Kind, Callable[[Caller, _Asked], Awaitable[Table | None]]] = {
    Kind.ROUTING: _routing,
    Kind.RESTORE: _restore,
    Kind.LOG: _log,
    Kind.USERS: _users,
    Kind.CLUSTER: _cluster,
    Kind.CHANGES: _changes,
}


async def gather_outcome(caller: Caller, name: str, since: int) -> Table:
    """(transaction id, outcome, bookmark or null), one row."""
    reply = await caller.settle(requests.Settle(idempotency_key=checked_key(name), since=since))
    bookmark = bookmark_of(reply.index) if reply.status is Status.DONE else None
    return list(_OUTCOME_COLUMNS), [[name, _OUTCOMES[reply.status], bookmark]]


async def _outcome(caller: Caller, query: bytes, values: dict[str, Any]) -> Table:
    match = _OUTCOME.match(query.decode("utf-8", "replace"))
    if match is None:
        raise RequestFailed(
            codes.STATEMENT_SYNTAX_ERROR,
            "Write SHOW TRANSACTION OUTCOME 'id', or SHOW TRANSACTION OUTCOME 'id' SINCE "
            "'bookmark'. Both can be parameters.",
        )
    name, since = (_value(text, values) for text in match.groups())
    return await gather_outcome(caller, name, 0 if since is None else bookmark_index(since))


async def _transactions(
    caller: Caller, asked: list[Asked], parameters: dict[str, Any], sent: _Asked
) -> Table:
    """What SHOW and TERMINATE TRANSACTIONS give; several commands as one statement."""
    text = sent.written.decode("utf-8", "replace")
    version = int(version_of(sent.written) or await default_language(caller) or 5)

    async def nothing(command: Asked, ids: list[str]) -> Table:
        return (list(TERMINATED) if command.terminate else [*SHOWN, *MEASURED]), []

    async def answer(command: Asked, ids: list[str]) -> Table:
        if command.terminate:
            return await terminate_transactions(caller, ids)
        return await gather_transactions(caller, ids, text, sent.connection, version)

    if len(asked) > 1 and not all(_YIELDS.search(command.rest) for command in asked):
        raise RequestFailed(
            codes.STATEMENT_SYNTAX_ERROR,
            "Each of several commands about transactions needs YIELD. Nothing was done.",
        )
    if mode_of(sent.written) == "EXPLAIN":
        return await _combined(asked, parameters, nothing)
    if any(command.terminate for command in asked):
        await _combined(asked, parameters, nothing)  # tells of mistakes before anything ends
    return await _combined(asked, parameters, answer)


async def _combined(
    asked: list[Asked],
    parameters: dict[str, Any],
    answer: Callable[[Asked, list[str]], Awaitable[Table]],
) -> Table:
    """Each command goes on with the rows of those before it, as a MATCH does."""
    names: list[str] = []
    rows: list[list[Any]] = [[]]
    for command in asked:
        wanted = [
            _transaction_ids(command, parameters, dict(zip(names, row, strict=True)))
            for row in rows
        ]
        columns, found = await answer(command, list(dict.fromkeys(chain(*wanted))))
        if not command.ids and len(rows) * len(found) > _COMBINED_MAX:
            raise RequestFailed(
                codes.STATEMENT_ARGUMENT_ERROR,
                f"{len(rows)} rows with {len(found)} transactions each are too many. Choose with "
                "WHERE before the next command.",
            )
        place = columns.index("transactionId")
        joined = [
            row + values
            for row, ids in zip(rows, wanted, strict=True)
            for values in found
            if not command.ids or values[place] in ids
        ]
        shown = {"shown": tuple(columns[: len(SHOWN)]), "earlier": tuple(names)}
        if command.rest:
            names, rows = await selected(command.rest, (columns, joined), parameters, **shown)
        else:
            names = columns[: len(SHOWN)]
            rows = [row[: len(names)] for row in joined]
    return names, rows


def _transaction_ids(asked: Asked, parameters: dict[str, Any], known: dict[str, Any]) -> list[str]:
    """``known``: a row of what the commands before yielded."""
    ids: list[Any] = []  # null is the id of no transaction
    for text in asked.ids:
        value = _value(text, parameters) if text[0] in "'\"$" else known.get(text, text)
        ids += value if isinstance(value, list) else [None if text.upper() == "NULL" else value]
    if not all(name is None or isinstance(name, str) for name in ids):
        raise RequestFailed(
            codes.STATEMENT_TYPE_ERROR,
            "The id of a transaction must be a string. No transaction was terminated.",
        )
    if asked.terminate and not ids:
        raise RequestFailed(
            codes.STATEMENT_SYNTAX_ERROR,
            "Expected the ids of transactions, as SHOW TRANSACTIONS gives them: TERMINATE "
            "TRANSACTIONS 'neo4j-transaction-1f2e3d-4', ...; or a parameter.",
        )
    return list(dict.fromkeys(ids))


def _value(text: str | None, parameters: dict[str, Any]) -> Any:
    if text is None:
        return None
    if text[0] != "$":
        return re.sub(r"\\(.)", r"\1", text[1:-1], flags=re.DOTALL)
    if text[1:] not in parameters:
        raise RequestFailed(
            "Neo.ClientError.Statement.ParameterMissing", f"Expected parameter(s): {text[1:]}"
        )
    return parameters[text[1:]]


_INFORMED = {
    b"RAFT": gather_raft_info,
    b"STORAGE": gather_storage_info,
    b"VERSION": gather_version,
}


def empty_reply(dialect: Dialect, qid: int) -> Reply:
    """Of a statement that has no result."""
    return table_reply(([], []), dialect, qid)


def table_reply(
    table: Table, dialect: Dialect, qid: int, more: Mapping[str, Any] | None = None
) -> Reply:
    """The whole answer to a RUN whose result is ``table``. ``more``: for its summary."""
    fields, rows = table
    metadata: dict[str, Any] = {"fields": fields, "t_first": 0}
    if qid >= 0:
        metadata["qid"] = qid
    elif dialect.home_database:
        metadata["db"] = "neo4j"
    columns = [list(column) for column in zip(*rows, strict=True)]
    summary: dict[str, Any] = {"type": "r", "t_last": 0, "db": "neo4j", "has_more": False}
    summary |= ending(dialect, ROWS if rows else NO_ROWS if fields else OMITTED)
    summary.update(more or {})
    return Reply(
        0,
        Status.DONE,
        rows=len(rows),
        head=encode_message(Success(metadata), dialect),
        body=encode_records(columns, len(rows), dialect) if rows else b"",
        tail=encode_message(Success(summary), dialect),
    )


# Statements about the cluster, for Bolt clients and the Python handle.


async def gather_administration(
    caller: Caller, query: bytes, *, inside: bool = False, read: bool = False
) -> Table:
    """(columns, rows) of a statement for which ``administration.is_statement`` holds.

    Args:
        inside: it was sent inside an explicit transaction.
        read: it was sent in read mode.

    Raises:
        RequestFailed: it is wrong, or was refused.
        NotLeader, Overloaded, OutcomeUnknown: see ``Delivery.administer``.
    """
    try:
        statement = parse_statement(query.decode("utf-8", "replace"))
    except StatementError as error:
        raise RequestFailed(codes.STATEMENT_SYNTAX_ERROR, str(error)) from None
    changes = not isinstance(statement, ShowServers)
    if changes:
        _check_mode(inside, read)
    if isinstance(statement, RestartServer):
        fields, rows = await _tell_to_restart(caller, statement)
        return fields, rows
    request = requests.Administer(query=query.decode("utf-8", "replace"))
    try:
        fields, rows = await caller.administer(request, changes=changes)
    except GraphError as error:
        if error.code == codes.STATEMENT_SYNTAX_ERROR:  # this gateway could read it
            raise RequestFailed(codes.DATABASE_UNAVAILABLE, OLDER) from None
        raise
    return fields, rows


async def _tell_to_restart(caller: Caller, asked: RestartServer) -> Any:
    try:
        return await caller.ask(asked.server_id, requests.Restart())
    except ServerLost:
        raise RequestFailed(
            codes.DATABASE_UNAVAILABLE,
            f"Server {asked.server_id} is not running, so it cannot be restarted. SHOW SERVERS "
            "shows the running servers. If the server has died, its command starts it again by "
            "itself. Nothing was done.",
        ) from None
    except TimeoutError:
        raise OutcomeUnknown(
            f"Server {asked.server_id} does not answer. It may be restarting."
        ) from None


def _check_mode(inside: bool, read: bool) -> None:
    if inside:
        raise RequestFailed(
            "Neo.ClientError.Transaction.ForbiddenDueToTransactionType",
            "Statements about servers cannot run in an explicit transaction. Run the statement "
            "by itself, as an autocommit query (session.run). Nothing was changed.",
        )
    if read:
        raise RequestFailed(
            "Neo.ClientError.Statement.AccessMode",
            "Servers cannot be changed in read access mode. Use a session with write access. "
            "Nothing was changed.",
        )
