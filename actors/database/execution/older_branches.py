"""Keeps a user out of a branch that still shows what its parent now hides from that user.

A branch is an earlier state of its parent, so to read such data there is to read the past.
"""

from typing import TYPE_CHECKING

from rayft._lazy_modules import LazyModule
from rayft.actors.database.execution.context import OpenTransaction
from rayft.actors.database.rpc.requests import ReadPart
from rayft.bolt import status as codes
from rayft.graph.authorization.privileges import Restrictions
from rayft.graph.errors import ErrorText, GraphError

if TYPE_CHECKING:
    from rayft.graph.branches import hidden_since
else:
    hidden_since = LazyModule("rayft.graph.branches.hidden_since")


def check_branch(transaction: OpenTransaction, restrictions: Restrictions) -> None:
    """Raise ``GraphError`` unless a user without READ PAST may begin a transaction in its branch.

    Any thread may call this. Like its snapshot, an open transaction outlives a later change.
    """
    if transaction.statements or type(transaction.request) is ReadPart:
        return
    branch = transaction.database
    parent = branch.parent
    base = branch.base
    assert parent is not None and base is not None, "it is a branch"
    view = parent.leader_view or transaction.parent_view
    index, passed = branch.checked_users
    if view is None or view.index != index:
        passed = frozenset()
    if restrictions in passed:
        return
    now = parent.recent_root() if view is None else view.root
    if hidden_since.has_hidden_since(base.recent_root(), now, restrictions):
        raise GraphError(
            ErrorText(
                f"The branch '{branch.name}' still has data that '{parent.name}' has since hidden "
                "from this user, so using it needs the privilege READ PAST.",
                f"UPDATE BRANCH `{branch.name}` brings the branch up to date.",
            ),
            code=codes.FORBIDDEN,
        )
    if view is not None:
        branch.checked_users = view.index, passed | {restrictions}
