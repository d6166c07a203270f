"""Restores a backup on the leader, atomically and through the Raft log.

A client uploads a graph to the leader in parts (``RESTORE DATABASE ...``, see
``restore_statements.py``). Each part becomes entries of the log, and every server gathers them in
its ``RestoreParts``; the database is untouched. The last entry, ``RestoreEnded``, replaces the
graph by the upload, on every server at the same log index. Before the leader proposes it, it has
opened that graph, so what is in the log can be opened everywhere.

The graph comes as blocks, which the leader verifies one by one and checkpoints move to the disk.
The client is told to wait while checkpoints fall behind.

A restore belongs to one leadership: the first entry of another leader drops the parts, so that a
leader's death half-way leaves the old graph. So does ``RestoreDropped``, which a leader proposes
when a client gives up, or is silent for too long. The client of a lost restore is told, definitely,
that nothing was done, except for the last request: its outcome is decided, as that of any write,
by what the next leader finds in the log.

Outcomes, the cluster's id and its members are not part of a graph and stay as they are. Every
explicit transaction that was open before conflicts afterwards.

The steps are ``_begin``, ``_accept_part`` for each part, ``_end``, which loads the graph in a query
thread, and ``_propose_replacement``, which proposes the last entry. A graph's *top block* is the
root of its tree of blocks.
"""

from collections.abc import Callable
from functools import partial
from itertools import batched
from typing import TYPE_CHECKING

from msgspec import Struct, field, structs

from rayft._lazy_modules import LazyModule
from rayft.actors.base import limits
from rayft.actors.base.confinement import MACHINE, confined_to
from rayft.actors.base.logs import log
from rayft.actors.database.databases.directory import DirectoryChange
from rayft.actors.database.execution.context import RequestContext
from rayft.actors.database.execution.database import ServerDatabase
from rayft.actors.database.execution.databases import Databases
from rayft.actors.database.execution.failures import no_room
from rayft.actors.database.execution.memory_pool import QUERIES_FRACTION
from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.actors.database.execution.query_threads import checkpoint
from rayft.actors.database.execution.responder import Responder
from rayft.actors.database.execution.runtime import Runtime
from rayft.actors.database.past.authors import naming
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.state_machine import log_commands
from rayft.actors.database.state_machine.commit.entry import done, transaction_id
from rayft.actors.database.state_machine.commit.writer import Writer
from rayft.actors.database.state_machine.host import Host
from rayft.actors.database.state_machine.log_commands import (
    RestoredBranches,
    RestoreDropped,
    RestoreEnded,
    RestorePart,
)
from rayft.actors.database.state_machine.progress import Progress
from rayft.actors.database.state_machine.restoring.restore_branches import (
    check_discardable,
    decide_branches,
)
from rayft.actors.database.state_machine.restoring.restore_parts import (
    BLOCKS_MAGIC,
    CHECKPOINT_BYTES,
    RestoreParts,
)
from rayft.actors.database.statements.restore_statements import (
    BeginRestore,
    CancelRestore,
    EndRestore,
    PartOfRestore,
)
from rayft.actors.database.storage.damage import DamageError
from rayft.actors.database.storage.packed_blocks import RecordSplitter
from rayft.actors.database.storage.roots import StoredRoot, opened
from rayft.bolt import status as codes
from rayft.bolt.packer import Packer
from rayft.graph.branches.root_sharing import unfilled_index
from rayft.graph.errors import CorruptionError, GraphError
from rayft.graph.storage import ttl
from rayft.graph.storage.store import Root

if TYPE_CHECKING:
    from rayft.actors.upgrade.zones import values
    from rayft.graph.branches import own_work
else:
    own_work = LazyModule("rayft.graph.branches.own_work")
    values = LazyModule("rayft.actors.upgrade.zones.values")


_PACKER = Packer()

# A part is in memory twice: as it was uploaded, and in the log.
_COPIES = 2
# Backpressure: no blocks are accepted while more bytes than this wait for a checkpoint.
_HELD_BYTES_MAX = 3 * CHECKPOINT_BYTES


class _Upload(Struct):
    """The leader's record of a backup that a client is uploading for a restore."""

    name: str
    database: ServerDatabase
    asked: BeginRestore
    used_at: float
    splitter: RecordSplitter = field(default_factory=RecordSplitter)
    # The bytes that the client has sent, and the bytes that were proposed to the log.
    received: int = 0
    proposed: int = 0
    # Whether a query thread works on this restore, so that it takes no statements.
    loading: bool = False
    tops: tuple[bytes, ...] = ()  # the top blocks of the branches and their bases
    # The present branches that have no work to lose, with the log index of their last write.
    discardable: dict[ServerDatabase, int] = {}
    has_ttl: bool = False  # whether time to live runs in the uploaded graph, or in a branch of it


