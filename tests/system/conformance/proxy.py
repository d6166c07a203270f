"""A man in the middle that makes a driver speak one version of Bolt.

Drivers offer versions in the first 20 bytes of a connection and take the best one that the server
knows; none lets its user choose. The proxy puts other offers in the place of the driver's own, and
passes on everything else as it is. So the server believes that the client speaks one version only,
and the driver, which did offer that version, gets it.

With neo4j:// the driver would leave the proxy, since the server tells it the servers' own
addresses. So there is a proxy before each server, on a port with as many digits, and the addresses
are replaced on their way back. Nothing else of the stream changes, not even its length.
"""

import socket
import threading
from collections.abc import Mapping

__all__ = ["Proxy", "offer"]

MAGIC_BYTES = 4
HANDSHAKE_BYTES = 20
CHUNK_BYTES = 64 * 1024


def offer(version: tuple[int, int]) -> bytes:
    """The four slots of a client that speaks ``version`` alone."""
    major, minor = version
    return bytes([0, 0, minor, major]) + bytes(12)


class Proxy:
    """Listens on a ``port`` of 127.0.0.1 for the server behind ``target``; ``close`` it.

    replaces: ports of servers that the client is to see as other ones.
    """

    def __init__(self, target: int, slots: bytes) -> None:
        self._target, self._slots = target, slots
        self.replaces: Mapping[int, int] = {}
        self._listener = _listen(len(str(target)))
        self.port = int(self._listener.getsockname()[1])
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        # A blocked accept() would keep the port; shutdown wakes it.
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self) -> None:
        while True:
            try:
                client, _ = self._listener.accept()
            except OSError:
                return
            threading.Thread(target=self._serve, args=(client,), daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        try:
            server = socket.create_connection(("127.0.0.1", self._target))
        except OSError:
            client.close()
            return
        for each in (client, server):
            each.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        back = threading.Thread(target=self._back, args=(server, client), daemon=True)
        back.start()
        opening = _exactly(client, HANDSHAKE_BYTES)
        if len(opening) == HANDSHAKE_BYTES:
            server.sendall(opening[:MAGIC_BYTES] + self._slots)
            _copy(client, server)
        _end(server)
        back.join()
        client.close()
        server.close()

    def _back(self, server: socket.socket, client: socket.socket) -> None:
        while data := _receive(server):
            for real, ours in self.replaces.items():
                data = data.replace(b"127.0.0.1:%d" % real, b"127.0.0.1:%d" % ours)
            if not _send(client, data):
                break
        _end(client)


def _listen(digits: int) -> socket.socket:
    """A listener on a free port with the given number of digits."""
    while True:
        listener = socket.create_server(("127.0.0.1", 0))
        if len(str(listener.getsockname()[1])) == digits:
            return listener
        listener.close()


def _exactly(source: socket.socket, size: int) -> bytes:
    data = b""
    while len(data) < size and (more := _receive(source, size - len(data))):
        data += more
    return data


def _copy(source: socket.socket, target: socket.socket) -> None:
    while data := _receive(source):
        if not _send(target, data):
            return


def _receive(source: socket.socket, size: int = CHUNK_BYTES) -> bytes:
    try:
        return source.recv(size)
    except OSError:
        return b""


def _send(target: socket.socket, data: bytes) -> bool:
    try:
        target.sendall(data)
    except OSError:
        return False
    return True


def _end(target: socket.socket) -> None:
    try:
        target.shutdown(socket.SHUT_WR)
    except OSError:
        pass
