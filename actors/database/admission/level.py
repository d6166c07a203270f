"""One level of the multilevel feedback queue, whose time two policies divide equally.

*Limited concurrency.* A few jobs have a *slot*, and take time slices round robin. The others wait
in a queue (``adaptive_lifo.py``). In a surge there is only one slot, because one job that ends in
time is worth more than four that are late.

*Least attained service (LAS).* A job may be far shorter than those in the slots, whatever was
predicted. So the other half of the time goes to the job that has used the least, which keeps its
position in the queue meanwhile. LAS needs no prediction, and so bounds the harm of a wrong one.

LAS gains nothing when all jobs cost the same. It then costs memory, and in a surge the time of jobs
whose clients will leave. So while jobs end as predicted, LAS serves only much shorter ones, and
while clients give up, it gets little time. Both limits lapse by themselves.

*Admission by memory.* Jobs that advance together also reach the step that needs memory together.
So during a ``MemoryShortage``, LAS serves only jobs that are much shorter than the holders.

A job is a long statement, and a *level* holds the jobs of similar processor time
(``predictions.py``). A job has *begun* once it has a thread. A *surge* is a time in which jobs
arrive faster than they end, or clients give up. ``MultilevelQueue`` calls ``take_for_slot``,
``next`` and ``charge``.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from itertools import chain
from math import inf
from operator import attrgetter
from typing import Any, NamedTuple, cast

from rayft.actors.database.admission.adaptive_lifo import AdaptiveLifoQueue
from rayft.actors.database.admission.fair_queuing import Flow
from rayft.actors.database.admission.job import Job
from rayft.actors.database.admission.predictions import SLICE_SECONDS, Run, level_of

SLOTS = 4
# Below this level there is no LAS, because no job keeps its slot for more than 80 ms.
LAS_LEVEL_MIN = 3
# A job is much shorter than another if it takes less than this part of the other's time.
SHORTER_FRACTION = 1 / 6
# After a job has ended as predicted, LAS serves only much shorter ones, for this multiple of its
# time.
ALIKE_RUNS = 2 * SLOTS
# In a surge, LAS gets only this part of the slots' time. Each sign of one counts for this
# much work, and a job's end also for the next job's time.
SURGE_LAS_FRACTION = 1 / 32
SURGE_SECONDS = 1.0
# All memory for queries weighs as much as this many threads.
MEMORY_WEIGHT = 1_000
# Memory is short once jobs hold this part of the memory for queries. The rest is left for the jobs
# that have slots, whose needs are not known yet.
SHORTAGE_MEMORY_FRACTION = 1 / 8
# In a shortage, a job that holds this part gets a slot before its turn.
HOLDER_MEMORY_FRACTION = 1 / 64
# Neither policy gets further ahead of the other than this, even by an uninterruptible call.
LEAD_SECONDS_MAX = 4 * SLICE_SECONDS

_USED = attrgetter("used")
_QUEUED_AT = attrgetter("queued_at")
_MEMORY_FRACTION = attrgetter("memory_fraction")


@dataclass(slots=True, eq=False)
class LongJob[Work](Job[Work]):
    """A job that runs in slices. Once it is added, only its ``MultilevelQueue`` changes it."""

    is_urgent: bool = False  # other work waits for it, so it waits for no slot
    level: int = 0
    used: float = 0.0  # its processor seconds so far
    has_begun: bool = False
    is_asleep: bool = False
    flow: Flow[Level[Work]] | None = None  # set while it waits in a queue, or has a slot
    run: Run = field(default_factory=Run)
    is_probe: bool = False  # it has a slot on level 0, although it is predicted to be longer


class MemoryShortage(NamedTuple):
    """The jobs that have used no more time than ``holder`` hold much memory together."""

    holder: LongJob[Any]
    largest: LongJob[Any]  # the job that holds the most; its end helps the most
    part: float  # of the memory for queries, which all jobs hold together

    def holds_back(self, job: LongJob[Any]) -> bool:
        """Whether a job resembles the holders of the memory, and so must wait for a slot."""
        return job is not self.largest and job.used >= SHORTER_FRACTION * self.holder.used


def find_memory_shortage(jobs: Iterable[LongJob[Any]]) -> MemoryShortage | None:
    """The shortage that the jobs which have begun cause, if any."""
    holders = sorted([job for job in jobs if job.memory_fraction], key=_USED)
    part = 0.0
    for holder in holders:
        part += holder.memory_fraction
        if part >= SHORTAGE_MEMORY_FRACTION:
            largest = max(holders, key=_MEMORY_FRACTION)
            return MemoryShortage(holder, largest, sum(map(_MEMORY_FRACTION, holders)))
    return None


class Level[Work]:
    """The jobs of one level of one tenant. Not thread-safe."""

    def __init__(self) -> None:
        self.queue: AdaptiveLifoQueue[Work] = AdaptiveLifoQueue(has_long_jobs=True)
        self.running: deque[LongJob[Work]] = deque()  # the first has their next slice
        self._begun: dict[LongJob[Work], None] = {}  # the jobs in the queue that have a thread
        self._las_job: LongJob[Work] | None = None  # set until that job's slice ends
        self._las_seconds = 0.0  # the time that the slots owe to LAS
        self._used = 0.0  # the processor seconds of all jobs here
        self._surges_until = 0.0  # compared with ``_used``
        self._alike_until = 0.0  # compared with ``_used``
        self._shorter_seconds = 0.0  # until then, a job that has used more gets no LAS

    def __len__(self) -> int:
        return len(self.queue) + len(self.running)

    def __iter__(self) -> Iterator[LongJob[Work]]:
        return chain(self.running, cast("Iterable[LongJob[Work]]", self.queue))

    @property
    def weight(self) -> float:
        """A measure of the threads and the memory that the jobs in the queue hold."""
        part = sum([job.memory_fraction for job in self._begun])
        return len(self._begun) + MEMORY_WEIGHT * part

    def put(self, job: LongJob[Work]) -> None:
        """Add a job to the queue."""
        if not self:
            self._alike_until = 0.0
        self.queue.put(job)
        if job.has_begun:
            self._begun[job] = None

    def take_for_slot(
        self, now: float, find_shortage: Callable[[], MemoryShortage | None]
    ) -> LongJob[Work] | None:
        """If a slot is free, remove and return the queue's next job.

        In a shortage that is the job which holds the most memory, because its end frees that.
        """
        if not self.queue:
            return None
        is_surging = self._used < self._surges_until or self.queue.is_surging(now)
        is_full = len(self.running) >= (1 if is_surging else SLOTS)
        if is_full and not self.running[0].is_urgent:
            return None
        job = max(self._begun, key=_MEMORY_FRACTION, default=None)
        if job is not None and job.memory_fraction >= HOLDER_MEMORY_FRACTION and find_shortage():
            self.queue.discard(job)
        else:
            job = cast("LongJob[Work]", self.queue.take(now, len(self.running)))
        if job.is_abandoned(now):
            self._note_surge()
        self._forget(job)
        return job

    def next(
        self, find_shortage: Callable[[], MemoryShortage | None], *, may_begin: bool
    ) -> LongJob[Work]:
        """The job that gets the next slice. Unless ``may_begin``, it is one that has begun."""
        first = self.running[0]
        if self._las_job is None and self._las_seconds > 0 and first.level >= LAS_LEVEL_MIN:
            self._las_job = self._least_served(may_begin, find_shortage()) or first
        return self._las_job or first

    def _least_served(
        self, may_begin: bool, shortage: MemoryShortage | None
    ) -> LongJob[Work] | None:
        """Choose the job for a slice of LAS; None if no job is short enough to deserve one.

        That is the begun job which has used the least time. But once that job has used
        ``begin_seconds``, the oldest job that has not begun is chosen, and counts as begun from now
        on.
        """
        candidates = [job for job in self._begun if not (shortage and shortage.holds_back(job))]
        job = min([*self.running, *candidates], key=_USED)
        # The more threads and memory the begun jobs hold (``weight``), the more time each of them
        # must have used before another job begins.
        may_begin = may_begin and len(self._begun) < len(self.queue)
        # In a shortage all holders count, since a job may take its memory in its first slices.
        weight = max(self.weight, MEMORY_WEIGHT * shortage.part if shortage else 0.0)
        begin_seconds = weight * SLICE_SECONDS if may_begin else inf
        are_alike = self._used < self._alike_until
        if are_alike and min(job.used, begin_seconds) > self._shorter_seconds:
            return None
        if job.used < begin_seconds:
            return job
        unbegun = [one for one in self.queue if one not in self._begun]
        job = cast("LongJob[Work]", min(unbegun, key=_QUEUED_AT))
        self._begun[job] = None
        return job

    def charge(self, job: LongJob[Work], seconds: float, *, ends_slice: bool) -> None:
        """Count the processor time that a job has used."""
        self._used += seconds
        if job is self._las_job:
            self._las_seconds = max(self._las_seconds - seconds, -LEAD_SECONDS_MAX)
            if ends_slice:
                self._las_job = None
        elif job in self.running:
            las_share = SURGE_LAS_FRACTION if self._used < self._surges_until else 1.0
            self._las_seconds = min(self._las_seconds + las_share * seconds, LEAD_SECONDS_MAX)
            if ends_slice and job is self.running[0]:
                self.running.rotate(-1)

    def note_end(self, seconds: float, level: int) -> None:
        """Learn from a job that was here, on ``level``, and has taken ``seconds`` in all."""
        # The job has ended as predicted if its time was within a factor of two of this level.
        if level_of(2 * seconds) >= level >= level_of(seconds / 2):
            self._alike_until = self._used + ALIKE_RUNS * seconds
            self._shorter_seconds = SHORTER_FRACTION * seconds
            if self.queue.loses_clients:
                self._note_surge(seconds)

    def _note_surge(self, job_seconds: float = 0.0) -> None:
        """Assume a surge until the jobs here have used SURGE_SECONDS plus ``job_seconds`` more."""
        self._surges_until = max(self._surges_until, self._used + SURGE_SECONDS + job_seconds)

    def discard(self, job: LongJob[Work]) -> None:
        """Remove a job from its slot, or from the queue."""
        if job in self.running:
            self.running.remove(job)
        else:
            self.queue.discard(job)
        self._forget(job)

    def remove_abandoned(self, now: float) -> list[LongJob[Work]]:
        """Remove and return the queue's abandoned jobs."""
        jobs = cast(
            "list[LongJob[Work]]", self.queue.remove(lambda job: job.is_abandoned(now), now)
        )
        for job in jobs:
            job.flow = None
            self._forget(job)
        return jobs

    def _forget(self, job: LongJob[Work]) -> None:
        self._begun.pop(job, None)
        if job is self._las_job:
            self._las_job = None
