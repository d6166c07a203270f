"""How the commands about a running cluster reach it: over Bolt, as its clients do.

Exit status of all of them: 0 done; 1 certainly not done; 2 called wrongly; 3 unknown whether done.
"""

from __future__ import annotations

import logging
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import click
import neo4j
from neo4j.exceptions import AuthError, DriverError, Neo4jError

from rayft.actors.addresses import join_host_port, parse_address
from rayft.actors.cli.subcommand import NOT_DONE_STATUS
from rayft.actors.config import ConfigurationError, read_text
from rayft.actors.launch.flags import flags

__all__ = [
    "ClusterAddress",
    "Failed",
    "HostPort",
    "NotNow",
    "Unknown",
    "address_option",
    "cluster_option",
    "connected",
]

# What the driver logs, these commands say in their own words.
logging.getLogger("neo4j").addHandler(logging.NullHandler())

UNKNOWN_STATUS = 3
CONNECT_SECONDS_MAX = 10.0
_LIMITS: dict[str, Any] = {
    "connection_timeout": CONNECT_SECONDS_MAX,
    "connection_acquisition_timeout": CONNECT_SECONDS_MAX,
    "telemetry_disabled": True,
}
# The names that cypher-shell knows.
USERNAME_VARIABLE, PASSWORD_VARIABLE = "NEO4J_USERNAME", "NEO4J_PASSWORD"
# Encrypted; the last for certificates that no authority has signed.
SCHEMES = ("bolt", "bolt+s", "bolt+ssc")
# Those that find the other servers of the cluster, too.
ROUTING_SCHEMES = ("neo4j", "neo4j+s", "neo4j+ssc")
DEFAULT_CLUSTER = "neo4j://127.0.0.1:7687"


class Failed(click.ClickException):
    """Not done, for sure."""

    exit_code = NOT_DONE_STATUS


class NotNow(Failed):
    """Not done, and a moment later it may be."""


class Unknown(click.ClickException):
    """Done or not."""

    exit_code = UNKNOWN_STATUS


class HostPort(click.ParamType[str]):
    """host:port, in one spelling."""

    name = "host:port"

    def convert(self, value: Any, param: Any, ctx: Any) -> str:
        try:
            return join_host_port(*parse_address(str(value)))
        except ValueError as error:
            self.fail(str(error), param, ctx)


def _keep(context: click.Context, parameter: click.Parameter, value: str | None) -> None:
    """For ``connected``, so that no command need pass it on."""
    context.meta[f"{__name__}.{parameter.name}"] = value


class Address(HostPort):
    """The same, with a scheme if one is given."""

    def __init__(self, schemes: tuple[str, ...] = SCHEMES) -> None:
        self._schemes = schemes

    def convert(self, value: Any, param: Any, ctx: Any) -> str:
        scheme, separator, place = str(value).rpartition("://")
        if separator and scheme not in self._schemes:
            known = ", ".join(f"{name}://" for name in self._schemes)
            self.fail(f"the scheme '{scheme}://' is unknown; use one of {known}", param, ctx)
        spelling = super().convert(place, param, ctx)
        return str(value) if separator else spelling  # a certificate may be for that name


# A decorator: who logs on, for ``connected``.
login_options = flags(
    click.option(
        "-u",
        "--username",
        metavar="NAME",
        envvar=USERNAME_VARIABLE,
        expose_value=False,
        callback=_keep,
        help="User name, if clients must log on. The password is read from --password_file or "
        f"from the variable {PASSWORD_VARIABLE}, or asked for.  [environment: "
        f"{USERNAME_VARIABLE}]",
    ),
    click.option(
        "--password_file",
        "--password-file",
        metavar="FILE",
        expose_value=False,
        callback=_keep,
        help="File that contains only the password.",
    ),
)

# A decorator: the command takes an ``address``, and who logs on there.
address_option = flags(
    click.option(
        "--address",
        metavar="HOST:PORT",
        type=Address(),
        default="127.0.0.1:7687",
        show_default=True,
        help="Bolt address of any server of the cluster. If connections must be encrypted: "
        "bolt+s://HOST:PORT, or bolt+ssc://HOST:PORT for a self-signed certificate.",
    ),
    login_options,
)


