"""Executes *commands*: requests other than transactions that change the replicated state.

They concern databases, users, functions, groups and restores.

The leader decides on a command from the committed state. So commands are executed one at a time:
the next one waits until the previous one's proposal is committed. A command that needs long work
leaves the queue while a query thread does the work, and is then executed again with the result.

The entry points are ``CommandQueue.submit`` and ``run_pending``. ``_execute`` hands each kind of
command to the code that decides it: CREATE DATABASE goes to ``_change_databases``, MERGE BRANCH to
``forks/branching.py``, CREATE USER to ``user_registry.py``, and so on.
"""

from collections import deque
from collections.abc import Iterable
from functools import cache
from typing import TYPE_CHECKING
from uuid import UUID

from rayft._lazy_modules import LazyModule
from rayft.actors.base.confinement import MACHINE, confined_to
from rayft.actors.database.auth.kept_denials import passes_denials
from rayft.actors.database.auth.restored_access import AccessRequest
from rayft.actors.database.databases.catalog import FIRST_GROUP
from rayft.actors.database.databases.changes import (
    AlterDatabase,
    BranchChange,
    Circumstances,
    DatabaseChange,
    ErasePast,
    ResetDatabase,
    Revert,
    decide,
    decode_change,
)
from rayft.actors.database.databases.directory import SEPARATOR
from rayft.actors.database.execution.context import RequestContext, parameters_of
from rayft.actors.database.execution.executor import Executor
from rayft.actors.database.execution.failures import no_room
from rayft.actors.database.execution.needs import privileges_for_databases
from rayft.actors.database.groups.status import awaiting
from rayft.actors.database.rpc.redirects import elsewhere
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import (
    ChangeDatabases,
    ChangeGroups,
    MoveStep,
    Register,
    Restore,
    SetLanguage,
    TakeCopy,
)
from rayft.actors.database.state_machine import log_commands
from rayft.actors.database.state_machine.commit.entry import done, transaction_id
from rayft.actors.database.state_machine.commit.writer import Writer
from rayft.actors.database.state_machine.engine_changes import engine_change
from rayft.actors.database.state_machine.forks.background_work import BackgroundWork
from rayft.actors.database.state_machine.forks.branching import Branching
from rayft.actors.database.state_machine.forks.merge_writes import MergePreparer
from rayft.actors.database.state_machine.forks.past_commands import PastCommands
from rayft.actors.database.state_machine.forks.past_states import PastStates
from rayft.actors.database.state_machine.group_statements import GroupSharing
from rayft.actors.database.state_machine.host import Host
from rayft.actors.database.state_machine.log_commands import NOBODY, DatabasesChanged, UsersChanged
from rayft.actors.database.state_machine.moving.mover import Mover
from rayft.actors.database.state_machine.replica import Replica
from rayft.actors.database.state_machine.restoring.restore_state import StateSteps
from rayft.actors.database.state_machine.restoring.restorer import Restorer
from rayft.actors.database.state_machine.user_registry import may_revoke, users_change
from rayft.actors.database.statements.restore_statements import (
    DenialsWanted,
    StandbyStatus,
    parse_restore,
)
from rayft.bolt.packer import Packer

if TYPE_CHECKING:
    from rayft.actors.database.state_machine.forks import reverting
else:
    reverting = LazyModule("rayft.actors.database.state_machine.forks.reverting")
from rayft.graph.cypher.syntax.privileges import PrivilegeAction

# The maximum number of queued commands. Each needs its own replication round.
WAITING_MAX = 256
_UNCHANGED = Packer().pack("unchanged")


