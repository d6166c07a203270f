"""Connects CLI commands to a running cluster over Bolt.

All of them take the same flags and environment variables (``client/cluster_address.py``).

Exit status of all of them: 0 done; 1 certainly not done; 2 called wrongly; 3 unknown whether done.
"""

import logging
import os
import shlex
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

import click
import neo4j
from neo4j.exceptions import AuthError, DriverError, Neo4jError

from rayft.actors.base.addresses import join_host_port, parse_address
from rayft.actors.base.config import ConfigurationError, read_text
from rayft.actors.base.errors import RayftError
from rayft.actors.base.server_release import ServerTooOld, check_server
from rayft.actors.launch.flags import flags
from rayft.actors.platform.driver_zones import zero_offset_kept
from rayft.backup.remote_directory import listed
from rayft.cli.subcommand import NOT_DONE_STATUS
from rayft.client.cluster_address import (
    ADDRESS_VARIABLES,
    DATABASE_VARIABLE,
    DEFAULT_PORT,
    PASSWORD_VARIABLE,
    USERNAME_VARIABLE,
    ClusterAddress,
    default_database,
    holds_database,
    names_directory,
    unclear_replacement,
)

# Silence the driver's log: the commands report the same errors themselves.
logging.getLogger("neo4j").addHandler(logging.NullHandler())

UNKNOWN_STATUS = 3
CONNECT_SECONDS_MAX = 10.0
_LIMITS: dict[str, Any] = {
    "connection_timeout": CONNECT_SECONDS_MAX,
    "connection_acquisition_timeout": CONNECT_SECONDS_MAX,
    "telemetry_disabled": True,
}
DEFAULT_ADDRESS = f"127.0.0.1:{DEFAULT_PORT}"


class Failed(click.ClickException):
    """A command has failed, and certainly changed nothing."""

    exit_code = NOT_DONE_STATUS


class NotNow(Failed):
    """A command has failed and changed nothing, but may succeed a moment later."""


class NoAnswer(Failed):
    """No server has answered at an address."""


class CommandOutcomeUnknown(click.ClickException):
    """A command has failed, and may or may not have taken effect."""

    exit_code = UNKNOWN_STATUS


class HostPort(click.ParamType):  # type: ignore[type-arg]  # generic only from 8.4
    """A command-line address of the form host:port, in its canonical spelling."""

    name = "host:port"

    def convert(self, value: Any, param: Any, ctx: Any) -> str:
        try:
            return join_host_port(*parse_address(str(value)))
        except ValueError as error:
            self.fail(str(error), param, ctx)


def _keep(context: click.Context, parameter: click.Parameter, value: str | None) -> None:
    """Store an option's value in the click context, where ``connected`` finds it."""
    context.meta[f"{__name__}.{parameter.name}"] = value


class ServerAddress(click.ParamType):  # type: ignore[type-arg]  # generic only from 8.4
    """The address of any server, in the form that ``connected`` takes.

    A ``routed`` command fails over to other servers, unless the scheme is ``bolt``. Other commands
    talk only to the named server, because they must work while the cluster has no leader. With
    ``opens``, a data directory is accepted too, and the command must pass the value to ``served``.
    """

    name = "address"

    def __init__(self, *, routed: bool, opens: bool = False) -> None:
        self._routed = routed
        self._opens = opens

    def convert(self, value: Any, param: Any, ctx: Any) -> str:
        if self._opens and names_directory(str(value)):
            return str(Path(value).expanduser().absolute())
        try:
            address = ClusterAddress.parse(str(value))
        except ValueError as error:
            self.fail(str(error), param, ctx)
        if not self._routed:
            return str(address.direct())
        return str(address) if address.scheme else f"neo4j://{address}"


