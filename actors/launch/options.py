"""The command line of ``rayft``: from arguments to a plan of what to start.

Three steps, each a value that can be printed and tested::

    parse(argv) -> Options        the flags alone: spelling, types, which flags go together
    check(options) -> LaunchPlan  with the files and directories they name
    (the caller starts what the plan says)

``parse`` and ``check`` are for a command: a mistake is printed on stderr and ends the process with
status 2. ``plan_launch`` is ``check`` for programs and raises
``ConfigurationError`` instead. Up to the end of ``check`` nothing is started,
created or written, and neither Ray nor NumPy is imported, so a mistake is answered at once.

There are three modes. *local-default* (no files): servers on this machine, three unless
``--servers`` says otherwise. *all* (a coordination file, no id): every server of that file.
*one* (the file and ``--server_id``): that server, on this host; its peers are started elsewhere in
the same way.

The coordination file lists the members of a *new* cluster. For an existing cluster, the Raft log
defines them. So if all servers are on this machine, the data directories decide: servers that were
added later are started too, and removed servers are not. An added server on its own host is started
with ``--join``. The file then needs to list only that server and the one with the lowest id. Once a
server's directory belongs to a cluster, it needs no ``--join``, and its file may have any ids.

A cluster of ``rayft.open``, or of ``--servers`` other than three, begins with server 1 alone, whose
directory records that. All other servers join that cluster. If they were initial voters, two of
them with empty logs could elect their own leader.
"""

import os
import re
import stat
import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any, Literal, NoReturn

import click
from msgspec import structs

from rayft.actors.base.addresses import join_host_port
from rayft.actors.base.config import (
    PORT_MAX,
    SEED_RAFT,
    ConfigurationError,
    Coordination,
    Member,
    RaftConfig,
    host_key,
    host_problem,
    is_loopback,
    load_coordination,
    load_raft,
    local_coordination,
    refuse_flag,
    shown,
)
from rayft.actors.base.errors import DirectoryRefused, IdentityDamaged
from rayft.actors.base.formats import installed_version
from rayft.actors.database.execution.query_settings import DEFAULT_QUERIES, QuerySettings
from rayft.actors.database.gateway.bolt_settings import DEFAULT_BOLT, BoltSettings
from rayft.actors.database.hosts.directories import (
    Listing,
    ids_of_directories,
    is_member,
    read_directories,
    with_current_ids,
    with_unlisted,
)
from rayft.actors.database.hosts.hint_files import known_holders, known_members
from rayft.actors.database.hosts.start_decision import Host, Start, current_directory, may_bootstrap
from rayft.actors.database.hosts.volumes import missing_volume
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.launch.authentication_options import (
    access_warnings,
    authentication_options,
    check_access,
    read_logins,
)
from rayft.actors.launch.bolt_options import BOLT_FLAGS, bolt_warnings, read_bolt_options
from rayft.actors.launch.channel_ports import PeerPorts, channel_port, with_channel_ports
from rayft.actors.launch.flags import Flag, flags, number, read_directory, read_file, read_flags
from rayft.actors.launch.help_page import GroupedHelp, program_name
from rayft.actors.launch.in_process.stored_settings import stored_settings
from rayft.actors.launch.query_options import (
    QUERY_FLAGS,
    check_import_directory,
    read_query_options,
)
from rayft.actors.launch.server_plan import ServerPlan
from rayft.actors.launch.zone_options import NO_ZONES, Zones, read_preferred_leaders, read_zones

Mode = Literal["local-default", "all", "one"]

BAD_CONFIGURATION_STATUS = 2  # the usual exit status for a usage error
LOCAL_SERVERS = 3  # the smallest cluster that survives a failure
LOCAL_SERVERS_MAX = 7
CORES_MAX = 4096
CLUSTER_NAME_CHARACTERS_MAX = 200  # room for the names of a release and a namespace in Kubernetes
LOCAL_RPC_PORT = 7001
LOCAL_HOST = "127.0.0.1"
TRANSPORTS = ("sockets", "ray")
LOG_FORMATS = ("text", "json")
_BEGAN_ALONE = (
    "the cluster in the data directory began with server 1 alone, so the other servers in the "
    "coordination file start only once they have been added (rayft add-server)"
)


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
    replace_if_empty: bool = False  # see ``start_decision.py``
    cluster_name: str = ""  # the same
    queries: QuerySettings = DEFAULT_QUERIES
    bolt: BoltSettings = DEFAULT_BOLT
    channel_port: int | None = None  # see ``channel_ports.py``
    check_only: bool = False  # nothing is to be started
    preferred_leaders: tuple[int | str, ...] = ()  # ids and zones that should lead, best first
    servers: int | None = None  # the wanted number of servers on this machine
    transport: str = "sockets"  # one of TRANSPORTS
    keep_leader: bool = False  # the leadership moves by itself only if the leader fails
    zones: Zones = NO_ZONES
    cores: int = 0  # a limit for ``usable_cores``; 0 for none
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


