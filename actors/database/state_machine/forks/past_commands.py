"""Executes RESET DATABASE and ERASE PAST, and expires the retained history of databases.

A database's history, its *past*, is divided into *periods*. Each server measures their size. The
leader logs how much time has passed (``past/stopwatch.py``), which also ends a period, and decides
from that and from its own measurements which states to discard.
"""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from math import inf
from typing import Final

from rayft.actors.base.confinement import MACHINE, confined_to
from rayft.actors.database.databases.changes import ErasePast, ResetDatabase
from rayft.actors.database.databases.positions import position_of
from rayft.actors.database.execution.context import RequestContext
from rayft.actors.database.execution.databases import Databases
from rayft.actors.database.execution.failures import no_room
from rayft.actors.database.execution.query_threads import checkpoint
from rayft.actors.database.execution.runtime import Runtime
from rayft.actors.database.past.past import Past, reset_root
from rayft.actors.database.past.space import measure, oldest_to_keep
from rayft.actors.database.past.states import PastState
from rayft.actors.database.state_machine import log_commands
from rayft.actors.database.state_machine.commit.cdc import check_not_following
from rayft.actors.database.state_machine.commit.entry import done, transaction_id
from rayft.actors.database.state_machine.commit.writer import Writer
from rayft.actors.database.state_machine.forks.past_states import PastStates
from rayft.actors.database.state_machine.log_commands import NOBODY, PastChange, PastChanged
from rayft.graph.errors import GraphError

# The number of periods per retention time. Data may outlive the retention by one period.
_PERIODS_PER_RETENTION: Final = 8
_PASTS_PER_SWEEP: Final = 128
_BUILT_STATE_SECONDS: Final = 30.0
# The pause after a measurement, as a multiple of the processor time that it took.
_MEASURING_PAUSE: Final = 20


@confined_to(MACHINE)
class PastCommands:
    """Executes RESET DATABASE and ERASE PAST, and trims time-travel history to its limits.

    ``resume`` queues a command again, with the past state that was built for it.
    """

    def __init__(
        self,
        databases: Databases,
        writer: Writer,
        states: PastStates,
        runtime: Runtime,
        resume: Callable[[RequestContext, object], None],
    ) -> None:
        self._databases = databases
        self._pasts = databases.pasts
        self._runtime = runtime
        self._writer = writer
        self._states = states
        self._resume = resume
        self._measure_at = self._drop_at = 0.0
        self._started_ms = 0  # the time of day at the first sweep

    def erase(self, context: RequestContext, change: ErasePast) -> None:
        """Propose to erase a database's time-travel history. Raises ``GraphError``."""
        database = self._databases.named(change.name)
        erased = PastChange(erased=self._states.window(database).record.number)
        changed = PastChanged(erased, transaction_id(context))
        self._writer.propose(log_commands.encode(changed), [done(context)])

    def reset(self, context: RequestContext, change: ResetDatabase, state: object) -> None:
        """Propose to roll a database back to the past state ``state``. Raises ``GraphError``.

        The first call has no state yet. It requests one, and the command is resumed with it.
        """
        position = position_of(change.to)
        database = self._databases.named(change.name)
        database.check_writable()
        check_not_following(database.head)
        if self._writer.room.disk_refusal:
            raise no_room(self._writer.room.disk_refusal)
        if not isinstance(state, PastState):
            self._states.request(context, database, position, partial(self._resume, context))
            return
        self._states.confirm(database, state, position)
        # No format check is needed: past states have backlogs only if the log format supports them.
        with_backlogs = bool(state.root.triggers.backlog_count)
        root = reset_root(state.root, database.head, with_backlogs=with_backlogs)
        database.check_size(root)
        self._writer.exchange(database, root)
        reset = PastChange(
            reset=(database.record.number, state.last_index), with_backlogs=with_backlogs
        )
        payload = log_commands.encode(PastChanged(reset, transaction_id(context)))
        context.name_operation("reset", to=position.text)
        self._writer.propose(
            payload, [done(context)], written=[database], authors={database: [context]}
        )

    def sweep(self, *, may_propose: bool) -> None:
        """Maintain the next few histories: measure them, age them, and expire old states.

        To *age* a history is to log the time that has passed. Only with ``may_propose`` does this
        method propose such an entry, which also names the states to forget.
        """
        runtime = self._runtime
        self._started_ms = self._started_ms or int(runtime.time_of_day() * 1000)
        if not self._pasts:
            return
        if runtime.clock() >= self._drop_at:
            self._drop_at = runtime.clock() + _BUILT_STATE_SECONDS
            self._pasts.drop_unused()
        forgotten = []
        aged = []
        now = runtime.clock()
        pasts = self._pasts.in_turn(_PASTS_PER_SWEEP)
        for past in pasts:
            database = self._databases.get(past.number)
            assert database is not None, "a past ends with its database"
            # A history of a single state has nothing that could expire.
            if past.latest.log_index <= past.oldest.log_index:
                past.stopwatch.stop()
                continue
            period_ms = 1000 * database.record.past_seconds // _PERIODS_PER_RETENTION
            # The time during which this server was down counts for at most one period.
            downtime_ms = min(max(self._started_ms - past.aged_ms, 0), period_ms)
            elapsed_ms = past.stopwatch.elapsed_ms(now, downtime_ms)
            if not may_propose:
                continue
            if (oldest := oldest_to_keep(database.record, past, elapsed_ms)) > past.oldest:
                forgotten.append((past.number, oldest))
            if elapsed_ms >= period_ms:
                aged.append((past.number, elapsed_ms))
                past.stopwatch.counts_downtime = False
        self._measure(pasts)
        if forgotten or aged:
            changed = PastChanged(PastChange(tuple(forgotten), aged=tuple(aged)), NOBODY)
            self._writer.propose(log_commands.encode(changed))

    def _measure(self, pasts: list[Past]) -> None:
        """Measure in a query thread the size of the histories that a checkpoint has changed."""
        runtime = self._runtime
        stored = self._databases.stored
        if runtime.clock() < self._measure_at:
            return
        due = [
            (past, name, stored.get(past.number), past.stored_roots())
            for past in pasts
            if (name := past.stored_name) != past.measured
        ]

        def run() -> None:
            started = runtime.thread_time()
            for past, name, present, roots in due:
                with suppress(GraphError):  # a block is damaged, or the threads are too busy
                    past.sizes = measure(present, roots, checkpoint)
                    past.measured = name
            seconds = runtime.thread_time() - started
            self._measure_at = runtime.clock() + _MEASURING_PAUSE * seconds

        if due:
            # No further measurement starts until ``run`` has ended.
            self._measure_at = inf
            runtime.run_reads(run)
