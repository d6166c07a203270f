"""Turns statements about Raft groups, such as CREATE GROUP, into changes of the catalog.

A gateway sends the statement as one of the structs here. The leader of the first group checks it
against the catalog (``databases/catalog.py``), and computes the new one. The functions are pure.

A host has the same server id in every group, so these ids also stand for hosts.
"""

from collections import Counter
from typing import Final
from uuid import UUID, uuid5

from msgspec import Struct, structs

from rayft.actors.base.config import SERVERS_MAX
from rayft.actors.base.zones import spread
from rayft.actors.database.databases.catalog import (
    FIRST_GROUP,
    GROUP_MAX,
    Catalog,
    GroupRecord,
    numbers_of,
)
from rayft.actors.database.databases.changes import no_group, refused
from rayft.actors.database.databases.directory import DatabaseDirectory, DirectoryChange
from rayft.actors.database.moves.queue import settle_moves, without_group

# The default number of servers in a group, if CREATE GROUP names none.
_SERVERS: Final = 3
# The limit exists because each group's server is a process with a share of the host's memory.
_GROUPS_PER_HOST_MAX: Final = 32


class CreateGroup(Struct, frozen=True, tag=True):
    """A request to create a Raft group."""

    uuid: str
    hosts: dict[int, str]  # the addresses of the running hosts that may hold graphs, by server id
    servers: tuple[int, ...] = ()  # empty selects the least loaded hosts of different zones
    zones: dict[int, str] = {}  # of the hosts


class DropGroup(Struct, frozen=True, tag=True):
    """A request to drop a Raft group."""

    number: int
    if_exists: bool = False


class ChangeHosts(Struct, frozen=True, tag=True):
    """Change which hosts run a server of a group. That group's log decides on its members."""

    number: int
    added: dict[int, str] = {}
    removed: tuple[int, ...] = ()
    started: bool = False
    joining: bool = False  # whether to list the added hosts in ``GroupRecord.joining``


class GiveUpGroup(Struct, frozen=True, tag=True):
    """Drop a lost group, and give its databases to other groups, empty and stopped."""

    number: int
    uuid: str  # the seed for the UUIDs of the empty databases
    heirs: tuple[int, ...]  # the groups that can take the databases: they serve and have room
    # For each running move of the lost group, by move id: whether the move counts as completed.
    moved: dict[int, bool] = {}


GroupChange = CreateGroup | DropGroup | ChangeHosts


class GroupMembers(Struct, frozen=True):
    """The committed Raft membership of one group, which the catalog must follow."""

    addresses: dict[int, str]  # by server id; "" if the log has no address for the server yet
    witnesses: tuple[int, ...] = ()
    last_used_id: int = 0  # the highest server id so far; 0 until the log records the members

    def correction(self, group: GroupRecord) -> ChangeHosts | None:
        """The change that makes a group's catalog record match these members, or None.

        Servers that are still joining stay in the record.
        """
        # The catalog does not list the witnesses of the first group.
        left_out = self.witnesses if group.number == FIRST_GROUP else ()
        wanted = {
            server: address for server, address in self.addresses.items() if server not in left_out
        }
        listed = [server for server in group.servers if server not in group.joining]
        added = {server: address for server, address in wanted.items() if server not in listed}
        # A server whose id is above all that the group's log has used cannot have been removed.
        removed = tuple(
            server for server in listed if server not in wanted and server <= self.last_used_id
        )
        started = group.started or self.last_used_id > 0
        is_unchanged = started == group.started and not added and not removed
        return None if is_unchanged else ChangeHosts(group.number, added, removed, started)


def decide_group(
    change: GroupChange, directory: DatabaseDirectory, first: GroupMembers, leader: int
) -> Catalog:
    """Apply a statement to the catalog of groups. Raises ``GraphError`` if it is refused.

    ``first`` and ``leader`` are the members and the leader of the first group.
    """
    catalog = directory.catalog
    if isinstance(change, CreateGroup):
        if catalog.next_group > GROUP_MAX or directory.next_number not in numbers_of(FIRST_GROUP):
            raise refused("This cluster has run out of group numbers")
        if (correction := first.correction(catalog.groups[0])) is not None:
            catalog = _with_hosts(catalog, catalog.groups[0], correction)
        return _create(change, catalog, leader)
    group = catalog.group(change.number)
    if group is None:
        if isinstance(change, DropGroup) and change.if_exists:
            return catalog
        raise no_group(change.number)
    if isinstance(change, ChangeHosts):
        return _with_hosts(catalog, group, change)
    return _drop(group, directory)