# A decorator that adds the login flags, which ``connected`` reads.
_login_options = flags(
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
        metavar="FILE",
        expose_value=False,
        callback=_keep,
        help="File that contains only the password.",
    ),
    click.option(
        "-p",
        "--password",
        metavar="PASSWORD",
        expose_value=False,
        callback=_keep,
        help="The password. Other users of this machine can see it in the process list: prefer "
        "--password_file.",
    ),
)


def _address_flag(*, routed: bool, opens: bool = False) -> Callable[[Any], Any]:
    return click.option(
        "-a",
        "--address",
        metavar="URI",
        type=ServerAddress(routed=routed, opens=opens),
        default=DEFAULT_ADDRESS,
        show_default=True,
        envvar=ADDRESS_VARIABLES,
        show_envvar=True,
        help="Address of any server of the cluster: HOST:PORT or neo4j://HOST:PORT. neo4j+s:// "
        "encrypts, and neo4j+ssc:// accepts a self-signed certificate."
        + (
            " You can also give the data directory of a rayft.open database, such as ./graph."
            if opens
            else ""
        ),
    )


# A decorator that adds the ``address`` of the one server to use, and the login flags.
address_option = flags(_address_flag(routed=False), _login_options)

_database_flag = click.option(
    "-d",
    "--database",
    metavar="NAME",
    envvar=DATABASE_VARIABLE,
    help="Database to use.  [environment: NEO4J_DATABASE]",
)
# Like ``address_option``, for a command that fails over to other servers.
cluster_option = flags(_address_flag(routed=True), _login_options)

# Like ``address_option`` and ``cluster_option``, for commands that also accept a data directory.
# ``database_option`` also adds ``database``.
server_option = flags(_address_flag(routed=False, opens=True), _login_options)
database_option = flags(_address_flag(routed=True, opens=True), _login_options, _database_flag)


def directory_as_address(arguments: Sequence[str]) -> list[str]:
    """Insert ``--address`` before the first argument if that argument is a database directory."""
    is_directory = bool(arguments) and holds_database(arguments[0])
    return ["--address", *arguments] if is_directory else list(arguments)


def served(address: str, *, writes: bool, until: ExitStack | None = None) -> str:
    """Return a Bolt address. If ``address`` is a directory, serve it until the command ends.

    With ``writes``, a missing database is created. With ``until``, the directory is closed with
    that stack. Raises ``Failed``.
    """
    if not address.startswith("/"):
        return address
    # Imported late, because they load the whole handle.
    from rayft.actors.launch.in_process.directory_sharing import check_readable
    from rayft.cli.directory_port import directory_port

    root, context = Path(address), click.get_current_context()
    try:
        check_readable(root)
        is_new = not any(root.glob("server_*"))
        if is_new and not writes:
            raise Failed(f"{root} holds no database. Nothing was done.")
        keep = context.with_resource if until is None else until.enter_context
        address = keep(directory_port(root, writes=writes))
    except RayftError as error:
        text = str(error).rstrip(".")
        raise Failed(
            f"{text}." if "Nothing was done" in text else f"{text}. Nothing was done."
        ) from None
    if is_new:
        click.echo(f"note: {root} is a new database", err=True)
    context.meta[f"{__name__}.username"] = None  # whoever can open the files needs no login
    return address


@contextmanager
def connected(address: str, *, ask_name: bool = False) -> Iterator[neo4j.Driver]:
    """Yield a driver that is connected to a server. Raises ``Failed`` if it cannot connect.

    With ``ask_name``, prompt for a user name if the server requires a login.
    """
    meta, name = click.get_current_context().meta, f"{__name__}.username"
    if ask_name and not meta.get(name) and _wants_login(address):
        meta[name] = click.prompt("User name", err=True)
    with zero_offset_kept(), new_driver(address) as driver:
        try:
            driver.verify_connectivity()
        except AuthError as error:
            raise Failed(
                f"{address} refused the login: {error.message} Use --username with "
                f"--password_file or the variable {PASSWORD_VARIABLE}. Nothing was done."
            ) from None
        except (DriverError, Neo4jError) as error:
            raise NoAnswer(
                f"no answer from {address} ({error}). Give the Bolt address of a running server "
                "with --address host:port, or --address bolt+s://host:port if it requires "
                "encryption. Nothing was done."
            ) from None
        _refuse_old_server(driver, address)
        yield driver


