"""Decides what a host does when it starts: run a server, wait, or refuse.

The decision is a pure function of the host's directories, its files and its peers' reports.

``launch/host_start.py`` gathers these facts, and carries the decision out. A rehearsal of the
next start and the test with a randomized operator call the same function, ``decide``.

* A host with a member's directory starts it, unless the directory or a peer shows that it is
  outdated. A silent peer never keeps it from starting.
* An empty host cannot know by itself whether its cluster is new, or its disk. It bootstraps a
  cluster only if nothing hints at an earlier one. Otherwise it waits to be called, or with
  ``--replace_if_empty`` asks the leader for a new id (``replacement.py``).
* What a host has learnt stays: a refusal of its directory, and which hosts have had data.

Terms: a host is *empty* if it has no data of a cluster. A *listed* host is in the coordination
file. A running member periodically *calls* the addresses of missing members, and such a *caller*
appears among the peers even if it is not listed. A *holder* is a host that has, or has had, data. A
*rehearsal* is a run with ``--check_only`` beside the running server. ``found`` is the diagnosis of
the peers' reports (``diagnosis.py``).
"""

from collections.abc import Iterable, Mapping, Sequence

from msgspec import Struct, structs

from rayft.actors.base.addresses import member_address
from rayft.actors.base.config import Coordination, Member
from rayft.actors.database.hosts.diagnosis import Diagnosis, diagnose
from rayft.actors.database.hosts.report import HostReport, Seen
from rayft.actors.database.hosts.states import RULES, Outlook, State
from rayft.actors.database.rpc.cluster_name import ClusterName, speaks_for
from rayft.actors.database.storage.start_records import given_up_text

# How long a host listens before it bootstraps a cluster, or starts as its cluster's only server.
# Members call a missing one every few seconds (``supervisor.py``), and every 10 s at worst. An
# empty host whose file lists nobody else has no other evidence, so it waits for longer.
LISTEN_SECONDS = 7.0
LISTEN_ALONE_SECONDS = 15.0

_EMPTY_IT = (
    "Move that directory away, or delete the volume, and start again. The empty host then joins "
    "under a new id."
)


class Directory(Struct, frozen=True):
    """The facts about one data directory ``server_N``, and about its additional groups."""

    server_id: int
    path: str
    name: str = ""  # its random id
    cluster_id: str = ""
    recovered_from: tuple[str, ...] = ()  # of all its groups
    groups: dict[int, str] = {}  # the cluster id of each additional group
    address: str = ""  # the host:rpc_port at which it last ran, if that is known
    is_removed: bool = False
    problem: str = ""  # why no server may use it
    problem_state: State = State.DAMAGED  # the kind of that problem
    cluster_name: str = ""
    refusals: dict[int, str] = {}  # the recorded ones, by group
    members: dict[int, str] = {}  # host:rpc_port by id, when it last ran; empty if not known
    last_seen: tuple[Seen, ...] = ()  # of all its groups

    @property
    def is_alone(self) -> bool:
        """Whether it knows of no other member."""
        return len(self.members) == 1 if self.members else not self.last_seen

    @property
    def has_data(self) -> bool:
        """Whether it has been part of a cluster. An unreadable directory may have been."""
        return bool(self.cluster_id or self.groups or self.problem)


class Host(Struct, frozen=True):
    """The facts that a starting host has from its own flags and disks, without asking peers."""

    listed: Coordination  # the coordination file
    entry: Member  # the entry that ``--server_id`` names
    directories: tuple[Directory, ...] = ()
    joins: bool = False  # the entry is no initial voter
    replaces: bool = False  # ``--replace_if_empty``
    missing_volume: str = ""  # names the volume that has its newest data, if not mounted
    # In a rehearsal, the name of the directory that the running server has opened, or "".
    running: str | None = None
    cluster_name: str = ""  # ``--cluster_name``
    holders: tuple[str, ...] = ()  # the endpoints at which it has found data while it was empty

    @property
    def address(self) -> str:
        return member_address(self.entry)

    @property
    def cluster_size(self) -> int:
        """The number of voters up to which this host may be added, if it replaces nobody."""
        return 1 if self.joins else len(self.listed.initial_voters)


