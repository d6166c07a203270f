"""Executes on a leader the steps of moving a database between groups (``moves/DESIGN.md``).

Steps wait in the queue of commands. So each is decided from the committed state, after all that an
earlier command has proposed.

The source group's leader answers ``Fetch`` with pieces of the database's blocks, which the target's
leader logs on ``Store``. ``Advance`` takes a group to the next stage. While the database is
*frozen*, it takes no writes, so that the last round of the copy is complete.
"""

from collections.abc import Callable
from functools import partial
from itertools import islice
from math import inf
from typing import Final

from msgspec import msgpack

from rayft.actors.base.confinement import MACHINE, confined_to
from rayft.actors.base.logs import log
from rayft.actors.database.databases.catalog import Move
from rayft.actors.database.databases.changes import refused
from rayft.actors.database.execution.context import RequestContext
from rayft.actors.database.execution.database import ServerDatabase
from rayft.actors.database.execution.failures import no_room
from rayft.actors.database.execution.open_transactions import OpenTransactions
from rayft.actors.database.execution.responder import Responder
from rayft.actors.database.moves.protocol import (
    Advance,
    Fetch,
    Look,
    MoveAnswer,
    MoveStage,
    Step,
    Store,
    Transit,
    next_transit,
    stage_of,
)
from rayft.actors.database.moves.space import shortage, working_bytes
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import MoveStep
from rayft.actors.database.state_machine.commit.writer import Writer
from rayft.actors.database.state_machine.forks.background_work import BackgroundWork
from rayft.actors.database.state_machine.log_commands import (
    BlocksArrived,
    MoveAdvanced,
    encode,
)
from rayft.actors.database.state_machine.moving.export import Export
from rayft.actors.database.state_machine.replica import Replica
from rayft.actors.database.state_machine.restoring.restore_parts import CHECKPOINT_BYTES
from rayft.actors.database.storage.packed_blocks import split_records
from rayft.bolt import status as codes
from rayft.graph.errors import GraphError
from rayft.graph.storage.writes.growth import data_bytes

# The timeout after which a database that was frozen for a move accepts writes again.
FROZEN_SECONDS_MAX = 10.0
# The time in which open transactions may end before a database is frozen. New ones wait.
DRAIN_SECONDS = 0.25
# A database is not frozen if it has grown by more than this since the last round began.
GROWTH_BYTES_MAX = 8 * 2**20
# The timeout after which a copy that nobody fetches is given up.
_IDLE_SECONDS_MAX: Final = 120.0
# No further blocks are taken while more bytes than this wait for a checkpoint.
_HELD_BYTES_MAX: Final = 3 * CHECKPOINT_BYTES
# The maximum number of already received blocks that are reported to a restarted copy. It resends
# all others.
_NAMES_MAX: Final = 500_000


