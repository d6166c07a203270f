"""Builds a server's answer to a gateway that asks for the status of its Raft group.

The answer has the catalog of groups, the free disk space, and how far the log is archived. Gateways
use it for the commands about groups, and to move databases between groups.
"""

from msgspec import structs

from rayft.actors.database.groups.status import GroupStatus
from rayft.actors.database.rpc.requests import ReadCatalog
from rayft.actors.database.state_machine.moving.export import estimated_bytes
from rayft.actors.database.state_machine.state_machine import StateMachine
from rayft.actors.database.statements.refused_writes import ADDING, ALL


def group_status(request: ReadCatalog, machine: StateMachine) -> GroupStatus:
    """The answer to ``ReadCatalog``. Only a leader knows the free space of all voters."""
    replica = machine.replica
    archiving = machine.archiving
    asked = filter(None, map(replica.databases.get, request.sizes_of))
    return structs.replace(
        machine.commands.sharing.status(with_counts=request.with_counts),
        format=replica.format,
        free_bytes=machine.room.free_disk_bytes,
        is_full=machine.room.refused_writes() in (ALL, ADDING),
        sizes={one.record.number: estimated_bytes(replica, one) for one in asked},
        arrived_bytes=replica.arrivals.received_bytes,
        log_index=replica.command_index,
        last_write_index=replica.last_write_index,
        archived_index=archiving.archived_index,
        archive_has_stopped=archiving.has_stopped,
    )
