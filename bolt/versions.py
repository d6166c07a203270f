"""The one table of what differs between protocol versions.

No other module compares version numbers: it asks a :class:`Protocol`, or its :class:`Dialect`, for
the property it needs. A new version is a new row (and a new column where it brings something that
no row has yet).

Version 5.5 is left out on purpose and must stay out: it was never released, and drivers refuse it.

Sources: Bolt message specification, "Summary of changes per version",
https://neo4j.com/docs/bolt/current/bolt/message/, and what the official drivers read and write.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from types import MappingProxyType
from typing import NamedTuple

# The value in HELLO's ``patch_bolt`` that requests columnar results (``Dialect.columns``). It works
# only with the newest protocol version.
COLUMNS_PATCH = "rayft.columns"
# Beside it, this value says that the client also reads columns of lists, times, maps and entities.
# It is not confirmed.
LISTS_PATCH = "rayft.lists"


class Dialect(NamedTuple):
    """The encoding of responses, and of values that PackStream has no type for.

    The dialect travels with each request to the server that answers it. It is a tuple because it is
    the key of caches that every request uses.
    """

    # Nodes and relationships carry ``element_id`` strings.
    element_ids: bool
    # DateTime counts seconds in UTC, tags 0x49 and 0x69; otherwise seconds of the local clock, tags
    # 0x46 and 0x66.
    utc: bool
    # A result ends with ``statuses``, which are GQL status objects; otherwise, if there is anything
    # to notify of, with ``notifications``.
    statuses: bool = False
    # FAILURE has a GQLSTATUS with its related fields, besides the Neo4j code.
    gql_failures: bool = False
    # The first SUCCESS of a transaction names its database.
    home_database: bool = False
    # Vectors are sent as structures with tag 0x56, and types that the client lacks with tag 0x3F.
    # Without this flag, a placeholder map is sent for both.
    vectors: bool = False
    # PackStream 2, which has UUIDs.
    uuids: bool = False
    # Results may be sent by columns (``columns.py``). This is an extension for Rayft's own handle.
    columns: bool = False


@dataclass(frozen=True, slots=True)
class Protocol:
    """One version of the Bolt protocol, with the features that differ between versions."""

    version: tuple[int, int]
    # Credentials are sent in LOGON. Older versions send them in HELLO.
    logon: bool
    # TELEMETRY exists.
    telemetry: bool
    # ROUTE exists; before, drivers called a procedure.
    route: bool
    # ROUTE's third field is a map with ``db`` and ``imp_user``; before, it was the database's name.
    route_extra: bool
    # HELLO may ask for UTC DateTime with ``patch_bolt: ["utc"]``.
    utc_patch: bool
    # An empty chunk may be sent while a client waits. The specification allows it from 4.1 on, but
    # Memgraph's C client, which speaks 4.x, takes it for an empty message.
    keep_alive: bool
    # The encoding of values and responses, unless HELLO negotiates a patch.
    dialect: Dialect


_4 = Dialect(element_ids=False, utc=False)
_5 = Dialect(element_ids=True, utc=True)
_5_6 = _5._replace(statuses=True)
_5_7 = _5_6._replace(gql_failures=True)
_5_8 = _5_7._replace(home_database=True)
_6_0 = _5_8._replace(vectors=True)
_6_1 = _6_0._replace(uuids=True)

_TABLE = (
    # version  logon  telemetry  route  route_extra  utc_patch  keep_alive  dialect
    Protocol((6, 1), True, True, True, True, False, True, _6_1),
    Protocol((6, 0), True, True, True, True, False, True, _6_0),
    Protocol((5, 8), True, True, True, True, False, True, _5_8),
    Protocol((5, 7), True, True, True, True, False, True, _5_7),
    Protocol((5, 6), True, True, True, True, False, True, _5_6),
    Protocol((5, 4), True, True, True, True, False, True, _5),
    Protocol((5, 3), True, False, True, True, False, True, _5),
    Protocol((5, 2), True, False, True, True, False, True, _5),
    Protocol((5, 1), True, False, True, True, False, True, _5),
    Protocol((5, 0), False, False, True, True, False, True, _5),
    Protocol((4, 4), False, False, True, True, True, False, _4),
    Protocol((4, 3), False, False, True, False, True, False, _4),
    Protocol((4, 2), False, False, False, False, False, False, _4),
    Protocol((4, 1), False, False, False, False, False, False, _4),
    Protocol((4, 0), False, False, False, False, False, False, _4),
)

PROTOCOLS: Mapping[tuple[int, int], Protocol] = MappingProxyType({p.version: p for p in _TABLE})

# All supported versions, the most preferred first.
PREFERENCE: tuple[tuple[int, int], ...] = tuple(PROTOCOLS)
