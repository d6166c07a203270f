"""Plans a run of the ``rayft`` command: which servers start, and with which ports and directories.

``options.py`` has parsed the flags. ``plan_launch`` reads the files and data directories that they
name, and returns a ``LaunchPlan``, which ``supervisor.py`` carries out. ``check`` is the same for a
command, and exits at a mistake. Nothing is started or written here, and Ray is not imported.

The *coordination file* lists servers as ``[id, host, RPC port]``. There are three modes:

=============  ======================  =======================================================
mode           flags                   servers that start
=============  ======================  =======================================================
local-default  no coordination file    three on this machine, or as many as ``--servers`` says
all            the file                all servers of the file
one            file, ``--server_id``   that server; other hosts start the others likewise
=============  ======================  =======================================================

The file defines only the members of a *new* cluster, its *initial voters*. Afterwards, the Raft
log defines the members. A server with data goes on from its log. An empty one either *bootstraps*
a new cluster with the other initial voters, or *joins*: it waits until a cluster adds it.

=====================================================  =========================================
case                                                   what an empty server does
=====================================================  =========================================
it has ``--join``, or its entry is marked as joining   joins
the file has *gaps* (see below)                        joins
the cluster *began alone*, and it is not server 1      joins
``--servers`` adds it to an existing cluster           joins
all run here, and another directory has data           does not bootstrap, and waits for a leader
mode "one" otherwise                                   what the host's ``Start`` says
any other                                              bootstraps
=====================================================  =========================================

If the whole cluster is on this machine, the data directories also correct the list of servers:
those that were added later start too, and removed ones do not.

Terms:

* A ``Coordination`` with *gaps* may have any ids, such as 1, 3 and 4. A new cluster needs 1 to n.
  ``is_changed`` says that the initial voters' ids are in fact not 1 to n.
* A cluster *began alone* if server 1 was its only initial voter, as with ``rayft.open``, or with
  ``--servers`` other than three. Its directory records that. If the others were initial voters,
  two of them with empty logs could elect a leader of their own.
* A *replacement* (``--replace_if_empty``) takes the place of a lost member, at the same address but
  under a new id. Its ``Listing`` is the file as written, with the entry that ``--server_id`` names.
* A ``Start`` is the decision that a host in mode "one" makes after it has asked its peers
  (``hosts/start_decision.py``). Such a host plans twice: first without it, and then with it.
"""

import os
import stat
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Literal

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
    is_loopback,
    load_coordination,
    load_raft,
    local_coordination,
    refuse_flag,
)
from rayft.actors.base.errors import DirectoryRefused, IdentityDamaged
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
)
from rayft.actors.launch.bolt_options import bolt_warnings
from rayft.actors.launch.channel_ports import PeerPorts, channel_port, with_channel_ports
from rayft.actors.launch.in_process.stored_settings import stored_settings
from rayft.actors.launch.options import LaunchOptions, directory_of, exit_with_error
from rayft.actors.launch.query_options import (
    check_import_directory,
)
from rayft.actors.launch.server_plan import ServerPlan
from rayft.actors.launch.zone_options import NO_ZONES, Zones

Mode = Literal["local-default", "all", "one"]