@confined_to(MACHINE)
class Restorer:
    """Accepts the uploaded parts of a backup on the leader, and proposes them to the log."""

    def __init__(
        self,
        progress: Progress,
        databases: Databases,
        parts: RestoreParts,
        writer: Writer,
        responder: Responder,
        runtime: Runtime,
        settings: QuerySettings,
        host: Host,
    ) -> None:
        self._progress = progress
        self._databases = databases
        self._parts = parts
        self._responder = responder
        self._runtime = runtime
        self._settings = settings
        self._writer = writer
        self._host = host
        self._clock = runtime.clock
        self._upload: _Upload | None = None
        # Callbacks that each finish a restore whose backup is loaded; ``run_pending`` runs them.
        self.loaded: list[Callable[[], None]] = []

    def run_pending(self) -> None:
        """Finish loaded restores, unless a pending directory change might drop their database."""
        while self.loaded and not self._writer.changes_directory:
            self.loaded.pop(0)()

    def sweep(self, now: float) -> None:
        """Cancel a restore whose client has been idle for too long."""
        upload = self._upload
        idle = upload is not None and not upload.loading
        if upload is not None and idle and now - upload.used_at > limits.RESTORE_IDLE_SECONDS_MAX:
            log.warning("a restore was not gone on with", name=upload.name)
            self._upload = None
        if self._upload is None and self._parts.name and self._writer.has_room():
            self._propose_drop(self._parts.name)

    def lose(self) -> None:
        """Forget the uploaded backup, because the leadership or a proposal was lost."""
        self._upload = None

    def execute(
        self,
        context: RequestContext,
        statement: BeginRestore | PartOfRestore | EndRestore | CancelRestore,
    ) -> None:
        """Execute one step of an upload, after the earlier ones are committed.

        Raises ``GraphError``.
        """
        if isinstance(statement, BeginRestore):
            self._begin(context, statement)
        else:
            self._continue_upload(context, statement)

    def _continue_upload(
        self, context: RequestContext, statement: PartOfRestore | EndRestore | CancelRestore
    ) -> None:
        upload = self._upload
        if upload is None or upload.name != statement.restore:
            raise GraphError(
                "This restore has ended: its leader was lost, it was cancelled, or it was idle "
                "for too long. Nothing was restored; begin again.",
                code=codes.LEADER_SWITCH,
            )
        upload.used_at = self._clock()
        if upload.loading:
            raise _refused(
                "This restore is being completed, and accepts no further statements",
                codes.REQUEST_INVALID,
            )
        match statement:
            case PartOfRestore():
                self._accept_part(context, upload, statement)
            case EndRestore():
                upload.tops = statement.tops
                self._end(context, upload)
            case CancelRestore():
                self._cancel(context, upload)

    def _begin(self, context: RequestContext, statement: BeginRestore) -> None:
        """Start an upload. If it would replace branches, first check that no work is lost."""
        if self._upload is not None:
            raise _refused("Another restore is in progress", codes.DATABASE_UNAVAILABLE)
        _check_target(context.database, statement)
        upload = _Upload(self._host.new_id(), context.database, statement, self._clock())
        if statement.replace and not statement.follows:
            branches = self._databases.with_branches(context.database)[1:]
            upload.discardable = {one: self._progress.unchanged_since(one) for one in branches}
        self._branch_change(upload, "")
        self._upload = upload
        if not upload.discardable:
            self._answer_begin(context, upload, None)
            return
        upload.loading = True
        graphs = {one.record: _graphs_of(one) for one in upload.discardable}

        def compare() -> None:
            refusal = None
            try:
                states = {record: _work_state(*pair) for record, pair in graphs.items()}
                check_discardable(states, statement.branches)
            except Exception as error:
                refusal = error
            self._host.submit(partial(self._answer_begin, context, upload, refusal))

        self._runtime.run_reads(compare)

    def _answer_begin(
        self, context: RequestContext, upload: _Upload, refusal: Exception | None
    ) -> None:
        """Answer the first statement of a restore with its id, or with the reason to refuse it."""
        if self._upload is not upload:
            self._refuse_lost(context)
        elif refusal is not None:
            self._upload = None
            self._responder.fail(context, refusal)
        else:
            upload.loading = False
            upload.used_at = self._clock()
            log.info("restore begun", name=upload.name, replace=upload.asked.replace)
            self._answer(context, restore=upload.name)

    def _refuse_lost(self, context: RequestContext) -> None:
        term = self._progress.soft_state.term
        self._responder.reply(context, context.reply(Status.NOT_LEADER, term))

    def _accept_part(self, context: RequestContext, upload: _Upload, part: PartOfRestore) -> None:
        """Verify and propose the blocks that a part completes, or have the client wait."""
        _check_order(upload, part)
        room = self._writer.room
        try:
            if self._parts.held_bytes > _HELD_BYTES_MAX:
                raise no_room("The leader is still writing the data received so far to disk.")
            room.check_growth(_COPIES * len(upload.splitter.rest))
            room.reserve(_COPIES * len(part.data))
        except GraphError as error:
            self._answer(context, result=error.message)
            return
        upload.received += len(part.data)
        blocks = upload.splitter.feed(part.data)
        try:
            for block in blocks:
                room.check_growth(block.size, QUERIES_FRACTION)
                block.unpack()
        except GraphError as error:
            self._upload = None  # ``sweep`` discards the parts that are already logged
            raise _damaged(error.message) if isinstance(error, CorruptionError) else error from None
        if not blocks:
            self._responder.reply(context, context.reply())
            return
        if not upload.proposed:
            self._propose(upload, BLOCKS_MAGIC + upload.asked.blocks.encode(), context)
        self._propose(upload, b"".join(block.record for block in blocks), context, is_last=True)

    def _end(self, context: RequestContext, upload: _Upload) -> None:
        """Open the uploaded graphs in a query thread, and then call ``_propose_replacement``."""
        if upload.splitter.rest or not upload.proposed:
            raise _refused(
                "The last block of the uploaded backup is not complete",
                codes.STATEMENT_ARGUMENT_ERROR,
            )
        if len(upload.tops) != 2 * len(upload.asked.branches):
            raise _refused(
                "$tops must have two block names for each branch", codes.STATEMENT_ARGUMENT_ERROR
            )
        upload.loading = True
        parts = self._parts

        def load() -> None:
            try:
                root = parts.graph()
                upload.has_ttl = ttl.is_running(root.schema)
                branches = []
                for record, tops in zip(
                    upload.asked.branches, batched(upload.tops, 2, strict=True), strict=True
                ):
                    # Every server must be able to open the branches, too.
                    base, branch = (parts.branch(top, unfilled_index) for top in tops)
                    upload.has_ttl |= ttl.is_running(branch.schema)
                    state = own_work.work_state(base, branch, checkpoint)
                    branches.append(structs.replace(record, restored_state=state))
                upload.asked = structs.replace(upload.asked, branches=tuple(branches))
                values.check_zoned_indexes(root)
                loaded: Root | Exception = root
            except Exception as error:
                loaded = error
            self.loaded.append(partial(self._propose_replacement, context, upload, loaded))
            self._host.submit(self.run_pending)

        self._runtime.run_reads(load)

    def _propose_replacement(
        self, context: RequestContext, upload: _Upload, loaded: Root | Exception
    ) -> None:
        """Propose the end of a restore once the backup is loaded, or report why it could not be."""
        if self._upload is not upload:
            self._refuse_lost(context)
            return
        self._upload = None
        try:
            if isinstance(loaded, CorruptionError):
                raise _damaged(loaded.message)
            if isinstance(loaded, Exception):
                raise loaded
            _check_target(upload.database, upload.asked)
            change = self._branch_change(upload, loaded.database)
            is_unreadable = _is_unreadable(upload.database)
            if stops_ttl := _stops_ttl(upload, loaded):
                ttl.stop(loaded)
            if not upload.asked.follows:  # a standby accepts its source's data regardless of quota
                upload.database.check_size(loaded)
        except Exception as error:
            self._propose_drop(upload.name)
            self._responder.fail(context, error)
            return
        database = upload.database
        ended = RestoreEnded(
            upload.name,
            upload.proposed,
            transaction_id(context),
            database.record.number,
            branches=None if change is None else RestoredBranches(change, upload.tops),
            stops_ttl=stops_ttl,
        )
        context.metadata = naming("restore")
        authors = {database: [context]}
        # The old graph cannot be opened, so the leader applies the entry at commit, like a
        # follower.
        if is_unreadable:
            ended = structs.replace(ended, capture=database.record.capture)
            self._writer.propose_directory(
                log_commands.encode(ended), [done(context)], authors=authors
            )
            return
        self._writer.exchange(database, loaded)
        propose = self._writer.propose if change is None else self._writer.propose_directory
        propose(log_commands.encode(ended), [done(context)], written=[database], authors=authors)
        log.info("restore proposed", name=upload.name, size=upload.proposed)

    def _branch_change(self, upload: _Upload, uuid: str) -> DirectoryChange | None:
        """The change of the database's branches, if a restore makes any. Raises ``GraphError``."""
        database = upload.database
        asked = upload.asked
        if not (asked.branches or upload.discardable):
            database.check_without_branches("be restored")
            return None
        if not _is_unreadable(database) and database.head.changes.following:
            raise _refused("A standby cannot have branches", codes.REQUEST_INVALID)
        parent = structs.replace(database.record, uuid=uuid or database.record.uuid)
        directory = self._databases.directory
        databases_max = self._settings.databases_max
        unwritten = {
            one.record.number
            for one, index in upload.discardable.items()
            if self._progress.unchanged_since(one) == index and not self._has_uncommitted_write(one)
        }
        return decide_branches(asked.branches, parent, directory, databases_max, unwritten)

    def _has_uncommitted_write(self, database: ServerDatabase) -> bool:
        return any(database in proposal.views for proposal in self._progress.pending)

    def _cancel(self, context: RequestContext, upload: _Upload) -> None:
        self._upload = None
        self._propose_drop(upload.name)
        self._responder.reply(context, context.reply())

    # ----------------------------------------------------------------- helpers

    def _propose(
        self, upload: _Upload, data: bytes, context: RequestContext, *, is_last: bool = False
    ) -> None:
        """Propose the next bytes of an upload.

        With ``is_last``, their commit answers the request.
        """
        command = RestorePart(upload.name, upload.proposed, memoryview(data))
        upload.proposed += len(data)
        self._writer.propose(log_commands.encode(command), [done(context)] if is_last else [])

    def _answer(self, context: RequestContext, **row: str | int) -> None:
        body = _PACKER.pack([list(row), [list(row.values())]])
        self._responder.reply(context, context.reply(body=body))

    def _propose_drop(self, name: str) -> None:
        self._writer.propose(log_commands.encode(RestoreDropped(name)))


