"""Asks the other hosts what they run, for ``start_decision.decide``."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from concurrent.futures import Future, wait
from typing import Any

from rayft.actors.base.addresses import member_address, write_host_port
from rayft.actors.base.config import Member
from rayft.actors.database.databases.catalog import NO_GROUPS, Catalog
from rayft.actors.database.rpc.bridge import RemoteActor
from rayft.actors.database.rpc.vacancy import UNNAMED
from rayft.actors.launch import ray_node
from rayft.actors.launch.head_choice import other_hosts
from rayft.actors.launch.hint_files import known_members
from rayft.actors.launch.options import LaunchPlan
from rayft.actors.launch.relocation import Relocation, is_same_place
from rayft.actors.launch.start_decision import Host, Peer, as_peer, current_directory

ANSWER_SECONDS_MAX = 3.0

_Calls = tuple[Future[Any], Future[Any], Future[Any]]


def own_answer(host: Host) -> str | dict[str, Any]:
    """What a host without a server tells others: its address if it is empty, else its cluster."""
    peer = as_peer(host)
    if not peer.has_data:
        return host.address
    return {"cluster_id": peer.cluster_id, "recovered_from": peer.recovered_from}


def survey(plan: LaunchPlan, host: Host, callers: Collection[str], seconds: float) -> list[Peer]:
    """The answers of the other hosts within ``seconds``. ``callers`` is ``Vacancy.callers``."""
    server = plan.servers[0]
    if not server.channel_port:
        return []
    own = "tcp:" + write_host_port(ray_node.node_address(server.member.host), server.channel_port)
    caller = own if as_peer(host).has_data else ""
    listed = {
        member: [_call(endpoint, caller) for endpoint in endpoints_of(plan, member)]
        for member in _others(plan, host)
    }
    called_back = {endpoint: _call(endpoint, caller) for endpoint in callers if endpoint != UNNAMED}
    pending = [*called_back.values(), *(calls for each in listed.values() for calls in each)]
    wait([call for calls in pending for call in calls], seconds)
    peers = []
    for member, each in listed.items():
        address = member_address(member)
        found = [peer for calls in each if (peer := _peer(address, calls, host, member))]
        peers += found or [Peer(address, is_silent=True)]
    for endpoint, calls in called_back.items():
        address = endpoint.removeprefix("tcp:")
        peers.append(_peer(address, calls, host, None) or Peer(address, has_data=True))
    if UNNAMED in callers:
        peers.append(Peer("a host that has called this one", has_data=True))
    return peers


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


def _peer(address: str, calls: _Calls, host: Host, expected: Member | None) -> Peer | None:
    """The answer at one port; None if there is none, or an empty neighbour has given it."""
    vacant, status, introductions = map(result_of, calls)
    if isinstance(vacant, dict):
        ancestors = tuple(vacant["recovered_from"])
        return Peer(
            address, has_data=True, cluster_id=vacant["cluster_id"], recovered_from=ancestors
        )
    if vacant:
        return Peer(address) if expected is None or vacant == address else None
    if not status:
        return None
    peer = _running_peer(address, status, introductions or (), host)
    is_expected = expected is None or status["server_id"] == expected.server_id
    return peer if peer.has_data or is_expected else None


def _running_peer(
    address: str, status: Mapping[str, Any], introductions: Sequence[Any], host: Host
) -> Peer:
    catalog = Catalog.decode(status["catalog"]) if "catalog" in status else NO_GROUPS
    members = [(server_id, place) for server_id, _, place in status["members"]]
    ancestors = [cluster for one in introductions for cluster in one.recovered_from]
    return Peer(
        address,
        has_data=bool(status["cluster_id"] or status["last_index"] or catalog.version),
        cluster_id=status["cluster_id"],
        recovered_from=(*status.get("recovered_from", ()), *ancestors),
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
