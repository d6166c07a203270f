"""The flags of the ``rayft`` command, which starts a cluster or one host's server.

A start has three steps::

    parse(argv) -> LaunchOptions    the flags: spelling, types, and which flags go together
    check(options) -> LaunchPlan    with the files and directories they name (``planning.py``)
    the caller starts what the plan says (``supervisor.py``)

For example, ``parse(["--servers", "5"]).servers`` is 5. ``parse`` is for a command: it prints a
mistake on stderr and ends the process with status 2. ``read_options`` is for programs, and raises
instead. Nothing is started or written here, and neither Ray nor NumPy is imported, so a mistake is
answered at once.

To add a flag, add a ``Flag`` to ``_LAUNCH_FLAGS``, and a field of the same name to
``LaunchOptions``. The flags for Bolt, logins and queries are in ``bolt_options.py``,
``authentication_options.py`` and ``query_options.py``.
"""

import re
import sys
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any, NoReturn

import click

from rayft.actors.base.config import (
    PORT_MAX,
    ConfigurationError,
    host_problem,
    refuse_flag,
    shown,
)
from rayft.actors.base.formats import installed_version
from rayft.actors.database.execution.query_settings import DEFAULT_QUERIES, QuerySettings
from rayft.actors.database.gateway.bolt_settings import DEFAULT_BOLT, BoltSettings
from rayft.actors.database.hosts.directories import (
    ids_of_directories,
    is_member,
)
from rayft.actors.launch.authentication_options import (
    authentication_options,
    check_access,
    read_logins,
)
from rayft.actors.launch.bolt_options import BOLT_FLAGS, read_bolt_options
from rayft.actors.launch.flags import Flag, flags, number, read_directory, read_file, read_flags
from rayft.actors.launch.help_page import GroupedHelp, program_name
from rayft.actors.launch.query_options import (
    QUERY_FLAGS,
    read_query_options,
)
from rayft.actors.launch.zone_options import NO_ZONES, Zones, read_preferred_leaders, read_zones

BAD_CONFIGURATION_STATUS = 2  # the usual exit status for a usage error
LOCAL_SERVERS_MAX = 7
CORES_MAX = 4096
CLUSTER_NAME_CHARACTERS_MAX = 200  # room for the names of a release and a namespace in Kubernetes
TRANSPORTS = ("sockets", "ray")
LOG_FORMATS = ("text", "json")