def _check_order(upload: _Upload, part: PartOfRestore) -> None:
    if part.offset != upload.received:
        raise _refused(
            f"The next part of the backup must start at byte {upload.received}, not {part.offset}",
            codes.STATEMENT_ARGUMENT_ERROR,
        )


def _check_target(database: ServerDatabase, asked: BeginRestore) -> None:
    """Raise ``GraphError`` unless a backup may be restored into a database.

    A stopped database is a valid target.
    """
    if database.dropped:
        raise database.unavailable()
    database.check_not_moving()
    database.check_not_read_only()
    if asked.replace and _is_unreadable(database):
        return
    root = database.head
    if asked.follows and not root.changes.following:
        raise _refused(
            f"The database '{database.name}' has taken over from its source, and is no longer a "
            "standby",
            codes.REQUEST_INVALID,
        )
    schema = len(root.indexes()) + len(root.constraints())
    if asked.replace or not (root.node_count or schema):
        return
    raise _refused(
        f"The database '{database.name}' is not empty ({root.node_count} nodes, {schema} indexes "
        "and constraints) and would be overwritten. To allow that, restore with --replace",
        codes.REQUEST_INVALID,
    )


def _graphs_of(branch: ServerDatabase) -> tuple[ServerDatabase | None, Root | StoredRoot | None]:
    """A branch's base, and its committed graph, without opening either."""
    return branch.base, branch.committed()


