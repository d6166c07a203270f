"""The routing table as a procedure, for drivers that do not know Bolt's ROUTE (up to 4.2)::

CALL dbms.routing.getRoutingTable(context [, database])
CALL dbms.cluster.routing.getRoutingTable(context [, database])
"""

from __future__ import annotations

import re
from typing import Any

from rayft.actors.gateway.cluster.routing_table import routing_table
from rayft.actors.gateway.cluster.view import ClusterView
from rayft.actors.gateway.session.options import checked_database
from rayft.actors.statements.selection import Table

__all__ = ["called_routing_table", "is_routing_call"]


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


def called_routing_table(view: ClusterView, query: bytes, values: dict[str, Any]) -> Table | None:
    """None if the query is no such call, or one that the engine has to refuse.

    Raises ``RequestFailed`` for a database that does not exist.
    """
    match = _CALL.fullmatch(query.decode("utf-8", "replace"))
    if match is None:
        return None
    name = match["name"] if match["parameter"] is None else values.get(match["parameter"])
    table = routing_table(view, checked_database(name))
    return ["ttl", "servers"], [[table["ttl"], table["servers"]]]