class Start(Struct, frozen=True):
    """The decision to start a server.

    Unless the server ``bootstraps`` a new cluster, it stays passive until its log lists it.
    """

    server_id: int
    bootstraps: bool = False
    withheld: tuple[int, ...] = ()  # the additional groups whose directories must not start
    note: str = ""  # for the operator
    last_seen: tuple[Seen, ...] = ()  # by which the server judges whether it was rolled back
    refusals: dict[int, str] = {}  # to be recorded, by group


class AskLeader(Struct, frozen=True):
    """The decision to ask the leader for a server id, and to start with that id."""

    leader: int
    members: dict[int, str]
    cluster_size: int  # as in ``replacement.Replacement``


class Wait(Struct, frozen=True):
    """The decision to wait, and then to ask the peers again.

    ``reason`` is empty while the host only listens for calls.
    """

    reason: str = ""


class Refuse(Struct, frozen=True):
    """The decision to start no server, and only to report the reason to other hosts.

    If the refusal ``is_lasting``, it is recorded.
    """

    reason: str
    state: State = State.OUTDATED
    is_lasting: bool = False


type Decision = Start | AskLeader | Wait | Refuse


def decide(host: Host, peers: Sequence[HostReport], listened_seconds: float) -> Decision:
    """Decide what a host does next, after it has listened for calls for ``listened_seconds``."""
    directory = current_directory(host)
    if _is_hidden(host, directory):
        return Refuse(
            "the durability directory does not hold its data any more. Put the data back. If a "
            "volume was mounted over it, stop this host, unmount the volume, and move the data "
            "onto it.",
            State.UNMOUNTED,
        )
    if _awaits_volume(host):
        return Wait(host.missing_volume)
    if directory is not None and directory.has_data:
        return _as_member(host, directory, peers, listened_seconds)
    # From here on, the host is empty. Its directory may still record a removal or a refusal.
    if directory is not None and not host.replaces:
        if directory.is_removed:
            return _as_removed(host, directory)
        if refusal := _recorded_refusals(directory).get(0):
            return Refuse(_remembered_text(directory, refusal))
    if mismatch := _name_mismatch(host, peers):
        return Wait(mismatch)
    peers = _namesakes(host, peers)
    if host.replaces:
        return _as_replacement(host, peers, listened_seconds)
    return _as_initial_voter(host, peers, listened_seconds)


def _is_hidden(host: Host, directory: Directory | None) -> bool:
    """Whether a running host's next start would not find the directory that it uses now."""
    if host.running is None:
        return False
    return directory is None or (bool(host.running) and directory.name not in ("", host.running))


def _awaits_volume(host: Host) -> bool:
    return bool(host.missing_volume)


def own_report(host: Host, decision: Decision | None = None) -> HostReport:
    """Build the report of a host that runs no server, without its logs."""
    directory = current_directory(host)
    is_member = directory is not None and directory.has_data
    state = State.STARTING if is_member else State.EMPTY
    if isinstance(decision, Refuse):
        state = decision.state
    elif _awaits_volume(host):
        state = State.UNMOUNTED
    report = HostReport(
        host.address,
        state,
        reason=decision.reason if isinstance(decision, Refuse | Wait) else "",
        has_data=_awaits_volume(host) or bool(_member_directories(host)),
        holders=host.holders,
        cluster_name=host.cluster_name,
        replaces=host.replaces,
        seeds=() if host.joins else tuple(map(member_address, host.listed.members)),
    )
    if directory is None or not is_member:
        return report
    return structs.replace(
        report,
        has_data=True,
        holders=(),
        cluster_id=directory.cluster_id,
        recovered_from=directory.recovered_from,
        cluster_name=directory.cluster_name or host.cluster_name,
        last_seen=directory.last_seen,
        members=directory.members,
    )


def holders_after(host: Host, peers: Sequence[HostReport]) -> tuple[str, ...]:
    """The ``holders`` that an empty host remembers after a survey. Only an answer clears one."""
    namesakes = _namesakes(host, peers)
    # Ignore unlisted callers from a cluster with another name.
    heeded = (one for one in peers if one.is_listed or one in namesakes)
    suspected = {one.endpoint for one in heeded if one.has_data or one.is_closed}
    reported = {endpoint for one in peers for endpoint in one.holders}
    cleared = {one.endpoint for one in peers if not one.is_silent} - suspected
    return tuple(sorted({*host.holders, *suspected, *reported} - cleared - {""}))


