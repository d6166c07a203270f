"""Checks that servers are still near before a routing table lists them as near.

The leader announces the round trips between servers, but those figures are some seconds old, and a
driver keeps its routing table for minutes. So the gateway pings each server that is said to be
near. A busy server may answer late, too. A table that leaves out a late server therefore has a
short lifetime.
"""

from collections.abc import Callable
from contextlib import suppress

from rayft.actors.base.addresses import is_on_network
from rayft.actors.base.errors import Overloaded
from rayft.actors.database.gateway.cluster.proximity import distance_ms
from rayft.actors.database.gateway.cluster.routing_table import TTL_IN_DOUBT_SECONDS
from rayft.actors.database.gateway.cluster.steps import ServerLost, Steps
from rayft.actors.database.gateway.cluster.view import ClusterView

# A server is late if it misses this timeout, beyond its announced round trip, in each attempt.
LATE_SECONDS = 0.03
ATTEMPTS = 2
# How long a timely answer counts. Some drivers ask for a table in each session.
TIMELY_SECONDS = 1.0


def check_distances(view: ClusterView, ask: Callable[[int, float], Steps[object]]) -> Steps[None]:
    """Update ``Server.is_late``. ``ask`` sends a small request to a server, with a timeout."""
    for server_id in view.near(filter(view.may_read, view.responsive)):
        server = view.servers.get(server_id)
        trip_ms = distance_ms(view.health.round_trips_ms, view.home, server_id)
        if server is not None and trip_ms is None and is_on_network(server.introduction.address):
            trip_ms = 0.0  # the server has just started, and counts as near
        if server is None or trip_ms is None or server_id == view.home:
            continue
        if view.clock() < server.checked_until:
            continue
        with suppress(ServerLost, Overloaded):
            server.is_late = yield from _is_late(ask, server_id, trip_ms / 1000 + LATE_SECONDS)
            seconds = TTL_IN_DOUBT_SECONDS if server.is_late else TIMELY_SECONDS
            server.checked_until = view.clock() + seconds


def _is_late(
    ask: Callable[[int, float], Steps[object]], server: int, seconds: float
) -> Steps[bool]:
    for _ in range(ATTEMPTS):
        with suppress(TimeoutError):
            yield from ask(server, seconds)
            return False
    return True
