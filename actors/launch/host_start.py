"""Decides whether this host may start its server, and waits or refuses if it may not.

This module gathers the facts for ``hosts/start_decision.py``, and carries out its decision.

Until its server starts, a host answers at its channel port (``hosts/report_listener.py``). So hosts
that boot together learn of one another's data, and an empty host hears from members that its file
lacks. A host that is refused keeps that port and goes on reporting, so that its data is never
overlooked. Servers on loopback addresses have no such port, and decide from their directories
alone.

The command calls ``wait`` before Ray starts, ``confirm`` afterwards, and ``close`` to free the
port. Each round of ``_decide`` is a *survey*, which asks all peers for their reports, followed by a
decision: ``Start``, ``Wait``, ``AskLeader`` (for a new server id) or ``Refuse``. A host is *empty*
if it has no data of a cluster. Its *holders* are the peers at which it has found data meanwhile.
"""

import os
import threading
import time
from collections.abc import Callable
from concurrent.futures import wait
from contextlib import ExitStack, suppress
from math import inf
from pathlib import Path

from msgspec import structs

from rayft.actors.base.addresses import parse_address, write_host_port
from rayft.actors.base.config import Member
from rayft.actors.base.errors import DirectoryRefused, RayftError
from rayft.actors.base.group_places import group_directory
from rayft.actors.database.hosts.directories import REPORTS, WAITS
from rayft.actors.database.hosts.hint_files import (
    known_peers,
    remember_holders,
    remember_members,
    remember_peers,
)
from rayft.actors.database.hosts.log_reports import host_logs
from rayft.actors.database.hosts.report import HostReport
from rayft.actors.database.hosts.report_listener import ReportListener
from rayft.actors.database.hosts.start_decision import (
    LISTEN_SECONDS,
    AskLeader,
    Decision,
    Host,
    Refuse,
    Start,
    Wait,
    current_directory,
    decide,
    holders_after,
    own_report,
    unnamed_peers,
)
from rayft.actors.database.hosts.states import State
from rayft.actors.database.hosts.survey import result_of
from rayft.actors.database.rpc.bridge import RemoteActor
from rayft.actors.database.rpc.host_secrets import check_certificate
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.database.storage.start_records import store_refusal
from rayft.actors.launch import ray_node
from rayft.actors.launch.peer_survey import (
    ANSWER_SECONDS_MAX,
    endpoints_of,
    own_endpoint,
    survey,
)
from rayft.actors.launch.planning import LaunchPlan

ROUND_SECONDS = 0.5
# The shorter timeout of the second survey, which delays each start while a host is down.
CONFIRM_SECONDS_MAX = 1.0
# The interval at which a refused host calls the others. An empty one listens for 7 s or longer.
REFUSED_ROUND_SECONDS = 2.0


