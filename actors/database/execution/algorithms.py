"""Runs heavy graph algorithms as Ray tasks, in processes of their own.

A server is one Python process, and some of the algorithms' C loops hold its interpreter lock from
beginning to end: 130 ms for the connected components of two million relationships, minutes for a
search from each node. Heartbeats would stop and the server would be voted out. So a large job
becomes a Ray task on the same host: its arrays are copied to shared memory once, the task reads
them in place, and its result comes back in the same way.

    query thread    put the job, start the task, wait; look at deadline and cancellation meanwhile
    task             run the job in a thread of lower priority than the servers have

A task is outside the server's memory limit. But a container that runs out of memory is killed with
its server, so there large tasks run one at a time, and only if their estimate fits.

The task writes its progress into a temporary file of eight bytes, which the query thread reads.

Stopping a statement kills the task's process, because nothing else interrupts a C loop. Small jobs
run in the server's process, since a task costs about 10 ms, or a second if Ray must start a process
for it.
"""

from __future__ import annotations

import fcntl
import os
import struct
import tempfile
import threading
import time
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import contextmanager, suppress
from typing import Any

import ray
from ray.exceptions import RayError

from rayft.actors.base import limits
from rayft.actors.base.logs import log
from rayft.actors.database.execution.engine_factory import NewEngine
from rayft.actors.database.execution.failures import no_room
from rayft.actors.platform.placement import on_node
from rayft.actors.platform.process_memory import container_spare_bytes
from rayft.graph.algorithms.catalogue import Job, run_here
from rayft.graph.algorithms.procedures import algorithm_procedures
from rayft.graph.cypher.runtime.budget import Budget, QueryLimits
from rayft.graph.engine import Engine
from rayft.graph.errors import ErrorText, GraphError, LimitError
from rayft.graph.gds.procedures import gds_procedures

__all__ = ["TaskRunner", "engine_with_tasks"]


# The interval at which a waiting statement checks its deadline.
POLL_SECONDS = 0.05
# The nice(2) value of an algorithm's task, which gives it a lower priority than a server.
NICENESS = 10
# The memory of a task's process before it works.
PROCESS_BYTES = 64 * 2**20
# A task is large if it needs more than this part of the memory that its container has left.
LARGE_PART = 0.25
_PROGRESS = struct.Struct("d")


class TaskRunner:
    """Runs graph algorithms: in this process up to ``work_here`` steps, else as Ray tasks.

    It is a ``Runner`` (``graph/algorithms/catalogue.py``). Thread-safe.
    """

    def __init__(self, work_here: float = limits.ALGORITHM_STEPS_HERE) -> None:
        self._work_here = work_here
        self._free = threading.BoundedSemaphore(limits.ALGORITHM_TASKS_MAX)

    def __call__(self, job: Job, budget: Budget) -> dict[str, Any]:
        """Run an algorithm's job, here or as a task, and return its result.

        Raises:
            GraphError: what the algorithm raises; LimitError also if too many run already, or
                the task's process ended; a transient error if the container has no room for it.
        """
        if job.work <= self._work_here:
            return run_here(job, budget)
        if not self._free.acquire(blocking=False):
            raise LimitError(
                f"{limits.ALGORITHM_TASKS_MAX} graph algorithms are running on this server, which "
                "is the limit. Try again when one has ended."
            )
        try:
            with _room_for(job, budget), _progress_file() as path:
                return self._run_away(job, budget, path)
        finally:
            self._free.release()

    def _run_away(self, job: Job, budget: Budget, progress_path: str) -> dict[str, Any]:
        node = ray.get_runtime_context().get_node_id()
        task: Any = ray.remote(_run)
        try:
            pinned = task.options(max_retries=0, **on_node(node))
            result = pinned.remote(ray.put(job), budget.left_bytes, progress_path)
            try:
                while not ray.wait([result], timeout=POLL_SECONDS)[0]:
                    budget.check()
                    with suppress(OSError, struct.error), open(progress_path, "rb") as file:
                        (budget.progress,) = _PROGRESS.unpack(file.read())
            except BaseException:
                ray.cancel(result, force=True)
                raise
            outcome = ray.get(result)
        except RayError as error:
            log.warning("an algorithm's task failed", algorithm=job.algorithm, error=repr(error))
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
def _room_for(job: Job, budget: Budget) -> Iterator[None]:
    """Let a large task wait for the container's other large tasks, and see whether it fits."""
    needed = _task_bytes(job, budget)
    if needed <= LARGE_PART * container_spare_bytes():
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


@contextmanager
def _progress_file() -> Iterator[str]:
    """Yield the path of an empty temporary file through which a task reports its progress.

    Yields "" if no file can be created; the task then reports no progress.
    """
    try:
        handle, path = tempfile.mkstemp(prefix="rayft-progress-")
    except OSError:
        yield ""
        return
    os.close(handle)
    try:
        yield path
    finally:
        with suppress(OSError):
            os.unlink(path)


def _run(
    job: Job, memory_bytes_max: int, progress_path: str = ""
) -> tuple[Mapping[str, Any], int] | GraphError:
    """Run a job inside the Ray task; return its result and memory use, or the client's error.

    The work is done in a thread, because a process that has lowered its priority may not raise it
    again, and Ray may use the process for a server next.
    """
    budget = Budget(QueryLimits(memory_bytes_max=max(memory_bytes_max, 1)))
    with ThreadPoolExecutor(1, initializer=_lower_priority) as pool:
        running = pool.submit(_run_in_thread, job, budget)
        while wait([running], 4 * POLL_SECONDS).not_done:
            with suppress(OSError), open(progress_path, "r+b") as file:
                file.write(_PROGRESS.pack(budget.progress))
        return running.result()


def _run_in_thread(job: Job, budget: Budget) -> tuple[Mapping[str, Any], int] | GraphError:
    try:
        return run_here(job, budget), budget.used_bytes
    except GraphError as error:
        return error


def _lower_priority() -> None:
    """Lower the calling thread's priority. Only Linux can do so; a refusal is ignored."""
    try:
        os.setpriority(os.PRIO_PROCESS, threading.get_native_id(), NICENESS)
    except OSError:
        pass
