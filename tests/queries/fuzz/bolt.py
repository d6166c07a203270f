"""Spoiled conversations with a gateway:
``python -m tests.queries.fuzz.bolt --seconds 60 --seed 0``.

Each runs against a real session (``BoltProtocol``, behind a ``WebSocket`` if it begins like one),
router and protocol, with a server that pretends; no socket. What may come of it is an answer, an
error that is declared, or the end of the connection. A finding is anything else:

* an exception that nobody expected, or an error in the gateway's log;
* bytes sent to the client that are not whole messages of Bolt;
* a request that reaches a server before its client has logged in;
* more unsent bytes than the limits allow;
* a connection that neither waits for its client nor ends.

Each kind is printed once, with the seed of the shortest conversation that showed it; ``--seed N
--count 1`` repeats it.
"""

import argparse
import asyncio
import sys
import time
import traceback
from collections import Counter
from dataclasses import dataclass
from functools import partial
from random import Random
from typing import Any

import structlog
from structlog.testing import capture_logs

from rayft.actors.base import limits
from rayft.actors.base.formats import NEWEST
from rayft.actors.database.auth.authentication_settings import NO_AUTHENTICATION
from rayft.actors.database.gateway.cluster.router import Router
from rayft.actors.database.gateway.connections.admission import Admission, ConnectionSlot
from rayft.actors.database.gateway.connections.bolt_protocol import BoltProtocol, Services
from rayft.actors.database.gateway.connections.listener import is_http
from rayft.actors.database.gateway.connections.metrics import Metrics
from rayft.actors.database.gateway.connections.pages import Pages
from rayft.actors.database.gateway.http import routes
from rayft.actors.database.gateway.http.exchange import HttpExchange
from rayft.actors.database.gateway.security.authentication import Authenticator
from rayft.actors.database.rpc.codec import decode_replies, decode_requests
from rayft.actors.database.rpc.dialects import DIALECTS
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.rpc.requests import Cancel
from rayft.bolt.errors import ParameterError, RemoteProtocolError
from rayft.bolt.framing import Deframer
from rayft.bolt.records import decode_parameters
from tests.queries.fuzz.conversations import conversation
from tests.servers.gateway.pretending import PretendingServer

__all__ = ["Finding", "Fuzzer"]

TURNS_MAX = 2_000
# One piece of a result, and what is beside it.
UNSENT_BYTES_MAX = limits.WRITE_BUFFER_BYTES_MAX + limits.REPLY_BYTES_MAX + 64 * 1024


@dataclass(frozen=True, slots=True)
class Finding:
    """``kind`` tells findings apart; ``bytes`` is the length of the conversation."""

    seed: int
    bytes: int
    kind: str
    what: str

    def __str__(self) -> str:
        return f"seed {self.seed}, {self.bytes} bytes: {self.what}"


class Socket(asyncio.Transport):
    """A transport whose client reads when it is told to."""

    def __init__(self) -> None:
        super().__init__()
        self.protocol: asyncio.Protocol
        self.sent: list[bytes] = []
        self.unsent = self.unsent_max = 0
        self.closing = False
        self.reading = True
        self._high = 64 * 1024
        self._paused = False

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if self.closing:
            return
        self.sent.append(bytes(data))
        self.unsent += len(data)
        self.unsent_max = max(self.unsent_max, self.unsent)
        if self.unsent > self._high and not self._paused:
            self._paused = True
            self.protocol.pause_writing()

    def set_protocol(self, protocol: Any) -> None:
        self.protocol = protocol

    def client_reads(self) -> None:
        self.unsent = 0
        if self._paused:
            self._paused = False
            self.protocol.resume_writing()

    def close(self) -> None:
        self.closing = True

    def abort(self) -> None:
        self.closing = True

    def is_closing(self) -> bool:
        return self.closing

    def is_reading(self) -> bool:
        return self.reading

    def pause_reading(self) -> None:
        self.reading = False

    def resume_reading(self) -> None:
        self.reading = True

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        self._high = high or self._high


