"""Declares and parses the flags of ``rayft`` for client connections.

Where Memgraph has such a flag, it has the same name here.
"""

import re
import time
from collections.abc import Mapping
from typing import Any

import click

from rayft.actors.base import limits
from rayft.actors.base.addresses import parse_address
from rayft.actors.base.config import host_problem, refuse_flag, shown
from rayft.actors.database.gateway.bolt_settings import CERT_FLAG, KEY_FLAG, BoltSettings
from rayft.actors.database.gateway.connections.admission import descriptors_needed
from rayft.actors.launch.flags import Flag, number, read_flags, read_number, read_path
from rayft.actors.platform.open_files import hard_limit

SECONDS_MAX = 31 * 86_400
CONNECTIONS_MAX = 1_000_000
PROCESSES_MAX = 64
_ORIGIN = re.compile(r"https?://[^/\s,]+")


def _advertised(flag: str, text: str) -> tuple[str, int]:
    """Parse the advertised address; port 0 stands for the one that Bolt listens on."""
    try:
        return parse_address(text)
    except ValueError:
        host = text.strip("[]")  # the address may have no port
    problem = host_problem(host)
    if problem is not None:
        refuse_flag(flag, problem, "write it like db1.example.org or db1.example.org:7687")
    return host, 0


def _origins(flag: str, text: str) -> tuple[str, ...]:
    origins = tuple(part.strip().rstrip("/") for part in text.split(",") if part.strip())
    for origin in origins:
        if origin != "*" and not _ORIGIN.fullmatch(origin):
            remedy = "write scheme and host as the browser shows them, such as https://example.org"
            refuse_flag(flag, f"{shown(origin)} is not the origin of a page", remedy)
    return origins


def _processes(flag: str, text: str) -> int | None:
    return None if text == "auto" else read_number(flag, text, PROCESSES_MAX)


BOLT_FLAGS = (
    Flag(
        "--bolt_advertised_address",
        setting="advertised",
        parse=_advertised,
        metavar="HOST[:PORT]",
        help="Address that clients are told to connect to, if it differs from the one on which"
        " the server listens: a name that is in its certificate, or an address outside of"
        " a container. If one command starts several servers, they advertise consecutive ports"
        " from PORT on.",
    ),
    Flag(
        CERT_FLAG,
        setting="certificate_file",
        parse=read_path,
        metavar="FILE",
        help="Certificate for encrypted connections (bolt+s://, neo4j+s://): a PEM file, followed "
        "by the certificates of its issuers. When the file changes, new connections use the "
        "new certificate.",
    ),
    Flag(
        KEY_FLAG,
        setting="key_file",
        parse=read_path,
        metavar="FILE",
        help="Private key of the certificate: a PEM file without a password.",
    ),
    Flag(
        "--bolt_tls_level",
        setting="tls_level",
        type=click.Choice(["required", "optional"]),
        help="With a certificate: encryption is required, or optional. [default: required]",
    ),
    Flag(
        "--bolt_num_workers",
        setting="processes",
        parse=_processes,
        metavar="N",
        default="auto",
        help="Number of processes that serve one server's Bolt port. With auto, there is one per "
        "four cores, and the first one serves all HTTP and TLS. With a number, every process "
        "serves all protocols, and the limits below apply to each process.",
    ),
    Flag(
        "--bolt_connections_max",
        setting="connections_max",
        parse=number(CONNECTIONS_MAX),
        metavar="N",
        default=str(limits.CONNECTIONS_MAX),
        help="Maximum number of connections to one server's Bolt port.",
    ),
    Flag(
        "--bolt_connections_per_address_max",
        setting="connections_per_address_max",
        parse=number(CONNECTIONS_MAX),
        metavar="N",
        default=str(limits.CONNECTIONS_PER_ADDRESS_MAX),
        help="Maximum number of these connections from one address.",
    ),
    Flag(
        "--bolt_session_inactivity_timeout",
        setting="idle_seconds_max",
        parse=number(SECONDS_MAX, unit=1.0),
        metavar="SECONDS",
        default=str(int(limits.IDLE_SECONDS_MAX)),
        help="Disconnect a client that has sent nothing, or has not read its results, for this"
        " long.",
    ),
    Flag(
        "--bolt_routing_table_ttl",
        setting="routing_table_seconds",
        parse=number(SECONDS_MAX),
        metavar="SECONDS",
        default=str(limits.ROUTING_TABLE_SECONDS),
        help="How long drivers (neo4j://) keep the list of servers before they ask for a new one.",
    ),
    Flag(
        "--bolt_allow_other_accounts",
        setting="admits_others",
        is_flag=True,
        help="Without logins: admit every account of this machine as an administrator. By default, "
        "only this command's account and root are admitted.",
    ),
    Flag(
        "--bolt_metrics_without_login",
        setting="open_metrics",
        is_flag=True,
        help="Serve /metrics to everybody who reaches the Bolt port, also with --auth_enabled.",
    ),
    Flag(
        "--bolt_allowed_origins",
        setting="origins",
        parse=_origins,
        metavar="ORIGINS",
        help="Web sites whose pages may connect from a browser, such as "
        "https://browser.neo4j.io, separated by commas; * allows all. Pages served by "
        "this machine are always allowed.",
    ),
)


def read_bolt_options(given: Mapping[str, Any]) -> BoltSettings:
    """Convert the Bolt flags to settings, reading no file. Raises ``ConfigurationError``."""
    settings = read_flags(BOLT_FLAGS, given)
    has_certificate = bool(settings.get("certificate_file"))
    if has_certificate != bool(settings.get("key_file")):
        present, missing = (CERT_FLAG, KEY_FLAG) if has_certificate else (KEY_FLAG, CERT_FLAG)
        refuse_flag(present, f"{present} needs {missing}", f"add {missing}")
    tls_level = settings.pop("tls_level", None)
    if tls_level and not has_certificate:
        message = f"{tls_level} encryption needs a certificate"
        refuse_flag("--bolt_tls_level", message, f"add {CERT_FLAG} and {KEY_FLAG}")
    if given.get("insecure_bolt_without_authentication"):
        settings["admits_others"] = True
    host, port = settings.pop("advertised", ("", 0))
    processes = settings.pop("processes")
    return BoltSettings(
        advertised_host=host,
        advertised_port=port,
        plain=not has_certificate or tls_level == "optional",
        processes=processes or 1,
        # With "auto", the supervisor chooses the number, and the first process deals out the
        # connections.
        dealt=processes is None,
        **settings,
    )


def bolt_warnings(settings: BoltSettings) -> list[str]:
    """Check the TLS files and the open-file limit on a gateway's host, and return warnings.

    Raises ``ConfigurationError`` if the certificate or the key cannot be used.
    """
    warnings = []
    if settings.certificate_file:
        from rayft.actors.base.certificates import bolt_certificate  # only if TLS is used

        validity = bolt_certificate(settings.certificate_file, settings.key_file).loaded.validity
        if validity.is_ending(now := time.time()):
            expiry = validity.expiry_text(now)
            warnings.append(f"the certificate in {settings.certificate_file} {expiry}")
    needed = descriptors_needed(settings.connections_max)
    allowed = hard_limit()
    if needed > allowed:
        warnings.append(
            f"{settings.connections_max} Bolt connections need {needed} open files, and the hard "
            f"limit is {allowed}: fewer clients will be served. Raise it (ulimit -Hn {needed}), or "
            "lower --bolt_connections_max"
        )
    return warnings
