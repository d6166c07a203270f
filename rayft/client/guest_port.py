"""The TCP port that ``Database.serve`` opens for a directory that several processes share.

Only one process serves a shared directory, and the others are its guests (``shared.py``). The
handle binds the port itself, and passes the listening socket to the serving process over a Unix
socket. That process accepts clients for as long as this control connection is open. So the port is
closed with its handle, and keeps its number when another process takes over the directory.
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
    """A loopback port whose clients are accepted by the process that serves the directory.

    ``connect`` opens a control connection, on which that process expects the listening socket.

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
            self._control = self._pass_socket()
            cleanup.pop_all()
        _PORTS.add(self)
        self._thread = threading.Thread(target=self._follow_servers, name="rayft port", daemon=True)
        self._thread.start()

    def close(self) -> None:
        """Close the port, and wait until the server has ended the port's connections."""
        self.closed.set()
        with suppress(OSError):
            self._control.shutdown(socket.SHUT_WR)
        self._thread.join(CLOSE_SECONDS_MAX)

    def leave_to_parent(self) -> None:
        """In a forked child, close the copies of the sockets, so that they end with the parent."""
        self.closed = threading.Event()
        self.closed.set()
        self._control.close()
        self._listening.close()

    def _pass_socket(self) -> socket.socket:
        """Pass the listening socket to the serving process, and return the control connection."""
        with ExitStack() as cleanup:
            control = cleanup.enter_context(self._connect())
            control.settimeout(LEND_SECONDS_MAX)
            _await_acceptance(control)
            socket.send_fds(control, [ACCEPTED], [self._listening.fileno()])
            _await_acceptance(control)
            control.settimeout(None)
            cleanup.pop_all()
        return control

    def _follow_servers(self) -> None:
        """Pass the socket to the next serving process whenever one has ended. Runs in a thread."""
        with self._listening, selectors.DefaultSelector() as clients:
            clients.register(self._listening, selectors.EVENT_READ)
            while not self.closed.is_set():
                with self._control, suppress(OSError):
                    self._control.recv(1)  # returns when the server has closed the connection
                # Only a client's arrival starts the next server, so a stopped one stays stopped.
                if not self.closed.is_set() and clients.select(POLL_SECONDS):
                    try:
                        self._control = self._pass_socket()
                    except OSError, RayftError:
                        with suppress(OSError):
                            self._listening.accept()[0].close()
            self._control.close()


def _await_acceptance(control: socket.socket) -> None:
    if control.recv(1) != ACCEPTED:
        raise ConnectionResetError("the serving process has ended")


def _after_fork() -> None:
    for port in _PORTS:
        port.leave_to_parent()


os.register_at_fork(after_in_child=_after_fork)