LOCAL_SERVERS = 3  # the smallest cluster that survives a failure
LOCAL_RPC_PORT = 7001
LOCAL_HOST = "127.0.0.1"
_BEGAN_ALONE = (
    "the cluster in the data directory began with server 1 alone, so the other servers in the "
    "coordination file start only once they have been added (rayft add-server)"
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
            directory_of(self.durability_directory, server_id),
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
        # Whether ``--channel_port`` has set another port than the default.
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
        for directory, uses in Counter(_machines_and_real_paths(self.servers)).items():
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


def _machines_and_real_paths(servers: Sequence[ServerPlan]) -> list[tuple[str, str]]:
    """Each server's machine, and its data directory with symbolic links resolved."""
    return [(_machine(s.member.host), os.path.realpath(s.directory)) for s in servers]


def check(options: LaunchOptions, start: Start | None = None) -> LaunchPlan:
    """Return the plan for ``options``, as :func:`plan_launch` does.

    Ends the process, by ``SystemExit`` with status 2 and a message on stderr, if the configuration
    is invalid.
    """
    try:
        return plan_launch(options, start)
    except (ConfigurationError, DirectoryRefused) as error:
        exit_with_error(error)


def plan_launch(options: LaunchOptions, start: Start | None = None) -> LaunchPlan:
    """Read the files that ``options`` names and decide what is started, where and with which data.

    ``start`` is the decision of a host with ``--server_id``, once it has asked its peers.

    Writes nothing. Raises :class:`ConfigurationError`, or
    :class:`~rayft.actors.base.errors.DirectoryRefused` for a foreign data directory.
    """
    options.validate()
    listing = _read_listing(options)
    mode, coordination, raft = _read_cluster_files(options, listing)
    warnings = [] if mode == "local-default" else list(coordination.warnings)
    is_whole_cluster_here = mode != "one" and coordination.all_loopback
    # Otherwise the mode is "all" with other hosts, whose directories cannot be seen from here.
    starts_only_here = mode == "one" or is_whole_cluster_here

    # 1. Determine the members, where they differ from those of the coordination file.
    if listing is not None:
        options, coordination = _with_replacement_ids(options, listing, start)
    elif is_whole_cluster_here and _begins_alone(options):
        if mode == "all" and len(coordination.initial_voters) > 1:
            warnings.append(_BEGAN_ALONE)
        coordination = _with_one_initial_voter(coordination)

    # 2. Give each member that this command starts its directory and ports.
    listed_servers = _plan_listed_servers(coordination, options)
    if starts_only_here:
        for server in listed_servers:
            _check_directory(server.directory)
            warnings += _unused_settings_warnings(server.directory, options.queries)
        check_import_directory(options.queries.import_directory)

    # 3. Decide which servers really start, and which of them may bootstrap a cluster.
    removed: tuple[int, ...] = ()
    if is_whole_cluster_here:
        remaining_servers, removed = _correct_by_directories(listed_servers, options)
        servers = _prevent_second_bootstrap(remaining_servers, options.durability_directory)
    elif mode == "one":
        servers = (_apply_start_decision(listed_servers[0], listing, start),)
    else:
        servers = listed_servers
    servers += _plan_additional_servers(servers, removed, options)

    if starts_only_here:
        warnings += bolt_warnings(options.bolt)
    warnings += [*access_warnings(options.bolt_address, options.bolt), *options.warnings]
    warnings += _zone_warnings(options.zones, servers)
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


def _zone_warnings(zones: Zones, servers: Sequence[ServerPlan]) -> list[str]:
    """Warn about each server that ``--zone`` leaves out, if that flag is given."""
    if zones == NO_ZONES:
        return []
    ids = (server.member.server_id for server in servers)
    return [f"--zone does not list server {n}" for n in ids if not zones.of(n)]


def _with_one_initial_voter(coordination: Coordination) -> Coordination:
    """Keep only the first member, and the members that are marked as joining."""
    first, *others = coordination.members
    joining = (member for member in others if member.server_id in coordination.joining)
    return Coordination((first, *joining), joining=coordination.joining)


def _read_listing(options: LaunchOptions) -> Listing | None:
    """Read the coordination file for ``--replace_if_empty``; None without that flag."""
    file = options.coordination_config_file
    if not options.replace_if_empty or file is None:
        return None
    listed = load_coordination(file, gaps=True)
    if not (options.join or listed.is_changed):
        # The file may begin a new cluster. Load it again, now with the stricter checks of its ids.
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


def _with_replacement_ids(
    options: LaunchOptions, listing: Listing, start: Start | None
) -> tuple[LaunchOptions, Coordination]:
    """Return the options and the members with the ids that the servers have now.

    For example, the file lists server 2 on this host, and server 4 has replaced it. Then both
    results have 4 in place of 2.
    """
    root = options.durability_directory
    # This server's id is the decided one, or else that of its directory, or else the listed one.
    chosen = start or current_directory(_read_host(root, listing, replaces=True)) or listing.entry
    server_id = chosen.server_id
    recorded_members = known_members(directory_of(root, server_id))
    own_entry = replace(listing.entry, server_id=server_id)
    options = replace(options, server_id=server_id)
    # ``--zone`` names the listed id, so carry its zone over to the new id.
    if zone := options.zones.of(listing.entry.server_id):
        options = replace(options, zones=Zones(zone))
    coordination = with_current_ids(listing.coordination, own_entry, recorded_members)
    if own_entry != listing.entry and not is_member(directory_of(root, server_id), server_id):
        # A new replacement must call the members, since they look for another id at its address.
        coordination = with_unlisted(coordination, recorded_members)
    return options, coordination


def _read_host(root: Path, listing: Listing, *, replaces: bool) -> Host:
    """Gather what a host knows without asking its peers: its file and its directories.

    ``holders`` are the peers at which this host has found data while it was itself empty.
    """
    return Host(
        listing.coordination,
        listing.entry,
        read_directories(root, listing.entry.server_id),
        joins=listing.joins,
        replaces=replaces,
        missing_volume=missing_volume(root),
        holders=known_holders(root),
    )


def _apply_start_decision(
    server: ServerPlan, listing: Listing | None, start: Start | None
) -> ServerPlan:
    """Complete the plan of a host's one server with the host's decision, if it has made one.

    The decision says whether the server may bootstrap, which additional Raft groups must not start
    here (``withheld``), and what its peers remember of it (``last_seen``).
    """
    # A replacement tells the leader up to how many voters it may be added.
    if listing is not None and listing.entry.server_id != server.member.server_id:
        host = Host(listing.coordination, listing.entry, joins=listing.joins)
        server = replace(server, cluster_size=host.cluster_size)
    if start is None:
        return server
    return replace(
        server, bootstraps=start.bootstraps, withheld=start.withheld, last_seen=start.last_seen
    )


def _prevent_second_bootstrap(servers: Sequence[ServerPlan], root: Path) -> tuple[ServerPlan, ...]:
    """Forbid empty servers to bootstrap if any directory below ``root`` has a cluster's data.

    They would begin a second cluster beside it.
    """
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


def _read_cluster_files(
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
    directory = directory_of(options.durability_directory, options.server_id)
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
    # The server is new, or its file still has the ids 1 to n. Such a file is loaded without gaps,
    # even if that is the second time, so that a server without ``--join`` can be an initial voter.
    return "one", load_coordination(file, gaps=options.join), raft


def _begins_alone(options: LaunchOptions) -> bool:
    """Whether server 1 is the only initial voter of the cluster in the data directory."""
    root = options.durability_directory
    _check_directory(first := directory_of(root, 1))
    is_new = not any(root.glob("server_*/raft"))
    return DataDirectory.began_alone(first) or (
        is_new and options.servers not in (None, LOCAL_SERVERS)
    )


def _plan_additional_servers(
    present: Sequence[ServerPlan], removed: Sequence[int], options: LaunchOptions
) -> tuple[ServerPlan, ...]:
    """Plan the additional servers that are needed to reach ``--servers``. They get unused ids."""
    missing = (options.servers or len(present)) - len(present)
    if missing < 0:
        message = f"the cluster in {options.durability_directory} has {len(present)} servers"
        remedy = "leave --servers out; rayft remove-server shrinks a running cluster"
        refuse_flag(f"--servers {options.servers}", message, remedy)
    first = max([*removed, *(server.member.server_id for server in present)]) + 1
    return tuple(
        _plan_local_joiner(server_id, options) for server_id in range(first, first + missing)
    )


def _plan_local_joiner(server_id: int, options: LaunchOptions) -> ServerPlan:
    """Plan a server on this machine that joins an existing cluster."""
    member = Member(server_id, LOCAL_HOST, LOCAL_RPC_PORT + server_id - 1)
    directory = directory_of(options.durability_directory, server_id)
    return ServerPlan(member, directory, _added_bolt_port(options.port, server_id), joins=True)


def _local_cluster(bolt_port: int) -> Coordination:
    """The default cluster: three local servers, whose RPC ports avoid the Bolt ports."""
    rpc_port = LOCAL_RPC_PORT
    if abs(bolt_port - rpc_port) < LOCAL_SERVERS:
        rpc_port += 2 * LOCAL_SERVERS
    return local_coordination(LOCAL_SERVERS, rpc_port=rpc_port)


def _members_to_start(options: LaunchOptions, coordination: Coordination) -> tuple[Member, ...]:
    """The member that ``--server_id`` names, or all members without that flag."""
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
    _check_joiner_lists_a_peer(options, coordination)
    return (member,)


def _check_joiner_lists_a_peer(options: LaunchOptions, coordination: Coordination) -> None:
    """Check that a joining server's file also lists a server of the cluster."""
    if not options.join or len(coordination.members) > 1:
        return
    assert options.server_id is not None
    directory = directory_of(options.durability_directory, options.server_id)
    if DataDirectory.inspect(directory, options.server_id) is None:
        message = f"{options.coordination_config_file} lists only the server that is to join"
        remedy = "add the entry of the cluster's first server, whose host is Ray's head"
        refuse_flag("--join", message, remedy)


def _plan_listed_servers(
    coordination: Coordination, options: LaunchOptions
) -> tuple[ServerPlan, ...]:
    """Give each member to start a directory and ports. A machine's Bolt ports are consecutive."""
    servers_by_machine: Counter[str] = Counter()
    servers = []
    for member in _members_to_start(options, coordination):
        machine = _machine(member.host)
        directory = directory_of(options.durability_directory, member.server_id)
        port = options.port + servers_by_machine[machine]
        address = join_host_port(member.host, member.rpc_port)
        # Gaps are allowed with ``--join``, or once the cluster's members have changed. In both
        # cases a cluster exists already, and the list is not that of its initial voters.
        joins = coordination.gaps or member.server_id in coordination.joining
        servers.append(ServerPlan(member, directory, port, joins, address))
        servers_by_machine[machine] += 1
    return with_channel_ports(tuple(servers), coordination, options.channel_port, _machine)


def _added_bolt_port(port: int, server_id: int) -> int:
    """The Bolt port of a server that is added on this machine: the base port plus id - 1."""
    return port + server_id - 1


def _correct_by_directories(
    servers: tuple[ServerPlan, ...], options: LaunchOptions
) -> tuple[tuple[ServerPlan, ...], tuple[int, ...]]:
    """Return the servers to start and the removed ids, according to the data directories.

    Raises ``DirectoryRefused`` if a directory is foreign or damaged.
    """
    # A directory without a listed server belongs to a server that was added later.
    plans = {server.member.server_id: server for server in servers}
    for server_id in ids_of_directories(options.durability_directory):
        if server_id not in plans:
            plans[server_id] = _plan_local_joiner(server_id, options)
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


def _unused_settings_warnings(directory: Path, queries: QuerySettings) -> Iterator[str]:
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
