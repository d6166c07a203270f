"""Builds routing tables for neo4j:// drivers from the current state of the cluster.

A *gateway* is the process beside a server to which drivers connect. A routing table lists the
gateways to use for writes (WRITE), for reads (READ) and for the next table (ROUTE, the *routers*).
``routing_table`` builds it from a ``ClusterView``, which is what this gateway knows of one Raft
group. ``view.home`` is the id of this gateway's own server, and is unrelated to home databases.

A client that names no database uses its *home database*. Drivers differ in where they refresh that
database's table when it has expired or its writer is lost. ``home_routing_table`` adapts the reply
to each driver, so that the driver does not depend solely on the server in its URL:

* The Python and JavaScript drivers look for routers in the table *without* a name, but cache a
  table under the name in the reply (``db``). So their reply has no name. The Python driver then
  requests a table in each session, unless the program names the database.
* The Go driver remembers the name in the reply and asks that table's routers. Without a name it
  would ask the server in the URL alone.
* The Java driver always asks the server in the URL. So its table has a long lifetime, and lists all
  gateways in all roles. The driver drops failed gateways one by one, and needs a new table when
  none is left.

With a database's name in the request, all four ask the routers that they know.
"""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from rayft.actors.base.addresses import is_on_network
from rayft.actors.database.gateway.cluster.proximity import (
    NOWHERE,
    ClientLocation,
    distance_ms,
    near,
    origins,
)
from rayft.actors.database.gateway.cluster.view import ClusterView

# The lifetime of a routing table while there is no leader, or the leader has no gateway. It is
# short so that drivers ask again soon. At other times the operator's setting applies.
TTL_AT_A_LOSS_SECONDS = 1
# The lifetime of a table while it is in doubt whether a server is near.
TTL_IN_DOUBT_SECONDS = 5
# The lifetime of a table for a driver that can refresh it only from the server in its URL.
TTL_LASTING_SECONDS = 7 * 24 * 3600


def routing_table(
    view: ClusterView,
    database: str,
    groups: Sequence[ClusterView] = (),
    client: ClientLocation = NOWHERE,
) -> dict[str, Any]:
    """Build the routing table (Bolt's ``rt``) that drivers keep under the name ``database``.

    The table lists the gateways of the servers that may answer reads and that respond to the
    leader. The WRITE role goes to the leader's gateway. While that gateway is down, it goes to the
    other gateways, which forward writes to the leader. Without a leader, no gateway has it. The
    READ role goes to the followers' gateways. If there are fewer than two, the leader's gateway has
    it too, so that one failure does not leave a driver without a read server. The gateway of
    an unhealthy server has the READ role only if no healthy one can, and is the last router.

    Only the servers near the ``client`` count for the READ role, or those in the first zone of its
    policy that has a healthy one. The table then names that zone under ``policy``.

    A gateway is *isolated* if its own server is cut off from the majority. It then lists the other
    gateways, because its client may still reach them.

    ``view`` belongs to the database's group. The gateways of the other ``groups`` also get the
    ROUTE role, and stand in if the database's group has no gateway. A driver can thus find a
    database that has moved, even if its former hosts are gone.
    """
    if view.isolated:
        # ``view.addresses`` maps each server id to its gateway's address.
        others = [
            a for s, a in sorted(view.addresses.items()) if s != view.home and view.may_read(s)
        ]
        everybody = others + [a for s, a in view.addresses.items() if s == view.home]
        servers = _servers(others, everybody, everybody)
        return {"ttl": TTL_AT_A_LOSS_SECONDS, "db": database, "servers": servers}
    leader = view.serving_leader
    gateways = {server: one.address for server, one in sorted(view.gateways.items())}
    # ``addresses`` has the gateways of this group's usable servers, and ``hosts`` the usable
    # servers of the other groups.
    addresses = {server: gateways[server] for server in gateways if _serves(view, server)}
    hosts = {server for group in groups for server in group.servers if _serves(group, server)}
    listed = [server for server in gateways if server in addresses or server in hosts]
    # A server is *shunned* if it is unhealthy, and a healthy one can answer reads in its place.
    routers = [gateways[server] for server in sorted(listed, key=view.is_shunned)]
    everybody = list(addresses.values()) or routers
    writers = [addresses[leader]] if leader in addresses else everybody if leader else []
    healthy = [server for server in addresses if not view.is_shunned(server)]
    offer = _offer(view, groups, client, healthy)
    followers = [server for server in offer.servers if server != leader]
    readers = [addresses[server] for server in (followers if len(followers) > 1 else offer.servers)]
    seconds = view.table_seconds
    if offer.is_in_doubt:
        seconds = min(seconds, TTL_IN_DOUBT_SECONDS)
    table = {
        "ttl": seconds if leader in addresses else TTL_AT_A_LOSS_SECONDS,
        "db": database,
        "servers": _servers(writers, readers or everybody, routers),
    }
    return table | {"policy": offer.zone} if offer.zone else table


