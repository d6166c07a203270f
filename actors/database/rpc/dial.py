"""Opens an authenticated channel to a server, for a peer, a reader or another Ray cluster."""

from __future__ import annotations

import socket
from collections.abc import Sequence

from rayft.actors.base.logs import log
from rayft.actors.database.rpc.connection import (
    CONNECT_SECONDS_MAX,
    Connection,
    Encryption,
    is_tls_wanted,
    open_socket,
)
from rayft.actors.database.rpc.frames import ANSWER_BYTES, Greeting, HandshakeError

__all__ = ["dial"]


def dial(endpoints: Sequence[str], secret: bytes, greeting: Greeting) -> Connection | None:
    """Connect to a server and authenticate it; None if that is not possible now."""
    for endpoint in endpoints:
        opened = open_socket(endpoint)
        if opened is None:
            continue
        try:
            encryption = None
            if is_tls_wanted() and opened.family != getattr(socket, "AF_UNIX", None):
                encryption = Encryption(opened.getpeername()[0])
                encryption.shake_hands(opened)
            connection = Connection(opened, encryption)
            connection.send(greeting.encode())
            answer = connection.receive_exactly(ANSWER_BYTES, CONNECT_SECONDS_MAX)
            connection.send(greeting.confirm(secret, answer))
            return connection
        except (HandshakeError, OSError) as error:
            log.warning("no channel", endpoint=endpoint, error=str(error))
            opened.close()
    return None
