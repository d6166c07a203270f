"""Builds the replies about a server itself: SHOW RAFT INFO, SHOW STORAGE INFO and RESTART SERVER.

It also builds the status that the server's supervisor polls. Each server answers these by itself,
so they work without a leader.
"""

import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from operator import attrgetter
from typing import Any

from rayft.actors.base import metrics
from rayft.actors.base.addresses import ServerLocation
from rayft.actors.base.formats import installed_version
from rayft.actors.database.admission.usage import Overload
from rayft.actors.database.databases.directory import SYSTEM_DATABASE
from rayft.actors.database.execution.failures import failure
from rayft.actors.database.execution.state_parts import PARTS, pending_bytes
from rayft.actors.database.readers.fleet import Fleet
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import Request
from rayft.actors.database.server.assembly import Assembly
from rayft.actors.database.state_machine.replica import Replica
from rayft.actors.database.state_machine.state_machine import StateMachine
from rayft.actors.database.state_machine.without_graph.log_only import LogOnlyReplica
from rayft.actors.database.statements.refused_writes import refusal_text
from rayft.actors.database.storage.damage import DamageError
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.raft.core import RaftCore
from rayft.actors.raft.ready import Role
from rayft.bolt import status as codes
from rayft.bolt.packer import Packer
from rayft.graph.cypher.syntax.privileges import PrivilegeAction
from rayft.graph.errors import GraphError
from rayft.graph.storage.base.copies import COPIES
from rayft.graph.storage.cells.stored_values import DECODED
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored.heap_usage import structure_bytes
from rayft.graph.storage.writes.growth import graph_bytes

_PACKER = Packer()


# The number of databases whose sizes are reported. Each becomes two series of metrics.
LARGEST_DATABASES = 20
# The length to which the statement in the report of an overload is cut.
STATEMENT_CHARS_MAX = 200


def raft_info(request: Request, core: RaftCore, replica: Replica) -> Reply:
    """The reply to SHOW RAFT INFO: the row (is_leader, term_id) as a PackStream list.

    A server is the leader when it can serve as one: its own term's first entry is applied. The
    reply's index is the version of its catalog (``gateway/cluster/heartbeats.py``).
    """
    leads = core.role is Role.LEADER and replica.leading_term == core.term
    version = replica.databases.directory.catalog.version
    return Reply(request.id, Status.DONE, version, body=_PACKER.pack([leads, core.term]))


def server_status(assembly: Assembly, refused_by: Mapping[int, str]) -> dict[str, Any]:
    """The status of a server for its supervisor and for the handle."""
    status = assembly.core.status()
    return {
        "server_id": status.server_id,
        "role": status.role.name,
        "term": status.term,
        "leader": status.leader,
        "commit_index": status.commit_index,
        "applied_index": status.applied_index,
        "last_index": status.last_index,
        "first_index": status.first_index,
        "cluster_id": assembly.sender.cluster_id,
        "recovered_from": assembly.directory.identity.recovered_from,
        "incarnation": assembly.sender.incarnation,
        "pid": os.getpid(),
        "refused_peers": dict(assembly.server.refused_peers),
        "refused_by": dict(refused_by),
        "wanted": dict(assembly.administrator.wanted),
        "members": [
            (m.server_id, m.role.name, ServerLocation.of(m.address).address)
            for m in status.membership.members
        ],
        "found_address": assembly.found_address,
        "connected": assembly.connected(),
        "directories": assembly.sender.known_directories,
        "sightings": list(map(tuple, assembly.rollbacks.last_seen())),
        "dropped": status.dropped,
        "health": assembly.machine.health or "ok",
    }


def acknowledged(request: Request, result: list[str]) -> Reply:
    """The reply to a request whose result is a list of texts."""
    return Reply(request.id, Status.DONE, body=_PACKER.pack(result))


def restarting(request: Request, server_id: int) -> Reply:
    """The reply to RESTART SERVER, in the form of the replies to ``requests.Administer``."""
    text = f"server {server_id} is restarting; SHOW SERVERS shows when it is back"
    return Reply(request.id, Status.DONE, body=_PACKER.pack([["result"], [[text]]]))


def not_restarting(request: Request, server_id: int, problem: str) -> Reply:
    """The reply to RESTART SERVER on a host that would not come back."""
    text = f"Server {server_id} is not restarted, because {problem.rstrip('.')}. Nothing was done."
    return failure(request, GraphError(text, code=codes.DATABASE_UNAVAILABLE))


def _counts(root: Root) -> list[tuple[str, Any]]:
    nodes = root.node_count
    relationships = root.relationship_count
    return [
        metrics.NODES.row(nodes),
        metrics.RELATIONSHIPS.row(relationships),
        ("average_degree", 2 * relationships / nodes if nodes else 0.0),
    ]


