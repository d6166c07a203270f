"""Decides when a host restarts by itself, to get a new Ray node.

There are two reasons. *A repair:* a server or gateway has died, and this Ray cannot create its
replacement. *A certificate:* channels take a renewed one at once, but Ray's processes keep the one
that they read at their start. After its expiry, Ray can neither start an actor nor repair a broken
connection.

A restart stops all servers of the host. So it needs a successful rehearsal (``start_check.py``),
and each of the host's working servers must leave a majority behind. For a certificate, all other
members must be up to date. Hosts often have the same reason at once, so the lowest id goes first.
All that must hold for several polls in a row, in which such hosts see each other.
"""

import threading
import time
from collections.abc import Callable, Hashable, Mapping, Sequence
from concurrent.futures import wait
from contextlib import suppress
from typing import Any

from ray.exceptions import RayError

from rayft.actors.base.host_report import BUILDING_INDEX
from rayft.actors.database.rpc.bridge import RemoteActor
from rayft.actors.database.rpc.cluster_name import NO_NAME, ClusterName, is_foreign
from rayft.actors.database.rpc.host_secrets import ray_certificate, tls_lockout, token_lockout
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.server.secrets_watch import SecretsWatch
from rayft.actors.launch.start_check import StartCheck
from rayft.actors.raft.quorum import majority

POLL_SECONDS = 1.0
ANSWER_SECONDS_MAX = 2.0
CLEAR_POLLS = 3
# The most committed entries that a member may have left to apply.
LAG_MAX = 1_000
# After the expiry, the cluster may have no leader for that very reason. A host then waits this long
# for itself and for each member with a lower id, and goes.
EXPIRED_SECONDS = 20.0
_FOR_CERTIFICATE = "this host restarts, so that Ray reads the renewed certificate"

Status = Mapping[str, Any]
# The answers to ``ServerActor.status``, by group and server id.
Statuses = Mapping[tuple[int, int], Status]


class RenewalOrder:
    """Decides when this host may restart, so that every Raft group keeps its majority."""

    def __init__(self, server_id: int) -> None:
        self._server_id = server_id
        self._clear_polls = 0  # consecutive polls in which this host could be spared
        self._leaderless_since: float | None = None

    def is_due(
        self, statuses: Statuses, now: float, *, is_expired: bool, is_repair: bool = False
    ) -> bool:
        """Take one poll of the servers' statuses, and return whether to restart now.

        ``is_expired`` says that Ray's certificate has expired, and ``is_repair`` that the restart
        is needed to replace a dead server or gateway.
        """
        own_statuses = {
            group: one for (group, host), one in statuses.items() if host == self._server_id
        }
        working = [group for group, one in own_statuses.items() if one["leader"]]
        # The groups that must be able to spare this host. For a repair, only those with a leader.
        if is_repair and not any(map(_has_gateway, statuses.values())):
            groups = []  # no client reaches these servers
        else:
            groups = working if is_repair else list(own_statuses)
        is_clear = bool(own_statuses) and all(
            self._can_do_without_host(one, statuses, is_repair) for one in groups
        )
        self._clear_polls = self._clear_polls + 1 if is_clear else 0
        # If this host's servers are silent, the others tell whether the cluster works.
        has_leader = any(one["leader"] for one in (own_statuses or statuses).values())
        if has_leader or not is_expired:
            self._leaderless_since = None
        elif self._leaderless_since is None:
            self._leaderless_since = now
        # A member is (id, role, address). Hosts with lower ids go first after an expiry.
        members = {member[0] for one in own_statuses.values() for member in one["members"]}
        rank = sum(host < self._server_id for host in members)
        waited = 0.0 if self._leaderless_since is None else now - self._leaderless_since
        return self._clear_polls >= CLEAR_POLLS or waited > EXPIRED_SECONDS * (rank + 1)

    def _can_do_without_host(self, group: int, statuses: Statuses, is_repair: bool) -> bool:
        """Whether a group can do without this host now."""
        own_status = statuses[group, self._server_id]
        roles = {member[0]: member[1] for member in own_status["members"]}
        if self._server_id not in roles:
            return True
        others = {host: statuses.get((group, host)) for host in roles if host != self._server_id}
        answers = {host: status for host, status in others.items() if status is not None}
        # Wait for a host that is stopping, and for one with a lower id that must restart, too.
        for host, status in answers.items():
            if status.get("stopping") or (host < self._server_id and status.get("needs_restart")):
                return False
        up_to_date = {host: one for host, one in answers.items() if _is_current(one, own_status)}
        is_building = any(one.get(BUILDING_INDEX) for one in up_to_date.values())
        if not is_repair and (is_building or len(up_to_date) < len(others)):
            return False
        # The up-to-date voters that remain must be a majority, and one must have a graph.
        voters = [host for host, role in roles.items() if role == "VOTER"]
        remaining = [up_to_date[host] for host in voters if host in up_to_date]
        return len(remaining) >= majority(len(voters)) and not all(
            one.get("is_witness") for one in remaining
        )


