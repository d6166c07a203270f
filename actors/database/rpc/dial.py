"""Opens a channel to a server, and performs the connecting side of its handshake.

Other servers, reader processes and the bridge between Ray clusters connect in this way.
``frames.py`` describes the handshake, and ``channels.py`` is the listening side.
"""

import ssl
from collections.abc import Sequence

from rayft.actors.base.addresses import parse_address
from rayft.actors.base.logs import log
from rayft.actors.database.rpc.connection import (
    CONNECT_SECONDS_MAX,
    Connection,
    Encryption,
    is_encrypted,
    may_do_without_tls,
    open_socket,
)
from rayft.actors.database.rpc.frames import ANSWER_BYTES, Greeting, HandshakeError
from rayft.actors.database.rpc.host_secrets import goes_by_name


def dial(endpoints: Sequence[str], secret: bytes, greeting: Greeting) -> Connection | None:
    """Connect to a server and authenticate it; None if that is not possible now."""
    for endpoint in endpoints:
        if connection := _dial(endpoint, secret, greeting, tries_tls=True):
            return connection
    return None


def _dial(
    endpoint: str, secret: bytes, greeting: Greeting, *, tries_tls: bool, is_retry: bool = False
) -> Connection | None:
    """Connect to one endpoint; None if that fails.

    A peer's certificate may be for its IP address or for its host name. If it does not match the
    first of these, the second is tried (``is_retry``). If the peer does not speak TLS and plaintext
    is allowed, the connection is tried without TLS.
    """
    opened = open_socket(endpoint)
    if opened is None:
        return None
    encryption = None
    # The IP address and the host name, in the order in which they are tried.
    subjects: list[str] = []
    try:
        if tries_tls and is_encrypted(opened.family):
            subjects = [opened.getpeername()[0], parse_address(endpoint.removeprefix("tcp:"))[0]]
            if goes_by_name():
                subjects.reverse()
            encryption = Encryption(subjects[is_retry])
            encryption.shake_hands(opened)
        connection = Connection(opened, encryption)
        connection.send(greeting.encode())
        answer = connection.receive_exactly(ANSWER_BYTES, CONNECT_SECONDS_MAX)
        connection.send(greeting.confirm(secret, answer))
        return connection
    except (HandshakeError, OSError) as error:
        opened.close()
        has_other_subject = len(set(subjects)) > 1 and not is_retry
        if has_other_subject and isinstance(error, ssl.SSLCertVerificationError):
            return _dial(endpoint, secret, greeting, tries_tls=True, is_retry=True)
        if encryption is not None and may_do_without_tls(error):
            return _dial(endpoint, secret, greeting, tries_tls=False)
        log.warning("no channel", endpoint=endpoint, error=str(error))
        return None
