"""Keeps a user out of a branch that still shows what its parent has hidden from that user.

A branch is an earlier state of its parent, so to read such data there is to read the past. What
the parent still has is compared with the base when a transaction begins. What it deletes is
compared at that commit, by every server. If a label or a key that any privilege tests differs then,
the entity may have been hidden, and the branch's record keeps that name in ``hidden_by``. The same
holds when such a label or key changes again, if the entity has lost any data of the base by then.

A branch from before format 14 has no such record, so all that its parent has lost counts as hidden.

For example, a user may not see nodes with the label ``Secret``. The parent gives a node that label
after a branch was made. The branch still has the node without it, so the user needs READ PAST to
use that branch. The *base* is the state from which a branch was forked.
"""

from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from msgspec import structs

from rayft._lazy_modules import LazyModule
from rayft.actors.database.auth.roles import EVERY_DATABASE, HOME_DATABASE
from rayft.actors.database.auth.users import Users
from rayft.actors.database.databases.directory import DatabaseRecord
from rayft.actors.database.execution.context import OpenTransaction
from rayft.actors.database.execution.database import ServerDatabase
from rayft.actors.database.execution.databases import Databases
from rayft.actors.database.rpc.requests import ReadPart
from rayft.actors.database.storage.damage import DamageError
from rayft.bolt import status as codes
from rayft.graph.authorization.privileges import Restrictions
from rayft.graph.errors import ErrorText, GraphError
from rayft.graph.storage.store import Root

if TYPE_CHECKING:
    from rayft.graph.branches import conflicts, hidden_since
    from rayft.graph.branches.merge import BranchMerge
else:
    conflicts = LazyModule("rayft.graph.branches.conflicts")
    hidden_since = LazyModule("rayft.graph.branches.hidden_since")

# A commit is compared in the state machine's thread. So that is done only for the newest
# branches, and for fewer if it is large. For the others, it counts as one of hidden data.
_COMPARED_BRANCHES_MAX: Final = 32
_COMPARED_ENTITIES_MAX: Final = 1 << 22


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
    index, checked_restrictions = branch.checked_users
    if view is None or view.index != index:
        checked_restrictions = frozenset()
    if restrictions in checked_restrictions:
        return
    parent_root = parent.recent_root() if view is None else view.root
    roots = base.recent_root(), parent_root
    if _has_lost_hidden(branch.record, *roots, restrictions) or hidden_since.has_hidden_since(
        *roots, restrictions
    ):
        raise _needs_read_past_error(branch.record)
    if view is not None:
        branch.checked_users = view.index, checked_restrictions | {restrictions}


def check_merge(
    branch: DatabaseRecord,
    sides: conflicts.Sides,
    restrictions: Restrictions,
    plan: Callable[[], BranchMerge],
) -> None:
    """Raise ``GraphError`` if conflicts may show or restore what was hidden and then deleted."""
    if _has_lost_hidden(branch, sides.base, sides.parent, restrictions):
        if plan().conflict_count:
            raise _needs_read_past_error(branch)
    elif hidden_since.has_hidden_since(sides.base, sides.parent, restrictions):
        planned = plan()
        is_cut = len(planned.conflicts) < planned.conflict_count
        if is_cut or conflicts.Reason.DELETED_IN_PARENT in {c.reason for c in planned.conflicts}:
            raise _needs_read_past_error(branch)


def _has_lost_hidden(
    branch: DatabaseRecord, base: Root, parent: Root, restrictions: Restrictions
) -> bool:
    """Whether the parent may have deleted data of the base while it was hidden from a user."""
    tested = hidden_since.tested_names(restrictions)
    if branch.hidden_by is None:
        return bool(tested) and hidden_since.has_lost_any(base, parent)
    return not tested.isdisjoint(branch.hidden_by)


def _needs_read_past_error(branch: DatabaseRecord) -> GraphError:
    return GraphError(
        ErrorText(
            f"The branch '{branch.name}' may still have data that '{branch.parent_names[0]}' has "
            "since hidden from this user, so this needs the privilege READ PAST.",
            f"UPDATE BRANCH `{branch.name}` ON CONFLICT KEEP PARENT brings the branch up to date.",
        ),
        code=codes.FORBIDDEN,
    )


def watched_names(databases: Databases, users: Users, database: ServerDatabase) -> frozenset[str]:
    """The labels and keys that privileges test in a database; none unless it has branches."""
    if database not in databases.branched or not (tested := users.tested_names):
        return frozenset()
    places = database.record.number, EVERY_DATABASE, HOME_DATABASE
    names = frozenset[str]().union(*(tested.get(place, ()) for place in places))
    return names if names and databases.directory.branches_of(database.record) else frozenset()


def note_deletions(
    databases: Databases, parent: ServerDatabase, root: Root | None, names: frozenset[str]
) -> None:
    """Extend the ``hidden_by`` of a parent's branches for the step from its view to ``root``.

    Whatever cannot be compared, because a graph is damaged, may have been hidden.
    """
    step = None
    with suppress(DamageError):
        step = None if root is None else hidden_since.ParentStep(parent.view(), root, names)
    count = 1 if step is None else step.entity_count
    if not count:
        return
    # ``age`` is 0 for the newest branch. Without a comparison, all tested names are recorded.
    for age, branch in enumerate(reversed(databases.with_branches(parent)[1:])):
        assert branch.base is not None, "it is a branch"
        if (recorded_names := branch.record.hidden_by) is None:
            continue
        hiding_names = names.difference(recorded_names)
        has_time = age < _COMPARED_BRANCHES_MAX and age * count < _COMPARED_ENTITIES_MAX
        if hiding_names and step and has_time:
            with suppress(DamageError):
                hiding_names = frozenset(step.hiding_names(branch.base.view(), hiding_names))
        if hiding_names:
            hidden_by = tuple(sorted(hiding_names.union(recorded_names)))
            databases.update_record(branch, structs.replace(branch.record, hidden_by=hidden_by))
