"""Runs heavy graph algorithms as tasks, in processes of their own (``algorithm_process.py``).

A server is one Python process, and some of the algorithms' C loops hold its interpreter lock from
beginning to end: 130 ms for the connected components of two million relationships, minutes for a
search from each node. Heartbeats would stop and the server would be voted out. Small jobs run in
the server's process, since sending them would take longer.

A task is outside the server's memory limit. But a container that runs out of memory is killed with
its server, so there large tasks run one at a time, and only if their estimate fits.
"""

import fcntl
import os
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from rayft.actors.base import limits
from rayft.actors.base.logs import log
from rayft.actors.database.execution.algorithm_process import (
    POLL_SECONDS,
    AlgorithmProcesses,
    ProcessLost,
)
from rayft.actors.database.execution.engine_factory import NewEngine
from rayft.actors.database.execution.failures import no_room
from rayft.actors.platform.process_memory import container_spare_bytes
from rayft.graph.algorithms.catalogue import Job, run_here
from rayft.graph.algorithms.procedures import algorithm_procedures
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.engine import Engine
from rayft.graph.errors import ErrorText, GraphError, LimitError
from rayft.graph.gds.procedures import gds_procedures

# The memory of a task's process before it works.
PROCESS_BYTES = 64 * 2**20
# A task is large if it needs more than this part of the memory that its container has left.
LARGE_FRACTION = 0.25


class TaskRunner:
    """Runs graph algorithms: in this process up to ``work_here`` steps, else as tasks.

    It is a ``Runner`` (``graph/algorithms/catalogue.py``). Thread-safe.
    """

    def __init__(self, work_here: float = limits.ALGORITHM_STEPS_HERE) -> None:
        self._work_here = work_here
        self._task_slots = threading.BoundedSemaphore(limits.ALGORITHM_TASKS_MAX)
        self._processes = AlgorithmProcesses()

    def __call__(self, job: Job, budget: Budget) -> dict[str, Any]:
        """Run an algorithm's job, here or as a task, and return its result.

        Raises:
            GraphError: what the algorithm raises; LimitError also if too many run already, or
                the task's process ended; a transient error if the container has no room for it.
        """
        if job.work <= self._work_here:
            return run_here(job, budget)
        if not self._task_slots.acquire(blocking=False):
            raise LimitError(
                f"{limits.ALGORITHM_TASKS_MAX} graph algorithms are running on this server, which "
                "is the limit. Try again when one has ended."
            )
        try:
            with _wait_for_memory(job, budget):
                return self._run_away(job, budget)
        finally:
            self._task_slots.release()

    def _run_away(self, job: Job, budget: Budget) -> dict[str, Any]:
        """Run a job in a child process, and charge the memory that it used to the budget."""
        try:
            outcome = self._processes.run(job, budget)
        except ProcessLost as error:
            log.warning("an algorithm's task failed", algorithm=job.algorithm, error=str(error))
            raise LimitError(
                ErrorText(
                    f"The process that ran {job.algorithm} ended before it had a result, probably "
                    "because memory ran out."
                )
            ) from error
        if isinstance(outcome, GraphError):
            raise outcome
        columns, used_bytes = outcome
        budget.charge(used_bytes)
        return dict(columns)


@contextmanager
def _wait_for_memory(job: Job, budget: Budget) -> Iterator[None]:
    """Let a large task wait for the container's other large tasks, and see whether it fits."""
    needed = _task_bytes(job, budget)
    if needed <= LARGE_FRACTION * container_spare_bytes():
        yield
        return
    with _large_task_lock(budget):
        if needed > (spare := container_spare_bytes()):
            raise no_room(
                ErrorText(
                    f"The algorithm {job.algorithm} needs about {needed >> 20} MiB of memory, but "
                    f"the server's container has {max(int(spare), 0) >> 20} MiB left.",
                    "Give the container more memory, or run the algorithm on a smaller graph.",
                )
            )
        yield


@contextmanager
def _large_task_lock(budget: Budget) -> Iterator[None]:
    """Lock the directory for temporary files, which a server shares with its readers."""
    descriptor = os.open(tempfile.gettempdir(), os.O_RDONLY)
    try:
        while not _try_lock(descriptor):
            budget.check()
            time.sleep(POLL_SECONDS)
        yield
    finally:
        os.close(descriptor)


def _try_lock(descriptor: int) -> bool:
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:
        return not isinstance(error, BlockingIOError)  # some file systems have no locks
    return True


def _task_bytes(job: Job, budget: Budget) -> int:
    """Estimate the memory of a task: its process, its input and its work."""
    input_bytes = 16 * len(job.graph.sources)
    return PROCESS_BYTES + input_bytes + min(int(job.memory_bytes), max(budget.left_bytes, 0))


def engine_with_tasks() -> NewEngine:
    """Make a factory of engines whose graph algorithms share one ``TaskRunner``."""
    runner = TaskRunner()
    algorithms = {**algorithm_procedures(runner), **gds_procedures(runner)}
    return lambda own, functions, load: Engine({**algorithms, **own}, functions, load)
