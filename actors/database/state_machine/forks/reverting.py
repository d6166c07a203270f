"""Executes REVERT DATABASE and SHOW REVERT CONFLICTS on the leader.

A revert is a merge whose base is the later of two past states, and whose branch is the earlier one.
It is computed in a query thread, and checked and repeated as any merge is (``branching.py``). It
enters the log as an ordinary transaction, which names no past state. In a branch, its entry also
notes the range in the branch's record, so that the merge checks the same conflicts again.

For example, to undo the commits between the states A and B, the change from B back to A is merged
into the present graph. The pair (A, B) is the *range*. ``execute`` is called several times for one
statement: to get each of the two states, and after each attempt. An attempt's *premises* are the
facts that must not have changed when it is committed.
"""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from msgspec import structs

from rayft.actors.base.confinement import MACHINE, any_thread, confined_to
from rayft.actors.database.databases.changes import Revert, RevertConflicts, refused
from rayft.actors.database.databases.directory import SEPARATOR, DatabaseRecord, DirectoryChange
from rayft.actors.database.databases.positions import position_of
from rayft.actors.database.execution.context import RequestContext
from rayft.actors.database.execution.database import ServerDatabase
from rayft.actors.database.execution.databases import Databases
from rayft.actors.database.execution.past_access import PastAccess
from rayft.actors.database.execution.responder import Responder
from rayft.actors.database.execution.rights import PrivilegeGuard
from rayft.actors.database.past.states import PastState
from rayft.actors.database.past.undoing import is_undone
from rayft.actors.database.rpc import conflict_rows
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.state_machine import log_commands
from rayft.actors.database.state_machine.commit.cdc import check_not_following
from rayft.actors.database.state_machine.commit.entry import done, transaction_id
from rayft.actors.database.state_machine.commit.writer import Writer
from rayft.actors.database.state_machine.forks.background_work import BackgroundWork
from rayft.actors.database.state_machine.forks.later_commits import LaterCommits, checked_now
from rayft.actors.database.state_machine.forks.merge_writes import (
    ATTEMPTS_BESIDE_MAX,
    MergeAttempt,
    MergePreparer,
    hidden,
    hidden_as_forbidden,
    write_of,
)
from rayft.actors.database.state_machine.forks.past_states import PastStates
from rayft.actors.database.state_machine.log_commands import BranchReverted, DatabasesChanged
from rayft.actors.database.state_machine.progress import Progress
from rayft.bolt import status as codes
from rayft.bolt.packer import Packer
from rayft.graph.authorization.privileges import Restrictions
from rayft.graph.authorization.rights import Right
from rayft.graph.branches.assignments import Assignments
from rayft.graph.branches.conflicts import Side, Sides
from rayft.graph.branches.diff import diff, rules_of
from rayft.graph.branches.merge import BranchMerge, Winner, lacks_changes, merge
from rayft.graph.branches.merged_constraints import check_constraints
from rayft.graph.branches.prepared_merge import PreparedMerge
from rayft.graph.branches.review import Reviewer
from rayft.graph.cypher.syntax.privileges import PrivilegeAction
from rayft.graph.errors import ConflictError, ConstraintError, GraphError
from rayft.graph.storage.store import IdAllocator, Root

if TYPE_CHECKING:
    from rayft.graph.branches.cells import Check

# The merge of a branch names all its reverted ranges in its metadata, which is limited.
RANGES_MAX: Final = 1_000
_PACKER: Final = Packer()
_WINNERS: Final = {"present": Side.PARENT, "past": Side.BRANCH}


class _RevertProgress(NamedTuple):
    """The intermediate results that query threads have computed for a revert."""

    states: tuple[PastState, ...] = ()  # the earlier state, and then the later one
    attempt: MergeAttempt | None = None


class _RevertInputs(NamedTuple):
    """The inputs from which a query thread computes a revert."""

    context: RequestContext
    change: Revert
    past: PastAccess
    before: PastState
    after: PastState
    database: ServerDatabase
    target: ServerDatabase  # the database or branch that is written
    ids: IdAllocator
    restrictions: Restrictions | None


