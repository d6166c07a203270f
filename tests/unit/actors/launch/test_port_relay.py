"""The relay before Ray's head copies both ways, passes an end on, and limits its clients."""

import socket
import threading

from rayft.actors.launch import port_relay


def test_a_connection_through_the_relay(monkeypatch) -> None:
    monkeypatch.setattr(port_relay, "CONNECTIONS_MAX", 1)
    stopped = threading.Event()
    listener = socket.create_server(("127.0.0.1", 0))
    with socket.create_server(("127.0.0.1", 0)) as head:
        port_relay.PortRelay(listener, head.getsockname()).start(stopped)
        with socket.create_connection(listener.getsockname(), 60) as client:
            with head.accept()[0] as accepted:
                client.sendall(b"?")
                assert accepted.recv(1) == b"?"
                with socket.create_connection(listener.getsockname(), 60) as surplus:
                    assert surplus.recv(1) == b""
                stopped.set()
                accepted.sendall(b"!")
            assert (client.recv(1), client.recv(1)) == (b"!", b"")
