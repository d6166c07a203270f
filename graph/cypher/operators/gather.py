"""The ``Gather`` operator, which runs the morsels (id ranges) of a parallel read on workers.

Rows are output in the order of the morsels, no matter which morsel finishes first, so the answer
does not depend on the workers. The statement's thread keeps each worker supplied. It runs a morsel
itself if a worker has returned the morsel unfinished, or if there is no worker.

The memory of all morsels counts towards the statement's limit. While the statement waits, it sums
their memory. If the sum exceeds its remaining budget, it stops the workers and runs the rest
itself.

``_Gathering.rows`` has the main loop: it cuts the ids into ranges, waits for each morsel in turn
(``_await``), and yields its rows. ``_supply`` puts further morsels into the workers' queue.
"""

from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import replace
from functools import cached_property
from typing import Protocol

from msgspec import Struct, field, msgpack, structs

from rayft.graph.authorization.privileges import Restrictions
from rayft.graph.cypher.operators.base import Execution, UnaryOperator, slices
from rayft.graph.cypher.operators.morsels import (
    IdRange,
    MorselOutcome,
    MorselRun,
    id_ranges,
    in_range,
    pages_of,
)
from rayft.graph.cypher.operators.paths.methods.advice import LISTING_ADVICE, lists_long_paths
from rayft.graph.cypher.plan import Gather
from rayft.graph.cypher.runtime.budget import QueryLimits
from rayft.graph.cypher.runtime.morsel_codec import pack_tree, pack_value
from rayft.graph.cypher.runtime.workers import MorselQueue
from rayft.graph.errors import GraphError
from rayft.graph.values.vector import Chunk, Kind

# A read is split into ``_LINEAR_MORSELS`` morsels per worker, or into ``_OTHER_MORSELS`` per worker
# if the morsels repeat some of each other's work. ``_MORSELS_MAX`` limits the total.
_LINEAR_MORSELS = 16  # tuning only; tests vary it from 1 to 4
_OTHER_MORSELS = 4  # tuning only; tests vary it from 1 to 4
_MORSELS_MAX = 1_024
# The minimum expected duration of a morsel, since starting one takes a millisecond or two.
_MORSEL_SECONDS_MIN = 0.015
# No further morsel starts while the buffered rows of finished morsels exceed this size.
_WAITING_BYTES_MAX = 64 << 20  # tuning only; tests vary it from 1 to 2_000
# The interval at which a waiting statement checks its limits.
_LOOK_SECONDS = 0.02


class SerialFallback(Exception):
    """The statement must fall back to serial execution. It has not yielded any row yet."""


class Task(Struct, array_like=True):
    """One morsel of a parallel read, serialized for a worker in another process."""

    plan: bytes
    ids: IdRange
    given: bytes  # the parameters, and the times of the statement and of its transaction
    restrictions: Restrictions | None
    memory_bytes_max: int
    is_profiled: bool
    refuses_float_sums: bool = False


class ParallelTrial(Protocol):
    """Decides whether parallel execution pays, by timing the middle morsel of the read.

    Its methods raise ``SerialFallback`` to switch to serial execution.
    """

    is_doubtful: bool  # if set, no other morsel starts until the middle morsel has been judged

    def watch(self, plan: Gather, count: int, elapsed_seconds: float) -> None:
        """Called repeatedly while the trial morsel, one of ``count``, is still running."""

    def judge(self, plan: Gather, count: int, outcome: MorselOutcome | None) -> None: ...


class _Flag:
    """A boolean that can be passed as a callback, which returns its current value."""

    is_set = False

    def __call__(self) -> bool:
        return self.is_set


class ParallelRun(Struct):
    """The state shared by the gathers of one run. It is stored in ``Context.cache``."""

    queue: MorselQueue
    limits: QueryLimits
    thread_seconds: Callable[[], float]
    # None means that the statement runs in parallel whether or not that pays.
    trial: ParallelTrial | None
    seconds: float  # the time of a serial run; 0 if unknown
    workers_seconds: float = 0.0  # the total processor time of the workers
    stops: list[_Flag] = field(default_factory=list)  # the stop flag of each gather

    def close(self) -> None:
        """Stop the morsels of all ``Gather`` operators, even of one abandoned after an error."""
        for stop in self.stops:
            stop.is_set = True
        self.queue.close()


