"""Parses and formats a member's address and data directory id, as Raft's membership has them.

The Raft core treats a member's address as an opaque string. Its format is:

    host:rpc_port#directory         10.0.0.4:7001#5c1e0a9d33c0ffee        [fd00::4]:7001#...

``directory`` is the name of the server's data directory (``data_directory.py``). It is replicated
with the membership. So every server can refuse a peer that uses a member's id with another
directory, even if it has never met that member. The address or the directory may be missing.
"""

import re
from dataclasses import dataclass

from rayft.actors.base.config import PORT_MAX, Member, host_key, host_problem, is_loopback
from rayft.actors.raft.membership import Membership

_ADDRESS = re.compile(r"(?:\[(?P<six>[^\[\]]+)\]|(?P<host>[^\[\]:]+)):(?P<port>[0-9]{1,5})")
_DIRECTORY = re.compile(r"[0-9a-f]{16}")


@dataclass(frozen=True, slots=True)
class ServerLocation:
    """An address (host:port) and a directory's name; "" for an unknown part."""

    address: str = ""
    directory: str = ""

    @classmethod
    def of(cls, text: str) -> ServerLocation:
        """Parse a member's address text. A malformed directory name counts as none."""
        address, _, directory = text.partition("#")
        return cls(address, directory if _DIRECTORY.fullmatch(directory) else "")

    def text(self) -> str:
        """Format this location as the membership stores it."""
        return f"{self.address}#{self.directory}" if self.directory else self.address


def parse_address(text: str, port_name: str = "port") -> tuple[str, int]:
    """Parse "10.0.0.4:7001", "[fd00::4]:7001" or "host:7001" into host and port.

    ``port_name`` is the name of the port in error messages.

    Raises:
        ValueError: the text is invalid; the message shows the expected form.
    """
    match = _ADDRESS.fullmatch(text)
    if match is None:
        raise ValueError(
            f"'{text}' is not host:{port_name}, such as 10.0.0.4:7001 or [fd00::4]:7001"
        )
    host = match["six"] or match["host"]
    port = int(match["port"])
    problem = host_problem(host)
    if problem is not None:
        raise ValueError(f"{problem}. Give host:{port_name}, such as 10.0.0.4:7001")
    if not 1 <= port <= PORT_MAX:
        raise ValueError(f"{port} is not a port. Give one from 1 to {PORT_MAX}")
    return host, port


def is_on_network(address: str) -> bool:
    """Whether ``host:port`` is a valid address, and no loopback address."""
    try:
        return not is_loopback(parse_address(address)[0])
    except ValueError:
        return False


def join_host_port(host: str, port: int) -> str:
    """The canonical form of an address, for comparisons."""
    return write_host_port(host_key(host), port)


def write_host_port(host: str, port: int) -> str:
    """Format ``host:port``, with an IPv6 address in brackets.

    The host is not normalized, because a certificate may be issued for that very name.
    """
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def member_address(member: Member) -> str:
    """The host:rpc_port of an entry of coordination.json, as the log records it."""
    return write_host_port(member.host, member.rpc_port)


def directories_of(membership: Membership) -> dict[int, str]:
    """Map each member's id to the name of its data directory, or to "" if none is recorded."""
    return {m.server_id: ServerLocation.of(m.address).directory for m in membership.members}
