"""The facts that a supervisor reports about its host, such as whether it runs a Ray of its own.

The report maps names to texts. The host's servers show those of ``SHOWN_ITEMS`` that are not empty
in SHOW STORAGE INFO, from where ``rayft status`` and rolling restarts read them.

The *supervisor* is the part of the ``rayft`` command that starts a host's servers. The *head* is
the first node of a Ray cluster, which the other hosts join.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

START_PROBLEM = "start_problem"  # why the host would not come back from a restart
DECLINED_RESTARTS = "declined_restarts"  # how often that has made it ignore RESTART SERVER
# A server adds these items itself, by which a rolling restart knows that it has caught up.
APPLIED_INDEX = "applied_index"
BUILDING_INDEX = "building_index"  # the progress of an index that cannot be searched yet
REBUILDING_INDEX = "rebuilding_index"  # the same, if the server has lacked it since its start
CLUSTER_NAME = "cluster_name"  # if the host has one
HOLDERS = "holders"  # the endpoints at which the host has found data while it was empty
REPLACES = "replaces"  # not empty if the host has ``--replace_if_empty``
IDLE_LOGS = "idle_logs"  # JSON about the host's data directories that no server has open
# JSON with the reports of the members' hosts, while one is missing (``hosts/report.py``).
MEMBER_REPORTS = "member_reports"
FOREIGN_SERVERS = "foreign_servers"  # a text about each running server of another cluster
QUARANTINES = "quarantines"  # a text, if the server has often taken another one's state

SHOWN_ITEMS = (
    "ray_cluster",  # the id of the host's Ray cluster
    "ray_apart",  # why the host passed over the hosts with lower ids when it started
    "ray_head_lost",  # why the head that the host has joined is of no use now
    "host_problem",  # what is wrong with Ray's temporary directory
    START_PROBLEM,
    DECLINED_RESTARTS,
    MEMBER_REPORTS,
)

HostReports = Mapping[int, Mapping[str, str]]  # by server id


def host_items(report: Mapping[str, str]) -> list[tuple[str, Any]]:
    """The items of SHOW STORAGE INFO for a report."""
    return [(item, report[item]) for item in SHOWN_ITEMS if report.get(item)]


def host_reports(storage: Iterable[Sequence[Any]]) -> HostReports:
    """Collect the reports from rows of SHOW STORAGE INFO, in the order of the servers' ids."""
    reports: dict[int, dict[str, str]] = {}
    for server_id, item, value in storage:
        if item in SHOWN_ITEMS:
            reports.setdefault(server_id, {})[item] = value
    return dict(sorted(reports.items()))


def hosts_apart(reports: HostReports) -> dict[int, str]:
    """The reason for each host that is outside the Ray cluster of the first host with a head."""
    reasons = {}
    first_cluster = ""
    for server_id, report in reports.items():
        if "ray_head_lost" in report:
            reasons[server_id] = report["ray_head_lost"]
        elif not first_cluster:
            first_cluster = report.get("ray_cluster", "")
        elif report.get("ray_cluster", first_cluster) != first_cluster:
            unlisted = "its coordination file leads to another head"
            reasons[server_id] = f"as of its start, {report.get('ray_apart', unlisted)}"
    return reasons
