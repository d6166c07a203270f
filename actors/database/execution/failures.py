"""Builds the errors with which a server ends a request, and the replies that carry them.

Examples are a timeout, a terminated transaction, and a snapshot whose write was rolled back. The
status code of each error decides whether drivers retry. An internal error is logged, and the client
sees only its id.
"""

import traceback
import uuid

from rayft._lazy_modules import with_restart_advice
from rayft.actors.base.logs import log
from rayft.actors.database.execution.database import READ_ONLY
from rayft.actors.database.rpc.redirects import Redirect
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import Begin, Request
from rayft.actors.database.storage.damage import UnderRepair
from rayft.bolt import status as codes
from rayft.bolt.errors import BoltError
from rayft.graph.errors import CypherError, ErrorText, GraphError, LimitError
from rayft.graph.transactions.transaction import ACCESS_MODE


def failure(request: Request, error: BaseException) -> Reply:
    """Make the reply that reports an error to the client."""
    if isinstance(error, UnderRepair) and type(request) is Begin and request.read_only:
        return Reply(request.id, Status.NOT_LEADER)  # so that the gateway asks another server
    if isinstance(error, Redirect):
        return error.reply(request.id, request.group)
    shown = for_client(error)
    detail = shown.detail if isinstance(shown, CypherError) else ""
    code = shown.code.encode()
    message = shown.message.encode()
    return Reply(
        request.id,
        Status.FAILED,
        head=code,
        body=message,
        tail=detail.encode(),
        diagnostics=shown.diagnostics,
    )


def for_client(error: BaseException) -> GraphError | BoltError:
    """The error that the client sees. An internal error is logged and replaced by its id."""
    if isinstance(error, (GraphError, BoltError)):
        return error
    identity = uuid.uuid4().hex[:12]
    log.error("internal error", id=identity, trace="".join(traceback.format_exception(error)))
    return GraphError(
        with_restart_advice(
            f"An internal error occurred. The server's log has the details under {identity}."
        ),
        code="Neo.DatabaseError.General.UnknownError",
    )


def terminated() -> GraphError:
    """The error after TERMINATE TRANSACTIONS or a lost client. Drivers do not retry it."""
    return LimitError(
        ErrorText.of_it("The transaction was terminated."), code=codes.TRANSACTION_TERMINATED
    )


def timed_out() -> GraphError:
    return LimitError(
        ErrorText.of_it(
            "The transaction was open for longer than its timeout and was closed.",
            "Raise the timeout, or end the transaction sooner.",
        ),
        code=codes.TRANSACTION_TIMED_OUT,
    )


def snapshot_undone() -> GraphError:
    """The error for a transaction that has built on a refused write. Drivers retry it."""
    return GraphError(
        ErrorText(
            "The transaction has built on another write that could not be committed, because the "
            "leader is overloaded or is handing over the leadership.",
            outcome="Nothing of it was done; begin it again.",
        ),
        code=codes.DATABASE_UNAVAILABLE,
    )


def transaction_gone() -> GraphError:
    """The error for a transaction that this server does not have. Drivers retry it."""
    return GraphError(
        ErrorText(
            "The transaction is not open on this server: its server lost the leadership, or it was "
            "terminated, timed out or failed before.",
            outcome="Nothing of it was done; begin it again.",
        ),
        code=codes.LEADER_SWITCH,
    )


def no_room(message: str | ErrorText) -> GraphError:
    """The error for a limit of the server that other clients have used up. Drivers retry it."""
    return GraphError(message, code="Neo.TransientError.General.MemoryPoolOutOfMemoryError")


def past_is_read_only(name: str) -> GraphError:
    """The error for a write in a time-travel query."""
    return GraphError(
        f"This is a past state of '{name[:100]}', which cannot be changed. Write to the database "
        "itself, or to a branch: CREATE BRANCH ... AS OF begins one in the past. Nothing was done.",
        code=READ_ONLY,
    )


def write_in_read_mode() -> GraphError:
    return GraphError(
        "Writing in read access mode is not allowed. Use a session or transaction with write "
        "access.",
        code=ACCESS_MODE,
    )


def rows_lost(reason: str) -> GraphError:
    """The error for a committed write whose rows cannot be returned. It must not be retried."""
    return GraphError(
        f"The write was committed, but its rows cannot be returned: {reason} Do not run it again; "
        "read the data with another query.",
        code=codes.COMMIT_OUTCOME_UNKNOWN,
    )