class Fuzzer:
    """One gateway for all conversations. Belongs to the running event loop."""

    def __init__(self) -> None:
        self.outcomes: Counter[str] = Counter()
        self._slots: dict[int, ConnectionSlot] = {}
        self._early: list[str] = []
        self._errors: list[dict[str, Any]] = []
        self._admission = Admission(unauthenticated_max=9, clients_max=9, clients_per_address_max=9)
        self.router = Router(1, self._send, asyncio.get_running_loop(), replication_timeout_s=20.0)
        self._authenticator = Authenticator(self.router, NO_AUTHENTICATION)
        self._server = PretendingServer(lambda data: self.router.on_replies(decode_replies(data)))
        self.router.meet(Introduction("server", 1, 1, self._server, format=NEWEST))
        self.router.on_announcement(1, 1, 1)
        asyncio.get_running_loop().set_exception_handler(
            lambda _, context: self._errors.append(context)
        )

    def _send(self, server: Introduction, data: bytes) -> None:
        for request in decode_requests(data):
            slot = self._slots.get(request.connection)
            if isinstance(request, Cancel):
                continue
            self.outcomes["requests served"] += 1
            if (statement := getattr(request, "statement", None)) and statement.parameters:
                try:
                    decode_parameters(statement.parameters, DIALECTS[statement.dialect])
                except ParameterError, RemoteProtocolError:
                    self.outcomes["bad parameters"] += 1
            if slot and not slot.authenticated:
                self._early.append(f"{type(request).__name__} before the login")
        server.handle.submit.remote(0, data)

    async def run(self, seed: int) -> Finding | None:
        """One conversation."""
        pieces = conversation(Random(seed))
        self._early.clear()
        self._errors.clear()
        with capture_logs() as logs:
            try:
                problem = await self._talk(seed, pieces)
            except Exception as error:
                problem = _described(error)
        logs = [entry for entry in logs if entry["log_level"] in ("error", "critical")]
        for entry in logs:
            problem = problem or _described(entry.get("exc_info")) or str(entry)
        for context in self._errors:
            problem = problem or _described(context.get("exception")) or str(context)
        problem = problem or next(iter(self._early), "")
        if not problem:
            return None
        kind = "\n".join(problem.splitlines()[-3:])
        return Finding(seed, sum(map(len, pieces)), kind, problem)

    async def _talk(self, seed: int, pieces: list[bytes]) -> str:
        socket, random = Socket(), Random(~seed)
        slot = self._admission.arrive("10.0.0.1", 0.0, socket.abort)
        self._slots = {seed + 1: slot}
        services = Services(self.router, self._authenticator)
        session = BoltProtocol(seed + 1, services, lambda _: slot.leave(), slot)
        socket.protocol = session
        http = is_http(pieces[0]) if pieces else False
        if http:
            answer = partial(
                routes.answer,
                queries=lambda exchange: exchange.respond(404, {}, ""),
                pages=lambda: Pages(self.router, self._authenticator, Metrics(self.router)),
                new_session=lambda: session,
                origins=(),
            )
            socket.protocol = HttpExchange(slot, False, answer)
        socket.protocol.connection_made(socket)
        for piece in pieces:
            if not await self._until_it_reads(socket, random):
                break
            socket.protocol.data_received(piece)
            for _ in range(random.choice((0, 1, 10, 10))):
                await asyncio.sleep(0)
        stuck = await self._until_quiet(socket, session, random)
        self.outcomes["closed by the gateway" if socket.closing else "open to the end"] += 1
        if not socket.closing:
            socket.protocol.eof_received()
        socket.protocol.connection_lost(None)
        for _ in range(3):
            await asyncio.sleep(0)
        self.outcomes["logged in"] += slot.authenticated
        if stuck:
            return "the session neither waits for its client nor ends"
        if socket.unsent_max > UNSENT_BYTES_MAX:
            return f"{socket.unsent_max} bytes were not sent yet"
        return "" if http else _check_output(b"".join(socket.sent))

    async def _until_it_reads(self, socket: Socket, random: Random) -> bool:
        """Whether the gateway wants more of the client."""
        for _ in range(TURNS_MAX):
            if socket.closing or socket.reading:
                break
            if random.random() < 0.5:
                socket.client_reads()
            await asyncio.sleep(0)
        return not socket.closing and socket.reading

    async def _until_quiet(self, socket: Socket, session: BoltProtocol, random: Random) -> bool:
        """Let the session answer what it has; whether it does not come to an end."""
        quiet = 0
        for _ in range(TURNS_MAX):
            if random.random() < 0.3:
                socket.client_reads()
            sent = len(socket.sent)
            await asyncio.sleep(0)
            waiting = (
                not self.router._waiting or not session.session.busy or len(socket.sent) == sent
            )
            quiet = quiet + 1 if waiting and len(socket.sent) == sent and not socket.unsent else 0
            if socket.closing or quiet > 12:
                return False
        return True


def _described(error: Any) -> str:
    if error is True:
        error = sys.exc_info()[1]
    if not isinstance(error, BaseException):
        return ""
    return "".join(traceback.format_exception(error))


def _check_output(data: bytes) -> str:
    """What is wrong with the bytes that a client was sent."""
    if len(data) <= 4 or data[:4] == b"\0\0\1\xff":
        return ""  # the version, or a manifest, whose end is the client's business
    deframer = Deframer(2**31)
    for body in deframer.receive(data[4:]):
        if body[:1] not in (b"\xb0", b"\xb1") or body[1:2] not in (
            b"\x70",
            b"\x71",
            b"\x7e",
            b"\x7f",
        ):
            return f"this is no answer: {body[:20]!r}"
    return "the last message is cut" if deframer.mid_message else ""


async def fuzz(seed: int, count: int, seconds: float) -> tuple[dict[str, Finding], str]:
    """Findings by their kinds, and what there was to tell."""
    fuzzer = Fuzzer()
    kinds: dict[str, Finding] = {}
    begin, done, found = time.monotonic(), 0, 0
    while done < count and time.monotonic() - begin < seconds:
        finding = await fuzzer.run(seed + done)
        done += 1
        if finding is not None:
            found += 1
            known = kinds.get(finding.kind)
            if known is None or finding.bytes < known.bytes:
                kinds[finding.kind] = finding
    outcomes = ", ".join(f"{number} {what}" for what, number in fuzzer.outcomes.items())
    return kinds, f"{done} conversations: {outcomes}; {found} findings of {len(kinds)} kinds"


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.queries.fuzz.bolt", description=__doc__)
    parser.add_argument("--seed", type=int, default=0, help="of the first conversation")
    parser.add_argument("--count", type=int, default=10**9, help="how many")
    parser.add_argument("--seconds", type=float, default=60.0, help="the time limit")
    given = parser.parse_args()
    structlog.configure(cache_logger_on_first_use=False)
    kinds, summary = asyncio.run(fuzz(given.seed, given.count, given.seconds))
    for finding in kinds.values():
        print(f"--- {finding}\n")
    print(summary)
    return 1 if kinds else 0


if __name__ == "__main__":
    sys.exit(main())
