"""Chooses between running a read serially and dividing it into morsels that run in parallel.

Row estimates are often wrong by orders of magnitude, so measured times decide. A parallel run is
*tried* if the read was slow before. On the first run, it is tried if many rows are expected and the
morsels repeat no work. A sample morsel from the middle then shows whether the parallel run is
faster. If it is not, the morsels are stopped and the read runs serially. The read also runs
serially if its divided plan fails before the first row, since that plan may need more memory, or
overflow in a partial sum.

The answer must not depend on those times. So only a read whose morsels give the same rows in the
same order is tried (``rules/repeatable.py``). With ``CYPHER runtime=parallel`` any read is divided,
even if that is slower.

A *morsel* is a range of ids that one worker scans. The *divided* plan is the parallel form of a
plan (``rules/parallel_plan.py``). It is *linear* if its morsels repeat none of each other's work.
"""

from collections.abc import Callable, Generator, Iterator
from typing import NamedTuple

from rayft.graph.authorization.restricted.view import stored_root
from rayft.graph.cypher.compiler import compile_plan
from rayft.graph.cypher.operators.base import ONE_ROW, Execution, Operator
from rayft.graph.cypher.operators.gather import ParallelRun, SerialFallback
from rayft.graph.cypher.operators.morsels import MorselOutcome, equal_range, in_range
from rayft.graph.cypher.plan import Gather, Plan
from rayft.graph.cypher.plan.walk import walk
from rayft.graph.cypher.rules.parallel_plan import is_pure, is_row_by_row, parallel_plan
from rayft.graph.cypher.rules.repeatable import is_repeatable
from rayft.graph.cypher.runtime.budget import QueryLimits
from rayft.graph.errors import GraphError
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import NODE
from rayft.graph.values.vector import Chunk

# A read that takes less processor time than this is not worth running in parallel.
LONG_SECONDS = 0.2
# A read's first run is tried in parallel only if a plan step is estimated to have at least this
# many rows.
_MANY_ROWS = 500_000
# A first run is slow because it fills caches. Its time serves as the baseline for parallel runs
# only if it is at least this long.
_WARM_SECONDS = 5.0
# The time that the statement's thread needs to merge one row of a morsel, and the maximum share of
# the total time that merging may take.
_MERGE_SECONDS = 100e-9
_MERGE_SHARE = 0.25
# If morsels repeat each other's work, a parallel run must be predicted to take at most this share
# of the serial time. The margin is needed because the prediction is optimistic: it ignores waiting
# for the GIL, and is based on the middle morsel, which has no hubs.
_TIME_SHARE = 0.65
# A parallel run that keeps fewer cores than this busy may be slower than a serial run, because its
# morsels repeat work.
_CLEAR_GAIN = 2
# The backoff after a parallel run brought no gain: the initial and maximum number of serial runs
# before the next attempt. It doubles each time.
_PAUSE_RUNS = 16
_PAUSE_RUNS_MAX = 1_024


def one_partition(
    plan: Plan, operator: Operator, execution: Execution, number: int, count: int
) -> Iterator[Chunk]:
    """Yield the rows of partition ``number`` of ``count``, for a client such as Ray Data.

    If the partitions' rows could not simply be concatenated, partition 0 returns the whole result.
    """
    if is_row_by_row(plan):
        ids = equal_range(operator, execution.context.root, number, count)
        return in_range(operator, execution, ids)
    return iter(()) if number else operator.stream(execution)


class _Divided(NamedTuple):
    """The parallel form of a plan. ``is_repeatable``: it gives the serial plan's rows and order."""

    plan: Plan
    operator: Operator
    is_linear: bool
    is_repeatable: bool


class _Timer:
    """Measures the processor time and the elapsed time spent producing a read's chunks."""

    __slots__ = ("_clock", "_thread_seconds", "elapsed", "seconds")

    def __init__(self, thread_seconds: Callable[[], float], clock: Callable[[], float]) -> None:
        self._thread_seconds = thread_seconds
        self._clock = clock
        self.seconds = self.elapsed = 0.0

    def watch(self, chunks: Iterator[Chunk]) -> Iterator[Chunk]:
        while True:
            seconds = self._thread_seconds()
            now = self._clock()
            chunk = next(chunks, None)
            self.seconds += self._thread_seconds() - seconds
            self.elapsed += self._clock() - now
            if chunk is None:
                return
            yield chunk


class _SpeedupTrial:
    """Raises ``SerialFallback`` if a sample morsel shows that a parallel run would not pay.

    ``seconds`` is the time of a serial run, or 0 if that is unknown.
    """

    __slots__ = ("_seconds", "_workers", "is_doubtful")

    def __init__(self, seconds: float, workers: int) -> None:
        self._seconds = seconds
        self._workers = workers
        # Without a known serial time, the other morsels wait until the sample is judged.
        self.is_doubtful = not seconds

    def watch(self, plan: Gather, count: int, elapsed_seconds: float) -> None:
        """Give up if ``count`` morsels as slow as the sample would lose to a serial run."""
        if not plan.is_linear and count * elapsed_seconds > self._workers * self._seconds:
            raise SerialFallback

    def judge(self, plan: Gather, count: int, outcome: MorselOutcome | None) -> None:
        """Give up if the read is too short, or merging its rows too slow, or its morsels too slow.

        ``outcome`` is the finished sample, which stands for each of the ``count`` morsels.
        """
        if outcome is None or count < 2:
            raise SerialFallback
        seconds = count * outcome.seconds
        rows = count * sum(c.length for c in outcome.rows)
        if self.is_doubtful and seconds < LONG_SECONDS:
            raise SerialFallback
        if rows * _MERGE_SECONDS > _MERGE_SHARE * max(seconds, self._seconds):
            raise SerialFallback
        self.watch(plan, count, outcome.seconds / _TIME_SHARE)