@dataclass(frozen=True, slots=True)
class LaunchPlan:
    """The result of checking the flags against the files: which servers to start, and how."""

    mode: Mode
    coordination: Coordination  # all servers of the cluster, in id order
    raft: RaftConfig
    servers: tuple[ServerPlan, ...]  # the servers that this command starts, in id order
    bolt_address: str  # where Bolt listens on each host
    warnings: tuple[str, ...]  # to be shown to whoever started the command
    port: int = 7687  # as in LaunchOptions
    durability_directory: Path = Path("rayft_data")
    removed: tuple[int, ...] = ()  # servers that are not started, since they were removed
    queries: QuerySettings = DEFAULT_QUERIES
    bolt: BoltSettings = DEFAULT_BOLT
    preferred_leaders: tuple[int | str, ...] = ()  # as in LaunchOptions
    grows: bool = False  # whether the command adds its new servers to the cluster
    transport: str = "sockets"  # as in LaunchOptions
    keep_leader: bool = False  # as in LaunchOptions
    zones: Zones = NO_ZONES  # as in LaunchOptions
    listing: Listing | None = None  # only with ``--replace_if_empty``
    cluster_name: str = ""  # as in LaunchOptions

    @property
    def listed_id(self) -> int:
        """The value of ``--server_id``, which a replacement keeps although it has another id."""
        return (self.listing.entry if self.listing else self.servers[0].member).server_id

    def read_host(self) -> Host:
        """Read the directories of a command that runs one server, as they are now."""
        server = self.servers[0]
        listing = self.listing or Listing(self.coordination, server.member, server.joins)
        host = _read_host(self.durability_directory, listing, replaces=self.listing is not None)
        return structs.replace(host, cluster_name=self.cluster_name)

    def added(self, server_id: int, host: str, rpc_port: int) -> ServerPlan:
        """Plan a server that is added to the cluster while this command runs."""
        member = Member(server_id, host, rpc_port)
        return ServerPlan(
            member,
            _directory_of(self.durability_directory, server_id),
            _added_bolt_port(self.port, server_id),
            joins=True,
            address=join_host_port(host, rpc_port),
            channel_port=0 if is_loopback(host) else channel_port(rpc_port),
        )

    def peer_ports(self) -> PeerPorts:
        """Load the other hosts' channel ports, for a command that runs one server."""
        server = self.servers[0]
        if self.mode != "one" or not server.channel_port:
            return PeerPorts()
        is_chosen = server.channel_port != channel_port(server.member.rpc_port)
        file = server.directory.with_suffix(".ports")
        return PeerPorts(file, server.channel_port if is_chosen else 0)

    def validate(self) -> None:
        """Check that the servers' ports and directories do not collide.

        Raises :class:`ConfigurationError`.
        """
        highest = max(server.bolt_port for server in self.servers)
        if highest > PORT_MAX:
            count = highest - min(server.bolt_port for server in self.servers) + 1
            message = (
                f"{count} servers on one machine take consecutive ports, and the last would get "
                f"{highest}"
            )
            refuse_flag("--port", message, f"choose a port of at most {PORT_MAX + 1 - count}")
        for server in self.servers:
            self._check_bolt_port(server)
        for directory, uses in Counter(_real_places(self.servers)).items():
            if uses > 1:
                # The pair is (machine, path).
                message = f"{directory[1]} would be the data directory of {uses} servers"
                refuse_flag("--durability_directory", message, "remove the symbolic links in it")

    def _check_bolt_port(self, server: ServerPlan) -> None:
        for member in self.coordination.members:
            same = _machine(member.host) == _machine(server.member.host)
            if same and member.rpc_port == server.bolt_port:
                message = (
                    f"{server.bolt_port}, the Bolt port of server {server.member.server_id}, is "
                    f"the RPC port of server {member.server_id} on the same machine"
                )
                refuse_flag(
                    "--port", message, "choose another --port, or another RPC port in the file"
                )