@confined_to(MACHINE)
class CommandQueue:
    """The queue of requests that change databases, users or functions, or restore a backup."""

    def __init__(
        self, replica: Replica, executor: Executor, writer: Writer, restorer: Restorer, host: Host
    ) -> None:
        self._replica = replica
        self._rebind = executor.rebind
        self._writer = writer
        self._restorer = restorer
        self._host = host
        self._databases = databases = replica.databases
        self._responder = responder = executor.responder
        self._guard = guard = executor.guard
        self._settings = settings = executor.settings
        self._runtime = runtime = executor.runtime
        background_work = BackgroundWork(runtime, executor.memory, responder, host.submit)
        self.sharing = GroupSharing(replica, databases, host)
        states = PastStates(
            replica, databases.pasts, executor.window, background_work, responder, runtime
        )
        self.past_states = states
        preparer = MergePreparer(guard, settings)
        self._branching = Branching(
            replica,
            writer,
            states,
            background_work,
            responder,
            guard,
            preparer,
            executor.wall_clock,
            self._resume,
        )
        self._reverting = cache(
            lambda: reverting.Reverting(
                replica,
                databases,
                replica.take_lead,
                writer,
                states,
                background_work,
                responder,
                guard,
                preparer,
                self._resume,
            )
        )
        self._past = PastCommands(databases, writer, states, runtime, self._resume)
        self._mover = Mover(
            replica,
            writer,
            executor.transactions,
            background_work,
            responder,
            runtime.clock,
            self._resume,
        )
        self._state_steps = StateSteps(databases, writer, responder, guard, runtime)
        # Each command is paired with the result that a query thread prepared for it, or None.
        self.waiting: deque[tuple[RequestContext, object]] = deque()
        self._last_command_version = 0  # the replica's version after the last command

    def submit(self, context: RequestContext) -> None:
        if len(self.waiting) >= WAITING_MAX:
            self._responder.reply(context, context.reply(Status.OVERLOADED))
        else:
            self.waiting.append((context, None))

    def _resume(self, context: RequestContext, prepared: object) -> None:
        """Put a command back at the front of the queue, with the result prepared for it."""
        self.waiting.appendleft((context, prepared))

    def run_pending(self) -> None:
        """Execute or refuse the commands that need not wait any longer."""
        replica = self._replica
        while self.waiting:
            context, prepared = self.waiting.popleft()
            if not replica.leads_in(context.request.term):
                self._responder.reply(
                    context, context.reply(Status.NOT_LEADER, replica.soft_state.term)
                )
            elif context.deadline < self._runtime.clock():
                self._responder.reply(context, context.reply(Status.OVERLOADED))
            elif not self._may_propose():
                self._resume(context, prepared)
                return
            elif (refusal := self._rebind(context)) is not None:
                self._responder.reply(context, refusal)
            else:
                try:
                    self._execute(context, prepared)
                except Exception as error:
                    self._responder.fail(context, error)
                self._last_command_version = replica.version

    def sweep(self) -> None:
        """Drop expired branches and history, unless a command's log entry is still pending."""
        replica = self._replica
        version = self._replica.version
        may_propose = self._may_propose()
        self._mover.sweep(may_propose=may_propose)
        if may_propose and replica.version == version:
            self._branching.drop_expired()
        self._past.sweep(may_propose=may_propose and replica.version == version)
        if replica.version != version:
            self._last_command_version = replica.version

    def migrate_graphs(self) -> bool:
        """Take a step in the migration of old data. Return whether the next may follow."""
        if not self._may_migrate():
            return False
        version = self._replica.version
        has_advanced = self._replica.upgrade.step(
            self._replica, self._writer, self._runtime.clock()
        )
        if self._replica.version != version:
            self._last_command_version = self._replica.version
        return has_advanced

    def migrate_privileges(self) -> None:
        """Migrate old privileges, after an upgrade or a restore."""
        if self._databases.directory.group != FIRST_GROUP:
            return
        if (change := self._replica.upgrade.change_of(self._replica.users)) and self._may_migrate():
            self._writer.propose(log_commands.encode(UsersChanged(change, NOBODY)))
            self._last_command_version = self._replica.version

    def _may_migrate(self) -> bool:
        return self._may_propose() and self._writer.room.has_disk_reserve()

    def _may_propose(self) -> bool:
        """Whether the log has room, and no earlier command is pending.

        A restore proposes its last entry after its command has run, and may change the directory.
        """
        writer = self._writer
        is_settled = self._replica.is_settled(self._last_command_version)
        return is_settled and writer.has_room() and not writer.changes_directory

    def _execute(self, context: RequestContext, prepared: object) -> None:
        """Dispatch a command by its kind of request. Raises ``GraphError``.

        ``prepared`` is what a query thread has computed for it since its last execution, or None.
        """
        replica = self._replica
        request = context.request
        # Check again, because the user may have been dropped while the command was queued.
        self._guard.check(request)
        if isinstance(request, Restore):
            self._restore(context)
            return
        if isinstance(request, MoveStep):
            self._mover.execute(context, prepared)
            return
        if isinstance(request, (ChangeGroups, TakeCopy)):
            if (command := self.sharing.decide(context)) is None:
                self._responder.reply(context, context.reply(body=_UNCHANGED))
            else:
                self._propose_directory(context, command)
            return
        if isinstance(request, ChangeDatabases):
            change = decode_change(request.change)
            if isinstance(change, BranchChange):
                self._branching.execute(context, change, self._circumstances(context), prepared)
                return
            if isinstance(change, Revert):
                self._reverting().execute(context, change, prepared)
                return
            if SEPARATOR in change.name or isinstance(change, ResetDatabase | ErasePast):
                self._databases.check_held(change.name)
                self._databases.check_not_frozen(change.name)
            record = self._databases.directory.named(change.name)
            for action in privileges_for_databases(change):
                self._guard.require(request, action, record)
            if isinstance(change, ResetDatabase):
                self._guard.require(request, PrivilegeAction.READ_PAST, record)
                self._past.reset(context, change, prepared)
            elif isinstance(change, ErasePast):
                self._past.erase(context, change)
            else:
                self._change_databases(context, change)
            return
        if isinstance(request, SetLanguage):
            name = request.database or self._guard.home_database(request)
            # The database with the number 0 has a log command of its own, which is made below.
            if (record := self._databases.find(name).record).number:
                self._change_databases(
                    context, AlterDatabase(record.name, language=request.version)
                )
                return
        if request.group != FIRST_GROUP:
            raise elsewhere(FIRST_GROUP)
        if isinstance(request, (Register, SetLanguage)):
            payload: bytes | None = engine_change(context, replica, self._settings)
        else:
            payload = users_change(context, replica, self._guard, self._host.new_id())
        # None means that nothing changes, and an empty payload is a dry run.
        if not payload:
            body = _UNCHANGED if payload is None else b""
            additional = self._databases.directory.catalog.additional_groups
            awaited = (
                additional if additional and body and may_revoke(request, replica.users) else ()
            )
            self._answer(context, body, (group.number for group in awaited))
        else:
            self._writer.propose(payload, [done(context)])

    def _restore(self, context: RequestContext) -> None:
        """Execute one statement of a restore, or of a standby's exchange with this cluster."""
        replica = self._replica
        query = context.request_as(Restore).statement.query
        statement = parse_restore(query, parameters_of(context))
        only_reads = isinstance(statement, DenialsWanted) or statement == StandbyStatus(None)
        if self._writer.room.disk_refusal and not only_reads:
            raise no_room(self._writer.room.disk_refusal)
        if isinstance(statement, StandbyStatus):
            self._state_steps.status(context, statement.report, replica.standby)
        elif isinstance(statement, DenialsWanted):
            self._state_steps.denials(context, statement.contents, replica.users, replica.functions)
        elif isinstance(statement, AccessRequest):
            self._state_steps.access(context, statement, replica.users, replica.standby)
        else:
            self._restorer.execute(context, statement)

    def _answer(self, context: RequestContext, body: bytes, awaited: Iterable[int]) -> None:
        """Answer without a log entry.

        An earlier request may have made the same change. The reply names the ``awaited`` groups,
        which may not have received that change yet.
        """
        reply = context.reply(Status.DONE, self._replica.applied_index, body)
        if self._databases.directory.catalog.additional_groups and not context.request.group:
            reply.head = awaiting(awaited)
        self._responder.reply(context, reply)

    def _circumstances(self, context: RequestContext) -> Circumstances:
        """The inputs of a decision besides the directory: a new UUID, the time, limit and user."""
        return Circumstances(
            str(UUID(self._host.new_id())),
            int(self._runtime.time_of_day() * 1000),
            self._settings.databases_max,
            self._guard.identity(context.request),
        )

    def _change_databases(self, context: RequestContext, change: DatabaseChange) -> None:
        """Decide on a change of the list of databases, and propose it unless it changes nothing."""
        if context.request.group != FIRST_GROUP and SEPARATOR not in change.name:
            raise elsewhere(FIRST_GROUP)
        decided = decide(change, self._databases.directory, self._circumstances(context))
        if decided is None:
            existing = self._databases.directory.named(change.name)
            moving = self._databases.directory.catalog.groups_moving
            groups = (
                {existing.group, *moving([existing.number])}
                if existing and not existing.is_branch
                else ()
            )
            self._answer(context, _UNCHANGED, groups)
            return
        room = self._writer.room
        directory = self._databases.directory
        new_records = [
            record for record in decided.stored if directory.numbered(record.number) is None
        ]
        # A database created in another group adds only a directory record here. That record may use
        # the reserved disk space.
        fits = all(
            record.group != FIRST_GROUP and room.has_disk_reserve() for record in new_records
        )
        if room.disk_refusal and not fits and not decided.dropped:
            raise no_room(room.disk_refusal)
        keeps_denials = passes_denials(self._replica.users, directory, decided)
        changed = DatabasesChanged(decided, transaction_id(context), keeps_denials)
        self._propose_directory(context, changed)

    def _propose_directory(self, context: RequestContext, command: log_commands.Command) -> None:
        payload = log_commands.encode(command)
        self._writer.run_pending()  # otherwise a stream of such changes would starve writes
        self._writer.propose_directory(payload, [done(context)])