class _Offer(NamedTuple):
    """The servers that a routing table lists as readers for one client."""

    servers: list[int]
    zone: str = ""  # the zone of the client's policy that they are in
    is_in_doubt: bool = False  # a distance is unmeasured, or a near server is in ``view.late``


def _offer(
    view: ClusterView, groups: Sequence[ClusterView], client: ClientLocation, healthy: list[int]
) -> _Offer:
    """Choose the healthy servers that are in the client's preferred zone, or near the client."""
    zones = {one.server_id: one.zone for group in (*groups, view) for one in group.introductions()}
    for zone in client.zones:
        if in_zone := [server for server in healthy if zones.get(server) == zone]:
            return _Offer(in_zone, zone)
    trips = view.health.round_trips_ms
    # The members that stand for the client's location.
    locations = origins(client, view.home, trips, view.addresses, zones)
    if not trips and view.home in view.servers:
        locations = [view.home]  # a new leader has announced no distances yet
    near_servers = {server for location in locations for server in near(trips, location, healthy)}
    offered = [server for server in healthy if server in near_servers] or healthy
    is_unmeasured = any(
        distance_ms(trips, location, server) is None and _will_be_measured(view, server)
        for location in locations
        if _will_be_measured(view, location)
        for server in offered
    )
    # ``view.late`` has the servers that have just failed this gateway's check of their distance.
    # That says nothing about other places, so it counts only for a client at this gateway's server.
    late = view.late if locations == [view.home] else set()
    timely = [server for server in offered if server not in late]
    return _Offer(timely or offered, is_in_doubt=is_unmeasured or timely != offered)


def _will_be_measured(view: ClusterView, server: int) -> bool:
    """Whether round trips to a server are announced, from a second or so after its start."""
    alive = view.servers.get(server)
    return alive is not None and is_on_network(alive.introduction.address)


def _serves(view: ClusterView, server: int) -> bool:
    """Whether a server may answer reads, and responds to the leader (if there is a leader)."""
    # ``view.unheard`` has the members that do not answer the leader. It is ignored if there is no
    # leader (``serving_leader`` is 0), and for the leader itself.
    is_unheard = server in view.unheard and view.serving_leader not in (0, server)
    return view.may_read(server) and not is_unheard


def home_routing_table(table: dict[str, Any], hello: Mapping[str, Any]) -> dict[str, Any]:
    """Adapt the home database's routing table to the driver that ``hello`` identifies."""
    driver = _driver(hello)
    if driver in ("neo4j-python", "neo4j-javascript"):
        del table["db"]
    elif driver == "neo4j-java" and table["ttl"] != TTL_AT_A_LOSS_SECONDS:
        everybody = table["servers"][-1]["addresses"]  # the ROUTE role
        table["servers"] = _servers(everybody, everybody, everybody)
        table["ttl"] = TTL_LASTING_SECONDS
    return table


def _driver(hello: Mapping[str, Any]) -> str:
    """The name of the driver that sent HELLO, in lower case.

    ``bolt_agent`` is preferred: programs may overwrite ``user_agent``, which is all that older
    drivers send.
    """
    agent = hello.get("bolt_agent")
    product = agent.get("product") if isinstance(agent, dict) else hello.get("user_agent")
    return product.partition("/")[0].lower() if isinstance(product, str) else ""


def _servers(
    writers: list[str], read_servers: list[str], routers: list[str]
) -> list[dict[str, Any]]:
    return [
        {"role": "WRITE", "addresses": writers},
        {"role": "READ", "addresses": read_servers},
        {"role": "ROUTE", "addresses": routers},
    ]
