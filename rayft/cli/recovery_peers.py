"""Asks whether a stopped server's cluster still works, before ``rayft recover`` forks it."""

import os
from collections.abc import Iterable, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from rayft.actors.base.addresses import ServerLocation, parse_address, write_host_port
from rayft.actors.base.config import is_loopback
from rayft.actors.base.errors import DirectoryRefused
from rayft.actors.base.group_places import first_directory
from rayft.actors.database.hosts.hint_files import known_members
from rayft.actors.database.rpc.bridge import RemoteActor, as_seen_from_afar, is_answered
from rayft.actors.database.rpc.cluster_name import ClusterName, speaks_for
from rayft.actors.database.state_machine.recovery import Findings
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.launch import ray_node
from rayft.actors.launch.channel_ports import PeerPorts
from rayft.actors.launch.head_probe import is_listening
from rayft.actors.raft.quorum import majority

ANSWER_SECONDS_MAX = 5.0

Status = Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class Peers:
    """What runs of a directory's cluster."""

    running: tuple[int, ...]  # the ids of the servers that were found
    is_working: bool  # they have a leader, or are enough to elect one
    has_original: bool  # the directory's own server is among them, so the directory is a copy
    recovered: tuple[int, ...]  # the ids of servers whose cluster was recovered from this one
    unknown: tuple[str, ...]  # the open ports without an answer, if those may be a majority's


def peers_of(
    found: Findings,
    statuses: Sequence[Status],
    beside: Iterable[int] = (),
    mute: Sequence[str] = (),
) -> Peers:
    """Judge the answers of any servers.

    ``beside`` are further ids of servers that run. ``mute`` are open ports that gave no answer.
    """
    ours = ClusterName(found.cluster_id)
    answers = [one for one in statuses if speaks_for(ours, ClusterName(one["cluster_id"]))]
    running = {*beside, *(one["server_id"] for one in answers)}
    voters = found.membership.voters if found.membership else ()
    # A follower may not have noticed yet that its leader was stopped for this recovery.
    has_leader = any(one["leader"] not in (0, found.server_id) for one in answers)
    lacking = majority(max(len(voters), 1)) - len(running.intersection(voters))
    later = (one for one in statuses if found.cluster_id in one.get("recovered_from", ()))
    return Peers(
        running=tuple(sorted(running)),
        is_working=has_leader or lacking <= 0,
        has_original=found.server_id in running,
        recovered=tuple(sorted({one["server_id"] for one in later})),
        unknown=tuple(sorted(mute)) if len(mute) >= lacking else (),
    )


def find_peers(directory: Path, group: int, found: Findings) -> Peers:
    """Look beside a locked directory, and call the hosts that its log and its hints name.

    Raises:
        RayftError: the host's token cannot be read.
    """
    if not found.cluster_id:
        return peers_of(found, ())
    first = first_directory(directory, group)
    members = found.membership.members if found.membership else ()
    recorded = filter(None, (ServerLocation.of(one.address).address for one in members))
    places = {*map(parse_address, recorded), *((m.host, m.rpc_port) for m in known_members(first))}
    ports = PeerPorts(first.with_suffix(".ports"))
    endpoints = [
        "tcp:" + write_host_port(host, port)
        for host, rpc_port in places
        if not is_loopback(host)  # such servers have no channel port
        for port in ports.candidates(rpc_port)
    ]
    statuses, mute = _ask_hosts(endpoints, group, first.parent) if endpoints else ([], [])
    others = (one.server_id for one in members if one.server_id != found.server_id)
    beside = [one for one in others if _runs(directory.parent / f"server_{one}", one, found)]
    return peers_of(found, statuses, beside, mute)


def _runs(directory: Path, server_id: int, found: Findings) -> bool:
    """Whether a directory of the same cluster is in use."""
    try:
        identity = DataDirectory.inspect(directory, server_id)
    except DirectoryRefused:
        return False
    if identity is None or identity.cluster_id != found.cluster_id:
        return False
    with suppress(DirectoryRefused):
        os.close(DataDirectory.lock(directory))
        return False
    return True


def _ask_hosts(endpoints: Sequence[str], group: int, root: Path) -> tuple[list[Status], list[str]]:
    """The status of each server of a group that answers, and the open ports that give no answer.

    ``root`` has this host's secrets.
    """
    ray_node.prepare_node(root)
    servers = list(map(RemoteActor, endpoints))
    unanswered: list[str] = []
    if group:
        calls = {one.endpoint: one.introductions.remote().future() for one in servers}
        hosts = _results(calls)
        unanswered += _unanswered(calls)
        actors = (one for at, host in hosts.items() for one in as_seen_from_afar(host, at))
        servers = [one.handle for one in actors if one.group == group]
    calls = {one.endpoint: one.status.remote().future() for one in servers}
    statuses = list(_results(calls).values())
    return statuses, _open_ports([*unanswered, *_unanswered(calls)])


def _unanswered(calls: Mapping[str, Future[Any]]) -> list[str]:
    return [endpoint for endpoint, call in calls.items() if not is_answered(call)]


def _open_ports(endpoints: Sequence[str]) -> list[str]:
    """The host:port of those endpoints that accept connections."""
    places = [one.removeprefix("tcp:") for one in endpoints]
    with ThreadPoolExecutor(max(len(places), 1)) as pool:
        are_open = pool.map(lambda place: is_listening(*parse_address(place)), places)
        return [place for place, is_open in zip(places, are_open, strict=True) if is_open]


def _results(calls: Mapping[str, Future[Any]]) -> dict[str, Any]:
    """The results of the calls that succeed in time, except for empty ones."""
    done, _ = wait(calls.values(), ANSWER_SECONDS_MAX)
    answered = {key: call for key, call in calls.items() if call in done and not call.exception()}
    return {key: call.result() for key, call in answered.items() if call.result()}