class GatherOperator(UnaryOperator):
    """Runs its input in parallel for ranges of ids, and yields the rows in the order of ranges."""

    plan: Gather

    def run(self, execution: Execution) -> Iterator[Chunk]:
        # ``limited(0)`` drops the hint of a LIMIT, so the input expects to be read to its end.
        gathering = _Gathering(self, execution.limited(0))
        advice = execution.budget.advice
        # An operator that lists paths adds advice to timeout and memory errors. Here it runs in the
        # workers, which have their own budgets, so set the advice on the statement's budget.
        if lists_long_paths(self.plan.input):
            execution.budget.advice = LISTING_ADVICE
        try:
            yield from gathering.rows()
        finally:
            execution.budget.advice = advice
            gathering.stop_workers()


class _GatherMorsel:
    """One id range of a parallel read, as a job for the workers (``runtime/workers.py``)."""

    __slots__ = ("_gathering", "_outcome", "_run", "_sent", "ids", "is_back", "is_put", "worker")

    def __init__(self, gathering: _Gathering, ids: IdRange) -> None:
        self._gathering = gathering
        self._run: MorselRun | None = None
        self._outcome: MorselOutcome | None = None
        # The encoded outcome, if a worker in another process ran the morsel.
        self._sent = b""
        self.ids = ids
        # Whether the morsel was put into the workers' queue, and whether it has come back.
        self.is_put = self.is_back = False
        self.worker = ""

    @property
    def held_bytes(self) -> int:
        run = self._run
        return len(self._sent) + (0 if run is None else run.budget.used_bytes)

    def run(self, worker: str) -> None:
        """Run the morsel on a worker thread of this process."""
        gathering = self._gathering
        self.worker = worker
        if gathering.is_stopped():
            return
        run = self._run = gathering.new_run(worker)
        try:
            self._outcome = run.outcome(gathering.input, self.ids, gathering.shared.thread_seconds)
        except Exception:  # the statement's thread reruns the morsel, and raises any real error
            self._run = None

    def task(self) -> bytes:
        """Serialize the morsel for a worker in another process."""
        return msgpack.encode(structs.replace(self._gathering.task, ids=self.ids))

    def finish(self, worker: str, outcome: bytes) -> None:
        """Receive the encoded outcome from a worker in another process."""
        self.worker = worker
        self._sent = outcome

    def outcome(self) -> MorselOutcome | None:
        """The result of a returned morsel; None if the worker did not complete it."""
        if self._sent and self._outcome is None:
            with suppress(GraphError, ValueError):
                self._outcome = MorselOutcome.decode(self._sent)
        return self._outcome


