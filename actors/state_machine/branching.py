"""The leader's execution of statements about branches: rights, merges, and expiry.

A merge is worked out and applied in the state machine's thread, on the heads of the branch and its
parent. One log entry has its write sets and the change of the directory that renews the branch.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Final

import numpy as np
from msgspec import structs

from rayft.actors import formats
from rayft.actors.databases.branches import decide_branch, expired, find_branch
from rayft.actors.databases.changes import (
    BranchChange,
    BranchConflicts,
    Circumstances,
    CreateBranch,
    DropBranch,
    IfTaken,
    MergeBranch,
    refused,
)
from rayft.actors.databases.directory import DatabaseRecord, DirectoryChange
from rayft.actors.databases.positions import position_of
from rayft.actors.execution.context import RequestContext
from rayft.actors.execution.database import Database
from rayft.actors.execution.executor import Executor
from rayft.actors.execution.failures import no_room
from rayft.actors.past.states import State
from rayft.actors.rpc.replies import Status
from rayft.actors.rpc.requests import Request
from rayft.actors.state_machine import log_commands
from rayft.actors.state_machine.log_commands import NOBODY, BranchMerged, DatabasesChanged
from rayft.actors.state_machine.past.requested_states import PastStates
from rayft.actors.state_machine.replica import Replica
from rayft.actors.state_machine.writer import Writer, done, transaction_id
from rayft.bolt import status as codes
from rayft.bolt.packer import Packer
from rayft.graph.branches.diff import alive, same_property
from rayft.graph.branches.merge import Conflict, Merge, Reason, merge
from rayft.graph.cypher.syntax.privileges import PrivilegeAction
from rayft.graph.errors import ConflictError, GraphError
from rayft.graph.privileges import Restrictions
from rayft.graph.restricted.view import restricted
from rayft.graph.rights import Right
from rayft.graph.storage import write_set as w
from rayft.graph.storage.store import Root

__all__ = ["Branching"]

_P: Final = PrivilegeAction
_PACKER: Final = Packer()
_CONFLICTS_IN_ERROR: Final = 10
_SCHEMA_PRIVILEGES: Final = {
    w.CreateIndex: _P.CREATE_INDEX,
    w.DropIndex: _P.DROP_INDEX,
    w.CreateConstraint: _P.CREATE_CONSTRAINT,
    w.DropConstraint: _P.DROP_CONSTRAINT,
}


class Branching:
    """Executes statements about branches, in the turn that the queue of commands gives them.

    ``resume`` queues a statement again, with what a reader thread has worked out for it.
    """

    def __init__(
        self,
        replica: Replica,
        executor: Executor,
        writer: Writer,
        states: PastStates,
        resume: Callable[[RequestContext, object], None],
    ) -> None:
        self._states = states
        self._resume = resume
        self._replica = replica
        self._executor = executor
        self._writer = writer

    def execute(
        self, context: RequestContext, change: BranchChange, given: Circumstances, prepared: object
    ) -> None:
        """Propose a statement's result, or answer it. Raises ``GraphError``."""
        replica, request = self._replica, context.request
        directory = replica.databases.directory
        formats.require(formats.DATABASES, replica.format, "A branch")
        record, name = find_branch(change, directory, self._executor.guard.home_database(request))
        self._authorize(request, change, record, directory.named(name))
        decided = decide_branch(change, record, name, directory, given)
        if decided is None:
            self._answer(context, "unchanged")
            return
        parent = replica.databases.named(record.name)
        self._writer.turn()  # or a stream of such statements would hold up writes for good
        if decided.stored:
            self._check_parent(parent)
        if isinstance(change, CreateBranch) and change.as_of:
            position = position_of(change.as_of)
            if not isinstance(prepared, State):
                self._states.request(context, parent, position, partial(self._resume, context))
                return
            self._states.confirm(parent, prepared, position)
            decided = structs.replace(decided, as_of=prepared.last_index)
        if isinstance(change, MergeBranch):
            self._merge(context, parent, replica.databases.named(name), decided)
        elif isinstance(change, BranchConflicts):
            _, rows = self._plan(context, parent, replica.databases.named(name))
            self._answer(context, rows)
        else:
            changed = DatabasesChanged(decided, transaction_id(context))
            self._writer.propose_directory(log_commands.encode_databases(changed), [done(context)])

    def drop_expired(self) -> None:
        """Propose to drop the branches whose time is over by this leader's clock."""
        now_ms = int(self._executor.runtime.time_of_day() * 1000)
        if (change := expired(self._replica.databases.directory, now_ms)) is not None:
            payload = log_commands.encode_databases(DatabasesChanged(change, NOBODY))
            self._writer.propose_directory(payload, [])

    def _answer(self, context: RequestContext, value: Any) -> None:
        reply = context.reply(Status.DONE, self._replica.applied_index, _PACKER.pack(value))
        self._executor.reply(context, reply)

    def _authorize(
        self,
        request: Request,
        change: BranchChange,
        parent: DatabaseRecord,
        branch: DatabaseRecord | None,
    ) -> None:
        guard = self._executor.guard
        if isinstance(change, MergeBranch | BranchConflicts):
            right = Right.WRITE if isinstance(change, MergeBranch) else Right.READ
            guard.authorize(request, parent, right)
            return
        is_creation = isinstance(change, CreateBranch)
        discards = not isinstance(change, CreateBranch) or change.if_taken is IfTaken.REPLACE
        is_foreign = branch is not None and branch.owner != guard.name(request)
        if discards and is_foreign:
            guard.require(request, _P.DROP_DATABASE)
        may_drop = isinstance(change, DropBranch) and guard.may(request, _P.DROP_DATABASE)
        if is_creation or not may_drop:
            guard.authorize(request, parent, _P.BRANCH)

    def _check_parent(self, parent: Database) -> None:
        """Raise ``GraphError`` unless a branch can begin from a database now."""
        if not parent.is_available:
            raise parent.unavailable()
        if self._writer.room.disk_refusal:
            raise no_room(self._writer.room.disk_refusal)
        if source := parent.head.changes.following:
            raise refused(
                f"The database '{parent.name}' follows the one at {source}, which gives out its "
                "ids. Create the branch there"
            )

    # ----------------------------------------------------------------- merging

    def _plan(
        self, context: RequestContext, parent: Database, branch: Database
    ) -> tuple[Merge, list[list[Any]]]:
        """Work out a merge, and the rows of those of its conflicts that the user may see."""
        assert branch.base is not None, "it is a branch"
        clock = self._executor.runtime.clock

        def check() -> None:
            if clock() > context.deadline:
                raise GraphError(
                    "The merge has taken longer than a query may run "
                    "(--query_execution_timeout_sec). Nothing was done.",
                    code="Neo.ClientError.Transaction.TransactionTimedOutClientConfiguration",
                )

        roots = branch.base.recent_root(), parent.head, branch.head
        planned = merge(*roots, check)
        restrictions = self._executor.guard.restrictions(context.request, parent.record)
        seen = _visible(planned.conflicts, roots[1], roots[2], restrictions)
        return planned, list(map(_row, seen))

    def _merge(
        self, context: RequestContext, parent: Database, branch: Database, renewal: DirectoryChange
    ) -> None:
        request, guard, writer = context.request, self._executor.guard, self._writer
        parent.check_writable()
        self._replica.take_lead(parent)
        planned, rows = self._plan(context, parent, branch)
        if planned.conflict_count:
            raise _conflict(branch.name, rows)
        kinds = {type(step) for write_set in planned.write_sets for step in write_set.steps}
        for kind, action in _SCHEMA_PRIVILEGES.items():
            if kind in kinds:
                guard.authorize(request, parent.record, action)
        restrictions = guard.restrictions(request, parent.record)
        try:
            encoded = writer.apply_merge(context, parent, planned.write_sets, restrictions)
        except ConflictError:  # a restricted user is told that a hidden entity does not exist
            raise GraphError(
                "The branch has changed something that is hidden from this user. Somebody who can "
                "see it must merge the branch. Nothing was done.",
                code=codes.FORBIDDEN,
            ) from None
        changed = DatabasesChanged(renewal, transaction_id(context))
        payload = log_commands.encode_merge(BranchMerged(changed, tuple(encoded)))
        writer.propose_directory(payload, [done(context)], [parent])