def _machine(host: str) -> str:
    """A key that is equal for hosts that are surely one machine, such as all loopback addresses."""
    return "this machine" if is_loopback(host) else host_key(host)


def _real_places(servers: Sequence[ServerPlan]) -> list[tuple[str, str]]:
    """Each server's machine, and its data directory with symbolic links resolved."""
    return [(_machine(s.member.host), os.path.realpath(s.directory)) for s in servers]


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
    bolt = read_bolt_options(given)
    logins = {name: value for name, value in given.items() if name.startswith("auth_")}
    options = LaunchOptions(queries=read_query_options(given), **read_flags(_LAUNCH_FLAGS, given))
    authentication, warnings = read_logins(logins, partial(_has_cluster, options))
    options = replace(options, bolt=replace(bolt, authentication=authentication), warnings=warnings)
    options.validate()
    return options


def _has_cluster(options: LaunchOptions) -> bool:
    """Whether a server that these options start has been part of a cluster."""
    root = options.durability_directory
    is_fixed = options.server_id and not options.replace_if_empty
    ids = [options.server_id] if options.server_id and is_fixed else ids_of_directories(root)
    return any(is_member(_directory_of(root, one), one) for one in ids)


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
        _end(error)


def read_options(arguments: Sequence[str]) -> LaunchOptions:
    """Like ``parse``, but raise ``ConfigurationError`` for a wrong value instead of exiting."""
    # Pass a copy, because click empties the list.
    with _command.make_context(program_name(), list(arguments)) as context:
        options = _command.invoke(context)
    assert isinstance(options, LaunchOptions)
    return options


def check(options: LaunchOptions, start: Start | None = None) -> LaunchPlan:
    """The plan for ``options``; see :func:`plan_launch`.

    Ends the process, by ``SystemExit`` with status 2 and a message on stderr, if the configuration
    is invalid.
    """
    try:
        return plan_launch(options, start)
    except (ConfigurationError, DirectoryRefused) as error:
        _end(error)


def _end(error: Exception) -> NoReturn:
    click.echo(f"{program_name()}: {error}", err=True)
    raise SystemExit(BAD_CONFIGURATION_STATUS) from None


# --- The plan -------------------------------------------------------------------------------------


def plan_launch(options: LaunchOptions, start: Start | None = None) -> LaunchPlan:
    """Read the files that ``options`` names and decide what is started, where and with which data.

    ``start`` is the decision of a host with ``--server_id``, once it has asked its peers.

    Writes nothing. Raises :class:`ConfigurationError`, or
    :class:`~rayft.actors.base.errors.DirectoryRefused` for a foreign data directory.

    First the cluster's members are determined: from the coordination file, from the ids that
    replacements have now, or as server 1 alone if the cluster began so. Then each server to start
    gets its directory and ports. Last, the data directories correct that list, and ``--servers``
    may add to it.
    """
    options.validate()
    listing = _listing(options)
    mode, coordination, raft = _cluster(options, listing)
    warnings = [] if mode == "local-default" else list(coordination.warnings)
    if listing is not None:
        options, coordination = _as_replacement(options, listing, start)
    if mode != "one" and coordination.all_loopback and _begins_alone(options):
        if mode == "all" and len(coordination.initial_voters) > 1:
            warnings.append(_BEGAN_ALONE)
        first, *others = coordination.members
        joining = (member for member in others if member.server_id in coordination.joining)
        coordination = Coordination((first, *joining), joining=coordination.joining)
    members = _members_to_start(options, coordination)
    servers = _place(members, coordination.joining, replace(options, join=coordination.gaps))
    servers = with_channel_ports(servers, coordination, options.channel_port, _machine)
    # The servers of mode "all" may live on other hosts, whose directories cannot be seen from here.
    if mode == "one" or coordination.all_loopback:
        for server in servers:
            _check_directory(server.directory)
            warnings += _unused_settings(server.directory, options.queries)
        check_import_directory(options.queries.import_directory)
    removed: tuple[int, ...] = ()
    if mode != "one" and coordination.all_loopback:
        servers, removed = _as_the_directories_say(servers, options)
        servers = _bootstrapped_once(servers, options.durability_directory)
    elif mode == "one":
        servers = (_as_decided(servers[0], listing, start),)
    servers += _new_servers(servers, removed, options)
    if mode == "one" or coordination.all_loopback:
        warnings += bolt_warnings(options.bolt)
    warnings += [*access_warnings(options.bolt_address, options.bolt), *options.warnings]
    if options.zones != NO_ZONES:
        ids = (server.member.server_id for server in servers)
        warnings += [f"--zone does not list server {n}" for n in ids if not options.zones.of(n)]
    plan = LaunchPlan(
        mode,
        coordination,
        raft,
        servers,
        options.bolt_address,
        tuple(warnings),
        options.port,
        options.durability_directory,
        removed,
        options.queries,
        options.bolt,
        options.preferred_leaders,
        grows=options.servers is not None,
        transport=options.transport,
        keep_leader=options.keep_leader,
        zones=options.zones,
        listing=listing,
        cluster_name=options.cluster_name,
    )
    plan.validate()
    return plan


