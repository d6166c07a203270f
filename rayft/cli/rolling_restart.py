"""Restarts the servers of a running cluster one at a time, while it stays online.

``RESTART SERVER 2``, sent over Bolt, asks a server to restart. The ``rayft`` command that
supervises that server transfers its leadership, lets clients finish, and restarts the server and
its gateway. A command that was started with ``--server_id`` also re-executes itself, so it runs the
version that is installed by then: that is how a cluster is upgraded.

The restart begins only if the cluster is healthy and each host would start again, and the leader
comes last. The next server restarts when the previous one is back with a new ``incarnation``, has
applied the leader's log of that moment, and has built its indexes. A timeout aborts the procedure
with a message, and so does a host that declines after it has rehearsed its start
(``launch/start_check.py``). The other servers go on serving.

A host joins only the Ray of a host with a lower id (``launch/head_choice.py``). So hosts in
several Ray clusters restart in the order of their ids. If the leader comes back with a new Ray
cluster, as after an upgrade of Python, the hosts with higher ids restart once more to join it.

In a cluster of several groups, a host restarts all of its servers, and each must catch up.
"""

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any, Protocol

from rayft.actors.base.errors import RayftError
from rayft.actors.base.host_report import (
    APPLIED_INDEX,
    BUILDING_INDEX,
    DECLINED_RESTARTS,
    START_PROBLEM,
    HostReports,
    hosts_apart,
)
from rayft.actors.base.server_notes import ANSWERING, NoteKind, joined, notes_of_row, obstacles

POLL_SECONDS = 0.5
# How long a host may take to notice that the operator has just repaired its files.
NOTICE_SECONDS_MAX = 15.0
MEMBERS = ("leader", "follower", "learner", "witness")
_HANDING_OVER = "; it leads, and transfers the leadership first"

Row = Mapping[str, Any]


class NotHealthy(RayftError):
    """A rolling restart was aborted on an unhealthy cluster. The message says how far it got."""


class ClusterPort(Protocol):
    """The cluster operations that a rolling restart needs."""

    def rows(self) -> Sequence[Row] | None:
        """Return the rows of SHOW SERVERS, or None if the cluster does not answer.

        If the cluster has several groups, each row also has the key ``group``. The key ``items``
        has the server's items of SHOW STORAGE INFO, unless the user may not see those.
        """

    def hosts(self) -> HostReports:
        """Return the reports of the hosts that answer."""

    def restart(self, server_id: int) -> None:
        """Send RESTART SERVER. Raises an error if the cluster refuses it."""


def restart_servers(
    cluster: ClusterPort,
    server_id: int | None,
    *,
    seconds: float,
    say: Callable[[str], None],
    clock: Callable[[], float] = time.monotonic,
    pause: Callable[[float], None] = time.sleep,
) -> None:
    """Restart one server, or all (None), each within ``seconds``.

    Raises:
        NotHealthy: the cluster is not well, or a server did not come back in time.
    """
    rows = cluster.rows()
    if rows is None:
        raise NotHealthy("no server answers. Nothing was restarted.")
    problem = _problem_of_any(rows)
    if problem:
        raise NotHealthy(f"{problem}. Nothing was restarted.")
    leaders = {row["id"] for row in rows if row["role"] == "leader"}
    hosts = {row["id"] for row in rows if row["role"] in MEMBERS}
    if server_id is not None and server_id not in hosts:
        raise NotHealthy(f"server {server_id} is not a member. Nothing was restarted.")
    for warning in _slow_servers(rows):
        say(f"{warning}. Writes may be slow while another server restarts.")
    done: list[int] = []

    def wait_until(
        find_problem: Callable[[Sequence[Row]], str], limit: float, failure: str
    ) -> Sequence[Row]:
        """Poll until ``find_problem`` finds none. ``failure`` follows it in the error."""
        deadline = clock() + limit
        problem = "the cluster does not answer"
        while True:
            if (found := cluster.rows()) is not None and not (problem := find_problem(found)):
                return found
            if clock() > deadline:
                raise NotHealthy(f"{problem.rstrip('.')}{failure}")
            pause(POLL_SECONDS)

    unfit = partial(_start_problem, {server_id} if server_id else hosts)
    if unfit(rows):
        rows = wait_until(unfit, NOTICE_SECONDS_MAX, ". Nothing was restarted.")
    for host in [server_id] if server_id else _restart_order(cluster, hosts, leaders):
        if obstacle := _obstacle(host, rows):
            say(f"waiting: {obstacle}")
            failure = f", so server {host} was not restarted. {_done_text(done)}"
            rows = wait_until(partial(_obstacle, host), seconds, failure)
        before = [row for row in rows if row["id"] == host and row["role"] in MEMBERS]
        leads = any(row["role"] == "leader" for row in before)
        say(f"server {host}: restarting" + (_HANDING_OVER if leads else ""))
        cluster.restart(host)
        failure = (
            f", {seconds:g} s after server {host} was asked to restart. The servers after it were "
            f"not restarted. {_done_text(done)} Check that server's log. rayft servers shows the "
            "state of the others."
        )
        rows = wait_until(partial(_host_not_back, before, {}, done), seconds, failure)
        done.append(host)
        found = next((new["version"] for new in rows if new["id"] == host and new["version"]), "")
        say(f"server {host}: back and caught up" + (f", version {found}" if found else ""))
    leader = next(row for row in rows if row["role"] == "leader")
    leading = "Each group has a leader." if "group" in leader else f"Server {leader['id']} leads."
    say(f"{_done_text(done)} {leading}")