@dataclass(frozen=True, slots=True, kw_only=True)
class LaunchOptions:
    """The flags as given, converted to their types; not yet checked against any file."""

    server_id: int | None = None  # the one server to start; None: all of them
    coordination_config_file: Path | None = None
    raft_config_file: Path | None = None
    port: int  # the Bolt port; with several servers on one machine, the first server's
    durability_directory: Path  # absolute; holds one directory for each server
    bolt_address: str  # where Bolt listens
    insecure_bolt_without_authentication: bool  # whether bolt_address may be a public one
    join: bool = False  # the server waits until a running cluster adds it
    # An empty host asks the leader to replace the member at its address, under a new id.
    replace_if_empty: bool = False
    cluster_name: str = ""  # if set, the host joins no cluster with another name
    queries: QuerySettings = DEFAULT_QUERIES
    bolt: BoltSettings = DEFAULT_BOLT
    channel_port: int | None = None  # for connections from other hosts; None for the default
    check_only: bool = False  # nothing is to be started
    preferred_leaders: tuple[int | str, ...] = ()  # ids and zones that should lead, best first
    servers: int | None = None  # the wanted number of servers on this machine
    transport: str = "sockets"  # one of TRANSPORTS
    keep_leader: bool = False  # the leadership moves by itself only if the leader fails
    zones: Zones = NO_ZONES
    cores: int = 0  # the most cores for which to start processes and threads; 0 for no limit
    log_format: str = "text"  # one of LOG_FORMATS
    warnings: tuple[str, ...] = ()  # about flags that are ignored

    def validate(self) -> None:
        """Check what can be checked without a file. Raises :class:`ConfigurationError`."""
        self._check_files_go_together()
        if self.servers is not None and not 1 <= self.servers <= LOCAL_SERVERS_MAX:
            message = f"{self.servers} is not from 1 to {LOCAL_SERVERS_MAX}"
            refuse_flag("--servers", message, "choose 1, 3 or 5")
        zone = next((entry for entry in self.preferred_leaders if isinstance(entry, str)), "")
        if zone and self.zones == NO_ZONES:
            message = f"{shown(zone)} is not a server id, and no --zone is given"
            refuse_flag(
                "--preferred_leader", message, "write an id, or give each server its --zone"
            )
        if self.transport not in TRANSPORTS:
            message = f"{shown(self.transport)} is not a valid transport"
            refuse_flag("--transport", message, f"choose {' or '.join(TRANSPORTS)}")
        if self.log_format not in LOG_FORMATS:
            message = f"{shown(self.log_format)} is not a valid format"
            refuse_flag("--log_format", message, f"choose {' or '.join(LOG_FORMATS)}")
        if not 1 <= self.port <= PORT_MAX:
            message = f"{self.port} is not a port"
            refuse_flag("--port", message, f"choose a free port from 1 to {PORT_MAX}, such as 7687")
        problem = host_problem(self.bolt_address, listening=True)
        if problem is not None:
            remedy = "name an address of this host, such as 127.0.0.1 or ::1, without a port"
            refuse_flag("--bolt_address", problem, remedy)
        check_access(
            self.bolt_address, self.bolt, insecure=self.insecure_bolt_without_authentication
        )

    def _check_files_go_together(self) -> None:
        if self.channel_port is not None and self.server_id is None:
            remedy = "give it to the command of each server, with --server_id, or leave it out"
            refuse_flag("--channel_port", "this flag sets only one server's port", remedy)
        if self.join and self.server_id is None:
            remedy = "add --server_id with an id that was never used in that cluster"
            refuse_flag("--join", "--join needs the id of the server that is to join", remedy)
        if (self.replace_if_empty or self.cluster_name) and self.server_id is None:
            flag = "--replace_if_empty" if self.replace_if_empty else "--cluster_name"
            remedy = "give it to the command of each host, with --server_id, or leave it out"
            refuse_flag(flag, "this flag is for one host of a cluster", remedy)
        file = "--coordination_config_file"
        if self.coordination_config_file is None and self.server_id is not None:
            remedy = f"add {file}, or leave --server_id out to start three servers on this machine"
            refuse_flag("--server_id", f"--server_id needs {file}", remedy)
        if self.coordination_config_file is not None and self.servers is not None:
            refuse_flag(
                "--servers",
                f"{file} lists the servers, so --servers cannot also set their number",
                "leave one of the two out",
            )


# --- Flags ----------------------------------------------------------------------------------------

_HELP = """Start a highly available graph database.

Without flags, three servers start on this machine. Clients connect to neo4j://127.0.0.1:7687.
Ctrl-C stops the servers. Their data is in ./rayft_data and is there again at the next start.

\b
To run each server on a host of its own, list the servers in coordination.json:
    [[1, "10.0.0.1", 7001], [2, "10.0.0.2", 7001], [3, "10.0.0.3", 7001]]
Then start server 1 on the first host, and servers 2 and 3 on the others:
    rayft --server_id 1 --coordination_config_file coordination.json

Flags may be written with dashes or underscores. This command has two names,
rayft and memgraph_ha.
"""


def _show_version(context: click.Context, _parameter: click.Parameter, wanted: bool) -> None:
    if not wanted or context.resilient_parsing:
        return
    alias = "" if program_name() == "rayft" else f"{program_name()} of "
    click.echo(f"{alias}rayft {installed_version()}")
    context.exit()


def _integer(flag: str, text: str) -> int:
    # int() would also take "1_000", " 7" and digits of other scripts.
    if not (text.isascii() and text.isdigit()) or len(text) > len(str(PORT_MAX)):
        usual = 7687 if flag == "--port" else 1
        refuse_flag(
            flag, f"{shown(text)} is not a number in range", f"write a number, such as {usual}"
        )
    return int(text)


