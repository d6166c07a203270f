"""Turns a planned merge into a ``Write`` for the commit pipeline, checking its user's privileges.

``graph/branches/merge.py`` plans the merge. Both MERGE BRANCH (``branching.py``) and REVERT
DATABASE (``reverting.py``) commit through this module.

A merge is planned on a snapshot of the parent while other writes go on. ``MergeAttempt.commit``
then checks that none of those writes concerns it, and brings it up to the *head*, the leader's
newest graph.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from itertools import zip_longest
from typing import TYPE_CHECKING, Final, NamedTuple

from rayft._lazy_modules import LazyModule
from rayft.actors.database.databases.changes import refused
from rayft.actors.database.databases.directory import DatabaseRecord
from rayft.actors.database.execution.context import RequestContext
from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.actors.database.execution.rights import PrivilegeGuard
from rayft.actors.database.rpc.requests import Request
from rayft.actors.database.state_machine.commit.write import Write, WritePart
from rayft.bolt import status as codes
from rayft.graph.authorization.privileges import Restrictions
from rayft.graph.authorization.restricted.view import restricted
from rayft.graph.cypher.syntax.privileges import PrivilegeAction
from rayft.graph.errors import ConflictError, ConstraintError, GraphError
from rayft.graph.storage import write_set as w
from rayft.graph.storage.cdc.change_log import OFF
from rayft.graph.storage.schema import CLOSED_SCHEMA
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set_codec import encode
from rayft.graph.storage.writes.conflict_keys import conflict_keys

if TYPE_CHECKING:
    from rayft.actors.database.state_machine.forks.later_commits import LaterCommits
    from rayft.graph.branches import prepared_merge
    from rayft.graph.branches.merge import BranchMerge
    from rayft.graph.branches.prepared_merge import PreparedMerge
else:
    prepared_merge = LazyModule("rayft.graph.branches.prepared_merge")

# After this many attempts in a query thread, the state machine's thread computes a merge itself.
ATTEMPTS_BESIDE_MAX: Final = 2
_P: Final = PrivilegeAction
_SCHEMA_PRIVILEGES: Final = {
    w.CreateIndex: _P.CREATE_INDEX,
    w.DropIndex: _P.DROP_INDEX,
    w.CreateConstraint: _P.CREATE_CONSTRAINT,
    w.DropConstraint: _P.DROP_CONSTRAINT,
}
# The steps with which a merge suspends a closed schema. They need no privilege.
_REOPENING: Final = (
    w.DropConstraint(CLOSED_SCHEMA.name, False),
    w.CreateConstraint(CLOSED_SCHEMA.spec, False),
)


class MergeAttempt(NamedTuple):
    """A merge that a query thread has computed."""

    number: int  # counts the attempts, from 1
    premises: tuple[object, ...]  # the state besides the parent's graph that must not have changed
    later: LaterCommits | None  # for a revert, and for a branch that holds one
    merge: PreparedMerge

    def commit(self, head: Root, propose: Callable[[PreparedMerge], None]) -> bool:
        """Propose the merge and return True, unless the writes since its plan concern it."""
        if self.later is not None and self.later.missed().may_concern(self.merge.write_sets):
            return False
        # A violation here was caused by a later write. The next attempt reports it.
        with suppress(ConstraintError):
            if self.merge.catch_up(head):
                propose(self.merge)
                return True
        return False


class MergePreparer:
    """Checks and applies the write sets of merges. Any thread may call it."""

    def __init__(self, guard: PrivilegeGuard, settings: QuerySettings) -> None:
        self._guard = guard
        self._settings = settings

    def prepare(
        self,
        request: Request,
        written: DatabaseRecord,
        planned: BranchMerge,
        restrictions: Restrictions | None,
    ) -> PreparedMerge:
        """Apply a merge to a fork of the parent, with its user's rights. Raises ``GraphError``."""
        if planned.visible.has_hidden:
            raise hidden()
        ours = planned.sides.parent
        write_sets = planned.write_sets
        self._authorize_schema(request, written, write_sets)
        if not (written.is_branch or self._settings.allows_nested(written)) and any(
            write_set.holds_nested() for write_set in write_sets
        ):
            raise refused(
                "The changes have nested property values, or an index or constraint for them, and "
                f"'{written.name}' does not store such values. First run ALTER DATABASE "
                f"`{written.name}` SET OPTION nestedProperties true"
            )
        if planned.is_revert:  # an open transaction whose MERGE has not seen it must conflict
            planned.data.note_merged()
        keys = list(map(conflict_keys, write_sets))
        prepared = prepared_merge.PreparedMerge(
            ours, write_sets, keys, planned.restoration, planned.confirmed, planned.is_revert
        )
        # Change capture needs the head as of the commit, so no fork can be prepared for it.
        is_captured = ours.changes.mode != OFF
        # With constraints, the write sets are still applied to a fork below, to find violations.
        if is_captured and not (planned.constraints or ours.schema.is_closed):
            return prepared
        merged = ours.fork()
        with hidden_as_forbidden():
            for write_set in write_sets:
                planned.check()
                restricted(merged, restrictions, writes=True).apply(write_set)
        if not is_captured:
            prepared.encoded = tuple(map(encode, write_sets))
            prepared.merged = merged
        return prepared

    def _authorize_schema(
        self, request: Request, written: DatabaseRecord, write_sets: list[w.WriteSet]
    ) -> None:
        steps = (step for each in write_sets if each.has_schema for step in each.steps)
        kinds = {type(step) for step in steps if step not in _REOPENING}
        for kind, action in _SCHEMA_PRIVILEGES.items():
            if kind in kinds:
                self._guard.authorize(request, written, action)


def write_of(
    context: RequestContext, merge: PreparedMerge, restrictions: Restrictions | None
) -> Write:
    """The write that commits a prepared merge."""
    parts = [
        WritePart(write_set, keys, set(), encoded or b"")
        for write_set, keys, encoded in zip_longest(merge.write_sets, merge.keys, merge.encoded)
    ]
    return Write(
        context,
        parts,
        merge.merged,
        restrictions=restrictions,
        confirmed=merge.confirmed,
        is_revert=merge.is_revert,
    )


@contextmanager
def hidden_as_forbidden() -> Iterator[None]:
    """Raise ``hidden`` if the body of the ``with`` block writes to a hidden entity."""
    try:
        yield
    except ConflictError:
        # To a restricted user, a hidden entity appears not to exist, which is raised as a conflict.
        # Report the missing right instead.
        raise hidden() from None


def hidden() -> GraphError:
    """The error for changes that their user cannot see completely."""
    return GraphError(
        "These changes concern something that is hidden from this user. Somebody who can see it "
        "must run this statement. Nothing was done.",
        code=codes.FORBIDDEN,
    )
