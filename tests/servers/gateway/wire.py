"""Bolt as bytes, for clients that do what no driver does."""

import socket
from typing import Any

from rayft.bolt.packer import Packer

__all__ = [
    "BEGIN",
    "FAILURE",
    "HANDSHAKE",
    "HELLO",
    "LOGON",
    "PULL",
    "SUCCESS",
    "log_in",
    "message",
    "read_message",
    "run",
]

HANDSHAKE = bytes.fromhex("6060b017 00000405 00000000 00000000 00000000")
SUCCESS, IGNORED, FAILURE = 0x70, 0x7E, 0x7F


def message(tag: int, *fields: Any) -> bytes:
    """A message in one chunk."""
    body = bytes((0xB0 + len(fields), tag)) + b"".join(map(Packer().pack, fields))
    return len(body).to_bytes(2, "big") + body + b"\0\0"


HELLO = message(0x01, {"user_agent": "test/1"})
LOGON = message(0x6A, {"scheme": "none"})
PULL = message(0x3F, {"n": -1})
BEGIN = message(0x11, {})


def run(query: str) -> bytes:
    return message(0x10, query, {}, {})


def log_in(address: tuple[str, int]) -> socket.socket:
    """A connection that has logged in."""
    client = socket.create_connection(address, timeout=60)
    client.sendall(HANDSHAKE + HELLO + LOGON)
    assert exactly(client, 4) == bytes((0, 0, 4, 5))
    for _ in range(2):
        tag, body = read_message(client)
        assert tag == SUCCESS, body
    return client


def read_message(client: socket.socket) -> tuple[int, bytes]:
    """The tag of the next message, and all of it. Raises ``ConnectionError`` at the end."""
    body = b""
    while True:
        size = int.from_bytes(exactly(client, 2), "big")
        if size:
            body += exactly(client, size)
        elif body:
            return body[1], body


def exactly(client: socket.socket, size: int) -> bytes:
    data = b""
    while len(data) < size:
        more = client.recv(size - len(data))
        if not more:
            raise ConnectionError("the gateway has closed the connection")
        data += more
    return data
