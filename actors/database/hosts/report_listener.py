"""Answers at a host's channel port while the host runs no server.

The host may be starting, be waiting, or have been refused. Other hosts must still learn that it is
there and what data it has. So the listener gives callers the host's report (``report.py``), and
tells them that the actors which they knew at this address have died.

It takes only bridged calls (``rpc/bridge.py``) from callers that prove the cluster's token. It
records which callers have data, and which have another token.
"""

import itertools
import socket
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Self

from cachetools import TTLCache
from msgspec import to_builtins

from rayft.actors.database.hosts.report import HostReport
from rayft.actors.database.rpc.bridge import answer_calls, bridge_secrets
from rayft.actors.database.rpc.channels import UNAUTHENTICATED_MAX, UNAUTHENTICATED_SECONDS_MAX
from rayft.actors.database.rpc.connection import Connection, accept_encryption, tune
from rayft.actors.database.rpc.frames import (
    CONFIRMATION_BYTES,
    GREETING_BYTES,
    CallerKind,
    Greeting,
    HandshakeError,
)

# Each other host needs a connection for its command, its server and each gateway process.
CONNECTIONS_MAX = 256
_WAKE_SECONDS = 0.2
# A caller with another token is reported for this time, which outlasts the pause between its calls.
REJECTED_SECONDS = 15.0
# Stands for a host that has looked for a server here, and has not said whether it has data.
UNNAMED = "unnamed"


class ReportListener:
    """Listens at ``host`` and ``port`` within a ``with`` block.

    ``report`` gives the answer to the call ``vacant_address``, with the host's logs if its argument
    is true. The constructor raises ``OSError`` if the port cannot be used.
    """

    def __init__(self, host: str, port: int, report: Callable[[bool], HostReport]) -> None:
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        self._listener = socket.create_server(
            (host, port), family=family, backlog=UNAUTHENTICATED_MAX
        )
        self._listener.settimeout(_WAKE_SECONDS)
        self._report = report
        self._accepted: set[socket.socket] = set()
        self._closing = threading.Event()
        self._thread = threading.Thread(target=self._accept, name="report-listener", daemon=True)
        self._callers: dict[int, str] = {}  # by the number of the connection; "" without data
        self._numbers = itertools.count()
        self._rejected: TTLCache[str, None]
        self._rejected = TTLCache(CONNECTIONS_MAX, REJECTED_SECONDS, time.monotonic)
        self._lock = threading.Lock()  # for ``_rejected``

    @property
    def callers(self) -> set[str]:
        """The endpoints of the hosts with data that have called, and perhaps ``UNNAMED``."""
        return set(self._callers.copy().values()) - {""}

    @property
    def rejected(self) -> list[str]:
        """The IP addresses of the hosts that have lately called with another token."""
        with self._lock:
            return sorted(self._rejected)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._closing.set()
        self._thread.join()
        self._listener.close()
        for accepted in self._accepted.copy():
            with suppress(OSError):
                accepted.shutdown(socket.SHUT_RDWR)

    def _accept(self) -> None:
        while not self._closing.is_set():
            try:
                accepted, _ = self._listener.accept()
            except OSError:
                self._closing.wait(_WAKE_SECONDS / 10)
                continue
            if len(self._accepted) >= CONNECTIONS_MAX:
                accepted.close()
                continue
            self._accepted.add(accepted)
            threading.Thread(target=self._serve, args=(accepted,), daemon=True).start()

    def _serve(self, accepted: socket.socket) -> None:
        with accepted, suppress(HandshakeError, OSError, ValueError):
            tune(accepted)
            accepted.settimeout(UNAUTHENTICATED_SECONDS_MAX)
            connection = Connection(accepted, accept_encryption(accepted))
            try:
                self._check_caller(connection, accepted.getpeername()[0])
                answer_calls(connection, partial(self._answer, next(self._numbers)))
            finally:
                connection.release()
        self._accepted.discard(accepted)

    def _answer(self, caller: int, method: str, arguments: Sequence[Any]) -> tuple[str, Any]:
        """Answer a bridged call, and record the caller. Return the outcome's kind and value."""
        if method == "introductions":
            self._callers.setdefault(caller, UNNAMED)
            return "returned", []
        if method == "vacant_address":
            if arguments:
                # The argument is the caller's endpoint, or empty if the caller has no data.
                self._callers[caller] = str(arguments[0])
            else:  # the caller only wants to know
                self._callers.setdefault(caller, "")
            return "returned", to_builtins(self._report(not arguments))
        return "died", None

    def _check_caller(self, connection: Connection, address: str) -> None:
        """Raise ``HandshakeError`` unless the caller is a bridge that knows the token."""
        greeting = Greeting.decode(
            connection.receive_exactly(GREETING_BYTES, UNAUTHENTICATED_SECONDS_MAX)
        )
        if greeting.caller is not CallerKind.BRIDGE:
            raise HandshakeError("no server runs here yet")
        secret = greeting.choose(bridge_secrets())
        if not greeting.hints_at(secret):
            with self._lock:
                self._rejected[address] = None
        answer = greeting.answer(secret)
        connection.send(answer)
        confirmation = connection.receive_exactly(CONFIRMATION_BYTES, UNAUTHENTICATED_SECONDS_MAX)
        greeting.check(secret, answer, confirmation)
