"""Collects the state of all hosts of a cluster, without needing any server to be up.

``rayft status`` and ``rayft recover`` use this when they run on one of the hosts. It reads the
local data directories, and asks the other hosts directly for their reports. The durability
directory has the cluster's token for that, and its logs and hint files name the other hosts.
"""

import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from msgspec import structs

from rayft.actors.base.addresses import parse_address
from rayft.actors.base.errors import DirectoryRefused
from rayft.actors.database.hosts.directories import read_directories
from rayft.actors.database.hosts.hint_files import known_holders, known_peers, read_hints
from rayft.actors.database.hosts.log_reports import stored_logs
from rayft.actors.database.hosts.report import HostReport, LogReport
from rayft.actors.database.hosts.start_decision import Directory
from rayft.actors.database.hosts.states import State
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.launch import ray_node
from rayft.actors.launch.channel_ports import channel_port
from rayft.cli.deployment import last_start

# A host reads its logs before its first answer.
ANSWER_SECONDS_MAX = 15.0


def local_reports(root: Path, locked: LogReport | None = None) -> list[HostReport]:
    """Report the directories below ``root``, and ask all hosts that they name. No file changes.

    ``locked`` is a directory that the caller has locked. The first log in the result belongs to the
    newest directory.

    Raises:
        RayftError: the host's token cannot be read.
    """
    directories = [one for one in reversed(read_directories(root)) if one.has_data]
    stored = [_stored_report(one, locked) for one in directories]
    logs = [*filter(None, [locked]), *(log for host in stored for log in host.logs)]
    addresses = {one.address for log in logs for one in log.members}
    addresses.update(address for one in directories for address in one.members.values())
    endpoints = set(known_holders(root))
    endpoints.update(at for one in directories for at in known_peers(Path(one.path)))
    answers = _ask_hosts(root, addresses, endpoints)
    answered = {one.address: one for one in answers if not one.is_silent}
    # A host that runs knows better than its files why it does not serve.
    reports = [answered.get(one.address, one) if _is_in(one, answers) else one for one in stored]
    stopped = {one.address for one in reports if one.state is State.STOPPED}
    others = (one for one in answers if not (one.state is State.SILENT and one.address in stopped))
    return reports + [one for one in others if one not in reports]


def _is_in(stored: HostReport, answers: Sequence[HostReport]) -> bool:
    """Whether the host at a directory's address has answered, and has reported that directory."""
    paths = {log.path for one in answers if one.address == stored.address for log in one.logs}
    return stored.logs[0].path in paths


def _stored_report(directory: Directory, locked: LogReport | None) -> HostReport:
    """Build a report from a directory's files, since its host may not be running."""
    logs = [
        structs.replace(log, state=State.RUNNING) if _is_in_use(log, locked) else log
        for log in stored_logs(directory, State.STOPPED)
    ]
    return HostReport(
        directory.address,
        State.STOPPED,
        has_data=True,
        cluster_id=directory.cluster_id,
        cluster_name=directory.cluster_name,
        logs=tuple(logs),
    )


def _is_in_use(log: LogReport, locked: LogReport | None) -> bool:
    """Whether another process holds the lock of a log's data directory."""
    path = Path(log.path)
    if not DataDirectory.has_lock_file(path) or (locked and path.samefile(locked.path)):
        return False
    try:
        os.close(DataDirectory.lock(path))
    except DirectoryRefused as error:
        return isinstance(error.__cause__, BlockingIOError)
    return False


def _ask_hosts(root: Path, addresses: set[str], endpoints: set[str]) -> list[HostReport]:
    """Ask the hosts for their reports, with the secrets that this host's servers use."""
    if not (addresses or endpoints):
        return []
    if last := last_start.read_start(root):
        for name, value in last.variables.items():
            if name.startswith(("RAY_", "RAYFT_")):
                os.environ.setdefault(name, value)
    ray_node.prepare_node(root, creates_token=False)
    from rayft.actors.database.hosts.survey import gather_reports  # it loads Ray, after the above

    ports = {parse_address(one.removeprefix("tcp:"))[1] for one in endpoints}
    for file in root.glob("server_*.ports"):
        with suppress(ValueError, TypeError):
            ports.update(map(int, read_hints(file).values()))
    return gather_reports(
        (), addresses, lambda port: {*ports, channel_port(port)}, ANSWER_SECONDS_MAX, endpoints
    )
