"""What a host without data does with ``--replace_if_empty``, before it starts Ray.

It cannot know by itself whether its cluster is new, or its disk. So it asks all hosts of its file,
and answers their same question at its channel port (``rpc/vacancy.py``). A leader gives it the id
under which it replaces its former self (``server/succession.py``). It founds a cluster only if
every other host says that it is empty, too: a silent one may have data. Otherwise it waits.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import Future, wait
from dataclasses import dataclass, field
from math import inf
from typing import Any

from rayft.actors.base.addresses import member_address, parse_address, write_host_port
from rayft.actors.base.config import Member
from rayft.actors.base.errors import RayftError
from rayft.actors.database.rpc.bridge import RemoteActor
from rayft.actors.database.rpc.host_secrets import check_certificate
from rayft.actors.database.rpc.vacancy import Vacancy
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.launch import ray_node
from rayft.actors.launch.hint_files import remember_members
from rayft.actors.launch.options import LaunchPlan
from rayft.actors.launch.successor import WAITS, own_ids

__all__ = ["Survey", "founding_obstacle", "has_successor", "is_succeeded", "wait_for_id"]

ROUND_SECONDS = 0.5
ANSWER_SECONDS_MAX = 3.0
# A member's host looks for its peers at least this often (``supervisor.py``). So an empty host
# hears within this time from a member that its file does not list.
CALLED_SECONDS = 7.0
# How long a host still answers after its decision to found, so that the others decide the same.
LINGER_SECONDS = 2.0

Status = Mapping[str, Any]


@dataclass(slots=True)
class Survey:
    """The answers of the other hosts, in one round."""

    silent: list[Member] = field(default_factory=list)
    empty: list[Member] = field(default_factory=list)  # they wait as this one does
    statuses: dict[Member, Status] = field(default_factory=dict)  # of the servers that run
    is_called: bool = False  # whether some server's host has looked for this one lately


def founding_obstacle(survey: Survey) -> str:
    """Why no new cluster may begin, and what to do; "" if it may."""
    holders = [one for one, status in survey.statuses.items() if _has_data(status)]
    if holders:
        return (
            f"there is data at {_hosts(holders)}, but no leader. Start the other servers that have "
            "data. If most have lost theirs, stop the one with the newest data, run rayft recover "
            "on its directory, and start it again: the empty servers then join it"
        )
    if survey.silent:
        return (
            f"there is no answer from {_hosts(survey.silent)}, which may have data. A new cluster "
            "begins only when all listed hosts run and are empty. Start them, all with the same "
            "token and --channel_port"
        )
    if survey.is_called and not survey.statuses:
        return (
            "a server that the coordination file does not list is looking for this one, and may "
            "have data. Add it to the file, or stop it"
        )
    return ""


def _has_data(status: Status) -> bool:
    return bool(status["cluster_id"] or status["last_index"])


def _hosts(members: Iterable[Member]) -> str:
    return ", ".join(map(member_address, members))


def is_succeeded(member: Member, status: Status) -> bool:
    """Whether another server's status lacks ``member``, and has a later one at its address."""
    places = {server_id: address for server_id, _, address in status["members"]}
    there = [
        server_id for server_id, address in places.items() if address == member_address(member)
    ]
    return member.server_id not in places and max(there, default=0) > member.server_id


def has_successor(
    plan: LaunchPlan, stopped: threading.Event, report: Callable[[str], None]
) -> bool:
    """Whether a listed host says that this host's directory was replaced.

    A host with data asks before its server starts. Two directories that return together, after
    ``rayft recover``, would otherwise be a majority of their old cluster.

    Raises:
        RayftError: the host's address or certificates cannot be used.
    """
    own = plan.servers[0].member
    if not _prepare_calls(own, stopped, report):
        return False
    others = [one for one in plan.coordination.members if one != own]
    calls = [actor.status.remote().future() for one in others for actor in _actors(plan, one)]
    wait(calls, ANSWER_SECONDS_MAX)
    return any(is_succeeded(own, status) for status in map(_result, calls) if status)


def _prepare_calls(own: Member, stopped: threading.Event, report: Callable[[str], None]) -> str:
    """Return this host's address, once its name resolves to it; "" if the command is stopped.

    The host's certificate then tells whether to check the others' for names or for addresses.
    """
    if not ray_node.wait_for_own_address(own, stopped, report):
        return ""
    address = ray_node.address_of(own.host)
    check_certificate(address, own.host)
    return address


def _actors(plan: LaunchPlan, member: Member) -> list[RemoteActor]:
    ports = plan.peer_ports().candidates(member.rpc_port)
    return [RemoteActor("tcp:" + write_host_port(member.host, port)) for port in ports]


