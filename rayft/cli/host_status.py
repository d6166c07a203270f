"""The fallback of ``rayft status`` when no gateway answers over Bolt.

If the command runs on one of the cluster's hosts, it finds that host's durability directory. With
the token there, it asks all hosts for their state (``local_reports.py``), and so can still say why
the cluster is down and what to do.
"""

import os
from collections.abc import Sequence
from pathlib import Path

import click

from rayft.actors.base.addresses import parse_address
from rayft.actors.base.config import is_loopback
from rayft.actors.database.databases.catalog import FIRST_GROUP
from rayft.actors.database.hosts.directories import read_directories
from rayft.actors.database.hosts.hint_files import known_holders
from rayft.actors.database.hosts.volumes import missing_volume
from rayft.actors.launch.options import parse
from rayft.cli.cluster_status import ClusterStatus, statuses_of_reports, together
from rayft.cli.command_client import NoAnswer
from rayft.cli.deployment import last_start
from rayft.cli.deployment.host_probe import is_of_this_host
from rayft.cli.local_reports import local_reports
from rayft.client.cluster_address import ClusterAddress

_HINT = "If the cluster is down, run rayft status on one of its hosts, which asks the others why."


def statuses_without_gateway(
    address: str, named_root: Path | None, failure: NoAnswer
) -> dict[int, ClusterStatus]:
    """Ask the hosts that this one's durability directory names, and return each group's status.

    Raises ``NoAnswer`` if this is no host of the cluster at ``address``, or all its servers work.
    """
    roots = [named_root] if named_root else _usual_roots()
    root = next((one for one in roots if _is_of(one, address)), None)
    if root is None:
        unmounted = next(filter(None, map(missing_volume, roots)), "")
        hint = f"This host waits, because {unmounted}." if unmounted else _HINT
        raise NoAnswer(f"{failure.message} {hint}")
    reports = local_reports(root)
    statuses = statuses_of_reports(reports, f"no answer from {address}")
    if FIRST_GROUP not in statuses or not any(one.next_step for one in statuses.values()):
        raise failure
    click.echo(
        f"no answer from {address}, so this is the status of the cluster in {root}", err=True
    )
    return together(statuses)


def _usual_roots() -> Sequence[Path]:
    default = parse([]).durability_directory
    return [one.absolute() for one in (default, last_start.last_directory()) if one]


def _is_of(root: Path, address: str) -> bool:
    """Whether a durability directory knows a cluster, and ``address`` may be one of its servers."""
    if not os.access(root, os.R_OK | os.X_OK):
        return False
    directories = [one for one in read_directories(root) if one.has_data]
    holders = [one.removeprefix("tcp:") for one in known_holders(root)]
    places = [*holders, *(place for one in directories for place in one.members.values())]
    asked = ClusterAddress.parse(address).host
    is_known = asked in {parse_address(place)[0] for place in places}
    return bool(directories or holders) and (
        is_known or is_loopback(asked) or is_of_this_host(asked)
    )
