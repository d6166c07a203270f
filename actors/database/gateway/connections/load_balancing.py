"""Spreads the plain Bolt connections of one port over the processes of a gateway.

The first process owns the port; the other processes are its *siblings*. It peeks at a connection's
first byte, and passes the socket to the sibling with the fewest connections. It keeps HTTP
connections, because HTTP transactions outlive their connections, and TLS connections, because they
may carry HTTP. It counts a passed connection as its own client until the sibling reports that the
connection has ended, so the limits hold for the gateway as a whole. These counts and the metrics
are lost when the first process ends, so its siblings end with it.

The processes talk over a Unix socket in Linux's abstract namespace, each from its event loop. Every
message is the number of a connection. The first process sends the number as an *offer*, and the
sibling echoes it to show that it is not stalled. The first process then sends the number with the
socket attached. When the connection ends, the sibling sends the number back.

A sibling opens a separate connection for each question that it asks the first process.
"""

import asyncio
import hashlib
import itertools
import socket
from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import closing, suppress
from functools import partial
from typing import TYPE_CHECKING

from rayft._lazy_modules import LazyModule
from rayft.actors.base import limits
from rayft.actors.base.logs import log
from rayft.actors.database.gateway.connections.admission import Admission, ConnectionSlot

if TYPE_CHECKING:
    from rayft.actors.database.rpc import connection as connections
else:
    connections = LazyModule("rayft.actors.database.rpc.connection")


# The first process serves this many clients itself before it passes any on, so that a small
# application needs no other process.
KEPT_MIN = 4
# How long a sibling process may take to answer the offer of a connection. A slower sibling gets no
# connections until it has answered.
OFFER_SECONDS = 0.25
# How long a login waits for the first process, which may have a queue of passwords to check.
QUESTION_SECONDS_MAX = limits.AUTHENTICATION_SECONDS_MAX
_NUMBER_BYTES = 8
_QUESTIONS = "-questions"  # the suffix of the socket for questions between processes


def meeting_place(secret: str) -> str:
    """The name of the Unix socket that links a gateway's processes, derived from their secret."""
    return "\0rayft-gateway-" + hashlib.sha256(secret.encode()).hexdigest()[:32]


async def ask_first(place: str, question: bytes) -> bytes:
    """Send a request to the gateway's first process, and return its answer.

    ``place`` comes from ``meeting_place``. The answer is empty if that process is gone or times
    out.
    """
    with suppress(OSError):  # includes TimeoutError
        async with asyncio.timeout(QUESTION_SECONDS_MAX):
            reader, writer = await asyncio.open_unix_connection(place + _QUESTIONS)
            with closing(writer):
                if connections.is_same_user(writer.get_extra_info("socket")):
                    writer.write(question)
                    writer.write_eof()
                    return await reader.read()
    return b""