def _cluster_name(flag: str, text: str) -> str:
    if not re.fullmatch(rf"[A-Za-z0-9._-]{{1,{CLUSTER_NAME_CHARACTERS_MAX}}}", text):
        remedy = f"use up to {CLUSTER_NAME_CHARACTERS_MAX} letters, digits, dots, - and _"
        refuse_flag(flag, f"{shown(text)} is not a valid name", remedy)
    return text


_LAUNCH_FLAGS = (
    Flag(
        "--servers",
        parse=_integer,
        metavar="N",
        help="Number of servers on this machine. A smaller existing cluster, such as one from "
        "rayft.open, grows to this size. By default, the servers in the data directory start, or "
        "three if it is new.",
    ),
    Flag(
        "--server_id",
        parse=_integer,
        metavar="N",
        help="Start only this server of the coordination file, on this host. "
        "Without it, all servers of the file start here.",
    ),
    Flag(
        "--coordination_config_file",
        parse=read_file,
        metavar="FILE",
        help="The cluster's servers, as a JSON list of [id, address, RPC port] with ids from 1 on."
        " The same file on every host.",
    ),
    Flag(
        "--raft_config_file",
        parse=read_file,
        metavar="FILE",
        help="JSON object with election_timeout_min, election_timeout_max, heartbeat_interval and "
        "replication_timeout in milliseconds, and log_size_snapshot_threshold in log entries "
        "(-1: never compact the log). It may have read_lease, in milliseconds. Without the file, "
        "the defaults apply.",
    ),
    Flag(
        "--port",
        parse=_integer,
        metavar="PORT",
        default="7687",
        help="Port for Bolt clients. Several servers on one machine use this port and the next "
        "ones.",
    ),
    Flag(
        "--durability_directory",
        parse=read_directory,
        metavar="DIRECTORY",
        default="rayft_data",
        envvar="RAYFT_DURABILITY_DIRECTORY",
        show_envvar=True,
        help="Data directory. Server N writes to DIRECTORY/server_N. Created if it does not exist.",
    ),
    Flag(
        "--join",
        is_flag=True,
        help="Start a server that is not one of the cluster's original members. A new server waits "
        "until it is added (ADD SERVER, REPLACE SERVER). The coordination file must list this "
        "server and the first one; it learns the other members from the cluster.",
    ),
    Flag(
        "--replace_if_empty",
        is_flag=True,
        help="If this host has no data, have the leader replace the member at its address, under "
        "a new id. Keep --server_id as it is. A new cluster then begins only when all listed hosts "
        "run and are empty.",
    ),
    Flag(
        "--cluster_name",
        parse=_cluster_name,
        metavar="NAME",
        help="The cluster's name. The host stores it, and joins no cluster with another.",
    ),
    Flag(
        "--bolt_address",
        metavar="ADDRESS",
        default="127.0.0.1",
        help="Address on which Bolt clients are served. Any other than a loopback address needs "
        "--auth_enabled.",
    ),
    Flag(
        "--insecure-bolt-without-authentication",
        is_flag=True,
        help="Serve Bolt on a public --bolt_address without passwords. Everybody who reaches it "
        "can read, change and delete all data.",
    ),
    Flag(
        "--channel_port",
        parse=_integer,
        metavar="PORT",
        help="Port on which this server accepts connections from the cluster's other hosts, in "
        "addition to Ray's ports. The default is the RPC port plus 10000, such as 17001 for "
        "7001. Not used if all servers are on one machine.",
    ),
    Flag(
        "--transport",
        metavar="sockets|ray",
        default="sockets",
        help="Transport for the messages between servers and gateways. With ray, each message and "
        "each timer tick is a Ray actor call, which takes more CPU time.",
    ),
    Flag(
        "--zone",
        setting="zones",
        parse=read_zones,
        metavar="NAME",
        help="The place that may fail together with this server, such as its availability zone or "
        "its region. To give all hosts the same flag, list the zones by server id: "
        "1=east,2=west,3=north.",
    ),
    Flag(
        "--preferred_leader",
        setting="preferred_leaders",
        parse=read_preferred_leaders,
        metavar="N|ZONE[,...]",
        help="Id of the server that should lead whenever it is healthy, or the zone whose servers "
        "should. List several in order of preference. Give the same list to every server.",
    ),
    Flag(
        "--keep_leader",
        is_flag=True,
        help="Do not move the leadership to a server that is faster, nearer or preferred. A leader "
        "that fails, or whose disk hangs, is still replaced. Give this flag to every server.",
    ),
    Flag(
        "--cores",
        parse=number(CORES_MAX),
        metavar="N",
        help="Size reader processes, gateway processes and threads for at most N cores, such as a "
        "pod's CPU request. The default is all cores that the affinity and the CPU limit allow.",
    ),
    Flag(
        "--log_format",
        metavar="text|json",
        default="text",
        help="Format of the standard output. With json, each line is an object, and the servers' "
        "warnings, tracebacks and audit log appear there, too.",
    ),
    Flag(
        "--check_only",
        is_flag=True,
        help="Check flags, files, directories and ports of this host, and exit. Starts nothing.",
    ),
)


