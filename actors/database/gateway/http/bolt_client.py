"""An in-process Bolt client, which exchanges protocol bytes with a session without a socket.

An HTTP request is thus an ordinary Bolt client, so authentication, limits, routing and metrics are
implemented once. ``BoltClient`` acts as the session's transport. An unread result pauses the
session, as a full socket would.
"""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Mapping
from typing import Any, Final

from rayft.actors.base import limits
from rayft.actors.database.gateway.cluster.client import Login
from rayft.actors.database.gateway.connections.bolt_protocol import BoltProtocol
from rayft.actors.database.gateway.session.failures import RequestFailed
from rayft.bolt.framing import Deframer
from rayft.bolt.handshake import MAGIC
from rayft.bolt.hydration import packer_for
from rayft.bolt.limits import RESULTS
from rayft.bolt.messages import Failure, Record, RequestTag, Success
from rayft.bolt.records import encode_request, unpack_message
from rayft.bolt.versions import PREFERENCE, PROTOCOLS

_NEWEST: Final = PREFERENCE[0]
DIALECT: Final = PROTOCOLS[_NEWEST].dialect
# Bolt's handshake has room for four versions. Only the first is offered.
_HANDSHAKE = MAGIC + bytes((0, 0, _NEWEST[1], _NEWEST[0])) + bytes(12)
_VERSION_BYTES = 4

# The number of rows that are decoded before the event loop serves other clients.
ROWS_AT_ONCE = 200

_pack = packer_for(DIALECT).pack
_PULL_ALL = encode_request(RequestTag.PULL, _pack({"n": -1}))


class BoltFailure(RequestFailed):
    """A Bolt request of the Query API failed, or its session has ended."""


class BoltClient(asyncio.Transport):
    """The in-process transport of a Bolt session for one HTTP client.

    ``ends`` has the addresses of both ends of the client's connection.
    """

    def __init__(self, session: BoltProtocol, ends: Mapping[str, Any]) -> None:
        super().__init__()
        self._session = session
        self._extra_info = {**ends, "connector": "http"}
        self._greeted = False
        self._deframer = Deframer(RESULTS.message_bytes_max)
        self._answers: deque[bytes] = deque()
        self._unread_bytes = 0
        self._news = asyncio.Event()  # set when answers arrive, or the session ends
        self._closing = False
        self.summary: dict[str, Any] = {}  # the summary of the last result
        session.connection_made(self)
        session.data_received(_HANDSHAKE)

    @property
    def login(self) -> Login:
        return self._session.session.client.login

    @property
    def database(self) -> str:
        """The database in which the newest query has run, which a USE clause may have chosen."""
        return self._session.session.reached_database

    # ----------------------------------------------------------------- requests

    async def log_on(self, token: Mapping[str, str], agent: str) -> None:
        """Send HELLO and LOGON. Raises ``BoltFailure``, as all requests do."""
        hello = encode_request(RequestTag.HELLO, _pack({"user_agent": agent}))
        self._session.data_received(hello + encode_request(RequestTag.LOGON, _pack(dict(token))))
        await self._succeeded()
        await self._succeeded()

    async def begin(self, extra: Mapping[str, Any]) -> None:
        """Begin an explicit transaction with the given extra fields."""
        await self._ask(RequestTag.BEGIN, _pack(dict(extra)))

    async def commit(self) -> str:
        """Commit the explicit transaction, and return its bookmark."""
        return str((await self._ask(RequestTag.COMMIT)).get("bookmark", ""))

    async def rollback(self) -> None:
        await self._ask(RequestTag.ROLLBACK)

    async def reset(self) -> None:
        """Send RESET after a failed query, which also ends the transaction that it was in."""
        await self._next()  # skip the IGNORED response to the failed query's PULL
        await self._ask(RequestTag.RESET)

    async def run(self, query: str, parameters: bytes, extra: Mapping[str, Any]) -> list[str]:
        """Start a query, and return the names of its columns. ``rows`` yields its rows."""
        run = encode_request(RequestTag.RUN, _pack(query), parameters, _pack(dict(extra)))
        self._session.data_received(run + _PULL_ALL)
        fields: list[str] = (await self._succeeded())["fields"]
        return fields

    async def rows(self) -> AsyncIterator[list[list[Any]]]:
        """Yield the query's rows in batches. ``summary`` is set after the last one."""
        rows: list[list[Any]] = []
        while True:
            message = await self._next()
            if isinstance(message, Record):
                rows.append(message.values)
                if len(rows) < ROWS_AT_ONCE and self._answers:
                    continue
            if rows:
                yield rows
                rows = []
                await asyncio.sleep(0)
            if not isinstance(message, Record):
                self.summary = _checked(message)
                return

    async def _ask(self, tag: RequestTag, *fields: bytes) -> dict[str, Any]:
        self._session.data_received(encode_request(tag, *fields))
        return await self._succeeded()

    async def _succeeded(self) -> dict[str, Any]:
        return _checked(await self._next())

    async def _next(self) -> Any:
        """Wait for the session's next message, and decode it."""
        while not self._answers:
            if self._closing:
                raise BoltFailure(
                    "Neo.TransientError.General.DatabaseUnavailable",
                    "The server ended this session: it is being stopped, or the client was idle "
                    "for too long.",
                )
            self._news.clear()
            await self._news.wait()
        body = self._answers.popleft()
        self._unread_bytes -= len(body)
        if not self._answers and not self._closing:
            self._session.resume_writing()
        return unpack_message(body, DIALECT)

    # ----------------------------------------------------------------- the session's transport

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if not self._greeted:
            data = data[_VERSION_BYTES:]  # skip the negotiated version; only one was offered
            self._greeted = True
        bodies = self._deframer.receive(bytes(data))
        self._answers.extend(bodies)
        self._unread_bytes += sum(map(len, bodies))
        if self._unread_bytes > limits.WRITE_BUFFER_BYTES_MAX:
            self._session.pause_writing()
        self._news.set()

    def close(self) -> None:
        """End the Bolt session with its running query and open transaction."""
        if not self._closing:
            self._closing = True
            self._news.set()
            asyncio.get_running_loop().call_soon(self._session.connection_lost, None)

    def abort(self) -> None:
        self.close()

    def is_closing(self) -> bool:
        return self._closing

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return self._extra_info.get(name, default)

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Ignore the limits, because this transport has a fixed one."""

    # Requests are sent one at a time, so reading needs no flow control.

    def pause_reading(self) -> None:
        pass

    def resume_reading(self) -> None:
        pass


def _checked(message: Any) -> dict[str, Any]:
    if isinstance(message, Success):
        return message.metadata
    if isinstance(message, Failure):
        raise BoltFailure(message.code, message.message)
    raise AssertionError(f"{type(message).__name__} is not a valid response to this request")
