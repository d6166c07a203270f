"""SHOW TRANSACTIONS and TERMINATE TRANSACTIONS as a gateway answers them, for the whole cluster.

::

    SHOW TRANSACTIONS ['id', ...] [YIELD ... [WHERE ...] [RETURN ...] | WHERE ...]
    TERMINATE TRANSACTIONS 'id', ... [YIELD ...]       also TRANSACTION; or a parameter, a list

Several stand one after another if each has YIELD. Those behind see what the ones before yielded:
SHOW TRANSACTIONS YIELD transactionId AS t WHERE ... TERMINATE TRANSACTIONS t YIELD message.

The servers know what runs (``running_transactions.py``), the gateways for whom: all are asked at
once, and who is silent for a second is left out. What stands behind the ids is for the engine's
SHOW commands: it gets the same text with the ids blanked out, so that an error's caret still stands
where it should.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from neo4j.time import DateTime, Duration

from rayft.actors import limits
from rayft.actors.execution.running_transactions import ENDED, NOT_FOUND, ROW, transaction_name
from rayft.actors.gateway.cluster.caller import Caller
from rayft.actors.gateway.cluster.client import addresses_of, metadata_of
from rayft.actors.gateway.cluster.steps import ServerLost
from rayft.actors.rpc import requests
from rayft.actors.statements.selection import Table
from rayft.bolt.limits import RESULTS
from rayft.bolt.packstream import unpack
from rayft.graph.cypher.syntax.server_tables import MORE_COLUMNS, SHOWN_COLUMNS

__all__ = [
    "MEASURED",
    "SHOWN",
    "TERMINATED",
    "Asked",
    "gather_transactions",
    "read_asked",
    "terminate_transactions",
]

SHOWN, MEASURED = list(SHOWN_COLUMNS["transactions"]), list(MORE_COLUMNS["transactions"])
_NAME, _STARTED = SHOWN.index("transactionId"), SHOWN.index("startTime")
TERMINATED = ["transactionId", "username", "message"]
SILENT = "Transaction not found. Server {} did not answer, and may be running it."

_VALUE = r"""'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*"|\$\w+|[\w-]+"""
_VALUES = rf"(?:{_VALUE})(?:\s*,\s*(?:{_VALUE}))*"
_BEGINS = re.compile(rb"\s*(?:SHOW|TERMINATE)\s+TRANSACTION", re.IGNORECASE)
_STATEMENT = re.compile(
    rf"""\s*(SHOW|TERMINATE)(\s+)TRANSACTIONS?\b(?!\s+OUTCOME\b)
         (?:\s*(?!YIELD\b|WHERE\b)({_VALUES}|\[\s*{_VALUES}\s*\]))?""",
    re.IGNORECASE | re.DOTALL | re.VERBOSE,
)
_NEXT = re.compile(
    r"""'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*"|`[^`]*`|//[^\n]*|/\*.*?\*/
        |(?<![\w.$])((?:SHOW|TERMINATE)\s+TRANSACTIONS?)\b""",
    re.IGNORECASE | re.DOTALL | re.VERBOSE,
)


@dataclass(frozen=True, slots=True)
class Asked:
    """One of the two statements.

    ``ids`` as written: strings in quotes, parameters, or bare. ``rest``: what the engine is asked
    to do with the rows, as a SHOW TRANSACTIONS without ids; empty for nothing.
    """

    terminate: bool
    ids: tuple[str, ...]
    rest: str


@dataclass(frozen=True, slots=True)
class _Client:
    """A connection, and what its client says of the transaction that it began last."""

    address: str
    metadata: dict[str, Any] = field(default_factory=dict)


def read_asked(query: bytes) -> list[Asked]:
    """The commands of a statement; none if it is neither of these."""
    if not _BEGINS.match(query):  # nearly always: the gateway asks this of every query
        return []
    text = query.decode("utf-8", "replace")
    if _STATEMENT.match(text) is None:
        return []
    begins = [found.start() for found in _NEXT.finditer(text) if found[1]]
    ends = [*begins[1:], len(text)]
    return [_read(text, begin, end) for begin, end in zip([0, *begins[1:]], ends, strict=True)]


def _read(text: str, begin: int, end: int) -> Asked:
    match = _STATEMENT.match(text, begin, end)
    assert match is not None, "it begins as one"
    ids = tuple(re.findall(_VALUE, match[3] or "", re.DOTALL))
    rest = text[match.end() : end]
    if rest.strip(" \t\r\n;"):
        head = f"SHOW{match[2]}TRANSACTIONS"
        before = re.sub(r"\S", " ", text[:begin])
        rest = before + head + " " * (match.end() - begin - len(head)) + rest
    else:
        rest = ""
    return Asked(match[1].upper() == "TERMINATE", ids, rest)


