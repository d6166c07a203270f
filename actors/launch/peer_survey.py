"""Asks the other hosts what they run, for ``start_decision.decide``."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from typing import Any

from msgspec import structs

from rayft.actors.base.addresses import member_address, parse_address, write_host_port
from rayft.actors.base.config import Member
from rayft.actors.base.host_report import CLUSTER_NAME, HOLDERS
from rayft.actors.database.databases.catalog import NO_GROUPS, Catalog
from rayft.actors.database.hosts.hint_files import known_members
from rayft.actors.database.hosts.start_decision import Host, Peer, as_peer, current_directory
from rayft.actors.database.hosts.vacancy import UNNAMED
from rayft.actors.database.rpc.bridge import RemoteActor, is_answered
from rayft.actors.launch import ray_node
from rayft.actors.launch.head_choice import other_hosts
from rayft.actors.launch.head_probe import is_listening
from rayft.actors.launch.options import LaunchPlan
from rayft.actors.launch.relocation import Relocation, is_same_place

ANSWER_SECONDS_MAX = 3.0

# The fields of ``Peer`` that a host without a server answers with.
_ANSWERED = (
    "address",
    "has_data",
    "cluster_id",
    "recovered_from",
    "cluster_name",
    "holders",
    "sightings",
    "members",
)

_Calls = tuple[Future[Any], Future[Any], Future[Any]]


def own_answer(host: Host) -> str | dict[str, Any]:
    """What a host without a server tells others. The last release takes a dict to mean data."""
    peer = as_peer(host)
    if peer == Peer(host.address):
        return host.address
    return {name: getattr(peer, name) for name in _ANSWERED}


def own_endpoint(plan: LaunchPlan) -> str:
    """The endpoint at which this host listens for the others."""
    server = plan.servers[0]
    return "tcp:" + write_host_port(ray_node.node_address(server.member.host), server.channel_port)


def survey(plan: LaunchPlan, host: Host, callers: Collection[str], seconds: float) -> list[Peer]:
    """The answers of the other hosts within ``seconds``. ``callers`` is ``Vacancy.callers``."""
    if not plan.servers[0].channel_port:
        return []
    has_data = as_peer(host).has_data
    caller = own_endpoint(plan) if has_data else ""
    listed = {member: endpoints_of(plan, member) for member in _others(plan, host)}
    known = {endpoint for endpoints in listed.values() for endpoint in endpoints}
    unlisted = {*callers, *host.holders} - {UNNAMED, own_endpoint(plan)} - known
    calls = {endpoint: _call(endpoint, caller) for endpoint in (*known, *unlisted)}
    wait([call for each in calls.values() for call in each], seconds)
    peers = []
    unanswered: dict[str, str] = {}  # the member's address, by endpoint
    for member, endpoints in listed.items():
        address = member_address(member)
        found = [
            peer for one in endpoints if (peer := _peer(address, one, calls[one], host, member))
        ]
        if not found:
            unanswered |= {
                one: address for one in endpoints if not any(map(is_answered, calls[one]))
            }
        peers += found or [Peer(address, is_silent=True)]
    if not has_data:
        peers += _closed_peers(unanswered) + _spare_endpoints(listed, peers)
    answered = {one.address for one in peers if not one.is_silent}
    for endpoint in sorted(unlisted):
        address = endpoint.removeprefix("tcp:")
        peer = _peer(address, endpoint, calls[endpoint], host, None)
        if _claimed_address(calls[endpoint]) in answered:
            # A listed host calls from an IP address, which a pod loses at its next start.
            peer = Peer(address, endpoint=endpoint)
        silent = Peer(address, is_silent=True, has_data=True, endpoint=endpoint)
        peers.append(structs.replace(peer or silent, is_listed=False))
    if UNNAMED in callers:
        peers.append(Peer("a host that has called this one", has_data=True, is_listed=False))
    # This host is empty, whatever a peer remembers of its address.
    own = {own_endpoint(plan), *endpoints_of(plan, host.entry)}
    return [
        structs.replace(one, holders=tuple(at for at in one.holders if at not in own))
        for one in peers
    ]


def _claimed_address(calls: _Calls) -> str:
    """The host:rpc_port that a host with data gives as its own, or ""."""
    vacant, status, _ = map(result_of, calls)
    if isinstance(vacant, dict):
        return str(vacant.get("address", ""))
    members = status["members"] if status else ()
    return next((place for one, _, place in members if one == status["server_id"]), "")


def _spare_endpoints(listed: Mapping[Member, list[str]], peers: Sequence[Peer]) -> list[Peer]:
    """An empty answer for each further endpoint of the hosts that have answered as empty.

    Another program may listen there, and was taken for a host with data while that was silent.
    """
    others = {one.address for one in peers if one.is_silent or one.has_data}
    taken = {one.endpoint for one in peers}
    taken |= {at for one, each in listed.items() if member_address(one) in others for at in each}
    return [
        Peer(member_address(member), endpoint=endpoint)
        for member, endpoints in listed.items()
        for endpoint in endpoints
        if endpoint not in taken
    ]


def _closed_peers(unanswered: Mapping[str, str]) -> list[Peer]:
    """A peer for each of these endpoints that accepts a connection, although it gave no answer."""
    places = [parse_address(one.removeprefix("tcp:")) for one in unanswered]
    with ThreadPoolExecutor(max(len(places), 1)) as pool:
        are_open = list(pool.map(lambda place: is_listening(*place), places))
    return [
        Peer(address, is_silent=True, is_closed=True, endpoint=endpoint)
        for (endpoint, address), is_open in zip(unanswered.items(), are_open, strict=True)
        if is_open
    ]


def endpoints_of(plan: LaunchPlan, member: Member) -> list[str]:
    """The endpoints at which another host may listen."""
    ports = plan.peer_ports().candidates(member.rpc_port)
    return ["tcp:" + write_host_port(member.host, port) for port in ports]


def result_of(call: Future[Any]) -> Any:
    """A call's result; None if it has failed, or has not ended."""
    return call.result() if call.done() and call.exception() is None else None