class _Gathering:
    """One run of a ``GatherOperator``. Workers change its state only through ``new_run``."""

    def __init__(self, operator: GatherOperator, execution: Execution) -> None:
        self.input = operator.input
        self._operator = operator
        self._execution = execution
        self.shared: ParallelRun = execution.context.cache[ParallelRun]
        self.is_stopped = _Flag()  # tells all workers to stop
        self.shared.stops.append(self.is_stopped)
        self._worker_count = max(self.shared.queue.size, 1)
        # The ``Context.cache`` of each worker that is a thread of this process, by its name.
        self._caches: dict[str, dict[object, object]] = {}
        self._limits = structs.replace(
            self.shared.limits,
            cancelled=self.is_stopped,
            memory=None,
            # Workers never spill. The statement's thread reruns a morsel that does not fit in
            # memory.
            disk_bytes_max=0,
            memory_bytes_max=max(execution.budget.left_bytes // 2, 1),
        )
        self._morsels: list[_GatherMorsel] = []  # the morsels whose rows have not been yielded yet
        # The number of morsels that workers have returned unfinished.
        self._unfinished_count = 0

    @cached_property
    def task(self) -> Task:
        """The task for workers in other processes. Each morsel fills in its own range of ids."""
        context = self._execution.context
        limits = self._limits
        return Task(
            msgpack.encode(pack_tree(self._operator.plan.input)),
            (0, 0),
            msgpack.encode(pack_value([dict(context.parameters), context.now, context.begun])),
            limits.restrictions,
            limits.memory_bytes_max,
            self._execution.profile is not None,
            context.refuses_float_sums,
        )

    def new_run(self, worker: str) -> MorselRun:
        """Prepare the run of one morsel on the thread ``worker``."""
        context = replace(self._execution.context, cache=self._caches.setdefault(worker, {}))
        return MorselRun(context, self._limits, is_profiled=self._execution.profile is not None)

    def rows(self) -> Iterator[Chunk]:
        """Cut the ids into morsels, and yield their rows in order."""
        execution = self._execution
        plan = self._operator.plan
        shared = self.shared
        self._check_keys()
        count = (_LINEAR_MORSELS if plan.is_linear else _OTHER_MORSELS) * self._worker_count
        if shared.seconds:
            count = min(
                count, max(int(shared.seconds / _MORSEL_SECONDS_MIN), 2 * self._worker_count)
            )
        ranges = id_ranges(execution, plan.entity, plan.label, min(count, _MORSELS_MAX))
        morsels = [_GatherMorsel(self, ids) for ids in ranges]
        if shared.trial is not None:
            self._try(shared.trial, morsels)
        self._morsels = morsels
        for ids in ranges:
            outcome = self._await(self._morsels[0]) if self._morsels else None
            worker = self._morsels.pop(0).worker if self._morsels else ""
            if outcome is not None:
                self._supply(None)
                yield from self._rows_of(outcome, worker)
                continue
            # No worker has delivered this range, so run it in this thread.
            began = shared.thread_seconds()
            yield from in_range(self.input, execution, ids)
            if execution.profile is not None:
                seconds = max(shared.thread_seconds() - began, 0.0)
                execution.profile.add_morsel(self._operator.number, "", seconds)

    def _try(self, trial: ParallelTrial, morsels: list[_GatherMorsel]) -> None:
        """Wait for the middle morsel, and let ``trial`` decide whether to stay parallel."""
        middle = morsels[len(morsels) // 2]
        plan = self._operator.plan
        now = self._execution.budget.seconds
        self._morsels = [middle] if trial.is_doubtful else morsels
        began = now()
        outcome = self._await(middle, lambda: trial.watch(plan, len(morsels), now() - began))
        trial.judge(plan, len(morsels), outcome)

    def _check_keys(self) -> None:
        """Raise ``SerialFallback`` unless the plan's unique keys identify every scanned node.

        Each node must have an integer or a string for each of these properties.
        """
        plan = self._operator.plan
        root = self._execution.context.root
        if plan.unique_keys:
            for ids in pages_of(root, plan.entity, plan.label):
                self._execution.budget.check()
                for values in (
                    root.node_property(ids, key) for key in plan.unique_keys if len(ids)
                ):
                    if values.kind not in (Kind.INT, Kind.STRING) or values.null_mask().any():
                        raise SerialFallback

    def _rows_of(self, outcome: MorselOutcome, worker: str) -> Iterator[Chunk]:
        """Yield the rows of a finished morsel, and account for its time and memory."""
        budget = self._execution.budget
        profile = self._execution.profile
        self.shared.workers_seconds += outcome.seconds
        if profile is not None:
            profile.add_morsel(self._operator.number, worker, outcome.seconds)
            # A profile numbers the operators of the plan. A thread of this process runs our own
            # operators. Another process has only this gather's input, and numbers it from 0.
            first_number = 0 if worker in self._caches else self._operator.number + 1
            profile.add(outcome.measured, first_number)
        budget.charge(outcome.values_bytes)
        holdings = budget.holdings
        for chunk in outcome.rows:
            yield from slices(chunk, self._execution.chunk_rows)
        budget.returned(outcome.values_bytes, holdings)

    def _supply(self, needed: _GatherMorsel | None) -> None:
        """Queue morsels until each worker has one running and one waiting."""
        queue = self.shared.queue
        morsels = self._morsels
        room = 2 * queue.size
        if room and needed is not None and not needed.is_put:
            needed.is_put = True
            queue.put(needed)
        room -= sum([morsel.is_put and not morsel.is_back for morsel in morsels])
        if sum([morsel.held_bytes for morsel in morsels if morsel.is_back]) < _WAITING_BYTES_MAX:
            for morsel in [morsel for morsel in morsels if not morsel.is_put][: max(room, 0)]:
                morsel.is_put = True
                queue.put(morsel)

    def _await(
        self, needed: _GatherMorsel, watch: Callable[[], None] = lambda: None
    ) -> MorselOutcome | None:
        """Wait for a morsel's result. None means that this thread must run the morsel itself."""
        budget = self._execution.budget
        charged = 0
        try:
            while not needed.is_back:
                watch()
                self._supply(needed)
                if not needed.is_put:
                    return None
                for morsel in self.shared.queue.take(_LOOK_SECONDS):
                    assert isinstance(morsel, _GatherMorsel), "a queue gives back what it was given"
                    morsel.is_back = True
                held = sum([morsel.held_bytes for morsel in self._morsels])
                if held - charged > budget.left_bytes:
                    self.stop_workers()
                    return None
                more = held - charged
                charged = held
                budget.charge(more) if more > 0 else budget.release(-more)
                budget.check()
        finally:
            budget.release(charged)
        outcome = needed.outcome()
        self._unfinished_count += outcome is None
        # Workers that keep returning morsels unfinished only waste time.
        if self._unfinished_count > 2 * self._worker_count:
            self.stop_workers()
        return outcome

    def stop_workers(self) -> None:
        """Drop what workers have done or are doing. This thread runs the remaining morsels."""
        self.is_stopped.is_set = True
        self._morsels = []
