"""Translates errors to the status codes and messages of Bolt's FAILURE.

Two codes have side effects in a routing driver (``neo4j://``): on ``Cluster.NotALeader`` it forgets
this server as a writer and asks for a new routing table, and on ``General.DatabaseUnavailable`` it
drops this server for reads as well. The driver retries after both. So ``NotALeader`` is sent if a
leader was needed and is gone, and ``DatabaseUnavailable`` if this gateway can do nothing at all. A
driver that does not route (``bolt://``) does not retry ``NotALeader``; it gets a transient error
code instead. ``General.ForbiddenOnReadOnlyDatabase`` is never needed here, because a gateway
forwards writes to the leader.
"""

from typing import Any

from rayft._lazy_modules import with_restart_advice
from rayft.actors.base.errors import NoLeader, NotDone, OutcomeUnknown, Overloaded, RayftError
from rayft.actors.base.logs import log
from rayft.actors.database.gateway.cluster import error_texts
from rayft.actors.database.rpc.replies import Reply
from rayft.bolt import status as codes
from rayft.bolt.errors import BoltError
from rayft.bolt.messages import Commit, Discard, Failure, Ignored, Pull, Run
from rayft.graph import gql
from rayft.graph.errors import GraphError


class RequestFailed(Exception):
    """An error that the client gets as FAILURE. The request had no effect."""

    def __init__(
        self, code: str, message: str, detail: str = "", diagnostics: gql.Diagnostics = gql.DEFAULT
    ) -> None:
        super().__init__(message)
        self.code = code
        self.message = message
        self.detail = detail
        self.diagnostics = diagnostics

    @staticmethod
    def from_reply(reply: Reply) -> RequestFailed:
        """The error in a server's FAILED reply."""
        code = reply.head.decode()
        message = reply.body.decode()
        detail = reply.tail.decode()
        return RequestFailed(code, message, detail, reply.failure_diagnostics())


class LeaderGone(RequestFailed):
    """A transaction's leader was lost or deposed. The transaction had no effect."""


def leader_switched(*, read: bool = False) -> RequestFailed:
    """The error for a transaction whose server is lost. ``read`` means that it was read-only."""
    return (RequestFailed if read else LeaderGone)(
        codes.LEADER_SWITCH,
        "The server that had this transaction was lost or no longer leads. Nothing of the "
        "transaction was done; run it again.",
    )


def rows_lost() -> RequestFailed:
    """The error for a committed write whose rows are lost. Drivers do not retry its code."""
    return RequestFailed(codes.COMMIT_OUTCOME_UNKNOWN, error_texts.ROWS_LOST)


def failure_of(error: Exception, *, routed: bool = False, own_timeout: bool = False) -> Failure:
    """Make the FAILURE message for a request that ended with ``error``.

    ``routed`` means that the driver uses routing (``neo4j://``), and ``own_timeout`` that the
    client has set the time limit.
    """
    code, message = _code_and_message(error)
    if own_timeout and code == codes.TRANSACTION_TIMED_OUT:
        code = codes.TRANSACTION_TIMED_OUT_BY_CLIENT
    if routed and isinstance(error, (LeaderGone, NoLeader)):
        code = codes.NOT_A_LEADER
    detail = error.detail if isinstance(error, RequestFailed) else ""
    if isinstance(error, RequestFailed | GraphError | BoltError):
        return Failure(code, message, detail, error.diagnostics)
    return Failure(code, message, detail)


def interrupted(request: Any) -> Failure | Ignored:
    """The answer to a request that was under way when a RESET came."""
    match request:
        case Commit():
            text = error_texts.unknown("the client sent a RESET before the answer came")
            return Failure(codes.COMMIT_OUTCOME_UNKNOWN, text)
        case Run() | Pull() | Discard():
            return Failure(codes.TRANSACTION_TERMINATED, error_texts.INTERRUPTED)
    return Ignored()


def _code_and_message(error: Exception) -> tuple[str, str]:
    match error:
        case RequestFailed():
            return error.code, error.message
        case Overloaded():
            return codes.NO_THREADS_AVAILABLE, str(error)
        case NotDone():
            return codes.DATABASE_UNAVAILABLE, str(error)
        case OutcomeUnknown():
            return codes.COMMIT_OUTCOME_UNKNOWN, str(error)
        case BoltError() | GraphError():
            return error.code, error.message
        case RayftError():
            return codes.UNKNOWN_ERROR, str(error)
    log.error("internal error in a Bolt session", exc_info=error)
    message = "An internal error occurred; the gateway's log has the details."
    return codes.UNKNOWN_ERROR, with_restart_advice(message)