def _listing(options: LaunchOptions) -> Listing | None:
    """Read the coordination file for ``--replace_if_empty``; None without that flag."""
    file = options.coordination_config_file
    if not options.replace_if_empty or file is None:
        return None
    listed = load_coordination(file, gaps=True)
    if not (options.join or listed.is_changed):
        listed = load_coordination(file)
    if listed.all_loopback:
        message = "this flag needs servers on separate hosts, but they have loopback addresses"
        refuse_flag(
            "--replace_if_empty",
            message,
            "list the hosts' own addresses in the coordination file, or leave the flag out",
        )
    (entry,) = _members_to_start(options, listed)
    return Listing(listed, entry, joins=options.join or entry.server_id in listed.joining)


def _as_replacement(
    options: LaunchOptions, listing: Listing, start: Start | None
) -> tuple[LaunchOptions, Coordination]:
    """Put the ids that the servers have now into the options and the coordination file."""
    root = options.durability_directory
    chosen = start or current_directory(_read_host(root, listing, replaces=True)) or listing.entry
    server_id = chosen.server_id
    recorded_members = known_members(_directory_of(root, server_id))
    own_entry = replace(listing.entry, server_id=server_id)
    options = replace(options, server_id=server_id)
    if zone := options.zones.of(listing.entry.server_id):
        options = replace(options, zones=Zones(zone))
    coordination = with_current_ids(listing.coordination, own_entry, recorded_members)
    if own_entry != listing.entry and not is_member(_directory_of(root, server_id), server_id):
        # A new replacement must call the members, since they look for another id at its address.
        coordination = with_unlisted(coordination, recorded_members)
    return options, coordination


def _read_host(root: Path, listing: Listing, *, replaces: bool) -> Host:
    return Host(
        listing.coordination,
        listing.entry,
        read_directories(root, listing.entry.server_id),
        joins=listing.joins,
        replaces=replaces,
        missing_volume=missing_volume(root),
        holders=known_holders(root),
    )


def _as_decided(server: ServerPlan, listing: Listing | None, start: Start | None) -> ServerPlan:
    """Complete the plan of a host's one server."""
    if listing is not None and listing.entry.server_id != server.member.server_id:
        host = Host(listing.coordination, listing.entry, joins=listing.joins)
        server = replace(server, cluster_size=host.cluster_size)
    if start is None:
        return server
    return replace(
        server, bootstraps=start.bootstraps, withheld=start.withheld, last_seen=start.last_seen
    )


