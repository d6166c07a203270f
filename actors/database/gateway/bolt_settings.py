"""The operator's settings for client connections: encryption, limits and time-outs.

The settings are passed as one value from the command line (``bolt_options.py``) to every gateway.
"""

from dataclasses import dataclass, field

from rayft.actors.base import limits
from rayft.actors.base.formats import appendable
from rayft.actors.database.auth.authentication_settings import (
    NO_AUTHENTICATION,
    AuthenticationSettings,
)

CERT_FLAG = "--bolt_cert_file"
KEY_FLAG = "--bolt_key_file"


@appendable
@dataclass(frozen=True, slots=True)
class BoltSettings:
    """The settings of a gateway's Bolt port, which should be the same on all hosts."""

    # The advertised address of the first server that this command starts. Further servers advertise
    # the following ports. The defaults stand for the address that the server listens on.
    advertised_host: str = ""
    advertised_port: int = 0
    # Absolute paths of the PEM files; empty if TLS is off.
    certificate_file: str = ""
    key_file: str = ""
    # Whether connections without TLS are served.
    plain: bool = True
    # The number of gateway processes that share a server's Bolt port. The kernel distributes
    # connections among them, unless ``dealt`` is set.
    processes: int = 1
    # The maximum number of client connections per gateway process: in total, and per address.
    connections_max: int = limits.CONNECTIONS_MAX
    connections_per_address_max: int = limits.CONNECTIONS_PER_ADDRESS_MAX
    # The timeout for a client that is idle or does not read its results.
    idle_seconds_max: float = limits.IDLE_SECONDS_MAX
    # The web origins that may open a WebSocket, besides this machine's own. "*" allows all.
    origins: tuple[str, ...] = ()
    # Whether clients must log in, and who the first administrator is.
    authentication: AuthenticationSettings = NO_AUTHENTICATION
    # How long drivers keep a routing table.
    routing_table_seconds: int = limits.ROUTING_TABLE_SECONDS
    # Whether /metrics needs no login even when authentication is on.
    open_metrics: bool = False
    # If set, the number of processes depends on the host's cores, and the first process distributes
    # the connections (``connections/load_balancing.py``).
    dealt: bool = True
    # The secret for Python handles, if processes must share one. Otherwise each generates its own.
    secret: str = field(default="", repr=False)
    # Whether, if logins are not required, every client is treated as the owner of this process.
    admits_others: bool = False

    @property
    def has_balancer(self) -> bool:
        """Whether the first process distributes connections among the gateway processes.

        This needs the shared secret, which a single process does not get.
        """
        return self.dealt and bool(self.secret)


DEFAULT_BOLT = BoltSettings()