def _create(change: CreateGroup, catalog: Catalog, first_leader: int) -> Catalog:
    """Add a group to the catalog, on the named hosts or on the least loaded ones."""
    group_counts = Counter(server for group in catalog.groups for server in group.servers)
    by_load = sorted(change.hosts, key=lambda one: (group_counts[one], one))
    servers = change.servers or spread(by_load, change.zones, _SERVERS)
    if len(set(servers)) < len(servers) or not 1 <= len(servers) <= SERVERS_MAX:
        raise refused(f"A group must have 1 to {SERVERS_MAX} different servers")
    if not change.servers and (
        len(servers) == 2 or len(servers) < min(len(group_counts), _SERVERS)
    ):
        raise refused(
            f"Fewer than {_SERVERS} hosts are running, not counting witnesses, so the new group "
            "would not survive the loss of one. Start more hosts, or name the group's servers: "
            "CREATE GROUP ON SERVERS 1"
        )
    for server in servers:
        if server not in change.hosts:
            raise refused(
                f"Server {server} is not running, or is a witness. To bring a new host in, start "
                f"it with: rayft --server_id {server} --join"
            )
        if group_counts[server] >= _GROUPS_PER_HOST_MAX:
            raise refused(
                f"Server {server} is in {group_counts[server]} groups, which is the limit"
            )
    # How many groups each host leads or is the first server of. The new group's hosts are ordered
    # by that count.
    leader_counts = Counter(
        [first_leader, *(one for g in catalog.additional_groups for one in g.servers[:1])]
    )
    hosts = {one: change.hosts[one] for one in sorted(servers, key=leader_counts.__getitem__)}
    group = GroupRecord(catalog.next_group, change.uuid, tuple(sorted(servers)))
    return _with_hosts(catalog, group, ChangeHosts(group.number, hosts))


def _with_hosts(catalog: Catalog, group: GroupRecord, change: ChangeHosts) -> Catalog:
    """Return the catalog in which a group has gained or lost hosts."""
    new_addresses = {server: address for server, address in change.added.items() if address}
    servers = dict.fromkeys((*group.servers, *change.added))
    remaining = tuple(server for server in servers if server not in change.removed)
    waiting = (
        {*group.joining, *change.added} if change.joining else {*group.joining} - {*change.added}
    )
    joining = tuple(sorted(waiting & {*remaining}))
    started = group.started or change.started
    group = structs.replace(group, servers=remaining, joining=joining, started=started)
    return _with_addresses(catalog.with_group(group), catalog.addresses | new_addresses)


def _with_addresses(catalog: Catalog, addresses: dict[int, str]) -> Catalog:
    """Return the catalog with the addresses of exactly those hosts that are in some group."""
    used = sorted({server for group in catalog.groups for server in group.servers})
    return structs.replace(catalog, addresses={one: addresses.get(one, "") for one in used})


def _drop(group: GroupRecord, directory: DatabaseDirectory) -> Catalog:
    """Return the catalog without a group. Raises ``GraphError`` if it still has databases."""
    catalog = directory.catalog
    number = group.number
    if number == FIRST_GROUP:
        raise refused(
            "The first group stores the users and the default database, and cannot be dropped"
        )
    if names := [one.name for one in directory if one.group == number and not one.is_branch]:
        raise refused(
            f"Group {number} has the databases {', '.join(names[:10])}. Move them away first: "
            f"DEALLOCATE DATABASES FROM GROUP {number}. If the group is lost, run: "
            f"rayft restore BACKUPS --lost_group {number}"
        )
    catalog = without_group(directory, number)
    others = tuple(one for one in catalog.groups if one is not group)
    return _with_addresses(structs.replace(catalog, groups=others), catalog.addresses)


def decide_giving_up(change: GiveUpGroup, directory: DatabaseDirectory) -> DirectoryChange:
    """Compute the change that drops a lost group, and reassigns its databases as empty ones.

    The databases keep their numbers, and thus their privileges, aliases and settings. Raises
    ``GraphError`` if the change is refused.
    """
    lost = change.number
    if (group := directory.catalog.group(lost)) is None:
        raise no_group(lost)
    settled = settle_moves(directory, lost, change.moved)
    directory = directory.changed(settled)
    stored = {record.number: record for record in settled.stored}
    counts = Counter(record.group for record in directory if not record.is_branch)
    targets = [one for one in directory.catalog.groups if one.number in {*change.heirs} - {lost}]
    for record in (one for one in directory if one.group == lost and not one.is_branch):
        if not targets:
            raise refused(f"No other group has a leader and room for the databases of group {lost}")
        target = min(targets, key=lambda one: (one.draining, counts[one.number])).number
        counts[target] += 1
        stored[record.number] = structs.replace(
            record,
            uuid=str(uuid5(UUID(change.uuid), str(record.number))),
            capture="OFF",
            ttl_runs=None,
            closed_schema=False,
            online=False,
            group=target,
            move_count=record.move_count + 1,
            lost_group=record.lost_group or lost,
        )
    emptied = DirectoryChange(tuple(stored.values()))
    return structs.replace(emptied, catalog=_drop(group, directory.changed(emptied)))