def unnamed_peers(directory: Directory, peers: Sequence[HostReport]) -> set[str]:
    """The endpoints of those peers that continue a directory's cluster, and are new to it."""
    return {
        one.endpoint
        for one in peers
        if one.cluster_id and directory.cluster_id in (one.cluster_id, *one.recovered_from)
        if one.address not in directory.members.values()
    }


def current_directory(host: Host) -> Directory | None:
    """The host's own directory with the highest id. One that has data comes first."""
    return max(_own(host), key=lambda one: (one.has_data, one.server_id), default=None)


def _own(host: Host) -> list[Directory]:
    """Return the directories that may belong to this host's server.

    With ``--replace_if_empty``, those are all but the directories of the file's other entries.
    """
    if not host.replaces:
        return [one for one in host.directories if one.server_id == host.entry.server_id]
    others = {one.server_id: member_address(one) for one in host.listed.members}
    del others[host.entry.server_id]

    def is_own(one: Directory) -> bool:
        if one.address and one.server_id != host.entry.server_id:
            return one.address not in others.values()
        return one.server_id not in others

    return list(filter(is_own, host.directories))


def may_bootstrap(server_id: int, directories: Sequence[Directory]) -> bool:
    """Whether a server may take the coordination file's initial voters for its cluster's voters."""
    is_member = any(one.server_id == server_id and one.cluster_id for one in directories)
    return is_member or not any(one.has_data for one in directories)


# --- A host with data -----------------------------------------------------------------------------


def _as_member(
    host: Host, directory: Directory, peers: Sequence[HostReport], listened_seconds: float
) -> Decision:
    """Decide for a host whose directory has data: start it, unless something shows it outdated."""
    # First, what the directory itself shows.
    if directory.problem:
        instead = f" With --replace_if_empty, do this instead: {_EMPTY_IT}"
        return Refuse(directory.problem + instead * host.replaces, directory.problem_state)
    if directory.is_removed:
        return _as_removed(host, directory)
    if host.cluster_name and directory.cluster_name not in ("", host.cluster_name):
        return Refuse(_renamed_text(host, directory), State.MISNAMED)
    recorded = _recorded_refusals(directory)
    if 0 in recorded:
        return Refuse(_remembered_text(directory, recorded[0]))
    # Then, what the peers report.
    own_cluster = ClusterName(directory.cluster_id)
    same_cluster = [one for one in peers if speaks_for(own_cluster, ClusterName(one.cluster_id))]
    # Unlisted callers count only if the directory knows no other member. Otherwise somebody's
    # recovered copy could keep a member of a working cluster from starting.
    heeded = [one for one in peers if one.is_listed or directory.is_alone]
    for peer in heeded:
        if _is_recovered(directory.cluster_id, peer):
            return Refuse(_recovered_text(host, directory, peer), is_lasting=True)
    for peer in same_cluster:
        if _is_succeeded(host, directory, peer):
            return Refuse(replaced_text(host, directory), is_lasting=True)
        if _is_copy(host, directory, peer):
            # A peer takes up to 5 s to notice that a host has lost its power.
            if listened_seconds < LISTEN_SECONDS:
                return Wait(f"server {directory.server_id} still seems to run elsewhere")
            return Refuse(_copy_text(directory, peer), is_lasting=True)
    if _listens_first(directory) and listened_seconds < LISTEN_SECONDS:
        return Wait()
    # An additional group that was recovered elsewhere is withheld, and the rest starts.
    refusals = recorded | {
        group: _withheld_text(directory, group)
        for group, cluster_id in directory.groups.items()
        if any(_is_recovered(cluster_id, peer) for peer in heeded)
    }
    return Start(
        directory.server_id,
        bootstraps=may_bootstrap(directory.server_id, host.directories),
        withheld=tuple(sorted(refusals)),
        note=" ".join(refusals.values()),
        last_seen=_last_seen_of(directory, peers),
        refusals=refusals,
    )


def _recorded_refusals(directory: Directory) -> dict[int, str]:
    return directory.refusals


def _listens_first(directory: Directory) -> bool:
    """Whether to listen for calls before the server starts.

    A cluster's only server needs no vote. If its directory is an old snapshot and the cluster has
    grown since, only the calls of the other members reveal that.
    """
    return directory.is_alone


