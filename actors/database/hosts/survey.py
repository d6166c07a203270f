"""Asks other hosts for their reports (``report.py``), at their channel ports.

A host without a server answers the call ``vacant_address`` (``report_listener.py``). A running
server answers ``status`` and ``introductions``, from which a report is built here. All these calls
need the cluster's token, so a host with another token only shows that it is there.

An *address* is a member's host:rpc_port, as in the coordination file. An *endpoint*, such as
``tcp:HOST:PORT``, is the channel port at which that host can be asked.
"""

import socket
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from typing import Any, NamedTuple

from msgspec import DecodeError, ValidationError, convert, json, structs

from rayft.actors.base.addresses import parse_address, write_host_port
from rayft.actors.base.config import is_loopback
from rayft.actors.base.host_report import CLUSTER_NAME, HOLDERS, IDLE_LOGS, REPLACES
from rayft.actors.database.databases.catalog import NO_GROUPS, Catalog
from rayft.actors.database.hosts.report import ConfiguredMember, HostReport, LogReport
from rayft.actors.database.hosts.states import State
from rayft.actors.database.rpc.bridge import RemoteActor, as_seen_from_other_ray

CONNECT_SECONDS_MAX = 2.0
# A directory knows the members of its own time. Their logs name later members, and so on.
ROUNDS_MAX = 4

# The channel ports at which a host with some RPC port may listen.
type PortChoice = Callable[[int], Iterable[int]]


class Calls(NamedTuple):
    """The pending remote calls with which a survey asks one endpoint for its report."""

    vacant: Future[Any]
    status: Future[Any]
    introductions: Future[Any]


def ask(endpoint: str, caller: str | None) -> Calls:
    """Begin to ask a host for its report.

    A starting host gives its own endpoint as ``caller``, or "" if it has no data. With None, the
    report also has the host's logs, and the host does not note the call.
    """
    actor = RemoteActor(endpoint)
    arguments = () if caller is None else (caller,)
    return Calls(
        actor.vacant_address.remote(*arguments).future(),
        actor.status.remote().future(),
        actor.introductions.remote().future(),
    )


def result_of(call: Future[Any]) -> Any:
    """A call's result; None if it has failed, or has not ended."""
    return call.result() if call.done() and call.exception() is None else None


def report_in(calls: Calls) -> HostReport | None:
    """The report in a host's answers, under the address that it gives; None if there is none."""
    vacant, status, introductions = map(result_of, calls)
    try:
        if isinstance(vacant, dict):
            return convert(vacant, HostReport)
        if vacant:  # release 0.13.0 answers so if it is empty
            return HostReport(vacant, State.EMPTY)
        return running_report(status, introductions or ()) if status else None
    except ValidationError, DecodeError:  # a later release has a state that this one lacks
        return None


def running_report(status: Mapping[str, Any], introductions: Sequence[Any] = ()) -> HostReport:
    """The report of a host, from the status of its server in the first group."""
    catalog = Catalog.decode(status["catalog"]) if "catalog" in status else NO_GROUPS
    members = {server_id: place for server_id, _, place in status["members"]}
    ancestors = [cluster for one in introductions for cluster in one.recovered_from]
    has_data = bool(status["cluster_id"] or status["last_index"] or catalog.version)
    facts = status.get("host", {})
    idle = json.decode(facts.get(IDLE_LOGS) or "[]", type=list[LogReport])
    return HostReport(
        introductions[0].address if introductions else members.get(status["server_id"], ""),
        State.RUNNING,
        has_data=has_data,
        holders=() if has_data else tuple(facts.get(HOLDERS, "").split()),
        cluster_id=status["cluster_id"],
        recovered_from=(*status.get("recovered_from", ()), *ancestors),
        cluster_name=status.get(CLUSTER_NAME, ""),
        last_seen=tuple(status.get("sightings", ())),
        replaces=bool(facts.get(REPLACES)),
        logs=(running_log(status, 0), *idle),
        term=status["term"],
        leader=status["leader"],
        members=members,
        hosts=catalog.addresses,
        directories=status.get("directories", {}),
        connected=tuple(status.get("connected", ())),
    )


def running_log(status: Mapping[str, Any], group: int) -> LogReport:
    """The log in a server's status. Release 0.13.0 gives neither its path nor its terms."""
    if "log" in status:
        return convert(status["log"], LogReport)
    members = (ConfiguredMember(one, at, role.lower()) for one, role, at in status["members"])
    return LogReport(
        status["server_id"],
        group,
        cluster_id=status["cluster_id"],
        recovered_from=tuple(status.get("recovered_from", ())),
        last_index=status["last_index"],
        commit_index=status["commit_index"],
        members=tuple(members),
        leader=status["leader"],
    )