def _is_current(status: Status, own: Status) -> bool:
    """Whether a server has a leader, and has applied nearly all that ``own`` has committed."""
    return bool(status["leader"] and own["commit_index"] - status["applied_index"] <= LAG_MAX)


def _has_gateway(status: Status) -> bool:
    return not status.get("host", {}).get("lacks_gateway")


class Renewals:
    """Collects the reasons for a restart of this host, and waits until one may happen.

    Args:
        actors: returns the running servers and gateways, of this host and of the others.
        has_peers: returns whether the cluster has other hosts.
        stopping: when set, ends the wait.
    """

    def __init__(
        self,
        server_id: int,
        secrets: SecretsWatch,
        check: StartCheck,
        actors: Callable[[], Sequence[Introduction]],
        has_peers: Callable[[], bool],
        stopping: threading.Event,
    ) -> None:
        self._server_id = server_id
        self._secrets = secrets
        self._check = check
        self._actors = actors
        self._has_peers = has_peers
        self._stopping = stopping
        self.repairs: dict[Hashable, str] = {}  # for each missing child, why Ray cannot create it
        self.is_wanted = False  # whether this host only waits for its turn

    def start_problem(self, *, is_repair: bool = False) -> str:
        """Why this host would not come back from a restart, as of the last rehearsal; or "".

        A repair keeps the running token (``ray_token.held_token``), so a changed one is harmless.
        """
        lockout = tls_lockout() or ("" if is_repair else token_lockout())
        if lockout and self._has_peers():
            return lockout
        return self._check.problem and f"it {self._check.problem}"

    def wait(self) -> str:
        """Wait until this host is to restart, and return the reason; "" once it stops anyway."""
        order = RenewalOrder(self._server_id)
        while not self._stopping.wait(POLL_SECONDS):
            repair = next(iter(self.repairs.copy().values()), "")
            reason = repair or (_FOR_CERTIFICATE if self._needs_certificate() else "")
            self.is_wanted = bool(reason) and not self.start_problem(is_repair=bool(repair))
            if not self.is_wanted:
                order = RenewalOrder(self._server_id)
            elif (
                self._is_due(order, is_repair=bool(repair))
                and not self._check.rehearse(is_planned_restart=not repair)
                and self._is_due(order, is_repair=bool(repair))  # the rehearsal has taken a while
                and (self.repairs or not repair)
            ):
                return reason
        return ""

    def _needs_certificate(self) -> bool:
        return ray_certificate() is not None and self._secrets.report(time.time()).needs_restart

    def _is_due(self, order: RenewalOrder, *, is_repair: bool) -> bool:
        servers = [actor for actor in self._actors() if actor.kind == "server"]
        if is_repair and not any(server.server_id == self._server_id for server in servers):
            return True
        of_ray = ray_certificate()
        is_expired = of_ray is not None and time.time() > of_ray.validity.expires
        statuses = _statuses(servers, self._server_id)
        return order.is_due(statuses, time.monotonic(), is_expired=is_expired, is_repair=is_repair)


def _statuses(servers: Sequence[Introduction], own_id: int) -> Statuses:
    """Ask the servers through Ray, and over the bridge, which has the renewed certificate.

    Answers of other clusters are left out.
    """
    calls = {}
    for server in servers:
        bridged = (RemoteActor(one) for one in server.endpoints if one.startswith("tcp:"))
        for handle in (server.handle, *bridged):
            with suppress(RayError):
                calls[handle.status.remote().future()] = server.group, server.server_id
    answered = (call for call in wait(calls, ANSWER_SECONDS_MAX).done if not call.exception())
    answers = ((calls[call], call.result()) for call in answered)
    statuses = [
        (key, status) for key, status in answers if status and status["server_id"] == key[1]
    ]
    own_clusters = {
        group: ClusterName(one["cluster_id"]) for (group, host), one in statuses if host == own_id
    }
    return {
        key: status
        for key, status in statuses
        if not is_foreign(own_clusters.get(key[0], NO_NAME), ClusterName(status["cluster_id"]))
    }