def _bootstrapped_once(servers: Sequence[ServerPlan], root: Path) -> tuple[ServerPlan, ...]:
    """Keep a machine's empty servers from bootstrapping a cluster beside a member's directory."""
    directories = read_directories(root)
    planned = {server.member.server_id for server in servers}
    with_data = [one for one in directories if one.has_data]
    if with_data and planned.isdisjoint(one.server_id for one in with_data):
        message = (
            f"{with_data[0].path} has a cluster's data, but none of the servers to start has any"
        )
        remedy = "put their directories back, or name a new directory to begin a new cluster"
        refuse_flag("--durability_directory", message, remedy)
    last_seen = [seen for one in directories for seen in one.last_seen]

    def completed(server: ServerPlan) -> ServerPlan:
        server_id = server.member.server_id
        # A server that began alone may elect itself before it meets its peers. So it gets their
        # last-seen records of it now, to detect a rollback (``hosts/rollbacks.py``).
        began_alone = DataDirectory.began_alone(server.directory)
        seen = tuple(one for one in last_seen if one[0] == server_id and began_alone)
        return replace(server, bootstraps=may_bootstrap(server_id, directories), last_seen=seen)

    return tuple(map(completed, servers))


def _cluster(
    options: LaunchOptions, listing: Listing | None
) -> tuple[Mode, Coordination, RaftConfig]:
    """Choose the mode, and read the coordination file and the Raft settings."""
    raft = SEED_RAFT if options.raft_config_file is None else load_raft(options.raft_config_file)
    if listing is not None:
        return "one", listing.coordination, raft
    if options.coordination_config_file is None:
        return "local-default", _local_cluster(options.port), raft
    file = options.coordination_config_file
    if options.server_id is None:
        return "all", load_coordination(file), raft
    directory = _directory_of(options.durability_directory, options.server_id)
    # A member's file may have any ids, and may even lack this server.
    if is_member(directory, options.server_id):
        listed = load_coordination(file, gaps=True)
        own_entries = [
            one for one in known_members(directory) if one.server_id == options.server_id
        ]
        if own_entries and listed.member(options.server_id) is None:
            members = sorted((*listed.members, *own_entries), key=lambda member: member.server_id)
            return "one", replace(listed, members=tuple(members)), raft
        if listed.is_changed:
            return "one", listed, raft
    return "one", load_coordination(file, gaps=options.join), raft


def _begins_alone(options: LaunchOptions) -> bool:
    """Whether server 1 is the only initial voter of the cluster in the data directory."""
    root = options.durability_directory
    _check_directory(first := _directory_of(root, 1))
    is_new = not any(root.glob("server_*/raft"))
    return DataDirectory.began_alone(first) or (
        is_new and options.servers not in (None, LOCAL_SERVERS)
    )


def _new_servers(
    present: Sequence[ServerPlan], removed: Sequence[int], options: LaunchOptions
) -> tuple[ServerPlan, ...]:
    """Plan the additional servers that are needed to reach ``--servers``. They get unused ids."""
    missing = (options.servers or len(present)) - len(present)
    if missing < 0:
        message = f"the cluster in {options.durability_directory} has {len(present)} servers"
        remedy = "leave --servers out; rayft remove-server shrinks a running cluster"
        refuse_flag(f"--servers {options.servers}", message, remedy)
    first = max([*removed, *(server.member.server_id for server in present)]) + 1
    return tuple(_joining(server_id, options) for server_id in range(first, first + missing))


def _joining(server_id: int, options: LaunchOptions) -> ServerPlan:
    """Plan a server on this machine that joins an existing cluster."""
    member = Member(server_id, LOCAL_HOST, LOCAL_RPC_PORT + server_id - 1)
    directory = _directory_of(options.durability_directory, server_id)
    return ServerPlan(member, directory, _added_bolt_port(options.port, server_id), joins=True)


def _local_cluster(bolt_port: int) -> Coordination:
    """The default cluster: three local servers, whose RPC ports avoid the Bolt ports."""
    rpc_port = LOCAL_RPC_PORT
    if abs(bolt_port - rpc_port) < LOCAL_SERVERS:
        rpc_port += 2 * LOCAL_SERVERS
    return local_coordination(LOCAL_SERVERS, rpc_port=rpc_port)


def _members_to_start(options: LaunchOptions, coordination: Coordination) -> tuple[Member, ...]:
    if options.server_id is None:
        return coordination.members
    member = coordination.member(options.server_id)
    if member is None:
        file = str(options.coordination_config_file)
        message = f"{file} lists no server {options.server_id}"
        remedy = f"use an id from 1 to {len(coordination.members)}, or add the server to the file"
        if options.join:
            remedy = "add an entry for it, with the address by which the others reach it"
        refuse_flag(f"--server_id {options.server_id}", message, remedy)
    _check_head(options, coordination)
    return (member,)


