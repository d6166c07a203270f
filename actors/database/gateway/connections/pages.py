"""Answers plain HTTP requests on the Bolt port.

GET /              for browsers, the web page (``web_files.py``); for other clients, the URLs of
                   Bolt and the Query API, in the format of Neo4j's discovery document
GET /health/...    whether to send clients here, for load balancers
GET /metrics       numbers for Prometheus: ``metrics.py``

A load balancer may ask whether to send clients here. The gateway answers::

    GET /health/alive     the gateway responds
    GET /health/ready     it takes queries: it is not stopping, and can reach a read server
    GET /health/writable  it takes writes as well: it reaches the leader, which can store them

A supervisor such as Kubernetes asks about the gateway's own server (``server_probe.py``)::

    GET /health/server     the server answers
    GET /health/caught-up  the server is a member, and has caught up with the leader's log
    GET /health/stoppable  the majority does not need the server

In a cluster of several groups, one failing group must not take all hosts out of a load balancer. So
a gateway is ready or writable if any group is. The other paths are about all groups of the host
and of its predecessor, except a group that fails as a whole. ``?group=N`` asks about one
group, which is ready only if it has a leader.
"""

import asyncio
import base64
import json
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cache
from urllib.parse import parse_qsl

from prometheus_client import CONTENT_TYPE_LATEST

from rayft.actors.base.errors import NotDone
from rayft.actors.database.databases.catalog import FIRST_GROUP
from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.actors.database.gateway.cluster import error_texts
from rayft.actors.database.gateway.cluster.router import Router
from rayft.actors.database.gateway.cluster.view import ClusterView
from rayft.actors.database.gateway.connections.metrics import Metrics
from rayft.actors.database.gateway.connections.server_probe import ServerProbe
from rayft.actors.database.gateway.connections.web_files import web_file
from rayft.actors.database.gateway.security.audit import AuditLog
from rayft.actors.database.gateway.security.authentication import Authenticator, LoginRefused
from rayft.actors.database.gateway.session.failures import RequestFailed
from rayft.actors.platform.peer_accounts import Account

_CAUGHT_UP = "/health/caught-up"
_STOPPABLE = "/health/stoppable"
_OF_SERVERS = {
    "/health/server": ServerProbe.why_not_answering,
    _CAUGHT_UP: ServerProbe.why_not_caught_up,
    _STOPPABLE: ServerProbe.why_not_stoppable,
}
# The time in which a host that has just started must have found the leaders of its groups.
_HOST_START_SECONDS = 30.0
_BLANK = "It has no databases: it is starting, or has lost its directories."
_HOST = re.compile(r"[A-Za-z0-9._-]+(:\d{1,5})?|\[[0-9A-Fa-f:.]+\](:\d{1,5})?")


@dataclass(frozen=True, slots=True)
class HttpPage:
    """The response to an HTTP GET. It is plain text unless ``headers`` override the defaults."""

    status: int
    text: str
    headers: Mapping[str, str] = field(default_factory=dict)


