"""The shared code by which a subcommand connects to a cluster, or opens a data directory.

A command declares its flags for the address and the login with a decorator such as
``address_option``, and gets a handle from ``connected``. So all commands take the same flags and
environment variables (``client/cluster_address.py``). ``failures`` converts the handle's errors to
the exceptions here, which set the exit status: 0 done; 1 certainly not done; 2 called wrongly; 3
unknown whether it was done.
"""

import logging
import os
import shlex
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, cast

import click
from click.core import ParameterSource

from rayft._lazy_modules import LazyModule
from rayft.actors.base.addresses import join_host_port, parse_address
from rayft.actors.base.config import ConfigurationError, read_text
from rayft.actors.base.errors import RayftError
from rayft.actors.base.server_release import ServerTooOld
from rayft.actors.database.databases.directory import SYSTEM_DATABASE
from rayft.actors.database.rpc.local_sockets import found_sockets, port_of
from rayft.actors.launch.flags import flags
from rayft.backup.remote_directory import check_server
from rayft.bolt import status as codes
from rayft.cli.subcommand import NOT_DONE_STATUS
from rayft.client.base_handle import BaseHandle
from rayft.client.bolt_connection import BoltConnection, ConnectionLost, Endpoint, Refused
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
from rayft.client.connection_pool import ConnectionPool, JobPool
from rayft.client.discovery import Fixed, place_at, token_of
from rayft.client.errors import NotReachable, QueryError
from rayft.client.parameters import ParameterError
from rayft.graph.errors import ErrorText
from rayft.handle import connecting
from rayft.handle.database import Database

if TYPE_CHECKING:
    from rayft.actors.launch.in_process import directory_sharing
    from rayft.client.opened import DirectoryPool
else:
    directory_sharing = LazyModule("rayft.actors.launch.in_process.directory_sharing")

# The commands print the servers' warnings themselves, where the user has written the statement.
logging.getLogger("rayft.notifications").addHandler(logging.NullHandler())

UNKNOWN_STATUS = 3
DEFAULT_ADDRESS = f"127.0.0.1:{DEFAULT_PORT}"


class Failed(click.ClickException):
    """A command has failed, and certainly changed nothing."""

    exit_code = NOT_DONE_STATUS


class NotNow(Failed):
    """A command has failed and changed nothing, but may succeed a moment later."""


class NoAnswer(Failed):
    """No server has answered at an address."""


class OtherProduct(Failed):
    """The server at an address is not Rayft."""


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
    ``opens``, a data directory is accepted too.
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


@contextmanager
def connected(
    address: str,
    *,
    writes: bool = False,
    waits: bool = False,
    ask_name: bool = False,
    any_product: bool = False,
) -> Iterator[Database]:
    """Yield a handle to the home database. Its errors are raised as by ``failures``.

    Args:
        address: a server, or the absolute path of a directory.
        writes: whether the command writes, and so creates a database that a directory lacks.
        waits: whether the handle waits for a lost server, and reads its own writes.
        ask_name: prompt for a user name if the server requires a login.
        any_product: accept a server that is not Rayft.
    """
    with failures():
        if address.startswith("/"):
            db = _opened(Path(address), writes=writes)
        else:
            pool = ConnectionPool if waits else JobPool
            first = _first_connection(address, ask_name=ask_name)
            if not (first.is_rayft or any_product):
                first.close()
                raise OtherProduct(f"{address} is not a Rayft server. Nothing was done.")
            db = Database._made(pool(_place(address), first))
        with db:
            if not address.startswith("/") and first.is_rayft:
                with suppress(QueryError):  # the command's own statements report the cause
                    check_server(db, address)
            yield db


def unconnected(address: str) -> Database:
    """Return a handle that connects at its first use, for a job whose servers may be down."""
    return Database._made(JobPool(_place(address)))


@contextmanager
def failures() -> Iterator[None]:
    """Raise the handle's errors as ``Failed`` or ``CommandOutcomeUnknown``."""
    try:
        yield
    except QueryError as error:
        if error.outcome == "unknown":
            raise CommandOutcomeUnknown(error.message) from error
        is_unavailable = error.code == codes.DATABASE_UNAVAILABLE
        raise (NotNow if is_unavailable else Failed)(error.message) from error
    except NotReachable as error:
        raise NoAnswer(str(error)) from None
    except (ParameterError, ServerTooOld) as error:
        raise Failed(str(error)) from None


def _place(address: str) -> Fixed:
    url = address if "://" in address else f"bolt://{address}"
    return place_at(ClusterAddress.parse(url), token_of(credentials()))


def _first_connection(address: str, *, ask_name: bool) -> BoltConnection:
    meta = click.get_current_context().meta
    try:
        return BoltConnection(_place(address).known[0])
    except ConnectionLost as error:
        raise NoAnswer(
            f"no answer from {address} ({error}). Give the Bolt address of a running server with "
            "--address host:port, or --address bolt+s://host:port if it requires encryption. "
            "Nothing was done."
        ) from error
    except Refused as error:
        if not error.code.startswith("Neo.ClientError.Security."):
            raise NoAnswer(f"{address} admits no client at present: {error}") from None
        if meta.get(f"{__name__}.username") or not ask_name:
            raise Failed(
                f"{address} refused the login: {error} Use --username with --password_file or "
                f"the variable {PASSWORD_VARIABLE}. Nothing was done."
            ) from None
    meta[f"{__name__}.username"] = click.prompt("User name", err=True)
    return _first_connection(address, ask_name=False)


