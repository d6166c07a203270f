"""Reads the flags of ``rayft`` about client connections.

Where Memgraph has such a flag, it has the same name here.
"""

from __future__ import annotations

import re

import click

from rayft.actors.base import limits
from rayft.actors.base.addresses import parse_address
from rayft.actors.base.config import host_problem, refuse_flag, shown
from rayft.actors.database.gateway.bolt_settings import CERT_FLAG, KEY_FLAG, BoltSettings
from rayft.actors.database.gateway.connections.admission import descriptors_needed, hard_limit
from rayft.actors.launch.flags import flags, read_number, read_path

__all__ = ["bolt_options", "bolt_warnings", "read_bolt_options"]

ADVERTISED_FLAG = "--bolt_advertised_address"
SECONDS_MAX = 31 * 86_400
CONNECTIONS_MAX = 1_000_000
PROCESSES_MAX = 64
_ORIGIN = re.compile(r"https?://[^/\s,]+")

# A decorator: the command takes these flags; give them to ``read_bolt_options``.
bolt_options = flags(
    click.option(
        ADVERTISED_FLAG,
        metavar="HOST[:PORT]",
        help="Address that clients are told to connect to, if it differs from the one on which"
        " the server listens: a name that is in its certificate, or an address outside of"
        " a container. Several servers of one command take this port and the next ones.",
    ),
    click.option(
        CERT_FLAG,
        metavar="FILE",
        help="Certificate for encrypted connections (bolt+s://, neo4j+s://): a PEM file, followed "
        "by the certificates of its issuers. When the file changes, new connections use the "
        "new certificate.",
    ),
    click.option(
        KEY_FLAG,
        metavar="FILE",
        help="Private key of the certificate: a PEM file without a password.",
    ),
    click.option(
        "--bolt_tls_level",
        type=click.Choice(["required", "optional"]),
        help="With a certificate: encryption is required, or optional. [default: required]",
    ),
    click.option(
        "--bolt_num_workers",
        metavar="N",
        default="auto",
        show_default=True,
        help="Number of processes that serve one server's Bolt port. With auto, there is one for "
        "four cores, and the first one serves all HTTP and TLS. With a number, all serve "
        "everything, and the limits below hold for each process.",
    ),
    click.option(
        "--bolt_connections_max",
        metavar="N",
        default=str(limits.CONNECTIONS_MAX),
        show_default=True,
        help="Maximum number of connections to one server's Bolt port.",
    ),
    click.option(
        "--bolt_connections_per_address_max",
        metavar="N",
        default=str(limits.CONNECTIONS_PER_ADDRESS_MAX),
        show_default=True,
        help="Maximum number of these connections from one address.",
    ),
    click.option(
        "--bolt_session_inactivity_timeout",
        metavar="SECONDS",
        default=str(int(limits.IDLE_SECONDS_MAX)),
        show_default=True,
        help="Disconnect a client that has sent nothing, or has not read its results, for this"
        " long.",
    ),
    click.option(
        "--bolt_routing_table_ttl",
        metavar="SECONDS",
        default=str(limits.ROUTING_TABLE_SECONDS),
        show_default=True,
        help="How long drivers (neo4j://) keep the list of servers before they ask for a new one.",
    ),
    click.option(
        "--bolt_metrics_without_login",
        is_flag=True,
        help="Serve /metrics to everybody who reaches the Bolt port, also with --auth_enabled.",
    ),
    click.option(
        "--bolt_allowed_origins",
        metavar="ORIGINS",
        help="Web sites whose pages may connect from a browser, such as "
        "https://browser.neo4j.io, separated by commas; * allows all. Pages served by "
        "this machine are always allowed.",
    ),
)


