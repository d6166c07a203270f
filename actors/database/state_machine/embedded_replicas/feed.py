"""Answers an embedded replica's request for commits, from the log that the leader has in memory.

The request has waited for a commit, and has become a linearizable read (``change_waiters.py``). The
leader keeps no entry for a replica: if the log has been compacted, the replica makes a new copy.
"""

import secrets
from collections.abc import Callable
from functools import partial
from typing import Final, Protocol

from msgspec import MsgspecError, msgpack, structs

from rayft.actors.base import formats, limits
from rayft.actors.base.confinement import MACHINE, confined_to
from rayft.actors.base.errors import NotLeader
from rayft.actors.database.auth.users import User
from rayft.actors.database.databases.directory import DatabaseRecord
from rayft.actors.database.execution.binding import Binder
from rayft.actors.database.execution.context import RequestContext
from rayft.actors.database.execution.database import ServerDatabase, View
from rayft.actors.database.execution.databases import Databases
from rayft.actors.database.execution.replica_copies import (
    AppliedLog,
    applied_position,
    check_has_graph,
    copy_bytes,
)
from rayft.actors.database.execution.responder import Responder
from rayft.actors.database.execution.runtime import Runtime
from rayft.actors.database.execution.scheduler import Scheduler
from rayft.actors.database.rpc.replica_messages import (
    CommitsFound,
    CommitsWanted,
    EngineSettings,
    LogPosition,
    engine_versions,
)
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import AwaitChanges
from rayft.actors.database.state_machine.committed_entries import EntriesAsked, EntriesFound
from rayft.actors.database.state_machine.embedded_replicas.log_search import commits_after
from rayft.actors.database.state_machine.embedded_replicas.reports import ReplicaReports
from rayft.actors.database.state_machine.embedded_replicas.signatures import PositionSigner
from rayft.bolt import status as codes
from rayft.bolt.packer import pack
from rayft.graph.cypher.functions.registry import arities
from rayft.graph.errors import GraphError
from rayft.graph.values.temporal.values import epoch_nanos

# One search reads at most this much of the log, which is enough to get past any one transaction.
_SEARCHED_BYTES_MAX: Final = limits.TRANSACTION_BYTES_MAX + 64 * 2**20
# Up to these limits, entries are searched in the short lane instead of a query thread.
_SHORT_BYTES_MAX: Final = 32 * 1024
_SHORT_ENTRIES_MAX: Final = 64


class FollowedLog(AppliedLog, Protocol):
    """The further members of a server's ``Replica`` that the feed needs."""

    format: int
    databases: Databases

    def unchanged_since(self, database: ServerDatabase) -> int: ...

    def committed_view(self, database: ServerDatabase) -> View: ...


