"""Change data capture on the leader: records before-images, and replays changes on a standby.

While changes are captured, each transaction has a write set, a user and a time of its own, even if
it is applied together with others. The before-images of the entities that it touches travel with
the write set through the log (``graph/storage/cdc/``). Followers only append them to their change
log.

A standby database applies the write sets of its source unchanged and in order, so both have the
same change log with the same identifiers. The standby's newest identifier thus records its
progress, and is written atomically with the changes.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from rayft._lazy_modules import LazyModule
from rayft.actors.database.databases.directory import SYSTEM
from rayft.actors.database.execution.context import RequestContext
from rayft.actors.database.execution.database import READ_ONLY
from rayft.actors.database.execution.rights import PrivilegeGuard
from rayft.actors.database.execution.runtime import Runtime
from rayft.actors.database.past.authors import client_metadata
from rayft.actors.database.rpc.dialects import DIALECTS
from rayft.actors.database.rpc.requests import Begin, ChangeLog
from rayft.bolt.records import decode_parameters
from rayft.graph.errors import CorruptionError, GraphError
from rayft.graph.storage.base.value_codec import UtcNanos
from rayft.graph.storage.capture.change_capture import captured, restated_change
from rayft.graph.storage.cdc.change_log import LogSettings
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.write_set_codec import decode, encode
from rayft.graph.values.temporal.values import epoch_nanos

if TYPE_CHECKING:
    from rayft.graph.library.procedures import cdc_procedures
    from rayft.graph.storage.cdc import change_metadata
else:
    cdc_procedures = LazyModule("rayft.graph.library.procedures.cdc_procedures")
    change_metadata = LazyModule("rayft.graph.storage.cdc.change_metadata")


# Pairs of a write set and its encoding, in the order in which they are applied.
WriteSets = list[tuple[WriteSet, bytes]]

# ``capture`` for one server: it takes the graph before a write set, the write set and its author.
Capture = Callable[[Root, WriteSet, RequestContext], None]

_ARGUMENT_ERROR = "Neo.ClientError.Statement.ArgumentError"


def capture(
    runtime: Runtime,
    guard: PrivilegeGuard,
    server_id: int,
    before: Root,
    write_set: WriteSet,
    author: RequestContext,
) -> None:
    """Attach change data capture's before-images and metadata (user, times) to a write set."""
    request, packed = author.origin()
    began_at = author.received if author.transaction is None else author.transaction.began_at
    now = UtcNanos(epoch_nanos(runtime.now()))
    elapsed_us = round(max(0.0, runtime.clock() - began_at) * 1_000_000)
    began = UtcNanos(now - 1_000 * elapsed_us)
    mode = before.changes.mode
    metadata = change_metadata.ChangeMetadata(
        guard.name(request),
        server_id,
        mode,
        began,
        now,
        client_metadata(packed),
        request.client_address if isinstance(request, Begin) else "",
        request.gateway_address if isinstance(request, Begin) else "",
        guard.impersonator(request),
    )
    write_set.capture = captured(before, write_set, metadata.values())


def check_not_following(root: Root) -> None:
    """Raise ``GraphError`` if the database is a standby, which accepts no writes from clients."""
    source = root.changes.following
    if source:
        raise GraphError(
            f"This database is a standby that follows the one at {source}, and accepts no other "
            "writes. Write there, or promote the standby with 'rayft follow --take-over'. Nothing "
            "was done.",
            code=READ_ONLY,
        )


def write_sets_of(context: RequestContext, root: Root) -> WriteSets:
    """The write sets that a ``ChangeLog`` request asks for. Raises ``GraphError``.

    The request either carries ``records``, which are a source's transactions for this standby to
    apply, or changes the log's settings: the capture ``mode`` and the ``source`` to follow.
    """
    arguments = decode_parameters(context.request_as(ChangeLog).change, DIALECTS[0])
    database = context.database
    if "records" in arguments:
        database.check_writable()
        return _decode_followed(root, str(arguments["from"]), list(arguments["records"]))
    if database.record is SYSTEM or arguments.get("source"):
        database.check_writable()
    log = root.changes
    if "source" not in arguments:
        check_not_following(root)
    settings = LogSettings(
        str(arguments.get("mode", log.mode)),
        str(arguments.get("source", log.following)),
        int(arguments["branch"]),  # the timeline
    )
    if settings.following and settings.following != log.following:
        database.check_without_branches("follow another database")
        _check_empty(root, bool(arguments.get("replace")))
    write_set = WriteSet(log_settings=settings.encode())
    return [(write_set, encode(write_set))]


def _check_empty(root: Root, replace: bool) -> None:
    if root.node_count and not replace:
        raise GraphError(
            f"This database has {root.node_count} nodes, which would be replaced by those of "
            "the database to follow. To allow that, use --replace. Nothing was done.",
            code=_ARGUMENT_ERROR,
        )


def _decode_followed(head: Root, since: str, records: list[Any]) -> WriteSets:
    """Decode transactions from a standby's source. ``since`` must be the last change applied."""
    write_sets = []
    if (
        not head.changes.following
        or cdc_procedures.identifier(head, head.changes.next - 1) != since
    ):
        raise GraphError(
            "These changes are out of sequence: they were applied before, or this database does "
            "not follow another one. Nothing was done.",
            code=_ARGUMENT_ERROR,
        )
    for record in records:
        write_set = decode(record) if isinstance(record, bytes) else WriteSet()
        if not write_set.capture or write_set.log_settings:
            raise CorruptionError("the data is not a valid transaction of the change log")
        # An unmigrated source sends date-times without offsets. This leader decides them.
        write_sets.append((write_set, restated_change(record, {})))
    return write_sets
