"""The routing table that neo4j:// drivers ask for, made from live leadership.

A client that names no database has its home database, which the server knows. Drivers differ in
whom they ask for the next table of such a database, when the present one is too old or its writer
is lost. Each gets the answer with which it does not depend on the server in its URL alone:

* Python's and JavaScript's look for routers in the table of *no* name, and keep a table under the
  name in the reply (``db``). So the reply to them has no name. Python's then asks for a table in
  each session, which naming the database avoids.
* Go's remembers the name in the reply and asks that table's routers. Without a name it would ask
  the server in the URL alone.
* Java's always asks the server in the URL. So its table lasts, and lists all gateways for all
  purposes: it loses one after the other, and needs a new table when it has none left.

With a database's name in the request, all four ask the routers that they know.

Drivers that do not know Bolt's ROUTE (up to 4.2) call a procedure, which has one row with ``ttl``
and ``servers``. The gateway answers it, so the engine never sees these calls::

    CALL dbms.routing.getRoutingTable(context [, database])
    CALL dbms.cluster.routing.getRoutingTable(context [, database])
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from rayft.actors.gateway.databases import DATABASES, checked_database
from rayft.actors.gateway.router import Router
from rayft.actors.statements.selection import Table
from rayft.bolt.records import decode_parameters
from rayft.bolt.versions import Dialect

__all__ = ["called_routing_table", "home_routing_table", "is_routing_call", "routing_table"]

# Seconds a driver may keep the table while nobody leads, or the leader has no gateway, so that it
# asks again soon. Otherwise the operator's setting holds.
TTL_AT_A_LOSS_SECONDS = 1
# For a driver that could not get another one without the server in its URL.
TTL_LASTING_SECONDS = 7 * 24 * 3600


def routing_table(router: Router, database: str) -> dict[str, Any]:
    """Bolt's ``rt``: a gateway writes if its own server leads; all gateways read and route.

    All are those of voters, and of learners that have caught up; before a leader has said which
    these are, of every server. No writer is advertised while nobody leads. While the leader's own
    gateway is gone the others write in its place: they send writes to the leader. ``database`` is
    the name the client used: drivers file the table under the name in it and look it up under the
    one they asked for.
    """
    gateways = sorted(router.gateways.items())
    addresses = {server: g.address for server, g in gateways if router.may_read(server)}
    everybody = list(addresses.values())
    leader = router.serving_leader
    writers = [addresses[leader]] if leader in addresses else everybody if leader else []
    followers = [address for server, address in addresses.items() if server != leader]
    return {
        "ttl": router.table_seconds if leader in addresses else TTL_AT_A_LOSS_SECONDS,
        "db": database,
        "servers": _servers(writers, followers or everybody, everybody),
    }


def home_routing_table(router: Router, database: str, hello: Mapping[str, Any]) -> dict[str, Any]:
    """The table for a client that named no database. ``hello``: what its HELLO said of itself."""
    table = routing_table(router, database)
    driver = _driver(hello)
    if driver in ("neo4j-python", "neo4j-javascript"):
        del table["db"]
    elif driver == "neo4j-java" and table["ttl"] != TTL_AT_A_LOSS_SECONDS:
        everybody = table["servers"][-1]["addresses"]
        table["servers"] = _servers(everybody, everybody, everybody)
        table["ttl"] = TTL_LASTING_SECONDS
    return table


def _driver(hello: Mapping[str, Any]) -> str:
    """The product's name; programs may put their own into ``user_agent``, which is all that older
    drivers send.
    """
    agent = hello.get("bolt_agent")
    product = agent.get("product") if isinstance(agent, dict) else hello.get("user_agent")
    return product.partition("/")[0].lower() if isinstance(product, str) else ""


def _servers(writers: list[str], readers: list[str], routers: list[str]) -> list[dict[str, Any]]:
    return [
        {"role": "WRITE", "addresses": writers},
        {"role": "READ", "addresses": readers},
        {"role": "ROUTE", "addresses": routers},
    ]


# The table as a procedure, for drivers that do not know Bolt's ROUTE (up to 4.2).

_BEGINS = re.compile(rb"\s*CALL\s+dbms\.(?:cluster\.)?routing\.getRoutingTable\s*\(", re.IGNORECASE)
_CALL = re.compile(
    r"""[^(]*\(\s*(?:\$\w+|\{[^{}]*\})\s*
        (?:,\s*(?:\$(?P<parameter>\w+)|(?P<quote>['"])(?P<name>[\w.-]*)(?P=quote)|null)\s*)?
        \)\s*+;?\s*+""",
    re.IGNORECASE | re.VERBOSE,
)


def is_routing_call(query: bytes) -> bool:
    """Whether a query calls the procedure, rightly written or not."""
    return _BEGINS.match(query) is not None


def called_routing_table(
    router: Router, query: bytes, parameters: bytes, dialect: Dialect
) -> Table | None:
    """None if the query is no such call, or one that the engine has to refuse.

    Raises ``RequestFailed`` for a database that does not exist.
    """
    match = _CALL.fullmatch(query.decode("utf-8", "replace"))
    if match is None:
        return None
    values = decode_parameters(parameters, dialect) if parameters else {}
    name = match["name"] if match["parameter"] is None else values.get(match["parameter"])
    table = routing_table(router, checked_database({"db": name}) if name else DATABASES[0])
    return ["ttl", "servers"], [[table["ttl"], table["servers"]]]
