"""The replies about a server itself: SHOW RAFT INFO, SHOW STORAGE INFO, RESTART SERVER."""

from __future__ import annotations

from typing import Any

from rayft.actors.raft.core import RaftCore
from rayft.actors.raft.ready import Role
from rayft.actors.rpc.replies import Reply, Status
from rayft.actors.rpc.requests import Request
from rayft.actors.state_machine.log_only import LogOnlyReplica
from rayft.actors.state_machine.replica import Replica
from rayft.actors.state_machine.state_machine import StateMachine
from rayft.actors.storage.data_directory import DataDirectory
from rayft.bolt.packer import Packer
from rayft.graph.storage.growth import data_bytes

_PACKER = Packer()

__all__ = ["raft_info", "restarting", "storage_info"]


def raft_info(request: Request, core: RaftCore, replica: Replica) -> Reply:
    """The reply to SHOW RAFT INFO: the row (is_leader, term_id) as a PackStream list.

    A server is the leader when it can serve as one: its own term's first entry is applied.
    """
    leads = core.role is Role.LEADER and replica.leading_term == core.term
    return Reply(request.id, Status.DONE, body=_PACKER.pack([leads, core.term]))


def restarting(request: Request, server_id: int) -> Reply:
    """The reply to RESTART SERVER, in the form of the replies to ``requests.Administer``."""
    text = f"server {server_id} is restarting; SHOW SERVERS shows when it is back"
    return Reply(request.id, Status.DONE, body=_PACKER.pack([["result"], [[text]]]))


def storage_info(request: Request, machine: StateMachine, directory: DataDirectory) -> Reply:
    """The reply to SHOW STORAGE INFO: rows of (server id, item, value) as PackStream.

    ``health`` and ``refused_writes`` have rows if they are not empty. A server without a graph has
    no counts to show.
    """
    replica, pool, scheduler = machine.replica, machine.executor.memory, machine.executor.scheduler
    items: list[tuple[str, Any]] = []
    if not isinstance(replica, LogOnlyReplica):
        root = replica.databases.named(request.database).recent_root()
        nodes, relationships = root.node_count, root.relationship_count
        items = [
            ("vertex_count", nodes),
            ("edge_count", relationships),
            ("average_degree", 2 * relationships / nodes if nodes else 0.0),
            ("database_memory", data_bytes(root)),
        ]
    items += [
        ("memory_usage", pool.resident_bytes()),
        ("disk_usage", directory.bytes_on_disk()),
        ("memory_limit", pool.limit_bytes),
        ("data_memory", pool.measured.data_bytes),
        ("query_memory", pool.lent_bytes()),
        ("transactions_stopped_for_memory", pool.stopped),
        ("long_queries", scheduler.long_running),
        ("waiting_queries", scheduler.waiting),
        ("waiting_writes", machine.writer.waiting_count),
    ]
    texts = ("refused_writes", machine.room.refused_writes()), ("health", machine.health)
    items += [(item, text) for item, text in texts if text]
    rows = [[machine.host.server_id, item, value] for item, value in items]
    return Reply(request.id, Status.DONE, body=_PACKER.pack(rows))
