"""Decides which servers are near a host or a client, so that reads can stay close by.

The distances are the round trips between a group's members that its leader announces
(``GroupHealth.round_trips_ms``). There are none on one machine. A server whose distance is unknown
counts as near.
"""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from math import isclose

from msgspec import Struct

from rayft.actors.base.addresses import join_host_port, parse_address

type RoundTrips = Mapping[int, Mapping[int, float]]

# Servers are equally near if their round trips differ by less. The zones of a region are a few
# milliseconds apart, and regions at least this far.
NEAR_MS = 10.0
# Two long round trips count as the same distance if they differ by less than this fraction.
SAME_WAY_FRACTION = 0.25
# The number of zones of a policy that are looked at.
POLICY_ZONES_MAX = 16


class ClientLocation(Struct, frozen=True):
    """What a gateway knows about the location of a client that asks for a routing table."""

    address: str = ""  # the host:port in its URL
    zones: tuple[str, ...] = ()  # the zones that it wants to read in, the most wanted first
    round_trip_ms: float = 0.0  # between the client and this gateway; 0 if unknown

    @classmethod
    def of(cls, context: object, round_trip_ms: float = 0.0) -> ClientLocation:
        """Read a routing context. Whatever is not understood in it is ignored."""
        entries = context if isinstance(context, dict) else {}
        address = entries.get("address")
        policy = entries.get("policy")
        names = policy.split(",", POLICY_ZONES_MAX) if isinstance(policy, str) else []
        zones = tuple(filter(None, map(str.strip, names)))
        return cls(address if isinstance(address, str) else "", zones, round_trip_ms)


NOWHERE = ClientLocation()


def distance_ms(trips: RoundTrips, one: int, other: int) -> float | None:
    """The round trip between two hosts, if either has measured it."""
    if one == other:
        return 0.0
    measured = trips.get(one, {}).get(other), trips.get(other, {}).get(one)
    return min((trip_ms for trip_ms in measured if trip_ms is not None), default=None)


def near(trips: RoundTrips, origin: int, servers: Iterable[int]) -> list[int]:
    """Return those ``servers`` that are about as near to ``origin`` as the nearest of them."""
    distances_ms = {server: distance_ms(trips, origin, server) for server in servers}
    known_ms = (one_ms for one_ms in distances_ms.values() if one_ms is not None)
    limit_ms = min(known_ms, default=0.0) + NEAR_MS
    return [server for server, one_ms in distances_ms.items() if (one_ms or 0.0) < limit_ms]


def origins(
    client: ClientLocation,
    home: int,
    trips: RoundTrips,
    addresses: Mapping[int, str],
    zones: Mapping[int, str],
) -> list[int]:
    """The members that stand for a client's place, when it asks the gateway of host ``home``.

    A driver renews its table at any gateway, so the one that it asks may be far from it. The client
    is therefore taken to be beside the gateway in its URL. If the URL has another name, such as a
    load balancer's, the client is beside the members that are as far from ``home`` as it is itself.
    """

    def member_at(host: int) -> list[int]:
        """The host if it has distances, or else one member of its zone; empty if neither."""
        zone = zones.get(host)
        neighbours = [member for member in sorted(trips) if zone and zones.get(member) == zone]
        return [host] if host in trips else neighbours[:1]

    url_address = _canonical(client.address)
    hosts_in_url = (
        host for host, address in addresses.items() if _canonical(address) == url_address
    )
    if members := [member for host in hosts_in_url for member in member_at(host)]:
        return members
    home_members = member_at(home)
    if not home_members or client.round_trip_ms < NEAR_MS:
        return home_members
    distances_ms = {member: distance_ms(trips, home_members[0], member) for member in sorted(trips)}
    return [
        member
        for member, trip_ms in distances_ms.items()
        if trip_ms and isclose(trip_ms, client.round_trip_ms, rel_tol=SAME_WAY_FRACTION)
    ] or home_members


def _canonical(address: str) -> str:
    with suppress(ValueError):
        return join_host_port(*parse_address(address))
    return address
