"""A gateway's record of a client connection, and of the user who is logged on there."""

from asyncio import WriteTransport
from collections.abc import Iterable
from typing import Any

from msgspec import Struct

from rayft.actors.base import limits
from rayft.actors.database.auth import users
from rayft.actors.database.rpc.requests import TokenUser
from rayft.bolt import status as codes
from rayft.bolt.packer import Packer
from rayft.graph.errors import GraphError

# This bit is set in the number of a read-only connection. Each request carries that number, by
# which the server of a shared directory refuses the connection's writes.
READ_ONLY_BIT = 1 << 40
_PACKER = Packer()


class Login(Struct, frozen=True):
    """The identity of a logged-on client. Servers look up its rights by ``number``."""

    number: int
    name: str = ""  # the user's name; empty if the login belongs to no user
    trusted: bool = False  # the client may run code on the servers: see ``handle_access.py``
    # Set after a login by token; ``number`` is then ``users.NOBODY``.
    token_user: TokenUser | None = None
    expires: float = 0.0  # when the login's token expires, by the gateway's clock


NOBODY = Login(users.NOBODY)
CLUSTER = Login(users.CLUSTER)
TRUSTED = Login(users.CLUSTER, trusted=True)


class Client(Struct):
    """A client's connection. Servers refuse its requests until somebody has logged on."""

    number: int = 0  # names the connection in requests; 0 stands for the gateway itself
    login: Login = NOBODY
    impersonated: str = ""  # the user that the latest transaction or ROUTE impersonates
    database: str = ""  # set by USE DATABASE, for transactions that name no database
    address: str = ""  # host:port; empty for a Unix socket
    routed: bool = False  # the driver has a routing table, so it can fail over
    metadata: bytes = b""  # the newest transaction's metadata, as a PackStream map
    gateway_address: str = ""  # the host:port to which the client has connected
    connector: str = "bolt"  # or "http", for the Query API
    agent: str = ""  # the driver's user agent
    connected: float = 0.0  # seconds since 1970
    # The id of the reader process that most recently got a request of this client (``readers.py``).
    reader: int = 0
    system_group: int = 0  # N if the latest transaction or ROUTE names the database ``system@N``
    transport: WriteTransport | None = None
    round_trip_ms: float = 0.0  # when it connected; 0 if unknown
    timeout_ms_max: int = 0  # replaces the limit on the time of a transaction, unless 0

    def act_as(self, impersonated: str | None, now: float) -> None:
        """Set the user to impersonate, if any, at the start of a transaction or ROUTE.

        The servers check the right to impersonate. Raises ``GraphError`` if the client's token has
        expired.
        """
        self.impersonated = impersonated or ""
        if self.login.token_user is not None and now >= self.login.expires:
            raise GraphError(
                "The token has expired. Nothing was done; log on with a new one.",
                code=codes.TOKEN_EXPIRED,
            )

    def set_metadata(self, metadata: dict[str, Any] | None) -> None:
        """Keep a transaction's metadata for SHOW TRANSACTIONS, unless it is too large."""
        packed = _PACKER.pack(metadata) if metadata else b""
        self.metadata = packed if len(packed) <= limits.METADATA_BYTES_MAX else b""


def addresses_of(clients: dict[int, Client]) -> dict[int, str]:
    """Map client numbers to addresses. Gateways of all versions understand this form."""
    return {number: client.address for number, client in clients.copy().items()}


def metadata_of(clients: dict[int, Client]) -> dict[int, bytes]:
    """The packed transaction metadata of the clients that have some, by client number."""
    return {number: one.metadata for number, one in clients.copy().items() if one.metadata}


def connections_of(clients: dict[int, Client]) -> list[dict[str, Any]]:
    """The clients' data for ``dbms.listConnections``, in the form that gateways exchange."""
    return [
        {
            "number": number,
            "connected": client.connected,
            "connector": client.connector,
            "user": client.login.name,
            "login": client.login.number,
            "agent": client.agent,
            "gateway_address": client.gateway_address,
            "address": client.address,
        }
        for number, client in clients.copy().items()
    ]


def close_clients(clients: dict[int, Client], numbers: Iterable[int]) -> None:
    """Close the client connections with these numbers. Call this in the event loop."""
    for number in numbers:
        client = clients.get(number)
        if client is not None and client.transport is not None:
            client.transport.abort()