async def gather_transactions(
    caller: Caller, ids: Sequence[str], text: str, connection: int, version: int
) -> Table:
    """What runs in the whole cluster, or those of it that ``ids`` name, the oldest first.

    That includes this statement itself, ``text``, as clients of Neo4j and Memgraph are used to.
    ``version``: of Cypher. In 5 the time of the start is a string.
    """
    servers = sorted(caller.view.servers)
    answers, clients = await asyncio.gather(
        asyncio.gather(*(_ask(caller, server, requests.ShowTransactions()) for server in servers)),
        _clients(caller),
    )
    found = [_itself(caller, text, connection, clients)]
    for server, rows in zip(servers, answers, strict=True):
        for values in rows or ():
            row = dict(zip(ROW, values, strict=False))  # an earlier version tells less
            found.append(_shown(row, server, clients))
    found.sort(key=lambda row: str(row[_STARTED]))
    for values in found if version != 5 else ():
        values[_STARTED] = DateTime.from_iso_format(values[_STARTED].replace("Z", "+00:00"))
    unknown = [None] * len(MEASURED)
    rows = [row + unknown for row in found if not ids or row[_NAME] in ids]
    return [*SHOWN, *MEASURED], rows


def _itself(
    caller: Caller, text: str, connection: int, clients: dict[tuple[int, int], _Client]
) -> list[Any]:
    identity = caller.router.delivery.new_id()
    name, now = transaction_name(caller.view.key, identity), DateTime.utc_now().iso_format() + "Z"
    user = caller.client.login.name
    values = (caller.view.key, connection, name, identity, text, now, 0, "Running", "", user)
    return _shown(dict(zip(ROW, values, strict=True)), caller.view.home, clients)


def _shown(row: dict[str, Any], server: int, clients: dict[tuple[int, int], _Client]) -> list[Any]:
    connection = row["connection"]
    client = clients.get((row["gateway"], connection))
    name = {"rayft.transaction_id": row["name"]} if row["name"] else {}
    return [
        "neo4j",
        row["transaction"],
        f"query-{row['query_id']}" if row["query_id"] else "",
        "" if client is None else f"bolt-{connection}",  # else a Python handle's
        "" if client is None else client.address,
        row.get("username", ""),
        row["query"],
        row["started"],
        row["status"],
        Duration(milliseconds=row["milliseconds"]),
        name if client is None else client.metadata | name,
        server,
    ]


async def terminate_transactions(caller: Caller, ids: Sequence[str | None]) -> Table:
    """End transactions wherever they run; what came of each."""
    servers = sorted(caller.view.servers)
    names = [name for name in ids if name is not None]
    answers = await asyncio.gather(
        *(_ask(caller, s, requests.Terminate(names=names)) for s in servers)
    )
    silent = [str(s) for s, outcome in zip(servers, answers, strict=True) if outcome is None]
    outcomes = [outcome for outcome in answers if outcome is not None]
    rows = []
    for name in ids:
        said = [told[name] for told in outcomes if told.get(name, NOT_FOUND) != NOT_FOUND]
        # One that was on its way when its leader changed may be known to two.
        message = next((text for text in said if text != ENDED), said[0] if said else NOT_FOUND)
        if not said and silent:
            message = SILENT.format(", ".join(silent))
        rows.append([name, "" if said else None, message])
    return list(TERMINATED), rows


async def _ask(caller: Caller, server: int, request: requests.Request) -> Any:
    """None: it does not answer in time. Raises ``GraphError``: the client may not ask."""
    try:
        return await caller.ask(server, request)
    except (ServerLost, TimeoutError):
        return None


async def _clients(caller: Caller) -> dict[tuple[int, int], _Client]:
    """All Bolt clients, by gateway and number of the connection."""

    async def ask(gateway: Any) -> dict[int, _Client]:
        if gateway.key == caller.view.key:
            addresses, metadata = (
                addresses_of(caller.router.clients),
                metadata_of(caller.router.clients),
            )
        else:
            addresses, metadata = await asyncio.gather(
                _of_gateway(gateway, "clients"), _of_gateway(gateway, "metadata")
            )
        return {
            number: _Client(address, unpack(metadata[number], 0, RESULTS)[0])
            if number in metadata
            else _Client(address)
            for number, address in addresses.items()
        }

    gateways = list(caller.view.gateway_processes.values())
    answers = await asyncio.gather(*(ask(gateway) for gateway in gateways))
    return {
        (gateway.key, number): client
        for gateway, clients in zip(gateways, answers, strict=True)
        for number, client in clients.items()
    }


async def _of_gateway(gateway: Any, method: str) -> dict[int, Any]:
    """Empty: it is gone, silent, or of a version that does not tell this."""
    try:
        found: dict[int, Any] = await asyncio.wait_for(
            getattr(gateway.handle, method).remote(), limits.INFORMATION_SECONDS_MAX
        )
        return found
    except Exception:
        return {}
