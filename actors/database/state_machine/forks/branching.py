"""Executes statements about branches on the leader: their privileges, merges and expiry.

A merge of large graphs is computed, and applied to a fork of the parent, in a query thread. The
state machine's thread then checks that it is still valid (``graph/branches/prepared_merge.py``). If
concurrent writes have invalidated it twice, or the graphs are small, that thread computes the merge
itself. One log entry holds the merge's write sets and resets the branch.

An update is the same merge, but its entry applies the write sets to the branch, after the reset.

A merge is three-way, as in Git: ``base`` is the graph from which the branch began, ``ours`` is the
parent's graph, and ``theirs`` the branch's. A *head* includes uncommitted writes, and a *view* does
not. A merge is computed *beside* if that happens in a query thread. Its *premises* are the facts
that must not change meanwhile. The *past* is a database's time-travel history.

The entry point is ``Branching.execute``. It handles CREATE BRANCH, DROP BRANCH, MERGE BRANCH,
UPDATE BRANCH, SHOW BRANCH STATUS and SHOW BRANCH CONFLICTS.
"""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from msgspec import structs

from rayft._lazy_modules import LazyModule
from rayft.actors.base import limits
from rayft.actors.base.confinement import MACHINE, confined_to
from rayft.actors.database.databases.branches import decide_branch, expired, find_branch
from rayft.actors.database.databases.changes import (
    BranchChange,
    BranchConflicts,
    BranchStatus,
    Circumstances,
    CreateBranch,
    DropBranch,
    IfTaken,
    MergeBranch,
    MergeReviewed,
    UpdateBranch,
    UpdateReviewed,
    refused,
)
from rayft.actors.database.databases.directory import DatabaseRecord, DirectoryChange
from rayft.actors.database.databases.positions import position_of
from rayft.actors.database.execution.context import RequestContext
from rayft.actors.database.execution.database import ServerDatabase
from rayft.actors.database.execution.failures import no_room
from rayft.actors.database.execution.older_branches import check_merge
from rayft.actors.database.execution.responder import Responder
from rayft.actors.database.execution.rights import PrivilegeGuard
from rayft.actors.database.execution.wall_clock import WallClock
from rayft.actors.database.past.authors import REVERTS
from rayft.actors.database.past.states import PastState
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import Request
from rayft.actors.database.state_machine import log_commands
from rayft.actors.database.state_machine.commit.entry import done, transaction_id
from rayft.actors.database.state_machine.commit.writer import Writer
from rayft.actors.database.state_machine.forks.background_work import BackgroundWork
from rayft.actors.database.state_machine.forks.merge_writes import (
    ATTEMPTS_BESIDE_MAX,
    MergeAttempt,
    MergePreparer,
    hidden,
    hidden_as_forbidden,
    write_of,
)
from rayft.actors.database.state_machine.forks.past_states import PastStates
from rayft.actors.database.state_machine.log_commands import (
    NOBODY,
    BranchMerged,
    BranchUpdated,
    DatabasesChanged,
)
from rayft.actors.database.state_machine.replica import Replica
from rayft.bolt import status as codes
from rayft.bolt.packer import Packer
from rayft.graph.authorization.privileges import Restrictions
from rayft.graph.authorization.rights import Right
from rayft.graph.cypher.syntax.privileges import PrivilegeAction
from rayft.graph.errors import ConflictError, ConstraintError, GraphError
from rayft.graph.storage.write_set_codec import encode

if TYPE_CHECKING:
    from rayft.actors.database.past import undoing
    from rayft.actors.database.rpc import conflict_rows
    from rayft.actors.database.state_machine.forks import later_commits
    from rayft.graph.branches import (
        assignments,
        automation,
        conflicts,
        diff,
        merged_constraints,
        review,
    )
    from rayft.graph.branches import merge as merging
    from rayft.graph.branches.cells import Check
    from rayft.graph.branches.merge import BranchMerge
    from rayft.graph.branches.prepared_merge import PreparedMerge
