"""Zones: the operator's names for places that fail as a whole, such as data centres or regions.

A server gets its zone from ``--zone`` and tells it to the others when it introduces itself. Nothing
is stored. The empty name means that a server has no zone.
"""

import re
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

# The rule for the values of Kubernetes' labels. Such a name needs no quoting in a URL or a list.
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,62}")
NAME_RULE = "up to 63 letters, digits, dots, dashes and underscores, such as eu-central-1a"


def is_zone_name(text: str) -> bool:
    return _NAME.fullmatch(text) is not None


def preference(preferred: Sequence[int | str], server: int, zone: str) -> int:
    """A server's rank in an operator's list of ids and zones; the lower, the better."""
    ranks = (rank for rank, entry in enumerate(preferred) if entry in (server, zone))
    return next(ranks, len(preferred))


def spread(hosts: Iterable[int], zones: Mapping[int, str], count: int) -> list[int]:
    """Choose ``count`` hosts from as many zones as possible, and otherwise the first ones.

    A host without a zone counts as a zone of its own.
    """
    hosts_in_zone: Counter[int | str] = Counter()
    rank_in_zone = {}
    for host in hosts:
        zone = zones.get(host) or host
        rank_in_zone[host] = hosts_in_zone[zone]
        hosts_in_zone[zone] += 1
    # Take each zone's first host, then each zone's second host, and so on.
    return sorted(rank_in_zone, key=rank_in_zone.__getitem__)[:count]


@dataclass(frozen=True, slots=True)
class ZoneTolerance:
    """Tells whether a Raft group could still commit if any one zone were lost now."""

    survives: bool | None  # None if that depends on where the ``unplaced`` voters are
    needed: tuple[str, ...] = ()  # the zones whose loss would certainly stop the group
    unplaced: tuple[int, ...] = ()  # the working voters that have no zone


def zone_tolerance(
    working: Mapping[int, str], voter_count: int, witnesses: Collection[int] = ()
) -> ZoneTolerance:
    """Judge a group by the zones of its ``working`` voters. ``voter_count`` includes all others."""

    def goes_on_without(*zones: str) -> bool:
        remaining = {server for server, zone in working.items() if zone not in zones}
        return len(remaining) > voter_count // 2 and not remaining.issubset(witnesses)

    zones = sorted(set(working.values()) - {""})
    needed = tuple(zone for zone in zones if not goes_on_without(zone))
    unplaced = tuple(sorted(server for server, zone in working.items() if not zone))
    # At worst, all voters without a zone are in the one that is lost.
    is_certain = bool(zones) and all(goes_on_without(zone, "") for zone in zones)
    return ZoneTolerance(False if needed else is_certain or None, needed, unplaced)


def worst_of(groups: Sequence[ZoneTolerance | None]) -> ZoneTolerance:
    """Combine the tolerances of a cluster's groups. None stands for an unknown tolerance."""
    judged = [group or ZoneTolerance(None) for group in groups]
    needed = tuple(sorted({zone for group in judged for zone in group.needed}))
    unplaced = tuple(sorted({server for group in judged for server in group.unplaced}))
    is_certain = all(group.survives for group in judged)
    return ZoneTolerance(False if needed else is_certain or None, needed, unplaced)
