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

from rayft.actors.gateway.bolt_failures import RequestFailed
from rayft.actors.gateway.replies import answer_of
from rayft.actors.gateway.router import Router, ServerLost
from rayft.actors.rpc.requests import Op
from rayft.actors.statements.administration import is_statement
from rayft.actors.statements.bare_text import bare
from rayft.actors.statements.selection import Table
from rayft.actors.statements.user_statements import is_about_users
from rayft.bolt import status as codes
from rayft.graph.cypher.syntax.server_tables import MORE_COLUMNS, SHOWN_COLUMNS
from rayft.graph.errors import GraphError

__all__ = [
    "DATABASES",
    "SYSTEM",
    "AskedDatabases",
    "belongs_to_system",
    "check_query",
    "checked_database",
    "default_language",
    "gather_databases",
    "knows_database",
    "read_databases",
    "spoken",
]

DATABASES = ("neo4j", "memgraph")
SYSTEM = "system"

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


def knows_database(name: str) -> bool:
    """Whether a client may open a session on it. Names of databases have no case."""
    return name.lower() in (*DATABASES, SYSTEM)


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


async def default_language(router: Router) -> int | None:
    """The version of Cypher of statements that name none; None if no server says it in time."""
    try:
        version: int = await answer_of(
            router, router.serving_leader or router.home, Op.SHOW_LANGUAGE
        )
    except (ServerLost, TimeoutError):
        return None
    except GraphError as error:
        if error.code != codes.DATABASE_UNAVAILABLE:
            raise
        return 5  # an older server, which knows no other
    return version


def gather_databases(
    router: Router, names: tuple[str, ...], rest: str = "", version: int | None = None
) -> Table:
    """The databases on each server, or those of them that ``names`` mean.

    This is what the gateway knows, and nobody is asked: clients want the answer most when there is
    no leader. ``rest``: the statement with what follows the names, if something does. ``version``:
    the default language, if it is known.
    """
    more = re.search(r"\bYIELD\b", rest, re.IGNORECASE) is not None
    fields = [*_COLUMNS, *_MORE] if more else list(_COLUMNS)
    language = version and f"CYPHER {version}"
    known_servers = sorted({*router.servers(), *router.gateways, *router.silent()})
    servers = [server for server in known_servers if not router.is_witness(server)]  # with a graph
    readable = sum(map(router.may_read, servers))
    rows: list[list[Any]] = []
    for known in (DATABASES, (SYSTEM,)):
        if names and not set(names) & set(known):
            continue
        kind = "system" if known[0] == SYSTEM else "standard"
        for server in servers:
            row = [known[0], kind, list(known[1:]), *_on_server(router, server)]
            row += [kind == "standard", kind == "standard", []]
            if more:
                counts = [readable, len(servers) - readable]
                row += [None, str(server), *counts, *[None] * 8, language, {}]
            rows.append(row)
    return fields, rows


def _on_server(router: Router, server: int) -> list[Any]:
    """The columns from ``access`` to ``statusMessage``."""
    gateway = router.gateways.get(server)
    alive = router.alive(server)
    return [
        *("read-write", None if gateway is None else gateway.address),
        "primary" if router.may_read(server) else "secondary",
        server == router.serving_leader,
        *("online", "online" if alive else "unknown"),
        "" if alive else f"Server {server} is out of reach.",
    ]


# What a request names, and BEGIN, COMMIT and ROLLBACK as queries, which Memgraph's clients send.

_SPOKEN = ("BEGIN", "COMMIT", "ROLLBACK")


def spoken(query: str, *, inside: bool) -> str:
    """Which of the three words a query is; empty for any other. ``inside``: a transaction is open.

    Raises ``RequestFailed``: it does not fit.
    """
    word = bare(query.encode()).decode().strip(" \t\r\n;").upper()
    if word not in _SPOKEN:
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


def checked_database(extra: dict[str, Any]) -> str:
    """The database that a request names, as it is written there. Raises ``RequestFailed``."""
    name = str(extra.get("db") or DATABASES[0])
    if not knows_database(name):
        raise RequestFailed(
            codes.DATABASE_NOT_FOUND,
            f"There is no database '{name}' here: one database, called 'neo4j' or 'memgraph'.",
        )
    if extra.get("imp_user"):
        raise RequestFailed(
            "Neo.ClientError.Security.Forbidden", "Impersonation is not supported here."
        )
    return name


def check_query(query: str, database: str) -> None:
    """Raises ``RequestFailed``: it asks for a graph where there is none."""
    if database.lower() == SYSTEM and not belongs_to_system(query):
        raise RequestFailed(
            "Neo.ClientError.Statement.UnsupportedAdministrationCommand",
            "The database 'system' has no graph: it answers SHOW commands and statements about "
            "servers. Open the session on 'neo4j' for this query. Nothing was done.",
        )
