"""Parses cluster addresses, and reads the address and login from environment variables.

The commands (``cli/command_client.py``) and the handle (``discovery.py``) share this module, so
that they all interpret an address or a variable in the same way.
"""

from __future__ import annotations

import os
import re
from dataclasses import dataclass, replace
from urllib.parse import parse_qs, urlsplit

from rayft.actors.base.addresses import write_host_port

ADDRESS_VARIABLE = "RAYFT_ADDRESS"
# The variables that may name the cluster, in order of precedence. The NEO4J ones are those that
# cypher-shell reads.
ADDRESS_VARIABLES = (ADDRESS_VARIABLE, "NEO4J_URI", "NEO4J_ADDRESS")
USERNAME_VARIABLE, PASSWORD_VARIABLE = "NEO4J_USERNAME", "NEO4J_PASSWORD"
DATABASE_VARIABLE = "NEO4J_DATABASE"
DEFAULT_PORT = 7687

SCHEMES = ("bolt", "bolt+s", "bolt+ssc", "neo4j", "neo4j+s", "neo4j+ssc")
# The ``Endpoint.encryption`` for each suffix of a scheme.
_ENCRYPTIONS = {"": "", "s": "verified", "ssc": "trusted"}
_HOST = re.compile(r"[\w.:%-]+")
_PATH = re.compile(r"[./~]|[^:/]+/[^/]")


@dataclass(frozen=True, slots=True)
class ClusterAddress:
    """The Bolt address of one server. ``scheme`` is empty if the user gave none."""

    scheme: str
    host: str
    port: int
    policy: str = ""  # the zones in which the client wants to read, from ``?policy=``

    @classmethod
    def parse(cls, text: str) -> ClusterAddress:
        """Parse ``[scheme://]host[:port][?policy=zone]``. Raises ``ValueError`` with the remedy."""
        if "@" in text:  # the text may contain a password, so the error omits it
            raise ValueError(
                f"an address cannot contain a login; use the variables {USERNAME_VARIABLE} and "
                f"{PASSWORD_VARIABLE}"
            )
        scheme, separator, rest = text.strip().rpartition("://")
        if separator and scheme not in SCHEMES:
            known = ", ".join(f"{name}://" for name in SCHEMES)
            raise ValueError(f"the scheme '{scheme}://' is unknown; use one of {known}")
        try:
            parts = urlsplit(f"//{rest}")
            host = parts.hostname or ""
            port = DEFAULT_PORT if parts.port is None else parts.port
            host.encode("idna")  # reject host names that a socket could not encode
        except ValueError:
            host = ""
            port = 0
        if not port or not _HOST.fullmatch(host):
            raise ValueError(
                f"'{text}' is not an address, such as neo4j://db1:7687, 10.0.0.4:7687 or "
                "[fd00::4]:7687"
            )
        return cls(scheme, host, port, parse_qs(parts.query).get("policy", [""])[0])

    @property
    def is_routed(self) -> bool:
        """Whether the scheme lets a client use the other servers of the cluster, too."""
        return not self.scheme.startswith("bolt")

    @property
    def encryption(self) -> str:
        """The scheme's encryption: "", "verified", or "trusted" for any certificate."""
        return _ENCRYPTIONS[self.scheme.partition("+")[2]]

    def direct(self) -> ClusterAddress:
        """Return this address without routing: ``neo4j+s`` becomes ``bolt+s``, for example."""
        return replace(self, scheme=self.scheme.replace("neo4j", "bolt"))

    def __str__(self) -> str:
        place = write_host_port(self.host, self.port)
        return f"{self.scheme}://{place}" if self.scheme else place


def names_directory(text: str) -> bool:
    """Whether a text is a path, or the bare name of a directory that ``rayft.open`` has made."""
    if "://" in text:
        return False
    return bool(_PATH.match(text)) or holds_database(text)


def holds_database(path: str) -> bool:
    """Whether a path is that of a directory that ``rayft.open`` has made."""
    return os.path.isfile(os.path.join(path, "server_1", "began-alone"))


def address_variable() -> str:
    """Return the name of the environment variable that names the cluster, or an empty string."""
    return next((name for name in ADDRESS_VARIABLES if os.environ.get(name)), "")


def environment_login() -> tuple[str, str] | None:
    """Return the user name and password from the environment, if both are set."""
    name = os.environ.get(USERNAME_VARIABLE)
    password = os.environ.get(PASSWORD_VARIABLE)
    return (name, password) if name and password is not None else None


def default_database() -> str:
    """Return the database that the environment names, or an empty string."""
    return os.environ.get(DATABASE_VARIABLE, "")


def unclear_replacement(chosen: str | None, default: str) -> str:
    """Return why an operation that replaces all databases is ambiguous, or an empty string.

    It is ambiguous if the user has not ``chosen`` a database, but the environment names a
    ``default`` one, which the user may have meant.
    """
    if chosen or not default:
        return ""
    return f"{DATABASE_VARIABLE} names the database {default!r}, so it is unclear what to replace"