def _last_seen_of(directory: Directory, peers: Sequence[HostReport]) -> tuple[Seen, ...]:
    """The peers' last-seen records of this directory's server id (``rollbacks.py``).

    The peers need no filter by cluster: a record also names a directory's id, so a record from
    another cluster matches nothing.
    """
    records = {one for peer in peers for one in peer.last_seen if one[0] == directory.server_id}
    return tuple(sorted(records))


def _withheld_text(directory: Directory, group: int) -> str:
    return (
        f"warning: group {group} was recovered on another host, so this host's outdated directory "
        "of that group is not started. Before you add this host to that group again, stop it, "
        f"and move group_{group}/server_{directory.server_id} away."
    )


def _remembered_text(directory: Directory, refusal: str) -> str:
    return (
        f"An earlier start was refused, and the refusal still applies: {refusal} If the reason is "
        f"gone, clear the refusal with: rayft forget-refusal {directory.path}"
    )


def _renamed_text(host: Host, directory: Directory) -> str:
    return (
        f"{directory.path} belongs to the cluster {directory.cluster_name}, but --cluster_name is "
        f"{host.cluster_name}. Nothing was started. Correct the flag, or the volume. To rename the "
        f"cluster, run this on each of its hosts: rayft forget-refusal {directory.path}"
    )


def _as_removed(host: Host, directory: Directory) -> Decision:
    """Refuse a removed server's directory, unless the host is the first one in the file."""
    if host.entry == host.listed.members[0] and not host.replaces:
        return Start(directory.server_id)  # the host goes on only as Ray's head
    return Refuse(replaced_text(host, directory))


def _is_recovered(cluster_id: str, peer: HostReport) -> bool:
    """Whether a peer runs a cluster that was recovered from the cluster ``cluster_id``.

    The old cluster's directories must not start then. Together they could form a majority of it.
    """
    return cluster_id in peer.recovered_from


def _is_succeeded(host: Host, directory: Directory, peer: HostReport) -> bool:
    """Whether a peer lacks the directory's server, and has a later one at its address."""
    addresses = peer.members if directory.cluster_id else peer.hosts
    ids_at_address = [
        server_id for server_id, address in addresses.items() if address == host.address
    ]
    return (
        directory.server_id not in addresses
        and max(ids_at_address, default=0) > directory.server_id
    )


def _is_copy(host: Host, directory: Directory, peer: HostReport) -> bool:
    """Whether a peer is connected to the directory's server at another address."""
    is_elsewhere = peer.members.get(directory.server_id, "") not in ("", host.address)
    return is_elsewhere and directory.server_id in peer.connected


def replaced_text(host: Host, directory: Directory) -> str:
    """The error and remedy for a directory whose server has left the cluster."""
    hidden = (
        "If a volume was mounted over this host's newer directory, unmount it, and move that "
        "directory onto the volume. Otherwise: "
    )
    return (
        f"Server {directory.server_id} was removed from the cluster, or replaced, and "
        f"{directory.path} has its outdated data. {hidden * host.replaces}{_renewal_text(host)}"
    )


def _recovered_text(host: Host, directory: Directory, peer: HostReport) -> str:
    given_up = given_up_text(directory.server_id, directory.path, peer.address)
    return f"{given_up} Otherwise: {_renewal_text(host)}"


def _renewal_text(host: Host) -> str:
    if host.replaces:
        return _EMPTY_IT
    return (
        "Give this host an id N that was never used, with an entry in the coordination file. Start "
        "it with rayft --server_id N --join, and run ADD SERVER N AT 'host:rpc_port'."
    )


def _copy_text(directory: Directory, peer: HostReport) -> str:
    forget = f"rayft forget-refusal {directory.path}"
    return (
        f"{directory.path} is a copy of server {directory.server_id}, which runs at "
        f"{peer.members[directory.server_id]}, and the host at {peer.address} belongs to that "
        "cluster. Nothing was started. To move the server, stop it there, delete this copy, and "
        "copy its directory again. To start a separate cluster, run rayft recover on the copy, "
        "and list only this host in its coordination file. If the original was already stopped, "
        f"run: {forget}"
    )


# --- An empty host --------------------------------------------------------------------------------


