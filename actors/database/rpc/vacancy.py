"""The channel port of a host that has no data, and no server yet (``launch/empty_host.py``).

It takes only bridged calls, with the usual proof of the token. It tells other empty hosts that it
is empty, and the cluster that the actors which it knew at this address have died.
"""

from __future__ import annotations

import socket
import threading
import time
from contextlib import suppress
from math import inf
from typing import Any, Self

from rayft.actors.database.rpc.bridge import answer_calls, bridge_secrets
from rayft.actors.database.rpc.channels import STRANGER_SECONDS_MAX, STRANGERS_MAX
from rayft.actors.database.rpc.connection import Connection, accept_encryption, tune
from rayft.actors.database.rpc.frames import (
    CONFIRMATION_BYTES,
    GREETING_BYTES,
    CallerKind,
    Greeting,
    HandshakeError,
)

__all__ = ["Vacancy"]

# Each other host needs a connection for its command, its server and each gateway process.
CONNECTIONS_MAX = 256
_WAKE_SECONDS = 0.2


class Vacancy:
    """Listens at ``host`` and ``port`` within a ``with`` block, for the entry with ``address``.

    The constructor raises ``OSError`` if the port cannot be used.
    """

    def __init__(self, host: str, port: int, address: str) -> None:
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        self._listener = socket.create_server((host, port), family=family, backlog=STRANGERS_MAX)
        self._listener.settimeout(_WAKE_SECONDS)
        self._address = address
        self._accepted: set[socket.socket] = set()
        self._closing = threading.Event()
        self._thread = threading.Thread(target=self._accept, name="vacancy", daemon=True)
        self.called_at = -inf  # when a supervisor has last looked for a server here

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
            accepted.settimeout(STRANGER_SECONDS_MAX)
            connection = Connection(accepted, accept_encryption(accepted))
            try:
                _check_caller(connection)
                answer_calls(connection, self._answer)
            finally:
                connection.release()
        self._accepted.discard(accepted)

    def _answer(self, method: str) -> tuple[str, Any]:
        if method == "introductions":
            self.called_at = time.monotonic()
            return "returned", []
        if method == "vacant_address":
            return "returned", self._address
        return "died", None


def _check_caller(connection: Connection) -> None:
    """Raise ``HandshakeError`` unless the caller is a bridge that knows the token."""
    greeting = Greeting.decode(connection.receive_exactly(GREETING_BYTES, STRANGER_SECONDS_MAX))
    if greeting.caller is not CallerKind.BRIDGE:
        raise HandshakeError("no server runs here yet")
    secret = greeting.choose(bridge_secrets())
    answer = greeting.answer(secret)
    connection.send(answer)
    confirmation = connection.receive_exactly(CONFIRMATION_BYTES, STRANGER_SECONDS_MAX)
    greeting.check(secret, answer, confirmation)
