"""What an operator decides about connections: encryption, and how many of them for how long.

One value that goes from the command line (``bolt_options.py``) to every gateway.
"""

from __future__ import annotations

from dataclasses import dataclass

from rayft.actors import limits
from rayft.actors.auth.authentication_settings import NO_AUTHENTICATION, AuthenticationSettings
from rayft.actors.formats import appendable

__all__ = ["CERT_FLAG", "DEFAULT_BOLT", "KEY_FLAG", "BoltSettings"]

CERT_FLAG, KEY_FLAG = "--bolt_cert_file", "--bolt_key_file"


@appendable
@dataclass(frozen=True, slots=True)
class BoltSettings:
    """The same on all hosts, as far as the operator starts them alike."""

    # Where clients find the first server of this command, others at the next ports; empty and 0:
    # where it listens.
    advertised_host: str = ""
    advertised_port: int = 0
    # PEM files, absolute; empty: no TLS.
    certificate_file: str = ""
    key_file: str = ""
    # Whether connections without TLS are served.
    plain: bool = True
    # Processes that share a server's Bolt port; the kernel deals out connections among them.
    processes: int = 1
    # Clients of one process, and those of one address among them.
    connections_max: int = limits.CONNECTIONS_MAX
    connections_per_address_max: int = limits.CONNECTIONS_PER_ADDRESS_MAX
    # A client that does nothing for so long, or does not read what it asked for, is disconnected.
    idle_seconds_max: float = limits.IDLE_SECONDS_MAX
    # Web sites whose pages may connect (WebSocket), besides this machine's own; "*": all.
    origins: tuple[str, ...] = ()
    # Whether clients must say who they are.
    authentication: AuthenticationSettings = NO_AUTHENTICATION
    # How long drivers keep a routing table.
    routing_table_seconds: int = limits.ROUTING_TABLE_SECONDS
    # Whether /metrics is for everybody, also where clients must say who they are.
    open_metrics: bool = False


DEFAULT_BOLT = BoltSettings()
