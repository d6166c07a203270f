"""The catalog of a cluster's Raft groups: which groups exist, and which hosts run them.

A cluster may spread its databases over several groups (``groups/DESIGN.md``). The catalog is an
immutable value in the replicated state, and part of the database directory (``directory.py``). It
also has the queue of databases that move between groups.
"""

from collections.abc import Container
from typing import Final

from msgspec import Struct, field, json, structs

FIRST_GROUP: Final = 0
# The log has 32 bits for the number of a database. Each group gives out a range of them.
_FIRST_GROUP_NUMBERS: Final = 2**28
_GROUP_NUMBERS: Final = 2**24
GROUP_MAX: Final = (2**32 - _FIRST_GROUP_NUMBERS) // _GROUP_NUMBERS


class GroupRecord(Struct, frozen=True, omit_defaults=True):
    """A group's entry in the catalog. The first group's entry omits its witnesses."""

    number: int
    uuid: str = ""
    # The voters with which the group's log begins.
    initial_voters: tuple[int, ...] = field(default=(), name="founders")
    # The ids of the hosts that should run this group. The first of them should lead.
    servers: tuple[int, ...] = ()
    # Whether the group's log already holds its members and a copy of the shared state.
    started: bool = False
    draining: bool = False  # the group gets no new databases
    # The version of the latest change that this group must apply before the change is acknowledged.
    needed: int = 0
    # The hosts in ``servers`` that have yet to join the group, and whose ids are not above the
    # highest id that the group has used.
    joining: tuple[int, ...] = ()


class Move(Struct, frozen=True, omit_defaults=True):
    """The move of a database from one group to another (``moves/DESIGN.md``)."""

    database: int
    source: int
    target: int
    count: int  # the database's ``move_count`` afterwards
    id: int = 0  # 0 while the move is queued
    failure: str = ""  # why the move was aborted, if it was


class Catalog(Struct, frozen=True, omit_defaults=True):
    """A cluster's Raft groups, and the hosts of all groups other than the first."""

    groups: tuple[GroupRecord, ...] = (GroupRecord(FIRST_GROUP),)  # by ascending number
    addresses: dict[int, str] = {}  # host:rpc_port by server id; never changed in place
    next_group: int = 1
    # ``version`` is the index, in the first group's log, of the last change to the shared state.
    # ``cluster_id`` is the first group's id. From the first CREATE GROUP on, both are set whenever
    # such a change is applied.
    version: int = 0
    cluster_id: str = ""
    # For each cluster id that a recovery has replaced: the lowest database number that the recovery
    # may have lost.
    recovered: dict[str, int] = {}
    moves: tuple[Move, ...] = ()
    failed_moves: tuple[Move, ...] = ()  # the last few
    last_move: int = 0  # the highest id that a move has had

    @property
    def additional_groups(self) -> tuple[GroupRecord, ...]:
        """All groups but the first."""
        return self.groups[1:]

    @property
    def cluster_ids(self) -> tuple[str, ...]:
        """The first group's id, and those that recoveries have replaced."""
        return self.cluster_id, *self.recovered

    @property
    def layout(self) -> object:
        """The groups' servers and addresses.

        Unlike ``version``, this value stays the same when only users or databases change.
        """
        return [(group.number, group.servers) for group in self.groups], self.addresses

    def group(self, number: int) -> GroupRecord | None:
        return next((group for group in self.groups if group.number == number), None)

    def move_of(self, database: int) -> Move | None:
        """The running or queued move of a database, if it has one."""
        return next((m for m in self.moves if m.database == database and not m.failure), None)

    def groups_moving(self, databases: Container[int]) -> set[int]:
        """The groups between which these databases move. Either one may serve them now."""
        moves = (one for one in self.moves if one.database in databases and not one.failure)
        return {group for one in moves if one.id for group in (one.source, one.target)}

    def with_group(self, group: GroupRecord) -> Catalog:
        """The catalog with a new or altered group."""
        groups = {one.number: one for one in (*self.groups, group)}
        next_group = max(self.next_group, group.number + 1)
        return structs.replace(self, groups=tuple(groups.values()), next_group=next_group)

    def encode(self) -> bytes:
        return json.encode(self)

    @staticmethod
    def decode(data: bytes) -> Catalog:
        """Decode a catalog from JSON. Raises ``msgspec.DecodeError`` if it is damaged."""
        return json.decode(data, type=Catalog)


# The catalog of a cluster that has never had more than one group.
NO_GROUPS: Final = Catalog()


def numbers_of(group: int) -> range:
    """The numbers that a group gives to new databases and branches."""
    end = _FIRST_GROUP_NUMBERS + group * _GROUP_NUMBERS
    return range(end - _GROUP_NUMBERS if group else 0, end)