def read_bolt_options(
    *,
    bolt_advertised_address: str | None,
    bolt_cert_file: str | None,
    bolt_key_file: str | None,
    bolt_tls_level: str | None,
    bolt_num_workers: str,
    bolt_connections_max: str,
    bolt_connections_per_address_max: str,
    bolt_session_inactivity_timeout: str,
    bolt_routing_table_ttl: str,
    bolt_allowed_origins: str | None,
    bolt_metrics_without_login: bool,
) -> BoltSettings:
    """Convert the Bolt flags to settings, reading no file. Raises ``ConfigurationError``."""
    if bool(bolt_cert_file) != bool(bolt_key_file):
        given, missing = (CERT_FLAG, KEY_FLAG) if bolt_cert_file else (KEY_FLAG, CERT_FLAG)
        refuse_flag(given, f"{given} needs {missing}", f"add {missing}")
    if bolt_tls_level and not bolt_cert_file:
        message = f"{bolt_tls_level} encryption needs a certificate"
        refuse_flag("--bolt_tls_level", message, f"add {CERT_FLAG} and {KEY_FLAG}")
    connections = read_number("--bolt_connections_max", bolt_connections_max, CONNECTIONS_MAX)
    host, port = _advertised(bolt_advertised_address)
    dealt = bolt_num_workers == "auto"
    return BoltSettings(
        advertised_host=host,
        advertised_port=port,
        certificate_file=read_path(bolt_cert_file),
        key_file=read_path(bolt_key_file),
        plain=not bolt_cert_file or bolt_tls_level == "optional",
        processes=1
        if dealt
        else read_number("--bolt_num_workers", bolt_num_workers, PROCESSES_MAX),
        dealt=dealt,
        connections_max=connections,
        connections_per_address_max=read_number(
            "--bolt_connections_per_address_max", bolt_connections_per_address_max, CONNECTIONS_MAX
        ),
        idle_seconds_max=float(
            read_number(
                "--bolt_session_inactivity_timeout", bolt_session_inactivity_timeout, SECONDS_MAX
            )
        ),
        routing_table_seconds=read_number(
            "--bolt_routing_table_ttl", bolt_routing_table_ttl, SECONDS_MAX
        ),
        origins=_origins(bolt_allowed_origins or ""),
        open_metrics=bolt_metrics_without_login,
    )


def bolt_warnings(settings: BoltSettings) -> list[str]:
    """Check the TLS files and the open-file limit on a gateway's host, and return warnings.

    Raises ``ConfigurationError``: they cannot be used.
    """
    found = []
    if settings.certificate_file:
        from rayft.actors.database.gateway.connections.certificates import (
            CertificateFiles,  # a start without one need not load it
        )

        warning = CertificateFiles(settings.certificate_file, settings.key_file).warning
        found += [warning] if warning else []
    needed, allowed = descriptors_needed(settings.connections_max), hard_limit()
    if needed > allowed:
        found.append(
            f"{settings.connections_max} Bolt connections need {needed} open files, and the hard "
            f"limit is {allowed}: fewer clients will be served. Raise it (ulimit -Hn {needed}), or "
            "lower --bolt_connections_max"
        )
    return found


def _advertised(text: str | None) -> tuple[str, int]:
    """Parse the advertised address; "" and 0 stand for the one that Bolt listens on."""
    if text is None:
        return "", 0
    try:
        return parse_address(text)
    except ValueError:
        host = text.strip("[]")  # it may have no port
    problem = host_problem(host)
    if problem is not None:
        refuse_flag(
            ADVERTISED_FLAG, problem, "write it like db1.example.org or db1.example.org:7687"
        )
    return host, 0


def _origins(text: str) -> tuple[str, ...]:
    origins = tuple(part.strip().rstrip("/") for part in text.split(",") if part.strip())
    for origin in origins:
        if origin != "*" and not _ORIGIN.fullmatch(origin):
            remedy = "write scheme and host as the browser shows them, such as https://example.org"
            refuse_flag(
                "--bolt_allowed_origins", f"{shown(origin)} is not the origin of a page", remedy
            )
    return origins