def _name_mismatch(host: Host, peers: Sequence[HostReport]) -> str:
    """Why the name keeps an empty host out of the cluster that it finds, or "".

    A host that an operator adds by hand is kept out only by a different ``--cluster_name``. A host
    that a leader would admit by itself must have exactly the cluster's name. A cluster has a name
    if any of its hosts has.
    """
    namesakes = _namesakes(host, peers)
    members = [one for one in namesakes if one.cluster_id]
    names = {one.cluster_name for one in members} - {""}
    others = [one for one in peers if one.is_listed and one not in namesakes]
    if others and not members:
        return (
            f"it has the --cluster_name {host.cluster_name}, and {_addresses(others)} has another. "
            "Correct the flag, or the coordination file"
        )
    if names and not host.cluster_name and host.replaces:
        return f"the cluster at {_addresses(members)} needs --cluster_name {min(names)}"
    if members and not names and host.cluster_name and (host.replaces or not host.joins):
        return (
            f"it has the --cluster_name {host.cluster_name}, and the cluster at "
            f"{_addresses(members)} has none. If this host belongs to that cluster, restart one "
            "of its members with the flag, or restart this host without it"
        )
    return ""


def _namesakes(host: Host, peers: Sequence[HostReport]) -> Sequence[HostReport]:
    """The peers, except for those of a cluster that has another name than a named host."""
    if not host.cluster_name:
        return peers
    others = [one for one in peers if one.cluster_name not in ("", host.cluster_name)]
    foreign = {one.cluster_id for one in others} - {""}
    return [one for one in peers if one not in others and one.cluster_id not in foreign]


def _as_initial_voter(host: Host, peers: Sequence[HostReport], listened_seconds: float) -> Decision:
    """Decide for an empty host without ``--replace_if_empty``."""
    if host.joins:
        return Start(host.entry.server_id)
    found = diagnose(peers)
    if doubt := _doubt(host, peers, found):
        return Wait(doubt)
    if evidence := _exchanged_text(host, peers) or _earlier_cluster(host, found):
        note = (
            "this host does not bootstrap a new cluster, but waits for the leader of the "
            f"existing one, because {evidence}"
        )
        return Start(host.entry.server_id, note=note)
    return _found(host, listened_seconds)


def _doubt(host: Host, peers: Sequence[HostReport], found: Diagnosis) -> str:
    """Why there may be data on a host that does not answer; "" if one with data does answer."""
    if any(not one.is_silent for one in found.holders):
        return ""
    if closed := _closed(found):
        return (
            f"{closed} may have the cluster's data, and cannot be asked. It accepts connections, "
            "but has another token or certificate, or hangs. Give all hosts the token that is in "
            "the durability directory of a host with data, or stop that host if it belongs to "
            "another cluster"
        )
    if unanswered := _unanswered_holders(host, peers):
        return (
            f"there is no answer from {unanswered}, where there has been data. A new cluster "
            "could hide that data, so start that host. If its data is lost or unwanted, stop the "
            "empty hosts, and run rayft forget-refusal on the durability directory of each"
        )
    return ""


def _closed(found: Diagnosis) -> str:
    return _addresses(found.closed)


def _unanswered_holders(host: Host, peers: Sequence[HostReport]) -> str:
    """Describe the hosts that have had data and have not answered.

    That includes those which a peer has just reported, and which were not asked yet.
    """
    answered = {one.endpoint for one in peers if not one.is_silent}
    endpoints = (one for one in holders_after(host, peers) if one not in answered)
    return ", ".join(one.removeprefix("tcp:") for one in endpoints)


def _as_replacement(host: Host, peers: Sequence[HostReport], listened_seconds: float) -> Decision:
    """Decide for an empty host with ``--replace_if_empty``.

    It joins if there is a leader. It bootstraps only if all listed hosts answer, and are empty.
    """
    if _is_forked(peers):
        return Wait(
            f"the hosts at {_addresses(one for one in peers if one.cluster_id)} belong to "
            "different clusters. Stop those of the cluster that you do not want"
        )
    if server_id := _admitted_id(host, peers):
        return Start(server_id)
    if led := [peer for peer in peers if peer.leader]:
        return _with_leader(host, max(led, key=lambda peer: peer.term))
    if exchanged := _exchanged_text(host, peers):
        return Wait(exchanged)
    found = diagnose(peers)
    if doubt := _doubt(host, peers, found):
        return Wait(doubt)
    if evidence := _earlier_cluster(host, found):
        return Wait(
            f"{evidence}, but no leader. Start the other servers that have data. If a majority "
            "has lost its data, rayft status names the server on which to run rayft recover. The "
            "empty servers then join the recovered cluster"
        )
    if silent := _silent(found):
        return Wait(
            f"there is no answer from {silent}, which may have data. A new cluster begins only "
            "when all listed hosts run and are empty. Start them, all with the same token and "
            "--channel_port"
        )
    if host.joins or host.listed.is_changed:
        return Wait(
            "no listed host has data, and this host may only join an existing cluster. To "
            "bootstrap a new one, number the servers in the coordination file from 1, and start "
            "them without --join"
        )
    return _found(host, listened_seconds)


