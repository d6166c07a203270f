"""Bundles the clocks, random numbers and threads that the execution of statements uses.

Code in ``execution/`` and ``state_machine/`` takes these effects from a ``Runtime`` instead of the
operating system. So the simulator can replace them, and repeat a run from its seed.
"""

import random
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, NamedTuple, Protocol

from rayft.actors.base.clock import server_clock
from rayft.actors.database.admission.level import LongJob
from rayft.actors.database.admission.usage import Usage
from rayft.actors.database.execution.spill_files import SpillFiles
from rayft.actors.platform.process_memory import ProcessMemory
from rayft.graph.cypher.runtime.workers import Workers
from rayft.graph.values.temporal.values import Moment

Task = Callable[[], None]


class QueryTask(LongJob[Task]):
    """A task for a query thread, with the tenant whose share of processor time it uses."""

    __slots__ = ()

    def __call__(self) -> None:
        self.work()


class Load(NamedTuple):
    """The numbers of tasks that wait for a query thread, and that have been running for long."""

    waiting: int = 0  # tasks that wait for a thread, or for their next time slice
    long_running: int = 0  # the statements that have outlasted their first time slice
    wait_seconds: float = 0.0  # for how long the oldest task has waited for a slot


class MorselWorkers(Workers, Protocol):
    def common_view(self, transaction: Any, /) -> Any:
        """A ``View`` that every server can give, for a parallel read (``morsels/exchange.py``)."""


def _now_in_whole_microseconds() -> int:
    """Nanoseconds since 1970, without the digits that Python, SQL and Parquet's usual type lack."""
    return time.time_ns() // 1_000 * 1_000


@dataclass(frozen=True, kw_only=True, eq=False, repr=False)
class Runtime:
    """The effects that statements need. Only ``run_reads`` has no default."""

    run_reads: Callable[[Task], None]  # runs a task in a query thread
    query_load: Callable[[], Load] = Load
    usage: Usage = field(default_factory=Usage)  # the query threads add their time to it
    workers: MorselWorkers | None = None  # run the morsels of a parallel read
    spill_files: SpillFiles | None = None  # hold the rows that do not fit in memory
    clock: Callable[[], float] = server_clock  # monotonic seconds
    thread_time: Callable[[], float] = time.thread_time  # processor seconds of the calling thread
    now: Callable[[], Moment] = _now_in_whole_microseconds  # the time of day, for queries
    # The wall clock, in seconds since 1970, for the log.
    time_of_day: Callable[[], float] = time.time
    rng: random.Random = field(default_factory=random.Random)  # for queries
    process_memory: ProcessMemory = field(default_factory=ProcessMemory)
    log_query: Callable[[dict[str, Any]], None] = lambda fields: None  # see ``query_log.py``