async def answer_siblings(place: str, answer: Callable[[bytes], Awaitable[bytes]]) -> None:
    """Serve the requests that sibling processes send with ``ask_first``, until cancelled."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(OSError), closing(writer):
            if not connections.is_same_user(writer.get_extra_info("socket")):
                return
            if question := await asyncio.wait_for(reader.read(), QUESTION_SECONDS_MAX):
                writer.write(await answer(question))

    try:
        await (
            await asyncio.start_unix_server(
                serve, place + _QUESTIONS, backlog=limits.UNAUTHENTICATED_MAX
            )
        ).serve_forever()
    except OSError as error:
        log.warning("each process counts wrong passwords by itself", reason=str(error))


def _new_socket() -> socket.socket:
    return socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET | socket.SOCK_NONBLOCK)


class LoadBalancer:
    """Passes connections from a gateway's first process to its sibling processes.

    The constructor raises ``OSError`` if it cannot listen.
    """

    def __init__(self, place: str, admission: Admission) -> None:
        self._admission = admission
        self._loop = asyncio.get_running_loop()
        self._numbers = itertools.count()
        # For the link to each sibling process: the connections passed to it, by their numbers.
        self._siblings: dict[socket.socket, dict[int, ConnectionSlot]] = {}
        self._offers: dict[int, asyncio.Event] = {}  # the offers that are not answered yet
        self._silent: set[socket.socket] = set()  # the links whose last offer timed out
        self._listening = _new_socket()
        self._listening.bind(place)
        self._listening.listen()
        self._loop.add_reader(self._listening, self._accept)

    async def hand_over(self, accepted: socket.socket, slot: ConnectionSlot) -> bool:
        """Try to pass a connection to the least loaded sibling process; return True if passed.

        On success, this process closes its own copy of the socket.
        """
        responsive = [pair for pair in self._siblings.items() if pair[0] not in self._silent]
        if not responsive:
            return False
        link, passed = min(responsive, key=lambda pair: len(pair[1]))
        # The connections that this process serves itself, without the new one.
        own_count = sum(self._admission.counts()) - sum(map(len, self._siblings.values())) - 1
        if own_count < KEPT_MIN or own_count <= len(passed):
            return False
        number = next(self._numbers)
        passed[number] = slot
        self._offers[number] = asyncio.Event()
        try:
            link.send(number.to_bytes(_NUMBER_BYTES))
            async with asyncio.timeout(OFFER_SECONDS):
                await self._offers[number].wait()
            # A passed connection counts as a logged-in client. Stop passing at half the client
            # limit, so that connections that never log on cannot keep real clients out.
            if self._admission.is_half_full(slot.address):
                return False
            socket.send_fds(link, [number.to_bytes(_NUMBER_BYTES)], [accepted.fileno()])
        except OSError:  # the process is stalled, or has ended just now
            if link in self._siblings and not self._offers[number].is_set():
                self._silent.add(link)
            return False
        finally:
            del passed[number], self._offers[number]
        passed[number] = slot
        slot.mark_logged_in()
        accepted.close()
        return True

    def close(self) -> None:
        """Stop accepting sibling processes. Existing links stay open, so clients can finish."""
        if self._listening.fileno() >= 0:
            self._loop.remove_reader(self._listening)
            self._listening.close()

    def _accept(self) -> None:
        with suppress(OSError):
            link, _ = self._listening.accept()
            if not connections.is_same_user(link):
                link.close()
                return
            link.setblocking(False)
            self._siblings[link] = {}
            self._loop.add_reader(link, self._receive, link)

    def _receive(self, link: socket.socket) -> None:
        """Read a sibling's messages: each answers an offer, or reports a connection's end."""
        try:
            while data := link.recv(_NUMBER_BYTES):
                self._silent.discard(link)
                if offer := self._offers.get(number := int.from_bytes(data)):
                    offer.set()
                elif slot := self._siblings[link].pop(number, None):
                    slot.leave()
        except BlockingIOError:
            return
        except OSError:
            pass
        self._lose(link)

    def _lose(self, link: socket.socket) -> None:
        """Forget a sibling that has ended, and free the slots of its connections."""
        self._silent.discard(link)
        for number, slot in self._siblings.pop(link).items():
            if number not in self._offers:
                slot.leave()
        self._loop.remove_reader(link)
        link.close()


class Sibling:
    """Receives connections from a gateway's first process.

    ``take`` is called with each socket, and with a callback to call when that connection closes.

    ``orphaned`` is set when the first process has ended.
    """

    def __init__(
        self, place: str, take: Callable[[socket.socket, Callable[[], None]], None]
    ) -> None:
        self._place = place
        self._take = take
        self.orphaned = asyncio.Event()
        self._loop = asyncio.get_running_loop()
        self._link: socket.socket | None = None
        # Closed connections that are not yet reported to the first process.
        self._ended: deque[int] = deque()

    def connect(self) -> None:
        """Connect to the first process to receive connections, unless already connected."""
        if self._link is not None:
            self._tell()
            return
        link = _new_socket()
        if link.connect_ex(self._place) or not connections.is_same_user(link):
            link.close()
            return
        self._link = link
        log.info("a further process takes connections")
        self._loop.add_reader(link, self._receive, link)

    def close(self) -> None:
        """Stop receiving connections from the first process. Open connections are unaffected."""
        link = self._link
        self._link = None
        self._ended.clear()
        if link is not None:
            self._loop.remove_reader(link)
            link.close()

    def _receive(self, link: socket.socket) -> None:
        try:
            data, descriptors, _, _ = socket.recv_fds(link, _NUMBER_BYTES, 1)
        except BlockingIOError:
            return
        except OSError:
            data = b""
            descriptors = []
        ended = partial(self._end, int.from_bytes(data))
        if not data:
            self.close()
            self.orphaned.set()
        elif not descriptors:
            # No socket is attached: the message is only an offer, or this process has run out of
            # file descriptors.
            ended()
        else:
            accepted = socket.socket(fileno=descriptors[0])
            accepted.set_inheritable(False)
            self._take(accepted, ended)

    def _end(self, number: int) -> None:
        """Send a number back to the first process, to answer an offer or report a closing."""
        self._ended.append(number)
        self._tell()

    def _tell(self) -> None:
        """Send the queued numbers to the first process."""
        # After an error, the rest is sent later, or ``_receive`` notices that the link is closed.
        with suppress(OSError):
            while self._ended and self._link is not None:
                self._link.send(self._ended[0].to_bytes(_NUMBER_BYTES))
                self._ended.popleft()
