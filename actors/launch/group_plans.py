"""Decides which servers a host runs in the additional Raft groups.

The host's copy of the catalog lists the hosts of each group (``database/groups/DESIGN.md``). The
supervisor starts a server for each plan that is returned here.
"""

from dataclasses import replace

from rayft.actors.base.config import PORT_MAX
from rayft.actors.base.group_places import group_directory
from rayft.actors.database.databases.catalog import Catalog, GroupRecord
from rayft.actors.launch.server_plan import ServerPlan

# The distance between the channel ports of a host's groups. Hosts on one machine tend to have
# consecutive ports.
PORT_DISTANCE = 100


def group_plans(first: ServerPlan, catalog: Catalog) -> list[ServerPlan]:
    """Return a plan for each additional Raft group that has a server on a host.

    ``first`` is the plan of that host's server in the first group. A replacement also runs a server
    in each group of its predecessor, whose leader then replaces that one (``replacement.py``).
    """
    host = first.member.server_id
    return [
        replace(
            first,
            group=group.number,
            directory=group_directory(first.directory, group.number),
            address=first.address or catalog.addresses[host],
            channel_port=first.channel_port and _port(first.channel_port, group.number),
            # Once the group has started, even its initial voters only join. An initial voter that
            # has lost its directory must not bootstrap a second log.
            joins=group.started or host not in group.initial_voters,
            initial_voters=group.initial_voters,
            usual_leader=group.servers[0],
            bootstraps=True,
            cluster_size=_size_for_replacement(first, group, catalog),
        )
        for group in catalog.additional_groups
        if host in group.servers or _size_for_replacement(first, group, catalog)
        if group.number not in first.withheld
    ]


def _size_for_replacement(first: ServerPlan, group: GroupRecord, catalog: Catalog) -> int:
    """Return a group's size if it lists an earlier id at the replacement's address, else 0."""
    places = {one: catalog.addresses.get(one, "") for one in group.servers}
    earlier = [place for one, place in places.items() if one < first.member.server_id]
    return len(set(places.values())) if first.cluster_size and first.address in earlier else 0


def _port(first: int, group: int) -> int:
    """Derive a group's channel port from the first group's. It is lower if no higher one fits."""
    distance = group * PORT_DISTANCE
    return first + distance if first + distance <= PORT_MAX else first - distance
