"""Lets the server loop wait for data on all its channels at once.

So a message wakes only the thread that handles it. Other threads can end the wait when they bring
work.
"""

import selectors
import socket
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from rayft.actors.database.rpc.connection import Connection


# The upper limit on one ``select`` timeout. A server's loop normally wakes much sooner.
WAIT_SECONDS_MAX = 60.0

Take = Callable[[bytes], bool]


class Poller:
    """The connections on which the server loop receives. Any thread may ``add`` and ``wake``."""

    def __init__(self) -> None:
        self._selector = selectors.DefaultSelector()
        self._woken, self._waking = socket.socketpair()
        self._waking.setblocking(False)
        self._added: deque[tuple[Connection, Take, Callable[[], None]]] = deque()
        self._selector.register(self._woken, selectors.EVENT_READ, self._on_woken)

    def add(self, connection: Connection, take: Take, ended: Callable[[], None]) -> None:
        """Pass received data to ``take``, until it returns False or the connection ends.

        Then ``ended`` is called, which must release the connection.
        """
        self._added.append((connection, take, ended))
        self.wake()

    def wake(self) -> None:
        with suppress(OSError):  # wake-ups are already pending, or the poller is closed
            self._waking.send(b"\0")

    def wait(self, seconds: float) -> list[Callable[[], None]]:
        """Wait up to ``seconds`` for data, and return a callback for each readable socket."""
        return [key.data for key, _ in self._selector.select(min(seconds, WAIT_SECONDS_MAX))]

    def close(self) -> None:
        """Free the descriptors, once nobody waits."""
        for one in (self._selector, self._waking, self._woken):
            one.close()

    def _on_woken(self) -> None:
        self._woken.recv(256)
        while self._added:
            added = self._added.popleft()
            receive = partial(self._receive, *added)
            self._selector.register(added[0], selectors.EVENT_READ, receive)
            # Data that arrived with the handshake is already buffered, so ``select`` would miss it.
            receive()

    def _receive(self, connection: Connection, take: Take, ended: Callable[[], None]) -> None:
        data = connection.receive_at_once()
        # None means that nothing has arrived yet, and empty data that the connection has ended.
        if data is not None and not (data and take(data)):
            self._selector.unregister(connection)
            ended()