else:
    undoing = LazyModule("rayft.actors.database.past.undoing")
    assignments = LazyModule("rayft.graph.branches.assignments")
    automation = LazyModule("rayft.graph.branches.automation")
    conflict_rows = LazyModule("rayft.actors.database.rpc.conflict_rows")
    conflicts = LazyModule("rayft.graph.branches.conflicts")
    diff = LazyModule("rayft.graph.branches.diff")
    later_commits = LazyModule("rayft.actors.database.state_machine.forks.later_commits")
    merged_constraints = LazyModule("rayft.graph.branches.merged_constraints")
    merging = LazyModule("rayft.graph.branches.merge")
    review = LazyModule("rayft.graph.branches.review")


_P: Final = PrivilegeAction
_PACKER: Final = Packer()
_UNCHANGED: Final = _PACKER.pack("unchanged")
# The statements that plan a merge.
_Merging = MergeBranch | UpdateBranch | BranchConflicts


@confined_to(MACHINE)
class Branching:
    """Executes statements about branches when ``CommandQueue`` reaches them.

    ``resume`` queues a statement again, with the result that a query thread has computed for it.
    """

    def __init__(
        self,
        replica: Replica,
        writer: Writer,
        states: PastStates,
        background_work: BackgroundWork,
        responder: Responder,
        guard: PrivilegeGuard,
        preparer: MergePreparer,
        wall_clock: WallClock,
        resume: Callable[[RequestContext, object], None],
    ) -> None:
        self._background_work = background_work
        self._responder = responder
        self._guard = guard
        self._preparer = preparer
        self._wall_clock = wall_clock
        self._states = states
        self._resume = resume
        self._replica = replica
        self._databases = replica.databases
        self._writer = writer

    def execute(
        self, context: RequestContext, change: BranchChange, given: Circumstances, prepared: object
    ) -> None:
        """Run a branch command, and propose its change, if any, to Raft. Raises ``GraphError``.

        ``prepared`` is what a query thread has computed for an earlier call with this request, if
        anything: a past state for CREATE BRANCH ... AS OF, or a ``MergeAttempt``.
        """
        request = context.request
        directory = self._databases.directory
        record, name = find_branch(change, directory, self._guard.home_database(request))
        self._databases.check_held(name)
        self._authorize(request, change, record, directory.named(name))
        directory_change = decide_branch(change, record, name, directory, given)
        if directory_change is None:
            self._answer(context, "unchanged")
            return
        if isinstance(change, BranchStatus):
            self._answer_status(context, self._databases.named(name))
            return
        parent = self._databases.named(record.name)
        parent.check_not_moving()
        self._writer.run_pending()  # otherwise a stream of such statements would starve writes
        if directory_change.stored:
            self._check_parent(parent)
        if isinstance(change, CreateBranch) and change.as_of:
            position = position_of(change.as_of)
            if not isinstance(prepared, PastState):
                self._states.request(context, parent, position, partial(self._resume, context))
                return
            self._states.confirm(parent, prepared, position)
            stored = tuple(structs.replace(one, is_of_past=True) for one in directory_change.stored)
            directory_change = structs.replace(
                directory_change, stored=stored, as_of=prepared.last_index
            )
        if isinstance(change, _Merging):
            self._merge(context, change, self._databases.named(name), directory_change, prepared)
        else:
            changed = DatabasesChanged(directory_change, transaction_id(context))
            self._writer.propose_directory(log_commands.encode(changed), [done(context)])

    def drop_expired(self) -> None:
        """Propose to drop the branches that have expired according to this leader's clock."""
        earliest_ms = self._wall_clock.earliest_ms
        if (change := expired(self._databases.directory, earliest_ms)) is not None:
            payload = log_commands.encode(DatabasesChanged(change, NOBODY))
            self._writer.propose_directory(payload, [])

    def _answer(self, context: RequestContext, value: Any) -> None:
        reply = context.reply(Status.DONE, self._replica.applied_index, _PACKER.pack(value))
        self._responder.reply(context, reply)

    def _authorize(
        self,
        request: Request,
        change: BranchChange,
        parent: DatabaseRecord,
        branch: DatabaseRecord | None,
    ) -> None:
        """Raise ``GraphError`` unless the user may run this statement on the parent and branch."""
        guard = self._guard
        if isinstance(change, BranchConflicts | BranchStatus):
            guard.authorize(request, parent, Right.READ)
            return
        if isinstance(change, DropBranch) and guard.may(request, _P.DROP_DATABASE):
            return
        # A merge also resets the branch, so the checks below apply to it, too.
        if isinstance(change, MergeBranch):
            guard.authorize(request, parent, Right.WRITE)
        guard.authorize(request, parent, _P.BRANCH)
        if isinstance(change, CreateBranch) and change.as_of:
            guard.authorize(request, parent, _P.READ_PAST)
        discards = not isinstance(change, CreateBranch) or change.if_taken is IfTaken.REPLACE
        if branch is None or not discards:
            return
        is_frozen = branch.read_only and isinstance(change, DropBranch)
        # Discarding another user's branch, or dropping a read-only one, needs DROP DATABASE.
        if is_frozen or branch.owner != guard.identity(request):
            guard.require(request, _P.DROP_DATABASE)
        self._databases.named(branch.name).check_not_read_only()

    def _check_parent(self, parent: ServerDatabase) -> None:
        """Raise ``GraphError`` unless a branch can begin from a database now."""
        if not parent.is_available:
            raise parent.unavailable()
        if self._writer.room.disk_refusal:
            raise no_room(self._writer.room.disk_refusal)
        if source := parent.head.changes.following:
            raise refused(
                f"The database '{parent.name}' is a standby that follows the one at {source}, and "
                "a standby cannot have branches. Create the branch there"
            )

    # ----------------------------------------------------------------- reviews

    def _reviewer(self, request: Request, parent: DatabaseRecord, check: Check) -> review.Reviewer:
        restrictions = self._guard.restrictions(request, parent)
        return review.Reviewer(restrictions, self._guard.sees_schema(request, parent), check)

    def _answer_status(self, context: RequestContext, branch: ServerDatabase) -> None:
        """Answer with the row of SHOW BRANCH STATUS."""
        parent = branch.parent
        base = branch.base
        assert parent is not None and base is not None, "it is a branch"
        for database in (parent, branch):
            if not database.is_available:
                raise database.unavailable()
        parent.used_at = branch.used_at = context.deadline  # so that neither is closed
        ours = parent.view()
        theirs = branch.view()
        is_of_past = branch.record.is_of_past
        with_names = self._guard.may(context.request, _P.TRIGGER, parent.record)

        def work() -> None:
            check = self._background_work.limits_check(context)
            reviewer = self._reviewer(context.request, parent.record, check)
            start = base.recent_root()
            branch_changes = diff.diff(start, theirs, check)
            changes = reviewer.count(branch_changes)
            parent_change_count = reviewer.count(diff.diff(start, ours, check))
            parent_change_count += len(automation.differing_triggers(start, ours))
            warnings = automation.warnings(ours, theirs, with_names=with_names)
            if (
                changes
                and parent_change_count
                and (count := reviewer.count_made_in(ours, branch_changes))
            ):
                warnings.append(
                    f"The parent already has {count:,} of the {changes:,} changes in this branch, "
                    "so a merge does not make those."
                )
            self._answer(context, [changes, parent_change_count, warnings, is_of_past])

        if _is_large(parent, branch):
            self._background_work.run(context, work)
        else:
            work()

    # ----------------------------------------------------------------- merging

    def _merge(
        self,
        context: RequestContext,
        change: _Merging,
        branch: ServerDatabase,
        renewal: DirectoryChange,
        earlier: object,
    ) -> None:
        """Execute a merge or an update, or list the conflicts.

        ``earlier`` is the attempt that a query thread has computed, if any. It is used if it is
        still valid. ``renewal`` resets the branch after the merge.

        The steps are:

        1. Commit the earlier attempt, if its premises still hold.
        2. Decide whether to compute the merge in a query thread (``is_beside``) or here.
        3. In ``work``, check that the changes are those that were reviewed (``state`` is their
           digest), and plan the merge. If the branch holds reverts, the plan must also respect the
           parent's commits since those were checked (``later``).
        4. Propose the result, or queue the statement again with the finished attempt.
        """
        parent = self._lead_both(change, branch)
        restrictions = self._guard.restrictions(context.request, _written_database(change, branch))
        reverts = branch.record.reverts
        premises = branch, branch.version, self._databases.exchange_count, restrictions, reverts
        attempts = 0
        state = change.state if isinstance(change, MergeReviewed) else None
        propose = partial(self._propose, context, change, branch, restrictions, renewal)
        later = None
        if isinstance(earlier, MergeAttempt):
            attempts = earlier.number
            if earlier.premises == premises:
                state = None  # that attempt has checked it
                if earlier.commit(parent.head, partial(propose, earlier.later)):
                    return
            later = earlier.later if earlier.premises[-1] == reverts else None
        is_beside = attempts < ATTEMPTS_BESIDE_MAX and _is_large(parent, branch)
        if reverts is not None and (later is None or attempts < ATTEMPTS_BESIDE_MAX):
            is_beside = True  # the past may take long to read
            since = later_commits.checked_index(self._states.window_of(parent), reverts)
            later = later_commits.LaterCommits(self._states.window_of, parent, since, reverts)
        # A background merge starts from the committed graphs, because the uncommitted writes in the
        # heads may be undone before it ends.
        ours, theirs = (one.view() if is_beside else one.head for one in (parent, branch))
        base = branch.base
        ids = branch.ids
        assert base is not None and ids is not None, "this server leads the branch"
        keep = "" if isinstance(change, BranchConflicts) else change.keep
        hiding = self._guard.past_restrictions(context.request, parent.record)
        with_names = self._guard.may(context.request, _P.TRIGGER, parent.record)
        window = self._states.window_of(parent)

        def work() -> PreparedMerge | None:
            check = self._background_work.limits_check(context)
            start = base.recent_root()
            reviewer = self._reviewer(context.request, parent.record, check)
            if state is not None:
                if reviewer.state(diff.diff(start, theirs, check)) != state:
                    raise _branch_changed_error(branch.name, state)
                if not reviewer.sees_schema and diff.rules_of(start) != diff.rules_of(theirs):
                    raise hidden()
            if isinstance(change, MergeBranch):
                _check_definitions(branch.name, conflicts.Sides(start, ours, theirs), with_names)
            assigned = None
            if later is not None:
                assigned = later.read(check) if is_beside else later.up_to_head()
            plan = partial(merging.merge, start, ours, theirs, check, restrictions=restrictions)
            plan = partial(plan, assigned=assigned)
            if window is not None:
                plan = partial(plan, has_undone=partial(undoing.has_undone, window, check))
            if hiding is not None and keep != "parent":
                check_merge(branch.record, conflicts.Sides(start, ours, theirs), hiding, plan)
            if isinstance(change, UpdateReviewed):
                _check_reviewed(branch.name, plan(), reviewer.sees_schema, change.state)
            winner = merging.Winner(conflicts.Side(keep), ids) if keep else None
            return self._prepare_merge(context, change, branch, plan(winner=winner), restrictions)

        if is_beside:
            parent.used_at = branch.used_at = context.deadline  # so that neither is closed
            premises = branch, branch.view_version, *premises[2:]
            self._run_beside(context, work, partial(MergeAttempt, attempts + 1, premises, later))
        elif (prepared := work()) is not None:
            propose(later, prepared)

    def _lead_both(self, change: _Merging, branch: ServerDatabase) -> ServerDatabase:
        """Make a branch and its parent ready for a merge, and return the parent."""
        parent = branch.parent
        assert parent is not None, "it is a branch"
        if not branch.is_available:
            raise branch.unavailable()
        if isinstance(change, MergeBranch):
            parent.check_writable()
        self._replica.take_lead(parent)  # it may have been closed while only the branch was in use
        self._replica.take_lead(branch)
        if change.keeps_writes and branch.head.triggers.backlog_count:
            raise ConflictError(
                f"Triggers have yet to run in '{branch.name}', and their writes would be left "
                "out. Nothing was done; try again. SHOW TRIGGERS shows the backlog there."
            )
        return parent

    def _run_beside(
        self,
        context: RequestContext,
        work: Callable[[], PreparedMerge | None],
        attempt_of: Callable[[PreparedMerge], MergeAttempt],
    ) -> None:
        """Run ``work`` in a query thread, and queue the statement again with its result."""

        def run() -> None:
            if (prepared := work()) is not None:
                self._background_work.submit(partial(self._resume, context, attempt_of(prepared)))

        self._background_work.run(context, run)

    def _prepare_merge(
        self,
        context: RequestContext,
        change: _Merging,
        branch: ServerDatabase,
        planned: BranchMerge,
        restrictions: Restrictions | None,
    ) -> PreparedMerge | None:
        """Prepare a merge, or answer with its conflicts, in any thread."""
        assert branch.parent is not None, "it is a branch"
        request = context.request
        parent = branch.parent.record
        written = _written_database(change, branch)
        if change.keeps_writes and not (planned.conflict_count or planned.twins):
            # Most merges violate no constraint, so try that before searching for violations.
            with suppress(ConstraintError):
                return self._preparer.prepare(request, written, planned, restrictions)
        merged_constraints.check_constraints(planned)
        sees_schema = self._guard.sees_schema(request, parent)
        if isinstance(change, BranchConflicts):
            self._answer(context, conflict_rows.encode_rows(planned, sees_schema))
            return None
        if planned.conflict_count and not planned.visible.has_hidden:
            raise conflict_rows.conflict_error(
                branch.name, planned, sees_schema, is_reviewed=isinstance(change, MergeReviewed)
            )
        return self._preparer.prepare(request, written, planned, restrictions)

    def _propose(
        self,
        context: RequestContext,
        change: _Merging,
        branch: ServerDatabase,
        restrictions: Restrictions | None,
        renewal: DirectoryChange,
        later: later_commits.LaterCommits | None,
        prepared: PreparedMerge,
    ) -> None:
        """Propose the log entry of a prepared merge or update, which also resets the branch."""
        parent = branch.parent
        assert parent is not None, "it is a branch"
        window = self._states.window_of(parent)
        reverts = branch.record.reverts
        # ``ranges`` are the parent's commits that the branch has reverted, as pairs of bookmarks.
        is_kept = reverts is not None and later_commits.kept_ranges(window, reverts)
        ranges = later.ranges_in_force if later is not None and is_kept else ()
        if isinstance(change, UpdateBranch) and reverts is not None and window is not None:
            checked = later_commits.checked_now(window, ranges)
            record = structs.replace(renewal.stored[0], reverts=checked)
            renewal = structs.replace(renewal, stored=(record,))
        changed = DatabasesChanged(renewal, transaction_id(context))
        if isinstance(change, UpdateBranch):
            payload = log_commands.encode(BranchUpdated(changed, _update_of(branch, prepared)))
            self._writer.propose_directory(payload, [done(context)])
            return
        context.name_operation("merge", branch=branch.name)
        if ranges:
            context.add_metadata({REVERTS: [list(ends) for ends in ranges]})
        write = write_of(context, prepared, restrictions)
        if window is not None:  # a diff does not show what the branch's commits have only found
            confirmed = self._assigned_in(branch)
            confirmed.extend(write.confirmed or assignments.Assignments())
            write.confirmed = confirmed if ranges or not confirmed.is_empty else None
        with hidden_as_forbidden():
            encoded = self._writer.commit_alone(parent, write)
        payload = log_commands.encode(BranchMerged(changed, tuple(encoded)))
        body = b"" if write.parts or ranges else _UNCHANGED
        answer = context, partial(context.reply, Status.DONE, body=body)
        self._writer.propose_directory(payload, [answer], [parent], {parent: [context]})

    def _assigned_in(self, branch: ServerDatabase) -> assignments.Assignments:
        """Return the values that a branch's commits have set or relied on, proposed ones too."""
        assigned = self._replica.pasts.branches.read(branch.record.number)
        if assigned is None:
            assigned = assignments.Assignments()
            assigned.is_incomplete = True
        for _, write_set in branch.uncommitted:
            if write_set.confirmed:
                assigned.add_encoded(write_set.confirmed)
        return assigned


