"""Tells ``gds`` procedures which user calls them, and whether they may change projections.

Projections are replicated, so only the leader can change them. But clients do that in read mode,
too. A server refuses such a statement with ``CHANGES_CATALOG``, and the gateway begins the
transaction again on the leader, with ``Begin.catalog_only``.
"""

from functools import partial

from rayft.actors.database.auth.confinement import impersonates
from rayft.actors.database.execution.context import OpenTransaction, RequestContext
from rayft.actors.database.execution.failures import write_in_read_mode
from rayft.actors.database.execution.past_access import PastAccess
from rayft.actors.database.execution.rights import PrivilegeGuard
from rayft.actors.database.past.pasts import Pasts
from rayft.actors.database.past.states import RetentionWindow
from rayft.actors.database.rpc.requests import Begin, statement_of
from rayft.graph.cypher.runtime.budget import StatementCaller
from rayft.graph.cypher.syntax.gds_names import CHANGES_CATALOG
from rayft.graph.engine import Prepared
from rayft.graph.errors import CypherError


def caller_of(
    transaction: OpenTransaction,
    guard: PrivilegeGuard,
    window: RetentionWindow | None,
    pasts: Pasts | None = None,
) -> StatementCaller:
    """Describe a transaction's user and database for the procedures that it calls.

    ``window`` is the database's time-travel range, if it keeps history. Without ``pasts``, as in a
    trigger, procedures cannot read that history.
    """
    request = transaction.request
    statement = statement_of(transaction.running or request)
    base = transaction.database.base
    record = transaction.database.record
    user = guard.user(request)
    past = None
    if window is not None and pasts is not None:
        view = transaction.view  # an autocommit write has none
        index = window.past.latest.log_index if view is None else view.index
        past = PastAccess(window, pasts, guard, request, index)
    return StatementCaller(
        guard.name(request),
        guard.administers(request),
        transaction.database.name,
        "" if statement is None else statement.query,
        partial(setattr, transaction, "job"),
        None if base is None else base.recent_root,
        guard.sees_schema(request, record),
        transaction.present,
        None if pasts is None else past,
        identity=guard.identity(request),
        name_of=guard.users.name_of,
        has_token=request.token_user is not None and not impersonates(request.impersonated),
        aliases=record.names,
        roles=() if user is None else user.roles,
        source_access=partial(guard.source_access, request, record),
    )


def changes_only_catalog(context: RequestContext) -> bool:
    """Whether an autocommit statement or a COMMIT changes projections, and leaves the graph alone.

    Even a read-only database or a standby accepts such a write.
    """
    if context.prepared is not None:
        return context.prepared.only_catalog
    work = None if context.transaction is None else context.transaction.work
    if work is None or work.write_set.steps or work.write_set.triggers or work.write_set.sources:
        return False
    return bool(work.write_set.projections)


def check_catalog_access(prepared: Prepared, begin: Begin) -> None:
    """Check a writing statement in a read-mode transaction, which may change only projections.

    Raises the error for a write in read mode if a ``catalog_only`` transaction writes anything
    else. Raises it with the detail ``CHANGES_CATALOG`` if the gateway must retry on the leader.
    """
    if begin.read_only and prepared.only_catalog:
        error = write_in_read_mode()
        raise CypherError(error.message, detail=CHANGES_CATALOG, code=error.code)
    if begin.catalog_only and not prepared.only_catalog:
        raise write_in_read_mode()