@confined_to(MACHINE)
class ReplicaFeed:
    """Finds the commits that embedded replicas lack.

    ``bind`` resolves a request's database, and ``post`` asks the server loop for log entries.
    """

    def __init__(
        self,
        log: FollowedLog,
        binder: Binder,
        bind: Callable[[RequestContext], None],
        responder: Responder,
        scheduler: Scheduler,
        runtime: Runtime,
        post: Callable[[EntriesAsked], None],
    ) -> None:
        self._log = log
        self._binder = binder
        self._guard = binder.guard
        self._bind = bind
        self._responder = responder
        self._scheduler = scheduler
        self._runtime = runtime
        self._post = post
        self._secret = secrets.token_hex(32)
        self.reports = ReplicaReports(binder.guard, runtime.clock)

    def has_seen_all(self, context: RequestContext) -> bool:
        """Whether a request's position follows the last write of its database."""
        try:
            position = _wanted(context).position
        except GraphError:  # ``answer`` reports this error
            return False
        return position is not None and self._is_newest(position, context)

    def _is_newest(self, position: LogPosition, context: RequestContext) -> bool:
        log = self._log
        return (
            self._is_in_this_log(position, context.database.record)
            and position.term == log.applied_term
            and log.unchanged_since(context.database) <= position.index
        )

    def _is_in_this_log(self, position: LogPosition, database: DatabaseRecord) -> bool:
        return (
            position.cluster_id == self._log.cluster_id
            and position.database == database.number
            and position.index <= self._log.command_index
        )

    def answer(self, context: RequestContext, waited: float) -> None:
        """Answer a request whose read index has been applied, after ``waited`` seconds."""
        try:
            self._answer(context, waited)
        except NotLeader:
            self._responder.reply(context, context.reply(Status.NOT_LEADER))
        except Exception as error:
            self._responder.fail(context, error)

    def _answer(self, context: RequestContext, waited: float) -> None:
        log = self._log
        # The rights must be those of the state that is sent, which may be newer than the read's.
        self._guard.check(context.request)
        self._bind(context)
        record = context.database.record
        self._check_can_be_followed(record)
        wanted = _wanted(context)
        time_of_day_ns = epoch_nanos(self._runtime.now())
        arrived_ms = time_of_day_ns // 1_000_000 - int(1000 * waited)
        request = context.request_as(AwaitChanges)
        signer = PositionSigner(self._guard, request, self._secret, arrived_ms)
        position = wanted.position
        if position and not (signer.accepts(position) and self._is_in_this_log(position, record)):
            position = None
        is_newest = position is not None and self._is_newest(position, context)
        lag_entries = log.command_index - position.index if position and not is_newest else 0
        self.reports.add(context, wanted, lag_entries)
        root = log.committed_view(context.database).root
        state = CommitsFound(
            record.name,
            context.request.group,
            log.command_index,
            root.node_count,
            root.relationship_count,
            time_of_day_ns,
            waited,
            self._settings(record),
        )
        applied = applied_position(log, record)

        def without_position() -> CommitsFound:
            return structs.replace(state, copy_bytes=copy_bytes(root), start=signer.signed(applied))

        if position is None:
            self._responder.reply(context, _reply(context, without_position()))
        elif is_newest:
            found = structs.replace(state, position=signer.signed(applied))
            self._responder.reply(context, _reply(context, found))
        else:
            users = self._guard.acting_users(context.request)
            search = partial(_search, position, record, state, signer, users)
            self._read_log(context, position, lambda found: search(found) or without_position())

    def _read_log(
        self,
        context: RequestContext,
        position: LogPosition,
        search: Callable[[EntriesFound], CommitsFound],
    ) -> None:
        """Fetch the entries from the server loop, and search them in another thread."""

        def on_entries(found: EntriesFound) -> None:
            entries = found.entries or ()
            is_short = (
                len(entries) <= _SHORT_ENTRIES_MAX
                and sum(len(e.data) for e in entries) <= _SHORT_BYTES_MAX
            )
            self._scheduler.run(
                lambda context, _: _reply(context, search(found)), context, short=is_short
            )

        self._post(EntriesAsked(position.search_after, _SEARCHED_BYTES_MAX, on_entries))

    def _check_can_be_followed(self, record: DatabaseRecord) -> None:
        check_has_graph(record)
        if self._log.format < formats.EMBEDDED_REPLICAS:
            raise GraphError(
                "Embedded replicas need this version on all servers, but a server runs an older "
                "one, or has not been seen since the upgrade. SHOW SERVERS shows the versions. "
                "Nothing was done.",
                code=codes.DATABASE_UNAVAILABLE,
            )
        if record.number in self._log.databases.old_data.unmigrated:
            raise GraphError(
                f"The data of '{record.name}' is being upgraded, and cannot be copied until that "
                "has ended. SHOW SERVERS shows the progress. Nothing was done.",
                code=codes.DATABASE_UNAVAILABLE,
            )

    def _settings(self, record: DatabaseRecord) -> EngineSettings:
        settings = self._binder.settings
        engine = self._binder.engine(record)
        built_in = arities(libraries=False)
        return EngineSettings(
            engine_versions(),
            engine.default_version,
            engine.memgraph,
            sorted(name for name in engine.user_functions if name in built_in),
            settings.seconds_max,
            settings.bytes_max,
            settings.staleness_seconds_max,
        )


def _search(
    position: LogPosition,
    database: DatabaseRecord,
    state: CommitsFound,
    signer: PositionSigner,
    users: list[User],
    found: EntriesFound,
) -> CommitsFound | None:
    """Add the commits after a position to ``state``. Returns None if a new copy is needed."""
    # Another term means that the log has been replaced, as by an old copy of the data directory.
    if found.entries is None or found.term_before != position.term:
        return None
    entries = found.entries[: state.index - position.search_after]
    searched = commits_after(position, entries, database, users=users, newest_index=state.index)
    if searched is None:
        return None
    commits, after = searched
    if after.index == position.index < state.index:
        return None  # the entries of one search do not reach beyond the position
    return structs.replace(state, position=signer.signed(after), commits=commits)


def _wanted(context: RequestContext) -> CommitsWanted:
    try:
        return msgpack.decode(context.request_as(AwaitChanges).replica, type=CommitsWanted)
    except MsgspecError as error:
        raise GraphError(
            f"This is not the request of an embedded replica: {error}. Nothing was done.",
            code=codes.STATEMENT_ARGUMENT_ERROR,
        ) from None


def _reply(context: RequestContext, found: CommitsFound) -> Reply:
    return context.reply(Status.DONE, found.index, pack(msgpack.encode(found)))
