"""Names of databases: which ones a client may ask for, and SHOW DATABASES.

There is one graph, called ``neo4j``, with ``memgraph`` as its other name. Tools for Neo4j also open
sessions on ``system``, where Neo4j keeps what belongs to no graph, to ask about databases and
servers. Such a session may do that here, too, and nothing else: a query that was meant for another
database must not read or change the graph.

::

    SHOW [ALL | DEFAULT | HOME] DATABASE[S] [name, ...] [YIELD ... | WHERE ...]

has a row for each database and server, as in Neo4j: its Bolt address, and whether it writes. The
engine applies what follows the names, as for SHOW TRANSACTIONS.
"""

from __future__ import annotations

import re
from typing import Any

from rayft.actors.gateway.cluster.caller import Caller
from rayft.actors.gateway.cluster.steps import ServerLost
from rayft.actors.gateway.session.failures import RequestFailed
from rayft.actors.gateway.session.options import DATABASES, SYSTEM
from rayft.actors.rpc import requests
from rayft.actors.statements.administration import is_statement
from rayft.actors.statements.bare_text import bare
from rayft.actors.statements.selection import Table
from rayft.actors.statements.user_statements import is_about_users
from rayft.bolt import status as codes
from rayft.graph.cypher.syntax.server_tables import MORE_COLUMNS, SHOWN_COLUMNS
from rayft.graph.errors import GraphError

__all__ = [
    "AskedDatabases",
    "belongs_to_system",
    "check_query",
    "default_language",
    "gather_databases",
    "read_databases",
    "transaction_keyword",
]


# The statement without names if YIELD or WHERE follows, and the names that were asked for (none:
# all).
AskedDatabases = tuple[str, tuple[str, ...]]

_COLUMNS, _MORE = SHOWN_COLUMNS["databases"], MORE_COLUMNS["databases"]
_NAME = r"""`[^`]+`|'[^']*'|"[^"]*"|\$\w+|[\w.-]+"""
_BEGINS = re.compile(rb"\s*SHOW\s+(?:\w+\s+)?DATABASE", re.IGNORECASE)
_STATEMENT = re.compile(
    rf"""\s*SHOW\s+(?:(?:ALL|(?P<one>DEFAULT|HOME))\s+)?DATABASES?\b
         (?P<names>\s*(?!(?:YIELD|WHERE|RETURN)\b)(?:{_NAME})(?:\s*,\s*(?:{_NAME}))*)?""",
    re.IGNORECASE | re.VERBOSE,
)
_OF_SYSTEM = re.compile(
    rb"\s*(?:SHOW\b|TERMINATE\s|ALTER\s+DATABASE\b|CALL\s+(?:dbms\.|db\.ping\b|mg\.procedures\b))",
    re.IGNORECASE,
)


def belongs_to_system(query: str) -> bool:
    """Whether a query asks about servers and databases, and nothing of the graph."""
    words = bare(query.encode())
    return _OF_SYSTEM.match(words) is not None or is_statement(words) or is_about_users(words)


def read_databases(query: bytes, values: dict[str, Any]) -> AskedDatabases | None:
    """None if it is not SHOW DATABASES."""
    if not _BEGINS.match(query):
        return None
    text = query.decode("utf-8", "replace")
    match = _STATEMENT.match(text)
    if match is None:
        return None
    names = []
    for name in re.findall(_NAME, match["names"] or ""):
        value = values.get(name[1:], "") if name[0] == "$" else name.strip("`'\"")
        names.append(str(value).lower())
    if match["one"]:
        names = [DATABASES[0]]
    rest = ""
    if text[match.end() :].strip(" \t\r\n;"):
        # Blanks in place of the names: an error's caret still stands where it should.
        head = "SHOW DATABASE"
        rest = head + " " * (match.end() - len(head)) + text[match.end() :]
    return rest, tuple(names)


async def default_language(caller: Caller) -> int | None:
    """The version of Cypher of statements that name none; None if no server says it in time."""
    try:
        version: int = await caller.ask(
            caller.view.serving_leader or caller.view.home, requests.ShowLanguage()
        )
    except (ServerLost, TimeoutError):
        return None
    except GraphError as error:
        if error.code != codes.DATABASE_UNAVAILABLE:
            raise
        return 5  # an older server, which knows no other
    return version


def gather_databases(
    caller: Caller, names: tuple[str, ...], rest: str = "", version: int | None = None
) -> Table:
    """The databases on each server, or those of them that ``names`` mean.

    This is what the gateway knows, and nobody is asked: clients want the answer most when there is
    no leader. ``rest``: the statement with what follows the names, if something does. ``version``:
    the default language, if it is known.
    """
    more = re.search(r"\bYIELD\b", rest, re.IGNORECASE) is not None
    fields = [*_COLUMNS, *_MORE] if more else list(_COLUMNS)
    language = version and f"CYPHER {version}"
    known_servers = sorted(
        {*sorted(caller.view.servers), *caller.view.gateways, *caller.view.silent()}
    )
    servers = [
        server for server in known_servers if not caller.view.is_witness(server)
    ]  # with a graph
    readable = sum(map(caller.view.may_read, servers))
    rows: list[list[Any]] = []
    for known in (DATABASES, (SYSTEM,)):
        if names and not set(names) & set(known):
            continue
        kind = "system" if known[0] == SYSTEM else "standard"
        for server in servers:
            row = [known[0], kind, list(known[1:]), *_on_server(caller, server)]
            row += [kind == "standard", kind == "standard", []]
            if more:
                counts = [readable, len(servers) - readable]
                row += [None, str(server), *counts, *[None] * 8, language, {}]
            rows.append(row)
    return fields, rows


def _on_server(caller: Caller, server: int) -> list[Any]:
    """The columns from ``access`` to ``statusMessage``."""
    gateway = caller.view.gateways.get(server)
    alive = server in caller.view.servers
    return [
        *("read-write", None if gateway is None else gateway.address),
        "primary" if caller.view.may_read(server) else "secondary",
        server == caller.view.serving_leader,
        *("online", "online" if alive else "unknown"),
        "" if alive else f"Server {server} is out of reach.",
    ]


# What a request names, and BEGIN, COMMIT and ROLLBACK as queries, which Memgraph's clients send.

_KEYWORDS = ("BEGIN", "COMMIT", "ROLLBACK")


def transaction_keyword(query: str, *, inside: bool) -> str:
    """Which of the three words a query is; empty for any other. ``inside``: a transaction is open.

    Raises ``RequestFailed``: it does not fit.
    """
    word = bare(query.encode()).decode().strip(" \t\r\n;").upper()
    if word not in _KEYWORDS:
        return ""
    if inside is (word == "BEGIN"):
        state = "is a transaction open already" if inside else "is no transaction open"
        raise RequestFailed(
            "Neo.ClientError.Transaction.TransactionNotFound"
            if not inside
            else codes.REQUEST_INVALID,
            f"{word}: there {state} on this connection. Nothing was done.",
        )
    return word


def check_query(query: str, database: str) -> None:
    """Raises ``RequestFailed``: it asks for a graph where there is none."""
    if database.lower() == SYSTEM and not belongs_to_system(query):
        raise RequestFailed(
            "Neo.ClientError.Statement.UnsupportedAdministrationCommand",
            "The database 'system' has no graph: it answers SHOW commands and statements about "
            "servers. Open the session on 'neo4j' for this query. Nothing was done.",
        )
