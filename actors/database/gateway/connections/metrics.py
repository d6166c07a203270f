"""A gateway's metrics for Prometheus: its clients, their latencies, and its server's state.

Requests are counted as they are answered. A server's metrics are fetched on each scrape. A server
that does not answer within a second is reported as down, without other metrics. The clients and
requests of a gateway's other processes are included in the totals.

A cluster may have many thousand databases, so only the largest have series of their own. Their
names are shown only to a client that may use them.

``base/metrics.py`` declares the metrics, and ``scrape.py`` computes their series.
"""

import asyncio
import time
from collections.abc import Iterable, Mapping
from itertools import accumulate, repeat
from operator import add
from typing import Any

from prometheus_client import CollectorRegistry, generate_latest
from prometheus_client.core import HistogramMetricFamily
from prometheus_client.registry import Collector

from rayft.actors.base import metrics
from rayft.actors.base.errors import RayftError
from rayft.actors.base.limits import INFORMATION_SECONDS_MAX
from rayft.actors.database.auth.roles import BUILT_IN
from rayft.actors.database.databases.directory import DEFAULT_DATABASE, SYSTEM_DATABASE
from rayft.actors.database.gateway.cluster.caller import Caller
from rayft.actors.database.gateway.cluster.client import Client, Login
from rayft.actors.database.gateway.cluster.router import Router
from rayft.actors.database.gateway.cluster.steps import ServerLost
from rayft.actors.database.gateway.commands.clients import call_actor
from rayft.actors.database.gateway.commands.servers import administer
from rayft.actors.database.gateway.connections.request_times import SECONDS, RequestTimes
from rayft.actors.database.gateway.connections.scrape import Scrape, ServerReport
from rayft.actors.database.rpc import requests
from rayft.graph.cypher.syntax.commands import ShowServers
from rayft.graph.errors import GraphError

_DEFAULT_SIZES = (metrics.NODES.item, metrics.RELATIONSHIPS.item)


class _RequestHistogram(Collector):
    """Presents ``RequestTimes`` to Prometheus."""

    def __init__(self, times: RequestTimes) -> None:
        self._times = times
        # The histograms of the gateway's other processes, by process key.
        self.of_others: dict[int, dict[tuple[str, str], list[float]]] = {}

    def collect(self) -> Iterable[HistogramMetricFamily]:
        metric = metrics.BOLT_REQUEST_SECONDS
        family = HistogramMetricFamily(metric.name, metric.description, labels=metric.labels)
        bounds = [*map(str, SECONDS), "+Inf"]
        # Add up the processes. Each list has the count of each bucket, and then the total time.
        summed: dict[tuple[str, str], list[float]] = {}
        for kinds in (self._times.kinds.copy(), *self.of_others.values()):
            for kind, numbers in kinds.items():
                summed[kind] = list(map(add, summed.get(kind, repeat(0)), numbers))
        for kind, (*counts, seconds) in summed.items():
            family.add_metric(kind, list(zip(bounds, accumulate(counts), strict=True)), seconds)
            labels = dict(zip(metric.labels, kind, strict=True))
            created = self._times.created.setdefault(kind, time.time())
            family.add_sample(f"{metric.name}_created", labels, created)
        return [family]