class ClusterAddress(Address):
    """The address of any server; without a scheme, the others are found from it."""

    def __init__(self) -> None:
        super().__init__((*ROUTING_SCHEMES, *SCHEMES))

    def convert(self, value: Any, param: Any, ctx: Any) -> str:
        address = super().convert(value, param, ctx)
        return address if "://" in address else f"neo4j://{address}"


# A decorator: the password as cypher-shell takes it.
password_option = click.option(
    "-p",
    "--password",
    metavar="PASSWORD",
    expose_value=False,
    callback=_keep,
    help="The password. Other users of this machine can see it here: prefer --password_file.",
)


# A decorator: the ``address`` of a cluster, and who logs on there. Another server is used if one
# fails.
cluster_option = flags(
    click.option(
        "-a",
        "--address",
        metavar="URI",
        type=ClusterAddress(),
        default=DEFAULT_CLUSTER,
        show_default=True,
        envvar=["NEO4J_URI", "NEO4J_ADDRESS"],
        help="Address of any server of the cluster. neo4j+s:// encrypts.",
    ),
    login_options,
    password_option,
    click.option(
        "-d",
        "--database",
        metavar="NAME",
        envvar="NEO4J_DATABASE",
        help="Database to use.  [environment: NEO4J_DATABASE]",
    ),
)


@contextmanager
def connected(address: str, *, ask_name: bool = False) -> Iterator[neo4j.Driver]:
    """A driver that has reached one server. Raises ``Failed``: it has not.

    ``ask_name``: a person is there to be asked for a user name if the server wants one.
    """
    meta, name = click.get_current_context().meta, f"{__name__}.username"
    if ask_name and not meta.get(name) and _wants_login(address):
        meta[name] = click.prompt("User name", err=True)
    with neo4j.GraphDatabase.driver(_url(address), **_LIMITS, auth=_credentials()) as driver:
        try:
            driver.verify_connectivity()
        except AuthError as error:
            raise Failed(
                f"{address} refused the login: {error.message} Use --username with "
                f"--password_file or the variable {PASSWORD_VARIABLE}. Nothing was done."
            ) from None
        except (DriverError, Neo4jError) as error:
            raise Failed(
                f"no answer from {address} ({error}). Give the Bolt address of a running server "
                "with --address host:port, or --address bolt+s://host:port if it requires "
                "encryption. Nothing was done."
            ) from None
        yield driver


def _wants_login(address: str) -> bool:
    with neo4j.GraphDatabase.driver(_url(address), **_LIMITS) as driver:
        try:
            driver.verify_connectivity()
        except AuthError:
            return True
        except (DriverError, Neo4jError):
            pass  # said by whoever connects next
        return False


def _url(address: str) -> str:
    return address if "://" in address else f"bolt://{address}"


def _credentials() -> tuple[str, str] | None:
    """As options, environment or the person at the terminal say; ``None``: nobody logs on."""
    meta = click.get_current_context().meta
    keys = ("username", "password_file", "password")
    name, file, password = (meta.get(f"{__name__}.{key}") for key in keys)
    if not name:
        return None
    if password is not None:
        return name, password
    if file:
        try:
            return name, read_text(file).rstrip("\r\n")
        except ConfigurationError as error:
            raise click.UsageError(str(error)) from None
    if PASSWORD_VARIABLE in os.environ:
        return name, os.environ[PASSWORD_VARIABLE]
    if not sys.stdin.isatty():
        raise click.UsageError(
            f"there is no password for {name}: use --password_file or the variable "
            f"{PASSWORD_VARIABLE}"
        )
    typed = f"{__name__}.typed"
    try:
        if typed not in meta:  # a command that connects again does not ask again
            meta[typed] = click.prompt(f"Password of {name}", hide_input=True, err=True)
    except click.Abort:
        raise Failed("no password was given. Nothing was done.") from None
    return name, meta[typed]
