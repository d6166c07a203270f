"""The answer to a gateway that asks whether a write was committed (``requests.Outcome``).

Its leader was lost before it had answered. The question came through a linearizable read, so what
is not in the replicated table by now was never committed, and never will be.
"""

from __future__ import annotations

from rayft.actors.bookmarks import bookmark_of
from rayft.actors.execution.pending_request import PendingRequest
from rayft.actors.execution.query_service import QueryService, empty_success, lost_between_batches
from rayft.actors.rpc.replies import Reply, Status
from rayft.actors.state_machine.replica import Replica
from rayft.bolt.notifications import OMITTED, ending
from rayft.graph.errors import GraphError

__all__ = ["outcome_reply"]


def outcome_reply(service: QueryService, replica: Replica, item: PendingRequest) -> Reply:
    """Was it committed? ``item`` came through a linearizable read, so the answer is final."""
    request = item.request
    index = replica.outcomes.find(item.gateway, request.write)
    if index is None:
        return Reply(request.id, Status.ABSENT)
    if index is False:
        return Reply(request.id, Status.FORGOTTEN)
    head = tail = b""
    if request.statement is not None:
        try:
            service.prepare(item)
        except Exception as error:
            return service.failed(item, error)
        assert item.prepared is not None
        if item.prepared.in_transactions:
            batches = replica.outcomes.batches(item.gateway, request.write)
            return service.failed(item, lost_between_batches(batches))
        if item.prepared.fields:
            error_ = GraphError(
                "The write was committed, but the server that had its result is gone. Do not "
                "run it again; read what you need.",
                code="Neo.DatabaseError.Transaction.TransactionCommitFailed",
            )
            return service.failed(item, error_)
        head = empty_success(item.dialect, {"fields": [], "t_first": 0})
        summary = {"type": "w", "t_last": 0, "db": "neo4j", "has_more": False}
        summary["bookmark"] = bookmark_of(index)
        summary |= ending(item.dialect, OMITTED)
        tail = empty_success(item.dialect, summary)
    return Reply(request.id, Status.DONE, index, head=head, tail=tail)