class Metrics:
    """The Prometheus metrics of one gateway. It belongs to the gateway's event loop."""

    def __init__(self, router: Router, times: RequestTimes | None = None) -> None:
        self._router = router
        self.requests = times or RequestTimes()
        self._histogram = _RequestHistogram(self.requests)

    async def text(self, login: Login | None = None) -> str:
        """Collect all metrics, and return them in Prometheus' text format.

        ``login`` identifies the scraping client. Without it, per-database series are omitted.
        """
        locator = self._router.locator
        groups = locator.groups_of_host()
        asked = asyncio.gather(*(self._report(self._router.in_group(g), login) for g in groups))
        reports, sibling_clients = await asyncio.gather(asked, self._ask_siblings())
        scrape = Scrape()
        scrape.set(metrics.BOLT_CLIENTS, len(self._router.clients) + sibling_clients)
        for group, report in zip(groups, reports, strict=True):
            scrape.add_server(self._router.view.home, report, group if locator.has_groups else None)
        if locator.catalog.additional_groups and locator.has_groups:
            for group in (one.number for one in locator.catalog.groups):
                is_serving = self._router.in_group(group).view.is_serving
                scrape.set(metrics.GROUP_HAS_LEADER, is_serving, group=group)
        registry = CollectorRegistry()
        registry.register(self._histogram)
        registry.register(scrape)
        return generate_latest(registry).decode()

    async def _report(self, router: Router, login: Login | None) -> ServerReport:
        """Gather what the host's server in one group reports, as far as ``login`` may see it."""
        items, raft, members = await self._ask(Caller(router))
        largest: list[Any] = []
        if raft is not None and login:
            largest = await self._largest_databases(router, login)
            may_see_default = any(name == DEFAULT_DATABASE for name, *_ in largest)
            # A tenant sees the size of the default database only with the right to count it.
            if not (router.group or may_see_default or await self._has_built_in_roles_only(login)):
                items = _without_default_sizes(items)
        jobs = () if raft is None else await _ask_for_jobs(router)
        # ``raft[0]``: it leads.
        replicas = await _ask_for_replicas(router) if raft and raft[0] else ()
        problems = router.view.health.problems
        return ServerReport(items, raft, members, largest, problems, jobs, replicas)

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
        except GraphError, RayftError, ServerLost, TimeoutError:
            return []
        return list(_items(rows).get(metrics.DATABASE_NODES.item, ()))

    async def _has_built_in_roles_only(self, login: Login) -> bool:
        """Whether a user has only built-in roles, and so is not a tenant.

        This includes a user without roles, such as one that only collects metrics.
        """
        caller = Caller(self._router, Client(login=login), SYSTEM_DATABASE)
        request = requests.ShowMyself(read_only=True, staleness_ms_max=requests.ANY_STALENESS)
        try:
            users = await caller.ask(self._router.view.home, request)
        except GraphError, RayftError, ServerLost, TimeoutError:
            return False
        return all(role in BUILT_IN for user in users for role in user["roles"])

    async def _ask(self, caller: Caller) -> tuple[dict[str, Any], Any, Iterable[dict[str, Any]]]:
        """Fetch the home server's storage info, its Raft role and, if it leads, the members."""
        items: dict[str, Any] = {}
        raft = None
        home = self._router.view.home
        try:
            async with asyncio.timeout(INFORMATION_SECONDS_MAX):
                system_rows = await caller.ask(home, requests.StorageInfo(database=SYSTEM_DATABASE))
                items = _without_default_sizes(_items(system_rows))
                if not caller.group:  # only the first group holds the default database
                    items |= _items(await caller.ask(home, requests.StorageInfo()))
                raft = await caller.ask(home, requests.RaftInfo())
                if raft[0]:
                    columns, rows = await administer(caller, ShowServers())
                    return items, raft, [dict(zip(columns, row, strict=True)) for row in rows]
        except GraphError, RayftError, ServerLost, TimeoutError:
            pass
        return items, raft, ()


async def _ask_for_jobs(router: Router) -> Iterable[Mapping[str, Any]]:
    """Fetch the jobs that the gateway's own server knows.

    Without a leader there are none: a server that is cut off would report all jobs as dead.
    """
    if not router.view.serving_leader:
        return ()
    try:
        jobs: list[Any] = await Caller(router).ask(router.view.home, requests.ShowJobs())
    except GraphError, RayftError, ServerLost, TimeoutError:
        return ()
    return jobs


async def _ask_for_replicas(router: Router) -> Iterable[Mapping[str, Any]]:
    """Fetch the embedded replicas that follow the gateway's own server."""
    try:
        replicas: list[Any] = await Caller(router).ask(router.view.home, requests.ShowReplicas())
    except GraphError, RayftError, ServerLost, TimeoutError:
        return ()
    return replicas


def _items(rows: Iterable[Any]) -> dict[str, Any]:
    """The value of each item in one server's rows of SHOW STORAGE INFO."""
    return {item: value for _, item, value in rows}


def _without_default_sizes(items: Mapping[str, Any]) -> dict[str, Any]:
    return {item: value for item, value in items.items() if item not in _DEFAULT_SIZES}
