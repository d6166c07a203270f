"""Gathers the reports of the other hosts while a member is missing, for ``rayft status``.

A host answers only callers that have the cluster's token. ``rayft status`` may run anywhere, and
has a login but no token. So each supervisor asks the other hosts in its place, and its servers show
the reports in SHOW STORAGE INFO. While all members are connected and have a leader, nobody is
asked.

An *idle log* is that of a data directory in which no server runs.
"""

import threading
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from msgspec import json, structs

from rayft.actors.base.addresses import member_address
from rayft.actors.base.host_report import IDLE_LOGS, MEMBER_REPORTS, REPLACES
from rayft.actors.base.logs import log
from rayft.actors.database.hosts.directories import read_directories
from rayft.actors.database.hosts.log_reports import stored_logs, unused_logs
from rayft.actors.database.hosts.report import HostReport, LogReport, encode_reports
from rayft.actors.database.hosts.states import State
from rayft.actors.database.hosts.survey import gather_reports, running_log
from rayft.actors.launch.planning import LaunchPlan

ROUND_SECONDS = 2.0
# A refused host reads its logs before its first answer.
ANSWER_SECONDS_MAX = 5.0

type Status = Mapping[str, Any]


class MemberWatch:
    """Collects facts about missing members, which the supervisor reports with its host.

    Args:
        plan: what the command has started.
        statuses: returns the status of each server that the command can call itself, with its
            ``group``.
        reasons: returns, for each of the command's servers, why it is not started again, or "".
    """

    def __init__(
        self,
        plan: LaunchPlan,
        statuses: Callable[[], Sequence[Status]],
        reasons: Callable[[], Mapping[int, str]],
    ) -> None:
        self._plan = plan
        self._statuses = statuses
        self._reasons = reasons
        self.items: dict[str, str] = {}

    def run(self, stopped: threading.Event, publish: Callable[[], None]) -> None:
        """Look at the members until ``stopped`` is set, and call ``publish`` after each look."""
        while not stopped.wait(ROUND_SECONDS):
            try:
                self.items = self.look()
            except Exception as error:  # the servers work without these reports
                log.exception("cannot gather the members' reports", exc_info=error)
                self.items = {}
            if not stopped.is_set():
                publish()

    def look(self) -> dict[str, str]:
        """Return the items for this moment. That takes seconds if a host is silent."""
        statuses = self._statuses()
        running = [running_log(status, status["group"]) for status in statuses]
        is_member = any(one.members for one in running)
        is_fully_connected = is_member and all(map(_is_fully_connected, statuses, running))
        server = self._plan.servers[0]
        is_one_host = self._plan.mode == "one" and bool(server.channel_port)
        replaces = self._plan.listing is not None
        items = {}
        if is_one_host:
            idle = self._idle_logs_of_host(running)
            items = {IDLE_LOGS: json.encode(idle).decode(), REPLACES: "yes" * replaces}
        if is_fully_connected:
            return items
        if not is_one_host:
            idle = self._idle_logs_of_machine(running)
        address = server.address if is_one_host else ""
        logs = (*running, *idle)
        reports = [HostReport(address, State.RUNNING, replaces=replaces, logs=logs)]
        if is_one_host:
            listed = () if is_member else map(member_address, self._plan.coordination.members)
            ports = self._plan.peer_ports().candidates
            reports = gather_reports(reports, listed, ports, ANSWER_SECONDS_MAX)
        return items | {MEMBER_REPORTS: encode_reports(reports)}

    def _idle_logs_of_host(self, running: Sequence[LogReport]) -> list[LogReport]:
        """The directories of a command that runs one host, except for those with a server."""
        host = self._plan.read_host()
        own_id = self._plan.servers[0].member.server_id
        current = next((one for one in host.directories if one.server_id == own_id), None)
        groups = {one.group for one in running}
        current_logs = (
            stored_logs(current, State.STARTING, skipped_groups=groups) if current else []
        )
        return [*current_logs, *unused_logs(host, current)]

    def _idle_logs_of_machine(self, running: Sequence[LogReport]) -> list[LogReport]:
        """The directories without a server, where all servers share one durability directory."""
        reasons = self._reasons()
        logs = []
        for directory in read_directories(self._plan.durability_directory):
            reason = reasons.get(directory.server_id)
            # No entry: not this command's server. A reason: it is refused. Else it is starting.
            state = State.STOPPED if reason is None else State.DAMAGED if reason else State.STARTING
            groups = {one.group for one in running if one.server_id == directory.server_id}
            directory_logs = stored_logs(directory, state, skipped_groups=groups)
            logs += [
                structs.replace(one, reason=one.reason or reason or "") for one in directory_logs
            ]
        return logs


def _is_fully_connected(status: Status, own: LogReport) -> bool:
    """Whether a server has a leader and reaches all members, or is not a member at all."""
    missing = {one.server_id for one in own.members} - {own.server_id, *status["connected"]}
    return not own.members or (bool(own.leader) and not missing)
