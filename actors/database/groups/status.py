"""The status that a Raft group reports to gateways, and the groups for which a change must wait.

A cluster can spread its databases over several Raft groups. The *first group* decides the *shared
state*, such as users, privileges and the *catalog* of groups, and the others keep copies of it. A
*gateway* is the process that takes clients' requests and passes them to the groups.

Some changes of the shared state, such as a revoked privilege, are acknowledged to the client only
after other groups have applied them. The first group's reply to the gateway lists those groups in
``Reply.head``, which ``awaiting`` and ``awaiting_since`` encode (``DESIGN.md``).
"""

from collections.abc import Iterable
from math import inf

from msgspec import Struct

from rayft.actors.database.databases.catalog import FIRST_GROUP, Catalog
from rayft.actors.database.groups.changes import GroupMembers


class GroupStatus(Struct, frozen=True):
    """A Raft group's answer to ``requests.ReadCatalog``: its catalog, members and space."""

    catalog: Catalog
    members: GroupMembers
    databases: dict[int, int] = {}  # the number of databases by group, if requested
    format: int = 0  # the format of the group's log
    free_bytes: int | None = None  # the least free disk space of a voter, without its reserve
    is_full: bool = False  # the leader refuses writes that add data, for lack of disk or memory
    sizes: dict[int, int] = {}  # the estimated bytes of the databases that were asked for
    arrived_bytes: int = 0  # the bytes received of the database that is moving to this group
    log_index: int = 0  # the index of the last applied command
    last_write_index: int = 0  # no later entry has written to a graph
    archived_index: int = 0  # the last entry that `backup --every` has; 0 if there is no archive
    archive_has_stopped: bool = False

    @property
    def room_bytes(self) -> float:
        """The disk space that new databases may use."""
        if self.is_full:
            return 0
        return inf if self.free_bytes is None else self.free_bytes


def awaiting(groups: Iterable[int]) -> bytes:
    """Encode the ``Reply.head`` that tells the gateway to publish a change to the other groups.

    It has one byte for each group that the gateway must wait for.
    """
    return bytes(sorted({FIRST_GROUP, *groups}))


def awaiting_since(catalog: Catalog, index: int) -> bytes:
    """Encode the groups that must apply the change at ``index`` before it is acknowledged.

    ``index`` is a position in the first group's log. The result is as for ``awaiting``, or empty
    if the shared state has not changed at or after that position.
    """
    # ``catalog.version`` is a position in the same log: that of the last change of the shared
    # state.
    if not 0 < index <= catalog.version:
        return b""
    # ``group.needed`` is the position of the last change that must wait for that group. For
    # example, a revocation at position 40 sets it to 40 in all groups, while a new grant leaves it
    # as it is.
    return awaiting(group.number for group in catalog.additional_groups if group.needed >= index)