def is_new(root: Path) -> bool:
    """Whether a directory holds no database yet. Raises ``DirectoryRefused``."""
    directory_sharing.check_readable(root)
    return not any(root.glob("server_*"))


def _opened(root: Path, *, writes: bool) -> Database:
    """Open a data directory for a command, and share it with other processes.

    A command that only reads opens a directory that was never shared read-only instead, and so
    changes none of its files.
    """
    try:
        if (creates := is_new(root)) and not writes:
            raise Failed(f"{root} holds no database. Nothing was done.")
        shared = writes or directory_sharing.was_shared(root) or directory_sharing.is_served(root)
        db = _logged_on(connecting.open(root, shared=shared, read_only=not shared))
    except RayftError as error:
        raise Failed(str(ErrorText.from_error(error))) from None
    if creates:
        click.echo(f"note: {root} is a new database", err=True)
    db._runner.database = None  # only a command's --database reads NEO4J_DATABASE
    return db


def in_background(
    root: Path, database: str | None, *, creates: bool, writes: bool = False
) -> Database:
    """Share a directory through a background server, or read it if the user cannot write there.

    Raises ``Failed`` if it holds no database and ``creates`` is false, or ``RayftError``.
    """
    if is_new(root) and not creates:
        raise Failed(f"{root} holds no database. Nothing was done.")
    shares = creates or writes or os.access(root, os.W_OK)
    return _logged_on(
        connecting.open(root, database=database, background=shares, read_only=not shares)
    )


def _logged_on(db: Database) -> Database:
    """Give a directory's handle the login of ``--username``.

    Whoever can open the files needs none, so a login in the environment is meant for a server.
    """
    source = click.get_current_context().get_parameter_source("username")
    with ExitStack() as on_failure:
        on_failure.enter_context(db)
        if source is ParameterSource.COMMANDLINE and (login := credentials()):
            cast("DirectoryPool", db._pool).log_on(login)
        on_failure.pop_all()
    return db


@contextmanager
def on_own_host(db: BaseHandle) -> Iterator[BaseHandle]:
    """Yield a handle on the Unix socket of the gateway of ``db``, or ``db`` if this user has none.

    Only that socket takes functions, whatever the login (``security/handle_access.py``).
    """
    assert isinstance(db, Database)  # the tools pass back the handles that the commands gave them
    ports = {endpoint.port for endpoint in db._pool.place.endpoints()}
    for path in (one for paths in found_sockets().values() for one in paths):
        if port_of(path) in ports:
            with Database._made(JobPool(Fixed((Endpoint(str(path)),)))) as local:
                if _processes(local) & _processes(db):
                    yield local
                    return
    yield db


def _processes(db: Database) -> set[tuple[str, int]]:
    """Identify the servers that answer. A copy of a directory has the same cluster id."""
    with suppress(NotReachable):  # the socket of a gateway that has ended
        return {(one["cluster_id"], one["pid"]) for one in db.use(SYSTEM_DATABASE).raft_info()}
    return set()


def credentials() -> tuple[str, str] | None:
    """Return the login from the flags, the environment or a prompt, or None without one."""
    meta = click.get_current_context().meta
    keys = ("username", "password_file", "password")
    name, file, password = (meta.get(f"{__name__}.{key}") for key in keys)
    if not name:
        return None
    if password is not None:
        return name, password
    return name, read_password(name, file, "--password_file", PASSWORD_VARIABLE)


def read_password(name: str, file: str | None, file_flag: str, variable: str) -> str:
    """Read a user's password from a file, an environment variable, or a prompt."""
    if file:
        return password_in(file)
    if variable in os.environ:
        return os.environ[variable]
    if not sys.stdin.isatty():
        raise click.UsageError(
            f"there is no password for {name}: use {file_flag} or the variable {variable}"
        )
    meta = click.get_current_context().meta
    typed = f"{__name__}.typed.{variable}"
    whose = name if variable == PASSWORD_VARIABLE else f"{name} on the source"
    try:
        if typed not in meta:  # a command that connects again does not ask again
            meta[typed] = click.prompt(f"Password of {whose}", hide_input=True, err=True)
    except click.Abort:
        raise Failed("no password was given. Nothing was done.") from None
    return str(meta[typed])


def password_in(file: str) -> str:
    """Read a file that contains only a password."""
    try:
        return read_text(file).rstrip("\r\n")
    except ConfigurationError as error:
        raise click.UsageError(str(error)) from None


def check_replaced(database: str | None) -> None:
    """Refuse to replace all databases while the environment names one, which may be meant."""
    named = default_database()
    if doubt := unclear_replacement(database, named):
        raise click.UsageError(
            f"{doubt}. Add --database {shlex.quote(named)}, or unset the variable to replace all. "
            "Nothing was done."
        )
