"""The copy with which an embedded replica begins.

A copy is a backup's image without all that a reader of the graph may not see: captured changes,
projections, the records of sources, and triggers with their pending runs. An image has no
deleted values.
"""

from collections.abc import Callable, Iterator
from typing import Final, Protocol

from msgspec import msgpack

from rayft.actors.database.databases.directory import SYSTEM, DatabaseRecord
from rayft.actors.database.execution.context import RequestContext
from rayft.actors.database.execution.database import open_graph
from rayft.actors.database.execution.rights import PrivilegeGuard
from rayft.actors.database.rpc.replica_messages import CopyHead, LogPosition
from rayft.bolt import status as codes
from rayft.graph.branches.root_sharing import unfilled_index
from rayft.graph.errors import GraphError
from rayft.graph.storage.snapshot import write_snapshot
from rayft.graph.storage.store import Root
from rayft.graph.storage.writes.growth import graph_bytes

# ``graph_bytes`` estimates a server's mapped files. A copy in the heap takes up to this many times
# as much, if many of its values are lists and dates.
_HEAP_FACTOR: Final = 3
# The memory for one entry of a range index, with the buffers in which the index is built.
_INDEX_ENTRY_BYTES: Final = 48


class AppliedLog(Protocol):
    """The fields of a ``Replica`` that say how far a server has applied its log."""

    applied_term: int

    @property
    def cluster_id(self) -> str: ...

    @property
    def command_index(self) -> int: ...

    @property
    def whole_index(self) -> int: ...


def applied_position(log: AppliedLog, database: DatabaseRecord) -> LogPosition:
    """Return the position up to which a server has applied its log, without a signature."""
    return LogPosition(
        log.cluster_id, database.number, log.command_index, log.applied_term, log.whole_index
    )


def check_has_graph(record: DatabaseRecord) -> None:
    """Raise ``GraphError`` for the database ``system``."""
    if record is SYSTEM:
        raise GraphError(
            "The database 'system' has no graph to copy. Name another one. Nothing was done.",
            code=codes.STATEMENT_ARGUMENT_ERROR,
        )


def copy_bytes(root: Root) -> int:
    """Estimate the memory that a replica needs for a graph. It has no search indexes."""
    entries = sum(index.size for index in root.ranges.values())
    return _HEAP_FACTOR * (graph_bytes(root) - root.search_bytes()) + _INDEX_ENTRY_BYTES * entries


def copy_for_replica(
    guard: PrivilegeGuard, context: RequestContext, log: AppliedLog
) -> Callable[[], tuple[bytes, Iterator[bytes]]]:
    """Take the committed graph of a request's database, in the thread that applies the log.

    Any thread may call the returned function. It returns the encoded ``CopyHead`` and the pieces of
    the graph's image, or raises ``GraphError``.
    """
    request = context.request
    record = context.database.record
    committed = context.database.committed()
    position = applied_position(log, record)

    def make_copy() -> tuple[bytes, Iterator[bytes]]:
        check_has_graph(record)
        # The graph may be newer than the state in which the request was checked.
        guard.check_access(request, record)
        private_graph = committed.fork() if isinstance(committed, Root) else committed
        whole = open_graph(record, private_graph, unfilled_index)
        root = Root.empty()
        root.go_back_to(whole)  # takes the graph, but neither its change log nor its catalogs
        head = CopyHead(position, request.group, whole.database)
        return msgpack.encode(head), write_snapshot(root)

    return make_copy