@click.command(
    cls=GroupedHelp,
    help=_HELP,
    context_settings={
        "token_normalize_func": lambda flag: flag.replace("-", "_"),
        "help_option_names": ["-h", "--help"],
        "max_content_width": 100,
    },
)
@authentication_options
@flags(*_LAUNCH_FLAGS, *BOLT_FLAGS, *QUERY_FLAGS)
@click.option(
    "--version",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=_show_version,
    help="Show the version and exit.",
)
def _command(**given: Any) -> LaunchOptions:
    """Build the options from the values that click has collected, by flag name."""
    bolt = read_bolt_options(given)
    logins = {name: value for name, value in given.items() if name.startswith("auth_")}
    options = LaunchOptions(queries=read_query_options(given), **read_flags(_LAUNCH_FLAGS, given))
    authentication, warnings = read_logins(logins, partial(_has_cluster, options))
    options = replace(options, bolt=replace(bolt, authentication=authentication), warnings=warnings)
    options.validate()
    return options


def directory_of(root: Path, server_id: int) -> Path:
    """The data directory of a server below ``--durability_directory``."""
    return root / f"server_{server_id}"


def _has_cluster(options: LaunchOptions) -> bool:
    """Whether a server that these options start has been part of a cluster."""
    root = options.durability_directory
    # A replacement's directory has another id than ``--server_id``.
    has_fixed_id = options.server_id and not options.replace_if_empty
    ids = [options.server_id] if options.server_id and has_fixed_id else ids_of_directories(root)
    return any(is_member(directory_of(root, one), one) for one in ids)


def parse(argv: Sequence[str] | None = None) -> LaunchOptions:
    """Parse ``argv``, which excludes the command's name. None stands for ``sys.argv[1:]``.

    Ends the process, by ``SystemExit``: with status 0 after ``--help`` and ``--version``, with
    status 2 and a message on stderr if the flags are wrong.
    """
    arguments = list(sys.argv[1:] if argv is None else argv)
    try:
        return read_options(arguments)
    except click.exceptions.Exit as end:
        raise SystemExit(end.exit_code) from None
    except click.ClickException as error:
        error.show()
        raise SystemExit(BAD_CONFIGURATION_STATUS) from None
    except ConfigurationError as error:
        exit_with_error(error)


def read_options(arguments: Sequence[str]) -> LaunchOptions:
    """Like ``parse``, but raise ``ConfigurationError`` for a wrong value instead of exiting."""
    # Pass a copy, because click empties the list.
    with _command.make_context(program_name(), list(arguments)) as context:
        options = _command.invoke(context)
    assert isinstance(options, LaunchOptions)
    return options


def exit_with_error(error: Exception) -> NoReturn:
    """Print a mistake in the configuration, and end the process with status 2."""
    click.echo(f"{program_name()}: {error}", err=True)
    raise SystemExit(BAD_CONFIGURATION_STATUS) from None