def _refuse_old_server(driver: neo4j.Driver, address: str) -> None:
    """Raise ``Failed``. Other errors are left to the command's own statements."""
    with suppress(DriverError, Neo4jError):
        if "Rayft" not in driver.get_server_info().agent:
            return
        with driver.session(database="system", default_access_mode=neo4j.READ_ACCESS) as session:
            try:
                check_server(lambda text: session.run(text).values(), address)
            except ServerTooOld as error:
                raise Failed(str(error)) from None


def new_driver(address: str) -> neo4j.Driver:
    """A driver with this command's login. It connects when it is first used."""
    return driver_with(address, credentials())


def driver_with(address: str, login: tuple[str, str] | None) -> neo4j.Driver:
    """Create a driver with the timeouts that all commands use. It connects on first use."""
    return neo4j.GraphDatabase.driver(_url(address), **_LIMITS, auth=login)


def note_other_databases(driver: neo4j.Driver, done: str, flag: str) -> None:
    """Warn that a command covers only the home database, and list the databases that it skips."""
    shown = "SHOW DATABASES YIELD name, home WHERE name <> 'system' RETURN DISTINCT name, home"
    try:
        with driver.session(database="system", default_access_mode=neo4j.READ_ACCESS) as session:
            rows = session.run(shown).values()
    except DriverError, Neo4jError:  # another product
        return
    if others := sorted({name for name, is_home in rows if not is_home}):
        text = f"note: only the home database is {done}, and not {listed(others)}: see {flag}"
        click.echo(text, err=True)


def _wants_login(address: str) -> bool:
    with driver_with(address, None) as driver:
        try:
            driver.verify_connectivity()
        except AuthError:
            return True
        except DriverError, Neo4jError:
            pass  # the next connection attempt reports the error
        return False


def _url(address: str) -> str:
    return address if "://" in address else f"bolt://{address}"


def credentials() -> tuple[str, str] | None:
    """The login from the options, the environment or the terminal; ``None`` for none."""
    meta = click.get_current_context().meta
    keys = ("username", "password_file", "password")
    name, file, password = (meta.get(f"{__name__}.{key}") for key in keys)
    if not name:
        return None
    if password is not None:
        return name, password
    return name, read_password(name, file, "--password_file", PASSWORD_VARIABLE)


def read_password(name: str, file: str | None, file_flag: str, variable: str) -> str:
    """A user's password from a file, an environment variable, or the person at the terminal."""
    if file:
        try:
            return read_text(file).rstrip("\r\n")
        except ConfigurationError as error:
            raise click.UsageError(str(error)) from None
    if variable in os.environ:
        return os.environ[variable]
    if not sys.stdin.isatty():
        raise click.UsageError(
            f"there is no password for {name}: use {file_flag} or the variable {variable}"
        )
    meta, typed = click.get_current_context().meta, f"{__name__}.typed.{variable}"
    whose = name if variable == PASSWORD_VARIABLE else f"{name} on the source"
    try:
        if typed not in meta:  # a command that connects again does not ask again
            meta[typed] = click.prompt(f"Password of {whose}", hide_input=True, err=True)
    except click.Abort:
        raise Failed("no password was given. Nothing was done.") from None
    return str(meta[typed])


def check_replaced(database: str | None) -> None:
    """Refuse to replace all databases while the environment names one, which may be meant."""
    named = default_database()
    if doubt := unclear_replacement(database, named):
        raise click.UsageError(
            f"{doubt}. Add --database {shlex.quote(named)}, or unset the variable to replace all. "
            "Nothing was done."
        )