def gather_reports(
    known: Sequence[HostReport],
    addresses: Iterable[str],
    ports: PortChoice,
    seconds: float,
    endpoints: Collection[str] = (),
) -> list[HostReport]:
    """Add to ``known`` the reports of some hosts, and of all members that any log names.

    Args:
        known: the reports that the caller has already. Their hosts are not asked.
        addresses: the host:rpc_port of further hosts to ask.
        ports: gives the channel ports to try.
        seconds: how long a host may take for an answer.
        endpoints: further endpoints to ask, whose hosts' RPC ports are not known.
    """
    reports = list(known)
    asked = {one.address for one in known}
    wanted = set(addresses)
    # Each round asks the members that the logs of the earlier rounds name.
    for _ in range(ROUNDS_MAX):
        wanted |= {one.address for host in reports for log in host.logs for one in log.members}
        # Servers on loopback addresses have no channel port.
        unasked = {one for one in wanted - asked if one and not is_loopback(parse_address(one)[0])}
        if not (unasked or endpoints):
            break
        candidates = {address: endpoints_at(address, ports) for address in sorted(unasked)}
        new_reports = ask_hosts(candidates, endpoints, seconds)
        answered = {one.address for one in reports if not one.is_silent}
        reports += [one for one in new_reports if one.address not in answered]
        asked |= unasked | {one.address for one in new_reports}
        endpoints = ()
    return reports


def endpoints_at(address: str, ports: PortChoice) -> list[str]:
    """The endpoints at which the host with a host:rpc_port may listen."""
    host, rpc_port = parse_address(address)
    return ["tcp:" + write_host_port(host, port) for port in ports(rpc_port)]


def ask_hosts(
    candidates: Mapping[str, Sequence[str]], additional: Collection[str], seconds: float
) -> list[HostReport]:
    """The reports with logs at all endpoints, and one for each address that has given none."""
    endpoints = {*additional, *(one for each in candidates.values() for one in each)}
    calls = {endpoint: ask(endpoint, None) for endpoint in sorted(endpoints)}
    wait([call for each in calls.values() for call in each], seconds)
    answers = {
        answering_endpoint: report
        for answering_endpoint, each in calls.items()
        if (report := report_in(each))
    }
    reports = _with_additional_groups(answers, calls, seconds)
    # An address without a report is CLOSED if something accepts connections there, else SILENT.
    closed = accepting(calls.keys() - answers.keys())
    reported_addresses = {one.address for one in reports}
    for address, each in candidates.items():
        if address not in reported_addresses:
            state = State.CLOSED if closed.intersection(each) else State.SILENT
            reports.append(HostReport(address, state))
    return reports


def _with_additional_groups(
    answers: Mapping[str, HostReport], calls: Mapping[str, Calls], seconds: float
) -> list[HostReport]:
    """Complete each report with the logs of the host's running servers in additional groups."""
    statuses = {
        (endpoint, one.group): one.handle.status.remote().future()
        for endpoint in answers
        for one in as_seen_from_other_ray(result_of(calls[endpoint].introductions) or (), endpoint)
        if one.kind == "server" and one.group
    }
    wait(statuses.values(), seconds)
    reports = []
    for endpoint, report in answers.items():
        additional = [
            running_log(status, group)
            for (call_endpoint, group), call in statuses.items()
            if call_endpoint == endpoint and (status := result_of(call))
        ]
        # A server that does not answer must not pass for one that has lost its data.
        is_whole = all(
            call.done()
            for (call_endpoint, _), call in statuses.items()
            if call_endpoint == endpoint
        )
        state = report.state if is_whole else State.CLOSED
        logs = (*report.logs, *additional)
        reports.append(structs.replace(report, state=state, endpoint=endpoint, logs=logs))
    return reports


def accepting(endpoints: Collection[str]) -> set[str]:
    """Return the endpoints that accept a TCP connection."""
    with ThreadPoolExecutor(max(len(endpoints), 1)) as pool:
        results = zip(endpoints, pool.map(_accepts, endpoints), strict=True)
        return {endpoint for endpoint, is_open in results if is_open}


def _accepts(endpoint: str) -> bool:
    place = parse_address(endpoint.removeprefix("tcp:"))
    try:
        with socket.create_connection(place, timeout=CONNECT_SECONDS_MAX):
            return True
    except OSError:
        return False