def wait_for_id(plan: LaunchPlan, stopped: threading.Event, report: Callable[[str], None]) -> int:
    """Wait until this host may start a server, and return its id; 0 if the command is stopped.

    Raises:
        RayftError: the host's address, port or certificates cannot be used.
    """
    server = plan.servers[0]
    if not (address := _prepare_calls(server.member, stopped, report)):
        return 0
    report("this host has no data, and asks the others whether the cluster is new")
    try:
        vacancy = Vacancy(address, server.channel_port, member_address(server.member))
    except OSError as error:
        raise RayftError(
            f"port {server.channel_port} at {address} cannot be used: {error.strerror}. Correct "
            "the coordination file, or choose another --channel_port on all hosts."
        ) from error
    with vacancy:
        return _EmptyHost(plan, vacancy, stopped, report).wait()


class _EmptyHost:
    def __init__(
        self,
        plan: LaunchPlan,
        vacancy: Vacancy,
        stopped: threading.Event,
        report: Callable[[str], None],
    ) -> None:
        assert plan.listing is not None
        self._plan = plan
        self._listed = plan.listing.coordination
        self._entry = plan.listing.entry
        self._joins = plan.listing.joins
        self._vacancy = vacancy
        self._stopped = stopped
        self._report = report
        self._others = [one for one in self._listed.members if one != self._entry]

    def wait(self) -> int:
        patience = CALLED_SECONDS * bool(self._others)
        earliest = time.monotonic() + patience
        # All hosts count from the start of the last one, so that they found the cluster together.
        founding_at = inf
        said = ""
        while True:
            survey = self._survey(self._others)
            outcome = self._known_id(survey) or self._ask_leader(survey)
            if isinstance(outcome, int):
                return outcome
            reason = outcome or founding_obstacle(survey)
            is_due = time.monotonic() >= earliest
            if is_due and not reason and self._listed.is_changed and not self._joins:
                reason = "no listed host has data, and a new cluster needs the ids from 1 on"
            if not reason:
                founding_at = min(founding_at, time.monotonic() + patience)
            if is_due and not reason and time.monotonic() >= founding_at:
                self._report("no listed host has data: a new cluster begins")
                return 0 if self._stopped.wait(LINGER_SECONDS) else self._entry.server_id
            if is_due and reason and reason != said:
                self._report(f"{WAITS}, because {reason}")
                said = reason
            if self._stopped.wait(ROUND_SECONDS):
                return 0

    def _survey(self, members: Sequence[Member]) -> Survey:
        calls = [
            (member, actor.vacant_address.remote().future(), actor.status.remote().future())
            for member in members
            for actor in _actors(self._plan, member)
        ]
        wait([call for _, *pair in calls for call in pair], ANSWER_SECONDS_MAX)
        survey = Survey(is_called=time.monotonic() - self._vacancy.called_at < CALLED_SECONDS)
        for member, vacant, running in calls:
            status = _result(running)
            if _result(vacant) == member_address(member):
                survey.empty.append(member)
            elif status and (_has_data(status) or status["server_id"] == member.server_id):
                survey.statuses[member] = status
        survey.silent = [one for one in members if one not in {*survey.empty, *survey.statuses}]
        return survey

    def _known_id(self, survey: Survey) -> int:
        """The id of a directory here that has just become a member, and has no data yet; or 0."""
        root = self._plan.durability_directory
        for server_id in own_ids(root, self._listed, self._entry):
            identity = DataDirectory.inspect(root / f"server_{server_id}", server_id)
            for status in survey.statuses.values():
                if identity and status.get("directories", {}).get(server_id) == identity.directory:
                    return server_id
        return 0

    def _ask_leader(self, survey: Survey) -> int | str:
        """The id that the leader offers, or its reason to wait; "" if there is no leader."""
        led = [status for status in survey.statuses.values() if status["leader"]]
        if not led:
            return ""
        status = max(led, key=lambda one: one["term"])
        places = {server_id: address for server_id, _, address in status["members"] if address}
        own = member_address(self._plan.servers[0].member)
        if self._joins and own not in places.values():
            return self._entry.server_id  # it waits for ADD SERVER, as without the flag
        if status["leader"] not in places:
            return "the leader has just been elected"
        leader = Member(status["leader"], *parse_address(places[status["leader"]]))
        highest = max(one.server_id for one in self._listed.members)
        question = self._entry.server_id, own, len(self._listed.founders), highest
        actors = _actors(self._plan, leader)
        calls = [actor.offer_id.remote(*question).future() for actor in actors]
        wait(calls, ANSWER_SECONDS_MAX)
        offer: int | str = next(filter(None, map(_result, calls)), "")
        if not offer:
            return (
                f"server {leader.server_id} leads, and has not answered. If it runs release "
                "0.10.0, transfer the leadership to a newer server, or use rayft replace-server"
            )
        if isinstance(offer, int) and offer != self._entry.server_id:
            root = self._plan.durability_directory
            root.mkdir(mode=0o700, parents=True, exist_ok=True)
            remember_members(root / f"server_{offer}", places | {offer: own})
            self._report(f"the leader admits this host under the new id {offer}")
        return offer


def _result(call: Future[Any]) -> Any:
    """A call's result; None if it has failed, or has not ended."""
    return call.result() if call.done() and call.exception() is None else None
