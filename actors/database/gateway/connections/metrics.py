"""A gateway's metrics for Prometheus: its clients, their latencies, and its server's state.

Requests are counted as they are answered. A server's metrics are fetched on each scrape. A server
that does not answer within a second is reported as down, without other metrics. The clients and
requests of a gateway's other processes are included in the totals.

A cluster may have many thousand databases, so only the largest have series of their own. Their
names are shown only to a client that may use them.

If there are several groups, each server of the host has its own series, with the labels ``group``
and ``rayft_group``. Alerts use ``rayft_group``, because a target label of Prometheus that is called
``group`` displaces our ``group``.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterable, Mapping
from itertools import accumulate, repeat
from operator import add
from typing import Any, NamedTuple

from prometheus_client import CollectorRegistry, Gauge, generate_latest
from prometheus_client.core import HistogramMetricFamily
from prometheus_client.registry import Collector

from rayft.actors.base.errors import RayftError
from rayft.actors.base.limits import INFORMATION_SECONDS_MAX
from rayft.actors.base.server_notes import ANSWERING
from rayft.actors.database.auth.roles import BUILT_IN
from rayft.actors.database.databases.directory import DEFAULT_DATABASE, SYSTEM_DATABASE
from rayft.actors.database.gateway.cluster.caller import Caller
from rayft.actors.database.gateway.cluster.client import Client, Login
from rayft.actors.database.gateway.cluster.router import Router
from rayft.actors.database.gateway.cluster.steps import ServerLost
from rayft.actors.database.gateway.commands.clients import call_actor
from rayft.actors.database.gateway.commands.servers import administer
from rayft.actors.database.gateway.connections.job_metrics import JobGauges, ask_for_jobs
from rayft.actors.database.gateway.connections.request_times import SECONDS, RequestTimes
from rayft.actors.database.health.verdict import Ailment, Cause
from rayft.actors.database.rpc import requests
from rayft.graph.cypher.syntax.commands import ShowServers
from rayft.graph.errors import GraphError

__all__ = ["Metrics"]

_VOTERS = ("leader", "follower", "witness")  # roles in SHOW SERVERS

_GROUP_LABELS = ["group", "rayft_group"]
_DEFAULT_SIZES = ("vertex_count", "edge_count")

# The metric's name and description for each item of SHOW STORAGE INFO.
_STORAGE = {
    "vertex_count": ("rayft_nodes", "Nodes in the database neo4j"),
    "edge_count": ("rayft_relationships", "Relationships in the database neo4j"),
    "database_count": ("rayft_databases", "Databases of the cluster"),
    "stopped_database_count": ("rayft_databases_stopped", "Databases that are stopped"),
    "memory_usage": ("rayft_memory_bytes", "Resident memory of the server"),
    "disk_usage": ("rayft_disk_bytes", "Size of the server's data directory"),
    "memory_limit": ("rayft_memory_limit_bytes", "The limit on the server's resident memory"),
    "data_memory": ("rayft_data_memory_bytes", "Memory that stays when no query runs"),
    "query_memory": ("rayft_query_memory_bytes", "Memory that queries and open results hold"),
    "transactions_stopped_for_memory": (
        "rayft_transactions_stopped_for_memory",
        "Transactions stopped for lack of memory since the server started",
    ),
    "long_queries": ("rayft_long_queries", "Long queries that share the processor"),
    "waiting_queries": ("rayft_waiting_queries", "Queries that wait for their turn"),
    "waiting_writes": ("rayft_waiting_writes", "Writes that wait to be executed"),
    "overloaded_seconds": (
        "rayft_overloaded_seconds",
        "For how long the server has been overloaded; 0 if it is not",
    ),
    "trigger_backlog": ("rayft_trigger_backlog", "Runs of triggers that wait after their commits"),
    "trigger_failures": (
        "rayft_trigger_failures",
        "Runs of triggers that have failed on this server since it started",
    ),
    "stuck": ("rayft_stuck", "Triggers and schedules of time to live whose work does not continue"),
    "sync_seconds": ("rayft_sync_seconds", "The usual time to append to the log and sync it"),
    "sync_wait_seconds": ("rayft_sync_wait_seconds", "The age of the write or sync under way"),
    "loop_delay_seconds": ("rayft_loop_delay_seconds", "The mean delay of the server's threads"),
    "majority_round_trip_seconds": (
        "rayft_majority_round_trip_seconds",
        "The round trip in which the server reaches a majority",
    ),
    "replication_wait_seconds": (
        "rayft_replication_wait_seconds",
        "On the leader, the longest time for which a member that is behind has stored nothing",
    ),
    "readers": ("rayft_readers", "Reader processes that take reads"),
    "reader_memory": ("rayft_reader_memory_bytes", "Memory of the server's readers"),
    "reader_queries": ("rayft_reader_queries", "Queries that run in readers"),
    "queries_run_by_readers": (
        "rayft_queries_run_by_readers",
        "Queries that readers have run since the server started",
    ),
    "standby_healthy": ("rayft_standby_healthy", "Whether a standby follows all databases in time"),
    "standby_databases_behind": (
        "rayft_standby_databases_behind",
        "Databases that a standby does not follow, or that are more than a minute behind",
    ),
    "standby_lag_seconds": ("rayft_standby_lag_seconds", "The greatest lag of a followed database"),
    "ttl_nodes_deleted": ("rayft_ttl_nodes_deleted", "Expired nodes that the server has deleted"),
    "ttl_relationships_deleted": (
        "rayft_ttl_relationships_deleted",
        "Relationships that the server has deleted because they or their nodes had expired",
    ),
    "ttl_failures": ("rayft_ttl_failures", "Failed attempts to delete expired data"),
    "ttl_databases_expiring": (
        "rayft_ttl_databases_expiring",
        "Databases in which the server is deleting expired data, or is about to",
    ),
    "readers_lost": ("rayft_readers_lost", "Readers that have died since the server started"),
}
# The same for items that are lists, whose length is the metric.
_COUNTED = {
    "secret_problems": ("rayft_secret_problems", "Problems with the host's certificates or token"),
    "secret_transitions": ("rayft_secret_transitions", "Unfinished changes of the host's secrets"),
}
_CERTIFICATES = (
    ("rayft_certificate_expiry_timestamp_seconds", "When the certificate expires"),
    ("rayft_certificate_expiring", "Whether the certificate should have been renewed by now"),
)


class _RequestHistogram(Collector):
    """Presents ``RequestTimes`` to Prometheus."""

    def __init__(self, times: RequestTimes) -> None:
        self._times = times
        # The histograms of the gateway's other processes, by process key.
        self.of_others: dict[int, dict[tuple[str, str], list[float]]] = {}

    def collect(self) -> Iterable[HistogramMetricFamily]:
        name, labels = "rayft_bolt_request_seconds", ("request", "outcome")
        family = HistogramMetricFamily(name, "From a Bolt request to its answer", labels=labels)
        bounds = [*map(str, SECONDS), "+Inf"]
        summed: dict[tuple[str, str], list[float]] = {}
        for kinds in (self._times.kinds.copy(), *self.of_others.values()):
            for kind, numbers in kinds.items():
                summed[kind] = list(map(add, summed.get(kind, repeat(0)), numbers))
        for kind, (*counts, seconds) in summed.items():
            family.add_metric(kind, list(zip(bounds, accumulate(counts), strict=True)), seconds)
            named = dict(zip(labels, kind, strict=True))
            created = self._times.created.setdefault(kind, time.time())
            family.add_sample(f"{name}_created", named, created)
        return [family]


class _Facts(NamedTuple):
    """One server's reported values. ``raft`` is None if it has not answered."""

    storage: list[Any]
    raft: Any
    members: Iterable[dict[str, Any]]
    largest: list[Any]
    ailments: Mapping[int, Ailment]  # the leader's verdict
    jobs: Iterable[Mapping[str, Any]]