def _written_database(change: _Merging, branch: ServerDatabase) -> DatabaseRecord:
    """The database that gets the write sets, and in which the user needs the rights for them."""
    assert branch.parent is not None, "it is a branch"
    return branch.record if isinstance(change, UpdateBranch) else branch.parent.record


def _update_of(branch: ServerDatabase, merge: PreparedMerge) -> tuple[bytes, ...]:
    """Encode the write sets of an update. Raises ``GraphError`` if servers could not apply them."""
    assert branch.parent is not None and branch.base is not None, "it is a branch"
    parent = branch.parent.head
    own = automation.own_automation(conflicts.Sides(branch.base.recent_root(), parent, branch.head))
    trial = parent.fork()
    for write_set in (*merge.write_sets, *own):
        trial.apply(write_set)
    return (*(merge.encoded or map(encode, merge.write_sets)), *map(encode, own))


def _is_large(*databases: ServerDatabase) -> bool:
    sizes = (one.head.node_count + one.head.relationship_count for one in databases)
    return max(sizes) > limits.LONG_WRITE_ROWS_MIN


def _check_reviewed(branch: str, undecided: BranchMerge, sees_schema: bool, state: str) -> None:
    """Raise ``GraphError`` unless the list with the digest ``state`` has all present conflicts."""
    merged_constraints.check_constraints(undecided)
    listed = conflict_rows.encode_rows(undecided, sees_schema)
    if conflict_rows.state_of(listed) != state:
        raise GraphError(
            f"The conflicts of '{branch}' are not those that were reviewed. Nothing was done. "
            "Review them again.",
            code=codes.BRANCH_CHANGED,
        )
    if len(listed) < undecided.conflict_count:
        raise refused(
            f"The branch '{branch}' has more conflicts than SHOW BRANCH CONFLICTS lists. To "
            "resolve them all unseen, run UPDATE BRANCH ... ON CONFLICT KEEP without AT STATE"
        )


def _branch_changed_error(branch: str, state: str) -> GraphError:
    # The present state is not named, so that nobody merges it without a look.
    return GraphError(
        f"The branch '{branch}' is not in the state {state!r}: its changes are not those that were "
        "reviewed. Nothing was done. Review them again.",
        code=codes.BRANCH_CHANGED,
    )


def _check_definitions(branch: str, sides: conflicts.Sides, with_names: bool) -> None:
    """Raise ``GraphError`` if a merge would discard the branch's own triggers or time to live."""
    if own := automation.unmerged_definitions(sides, with_names=with_names):
        raise refused(
            f"The branch '{branch}' has its own changes to {own}. A merge does not carry those, "
            "and would discard them. Make the same changes in the parent, or undo them in the "
            "branch"
        )