def _is_forked(peers: Sequence[HostReport]) -> bool:
    """Whether hosts of different clusters can serve. One that is refused for good cannot."""
    able = (peer for peer in peers if RULES[peer.state].outlook is not Outlook.LOST)
    return len({peer.cluster_id for peer in able} - {""}) > 1


def _admitted_id(host: Host, peers: Sequence[HostReport]) -> int:
    """The id of a directory here that has just become a member, and has no data yet; or 0."""
    for directory in _own(host):
        if any(peer.directories.get(directory.server_id) == directory.name for peer in peers):
            return directory.server_id
    return 0


def _with_leader(host: Host, peer: HostReport) -> Decision:
    """Decide for an empty host that has found a leader, which ``peer`` names."""
    if host.joins and host.address not in (*peer.members.values(), *peer.hosts.values()):
        return Start(host.entry.server_id)  # it waits for ADD SERVER, as without the flag
    if not peer.members.get(peer.leader):
        return Wait("the leader has just been elected")
    # The host is only in additional groups. The size 0 tells the leader not to add it to the first.
    is_outside = host.address in peer.hosts.values() and host.address not in peer.members.values()
    size = 0 if is_outside else host.cluster_size
    return AskLeader(peer.leader, _recorded(peer.members), size)


def _earlier_cluster(host: Host, found: Diagnosis) -> str:
    """The evidence that a cluster has been bootstrapped already, or ""."""
    if beside := _member_directories(host):
        return f"there is another server's data in {', '.join(beside)}"
    if holders := _holders(found):
        return f"there is data at {holders}"
    if refused := [one.path for one in host.directories if _recorded_refusals(one)]:
        return f"a cluster has refused {', '.join(refused)} (see rayft forget-refusal)"
    return ""


def _exchanged_text(host: Host, peers: Sequence[HostReport]) -> str:
    """The remedy for an empty host that has the data which another listed host lacks, or ""."""
    # The addresses that need no directory from here: this host's, and those that have data.
    supplied = {host.address, *(peer.address for peer in peers if peer.cluster_id)}
    listed = {one.server_id: member_address(one) for one in host.listed.members}
    for directory in host.directories:
        # A directory belongs where it last ran, or else to the file's entry with its id.
        is_listed = directory.address in listed.values()
        home = directory.address if is_listed else listed.get(directory.server_id, host.address)
        if directory.has_data and not directory.is_removed and home not in supplied:
            return (
                f"{directory.path} has the data of server {directory.server_id}, which belongs to "
                f"the host at {home}. Start that host with it. If the hosts' volumes or server "
                "ids were mixed up, stop the hosts and exchange those back, which loses nothing"
            )
    return ""


def _member_directories(host: Host) -> list[str]:
    return [one.path for one in host.directories if one.has_data]


def _holders(found: Diagnosis) -> str:
    return _addresses(found.holders)


def _silent(found: Diagnosis) -> str:
    return _addresses(found.silent)


def _found(host: Host, listened_seconds: float) -> Decision:
    """Found (bootstrap) a new cluster, once the host has listened for long enough."""
    is_alone = len(host.listed.members) == 1
    if listened_seconds < (LISTEN_ALONE_SECONDS if is_alone else LISTEN_SECONDS):
        return Wait()
    note = "no host that answers has data: a new cluster begins"
    return Start(host.entry.server_id, bootstraps=True, note=note)


def _addresses(peers: Iterable[HostReport]) -> str:
    return ", ".join(peer.address for peer in peers)


def _recorded(places: Mapping[int, str]) -> dict[int, str]:
    """The entries of ``places`` that have an address."""
    return {server_id: address for server_id, address in places.items() if address}
