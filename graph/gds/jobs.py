"""Tracks running calls, for ``gds.listProgress`` and for the timings in their results."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from rayft.graph.cypher.operators.base import Execution
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.gds.configuration import Configuration

# Job ids are cut to this length, because gateways fetch all of them for each SHOW TRANSACTIONS.
_ID_CHARS_MAX = 256


class RunningJob:
    """One run of an algorithm or of a projection. Any thread may call ``shown``."""

    def __init__(self, identity: str, task: str, budget: Budget) -> None:
        self._identity = identity[:_ID_CHARS_MAX]
        self._task = task
        self._budget = budget
        self._began = self._lap = budget.seconds()

    def lap_ms(self) -> int:
        """The milliseconds since the job began, or since the last call."""
        before = self._lap
        self._lap = self._budget.seconds()
        return int((self._lap - before) * 1000)

    def shown(self) -> list[Any]:
        """The job's id, its task's name, the fraction that is done, and its age in seconds."""
        budget = self._budget
        return [self._identity, self._task, float(budget.progress), budget.seconds() - self._began]


@contextmanager
def running(execution: Execution, task: str, configuration: Configuration) -> Iterator[RunningJob]:
    """List a job in ``gds.listProgress`` while the block runs. Generate a missing ``jobId``."""
    budget = execution.budget
    if not configuration["jobId"]:
        configuration["jobId"] = f"{execution.context.random.getrandbits(128):032x}"
    job = RunningJob(configuration["jobId"], task, budget)
    show = budget.caller.show_job
    budget.progress = 0.0
    show(job)
    try:
        yield job
    finally:
        show(None)
