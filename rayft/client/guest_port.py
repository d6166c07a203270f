"""The port that ``serve`` opens for a shared directory.

The handle binds the port, and lends the listening socket to the process that serves the directory.
That process accepts the clients for as long as the connection that brought the socket is open. So
the port ends with its handle, and keeps its number when another process takes over.
"""

from __future__ import annotations

import os
import selectors
import socket
import threading
from collections.abc import Callable
from contextlib import ExitStack, suppress
from weakref import WeakSet

from rayft.actors.base.errors import RayftError
from rayft.actors.launch.in_process.directory_sharing import ACCEPTED, BACKLOG, HOST

LEND_SECONDS_MAX = 30.0
CLOSE_SECONDS_MAX = 3.0
POLL_SECONDS = 0.25

_PORTS: WeakSet[GuestPort] = WeakSet()


class GuestPort:
    """A loopback port. ``connect`` returns a connection on which the server expects its socket.

    Raises ``OSError`` or ``RayftError``.
    """

    def __init__(self, port: int, connect: Callable[[], socket.socket]) -> None:
        self._connect = connect
        self.closed = threading.Event()
        with ExitStack() as cleanup:
            self._listening = socket.create_server((HOST, port), backlog=BACKLOG)
            cleanup.enter_context(self._listening)
            self._listening.setblocking(False)
            self.number: int = self._listening.getsockname()[1]
            self._loan = self._lend()
            cleanup.pop_all()
        _PORTS.add(self)
        self._thread = threading.Thread(target=self._keep_lent, name="rayft port", daemon=True)
        self._thread.start()

    def close(self) -> None:
        """Close the port, and wait until the server has ended the port's connections."""
        self.closed.set()
        with suppress(OSError):
            self._loan.shutdown(socket.SHUT_WR)
        self._thread.join(CLOSE_SECONDS_MAX)

    def leave_to_parent(self) -> None:
        """In a forked child, close the copies of the sockets, so that they end with the parent."""
        self.closed = threading.Event()
        self.closed.set()
        self._loan.close()
        self._listening.close()

    def _lend(self) -> socket.socket:
        with ExitStack() as cleanup:
            loan = cleanup.enter_context(self._connect())
            loan.settimeout(LEND_SECONDS_MAX)
            _await_acceptance(loan)
            socket.send_fds(loan, [ACCEPTED], [self._listening.fileno()])
            _await_acceptance(loan)
            loan.settimeout(None)
            cleanup.pop_all()
        return loan

    def _keep_lent(self) -> None:
        with self._listening, selectors.DefaultSelector() as clients:
            clients.register(self._listening, selectors.EVENT_READ)
            while not self.closed.is_set():
                with self._loan, suppress(OSError):
                    self._loan.recv(1)  # returns when the server has closed the connection
                # Only a client's arrival starts the next server, so a stopped one stays stopped.
                if not self.closed.is_set() and clients.select(POLL_SECONDS):
                    try:
                        self._loan = self._lend()
                    except OSError, RayftError:
                        with suppress(OSError):
                            self._listening.accept()[0].close()
            self._loan.close()


def _await_acceptance(loan: socket.socket) -> None:
    if loan.recv(1) != ACCEPTED:
        raise ConnectionResetError("the serving process has ended")


def _after_fork() -> None:
    for port in _PORTS:
        port.leave_to_parent()


os.register_at_fork(after_in_child=_after_fork)