class Pages:
    """Answers HTTP GET requests at the Bolt port. It belongs to a gateway's event loop.

    With ``open_metrics``, /metrics needs no login even when authentication is on.
    """

    def __init__(
        self,
        router: Router,
        authenticator: Authenticator,
        metrics: Metrics,
        *,
        open_metrics: bool = False,
    ) -> None:
        self._router = router
        self._authenticator = authenticator
        self._metrics = metrics
        self._open_metrics = open_metrics
        self._probe = cache(lambda group: ServerProbe(router.in_group(group)))
        self._was_ready = False  # whether this host has ever caught up in all its groups
        self.audit: AuditLog | None = None  # records failed logins

    async def answer(
        self,
        target: str,
        headers: Mapping[str, str],
        client: str,
        encrypted: bool,
        account: Account = Account.OWNER,
    ) -> HttpPage:
        """Answer a GET from the address ``client``. The names of ``headers`` are in lower case."""
        path, _, query = target.partition("?")
        if path.startswith("/health"):
            return await self._health_page(path, dict(parse_qsl(query)).get("group"))
        if path == "/metrics":
            return await self._metrics_page(headers.get("authorization", ""), client, account)
        if text_and_headers := web_file(path, headers.get("accept", "")):
            return HttpPage(200, *text_and_headers)
        return _discovery(headers.get("host", ""), encrypted, self._router.delivery.queries)

    async def _health_page(self, path: str, named: str | None) -> HttpPage:
        locator = self._router.locator
        if not locator.has_groups or self._router.view.leaving:
            page = HttpPage(*await self._health_of(FIRST_GROUP, path))
            self._was_ready |= path == _CAUGHT_UP and page.status == OK
            return page
        groups = [one.group for one in locator.by_health() if named in (None, str(one.group))]
        if named is None and path in _OF_SERVERS:
            return await self._host_page(path)
        # Any group that passes will do. If none does, the first failure is shown.
        pages = []
        for group in groups:
            pages.append(await self._group_page(group, path, needs_leader=named is not None))
            if pages[-1].status == OK:
                return pages[-1]
        return pages[0] if pages else HttpPage(NOT_FOUND, "There is no such group.\n")

    async def _host_page(self, path: str) -> HttpPage:
        """Check all servers of this host.

        The check fails if all of them fail, or if one fails while its group as a whole works.
        """
        groups = self._router.locator.groups_of_host()
        pages = await asyncio.gather(*(self._group_page(group, path) for group in groups))
        # A host that replaces another has not caught up until it has joined that one's groups.
        if path == _CAUGHT_UP:
            for group in self._inherited_groups():
                if group not in groups:
                    groups.append(group)
                    pages.append(await self._group_page(group, path))
        for group, page in zip(groups, pages, strict=True):
            if page.status != OK and not self._fails_as_a_whole(group, path):
                return page
        best = min(pages, key=lambda page: page.status)
        self._was_ready |= path == _CAUGHT_UP and best.status == OK
        return best

    def _inherited_groups(self) -> list[int]:
        """The groups that list a server at this host's address, which may be its predecessor."""
        catalog = self._router.locator.catalog
        if not (own_address := self._probe(FIRST_GROUP).address):
            return []
        servers_here = {
            server for server, address in catalog.addresses.items() if address == own_address
        }
        return [
            group.number
            for group in catalog.additional_groups
            if servers_here.intersection(group.servers)
        ]

    def _fails_as_a_whole(self, group: int, path: str) -> bool:
        """Whether a check that has just failed is likely to fail on all hosts of the group."""
        view = self._router.in_group(group).view
        probe = self._probe(group)
        is_starting = not self._was_ready and view.clock() - view.created_at < _HOST_START_SECONDS
        if is_starting and not view.term:
            return False
        if path == "/health/server":  # restarting the host only helps if its server is frozen
            return view.home not in view.servers and not view.is_serving
        is_leader_stuck = path == _CAUGHT_UP and probe.has_passed and not probe.leader_is_well
        return not view.is_serving or is_leader_stuck

    async def _group_page(self, group: int, path: str, *, needs_leader: bool = False) -> HttpPage:
        status, text = await self._health_of(group, path)
        view = self._router.in_group(group).view
        if status == OK and path not in ("/health/alive", "/health/server", _STOPPABLE):
            if needs_leader and not view.serving_leader:
                status, text = _health_response(path, error_texts.NO_LEADER)
            elif view.is_blank:
                status, text = _health_response(path, _BLANK)
        return HttpPage(
            status, error_texts.in_group(group, text) if status == UNAVAILABLE else text
        )

    async def _health_of(self, group: int, path: str) -> tuple[int, str]:
        if path in _OF_SERVERS:
            return _health_response(path, await _OF_SERVERS[path](self._probe(group)))
        status, text = health(path, self._router.in_group(group).view)
        if status == OK and path == "/health/writable":
            return _health_response(path, await self._probe(group).why_writes_are_refused())
        return status, text

    async def _metrics_page(self, authorization: str, client: str, account: Account) -> HttpPage:
        """Answer /metrics, after checking the login unless the metrics are open."""
        login = None
        try:
            if not self._open_metrics:
                login = await self._authenticator.log_on(_token(authorization), client, account)
        except RequestFailed as refusal:
            if self.audit is not None:
                user = refusal.user if isinstance(refusal, LoginRefused) else ""
                self.audit.logged_on(client, user, refusal.code)
            return HttpPage(
                401, f"{refusal.message}\n", {"WWW-Authenticate": 'Basic realm="rayft"'}
            )
        except NotDone as error:
            return HttpPage(503, f"{error}\n")
        return HttpPage(200, await self._metrics.text(login), {"Content-Type": CONTENT_TYPE_LATEST})


def _token(authorization: str) -> dict[str, str]:
    """Convert basic or bearer authentication to a Bolt token, anonymous if malformed."""
    scheme, _, encoded = authorization.partition(" ")
    if scheme.lower() == "bearer":
        return {"scheme": "bearer", "credentials": encoded.strip()}
    try:
        name, colon, password = base64.b64decode(encoded).decode().partition(":")
    except ValueError:
        colon = ""
    if scheme.lower() != "basic" or not colon:
        return {"scheme": "none"}
    return {"scheme": "basic", "principal": name, "credentials": password}


def _discovery(host: str, encrypted: bool, queries: QuerySettings) -> HttpPage:
    if not _HOST.fullmatch(host):
        return HttpPage(400, "The Host header is missing or invalid.\n")
    secure = "+s" if encrypted else ""
    document = {
        "query": f"http{'s' if encrypted else ''}://{host}/db/{{databaseName}}/query/v2",
        "bolt_routing": f"neo4j{secure}://{host}",
        "bolt_direct": f"bolt{secure}://{host}",
        "neo4j_version": queries.neo4j_version,
        "neo4j_edition": queries.edition,
    }
    headers = {
        "Content-Type": "application/json",
        "Access-Control-Allow-Origin": "*",  # Neo4j Browser is served from another origin
    }
    return HttpPage(200, json.dumps(document) + "\n", headers)


# Health checks for load balancers.

OK = 200
NOT_FOUND = 404
UNAVAILABLE = 503


def health(path: str, view: ClusterView) -> tuple[int, str]:
    """The HTTP status and the explanation for a path below /health/."""
    question = path.removeprefix("/health/")
    if question not in ("alive", "ready", "writable"):
        return NOT_FOUND, (
            "The endpoints under /health/ are alive, ready, writable, server, caught-up and "
            "stoppable.\n"
        )
    why = "" if question == "alive" else _why_not(view, writes=question == "writable")
    return _health_response(path, why)


def _health_response(path: str, why_not: str) -> tuple[int, str]:
    if why_not:
        return UNAVAILABLE, f"{why_not}\n"
    return OK, path.removeprefix("/health/") + "\n"


def _why_not(view: ClusterView, *, writes: bool) -> str:
    """Why this gateway cannot accept queries, or writes if ``writes`` is set; "" if it can."""
    if view.leaving:
        return error_texts.LEAVING
    if writes and not view.serving_leader:
        return error_texts.NO_LEADER
    if not view.has_members:
        return error_texts.NO_READ_SERVER
    if writes and (view.health.is_blocked or view.leader in view.health.hung):
        hung = view.health.hung.items()
        reasons = " ".join(f"Server {server}: {problem.text}." for server, problem in hung)
        return f"Nothing can be written. {reasons}"
    return ""