def _check_head(options: LaunchOptions, coordination: Coordination) -> None:
    """Check that a joining server's file also lists a server of the cluster."""
    if not options.join or len(coordination.members) > 1:
        return
    assert options.server_id is not None
    directory = _directory_of(options.durability_directory, options.server_id)
    if DataDirectory.inspect(directory, options.server_id) is None:
        message = f"{options.coordination_config_file} lists only the server that is to join"
        remedy = "add the entry of the cluster's first server, whose host is Ray's head"
        refuse_flag("--join", message, remedy)


def _place(
    members: Sequence[Member], joining: frozenset[int], options: LaunchOptions
) -> tuple[ServerPlan, ...]:
    """Give each member a directory and a Bolt port. Ports on one machine are consecutive by id."""
    started: Counter[str] = Counter()
    servers = []
    for member in members:
        machine = _machine(member.host)
        directory = _directory_of(options.durability_directory, member.server_id)
        port = options.port + started[machine]
        address = join_host_port(member.host, member.rpc_port)
        joins = options.join or member.server_id in joining
        servers.append(ServerPlan(member, directory, port, joins, address))
        started[machine] += 1
    return tuple(servers)


def _directory_of(root: Path, server_id: int) -> Path:
    return root / f"server_{server_id}"


def _added_bolt_port(port: int, server_id: int) -> int:
    """The Bolt port of a server that is added on this machine: the base port plus id - 1."""
    return port + server_id - 1


def _as_the_directories_say(
    servers: tuple[ServerPlan, ...], options: LaunchOptions
) -> tuple[tuple[ServerPlan, ...], tuple[int, ...]]:
    """Return the servers to start and the removed ids, according to the data directories.

    Raises ``DirectoryRefused`` if a directory is foreign or damaged.
    """
    plans = {server.member.server_id: server for server in servers}
    for server_id in ids_of_directories(options.durability_directory):
        if server_id not in plans:
            plans[server_id] = _joining(server_id, options)
    removed = []
    for server_id, plan in sorted(plans.items()):
        try:
            identity = DataDirectory.inspect(plan.directory, server_id)
        except IdentityDamaged:
            if len(plans) < LOCAL_SERVERS:
                raise
            # That server reports the damage when it starts, and the others may be a majority.
            continue
        if identity is not None and identity.removed:
            removed.append(server_id)
            del plans[server_id]
    if not plans:
        message = (
            f"all servers below {options.durability_directory} were removed from their cluster"
        )
        refuse_flag(
            "--durability_directory", message, "name a new directory to begin a new cluster"
        )
    return tuple(plans[server_id] for server_id in sorted(plans)), tuple(removed)


def _unused_settings(directory: Path, queries: QuerySettings) -> Iterator[str]:
    """Warn about settings that ``rayft.open`` has stored. A cluster takes them from its flags."""
    for name, value in stored_settings(directory).items():
        # The stored value differs from the flag's, and the flag has its default.
        if value != getattr(queries, name) == getattr(DEFAULT_QUERIES, name):
            flag = f"--{name}" if value is True else f"--{name} {value}"
            yield f"rayft.open has used the data with {name}={value!r}. Add {flag} to keep that."


def _check_directory(directory: Path) -> None:
    """Check, without creating it, that ``directory`` can be created or else written to."""
    flag = "--durability_directory"
    remedy = "name a directory that the user who starts the database can create or write to"
    # Find the nearest ancestor that exists.
    existing = directory
    while True:
        try:
            mode = os.stat(existing).st_mode
            break
        except FileNotFoundError, NotADirectoryError:
            if existing.is_symlink():
                refuse_flag(flag, f"{existing} is a broken symbolic link", remedy)
            existing = existing.parent  # ends at the root, which exists
        except OSError as error:
            refuse_flag(flag, f"{existing} cannot be used: {error.strerror}", remedy)
    if not stat.S_ISDIR(mode):
        refuse_flag(flag, f"{existing} is a file, not a directory", remedy)
    if not os.access(existing, os.W_OK | os.X_OK):
        what = "it is" if existing == directory else f"{existing} is"
        refuse_flag(flag, f"{directory} cannot be written to: {what} not writable", remedy)
