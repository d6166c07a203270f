"""Translates client requests into the jobs that admission control queues (``admission/``).

A job names its *tenant*, the database and user that its processor time is charged to. This module
also builds the error for a request whose client left or timed out while it was queued.
"""

from math import inf
from typing import Any

from rayft.actors.database.admission.job import FINISHING, Job, Tenant, priority_after
from rayft.actors.database.auth.confinement import impersonates
from rayft.actors.database.execution.context import RequestContext
from rayft.actors.database.execution.failures import timed_out
from rayft.actors.database.rpc.requests import Begin, Commit
from rayft.bolt import status as codes
from rayft.graph.errors import ErrorText, GraphError

# A gateway passes on the time that is left of a timeout. If that is more than this part of the
# server's limit, the client has set no timeout of its own.
_SERVERS_TIMEOUT_FRACTION = 0.9


def tenant_of(context: RequestContext) -> Tenant:
    """The database of a request, and the user with whose rights it runs."""
    request = context.request
    impersonated = impersonates(request.impersonated) and request.impersonated
    user = impersonated or (request.token_user and request.token_user.name) or request.login
    return Tenant(context.database.record.number, user)


def statement_of(context: RequestContext) -> str:
    """The masked text of a request's statement, or else of its transaction's first one."""
    bound = context.bound or (context.transaction and context.transaction.bound)
    return bound.query if bound else ""


def job_of[SomeJob: Job[Any]](
    kind: type[SomeJob], work: object, context: RequestContext
) -> SomeJob:
    """Make the job that does ``work`` for a request."""
    transaction = context.transaction
    request = context.request
    if transaction is None:  # such as an operator's question
        return kind(work, tenant_of(context), FINISHING)
    # A statement that has waited for locks may hold some, and its transaction has done work.
    has_run = context.has_queued or context.has_started or context.unanswered is not None
    # A transaction that has moved here (``first_id``) counts as having run one statement.
    statements = transaction.statements or int(type(request) is Begin and request.first_id > 0)
    priority = priority_after(statements) + (context.prepared is not None) + has_run
    # The rows of an autocommit statement may be fetched after its deadline.
    is_bounded = request is transaction.request or not transaction.autocommit
    deadline = transaction.deadline if is_bounded else inf
    statement = "" if context.bound is None else context.bound.query
    priority = FINISHING if type(request) is Commit else priority
    return kind(work, tenant_of(context), priority, transaction, deadline, statement)


def refusal(context: RequestContext, now: float, seconds_max: float) -> GraphError:
    """The error for a request that was abandoned while it waited for its turn.

    ``seconds_max`` is the server's limit on the time of a transaction.

    The error says "overloaded", so that drivers retry, only if a first statement has used up the
    server's limit by waiting. Otherwise it is the transaction's abort or timeout.
    """
    transaction = context.transaction
    assert transaction is not None, "only transactions are abandoned"
    has_run = transaction.is_batched or transaction.has_outside_effects or context.has_started
    has_run |= 2 * context.run_seconds > seconds_max
    is_first = context.request is transaction.request and not has_run
    has_server_timeout = (
        transaction.deadline - transaction.began_at > _SERVERS_TIMEOUT_FRACTION * seconds_max
    )
    if not (is_first and has_server_timeout and now > transaction.deadline):
        return (transaction.aborted or timed_out)()
    return GraphError(
        ErrorText(
            f"The server is overloaded: this statement has waited {seconds_max:g} s for its turn, "
            "which is the limit (--query_execution_timeout_sec).",
            "Try again later. `rayft status` names the statement that takes the most time.",
            outcome="Nothing was done.",
        ),
        code=codes.NO_THREADS_AVAILABLE,
    )