class ParallelExecution:
    """Runs one plan serially or in parallel, depending on how long its earlier runs took.

    Threads share it without a lock, because a lost update only changes a later choice.
    """

    def __init__(self, plan: Plan, operator: Operator) -> None:
        self._plan = plan
        self._operator = operator
        self._divided: _Divided | None = None
        # Whether the attempt to build ``_divided`` has been made.
        self._is_made = False
        self._runs = 0  # the number of serial runs
        self._seconds = 0.0  # the processor time of the last serial run
        # The number of serial runs before the next parallel attempt, and the next such backoff.
        self._pause = 0
        self._next_pause = _PAUSE_RUNS

    def explained(self, root: GraphReads) -> Plan:
        """The plan that ``runtime=parallel`` runs."""
        divided = self._made(root)
        return self._plan if divided is None else divided.plan

    def rows(self, execution: Execution, limits: QueryLimits, *, is_asked: bool) -> Iterator[Chunk]:
        """Run the read, serially or in parallel, and yield its rows.

        ``is_asked`` is true if the statement requests ``runtime=parallel``.
        """
        assert limits.workers is not None, "a read without workers runs its operators"
        may_divide = execution.argument is ONE_ROW and execution.chunk_rows > 1
        if may_divide and (is_asked or self._may_pay(execution.context.root)):
            is_done = yield from self._in_morsels(execution, limits, is_asked)
            if is_done:
                return
        timer = _Timer(limits.workers.thread_seconds, execution.budget.seconds)
        yield from timer.watch(self._operator.stream(execution))
        self._runs = self._runs + 1
        self._seconds = timer.seconds

    def _made(self, root: GraphReads) -> _Divided | None:
        """Return the parallel form of the plan, which is built once; None if there is none."""

        def is_unique(label: str, key: str) -> bool:
            rules = root.schema.rules_on([(NODE, label)])
            return any(rule.indexed and rule.properties == (key,) for rule in rules)

        if not self._is_made and is_pure(self._plan) and not root.dangling:
            plan = parallel_plan(self._plan, is_unique)
            if gathers := [node for node in walk(plan) if isinstance(node, Gather)]:
                is_linear = all(gather.is_linear for gather in gathers)
                operator = compile_plan(plan, {}, {})
                self._divided = _Divided(plan, operator, is_linear, is_repeatable(self._plan))
        self._is_made = True
        return self._divided

    def _may_pay(self, root: GraphReads) -> bool:
        """Whether to try a parallel run now. Each call during a backoff counts it down."""
        if self._runs and self._seconds < LONG_SECONDS:
            return False
        if self._pause > 0:
            self._pause -= 1
            return False
        if not self._runs and all(node.rows < _MANY_ROWS for node in walk(self._plan)):
            return False
        divided = self._made(root)
        # Morsels that repeat work are tried only if there is a reliable serial time to compare.
        is_warm = self._runs > 1 or self._seconds >= _WARM_SECONDS
        return divided is not None and divided.is_repeatable and (divided.is_linear or is_warm)

    def _in_morsels(
        self, execution: Execution, limits: QueryLimits, is_asked: bool
    ) -> Generator[Chunk, None, bool]:
        """Try to run the read in parallel, and yield its rows.

        Returns False, having yielded nothing, if the caller must run the read serially instead.
        """
        context = execution.context
        workers = limits.workers
        budget = execution.budget
        divided = self._made(context.root)
        if divided is None or workers is None:
            return False
        queue = workers.open(limits.owner, stored_root(context.root), is_asked=is_asked)
        if queue.size < (1 if is_asked else 2):
            queue.close()
            return False
        trial = None if is_asked else _SpeedupTrial(self._seconds, queue.size)
        run = ParallelRun(
            queue, limits, workers.thread_seconds, trial, self._seconds * (not is_asked)
        )
        context.cache[ParallelRun] = run
        # A parallel sum of floats may round differently, which only ``runtime=parallel`` accepts.
        context.refuses_float_sums = not is_asked
        timer = _Timer(workers.thread_seconds, budget.seconds)
        used_bytes = budget.used_bytes
        profile = execution.profile
        has_rows = False
        try:
            if profile is not None:
                profile.begin(divided.plan)
            for chunk in timer.watch(divided.operator.stream(execution)):
                # After the first row, the read can no longer fall back to a serial run.
                has_rows = True
                context.refuses_float_sums = False
                yield chunk
        except GraphError, SerialFallback, OverflowError:
            if has_rows:
                raise
        else:
            self._learn(timer.seconds + run.workers_seconds, timer.elapsed)
            return True
        finally:
            context.refuses_float_sums = False
            run.close()
        # The attempt has failed. Undo its charges and its profile before the serial run.
        budget.release(budget.used_bytes - used_bytes)
        budget.check()
        if profile is not None:
            profile.begin(None)
        if self._runs:
            self._begin_pause()
        return False

    def _learn(self, seconds: float, elapsed: float) -> None:
        """Use the times of a parallel run to decide how later runs execute.

        ``seconds`` is the total processor time of all threads.
        """
        if seconds < max(self._seconds / 2, LONG_SECONDS):  # the new parameters need less work
            self._runs = max(self._runs, 1)
            self._seconds = 0.0
        elif self._runs and elapsed > self._seconds:
            self._begin_pause()
        elif not self._runs and seconds < _CLEAR_GAIN * elapsed:
            self._pause = 1  # to measure a serial run for comparison
        else:
            self._next_pause = _PAUSE_RUNS

    def _begin_pause(self) -> None:
        """Run serially for a while, and double the length of the next backoff."""
        self._pause, self._next_pause = self._next_pause, min(2 * self._next_pause, _PAUSE_RUNS_MAX)
