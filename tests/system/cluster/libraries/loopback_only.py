"""Once imported, this keeps a library from looking up any other host than this one."""

import sys
from typing import Any


def _refuse_other_hosts(event: str, arguments: tuple[Any, ...]) -> None:
    if event == "socket.getaddrinfo" and arguments[0] not in (None, "127.0.0.1", "localhost"):
        raise OSError(f"a test does not use the network, and {arguments[0]!r} was asked for")


sys.addaudithook(_refuse_other_hosts)
