"""Restarting servers of a running cluster, one at a time, without anybody waiting for them.

A server is asked to restart over Bolt (``RESTART SERVER 2``); the command that runs it hands a
leadership over, lets clients finish, ends the server and its gateway, and starts them again. A
command of ``--server_id`` starts itself anew for that, so what is installed by then is what runs:
that is how a cluster is upgraded.

Here is the order: nothing is begun unless all is well; the leader comes last; and the next server
has its turn when the one before is back with a new ``incarnation`` and has all that the leader had
then. Whatever takes too long ends the whole with a message; the others go on serving.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Protocol

from rayft.actors.base.server_notes import joined, obstacles

__all__ = ["ClusterPort", "NotHealthy", "restart_servers"]

POLL_SECONDS = 0.5

Row = Mapping[str, Any]


class NotHealthy(Exception):
    """A rolling restart stops because the cluster is unwell. The text says how far it got."""


class ClusterPort(Protocol):
    """The cluster as an operator reaches it."""

    def rows(self) -> Sequence[Row] | None:
        """The rows of SHOW SERVERS; None if nobody answers at the moment."""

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
    problem = _problem(rows)
    if problem:
        raise NotHealthy(f"{problem}. Nothing was restarted.")
    members = [row for row in rows if row["role"] in ("leader", "follower", "learner", "witness")]
    order = sorted(members, key=lambda row: (row["role"] == "leader", row["id"]))
    if server_id is not None:
        order = [row for row in order if row["id"] == server_id]
        if not order:
            raise NotHealthy(f"server {server_id} is no member. Nothing was restarted.")
    done: list[int] = []
    for row in order:
        say(f"server {row['id']}: restarting" + _handing_over(row))
        cluster.restart(row["id"])
        deadline = clock() + seconds
        problem = f"server {row['id']} has not come back"
        target = 0
        while True:
            rows = cluster.rows()
            if rows is not None:
                target = target or _leaders_index(rows, row)
                problem = _not_back(rows, row, target)
                if not problem:
                    break
            if clock() > deadline:
                raise NotHealthy(
                    f"{problem}, {seconds:g} s after it was asked to restart. The servers after "
                    f"it were not restarted. {_done_text(done)} Look at its log. rayft "
                    "servers shows the state of the others."
                )
            pause(POLL_SECONDS)
        done.append(row["id"])
        back = next(new for new in rows if new["id"] == row["id"])
        version = f", version {back['version']}" if back["version"] else ""
        say(f"server {row['id']}: back and caught up{version}")
    leader = next(row["id"] for row in rows if row["role"] == "leader")
    say(f"{_done_text(done)} Server {leader} leads.")


def _handing_over(row: Row) -> str:
    return "; it leads, and transfers the leadership first" if row["role"] == "leader" else ""


def _done_text(done: Sequence[int]) -> str:
    if not done:
        return "No server was restarted."
    return "Restarted: " + ", ".join(map(str, done)) + "."


def _problem(rows: Sequence[Row]) -> str:
    """Why no server should be taken away now; "" if nothing is the matter."""
    if not any(row["role"] == "leader" for row in rows):
        return "no server leads"
    for row in rows:
        server = f"server {row['id']}"
        if row["role"] in ("removed", "waiting"):
            continue
        if row["health"] != "up":
            return f"{server} is {row['health']}: bring it back first, or remove it"
        if row["role"] == "joining":
            return f"{server} is joining: wait until it votes"
        if troubles := obstacles(row):
            return f"{server}: {joined(troubles)}"
    return ""


def _leaders_index(rows: Sequence[Row], before: Row) -> int:
    """The log index that a restarted server must reach; 0 while it is not back."""
    if not any(r["id"] == before["id"] and _is_new_incarnation(r, before) for r in rows):
        return 0
    return max((row["match_index"] or 0 for row in rows if row["role"] == "leader"), default=0)


def _is_new_incarnation(row: Row, before: Row) -> bool:
    return bool((row["incarnation"] or 0) > (before["incarnation"] or 0))


def _not_back(rows: Sequence[Row], before: Row, target: int) -> str:
    """What a restarted server still lacks, in words; empty once it has caught up."""
    server = f"server {before['id']}"
    row = next((row for row in rows if row["id"] == before["id"]), None)
    if row is None:
        return f"{server} is no member any more"
    if not _is_new_incarnation(row, before):
        return f"{server} has not come back"
    if (row["match_index"] or 0) < target:
        return f"{server} is back, but has not caught up"
    if not row["bolt_address"]:
        return f"{server} is back, but does not accept clients yet"
    return _problem(rows)