def _visible(
    conflicts: list[Conflict], parent: Root, branch: Root, restrictions: Restrictions | None
) -> list[Conflict]:
    """The conflicts that a user could find by reading the parent and the branch."""
    if restrictions is None or not restrictions.hides:
        return conflicts
    ours, theirs = (restricted(root, restrictions, writes=False) for root in (parent, branch))

    def is_visible(conflict: Conflict) -> bool:
        if conflict.id is None:
            return True
        ids, of_nodes = np.array([conflict.id], dtype=np.int64), conflict.of_nodes
        if conflict.name is not None:
            return not same_property(ours, theirs, ids, conflict.name, of_nodes, lambda: None)[0]
        return bool(alive(ours, ids, of_nodes)[0] or alive(theirs, ids, of_nodes)[0])

    return list(filter(is_visible, conflicts))


def _row(conflict: Conflict) -> list[Any]:
    """A row of SHOW BRANCH CONFLICTS."""
    entity = "node" if conflict.of_nodes else "relationship"
    kind = "schema" if conflict.reason is Reason.SCHEMA else entity
    return [kind, conflict.id, conflict.name, conflict.reason.value]


def _conflict(branch: str, rows: list[list[Any]]) -> GraphError:
    lines = [
        f"{entity}{'' if id is None else f' {id}'}{f' `{name:.100}`' if name else ''}: {reason}"
        for entity, id, name, reason in rows[:_CONFLICTS_IN_ERROR]
    ]
    listed = "\n".join(lines) or "The conflicts are in data that is hidden from this user."
    return GraphError(
        f"The branch '{branch}' and its parent have changed the same things. Nothing was done. "
        f"SHOW BRANCH CONFLICTS `{branch}` lists them all. Make the two sides agree, or reset the "
        f"branch.\n{listed}",
        code=codes.MERGE_CONFLICT,
    )
