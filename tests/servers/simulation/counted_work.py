"""A server's processor, on which statements take the time that their texts state.

No time passes within a simulated statement. So a statement that ends with ``// long 40`` or
``// short 4`` is taken to need that many milliseconds, in a query thread or in the server loop. The
product's own admission control decides the order, as it does for real threads and lanes. With
``$ms`` in place of the number, that parameter has it.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from rayft.actors.database.admission.level import LongJob
from rayft.actors.database.admission.multilevel_queue import MultilevelQueue
from rayft.actors.database.admission.predictions import SLICE_SECONDS
from rayft.actors.database.execution.runtime import Load, QueryTask, Task
from rayft.actors.database.rpc.dialects import DIALECTS
from rayft.actors.database.server.mailbox import Finish, Lane
from rayft.bolt.records import decode_parameters
from tests.servers.simulation.world import US

if TYPE_CHECKING:
    from tests.servers.simulation.process import Process

__all__ = ["CountedWork"]

_STATED = re.compile(r"// (long|short) (\d+|\$ms)$")


def _seconds(request: Any, lane: str) -> float:
    statement = getattr(request, "statement", None)
    stated = statement and _STATED.search(statement.query)
    if not (statement and stated and stated[1] == lane):
        return 0.0
    if stated[2].isdigit():
        return int(stated[2]) / 1000
    return int(decode_parameters(statement.parameters, DIALECTS[statement.dialect])["ms"]) / 1000


class CountedWork:
    """Stands in for the query threads, and keeps the lanes busy for the work of their steps."""

    def __init__(self, process: Process) -> None:
        self._process = process
        self._clock = process.host.clock.seconds
        self._queue: MultilevelQueue[Task] = MultilevelQueue()
        self._is_running = False
        self.loop_seconds = 0.0  # all work of the lanes so far
        self._step_began = 0.0  # ``loop_seconds`` when the running step began

    def surroundings(self) -> dict[str, Any]:
        def load() -> Load:
            return Load(self._queue.waiting, 0, max(self._clock() - self._queue.waits_since, 0))

        return {
            "run_reads": self._submit,
            "query_load": load,
            "thread_time": lambda: self.loop_seconds,
        }

    def count(self) -> None:
        """Begin to count the work of the process's assembly."""
        executor, writer = self._process.assembly.executor, self._process.assembly.machine.writer
        set_up, by_database = executor.set_up, writer._by_database

        def counted_set_up(context: Any, short: bool) -> Any:
            outcome = set_up(context, short)
            if short and outcome is not None and _seconds(context.request, "long"):
                return executor._leave_short_lane(context)
            self.loop_seconds += short * _seconds(context.request, "short")
            return outcome

        def counted_batch(contexts: list[Any], batch: Any) -> Any:
            for context in contexts:
                if context.transaction is not None and context.transaction.aborted is None:
                    context.run_seconds += _seconds(context.request, "short")
                    self.loop_seconds += _seconds(context.request, "short")
            return by_database(contexts, batch)

        executor.set_up, writer._by_database = counted_set_up, counted_batch  # type: ignore[method-assign,assignment]
        writer.long_writes.expects_long = lambda context: _seconds(context.request, "long") > 0  # type: ignore[method-assign]
        executor.scheduler._clock = writer._clock = self._clock_in_step

    def _clock_in_step(self) -> float:
        """The time with the running step's work so far, by which the product ends its steps."""
        return self._clock() + self.loop_seconds - self._step_began

    def run_step(self, lane: Lane, finish: Finish) -> bool:
        """Run a step at once, and then keep its lane busy for as long as the work takes."""
        self._step_began = self.loop_seconds
        lane.run(finish)
        seconds, self._step_began = self.loop_seconds - self._step_began, self.loop_seconds
        if seconds and lane.take():
            self._later(seconds, lambda: self._release(lane))
        return True

    def _release(self, lane: Lane) -> None:
        lane.is_taken = False
        self._process.wake_loop()

    def _later(self, seconds: float, action: Callable[[], None]) -> None:
        self._process.after(round(seconds * US), action)

    def _submit(self, task: Task) -> None:
        self._queue.add(task if isinstance(task, QueryTask) else QueryTask(task), self._clock())
        if not self._is_running:
            self._is_running = True
            self._later(0, self._begin_slice)

    def _begin_slice(self) -> None:
        now = self._clock()
        self._queue.sweep(now)
        if (job := self._queue.next(now)) is None:
            self._is_running = False
            return
        needed = _seconds(getattr(job.owner, "running", None), "long")
        left = 0.0 if job.is_abandoned(now) else max(needed - job.used, 0.0)
        seconds = min(left, SLICE_SECONDS)
        self._later(seconds, lambda: self._end_slice(job, seconds, is_last=left <= SLICE_SECONDS))

    def _end_slice(self, job: LongJob[Task], seconds: float, *, is_last: bool) -> None:
        usage = self._process.assembly.executor.runtime.usage
        usage.add(job.tenant, job.statement, seconds, is_short=False)
        if is_last:
            self._queue.end(job, seconds, self._clock())
            job.work()
        else:
            self._queue.charge(job, seconds, self._clock(), ends_slice=True)
        self._begin_slice()