class _ServerGauges:
    """The gauges of a host's servers, for one scrape. ``labels`` tell those servers apart."""

    def __init__(self, home: int, labels: list[str]) -> None:
        self.registry = CollectorRegistry()
        self._home = home

        def gauge(name: str, text: str, *more: str) -> Gauge:
            return Gauge(name, text, ("server", *labels, *more), registry=self.registry)

        text, registry = "Whether the gateway reaches a leader of the group", self.registry
        self.led = Gauge(
            "rayft_group_has_leader", text, labels, registry=registry if labels else None
        )
        self._up = gauge("rayft_server_up", "Whether the server answers")
        self._ails = gauge("rayft_server_ailing", "Whether it has no good graph at present")
        self._leads = gauge("rayft_leader", "Whether the server leads")
        self._refuses = gauge("rayft_writes_refused", "Whether it refuses writes for lack of room")
        self._term = gauge("rayft_term", "The server's term")
        self._storage = {item: gauge(*names) for item, names in _STORAGE.items()}
        self._member_up = gauge("rayft_member_up", "Whether the leader hears the member")
        self._voter = gauge("rayft_member_voter", "Whether the member votes")
        self._lag = gauge("rayft_member_lag", "Log entries that the member lacks")
        self._hung = gauge("rayft_member_hung", "Whether it answers, but counts for no majority")
        self._unhealthy = gauge("rayft_member_unhealthy", "Whether it is hung or slow", "cause")
        self._sizes = [
            gauge(f"rayft_database_{what}", f"The {what} of a large database", "database")
            for what in ("nodes", "relationships")
        ]
        self._jobs = JobGauges(gauge)
        self._certificates = [gauge(*names, "certificate") for names in _CERTIFICATES]
        self._counted = {item: gauge(*names) for item, names in _COUNTED.items()}

    def add(self, facts: _Facts, labels: list[int]) -> None:
        (storage, raft, members, largest, ailments, jobs), home = facts, (self._home, *labels)
        self._jobs.add(jobs, home)
        self._up.labels(*home).set(raft is not None)
        if raft is not None:
            self._leads.labels(*home).set(raft[0])
            self._term.labels(*home).set(raft[1])
            self._ails.labels(*home).set(any(item == "health" for _, item, _ in storage))
            self._refuses.labels(*home).set(any(item == "refused_writes" for _, item, _ in storage))
            self._add_secrets({item: value for _, item, value in storage}, home)
        for _, item, value in storage:
            if item in self._storage:
                self._storage[item].labels(*home).set(value)
        for name, *counts in largest:
            for gauge, count in zip(self._sizes, counts, strict=True):
                gauge.labels(*home, name).set(count)
        for member in members:
            self._member_up.labels(member["id"], *labels).set(member["health"] in ANSWERING)
            found = ailments[member["id"]].cause if member["id"] in ailments else ""
            is_hung = member["health"] == "hung" or found == Cause.BLOCKED_LINK
            self._hung.labels(member["id"], *labels).set(is_hung)
            for cause in Cause:
                self._unhealthy.labels(member["id"], *labels, cause).set(cause == found)
            self._voter.labels(member["id"], *labels).set(member["role"] in _VOTERS)
            if member["lag"] is not None:
                self._lag.labels(member["id"], *labels).set(member["lag"])

    def _add_secrets(self, items: Mapping[str, Any], home: tuple[int, ...]) -> None:
        for item, gauge in self._counted.items():
            gauge.labels(*home).set(len(items.get(item, ())))
        for kind, *values in items.get("certificates", ()):
            for gauge, value in zip(self._certificates, values, strict=False):
                gauge.labels(*home, kind).set(value)


