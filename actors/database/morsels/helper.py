"""Runs morsels for a parallel read that another process coordinates (``coordinator.py``).

The helper retains the snapshot at the coordinator's log index, runs each morsel that it is sent on
that snapshot, and sends the rows back.

A helper's context has no user. Each task carries its statement's restrictions and budget.

A *morsel* is a range of ids to scan. The coordinator repeats a ``Hold`` message, and the helper
answers each with ``Holding``: its *slots* (the threads that it offers) and its running morsels.
"""

import threading
from collections.abc import Callable
from functools import partial

from msgspec import Struct, field

from rayft.actors.base.logs import log
from rayft.actors.database.execution.database import View
from rayft.actors.database.execution.runtime import Runtime, Task
from rayft.actors.database.execution.statement_context import StatementContext
from rayft.actors.database.morsels.threads import MorselThreads
from rayft.actors.database.rpc.morsel_messages import (
    Address,
    Hold,
    Holding,
    MorselDone,
    MorselMessage,
    RunMorsel,
)
from rayft.actors.database.state_machine.kept_views import KeptViews
from rayft.graph.cypher.statements.remote_morsels import run_task
from rayft.graph.errors import GraphError
from rayft.graph.storage.store import Root

# A read is dropped when its coordinator has been silent for longer than this.
SILENT_SECONDS = 30.0
# The maximum numbers of parallel reads that a process helps with, and of running morsels per read.
READS_MAX = 64
MORSELS_MAX = 64


class _Read(Struct, eq=False):
    coordinator: Address
    hold: Hold  # the newest ``Hold`` message
    heard_at: float
    is_settled: bool = False  # the snapshot was looked up; ``root`` is None if not found
    is_dropped: bool = False
    root: Root | None = None
    running: set[int] = field(default_factory=set)


class Helper:
    """Runs morsels of the parallel reads that other processes coordinate. Thread-safe.

    Args:
        threads: the thread pool for the morsels. It is empty on a witness, which has no graph.
        in_lane: queues a task for the thread that applies the log. This also wakes that thread,
            so that it applies any deferred entries.
        context: returns a context without a user, whose memory is charged to the process's pool.
    """

    def __init__(
        self,
        runtime: Runtime,
        threads: MorselThreads,
        views: KeptViews,
        in_lane: Callable[[Task], None],
        context: Callable[[], StatementContext],
        send: Callable[[MorselMessage], None],
    ) -> None:
        self.views = views
        self.in_lane = in_lane
        self._runtime = runtime
        self._threads = threads
        self._context = context
        self._send = send
        self._lock = threading.Lock()
        self._reads: dict[int, _Read] = {}

    @property
    def is_helping(self) -> bool:
        return bool(self._reads)

    def on_hold(self, sender: Address, hold: Hold, *, is_own: bool) -> None:
        """Answer a coordinator's request to keep a snapshot and to help with its read.

        ``is_own`` says that this process is that coordinator. It then declines.
        """
        views = self.views
        now = self._runtime.clock()
        # Index 0 asks only for the applied index, so that the coordinator can choose a snapshot.
        if self._threads.count and not hold.index:
            self.in_lane(lambda: self._tell(sender, hold, views.watch(hold.database), 0))
            return
        with self._lock:
            read = known = self._reads.get(hold.read)
            if read is None and self._threads.count and not is_own and len(self._reads) < READS_MAX:
                read = self._reads[hold.read] = _Read(sender, hold, now)
        if read is None:
            self._tell(sender, hold, 0, 0)
            return
        read.hold = hold
        read.heard_at = now
        if known is None:
            self.in_lane(
                partial(views.find, hold.database, hold.index, partial(self._settle, read))
            )
            return
        if not read.is_settled:
            self.in_lane(views.serve)
        self._answer(read)

    def _settle(self, read: _Read, view: View | None) -> None:
        """Store the result of the search for a read's snapshot, and tell the coordinator."""
        read.root = None if view is None else view.root
        read.is_settled = True
        self._answer(read)

    def _answer(self, read: _Read) -> None:
        """Tell the coordinator how many threads this process offers, and which morsels it runs.

        The offer is None while the snapshot is being looked for. It is 0 without the snapshot, or
        if this process is busy and the statement has not asked for ``runtime=parallel``.
        """
        with self._lock:
            running = sorted(read.running)
            has_others = any(other.running for other in self._reads.values() if other is not read)
        is_busy = has_others or self._runtime.query_load().long_running > 0
        can_help = read.root is not None and (read.hold.is_asked or not is_busy)
        slots = self._threads.count * can_help if read.is_settled else None
        self._tell(read.coordinator, read.hold, 0, slots, running)

    def _tell(
        self,
        to: Address,
        hold: Hold,
        applied: int,
        slots: int | None,
        morsels: list[int] | None = None,
    ) -> None:
        self._send(MorselMessage(to, Holding(hold.read, hold, applied, slots, morsels or [])))

    def on_morsel(self, morsel: RunMorsel) -> None:
        with self._lock:
            read = self._reads.get(morsel.read)
            if read is None or read.root is None or len(read.running) >= MORSELS_MAX:
                # Drop the morsel: the next ``Holding`` omits it, so the coordinator reassigns it.
                return
            read.running.add(morsel.number)
        self._threads.submit(partial(self._run, read, read.root, morsel))

    def _run(self, read: _Read, root: Root, morsel: RunMorsel) -> None:
        outcome = b""
        statement_context = self._context().limited(
            deadline_s=read.heard_at + read.hold.seconds_left,
            cancelled=lambda: read.is_dropped,
        )
        try:
            if not read.is_dropped:
                outcome = run_task(
                    morsel.task,
                    root,
                    statement_context.limits,
                    statement_context.runtime.thread_time,
                )
        except GraphError, OverflowError, UnicodeError:
            pass  # the coordinator runs the morsel itself, and reports any error
        except Exception as error:
            log.warning("a morsel of another process's read is handed back", error=repr(error))
        if not read.is_dropped:
            self._send(
                MorselMessage(read.coordinator, MorselDone(morsel.read, morsel.number, outcome))
            )
        with self._lock:
            read.running.discard(morsel.number)

    def on_release(self, number: int) -> None:
        with self._lock:
            read = self._reads.pop(number, None)
        if read is not None:
            read.is_dropped = True

    def sweep(self) -> None:
        """Drop the reads whose coordinators are silent."""
        since = self._runtime.clock() - SILENT_SECONDS
        with self._lock:
            silent = [number for number, read in self._reads.items() if read.heard_at < since]
        for number in silent:
            self.on_release(number)