def _about_all_databases(request: Request, machine: StateMachine) -> list[tuple[str, Any]]:
    """The number of databases, and the sizes of the largest ones that the user may access.

    No graph is opened for this, so one that was not used since the server started is not listed.
    """
    databases = machine.replica.databases
    guard = machine.executor.guard
    listed = (one for one in list(databases.open) if one.record.number >= 0)
    roots = ((one.recent_root(), one.record) for one in listed if not one.dropped)
    sizes = [(root.node_count, root.relationship_count, record) for root, record in roots]
    largest: list[list[Any]] = []
    # The largest first, by nodes plus relationships.
    for nodes, relationships, record in sorted(sizes, key=lambda size: -size[0] - size[1]):
        if len(largest) == LARGEST_DATABASES:
            break
        with suppress(GraphError):
            guard.check_access(request, record)
            largest.append([record.name, nodes, relationships])
    records = [record for record in databases.directory if record.parent is None]
    return [
        metrics.DATABASES.row(len(records)),
        metrics.DATABASES_STOPPED.row(sum(not record.online for record in records)),
        metrics.DATABASE_NODES.row(largest),
    ]


def _overload_items(
    request: Request, machine: StateMachine, of_readers: Sequence[Overload | None]
) -> list[tuple[str, Any]]:
    """For how long the server or one of its readers has been overloaded, and a text about that.

    The text names the database and the statement only to a user who may see its transactions.
    """
    executor = machine.executor
    runtime = machine.executor.runtime
    overloads = filter(None, [runtime.usage.overload, *of_readers])
    if (overload := min(overloads, key=attrgetter("since"), default=None)) is None:
        return [metrics.OVERLOADED_SECONDS.row(0.0)]
    seconds = runtime.clock() - overload.since
    since = datetime.fromtimestamp(runtime.time_of_day() - seconds, UTC)
    text = f"overloaded since {since:%Y-%m-%d %H:%M:%S} UTC"
    database = None if overload.database is None else executor.databases.get(overload.database)
    with suppress(GraphError):
        if database and executor.guard.may(
            request, PrivilegeAction.SHOW_TRANSACTION, database.record
        ):
            text += f", mostly by the database {database.name}"
            if statement := " ".join(overload.statement.split()):
                is_long = len(statement) > STATEMENT_CHARS_MAX
                text += f" and its statement {statement[:STATEMENT_CHARS_MAX]}{'...' * is_long}"
    return [metrics.OVERLOADED_SECONDS.row(seconds), ("overload", text)]


def storage_info(
    request: Request,
    machine: StateMachine,
    directory: DataDirectory,
    fleet: Fleet,
    further: Sequence[tuple[str, Any]] = (),
) -> Reply:
    """The reply to SHOW STORAGE INFO: rows of (server id, item, value) as PackStream.

    The rows ``health``, ``refused_writes`` and ``refusal`` (its explanation) are omitted if empty,
    and so is ``overload``.
    A server without a graph shows no counts. The counts are those of the request's database.
    ``system``, which also answers a user who may not see all of a database, has a summary of all
    databases instead. ``further`` are more items, such as measured times.
    """
    replica = machine.replica
    pool = machine.executor.memory
    load = machine.executor.runtime.query_load()
    reports = [link.report for link in fleet.links]
    items: list[tuple[str, Any]] = []
    if not isinstance(replica, LogOnlyReplica):
        database = replica.databases.named(request.database)
        try:
            root = database.recent_root()
        except DamageError:  # the ``health`` row reports the damage
            root = Root.empty()
        is_system = request.database == SYSTEM_DATABASE
        items = [
            *(_about_all_databases(request, machine) if is_system else _counts(root)),
            ("database_memory", graph_bytes(root) + pending_bytes(database.record, root)),
            ("structure_memory", structure_bytes(root)),
            *((f"{part.name}_bytes", part.size_bytes(database.state(root))) for part in PARTS),
        ]
        items += machine.jobs.storage_items()
    backlogged = [one for one in list(replica.databases.backlogged) if one.is_open]
    items += [
        metrics.MEMORY_BYTES.row(pool.resident_bytes()),
        metrics.DISK_BYTES.row(directory.bytes_on_disk()),
        metrics.MEMORY_LIMIT_BYTES.row(pool.limit_bytes),
        metrics.DATA_MEMORY_BYTES.row(pool.measured.data_bytes),
        ("cache_memory", COPIES.size_bytes + DECODED.size_bytes),
        metrics.QUERY_MEMORY_BYTES.row(pool.lent_bytes()),
        metrics.TRANSACTIONS_STOPPED_FOR_MEMORY.row(pool.stopped),
        metrics.LONG_QUERIES.row(load.long_running),
        metrics.WAITING_QUERIES.row(
            machine.executor.waiting_count + sum(one.waiting for one in reports)
        ),
        metrics.WAITING_WRITES.row(machine.writer.waiting_count),
        *_overload_items(request, machine, [one.overload for one in reports]),
        metrics.TRIGGER_BACKLOG.row(
            sum(one.recent_root().triggers.backlog_count for one in backlogged)
        ),
        metrics.TRIGGER_FAILURES.row(machine.writer.trigger_runner.failures),
        metrics.STUCK.row(len(machine.stuck())),
        *fleet.storage_items(),
        *machine.expiry.storage_items(),
        *further,
    ]
    refused = machine.room.refused_writes()
    texts = [
        ("cluster_id", directory.identity.cluster_id),
        ("version", installed_version()),
        metrics.WRITES_REFUSED.row(refused),
        ("refusal", refusal_text(refused)),
        metrics.SERVER_AILING.row(machine.health),
    ]
    items += [(item, text) for item, text in texts if text]
    rows = [[machine.host.server_id, item, value] for item, value in items]
    return Reply(request.id, Status.DONE, body=_PACKER.pack(rows))
