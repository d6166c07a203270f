"""Asks the other hosts for their reports before this host starts its server.

The reports say which hosts have data, and of which cluster. This module chooses whom to ask, and
``hosts/start_decision.py`` decides from the answers whether to start, wait or refuse.

An *address* is a member's host:rpc_port, and an *endpoint* is a channel port at which its host may
answer. A listed host may have several possible endpoints. An *unlisted* endpoint is that of a
caller, or of a host that has had data, which no listed host has.
"""

from collections.abc import Collection, Mapping, Sequence
from concurrent.futures import wait

from msgspec import structs

from rayft.actors.base.addresses import member_address, write_host_port
from rayft.actors.base.config import Member
from rayft.actors.database.hosts.hint_files import known_members
from rayft.actors.database.hosts.report import HostReport
from rayft.actors.database.hosts.report_listener import UNNAMED
from rayft.actors.database.hosts.start_decision import Host, current_directory, own_report
from rayft.actors.database.hosts.states import State
from rayft.actors.database.hosts.survey import Calls, accepting, ask, endpoints_at, report_in
from rayft.actors.database.rpc.bridge import is_answered
from rayft.actors.launch import ray_node
from rayft.actors.launch.head_choice import other_hosts
from rayft.actors.launch.planning import LaunchPlan
from rayft.actors.launch.relocation import Relocation, is_same_place

ANSWER_SECONDS_MAX = 3.0


def own_endpoint(plan: LaunchPlan) -> str:
    """The endpoint at which this host listens for the others."""
    server = plan.servers[0]
    return "tcp:" + write_host_port(ray_node.node_address(server.member.host), server.channel_port)


def survey(
    plan: LaunchPlan, host: Host, callers: Collection[str], seconds: float
) -> list[HostReport]:
    """Gather the other hosts' reports within ``seconds``. ``callers`` have called this host."""
    if not plan.servers[0].channel_port:
        return []
    has_data = own_report(host).has_data
    caller = own_endpoint(plan) if has_data else ""
    listed = {member: endpoints_of(plan, member) for member in _others(plan, host)}
    listed_endpoints = {endpoint for endpoints in listed.values() for endpoint in endpoints}
    unlisted = {*callers, *host.holders} - {UNNAMED, own_endpoint(plan)} - listed_endpoints
    calls = {endpoint: ask(endpoint, caller) for endpoint in (*listed_endpoints, *unlisted)}
    wait([call for each in calls.values() for call in each], seconds)
    peers = []
    # Each listed host gets the reports from its endpoints, or else counts as silent.
    unanswered: dict[str, str] = {}  # the member's address, by endpoint
    for member, endpoints in listed.items():
        address = member_address(member)
        answers = [
            peer for one in endpoints if (peer := _peer(address, one, calls[one], host, member))
        ]
        if not answers:
            unanswered |= {
                one: address for one in endpoints if not any(map(is_answered, calls[one]))
            }
        peers += answers or [HostReport(address, State.SILENT)]
    if not has_data:
        peers += _closed_peers(unanswered) + _spare_endpoints(listed, peers)
    # An unlisted endpoint that is silent counts as having data, since it once showed some.
    answered = {one.address for one in peers if not one.is_silent}
    for endpoint in sorted(unlisted):
        address = endpoint.removeprefix("tcp:")
        peer = _peer(address, endpoint, calls[endpoint], host, None)
        if _claimed_address(calls[endpoint]) in answered:
            # A listed host calls from an IP address, which a pod loses at its next start.
            peer = HostReport(address, State.EMPTY, endpoint=endpoint)
        silent = HostReport(address, State.SILENT, has_data=True, endpoint=endpoint)
        peers.append(structs.replace(peer or silent, is_listed=False))
    if UNNAMED in callers:
        peers.append(HostReport("a host that has called this one", has_data=True, is_listed=False))
    # This host is empty, whatever a peer remembers of its address.
    own_endpoints = {own_endpoint(plan), *endpoints_of(plan, host.entry)}
    return [
        structs.replace(one, holders=tuple(at for at in one.holders if at not in own_endpoints))
        for one in peers
    ]


def _claimed_address(calls: Calls) -> str:
    """The host:rpc_port that a host gives as its own, or ""."""
    report = report_in(calls)
    return report.address if report else ""


def _spare_endpoints(
    listed: Mapping[Member, list[str]], peers: Sequence[HostReport]
) -> list[HostReport]:
    """An EMPTY report for each other possible endpoint of the hosts that answered as empty.

    Another program may listen at such an endpoint. While the host was silent, that program may have
    been recorded as a host with data, and only an answer clears such a record.
    """
    not_empty = {one.address for one in peers if one.is_silent or one.has_data}
    taken = {one.endpoint for one in peers}
    taken |= {at for one, each in listed.items() if member_address(one) in not_empty for at in each}
    return [
        HostReport(member_address(member), State.EMPTY, endpoint=endpoint)
        for member, endpoints in listed.items()
        for endpoint in endpoints
        if endpoint not in taken
    ]


def _closed_peers(unanswered: Mapping[str, str]) -> list[HostReport]:
    """A peer for each of these endpoints that accepts a connection, although it gave no answer."""
    return [
        HostReport(unanswered[endpoint], State.CLOSED, endpoint=endpoint)
        for endpoint in sorted(accepting(unanswered))
    ]


def endpoints_of(plan: LaunchPlan, member: Member) -> list[str]:
    """The endpoints at which another host may listen."""
    return endpoints_at(member_address(member), plan.peer_ports().candidates)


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


def _peer(
    address: str, endpoint: str, calls: Calls, host: Host, expected: Member | None
) -> HostReport | None:
    """The report from one endpoint; None if there is none.

    The result is also None if an empty host other than ``expected`` has answered there.
    """
    report = report_in(calls)
    if report is None:
        return None
    is_expected = report.address == address
    if report.state is State.RUNNING:
        report = structs.replace(report, members=_in_own_spelling(report.members, host))
        is_expected = expected is not None and report.logs[0].server_id == expected.server_id
    if report.has_data or is_expected or expected is None:
        return structs.replace(report, address=address, endpoint=endpoint)
    return None


def _in_own_spelling(places: Mapping[int, str], host: Host) -> dict[int, str]:
    """The members' addresses, with another name of this host's server replaced by the file's."""
    directory = current_directory(host)
    spelled = dict(places)
    if (
        directory
        and (place := spelled.get(directory.server_id))
        and is_same_place(place, host.address)
    ):
        spelled[directory.server_id] = host.address
    return spelled