@confined_to(MACHINE)
class Reverting:
    """Executes reverts when ``CommandQueue`` reaches them.

    ``resume`` queues a statement again, with the result that a query thread has computed for it.
    """

    def __init__(
        self,
        progress: Progress,
        databases: Databases,
        take_lead: Callable[[ServerDatabase], None],
        writer: Writer,
        states: PastStates,
        background_work: BackgroundWork,
        responder: Responder,
        guard: PrivilegeGuard,
        preparer: MergePreparer,
        resume: Callable[[RequestContext, object], None],
    ) -> None:
        self._progress = progress
        self._databases = databases
        self._take_lead = take_lead
        self._writer = writer
        self._states = states
        self._background_work = background_work
        self._responder = responder
        self._guard = guard
        self._preparer = preparer
        self._resume = resume

    def execute(self, context: RequestContext, change: Revert, prepared: object) -> None:
        """Take the next step of a revert, or of listing its conflicts. Raises ``GraphError``."""
        database, target = self._authorized_databases(context, change)
        progress = prepared if isinstance(prepared, _RevertProgress) else _RevertProgress()
        positions = position_of(change.before), position_of(change.after)
        if len(progress.states) < len(positions):

            def resume_with_state(state: PastState) -> None:
                self._resume(context, _RevertProgress((*progress.states, state)))

            self._states.request(
                context, database, positions[len(progress.states)], resume_with_state
            )
            return
        for state, position in zip(progress.states, positions, strict=True):
            self._states.confirm(database, state, position)
        before, after = progress.states
        if before.start.log_index > after.start.log_index:
            raise refused(
                f"The state {change.before} is later than {change.after}. Name the earlier first"
            )
        self._writer.run_pending()  # otherwise a stream of such statements would starve writes
        self._take_lead(target)
        assert target.ids is not None, "this server leads"
        if not isinstance(change, RevertConflicts):
            if target is not database:
                _check_branch(target.record)
            _check_backlogs(after.root, database.view())
        request = context.request
        window = self._states.window(database)
        index = self._progress.applied_index
        past = PastAccess(window, self._databases.pasts, self._guard, request, index)
        restrictions = self._guard.restrictions(request, target.record)
        task = _RevertInputs(
            context, change, past, before, after, database, target, target.ids, restrictions
        )
        self._commit_or_attempt_again(task, progress)

    def _authorized_databases(
        self, context: RequestContext, change: Revert
    ) -> tuple[ServerDatabase, ServerDatabase]:
        """Find the database whose past is read, and the one that is written, and check both."""
        request = context.request
        self._databases.check_held(change.name)
        database = self._databases.named(change.name)
        self._guard.authorize(request, database.record, Right.READ)
        self._guard.authorize(request, database.record, PrivilegeAction.READ_PAST)
        target = database
        if change.branch:
            name = f"{database.name}{SEPARATOR}{change.branch.rpartition(SEPARATOR)[2]}"
            # The branch may be given by its full name, or without its database's name.
            is_own = change.branch.lower() in (name.lower(), name.lower().partition(SEPARATOR)[2])
            if not is_own or self._databases.directory.named(name) is None:
                raise refused(
                    f"The database '{database.name}' has no branch '{change.branch:.100}'. Create "
                    "it first, with CREATE BRANCH",
                    codes.DATABASE_NOT_FOUND,
                )
            target = self._databases.named(name)
            self._guard.authorize(request, target.record, Right.READ)
        for one in (database, target):
            if not one.is_available:
                raise one.unavailable()
            one.used_at = context.deadline  # so that it is not closed
        if not isinstance(change, RevertConflicts):
            self._guard.authorize(request, target.record, Right.WRITE)
            target.check_not_moving()
            target.check_writable()
            check_not_following(target.head)
        return database, target

    def _commit_or_attempt_again(self, task: _RevertInputs, progress: _RevertProgress) -> None:
        """Propose the last attempt if it is still valid, and make another one if not."""
        context = task.context
        target = task.target
        earlier = progress.attempt
        reverts = target.record.reverts
        premises = target, task.restrictions, self._databases.exchange_count, reverts
        if earlier is not None and earlier.premises != premises:
            earlier = earlier._replace(later=None)
        elif earlier is not None and earlier.commit(target.head, partial(self._propose, task)):
            return
        number = 1 if earlier is None else earlier.number + 1
        # After too many attempts in a query thread, compute the revert here, where no write
        # interferes.
        if earlier is not None and earlier.later is not None and number > ATTEMPTS_BESIDE_MAX:
            check = self._background_work.limits_check(context)
            assigned = earlier.later.up_to_head()
            if (
                prepared := self._prepare_or_report_conflicts(task, target.head, assigned, check)
            ) is not None:
                self._propose(task, prepared)
            return
        # The uncommitted writes in the head may be undone before the work ends.
        present = target.view()
        sides = Sides(task.after.root, task.database.view(), task.before.root)
        branch_base = None if target is task.database else target.base
        first, since = (state.start.log_index for state in (task.before, task.after))
        later = LaterCommits(self._states.window_of, task.database, since, reverts, first)

        def run() -> None:
            check = self._background_work.limits_check(context)
            if earlier is None:
                self._check_range(task, check)
            if branch_base is not None and lacks_changes(sides, branch_base.recent_root(), check):
                raise refused(
                    f"The branch '{target.name}' lacks commits of this range, or later ones that "
                    f"concern it. Run UPDATE BRANCH `{target.name}` first, or use a new branch"
                )
            if (
                prepared := self._prepare_or_report_conflicts(
                    task, present, later.read(check), check
                )
            ) is not None:
                next_progress = _RevertProgress(
                    progress.states, MergeAttempt(number, premises, later, prepared)
                )
                self._background_work.submit(partial(self._resume, context, next_progress))

        self._background_work.run(context, run)

    @any_thread
    def _check_range(self, task: _RevertInputs, check: Check) -> None:
        """Raise ``GraphError`` unless the commits in the range are those that the client means."""
        change = task.change
        old = task.before.root
        new = task.after.root
        if change.state:
            request = task.context.request
            record = task.past.window.record
            sees_schema = self._guard.sees_schema(request, record)
            reviewer = Reviewer(self._guard.restrictions(request, record), sees_schema, check)
            if reviewer.state(diff(old, new, check)) != change.state:
                raise GraphError(
                    f"The diff of these two states does not have the state {change.state!r}: its "
                    "changes are not those that were reviewed. Nothing was done. Review them "
                    "again.",
                    code=codes.BRANCH_CHANGED,
                )
            if not sees_schema and rules_of(old) != rules_of(new):
                raise hidden()
        if change.with_others or isinstance(change, RevertConflicts):
            return
        first, last = (state.start.log_index for state in (task.before, task.after))
        if lines := task.past.several_clients(first, last, check):
            raise GraphError(
                "The commits between these states are not all known to be of one client, and a "
                "revert would undo them all. Nothing was done. Revert narrower ranges, which "
                "rayft.past.states() shows, or add INCLUDING OTHER CLIENTS. The range has:\n"
                + "\n".join(lines),
                code=codes.SEVERAL_CLIENTS,
            )

    @any_thread
    def _prepare_or_report_conflicts(
        self, task: _RevertInputs, present: Root, assigned: Assignments, check: Check
    ) -> PreparedMerge | None:
        """Prepare a revert, or answer with its conflicts."""
        context, change, past, before, after, _, _, ids, restrictions = task
        planned = merge(
            after.root,
            present,
            before.root,
            check,
            winner=Winner(_WINNERS[change.keep], ids) if change.keep else None,
            restrictions=restrictions,
            assigned=assigned,
        )
        if not (planned.conflict_count or planned.twins or isinstance(change, RevertConflicts)):
            # Most reverts violate no constraint, so try that before searching for violations.
            with suppress(ConstraintError):
                return self._prepare(task, planned)
        check_constraints(planned)
        sees_schema = self._guard.sees_schema(context.request, past.window.record)
        if isinstance(change, RevertConflicts):
            self._answer(context, conflict_rows.encode_rows(planned, sees_schema))
            return None
        if planned.conflict_count and not planned.visible.has_hidden:
            raise conflict_rows.revert_error(planned, sees_schema)
        return self._prepare(task, planned)

    @any_thread
    def _prepare(self, task: _RevertInputs, planned: BranchMerge) -> PreparedMerge:
        first, last = (state.start.log_index for state in (task.before, task.after))
        if not (planned.write_sets or is_undone(task.past.window, first, last, planned.check)):
            # The range has changed no value. The past must still record that it no longer counts.
            planned.confirmed = Assignments()
        request = task.context.request
        return self._preparer.prepare(request, task.target.record, planned, task.restrictions)

    def _propose(self, task: _RevertInputs, prepared: PreparedMerge) -> None:
        """Propose a prepared revert, or answer "unchanged" if there is nothing to record."""
        context = task.context
        target = task.target
        window = task.past.window
        before, after = (
            window.past.bookmark(state.start.log_index, window.group)
            for state in (task.before, task.after)
        )
        context.name_operation("revert", before=before, after=after)
        with hidden_as_forbidden():
            write = write_of(context, prepared, task.restrictions)
            if not write.parts and write.confirmed is None:
                self._answer(context, "unchanged")
            elif target is task.database:
                self._writer.propose_alone(target, write)
            else:
                encoded = self._writer.commit_alone(target, write)
                self._propose_in_branch(task, (before, after), encoded)

    def _propose_in_branch(
        self, task: _RevertInputs, ends: tuple[str, str], encoded: list[bytes]
    ) -> None:
        """Propose a revert in a branch, and add its range ``ends`` to the branch's record."""
        context = task.context
        branch = task.target
        reverts = branch.record.reverts or checked_now(task.past.window, ())
        ranges = tuple(dict.fromkeys((*reverts.ranges, ends)))
        record = structs.replace(branch.record, reverts=structs.replace(reverts, ranges=ranges))
        noted = DatabasesChanged(DirectoryChange((record,)), transaction_id(context))
        payload = log_commands.encode(BranchReverted(noted, tuple(encoded)))
        self._writer.propose_directory(payload, [done(context)], [branch], {branch: [context]})

    @any_thread
    def _answer(self, context: RequestContext, value: Any) -> None:
        reply = context.reply(Status.DONE, self._progress.applied_index, _PACKER.pack(value))
        self._responder.reply(context, reply)


def _check_branch(branch: DatabaseRecord) -> None:
    """Raise ``GraphError`` unless a branch's record can note another revert."""
    if branch.reverts is not None and len(branch.reverts.ranges) >= RANGES_MAX:
        raise refused(
            f"The branch '{branch.name}' holds {RANGES_MAX} reverts, which is the limit. Merge it "
            "first"
        )


def _check_backlogs(after: Root, present: Root) -> None:
    """Raise ``ConflictError`` if a trigger has yet to run for a commit up to the later state."""
    for name, earlier_trigger in after.triggers.by_name.items():
        present_trigger = present.triggers.by_name.get(name)
        queued_count = earlier_trigger.dequeued + len(earlier_trigger.backlog)
        if (
            present_trigger is not None
            and earlier_trigger.backlog
            and present_trigger.backlog
            and present_trigger.dequeued < queued_count
        ):
            raise ConflictError(
                "A trigger has yet to run for commits up to the later state, and would write "
                "after their revert. Nothing was done; try again. SHOW TRIGGERS shows the "
                "backlog, and ALTER TRIGGER ... DISCARD BACKLOG drops it."
            )