def _work_state(base: ServerDatabase | None, graph: Root | StoredRoot | None) -> str | None:
    """The ``work_state`` of a branch; None if it is damaged. Any thread may call this."""
    assert base is not None and graph is not None, "it is a branch"
    try:
        return own_work.work_state(base.recent_root(), opened(graph, unfilled_index), checkpoint)
    except DamageError:
        return None


def _stops_ttl(upload: _Upload, restored: Root) -> bool:
    """Whether a graph must arrive with time to live stopped, lest it delete what was wanted back.

    Unless the client says so, that holds where the same graph is in use here with time to live
    disabled. A stopped schedule is kept by ``restore_entries.adopted``.
    """
    if upload.asked.follows or not upload.has_ttl:
        return False
    if upload.asked.ttl is not None:
        return not upload.asked.ttl
    present = None if _is_unreadable(upload.database) else upload.database.head
    if present is None or not present.next_node_id or present.database != restored.database:
        return False
    return ttl.is_running(restored.schema) and ttl.schedule_of(present.schema) is None


def _is_unreadable(database: ServerDatabase) -> bool:
    """Whether a database's graph cannot be opened, because it is damaged."""
    try:
        database.view()
    except DamageError:
        return True
    return False


def _damaged(what: str) -> GraphError:
    return _refused(f"The backup is damaged: {what}", codes.REQUEST_INVALID)


def _refused(what: str, code: str) -> GraphError:
    return GraphError(f"{what}. Nothing was done.", code=code)