class HostStart:
    """Runs the checks of a starting host (``--server_id``), before its server is created.

    Args:
        plan: what the command would start, by its flags and directories.
        stopped: when set, ends any wait.
        report: prints a line for the operator.
    """

    def __init__(
        self, plan: LaunchPlan, stopped: threading.Event, report: Callable[[str], None]
    ) -> None:
        self._plan = plan
        self._server = plan.servers[0]
        self._stopped = stopped
        self._report = report
        self._host = plan.read_host()
        self._report_listener: ReportListener | None = None
        # What the host reports: its facts, and the last decision about them.
        self._decided: tuple[Host, Decision | None] = self._host, None
        self._listening = ExitStack()
        self._listens_since = -inf  # a host without a port need not wait for calls
        self._reported = ""  # the last line for the operator

    def wait(self) -> Start | None:
        """Wait until a server may start. None if the command is stopped, or its data has appeared.

        Raises:
            DirectoryRefused: the host's directory must not start.
            RayftError: the host's address, port or certificates cannot be used.
        """
        if not self._listen():
            return None
        if self._report_listener is not None:
            self._listens_since = time.monotonic()
        # A member's Ray starts while it listens for calls, and ``confirm`` waits for the rest.
        return self._decide(
            self._host, ANSWER_SECONDS_MAX, may_skip_listening=_has_data(self._host)
        )

    def confirm(self, start: Start) -> Start:
        """Decide again, since hosts may have booted while Ray started. The server's id stays.

        Raises:
            DirectoryRefused: the host's directory must not start.
            RayftError: its directories have changed.
        """
        host = self._plan.read_host()
        if not _has_data(self._host):
            if not start.bootstraps:
                return start
            # The id is fixed by now, so an empty host only checks again whether it may bootstrap.
            host = structs.replace(host, replaces=False)
        decision = self._decide(host, CONFIRM_SECONDS_MAX)
        if self._stopped.is_set():
            return start
        if decision is None or decision.server_id != start.server_id:
            raise RayftError(
                f"{self._plan.durability_directory} has changed during the start. Start again."
            )
        return decision

    def rehearse(self) -> None:
        """Ask the peers as a start would, but record nothing. Raises ``DirectoryRefused``."""
        if _has_data(self._host):
            peers = survey(self._plan, self._host, (), CONFIRM_SECONDS_MAX)
            if isinstance(decision := decide(self._host, peers, inf), Refuse):
                raise DirectoryRefused(decision.reason)

    def _decide(
        self, host: Host, answer_seconds: float, *, may_skip_listening: bool = False
    ) -> Start | None:
        """Survey the peers until the host may start. None if it is stopped, or has changed."""
        while True:
            listened_seconds = time.monotonic() - self._listens_since
            peers = self._survey(host, answer_seconds)
            if self._has_changed():
                return None
            decision = decide(host, peers, listened_seconds)
            # ``Wait()`` without a reason means that only the time for listening is missing.
            if may_skip_listening and decision == Wait():
                decision = decide(host, peers, inf)
            host = self._remember(host, peers, decision)
            if isinstance(decision, AskLeader):
                decision = self._ask(decision)
            self._decided = host, decision
            if isinstance(decision, Refuse):
                raise DirectoryRefused(decision.reason)
            if isinstance(decision, Start):
                self._report_once(decision.note)
                return decision
            if decision.reason and listened_seconds >= LISTEN_SECONDS:
                self._report_once(f"{WAITS}, because {decision.reason}")
            if self._stopped.wait(ROUND_SECONDS):
                return None

    def _remember(self, host: Host, peers: list[HostReport], decision: Decision) -> Host:
        """Record what a later start must know, even if it reaches nobody. Return the host then."""
        if host.missing_volume:
            return host
        directory = current_directory(host)
        if directory is not None:
            remember_peers(Path(directory.path), unnamed_peers(directory, peers))
        if directory is not None and isinstance(decision, Refuse) and decision.is_lasting:
            store_refusal(Path(directory.path), directory.cluster_id, decision.reason)
        if directory is not None and isinstance(decision, Start):
            for group, reason in decision.refusals.items():
                path = group_directory(Path(directory.path), group)
                store_refusal(path, directory.groups[group], reason)
        holders = () if _has_data(host) else holders_after(host, peers)
        remember_holders(self._plan.durability_directory, holders)
        return structs.replace(host, holders=holders)

    def _own_report(self, with_logs: bool) -> HostReport:
        """The answer to a peer that calls this host."""
        host, decision = self._decided
        report = own_report(host, decision)
        if not with_logs:
            return report
        return structs.replace(report, logs=host_logs(host, report.state, report.reason))

    def report_refusal(self, reason: str) -> None:
        """Tell the other hosts why this one cannot serve, for as long as that is true.

        This returns when the command is stopped, or when an operator has changed the host's
        directory. It returns at once if the host has no channel port, or cannot use it.
        """
        self._host = host = self._plan.read_host()
        refusal = self._decided[1]
        if not isinstance(refusal, Refuse):
            refusal = decide(host, (), inf)
        if not isinstance(refusal, Refuse):  # the server has found the problem in its files
            refusal = Refuse(reason, State.DAMAGED)
        self._decided = host, refusal
        with suppress(RayftError):
            if self._report_listener is None and self._server.channel_port:
                self._listen()
        if self._report_listener is None:
            return
        self._report(
            f"{REPORTS}, but tells the other hosts about its data until it is stopped. "
            "rayft status names the next command."
        )
        next_call_at = 0.0
        while not (self._stopped.wait(ROUND_SECONDS) or self._is_repaired(host)):
            if host.directories and time.monotonic() > next_call_at:
                self._call_others(host)
                next_call_at = time.monotonic() + REFUSED_ROUND_SECONDS

    def _call_others(self, refused: Host) -> None:
        """Call the hosts that may not list this one, and record those that it does not know."""
        peers = self._survey(refused, CONFIRM_SECONDS_MAX)
        if directory := current_directory(refused):
            path = Path(directory.path)
            remember_peers(path, {*known_peers(path), *unnamed_peers(directory, peers)})

    def _is_repaired(self, refused: Host) -> bool:
        """Whether the directory has changed, and the command that has changed it has ended."""
        before = current_directory(refused)
        if current_directory(self._plan.read_host()) == before:
            return False
        if before is not None and DataDirectory.holds_identity(Path(before.path)):
            try:
                os.close(DataDirectory.lock(Path(before.path)))
            except DirectoryRefused:
                return False
        self._report(
            "this host's data directory has changed, so this process exits. Start the host again."
        )
        return True

    def _report_once(self, line: str) -> None:
        """Print a line for the operator, unless it is empty or repeats the last one."""
        if line not in ("", self._reported):
            self._reported = line
            self._report(line)

    def close(self) -> None:
        """Leave the channel port to the server."""
        self._listening.close()
        self._report_listener = None

    def _listen(self) -> bool:
        """Answer at the channel port, once the host's name resolves to it. False if stopped."""
        own = self._server.member
        port = self._server.channel_port
        if not ray_node.wait_for_own_address(own, self._stopped, self._report):
            return False
        address = ray_node.address_of(own.host)
        # The host's certificate tells whether to check the others' for names or for addresses.
        check_certificate(address, own.host)
        if not port:
            return True
        is_empty = not _has_data(self._host)
        is_refused = isinstance(self._decided[1], Refuse)
        if is_empty and not is_refused and (self._host.replaces or not self._host.joins):
            self._report("this host has no data, and asks the others whether the cluster is new")
        try:
            report_listener = ReportListener(address, port, self._own_report)
        except OSError as error:
            ray_node.check_own_address(own)
            if not is_empty or self._host.joins:
                return True  # its server takes the port when it is free, and uses Ray meanwhile
            raise RayftError(
                f"port {port} at {address} cannot be used: {error.strerror}. Correct the "
                "coordination file, or choose another --channel_port on all hosts."
            ) from error
        self._report_listener = self._listening.enter_context(report_listener)
        if not is_empty and not self._host.missing_volume:
            # By this record, rayft status and rayft recover find their own host's port.
            self._plan.peer_ports().remember(own.server_id, [own_endpoint(self._plan)])
        return True

    def _survey(self, host: Host, seconds: float) -> list[HostReport]:
        """Collect the peers' reports. A caller that was rejected counts as a closed peer."""
        if self._report_listener is None:
            return survey(self._plan, host, (), seconds)
        peers = survey(self._plan, host, self._report_listener.callers, seconds)
        rejected = (f"a caller at {one}" for one in self._report_listener.rejected)
        return peers + [HostReport(one, State.CLOSED, is_listed=False) for one in rejected]

    def _has_changed(self) -> bool:
        """Whether a volume was mounted, which may also have the host's token and certificates."""
        current = self._plan.read_host()
        before = self._host
        return (_has_data(current), current.missing_volume) != (
            _has_data(before),
            before.missing_volume,
        )

    def _ask(self, question: AskLeader) -> Start | Wait:
        """Ask the leader for a server id. It answers with the id, or with a reason to wait."""
        host = self._host
        leader = Member(question.leader, *parse_address(question.members[question.leader]))
        highest = max(one.server_id for one in host.listed.members)
        arguments = host.entry.server_id, host.address, question.cluster_size, highest
        actors = map(RemoteActor, endpoints_of(self._plan, leader))
        calls = [actor.offer_id.remote(*arguments).future() for actor in actors]
        wait(calls, ANSWER_SECONDS_MAX)
        offer: int | str = next(filter(None, map(result_of, calls)), "")
        if isinstance(offer, str):
            place = write_host_port(leader.host, leader.rpc_port)
            return Wait(offer or f"server {leader.server_id} at {place} leads, but does not answer")
        if offer == host.entry.server_id:
            return Start(offer)
        # With a new id, note the members, so that the new server can find them.
        root = self._plan.durability_directory
        root.mkdir(mode=0o700, parents=True, exist_ok=True)
        remember_members(root / f"server_{offer}", question.members | {offer: host.address})
        return Start(offer, note=f"the leader admits this host under the new id {offer}")


def _has_data(host: Host) -> bool:
    """Whether the host's own server has been part of a cluster."""
    directory = current_directory(host)
    return directory is not None and directory.has_data