def _others(plan: LaunchPlan, host: Host) -> list[Member]:
    """The hosts of the file, and those of the log unless the directory may be a copy."""
    server = plan.servers[0]
    directory = current_directory(host)
    is_member = directory is not None and directory.has_data
    has_stayed = is_member and not Relocation(server.directory, server.member).has_moved
    known = known_members(server.directory) if has_stayed else []
    listed = [one for one in host.listed.members if one != host.entry]
    places = set(map(member_address, listed))
    # The file and the log may use one id for different hosts, so they are joined by address.
    further = [one for one in known if member_address(one) not in places]
    return [*listed, *other_hosts(server.member, (), further)]


def _call(endpoint: str, caller: str) -> _Calls:
    actor = RemoteActor(endpoint)
    return (
        actor.vacant_address.remote(caller).future(),
        actor.status.remote().future(),
        actor.introductions.remote().future(),
    )


def _peer(
    address: str, endpoint: str, calls: _Calls, host: Host, expected: Member | None
) -> Peer | None:
    """The answer at one port; None if there is none, or an empty neighbour has given it."""
    vacant, status, introductions = map(result_of, calls)
    if isinstance(vacant, dict):
        answered = {name: vacant[name] for name in _ANSWERED if name in vacant}
        peer = structs.replace(Peer(address, has_data=True), **answered)
        is_expected = peer.address == address
    elif vacant:
        peer = Peer(address)
        is_expected = vacant == address
    elif status:
        peer = _running_peer(address, status, introductions or (), host)
        is_expected = expected is not None and status["server_id"] == expected.server_id
    else:
        return None
    if peer.has_data or is_expected or expected is None:
        return structs.replace(peer, address=address, endpoint=endpoint)
    return None


def _running_peer(
    address: str, status: Mapping[str, Any], introductions: Sequence[Any], host: Host
) -> Peer:
    catalog = Catalog.decode(status["catalog"]) if "catalog" in status else NO_GROUPS
    members = [(server_id, place) for server_id, _, place in status["members"]]
    ancestors = [cluster for one in introductions for cluster in one.recovered_from]
    has_data = bool(status["cluster_id"] or status["last_index"] or catalog.version)
    return Peer(
        address,
        has_data=has_data,
        holders=() if has_data else tuple(status.get("host", {}).get(HOLDERS, "").split()),
        cluster_id=status["cluster_id"],
        recovered_from=(*status.get("recovered_from", ()), *ancestors),
        cluster_name=status.get(CLUSTER_NAME, ""),
        sightings=tuple(status.get("sightings", ())),
        term=status["term"],
        leader=status["leader"],
        members=_in_own_spelling(members, host),
        hosts=catalog.addresses,
        directories=status.get("directories", {}),
        connected=tuple(status.get("connected", ())),
    )


def _in_own_spelling(places: Iterable[tuple[int, str]], host: Host) -> dict[int, str]:
    """The members' addresses, with another name of this host's server replaced by the file's."""
    own = current_directory(host)
    spelled = dict(places)
    if own and (place := spelled.get(own.server_id)) and is_same_place(place, host.address):
        spelled[own.server_id] = host.address
    return spelled