@confined_to(MACHINE)
class Mover:
    """Executes the steps of database moves.

    ``resume`` queues a step again after a query thread has worked on it.
    """

    def __init__(
        self,
        replica: Replica,
        writer: Writer,
        transactions: OpenTransactions,
        background_work: BackgroundWork,
        responder: Responder,
        clock: Callable[[], float],
        resume: Callable[[RequestContext, object], None],
    ) -> None:
        self._transactions = transactions
        self._background_work = background_work
        self._responder = responder
        self._clock = clock
        self._replica = replica
        self._databases = replica.databases
        self._arrivals = replica.arrivals
        self._writer = writer
        self._resume = resume
        self._export: Export | None = None
        self._fetched_at = -inf
        # The last observed state of a move, and when it was first seen.
        self._transit_seen: tuple[Transit | None, float] = None, 0.0

    def execute(self, context: RequestContext, prepared: object) -> None:
        """Execute a step of a move: reply at once, or propose a log entry.

        Raises ``GraphError``.
        """
        step: Step = msgpack.decode(context.request_as(MoveStep).step, type=Step)
        transit = self._databases.transit
        stage = stage_of(transit, step.move)
        if isinstance(step, Advance) and (after := next_transit(transit, step)) is not None:
            self._advance(context, stage, after, is_checked=prepared is not None)
        elif isinstance(step, Fetch) and stage in (MoveStage.COPYING, MoveStage.FROZEN):
            self._fetch(context, step, stage)
        elif isinstance(step, Store) and stage is MoveStage.COPYING:
            self._store(context, step)
        else:
            names = self._arrivals.blocks.names if isinstance(step, Look) else ()
            data = b"".join(islice(names, _NAMES_MAX))
            self._answer(context, MoveAnswer(stage, data=data, format=self._replica.format))

    def sweep(self, *, may_propose: bool) -> None:
        """Abort a move that has blocked writes for too long, without asking any other group."""
        transit = self._databases.transit
        now = self._clock()
        if now - self._fetched_at > _IDLE_SECONDS_MAX or not self._replica.leading_term:
            self._export = None
        if transit != self._transit_seen[0]:
            self._transit_seen = transit, now
        is_overdue = may_propose and now - self._transit_seen[1] > FROZEN_SECONDS_MAX
        if is_overdue and transit is not None and transit.stage is MoveStage.FROZEN:
            log.warning("a move has stopped writes for too long", database=transit.move.database)
            self._export = None
            kept = MoveAdvanced(Transit(transit.move, MoveStage.KEPT))
            self._writer.propose_directory(encode(kept), [])

    def _advance(
        self, context: RequestContext, stage: MoveStage, next_state: Transit, *, is_checked: bool
    ) -> None:
        """Propose the next stage of a move, once the conditions for it are met.

        ``is_checked`` says that a query thread has verified that all blocks have arrived.
        """
        arrivals = self._arrivals
        manifest = None
        if next_state.stage is MoveStage.FROZEN:
            if obstacle := self._drain(self._moving_database(next_state.move)):
                self._answer(context, MoveAnswer(stage, obstacle))
                return
        elif next_state.stage is MoveStage.READY and not is_checked:

            def check() -> None:
                arrivals.check(next_state.top)
                self._background_work.submit(partial(self._resume, context, next_state))

            self._background_work.run(context, check)
            return
        elif next_state.stage is MoveStage.SERVING:
            manifest = arrivals.manifest(next_state.top)
        else:
            self._export = None
        self._writer.run_pending()
        reply = partial(
            context.reply, Status.DONE, body=msgpack.encode(MoveAnswer(next_state.stage))
        )
        self._writer.propose_directory(
            encode(MoveAdvanced(next_state, manifest)), [(context, reply)]
        )

    # ----------------------------------------------------------------- in the source

    def _moving_database(self, move: Move) -> ServerDatabase:
        """The database that is to move. Raises ``GraphError`` if this group no longer has it."""
        if (database := self._databases.get(move.database)) is None:
            raise refused("The database has been dropped or replaced", codes.DATABASE_NOT_FOUND)
        return database

    def _drain(self, database: ServerDatabase) -> str:
        """Drain a database's transactions; return why it cannot be frozen yet, or "" if it can."""
        family = self._databases.with_branches(database)
        now = self._clock()
        running = [one for one in self._transactions.all() if one.database in family]
        if any(one.is_batched and one.running for one in running):
            return "A statement with CALL IN TRANSACTIONS is still running"
        copied = inf if self._export is None else self._export.round_bytes
        if data_bytes(database.recent_root()) - copied > GROWTH_BYTES_MAX:
            return "It grows faster than it can be copied"
        # Start a new drain period only if the previous one is long past.
        if now >= database.drains_until + FROZEN_SECONDS_MAX:
            database.drains_until = now + 2 * DRAIN_SECONDS
        is_early = now < database.drains_until - DRAIN_SECONDS
        return "Transactions are open" if is_early and any(t.may_write for t in running) else ""

    def _fetch(self, context: RequestContext, step: Fetch, stage: MoveStage) -> None:
        """Answer with the next piece of the database's blocks, or repeat the last one."""
        export, self._fetched_at = self._export, self._clock()
        if export is None or export.key != (step.move.id, step.copy):
            export = Export(step)
        if step.piece == export.piece:  # a retry, whose first answer was lost
            late = MoveAnswer(stage, "Reading the database's storage blocks takes too long")
            self._answer(context, export.answer or late)
        elif step.piece == export.piece + 1:
            export.go_on(self._replica, self._moving_database(step.move), stage)
            self._export = export

            self._background_work.run(
                context, lambda: self._answer(context, export.next_piece(stage))
            )
        else:
            raise refused("The leader that was sending the blocks was lost", codes.LEADER_SWITCH)

    # ----------------------------------------------------------------- in the target

    def _store(self, context: RequestContext, step: Store) -> None:
        """Propose the blocks that have arrived, or answer why the sender must wait."""
        size = sum(len(block.unpack()) for block in split_records(step.blocks))
        needed = working_bytes(self._arrivals.blocks.held_bytes + size)
        free = self._writer.room.free_disk_bytes
        if free is not None and (reason := shortage(step.move.target, needed, free)):
            raise no_room(reason)
        try:
            if self._arrivals.blocks.held_bytes > _HELD_BYTES_MAX:
                raise no_room("The leader is still writing the data received so far to disk.")
            # The blocks take memory twice: in the log, and in the replica.
            self._writer.room.reserve(2 * len(step.blocks))
        except GraphError as error:
            self._answer(context, MoveAnswer(MoveStage.COPYING, error.message))
            return
        reply = partial(
            context.reply, Status.DONE, body=msgpack.encode(MoveAnswer(MoveStage.COPYING))
        )
        self._writer.run_pending()
        self._writer.propose(encode(BlocksArrived(step.blocks)), [(context, reply)])

    # ----------------------------------------------------------------- helpers

    def _answer(self, context: RequestContext, answer: MoveAnswer) -> None:
        self._responder.reply(context, context.reply(body=msgpack.encode(answer)))
