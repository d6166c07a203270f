"""Executes the steps of a restore that concern users and privileges instead of a graph.

ACCESS restores users or DENY rules. DENIALS and STATUS serve a standby cluster: the first returns
this cluster's DENY rules, and the second stores or returns the standby's progress report.
"""

from collections.abc import Mapping
from functools import lru_cache, partial

from msgspec import json, structs

from rayft.actors.base.confinement import MACHINE, confined_to
from rayft.actors.database.auth.restored_access import AccessRequest, decide_access, readers_of
from rayft.actors.database.auth.roles import EVERY_DATABASE, HOME_DATABASE
from rayft.actors.database.auth.saved_access import denials_on, encode_access
from rayft.actors.database.auth.users import Users
from rayft.actors.database.databases.changes import refused
from rayft.actors.database.databases.standby_reports import Reports, StandbyReport
from rayft.actors.database.execution.context import RequestContext
from rayft.actors.database.execution.database import ServerDatabase
from rayft.actors.database.execution.databases import Databases
from rayft.actors.database.execution.responder import Responder
from rayft.actors.database.execution.rights import PrivilegeGuard
from rayft.actors.database.execution.runtime import Runtime
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.state_machine import log_commands
from rayft.actors.database.state_machine.commit.entry import done, transaction_id
from rayft.actors.database.state_machine.commit.writer import Writer
from rayft.actors.database.state_machine.log_commands import StandbyReported, UsersChanged
from rayft.actors.database.statements.restore_statements import FollowedState
from rayft.actors.database.storage.backup_manifest import BackupRequest
from rayft.bolt import status as codes
from rayft.bolt.packer import Packer
from rayft.graph.cypher.syntax.privileges import PrivilegeAction

_P = PrivilegeAction
_TO_RESTORE_USERS = (
    _P.ALL_DBMS,
    _P.CREATE_USER,
    _P.CREATE_ROLE,
    _P.ASSIGN_ROLE,
    _P.ASSIGN_PRIVILEGE,
    _P.REMOVE_PRIVILEGE,
)
_TO_MIRROR_USERS = (*_TO_RESTORE_USERS, _P.ALTER_USER, _P.DROP_USER, _P.DROP_ROLE, _P.REMOVE_ROLE)
_TAKEN_OVER = "This cluster has taken over from its source, and is no longer a standby"


@confined_to(MACHINE)
class StateSteps:
    """Executes ACCESS, DENIALS and STATUS on the leader. Its methods raise ``GraphError``."""

    def __init__(
        self,
        databases: Databases,
        writer: Writer,
        responder: Responder,
        guard: PrivilegeGuard,
        runtime: Runtime,
    ) -> None:
        self._databases = databases
        self._responder = responder
        self._guard = guard
        self._runtime = runtime
        self._writer = writer

    def _check_first_group(self) -> None:
        if self._databases.directory.group:
            raise refused(
                "Only the first group of servers can restore users or record a standby's status. "
                "Run this statement in the database 'system'"
            )

    def access(
        self,
        context: RequestContext,
        asked: AccessRequest,
        users: Users,
        reports: Reports,
    ) -> None:
        """Restore users or denials. Whoever may replace a database may add denials on it."""
        guard = self._guard
        request = context.request
        self._check_first_group()
        if asked.with_users or asked.mirrors:
            for action in _TO_MIRROR_USERS if asked.mirrors else _TO_RESTORE_USERS:
                guard.require(request, action)
            if request.impersonated:
                raise refused(
                    "Users cannot be restored while a user is impersonated", codes.FORBIDDEN
                )
        last = reports.get("") if asked.mirrors else None
        if last and last.taken_over_at is not None and last.time_ms != asked.take_over_ms:
            raise refused(_TAKEN_OVER)
        directory = self._databases.directory
        change, report = decide_access(
            asked,
            users,
            directory,
            self._databases.cluster_id,
            names_successors=guard.administers(request),
            asker=users.logged_in(request.login),
        )
        may_know = all(guard.may(request, action) for action in (_P.SHOW_USER, _P.SHOW_PRIVILEGE))
        if not may_know:
            report.denied = ["some roles or users"] if report.denied else []
            report.exposed = ["some users"] if report.exposed else []
        elif (
            len(asked.databases) == 1
            and not asked.with_users
            and (report.absent or not asked.saved)
        ):
            target = self._databases.find(asked.databases[0][1]).record
            report.readers = readers_of(users.changed(change, 0) if change else users, target)
        reply = partial(context.reply, Status.DONE, body=_row(report))
        if change is None:
            self._responder.reply(context, reply())
            return
        payload = log_commands.encode(UsersChanged(change, transaction_id(context)))
        self._writer.propose(payload, [(context, reply)])

    def denials(
        self,
        context: RequestContext,
        wanted: BackupRequest | None,
        users: Users,
        functions: Mapping[str, bytes],
    ) -> None:
        """Reply with this cluster's DENY rules for a standby, or with the parts in ``wanted``."""
        for action in (_P.ALL_DBMS, _P.SHOW_USER, _P.SHOW_PRIVILEGE):
            self._guard.require(context.request, action)
        records = list(self._databases.directory.without_branches())
        if wanted is not None:
            state = FollowedState(
                self._databases.cluster_id,
                _encoded(users) if wanted.users else "",
                tuple((one, one.name) for one in records if wanted.users),
                wanted,
                dict(functions) if wanted.functions else {},
            )
            self._responder.reply(context, context.reply(body=_row(state)))
            return
        denials = denials_on(users, records)
        # Send only the databases that a denial may concern.
        places = {
            one.database for held in (*denials, *denials.roles.values()) for one in held.privileges
        }
        is_general = not places.isdisjoint((EVERY_DATABASE, HOME_DATABASE))
        is_general |= any(user.other_identities for user in denials)
        guarded = tuple((one, one.name) for one in records if is_general or one.number in places)
        request = AccessRequest(self._databases.cluster_id, encode_access(denials), guarded)
        self._responder.reply(context, context.reply(body=_row(request)))

    def status(
        self, context: RequestContext, report: StandbyReport | None, stored: Reports
    ) -> None:
        """Store a standby's progress report. Without a report, reply with the stored ones."""
        self._check_first_group()
        self._guard.require(context.request, _P.ALL_DBMS)
        if report is None:
            self._responder.reply(context, context.reply(body=_row(stored)))
            return
        last = stored.get(report.only)
        if last and last.taken_over_at is not None and report.taken_over_at is None:
            database = self._databases.find(report.only) if report.only else self._databases.default
            if isinstance(database, ServerDatabase):
                follows_anew = bool(database.head.changes.following)
            else:
                # Another group holds the database, so this server cannot see whether it is a
                # standby again. Instead, a ``rayft follow`` that started after the take-over
                # identifies itself by sending back the time of the take-over.
                follows_anew = report.time_ms == last.time_ms
            if not follows_anew:  # ``rayft follow`` has not noticed the take-over
                raise refused(_TAKEN_OVER)
        report = structs.replace(report, time_ms=int(self._runtime.time_of_day() * 1000))
        payload = log_commands.encode(StandbyReported(report, transaction_id(context)))
        self._writer.propose(payload, [done(context)])


@lru_cache(maxsize=1)
def _encoded(users: Users) -> str:
    """A standby asks every few seconds, and the users seldom change."""
    return encode_access(users)


def _row(value: object) -> bytes:
    return Packer().pack([["result"], [[json.encode(value).decode()]]])
