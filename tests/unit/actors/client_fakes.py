"""A client that speaks Bolt to a session byte by byte."""

import asyncio
from typing import Any

from router_fakes import Servers

from rayft.actors.database.gateway.connections.bolt_protocol import BoltProtocol, Services
from rayft.actors.database.gateway.connections.cohort import Cohort
from rayft.actors.database.gateway.security.authentication import Authenticator
from rayft.actors.database.rpc.requests import Request
from rayft.bolt.packer import Packer
from tests.support.make_request import Autocommit, is_autocommit

HANDSHAKE = bytes.fromhex("6060b017 00000405 00000000 00000000 00000000")
HELLO = (0x01, {"user_agent": "x/1"})
LOGON = (0x6A, {"scheme": "none"})
RESET = (0x0F,)
SUCCESS, FAILURE = b"\xb1\x70", b"\xb1\x7f"


class Client(asyncio.Transport):
    """The other end of a session: what it has sent is taken in, what it was told is kept."""

    def __init__(self, servers: Servers, number: int = 1, cohort: Cohort | None = None) -> None:
        super().__init__()
        self.servers = servers
        self.told = b""
        self.gone = self.is_paused = False
        router = servers.router
        services = Services(router, Authenticator(router), cohort=cohort or Cohort())
        self.session = BoltProtocol(number, services)
        self.session.connection_made(self)

    def write(self, data: Any) -> None:
        self.told += bytes(data)

    def is_reading(self) -> bool:
        return True

    def is_closing(self) -> bool:
        return self.gone

    def pause_reading(self) -> None:
        self.is_paused = True

    def resume_reading(self) -> None:
        self.is_paused = False

    def abort(self) -> None:
        self.gone = True

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None: ...

    def close(self) -> None: ...

    def send(self, *messages: tuple[Any, ...], together: bool = False) -> None:
        """``together``: all in one piece, as drivers do."""
        self.told = b""
        sent = b""
        for tag, *fields in messages:
            body = bytes([0xB0 + len(fields), tag]) + b"".join(map(Packer().pack, fields))
            sent += len(body).to_bytes(2) + body + b"\0\0"
            if not together:
                self.session.data_received(sent)
                sent = b""
        if sent:
            self.session.data_received(sent)

    async def ask(self, query: str, kind: Any, *, together: bool = False, **extra: Any) -> Request:
        """Send a query, which a server is asked to do; what it was asked."""
        self.send((0x10, query, {}, extra), (0x3F, {"n": -1}), together=together)
        _, request = await self.servers.next()
        assert is_autocommit(request) if kind is Autocommit else type(request) is kind
        return request


async def connected(servers: Servers) -> Client:
    """A client that has logged on, of a gateway that knows a leader."""
    servers.elect(2, 5)
    client = Client(servers)
    client.session.data_received(HANDSHAKE)
    client.send(HELLO, LOGON)
    await servers.quiet()
    return client
