"""Runs long maintenance work in the state machine's thread, without blocking that thread.

Each job, such as a repair or an erasure, is a generator that yields whenever it must wait. The
thread goes on applying log entries meanwhile, and resumes the job later.
"""

from collections.abc import Callable, Generator
from concurrent.futures import Future
from typing import Any

from rayft.actors.database.execution.runtime import Task

type Job[T] = Generator[None, None, T]


class JobRunner:
    """Runs one job at a time. ``submit`` queues a task in the thread that calls ``resume``."""

    def __init__(self, submit: Callable[[Task], None], spawn: Callable[[str, Task], None]) -> None:
        self._submit = submit
        self._spawn = spawn
        self._job: Job[None] | None = None
        self._abandoned: Future[Any] | None = None  # the result of a cancelled job's thread

    @property
    def is_busy(self) -> bool:
        """Whether a job is running, or a cancelled job's thread that may still write files."""
        if self._abandoned is not None and self._abandoned.done():
            self._abandoned = None
        return self._job is not None or self._abandoned is not None

    def start(self, job: Job[None]) -> None:
        """Begin a job, and run it until it first yields."""
        assert self._job is None
        self._job = job
        self.resume()

    def resume(self) -> None:
        """Run the job until it next yields or ends."""
        if self._job is not None:
            try:
                next(self._job)
            except StopIteration:
                self._job = None

    def cancel(self) -> None:
        """End the running job, if there is one. A thread that it has started runs to its end."""
        job = self._job
        self._job = None
        if job is not None:
            job.close()

    def in_thread[T](self, work: Callable[[], T]) -> Job[T]:
        """Do some work in a thread of its own, and return its result or raise its error."""
        future = Future[T]()

        def run() -> None:
            try:
                future.set_result(work())
            except Exception as error:
                future.set_exception(error)
            self._submit(self.resume)

        self._spawn("repair", run)
        try:
            while not future.done():
                yield
        except GeneratorExit:
            self._abandoned = future
            raise
        return future.result()