def _restart_order(cluster: ClusterPort, hosts: set[int], leaders: set[int]) -> Iterator[int]:
    """Yield the hosts in the order in which they restart. A host may come twice."""
    if hosts_apart(cluster.hosts()):
        yield from sorted(hosts)
        return
    order = sorted(hosts, key=lambda host: (host in leaders, host))
    yield from order
    if order != sorted(hosts):
        # Only the ids count here, since a host may not have noticed yet that its head is back.
        rays = {host: report.get("ray_cluster") for host, report in cluster.hosts().items()}
        if common := rays.get(min(hosts)):
            yield from (host for host in sorted(hosts) if rays.get(host) not in (None, common))


def _by_group(rows: Sequence[Row]) -> dict[str, list[Row]]:
    """Split the rows by Raft group. The key is a message prefix: "group 2: ", or ""."""
    groups: dict[str, list[Row]] = {}
    for row in rows:
        groups.setdefault(f"group {row['group']}: " if "group" in row else "", []).append(row)
    return groups


def _slow_servers(rows: Sequence[Row]) -> list[str]:
    return [
        f"{group}server {row['id']}: {note.text}"
        for group, own in _by_group(rows).items()
        for row in own
        for note in notes_of_row(row)
        if note.kind == NoteKind.SLOW
    ]


def _problem_of_any(rows: Sequence[Row]) -> str:
    problems = ((group, _problem(own)) for group, own in _by_group(rows).items())
    return next((group + problem for group, problem in problems if problem), "")


def _item(row: Row, name: str) -> Any:
    return row.get("items", {}).get(name)


def _start_problem(hosts: set[int], rows: Sequence[Row]) -> str:
    """Return why one of these hosts would not come back from a restart, or ""."""
    unfit = (row for row in rows if row["id"] in hosts and _item(row, START_PROBLEM))
    return next((f"server {row['id']}: {_item(row, START_PROBLEM)}" for row in unfit), "")


def _obstacle(host: int, rows: Sequence[Row]) -> str:
    """Return why a host must not stop yet, or "".

    Besides an unhealthy cluster, the reason may be an index that another host is still building.
    """
    for group, own in _by_group(rows).items():
        building = {row["id"]: text for row in own if (text := _item(row, BUILDING_INDEX))}
        if building and host not in building and any(row["id"] == host for row in own):
            return f"{group}server {min(building)} {building[min(building)]}"
    return _problem_of_any(rows)


def _host_not_back(
    before: Sequence[Row], targets: dict[str, int], done: Sequence[int], rows: Sequence[Row]
) -> str:
    """Return why a host has not caught up yet, or "". ``targets`` caches the target indexes.

    Raises ``NotHealthy`` if the host has declined the restart.
    """
    groups = _by_group(rows)
    for group, (row,) in _by_group(before).items():
        own = groups.get(group, [])
        for now in (one for one in own if one["id"] == row["id"]):
            if _item(now, DECLINED_RESTARTS) not in (None, _item(row, DECLINED_RESTARTS)):
                reason = _item(now, START_PROBLEM) or "the trial start on its host has failed"
                raise NotHealthy(
                    f"server {row['id']} keeps running, because {reason.rstrip('.')}. "
                    f"{_done_text(done)}"
                )
        targets[group] = targets.get(group) or _leaders_index(own, row)
        if problem := _not_back(own, row, targets[group]):
            return group + problem
    return _problem_of_any(rows)


def _done_text(done: Sequence[int]) -> str:
    if not done:
        return "No server was restarted."
    return "Restarted: " + ", ".join(map(str, done)) + "."


def _problem(rows: Sequence[Row]) -> str:
    """Return why no server may be stopped now, or "" if the group is healthy."""
    if not any(row["role"] == "leader" for row in rows):
        return "no server leads"
    for row in rows:
        server = f"server {row['id']}"
        if row["role"] in ("removed", "waiting"):
            continue
        if row["health"] not in ANSWERING:
            return f"{server} is {row['health']}: bring it back first, or remove it"
        if row["role"] == "joining":
            return f"{server} is joining: wait until it votes"
        if troubles := obstacles(row):
            return f"{server}: {joined(troubles)}"
    return ""


def _leaders_index(rows: Sequence[Row], before: Row) -> int:
    """Return the log index that a restarted server must reach; 0 while it is not back."""
    if not any(r["id"] == before["id"] and _is_new_incarnation(r, before) for r in rows):
        return 0
    return max((row["match_index"] or 0 for row in rows if row["role"] == "leader"), default=0)


def _is_new_incarnation(row: Row, before: Row) -> bool:
    return bool((row["incarnation"] or 0) > (before["incarnation"] or 0))


def _not_back(rows: Sequence[Row], before: Row, target: int) -> str:
    """Return why a restarted server is not ready yet, or "" once it has caught up."""
    server = f"server {before['id']}"
    row = next((row for row in rows if row["id"] == before["id"]), None)
    if row is None:
        return f"{server} is not a member any more"
    if not _is_new_incarnation(row, before):
        return f"{server} has not come back"
    applied = _item(row, APPLIED_INDEX)
    if (row["match_index"] or 0) < target or (applied is not None and applied < target):
        return f"{server} is back, but has not caught up"
    if not row["bolt_address"] or row.get("items") == {}:
        return f"{server} is back, but does not accept clients yet"
    if building := _item(row, BUILDING_INDEX):
        return f"{server} is back, but {building}"
    return ""