class Metrics:
    """The Prometheus metrics of one gateway. It belongs to the gateway's event loop."""

    def __init__(self, router: Router, times: RequestTimes | None = None) -> None:
        self._router = router
        self._registry = CollectorRegistry()
        self._clients = Gauge(
            "rayft_bolt_clients", "Bolt connections of this gateway", registry=self._registry
        )
        self.requests = times or RequestTimes()
        self._histogram = _RequestHistogram(self.requests)
        self._registry.register(self._histogram)

    async def text(self, login: Login | None = None) -> str:
        """Collect all metrics, and return them in Prometheus' text format.

        ``login`` identifies the scraping client. Without it, per-database series are omitted.
        """
        locator = self._router.locator
        groups = locator.groups_of_host()
        asked = asyncio.gather(*(self._facts(self._router.in_group(g), login) for g in groups))
        found, clients = await asyncio.gather(asked, self._ask_siblings())
        self._clients.set(len(self._router.clients) + clients)
        labels = _GROUP_LABELS if locator.has_groups else []
        gauges = _ServerGauges(self._router.view.home, labels)
        for group, facts in zip(groups, found, strict=True):
            gauges.add(facts, [group] * len(labels))
        if locator.catalog.further and locator.has_groups:
            for group in (one.number for one in locator.catalog.groups):
                gauges.led.labels(group, group).set(self._router.in_group(group).view.is_serving)
        return (generate_latest(self._registry) + generate_latest(gauges.registry)).decode()

    async def _facts(self, router: Router, login: Login | None) -> _Facts:
        storage, raft, members = await self._ask(Caller(router))
        largest: list[Any] = []
        if raft is not None and login:
            largest = await self._largest_databases(router, login)
            listed = any(name == DEFAULT_DATABASE for name, *_ in largest)
            if not (router.group or listed or await self._has_built_in_roles_only(login)):
                storage = [row for row in storage if row[1] not in _DEFAULT_SIZES]
        jobs = () if raft is None else await ask_for_jobs(router)
        return _Facts(storage, raft, members, largest, router.view.health.ailments, jobs)

    async def _ask_siblings(self) -> int:
        """Fetch the latencies of the gateway's other processes; return how many clients they have.

        If a process does not answer or has ended, its last values are kept, because counters must
        never decrease.
        """
        view, clients = self._router.view, 0
        processes = view.gateway_processes.values()
        siblings = [one for one in processes if one.server_id == view.home and one.key != view.key]
        answers = await asyncio.gather(*(call_actor(one, "request_times") for one in siblings))
        for sibling, answer in zip(siblings, answers, strict=True):
            if answer is not None:
                count, self._histogram.of_others[sibling.key] = answer
                clients += count
        return clients

    async def _largest_databases(self, router: Router, login: Login) -> list[Any]:
        """The name, node count and relationship count of each of the largest databases.

        Only databases whose counts the user may see are included.
        """
        caller = Caller(router, Client(login=login), SYSTEM_DATABASE)
        try:
            rows = await caller.ask(self._router.view.home, requests.StorageInfo())
        except (GraphError, RayftError, ServerLost, TimeoutError):
            return []
        return next((value for _, item, value in rows if item == "largest_databases"), [])

    async def _has_built_in_roles_only(self, login: Login) -> bool:
        """Whether a user has only built-in roles, and so is not a tenant.

        This includes a user without roles, such as one that only collects metrics.
        """
        caller = Caller(self._router, Client(login=login), SYSTEM_DATABASE)
        request = requests.ShowMyself(read_only=True, staleness_ms_max=requests.ANY_STALENESS)
        try:
            users = await caller.ask(self._router.view.home, request)
        except (GraphError, RayftError, ServerLost, TimeoutError):
            return False
        return all(role in BUILT_IN for user in users for role in user["roles"])

    async def _ask(self, caller: Caller) -> tuple[list[Any], Any, Iterable[dict[str, Any]]]:
        """Fetch the home server's storage info, its Raft role and, if it leads, the members."""
        storage: list[Any] = []
        raft, home = None, self._router.view.home
        try:
            async with asyncio.timeout(INFORMATION_SECONDS_MAX):
                of_all = await caller.ask(home, requests.StorageInfo(database=SYSTEM_DATABASE))
                if caller.group:  # this group does not hold the default database
                    storage = [row for row in of_all if row[1] not in _DEFAULT_SIZES]
                else:
                    storage = await caller.ask(home, requests.StorageInfo())
                    storage += [row for row in of_all if row[1].endswith("database_count")]
                raft = await caller.ask(home, requests.RaftInfo())
                if raft[0]:
                    columns, rows = await administer(caller, ShowServers())
                    return storage, raft, [dict(zip(columns, row, strict=True)) for row in rows]
        except (GraphError, RayftError, ServerLost, TimeoutError):
            pass
        return storage, raft, ()
